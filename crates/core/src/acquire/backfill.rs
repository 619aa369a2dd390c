//! Backfilling, which keeps a call for several keys from starving, and from holding up keys that it cannot use yet.
//!
//! A cart for a book and a pen may never find both free at the same moment, so it has to keep one while it waits for
//! the other. But a cart that waits long for the book must not stop the sale of the pen. Some idle time is therefore
//! the price of fairness, and this module limits it. Batch schedulers face the same choice when a large job waits, and
//! call it backfilling if small jobs may use the idle processors meanwhile.
//!
//! 1. During its *priority period*, the call keeps what it has reached: its position in all local queues and, on the
//!    nodes, the keys that sort before the one for which it waits. It waits only for a later key than those it keeps,
//!    so calls cannot deadlock. The first such period lasts [`FIRST_PERIOD`].
//! 2. After that, it gives those keys back, and stays only in the queues of the keys that block it. It leaves each of
//!    these when it reaches the head, and later calls pass it there.
//! 3. Once none of the remaining keys blocks it, it returns to its old position in all queues, for a longer period.
//!
//! The periods grow until one outlasts the holders in between, so the call gets its keys if its wait is long enough.
//! Kept keys only keep rivals out: the call gets its lock from an ordinary round for all its keys.

use core::time::Duration;

use super::{Acquisition, Phase};
use crate::api::AcquireParams;
use crate::context::{CallContext, EngineContext};
use crate::keys::KeyMask;
use crate::prelude::*;
use crate::redlock::replication::ReplicatedLock;
use crate::redlock::tally::VoteResult;
use crate::slab::SlotId;
use crate::time::{Instant, earliest};

const FIRST_PERIOD: Duration = Duration::from_millis(100);
/// By this factor each priority period is longer than the last. One that is too short costs the call another holder's
/// time, so the periods have to reach the time of a slow request soon.
const PERIOD_GROWTH: u32 = 4;

/// The state of a waiter for several keys. Its `QueueHandle` knows which queues it has left.
#[derive(Clone, Debug, Hash)]
pub(super) struct Backfill {
    period_length: Duration,
    period_end: Instant,
    /// The index of the key for which the call waits on the nodes, if its last round was refused.
    awaited_key: Option<usize>,
    /// The part of the last round's lock that has not been released.
    kept: Option<Box<ReplicatedLock>>,
}

impl Backfill {
    pub(super) fn new(params: &AcquireParams, now: Instant) -> Option<Self> {
        let waits_for_several_keys = !params.retry.wait.is_zero() && params.keys.single().is_none();
        waits_for_several_keys.then(|| Self {
            period_length: FIRST_PERIOD,
            period_end: now + FIRST_PERIOD,
            awaited_key: None,
            kept: None,
        })
    }
}

impl Acquisition {
    /// Whether the call has several keys, and is waiting rather than trying to get them.
    pub(crate) fn may_backfill(&self) -> bool {
        self.bid.backfill.is_some() && matches!(self.phase, Phase::QueuedLocally | Phase::Sleeping(_))
    }

    /// The keys in whose remote queues the call waits. Before its first round, those are the keys that other processes
    /// are known to wait for.
    pub(super) fn awaited_keys(&self, context: &EngineContext) -> KeyMask {
        let Some(backfill) = &self.bid.backfill else { return self.params.keys.mask() };
        if let Some(key) = backfill.awaited_key {
            return KeyMask::only(key);
        }

        let wanted = context.local_queues.keys_with_remote_waiters(&self.queues);
        if self.bid.round_number == 0 && !wanted.is_empty() { wanted } else { self.params.keys.mask() }
    }

    /// Whether a round that is lost has to go on, because the remaining votes decide which keys the call can keep.
    /// Without a spare node, the first refusal comes before any key has a quorum.
    pub(super) fn awaits_votes_on_earlier_keys(&self, quorum: usize) -> bool {
        let tally = self.bid.round.tally();
        let is_undecided = |key| tally.result_for(key, quorum) == VoteResult::Pending;

        self.bid.backfill.is_some()
            && self.bid.round.was_sent()
            && (0..self.choose_awaited_key(quorum).unwrap_or(0)).any(is_undecided)
    }

