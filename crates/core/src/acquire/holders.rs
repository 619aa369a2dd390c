//! How an [`Acquisition`] reads who holds its keys, which a refusal does not say.
//!
//! The holders tell a waiter when the keys expire, give an error its details, and lead to a [`verdict`](super::verdict).
//! They are normally read after a round has failed, so that a round that wins costs nothing more. But on a busy key,
//! the holder may be gone by then. So a round that is meant to bring a verdict sends its reads along with its requests.

use super::{Acquisition, NextAction, Phase};
use crate::context::{CallContext, EngineContext};
use crate::keys::{KeyMask, Keys};
use crate::nodes::mask::NodeMask;
use crate::prelude::*;
use crate::protocol::{KeyState, RequestKind};
use crate::queue::sightings::CallNumber;
use crate::redlock::tally::{FailedRound, Tally};
use crate::time::{Instant, is_due};

/// The reads of the holders that belong to one round.
#[derive(Clone, Copy, Debug, Hash)]
pub(super) struct HolderRead {
    /// When the first of them was sent.
    pub(super) sent_at: Instant,
    /// The last call of this process that had begun by then.
    pub(super) last_call: CallNumber,
    /// They were sent along with the round's requests, to every node that may reply.
    is_with_round: bool,
}

impl HolderRead {
    fn new(context: &EngineContext, is_with_round: bool) -> Self {
        Self { sent_at: context.now(), last_call: context.local_queues.last_call(), is_with_round }
    }
}

impl Acquisition {
    /// Reads the holders along with the round that has just begun, if the call is past its wait without a verdict. A
    /// semaphore has to read all its permits afterwards, unless it is a waiter whose queue speaks for the others.
    pub(super) fn read_holders_with_round(&mut self, context: &mut CallContext<'_>) {
        self.bid.holder_read = None;

        let is_past_wait = self.is_in_overtime() || is_due(self.deadlines.wait_end(), context.now());
        let is_one_read_enough =
            !self.params.mode.is_semaphore() || (self.is_plain_waiter() && self.is_queued_remotely());
        let may_read = self.bid.round.was_sent() && is_one_read_enough;
        if !is_past_wait || !may_read || !self.lacks_holder(context.common) {
            return;
        }

        self.bid.holder_read = Some(HolderRead::new(context.common, true));
        self.bid.permits.reset_scan(false);
        for node in 0..context.nodes().len() {
            if context.nodes().is_reachable(node) {
                self.read_holders_on(context, node, &self.bid.keys);
            }
        }
    }

    pub(super) fn has_read_with_round(&self) -> bool {
        self.bid.holder_read.is_some_and(|read| read.is_with_round)
    }

    /// After a failed round, reads from the nodes who holds the keys.
    pub(super) fn read_holders(&mut self, context: &mut CallContext<'_>) {
        if self.has_read_with_round() {
            return;
        }
        self.bid.holder_read = Some(HolderRead::new(context.common, false));

        let should_scan = self.begin_permit_scan(context.common);
        let permits = should_scan.then(|| context.common.local_queues.permit_keys(&self.queues));
        for (node, vote) in self.bid.round.tally().votes().iter().enumerate() {
            // A node that granted one permit, or has not replied yet, still knows which other permits are free.
            let should_read = if should_scan { vote.error.is_none() } else { !vote.refused.is_empty() };
            if should_read || self.is_witness(context.common, node) {
                let keys = permits.clone().unwrap_or_else(|| self.bid.keys.select(self.keys_to_read(node)));
                self.read_holders_on(context, node, &keys);
            }
        }
    }

    /// Reads the holders on a node whose refusal has arrived after the round, unless it has been asked already.
    pub(super) fn read_late_holders(&self, context: &mut CallContext<'_>, node: usize) {
        let has_asked_all = self.has_read_with_round() || self.bid.permits.is_scanning();
        if !has_asked_all && !self.is_witness(context.common, node) {
            self.read_holders_on(context, node, &self.bid.keys.select(self.keys_to_read(node)));
        }
    }

    /// If a node has voted on all keys in the last round, only those that it has refused have a holder.
    fn keys_to_read(&self, node: usize) -> KeyMask {
        let vote = &self.bid.round.tally().votes()[node];
        if vote.refused.is_empty() || vote.error.is_some() { self.bid.keys.mask() } else { vote.refused }
    }

    /// Adds the keys that a read has left out to its `states`.
    fn complete_states(&self, node: usize, states: Vec<KeyState>) -> Vec<KeyState> {
        if states.len() >= self.bid.keys.len() {
            return states;
        }

        let mut all_states = vec![KeyState::Free; self.bid.keys.len()];
        for (key, state) in self.keys_to_read(node).iter().zip(states) {
            all_states[key] = state;
        }
        all_states
    }

