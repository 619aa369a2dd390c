//! The nodes: which of them vote, and since when their promises count.

use alloc::collections::VecDeque;
use alloc::sync::Arc;
use core::time::Duration;

use crate::config::Config;
use crate::error::{NodeError, NodeErrorKind};
use crate::nodes::identity::ServerIdentity;
use crate::nodes::quarantine::{STALE_KEY_WAIT, UPTIME_RESOLUTION};
use crate::nodes::status::{NodeChange, NodeState, NodeStatus};
use crate::prelude::*;
use crate::time::{Instant, earliest};

#[derive(Clone, Debug, Hash)]
struct NodeEntry {
    status: NodeStatus,
    /// Kept after a disconnect, since the same server may come back.
    identity: Option<ServerIdentity>,
    /// When the server last told its uptime.
    identified_at: Option<Instant>,
    /// When the server was last known to be connected.
    last_connected_at: Option<Instant>,
    /// The node casts no vote before that.
    quarantine_end: Option<Instant>,
    /// Since then its promise to keep a key counts, even in quarantine. Until then, another client may still count a vote from before
    /// the restart.
    extends_from: Instant,
    /// After a restart or promotion, holders keep trying to restore their keys until then, even if other ids are in the way.
    restore_end: Option<Instant>,
    /// Sentinel is promoting a replica of this server. Until then at most, the node is asked for no new locks.
    failover_end: Option<Instant>,
    /// This process has noticed that the server restarted. Another server that ran beside the earlier one does not count.
    has_restarted: bool,
    /// At the first contact, the server may have lost its keys just before. Holders bring them back until then.
    reclaim_end: Option<Instant>,
    /// The server was young at the first contact, and casts no vote before that, unless the records vouch for it. See [`crate::membership::probation`].
    probation_end: Option<Instant>,
    /// Only records that were asked for from then on can show that the server has forgotten nothing.
    evidence_from: Instant,
    /// The records are still being read, so clients are not told of the probation yet.
    is_under_review: bool,
    /// Until then a later version may lock there, and this one takes no new locks.
    version_barrier_until: Option<Instant>,
    /// Why the node does not vote; `None` if it does.
    fault: Option<NodeError>,
    /// How long it takes to answer. Zero before the first answer.
    srtt: Duration,
}

impl NodeEntry {
    fn votes_from(&self) -> Option<Instant> {
        self.quarantine_end.max(self.probation_end)
    }
}

/// Whether a period with this end is still running. `None` stands for a period that never began, or was cut short.
fn is_running(end: Option<Instant>, now: Instant) -> bool {
    end.is_some_and(|end| now < end)
}

#[derive(Clone, Debug)]
pub(crate) struct NodeTable {
    list: Vec<NodeEntry>,
    pub(crate) quorum: usize,
    /// When the next quarantine ends.
    next: Option<Instant>,
    /// When a quorum first voted.
    quorum_since: Option<Instant>,
    /// When each node last answered. A connection may have been dead for long before this process finds that out.
    heard_at: Vec<Option<Instant>>,
    // The remaining fields serve reports only. No vote depends on them.
    /// Since when no quorum can be reached. `None` if one can.
    no_quorum_since: Option<Instant>,
    /// Why each server refused the last lock that it was asked for. It is asked all the same, so its next vote ends this.
    refusals: Vec<Option<NodeError>>,
    /// The state of each node that the clients were last told. `None` before the first report.
    last_reported: Vec<Option<NodeState>>,
}

impl core::hash::Hash for NodeTable {
    /// Without what is only told, and without `heard_at`, which would make nearly all states differ.
    fn hash<H: core::hash::Hasher>(&self, state: &mut H) {
        (&self.list, self.next, self.quorum_since, self.no_quorum_since).hash(state);
    }
}

/// A server whose vote counts for this process.
#[derive(Clone, Copy, Debug, Hash)]
pub(crate) struct Voter {
    /// The first eight digits of its `run_id`.
    pub(crate) run_id_prefix: u32,
    pub(crate) uptime: Duration,
}

