//! Compares each due node with the target of the lock, and sends the command that closes the gap.

use core::time::Duration;

use super::progress::{Continuity, InFlight};
use super::{ReplicatedLock, Target};
use crate::nodes::mask::NodeMask;
use crate::protocol::{Command, GrantMark};
use crate::redlock::context::RedlockContext;
use crate::time::{Instant, earliest, is_due};

impl ReplicatedLock {
    /// When [`Self::send_due_requests`] next has something to do: a node without a request in flight becomes due, or
    /// the keys of an unfinished release expire.
    pub(crate) fn timer(&self) -> Option<Instant> {
        let idle_nodes = self.progress.iter().filter(|progress| progress.in_flight.is_none());
        let next_send_at = earliest(idle_nodes.map(|progress| progress.next_send_at));

        match self.target {
            Target::Released { expiry } if !self.maybe_held_on.is_empty() => earliest([next_send_at, Some(expiry)]),
            _ => next_send_at,
        }
    }

    /// Sends the next request to each node that is due and has no request in flight.
    pub(crate) fn send_due_requests(&mut self, context: &mut RedlockContext) {
        let needed_until =
            if self.is_held_for_ttl() { self.hold_until } else { self.hold_until.max(Some(self.quorum_valid_until)) };
        let remaining = needed_until.map_or(Duration::ZERO, |until| until.saturating_duration_since(context.now));

        match self.target {
            Target::Held if !remaining.is_zero() => self.seq += 1,
            Target::Released { expiry } if context.now < expiry => {}
            Target::Released { .. } => {
                // The keys have expired on all nodes, which completes the release.
                self.maybe_held_on.iter().for_each(|node| self.set_unreturned(context, node, false));
                let empty = self.empty_progress();
                self.progress.fill(empty);
                self.maybe_held_on = NodeMask::default();
                return;
            }
            Target::Held | Target::Abandoned => return,
        }

        for node in 0..self.progress.len() {
            let progress = &mut self.progress[node];
            if is_due(progress.next_send_at, context.now) && progress.in_flight.is_none() {
                progress.next_send_at = None;
                self.send_next(context, node, remaining);
            }
        }
    }

    /// Sends the request that the node needs, if any. `remaining` is how much longer the keys are needed.
    fn send_next(&mut self, context: &mut RedlockContext, node: usize, remaining: Duration) {
        let Some((command, valid_until)) = self.choose_command(context, node, remaining) else { return };
        debug_assert_eq!(command.is_release(), !self.is_held(), "a held lock must not be released, nor the reverse");

        let valid_until = if context.nodes.may_extend(&context.config, node, context.now) { valid_until } else { None };
        let is_shortening = matches!(command, Command::Shorten { .. });
        let may_set_keys = matches!(command, Command::Repair { .. });
        let is_extension = matches!(command, Command::Extend { .. }) || (may_set_keys && self.needs_extension(node));
        if is_extension {
            self.max_expiry = self.max_expiry.max(context.now + self.ttl);
        }

        let kind = self.request_kind();
        self.progress[node].in_flight =
            Some(InFlight { kind, sent_at: context.now, valid_until, is_extension, is_shortening });
        self.maybe_held_on.insert(node);

        if let Some(ticket) = self.ticket_on(node) {
            debug_assert!(command.is_release(), "only a round that has failed puts its ticket back");
            let command = Command::ReturnTicket { from: self.id };
            return context.send(node, self.slot, kind, command, self.ticket_body(ticket));
        }

        let mark = if may_set_keys { self.mark_to_check(context, node) } else { None };
        context.send_unless_marked(node, self.slot, kind, command, self.request_body(), mark);
    }

    /// Returns the command that brings the node closer to the target, and until when the node counts if it succeeds.
    fn choose_command(
        &self,
        context: &RedlockContext,
        node: usize,
        remaining: Duration,
    ) -> Option<(Command, Option<Instant>)> {
        let config = &context.config;
        let progress = &self.progress[node];
        let is_reachable = context.nodes.is_reachable(node);

        match self.target {
            // The first release is sent even to a node that is down, since it may have the keys. If the request cannot
            // be delivered, an error comes back.
            Target::Released { .. }
                if self.maybe_held_on.contains(node) && (is_reachable || progress.backoff.is_zero()) =>
            {
                Some((Command::Release, None))
            }
            Target::Held if progress.is_excluded() => None,
            Target::Held if is_reachable && progress.must_shorten && progress.continuity == Continuity::Intact => {
                Some((
                    Command::Shorten { ttl_ms: config.server_ttl_ms_to_outlast(remaining) },
                    Some(self.quorum_valid_until),
                ))
            }
            Target::Held if is_reachable && progress.needs_repair => Some(self.build_repair(context, node, remaining)),
            Target::Held if is_reachable && !self.is_held_for_ttl() => {
                let ttl_ms = config.server_ttl_ms(self.ttl);
                Some((Command::Extend { ttl_ms }, Some(context.now + config.validity(self.ttl))))
            }
            _ => None,
        }
    }

    /// Builds the command that sets the missing keys and extends the others. The node reports a key that it had to set
    /// as refused, so only the next request confirms that key.
    fn build_repair(&self, context: &RedlockContext, node: usize, remaining: Duration) -> (Command, Option<Instant>) {
        let config = &context.config;

        // The keys must outlast the lock by any clock. They must also outlast an extension that this node has already
        // acknowledged, because that extension may still reach a quorum.
        let acked_until = self.progress[node].valid_until;
        let remaining =
            acked_until.map_or(remaining, |until| remaining.max(until.saturating_duration_since(context.now)));
        let mut ttl_ms = config.server_ttl_ms_to_outlast(remaining);
        let mut valid_until = self.quorum_valid_until;

        if self.needs_extension(node) {
            ttl_ms = ttl_ms.max(config.server_ttl_ms(self.ttl));
            valid_until = valid_until.max(context.now + config.validity(self.ttl));
        }

        (Command::Repair { ttl_ms }, Some(valid_until))
    }

    /// The mark that must be absent from a restarted node for a repair to restore the keys there.
    fn mark_to_check(&self, context: &RedlockContext, node: usize) -> Option<GrantMark> {
        if !self.progress[node].checks_mark() {
            return None;
        }
        Some(GrantMark { key: self.mark_key.clone(), incarnation: context.nodes.incarnation(node)? })
    }

    /// Whether the node has yet to acknowledge the latest extension.
    fn needs_extension(&self, node: usize) -> bool {
        self.progress[node].lacks_extension(self.extension_seq)
    }
}
