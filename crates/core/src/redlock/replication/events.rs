//! The events that change what the nodes should have.

use core::time::Duration;

use super::progress::Continuity;
use super::{RecoveryKind, ReplicatedLock, Target};
use crate::nodes::mask::NodeMask;
use crate::redlock::context::RedlockContext;

impl ReplicatedLock {
    /// Marks a node that is available again as due, if it has missed anything.
    ///
    /// A node that was only slow does not have its keys verified. With thousands of locks, those requests would make it
    /// slow again.
    pub(crate) fn on_node_available(&mut self, context: &RedlockContext, node: usize, recovery_kind: RecoveryKind) {
        let has_all_keys = self.tally.votes().get(node).is_some_and(|vote| vote.granted == self.keys.mask());
        let progress = &mut self.progress[node];
        if recovery_kind == RecoveryKind::Restarted && progress.continuity == Continuity::Intact {
            progress.continuity = Continuity::Restoring { checks_mark: true };
        }
        progress.needs_repair |= recovery_kind != RecoveryKind::Resumed || !has_all_keys;

        if progress.is_behind(self.extension_seq) || self.target != Target::Held {
            progress.next_send_at = Some(context.now);
        }
    }

    /// Marks all nodes as due for an extension to `ttl`. Returns the sequence number for [`Self::is_extended`].
    pub(crate) fn extend(&mut self, context: &RedlockContext, ttl: Duration) -> u32 {
        let seq = self.seq + 1;
        self.extension_seq = Some(seq);
        self.ttl = ttl;
        self.was_extended = true;

        for progress in &mut self.progress {
            progress.next_send_at = Some(context.now);
        }
        seq
    }

    /// Adopts the TTL of the next holder in this process. It also applies to the retries of a pending extension.
    pub(crate) fn hand_over(&mut self, ttl: Duration) {
        self.ttl = ttl;
    }

    /// Makes the next requests ask for at least this ttl.
    pub(crate) fn raise_ttl(&mut self, ttl: Duration) {
        self.ttl = self.ttl.max(ttl);
    }

    /// Stops extending the lock, and makes the keys last at least until `hold_until`.
    pub(crate) fn hold_for_ttl(&mut self, context: &RedlockContext, ttl: Duration) {
        debug_assert!(self.hold_until.is_some(), "only a lock with `hold_until` can be held for its ttl");
        let Some(hold_until) = self.hold_until else { return };

        self.extension_seq = None;

        // If the keys would expire too early, a repair makes them last until `hold_until`.
        let covered_until = self.quorum_valid_until + context.config.drift(ttl) + context.config.round_timeout(ttl);
        if hold_until > covered_until {
            for progress in &mut self.progress {
                progress.needs_repair = true;
                progress.next_send_at = Some(context.now);
            }
        }
    }

    /// Makes the keys of a lock that is held for its ttl expire at `hold_until`, because this process may exit before it
    /// can release them.
    ///
    /// This is the only case in which a key's life is shortened, and it is only safe if the holder is done. A pending
    /// renewal cannot undo it, since a node gets its next request only after it has replied to the last.
    pub(crate) fn shorten_to_hold(&mut self, context: &RedlockContext) {
        debug_assert!(self.is_held_for_ttl(), "the keys of a lock that has a holder are never shortened");
        let Some(hold_until) = self.hold_until else { return };

        if self.was_extended {
            self.quorum_valid_until = self.quorum_valid_until.min(hold_until);
            for progress in &mut self.progress {
                progress.valid_until = progress.valid_until.map(|until| until.min(hold_until));
                if let Some(request) = &mut progress.in_flight {
                    request.valid_until = request.valid_until.map(|until| until.min(hold_until));
                }
                progress.must_shorten = !progress.is_excluded();
                progress.next_send_at = Some(context.now);
            }
        }
    }

    /// Stops all requests for a lock that is lost.
    pub(crate) fn abandon(&mut self) {
        self.target = Target::Abandoned;
    }

    /// Skips the backoff on each node where the lock [is being restored](Self::is_restoring).
    pub(crate) fn restore_now(&mut self, context: &mut RedlockContext) {
        let restoring: NodeMask = (0..self.progress.len()).filter(|node| self.is_restoring(context, *node)).collect();
        if restoring.is_empty() {
            return;
        }

        for node in restoring.iter() {
            self.progress[node].next_send_at = Some(context.now);
        }
        self.send_due_requests(context);
    }

    /// Readmits the nodes that were excluded before the extension `extension_seq`, which a quorum has now acknowledged.
    ///
    /// That quorum did not include them, so it proves that nobody else has held the lock. They can therefore be
    /// repaired like any other node that lacks the keys.
    pub(crate) fn readmit_nodes(&mut self, context: &RedlockContext, extension_seq: u32) {
        debug_assert!(self.is_extended(context, extension_seq), "only a successful extension readmits nodes");

        for (node, progress) in self.progress.iter_mut().enumerate() {
            if matches!(progress.continuity, Continuity::Excluded { after_seq } if after_seq < extension_seq) {
                debug_assert!(self.tally.votes()[node].granted.is_empty(), "an excluded node must not count");

                progress.continuity = Continuity::Intact;
                progress.needs_repair = true;
                progress.next_send_at = Some(context.now);
            }
        }
    }
}
