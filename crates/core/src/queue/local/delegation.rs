//! Delegation among the shared waiters for a single key. While another process holds the key, one of them waits on
//! behalf of all. Otherwise each would enter the remote queue, poll it and be notified, and thousands of them would
//! overload the nodes and their own process.

use super::order::WaiterOrder;
use super::{LocalQueue, LocalQueues, QueueHandle, QueueIds};
use crate::prelude::*;
use crate::slab::SlotId;

impl LocalQueue {
    /// Ends a waiter's role as a follower or as the delegate, if it has one. If the delegate has got the lock, all its
    /// followers become runnable. If it has given up, the first follower becomes runnable as the new delegate.
    pub(super) fn end_delegation(
        &mut self,
        order: WaiterOrder,
        call: SlotId,
        has_lock: bool,
        runnable: &mut Vec<SlotId>,
    ) {
        debug_assert!(self.delegate.is_some() || self.followers.is_empty(), "followers need a delegate to wake them");

        if self.followers.get(&order) == Some(&call) {
            self.followers.remove(&order);
        }
        if self.delegate != Some(call) {
            return;
        }

        if has_lock {
            self.delegate = None;
            // The engine takes calls from the end of `runnable`.
            runnable.extend(core::mem::take(&mut self.followers).into_values().rev());
        } else {
            self.delegate = self.followers.pop_first().map(|(_, follower)| follower);
            runnable.extend(self.delegate);
        }
    }
}

impl LocalQueues {
    /// Makes the call a follower if another call is the delegate of its queue, and returns whether it did.
    pub(crate) fn follow_delegate(&mut self, call: SlotId, handle: &QueueHandle) -> bool {
        let order = self.order(call);
        let Some(queue) = self.delegation_queue(handle) else { return false };

        let has_other_delegate = queue.delegate.is_some_and(|delegate| delegate != call);
        if has_other_delegate {
            queue.followers.insert(order, call);
        }
        has_other_delegate
    }

    /// Makes a call that has to wait for another process the delegate, unless its queue has one already.
    pub(crate) fn offer_delegate(&mut self, call: SlotId, handle: &QueueHandle) {
        if let Some(queue) = self.delegation_queue(handle) {
            queue.delegate.get_or_insert(call);
        }
    }

    /// A call that has inherited a bid follows nobody, and becomes the delegate if there is none.
    pub(crate) fn take_over_delegation(&mut self, call: SlotId, handle: &QueueHandle) {
        let order = self.order(call);
        if let Some(queue) = self.delegation_queue(handle) {
            queue.followers.remove(&order);
            queue.delegate.get_or_insert(call);
        }
    }

    pub(crate) fn is_delegate(&self, call: SlotId, handle: &QueueHandle) -> bool {
        handle.ids().any(|id| self.queues[id].delegate == Some(call))
    }

    /// The call's queue if it takes part in delegation, which only shared calls for a single key do.
    fn delegation_queue(&mut self, handle: &QueueHandle) -> Option<&mut LocalQueue> {
        match handle.ids {
            QueueIds::One([id]) if handle.mode.is_shared() => Some(&mut self.queues[id]),
            _ => None,
        }
    }
}
