//! Handles pub/sub: the notifications that tell a waiter in a remote queue to try, and the subscriptions that carry
//! them.
//!
//! A waiter's id in a remote queue contains the channel on which it is notified. When a subscription changes, the
//! affected waiters therefore have to be dequeued, and then either enqueue again or fall back to polling.

use alloc::sync::Arc;

use crate::acquire::Acquisition;
use crate::engine::{Engine, SlotState};
use crate::id::{ChannelId, WaiterId};
use crate::keys::Keys;
use crate::platform::Platform;
use crate::prelude::*;
use crate::queue::remote::NotifyTask;
use crate::slab::SlotId;

impl Engine {
    /// Handles a node's new subscription, or its lack of one. The node can no longer notify waiters on the previous
    /// channel, and may already have dequeued them.
    pub(super) fn on_subscribed(&mut self, platform: &mut dyn Platform, node: usize, channel: Option<ChannelId>) {
        let waiters = self.dequeue_remote_waiters(|_| true);
        self.context.notifications.on_subscribed(node, channel);
        self.resume_waiting(platform, waiters);
    }

    /// Handles a node's refusal to notify the waiters with this key prefix. Those in its queues go back to polling.
    pub(super) fn on_subscription_refused(&mut self, platform: &mut dyn Platform, node: usize, key_prefix: Arc<str>) {
        // A connection repeats a refused subscription, and the waiters on other nodes need not hear of that.
        let now = self.context.now();
        let is_known = self.context.notifications.refusing_nodes(&key_prefix, now).contains(node);
        let waiters = self.dequeue_remote_waiters(|prefix| !is_known && *prefix == *key_prefix);

        self.context.notifications.on_refused(key_prefix, node, now);
        self.resume_waiting(platform, waiters);
    }

    /// Removes the waiters whose key prefix matches from their remote queues, and returns them.
    fn dequeue_remote_waiters(&mut self, matches_prefix: impl Fn(&str) -> bool) -> Vec<SlotId> {
        let waiters = self.scan_slots(|state| match state {
            SlotState::Acquiring(acquisition) => {
                acquisition.is_queued_remotely() && matches_prefix(self.context.key_prefix(acquisition.client))
            }
            _ => false,
        });

        for &call in &waiters {
            if let Some(SlotState::Acquiring(acquisition)) = self.slots.get_mut(call) {
                acquisition.dequeue_remote(&mut self.context);
            }
        }
        waiters
    }

    /// Lets each of these waiters enqueue again if it can be notified, and poll otherwise.
    pub(super) fn resume_waiting(&mut self, platform: &mut dyn Platform, waiters: Vec<SlotId>) {
        for call in waiters {
            self.step_acquisition(platform, call, Acquisition::await_notification);
        }
    }

    /// Passes a notification to its waiter. If that call has stopped waiting or cannot use this key, it is dequeued and
    /// the next waiter is notified instead.
    pub(super) fn on_notified(&mut self, platform: &mut dyn Platform, node: usize, waiter: WaiterId, key: Arc<str>) {
        let address = SlotId { slot: waiter.slot(), generation: waiter.generation() };
        if let Some(call) = self.find_carrier(address)
            && let Some(SlotState::Acquiring(acquisition)) = self.slots.get_mut(call)
            && let Some(action) = acquisition.on_notified(&mut self.context.for_call(call, platform), node, &key)
        {
            return self.apply_action(platform, call, action);
        }

        let task = NotifyTask::notify_head(self.context.now(), node, Keys::One(key), Some(waiter));
        self.context.pending.notify(task);

        // The call may still be waiting for another permit, and then has to enqueue again.
        self.step_bid(platform, address, Acquisition::delay_enqueue);
    }
}
