//! Which violations fail a search.
//!
//! Three invariants are about how soon a call is served and which error it gets, and a few histories in a million break
//! one of them without any harm to a user. Each such history has a cause of its own, so widening the invariants would
//! never end, and would blind them to real faults. The nightly search lists these violations instead, and fails only if
//! they are frequent. Every other search is strict.

/// The invariants whose violations a tolerant search lists.
const TOLERATED_INVARIANTS: [&str; 3] = ["bounded_wait", "busy_means_rival", "succession"];
/// A tolerant search accepts one listed history for this many seeds.
const SEEDS_PER_TOLERATED_HISTORY: u64 = 50_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Strictness {
    /// Any violation ends its history, and fails the search.
    Strict,
    /// A violation of [`TOLERATED_INVARIANTS`] is listed. Its history goes on, so that it cannot hide a worse one.
    Tolerant,
}

impl Strictness {
    pub(crate) fn tolerates(self, invariant: &str) -> bool {
        self == Self::Tolerant && TOLERATED_INVARIANTS.contains(&invariant)
    }
}

/// Returns how many histories a tolerant search of `seed_count` seeds may list, and still pass.
pub(crate) fn max_tolerated_histories(seed_count: u64) -> u64 {
    seed_count / SEEDS_PER_TOLERATED_HISTORY
}
