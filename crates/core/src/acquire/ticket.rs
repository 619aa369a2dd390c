//! The part of [`Acquisition`]'s state machine for a call with a ticket. [`transfer`](crate::held::transfer) explains
//! the protocol.
//!
//! A node's vote uses up its copy of the ticket. A round that fails therefore puts the ticket back, and the call tries
//! again in [`overtime`](super::overtime), unless so many nodes have lacked the ticket that no quorum can have it. That
//! also happens if three receivers get one vote each: all of them fail, and the key is free.

use super::Acquisition;
use crate::api::{AcquireParams, CallKind, Overtime};
use crate::config::RetryPolicy;
use crate::context::EngineContext;
use crate::nodes::mask::NodeMask;
use crate::nodes::round_rule::RoundRule;
use crate::redlock::lease::QuorumLease;
use crate::redlock::replication::Redemption;

/// While a node is down, this many releases of used tickets wait for it until the tickets expire. Later ones give up as
/// soon as that of a lock does, since the node has probably missed their transfers too.
const MAX_LASTING_RELEASES: usize = 1024;

/// A call with a ticket never waits for a holder, so it spends its wait in overtime, for as long as the ticket can
/// last.
pub(super) fn convert_wait_to_overtime(params: &mut AcquireParams) {
    let Some(ticket) = params.ticket else { return };

    let RetryPolicy { wait, outage_wait, .. } = core::mem::replace(&mut params.retry, RetryPolicy::NO_WAIT);
    let limit = wait.min(ticket.ttl);
    params.overtime = Some(Overtime { kind: CallKind::Acquire, undecided: limit, outage: outage_wait.min(limit) });
}

impl Acquisition {
    pub(crate) fn has_ticket(&self) -> bool {
        self.params.ticket.is_some()
    }

    /// How a round with this rule redeems the call's ticket, if it has one.
    pub(super) fn redemption(&self, context: &EngineContext, rule: RoundRule) -> Option<Redemption> {
        let ticket = self.params.ticket?;
        let needs_extra_votes = rule != RoundRule::Normal || context.membership.needs_all_nodes();
        Some(Redemption::new(ticket, needs_extra_votes))
    }

    /// Releases a ticket that has been redeemed for `lease`. A node that has missed the round would otherwise be unable
    /// to vote on the key for as long as the ticket lasts, and the release log does the same for a promoted replica.
    pub(super) fn release_ticket(&self, context: &mut EngineContext, lease: &QuorumLease) {
        let Some(mut ticket) = self.params.ticket else { return };
        if context.pending.ticket_release_count() >= MAX_LASTING_RELEASES {
            ticket.ttl = ticket.ttl.min(self.params.ttl);
        }

        let all_nodes = NodeMask::all(context.nodes().len());
        let lock = lease.lock().for_ticket(&mut context.redlock, ticket, all_nodes);
        context.pending.release(lock);
    }
}
