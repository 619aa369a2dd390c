//! A lock that a quorum has granted, and the deadline until which its holder may rely on it.
//!
//! This is a lease in the sense of Gray and Cheriton (1989): a right that ends by itself unless it is extended. The
//! [`held`](crate::held) module decides when to renew a lease and reports to the holder. This module only makes sure
//! that the deadline is safe.

use core::time::Duration;

use crate::api::LossReason;
use crate::protocol::{ReplyEnvelope, RequestMeta};
use crate::redlock::context::RedlockContext;
use crate::redlock::replication::{RecoveryKind, ReplicatedLock, ReplyEffect};
use crate::time::Instant;

/// A granted lock with its deadline.
///
/// A lease starts out *valid*, and stops being valid in one of three ways. It is *lost* if its deadline passes before a
/// quorum has acknowledged an extension, or if too many nodes lose its keys. It is *held for its ttl* if the holder is
/// done but the keys must stay until their TTL ends (`holdForTtl`). Or the holder releases it, which consumes the lease
/// through [`Self::into_lock`]. A lease that is lost or held for its ttl never becomes valid again, whatever replies
/// arrive.
///
/// The central invariant is that the deadline never exceeds [`ReplicatedLock::quorum_valid_until`], the time until
/// which a quorum is known to have the keys. Only a lease held for its ttl is exempt, because nobody relies on it.
#[derive(Clone, Debug, Hash)]
pub(crate) struct QuorumLease {
    lock: ReplicatedLock,
    /// The TTL of the current holder, as set by its acquire or its last manual extension.
    ttl: Duration,
    /// When the current holder got the lease, from a round or by handover.
    granted_at: Instant,
    /// The end of the holder's validity.
    deadline: Instant,
    /// The deadline that the grant or the latest extension has promised. It stays if nodes lose keys, because the holder
    /// may have begun a write on the strength of it.
    promised_until: Instant,
    lost: Option<LossReason>,
    extension: Option<PendingExtension>,
}

/// An extension that no quorum has acknowledged yet.
#[derive(Clone, Debug, Hash)]
struct PendingExtension {
    /// The sequence number of the extension's first requests. Retries have higher numbers, and count as well.
    seq: u32,
    ttl: Duration,
    sent_at: Instant,
    /// The holder has called `extend()` and waits for the result. Otherwise this is an automatic renewal.
    is_manual: bool,
}

/// The outcome of a successful extension.
pub(crate) struct Extended {
    /// The holder has called `extend()` and waits for the result.
    pub(crate) is_manual: bool,
    /// The extension was a renewal, and succeeded with less than a third of the TTL left.
    pub(crate) is_late: bool,
}

impl QuorumLease {
    pub(super) fn new(lock: ReplicatedLock, ttl: Duration, granted_at: Instant, deadline: Instant) -> Self {
        let lease = Self { lock, ttl, granted_at, deadline, promised_until: deadline, lost: None, extension: None };
        lease.assert_invariants();
        lease
    }

    /// Whether the holder may rely on the lock.
    pub(crate) fn is_valid(&self, now: Instant) -> bool {
        self.assert_invariants();
        self.lost.is_none() && !self.lock.is_held_for_ttl() && now < self.deadline
    }

    /// Gives read-only access to the lock. Releasing it requires ending the lease first, with [`Self::into_lock`].
    pub(crate) fn lock(&self) -> &ReplicatedLock {
        &self.lock
    }

    pub(crate) fn ttl(&self) -> Duration {
        self.ttl
    }

    pub(crate) fn granted_at(&self) -> Instant {
        self.granted_at
    }

    pub(crate) fn deadline(&self) -> Instant {
        self.assert_invariants();
        self.deadline
    }

    pub(crate) fn promised_until(&self) -> Instant {
        self.promised_until
    }

    pub(crate) fn lost(&self) -> Option<LossReason> {
        self.lost
    }

    /// See [`ReplicatedLock::send_due_requests`].
    pub(crate) fn send_due_requests(&mut self, context: &mut RedlockContext) {
        self.lock.send_due_requests(context);
    }

    /// See [`ReplicatedLock::on_node_available`].
    pub(crate) fn on_node_available(&mut self, context: &RedlockContext, node: usize, recovery_kind: RecoveryKind) {
        self.lock.on_node_available(context, node, recovery_kind);
    }

    /// Sets the time until which the keys must stay on the nodes, even if the holder is done earlier.
    pub(crate) fn set_hold_until(&mut self, hold_until: Option<Instant>) {
        self.lock.hold_until = hold_until;
    }

    pub(crate) fn meta_mut(&mut self) -> &mut RequestMeta {
        &mut self.lock.meta
    }

    /// Ends the holder's validity, but leaves the keys on the nodes until the time given to [`Self::set_hold_until`].
    pub(crate) fn hold_for_ttl(&mut self, context: &RedlockContext) {
        self.lock.hold_for_ttl(context, self.ttl);
        self.lock.shorten_to_hold(context);
    }

