//! Passes the [bid](crate::acquire::bid) of a call that no longer needs it to an heir, and routes replies to that heir.

use alloc::collections::BTreeMap;

use crate::acquire::{Acquisition, NextAction};
use crate::context::CallContext;
use crate::engine::{Engine, SlotState};
use crate::platform::Platform;
use crate::slab::{Slab, SlotId};

/// Which call carries each bid that has changed hands. Any other bid is still with the call that its address names.
#[derive(Clone, Debug, Default, Hash)]
pub(super) struct Carriers(BTreeMap<SlotId, SlotId>);

impl Carriers {
    /// The call that carries the bid with this address, and its acquisition. `None` if the bid has ended.
    pub(super) fn find<'a>(&self, slots: &'a Slab<SlotState>, address: SlotId) -> Option<(SlotId, &'a Acquisition)> {
        let call = self.0.get(&address).copied().unwrap_or(address);
        let Some(SlotState::Acquiring(acquisition)) = slots.get(call) else { return None };
        (acquisition.bid.address == address).then_some((call, acquisition))
    }

    /// Forgets a bid that has ended.
    pub(super) fn remove(&mut self, acquisition: &Acquisition) {
        self.0.remove(&acquisition.bid.address);
    }

    pub(super) fn insert(&mut self, call: SlotId, acquisition: &Acquisition) {
        if acquisition.bid.address == call {
            self.remove(acquisition);
        } else {
            self.0.insert(acquisition.bid.address, call);
        }
    }

    #[cfg(any(test, feature = "simulator"))]
    pub(super) fn len(&self) -> usize {
        self.0.len()
    }
}

impl Engine {
    /// The call that carries the bid with this address, unless that bid has ended.
    pub(super) fn find_carrier(&self, address: SlotId) -> Option<SlotId> {
        self.carriers.find(&self.slots, address).map(|(call, _)| call)
    }

    /// Like [`Self::step_acquisition`], for the call that carries the bid with this address.
    pub(super) fn step_bid(
        &mut self,
        platform: &mut dyn Platform,
        address: SlotId,
        handler: impl FnOnce(&mut Acquisition, &mut CallContext<'_>) -> NextAction,
    ) {
        if let Some(call) = self.find_carrier(address) {
            self.step_acquisition(platform, call, handler);
        }
    }

    /// Leaves the bid of a waiter that has just left its local queues to the next one, if that can use it.
    ///
    /// `first_woken` is the length that `runnable` had before the waiter left. The calls from there on would now begin
    /// bids of their own, and the first follower would be next, so an inheritance changes nobody's turn.
    pub(super) fn leave_bid_to_waiter(
        &mut self,
        platform: &mut dyn Platform,
        waiter: &mut Acquisition,
        first_woken: usize,
    ) {
        if !waiter.is_blocking() || !waiter.has_bid_under_way(&self.context) {
            return;
        }

        let follower = self.context.local_queues.first_follower(&waiter.queues);
        let candidates = self.runnable[first_woken..].iter().copied().chain(follower);
        let heirs = candidates.filter(|call| self.can_inherit(*call, waiter));
        let Some(heir) = heirs.min_by_key(|call| self.context.local_queues.arrival(*call)) else { return };

        // A call for several keys may first have to return to the queues of the others.
        self.update_backfill(heir);
        let Some(SlotState::Acquiring(acquisition)) = self.slots.get(heir) else { return };
        if self.context.local_queues.is_eligible(heir, &acquisition.queues) {
            self.runnable.retain(|call| *call != heir);
            self.leave_bid_to(platform, waiter, heir);
        }
    }

    pub(super) fn can_inherit(&self, call: SlotId, from: &Acquisition) -> bool {
        matches!(self.slots.get(call), Some(SlotState::Acquiring(heir)) if heir.can_inherit_from(from, &self.context))
    }

    /// Swaps the bid of an acquisition that is not in its slot for the empty one of the `heir`.
    pub(super) fn leave_bid_to(&mut self, platform: &mut dyn Platform, acquisition: &mut Acquisition, heir: SlotId) {
        let Some(SlotState::Acquiring(successor)) = self.slots.get_mut(heir) else { return };
        let action = successor.inherit(&mut self.context.for_call(heir, platform), acquisition);
        self.carriers.insert(heir, successor);

        if let Some(lock) = successor.requested_lock() {
            self.slots.insert(lock, SlotState::Voting(heir));
        }
        self.apply_action(platform, heir, action);
    }
}
