//! The state of all nodes: which of them vote, which are quarantined, and what was last reported to the clients.
//!
//! The table combines each connection's [`NodeStatus`] with the rules of the [restart guard](super::quarantine). Rounds
//! and held locks consult it before they send a request or count a reply.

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

/// A new sample has a weight of 1/8 in the smoothed RTT, as in TCP (RFC 6298).
const SRTT_WEIGHT: u32 = 8;
/// Servers that start within this time of each other are taken to be recovering from the same outage.
const FULL_RESTART_WINDOW: Duration = Duration::from_secs(10);
/// The longest time for which a pending failover keeps a node from voting. Sentinel notices a promotion after about a
/// second. But if the replica hangs, Sentinel waits for three minutes, during which the primary still works.
const FAILOVER_TIMEOUT: Duration = Duration::from_secs(5);
/// A node with a shorter RTT never counts as slow, however fast the other nodes are.
const SLOW_RTT_MIN: Duration = Duration::from_millis(10);

/// The state of all nodes, by their index in the configuration.
///
/// A node is in one of three conditions, which follow from its [error](Self::error):
///
/// - A *voting* node has no error, and gets all requests.
/// - A *quarantined* node is reachable, but gets no acquires. It still repairs and releases held locks, and counts for
///   their extensions from [`Self::counts_for_extensions_from`] on. The cause is a restart, a probation, a pending
///   failover or a version barrier.
/// - Any other node is *unreachable*. It is down, has never been connected, or is the same server as an earlier node.
///
/// The errors are cached, and only [`Self::refresh_all`] recomputes them. So a quarantine does not end by itself: the
/// engine refreshes the table at [`Self::next_quarantine_end`].
#[derive(Clone, Debug, Hash)]
pub(crate) struct NodeTable {
    entries: Vec<NodeEntry>,
    pub(crate) quorum: usize,
    next_quarantine_end: Option<Instant>,
    /// When a quorum could first vote.
    quorum_since: Option<Instant>,
    /// When each node last replied. A connection may have been dead for a long time before this process notices.
    last_reply_at: Vec<Option<Instant>>,

    // The remaining fields serve reports only. No vote depends on them.
    /// See [`Self::write_refusal`].
    write_refusals: Vec<Option<NodeError>>,
    /// The state of each node that was last reported to the clients. `None` before the first report.
    last_reported: Vec<Option<NodeState>>,
}

// Updates.

impl NodeTable {
    pub(crate) fn new(node_count: usize, quorum: usize) -> Self {
        Self {
            entries: (0..node_count).map(|_| NodeEntry::new()).collect(),
            quorum,
            next_quarantine_end: None,
            quorum_since: None,
            last_reply_at: vec![None; node_count],
            write_refusals: vec![None; node_count],
            last_reported: vec![None; node_count],
        }
    }

    /// Applies a node's new status, and returns the changes to report. These may concern other nodes, too, for example
    /// if they turn out to be the same server.
    ///
    /// `in_use` is for how long processes have been able to lock, according to the membership records.
    pub(crate) fn update(
        &mut self,
        config: &Config,
        now: Instant,
        node: usize,
        status: NodeStatus,
        in_use: Duration,
    ) -> Vec<NodeChange> {
        let in_use = in_use.max(self.quorum_age(now).unwrap_or_default());

        match &status {
            NodeStatus::Up(identity) => self.on_connected(config, now, node, identity, in_use),
            NodeStatus::Down(_) | NodeStatus::Connecting if self.is_connected(node) => {
                self.entries[node].last_connected_at = Some(now);
            }
            // A node that has recovered from a timeout is the same server, so it votes or stays quarantined as before.
            NodeStatus::Down(_) | NodeStatus::Connecting | NodeStatus::Recovered => {}
        }
        self.entries[node].status = status;

        if self.have_restarted_together(now)
            && let Some(reclaim_end) = config.reclaim_end_after_full_restart(now)
        {
            for entry in &mut self.entries {
                entry.quarantine_end =
                    entry.quarantine_end.map(|end| end.min(reclaim_end.max(entry.counts_for_extensions_from)));
            }
        }

        self.refresh_all(now)
    }

