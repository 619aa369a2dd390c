//! How processes connect to servers, and lose their connections.

use quorlock_core::{Event, NodeError, NodeErrorKind, NodeStatus, Reply, ReplyEnvelope, ServerIdentity};

use super::link::RECONNECT;
use super::server::RECONNECT_MAX;
use crate::clock::{SECOND, Time};
use crate::event::SimEvent;
use crate::simulation::Simulation;

pub(crate) fn refused() -> NodeError {
    NodeError::new(NodeErrorKind::Connect, "the link is broken")
}

impl Simulation {
    /// The network breaks a connection. The process notices it later.
    pub(crate) fn cut(&mut self, process: usize, node: usize, late: Option<Time>) {
        let (now, latency) = (self.now, self.plan.latency.clone());
        let link = self.link(process, node);
        let epoch = link.epoch;
        link.close(now, late);
        let at = now + link.span(&latency);
        self.schedule(at, SimEvent::Disconnected { process, node, epoch });
    }

    pub(crate) fn lose_link(&mut self, process: usize, node: usize, epoch: u32) {
        let link = self.link(process, node);
        if !link.is_up || epoch != link.own_epoch {
            return;
        }
        link.is_up = false;
        let was_silent = link.silent.take().is_some();
        link.is_supervised = false;
        let outstanding = std::mem::take(&mut link.outstanding);
        self.trace.note(self.now, [3, process as u64, node as u64], || format!("process {process} has lost {node}"));
        // After a connection that was in use, the client connects again at once, and does not call the node down yet.
        let is_down = was_silent || self.rng.percent(50);
        let status = if is_down { NodeStatus::Down(refused()) } else { NodeStatus::Connecting };
        self.step(process, Event::NodeStatusChanged { node, status });
        for sent in outstanding {
            let answer = ReplyEnvelope { request_id: sent.request_id, reply: Reply::from_error(refused()) };
            self.step(process, Event::Reply { node, envelope: answer });
        }
        self.reconnect(process, node);
    }

    /// Tries to connect again later.
    pub(crate) fn reconnect(&mut self, process: usize, node: usize) {
        let incarnation = self.processes[process].incarnation;
        let link = self.link(process, node);
        let delay = link.delay;
        link.delay = (delay * 2).min(RECONNECT_MAX);
        let at = self.now + delay / 2 + self.rng.below(delay / 2 + 1);
        self.schedule(at, SimEvent::Connect { process, node, incarnation });
    }

    pub(crate) fn connect(&mut self, process: usize, node: usize, incarnation: u32) {
        let server = self.plan.addresses[node];
        let place = &self.processes[process];
        if place.incarnation != incarnation || !place.is_alive {
            return;
        }
        let is_open = self.servers[server].is_up && !self.servers[server].is_stopped;
        let (now, latency) = (self.now, self.plan.latency.clone());
        let timeout = self.plan.config.connect_timeout.as_nanos() as u64;
        let identity = self.servers[server].greet(now, server);
        let run = self.servers[server].run;
        let link = self.link(process, node);
        if link.is_up {
            return;
        }
        let is_held = link.held_there + link.held_back > 0;
        if is_open && !is_held {
            let link = self.link(process, node);
            let (epoch, at) = (link.epoch, link.request_arrival(now, &latency) + link.span(&latency));
            link.run = run;
            self.schedule(at, SimEvent::Connected { process, node, epoch, incarnation, identity });
        } else {
            self.step(process, Event::NodeStatusChanged { node, status: NodeStatus::Down(refused()) });
            if self.servers[server].is_up {
                self.schedule(now + timeout.min(SECOND), SimEvent::Connect { process, node, incarnation });
            } else {
                self.reconnect(process, node);
            }
        }
    }

    pub(crate) fn greet(
        &mut self,
        process: usize,
        node: usize,
        (epoch, incarnation): (u32, u32),
        identity: ServerIdentity,
    ) {
        let place = &self.processes[process];
        if place.incarnation != incarnation || !place.is_alive {
            return;
        }
        let link = self.link(process, node);
        if link.epoch != epoch || link.is_up {
            if !link.is_up {
                self.reconnect(process, node);
            }
            return;
        }
        link.is_up = true;
        link.own_epoch = epoch;
        link.delay = RECONNECT;
        link.outstanding.clear();
        self.trace.note(self.now, [4, process as u64, node as u64], || {
            format!("process {process} has reached node {node}: {identity:?}")
        });
        self.step(process, Event::NodeStatusChanged { node, status: NodeStatus::Up(identity) });
        self.processes[process].connected = self.now;
        self.report_name(process, node);
    }
}
