//! The part of [`Acquisition`]'s state machine between two rounds: how long the call sleeps, and what wakes it.

use core::time::Duration;

use super::remote_wait::{HEAD_CHECK_INTERVAL, check_delay};
use super::{Acquisition, EXPIRY_JITTER, MIN_RETRY_DELAY, NextAction, Phase};
use crate::context::{CallContext, EngineContext};
use crate::debug_log::log_call;
use crate::mode::LockMode;
use crate::protocol::{QueueStatus, Reply};
use crate::queue::local::parse_permit_key;
use crate::redlock::tally::Tally;
use crate::sleep::{SleepTimer, SleepTimers};
use crate::time::{Instant, is_due};

/// A waiter refreshes its entry in a remote queue at least this often, in case the entry has been lost. Each refresh
/// also renews the queue, which expires after a minute.
const QUEUE_REFRESH_INTERVAL: Duration = Duration::from_secs(2);
/// A call that was notified of a permit beyond its limit enqueues itself again after this time.
const REENQUEUE_DELAY: Duration = Duration::from_millis(20);

/// How often a call has tried again.
#[derive(Clone, Copy, Debug, Default, Hash)]
pub(super) struct Retries {
    /// The rounds after the first that no notification caused. A [`RetryLimit`](crate::RetryLimit) counts them.
    unprompted_rounds: u32,
    /// How often it has polled, which determines its backoff. That is no part of a bid, because an heir may not live as
    /// long as the backoff of its predecessors.
    polls: u32,
}

impl Acquisition {
    /// The timers that can wake the call, including its deadline. Empty unless it sleeps.
    pub(super) fn sleep_timers(&self) -> SleepTimers {
        let Phase::Sleeping(timers) = self.phase else { return SleepTimers::default() };
        timers.with(SleepTimer::Deadline, self.effective_deadline())
    }

    /// Whether the call sleeps because the nodes have reported a holder, or waiters that come first.
    pub(crate) fn sleeps_behind_holder(&self) -> bool {
        let was_refused = self.failed_round().is_some_and(|round| round.outage.is_none() && round.tally.has_refusal());
        self.is_asleep() && !self.bid.remote.was_notified() && (was_refused || self.bid.remote.has_position())
    }

    /// Handles the timer that is due while the call sleeps.
    pub(super) fn wake(&mut self, context: &mut CallContext<'_>) -> NextAction {
        let Some(timer) = self.sleep_timers().due(context.now()) else { return NextAction::Wait(self.timer()) };

        // The pending membership sync may reveal a conflict, so the next round has to wait for it.
        if timer != SleepTimer::Deadline
            && context.common.membership.is_awaiting_records()
            && let Phase::Sleeping(timers) = &mut self.phase
        {
            timers.postpone_until(context.now() + MIN_RETRY_DELAY);
            return NextAction::Wait(self.timer());
        }

        log_call!(context.call, &self.params.keys, WokenByTimer(timer));
        match timer {
            SleepTimer::Deadline => self.try_final_round(context),
            SleepTimer::Poll => self.poll(context),
            SleepTimer::Expiry | SleepTimer::Retry | SleepTimer::QueueCheck | SleepTimer::Yield => {
                if self.bid.remote.should_only_check_queue(timer == SleepTimer::Expiry) {
                    self.poll_remote_queues(context)
                } else if self.bid.remote.was_notified() {
                    self.request_admission()
                } else {
                    self.retry(context)
                }
            }
        }
    }

    /// The regular poll. A waiter behind the head only refreshes its entry. The head runs a round instead, because the
    /// queue's node may be the only one that still has the key.
    fn poll(&mut self, context: &mut CallContext<'_>) -> NextAction {
        let has_heard_from_nodes = self.bid.round_number > 0 || self.bid.remote.has_position();
        if self.expects_notification() && has_heard_from_nodes && !self.bid.remote.is_head() {
            self.sleep(context);
            return self.poll_remote_queues(context);
        }

        self.retries.polls = self.retries.polls.saturating_add(1);
        // The hint names a permit that has yet to expire, and another permit may be free sooner.
        self.bid.permits.clear_hint();
        self.retry(context)
    }

