//! The timers of a sleeping waiter, each named after the reason for which it wakes the waiter.

use crate::time::{Instant, earliest, is_due};

/// Why a sleeping waiter wakes if no notification has come first.
///
/// If several timers are due at once, the first in this list decides what the waiter does. Whatever it does, it then
/// either begins a round or sleeps anew, so the others do not fire afterwards.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SleepTimer {
    /// The call's wait is over, so it runs its final round.
    Deadline,
    /// The regular poll. A waiter that cannot be notified runs a round with exponential backoff. A waiter in a remote
    /// queue refreshes its entry, or runs a round if it is the head.
    Poll,
    /// The holder's keys should have expired. A holder that has crashed sends no notification.
    Expiry,
    /// The waiter had a reason for a round, such as a notification, but first had to back off, give another waiter a
    /// head start, or wait for the membership records.
    Retry,
    /// A waiter near the head asks the queue's node whether the key is free, because some programs release a key
    /// without notifying anyone.
    QueueCheck,
    /// The process has left the key free for long enough after its time slice.
    Yield,
}

impl SleepTimer {
    const ALL: [Self; 6] = [Self::Deadline, Self::Poll, Self::Expiry, Self::Retry, Self::QueueCheck, Self::Yield];
}

/// When each [`SleepTimer`] fires, if it is set.
#[derive(Clone, Copy, Debug, Default, Hash)]
pub(crate) struct SleepTimers([Option<Instant>; SleepTimer::ALL.len()]);

impl SleepTimers {
    /// Returns these timers with `timer` replaced.
    pub(crate) fn with(mut self, timer: SleepTimer, at: Option<Instant>) -> Self {
        self.0[timer as usize] = at;
        self
    }

    pub(crate) fn get(&self, timer: SleepTimer) -> Option<Instant> {
        self.0[timer as usize]
    }

    /// Sets the timer, unless it already fires by then. Returns whether it has changed.
    pub(crate) fn fire_by(&mut self, timer: SleepTimer, at: Instant) -> bool {
        let is_sooner = !is_due(self.get(timer), at);
        if is_sooner {
            self.0[timer as usize] = Some(at);
        }
        is_sooner
    }

    /// Stops all timers except the regular poll.
    pub(crate) fn keep_only_poll(&mut self) {
        *self = Self::default().with(SleepTimer::Poll, self.get(SleepTimer::Poll));
    }

    /// Postpones each timer that would fire before `at`.
    pub(crate) fn postpone_until(&mut self, at: Instant) {
        self.0 = self.0.map(|timer| timer.map(|fires_at| fires_at.max(at)));
    }

    /// When the next timer fires.
    pub(crate) fn next_at(&self) -> Option<Instant> {
        earliest(self.0)
    }

    /// The timer that wakes the waiter at `now`, if any is due.
    pub(crate) fn due(&self, now: Instant) -> Option<SleepTimer> {
        SleepTimer::ALL.into_iter().find(|timer| is_due(self.get(*timer), now))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_timer_in_the_list_wins_if_several_are_due() {
        let at = Instant::from_nanos;
        let timers =
            SleepTimers::default().with(SleepTimer::QueueCheck, Some(at(1))).with(SleepTimer::Poll, Some(at(2)));

        assert_eq!(timers.next_at(), Some(at(1)));
        assert_eq!(
            [0, 1, 2].map(|now| timers.due(at(now))),
            [None, Some(SleepTimer::QueueCheck), Some(SleepTimer::Poll)]
        );
    }
}