    /// Compares the server on a new connection with the previous one, and starts a quarantine or probation if needed.
    /// The node's entry still has its old status.
    fn on_connected(
        &mut self,
        config: &Config,
        now: Instant,
        node: usize,
        identity: &ServerIdentity,
        in_use: Duration,
    ) {
        let duplicates_disconnected_node =
            self.find_duplicated_node(node).is_some_and(|original| !self.is_connected(original));
        let entry = &mut self.entries[node];
        let last_connected_at = entry.last_connected_at.unwrap_or(Instant::ZERO);
        let previous = entry.identity.as_ref().map(|previous| (previous, last_connected_at));
        let is_first_connection = previous.is_none();
        let is_replaced = previous.is_some_and(|(previous, _)| identity.is_known_to_differ_from(previous));

        let was_down = matches!(entry.status, NodeStatus::Down(_));
        let reclaim_end =
            if is_first_connection { config.reclaim_end_on_first_connect(now, identity, was_down) } else { None };

        if let Some(end) = config.quarantined_until(now, identity, previous, in_use).max(reclaim_end) {
            entry.quarantine_end = entry.quarantine_end.max(Some(end));
            // If the quarantine is already over, so is every round from before the restart.
            entry.counts_for_extensions_from = if end > now { config.counts_for_extensions_from(now) } else { now };
            entry.stale_key_wait_end = Some(now + STALE_KEY_WAIT);

            // The server has restarted, rather than been replaced, if it started after the node's last reply.
            let last_reply_at = if is_first_connection { None } else { self.last_reply_at[node] };
            let max_uptime = last_reply_at.map(|at| now.saturating_duration_since(at) + UPTIME_RESOLUTION);
            entry.has_restarted = identity.promoted_replid.is_none()
                && identity.uptime.zip(max_uptime).is_some_and(|(uptime, max_uptime)| uptime <= max_uptime);
        }

        if is_replaced {
            entry.probation_end = None;
        } else if is_first_connection && let Some(end) = config.probation_end(now, identity) {
            entry.probation_end = Some(end);
            entry.records_count_from = reclaim_end.unwrap_or(now);
            entry.is_under_review = true;
            entry.counts_for_extensions_from = config.counts_for_extensions_from(now);
        }

        // A quarantine that outlasts the reclaim period supersedes it.
        entry.reclaim_end = reclaim_end.filter(|end| !is_period_running(entry.quarantine_end, *end));

        // A server with two addresses has restarted, and only the second has reconnected. What the server acknowledged
        // under its first address still counts, so it must not count again under this one until those keys expire.
        if duplicates_disconnected_node && is_replaced {
            let end = now + config.quarantine();
            entry.quarantine_end = Some(end);
            entry.counts_for_extensions_from = end;
        }

        // An identity without a `run_id` cannot be compared, so it does not replace an earlier one.
        if identity.run_id.is_some() || is_first_connection {
            entry.identity = Some(identity.clone());
            entry.identified_at = Some(now);
        }
        entry.failover_end = None;
        self.last_reply_at[node] = Some(now);
    }

    /// Whether all nodes are quarantined because they restarted at about the same time. A server that has been running
    /// for longer may remember a lock whose holder reconnects late.
    fn have_restarted_together(&self, now: Instant) -> bool {
        let has_just_restarted =
            |entry: &NodeEntry| entry.has_restarted && is_period_running(entry.quarantine_end, now);
        if !self.entries.iter().all(has_just_restarted) {
            return false;
        }

        let uptimes = (0..self.len()).filter_map(|node| self.identity(node, now)?.uptime);
        let shortest = uptimes.clone().min().unwrap_or_default();
        let longest = uptimes.max().unwrap_or_default();
        longest - shortest < FULL_RESTART_WINDOW
    }

    pub(crate) fn note_reply(&mut self, node: usize, now: Instant) {
        self.last_reply_at[node] = Some(now);
    }

    /// Quarantines the servers that started after locking had begun, since they may have forgotten locks. `in_use` is
    /// for how long processes have been able to lock, according to the membership records.
    pub(crate) fn check_uptimes(&mut self, config: &Config, now: Instant, in_use: Duration) -> Vec<NodeChange> {
        for node in 0..self.len() {
            // If this process has seen the restart, the node's quarantine already accounts for it.
            if !self.is_connected(node) || self.entries[node].has_restarted {
                continue;
            }
            let Some(identity) = self.identity(node, now).filter(|identity| identity.uptime.is_some()) else {
                continue;
            };

            // A quarantine that is over must not interrupt renewals each time the records are read.
            if let Some(end) = config.quarantined_until(now, &identity, None, in_use).filter(|end| *end > now) {
                let entry = &mut self.entries[node];
                if !is_period_running(entry.quarantine_end, now) {
                    entry.counts_for_extensions_from = config.counts_for_extensions_from(now);
                }
                entry.quarantine_end = entry.quarantine_end.max(Some(end));
            }
        }

        self.refresh_all(now)
    }

