//! See the items below.

use alloc::collections::BTreeSet;

use crate::api::Slot;
use crate::prelude::*;
use crate::time::Instant;

// Timers: at most one for each slot.
//
// A timer moves to a later moment far more often than it fires: the timeout of a round becomes the next renewal, and
// the release ends both. So `set` only notes the later moment, and the queue keeps the earlier one. When that has come,
// the timer goes back into the queue.

#[derive(Clone, Copy, Debug, Hash)]
struct Timer {
    /// [`Moment::NEVER`] if the slot needs no timer.
    wanted: Instant,
    /// Never later than `wanted`. [`Moment::NEVER`] if the slot is not in the queue.
    queued: Instant,
}

const NONE: Timer = Timer { wanted: Instant::NEVER, queued: Instant::NEVER };

#[derive(Clone, Debug, Default, Hash)]
pub(crate) struct Timers {
    queue: BTreeSet<(Instant, Slot)>,
    slots: Vec<Timer>,
}

impl Timers {
    /// Replaces the slot's timer.
    pub(crate) fn set(&mut self, slot: Slot, at: Instant) {
        let index = slot as usize;
        if index >= self.slots.len() {
            self.slots.resize(index + 1, NONE);
        }
        let timer = &mut self.slots[index];
        timer.wanted = at;
        // The search through all histories wants no timer that fires in vain.
        if at < timer.queued || cfg!(feature = "every-history") {
            if timer.queued != Instant::NEVER {
                self.queue.remove(&(timer.queued, slot));
            }
            timer.queued = at;
            if at != Instant::NEVER {
                self.queue.insert((at, slot));
            }
        }
    }

    /// No slot's timer is due before this moment.
    pub(crate) fn next_deadline(&self) -> Instant {
        self.queue.first().map_or(Instant::NEVER, |(at, _)| *at)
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
            if timer.wanted <= now {
                *timer = NONE;
                return Some(slot);
            }
            if timer.wanted != Instant::NEVER {
                self.queue.insert((timer.wanted, slot));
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
        timers.set(3, at(30));
        timers.set(1, at(10));
        timers.set(3, at(5));
        timers.set(1, at(10));
        assert_eq!(timers.next_deadline(), at(5));
        assert_eq!(timers.pop_due(at(4)), None);
        assert_eq!(timers.pop_due(at(20)), Some(3));
        assert_eq!(timers.pop_due(at(20)), Some(1));
        assert_eq!(timers.pop_due(at(99)), None);
        assert_eq!(timers.next_deadline(), Instant::NEVER);
    }

    #[test]
    fn a_timer_that_was_moved_fires_at_the_later_moment() {
        let mut timers = Timers::default();
        timers.set(0, at(10));
        timers.set(0, at(50));
        timers.set(1, at(20));
        assert_eq!(timers.pop_due(at(15)), None);
        assert_eq!(timers.next_deadline(), at(20));
        assert_eq!(timers.pop_due(at(50)), Some(1));
        assert_eq!(timers.pop_due(at(50)), Some(0));
    }

    #[test]
    fn setting_a_timer_to_never_removes_it() {
        let mut timers = Timers::default();
        timers.set(0, at(1));
        timers.set(0, Instant::NEVER);
        assert_eq!(timers.pop_due(at(5)), None);
        assert_eq!(timers.next_deadline(), Instant::NEVER);
        timers.set(0, at(7));
        assert_eq!(timers.pop_due(at(7)), Some(0));
    }
}
