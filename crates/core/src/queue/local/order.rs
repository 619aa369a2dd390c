//! The order of the waiters in a local queue.

use crate::mode::{LockMode, MAX_PERMITS};

/// The sort key of a waiter in its local queues: first its lock mode, and then its order of arrival.
///
/// Grouping the waiters by mode makes it cheap to find the first waiter of each mode, however many others wait. Shared
/// waiters sort first, then exclusive ones, and then semaphores by their limit. Both parts are packed into one integer.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) struct WaiterOrder(u64);

const ARRIVAL_BITS: u32 = 56;
/// Arrival numbers count up from here for the back of a queue, and down for its front. No process lives long enough to
/// exhaust either direction.
pub(super) const ARRIVAL_ORIGIN: u64 = 1 << (ARRIVAL_BITS - 1);

impl WaiterOrder {
    pub(super) const fn new(mode: LockMode, arrival: u64) -> Self {
        debug_assert!(arrival < 1 << ARRIVAL_BITS, "the arrival number overflows into the mode");

        let group = match mode {
            LockMode::Shared => 0,
            LockMode::Exclusive => 1,
            LockMode::Semaphore(limit) => {
                debug_assert!(limit >= 2 && limit <= MAX_PERMITS, "a semaphore's limit is out of range");
                limit as u64
            }
        };
        Self(group << ARRIVAL_BITS | arrival)
    }

    /// The inclusive lower bound of all waiters with this mode.
    pub(super) const fn lower_bound(mode: LockMode) -> Self {
        Self::new(mode, 0)
    }

    /// The exclusive upper bound of all waiters with this mode.
    pub(super) const fn upper_bound(mode: LockMode) -> Self {
        Self(Self::lower_bound(mode).0 + (1 << ARRIVAL_BITS))
    }

    pub(super) const fn mode(self) -> LockMode {
        match self.0 >> ARRIVAL_BITS {
            0 => LockMode::Shared,
            1 => LockMode::Exclusive,
            limit => LockMode::Semaphore(limit as usize),
        }
    }

    /// The arrival number, which is smaller for waiters that go first.
    pub(super) const fn arrival(self) -> u64 {
        self.0 & ((1 << ARRIVAL_BITS) - 1)
    }
}
