//! Applies the replies of the nodes to a lock.

use core::time::Duration;

use super::progress::{Continuity, InFlight};
use super::{REPAIR_BACKOFF, ReplicatedLock, Target};
use crate::error::NodeErrorKind;
use crate::keys::KeyMask;
use crate::protocol::{ReplyEnvelope, RequestKind, Vote};
use crate::redlock::context::RedlockContext;
use crate::time::earliest;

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

/// What a node's reply means for a held lock.
pub(crate) struct ReplyEffect {
    /// The sequence number of the request.
    pub(crate) seq: u32,
    /// For how long the node is known to have had a key under another id. Zero unless this reply is a refusal.
    pub(crate) taken_for: Duration,
    /// The node lacks a key that it had acknowledged, and that cannot have expired yet.
    pub(crate) has_lost_keys: bool,
}
