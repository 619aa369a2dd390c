//! The local queues, which order the waiters for each key within this process.
//!
//! A local queue knows which calls of this process hold its key and which wait for it, and decides from that which
//! waiters are *eligible* to go to the nodes. All other waiters send nothing. The rule is first come, first served:
//!
//! - An exclusive waiter is eligible if it is the head, and this process does not hold the key.
//! - A shared waiter is eligible if only shared waiters are ahead of it, and this process holds the key in shared mode
//!   or not at all. Once a writer is waiting, new readers therefore queue behind it, so writers do not starve.
//! - A semaphore has one eligible waiter for each permit that this process does not hold. A waiter whose limit covers
//!   no such permit is skipped, and does not hold up the waiters with a larger limit behind it.
//! - A call for several keys waits in the queue of each, and has to be eligible in all of them. Any two calls have the
//!   same order in all their queues, so they cannot deadlock here. During a long wait, the call
//!   [leaves](LocalQueues::leave) the queues that it would only hold up, and rejoins them once nothing else blocks it.
//!
//! The local queues know nothing about other processes. An eligible waiter still has to win a round, and may
//! leave the waiting to a [`delegation`].

mod delegation;
mod eligibility;
mod order;
mod permits;
mod sightings;
mod time_slices;

use alloc::collections::{BTreeMap, BTreeSet, VecDeque};
use alloc::sync::Arc;

use self::delegation::Delegation;
#[cfg(test)]
pub(crate) use self::eligibility::WAITERS_VISITED;
use self::order::{ARRIVAL_ORIGIN, WaiterOrder};
use self::permits::Permits;
pub use self::permits::parse_permit_key;
use crate::api::AcquireParams;
use crate::keys::{KeyMask, Keys};
use crate::mode::LockMode;
use crate::prelude::*;
use crate::queue::sightings::{CallNumber, Evidence, Obstacle};
use crate::queue::time_slice::TimeSlice;
use crate::redlock::tally::FailedRound;
use crate::slab::SlotId;
use crate::time::Instant;

/// How many queues are cached after their last call has ended, so that the next call for the same key continues the
/// time slice instead of getting a new one.
const IDLE_QUEUE_CACHE_LEN: usize = if cfg!(feature = "model-check") { 0 } else { 64 };

/// The waiters and holders of one key in this process.
///
/// A waiter stays in `waiters` until it has the lock or gives up, so it keeps its position during its rounds and while
/// it waits in the remote queue. Followers stay there too, and exist only while there is a delegate.
#[derive(Clone, Debug, Default, Hash)]
struct LocalQueue {
    key: Arc<str>,
    /// The number of calls that want or hold the key, including non-blocking and suspended calls, which do not wait.
    ref_count: usize,
    waiters: BTreeMap<WaiterOrder, SlotId>,
    /// The most permits that a call has had to choose from since the queue was last unused, and always at least one.
    largest_limit: usize,
    permits: Permits,
    time_slice: TimeSlice,
    /// The calls that hold permit 0 in shared mode.
    shared_holders: BTreeSet<SlotId>,
    /// For each mode in which a waiter speaks for others.
    delegations: BTreeMap<LockMode, Delegation>,
    /// The last failed round, for the error of a waiter that gives up without a round of its own.
    failed_round: Option<FailedRound>,
    /// The queue is listed in [`LocalQueues::idle`]. It may have come into use again since.
    is_listed_idle: bool,
}

impl LocalQueue {
    /// The call that all others wait for: a holder, or else the delegate, or else a call that has reserved a permit,
    /// or else the head.
    fn foremost_call(&self) -> Option<SlotId> {
        self.permits
            .holders()
            .next()
            .or_else(|| self.shared_holders.first().copied())
            .or_else(|| self.delegations.values().next().map(|delegation| delegation.delegate))
            .or_else(|| self.permits.owner(self.permits.used().iter().next()?))
            .or_else(|| self.head(0).map(|(_, call)| call))
    }
}

