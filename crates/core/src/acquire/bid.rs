//! The bid: what a process has under way for a key, and how it passes from one call to the next.
//!
//! The call that speaks for its process is the oldest, so under overload it is also the next to be cancelled. If its
//! round and its place in the remote queue ended with it, its successor would start afresh and be cancelled a moment
//! later. Once several calls arrive in each round trip, no round would ever end, and a free key would stand idle.
//!
//! So a bid belongs to its keys, and a call only carries it. A call that no longer needs its bid leaves it to an *heir*:
//! the call for the same keys that would begin a bid of its own next. `engine/inheritance.rs` finds that call. Without
//! an heir, the bid is withdrawn.
//!
//! The heir may want another mode or TTL than the round in flight has requested. That round still goes on, because the
//! heir may be cancelled too. If the round ends under a call that cannot use it, it is repeated on that call's terms.

use core::time::Duration;

use super::backfill::Backfill;
use super::fencing::TokenNegotiation;
use super::holders::HolderRead;
use super::intent::{IntentBypass, IntentLock};
use super::permit::PermitSearch;
use super::remote_wait::RemoteWait;
use super::scope::ScopeChoice;
use super::split_vote::SplitWait;
use super::{Acquisition, NextAction, Phase};
use crate::api::AcquireParams;
use crate::context::{CallContext, EngineContext};
use crate::debug_log::log_call;
use crate::id::ClientId;
use crate::keys::Keys;
use crate::mode::LockMode;
use crate::queue::sightings::CallNumber;
use crate::redlock::lease::QuorumLease;
use crate::redlock::round::Round;
use crate::redlock::tally::FailedRound;
use crate::slab::SlotId;
use crate::time::Instant;

/// The rounds of a process for some keys, and its place in their remote queues.
///
/// Each [`Acquisition`] has exactly one bid, which is empty for as long as the call waits in its local queues. An
/// inheritance swaps the bids of two calls.
#[derive(Clone, Debug, Hash)]
pub(crate) struct Bid {
    /// The id of the call that was created with this bid. It is part of the entries in the remote queues and of each
    /// request, so it stays the same whichever call carries the bid, and replies and notifications still find it.
    pub(crate) address: SlotId,
    /// How many rounds the bid has begun. Replies carry this number, and are ignored once it has changed.
    pub(crate) round_number: u32,
    /// What the round in flight has requested, if another call has begun it.
    pub(super) inherited_terms: Option<Terms>,
    /// The keys that the round requests. For a semaphore, this is the key of the chosen permit.
    pub(crate) keys: Keys,
    /// The current round, or the last one.
    pub(super) round: Round,
    /// The last call of this process that had begun by the time of that round.
    pub(super) last_call_before_round: CallNumber,
    /// The round is a wide one, or a membership conflict was seen during it, so one refusal defeats it. This stays set
    /// even if a node fails meanwhile, because that node's vote may still count.
    pub(super) needs_all_nodes: bool,
    /// The last failed round, which may be that of an earlier waiter in the local queue.
    pub(super) last_failed_round: Option<FailedRound>,
    /// `None` until the holders are read for the current round, or the last one.
    pub(super) holder_read: Option<HolderRead>,
    pub(super) split_wait: SplitWait,
    pub(super) remote: RemoteWait,
    /// A remote queue has reported that no key or permit is free for this bid.
    pub(super) was_queued_without_permit: bool,

    // Only the variations need the rest. `withLock` on a plain mutex can do without it.
    pub(super) permits: PermitSearch,
    pub(super) tokens: TokenNegotiation,
    pub(super) intent_lock: IntentLock,
    pub(super) intent_bypass: IntentBypass,
    pub(super) scope: ScopeChoice,
    /// `None` unless the call may wait for several keys.
    pub(super) backfill: Option<Backfill>,
}

impl Bid {
    pub(super) fn new(params: &AcquireParams, call: SlotId, client: ClientId, now: Instant) -> Self {
        Self {
            address: call,
            round_number: 0,
            inherited_terms: None,
            keys: params.keys.clone(),
            round: Round::default(),
            last_call_before_round: CallNumber::default(),
            needs_all_nodes: false,
            last_failed_round: None,
            holder_read: None,
            split_wait: SplitWait::default(),
            remote: RemoteWait::new(call, client, now),
            was_queued_without_permit: false,
            permits: PermitSearch::default(),
            tokens: TokenNegotiation::default(),
            intent_lock: IntentLock::default(),
            intent_bypass: IntentBypass::default(),
            scope: ScopeChoice::default(),
            backfill: Backfill::new(params, now),
        }
    }
}

/// The arguments of a call on which its round depends, apart from the keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) struct Terms {
    mode: LockMode,
    ttl: Duration,
    hold_for_ttl: bool,
}

