//! The restart guard: a server that may have forgotten keys casts no vote until those keys would have expired.
//!
//! Suppose that a lock is on nodes A and B, and B restarts without its data. B and C could then grant the same lock to
//! a second holder. Redlock's remedy is a *delayed restart*, in which the operator keeps the server down for longer
//! than any TTL. The quarantine has the same effect, but is enforced by the clients, and the node stays usable for
//! repairing, extending and releasing the locks that are already held.
//!
//! In two cases, a full quarantine is replaced by a short *reclaim period*, like the grace period of NFS, in which
//! holders restore their keys before new locks are granted. The first is [`RestartGuard::Reclaim`], which is the
//! default for one or two nodes, because their quorum needs every node. The second is a restart of all nodes at about
//! the same time, unless the guard is strict. Otherwise the quarantine runs its full length, even if it leaves no
//! quorum.
//!
//! This module computes the deadlines from the settings. The [`NodeTable`](super::table::NodeTable) applies them.

use core::time::Duration;

use crate::config::timing::MAX_ROUND_DURATION;
use crate::config::{Config, RestartGuard};
use crate::fencing::MAX_TOKEN_SKEW_US;
use crate::nodes::identity::ServerIdentity;
use crate::time::Instant;

/// Redis reports its uptime in whole seconds.
pub(crate) const UPTIME_RESOLUTION: Duration = Duration::from_secs(1);
/// Token ranges that were recorded further apart than this are in order, even if a node has lost its fence.
const FENCE_SKEW_MARGIN: Duration = Duration::from_micros(3 * MAX_TOKEN_SKEW_US);
/// The time that holders get to restore their keys after a restart. It covers at least four attempts to reconnect.
const RECLAIM_PERIOD: Duration = Duration::from_secs(1);
/// How long a holder waits for a stale key to disappear, counted from its own first connection to the new server.
///
/// The holder must have given up before anybody else is granted the key, and another process may have begun its
/// [`RECLAIM_PERIOD`] a quarter of a second earlier.
pub(crate) const STALE_KEY_WAIT: Duration = Duration::from_millis(700);

const _: () = assert!(STALE_KEY_WAIT.as_millis() + 250 < RECLAIM_PERIOD.as_millis());

impl Config {
    /// The length of a full quarantine: for this long after its start, a server may lack locks that are still valid.
    pub fn quarantine(&self) -> Duration {
        let fence_margin = if self.fencing { FENCE_SKEW_MARGIN } else { Duration::ZERO };
        let key_lifetime = self.max_key_lifetime(self.max_ttl + MAX_ROUND_DURATION);
        key_lifetime + fence_margin + UPTIME_RESOLUTION
    }

    /// From when a server that has just restarted counts for extensions again.
    ///
    /// By then, every round in which the server voted before its restart has ended. There is no need to wait if a
    /// quorum is all nodes, because no other process can have completed a round while this process held the lock.
    pub(crate) fn counts_for_extensions_from(&self, now: Instant) -> Instant {
        if self.quorum == self.node_count { now } else { now + MAX_ROUND_DURATION + self.drift(MAX_ROUND_DURATION) }
    }

    /// The end of the shortened quarantine after all nodes have restarted. `now` is when the last of them reconnected.
    ///
    /// A full quarantine would stop this process from locking without protecting any holder. No server is left with a
    /// record of the earlier locks, so a process that starts now sees a cold start, and begins to lock after the
    /// reclaim period anyway. All rounds from before the restart have ended by the returned time. `None` if the guard
    /// is strict, because it never shortens a quarantine.
    pub(crate) fn reclaim_end_after_full_restart(&self, now: Instant) -> Option<Instant> {
        if self.restart_guard == RestartGuard::Strict {
            None
        } else {
            Some(self.counts_for_extensions_from(now) + RECLAIM_PERIOD)
        }
    }

