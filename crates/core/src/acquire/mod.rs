//! Acquiring a lock: everything between the user's call and the moment when JavaScript has the lock or an error.
//!
//! # How a contended call gets its lock
//!
//! Suppose that a call wants an exclusive lock on a key, and that other calls want the same key, both in this process
//! and in others. The engine creates an [`Acquisition`] for the call, which goes through these steps:
//!
//! 1. **It waits in the key's [local queue](crate::queue::local).** Only the head of that queue continues, and only
//!    while this process does not hold the key, so a thousand local waiters cause no more traffic than one. A local
//!    holder that releases the lock hands it over to the head without any request, which ends the acquisition right
//!    here. To be fair to other processes, handovers stop when the [time slice](crate::queue::time_slice) expires.
//! 2. **It lets other processes go first,** if they are known to be waiting. In that case it continues at step 5.
//! 3. **It waits until it may send:** for the connections to the nodes, and then for
//!    [admission](crate::queue::admission), which limits the rounds in flight. Usually neither takes any time.
//! 4. **It runs a [round](crate::redlock::round) of Redlock,** which requests the key from all nodes under a new lock
//!    id. If a quorum grants the key in time, the call continues at step 7. Otherwise it releases whatever it was
//!    granted, and reads the key's [`holders`] and their expiry. After a [`split_vote`], it may not wait for every node.
//! 5. **It enqueues itself in the key's [remote queue](crate::queue::remote),** a sorted set on one of the nodes, and
//!    sleeps.
//! 6. **It is notified.** When the holder releases the key, the queue's node publishes a notification to the head of
//!    the queue, which returns to step 3. A holder that has crashed releases nothing, so the waiter also wakes when the
//!    key expires, and checks the queue from time to time. A waiter that cannot be notified at all, for example because
//!    an ACL forbids pub/sub, polls with exponential backoff instead. [`SleepTimer`] lists all reasons to wake.
//! 7. **JavaScript accepts the grant.** The lock now belongs to a [`LocalLease`](crate::held::LocalLease), and the
//!    acquisition ends once JavaScript has taken it. If the event loop is blocked for too long, the lock is released
//!    for others to use, and the call returns to the front of its local queue when the loop runs again.
//!
//! Only step 4 decides who holds the lock. The queues merely decide who tries next, so a lost queue or notification
//! costs time and fairness, but never mutual exclusion.
//!
//! If the call's `wait` ends while it sleeps, it normally runs one last round, and then fails with a report of each
//! node's vote ([`failure`]). It needs a [`verdict`] to say that the key is busy, and after a split vote, retries in
//! [`overtime`] until it has one. What JavaScript calls `attempts` is the number of rounds.
//!
//! A call that is cancelled leaves its round and its place in the remote queue, its [`bid`], to the next local waiter.
//!
//! # Variations
//!
//! - A *non-blocking* call (`wait: 0`) uses neither queue, and fails if another holder has the key. It still waits for
//!   connections, as [`deadlines`] explains.
//! - A call for *several keys* waits in the local queue of each key, and requests all keys in the same round. While
//!   one key blocks it, [`backfill`] decides whether it keeps the others or lets later calls have them.
//! - *Shared* calls at the head of a local queue all run their rounds at once, and so do those for a semaphore. When one
//!   of them is refused, it becomes the *delegate*, which waits in the remote queue on behalf of each [`follower`].
//! - The [`intent`] lock keeps shared holders from starving an exclusive waiter.
//! - A call for a *semaphore* first chooses the [`permit`] that its round requests.
//! - A call with a [`ticket`] takes its key over from that ticket, and spends its whole wait in overtime.
//! - With [`fencing`], a round succeeds only once a quorum has also recorded its tokens.

mod admission_wait;
mod backfill;
pub(crate) mod bid;
mod deadlines;
mod evidence;
pub(crate) mod failure;
mod fencing;
mod follower;
mod grant;
mod holders;
mod intent;
pub(crate) mod overtime;
mod permit;
mod remote_wait;
mod scope;
mod split_vote;
mod ticket;
mod verdict;
mod waiting;

use core::time::Duration;

