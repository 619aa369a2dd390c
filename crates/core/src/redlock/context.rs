//! The state that all locks of an engine share: the configuration, the time, the nodes and the outgoing requests.
//!
//! The core does no I/O, so to "send" a request is to append it to the node's buffer here. The engine's caller
//! collects the buffers with [`RedlockContext::take_requests`], and writes them to the connections.

use alloc::collections::BTreeSet;
use alloc::sync::Arc;

use crate::api::SlotIndex;
use crate::config::Config;
use crate::error::NodeError;
use crate::fencing::TokenRange;
use crate::id::LockId;
use crate::key_layout::PROBE_INFIX;
use crate::keys::Keys;
use crate::nodes::role::Role;
use crate::nodes::table::NodeTable;
use crate::platform::Platform;
use crate::prelude::*;
use crate::protocol::{Command, GrantMark, Request, RequestId, RequestKind, RequestMeta};
use crate::redlock::release_log::{ReleaseLog, ReleasedLock};
use crate::slab::{SlotAllocator, SlotId};
use crate::time::Instant;

/// A placeholder slot for requests that belong to no lock or call, such as grant marks and repeated releases.
pub(crate) const NO_SLOT: SlotId = SlotId { slot: SlotIndex::MAX, generation: 0 };

/// The multiplier of Fibonacci hashing. It is odd, so the multiplication maps different inputs to different hashes.
const HASH_MULTIPLIER: u64 = 0x9e37_79b9_7f4a_7c15;

/// The part of the engine's state that the Redlock algorithm needs.
///
/// The methods that can send a command with a lock's id are private to `redlock`, so that no other module can set,
/// extend or delete a lock's keys. Those use [`Self::send_control`] and [`Self::send_get_holder`].
#[derive(Clone, Debug)]
pub(crate) struct RedlockContext {
    pub(crate) config: Config,
    pub(crate) nodes: NodeTable,
    pub(crate) slots: SlotAllocator,
    /// The outgoing requests for each node, in the order in which they must be sent.
    requests: Vec<Vec<Request>>,
    pub(super) release_log: ReleaseLog,
    /// Where a failed round has been unable to put its ticket back, and keeps trying: the ticket, the node and the
    /// round's lock.
    pub(super) unreturned_tickets: BTreeSet<(LockId, usize, LockId)>,
    /// The time of the engine's current step.
    pub(crate) now: Instant,
    /// For each node, when the first request since its last reply was sent. `None` if there has been no such request.
    pub(crate) unanswered_since: Vec<Option<Instant>>,
    /// A hash of all connections that this engine has had. See [`Self::generate_lock_id`], which is its only use.
    id_entropy: u64,
}

impl core::hash::Hash for RedlockContext {
    /// For the model checker, which merges states with equal hashes. The pattern must name every field.
    fn hash<H: core::hash::Hasher>(&self, state: &mut H) {
        let Self {
            // It is the same in all states.
            config: _,
            // Each step sets it anew before anything reads it.
            now: _,
            // It only decides which error a call gets.
            unanswered_since: _,
            nodes,
            slots,
            requests,
            release_log,
            unreturned_tickets,
            id_entropy,
        } = self;

        (nodes, slots, requests, release_log, unreturned_tickets, id_entropy).hash(state);
    }
}

impl RedlockContext {
    pub(crate) fn new(config: Config) -> Self {
        let node_count = config.node_count;
        Self {
            nodes: NodeTable::new(node_count, config.quorum),
            slots: SlotAllocator::default(),
            requests: vec![Vec::new(); node_count],
            release_log: ReleaseLog::default(),
            unreturned_tickets: BTreeSet::new(),
            config,
            now: Instant::ZERO,
            unanswered_since: vec![None; node_count],
            id_entropy: 0,
        }
    }

    pub(crate) fn quorum(&self) -> usize {
        self.config.quorum
    }

    /// Sends a request whatever the node's state. The reply is routed to `slot_id`.
    pub(super) fn send(
        &mut self,
        node: usize,
        slot_id: SlotId,
        kind: RequestKind,
        command: Command,
        body: RequestBody<'_>,
    ) {
        let request_id = RequestId { slot: slot_id.slot, generation: slot_id.generation, kind };
        self.requests[node].push(Request::new(request_id, command, body.keys.clone(), body.id, body.meta, node));
    }

    /// Like [`Self::send`], but a node that has the given `mark` will not restore any key for this request.
    pub(super) fn send_unless_marked(
        &mut self,
        node: usize,
        slot_id: SlotId,
        kind: RequestKind,
        command: Command,
        body: RequestBody<'_>,
        mark: Option<GrantMark>,
    ) {
        let request_id = RequestId { slot: slot_id.slot, generation: slot_id.generation, kind };
        let request = Request::new(request_id, command, body.keys.clone(), body.id, body.meta, node);
        self.requests[node].push(Request { unless_marked: mark.map(Arc::new), ..request });
    }

    /// Requests the holder and the remaining TTL of each key.
    pub(crate) fn send_get_holder(&mut self, node: usize, slot_id: SlotId, kind: RequestKind, keys: &Keys) {
        self.send(node, slot_id, kind, Command::GetHolder, RequestBody::for_keys(keys));
    }

    pub(crate) fn send_write_probe(&mut self, node: usize, probe: Request) {
        self.requests[node].push(probe);
    }

