//! How an acquisition of a semaphore finds a free permit.

use crate::context::CallContext;
use crate::keys::Keys;
use crate::nodes::mask::NodeMask;
use crate::prelude::*;
use crate::protocol::KeyState;
use crate::queue::local::QueueHandle;

/// What an acquisition knows about which permits are free.
///
/// Each permit of a semaphore is an ordinary lock with a key of its own, and a round requests exactly one of them.
/// Without a hint, the call picks a random permit that no other call of this process uses.
///
/// A waiter in a remote queue gets its hint from the queue's node. A call that cannot be in a remote queue, because it
/// is non-blocking or has to poll, *scans* instead: after a failed round it reads all permits from the nodes, and
/// retries at once if one of them is free on a quorum.
#[derive(Clone, Debug, Default, Hash)]
pub(super) struct PermitSearch {
    /// The permit to request in the next round, because it is free or about to expire.
    hint: Option<usize>,
    /// All permits are read after the last round, not only the requested one.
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
