//! See the items below.

use alloc::collections::BTreeSet;

use crate::api::Slot;
use crate::prelude::*;
use crate::time::{Instant, is_due};

// Timers: at most one for each slot.
//
// A timer moves to a later moment far more often than it fires: the timeout of a round becomes the next renewal, and
// the release ends both. So `set` only notes the later moment, and the queue keeps the earlier one. When that has come,
// the timer goes back into the queue.

#[derive(Clone, Copy, Debug, Default, Hash)]
struct Timer {
    /// `None` if the slot needs no timer.
    wanted: Option<Instant>,
    /// Never later than `wanted`. `None` if the slot is not in the queue.
    queued: Option<Instant>,
}

#[derive(Clone, Debug, Default, Hash)]
pub(crate) struct Timers {
    queue: BTreeSet<(Instant, Slot)>,
    slots: Vec<Timer>,
}

impl Timers {
    /// Replaces the slot's timer. `None` cancels it, and so does an instant that will never come.
    pub(crate) fn set(&mut self, slot: Slot, at: Option<Instant>) {
        let at = at.and_then(Instant::finite);
        let index = slot as usize;
        if index >= self.slots.len() {
            self.slots.resize(index + 1, Timer::default());
        }
        let timer = &mut self.slots[index];
        timer.wanted = at;

        let is_earlier = at.is_some_and(|at| timer.queued.is_none_or(|queued| at < queued));
        // The search through all histories wants no timer that fires in vain.
        if is_earlier || cfg!(feature = "every-history") {
            if let Some(queued) = timer.queued {
                self.queue.remove(&(queued, slot));
            }
            timer.queued = at;
            if let Some(at) = at {
                self.queue.insert((at, slot));
            }
        }
    }

    /// Removes the slot's timer.
    pub(crate) fn cancel(&mut self, slot: Slot) {
        self.set(slot, None);
    }

    /// No slot's timer is due before this moment.
    pub(crate) fn next_deadline(&self) -> Option<Instant> {
        self.queue.first().map(|(at, _)| *at)
    }

    /// Takes one slot whose timer is due.
    pub(crate) fn pop_due(&mut self, now: Instant) -> Option<Slot> {
        loop {
            let (at, slot) = *self.queue.first()?;
            if at > now {
                return None;
            }
            self.queue.pop_first();
            let timer = &mut self.slots[slot as usize];
            timer.queued = timer.wanted;
            if is_due(timer.wanted, now) {
                *timer = Timer::default();
                return Some(slot);
            }
            if let Some(wanted) = timer.wanted {
                self.queue.insert((wanted, slot));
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
    fn a_timer_that_was_moved_fires_at_the_later_moment() {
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
