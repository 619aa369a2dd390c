//! The queue between processes. It decides who asks for a key when several want it.
//!
//! Each key has a queue on one node, which the hash of the key chooses. A call that was refused enters it, and sleeps. When the lock ends,
//! that node calls the first one, and only the first one asks. If it does not take the lock soon, the next one is called.
//!
//! The votes decide who gets the lock, as if there were no queue. A call that stands in no queue, or in a wrong one, may ask as well. So a
//! queue that is lost costs time, and nothing else.

use alloc::sync::Arc;
use core::time::Duration;

use crate::id::{ChannelId, ClientId, WaiterId};
use crate::keys::Keys;
use crate::nodes::table::NodeTable;
use crate::protocol::{Command, Reply, RequestKind};
use crate::queue::local::{LocalQueues, parse_permit_key};
use crate::redlock::context::RedlockContext;
use crate::slab::SlotKey;
use crate::time::{Instant, is_due};

/// A process that was called has at least this long to take the lock. A busy machine may need some of it.
const MIN_NOTIFY_TIMEOUT: Duration = Duration::from_millis(20);
/// The call and the request for the lock take about one round trip, if both machines are as far from the node.
const NOTIFY_TIMEOUT_RTTS: u32 = 4;

/// Whether a node can send pub/sub notifications to this engine.
///
/// Every node begins as `Pending`. Each [`Event::Subscribed`](crate::Event::Subscribed) then sets one of the other two
/// states, which lasts until the next such event, even if the connection ends in between. A node may also refuse single
/// key prefixes, which `EngineContext::refused_prefixes` records.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Subscription {
    /// No connection to the node has reported yet whether it can subscribe.
    Pending,
    /// The node cannot send notifications, for example because it does not speak RESP3, so waiters have to poll.
    Unsupported,
    /// The node notifies this engine's waiters through this channel.
    Active(ChannelId),
}

impl Subscription {
    pub(crate) fn channel(self) -> Option<ChannelId> {
        match self {
            Self::Active(channel) => Some(channel),
            Self::Pending | Self::Unsupported => None,
        }
    }
}

/// A call that enters the queue for some keys on a node.
#[derive(Clone, Debug, Hash)]
pub(crate) struct PendingEnqueue {
    pub(crate) call: SlotKey,
    pub(crate) client: ClientId,
    pub(crate) node: usize,
    /// The places of one lock.
    pub(crate) keys: Keys,
    pub(crate) waited: Duration,
    pub(crate) shared: bool,
    /// The call's last round.
    pub(crate) round: u32,
}

impl PendingEnqueue {
    pub(crate) fn send(self, context: &mut RedlockContext, waiter: WaiterId) {
        let command = Command::Enqueue { waiter, waited_us: self.waited.as_micros() as u64, shared: self.shared };
        let kind = RequestKind::Enqueue { round: self.round };
        context.send_control(self.node, self.call, kind, command, &self.keys);
    }
}

/// Has a node call the first one in a queue, and sees to it that this one takes the lock.
#[derive(Clone, Debug, Hash)]
pub(crate) struct NotifyTask {
    node: usize,
    /// The lock, or all of its places.
    keys: Keys,
    /// The waiter to dequeue before the head is notified.
    waiter: Option<WaiterId>,
    /// Whether `waiter` was notified and may fail to acquire in time. Otherwise it has stopped waiting.
    may_be_late: bool,
    since: Instant,
    at: Option<Instant>,
}

impl NotifyTask {
    /// The key may be free. `leaving` is a waiter that has stopped waiting, and is dequeued first.
    pub(crate) fn notify_head(now: Instant, node: usize, keys: Keys, leaving: Option<WaiterId>) -> Self {
        Self { node, keys, waiter: leaving, may_be_late: false, since: now, at: Some(now) }
    }

    /// `waiter` was notified at `since`. The task skips that waiter if it does not acquire in time.
    pub(crate) fn watch(nodes: &NodeTable, node: usize, key: Arc<str>, waiter: WaiterId, since: Instant) -> Self {
        let at = Some(since + notify_timeout(nodes));
        Self { node, keys: Keys::One(key), waiter: Some(waiter), may_be_late: true, since, at }
    }

    pub(crate) fn timer(&self) -> Option<Instant> {
        self.at
    }

    /// Whether nothing is left to do: this process has had the lock again, so the one that was called has had it, too.
    pub(crate) fn is_obsolete(&self, local_queues: &LocalQueues) -> bool {
        self.may_be_late && self.keys.iter().all(|key| local_queues.acquired_since(key, self.since))
    }

    pub(crate) fn tick(&mut self, context: &mut RedlockContext, own: SlotKey) {
        if is_due(self.at, context.now) {
            self.at = None;
            let command = Command::NotifyNext { waiter: self.waiter, evict_unresponsive: self.may_be_late };
            context.send_control(self.node, own, RequestKind::NotifyNext, command, &self.keys);
        }
    }

    /// Returns false if nothing is left to do: the lock is taken, or nobody waits.
    pub(crate) fn on_reply(&mut self, context: &RedlockContext, reply: &Reply) -> bool {
        let called = if let Reply::Notified { waiters, .. } = reply { waiters.first() } else { None };
        if let Some((_, waiter)) = called {
            self.waiter = Some(*waiter);
            self.may_be_late = true;
            self.since = context.now;
            self.at = Some(context.now + notify_timeout(&context.nodes));
        }
        called.is_some()
    }
}

const FNV_OFFSET: u64 = 0xcbf2_9ce4_8422_2325;
const FNV_PRIME: u64 = 0x0000_0100_0000_01b3;

/// The node with the queue for a key, or for one of its places. All clients that list the same nodes in the same order get the same one.
/// The FNV-1a hash of the key chooses it. Nodes that do not vote are skipped, and so are those far away, if they can be. `None` if no node
/// votes.
pub(crate) fn queue_node(nodes: &NodeTable, key: &str) -> Option<usize> {
    let hash =
        parse_permit_key(key).0.bytes().fold(FNV_OFFSET, |hash, byte| (hash ^ u64::from(byte)).wrapping_mul(FNV_PRIME));
    let start = (hash % nodes.len() as u64) as usize;
    let mut order = (start..nodes.len()).chain(0..start).filter(|node| nodes.error(*node).is_none());
    let first = order.clone().next();
    order.find(|node| !nodes.is_slow(*node)).or(first)
}

/// How long a notified waiter has to take the lock.
fn notify_timeout(nodes: &NodeTable) -> Duration {
    MIN_NOTIFY_TIMEOUT.max(nodes.quorum_rtt() * NOTIFY_TIMEOUT_RTTS)
}
