//! The [`Platform`] that supplies the engine with random numbers and the wall clock.
//!
//! Random numbers come from the operating system in batches, so that creating a lock id rarely needs a system call. In
//! a test harness, they come from a seeded generator instead. The wall clock is corrected to the servers' time.

use quorlock_core::Platform;
use rand_xoshiro::SplitMix64;
use rand_xoshiro::rand_core::{Rng as _, SeedableRng};

use crate::clock;
use crate::clock::ManualClock;

const RANDOM_BUFFER_WORDS: usize = 512;

/// Clocks that differ by no more than this count as equal, because network delay makes the comparison imprecise.
pub const CLOCK_TOLERANCE_US: u64 = 1_000_000;

/// Estimates how far the servers' clocks are ahead of the local clock.
///
/// A lock id begins with the time at which the lock was requested, and other processes compute the lock's age from it.
/// That works only if all processes use the same clock, so they use the servers' time. An offset counts only if a
/// majority of the servers agree on it, so that a minority with wrong clocks has no effect.
#[derive(Default)]
pub(super) struct ClockOffsets {
    /// Each server's offset, or `None` if it has not reported its clock yet.
    offsets_us: Vec<Option<i64>>,
    /// The offset on which a majority agrees. It is zero if it lies within the tolerance.
    majority_offset_us: Option<i64>,
}

impl ClockOffsets {
    pub(super) fn new(server_count: usize) -> Self {
        Self { offsets_us: vec![None; server_count], majority_offset_us: None }
    }

    /// Records a reading of a server's clock along with the local time, and recomputes the agreed offset.
    pub(super) fn record(&mut self, server: usize, server_us: u64, local_us: u64) {
        self.offsets_us[server] = Some(server_us.wrapping_sub(local_us).cast_signed());

        let mut known: Vec<i64> = self.offsets_us.iter().flatten().copied().collect();
        known.sort_unstable();

        // Find a majority of offsets that lie within the tolerance of each other, and take their median.
        let majority = self.offsets_us.len() / 2 + 1;
        let is_close = |window: &&[i64]| window[majority - 1].abs_diff(window[0]) <= CLOCK_TOLERANCE_US;
        let majority_offset_us = known.windows(majority).find(is_close).map(|window| window[majority / 2]);
        self.majority_offset_us =
            majority_offset_us.map(|offset| if offset.unsigned_abs() <= CLOCK_TOLERANCE_US { 0 } else { offset });
    }

    /// Converts local time to the servers' time, if that is known. Memory nodes use the local clock.
    fn to_server_time(&self, local_us: u64) -> Option<u64> {
        if self.offsets_us.is_empty() {
            Some(local_us)
        } else {
            self.majority_offset_us.map(|offset| local_us.saturating_add_signed(offset))
        }
    }
}

/// The source of randomness and Unix time for one engine.
pub(super) struct OsPlatform {
    /// A batch of random numbers, of which the first `unused_words` are still available.
    words: [u64; RANDOM_BUFFER_WORDS],
    unused_words: usize,
    /// Replaces the operating system's randomness in a test harness.
    generator: Option<SplitMix64>,
    /// Replaces the operating system's wall clock in a test harness.
    manual_clock: Option<ManualClock>,
    pub(super) clock_offsets: ClockOffsets,
}

impl OsPlatform {
    pub(super) fn new(server_count: usize) -> Self {
        Self {
            words: [0; RANDOM_BUFFER_WORDS],
            unused_words: 0,
            generator: None,
            manual_clock: None,
            clock_offsets: ClockOffsets::new(server_count),
        }
    }

    /// Creates a deterministic platform, whose numbers depend only on `seed` and whose time follows the manual clock.
    pub(super) fn seeded(seed: u64, manual_clock: ManualClock) -> Self {
        Self { generator: Some(SplitMix64::seed_from_u64(seed)), manual_clock: Some(manual_clock), ..Self::new(0) }
    }

    /// The uncorrected local clock, in microseconds since the Unix epoch.
    pub(super) fn local_unix_micros(&self) -> u64 {
        self.manual_clock.as_ref().map_or_else(clock::unix_micros, ManualClock::unix_micros)
    }

