//! A lock that a quorum has granted, and until when its holder may rely on it.
//!
//! The deadline never passes what a quorum has promised. If no quorum confirms an extension in time, the lock is lost for good.

use core::time::Duration;

use crate::api::LossReason;
use crate::protocol::{Reply, ReplyEnvelope, RequestMeta};
use crate::redlock::context::RedlockContext;
use crate::redlock::replication::{Comeback, ReplicatedLock, ReplyEffect};
use crate::time::Instant;

/// An extension that no quorum has confirmed yet.
#[derive(Clone, Debug, Hash)]
struct Extension {
    /// The number of its first requests.
    seq: u32,
    ttl: Duration,
    sent_at: Instant,
    /// The user waits for it.
    is_manual: bool,
}

#[derive(Clone, Debug, Hash)]
pub(crate) struct QuorumLease {
    lock: ReplicatedLock,
    ttl: Duration,
    granted_at: Instant,
    /// The lock is valid until then. An extension moves this only when a quorum has confirmed it.
    deadline: Instant,
    lost: Option<LossReason>,
    /// The holder is done, and the keys stay taken for some time.
    is_kept: bool,
    extension: Option<Extension>,
}

/// An extension has succeeded.
pub(crate) struct Extended {
    /// The user has waited for it.
    pub(crate) is_manual: bool,
    /// It was a renewal, and less than a third of the ttl was left.
    pub(crate) is_late: bool,
}

impl QuorumLease {
    pub(super) fn new(lock: ReplicatedLock, ttl: Duration, granted_at: Instant, deadline: Instant) -> Self {
        Self { lock, ttl, granted_at, deadline, lost: None, is_kept: false, extension: None }
    }

    pub(crate) fn is_valid(&self, now: Instant) -> bool {
        self.lost.is_none() && !self.is_kept && now < self.deadline
    }

    /// The lock may be read, and its requests sent. To delete it, the holder has to give up first, see [`Hold::end`].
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
        self.deadline
    }

    pub(crate) fn lost(&self) -> Option<LossReason> {
        self.lost
    }

    /// Sends each node that is due its next request.
    pub(crate) fn send_due(&mut self, context: &mut RedlockContext) {
        self.lock.send_due(context);
    }

    pub(crate) fn on_node_ready(&mut self, context: &RedlockContext, node: usize, comeback: Comeback) {
        self.lock.on_node_ready(context, node, comeback);
    }

    /// Nobody else is to get the keys before that, even if the holder is done earlier.
    pub(crate) fn set_keep_until(&mut self, until: Option<Instant>) {
        self.lock.keep_until = until;
    }

    pub(crate) fn meta_mut(&mut self) -> &mut RequestMeta {
        &mut self.lock.meta
    }

    /// The holder is done, but the keys stay taken. Nobody may rely on the lock any more.
    pub(crate) fn keep_until_ttl(&mut self, context: &RedlockContext) {
        self.is_kept = true;
        self.lock.keep_until_ttl(context, self.ttl);
    }

    /// The holder is done. Only now can the nodes be asked to delete the keys. All that can be reached are asked, since the result of a
    /// release needs the answers of a quorum.
    pub(crate) fn into_lock(mut self, context: &RedlockContext) -> ReplicatedLock {
        self.lock.maybe_held_on |= (0..context.nodes.len()).filter(|node| context.nodes.is_reachable(*node)).collect();
        self.lock
    }

    /// Ends the lock for good: no later reply makes it valid again. The nodes keep the keys until these expire, or until the holder
    /// releases them: it may still be working, since it has not heard of the loss yet.
    pub(crate) fn mark_lost(&mut self, reason: LossReason) {
        self.lost = Some(reason);
        self.lock.abandon();
    }

    /// A node has answered. If it has lost keys, too few nodes may have them now.
    pub(crate) fn on_reply(
        &mut self,
        context: &mut RedlockContext,
        node: usize,
        answer: &ReplyEnvelope,
    ) -> Option<ReplyEffect> {
        let heard = self.lock.on_reply(context, node, answer)?;
        if heard.has_lost_keys && self.lost.is_none() && !self.is_kept {
            if self.lock.quorum_expiry(context, heard.seq) <= context.now {
                let is_revoked = matches!(answer.reply, Reply::Revoked { .. });
                self.mark_lost(if is_revoked { LossReason::Revoked } else { LossReason::QuorumLost });
            } else {
                self.lock.quorum_valid_until = self.lock.quorum_expiry(context, u32::MAX);
                self.deadline = self.deadline.min(self.lock.quorum_valid_until);
            }
        }
        Some(heard)
    }

    pub(crate) fn is_extending(&self) -> bool {
        self.extension.is_some()
    }

    /// Whether the user waits for an extension.
    pub(crate) fn has_manual_extension(&self) -> bool {
        self.extension.as_ref().is_some_and(|extension| extension.is_manual)
    }

    pub(crate) fn extend(&mut self, context: &RedlockContext, ttl: Duration, asked_for: bool) {
        let seq = self.lock.extend(context, ttl);
        self.extension = Some(Extension { seq, ttl, sent_at: context.now, is_manual: asked_for });
    }

    /// Ends an extension that a quorum has confirmed. After the deadline, that is too late.
    pub(crate) fn check_extension(&mut self, context: &RedlockContext) -> Option<Extended> {
        let is_confirmed = |extension: &Extension| self.lock.is_extended(context, extension.seq);
        if self.lost.is_some() || !self.extension.as_ref().is_some_and(is_confirmed) {
            return None;
        }
        if context.now >= self.deadline {
            self.mark_lost(LossReason::Expired);
            return None;
        }
        let extension = self.extension.take()?;
        self.lock.readmit_nodes(context, extension.seq);
        self.lock.quorum_valid_until = self.lock.quorum_expiry(context, u32::MAX);
        if extension.is_manual {
            self.ttl = extension.ttl;
        }
        let is_renewal = !extension.is_manual && extension.sent_at >= self.granted_at;
        let is_late = is_renewal && self.deadline.saturating_duration_since(context.now) < self.ttl / 3;
        // The nodes may have been asked for an earlier holder. Then this one's validity counts from its own grant.
        let since = extension.sent_at.max(self.granted_at);
        self.deadline = self.lock.quorum_valid_until.min(since + context.config.validity(self.ttl));
        Some(Extended { is_manual: extension.is_manual, is_late })
    }

    /// Another call of this process has the lock now. An extension under way goes on, but no call waits for its result.
    pub(crate) fn hand_over(&mut self, context: &RedlockContext, ttl: Duration) {
        (self.ttl, self.granted_at) = (ttl, context.now);
        self.lock.hand_over(ttl);
        self.deadline = self.lock.quorum_valid_until.min(context.now + context.config.validity(ttl));
        if let Some(extension) = &mut self.extension {
            extension.is_manual = false;
        }
    }
}