    /// Ends the node's probation, because the membership records show that its server has forgotten no lock. This takes
    /// effect with the next [`Self::refresh_all`].
    pub(crate) fn pass_probation(&mut self, node: usize, now: Instant) {
        let entry = &mut self.entries[node];
        entry.probation_end = None;
        if !is_period_running(entry.quarantine_end, now) {
            entry.counts_for_extensions_from = entry.counts_for_extensions_from.min(now);
        }
    }

    /// Ends the review of a probation that the readable records cannot lift. Calls stop waiting for the review, and the
    /// node is treated like any other quarantined node.
    pub(crate) fn keep_on_probation(&mut self, node: usize) {
        self.entries[node].is_under_review = false;
    }

    /// Keeps the node from voting while a newer protocol version may be locking there. This takes effect with the next
    /// [`Self::refresh_all`].
    pub(crate) fn set_version_barrier(&mut self, node: usize, until: Instant) {
        self.entries[node].version_barrier_until = Some(until);
    }

    /// Notes that Sentinel has selected a replica to replace the node's server, or has abandoned that failover.
    ///
    /// The replica stops replicating at once, so it would not know the locks that the server grants from now on. The
    /// node therefore stops voting, but held locks are still renewed and released on it.
    pub(crate) fn note_failover(&mut self, node: usize, now: Instant, is_pending: bool) -> Vec<NodeChange> {
        self.entries[node].failover_end = is_pending.then(|| now + FAILOVER_TIMEOUT);
        self.refresh_all(now)
    }

    /// Recomputes each node's error as of `now`, and everything that depends on the errors. Returns the changes to
    /// report.
    pub(crate) fn refresh_all(&mut self, now: Instant) -> Vec<NodeChange> {
        let changes = (0..self.len()).filter_map(|node| self.refresh(node, now)).collect();

        let quarantined = (0..self.len()).filter(|node| self.is_barred_from_granting(*node));
        let ends = quarantined.map(|node| {
            let entry = &self.entries[node];
            entry.votes_from().max(entry.version_barrier_until).max(entry.failover_end)
        });
        self.next_quarantine_end = earliest(ends).and_then(Instant::finite);

        if self.voter_count() >= self.quorum {
            self.quorum_since.get_or_insert(now);
        }

        debug_assert!(
            self.entries
                .iter()
                .filter(|entry| entry.is_voter())
                .all(|entry| !is_period_running(entry.votes_from(), now)),
            "a node must not vote during its quarantine or probation"
        );
        changes
    }

    fn refresh(&mut self, node: usize, now: Instant) -> Option<NodeChange> {
        let error = match &self.entries[node].status {
            // The result of the attempt to connect will decide. Until then, only a quarantine may end.
            NodeStatus::Connecting if !self.is_barred_from_granting(node) => return None,
            NodeStatus::Down(error) => Some(error.clone()),
            NodeStatus::Up(_) | NodeStatus::Recovered | NodeStatus::Connecting => match self.find_duplicated_node(node)
            {
                Some(original) => Some(self.duplicate_error(node, original)),
                None => self.entries[node].quarantine_error(now),
            },
        };
        self.entries[node].error = error;

        // The error may differ with each attempt to connect, but clients only get an event if the state changes.
        self.report_if_changed(node, now)
    }

    fn duplicate_error(&self, node: usize, original: usize) -> NodeError {
        // Users count nodes from 1.
        let number = original + 1;
        let message = if self.entries[node].identity.as_ref().is_some_and(|identity| identity.is_in_cluster) {
            format!(
                "the same Redis Cluster as node {number}, and a cluster counts as one node: list only one of its URLs"
            )
        } else {
            format!("the same server as node {number}")
        };
        NodeError::new(NodeErrorKind::Duplicate, message)
    }

    /// The first node with the same `run_id`, if `node` is a duplicate of an earlier node.
    fn find_duplicated_node(&self, node: usize) -> Option<usize> {
        let run_id = self.entries[node].run_id()?;
        self.entries[..node].iter().position(|earlier| earlier.run_id() == Some(run_id))
    }

