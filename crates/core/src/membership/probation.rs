//! Whether a process may trust a server that is younger than the quarantine when it first reaches it.
//!
//! Such a server has either started for the first time, or has restarted and forgotten locks that are still valid. The process has
//! not seen which, and the server cannot tell. Always waiting for the quarantine would delay each `docker compose up` by a minute, so
//! the server is put on *probation*: it casts no vote until the quarantine is over, or until the [records](crate::membership) of the
//! nodes show that waiting is needless. They do so in one of three ways:
//!
//! 1. For each key prefix in use, a record lists the server as a voter. Another process has already decided to trust it.
//! 2. The records of all nodes have been read. A forgotten lock was also on some other node, whose record tells of it.
//! 3. A quorum, including this server, started within [`COLD_START`]. That is taken for a cold start, so that locking can begin while
//!    a node is missing. It is the one guess here, and `docs/guarantees.md` names the restarts for which it is wrong.
//!
//! In cases 2 and 3, the records must not tell of earlier use. [`NodeTable::check_uptimes`]
//! quarantines a server that started after locking had begun. That needs a few seconds of difference, because uptimes are rounded, so
//! this file also looks for voters that are no longer there. The records must also be fresh: they are read after the first contact with
//! the server, and if it has only just started, a second later, when every round has ended in which its predecessor may have voted.

use core::time::Duration;

use crate::membership::MembershipTracker;
use crate::nodes::status::NodeChange;
use crate::nodes::table::NodeTable;
use crate::prelude::*;
use crate::time::Instant;

/// Servers whose uptimes differ by no more than this have started together.
const COLD_START: Duration = Duration::from_secs(2);

/// Ends the probation of each node that the records vouch for. It must be called whenever a node or a record has
/// changed.
pub(crate) fn review_probation(nodes: &mut NodeTable, membership: &MembershipTracker, now: Instant) -> Vec<NodeChange> {
    if !nodes.has_probation(now) {
        return Vec::new();
    }

    for node in 0..nodes.len() {
        if !nodes.is_on_probation(node, now) {
            continue;
        }

        let evidence = Evidence { nodes, membership, now };
        if evidence.is_vouched_for(node) {
            nodes.pass_probation(node, now);
        } else if !evidence.is_pending(node) {
            nodes.confirm_probation(node);
        }
    }
    nodes.refresh_all(now)
}

/// What this process knows about the servers and their records at one instant.
struct Evidence<'a> {
    nodes: &'a NodeTable,
    membership: &'a MembershipTracker,
    now: Instant,
}

impl Evidence<'_> {
    fn is_pending(&self, node: usize) -> bool {
        let is_reading = |other: usize| self.is_unread(other, node) && self.membership.will_read(other);
        !self.nodes.has_attempted_all() || (0..self.nodes.len()).any(is_reading)
    }

    /// Whether a node can be reached, but has not told yet what its records say about the server on probation.
    fn is_unread(&self, node: usize, on_probation: usize) -> bool {
        self.nodes.is_reachable(node) && !self.has_read(node, on_probation)
    }

    fn is_vouched_for(&self, node: usize) -> bool {
        let Some((run, uptime)) = self.nodes.run_and_uptime(node, self.now) else { return false };
        if self.membership.lists_as_voter(run, self.now) {
            return true;
        }

        let nodes = 0..self.nodes.len();
        if nodes.clone().any(|other| self.is_unread(other, node)) {
            return false;
        }
        let is_peer = |other: &usize| {
            let theirs = self.nodes.run_and_uptime(*other, self.now).filter(|_| self.nodes.is_reachable(*other));
            theirs.is_some_and(|(_, theirs)| theirs.abs_diff(uptime) <= COLD_START)
        };
        let peers = nodes.clone().filter(is_peer).count();
        let has_evidence = peers >= self.nodes.quorum || nodes.clone().all(|other| self.has_read(other, node));

        // After a restart of all servers, processes may report the earlier ones until they have noticed it.
        has_evidence && (peers == nodes.len() || !self.has_lost_a_voter())
    }

    /// Whether this process knows all that the node's present server can tell about the server on probation.
    fn has_read(&self, node: usize, on_probation: usize) -> bool {
        let since = self.nodes.evidence_from(on_probation);
        match self.nodes.run_and_uptime(node, self.now) {
            Some((run, _)) => self.nodes.is_duplicate(node) || self.membership.has_read(node, run, since),
            // A server that hides its `run_id` or its uptime keeps no record.
            None => self.nodes.is_reachable(node),
        }
    }

    /// Whether a record lists more unknown servers than there are nodes that could be them.
    fn has_lost_a_voter(&self) -> bool {
        let runs = (0..self.nodes.len()).filter_map(|node| self.nodes.run_and_uptime(node, self.now));
        let known: Vec<u32> = runs.map(|(run, _)| run).collect();
        let unknown_nodes = self.nodes.len() - known.len();

        let mut lists = self.membership.live_lists(self.now);
        lists.any(|list| list.servers().iter().filter(|server| !known.contains(server)).count() > unknown_nodes)
    }
}
