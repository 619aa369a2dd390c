//! Drives the engines, and carries requests and replies between processes and servers.
//!
//! The engine does no I/O, so after each step this module does what `quorlock-client` does in production: it sends the
//! engine's requests, sets its timer, and wakes the JavaScript thread. It also detects nodes that have stopped
//! replying.

use std::time::Duration;

use quorlock_core::{
    Command, EngineInput, NodeError, NodeErrorKind, NodeStatus, Reply, ReplyEnvelope, Request, RequestKind, RoundRule,
    SharedCommand,
};

use super::call::mask_from_keys;
use super::link::{InFlightRequest, connection_error};
use crate::clock::{MS, Time};
use crate::event::SimEvent;
use crate::simulation::Simulation;
use crate::trace::describe_request;

fn timeout_error() -> NodeError {
    NodeError::new(NodeErrorKind::Timeout, "no answer within the node timeout")
}

impl Simulation {
    /// Passes an event to the engine of a process, and acts on the engine's output.
    pub(crate) fn step(&mut self, process: usize, event: EngineInput) {
        let Some(event) = self.translate_for_engine(process, event) else { return };

        let state = &mut self.processes[process];
        let local_now = state.read_clock(self.now);
        state.engine.step(local_now, &mut state.platform, event);
        state.step_count += 1;

        self.flush_engine(process);
    }

    /// Acts on the output of an engine: its requests, its timer and its events for the application.
    pub(crate) fn flush_engine(&mut self, process: usize) {
        for node in 0..self.plan.config.node_count {
            let Some(index) = self.plan.engine_node_index(process, node) else { continue };
            if self.processes[process].engine.has_requests(index) {
                self.repeat_refused_subscription(process, node);

                let mut requests = Vec::new();
                self.processes[process].engine.take_requests(index, &mut requests);
                for request in requests {
                    self.send(process, node, request);
                }
            }
        }

        self.set_timer(process);
        self.wake_js_thread(process);
        self.cancel_at_step(process);
        self.note_overtime(process);
    }

    /// Schedules the engine's next timer, unless a timer is already set for that time or an earlier one.
    fn set_timer(&mut self, process: usize) {
        let state = &mut self.processes[process];
        let Some(deadline) = state.engine.next_timer() else { return };
        let at = state.clock.time_of(deadline).max(self.now);
        if at >= state.timer_at {
            return;
        }
        state.timer_at = at;

        // A timer may fire late, but never early.
        let incarnation = state.incarnation;
        let lateness = if self.rng.percent(20) { self.rng.below(MS) } else { 0 };
        self.schedule(at + lateness, SimEvent::Timer { process, incarnation, at });
    }

    /// Ticks the engine, unless this timer has been superseded by an earlier one.
    pub(crate) fn fire_timer(&mut self, process: usize, incarnation: u32, at: Time) {
        let state = &mut self.processes[process];
        if state.is_live_incarnation(incarnation) && state.timer_at == at {
            state.timer_at = Time::MAX;
            self.step(process, EngineInput::Tick);
        }
    }

    /// Wakes the JavaScript thread if the engine has emitted events. The event loop reacts after a random delay.
    fn wake_js_thread(&mut self, process: usize) {
        let state = &mut self.processes[process];
        if !state.engine.has_events(state.client) || state.is_drain_scheduled {
            return;
        }
        state.is_drain_scheduled = true;

        let incarnation = state.incarnation;
        let delay = self.rng.below(self.plan.latency.event_loop_us * 1000 + 1);
        self.schedule(self.now + delay, SimEvent::DrainEvents { process, incarnation });
    }