/// The latest round trip counts as one part in this many.
const SRTT_WEIGHT: u32 = 8;
/// After an outage, servers start within this time of each other.
const FULL_RESTART_WINDOW: Duration = Duration::from_secs(10);
/// Sentinel notices a promotion after about a second. If the replica hangs, it waits for three minutes, while the primary works.
const FAILOVER_PAUSE: Duration = Duration::from_secs(5);
/// No server that answers sooner is far away, however near the others are.
const SLOW_RTT_MIN: Duration = Duration::from_millis(10);

impl NodeTable {
    pub(crate) fn new(nodes: usize, quorum: usize) -> Self {
        let node = || NodeEntry {
            status: NodeStatus::Connecting,
            identity: None,
            identified_at: None,
            last_connected_at: None,
            quarantine_end: None,
            extends_from: Instant::ZERO,
            restore_end: None,
            failover_end: None,
            has_restarted: false,
            reclaim_end: None,
            probation_end: None,
            evidence_from: Instant::ZERO,
            is_under_review: false,
            version_barrier_until: None,
            fault: Some(NodeError::new(NodeErrorKind::Connect, "still connecting")),
            srtt: Duration::ZERO,
        };
        Self {
            list: (0..nodes).map(|_| node()).collect(),
            quorum,
            next: None,
            quorum_since: None,
            heard_at: vec![None; nodes],
            no_quorum_since: None,
            refusals: vec![None; nodes],
            last_reported: vec![None; nodes],
        }
    }

    pub(crate) fn len(&self) -> usize {
        self.list.len()
    }

    pub(crate) fn error(&self, node: usize) -> Option<&NodeError> {
        self.list[node].fault.as_ref()
    }

    /// Whether this process is connecting, and calls wait for the result.
    pub(crate) fn is_connecting(&self, node: usize) -> bool {
        self.list[node].status == NodeStatus::Connecting
    }

    pub(crate) fn status(&self, node: usize) -> &NodeStatus {
        &self.list[node].status
    }

    /// How many nodes vote.
    pub(crate) fn voter_count(&self) -> usize {
        self.list.iter().filter(|node| node.fault.is_none() && node.status != NodeStatus::Connecting).count()
    }

    /// For how long a quorum has voted for this process. `None` before the first time.
    pub(crate) fn quorum_age(&self, now: Instant) -> Option<Duration> {
        self.quorum_since.map(|since| now.saturating_duration_since(since))
    }

    /// What the server has said about itself, with its present uptime.
    pub(crate) fn identity(&self, node: usize, now: Instant) -> Option<ServerIdentity> {
        let NodeEntry { identity, identified_at, .. } = &self.list[node];
        let identity = identity.clone()?;
        let elapsed = now.saturating_duration_since((*identified_at)?);
        let uptime = identity.uptime.map(|uptime| uptime.saturating_add(elapsed));
        Some(ServerIdentity { uptime, ..identity })
    }

    /// See [`ServerIdentity::incarnation`].
    pub(crate) fn incarnation(&self, node: usize) -> Option<Arc<str>> {
        self.list[node].identity.as_ref()?.incarnation()
    }

