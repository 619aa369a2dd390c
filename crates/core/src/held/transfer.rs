//! Exchanges a held lock for a [`Ticket`], with which any process can acquire the lock once.
//!
//! Both steps are a [`Command::Swap`](crate::Command::Swap). A transfer swaps the lock's value for the ticket's, and a
//! call with a ticket runs a round that swaps the ticket's value for its own.
//!
//! # Why it is safe
//!
//! 1. **Nobody relies on a ticket.** The sender stops before the first swap is sent, and the receiver starts after its
//!    round. So a ticket may outlast `maxTtl`, and a node that forgets it causes no second holder.
//! 2. **That round is an ordinary one with a stricter condition.** A node only votes for it if the key belongs to no
//!    holder, and a quorum of the voters must have had the ticket.
//! 3. **A ticket is redeemed at most once.** It is never repaired, a vote uses it up, and any two quorums intersect.
//!    Only a round that has failed puts the ticket back, and only where the key still has the value that it has swapped
//!    in. Each node remembers when its copy expires, so no number of such rounds makes a ticket last longer.
//! 4. **Nobody holds the key in between.** A swap is only sent after the node has replied to every request that could
//!    set the key, and only counts if it is confirmed while the lease is valid. A node with the ticket has therefore
//!    refused everybody else since the sender held the lock, and the receiver needs a quorum of such nodes.
//!
//! Points 3 and 4 assume that no node returns to an older state, as it can in a failover or with a snapshot. Point 4
//! also assumes that no node executes both a failed acquire or repair and a failed swap after the lock has expired.

use crate::api::{FailureReport, ReleaseResult, Ticket, VoteReport};
use crate::context::EngineContext;
use crate::error::{NodeError, NodeErrorKind};
use crate::held::release::{raise_missing_fences, report_missing_keys, report_result};
use crate::nodes::mask::NodeMask;
use crate::prelude::*;
use crate::protocol::{ReplyEnvelope, RequestKind};
use crate::redlock::lease::QuorumLease;
use crate::slab::SlotId;
use crate::time::Instant;

/// The state of a lock's slot between its lease and its release, while the nodes store the ticket.
///
/// A transfer waits for all reachable nodes, and not only for a quorum. A swap that arrived after the receiver's round
/// would leave a ticket behind, and keep that node from voting on the key for as long as the ticket lasts.
#[derive(Clone, Debug, Hash)]
pub(crate) struct Transfer {
    /// The call that waits for the result.
    pub(crate) call: SlotId,
    /// It is no longer renewed or repaired.
    lease: QuorumLease,
    ticket: Ticket,
    /// When the transfer ends even if replies are missing.
    pub(crate) deadline: Instant,

    /// The nodes that have yet to reply to an earlier request before they get the swap.
    unsent: NodeMask,
    in_flight: NodeMask,
    stored: NodeMask,
    /// The nodes on which the key did not have the lock's value.
    refused: NodeMask,
    /// The nodes whose swap has failed or was confirmed too late. They may have the ticket, but do not count.
    failed: NodeMask,
    /// Why each node was not asked, or has failed.
    errors: Vec<Option<NodeError>>,
}

impl Transfer {
    pub(crate) fn begin(context: &mut EngineContext, call: SlotId, lease: QuorumLease, ticket: Ticket) -> Self {
        let nodes = context.nodes();
        let mut transfer = Self {
            call,
            lease,
            ticket,
            // Allow for two requests, because a node may have to reply to a renewal first.
            deadline: context.now() + 2 * context.config().node_timeout,
            unsent: (0..nodes.len()).filter(|node| nodes.is_reachable(*node)).collect(),
            in_flight: NodeMask::default(),
            stored: NodeMask::default(),
            refused: NodeMask::default(),
            failed: NodeMask::default(),
            errors: (0..nodes.len())
                .map(|node| nodes.error(node).filter(|_| !nodes.is_reachable(node)).cloned())
                .collect(),
        };
        transfer.send_swaps(context);
        transfer
    }

