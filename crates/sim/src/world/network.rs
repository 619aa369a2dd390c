//! The messages between processes and servers.

use quorlock_core::{
    Command, Config, Event, NodeError, NodeErrorKind, NodeStatus, Reply, ReplyEnvelope, Request, RequestKind,
};

use super::connections::refused;
use super::link::Sent;
use crate::clock::{MS, Time};
use crate::event::SimEvent;
use crate::simulation::Simulation;
use crate::trace::told;

fn silent() -> NodeError {
    NodeError::new(NodeErrorKind::Timeout, "no answer within the node timeout")
}

impl Simulation {
    /// Gives an event to a process' core, and sends what the core wants to send.
    pub(crate) fn step(&mut self, process: usize, event: Event) {
        let Some(event) = self.translate_for_engine(process, event) else { return };
        let place = &mut self.processes[process];
        let moment = place.read_clock(self.now);
        place.core.step(moment, &mut place.draws, event);
        place.steps += 1;
        self.flush_requests(process);
    }

    /// Sends the requests of a process' core.
    pub(crate) fn flush_requests(&mut self, process: usize) {
        for node in 0..self.plan.config.node_count {
            let Some(index) = self.engine_node_index(process, node) else { continue };
            if self.processes[process].core.has_requests(index) {
                let mut requests = Vec::new();
                self.processes[process].core.take_requests(index, &mut requests);
                for request in requests {
                    self.send(process, node, request);
                }
            }
        }
        self.arm(process);
    }

    /// Sets the timer of a process' core, and wakes the JavaScript thread if there are notices for it.
    fn arm(&mut self, process: usize) {
        let place = &mut self.processes[process];
        let incarnation = place.incarnation;
        let next = place.core.next_timer().map(|at| place.clock.time_of(at).max(self.now));
        if let Some(at) = next
            && at < place.timer
        {
            place.timer = at;
            // Timers may be late, but are never early.
            let late = if self.rng.percent(20) { self.rng.below(MS) } else { 0 };
            self.schedule(at + late, SimEvent::Timer { process, incarnation, at });
        }
        let place = &mut self.processes[process];
        if place.core.has_events(place.client) && !place.is_called {
            place.is_called = true;
            let late = self.rng.below(self.plan.latency.event_loop_us * 1000 + 1);
            self.schedule(self.now + late, SimEvent::DrainEvents { process, incarnation });
        }
        self.cancel_at_step(process);
    }

    pub(crate) fn fire_timer(&mut self, process: usize, incarnation: u32, at: Time) {
        let place = &mut self.processes[process];
        // Otherwise the timer has been set to an earlier time meanwhile.
        if place.incarnation == incarnation && place.is_alive && place.timer == at {
            place.timer = Time::MAX;
            self.step(process, Event::Tick);
        }
    }

    fn send(&mut self, process: usize, node: usize, request: Request) {
        self.stats.requests += 1;
        self.trace.note(self.now, [1, process as u64, node as u64], || {
            format!("process {process} -> node {node}: {}", told(&request))
        });
        if let Command::Extend { .. } | Command::RecordTokens { .. } = request.command
            && let RequestKind::Lock { seq } = request.request_id.kind
        {
            self.calls.note_extension(self.now, request.id, seq);
        }
        let (now, latency) = (self.now, self.plan.latency.clone());
        let moment = self.processes[process].read_clock(now);
        let link = self.link(process, node);
        if !link.is_up {
            let answer = ReplyEnvelope { request_id: request.request_id, reply: Reply::from_error(refused()) };
            self.step(process, Event::Reply { node, envelope: answer });
            return;
        }
        link.outstanding.push_back(Sent {
            at: moment,
            request_id: request.request_id,
            command: request.command.clone(),
            id: request.id,
        });
        let (at, epoch, run) = (link.request_arrival(now, &latency), link.own_epoch, link.run);
        let duplicate = link.duplicate.take();
        let is_first = !std::mem::replace(&mut link.is_supervised, true);
        if let Some(late) = duplicate {
            self.schedule(at + late + 1, SimEvent::OrphanRequest { node, run, request: request.clone() });
        }
        self.schedule(at, SimEvent::Request { process, node, epoch, run, sent: now, request });
        if is_first {
            let at = self.processes[process].clock.time_of(moment + self.plan.process_config(process).node_timeout);
            self.check_silence_at(at, process, node, epoch);
        }
    }

    /// Schedules the next check for a silent node, in place of any earlier one.
    fn check_silence_at(&mut self, at: Time, process: usize, node: usize, epoch: u32) {
        self.link(process, node).next_check = at;
        self.schedule(at, SimEvent::CheckTimeout { process, node, epoch });
    }

