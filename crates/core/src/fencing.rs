//! See the items below.

// Fencing tokens: numbers by which a store tells an earlier holder of a lock from a later one.

/// A block of tokens for one lease. A node records the last token of a block as the key's *fence*, and from then on
/// records only larger blocks.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct TokenRange {
    pub first: u64,
    pub last: u64,
}

/// The number of tokens in a block: one for each holder that may have the lease. It is small in the simulator, so that
/// blocks are used up there.
pub const TOKEN_RANGE_LEN: u64 = if cfg!(feature = "simulator") { 2 } else { 64 };
/// In microseconds. With a lock, a node records only tokens that lie this close to its clock.
pub const MAX_TOKEN_SKEW_US: u64 = 1_000_000;
/// JavaScript has exact integers only below 2^53.
const TOKEN_LIMIT: u64 = 1 << 53;

impl TokenRange {
    /// A block that begins at `first`, or at the largest possible token.
    pub fn starting_at(first: u64) -> Self {
        let first = first.min(TOKEN_LIMIT - TOKEN_RANGE_LEN);
        Self { first, last: first + TOKEN_RANGE_LEN - 1 }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_token_is_too_large_for_javascript() {
        assert_eq!(TokenRange::starting_at(1000), TokenRange { first: 1000, last: 1063 });
        assert_eq!(TokenRange::starting_at(u64::MAX).last, TOKEN_LIMIT - 1);
    }
}
