//! How an [`Acquisition`] gives up: which error it ends with, and the report on each node that the error shows.

use alloc::borrow::Cow;
use core::time::Duration;

use super::{Acquisition, NextAction, Phase};
use crate::api::{AcquireFailure, FailureReport, LocalBlocker, VoteReport};
use crate::context::EngineContext;
use crate::keys::KeyMask;
use crate::nodes::round_rule::RoundRule;
use crate::prelude::*;
use crate::protocol::KeyState;
use crate::redlock::tally::{FailedRound, Tally, TallyEntry};
use crate::time::Instant;

impl Acquisition {
    /// Fails the call after [`NextAction::GiveUp`], with the call that was in its way and the `earlier_round` of
    /// another call for the same keys.
    pub(crate) fn fail_behind(
        &mut self,
        context: &EngineContext,
        blocker: Option<LocalBlocker>,
        earlier_round: Option<FailedRound>,
    ) -> NextAction {
        self.rounds = self.rounds.max(1);
        self.local_blocker = blocker;
        self.last_failed_round = earlier_round;
        self.fail(context)
    }

    /// Fails the call, but first waits for outstanding replies about the holders, so that the error can name them.
    pub(super) fn fail_after_reading_holders(&mut self, context: &EngineContext) -> NextAction {
        let deadline = self.round.sent_at() + context.config().round_timeout(self.params.ttl);
        if context.now() >= deadline || self.knows_holders(context) {
            return self.fail(context);
        }

        self.phase = Phase::ReadingHolders { deadline };
        NextAction::Wait(Some(deadline))
    }

    pub(super) fn fail(&self, context: &EngineContext) -> NextAction {
        NextAction::Failed(self.failure_kind(context))
    }

    /// A call that has waited for a local holder reports contention even if no quorum can vote, because that holder is
    /// what it has waited for.
    fn failure_kind(&self, context: &EngineContext) -> AcquireFailure {
        if self.local_blocker.as_ref().is_some_and(LocalBlocker::proves_holder) {
            return AcquireFailure::Contended;
        }
        if self.has_ticket() && self.round.is_ticket_gone() {
            return AcquireFailure::Contended;
        }
        if self.has_ticket() && self.failed_round().is_none() {
            return AcquireFailure::Unavailable;
        }

        let tally = self.tally_to_report(context);
        // A call with a ticket can fail without a refusal or a delay, if too many of its votes are for a free key.
        let is_ticket_in_doubt = self.has_ticket() && self.needs_all_nodes;
        let has_met_rival = self.contended || self.local_blocker.is_some() || tally.has_refusal() || is_ticket_in_doubt;
        match tally.failure_kind_by(self.failed_rule(), context.config()) {
            AcquireFailure::Contended if !has_met_rival => AcquireFailure::TimedOut,
            AcquireFailure::Contended if !self.has_verdict(context, &tally) => AcquireFailure::Undecided,
            failure => failure,
        }
    }

    pub(super) fn is_blocked_by_non_lock(&self, context: &EngineContext, tally: &Tally) -> bool {
        tally.is_blocked_by_non_lock(self.failed_rule().votes_needed(context.config()), self.needs_all_nodes)
    }

    pub(super) fn failed_rule(&self) -> RoundRule {
        self.failed_round().map_or(RoundRule::Normal, |round| round.rule)
    }

    /// The tally of the last failed round or, if there is none, a tally that only shows which nodes cannot vote.
    fn tally_to_report(&self, context: &EngineContext) -> Cow<'_, Tally> {
        match self.failed_tally() {
            Some(tally) => Cow::Borrowed(tally),
            // If young servers could have voted for a call with a ticket, it would have begun a round. So its error lists
            // them among the nodes that cannot vote.
            None => Cow::Owned(context.tally_of_errors(&self.keys, self.has_ticket())),
        }
    }

    /// The details for the error of a call that has failed.
    pub(crate) fn failure_report(&self, context: &EngineContext) -> FailureReport {
        let tally = self.tally_to_report(context);
        let config = context.config();
        let now = context.now();
        let is_unavailable = self.failure_kind(context) == AcquireFailure::Unavailable;
        let retry_at = if is_unavailable {
            context.nodes().quorum_expected_at(config, self.params.guarded_ttl(), now)
        } else {
            None
        };

        FailureReport {
            rounds: self.rounds,
            retry_after: retry_at.map(|at| at.saturating_duration_since(now)),
            wait_cause: retry_at.and_then(|_| context.nodes().wait_cause(config, self.params.guarded_ttl(), now)),
            is_connecting: is_unavailable && context.is_first_connect_pending(),
            local_blocker: self.local_blocker.clone(),
            is_not_a_lock: self.is_blocked_by_non_lock(context, &tally),
            has_young_voters: self.failed_rule() != RoundRule::Normal,
            votes: report_votes(&tally, now),
        }
    }
}

/// One report for each node, in the order of the configuration.
pub(crate) fn report_votes(tally: &Tally, now: Instant) -> Vec<VoteReport> {
    tally.votes().iter().map(|vote| report_vote(vote, tally.all_keys, now)).collect()
}

fn report_vote(vote: &TallyEntry, all_keys: KeyMask, now: Instant) -> VoteReport {
    if let Some(error) = &vote.error {
        return VoteReport::Error(error.clone());
    }
    if !vote.replied {
        return VoteReport::Pending;
    }
    if vote.granted == all_keys {
        return VoteReport::Granted;
    }

    // A refusal may concern several keys. The report names the first holder and the latest expiry. It points to the
    // first held key, unless a key contains something that is not a lock.
    let mut holder = None;
    let mut key = None;
    let mut remaining: Option<Duration> = None;
    let mut not_a_lock = None;
    if let Some((read_at, states)) = vote.holders.as_deref() {
        for (index, state) in states.iter().enumerate() {
            match state {
                KeyState::Held { value, remaining: remaining_when_read } => {
                    key = key.or(Some(index));
                    if holder.is_none() && !value.is_empty() {
                        holder = Some(value.clone());
                    }
                    let expiry = *read_at + *remaining_when_read;
                    remaining = remaining.max(Some(expiry.saturating_duration_since(now)));
                }
                KeyState::NotALock(reason) => {
                    key = Some(index);
                    not_a_lock = Some(*reason);
                }
                KeyState::Free | KeyState::Error(_) => {}
            }
        }
    }

    VoteReport::Refused { holder, key, remaining, not_a_lock }
}
