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
//!    lock from it, which the absence of a [`GrantMark`] proves. Otherwise the node is excluded from the lock until a
//!    quorum of the other nodes has acknowledged an extension.
//! 6. A release is retried on each node that may have the keys, until it succeeds or the keys have expired.

use alloc::sync::Arc;
use core::ops::Range;
use core::time::Duration;

use crate::api::Ticket;
use crate::error::{NodeError, NodeErrorKind};
use crate::id::LockId;
use crate::keys::{KeyMask, Keys};
use crate::nodes::mask::{MAX_NODES, NodeMask};
use crate::nodes::role::Role;
use crate::platform::Platform;
use crate::prelude::*;
use crate::protocol::{Command, GrantMark, ReplyEnvelope, RequestKind, RequestMeta, Vote};
use crate::redlock::context::{RedlockContext, RequestBody};
use crate::redlock::release_log::ReleasedLock;
use crate::redlock::tally::{Tally, VoteResult};
use crate::slab::SlotId;
use crate::time::{Instant, earliest, is_due};

/// The sequence number of a lock's first request to each node, which is the acquire.
pub(crate) const ACQUIRE_SEQ: u32 = 1;

/// A repair is often refused because another process has the key from a failed round. That process releases the key
/// within a few round trips, so the first retries come quickly.
const REPAIR_BACKOFF: Backoff =
    Backoff { initial: Duration::from_millis(1), max: Duration::from_millis(100), growth_quarters: 1 };
const RELEASE_BACKOFF: Backoff =
    Backoff { initial: Duration::from_millis(100), max: Duration::from_secs(1), growth_quarters: 4 };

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
    /// The key of the [`GrantMark`] for the prefix of these keys.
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

// Events that change what the nodes should have.

impl ReplicatedLock {
    /// Marks a node that is available again as due, if it has missed anything.
    ///
    /// A node that was only slow does not have its keys verified. With thousands of locks, those requests would make it
    /// slow again.
    pub(crate) fn on_node_available(&mut self, context: &RedlockContext, node: usize, recovery_kind: RecoveryKind) {
        let has_all_keys = self.tally.votes().get(node).is_some_and(|vote| vote.granted == self.keys.mask());
        let progress = &mut self.progress[node];
        if recovery_kind == RecoveryKind::Restarted && progress.continuity == Continuity::Intact {
            progress.continuity = Continuity::Restoring { checks_mark: true };
        }
        progress.needs_repair |= recovery_kind != RecoveryKind::Resumed || !has_all_keys;

        if progress.is_behind(self.extension_seq) || self.target != Target::Held {
            progress.next_send_at = Some(context.now);
        }
    }

    /// Marks all nodes as due for an extension to `ttl`. Returns the sequence number for [`Self::is_extended`].
    pub(crate) fn extend(&mut self, context: &RedlockContext, ttl: Duration) -> u32 {
        let seq = self.seq + 1;
        self.extension_seq = Some(seq);
        self.ttl = ttl;
        self.was_extended = true;

        for progress in &mut self.progress {
            progress.next_send_at = Some(context.now);
        }
        seq
    }

    /// Adopts the TTL of the next holder in this process. It also applies to the retries of a pending extension.
    pub(crate) fn hand_over(&mut self, ttl: Duration) {
        self.ttl = ttl;
    }

    /// Makes the next requests ask for at least this ttl.
    pub(crate) fn raise_ttl(&mut self, ttl: Duration) {
        self.ttl = self.ttl.max(ttl);
    }

    /// Stops extending the lock, and makes the keys last at least until `hold_until`.
    pub(crate) fn hold_for_ttl(&mut self, context: &RedlockContext, ttl: Duration) {
        debug_assert!(self.hold_until.is_some(), "only a lock with `hold_until` can be held for its ttl");
        let Some(hold_until) = self.hold_until else { return };

        self.extension_seq = None;

        // If the keys would expire too early, a repair makes them last until `hold_until`.
        let covered_until = self.quorum_valid_until + context.config.drift(ttl) + context.config.round_timeout(ttl);
        if hold_until > covered_until {
            for progress in &mut self.progress {
                progress.needs_repair = true;
                progress.next_send_at = Some(context.now);
            }
        }
    }

