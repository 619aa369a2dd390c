//! A slot for each call of the user and for each lock: what it has, and its timer.

use crate::api::Slot;
use crate::id::ClientId;
use crate::prelude::*;

/// A slot and its generation. Each new tenant of a slot has a new generation, so late replies to an earlier one are recognized.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct SlotKey {
    pub(crate) slot: Slot,
    pub(crate) generation: u32,
}

/// Hands out slots, and knows whose calls they are for. It is apart from what the slots have, since a call takes a slot for each
/// of its rounds.
#[derive(Clone, Debug, Default, Hash)]
pub(crate) struct SlotAllocator {
    /// The generation of each slot, and its client. A lock has none.
    owners: Vec<(u32, Option<ClientId>)>,
    free: Vec<Slot>,
}

impl SlotAllocator {
    pub(crate) fn allocate(&mut self, client: Option<ClientId>) -> SlotKey {
        let slot = self.free.pop().unwrap_or_else(|| {
            self.owners.push((0, None));
            Slot::try_from(self.owners.len() - 1).expect("fewer than 2^32 calls at once fit in memory")
        });
        let (generation, owner) = &mut self.owners[slot as usize];
        *owner = client;
        SlotKey { slot, generation: *generation }
    }

    pub(crate) fn free(&mut self, SlotKey { slot, generation }: SlotKey) {
        self.owners[slot as usize] = (generation.wrapping_add(1), None);
        self.free.push(slot);
    }

    /// The client whose call has the slot. `None` if the call has ended.
    pub(crate) fn client(&self, SlotKey { slot, generation }: SlotKey) -> Option<ClientId> {
        let (present, client) = self.owners.get(slot as usize)?;
        client.filter(|_| *present == generation)
    }

    #[cfg(any(test, feature = "simulator"))]
    pub(crate) fn len(&self) -> usize {
        self.owners.len() - self.free.len()
    }
}

/// What the slots have.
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
    /// Puts something into the slot, in place of what it had.
    pub(crate) fn insert(&mut self, SlotKey { slot, generation }: SlotKey, entry: T) {
        let index = slot as usize;
        if index >= self.cells.len() {
            self.cells.resize_with(index + 1, || None);
        }
        self.cells[index] = Some((generation, entry));
    }

    /// The slot with its present generation.
    pub(crate) fn key(&self, slot: Slot) -> SlotKey {
        let cell = self.cells.get(slot as usize).and_then(Option::as_ref);
        SlotKey { slot, generation: cell.map_or(0, |(generation, _)| *generation) }
    }

    pub(crate) fn get(&self, SlotKey { slot, generation }: SlotKey) -> Option<&T> {
        let (present, entry) = self.cells.get(slot as usize)?.as_ref()?;
        (*present == generation).then_some(entry)
    }

    pub(crate) fn get_mut(&mut self, SlotKey { slot, generation }: SlotKey) -> Option<&mut T> {
        let (present, entry) = self.cells.get_mut(slot as usize)?.as_mut()?;
        (*present == generation).then_some(entry)
    }

    pub(crate) fn remove(&mut self, slot_key: SlotKey) -> Option<T> {
        self.get(slot_key)?;
        self.cells[slot_key.slot as usize].take().map(|(_, entry)| entry)
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (SlotKey, &T)> {
        let filled = (0..).zip(&self.cells).filter_map(|(slot, cell)| Some((slot, cell.as_ref()?)));
        filled.map(|(slot, (generation, entry))| (SlotKey { slot, generation: *generation }, entry))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_slot_that_is_used_again_has_a_new_generation() {
        let (mut slots, mut slab) = (SlotAllocator::default(), Slab::default());
        let first = slots.allocate(Some(7));
        slab.insert(first, 'a');
        assert_eq!((slots.client(first), slab.remove(first), slab.remove(first)), (Some(7), Some('a'), None));
        slots.free(first);
        let again = slots.allocate(None);
        slab.insert(again, 'b');
        assert_eq!((again.slot, again.generation), (first.slot, first.generation + 1));
        assert_eq!((slots.client(first), slab.get(first), slab.get(again)), (None, None, Some(&'b')));
        assert_eq!(slab.iter().collect::<Vec<_>>(), [(again, &'b')]);
        assert_eq!((slots.len(), slab.key(again.slot)), (1, again));
    }
}
