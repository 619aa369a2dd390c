//! The engine's sources of randomness and wall-clock time. They are injected, so tests and the simulator are
//! deterministic.

use core::time::Duration;

/// Supplies what a pure state machine cannot compute: random bits and the wall clock.
pub trait Platform {
    fn random_u64(&mut self) -> u64;

    /// The wall clock in microseconds since 1970, which should be close to the clocks of the nodes. Lock ids and
    /// fencing tokens are derived from it, but the validity of a lock never depends on it.
    fn unix_micros(&mut self) -> u64;
}

/// Draws a duration uniformly from `low` to `high` inclusive. Returns `low` if `high` is smaller.
pub(crate) fn random_between(platform: &mut dyn Platform, low: Duration, high: Duration) -> Duration {
    let width = u64::try_from(high.saturating_sub(low).as_nanos()).unwrap_or(u64::MAX);

    // Lemire's multiply-and-shift reduction, without its rejection step. The bias is below width / 2^64.
    let drawn = (u128::from(platform.random_u64()) * (u128::from(width) + 1)) >> 64;
    low + Duration::from_nanos(drawn as u64)
}

#[cfg(test)]
mod tests {
    use super::*;

    struct FixedRandom(u64);

    impl Platform for FixedRandom {
        fn random_u64(&mut self) -> u64 {
            self.0
        }

        fn unix_micros(&mut self) -> u64 {
            0
        }
    }

    #[test]
    fn a_random_duration_reaches_both_bounds_and_stays_within_them() {
        let low = Duration::from_millis(25);
        let high = Duration::from_millis(50);

        assert_eq!(random_between(&mut FixedRandom(0), low, high), low);
        assert_eq!(random_between(&mut FixedRandom(u64::MAX), low, high), high);
        assert_eq!(random_between(&mut FixedRandom(u64::MAX / 2), low, high), Duration::from_nanos(37_500_000));
        assert_eq!(random_between(&mut FixedRandom(u64::MAX), high, low), high);
    }
}
