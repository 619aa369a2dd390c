//! What a lock tracks for each node.

use core::ops::Range;
use core::time::Duration;

use crate::keys::KeyMask;
use crate::protocol::{RequestKind, Vote};
use crate::redlock::context::RedlockContext;
use crate::time::Instant;

/// How far one node has followed the lock. Which keys the node has is recorded in [`tally`](super::ReplicatedLock::tally).
#[derive(Clone, Debug, Hash)]
pub(crate) struct Progress {
    /// The node's keys do not expire before then. `None` if it has acknowledged nothing.
    pub(super) valid_until: Option<Instant>,
    /// The request with which the node last gained a key. It has had its keys without a gap since then.
    pub(super) held_since_seq: u32,
    /// The latest extension that the node has acknowledged.
    pub(super) acked_seq: u32,
    pub(super) in_flight: Option<InFlight>,
    /// When the next request is due. `None` if there is nothing to send, or if the node is unreachable.
    pub(super) next_send_at: Option<Instant>,
    /// The latest delay before a retry. It is reset to zero when an extension or a repair succeeds in full.
    pub(super) backoff: Duration,
    /// While the node refuses every request: from the arrival of the first refusal to the sending of the latest
    /// request.
    pub(super) refusals: Option<Range<Instant>>,
    /// The node may lack keys or tokens, so it gets a repair instead of a plain extension.
    pub(super) needs_repair: bool,
    /// The keys may outlast `hold_until` on this node, because the lock was extended before its holder was done.
    pub(super) must_shorten: bool,
    pub(super) continuity: Continuity,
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
    pub(super) fn note_needs(&mut self, request: &InFlight, vote: &Vote, all_keys: KeyMask) {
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

    /// Notes whether the node has refused the request, and returns [`taken_for`](super::ReplyEffect::taken_for).
    ///
    /// A repair also reports a key as refused if it has just set that key. So a refusal only proves that somebody else
    /// had the key once the next request has been refused too.
    pub(super) fn note_refusal(&mut self, now: Instant, request: &InFlight, vote: &Vote) -> Duration {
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
    pub(super) fn acknowledge(&mut self, request: &InFlight, seq: u32) {
        let Some(valid_until) = request.valid_until else { return };

        // While the lock is held, a later request never shortens a key's life.
        self.valid_until = self.valid_until.max(Some(valid_until));
        if request.is_extension {
            self.acked_seq = seq;
        }
    }

    /// Whether the node needs another request, given the sequence number of the lock's latest extension.
    pub(super) fn is_behind(&self, extension_seq: Option<u32>) -> bool {
        self.needs_repair || self.must_shorten || self.lacks_extension(extension_seq)
    }

    pub(super) fn lacks_extension(&self, extension_seq: Option<u32>) -> bool {
        extension_seq.is_some_and(|seq| self.acked_seq < seq)
    }

    pub(super) fn is_excluded(&self) -> bool {
        matches!(self.continuity, Continuity::Excluded { .. })
    }

    /// Whether the keys are being restored with a check of the [`GrantMark`](crate::GrantMark).
    pub(super) fn checks_mark(&self) -> bool {
        self.continuity == Continuity::Restoring { checks_mark: true }
    }

    /// Increases the backoff and schedules the next request after it. Up to the policy's maximum, the first delay is at
    /// least the quorum's RTT.
    pub(super) fn schedule_retry(&mut self, context: &RedlockContext, policy: Backoff) {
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
pub(super) enum Continuity {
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
pub(super) struct InFlight {
    pub(super) kind: RequestKind,
    pub(super) sent_at: Instant,
    /// Until when the node counts if it grants the request. `None` for a release, and if the node has restarted too
    /// recently for its acknowledgements to count.
    pub(super) valid_until: Option<Instant>,
    pub(super) is_extension: bool,
    pub(super) is_shortening: bool,
}

/// The parameters of an exponential backoff.
#[derive(Clone, Copy)]
pub(super) struct Backoff {
    pub(super) initial: Duration,
    pub(super) max: Duration,
    /// Each delay exceeds the previous one by this many quarters, so 1 means a factor of 1.25, and 4 a factor of 2.
    pub(super) growth_quarters: u32,
}
