//! Turns: how long the calls of this process may have a key one after the other. Then other processes may.

use core::time::Duration;

use crate::time::Instant;

#[derive(Clone, Copy, Debug, Default, Hash)]
pub(crate) struct TimeSlice {
    /// Until then the calls of this process may have the key. `None` if no time slice has begun, or it was given up.
    end: Option<Instant>,
    /// This process has waited in the queue for the key, or another one was called when it last released the key. So the next call waits in
    /// the queue.
    pub(crate) has_remote_waiters: bool,
    /// When the nodes last granted the key to a call of this process.
    pub(crate) granted_at: Option<Instant>,
    /// Without a queue, the key is left to other processes until then.
    pub(crate) yield_until: Option<Instant>,
}

impl TimeSlice {
    /// The rules for a call that wants the keys of both.
    pub(crate) fn merge(self, other: Self) -> Self {
        Self {
            end: self.end.zip(other.end).map(|(own, other)| own.min(other)),
            has_remote_waiters: self.has_remote_waiters || other.has_remote_waiters,
            yield_until: self.yield_until.max(other.yield_until),
            ..self
        }
    }

    /// The nodes have granted the key to a call of this process. That call may have stood in the queue, or shared the key at once.
    pub(crate) fn on_granted(&mut self, now: Instant, limit: Duration, is_queued: bool, joined: bool) {
        self.has_remote_waiters = (self.has_remote_waiters || is_queued) && !joined;
        self.granted_at = Some(now);
        if self.is_expired(now) {
            self.end = Some(now + limit);
        }
    }

    /// This process has released the key. If another one was called, it is that one's turn.
    pub(crate) fn on_released(&mut self, has_called: bool) {
        self.has_remote_waiters = has_called;
        if has_called {
            self.end = None;
        }
    }

    /// Whether this process has to let others try.
    pub(crate) fn is_expired(&self, now: Instant) -> bool {
        self.end.is_none_or(|end| now >= end)
    }
}
