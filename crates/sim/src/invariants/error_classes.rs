//! The invariants `busy_means_rival` and `unavailable_means_fault`.
//!
//! Users answer "busy" with a 409 or a skip, and "unavailable" with a 503, an alert or a fallback. So a call must not
//! get the one in place of the other, least of all merely because other calls of its process have arrived with it.
//!
//! The checks judge a failure by what has really happened to the servers, and by the replies that they have sent.

use quorlock_core::{AcquireFailure, FailureReport, LocalBlocker, Reply};

use super::key_indices;
use crate::clock::{MS, Time};
use crate::simulation::Simulation;
use crate::world::call::Call;

impl Simulation {
    /// Notes whether a reply about the keys in this mask shows a rival: a holder, a ticket, a leftover key or a queue.
    pub(crate) fn note_rival(&mut self, process: usize, key_mask: u8, reply: &Reply) {
        let is_refusal = reply.vote().is_some_and(|vote| !vote.refused.is_empty());
        if is_refusal || matches!(reply, Reply::Enqueued(_)) {
            self.note_holder(process, key_mask);
        }
    }

    /// Notes that a process knows these keys to have been taken until now.
    pub(crate) fn note_holder(&mut self, process: usize, key_mask: u8) {
        for key in key_indices(key_mask) {
            self.processes[process].rival_seen_at[key] = Some(self.now);
        }
    }

    /// Notes for each process since when too few servers can serve it.
    pub(super) fn note_outages(&mut self) {
        for process in 0..self.processes.len() {
            let serves = |node: &usize| {
                let link = &self.links_from(process)[*node];
                let is_partitioned = link.request_partitions + link.reply_partitions > 0;
                let is_used = self.plan.engine_node_index(process, *node).is_some();
                is_used && !is_partitioned && self.servers[self.plan.addresses[*node]].can_grant()
            };
            let serving_count = (0..self.plan.config.node_count).filter(serves).count();

            let state = &mut self.processes[process];
            let is_cut_off = serving_count < state.config.quorum;
            state.cut_off_since = is_cut_off.then(|| state.cut_off_since.unwrap_or(self.now));
        }
    }

    /// Checks that a failed call has got the right class of error.
    pub(crate) fn check_error_class(&mut self, index: usize, failure: AcquireFailure, report: Option<&FailureReport>) {
        let call = &self.calls.all[index];
        // The failures of a call with a ticket are about that ticket, and `ticket_honoured` checks them.
        if call.ticket.is_some() {
            return;
        }

        let blocker = report.and_then(|report| report.local_blocker.as_ref());
        if failure == AcquireFailure::Contended {
            if !self.had_rival(index, blocker) {
                self.violate(
                    "busy_means_rival",
                    format!("call {index} is told that its key is busy, but had no rival"),
                );
            }
        } else if !self.may_be_unavailable(call, failure) {
            self.violate("unavailable_means_fault", format!("call {index} fails with {failure:?} on healthy servers"));
        }
    }

    fn had_rival(&self, index: usize, blocker: Option<&LocalBlocker>) -> bool {
        let call = &self.calls.all[index];
        let companions = self.list_companions(index);

        // A waiter may rely on what the calls ahead of it have found.
        let since = companions.iter().map(|other| other.started_at).fold(call.started_at, Time::min);
        if self.has_seen_rival(call, since) {
            return true;
        }

        if blocker == Some(&LocalBlocker::Waiter) && !call.was_outage_known && self.has_waited_for_other_key(call) {
            return true;
        }

        // Another call of the process is a rival if it has the lock, or as long as its attempt has met no fault.
        let has_local_holder = blocker.is_some_and(LocalBlocker::proves_holder);
        !companions.is_empty() && (has_local_holder || !self.has_only_met_faults(call))
    }

    fn has_seen_rival(&self, call: &Call, since: Time) -> bool {
        let seen_at = &self.processes[call.op.process].rival_seen_at;
        key_indices(call.op.keys).any(|key| seen_at[key] >= Some(since))
    }

