//! How a lock takes over a key from a ticket, or becomes one.

use super::ReplicatedLock;
use crate::api::Ticket;
use crate::id::LockId;
use crate::nodes::mask::NodeMask;
use crate::protocol::{Command, RequestKind, RequestMeta};
use crate::redlock::context::{RedlockContext, RequestBody};

/// What a round knows about the ticket that it redeems.
#[derive(Clone, Copy, Debug, Hash)]
pub(crate) struct Redemption {
    pub(super) ticket: Ticket,
    /// The nodes that have refused the swap.
    pub(in crate::redlock) missing_on: NodeMask,
    /// The round needs more than a quorum. Only a quorum must have the ticket, so the other nodes may grant a free key.
    pub(in crate::redlock) needs_extra_votes: bool,
}

impl Redemption {
    pub(crate) fn new(ticket: Ticket, needs_extra_votes: bool) -> Self {
        Self { ticket, missing_on: NodeMask::default(), needs_extra_votes }
    }

    /// Whether an earlier round of this process has yet to put the ticket back on the node.
    pub(in crate::redlock) fn is_unreturned_on(&self, context: &RedlockContext, node: usize) -> bool {
        let next = context.unreturned_tickets.range((self.ticket.id, node, LockId::NIL)..).next();
        next.is_some_and(|&(ticket, other_node, _)| (ticket, other_node) == (self.ticket.id, node))
    }
}

impl ReplicatedLock {
    /// The ticket whose place this lock takes on the node, unless the node is known to have lacked it.
    pub(super) fn ticket_on(&self, node: usize) -> Option<Ticket> {
        self.redemption.filter(|redemption| !redemption.missing_on.contains(node)).map(|redemption| redemption.ticket)
    }

    /// Notes whether this lock still owes the node its ticket, if it has one to put back there.
    pub(super) fn set_unreturned(&self, context: &mut RedlockContext, node: usize, is_unreturned: bool) {
        let Some(ticket) = self.ticket_on(node) else { return };

        let entry = (ticket.id, node, self.id);
        if is_unreturned {
            context.unreturned_tickets.insert(entry);
        } else {
            context.unreturned_tickets.remove(&entry);
        }
    }

    /// Has a node replace this lock's value with that of the ticket.
    pub(crate) fn swap_for_ticket(&self, context: &mut RedlockContext, node: usize, ticket: Ticket) {
        let command = Command::Swap { from: self.id, ttl_ms: context.config.server_ttl_ms(ticket.ttl) };
        context.send(node, self.slot, RequestKind::Transfer, command, self.ticket_body(ticket));
    }

    pub(super) fn ticket_body(&self, ticket: Ticket) -> RequestBody<'_> {
        RequestBody { id: ticket.id, ..RequestBody::for_keys(&self.keys) }
    }

    /// Describes a ticket for this lock's key as a lock that may be on these nodes, so that it can be released there.
    pub(crate) fn for_ticket(&self, context: &mut RedlockContext, ticket: Ticket, maybe_held_on: NodeMask) -> Self {
        let (keys, mark_key) = (self.keys.clone(), self.mark_key.clone());
        Self { maybe_held_on, ..Self::with_id(context, ticket.id, keys, mark_key, RequestMeta::default(), ticket.ttl) }
    }

    /// Keeps this lock's release from ever being repeated on a new server.
    pub(crate) fn omit_from_release_log(&mut self) {
        self.is_in_release_log = true;
    }
}