use self::bid::Bid;
use self::deadlines::Deadlines;
use self::fencing::TokenNegotiation;
use self::grant::Acceptance;
use self::overtime::OvertimeProgress;
use self::waiting::Retries;
use crate::api::{AcquireFailure, AcquireParams, LocalBlocker};
use crate::context::{CallContext, EngineContext};
use crate::debug_log::log_call;
use crate::fencing::TokenRange;
use crate::id::ClientId;
use crate::nodes::outage::Outage;
use crate::nodes::round_rule::RoundRule;
use crate::protocol::{Reply, RequestKind, RequestMeta};
use crate::queue::local::QueueHandle;
use crate::queue::time_slice::RemoteWaiters;
use crate::redlock::lease::QuorumLease;
use crate::redlock::round::Round;
use crate::redlock::tally::{FailedRound, Tally, VoteResult};
use crate::slab::SlotId;
use crate::sleep::{SleepTimer, SleepTimers};
use crate::time::{Instant, earliest, is_due};

/// The shortest sleep between two rounds, which prevents a busy loop whatever the retry policy says.
const MIN_RETRY_DELAY: Duration = Duration::from_millis(1);
/// The longest random delay between a key's expiry and the retry, so that waiters do not all retry at the same instant.
const EXPIRY_JITTER: Duration = Duration::from_millis(1);

/// What the engine has to do after a step of an [`Acquisition`].
#[expect(clippy::large_enum_variant, reason = "only one value exists at a time, and it is consumed at once")]
pub(crate) enum NextAction {
    /// Set the call's timer to this instant, or cancel the timer if there is none.
    Wait(Option<Instant>),
    /// Call [`Acquisition::begin_round`] as soon as the admission window allows.
    StartRound,
    /// Turn the lease into a grant for JavaScript.
    Granted(QuorumLease),
    /// End the call with an error.
    Failed(AcquireFailure),
    /// The call has to give up, but has no current votes of its own to report. Find out what was in its way, and pass
    /// that to [`Acquisition::fail_behind`].
    GiveUp,
}

/// What an acquisition is waiting for.
///
/// ```text
/// QueuedLocally ──> AwaitingConnection ──> AwaitingAdmission ──> Voting ──> Granted ──> (accepted)
///    ^     │                                  ^                   │  │         │
///    │     └─ other processes go first ──> Sleeping <── retry ────┘  │         │ not accepted in time
///    │                                                               v         │
///    │                                 (failed) <── ReadingHolders <─┘         v
///    └─────────────────────── JavaScript runs again ─────────────────────── Suspended
/// ```
///
/// The diagram shows the common transitions. In addition, a handover leads directly to `Granted`, a waiter
/// returns to `QueuedLocally` to follow a delegate, and a round that has lost its connections leads back to
/// `AwaitingConnection`. A call in [`overtime`] is `BackingOff` between its attempts, or `Spectating`.
#[derive(Clone, Debug, Hash)]
enum Phase {
    /// The call waits behind another call of this process.
    QueuedLocally,
    /// The call waits for the nodes to connect or reconnect.
    AwaitingConnection { deadline: Instant },
    /// The call is ready for a round, but the admission window is full. See [`admission_wait`].
    AwaitingAdmission { outage_check_at: Instant },
    /// A round is in flight.
    Voting,
    /// The call sleeps until it is notified or one of its timers is due. The deadline is not stored among them, because
    /// it can move. [`Acquisition::sleep_timers`] adds it.
    Sleeping(SleepTimers),
    /// The final round has failed, and the call waits for the nodes to report the holders, which the error will name.
    ReadingHolders { since: Instant, deadline: Instant },
    /// The call is between two attempts of its [`overtime`].
    BackingOff { until: Instant },
    /// The call is in [`overtime`], and leaves the attempts to another call of this process.
    Spectating,
    /// The call has the lock in this slot, but JavaScript has not accepted it yet.
    Granted { lock: SlotId },
    /// JavaScript did not accept the lock that was granted at `since`, because its event loop is blocked. The call
    /// stays out of all queues until the next heartbeat.
    Suspended { since: Instant },
}