    /// Sends a request, or fails it at once if the process knows that the node is not connected.
    fn send(&mut self, process: usize, node: usize, request: Request) {
        let now = self.now;
        self.stats.requests += 1;
        self.trace.record(now, [1, process as u64, node as u64], || {
            format!("process {process} -> node {node}: {}", describe_request(&request))
        });

        if let Command::Extend { .. } | Command::RecordTokens { .. } = request.command
            && let RequestKind::Lock { seq } = request.request_id.kind
        {
            let holder = self.calls.holder(request.id).map(|(index, _)| index);
            let remaining = holder.map_or(0, |index| self.remaining_validity(index).as_nanos() as Time);
            self.calls.note_extension(now, request.id, seq, now + remaining);
        }

        self.ttl_sent_at.insert(*request.id.as_bytes(), now);
        self.note_round_rule(process, &request);
        self.check_round_can_win(process, node, &request);

        let latency = self.plan.latency.clone();
        let local_now = self.processes[process].read_clock(now);
        let link = self.link(process, node);
        if !link.is_up {
            let envelope =
                ReplyEnvelope { request_id: request.request_id, reply: Reply::from_error(connection_error()) };
            self.step(process, EngineInput::Reply { node, envelope });
            return;
        }

        link.in_flight.push_back(InFlightRequest {
            sent_at: local_now,
            sent: now,
            request_id: request.request_id,
            command: request.command.clone(),
            id: request.id,
            keys: request.keys.clone(),
            key_mask: mask_from_keys(&request.keys),
        });
        let arrival = link.draw_request_arrival(now, &latency);
        let epoch = link.client_epoch;
        let run = link.run;
        let duplicate_delay = link.duplicate_delay.take();
        let had_timeout_check = std::mem::replace(&mut link.has_timeout_check, true);

        if let Some(delay) = duplicate_delay {
            self.schedule(arrival + delay + 1, SimEvent::OrphanRequest { node, run, request: request.clone() });
        }
        self.schedule(arrival, SimEvent::Request { process, node, epoch, run, sent: now, request });

        if !had_timeout_check {
            let deadline = local_now + self.processes[process].config.hedge_delay();
            self.schedule_timeout_check(self.processes[process].clock.time_of(deadline), process, node, epoch);
        }
    }

    /// Remembers the rule of the round that a request belongs to, unless it is a normal one.
    fn note_round_rule(&mut self, process: usize, request: &Request) {
        let (Command::Acquire { ttl_ms }
        | Command::Swap { ttl_ms, .. }
        | Command::Shared(SharedCommand::Acquire { ttl_ms })) = request.command
        else {
            return;
        };
        let grace_ms = self.plan.config.server_ttl_ms(Duration::ZERO);
        let ttl = Duration::from_millis(ttl_ms.saturating_sub(grace_ms));

        let state = &self.processes[process];
        let nodes = (0..self.plan.nodes_used_by(process).len()).collect();
        let rule = state.engine.winning_rule(state.clock.monotonic(self.now), ttl, nodes);
        if let Some(rule @ (RoundRule::Wide { .. } | RoundRule::FullRestart)) = rule {
            self.young_rounds.insert(*request.id.as_bytes(), rule);
        }
    }

    /// Executes a request and sends its reply, unless a closed connection, a partition or a frozen server intervenes.
    pub(crate) fn deliver_request(
        &mut self,
        process: usize,
        node: usize,
        epoch: u32,
        (run, sent_at): (u32, Time),
        request: Request,
    ) {
        let now = self.now;
        let server = self.plan.addresses[node];
        let to_event = |request| SimEvent::Request { process, node, epoch, run, sent: sent_at, request };

        let link = self.link(process, node);
        if epoch != link.epoch {
            if let Some(delay) = link.orphan_delay(epoch, sent_at) {
                self.schedule(now + delay, SimEvent::OrphanRequest { node, run, request });
            }
            return;
        }

        if link.request_partitions > 0 {
            // A request that a frozen server has buffered comes here again when the server resumes. It is then older
            // than the requests that the partition has blocked, and must stay ahead of them.
            let is_newer = |other: &SimEvent| matches!(other, SimEvent::Request { sent, .. } if *sent > sent_at);
            let position = link.blocked_messages.iter().position(is_newer).unwrap_or(link.blocked_messages.len());
            link.blocked_messages.insert(position, to_event(request));
            return;
        }

        if self.servers[server].is_frozen {
            self.servers[server].buffered_requests.push(to_event(request));
            return;
        }

        let Some(reply) = self.execute(server, run, &request) else { return };
        let latency = self.plan.latency.clone();
        let replied_at = self.servers[server].schedule_reply(now);
        let arrival = self.link(process, node).draw_reply_arrival(replied_at, &latency);
        let envelope = ReplyEnvelope { request_id: request.request_id, reply };
        self.schedule(arrival, SimEvent::Reply { process, node, epoch, envelope });
    }

    /// Executes a request whose reply nobody will receive.
    pub(crate) fn deliver_orphan(&mut self, node: usize, run: u32, request: &Request) {
        let server = self.plan.addresses[node];

        if self.servers[server].is_frozen {
            let event = SimEvent::OrphanRequest { node, run, request: request.clone() };
            self.servers[server].buffered_requests.push(event);
        } else {
            self.execute(server, run, request);
        }
    }

