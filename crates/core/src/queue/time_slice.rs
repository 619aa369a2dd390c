//! Time slices, which keep a busy process from monopolizing a key.
//!
//! A handover between two local calls needs no request, so other processes never see the key free. The time slice
//! bounds how long that may go on, just as a cohort lock bounds its consecutive local handovers.

use core::time::Duration;

use crate::id::WaiterId;
use crate::time::Instant;

/// How long a process leaves a key free between two time slices if other processes get no notifications, so that their
/// polls have a chance to find it free.
const YIELD_PERIOD: Duration = Duration::from_millis(50);

/// What this process knows about the waiters of other processes for a key. Later variants demand more of its own calls.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) enum RemoteWaiters {
    /// None are known, so a call may begin with a round.
    #[default]
    None,
    /// Other processes are probably waiting, because this process had to wait in the remote queue itself, or because
    /// its last release notified a waiter. A call enters the remote queue before its first round.
    Queued,
    /// The last release notified a waiter that is [cut off](crate::queue::remote) from some node. A call enters the
    /// queues of all nodes before its first round.
    CutOff,
}

/// This process's claim on one key, relative to other processes. It is stored in the key's local queue.
///
/// A slice begins when the nodes grant the key and no slice is running. It ends after
/// [`Config::time_slice`](crate::Config::time_slice), or earlier if a release notifies a remote waiter or a call
/// redeems a ticket. Its end never takes the lock from a holder, but the holder then releases the lock on the nodes
/// instead of handing it over.
///
/// The next local waiter could still win the key straight back. To prevent that, it enqueues itself behind the other
/// processes if there are `remote_waiters`. Processes that poll are in no queue, so for them the key is left free
/// until `yield_until`.
#[derive(Clone, Copy, Debug, Default, Hash)]
pub(crate) struct TimeSlice {
    /// When handovers stop. `None` if no slice has begun, or it has been given up.
    end: Option<Instant>,
    pub(crate) remote_waiters: RemoteWaiters,
    /// The longest reaction time that a waiter has claimed whom the last release notified.
    pub(crate) remote_reaction_time: Duration,
    /// When the nodes last granted the key to a call of this process.
    pub(crate) granted_at: Option<Instant>,
    /// Until when this process leaves the key free for processes that poll.
    pub(crate) yield_until: Option<Instant>,
    /// This process has transferred the key, and must yield before it takes the key again. It cannot do so right away,
    /// because the key only becomes free when the receiver is done.
    pub(crate) owes_yield: bool,
}

impl TimeSlice {
    /// Combines the slices of two keys for a call that wants both. The stricter limit applies in each respect.
    pub(crate) fn merge(self, other: Self) -> Self {
        Self {
            end: self.end.zip(other.end).map(|(own, other)| own.min(other)),
            remote_waiters: self.remote_waiters.max(other.remote_waiters),
            remote_reaction_time: self.remote_reaction_time.max(other.remote_reaction_time),
            yield_until: self.yield_until.max(other.yield_until),
            owes_yield: self.owes_yield || other.owes_yield,
            ..self
        }
    }

    /// The nodes have granted the key to a call of this process, which begins a slice of this `length` unless one is
    /// running. A call that `was_queued` remotely suggests that other processes want the key too, whereas a shared call
    /// that met no contention suggests the opposite.
    pub(crate) fn on_granted(&mut self, now: Instant, length: Duration, was_queued: bool, is_uncontended_shared: bool) {
        if is_uncontended_shared {
            self.remote_waiters = RemoteWaiters::None;
        } else if was_queued {
            self.remote_waiters = self.remote_waiters.max(RemoteWaiters::Queued);
        }
        self.granted_at = Some(now);

        if self.is_expired(now) {
            self.end = Some(now + length);
        }
    }

    /// A call of this process has redeemed a ticket for the key. It has passed all waiters, so its lock must not be
    /// handed over. Otherwise a process that redeems its own tickets would never release the key.
    pub(crate) fn on_redeemed(&mut self, now: Instant) {
        self.granted_at = Some(now);
        self.end = None;
    }

    /// The key has been released, and the nodes have `notified` these waiters. If there are any, the rest of the slice
    /// is given up.
    pub(crate) fn on_released(&mut self, notified: impl Iterator<Item = WaiterId>) {
        self.remote_waiters = RemoteWaiters::None;
        self.remote_reaction_time = Duration::ZERO;

        for marks in notified.map(WaiterId::marks) {
            let waiter = if marks.is_cut_off() { RemoteWaiters::CutOff } else { RemoteWaiters::Queued };
            self.remote_waiters = self.remote_waiters.max(waiter);
            self.remote_reaction_time = self.remote_reaction_time.max(marks.reaction_time());
            self.end = None;
        }
    }

    /// Leaves the key free for a moment, to give processes that poll a chance.
    pub(crate) fn begin_yielding(&mut self, now: Instant) {
        self.yield_until = Some(now + YIELD_PERIOD);
        self.owes_yield = false;
    }

    /// Whether the holder has to release the key instead of handing it over.
    pub(crate) fn is_expired(&self, now: Instant) -> bool {
        self.end.is_none_or(|end| now >= end)
    }
}