/// The state machine of one call that wants a lock and does not have it yet. It lives in the call's slot.
///
/// The engine calls [`start`](Self::start) once no other call of this process is ahead, and from then on passes in
/// replies, notifications and ticks. Each of those steps returns the [`NextAction`]. After [`NextAction::Granted`], the
/// lock belongs to a [`LocalLease`](crate::held::LocalLease). If that lease ends before JavaScript accepts it, the
/// acquisition continues with [`on_grant_expired`](Self::on_grant_expired).
///
/// At most one round is in flight, and only in [`Phase::Voting`]. Every round has a lock id of its own, so a delayed
/// request or release from an earlier round cannot affect a later one. The requests that follow a round carry its
/// number, and their replies are ignored once another round has begun. All that is part of the call's [`Bid`].
///
/// The rounds are in this file, the time between them is in [`waiting`], and the two ways to end are in [`grant`] and
/// [`failure`]. The [variations](self#variations) have files of their own too, whose methods do nothing for other calls.
#[derive(Clone, Debug, Hash)]
pub(crate) struct Acquisition {
    pub(crate) params: AcquireParams,
    pub(crate) client: ClientId,
    pub(crate) queues: QueueHandle,
    phase: Phase,
    deadlines: Deadlines,
    pub(crate) bid: Bid,

    /// The number of rounds that this call has begun.
    pub(crate) rounds: u32,
    /// The other call of this process behind which this one has given up.
    local_blocker: Option<LocalBlocker>,
    /// The call has found a key taken, by this process or another.
    pub(crate) contended: bool,
    /// The call has waited behind a local holder, a local waiter for a busy key, or waiters of other processes.
    pub(crate) is_behind_others: bool,

    retries: Retries,
    acceptance: Acceptance,
    /// The call has been waiting behind the delegate of its local queue.
    is_follower: bool,
    /// `None` until the call goes into overtime.
    overtime: Option<OvertimeProgress>,
}

impl Acquisition {
    pub(crate) fn new(mut params: AcquireParams, call: SlotId, client: ClientId, context: &mut EngineContext) -> Self {
        ticket::convert_wait_to_overtime(&mut params);
        Self::with_params(params, call, client, context)
    }

    fn with_params(params: AcquireParams, call: SlotId, client: ClientId, context: &mut EngineContext) -> Self {
        Self {
            client,
            queues: context.local_queues.add_ref(&params),
            phase: Phase::QueuedLocally,
            deadlines: Deadlines::new(context.now(), params.retry.wait, context.config().connect_timeout),
            bid: Bid::new(&params, call, client, context.now()),
            rounds: 0,
            local_blocker: None,
            contended: false,
            is_behind_others: false,
            retries: Retries::default(),
            acceptance: Acceptance::new(&params, context.config()),
            is_follower: false,
            overtime: None,
            params,
        }
    }

    /// Whether the call waits for other holders. A non-blocking call enters no queue and fails when it is refused, but
    /// it does wait for connections.
    pub(crate) fn is_blocking(&self) -> bool {
        !self.params.retry.wait.is_zero()
    }

    pub(crate) fn is_queued_locally(&self) -> bool {
        matches!(self.phase, Phase::QueuedLocally)
    }

    pub(crate) fn is_queued_remotely(&self) -> bool {
        self.bid.remote.is_queued()
    }

    pub(crate) fn is_awaiting_connection(&self) -> bool {
        matches!(self.phase, Phase::AwaitingConnection { .. })
    }

    pub(crate) fn is_awaiting_admission(&self) -> bool {
        matches!(self.phase, Phase::AwaitingAdmission { .. })
    }

    pub(crate) fn is_asleep(&self) -> bool {
        matches!(self.phase, Phase::Sleeping(_))
    }

    fn is_between_rounds(&self) -> bool {
        matches!(self.phase, Phase::Sleeping(_) | Phase::ReadingHolders { .. })
    }

    /// Whether the round with this number still occupies the admission window: it is in flight, or has won a lock that
    /// JavaScript has not accepted yet.
    pub(crate) fn is_round_active(&self, round: u32) -> bool {
        self.bid.round_number == round && matches!(self.phase, Phase::Voting | Phase::Granted { .. })
    }

    /// The deadline by which the call is ordered while it waits for admission. For a non-blocking call this is `now`,
    /// so it goes first, but only in its first attempt.
    pub(crate) fn admission_deadline(&self, now: Instant) -> Instant {
        self.deadlines.wait_end().or(self.planned_overtime_end()).unwrap_or(now)
    }

