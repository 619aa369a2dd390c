//! What the engine stores for each of the clients that share it: undelivered events, statistics and heartbeats.

use alloc::collections::VecDeque;
use alloc::sync::Arc;
use core::ops::{Index, IndexMut};

use crate::api::ClientEvent;
use crate::id::{ClientId, MAX_CLIENTS};
use crate::key_layout::GRANT_MARK_SUFFIX;
use crate::nodes::mask::NodeMask;
use crate::nodes::status::NodeChange;
use crate::nodes::table::NodeTable;
use crate::prelude::*;
use crate::slab::SlotId;
use crate::time::Instant;

/// The clients of an engine, indexed by [`ClientId`].
#[derive(Clone, Debug, Default, Hash)]
pub(crate) struct Clients {
    states: Vec<ClientState>,
    /// The ids of removed clients, which are reused for new clients.
    free_ids: Vec<ClientId>,
    /// The clients that have received events since they were last taken from this list. It saves a scan of all clients
    /// after each step, so idle clients do not slow down a busy client.
    to_wake: Vec<ClientId>,
}

impl Clients {
    pub(crate) fn is_full(&self) -> bool {
        self.states.len() - self.free_ids.len() == MAX_CLIENTS
    }

    /// Adds a client, and requests that it be woken for its first node changes. The table must not be full.
    pub(crate) fn add(&mut self, client: ClientState) -> ClientId {
        let id = if let Some(id) = self.free_ids.pop() {
            debug_assert!(self[id].is_closed, "only the id of a removed client is reused");
            self[id] = client;
            id
        } else {
            self.states.push(client);
            ClientId::try_from(self.states.len() - 1).expect("a table that is not full has an unused id")
        };

        self.request_wake(id);
        id
    }

    /// Removes a client, and returns its last state. Its id still finds a placeholder, because replies may be in
    /// flight.
    pub(crate) fn remove(&mut self, id: ClientId, now: Instant) -> ClientState {
        self.free_ids.push(id);
        core::mem::replace(&mut self[id], ClientState::closed(now))
    }

    /// Like indexing, for an id that comes from outside the engine.
    pub(crate) fn get_mut(&mut self, id: ClientId) -> Option<&mut ClientState> {
        self.states.get_mut(usize::from(id))
    }

    /// The key prefix of each open client.
    pub(crate) fn key_prefixes(&self) -> impl Iterator<Item = &Arc<str>> {
        self.states.iter().filter(|client| !client.is_closed).map(|client| &client.key_prefix)
    }

    /// The node has a new connection, on which each client has to send its grant mark again.
    pub(crate) fn forget_grant_marks(&mut self, node: usize) {
        for client in &mut self.states {
            client.nodes_sent_grant_mark.remove(node);
        }
    }

    /// Queues an event for a client, and requests that it be woken.
    pub(crate) fn emit(&mut self, id: ClientId, event: ClientEvent) {
        self[id].events.push_back(event);
        self.request_wake(id);
    }

    /// Queues the changes for every open client.
    pub(crate) fn emit_node_changes(&mut self, changes: &[NodeChange]) {
        if changes.is_empty() {
            return;
        }

        for id in (0..=ClientId::MAX).take(self.states.len()) {
            if !self[id].is_closed {
                self[id].node_changes.extend(changes.iter().cloned());
                self.request_wake(id);
            }
        }
    }

    /// Makes [`Self::next_to_wake`] return this client, once.
    pub(crate) fn request_wake(&mut self, id: ClientId) {
        if !self[id].is_wake_requested {
            self[id].is_wake_requested = true;
            self.to_wake.push(id);
        }
    }

    pub(crate) fn next_to_wake(&mut self) -> Option<ClientId> {
        let id = self.to_wake.pop()?;
        self[id].is_wake_requested = false;
        Some(id)
    }
}

impl Index<ClientId> for Clients {
    type Output = ClientState;

    fn index(&self, id: ClientId) -> &ClientState {
        &self.states[usize::from(id)]
    }
}

impl IndexMut<ClientId> for Clients {
    fn index_mut(&mut self, id: ClientId) -> &mut ClientState {
        &mut self.states[usize::from(id)]
    }
}

/// A client's running totals, which `stats()` reports.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Counters {
    /// Grants that JavaScript has accepted.
    pub acquired: u64,
    /// Acquires that found the key held, whether or not they got the lock later.
    pub contended: u64,
    /// Acquires that failed, because their wait ended without the lock.
    pub timed_out: u64,
    /// Acquires that were cancelled.
    pub aborted: u64,
    /// Locks that were lost before their release.
    pub lost: u64,
    /// Successful extensions, both renewals and calls of `extend()`.
    pub extended: u64,
    /// Renewals that succeeded with less than a third of the ttl left.
    pub renewed_late: u64,
    /// Locks that their holder is done with, whether they were then released, handed over or kept.
    pub released: u64,
}

