//! Admission control, which limits the number of rounds in flight.
//!
//! Nodes that receive too many requests at once reply after the rounds have timed out, so that no call gets its lock
//! although the nodes are working at full speed. As with congestion collapse in a network, the remedy is a window that
//! adapts by additive increase and multiplicative decrease (AIMD, as in TCP): each fast round widens the window by one,
//! and a slow round halves it.

use alloc::collections::{BTreeSet, VecDeque};
use core::time::Duration;

use crate::slab::SlotId;
use crate::time::Instant;

/// The initial and largest window. It is small in the simulator, whose few calls would otherwise never fill it.
const MAX_WINDOW: usize = if cfg!(feature = "simulator") { 4 } else { 1024 };
/// The smallest window, however slow the nodes are.
const MIN_WINDOW: usize = MAX_WINDOW / 32 + 1;

/// Identifies a round by its call and its number within that call.
pub(crate) type RoundId = (SlotId, u32);

/// The window of an engine, and the calls that wait for it to open.
///
/// Waiting calls are admitted earliest deadline first, so calls with the same `wait` keep their order.
///
/// Neither collection is updated when a call ends. Finished rounds are removed lazily, with the help of an `is_active`
/// callback, and the engine skips an admitted call that no longer wants a round.
#[derive(Clone, Debug)]
pub(crate) struct Admission {
    /// The admitted rounds, oldest first. Some of them may have finished.
    in_flight: VecDeque<RoundId>,
    /// The waiting calls, ordered by deadline and then by arrival.
    waiting: BTreeSet<(Instant, u64, SlotId)>,
    /// How many rounds may be in flight, from [`MIN_WINDOW`] to [`MAX_WINDOW`].
    window: usize,
    /// When the window was last halved. Rounds that began earlier must not shrink it again, because their duration says
    /// nothing about the smaller window.
    halved_at: Option<Instant>,
    /// The duration of the fastest round so far, which tells distant nodes from overloaded ones.
    min_rtt: Duration,
    /// Counts how often the window was found full. All of `in_flight` is swept whenever this is back at zero.
    sweep_counter: usize,
    /// The arrival number of the last call that had to wait.
    last_arrival: u64,
}

impl Default for Admission {
    fn default() -> Self {
        Self {
            in_flight: VecDeque::new(),
            waiting: BTreeSet::new(),
            window: MAX_WINDOW,
            halved_at: None,
            min_rtt: Duration::MAX,
            sweep_counter: 0,
            last_arrival: 0,
        }
    }
}

impl core::hash::Hash for Admission {
    /// For the model checker, which merges states with equal hashes. The pattern must name every field.
    fn hash<H: core::hash::Hasher>(&self, state: &mut H) {
        let Self {
            // These only determine the size of the window. A model has too few calls to fill even `MIN_WINDOW`.
            window: _,
            halved_at: _,
            min_rtt: _,
            in_flight,
            waiting,
            sweep_counter,
            last_arrival,
        } = self;

        (in_flight, waiting, sweep_counter, last_arrival).hash(state);
    }
}

impl Admission {
    /// Admits the round and returns true if the window is open and no call is waiting. Otherwise the round's call waits
    /// until [`admit_next`](Self::admit_next) returns it.
    pub(crate) fn try_admit(&mut self, round: RoundId, deadline: Instant, is_active: impl Fn(RoundId) -> bool) -> bool {
        let is_admitted = self.waiting.is_empty() && self.has_capacity(is_active);
        if is_admitted {
            self.in_flight.push_back(round);
        } else {
            let (call, _) = round;
            self.last_arrival += 1;
            self.waiting.insert((deadline, self.last_arrival, call));
        }
        is_admitted
    }

    /// Dequeues the most urgent waiting call if the window is open. If that call begins a round, the caller must report
    /// it with [`on_round_begun`](Self::on_round_begun).
    pub(crate) fn admit_next(&mut self, is_active: impl Fn(RoundId) -> bool) -> Option<SlotId> {
        if self.waiting.is_empty() || !self.has_capacity(is_active) {
            return None;
        }
        self.waiting.pop_first().map(|(_, _, call)| call)
    }

    pub(crate) fn on_round_begun(&mut self, round: RoundId) {
        self.in_flight.push_back(round);
    }

