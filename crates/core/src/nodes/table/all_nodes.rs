//! Queries about the nodes as a whole.

use core::time::Duration;

use super::entry::NodeEntry;
use super::{NodeTable, Voter};
use crate::config::Config;
use crate::config::timing::MAX_HEDGE_DELAY;
use crate::nodes::mask::NodeMask;
use crate::nodes::role::{ConnectWait, Role};
use crate::nodes::round_rule::{Electorate, RoundRule};
use crate::nodes::status::WaitCause;
use crate::nodes::trust::Trust;
use crate::prelude::*;
use crate::time::Instant;

/// Servers that start within this time of each other are taken to be recovering from the same outage.
const FULL_RESTART_WINDOW: Duration = Duration::from_secs(10);

impl NodeTable {
    pub(crate) fn len(&self) -> usize {
        self.entries.len()
    }

    /// How many nodes are connected and vote.
    pub(crate) fn voter_count(&self) -> usize {
        (0..self.len()).filter(|node| self.error(*node).is_none() && !self.is_connecting(*node)).count()
    }

    /// The lagging nodes, provided that a quorum of the others is at least twice as fast. If all nodes are slow, there
    /// is nothing to gain from avoiding those that happen to have a request in flight.
    pub(crate) fn stragglers(&self) -> NodeMask {
        let is_fast = |node: &usize| self.is_granting(*node) && 2 * self.entries[*node].srtt <= MAX_HEDGE_DELAY;
        let has_fast_quorum =
            || (NodeMask::all(self.len()) - self.lagging).iter().filter(is_fast).count() >= self.quorum;

        if !self.lagging.is_empty() && has_fast_quorum() { self.lagging } else { NodeMask::default() }
    }

    /// The nodes that may have remote queues: those that vote and accept writes, since no other would let a waiter in,
    /// except for [stragglers](Self::stragglers).
    ///
    /// If they are no quorum, every voter is worth a try. Either nobody can get a lock, or a refusal has ended
    /// unnoticed, and a waiter needs the queues of a quorum to meet the waiters of other processes.
    pub(crate) fn queue_hosts(&self) -> NodeMask {
        let granting: NodeMask = (0..self.len()).filter(|node| self.is_granting(*node)).collect();
        if granting.len() >= self.quorum {
            return granting - self.stragglers();
        }
        (0..self.len()).filter(|node| self.error(*node).is_none()).collect()
    }

    pub(crate) fn young_voters(&self) -> NodeMask {
        (0..self.len()).filter(|node| self.role(*node) == Role::YoungVoter).collect()
    }

    /// The rule by which a round with this TTL can win if it begins `at` that time. `None` if it cannot.
    pub(crate) fn round_rule(&self, config: &Config, ttl: Duration, at: Instant) -> Option<RoundRule> {
        let old_enough = (0..self.len()).filter(|node| at >= self.trust(*node).outlasts_ttl_from(config, ttl));
        self.electorate(config, at).choose_rule(config, old_enough.collect())
    }

    /// The servers that can vote `at` that time, if the same nodes are reachable then and no record changes.
    pub(super) fn electorate(&self, config: &Config, at: Instant) -> Electorate {
        let mut trusted = NodeMask::default();
        let mut young = NodeMask::default();

        for (node, entry) in self.entries.iter().enumerate() {
            if !self.is_reachable(node) || entry.vetoes.end_after(at).is_some() {
                continue;
            }
            match entry.trust.at(at).state() {
                Trust::Mature | Trust::New => trusted.insert(node),
                Trust::Young => young.insert(node),
                Trust::Reclaiming | Trust::Probation => {}
            }
        }

        Electorate { trusted, young, have_started_together: !young.is_empty() && self.is_full_restart(config, at) }
    }

    /// Whether the servers of all nodes have started at about the same time, and so recently that their uptime explains
    /// their youth. That is not so if the nodes' addresses lead to other servers, which have long been running.
    pub(super) fn is_full_restart(&self, config: &Config, now: Instant) -> bool {
        let uptimes: Option<Vec<Duration>> = (0..self.len()).map(|node| self.uptime(node, now)).collect();
        let Some(uptimes) = uptimes else { return false };

        let shortest = uptimes.iter().copied().min().unwrap_or_default();
        let longest = uptimes.iter().copied().max().unwrap_or_default();
        longest - shortest < FULL_RESTART_WINDOW && shortest < config.quarantine()
    }

    /// The servers of the reachable nodes, as far as they report their `run_id` and their uptime. A young server is
    /// among them, because it counts for extensions even while it does not vote.
    pub(crate) fn voters(&self, now: Instant) -> impl Iterator<Item = Voter> {
        // A record that trusts a quorum casts doubt on the servers that it leaves out. That must not happen to a server
        // merely because it is the last to connect.
        let is_settled = self.has_attempted_all_connects();

        (0..self.len()).filter(|node| self.is_reachable(*node)).filter_map(move |node| {
            let (run_id_prefix, uptime) = self.run_and_uptime(node, now)?;
            Some(Voter { run_id_prefix, uptime, is_trusted: is_settled && self.trust(node).is_trusted() })
        })
    }