    /// The slot of the lock that the round in flight requests.
    pub(crate) fn requested_lock(&self) -> Option<SlotId> {
        self.bid.round.lock().map(|lock| lock.slot)
    }

    /// The slot of the lock that waits for JavaScript to accept it.
    pub(crate) fn granted_lock(&self) -> Option<SlotId> {
        if let Phase::Granted { lock } = self.phase { Some(lock) } else { None }
    }

    /// The last failed round, of this call or of an earlier waiter in its local queue.
    pub(crate) fn failed_round(&self) -> Option<&FailedRound> {
        self.bid.last_failed_round.as_ref()
    }

    fn failed_tally(&self) -> Option<&Tally> {
        self.bid.last_failed_round.as_ref().map(|round| &round.tally)
    }

    /// Starts a call that no other call of this process is ahead of. It heads for its first round, unless others should
    /// go first.
    pub(crate) fn start(&mut self, context: &mut CallContext<'_>) -> NextAction {
        debug_assert!(self.is_queued_locally(), "an acquisition starts from its local queue");

        self.on_head_of_local_queue(context.common);
        if is_due(self.effective_deadline(), context.now()) {
            return if self.bid.last_failed_round.is_some() { self.fail(context.common) } else { NextAction::GiveUp };
        }

        self.stay_behind_local_call(context)
            .or_else(|| self.let_other_processes_go_first(context))
            .unwrap_or_else(|| self.await_connections(context))
    }

    /// From now on, the call waits on behalf of its process.
    fn on_head_of_local_queue(&mut self, context: &EngineContext) {
        self.discount_reclaim_period(context);
        if !self.acceptance.has_missed_grant && !self.is_follower {
            self.bid.remote.begin_waiting(context.now());
        }
        if self.params.mode.is_exclusive() && self.is_blocking() {
            // If the call gives up before its first round, it reports what an earlier waiter has found.
            self.bid.last_failed_round = context.local_queues.failed_round(&self.queues, context.now()).cloned();
        }
    }

    /// Puts the call to sleep if other processes are known to be waiting. Returns `None` if it may go ahead.
    fn let_other_processes_go_first(&mut self, context: &mut CallContext<'_>) -> Option<NextAction> {
        let wait_end = self.deadlines.wait_end()?;

        let mut time_slice = context.common.local_queues.time_slice(&self.queues);
        if time_slice.owes_yield {
            context.common.local_queues.begin_yielding(&self.queues, context.now());
            time_slice.begin_yielding(context.now());
        }

        let has_waited_remotely = self.stop_following(context);
        if self.claim_free_permit(context.common) {
            return None;
        }
        let yield_until = time_slice.yield_until.filter(|until| context.now() < *until && *until < wait_end);

        // A call that is about to yield to processes that poll may as well find out whether they still have to.
        let tests_queue = yield_until.is_some() && context.common.is_queue_refusal_in_doubt(self.client);
        let wants_queue = time_slice.remote_waiters != RemoteWaiters::None || tests_queue;
        let must_enqueue = wants_queue && context.common.is_ready_for_rounds();
        if must_enqueue && !has_waited_remotely && self.enqueue_remote(context) {
            context.common.local_queues.offer_delegate(context.call, &self.queues);
            return Some(self.sleep_and_log(context));
        }

        // Leave the key free for processes that poll, if the call has the time.
        let yield_until = yield_until?;
        log_call!(context.call, &self.params.keys, Yields(yield_until.saturating_duration_since(context.now())));
        self.phase = Phase::Sleeping(SleepTimers::default().with(SleepTimer::Yield, Some(yield_until)));
        Some(NextAction::Wait(self.timer()))
    }

    /// Heads for the first round, which usually finds the nodes connected.
    fn await_connections(&mut self, context: &mut CallContext<'_>) -> NextAction {
        let deadline = (context.now() + context.config().connect_timeout).min(self.deadlines.connection_wait_end());
        self.phase = Phase::AwaitingConnection { deadline };

        let next = self.proceed_if_connected(context);
        if self.is_awaiting_connection() {
            log_call!(context.call, &self.params.keys, AwaitsNodes);
        }
        next
    }

