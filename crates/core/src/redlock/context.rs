//! What a lock needs of the world around it: the settings, the time, the nodes, and a way to send requests.

use alloc::sync::Arc;

use crate::api::Slot;
use crate::config::Config;
use crate::error::NodeError;
use crate::id::LockId;
use crate::keys::Keys;
use crate::nodes::table::NodeTable;
use crate::platform::Platform;
use crate::prelude::*;
use crate::protocol::{Command, GrantMark, Request, RequestId, RequestKind, RequestMeta};
use crate::redlock::release_log::{ReleaseLog, Released};
use crate::slab::{SlotAllocator, SlotKey};
use crate::time::Instant;

/// For requests that belong to no call.
pub(crate) const MEMBERSHIP_SLOT: SlotKey = SlotKey { slot: Slot::MAX, generation: 0 };

#[derive(Clone, Debug)]
pub(crate) struct RedlockContext {
    pub(crate) config: Config,
    pub(crate) nodes: NodeTable,
    pub(crate) slots: SlotAllocator,
    /// The requests for each node, in the order in which they must be sent.
    requests: Vec<Vec<Request>>,
    pub(super) release_log: ReleaseLog,
    pub(crate) now: Instant,
    /// A hash of all connections that this engine has had. Only ids depend on it.
    id_entropy: u64,
}

impl core::hash::Hash for RedlockContext {
    /// Without the time, which each step sets, and the release log, which stays empty in the model checker.
    fn hash<H: core::hash::Hasher>(&self, state: &mut H) {
        (&self.nodes, &self.slots, &self.requests, self.id_entropy).hash(state);
    }
}

/// The keys that a request is about, and what goes with them.
#[derive(Clone, Copy, Debug, Hash)]
pub(crate) struct RequestBody<'a> {
    pub(crate) keys: &'a Keys,
    pub(crate) id: LockId,
    pub(crate) extra: RequestMeta,
}

impl<'a> RequestBody<'a> {
    /// For requests that are about no lock of this client.
    pub(crate) fn for_keys(keys: &'a Keys) -> Self {
        Self { keys, id: LockId::NIL, extra: RequestMeta::default() }
    }
}

impl RedlockContext {
    pub(crate) fn new(config: Config) -> Self {
        let nodes = config.node_count;
        Self {
            nodes: NodeTable::new(nodes, config.quorum),
            slots: SlotAllocator::default(),
            requests: vec![Vec::new(); nodes],
            release_log: ReleaseLog::default(),
            config,
            now: Instant::ZERO,
            id_entropy: 0,
        }
    }

    pub(crate) fn quorum(&self) -> usize {
        self.config.quorum
    }

    /// Only these files may send requests that change a lock.
    pub(super) fn send(
        &mut self,
        node: usize,
        slot_key: SlotKey,
        kind: RequestKind,
        command: Command,
        body: RequestBody<'_>,
    ) {
        let request_id = RequestId { slot: slot_key.slot, generation: slot_key.generation, kind };
        self.requests[node].push(Request::new(request_id, command, body.keys.clone(), body.id, body.extra, node));
    }

    /// Sends a request that restores keys, unless the node has this mark.
    pub(super) fn send_unless_marked(
        &mut self,
        node: usize,
        slot_key: SlotKey,
        kind: RequestKind,
        command: Command,
        body: RequestBody<'_>,
        mark: Option<GrantMark>,
    ) {
        let request_id = RequestId { slot: slot_key.slot, generation: slot_key.generation, kind };
        let request = Request::new(request_id, command, body.keys.clone(), body.id, body.extra, node);
        self.requests[node].push(Request { unless_marked: mark.map(Arc::new), ..request });
    }

    /// Asks a node who holds the keys.
    pub(crate) fn send_get_holder(&mut self, node: usize, slot_key: SlotKey, kind: RequestKind, keys: &Keys) {
        self.send(node, slot_key, kind, Command::GetHolder, RequestBody::for_keys(keys));
    }

    /// Sends a request that changes no lock.
    pub(crate) fn send_control(
        &mut self,
        node: usize,
        slot_key: SlotKey,
        kind: RequestKind,
        command: Command,
        keys: &Keys,
    ) {
        self.send(node, slot_key, kind, command, RequestBody::for_keys(keys));
    }

    /// Sends a request, if the node can be reached. A node in quarantine is not asked for a new lock: a holder may be bringing its
    /// keys there. Returns why the node does not vote, if it does not.
    pub(super) fn try_send(
        &mut self,
        node: usize,
        slot_key: SlotKey,
        kind: RequestKind,
        command: Command,
        body: RequestBody<'_>,
    ) -> Option<NodeError> {
        let fault = self.nodes.error_at(node, self.now);
        if command.is_acquire() && self.nodes.is_connecting(node) {
            // The next connection must get no id that was made before it.
            return fault.or_else(|| Some(NodeError::connection_ended()));
        }
        let is_refused = command.is_acquire() && self.nodes.is_quarantined(node);
        if self.nodes.is_reachable(node) && !is_refused {
            self.send(node, slot_key, kind, command, body);
        }
        fault
    }

    /// Sends the recent releases to a node whose server may have missed them. The newest come first, since their keys would
    /// block others for longest.
    pub(crate) fn repeat_releases(&mut self, node: usize) {
        let log = core::mem::take(&mut self.release_log);
        let now = self.now;

        for Released { keys, id, shared, .. } in log.iter_unexpired(now) {
            let extra = RequestMeta { shared: *shared, ..RequestMeta::default() };
            self.send(
                node,
                MEMBERSHIP_SLOT,
                RequestKind::Untracked,
                Command::Release,
                RequestBody { keys, id: *id, extra },
            );
        }
        self.release_log = log;
    }

    /// Takes the requests for a node, and leaves the empty `buffer` in their place.
    pub(crate) fn take_requests(&mut self, node: usize, buffer: &mut Vec<Request>) {
        core::mem::swap(buffer, &mut self.requests[node]);
    }

    pub(crate) fn has_requests(&self, node: usize) -> bool {
        !self.requests[node].is_empty()
    }

    /// The node's connection has ended. Returns the ids of the requests to acquire that were not sent on it.
    pub(crate) fn take_unsent(&mut self, node: usize) -> Vec<RequestId> {
        let is_acquire = |request: &mut Request| request.command.is_acquire();
        self.requests[node].extract_if(.., is_acquire).map(|request| request.request_id).collect()
    }

    /// A node has answered a request that was sent at this moment. If it was silent for longer, that says nothing of the network.
    pub(crate) fn note_round_trip(&mut self, node: usize, sent_at: Instant) {
        let span = self.now.saturating_duration_since(sent_at);
        if span <= self.config.node_timeout {
            self.nodes.observe_round_trip(node, span);
        }
    }
}

/// Odd, so that different connections give different hashes.
const MIX: u64 = 0x9e37_79b9_7f4a_7c15;

// Ids. A virtual machine may be saved once and restored several times. Its copies have equal memory, and may get equal
// random numbers. But each copy has connections of its own, and runs at its own time.

impl RedlockContext {
    /// A node has accepted a connection.
    pub(crate) fn note_connection(&mut self, connection: u64) {
        self.id_entropy = (self.id_entropy.rotate_left(5) ^ connection).wrapping_mul(MIX);
    }

    /// An id for a round.
    pub(super) fn new_id(&self, platform: &mut dyn Platform) -> LockId {
        let own = self.id_entropy ^ self.now.as_nanos();
        LockId::from_bits(
            (platform.unix_micros() / 1000) << 16 | platform.random_u64() >> 48,
            platform.random_u64() ^ own,
        )
    }
}
