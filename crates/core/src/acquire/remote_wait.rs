//! A waiter's side of the [remote queues](crate::queue::remote), through which the nodes notify it when to try again.

use core::ops::RangeInclusive;
use core::time::Duration;

use super::{EXPIRY_JITTER, MIN_RETRY_DELAY};
use crate::api::AcquireParams;
use crate::context::{CallContext, EngineContext};
use crate::error::NodeErrorKind;
use crate::id::{ClientId, WaiterId, WaiterMarks};
use crate::keys::{KeyMask, Keys};
use crate::nodes::mask::NodeMask;
use crate::prelude::*;
use crate::protocol::Reply;
use crate::queue::local::QueueHandle;
use crate::queue::remote::{NotifyTask, PendingEnqueue, eviction_timeout, queue_node, reaction_time};
use crate::queue::time_slice::RemoteWaiters;
use crate::redlock::round::Round;
use crate::slab::SlotId;
use crate::time::Instant;

/// How often the head of a queue checks whether the key is free, because some programs release a key without notifying
/// anyone. The first checks come sooner, since many locks are short.
pub(super) const HEAD_CHECK_INTERVAL: RangeInclusive<Duration> = Duration::from_millis(10)..=Duration::from_millis(200);
/// After a split vote, the head of the queue retries with a backoff that doubles at most this many times.
const MAX_SPLIT_VOTE_BACKOFF_EXP: u32 = 5;
/// The waiters for a semaphore may choose the same permit, and a call for several keys asks for keys that it has not
/// queued for. So these lose races even within one queue, and only more losses than this suggest that there are several.
const EXPECTED_LOST_RACES: u32 = 2;
/// Waiters stagger their polls by their position in the queue, up to this position.
const MAX_STAGGER_STEPS: u32 = 50;

/// The state of a call as a waiter in the remote queues.
///
/// Normally, each key has its queue on one node. A call whose round was refused enqueues itself there and sleeps, and
/// the node notifies it when it is the head and the key is free. The queues only provide fairness and prompt wake-ups:
/// a notified waiter still has to win a round, and a call that cannot be notified polls instead.
///
/// Enqueueing again keeps a waiter's position, so it also serves to refresh the entry and to read that position.
///
/// This type sends the queue requests and remembers what the nodes have reported. When the call sleeps and when it
/// begins a round is up to [`Acquisition`](super::Acquisition).
#[derive(Clone, Debug, Hash)]
pub(super) struct RemoteWait {
    /// The [address](super::bid::Bid::address) of the bid, under which it is enqueued.
    address: SlotId,
    client: ClientId,
    /// Since when this call has wanted the keys on behalf of its process. Each enqueue request reports the time since.
    waiting_since: Instant,
    /// When a node has last offered a key.
    offered_at: Instant,
    entries: Entries,
    position: Position,
    offer: Offer,
    /// How long a waiter of another process, which may be ahead of this call, has said that it needs to react.
    rival_reaction_time: Duration,
    /// How many times in a row the call was next but failed, because votes were split.
    split_votes: u32,
    /// How many rounds have been refused although they began with an offer.
    times_overtaken: u32,
}

/// Where and under which id a call has enqueued itself.
#[derive(Clone, Debug, Hash)]
struct Entries {
    /// The call is in the remote queues, or the requests that enqueue it are on their way.
    is_queued: bool,
    /// The keys for which the call has last enqueued itself.
    keys: KeyMask,
    /// The keys for which it has done so since it last left the queues.
    entered_keys: KeyMask,
    /// The nodes on which the call may have an entry. A key's queue moves to another node while its own is down.
    nodes: NodeMask,
    /// The call waits on every node that can notify it, because it has been [overtaken](crate::queue::remote) or has to
    /// meet a waiter that is cut off.
    uses_all_nodes: bool,
    /// What the call's id tells other processes.
    marks: WaiterMarks,
    /// See [`RemoteWait::on_unusable_offer`].
    in_doubt_until: Instant,
}

/// What a node has reported about the call's place in the queue, since the last round. A poll outdates all but `Head`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Position {
    Unknown,
    /// No waiter is ahead, but the key is taken.
    Head,
    /// Other waiters are ahead.
    Behind,
    /// The call was the head, but could not use the permit that was free, so the others go first.
    Skipped,
}

