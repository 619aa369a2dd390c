//! The state that all slots of an engine share.
//!
//! There are three contexts, each of which contains the previous one. [`RedlockContext`] has what the algorithm needs:
//! the configuration, the time, the nodes and the outgoing requests. [`EngineContext`] adds the queues, the membership,
//! and the parts in this directory: the [`clients`], the [`notifications`], the [`connectivity`] and the [`pending`]
//! work. [`CallContext`] borrows the engine's context for one step of one call, together with the platform.

pub(crate) mod clients;
pub(crate) mod connectivity;
pub(crate) mod notifications;
pub(crate) mod pending;

use alloc::sync::Arc;
use core::time::Duration;

use crate::api::{ClientEvent, ClientEventKind};
use crate::config::Config;
use crate::context::clients::{ClientState, Clients};
use crate::context::connectivity::Connectivity;
use crate::context::notifications::Notifications;
use crate::context::pending::PendingWork;
use crate::error::NodeError;
use crate::id::{ChannelId, ClientId, WaiterId};
use crate::keys::{KeyMask, Keys};
use crate::membership::record::MembershipRecord;
use crate::membership::{MembershipTracker, probation};
use crate::nodes::mask::NodeMask;
use crate::nodes::round_rule::RoundRule;
use crate::nodes::status::NodeChange;
use crate::nodes::table::NodeTable;
use crate::platform::{Platform, random_between};
use crate::prelude::*;
use crate::protocol::{Command, RequestKind, RequestMeta};
use crate::queue::admission::Admission;
use crate::queue::local::LocalQueues;
use crate::queue::remote::{NotifyTask, queue_node};
use crate::redlock::context::{NO_SLOT, RedlockContext};
use crate::redlock::replication::ReplicatedLock;
use crate::redlock::tally::Tally;
use crate::slab::SlotId;
use crate::time::Instant;

/// Everything in an engine except the states and timers of its slots.
///
/// The engine lends this context to the acquisition, lease or release that is handling an event. Such a state machine
/// cannot reach other slots. It queues requests and client events here, which the engine's owner takes after the step,
/// and it defers further work to [`PendingWork`], which [`Engine::run_pending`](crate::Engine::run_pending)
/// drains before the step ends.
#[derive(Clone, Debug, Hash)]
pub(crate) struct EngineContext {
    pub(crate) redlock: RedlockContext,
    pub(crate) membership: MembershipTracker,
    pub(crate) local_queues: LocalQueues,
    pub(crate) admission: Admission,
    pub(crate) clients: Clients,
    pub(crate) notifications: Notifications,
    pub(crate) connectivity: Connectivity,
    pub(crate) pending: PendingWork,
}

impl EngineContext {
    pub(crate) fn new(config: Config) -> Self {
        Self {
            membership: MembershipTracker::new(&config),
            admission: Admission::new(config.initial_window),
            notifications: Notifications::new(config.node_count),
            redlock: RedlockContext::new(config),
            clients: Clients::default(),
            pending: PendingWork::default(),
            local_queues: LocalQueues::default(),
            connectivity: Connectivity::default(),
        }
    }

    pub(crate) fn now(&self) -> Instant {
        self.redlock.now
    }

    pub(crate) fn config(&self) -> &Config {
        &self.redlock.config
    }

    pub(crate) fn quorum(&self) -> usize {
        self.redlock.quorum()
    }

    pub(crate) fn nodes(&self) -> &NodeTable {
        &self.redlock.nodes
    }

    /// Sets the engine's time, which never goes backwards.
    pub(crate) fn advance_time(&mut self, now: Instant) {
        self.redlock.now = now.max(self.now());
    }

    /// Sets the time for a step.
    pub(crate) fn begin_step(&mut self, now: Instant) {
        self.advance_time(now);
        self.connectivity.on_step(self.now());
    }

    /// Borrows this context for one step of `call`.
    pub(crate) fn for_call<'a>(&'a mut self, call: SlotId, platform: &'a mut dyn Platform) -> CallContext<'a> {
        CallContext { common: self, platform, call }
    }

    /// Builds the tally for a call that has no votes of its own. It only shows which nodes cannot vote, and why.
    /// Young servers are among them if `are_young_barred`, as in a normal round.
    pub(crate) fn tally_of_errors(&self, keys: &Keys, are_young_barred: bool) -> Tally {
        let error_of = if are_young_barred { NodeTable::error_in_normal_round } else { NodeTable::grant_error };
        let mut tally = Tally::new(self.nodes().len(), keys.mask());
        for node in 0..self.nodes().len() {
            // A node that reconnects at once has no error until that attempt fails.
            let connecting = || self.nodes().is_connecting(node).then(NodeError::still_connecting);
            if let Some(error) = error_of(self.nodes(), node, self.now()).or_else(connecting) {
                tally.record(node, KeyMask::NONE, KeyMask::NONE, Some(error));
            }
        }
        tally
    }

    /// Whether a call may begin its first round, which needs the nodes to have settled and their records to have
    /// arrived.
    pub(crate) fn is_ready_for_rounds(&self) -> bool {
        self.connectivity.is_settled(&self.redlock) && !self.membership.is_awaiting_records()
    }
}

