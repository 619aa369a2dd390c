//! One acquire call, until JavaScript has the lock or the failure: its rounds, and the sleeps between them. Each round asks for a
//! lock of its own. JavaScript's `attempts` are this call's rounds.

mod deadlines;
pub(crate) mod failure;
mod fencing;
mod intent;
mod permit;
mod remote_wait;
mod waiting;

use alloc::borrow::Cow;
use core::time::Duration;

use self::deadlines::Deadlines;
use self::fencing::{TokenDecision, TokenNegotiation};
use self::intent::IntentLock;
use self::permit::PermitSearch;
use self::remote_wait::RemoteWait;
use crate::api::{AcquireFailure, AcquireParams, FailureReport};
use crate::context::{CallContext, EngineContext, OrphanedLock};
use crate::debug_log::log_call;
use crate::fencing::TokenRange;
use crate::id::{ClientId, WaiterId};
use crate::keys::Keys;
use crate::protocol::{Reply, RequestKind, RequestMeta};
use crate::queue::local::QueueHandle;
use crate::redlock::lease::QuorumLease;
use crate::redlock::round::Round;
use crate::redlock::tally::{Tally, VoteResult};
use crate::slab::SlotKey;
use crate::time::{Instant, earliest, is_due};

/// The shortest sleep, whatever the caller's settings are. It prevents a hot loop.
const MIN_RETRY_DELAY: Duration = Duration::from_millis(1);
/// If JavaScript gives no sign of life for this long after a grant, others get the lock.
const ACCEPT_TIMEOUT: Duration = Duration::from_millis(300);
/// The call asks for an expired key after a random delay of at most this length.
const EXPIRY_JITTER: Duration = Duration::from_millis(1);

/// The result of one step of an attempt.
#[expect(clippy::large_enum_variant, reason = "there is one at a time, and it is used at once")]
pub(crate) enum NextAction {
    /// The call waits for an event, and at most until its timer, if it has one.
    Wait(Option<Instant>),
    /// The call wants to ask the nodes, once there is room.
    StartRound,
    Granted(QuorumLease),
    Failed(AcquireFailure),
    /// The call may not ask any more. The engine looks up which votes to report.
    TimedOut,
}

#[derive(Clone, Debug, Hash)]
enum Phase {
    /// The call waits behind another call of this process.
    QueuedLocally,
    /// The call waits until each node has been reached, or has failed, for the first time.
    AwaitingConnection { until: Instant },
    /// The call would ask the nodes now, but waits until fewer others do.
    AwaitingAdmission,
    /// A round is under way.
    Voting,
    /// The call sleeps until the next poll, the known expiry of the keys, or a wake-up, whichever is first.
    Sleeping { poll: Option<Instant>, expiry: Option<Instant>, wakeup: Option<Instant> },
    /// The last round failed. The client now asks the nodes who holds the keys.
    ReadingHolders { until: Instant },
    /// A quorum has granted the lock. JavaScript has not accepted it yet.
    Granted { lock: SlotKey },
    /// JavaScript did not accept the lock in time, since its event loop is blocked. Until it reacts, others go first.
    Suspended { since: Instant },
}

/// The state machine of one call that wants a lock and does not have it yet. It lives in the call's slot.
///
/// The engine calls [`start`](Self::start) once no other call of this process is ahead, and from then on passes in
/// replies, notifications and ticks. Each of those steps returns the [`NextAction`]. After [`NextAction::Granted`], the
/// lock belongs to a [`LocalLease`](crate::held::LocalLease). If that lease ends before JavaScript accepts it, the
/// acquisition continues with [`on_grant_expired`](Self::on_grant_expired).
///
/// Only this type changes the [`Phase`]. Each feature beyond plain Redlock keeps its state in a part of its own, which
/// knows neither the phase nor the other parts: [`RemoteWait`], [`PermitSearch`], [`TokenNegotiation`] and
/// [`IntentLock`]. The rounds are in this file, and the time between them is in [`waiting`].
#[derive(Clone, Debug, Hash)]
pub(crate) struct Acquisition {
    pub(crate) params: AcquireParams,
    pub(crate) client: ClientId,
    pub(crate) queues: QueueHandle,
    phase: Phase,
    deadlines: Deadlines,

