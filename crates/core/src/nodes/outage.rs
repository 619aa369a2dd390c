//! Measures for how long too few nodes have been able to vote.
//!
//! A call may be willing to wait much longer for a holder than for nodes that cannot vote. All calls of an engine share
//! one clock for that, because a call may have spent the first part of an outage in a queue, where it could not notice.

use core::time::Duration;

use crate::nodes::mask::NodeMask;
use crate::nodes::round_rule::RoundRule;
use crate::time::Instant;

/// For how long a failed round is evidence of an outage. After this time, the nodes may have recovered unnoticed.
const EVIDENCE_MAX_AGE: Duration = Duration::from_secs(1);

/// A period without a quorum, as far as it has been observed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Outage {
    pub(crate) since: Instant,
    pub(crate) last_seen_at: Instant,
}

impl Outage {
    /// Whether the outage was seen so recently that it is taken to continue.
    pub(crate) fn continues_at(self, now: Instant) -> bool {
        now.saturating_duration_since(self.last_seen_at) <= EVIDENCE_MAX_AGE
    }
}

/// The engine's current outage, if there is one.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) enum OutageClock {
    #[default]
    Stopped,
    /// A quorum is reachable, but rounds fail because too many nodes are quarantined, time out or reply with errors.
    /// Only rounds can show whether that goes on.
    RoundsFail(Outage),
    /// Too few nodes have been reachable `since` then, which lasts until a connection says otherwise. Rounds may have
    /// begun to fail earlier.
    Unreachable { outage_since: Instant, since: Instant },
}

impl OutageClock {
    /// The attempts to connect have left too few nodes reachable.
    pub(crate) fn on_quorum_unreachable(&mut self, now: Instant) {
        *self = Self::Unreachable { outage_since: self.began_by(now), since: self.unreachable_since().unwrap_or(now) };
    }

    /// Enough nodes are reachable. If they were not before, the outage continues unless they also `can_vote`.
    pub(crate) fn on_quorum_reachable(&mut self, now: Instant, can_vote: bool) {
        if let Self::Unreachable { outage_since: since, .. } = *self {
            *self = if can_vote { Self::Stopped } else { Self::RoundsFail(Outage { since, last_seen_at: now }) };
        }
    }

    /// Too few nodes have voted in a round that began at `sent_at`. Returns the outage that the round belongs to.
    pub(crate) fn on_round_without_quorum(&mut self, sent_at: Instant, now: Instant) -> Outage {
        let outage = Outage { since: self.began_by(sent_at), last_seen_at: now };
        if !matches!(self, Self::Unreachable { .. }) {
            *self = Self::RoundsFail(outage);
        }
        outage
    }

    /// A quorum has voted in a round, whether for or against the lock.
    pub(crate) fn on_round_with_quorum(&mut self) {
        if let Self::RoundsFail(_) = self {
            *self = Self::Stopped;
        }
    }

    /// Since when too few nodes have been reachable. Unlike failed rounds, that is certain to concern every call.
    pub(crate) fn unreachable_since(self) -> Option<Instant> {
        if let Self::Unreachable { since, .. } = self { Some(since) } else { None }
    }

    /// The beginning of the outage that is seen at `seen_at`.
    fn began_by(self, seen_at: Instant) -> Instant {
        match self {
            Self::Unreachable { outage_since, .. } => outage_since.min(seen_at),
            Self::RoundsFail(outage) if outage.continues_at(seen_at) => outage.since,
            Self::RoundsFail(_) | Self::Stopped => seen_at,
        }
    }
}

/// A round in which too few nodes have voted within its `timeout`.
#[derive(Clone, Copy, Debug)]
pub(crate) struct TimedOutRound {
    pub(crate) timeout: Duration,
    pub(crate) late_nodes: NodeMask,
    pub(crate) rule: RoundRule,
    pub(crate) outage: Outage,
}

/// The round with the longest timeout among those that have timed out lately. It is forgotten when a quorum votes, or
/// when no further round confirms it.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct RecentTimeout(Option<TimedOutRound>);

impl RecentTimeout {
    pub(crate) fn record(&mut self, round: TimedOutRound) {
        let known = self.find(Duration::ZERO, round.outage.last_seen_at);
        if known.is_none_or(|known| known.timeout <= round.timeout) {
            self.0 = Some(round);
        }
    }

    /// The round, if it suggests that one with this `timeout` would time out as well.
    pub(crate) fn find(self, timeout: Duration, now: Instant) -> Option<TimedOutRound> {
        // The next round may still be in flight.
        let is_recent = |round: &TimedOutRound| now <= round.outage.last_seen_at + round.timeout + EVIDENCE_MAX_AGE;
        self.0.filter(is_recent).filter(|round| round.timeout >= timeout)
    }
}

impl core::hash::Hash for RecentTimeout {
    /// For the model checker. Only calls that wait for admission read this, and a model has too few calls for that.
    fn hash<H: core::hash::Hasher>(&self, _: &mut H) {}
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(ms: u64) -> Instant {
        Instant::from_nanos(ms * 1_000_000)
    }

    fn fail_round(clock: &mut OutageClock, ms: u64) -> Instant {
        clock.on_round_without_quorum(at(ms), at(ms)).since
    }

    #[test]
    fn an_outage_continues_from_timeouts_through_lost_connections_to_a_quarantine() {
        let mut clock = OutageClock::default();
        fail_round(&mut clock, 100);
        clock.on_quorum_unreachable(at(500));
        assert_eq!(clock.unreachable_since(), Some(at(500)));

        clock.on_quorum_reachable(at(9000), false);
        assert_eq!(clock.unreachable_since(), None);
        assert_eq!(fail_round(&mut clock, 9500), at(100));
    }

    #[test]
    fn a_new_outage_begins_after_a_quorum_has_voted_or_reconnected_or_after_a_second_without_evidence() {
        let mut clock = OutageClock::default();
        fail_round(&mut clock, 100);
        clock.on_round_with_quorum();
        assert_eq!(fail_round(&mut clock, 200), at(200));

        clock.on_quorum_unreachable(at(300));
        clock.on_quorum_reachable(at(400), true);
        assert_eq!(fail_round(&mut clock, 500), at(500));
        assert_eq!(fail_round(&mut clock, 1501), at(1501));
    }
}
