//! A held lock and the call that has it: what JavaScript is told, the hand-over inside this process, and the end.

pub(crate) mod release;
mod renewal;

use core::time::Duration;

use crate::acquire::Acquisition;
use crate::api::{AcquireParams, ClientEventKind, LossReason, ReleaseResult};
use crate::context::{CallContext, EngineContext};
use crate::debug_log::log_call;
use crate::held::release::{Release, ReleaseCall, raise_fence};
use crate::held::renewal::Renewal;
use crate::keys::Keys;
use crate::nodes::mask::NodeMask;
use crate::protocol::ReplyEnvelope;
use crate::queue::local::QueueHandle;
use crate::redlock::lease::QuorumLease;
use crate::redlock::replication::Comeback;
use crate::redlock::tally::Tally;
use crate::slab::SlotKey;
use crate::time::{Instant, earliest, is_due};

/// With short round trips, some 100 ms have passed when the pauses have grown to this. So the client that has the key did not lose its round.
const CONFLICT_BACKOFF: Duration = Duration::from_millis(20);

pub(crate) fn millis(span: Duration) -> u32 {
    u32::try_from(span.as_millis()).unwrap_or(u32::MAX)
}

/// A lock that a quorum has granted to this process. A hand-over only changes its holder.
///
/// After `granted`, the client has to `accept` it. `answer` and `tick` renew it, until it is lost, or `into_release` ends it.
#[derive(Clone, Debug, Hash)]
pub(crate) struct LocalLease {
    pub(crate) quorum_lease: QuorumLease,
    /// The call that has the lock.
    pub(crate) holder: SlotKey,
    /// JavaScript has accepted the grant of this holder.
    pub(crate) is_accepted: bool,
    /// By when JavaScript has to accept it, and how long it may be silent until then.
    accept_by: (Instant, Duration),
    /// The holder is done, and the lock stays taken until its ttl has passed.
    pub(crate) is_kept: bool,
    /// While the nodes shorten the keys of a kept lock: when the holder is told that it is kept, even without their answers.
    report_kept_by: Option<Instant>,
    /// The keys that the user has given. Those of a place have other names on the nodes.
    pub(crate) call_keys: Keys,
    pub(crate) queues: QueueHandle,
    pub(crate) rounds: u32,
    pub(crate) renewal: Renewal,
}

impl LocalLease {
    pub(crate) fn granted(mut hold: QuorumLease, attempt: &Acquisition, context: &mut CallContext<'_>) -> Self {
        if attempt.params.keep_until_ttl {
            hold.set_keep_until(Some(context.now() + hold.ttl()));
        }
        let mut lease = Self {
            quorum_lease: hold,
            holder: context.call,
            is_accepted: false,
            accept_by: (context.now() + attempt.time_to_accept(), attempt.time_to_accept()),
            is_kept: false,
            report_kept_by: None,
            call_keys: attempt.params.keys.clone(),
            queues: attempt.queues.clone(),
            rounds: attempt.rounds,
            renewal: Renewal::new(&attempt.params, context.engine),
        };
        lease.renewal.schedule(lease.quorum_lease.deadline(), context);
        lease
    }

    pub(crate) fn is_valid(&self, now: Instant) -> bool {
        self.quorum_lease.is_valid(now)
    }

    pub(crate) fn is_lost(&self) -> bool {
        self.quorum_lease.lost().is_some()
    }

    /// Whether the lock is still held, and has to stay taken because its ttl has not passed yet since the grant.
    pub(crate) fn must_be_kept(&self, now: Instant) -> bool {
        self.is_valid(now) && self.quorum_lease.lock().keep_until.is_some_and(|until| now < until)
    }

    /// The holder is done. The lock is not renewed any more, and no other call gets it before its ttl has passed.
    pub(crate) fn keep_until_ttl(&mut self, context: &mut CallContext<'_>) {
        self.is_kept = true;
        self.quorum_lease.keep_until_ttl(&context.engine.redlock);
        self.ask(context.engine);
        let client = context.client();
        client.held -= 1;
        client.counters.released += 1;
        if self.quorum_lease.has_manual_extension() {
            context.notify(ClientEventKind::ExtendFailed);
        }

        // A node may have to answer a renewal first.
        self.report_kept_by = Some(context.now() + 2 * context.config().node_timeout);
        self.report_kept(context.engine);
    }

