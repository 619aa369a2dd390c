//! The only module that reads the operating system's clocks. It also has the manual clock for tests.
//!
//! A key expires on the servers even while this machine is suspended, so a lock's validity must be measured with a
//! monotonic clock that keeps running during a suspend. `std::time::Instant` does not do that on Linux and macOS, which
//! is why [`RawInstant`] has an implementation for each platform.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, LazyLock};
use std::time::{Duration, SystemTime};

use quorlock_core::Instant;

static START: LazyLock<RawInstant> = LazyLock::new(RawInstant::now);

/// The monotonic time since the first reading in this process, including any time that the machine was suspended.
pub(crate) fn now() -> Instant {
    Instant::from_nanos(RawInstant::now().nanos_since(&START))
}

/// The wall clock, in microseconds since the Unix epoch. No lock's validity depends on it. See
/// [`quorlock_core::Platform::unix_micros`] for what does.
pub(crate) fn unix_micros() -> u64 {
    to_micros(unix_epoch_now())
}

fn to_micros(duration: Duration) -> u64 {
    u64::try_from(duration.as_micros()).unwrap_or(u64::MAX)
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
}

fn unix_epoch_now() -> Duration {
    #[expect(clippy::disallowed_methods, reason = "this is the one place that reads the wall clock")]
    let now = SystemTime::now();
    now.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default()
}

/// A clock that advances only when a test moves it. Clones share the same time.
#[derive(Clone)]
pub(super) struct ManualClock {
    nanos: Arc<AtomicU64>,
    /// The Unix time that corresponds to `Instant::ZERO`.
    epoch: Duration,
}

impl ManualClock {
    /// Starts at the current Unix time, rounded down to a millisecond. Nodes report remaining times in whole
    /// milliseconds, so a fraction would make the results of a test vary between runs.
    pub(super) fn new() -> Self {
        let millis = u64::try_from(unix_epoch_now().as_millis()).unwrap_or(u64::MAX);
        Self { nanos: Arc::default(), epoch: Duration::from_millis(millis) }
    }

    pub(super) fn now(&self) -> Instant {
        Instant::from_nanos(self.nanos.load(Ordering::SeqCst))
    }

    /// The simulated wall clock, in microseconds since the Unix epoch.
    pub(super) fn unix_micros(&self) -> u64 {
        to_micros(self.epoch + self.now().saturating_duration_since(Instant::ZERO))
    }

    /// Advances the clock to `instant`. It never moves backwards.
    pub(super) fn move_to(&self, instant: Instant) {
        self.nanos.fetch_max(instant.as_nanos(), Ordering::SeqCst);
    }
}

#[cfg(any(target_os = "linux", target_vendor = "apple"))]
fn read_nanos(clock: rustix::time::ClockId) -> u64 {
    let time = rustix::time::clock_gettime(clock);
    time.tv_sec as u64 * 1_000_000_000 + time.tv_nsec as u64
}

/// On Linux, `CLOCK_BOOTTIME` keeps running during a suspend. `CLOCK_MONOTONIC` is read as well, and the clock that has
/// advanced further counts.
#[cfg(target_os = "linux")]
struct RawInstant {
    boottime_ns: u64,
    monotonic_ns: u64,
}

#[cfg(target_os = "linux")]
impl RawInstant {
    fn now() -> Self {
        use rustix::time::ClockId;
        Self { boottime_ns: read_nanos(ClockId::Boottime), monotonic_ns: read_nanos(ClockId::Monotonic) }
    }

    fn nanos_since(&self, start: &Self) -> u64 {
        self.boottime_ns.saturating_sub(start.boottime_ns).max(self.monotonic_ns.saturating_sub(start.monotonic_ns))
    }
}

/// On macOS, `CLOCK_MONOTONIC` keeps running during a suspend, unlike the standard library's clock. It can step back by
/// a few microseconds, which the engine ignores.
#[cfg(target_vendor = "apple")]
struct RawInstant(u64);

#[cfg(target_vendor = "apple")]
impl RawInstant {
    fn now() -> Self {
        Self(read_nanos(rustix::time::ClockId::Monotonic))
    }

    fn nanos_since(&self, start: &Self) -> u64 {
        self.0.saturating_sub(start.0)
    }
}

/// On Windows, the standard library's clock keeps running during a suspend.
#[cfg(not(any(target_os = "linux", target_vendor = "apple")))]
struct RawInstant(std::time::Instant);

#[cfg(not(any(target_os = "linux", target_vendor = "apple")))]
impl RawInstant {
    fn now() -> Self {
        Self(std::time::Instant::now())
    }

    fn nanos_since(&self, start: &Self) -> u64 {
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
    fn the_manual_clock_moves_only_on_request_and_only_forward() {
        let manual = ManualClock::new();
        let clock = Clock::Manual(manual.clone());
        let start_us = manual.unix_micros();

        std::thread::sleep(Duration::from_millis(2));
        assert_eq!(clock.now(), Instant::ZERO);

        manual.move_to(Instant::from_nanos(5_000_000));
        manual.move_to(Instant::from_nanos(4_000_000));
        assert_eq!(clock.now(), Instant::from_nanos(5_000_000));
        assert_eq!(manual.unix_micros(), start_us + 5000);
    }
}