    /// The keys that the round requests. For a semaphore, this is the key of the chosen permit.
    pub(crate) keys: Keys,
    /// The current round, or the last one.
    pub(crate) round: Round,
    /// The number of rounds begun.
    pub(crate) rounds: u32,
    /// A membership conflict was seen during this round, so a quorum is not enough. This stays set even if a node fails
    /// meanwhile, because that node's vote may still count.
    needs_all_nodes: bool,
    /// The votes of the last complete round that failed.
    last_failed: Option<Tally>,
    /// The call has found a key taken, by this process or another.
    pub(crate) contended: bool,

    /// How often the call has polled, which determines its backoff.
    polls: u32,
    /// The rounds after the first that no notification caused. [`max_retries`](crate::RetryPolicy) limits them.
    retries: u32,
    /// The call is a shared waiter that was parked behind the delegate of its local queue.
    is_follower: bool,

    /// How many grants JavaScript did not accept in time.
    missed_grants: u32,
    time_to_accept: Duration,

    remote: RemoteWait,
    permits: PermitSearch,
    tokens: TokenNegotiation,
    intent_lock: IntentLock,
}

impl Acquisition {
    pub(crate) fn new(params: AcquireParams, client: ClientId, context: &mut EngineContext) -> Self {
        Self {
            client,
            queues: context.local_queues.add_ref(&params),
            phase: Phase::QueuedLocally,
            deadlines: Deadlines::new(context.now(), params.retry.wait, context.config().connect_timeout),
            keys: params.keys.clone(),
            round: Round::default(),
            rounds: 0,
            needs_all_nodes: false,
            last_failed: None,
            contended: false,
            polls: 0,
            retries: 0,
            is_follower: false,
            missed_grants: 0,
            time_to_accept: ACCEPT_TIMEOUT,
            remote: RemoteWait::new(client, context.now()),
            permits: PermitSearch::default(),
            tokens: TokenNegotiation::default(),
            intent_lock: IntentLock::default(),
            params,
        }
    }

    /// Whether the call waits until the nodes have been reached.
    pub(crate) fn is_awaiting_connection(&self) -> bool {
        matches!(self.phase, Phase::AwaitingConnection { .. })
    }

    /// Whether the call waits for other holders. One that does not stands in no line, and ends when it is refused. But it waits for the
    /// connections.
    pub(crate) fn is_blocking(&self) -> bool {
        !self.params.retry.wait.is_zero()
    }

    pub(crate) fn is_queued_locally(&self) -> bool {
        matches!(self.phase, Phase::QueuedLocally)
    }

    /// When the call's wait ends. A call that does not wait goes first.
    pub(crate) fn admission_deadline(&self, now: Instant) -> Instant {
        self.deadlines.wait_end().unwrap_or(now)
    }

    pub(crate) fn is_awaiting_admission(&self) -> bool {
        matches!(self.phase, Phase::AwaitingAdmission)
    }

    /// Whether this round is under way, or has led to a lock that JavaScript has not accepted yet.
    pub(crate) fn is_round_active(&self, round: u32) -> bool {
        self.rounds == round && matches!(self.phase, Phase::Voting | Phase::Granted { .. })
    }

    /// Whether this call is still parked behind `first`, whose round has had no answer for most of the time that this call has waited.
    /// A round that began later says nothing: the call may have waited for a holder until then.
    pub(crate) fn is_behind_silent_round(&self, first: &Acquisition, now: Instant) -> bool {
        let is_silent =
            matches!(first.phase, Phase::Voting) && !first.round.tally().votes().iter().any(|vote| vote.replied);
        let is_old = now.saturating_duration_since(first.round.sent_at())
            > now.saturating_duration_since(self.deadlines.began()) * 9 / 10;
        self.is_queued_locally() && self.is_blocking() && is_silent && is_old
    }

