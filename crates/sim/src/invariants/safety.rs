//! The promises, checked after every event. The simulator also sees the data of the servers. So it finds a mistake even
//! if no second holder appears.

use std::collections::BTreeMap;
use std::time::Duration;

use quorlock_core::{
    AcquireFailure, Command, Config, FailureReport, Instant, KeyMask, LockId, NodeErrorKind, Reply, RequestKind,
    RestartGuard, VoteReport,
};

use crate::clock::{MS, SECOND, Time};
use crate::plan::{FaultKind, FaultModel, Op};
use crate::scenarios::flaky_server::settling_time;
use crate::simulation::Simulation;
use crate::world::call::{CallState, KEYS, permit_index, place_key};
use crate::world::link::Sent;

impl Simulation {
    pub(crate) fn check_invariants(&mut self) {
        if self.violation.is_none() {
            self.check_holders();
            self.check_progress();
            self.check_succession();
        }
    }

    /// Whether a key may have only one holder now.
    pub(crate) fn is_exclusive(&self) -> bool {
        self.plan.fault_model == FaultModel::WithinAssumptions && self.now >= self.plan.exclusive_from
    }

    /// Checks `quorum_holds_key` and `mutual_exclusion`.
    fn check_holders(&mut self) {
        let held: Vec<usize> = self.calls.held().map(|(index, ..)| index).collect();
        if held.is_empty() || !self.is_exclusive() {
            return;
        }
        let mut valid = BTreeMap::new();
        for index in held {
            let is_valid = self.is_valid(index);
            let call = &self.calls.list[index];
            let Some(place) = call.hold.as_ref().filter(|_| is_valid).map(|hold| hold.permit) else { continue };
            let mask = call.op.keys;
            for key in (0..KEYS.len()).filter(|key| mask >> key & 1 == 1) {
                let other = valid.insert(permit_index(key, place), index);
                let is_alone = |other: &usize| {
                    !(self.calls.list[*other].op.mode.is_shared() && self.calls.list[index].op.mode.is_shared())
                };
                if let Some(other) = other.filter(is_alone) {
                    self.violate("mutual_exclusion", format!("calls {other} and {index} are valid at once"));
                    return;
                }
                self.check_quorum(index, &place_key(key, place));
            }
        }
    }

    /// `quorum_holds_key`: a quorum of servers must keep the id of a valid handle until the handle ends. A server also passes if no
    /// process counts its votes.
    fn check_quorum(&mut self, index: usize, key: &str) {
        let call = &self.calls.list[index];
        let Some(id) = call.hold.as_ref().map(|hold| hold.id) else { return };
        let (process, slot) = (call.op.process, call.slot);
        // The last server may get a grant or an extension a little later than the others.
        let since = self.calls.list[index].hold.as_ref().map_or(self.now, |hold| hold.since.max(hold.extended_at));
        let is_new = self.now < since + settling_time(&self.plan);
        let place = &mut self.processes[process];
        if place.moved > 0 && self.now < place.moved + settling_time(&self.plan) {
            return; // the lock was on the earlier server, and is soon on the next one
        }
        let moment = place.read_clock(self.now);
        let end: Instant = moment + place.core.remaining(moment, slot);
        let end = place.clock.time_of(end);
        let mut servers: Vec<usize> =
            self.plan.nodes_used_by(process).iter().map(|node| self.plan.addresses[*node]).collect();
        servers.sort_unstable();
        servers.dedup();
        let is_standing = |history: &mut Self, server: usize| match history.plan.flaky_server {
            Some(flaky_server) if flaky_server == server => is_new,
            _ => history.is_covered(server, key, id, end),
        };
        let standing = servers.iter().filter(|server| is_standing(self, **server)).count();
        if standing < self.plan.process_config(process).quorum.min(servers.len()) {
            let text = format!("call {index} is valid until {} ms, on {standing} servers", end as f64 / MS as f64);
            self.violate("quorum_holds_key", text);
        }
    }