    /// Takes the new status of one node. `in_use` is for how long processes have been able to lock, as far as nodes have
    /// said. Returns what changed, also for other nodes that turn out to be the same server.
    pub(crate) fn update(
        &mut self,
        config: &Config,
        now: Instant,
        node: usize,
        status: NodeStatus,
        in_use: Duration,
    ) -> Vec<NodeChange> {
        let in_use = in_use.max(self.quorum_age(now).unwrap_or_default());
        let had_promised_elsewhere = self.duplicate_of(node).is_some_and(|first| !self.is_connected(first));
        let record = &mut self.list[node];
        match &status {
            NodeStatus::Up(identity) => {
                let last_connected_at = record.last_connected_at.unwrap_or(Instant::ZERO);
                let before = record.identity.as_ref().map(|before| (before, last_connected_at));
                let was_away = matches!(record.status, NodeStatus::Down(_));
                let reclaim_end =
                    config.reclaim_end_on_first_connect(now, identity, was_away).filter(|_| before.is_none());
                if let Some(end) = config.quarantined_until(now, identity, before, in_use).max(reclaim_end) {
                    record.quarantine_end = record.quarantine_end.max(Some(end));
                    // If the quarantine is over already, so is every round from before the restart.
                    record.extends_from = if end > now { config.extends_from(now) } else { now };
                    record.restore_end = Some(now + STALE_KEY_WAIT);
                    let away =
                        before.and(self.heard_at[node]).map(|at| now.saturating_duration_since(at) + UPTIME_RESOLUTION);
                    record.has_restarted = identity.promoted_replid.is_none()
                        && identity.uptime.zip(away).is_some_and(|(uptime, away)| uptime <= away);
                }
                if before.is_some_and(|(before, _)| identity.is_other_than(before)) {
                    record.probation_end = None;
                } else if let Some(end) = config.probation_end(now, identity).filter(|_| before.is_none()) {
                    record.probation_end = Some(end);
                    record.evidence_from = reclaim_end.unwrap_or(now);
                    record.is_under_review = true;
                    record.extends_from = config.extends_from(now);
                }
                record.reclaim_end = reclaim_end.filter(|at| !is_running(record.quarantine_end, *at));
                // A server with two addresses has restarted. Its promises under the first one still count, so it must not promise the
                // same once more.
                if had_promised_elsewhere && before.is_some_and(|(before, _)| identity.is_other_than(before)) {
                    let end = now + config.quarantine();
                    record.quarantine_end = Some(end);
                    record.extends_from = end;
                }
                if identity.run_id.is_some() || record.identity.is_none() {
                    record.identity = Some(identity.clone());
                    record.identified_at = Some(now);
                }
                record.failover_end = None;
                self.heard_at[node] = Some(now);
            }
            NodeStatus::Down(_) | NodeStatus::Connecting
                if matches!(record.status, NodeStatus::Up(_) | NodeStatus::Recovered) =>
            {
                record.last_connected_at = Some(now);
            }
            // After a silence, the same server votes, or goes on with its quarantine, as before.
            NodeStatus::Down(_) | NodeStatus::Connecting | NodeStatus::Recovered => {}
        }
        record.status = status;
        if self.have_restarted_together(now)
            && let Some(end) = config.reclaim_end_after_full_restart(now)
        {
            for node in &mut self.list {
                node.quarantine_end = node.quarantine_end.map(|own| own.min(end.max(node.extends_from)));
            }
        }
        self.refresh_all(now)
    }

    /// Whether all nodes have restarted within some seconds. A node that has run for longer may remember a lock whose holder comes back
    /// late.
    fn have_restarted_together(&self, now: Instant) -> bool {
        let is_in_quarantine = |node: &NodeEntry| node.has_restarted && is_running(node.quarantine_end, now);
        if !self.list.iter().all(is_in_quarantine) {
            return false;
        }

        let uptimes = (0..self.list.len()).filter_map(|node| self.identity(node, now)?.uptime);
        let (youngest, oldest) = (uptimes.clone().min().unwrap_or_default(), uptimes.max().unwrap_or_default());
        oldest - youngest < FULL_RESTART_WINDOW
    }

    pub(crate) fn note_reply(&mut self, node: usize, now: Instant) {
        self.heard_at[node] = Some(now);
    }

    /// Other processes have been able to lock for this long. So a node that started later may have forgotten locks.
    pub(crate) fn check_uptimes(&mut self, config: &Config, now: Instant, in_use: Duration) -> Vec<NodeChange> {
        for node in 0..self.list.len() {
            // Without its uptime, the start of a node is unknown. A quarantine after a noticed restart has counted from there.
            let is_open = self.is_connected(node) && !self.list[node].has_restarted;
            let known = self.identity(node, now).filter(|identity| is_open && identity.uptime.is_some());
            let Some(identity) = known else { continue };
            // A quarantine that is over must not interrupt renewals each time the records are read.
            if let Some(end) = config.quarantined_until(now, &identity, None, in_use).filter(|end| *end > now) {
                let record = &mut self.list[node];
                if !is_running(record.quarantine_end, now) {
                    record.extends_from = config.extends_from(now);
                }
                record.quarantine_end = record.quarantine_end.max(Some(end));
            }
        }
        self.refresh_all(now)
    }

