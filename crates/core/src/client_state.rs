//! What the engine stores for each of the clients that share it: undelivered events, statistics and heartbeats.

use alloc::collections::VecDeque;
use alloc::sync::Arc;

use crate::api::ClientEvent;
use crate::nodes::mask::NodeMask;
use crate::nodes::status::NodeChange;
use crate::nodes::table::NodeTable;
use crate::prelude::*;
use crate::slab::SlotKey;
use crate::time::Instant;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Counters {
    pub acquired: u64,
    /// Acquires that found the key taken, whether they got it later or not.
    pub contended: u64,
    /// Acquires whose wait ended without the lock.
    pub timed_out: u64,
    pub aborted: u64,
    pub lost: u64,
    pub extended: u64,
    /// Renewals that succeeded with less than a third of the ttl left.
    pub renewed_late: u64,
    pub released: u64,
}

#[derive(Clone, Debug)]
pub(crate) struct ClientState {
    pub(crate) counters: Counters,
    pub(crate) held: usize,
    pub(crate) waiting: usize,
    pub(crate) notices: VecDeque<ClientEvent>,
    pub(crate) changes: VecDeque<NodeChange>,
    /// When the client's JavaScript thread last gave a sign of life.
    pub(crate) last_heartbeat: Instant,
    /// Since when that thread has been asked for a sign of life, without an answer.
    pub(crate) heartbeat_requested_at: Option<Instant>,
    /// The calls whose locks that thread did not take in time. They go on at its next sign of life.
    pub(crate) suspended: Vec<SlotKey>,
    /// The thread is to be woken, even if no record waits. When it collects records, the engine gets `Event::Seen`.
    pub(crate) wants_heartbeat: bool,
    /// The client is in [`Context::notified`].
    pub(crate) is_announced: bool,
    /// The client has left, and its place is free.
    pub(crate) is_closed: bool,
    pub(crate) key_prefix: Arc<str>,
    /// The key under which the nodes record the lists of nodes for this client's key prefix.
    pub(crate) record_key: Arc<str>,
    /// The key of the [`GrantMark`](crate::GrantMark) for this prefix, and the nodes that have got it over their present connection.
    pub(crate) mark_key: Arc<str>,
    pub(crate) marked: NodeMask,
}

impl core::hash::Hash for ClientState {
    /// Without the statistics and the signs of life.
    fn hash<H: core::hash::Hasher>(&self, state: &mut H) {
        (self.held, self.waiting, &self.notices, self.is_closed, self.marked).hash(state);
    }
}

impl ClientState {
    /// A client that joins later first hears the present state of the nodes.
    pub(crate) fn new(nodes: &NodeTable, now: Instant, key_prefix: &str, record_key: Arc<str>) -> Self {
        let mark_key = format!("{key_prefix}:quorlock:granting").into();
        Self { changes: nodes.changes(now), key_prefix: key_prefix.into(), record_key, mark_key, ..Self::empty(now) }
    }

    /// What takes the place of a client that has closed.
    pub(crate) fn closed(now: Instant) -> Self {
        Self { is_closed: true, ..Self::empty(now) }
    }

    fn empty(now: Instant) -> Self {
        Self {
            counters: Counters::default(),
            held: 0,
            waiting: 0,
            notices: VecDeque::new(),
            changes: VecDeque::new(),
            last_heartbeat: now,
            heartbeat_requested_at: None,
            suspended: Vec::new(),
            wants_heartbeat: false,
            is_announced: false,
            is_closed: false,
            key_prefix: Arc::default(),
            record_key: Arc::default(),
            mark_key: Arc::default(),
            marked: NodeMask::default(),
        }
    }

    pub(crate) fn on_heartbeat(&mut self, now: Instant) {
        (self.last_heartbeat, self.heartbeat_requested_at) = (now, None);
    }

    pub(crate) fn has_events(&self) -> bool {
        !self.notices.is_empty() || !self.changes.is_empty() || self.wants_heartbeat
    }
}