    /// The lock that the nodes are asked for now.
    pub(crate) fn requested_lock(&self) -> Option<SlotKey> {
        self.round.lock().map(|lock| lock.slot)
    }

    /// The lock that the call has got.
    pub(crate) fn granted_lock(&self) -> Option<SlotKey> {
        if let Phase::Granted { lock } = self.phase { Some(lock) } else { None }
    }

    pub(crate) fn is_queued_remotely(&self) -> bool {
        self.remote.is_queued()
    }

    pub(crate) fn is_asleep(&self) -> bool {
        matches!(self.phase, Phase::Sleeping { .. })
    }

    /// The call is first in this process. It asks the nodes, or first lets other processes try.
    pub(crate) fn start(&mut self, context: &mut CallContext<'_>) -> NextAction {
        self.discount_startup(context.engine);
        if self.missed_grants == 0 && !self.is_follower {
            self.remote.begin_waiting(context.now());
        }
        if self.params.mode.is_exclusive() && self.is_blocking() {
            // The votes may come from the calls before this one.
            self.last_failed = context.engine.local_queues.failed_round(&self.queues, context.now()).cloned();
        }
        if is_due(self.effective_deadline(), context.now()) {
            return self.end(context.engine);
        }
        if let Some(parked) = self.follow_delegate(context) {
            return parked;
        }

        // A delegate that has got the lock has got the turn for its followers, too.
        let call = context.call;
        let has_turn =
            core::mem::take(&mut self.is_follower) && !context.engine.local_queues.is_delegate(call, &self.queues);
        if has_turn {
            self.remote.inherit_notification();
        }
        let turn = context.engine.local_queues.time_slice(&self.queues);
        let must_queue = self.is_blocking() && turn.has_remote_waiters && context.engine.is_ready_for_rounds();
        if must_queue && !has_turn && self.enqueue_remote(context) {
            context.engine.local_queues.offer_delegate(call, &self.queues);
            let next = self.sleep(context);
            self.log_sleep(context);
            return next;
        }
        if let Some(wait_end) = self.deadlines.wait_end()
            && let Some(yield_until) = turn.yield_until
            && context.now() < yield_until
            && yield_until < wait_end
        {
            log_call!(call, &self.params.keys, Yields(yield_until.saturating_duration_since(context.now())));
            self.phase = Phase::Sleeping { poll: None, expiry: None, wakeup: Some(yield_until) };
            return NextAction::Wait(self.timer());
        }
        let until = (context.now() + context.config().connect_timeout).min(self.deadlines.for_connections());
        self.phase = Phase::AwaitingConnection { until };
        let next = self.begin_first_round(context);
        if self.is_awaiting_connection() {
            log_call!(call, &self.params.keys, AwaitsNodes);
        }
        next
    }

    /// Servers that have just started grant no locks for a second. That time does not count against the call's deadlines.
    fn discount_startup(&mut self, context: &EngineContext) {
        if let Some(startup) = &context.reclaim_period
            && let Some(span) = self.deadlines.discount_startup(startup)
            && let Phase::AwaitingConnection { until } = &mut self.phase
        {
            *until = *until + span;
        }
    }

    /// The wait has ended while the call was waiting for nodes. If a quorum votes by now, the call makes its last attempt, and waits
    /// for the nodes' records as it would for their votes.
    fn end_contact(&mut self, context: &mut CallContext<'_>, deadline: Instant) -> NextAction {
        let until = deadline + context.config().round_timeout(self.params.ttl);
        if context.nodes().voter_count() < context.quorum() || context.now() >= until {
            return self.end(context.engine);
        }
        if !context.engine.membership.is_syncing() {
            return self.request_admission();
        }
        self.phase = Phase::AwaitingConnection { until };
        NextAction::Wait(Some(until))
    }

