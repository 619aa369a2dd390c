//! The part of [`Acquisition`]'s state machine for a call that has failed without a [`verdict`](super::verdict).
//!
//! Such a call goes into [`Overtime`]: it leaves all queues, and makes non-blocking attempts with
//! exponential backoff and full jitter, until it has the lock, a verdict, or no time left. For a call with a
//! [`ticket`](super::ticket), the verdict is that the ticket is gone.
//!
//! A lock that stays on too few nodes is no rival that a short backoff could outwit. The call then only looks again when
//! that can tell it something new, as the key's [sightings](crate::queue::sightings::Sightings::next_look_at) say.
//!
//! Attempts split each other's votes, so if each call retried by itself, a stream of them would jam the key. After a split
//! vote, the calls of a process therefore form a *group*, of which only the first, its *scout*, makes attempts. The
//! others are its *spectators*. `engine/overtime.rs` manages the groups.

use alloc::sync::Arc;
use core::time::Duration;

use super::deadlines::Deadlines;
use super::{Acquisition, MIN_RETRY_DELAY, NextAction, Phase};
use crate::api::{AcquireFailure, AcquireParams, LocalBlocker, Overtime};
use crate::config::RetryPolicy;
use crate::context::{CallContext, EngineContext};
use crate::debug_log::log_call;
use crate::mode::LockMode;
use crate::redlock::tally::FailedRound;
use crate::time::Instant;

/// The longest delay between two attempts doubles from the first of these values to the second. The actual delay is
/// random, so that one of the competing calls soon has the nodes to itself.
const FIRST_BACKOFF: Duration = Duration::from_millis(4);
const MAX_BACKOFF: Duration = Duration::from_millis(200);
/// Delays below the round trip would not set the competing calls apart, so the two are at least this many round trips.
const FIRST_BACKOFF_ROUND_TRIPS: u32 = 2;
const MAX_BACKOFF_ROUND_TRIPS: u32 = 4;
/// Among distant nodes, a second is too short to settle a split vote. The overtime then lasts for this many round trips,
/// up to a limit.
const OVERTIME_ROUND_TRIPS: u32 = 100;
const MAX_STRETCHED_OVERTIME: Duration = Duration::from_secs(5);

/// What the calls of a group have in common.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct GroupId {
    /// The key whose votes are split.
    pub(crate) key: Arc<str>,
    mode: LockMode,
    /// The binary logarithm of the round timeout. A scout with a much shorter TTL would miss votes that its spectators
    /// could wait for, but calls with arbitrary TTLs must still form few groups.
    timeout_class: u32,
}

impl GroupId {
    /// No group for this key is sorted before this id.
    pub(crate) fn first_for(key: Arc<str>) -> Self {
        Self { key, mode: LockMode::Exclusive, timeout_class: 0 }
    }
}

/// How far a call is into its overtime.
#[derive(Clone, Debug, Hash)]
pub(super) struct OvertimeProgress {
    began: Instant,
    /// Since when all attempts have found too few nodes available.
    outage_since: Option<Instant>,
    backoff: Duration,
    group: Option<GroupId>,
    /// How many attempts of other calls it has watched.
    watched_attempts: u32,
}

impl OvertimeProgress {
    fn new(began: Instant) -> Self {
        Self { began, outage_since: None, backoff: FIRST_BACKOFF, group: None, watched_attempts: 0 }
    }
}

/// How a group goes on if its scout ends without a verdict, so that the next does not start the backoff afresh.
#[derive(Clone, Copy)]
pub(crate) struct Pace {
    backoff: Duration,
    next_attempt_at: Option<Instant>,
}

/// What the spectators of a call learn from one of its attempts, beside the sightings.
pub(crate) struct Attempt {
    began: Instant,
    /// Its last round, if that has failed and was for the group's key alone.
    failed_round: Option<FailedRound>,
}

