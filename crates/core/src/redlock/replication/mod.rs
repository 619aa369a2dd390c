//! Replicates one lock to all nodes: what each node has acknowledged, what is in flight to it, and what to send next.
//!
//! A quorum is enough for a grant, but while a lock exists on a bare quorum, a single node that loses the key can let a
//! second holder in. So the holder keeps repairing the lock until every reachable node has it, much like read repair in
//! Dynamo. The state per node, [`Progress`], is modelled on what a Raft leader tracks for each follower.
//!
//! # Rules
//!
//! 1. At most one request is in flight to each node. A node that acknowledges an acquire or an extension counts for the
//!    lock's validity, measured from when the request was sent. A node that gets the keys by a plain repair counts
//!    until the lock's current end.
//! 2. The lock is valid for as long as each of its keys is on a quorum. Different keys may have different quorums.
//! 3. A request that was refused or has failed is retried with backoff, and at once when the node becomes available
//!    again. An extension goes to all nodes. If a node may lack keys, its repair doubles as its extension, so that
//!    repairs can never starve renewals. Retries are rare on a node that refuses all writes, because the engine probes
//!    that node for all locks together.
//! 4. When a node reports that it has lost a key before the key was due to expire, the quorum is recounted without the
//!    nodes that were repaired since that request. If there is no such quorum, the lock is lost. Without this rule, the
//!    lock would survive a program that deletes its key from one node after the other.
//! 5. A node that has restarted is exempt from rule 4 if the keys are restored before any process has requested a new
//!    lock from it, which the absence of a [`GrantMark`](crate::GrantMark) proves. Otherwise the node is excluded from
//!    the lock until a quorum of the other nodes has acknowledged an extension.
//! 6. A release is retried on each node that may have the keys, until it succeeds or the keys have expired.

mod events;
mod progress;
mod release;
mod replies;
mod requests;
mod tickets;

use alloc::sync::Arc;
use core::time::Duration;

pub(crate) use self::progress::Progress;
use self::progress::{Backoff, Continuity, InFlight};
pub(crate) use self::replies::ReplyEffect;
pub(crate) use self::tickets::Redemption;
use crate::error::NodeError;
use crate::id::LockId;
use crate::keys::{KeyMask, Keys};
use crate::nodes::mask::{MAX_NODES, NodeMask};
use crate::nodes::role::Role;
use crate::platform::Platform;
use crate::prelude::*;
use crate::protocol::{Command, RequestKind, RequestMeta};
use crate::redlock::context::{RedlockContext, RequestBody};
use crate::redlock::tally::{Tally, VoteResult};
use crate::slab::SlotId;
use crate::time::Instant;

/// The sequence number of a lock's first request to each node, which is the acquire.
pub(crate) const ACQUIRE_SEQ: u32 = 1;

/// A repair is often refused because another process has the key from a failed round. That process releases the key
/// within a few round trips, so the first retries come quickly.
const REPAIR_BACKOFF: Backoff =
    Backoff { initial: Duration::from_millis(1), max: Duration::from_millis(100), growth_quarters: 1 };

/// The state of one lock id on all nodes, from the first acquire until the last node has released it.
///
/// The same value passes through three owners. During the vote it belongs to a [`Round`](super::round::Round), which
/// counts the replies itself, so `tally` and `progress` are still empty. After [`Self::on_granted`] it belongs to a
/// [`QuorumLease`](super::lease::QuorumLease), and has one vote and one [`Progress`] for each node. Finally, whether it
/// was granted or not, [`Self::release`] changes its [`Target`], and it lives on until no node can have the keys.
///
/// After the vote, the type works as a reconciliation loop. Events such as an extension, a reply or a reconnect only
/// mark a node as due. [`Self::send_due_requests`] then compares each due node with the target, and picks the command.
#[derive(Clone, Debug, Hash)]
pub(crate) struct ReplicatedLock {
    /// The lock's own slot, to which the replies are routed.
    pub(crate) slot: SlotId,
    /// Unique among all locks, so that a delayed request cannot affect another lock.
    id: LockId,
    pub(crate) keys: Keys,
    /// Set if the lock's round takes over the key from a ticket. If it is still set at the release, the ticket is put
    /// back.
    pub(crate) redemption: Option<Redemption>,
    /// The key of the [`GrantMark`](crate::GrantMark) for the prefix of these keys.
    mark_key: Arc<str>,
    /// The lock mode, fencing tokens and queue data that are sent with the requests.
    pub(crate) meta: RequestMeta,
    target: Target,
    /// The nodes that may have a key with this id. A node is removed once it has acknowledged the release.
    pub(super) maybe_held_on: NodeMask,
    is_in_release_log: bool,
    /// Which keys each node has, according to its replies so far.
    pub(crate) tally: Tally,
    pub(crate) progress: Vec<Progress>,
    /// A quorum has the keys at least until then, whichever call of this process holds the lock.
    pub(crate) quorum_valid_until: Instant,
    /// With `holdForTtl`, the keys must stay on the nodes until then, even if the holder is done earlier.
    pub(crate) hold_until: Option<Instant>,
    /// The sequence number of the latest requests. A reply carries the number of its request.
    pub(crate) seq: u32,
    /// The sequence number of the latest extension, or of the grant before the first extension. A node whose
    /// `acked_seq` is lower still has to be extended. `None` once the lock is held for its ttl, and so left to expire.
    extension_seq: Option<u32>,
    /// Whether any extension was ever begun.
    was_extended: bool,
    /// The TTL that acquires and extensions request.
    ttl: Duration,
    /// The latest end of any TTL that was requested, which bounds how long the keys outlive this process if it dies.
    /// Replies do not lower it, because an extension never shortens a key's life.
    pub(crate) max_expiry: Instant,
}