    /// The last complete round that failed, of this call or of those before it.
    pub(crate) fn failed_round(&self) -> Option<&Tally> {
        self.last_failed.as_ref()
    }

    /// Begins the first round, once it is known which nodes can be asked.
    pub(crate) fn begin_first_round(&mut self, context: &mut CallContext<'_>) -> NextAction {
        self.discount_startup(context.engine);
        if matches!(self.phase, Phase::AwaitingConnection { .. })
            && let Some(deadline) = self.deadlines.overall()
            && context.now() >= deadline
        {
            return self.end_contact(context, deadline);
        }

        match self.phase {
            Phase::AwaitingConnection { until } if !context.engine.is_ready_for_rounds() && context.now() < until => {
                let patience_end =
                    context.engine.straggler_deadline().filter(|at| context.now() < *at).unwrap_or(until);
                NextAction::Wait(Some(until.min(patience_end)))
            }
            Phase::AwaitingConnection { .. } => self.request_admission(),
            _ => NextAction::Wait(self.timer()),
        }
    }

    /// A node has voted on the lock of the present round.
    pub(crate) fn on_vote(
        &mut self,
        context: &mut CallContext<'_>,
        node: usize,
        kind: RequestKind,
        reply: &Reply,
    ) -> NextAction {
        if !self.round.on_reply(&mut context.engine.redlock, node, kind, reply) {
            return NextAction::Wait(self.timer());
        }
        self.tokens.on_reply(node, reply);
        self.decide(context)
    }

    /// A node has voted on the lock of a round that has failed already. The vote still tells whether the node keeps the key for
    /// another holder.
    pub(crate) fn on_late_vote(&mut self, context: &mut CallContext<'_>, node: usize, round: u32, reply: &Reply) {
        let Some((granted, refused, fault)) =
            reply.votes().filter(|_| round == self.rounds && self.is_between_rounds())
        else {
            return;
        };
        self.round.on_late_reply(node, (granted, refused, fault.clone()));
        let is_asked = self.permits.is_scanning();
        if let Some(ballot) = &mut self.last_failed {
            ballot.record(node, granted, refused, fault.clone());
            if !refused.is_empty() && !is_asked {
                let call = context.call;
                context.engine.redlock.send_get_holder(
                    node,
                    call,
                    RequestKind::GetHolder { round: self.rounds },
                    &self.keys,
                );
            }
        }
    }

    fn is_between_rounds(&self) -> bool {
        matches!(self.phase, Phase::Sleeping { .. } | Phase::ReadingHolders { .. })
    }