    /// A key whose queue the call has left must not begin a new priority period while another key still blocks it.
    fn choose_awaited_key(&self, quorum: usize) -> Option<usize> {
        let blocking = self.bid.round.tally().blocking_keys(quorum);
        (blocking - self.queues.left).iter().chain(blocking.iter()).next()
    }

    /// Chooses the key to wait for after a failed round, and takes the keys before it out of the `lock` that is about
    /// to be released.
    pub(super) fn keep_earlier_keys(&mut self, context: &mut CallContext<'_>, lock: &mut ReplicatedLock) {
        let awaited_key = self.choose_awaited_key(context.quorum());
        let Some(backfill) = &mut self.bid.backfill else { return };
        let previous_key = core::mem::replace(&mut backfill.awaited_key, awaited_key);

        // A key that a node has refused may go to a rival after all, whom the kept copies would stop from replicating
        // its lock.
        let tally = self.bid.round.tally();
        let is_won = |key: &usize| {
            tally.result_for(*key, context.quorum()) == VoteResult::Granted && !tally.refused_keys().contains(*key)
        };
        let count = (0..awaited_key.unwrap_or(0)).take_while(is_won).count();
        if count > 0 {
            backfill.kept = Some(Box::new(lock.split_off_first(&mut context.common.redlock, count)));
        }
        // Its entries are ordered by the time that it has waited, so it loses nothing by leaving the queues.
        if awaited_key != previous_key && (previous_key.is_some() || self.is_queued_remotely()) {
            self.dequeue_remote(context.common);
        }
    }

    /// Gives the kept keys back if the call turns out to have no claim to one of them: because a vote that arrives
    /// after the round refuses it, or because another call of this process comes first.
    pub(super) fn on_keys_blocked(&mut self, context: &mut EngineContext, blocked: KeyMask) {
        let kept = self.bid.backfill.as_ref().and_then(|backfill| backfill.kept.as_ref());
        if kept.is_some_and(|lock| blocked.iter().any(|key| key < lock.keys.len())) {
            self.give_back_keys(context);
        }
    }

    /// Releases the keys that the call has kept, and has the nodes notify their next waiters.
    pub(crate) fn give_back_keys(&mut self, context: &mut EngineContext) {
        if let Some(lock) = self.take_kept_keys() {
            context.pending.release(lock);
        }
    }

    /// Releases the keys that the call has kept without a notification, because its next round takes them again.
    pub(crate) fn free_keys_for_round(&mut self, context: &mut EngineContext) {
        if let Some(lock) = self.take_kept_keys() {
            context.pending.release_round(lock, self.bid.address, self.bid.round_number);
        }
    }

    fn take_kept_keys(&mut self) -> Option<ReplicatedLock> {
        self.bid.backfill.as_mut()?.kept.take().map(|lock| *lock)
    }

    /// Lets others pass if the call's priority period is over, or begins the next. The waiters that may then be
    /// eligible are added to `runnable`. Returns when the call is due next, whether for this method or for a tick.
    pub(crate) fn update_backfill(
        &mut self,
        context: &mut EngineContext,
        call: SlotId,
        runnable: &mut Vec<SlotId>,
    ) -> Option<Instant> {
        let now = context.now();
        let is_asleep = self.is_asleep();
        let Some(backfill) = &mut self.bid.backfill else { return self.timer() };

        if now >= backfill.period_end {
            let awaited = backfill.awaited_key.filter(|_| is_asleep).map_or(KeyMask::NONE, KeyMask::only);
            let blocking = context.local_queues.blocking_keys(call, &self.queues) | (awaited - self.queues.left);

            if !blocking.is_empty() {
                context.local_queues.leave(call, &mut self.queues, self.params.keys.mask() - blocking, runnable);
            } else if !self.queues.left.is_empty() {
                context.local_queues.rejoin(call, &mut self.queues);
                backfill.period_length *= PERIOD_GROWTH;
                backfill.period_end = now + backfill.period_length;
            }
        }

        let period_end = Some(backfill.period_end).filter(|at| now < *at);
        if period_end.is_none() {
            self.give_back_keys(context);
        } else if backfill.kept.is_some() {
            // An earlier call may have returned to the queues. This one would wait for it, and keep it waiting.
            self.on_keys_blocked(context, context.local_queues.blocking_keys(call, &self.queues));
        }
        earliest([self.timer(), period_end])
    }
}