/// The engine's view of one client.
///
/// The engine never calls into a client. It queues events here and asks for the client to be woken, and the client's
/// JavaScript thread collects the events when it next runs.
///
/// That thread may be blocked while the engine keeps running, so the engine also tracks its heartbeats. Every call from
/// the thread counts as a heartbeat, and so does collecting events. Without heartbeats, the engine passes unaccepted
/// grants on to other waiters, and eventually stops renewing the client's locks.
#[derive(Clone, Debug)]
pub(crate) struct ClientState {
    pub(crate) counters: Counters,

    /// The events that the client has not collected yet, oldest first.
    events: VecDeque<ClientEvent>,
    /// The changes of nodes that the client has not collected yet, oldest first.
    node_changes: VecDeque<NodeChange>,

    pub(crate) last_heartbeat: Instant,
    /// When the engine requested a heartbeat that has not arrived yet.
    pub(crate) heartbeat_requested_at: Option<Instant>,
    /// The calls whose grants JavaScript did not accept in time. They resume at the next heartbeat.
    pub(crate) suspended: Vec<SlotId>,
    /// Whether to wake the JavaScript thread even if no event is queued. Its attempt to collect events then produces an
    /// [`EngineInput::Heartbeat`](crate::EngineInput::Heartbeat).
    pub(crate) wants_heartbeat: bool,
    /// Whether the client is already in [`Clients::to_wake`].
    is_wake_requested: bool,

    /// Whether the client has been removed, so that its id is free for reuse.
    is_closed: bool,
    pub(crate) key_prefix: Arc<str>,
    /// The key under which the nodes store the membership records for this key prefix.
    pub(crate) record_key: Arc<str>,
    /// The key of the [`GrantMark`](crate::GrantMark) for this key prefix.
    pub(crate) mark_key: Arc<str>,
    /// The nodes that need no further grant mark on their current connection.
    pub(crate) nodes_sent_grant_mark: NodeMask,
}

impl ClientState {
    /// Creates a client. Its first node changes describe the current state of the nodes, because the engine may have
    /// connected long before this client was added.
    pub(crate) fn new(nodes: &NodeTable, now: Instant, key_prefix: &str, record_key: Arc<str>) -> Self {
        Self {
            node_changes: nodes.changes(now),
            key_prefix: key_prefix.into(),
            record_key,
            mark_key: format!("{key_prefix}{GRANT_MARK_SUFFIX}").into(),
            ..Self::empty(now)
        }
    }

    /// Creates the placeholder for a client that has been removed.
    fn closed(now: Instant) -> Self {
        Self { is_closed: true, ..Self::empty(now) }
    }

    fn empty(now: Instant) -> Self {
        Self {
            counters: Counters::default(),
            events: VecDeque::new(),
            node_changes: VecDeque::new(),
            last_heartbeat: now,
            heartbeat_requested_at: None,
            suspended: Vec::new(),
            wants_heartbeat: false,
            is_wake_requested: false,
            is_closed: false,
            key_prefix: Arc::default(),
            record_key: Arc::default(),
            mark_key: Arc::default(),
            nodes_sent_grant_mark: NodeMask::default(),
        }
    }

    pub(crate) fn on_heartbeat(&mut self, now: Instant) {
        self.last_heartbeat = now;
        self.heartbeat_requested_at = None;
    }

    /// Whether there is a reason to wake the JavaScript thread.
    pub(crate) fn has_events(&self) -> bool {
        !self.events.is_empty() || self.has_node_changes() || self.wants_heartbeat
    }

    /// Takes the oldest event. The attempt counts as the heartbeat that the engine may have asked for.
    pub(crate) fn next_event(&mut self) -> Option<ClientEvent> {
        self.wants_heartbeat = false;
        self.events.pop_front()
    }

    pub(crate) fn has_node_changes(&self) -> bool {
        !self.node_changes.is_empty()
    }

    pub(crate) fn next_node_change(&mut self) -> Option<NodeChange> {
        self.node_changes.pop_front()
    }
}

impl core::hash::Hash for ClientState {
    /// For the model checker, which merges states with equal hashes. The pattern must name every field.
    fn hash<H: core::hash::Hasher>(&self, state: &mut H) {
        let Self {
            // The engine never reads its statistics.
            counters: _,
            // Only automatic renewals and unaccepted grants depend on it, and the model has neither.
            last_heartbeat: _,
            // These follow from `key_prefix`.
            record_key: _,
            mark_key: _,
            events,
            node_changes,
            heartbeat_requested_at,
            suspended,
            wants_heartbeat,
            is_wake_requested,
            is_closed,
            key_prefix,
            nodes_sent_grant_mark,
        } = self;

        (events, node_changes, is_closed, key_prefix, nodes_sent_grant_mark).hash(state);
        (heartbeat_requested_at, suspended, wants_heartbeat, is_wake_requested).hash(state);
    }
}
