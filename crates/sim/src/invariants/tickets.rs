//! The invariants on transfers and their tickets. A receiver's lock is checked like any other.

use quorlock_core::{LockId, ReleaseResult};

use super::key_indices;
use crate::clock::{MS, Time};
use crate::plan::{FaultKind, FaultModel};
use crate::simulation::Simulation;
use crate::world::call::KEYS;
use crate::world::transfer::TicketRecord;

impl Simulation {
    /// Checks `quorum_holds_ticket`, and the sender's half of `ticket_honoured`, when a transfer has ended.
    pub(crate) fn check_transfer(&mut self, index: usize, result: ReleaseResult) {
        self.tickets[index].may_have_had_rival = self.may_have_lost_protection();
        let record = &self.tickets[index];
        let sender = record.sender;

        if result != ReleaseResult::Transferred {
            // A swap may have to wait for the reply to a renewal.
            if self.is_undisturbed() && record.validity > 2 * self.plan.latency.round_trip_ms() * MS {
                self.violate("ticket_honoured", format!("call {sender} fails to transfer a valid lock: {result:?}"));
            }
            return;
        }

        let until = earliest_expiry(record);
        let count =
            self.servers.iter().filter(|server| server.holds_until(KEYS[record.key], record.ticket.id, until)).count();
        if self.plan.preserves_keys() && self.now < until && count < self.plan.config.quorum {
            self.violate("quorum_holds_ticket", format!("the ticket of call {sender} lasts on only {count} servers"));
        }
    }

    /// Checks `ticket_single_use` and `no_stranger_in_transit` for a new holder.
    pub(crate) fn check_redemption(&mut self, call: usize, id: LockId, permit: usize) {
        let own_ticket = self.calls.all[call].ticket;
        let keys = self.calls.all[call].op.keys;
        for index in 0..self.tickets.len() {
            if own_ticket != Some(index) && permit == 0 && key_indices(keys).any(|key| key == self.tickets[index].key) {
                self.note_stranger(index, call);
            }
        }

        let Some(index) = own_ticket else { return };
        self.stats.redemptions += 1;
        let incarnation = self.processes[self.calls.process(call)].incarnation;
        let record = &mut self.tickets[index];
        let earlier = record.redeemed_by.replace((call, incarnation));
        if record.is_restored {
            return;
        }

        if let Some((earlier, _)) = earlier {
            self.violate("ticket_single_use", format!("calls {earlier} and {call} have redeemed the same ticket"));
        } else if let Some(stranger) = record.stranger
            && !record.may_have_had_rival
            && !record.lost_before_stranger.contains(&id)
        {
            let message = format!("call {call} has redeemed a ticket, although call {stranger} held the key meanwhile");
            self.violate("no_stranger_in_transit", message);
        }
    }

    /// Notes that a call without this ticket has been granted its key, unless an earlier one has.
    fn note_stranger(&mut self, index: usize, call: usize) {
        let may_have_lost_protection = self.may_have_lost_protection();
        let record = &mut self.tickets[index];
        if record.stranger.is_some() {
            return;
        }

        record.stranger = Some(call);
        for &(id, server) in &record.swaps {
            if may_have_lost_protection && self.servers[server].store.held_until(KEYS[record.key], id).is_none() {
                record.lost_before_stranger.push(id);
            }
        }
    }

    /// Checks the receiver's half of `ticket_honoured` for a call that has failed.
    pub(crate) fn check_ticket_refusal(&mut self, call: usize) {
        let Some(index) = self.calls.all[call].ticket else { return };
        let record = &self.tickets[index];

        // A receiver that has waited for its own ticket to expire is not excused.
        let arrival = self.calls.all[call].started_at + 4 * self.plan.latency.round_trip_ms() * MS;
        if self.is_undisturbed() && record.receiver_count == 1 && arrival < earliest_expiry(record) {
            self.violate("ticket_honoured", format!("call {call} fails, although nobody else has its fresh ticket"));
        }
    }

    /// Checks a part of `no_keys_left` at the end of a history: a receiver that has not crashed has removed its used
    /// ticket. Only the sender can clean up after a swap that arrives later than the receiver's requests.
    pub(super) fn check_used_tickets_removed(&mut self) {
        for server in 0..self.servers.len() {
            self.servers[server].expire(self.now);

            for index in self.tickets_on(server) {
                let record = &self.tickets[index];
                if let Some((call, incarnation)) = record.redeemed_by
                    && self.processes[self.calls.process(call)].is_live_incarnation(incarnation)
                    && record.stored_on.contains(&server)
                    && !record.is_restored
                {
                    let message = format!("server {server} still has the ticket that call {call} has used");
                    self.violate("no_keys_left", message);
                }
            }
        }
    }

    /// Whether a fault beyond the assumptions has happened that can take a key from its valid holder.
    fn may_have_lost_protection(&self) -> bool {
        let mut started = self.plan.faults.iter().zip(&self.has_fault_started).filter(|(_, started)| **started);
        let loses_keys =
            |kind| matches!(kind, FaultKind::Flush { .. } | FaultKind::ClockJump { .. } | FaultKind::Restart { .. });
        self.plan.fault_model != FaultModel::WithinAssumptions && started.any(|(fault, _)| loses_keys(fault.kind))
    }

    /// Whether all servers have been working so far, and have replied in time for every call.
    fn is_undisturbed(&self) -> bool {
        self.stats.faults == 0
            && self.plan.latency.slow_per_mille == 0
            && self.calls.all.iter().all(|call| call.op.ttl >= self.min_viable_ttl())
    }
}

/// Returns until when a ticket must last. The clock of a server may be fast by 1 %.
fn earliest_expiry(record: &TicketRecord) -> Time {
    record.began_at + record.ticket.ttl.as_nanos() as Time / 100 * 99
}
