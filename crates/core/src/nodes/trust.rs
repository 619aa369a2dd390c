//! The restart guard: how far this process trusts a server that may have forgotten keys.
//!
//! Suppose that a lock is on nodes A and B, and B restarts without its data. B and C could then grant the same lock to
//! a second holder. Redlock's remedy is a *delayed restart*, in which the operator keeps the server down for longer
//! than any TTL. Our *quarantine* has the same effect, but is enforced by the clients, and the node stays usable for
//! repairing, extending and releasing the locks that are already held.
//!
//! The guard rests on a server's *age*, which is normally its uptime. It does not matter why a server is young, so
//! processes that have seen different things still come to the same result. A young server begins with a short *reclaim
//! period*, like the grace period of NFS, in which holders restore their keys. After that it may vote in
//! [rounds that need more than a quorum](super::round_rule), until it is old enough to be trusted.
//!
//! `docs/ARCHITECTURE.md` has the table of transitions.

use core::time::Duration;

use crate::config::timing::MAX_ROUND_DURATION;
use crate::config::{Config, RestartGuard};
use crate::error::NodeError;
use crate::fencing::MAX_TOKEN_SKEW_US;
use crate::nodes::identity::ServerIdentity;
use crate::time::Instant;

/// Redis reports its uptime in whole seconds.
const UPTIME_RESOLUTION: Duration = Duration::from_secs(1);
/// Token ranges that were recorded further apart than this are in order, even if a node has lost its fence.
const FENCE_SKEW_MARGIN: Duration = Duration::from_micros(3 * MAX_TOKEN_SKEW_US);
/// The time that holders get to restore their keys after a restart. It covers at least four attempts to reconnect.
const RECLAIM_PERIOD: Duration = Duration::from_secs(1);
/// How long a holder waits for a stale key to disappear, counted from its own first connection to the new server.
///
/// The holder must have given up before anybody else is granted the key, and another process may have begun its
/// [`RECLAIM_PERIOD`] a quarter of a second earlier.
const STALE_KEY_WAIT: Duration = Duration::from_millis(700);

const _: () = assert!(STALE_KEY_WAIT.as_millis() + 250 < RECLAIM_PERIOD.as_millis());

impl Config {
    /// The length of a full quarantine: for this long after its start, a server may lack locks that are still valid.
    pub fn quarantine(&self) -> Duration {
        self.quarantine_for(self.max_ttl)
    }

    /// For this long after its start, a server may lack valid locks with this TTL.
    fn quarantine_for(&self, ttl: Duration) -> Duration {
        let fence_margin = if self.fencing { FENCE_SKEW_MARGIN } else { Duration::ZERO };
        let key_lifetime = self.max_key_lifetime(ttl + MAX_ROUND_DURATION);
        key_lifetime + fence_margin + UPTIME_RESOLUTION
    }

    /// For how long a server casts no vote after this process has seen it change.
    pub(super) fn reclaim_period_after_change(&self) -> Duration {
        self.extension_delay() + RECLAIM_PERIOD
    }

    /// For how long a server that has just restarted does not count for extensions.
    ///
    /// By then, every round in which the server voted before its restart has ended. There is no need to wait if a
    /// quorum is all nodes, because no other process can have completed a round while this process held the lock.
    fn extension_delay(&self) -> Duration {
        if self.quorum == self.node_count {
            return Duration::ZERO;
        }
        MAX_ROUND_DURATION + self.drift(MAX_ROUND_DURATION)
    }
}

/// What a server's vote counts for. In every state, it repairs, extends and releases held locks.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Trust {
    /// Holders are restoring their keys, so the server casts no vote.
    Reclaiming,
    /// The server casts no vote while the [membership records](crate::membership::probation) are being read, which may
    /// show that it is new. This takes a round trip.
    Probation,
    /// The server may lack locks that are still valid, so it only votes in rounds that need more than a quorum.
    Young,
    /// The server is young, but the records show that it has forgotten no lock. Its vote counts in full.
    New,
    /// Every lock that the server may have forgotten has expired. Its vote counts in full.
    Mature,
}

/// How a process comes to judge a server.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Encounter {
    /// The process has not identified a server at the node before, possibly because the node `was_down`.
    First { was_down: bool },
    /// The server has restarted, or has been promoted or replaced, since the node's last reply `silent_for` ago.
    Changed { silent_for: Duration },
}

