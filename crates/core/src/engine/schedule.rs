//! Decides when waiters run.
//!
//! A step only marks waiters as runnable and collects the requests that have become necessary. [`Engine::run_pending`]
//! then sends those requests, and starts the waiters as far as their local queues and the admission window allow.

use crate::acquire::Acquisition;
use crate::engine::{Engine, SlotState};
use crate::platform::Platform;
use crate::prelude::*;
use crate::queue::admission::RoundId;
use crate::slab::{Slab, SlotKey};
use crate::time::Instant;

impl Engine {
    /// JavaScript reacts again, so the calls that stood aside go on, in their order and before all others of this process.
    pub(super) fn resume_suspended(&mut self, platform: &mut dyn Platform, mut calls: Vec<SlotKey>) {
        let now = self.context.now();
        calls.retain(|call| {
            let Some(SlotState::Acquiring(attempt)) = self.slots.get_mut(*call) else { return false };
            let was_suspended = attempt.resume(now);
            if was_suspended {
                self.timers.set(call.slot, attempt.timer());
            }
            was_suspended
        });
        calls.iter().rev().for_each(|call| self.requeue_front(*call));
        for call in calls {
            self.start_waiter(platform, call);
        }
    }

    /// Starts what this step has made possible: background releases, requests for queues, and calls that are first now. A call that fails
    /// makes room for the next, so this is a loop instead of a recursion.
    pub fn run_pending(&mut self, platform: &mut dyn Platform) {
        loop {
            self.start_pending_releases();
            self.flush_queue_commands();
            if let Some(slot_key) = self.runnable.pop() {
                self.start_or_enqueue(platform, slot_key);
            } else if let Some(slot_key) = self.next_admitted() {
                self.begin_round(platform, slot_key);
            } else {
                return;
            }
        }
    }

    fn start_or_enqueue(&mut self, platform: &mut dyn Platform, slot_key: SlotKey) {
        let Some(SlotState::Acquiring(attempt)) = self.slots.get_mut(slot_key) else { return };
        if !self.context.local_queues.is_eligible(slot_key, &attempt.queues) {
            return;
        }
        if attempt.is_queued_locally() {
            self.start_waiter(platform, slot_key);
        } else {
            // Until now, the nodes called the call that was first in line. This one must enter the queue itself.
            self.step_acquisition(platform, slot_key, Acquisition::await_notification);
        }
    }

    /// Lets calls enter queues, and has nodes call the next ones.
    fn flush_queue_commands(&mut self) {
        while let Some(mut calling) = self.context.pending_notifies.pop() {
            let slot = self.context.redlock.slots.allocate(None);
            calling.tick(&mut self.context.redlock, slot);
            self.timers.set(slot.slot, calling.timer());
            self.slots.insert(slot, SlotState::Notifying(calling));
        }
        // A call may have left its queues because it enters them by another name.
        for entering in core::mem::take(&mut self.context.pending_enqueues) {
            let waiter = self.context.waiter_id(entering.node, entering.client, entering.call);
            entering.send(&mut self.context.redlock, waiter);
        }
    }

    /// Returns whether this call may ask the nodes now. If not, it waits until fewer calls are asking.
    pub(super) fn admit(&mut self, call: SlotKey, round: u32, wait_end: Instant) -> bool {
        let slots = &self.slots;
        self.context.admission.try_admit((call, round), wait_end, |round| is_busy(slots, round))
    }

    fn next_admitted(&mut self) -> Option<SlotKey> {
        let slots = &self.slots;
        self.context.admission.admit_next(|round| is_busy(slots, round))
    }

    /// There is room for this call to ask the nodes, if it still wants that.
    fn begin_round(&mut self, platform: &mut dyn Platform, call: SlotKey) {
        let Some(SlotState::Acquiring(attempt)) = self.slots.get(call) else { return };
        if attempt.is_awaiting_admission() {
            self.context.admission.on_round_begun((call, attempt.rounds + 1));
            self.step_acquisition(platform, call, Acquisition::begin_round);
        }
    }

    /// Lets a waiting call ask the nodes, if it still may.
    fn start_waiter(&mut self, platform: &mut dyn Platform, call: SlotKey) {
        let Some(SlotState::Acquiring(attempt)) = self.slots.get_mut(call) else { return };
        let may_ask = !attempt.is_blocking() || self.context.local_queues.is_eligible(call, &attempt.queues);
        if !attempt.is_queued_locally() || !may_ask {
            return;
        }
        let step = attempt.start(&mut self.context.for_call(call, platform));
        self.apply_step(platform, call, step);
    }

    /// A call has lost its lock before JavaScript accepted it. It waits again, before all others.
    pub(super) fn requeue_front(&mut self, call: SlotKey) {
        let Some(SlotState::Acquiring(attempt)) = self.slots.get(call) else { return };
        if attempt.is_blocking() {
            self.context.local_queues.push_front(call, &attempt.queues);
        } else {
            self.context.local_queues.forfeit_permit(call, &attempt.queues, &mut self.runnable);
        }
    }
}

/// Whether the round is under way, or JavaScript has not accepted its lock yet.
fn is_busy(slots: &Slab<SlotState>, (call, round): RoundId) -> bool {
    matches!(slots.get(call), Some(SlotState::Acquiring(attempt)) if attempt.is_round_active(round))
}
