//! Removes the keys of a lock from the nodes, and works out the result for the call that released it.
//!
//! A release either follows a holder's `release()`, if the lease could not be handed over, or runs in the background,
//! for example after a failed round. Each node replies whether it still had the keys. If a quorum cannot have had them,
//! the holder learns that the lock was lost before its release.

use crate::api::{ClientEventKind, LossReason, ReleaseResult};
use crate::context::EngineContext;
use crate::context::pending::OrphanedLock;
use crate::debug_log::log_call;
use crate::id::WaiterId;
use crate::key_layout::INTENT_SUFFIX;
use crate::keys::KeyMask;
use crate::nodes::mask::NodeMask;
use crate::prelude::*;
use crate::protocol::{Reply, ReplyEnvelope, RequestKind};
use crate::queue::remote::queue_node;
use crate::redlock::replication::{RecoveryKind, ReplicatedLock};
use crate::redlock::tally::{Tally, VoteResult};
use crate::slab::SlotId;
use crate::time::{Instant, earliest};

/// A call that waits for the result of its release.
#[derive(Clone, Debug, Hash)]
pub(crate) struct ReleaseCall {
    pub(crate) call: SlotId,
    /// Which keys each node still had. `None` if the lock was already lost when the release began.
    pub(crate) tally: Option<Tally>,
    /// The nodes that have replied to the release without an error.
    pub(crate) replied: NodeMask,
    /// The restarted nodes that had no [`GrantMark`](crate::GrantMark) when the release reached them, and so had
    /// granted nothing since their restart. If such a node lacks the keys, the lock has merely not been repaired there
    /// yet.
    pub(crate) nodes_without_grant_mark: NodeMask,
    /// When the call ends even if replies are missing.
    pub(crate) deadline: Instant,
}

/// The last state of a lock's slot.
///
/// A release has two jobs, which end independently. It reports a [`ReleaseResult`] to the `caller` as soon as the
/// replies allow, and it retries on each node that may have the keys until that node confirms or the keys have expired.
/// The slot is freed when both jobs are done.
///
/// At most one of `caller` and `origin_round` is set, because a lock from a failed round never had a holder.
#[derive(Clone, Debug, Hash)]
pub(crate) struct Release {
    pub(crate) lock: ReplicatedLock,
    /// `None` for a background release, and once the result has been reported.
    pub(crate) caller: Option<ReleaseCall>,
    /// See [`OrphanedLock::origin_round`].
    pub(crate) origin_round: Option<(SlotId, u32)>,
    /// The nodes that had the remote queues of the keys when the release began.
    queue_nodes: NodeMask,
    /// The waiters that the nodes have notified so far, each with the index of its key.
    notified: Vec<(usize, WaiterId)>,
}

impl Release {
    /// Creates a background release, for whose result no call waits.
    pub(crate) fn new(OrphanedLock { lock, origin_round }: OrphanedLock) -> Self {
        Self { lock, caller: None, origin_round, queue_nodes: NodeMask::default(), notified: Vec::new() }
    }

    /// Creates a release whose result goes to `caller`.
    pub(crate) fn with_caller(lock: ReplicatedLock, caller: ReleaseCall) -> Self {
        Self { caller: Some(caller), ..Self::new(OrphanedLock { lock, origin_round: None }) }
    }

    pub(crate) fn is_for_ticket(&self) -> bool {
        self.lock.id().is_ticket()
    }

    /// Sends the release to each node that may have the keys.
    pub(crate) fn start(&mut self, context: &mut EngineContext) {
        debug_assert!(self.caller.is_none() || self.origin_round.is_none(), "a failed round has no holder");

        // An intent lock has no queue. A ticket is only released beside a lock, whose own release notifies.
        let has_queue = |key: &str| !key.ends_with(INTENT_SUFFIX);
        let was_held = self.origin_round.is_none() && !self.is_for_ticket();
        self.lock.meta.notifies_waiters = was_held && self.lock.keys.iter().any(has_queue);
        self.queue_nodes = self.lock.keys.iter().filter_map(|key| queue_node(context.nodes(), key)).collect();

        if self.caller.is_some() {
            // The reply to this repair arrives just before the reply to the release, and shows whether a restarted node
            // has a grant mark.
            self.lock.restore_now(&mut context.redlock);
        }
        self.lock.release(&mut context.redlock);

        let skipped_nodes = NodeMask::all(context.nodes().len()) - self.lock.nodes_in_flight();
        for node in skipped_nodes.iter() {
            self.record_error(node);
        }
        self.report_if_decided(context);
    }

