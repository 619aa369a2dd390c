//! One acquire call, until JavaScript has the lock or the failure: its rounds, and the sleeps between them. Each round asks for a
//! lock of its own. JavaScript's `attempts` are this call's rounds.

pub(crate) mod failure;
mod fencing;
mod intent;
mod permit;
mod remote_wait;

use alloc::borrow::Cow;
use core::time::Duration;

use crate::api::{AcquireFailure, AcquireParams, ClientId, FailureReport};
use crate::context::{CallContext, EngineContext, OrphanedLock};
use crate::fencing::TokenRange;
use crate::keys::Keys;
use crate::nodes::mask::NodeMask;
use crate::prelude::*;
use crate::protocol::{KeyState, Reply, RequestKind, RequestMeta, TokenRejection};
use crate::queue::local::QueueHandle;
use crate::redlock::lease::QuorumLease;
use crate::redlock::replication::ReplicatedLock;
use crate::redlock::round::Round;
use crate::redlock::tally::{Tally, VoteResult};
use crate::slab::SlotKey;
use crate::time::Instant;

/// The result of one step of an attempt.
#[expect(clippy::large_enum_variant, reason = "there is one at a time, and it is used at once")]
pub(crate) enum NextAction {
    Wait(Instant),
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
    Sleeping { poll: Instant, expiry: Instant, wakeup: Instant },
    /// The last round failed. The client now asks the nodes who holds the keys.
    ReadingHolders { until: Instant },
    /// A quorum has granted the lock. JavaScript has not accepted it yet.
    Granted { lock: SlotKey },
    /// JavaScript did not accept the lock in time, since its event loop is blocked. Until it reacts, others go first.
    Suspended { since: Instant },
}

/// A call that wants a lock, and does not have it yet. It belongs to its slot in the engine.
///
/// The engine calls `lead` when no other call of this process comes first, and from then on `answer` and `tick`. Each of them
/// returns what comes next. After `Step::Granted` the lock has a [`Lease`](crate::held::Lease). If that ends before JavaScript
/// accepts it, the attempt goes on with `take_back`.
#[derive(Clone, Debug, Hash)]
pub(crate) struct Acquisition {
    pub(crate) call: AcquireParams,
    pub(crate) client: ClientId,
    pub(crate) queues: QueueHandle,
    /// The keys of its place on the nodes.
    pub(crate) keys: Keys,
    pub(crate) round: Round,
    /// What nodes have said in this round instead of recording the tokens.
    token_rejections: Vec<(usize, TokenRejection)>,
    /// Processes with another list of nodes may have the lock. A node that fails in this round does not change that: its vote may
    /// count.
    needs_all_nodes: bool,
    /// The number of rounds begun.
    pub(crate) rounds: u32,
    /// How often the call has looked by itself whether the keys are free.
    polls: u32,
    /// How many rounds it has begun on its own initiative after the first, which [`Retry::max_retries`](crate::Retry) limits.
    retries: u32,
    deadline: Instant,
    /// A call that only tries once waits for connections until then, however often they break.
    connect_deadline: Instant,
    began: Instant,
    /// The deadlines have been moved by the part of [`Context::startup`] that lies before this moment.
    discounted_until: Instant,
    /// Since when this call wants the keys on behalf of this process.
    head_since: Instant,
    /// It is the turn of this call, as a node has said since its last round.
    was_notified: bool,
    /// The call shares its key, and was parked behind the delegate of its line.
    is_follower: bool,
    /// The call stands in the queues of the nodes.
    is_queued_remotely: bool,
    /// The nodes on which it may stand in a queue.
    queued_on: NodeMask,
    /// How many calls are ahead of it in the queue, if a node has said that since the call last asked or looked.
    ahead: Option<u32>,
    /// How many times in a row the call could not use its turn: votes were split, or another of its keys was taken.
    backoff_exponent: u32,
    /// A node has said that this place is free.
    free_place: Option<usize>,
    phase: Phase,
    /// The last complete round that failed.
    last_failed: Option<Tally>,
    /// The call found a key taken, by this process or another.
    pub(crate) contended: bool,
    /// How many locks JavaScript did not accept in time.
    missed_grants: u32,
    time_to_accept: Duration,
    /// After the last round, the nodes were asked about all places of the key.
    probes_all_places: bool,
    /// The call has asked for a second place since its last poll.
    has_asked_twice: bool,
    /// For each place of the key, the nodes on which it is free.
    free_on: Vec<NodeMask>,
    intent_lock: Option<ReplicatedLock>,
}

