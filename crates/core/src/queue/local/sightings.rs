//! The [sightings](crate::queue::sightings) of a call's keys, from which `acquire/verdict.rs` concludes that one is busy.

use super::{LocalQueue, LocalQueues, QueueHandle};
use crate::queue::sightings::{CallNumber, Evidence, Sightings};
use crate::time::Instant;

impl LocalQueue {
    /// Whether the permit has been seen held since the call with this `handle` began, by a lock that is in its way.
    fn has_seen_held(&self, permit: usize, handle: &QueueHandle, evidence: &[Evidence]) -> bool {
        let is_reader = handle.mode.is_shared();
        let has_local_readers = permit == 0 && !self.shared_holders.is_empty();
        let has_evidence = |sightings: &Sightings| {
            evidence.iter().any(|evidence| sightings.has(*evidence, handle.number, handle.mode))
        };

        self.permits.held().contains(permit)
            || (has_local_readers && !is_reader)
            || self.permits.sightings(permit).is_some_and(has_evidence)
    }
}

impl LocalQueues {
    pub(crate) fn last_call(&self) -> CallNumber {
        self.last_call
    }

    pub(crate) fn next_call_number(&mut self) -> CallNumber {
        self.last_call = self.last_call.next();
        self.last_call
    }

    /// The sightings of a permit of the call's key with this index.
    pub(crate) fn sightings_mut(&mut self, handle: &QueueHandle, key: usize, permit: usize) -> &mut Sightings {
        let id = handle.ids().nth(key).expect("a call has a queue for each of its keys");
        self.queues[id].permits.sightings_mut(permit)
    }

    /// Whether one of the call's keys has been seen held since the call began. For a semaphore, that takes every permit.
    pub(crate) fn has_seen_held(&self, handle: &QueueHandle, evidence: &[Evidence]) -> bool {
        let permits = || 0..handle.mode.permit_count();
        handle.ids().any(|id| permits().all(|permit| self.queues[id].has_seen_held(permit, handle, evidence)))
    }

    /// Like [`Self::has_seen_held`], but one permit is enough.
    pub(crate) fn has_seen_permit_held(&self, handle: &QueueHandle, evidence: &[Evidence]) -> bool {
        let permits = || 0..handle.mode.permit_count();
        handle.ids().any(|id| permits().any(|permit| self.queues[id].has_seen_held(permit, handle, evidence)))
    }

    /// The sightings of all keys and permits of the call.
    pub(crate) fn sightings(&self, handle: &QueueHandle) -> impl Iterator<Item = &Sightings> {
        let permits = || 0..handle.mode.permit_count();
        handle.ids().flat_map(move |id| permits().filter_map(move |permit| self.queues[id].permits.sightings(permit)))
    }

    /// Until when an attempt is pointless, because [minority locks stay](Sightings::next_look_at) on one of the call's
    /// keys. For a semaphore, each permit must have one, or have been seen held.
    pub(crate) fn next_look_at(&self, handle: &QueueHandle) -> Option<Instant> {
        let for_key = |id: usize| {
            let queue = &self.queues[id];
            let open_permits = (0..handle.mode.permit_count())
                .filter(|permit| !queue.has_seen_held(*permit, handle, &[Evidence::Holder]));

            // `None` sorts first, so a permit without such a lock prevails.
            open_permits.map(|permit| queue.permits.sightings(permit)?.next_look_at(handle.mode)).min().flatten()
        };
        handle.ids().filter_map(for_key).max()
    }
}