    /// A request that acquires a key of its own for a millisecond, with the same command as this engine's exclusive
    /// locks.
    pub(crate) fn build_write_probe(&self, node: usize, key_prefix: &str, ends_set: bool) -> Request {
        let kind = RequestKind::WriteProbe { ends_set };
        let request_id = RequestId { slot: NO_SLOT.slot, generation: NO_SLOT.generation, kind };
        let keys = Keys::One(format!("{key_prefix}{PROBE_INFIX}write").into());
        // A node does not record a token this far from its clock, so no fence is left behind.
        let tokens = self.config.fencing.then(|| TokenRange::starting_at(1));

        let meta = RequestMeta { tokens, ..RequestMeta::default() };
        Request::new(request_id, Command::Acquire { ttl_ms: 1 }, keys, LockId::NIL, meta, node)
    }

    /// Sends a request that changes no lock, for example one about a remote queue or the membership records.
    pub(crate) fn send_control(
        &mut self,
        node: usize,
        slot_id: SlotId,
        kind: RequestKind,
        command: Command,
        keys: &Keys,
    ) {
        debug_assert!(!command.is_acquire(), "only `redlock` may acquire a lock");

        self.send(node, slot_id, kind, command, RequestBody::for_keys(keys));
    }

    /// Sends a request if the node is reachable. Returns the error that keeps the node from voting, if there is one.
    ///
    /// A quarantined node gets no acquire, because the new key could be in the way of a holder that is restoring its
    /// own key there.
    pub(super) fn try_send(
        &mut self,
        node: usize,
        slot_id: SlotId,
        kind: RequestKind,
        command: Command,
        body: RequestBody<'_>,
    ) -> Option<NodeError> {
        let error = self.nodes.error_at(node, self.now);
        if command.is_acquire() && self.nodes.is_connecting(node) {
            // A new connection must not carry an id that was generated before it existed. See `generate_lock_id`.
            return error.or_else(|| Some(NodeError::connection_ended()));
        }

        let is_barred = command.is_acquire() && self.nodes.role(node) == Role::Quarantined;
        if self.nodes.is_reachable(node) && !is_barred {
            self.send(node, slot_id, kind, command, body);
        }
        error
    }

    /// Sends the recent releases to a node whose server may have missed them. The newest come first, since their keys
    /// would block waiters for longest.
    pub(crate) fn repeat_releases(&mut self, node: usize) {
        let log = core::mem::take(&mut self.release_log);
        let now = self.now;

        for ReleasedLock { keys, id, shared, .. } in log.iter_unexpired(now) {
            let meta = RequestMeta { shared: *shared, ..RequestMeta::default() };
            let body = RequestBody { keys, id: *id, meta };
            self.send(node, NO_SLOT, RequestKind::Untracked, Command::Release, body);
        }

        self.release_log = log;
    }

    /// Swaps the node's outgoing requests with `buffer`, which must be empty. This lets both sides reuse their memory.
    pub(crate) fn take_requests(&mut self, node: usize, buffer: &mut Vec<Request>) {
        core::mem::swap(buffer, &mut self.requests[node]);

        if !buffer.is_empty() {
            self.unanswered_since[node].get_or_insert(self.now);
        }
    }

    pub(crate) fn has_requests(&self, node: usize) -> bool {
        !self.requests[node].is_empty()
    }

    /// Withdraws the acquires that were still buffered when the node's connection ended, and returns their request ids
    /// so that the caller can fail them. All other requests stay in the buffer.
    pub(crate) fn take_unsent(&mut self, node: usize) -> Vec<RequestId> {
        let is_acquire = |request: &mut Request| request.command.is_acquire();
        self.requests[node].extract_if(.., is_acquire).map(|request| request.request_id).collect()
    }

    /// Takes an RTT sample from the reply to a request that was sent at `sent_at`. A reply that took longer than the
    /// node timeout is ignored, because it measures a stall and not the network.
    pub(crate) fn note_round_trip(&mut self, node: usize, sent_at: Instant) {
        let rtt = self.now.saturating_duration_since(sent_at);
        if rtt <= self.config.node_timeout {
            self.nodes.observe_round_trip(node, rtt);
        }
    }

    /// Mixes the id of a new connection into all lock ids that are generated from now on.
    pub(crate) fn note_connection(&mut self, connection_id: u64) {
        self.id_entropy = (self.id_entropy.rotate_left(5) ^ connection_id).wrapping_mul(HASH_MULTIPLIER);
    }

    /// Generates the id of a new lock from the wall clock and random bits.
    ///
    /// Random numbers alone are not enough. A snapshot of a virtual machine may be restored several times, and its
    /// copies have equal memory, so they may draw equal numbers. But each copy has its own connections and runs at its
    /// own time, so both are mixed into the id.
    pub(super) fn generate_lock_id(&self, platform: &mut dyn Platform) -> LockId {
        let entropy = self.id_entropy ^ self.now.as_nanos();
        let high_bits = (platform.unix_micros() / 1000) << 16 | platform.random_u64() >> 48;
        let low_bits = platform.random_u64() ^ entropy;
        LockId::from_bits(high_bits, low_bits)
    }
}

/// The parts of a request that are the same for every node and every command.
#[derive(Clone, Copy, Debug, Hash)]
pub(crate) struct RequestBody<'a> {
    pub(crate) keys: &'a Keys,
    pub(crate) id: LockId,
    pub(crate) meta: RequestMeta,
}

impl<'a> RequestBody<'a> {
    /// The body of a request that concerns no lock of this engine.
    pub(crate) fn for_keys(keys: &'a Keys) -> Self {
        Self { keys, id: LockId::NIL, meta: RequestMeta::default() }
    }
}