    fn read_holders_on(&self, context: &mut CallContext<'_>, node: usize, keys: &Keys) {
        let kind = RequestKind::GetHolder { round: self.bid.round_number };
        context.common.redlock.send_get_holder(node, self.bid.address, kind, keys);
    }

    /// Handles a node's reply to the read of the holders that belongs to the given round.
    pub(crate) fn on_holders(
        &mut self,
        context: &mut CallContext<'_>,
        node: usize,
        round: u32,
        states: Vec<KeyState>,
    ) -> NextAction {
        if round == self.bid.round_number && matches!(self.phase, Phase::Voting) {
            self.bid.round.record_holders(node, context.now(), states);
            return NextAction::Wait(self.timer());
        }
        if round != self.bid.round_number || !self.is_between_rounds() {
            return NextAction::Wait(self.timer());
        }

        let states = self.complete_states(node, states);
        if let Some(wait_end) = self.deadlines.wait_end()
            && self.params.mode.is_exclusive()
        {
            self.bid.intent_lock.acquire_if_shared(context, node, &states, &self.params.keys, wait_end);
        }

        let states = self.bid.permits.record_scan(node, states, self.queues.permit);
        let Some(FailedRound { tally, .. }) = &mut self.bid.last_failed_round else {
            return NextAction::Wait(self.timer());
        };
        tally.record_holders(node, context.now(), states);
        self.review_holders(context)
    }

    /// Draws the conclusions from what the nodes have reported since the last round.
    pub(super) fn review_holders(&mut self, context: &mut CallContext<'_>) -> NextAction {
        self.note_sightings(context.common, false);
        let knows_holders = self.knows_holders(context.common);
        if knows_holders && self.lacks_holder(context.common) {
            self.note_sightings(context.common, true);
        }

        if let Some(next) = self.retry_free_permit(context, self.has_all_scan_replies()) {
            return next;
        }
        if matches!(self.phase, Phase::ReadingHolders { .. }) && knows_holders {
            return self.fail(context.common);
        }

        self.limit_wait_for_witnesses(context.common);
        self.update_expiry(context);
        NextAction::Wait(self.timer())
    }

    /// The call can wait no longer for the holders, so it goes by the replies that it has.
    pub(super) fn on_read_timed_out(&mut self, context: &mut CallContext<'_>) -> NextAction {
        self.note_sightings(context.common, true);
        self.retry_free_permit(context, true).unwrap_or_else(|| self.fail(context.common))
    }

    /// Whether enough nodes have reported the holders since the last round.
    pub(super) fn knows_holders(&self, context: &EngineContext) -> bool {
        let Some(tally) = self.failed_tally() else { return true };

        if !self.awaited_witnesses(context, tally).is_empty() {
            false
        } else if !self.params.mode.is_semaphore() {
            tally.has_all_holder_reports()
        } else if self.is_blocking() || self.bid.permits.are_all_taken(context, &self.queues) {
            tally.has_quorum_of_holder_reports(context.quorum())
        } else {
            self.has_all_scan_replies()
        }
    }

    /// Whether every node that has not failed has replied to the scan of the permits.
    fn has_all_scan_replies(&self) -> bool {
        self.failed_tally().is_some_and(|tally| tally.has_quorum_of_holder_reports(tally.votes().len()))
    }
}

// Witnesses: the nodes that are asked for the holder although they have not refused.

impl Acquisition {
    /// Whether the call asks this node for the holder even without a refusal. The node may be slow or quarantined, and
    /// still complete the quorum that names the holder.
    fn is_witness(&self, context: &EngineContext, node: usize) -> bool {
        let tally = self.bid.round.tally();
        let may_know_holder = tally.has_refusal() && tally.votes()[node].granted.is_empty();
        self.needs_holder() && !self.is_blocking() && may_know_holder && context.nodes().is_reachable(node)
    }

    /// The witnesses that have yet to reply, if the verdict depends on them.
    fn awaited_witnesses(&self, context: &EngineContext, tally: &Tally) -> NodeMask {
        if self.has_verdict(context, tally) {
            return NodeMask::default();
        }
        tally.nodes(|vote| vote.holders.is_none()).iter().filter(|node| self.is_witness(context, *node)).collect()
    }

    /// If the nodes that have voted name no holder between them, the call waits for the other witnesses only as long as
    /// it would for their votes in a [split round](super::split_vote).
    fn limit_wait_for_witnesses(&mut self, context: &EngineContext) {
        let Phase::ReadingHolders { since, deadline } = self.phase else { return };
        let Some(tally) = self.failed_tally() else { return };
        if !tally.has_all_holder_reports() || !tally.is_split(context.quorum()) {
            return;
        }

        let awaited = self.awaited_witnesses(context, tally);
        if !awaited.is_empty()
            && let Some(deadline) = self.cut_short(context, awaited, since..deadline)
        {
            self.phase = Phase::ReadingHolders { since, deadline };
        }
    }
}