    /// Keeps a call that was made non-blocking from awaiting connections for longer than the `wait` of its caller.
    pub(crate) fn limit_connection_wait(&mut self, wait: Duration) {
        self.deadlines.limit_connection_wait(wait);
    }

    /// Postpones the call's deadlines by the reclaim period, in which servers that have just started grant no locks.
    fn discount_reclaim_period(&mut self, context: &EngineContext) {
        if let Some(period) = context.connectivity.reclaim_period()
            && let Some(delay) = self.deadlines.discount_reclaim_period(period)
            && let Phase::AwaitingConnection { deadline } = &mut self.phase
        {
            *deadline = *deadline + delay;
        }
    }

    /// Requests admission for a call that awaits connections, once the nodes are ready or it can wait no longer.
    pub(crate) fn proceed_if_connected(&mut self, context: &mut CallContext<'_>) -> NextAction {
        self.discount_reclaim_period(context.common);
        let Phase::AwaitingConnection { deadline } = self.phase else { return NextAction::Wait(self.timer()) };

        if let Some(overall) = self.deadlines.overall()
            && context.now() >= overall
        {
            return self.on_deadline_while_connecting(context, overall);
        }
        if context.common.is_ready_for_rounds() || context.now() >= deadline {
            return self.request_admission();
        }

        // No event marks the instant at which the engine stops waiting for the slowest nodes, so it needs a timer.
        let EngineContext { connectivity, redlock, .. } = &*context.common;
        let last_nodes_deadline = connectivity.last_nodes_deadline(redlock).filter(|at| context.now() < *at);
        NextAction::Wait(earliest([Some(deadline), last_nodes_deadline]))
    }

    /// The call's `overall` deadline has passed while it was awaiting connections. If a quorum can vote by now, the
    /// call still gets one round, and waits for a pending membership sync for as long as it would wait for votes.
    fn on_deadline_while_connecting(&mut self, context: &mut CallContext<'_>, overall: Instant) -> NextAction {
        let deadline = overall + context.config().round_timeout(self.params.ttl);
        if context.nodes().voter_count() < context.quorum() || context.now() >= deadline {
            return self.fail(context.common);
        }
        if !context.common.membership.is_awaiting_records() {
            return self.request_admission();
        }

        self.phase = Phase::AwaitingConnection { deadline };
        NextAction::Wait(Some(deadline))
    }

    /// Handles the call's timer.
    pub(crate) fn tick(&mut self, context: &mut CallContext<'_>) -> NextAction {
        self.discount_reclaim_period(context.common);
        if !is_due(self.timer(), context.now()) && !self.is_awaiting_connection() {
            return NextAction::Wait(self.timer());
        }

        match self.phase {
            Phase::AwaitingConnection { .. } => self.proceed_if_connected(context),
            Phase::Voting if self.bid.split_wait.is_cut_due(context.now()) => {
                if self.can_use_round(context.common, false) {
                    self.fail_round(context)
                } else {
                    self.repeat_round(context)
                }
            }
            Phase::Voting => {
                self.bid.round.time_out();
                self.decide(context)
            }

            // A delegate that has to poll may not have tried since the key became free, so its follower tries itself.
            Phase::QueuedLocally if self.is_follower && !self.may_be_notified(context.common) => {
                self.try_final_round(context)
            }
            Phase::QueuedLocally => NextAction::GiveUp,
            Phase::AwaitingAdmission { .. } => self.on_admission_timer(context.common),
            Phase::Sleeping(_) => self.wake(context),
            Phase::BackingOff { .. } => self.end_backoff(context),
            Phase::ReadingHolders { .. } => self.on_read_timed_out(context),
            Phase::Spectating | Phase::Granted { .. } | Phase::Suspended { .. } => NextAction::Wait(None),
        }
    }

    /// When [`tick`](Self::tick) is due next.
    pub(crate) fn timer(&self) -> Option<Instant> {
        match self.phase {
            // An outage that the call has seen may be over by now. If not, the call ahead soon gives up.
            Phase::QueuedLocally => self.deadlines.overall(),
            Phase::AwaitingAdmission { outage_check_at } => earliest([self.deadlines.overall(), Some(outage_check_at)]),
            Phase::AwaitingConnection { deadline } | Phase::ReadingHolders { deadline, .. } => Some(deadline),
            Phase::BackingOff { until } => Some(until),
            Phase::Voting => earliest([Some(self.bid.round.timer()), self.bid.split_wait.cut_at()]),
            Phase::Sleeping(_) => self.sleep_timers().next_at(),
            Phase::Spectating | Phase::Granted { .. } | Phase::Suspended { .. } => None,
        }
    }