    /// Adds a sample to the node's smoothed RTT.
    pub(crate) fn observe_round_trip(&mut self, node: usize, rtt: Duration) {
        // The RTT only tunes delays, and would make states differ that are equal for the model checker.
        if cfg!(feature = "model-check") {
            return;
        }

        let srtt = &mut self.entries[node].srtt;
        *srtt = if srtt.is_zero() { rtt } else { (*srtt * (SRTT_WEIGHT - 1) + rtt) / SRTT_WEIGHT };
    }
}

// Queries about one node.

impl NodeTable {
    /// Why the node does not vote, as of the last refresh. `None` if it does.
    pub(crate) fn error(&self, node: usize) -> Option<&NodeError> {
        self.entries[node].error.as_ref()
    }

    /// Like [`Self::error`], but the error of a quarantine states the time that remains at `now`.
    pub(crate) fn error_at(&self, node: usize, now: Instant) -> Option<NodeError> {
        let error = self.error(node)?;
        Some(match self.quarantine_end(node) {
            Some(end) => NodeError::quarantined(end.saturating_duration_since(now)),
            None => error.clone(),
        })
    }

    pub(crate) fn status(&self, node: usize) -> &NodeStatus {
        &self.entries[node].status
    }

    /// Whether an attempt to connect is in progress whose result calls wait for.
    pub(crate) fn is_connecting(&self, node: usize) -> bool {
        self.entries[node].status == NodeStatus::Connecting
    }

    fn is_connected(&self, node: usize) -> bool {
        matches!(self.entries[node].status, NodeStatus::Up(_) | NodeStatus::Recovered)
    }

    /// Whether requests can be sent to the node, even if it does not vote.
    pub(crate) fn is_reachable(&self, node: usize) -> bool {
        self.error(node).is_none() || self.is_barred_from_granting(node)
    }

    /// Whether the node grants no new locks, but still repairs, extends and releases held ones.
    pub(crate) fn is_barred_from_granting(&self, node: usize) -> bool {
        self.error(node).is_some_and(|error| {
            matches!(error.kind, NodeErrorKind::Quarantined | NodeErrorKind::Outdated | NodeErrorKind::FailingOver)
        })
    }

    /// Whether the node is the same server as an earlier node. Only the earlier node counts towards a quorum.
    pub(crate) fn is_duplicate(&self, node: usize) -> bool {
        self.error(node).is_some_and(|error| error.kind == NodeErrorKind::Duplicate)
    }

    /// Whether the node counts for an extension that is sent now, even if it grants no new locks.
    pub(crate) fn may_extend(&self, node: usize, now: Instant) -> bool {
        self.is_reachable(node) && now >= self.entries[node].counts_for_extensions_from
    }

    /// From when the node counts for extensions. This changes with each restart that begins a quarantine.
    pub(crate) fn counts_for_extensions_from(&self, node: usize) -> Instant {
        self.entries[node].counts_for_extensions_from
    }

    /// When the node's quarantine or probation ends. `None` if neither is the reason why the node does not vote.
    pub(crate) fn quarantine_end(&self, node: usize) -> Option<Instant> {
        let is_timed = self.error(node).is_some_and(|error| error.kind == NodeErrorKind::Quarantined);
        if is_timed { self.entries[node].votes_from() } else { None }
    }

    /// See [`NodeEntry::stale_key_wait_end`].
    pub(crate) fn stale_key_wait_end(&self, node: usize) -> Option<Instant> {
        self.entries[node].stale_key_wait_end
    }

    /// Whether a newly reached node is quarantined only briefly: for its reclaim period, or while the records that may
    /// lift its probation are being read.
    pub(crate) fn is_briefly_quarantined(&self, node: usize, now: Instant) -> bool {
        let NodeEntry { reclaim_end, quarantine_end, is_under_review, .. } = self.entries[node];
        let is_brief =
            if self.is_on_probation(node, now) { is_under_review } else { is_period_running(reclaim_end, now) };
        self.is_barred_from_granting(node) && is_brief && quarantine_end <= reclaim_end.max(Some(now))
    }

    /// See [`NodeEntry::reclaim_end`].
    pub(crate) fn reclaim_end(&self, node: usize) -> Option<Instant> {
        self.entries[node].reclaim_end
    }

    pub(crate) fn is_on_probation(&self, node: usize, now: Instant) -> bool {
        is_period_running(self.entries[node].probation_end, now)
    }

