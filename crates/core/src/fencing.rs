//! Fencing tokens: increasing numbers by which a protected resource can reject the writes of a lock's earlier holder.
//!
//! The technique is described in Martin Kleppmann's "How to do distributed locking". Here the client proposes tokens
//! that follow the wall clock, and the nodes only record or reject them. This module has the range and its limits,
//! while the negotiation with the nodes is in `acquire/fencing.rs`.

/// An inclusive range of tokens that is reserved for one lease, so that a handover needs no request for a new token.
///
/// A node records the last token of a range as the key's *fence*. From then on, it accepts a proposed range only if the
/// whole range lies above the fence.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct TokenRange {
    pub first: u64,
    pub last: u64,
}

/// The number of tokens in a range, one for each successive holder of the lease. It is small in the simulator, so that
/// short histories exhaust a range.
pub const TOKEN_RANGE_LEN: u64 = if cfg!(feature = "simulator") { 2 } else { 64 };
/// A node rejects the tokens of an acquire if they are further than this from its own clock, in microseconds.
/// `acquire_fenced.lua` has the same limit.
pub const MAX_TOKEN_SKEW_US: u64 = 1_000_000;
/// All tokens are below 2^53, because JavaScript's numbers represent larger integers inexactly.
const TOKEN_LIMIT: u64 = 1 << 53;

impl TokenRange {
    /// The range that begins at `first`, or the highest possible range if `first` is too large.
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
