//! Which waiters of one local queue are eligible. The [parent module](super) states the rules.

use core::ops::RangeBounds;

use super::order::WaiterOrder;
use super::{LocalQueue, QueueHandle};
use crate::mode::{LockMode, PermitMask};
use crate::prelude::*;
use crate::slab::SlotId;

#[cfg(test)]
std::thread_local! {
    /// How many waiters the queues have iterated over. Tests use it to check the cost of an operation.
    pub(crate) static WAITERS_VISITED: core::cell::Cell<usize> = const { core::cell::Cell::new(0) };
}

impl LocalQueue {
    pub(super) fn range(
        &self,
        orders: impl RangeBounds<WaiterOrder>,
    ) -> impl DoubleEndedIterator<Item = (WaiterOrder, SlotId)> {
        let waiters = self.waiters.range(orders).map(|(order, call)| (*order, *call));
        #[cfg(test)]
        let waiters = waiters.inspect(|_| WAITERS_VISITED.set(WAITERS_VISITED.get() + 1));
        waiters
    }

    /// The first waiter of each lock mode. Semaphores with different limits count as different modes.
    pub(super) fn heads(&self) -> impl Iterator<Item = (WaiterOrder, SlotId)> {
        let last_mode = self.waiters.last_key_value().map(|(order, _)| order.mode());
        let next_head = move |(order, _): &(WaiterOrder, _)| {
            let later_modes = WaiterOrder::upper_bound(order.mode())..;
            if Some(order.mode()) == last_mode { None } else { self.range(later_modes).next() }
        };
        core::iter::successors(self.range(..).next(), next_head)
    }

    /// The first waiter whose limit covers this permit.
    pub(super) fn head(&self, permit: usize) -> Option<(WaiterOrder, SlotId)> {
        self.heads().filter(|(order, _)| permit < order.mode().permit_count()).min_by_key(|(order, _)| order.arrival())
    }

    /// The shared waiters that no waiter of another mode is ahead of, beginning at the arrival number `from`.
    pub(super) fn leading_shared(&self, from: u64) -> impl DoubleEndedIterator<Item = SlotId> {
        let other_heads = self.heads().filter(|(order, _)| !order.mode().is_shared());
        let end = match other_heads.map(|(order, _)| order.arrival()).min() {
            Some(arrival) => WaiterOrder::new(LockMode::Shared, arrival.max(from)),
            None => WaiterOrder::upper_bound(LockMode::Shared),
        };
        self.range(WaiterOrder::new(LockMode::Shared, from)..end).map(|(_, call)| call)
    }

    /// The eligible shared waiters, beginning at the arrival number `from`.
    pub(super) fn eligible_shared(&self, from: u64) -> impl DoubleEndedIterator<Item = SlotId> {
        let can_share = !self.permits.held().contains(0);
        can_share.then(|| self.leading_shared(from)).into_iter().flatten()
    }

    /// How many of the first `limit` permits this process does not hold.
    pub(super) fn available_permits(&self, limit: usize) -> usize {
        let mut available = PermitMask::below(limit) - self.permits.held();
        if !self.shared_holders.is_empty() {
            available.remove(0);
        }
        available.len()
    }

    /// The eligible waiters that want a permit for themselves, that is, exclusive and semaphore waiters. A waiter is
    /// eligible if its limit covers more available permits than there are eligible waiters ahead of it.
    pub(super) fn eligible_non_shared(&self) -> Vec<(WaiterOrder, SlotId)> {
        let available = if self.waiters.is_empty() { 0 } else { self.available_permits(self.largest_limit) };
        if available == 0 {
            return Vec::new();
        }
        let mut eligible_ahead = self.eligible_shared(0).take(available).count();

        // At most `available` waiters of each mode can be eligible, so the rest of a long queue is never visited.
        let mut candidates: Vec<_> = self
            .heads()
            .filter(|(order, _)| !order.mode().is_shared())
            .flat_map(|(order, _)| self.range(order..WaiterOrder::upper_bound(order.mode())).take(available))
            .collect();
        candidates.sort_unstable_by_key(|(order, _)| order.arrival());

        candidates.retain(|(order, _)| {
            let is_eligible = eligible_ahead < self.available_permits(order.mode().permit_count());
            eligible_ahead += usize::from(is_eligible);
            is_eligible
        });
        candidates
    }

    /// Whether this waiter is in the queue and eligible. Usually all waiters have the same mode, and then it is enough
    /// to count those ahead, without building the list of all eligible waiters.
    pub(super) fn is_eligible(&self, order: WaiterOrder) -> bool {
        if order.mode().is_shared() {
            return !self.permits.held().contains(0)
                && self.waiters.contains_key(&order)
                && self.leading_shared(order.arrival()).next().is_some();
        }

        let available = self.available_permits(order.mode().permit_count());
        if available == 0 || !self.waiters.contains_key(&order) {
            return false;
        }

        let ahead = self.range(WaiterOrder::lower_bound(order.mode())..order).take(available).count();
        let has_single_mode = || self.heads().nth(1).is_none();
        ahead < available && (has_single_mode() || self.eligible_non_shared().iter().any(|(other, _)| *other == order))
    }

    /// Removes a waiter, and adds the shared waiters that only it was holding up to `runnable`.
    pub(super) fn remove(&mut self, order: WaiterOrder, runnable: &mut Vec<SlotId>) {
        if self.waiters.remove(&order).is_some() && !order.mode().is_shared() {
            runnable.extend(self.eligible_shared(order.arrival()));
        }
    }

    /// Adds the waiters to `runnable` that may have become eligible because the permit of `released` is free again.
    pub(super) fn collect_successors(&self, released: &QueueHandle, runnable: &mut Vec<SlotId>) {
        if !released.mode.is_shared() && released.permit == 0 {
            runnable.extend(self.eligible_shared(0));
        }
        self.collect_non_shared(runnable);
    }

    /// Adds the eligible exclusive and semaphore waiters to `runnable`, except for those that follow a delegate.
    pub(super) fn collect_non_shared(&self, runnable: &mut Vec<SlotId>) {
        let waiters = self.eligible_non_shared().into_iter().filter(|(order, _)| !self.is_follower(*order));
        runnable.extend(waiters.map(|(_, call)| call));
    }
}
