//! The deadlines at which an [`Acquisition`](super::Acquisition) gives up, and the rules that move them.

use core::ops::Range;
use core::time::Duration;

use crate::time::{Instant, earliest};

/// When an acquisition gives up.
///
/// A blocking call has a single deadline, at the end of its `wait`, whatever it is waiting for. A non-blocking call
/// does not wait for other holders, but it does wait for connections, and so it has two: the connect timeout limits
/// the wait for connections, and the round timeout applies once a round has begun.
///
/// The deadlines are postponed by time in which the call could not have acquired the lock: by the reclaim period, in
/// which servers that have just started do not vote, and while the call is suspended because its event loop is blocked.
#[derive(Clone, Debug, Hash)]
pub(super) struct Deadlines {
    is_blocking: bool,
    /// When the call began. This is postponed together with the deadlines.
    began: Instant,
    /// For a non-blocking call, this is `None` until a round begins.
    overall: Option<Instant>,
    /// A non-blocking call waits for connections until then, however often they break.
    connect: Instant,
    /// The part of the reclaim period before this instant has already been discounted.
    discounted_until: Instant,
}

impl Deadlines {
    /// A `wait` of zero makes the call non-blocking.
    pub(super) fn new(now: Instant, wait: Duration, connect_timeout: Duration) -> Self {
        let is_blocking = !wait.is_zero();
        Self {
            is_blocking,
            began: now,
            overall: is_blocking.then(|| now + wait),
            connect: now + connect_timeout,
            discounted_until: now,
        }
    }

    pub(super) fn began(&self) -> Instant {
        self.began
    }

    /// When the call gives up at the latest.
    pub(super) fn overall(&self) -> Option<Instant> {
        self.overall
    }

    /// When the `wait` of a blocking call ends. `None` for a non-blocking call.
    pub(super) fn wait_end(&self) -> Option<Instant> {
        debug_assert!(!self.is_blocking || self.overall.is_some(), "a blocking call always has a deadline");
        if self.is_blocking { self.overall } else { None }
    }

    /// Until when the call may wait for connections.
    pub(super) fn connection_wait_end(&self) -> Instant {
        self.wait_end().unwrap_or(self.connect)
    }

    pub(super) fn limit_connection_wait(&mut self, wait: Duration) {
        self.connect = self.connect.min(self.began + wait);
    }

    /// When the call gives up if too few nodes have been able to vote since `since`.
    pub(super) fn outage_wait_end(&self, since: Instant, outage_wait: Duration) -> Option<Instant> {
        earliest([self.overall, Some(since.max(self.began) + outage_wait)])
    }

    /// A round begins, and times out at `round_deadline`. A non-blocking call ends with that round.
    pub(super) fn on_round_begun(&mut self, round_deadline: Instant) {
        if !self.is_blocking {
            self.overall = Some(round_deadline);
        }
    }

    /// The last round does not count, so a non-blocking call gets another one.
    pub(super) fn allow_another_round(&mut self) {
        if !self.is_blocking {
            self.overall = None;
        }
    }

    /// Postpones the deadlines by the part of the reclaim period that has not been discounted yet. Returns the
    /// length of that part, if there is one.
    pub(super) fn discount_reclaim_period(&mut self, period: &Range<Instant>) -> Option<Duration> {
        if period.end <= self.discounted_until {
            return None;
        }

        let delay = period.end.saturating_duration_since(period.start.max(self.discounted_until));
        self.discounted_until = period.end;
        self.postpone(delay);
        Some(delay)
    }

    pub(super) fn postpone(&mut self, delay: Duration) {
        self.began = self.began + delay;
        self.overall = self.overall.map(|at| at + delay);
        self.connect = self.connect + delay;
    }
}
