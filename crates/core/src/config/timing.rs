//! How long a lock lasts.
//!
//! ```text
//! the request is sent
//! |-- patience --|                            if the nodes have not answered by then, the round has failed
//! |-- validity ----------------|              the holder relies on the lock
//! |-- ttl ------------------------|           what the call has asked for: longer by the drift
//! |-- life_ms -----------------------|        the nodes keep the keys
//! |-- life -----------------------------|     the keys have expired by any clock: longer by the drift
//! |-- kept_ttl ----------------------------|  as the ttl, if that begins with the grant, since the lock may be kept
//! ```

use core::time::Duration;

use crate::config::Config;

/// The nodes keep keys this much longer than the ttl. The holder's event loop may be busy when its lock ends, and has to hear of
/// that before the next process gets the lock.
const EXPIRY_GRACE: Duration = Duration::from_millis(50);
/// Added to the drift allowance, since clocks and the expiry of keys are not exact.
const DRIFT_FLOOR: Duration = Duration::from_millis(2);
/// No process counts a vote later than this after its round began, whatever its settings. So a process that has noticed a restart
/// knows when the votes from before it are worthless to all others.
pub(crate) const MAX_ROUND_DURATION: Duration = Duration::from_secs(1);

impl Config {
    /// How far the client's clock and a node's clock may drift apart during one ttl.
    pub fn drift(&self, ttl: Duration) -> Duration {
        ttl.mul_f64(self.drift_factor) + DRIFT_FLOOR
    }

    /// How long the holder may rely on a lock, counted from when the request is sent.
    pub fn validity(&self, ttl: Duration) -> Duration {
        ttl.saturating_sub(self.drift(ttl))
    }

    /// For how long the nodes are to keep the keys of a lock, in milliseconds.
    pub fn server_ttl_ms(&self, ttl: Duration) -> u64 {
        (ttl + EXPIRY_GRACE).as_millis() as u64
    }

    /// The ttl in milliseconds with which a key outlasts `span`, by any clock.
    pub(crate) fn outlasting_ms(&self, span: Duration) -> u64 {
        self.server_ttl_ms(span + self.drift(span)) + 1
    }

    /// After this time the keys have expired on all nodes, by any clock.
    pub fn max_key_lifetime(&self, ttl: Duration) -> Duration {
        ttl + self.drift(ttl) + EXPIRY_GRACE
    }

    /// For how long a lock that `may_be_kept` is taken. Its ttl begins with the grant, which comes within one round.
    pub fn kept_ttl(&self, ttl: Duration) -> Duration {
        ttl + self.round_timeout(ttl)
    }

    /// How long one round waits for silent nodes.
    pub fn round_timeout(&self, ttl: Duration) -> Duration {
        self.node_timeout.min(ttl / 4).min(MAX_ROUND_DURATION)
    }
}