    /// When the call gives up. During an outage this may be before the end of its `wait`, because a call may be willing
    /// to wait longer for other holders than for nodes that cannot vote.
    fn effective_deadline(&self) -> Option<Instant> {
        match self.failed_round().and_then(|round| round.outage) {
            Some(outage) => self.deadlines.outage_wait_end(outage.since, self.params.retry.outage_wait),
            None => self.deadlines.overall(),
        }
    }
}

// A round: how it begins, when it is decided, and what follows if it fails.

impl Acquisition {
    /// Requests the keys from all nodes, now that the call has been admitted.
    pub(crate) fn begin_round(&mut self, context: &mut CallContext<'_>) -> NextAction {
        debug_assert!(self.is_awaiting_admission(), "a round begins only after a request for admission");
        debug_assert!(self.bid.round.lock().is_none(), "the previous round must be over");

        if let Some(next) = self.follow_delegate(context) {
            return next;
        }
        self.deadlines.on_round_begun(context.now() + context.config().round_timeout(self.params.ttl));

        if let Some(next) = self.reserve_permit(context) {
            return next;
        }

        let tokens = context.config().fencing.then(|| TokenRange::starting_at(context.platform.unix_micros()));
        let bypassed_keys = self.choose_bypassed_keys();
        self.bid.remote.on_round_begun();
        let scope = self.choose_scope(context.common);
        let meta = RequestMeta {
            shared: self.params.mode.is_shared(),
            tokens,
            bypassed_keys,
            scope,
            ..RequestMeta::default()
        };
        let key_ttl = self.key_ttl(context.common);
        let mut lock = context.new_lock(self.bid.keys.clone(), meta, key_ttl);
        let rule = self.choose_rule(context.common);
        lock.redemption = self.redemption(context.common, rule);
        context.send_grant_marks(rule);

        self.bid.round = Round::begin(&mut context.common.redlock, lock, self.params.ttl, rule);
        self.rounds += 1;
        self.bid.round_number += 1;
        self.bid.inherited_terms = None;
        self.bid.last_call_before_round = context.common.local_queues.last_call();
        self.bid.split_wait.cancel_cut();
        self.bid.tokens = TokenNegotiation::default();
        self.bid.needs_all_nodes = matches!(rule, RoundRule::Wide { .. });
        self.phase = Phase::Voting;
        self.read_holders_with_round(context);

        // The round is lost already if too few nodes can vote.
        self.decide(context)
    }

    /// The rule for the next round. If no round can win, a normal one finds that out without asking young servers.
    fn choose_rule(&self, context: &EngineContext) -> RoundRule {
        if context.nodes().young_voters().is_empty() {
            return RoundRule::Normal;
        }
        context
            .nodes()
            .round_rule(context.config(), self.params.guarded_ttl(), context.now())
            .unwrap_or(RoundRule::Normal)
    }

    /// Whether the servers are too young for this call's TTL, although calls with a shorter TTL may get locks.
    pub(crate) fn is_ttl_too_long(&self, context: &EngineContext) -> bool {
        !context.nodes().young_voters().is_empty() && self.choose_rule(context) == RoundRule::Normal
    }

    /// The TTL to request from the nodes. A lock with `holdForTtl` has to last for its whole TTL counted from the
    /// grant, so it needs a margin for the duration of the round and for clock drift.
    fn key_ttl(&self, context: &EngineContext) -> Duration {
        let AcquireParams { ttl, hold_for_ttl, .. } = self.params;
        if hold_for_ttl { context.config().ttl_from_grant(ttl) + context.config().drift(ttl) } else { ttl }
    }

    /// Handles a node's reply to the round in flight.
    pub(crate) fn on_vote(
        &mut self,
        context: &mut CallContext<'_>,
        node: usize,
        kind: RequestKind,
        reply: &Reply,
    ) -> NextAction {
        if !self.bid.round.on_reply(&mut context.common.redlock, node, kind, reply) {
            return NextAction::Wait(self.timer());
        }

        self.bid.tokens.on_reply(node, reply);
        self.decide(context)
    }

