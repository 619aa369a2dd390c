//! A set of nodes, by their positions in the configuration.

use core::iter::FusedIterator;
use core::ops::{BitOr, BitOrAssign, Sub, SubAssign};

/// One lock may span at most this many nodes. They must fit the 16 bits of a [`NodeMask`].
pub const MAX_NODES: usize = 15;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct NodeMask(u16);

impl NodeMask {
    /// The first `nodes` nodes.
    pub(crate) fn all(nodes: usize) -> Self {
        Self(((1u32 << nodes) - 1) as u16)
    }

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
        let had = self.contains(node);
        *self -= Self::one(node);
        had
    }

    pub(crate) fn len(self) -> usize {
        self.0.count_ones() as usize
    }

    pub fn is_empty(self) -> bool {
        self.0 == 0
    }

    pub fn iter(self) -> impl FusedIterator<Item = usize> {
        let mut rest = self.0;
        core::iter::from_fn(move || {
            let node = rest.trailing_zeros() as usize;
            rest &= rest.wrapping_sub(1);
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

impl BitOrAssign for NodeMask {
    fn bitor_assign(&mut self, other: Self) {
        *self = *self | other;
    }
}

/// The nodes that are not in the other set.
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
    fn a_set_has_the_nodes_that_were_put_into_it() {
        let mut set: NodeMask = [0, 14, 3].into_iter().collect();
        assert_eq!(set.iter().collect::<Vec<_>>(), [0, 3, 14]);
        assert!(set.remove(3) && !set.remove(3));
        assert_eq!((set.len(), set - NodeMask::one(0)), (2, NodeMask::one(14)));
        assert_eq!(NodeMask::all(15).len(), 15);
    }
}