    pub(crate) fn is_on_probation(&self, node: usize, now: Instant) -> bool {
        is_running(self.list[node].probation_end, now)
    }

    pub(crate) fn evidence_from(&self, node: usize) -> Instant {
        self.list[node].evidence_from
    }

    pub(crate) fn has_probation(&self, now: Instant) -> bool {
        (0..self.list.len()).any(|node| self.is_on_probation(node, now))
    }

    /// The records show that the server has not forgotten any lock. The next call refreshes the node.
    pub(crate) fn pass_probation(&mut self, node: usize, now: Instant) {
        let record = &mut self.list[node];
        record.probation_end = None;
        if !is_running(record.quarantine_end, now) {
            record.extends_from = record.extends_from.min(now);
        }
    }

    /// The records that can be read do not vouch for the server, so calls stop waiting for that.
    pub(crate) fn confirm_probation(&mut self, node: usize) {
        self.list[node].is_under_review = false;
    }

    /// A later version may lock on the node for this long. The next call refreshes the node.
    pub(crate) fn set_version_barrier(&mut self, node: usize, until: Instant) {
        self.list[node].version_barrier_until = Some(until);
    }

    /// Sentinel has selected a replica to replace the node's server, or has given that up. The replica stops replicating at once,
    /// so it would know nothing of the locks that the server grants from now on. Held locks are still renewed and released.
    pub(crate) fn note_failover(&mut self, node: usize, now: Instant, is_pending: bool) -> Vec<NodeChange> {
        self.list[node].failover_end = is_pending.then(|| now + FAILOVER_PAUSE);
        self.refresh_all(now)
    }

    pub(crate) fn restore_end(&self, node: usize) -> Option<Instant> {
        self.list[node].restore_end
    }

    /// Updates every node, since time has passed and a quarantine may be over.
    pub(crate) fn refresh_all(&mut self, now: Instant) -> Vec<NodeChange> {
        let changes = (0..self.list.len()).filter_map(|index| self.refresh(index, now)).collect();
        let ends = (0..self.list.len()).filter(|node| self.is_quarantined(*node));
        let end = |node: usize| {
            let record = &self.list[node];
            record.votes_from().max(record.version_barrier_until).max(record.failover_end)
        };
        self.next = earliest(ends.map(end)).and_then(Instant::finite);
        if self.voter_count() >= self.quorum {
            self.quorum_since.get_or_insert(now);
        }
        self.update_availability(now);
        changes
    }

    /// When the next quarantine ends.
    pub(crate) fn next_quarantine_end(&self) -> Option<Instant> {
        self.next
    }

    /// Whether the node is in quarantine. It gives no new locks, and learns and prolongs those that are held.
    pub(crate) fn is_quarantined(&self, node: usize) -> bool {
        self.error(node).is_some_and(|fault| {
            matches!(fault.kind, NodeErrorKind::Quarantined | NodeErrorKind::Outdated | NodeErrorKind::FailingOver)
        })
    }

    /// Since when the node's promise to keep a key counts. This changes with each restart that starts a quarantine.
    pub(crate) fn extends_from(&self, node: usize) -> Instant {
        self.list[node].extends_from
    }

    /// Whether the node can prolong a lock, even if it gives no new ones.
    pub(crate) fn may_extend(&self, node: usize, now: Instant) -> bool {
        self.is_reachable(node) && now >= self.list[node].extends_from
    }

    fn is_connected(&self, node: usize) -> bool {
        matches!(self.list[node].status, NodeStatus::Up(_) | NodeStatus::Recovered)
    }

    /// Whether the node is the same server as another one. Then only the other one's promises count.
    pub(crate) fn is_duplicate(&self, node: usize) -> bool {
        self.error(node).is_some_and(|fault| fault.kind == NodeErrorKind::Duplicate)
    }