    /// Handles a vote that arrives after its round has failed. The vote cannot change the result, but it still shows
    /// whether another holder has the key on that node.
    pub(crate) fn on_late_vote(&mut self, context: &mut CallContext<'_>, node: usize, round: u32, reply: &Reply) {
        if round != self.bid.round_number || !self.is_between_rounds() {
            return;
        }
        let Some(vote) = reply.vote() else { return };

        self.bid.round.on_late_vote(node, vote);
        self.on_keys_blocked(context.common, vote.refused);
        let Some(FailedRound { tally, .. }) = &mut self.bid.last_failed_round else { return };
        tally.record_vote(node, vote);

        if !vote.refused.is_empty() {
            self.read_late_holders(context, node);
        }
    }

    /// Evaluates the votes so far, and ends the round if they decide it.
    fn decide(&mut self, context: &mut CallContext<'_>) -> NextAction {
        debug_assert!(matches!(self.phase, Phase::Voting), "only a round in flight can be decided");

        let mut result = self.bid.round.result(&context.common.redlock);
        let mut token_quorum = self.bid.round.rule().votes_needed(context.config());
        self.bid.needs_all_nodes |= context.common.membership.needs_all_nodes();
        if self.bid.needs_all_nodes {
            // Any node may be the only one that remembers a lock, or that a conflicting membership has in common with
            // ours.
            result = self.bid.round.tally().unanimous_result(result, |node| context.nodes().error(node).is_some());
            token_quorum = self.bid.round.tally().min_grant_count();
        }
        result = self.bid.round.result_with_ticket(result, context.quorum());
        if result == VoteResult::Rejected && self.awaits_votes_on_earlier_keys(context.quorum()) {
            result = VoteResult::Pending;
        }

        if result == VoteResult::Pending {
            self.limit_split_round(context.common);
        } else if self.bid.round.was_sent() {
            self.bid.split_wait.cancel_cut();

            let now = context.now();
            let timeout = context.config().round_timeout(self.params.ttl);
            let distance = context.nodes().quorum_min_rtt();
            context.common.admission.on_round_finished(now, self.bid.round.sent_at(), timeout, distance);
        }

        match result {
            VoteResult::Pending => NextAction::Wait(self.timer()),
            _ if !self.can_use_round(context.common, result == VoteResult::Granted) => self.repeat_round(context),
            VoteResult::Rejected if self.needs_round_for_each_key(context.quorum()) => self.repeat_round(context),
            VoteResult::Rejected => self.fail_round(context),
            VoteResult::Granted
                if context.config().fencing && !self.bid.round.tally().has_recorded_tokens(token_quorum) =>
            {
                self.negotiate_tokens(context, token_quorum)
            }
            VoteResult::Granted => match self.bid.round.take_lease(&mut context.common.redlock) {
                Some(mut lease) => {
                    self.adopt_lease(context.common, &mut lease);
                    context.common.connectivity.on_round_with_quorum();
                    self.release_ticket(context.common, &lease);
                    NextAction::Granted(lease)
                }
                None => self.fail_round(context),
            },
        }
    }

    /// Releases whatever the round was granted, and decides whether the call waits for another round or fails.
    fn fail_round(&mut self, context: &mut CallContext<'_>) -> NextAction {
        self.undo_round(context);

        // In these two cases, the round does not count as the call's own failure.
        if let Some(next) = self.await_reconnect(context).or_else(|| self.wait_behind_delegate(context)) {
            return next;
        }

        self.read_holders(context);
        self.record_failed_round(context.common);
        if self.may_retry(context.common) { self.await_next_round(context) } else { self.end_last_round(context) }
    }