impl Acquisition {
    /// Returns the acquisition that takes this one's place after its `failure`, or `None` if that ends the call.
    pub(crate) fn next_attempt(&self, context: &mut CallContext<'_>, failure: AcquireFailure) -> Option<Self> {
        let overtime = self.params.overtime?;
        let is_outage = match failure {
            AcquireFailure::Contended => return None,
            // A waiter that has met no rival has had its time, and may have spent it behind too many other calls.
            AcquireFailure::TimedOut if self.is_plain_waiter() => return None,
            AcquireFailure::Unavailable => true,
            AcquireFailure::TimedOut | AcquireFailure::Undecided => false,
        };

        let now = context.now();
        let wait_end = self.wait_end_before_overtime(now);
        let mut progress = self.overtime.clone().unwrap_or(OvertimeProgress::new(wait_end));
        progress.outage_since = is_outage.then(|| progress.outage_since.unwrap_or(wait_end));
        let is_split = failure == AcquireFailure::Undecided && self.needs_holder();
        progress.group = is_split.then(|| self.contested_group(context.common));

        let end = progress.began + if is_split { split_overtime(context.common, overtime) } else { overtime.undecided };
        let deadline = progress.outage_since.map_or(end, |since| end.min(since + overtime.outage));
        // An attempt that was cut short has counted on another one, even if it has taken long to read the holders.
        let was_cut_short = self.bid.split_wait.cut_at().is_some();
        let awaits_lasting_lock = is_split && self.awaits_lasting_lock(context.common, end, self.deadlines.began());
        if now >= deadline && !was_cut_short && !awaits_lasting_lock {
            return None;
        }

        let params = AcquireParams { retry: RetryPolicy::NO_WAIT, ..self.params.clone() };
        let mut next = Self {
            overtime: Some(progress),
            rounds: self.rounds,
            contended: self.contended,
            ..Self::with_params(params, self.bid.address, self.client, context.common)
        };
        next.queues.number = self.queues.number;
        next.bid.round_number = self.bid.round_number;
        next.bid.split_wait = self.bid.split_wait.for_next_attempt();
        next.back_off(context, (!awaits_lasting_lock).then_some(deadline));
        Some(next)
    }

    /// Waits for the next attempt, which begins by the `deadline` at the latest.
    fn back_off(&mut self, context: &mut CallContext<'_>, deadline: Option<Instant>) {
        let Some(progress) = &mut self.overtime else { return };

        let round_trip = if progress.group.is_some() { round_trip(context.common) } else { Duration::ZERO };
        let backoff = progress.backoff.max(FIRST_BACKOFF_ROUND_TRIPS * round_trip);
        progress.backoff = (2 * backoff).min(MAX_BACKOFF.max(MAX_BACKOFF_ROUND_TRIPS * round_trip));

        let until = context.now() + context.random_between(MIN_RETRY_DELAY, backoff);
        let next_look_at = context.common.local_queues.next_look_at(&self.queues).filter(|_| self.group().is_some());
        let until = next_look_at.map_or(until, |at| at.max(until));
        self.phase = Phase::BackingOff { until: deadline.map_or(until, |deadline| deadline.min(until)) };
    }

    /// When the call's own wait has ended, if its present attempt ends `at` that time.
    fn wait_end_before_overtime(&self, at: Instant) -> Instant {
        self.deadlines.wait_end().map_or(self.deadlines.began(), |wait_end| wait_end.min(at))
    }

    /// When the overtime ends, if the present attempt ends in a split vote `at` that time.
    fn overtime_end(&self, context: &EngineContext, at: Instant) -> Option<Instant> {
        let progress = self.overtime.as_ref();
        let began = progress.map_or(self.wait_end_before_overtime(at), |progress| progress.began);
        let length =
            |overtime: Overtime| if self.has_ticket() { overtime.undecided } else { split_overtime(context, overtime) };
        self.params.overtime.map(|overtime| began + length(overtime))
    }

    /// When the overtime that the call is in ends, unless distant nodes stretch it.
    pub(super) fn planned_overtime_end(&self) -> Option<Instant> {
        Some(self.overtime.as_ref()?.began + self.params.overtime?.undecided)
    }

    /// Whether the call gets another attempt if the present one ends in a split vote `at` that time.
    pub(super) fn has_overtime_left(&self, context: &EngineContext, at: Instant) -> bool {
        let ends_with_wait = self.is_blocking() && !self.lacks_holder(context);
        !ends_with_wait && self.overtime_end(context, at).is_some_and(|end| at < end)
    }

    pub(crate) fn is_in_overtime(&self) -> bool {
        self.overtime.is_some()
    }

    pub(crate) fn is_backing_off(&self) -> bool {
        matches!(self.phase, Phase::BackingOff { .. })
    }

    pub(crate) fn end_backoff(&mut self, context: &mut CallContext<'_>) -> NextAction {
        self.phase = Phase::QueuedLocally;
        self.deadlines = Deadlines::new(context.now(), Duration::ZERO, context.config().connect_timeout);
        self.start(context)
    }
}

/// How long a round takes at present. The hedge delay limits this, since a longer one is more likely a stall than distance.
pub(super) fn round_trip(context: &EngineContext) -> Duration {
    let nodes = context.nodes();
    nodes.quorum_min_rtt().max(nodes.quorum_rtt()).min(context.config().hedge_delay())
}

/// For how long a call keeps trying while the votes are split.
fn split_overtime(context: &EngineContext, overtime: Overtime) -> Duration {
    overtime.undecided.max((OVERTIME_ROUND_TRIPS * round_trip(context)).min(MAX_STRETCHED_OVERTIME))
}