impl Acquisition {
    pub(crate) fn new(call: AcquireParams, client: ClientId, context: &mut EngineContext) -> Self {
        let spot = context.local_queues.add_ref(&call);
        // Such a call does not wait for other holders, but it waits for the connections.
        let deadline = if call.retry.wait.is_zero() { Instant::NEVER } else { context.now() + call.retry.wait };
        Self {
            client,
            round: Round::default(),
            token_rejections: Vec::new(),
            needs_all_nodes: false,
            rounds: 0,
            polls: 0,
            retries: 0,
            deadline,
            connect_deadline: context.now() + context.config().connect_timeout,
            began: context.now(),
            discounted_until: context.now(),
            head_since: context.now(),
            was_notified: false,
            is_follower: false,
            is_queued_remotely: false,
            queued_on: NodeMask::default(),
            ahead: None,
            backoff_exponent: 0,
            free_place: None,
            phase: Phase::QueuedLocally,
            last_failed: None,
            contended: false,
            missed_grants: 0,
            time_to_accept: ACCEPT_TIMEOUT,
            queues: spot,
            keys: call.keys.clone(),
            probes_all_places: false,
            has_asked_twice: false,
            free_on: Vec::new(),
            intent_lock: None,
            call,
        }
    }

    /// Whether the call waits until the nodes have been reached.
    pub(crate) fn awaits_contact(&self) -> bool {
        matches!(self.phase, Phase::AwaitingConnection { .. })
    }

    /// Whether the call waits for other holders. One that does not stands in no line, and ends when it is refused. But it waits for the
    /// connections.
    pub(crate) fn is_blocking(&self) -> bool {
        !self.call.retry.wait.is_zero()
    }

    pub(crate) fn is_parked(&self) -> bool {
        matches!(self.phase, Phase::QueuedLocally)
    }

    /// When the call's wait ends. A call that does not wait goes first.
    pub(crate) fn admission_deadline(&self, now: Instant) -> Instant {
        if self.is_blocking() { self.deadline } else { now }
    }

    pub(crate) fn is_ready(&self) -> bool {
        matches!(self.phase, Phase::AwaitingAdmission)
    }

    /// Whether this round is under way, or has led to a lock that JavaScript has not accepted yet.
    pub(crate) fn is_busy(&self, round: u32) -> bool {
        self.rounds == round && matches!(self.phase, Phase::Voting | Phase::Granted { .. })
    }

    /// Whether this call is still parked behind `first`, whose round has had no answer for most of the time that this call has waited.
    /// A round that began later says nothing: the call may have waited for a holder until then.
    pub(crate) fn waits_for_unanswered(&self, first: &Acquisition, now: Instant) -> bool {
        let is_silent =
            matches!(first.phase, Phase::Voting) && !first.round.ballot().votes().iter().any(|vote| vote.replied);
        let is_old =
            now.saturating_duration_since(first.round.sent_at()) > now.saturating_duration_since(self.began) * 9 / 10;
        self.is_parked() && self.is_blocking() && is_silent && is_old
    }

    /// The lock that the nodes are asked for now.
    pub(crate) fn wanted_lock(&self) -> Option<SlotKey> {
        self.round.lock().map(|lock| lock.slot)
    }

