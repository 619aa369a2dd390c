//! The entry point of the crate: `Engine::step` passes each event to the slot that it concerns, and keeps the slots in
//! order.

mod connect;
mod handover;
mod inspect;
mod node_changes;
mod notifications;
mod output;
mod queries;
mod schedule;

use crate::acquire::failure::report_votes;
use crate::acquire::{Acquisition, NextAction};
use crate::api::{AcquireParams, ClientEventKind, Event, FailureReport, InspectedNode, Slot};
use crate::client_state::ClientState;
use crate::config::{Config, RetryPolicy};
use crate::context::{CallContext, EngineContext, OrphanedLock};
use crate::debug_log::log_call;
use crate::engine::connect::ConnectCall;
use crate::engine::inspect::Inspection;
pub use crate::engine::output::Grant;
pub use crate::engine::queries::LockInfo;
use crate::error::{NodeError, NodeErrorKind};
use crate::held::LocalLease;
use crate::held::release::Release;
use crate::id::ClientId;
use crate::platform::Platform;
use crate::prelude::*;
use crate::protocol::{MembershipReply, Notification, Reply, ReplyEnvelope, RequestId, RequestKind};
use crate::queue::remote::NotifyTask;
use crate::queue::time_slice::TimeSlice;
use crate::redlock::context::RedlockContext;
use crate::redlock::replication::ACQUIRE_SEQ;
use crate::slab::{Slab, SlotKey};
use crate::time::{Instant, is_due};
use crate::timers::Timers;

/// What a slot has: a call of the user, a lock, or a task of the engine.
#[derive(Clone, Debug, Hash)]
pub(crate) enum SlotState {
    /// The client has reserved the slot, and has not made its call yet.
    Reserved,
    /// The call wants a lock, or JavaScript has not accepted its lock yet.
    Acquiring(Box<Acquisition>),
    /// The call holds the lock in this slot.
    Holding(SlotKey),
    Connecting(ConnectCall),
    Inspection(Inspection),
    /// The call has failed. The client has not read the reason yet.
    Failed(Box<FailureReport>),
    Inspected(Vec<InspectedNode>),
    /// The call has ended. The client has not read its last notice yet.
    Finished,

    /// This call asks the nodes for the lock.
    Voting(SlotKey),
    /// A call has the lock, or it is kept.
    Lease(Box<LocalLease>),
    /// No call wants the lock any more.
    Release(Box<Release>),
    /// Somebody in a queue is to be called.
    Notifying(NotifyTask),
}

/// All locks and calls of the clients that share the same nodes. Whoever owns it passes in each event with `step`, and then
/// takes out what has to be done: requests for the nodes, notices for the clients, and the next timer.
///
/// A client begins with `join`. Each of its calls gets a slot from `reserve`, and ends with a notice. A grant counts once the
/// client has accepted it. At the end come `surrender` and `quit`.
#[derive(Clone, Debug, Hash)]
pub struct Engine {
    pub(crate) slots: Slab<SlotState>,
    pub(crate) context: EngineContext,
    pub(crate) timers: Timers,
    /// Calls that this step has allowed to ask the nodes.
    pub(crate) runnable: Vec<SlotKey>,
}

impl Engine {
    pub fn new(config: Config) -> Self {
        Self {
            slots: Slab::default(),
            context: EngineContext::new(config),
            timers: Timers::default(),
            runnable: Vec::new(),
        }
    }

    /// Reserves a slot for a call that the client is about to make.
    pub fn reserve(&mut self, client: ClientId) -> Slot {
        let call = self.context.redlock.slots.allocate(Some(client));
        self.slots.insert(call, SlotState::Reserved);
        call.slot
    }