// Groups.

impl Acquisition {
    /// The group that the call is in.
    pub(crate) fn group(&self) -> Option<&GroupId> {
        self.overtime.as_ref()?.group.as_ref()
    }

    /// Returns the group that the call was in.
    pub(crate) fn leave_group(&mut self) -> Option<GroupId> {
        self.overtime.as_mut()?.group.take()
    }

    /// The group for the first key that has defeated the last round.
    fn contested_group(&self, context: &EngineContext) -> GroupId {
        let blocking_key = self.bid.round.tally().blocking_keys(context.quorum()).iter().next().unwrap_or(0);
        let key = self.params.keys.get(blocking_key);
        self.group_for(context, key)
    }

    fn group_for(&self, context: &EngineContext, key: Arc<str>) -> GroupId {
        let timeout_class = context.config().round_timeout(self.params.ttl).as_millis().max(1).ilog2();
        GroupId { key, mode: self.params.mode, timeout_class }
    }

    /// The group that a new call joins instead of making its first attempt, if that group exists. A call for several
    /// keys has none, because another of its keys may be plainly held.
    pub(crate) fn group_to_join(&self, context: &EngineContext) -> Option<GroupId> {
        let key = self.params.keys.single().filter(|_| self.needs_holder() && !self.is_blocking())?;
        Some(self.group_for(context, key.clone()))
    }

    /// Makes the call send nothing, and wait for the attempts of the scout of this `group`.
    pub(crate) fn spectate(&mut self, context: &mut CallContext<'_>, group: GroupId) -> NextAction {
        log_call!(context.call, &self.params.keys, Spectates);

        let began = self.deadlines.began();
        self.overtime.get_or_insert(OvertimeProgress::new(began)).group = Some(group);
        self.contended = true;
        self.phase = Phase::Spectating;
        NextAction::Wait(self.timer())
    }

    /// Describes the attempt that has just ended, for the call's spectators.
    pub(crate) fn describe_attempt(&self) -> Attempt {
        let failed_round = self.failed_round().filter(|_| self.params.keys.single().is_some()).cloned();
        Attempt { began: self.deadlines.began(), failed_round }
    }

    /// How a spectator ends after an attempt that has left the votes split, or has not, or `None` if it goes on.
    pub(crate) fn judge_by(
        &self,
        context: &EngineContext,
        attempt: &Attempt,
        is_split: bool,
    ) -> Option<AcquireFailure> {
        if !self.lacks_holder(context) {
            return Some(AcquireFailure::Contended);
        }

        let end = self.overtime_end(context, context.now()).filter(|_| is_split)?;
        let is_over = context.now() >= end && !self.awaits_lasting_lock(context, end, attempt.began);
        is_over.then_some(AcquireFailure::Undecided)
    }

    pub(crate) fn count_watched_attempt(&mut self) {
        if let Some(progress) = &mut self.overtime {
            progress.watched_attempts += 1;
        }
    }

    /// Gives a spectator that is about to fail the details for its error: a local `blocker`, or the votes on the `attempt`.
    pub(crate) fn adopt_report(&mut self, blocker: Option<LocalBlocker>, attempt: &Attempt) {
        self.rounds += 1 + self.overtime.as_ref().map_or(0, |progress| progress.watched_attempts);
        self.bid.last_failed_round = attempt.failed_round.clone().filter(|_| self.params.keys.single().is_some());
        self.local_blocker = blocker.or(self.bid.last_failed_round.is_none().then_some(LocalBlocker::Waiter));
    }

    pub(crate) fn pace(&self) -> Pace {
        let backoff = self.overtime.as_ref().map_or(FIRST_BACKOFF, |progress| progress.backoff);
        Pace { backoff, next_attempt_at: self.timer().filter(|_| self.is_backing_off()) }
    }

    /// Goes on with the attempt and the backoff of the `scout` whose bid this spectator has inherited.
    pub(super) fn take_over_attempt(&mut self, scout: &Self) {
        self.deadlines = scout.deadlines.clone();
        if let Some(progress) = &mut self.overtime {
            progress.backoff = scout.pace().backoff;
        }
    }

    /// Makes a spectator the scout of its group, which goes on at the `pace` of the previous one.
    pub(crate) fn become_scout(&mut self, context: &mut CallContext<'_>, pace: Pace) -> NextAction {
        if let Some(progress) = &mut self.overtime {
            progress.backoff = pace.backoff;
        }

        match pace.next_attempt_at {
            Some(until) => self.phase = Phase::BackingOff { until },
            None => self.back_off(context, None),
        }
        NextAction::Wait(self.timer())
    }
}