    /// The lock that the call has got.
    pub(crate) fn granted_lock(&self) -> Option<SlotKey> {
        if let Phase::Granted { lock } = self.phase { Some(lock) } else { None }
    }

    pub(crate) fn is_queued(&self) -> bool {
        self.is_queued_remotely
    }

    pub(crate) fn is_asleep(&self) -> bool {
        matches!(self.phase, Phase::Sleeping { .. })
    }

    /// The call is first in this process. It asks the nodes, or first lets other processes try.
    pub(crate) fn start(&mut self, context: &mut CallContext<'_>) -> NextAction {
        self.discount_startup(context.engine);
        if self.missed_grants == 0 && !self.is_follower {
            self.head_since = context.now();
        }
        if self.call.limit == 1 && !self.queues.shared && self.is_blocking() {
            // The votes may come from the calls before this one.
            self.last_failed = context.engine.local_queues.failed_round(&self.queues, context.now()).cloned();
        }
        if context.now() >= self.effective_deadline() {
            return self.end(context.engine);
        }
        if let Some(parked) = self.follow_delegate(context) {
            return parked;
        }

        // A delegate that has got the lock has got the turn for its followers, too.
        let call = context.call;
        let has_turn =
            core::mem::take(&mut self.is_follower) && !context.engine.local_queues.is_delegate(call, &self.queues);
        self.was_notified |= has_turn;
        let turn = context.engine.local_queues.turn(&self.queues);
        let must_queue = self.is_blocking() && turn.has_remote_waiters && context.engine.is_ready_for_rounds();
        if must_queue && !has_turn && self.enqueue_remote(context) {
            context.engine.local_queues.offer_delegate(call, &self.queues);
            return self.sleep(context);
        }
        if self.is_blocking()
            && let Some(yield_until) = turn.yield_until
            && context.now() < yield_until
            && yield_until < self.deadline
        {
            self.phase = Phase::Sleeping { poll: Instant::NEVER, expiry: Instant::NEVER, wakeup: yield_until };
            return NextAction::Wait(self.timer());
        }
        let until = (context.now() + context.config().connect_timeout).min(self.connections_deadline());
        self.phase = Phase::AwaitingConnection { until };
        self.begin_first_round(context)
    }

    /// Until when the call may wait for connections.
    fn connections_deadline(&self) -> Instant {
        if self.is_blocking() { self.deadline } else { self.connect_deadline }
    }

    /// Servers that have just started grant no locks for a second. That time does not count against the call's deadlines.
    fn discount_startup(&mut self, context: &EngineContext) {
        let Some(startup) = context.startup.as_ref().filter(|startup| startup.end > self.discounted_until) else {
            return;
        };
        let span = startup.end.saturating_duration_since(startup.start.max(self.discounted_until));
        self.discounted_until = startup.end;

        self.postpone(span);
        if let Phase::AwaitingConnection { until } = &mut self.phase {
            *until = *until + span;
        }
    }

    fn postpone(&mut self, span: Duration) {
        self.began = self.began + span;
        self.deadline = self.deadline + span;
        self.connect_deadline = self.connect_deadline + span;
    }

    /// The wait has ended while the call was waiting for nodes. If a quorum votes by now, the call makes its last attempt, and waits
    /// for the nodes' records as it would for their votes.
    fn end_contact(&mut self, context: &mut CallContext<'_>) -> NextAction {
        let until = self.deadline + context.config().round_timeout(self.call.ttl);
        if context.nodes().voter_count() < context.quorum() || context.now() >= until {
            return self.end(context.engine);
        }
        if !context.engine.membership.is_syncing() {
            return self.request_admission();
        }
        self.phase = Phase::AwaitingConnection { until };
        NextAction::Wait(until)
    }

    /// The last complete round that failed, of this call or of those before it.
    pub(crate) fn failed_round(&self) -> Option<&Tally> {
        self.last_failed.as_ref()
    }