    pub fn step(&mut self, now: Instant, platform: &mut dyn Platform, event: Event) {
        self.context.begin(now);
        let alive = match &event {
            Event::Heartbeat { client } => Some(*client),
            event => event.slot().and_then(|slot| self.context.redlock.slots.client(self.slots.key(slot))),
        };
        if let Some(client) = alive.and_then(|client| self.context.clients.get_mut(usize::from(client))) {
            client.on_heartbeat(self.context.redlock.now);
            let aside = core::mem::take(&mut client.suspended);
            self.resume_suspended(platform, aside);
        }
        match event {
            Event::Acquire { slot, params: call } => self.acquire(platform, self.slots.key(slot), call),
            Event::Cancel { slot } => self.cancel(platform, self.slots.key(slot)),
            Event::Extend { slot, ttl } => self.extend(platform, self.slots.key(slot), ttl),
            Event::Release { slot } => self.release(platform, self.slots.key(slot)),
            Event::Finish { slot } => self.finish(platform, self.slots.key(slot)),
            Event::Connect { slot, timeout } => {
                let (call, until) = (self.slots.key(slot), self.context.now() + timeout);
                self.slots.insert(call, SlotState::Connecting(ConnectCall { until }));
                self.start_if_connected(platform, call);
            }
            Event::Inspect { slot, keys } => {
                let call = self.slots.key(slot);
                self.slots.insert(call, SlotState::Inspection(Inspection::new(&self.context, keys)));
                self.start_if_connected(platform, call);
            }
            Event::Reply { node, envelope: answer } => self.on_reply(platform, node, answer),
            Event::NodeStatusChanged { node, status } => self.on_node_status(platform, node, status),
            Event::Failover { node, is_pending } => self.on_failover(platform, node, is_pending),
            Event::Notified { node, notification: Notification { waiter, key } } => {
                self.on_notified(platform, node, waiter, key)
            }
            Event::Subscribed { node, channel } => self.on_subscribed(platform, node, channel),
            Event::SubscriptionRefused { node, key_prefix } => self.on_subscription_refused(platform, node, key_prefix),
            Event::Heartbeat { .. } => {}
            Event::Tick => self.tick(platform),
        }
        self.run_pending(platform);
    }

    fn extend(&mut self, platform: &mut dyn Platform, call: SlotKey, ttl: core::time::Duration) {
        match self.slots.get(call) {
            Some(SlotState::Holding(lock)) => {
                self.step_lease(platform, *lock, |lease, context| lease.extend(context, ttl))
            }
            _ => self.context.emit(call, ClientEventKind::ExtendFailed),
        }
    }

    /// Passes a reply to the part of the engine that sent the request. The reply is dropped if that slot has moved on.
    fn on_reply(&mut self, platform: &mut dyn Platform, node: usize, answer: ReplyEnvelope) {
        let RequestId { slot, generation, kind } = answer.request_id;
        let sender = SlotKey { slot, generation };

        // An error may come from this process's end of the connection, so it does not show that the node is alive.
        if !matches!(answer.reply, Reply::Voted { error: Some(_), .. }) {
            self.context.redlock.nodes.note_reply(node, self.context.redlock.now);
        }

        match kind {
            RequestKind::Lock { .. } | RequestKind::Release | RequestKind::RaiseFence => {
                self.on_lock_reply(platform, node, sender, &answer);
            }
            RequestKind::GetHolder { round } => match answer.reply {
                Reply::Holders(holders) => self.step_acquisition(platform, sender, |attempt, context| {
                    attempt.on_holders(context, node, round, holders)
                }),
                // The read has failed, and its error replaces the node's vote in that round.
                reply => self.on_late_vote(platform, node, sender, round, &reply),
            },
            RequestKind::Enqueue { round } => self.step_acquisition(platform, sender, |attempt, context| {
                attempt.on_enqueued(context, node, round, &answer.reply)
            }),
            RequestKind::NotifyNext => self.on_notify_reply(sender, &answer.reply),
            RequestKind::Inspect => {
                if let Some(SlotState::Inspection(inspection)) = self.slots.get_mut(sender) {
                    inspection.answer(node, answer.reply);
                    self.update_inspection(sender);
                }
            }
            RequestKind::Mark { client } => self.on_marked(node, client, &answer.reply),
            RequestKind::SyncMembership | RequestKind::ReadRecords => {
                let has_written = kind == RequestKind::SyncMembership;
                self.on_membership_reply(platform, node, answer.reply, has_written);
            }
            RequestKind::Untracked => {}
        }
    }

    /// Passes a reply to the lock's present owner: a round, a lease or a release. A lock keeps its slot for life, so the
    /// owner may have changed since the request was sent.
    fn on_lock_reply(&mut self, platform: &mut dyn Platform, node: usize, lock: SlotKey, answer: &ReplyEnvelope) {
        let kind = answer.request_id.kind;
        self.note_vote(platform, node, answer);

        match self.slots.get(lock) {
            Some(&SlotState::Voting(call)) => {
                self.step_acquisition(platform, call, |attempt, context| {
                    attempt.on_vote(context, node, kind, &answer.reply)
                });
            }
            Some(SlotState::Lease(_)) => {
                self.step_lease(platform, lock, |lease, context| lease.answer(context, node, answer));
            }
            Some(SlotState::Release(release)) => match release.origin_round {
                Some((call, round)) if kind != RequestKind::Release => {
                    self.on_late_vote(platform, node, call, round, &answer.reply);
                }
                _ => self.step_release(lock, |release, context| release.answer(context, node, answer)),
            },
            _ => {}
        }
    }