    /// See [`NodeEntry::records_count_from`].
    pub(crate) fn records_count_from(&self, node: usize) -> Instant {
        self.entries[node].records_count_from
    }

    /// The identity of the node's latest server, with its uptime advanced to `now`.
    pub(crate) fn identity(&self, node: usize, now: Instant) -> Option<ServerIdentity> {
        let NodeEntry { identity, identified_at, .. } = &self.entries[node];
        let identity = identity.clone()?;
        let elapsed = now.saturating_duration_since((*identified_at)?);
        let uptime = identity.uptime.map(|uptime| uptime.saturating_add(elapsed));
        Some(ServerIdentity { uptime, ..identity })
    }

    /// See [`ServerIdentity::incarnation`].
    pub(crate) fn incarnation(&self, node: usize) -> Option<Arc<str>> {
        self.entries[node].identity.as_ref()?.incarnation()
    }

    /// The first eight hex digits of the server's `run_id`, and its uptime, if it reports both. The uptime may be up to
    /// one second too short.
    pub(crate) fn run_and_uptime(&self, node: usize, now: Instant) -> Option<(u32, Duration)> {
        Some((self.run_id_prefix(node)?, self.identity(node, now)?.uptime?))
    }

    /// The first eight hex digits of the server's `run_id`, if it reports one.
    pub(crate) fn run_id_prefix(&self, node: usize) -> Option<u32> {
        let run_id = self.entries[node].identity.as_ref()?.run_id.as_ref()?;
        u32::from_str_radix(run_id.get(..8)?, 16).ok()
    }

    /// Whether the node's RTT is much longer than the quorum's.
    pub(crate) fn is_slow(&self, node: usize) -> bool {
        let srtt = self.entries[node].srtt;
        srtt > SLOW_RTT_MIN && srtt > self.quorum_rtt() * 4
    }
}

// Queries about the nodes as a whole.

impl NodeTable {
    pub(crate) fn len(&self) -> usize {
        self.entries.len()
    }

    /// How many nodes are connected and vote.
    pub(crate) fn voter_count(&self) -> usize {
        self.entries.iter().filter(|entry| entry.is_voter()).count()
    }

    /// The servers of the nodes without an error, as far as they report their `run_id` and their uptime.
    pub(crate) fn voters(&self, now: Instant) -> impl Iterator<Item = Voter> {
        (0..self.len())
            .filter(|node| self.error(*node).is_none())
            .filter_map(move |node| self.run_and_uptime(node, now))
            .map(|(run_id_prefix, uptime)| Voter { run_id_prefix, uptime })
    }

    /// The time since a quorum could first vote for this process. `None` if that has not happened yet.
    pub(crate) fn quorum_age(&self, now: Instant) -> Option<Duration> {
        self.quorum_since.map(|since| now.saturating_duration_since(since))
    }

    /// The time after which a quorum has usually replied, which is the quorum-th shortest smoothed RTT.
    pub(crate) fn quorum_rtt(&self) -> Duration {
        let mut rtts: Vec<Duration> = self.entries.iter().map(|entry| entry.srtt).collect();
        rtts.sort_unstable();
        rtts[self.quorum - 1]
    }

    /// When the next quarantine ends, and the table must be refreshed.
    pub(crate) fn next_quarantine_end(&self) -> Option<Instant> {
        self.next_quarantine_end
    }

    /// Whether any node is on probation.
    pub(crate) fn has_probation(&self, now: Instant) -> bool {
        (0..self.len()).any(|node| self.is_on_probation(node, now))
    }

    /// Whether there would be a quorum if all attempts to connect that are in progress succeeded.
    fn may_reach_quorum(&self, quorum: usize) -> bool {
        (0..self.len()).filter(|node| self.error(*node).is_none() || self.is_connecting(*node)).count() >= quorum
    }

    /// Whether too few nodes vote, but reconnects are in progress that may restore the quorum.
    pub(crate) fn is_reconnecting_quorum(&self, quorum: usize) -> bool {
        let is_reconnecting = |node: usize| self.is_connecting(node) && self.last_reported[node].is_some();
        self.voter_count() < quorum && self.may_reach_quorum(quorum) && (0..self.len()).any(is_reconnecting)
    }

    /// Whether the attempt to connect has succeeded or failed for every node.
    pub(crate) fn has_attempted_all_connects(&self) -> bool {
        (0..self.len()).all(|node| !self.is_connecting(node))
    }