    /// Sends the swap to each node that is ready for it. See point 4 in the module's documentation.
    fn send_swaps(&mut self, context: &mut EngineContext) {
        if !self.lease.is_valid(context.now()) {
            self.unsent = NodeMask::default();
        }

        let ready = self.unsent - self.lease.lock().nodes_in_flight();
        for node in ready.iter() {
            self.lease.lock().swap_for_ticket(&mut context.redlock, node, self.ticket);
        }
        self.unsent -= ready;
        self.in_flight |= ready;
    }

    pub(crate) fn on_reply(&mut self, context: &mut EngineContext, node: usize, envelope: &ReplyEnvelope) {
        if envelope.request_id.kind != RequestKind::Transfer {
            self.lease.on_reply(&mut context.redlock, node, envelope);
            return self.send_swaps(context);
        }
        if !self.in_flight.remove(node) {
            return;
        }

        self.errors[node] = envelope.reply.error().cloned();

        // Once the lease has ended, a delayed request may have set the key again after another holder has had it.
        let is_in_time = self.lease.is_valid(context.now());
        match envelope.reply.vote() {
            Some(vote) if !vote.granted.is_empty() && is_in_time => self.stored.insert(node),
            Some(vote) if !vote.refused.is_empty() => self.refused.insert(node),
            _ => self.failed.insert(node),
        };
    }

    /// Whether the transfer should [end](Self::end), because further waiting cannot help or nobody waits for it.
    pub(crate) fn is_over(&self, context: &EngineContext) -> bool {
        (self.unsent | self.in_flight).is_empty() || context.now() >= self.deadline || self.is_abandoned(context)
    }

    /// Whether the call's client has closed, so that nobody could ever redeem the ticket.
    fn is_abandoned(&self, context: &EngineContext) -> bool {
        context.redlock.slots.client(self.call).is_none()
    }

    fn result(&self, context: &EngineContext) -> ReleaseResult {
        if self.stored.len() >= context.quorum() && !self.is_abandoned(context) {
            ReleaseResult::Transferred
        } else if self.refused.len() > context.nodes().len() - context.quorum() {
            ReleaseResult::Expired
        } else {
            ReleaseResult::Unconfirmed
        }
    }

    /// The votes for the call's error, if the transfer is unconfirmed and the call still waits.
    pub(crate) fn failure_report(&self, context: &EngineContext) -> Option<FailureReport> {
        if self.result(context) != ReleaseResult::Unconfirmed || self.is_abandoned(context) {
            return None;
        }

        let report_vote = |(node, error): (usize, &Option<NodeError>)| match error {
            Some(error) => VoteReport::Error(error.clone()),
            None if self.stored.contains(node) => VoteReport::Granted,
            None if self.refused.contains(node) => VoteReport::KeyMissing,
            None => VoteReport::Error(NodeError::new(NodeErrorKind::Timeout, "the ticket was not confirmed in time")),
        };
        let votes = self.errors.iter().enumerate().map(report_vote).collect();
        Some(FailureReport { rounds: 1, votes, ..FailureReport::default() })
    }

    /// Reports the result, and schedules the release of whatever must not stay on the nodes.
    ///
    /// The lock itself is always released. That clears the nodes that have missed the swap, dequeues the holder, and
    /// puts the lock into the release log.
    pub(crate) fn end(self, context: &mut EngineContext) {
        let result = self.result(context);
        let is_transferred = result == ReleaseResult::Transferred;
        let lock = self.lease.into_lock(&context.redlock);
        raise_missing_fences(context, &lock);

        if result == ReleaseResult::Expired {
            report_missing_keys(context, self.call, &lock);
        }
        report_result(context, self.call, &lock, result);

        let uncertain = self.in_flight | self.failed;
        let unwanted = if is_transferred { uncertain } else { uncertain | self.stored };
        let mut ticket = lock.for_ticket(&mut context.redlock, self.ticket, unwanted);
        if is_transferred {
            // The ticket is still needed on the other nodes.
            ticket.omit_from_release_log();
        }

        // The last one goes first, so the key is free by the time that the lock's release notifies a waiter.
        context.pending.release(lock);
        context.pending.release(ticket);
    }
}
