//! Which nodes can notify the waiters of this process. Where none can, a waiter polls.
//!
//! A node needs a subscription for that. It may also refuse single key prefixes, usually because of an ACL.
//!
//! An operator may repair the ACL at any time, and no connection ends when that happens. A process that went on polling
//! would then starve, because the others queue and never leave the key free. So a refusal holds only for a while. After
//! that, it is in doubt until a waiter tries the queue: a success ends it, and another refusal renews it.
//!
//! A refusal in doubt still makes the process yield keys to those that poll. If it simply expired, a process that never
//! has to wait would stop doing so, and would not find out that they still poll.

use alloc::collections::BTreeMap;
use alloc::sync::Arc;
use core::time::Duration;

use crate::id::ChannelId;
use crate::nodes::mask::NodeMask;
use crate::nodes::table::NodeTable;
use crate::prelude::*;
use crate::time::Instant;

/// How long after a refused subscription a connection repeats it, with its next request.
pub const RESUBSCRIBE_DELAY: Duration = Duration::from_secs(5);
/// How long a refusal holds. It is longer than [`RESUBSCRIBE_DELAY`], so that the subscription is always repeated
/// before a waiter enqueues itself again.
const REFUSAL_DURATION: Duration = RESUBSCRIBE_DELAY.saturating_mul(2);

#[derive(Clone, Debug, Hash)]
pub(crate) struct Notifications {
    /// Indexed by node.
    subscriptions: Vec<Subscription>,
    /// By key prefix, since an ACL may treat each prefix differently.
    refusals: BTreeMap<Arc<str>, Refusals>,
}

/// Whether a node can send pub/sub notifications to this engine.
///
/// Every node begins as `Pending`. Each [`EngineInput::Subscribed`](crate::EngineInput::Subscribed) then sets one of
/// the other two states, which lasts until the next such event, even if the connection ends in between.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Subscription {
    /// No connection to the node has reported yet whether it can subscribe.
    Pending,
    /// The node cannot send notifications, for example because it does not speak RESP3, so waiters have to poll.
    Unsupported,
    /// The node notifies this engine's waiters through this channel.
    Active(ChannelId),
}

/// Until when the refusal of each node holds. An operator may repair the ACL of some nodes and not of others.
type Refusals = BTreeMap<usize, Instant>;

impl Notifications {
    pub(crate) fn new(node_count: usize) -> Self {
        Self { subscriptions: vec![Subscription::Pending; node_count], refusals: BTreeMap::new() }
    }

    /// The channel on which the node notifies this engine, if it does.
    pub(crate) fn channel(&self, node: usize) -> Option<ChannelId> {
        match self.subscriptions[node] {
            Subscription::Active(channel) => Some(channel),
            Subscription::Pending | Subscription::Unsupported => None,
        }
    }

    /// The nodes that can enqueue and notify the waiters with this prefix.
    pub(crate) fn notifying_nodes(&self, nodes: &NodeTable, key_prefix: &str, now: Instant) -> NodeMask {
        let subscribed = nodes.queue_hosts().iter().filter(|node| self.channel(*node).is_some());
        subscribed.collect::<NodeMask>() - self.refusing_nodes(key_prefix, now)
    }

    /// The nodes whose queues the waiters with this prefix must not use at present.
    pub(crate) fn refusing_nodes(&self, key_prefix: &str, now: Instant) -> NodeMask {
        let refusals = self.refusals.get(key_prefix).into_iter().flatten();
        refusals.filter(|(_, holds_until)| now < **holds_until).map(|(node, _)| *node).collect()
    }

    /// Whether some node cannot notify the waiters with this prefix. A refusal that is in doubt still counts.
    pub(crate) fn must_poll(&self, key_prefix: &str) -> bool {
        self.subscriptions.contains(&Subscription::Unsupported) || self.has_refusal(key_prefix)
    }

    pub(crate) fn has_refusal(&self, key_prefix: &str) -> bool {
        self.refusals.contains_key(key_prefix)
    }

    pub(crate) fn is_refusal_in_doubt(&self, key_prefix: &str, now: Instant) -> bool {
        self.has_refusal(key_prefix) && self.refusing_nodes(key_prefix, now).is_empty()
    }

    /// The node has a new connection, which has subscribed to this `channel` or has failed to. Its refusals are void.
    pub(crate) fn on_subscribed(&mut self, node: usize, channel: Option<ChannelId>) {
        self.subscriptions[node] = channel.map_or(Subscription::Unsupported, Subscription::Active);
        self.refusals.retain(|_, refusals| {
            refusals.remove(&node);
            !refusals.is_empty()
        });
    }

    /// The node has refused a subscription or an enqueue request.
    pub(crate) fn on_refused(&mut self, key_prefix: Arc<str>, node: usize, now: Instant) {
        self.refusals.entry(key_prefix).or_default().insert(node, now + REFUSAL_DURATION);
    }

    /// A node has enqueued a waiter with this prefix.
    pub(crate) fn on_enqueued(&mut self, key_prefix: &str, now: Instant) {
        if self.is_refusal_in_doubt(key_prefix, now) {
            self.refusals.remove(key_prefix);
        }
    }

    /// The last client with this prefix has left. A later one subscribes again.
    pub(crate) fn forget_prefix(&mut self, key_prefix: &str) {
        self.refusals.remove(key_prefix);
    }
}