    /// Adapts the wait that the call has inherited from one with the `previous_mode`.
    pub(super) fn take_over_wait(&mut self, context: &mut CallContext<'_>, previous_mode: LockMode) {
        context.common.local_queues.take_over_delegation(context.call, &self.queues);

        // This call's own backoff has yet to grow.
        if self.is_asleep() {
            let next_poll = self.next_poll(context);
            self.wake_by(SleepTimer::Poll, next_poll);
        }

        // A reader need not wait for the readers that were in the way of a writer.
        if self.params.mode.is_shared() && !previous_mode.is_shared() {
            self.release_intent(context.common);
            self.wake_by(SleepTimer::QueueCheck, context.now() + *HEAD_CHECK_INTERVAL.start());
        }
    }

    /// Makes a sleeping call poll by `at`, for the sake of a follower.
    pub(crate) fn poll_by(&mut self, at: Instant) -> NextAction {
        self.wake_by(SleepTimer::Poll, at);
        NextAction::Wait(self.timer())
    }

    /// Makes a timer of a sleeping call fire by `at`. Returns whether that is sooner than before.
    fn wake_by(&mut self, timer: SleepTimer, at: Instant) -> bool {
        let Phase::Sleeping(timers) = &mut self.phase else { return false };
        timers.fire_by(timer, at)
    }

    /// Schedules a retry for when the keys will have expired on a quorum, if that is known.
    pub(super) fn update_expiry(&mut self, context: &mut CallContext<'_>) {
        // A limited number of retries has to last for the whole wait. A holder that renews its lock would use them up
        // with expiries that never happen.
        if self.params.retry.limit.is_some() && !self.bid.remote.is_queued() {
            return;
        }

        let votes_needed = self.failed_rule().votes_needed(context.config());
        if let Some(free_at) = self.failed_tally().and_then(|tally| tally.free_at(votes_needed)) {
            let at = free_at + context.random_between(Duration::ZERO, EXPIRY_JITTER);
            if self.wake_by(SleepTimer::Expiry, at.max(context.now() + MIN_RETRY_DELAY)) {
                self.bid.permits.set_hint(self.queues.permit);
            }
        }
    }

    /// Whether the call may wait for another round. It must be a blocking call whose deadline has not passed, and must
    /// either have a retry left or be able to get a notification, since a round after a notification uses up no retry.
    pub(super) fn may_retry(&self, context: &EngineContext) -> bool {
        let can_get_round = self.rounds == 0 || self.retries_left() > 0 || self.may_be_notified(context);
        self.is_blocking() && !is_due(self.effective_deadline(), context.now()) && can_get_round
    }

    pub(super) fn may_be_notified(&self, context: &EngineContext) -> bool {
        self.contended && self.bid.remote.is_subscribed(context, &self.params.keys)
    }

    pub(super) fn retries_left(&self) -> u32 {
        self.params.retry.limit.map_or(u32::MAX, |limit| limit.count.saturating_sub(self.retries.unprompted_rounds))
    }

    /// Begins a round that no notification has caused, if the call may still retry.
    pub(super) fn retry(&mut self, context: &mut CallContext<'_>) -> NextAction {
        self.bid.permits.on_poll();
        if self.rounds == 0 {
            return self.request_admission();
        }

        // A waiter in a queue saves its last retry for the deadline.
        if self.bid.remote.is_queued() && self.retries_left() <= 1 {
            self.sleep(context);
            return self.poll_remote_queues(context);
        }
        if self.retries_left() == 0 {
            return self.fail_after_reading_holders(context.common);
        }

        self.retries.unprompted_rounds += u32::from(!self.polls_for_followers(context));
        self.request_admission()
    }

    /// Runs one last round at the deadline, which also provides current holders for the error. The call fails without
    /// that round if its timer is too late, for example because the process was paused.
    pub(super) fn try_final_round(&mut self, context: &mut CallContext<'_>) -> NextAction {
        let grace = context.config().round_timeout(self.params.ttl);
        let is_on_time = self.effective_deadline().is_none_or(|deadline| context.now() <= deadline + grace);
        let may_run_final_round = self.rounds == 0 || self.bid.remote.was_notified() || self.retries_left() > 0;
        if !is_on_time || !may_run_final_round || context.common.membership.is_awaiting_records() {
            return self.fail_after_reading_holders(context.common);
        }

        self.retries.unprompted_rounds += u32::from(self.rounds > 0 && !self.bid.remote.was_notified());
        self.request_admission()
    }

    /// Whether the call can rely on a notification, and so polls only to refresh its entry in the remote queue. A call
    /// with an intent lock cannot, because only a round shows whether shared holders remain, and renews that lock.
    pub(super) fn expects_notification(&self) -> bool {
        self.bid.remote.is_queued() && !self.bid.intent_lock.is_requested()
    }