/// The [`Trust`] in the current server of one node, and the instants at which it changes.
#[derive(Clone, Copy, Debug, Hash)]
pub(crate) struct ServerTrust {
    state: Trust,
    /// When this process reached the server, if holders then had to restore their keys.
    reached_at: Option<Instant>,
    reclaim_end: Instant,
    matures_at: Instant,
    /// This process has seen another server at the node's address before.
    has_changed: bool,
    /// Only its uptime speaks against the server, so the records may show that it is new.
    may_be_new: bool,
}

impl ServerTrust {
    /// A server that nothing speaks against.
    pub(crate) const MATURE: Self = Self {
        state: Trust::Mature,
        reached_at: None,
        reclaim_end: Instant::ZERO,
        matures_at: Instant::ZERO,
        has_changed: false,
        may_be_new: false,
    };

    /// Judges a server that this process has just reached.
    pub(crate) fn new(config: &Config, now: Instant, identity: &ServerIdentity, encounter: Encounter) -> Self {
        match (config.restart_guard, encounter) {
            (RestartGuard::Off, _) => Self::MATURE,
            (_, Encounter::First { was_down }) => Self::on_first_connection(config, now, identity, was_down),
            (_, Encounter::Changed { silent_for }) => Self::on_change(config, now, identity, silent_for),
        }
    }

    fn on_first_connection(config: &Config, now: Instant, identity: &ServerIdentity, was_down: bool) -> Self {
        let guard = config.restart_guard;

        // A server does not report when it was promoted, or since when it has been at its address.
        let is_suspect = match guard {
            _ if identity.has_implausible_uptime => true,
            RestartGuard::Reclaim => was_down || identity.promoted_replid.is_some(),
            RestartGuard::Strict => identity.uptime.is_none(),
            RestartGuard::Observed | RestartGuard::Off => false,
        };
        let age = if is_suspect { Some(Duration::ZERO) } else { identity.uptime };
        let Some(age) = age.filter(|age| *age < config.quarantine()) else { return Self::MATURE };

        let trust = Self::reclaiming(config, now, age, RECLAIM_PERIOD);
        match guard {
            RestartGuard::Strict => Self { state: Trust::Young, ..trust },
            _ => Self { may_be_new: !is_suspect, ..trust },
        }
    }

    fn on_change(config: &Config, now: Instant, identity: &ServerIdentity, silent_for: Duration) -> Self {
        // If the server has been a replica, or ran beside the previous one, its uptime says nothing about which keys it
        // lacks. Its age then counts from now.
        let has_restarted = |uptime: &Duration| *uptime <= silent_for && identity.promoted_replid.is_none();
        let age = identity.uptime.filter(has_restarted).unwrap_or(Duration::ZERO);

        let trust = Self::reclaiming(config, now, age, config.reclaim_period_after_change());
        Self { has_changed: true, ..trust }.at(now)
    }

    fn reclaiming(config: &Config, now: Instant, age: Duration, reclaim_period: Duration) -> Self {
        let reclaim_end = now + reclaim_period;
        let matures_at = match config.restart_guard {
            RestartGuard::Reclaim => reclaim_end,
            _ => now + config.quarantine().saturating_sub(age),
        };
        Self { state: Trust::Reclaiming, reached_at: Some(now), reclaim_end, matures_at, ..Self::MATURE }
    }

    /// The trust at a later time, if nothing else happens until then.
    pub(crate) fn at(self, now: Instant) -> Self {
        let state = match self.state {
            _ if now >= self.matures_at => Trust::Mature,
            Trust::Reclaiming if now >= self.reclaim_end && self.may_be_new => Trust::Probation,
            Trust::Reclaiming if now >= self.reclaim_end => Trust::Young,
            state => state,
        };
        Self { state, ..self }
    }

    /// When the passing of time next changes what the server's vote counts for.
    pub(crate) fn next_change_at(&self) -> Option<Instant> {
        match self.state {
            Trust::Reclaiming => Some(self.reclaim_end.min(self.matures_at)),
            Trust::Probation | Trust::Young => Some(self.matures_at),
            Trust::New | Trust::Mature => None,
        }
    }

    /// Whether the membership records decide if the server is [`Trust::New`].
    pub(crate) fn may_be_new(&self) -> bool {
        self.may_be_new && self.state != Trust::Mature
    }

    /// The records show that the server has forgotten no lock.
    pub(crate) fn on_found_new(&mut self) {
        debug_assert!(self.may_be_new(), "records cannot overrule what this process has seen");
        self.state = Trust::New;
    }

