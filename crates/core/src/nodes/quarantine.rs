//! The restart guard: a server that may have forgotten keys casts no vote until those keys have expired.
//!
//! This module computes the deadlines from the settings. The [`NodeTable`](super::table::NodeTable) applies them.

use core::time::Duration;

use crate::config::timing::MAX_ROUND_DURATION;
use crate::config::{Config, RestartGuard};
use crate::fencing::MAX_TOKEN_SKEW_US;
use crate::nodes::identity::ServerIdentity;
use crate::time::Instant;

/// Uptimes are in whole seconds.
pub(crate) const UPTIME_RESOLUTION: Duration = Duration::from_secs(1);
/// Blocks of tokens that were recorded further apart are in order, even if a node has lost its fence.
const FENCE_SKEW_MARGIN: Duration = Duration::from_micros(3 * MAX_TOKEN_SKEW_US);
/// Within this time after a restart, holders bring their keys back. The client tries to connect at least four times.
const RECLAIM_PERIOD: Duration = Duration::from_secs(1);
/// For how long a holder waits for a stale key to go, from its own first contact with the new server. It must have given up before
/// anybody else is granted the key, and another process may have begun its [`RECLAIM_PERIOD`] a quarter of a second earlier.
pub(crate) const STALE_KEY_WAIT: Duration = Duration::from_millis(700);

impl Config {
    /// A server that has restarted may lack valid locks for this long after its start.
    pub fn quarantine(&self) -> Duration {
        let skews = if self.fencing { FENCE_SKEW_MARGIN } else { Duration::ZERO };
        let life = self.max_key_lifetime(self.max_ttl + MAX_ROUND_DURATION);
        life + skews + UPTIME_RESOLUTION
    }

    /// When a server that has just restarted may extend locks again. By then, every round has ended in which it had voted before. If a
    /// lock needs all servers, no other process can have had such a vote while this one held the lock.
    pub(crate) fn extends_from(&self, now: Instant) -> Instant {
        if self.quorum == self.node_count { now } else { now + MAX_ROUND_DURATION + self.drift(MAX_ROUND_DURATION) }
    }

    /// When the servers vote again if the last one of them has just restarted. None remembers more than holders have brought back, and
    /// new processes do not wait for longer either. By then, all rounds from before have ended, too.
    /// `None` if the guard is strict, because it never shortens a quarantine.
    pub(crate) fn reclaim_end_after_full_restart(&self, now: Instant) -> Option<Instant> {
        if self.restart_guard == RestartGuard::Strict { None } else { Some(self.extends_from(now) + RECLAIM_PERIOD) }
    }

    /// Until when a server that has just been reached for the first time casts no vote, whatever else is known. It may have lost its
    /// keys just before, and holders may still be bringing them back. `was_away`: the client could not reach any server there at
    /// first.
    pub(crate) fn reclaim_end_on_first_connect(
        &self,
        now: Instant,
        identity: &ServerIdentity,
        was_away: bool,
    ) -> Option<Instant> {
        let is_young = identity.uptime.is_some_and(|uptime| uptime < RECLAIM_PERIOD + UPTIME_RESOLUTION);
        let may_lack_keys = match self.restart_guard {
            RestartGuard::Off => false,
            // No server tells when it was promoted.
            RestartGuard::Reclaim => is_young || was_away || identity.promoted_replid.is_some(),
            RestartGuard::Observed | RestartGuard::Strict => is_young,
        };
        may_lack_keys.then(|| now + RECLAIM_PERIOD)
    }

    /// Until when a server that has just been reached for the first time is on [probation](crate::membership::probation), if it is young enough.
    pub(crate) fn probation_end(&self, now: Instant, identity: &ServerIdentity) -> Option<Instant> {
        let has_records = self.tracks_membership && identity.run_id.is_some();
        let uptime = identity.uptime.filter(|_| has_records && self.restart_guard == RestartGuard::Observed)?;
        self.quarantine().checked_sub(uptime).filter(|left| !left.is_zero()).map(|left| now + left)
    }