/// A call's reference to its local queues, one for each of its keys. It saves looking up the keys again.
#[derive(Clone, Debug, Hash)]
pub(crate) struct QueueHandle {
    ids: QueueIds,
    /// Decides which [sightings](crate::queue::sightings) apply to the call.
    pub(crate) number: CallNumber,
    /// The permit that the call holds or last requested. It is always 0 unless the call is for a semaphore.
    pub(crate) permit: usize,
    pub(crate) mode: LockMode,
    /// The keys whose queues the waiter has [left](LocalQueues::leave) for now. That is never all of them.
    pub(crate) left: KeyMask,
}

/// Indexes into [`LocalQueues::queues`]. The common case of a single key needs no allocation.
#[derive(Clone, Debug, Hash)]
enum QueueIds {
    One([usize; 1]),
    Many(Arc<[usize]>),
}

impl QueueHandle {
    fn ids(&self) -> impl Iterator<Item = usize> {
        let ids: &[usize] = match &self.ids {
            QueueIds::One(id) => id,
            QueueIds::Many(ids) => ids,
        };
        ids.iter().copied()
    }

    /// The queues that the call has not left, each with the index of its key.
    fn remaining_ids(&self) -> impl Iterator<Item = (usize, usize)> {
        self.ids().enumerate().filter(|(key, _)| !self.left.contains(*key))
    }
}

/// All local queues of an engine.
///
/// Every call gets a [`QueueHandle`] from [`add_ref`](Self::add_ref), and a blocking call then waits with
/// [`push_back`](Self::push_back). [`on_acquired`](Self::on_acquired) turns the call into a holder. The call gives its
/// reference back exactly once: with [`on_released`](Self::on_released) or [`on_handed_over`](Self::on_handed_over) if
/// it holds the lock, and with [`drop_refs`](Self::drop_refs) if it does not.
///
/// The queues never start a waiter themselves. Instead, each method that can make waiters eligible adds them to
/// `runnable`. That list may also contain waiters that have started already, or are not eligible for another of their
/// keys, so the engine checks [`is_eligible`](Self::is_eligible) before it starts one.
#[derive(Clone, Debug, Default, Hash)]
pub(crate) struct LocalQueues {
    id_by_key: BTreeMap<Arc<str>, usize>,
    queues: Vec<LocalQueue>,
    /// The entries of `queues` that belong to no key, and can be reused.
    free_ids: Vec<usize>,
    /// The cache of queues that have fallen idle, oldest first.
    idle: VecDeque<usize>,
    /// For each slot, the order of the last call that waited in it. A call has the same order in all its queues.
    order_by_slot: Vec<WaiterOrder>,
    /// How many waiters have ever been added at the back of their queues.
    push_back_count: u64,
    /// How many waiters have ever been added at the front of their queues.
    push_front_count: u64,
    /// The number of the call that has begun last.
    last_call: CallNumber,
}

// Waiting and holding.

impl LocalQueues {
    /// Returns a handle on the queues for a call's keys, and creates the queues that do not exist yet.
    pub(crate) fn add_ref(&mut self, AcquireParams { keys, mode, .. }: &AcquireParams) -> QueueHandle {
        let mut add_ref = |key: Arc<str>| {
            let id = *self.id_by_key.entry(key).or_insert_with_key(|key| {
                let id = self.free_ids.pop().unwrap_or_else(|| {
                    self.queues.push(LocalQueue::default());
                    self.queues.len() - 1
                });
                debug_assert_eq!(self.queues[id].ref_count, 0, "a queue in use must not be reused for another key");
                self.queues[id] = LocalQueue { key: key.clone(), ..LocalQueue::default() };
                id
            });

            let queue = &mut self.queues[id];
            queue.ref_count += 1;
            queue.largest_limit = queue.largest_limit.max(mode.permit_count());
            id
        };

        let ids = match keys {
            Keys::One(key) => QueueIds::One([add_ref(key.clone())]),
            Keys::Many(_) => QueueIds::Many(keys.iter_arcs().map(add_ref).collect()),
        };
        QueueHandle { ids, number: self.next_call_number(), permit: 0, mode: *mode, left: KeyMask::NONE }
    }