    /// Makes the keys of a lock that is held for its ttl expire at `hold_until`, because this process may exit before it
    /// can release them.
    ///
    /// This is the only case in which a key's life is shortened, and it is only safe if the holder is done. A pending
    /// renewal cannot undo it, since a node gets its next request only after it has replied to the last.
    pub(crate) fn shorten_to_hold(&mut self, context: &RedlockContext) {
        debug_assert!(self.is_held_for_ttl(), "the keys of a lock that has a holder are never shortened");
        let Some(hold_until) = self.hold_until else { return };

        if self.was_extended {
            self.quorum_valid_until = self.quorum_valid_until.min(hold_until);
            for progress in &mut self.progress {
                progress.valid_until = progress.valid_until.map(|until| until.min(hold_until));
                if let Some(request) = &mut progress.in_flight {
                    request.valid_until = request.valid_until.map(|until| until.min(hold_until));
                }
                progress.must_shorten = !progress.is_excluded();
                progress.next_send_at = Some(context.now);
            }
        }
    }

    /// Stops all requests for a lock that is lost.
    pub(crate) fn abandon(&mut self) {
        self.target = Target::Abandoned;
    }

    /// Skips the backoff on each node where the lock [is being restored](Self::is_restoring).
    pub(crate) fn restore_now(&mut self, context: &mut RedlockContext) {
        let restoring: NodeMask = (0..self.progress.len()).filter(|node| self.is_restoring(context, *node)).collect();
        if restoring.is_empty() {
            return;
        }

        for node in restoring.iter() {
            self.progress[node].next_send_at = Some(context.now);
        }
        self.send_due_requests(context);
    }

    /// Readmits the nodes that were excluded before the extension `extension_seq`, which a quorum has now acknowledged.
    ///
    /// That quorum did not include them, so it proves that nobody else has held the lock. They can therefore be
    /// repaired like any other node that lacks the keys.
    pub(crate) fn readmit_nodes(&mut self, context: &RedlockContext, extension_seq: u32) {
        debug_assert!(self.is_extended(context, extension_seq), "only a successful extension readmits nodes");

        for (node, progress) in self.progress.iter_mut().enumerate() {
            if matches!(progress.continuity, Continuity::Excluded { after_seq } if after_seq < extension_seq) {
                debug_assert!(self.tally.votes()[node].granted.is_empty(), "an excluded node must not count");

                progress.continuity = Continuity::Intact;
                progress.needs_repair = true;
                progress.next_send_at = Some(context.now);
            }
        }
    }
}

// Sending requests.

impl ReplicatedLock {
    /// When [`Self::send_due_requests`] next has something to do: a node without a request in flight becomes due, or
    /// the keys of an unfinished release expire.
    pub(crate) fn timer(&self) -> Option<Instant> {
        let idle_nodes = self.progress.iter().filter(|progress| progress.in_flight.is_none());
        let next_send_at = earliest(idle_nodes.map(|progress| progress.next_send_at));

        match self.target {
            Target::Released { expiry } if !self.maybe_held_on.is_empty() => earliest([next_send_at, Some(expiry)]),
            _ => next_send_at,
        }
    }

