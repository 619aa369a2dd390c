//! The engine's timers, of which each slot has at most one.
//!
//! A timer is postponed far more often than it fires: the timeout of a round becomes the time of the first renewal, and
//! the release cancels that. So timers are rescheduled lazily. Postponing or cancelling a timer only records the new
//! deadline, and leaves the earlier entry in the queue. When that entry comes due, it is requeued or dropped.

use alloc::collections::BTreeSet;

use crate::api::SlotIndex;
use crate::prelude::*;
use crate::time::{Instant, is_due};

/// Invariant: if `deadline` is set, then so is `queued`, and `queued` is not later.
#[derive(Clone, Copy, Debug, Default, Hash)]
struct Timer {
    /// When the timer should fire. `None` if it is not set.
    deadline: Option<Instant>,
    /// The instant of the slot's entry in the queue, if it has one.
    queued: Option<Instant>,
}

#[derive(Clone, Debug, Default, Hash)]
pub(crate) struct Timers {
    queue: BTreeSet<(Instant, SlotIndex)>,
    slots: Vec<Timer>,
}

impl Timers {
    /// Replaces the slot's timer. `None` cancels it, and so does an instant that will never come.
    pub(crate) fn set(&mut self, slot: SlotIndex, at: Option<Instant>) {
        let at = at.and_then(Instant::finite);
        let index = slot as usize;
        if index >= self.slots.len() {
            self.slots.resize(index + 1, Timer::default());
        }

        let timer = &mut self.slots[index];
        timer.deadline = at;

        let is_earlier = at.is_some_and(|at| timer.queued.is_none_or(|queued| at < queued));
        // The model checker reschedules eagerly, so that it need not explore ticks in which no timer fires.
        if is_earlier || cfg!(feature = "model-check") {
            if let Some(queued) = timer.queued {
                self.queue.remove(&(queued, slot));
            }
            timer.queued = at;
            if let Some(at) = at {
                self.queue.insert((at, slot));
            }
        }

        debug_assert!(
            at.is_none_or(|at| timer.queued.is_some_and(|queued| queued <= at)),
            "a timer must be queued no later than its deadline"
        );
    }

    /// Removes the slot's timer.
    pub(crate) fn cancel(&mut self, slot: SlotIndex) {
        self.set(slot, None);
    }

    /// No timer is due before this instant. It may belong to a timer that has since been postponed or cancelled.
    pub(crate) fn next_deadline(&self) -> Option<Instant> {
        self.queue.first().map(|(at, _)| *at)
    }

    /// Clears one timer that is due, and returns its slot.
    pub(crate) fn pop_due(&mut self, now: Instant) -> Option<SlotIndex> {
        loop {
            let (at, slot) = *self.queue.first()?;
            if at > now {
                return None;
            }

            self.queue.pop_first();
            let timer = &mut self.slots[slot as usize];
            debug_assert_eq!(timer.queued, Some(at), "a slot has exactly the queue entry that its timer names");

            timer.queued = timer.deadline;
            if is_due(timer.deadline, now) {
                *timer = Timer::default();
                return Some(slot);
            }
            if let Some(deadline) = timer.deadline {
                self.queue.insert((deadline, slot));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(nanos: u64) -> Instant {
        Instant::from_nanos(nanos)
    }

    #[test]
    fn timers_fire_in_order_and_once_for_each_slot() {
        let mut timers = Timers::default();
        timers.set(3, Some(at(30)));
        timers.set(1, Some(at(10)));
        timers.set(3, Some(at(5)));
        timers.set(1, Some(at(10)));
        assert_eq!(timers.next_deadline(), Some(at(5)));
        assert_eq!(timers.pop_due(at(4)), None);
        assert_eq!(timers.pop_due(at(20)), Some(3));
        assert_eq!(timers.pop_due(at(20)), Some(1));
        assert_eq!(timers.pop_due(at(99)), None);
        assert_eq!(timers.next_deadline(), None);
    }

    #[test]
    fn a_postponed_timer_fires_at_its_new_deadline() {
        let mut timers = Timers::default();
        timers.set(0, Some(at(10)));
        timers.set(0, Some(at(50)));
        timers.set(1, Some(at(20)));
        assert_eq!(timers.pop_due(at(15)), None);
        assert_eq!(timers.next_deadline(), Some(at(20)));
        assert_eq!(timers.pop_due(at(50)), Some(1));
        assert_eq!(timers.pop_due(at(50)), Some(0));
    }

    #[test]
    fn a_saturated_deadline_sets_no_timer() {
        let mut timers = Timers::default();
        timers.set(0, Some(at(1) + core::time::Duration::MAX));
        assert_eq!(timers.next_deadline(), None);
    }

    #[test]
    fn a_cancelled_timer_does_not_fire() {
        let mut timers = Timers::default();
        timers.set(0, Some(at(1)));
        timers.cancel(0);
        assert_eq!(timers.pop_due(at(5)), None);
        assert_eq!(timers.next_deadline(), None);
        timers.set(0, Some(at(7)));
        assert_eq!(timers.pop_due(at(7)), Some(0));
    }
}