/// Whether the call may take the key. It goes from `Awaited` through `Open` to `Taken`, and again after each round.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
enum Offer {
    /// The call has not been notified, and neither had it been when its last round began.
    Awaited,
    /// A node has reported that the call may take the key: with a notification, in its reply to an enqueue, or by
    /// notifying the delegate that this call follows. `by` has those nodes for each key, and may lack the last keys.
    Open { by: Vec<NodeMask> },
    /// The last round began with an offer, and has used it up.
    Taken,
}

impl Offer {
    /// Opens the offer if it is not open yet, and returns the nodes that have made it.
    fn open(&mut self) -> &mut Vec<NodeMask> {
        if let Self::Open { by } = self {
            return by;
        }
        *self = Self::Open { by: Vec::new() };
        self.open()
    }

    fn count_nodes(&self, key_index: usize) -> usize {
        let Self::Open { by } = self else { return 0 };
        by.get(key_index).map_or(0, |nodes| nodes.len())
    }
}

impl RemoteWait {
    pub(super) fn new(address: SlotId, client: ClientId, now: Instant) -> Self {
        Self {
            address,
            client,
            waiting_since: now,
            offered_at: now,
            entries: Entries {
                is_queued: false,
                keys: KeyMask::NONE,
                entered_keys: KeyMask::NONE,
                nodes: NodeMask::default(),
                uses_all_nodes: false,
                marks: WaiterMarks::default(),
                in_doubt_until: Instant::ZERO,
            },
            position: Position::Unknown,
            offer: Offer::Awaited,
            rival_reaction_time: Duration::ZERO,
            split_votes: 0,
            times_overtaken: 0,
        }
    }

    /// The wait passes to a call of this client, which must have the same key prefix.
    pub(super) fn set_client(&mut self, client: ClientId) {
        self.client = client;
    }

    pub(super) fn is_queued(&self) -> bool {
        self.entries.is_queued
    }

    pub(super) fn was_notified(&self) -> bool {
        matches!(self.offer, Offer::Open { .. })
    }

    /// For how long the call has waited without an offer.
    pub(super) fn quiet_for(&self, now: Instant) -> Duration {
        now.saturating_duration_since(self.offered_at.max(self.waiting_since))
    }

    /// Whether some node has offered the key with this index since the last round began.
    pub(super) fn has_offer_for(&self, key_index: usize) -> bool {
        self.offer.count_nodes(key_index) > 0
    }

    /// Whether a node has reported that the call cannot have the key yet.
    pub(super) fn has_position(&self) -> bool {
        self.position != Position::Unknown
    }

    /// Whether a node has reported that no waiter is ahead of this call.
    pub(super) fn is_head(&self) -> bool {
        self.position == Position::Head
    }

    /// Whether each of the keys has a queue whose node can notify this call's client.
    pub(super) fn is_subscribed(&self, context: &EngineContext, keys: &Keys) -> bool {
        keys.iter().all(|key| context.subscribed_queue_node(self.client, key).is_some())
    }

    /// Whether a call that wakes before its next poll should only check the queue instead of beginning a round. Only
    /// the head begins a round, and only once the key should have expired.
    pub(super) fn should_only_check_queue(&self, has_key_expired: bool) -> bool {
        let cannot_have_key = match self.position {
            Position::Unknown => false,
            Position::Head => !has_key_expired,
            Position::Behind | Position::Skipped => true,
        };
        self.entries.is_queued && !self.was_notified() && cannot_have_key
    }

    /// The call has reached the front of its local queues, and waits on behalf of its process from now on.
    pub(super) fn begin_waiting(&mut self, now: Instant) {
        self.waiting_since = now;
    }

    /// Counts the call as notified, because its delegate has got the lock.
    pub(super) fn inherit_notification(&mut self) {
        self.offer.open();
    }

    /// The last round does not count, so it has not used up its offer.
    pub(super) fn reopen_offer(&mut self) {
        if self.offer == Offer::Taken {
            self.offer.open();
        }
    }

    pub(super) fn forget_notification(&mut self) {
        self.offer = Offer::Awaited;
    }

    /// A round begins, which uses up the notification and outdates the position.
    pub(super) fn on_round_begun(&mut self) {
        let was_notified = self.was_notified();
        self.position = Position::Unknown;
        self.offer = if was_notified { Offer::Taken } else { Offer::Awaited };
    }