    /// Sends the next request to each node that is due and has no request in flight.
    pub(crate) fn send_due_requests(&mut self, context: &mut RedlockContext) {
        let needed_until =
            if self.is_held_for_ttl() { self.hold_until } else { self.hold_until.max(Some(self.quorum_valid_until)) };
        let remaining = needed_until.map_or(Duration::ZERO, |until| until.saturating_duration_since(context.now));

        match self.target {
            Target::Held if !remaining.is_zero() => self.seq += 1,
            Target::Released { expiry } if context.now < expiry => {}
            Target::Released { .. } => {
                // The keys have expired on all nodes, which completes the release.
                self.maybe_held_on.iter().for_each(|node| self.set_unreturned(context, node, false));
                let empty = self.empty_progress();
                self.progress.fill(empty);
                self.maybe_held_on = NodeMask::default();
                return;
            }
            Target::Held | Target::Abandoned => return,
        }

        for node in 0..self.progress.len() {
            let progress = &mut self.progress[node];
            if is_due(progress.next_send_at, context.now) && progress.in_flight.is_none() {
                progress.next_send_at = None;
                self.send_next(context, node, remaining);
            }
        }
    }

    /// Sends the request that the node needs, if any. `remaining` is how much longer the keys are needed.
    fn send_next(&mut self, context: &mut RedlockContext, node: usize, remaining: Duration) {
        let Some((command, valid_until)) = self.choose_command(context, node, remaining) else { return };
        debug_assert_eq!(command.is_release(), !self.is_held(), "a held lock must not be released, nor the reverse");

        let valid_until = if context.nodes.may_extend(&context.config, node, context.now) { valid_until } else { None };
        let is_shortening = matches!(command, Command::Shorten { .. });
        let may_set_keys = matches!(command, Command::Repair { .. });
        let is_extension = matches!(command, Command::Extend { .. }) || (may_set_keys && self.needs_extension(node));
        if is_extension {
            self.max_expiry = self.max_expiry.max(context.now + self.ttl);
        }

        let kind = self.request_kind();
        self.progress[node].in_flight =
            Some(InFlight { kind, sent_at: context.now, valid_until, is_extension, is_shortening });
        self.maybe_held_on.insert(node);

        if let Some(ticket) = self.ticket_on(node) {
            debug_assert!(command.is_release(), "only a round that has failed puts its ticket back");
            let command = Command::ReturnTicket { from: self.id };
            return context.send(node, self.slot, kind, command, self.ticket_body(ticket));
        }

        let mark = if may_set_keys { self.mark_to_check(context, node) } else { None };
        context.send_unless_marked(node, self.slot, kind, command, self.request_body(), mark);
    }

    /// Returns the command that brings the node closer to the target, and until when the node counts if it succeeds.
    fn choose_command(
        &self,
        context: &RedlockContext,
        node: usize,
        remaining: Duration,
    ) -> Option<(Command, Option<Instant>)> {
        let config = &context.config;
        let progress = &self.progress[node];
        let is_reachable = context.nodes.is_reachable(node);

        match self.target {
            // The first release is sent even to a node that is down, since it may have the keys. If the request cannot
            // be delivered, an error comes back.
            Target::Released { .. }
                if self.maybe_held_on.contains(node) && (is_reachable || progress.backoff.is_zero()) =>
            {
                Some((Command::Release, None))
            }
            Target::Held if progress.is_excluded() => None,
            Target::Held if is_reachable && progress.must_shorten && progress.continuity == Continuity::Intact => {
                Some((
                    Command::Shorten { ttl_ms: config.server_ttl_ms_to_outlast(remaining) },
                    Some(self.quorum_valid_until),
                ))
            }
            Target::Held if is_reachable && progress.needs_repair => Some(self.build_repair(context, node, remaining)),
            Target::Held if is_reachable && !self.is_held_for_ttl() => {
                let ttl_ms = config.server_ttl_ms(self.ttl);
                Some((Command::Extend { ttl_ms }, Some(context.now + config.validity(self.ttl))))
            }
            _ => None,
        }
    }

