//! What each action does to a state.

use std::collections::VecDeque;
use std::time::Duration;

use quorlock_core::{
    ClientEventKind, EngineInput, MemoryServer, NodeError, NodeErrorKind, NodeStatus, Platform, ReleaseResult, Reply,
    ReplyEnvelope, Request, RequestId, ServerIdentity, SlotIndex,
};

use super::{HeldLock, Inbound, RECOVERY_TIME, Server, Waiter, World};
use crate::action::{Action, ActionKind};
use crate::clock::{SECOND, Time};
use crate::rules::AVAILABILITY;
use crate::scope::Program;
use crate::ticket::TicketState;

/// The uptime of each server when a history begins: one day, so that no server looks as if it had just restarted.
const INITIAL_UPTIME_S: u64 = 86_400;

/// The engine's source of randomness and wall-clock time. The "random" numbers are 1, 2, 3 and so on, which are so
/// small that every random delay takes its minimum.
struct ModelPlatform {
    draw_count: u64,
    unix_micros: u64,
}

impl Platform for ModelPlatform {
    fn random_u64(&mut self) -> u64 {
        self.draw_count += 1;
        self.draw_count
    }

    fn unix_micros(&mut self) -> u64 {
        self.unix_micros
    }
}

impl World<'_> {
    pub(crate) fn apply(&mut self, action: Action) {
        let Action { kind, target } = action;
        let had_ongoing_fault = self.has_ongoing_fault();

        if kind.has_budget() {
            self.budget[kind as usize] -= 1;
        }
        if let Some(server) = self.affected_server(action) {
            // The next server now represents those that no fault has affected.
            self.eligible_servers = self.eligible_servers.max(server + 2).min(self.servers.len());
        }

        match kind {
            ActionKind::DelayRequests => self.link_mut(target).delays_requests = true,
            ActionKind::DelayReplies => self.link_mut(target).delays_replies = true,
            ActionKind::EndDelay => self.end_delay(target),
            ActionKind::DeliverRequest => self.deliver_request(target),
            ActionKind::DeliverInbound => self.deliver_inbound(target),
            ActionKind::ResetConnection => self.link_mut(target).reset(),
            ActionKind::Partition => {
                let link = self.link_mut(target);
                link.reset();
                link.has_unnoticed_partition = true;
            }
            ActionKind::RestartServer => self.restart_server(target),
            ActionKind::StartProcess => self.start_process(target),
            ActionKind::Tick => self.step(target, EngineInput::Tick),
            ActionKind::Acquire => self.acquire(target),
            ActionKind::Extend => self.extend(target),
            ActionKind::Release => self.release(target),
            ActionKind::Transfer => self.transfer(target),
            ActionKind::Pause => self.process_mut(target).is_paused = true,
            ActionKind::Resume => self.process_mut(target).is_paused = false,
            ActionKind::Crash => self.crash(target),
            ActionKind::AdvanceTime => self.advance_time(),
        }

        if had_ongoing_fault || kind.has_budget() {
            self.restart_recovery_time();
        }
    }

    fn restart_recovery_time(&mut self) {
        self.stable_from = self.now + RECOVERY_TIME;
    }

    /// Passes an event to the engine of a process, handles the events that it emits, and sends its requests.
    fn step(&mut self, index: usize, event: EngineInput) {
        let local_now = self.local_now(index);
        let Program { config, clock, .. } = &self.scope.programs[index];
        let mut platform = ModelPlatform { draw_count: self.draw_counts[index], unix_micros: clock.wall(self.now) };

        let process = self.processes[index].make_mut();
        process.engine.step(local_now, &mut platform, event);

        // The application ignores changes of node status, and accepts each grant at once.
        while process.engine.next_node_change(process.client).is_some() {}
        let mut new_token = None;
        let mut was_granted = false;
        let mut has_failed_uncontended = false;
        while let Some(event) = process.engine.next_event(process.client) {
            let slot = event.slot;
            match event.kind {
                ClientEventKind::Granted => {
                    let Some(grant) = process.engine.accept(local_now, &mut platform, event) else { continue };
                    process.locks.push(HeldLock {
                        slot,
                        id: grant.id,
                        granted_at: self.now,
                        valid_until: Time::MAX,
                        has_missed_restart: false,
                        is_superseded: false,
                        may_meet_grant_mark: false,
                    });
                    new_token = config.fencing.then_some(grant.token);
                    was_granted = true;
                }
                ClientEventKind::Failed(_) => {
                    process.engine.take_failure(slot);
                    has_failed_uncontended |= process.waiters.contains(&Waiter { slot, is_uncontended: true });
                }
                ClientEventKind::Released(result) if process.is_transferring => {
                    process.is_transferring = false;
                    process.engine.take_failure(event.slot);
                    self.ticket.on_transfer_ended(result == ReleaseResult::Transferred);
                }
                _ => continue,
            }
            process.waiters.retain(|waiter| waiter.slot != slot);
        }
        self.draw_counts[index] = platform.draw_count;

        // A first attempt that ends in overtime has failed too, and rivals may come before the next.
        for waiter in process.waiters.iter_mut().filter(|waiter| process.engine.is_in_overtime(waiter.slot)) {
            has_failed_uncontended |= std::mem::take(&mut waiter.is_uncontended);
        }

        // A further restart may have left too few servers that vote, for longer than it takes to recover otherwise.
        if has_failed_uncontended && self.is_stable() && self.winning_rule(index, |_| true).is_some() {
            self.violated_rule = Some(AVAILABILITY);
        }

        self.send_requests(index);
        if let Some(token) = new_token {
            self.check_token(index, token);
        }
        if was_granted {
            self.check_ticket(index);
        }
    }

    /// Moves the requests of an engine to its links. A request on a link that is down is lost, and fails when the
    /// process receives the next change of connection.
    fn send_requests(&mut self, process: usize) {
        for node in 0..self.servers.len() {
            if !self.processes[process].engine.has_requests(node) {
                continue;
            }
            let mut requests = Vec::new();
            self.process_mut(process).engine.take_requests(node, &mut requests);

            let link = self.link_mut(process * self.servers.len() + node);
            link.in_flight.extend(requests.iter().map(|request| request.request_id));
            if link.is_up() {
                link.requests.extend(requests);
            }
        }
    }

    fn execute(&mut self, node: usize, request: &Request) -> Reply {
        let wall = self.scope.server_clocks[node].wall(self.now);
        self.server_mut(node).store.execute(wall, request)
    }

    fn deliver_request(&mut self, index: usize) {
        let Some(request) = self.link_mut(index).requests.pop_front() else { return };
        let reply = self.execute(self.link_ends(index).1, &request);

        let envelope = ReplyEnvelope { request_id: request.request_id, reply };
        self.link_mut(index).inbound.push_back(Inbound::Reply(envelope));
    }

    fn deliver_inbound(&mut self, index: usize) {
        let (process, node) = self.link_ends(index);
        let link = self.link_mut(index);

        if let Some(Inbound::Reply(envelope)) = link.inbound.pop_front() {
            link.in_flight.pop_front();
            self.step(process, EngineInput::Reply { node, envelope });
        } else if link.is_disconnected && !link.has_unnoticed_partition {
            self.on_connected(index);
        } else {
            self.on_disconnected(index);
        }
    }

    /// The process notices that its connection has closed, or that it cannot reach the server.
    fn on_disconnected(&mut self, index: usize) {
        let (process, node) = self.link_ends(index);
        let link = self.link_mut(index);
        let is_partitioned = std::mem::take(&mut link.has_unnoticed_partition);
        let lost_requests = std::mem::take(&mut link.in_flight);
        link.is_disconnected = true;

        // Queue the next handshake, which has to wait for the end of a partition.
        link.inbound.push_front(Inbound::ConnectionChange);
        link.delays_replies |= is_partitioned;

        let status = if is_partitioned {
            NodeStatus::Down(NodeError::new(NodeErrorKind::Connect, "the server cannot be reached"))
        } else {
            NodeStatus::Connecting
        };
        self.step(process, EngineInput::NodeStatusChanged { node, status });
        self.fail_requests(process, node, lost_requests);
    }

    /// Completes a handshake. The requests that the engine has sent while it had no connection fail first.
    fn on_connected(&mut self, index: usize) {
        let (process, node) = self.link_ends(index);
        let link = self.link_mut(index);
        let lost_requests = std::mem::take(&mut link.in_flight);
        link.is_disconnected = false;
        link.connection_count += 1;
        let connection_id = (index as u64) << 32 | link.connection_count;

        self.fail_requests(process, node, lost_requests);

        let identity = self.identify_server(node, connection_id);
        self.step(process, EngineInput::NodeStatusChanged { node, status: NodeStatus::Up(identity) });
    }

    fn fail_requests(&mut self, process: usize, node: usize, requests: VecDeque<RequestId>) {
        for request_id in requests {
            let reply = Reply::from_error(NodeError::new(NodeErrorKind::Connect, "the connection has ended"));
            self.step(process, EngineInput::Reply { node, envelope: ReplyEnvelope { request_id, reply } });
        }
    }

    /// Returns what a handshake reveals about a server.
    fn identify_server(&self, node: usize, connection_id: u64) -> ServerIdentity {
        let Server { restart_count, started_at, .. } = *self.servers[node];

        // Redis subtracts two timestamps in whole seconds, so its uptime can be too long by almost a second.
        let wall_s = |time| self.scope.server_clocks[node].wall(time) / 1_000_000;
        let initial_uptime_s = if restart_count == 0 { INITIAL_UPTIME_S } else { 0 };
        let uptime_s = wall_s(self.now) - wall_s(started_at) + initial_uptime_s;

        // Without restarts or membership records, a `run_id` would only add the requests for grant marks, and with them
        // more states.
        let has_run_id = self.scope.allows_restarts() || self.scope.tracks_membership();

        ServerIdentity {
            run_id: has_run_id.then(|| format!("{:04x}{restart_count:04x}", node + 1).into()),
            uptime: Some(Duration::from_secs(uptime_s)),
            promoted_replid: None,
            connection_id: Some(connection_id),
            is_in_cluster: false,
            has_started_empty: true,
            has_implausible_uptime: false,
        }
    }

    fn end_delay(&mut self, index: usize) {
        let (_, node) = self.link_ends(index);
        let link = self.link_mut(index);
        link.delays_requests = false;
        link.delays_replies = false;

        for request in std::mem::take(&mut link.orphans) {
            self.execute(node, &request);
        }
    }

    /// Empties a server and resets its connections. Requests that were sent before the restart never arrive.
    fn restart_server(&mut self, node: usize) {
        let restart_count = self.servers[node].restart_count + 1;
        *self.server_mut(node) = Server { store: MemoryServer::default(), restart_count, started_at: self.now };

        for index in (node..self.links.len()).step_by(self.servers.len()) {
            let link = self.link_mut(index);
            link.reset();
            link.orphans.clear();
        }
    }

    pub(super) fn start_process(&mut self, process: usize) {
        self.process_mut(process).has_started = true;

        // The model has no pub/sub, so waiters poll.
        for node in 0..self.servers.len() {
            self.step(process, EngineInput::Subscribed { node, channel: None });
        }
    }

    /// Begins the delays that the scope prescribes for the requests of a process. This waits for its first call, since
    /// a process that has not read the membership records makes no attempt, and the model has no timeout for that read.
    fn slow_down_links(&mut self, process: usize) {
        for &link in &self.scope.links_delaying_requests {
            if self.link_ends(link).0 == process {
                self.link_mut(link).delays_requests = true;
                self.restart_recovery_time();
            }
        }
    }

    fn acquire(&mut self, index: usize) {
        if self.processes[index].call_count == 0 {
            self.slow_down_links(index);
        }

        let program = &self.scope.programs[index];
        let would_grant = |store: &MemoryServer| match program.params.ticket {
            Some(ticket) => program.params.keys.iter().all(|key| store.held_until(key, ticket.id).is_some()),
            None => store.locks().is_empty(),
        };
        let is_uncontended = self.is_stable()
            && self.winning_rule(index, |_| true).is_some()
            && self.servers.iter().all(|server| would_grant(&server.store))
            && self.processes.iter().all(|process| process.waiters.is_empty());

        let process = self.process_mut(index);
        let slot = process.engine.reserve(process.client);
        process.call_count += 1;
        process.waiters.push(Waiter { slot, is_uncontended });

        self.step(index, EngineInput::Acquire { slot, params: program.params.clone() });
    }

    fn extend(&mut self, process: usize) {
        let Some(slot) = self.processes[process].locks.last().map(|lock| lock.slot) else { return };
        self.step(process, EngineInput::Extend { slot, ttl: self.scope.programs[process].extension_ttl });
    }

    fn release(&mut self, process: usize) {
        let slot = self.give_up_oldest_lock(process);
        self.step(process, EngineInput::Release { slot });
    }

    fn transfer(&mut self, process: usize) {
        let slot = self.give_up_oldest_lock(process);
        self.process_mut(process).is_transferring = true;
        self.ticket = TicketState::Pending { is_overtaken: false };
        self.step(process, EngineInput::Transfer { slot, ticket: self.scope.ticket });
    }

    /// The application stops relying on its oldest lock. Returns the slot of that call.
    fn give_up_oldest_lock(&mut self, process: usize) -> SlotIndex {
        let lock = self.process_mut(process).locks.remove(0);

        // Giving up a lock that has already ended counts as a fault.
        if lock.valid_until <= self.now {
            self.restart_recovery_time();
        }
        lock.slot
    }

    fn crash(&mut self, index: usize) {
        self.check_expires_after_crash(index);

        let process = self.process_mut(index);
        process.is_dead = true;
        process.locks.clear();
        process.waiters.clear();
    }

    /// Advances time to the next change, rounded up to the scope's time step.
    fn advance_time(&mut self) {
        self.update_missed_restarts();

        self.now = self.next_change_at().div_ceil(self.scope.time_step) * self.scope.time_step;
        self.draw_counts.fill(0);

        for node in 0..self.servers.len() {
            let wall = self.scope.server_clocks[node].wall(self.now);
            if self.servers[node].store.locks().values().any(|entry| entry.expiry < Some(wall / 1000)) {
                self.server_mut(node).store.expire(wall);
                self.restart_recovery_time();
            }
        }
    }

    /// Updates [`HeldLock::has_missed_restart`] and [`HeldLock::may_meet_grant_mark`] for the time that is about to
    /// pass.
    fn update_missed_restarts(&mut self) {
        let may_young_servers_vote = self.servers.iter().filter(|server| server.restart_count > 0).count() > 1;

        for process in 0..self.processes.len() {
            let is_late = !self.reaches_restarted_servers(process);
            let misses_restart = is_late && self.depends_on_reclaim_period();
            let may_meet_mark = is_late && may_young_servers_vote;

            let changes = |lock: &HeldLock| {
                lock.has_missed_restart != misses_restart || (may_meet_mark && !lock.may_meet_grant_mark)
            };
            if self.processes[process].locks.iter().any(changes) {
                for lock in &mut self.process_mut(process).locks {
                    lock.has_missed_restart = misses_restart;
                    lock.may_meet_grant_mark |= may_meet_mark;
                }
            }
        }
    }

    /// Returns when the next timer fires, a key expires, the system becomes stable, or the servers' uptime grows.
    fn next_change_at(&self) -> Time {
        let timers = (0..self.processes.len()).filter_map(|process| self.next_timer(process));
        let expiries = self.servers.iter().zip(&self.scope.server_clocks).flat_map(|(server, clock)| {
            server.store.locks().values().map(|entry| clock.time_of_wall_ms(entry.expiry.unwrap_or(0) + 1))
        });
        let next_second = (self.now / SECOND + 1) * SECOND;

        let changes = timers.chain(expiries).chain([self.stable_from, next_second]);
        changes.filter(|at| *at > self.now).min().unwrap_or(self.now)
    }
}
