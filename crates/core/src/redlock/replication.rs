//! One lock under one id, on all nodes: what each node has promised, what it was asked, and when it is asked next.
//!
//! A call wants the lock, then holds it, then gives it up. All that time there is one record. Only its `wish` changes, and with it
//! what the nodes are asked for.
//!
//! A quorum is enough for a grant. But then a fault at a single node can let a second holder in, so the lock is soon on every
//! node that is up. The rules:
//!
//! 1. A node has one request at a time. It promises a new lock or an extension for the validity, counted from when the request was
//!    sent. A node that gets the keys later promises them until the lock's present end.
//! 2. The lock is valid for as long as a quorum has promised each of its keys. That need not be the same quorum for all keys.
//! 3. A node that has refused or failed is asked again after a pause, and at once when it comes back. An extension asks all nodes. If a
//!    node may lack keys, the request that repairs them is also its extension, so that repairs can never crowd renewals out.
//! 4. When a node says that it has lost the keys before its promise ends, only nodes count that have had them since before that request.
//!    If these are no quorum, the lock is lost. Otherwise it would survive if a program deleted the keys on one node after the other.
//! 5. A node that has restarted is exempt from rule 4 if it restores the keys before any process has asked it for new locks, which a
//!    [`GrantMark`] tells. Otherwise it is excluded from the lock, until a quorum of the other nodes has confirmed an extension.
//! 6. A lock that was given up is deleted on each node that may have it, until the keys have expired.

use alloc::sync::Arc;
use core::time::Duration;

use crate::error::{NodeError, NodeErrorKind};
use crate::id::LockId;
use crate::keys::{KeyMask, Keys};
use crate::nodes::mask::MAX_NODES;
use crate::nodes::mask::NodeMask;
use crate::platform::Platform;
use crate::prelude::*;
use crate::protocol::{Command, GrantMark, Reply, ReplyEnvelope, RequestKind, RequestMeta};
use crate::redlock::context::{RedlockContext, RequestBody};
use crate::redlock::release_log::Released;
use crate::redlock::tally::Tally;
use crate::slab::SlotKey;
use crate::time::{Instant, earliest, is_due};

/// How long this process pauses before it asks a node again that has refused or failed.
struct Backoff {
    first: Duration,
    longest: Duration,
    /// Each pause is longer than the one before by this many quarters.
    factor: u32,
}

/// Another client may have the keys on the node. If its round has failed, it gives them back within some round trips. So the first
/// pauses are short.
const REPAIR_BACKOFF: Backoff =
    Backoff { first: Duration::from_millis(1), longest: Duration::from_millis(100), factor: 1 };
const RELEASE_BACKOFF: Backoff =
    Backoff { first: Duration::from_millis(100), longest: Duration::from_secs(1), factor: 4 };

/// The number of the first request to each node, which is for the lock.
pub(crate) const ACQUIRE_SEQ: u32 = 1;

/// What is wanted of the nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Target {
    /// They are to keep the keys.
    Held,
    /// Nothing. The lock is lost, and its keys expire, unless its holder releases them.
    Abandoned,
    /// They are to delete the keys. By then, the keys have expired in any case.
    Released { until: Instant },
}

/// What one node has promised. `Lock::tally` says which keys it has.
#[derive(Clone, Debug, Hash)]
pub(crate) struct Progress {
    /// The node keeps the keys until then. `None` if it has promised nothing.
    valid_until: Option<Instant>,
    /// The number of the request since which it has had them without a gap.
    held_since_seq: u32,
    /// The number of the last extension that it has confirmed.
    acked_seq: u32,
    /// The request that it has not answered yet.
    in_flight: Option<InFlight>,
    /// When it is asked next. `None` if there is nothing to ask for or the node is away.
    next_send_at: Option<Instant>,
    /// The last pause before a request. Zero once the node has confirmed what it was asked.
    backoff: Duration,
    /// The node may lack keys or tokens. It is sent all of them, and not only asked to extend the keys.
    needs_repair: bool,
    /// The node may keep the keys for longer than `taken_until`, because the lock was extended before its holder was done.
    must_shorten: bool,
    continuity: Continuity,
    /// The node has lost a key.
    pub(crate) lost_key: bool,
}