    /// Whether calls should stop waiting for connections, because all attempts have ended or too many have failed.
    /// Unless the caller `awaits_stragglers`, a voting quorum is enough as well.
    pub(crate) fn is_connect_wait_over(&self, quorum: usize, awaits_stragglers: bool) -> bool {
        self.has_attempted_all_connects()
            || !self.may_reach_quorum(quorum)
            || (!awaits_stragglers && self.voter_count() >= quorum)
    }

    /// Whether too few nodes vote, but the [briefly quarantined](Self::is_briefly_quarantined) nodes would complete a
    /// quorum. Calls wait for these nodes as they do for the first connection.
    pub(crate) fn is_quorum_briefly_quarantined(&self, now: Instant) -> bool {
        let count_quarantined = || (0..self.len()).filter(|node| self.is_briefly_quarantined(*node, now)).count();
        self.voter_count() < self.quorum && self.voter_count() + count_quarantined() >= self.quorum
    }

    /// When a quorum will vote, if it only waits for the reclaim periods of newly reached servers.
    pub(crate) fn brief_quarantine_end(&self, now: Instant) -> Option<Instant> {
        if !self.is_quorum_briefly_quarantined(now) {
            return None;
        }

        let quarantined = (0..self.len()).filter(|node| self.is_briefly_quarantined(*node, now));
        let mut ends: Vec<Option<Instant>> = quarantined.map(|node| self.reclaim_end(node)).collect();
        ends.sort_unstable();
        ends[self.quorum - self.voter_count() - 1].filter(|end| *end > now)
    }

    /// When a quorum will vote, if it only waits for quarantines to end.
    pub(crate) fn quorum_expected_at(&self, quorum: usize) -> Option<Instant> {
        let voting_count = (0..self.len()).filter(|node| self.error(*node).is_none()).count();
        if voting_count >= quorum {
            return None;
        }

        let mut ends: Vec<Instant> = (0..self.len()).filter_map(|node| self.quarantine_end(node)).collect();
        ends.sort_unstable();
        ends.get(quorum - voting_count - 1)?.finite()
    }

    /// Whether a quorum is reachable. Quarantined nodes count as reachable.
    pub(crate) fn is_quorum_reachable(&self) -> bool {
        (0..self.len()).filter(|node| self.is_reachable(*node)).count() >= self.quorum
    }
}

// Reports to clients.

impl NodeTable {
    /// The error with which the node rejected its last acquire, if that error affects all writes. The node still gets
    /// acquires, so its next vote clears the error.
    pub(crate) fn write_refusal(&self, node: usize) -> Option<&NodeError> {
        self.write_refusals[node].as_ref()
    }

    /// Notes the node's reply to a request that sets keys, which may begin or end a [refusal](Self::write_refusal).
    /// Returns the change to report, if there is one.
    pub(crate) fn note_vote(&mut self, node: usize, error: Option<&NodeError>, now: Instant) -> Option<NodeChange> {
        let refusal = &mut self.write_refusals[node];
        match error {
            None if refusal.is_none() => return None,
            Some(error) if !error.rejects_all_writes() => return None,
            error => *refusal = error.cloned(),
        }

        self.report_if_changed(node, now)
    }

    /// The node's state as clients see it, and the reason why it grants no locks, if there is one.
    pub(crate) fn state(&self, node: usize, now: Instant) -> (NodeState, Option<NodeError>) {
        match self.error_at(node, now) {
            // This includes a node that is reconnecting immediately after its connection has ended.
            None => match &self.write_refusals[node] {
                None => (NodeState::Up, None),
                refusal => (NodeState::Refusing, refusal.clone()),
            },
            error if self.is_briefly_quarantined(node, now) => (NodeState::Connecting, error),
            error if self.is_barred_from_granting(node) => (NodeState::Quarantined, error),
            // Only the first attempt is shown as connecting. During later attempts, the node remains down.
            error if *self.status(node) == NodeStatus::Connecting && self.last_reported[node].is_none() => {
                (NodeState::Connecting, error)
            }
            error => (NodeState::Down, error),
        }
    }

    /// The current state of each node that has been reported before, so that a new client can catch up.
    pub(crate) fn changes(&self, now: Instant) -> VecDeque<NodeChange> {
        let reported = (0..self.len()).filter(|node| self.last_reported[*node].is_some());
        reported.map(|node| self.build_change(node, now)).collect()
    }