    /// Whether the node can be asked, even if its vote does not count.
    pub(crate) fn is_reachable(&self, node: usize) -> bool {
        self.error(node).is_none() || self.is_quarantined(node)
    }

    /// Why the node does not vote, as of now.
    pub(crate) fn error_at(&self, node: usize, now: Instant) -> Option<NodeError> {
        let fault = self.error(node)?;
        Some(
            self.quarantine_end(node)
                .map_or_else(|| fault.clone(), |end| NodeError::quarantined(end.saturating_duration_since(now))),
        )
    }

    /// Whether the node is in quarantine only because holders may be bringing their keys there, or because the records that may vouch
    /// for it are still being read.
    pub(crate) fn is_reclaiming(&self, node: usize, now: Instant) -> bool {
        let NodeEntry { reclaim_end, quarantine_end, is_under_review, .. } = self.list[node];
        let is_brief = if self.is_on_probation(node, now) { is_under_review } else { is_running(reclaim_end, now) };
        self.is_quarantined(node) && is_brief && quarantine_end <= reclaim_end.max(Some(now))
    }

    pub(crate) fn reclaim_end(&self, node: usize) -> Option<Instant> {
        self.list[node].reclaim_end
    }

    /// When the node's quarantine ends, if that is known.
    pub(crate) fn quarantine_end(&self, node: usize) -> Option<Instant> {
        let is_timed = self.error(node).is_some_and(|fault| fault.kind == NodeErrorKind::Quarantined);
        if is_timed { self.list[node].votes_from() } else { None }
    }

    fn refresh(&mut self, index: usize, now: Instant) -> Option<NodeChange> {
        let fault = match &self.list[index].status {
            // It votes again, or does not, once it is connected. Until then only its quarantine may end.
            NodeStatus::Connecting if !self.is_quarantined(index) => return None,
            NodeStatus::Down(fault) => Some(fault.clone()),
            NodeStatus::Up(_) | NodeStatus::Recovered | NodeStatus::Connecting => self
                .duplicate_of(index)
                .map(|first| self.duplicate_fault(index, first))
                .or_else(|| self.quarantine(index, now)),
        };
        self.list[index].fault = fault;
        // The reason may change with each attempt to connect. Clients only hear of the state.
        self.report(index, now)
    }

    fn quarantine(&self, index: usize, now: Instant) -> Option<NodeError> {
        let node = &self.list[index];
        if is_running(node.version_barrier_until, now) {
            return Some(NodeError::outdated());
        }
        if let Some(end) = node.votes_from()
            && now < end
        {
            return Some(NodeError::quarantined(end.saturating_duration_since(now)));
        }
        is_running(node.failover_end, now).then(NodeError::failing_over)
    }

    fn duplicate_fault(&self, index: usize, first: usize) -> NodeError {
        let number = first + 1;
        let message = if self.list[index].identity.as_ref().is_some_and(|identity| identity.is_in_cluster) {
            format!(
                "the same Redis Cluster as node {number}, and a cluster counts as one node: list only one of its URLs"
            )
        } else {
            format!("the same server as node {number}")
        };
        NodeError::new(NodeErrorKind::Duplicate, message)
    }

    /// The earlier node in the list that is the same server.
    fn duplicate_of(&self, index: usize) -> Option<usize> {
        let run = |node: &NodeEntry| node.identity.as_ref().and_then(|identity| identity.run_id.clone());
        let own = run(&self.list[index])?;
        self.list[..index].iter().position(|earlier| run(earlier).is_some_and(|run| run == own))
    }

    pub(crate) fn observe_round_trip(&mut self, node: usize, span: Duration) {
        if cfg!(feature = "every-history") {
            return; // it only sets the length of pauses, and would make equal states differ
        }
        let known = &mut self.list[node].srtt;
        *known = if known.is_zero() { span } else { (*known * (SRTT_WEIGHT - 1) + span) / SRTT_WEIGHT };
    }

