//! How a call waits between its rounds: in the queues of the nodes.

use core::ops::RangeInclusive;
use core::time::Duration;

use super::{Acquisition, EXPIRY_JITTER, MIN_RETRY_DELAY, NextAction, Phase};
use crate::context::{CallContext, EngineContext};
use crate::error::NodeErrorKind;
use crate::id::WaiterId;
use crate::keys::Keys;
use crate::prelude::*;
use crate::protocol::{QueueStatus, Reply};
use crate::queue::local::parse_permit_key;
use crate::queue::remote::{NotifyTask, PendingEnqueue, queue_node};
use crate::redlock::tally::Tally;
use crate::slab::SlotKey;
use crate::time::Instant;

/// How often the first call in a queue checks whether the key is free. Some programs release it without calling the next process. The
/// first checks come sooner, since many locks are short.
const HEAD_POLL_INTERVAL: RangeInclusive<Duration> = Duration::from_millis(10)..=Duration::from_millis(200);
/// After split votes, the first call in the queue asks again after a pause, which doubles this many times.
const MAX_SPLIT_VOTE_BACKOFF_EXP: u32 = 5;
/// A call that was called for a place beyond its limit enters the queue again after this time.
const REENQUEUE_DELAY: Duration = Duration::from_millis(20);
/// A call for several keys pauses when it is called for a free one while another is taken. The pause doubles this many times.
const MAX_MULTI_KEY_BACKOFF_EXP: u32 = 8;
/// A call further back in the queue than this waits no longer than one at this place before it looks what the others do.
const MAX_STAGGER_STEPS: u32 = 50;

impl Acquisition {
    /// The queues for the keys of this call, each with the node that has it and the keys of all places.
    fn queues(&self, context: &EngineContext) -> Vec<(Option<usize>, Keys)> {
        let keys = self.call.keys.iter_arcs();
        let places = |key| {
            if self.call.limit > 1 { context.local_queues.keys(&self.queues, self.call.limit) } else { Keys::One(key) }
        };
        keys.map(|key| (context.subscribed_queue_node(self.client, &key), places(key))).collect()
    }

    /// The call has the lock. If it has it alone, its seat stays in the queue until the lock is released. So those that come later see that
    /// somebody is before them. A lock that is kept would leave its seat there, since nothing releases it.
    pub(crate) fn transfer_waiter_id(&mut self, context: &EngineContext, call: SlotKey) -> Option<WaiterId> {
        let may_stay =
            self.is_queued_remotely && self.call.limit == 1 && !self.queues.shared && !self.call.keep_until_ttl;
        let only = self.call.keys.single().filter(|_| may_stay);
        let node = only.and_then(|key| context.subscribed_queue_node(self.client, key))?;

        self.is_queued_remotely = false;
        Some(context.waiter_id(node, self.client, call))
    }

    /// The call enters the queue for each key that was refused, or stays in it. Returns false if it cannot be called.
    pub(super) fn enqueue_remote(&mut self, context: &mut CallContext<'_>) -> bool {
        let mut queues = self.queues(context.engine);
        let refused = self.round.ballot().votes().iter().fold(0, |refused, vote| refused | vote.refused);
        if queues.len() > 1 && refused != 0 {
            let mut keys = 0..;
            queues.retain(|_| keys.next().is_some_and(|key: u32| refused >> key & 1 == 1));
        }
        if queues.iter().any(|(node, _)| node.is_none()) {
            self.is_queued_remotely = false; // a queue may have moved to a node that calls nobody
            return false;
        }
        let (waited, shared, round) =
            (context.now().saturating_duration_since(self.head_since), self.queues.shared, self.rounds);
        for (node, keys) in queues {
            let (call, node) = (context.call, node.unwrap_or_default());
            self.queued_on.insert(node);
            context.engine.pending_enqueues.push(PendingEnqueue {
                call,
                client: self.client,
                node,
                keys,
                waited,
                shared,
                round,
            });
        }
        self.is_queued_remotely = true;
        true
    }