    /// Gives back one reference to a queue. An unused queue stays cached for a while, because it has the time slice.
    fn drop_ref(&mut self, id: usize) {
        let queue = &mut self.queues[id];
        debug_assert!(queue.ref_count > 0, "a call has given back its reference twice");
        queue.ref_count -= 1;
        if queue.ref_count != 0 {
            return;
        }

        debug_assert!(queue.waiters.is_empty(), "every waiter has a reference to its queue");
        queue.failed_round = None;
        queue.largest_limit = 1;
        queue.permits = Permits::default();
        if core::mem::replace(&mut queue.is_listed_idle, true) {
            return;
        }

        self.idle.push_back(id);
        if self.idle.len() > IDLE_QUEUE_CACHE_LEN
            && let Some(oldest) = self.idle.pop_front()
        {
            self.queues[oldest].is_listed_idle = false;
            if self.queues[oldest].ref_count == 0 {
                self.id_by_key.remove(&self.queues[oldest].key);
                self.free_ids.push(oldest);
            }
        }
    }

    /// Adds a waiter at the back of its queues, and returns whether it is eligible at once.
    pub(crate) fn push_back(&mut self, call: SlotId, handle: &QueueHandle) -> bool {
        self.push_back_count += 1;
        self.insert(call, handle, ARRIVAL_ORIGIN + self.push_back_count);
        self.is_eligible(call, handle)
    }

    /// The call's lock has ended before JavaScript accepted it, and the call returns to the front of its queues.
    pub(crate) fn push_front(&mut self, call: SlotId, handle: &QueueHandle) {
        for id in handle.ids() {
            self.queues[id].free_permit(call, handle);
        }

        self.push_front_count += 1;
        self.insert(call, handle, ARRIVAL_ORIGIN - self.push_front_count);
    }

    fn insert(&mut self, call: SlotId, handle: &QueueHandle, arrival: u64) {
        let slot = call.slot as usize;
        let order = WaiterOrder::new(handle.mode, arrival);
        if slot >= self.order_by_slot.len() {
            self.order_by_slot.resize(slot + 1, WaiterOrder::default());
        }
        self.order_by_slot[slot] = order;

        for id in handle.ids() {
            self.queues[id].waiters.insert(order, call);
        }
    }

    /// The call's order in its queues. For a call that is not waiting, this is an order that no waiter has.
    fn order(&self, call: SlotId) -> WaiterOrder {
        self.order_by_slot.get(call.slot as usize).copied().unwrap_or_default()
    }

    /// Whether the call is a waiter that may go to the nodes.
    pub(crate) fn is_eligible(&self, call: SlotId, handle: &QueueHandle) -> bool {
        let order = self.order(call);
        handle.remaining_ids().all(|(_, id)| self.queues[id].is_eligible(order))
    }

    /// Whether this process holds one of the keys in shared mode, while an exclusive call of its own waits for that
    /// key.
    pub(crate) fn has_writer_behind_readers(&self, handle: &QueueHandle) -> bool {
        handle.ids().map(|id| &self.queues[id]).any(|queue| {
            !queue.shared_holders.is_empty() && queue.heads().any(|(order, _)| order.mode().is_exclusive())
        })
    }