    /// Puts the call to sleep until its next poll, and discards its other timers.
    pub(super) fn sleep(&mut self, context: &mut CallContext<'_>) -> NextAction {
        debug_assert!(self.is_blocking(), "a non-blocking call never sleeps");
        debug_assert!(self.bid.round.lock().is_none(), "a call does not sleep while its round is in flight");

        let poll = self.next_poll(context);
        self.phase = Phase::Sleeping(SleepTimers::default().with(SleepTimer::Poll, Some(poll)));
        NextAction::Wait(self.timer())
    }

    pub(super) fn sleep_and_log(&mut self, context: &mut CallContext<'_>) -> NextAction {
        let next = self.sleep(context);
        self.log_sleep(context);
        next
    }

    fn log_sleep(&self, context: &CallContext<'_>) {
        let limit = || self.timer().map_or(Duration::MAX, |at| at.saturating_duration_since(context.now()));
        log_call!(context.call, &self.params.keys, Sleeps { limit: limit(), is_queued: self.is_queued_remotely() });
    }

    /// When to poll next, which is never after the deadline. A call that has to poll backs off exponentially, whereas a
    /// call that only refreshes its queue entry uses a fixed interval. Either delay is drawn from the upper half of its
    /// nominal value ("equal jitter"), so that waiters do not poll in lockstep.
    fn next_poll(&self, context: &mut CallContext<'_>) -> Instant {
        let retry = &self.params.retry;
        let only_refreshes = self.expects_notification() || (self.bid.remote.is_queued() && self.retries_left() <= 1);
        let delay = if only_refreshes {
            (retry.delay_max * 2).min(QUEUE_REFRESH_INTERVAL)
        } else {
            retry.backoff(self.retries.polls)
        };
        let mut poll = context.now() + context.random_between(delay / 2, delay).max(MIN_RETRY_DELAY);

        // The last of a limited number of retries makes up for the time that jitter has taken off the others.
        if let Some(limit) = retry.limit
            && !self.bid.remote.is_queued()
            && self.retries_left() == 1
        {
            poll = poll.max(self.deadlines.began() + limit.total_delay);
        }

        let follower_delay = context.common.local_queues.follower_delay(context.call, &self.queues);
        if let Some(delay) = follower_delay.filter(|_| !only_refreshes) {
            poll = poll.min(context.now() + delay.max(MIN_RETRY_DELAY));
        }

        self.effective_deadline().map_or(poll, |deadline| poll.min(deadline))
    }

    /// Retries at once if the call has requested a taken permit, and its scan has found a better one.
    pub(super) fn retry_free_permit(
        &mut self,
        context: &mut CallContext<'_>,
        is_scan_complete: bool,
    ) -> Option<NextAction> {
        let has_picked = if self.is_blocking() {
            !is_due(self.effective_deadline(), context.now())
                && self.bid.permits.pick_between_polls(context, &self.queues)
        } else if self.needs_holder() {
            self.bid.permits.pick_untried(context, &self.queues)
        } else {
            self.bid.permits.pick_until_all_taken(context, &self.queues, is_scan_complete)
        };
        if !has_picked {
            return None;
        }
        if self.is_blocking() {
            self.share_scanned_permits(context.common);
        }

        self.deadlines.allow_another_round();
        Some(self.request_admission())
    }

    /// Wakes a sleeping call after `delay` at the latest.
    fn schedule_retry(&mut self, context: &mut CallContext<'_>, delay: Duration) -> NextAction {
        if self.is_asleep() && delay.is_zero() && !context.common.membership.is_awaiting_records() {
            return self.request_admission();
        }

        self.wake_by(SleepTimer::Retry, context.now() + delay.max(MIN_RETRY_DELAY));
        NextAction::Wait(self.timer())
    }

    /// Whether the call sleeps, and this node could not vote in its last round. In overtime, any node may be the one.
    pub(crate) fn lacks_vote_from(&self, node: usize) -> bool {
        let has_error = |tally: &Tally| tally.votes()[node].error.is_some();
        self.is_backing_off() || (self.is_asleep() && self.failed_tally().is_some_and(has_error))
    }

    /// A node that could not vote in the last round can vote now.
    pub(crate) fn on_node_may_vote(&mut self, context: &mut CallContext<'_>) -> NextAction {
        let can_win = context.nodes().voter_count() >= context.quorum();
        if !can_win {
            return NextAction::Wait(self.timer());
        }

        log_call!(context.call, &self.params.keys, WokenByNode);
        if self.is_backing_off() {
            return self.end_backoff(context);
        }
        self.schedule_retry(context, Duration::ZERO)
    }
}