    /// Begins the first round, once it is known which nodes can be asked.
    pub(crate) fn begin_first_round(&mut self, context: &mut CallContext<'_>) -> NextAction {
        self.discount_startup(context.engine);
        match self.phase {
            Phase::AwaitingConnection { .. } if context.now() >= self.deadline => self.end_contact(context),
            Phase::AwaitingConnection { until } if !context.engine.is_ready_for_rounds() && context.now() < until => {
                let patience_end =
                    context.engine.straggler_deadline().filter(|at| context.now() < *at).unwrap_or(until);
                NextAction::Wait(until.min(patience_end))
            }
            Phase::AwaitingConnection { .. } => self.request_admission(),
            _ => NextAction::Wait(self.timer()),
        }
    }

    /// A node has voted on the lock of the present round.
    pub(crate) fn answer(
        &mut self,
        context: &mut CallContext<'_>,
        node: usize,
        kind: RequestKind,
        reply: &Reply,
    ) -> NextAction {
        if !self.round.on_reply(&mut context.engine.redlock, node, kind, reply) {
            return NextAction::Wait(self.timer());
        }
        self.note_tokens(node, reply);
        self.decide(context)
    }

    /// A node has voted on the lock of a round that has failed already. The vote still tells whether the node keeps the key for
    /// another holder.
    pub(crate) fn answer_late(&mut self, context: &mut CallContext<'_>, node: usize, round: u32, reply: &Reply) {
        let Some((yes, no, fault)) = reply.votes().filter(|_| round == self.rounds && self.is_between_rounds()) else {
            return;
        };
        self.round.on_late_reply(node, (yes, no, fault.clone()));
        let is_asked = self.reads_all_permits();
        if let Some(ballot) = &mut self.last_failed {
            ballot.record(node, yes, no, fault.clone());
            if no != 0 && !is_asked {
                let call = context.call;
                context.engine.redlock.probe(node, call, RequestKind::GetHolder { round: self.rounds }, &self.keys);
            }
        }
    }

    fn is_between_rounds(&self) -> bool {
        matches!(self.phase, Phase::Sleeping { .. } | Phase::ReadingHolders { .. })
    }

    pub(crate) fn tick(&mut self, context: &mut CallContext<'_>) -> NextAction {
        self.discount_startup(context.engine);
        if context.now() < self.timer() && !self.awaits_contact() {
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
            Phase::Sleeping { .. } if context.now() >= self.effective_deadline() => self.try_a_last_time(context),
            Phase::Sleeping { poll, expiry, wakeup } if context.engine.membership.is_syncing() => {
                // A node will say in a moment which lists of nodes are in use.
                let soon = context.now() + MIN_RETRY_DELAY;
                self.phase =
                    Phase::Sleeping { poll: poll.max(soon), expiry: expiry.max(soon), wakeup: wakeup.max(soon) };
                NextAction::Wait(self.timer())
            }
            Phase::Sleeping { poll, expiry, .. } if context.now() < poll => {
                // Only the first one in a queue asks when the key has expired. The others look whether it does.
                let others_ask = self.ahead.is_some_and(|ahead| ahead > 0 || context.now() < expiry);
                if self.is_queued_remotely && !self.was_notified && others_ask {
                    return self.poll_remote_queues(context);
                }
                if self.was_notified { self.request_admission() } else { self.retry(context) }
            }
            // A waiter in a queue only checks that it is still there. The one at the head also asks for the lock, because the queue's node
            // may be the only one that still has the key.
            Phase::Sleeping { .. } if self.expects_notification() && self.rounds > 0 && self.ahead != Some(0) => {
                self.sleep(context);
                self.poll_remote_queues(context)
            }
            Phase::Sleeping { .. } => {
                self.polls = self.polls.saturating_add(1);
                // Another place may be free before the one that is expected to expire.
                self.free_place = None;
                self.retry(context)
            }
            Phase::ReadingHolders { .. } => self.end(context.engine),
            Phase::Granted { .. } | Phase::Suspended { .. } => NextAction::Wait(Instant::NEVER),
        }
    }

