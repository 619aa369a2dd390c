//! Finds out whether a node refuses all writes, for example because it is out of memory, and when that ends.
//!
//! Only an acquire can show either. A full server still extends and releases locks, and even repairs those whose keys
//! it has, while an ACL may deny a script or the membership records and allow locks. But a process cannot wait for its
//! next call, because a failing health check may be the very reason why it gets none.
//!
//! So the engine sends a *write probe*, which is an acquire of a key that nobody needs and that expires at once. It
//! does so repeatedly while a node refuses, once after another request has hinted at a refusal, and whenever a health
//! check asks. It sends none without such a reason, because some providers bill for each command.

use core::time::Duration;

use crate::engine::{Engine, SlotState};
use crate::error::NodeErrorKind;
use crate::id::ClientId;
use crate::platform::Platform;
use crate::protocol::{MembershipReply, Reply, ReplyEnvelope, RequestKind, Vote};
use crate::redlock::replication::{ACQUIRE_SEQ, RecoveryKind};
use crate::slab::SlotId;
use crate::time::Instant;

/// The pause before a probe. Held locks wait for its result, so it equals the longest backoff of a repair.
const PROBE_INTERVAL: Duration = Duration::from_millis(100);
/// Replaces [`PROBE_INTERVAL`] between the probes of a process that has no lock to repair or release.
const IDLE_PROBE_INTERVAL: Duration = Duration::from_secs(1);

impl Engine {
    /// Learns from a reply whether the node refuses writes, or schedules a probe if the reply only suggests so.
    pub(super) fn track_write_refusal(&mut self, platform: &mut dyn Platform, node: usize, envelope: &ReplyEnvelope) {
        if let Reply::Membership(MembershipReply { was_write_refused: true, .. }) = envelope.reply {
            return self.schedule_probe(node, PROBE_INTERVAL);
        }
        let Some(vote) = envelope.reply.vote() else { return };
        let request_id = envelope.request_id;
        let sender = SlotId { slot: request_id.slot, generation: request_id.generation };
        // An ACL may deny a command that only some kinds of lock need.
        let is_command_denied = vote.error.as_ref().is_some_and(|error| error.kind == NodeErrorKind::NoPerm);

        match request_id.kind {
            RequestKind::WriteProbe => return self.on_probe_reply(platform, node, vote),
            // An intent lock, whose slot is empty, also uses this sequence number to extend its keys.
            RequestKind::Lock { seq: ACQUIRE_SEQ } if self.slots.get(sender).is_some() && !is_command_denied => {
                self.note_acquire_vote(platform, node, vote);
            }
            RequestKind::Lock { .. } | RequestKind::SyncMembership => {}
            _ => return,
        }

        if vote.is_write_refusal() {
            self.schedule_probe(node, PROBE_INTERVAL);
        }
    }

    fn on_probe_reply(&mut self, platform: &mut dyn Platform, node: usize, vote: &Vote) {
        self.note_acquire_vote(platform, node, vote);

        // If the ACL denies the probe's key, further probes would show nothing either.
        let is_key_denied = vote.error.as_ref().is_some_and(|error| error.kind == NodeErrorKind::KeyDenied);
        if self.context.nodes().write_refusal(node).is_some() && !is_key_denied {
            let has_locks =
                self.slots.iter().any(|(_, state)| matches!(state, SlotState::Lease(_) | SlotState::Release(_)));
            self.schedule_probe(node, if has_locks { PROBE_INTERVAL } else { IDLE_PROBE_INTERVAL });
        }
    }

    /// Begins or ends the node's refusal. A vote against the lock does neither, because a script that finds the key
    /// taken attempts no write.
    fn note_acquire_vote(&mut self, platform: &mut dyn Platform, node: usize, vote: &Vote) {
        if vote.error.is_none() && vote.granted.is_empty() {
            return;
        }

        let now = self.context.now();
        let has_recovered = vote.error.is_none() && self.context.nodes().write_refusal(node).is_some();
        if has_recovered {
            self.probes_due_at.remove(&node);
        }

        match self.context.redlock.nodes.note_vote(node, vote.error.as_ref(), now) {
            Some(change) => self.apply_node_changes(platform, &[change]),
            // Clients see no change in a node that is quarantined as well, but its locks have been waiting.
            None if has_recovered => self.repair_node(node, RecoveryKind::Resumed),
            None => {}
        }
    }

    /// Makes sure that the node is probed after `delay` at the latest.
    fn schedule_probe(&mut self, node: usize, delay: Duration) {
        let latest = self.context.now() + delay;
        let due_at = self.probes_due_at.entry(node).or_insert(latest);
        *due_at = latest.min(*due_at);
    }

    /// When the next probe is due. The probe of an unreachable node waits until the node is back.
    pub(super) fn next_probe_at(&self) -> Option<Instant> {
        let reachable = self.probes_due_at.iter().filter(|(node, _)| self.context.nodes().is_reachable(**node));
        reachable.map(|(_, due_at)| *due_at).min()
    }

    /// Sends the probes that are due, with the key prefix of any open client.
    pub(super) fn send_due_probes(&mut self) {
        let context = &mut self.context;

        self.probes_due_at.retain(|node, due_at| {
            if context.now() < *due_at || !context.nodes().is_reachable(*node) {
                return true;
            }
            if let Some(key_prefix) = context.clients.key_prefixes().next() {
                context.redlock.send_write_probe(*node, key_prefix);
            }
            false
        });
    }

    /// Probes every reachable node at once, on behalf of a health check.
    pub(super) fn probe_all_nodes(&mut self, client: ClientId) {
        let key_prefix = self.context.key_prefix(client).clone();

        for node in 0..self.context.nodes().len() {
            if self.context.nodes().is_reachable(node) {
                self.context.redlock.send_write_probe(node, &key_prefix);
            }
        }
    }
}