// Clients and their events.

impl EngineContext {
    /// Returns the client that made `call`, or `None` if the call's slot has been freed. That happens when the client
    /// closes or reads the call's final event.
    pub(crate) fn find_client(&mut self, call: SlotId) -> Option<&mut ClientState> {
        self.redlock.slots.client(call).map(|client| &mut self.clients[client])
    }

    /// Returns the client that made `call`, whose slot must still be allocated.
    pub(crate) fn client(&mut self, call: SlotId) -> &mut ClientState {
        self.find_client(call).expect("a call that is not over has a client")
    }

    pub(crate) fn key_prefix(&self, client: ClientId) -> &Arc<str> {
        &self.clients[client].key_prefix
    }

    /// Queues an event for the client that made `call`. The event is dropped if the call's slot has been freed.
    pub(crate) fn emit(&mut self, call: SlotId, kind: ClientEventKind) {
        if let Some(client) = self.redlock.slots.client(call) {
            self.clients.emit(client, ClientEvent { slot: call.slot, generation: call.generation, kind });
        }
    }

    /// Requests that the client that made `call` be woken.
    pub(crate) fn request_wake_for_call(&mut self, call: SlotId) {
        if let Some(client) = self.redlock.slots.client(call) {
            self.clients.request_wake(client);
        }
    }
}

// Membership records.

impl EngineContext {
    /// Registers a client's key prefix, and returns the key of its records.
    ///
    /// What the records of other prefixes say about a young server does not hold for a new prefix, so such a server
    /// stops voting until this prefix's records have been read.
    pub(crate) fn add_prefix(&mut self, now: Instant, key_prefix: &str) -> Arc<str> {
        let prefix_count = self.membership.prefix_count();
        let record_key = self.membership.add_prefix(key_prefix);

        if self.membership.prefix_count() > prefix_count {
            self.advance_time(now);
            self.redlock.nodes.on_new_prefix(self.redlock.now);
        }
        record_key
    }

    /// Writes this process's membership to each node on which a write is due, so that the write precedes any later
    /// request for a lock. While no quorum is reachable, there can be no such request.
    pub(crate) fn sync_membership(&mut self) {
        if !self.membership.is_write_due() || !self.nodes().is_quorum_reachable() {
            return;
        }

        let silent_nodes = self.silent_nodes();
        if !silent_nodes.is_empty() {
            for node in silent_nodes.iter() {
                let Some(keys) = self.membership.await_reply(node) else { continue };
                self.redlock.send_control(node, NO_SLOT, RequestKind::SyncMembership, Command::ReadRecords, &keys);
            }
            return;
        }

        let voters: Vec<_> = self.nodes().voters(self.now()).collect();
        for node in 0..self.nodes().len() {
            let Some((run_id_prefix, uptime)) = self.nodes().run_and_uptime(node, self.now()) else { continue };
            if !self.nodes().is_reachable(node) {
                continue;
            }
            let Some((membership, keys)) = self.membership.take_write(self.redlock.now, node, &voters) else {
                continue;
            };

            let record = MembershipRecord { membership, run_id_prefix, last_seen_s: uptime.as_secs() as u32 };
            let command = Command::SyncMembership(Box::new(record));
            self.redlock.send_control(node, NO_SLOT, RequestKind::SyncMembership, command, &keys);
        }
    }

    /// The nodes whose servers a record would name, but which this process [must hear
    /// from](MembershipTracker::must_hear_from).
    fn silent_nodes(&self) -> NodeMask {
        let (nodes, now) = (self.nodes(), self.now());
        let is_named = |node: &usize| nodes.is_reachable(*node) && nodes.run_and_uptime(*node, now).is_some();
        (0..nodes.len()).filter(|node| self.membership.must_hear_from(now, *node)).filter(is_named).collect()
    }

    /// Whether calls wait for this node because it has long been silent, although a quorum has replied.
    pub(crate) fn is_holding_up_quorum(&self, node: usize) -> bool {
        let is_silent = |node: usize| self.membership.must_hear_from(self.now(), node);
        let has_replied = |node: &usize| self.nodes().is_granting(*node) && !is_silent(*node);
        is_silent(node) && (0..self.nodes().len()).filter(has_replied).count() >= self.quorum()
    }

    /// Looks for a conflict between this process's membership and the recorded ones, after either may have changed.
    pub(crate) fn check_membership(&mut self) {
        let voters: Vec<_> = self.nodes().voters(self.now()).collect();
        self.membership.announce_voters(&voters);
        self.membership.detect_conflict(self.redlock.now, &voters);
    }

    /// Works out anew which nodes vote, after a node or a record has changed or time has passed. Returns the changes to
    /// report.
    pub(crate) fn refresh_nodes(&mut self) -> Vec<NodeChange> {
        let RedlockContext { nodes, config, now, .. } = &mut self.redlock;

        let mut changes = nodes.refresh_all(config, *now);
        if probation::review_probation(nodes, &mut self.membership, *now) {
            changes.extend(nodes.refresh_all(config, *now));
        }
        changes
    }
}

// This process's part in the remote queues.