    /// Builds the command that sets the missing keys and extends the others. The node reports a key that it had to set
    /// as refused, so only the next request confirms that key.
    fn build_repair(&self, context: &RedlockContext, node: usize, remaining: Duration) -> (Command, Option<Instant>) {
        let config = &context.config;

        // The keys must outlast the lock by any clock. They must also outlast an extension that this node has already
        // acknowledged, because that extension may still reach a quorum.
        let acked_until = self.progress[node].valid_until;
        let remaining =
            acked_until.map_or(remaining, |until| remaining.max(until.saturating_duration_since(context.now)));
        let mut ttl_ms = config.server_ttl_ms_to_outlast(remaining);
        let mut valid_until = self.quorum_valid_until;

        if self.needs_extension(node) {
            ttl_ms = ttl_ms.max(config.server_ttl_ms(self.ttl));
            valid_until = valid_until.max(context.now + config.validity(self.ttl));
        }

        (Command::Repair { ttl_ms }, Some(valid_until))
    }

    /// The mark that must be absent from a restarted node for a repair to restore the keys there.
    fn mark_to_check(&self, context: &RedlockContext, node: usize) -> Option<GrantMark> {
        if !self.progress[node].checks_mark() {
            return None;
        }
        Some(GrantMark { key: self.mark_key.clone(), incarnation: context.nodes.incarnation(node)? })
    }

    /// Whether the node has yet to acknowledge the latest extension.
    fn needs_extension(&self, node: usize) -> bool {
        self.progress[node].lacks_extension(self.extension_seq)
    }
}

// Handling replies.

impl ReplicatedLock {
    /// Updates a node's progress with its reply, and schedules its next request. Returns `None` if the reply is stale
    /// or no vote, or if the lock is no longer held.
    pub(crate) fn on_reply(
        &mut self,
        context: &mut RedlockContext,
        node: usize,
        envelope: &ReplyEnvelope,
    ) -> Option<ReplyEffect> {
        let request = self.progress[node].in_flight.take_if(|request| request.kind == envelope.request_id.kind)?;
        let vote = envelope.reply.vote()?;
        let seq = match (self.target, request.kind) {
            (Target::Held, RequestKind::Lock { seq }) => seq,
            (Target::Released { .. }, _) => {
                self.on_release_reply(context, node, vote.error.is_none());
                return None;
            }
            (Target::Held | Target::Abandoned, _) => return None,
        };
        debug_assert!(seq <= self.seq, "a request in flight cannot be newer than the lock's sequence number");

        let all_keys = self.keys.mask();
        let held_before = self.tally.votes()[node].granted;
        let held_now = self.count_held_keys(context, node, &request, vote);
        self.tally.record(node, held_now, all_keys - held_now, vote.error.clone());

        let progress = &mut self.progress[node];
        if !(held_now - held_before).is_empty() {
            progress.held_since_seq = seq;
        }
        progress.note_needs(&request, vote, all_keys);
        let taken_for = progress.note_refusal(context.now, &request, vote);

        // A node has one validity for all keys that it has, so the reply must cover each of them. These may be only
        // some of the lock's keys, if other processes have left theirs on the node.
        if !held_now.is_empty() && vote.granted == held_now {
            progress.acknowledge(&request, seq);
        }

        let is_key_missing = !(held_before - held_now).is_empty();
        progress.has_ever_lost_key |= is_key_missing;
        // Once the node's validity has ended, a missing key may simply have expired.
        let has_lost_keys = is_key_missing && progress.valid_until.is_some_and(|until| context.now < until);

        self.schedule_next_request(context, node, &request, vote);
        context.note_round_trip(node, request.sent_at);

        Some(ReplyEffect { seq, taken_for, has_lost_keys })
    }