    /// Until when a server that has just been reached casts no vote. `before` is the server that answered there
    /// earlier, and when it was last seen. `in_use` is for how long a quorum has voted.
    pub(crate) fn quarantined_until(
        &self,
        now: Instant,
        identity: &ServerIdentity,
        before: Option<(&ServerIdentity, Instant)>,
        in_use: Duration,
    ) -> Option<Instant> {
        let whole = self.quarantine();
        let since_start = |uptime: Duration| now + whole.saturating_sub(uptime);
        let other = before.filter(|(before, _)| identity.is_other_than(before));
        match (self.restart_guard, other) {
            (RestartGuard::Off, _) => None,
            (RestartGuard::Reclaim, other) => other.map(|_| now + RECLAIM_PERIOD),
            (_, Some((_, seen))) => Some(match identity.uptime {
                Some(uptime) if uptime <= now.saturating_duration_since(seen) && identity.promoted_replid.is_none() => {
                    since_start(uptime)
                }
                // The server was running beside the earlier one, or has been a replica since its start. So it may never
                // have had the keys.
                _ => now + whole,
            }),
            // A server that does not tell its `run_id` may have restarted before each contact.
            (RestartGuard::Strict, None) if before.is_none() || identity.run_id.is_none() => {
                Some(identity.uptime.map_or(now + whole, since_start))
            }
            // The server started while the others voted, so it may have forgotten keys.
            (RestartGuard::Observed, None) if before.is_none() => {
                let uptime = identity.uptime?;
                (uptime.saturating_add(UPTIME_RESOLUTION) <= in_use).then(|| since_start(uptime))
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

    fn guarded(restart_guard: RestartGuard) -> Config {
        Config { restart_guard, ..config(3) }
    }

    fn server(run: &str, uptime_ms: u64) -> ServerIdentity {
        ServerIdentity { run_id: Some(run.into()), uptime: Some(ms(uptime_ms)), ..ServerIdentity::default() }
    }

    fn left(config: &Config, identity: &ServerIdentity, before: Option<(&ServerIdentity, Instant)>) -> Option<u128> {
        left_beside(config, identity, before, None)
    }

    fn left_beside(
        config: &Config,
        identity: &ServerIdentity,
        before: Option<(&ServerIdentity, Instant)>,
        quorum_since: Option<Instant>,
    ) -> Option<u128> {
        let in_use = quorum_since.map_or(Duration::ZERO, |since| NOW.saturating_duration_since(since));
        config
            .quarantined_until(NOW, identity, before, in_use)
            .map(|until| until.saturating_duration_since(NOW).as_millis())
    }

    #[test]
    fn a_quarantine_lasts_for_the_longest_ttl_a_round_the_drift_and_one_second() {
        let config = guarded(RestartGuard::Observed);
        assert_eq!(config.quarantine(), Duration::from_micros(61_000_000 + 612_000 + 50_000 + 1_000_000));
        assert_eq!(
            Config { fencing: true, ..config }.quarantine(),
            Duration::from_micros(61_000_000 + 612_000 + 50_000 + 4_000_000)
        );
    }

    #[test]
    fn a_quarantine_counts_from_the_servers_start() {
        let config = guarded(RestartGuard::Observed);
        let seen = Instant::from_nanos(NOW.as_nanos() - 9_000_000_000);
        let before = server("a", 500_000);
        assert_eq!(left(&config, &server("b", 4000), Some((&before, seen))), Some(58_662));
        assert_eq!(left(&config, &server("a", 509_000), Some((&before, seen))), None, "only the connection was lost");
        assert_eq!(left(&config, &server("b", 4000), None), None, "no server answered there before");
        assert_eq!(left(&guarded(RestartGuard::Off), &server("b", 4000), Some((&before, seen))), None);
    }

    #[test]
    fn the_quarantine_of_a_server_that_ran_beside_the_earlier_one_begins_now() {
        let config = guarded(RestartGuard::Observed);
        let seen = Instant::from_nanos(NOW.as_nanos() - 9_000_000_000);
        assert_eq!(left(&config, &server("b", 3_600_000), Some((&server("a", 1), seen))), Some(62_662));
        let silent = ServerIdentity { run_id: Some("b".into()), ..ServerIdentity::default() };
        assert_eq!(left(&config, &silent, Some((&server("a", 1), seen))), Some(62_662));
    }

    #[test]
    fn the_quarantine_of_a_server_that_was_a_replica_begins_now() {
        let config = guarded(RestartGuard::Observed);
        let seen = Instant::from_nanos(NOW.as_nanos() - 9_000_000_000);
        let promoted = |server: ServerIdentity, id: &str| ServerIdentity { promoted_replid: Some(id.into()), ..server };
        let (plain, once) = (server("a", 500_000), promoted(server("a", 500_000), "p"));
        assert_eq!(left(&config, &once, Some((&plain, seen))), Some(62_662));
        assert_eq!(left(&config, &once, Some((&once, seen))), None, "only the connection was lost");
        assert_eq!(
            left(&config, &promoted(plain.clone(), "q"), Some((&once, seen))),
            Some(62_662),
            "promoted once more"
        );
        assert_eq!(left(&config, &plain, Some((&once, seen))), None, "the server has forgotten that it was a replica");
        assert_eq!(left(&config, &once, None), None, "the time of the promotion is unknown");
        let restarted = promoted(server("b", 4000), "p");
        assert_eq!(left(&config, &restarted, Some((&plain, seen))), Some(62_662));
        assert_eq!(left(&guarded(RestartGuard::Off), &once, Some((&plain, seen))), None);
    }

    #[test]
    fn a_server_that_started_while_the_others_voted_is_quarantined_at_first_contact() {
        let config = guarded(RestartGuard::Observed);
        let since = Some(Instant::from_nanos(NOW.as_nanos() - 9_000_000_000));
        assert_eq!(left_beside(&config, &server("a", 4000), None, since), Some(58_662));
        assert_eq!(left_beside(&config, &server("a", 8000), None, since), Some(54_662));
        assert_eq!(
            left_beside(&config, &server("a", 9000), None, since),
            None,
            "the server may have started together with the others"
        );
        assert_eq!(left_beside(&config, &server("a", 0), None, None), None, "no quorum has voted yet");
        assert_eq!(
            left_beside(&config, &ServerIdentity::default(), None, since),
            None,
            "the server does not tell its uptime"
        );
        assert_eq!(left_beside(&config, &server("a", 4000), Some((&server("a", 1000), NOW)), since), None);
        assert_eq!(left_beside(&guarded(RestartGuard::Off), &server("a", 4000), None, since), None);
        assert_eq!(left_beside(&guarded(RestartGuard::Strict), &server("a", 4000), None, since), Some(58_662));
    }

    #[test]
    fn with_one_server_holders_have_a_second_to_bring_their_keys_back() {
        let config = guarded(RestartGuard::Reclaim);
        let before = server("a", 1);
        assert_eq!(left(&config, &server("b", 0), Some((&before, NOW))), Some(1000));
        assert_eq!(
            left(&config, &server("b", 3_600_000), Some((&before, NOW))),
            Some(1000),
            "another server took over"
        );
        assert_eq!(left(&config, &server("a", 5000), Some((&before, NOW))), None, "only the connection was lost");
    }

    #[test]
    fn a_server_that_may_just_have_lost_its_keys_casts_no_vote_for_a_second_after_the_first_contact() {
        let left = |guard, identity: &ServerIdentity, was_away| {
            let end = guarded(guard).reclaim_end_on_first_connect(NOW, identity, was_away);
            end.map(|end| end.saturating_duration_since(NOW))
        };
        let (new, old) = (server("a", 1000), server("a", 2000));
        let promoted = ServerIdentity { promoted_replid: Some("p".into()), ..old.clone() };
        for guard in [RestartGuard::Reclaim, RestartGuard::Observed, RestartGuard::Strict] {
            assert_eq!(left(guard, &new, false), Some(SECOND), "an uptime of one second may mean less");
            assert_eq!(left(guard, &old, false), None);
        }
        assert_eq!(left(RestartGuard::Off, &new, true), None);
        assert_eq!(left(RestartGuard::Reclaim, &old, true), Some(SECOND), "it was away when the process started");
        assert_eq!(left(RestartGuard::Reclaim, &promoted, false), Some(SECOND));
    }

    #[test]
    fn strict_quarantines_a_young_server_at_first_contact() {
        let config = guarded(RestartGuard::Strict);
        assert_eq!(left(&config, &server("a", 60_000), None), Some(2662));
        assert_eq!(left(&config, &server("a", 90_000), None), Some(0));
        assert_eq!(left(&config, &ServerIdentity::default(), None), Some(62_662));
        assert_eq!(left(&config, &ServerIdentity::default(), Some((&ServerIdentity::default(), NOW))), Some(62_662));
        assert_eq!(left(&config, &server("a", 1000), Some((&server("a", 1000), NOW))), None);
    }
}