    /// The nodes have `refused` keys in the call's round. If that round began with an offer, and the call was waiting
    /// for one of those keys, it has been overtaken.
    pub(super) fn on_round_refused(
        &mut self,
        context: &mut CallContext<'_>,
        params: &AcquireParams,
        handle: &QueueHandle,
        refused: KeyMask,
    ) {
        let is_other_key = params.keys.single().is_none() && (refused & self.entries.keys).is_empty();
        if self.offer != Offer::Taken || is_other_key {
            return;
        }

        self.times_overtaken += 1;
        let races_by_design = params.mode.is_semaphore() || params.keys.single().is_none();
        if races_by_design && self.times_overtaken <= EXPECTED_LOST_RACES {
            return;
        }
        self.entries.uses_all_nodes = true;

        let is_cut_off = context.common.notifying_nodes(self.client).len() < context.nodes().len();
        let marks = WaiterMarks::new(is_cut_off, reaction_time(context.nodes()));
        if marks <= self.entries.marks {
            return;
        }

        // The marks are part of the call's id, so the entries under the old id must go.
        for node in core::mem::take(&mut self.entries.nodes).iter() {
            let old_id = self.waiter_id(context.common, node);
            for Queue { keys, .. } in self.list_queues(context.common, params, handle, self.entries.entered_keys) {
                let task = NotifyTask::notify_head(context.now(), node, keys, Some(old_id));
                context.common.pending.remove_replaced_entry(task);
            }
        }
        self.entries.marks = marks;
    }

    /// Enqueues the call for the `awaited_keys` after its `round_number`th round. Returns false if the call cannot be
    /// notified, and so has to poll.
    pub(super) fn enqueue(
        &mut self,
        context: &mut CallContext<'_>,
        params: &AcquireParams,
        handle: &QueueHandle,
        awaited_keys: KeyMask,
        round_number: u32,
    ) -> bool {
        debug_assert!(!params.retry.wait.is_zero(), "a non-blocking call never enters a queue");

        self.entries.keys = awaited_keys;
        let queues = self.list_queues(context.common, params, handle, awaited_keys);

        // A queue may have moved to a node that sends no notifications.
        if queues.iter().any(|queue| queue.node.is_none()) {
            self.entries.is_queued = false;
            return false;
        }

        let time_slice = context.common.local_queues.time_slice(handle);
        self.entries.uses_all_nodes |= time_slice.remote_waiters == RemoteWaiters::CutOff;
        self.rival_reaction_time = time_slice.remote_reaction_time;

        let waited = context.now().saturating_duration_since(self.waiting_since);
        for Queue { key_index, node: queue_node, keys } in queues {
            for node in self.nodes_to_use(context.common, queue_node).iter() {
                self.entries.nodes.insert(node);
                let waiter = self.waiter_id(context.common, node);
                context.common.pending.enqueue(PendingEnqueue {
                    address: self.address,
                    node,
                    waiter,
                    keys: keys.clone(),
                    key_index,
                    waited,
                    shared: params.mode.is_shared(),
                    round: round_number,
                });
            }
        }
        self.entries.entered_keys = self.entries.entered_keys | awaited_keys;
        self.entries.is_queued = true;
        true
    }

    /// Removes the call from all remote queues, and has the nodes notify the new heads. `round` is its last round.
    pub(super) fn dequeue(
        &mut self,
        context: &mut EngineContext,
        params: &AcquireParams,
        handle: &QueueHandle,
        round: &Round,
    ) {
        let entered_keys = core::mem::take(&mut self.entries.entered_keys);
        let left_keys = if core::mem::take(&mut self.entries.is_queued) { entered_keys } else { KeyMask::NONE };

        // Partial grants to this call may have blocked the notified waiter, which then needs another notification.
        let granted_keys = if round.lock().is_some() { params.keys.mask() } else { round.tally().granted_keys() };
        for Queue { key_index, keys, .. } in self.list_queues(context, params, handle, left_keys | granted_keys) {
            self.notify_current_head(context, keys, entered_keys.contains(key_index));
        }

        // The call may also have entries on other nodes, because it uses them all or because the queue has moved. With
        // several keys, however, the other nodes are normally just those that have the queues of its other keys.
        let queued_on = core::mem::take(&mut self.entries.nodes);
        if !self.entries.uses_all_nodes && params.keys.single().is_none() {
            return;
        }
        for node in queued_on.iter() {
            for Queue { keys, .. } in self.list_queues(context, params, handle, entered_keys) {
                let current_node = keys.iter().next().and_then(|key| queue_node(context.nodes(), key));
                if current_node != Some(node) {
                    self.notify_head(context, node, keys, true);
                }
            }
        }
    }