/// The state that the lock should reach on the nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Target {
    /// Every node should have the keys.
    Held,
    /// The lock is lost, so nothing is sent. The keys expire, unless the holder releases them first.
    Abandoned,
    /// No node should have the keys. Retries end at `expiry`, when the keys have expired in any case.
    Released { expiry: Instant },
}

// Acquiring.

impl ReplicatedLock {
    /// Creates a lock with a new id and a slot of its own. Nothing is sent yet.
    pub(crate) fn new(
        context: &mut RedlockContext,
        platform: &mut dyn Platform,
        keys: Keys,
        mark_key: Arc<str>,
        meta: RequestMeta,
        ttl: Duration,
    ) -> Self {
        let id = context.generate_lock_id(platform);
        Self::with_id(context, id, keys, mark_key, meta, ttl)
    }

    fn with_id(
        context: &mut RedlockContext,
        id: LockId,
        keys: Keys,
        mark_key: Arc<str>,
        meta: RequestMeta,
        ttl: Duration,
    ) -> Self {
        Self {
            id,
            slot: context.slots.allocate(None),
            keys,
            redemption: None,
            mark_key,
            meta,
            target: Target::Held,
            maybe_held_on: NodeMask::default(),
            is_in_release_log: false,
            tally: Tally::new(0, KeyMask::NONE),
            progress: Vec::new(),
            quorum_valid_until: Instant::ZERO,
            hold_until: None,
            seq: ACQUIRE_SEQ,
            extension_seq: Some(ACQUIRE_SEQ),
            was_extended: false,
            ttl,
            max_expiry: Instant::ZERO,
        }
    }

    /// Requests the lock from one node. Returns the error that keeps the node from voting, if there is one.
    pub(crate) fn acquire(&mut self, context: &mut RedlockContext, node: usize) -> Option<NodeError> {
        debug_assert!(self.progress.is_empty(), "a lock must not be acquired again after its grant or release");

        let ttl_ms = context.config.server_ttl_ms(self.ttl);
        let command = if !self.maybe_held_on.contains(node) {
            self.ticket_on(node).map_or(Command::Acquire { ttl_ms }, |ticket| Command::Swap { from: ticket.id, ttl_ms })
        } else if self.seq > ACQUIRE_SEQ {
            // The node may have the keys from an earlier request, and lack only the new tokens.
            Command::RecordTokens { ttl_ms }
        } else if self.redemption.is_some() {
            // The node lacks the ticket, but can still cast an extra vote if the key is free.
            Command::Acquire { ttl_ms }
        } else {
            // An intent lock is requested repeatedly. The node extends the keys, or sets them again if they are gone.
            Command::Repair { ttl_ms }
        };

        let error = context.try_send(node, self.slot, self.request_kind(), command, self.request_body());
        if error.is_none() {
            self.maybe_held_on.insert(node);
        }
        self.max_expiry = context.now + self.ttl;
        error
    }

    /// Takes over the tally of a successful round that began at `sent_at`, and schedules repairs for the nodes that
    /// refused or failed. Acquires that are still in flight are tracked from here on, so that late grants count, too.
    pub(super) fn on_granted(
        &mut self,
        context: &mut RedlockContext,
        tally: Tally,
        sent_at: Instant,
        valid_until: Instant,
    ) {
        debug_assert!(self.progress.is_empty(), "a lock is granted only once");
        debug_assert_eq!(tally.result(context.quorum()), VoteResult::Granted, "a grant needs a quorum for each key");

        self.quorum_valid_until = valid_until;
        self.extension_seq = Some(self.seq);

        let acquire = InFlight {
            kind: self.request_kind(),
            sent_at,
            valid_until: Some(valid_until),
            is_extension: false,
            is_shortening: false,
        };
        let nodes_to_repair = tally.nodes_to_repair();

        for (node, vote) in tally.votes().iter().enumerate() {
            let is_in_flight = !vote.replied && self.maybe_held_on.contains(node);
            let mut progress = Progress {
                valid_until: (!vote.granted.is_empty()).then_some(valid_until),
                in_flight: is_in_flight.then_some(acquire),
                needs_repair: nodes_to_repair.contains(node),
                ..self.empty_progress()
            };
            if progress.needs_repair {
                progress.schedule_retry(context, REPAIR_BACKOFF);
            }
            self.progress.push(progress);
        }

        self.tally = tally;
    }

