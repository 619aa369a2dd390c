//! Which permits of a key the calls of this process hold or have reserved, and the Redis keys of those permits.

use alloc::collections::BTreeMap;
use alloc::sync::Arc;

use super::{LocalQueue, LocalQueues, QueueHandle};
use crate::key_layout::PERMIT_INFIX;
use crate::keys::Keys;
use crate::mode::PermitMask;
use crate::prelude::*;
use crate::queue::sightings::Sightings;
use crate::slab::SlotId;

/// The Redis key of a permit. Permit 0 is the user's key itself, so it conflicts with exclusive and shared locks.
fn permit_key(base: &Arc<str>, permit: usize) -> Arc<str> {
    if permit == 0 { base.clone() } else { format!("{base}{PERMIT_INFIX}{permit}").into() }
}

/// Splits a Redis key into the user's key and the index of the permit, which is 0 for an ordinary key.
pub fn parse_permit_key(key: &str) -> (&str, usize) {
    // This runs for each grant, and finding the last colon is faster than searching for the whole infix.
    let (rest, permit) = key.split_at(key.rfind(':').map_or(0, |colon| colon + 1));
    rest.strip_suffix(PERMIT_INFIX).and_then(|base| Some((base, permit.parse().ok()?))).unwrap_or((key, 0))
}

/// How this process uses the permits of one key. Shared holders are tracked apart, in [`LocalQueue::shared_holders`].
///
/// Only a permit that a call has touched takes memory, so a free semaphore costs the same whatever its limit is.
#[derive(Clone, Debug, Default, Hash)]
pub(super) struct Permits {
    /// Those that have an owner.
    used: PermitMask,
    /// Those whose owner holds them, rather than having reserved them.
    held: PermitMask,
    /// Permit 0, which is all that a mutex needs.
    first: Permit,
    others: BTreeMap<usize, Permit>,
}

#[derive(Clone, Debug, Default, Hash)]
struct Permit {
    /// The call that holds the permit or, for a semaphore, has reserved it for a round.
    owner: Option<SlotId>,
    sightings: Sightings,
}

impl Permits {
    fn get(&self, permit: usize) -> Option<&Permit> {
        if permit == 0 { Some(&self.first) } else { self.others.get(&permit) }
    }

    fn get_mut(&mut self, permit: usize) -> &mut Permit {
        if permit == 0 { &mut self.first } else { self.others.entry(permit).or_default() }
    }

    pub(super) fn used(&self) -> PermitMask {
        self.used
    }

    pub(super) fn held(&self) -> PermitMask {
        self.held
    }

    pub(super) fn owner(&self, permit: usize) -> Option<SlotId> {
        self.get(permit)?.owner
    }

    pub(super) fn holders(&self) -> impl Iterator<Item = SlotId> {
        self.held.iter().filter_map(|permit| self.owner(permit))
    }

    pub(super) fn sightings(&self, permit: usize) -> Option<&Sightings> {
        self.get(permit).map(|permit| &permit.sightings)
    }

    pub(super) fn sightings_mut(&mut self, permit: usize) -> &mut Sightings {
        &mut self.get_mut(permit).sightings
    }

    fn reserve(&mut self, permit: usize, call: SlotId) {
        self.get_mut(permit).owner = Some(call);
        self.used.insert(permit);
    }

    pub(super) fn hold(&mut self, permit: usize, call: SlotId) {
        self.reserve(permit, call);
        self.held.insert(permit);
    }

    /// Frees the permit, unless another call has become its owner.
    fn free(&mut self, permit: usize, call: SlotId) {
        if self.owner(permit) == Some(call) {
            self.get_mut(permit).owner = None;
            self.used.remove(permit);
            self.held.remove(permit);
        }
    }
}

impl LocalQueue {
    pub(super) fn free_permit(&mut self, holder: SlotId, handle: &QueueHandle) {
        if handle.mode.is_shared() {
            self.shared_holders.remove(&holder);
        } else {
            self.permits.free(handle.permit, holder);
        }
    }
}

// The permits of a semaphore, which always has a single key.

impl LocalQueues {
    fn only_queue(&self, handle: &QueueHandle) -> &LocalQueue {
        &self.queues[handle.ids().next().expect("a call has at least one key")]
    }

    /// Reserves a permit within the call's limit that no call of this process uses, and returns its index and key. The
    /// `hint` is preferred. Otherwise `random` decides, so that different processes tend to choose different permits.
    pub(crate) fn reserve_permit(
        &mut self,
        call: SlotId,
        handle: &QueueHandle,
        hint: Option<usize>,
        random: u64,
    ) -> Option<(usize, Keys)> {
        debug_assert!(handle.mode.is_semaphore(), "only a semaphore has a choice of permits");
        let queue = &mut self.queues[handle.ids().next()?];

        let unused = PermitMask::below(handle.mode.permit_count()) - queue.permits.used;
        let random_choice = || unused.iter().nth((random % unused.len().max(1) as u64) as usize);
        let chosen = hint.filter(|hint| unused.contains(*hint)).or_else(random_choice)?;

        queue.permits.reserve(chosen, call);
        Some((chosen, Keys::One(permit_key(&queue.key, chosen))))
    }

    /// Reserves the permit of a round that the call has inherited, unless that permit has been handed over meanwhile.
    pub(crate) fn take_over_reservation(&mut self, call: SlotId, handle: &QueueHandle) {
        for id in handle.ids().filter(|_| handle.mode.is_semaphore()) {
            let permits = &mut self.queues[id].permits;
            if !permits.used.contains(handle.permit) {
                permits.reserve(handle.permit, call);
            }
        }
    }

    /// Cancels the call's reservation, if it has one, so that another call of this process can request the permit.
    pub(crate) fn unreserve_permit(&mut self, call: SlotId, handle: &QueueHandle) {
        for id in handle.ids() {
            let permits = &mut self.queues[id].permits;
            if !permits.held.contains(handle.permit) {
                permits.free(handle.permit, call);
            }
        }
    }

    /// Whether a call of this process holds the permit or has reserved it.
    pub(crate) fn is_permit_used(&self, handle: &QueueHandle, permit: usize) -> bool {
        self.only_queue(handle).permits.used.contains(permit)
    }

    /// The keys of all permits that the call may choose from, in the order of their indexes.
    pub(crate) fn permit_keys(&self, handle: &QueueHandle) -> Keys {
        let LocalQueue { key, largest_limit, .. } = self.only_queue(handle);
        match largest_limit {
            1 => Keys::One(key.clone()),
            _ => Keys::permits((0..handle.mode.permit_count()).map(|permit| permit_key(key, permit))),
        }
    }
}

#[cfg(test)]
mod tests {
    use core::time::Duration;

    use super::*;
    use crate::api::AcquireParams;
    use crate::mode::{LockMode, MAX_PERMITS};
    use crate::tests::fixture::params;

    #[test]
    fn a_call_for_a_free_semaphore_touches_one_permit_whatever_the_limit() {
        let params = AcquireParams { mode: LockMode::Semaphore(MAX_PERMITS), ..params("k", Duration::from_secs(5)) };
        let (mut queues, call) = (LocalQueues::default(), SlotId { slot: 0, generation: 0 });

        let handle = queues.add_ref(&params);
        queues.push_back(call, &handle);
        let reserved = queues.reserve_permit(call, &handle, None, 127);

        assert_eq!(reserved, Some((127, Keys::one("k:quorlock:permit:127"))));
        assert_eq!(queues.only_queue(&handle).permits.others.len(), 1);
    }
}