    pub(crate) fn tick(&mut self, context: &mut CallContext<'_>) -> NextAction {
        self.discount_startup(context.engine);
        if !is_due(self.timer(), context.now()) && !self.is_awaiting_connection() {
            return NextAction::Wait(self.timer());
        }
        match self.phase {
            Phase::AwaitingConnection { .. } => self.begin_first_round(context),
            Phase::Voting => {
                self.round.time_out();
                self.decide(context)
            }
            // A delegate that has to poll may not have asked since the key became free.
            Phase::QueuedLocally if self.is_follower && !self.may_be_notified(context.engine) => {
                self.try_a_last_time(context)
            }
            // The engine looks up which votes to report, since this call has asked no node.
            Phase::QueuedLocally => NextAction::TimedOut,
            Phase::AwaitingAdmission if self.rounds == 0 => NextAction::TimedOut,
            Phase::AwaitingAdmission => self.end(context.engine),
            Phase::Sleeping { .. } if is_due(self.effective_deadline(), context.now()) => {
                log_call!(context.call, &self.params.keys, WokenByDeadline);
                self.try_a_last_time(context)
            }
            Phase::Sleeping { poll, expiry, wakeup } if context.engine.membership.is_syncing() => {
                // A node will say in a moment which lists of nodes are in use.
                let soon = context.now() + MIN_RETRY_DELAY;
                let postpone = |timer: Option<Instant>| timer.map(|at| at.max(soon));
                self.phase =
                    Phase::Sleeping { poll: postpone(poll), expiry: postpone(expiry), wakeup: postpone(wakeup) };
                NextAction::Wait(self.timer())
            }
            Phase::Sleeping { poll, expiry, .. } if !is_due(poll, context.now()) => {
                log_call!(context.call, &self.params.keys, WokenByTimer);

                // Only the first one in a queue asks when the key has expired. The others look whether it does.
                if self.remote.should_only_check_queue(is_due(expiry, context.now())) {
                    return self.poll_remote_queues(context);
                }
                if self.remote.was_notified() { self.request_admission() } else { self.retry(context) }
            }
            // A waiter in a queue only checks that it is still there. The one at the head also asks for the lock, because the queue's node
            // may be the only one that still has the key.
            Phase::Sleeping { .. } if self.expects_notification() && self.rounds > 0 && !self.remote.is_head() => {
                log_call!(context.call, &self.params.keys, WokenByTimer);
                self.sleep(context);
                self.poll_remote_queues(context)
            }
            Phase::Sleeping { .. } => {
                log_call!(context.call, &self.params.keys, WokenByTimer);
                self.polls = self.polls.saturating_add(1);
                // Another place may be free before the one that is expected to expire.
                self.permits.clear_hint();
                self.retry(context)
            }
            Phase::ReadingHolders { .. } => self.end(context.engine),
            Phase::Granted { .. } | Phase::Suspended { .. } => NextAction::Wait(None),
        }
    }

    pub(crate) fn timer(&self) -> Option<Instant> {
        match self.phase {
            Phase::QueuedLocally => self.deadlines.overall(),
            Phase::AwaitingAdmission => self.effective_deadline(),
            Phase::AwaitingConnection { until } | Phase::ReadingHolders { until } => Some(until),
            Phase::Voting => Some(self.round.timer()),
            Phase::Sleeping { poll, expiry, wakeup } => earliest([poll, expiry, wakeup, self.effective_deadline()]),
            Phase::Granted { .. } | Phase::Suspended { .. } => None,
        }
    }
}

// One round of an attempt: which nodes it asks, when it is decided, and what follows when it fails.

impl Acquisition {
    fn request_admission(&mut self) -> NextAction {
        self.phase = Phase::AwaitingAdmission;
        NextAction::StartRound
    }

    /// There is room to ask the nodes.
    pub(crate) fn begin_round(&mut self, context: &mut CallContext<'_>) -> NextAction {
        if let Some(parked) = self.follow_delegate(context) {
            return parked;
        }
        self.deadlines.on_round_begun(context.now() + context.config().round_timeout(self.params.ttl));

        if self.params.mode.is_semaphore() {
            let Some(key) = self.permits.reserve(context, &mut self.queues) else {
                // Other calls of this process use all permits within this call's limit.
                log_call!(context.call, &self.params.keys, HasNoFreePermit);
                return if self.may_retry(context.engine) { self.sleep(context) } else { NextAction::TimedOut };
            };
            self.keys = key;
        }

        let tokens = context.config().fencing.then(|| TokenRange::starting_at(context.platform.unix_micros()));
        let was_notified = self.remote.on_round_begun();
        let extra =
            RequestMeta { shared: self.params.mode.is_shared(), tokens, was_notified, ..RequestMeta::default() };
        let key_ttl = self.key_ttl(context.engine);
        let lock = context.new_lock(self.keys.clone(), extra, key_ttl);
        context.send_grant_marks();

        self.round = Round::begin(&mut context.engine.redlock, lock, self.params.ttl);
        self.rounds += 1;
        self.tokens = TokenNegotiation::default();
        self.needs_all_nodes = false;
        self.phase = Phase::Voting;
        self.decide(context)
    }

    /// For how long the nodes are to keep the keys.
    fn key_ttl(&self, context: &EngineContext) -> Duration {
        let AcquireParams { ttl, keep_until_ttl: may_be_kept, .. } = self.params;
        if may_be_kept { context.config().kept_ttl(ttl) + context.config().drift(ttl) } else { ttl }
    }