    fn build_change(&self, node: usize, now: Instant) -> NodeChange {
        let (state, error) = self.state(node, now);
        NodeChange { node, state, error }
    }

    /// Returns the node's state if it differs from the last report. The brief quarantine of a newly reached server is
    /// not reported.
    fn report_if_changed(&mut self, node: usize, now: Instant) -> Option<NodeChange> {
        if self.is_briefly_quarantined(node, now) {
            return None;
        }

        let change = self.build_change(node, now);
        let previous = self.last_reported[node].replace(change.state);
        (previous != Some(change.state)).then_some(change)
    }
}

/// A server whose vote counts for this process.
#[derive(Clone, Copy, Debug, Hash)]
pub(crate) struct Voter {
    /// The first eight hex digits of the server's `run_id`.
    pub(crate) run_id_prefix: u32,
    pub(crate) uptime: Duration,
}

/// The state of one node.
#[derive(Clone, Debug, Hash)]
struct NodeEntry {
    status: NodeStatus,
    /// The latest server at this address. It outlives the connection, to be compared with the next server.
    identity: Option<ServerIdentity>,
    /// When `identity` was read, which is the time that its uptime refers to.
    identified_at: Option<Instant>,
    /// When the node last went from connected to disconnected.
    last_connected_at: Option<Instant>,
    /// The node casts no vote before then.
    quarantine_end: Option<Instant>,
    /// From then on the node counts for extensions, even in quarantine. Before then, another process may still count a
    /// vote that the server cast before its restart.
    counts_for_extensions_from: Instant,
    /// After a restart or promotion, holders keep trying to restore their keys until then, even if stale keys are in
    /// the way.
    stale_key_wait_end: Option<Instant>,
    /// Sentinel is promoting a replica of this server. The node casts no vote until then at the latest.
    failover_end: Option<Instant>,
    /// This process has seen the server restart. A replacement that ran beside the previous server does not count.
    has_restarted: bool,
    /// The server may have lost its keys just before the first connection, and holders restore them until then.
    reclaim_end: Option<Instant>,
    /// The server was young at the first connection, and casts no vote before then, unless the membership records vouch
    /// for it. See [`crate::membership::probation`].
    probation_end: Option<Instant>,
    /// Only records that were requested from then on can lift the probation.
    records_count_from: Instant,
    /// The records are still being read, so the probation is not reported to clients yet.
    is_under_review: bool,
    /// Until then a newer protocol version may be locking on the node, so this version acquires no locks there.
    version_barrier_until: Option<Instant>,
    /// Why the node does not vote, or `None` if it does.
    error: Option<NodeError>,
    /// The smoothed round-trip time. Zero before the first reply.
    srtt: Duration,
}

impl NodeEntry {
    fn new() -> Self {
        Self {
            status: NodeStatus::Connecting,
            identity: None,
            identified_at: None,
            last_connected_at: None,
            quarantine_end: None,
            counts_for_extensions_from: Instant::ZERO,
            stale_key_wait_end: None,
            failover_end: None,
            has_restarted: false,
            reclaim_end: None,
            probation_end: None,
            records_count_from: Instant::ZERO,
            is_under_review: false,
            version_barrier_until: None,
            error: Some(NodeError::new(NodeErrorKind::Connect, "still connecting")),
            srtt: Duration::ZERO,
        }
    }

    fn is_voter(&self) -> bool {
        self.error.is_none() && self.status != NodeStatus::Connecting
    }

    fn run_id(&self) -> Option<&str> {
        self.identity.as_ref()?.run_id.as_deref()
    }

    /// When both the quarantine and the probation are over.
    fn votes_from(&self) -> Option<Instant> {
        self.quarantine_end.max(self.probation_end)
    }

    /// The error of a node that is reachable but must not vote at `now`.
    fn quarantine_error(&self, now: Instant) -> Option<NodeError> {
        if is_period_running(self.version_barrier_until, now) {
            return Some(NodeError::outdated());
        }
        if let Some(end) = self.votes_from()
            && now < end
        {
            return Some(NodeError::quarantined(end.saturating_duration_since(now)));
        }
        is_period_running(self.failover_end, now).then(NodeError::failing_over)
    }
}

