//! The part of [`Acquisition`]'s state machine for a call that needs a verdict, and retries until it has one.
//!
//! A refusal alone does not prove that anybody holds the lock. For example, three processes may each get the vote of
//! one node, and if `tryWithLock` skipped the work in all three, it would never be done. So such a call only reports
//! contention once a quorum names the same holder, and a call with a [`ticket`](super::ticket) once the ticket is gone.
//!
//! After any other failure, the call goes into [`Overtime`](crate::Overtime): it leaves all queues, and makes
//! non-blocking attempts with exponential backoff and full jitter.

use core::time::Duration;

use super::deadlines::Deadlines;
use super::{Acquisition, MIN_RETRY_DELAY, NextAction, Phase, Variations};
use crate::api::{AcquireFailure, AcquireParams};
use crate::config::RetryPolicy;
use crate::context::{CallContext, EngineContext};
use crate::nodes::mask::NodeMask;
use crate::redlock::tally::Tally;
use crate::time::Instant;

/// The longest delay between two attempts doubles from the first of these values to the second. The actual delay is
/// random, so that one of the competing calls soon has the nodes to itself.
const FIRST_BACKOFF: Duration = Duration::from_millis(4);
const MAX_BACKOFF: Duration = Duration::from_millis(200);

/// How far a call is into its overtime.
#[derive(Clone, Copy, Debug, Hash)]
pub(super) struct OvertimeProgress {
    began: Instant,
    /// Since when all attempts have found too few nodes available.
    outage_since: Option<Instant>,
    backoff: Duration,
}

impl Acquisition {
    /// Returns the acquisition that takes this one's place after its `failure`, or `None` if that ends the call.
    pub(crate) fn next_attempt(&self, context: &mut CallContext<'_>, failure: AcquireFailure) -> Option<Self> {
        let overtime = self.params.overtime?;
        let is_outage = match failure {
            AcquireFailure::Contended => return None,
            AcquireFailure::Unavailable => true,
            AcquireFailure::TimedOut | AcquireFailure::Undecided => false,
        };

        let now = context.now();
        let wait_end = self.wait_end_before_overtime(now);
        let first = OvertimeProgress { began: wait_end, outage_since: None, backoff: FIRST_BACKOFF };
        let mut progress = self.variations.overtime.unwrap_or(first);
        progress.outage_since = is_outage.then(|| progress.outage_since.unwrap_or(wait_end));

        let end = progress.began + overtime.undecided;
        let deadline = progress.outage_since.map_or(end, |since| end.min(since + overtime.outage));
        // An attempt that was cut short has counted on another one, even if it has taken long to read the holders.
        if now >= deadline && self.split_wait.cut_at().is_none() {
            return None;
        }

        let until = (now + context.random_between(MIN_RETRY_DELAY, progress.backoff)).min(deadline);
        progress.backoff = (2 * progress.backoff).min(MAX_BACKOFF);
        let params = AcquireParams { retry: RetryPolicy::NO_WAIT, ..self.params.clone() };
        Some(Self {
            phase: Phase::BackingOff { until },
            variations: Variations { overtime: Some(progress), ..Variations::default() },
            rounds: self.rounds,
            contended: self.contended,
            split_wait: self.split_wait.for_next_attempt(),
            ..Self::new(params, self.client, context.common)
        })
    }

    /// When the call's own wait has ended, if its present attempt ends `at` that time.
    fn wait_end_before_overtime(&self, at: Instant) -> Instant {
        if self.is_blocking() { at } else { self.deadlines.began() }
    }

    /// Whether the call gets another attempt if the present one ends `at` that time, without a verdict.
    pub(super) fn has_overtime_left(&self, at: Instant) -> bool {
        let began = self.variations.overtime.map_or(self.wait_end_before_overtime(at), |progress| progress.began);
        self.params.overtime.is_some_and(|overtime| at < began + overtime.undecided)
    }

    pub(super) fn is_backing_off(&self) -> bool {
        matches!(self.phase, Phase::BackingOff { .. })
    }

    pub(super) fn end_backoff(&mut self, context: &mut CallContext<'_>) -> NextAction {
        self.phase = Phase::QueuedLocally;
        self.deadlines = Deadlines::new(context.now(), Duration::ZERO, context.config().connect_timeout);
        self.start(context)
    }

    /// Whether the call may only report contention if a quorum names the holder.
    pub(super) fn needs_named_holder(&self) -> bool {
        self.params.overtime.is_some() && !self.has_ticket()
    }

    /// Whether the failed round with this `tally` shows that another attempt is pointless.
    pub(super) fn has_verdict(&self, context: &EngineContext, tally: &Tally) -> bool {
        if self.has_ticket() {
            return self.round.is_ticket_gone();
        }
        !self.needs_named_holder()
            || tally.quorum_names_holder(context.quorum())
            || self.is_blocked_by_non_lock(context, tally)
    }

    /// Whether the call asks this node for the holder even without a refusal. The node may be slow or quarantined, and
    /// still complete the quorum that names the holder.
    pub(super) fn is_witness(&self, context: &EngineContext, node: usize) -> bool {
        let tally = self.round.tally();
        let may_know_holder = tally.has_refusal() && tally.votes()[node].granted.is_empty();
        self.needs_named_holder() && !self.is_blocking() && may_know_holder && context.nodes().is_reachable(node)
    }

    /// The witnesses that have yet to reply, if the verdict depends on them.
    pub(super) fn awaited_witnesses(&self, context: &EngineContext, tally: &Tally) -> NodeMask {
        if self.has_verdict(context, tally) {
            return NodeMask::default();
        }
        tally.nodes(|vote| vote.holders.is_none()).iter().filter(|node| self.is_witness(context, *node)).collect()
    }

    /// If the nodes that have voted name no holder between them, the call waits for the other witnesses only as long as
    /// it would for their votes in a [split round](super::split_vote).
    pub(super) fn limit_wait_for_witnesses(&mut self, context: &EngineContext) {
        let Phase::ReadingHolders { since, deadline } = self.phase else { return };
        let Some(tally) = self.failed_tally() else { return };

        let awaited = self.awaited_witnesses(context, tally);
        if awaited.is_empty() || !tally.is_split(context.quorum()) || !tally.has_all_holder_reports() {
            return;
        }

        if let Some(deadline) = self.cut_short(context, awaited, since..deadline) {
            self.phase = Phase::ReadingHolders { since, deadline };
        }
    }
}
