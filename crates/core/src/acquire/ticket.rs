//! The part of [`Acquisition`]'s state machine for a call with a ticket. [`transfer`](crate::held::transfer) explains
//! the protocol.
//!
//! A node's vote uses up its copy of the ticket, whether or not the round wins. If three receivers get one vote each, all
//! of them fail, and the key is free. The ticket is never written back, because it could then be redeemed twice.

use super::{Acquisition, NextAction, Phase};
use crate::context::{EngineContext, OrphanedLock};
use crate::nodes::mask::NodeMask;
use crate::nodes::round_rule::RoundRule;
use crate::redlock::lease::QuorumLease;
use crate::time::earliest;

impl Acquisition {
    pub(crate) fn has_ticket(&self) -> bool {
        self.params.ticket.is_some()
    }

    /// Keeps a call from spending its ticket on a round in which too few nodes can vote. The call waits for the nodes as
    /// long as a blocking call would, and then fails. Returns `None` if the round may begin.
    pub(super) fn await_voters_for_ticket(&mut self, context: &EngineContext) -> Option<NextAction> {
        if !self.has_ticket() || self.has_enough_voters(context) {
            return None;
        }

        let (nodes, config, now) = (context.nodes(), context.config(), context.now());
        let deadline = self.deadlines.began() + self.params.retry.wait.min(self.params.retry.outage_wait);
        if now >= deadline {
            return Some(self.fail(context));
        }

        self.phase = Phase::AwaitingConnection { deadline };
        Some(NextAction::Wait(earliest([Some(deadline), nodes.quorum_expected_at(config, self.params.ttl, now)])))
    }

    /// Whether a round that began now would ask enough nodes to win. Like the round, this goes by the last refresh of the
    /// node table, so a quarantine counts until the engine's timer has ended it.
    fn has_enough_voters(&self, context: &EngineContext) -> bool {
        let nodes = context.nodes();
        let rule = self.choose_rule(context);
        let is_too_young = |node| rule == RoundRule::Normal && nodes.young_voters().contains(node);
        let is_asked =
            |node: &usize| nodes.error(*node).is_none() && !nodes.is_connecting(*node) && !is_too_young(*node);

        (0..nodes.len()).filter(is_asked).count() >= rule.votes_needed(context.config())
    }

    /// Releases a ticket that has been redeemed for `lease`. A node that has missed the round would otherwise be unable to
    /// vote on the key for as long as the ticket lasts, and the release log does the same for a promoted replica.
    pub(super) fn release_ticket(&self, context: &mut EngineContext, lease: &QuorumLease) {
        let Some(ticket) = self.params.ticket else { return };

        let all_nodes = NodeMask::all(context.nodes().len());
        let lock = lease.lock().for_ticket(&mut context.redlock, ticket, all_nodes);
        context.pending_releases.push(OrphanedLock { lock, origin_round: None });
    }
}