    /// Ends the holder's call once the nodes have shortened the keys. Its process may exit right after that.
    pub(crate) fn report_kept(&mut self, context: &mut EngineContext) {
        let Some(deadline) = self.report_kept_by else { return };
        let is_waiting = context.now() < deadline && !self.keep_expired(context.now());
        if !is_waiting || !self.quorum_lease.lock().is_shortening(&context.redlock) {
            self.report_kept_by = None;
            log_call!(self.holder, &self.call_keys, Released(ReleaseResult::Kept));
            context.emit(self.holder, ClientEventKind::Released(ReleaseResult::Kept));
        }
    }

    pub(crate) fn remaining(&self, now: Instant) -> Duration {
        if self.is_valid(now) { self.quorum_lease.deadline().saturating_duration_since(now) } else { Duration::ZERO }
    }

    /// JavaScript accepts the grant, which is still valid.
    pub(crate) fn accept(&mut self, context: &mut CallContext<'_>) {
        let client = context.client();
        client.held += 1;
        client.counters.acquired += 1;
        self.is_accepted = true;
        if self.quorum_lease.lock().keep_until.is_some() {
            self.quorum_lease.set_keep_until(Some(context.now() + self.quorum_lease.ttl()));
        }
    }

    /// A node has answered.
    pub(crate) fn answer(&mut self, context: &mut CallContext<'_>, node: usize, answer: &ReplyEnvelope) {
        let was_lost = self.is_lost();
        let Some(heard) = self.quorum_lease.on_reply(&mut context.engine.redlock, node, answer) else { return };
        if !self.is_kept {
            if heard.has_refused
                && heard.backoff >= CONFLICT_BACKOFF
                && context.engine.membership.has_conflict()
                && !self.is_lost()
            {
                // The node may be the only one that a process with another list uses, too. That process has the lock.
                self.quorum_lease.mark_lost(LossReason::QuorumLost);
            }
            self.check_extension(context);
            self.note_loss(context, was_lost);
        }
        self.report_kept(context.engine);
        self.ask(context.engine);
    }

    pub(crate) fn on_node_ready(&mut self, context: &mut EngineContext, node: usize, comeback: Comeback) {
        self.quorum_lease.on_node_ready(&context.redlock, node, comeback);
        self.ask(context);
    }

    /// Sends each node that is due its next request.
    pub(crate) fn ask(&mut self, context: &mut EngineContext) {
        self.quorum_lease.send_due(&mut context.redlock);
    }

    pub(crate) fn tick(&mut self, context: &mut CallContext<'_>) {
        if !self.is_kept {
            self.expire(context);
            self.renew(context);
        }
        self.report_kept(context.engine);
        self.ask(context.engine);
    }

    pub(crate) fn timer(&self) -> Option<Instant> {
        let accept_by = if self.is_accepted { None } else { Some(self.accept_by.0) };
        if self.is_lost() {
            return accept_by;
        }
        let next = if self.is_kept {
            self.quorum_lease.lock().keep_until
        } else {
            earliest([Some(self.quorum_lease.deadline()), self.renewal.next])
        };
        earliest([next, self.quorum_lease.lock().timer(), accept_by, self.report_kept_by])
    }

    /// Whether JavaScript has not accepted the grant in time, and has given no sign of life either.
    pub(crate) fn accept_timed_out(&mut self, context: &mut EngineContext) -> bool {
        let (by, silence) = &mut self.accept_by;
        if self.is_accepted || context.now() < *by {
            return false;
        }
        *by = (*by).max(context.client(self.holder).last_heartbeat + *silence);
        context.now() >= *by
    }

    /// Whether the ttl of a kept lock is over.
    pub(crate) fn keep_expired(&self, now: Instant) -> bool {
        self.is_kept && is_due(self.quorum_lease.lock().keep_until, now)
    }

    /// Ends the lease if its deadline has passed.
    pub(crate) fn expire(&mut self, context: &mut CallContext<'_>) {
        if !self.is_lost() && context.now() >= self.quorum_lease.deadline() {
            self.quorum_lease.mark_lost(self.renewal.stopped().unwrap_or(LossReason::Expired));
            self.note_loss(context, false);
        }
    }

