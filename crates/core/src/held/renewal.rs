//! Extends a held lock, either automatically (a renewal) or because the user has called `extend()`.
//!
//! Both kinds of extension go to all nodes, and move the lease's deadline once a quorum has confirmed them. Nodes that
//! fail are retried until the old deadline. If no quorum has confirmed by then, the lock is lost.
//!
//! Renewals do not depend on the JavaScript thread, so a holder that hangs could block other processes forever. They
//! therefore stop at `max_hold`, and when the thread has sent no heartbeat for the stall limit.

use core::time::Duration;

use crate::api::{AcquireParams, ClientEventKind, LossReason};
use crate::context::{CallContext, EngineContext};
use crate::held::{LocalLease, to_millis};
use crate::redlock::lease::Extended;
use crate::time::{Instant, is_due};

/// How long the JavaScript thread may be silent before a renewal requests a heartbeat, and how long the thread then has
/// to respond. A third of the stall limit is used instead if that is shorter.
const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(1);

/// The schedule of automatic renewals for one holder. A handover replaces it.
#[derive(Clone, Debug, Hash)]
pub(crate) struct Renewal {
    /// When the next renewal begins. `None` while a renewal is in flight, and if renewals are disabled or have stopped.
    pub(super) next_at: Option<Instant>,
    is_enabled: bool,
    /// Why renewals have stopped for good. It becomes the reason for the loss when the lease expires.
    stop_reason: Option<LossReason>,
    /// When `max_hold` ends. Renewals stop once the lease is valid until then.
    max_hold_deadline: Instant,
}

impl Renewal {
    pub(crate) fn new(params: &AcquireParams, context: &EngineContext) -> Self {
        Self {
            next_at: None,
            is_enabled: params.renew,
            stop_reason: None,
            max_hold_deadline: context.now() + params.max_hold.unwrap_or(context.config().max_hold),
        }
    }

    pub(crate) fn stop_reason(&self) -> Option<LossReason> {
        self.stop_reason
    }

    /// Schedules the next renewal after a third of the time until `deadline`. Jitter brings it forward by up to an
    /// eighth, so that leases that were granted together are not renewed together.
    pub(crate) fn schedule(&mut self, deadline: Instant, context: &mut CallContext<'_>) {
        self.next_at = None;

        if self.is_enabled && self.stop_reason.is_none() {
            let interval = deadline.saturating_duration_since(context.now()) / 3;
            self.next_at = Some(context.now() + context.random_between(interval * 7 / 8, interval));
        }
    }
}

impl LocalLease {
    /// Handles the user's `extend()`. It fails if the lease is no longer valid or another `extend()` is still pending.
    pub(crate) fn extend(&mut self, context: &mut CallContext<'_>, ttl: Duration) {
        if !self.is_valid(context.now()) || self.quorum_lease.has_manual_extension() {
            return context.emit(ClientEventKind::ExtendFailed);
        }

        self.quorum_lease.extend(&context.common.redlock, ttl, true);
        self.send_due_requests(context.common);
    }

    /// Begins a renewal if one is due. Stops renewing for good if the lease already lasts until `max_hold`, or the
    /// JavaScript thread has stalled.
    pub(super) fn renew_if_due(&mut self, context: &mut CallContext<'_>) {
        if self.is_lost() || !is_due(self.renewal.next_at, context.now()) {
            return;
        }
        debug_assert!(
            self.renewal.is_enabled && self.renewal.stop_reason.is_none(),
            "no renewal is scheduled while renewals are disabled or stopped"
        );
        self.renewal.next_at = None;

        if self.quorum_lease.deadline() >= self.renewal.max_hold_deadline {
            self.renewal.stop_reason = Some(LossReason::MaxHold);
        } else if detect_stall(context) {
            self.renewal.stop_reason = Some(LossReason::Stalled);
        } else {
            // The last renewal is just long enough to make the lock valid until `max_hold`. Validity is the ttl minus
            // its drift, and that ttl is less than twice the remaining time, so the drift of twice that time is enough.
            let remaining = self.renewal.max_hold_deadline.saturating_duration_since(context.now());
            let last_ttl = remaining + context.config().drift(remaining * 2);
            self.begin_renewal(context, self.quorum_lease.ttl().min(last_ttl));
        }
    }

    /// Renews the lock for its whole ttl, regardless of the schedule.
    pub(crate) fn renew_now(&mut self, context: &mut CallContext<'_>) {
        self.begin_renewal(context, self.quorum_lease.ttl());
    }

    /// Sends a renewal, unless an extension is already in flight.
    fn begin_renewal(&mut self, context: &mut CallContext<'_>, ttl: Duration) {
        if !self.quorum_lease.is_extending() {
            self.quorum_lease.extend(&context.common.redlock, ttl, false);
            self.send_due_requests(context.common);
        }
    }

    /// Completes the extension in flight if a quorum has confirmed it, and schedules the next renewal.
    pub(super) fn check_extension(&mut self, context: &mut CallContext<'_>) {
        let Some(Extended { is_manual, is_late }) = self.quorum_lease.check_extension(&context.common.redlock) else {
            return;
        };

        let counters = &mut context.client().counters;
        counters.extended += 1;
        counters.renewed_late += u64::from(is_late);

        if is_manual {
            context.emit(ClientEventKind::Extended { ttl_ms: to_millis(self.quorum_lease.ttl()) });
        }
        self.renewal.schedule(self.quorum_lease.deadline(), context);
    }
}

/// Returns whether the holder's JavaScript thread has been silent for the whole stall limit.
///
/// An idle thread is as silent as a blocked one. This function therefore first requests a heartbeat, and a later call
/// reports a stall only if the thread has not responded.
fn detect_stall(context: &mut CallContext<'_>) -> bool {
    let now = context.now();
    let stall_limit = context.config().stall_limit;
    let interval = HEARTBEAT_INTERVAL.min(stall_limit / 3);
    let client = context.client();
    let silent_for = now.saturating_duration_since(client.last_heartbeat);

    match client.heartbeat_requested_at {
        Some(requested_at) => silent_for > stall_limit && now.saturating_duration_since(requested_at) > interval,
        None if silent_for > interval => {
            client.heartbeat_requested_at = Some(now);
            client.wants_heartbeat = true;
            context.common.request_wake_for_call(context.call);
            false
        }
        None => false,
    }
}
