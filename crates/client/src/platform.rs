//! Random bits and the wall clock, for the core. The bits come from the operating system, many at a time, so that an id
//! needs no system call. In users' tests a seed decides them.

use quorlock_core::Platform;

use crate::clock;
use crate::clock::ManualClock;

const RANDOM_BUFFER_WORDS: usize = 512;

/// In microseconds. Clocks that are closer together count as equal: the network's delay makes a comparison inaccurate.
const CLOCK_TOLERANCE_US: u64 = 1_000_000;

/// How far the servers' clocks are ahead of this machine's, in microseconds. Ids begin with the time at which the lock was wanted, and
/// other processes compute its age from that. So all use the servers' time.
#[derive(Default)]
pub(super) struct ClockOffsets {
    /// `None` for a server that has not told its clock.
    offsets_us: Vec<Option<i64>>,
    /// What a majority of the servers agree on.
    agreed: Option<i64>,
}

impl ClockOffsets {
    pub(super) fn new(servers: usize) -> Self {
        Self { offsets_us: vec![None; servers], agreed: None }
    }

    pub(super) fn note(&mut self, server: usize, clock: u64, own: u64) {
        self.offsets_us[server] = Some(clock.wrapping_sub(own).cast_signed());
        let mut known: Vec<i64> = self.offsets_us.iter().flatten().copied().collect();
        known.sort_unstable();
        let majority = self.offsets_us.len() / 2 + 1;
        let is_close = |window: &&[i64]| window[majority - 1].abs_diff(window[0]) <= CLOCK_TOLERANCE_US;
        let agreed = known.windows(majority).find(is_close).map(|window| window[majority / 2]);
        self.agreed = agreed.map(|ahead| if ahead.unsigned_abs() <= CLOCK_TOLERANCE_US { 0 } else { ahead });
    }

    /// The servers' time. `None` if it is unknown. Nodes in this process have its own clock.
    fn time(&self, own: u64) -> Option<u64> {
        if self.offsets_us.is_empty() { Some(own) } else { self.agreed.map(|ahead| own.saturating_add_signed(ahead)) }
    }
}

pub(super) struct OsPlatform {
    words: [u64; RANDOM_BUFFER_WORDS],
    left: usize,
    /// The state of the generator, if a seed decides the numbers.
    seed: Option<u64>,
    /// Decides the wall clock, if there is one.
    hand: Option<ManualClock>,
    pub(super) servers: ClockOffsets,
}

impl OsPlatform {
    pub(super) fn new(servers: usize) -> Self {
        Self { words: [0; RANDOM_BUFFER_WORDS], left: 0, seed: None, hand: None, servers: ClockOffsets::new(servers) }
    }

    /// Gives the same numbers for the same seed. The wall clock follows the one that is moved by hand.
    pub(super) fn seeded(seed: u64, hand: ManualClock) -> Self {
        Self { seed: Some(splitmix64(seed)), hand: Some(hand), ..Self::new(0) }
    }

    /// The clock of this machine, in microseconds since 1970.
    pub(super) fn local_unix_micros(&self) -> u64 {
        self.hand.as_ref().map_or_else(clock::unix_micros, ManualClock::wall)
    }

    /// The time with which ids begin now. `None` if other processes may use another one.
    pub(super) fn server_unix_micros(&self) -> Option<u64> {
        self.servers.time(self.local_unix_micros())
    }

    fn fill(&mut self) {
        self.left = RANDOM_BUFFER_WORDS;
        if let Some(state) = &mut self.seed {
            for word in &mut self.words {
                *state = state.wrapping_add(GOLDEN);
                *word = splitmix64(*state);
            }
            return;
        }
        let mut bytes = [0; RANDOM_BUFFER_WORDS * 8];
        // Without random bits two holders could have the same id. So the engine must stop.
        getrandom::fill(&mut bytes).expect("the operating system gives random bytes");
        for (word, chunk) in self.words.iter_mut().zip(bytes.as_chunks().0) {
            *word = u64::from_ne_bytes(*chunk);
        }
    }
}

// The constants of SplitMix64.
const GOLDEN: u64 = 0x9e37_79b9_7f4a_7c15;

const fn splitmix64(state: u64) -> u64 {
    let word = (state ^ (state >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    let word = (word ^ (word >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    word ^ (word >> 31)
}

impl Platform for OsPlatform {
    fn random_u64(&mut self) -> u64 {
        if self.left == 0 {
            self.fill();
        }
        self.left -= 1;
        // Erase each number when it is used, so that no copy of an id is left here.
        std::mem::take(&mut self.words[self.left])
    }

    fn unix_micros(&mut self) -> u64 {
        let own = self.local_unix_micros();
        self.servers.time(own).unwrap_or(own)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn never_gives_a_number_twice() {
        let mut system = OsPlatform::new(0);
        let words: BTreeSet<u64> = (0..RANDOM_BUFFER_WORDS * 3).map(|_| system.random_u64()).collect();
        assert_eq!(words.len(), RANDOM_BUFFER_WORDS * 3);
    }

    #[test]
    fn ids_begin_with_the_time_on_which_most_servers_agree() {
        const OWN: u64 = 1_750_000_000_000_000;
        const MINUTES: i64 = 900_000_000;
        let ahead = |servers, clocks: &[i64]| {
            let mut all = ClockOffsets::new(servers);
            (0..).zip(clocks).for_each(|(server, ahead)| all.note(server, OWN.saturating_add_signed(*ahead), OWN));
            all.time(OWN).map(|time| time.cast_signed() - OWN.cast_signed())
        };
        assert_eq!(ahead(0, &[]), Some(0), "nodes in this process");
        assert_eq!(ahead(1, &[]), None);
        assert_eq!(ahead(1, &[MINUTES]), Some(MINUTES));
        assert_eq!(ahead(1, &[-MINUTES]), Some(-MINUTES));
        assert_eq!(ahead(1, &[900_000]), Some(0), "the network may have delayed the answer");
        assert_eq!(ahead(3, &[MINUTES]), None, "a majority has to tell its clock");
        assert_eq!(ahead(3, &[0, MINUTES]), None, "one of them is wrong");
        assert_eq!(ahead(3, &[0, MINUTES, 7]), Some(0));
        assert_eq!(ahead(3, &[MINUTES, -MINUTES, MINUTES + 7]), Some(MINUTES + 7));
    }

    #[test]
    fn only_the_same_seed_gives_the_same_numbers() {
        let words = |seed| {
            let mut system = OsPlatform::seeded(seed, ManualClock::new());
            (0..RANDOM_BUFFER_WORDS * 2).map(|_| system.random_u64()).collect::<Vec<_>>()
        };
        let (one, other) = (words(0), words(1));
        assert_eq!(one, words(0));
        assert_eq!(one.iter().chain(&other).collect::<BTreeSet<_>>().len(), RANDOM_BUFFER_WORDS * 4);
    }
}
