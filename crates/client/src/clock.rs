//! The only place that reads a clock. Also the clock that a test moves by hand.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, LazyLock};
use std::time::{Duration, SystemTime};

use quorlock_core::Instant;

static START: LazyLock<RawInstant> = LazyLock::new(RawInstant::now);

/// Time since the first reading. It includes the time that the computer was suspended, which counts against a lock's
/// validity. On Linux this is the larger one of `CLOCK_BOOTTIME` and `CLOCK_MONOTONIC`.
pub(crate) fn now() -> Instant {
    Instant::from_nanos(RawInstant::now().since(&START))
}

/// The wall clock in microseconds since 1970. `System::wall` says what depends on it. No lock's validity
/// does.
pub(crate) fn unix_micros() -> u64 {
    micros(unix_epoch_now())
}

fn micros(span: Duration) -> u64 {
    u64::try_from(span.as_micros()).unwrap_or(u64::MAX)
}

/// The clock of one engine.
pub(super) enum Clock {
    System,
    Manual(ManualClock),
}

impl Clock {
    pub(super) fn now(&self) -> Instant {
        match self {
            Self::System => now(),
            Self::Manual(clock) => clock.now(),
        }
    }

    /// Converts a moment to wall-clock time, only for people to read.
    pub(super) fn unix_time(&self, moment: Instant) -> Duration {
        match self {
            Self::System => unix_epoch_now().saturating_sub(now().saturating_duration_since(moment)),
            Self::Manual(clock) => clock.epoch + moment.saturating_duration_since(Instant::ZERO),
        }
    }
}

fn unix_epoch_now() -> Duration {
    #[expect(clippy::disallowed_methods, reason = "here it is read")]
    let now = SystemTime::now();
    now.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default()
}

/// A clock that a test moves forward by hand. Clones are the same clock.
#[derive(Clone)]
pub(super) struct ManualClock {
    nanos: Arc<AtomicU64>,
    /// The wall clock at the time when this clock was made.
    epoch: Duration,
}

impl ManualClock {
    /// The wall clock begins at a whole millisecond. Servers tell remaining times in whole milliseconds, so the fraction would
    /// change what a test sees.
    pub(super) fn new() -> Self {
        let millis = u64::try_from(unix_epoch_now().as_millis()).unwrap_or(u64::MAX);
        Self { nanos: Arc::default(), epoch: Duration::from_millis(millis) }
    }

    pub(super) fn now(&self) -> Instant {
        Instant::from_nanos(self.nanos.load(Ordering::SeqCst))
    }

    /// The wall clock in microseconds since 1970. It moves with this clock.
    pub(super) fn wall(&self) -> u64 {
        micros(self.epoch + self.now().saturating_duration_since(Instant::ZERO))
    }

    pub(super) fn move_to(&self, moment: Instant) {
        self.nanos.fetch_max(moment.as_nanos(), Ordering::SeqCst);
    }
}

#[cfg(any(target_os = "linux", target_vendor = "apple"))]
fn nanos(clock: rustix::time::ClockId) -> u64 {
    let time = rustix::time::clock_gettime(clock);
    time.tv_sec as u64 * 1_000_000_000 + time.tv_nsec as u64
}

#[cfg(target_os = "linux")]
struct RawInstant {
    boot: u64,
    monotonic: u64,
}

#[cfg(target_os = "linux")]
impl RawInstant {
    fn now() -> Self {
        use rustix::time::ClockId;
        Self { boot: nanos(ClockId::Boottime), monotonic: nanos(ClockId::Monotonic) }
    }

    fn since(&self, start: &Self) -> u64 {
        self.boot.saturating_sub(start.boot).max(self.monotonic.saturating_sub(start.monotonic))
    }
}

/// On macOS `CLOCK_MONOTONIC` goes on during sleep, and the standard library's clock does not. It can step back by
/// microseconds, which the core ignores.
#[cfg(target_vendor = "apple")]
struct Reading(u64);

#[cfg(target_vendor = "apple")]
impl RawInstant {
    fn now() -> Self {
        Self(nanos(rustix::time::ClockId::Monotonic))
    }

    fn since(&self, start: &Self) -> u64 {
        self.0.saturating_sub(start.0)
    }
}

/// On Windows the standard library's clock goes on during sleep.
#[cfg(not(any(target_os = "linux", target_vendor = "apple")))]
struct Reading(std::time::Instant);

#[cfg(not(any(target_os = "linux", target_vendor = "apple")))]
impl RawInstant {
    fn now() -> Self {
        Self(std::time::Instant::now())
    }

    fn since(&self, start: &Self) -> u64 {
        u64::try_from(self.0.saturating_duration_since(start.0).as_nanos()).unwrap_or(u64::MAX)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn now_never_goes_back() {
        let mut last = now();
        for _ in 0..1000 {
            let next = now();
            assert!(next >= last);
            last = next;
        }
    }

    #[test]
    fn the_manual_clock_moves_only_by_hand_and_only_forward() {
        let hand = ManualClock::new();
        let clock = Clock::Manual(hand.clone());
        let born = clock.unix_time(clock.now());
        std::thread::sleep(Duration::from_millis(2));
        assert_eq!(clock.now(), Instant::ZERO);
        hand.move_to(Instant::from_nanos(5_000_000));
        hand.move_to(Instant::from_nanos(4_000_000));
        assert_eq!(clock.now(), Instant::from_nanos(5_000_000));
        assert_eq!(clock.unix_time(clock.now()), born + Duration::from_millis(5));
    }
}
