//! How an [`Acquisition`] notices an outage while it waits for [admission](crate::queue::admission).
//!
//! If nodes are down, rounds are lost at once, so every waiting call soon has a round of its own. But nodes may also be
//! up, and yet too slow for a lock with a short TTL. Each round then fills its place in a small window until it times
//! out, and most calls never get one. So they go by the rounds of other calls, and give up when they would have with
//! their own.

use core::time::Duration;

use super::{Acquisition, NextAction, Phase};
use crate::api::AcquireFailure;
use crate::config::timing::MAX_ROUND_DURATION;
use crate::context::EngineContext;
use crate::error::{NodeError, NodeErrorKind};
use crate::keys::KeyMask;
use crate::nodes::outage::{Outage, TimedOutRound};
use crate::nodes::round_rule::RoundRule;
use crate::redlock::tally::{FailedRound, TallyEntry};
use crate::time::is_due;

impl Acquisition {
    pub(super) fn request_admission(&mut self) -> NextAction {
        let outage_check_at = self.deadlines.began() + self.outage_wait_for_admission();
        self.phase = Phase::AwaitingAdmission { outage_check_at };
        NextAction::StartRound
    }

    /// Handles the timer of a call that still waits for admission.
    pub(super) fn on_admission_timer(&mut self, context: &EngineContext) -> NextAction {
        let now = context.now();
        let is_wait_over = is_due(self.deadlines.overall(), now);
        let evidence = self.find_evidence_of_outage(context);

        // An outage that has not been seen yet cannot have begun much earlier than now.
        let outage_since = evidence.as_ref().and_then(|round| round.outage).map_or(now, |outage| outage.since);
        let outage_check_at = outage_since.max(self.deadlines.began()) + self.outage_wait_for_admission();
        if !is_wait_over && now < outage_check_at {
            self.phase = Phase::AwaitingAdmission { outage_check_at };
            return NextAction::Wait(self.timer());
        }

        match evidence {
            Some(round) => self.fail_behind(context, None, Some(round)),
            None if self.rounds == 0 => NextAction::GiveUp,
            None => self.fail(context),
        }
    }

    /// A call that does not wait for an outage to end still waits for about as long as a round of its own could take.
    fn outage_wait_for_admission(&self) -> Duration {
        self.params.retry.outage_wait.max(MAX_ROUND_DURATION)
    }

    /// Lets other calls know if the round that has just failed in this `outage` has timed out.
    pub(super) fn share_timeout(&self, context: &mut EngineContext, outage: Outage) {
        if !self.bid.round.is_timed_out(context.now()) {
            return;
        }

        let timeout = context.config().round_timeout(self.params.ttl);
        let is_late = |vote: &TallyEntry| vote.error.as_ref().is_some_and(|error| error.kind == NodeErrorKind::Timeout);
        let late_nodes = self.bid.round.tally().nodes(is_late);
        context.connectivity.recent_timeout.record(TimedOutRound {
            timeout,
            late_nodes,
            rule: self.bid.round.rule(),
            outage,
        });
    }

    /// How this call's round would fail, judging by another that had at least as much time. It leaves out all votes and
    /// errors that may concern only the other call's keys.
    fn find_evidence_of_outage(&self, context: &EngineContext) -> Option<FailedRound> {
        let timeout = context.config().round_timeout(self.params.ttl);
        let TimedOutRound { late_nodes, rule, outage, .. } =
            context.connectivity.recent_timeout.find(timeout, context.now())?;

        let mut tally = context.tally_of_errors(&self.bid.keys, rule == RoundRule::Normal);
        for node in late_nodes.iter() {
            tally.record(node, KeyMask::NONE, KeyMask::NONE, Some(NodeError::timeout()));
        }

        let is_outage = tally.failure_kind_by(rule, context.config()) == AcquireFailure::Unavailable;
        is_outage.then_some(FailedRound { tally, rule, outage: Some(outage) })
    }
}
