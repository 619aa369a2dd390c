//! How nodes call this process when it is the turn of one of its calls.

use alloc::sync::Arc;

use crate::acquire::Acquisition;
use crate::engine::{Engine, SlotState};
use crate::id::{ChannelId, WaiterId};
use crate::keys::Keys;
use crate::platform::Platform;
use crate::prelude::*;
use crate::queue::remote::{NotifyTask, Subscription};
use crate::slab::SlotKey;

impl Engine {
    /// A node calls this process by a new name. It cannot reach seats with the old one, and may have removed them.
    pub(super) fn on_subscribed(&mut self, platform: &mut dyn Platform, node: usize, channel: Option<ChannelId>) {
        let queued = self.leave_all_queues(|_| true);
        self.context.subscriptions[node] = channel.map_or(Subscription::Unsupported, Subscription::Active);
        self.context.refused_prefixes.retain(|_, nodes| {
            nodes.remove(node);
            !nodes.is_empty()
        });
        self.resume_waiting(platform, queued);
    }

    /// A node will not notify the waiters with this prefix, so those that have entered its queues already go back to polling.
    pub(super) fn on_subscription_refused(&mut self, platform: &mut dyn Platform, node: usize, key_prefix: Arc<str>) {
        let queued = self.leave_all_queues(|prefix| *prefix == *key_prefix);
        self.context.refused_prefixes.entry(key_prefix).or_default().insert(node);
        self.resume_waiting(platform, queued);
    }

    /// The calls enter their queues again where they can, and poll otherwise.
    fn resume_waiting(&mut self, platform: &mut dyn Platform, queued: Vec<SlotKey>) {
        for call in queued {
            self.step_acquisition(platform, call, Acquisition::await_notification);
        }
    }

    /// Takes the calls with certain key prefixes out of their queues, and returns them.
    fn leave_all_queues(&mut self, has_prefix: impl Fn(&str) -> bool) -> Vec<SlotKey> {
        let queued = self.scan_slots(|entry| match entry {
            SlotState::Acquiring(attempt) => {
                attempt.is_queued_remotely() && has_prefix(self.context.key_prefix(attempt.client))
            }
            _ => false,
        });
        for call in &queued {
            if let Some(SlotState::Acquiring(attempt)) = self.slots.get_mut(*call) {
                attempt.dequeue_remote(&mut self.context, *call);
            }
        }
        queued
    }

    /// It is the turn of a call. If it cannot use this place, or does not wait any more, the next one is called.
    pub(super) fn on_notified(&mut self, platform: &mut dyn Platform, node: usize, waiter: WaiterId, key: Arc<str>) {
        let call = SlotKey { slot: waiter.slot(), generation: waiter.generation() };
        if let Some(SlotState::Acquiring(attempt)) = self.slots.get_mut(call)
            && let Some(step) = attempt.on_notified(&mut self.context.for_call(call, platform), &key)
        {
            return self.apply_step(platform, call, step);
        }
        self.context.pending_notifies.push(NotifyTask::notify_head(
            self.context.now(),
            node,
            Keys::One(key),
            Some(waiter),
        ));
        // The call may still wait, for another place.
        self.step_acquisition(platform, call, Acquisition::delay_enqueue);
    }
}