    /// Tells an acquisition what a node has replied after the round had already failed.
    fn on_late_vote(&mut self, platform: &mut dyn Platform, node: usize, call: SlotKey, round: u32, reply: &Reply) {
        if let Some(SlotState::Acquiring(attempt)) = self.slots.get_mut(call) {
            attempt.on_late_vote(&mut self.context.for_call(call, platform), node, round, reply);
        }
    }

    /// Sets the timer of a task that has notified a waiter, or ends the task if no waiter was notified.
    fn on_notify_reply(&mut self, slot_key: SlotKey, reply: &Reply) {
        let Some(SlotState::Notifying(task)) = self.slots.get_mut(slot_key) else { return };

        if task.on_reply(&self.context.redlock, reply) {
            self.timers.set(slot_key.slot, task.timer());
        } else {
            self.free(slot_key);
        }
    }

    /// Lets an attempt react, and acts on the result.
    pub(crate) fn step_acquisition(
        &mut self,
        platform: &mut dyn Platform,
        call: SlotKey,
        react: impl FnOnce(&mut Acquisition, &mut CallContext<'_>) -> NextAction,
    ) {
        if let Some(SlotState::Acquiring(attempt)) = self.slots.get_mut(call) {
            let step = react(attempt, &mut self.context.for_call(call, platform));
            self.apply_step(platform, call, step);
        }
    }

    /// Lets a lease react. If the holder has lost the lock, there is room for the next call.
    pub(crate) fn step_lease(
        &mut self,
        platform: &mut dyn Platform,
        lock: SlotKey,
        react: impl FnOnce(&mut LocalLease, &mut CallContext<'_>),
    ) {
        let Some(SlotState::Lease(lease)) = self.slots.get_mut(lock) else { return };
        let was_lost = lease.is_lost();
        react(lease, &mut self.context.for_call(lease.holder, platform));
        self.timers.set(lock.slot, lease.timer());
        if lease.is_lost() && lease.is_accepted && !was_lost {
            self.context.local_queues.on_released(lease.holder, &lease.queues, None, &mut self.runnable);
        }
    }

    /// The answer may show that the node refuses all locks, or that it grants some again.
    fn note_vote(&mut self, platform: &mut dyn Platform, node: usize, answer: &ReplyEnvelope) {
        let Some((_, _, fault)) = answer.reply.votes() else { return };
        let RequestId { slot, generation, kind } = answer.request_id;
        let is_vote = match self.slots.get(SlotKey { slot, generation }) {
            Some(SlotState::Voting(_)) => true,
            Some(SlotState::Lease(lease)) => lease.quorum_lease.lock().is_setting_keys(node, kind),
            // A node far away may answer only once its votes are no longer needed.
            Some(SlotState::Release(release)) => {
                kind == RequestKind::Lock { seq: ACQUIRE_SEQ }
                    || release.origin_round.is_some() && kind != RequestKind::Release
            }
            _ => false,
        };
        let now = self.context.now();
        if is_vote && let Some(change) = self.context.redlock.nodes.note_vote(node, fault.as_ref(), now) {
            self.report_changes(platform, &[change]);
        }
    }

    /// If a client's mark has not reached the node, it is sent again before the next round, unless an ACL denies it.
    fn on_marked(&mut self, node: usize, client: ClientId, reply: &Reply) {
        if let Reply::Voted { error: Some(fault), .. } = reply
            && !fault.is_permanent()
            && let Some(client) = self.context.clients.get_mut(usize::from(client))
        {
            client.marked.remove(node);
        }
    }

    /// A node has answered which lists of nodes are in use. If it had to write for that, the answer says as much as a vote.
    fn on_membership_reply(&mut self, platform: &mut dyn Platform, node: usize, reply: Reply, has_written: bool) {
        // An ACL may deny the record and allow locks, or the other way round.
        let is_denied = |fault: &NodeError| fault.kind == NodeErrorKind::NoPerm;
        let (is_vote, refusal) = match &reply {
            Reply::Voted { error: Some(fault), .. } => (!is_denied(fault), Some(fault)),
            Reply::Membership(_) => (!self.context.nodes().write_refusal(node).is_some_and(is_denied), None),
            _ => (false, None),
        };
        let now = self.context.now();
        if is_vote
            && has_written
            && let Some(change) = self.context.redlock.nodes.note_vote(node, refusal, now)
        {
            self.report_changes(platform, &[change]);
        }
        let EngineContext { redlock: RedlockContext { nodes, config, now, .. }, membership, .. } = &mut self.context;
        let records = match reply {
            Reply::Membership(MembershipReply { records: lists, version_barrier_for: closed_for, .. }) => {
                nodes.set_version_barrier(node, *now + closed_for);
                Some(lists)
            }
            // The server will never keep a record for this user, for example because of an ACL.
            Reply::Voted { error: Some(fault), .. } if fault.is_permanent() => Some(Vec::new()),
            _ => None,
        };
        let asked_at = membership.on_request_finished(node);
        let Some(run_and_uptime) = nodes.run_and_uptime(node, *now) else { return };
        membership.on_reply(*now, node, run_and_uptime, asked_at, records);
        let mut changes = nodes.check_uptimes(config, *now, membership.in_use_for(*now));
        changes.extend(self.context.review_probation());
        self.report_changes(platform, &changes);
    }

    fn tick(&mut self, platform: &mut dyn Platform) {
        let is_idle =
            || !self.slots.iter().any(|(_, entry)| matches!(entry, SlotState::Acquiring(_) | SlotState::Lease(_)));
        self.context.membership.tick(self.context.now(), is_idle);
        self.context.sync_membership();
        if is_due(self.context.nodes().next_quarantine_end(), self.context.now()) {
            self.end_quarantines(platform);
            self.run_pending(platform);
        }
        while let Some(slot) = self.timers.pop_due(self.context.now()) {
            let slot_key = self.slots.key(slot);
            match self.slots.get_mut(slot_key) {
                Some(SlotState::Acquiring(_)) => self.step_acquisition(platform, slot_key, Acquisition::tick),
                Some(SlotState::Lease(lease)) if lease.keep_expired(self.context.now()) => {
                    lease.report_kept(&mut self.context);
                    self.drop_lease(slot_key);
                }
                Some(SlotState::Lease(lease)) => {
                    if lease.accept_timed_out(&mut self.context) {
                        self.release_unaccepted(slot_key);
                    } else {
                        self.step_lease(platform, slot_key, LocalLease::tick);
                    }
                }
                Some(SlotState::Release(_)) => self.step_release(slot_key, Release::tick),
                Some(SlotState::Notifying(calling)) if calling.is_obsolete(&self.context.local_queues) => {
                    self.free(slot_key);
                }
                Some(SlotState::Notifying(calling)) => calling.tick(&mut self.context.redlock, slot_key),
                Some(SlotState::Connecting(_) | SlotState::Inspection(_)) => {
                    self.start_if_connected(platform, slot_key)
                }
                _ => {}
            }
            self.run_pending(platform);
        }
    }

    /// Lets a release react. Its slot is free once nothing is left to do.
    pub(crate) fn step_release(&mut self, lock: SlotKey, react: impl FnOnce(&mut Release, &mut EngineContext)) {
        let Some(SlotState::Release(release)) = self.slots.get_mut(lock) else { return };
        react(release, &mut self.context);
        self.timers.set(lock.slot, release.timer());
        if release.is_over() {
            self.free(lock);
        }
    }

    pub(crate) fn free(&mut self, slot_key: SlotKey) -> Option<SlotState> {
        let entry = self.slots.remove(slot_key)?;
        self.timers.cancel(slot_key.slot);
        self.context.redlock.slots.free(slot_key);
        Some(entry)
    }

    /// Begins to release the locks that no call wants any more. The requests follow those that they undo.
    pub(crate) fn start_pending_releases(&mut self) {
        while let Some(unwanted) = self.context.pending_releases.pop() {
            self.begin_release(Release::new(unwanted));
        }
    }

    pub(crate) fn begin_release(&mut self, release: Release) {
        let slot = release.lock.slot;
        self.slots.insert(slot, SlotState::Release(Box::new(release)));
        self.step_release(slot, Release::start);
    }

    /// No call of this process wants the lock any more.
    pub(crate) fn drop_lease(&mut self, lock: SlotKey) {
        if let Some(lease) = self.take_lease(lock) {
            self.context
                .pending_releases
                .push(OrphanedLock { lock: lease.quorum_lease.into_lock(&self.context.redlock), origin_round: None });
        }
    }
}

// Acquire calls: from the request to the lease, the failure or the cancellation.

impl Engine {
    fn acquire(&mut self, platform: &mut dyn Platform, slot_key: SlotKey, mut call: AcquireParams) {
        log_call!(slot_key, &call.keys, Requested { ttl: call.ttl, wait: call.retry.wait });

        let RedlockContext { nodes, now, .. } = &mut self.context.redlock;
        if nodes.has_attempted_all() && nodes.outage_duration(*now) > call.retry.outage_wait {
            // The servers have been away for longer than the call would wait. They will probably not be back in time.
            call.retry = RetryPolicy::NO_WAIT;
        }
        self.context.membership.on_activity(self.context.now());
        self.context.sync_membership();
        self.context.client(slot_key).waiting += 1;
        let client = self.context.redlock.slots.client(slot_key).expect("a call that is not over has a client");
        let mut attempt = Box::new(Acquisition::new(call, client, &mut self.context));
        let leads = !attempt.is_blocking() || self.context.local_queues.push_back(slot_key, &attempt.queues);
        attempt.contended = !leads;
        let step = if leads {
            attempt.start(&mut self.context.for_call(slot_key, platform))
        } else {
            log_call!(slot_key, &attempt.params.keys, QueuedLocally);
            NextAction::Wait(attempt.timer())
        };
        self.slots.insert(slot_key, SlotState::Acquiring(attempt));
        self.apply_step(platform, slot_key, step);
    }

    /// Acts on the result of an attempt's step.
    fn apply_step(&mut self, platform: &mut dyn Platform, call: SlotKey, step: NextAction) {
        let Some(SlotState::Acquiring(attempt)) = self.slots.get_mut(call) else { return };
        match step {
            NextAction::Wait(at) => {
                self.timers.set(call.slot, at);
                if let Some(lock) = attempt.requested_lock()
                    && self.slots.get(lock).is_none()
                {
                    self.slots.insert(lock, SlotState::Voting(call));
                }
            }
            NextAction::StartRound => {
                let (round, wait_end) = (attempt.rounds + 1, attempt.admission_deadline(self.context.now()));
                self.timers.set(call.slot, attempt.timer());
                if self.admit(call, round, wait_end) {
                    self.step_acquisition(platform, call, Acquisition::begin_round);
                } else if let Some(SlotState::Acquiring(attempt)) = self.slots.get(call) {
                    log_call!(call, &attempt.params.keys, AwaitsAdmission);
                }
            }
            NextAction::Granted(mut hold) => {
                let votes = || report_votes(&hold.lock().tally, self.context.now());
                log_call!(call, &attempt.params.keys, Acquired { round: attempt.rounds, votes: &votes() });

                let slot = hold.lock().slot;
                self.context.client(call).waiting -= 1;
                let (is_queued, joined) =
                    (attempt.is_queued_remotely(), attempt.queues.mode.is_shared() && !attempt.contended);
                hold.meta_mut().waiter = attempt.transfer_waiter_id(&self.context, call);
                let EngineContext { local_queues: lines, redlock: RedlockContext { config, now, .. }, .. } =
                    &mut self.context;
                let change = |turn: &mut TimeSlice| turn.on_granted(*now, config.time_slice, is_queued, joined);
                lines.on_acquired(call, &attempt.queues, &mut self.runnable, change);
                let lease = LocalLease::granted(hold, attempt, &mut self.context.for_call(call, platform));
                attempt.on_granted(&mut self.context, call, slot);
                self.timers.cancel(call.slot);
                self.timers.set(slot.slot, lease.timer());
                self.slots.insert(slot, SlotState::Lease(Box::new(lease)));
                self.context.emit(call, ClientEventKind::Granted);
                self.release_if_stalled(slot);
            }
            NextAction::Failed(verdict) => {
                log_call!(call, &attempt.params.keys, GaveUp { failure: verdict, rounds: attempt.rounds });

                let failure = attempt.failure_report(&self.context);
                let failure = FailureReport { is_behind_pending_round: self.is_unanswered(call), ..failure };
                let Some(attempt) = self.end_acquisition(call, SlotState::Failed(Box::new(failure))) else { return };
                let client = self.context.client(call);
                client.counters.timed_out += 1;
                client.counters.contended += u64::from(attempt.contended);
                self.context.emit(call, ClientEventKind::Failed(verdict));
                self.dequeue_local(call, &attempt);
            }
            NextAction::TimedOut => {
                let Some(SlotState::Acquiring(attempt)) = self.slots.get(call) else { return };
                let known = self.last_known_tally(call, attempt);
                self.step_acquisition(platform, call, |attempt, context| attempt.fail_with(context.engine, known));
            }
        }
    }

    /// The call does not wait for a lock any more.
    fn end_acquisition(&mut self, call: SlotKey, end: SlotState) -> Option<Box<Acquisition>> {
        let entry = self.slots.get_mut(call).filter(|entry| matches!(entry, SlotState::Acquiring(_)))?;
        let SlotState::Acquiring(mut attempt) = core::mem::replace(entry, end) else { return None };
        attempt.release_intent(&mut self.context);
        attempt.dequeue_remote(&mut self.context, call);
        self.context.client(call).waiting -= usize::from(attempt.granted_lock().is_none());
        self.timers.cancel(call.slot);
        Some(attempt)
    }

    /// The call has ended without a lock, so it waits no longer.
    fn dequeue_local(&mut self, call: SlotKey, attempt: &Acquisition) {
        let EngineContext { local_queues: lines, .. } = &mut self.context;
        lines.unreserve_permit(call, &attempt.queues);
        lines.remove(call, &attempt.queues, attempt.failed_round(), &mut self.runnable);
    }

    fn cancel(&mut self, platform: &mut dyn Platform, call: SlotKey) {
        if let Some(mut attempt) = self.end_acquisition(call, SlotState::Finished) {
            log_call!(call, &attempt.params.keys, Cancelled);
            attempt.abort_round(&mut self.context, call);
            let counters = &mut self.context.client(call).counters;
            counters.aborted += 1;
            counters.contended += u64::from(attempt.contended);
            match attempt.granted_lock() {
                // A quorum has granted the lock. JavaScript will not find it when it reads the grant.
                Some(lock) => self.hand_over_cancelled(platform, call, lock),
                None => self.dequeue_local(call, &attempt),
            }
        } else if let Some(entry @ SlotState::Connecting(_)) = self.slots.get_mut(call) {
            *entry = SlotState::Finished;
            self.timers.cancel(call.slot);
        } else {
            return;
        }
        self.context.emit(call, ClientEventKind::Cancelled);
    }
}

impl Engine {
    /// Adds a client whose keys have this prefix. Returns `None` if all [`MAX_CLIENTS`](crate::MAX_CLIENTS) ids are in use.
    pub fn add_client(&mut self, now: Instant, key_prefix: &str) -> Option<ClientId> {
        let context = &mut self.context;
        let id = context.free_clients.pop().or_else(|| ClientId::try_from(context.clients.len()).ok())?;
        let record_key = context.membership.add_prefix(key_prefix);
        let client = ClientState::new(&context.nodes(), now, key_prefix, record_key);

        match context.clients.get_mut(usize::from(id)) {
            Some(place) => *place = client,
            None => context.clients.push(client),
        }
        context.announce(id);
        Some(id)
    }

    /// The client closes. Its held locks are handed over or released, and its waiting calls are cancelled.
    pub fn release_all(&mut self, now: Instant, platform: &mut dyn Platform, client: ClientId) {
        self.context.redlock.now = now.max(self.context.now());
        let is_own =
            |(slot_key, _): &(SlotKey, &SlotState)| self.context.redlock.slots.client(*slot_key) == Some(client);
        let calls: Vec<SlotKey> = self.slots.iter().filter(is_own).map(|(call, _)| call).collect();
        for call in calls {
            self.cancel(platform, call);
            self.finish(platform, call);
            self.free(call);
        }
        self.run_pending(platform);
    }

    /// Frees the place of a client that has closed.
    pub fn remove_client(&mut self, client: ClientId) {
        let left = ClientState::closed(self.context.now());
        self.context.free_clients.push(client);
        let client = core::mem::replace(&mut self.context.clients[usize::from(client)], left);
        self.context.membership.remove_prefix(&client.record_key);

        // A later client with this prefix subscribes anew.
        let EngineContext { refused_prefixes, clients, .. } = &mut self.context;
        let is_in_use = || clients.iter().any(|other| !other.is_closed && other.key_prefix == client.key_prefix);
        if refused_prefixes.contains_key(&client.key_prefix) && !is_in_use() {
            refused_prefixes.remove(&client.key_prefix);
        }
    }
}