    /// Removes a waiter that has ended without a lock. If it was eligible, its successors inherit its `failed_round`.
    /// The call keeps its references until [`drop_refs`](Self::drop_refs).
    pub(crate) fn remove(
        &mut self,
        call: SlotId,
        handle: &QueueHandle,
        failed_round: Option<&FailedRound>,
        runnable: &mut Vec<SlotId>,
    ) {
        let order = self.order(call);
        for id in handle.ids() {
            let queue = &mut self.queues[id];
            let was_eligible = queue.is_eligible(order);
            queue.remove(order, runnable);
            queue.end_delegation(order, call, false, runnable);

            if was_eligible {
                queue.failed_round = failed_round.cloned().or(queue.failed_round.take());
                queue.collect_non_shared(runnable);
            }
        }
    }

    pub(crate) fn drop_refs(&mut self, handle: &QueueHandle) {
        for id in handle.ids() {
            self.drop_ref(id);
        }
    }

    /// A number that is smaller for the waiters that go first.
    pub(crate) fn arrival(&self, call: SlotId) -> u64 {
        self.order(call).arrival()
    }

    /// Makes the call a holder, after a round or a handover, and applies `update_time_slice` to each of its keys. The
    /// waiters behind the call move up, which may make one of them eligible for another permit.
    pub(crate) fn on_acquired(
        &mut self,
        call: SlotId,
        handle: &QueueHandle,
        runnable: &mut Vec<SlotId>,
        update_time_slice: impl Fn(&mut TimeSlice),
    ) {
        debug_assert!(handle.permit < handle.mode.permit_count(), "a holder's permit must be within its limit");

        let order = self.order(call);
        for id in handle.ids() {
            let queue = &mut self.queues[id];
            if handle.mode.is_shared() {
                queue.shared_holders.insert(call);
            } else {
                // The permit may still have a holder if some program has deleted its key on the nodes. From now on,
                // only the later holder counts.
                queue.permits.hold(handle.permit, call);
            }
            update_time_slice(&mut queue.time_slice);
            queue.failed_round = None;

            queue.remove(order, runnable);
            queue.end_delegation(order, call, true, runnable);
            queue.collect_non_shared(runnable);
        }
    }

    /// Whether the call is a shared holder of all its keys, or the latest holder of its permit of each.
    pub(crate) fn is_held_by(&self, call: SlotId, handle: &QueueHandle) -> bool {
        if handle.mode.is_shared() {
            return handle.ids().all(|id| self.queues[id].shared_holders.contains(&call));
        }

        let is_holder =
            |permits: &Permits| permits.held().contains(handle.permit) && permits.owner(handle.permit) == Some(call);
        handle.ids().all(|id| is_holder(&self.queues[id].permits))
    }

    /// The waiter to which the holder with this handle could hand its lock over, provided that it wants the same keys.
    ///
    /// That is normally the earliest head, which may have left some of the queues. A shared lock goes to the last
    /// eligible shared waiter instead, because the first ones are already running their own rounds.
    pub(crate) fn handover_target(&self, handle: &QueueHandle) -> Option<SlotId> {
        let queues = handle.ids().map(|id| &self.queues[id]);

        if handle.mode.is_shared() {
            let mut targets = queues.map(|queue| queue.eligible_shared(0).next_back());
            let target = targets.next()??;
            return targets.all(|other| other == Some(target)).then_some(target);
        }

        let heads = queues.filter_map(|queue| queue.head(handle.permit));
        let (order, call) = heads.min_by_key(|(order, _)| order.arrival())?;
        (!order.mode().is_shared()).then_some(call)
    }

    /// Removes a holder that has handed its lock over. Its successor takes the permit in
    /// [`on_acquired`](Self::on_acquired).
    pub(crate) fn on_handed_over(&mut self, holder: SlotId, handle: &QueueHandle) {
        for id in handle.ids() {
            self.queues[id].shared_holders.remove(&holder);
            self.drop_ref(id);
        }
    }

