//! The part of [`Acquisition`]'s state machine for a call that may leave the waiting to another call of its process,
//! the *delegate*. `queue/local/delegation.rs` explains when it does.

use super::{Acquisition, NextAction, Phase};
use crate::RetryLimit;
use crate::context::{CallContext, EngineContext};
use crate::debug_log::log_call;

impl Acquisition {
    /// Returns `None` unless the call has to stay behind another call of its process.
    pub(super) fn stay_behind_local_call(&mut self, context: &mut CallContext<'_>) -> Option<NextAction> {
        if self.is_reader_behind_writer(context.common) {
            self.contended = true;
            return Some(NextAction::GiveUp);
        }
        self.follow_delegate(context)
    }

    /// After a refusal, the first call becomes the delegate and the others follow it. Returns `None` if the call
    /// has to continue by itself.
    pub(super) fn wait_behind_delegate(&mut self, context: &mut CallContext<'_>) -> Option<NextAction> {
        if !self.was_refused() || !self.may_retry(context.common) {
            return None;
        }
        context.common.local_queues.offer_delegate(context.call, &self.queues);
        self.follow_delegate(context)
    }

    /// Makes a waiter a follower if a delegate already waits for the key on behalf of this process. Returns `None` if
    /// the call has to continue by itself, or knows of a free permit.
    pub(super) fn follow_delegate(&mut self, context: &mut CallContext<'_>) -> Option<NextAction> {
        let call = context.call;
        let can_wait = self.deadlines.wait_end().is_some_and(|end| context.now() < end);
        let may_follow = !self.params.mode.is_exclusive() && can_wait && !self.claim_free_permit(context.common);
        let delay_max = self.params.retry.delay_max;
        if !may_follow || !context.common.local_queues.follow_delegate(call, &self.queues, delay_max) {
            return None;
        }

        log_call!(call, &self.params.keys, QueuedLocally);
        self.is_follower = true;
        self.bid.remote.forget_notification();
        self.contended = true;
        self.bid.last_failed_round = None;
        self.hasten_polling_delegate(context);
        self.phase = Phase::QueuedLocally;
        Some(NextAction::Wait(self.timer()))
    }

    /// A delegate that polls may have backed off for long, so it polls again within this call's first delay. A stream of
    /// new followers thus costs one poll for each such delay, however many they are.
    fn hasten_polling_delegate(&self, context: &mut CallContext<'_>) {
        if !self.may_be_notified(context.common)
            && let Some(delegate) = context.common.local_queues.delegate(&self.queues)
        {
            context.common.pending.hasten_poll(delegate, context.now() + self.params.retry.delay);
        }
    }

    /// Whether the call may be polling sooner than it would for itself. Such a poll must not use up one of its retries.
    pub(super) fn polls_for_followers(&self, context: &CallContext<'_>) -> bool {
        let is_early = |limit: RetryLimit| context.now() < self.deadlines.began() + limit.total_delay;
        self.params.retry.limit.is_some_and(is_early)
            && context.common.local_queues.follower_delay(context.call, &self.queues).is_some()
    }

    /// A writer that waits for local readers sends nothing, and so has no intent lock with which the nodes would turn
    /// new readers away. A blocking reader queues behind that writer, and a non-blocking one must give up.
    fn is_reader_behind_writer(&self, context: &EngineContext) -> bool {
        self.params.mode.is_shared()
            && !self.is_blocking()
            && context.local_queues.has_writer_behind_readers(&self.queues)
    }

    /// Returns whether the call skips the remote queue. A reader that starts without having become the delegate does
    /// so because the delegate has got the lock, after waiting in the remote queue on its behalf.
    pub(super) fn stop_following(&mut self, context: &CallContext<'_>) -> bool {
        let was_follower = core::mem::take(&mut self.is_follower);
        let skips_remote_queue = was_follower
            && self.params.mode.is_shared()
            && context.common.local_queues.delegate(&self.queues) != Some(context.call);
        if skips_remote_queue {
            self.bid.remote.inherit_notification();
        }
        skips_remote_queue
    }
}
