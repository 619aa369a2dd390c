//! Time slices, which keep a busy process from monopolizing a key.
//!
//! A handover between two local calls needs no request, so other processes never see the key free. The time slice
//! bounds how long that may go on, just as a cohort lock bounds its consecutive local handovers.

use core::time::Duration;

use crate::time::Instant;

/// This process's claim on one key, relative to other processes. It is stored in the key's local queue.
///
/// A slice begins when the nodes grant the key and no slice is running. It ends after
/// [`Config::time_slice`](crate::Config::time_slice), or earlier if a release notifies a remote waiter. Its end never
/// takes the lock from a holder, but the holder then releases the lock on the nodes instead of handing it over.
///
/// The next local waiter could still win the key straight back. To prevent that, it enqueues itself behind the other
/// processes if `has_remote_waiters` is set. Processes that poll are in no queue, so for them the key is left free
/// until `yield_until`.
#[derive(Clone, Copy, Debug, Default, Hash)]
pub(crate) struct TimeSlice {
    /// When handovers stop. `None` if no slice has begun, or it has been given up.
    end: Option<Instant>,
    /// Other processes are probably waiting, because this process had to wait in the remote queue itself, or because
    /// its last release notified a waiter.
    pub(crate) has_remote_waiters: bool,
    /// When the nodes last granted the key to a call of this process.
    pub(crate) granted_at: Option<Instant>,
    /// Until when this process leaves the key free for processes that poll.
    pub(crate) yield_until: Option<Instant>,
}

impl TimeSlice {
    /// Combines the slices of two keys for a call that wants both. The stricter limit applies in each respect.
    pub(crate) fn merge(self, other: Self) -> Self {
        Self {
            end: self.end.zip(other.end).map(|(own, other)| own.min(other)),
            has_remote_waiters: self.has_remote_waiters || other.has_remote_waiters,
            yield_until: self.yield_until.max(other.yield_until),
            ..self
        }
    }

    /// The nodes have granted the key to a call of this process, which begins a slice of this `length` unless one is
    /// running. A call that `was_queued` remotely suggests that other processes want the key too, whereas a shared call
    /// that met no contention suggests the opposite.
    pub(crate) fn on_granted(&mut self, now: Instant, length: Duration, was_queued: bool, is_uncontended_shared: bool) {
        self.has_remote_waiters = (self.has_remote_waiters || was_queued) && !is_uncontended_shared;
        self.granted_at = Some(now);

        if self.is_expired(now) {
            self.end = Some(now + length);
        }
    }

    /// The queue's node has released the key. If it has notified a waiter, the rest of the slice is given up.
    pub(crate) fn on_released(&mut self, has_notified_waiter: bool) {
        self.has_remote_waiters = has_notified_waiter;
        if has_notified_waiter {
            self.end = None;
        }
    }

    /// Whether the holder has to release the key instead of handing it over.
    pub(crate) fn is_expired(&self, now: Instant) -> bool {
        self.end.is_none_or(|end| now >= end)
    }
}
