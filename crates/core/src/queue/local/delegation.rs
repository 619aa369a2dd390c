//! Delegation among the waiters that could hold a key together: its readers, or the calls for its semaphore.
//!
//! While the key is free, all eligible waiters run their rounds at once. But when one of them has to wait for another
//! process, it becomes the *delegate*, which waits on behalf of all. The others *follow* it, and send nothing. Otherwise
//! each would enter the remote queue, poll it and be notified, and a busy key would cost the nodes more with every call
//! that waits for it.
//!
//! - Readers all go on when their delegate has got the lock.
//! - The followers of a semaphore go on one for each free permit that the delegate hears of, beside the one that it
//!   takes itself. When the delegate has its permit, the first follower takes its role, at the back of the remote queue.
//!
//! Exclusive calls need none of this, because only the head of their queue is eligible.

use alloc::collections::BTreeMap;
use core::time::Duration;

use super::order::WaiterOrder;
use super::{LocalQueue, LocalQueues, QueueHandle, QueueIds};
use crate::mode::PermitMask;
use crate::prelude::*;
use crate::queue::sightings::CallNumber;
use crate::slab::SlotId;

/// The delegate of one lock mode, and its followers. Semaphores with different limits count as different modes, because
/// a delegate only hears of the permits within its own.
#[derive(Clone, Debug, Hash)]
pub(super) struct Delegation {
    pub(super) delegate: SlotId,
    followers: BTreeMap<WaiterOrder, SlotId>,
    /// The shortest `delay_max` among the calls that have followed since there was no follower.
    follower_delay: Duration,
    /// The permits that the delegate has last heard are free, and that no other waiter has gone for yet.
    spare_permits: PermitMask,
    /// The last call that had begun when a remote queue last had too few permits for the delegate and its followers.
    last_call_before_shortage: CallNumber,
}

impl Delegation {
    fn new(delegate: SlotId) -> Self {
        Self {
            delegate,
            followers: BTreeMap::new(),
            follower_delay: Duration::MAX,
            spare_permits: PermitMask::default(),
            last_call_before_shortage: CallNumber::default(),
        }
    }
}

impl LocalQueue {
    pub(super) fn is_follower(&self, order: WaiterOrder) -> bool {
        self.delegations.get(&order.mode()).is_some_and(|delegation| delegation.followers.contains_key(&order))
    }

    /// Ends a waiter's role as a follower or as the delegate, if it has one. If a reader has got the lock as the
    /// delegate, all its followers become runnable. Otherwise the first follower does, as the new delegate.
    pub(super) fn end_delegation(
        &mut self,
        order: WaiterOrder,
        call: SlotId,
        has_lock: bool,
        runnable: &mut Vec<SlotId>,
    ) {
        let Some(delegation) = self.delegations.get_mut(&order.mode()) else { return };
        if delegation.followers.get(&order) == Some(&call) {
            delegation.followers.remove(&order);
        }
        if delegation.delegate != call {
            return;
        }

        if has_lock && order.mode().is_shared() {
            // The engine takes calls from the end of `runnable`.
            runnable.extend(delegation.followers.values().rev());
        } else if let Some((_, follower)) = delegation.followers.pop_first() {
            delegation.delegate = follower;
            return runnable.push(follower);
        }
        self.delegations.remove(&order.mode());
    }
}

impl LocalQueues {
    /// Makes the call a follower if another call is the delegate for its mode, and returns whether it did. The call
    /// itself would have polled at least once in each `delay_max`.
    pub(crate) fn follow_delegate(&mut self, call: SlotId, handle: &QueueHandle, delay_max: Duration) -> bool {
        // The delegate may have lost its turn, and then waits for this call.
        if self.delegation(handle).is_some() {
            self.offer_delegate(call, handle);
        }

        let order = self.order(call);
        let Some(delegation) = self.delegation_mut(handle).filter(|delegation| delegation.delegate != call) else {
            return false;
        };

        let delay = if delegation.followers.is_empty() { Duration::MAX } else { delegation.follower_delay };
        delegation.follower_delay = delay.min(delay_max);
        delegation.followers.insert(order, call);
        true
    }

    /// The longest that this call may sleep between two polls for the sake of its followers, if it has any.
    pub(crate) fn follower_delay(&self, call: SlotId, handle: &QueueHandle) -> Option<Duration> {
        let delegation = self.delegation(handle).filter(|delegation| delegation.delegate == call)?;
        (!delegation.followers.is_empty()).then_some(delegation.follower_delay)
    }

