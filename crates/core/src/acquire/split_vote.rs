//! How long an [`Acquisition`] waits for the last nodes, if a quorum has voted but does not agree.
//!
//! Suppose that two calls have each won one of three nodes, and the third node is frozen. Both rounds could wait for
//! their timeout, and their grants would block the key all that time, although the two healthy nodes are enough for
//! either call. So a split round is *cut short* after the [hedge delay](crate::Config::hedge_delay), and the call tries
//! again.
//!
//! But the refusal may also come from a stale key that stays for minutes, and the third node may only be slow. Then
//! nothing but its vote wins the lock. So a call waits in full in its last attempt, and also once it has been cutting
//! rounds short for as long as one full round would have taken.

use core::ops::Range;
use core::time::Duration;

use super::Acquisition;
use crate::context::EngineContext;
use crate::nodes::mask::NodeMask;
use crate::time::{Instant, is_due};

/// What a call remembers of the attempts that it has cut short.
#[derive(Clone, Copy, Debug, Default, Hash)]
pub(super) struct SplitWait {
    /// When the present attempt is cut short, or was.
    cut_at: Option<Instant>,
    /// Since when the call has been cutting one attempt after the other short.
    cutting_since: Option<Instant>,
}

impl SplitWait {
    pub(super) fn cut_at(self) -> Option<Instant> {
        self.cut_at
    }

    pub(super) fn is_cut_due(self, now: Instant) -> bool {
        is_due(self.cut_at, now)
    }

    /// The round has been decided after all, or another one begins.
    pub(super) fn cancel_cut(&mut self) {
        self.cut_at = None;
    }

    /// What the call remembers in its next attempt of [overtime](super::overtime).
    pub(super) fn for_next_attempt(self) -> Self {
        Self { cut_at: None, ..self }
    }

    /// The call goes to sleep after a round. Unless that was cut short, a later split vote has nothing to do with the
    /// earlier ones.
    pub(super) fn on_sleep(&mut self) {
        if self.cut_at.is_none() {
            self.cutting_since = None;
        }
    }
}

impl Acquisition {
    /// Sets the time at which the round in flight is cut short, if it has just turned out to be split.
    pub(super) fn limit_split_round(&mut self, context: &EngineContext) {
        let tally = self.bid.round.tally();
        if self.bid.split_wait.cut_at.is_none() && tally.is_split(context.quorum()) {
            let awaited = tally.nodes(|vote| !vote.replied);
            self.cut_short(context, awaited, self.bid.round.sent_at()..self.bid.round.timer());
        }
    }

    /// Decides, and returns, when to stop waiting for the `awaited` nodes, now that a quorum has replied. The `wait`
    /// runs from the requests to their timeout. Returns `None` if the call has to wait in full.
    ///
    /// The nodes get twice as long as the quorum has taken, so that a call is not cut short merely because all nodes
    /// are slow. They also get the hedge delay, unless they have used it up on earlier requests.
    pub(super) fn cut_short(
        &mut self,
        context: &EngineContext,
        awaited: NodeMask,
        wait: Range<Instant>,
    ) -> Option<Instant> {
        let (now, config) = (context.now(), context.config());
        let are_all_stragglers = (awaited - context.nodes().stragglers()).is_empty();
        let hedge_delay = if are_all_stragglers { Duration::ZERO } else { config.hedge_delay() };
        let cut_at = wait.start + hedge_delay.max(2 * now.saturating_duration_since(wait.start));

        let cutting_since = self.bid.split_wait.cutting_since.unwrap_or(now);
        let has_cut_for_long = now >= cutting_since + config.round_timeout(self.params.ttl);
        if cut_at >= wait.end || has_cut_for_long || !self.has_another_attempt(context, cut_at) {
            return None;
        }

        self.bid.split_wait = SplitWait { cut_at: Some(cut_at), cutting_since: Some(cutting_since) };
        Some(cut_at)
    }

    /// Whether the call is sure to try again if its present attempt fails `at` that time.
    fn has_another_attempt(&self, context: &EngineContext, at: Instant) -> bool {
        let may_retry = self.is_blocking() && self.retries_left() > 0 && !is_due(self.effective_deadline(), at);
        may_retry || self.has_overtime_left(context, at)
    }
}
