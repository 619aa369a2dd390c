//! The remote queues, which order the waiters for each key across processes.
//!
//! The queue of a key is a sorted set on a single node, which all processes derive from the key's hash
//! ([`queue_node`]). A waiter that has been refused enqueues itself there and sleeps. When the key is released, that
//! node notifies only the head of the queue through pub/sub, which avoids a thundering herd. If the head does not
//! acquire the lock soon, a [`NotifyTask`] evicts it and notifies the next waiter. Redisson's fair lock is similar.
//!
//! The queue is only advisory: the votes decide who gets the lock, as if there were no queue, and a call that is in no
//! queue, or in the wrong one, may run a round as well. That is why one node is normally enough, and why losing a queue
//! costs only time.
//!
//! # Waiters that are overtaken
//!
//! A process that cannot use a key's queue node chooses another, so there can be several queues for one key. Their
//! heads would race for the lock, and the slower one could lose every time. So could a distant waiter that is always
//! evicted before its request arrives. These rules prevent that:
//!
//! 1. Every node notifies the head of its own queue when the key is released.
//! 2. A waiter that was offered the key, but whose round was refused, has been *overtaken*. It then enters the queues
//!    of all nodes that it can use. Queues are ordered by waiting time, so it is at once ahead of all later waiters
//!    there. It goes ahead when a quorum of the nodes offers it the key. If fewer do, it gives the waiter ahead a head
//!    start.
//! 3. If such a waiter cannot use every node, it may still be missing from the queue that the others use, so it marks
//!    its id as *cut off*. A process whose release notifies that waiter enters all queues with its next call, and thus
//!    meets the waiter, because any two quorums share a node.
//! 4. An overtaken waiter also writes into its id how long it needs to react, judging by its own round trips, and is
//!    not evicted before that time.
//!
//! Entering all queues from the start would need none of these rules, but would almost double the commands that a
//! contended lock costs.
//!
//! This module has the parts that outlive a call or belong to none. A waiter's own side of the protocol is in
//! `acquire/remote_wait.rs`.

use alloc::sync::Arc;
use core::time::Duration;

use crate::id::WaiterId;
use crate::keys::Keys;
use crate::nodes::table::NodeTable;
use crate::protocol::{Command, Reply, RequestKind};
use crate::queue::local::{LocalQueues, parse_permit_key};
use crate::redlock::context::RedlockContext;
use crate::slab::SlotId;
use crate::time::{Instant, is_due};

/// The least time that a notified waiter has to acquire the lock. It allows for scheduling delays on a busy machine.
const MIN_EVICTION_TIMEOUT: Duration = Duration::from_millis(20);
/// How many round trips a notified waiter has to acquire the lock. The notification and the waiter's request take about
/// one round trip together, if the waiter is as far from the node as this process.
const EVICTION_TIMEOUT_RTTS: u32 = 4;

/// An enqueue request that is held back until the releases of the current step have been sent. Otherwise the waiter
/// would find the key taken by its own failed round.
#[derive(Clone, Debug, Hash)]
pub(crate) struct PendingEnqueue {
    /// The address of the waiter's bid, which gets the reply.
    pub(crate) address: SlotId,
    pub(crate) node: usize,
    pub(crate) waiter: WaiterId,
    /// The key, or the keys of all permits of a semaphore.
    pub(crate) keys: Keys,
    /// The index of that key among the call's keys.
    pub(crate) key_index: usize,
    /// How long the call has been waiting, which determines its position in the queue.
    pub(crate) waited: Duration,
    pub(crate) shared: bool,
    /// The number of the call's last round, by which it recognizes an outdated reply.
    pub(crate) round: u32,
}

impl PendingEnqueue {
    pub(crate) fn send(self, context: &mut RedlockContext) {
        let waited_us = self.waited.as_micros() as u64;
        let command = Command::Enqueue { waiter: self.waiter, waited_us, shared: self.shared };
        let kind = RequestKind::Enqueue { round: self.round, key_index: self.key_index as u8 };
        context.send_control(self.node, self.address, kind, command, &self.keys);
    }
}

/// Notifies the waiter at the head of a remote queue, and skips it if it does not acquire in time.
///
/// A notified waiter may never react, for example because its process is paused, and would then block the whole queue.
/// So the process that caused the notification checks back after [`eviction_timeout`]. If the key is still free and the
/// waiter is still the head, the node evicts that waiter and notifies the next, which the task watches in the same way.
/// The task has a slot of its own, and ends when the node has nobody to notify.
#[derive(Clone, Debug, Hash)]
pub(crate) struct NotifyTask {
    node: usize,
    /// The key, or the keys of all permits of a semaphore.
    keys: Keys,
    /// The waiter to dequeue before the head is notified.
    waiter: Option<WaiterId>,
    /// Whether `waiter` has been notified, and is to be evicted only if it has not reacted. Otherwise it has stopped
    /// waiting, and is dequeued in any case.
    awaits_waiter_reaction: bool,
    /// When `waiter` was notified, if the task is watching it.
    notified_at: Instant,
    /// When the next request is due. `None` while a request is in flight.
    send_at: Option<Instant>,
}

