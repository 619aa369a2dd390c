//! A lock that no call wants any more. Either the user waits for the result of its release, or the release follows a failed round.
//! `Engine::release` (`engine/handover.rs`) decides first whether another call gets the lease instead.
//!
//! The nodes say whether they still had the keys. If too few can have had them, the lock was lost before its release.

use crate::api::{ClientEventKind, LossReason, ReleaseResult};
use crate::context::{EngineContext, OrphanedLock};
use crate::debug_log::log_call;
use crate::keys::KeyMask;
use crate::nodes::mask::NodeMask;
use crate::protocol::{Reply, ReplyEnvelope, RequestKind};
use crate::redlock::replication::{Comeback, ReplicatedLock};
use crate::redlock::tally::{Tally, VoteResult};
use crate::slab::SlotKey;
use crate::time::{Instant, earliest};

/// A call that waits for the result.
#[derive(Clone, Debug, Hash)]
pub(crate) struct ReleaseCall {
    pub(crate) call: SlotKey,
    /// The nodes that have said whether they had the keys. `None`: the lock was lost before the release began.
    pub(crate) tally: Option<Tally>,
    pub(crate) answered: NodeMask,
    /// The nodes that have restarted, and had granted nothing since when the release reached them. If they lack the keys, that only
    /// means that the lock could not be restored there yet.
    pub(crate) unmarked: NodeMask,
    pub(crate) until: Instant,
}

#[derive(Clone, Debug, Hash)]
pub(crate) struct Release {
    pub(crate) lock: ReplicatedLock,
    pub(crate) waiter: Option<ReleaseCall>,
    /// The call that asked for the lock in a round that failed, and which round that was.
    pub(crate) origin_round: Option<(SlotKey, u32)>,
}

impl Release {
    pub(crate) fn new(OrphanedLock { lock, origin_round }: OrphanedLock) -> Self {
        Self { lock, waiter: None, origin_round }
    }

    pub(crate) fn start(&mut self, context: &mut EngineContext) {
        if self.origin_round.is_none() {
            self.lock.meta.notify_nodes = context.notify_nodes(&self.lock.keys);
        }
        if self.waiter.is_some() {
            // The answer arrives just before that to the release, and shows whether the node has a grant mark.
            self.lock.restore_now(&mut context.redlock);
        }
        self.lock.release(&mut context.redlock);
        let unasked = NodeMask::all(context.nodes().len()) - self.lock.nodes_in_flight();
        unasked.iter().for_each(|node| self.record_error(node));
        self.decide(context);
    }

    pub(crate) fn answer(&mut self, context: &mut EngineContext, node: usize, answer: &ReplyEnvelope) {
        let kind = answer.request_id.kind;
        if kind != RequestKind::Release {
            // The node answers a request from before the release.
            let vote = if kind == RequestKind::RaiseFence { None } else { answer.reply.votes() };
            if vote.is_some() && answer.reply.recorded() != self.lock.keys.mask() {
                raise_fence(context, &self.lock, node, matches!(vote, Some((_, _, None))));
            }
            let has_no_mark = matches!(vote, Some((_, _, None))) && !matches!(answer.reply, Reply::Superseded { .. });
            if let Some(waiter) =
                self.waiter.as_mut().filter(|_| has_no_mark && self.lock.is_restoring(&context.redlock, node))
            {
                waiter.unmarked.insert(node);
            }
            return;
        }
        if !self.lock.nodes_in_flight().contains(node) {
            return;
        }
        if self.lock.meta.notify_nodes.contains(node) {
            context.on_release_reply(node, &self.lock, &answer.reply);
        }
        match answer.reply.votes() {
            Some((granted, refused, None)) => self.record_reply(context, node, (granted, refused)),
            _ => self.record_error(node),
        }
        self.lock.on_reply(&mut context.redlock, node, answer);
        self.decide(context);
    }