    /// The call does not wait any more, or has the lock together with others.
    pub(crate) fn dequeue_remote(&mut self, context: &mut EngineContext, call: SlotKey) {
        // What this call was granted in a round that failed may have kept the one out whose turn it is.
        let had_votes = self.round.lock().is_some() || self.round.ballot().votes().iter().any(|vote| vote.granted != 0);
        if core::mem::take(&mut self.is_queued_remotely) || had_votes {
            self.notify_next(context, Some(call));
        }
        // A queue moves while its node is down.
        for node in core::mem::take(&mut self.queued_on).iter() {
            for (_, keys) in self.queues(context) {
                let present = keys.iter().next().and_then(|key| queue_node(&context.nodes(), key));
                if present != Some(node) && self.call.keys.single().is_some() {
                    let waiter = context.waiter_id(node, self.client, call);
                    context.pending_notifies.push(NotifyTask::first(context.now(), node, keys, Some(waiter)));
                }
            }
        }
    }

    /// Passes on each key that the last round got but had to give back, because another key of the call was taken. The call may be
    /// at the head of that key's queue, and nobody else would notify the waiters behind it. It keeps its position for as long as a
    /// notified waiter does, because it would starve if it could never wait for both keys at once.
    pub(super) fn yield_unused_keys(&self, context: &mut CallContext<'_>) {
        let votes = self.round.ballot().votes();
        let granted = votes.iter().fold(0, |granted, vote| granted | vote.granted);
        let refused = votes.iter().fold(0, |refused, vote| refused | vote.refused);
        if !self.is_queued_remotely || refused == 0 {
            return;
        }

        let unused = granted & !refused;
        for (_, key) in self.keys.iter_arcs().enumerate().filter(|(index, _)| unused >> index & 1 == 1) {
            if let Some(node) = context.engine.subscribed_queue_node(self.client, &key) {
                let waiter = context.engine.waiter_id(node, self.client, context.call);
                context.engine.skip_if_late(node, key, waiter, self.round.sent_at());
            }
        }
    }

    /// The call leaves the queues, if one is given. Then the nodes call the first one, if a key is free.
    fn notify_next(&self, context: &mut EngineContext, leaving: Option<SlotKey>) {
        for (_, keys) in self.queues(context) {
            // This process may not be called there yet. Others may.
            let node = keys.iter().next().and_then(|key| queue_node(&context.nodes(), key));
            if let Some(node) = node {
                let waiter = leaving.map(|call| context.waiter_id(node, self.client, call));
                context.pending_notifies.push(NotifyTask::first(context.now(), node, keys, waiter));
            }
        }
    }

    /// The call sleeps, and may ask. It enters its queues, or stays in them. Until it can, it polls.
    pub(crate) fn await_notification(&mut self, context: &mut CallContext<'_>) -> NextAction {
        if !self.is_asleep() {
            return NextAction::Wait(self.timer());
        }
        if self.enqueue_remote(context) {
            return self.sleep(context);
        }
        let next = self.next_poll(context);
        if let Phase::Sleeping { poll, .. } = &mut self.phase {
            *poll = (*poll).min(next);
        }
        NextAction::Wait(self.timer())
    }

    /// The call has left the queue, since it was called for a place that it cannot use. At once, it would be called for it again. So it
    /// enters the queue after a pause.
    pub(crate) fn delay_enqueue(&mut self, context: &mut CallContext<'_>) -> NextAction {
        if let Phase::Sleeping { wakeup, .. } = &mut self.phase {
            *wakeup = (*wakeup).min(context.now() + REENQUEUE_DELAY);
            self.ahead = Some(1); // it looks at the queue when it wakes
        }
        NextAction::Wait(self.timer())
    }