    fn is_covered(&mut self, server: usize, key: &str, id: LockId, end: Time) -> bool {
        let addresses: Vec<usize> =
            (0..self.plan.config.node_count).filter(|node| self.plan.addresses[*node] == server).collect();
        if self.servers[server].keeps(key, id, end) {
            return true;
        }
        if self.plan.config.restart_guard == RestartGuard::Off || self.servers[server].run == 0 {
            return false;
        }
        (0..self.processes.len()).all(|process| {
            let place = &mut self.processes[process];
            let moment = place.read_clock(self.now);
            addresses.iter().all(|node| {
                let link = &self.links[process * self.plan.config.node_count + node];
                let is_counted = self.servers[server].is_up && link.is_up && link.run == self.servers[server].run;
                let index = self.engine_node_index(process, *node);
                let core = &self.processes[process].core;
                !is_counted || core.awaits_membership() || index.is_none_or(|index| core.fault(moment, index).is_some())
            })
        })
    }

    /// Checks `tokens_increase` and `tokens_unique`.
    pub(crate) fn check_token(&mut self, index: usize, token: u64) {
        if !self.plan.process_config(self.calls.process(index)).fencing {
            return;
        }
        let mask = self.calls.list[index].op.keys;
        let place = self.calls.list[index].hold.as_ref().map_or(0, |hold| hold.permit);
        for key in (0..KEYS.len()).filter(|key| mask >> key & 1 == 1) {
            let tokens = self.tokens.entry(permit_index(key, place)).or_default();
            let is_larger = tokens.last().is_none_or(|last| token > *last);
            let is_new = tokens.insert(token);
            if !is_larger && self.plan.fault_model == FaultModel::WithinAssumptions {
                self.violate(
                    "tokens_increase",
                    format!("call {index} has token {token}, and an earlier holder a larger one"),
                );
            } else if !is_new && self.plan.fault_model != FaultModel::LosesFences {
                self.violate("tokens_unique", format!("call {index} has token {token}, and another has had it"));
            }
        }
    }

    /// `local_fairness`: no earlier call of the same process may still wait for the same key.
    pub(crate) fn check_local_order(&mut self, index: usize) {
        let call = &self.calls.list[index];
        let queued = |op: &crate::plan::Op| !op.retry.wait.is_zero() && op.keys.count_ones() == 1;
        if !queued(&call.op) || self.calls.have_many() || self.plan.has_semaphores || self.plan.has_shared_locks {
            return;
        }
        // While the event loop is blocked or paused, locks pass by the calls that come first. A later call may just be asking when it works again.
        let blocks = |kind: &FaultKind| matches!(kind, FaultKind::Stall { process, .. } | FaultKind::Pause { process, .. } if *process == call.op.process);
        if self.plan.faults.iter().any(|fault| blocks(&fault.kind)) {
            return;
        }
        let earlier = self.calls.open.iter().find(|other| {
            let other = &self.calls.list[**other];
            other.stage == CallState::Waiting
                && other.op.process == call.op.process
                && other.op.keys == call.op.keys
                && other.order < call.order
                && queued(&other.op)
        });
        if let Some(earlier) = earlier {
            self.violate("local_fairness", format!("call {index} is before call {earlier}, which came earlier"));
        }
    }

