//! The simulator's only source of randomness. A seed gives the same numbers on every machine.

use rand_xoshiro::SplitMix64;
use rand_xoshiro::rand_core::{Rng as _, SeedableRng};

#[derive(Clone, Debug)]
pub(crate) struct Rng(SplitMix64);

impl Rng {
    /// Creates one of the seed's independent streams. The plan, the event loop, each process and each link have their
    /// own stream, so that an extra draw in one of them does not shift the numbers of the rest.
    pub(crate) fn new(seed: u64, stream: u64) -> Self {
        let mut rng = SplitMix64::seed_from_u64(seed ^ stream.wrapping_mul(0xD6E8_FEB8_6659_FD93));
        rng.next_u64();
        Self(SplitMix64::seed_from_u64(rng.next_u64()))
    }

    pub(crate) fn next_u64(&mut self) -> u64 {
        self.0.next_u64()
    }

    /// Draws uniformly from `0..limit`. If `limit` is 0, returns 0 without advancing the stream.
    pub(crate) fn below(&mut self, limit: u64) -> u64 {
        if limit == 0 { 0 } else { self.next_u64() % limit }
    }

    /// Draws an index into a slice of this length.
    pub(crate) fn index(&mut self, length: usize) -> usize {
        self.below(length as u64) as usize
    }

    /// Draws uniformly from `low..=high`.
    pub(crate) fn between(&mut self, low: u64, high: u64) -> u64 {
        low + self.below(high.saturating_sub(low) + 1)
    }

    /// Draws uniformly from `-magnitude..=magnitude`.
    pub(crate) fn signed(&mut self, magnitude: u64) -> i64 {
        self.below(2 * magnitude + 1) as i64 - magnitude as i64
    }

    /// Returns `true` with a probability of `percent` in 100.
    pub(crate) fn percent(&mut self, percent: u64) -> bool {
        self.below(100) < percent
    }

    /// Puts the items into a random order.
    pub(crate) fn shuffle<T>(&mut self, items: &mut [T]) {
        for last in (1..items.len()).rev() {
            items.swap(last, self.index(last + 1));
        }
    }

    /// Draws one of the choices. Repeat a choice to give it more weight.
    pub(crate) fn pick<T: Copy>(&mut self, choices: &[T]) -> T {
        choices[self.index(choices.len())]
    }
}
