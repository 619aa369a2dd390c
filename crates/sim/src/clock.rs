//! Virtual time, and the imperfect clocks through which processes and servers see it.
//!
//! Only the simulator knows the true [`Time`]. Each process and each server has a [`Clock`] with its own offset and
//! drift. The model checker in `crates/model` includes this file, too.

use quorlock_core::Instant;

/// True time, in nanoseconds since the history began.
pub(crate) type Time = u64;

pub(crate) const MS: Time = 1_000_000;
pub(crate) const SECOND: Time = 1000 * MS;

/// What a monotonic clock reads when the history begins.
const MONOTONIC_START_NS: u64 = SECOND;
const MILLION: i64 = 1_000_000;
/// Rounding can make the estimate of a true time slightly too late, so the search for the exact time starts this much
/// earlier.
const ROUNDING_MARGIN_NS: u64 = 8;

/// The monotonic clock and the wall clock of one machine, which drift at the same rate.
#[derive(Clone, Debug)]
pub(crate) struct Clock {
    /// The drift in parts per million. A positive value makes the clock run fast.
    pub(crate) ppm: i64,
    /// What the wall clock reads when the history begins, in microseconds since the Unix epoch.
    pub(crate) wall: i64,
    /// Whether the wall clock stands still. The monotonic clock advances regardless.
    pub(crate) is_frozen: bool,
}

impl Clock {
    /// Reads the monotonic clock at a true time.
    pub(crate) fn monotonic(&self, time: Time) -> Instant {
        Instant::from_nanos(MONOTONIC_START_NS + self.elapsed_ns(time))
    }

    /// Reads the wall clock at a true time, in microseconds since the Unix epoch.
    pub(crate) fn wall(&self, time: Time) -> u64 {
        let elapsed_us = if self.is_frozen { 0 } else { self.elapsed_ns(time) / 1000 };
        u64::try_from(self.wall + elapsed_us as i64).unwrap_or(0)
    }

    /// Returns the first true time at which the monotonic clock reads `instant`.
    pub(crate) fn time_of(&self, instant: Instant) -> Time {
        self.time_of_elapsed(instant.as_nanos().saturating_sub(MONOTONIC_START_NS))
    }

    /// Returns the first true time at which the wall clock reads `unix_ms`.
    pub(crate) fn time_of_wall_ms(&self, unix_ms: u64) -> Time {
        let elapsed_us = i64::try_from(unix_ms).unwrap_or(i64::MAX / 1000).saturating_mul(1000) - self.wall;
        if elapsed_us <= 0 { 0 } else { self.time_of_elapsed(elapsed_us as u64 * 1000) }
    }

    /// Returns how much time this clock has measured since the history began.
    fn elapsed_ns(&self, time: Time) -> u64 {
        // No history lasts as long as a day, so the product does not overflow.
        time.saturating_add_signed(time as i64 / 1000 * self.ppm / 1000)
    }

    /// Inverts [`Self::elapsed_ns`]: estimates the true time in floating point, then steps to the exact nanosecond.
    fn time_of_elapsed(&self, elapsed_ns: u64) -> Time {
        if self.ppm == 0 {
            return elapsed_ns;
        }

        let drift_ns = elapsed_ns as f64 * self.ppm as f64 / (MILLION + self.ppm) as f64;
        let mut time = elapsed_ns.saturating_add_signed(-(drift_ns as i64)).saturating_sub(ROUNDING_MARGIN_NS);
        while self.elapsed_ns(time) < elapsed_ns {
            time += 1;
        }
        time
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn readings_convert_back_to_true_time_at_any_drift() {
        for ppm in [-4500, -89, 0, 1, 4500] {
            let clock = Clock { ppm, wall: 1_763_000_000_000_123, is_frozen: false };
            for time in [0, 1, 999, 123_456_789, 5 * SECOND + 7, 3700 * SECOND] {
                let found = clock.time_of(clock.monotonic(time));
                assert!(found <= time && clock.monotonic(found) == clock.monotonic(time), "{ppm} {time} {found}");
                assert!(found == 0 || clock.monotonic(found - 1) < clock.monotonic(time), "{ppm} {time} {found}");

                let ms = clock.wall(time) / 1000 + 1;
                let at = clock.time_of_wall_ms(ms);
                assert!(clock.wall(at) / 1000 == ms && clock.wall(at - 1) / 1000 == ms - 1, "{ppm} {time}");
            }
        }
    }
}