/// Whether a node's promise holds across its restarts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Continuity {
    /// The node has not restarted, or has restored the keys in time.
    Intact,
    /// The node has restarted, and has not confirmed since that it has the keys.
    Restoring {
        /// False if an ACL denies the mark. Then no process with these rights can leave it either.
        checks_mark: bool,
    },
    /// The node may have granted the keys to another client after its restart. It is asked for nothing, and does not count.
    Excluded {
        /// The number of the last request before that was known. Only a later extension proves that the lock has survived.
        after: u32,
    },
}

#[derive(Clone, Copy, Debug, Hash)]
struct InFlight {
    kind: RequestKind,
    at: Instant,
    /// Until when a "yes" promises the keys. `None` if the node cannot promise anything yet, since it has just restarted.
    until: Option<Instant>,
    is_extension: bool,
    is_shortening: bool,
    /// The request sets keys that the node lacks, so it needs what a grant needs, such as free memory.
    may_set_keys: bool,
}

/// How a node has become available again. It decides what the node may have lost meanwhile.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Comeback {
    /// The node was only slow, or its quarantine has ended. Its connection never broke, so it has all that it has confirmed.
    Resumed,
    /// There is a new connection. The server may have restarted unnoticed, for example if it hides its `run_id`.
    Reconnected,
    /// Another run of the server answers, or a promoted replica.
    Restarted,
}

/// What a node has said about a lock that is wanted.
pub(crate) struct ReplyEffect {
    /// The number of the request that it has answered.
    pub(crate) seq: u32,
    pub(crate) has_refused: bool,
    /// How long the pause is before it is asked again. Zero if it has promised all that it was asked for.
    pub(crate) backoff: Duration,
    pub(crate) has_lost_keys: bool,
}

impl Progress {
    /// Whether the node has said that it lacks keys or tokens.
    pub(crate) fn is_awaiting_repair(&self) -> bool {
        self.needs_repair && self.in_flight.is_none()
    }

    /// Since when this process has been waiting for an answer of the node.
    pub(crate) fn in_flight_since(&self) -> Option<Instant> {
        self.in_flight.map(|asked| asked.at)
    }

    fn schedule_retry(&mut self, context: &RedlockContext, Backoff { first, longest, factor: quarters }: Backoff) {
        let is_first = self.backoff.is_zero();
        let pause = if is_first { first.max(context.nodes.quorum_rtt()) } else { self.backoff * (4 + quarters) / 4 };
        self.backoff = pause.min(longest);
        self.next_send_at = Some(context.now + self.backoff);
    }
}

#[derive(Clone, Debug, Hash)]
pub(crate) struct ReplicatedLock {
    /// Its own slot, to which the nodes' answers are addressed.
    pub(crate) slot: SlotKey,
    /// No other lock ever has the same, so a request that arrives late cannot concern another one.
    id: LockId,
    pub(crate) keys: Keys,
    /// The key of the [`GrantMark`] for the prefix of these keys.
    mark_key: Arc<str>,
    /// Fencing tokens, the queue seat and whether the lock is shared, sent with requests.
    pub(crate) meta: RequestMeta,
    wish: Target,
    /// The nodes that may have the id. Those that have deleted the keys leave it.
    pub(super) maybe_held_on: NodeMask,
    /// The release of this lock is in the log.
    is_logged: bool,
    /// The keys that each node has, as far as it has said.
    pub(crate) tally: Tally,
    pub(crate) progress: Vec<Progress>,
    /// A quorum keeps the keys at least until then, whichever call of this process holds them.
    pub(crate) quorum_valid_until: Instant,
    /// The lock must stay taken until then, even if its holder is done earlier.
    pub(crate) keep_until: Option<Instant>,
    /// The number of the last request. The nodes name it in their answers.
    pub(crate) seq: u32,
    /// The number of the last extension, or 0 once the holder is done. A node that has not confirmed it is asked again.
    last_extension: u32,
    /// Whether the nodes were ever asked to extend the lock.
    was_extended: bool,
    /// For how long the nodes are to keep the keys, counted from a request.
    ttl: Duration,
    /// If this process dies, the nodes keep the keys until then, at most. An answer does not shorten this, since nodes never shorten a
    /// key's life.
    pub(crate) max_expiry: Instant,
}

// A call wants the lock: it asks the nodes one by one, and counts their votes in a round.