    /// The progress of a node that has acknowledged nothing and is not due.
    fn empty_progress(&self) -> Progress {
        Progress {
            valid_until: None,
            held_since_seq: self.seq,
            acked_seq: self.seq,
            in_flight: None,
            next_send_at: None,
            backoff: Duration::ZERO,
            refusals: None,
            needs_repair: false,
            must_shorten: false,
            continuity: Continuity::Intact,
            has_ever_lost_key: false,
        }
    }

    pub(crate) fn id(&self) -> LockId {
        self.id
    }

    /// Whether the lock has been neither abandoned nor released.
    pub(super) fn is_held(&self) -> bool {
        self.target == Target::Held
    }

    /// Whether the holder is done, and the keys stay until `hold_until`.
    pub(crate) fn is_held_for_ttl(&self) -> bool {
        self.extension_seq.is_none()
    }

    fn request_kind(&self) -> RequestKind {
        match self.target {
            Target::Held | Target::Abandoned => RequestKind::Lock { seq: self.seq },
            Target::Released { .. } => RequestKind::Release,
        }
    }

    fn request_body(&self) -> RequestBody<'_> {
        RequestBody { keys: &self.keys, id: self.id, meta: self.meta }
    }
}

// Queries.

impl ReplicatedLock {
    /// Until when each key is on a quorum. With `before_seq`, only the nodes count that have had their keys since
    /// before that request.
    ///
    /// The result is a lower bound, so it is the origin of the clock if some key has no quorum at all.
    pub(crate) fn quorum_expiry(&self, context: &RedlockContext, before_seq: Option<u32>) -> Instant {
        let key_expiry = |key: usize| {
            let mut expiries = [None; MAX_NODES];
            for (node, (progress, vote)) in self.progress.iter().zip(self.tally.votes()).enumerate() {
                let has_key = vote.granted.contains(key) && before_seq.is_none_or(|seq| progress.held_since_seq < seq);
                if has_key && context.nodes.role(node) != Role::Duplicate {
                    expiries[node] = progress.valid_until;
                }
            }

            // A quorum lasts until the quorum-th latest expiry. `None` sorts first.
            expiries.sort_unstable();
            expiries[MAX_NODES - context.quorum()]
        };

        (0..self.keys.len()).map(key_expiry).min().flatten().unwrap_or(Instant::ZERO)
    }

    /// Whether, for each key, a quorum has acknowledged the extension `seq` or a later one.
    pub(crate) fn is_extended(&self, context: &RedlockContext, seq: u32) -> bool {
        let has_quorum = |key: usize| {
            let has_acked = |node: &usize| {
                let has_key = self.tally.votes()[*node].granted.contains(key);
                has_key && self.progress[*node].acked_seq >= seq && context.nodes.role(*node) != Role::Duplicate
            };
            (0..self.progress.len()).filter(has_acked).count() >= context.quorum()
        };

        (0..self.keys.len()).all(has_quorum)
    }

    /// Whether a request to a reachable node is in flight or scheduled.
    pub(crate) fn has_pending_work(&self, context: &RedlockContext) -> bool {
        let is_pending = |(node, progress): (usize, &Progress)| {
            (progress.in_flight.is_some() || progress.next_send_at.is_some()) && context.nodes.is_reachable(node)
        };
        self.progress.iter().enumerate().any(is_pending)
    }

    /// Whether a reachable node has yet to shorten the keys for `holdForTtl`.
    pub(crate) fn is_shortening(&self, context: &RedlockContext) -> bool {
        let is_pending =
            |(node, progress): (usize, &Progress)| progress.must_shorten && context.nodes.is_reachable(node);
        self.progress.iter().enumerate().any(is_pending)
    }

    /// Whether the lock is being restored on the node, and an earlier holder's stale key may still be in its way.
    pub(crate) fn is_restoring(&self, context: &RedlockContext, node: usize) -> bool {
        self.progress.get(node).is_some_and(Progress::checks_mark)
            && context.nodes.stale_key_wait_end(node).is_some_and(|end| context.now < end)
    }

    pub(crate) fn nodes_in_flight(&self) -> NodeMask {
        (0..self.progress.len()).filter(|node| self.progress[*node].in_flight.is_some()).collect()
    }
}

/// How a node has become available again, which determines what it may have lost meanwhile.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RecoveryKind {
    /// The node was only slow, or its quarantine has ended. Its connection never broke, so it still has everything that
    /// it acknowledged.
    Resumed,
    /// There is a new connection. The server may have restarted unnoticed, for example if it hides its `run_id`.
    Reconnected,
    /// The server has restarted, or a promoted replica has replaced it.
    Restarted,
}