impl NotifyTask {
    /// A task that notifies the head at once, if the key is free. `leaving` is a waiter that has stopped waiting, and
    /// is dequeued first.
    pub(crate) fn notify_head(now: Instant, node: usize, keys: Keys, leaving: Option<WaiterId>) -> Self {
        Self { node, keys, waiter: leaving, awaits_waiter_reaction: false, notified_at: now, send_at: Some(now) }
    }

    /// A task that skips a `waiter` that has been notified already, unless it acquires in time.
    pub(crate) fn watch(nodes: &NodeTable, node: usize, key: Arc<str>, waiter: WaiterId, notified_at: Instant) -> Self {
        let send_at = Some(notified_at + eviction_timeout(nodes).max(waiter.marks().reaction_time()));
        Self { node, keys: Keys::One(key), waiter: Some(waiter), awaits_waiter_reaction: true, notified_at, send_at }
    }

    pub(crate) fn timer(&self) -> Option<Instant> {
        self.send_at
    }

    /// Whether the check can be saved: this process has acquired the key again since the notification, so the watched
    /// waiter is not blocking the queue.
    pub(crate) fn is_obsolete(&self, local_queues: &LocalQueues) -> bool {
        self.awaits_waiter_reaction && self.keys.iter().all(|key| local_queues.acquired_since(key, self.notified_at))
    }

    /// Sends the request if it is due. The reply is addressed to `task_slot`.
    pub(crate) fn tick(&mut self, context: &mut RedlockContext, task_slot: SlotId) {
        debug_assert!(!self.awaits_waiter_reaction || self.waiter.is_some(), "a task that watches must know whom");

        if is_due(self.send_at, context.now) {
            self.send_at = None;
            let command = Command::NotifyNext { waiter: self.waiter, evict_unresponsive: self.awaits_waiter_reaction };
            context.send_control(self.node, task_slot, RequestKind::NotifyNext, command, &self.keys);
        }
    }

    /// Begins to watch the waiter that the node has notified. Returns false if there is none, for example because the
    /// key is taken or the queue is empty, which ends the task.
    pub(crate) fn on_reply(&mut self, context: &RedlockContext, reply: &Reply) -> bool {
        let Some((_, waiter)) = reply.vote().and_then(|vote| vote.notified.first()) else { return false };

        self.waiter = Some(*waiter);
        self.awaits_waiter_reaction = true;
        self.notified_at = context.now;
        self.send_at = Some(context.now + eviction_timeout(&context.nodes).max(waiter.marks().reaction_time()));
        true
    }
}

// The parameters of the 64-bit FNV-1a hash, on which all processes must agree.
const FNV_OFFSET: u64 = 0xcbf2_9ce4_8422_2325;
const FNV_PRIME: u64 = 0x0000_0100_0000_01b3;

/// The node that has the remote queue for a key, or `None` if no node can vote. All permits of a key share one queue.
///
/// The node is chosen by rendezvous hashing (Thaler and Ravishankar, 1998): of the [hosts](NodeTable::queue_hosts),
/// the one with the highest hash of its `run_id` and the key wins. Processes therefore agree however they name and
/// order their nodes, and a node that drops out moves no queues but its own. A server that hides its `run_id` is
/// represented by its index instead. Slow nodes are skipped, unless there is no other choice.
pub(crate) fn queue_node(nodes: &NodeTable, key: &str) -> Option<usize> {
    let (base, _) = parse_permit_key(key);
    let key_hash = base.bytes().fold(FNV_OFFSET, |hash, byte| (hash ^ u64::from(byte)).wrapping_mul(FNV_PRIME));

    nodes.queue_hosts().iter().max_by_key(|node| {
        let server = nodes.run_id_prefix(*node).map_or(*node as u64, u64::from);
        (!nodes.is_slow(*node), mix(key_hash ^ server))
    })
}

/// The finalizer of SplitMix64, after which each bit of the input affects all bits of the output.
fn mix(bits: u64) -> u64 {
    let bits = (bits ^ (bits >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    let bits = (bits ^ (bits >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    bits ^ (bits >> 31)
}

/// How long a notified waiter has to acquire the lock, if it is as far from the nodes as this process.
pub(crate) fn eviction_timeout(nodes: &NodeTable) -> Duration {
    MIN_EVICTION_TIMEOUT.max(reaction_time(nodes))
}

/// How long a waiter of this process needs to acquire the lock after a notification, judging by the network alone.
pub(crate) fn reaction_time(nodes: &NodeTable) -> Duration {
    nodes.quorum_rtt() * EVICTION_TIMEOUT_RTTS
}
