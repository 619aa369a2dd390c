//! What calls, clients and users learn of the nodes' states.

use alloc::collections::VecDeque;
use core::time::Duration;

use crate::api::{NodeChange, NodeStatus};
use crate::error::NodeError;
use crate::membership::Voter;
use crate::nodes::identity::ServerIdentity;
use crate::nodes::table::NodeTable;
use crate::prelude::*;
use crate::time::Instant;

impl NodeTable {
    /// Whether there will be a quorum if each node votes that the client is connecting to.
    fn may_vote(&self, quorum: usize) -> bool {
        (0..self.len()).filter(|node| self.fault(*node).is_none() || self.is_connecting(*node)).count() >= quorum
    }

    /// Whether too few nodes are connected for a quorum, and the client is connecting again to those that it needs.
    pub(crate) fn is_reconnecting_quorum(&self, quorum: usize) -> bool {
        let is_returning = |node: usize| self.is_connecting(node) && self.last_reported[node].is_some();
        self.voter_count() < quorum && self.may_vote(quorum) && (0..self.len()).any(is_returning)
    }

    /// Whether each node has been reached, or has failed, since it began to connect.
    pub(crate) fn all_attempted(&self) -> bool {
        (0..self.len()).all(|node| !self.is_connecting(node))
    }

    /// Whether calls stop waiting for the first contact: all nodes have been tried, too many have failed, or a quorum votes and the
    /// time for the last nodes is over.
    pub(crate) fn connect_wait_is_over(&self, quorum: usize, patient: bool) -> bool {
        self.all_attempted() || !self.may_vote(quorum) || (!patient && self.voter_count() >= quorum)
    }

    /// The start of the node's `run_id` as a number, and its uptime, if the node tells both. The uptime may be up to one
    /// second too short.
    pub(crate) fn run_and_uptime(&self, node: usize, now: Instant) -> Option<(u32, Duration)> {
        let ServerIdentity { run_id: run, uptime, .. } = self.identity(node, now)?;
        Some((u32::from_str_radix(run?.get(..8)?, 16).ok()?, uptime?))
    }

    /// The servers whose votes count now, as far as they tell their `run_id` and their uptime.
    pub(crate) fn voters(&self, now: Instant) -> impl Iterator<Item = Voter> {
        let voting = (0..self.len()).filter(|node| self.fault(*node).is_none());
        voting.filter_map(move |node| self.run_and_uptime(node, now)).map(|(run, uptime)| Voter { run, uptime })
    }

    /// Whether a quorum needs servers that are new to this process, and that holders may be bringing their keys to. Calls wait for that
    /// as for the first connection.
    pub(crate) fn quorum_is_reclaiming(&self, now: Instant) -> bool {
        let starting = || (0..self.len()).filter(|node| self.is_reclaiming(*node, now)).count();
        self.voter_count() < self.quorum && self.voter_count() + starting() >= self.quorum
    }

    /// When a quorum will vote, if it only waits for holders to restore their keys on servers that are new to this process.
    pub(crate) fn startup_end(&self, now: Instant) -> Option<Instant> {
        if !self.quorum_is_reclaiming(now) {
            return None;
        }
        let starting = (0..self.len()).filter(|node| self.is_reclaiming(*node, now));
        let mut ends: Vec<Instant> = starting.map(|node| self.reclaim_end(node)).collect();
        ends.sort_unstable();
        Some(ends[self.quorum - self.voter_count() - 1]).filter(|end| *end > now)
    }

    /// Notes whether a quorum can be reached.
    pub(crate) fn update_availability(&mut self, now: Instant) {
        if (0..self.len()).filter(|node| self.is_reachable(*node)).count() >= self.quorum {
            self.no_quorum_since = Instant::NEVER;
        } else if self.all_attempted() {
            self.no_quorum_since = self.no_quorum_since.min(now);
        }
    }

    /// For how long no quorum could be reached. Zero if one can, even if it gives no locks yet.
    pub(crate) fn outage_duration(&self, now: Instant) -> Duration {
        now.saturating_duration_since(self.no_quorum_since)
    }

    pub(crate) fn is_away(&self) -> bool {
        self.no_quorum_since != Instant::NEVER
    }

    /// When a quorum will vote, if it only waits for quarantines to end.
    pub(crate) fn quorum_expected_at(&self, quorum: usize) -> Option<Instant> {
        let end = |node: usize| match self.fault(node) {
            None => Instant::default(),
            Some(_) => self.quarantine_end(node).unwrap_or(Instant::NEVER),
        };
        let mut ends: Vec<Instant> = (0..self.len()).map(end).collect();
        ends.sort_unstable();
        Some(ends[quorum - 1]).filter(|at| *at != Instant::default() && *at != Instant::NEVER)
    }

    /// Why the server refused the last lock that it was asked for.
    pub(crate) fn refusal(&self, node: usize) -> Option<&NodeError> {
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

    /// The word for the node's state, and why it gives no locks.
    pub(crate) fn state(&self, node: usize, now: Instant) -> (&'static str, Option<NodeError>) {
        match self.fault_at(node, now) {
            // Also while it connects again at once, after its connection has ended.
            None => match &self.refusals[node] {
                None => ("up", None),
                refusal => ("refusing", refusal.clone()),
            },
            fault if self.is_reclaiming(node, now) => ("connecting", fault),
            fault if self.is_quarantined(node) => ("quarantined", fault),
            // Later it is down until it is connected.
            fault if *self.status(node) == NodeStatus::Connecting && self.last_reported[node].is_none() => {
                ("connecting", fault)
            }
            fault => ("down", fault),
        }
    }

    /// The present state of each node that clients have been told about.
    pub(crate) fn changes(&self, now: Instant) -> VecDeque<NodeChange> {
        let told = (0..self.len()).filter(|node| self.last_reported[*node].is_some());
        told.map(|node| self.change(node, now)).collect()
    }

    fn change(&self, node: usize, now: Instant) -> NodeChange {
        let (state, fault) = self.state(node, now);
        NodeChange { node, state, fault }
    }

    /// Returns the node's state if clients have been told another one. They are not told of a server that has only just started.
    pub(crate) fn report(&mut self, node: usize, now: Instant) -> Option<NodeChange> {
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
        (0..nodes.len()).map(|node| nodes.fault(node).map(|fault| fault.code)).collect()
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
        assert_eq!(&*nodes.fault(0).unwrap().message, "refused again");
        assert_eq!(update(&mut nodes, 0, NodeStatus::Connecting).len(), 0);
        assert_eq!(nodes.state(0, NOW).0, "down", "it is still the last that clients were told");
        assert_eq!(update(&mut nodes, 0, up("a")).len(), 1);
        assert_eq!(update(&mut nodes, 0, up("a")).len(), 0);
    }

    #[test]
    fn the_first_contact_ends_with_the_last_node_or_later_with_a_quorum() {
        let mut nodes = NodeTable::new(3, 2);
        let down = || NodeStatus::Down(NodeError::new(NodeErrorKind::Connect, "refused"));
        update(&mut nodes, 0, up("a"));
        assert!(!nodes.connect_wait_is_over(2, false));
        update(&mut nodes, 1, up("b"));
        assert!(!nodes.connect_wait_is_over(2, true));
        assert!(nodes.connect_wait_is_over(2, false));
        update(&mut nodes, 1, down());
        assert!(!nodes.connect_wait_is_over(2, false));
        update(&mut nodes, 2, down());
        assert!(nodes.connect_wait_is_over(2, true));
    }
}