    /// Returns the keys that count as being on the node after its `vote`, and advances the node's [`Continuity`].
    fn count_held_keys(&mut self, context: &RedlockContext, node: usize, request: &InFlight, vote: &Vote) -> KeyMask {
        let progress = &mut self.progress[node];
        let granted_so_far = self.tally.votes()[node].granted | vote.granted;

        if vote.is_superseded {
            progress.continuity = Continuity::Excluded { after_seq: self.seq };
            progress.must_shorten = false;
            return KeyMask::NONE;
        }
        let Continuity::Restoring { checks_mark } = progress.continuity else { return granted_so_far - vote.refused };

        if let Some(error) = &vote.error {
            // The ACL may deny access to the mark, so the next attempt goes without the check.
            if matches!(error.kind, NodeErrorKind::NoPerm | NodeErrorKind::KeyDenied) {
                progress.continuity = Continuity::Restoring { checks_mark: false };
            }
            return granted_so_far - vote.refused;
        }

        // After a restart, a refusal is no loss. Either the repair has just set the key again, or the node has the
        // stale key of an earlier holder, whose release it missed. That holder soon repeats its release, and meanwhile
        // the missing mark proves that nobody else was granted the key. After `stale_key_wait_end`, or if the mark
        // cannot be checked, this is the last excused refusal: the next means that the key is taken.
        let may_have_stale_key = checks_mark
            && vote.granted != self.keys.mask()
            && context.nodes.stale_key_wait_end(node).is_some_and(|end| request.sent_at < end);
        if !may_have_stale_key {
            progress.continuity = Continuity::Intact;
            // The next request decides, and must not be delayed, since the node will soon grant locks again.
            progress.backoff = Duration::ZERO;
        }
        granted_so_far
    }

    /// Schedules a retry if the request has not succeeded in full, and otherwise whatever else the node has missed.
    fn schedule_next_request(&mut self, context: &RedlockContext, node: usize, request: &InFlight, vote: &Vote) {
        let progress = &mut self.progress[node];

        if vote.granted == self.keys.mask() && request.valid_until.is_some() {
            progress.backoff = Duration::ZERO;
            if progress.is_behind(self.extension_seq) {
                progress.next_send_at = Some(context.now);
            }
            return;
        }

        progress.schedule_retry(context, REPAIR_BACKOFF);

        // Thousands of locks would hammer such a node in vain, so they wait for `on_node_available`. They still retry
        // at the pace of renewals, which quickens towards the end of a lock that depends on this node.
        if refuses_all_writes(context, node, vote) && !self.is_restoring(context, node) {
            let remaining = self.quorum_valid_until.saturating_duration_since(context.now);
            let progress = &mut self.progress[node];
            progress.next_send_at = progress.next_send_at.max(Some(context.now + remaining / 3));
            return;
        }

        // The backoff must not postpone the last attempt to restore the keys beyond `stale_key_wait_end`.
        let progress = &mut self.progress[node];
        if matches!(progress.continuity, Continuity::Restoring { .. })
            && let Some(stale_key_wait_end) = context.nodes.stale_key_wait_end(node)
            && request.sent_at < stale_key_wait_end
        {
            progress.next_send_at = earliest([progress.next_send_at, Some(stale_key_wait_end.max(context.now))]);
        }
    }
}

