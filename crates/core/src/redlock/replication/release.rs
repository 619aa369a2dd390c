//! Removes a lock from every node that may have its keys.

use core::time::Duration;

use super::progress::Backoff;
use super::{ReplicatedLock, Target};
use crate::protocol::{Command, RequestKind};
use crate::redlock::context::RedlockContext;
use crate::redlock::release_log::ReleasedLock;

const RELEASE_BACKOFF: Backoff =
    Backoff { initial: Duration::from_millis(100), max: Duration::from_secs(1), growth_quarters: 4 };

impl ReplicatedLock {
    /// Moves the first `count` keys of a failed round's lock to another with the same id, which can be released later.
    pub(crate) fn split_off_first(&mut self, context: &mut RedlockContext, count: usize) -> Self {
        debug_assert!(self.progress.is_empty(), "only a lock that was never granted can be split");

        let (first, others) = self.keys.split_at(count);
        self.keys = others;
        let lock = Self::with_id(context, self.id, first, self.mark_key.clone(), self.meta, self.ttl);
        Self { maybe_held_on: self.maybe_held_on, ..lock }
    }

    /// Sends a release to each node that may have the keys.
    ///
    /// The release does not wait for a request in flight. Requests to one node stay in order, so it follows the
    /// requests that it undoes.
    pub(crate) fn release(&mut self, context: &mut RedlockContext) {
        let longest_ttl = self.ttl.max(self.quorum_valid_until.saturating_duration_since(context.now));
        self.target = Target::Released { expiry: context.now + context.config.max_key_lifetime(longest_ttl) };
        // Releases have no sequence number. Resetting it lets the model checker merge states that differ only in it.
        self.seq = 0;

        // A lock that was never granted has no progress yet.
        self.progress.resize(context.nodes.len(), self.empty_progress());
        for node in self.maybe_held_on.iter() {
            let progress = &mut self.progress[node];
            progress.in_flight = None;
            progress.next_send_at = Some(context.now);
            progress.backoff = Duration::ZERO;
        }

        self.send_due_requests(context);
    }

    /// A failed release is retried with backoff. If the node is down, the retry waits for [`Self::on_node_available`].
    pub(super) fn on_release_reply(&mut self, context: &mut RedlockContext, node: usize, has_succeeded: bool) {
        self.progress[node].schedule_retry(context, RELEASE_BACKOFF);
        self.set_unreturned(context, node, !has_succeeded);

        if has_succeeded {
            self.maybe_held_on.remove(node);
            self.add_to_release_log(context);
        }
        if has_succeeded || !context.nodes.is_reachable(node) {
            self.progress[node].next_send_at = None;
        }
    }

    fn add_to_release_log(&mut self, context: &mut RedlockContext) {
        // The model checker's servers restart empty, so repeated releases would only multiply its states.
        if cfg!(feature = "model-check") || self.is_in_release_log {
            return;
        }

        if let Target::Released { expiry } = self.target {
            self.is_in_release_log = true;
            let released = ReleasedLock { keys: self.keys.clone(), id: self.id, shared: self.meta.shared, expiry };
            context.release_log.push(context.now, released);
        }
    }

    /// Has a node record this lock's fencing tokens, even if another lock has the keys there.
    pub(crate) fn raise_fence(&self, context: &mut RedlockContext, node: usize) {
        context.send(node, self.slot, RequestKind::RaiseFence, Command::RaiseFence, self.request_body());
    }

    /// Whether the release was sent to the node before. If so, the earlier request may have deleted the keys.
    pub(crate) fn is_release_retry(&self, node: usize) -> bool {
        !self.progress[node].backoff.is_zero()
    }

    /// Whether no node can have the keys any more.
    pub(crate) fn is_released(&self) -> bool {
        self.maybe_held_on.is_empty()
    }
}
