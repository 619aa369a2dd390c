//! The part of [`Acquisition`]'s state machine from the grant until JavaScript accepts it.

use core::time::Duration;

use super::{Acquisition, NextAction, Phase};
use crate::api::AcquireParams;
use crate::config::Config;
use crate::context::{CallContext, EngineContext};
use crate::debug_log::log_call;
use crate::id::WaiterId;
use crate::keys::KeyMask;
use crate::redlock::tally::Tally;
use crate::slab::SlotId;
use crate::time::Instant;

/// How long a grant waits for a heartbeat from JavaScript before the lock is released for others to use.
const ACCEPT_TIMEOUT: Duration = Duration::from_millis(300);

/// How patient a call is with its event loop.
#[derive(Clone, Copy, Debug, Hash)]
pub(super) struct Acceptance {
    timeout: Duration,
    pub(super) has_missed_grant: bool,
}

impl Acceptance {
    pub(super) fn new(params: &AcquireParams, config: &Config) -> Self {
        // A ticket yields only one grant, which must therefore survive a blocked event loop.
        let timeout = if params.ticket.is_some() { config.stall_limit } else { ACCEPT_TIMEOUT };
        Self { timeout, has_missed_grant: false }
    }
}

impl Acquisition {
    /// The call has got the lock in the slot `lock`, through its own round or a handover.
    pub(crate) fn on_granted(&mut self, context: &mut EngineContext, lock: SlotId) {
        debug_assert!(self.bid.round.lock().is_none(), "a call that has its lock has no round in flight");

        self.phase = Phase::Granted { lock };
        self.queues.left = KeyMask::NONE;
        self.release_intent(context);
        self.give_back_keys(context);
        self.dequeue_remote(context);
    }

    /// Passes the call's entry in the remote queue on to its lock.
    pub(crate) fn transfer_waiter_id(&mut self, context: &EngineContext) -> Option<(usize, WaiterId)> {
        self.bid.remote.transfer_waiter_id(context, &self.params)
    }

    /// Removes the call from the remote queues.
    pub(crate) fn dequeue_remote(&mut self, context: &mut EngineContext) {
        self.bid.remote.dequeue(context, &self.params, &self.queues, &self.bid.round);
    }

    /// Releases the intent lock, because the call has the keys or waits no longer.
    pub(crate) fn release_intent(&mut self, context: &mut EngineContext) {
        self.bid.intent_lock.release(context);
    }

    /// How long JavaScript has to accept a grant. An event loop that has missed a grant will probably be as slow again,
    /// so after a miss this is at least twice as long as the loop was blocked.
    pub(crate) fn time_to_accept(&self) -> Duration {
        self.acceptance.timeout
    }

    /// Suspends the call, because JavaScript did not accept its grant in time.
    pub(crate) fn suspend(&mut self, granted_at: Instant) {
        debug_assert!(self.granted_lock().is_some(), "only a call with a grant can miss it");

        self.acceptance.has_missed_grant = true;
        self.phase = Phase::Suspended { since: granted_at };
    }

    /// Resumes the call after a heartbeat from JavaScript, with as much time left as it had at the missed grant.
    /// Returns false if the call was not suspended.
    pub(crate) fn resume(&mut self, now: Instant) -> bool {
        let Phase::Suspended { since } = self.phase else { return false };
        let blocked_for = now.saturating_duration_since(since);

        self.phase = Phase::QueuedLocally;
        self.deadlines.postpone(blocked_for);
        self.deadlines.allow_another_round();
        self.acceptance.timeout = 2 * blocked_for.max(self.acceptance.timeout);
        true
    }

    /// The lease ended before JavaScript accepted it, which counts as a round that failed with this `tally`.
    pub(crate) fn on_grant_expired(&mut self, context: &mut CallContext<'_>, tally: Tally) -> NextAction {
        debug_assert!(self.granted_lock().is_some(), "only a call with a grant can lose it");
        log_call!(context.call, &self.params.keys, NotAccepted);

        // After a handover, the call may not have run a round of its own.
        self.rounds = self.rounds.max(1);
        self.bid.round_number = self.bid.round_number.max(1);
        self.bid.round.set_failed_tally(tally);
        self.phase = Phase::Voting;
        self.fail_round(context)
    }
}