    /// After this time, a quorum has usually answered.
    pub(crate) fn quorum_rtt(&self) -> Duration {
        let mut trips: Vec<Duration> = self.list.iter().map(|node| node.srtt).collect();
        trips.sort_unstable();
        trips[self.quorum - 1]
    }

    /// Whether the node is much further away than a quorum.
    pub(crate) fn is_slow(&self, node: usize) -> bool {
        let own = self.list[node].srtt;
        own > SLOW_RTT_MIN && own > self.quorum_rtt() * 4
    }
}

// Queries about the quorum as a whole, and the states that are reported to clients.

impl NodeTable {
    /// Whether there will be a quorum if each node votes that the client is connecting to.
    fn may_vote(&self, quorum: usize) -> bool {
        (0..self.len()).filter(|node| self.error(*node).is_none() || self.is_connecting(*node)).count() >= quorum
    }

    /// Whether too few nodes are connected for a quorum, and the client is connecting again to those that it needs.
    pub(crate) fn is_reconnecting_quorum(&self, quorum: usize) -> bool {
        let is_returning = |node: usize| self.is_connecting(node) && self.last_reported[node].is_some();
        self.voter_count() < quorum && self.may_vote(quorum) && (0..self.len()).any(is_returning)
    }

    /// Whether each node has been reached, or has failed, since it began to connect.
    pub(crate) fn has_attempted_all(&self) -> bool {
        (0..self.len()).all(|node| !self.is_connecting(node))
    }

    /// Whether calls stop waiting for the first contact: all nodes have been tried, too many have failed, or a quorum votes and the
    /// time for the last nodes is over.
    pub(crate) fn is_connect_wait_over(&self, quorum: usize, patient: bool) -> bool {
        self.has_attempted_all() || !self.may_vote(quorum) || (!patient && self.voter_count() >= quorum)
    }

    /// The start of the node's `run_id` as a number, and its uptime, if the node tells both. The uptime may be up to one
    /// second too short.
    pub(crate) fn run_and_uptime(&self, node: usize, now: Instant) -> Option<(u32, Duration)> {
        let ServerIdentity { run_id: run, uptime, .. } = self.identity(node, now)?;
        Some((u32::from_str_radix(run?.get(..8)?, 16).ok()?, uptime?))
    }

    /// The servers whose votes count now, as far as they tell their `run_id` and their uptime.
    pub(crate) fn voters(&self, now: Instant) -> impl Iterator<Item = Voter> {
        let voting = (0..self.len()).filter(|node| self.error(*node).is_none());
        voting
            .filter_map(move |node| self.run_and_uptime(node, now))
            .map(|(run, uptime)| Voter { run_id_prefix: run, uptime })
    }

    /// Whether a quorum needs servers that are new to this process, and that holders may be bringing their keys to. Calls wait for that
    /// as for the first connection.
    pub(crate) fn is_quorum_reclaiming(&self, now: Instant) -> bool {
        let starting = || (0..self.len()).filter(|node| self.is_reclaiming(*node, now)).count();
        self.voter_count() < self.quorum && self.voter_count() + starting() >= self.quorum
    }

    /// When a quorum will vote, if it only waits for holders to restore their keys on servers that are new to this process.
    pub(crate) fn startup_end(&self, now: Instant) -> Option<Instant> {
        if !self.is_quorum_reclaiming(now) {
            return None;
        }
        let starting = (0..self.len()).filter(|node| self.is_reclaiming(*node, now));
        let mut ends: Vec<Option<Instant>> = starting.map(|node| self.reclaim_end(node)).collect();
        ends.sort_unstable();
        ends[self.quorum - self.voter_count() - 1].filter(|end| *end > now)
    }

    /// Notes whether a quorum can be reached.
    fn update_availability(&mut self, now: Instant) {
        if (0..self.len()).filter(|node| self.is_reachable(*node)).count() >= self.quorum {
            self.no_quorum_since = None;
        } else if self.has_attempted_all() {
            self.no_quorum_since.get_or_insert(now);
        }
    }

    /// For how long no quorum could be reached. Zero if one can, even if it gives no locks yet.
    pub(crate) fn outage_duration(&self, now: Instant) -> Duration {
        self.no_quorum_since.map_or(Duration::ZERO, |since| now.saturating_duration_since(since))
    }