    /// Tells the holder if it has lost the lock.
    fn note_loss(&mut self, context: &mut CallContext<'_>, was_lost: bool) {
        // If JavaScript does not know yet that the lock was granted, it reads the grant later. That is a failed round.
        let Some(reason) = self.quorum_lease.lost().filter(|_| !was_lost && self.is_accepted) else { return };
        let client = context.client();
        client.held -= 1;
        client.counters.lost += 1;
        if self.quorum_lease.has_manual_extension() {
            context.notify(ClientEventKind::ExtendFailed);
        }
        log_call!(self.holder, &self.call_keys, Lost(reason));
        context.notify(ClientEventKind::Lost(reason));
    }

    /// The user releases the lock, whether it is still valid or not.
    pub(crate) fn into_release(self, context: &mut CallContext<'_>) -> Release {
        let is_valid = self.is_valid(context.now());
        if !self.is_lost() {
            context.client().held -= 1;
            if self.quorum_lease.has_manual_extension() {
                context.notify(ClientEventKind::ExtendFailed);
            }
        }
        let lock = self.quorum_lease.into_lock(&context.engine.redlock);
        let lacking = lock.progress.iter().enumerate().filter(|(_, promise)| promise.is_awaiting_repair());
        lacking.for_each(|(node, _)| raise_fence(context.engine, &lock, node, false));
        // Acquire and extend wait only for a share of the ttl, since later votes are worth little. A release is always
        // useful.
        let until = context.now() + context.config().node_timeout;
        let told = is_valid.then(|| Tally::new(context.nodes().len(), lock.keys.mask()));
        let waiter = ReleaseCall {
            call: self.holder,
            tally: told,
            answered: NodeMask::default(),
            unmarked: NodeMask::default(),
            until,
        };
        Release { lock, waiter: Some(waiter), origin_round: None }
    }
}

// Hand-over inside this process.
//
// A lease is handed over without a request, if a quorum keeps the keys for long enough, and no node for longer than the next call wants.
// A renewal under way goes on. Otherwise the lease is released, and the next call asks.
// With fencing, each holder gets the next token of the lease's block.

impl LocalLease {
    /// Whether the next call may have the lease. Half of that call's ttl must be left if it renews, and nine tenths if not. More than its
    /// ttl must not be left: if the process dies, others would wait for that. A call that may keep the lock wants a whole ttl, so it always
    /// asks the nodes.
    pub(crate) fn can_hand_over_to(&self, next: &AcquireParams, context: &EngineContext) -> bool {
        let share = if next.renew { next.ttl / 2 } else { next.ttl / 10 * 9 };
        let lock = self.quorum_lease.lock();
        let is_long = !next.keep_until_ttl && lock.quorum_valid_until.saturating_duration_since(context.now()) >= share;
        let has_token = lock.meta.tokens.is_none_or(|tokens| tokens.first < tokens.last);
        is_long && lock.max_expiry <= context.now() + next.ttl && has_token
    }

    /// Gives the lease to the next waiting call.
    pub(crate) fn hand_over(&mut self, context: &mut CallContext<'_>, next: &mut Acquisition) {
        let call = context.call;
        next.on_granted(context.engine, call, self.quorum_lease.lock().slot);
        next.queues.permit = self.queues.permit;
        next.keys = self.quorum_lease.lock().keys.clone();
        self.queues.mode = next.queues.mode;
        (self.holder, self.is_accepted) = (context.call, false);
        self.accept_by = (context.now() + next.time_to_accept(), next.time_to_accept());
        self.rounds = next.rounds.max(1);
        self.quorum_lease.hand_over(&context.engine.redlock, next.params.ttl);
        self.renewal = Renewal::new(&next.params, context.engine);
        self.quorum_lease.set_keep_until(None);
        if let Some(tokens) = &mut self.quorum_lease.meta_mut().tokens {
            tokens.first += 1;
        }
        self.renewal.schedule(self.quorum_lease.deadline(), context);
        context.notify(ClientEventKind::Granted);
    }
}
