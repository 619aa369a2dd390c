//! Decides when waiters run.
//!
//! A step only marks waiters as runnable and collects the requests that have become necessary. [`Engine::run_pending`]
//! then sends those requests, and starts the waiters as far as their local queues and the admission window allow.

use crate::acquire::Acquisition;
use crate::context::pending::Work;
use crate::engine::inheritance::Carriers;
use crate::engine::{Engine, SlotState};
use crate::held::release::Release;
use crate::platform::Platform;
use crate::prelude::*;
use crate::queue::admission::RoundId;
use crate::queue::remote::NotifyTask;
use crate::slab::{Slab, SlotId};
use crate::time::Instant;

impl Engine {
    /// Runs deferred work until none is left: background releases, requests for remote queues, runnable waiters, and
    /// rounds that now fit into the admission window.
    ///
    /// [`Engine::step`] ends with this. The engine's owner must also call it after accepting grants, because a round
    /// counts against the window until its grant is accepted.
    pub fn run_pending(&mut self, platform: &mut dyn Platform) {
        // A waiter that fails at once makes the next waiter runnable. Recursion could therefore get as deep as a queue
        // is long.
        loop {
            while let Some(work) = self.context.pending.next() {
                match work {
                    Work::Release(orphan) => self.begin_release(Release::new(orphan)),
                    Work::Notify(task) => self.start_notify_task(task),
                    Work::Enqueue(enqueue) => enqueue.send(&mut self.context.redlock),
                    Work::Wake(call) => self.runnable.push(call),
                    Work::PollBy(call, at) => self.hasten_poll(platform, call, at),
                }
            }

            if let Some(call) = self.runnable.pop() {
                self.start_or_enqueue(platform, call);
            } else if let Some(address) = self.next_admitted() {
                self.begin_admitted_round(platform, address);
            } else {
                return;
            }
        }
    }

    fn hasten_poll(&mut self, platform: &mut dyn Platform, call: SlotId, at: Instant) {
        if matches!(self.slots.get(call), Some(SlotState::Acquiring(delegate)) if delegate.is_asleep()) {
            self.step_acquisition(platform, call, |delegate, _| delegate.poll_by(at));
        }
    }

    fn start_notify_task(&mut self, mut task: NotifyTask) {
        let slot_id = self.context.redlock.slots.allocate(None);
        task.tick(&mut self.context.redlock, slot_id);
        self.timers.set(slot_id.slot, task.timer());
        self.slots.insert(slot_id, SlotState::Notifying(task));
    }

    /// Lets a runnable waiter proceed if it is still eligible.
    fn start_or_enqueue(&mut self, platform: &mut dyn Platform, call: SlotId) {
        self.update_backfill(call);

        let Some(SlotState::Acquiring(acquisition)) = self.slots.get(call) else { return };
        // A semaphore's waiters are runnable after each grant and release, which must not cost a request each time.
        let has_nothing_to_send =
            !acquisition.is_asleep() || (acquisition.params.mode.is_semaphore() && acquisition.is_queued_remotely());
        if has_nothing_to_send && !acquisition.is_queued_locally() {
            return;
        }
        if !self.context.local_queues.is_eligible(call, &acquisition.queues) {
            return;
        }

        if acquisition.is_queued_locally() {
            self.start_waiter(platform, call);
        } else {
            // Until now, notifications went to the local waiter ahead. This waiter must join the remote queue itself.
            self.step_acquisition(platform, call, Acquisition::await_notification);
        }
    }

    /// Lets a waiter for several keys leave or rejoin its local queues, and sets its timer. Other calls are left alone.
    pub(super) fn update_backfill(&mut self, call: SlotId) {
        if let Some(SlotState::Acquiring(acquisition)) = self.slots.get_mut(call)
            && acquisition.may_backfill()
        {
            let timer = acquisition.update_backfill(&mut self.context, call, &mut self.runnable);
            self.timers.set(call.slot, timer);
        }
    }

