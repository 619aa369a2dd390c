//! When this process has seen a key held, which decides whether a call may be told that the key is busy.
//!
//! What one call finds out also holds for the other calls for that key, so they need not all ask the nodes. But it only
//! holds for those that had begun by then: whoever has just been told of a release must be able to get the key. Many
//! calls can begin at the same instant, so they are compared by their [`CallNumber`].

use core::time::Duration;

use crate::config::timing::MAX_ROUND_DURATION;
use crate::id::is_same_holder;
use crate::prelude::*;
use crate::time::Instant;

/// A lock that stays for this long is no competing attempt. The margin is for a round whose timer or release is late.
const LASTING_LOCK_AGE: Duration = MAX_ROUND_DURATION.saturating_add(Duration::from_millis(100));

/// Counts the acquire calls of an engine in the order in which they begin, from 1.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct CallNumber(u64);

impl CallNumber {
    pub(crate) fn next(self) -> Self {
        Self(self.0 + 1)
    }
}

/// What shows that a key is held.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Evidence {
    /// A quorum has named the same holder, or the holder is in this process.
    Holder,
    /// A [`MinorityLock`] that may have a quorum has outlasted any round. It is probably valid, but may be left over.
    LastingLock,
}

/// A lock that too few nodes have named: a competing attempt, a leftover, or a valid lock whose other nodes are out.
#[derive(Clone, Debug, Hash)]
pub(crate) struct MinorityLock {
    pub(crate) value: Box<str>,
    /// Whether it would have a quorum with the nodes that cannot be asked.
    pub(crate) may_have_quorum: bool,
    pub(crate) first_seen_at: Instant,
}

impl MinorityLock {
    /// Whether the lock counts as held if a read that is sent `at` that time still finds it.
    pub(crate) fn is_lasting(&self, at: Instant) -> bool {
        self.may_have_quorum && at >= self.first_seen_at + LASTING_LOCK_AGE
    }
}

/// The last call that had begun when one kind of [`Evidence`] was found.
#[derive(Clone, Copy, Debug, Default, Hash)]
struct LastWitness {
    of_any_lock: CallNumber,
    of_lock_against_readers: CallNumber,
}

/// What this process has seen of one key, or of one permit of a semaphore.
#[derive(Clone, Debug, Default, Hash)]
pub(crate) struct Sightings {
    /// Indexed by [`Evidence`].
    last_witnesses: [LastWitness; 2],
    /// Those of the latest read.
    minority_locks: Vec<MinorityLock>,
}

impl Sightings {
    /// Records that the key was held at a moment when all calls up to `last_call` had begun.
    pub(crate) fn record(&mut self, evidence: Evidence, last_call: CallNumber, bars_readers: bool) {
        let witness = &mut self.last_witnesses[evidence as usize];
        witness.of_any_lock = witness.of_any_lock.max(last_call);
        if bars_readers {
            witness.of_lock_against_readers = witness.of_lock_against_readers.max(last_call);
        }
    }

    /// Whether such evidence has been found since this call began. For a reader, other readers are none.
    pub(crate) fn has(&self, evidence: Evidence, call: CallNumber, is_reader: bool) -> bool {
        let witness = self.last_witnesses[evidence as usize];
        call <= if is_reader { witness.of_lock_against_readers } else { witness.of_any_lock }
    }

    pub(crate) fn minority_locks(&self) -> &[MinorityLock] {
        &self.minority_locks
    }

    /// Replaces the minority locks with those of a new read. The locks that were known already keep their age.
    pub(crate) fn set_minority_locks(&mut self, mut locks: Vec<MinorityLock>) {
        for lock in &mut locks {
            if let Some(known) = self.minority_locks.iter().find(|known| is_same_holder(&known.value, &lock.value)) {
                lock.first_seen_at = known.first_seen_at;
            }
        }
        self.minority_locks = locks;
    }
}
