//! Moves a lock's slot into and out of a [`Transfer`].

use crate::api::Ticket;
use crate::context::EngineContext;
use crate::engine::{Engine, SlotState};
use crate::held::transfer::Transfer;
use crate::platform::Platform;
use crate::prelude::*;
use crate::slab::SlotId;

impl Engine {
    /// Begins to exchange the holder's lock for a ticket. A lock that is no longer valid is released instead.
    pub(super) fn transfer(&mut self, platform: &mut dyn Platform, call: SlotId, ticket: Ticket) {
        if !self.find_lease(call).is_some_and(|lease| lease.is_valid(self.context.now())) {
            return self.release(platform, call);
        }
        let Some(&SlotState::Holding(lock)) = self.slots.get(call) else { return };
        let Some(lease) = self.take_lease(lock) else { return };
        self.slots.insert(call, SlotState::Finished);

        let must_poll = self.context.redlock.slots.client(call).is_some_and(|client| self.context.must_poll(client));
        if let Some(slice) = lease.call_keys.single().and_then(|key| self.context.local_queues.time_slice_mut(key)) {
            slice.owes_yield = must_poll;
        }

        // From now on, local waiters wait for the receiver like those of any other process.
        self.context.local_queues.on_released(call, &lease.queues, &mut self.runnable);

        let transfer = lease.into_transfer(&mut self.context.for_call(call, platform), ticket);
        self.timers.set(lock.slot, Some(transfer.deadline));
        self.slots.insert(lock, SlotState::Transfer(Box::new(transfer)));
        self.end_transfer_if_over(lock);
    }

    /// Runs `handler` on the transfer in this slot, if there is one.
    pub(super) fn step_transfer(&mut self, lock: SlotId, handler: impl FnOnce(&mut Transfer, &mut EngineContext)) {
        if let Some(SlotState::Transfer(transfer)) = self.slots.get_mut(lock) {
            handler(transfer, &mut self.context);
            self.end_transfer_if_over(lock);
        }
    }

    /// Leaves a placeholder in the slot, until the lock's release begins.
    pub(super) fn end_transfer_if_over(&mut self, lock: SlotId) {
        let Some(state) = self.slots.get_mut(lock) else { return };

        if matches!(state, SlotState::Transfer(transfer) if transfer.is_over(&self.context))
            && let SlotState::Transfer(transfer) = core::mem::replace(state, SlotState::Finished)
        {
            if let Some(report) = transfer.failure_report(&self.context) {
                self.slots.insert(transfer.call, SlotState::Failed(Box::new(report)));
            }
            transfer.end(&mut self.context);
        }
    }
}
