//! Remembers which nodes do not let a process wait in their queues, usually because of an ACL, and when to ask again.
//!
//! An operator may repair the ACL at any time, and no connection ends when that happens. A process that went on polling
//! would then starve, because the others queue and never leave the key free. So a refusal holds only for a while. After
//! that, it is in doubt until a waiter tries the queue: a success ends it, and another refusal renews it.
//!
//! A refusal in doubt still makes the process yield keys to those that poll. If it simply expired, a process that never has
//! to wait would stop doing so, and would not find out that they still poll.

use alloc::collections::BTreeMap;
use alloc::sync::Arc;
use core::time::Duration;

use crate::nodes::mask::NodeMask;
use crate::time::Instant;

/// How long after a refused subscription a connection repeats it, with its next request.
pub const RESUBSCRIBE_DELAY: Duration = Duration::from_secs(5);
/// How long a refusal holds. It is longer than [`RESUBSCRIBE_DELAY`], so that the subscription is always repeated before a
/// waiter enqueues itself again.
const REFUSAL_DURATION: Duration = RESUBSCRIBE_DELAY.saturating_mul(2);

/// The refusals of the nodes, by key prefix, since an ACL may treat each prefix differently.
#[derive(Clone, Debug, Default, Hash)]
pub(crate) struct QueueRefusals(BTreeMap<Arc<str>, Refusal>);

#[derive(Clone, Copy, Debug, Hash)]
struct Refusal {
    nodes: NodeMask,
    holds_until: Instant,
}

impl QueueRefusals {
    /// The nodes whose queues the waiters with this prefix must not use at present.
    pub(crate) fn refusing_nodes(&self, key_prefix: &str, now: Instant) -> NodeMask {
        let refusal = self.0.get(key_prefix).filter(|refusal| now < refusal.holds_until);
        refusal.map_or_else(NodeMask::default, |refusal| refusal.nodes)
    }

    /// Whether there is a refusal for this prefix, even one that is in doubt.
    pub(crate) fn contains(&self, key_prefix: &str) -> bool {
        self.0.contains_key(key_prefix)
    }

    pub(crate) fn is_in_doubt(&self, key_prefix: &str, now: Instant) -> bool {
        self.0.get(key_prefix).is_some_and(|refusal| now >= refusal.holds_until)
    }

    /// The node has refused a subscription or an enqueue request. The other nodes have to refuse anew if they are in doubt.
    pub(crate) fn on_refused(&mut self, key_prefix: Arc<str>, node: usize, now: Instant) {
        let mut nodes = self.refusing_nodes(&key_prefix, now);
        nodes.insert(node);
        self.0.insert(key_prefix, Refusal { nodes, holds_until: now + REFUSAL_DURATION });
    }

    /// A node has enqueued a waiter with this prefix.
    pub(crate) fn on_enqueued(&mut self, key_prefix: &str, now: Instant) {
        if self.is_in_doubt(key_prefix, now) {
            self.0.remove(key_prefix);
        }
    }

    /// The node has a new connection, which subscribes again.
    pub(crate) fn forget_node(&mut self, node: usize) {
        self.0.retain(|_, refusal| {
            refusal.nodes.remove(node);
            !refusal.nodes.is_empty()
        });
    }

    pub(crate) fn forget_prefix(&mut self, key_prefix: &str) {
        self.0.remove(key_prefix);
    }
}
