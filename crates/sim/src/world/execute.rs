//! What the servers do: they execute requests, publish notifications to waiters, and are killed and started again.

use quorlock_core::{ChannelId, Command, EngineInput, Notification, RESUBSCRIBE_DELAY, Reply, Request, RequestKind};

use crate::clock::Time;
use crate::event::SimEvent;
use crate::plan::{DataLoss, Permission, Trigger};
use crate::simulation::Simulation;
use crate::trace::{describe_request, encode_request_kind};

/// Returns the pub/sub channel on which a process receives notifications. It changes with each new connection.
fn channel_id(process: usize, epoch: u32) -> ChannelId {
    ChannelId::new((process as u64 + 1) << 32 | u64::from(epoch))
}

impl Simulation {
    /// Executes a request. Returns `None` if the server is down, or has restarted since the process connected to it.
    pub(crate) fn execute(&mut self, server: usize, run: u32, request: &Request) -> Option<Reply> {
        let now = self.now;
        if !self.servers[server].is_up || self.servers[server].run != run {
            return None;
        }

        // To notify a waiter, the server must know which channels have a subscriber.
        if !request.queue_action.is_none() || matches!(request.command, Command::NotifyNext { .. }) {
            self.servers[server].store.subscribers = self.subscribers(server).map(|(channel, ..)| channel).collect();
        }

        let reply = self.servers[server].execute(now, request);
        self.trace.record(now, [5, server as u64, encode_request_kind(request.request_id.kind)], || {
            format!("server {server} executes {}: {reply:?}", describe_request(request))
        });

        self.note_swap(server, request, &reply);
        self.note_returned_ticket(server, request, &reply);
        self.count_request(server, request, &reply);
        self.publish(server);
        Some(reply)
    }

    /// Counts a server's grants and releases, and triggers the faults that the plan has tied to them.
    fn count_request(&mut self, server: usize, request: &Request, reply: &Reply) {
        let now = self.now;
        let state = &mut self.servers[server];

        match request.command {
            _ if matches!(request.request_id.kind, RequestKind::WriteProbe { .. }) => {}
            _ if request.command.is_acquire() && reply.vote().is_some_and(|vote| !vote.granted.is_empty()) => {
                state.granted_at.extend(request.keys.iter_arcs().map(|key| (key.clone(), now)));
                state.grant_count += 1;
                let nth = state.grant_count;
                self.trigger_faults(Trigger::KeySet { server, nth });
            }
            Command::Extend { .. } => self.stats.extensions += 1,
            Command::Release => {
                state.release_count += 1;
                let nth = state.release_count;
                self.trigger_faults(Trigger::ReleaseRequested { server, nth });
            }
            _ => {}
        }
    }

    /// Returns the channel, the process and the node of each connection that is subscribed to this server.
    fn subscribers(&self, server: usize) -> impl Iterator<Item = (ChannelId, usize, usize)> {
        let node_count = self.plan.config.node_count;

        self.links.iter().enumerate().filter_map(move |(index, link)| {
            let process = index / node_count;
            let node = index % node_count;
            let is_subscribed = self.plan.can_notify
                && self.processes[process].is_alive
                && self.plan.addresses[node] == server
                && link.is_working()
                && link.subscription_refused_at.is_none();

            is_subscribed.then(|| (channel_id(process, link.epoch), process, node))
        })
    }

    /// Sends the notifications that a server has published to their subscribers.
    pub(crate) fn publish(&mut self, server: usize) {
        let now = self.now;
        let latency = self.plan.latency.clone();

        for (waiter, key) in std::mem::take(&mut self.servers[server].store.published) {
            let subscriber = self.subscribers(server).find(|(channel, ..)| *channel == waiter.channel());
            let Some((_, process, node)) = subscriber else { continue };

            let link = self.link(process, node);
            let at = link.draw_reply_arrival(now, &latency);
            let epoch = link.epoch;
            let notification = Notification { waiter, key };
            self.schedule(at, SimEvent::Notification { process, node, epoch, notification });
        }
    }

    /// Passes a notification to the engine, unless its connection has closed or is partitioned.
    pub(crate) fn deliver_notification(&mut self, process: usize, node: usize, epoch: u32, notification: Notification) {
        let link = self.link(process, node);
        if !link.is_working() || link.epoch != epoch {
            return;
        }
        if link.reply_partitions > 0 {
            link.blocked_messages.push(SimEvent::Notification { process, node, epoch, notification });
            return;
        }

        self.trace.record(self.now, [6, process as u64, node as u64], || {
            format!("process {process} is notified by node {node}: {notification:?}")
        });
        self.step(process, EngineInput::Notified { node, notification });
    }

    /// Reports to the engine which channel a new connection has subscribed to, or that pub/sub is unavailable.
    pub(crate) fn report_subscription(&mut self, process: usize, node: usize) {
        let channel = channel_id(process, self.link(process, node).epoch);
        self.step(process, EngineInput::Subscribed { node, channel: self.plan.can_notify.then_some(channel) });
        self.subscribe(process, node);
    }

    /// Does what a real connection does before it sends a batch of requests.
    pub(crate) fn repeat_refused_subscription(&mut self, process: usize, node: usize) {
        let refused_at = self.link(process, node).subscription_refused_at;
        if refused_at.is_some_and(|at| self.now >= at + RESUBSCRIBE_DELAY.as_nanos() as Time) {
            self.subscribe(process, node);
        }
    }

    /// Lets the server's ACL decide on the subscription of a connection, and reports a refusal to the engine.
    fn subscribe(&mut self, process: usize, node: usize) {
        let is_refused = self.servers[self.plan.addresses[node]].denied == Some(Permission::Channels);
        self.link(process, node).subscription_refused_at = is_refused.then_some(self.now);

        if is_refused {
            self.step(process, EngineInput::SubscriptionRefused { node, key_prefix: "".into() });
        }
    }

    /// Kills a server, which resets all its connections, and schedules its start after `downtime`.
    pub(crate) fn kill_server(&mut self, server: usize, downtime: Time, data_loss: DataLoss) {
        self.servers[server].kill();

        for node in 0..self.plan.config.node_count {
            if self.plan.addresses[node] != server {
                continue;
            }
            for process in 0..self.processes.len() {
                self.reset_connection(process, node, None);
            }
        }

        self.schedule(self.now + downtime.max(1), SimEvent::StartServer { server, data_loss });
    }

    pub(crate) fn start_server(&mut self, server: usize, data_loss: DataLoss) {
        if self.servers[server].is_up {
            return;
        }

        let tickets_before = self.tickets_on(server);
        self.servers[server].start(self.now, data_loss);
        for ticket in self.tickets_on(server) {
            let record = &mut self.tickets[ticket];
            record.is_restored |= !tickets_before.contains(&ticket);

            // A clock that was set back keeps a ticket beyond its ttl, and no receiver waits that long for a server.
            let is_overdue = self.now > record.began_at + record.ticket.ttl.as_nanos() as Time;
            if is_overdue && self.plan.has_large_clock_jump() {
                record.stored_on.retain(|other| *other != server);
            }
        }

        if self.is_healed {
            // A restored snapshot may contain foreign keys that healing has deleted.
            self.servers[server].delete_foreign_keys();
        }
        self.trace.record(self.now, [7, server as u64, 0], || format!("server {server} starts: {data_loss:?}"));
    }
}