    /// The records do not show that the server is new, or no longer do.
    pub(crate) fn on_found_suspect(&mut self, now: Instant) {
        self.state = if now < self.reclaim_end { Trust::Reclaiming } else { Trust::Young };
    }

    /// Whether the reclaim period is over that began when this process saw the server change.
    pub(crate) fn is_young_after_change(&self) -> bool {
        self.has_changed && self.state == Trust::Young
    }

    /// All servers have restarted together. A process that starts now would judge them by their records, so this one
    /// does too. Otherwise it would need every node for a minute, while the other can spare one.
    pub(crate) fn on_full_restart(&mut self) {
        self.has_changed = false;
        self.may_be_new = true;
    }

    /// The process begins to use another key prefix, under which the server may have forgotten locks after all.
    pub(crate) fn on_new_prefix(&mut self, now: Instant) {
        if self.state == Trust::New {
            *self = Self { state: Trust::Reclaiming, ..*self }.at(now);
        }
    }
}

// Queries.

impl ServerTrust {
    pub(crate) fn state(&self) -> Trust {
        self.state
    }

    /// Whether the server's vote counts in full.
    pub(crate) fn is_trusted(&self) -> bool {
        matches!(self.state, Trust::New | Trust::Mature)
    }

    /// Whether this process has only just reached the server, and will know in a moment what its vote counts for.
    pub(crate) fn is_undecided(&self) -> bool {
        !self.has_changed && matches!(self.state, Trust::Reclaiming | Trust::Probation)
    }

    pub(crate) fn reclaim_end(&self) -> Instant {
        self.reclaim_end
    }

    /// From when the server has forgotten no valid lock with this TTL.
    pub(crate) fn outlasts_ttl_from(&self, config: &Config, ttl: Duration) -> Instant {
        self.matures_at - config.quarantine().saturating_sub(config.quarantine_for(ttl))
    }

    /// Whether the server counts for an extension that is sent now. Shortly after a restart, another process may still
    /// count a vote that the server cast before.
    pub(crate) fn counts_for_extensions(&self, config: &Config, now: Instant) -> bool {
        self.is_trusted() || self.reached_at.is_none_or(|at| now >= at + config.extension_delay())
    }

    /// Until when holders keep trying to restore their keys, even if stale keys are in the way. `None` if the server
    /// has lost no keys that this process knows of.
    pub(crate) fn stale_key_wait_end(&self) -> Option<Instant> {
        self.reached_at.map(|at| at + STALE_KEY_WAIT)
    }