/// Whether a period with this end is still running. `None` stands for a period that never began, or was cut short.
fn is_period_running(end: Option<Instant>, now: Instant) -> bool {
    end.is_some_and(|end| now < end)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::fixture::config;

    fn up(run_id: &str) -> NodeStatus {
        NodeStatus::Up(ServerIdentity {
            run_id: Some(run_id.into()),
            uptime: Some(Duration::ZERO),
            ..ServerIdentity::default()
        })
    }

    const NOW: Instant = Instant::from_nanos(1);

    fn update(nodes: &mut NodeTable, node: usize, status: NodeStatus) -> Vec<NodeChange> {
        nodes.update(&config(3), NOW, node, status, Duration::ZERO)
    }

    fn error_kinds(nodes: &NodeTable) -> Vec<Option<NodeErrorKind>> {
        (0..nodes.len()).map(|node| nodes.error(node).map(|error| error.kind)).collect()
    }

    #[test]
    fn the_second_address_of_one_server_is_the_duplicate_whichever_connects_first() {
        let mut nodes = NodeTable::new(3, 2);
        update(&mut nodes, 1, up("a"));
        update(&mut nodes, 2, up("b"));
        assert_eq!(error_kinds(&nodes), [Some(NodeErrorKind::Connect), None, None]);

        let changes: Vec<_> = update(&mut nodes, 0, up("a")).iter().map(|change| change.node).collect();
        assert_eq!(changes, [0, 1]);
        assert_eq!(error_kinds(&nodes), [None, Some(NodeErrorKind::Duplicate), None]);
    }

    #[test]
    fn a_duplicate_votes_only_once_the_first_address_has_another_server() {
        let mut nodes = NodeTable::new(2, 2);
        update(&mut nodes, 0, up("a"));
        update(&mut nodes, 1, up("a"));
        update(&mut nodes, 0, NodeStatus::Down(NodeError::new(NodeErrorKind::Connect, "refused")));
        assert_eq!(error_kinds(&nodes), [Some(NodeErrorKind::Connect), Some(NodeErrorKind::Duplicate)]);

        update(&mut nodes, 0, up("c"));
        assert_eq!(error_kinds(&nodes), [None, None]);
    }

    #[test]
    fn a_restarted_server_does_not_count_under_its_second_address_until_its_old_keys_have_expired() {
        let mut nodes = NodeTable::new(3, 2);
        (0..2).for_each(|node| drop(update(&mut nodes, node, up("a"))));
        update(&mut nodes, 0, NodeStatus::Connecting);
        update(&mut nodes, 1, up("b"));
        assert_eq!(error_kinds(&nodes)[1], Some(NodeErrorKind::Quarantined));

        let end = nodes.quarantine_end(1).unwrap();
        assert!(end >= NOW + config(3).max_key_lifetime(config(3).max_ttl));
        assert_eq!([NOW, end].map(|now| nodes.may_extend(1, now)), [false, true]);

        update(&mut nodes, 0, up("b"));
        assert_eq!(error_kinds(&nodes)[..2], [None, Some(NodeErrorKind::Duplicate)]);
    }

    #[test]
    fn a_server_that_was_promoted_between_two_handshakes_is_still_a_duplicate() {
        let mut nodes = NodeTable::new(2, 2);
        update(&mut nodes, 0, up("a"));
        let promoted =
            ServerIdentity { run_id: Some("a".into()), promoted_replid: Some("p".into()), ..ServerIdentity::default() };
        update(&mut nodes, 1, NodeStatus::Up(promoted));
        assert_eq!(error_kinds(&nodes), [None, Some(NodeErrorKind::Duplicate)]);
    }

    #[test]
    fn a_node_that_is_down_for_a_new_reason_is_not_reported_again() {
        let mut nodes = NodeTable::new(1, 1);
        let down = |text: &str| NodeStatus::Down(NodeError::new(NodeErrorKind::Connect, text));
        assert_eq!(update(&mut nodes, 0, down("refused")).len(), 1);
        assert_eq!(update(&mut nodes, 0, down("refused again")).len(), 0);
        assert_eq!(&*nodes.error(0).unwrap().message, "refused again");
        assert_eq!(update(&mut nodes, 0, NodeStatus::Connecting).len(), 0);
        assert_eq!(nodes.state(0, NOW).0, NodeState::Down, "a reconnecting node stays down for clients");
        assert_eq!(update(&mut nodes, 0, up("a")).len(), 1);
        assert_eq!(update(&mut nodes, 0, up("a")).len(), 0);
    }

    #[test]
    fn the_wait_for_connections_ends_with_the_last_node_or_without_stragglers_at_a_quorum() {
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
