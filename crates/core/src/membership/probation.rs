//! Decides from the membership records whether a young server is *new*, so that it has forgotten no lock.
//!
//! Locking does not depend on this, because young servers can vote in a [wide round](crate::nodes::round_rule). But
//! that needs a spare node, and people who have just started three servers expect to be able to stop one. So a server
//! that this process has not seen restart counts as new in three cases:
//!
//! 1. **Another process trusts it,** according to a record under each key prefix in use.
//! 2. **The records of all nodes show no earlier use.** A lock that the server has forgotten was also on another node,
//!    where the holder's record names the server's previous run.
//! 3. **A quorum that includes it has started together.** That is taken for a cold start, so that locking can begin
//!    while a node is missing. This case is a heuristic, and `docs/explanation/guarantees.md` names the restarts for
//!    which it is wrong.
//!
//! None of them applies while a record names a server that may be this one's previous run, even if that record turns up
//! later. In cases 2 and 3, the records must have been requested after the server's reclaim period. By then, every
//! round has ended in which its previous run may have voted.

use core::time::Duration;

use crate::membership::MembershipTracker;
use crate::membership::record::Membership;
use crate::nodes::mask::NodeMask;
use crate::nodes::table::NodeTable;
use crate::prelude::*;
use crate::time::Instant;

/// Servers whose uptimes differ by no more than this are taken for a cold start.
pub const COLD_START_WINDOW: Duration = Duration::from_secs(2);

/// Updates the trust in each server that may be new, and requests the records that are missing for that. It must be
/// called whenever a node or a record has changed. Returns whether any server was reviewed, in which case the table
/// must be refreshed.
pub(crate) fn review_probation(nodes: &mut NodeTable, membership: &mut MembershipTracker, now: Instant) -> bool {
    let may_be_new = |node: &usize| nodes.trust(*node).may_be_new() && nodes.is_reachable(*node);
    let reviewed: NodeMask = (0..nodes.len()).filter(may_be_new).collect();

    for node in reviewed.iter() {
        let trust = *nodes.trust(node);
        let since = trust.reclaim_end();
        let needs_fresh_records = !trust.is_trusted() && now >= since;
        if needs_fresh_records {
            membership.sync_unless_synced_since(since);
        }

        let evidence = Evidence { nodes, membership, now, node, since };
        let has_fresh_records = needs_fresh_records && !evidence.is_reading();
        let seems_new = trust.is_trusted()
            || evidence.is_vouched_for()
            || (has_fresh_records && (evidence.is_unused() || evidence.is_cold_start()));

        if seems_new && !evidence.may_have_predecessor() {
            nodes.trust_mut(node).on_found_new();
        } else if trust.is_trusted() || (has_fresh_records && nodes.has_attempted_all_connects()) {
            nodes.trust_mut(node).on_found_suspect(now);
        }
    }

    !reviewed.is_empty()
}

/// What this process knows about the server of one `node` at one instant.
struct Evidence<'a> {
    nodes: &'a NodeTable,
    membership: &'a MembershipTracker,
    now: Instant,
    node: usize,
    /// Only records that were requested from then on are fresh enough.
    since: Instant,
}

impl Evidence<'_> {
    /// Whether records are about to arrive.
    fn is_reading(&self) -> bool {
        self.nodes.is_quorum_reachable() && self.recording_nodes().any(|node| self.membership.will_read(node))
    }

    /// Case 1.
    fn is_vouched_for(&self) -> bool {
        self.nodes.run_id_prefix(self.node).is_some_and(|run| self.membership.is_trusted_by_others(run))
    }

    /// Case 2.
    fn is_unused(&self) -> bool {
        let has_all_records =
            (0..self.nodes.len()).all(|node| self.has_read(node) && self.membership.has_all_records(node));
        let was_left_out = |run| self.membership.was_locking_possible_without(run, self.now);

        has_all_records && !self.nodes.run_id_prefix(self.node).is_some_and(was_left_out)
    }

    /// Case 3.
    fn is_cold_start(&self) -> bool {
        let Some(own_uptime) = self.nodes.uptime(self.node, self.now) else { return false };
        let has_started_together = |node: &usize| {
            let is_close = |uptime: Duration| uptime.abs_diff(own_uptime) <= COLD_START_WINDOW;
            self.nodes.is_reachable(*node) && self.nodes.uptime(*node, self.now).is_some_and(is_close)
        };

        (0..self.nodes.len()).filter(has_started_together).count() >= self.nodes.quorum
            && self.recording_nodes().all(|node| self.has_read(node))
    }

    /// The reachable nodes that store records. A server that hides its `run_id` or its uptime stores none.
    fn recording_nodes(&self) -> impl Iterator<Item = usize> {
        let is_recording = |node: &usize| {
            let is_identified = self.nodes.run_and_uptime(*node, self.now).is_some();
            self.membership.is_enabled() && is_identified && self.nodes.is_reachable(*node)
        };
        (0..self.nodes.len()).filter(is_recording)
    }

    /// Whether the current server of `node` has replied to a fresh request for its records.
    fn has_read(&self, node: usize) -> bool {
        self.nodes.run_id_prefix(node).is_some_and(|run| self.membership.has_read(node, run, self.since))
    }

    /// Whether a record names a server that has disappeared, and that no record names together with this one.
    ///
    /// A server has disappeared if its record has more servers unknown to this process than there are nodes whose
    /// server this process does not know.
    fn may_have_predecessor(&self) -> bool {
        let Some(run) = self.nodes.run_id_prefix(self.node) else { return false };
        let known: Vec<u32> = (0..self.nodes.len()).filter_map(|node| self.nodes.run_id_prefix(node)).collect();
        let unknown_nodes = self.nodes.len() - known.len();

        let records = || self.membership.recent_memberships(self.now).map(Membership::servers);
        let ran_beside = |other: &u32| records().any(|servers| servers.contains(&run) && servers.contains(other));

        records().any(|servers| {
            let unknown = || servers.iter().filter(|server| !known.contains(server));
            unknown().count() > unknown_nodes && !unknown().all(ran_beside)
        })
    }
}