    pub(crate) fn timer(&self) -> Instant {
        match self.phase {
            Phase::QueuedLocally => self.deadline,
            Phase::AwaitingAdmission => self.effective_deadline(),
            Phase::AwaitingConnection { until } | Phase::ReadingHolders { until } => until,
            Phase::Voting => self.round.timer(),
            Phase::Sleeping { poll, expiry, wakeup } => poll.min(expiry).min(wakeup).min(self.effective_deadline()),
            Phase::Granted { .. } | Phase::Suspended { .. } => Instant::NEVER,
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
        if !self.is_blocking() {
            self.deadline = context.now() + context.config().round_timeout(self.call.ttl);
        }
        if self.call.limit > 1 && !self.choose_permit(context) {
            // This process has all places that the call knows of.
            return if self.may_retry(context.engine) { self.sleep(context) } else { NextAction::TimedOut };
        }
        let tokens = context.config().fencing.then(|| TokenRange::starting_at(context.platform.unix_micros()));
        let is_called = core::mem::take(&mut self.was_notified);
        let extra =
            RequestMeta { shared: self.queues.shared, tokens, was_notified: is_called, ..RequestMeta::default() };
        let key_ttl = self.key_ttl(context.engine);
        let lock = context.new_lock(self.keys.clone(), extra, key_ttl);
        context.leave_marks();
        self.round = Round::begin(&mut context.engine.redlock, lock, self.call.ttl);
        (self.token_rejections, self.needs_all_nodes, self.ahead, self.phase) =
            (Vec::new(), false, None, Phase::Voting);
        self.rounds += 1;
        self.decide(context)
    }

    /// For how long the nodes are to keep the keys.
    fn key_ttl(&self, context: &EngineContext) -> Duration {
        let AcquireParams { ttl, keep_until_ttl: may_be_kept, .. } = self.call;
        if may_be_kept { context.config().kept_ttl(ttl) + context.config().drift(ttl) } else { ttl }
    }

    fn decide(&mut self, context: &mut CallContext<'_>) -> NextAction {
        let (mut count, mut recorders) = (self.round.result(&context.engine.redlock), context.quorum());
        self.needs_all_nodes |= context.engine.membership.has_conflict();
        if self.needs_all_nodes {
            // Each node may be the only one that processes with another list use too.
            count = self.round.ballot().unanimous_result(count, |node| context.nodes().fault(node).is_some());
            recorders = self.round.ballot().fewest_yes();
        }
        if count != VoteResult::Pending {
            let (now, timeout) = (context.now(), context.config().node_timeout);
            context.engine.admission.on_round_finished(now, self.round.sent_at(), timeout);
        }
        match count {
            VoteResult::Pending => NextAction::Wait(self.timer()),
            VoteResult::Rejected => self.fail_round(context),
            VoteResult::Granted if context.config().fencing && !self.round.ballot().is_recorded(recorders) => {
                self.propose_again(context, recorders).unwrap_or_else(|| NextAction::Wait(self.timer()))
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

    /// Releases all that the round was granted. Then the call sleeps, or ends.
    fn fail_round(&mut self, context: &mut CallContext<'_>) -> NextAction {
        let call = context.call;
        self.drop_lock(context.engine, call);
        let refused = self.round.ballot().votes().iter().any(|vote| vote.refused != 0);
        self.contended |= refused;
        self.yield_unused_keys(context);
        if self.call.limit > 1 {
            // Another call of this process may ask for the place.
            context.engine.local_queues.unreserve_permit(call, &self.queues);
        }
        let return_end = context.engine.reconnect_deadline().map(|at| at.min(self.connections_deadline()));
        if let Some(return_end) = return_end
            && context.now() < self.deadline.min(return_end)
        {
            return self.wait_for_connections(return_end);
        }
        if refused && self.may_retry(context.engine) {
            context.engine.local_queues.offer_delegate(call, &self.queues);
            if let Some(parked) = self.follow_delegate(context) {
                return parked;
            }
        }

        self.plan_probe(context);
        let keys = self.permits_to_read(context);
        for (node, vote) in self.round.ballot().votes().iter().enumerate() {
            // A node that granted one place, or has not answered yet, still knows which other places are free.
            let is_asked = if self.reads_all_permits() { vote.fault.is_none() } else { vote.refused != 0 };
            if is_asked {
                context.engine.redlock.probe(node, call, RequestKind::GetHolder { round: self.rounds }, &keys);
            }
        }
        let mut ballot = self.round.ballot().clone();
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
            if refused && context.engine.local_queues.may_ask(context.call, &self.queues) {
                self.await_notification(context)
            } else {
                step
            }
        } else if refused {
            let until = context.now() + context.config().round_timeout(self.call.ttl);
            self.phase = Phase::ReadingHolders { until };
            NextAction::Wait(until)
        } else {
            self.end(context.engine)
        }
    }

    /// The last round got too few votes. Returns when that began for any call, since this one may have waited for room to ask.
    fn note_outage(&self, context: &mut EngineContext) -> Instant {
        let sent_at = self.round.sent_at();
        let is_same =
            |(_, last): &(Instant, Instant)| sent_at.saturating_duration_since(*last) < self.call.retry.outage_wait;
        let (since, _) = context.outage.filter(is_same).unwrap_or((sent_at, sent_at));
        context.outage = Some((since, sent_at));
        since
    }

    /// When the call gives up. It waits longer for other holders than for nodes that cannot vote.
    fn effective_deadline(&self) -> Instant {
        let lacks_votes_since = self.last_failed.as_ref().and_then(|ballot| ballot.unavailable_since);
        lacks_votes_since
            .map_or(self.deadline, |since| self.deadline.min(since.max(self.began) + self.call.retry.outage_wait))
    }

    /// Connections have ended in this round, and this process connects again. Then the call makes another round, with a new
    /// id, even if it does not wait for other holders.
    fn wait_for_connections(&mut self, return_end: Instant) -> NextAction {
        if !self.is_blocking() {
            self.deadline = Instant::NEVER;
        }
        self.phase = Phase::AwaitingConnection { until: return_end };
        NextAction::Wait(return_end)
    }
}

// Between two rounds: how long the call sleeps, and what it learns about the holders.

/// The shortest sleep, whatever the caller's settings are. It prevents a hot loop.
const MIN_RETRY_DELAY: Duration = Duration::from_millis(1);
/// A call in a queue looks at least this often whether it is still there. A node keeps a queue for a minute.
const QUEUE_REFRESH_INTERVAL: Duration = Duration::from_secs(2);
/// If JavaScript gives no sign of life for this long after a grant, others get the lock.
const ACCEPT_TIMEOUT: Duration = Duration::from_millis(300);
/// The call asks for an expired key after a random delay of at most this length.
const EXPIRY_JITTER: Duration = Duration::from_millis(1);

impl Acquisition {
    /// A node has said who holds the keys, after the given round.
    pub(crate) fn on_holders(
        &mut self,
        context: &mut CallContext<'_>,
        node: usize,
        round: u32,
        found: Vec<KeyState>,
    ) -> NextAction {
        if round != self.rounds || !self.is_between_rounds() {
            return NextAction::Wait(self.timer());
        }
        self.acquire_intent(context, node, &found);
        let found = self.record_free_permits(node, found);
        let Some(ballot) = &mut self.last_failed else {
            return NextAction::Wait(self.timer());
        };
        ballot.record_holders(node, context.now(), found);
        if matches!(self.phase, Phase::ReadingHolders { .. }) && self.knows_holders(context.engine) {
            return self.retry_free_permit(context).unwrap_or_else(|| self.end(context.engine));
        }
        if self.is_asleep()
            && let Some(step) = self.retry_free_permit(context)
        {
            return step;
        }
        self.update_expiry(context);
        NextAction::Wait(self.timer())
    }

    /// Whether enough nodes have said who holds the keys, after the last round.
    fn knows_holders(&self, context: &EngineContext) -> bool {
        let is_enough = |ballot: &Tally| {
            if self.call.limit > 1 { ballot.has_quorum_of_holders(context.quorum()) } else { ballot.has_all_holders() }
        };
        self.last_failed.as_ref().is_none_or(is_enough)
    }

    /// Computes when the holders' keys expire, as far as is known.
    fn update_expiry(&mut self, context: &mut CallContext<'_>) {
        // A limited number of retries is spread over the whole wait, and not spent on the expiries of a holder that renews its lock.
        if self.call.retry.max_retries.is_some() && !self.is_queued_remotely {
            return;
        }
        if let Some(free) = self.last_failed.as_ref().and_then(|ballot| ballot.free_at(context.quorum())) {
            let at = free + context.random_between(Duration::ZERO, EXPIRY_JITTER);
            if self.set_expiry_hint(at.max(context.now() + MIN_RETRY_DELAY)) {
                self.free_place = Some(self.queues.place);
            }
        }
    }

    fn may_retry(&self, context: &EngineContext) -> bool {
        let has_chance = self.retries_left() > 0 || self.may_be_notified(context);
        self.is_blocking() && context.now() < self.effective_deadline() && has_chance
    }

    fn may_be_notified(&self, context: &EngineContext) -> bool {
        self.contended && self.call.keys.iter().all(|key| context.subscribed_queue_node(self.client, key).is_some())
    }

    fn retries_left(&self) -> u32 {
        self.call.retry.max_retries.map_or(u32::MAX, |max| max.saturating_sub(self.retries))
    }

    /// Begins a round that no notification has asked for, if the call may still retry.
    fn retry(&mut self, context: &mut CallContext<'_>) -> NextAction {
        self.has_asked_twice = false;
        if self.rounds == 0 {
            return self.request_admission();
        }

        // A waiter in a queue saves its last retry for the deadline.
        if self.is_queued_remotely && self.retries_left() <= 1 {
            self.sleep(context);
            return self.poll_remote_queues(context);
        }
        if self.retries_left() == 0 {
            return self.fail_after_reading_holders(context.engine);
        }
        self.retries += 1;
        self.request_admission()
    }

    /// The wait is over. The call makes one last attempt, which also shows who has the keys, unless its process has slept through that.
    fn try_a_last_time(&mut self, context: &mut CallContext<'_>) -> NextAction {
        let is_on_time = context.now().saturating_duration_since(self.effective_deadline())
            <= context.config().round_timeout(self.call.ttl);
        let may_retry = self.rounds == 0 || self.was_notified || self.retries_left() > 0;
        if !is_on_time || !may_retry || context.engine.membership.is_syncing() {
            return self.fail_after_reading_holders(context.engine);
        }

        self.retries += u32::from(self.rounds > 0 && !self.was_notified);
        self.request_admission()
    }

    /// Whether nodes call this one when it is its turn. Then it only polls to keep its seat, and in case that the queue is lost. But only a
    /// round tells whether others share the key, and closes the gate again.
    fn expects_notification(&self) -> bool {
        self.is_queued_remotely && self.intent_lock.is_none()
    }

    /// The last round has failed. The call sleeps until the next poll.
    fn sleep(&mut self, context: &mut CallContext<'_>) -> NextAction {
        let poll = self.next_poll(context);
        self.phase = Phase::Sleeping { poll, expiry: Instant::NEVER, wakeup: Instant::NEVER };
        NextAction::Wait(self.timer())
    }

    /// Exponential backoff with jitter: each delay is drawn from the upper half of its nominal value. No poll is later than the deadline.
    fn next_poll(&self, context: &mut CallContext<'_>) -> Instant {
        let retry = &self.call.retry;
        let only_listens = self.expects_notification() || self.is_queued_remotely && self.retries_left() <= 1;
        let delay =
            if only_listens { (retry.delay_max * 2).min(QUEUE_REFRESH_INTERVAL) } else { retry.backoff(self.polls) };
        let mut poll = context.now() + context.random_between(delay / 2, delay).max(MIN_RETRY_DELAY);

        // The last of a limited number of retries makes up for the time that jitter has taken off the others.
        if let Some(max) = retry.max_retries.filter(|_| !self.is_queued_remotely && self.retries_left() == 1) {
            poll = poll.max(self.began + retry.total_delay(max));
        }
        poll.min(self.effective_deadline())
    }
}

// The end of an attempt.

impl Acquisition {
    /// The call may not ask any more. It reports these votes.
    pub(crate) fn end_with(&mut self, context: &EngineContext, known: Tally) -> NextAction {
        self.rounds = self.rounds.max(1);
        self.last_failed = Some(known);
        self.end(context)
    }

    /// Ends the call, since its wait is over. If nodes are still to say who holds the keys, the call waits for their answers first.
    fn fail_after_reading_holders(&mut self, context: &EngineContext) -> NextAction {
        let until = self.round.sent_at() + context.config().round_timeout(self.call.ttl);
        if context.now() >= until || self.knows_holders(context) {
            return self.end(context);
        }
        self.phase = Phase::ReadingHolders { until };
        NextAction::Wait(until)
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

    /// JavaScript reacts again. The call has as much time left as before. Returns when that ends, or `None` if it does not stand aside.
    pub(crate) fn resume(&mut self, now: Instant) -> Option<Instant> {
        let Phase::Suspended { since } = self.phase else { return None };
        self.phase = Phase::QueuedLocally;
        let missed = now.saturating_duration_since(since);
        self.postpone(missed);
        if !self.is_blocking() {
            self.deadline = Instant::NEVER;
        }
        self.time_to_accept = 2 * missed.max(self.time_to_accept);
        Some(self.deadline)
    }

    /// The lock ended before JavaScript accepted it, so this was a failed round.
    pub(crate) fn on_grant_expired(&mut self, context: &mut CallContext<'_>, votes: Tally) -> NextAction {
        // Another call may have handed its lock over before this call asked the nodes.
        self.rounds = self.rounds.max(1);
        self.round.restore_tally(votes);
        self.phase = Phase::Voting;
        self.fail_round(context)
    }

    /// The present round is over, without a lock. Whatever nodes have granted is released. Nodes that refused all keys have nothing
    /// to release.
    pub(crate) fn drop_lock(&mut self, context: &mut EngineContext, call: SlotKey) {
        if let Some(lock) = self.round.abort() {
            context.pending_releases.push(OrphanedLock { lock, asked_by: Some((call, self.rounds)) });
        }
    }

    pub(crate) fn failure(&self, context: &EngineContext) -> FailureReport {
        let ballot = self.outcome(context);
        let (quorum, now) = (context.quorum(), context.now());
        let is_unavailable = ballot.failure_kind(quorum) == AcquireFailure::Unavailable;
        let retry_at = context.nodes().quorum_expected_at(quorum).filter(|_| is_unavailable);
        FailureReport {
            rounds: self.rounds,
            retry_after: retry_at.map(|at| at.saturating_duration_since(now)),
            is_connecting: is_unavailable && context.is_first_contact_pending(),
            is_unanswered: false,
            is_foreign: ballot.is_foreign(quorum, self.needs_all_nodes),
            votes: failure::report_votes(&ballot, now),
        }
    }
}