    /// Adapts the window to the duration of a round. A round is fast if it took at most half of its `timeout` or, for
    /// distant nodes, at most twice as long as the fastest round. A round that reached the timeout is never fast.
    pub(crate) fn on_round_finished(&mut self, now: Instant, began: Instant, timeout: Duration) {
        let duration = now.saturating_duration_since(began);
        if duration.is_zero() {
            // No request could be sent, so the round has measured nothing.
            return;
        }
        self.min_rtt = self.min_rtt.min(duration);

        let is_fast = duration < timeout && duration <= (timeout / 2).max(self.min_rtt * 2);
        if is_fast {
            self.window = MAX_WINDOW.min(self.window + 1);
        } else if self.halved_at.is_none_or(|at| began >= at) {
            self.window = MIN_WINDOW.max(self.window / 2);
            self.halved_at = Some(now);
        }
    }

    /// Forgets finished rounds, and returns whether another round fits into the window.
    fn has_capacity(&mut self, is_active: impl Fn(RoundId) -> bool) -> bool {
        debug_assert!((MIN_WINDOW..=MAX_WINDOW).contains(&self.window), "the window has left its bounds");

        while self.in_flight.front().is_some_and(|round| !is_active(*round)) {
            self.in_flight.pop_front();
        }

        // A slow round at the front may hide many finished ones. A sweep finds them, but takes linear time, so its cost
        // is amortized: unless a sweep frees a quarter of the window, the next one waits for as many checks.
        if self.in_flight.len() >= self.window {
            if self.sweep_counter == 0 {
                self.in_flight.retain(|round| is_active(*round));
            }
            let quarter = (self.window / 4).max(1);
            let has_freed_enough = self.in_flight.len() + quarter <= self.window;
            self.sweep_counter = if has_freed_enough { 0 } else { (self.sweep_counter + 1) % quarter };
        }

        self.in_flight.len() < self.window
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NODE_TIMEOUT: Duration = Duration::from_millis(250);

    fn call(slot: usize) -> SlotId {
        SlotId { slot: slot as u32, generation: 0 }
    }

    fn at(ms: u64) -> Instant {
        Instant::ZERO + Duration::from_millis(ms)
    }

    #[test]
    fn calls_are_admitted_in_the_order_of_their_deadlines() {
        let mut admission = Admission::default();
        for slot in 0..MAX_WINDOW + 3 {
            let is_admitted = admission.try_admit((call(slot), 1), at(5000), |_| true);
            assert_eq!(is_admitted, slot < MAX_WINDOW);
        }
        admission.try_admit((call(9999), 1), at(1000), |_| true);
        assert_eq!(admission.admit_next(|_| true), None);

        let admitted = (0..3).filter_map(|last_finished| {
            let next = admission.admit_next(|(call, _)| call.slot > last_finished)?;
            admission.on_round_begun((next, 1));
            Some(next)
        });
        assert_eq!(admitted.collect::<Vec<_>>(), [9999, MAX_WINDOW, MAX_WINDOW + 1].map(call));
    }

    #[test]
    fn finished_rounds_behind_a_slow_round_do_not_fill_the_window() {
        let mut admission = Admission::default();
        for slot in 0..10 * MAX_WINDOW {
            let is_admitted = admission.try_admit((call(slot), 1), at(5000), |(call, _)| call.slot == 0);
            assert!(is_admitted, "call {slot}");
        }
    }

    #[test]
    fn the_window_shrinks_while_the_nodes_are_slow() {
        let mut admission = Admission::default();
        let mut finish_rounds = |began_ms, duration_ms, count| {
            for _ in 0..count {
                admission.on_round_finished(at(began_ms + duration_ms), at(began_ms), NODE_TIMEOUT);
            }
            admission.window
        };

        assert_eq!(finish_rounds(0, 10, 1), MAX_WINDOW);
        assert_eq!(finish_rounds(100, 200, 2), MAX_WINDOW / 2, "both rounds began in the same burst");
        assert_eq!((0..99).map(|n| finish_rounds(1000 * n + 1000, 200, 1)).last(), Some(MIN_WINDOW));
        assert_eq!(finish_rounds(200_000, 120, MAX_WINDOW), MAX_WINDOW);
    }

    #[test]
    fn distant_nodes_do_not_shrink_the_window() {
        let mut admission = Admission::default();
        for n in 0..99 {
            admission.on_round_finished(at(1000 * n + 150), at(1000 * n), NODE_TIMEOUT);
        }
        assert_eq!(admission.window, MAX_WINDOW);
    }
}
