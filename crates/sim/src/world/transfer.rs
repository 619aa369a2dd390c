//! The part of the application that transfers locks, and delivers their tickets to the receivers.

use quorlock_core::{Command, EngineInput, LockId, ReleaseResult, Reply, Request, Ticket};

use super::call::KEYS;
use crate::clock::Time;
use crate::event::SimEvent;
use crate::plan::{Op, Trigger};
use crate::simulation::Simulation;

/// What has happened to one ticket, from the moment at which its sender begins the transfer.
pub(crate) struct TicketRecord {
    pub(crate) ticket: Ticket,
    /// An index into [`KEYS`].
    pub(crate) key: usize,
    pub(crate) sender: usize,
    pub(crate) began_at: Time,
    /// For how long the sender's lock was still valid then.
    pub(crate) validity: Time,
    /// How many calls have started with this ticket.
    pub(crate) receiver_count: usize,
    /// The servers from which the receiver has to remove the ticket: those that had it when the first of those calls
    /// started, unless it has been put back there since, or they were down until its ttl had passed.
    pub(crate) stored_on: Vec<usize>,
    /// The call that has redeemed it, and the incarnation of that call's process.
    pub(crate) redeemed_by: Option<(usize, u32)>,
    /// The first call without this ticket that has been granted the key.
    pub(crate) stranger: Option<usize>,
    /// The locks for which the ticket has been swapped, each with the server that did it.
    pub(crate) swaps: Vec<(LockId, usize)>,
    /// Those of these locks that a fault beyond the assumptions may have removed before the stranger got the key. For
    /// them, the stranger is a second holder, and did not come in between.
    pub(crate) lost_before_stranger: Vec<LockId>,
    /// Whether a fault beyond the assumptions may have given the key a second holder before the transfer ended.
    pub(crate) may_have_had_rival: bool,
    /// Whether a server that no longer had the ticket has got it back from a snapshot.
    pub(crate) is_restored: bool,
}

impl Simulation {
    /// Creates the ticket for a holder that is about to transfer its lock, and returns the input for its engine.
    pub(crate) fn begin_transfer(&mut self, sender: usize) -> Option<EngineInput> {
        let call = &self.calls.all[sender];
        let ttl = call.op.transfer.as_ref()?.ticket_ttl;
        let (slot, key) = (call.slot, call.op.keys.trailing_zeros() as usize);
        let ticket = Ticket { id: LockId::for_ticket(self.tickets.len() as u128), ttl };

        let validity = self.remaining_validity(sender).as_nanos() as Time;
        self.tickets.push(TicketRecord {
            ticket,
            key,
            sender,
            began_at: self.now,
            validity,
            receiver_count: 0,
            stored_on: Vec::new(),
            redeemed_by: None,
            stranger: None,
            swaps: Vec::new(),
            lost_before_stranger: Vec::new(),
            may_have_had_rival: false,
            is_restored: false,
        });
        self.trace.record(self.now, [17, sender as u64, 0], || format!("call {sender} transfers: {ticket:?}"));

        self.trigger_faults(Trigger::TransferBegun { nth: self.tickets.len() as u32 });
        Some(EngineInput::Transfer { slot, ticket })
    }

    /// Ends a call that has released or transferred its lock. Only a successful transfer yields a ticket to deliver.
    pub(crate) fn on_released(&mut self, sender: usize, result: ReleaseResult) {
        self.calls.close(sender, self.now);
        if result == ReleaseResult::Unconfirmed {
            self.processes[self.calls.process(sender)].engine.take_failure(self.calls.all[sender].slot);
        }

        let Some(ticket) = self.tickets.iter().position(|record| record.sender == sender) else { return };
        self.check_transfer(ticket, result);
        if result != ReleaseResult::Transferred {
            return;
        }
        self.stats.transfers += 1;

        let receivers = self.calls.all[sender].op.transfer.take().map(|transfer| transfer.receivers);
        for op in receivers.unwrap_or_default() {
            let at = self.now + op.at;
            let receiver = self.calls.add(Op { at, ..op }, false);
            self.calls.all[receiver].ticket = Some(ticket);
            self.schedule(at, SimEvent::StartCall(receiver));
        }
    }

    /// Returns the ticket with which a call starts, if it is a receiver.
    pub(crate) fn present_ticket(&mut self, call: usize) -> Option<Ticket> {
        let index = self.calls.all[call].ticket?;
        if self.tickets[index].receiver_count == 0 {
            self.tickets[index].stored_on =
                (0..self.servers.len()).filter(|server| self.tickets_on(*server).contains(&index)).collect();
        }
        self.tickets[index].receiver_count += 1;

        self.trigger_faults(Trigger::TicketPresented { nth: index as u32 + 1 });
        Some(self.tickets[index].ticket)
    }

    /// Notes that a server has swapped a ticket for the lock of a receiver, which may only hear of it much later.
    pub(crate) fn note_swap(&mut self, server: usize, request: &Request, reply: &Reply) {
        if let Command::Swap { from, .. } = request.command
            && reply.vote().is_some_and(|vote| !vote.granted.is_empty())
            && let Some(record) = self.tickets.iter_mut().find(|record| record.ticket.id == from)
        {
            record.swaps.push((request.id, server));
        }
    }

    /// Notes that a failed round has put a ticket back. The winner's release may have passed that server already, so
    /// `docs/guide/passing-a-lock.md` allows such a copy to stay until it expires.
    pub(crate) fn note_returned_ticket(&mut self, server: usize, request: &Request, reply: &Reply) {
        if matches!(request.command, Command::ReturnTicket { .. })
            && reply.vote().is_some_and(|vote| !vote.granted.is_empty())
            && let Some(record) = self.tickets.iter_mut().find(|record| record.ticket.id == request.id)
        {
            record.stored_on.retain(|other| *other != server);
        }
    }

    /// Returns the indices of the tickets that a server has stored, even if they have expired since its last request.
    pub(crate) fn tickets_on(&self, server: usize) -> Vec<usize> {
        let is_stored = |index: &usize| {
            let TicketRecord { key, ticket, .. } = self.tickets[*index];
            self.servers[server].store.held_until(KEYS[key], ticket.id).is_some()
        };
        (0..self.tickets.len()).filter(is_stored).collect()
    }
}