    /// Whether the calls ahead of this one in the local queue need a further key, which was taken during its wait. In
    /// their priority period they keep this call's keys meanwhile, so it would have waited without an outage, too.
    fn has_waited_for_other_key(&self, call: &Call) -> bool {
        let process = call.op.process;
        let wait = call.op.retry.wait.as_nanos() as Time;

        // The first period lasts 100 ms and each later one four times as long, so a waiter's age limits its period.
        let may_keep_keys = |other: &Call| wait <= 100 * MS + 3 * (call.started_at - other.started_at);

        let mut needed_keys = call.op.keys;
        for other in self.calls.open.iter().rev().map(|index| &self.calls.all[*index]) {
            let is_earlier_waiter = other.op.process == process && other.order < call.order && other.waits_for_key();
            if is_earlier_waiter && other.op.keys & needed_keys != 0 && may_keep_keys(other) {
                needed_keys |= other.op.keys;
            }
        }
        let other_keys = needed_keys & !call.op.keys;

        let holds_one = |holder: &Call| holder.op.process == process && holder.op.keys & other_keys != 0;
        // A call that has spent nine tenths of its wait behind an unanswered round has met the outage.
        let was_taken = |key: usize| self.processes[process].rival_seen_at[key] >= Some(call.started_at + wait / 10);
        self.calls.held().any(|(_, holder, _)| holds_one(holder)) || key_indices(other_keys).any(was_taken)
    }

    /// The other calls of the process for the same keys that were open during this call, or during one of those.
    fn list_companions(&self, index: usize) -> Vec<&Call> {
        let call = &self.calls.all[index];
        let shares_key = |other: &&Call| other.op.process == call.op.process && other.op.keys & call.op.keys != 0;

        let mut others: Vec<&Call> = self.calls.all.iter().filter(shares_key).collect();
        others.retain(|other| other.order != 0 && other.order != call.order);
        others.sort_by_key(|other| std::cmp::Reverse(other.ended_at));

        let mut since = call.started_at;
        let overlaps = |other: &&Call| {
            let is_overlapping = other.ended_at >= since;
            since = since.min(other.started_at);
            is_overlapping
        };
        others.into_iter().take_while(overlaps).collect()
    }

    /// Whether the process was cut off from a quorum during the whole call, and was able to notice that.
    fn has_only_met_faults(&self, call: &Call) -> bool {
        let process = &self.processes[call.op.process];

        // Replies from before the outage may still be on their way.
        let latency = &self.plan.latency;
        let slowest_round_trip = latency.round_trip_ms() * MS + 2 * self.slowest_message_us * 1000;
        let was_cut_off = process.cut_off_since.is_some_and(|since| since + slowest_round_trip < call.started_at);

        let could_notice = call.was_outage_known || !self.has_very_short_wait(call);
        let was_disrupted = process.disrupted_at > 0 && process.cut_off_since <= Some(process.disrupted_at);
        was_cut_off && could_notice && !was_disrupted
    }

    fn may_be_unavailable(&self, call: &Call, failure: AcquireFailure) -> bool {
        let is_documented = match failure {
            // The votes were split.
            AcquireFailure::Undecided => self.has_seen_rival(call, call.started_at),
            AcquireFailure::Unavailable => false,
            _ => !call.op.retry.wait.is_zero() && self.has_very_short_wait(call),
        };
        is_documented || !self.has_been_healthy()
    }

    /// Whether the call's wait may end before the calls that wait for admission have had their rounds.
    fn has_very_short_wait(&self, call: &Call) -> bool {
        let latency = &self.plan.latency;
        let round = latency.round_trip_ms() * MS + latency.event_loop_us * 1000;
        let round_count = 1 + self.plan.ops.len().div_ceil(self.plan.config.initial_window) as u64;
        (call.op.retry.wait.as_nanos() as Time) < round * round_count
    }

    /// Whether nothing has been wrong so far with the servers, the network, the processes or their settings.
    fn has_been_healthy(&self) -> bool {
        let plan = &self.plan;
        let has_distinct_servers = plan.addresses.iter().enumerate().all(|(node, server)| node == *server);
        let has_viable_ttls = self.calls.all.iter().all(|call| call.op.ttl >= self.min_viable_ttl());

        self.stats.faults == 0
            && self.slowest_message_us == 0
            && plan.version_barrier_until == 0
            && has_distinct_servers
            && has_viable_ttls
    }
}
