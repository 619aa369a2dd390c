//! Which violations fail a search.
//!
//! Each rule about the quality of service has rare exceptions, and each exception has a cause of its own. Widening the
//! rules for them would never end, and would blind them to real faults. So the nightly search lists these violations,
//! and fails only if they are frequent. Every other search is strict.

use crate::rules::{Kind, kind_of};

/// A tolerant search accepts one listed history for this many seeds.
const SEEDS_PER_TOLERATED_HISTORY: u64 = 50_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Strictness {
    /// Any violation ends its history, and fails the search.
    Strict,
    /// A violation of a [service rule](Kind::Service) is listed. Its history goes on, so that it cannot hide a worse one.
    Tolerant,
}

impl Strictness {
    pub(crate) fn tolerates(self, invariant: &str) -> bool {
        kind_of(invariant) == Kind::Service && self == Self::Tolerant
    }
}

/// Returns how many histories a tolerant search of `seed_count` seeds may list, and still pass.
pub(crate) fn max_tolerated_histories(seed_count: u64) -> u64 {
    seed_count / SEEDS_PER_TOLERATED_HISTORY
}
