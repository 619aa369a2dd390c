//! How processes connect to nodes, lose their connections, and reconnect.
//!
//! The engine only learns the status of each node. In production, the supervisor in `quorlock-client` manages the
//! connections and reports that status, and this module plays its part.

use quorlock_core::{EngineInput, NodeStatus, Reply, ReplyEnvelope, ServerIdentity};

use super::link::{MAX_RECONNECT_BACKOFF, MIN_RECONNECT_BACKOFF, connection_error};
use crate::clock::{SECOND, Time};
use crate::event::SimEvent;
use crate::simulation::Simulation;

impl Simulation {
    /// Closes a connection in the network, which the process notices one message delay later. See
    /// [`Link::close`](super::link::Link::close) for `orphan_delay`.
    pub(crate) fn reset_connection(&mut self, process: usize, node: usize, orphan_delay: Option<Time>) {
        let now = self.now;
        let latency = self.plan.latency.clone();
        let link = self.link(process, node);
        let epoch = link.epoch;
        link.close(now, orphan_delay);

        let noticed_at = now + link.draw_delay(&latency);
        self.schedule(noticed_at, SimEvent::Disconnected { process, node, epoch });
    }

    /// The process notices that its connection has closed. It fails the requests in flight, and begins to reconnect.
    pub(crate) fn on_disconnected(&mut self, process: usize, node: usize, epoch: u32) {
        let link = self.link(process, node);
        if !link.is_up || epoch != link.client_epoch {
            return;
        }

        link.is_up = false;
        link.has_timeout_check = false;
        link.is_lagging = false;
        let was_unresponsive = link.unresponsive_since.take().is_some();
        let in_flight = std::mem::take(&mut link.in_flight);
        self.trace.record(self.now, [3, process as u64, node as u64], || {
            format!("process {process} is disconnected from node {node}")
        });

        // If a connection that was in use closes, the real client reconnects at once and does not report the node as
        // down yet. The simulation covers both statuses.
        let is_down = was_unresponsive || self.rng.percent(50);
        let status = if is_down { NodeStatus::Down(connection_error()) } else { NodeStatus::Connecting };
        self.step(process, EngineInput::NodeStatusChanged { node, status });

        for request in in_flight {
            let envelope =
                ReplyEnvelope { request_id: request.request_id, reply: Reply::from_error(connection_error()) };
            self.step(process, EngineInput::Reply { node, envelope });
        }

        self.schedule_reconnect(process, node);
    }

    /// Schedules the next attempt to connect, using exponential backoff with jitter.
    fn schedule_reconnect(&mut self, process: usize, node: usize) {
        let incarnation = self.processes[process].incarnation;
        let link = self.link(process, node);
        let backoff = link.reconnect_backoff;
        link.reconnect_backoff = (backoff * 2).min(MAX_RECONNECT_BACKOFF);

        let at = self.now + backoff / 2 + self.rng.below(backoff / 2 + 1);
        self.schedule(at, SimEvent::Connect { process, node, incarnation });
    }

    /// Tries to connect. If the server can be reached, the handshake completes after one round trip.
    pub(crate) fn connect(&mut self, process: usize, node: usize, incarnation: u32) {
        if !self.processes[process].is_live_incarnation(incarnation) {
            return;
        }

        let now = self.now;
        let latency = self.plan.latency.clone();
        let server = self.plan.addresses[node];
        let is_responsive = self.servers[server].is_up && !self.servers[server].is_frozen;
        let identity = self.servers[server].accept_connection(now, server);
        let run = self.servers[server].run;

        let link = self.link(process, node);
        if link.is_up {
            return;
        }

        let is_partitioned = link.request_partitions + link.reply_partitions > 0;
        if is_responsive && !is_partitioned {
            link.run = run;
            let epoch = link.epoch;
            let at = link.draw_request_arrival(now, &latency) + link.draw_delay(&latency);
            self.schedule(at, SimEvent::Connected { process, node, epoch, incarnation, identity });
            return;
        }

        self.step(process, EngineInput::NodeStatusChanged { node, status: NodeStatus::Down(connection_error()) });

        // An attempt to reach a frozen or partitioned server has to time out, whereas a killed server refuses it.
        if self.servers[server].is_up {
            let connect_timeout = self.plan.config.connect_timeout.as_nanos() as Time;
            self.schedule(now + connect_timeout.min(SECOND), SimEvent::Connect { process, node, incarnation });
        } else {
            self.schedule_reconnect(process, node);
        }
    }

    /// Completes the handshake, and reports the node to the engine as up.
    pub(crate) fn on_connected(
        &mut self,
        process: usize,
        node: usize,
        (epoch, incarnation): (u32, u32),
        identity: ServerIdentity,
    ) {
        if !self.processes[process].is_live_incarnation(incarnation) {
            return;
        }

        let link = self.link(process, node);
        if link.is_up {
            return;
        }
        if link.epoch != epoch {
            // The connection has closed during the handshake.
            self.schedule_reconnect(process, node);
            return;
        }

        link.is_up = true;
        link.client_epoch = epoch;
        link.reconnect_backoff = MIN_RECONNECT_BACKOFF;
        link.in_flight.clear();
        self.trace.record(self.now, [4, process as u64, node as u64], || {
            format!("process {process} is connected to node {node}: {identity:?}")
        });

        self.step(process, EngineInput::NodeStatusChanged { node, status: NodeStatus::Up(identity) });
        self.processes[process].connected_at = self.now;
        self.report_subscription(process, node);
    }
}