/// Whether the request has failed because the node refuses all writes, as an acquire or a write probe has shown.
fn refuses_all_writes(context: &RedlockContext, node: usize, vote: &Vote) -> bool {
    vote.is_write_refusal() && context.nodes.write_refusal(node).is_some()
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

// Tickets.

/// What a round knows about the ticket that it redeems.
#[derive(Clone, Copy, Debug, Hash)]
pub(crate) struct Redemption {
    ticket: Ticket,
    /// The nodes that have refused the swap.
    pub(super) missing_on: NodeMask,
    /// The round needs more than a quorum. Only a quorum must have the ticket, so the other nodes may grant a free key.
    pub(super) needs_extra_votes: bool,
}

impl Redemption {
    pub(crate) fn new(ticket: Ticket, needs_extra_votes: bool) -> Self {
        Self { ticket, missing_on: NodeMask::default(), needs_extra_votes }
    }

    /// Whether an earlier round of this process has yet to put the ticket back on the node.
    pub(super) fn is_unreturned_on(&self, context: &RedlockContext, node: usize) -> bool {
        let next = context.unreturned_tickets.range((self.ticket.id, node, LockId::NIL)..).next();
        next.is_some_and(|&(ticket, other_node, _)| (ticket, other_node) == (self.ticket.id, node))
    }
}

impl ReplicatedLock {
    /// The ticket whose place this lock takes on the node, unless the node is known to have lacked it.
    fn ticket_on(&self, node: usize) -> Option<Ticket> {
        self.redemption.filter(|redemption| !redemption.missing_on.contains(node)).map(|redemption| redemption.ticket)
    }

    /// Notes whether this lock still owes the node its ticket, if it has one to put back there.
    fn set_unreturned(&self, context: &mut RedlockContext, node: usize, is_unreturned: bool) {
        let Some(ticket) = self.ticket_on(node) else { return };

        let entry = (ticket.id, node, self.id);
        if is_unreturned {
            context.unreturned_tickets.insert(entry);
        } else {
            context.unreturned_tickets.remove(&entry);
        }
    }

    /// Has a node replace this lock's value with that of the ticket.
    pub(crate) fn swap_for_ticket(&self, context: &mut RedlockContext, node: usize, ticket: Ticket) {
        let command = Command::Swap { from: self.id, ttl_ms: context.config.server_ttl_ms(ticket.ttl) };
        context.send(node, self.slot, RequestKind::Transfer, command, self.ticket_body(ticket));
    }

    fn ticket_body(&self, ticket: Ticket) -> RequestBody<'_> {
        RequestBody { id: ticket.id, ..RequestBody::for_keys(&self.keys) }
    }

    /// Describes a ticket for this lock's key as a lock that may be on these nodes, so that it can be released there.
    pub(crate) fn for_ticket(&self, context: &mut RedlockContext, ticket: Ticket, maybe_held_on: NodeMask) -> Self {
        let (keys, mark_key) = (self.keys.clone(), self.mark_key.clone());
        Self { maybe_held_on, ..Self::with_id(context, ticket.id, keys, mark_key, RequestMeta::default(), ticket.ttl) }
    }

    /// Keeps this lock's release from ever being repeated on a new server.
    pub(crate) fn omit_from_release_log(&mut self) {
        self.is_in_release_log = true;
    }
}

// Releasing.

impl ReplicatedLock {
    /// Moves the first `count` keys of a failed round's lock to another with the same id, which can be released later.
    pub(crate) fn split_off_first(&mut self, context: &mut RedlockContext, count: usize) -> Self {
        debug_assert!(self.progress.is_empty(), "only a lock that was never granted can be split");

        let (first, others) = self.keys.split_at(count);
        self.keys = others;
        let lock = Self::with_id(context, self.id, first, self.mark_key.clone(), self.meta, self.ttl);
        Self { maybe_held_on: self.maybe_held_on, ..lock }
    }

    /// Sends a release to each node that may have the keys.
    ///
    /// The release does not wait for a request in flight. Requests to one node stay in order, so it follows the
    /// requests that it undoes.
    pub(crate) fn release(&mut self, context: &mut RedlockContext) {
        let longest_ttl = self.ttl.max(self.quorum_valid_until.saturating_duration_since(context.now));
        self.target = Target::Released { expiry: context.now + context.config.max_key_lifetime(longest_ttl) };
        // Releases have no sequence number. Resetting it lets the model checker merge states that differ only in it.
        self.seq = 0;

        // A lock that was never granted has no progress yet.
        self.progress.resize(context.nodes.len(), self.empty_progress());
        for node in self.maybe_held_on.iter() {
            let progress = &mut self.progress[node];
            progress.in_flight = None;
            progress.next_send_at = Some(context.now);
            progress.backoff = Duration::ZERO;
        }

        self.send_due_requests(context);
    }