    fn decide(&mut self, context: &mut CallContext<'_>) -> NextAction {
        let (mut count, mut recorders) = (self.round.result(&context.engine.redlock), context.quorum());
        self.needs_all_nodes |= context.engine.membership.has_conflict();
        if self.needs_all_nodes {
            // Each node may be the only one that processes with another list use too.
            count = self.round.tally().unanimous_result(count, |node| context.nodes().error(node).is_some());
            recorders = self.round.tally().min_grant_count();
        }
        if count != VoteResult::Pending {
            let (now, timeout) = (context.now(), context.config().node_timeout);
            context.engine.admission.on_round_finished(now, self.round.sent_at(), timeout);
        }
        match count {
            VoteResult::Pending => NextAction::Wait(self.timer()),
            VoteResult::Rejected => self.fail_round(context),
            VoteResult::Granted if context.config().fencing && !self.round.tally().has_recorded_tokens(recorders) => {
                self.negotiate_tokens(context, recorders)
            }
            VoteResult::Granted => match self.round.take_lease(&mut context.engine.redlock) {
                Some(hold) => {
                    context.engine.outage = None;
                    NextAction::Granted(hold)
                }
                None => self.fail_round(context),
            },
        }
    }

    /// A quorum has granted the lock, but fewer than `recorders` nodes have recorded its fencing tokens. Replies to
    /// different proposals never count together.
    fn negotiate_tokens(&mut self, context: &mut CallContext<'_>, recorders: usize) -> NextAction {
        match self.tokens.decide(&self.round, recorders) {
            TokenDecision::Wait => NextAction::Wait(self.timer()),
            TokenDecision::FailRound => self.fail_round(context),
            TokenDecision::Propose(tokens) => {
                let extra = RequestMeta {
                    shared: self.params.mode.is_shared(),
                    tokens: Some(tokens),
                    ..RequestMeta::default()
                };
                self.round.resend_with_tokens(&mut context.engine.redlock, extra);
                self.decide(context)
            }
        }
    }

    /// Releases all that the round was granted. Then the call sleeps, or ends.
    fn fail_round(&mut self, context: &mut CallContext<'_>) -> NextAction {
        let call = context.call;
        let votes = || failure::report_votes(self.round.tally(), context.now());
        log_call!(call, &self.params.keys, RoundFailed { round: self.rounds, votes: &votes() });

        self.abort_round(context.engine, call);
        let refused = self.round.tally().votes().iter().any(|vote| !vote.refused.is_empty());
        self.contended |= refused;
        self.remote.yield_unused_keys(context, &self.keys, &self.round);
        if self.params.mode.is_semaphore() {
            // Another call of this process may ask for the place.
            context.engine.local_queues.unreserve_permit(call, &self.queues);
        }
        let return_end = context.engine.reconnect_deadline().map(|at| at.min(self.deadlines.for_connections()));
        if let Some(return_end) = return_end
            && context.now() < return_end
            && !is_due(self.deadlines.overall(), context.now())
        {
            log_call!(call, &self.params.keys, AwaitsNodes);
            return self.wait_for_connections(return_end);
        }
        if refused && self.may_retry(context.engine) {
            context.engine.local_queues.offer_delegate(call, &self.queues);
            if let Some(parked) = self.follow_delegate(context) {
                return parked;
            }
        }

        self.read_holders(context);

        let mut ballot = self.round.tally().clone();
        if ballot.failure_kind(context.quorum()) == AcquireFailure::Unavailable {
            let before = self.last_failed.as_ref().and_then(|before| before.unavailable_since);
            ballot.unavailable_since = before.or(Some(self.note_outage(context.engine)));
            ballot.lacked_votes_at = Some(context.now());
        } else {
            context.engine.outage = None;
        }
        self.last_failed = Some(ballot);
        if self.may_retry(context.engine) {
            // If another call of this process has the lock meanwhile, it may still hand it over.
            let step = self.sleep(context);
            if refused && context.engine.local_queues.is_eligible(context.call, &self.queues) {
                self.await_notification(context)
            } else {
                self.log_sleep(context);
                step
            }
        } else if refused {
            let until = context.now() + context.config().round_timeout(self.params.ttl);
            self.phase = Phase::ReadingHolders { until };
            NextAction::Wait(Some(until))
        } else {
            self.end(context.engine)
        }
    }

