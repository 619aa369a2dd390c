//! A lock from its grant to its release.
//!
//! [`QuorumLease`] decides how long a lock is valid. This module connects such a lease to the call that holds it:
//! [`LocalLease`] emits the holder's events and can be handed over to another call, [`renewal`] extends the lease, and
//! [`release`] removes the keys from the nodes at the end, unless a [`transfer`] leaves a ticket in their place.

pub(crate) mod release;
mod renewal;
pub(crate) mod transfer;

use core::time::Duration;

use crate::acquire::Acquisition;
use crate::api::{AcquireParams, ClientEventKind, LossReason, ReleaseResult, Ticket};
use crate::context::{CallContext, EngineContext};
use crate::debug_log::log_call;
use crate::held::release::{Release, ReleaseCall, raise_missing_fences};
use crate::held::renewal::Renewal;
use crate::held::transfer::Transfer;
use crate::keys::Keys;
use crate::nodes::mask::NodeMask;
use crate::protocol::ReplyEnvelope;
use crate::queue::local::QueueHandle;
use crate::redlock::lease::QuorumLease;
use crate::redlock::replication::RecoveryKind;
use crate::redlock::tally::Tally;
use crate::slab::SlotId;
use crate::time::{Instant, earliest, is_due};

/// During a membership conflict, for how long a node must have a key under another id, in addition to a few round
/// trips, before that counts as a second holder.
///
/// A rival that has only won some votes in a failed round has usually released the key by then. But one that waits for
/// a slow node may keep it for a second. The holder then gives up a lock that nobody else has, which is the safe error.
const FAILED_ROUND_GRACE: Duration = Duration::from_millis(100);

/// Converts a duration to whole milliseconds for JavaScript, saturating at `u32::MAX`.
pub(crate) fn to_millis(duration: Duration) -> u32 {
    u32::try_from(duration.as_millis()).unwrap_or(u32::MAX)
}

/// A lock that a quorum has granted to this process, together with the call that holds it. It lives in the lock's slot.
///
/// A lease is in one of four states:
///
/// - **Unaccepted.** The grant has been emitted, but JavaScript has not read it yet. The lease is already renewed. If
///   JavaScript does not [`accept`](Self::accept) it in time, the engine releases the lock for other waiters.
/// - **Held.** The holder may rely on the lock until the deadline, which renewals and `extend()` move. When the holder
///   is done, [`hand_over`](Self::hand_over) makes the lease unaccepted again for the next local waiter, or
///   [`into_release`](Self::into_release) or [`into_transfer`](Self::into_transfer) ends it.
/// - **Held for its ttl.** The holder is done, but has chosen `holdForTtl`. The lease is no longer renewed or handed
///   over, and the engine releases it once the ttl has passed.
/// - **Lost.** The deadline has passed, too few nodes have the keys, or the holder has had to stop. A lost lease never
///   becomes valid again. It stays in its slot until the holder releases it, because the holder may still be working.
///   Once it has been [left to expire](Self::let_expire), it waits for that release for at most one ttl.
#[derive(Clone, Debug, Hash)]
pub(crate) struct LocalLease {
    pub(crate) quorum_lease: QuorumLease,
    /// The call that holds the lock. Once the lock is held for its ttl or left to expire, that slot may have been freed.
    pub(crate) holder: SlotId,

    /// Whether JavaScript has accepted the grant to the current holder.
    pub(crate) is_accepted: bool,
    /// When an unaccepted grant is withdrawn, unless a heartbeat has arrived in the meantime.
    accept_deadline: Instant,
    /// How long after the grant, or after a later heartbeat, JavaScript has to accept.
    accept_timeout: Duration,

    /// While the nodes shorten the keys for `holdForTtl`: when the holder's call ends even without their replies.
    hold_report_deadline: Option<Instant>,
    /// Once the lock has been left to expire: when the engine stops waiting for the holder's release.
    pub(crate) cleanup_at: Option<Instant>,

    /// The keys as the user gave them. For a semaphore, the key on the nodes is that of the permit.
    pub(crate) call_keys: Keys,
    pub(crate) queues: QueueHandle,
    /// The number of rounds that the holder needed.
    pub(crate) rounds: u32,
    pub(crate) is_leadership: bool,
    pub(crate) renewal: Renewal,
}