    /// Why the server's vote does not count in full, unless it does.
    pub(crate) fn error(&self, now: Instant) -> Option<NodeError> {
        let remaining = self.matures_at.saturating_duration_since(now);
        (!self.is_trusted()).then(|| NodeError::quarantined(self.has_changed, remaining))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::fixture::{config, ms};

    const NOW: Instant = Instant::from_nanos(1_000_000_000_000);
    const QUARANTINE_MS: u128 = 62_662;

    const FIRST: Encounter = Encounter::First { was_down: false };
    const AFTER_OUTAGE: Encounter = Encounter::First { was_down: true };
    const CHANGED: Encounter = Encounter::Changed { silent_for: ms(9000) };

    fn config_with(restart_guard: RestartGuard) -> Config {
        Config { restart_guard, ..config(3) }
    }

    fn server(uptime_ms: u64) -> ServerIdentity {
        ServerIdentity { run_id: Some("a".into()), uptime: Some(ms(uptime_ms)), ..ServerIdentity::default() }
    }

    fn promoted(uptime_ms: u64) -> ServerIdentity {
        ServerIdentity { promoted_replid: Some("p".into()), ..server(uptime_ms) }
    }

    fn judge(guard: RestartGuard, identity: &ServerIdentity, encounter: Encounter) -> ServerTrust {
        ServerTrust::new(&config_with(guard), NOW, identity, encounter)
    }

    /// In how many milliseconds the server is mature.
    fn matures_in(guard: RestartGuard, identity: &ServerIdentity, encounter: Encounter) -> u128 {
        judge(guard, identity, encounter).matures_at.saturating_duration_since(NOW).as_millis()
    }

    /// The states of the server at these times after the encounter.
    fn states<const N: usize>(trust: ServerTrust, times_ms: [u64; N]) -> [Trust; N] {
        times_ms.map(|time| trust.at(NOW + ms(time)).state())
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
    fn the_age_of_a_restarted_server_is_its_uptime() {
        for guard in [RestartGuard::Observed, RestartGuard::Strict] {
            assert_eq!(matures_in(guard, &server(4000), CHANGED), QUARANTINE_MS - 4000);
            assert_eq!(matures_in(guard, &server(4000), FIRST), QUARANTINE_MS - 4000);
            assert!(judge(guard, &server(63_000), FIRST).is_trusted());
        }
    }

    #[test]
    fn a_server_that_restarted_long_ago_during_a_silence_is_mature_at_once() {
        let after_pause = Encounter::Changed { silent_for: ms(600_000) };
        assert!(judge(RestartGuard::Observed, &server(63_000), after_pause).is_trusted());
    }

    #[test]
    fn the_age_of_a_server_that_was_a_replica_or_ran_beside_the_earlier_one_counts_from_now() {
        let without_uptime = ServerIdentity { uptime: None, ..server(0) };
        for identity in [server(3_600_000), without_uptime, promoted(4000), promoted(500_000)] {
            assert_eq!(matures_in(RestartGuard::Observed, &identity, CHANGED), QUARANTINE_MS, "{identity:?}");
        }
        assert!(judge(RestartGuard::Observed, &promoted(500_000), FIRST).is_trusted(), "nobody knows when that was");
    }

    #[test]
    fn a_changed_server_reclaims_for_two_seconds_and_is_then_young() {
        let trust = judge(RestartGuard::Observed, &server(0), CHANGED);
        assert_eq!(
            states(trust, [2011, 2012, 62_661, 62_662]),
            [Trust::Reclaiming, Trust::Young, Trust::Young, Trust::Mature]
        );
        assert!(!trust.may_be_new());
    }

    #[test]
    fn a_young_server_reclaims_for_a_second_after_the_first_connection_and_is_then_on_probation() {
        for uptime_ms in [0, 30_000] {
            let trust = judge(RestartGuard::Observed, &server(uptime_ms), FIRST);
            assert_eq!(states(trust, [999, 1000]), [Trust::Reclaiming, Trust::Probation]);
        }
    }

    #[test]
    fn a_new_server_is_judged_again_for_a_new_key_prefix_until_it_is_mature() {
        for (time_ms, expected) in [(500, Trust::Reclaiming), (5000, Trust::Probation), (63_000, Trust::Mature)] {
            let mut trust = judge(RestartGuard::Observed, &server(0), FIRST);
            trust.on_found_new();
            trust.on_new_prefix(NOW + ms(time_ms));
            assert_eq!(trust.state(), expected);
        }
    }

    #[test]
    fn with_the_reclaim_guard_a_server_that_may_have_lost_keys_is_mature_after_its_reclaim_period() {
        let old = server(3_600_000);
        for (identity, encounter) in [(&server(3000), FIRST), (&promoted(3_600_000), FIRST), (&old, AFTER_OUTAGE)] {
            assert_eq!(matures_in(RestartGuard::Reclaim, identity, encounter), 1000, "{identity:?}");
        }
        assert!(judge(RestartGuard::Reclaim, &old, FIRST).is_trusted());

        let trust = ServerTrust::new(&Config::new(1), NOW, &old, CHANGED);
        assert_eq!(states(trust, [999, 1000]), [Trust::Reclaiming, Trust::Mature]);
    }

    #[test]
    fn the_strict_guard_distrusts_a_server_that_hides_its_uptime_and_ignores_the_records() {
        assert_eq!(matures_in(RestartGuard::Strict, &ServerIdentity::default(), FIRST), QUARANTINE_MS);
        assert!(judge(RestartGuard::Observed, &ServerIdentity::default(), FIRST).is_trusted());
        assert!(!judge(RestartGuard::Strict, &server(0), FIRST).may_be_new());
    }

    #[test]
    fn without_a_guard_every_server_is_trusted() {
        for encounter in [FIRST, AFTER_OUTAGE, CHANGED] {
            assert!(judge(RestartGuard::Off, &promoted(0), encounter).is_trusted());
        }
    }

    #[test]
    fn a_server_outlasts_a_short_ttl_long_before_it_is_mature() {
        let config = config_with(RestartGuard::Observed);
        let trust = judge(RestartGuard::Observed, &server(1000), CHANGED);
        assert_eq!(trust.outlasts_ttl_from(&config, ms(5000)), NOW + ms(7112 - 1000));
    }
}