    pub(crate) fn on_reply(&mut self, context: &mut EngineContext, node: usize, envelope: &ReplyEnvelope) {
        if envelope.request_id.kind != RequestKind::Release {
            return self.on_earlier_reply(context, node, envelope);
        }
        if !self.lock.nodes_in_flight().contains(node) {
            return;
        }

        if self.lock.meta.notifies_waiters {
            self.track_waiters(context, node, &envelope.reply);
        }
        match envelope.reply.vote() {
            Some(vote) if vote.error.is_none() => self.record_reply(context, node, vote.granted, vote.refused),
            _ => self.record_error(node),
        }

        self.lock.on_reply(&mut context.redlock, node, envelope);
        self.report_if_decided(context);
    }

    /// Watches the waiters that a node has notified with this release, and updates the time slice of each key.
    fn track_waiters(&mut self, context: &mut EngineContext, node: usize, reply: &Reply) {
        let waiters = reply.vote().map_or(&[][..], |vote| &vote.notified);
        if waiters.is_empty() && !self.queue_nodes.contains(node) {
            return;
        }
        self.notified.extend(waiters);

        for (index, key) in self.lock.keys.iter_arcs().enumerate() {
            if let Some((_, waiter)) = waiters.iter().find(|(key_index, _)| *key_index == index) {
                context.watch_notified_waiter(node, key.clone(), *waiter, context.now());
            } else if self.lock.meta.shared || queue_node(context.nodes(), &key) != Some(node) {
                // That nobody was notified means little here. Most waiters are only on the queue's node, and even that
                // node notifies nobody while other shared holders remain.
                continue;
            }

            if let Some(time_slice) = context.local_queues.time_slice_mut(&key) {
                let notified = self.notified.iter().filter(|(key_index, _)| *key_index == index);
                time_slice.on_released(notified.map(|(_, waiter)| *waiter));
            }
        }
    }

    /// Handles the reply to a request that preceded the release. It may show that the node lacks the lock's fencing
    /// tokens, or that a restarted node has no grant mark.
    fn on_earlier_reply(&mut self, context: &mut EngineContext, node: usize, envelope: &ReplyEnvelope) {
        if matches!(envelope.request_id.kind, RequestKind::RaiseFence | RequestKind::Transfer) {
            return;
        }
        let Some(vote) = envelope.reply.vote() else { return };

        if vote.recorded() != self.lock.keys.mask() {
            raise_fence(context, &self.lock, node, vote.error.is_none());
        }

        let has_no_mark = vote.error.is_none() && !vote.is_superseded;
        if let Some(caller) = &mut self.caller
            && has_no_mark
            && self.lock.is_restoring(&context.redlock, node)
        {
            caller.nodes_without_grant_mark.insert(node);
        }
    }

    /// Records which keys a node has `released`, and which were `missing` there.
    fn record_reply(&mut self, context: &EngineContext, node: usize, released: KeyMask, missing: KeyMask) {
        let Some(caller) = &mut self.caller else { return };
        caller.replied.insert(node);
        let Some(tally) = &mut caller.tally else { return };

        // A missing key is no proof of a loss if an earlier try of this release may have deleted it, if it may have
        // expired by now, or if it was still being repaired after a restart.
        let is_proof_of_loss = !self.lock.is_release_retry(node)
            && context.now() < self.lock.quorum_valid_until
            && !caller.nodes_without_grant_mark.contains(node);

        let presumed_held = if missing.is_empty() {
            // The reply to a repeated release may name no key at all, neither as released nor as missing.
            self.lock.keys.mask()
        } else if is_proof_of_loss {
            KeyMask::NONE
        } else {
            self.lock.tally.votes()[node].granted
        };
        tally.record(node, released | presumed_held, missing, None);
    }