    /// `bounded_wait`: a call must end in time, whether it is granted or fails.
    pub(crate) fn check_bounded_wait(&mut self, index: usize) {
        let call = &self.calls.list[index];
        let (began, since, process) = (call.began, call.since, call.op.process);
        let (op, config) = (&call.op, self.plan.process_config(process));
        let patience = config.round_timeout(op.ttl);
        let thread = Duration::from_micros(self.plan.latency.event_loop_us);
        // The wait has a fixed end. But the call makes at least one round, perhaps after an earlier round, and then asks who holds the key.
        // Only a call that tries once may wait for its connections beside that. The second in which new servers grant nothing is free.
        let connecting = if op.retry.wait.is_zero() { config.connect_timeout } else { Duration::ZERO };
        let meets_new_servers = self.processes[process].incarnation > 0 && config.restart_guard != RestartGuard::Off;
        let startup = Duration::from_secs(u64::from(meets_new_servers));
        // Such a call may also wait for room behind the round of a call with a longer ttl. Other calls end at their deadline instead.
        let earlier_round = if op.retry.wait.is_zero() { config.round_timeout(config.max_ttl) } else { patience };
        let most =
            op.retry.wait + connecting + startup + earlier_round + patience * 2 + thread + Duration::from_millis(20);
        let place = &mut self.processes[process];
        if place.disturbed >= began && place.disturbed > 0 {
            return;
        }
        let took = place.read_clock(self.now).saturating_duration_since(since);
        if took > most {
            self.violate("bounded_wait", format!("call {index} took {took:?}, and was to end within {most:?}"));
        }
    }

    /// `errors_explained`: a call that fails must say for each node why.
    pub(crate) fn check_errors_explained(
        &mut self,
        index: usize,
        verdict: AcquireFailure,
        failure: Option<&FailureReport>,
    ) {
        let votes = failure.map_or(&[][..], |failure| &failure.votes);
        let faulted = votes.iter().filter(|vote| matches!(vote, VoteReport::Faulted(_))).count();
        let Config { node_count: nodes, quorum, .. } = self.plan.process_config(self.calls.process(index));
        let is_told = votes.len() == nodes && (faulted > nodes - quorum) == (verdict == AcquireFailure::Unavailable);
        if !is_told {
            self.violate("errors_explained", format!("call {index} is told {verdict:?}, and of the nodes {votes:?}"));
        }
        // If nothing goes wrong and every ttl is long enough, no connected node can be at fault. The ttl of every call
        // matters, because a call in a queue reports the rounds of the calls before it.
        let has_time = self.plan.ops.iter().all(|op| op.ttl >= self.latency_ttl());
        let is_well = self.plan.faults.is_empty() && self.plan.latency.slow_per_mille == 0 && has_time;
        let is_at_fault =
            |vote: &&VoteReport| matches!(vote, VoteReport::Faulted(fault) if fault.code != NodeErrorKind::Connect);
        let at_fault = votes.iter().filter(is_at_fault).count();
        if is_well && at_fault > nodes - quorum {
            self.violate(
                "errors_explained",
                format!("call {index} is told that the nodes failed, and none has: {votes:?}"),
            );
        }
    }

    /// `expires_after_crash`: if the process dies, others do not wait for longer than the ttl of this call.
    pub(crate) fn check_expires_after_crash(&mut self, index: usize) {
        let Op { process, keys, ttl, is_kept, mode, .. } = self.calls.list[index].op;
        let Some((id, place)) = self.calls.list[index].hold.as_ref().map(|hold| (hold.id, hold.permit)) else { return };
        if !self.plan.faults.is_empty() || self.plan.latency.slow_per_mille > 0 || is_kept || mode.is_shared() {
            return;
        }
        // The request for the lock may have been under way for long.
        let late = self.plan.latency.round_trip_ms();
        let most = Duration::from_millis(self.plan.process_config(process).server_ttl_ms(ttl) + late);
        for key in (0..KEYS.len()).filter(|key| keys >> key & 1 == 1) {
            let name = place_key(key, place);
            let own =
                self.servers.iter().filter(|site| site.server.holder(&name).is_some_and(|(holder, _)| holder == id));
            let left = own.filter_map(|site| site.server.remaining(site.wall(self.now), &name)).max();
            if let Some(left) = left.filter(|left| *left > most) {
                return self.violate(
                    "expires_after_crash",
                    format!("call {index} wants {}, which lasts for {left:?}", KEYS[key]),
                );
            }
        }
    }