impl ReplicatedLock {
    /// No node has the lock yet.
    pub(crate) fn new(
        context: &mut RedlockContext,
        platform: &mut dyn Platform,
        keys: Keys,
        mark_key: Arc<str>,
        meta: RequestMeta,
        ttl: Duration,
    ) -> Self {
        Self {
            id: context.new_id(platform),
            slot: context.slots.allocate(None),
            keys,
            mark_key,
            meta,
            wish: Target::Held,
            maybe_held_on: NodeMask::default(),
            is_logged: false,
            tally: Tally::new(0, KeyMask::NONE),
            progress: Vec::new(),
            quorum_valid_until: Instant::ZERO,
            keep_until: None,
            seq: ACQUIRE_SEQ,
            last_extension: ACQUIRE_SEQ,
            was_extended: false,
            ttl,
            max_expiry: Instant::ZERO,
        }
    }

    /// Asks a node for the lock. Returns why it does not vote, if it does not.
    pub(crate) fn acquire(&mut self, context: &mut RedlockContext, node: usize) -> Option<NodeError> {
        let ttl_ms = context.config.server_ttl_ms(self.ttl);
        let command = if !self.maybe_held_on.contains(node) {
            Command::Acquire { ttl_ms }
        } else if self.seq > ACQUIRE_SEQ {
            // The node may have the keys from an earlier request, and lack only the new tokens.
            Command::RecordTokens { ttl_ms }
        } else {
            // It is asked for the same once more: it keeps the keys for longer, or gets them again.
            Command::Repair { ttl_ms }
        };
        let fault = context.try_send(node, self.slot, self.request_kind(), command, self.body());
        if fault.is_none() {
            self.maybe_held_on.insert(node);
        }
        self.max_expiry = context.now + self.ttl;
        fault
    }

    /// A quorum has granted the lock, after a request that was sent at that moment.
    pub(super) fn granted(
        &mut self,
        context: &mut RedlockContext,
        tally: Tally,
        (asked_at, until): (Instant, Instant),
    ) {
        (self.quorum_valid_until, self.last_extension) = (until, self.seq);
        let lacking = tally.nodes_to_repair();
        for (node, vote) in tally.votes().iter().enumerate() {
            let asked = InFlight {
                kind: self.request_kind(),
                at: asked_at,
                until: Some(until),
                is_extension: false,
                is_shortening: false,
                may_set_keys: true,
            };
            let mut promise = Progress {
                valid_until: (!vote.granted.is_empty()).then_some(until),
                in_flight: Some(asked).filter(|_| !vote.replied && self.maybe_held_on.contains(node)),
                needs_repair: lacking.contains(node),
                ..self.empty_progress()
            };
            if promise.needs_repair {
                promise.schedule_retry(context, REPAIR_BACKOFF);
            }
            self.progress.push(promise);
        }
        self.tally = tally;
    }

    fn empty_progress(&self) -> Progress {
        Progress {
            valid_until: None,
            held_since_seq: self.seq,
            acked_seq: self.seq,
            in_flight: None,
            next_send_at: None,
            backoff: Duration::ZERO,
            needs_repair: false,
            must_shorten: false,
            continuity: Continuity::Intact,
            lost_key: false,
        }
    }

    pub(crate) fn id(&self) -> LockId {
        self.id
    }

    /// The kind of the requests that the lock sends now.
    fn request_kind(&self) -> RequestKind {
        match self.wish {
            Target::Held | Target::Abandoned => RequestKind::Lock { seq: self.seq },
            Target::Released { .. } => RequestKind::Release,
        }
    }

    fn body(&self) -> RequestBody<'_> {
        RequestBody { keys: &self.keys, id: self.id, extra: self.meta }
    }
}

// From the grant on, each node is asked to keep the keys, and at the end to delete them.

impl ReplicatedLock {
    /// No call of this process wants the lock any more. The requests to delete it follow those that they undo.
    pub(crate) fn release(&mut self, context: &mut RedlockContext) {
        self.wish = Target::Released {
            until: context.now
                + context
                    .config
                    .max_key_lifetime(self.ttl.max(self.quorum_valid_until.saturating_duration_since(context.now))),
        };
        // Releases have no sequence number. Resetting it lets the model checker merge states that differ only in it.
        self.seq = 0;
        self.progress.resize(context.nodes.len(), self.empty_progress());
        for node in self.maybe_held_on.iter() {
            let promise = &mut self.progress[node];
            promise.in_flight = None;
            promise.next_send_at = Some(context.now);
            promise.backoff = Duration::ZERO;
        }
        self.send_due(context);
    }