    /// A node has said where the call stands in its queue, or why it has none.
    pub(crate) fn on_enqueued(
        &mut self,
        context: &mut CallContext<'_>,
        node: usize,
        round: u32,
        reply: &Reply,
    ) -> NextAction {
        if round != self.rounds || !self.is_asleep() {
            return NextAction::Wait(self.timer());
        }
        let Reply::Enqueued(QueueStatus { ahead, free_permit: free, remaining }) = *reply else {
            let code = reply.votes().and_then(|(_, _, fault)| Some(fault.as_ref()?.code));
            self.is_queued_remotely &= code == Some(NodeErrorKind::Connect); // then it enters again as soon as the connection is back
            if code == Some(NodeErrorKind::NoPerm) {
                context.engine.refuse_queues(node, self.client);
                return NextAction::Wait(self.timer());
            }
            return self.schedule_retry(context, *HEAD_POLL_INTERVAL.end());
        };
        // Several calls may have split the votes, or the holder's key is still missing here. This call has given the key back, and so may
        // have kept the one out whose turn it is.
        let had_it = self.round.ballot().votes().get(node).is_some_and(|vote| vote.granted != 0);
        let Some(place) = free else {
            (self.contended, self.ahead) = (true, Some(ahead));
            // Between two holders, the key has no expiry yet. The next one probably has the same ttl as this call.
            let is_free = remaining == Duration::MAX;
            let remaining = if is_free { self.call.ttl.max(*HEAD_POLL_INTERVAL.end()) } else { remaining };
            self.set_expiry_hint(context.now() + remaining + self.stagger_delay(context));
            if ahead == 0 && self.rounds == 0 {
                // The node may keep the key of a process that has died, while a quorum has it free.
                return self.schedule_retry(context, Duration::ZERO);
            }
            // The first seat may belong to the holder, so the second waiter looks, too. Those further back only poll, which keeps the
            // traffic low.
            if let Phase::Sleeping { wakeup, .. } = &mut self.phase {
                let since_round = context.now().saturating_duration_since(self.round.sent_at());
                match ahead {
                    0 => {
                        *wakeup =
                            context.now() + since_round.clamp(*HEAD_POLL_INTERVAL.start(), *HEAD_POLL_INTERVAL.end())
                    }
                    1 => *wakeup = (*wakeup).min(context.now() + *HEAD_POLL_INTERVAL.end()),
                    _ => {}
                }
            }
            // Unless this process has just passed the key on, the first seat may belong to a holder whose lock has expired.
            let is_stuck = is_free
                && context.now().saturating_duration_since(
                    context.engine.local_queues.turn(&self.queues).granted_at.unwrap_or(Instant::ZERO),
                ) > *HEAD_POLL_INTERVAL.end();
            // A call for several keys may be the first one for some of them. It would call itself all the time.
            if (had_it || is_stuck) && self.call.keys.single().is_some() {
                self.notify_next(context.engine, None);
            }
            return NextAction::Wait(self.timer());
        };
        self.backoff_exponent = if had_it { self.backoff_exponent + 1 } else { 0 };
        (self.free_place, self.was_notified) = (Some(place), true);
        self.schedule_retry(
            context,
            if had_it {
                MIN_RETRY_DELAY * 2u32.pow(self.backoff_exponent.min(MAX_SPLIT_VOTE_BACKOFF_EXP))
            } else {
                Duration::ZERO
            },
        )
    }

    /// How much later than the first one this call asks, or looks whether the first one does.
    fn stagger_delay(&self, context: &mut CallContext<'_>) -> Duration {
        match self.ahead {
            Some(ahead) if self.is_queued_remotely => MIN_RETRY_DELAY * ahead.min(MAX_STAGGER_STEPS),
            _ => context.random_between(Duration::ZERO, EXPIRY_JITTER),
        }
    }

