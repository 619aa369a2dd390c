//! The connection attempts that run side by side for one purpose.
//!
//! An attempt that began while the server was away may never get an answer, even after the server has returned. Its
//! timeout is longer than the reclaim period, so a process that holds locks cannot wait for it. But the attempt cannot
//! be cut short either, because the server may only be slow or far away. So the process starts further attempts at
//! intervals, as in Happy Eyeballs (RFC 8305), and takes the first connection that opens.

use std::time::Duration;

use quorlock_core::Instant;

use super::{AttemptId, RECONNECT_BACKOFF_MAX};

/// The time between two attempts. A silent server gets them no faster than one that refuses connections.
const ATTEMPT_INTERVAL: Duration = RECONNECT_BACKOFF_MAX;
/// The oldest attempt runs until its timeout. Each of the other four has a second, which is the reclaim period.
const MAX_ATTEMPTS: usize = 5;

pub(super) struct Race {
    /// The oldest comes first.
    attempts: Vec<AttemptId>,
    /// When another attempt is due, or `None` if it would only add to the load of a slow server.
    next_at: Option<Instant>,
}

impl Race {
    pub(super) fn new(first: AttemptId, now: Instant) -> Self {
        Self { attempts: vec![first], next_at: Some(now + ATTEMPT_INTERVAL) }
    }

    pub(super) fn includes(&self, attempt: AttemptId) -> bool {
        self.attempts.contains(&attempt)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.attempts.is_empty()
    }

    pub(super) fn next_at(&self) -> Option<Instant> {
        self.next_at
    }

    /// If another attempt is due, calls `start`, which may decline until the next interval.
    pub(super) fn advance(&mut self, now: Instant, start: impl FnOnce() -> Option<AttemptId>) {
        if self.next_at.is_none_or(|next_at| now < next_at) {
            return;
        }

        self.next_at = Some(now + ATTEMPT_INTERVAL);
        self.attempts.extend(start());
        if self.attempts.len() > MAX_ATTEMPTS {
            self.attempts.remove(1);
        }
    }

    pub(super) fn remove(&mut self, attempt: AttemptId) {
        self.attempts.retain(|running| *running != attempt);
    }

    /// Makes another attempt due, but not before `until`.
    pub(super) fn back_off(&mut self, until: Instant) {
        self.next_at = self.next_at.max(Some(until));
    }

    /// Cancels the later attempts and starts no more, if this handshake has taken so long that there are any.
    ///
    /// Such a server is slow rather than gone, perhaps because a whole fleet is connecting. Handshakes are expensive,
    /// so more of them would keep it overloaded. A quick handshake proves nothing, since it may have been with a proxy.
    pub(super) fn record_tls_handshake(&mut self, attempt: AttemptId) {
        if self.attempts.last() != Some(&attempt) {
            self.attempts.retain(|running| *running <= attempt);
            self.next_at = None;
        }
    }
}
