//! Monotonic time. The core never reads a clock, so its caller passes the present [`Instant`] with every step.
//!
//! A timer or deadline that may be absent is an `Option<Instant>`. `Option` orders `None` first, so its `max` yields
//! the latest instant that is set, but its `min` does not yield the earliest: use [`earliest`] for that.

use core::ops::{Add, Sub};
use core::time::Duration;

/// A reading of a monotonic clock, in nanoseconds since the clock's origin.
///
/// Adding a duration saturates, so an unlimited wait ends at an instant that no clock reaches. See [`Self::finite`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Instant(u64);

impl Instant {
    /// The origin of the clock. No reading is earlier.
    pub const ZERO: Instant = Instant(0);

    pub const fn from_nanos(nanos: u64) -> Self {
        Self(nanos)
    }

    pub const fn as_nanos(self) -> u64 {
        self.0
    }

    /// Returns `None` if this instant is the result of an addition that saturated, and will therefore never come.
    pub(crate) fn finite(self) -> Option<Instant> {
        (self.0 < u64::MAX).then_some(self)
    }

    /// The time since `earlier`; zero if `earlier` is later.
    pub const fn saturating_duration_since(self, earlier: Instant) -> Duration {
        Duration::from_nanos(self.0.saturating_sub(earlier.0))
    }
}

impl Add<Duration> for Instant {
    type Output = Instant;

    fn add(self, duration: Duration) -> Instant {
        Instant(self.0.saturating_add(saturating_nanos(duration)))
    }
}

impl Sub<Duration> for Instant {
    type Output = Instant;

    fn sub(self, duration: Duration) -> Instant {
        Instant(self.0.saturating_sub(saturating_nanos(duration)))
    }
}

/// The earliest of the deadlines that are set.
pub(crate) fn earliest(deadlines: impl IntoIterator<Item = Option<Instant>>) -> Option<Instant> {
    deadlines.into_iter().flatten().min()
}

/// Whether the deadline is set and has been reached.
pub(crate) fn is_due(deadline: Option<Instant>, now: Instant) -> bool {
    deadline.is_some_and(|deadline| deadline <= now)
}

fn saturating_nanos(duration: Duration) -> u64 {
    u64::try_from(duration.as_nanos()).unwrap_or(u64::MAX)
}
