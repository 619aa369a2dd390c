//! When this process has seen a key held, which decides whether a call may be told that the key is busy.
//!
//! What one call finds out also holds for the other calls for that key, so they need not all ask the nodes. But it only
//! holds for those that had begun by then: whoever has just been told of a release must be able to get the key. Many
//! calls can begin at the same instant, so they are compared by their [`CallNumber`].

use core::time::Duration;

use crate::config::timing::{MAX_HEDGE_DELAY, MAX_ROUND_DURATION};
use crate::id::{is_same_holder, is_shared_value};
use crate::mode::LockMode;
use crate::prelude::*;
use crate::time::Instant;

/// A lock that stays for this long is no competing attempt. The margin is for a round whose timer or release is late.
const LASTING_LOCK_AGE: Duration = MAX_ROUND_DURATION.saturating_add(Duration::from_millis(100));

/// A rival's attempt is normally over by this age, even if it has waited for a silent node.
const SLOW_ATTEMPT_AGE: Duration = MAX_HEDGE_DELAY.saturating_add(Duration::from_millis(50));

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
    /// A quorum has named the same holder, the holder is in this process, or a writer's intent lock bars readers.
    Holder,
    /// A [`MinorityLock`] that may have a quorum has outlasted any round. It is probably valid, but may be left over.
    LastingLock,
}

/// What has been seen on a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Obstacle {
    /// An exclusive lock, a permit, a ticket or other data.
    Lock,
    Readers,
    WaitingWriter,
}

impl Obstacle {
    pub(crate) fn of_lock(value: &str) -> Self {
        if is_shared_value(value) { Self::Readers } else { Self::Lock }
    }

    pub(crate) fn of_holder(mode: LockMode) -> Self {
        if mode.is_shared() { Self::Readers } else { Self::Lock }
    }

    /// Whether it keeps a call with this mode from the key.
    pub(crate) fn blocks(self, mode: LockMode) -> bool {
        match self {
            Self::Lock => true,
            Self::Readers => !mode.is_shared(),
            Self::WaitingWriter => mode.is_shared(),
        }
    }
}

/// A lock that too few nodes have named: a competing attempt, a leftover, or a valid lock whose other nodes are out.
#[derive(Clone, Debug, Hash)]
struct MinorityLock {
    value: Box<str>,
    /// Whether it would have a quorum with the nodes that cannot be asked.
    may_have_quorum: bool,
    first_seen_at: Instant,
    /// When the latest read that has found it was sent.
    last_read_at: Instant,
}

impl MinorityLock {
    /// Whether the lock keeps a call with this mode from its key, provided that it lasts.
    fn may_block(&self, mode: LockMode) -> bool {
        self.may_have_quorum && Obstacle::of_lock(&self.value).blocks(mode)
    }

    /// Whether the lock counts as held if a read that is sent `at` that time still finds it.
    fn is_lasting(&self, at: Instant) -> bool {
        self.may_have_quorum && at >= self.first_seen_at + LASTING_LOCK_AGE
    }
}

/// The last call that had begun when one kind of [`Evidence`] was found.
#[derive(Clone, Copy, Debug, Default, Hash)]
struct LastWitness {
    for_readers: CallNumber,
    for_others: CallNumber,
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
    /// Records that the key had this `obstacle` at a moment when all calls up to `last_call` had begun.
    pub(crate) fn record(&mut self, evidence: Evidence, obstacle: Obstacle, last_call: CallNumber) {
        let witness = &mut self.last_witnesses[evidence as usize];
        if obstacle.blocks(LockMode::Shared) {
            witness.for_readers = witness.for_readers.max(last_call);
        }
        if obstacle.blocks(LockMode::Exclusive) {
            witness.for_others = witness.for_others.max(last_call);
        }
    }

    /// Whether such evidence against a call with this mode has been found since that call began.
    pub(crate) fn has(&self, evidence: Evidence, call: CallNumber, mode: LockMode) -> bool {
        let witness = self.last_witnesses[evidence as usize];
        call <= if mode.is_shared() { witness.for_readers } else { witness.for_others }
    }

    /// Replaces the minority locks with the `found` values, each with whether it may have a quorum. The locks that were
    /// known already keep their age, and one that has lasted becomes evidence.
    pub(crate) fn record_minority_locks(
        &mut self,
        found: &[(&str, bool)],
        read_at: Instant,
        now: Instant,
        last_call: CallNumber,
    ) {
        let to_lock = |&(value, may_have_quorum): &(&str, bool)| {
            let known = self.minority_locks.iter().find(|known| is_same_holder(&known.value, value));
            let first_seen_at = known.map_or(now, |known| known.first_seen_at);
            MinorityLock { value: value.into(), may_have_quorum, first_seen_at, last_read_at: read_at }
        };
        self.minority_locks = found.iter().map(to_lock).collect();

        if let Some(lock) = self.find_only_lock(|lock| lock.is_lasting(read_at)) {
            self.record(Evidence::LastingLock, Obstacle::of_lock(&lock.value), last_call);
        }
    }

    pub(crate) fn forget_minority_locks(&mut self) {
        self.minority_locks.clear();
    }

    /// Whether a lock that was first seen `before` that time may yet count, if a read after `last_read_at` finds it.
    pub(crate) fn awaits_lasting_lock(&self, mode: LockMode, before: Instant, last_read_at: Instant) -> bool {
        let may_yet_count =
            |lock: &MinorityLock| lock.may_block(mode) && lock.first_seen_at < before && !lock.is_lasting(last_read_at);
        self.minority_locks.iter().any(may_yet_count)
    }

    /// When another look at the key is worth its cost, if a minority lock has been in the way of two reads in a row.
    ///
    /// That lock is then hardly a competing attempt, which is gone after a round trip. So one look allows for a slow
    /// attempt, and the next shows whether the lock lasts.
    pub(crate) fn next_look_at(&self, mode: LockMode) -> Option<Instant> {
        let lock = self.find_only_lock(|lock| lock.may_block(mode) && lock.last_read_at > lock.first_seen_at)?;
        let mut looks = [SLOW_ATTEMPT_AGE, LASTING_LOCK_AGE].into_iter().map(|age| lock.first_seen_at + age);
        Some(looks.find(|at| *at > lock.last_read_at).unwrap_or(lock.last_read_at + SLOW_ATTEMPT_AGE))
    }

    /// Of two such locks, at least one is a leftover, and nothing speaks for the other.
    fn find_only_lock(&self, is_match: impl Fn(&MinorityLock) -> bool) -> Option<&MinorityLock> {
        let mut locks = self.minority_locks.iter().filter(|lock| is_match(lock));
        let lock = locks.next()?;
        locks.all(|other| is_same_holder(&other.value, &lock.value)).then_some(lock)
    }
}