    /// Whether a quorum has been able to vote for this process at some time.
    pub(crate) fn has_had_quorum(&self) -> bool {
        self.has_had_quorum
    }

    /// The time after which a quorum has usually replied, which is the quorum-th shortest smoothed RTT.
    pub(crate) fn quorum_rtt(&self) -> Duration {
        let mut rtts: Vec<Duration> = self.entries.iter().map(|entry| entry.srtt).collect();
        rtts.sort_unstable();
        rtts[self.quorum - 1]
    }

    /// The shortest time in which the nodes that grant locks at present can form a quorum. Zero if that is unknown.
    pub(crate) fn quorum_min_rtt(&self) -> Duration {
        let min_rtts =
            || (0..self.len()).filter(|node| self.is_granting(*node)).filter_map(|node| self.entries[node].min_rtt);
        let suffices = |rtt: &Duration| min_rtts().filter(|other| other <= rtt).count() >= self.quorum;
        min_rtts().filter(suffices).min().unwrap_or_default()
    }

    /// When the next quarantine ends, and the table must be refreshed.
    pub(crate) fn next_quarantine_end(&self) -> Option<Instant> {
        self.next_quarantine_end
    }

    pub(crate) fn connect_wait(&self) -> ConnectWait {
        let may_be_reached = |node: &usize| self.is_reachable(*node) || self.is_connecting(*node);
        let is_reconnecting = |node: usize| self.is_connecting(node) && self.last_reported[node].is_some();

        if self.has_attempted_all_connects() || (0..self.len()).filter(may_be_reached).count() < self.quorum {
            ConnectWait::Over
        } else if self.voter_count() >= self.quorum {
            ConnectWait::LastNodes
        } else if (0..self.len()).any(is_reconnecting) {
            ConnectWait::Reconnect
        } else {
            ConnectWait::FirstQuorum
        }
    }

    /// Whether the attempt to connect has succeeded or failed for every node.
    pub(crate) fn has_attempted_all_connects(&self) -> bool {
        (0..self.len()).all(|node| !self.is_connecting(node))
    }

    /// Whether too few nodes vote, but the [briefly quarantined](Self::is_briefly_quarantined) nodes may complete a
    /// quorum. Calls wait for these nodes as they do for the first connection.
    pub(crate) fn is_quorum_briefly_quarantined(&self) -> bool {
        self.voter_count() < self.quorum
            && self.is_quorum_reachable()
            && (0..self.len()).any(|node| self.is_briefly_quarantined(node))
    }

    /// When the reclaim periods of newly reached servers end, if calls are waiting for that.
    pub(crate) fn brief_quarantine_end(&self, now: Instant) -> Option<Instant> {
        if !self.is_quorum_briefly_quarantined() {
            return None;
        }

        let quarantined = (0..self.len()).filter(|node| self.is_briefly_quarantined(*node));
        let mut ends: Vec<Instant> = quarantined.map(|node| self.entries[node].reclaim_end()).collect();
        ends.sort_unstable();
        ends.truncate(self.quorum - self.voter_count());
        ends.pop().filter(|end| *end > now)
    }

    /// When a round with this TTL can win again, if that only takes the servers to grow older.
    pub(crate) fn quorum_expected_at(&self, config: &Config, ttl: Duration, now: Instant) -> Option<Instant> {
        if self.round_rule(config, ttl, now).is_some() {
            return None;
        }

        let milestones = self.entries.iter().flat_map(|NodeEntry { trust, .. }| {
            [trust.reclaim_end(), trust.outlasts_ttl_from(config, ttl), trust.outlasts_ttl_from(config, config.max_ttl)]
        });
        milestones.filter(|at| *at > now && self.round_rule(config, ttl, *at).is_some()).min()
    }

    /// The setting on which [`Self::quorum_expected_at`] depends, if any. A reclaim period depends on none.
    pub(crate) fn wait_cause(&self, config: &Config, ttl: Duration, now: Instant) -> Option<WaitCause> {
        let at = self.quorum_expected_at(config, ttl, now)?;
        if self.quorum_expected_at(config, Duration::ZERO, now) != Some(at) {
            return Some(WaitCause::Ttl);
        }

        let matures_then = |NodeEntry { trust, .. }: &NodeEntry| {
            trust.outlasts_ttl_from(config, config.max_ttl) == at && trust.reclaim_end() < at
        };
        self.entries.iter().any(matures_then).then_some(WaitCause::MaxTtl)
    }

    /// Whether a quorum is reachable. Quarantined nodes count as reachable.
    pub(crate) fn is_quorum_reachable(&self) -> bool {
        (0..self.len()).filter(|node| self.is_reachable(*node)).count() >= self.quorum
    }
}