// Waiting in the remote queues.

impl Acquisition {
    /// Enqueues the call in its remote queues, or refreshes its entries. Returns false if the call cannot be notified.
    pub(super) fn enqueue_remote(&mut self, context: &mut CallContext<'_>) -> bool {
        self.bid.remote.enqueue(
            context,
            &self.params,
            &self.queues,
            self.awaited_keys(context.common),
            self.bid.round_number,
        )
    }

    /// Enqueues a sleeping call that is eligible in its local queues. Until that is possible, the call polls.
    ///
    /// A call that is queued already keeps its timers. Otherwise a queue that keeps moving from node to node would put
    /// off its next round forever.
    pub(crate) fn await_notification(&mut self, context: &mut CallContext<'_>) -> NextAction {
        if !self.is_asleep() {
            return NextAction::Wait(self.timer());
        }

        let was_queued = self.bid.remote.is_queued();
        if !self.enqueue_remote(context) {
            let next_poll = self.next_poll(context);
            self.wake_by(SleepTimer::Poll, next_poll);
        } else if !was_queued {
            self.sleep(context);
        }
        self.log_sleep(context);
        NextAction::Wait(self.timer())
    }

    /// The call has been dequeued, because it was notified of a permit that it cannot use. It enqueues itself again
    /// only after a delay, since it would otherwise get the same notification at once.
    pub(crate) fn delay_enqueue(&mut self, context: &mut CallContext<'_>) -> NextAction {
        self.bid.remote.on_unusable_offer(context.common);
        if self.is_asleep() {
            self.wake_by(SleepTimer::QueueCheck, context.now() + REENQUEUE_DELAY);
            self.bid.remote.on_skipped();
        }
        NextAction::Wait(self.timer())
    }

    /// Has a sleeping call enqueue itself again, once its entry is no longer in danger of being removed unnoticed.
    fn refresh_doubtful_entry(&mut self, now: Instant) {
        let at = self.bid.remote.entry_in_doubt_until();
        if now < at {
            self.wake_by(SleepTimer::QueueCheck, at);
        }
    }

    /// A node has replied to the enqueue request that followed the given round.
    pub(crate) fn on_enqueued(
        &mut self,
        context: &mut CallContext<'_>,
        node: usize,
        round: u32,
        key_index: usize,
        reply: &Reply,
    ) -> NextAction {
        // Even a reply that the call no longer waits for counts towards its verdict.
        if let Reply::Enqueued(status) = reply {
            context.common.local_queues.note_free_permits(&self.queues, status.free_permits.len());
            if status.free_permits.is_empty() {
                self.note_queue_position(status.ahead, round);
            }
        }
        if round != self.bid.round_number || !self.is_asleep() {
            return NextAction::Wait(self.timer());
        }

        let Reply::Enqueued(status) = *reply else {
            self.bid.remote.on_enqueue_failed(context.common, node, reply);
            return self.schedule_retry(context, self.delay_without_queue(context.common));
        };
        context.common.record_enqueued(self.client);

        // The queue's node may have granted the key, if the votes were split or the holder's key is missing there.
        let had_granted = self.bid.round.tally().votes().get(node).is_some_and(|vote| vote.granted.contains(key_index));
        let Some((permit, share)) = self.divide_free_permits(context, status.free_permits, status.ahead) else {
            return self.wait_in_queue(context, status, had_granted);
        };
        // After such a grant, the other permits may be just as little free as that one was.
        if !had_granted && self.has_queue_on(context.common, node) {
            self.share_permits(context.common, share);
        }

        log_call!(context.call, &self.params.keys, WokenByFreeKey);
        self.bid.permits.set_hint(permit);
        let delay = self.bid.remote.on_key_free(context.common, node, key_index, had_granted);
        self.schedule_retry(context, delay)
    }

    /// How long a call that a queue has turned away waits for its next round.
    ///
    /// Before its first round, it knows of neither a holder nor an outage, and neither do the calls behind it. So it
    /// only lets its process finish yielding, like a call that has no queue to try.
    fn delay_without_queue(&self, context: &EngineContext) -> Duration {
        if self.bid.round_number > 0 {
            return *HEAD_CHECK_INTERVAL.end();
        }
        let yield_until = context.local_queues.time_slice(&self.queues).yield_until;
        yield_until.map_or(Duration::ZERO, |until| until.saturating_duration_since(context.now()))
    }