impl EngineContext {
    /// The id that a call has in the remote queues of `node`. Without a subscription, the id cannot be notified.
    pub(crate) fn waiter_id(&self, node: usize, client: ClientId, call: SlotId) -> WaiterId {
        let channel = self.notifications.channel(node).unwrap_or(ChannelId::UNUSED);
        WaiterId::new(channel, self.key_prefix(client), call.slot, call.generation)
    }

    /// The nodes that can enqueue and notify this client's waiters.
    pub(crate) fn notifying_nodes(&self, client: ClientId) -> NodeMask {
        self.notifications.notifying_nodes(self.nodes(), self.key_prefix(client), self.now())
    }

    /// The node with the remote queue for `key`. `None` if no node votes, or that node cannot notify this client.
    pub(crate) fn subscribed_queue_node(&self, client: ClientId, key: &str) -> Option<usize> {
        queue_node(self.nodes(), key).filter(|node| self.notifying_nodes(client).contains(*node))
    }

    /// Whether some node cannot notify this client. Other processes with the same permissions then have to poll for the
    /// client's keys.
    pub(crate) fn must_poll(&self, client: ClientId) -> bool {
        self.notifications.must_poll(self.key_prefix(client))
    }

    /// Records that `node` does not let clients with this client's key prefix use its remote queues.
    pub(crate) fn record_queue_refusal(&mut self, node: usize, client: ClientId) {
        let key_prefix = self.key_prefix(client).clone();
        self.notifications.on_refused(key_prefix, node, self.now());
    }

    /// Records that a node has let a waiter of this client into a remote queue.
    pub(crate) fn record_enqueued(&mut self, client: ClientId) {
        self.notifications.on_enqueued(&self.clients[client].key_prefix, self.redlock.now);
    }

    /// Whether a waiter of this client should try a remote queue, to find out whether the nodes still refuse it.
    pub(crate) fn is_queue_refusal_in_doubt(&self, client: ClientId) -> bool {
        self.notifications.is_refusal_in_doubt(self.key_prefix(client), self.now())
    }

    /// Watches a waiter that has known since `since` that `key` is free. If that waiter does not acquire the key in
    /// time, it is skipped and the next waiter is notified.
    pub(crate) fn watch_notified_waiter(&mut self, node: usize, key: Arc<str>, waiter: WaiterId, since: Instant) {
        self.pending.notify(NotifyTask::watch(self.nodes(), node, key, waiter, since));
    }
}

/// What one step of one call may use: the engine's context, the platform, and the call's own slot.
pub(crate) struct CallContext<'a> {
    pub(crate) common: &'a mut EngineContext,
    pub(crate) platform: &'a mut dyn Platform,
    pub(crate) call: SlotId,
}

impl CallContext<'_> {
    pub(crate) fn now(&self) -> Instant {
        self.common.redlock.now
    }

    pub(crate) fn config(&self) -> &Config {
        &self.common.redlock.config
    }

    pub(crate) fn quorum(&self) -> usize {
        self.common.redlock.quorum()
    }

    pub(crate) fn nodes(&self) -> &NodeTable {
        &self.common.redlock.nodes
    }

    /// Queues an event about this call for its client.
    pub(crate) fn emit(&mut self, kind: ClientEventKind) {
        self.common.emit(self.call, kind);
    }

    pub(crate) fn client(&mut self) -> &mut ClientState {
        self.common.client(self.call)
    }

    /// Creates a lock with a new id and a slot of its own. No request is sent yet.
    pub(crate) fn new_lock(&mut self, keys: Keys, meta: RequestMeta, ttl: Duration) -> ReplicatedLock {
        let mark_key = self.client().mark_key.clone();
        ReplicatedLock::new(&mut self.common.redlock, self.platform, keys, mark_key, meta, ttl)
    }

    /// Sends the client's [`GrantMark`](crate::GrantMark) to each node that votes under this `rule` and has not
    /// received it on its current connection. A node handles requests in order, so the mark is set before the lock that
    /// is requested next.
    pub(crate) fn send_grant_marks(&mut self, rule: RoundRule) {
        let Some(id) = self.common.redlock.slots.client(self.call) else { return };
        let EngineContext { redlock, clients, .. } = &mut *self.common;
        let client = &mut clients[id];

        for node in (NodeMask::all(redlock.nodes.len()) - client.nodes_sent_grant_mark).iter() {
            let is_too_young = rule == RoundRule::Normal && redlock.nodes.young_voters().contains(node);
            if redlock.nodes.error(node).is_some() || redlock.nodes.is_connecting(node) || is_too_young {
                continue;
            }

            client.nodes_sent_grant_mark.insert(node);
            if let Some(incarnation) = redlock.nodes.incarnation(node) {
                let kind = RequestKind::Mark { client: id };
                let keys = Keys::One(client.mark_key.clone());
                redlock.send_control(node, NO_SLOT, kind, Command::Mark(incarnation), &keys);
            }
        }
    }

    /// Draws a uniformly distributed duration from `low` to `high`.
    pub(crate) fn random_between(&mut self, low: Duration, high: Duration) -> Duration {
        random_between(self.platform, low, high)
    }
}