impl Terms {
    fn of(&AcquireParams { mode, ttl, hold_for_ttl, .. }: &AcquireParams) -> Self {
        Self { mode, ttl, hold_for_ttl }
    }
}

impl Acquisition {
    /// Whether the call has a bid that another call could go on with.
    pub(crate) fn has_bid_under_way(&self, context: &EngineContext) -> bool {
        let is_under_way = match self.phase {
            Phase::AwaitingAdmission { .. } | Phase::Voting | Phase::Sleeping(_) | Phase::BackingOff { .. } => true,
            // A blocking call only reads them for its error, whereas others need them for their verdict.
            Phase::ReadingHolders { .. } => !self.is_blocking(),
            Phase::QueuedLocally
            | Phase::AwaitingConnection { .. }
            | Phase::Spectating
            | Phase::Granted { .. }
            | Phase::Suspended { .. } => false,
        };

        // The heir may have a shorter TTL, and must not give up because of this call's outage.
        is_under_way && !self.is_ttl_too_long(context)
    }

    /// Whether this call sends nothing so far, and could wait in the place of `other`.
    pub(crate) fn can_inherit_from(&self, other: &Self, context: &EngineContext) -> bool {
        let (mode, other_mode) = (self.params.mode, other.params.mode);

        matches!(self.phase, Phase::QueuedLocally | Phase::Spectating)
            && self.is_blocking() == other.is_blocking()
            && self.params.keys == other.params.keys
            && mode.permit_count() == other_mode.permit_count()
            && context.key_prefix(self.client) == context.key_prefix(other.client)
    }

    /// Goes on with the bid of `other`, which is left with this call's empty one.
    pub(crate) fn inherit(&mut self, context: &mut CallContext<'_>, other: &mut Self) -> NextAction {
        debug_assert!(self.can_inherit_from(other, context.common), "an heir must be able to use the bid");
        log_call!(context.call, &self.params.keys, InheritsBid);

        self.contended |= other.contended;
        // What the other call has seen may be from before this one began, unless they still wait in a queue for it.
        self.is_behind_others |=
            self.is_blocking() && other.bid.remote.has_position() && other.waits_for_busy_key(context.common);
        self.is_follower = false;

        core::mem::swap(&mut self.bid, &mut other.bid);
        self.phase = core::mem::replace(&mut other.phase, Phase::QueuedLocally);
        self.bid.remote.set_client(self.client);
        self.queues.permit = other.queues.permit;

        if matches!(self.phase, Phase::Voting) {
            self.bid.inherited_terms.get_or_insert(Terms::of(&other.params));
            self.bid.round.time_out_by(context.now() + context.config().round_timeout(self.params.ttl));
            context.common.local_queues.take_over_reservation(context.call, &self.queues);
        }
        if self.is_blocking() {
            self.discount_reclaim_period(context.common);
            self.take_over_wait(context, other.params.mode);
        } else {
            self.take_over_attempt(other);
        }
        NextAction::Wait(self.timer())
    }

    /// Whether the call can use the result of the round in flight. It can take a lock with another TTL under the
    /// conditions of a [handover](crate::held::LocalLease::can_hand_over_to).
    pub(super) fn can_use_round(&self, context: &EngineContext, is_granted: bool) -> bool {
        let own = Terms::of(&self.params);
        let Some(terms) = self.bid.inherited_terms.filter(|terms| *terms != own) else { return true };

        let validity = self.bid.round.valid_until(&context.redlock).saturating_duration_since(context.now());
        let suits_ttl = terms.ttl <= own.ttl && validity >= self.params.min_validity_of_used_lock();
        let suits_lock = suits_ttl && !terms.hold_for_ttl && !own.hold_for_ttl;

        // A refusal holds for any TTL, but a timeout only for that of the round.
        let is_refusal = !is_granted && self.was_refused();
        terms.mode == own.mode && if is_granted { suits_lock } else { is_refusal }
    }

    /// Gives the lease of an inherited round the TTL of this call, for which it is renewed.
    pub(super) fn adopt_lease(&mut self, context: &EngineContext, lease: &mut QuorumLease) {
        self.rounds = self.rounds.max(1);
        if lease.ttl() != self.params.ttl {
            lease.hand_over(&context.redlock, self.params.ttl);
        }
    }

    /// Replaces a round whose result the call cannot use by another. It is still the turn of its process.
    pub(super) fn repeat_round(&mut self, context: &mut CallContext<'_>) -> NextAction {
        self.abort_round(context.common);
        context.common.local_queues.unreserve_permit(context.call, &self.queues);

        self.bid.permits.set_hint(self.queues.permit);
        self.bid.remote.reopen_offer();
        self.deadlines.allow_another_round();
        self.request_admission()
    }
}
