//! The locks that this process has released recently, so that it can release them again after a failover.
//!
//! Replication is asynchronous, and so are snapshots. A promoted replica, or a server that restarts from a snapshot, may therefore
//! have a key whose release it never saw. That key would block all waiters for the rest of its ttl, and keep the present holder
//! from restoring its own. So whenever another server answers at a node's address, each process repeats its recent releases there.
//!
//! Repeating is always safe. A release deletes a key only if it still has the lock's id, and an id gets into this log only when a
//! node has confirmed its deletion. By then nobody relies on it: a lock that is handed over or kept is not deleted, and no id is
//! ever used again. The answers to repeats are ignored, so they cannot be mistaken for a loss.

use alloc::collections::VecDeque;
use core::time::Duration;

use crate::id::LockId;
use crate::keys::Keys;
use crate::time::Instant;

/// The log holds at most this many keys. A server deletes as many in some tens of milliseconds.
const MAX_KEYS: usize = 10_000;
/// A full log is searched for expired entries at most this often, so that a busy process does not pay for it with each release.
const SWEEP_INTERVAL: Duration = Duration::from_millis(100);

#[derive(Clone, Debug)]
pub(super) struct Released {
    pub(super) keys: Keys,
    pub(super) id: LockId,
    pub(super) shared: bool,
    /// By then the keys have expired on any server that still had them.
    pub(super) expiry: Instant,
}

#[derive(Clone, Debug, Default)]
pub(super) struct ReleaseLog {
    /// Oldest first.
    entries: VecDeque<Released>,
    key_count: usize,
    next_sweep: Option<Instant>,
}

impl ReleaseLog {
    pub(super) fn push(&mut self, now: Instant, released: Released) {
        self.key_count += released.keys.len();
        self.entries.push_back(released);

        // With different ttls, expired entries may be behind one that is still needed.
        if self.key_count > MAX_KEYS && self.next_sweep.is_none_or(|at| at <= now) {
            self.entries.retain(|entry| now < entry.expiry);
            self.key_count = self.entries.iter().map(|entry| entry.keys.len()).sum();
            self.next_sweep = Some(now + SWEEP_INTERVAL);
        }

        while let Some(oldest) = self.entries.front()
            && (self.key_count > MAX_KEYS || oldest.expiry <= now)
        {
            self.key_count -= oldest.keys.len();
            self.entries.pop_front();
        }
    }

    /// The releases whose keys may still exist on some server, newest first.
    pub(super) fn iter_unexpired(&self, now: Instant) -> impl Iterator<Item = &Released> {
        self.entries.iter().rev().filter(move |entry| now < entry.expiry)
    }
}