    /// It is the turn of this call: the key is free, or others share it. Returns `None` if the call cannot use it.
    pub(crate) fn on_notified(&mut self, context: &mut CallContext<'_>, key: &str) -> Option<NextAction> {
        let place = parse_permit_key(key).1;
        if place >= self.call.limit {
            return None;
        }
        if !self.is_asleep() {
            return Some(NextAction::Wait(self.timer()));
        }
        (self.free_place, self.was_notified) = (Some(place), true);
        if self.call.keys.single().is_none() && !self.was_refused(key) {
            // Another one of its keys is taken. Each round gives this one back, and so the node calls it again.
            self.backoff_exponent += 1;
            return Some(self.schedule_retry(
                context,
                MIN_RETRY_DELAY * 2u32.pow(self.backoff_exponent.min(MAX_MULTI_KEY_BACKOFF_EXP)),
            ));
        }
        self.backoff_exponent = 0;
        Some(self.request_admission())
    }

    /// Whether a node refused this key in the last round.
    fn was_refused(&self, key: &str) -> bool {
        let bit = self.keys.iter().position(|asked| asked == key);
        bit.is_some_and(|bit| self.round.ballot().votes().iter().any(|vote| vote.refused >> bit & 1 == 1))
    }

    /// The key may be free, although nobody has called this one. If so, the nodes call the first one in the queue. The first one itself
    /// hears that it is free.
    pub(super) fn poll_remote_queues(&mut self, context: &mut CallContext<'_>) -> NextAction {
        if self.ahead.take() != Some(0) {
            self.notify_next(context.engine, None);
        }
        if let Phase::Sleeping { expiry, wakeup, .. } = &mut self.phase {
            (*expiry, *wakeup) = (Instant::NEVER, Instant::NEVER);
        }
        self.enqueue_remote(context);
        NextAction::Wait(self.timer())
    }

    /// Parks a shared waiter if another one already waits for the key on behalf of this process.
    pub(super) fn follow_delegate(&mut self, context: &mut CallContext<'_>) -> Option<NextAction> {
        let call = context.call;
        let can_wait = self.is_blocking() && context.now() < self.deadline;
        if !self.queues.shared || !can_wait || !context.engine.local_queues.follow_delegate(call, &self.queues) {
            return None;
        }

        self.is_follower = true;
        self.was_notified = false;
        self.contended = true;
        self.last_failed = None;
        self.phase = Phase::QueuedLocally;
        Some(NextAction::Wait(self.timer()))
    }

    /// Notes when a lock should have expired. Returns whether no other one is known to expire before.
    pub(super) fn set_expiry_hint(&mut self, at: Instant) -> bool {
        let Phase::Sleeping { expiry, .. } = &mut self.phase else { return false };
        let is_first = at < *expiry;
        *expiry = (*expiry).min(at);
        is_first
    }

    /// A node may now grant what it did not grant in the last round.
    pub(crate) fn on_node_ready(&mut self, context: &mut CallContext<'_>) -> NextAction {
        let can_win = context.nodes().voter_count() >= context.quorum();
        if can_win { self.schedule_retry(context, Duration::ZERO) } else { NextAction::Wait(self.timer()) }
    }

    fn schedule_retry(&mut self, context: &mut CallContext<'_>, delay: Duration) -> NextAction {
        let Phase::Sleeping { wakeup, .. } = &mut self.phase else { return NextAction::Wait(self.timer()) };
        if delay.is_zero() && !context.engine.membership.is_syncing() {
            return self.request_admission();
        }
        *wakeup = (*wakeup).min(context.now() + delay.max(MIN_RETRY_DELAY));
        NextAction::Wait(self.timer())
    }

    /// Whether the call sleeps, and this node could not vote in its last round.
    pub(crate) fn missed_vote_of(&self, node: usize) -> bool {
        let is_faulted = |ballot: &Tally| ballot.votes()[node].fault.is_some();
        matches!(self.phase, Phase::Sleeping { .. }) && self.last_failed.as_ref().is_some_and(is_faulted)
    }
}