    /// Makes a call that has to wait for another process the delegate, unless its mode has one already. It
    /// replaces one that is no longer eligible, for example because a try-lock has taken a permit, and so would not start.
    pub(crate) fn offer_delegate(&mut self, call: SlotId, handle: &QueueHandle) {
        let Some(id) = delegation_queue(handle) else { return };
        let has_turn = |delegation: &Delegation| self.queues[id].is_eligible(self.order(delegation.delegate));
        if self.delegation(handle).is_some_and(has_turn) {
            return;
        }

        let order = self.order(call);
        let delegation = self.queues[id].delegations.entry(handle.mode).or_insert_with(|| Delegation::new(call));
        delegation.delegate = call;
        delegation.followers.remove(&order);
    }

    /// Lets all followers of this call go on, because many permits seem to be free.
    pub(crate) fn dismiss_followers(&mut self, call: SlotId, handle: &QueueHandle, runnable: &mut Vec<SlotId>) {
        if let Some(delegation) = self.delegation_mut(handle).filter(|delegation| delegation.delegate == call) {
            // The engine takes calls from the end of `runnable`.
            runnable.extend(core::mem::take(&mut delegation.followers).into_values().rev());
        }
    }

    /// A call that has inherited a bid follows nobody, and becomes the delegate if there is none.
    pub(crate) fn take_over_delegation(&mut self, call: SlotId, handle: &QueueHandle) {
        let order = self.order(call);
        self.offer_delegate(call, handle);
        if let Some(delegation) = self.delegation_mut(handle) {
            delegation.followers.remove(&order);
        }
    }

    pub(crate) fn delegate(&self, handle: &QueueHandle) -> Option<SlotId> {
        self.delegation(handle).map(|delegation| delegation.delegate)
    }

    pub(crate) fn first_follower(&self, handle: &QueueHandle) -> Option<SlotId> {
        self.delegation(handle)?.followers.values().next().copied()
    }

    /// A remote queue has reported this many free permits.
    pub(crate) fn note_free_permits(&mut self, handle: &QueueHandle, free_count: usize) {
        let last_call = self.last_call;
        if let Some(delegation) = self.delegation_mut(handle)
            && handle.mode.is_semaphore()
            && free_count <= delegation.followers.len()
        {
            delegation.last_call_before_shortage = last_call;
        }
    }

    /// Whether this process has wanted more permits than were free, at some moment since the call began.
    pub(crate) fn has_seen_shortage(&self, handle: &QueueHandle) -> bool {
        self.delegation(handle).is_some_and(|delegation| handle.number <= delegation.last_call_before_shortage)
    }

    /// Replaces the spare permits of a semaphore. Returns one follower for each of them, which is to be started.
    pub(crate) fn set_spare_permits(&mut self, handle: &QueueHandle, permits: PermitMask) -> Vec<SlotId> {
        let Some(delegation) = self.delegation_mut(handle) else { return Vec::new() };
        delegation.spare_permits = permits;
        permits.iter().map_while(|_| delegation.followers.pop_first()).map(|(_, follower)| follower).collect()
    }

    /// Like [`Self::set_spare_permits`], but adds one permit to the others.
    pub(crate) fn add_spare_permit(&mut self, handle: &QueueHandle, permit: usize) -> Option<SlotId> {
        let delegation = self.delegation_mut(handle)?;
        delegation.spare_permits.insert(permit);
        delegation.followers.pop_first().map(|(_, follower)| follower)
    }

    /// Takes a spare permit that no call of this process has begun to use meanwhile.
    pub(crate) fn take_spare_permit(&mut self, handle: &QueueHandle) -> Option<usize> {
        let LocalQueue { delegations, permits, .. } = &mut self.queues[delegation_queue(handle)?];
        let spare_permits = &mut delegations.get_mut(&handle.mode)?.spare_permits;
        core::iter::from_fn(|| spare_permits.pop_first()).find(|permit| !permits.used().contains(*permit))
    }

    fn delegation(&self, handle: &QueueHandle) -> Option<&Delegation> {
        self.queues[delegation_queue(handle)?].delegations.get(&handle.mode)
    }

    fn delegation_mut(&mut self, handle: &QueueHandle) -> Option<&mut Delegation> {
        self.queues[delegation_queue(handle)?].delegations.get_mut(&handle.mode)
    }
}

/// The call's queue if it takes part in delegation, which calls for several keys do not.
fn delegation_queue(handle: &QueueHandle) -> Option<usize> {
    match handle.ids {
        QueueIds::One([id]) if !handle.mode.is_exclusive() => Some(id),
        _ => None,
    }
}
