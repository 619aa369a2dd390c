//! How a semaphore finds a free permit.
//!
//! The nodes have no counter for a semaphore. Counting would not be safe, because different holders can be granted by
//! different quorums, so that every node stays within the limit while the total exceeds it. Instead, a semaphore with a
//! limit of *n* consists of *n* ordinary locks, its permits. Permit 0 is the user's key, and permit *i* has the key
//! `<key>:quorlock:permit:<i>`. Redlock allows one holder for each permit, and so at most *n* in all.
//!
//! A round requests exactly one permit, so the call has to choose that permit beforehand:
//!
//! 1. **It guesses.** The first round requests a random permit that no other call of this process uses, and reserves
//!    that permit in the local queue for the duration of the round. While most permits are free, this usually succeeds.
//! 2. **If the guess was wrong, the remote queue names a permit.** All permits of a key share one queue. Its node
//!    checks every permit when the call enqueues itself, and replies with a free one if any is left over after the
//!    waiters ahead. Otherwise the call sleeps, and the notification later names the permit that has been released.
//! 3. **Without a remote queue, it scans.** A call that is non-blocking, or has to poll, reads all permits from the
//!    nodes after a failed round. If some are free on a quorum, it retries at once with a random one of them. That
//!    happens at most once for each poll, so a non-blocking call gets a second round, but no third.
//!
//! What steps 2 and 3 find is only a *hint*, because another process may take the permit first. The round decides.

use crate::context::CallContext;
use crate::keys::Keys;
use crate::nodes::mask::NodeMask;
use crate::prelude::*;
use crate::protocol::KeyState;
use crate::queue::local::QueueHandle;

/// What an acquisition knows about which permits are free: the hint for its next round, and the state of its scan.
#[derive(Clone, Debug, Default, Hash)]
pub(super) struct PermitSearch {
    /// The permit to request in the next round, because it is free or about to expire.
    hint: Option<usize>,
    /// The read that followed the last round covers all permits, not only the requested one.
    is_scanning: bool,
    /// For each permit, the nodes on which the scan has found it free.
    free_on: Vec<NodeMask>,
    /// A scan has already led to an immediate retry since the last poll.
    has_retried: bool,
}

impl PermitSearch {
    pub(super) fn set_hint(&mut self, permit: usize) {
        self.hint = Some(permit);
    }

    pub(super) fn clear_hint(&mut self) {
        self.hint = None;
    }

    /// Reserves a permit in the local queue for the next round, notes it in `queues`, and returns its key. Returns
    /// `None` if other calls of this process use all permits within its limit.
    pub(super) fn reserve(&mut self, context: &mut CallContext<'_>, queues: &mut QueueHandle) -> Option<Keys> {
        let hint = self.hint.take();
        let random = context.platform.random_u64();
        let (permit, key) = context.engine.local_queues.reserve_permit(context.call, queues, hint, random)?;

        debug_assert!(permit < queues.mode.permit_count(), "a hint beyond the call's limit must be ignored");
        queues.permit = permit;
        Some(key)
    }

    /// Forgets the previous scan, and begins another if `should_scan` is set.
    pub(super) fn on_round_failed(&mut self, should_scan: bool) {
        self.is_scanning = should_scan;
        self.free_on.clear();
    }

    pub(super) fn is_scanning(&self) -> bool {
        self.is_scanning
    }

    /// During a scan, records which permits are free on `node`, and reduces `states` to that of the `requested` permit.
    /// Otherwise returns `states` unchanged.
    pub(super) fn record_scan(&mut self, node: usize, mut states: Vec<KeyState>, requested: usize) -> Vec<KeyState> {
        if !self.is_scanning {
            return states;
        }

        self.free_on.resize(states.len(), NodeMask::default());
        for (nodes, state) in self.free_on.iter_mut().zip(&states) {
            if *state == KeyState::Free {
                nodes.insert(node);
            }
        }

        if requested < states.len() { vec![states.swap_remove(requested)] } else { states }
    }

    /// Makes a permit that the scan has found free on a quorum the hint, and returns whether the call should retry at
    /// once. That is allowed only once between two polls. The choice is random, so that processes which scan at the
    /// same time do not all request the same permit.
    pub(super) fn pick_free_permit(&mut self, context: &mut CallContext<'_>, queues: &QueueHandle) -> bool {
        debug_assert!(self.is_scanning || self.free_on.is_empty(), "only a scan finds free permits");

        let is_free = |permit: &usize| {
            self.free_on[*permit].len() >= context.quorum()
                && !context.engine.local_queues.is_permit_used(queues, *permit)
        };
        let free: Vec<usize> = (0..self.free_on.len()).filter(is_free).collect();
        if free.is_empty() || self.has_retried {
            return false;
        }

        self.has_retried = true;
        self.hint = Some(free[(context.platform.random_u64() % free.len() as u64) as usize]);
        true
    }

    /// The call polls, so the next scan may lead to an immediate retry again.
    pub(super) fn on_poll(&mut self) {
        self.has_retried = false;
    }
}
