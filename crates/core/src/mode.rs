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
