//! Extensions of a lock: renewals, and the user's `extend`. Both ask all nodes. Once a quorum has confirmed that, the holder has
//! the lock for longer. Nodes that fail are asked again until the old deadline. If no quorum has confirmed by then, the lock is lost.

use core::time::Duration;

use crate::api::{AcquireParams, ClientEventKind, LossReason};
use crate::context::{CallContext, EngineContext};
use crate::held::{LocalLease, millis};
use crate::redlock::lease::Extended;
use crate::time::{Instant, is_due};

#[derive(Clone, Debug, Hash)]
pub(crate) struct Renewal {
    /// When the next renewal begins.
    pub(super) next: Option<Instant>,
    on: bool,
    /// Why the lease is not renewed any more.
    stopped: Option<LossReason>,
    hold_until: Instant,
}

impl Renewal {
    pub(crate) fn new(call: &AcquireParams, context: &EngineContext) -> Self {
        Self {
            next: None,
            on: call.renew,
            stopped: None,
            hold_until: context.now() + call.max_hold.unwrap_or(context.config().max_hold),
        }
    }

    pub(crate) fn stopped(&self) -> Option<LossReason> {
        self.stopped
    }

    /// Schedules the next renewal after a third of the validity, or a little earlier at random. So leases that were
    /// granted together are renewed at different times.
    pub(crate) fn schedule(&mut self, deadline: Instant, context: &mut CallContext<'_>) {
        self.next = None;
        if self.on && self.stopped.is_none() {
            let third = deadline.saturating_duration_since(context.now()) / 3;
            self.next = Some(context.now() + context.random_between(third * 7 / 8, third));
        }
    }
}

impl LocalLease {
    /// The user asks for an extension. A second one fails while the first is open.
    pub(crate) fn extend(&mut self, context: &mut CallContext<'_>, ttl: Duration) {
        if !self.is_valid(context.now()) || self.quorum_lease.has_manual_extension() {
            return context.notify(ClientEventKind::ExtendFailed);
        }
        self.quorum_lease.extend(&context.engine.redlock, ttl, true);
        self.ask(context.engine);
    }

    /// Renews the lock if that is due. Stops for good once the lock lasts until `max_hold`, or if the holder stands still.
    pub(crate) fn renew(&mut self, context: &mut CallContext<'_>) {
        if self.is_lost() || !is_due(self.renewal.next, context.now()) {
            return;
        }
        self.renewal.next = None;
        if self.quorum_lease.deadline() >= self.renewal.hold_until {
            self.renewal.stopped = Some(LossReason::MaxHold);
        } else if is_stalled(context) {
            self.renewal.stopped = Some(LossReason::Stalled);
        } else {
            // The last renewal is just long enough for the lock to be valid until `max_hold`. Its drift is that of a ttl which is
            // somewhat longer than the time left, but less than twice as long.
            let left = self.renewal.hold_until.saturating_duration_since(context.now());
            self.extend_by(context, self.quorum_lease.ttl().min(left + context.config().drift(left * 2)));
        }
    }

    /// Begins an extension by the whole ttl, if none is under way.
    pub(crate) fn extend_now(&mut self, context: &mut CallContext<'_>) {
        self.extend_by(context, self.quorum_lease.ttl());
    }

    fn extend_by(&mut self, context: &mut CallContext<'_>, ttl: Duration) {
        if !self.quorum_lease.is_extending() {
            self.quorum_lease.extend(&context.engine.redlock, ttl, false);
            self.ask(context.engine);
        }
    }

    /// Ends an extension that a quorum has confirmed.
    pub(super) fn check_extension(&mut self, context: &mut CallContext<'_>) {
        let Some(Extended { is_manual, is_late }) = self.quorum_lease.check_extension(&context.engine.redlock) else {
            return;
        };
        let counters = &mut context.client().counters;
        counters.extended += 1;
        counters.renewed_late += u64::from(is_late);
        if is_manual {
            context.notify(ClientEventKind::Extended { ttl_ms: millis(self.quorum_lease.ttl()) });
        }
        self.renewal.schedule(self.quorum_lease.deadline(), context);
    }
}

// Detecting a JavaScript thread that hangs.

/// The JavaScript thread is asked for a sign of life after this much silence, or after a third of the stall limit if
/// that is shorter.
const HEARTBEAT: Duration = Duration::from_secs(1);

/// Whether the JavaScript thread was silent for the whole stall limit, although it was asked for a sign of life. An
/// idle thread is silent, too, so it is asked first.
fn is_stalled(context: &mut CallContext<'_>) -> bool {
    let limit = context.config().stall_limit;
    let now = context.now();
    let client = context.client();
    let unseen = now.saturating_duration_since(client.last_heartbeat);
    let heartbeat = HEARTBEAT.min(limit / 3);
    match client.heartbeat_requested_at {
        Some(asked) => unseen > limit && now.saturating_duration_since(asked) > heartbeat,
        None if unseen > heartbeat => {
            client.heartbeat_requested_at = Some(now);
            client.wants_heartbeat = true;
            let call = context.call;
            context.engine.announce_to(call);
            false
        }
        None => false,
    }
}
