//! What the engine's owner takes out after a step: requests for the nodes, events for the clients, the outcomes of
//! calls, and the next timer. [`Engine`] explains the order.

use core::time::Duration;

use crate::api::{ClientEvent, FailureReport, InspectedNode, SlotIndex};
use crate::engine::{Engine, SlotState};
use crate::held::to_millis;
use crate::id::{ClientId, LockId};
use crate::nodes::status::NodeChange;
use crate::platform::Platform;
use crate::prelude::*;
use crate::protocol::Request;
use crate::slab::SlotId;
use crate::time::{Instant, earliest};

/// What JavaScript learns about a lock when it accepts the grant.
pub struct Grant {
    /// The number of rounds that the call needed, which JavaScript reports as `attempts`.
    pub rounds: u32,
    pub ttl_ms: u32,
    pub id: LockId,
    /// The fencing token, which is larger than those of all earlier holders. It is 0 without fencing.
    pub token: u64,
    /// The index of the call's permit. It is 0 unless the key is a semaphore.
    pub permit: usize,
}

impl Engine {
    /// When the engine needs its next [`EngineInput::Tick`](crate::EngineInput::Tick), or `None` if it has no timer.
    pub fn next_timer(&self) -> Option<Instant> {
        earliest([
            self.timers.next_deadline(),
            self.next_probe_at(),
            self.context.nodes().next_quarantine_end(),
            self.context.membership.next_sync_at(),
        ])
    }

    /// Moves the requests for a node into `buffer`, in the order in which they must be sent. `buffer` must be empty,
    /// because it is swapped with the engine's buffer so that both allocations are reused.
    pub fn take_requests(&mut self, node: usize, buffer: &mut Vec<Request>) {
        self.context.redlock.take_requests(node, buffer);
    }

    pub fn has_requests(&self, node: usize) -> bool {
        self.context.redlock.has_requests(node)
    }

    /// Whether too few nodes are reachable for a quorum.
    pub fn is_unavailable(&self) -> bool {
        self.context.connectivity.unreachable_since().is_some()
    }

    /// Whether the client has events or node changes to take, or owes the engine a heartbeat.
    pub fn has_events(&self, client: ClientId) -> bool {
        self.context.clients[client].has_events()
    }

    /// Takes a client that may have new events since this method last returned it.
    pub fn next_client_to_wake(&mut self) -> Option<ClientId> {
        self.context.clients.next_to_wake()
    }

    /// Takes the oldest node change that the client has not seen yet.
    pub fn next_node_change(&mut self, client: ClientId) -> Option<NodeChange> {
        self.context.clients[client].next_node_change()
    }

    pub fn has_node_changes(&self, client: ClientId) -> bool {
        self.context.clients[client].has_node_changes()
    }

    /// Takes the client's oldest event. If that is a call's final event, the call's slot is freed.
    pub fn next_event(&mut self, client: ClientId) -> Option<ClientEvent> {
        let event = self.context.clients[client].next_event()?;
        if event.kind.is_final() {
            self.free(SlotId { slot: event.slot, generation: event.generation });
        }
        Some(event)
    }

    /// Accepts the grant that `event` announces, so that JavaScript may use the lock.
    ///
    /// Any amount of time may have passed since the event was emitted. This returns `None` if the call has been
    /// cancelled or suspended in the meantime, or if the lock is no longer valid. In the last case, the call continues
    /// as after a failed round.
    pub fn accept(&mut self, now: Instant, platform: &mut dyn Platform, event: ClientEvent) -> Option<Grant> {
        self.context.advance_time(now);

        let call = SlotId { slot: event.slot, generation: event.generation };
        let Some(SlotState::Acquiring(acquisition)) = self.slots.get(call) else { return None };
        let lock = acquisition.granted_lock()?;
        let was_contended = acquisition.contended;
        let Some(SlotState::Lease(lease)) = self.slots.get_mut(lock) else { return None };

        if !lease.is_valid(self.context.now()) {
            let tally = lease.quorum_lease.lock().tally.clone();
            self.drop_lease(lock);

            self.requeue_front(call);
            self.step_acquisition(platform, call, |acquisition, context| acquisition.on_grant_expired(context, tally));
            self.run_pending(platform);
            return None;
        }

        lease.accept(&mut self.context.for_call(call, platform));
        self.context.client(call).counters.contended += u64::from(was_contended);

        let grant = Grant {
            rounds: lease.rounds,
            ttl_ms: to_millis(lease.quorum_lease.ttl()),
            id: lease.quorum_lease.lock().id(),
            token: lease.quorum_lease.lock().meta.tokens.map_or(0, |tokens| tokens.first),
            permit: lease.queues.permit,
        };
        if let Some(acquisition) = self.take_acquisition(call, SlotState::Holding(lock)) {
            self.carriers.remove(&acquisition);
        }
        Some(grant)
    }

    /// Returns why an acquire, a transfer or a `connect()` call has failed, and frees its slot.
    pub fn take_failure(&mut self, slot: SlotIndex) -> Option<FailureReport> {
        let call = self.slots.current_id(slot);
        let Some(SlotState::Failed(_)) = self.slots.get(call) else { return None };

        match self.free(call) {
            Some(SlotState::Failed(report)) => Some(*report),
            _ => None,
        }
    }

    /// Returns the result of an `inspect()` call, and frees its slot.
    pub fn take_inspection(&mut self, slot: SlotIndex) -> Option<Vec<InspectedNode>> {
        let call = self.slots.current_id(slot);
        let Some(SlotState::Inspected(_)) = self.slots.get(call) else { return None };

        match self.free(call) {
            Some(SlotState::Inspected(result)) => Some(result),
            _ => None,
        }
    }

    /// How much longer the call in this slot may rely on its lock. Zero if it has no valid lock.
    pub fn remaining(&self, now: Instant, slot: SlotIndex) -> Duration {
        match self.find_lease(self.slots.current_id(slot)) {
            Some(lease) => lease.remaining(now),
            None => Duration::ZERO,
        }
    }
}