    /// The node has said which keys it had. That is no proof if it was asked before, if the keys may have expired, or if they
    /// were still being restored.
    fn record_reply(&mut self, context: &EngineContext, node: usize, (granted, refused): (KeyMask, KeyMask)) {
        let Some(waiter) = &mut self.waiter else { return };
        let is_proof = !self.lock.is_retry(node)
            && context.now() < self.lock.quorum_valid_until
            && !waiter.unmarked.contains(node);
        waiter.answered.insert(node);
        let Some(told) = &mut waiter.tally else { return };
        // A node that answers a release again names no key that it lacked.
        let believed = if refused.is_empty() {
            self.lock.keys.mask()
        } else if is_proof {
            KeyMask::NONE
        } else {
            self.lock.tally.votes()[node].granted
        };
        told.record(node, granted | believed, refused, None);
    }

    /// The node has failed. If it never had the keys, nothing else can be expected of it.
    fn record_error(&mut self, node: usize) {
        if let Some(ReleaseCall { tally: Some(told), .. }) = &mut self.waiter
            && self.lock.tally.votes()[node].granted.is_empty()
        {
            told.record(node, KeyMask::NONE, KeyMask::NONE, None);
        }
    }

    pub(crate) fn on_node_ready(&mut self, context: &mut EngineContext, node: usize) {
        self.lock.meta.notify_nodes.insert(node); // for other processes, the queue may have stayed there
        self.lock.on_node_ready(&context.redlock, node, Comeback::Resumed);
        self.lock.send_due(&mut context.redlock);
    }

    pub(crate) fn tick(&mut self, context: &mut EngineContext) {
        self.lock.send_due(&mut context.redlock);
        self.decide(context);
    }

    fn decide(&mut self, context: &mut EngineContext) {
        let Some(ReleaseCall { call, tally: told, answered, until, .. }) = &self.waiter else { return };
        let (call, quorum) = (*call, context.quorum());
        let waiting = self.lock.nodes_in_flight();
        let is_answered = answered.len() >= quorum;
        let is_late = context.now() >= *until;
        let outcome = match told.as_ref().map(|told| told.result(quorum)) {
            None if is_answered => ReleaseResult::Expired,
            Some(VoteResult::Granted) => ReleaseResult::Valid,
            Some(VoteResult::Rejected) => {
                if let Some(client) = context.client_of(call) {
                    client.counters.lost += 1;
                }
                log_call!(call, &self.lock.keys, Lost(LossReason::QuorumLost));
                context.emit(call, ClientEventKind::Lost(LossReason::QuorumLost));
                ReleaseResult::Expired
            }
            // Nothing speaks against the lock, and no other answer is to come.
            Some(VoteResult::Pending) if is_answered && (is_late || waiting.is_empty()) => ReleaseResult::Valid,
            _ if is_late || (*answered | waiting).len() < quorum => ReleaseResult::Unknown,
            _ => return,
        };
        self.waiter = None;
        if let Some(client) = context.client_of(call) {
            client.counters.released += 1;
        }
        log_call!(call, &self.lock.keys, Released(outcome));
        context.emit(call, ClientEventKind::Released(outcome));
    }

    pub(crate) fn timer(&self) -> Option<Instant> {
        earliest([self.lock.timer(), self.waiter.as_ref().map(|waiter| waiter.until)])
    }

    /// Whether nothing is left to do.
    pub(crate) fn is_over(&self) -> bool {
        self.waiter.is_none() && self.lock.is_released()
    }
}

/// Records the last holder's token on a node that may lack it, whoever has the keys there. If another node loses the token, the
/// next holder still gets a larger one. `has_answered`: it can be reached, even if it was silent before.
pub(crate) fn raise_fence(context: &mut EngineContext, lock: &ReplicatedLock, node: usize, has_answered: bool) {
    if lock.meta.tokens.is_some() && (has_answered || context.nodes().is_reachable(node)) {
        lock.raise_fence(&mut context.redlock, node);
    }
}
