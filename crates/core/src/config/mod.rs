//! The settings of an engine.

pub(crate) mod timing;

use alloc::sync::Arc;
use core::time::Duration;

#[derive(Clone, Debug, PartialEq)]
pub struct Config {
    pub node_count: usize,
    pub quorum: usize,
    pub drift_factor: f64,
    pub node_timeout: Duration,
    pub connect_timeout: Duration,
    pub max_hold: Duration,
    pub stall_limit: Duration,
    /// How long the calls of this process may have a key, one after the other, before other processes may try.
    pub time_slice: Duration,
    /// Whether each holder gets a token that is larger than all earlier ones.
    pub fencing: bool,
    /// The longest ttl that any client asks for.
    pub max_ttl: Duration,
    pub restart_guard: RestartGuard,
    /// Whether the nodes keep records of the lists of nodes in use.
    pub tracks_membership: bool,
    /// How the values of locks name this process. `None` if the nodes are in its memory.
    pub process_name: Option<Arc<str>>,
}

impl core::hash::Hash for Config {
    /// It never changes.
    fn hash<H: core::hash::Hasher>(&self, _: &mut H) {}
}

/// Which restarts keep a node from voting.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum RestartGuard {
    Off,
    /// All restarts and promotions, but only until the holders have brought their keys back. It suits a single server, which no
    /// others can replace meanwhile.
    Reclaim,
    /// Restarts that this process has noticed: another server answers at a node's address, or the server started while
    /// the others voted.
    Observed,
    /// Also restarts before the first contact, as far as the server's uptime shows them.
    Strict,
}

/// How long an acquire waits, and how often it polls meanwhile.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct RetryPolicy {
    /// How long the call waits for other holders. Zero: it does not wait for them.
    pub wait: Duration,
    pub delay: Duration,
    pub delay_max: Duration,
    /// How much of `wait` the call spends on nodes that cannot vote.
    pub outage_wait: Duration,
    /// How many times the call may retry by polling. Attempts after a notification do not count. `None`: until `wait` ends.
    pub max_retries: Option<u32>,
}

impl Config {
    /// The defaults of the npm package, for nodes in the memory of the process.
    pub fn new(nodes: usize) -> Self {
        Self {
            node_count: nodes,
            quorum: nodes / 2 + 1,
            drift_factor: 0.01,
            node_timeout: Duration::from_millis(250),
            connect_timeout: Duration::from_secs(2),
            max_hold: Duration::from_secs(600),
            stall_limit: Duration::from_secs(60),
            time_slice: Duration::from_millis(50),
            fencing: false,
            max_ttl: Duration::from_secs(60),
            restart_guard: if nodes > 2 { RestartGuard::Observed } else { RestartGuard::Reclaim },
            tracks_membership: false,
            process_name: None,
        }
    }
}

impl RetryPolicy {
    /// Without waiting for other holders.
    pub const NO_WAIT: RetryPolicy = RetryPolicy {
        wait: Duration::ZERO,
        delay: Duration::ZERO,
        delay_max: Duration::ZERO,
        outage_wait: Duration::ZERO,
        max_retries: None,
    };

    pub fn new(wait: Duration, delay: Duration, delay_max: Duration) -> Self {
        Self { wait, delay, delay_max, outage_wait: wait, max_retries: None }
    }

    /// Limits the time that the call spends on nodes that cannot vote.
    pub fn with_outage(self, outage: Option<Duration>) -> Self {
        Self { outage_wait: outage.map_or(self.wait, |outage| outage.min(self.wait)), ..self }
    }

    /// The delay after this many polls. It doubles each time, up to the limit.
    pub fn backoff(&self, polls: u32) -> Duration {
        let factor = 1u32.checked_shl(polls).unwrap_or(u32::MAX);
        self.delay.saturating_mul(factor).min(self.delay_max)
    }

    /// The sum of the first `polls` nominal delays.
    pub fn total_delay(&self, polls: u32) -> Duration {
        // After this many doublings, every delay has reached the limit.
        let growing = polls.min(u32::BITS);
        let sum: Duration = (0..growing).map(|poll| self.backoff(poll)).sum();
        sum.saturating_add(self.delay_max.saturating_mul(polls - growing))
    }
}

#[cfg(test)]
mod config_tests {
    use super::*;

    #[test]
    fn delays_double_up_to_the_limit() {
        let retry = RetryPolicy::new(Duration::ZERO, Duration::from_millis(50), Duration::from_secs(1));
        let delays: Vec<_> = [0, 1, 4, 5, 31, 32, 99].map(|n| retry.backoff(n).as_millis()).to_vec();
        assert_eq!(delays, [50, 100, 800, 1000, 1000, 1000, 1000]);
    }
}