    /// The call is enqueued behind `ahead` waiters, and the key expires after `remaining` on the queue's node.
    fn wait_in_queue(
        &mut self,
        context: &mut CallContext<'_>,
        QueueStatus { ahead, remaining, will_notify, .. }: QueueStatus,
        had_granted: bool,
    ) -> NextAction {
        self.contended = true;
        self.bid.remote.set_position(ahead);

        // The node knows no expiry between two holders, or if the key has no TTL. The next holder probably has the same
        // TTL as this call.
        let has_no_known_expiry = remaining == Duration::MAX;
        let remaining = if has_no_known_expiry { self.params.ttl.max(*HEAD_CHECK_INTERVAL.end()) } else { remaining };
        let expiry = context.now() + remaining + self.bid.remote.stagger_delay(context, ahead);
        self.wake_by(SleepTimer::Expiry, expiry);

        if ahead == 0 && self.bid.round_number == 0 {
            // The node may still have the key of a process that has died, while it is free on a quorum.
            return self.schedule_retry(context, Duration::ZERO);
        }
        if ahead == 0
            && let Phase::Sleeping(timers) = &mut self.phase
        {
            // The head has just seen that the key is taken, so an earlier round or check would be in vain.
            *timers = timers.with(SleepTimer::Retry, None).with(SleepTimer::QueueCheck, None);
        }
        if let Some(delay) = check_delay(ahead, context.now().saturating_duration_since(self.bid.round.sent_at())) {
            let backoff = if will_notify { self.check_backoff(context.now()) } else { Duration::ZERO };
            self.wake_by(SleepTimer::QueueCheck, context.now() + delay.max(backoff));
        }
        self.refresh_doubtful_entry(context.now());

        // Unless this process has just passed the key on, the head may be a holder whose lock has expired.
        let granted_at = || context.common.local_queues.time_slice(&self.queues).granted_at.unwrap_or(Instant::ZERO);
        let is_stuck =
            has_no_known_expiry && context.now().saturating_duration_since(granted_at()) > *HEAD_CHECK_INTERVAL.end();
        // A grant to this call may have blocked the head, too. But a call for several keys may itself be the head for
        // some of them, and would notify itself endlessly.
        if (had_granted || is_stuck) && self.params.keys.single().is_some() {
            self.bid.remote.notify_heads(context.common, &self.params, &self.queues);
        }
        NextAction::Wait(self.timer())
    }

    /// How long the next check can wait behind a holder that notifies: for as long as the queue has been quiet, so that
    /// the checks thin out until only the regular polls are left.
    ///
    /// The key's expiry must still be known in time. The next holder probably has this call's arguments, so its key
    /// lasts for this call's TTL, unless `holdForTtl` shortens it.
    fn check_backoff(&self, now: Instant) -> Duration {
        if self.params.hold_for_ttl { Duration::ZERO } else { self.bid.remote.quiet_for(now).min(self.params.ttl) }
    }

    /// A node has notified the call that `key` is free, or has only shared holders. Returns `None` if that is the key
    /// of a permit beyond the call's limit.
    pub(crate) fn on_notified(&mut self, context: &mut CallContext<'_>, node: usize, key: &str) -> Option<NextAction> {
        let (base, permit) = parse_permit_key(key);
        if permit >= self.params.mode.permit_count() {
            return None;
        }
        if !self.is_asleep() {
            self.share_notified_permit(context.common, node, permit);
            return Some(NextAction::Wait(self.timer()));
        }

        log_call!(context.call, &self.params.keys, WokenByNotification);
        self.bid.permits.set_hint(permit);
        let key_index = self.params.keys.index_of(base).unwrap_or(0);
        let delay = self.bid.remote.on_notified(context.common, node, key_index);
        Some(if delay.is_zero() { self.request_admission() } else { self.schedule_retry(context, delay) })
    }

    /// Checks the remote queues without beginning a round, and refreshes the call's entries.
    pub(super) fn poll_remote_queues(&mut self, context: &mut CallContext<'_>) -> NextAction {
        self.bid.remote.begin_poll(context.common, &self.params, &self.queues);
        if let Phase::Sleeping(timers) = &mut self.phase {
            timers.keep_only_poll();
        }

        self.enqueue_remote(context);
        self.log_sleep(context);
        NextAction::Wait(self.timer())
    }
}
