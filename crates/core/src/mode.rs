//! The lock modes, which decide who may hold a key at the same time.

/// The largest limit of a semaphore.
pub const MAX_PERMITS: usize = 128;

/// With whom a call is willing to hold its keys.
///
/// The mode belongs to the call, not to the key, so calls with different modes can meet on one key. To define what
/// happens then, every holder occupies a *permit*. Permit 0 is the key itself, and each further permit is an ordinary
/// lock with a key of its own. Exclusive and shared calls only use permit 0, so they conflict with the semaphore holder
/// that has this permit, but not with the other holders of the semaphore.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum LockMode {
    /// The call is the only holder of its keys.
    Exclusive,
    /// Any number of shared calls hold the keys together, like the readers of a read-write lock.
    Shared,
    /// The call holds one of this many permits of a single key. The number is from 2 to [`MAX_PERMITS`], because a
    /// semaphore with one permit is [`Exclusive`](Self::Exclusive). [`from_limit`](Self::from_limit) ensures that.
    Semaphore(usize),
}

impl LockMode {
    /// The mode that admits at most `limit` holders at once. The limit is clamped to the range from 1 to
    /// [`MAX_PERMITS`].
    pub fn from_limit(limit: usize) -> Self {
        if limit > 1 { Self::Semaphore(limit.min(MAX_PERMITS)) } else { Self::Exclusive }
    }

    /// How many permits the call may choose from. This is 1 for shared calls, which all hold permit 0.
    pub const fn permit_count(self) -> usize {
        match self {
            Self::Exclusive | Self::Shared => 1,
            Self::Semaphore(limit) => limit,
        }
    }

    pub const fn is_exclusive(self) -> bool {
        matches!(self, Self::Exclusive)
    }

    pub const fn is_shared(self) -> bool {
        matches!(self, Self::Shared)
    }

    pub const fn is_semaphore(self) -> bool {
        matches!(self, Self::Semaphore(_))
    }
}

/// A set of the permits of one key, by their indexes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct PermitMask(u128);

const _: () = assert!(MAX_PERMITS <= u128::BITS as usize);

impl PermitMask {
    /// The permits of a semaphore with this limit, which is at least 1.
    pub(crate) fn below(limit: usize) -> Self {
        Self(u128::MAX >> (u128::BITS as usize - limit))
    }

    /// The permits in ascending order.
    pub(crate) fn iter(self) -> impl Iterator<Item = usize> + Clone {
        let mut rest = self.0;
        core::iter::from_fn(move || {
            let permit = (rest != 0).then(|| rest.trailing_zeros() as usize)?;
            rest &= rest - 1; // clears the lowest set bit
            Some(permit)
        })
    }

    pub(crate) fn is_empty(self) -> bool {
        self.0 == 0
    }

    pub(crate) fn len(self) -> usize {
        self.0.count_ones() as usize
    }

    pub(crate) fn insert(&mut self, permit: usize) {
        self.0 |= 1 << permit;
    }

    pub(crate) fn remove(&mut self, permit: usize) {
        self.0 &= !(1 << permit);
    }

    pub(crate) fn contains(self, permit: usize) -> bool {
        self.0 >> permit & 1 == 1
    }

    pub(crate) fn pop_first(&mut self) -> Option<usize> {
        self.iter().next().inspect(|permit| self.remove(*permit))
    }
}

impl core::ops::Sub for PermitMask {
    type Output = Self;

    fn sub(self, other: Self) -> Self {
        Self(self.0 & !other.0)
    }
}

impl FromIterator<usize> for PermitMask {
    fn from_iter<T: IntoIterator<Item = usize>>(permits: T) -> Self {
        Self(permits.into_iter().fold(0, |bits, permit| bits | 1 << permit))
    }
}