    /// The end of the reclaim period of a server that this process has just reached for the first time, if the server
    /// may have lost its keys so recently that holders are still restoring them.
    ///
    /// `was_down` says that earlier attempts to connect to the node have failed.
    pub(crate) fn reclaim_end_on_first_connect(
        &self,
        now: Instant,
        identity: &ServerIdentity,
        was_down: bool,
    ) -> Option<Instant> {
        let is_young = identity.uptime.is_some_and(|uptime| uptime < RECLAIM_PERIOD + UPTIME_RESOLUTION);
        let may_lack_keys = match self.restart_guard {
            RestartGuard::Off => false,
            // A server does not report when it was promoted, so any promotion may be recent.
            RestartGuard::Reclaim => is_young || was_down || identity.promoted_replid.is_some(),
            RestartGuard::Observed | RestartGuard::Strict => is_young,
        };

        may_lack_keys.then(|| now + RECLAIM_PERIOD)
    }

    /// The end of the [probation](crate::membership::probation) of a server that this process has just reached for the
    /// first time. `None` if the server is older than a quarantine, or if probation does not apply.
    pub(crate) fn probation_end(&self, now: Instant, identity: &ServerIdentity) -> Option<Instant> {
        let has_records = self.tracks_membership && identity.run_id.is_some();
        if !has_records || self.restart_guard != RestartGuard::Observed {
            return None;
        }

        let remaining = self.quarantine().checked_sub(identity.uptime?)?;
        if remaining.is_zero() { None } else { Some(now + remaining) }
    }