    /// Passes the call's queue entry on to the lock that it has acquired, and returns the entry's node and id, or
    /// `None` if the entry does not stay.
    ///
    /// The entry of an exclusive holder of a single key stays until the release, so that later waiters see that
    /// somebody is ahead of them. A lock with `holdForTtl` is only released once its ttl has passed, which may be long
    /// after its call has ended, so its entry does not stay.
    pub(super) fn transfer_waiter_id(
        &mut self,
        context: &EngineContext,
        params: &AcquireParams,
    ) -> Option<(usize, WaiterId)> {
        if !self.entries.is_queued || !params.mode.is_exclusive() || params.hold_for_ttl {
            return None;
        }
        let node = params.keys.single().and_then(|key| context.subscribed_queue_node(self.client, key))?;

        self.entries.is_queued = false;
        Some((node, self.waiter_id(context, node)))
    }

    /// Has the nodes notify the head of each queue in which the call waits, if its key is free.
    pub(super) fn notify_heads(&self, context: &mut EngineContext, params: &AcquireParams, handle: &QueueHandle) {
        for Queue { keys, .. } in self.list_queues(context, params, handle, self.entries.keys) {
            self.notify_current_head(context, keys, false);
        }
    }

    /// Like [`Self::notify_head`], on the node that has the queue now. Other processes may be subscribed to that node
    /// even if this one is not yet.
    fn notify_current_head(&self, context: &mut EngineContext, keys: Keys, is_leaving: bool) {
        let node = keys.iter().next().and_then(|key| queue_node(context.nodes(), key));
        if let Some(node) = node {
            self.notify_head(context, node, keys, is_leaving);
        }
    }

    /// Has a node notify the head of one queue, after it has removed this call's entry if the call `is_leaving`.
    fn notify_head(&self, context: &mut EngineContext, node: usize, keys: Keys, is_leaving: bool) {
        let waiter = is_leaving.then(|| self.waiter_id(context, node));
        context.pending.notify(NotifyTask::notify_head(context.now(), node, keys, waiter));
    }

    /// Begins a poll of the queues, because the key may be free although no notification has come. The caller enqueues
    /// the call again afterwards. The head learns from that reply that the key is free, and any other waiter has the
    /// nodes notify the head.
    ///
    /// The head stays the head meanwhile. With a slow node, a check is nearly always in flight, so it would otherwise
    /// miss the rounds that only the head runs.
    pub(super) fn begin_poll(&mut self, context: &mut EngineContext, params: &AcquireParams, handle: &QueueHandle) {
        if !self.is_head() {
            self.position = Position::Unknown;
            self.notify_heads(context, params, handle);
        }
    }

    /// A node has replied to an enqueue request with an error.
    pub(super) fn on_enqueue_failed(&mut self, context: &mut EngineContext, node: usize, reply: &Reply) {
        let kind = reply.error().map(|error| error.kind);

        // A call that still counts as queued is enqueued again as soon as the connection is back.
        self.entries.is_queued &= kind == Some(NodeErrorKind::Connect);

        if kind == Some(NodeErrorKind::NoPerm) {
            context.record_queue_refusal(node, self.client);
        }
    }

    /// A node has enqueued the call behind `ahead` other waiters, and the call cannot have the key yet.
    pub(super) fn set_position(&mut self, ahead: u32) {
        self.position = if ahead == 0 { Position::Head } else { Position::Behind };
    }

    /// The call has been notified of a permit that it cannot use, so it dequeues itself. Whoever has notified it will also
    /// evict it for not taking that permit. Either can remove an entry that the call has made in the meantime, and which
    /// a node has confirmed.
    pub(super) fn on_unusable_offer(&mut self, context: &EngineContext) {
        self.offered_at = context.now();
        self.entries.in_doubt_until = context.now() + 2 * eviction_timeout(context.nodes());
    }

    pub(super) fn entry_in_doubt_until(&self) -> Instant {
        self.entries.in_doubt_until
    }

    /// The call has been dequeued after such an offer, and sleeps.
    pub(super) fn on_skipped(&mut self) {
        self.position = Position::Skipped;
    }