    /// The servers' time, in microseconds since the Unix epoch. `None` until a majority of them agree.
    pub(super) fn server_unix_micros(&self) -> Option<u64> {
        self.clock_offsets.to_server_time(self.local_unix_micros())
    }

    fn refill(&mut self) {
        debug_assert_eq!(self.unused_words, 0, "the buffer is refilled only when it is used up");
        self.unused_words = RANDOM_BUFFER_WORDS;

        if let Some(generator) = &mut self.generator {
            self.words.fill_with(|| generator.next_u64());
            return;
        }

        let mut bytes = [0; RANDOM_BUFFER_WORDS * 8];
        // Without randomness, two holders could get the same lock id, so the engine must not continue.
        getrandom::fill(&mut bytes).expect("the operating system gives random bytes");
        for (word, chunk) in self.words.iter_mut().zip(bytes.as_chunks().0) {
            *word = u64::from_ne_bytes(*chunk);
        }
    }
}

impl Platform for OsPlatform {
    fn random_u64(&mut self) -> u64 {
        if self.unused_words == 0 {
            self.refill();
        }

        self.unused_words -= 1;
        // Erase the number, so that no copy of a lock id remains in the buffer.
        std::mem::take(&mut self.words[self.unused_words])
    }

    fn unix_micros(&mut self) -> u64 {
        let local_us = self.local_unix_micros();
        self.clock_offsets.to_server_time(local_us).unwrap_or(local_us)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn random_numbers_do_not_repeat_across_refills() {
        let mut platform = OsPlatform::new(0);
        let words: BTreeSet<u64> = (0..RANDOM_BUFFER_WORDS * 3).map(|_| platform.random_u64()).collect();
        assert_eq!(words.len(), RANDOM_BUFFER_WORDS * 3);
    }

    #[test]
    fn ids_begin_with_the_time_on_which_most_servers_agree() {
        const LOCAL_US: u64 = 1_750_000_000_000_000;
        const QUARTER_HOUR_US: i64 = 900_000_000;
        let agreed_offset = |server_count, clocks: &[i64]| {
            let mut offsets = ClockOffsets::new(server_count);
            (0..)
                .zip(clocks)
                .for_each(|(server, offset)| offsets.record(server, LOCAL_US.saturating_add_signed(*offset), LOCAL_US));
            offsets.to_server_time(LOCAL_US).map(|time| time.cast_signed() - LOCAL_US.cast_signed())
        };

        assert_eq!(agreed_offset(0, &[]), Some(0), "memory nodes");
        assert_eq!(agreed_offset(1, &[]), None);
        assert_eq!(agreed_offset(1, &[QUARTER_HOUR_US]), Some(QUARTER_HOUR_US));
        assert_eq!(agreed_offset(1, &[-QUARTER_HOUR_US]), Some(-QUARTER_HOUR_US));
        assert_eq!(agreed_offset(1, &[900_000]), Some(0), "the network may have delayed the reply");
        assert_eq!(agreed_offset(3, &[QUARTER_HOUR_US]), None, "a majority must report its clock");
        assert_eq!(agreed_offset(3, &[0, QUARTER_HOUR_US]), None, "the two clocks disagree");
        assert_eq!(agreed_offset(3, &[0, QUARTER_HOUR_US, 7]), Some(0));
        assert_eq!(
            agreed_offset(3, &[QUARTER_HOUR_US, -QUARTER_HOUR_US, QUARTER_HOUR_US + 7]),
            Some(QUARTER_HOUR_US + 7)
        );
    }

    #[test]
    fn only_the_same_seed_gives_the_same_numbers() {
        let words = |seed| {
            let mut platform = OsPlatform::seeded(seed, ManualClock::new());
            (0..RANDOM_BUFFER_WORDS * 2).map(|_| platform.random_u64()).collect::<Vec<_>>()
        };
        let one = words(0);
        let other = words(1);
        assert_eq!(one, words(0));
        assert_eq!(one.iter().chain(&other).collect::<BTreeSet<_>>().len(), RANDOM_BUFFER_WORDS * 4);
    }
}