    /// When the next node is due that has answered its last request, or the keys to delete have expired.
    pub(crate) fn timer(&self) -> Option<Instant> {
        let ready = self.progress.iter().filter(|promise| promise.in_flight.is_none());
        let due = earliest(ready.map(|promise| promise.next_send_at));
        match self.wish {
            Target::Released { until } if !self.maybe_held_on.is_empty() => earliest([due, Some(until)]),
            _ => due,
        }
    }

    /// Whether a node that can be reached may still lack the lock, or has not answered yet.
    pub(crate) fn has_pending_work(&self, context: &RedlockContext) -> bool {
        let is_open = |(node, promise): (usize, &Progress)| {
            (promise.in_flight.is_some() || promise.next_send_at.is_some()) && context.nodes.is_reachable(node)
        };
        self.progress.iter().enumerate().any(is_open)
    }

    /// Whether the node was asked for the lock by this request. Otherwise it was asked to extend it.
    pub(crate) fn is_setting_keys(&self, node: usize, kind: RequestKind) -> bool {
        self.progress[node].in_flight.is_some_and(|asked| asked.kind == kind && asked.may_set_keys)
    }

    /// The node is available again, so it gets at once whatever it has missed.
    ///
    /// A node that was only slow is not asked to verify its keys. With thousands of locks, those requests would make it slow again.
    pub(crate) fn on_node_ready(&mut self, context: &RedlockContext, node: usize, comeback: Comeback) {
        let has_all_keys = self.tally.votes().get(node).is_some_and(|vote| vote.granted == self.keys.mask());
        let promise = &mut self.progress[node];
        if comeback == Comeback::Restarted && promise.continuity == Continuity::Intact {
            promise.continuity = Continuity::Restoring { checks_mark: true };
        }
        promise.needs_repair |= comeback != Comeback::Resumed || !has_all_keys;

        let is_behind = promise.needs_repair || promise.must_shorten || promise.acked_seq < self.last_extension;
        if is_behind || self.wish != Target::Held {
            promise.next_send_at = Some(context.now);
        }
    }

    /// The nodes are to keep the keys for this ttl from now on. Returns the number of the extension.
    pub(crate) fn extend(&mut self, context: &RedlockContext, ttl: Duration) -> u32 {
        (self.last_extension, self.ttl) = (self.seq + 1, ttl);
        self.was_extended = true;
        self.progress.iter_mut().for_each(|promise| promise.next_send_at = Some(context.now));
        self.last_extension
    }

    /// Another call of this process has the lock. An extension that a node has not confirmed yet is only to last for this ttl.
    pub(crate) fn hand_over(&mut self, ttl: Duration) {
        self.ttl = ttl;
    }

    /// The lock is extended no more. The nodes are to keep the keys until `taken_until`, and no longer: this process may exit before it
    /// can delete them. Each node has one request at a time, so it shortens the keys only after it has answered a pending renewal.
    pub(crate) fn keep_until_ttl(&mut self, context: &RedlockContext, ttl: Duration) {
        debug_assert!(self.keep_until.is_some(), "only a lock with `keep_until` can be kept");
        let Some(keep_until) = self.keep_until else { return };

        self.last_extension = 0;
        let promised = self.quorum_valid_until + context.config.drift(ttl) + context.config.round_timeout(ttl);
        if keep_until > promised {
            for promise in &mut self.progress {
                promise.needs_repair = true;
                promise.next_send_at = Some(context.now);
            }
        }

        // Nobody relies on the lock any more, so this is the only place where promises get shorter.
        if self.was_extended {
            self.quorum_valid_until = self.quorum_valid_until.min(keep_until);
            for promise in &mut self.progress {
                promise.valid_until = promise.valid_until.map(|until| until.min(keep_until));
                if let Some(asked) = &mut promise.in_flight {
                    asked.until = asked.until.map(|until| until.min(keep_until));
                }
                promise.must_shorten = !matches!(promise.continuity, Continuity::Excluded { .. });
                promise.next_send_at = Some(context.now);
            }
        }
    }

    /// Whether a node that can be reached has yet to shorten the keys.
    pub(crate) fn is_shortening(&self, context: &RedlockContext) -> bool {
        let is_pending = |(node, promise): (usize, &Progress)| promise.must_shorten && context.nodes.is_reachable(node);
        self.progress.iter().enumerate().any(is_pending)
    }