    pub(crate) fn is_in_outage(&self) -> bool {
        self.no_quorum_since.is_some()
    }

    /// When a quorum will vote, if it only waits for quarantines to end.
    pub(crate) fn quorum_expected_at(&self, quorum: usize) -> Option<Instant> {
        let voting = (0..self.len()).filter(|node| self.error(*node).is_none()).count();
        if voting >= quorum {
            return None;
        }

        let mut ends: Vec<Instant> = (0..self.len()).filter_map(|node| self.quarantine_end(node)).collect();
        ends.sort_unstable();
        ends.get(quorum - voting - 1)?.finite()
    }

    /// Why the server refused the last lock that it was asked for.
    pub(crate) fn write_refusal(&self, node: usize) -> Option<&NodeError> {
        self.refusals[node].as_ref()
    }

    /// The node has answered a request for a lock. `fault`: why it has not voted. Returns a change of its state.
    pub(crate) fn note_vote(&mut self, node: usize, fault: Option<&NodeError>, now: Instant) -> Option<NodeChange> {
        let refusal = &mut self.refusals[node];
        match fault {
            None if refusal.is_none() => return None,
            Some(fault) if !fault.rejects_all_writes() => return None,
            fault => *refusal = fault.cloned(),
        }
        self.report(node, now)
    }

    /// The node's state, and why it gives no locks.
    pub(crate) fn state(&self, node: usize, now: Instant) -> (NodeState, Option<NodeError>) {
        match self.error_at(node, now) {
            // Also while it connects again at once, after its connection has ended.
            None => match &self.refusals[node] {
                None => (NodeState::Up, None),
                refusal => (NodeState::Refusing, refusal.clone()),
            },
            fault if self.is_reclaiming(node, now) => (NodeState::Connecting, fault),
            fault if self.is_quarantined(node) => (NodeState::Quarantined, fault),
            // Later it is down until it is connected.
            fault if *self.status(node) == NodeStatus::Connecting && self.last_reported[node].is_none() => {
                (NodeState::Connecting, fault)
            }
            fault => (NodeState::Down, fault),
        }
    }

    /// The present state of each node that clients have been told about.
    pub(crate) fn changes(&self, now: Instant) -> VecDeque<NodeChange> {
        let told = (0..self.len()).filter(|node| self.last_reported[*node].is_some());
        told.map(|node| self.change(node, now)).collect()
    }

    fn change(&self, node: usize, now: Instant) -> NodeChange {
        let (state, fault) = self.state(node, now);
        NodeChange { node, state, error: fault }
    }

