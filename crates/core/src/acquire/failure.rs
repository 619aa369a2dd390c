//! How an [`Acquisition`] gives up: which error it ends with, and the report on each node that the error shows.

use alloc::borrow::Cow;
use core::cmp::Reverse;
use core::time::Duration;

use super::overtime::round_trip;
use super::{Acquisition, NextAction, Phase};
use crate::api::{AcquireFailure, FailureReport, Holder, LocalBlocker, VoteReport};
use crate::config::Config;
use crate::context::EngineContext;
use crate::id::is_lock_value;
use crate::keys::KeyMask;
use crate::nodes::round_rule::RoundRule;
use crate::prelude::*;
use crate::protocol::{KeyState, NotALockReason};
use crate::redlock::tally::{FailedRound, Tally, TallyEntry};
use crate::time::{Instant, earliest};

/// Healthy nodes reply within this many round trips, plus an allowance for the scheduling on busy machines.
const NORMAL_SILENCE_ROUND_TRIPS: u32 = 3;
const SCHEDULING_ALLOWANCE: Duration = Duration::from_millis(40);

fn longest_normal_silence(context: &EngineContext) -> Duration {
    (NORMAL_SILENCE_ROUND_TRIPS * round_trip(context) + SCHEDULING_ALLOWANCE).min(context.config().hedge_delay())
}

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
        self.bid.last_failed_round = earlier_round;
        self.fail(context)
    }

    /// Whether the call `ahead` of this one is held up by a fault, and not by a rival.
    pub(crate) fn is_behind_failing_call(&self, ahead: &Acquisition, context: &EngineContext) -> bool {
        let has_found_outage = ahead.failed_round().is_some_and(|round| round.outage.is_some());
        has_found_outage || (!ahead.sleeps_behind_holder() && self.has_waited_in_silence(Some(ahead), context))
    }

    /// Whether too many nodes have left this process, or the round of the call `ahead`, without a reply for at least
    /// 90 % of this call's wait. A shorter silence proves nothing, because the call may have been waiting for a holder
    /// until then. For a call that can still find out in overtime, it must also be longer than healthy nodes take.
    fn has_waited_in_silence(&self, ahead: Option<&Acquisition>, context: &EngineContext) -> bool {
        let age = |since| context.now().saturating_duration_since(since);
        let min_silence = if self.lacks_holder(context) { longest_normal_silence(context) } else { Duration::ZERO };
        let min_silence = min_silence.max(age(self.deadlines.began()) * 9 / 10);
        let is_silent = |node: usize| {
            let round_began = ahead.and_then(|ahead| ahead.awaits_vote_since(node));
            let since = earliest([round_began, context.redlock.unanswered_since[node]]);
            since.is_some_and(|since| age(since) > min_silence)
        };
        let nodes = context.nodes();
        let is_ready = |node| nodes.grant_error(node, context.now()).is_none() && !nodes.is_connecting(node);
        let may_vote = |node: &usize| is_ready(*node) && !is_silent(*node);

        self.is_blocking() && (0..nodes.len()).filter(may_vote).count() < context.quorum()
    }

    /// When the round in flight began, unless this node has voted in it.
    fn awaits_vote_since(&self, node: usize) -> Option<Instant> {
        let is_awaited = matches!(self.phase, Phase::Voting) && !self.bid.round.tally().votes()[node].replied;
        is_awaited.then(|| self.bid.round.sent_at())
    }

    /// Fails the call, but first waits for outstanding replies about the holders, so that the error can name them.
    pub(super) fn fail_after_reading_holders(&mut self, context: &EngineContext) -> NextAction {
        let deadline = self.bid.round.sent_at() + context.config().round_timeout(self.params.ttl);
        if context.now() >= deadline || self.knows_holders(context) {
            return self.fail(context);
        }

        self.phase = Phase::ReadingHolders { since: context.now(), deadline };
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
        if self.has_ticket() && self.bid.round.is_ticket_gone() {
            return AcquireFailure::Contended;
        }
        if self.has_ticket() && self.failed_round().is_none() {
            return AcquireFailure::Unavailable;
        }

        let tally = self.tally_to_report(context);
        // A call with a ticket can fail without a refusal or a delay, if too many of its votes are for a free key.
        let is_ticket_in_doubt = self.has_ticket() && self.bid.needs_all_nodes;
        let was_behind_rival = match self.local_blocker {
            Some(LocalBlocker::FailingWaiter) => false,
            Some(_) => true,
            None => self.contended && !self.has_waited_in_silence(None, context),
        };
        let has_met_rival = was_behind_rival || tally.has_refusal() || is_ticket_in_doubt;
        match tally.failure_kind_by(self.failed_rule(), context.config()) {
            AcquireFailure::Contended if !has_met_rival => AcquireFailure::TimedOut,
            AcquireFailure::Contended if !self.has_verdict(context, &tally) => AcquireFailure::Undecided,
            failure => failure,
        }
    }

    /// Whether too few nodes can vote according to the votes that the call's error would list.
    pub(crate) fn reports_outage(&self, context: &EngineContext) -> bool {
        let tally = self.tally_to_report(context);
        tally.failure_kind_by(self.failed_rule(), context.config()) == AcquireFailure::Unavailable
    }

    pub(super) fn is_blocked_by_non_lock(&self, context: &EngineContext, tally: &Tally) -> bool {
        tally.is_blocked_by_non_lock(self.failed_rule().votes_needed(context.config()), self.bid.needs_all_nodes)
    }

    pub(super) fn failed_rule(&self) -> RoundRule {
        self.failed_round().map_or(RoundRule::Normal, |round| round.rule)
    }

    /// The tally of the last failed round or, if there is none, a tally that only shows which nodes cannot vote.
    fn tally_to_report(&self, context: &EngineContext) -> Cow<'_, Tally> {
        match self.failed_tally() {
            Some(tally) => Cow::Borrowed(tally),
            // If young servers could have voted for a call with a ticket, it would have begun a round. So its error
            // lists them among the nodes that cannot vote.
            None => Cow::Owned(context.tally_of_errors(&self.bid.keys, self.has_ticket())),
        }
    }

    /// The details for the error of a call that has failed in this way.
    pub(crate) fn failure_report(&self, context: &EngineContext, kind: AcquireFailure) -> FailureReport {
        let tally = self.tally_to_report(context);
        let config = context.config();
        let now = context.now();

        let mut votes = report_votes(&tally, now);
        if matches!(kind, AcquireFailure::Contended | AcquireFailure::Undecided) {
            votes.iter_mut().for_each(|vote| mark_long_lived_data(vote, config));
        }
        let holder = match &self.local_blocker {
            Some(LocalBlocker::Holder(holder)) => Some(holder.clone()),
            _ => find_most_named_holder(&votes),
        };

        let is_unavailable = kind == AcquireFailure::Unavailable;
        let retry_at = if is_unavailable {
            context.nodes().quorum_expected_at(config, self.params.guarded_ttl(), now)
        } else {
            None
        };

        FailureReport {
            keys: Some(self.params.keys.clone()),
            // A call that has begun no round may still report the votes on one that it has inherited.
            rounds: self.rounds.max(self.bid.round_number.min(1)),
            retry_after: retry_at.map(|at| at.saturating_duration_since(now)),
            wait_cause: retry_at.and_then(|_| context.nodes().wait_cause(config, self.params.guarded_ttl(), now)),
            is_connecting: is_unavailable && context.connectivity.is_first_connect_pending(&context.redlock),
            holder,
            local_blocker: self.local_blocker.clone(),
            is_not_a_lock: self.is_blocked_by_non_lock(context, &tally)
                || is_blocked_by_long_lived_data(&votes, config),
            has_young_voters: self.failed_rule() != RoundRule::Normal,
            votes,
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

/// The lock that most nodes have named. Among equals, it is that of the earliest node.
fn find_most_named_holder(votes: &[VoteReport]) -> Option<Holder> {
    let holders = || {
        votes.iter().filter_map(|vote| match vote {
            VoteReport::Refused { holder: Some(value), key, .. } if is_lock_value(value) => Some((value, *key)),
            _ => None,
        })
    };

    let (value, key) =
        holders().min_by_key(|(value, _)| Reverse(holders().filter(|(other, _)| other == value).count()))?;
    Some(Holder { value: value.clone(), key })
}

/// Reports a refusal as caused by an application's data, such as a cache entry, if it most likely is.
///
/// While a call waits, it takes every string with an expiry for some client's lock. Its report says otherwise only if
/// the value looks like data and also lives far longer than any lock may, because either sign alone could be a lock of
/// another library.
fn mark_long_lived_data(vote: &mut VoteReport, config: &Config) {
    if let VoteReport::Refused { holder: Some(value), key, remaining: Some(remaining), .. } = vote
        && *remaining > 2 * config.max_ttl
        && looks_like_data(value)
    {
        let not_a_lock = Some(NotALockReason::OutlivesMaxTtl);
        *vote = VoteReport::Refused { holder: None, key: *key, remaining: None, not_a_lock };
    }
}

/// Lock libraries write ids, sometimes with names. None that we know of writes quotes, brackets, control characters or
/// binary data.
fn looks_like_data(value: &str) -> bool {
    value.chars().any(|c| "\"{}[]<>".contains(c) || c.is_control() || c == char::REPLACEMENT_CHARACTER)
}

/// Whether some nodes have such data, and the other nodes that have voted are too few for a quorum.
fn is_blocked_by_long_lived_data(votes: &[VoteReport], config: &Config) -> bool {
    let has_data = |vote: &VoteReport| {
        matches!(vote, VoteReport::Refused { not_a_lock: Some(NotALockReason::OutlivesMaxTtl), .. })
    };
    let other_voters = votes.iter().filter(|vote| !has_data(vote) && !matches!(vote, VoteReport::Pending));

    votes.iter().any(has_data) && other_voters.count() < config.quorum
}

#[cfg(test)]
mod tests {
    use super::*;

    fn refused_by(value: &str) -> VoteReport {
        VoteReport::Refused { holder: Some(value.into()), key: Some(0), remaining: None, not_a_lock: None }
    }

    #[test]
    fn the_holder_is_the_lock_that_most_nodes_have_named() {
        let first = &*format!("{} orders@pod-7f9c:17", "a".repeat(32));
        let second = &*format!("{} ticket", "b".repeat(32));
        let data = "a customer record";

        for (values, expected) in [
            ([first, second, second], Some(second)),
            ([data, first, second], Some(first)),
            ([data, data, second], Some(second)),
            ([data, data, data], None),
        ] {
            let holder = find_most_named_holder(&values.map(refused_by));
            assert_eq!(holder.as_ref().map(|holder| &*holder.value), expected, "{values:?}");
        }
    }
}