    /// The reply to an enqueue request shows that the call may take the key. Returns the delay before the next round.
    ///
    /// If that node `had_granted` the key in the last round, the votes were probably split, so the call backs off.
    pub(super) fn on_key_free(
        &mut self,
        context: &EngineContext,
        node: usize,
        key_index: usize,
        had_granted: bool,
    ) -> Duration {
        self.split_votes = if had_granted { self.split_votes + 1 } else { 0 };
        let factor = if had_granted { 2u32.pow(self.split_votes.min(MAX_SPLIT_VOTE_BACKOFF_EXP)) } else { 0 };
        let backoff = MIN_RETRY_DELAY * factor;
        backoff.max(self.record_offer(context, node, key_index))
    }

    /// A node has notified the call. Returns the delay before the next round.
    pub(super) fn on_notified(&mut self, context: &EngineContext, node: usize, key_index: usize) -> Duration {
        self.split_votes = 0;
        self.record_offer(context, node, key_index)
    }

    /// Records that `node` has offered a key to the call, and returns how long the call should leave its keys to
    /// others.
    ///
    /// Another waiter is ahead unless the call has an offer for every key that it waits for and, if it uses all nodes,
    /// from a quorum of them. But two queues may order two waiters differently, so the call only gives that waiter a
    /// head start. Half the time until an eviction is two round trips, which is enough for a waiter that reacts at all.
    fn record_offer(&mut self, context: &EngineContext, node: usize, key_index: usize) -> Duration {
        self.offered_at = context.now();

        let offers = self.offer.open();
        offers.resize(offers.len().max(key_index + 1), NodeMask::default());
        offers[key_index].insert(node);

        let needed = self.nodes_to_use(context, Some(node)).len().min(context.quorum());
        if self.entries.keys.iter().all(|key_index| self.offer.count_nodes(key_index) >= needed) {
            Duration::ZERO
        } else {
            eviction_timeout(context.nodes()).max(self.rival_reaction_time) / 2
        }
    }

    /// How long after the key's expiry this call wakes, with `ahead` waiters before it: in the order of the queue, or
    /// after a random delay if it has left the queue meanwhile.
    pub(super) fn stagger_delay(&self, context: &mut CallContext<'_>, ahead: u32) -> Duration {
        if self.entries.is_queued {
            MIN_RETRY_DELAY * ahead.min(MAX_STAGGER_STEPS)
        } else {
            context.random_between(Duration::ZERO, EXPIRY_JITTER)
        }
    }

    /// The nodes on which the call waits for a key that has its queue on `queue_node`.
    fn nodes_to_use(&self, context: &EngineContext, queue_node: Option<usize>) -> NodeMask {
        if self.entries.uses_all_nodes {
            context.notifying_nodes(self.client)
        } else {
            queue_node.into_iter().collect()
        }
    }

    fn waiter_id(&self, context: &EngineContext, node: usize) -> WaiterId {
        context.waiter_id(node, self.client, self.address).with_marks(self.entries.marks)
    }

    /// The queue of each of the `selected` keys of the call.
    fn list_queues(
        &self,
        context: &EngineContext,
        params: &AcquireParams,
        handle: &QueueHandle,
        selected: KeyMask,
    ) -> Vec<Queue> {
        let describe = |key_index| {
            let key = params.keys.get(key_index);
            let node = context.subscribed_queue_node(self.client, &key);
            let keys =
                if params.mode.is_semaphore() { context.local_queues.permit_keys(handle) } else { Keys::One(key) };
            Queue { key_index, node, keys }
        };
        selected.iter().map(describe).collect()
    }
}

/// The remote queue of one key of a call.
struct Queue {
    key_index: usize,
    /// `None` unless the queue's node can notify the call's client.
    node: Option<usize>,
    /// The key, or the keys of all its permits.
    keys: Keys,
}

/// After how long a call with `ahead` waiters before it wakes to check the queue, if it does.
///
/// The first entry may belong to the holder, so the second waiter checks, too. Waiters further back rely on their
/// regular polls, which keeps the traffic low.
pub(super) fn check_delay(ahead: u32, since_last_round: Duration) -> Option<Duration> {
    let (shortest, longest) = HEAD_CHECK_INTERVAL.into_inner();
    match ahead {
        0 => Some(since_last_round.clamp(shortest, longest)),
        1 => Some(longest),
        _ => None,
    }
}