    /// Passes a reply to the engine, unless its connection has closed or is partitioned.
    pub(crate) fn deliver_reply(&mut self, process: usize, node: usize, epoch: u32, envelope: ReplyEnvelope) {
        let now = self.now;
        let local_now = self.processes[process].read_clock(now);
        let link = self.link(process, node);
        if !link.is_working() || epoch != link.epoch {
            return;
        }
        if link.reply_partitions > 0 {
            link.blocked_messages.push(SimEvent::Reply { process, node, epoch, envelope });
            return;
        }

        let request = link.in_flight.pop_front();
        let oldest_sent_at = link.in_flight.front().map(|request| request.sent_at);
        self.trace.record(now, [2, process as u64, node as u64], || {
            format!("process {process} <- node {node}: {:?}", envelope.reply)
        });

        let reply = envelope.reply.clone();
        self.step(process, EngineInput::Reply { node, envelope });
        if let Some(request) = request {
            self.excuse_late_reply(local_now.saturating_duration_since(request.sent_at), &request);
            self.check_loss_detected(process, node, &request, &reply);
            self.observe_reply(process, node, &request.keys, request.sent, &reply);
            self.note_rival(process, request.key_mask, &reply);
        }

        let config = &self.processes[process].config;
        let (hedge_delay, node_timeout) = (config.hedge_delay(), config.node_timeout);
        let is_overdue = |limit| oldest_sent_at.is_some_and(|sent_at| local_now >= sent_at + limit);

        if self.link(process, node).is_lagging && !is_overdue(hedge_delay) {
            self.schedule_timeout_check(now + 1, process, node, epoch);
            self.set_lagging(process, node, false);
        }

        let link = self.link(process, node);
        if link.unresponsive_since.is_none() {
            return;
        }

        // The connection stays open for as long as the server replies, however late. But the node recovers only once no
        // request is overdue.
        if is_overdue(node_timeout) {
            link.unresponsive_since = Some(local_now);
            return;
        }
        link.unresponsive_since = None;

        // The scheduled check is due only when the connection would be closed, but the node may time out again sooner.
        self.schedule_timeout_check(now + 1, process, node, epoch);
        self.step(process, EngineInput::NodeStatusChanged { node, status: NodeStatus::Recovered });
    }

    /// Schedules the next timeout check of a link, which supersedes any earlier check.
    fn schedule_timeout_check(&mut self, at: Time, process: usize, node: usize, epoch: u32) {
        self.link(process, node).timeout_check_at = at;
        self.schedule(at, SimEvent::CheckTimeout { process, node, epoch });
    }

    fn set_lagging(&mut self, process: usize, node: usize, is_lagging: bool) {
        if std::mem::replace(&mut self.link(process, node).is_lagging, is_lagging) != is_lagging {
            self.step(process, EngineInput::Lag { node, is_lagging });
        }
    }

    /// Detects an unresponsive node in three stages. When the oldest request in flight exceeds the hedge delay, the
    /// node is reported as lagging, and when it exceeds `node_timeout`, as down. If no reply arrives for another
    /// `connect_timeout`, the process closes the connection.
    pub(crate) fn check_timeout(&mut self, process: usize, node: usize, epoch: u32) {
        let now = self.now;
        let local_now = self.processes[process].read_clock(now);
        let config = &self.processes[process].config;
        let (hedge_delay, node_timeout, connect_timeout) =
            (config.hedge_delay(), config.node_timeout, config.connect_timeout);

        let link = self.link(process, node);
        if epoch != link.client_epoch || !link.is_up || now < link.timeout_check_at {
            return;
        }
        let Some(oldest_sent_at) = link.in_flight.front().map(|request| request.sent_at) else {
            link.has_timeout_check = false;
            return;
        };

        let reply_deadline = oldest_sent_at + node_timeout;
        let next_check = match link.unresponsive_since {
            _ if local_now < oldest_sent_at + hedge_delay => oldest_sent_at + hedge_delay,
            None if local_now < reply_deadline => {
                self.set_lagging(process, node, true);
                reply_deadline
            }
            _ if local_now < reply_deadline => reply_deadline,
            None => {
                link.is_lagging = false;
                link.unresponsive_since = Some(local_now);
                self.step(process, EngineInput::NodeStatusChanged { node, status: NodeStatus::Down(timeout_error()) });
                local_now + connect_timeout
            }
            Some(since) if local_now < since + connect_timeout => since + connect_timeout,
            Some(_) => {
                link.close(now, Some(0));
                self.on_disconnected(process, node, epoch);
                return;
            }
        };

        let at = self.processes[process].clock.time_of(next_check).max(now + 1);
        self.schedule_timeout_check(at, process, node, epoch);
    }
}
