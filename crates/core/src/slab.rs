//! Storage for the engine's calls, locks and tasks, addressed by generational indexes as in the `slotmap` crate.
//!
//! Requests and client events refer to their subject by a [`SlotId`], and may outlive that subject. Slots are reused,
//! so each has a generation that increases when it is freed, and a stale id then finds nothing.

use crate::api::SlotIndex;
use crate::id::ClientId;
use crate::prelude::*;

/// A slot together with the generation of one of its occupants.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct SlotId {
    pub(crate) slot: SlotIndex,
    pub(crate) generation: u32,
}

/// Allocates slots, and remembers which client each call belongs to.
///
/// The allocator is separate from the [`Slab`] because a call, while it is borrowed from the slab, allocates a slot for
/// the lock of each new round.
#[derive(Clone, Debug, Default, Hash)]
pub(crate) struct SlotAllocator {
    /// The current generation of each slot, and the client if a call occupies it. Locks and tasks have no client.
    owners: Vec<(u32, Option<ClientId>)>,
    free: Vec<SlotIndex>,
}

impl SlotAllocator {
    pub(crate) fn allocate(&mut self, client: Option<ClientId>) -> SlotId {
        let slot = self.free.pop().unwrap_or_else(|| {
            self.owners.push((0, None));
            SlotIndex::try_from(self.owners.len() - 1).expect("fewer than 2^32 calls at once fit in memory")
        });

        let (generation, owner) = &mut self.owners[slot as usize];
        *owner = client;
        SlotId { slot, generation: *generation }
    }

    /// Makes the slot available again, and thereby invalidates its id.
    pub(crate) fn free(&mut self, SlotId { slot, generation }: SlotId) {
        debug_assert_eq!(self.owners[slot as usize].0, generation, "a slot must not be freed twice");

        self.owners[slot as usize] = (generation.wrapping_add(1), None);
        self.free.push(slot);
    }

    /// The client that the call belongs to. `None` if the call has ended, or if the slot holds no call.
    pub(crate) fn client(&self, SlotId { slot, generation }: SlotId) -> Option<ClientId> {
        let (current, client) = self.owners.get(slot as usize)?;
        if *current == generation { *client } else { None }
    }

    /// The number of slots in use.
    #[cfg(any(test, feature = "simulator"))]
    pub(crate) fn len(&self) -> usize {
        self.owners.len() - self.free.len()
    }
}

/// The contents of the slots. Each value is stored with its generation, and only an id of that generation reaches it.
#[derive(Clone, Debug, Hash)]
pub(crate) struct Slab<T> {
    cells: Vec<Option<(u32, T)>>,
}

impl<T> Default for Slab<T> {
    fn default() -> Self {
        Self { cells: Vec::new() }
    }
}

impl<T> Slab<T> {
    /// Stores a value in the slot, replacing the occupant's previous state if there is one.
    pub(crate) fn insert(&mut self, SlotId { slot, generation }: SlotId, entry: T) {
        let index = slot as usize;
        if index >= self.cells.len() {
            self.cells.resize_with(index + 1, || None);
        }

        debug_assert!(
            self.cells[index].as_ref().is_none_or(|(current, _)| *current == generation),
            "a stale id must not overwrite the slot's occupant"
        );
        self.cells[index] = Some((generation, entry));
    }

    /// The id of the slot's current occupant. For an empty slot, the id has generation 0 and finds nothing.
    pub(crate) fn current_id(&self, slot: SlotIndex) -> SlotId {
        let cell = self.cells.get(slot as usize).and_then(Option::as_ref);
        SlotId { slot, generation: cell.map_or(0, |(generation, _)| *generation) }
    }

    pub(crate) fn get(&self, SlotId { slot, generation }: SlotId) -> Option<&T> {
        let (current, entry) = self.cells.get(slot as usize)?.as_ref()?;
        (*current == generation).then_some(entry)
    }

    pub(crate) fn get_mut(&mut self, SlotId { slot, generation }: SlotId) -> Option<&mut T> {
        let (current, entry) = self.cells.get_mut(slot as usize)?.as_mut()?;
        (*current == generation).then_some(entry)
    }

    pub(crate) fn remove(&mut self, slot_id: SlotId) -> Option<T> {
        self.get(slot_id)?;
        self.cells[slot_id.slot as usize].take().map(|(_, entry)| entry)
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (SlotId, &T)> {
        let occupied = (0..).zip(&self.cells).filter_map(|(slot, cell)| Some((slot, cell.as_ref()?)));
        occupied.map(|(slot, (generation, entry))| (SlotId { slot, generation: *generation }, entry))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reused_slot_has_a_new_generation() {
        let mut slots = SlotAllocator::default();
        let mut slab = Slab::default();

        let first = slots.allocate(Some(7));
        slab.insert(first, 'a');
        assert_eq!((slots.client(first), slab.remove(first), slab.remove(first)), (Some(7), Some('a'), None));
        slots.free(first);

        let second = slots.allocate(None);
        slab.insert(second, 'b');
        assert_eq!((second.slot, second.generation), (first.slot, first.generation + 1));
        assert_eq!((slots.client(first), slab.get(first), slab.get(second)), (None, None, Some(&'b')));
        assert_eq!(slab.iter().collect::<Vec<_>>(), [(second, &'b')]);
        assert_eq!((slots.len(), slab.current_id(second.slot)), (1, second));
    }
}