    /// A failed release is retried with backoff. If the node is down, the retry waits for [`Self::on_node_available`].
    fn on_release_reply(&mut self, context: &mut RedlockContext, node: usize, has_succeeded: bool) {
        self.progress[node].schedule_retry(context, RELEASE_BACKOFF);
        self.set_unreturned(context, node, !has_succeeded);

        if has_succeeded {
            self.maybe_held_on.remove(node);
            self.add_to_release_log(context);
        }
        if has_succeeded || !context.nodes.is_reachable(node) {
            self.progress[node].next_send_at = None;
        }
    }

    fn add_to_release_log(&mut self, context: &mut RedlockContext) {
        // The model checker's servers restart empty, so repeated releases would only multiply its states.
        if cfg!(feature = "model-check") || self.is_in_release_log {
            return;
        }

        if let Target::Released { expiry } = self.target {
            self.is_in_release_log = true;
            let released = ReleasedLock { keys: self.keys.clone(), id: self.id, shared: self.meta.shared, expiry };
            context.release_log.push(context.now, released);
        }
    }

    /// Has a node record this lock's fencing tokens, even if another lock has the keys there.
    pub(crate) fn raise_fence(&self, context: &mut RedlockContext, node: usize) {
        context.send(node, self.slot, RequestKind::RaiseFence, Command::RaiseFence, self.request_body());
    }

    /// Whether the release was sent to the node before. If so, the earlier request may have deleted the keys.
    pub(crate) fn is_release_retry(&self, node: usize) -> bool {
        !self.progress[node].backoff.is_zero()
    }

    /// Whether no node can have the keys any more.
    pub(crate) fn is_released(&self) -> bool {
        self.maybe_held_on.is_empty()
    }
}

/// How far one node has followed the lock. Which keys the node has is recorded in [`ReplicatedLock::tally`].
#[derive(Clone, Debug, Hash)]
pub(crate) struct Progress {
    /// The node's keys do not expire before then. `None` if it has acknowledged nothing.
    valid_until: Option<Instant>,
    /// The request with which the node last gained a key. It has had its keys without a gap since then.
    held_since_seq: u32,
    /// The latest extension that the node has acknowledged.
    acked_seq: u32,
    in_flight: Option<InFlight>,
    /// When the next request is due. `None` if there is nothing to send, or if the node is unreachable.
    next_send_at: Option<Instant>,
    /// The latest delay before a retry. It is reset to zero when an extension or a repair succeeds in full.
    backoff: Duration,
    /// While the node refuses every request: from the arrival of the first refusal to the sending of the latest
    /// request.
    refusals: Option<Range<Instant>>,
    /// The node may lack keys or tokens, so it gets a repair instead of a plain extension.
    needs_repair: bool,
    /// The keys may outlast `hold_until` on this node, because the lock was extended before its holder was done.
    must_shorten: bool,
    continuity: Continuity,
    /// The node has at some time lacked a key that it had before.
    pub(crate) has_ever_lost_key: bool,
}

impl Progress {
    /// Whether the node needs a repair, and no request that could provide it is in flight.
    pub(crate) fn is_awaiting_repair(&self) -> bool {
        self.needs_repair && self.in_flight.is_none()
    }

    /// When the request in flight was sent, if there is one.
    pub(crate) fn in_flight_since(&self) -> Option<Instant> {
        self.in_flight.map(|request| request.sent_at)
    }

    /// Notes what the node still needs after its `vote` on the request. A request that has failed changes nothing.
    fn note_needs(&mut self, request: &InFlight, vote: &Vote, all_keys: KeyMask) {
        if vote.error.is_some() {
            return;
        }

        if request.is_shortening {
            self.must_shorten = false;
            self.needs_repair |= vote.granted != all_keys;
        } else {
            self.needs_repair = vote.recorded() != all_keys || request.valid_until.is_none();
        }
    }

