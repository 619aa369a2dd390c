//! How all crates of this workspace take a `Mutex` or an `RwLock` that a panic has poisoned.

use std::sync::{LockResult, PoisonError};

/// A panic is reported where it is caught. It must not spread to each later user of the lock, or to a `Drop`.
pub trait IgnorePoison<T> {
    fn ignore_poison(self) -> T;
}

impl<T> IgnorePoison<T> for LockResult<T> {
    fn ignore_poison(self) -> T {
        self.unwrap_or_else(PoisonError::into_inner)
    }
}
