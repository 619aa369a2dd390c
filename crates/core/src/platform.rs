//! See the items below.

use core::time::Duration;

/// What a state machine cannot compute: random bits and the wall clock.
pub trait Platform {
    fn random_u64(&mut self) -> u64;

    /// The wall clock in microseconds since 1970, which should be that of the nodes. Ids and fencing tokens begin with it.
    /// No lock's validity depends on it.
    fn unix_micros(&mut self) -> u64;
}

// Random times.

/// A random time from `low` to `high`, evenly distributed.
pub(crate) fn random_between(platform: &mut dyn Platform, low: Duration, high: Duration) -> Duration {
    let width = u64::try_from(high.saturating_sub(low).as_nanos()).unwrap_or(u64::MAX);
    // The upper half of the product is almost evenly distributed: the bias is below width / 2^64.
    let drawn = (u128::from(platform.random_u64()) * (u128::from(width) + 1)) >> 64;
    low + Duration::from_nanos(drawn as u64)
}

#[cfg(test)]
mod tests {
    use super::*;

    struct Fixed(u64);

    impl Platform for Fixed {
        fn random_u64(&mut self) -> u64 {
            self.0
        }

        fn unix_micros(&mut self) -> u64 {
            0
        }
    }

    #[test]
    fn a_random_time_reaches_both_ends_and_goes_no_further() {
        let (low, high) = (Duration::from_millis(25), Duration::from_millis(50));
        assert_eq!(random_between(&mut Fixed(0), low, high), low);
        assert_eq!(random_between(&mut Fixed(u64::MAX), low, high), high);
        assert_eq!(random_between(&mut Fixed(u64::MAX / 2), low, high), Duration::from_nanos(37_500_000));
        assert_eq!(random_between(&mut Fixed(u64::MAX), high, low), high);
    }
}