    /// Notes whether the node has refused the request, and returns [`ReplyEffect::taken_for`].
    ///
    /// A repair also reports a key as refused if it has just set that key. So a refusal only proves that somebody else
    /// had the key once the next request has been refused too.
    fn note_refusal(&mut self, now: Instant, request: &InFlight, vote: &Vote) -> Duration {
        if vote.refused.is_empty() {
            self.refusals = None;
            return Duration::ZERO;
        }

        let refusals = self.refusals.get_or_insert(now..now);
        let taken_for = refusals.end.saturating_duration_since(refusals.start);
        refusals.end = refusals.end.max(request.sent_at);
        taken_for
    }

    /// Counts the node for the validity of a request that it has granted, whose sequence number is `seq`.
    fn acknowledge(&mut self, request: &InFlight, seq: u32) {
        let Some(valid_until) = request.valid_until else { return };

        // While the lock is held, a later request never shortens a key's life.
        self.valid_until = self.valid_until.max(Some(valid_until));
        if request.is_extension {
            self.acked_seq = seq;
        }
    }

    /// Whether the node needs another request, given the sequence number of the lock's latest extension.
    fn is_behind(&self, extension_seq: Option<u32>) -> bool {
        self.needs_repair || self.must_shorten || self.lacks_extension(extension_seq)
    }

    fn lacks_extension(&self, extension_seq: Option<u32>) -> bool {
        extension_seq.is_some_and(|seq| self.acked_seq < seq)
    }

    fn is_excluded(&self) -> bool {
        matches!(self.continuity, Continuity::Excluded { .. })
    }

    /// Whether the keys are being restored with a check of the [`GrantMark`].
    fn checks_mark(&self) -> bool {
        self.continuity == Continuity::Restoring { checks_mark: true }
    }

    /// Increases the backoff and schedules the next request after it. Up to the policy's maximum, the first delay is at
    /// least the quorum's RTT.
    fn schedule_retry(&mut self, context: &RedlockContext, policy: Backoff) {
        let delay = if self.backoff.is_zero() {
            policy.initial.max(context.nodes.quorum_rtt())
        } else {
            self.backoff * (4 + policy.growth_quarters) / 4
        };

        self.backoff = delay.min(policy.max);
        self.next_send_at = Some(context.now + self.backoff);
    }
}

/// Whether a node's acknowledgements still count after a restart. See rule 5 in the module's documentation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Continuity {
    /// The node has not restarted, or the keys were restored in time.
    Intact,
    /// The node has restarted, and has not confirmed since that it has the keys.
    Restoring {
        /// False if an ACL denies access to the mark. Then no process with the same rights can leave a mark either.
        checks_mark: bool,
    },
    /// The node may have granted the keys to another process since its restart. It does not count, and gets no request
    /// except the release, until a quorum of the other nodes confirms a later extension.
    Excluded {
        /// The lock's sequence number when this was found out. Only a later extension proves that the lock survived.
        after_seq: u32,
    },
}

/// A request that a node has not replied to yet.
#[derive(Clone, Copy, Debug, Hash)]
struct InFlight {
    kind: RequestKind,
    sent_at: Instant,
    /// Until when the node counts if it grants the request. `None` for a release, and if the node has restarted too
    /// recently for its acknowledgements to count.
    valid_until: Option<Instant>,
    is_extension: bool,
    is_shortening: bool,
}

/// The parameters of an exponential backoff.
#[derive(Clone, Copy)]
struct Backoff {
    initial: Duration,
    max: Duration,
    /// Each delay exceeds the previous one by this many quarters, so 1 means a factor of 1.25, and 4 a factor of 2.
    growth_quarters: u32,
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

/// What a node's reply means for a held lock.
pub(crate) struct ReplyEffect {
    /// The sequence number of the request.
    pub(crate) seq: u32,
    /// For how long the node is known to have had a key under another id. Zero unless this reply is a refusal.
    pub(crate) taken_for: Duration,
    /// The node lacks a key that it had acknowledged, and that cannot have expired yet.
    pub(crate) has_lost_keys: bool,
}
