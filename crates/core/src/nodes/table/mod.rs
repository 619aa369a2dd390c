//! The state of all nodes: which of them vote, which are quarantined, and what was last reported to the clients.
//!
//! The table combines each connection's [`NodeStatus`] with the rules of the [restart guard](super::trust). Rounds
//! and held locks consult it before they send a request or count a reply.

mod all_nodes;
mod entry;
mod one_node;
mod reports;
#[cfg(test)]
mod tests;

use core::time::Duration;

use self::entry::NodeEntry;
use crate::config::{Config, RestartGuard};
use crate::error::{NodeError, NodeErrorKind};
use crate::nodes::identity::ServerIdentity;
use crate::nodes::last_report::LastReport;
use crate::nodes::mask::NodeMask;
use crate::nodes::role::Role;
use crate::nodes::round_rule::RoundRule;
use crate::nodes::status::{NodeChange, NodeStatus};
use crate::nodes::trust::{Encounter, ServerTrust, Trust};
use crate::nodes::write_health::WriteHealth;
use crate::prelude::*;
use crate::time::{Instant, earliest};

/// A new sample has a weight of 1/8 in the smoothed RTT, as in TCP (RFC 6298).
const SRTT_WEIGHT: u32 = 8;
/// The longest time for which a pending failover keeps a node from voting. Sentinel notices a promotion after about a
/// second. But if the replica hangs, Sentinel waits for three minutes, during which the primary still works.
const FAILOVER_TIMEOUT: Duration = Duration::from_secs(5);

/// The state of all nodes, by their index in the configuration.
///
/// Each node has a [`Role`], which only [`Self::refresh_all`] recomputes. So a quarantine does not end by itself: the
/// engine refreshes the table at [`Self::next_quarantine_end`].
#[derive(Clone, Debug, Hash)]
pub(crate) struct NodeTable {
    entries: Vec<NodeEntry>,
    pub(crate) quorum: usize,
    next_quarantine_end: Option<Instant>,
    /// A quorum has been able to vote at some time.
    has_had_quorum: bool,
    /// When the server with each node's known `run_id` last replied. A connection may have been dead for a long time
    /// before this process notices.
    last_reply_at: Vec<Option<Instant>>,

    // No vote depends on the remaining fields.
    write_health: Vec<WriteHealth>,
    /// See [`EngineInput::Lag`](crate::EngineInput::Lag).
    lagging: NodeMask,
    /// `None` before the first report.
    last_reported: Vec<Option<LastReport>>,
}

// Updates.

impl NodeTable {
    pub(crate) fn new(node_count: usize, quorum: usize) -> Self {
        Self {
            entries: (0..node_count).map(|_| NodeEntry::new()).collect(),
            quorum,
            next_quarantine_end: None,
            has_had_quorum: false,
            last_reply_at: vec![None; node_count],
            write_health: vec![WriteHealth::default(); node_count],
            lagging: NodeMask::default(),
            last_reported: vec![None; node_count],
        }
    }

    /// Applies a node's new status, and returns whether its server may have lost keys that holders have to restore.
    /// This takes effect with the next [`Self::refresh_all`].
    pub(crate) fn update(&mut self, config: &Config, now: Instant, node: usize, status: NodeStatus) -> bool {
        // A node that has recovered from a timeout is the same server, so it votes or stays quarantined as before.
        let may_lack_keys = match &status {
            NodeStatus::Up(identity) => self.on_connected(config, now, node, identity),
            NodeStatus::Down(_) | NodeStatus::Connecting | NodeStatus::Recovered => false,
        };

        self.entries[node].status = status;
        self.lagging.remove(node);
        may_lack_keys
    }

    /// Judges the server on a new connection, unless it is the same as before. The node's entry still has its old
    /// status.
    fn on_connected(&mut self, config: &Config, now: Instant, node: usize, identity: &ServerIdentity) -> bool {
        self.write_health[node].on_connected();

        let encounter = self.classify(config, now, node, identity);
        let duplicates_disconnected_node =
            self.find_duplicated_node(node).is_some_and(|original| !self.is_connected(original));
        let entry = &mut self.entries[node];

        if let Some(encounter) = encounter {
            entry.trust = ServerTrust::new(config, now, identity, encounter);
        }
        if duplicates_disconnected_node && matches!(encounter, Some(Encounter::Changed { .. })) {
            entry.vetoes.counted_twice_until = Some(now + config.quarantine());
        }
        entry.vetoes.failover_until = None;
        entry.min_rtt = None;

        // A server that has begun to hide its `run_id` may have restarted, so holders get the time to check their keys
        // before it grants any. More likely, only its ACL has changed, which must not stop it for a whole quarantine.
        let was_identified = core::mem::replace(&mut entry.is_identified, identity.run_id.is_some());
        if entry.is_identified {
            entry.vetoes.unidentified_until = None;
        } else if was_identified && config.restart_guard != RestartGuard::Off {
            entry.vetoes.unidentified_until = Some(now + config.reclaim_period_after_change());
        }

        // An identity without a `run_id` cannot be compared, so it does not replace an earlier one.
        if entry.is_identified || entry.identity.is_none() {
            entry.identity = Some(identity.clone());
            entry.identified_at = now;
        }

        let may_lack_keys = encounter.is_some() && entry.trust.stale_key_wait_end().is_some();
        self.note_reply(node, now);
        may_lack_keys
    }