    /// Removes a holder that is done without a handover, or has lost its lock.
    pub(crate) fn on_released(&mut self, holder: SlotId, handle: &QueueHandle, runnable: &mut Vec<SlotId>) {
        for id in handle.ids() {
            let queue = &mut self.queues[id];
            queue.permits.sightings_mut(handle.permit).record(
                Evidence::Holder,
                Obstacle::of_holder(handle.mode),
                self.last_call,
            );
            queue.free_permit(holder, handle);
            queue.collect_successors(handle, runnable);
            self.drop_ref(id);
        }
    }

    /// The call's lock has ended before JavaScript accepted it, and the call does not return to its queues, because it
    /// is non-blocking or suspended. It keeps its reference.
    pub(crate) fn forfeit_permit(&mut self, call: SlotId, handle: &QueueHandle, runnable: &mut Vec<SlotId>) {
        for id in handle.ids() {
            let queue = &mut self.queues[id];
            queue.free_permit(call, handle);
            queue.collect_successors(handle, runnable);
        }
    }

    /// The last failed round for one of the keys, unless it shows an outage that may be over by now.
    pub(crate) fn failed_round(&self, handle: &QueueHandle, now: Instant) -> Option<&FailedRound> {
        let is_current = |round: &&FailedRound| round.outage.is_none_or(|outage| outage.continues_at(now));
        handle.ids().find_map(|id| self.queues[id].failed_round.as_ref().filter(is_current))
    }

    /// Another call of this process that holds one of the call's keys, or is the foremost waiter for it.
    pub(crate) fn blocker(&self, call: SlotId, handle: &QueueHandle) -> Option<SlotId> {
        handle.remaining_ids().find_map(|(_, id)| self.queues[id].foremost_call().filter(|foremost| *foremost != call))
    }

    /// The calls that hold the key: the shared holders if `shared` is `Some(true)`, all others if it is `Some(false)`,
    /// and both if it is `None`.
    pub(crate) fn holders(&self, key: &str, shared: Option<bool>) -> impl Iterator<Item = SlotId> {
        let queue = self.id_by_key.get(key).map(|id| &self.queues[*id]);
        let for_exclusive = if shared == Some(true) { None } else { queue };
        let for_shared = if shared == Some(false) { None } else { queue };

        let holders = for_exclusive.into_iter().flat_map(|queue| queue.permits.holders());
        let shared_holders = for_shared.into_iter().flat_map(|queue| &queue.shared_holders);
        holders.chain(shared_holders.copied())
    }

    /// The number of queues in use.
    #[cfg(any(test, feature = "simulator"))]
    pub(crate) fn len(&self) -> usize {
        self.queues.iter().filter(|queue| queue.ref_count != 0).count()
    }
}

// Backfilling, for which `acquire/backfill.rs` makes the decisions.

impl LocalQueues {
    /// The keys for which the waiter is in the queue, but not eligible.
    pub(crate) fn blocking_keys(&self, call: SlotId, handle: &QueueHandle) -> KeyMask {
        let order = self.order(call);
        let mut blocking = KeyMask::NONE;
        for (key, id) in handle.remaining_ids() {
            if !self.queues[id].is_eligible(order) {
                blocking.insert(key);
            }
        }
        blocking
    }

    /// Takes a waiter out of the queues of some of its keys, so that the waiters behind it move up.
    pub(crate) fn leave(&mut self, call: SlotId, handle: &mut QueueHandle, keys: KeyMask, runnable: &mut Vec<SlotId>) {
        let order = self.order(call);
        for (_, id) in handle.remaining_ids().filter(|(key, _)| keys.contains(*key)) {
            let queue = &mut self.queues[id];
            queue.remove(order, runnable);
            queue.collect_non_shared(runnable);
        }
        handle.left = handle.left | keys;
    }

    /// Returns a waiter to its old position in the queues that it has left.
    pub(crate) fn rejoin(&mut self, call: SlotId, handle: &mut QueueHandle) {
        self.insert(call, handle, self.order(call).arrival());
        handle.left = KeyMask::NONE;
    }
}
