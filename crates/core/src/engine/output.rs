//! What the client takes out of the engine: requests, notices, and how calls ended.

use core::time::Duration;

use crate::api::{ClientEvent, FailureReport, InspectedNode, Slot};
use crate::engine::{Engine, SlotState};
use crate::held::millis;
use crate::id::{ClientId, LockId};
use crate::nodes::status::NodeChange;
use crate::platform::Platform;
use crate::prelude::*;
use crate::protocol::Request;
use crate::slab::SlotKey;
use crate::time::{Instant, earliest};

/// What JavaScript reads of a grant.
pub struct Grant {
    pub rounds: u32,
    pub ttl_ms: u32,
    pub id: LockId,
    /// Larger than the tokens of all earlier holders; 0 without fencing.
    pub token: u64,
    /// Which of the key's places the call has, from 0.
    pub permit: usize,
}

impl Engine {
    /// When the engine needs its next tick. `None` if it has no timer.
    pub fn next_timer(&self) -> Option<Instant> {
        earliest([
            self.timers.next_deadline(),
            self.context.nodes().next_quarantine_end(),
            self.context.membership.next_sync_at(),
        ])
    }

    /// Takes the requests for a node, and leaves the empty `buffer` in their place.
    pub fn take_requests(&mut self, node: usize, buffer: &mut Vec<Request>) {
        self.context.redlock.take_requests(node, buffer);
    }

    pub fn has_requests(&self, node: usize) -> bool {
        self.context.redlock.has_requests(node)
    }

    /// Whether no quorum can be reached.
    pub fn is_unavailable(&self) -> bool {
        self.context.nodes().is_in_outage()
    }

    pub fn has_events(&self, client: ClientId) -> bool {
        self.context.clients[usize::from(client)].has_events()
    }

    /// Takes a client that has got news since it was last taken.
    pub fn next_client_to_wake(&mut self) -> Option<ClientId> {
        let client = self.context.notified.pop()?;
        self.context.clients[usize::from(client)].is_announced = false;
        Some(client)
    }

    pub fn next_change(&mut self, client: ClientId) -> Option<NodeChange> {
        self.context.clients[usize::from(client)].changes.pop_front()
    }

    pub fn has_changes(&self, client: ClientId) -> bool {
        !self.context.clients[usize::from(client)].changes.is_empty()
    }

    /// Takes the next notice. A final notice frees its slot.
    pub fn next_event(&mut self, client: ClientId) -> Option<ClientEvent> {
        let client = &mut self.context.clients[usize::from(client)];
        client.wants_heartbeat = false;
        let notice = client.notices.pop_front()?;
        if notice.kind.is_final() {
            self.free(SlotKey { slot: notice.slot, generation: notice.generation });
        }
        Some(notice)
    }

    /// Takes a grant for JavaScript. Returns `None` if the grant was cancelled or has expired. An expired grant counts
    /// as a failed round.
    pub fn accept(&mut self, now: Instant, platform: &mut dyn Platform, notice: ClientEvent) -> Option<Grant> {
        self.context.redlock.now = now.max(self.context.now());
        let call = SlotKey { slot: notice.slot, generation: notice.generation };
        let Some(SlotState::Acquiring(attempt)) = self.slots.get(call) else { return None };
        let (lock, contended) = (attempt.granted_lock()?, attempt.contended);
        let Some(SlotState::Lease(lease)) = self.slots.get_mut(lock) else { return None };
        if lease.is_valid(self.context.now()) {
            lease.accept(&mut self.context.for_call(call, platform));
            self.context.client(call).counters.contended += u64::from(contended);
            let grant = Grant {
                rounds: lease.rounds,
                ttl_ms: millis(lease.quorum_lease.ttl()),
                id: lease.quorum_lease.lock().id(),
                token: lease.quorum_lease.lock().meta.tokens.map_or(0, |tokens| tokens.first),
                permit: lease.queues.permit,
            };
            self.slots.insert(call, SlotState::Holding(lock));
            return Some(grant);
        }
        let votes = lease.quorum_lease.lock().tally.clone();
        self.drop_lease(lock);
        self.context.client(call).waiting += 1;
        self.requeue_front(call);
        self.step_acquisition(platform, call, |attempt, context| attempt.on_grant_expired(context, votes));
        self.run_pending(platform);
        None
    }

    /// Returns why an acquire failed, and frees its slot.
    pub fn take_failure(&mut self, slot: Slot) -> Option<FailureReport> {
        let call = self.slots.key(slot);
        let Some(SlotState::Failed(_)) = self.slots.get(call) else {
            return None;
        };
        match self.free(call) {
            Some(SlotState::Failed(failure)) => Some(*failure),
            _ => None,
        }
    }

    /// Returns what an inspection found, and frees its slot.
    pub fn take_inspection(&mut self, slot: Slot) -> Option<Vec<InspectedNode>> {
        let call = self.slots.key(slot);
        let Some(SlotState::Inspected(_)) = self.slots.get(call) else {
            return None;
        };
        match self.free(call) {
            Some(SlotState::Inspected(found)) => Some(found),
            _ => None,
        }
    }

    pub fn remaining(&self, now: Instant, slot: Slot) -> Duration {
        match self.lease_held_by(slot) {
            Some(lease) => lease.remaining(now),
            None => Duration::ZERO,
        }
    }
}