    /// Like [`Self::hold_for_ttl`], but the keys also stay for as long as the holder was promised.
    pub(crate) fn hold_for_ttl_and_validity(&mut self, context: &RedlockContext) {
        self.lock.hold_until = self.lock.hold_until.max(Some(self.promised_until));
        self.lock.hold_for_ttl(context, self.ttl);
    }

    /// Ends the lease, and returns the lock so that it can be released.
    ///
    /// The release will go to every reachable node, including those that never had the keys, because its result needs
    /// the replies of a quorum.
    pub(crate) fn into_lock(mut self, context: &RedlockContext) -> ReplicatedLock {
        self.lock.maybe_held_on |= (0..context.nodes.len()).filter(|node| context.nodes.is_reachable(*node)).collect();
        self.lock
    }

    /// Ends the validity for good.
    ///
    /// The keys stay on the nodes until they expire or the holder releases them, because the holder may not know of the
    /// loss yet, and may still be working.
    pub(crate) fn mark_lost(&mut self, reason: LossReason) {
        self.lost = Some(reason);
        self.lock.abandon();
    }

    /// Handles a node's reply. If the node has lost keys, the lease is shortened to what the remaining nodes cover, or
    /// lost if they are no quorum. Returns `None` if the lock ignores the reply.
    pub(crate) fn on_reply(
        &mut self,
        context: &mut RedlockContext,
        node: usize,
        envelope: &ReplyEnvelope,
    ) -> Option<ReplyEffect> {
        let effect = self.lock.on_reply(context, node, envelope)?;

        if effect.has_lost_keys && self.lost.is_none() && !self.lock.is_held_for_ttl() {
            // Nodes that were repaired since this request do not count. See rule 4 in `replication`.
            if self.lock.quorum_expiry(context, Some(effect.seq)) <= context.now {
                let is_revoked = envelope.reply.vote().is_some_and(|vote| vote.is_revoked);
                self.mark_lost(if is_revoked { LossReason::Revoked } else { LossReason::QuorumLost });
            } else {
                self.lock.quorum_valid_until = self.lock.quorum_expiry(context, None);
                self.deadline = self.deadline.min(self.lock.quorum_valid_until);
            }
        }

        Some(effect)
    }

    pub(crate) fn is_extending(&self) -> bool {
        self.extension.is_some()
    }

    /// Whether the holder waits for the result of `extend()`.
    pub(crate) fn has_manual_extension(&self) -> bool {
        self.extension.as_ref().is_some_and(|extension| extension.is_manual)
    }

    /// Begins an extension, which replaces any pending one. The next [`Self::send_due_requests`] sends its requests.
    pub(crate) fn extend(&mut self, context: &RedlockContext, ttl: Duration, is_manual: bool) {
        let seq = self.lock.extend(context, ttl);
        self.extension = Some(PendingExtension { seq, ttl, sent_at: context.now, is_manual });
    }

    /// Completes the pending extension and moves the deadline, if a quorum has acknowledged the extension. If the old
    /// deadline has passed by then, the lease is lost instead.
    pub(crate) fn check_extension(&mut self, context: &RedlockContext) -> Option<Extended> {
        let is_acked = |extension: &PendingExtension| self.lock.is_extended(context, extension.seq);
        if self.lost.is_some() || !self.extension.as_ref().is_some_and(is_acked) {
            return None;
        }
        if context.now >= self.deadline {
            self.mark_lost(LossReason::Expired);
            return None;
        }

        let extension = self.extension.take()?;
        self.lock.readmit_nodes(context, extension.seq);
        self.lock.quorum_valid_until = self.lock.quorum_expiry(context, None);
        if extension.is_manual {
            self.ttl = extension.ttl;
        }

        let is_renewal = !extension.is_manual && extension.sent_at >= self.granted_at;
        let is_late = is_renewal && self.deadline.saturating_duration_since(context.now) < self.ttl / 3;

        // If the extension began before a handover, the current holder's validity counts from its own grant.
        let valid_from = extension.sent_at.max(self.granted_at);
        self.deadline = self.lock.quorum_valid_until.min(valid_from + context.config.validity(self.ttl));
        self.promised_until = self.deadline;

        Some(Extended { is_manual: extension.is_manual, is_late })
    }

    /// Passes the lease to another call of this process, without any request. A pending extension continues, but no
    /// call waits for its result any more.
    pub(crate) fn hand_over(&mut self, context: &RedlockContext, ttl: Duration) {
        self.ttl = ttl;
        self.granted_at = context.now;
        self.lock.hand_over(ttl);
        self.deadline = self.lock.quorum_valid_until.min(context.now + context.config.validity(ttl));
        self.promised_until = self.deadline;

        if let Some(extension) = &mut self.extension {
            extension.is_manual = false;
        }
    }

    fn assert_invariants(&self) {
        debug_assert!(
            self.lock.is_held_for_ttl() || self.deadline <= self.lock.quorum_valid_until,
            "a lease's deadline must not exceed the quorum's validity"
        );
        debug_assert_eq!(self.lost.is_none(), self.lock.is_held(), "a lock is replicated until its lease is lost");
    }
}