    /// Starts a call that is queued locally, unless other calls are still ahead of it.
    fn start_waiter(&mut self, platform: &mut dyn Platform, call: SlotId) {
        let Some(SlotState::Acquiring(acquisition)) = self.slots.get_mut(call) else { return };
        let is_eligible =
            !acquisition.is_blocking() || self.context.local_queues.is_eligible(call, &acquisition.queues);
        if !acquisition.is_queued_locally() || !is_eligible {
            return;
        }

        let action = acquisition.start(&mut self.context.for_call(call, platform));
        self.apply_action(platform, call, action);
    }

    /// Returns whether the call may begin this round now. Otherwise the call is queued for admission, where `deadline`
    /// is its priority.
    pub(super) fn try_admit(&mut self, round: RoundId, deadline: Instant) -> bool {
        let is_active = |round| is_round_active(&self.slots, &self.carriers, round);
        self.context.admission.try_admit(self.context.redlock.now, round, deadline, is_active)
    }

    fn next_admitted(&mut self) -> Option<SlotId> {
        self.context.admission.admit_next(|round| is_round_active(&self.slots, &self.carriers, round))
    }

    /// Begins the round of a bid that has been admitted, unless it has stopped waiting for admission.
    fn begin_admitted_round(&mut self, platform: &mut dyn Platform, address: SlotId) {
        let Some((call, acquisition)) = self.carriers.find(&self.slots, address) else { return };

        if acquisition.is_awaiting_admission() {
            self.context.admission.on_round_begun((address, acquisition.bid.round_number + 1));
            self.begin_round(platform, call);
        }
    }

    /// Begins an admitted round. Its requests directly follow the release of the keys that the call has kept.
    pub(super) fn begin_round(&mut self, platform: &mut dyn Platform, call: SlotId) {
        if let Some(SlotState::Acquiring(acquisition)) = self.slots.get_mut(call) {
            acquisition.free_keys_for_round(&mut self.context);
        }
        while let Some(orphan) = self.context.pending.next_release() {
            self.begin_release(Release::new(orphan));
        }
        self.step_acquisition(platform, call, Acquisition::begin_round);
    }

    /// Resumes a client's suspended calls after a heartbeat. They keep their order, and go ahead of all other local
    /// waiters.
    pub(super) fn resume_suspended(&mut self, platform: &mut dyn Platform, mut calls: Vec<SlotId>) {
        let now = self.context.now();
        calls.retain(|call| {
            let Some(SlotState::Acquiring(acquisition)) = self.slots.get_mut(*call) else { return false };
            let was_suspended = acquisition.resume(now);
            if was_suspended {
                self.timers.set(call.slot, acquisition.timer());
            }
            was_suspended
        });

        for &call in calls.iter().rev() {
            self.requeue_front(call);
        }
        for call in calls {
            self.start_waiter(platform, call);
            self.update_backfill(call);
        }
    }

    /// Returns a call whose grant ended before JavaScript accepted it to the front of its local queues. A non-blocking
    /// call does not queue, so it only gives up its permit.
    pub(super) fn requeue_front(&mut self, call: SlotId) {
        let Some(SlotState::Acquiring(acquisition)) = self.slots.get_mut(call) else { return };
        acquisition.forget_sightings(&mut self.context);

        if acquisition.is_blocking() {
            self.context.local_queues.push_front(call, &acquisition.queues);
        } else {
            self.context.local_queues.forfeit_permit(call, &acquisition.queues, &mut self.runnable);
        }
    }
}

/// Whether a round counts against the admission window: it is in flight, or JavaScript has not accepted its grant yet.
fn is_round_active(slots: &Slab<SlotState>, carriers: &Carriers, (address, round): RoundId) -> bool {
    carriers.find(slots, address).is_some_and(|(_, acquisition)| acquisition.is_round_active(round))
}