    /// After a failed round, reads from the nodes who holds the keys.
    fn read_holders(&mut self, context: &mut CallContext<'_>) {
        // A remote queue would name a free permit, so only a call that cannot be in one scans the permits.
        let was_refused_by_queue = self.rounds > 1 && !self.remote.is_queued();
        let can_enqueue = || {
            self.is_blocking() && !was_refused_by_queue && self.remote.is_subscribed(context.engine, &self.params.keys)
        };
        let should_scan = self.params.mode.is_semaphore() && !can_enqueue();
        self.permits.on_round_failed(should_scan);

        let keys = if should_scan { context.engine.local_queues.permit_keys(&self.queues) } else { self.keys.clone() };
        for (node, vote) in self.round.tally().votes().iter().enumerate() {
            // A node that granted one permit, or has not replied yet, still knows which other permits are free.
            let should_read = if should_scan { vote.error.is_none() } else { !vote.refused.is_empty() };
            if should_read {
                context.engine.redlock.send_get_holder(
                    node,
                    context.call,
                    RequestKind::GetHolder { round: self.rounds },
                    &keys,
                );
            }
        }
    }

    /// The last round got too few votes. Returns when that began for any call, since this one may have waited for room to ask.
    fn note_outage(&self, context: &mut EngineContext) -> Instant {
        let sent_at = self.round.sent_at();
        let is_same =
            |(_, last): &(Instant, Instant)| sent_at.saturating_duration_since(*last) < self.params.retry.outage_wait;
        let (since, _) = context.outage.filter(is_same).unwrap_or((sent_at, sent_at));
        context.outage = Some((since, sent_at));
        since
    }

    /// When the call gives up. It waits longer for other holders than for nodes that cannot vote.
    fn effective_deadline(&self) -> Option<Instant> {
        match self.last_failed.as_ref().and_then(|tally| tally.unavailable_since) {
            Some(since) => self.deadlines.for_outage(since, self.params.retry.outage_wait),
            None => self.deadlines.overall(),
        }
    }

    /// Connections have ended in this round, and this process connects again. Then the call makes another round, with a new
    /// id, even if it does not wait for other holders.
    fn wait_for_connections(&mut self, return_end: Instant) -> NextAction {
        self.deadlines.allow_another_round();
        self.phase = Phase::AwaitingConnection { until: return_end };
        NextAction::Wait(Some(return_end))
    }
}

// The end of an attempt.

impl Acquisition {
    /// The call may not ask any more. It reports these votes.
    pub(crate) fn fail_with(&mut self, context: &EngineContext, known: Tally) -> NextAction {
        self.rounds = self.rounds.max(1);
        self.last_failed = Some(known);
        self.end(context)
    }

    /// Ends the call, since its wait is over. If nodes are still to say who holds the keys, the call waits for their answers first.
    fn fail_after_reading_holders(&mut self, context: &EngineContext) -> NextAction {
        let until = self.round.sent_at() + context.config().round_timeout(self.params.ttl);
        if context.now() >= until || self.knows_holders(context) {
            return self.end(context);
        }
        self.phase = Phase::ReadingHolders { until };
        NextAction::Wait(Some(until))
    }

    fn end(&mut self, context: &EngineContext) -> NextAction {
        NextAction::Failed(self.outcome(context).failure_kind(context.quorum()))
    }

