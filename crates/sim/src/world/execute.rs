//! What the servers do: they carry out requests, and call waiting processes.

use quorlock_core::{ChannelId, Command, Event, Notification, Reply, Request, SharedCommand};

use crate::clock::Time;
use crate::event::SimEvent;
use crate::plan::{DataLoss, Trigger};
use crate::simulation::Simulation;
use crate::trace::{encode_request_kind, told};

/// The name by which a server calls a process. Each connection has another one.
fn name_of(process: usize, epoch: u32) -> ChannelId {
    ChannelId::new((process as u64 + 1) << 32 | u64::from(epoch))
}

impl Simulation {
    /// Carries out a request. Returns `None` if the server is down, or has restarted since the process connected.
    pub(crate) fn execute(&mut self, server: usize, run: u32, request: &Request) -> Option<Reply> {
        let now = self.now;
        if !self.servers[server].is_up || self.servers[server].run != run {
            return None;
        }
        if !request.queue_action.is_none() || matches!(request.command, Command::NotifyNext { .. }) {
            self.servers[server].server.subscribers = self.listeners(server).map(|(name, ..)| name).collect();
        }
        let site = &mut self.servers[server];
        site.requests += 1;
        let wall = site.wall(now);
        let reply = site.server.execute(wall, request);
        site.remember(now);
        self.trace.note(now, [5, server as u64, encode_request_kind(request.request_id.kind)], || {
            format!("server {server} does {}: {reply:?}", told(request))
        });
        match request.command {
            Command::Acquire { .. } | Command::Shared(SharedCommand::Acquire { .. })
                if reply.votes().is_some_and(|(granted, ..)| !granted.is_empty()) =>
            {
                self.servers[server].granted.extend(request.keys.iter_arcs().map(|key| (key.clone(), now)));
                self.servers[server].sets += 1;
                let nth = self.servers[server].sets;
                self.trigger(
                    |trigger| matches!(trigger, Trigger::KeySet { server: of, nth: n } if of == server && n == nth),
                );
            }
            Command::Release => {
                self.servers[server].asks += 1;
                let nth = self.servers[server].asks;
                self.trigger(|trigger| matches!(trigger, Trigger::ReleaseRequested { server: of, nth: n } if of == server && n == nth));
            }
            _ => {}
        }
        self.publish(server);
        Some(reply)
    }

    /// The names of the processes that hear when this server calls them, and how each is connected to it.
    fn listeners(&self, server: usize) -> impl Iterator<Item = (ChannelId, usize, usize)> {
        let nodes = self.plan.config.node_count;
        let links = (0..self.links.len()).map(move |link| (link / nodes, link % nodes));
        let listens = move |(process, node): &(usize, usize)| {
            self.plan.can_notify
                && self.processes[*process].is_alive
                && self.plan.addresses[*node] == server
                && self.links[process * nodes + node].works()
        };
        links
            .filter(listens)
            .map(move |(process, node)| (name_of(process, self.links[process * nodes + node].epoch), process, node))
    }

    /// Passes on the calls.
    pub(crate) fn publish(&mut self, server: usize) {
        let latency = self.plan.latency.clone();
        for (waiter, key) in std::mem::take(&mut self.servers[server].server.published) {
            let callee = self.listeners(server).find(|(name, ..)| *name == waiter.channel());
            let Some((_, process, node)) = callee else { continue };
            let now = self.now;
            let link = self.link(process, node);
            let (at, epoch) = (link.reply_arrival(now, &latency), link.epoch);
            self.schedule(
                at,
                SimEvent::Notification { process, node, epoch, notification: Notification { waiter, key } },
            );
        }
    }

    pub(crate) fn deliver_notification(&mut self, process: usize, node: usize, epoch: u32, called: Notification) {
        let link = self.link(process, node);
        if !link.works() || link.epoch != epoch {
            return;
        }
        if link.held_back > 0 {
            link.stash.push(SimEvent::Notification { process, node, epoch, notification: called });
        } else {
            self.trace.note(self.now, [6, process as u64, node as u64], || {
                format!("process {process} is told by node {node}: {called:?}")
            });
            self.step(process, Event::Notified { node, notification: called });
        }
    }

    /// The process learns by which name the node calls it, if it does.
    pub(crate) fn report_name(&mut self, process: usize, node: usize) {
        let name = name_of(process, self.link(process, node).epoch);
        self.step(process, Event::Subscribed { node, channel: self.plan.can_notify.then_some(name) });
    }

    /// Kills a server, which ends all its connections.
    pub(crate) fn kill(&mut self, server: usize, duration: Time, data_loss: DataLoss) {
        self.servers[server].is_up = false;
        self.servers[server].is_stopped = false;
        self.servers[server].stash.clear();
        for node in
            (0..self.plan.config.node_count).filter(|node| self.plan.addresses[*node] == server).collect::<Vec<_>>()
        {
            for process in 0..self.processes.len() {
                self.cut(process, node, None);
            }
        }
        self.schedule(self.now + duration.max(1), SimEvent::StartServer { server, data_loss });
    }

    pub(crate) fn start(&mut self, server: usize, data_loss: DataLoss) {
        let now = self.now;
        if !self.servers[server].is_up {
            self.servers[server].start(now, data_loss);
            if self.is_healed {
                self.servers[server].evict_squatters();
            }
            self.trace.note(now, [7, server as u64, 0], || format!("server {server} starts: {data_loss:?}"));
        }
    }
}
