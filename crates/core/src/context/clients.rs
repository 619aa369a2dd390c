//! What the engine stores for each of the clients that share it: undelivered events, statistics and heartbeats.

use alloc::collections::VecDeque;
use alloc::sync::Arc;

use crate::api::ClientEvent;
use crate::key_layout::GRANT_MARK_SUFFIX;
use crate::nodes::mask::NodeMask;
use crate::nodes::status::NodeChange;
use crate::nodes::table::NodeTable;
use crate::prelude::*;
use crate::slab::SlotId;
use crate::time::Instant;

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
    /// The number of locks that the client has accepted, and has neither lost nor finished with.
    pub(crate) held: usize,
    /// The number of acquire calls that have no grant at present.
    pub(crate) waiting: usize,

    /// The events that the client has not collected yet, oldest first.
    pub(crate) events: VecDeque<ClientEvent>,
    /// The changes of nodes that the client has not collected yet, oldest first.
    pub(crate) node_changes: VecDeque<NodeChange>,

    pub(crate) last_heartbeat: Instant,
    /// When the engine requested a heartbeat that has not arrived yet.
    pub(crate) heartbeat_requested_at: Option<Instant>,
    /// The calls whose grants JavaScript did not accept in time. They resume at the next heartbeat.
    pub(crate) suspended: Vec<SlotId>,
    /// Whether to wake the JavaScript thread even if no event is queued. Its attempt to collect events then produces an
    /// [`EngineInput::Heartbeat`](crate::EngineInput::Heartbeat).
    pub(crate) wants_heartbeat: bool,
    /// Whether the client is already in `EngineContext::clients_to_wake`.
    pub(crate) is_wake_requested: bool,

    /// Whether the client has been removed, so that its id is free for reuse.
    pub(crate) is_closed: bool,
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
    pub(crate) fn closed(now: Instant) -> Self {
        Self { is_closed: true, ..Self::empty(now) }
    }

    fn empty(now: Instant) -> Self {
        Self {
            counters: Counters::default(),
            held: 0,
            waiting: 0,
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
        !self.events.is_empty() || !self.node_changes.is_empty() || self.wants_heartbeat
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
            held,
            waiting,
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

        (held, waiting, events, node_changes, is_closed, key_prefix, nodes_sent_grant_mark).hash(state);
        (heartbeat_requested_at, suspended, wants_heartbeat, is_wake_requested).hash(state);
    }
}
