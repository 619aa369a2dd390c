//! A bit set of nodes, which locks use to track nodes without allocating.

use core::iter::FusedIterator;
use core::ops::{BitAnd, BitOr, BitOrAssign, Sub, SubAssign};

/// The largest number of nodes in a configuration. They must fit the 16 bits of a [`NodeMask`].
pub const MAX_NODES: usize = 15;

/// A set of nodes, in which bit `n` stands for the node with index `n` in the configuration.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct NodeMask(u16);

impl NodeMask {
    /// All nodes of a configuration with `node_count` nodes.
    pub(crate) fn all(node_count: usize) -> Self {
        Self(((1u32 << node_count) - 1) as u16)
    }

    /// The set that contains only `node`.
    pub(crate) fn one(node: usize) -> Self {
        Self(1 << node)
    }

    pub fn contains(self, node: usize) -> bool {
        self.0 >> node & 1 == 1
    }

    pub fn insert(&mut self, node: usize) {
        *self |= Self::one(node);
    }

    /// Returns whether the node was in the set.
    pub(crate) fn remove(&mut self, node: usize) -> bool {
        let was_present = self.contains(node);
        *self -= Self::one(node);
        was_present
    }

    pub(crate) fn len(self) -> usize {
        self.0.count_ones() as usize
    }

    pub fn is_empty(self) -> bool {
        self.0 == 0
    }

    /// The nodes in ascending order.
    pub fn iter(self) -> impl FusedIterator<Item = usize> {
        let mut remaining = self.0;
        core::iter::from_fn(move || {
            let node = remaining.trailing_zeros() as usize;
            // Clears the lowest set bit.
            remaining &= remaining.wrapping_sub(1);
            (node < 16).then_some(node)
        })
        .fuse()
    }
}

impl BitOr for NodeMask {
    type Output = Self;

    fn bitor(self, other: Self) -> Self {
        Self(self.0 | other.0)
    }
}

impl BitAnd for NodeMask {
    type Output = Self;

    fn bitand(self, other: Self) -> Self {
        Self(self.0 & other.0)
    }
}

impl BitOrAssign for NodeMask {
    fn bitor_assign(&mut self, other: Self) {
        *self = *self | other;
    }
}

/// Set difference.
impl Sub for NodeMask {
    type Output = Self;

    fn sub(self, other: Self) -> Self {
        Self(self.0 & !other.0)
    }
}

impl SubAssign for NodeMask {
    fn sub_assign(&mut self, other: Self) {
        *self = *self - other;
    }
}

impl FromIterator<usize> for NodeMask {
    fn from_iter<T: IntoIterator<Item = usize>>(nodes: T) -> Self {
        nodes.into_iter().fold(Self::default(), |set, node| set | Self::one(node))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_mask_contains_the_nodes_that_were_inserted() {
        let mut set: NodeMask = [0, 14, 3].into_iter().collect();
        assert_eq!(set.iter().collect::<Vec<_>>(), [0, 3, 14]);
        assert!(set.remove(3) && !set.remove(3));
        assert_eq!((set.len(), set - NodeMask::one(0)), (2, NodeMask::one(14)));
        assert_eq!(NodeMask::all(15).len(), 15);
    }
}