    /// The lock is lost. The nodes are asked for nothing any more.
    pub(crate) fn abandon(&mut self) {
        self.wish = Target::Abandoned;
    }

    /// Asks each node that is due for what is wanted of it.
    pub(crate) fn send_due(&mut self, context: &mut RedlockContext) {
        let end =
            if self.last_extension == 0 { self.keep_until } else { self.keep_until.max(Some(self.quorum_valid_until)) };
        let left = end.map_or(Duration::ZERO, |end| end.saturating_duration_since(context.now));
        match self.wish {
            Target::Held if !left.is_zero() => self.seq += 1,
            Target::Released { until } if context.now < until => {}
            Target::Released { .. } => {
                // The keys have expired on all nodes.
                let nothing = self.empty_progress();
                self.progress.fill(nothing);
                return self.maybe_held_on = NodeMask::default();
            }
            Target::Held | Target::Abandoned => return,
        }
        for node in 0..self.progress.len() {
            if !is_due(self.progress[node].next_send_at, context.now) || self.progress[node].in_flight.is_some() {
                continue;
            }
            self.progress[node].next_send_at = None;
            let Some((command, until)) = self.next_request(context, node, left) else { continue };
            let until = until.filter(|_| context.nodes.may_extend(node, context.now));
            let is_shortening = matches!(command, Command::Shorten { .. });
            let may_set_keys = matches!(command, Command::Repair { .. });
            let is_extension = matches!(command, Command::Extend { .. }) || may_set_keys && self.awaits_extension(node);
            if is_extension {
                self.max_expiry = self.max_expiry.max(context.now + self.ttl);
            }
            let kind = self.request_kind();
            self.progress[node].in_flight =
                Some(InFlight { kind, at: context.now, until, is_extension, is_shortening, may_set_keys });
            self.maybe_held_on.insert(node);
            let mark = if may_set_keys { self.mark_to_check(context, node) } else { None };
            context.send_unless_marked(node, self.slot, kind, command, self.body(), mark);
        }
    }

    fn mark_to_check(&self, context: &RedlockContext, node: usize) -> Option<GrantMark> {
        if self.progress[node].continuity != (Continuity::Restoring { checks_mark: true }) {
            return None;
        }
        Some(GrantMark { key: self.mark_key.clone(), incarnation: context.nodes.incarnation(node)? })
    }

    /// Whether the lock is being restored on the node, at a time when the key of an earlier holder may still be in its way.
    pub(crate) fn is_restoring(&self, context: &RedlockContext, node: usize) -> bool {
        let is_checked = |promise: &Progress| promise.continuity == (Continuity::Restoring { checks_mark: true });
        self.progress.get(node).is_some_and(is_checked)
            && context.nodes.restore_end(node).is_some_and(|end| context.now < end)
    }

    /// Makes the next attempt to restore the keys now, on each node where one is only waiting for its pause to end.
    pub(crate) fn restore_now(&mut self, context: &mut RedlockContext) {
        let restoring: NodeMask = (0..self.progress.len()).filter(|node| self.is_restoring(context, *node)).collect();
        if !restoring.is_empty() {
            restoring.iter().for_each(|node| self.progress[node].next_send_at = Some(context.now));
            self.send_due(context);
        }
    }

    /// A quorum has confirmed the extension with this number, without the excluded nodes. So no other client has had the lock, and these
    /// nodes may get the keys like any node that lacks them.
    pub(crate) fn readmit_nodes(&mut self, context: &RedlockContext, extension: u32) {
        for promise in &mut self.progress {
            if matches!(promise.continuity, Continuity::Excluded { after } if after < extension) {
                promise.continuity = Continuity::Intact;
                promise.needs_repair = true;
                promise.next_send_at = Some(context.now);
            }
        }
    }

    /// What the node is asked for, and until when a "yes" promises the keys. `left`: how long the lock lasts.
    fn next_request(
        &self,
        context: &RedlockContext,
        node: usize,
        left: Duration,
    ) -> Option<(Command, Option<Instant>)> {
        let (config, promise, is_reachable) = (&context.config, &self.progress[node], context.nodes.is_reachable(node));
        match self.wish {
            // The first request goes to a node that is down, too, since it may have the key. Then a fault comes back.
            Target::Released { .. }
                if self.maybe_held_on.contains(node) && (is_reachable || promise.backoff.is_zero()) =>
            {
                Some((Command::Release, None))
            }
            Target::Held if matches!(promise.continuity, Continuity::Excluded { .. }) => None,
            Target::Held if is_reachable && promise.must_shorten && promise.continuity == Continuity::Intact => {
                Some((Command::Shorten { ttl_ms: config.outlasting_ms(left) }, Some(self.quorum_valid_until)))
            }
            Target::Held if is_reachable && promise.needs_repair => Some(self.repair(context, node, left)),
            Target::Held if is_reachable && self.last_extension != 0 => {
                let ttl_ms = config.server_ttl_ms(self.ttl);
                Some((Command::Extend { ttl_ms }, Some(context.now + config.validity(self.ttl))))
            }
            _ => None,
        }
    }