    /// Gives back what a failed round has taken, on the nodes and in this process, and notes whether it has met a
    /// rival.
    fn undo_round(&mut self, context: &mut CallContext<'_>) {
        let call = context.call;
        let votes = || failure::report_votes(self.bid.round.tally(), context.now());
        log_call!(call, &self.params.keys, RoundFailed { round: self.rounds.max(1), votes: &votes() });

        if let Some(mut lock) = self.bid.round.abort() {
            self.keep_earlier_keys(context, &mut lock);
            context.common.pending.release_round(lock, self.bid.address, self.bid.round_number);
        }
        if self.was_refused() {
            self.contended = true;
            self.remember_granted_keys(context.quorum());
            self.bid.remote.on_round_refused(
                context,
                &self.params,
                &self.queues,
                self.bid.round.tally().refused_keys(),
            );
        }
        if self.params.mode.is_semaphore() {
            context.common.local_queues.unreserve_permit(call, &self.queues);
        }
    }

    /// Whether a node has refused the last round.
    fn was_refused(&self) -> bool {
        self.bid.round.tally().has_refusal()
    }

    /// Sleeps after a failed round: in the remote queue if the key is taken, and otherwise until the next poll.
    fn await_next_round(&mut self, context: &mut CallContext<'_>) -> NextAction {
        self.bid.split_wait.on_sleep();

        // A call that is no longer eligible stays out of the remote queue: another call of this process has got the
        // lock meanwhile, and may hand it over.
        if self.was_refused() && context.common.local_queues.is_eligible(context.call, &self.queues) {
            self.sleep(context);
            self.await_notification(context)
        } else {
            self.sleep_and_log(context)
        }
    }

    /// Fails the call. If it was refused, it first waits for the holders, so that the error can name them.
    fn end_last_round(&mut self, context: &mut CallContext<'_>) -> NextAction {
        if !self.was_refused() {
            return self.fail(context.common);
        }

        let deadline = context.now() + context.config().round_timeout(self.params.ttl);
        self.phase = Phase::ReadingHolders { since: context.now(), deadline };
        if self.has_read_with_round() { self.review_holders(context) } else { NextAction::Wait(Some(deadline)) }
    }

    /// Ends the round in flight, if there is one, and releases its lock on every node that may have granted a key.
    pub(crate) fn abort_round(&mut self, context: &mut EngineContext) {
        if let Some(lock) = self.bid.round.abort() {
            context.pending.release_round(lock, self.bid.address, self.bid.round_number);
        }
    }

    /// Waits for connections that a quorum needs and that are being restored. Afterwards even a non-blocking call gets
    /// another round. Returns `None` if there are no such connections, or the call has no time for them.
    fn await_reconnect(&mut self, context: &mut CallContext<'_>) -> Option<NextAction> {
        let EngineContext { connectivity, redlock, .. } = &*context.common;
        let deadline = connectivity.reconnect_deadline(redlock)?.min(self.deadlines.connection_wait_end());
        if context.now() >= deadline || is_due(self.deadlines.overall(), context.now()) {
            return None;
        }

        log_call!(context.call, &self.params.keys, AwaitsNodes);
        self.give_back_keys(context.common);
        self.deadlines.allow_another_round();
        self.phase = Phase::AwaitingConnection { deadline };
        Some(NextAction::Wait(Some(deadline)))
    }

    /// Saves the tally of the round that has just failed, and tracks whether the failure is part of an outage.
    fn record_failed_round(&mut self, context: &mut EngineContext) {
        let tally = self.bid.round.tally().clone();
        let rule = self.bid.round.rule();

        let outage = match tally.failure_kind_by(rule, context.config()) {
            AcquireFailure::Unavailable => Some(self.record_outage(context)),
            AcquireFailure::Contended | AcquireFailure::TimedOut | AcquireFailure::Undecided => {
                context.connectivity.on_round_with_quorum();
                None
            }
        };
        self.bid.last_failed_round = Some(FailedRound { tally, rule, outage });
    }

    /// Records that too few nodes have voted in the last round, and returns the outage as this call has seen it.
    fn record_outage(&self, context: &mut EngineContext) -> Outage {
        let now = context.now();
        let outage = if self.is_ttl_too_long(context) {
            Outage { since: self.bid.round.sent_at(), last_seen_at: now }
        } else {
            context.connectivity.on_round_without_quorum(self.bid.round.sent_at(), now)
        };

        self.share_timeout(context, outage);

        // The outage may concern only this call, for example if an ACL denies its key. Other calls then keep stopping
        // the engine's clock.
        let known = self.failed_round().and_then(|round| round.outage);
        Outage { since: known.unwrap_or(outage).since, ..outage }
    }
}