    /// The votes to report: those of the last round that failed. If the call has asked no node, they only say which nodes
    /// cannot vote.
    fn outcome(&self, context: &EngineContext) -> Cow<'_, Tally> {
        let unasked = || Cow::Owned(context.tally_of_errors(&self.keys));
        self.last_failed.as_ref().map_or_else(unasked, Cow::Borrowed)
    }

    /// The call has got this lock.
    pub(crate) fn on_granted(&mut self, context: &mut EngineContext, call: SlotKey, lock: SlotKey) {
        self.phase = Phase::Granted { lock };
        self.release_intent(context);
        self.dequeue_remote(context, call);
    }

    /// Passes the call's entry in the remote queue on to its lock. See [`RemoteWait::transfer_waiter_id`].
    pub(crate) fn transfer_waiter_id(&mut self, context: &EngineContext, call: SlotKey) -> Option<WaiterId> {
        self.remote.transfer_waiter_id(context, call, &self.params)
    }

    /// Removes the call from the remote queues.
    pub(crate) fn dequeue_remote(&mut self, context: &mut EngineContext, call: SlotKey) {
        self.remote.dequeue(context, call, &self.params, &self.queues, &self.round);
    }

    /// Releases the intent lock, because the call has the keys or waits no longer.
    pub(crate) fn release_intent(&mut self, context: &mut EngineContext) {
        self.intent_lock.release(context);
    }

    /// How long JavaScript has to accept the lock. An event loop that has missed one will probably be as slow again, so after a miss
    /// this is twice as long as the loop was blocked.
    pub(crate) fn time_to_accept(&self) -> Duration {
        self.time_to_accept
    }

    /// JavaScript did not accept the lock in time.
    pub(crate) fn suspend(&mut self, granted_at: Instant) {
        self.missed_grants += 1;
        self.phase = Phase::Suspended { since: granted_at };
    }

    /// JavaScript reacts again. The call has as much time left as before. Returns false if it was not suspended.
    pub(crate) fn resume(&mut self, now: Instant) -> bool {
        let Phase::Suspended { since } = self.phase else { return false };
        self.phase = Phase::QueuedLocally;
        let missed = now.saturating_duration_since(since);
        self.deadlines.postpone(missed);
        self.deadlines.allow_another_round();
        self.time_to_accept = 2 * missed.max(self.time_to_accept);
        true
    }

    /// The lock ended before JavaScript accepted it, so this was a failed round.
    pub(crate) fn on_grant_expired(&mut self, context: &mut CallContext<'_>, votes: Tally) -> NextAction {
        // Another call may have handed its lock over before this call asked the nodes.
        self.rounds = self.rounds.max(1);
        log_call!(context.call, &self.params.keys, NotAccepted);
        self.round.restore_tally(votes);
        self.phase = Phase::Voting;
        self.fail_round(context)
    }

    /// The present round is over, without a lock. Whatever nodes have granted is released. Nodes that refused all keys have nothing
    /// to release.
    pub(crate) fn abort_round(&mut self, context: &mut EngineContext, call: SlotKey) {
        if let Some(lock) = self.round.abort() {
            context.pending_releases.push(OrphanedLock { lock, origin_round: Some((call, self.rounds)) });
        }
    }

    pub(crate) fn failure_report(&self, context: &EngineContext) -> FailureReport {
        let ballot = self.outcome(context);
        let (quorum, now) = (context.quorum(), context.now());
        let is_unavailable = ballot.failure_kind(quorum) == AcquireFailure::Unavailable;
        let retry_at = context.nodes().quorum_expected_at(quorum).filter(|_| is_unavailable);
        FailureReport {
            rounds: self.rounds,
            retry_after: retry_at.map(|at| at.saturating_duration_since(now)),
            is_connecting: is_unavailable && context.is_first_connect_pending(),
            is_behind_pending_round: false,
            is_not_a_lock: ballot.is_blocked_by_non_lock(quorum, self.needs_all_nodes),
            votes: failure::report_votes(&ballot, now),
        }
    }
}