    /// Returns the node's state if clients have been told another one. They are not told of a server that has only just started.
    fn report(&mut self, node: usize, now: Instant) -> Option<NodeChange> {
        if self.is_reclaiming(node, now) {
            return None;
        }
        let change = self.change(node, now);
        let told = self.last_reported[node].replace(change.state);
        (told != Some(change.state)).then_some(change)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::error::NodeErrorKind;
    use crate::tests::fixture::config;

    fn up(identity: &str) -> NodeStatus {
        NodeStatus::Up(ServerIdentity {
            run_id: Some(identity.into()),
            uptime: Some(Duration::ZERO),
            ..ServerIdentity::default()
        })
    }

    const NOW: Instant = Instant::from_nanos(1);

    fn update(nodes: &mut NodeTable, node: usize, status: NodeStatus) -> Vec<NodeChange> {
        nodes.update(&config(3), NOW, node, status, Duration::ZERO)
    }

    fn codes(nodes: &NodeTable) -> Vec<Option<NodeErrorKind>> {
        (0..nodes.len()).map(|node| nodes.error(node).map(|fault| fault.kind)).collect()
    }

    #[test]
    fn the_second_address_of_one_server_is_the_duplicate_whichever_connects_first() {
        let mut nodes = NodeTable::new(3, 2);
        update(&mut nodes, 1, up("a"));
        update(&mut nodes, 2, up("b"));
        assert_eq!(codes(&nodes), [Some(NodeErrorKind::Connect), None, None]);
        let changes: Vec<_> = update(&mut nodes, 0, up("a")).iter().map(|change| change.node).collect();
        assert_eq!(changes, [0, 1]);
        assert_eq!(codes(&nodes), [None, Some(NodeErrorKind::Duplicate), None]);
    }

    #[test]
    fn a_duplicate_votes_only_once_the_first_address_has_another_server() {
        let mut nodes = NodeTable::new(2, 2);
        update(&mut nodes, 0, up("a"));
        update(&mut nodes, 1, up("a"));
        update(&mut nodes, 0, NodeStatus::Down(NodeError::new(NodeErrorKind::Connect, "refused")));
        assert_eq!(codes(&nodes), [Some(NodeErrorKind::Connect), Some(NodeErrorKind::Duplicate)]);
        update(&mut nodes, 0, up("c"));
        assert_eq!(codes(&nodes), [None, None]);
    }

    #[test]
    fn a_server_with_two_addresses_restarts_and_promises_nothing_under_the_second_one_before_its_old_promises_end() {
        let mut nodes = NodeTable::new(3, 2);
        (0..2).for_each(|node| drop(update(&mut nodes, node, up("a"))));
        update(&mut nodes, 0, NodeStatus::Connecting);
        update(&mut nodes, 1, up("b"));
        assert_eq!(codes(&nodes)[1], Some(NodeErrorKind::Quarantined));
        let end = nodes.quarantine_end(1).unwrap();
        assert!(end >= NOW + config(3).max_key_lifetime(config(3).max_ttl));
        assert_eq!([NOW, end].map(|now| nodes.may_extend(1, now)), [false, true]);
        update(&mut nodes, 0, up("b"));
        assert_eq!(codes(&nodes)[..2], [None, Some(NodeErrorKind::Duplicate)]);
    }

    #[test]
    fn a_server_that_was_promoted_between_two_handshakes_is_still_a_duplicate() {
        let mut nodes = NodeTable::new(2, 2);
        update(&mut nodes, 0, up("a"));
        let promoted =
            ServerIdentity { run_id: Some("a".into()), promoted_replid: Some("p".into()), ..ServerIdentity::default() };
        update(&mut nodes, 1, NodeStatus::Up(promoted));
        assert_eq!(codes(&nodes), [None, Some(NodeErrorKind::Duplicate)]);
    }

    #[test]
    fn a_node_that_is_down_for_a_new_reason_is_not_reported_again() {
        let mut nodes = NodeTable::new(1, 1);
        let down = |text: &str| NodeStatus::Down(NodeError::new(NodeErrorKind::Connect, text));
        assert_eq!(update(&mut nodes, 0, down("refused")).len(), 1);
        assert_eq!(update(&mut nodes, 0, down("refused again")).len(), 0);
        assert_eq!(&*nodes.error(0).unwrap().message, "refused again");
        assert_eq!(update(&mut nodes, 0, NodeStatus::Connecting).len(), 0);
        assert_eq!(nodes.state(0, NOW).0, NodeState::Down, "it is still the last that clients were told");
        assert_eq!(update(&mut nodes, 0, up("a")).len(), 1);
        assert_eq!(update(&mut nodes, 0, up("a")).len(), 0);
    }

    #[test]
    fn the_first_contact_ends_with_the_last_node_or_later_with_a_quorum() {
        let mut nodes = NodeTable::new(3, 2);
        let down = || NodeStatus::Down(NodeError::new(NodeErrorKind::Connect, "refused"));
        update(&mut nodes, 0, up("a"));
        assert!(!nodes.is_connect_wait_over(2, false));
        update(&mut nodes, 1, up("b"));
        assert!(!nodes.is_connect_wait_over(2, true));
        assert!(nodes.is_connect_wait_over(2, false));
        update(&mut nodes, 1, down());
        assert!(!nodes.is_connect_wait_over(2, false));
        update(&mut nodes, 2, down());
        assert!(nodes.is_connect_wait_over(2, true));
    }
}
