//! Room to ask the nodes.
//!
//! Nodes that receive too many requests answer too late, and no call acquires its lock. So the number of rounds under way is limited. The
//! limit falls while rounds take long. The other calls wait here. The call with the earliest deadline goes first, so calls with the same
//! `wait` keep their order.

use alloc::collections::{BTreeSet, VecDeque};
use core::time::Duration;

use crate::slab::SlotKey;
use crate::time::Instant;

/// How many calls may ask at once. Few in the simulator, which makes few calls.
const MAX_WINDOW: usize = if cfg!(feature = "simulator") { 4 } else { 1024 };
/// How many may ask even if the nodes are slow.
const MIN_WINDOW: usize = MAX_WINDOW / 32 + 1;

/// A round of a call: the call, and the number of its rounds.
pub(crate) type RoundId = (SlotKey, u32);

#[derive(Clone, Debug)]
pub(crate) struct Admission {
    /// The rounds that have begun, oldest first. Some may be over.
    in_flight: VecDeque<RoundId>,
    waiting: BTreeSet<(Instant, u64, SlotKey)>,
    window: usize,
    /// When the room was last halved. What rounds from before take says nothing of the smaller room.
    halved_at: Option<Instant>,
    /// How long the shortest round has taken. Nodes may be far away.
    min_rtt: Duration,
    /// How many calls found no room since all rounds in `inside` were last checked.
    sweep_counter: usize,
    /// The number of the last call that began to wait.
    number: u64,
}

impl Default for Admission {
    fn default() -> Self {
        let (inside, waiting) = (VecDeque::new(), BTreeSet::new());

        Self {
            in_flight: inside,
            waiting,
            window: MAX_WINDOW,
            halved_at: None,
            min_rtt: Duration::MAX,
            sweep_counter: 0,
            number: 0,
        }
    }
}

impl core::hash::Hash for Admission {
    /// Without the times, which only change the room.
    fn hash<H: core::hash::Hasher>(&self, state: &mut H) {
        (&self.in_flight, &self.waiting, self.window, self.sweep_counter, self.number).hash(state);
    }
}

impl Admission {
    /// Lets a call ask, or makes it wait. `is_busy` says which rounds are still under way.
    pub(crate) fn try_admit(&mut self, round: RoundId, wait_end: Instant, is_busy: impl Fn(RoundId) -> bool) -> bool {
        let is_free = self.waiting.is_empty() && self.has_room(is_busy);
        if is_free {
            self.in_flight.push_back(round);
        } else {
            self.number += 1;
            self.waiting.insert((wait_end, self.number, round.0));
        }
        is_free
    }

    /// The next call that may ask now. The caller reports its round with `begin`.
    pub(crate) fn admit_next(&mut self, is_busy: impl Fn(RoundId) -> bool) -> Option<SlotKey> {
        if self.waiting.is_empty() || !self.has_room(is_busy) {
            return None;
        }
        self.waiting.pop_first().map(|(_, _, call)| call)
    }

    pub(crate) fn on_round_begun(&mut self, round: RoundId) {
        self.in_flight.push_back(round);
    }

    /// A round that began at this moment is over. The nodes have this time to answer.
    pub(crate) fn on_round_finished(&mut self, now: Instant, began: Instant, timeout: Duration) {
        let span = now.saturating_duration_since(began);
        if span.is_zero() {
            return; // no node could be asked
        }
        self.min_rtt = self.min_rtt.min(span);
        if span < timeout && span <= (timeout / 2).max(self.min_rtt * 2) {
            self.window = MAX_WINDOW.min(self.window + 1);
        } else if self.halved_at.is_none_or(|at| began >= at) {
            self.window = MIN_WINDOW.max(self.window / 2);
            self.halved_at = Some(now);
        }
    }

    fn has_room(&mut self, is_busy: impl Fn(RoundId) -> bool) -> bool {
        while self.in_flight.front().is_some_and(|round| !is_busy(*round)) {
            self.in_flight.pop_front();
        }
        if self.in_flight.len() >= self.window {
            // A slow round may stand before many that are over. Checking all of them takes time, so it is done now and then.
            if self.sweep_counter == 0 {
                self.in_flight.retain(|round| is_busy(*round));
            }
            let few = (self.window / 4).max(1);
            self.sweep_counter =
                if self.in_flight.len() + few <= self.window { 0 } else { (self.sweep_counter + 1) % few };
        }
        self.in_flight.len() < self.window
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn call(slot: usize) -> SlotKey {
        SlotKey { slot: slot as u32, generation: 0 }
    }

    fn at(ms: u64) -> Instant {
        Instant::ZERO + Duration::from_millis(ms)
    }

    #[test]
    fn calls_may_ask_in_the_order_of_their_deadlines() {
        let mut admission = Admission::default();
        for slot in 0..MAX_WINDOW + 3 {
            let is_in = admission.try_admit((call(slot), 1), at(5000), |_| true);
            assert_eq!(is_in, slot < MAX_WINDOW);
        }
        admission.try_admit((call(9999), 1), at(1000), |_| true);
        assert_eq!(admission.admit_next(|_| true), None);
        let next = (0..3).filter_map(|done| {
            let next = admission.admit_next(|(call, _)| call.slot > done)?;
            admission.on_round_begun((next, 1));
            Some(next)
        });
        assert_eq!(next.collect::<Vec<_>>(), [9999, MAX_WINDOW, MAX_WINDOW + 1].map(call));
    }

    #[test]
    fn a_slow_call_does_not_block_the_room_of_finished_ones() {
        let mut admission = Admission::default();
        for slot in 0..10 * MAX_WINDOW {
            let is_in = admission.try_admit((call(slot), 1), at(5000), |(call, _)| call.slot == 0);
            assert!(is_in, "call {slot}");
        }
    }

    #[test]
    fn fewer_calls_ask_while_the_nodes_are_slow() {
        let mut admission = Admission::default();
        let mut pass = |began, span, rounds| {
            (0..rounds)
                .for_each(|_| admission.on_round_finished(at(began + span), at(began), Duration::from_millis(250)));
            admission.window
        };
        assert_eq!(pass(0, 10, 1), MAX_WINDOW);
        assert_eq!(pass(100, 200, 2), MAX_WINDOW / 2, "both rounds began in the same burst");
        assert_eq!((0..99).map(|n| pass(1000 * n + 1000, 200, 1)).last(), Some(MIN_WINDOW));
        assert_eq!(pass(200_000, 120, MAX_WINDOW), MAX_WINDOW);
    }

    #[test]
    fn nodes_that_are_far_away_are_not_slow() {
        let mut admission = Admission::default();
        (0..99).for_each(|n| admission.on_round_finished(at(1000 * n + 150), at(1000 * n), Duration::from_millis(250)));
        assert_eq!(admission.window, MAX_WINDOW);
    }
}