    pub(crate) fn deliver_request(
        &mut self,
        process: usize,
        node: usize,
        epoch: u32,
        (run, sent): (u32, Time),
        request: Request,
    ) {
        let server = self.plan.addresses[node];
        let now = self.now;
        let link = self.link(process, node);
        if epoch != link.epoch {
            if let Some(late) = link.delivery_after_close(epoch, sent) {
                self.schedule(now + late, SimEvent::OrphanRequest { node, run, request });
            }
            return;
        }
        let next = SimEvent::Request { process, node, epoch, run, sent, request };
        if link.held_there > 0 {
            // Those that a stopped server has not read were sent earlier.
            let is_later = |other: &SimEvent| matches!(other, SimEvent::Request { sent: at, .. } if *at > sent);
            let place = link.stash.iter().position(is_later).unwrap_or(link.stash.len());
            link.stash.insert(place, next);
            return;
        }
        if self.servers[server].is_stopped {
            self.servers[server].stash.push(next);
            return;
        }
        let SimEvent::Request { request, .. } = next else { return };
        if let Some(reply) = self.execute(server, run, &request) {
            let latency = self.plan.latency.clone();
            let sent = now + self.servers[server].lag;
            let at = self.link(process, node).reply_arrival(sent, &latency);
            let answer = ReplyEnvelope { request_id: request.request_id, reply };
            self.schedule(at, SimEvent::Reply { process, node, epoch, envelope: answer });
        }
    }

    /// The server carries out a request, but nobody gets the reply.
    pub(crate) fn deliver_orphan(&mut self, node: usize, run: u32, request: &Request) {
        let server = self.plan.addresses[node];
        if self.servers[server].is_stopped {
            let next = SimEvent::OrphanRequest { node, run, request: request.clone() };
            self.servers[server].stash.push(next);
        } else {
            self.execute(server, run, request);
        }
    }

    pub(crate) fn deliver_reply(&mut self, process: usize, node: usize, epoch: u32, answer: ReplyEnvelope) {
        let now = self.now;
        let moment = self.processes[process].read_clock(now);
        let link = self.link(process, node);
        if epoch != link.own_epoch || !link.is_up || epoch != link.epoch {
            return;
        }
        if link.held_back > 0 {
            link.stash.push(SimEvent::Reply { process, node, epoch, envelope: answer });
            return;
        }
        let sent = link.outstanding.pop_front();
        let oldest = link.outstanding.front().map(|sent| sent.at);
        self.trace.note(now, [2, process as u64, node as u64], || {
            format!("process {process} <- node {node}: {:?}", answer.reply)
        });
        let reply = answer.reply.clone();
        self.step(process, Event::Reply { node, envelope: answer });
        if let Some(sent) = sent {
            self.excuse_late_reply(moment.saturating_duration_since(sent.at), &sent);
            self.check_loss_detected(process, node, &sent, &reply);
        }
        let timeout = self.plan.process_config(process).node_timeout;
        let link = self.link(process, node);
        // A server that answers is not given up, however late it is.
        link.silent = link.silent.map(|_| moment);
        if link.silent.is_some() && oldest.is_none_or(|at| moment.saturating_duration_since(at) < timeout) {
            link.silent = None;
            // The next check was due only when the connection would be given up, but the node may fall silent again before that.
            self.check_silence_at(now + 1, process, node, epoch);
            self.step(process, Event::NodeStatusChanged { node, status: NodeStatus::Recovered });
        }
    }

    pub(crate) fn look_for_silence(&mut self, process: usize, node: usize, epoch: u32) {
        let now = self.now;
        let moment = self.processes[process].read_clock(now);
        let Config { node_timeout, connect_timeout, .. } = self.plan.process_config(process);
        let link = self.link(process, node);
        if epoch != link.own_epoch || !link.is_up || now < link.next_check {
            return;
        }
        let Some(oldest) = link.outstanding.front().map(|sent| sent.at) else {
            link.is_supervised = false;
            return;
        };
        let mut check = oldest + node_timeout;
        if moment >= check {
            match link.silent {
                None => {
                    link.silent = Some(moment);
                    check = moment + connect_timeout;
                    self.step(process, Event::NodeStatusChanged { node, status: NodeStatus::Down(silent()) });
                }
                Some(since) if moment >= since + connect_timeout => {
                    self.link(process, node).close(now, Some(0));
                    self.lose_link(process, node, epoch);
                    return;
                }
                Some(since) => check = since + connect_timeout,
            }
        }
        let at = self.processes[process].clock.time_of(check).max(now + 1);
        self.check_silence_at(at, process, node, epoch);
    }
}
