//! What the table reports to clients.

use alloc::collections::VecDeque;

use super::NodeTable;
use crate::error::NodeError;
use crate::nodes::last_report::LastReport;
use crate::nodes::status::{NodeChange, NodeState, NodeStatus};
use crate::nodes::write_health::WriteHealth;
use crate::time::Instant;

impl NodeTable {
    pub(crate) fn write_health(&self, node: usize) -> &WriteHealth {
        &self.write_health[node]
    }

    /// The error with which the node refuses all locks, if it does. It still gets acquires and write probes.
    pub(crate) fn write_refusal(&self, node: usize) -> Option<&NodeError> {
        self.write_health[node].refusal()
    }

    /// Whether the node votes and accepts writes.
    pub(crate) fn is_granting(&self, node: usize) -> bool {
        self.error(node).is_none() && self.write_refusal(node).is_none()
    }

    /// Why the node would grant no lock: it cannot vote, or it refuses writes.
    pub(crate) fn grant_error(&self, node: usize, now: Instant) -> Option<NodeError> {
        self.error_at(node, now).or_else(|| self.write_refusal(node).cloned())
    }

    /// Notes a reply that may begin or end a [refusal](Self::write_refusal). Returns the change to report, if there is
    /// one.
    pub(crate) fn update_write_health(
        &mut self,
        node: usize,
        now: Instant,
        update: impl FnOnce(&mut WriteHealth),
    ) -> Option<NodeChange> {
        let was_refusing = self.write_refusal(node).is_some();
        update(&mut self.write_health[node]);

        if was_refusing || self.write_refusal(node).is_some() { self.report_if_changed(node, now) } else { None }
    }

    /// The node's state as clients see it, and the reason why it grants no locks, if there is one.
    pub(crate) fn state(&self, node: usize, now: Instant) -> (NodeState, Option<NodeError>) {
        match self.error_in_normal_round(node, now) {
            // This includes a node that is reconnecting immediately after its connection has ended.
            None => match self.write_refusal(node) {
                None => (NodeState::Up, None),
                refusal => (NodeState::Refusing, refusal.cloned()),
            },
            error if self.is_briefly_quarantined(node) => (NodeState::Connecting, error),
            error if self.entries[node].role.is_restricted() => (NodeState::Quarantined, error),
            // Only the first attempt is shown as connecting. During later attempts, the node remains down.
            error if *self.status(node) == NodeStatus::Connecting && self.last_reported[node].is_none() => {
                (NodeState::Connecting, error)
            }
            error => (NodeState::Down, error),
        }
    }

    /// The current state of each node that has been reported before, so that a new client can catch up.
    pub(crate) fn changes(&self, now: Instant) -> VecDeque<NodeChange> {
        let catch_up = |node: usize| {
            let state = self.last_reported[node].as_ref()?.state;
            let change = self.build_change(node, now);
            if !self.is_briefly_quarantined(node) {
                return Some(change);
            }
            // Nobody is told when such a quarantine ends, so the new client learns what the others were last told.
            Some(NodeChange { node, state, error: change.error.filter(|_| state != NodeState::Up) })
        };
        (0..self.len()).filter_map(catch_up).collect()
    }

    fn build_change(&self, node: usize, now: Instant) -> NodeChange {
        let (state, error) = self.state(node, now);
        NodeChange { node, state, error }
    }

    /// Returns the node's state if it is news since the [`LastReport`]. The brief quarantine of a newly reached server
    /// is not reported.
    pub(super) fn report_if_changed(&mut self, node: usize, now: Instant) -> Option<NodeChange> {
        if self.is_briefly_quarantined(node) {
            return None;
        }

        let change = self.build_change(node, now);
        let Some(last_report) = &mut self.last_reported[node] else {
            self.last_reported[node] = Some(LastReport::new(&change));
            return Some(change);
        };
        last_report.update(&change, now).then_some(change)
    }
}
