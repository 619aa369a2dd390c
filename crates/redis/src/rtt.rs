//! A sliding window of one node's round-trip times, for the percentiles in its statistics.

use std::time::Duration;

const MAX_SAMPLES: usize = 512;

/// A ring buffer of the latest round-trip times. Recording is on the hot path, so sorting is left to the reader.
#[derive(Default)]
pub(crate) struct RttSamples {
    samples_us: Vec<u32>,
    /// Where the next sample goes. Once the buffer is full, this is the index of the oldest sample.
    next_index: usize,
}

impl RttSamples {
    pub(crate) fn record(&mut self, rtt: Duration) {
        let rtt_us = u32::try_from(rtt.as_micros()).unwrap_or(u32::MAX);
        if self.samples_us.len() < MAX_SAMPLES {
            debug_assert_eq!(self.next_index, self.samples_us.len(), "the buffer fills from the front");
            self.samples_us.push(rtt_us);
        } else {
            self.samples_us[self.next_index] = rtt_us;
        }
        self.next_index = (self.next_index + 1) % MAX_SAMPLES;
    }

    /// Returns the median and the 99th percentile, which are zero until there is a sample.
    pub(crate) fn percentiles(&self) -> (Duration, Duration) {
        let mut sorted = self.samples_us.clone();
        sorted.sort_unstable();

        let percentile = |percent: usize| {
            let index = (sorted.len() * percent / 100).min(sorted.len().saturating_sub(1));
            Duration::from_micros(sorted.get(index).copied().unwrap_or(0).into())
        };
        (percentile(50), percentile(99))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn percentiles_are_zero_before_the_first_round_trip() {
        assert_eq!(RttSamples::default().percentiles(), (Duration::ZERO, Duration::ZERO));
    }

    #[test]
    fn only_the_latest_round_trips_count() {
        let mut samples = RttSamples::default();
        for _ in 0..MAX_SAMPLES {
            samples.record(Duration::from_secs(1));
        }
        for micros in 0..MAX_SAMPLES as u64 {
            samples.record(Duration::from_micros(micros));
        }
        assert_eq!(samples.percentiles(), (Duration::from_micros(256), Duration::from_micros(506)));
    }
}
