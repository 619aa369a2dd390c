//! The keys of a lock or a request, and subsets of them.

use alloc::sync::Arc;
use core::fmt;
use core::ops::{BitAnd, BitOr, Sub};

use crate::prelude::*;

/// The most UTF-8 bytes that a user's key may have. A key prefix may have as many again.
pub const MAX_KEY_BYTES: usize = 512;
/// One call may lock at most this many keys, because a [`KeyMask`] has one bit for each.
pub const MAX_KEYS: usize = 64;

/// The Redis keys of a lock or a request, including their key prefix. Cloning them does not allocate.
///
/// [`Self::many`] sorts the keys by their bytes and removes duplicates, so two calls for the same set of keys have
/// equal `Keys`, and each key has the same index in both. The keys of a semaphore's [`Self::permits`] are the
/// exception.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Keys {
    One(Arc<str>),
    Many(Arc<[Arc<str>]>),
}

impl Keys {
    pub fn one(key: &str) -> Self {
        Self::One(key.into())
    }

    /// Sorts and deduplicates the keys. If only one key remains, the result is [`Self::One`].
    pub fn many(mut keys: Vec<Arc<str>>) -> Self {
        keys.sort_unstable();
        keys.dedup();

        match keys.as_slice() {
            [key] => Self::One(key.clone()),
            _ => Self::Many(keys.into()),
        }
    }

    /// The keys of a semaphore's permits, for a request that reads them or concerns their queue.
    ///
    /// They stay in the order of the permits, so that an index in the reply is that of a permit. There may be more than
    /// [`MAX_KEYS`], because nodes do not vote on each of them.
    pub(crate) fn permits(keys: impl Iterator<Item = Arc<str>>) -> Self {
        Self::Many(keys.collect())
    }

    fn as_slice(&self) -> &[Arc<str>] {
        match self {
            Self::One(key) => core::slice::from_ref(key),
            Self::Many(keys) => keys,
        }
    }

    #[expect(clippy::len_without_is_empty, reason = "a call has at least one key")]
    pub fn len(&self) -> usize {
        self.as_slice().len()
    }

    pub fn iter(&self) -> impl Iterator<Item = &str> {
        self.as_slice().iter().map(AsRef::as_ref)
    }

    /// Like [`Self::iter`], but yields owned strings, without allocating.
    pub fn iter_arcs(&self) -> impl Iterator<Item = Arc<str>> {
        self.as_slice().iter().cloned()
    }

    /// The key with this index in [`Self::iter`].
    pub(crate) fn get(&self, index: usize) -> Arc<str> {
        self.as_slice()[index].clone()
    }

    /// The keys in this mask, which must not be empty.
    pub(crate) fn select(&self, mask: KeyMask) -> Self {
        match self {
            Self::Many(keys) if mask != self.mask() => {
                Self::many(mask.iter().map(|index| keys[index].clone()).collect())
            }
            _ => self.clone(),
        }
    }

    /// The index of `key` in [`Self::iter`], by which a [`KeyMask`] refers to it.
    pub(crate) fn index_of(&self, key: &str) -> Option<usize> {
        self.iter().position(|own| own == key)
    }

    /// The key, if there is exactly one.
    pub fn single(&self) -> Option<&Arc<str>> {
        match self {
            Self::One(key) => Some(key),
            Self::Many(_) => None,
        }
    }

    /// The first `count` keys, and the others.
    pub(crate) fn split_at(&self, count: usize) -> (Self, Self) {
        let (first, others) = self.as_slice().split_at(count);
        (Self::many(first.to_vec()), Self::many(others.to_vec()))
    }

    /// The set of all of these keys.
    pub fn mask(&self) -> KeyMask {
        KeyMask(u64::MAX >> (MAX_KEYS - self.len().clamp(1, MAX_KEYS)))
    }
}

/// A subset of the keys of one request or lock, as a bit set.
///
/// A call may lock several keys, and a node votes on each of them separately: it can grant some and refuse the rest.
/// Replies and tallies therefore hold sets of keys. A key is identified by its index in [`Keys::iter`], which is below
/// [`MAX_KEYS`], so a mask is only meaningful together with the [`Keys`] that it refers to.
///
/// The operators are those of sets: `|` is the union, `&` the intersection and `-` the difference.
#[derive(Clone, Copy, Default, PartialEq, Eq, Hash)]
pub struct KeyMask(u64);

impl KeyMask {
    /// The empty set.
    pub const NONE: Self = Self(0);
    /// Only the key at index 0. For a lock with a single key, this is the whole lock.
    pub const FIRST: Self = Self(1);

    /// The set that contains the key at index `i` if bit `i` is set.
    pub const fn from_bits(bits: u64) -> Self {
        Self(bits)
    }

    /// The set of the key at this index alone.
    pub(crate) const fn only(index: usize) -> Self {
        Self(1 << index)
    }

    pub const fn is_empty(self) -> bool {
        self.0 == 0
    }

    pub const fn contains(self, index: usize) -> bool {
        self.0 >> index & 1 == 1
    }

    pub(crate) const fn insert(&mut self, index: usize) {
        debug_assert!(index < MAX_KEYS, "a key's index must fit the mask");
        self.0 |= 1 << index;
    }

    /// The indexes of the keys in the set, in ascending order.
    pub(crate) fn iter(self) -> impl Iterator<Item = usize> {
        let mut rest = self.0;
        core::iter::from_fn(move || {
            let index = rest.trailing_zeros() as usize;
            rest &= rest.wrapping_sub(1); // clears the lowest set bit
            (index < MAX_KEYS).then_some(index)
        })
    }
}

impl BitOr for KeyMask {
    type Output = Self;

    fn bitor(self, other: Self) -> Self {
        Self(self.0 | other.0)
    }
}

impl BitAnd for KeyMask {
    type Output = Self;

    fn bitand(self, other: Self) -> Self {
        Self(self.0 & other.0)
    }
}

impl Sub for KeyMask {
    type Output = Self;

    fn sub(self, other: Self) -> Self {
        Self(self.0 & !other.0)
    }
}

/// Lists the indexes, as in `{0, 2}`.
impl fmt::Debug for KeyMask {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_set().entries(self.iter()).finish()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_are_sorted_by_bytes_and_deduplicated() {
        let keys = Keys::many(["z", "é", "a", "z"].map(Arc::from).to_vec());
        assert_eq!(keys.iter().collect::<Vec<_>>(), ["a", "z", "é"]);
        assert_eq!(keys.mask(), KeyMask::from_bits(0b111));
    }

    #[test]
    fn equal_keys_collapse_into_one_key() {
        assert_eq!(Keys::many(vec!["a".into(), "a".into()]), Keys::one("a"));
        assert_eq!(Keys::one("a").mask(), KeyMask::FIRST);
    }

    #[test]
    fn the_mask_reaches_the_largest_number_of_keys() {
        let keys = (0..MAX_KEYS).map(|n| format!("{n:02}").into()).collect();
        assert_eq!(Keys::many(keys).mask(), KeyMask::from_bits(u64::MAX));
    }

    #[test]
    fn a_mask_behaves_like_a_set_of_indexes() {
        let mut mask = KeyMask::from_bits(0b101);
        mask.insert(MAX_KEYS - 1);

        assert_eq!(mask.iter().collect::<Vec<_>>(), [0, 2, MAX_KEYS - 1]);
        assert!(mask.contains(2) && !mask.contains(1));
        assert_eq!(mask & KeyMask::from_bits(0b11), KeyMask::FIRST);
        assert_eq!(KeyMask::from_bits(0b101) - KeyMask::FIRST, KeyMask::from_bits(0b100));
    }
}