impl LocalLease {
    /// Creates the unaccepted lease for an acquisition that has won its round, and schedules the first renewal.
    pub(crate) fn new(mut quorum_lease: QuorumLease, acquisition: &Acquisition, context: &mut CallContext<'_>) -> Self {
        if acquisition.params.hold_for_ttl {
            quorum_lease.set_hold_until(Some(context.now() + quorum_lease.ttl()));
        }

        let mut lease = Self {
            quorum_lease,
            holder: context.call,
            is_accepted: false,
            accept_deadline: context.now() + acquisition.time_to_accept(),
            accept_timeout: acquisition.time_to_accept(),
            hold_report_deadline: None,
            cleanup_at: None,
            call_keys: acquisition.params.keys.clone(),
            queues: acquisition.queues.clone(),
            rounds: acquisition.rounds,
            is_leadership: acquisition.params.is_leadership,
            renewal: Renewal::new(&acquisition.params, context.common),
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

    /// Whether the holder is done and the lock is held until its ttl has passed.
    pub(crate) fn is_held_for_ttl(&self) -> bool {
        self.quorum_lease.lock().is_held_for_ttl()
    }

    /// How much longer the holder may rely on the lock.
    pub(crate) fn remaining(&self, now: Instant) -> Duration {
        if self.is_valid(now) { self.quorum_lease.deadline().saturating_duration_since(now) } else { Duration::ZERO }
    }

    /// Records that JavaScript has accepted the grant. With `holdForTtl`, the ttl counts from now.
    pub(crate) fn accept(&mut self, context: &mut CallContext<'_>) {
        debug_assert!(!self.is_accepted, "a grant is accepted only once");
        debug_assert!(self.is_valid(context.now()), "only a valid grant may reach JavaScript");
        debug_assert_eq!(self.holder, context.call, "only the holder accepts a grant");

        context.client().counters.acquired += 1;
        self.is_accepted = true;
        if self.quorum_lease.lock().hold_until.is_some() {
            self.quorum_lease.set_hold_until(Some(context.now() + self.quorum_lease.ttl()));
        }
    }

    /// Returns whether JavaScript has missed the deadline for accepting the grant. A heartbeat shows that the thread is
    /// busy rather than blocked, so this first moves the deadline to a full timeout after the last heartbeat.
    pub(crate) fn check_accept_timeout(&mut self, context: &mut EngineContext) -> bool {
        if self.is_accepted || context.now() < self.accept_deadline {
            return false;
        }

        let last_heartbeat = context.client(self.holder).last_heartbeat;
        self.accept_deadline = self.accept_deadline.max(last_heartbeat + self.accept_timeout);
        context.now() >= self.accept_deadline
    }

    /// Handles a node's reply about this lock, which may complete an extension or show that the lock is lost.
    pub(crate) fn on_reply(&mut self, context: &mut CallContext<'_>, node: usize, envelope: &ReplyEnvelope) {
        let was_lost = self.is_lost();
        let Some(effect) = self.quorum_lease.on_reply(&mut context.common.redlock, node, envelope) else { return };

        if !self.is_held_for_ttl() {
            // During a membership conflict, this node may be the only one that we have in common with another process.
            // If the node keeps refusing, that process holds the lock.
            let has_other_holder = effect.taken_for >= FAILED_ROUND_GRACE + context.nodes().quorum_rtt() * 3;
            if has_other_holder && context.common.membership.has_conflict() && !self.is_lost() {
                self.quorum_lease.mark_lost(LossReason::QuorumLost);
            }

            self.check_extension(context);
            if !was_lost {
                self.report_loss(context);
            }
        }

        self.report_held_for_ttl(context.common);
        self.send_due_requests(context.common);
    }

    /// Sends a node that is available again whatever it has missed.
    pub(crate) fn on_node_available(&mut self, context: &mut EngineContext, node: usize, recovery_kind: RecoveryKind) {
        self.quorum_lease.on_node_available(&context.redlock, node, recovery_kind);
        self.send_due_requests(context);
    }

    fn send_due_requests(&mut self, context: &mut EngineContext) {
        self.quorum_lease.send_due_requests(&mut context.redlock);
    }

    pub(crate) fn tick(&mut self, context: &mut CallContext<'_>) {
        if !self.is_held_for_ttl() {
            self.expire_if_due(context);
            self.renew_if_due(context);
        }

        self.report_held_for_ttl(context.common);
        self.send_due_requests(context.common);
    }

    /// When the lease next needs the engine's attention.
    pub(crate) fn timer(&self) -> Option<Instant> {
        let accept_deadline = if self.is_accepted { None } else { Some(self.accept_deadline) };
        if self.is_lost() {
            return earliest([accept_deadline, self.cleanup_at]);
        }

        let end_or_renewal = if self.is_held_for_ttl() {
            self.quorum_lease.lock().hold_until
        } else {
            earliest([Some(self.quorum_lease.deadline()), self.renewal.next_at])
        };
        earliest([end_or_renewal, self.quorum_lease.lock().timer(), accept_deadline, self.hold_report_deadline])
    }

    /// Marks the lease as lost if its deadline has passed.
    pub(crate) fn expire_if_due(&mut self, context: &mut CallContext<'_>) {
        debug_assert!(!self.is_held_for_ttl(), "no holder is left who could lose it");

        if !self.is_lost() && context.now() >= self.quorum_lease.deadline() {
            self.quorum_lease.mark_lost(self.renewal.stop_reason().unwrap_or(LossReason::Expired));
            self.report_loss(context);
        }
    }

    /// Reports the loss to the holder if the lease is lost. The caller must ensure that it was not lost before.
    fn report_loss(&mut self, context: &mut CallContext<'_>) {
        let Some(reason) = self.quorum_lease.lost() else { return };
        if !self.is_accepted {
            // JavaScript does not know of the grant yet. When it tries to accept, the grant counts as a failed round.
            return;
        }

        context.client().counters.lost += 1;

        if self.quorum_lease.has_manual_extension() {
            context.emit(ClientEventKind::ExtendFailed);
        }
        log_call!(self.holder, &self.call_keys, Lost(reason));
        context.emit(ClientEventKind::Lost(reason));
    }

    /// Ends the lease, valid or not, because the holder has released it. The holder's call waits for the result of the
    /// returned [`Release`].
    pub(crate) fn into_release(self, context: &mut CallContext<'_>) -> Release {
        debug_assert!(
            self.is_accepted && !self.is_held_for_ttl(),
            "only a lease that has a holder is released by a call"
        );

        let is_valid = self.is_valid(context.now());
        if !self.is_lost() {
            self.stop_holding(context);
        }

        let lock = self.quorum_lease.into_lock(&context.common.redlock);
        raise_missing_fences(context.common, &lock);

        let caller = ReleaseCall {
            call: self.holder,
            tally: is_valid.then(|| Tally::new(context.nodes().len(), lock.keys.mask())),
            replied: NodeMask::default(),
            nodes_without_grant_mark: NodeMask::default(),
            // The timeout of a round is a fraction of the ttl, because later votes are worth little. A release is
            // useful however late it comes, so it gets the whole node timeout.
            deadline: context.now() + context.config().node_timeout,
        };
        Release::with_caller(lock, caller)
    }

    /// Ends the lease, because the holder exchanges it for a ticket. The holder's call waits for the result.
    pub(crate) fn into_transfer(self, context: &mut CallContext<'_>, ticket: Ticket) -> Transfer {
        debug_assert!(self.is_accepted && self.is_valid(context.now()), "only a held lock is transferred");
        debug_assert!(self.queues.mode.is_exclusive() && self.call_keys.single().is_some(), "a ticket is for one key");

        self.stop_holding(context);
        Transfer::begin(context.common, self.holder, self.quorum_lease, ticket)
    }

    /// Ends the validity of a holder that must stop, unless it has ended already. Nothing more is sent for the lock, as
    /// if the process had been killed. Whatever the holder was told, it cannot rely on the keys beyond one ttl from now.
    pub(crate) fn let_expire(&mut self, context: &mut CallContext<'_>) {
        if self.cleanup_at.is_some() {
            return;
        }
        log_call!(self.holder, &self.call_keys, LeftToExpire);

        if !self.is_lost() {
            self.stop_holding(context);
            self.quorum_lease.mark_lost(LossReason::Expired);
        }
        self.cleanup_at = Some(context.now() + self.quorum_lease.ttl());
    }

    /// The holder stops using a lock that it has not lost.
    fn stop_holding(&self, context: &mut CallContext<'_>) {
        if self.quorum_lease.has_manual_extension() {
            context.emit(ClientEventKind::ExtendFailed);
        }
    }
}

// Keeping a lock until its ttl has passed (`holdForTtl`).

impl LocalLease {
    /// Whether the lock is still valid, and must outlast its holder because its ttl has not passed since the grant.
    pub(crate) fn must_be_held_for_ttl(&self, now: Instant) -> bool {
        self.is_valid(now) && self.quorum_lease.lock().hold_until.is_some_and(|hold_until| now < hold_until)
    }

    /// Begins to keep the lock, because the holder is done. Renewals stop, and no other call gets the lock before its
    /// ttl has passed.
    pub(crate) fn hold_for_ttl(&mut self, context: &mut CallContext<'_>) {
        debug_assert!(self.must_be_held_for_ttl(context.now()), "only a valid lease is held for its ttl");

        self.quorum_lease.hold_for_ttl(&context.common.redlock);
        context.client().counters.released += 1;
        self.finish_call_for_hold(context);
    }

    /// Like [`Self::hold_for_ttl`], for a holder that may still be working. The keys are not shortened, so the lock also
    /// lasts for as long as renewals or extensions have promised.
    pub(crate) fn hold_for_ttl_and_validity(&mut self, context: &mut CallContext<'_>) {
        debug_assert!(self.must_be_held_for_ttl(context.now()), "only a valid lease is held for its ttl");

        self.quorum_lease.hold_for_ttl_and_validity(&context.common.redlock);
        self.finish_call_for_hold(context);
    }

    fn finish_call_for_hold(&mut self, context: &mut CallContext<'_>) {
        debug_assert!(self.is_accepted, "only a holder that has accepted its lock can be done with it");

        self.send_due_requests(context.common);
        self.stop_holding(context);

        // Allow for two requests, because a node may have to reply to a renewal before it can shorten the keys.
        self.hold_report_deadline = Some(context.now() + 2 * context.config().node_timeout);
        self.report_held_for_ttl(context.common);
    }

    /// Ends the holder's call once the nodes have shortened the keys for `holdForTtl`, or have taken too long. The call
    /// waits for the nodes because the process may exit as soon as it ends.
    pub(crate) fn report_held_for_ttl(&mut self, context: &mut EngineContext) {
        let Some(deadline) = self.hold_report_deadline else { return };
        debug_assert!(self.is_held_for_ttl(), "the lease is not held for its ttl");

        let may_wait = context.now() < deadline && !self.has_hold_ended(context.now());
        if may_wait && self.quorum_lease.lock().is_shortening(&context.redlock) {
            return;
        }

        self.hold_report_deadline = None;
        log_call!(self.holder, &self.call_keys, Released(ReleaseResult::HeldForTtl));
        context.emit(self.holder, ClientEventKind::Released(ReleaseResult::HeldForTtl));
    }

    /// Whether the lock has been held for its whole ttl.
    pub(crate) fn has_hold_ended(&self, now: Instant) -> bool {
        self.is_held_for_ttl() && is_due(self.quorum_lease.lock().hold_until, now)
    }
}

// Handover within this process.

impl LocalLease {
    /// Whether the lease suits the `next` call as it is. Otherwise it is released, and that call makes its own round.
    ///
    /// A handover sends no request, so the keys keep their expiry, and all of the following must hold:
    ///
    /// - A quorum has the keys for at least half of the call's ttl if the call renews, and for nine tenths otherwise.
    /// - No node has the keys for longer than that ttl, which is all that other processes should have to wait if this
    ///   process dies.
    /// - The call does not use `holdForTtl`, which needs a whole ttl.
    /// - With fencing, the lease's range has a token left.
    pub(crate) fn can_hand_over_to(&self, next: &AcquireParams, context: &EngineContext) -> bool {
        let lock = self.quorum_lease.lock();
        let min_validity = next.min_validity_of_used_lock();

        let lasts_long_enough = lock.quorum_valid_until.saturating_duration_since(context.now()) >= min_validity;
        let expires_in_time = lock.max_expiry <= context.now() + next.ttl;
        let has_token = lock.meta.tokens.is_none_or(|tokens| tokens.first < tokens.last);

        lasts_long_enough && expires_in_time && !next.hold_for_ttl && has_token
    }

    /// Grants the lease to the `next` waiter, to which `context` belongs. A renewal in flight continues, and with
    /// fencing the new holder gets the next token of the lease's range.
    pub(crate) fn hand_over(&mut self, context: &mut CallContext<'_>, next: &mut Acquisition) {
        debug_assert!(!self.is_lost() && !self.is_held_for_ttl(), "a finished lease is never handed over");

        let call = context.call;
        next.on_granted(context.common, self.quorum_lease.lock().slot);
        next.queues.permit = self.queues.permit;
        next.bid.keys = self.quorum_lease.lock().keys.clone();

        self.queues.mode = next.queues.mode;
        self.holder = call;
        self.is_accepted = false;
        self.accept_deadline = context.now() + next.time_to_accept();
        self.accept_timeout = next.time_to_accept();
        self.rounds = next.rounds.max(1);
        self.is_leadership = next.params.is_leadership;
        self.renewal = Renewal::new(&next.params, context.common);

        self.quorum_lease.hand_over(&context.common.redlock, next.params.ttl);
        self.quorum_lease.set_hold_until(None);
        if let Some(tokens) = &mut self.quorum_lease.meta_mut().tokens {
            debug_assert!(tokens.first < tokens.last, "each holder's token must lie within the recorded range");
            tokens.first += 1;
        }

        self.renewal.schedule(self.quorum_lease.deadline(), context);
        context.emit(ClientEventKind::Granted);
    }
}