    /// Notes until when nobody else may get a kept lock. Locks that may have been extended are left out.
    pub(crate) fn note_kept(&mut self, index: usize) {
        let call = &self.calls.list[index];
        let Some((permit, since)) = call.hold.as_ref().map(|hold| (hold.permit, hold.since)) else { return };
        let (op, key) = (call.op.clone(), call.op.keys.trailing_zeros() as usize);
        if !op.renew && op.extend.is_none() && self.is_valid(index) {
            let place = &mut self.processes[op.process];
            let moment = place.read_clock(self.now);
            let end = moment + place.core.remaining(moment, self.calls.list[index].slot);
            let end = place.clock.time_of(end);
            // An earlier holder of the same lease may have been promised a later end. So the end is at most one ttl
            // after the grant to this holder.
            let clock = &self.processes[op.process].clock;
            let own = clock.time_of(clock.monotonic(since) + op.ttl);
            self.kept_until.insert(permit_index(key, permit), end.min(own));
        }
    }

    /// `keep_honoured`: nobody may get a kept lock before its ttl has passed since the grant.
    pub(crate) fn check_keep_honoured(&mut self, index: usize) {
        let call = &self.calls.list[index];
        let place = call.hold.as_ref().map_or(0, |hold| hold.permit);
        for key in (0..KEYS.len()).filter(|key| call.op.keys >> key & 1 == 1) {
            if self.plan.fault_model == FaultModel::WithinAssumptions
                && self.kept_until.get(&permit_index(key, place)).is_some_and(|end| self.now < *end)
            {
                return self.violate("keep_honoured", format!("call {index} has got a lock that was kept"));
            }
        }
    }

    /// `loss_detected`: when too few nodes still have the key for a quorum, the holder must know at once that the lock is lost.
    pub(crate) fn check_loss_detected(&mut self, process: usize, node: usize, sent: &Sent, reply: &Reply) {
        let Reply::Voted { refused: KeyMask::FIRST, .. } = reply else { return };
        let Config { node_count: nodes, quorum, .. } = self.plan.process_config(process);
        let spare = nodes - quorum;
        let (Command::Extend { .. } | Command::RecordTokens { .. }) = sent.command else { return };
        let Some((index, hold)) = self.calls.holder(sent.id) else { return };
        if sent.request_id.kind != (RequestKind::Lock { seq: hold.round }) {
            return;
        }
        hold.gone |= 1 << node;
        let gone = hold.gone.count_ones() as usize;
        let call = &self.calls.list[index];
        let is_its = call.op.process == process && call.op.keys.count_ones() == 1;
        if gone > spare && is_its && self.is_valid(index) {
            self.violate(
                "loss_detected",
                format!("call {index} is valid, though {gone} nodes say that they do not hold it"),
            );
        }
    }

    fn check_no_keys(&mut self) {
        let now = self.now;
        if self.plan.has_large_clock_jump() {
            return;
        }
        for server in 0..self.servers.len() {
            self.servers[server].expire(now);
            if let Some(key) = self.servers[server].server.locks().keys().next() {
                let text = format!("server {server} holds {key} in the end");
                self.violate("no_leaks", text);
                return;
            }
        }
    }

    /// `no_leaks`: nothing may be left at the end.
    pub(crate) fn check_no_leaks(&mut self) {
        self.now += self.plan.config.max_ttl.as_nanos() as u64 * 2 + 10 * SECOND;
        if let Some(open) = self.calls.open.first() {
            let text = format!("call {open} was forgotten: {:?}", self.calls.list[*open].stage);
            self.violate("no_leaks", text);
        }
        for process in 0..self.processes.len() {
            let place = &self.processes[process];
            let left = place.core.resource_counts();
            let counts = (place.core.held(place.client), place.core.waiting(place.client));
            if left != (0, 0)
                || counts != (0, 0)
                || (self.plan.memberships.is_empty() && place.core.next_timer().is_some())
            {
                self.violate(
                    "no_leaks",
                    format!("process {process} keeps {left:?} slots and queues, counts {counts:?}"),
                );
            }
        }
        self.check_no_keys();
    }
}