    /// Records that a node has failed or was not sent the release. If the node was not known to have any key, it cannot
    /// count towards the quorum. Otherwise its vote stays open.
    fn record_error(&mut self, node: usize) {
        if let Some(ReleaseCall { tally: Some(tally), .. }) = &mut self.caller
            && self.lock.tally.votes()[node].granted.is_empty()
        {
            tally.record(node, KeyMask::NONE, KeyMask::NONE, None);
        }
    }

    /// Retries at once on a node that is available again.
    pub(crate) fn on_node_available(&mut self, context: &mut EngineContext, node: usize) {
        // Other processes may have kept using the remote queue on this node while we could not reach it.
        self.lock.meta.notifies_waiters = true;

        self.lock.on_node_available(&context.redlock, node, RecoveryKind::Resumed);
        self.lock.send_due_requests(&mut context.redlock);
    }

    pub(crate) fn tick(&mut self, context: &mut EngineContext) {
        self.lock.send_due_requests(&mut context.redlock);
        self.report_if_decided(context);
    }

    /// Ends the waiting call if the result is known, or if further waiting cannot help.
    fn report_if_decided(&mut self, context: &mut EngineContext) {
        let Some(caller) = &self.caller else { return };
        let call = caller.call;
        let quorum = context.quorum();
        let in_flight = self.lock.nodes_in_flight();
        let has_quorum_replied = caller.replied.len() >= quorum;
        let is_timed_out = context.now() >= caller.deadline;

        let result = match caller.tally.as_ref().map(|tally| tally.result(quorum)) {
            None if has_quorum_replied => ReleaseResult::Expired,
            Some(VoteResult::Granted) => ReleaseResult::Valid,
            Some(VoteResult::Rejected) => {
                report_missing_keys(context, call, &self.lock);
                ReleaseResult::Expired
            }
            // No loss has been proven, and no further reply is expected.
            Some(VoteResult::Pending) if has_quorum_replied && (is_timed_out || in_flight.is_empty()) => {
                ReleaseResult::Valid
            }
            _ if is_timed_out || (caller.replied | in_flight).len() < quorum => ReleaseResult::Unknown,
            _ => return,
        };

        self.caller = None;
        report_result(context, call, &self.lock, result);
    }

    pub(crate) fn timer(&self) -> Option<Instant> {
        earliest([self.lock.timer(), self.caller.as_ref().map(|caller| caller.deadline)])
    }

    /// Whether the result has been reported and no node can still have the keys.
    pub(crate) fn is_done(&self) -> bool {
        self.caller.is_none() && self.lock.is_released()
    }
}

/// Reports a loss that has only come to light because too many nodes lacked the keys when the holder was done.
pub(crate) fn report_missing_keys(context: &mut EngineContext, call: SlotId, lock: &ReplicatedLock) {
    if let Some(client) = context.find_client(call) {
        client.counters.lost += 1;
    }
    log_call!(call, &lock.keys, Lost(LossReason::QuorumLost));
    context.emit(call, ClientEventKind::Lost(LossReason::QuorumLost));
}

/// Ends the call that has released or transferred this lock.
pub(crate) fn report_result(context: &mut EngineContext, call: SlotId, lock: &ReplicatedLock, result: ReleaseResult) {
    if let Some(client) = context.find_client(call) {
        client.counters.released += 1;
    }
    log_call!(call, &lock.keys, Released(result));
    context.emit(call, ClientEventKind::Released(result));
}

/// [Raises the fence](raise_fence) on each node that was still to be repaired when the lock's lease ended.
pub(crate) fn raise_missing_fences(context: &mut EngineContext, lock: &ReplicatedLock) {
    for (node, progress) in lock.progress.iter().enumerate() {
        if progress.is_awaiting_repair() {
            raise_fence(context, lock, node, false);
        }
    }
}

/// Records the lock's fencing tokens on a node that may lack them, whoever holds the keys there. The next holder then
/// gets a larger token even if another node loses its fence.
///
/// `has_replied` says that the node has just replied, so it is reachable even if the node table does not know that yet.
fn raise_fence(context: &mut EngineContext, lock: &ReplicatedLock, node: usize, has_replied: bool) {
    if lock.meta.tokens.is_some() && (has_replied || context.nodes().is_reachable(node)) {
        lock.raise_fence(&mut context.redlock, node);
    }
}