    /// The end of the quarantine of a server that has just been connected, or `None` if there is no sign of a restart.
    ///
    /// `previous` is the server that was at this address before, and when it was last connected. `in_use` is for how
    /// long a quorum has been voting. The result is `now` if the server restarted so long ago that it is safe again.
    pub(crate) fn quarantined_until(
        &self,
        now: Instant,
        identity: &ServerIdentity,
        previous: Option<(&ServerIdentity, Instant)>,
        in_use: Duration,
    ) -> Option<Instant> {
        let quarantine = self.quarantine();
        let end_from_start = |uptime: Duration| now + quarantine.saturating_sub(uptime);
        let replaced = previous.filter(|(previous, _)| identity.is_known_to_differ_from(previous));

        match (self.restart_guard, replaced) {
            (RestartGuard::Off, _) => None,
            (RestartGuard::Reclaim, replaced) => replaced.map(|_| now + RECLAIM_PERIOD),
            (_, Some((_, last_connected_at))) => {
                let disconnected_for = now.saturating_duration_since(last_connected_at);
                Some(match identity.uptime {
                    Some(uptime) if uptime <= disconnected_for && identity.promoted_replid.is_none() => {
                        end_from_start(uptime)
                    }
                    // The server may have been running beside the previous one, or has been a replica. Its uptime then
                    // says nothing about which keys it lacks, so the quarantine begins now.
                    _ => now + quarantine,
                })
            }
            // A server that hides its `run_id` may have restarted before any connection, and not only the first.
            (RestartGuard::Strict, None) if previous.is_none() || identity.run_id.is_none() => {
                Some(identity.uptime.map_or(now + quarantine, end_from_start))
            }
            // A server that started while the other nodes were voting may have forgotten keys.
            (RestartGuard::Observed, None) if previous.is_none() => {
                let uptime = identity.uptime?;
                (uptime.saturating_add(UPTIME_RESOLUTION) <= in_use).then(|| end_from_start(uptime))
            }
            (RestartGuard::Strict | RestartGuard::Observed, None) => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::fixture::{config, ms};

    const SECOND: Duration = ms(1000);

    const NOW: Instant = Instant::from_nanos(1_000_000_000_000);

    fn config_with(restart_guard: RestartGuard) -> Config {
        Config { restart_guard, ..config(3) }
    }

    fn server(run_id: &str, uptime_ms: u64) -> ServerIdentity {
        ServerIdentity { run_id: Some(run_id.into()), uptime: Some(ms(uptime_ms)), ..ServerIdentity::default() }
    }

    /// The remaining quarantine, in a process for which no quorum has voted yet.
    fn remaining_ms(
        config: &Config,
        identity: &ServerIdentity,
        previous: Option<(&ServerIdentity, Instant)>,
    ) -> Option<u128> {
        remaining_ms_with_quorum(config, identity, previous, None)
    }

    fn remaining_ms_with_quorum(
        config: &Config,
        identity: &ServerIdentity,
        previous: Option<(&ServerIdentity, Instant)>,
        quorum_since: Option<Instant>,
    ) -> Option<u128> {
        let in_use = quorum_since.map_or(Duration::ZERO, |since| NOW.saturating_duration_since(since));
        config
            .quarantined_until(NOW, identity, previous, in_use)
            .map(|until| until.saturating_duration_since(NOW).as_millis())
    }

    #[test]
    fn a_quarantine_lasts_for_the_longest_ttl_a_round_the_drift_and_one_second() {
        let config = config_with(RestartGuard::Observed);
        assert_eq!(config.quarantine(), Duration::from_micros(61_000_000 + 612_000 + 50_000 + 1_000_000));
        assert_eq!(
            Config { fencing: true, ..config }.quarantine(),
            Duration::from_micros(61_000_000 + 612_000 + 50_000 + 4_000_000)
        );
    }

    #[test]
    fn a_quarantine_counts_from_the_servers_start() {
        let config = config_with(RestartGuard::Observed);
        let last_connected_at = Instant::from_nanos(NOW.as_nanos() - 9_000_000_000);
        let previous = server("a", 500_000);
        assert_eq!(remaining_ms(&config, &server("b", 4000), Some((&previous, last_connected_at))), Some(58_662));
        assert_eq!(
            remaining_ms(&config, &server("a", 509_000), Some((&previous, last_connected_at))),
            None,
            "only the connection was lost"
        );
        assert_eq!(remaining_ms(&config, &server("b", 4000), None), None, "no server was there before");
        assert_eq!(
            remaining_ms(&config_with(RestartGuard::Off), &server("b", 4000), Some((&previous, last_connected_at))),
            None
        );
    }

    #[test]
    fn the_quarantine_of_a_server_that_ran_beside_the_earlier_one_begins_now() {
        let config = config_with(RestartGuard::Observed);
        let last_connected_at = Instant::from_nanos(NOW.as_nanos() - 9_000_000_000);
        assert_eq!(
            remaining_ms(&config, &server("b", 3_600_000), Some((&server("a", 1), last_connected_at))),
            Some(62_662)
        );
        let without_uptime = ServerIdentity { run_id: Some("b".into()), ..ServerIdentity::default() };
        assert_eq!(remaining_ms(&config, &without_uptime, Some((&server("a", 1), last_connected_at))), Some(62_662));
    }

    #[test]
    fn the_quarantine_of_a_server_that_was_a_replica_begins_now() {
        let config = config_with(RestartGuard::Observed);
        let last_connected_at = Instant::from_nanos(NOW.as_nanos() - 9_000_000_000);
        let promoted = |server: ServerIdentity, id: &str| ServerIdentity { promoted_replid: Some(id.into()), ..server };
        let plain = server("a", 500_000);
        let promoted_once = promoted(server("a", 500_000), "p");

        assert_eq!(remaining_ms(&config, &promoted_once, Some((&plain, last_connected_at))), Some(62_662));
        assert_eq!(
            remaining_ms(&config, &promoted_once, Some((&promoted_once, last_connected_at))),
            None,
            "only the connection was lost"
        );
        assert_eq!(
            remaining_ms(&config, &promoted(plain.clone(), "q"), Some((&promoted_once, last_connected_at))),
            Some(62_662),
            "promoted once more"
        );
        assert_eq!(
            remaining_ms(&config, &plain, Some((&promoted_once, last_connected_at))),
            None,
            "the server has forgotten that it was a replica"
        );
        assert_eq!(remaining_ms(&config, &promoted_once, None), None, "the time of the promotion is unknown");
        let restarted = promoted(server("b", 4000), "p");
        assert_eq!(remaining_ms(&config, &restarted, Some((&plain, last_connected_at))), Some(62_662));
        assert_eq!(
            remaining_ms(&config_with(RestartGuard::Off), &promoted_once, Some((&plain, last_connected_at))),
            None
        );
    }

    #[test]
    fn a_server_that_started_while_the_others_voted_is_quarantined_on_the_first_connection() {
        let config = config_with(RestartGuard::Observed);
        let since = Some(Instant::from_nanos(NOW.as_nanos() - 9_000_000_000));
        assert_eq!(remaining_ms_with_quorum(&config, &server("a", 4000), None, since), Some(58_662));
        assert_eq!(remaining_ms_with_quorum(&config, &server("a", 8000), None, since), Some(54_662));
        assert_eq!(
            remaining_ms_with_quorum(&config, &server("a", 9000), None, since),
            None,
            "the server may have started together with the others"
        );
        assert_eq!(remaining_ms_with_quorum(&config, &server("a", 0), None, None), None, "no quorum has voted yet");
        assert_eq!(
            remaining_ms_with_quorum(&config, &ServerIdentity::default(), None, since),
            None,
            "the server does not report its uptime"
        );
        assert_eq!(remaining_ms_with_quorum(&config, &server("a", 4000), Some((&server("a", 1000), NOW)), since), None);
        assert_eq!(remaining_ms_with_quorum(&config_with(RestartGuard::Off), &server("a", 4000), None, since), None);
        assert_eq!(
            remaining_ms_with_quorum(&config_with(RestartGuard::Strict), &server("a", 4000), None, since),
            Some(58_662)
        );
    }

    #[test]
    fn with_one_server_holders_have_a_second_to_restore_their_keys() {
        let config = config_with(RestartGuard::Reclaim);
        let previous = server("a", 1);
        assert_eq!(remaining_ms(&config, &server("b", 0), Some((&previous, NOW))), Some(1000));
        assert_eq!(
            remaining_ms(&config, &server("b", 3_600_000), Some((&previous, NOW))),
            Some(1000),
            "another server took over"
        );
        assert_eq!(
            remaining_ms(&config, &server("a", 5000), Some((&previous, NOW))),
            None,
            "only the connection was lost"
        );
    }

    #[test]
    fn a_server_that_may_just_have_lost_its_keys_casts_no_vote_for_a_second_after_the_first_connection() {
        let reclaim_period = |guard, identity: &ServerIdentity, was_down| {
            let end = config_with(guard).reclaim_end_on_first_connect(NOW, identity, was_down);
            end.map(|end| end.saturating_duration_since(NOW))
        };
        let new = server("a", 1000);
        let old = server("a", 2000);
        let promoted = ServerIdentity { promoted_replid: Some("p".into()), ..old.clone() };
        for guard in [RestartGuard::Reclaim, RestartGuard::Observed, RestartGuard::Strict] {
            assert_eq!(reclaim_period(guard, &new, false), Some(SECOND), "an uptime of one second may mean less");
            assert_eq!(reclaim_period(guard, &old, false), None);
        }
        assert_eq!(reclaim_period(RestartGuard::Off, &new, true), None);
        assert_eq!(
            reclaim_period(RestartGuard::Reclaim, &old, true),
            Some(SECOND),
            "the node was down when the process started"
        );
        assert_eq!(reclaim_period(RestartGuard::Reclaim, &promoted, false), Some(SECOND));
    }

    #[test]
    fn strict_quarantines_a_young_server_on_the_first_connection() {
        let config = config_with(RestartGuard::Strict);
        assert_eq!(remaining_ms(&config, &server("a", 60_000), None), Some(2662));
        assert_eq!(remaining_ms(&config, &server("a", 90_000), None), Some(0));
        assert_eq!(remaining_ms(&config, &ServerIdentity::default(), None), Some(62_662));
        assert_eq!(
            remaining_ms(&config, &ServerIdentity::default(), Some((&ServerIdentity::default(), NOW))),
            Some(62_662)
        );
        assert_eq!(remaining_ms(&config, &server("a", 1000), Some((&server("a", 1000), NOW))), None);
    }
}