    /// The request that sets free keys again, and extends the others. The node still answers "no" for a key that it has just set.
    fn repair(&self, context: &RedlockContext, node: usize, left: Duration) -> (Command, Option<Instant>) {
        let config = &context.config;
        // The keys must outlast the lock by any clock, and also an extension that this node has confirmed but no quorum yet.
        let promised = self.progress[node].valid_until;
        let left = promised.map_or(left, |until| left.max(until.saturating_duration_since(context.now)));
        let mut ttl_ms = config.outlasting_ms(left);
        let mut until = self.quorum_valid_until;

        if self.awaits_extension(node) {
            ttl_ms = ttl_ms.max(config.server_ttl_ms(self.ttl));
            until = until.max(context.now + config.validity(self.ttl));
        }
        (Command::Repair { ttl_ms }, Some(until))
    }

    /// Whether the node has yet to confirm the last extension.
    fn awaits_extension(&self, node: usize) -> bool {
        self.progress[node].acked_seq < self.last_extension
    }

    /// A node has answered. Returns what has changed, if the lock is still wanted.
    pub(crate) fn on_reply(
        &mut self,
        context: &mut RedlockContext,
        node: usize,
        answer: &ReplyEnvelope,
    ) -> Option<ReplyEffect> {
        let promise = &mut self.progress[node];
        let asked = promise.in_flight.take_if(|asked| asked.kind == answer.request_id.kind)?;
        let (granted, refused, fault) = answer.reply.votes()?;
        let seq = match (self.wish, asked.kind) {
            (Target::Held, RequestKind::Lock { seq }) => seq,
            (Target::Released { .. }, _) => {
                self.answer_deletion(context, node, fault.is_none());
                return None;
            }
            (Target::Held | Target::Abandoned, _) => return None,
        };

        let all = self.keys.mask();
        let had = self.tally.votes()[node].granted;
        let has = match (promise.continuity, fault) {
            _ if matches!(answer.reply, Reply::Superseded { .. }) => {
                promise.continuity = Continuity::Excluded { after: self.seq };
                promise.must_shorten = false;
                KeyMask::NONE
            }
            // After a restart, a "no" means that the node had lost the keys, or has those of an earlier holder, whose release it
            // has missed. That holder soon repeats its release, and until then the mark shows that nobody else has been granted the
            // keys. After `restore_end`, or without a mark, the next "no" means that another process has them.
            (Continuity::Restoring { checks_mark }, None) => {
                let may_be_stale =
                    checks_mark && granted != all && context.nodes.restore_end(node).is_some_and(|end| asked.at < end);
                if !may_be_stale {
                    promise.continuity = Continuity::Intact;
                    // The deciding request must not wait, since the server will soon grant locks again.
                    promise.backoff = Duration::ZERO;
                }
                had | granted
            }
            (
                Continuity::Restoring { .. },
                Some(NodeError { kind: NodeErrorKind::NoPerm | NodeErrorKind::KeyDenied, .. }),
            ) => {
                promise.continuity = Continuity::Restoring { checks_mark: false };
                (had | granted) - refused
            }
            _ => (had | granted) - refused,
        };
        self.tally.record(node, has, all - has, fault.clone());
        if !(has - had).is_empty() {
            promise.held_since_seq = seq;
        }
        if fault.is_none() && asked.is_shortening {
            promise.must_shorten = false;
            promise.needs_repair |= granted != all;
        } else if fault.is_none() {
            promise.needs_repair = answer.reply.recorded() != all || asked.until.is_none();
        }
        // A promise covers the keys that the node has, which may be only some if other clients have left theirs there.
        if let Some(until) = asked.until.filter(|_| !granted.is_empty() && granted == has) {
            // A later request never shortens a key's life while the lock is held.
            promise.valid_until = promise.valid_until.max(Some(until));
            promise.acked_seq = if asked.is_extension { seq } else { promise.acked_seq };
        }
        if granted != all || asked.until.is_none() {
            promise.schedule_retry(context, REPAIR_BACKOFF);
            if matches!(promise.continuity, Continuity::Restoring { .. })
                && let Some(restore_end) = context.nodes.restore_end(node)
                && asked.at < restore_end
            {
                promise.next_send_at = earliest([promise.next_send_at, Some(restore_end.max(context.now))]);
            }
        } else {
            promise.backoff = Duration::ZERO;
            if promise.needs_repair || promise.must_shorten || promise.acked_seq < self.last_extension {
                promise.next_send_at = Some(context.now);
            }
        }
        let is_broken = !(had - has).is_empty();
        promise.lost_key |= is_broken;
        context.note_round_trip(node, asked.at);
        // After the end of the promise, the keys may simply have expired.
        let has_lost_keys = is_broken && promise.valid_until.is_some_and(|until| context.now < until);
        Some(ReplyEffect { seq, has_refused: !refused.is_empty(), backoff: promise.backoff, has_lost_keys })
    }

