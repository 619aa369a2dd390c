//! The locks that this process has released recently, so that it can release them again after a failover.
//!
//! Redis replicates asynchronously, and writes its snapshots only now and then. A promoted replica, or a server that
//! restarts from a snapshot, may therefore have a key whose release it never saw. That stale key would block all
//! waiters for the rest of its TTL, and keep the current holder from restoring its own key. So whenever a different
//! server appears at a node's address, each process repeats its recent releases there.
//!
//! A server that reports that it has started empty is spared, because it can have no stale key. A busy fleet would
//! otherwise keep it occupied during the very second in which holders must restore their keys.
//!
//! Repeating a release is always safe. A release deletes a key only if the key still has the lock's id, and an id
//! enters this log only when a node has acknowledged its release. By then nobody relies on the id, because a lock that
//! is handed over or left to expire is not released, and no id is ever reused. The replies to repeated releases are
//! ignored, so they cannot be mistaken for a lost lock.

use alloc::collections::VecDeque;
use core::time::Duration;

use crate::id::LockId;
use crate::keys::Keys;
use crate::time::Instant;

/// The capacity of the log. A server deletes this many keys in some tens of milliseconds.
const MAX_LOGGED_KEYS: usize = 10_000;
/// A full log is swept for expired entries at most this often, so that a busy process does not pay for a sweep with
/// each release.
const SWEEP_INTERVAL: Duration = Duration::from_millis(100);

/// What is needed to repeat one release.
#[derive(Clone, Debug, Hash)]
pub(super) struct ReleasedLock {
    pub(super) keys: Keys,
    pub(super) id: LockId,
    pub(super) shared: bool,
    /// When the keys will have expired on any server that still has them.
    pub(super) expiry: Instant,
}

/// A bounded log of releases, which drops its oldest entries when it is full.
#[derive(Clone, Debug, Default, Hash)]
pub(super) struct ReleaseLog {
    /// Oldest first.
    entries: VecDeque<ReleasedLock>,
    /// The number of keys in all entries.
    key_count: usize,
    next_sweep: Option<Instant>,
}

impl ReleaseLog {
    pub(super) fn push(&mut self, now: Instant, released: ReleasedLock) {
        self.key_count += released.keys.len();
        self.entries.push_back(released);

        // Locks have different TTLs, so expired entries may be behind an entry that is still needed.
        if self.key_count > MAX_LOGGED_KEYS && self.next_sweep.is_none_or(|at| at <= now) {
            self.entries.retain(|entry| now < entry.expiry);
            self.key_count = self.entries.iter().map(|entry| entry.keys.len()).sum();
            self.next_sweep = Some(now + SWEEP_INTERVAL);
        }

        while let Some(oldest) =
            self.entries.pop_front_if(|oldest| self.key_count > MAX_LOGGED_KEYS || oldest.expiry <= now)
        {
            self.key_count -= oldest.keys.len();
        }

        debug_assert!(!self.entries.is_empty() || self.key_count == 0, "`key_count` must match the entries");
    }

    /// The releases whose keys may still exist on some server, newest first.
    pub(super) fn iter_unexpired(&self, now: Instant) -> impl Iterator<Item = &ReleasedLock> {
        self.entries.iter().rev().filter(move |entry| now < entry.expiry)
    }
}
