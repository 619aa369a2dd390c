//! Which permits of a key the calls of this process hold or have reserved, and the Redis keys of those permits.

use alloc::sync::Arc;

use super::{LocalQueue, LocalQueues, QueueHandle};
use crate::key_layout::PERMIT_INFIX;
use crate::keys::Keys;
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

/// How this process uses one permit of a key. Shared holders are tracked apart, in [`LocalQueue::shared_holders`].
#[derive(Clone, Debug, Hash)]
pub(super) struct Permit {
    pub(super) key: Arc<str>,
    /// The call that holds the permit or, for a semaphore, has reserved it for a round.
    pub(super) owner: Option<SlotId>,
    /// Whether `owner` holds the permit, rather than having reserved it.
    pub(super) is_held: bool,
    pub(super) sightings: Sightings,
}

impl Permit {
    pub(super) fn new(key: Arc<str>) -> Self {
        Self { key, owner: None, is_held: false, sightings: Sightings::default() }
    }
}

impl LocalQueue {
    pub(super) fn grow_permits(&mut self, limit: usize) {
        while self.permits.len() < limit {
            let key = permit_key(&self.permits[0].key, self.permits.len());
            self.permits.push(Permit::new(key));
        }
    }

    pub(super) fn free_permit(&mut self, holder: SlotId, handle: &QueueHandle) {
        if handle.mode.is_shared() {
            self.shared_holders.remove(&holder);
            return;
        }

        let permit = &mut self.permits[handle.permit];
        if permit.owner == Some(holder) {
            permit.owner = None;
            permit.is_held = false;
        }
    }
}

// The permits of a semaphore, which always has a single key.

impl LocalQueues {
    fn permits(&self, handle: &QueueHandle) -> &[Permit] {
        handle.ids().next().map_or(&[], |id| &self.queues[id].permits)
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

        let is_unused = |permit: &usize| queue.permits[*permit].owner.is_none();
        let unused: Vec<usize> = (0..handle.mode.permit_count()).filter(is_unused).collect();
        let random_choice = unused.get((random % unused.len().max(1) as u64) as usize).copied();
        let chosen = hint.filter(|hint| unused.contains(hint)).or(random_choice)?;

        queue.permits[chosen].owner = Some(call);
        Some((chosen, Keys::One(queue.permits[chosen].key.clone())))
    }

    /// Reserves the permit of a round that the call has inherited, unless that permit has been handed over meanwhile.
    pub(crate) fn take_over_reservation(&mut self, call: SlotId, handle: &QueueHandle) {
        for id in handle.ids().filter(|_| handle.mode.is_semaphore()) {
            self.queues[id].permits[handle.permit].owner.get_or_insert(call);
        }
    }

    /// Cancels the call's reservation, if it has one, so that another call of this process can request the permit.
    pub(crate) fn unreserve_permit(&mut self, call: SlotId, handle: &QueueHandle) {
        for id in handle.ids() {
            let permit = &mut self.queues[id].permits[handle.permit];
            if permit.owner == Some(call) && !permit.is_held {
                permit.owner = None;
            }
        }
    }

    /// Whether a call of this process holds the permit or has reserved it.
    pub(crate) fn is_permit_used(&self, handle: &QueueHandle, permit: usize) -> bool {
        self.permits(handle)[permit].owner.is_some()
    }

    /// The keys of all permits that the call may choose from, in the order of their indexes.
    pub(crate) fn permit_keys(&self, handle: &QueueHandle) -> Keys {
        let limit = handle.mode.permit_count();
        match self.permits(handle) {
            [only] => Keys::One(only.key.clone()),
            permits => Keys::permits(permits.iter().take(limit).map(|permit| &*permit.key)),
        }
    }
}
