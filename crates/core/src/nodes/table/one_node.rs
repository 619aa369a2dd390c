//! Queries about one node.

use alloc::sync::Arc;
use core::time::Duration;

use super::NodeTable;
use super::entry::{NodeEntry, is_period_running};
use crate::config::Config;
use crate::error::NodeError;
use crate::nodes::identity::ServerIdentity;
use crate::nodes::role::Role;
use crate::nodes::status::NodeStatus;
use crate::nodes::trust::{ServerTrust, Trust};
use crate::time::Instant;

/// A node with a shorter RTT never counts as slow, however fast the other nodes are.
const SLOW_RTT_MIN: Duration = Duration::from_millis(10);

impl NodeTable {
    pub(crate) fn role(&self, node: usize) -> Role {
        self.entries[node].role
    }

    /// Why the node does not vote, as of the last refresh. `None` if it does.
    pub(crate) fn error(&self, node: usize) -> Option<&NodeError> {
        if self.role(node) == Role::YoungVoter { None } else { self.entries[node].error.as_ref() }
    }

    /// Like [`Self::error`], but the error of a quarantine states the time that remains at `now`.
    pub(crate) fn error_at(&self, node: usize, now: Instant) -> Option<NodeError> {
        self.error(node).and_then(|_| self.error_in_normal_round(node, now))
    }

    /// Like [`Self::error_at`], but a young server has its error even if it votes in other rounds.
    pub(crate) fn error_in_normal_round(&self, node: usize, now: Instant) -> Option<NodeError> {
        let entry = &self.entries[node];
        let cached = entry.error.as_ref()?;
        let current = if entry.role.is_restricted() { entry.quarantine_error(now) } else { None };
        Some(current.unwrap_or_else(|| cached.clone()))
    }

    pub(crate) fn trust(&self, node: usize) -> &ServerTrust {
        &self.entries[node].trust
    }

    pub(crate) fn status(&self, node: usize) -> &NodeStatus {
        &self.entries[node].status
    }

    /// Whether an attempt to connect is in progress whose result calls wait for.
    pub(crate) fn is_connecting(&self, node: usize) -> bool {
        self.entries[node].status == NodeStatus::Connecting
    }

    pub(crate) fn is_connected(&self, node: usize) -> bool {
        matches!(self.entries[node].status, NodeStatus::Up(_) | NodeStatus::Recovered)
    }

    /// Whether requests can be sent to the node, even if it does not vote.
    pub(crate) fn is_reachable(&self, node: usize) -> bool {
        !matches!(self.role(node), Role::Duplicate | Role::Down)
    }

    /// Whether a vote that the node has already cast must no longer count, because its server has changed or a veto
    /// has begun. Mere youth does not suffice, because a round judges that when it begins.
    pub(crate) fn has_withdrawn_vote(&self, node: usize, now: Instant) -> bool {
        let entry = &self.entries[node];
        let has_changed = entry.trust.state() == Trust::Reclaiming && !entry.trust.is_undecided();
        entry.role.is_restricted() && (has_changed || entry.vetoes.end_after(now).is_some())
    }

    /// Whether the node counts for an extension that is sent now, even if it grants no new locks.
    pub(crate) fn may_extend(&self, config: &Config, node: usize, now: Instant) -> bool {
        let NodeEntry { trust, vetoes, .. } = &self.entries[node];
        let is_counted_twice = is_period_running(vetoes.counted_twice_until, now);
        self.is_reachable(node) && trust.counts_for_extensions(config, now) && !is_counted_twice
    }

    /// See [`ServerTrust::stale_key_wait_end`].
    pub(crate) fn stale_key_wait_end(&self, node: usize) -> Option<Instant> {
        self.trust(node).stale_key_wait_end()
    }

    /// Whether a newly reached node is quarantined for its reclaim period or its probation, which end in a moment.
    /// Nothing is known to have happened to its server, so this is no outage.
    pub(super) fn is_briefly_quarantined(&self, node: usize) -> bool {
        let NodeEntry { role, trust, error, .. } = &self.entries[node];
        // This error is only given if no longer quarantine applies.
        let is_only_unidentified = || *error == Some(NodeError::unidentified());
        role.is_restricted() && (trust.is_undecided() || is_only_unidentified())
    }

    /// The identity of the node's latest server, as it was when the connection was made.
    pub(crate) fn identity(&self, node: usize) -> Option<&ServerIdentity> {
        self.entries[node].identity.as_ref()
    }

    /// For how long the node's latest server has been running, if it reports that. This may be up to one second off.
    pub(crate) fn uptime(&self, node: usize, now: Instant) -> Option<Duration> {
        let elapsed = now.saturating_duration_since(self.entries[node].identified_at);
        Some(self.identity(node)?.uptime?.saturating_add(elapsed))
    }

    /// See [`ServerIdentity::incarnation`].
    pub(crate) fn incarnation(&self, node: usize) -> Option<Arc<str>> {
        self.entries[node].identity.as_ref()?.incarnation()
    }

    /// The first eight hex digits of the server's `run_id`, and its uptime, if it reports both.
    pub(crate) fn run_and_uptime(&self, node: usize, now: Instant) -> Option<(u32, Duration)> {
        Some((self.run_id_prefix(node)?, self.uptime(node, now)?))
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