    /// Until when a quorum keeps each key. Only nodes count that have had them since before this request.
    ///
    /// The result is a lower bound, so it is the origin of the clock if some key has no quorum at all.
    pub(crate) fn quorum_expiry(&self, context: &RedlockContext, before: u32) -> Instant {
        let until = |key: usize| {
            let mut ends = [None; MAX_NODES];
            for (node, (promise, vote)) in self.progress.iter().zip(self.tally.votes()).enumerate() {
                if vote.granted.contains(key) && promise.held_since_seq < before && !context.nodes.is_duplicate(node) {
                    ends[node] = promise.valid_until;
                }
            }
            ends.sort_unstable();
            ends[MAX_NODES - context.quorum()]
        };
        (0..self.keys.len()).map(until).min().flatten().unwrap_or(Instant::ZERO)
    }

    /// Whether, for each key, a quorum has confirmed the extension with this number.
    pub(crate) fn is_extended(&self, context: &RedlockContext, seq: u32) -> bool {
        let has_quorum = |key: usize| {
            let has_confirmed = |node: &usize| {
                let has_key = self.tally.votes()[*node].granted.contains(key);
                has_key && self.progress[*node].acked_seq >= seq && !context.nodes.is_duplicate(*node)
            };
            (0..self.progress.len()).filter(has_confirmed).count() >= context.quorum()
        };
        (0..self.keys.len()).all(has_quorum)
    }
}

// The lock was given up.

impl ReplicatedLock {
    /// If the node is down, it is asked again when it comes back.
    fn answer_deletion(&mut self, context: &mut RedlockContext, node: usize, is_done: bool) {
        self.progress[node].schedule_retry(context, RELEASE_BACKOFF);
        if is_done {
            self.maybe_held_on.remove(node);
            self.log_release(context);
        }
        if is_done || !context.nodes.is_reachable(node) {
            self.progress[node].next_send_at = None;
        }
    }

    fn log_release(&mut self, context: &mut RedlockContext) {
        // The servers of the model checker restart empty, so repeats would only multiply its states.
        if cfg!(feature = "every-history") || self.is_logged {
            return;
        }
        if let Target::Released { until } = self.wish {
            self.is_logged = true;
            let released = Released { keys: self.keys.clone(), id: self.id, shared: self.meta.shared, expiry: until };
            context.release_log.push(context.now, released);
        }
    }

    /// Asks a node to record the tokens, even if another lock has the keys there.
    pub(crate) fn raise_fence(&self, context: &mut RedlockContext, node: usize) {
        context.send(node, self.slot, RequestKind::RaiseFence, Command::RaiseFence, self.body());
    }

    /// The nodes that were asked, and have not answered yet.
    pub(crate) fn nodes_in_flight(&self) -> NodeMask {
        (0..self.progress.len()).filter(|node| self.progress[*node].in_flight.is_some()).collect()
    }

    /// Whether the node was asked to delete the keys before. The first request may have done it.
    pub(crate) fn is_retry(&self, node: usize) -> bool {
        !self.progress[node].backoff.is_zero()
    }

    /// Whether no node can have the keys any more.
    pub(crate) fn is_released(&self) -> bool {
        self.maybe_held_on.is_empty()
    }
}