    /// How the server on a new connection relates to the previous one. `None` if there is no sign that it differs.
    fn classify(&self, config: &Config, now: Instant, node: usize, identity: &ServerIdentity) -> Option<Encounter> {
        let entry = &self.entries[node];
        let first = Encounter::First { was_down: matches!(entry.status, NodeStatus::Down(_)) };
        let Some(previous) = &entry.identity else { return Some(first) };
        // A server that has never shown its `run_id` has never been judged either.
        if previous.run_id.is_none() && identity.run_id.is_some() {
            return Some(first);
        }

        if let Some(last_reply_at) = self.last_reply_at[node]
            && identity.is_known_to_differ_from(previous)
        {
            return Some(Encounter::Changed { silent_for: now.saturating_duration_since(last_reply_at) });
        }
        // A server that hides its `run_id` may have restarted before any connection, and not only the first.
        (config.restart_guard == RestartGuard::Strict && identity.run_id.is_none()).then_some(first)
    }

    pub(crate) fn note_reply(&mut self, node: usize, now: Instant) {
        if self.entries[node].is_identified {
            self.last_reply_at[node] = Some(now);
        }
    }

    /// Changes take effect with the next [`Self::refresh_all`].
    pub(crate) fn trust_mut(&mut self, node: usize) -> &mut ServerTrust {
        &mut self.entries[node].trust
    }

    /// Has each [new](Trust::New) server judged again. That is not reported to clients unless the verdict changes.
    pub(crate) fn on_new_prefix(&mut self, now: Instant) {
        for node in 0..self.len() {
            if self.trust(node).state() != Trust::New {
                continue;
            }

            let entry = &mut self.entries[node];
            entry.trust.on_new_prefix(now);
            if entry.role == Role::Voter {
                (entry.role, entry.error) = entry.judge(now);
            }

            // The engine's next tick refreshes the table, and then requests the records.
            self.next_quarantine_end = Some(now);
        }
    }

    /// Keeps the node from voting while a newer protocol version may be locking there. This takes effect with the next
    /// [`Self::refresh_all`].
    pub(crate) fn set_version_barrier(&mut self, node: usize, until: Instant) {
        self.entries[node].vetoes.version_barrier_until = Some(until);
    }

    /// Notes that Sentinel has selected a replica to replace the node's server, or has abandoned that failover.
    ///
    /// The replica stops replicating at once, so it would not know the locks that the server grants from now on. The
    /// node therefore stops voting with the next [`Self::refresh_all`], but held locks are still renewed and released
    /// on it.
    pub(crate) fn note_failover(&mut self, node: usize, now: Instant, is_pending: bool) {
        self.entries[node].vetoes.failover_until = is_pending.then(|| now + FAILOVER_TIMEOUT);
    }

    /// Recomputes each node's role as of `now`, and everything that depends on the roles. Returns the changes to
    /// report.
    pub(crate) fn refresh_all(&mut self, config: &Config, now: Instant) -> Vec<NodeChange> {
        let changes = (0..self.len()).filter_map(|node| self.refresh(node, now)).collect();

        let have_all_changed = self.entries.iter().all(|entry| entry.trust.is_young_after_change());
        if have_all_changed && config.restart_guard == RestartGuard::Observed && self.is_full_restart(config, now) {
            self.entries.iter_mut().for_each(|entry| entry.trust.on_full_restart());
        }

        let quarantined = self.entries.iter().filter(|entry| entry.role.is_restricted());
        let ends = quarantined.flat_map(|entry| [entry.trust.next_change_at(), entry.vetoes.end_after(now)]);
        self.next_quarantine_end = earliest(ends).and_then(Instant::finite);

        // Whether a round can really win also depends on its TTL.
        let electorate = self.electorate(config, now);
        if let Some(RoundRule::Wide { .. } | RoundRule::FullRestart) = electorate.choose_rule(config, electorate.young)
        {
            for node in electorate.young.iter() {
                self.entries[node].role = Role::YoungVoter;
            }
        }
        self.has_had_quorum |= self.voter_count() >= self.quorum;

        changes
    }

    fn refresh(&mut self, node: usize, now: Instant) -> Option<NodeChange> {
        self.entries[node].trust = self.entries[node].trust.at(now);

        let (role, error) = match &self.entries[node].status {
            // The result of the attempt to connect will decide. Until then, only a quarantine may begin or end.
            NodeStatus::Connecting if !self.is_reachable(node) => return None,
            NodeStatus::Down(error) => (Role::Down, Some(error.clone())),
            NodeStatus::Up(_) | NodeStatus::Recovered | NodeStatus::Connecting => match self.find_duplicated_node(node)
            {
                Some(original) => (Role::Duplicate, Some(self.duplicate_error(node, original))),
                None => self.entries[node].judge(now),
            },
        };
        self.entries[node].role = role;
        self.entries[node].error = error;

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

    pub(crate) fn set_lagging(&mut self, node: usize, is_lagging: bool) {
        if is_lagging {
            self.lagging.insert(node);
        } else {
            self.lagging.remove(node);
        }
    }

    /// Adds a sample to the node's smoothed RTT and to its minimum.
    pub(crate) fn observe_round_trip(&mut self, node: usize, rtt: Duration) {
        // The RTT only tunes delays, and would make states differ that are equal for the model checker.
        if cfg!(feature = "model-check") {
            return;
        }

        let NodeEntry { srtt, min_rtt, .. } = &mut self.entries[node];
        *min_rtt = Some(min_rtt.map_or(rtt, |min_rtt| min_rtt.min(rtt)));
        *srtt = if srtt.is_zero() { rtt } else { (*srtt * (SRTT_WEIGHT - 1) + rtt) / SRTT_WEIGHT };
    }
}

/// A server that may count for the locks of this process.
#[derive(Clone, Copy, Debug, Hash)]
pub(crate) struct Voter {
    /// The first eight hex digits of the server's `run_id`.
    pub(crate) run_id_prefix: u32,
    pub(crate) uptime: Duration,
    /// This process may record that the server's vote counts in full.
    pub(crate) is_trusted: bool,
}
