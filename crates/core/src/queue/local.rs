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
//! The local queues know nothing about other processes. An eligible waiter still has to win a round.

use alloc::collections::{BTreeMap, BTreeSet, VecDeque};
use alloc::sync::Arc;
use core::ops::RangeBounds;

use crate::api::AcquireParams;
use crate::key_layout::PERMIT_INFIX;
use crate::keys::{KeyMask, Keys};
use crate::mode::{LockMode, MAX_PERMITS};
use crate::prelude::*;
use crate::queue::sightings::{CallNumber, Evidence, MinorityLock, Sightings};
use crate::queue::time_slice::TimeSlice;
use crate::redlock::tally::FailedRound;
use crate::slab::SlotId;
use crate::time::Instant;

/// How many queues are cached after their last call has ended, so that the next call for the same key continues the
/// time slice instead of getting a new one.
const IDLE_QUEUE_CACHE_LEN: usize = if cfg!(feature = "model-check") { 0 } else { 64 };

/// The Redis key of a permit. Permit 0 is the user's key itself, so it conflicts with exclusive and shared locks.
fn permit_key(base: &Arc<str>, permit: usize) -> Arc<str> {
    if permit == 0 { base.clone() } else { format!("{base}{PERMIT_INFIX}{permit}").into() }
}

/// Splits a Redis key into the user's key and the index of the permit, which is 0 for an ordinary key.
pub fn parse_permit_key(key: &str) -> (&str, usize) {
    // This runs for each grant, and finding the last colon is faster than searching for the whole infix.
    let (rest, permit) = key.split_at(key.rfind(':').map_or(0, |colon| colon + 1));
    rest.strip_suffix(PERMIT_INFIX).and_then(|base| Some((base, permit.parse().ok()?))).unwrap_or((key, 0))
}

/// How this process uses one permit of a key. Shared holders are tracked apart, in [`LocalQueue::shared_holders`].
#[derive(Clone, Debug, Hash)]
struct Permit {
    key: Arc<str>,
    /// The call that holds the permit or, for a semaphore, has reserved it for a round.
    owner: Option<SlotId>,
    /// Whether `owner` holds the permit, rather than having reserved it.
    is_held: bool,
    sightings: Sightings,
}

impl Permit {
    fn new(key: Arc<str>) -> Self {
        Self { key, owner: None, is_held: false, sightings: Sightings::default() }
    }
}

/// The sort key of a waiter in its local queues: first its lock mode, and then its order of arrival.
///
/// Grouping the waiters by mode makes it cheap to find the first waiter of each mode, however many others wait. Shared
/// waiters sort first, then exclusive ones, and then semaphores by their limit. Both parts are packed into one integer.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
struct WaiterOrder(u64);

const ARRIVAL_BITS: u32 = 56;
/// Arrival numbers count up from here for the back of a queue, and down for its front. No process lives long enough to
/// exhaust either direction.
const ARRIVAL_ORIGIN: u64 = 1 << (ARRIVAL_BITS - 1);

impl WaiterOrder {
    const fn new(mode: LockMode, arrival: u64) -> Self {
        debug_assert!(arrival < 1 << ARRIVAL_BITS, "the arrival number overflows into the mode");

        let group = match mode {
            LockMode::Shared => 0,
            LockMode::Exclusive => 1,
            LockMode::Semaphore(limit) => {
                debug_assert!(limit >= 2 && limit <= MAX_PERMITS, "a semaphore's limit is out of range");
                limit as u64
            }
        };
        Self(group << ARRIVAL_BITS | arrival)
    }

    /// The inclusive lower bound of all waiters with this mode.
    const fn lower_bound(mode: LockMode) -> Self {
        Self::new(mode, 0)
    }

    /// The exclusive upper bound of all waiters with this mode.
    const fn upper_bound(mode: LockMode) -> Self {
        Self(Self::lower_bound(mode).0 + (1 << ARRIVAL_BITS))
    }

    const fn mode(self) -> LockMode {
        match self.0 >> ARRIVAL_BITS {
            0 => LockMode::Shared,
            1 => LockMode::Exclusive,
            limit => LockMode::Semaphore(limit as usize),
        }
    }

    /// The arrival number, which is smaller for waiters that go first.
    const fn arrival(self) -> u64 {
        self.0 & ((1 << ARRIVAL_BITS) - 1)
    }
}

#[cfg(test)]
std::thread_local! {
    /// How many waiters the queues have iterated over. Tests use it to check the cost of an operation.
    pub(crate) static WAITERS_VISITED: core::cell::Cell<usize> = const { core::cell::Cell::new(0) };
}

/// The waiters and holders of one key in this process.
///
/// A waiter stays in `waiters` until it has the lock or gives up, so it keeps its position during its rounds and while
/// it waits in the remote queue. Followers stay there too, and exist only while there is a delegate.
#[derive(Clone, Debug, Default, Hash)]
struct LocalQueue {
    /// The number of calls that want or hold the key, including non-blocking and suspended calls, which do not wait.
    ref_count: usize,
    waiters: BTreeMap<WaiterOrder, SlotId>,
    /// As many permits as the largest limit since the queue was last unused, and always at least one.
    permits: Vec<Permit>,
    time_slice: TimeSlice,
    /// The calls that hold permit 0 in shared mode.
    shared_holders: BTreeSet<SlotId>,
    /// The shared waiter that waits in the remote queue on behalf of all shared waiters.
    delegate: Option<SlotId>,
    /// The shared waiters that send nothing until the delegate has got the lock.
    followers: BTreeMap<WaiterOrder, SlotId>,
    /// The last failed round, for the error of a waiter that gives up without a round of its own.
    failed_round: Option<FailedRound>,
    /// The queue is listed in [`LocalQueues::idle`]. It may have come into use again since.
    is_listed_idle: bool,
}

impl LocalQueue {
    fn grow_permits(&mut self, limit: usize) {
        while self.permits.len() < limit {
            let key = permit_key(&self.permits[0].key, self.permits.len());
            self.permits.push(Permit::new(key));
        }
    }

    fn range(&self, orders: impl RangeBounds<WaiterOrder>) -> impl DoubleEndedIterator<Item = (WaiterOrder, SlotId)> {
        let waiters = self.waiters.range(orders).map(|(order, call)| (*order, *call));
        #[cfg(test)]
        let waiters = waiters.inspect(|_| WAITERS_VISITED.set(WAITERS_VISITED.get() + 1));
        waiters
    }

    /// The first waiter of each lock mode. Semaphores with different limits count as different modes.
    fn heads(&self) -> impl Iterator<Item = (WaiterOrder, SlotId)> {
        let last_mode = self.waiters.last_key_value().map(|(order, _)| order.mode());
        let next_head = move |(order, _): &(WaiterOrder, _)| {
            let later_modes = WaiterOrder::upper_bound(order.mode())..;
            if Some(order.mode()) == last_mode { None } else { self.range(later_modes).next() }
        };
        core::iter::successors(self.range(..).next(), next_head)
    }

    /// The first waiter whose limit covers this permit.
    fn head(&self, permit: usize) -> Option<(WaiterOrder, SlotId)> {
        self.heads().filter(|(order, _)| permit < order.mode().permit_count()).min_by_key(|(order, _)| order.arrival())
    }

    /// The call that all others wait for: a holder, or else the delegate, or else a call that has reserved a permit,
    /// or else the head.
    fn foremost_call(&self) -> Option<SlotId> {
        let holder = self.permits.iter().find(|permit| permit.is_held).and_then(|permit| permit.owner);
        holder
            .or_else(|| self.shared_holders.first().copied())
            .or(self.delegate)
            .or_else(|| self.permits.iter().find_map(|permit| permit.owner))
            .or_else(|| self.head(0).map(|(_, call)| call))
    }

    /// The shared waiters that no waiter of another mode is ahead of, beginning at the arrival number `from`.
    fn leading_shared(&self, from: u64) -> impl DoubleEndedIterator<Item = SlotId> {
        let other_heads = self.heads().filter(|(order, _)| !order.mode().is_shared());
        let end = match other_heads.map(|(order, _)| order.arrival()).min() {
            Some(arrival) => WaiterOrder::new(LockMode::Shared, arrival.max(from)),
            None => WaiterOrder::upper_bound(LockMode::Shared),
        };
        self.range(WaiterOrder::new(LockMode::Shared, from)..end).map(|(_, call)| call)
    }

    /// The eligible shared waiters, beginning at the arrival number `from`.
    fn eligible_shared(&self, from: u64) -> impl DoubleEndedIterator<Item = SlotId> {
        let can_share = !self.permits[0].is_held;
        can_share.then(|| self.leading_shared(from)).into_iter().flatten()
    }

    /// How many of the first `limit` permits this process does not hold.
    fn available_permits(&self, limit: usize) -> usize {
        let is_available =
            |(index, permit): &(usize, &Permit)| !permit.is_held && (*index > 0 || self.shared_holders.is_empty());
        self.permits.iter().enumerate().take(limit).filter(is_available).count()
    }

    /// The eligible waiters that want a permit for themselves, that is, exclusive and semaphore waiters. A waiter is
    /// eligible if its limit covers more available permits than there are eligible waiters ahead of it.
    fn eligible_non_shared(&self) -> Vec<(WaiterOrder, SlotId)> {
        let available = if self.waiters.is_empty() { 0 } else { self.available_permits(self.permits.len()) };
        if available == 0 {
            return Vec::new();
        }
        let mut eligible_ahead = self.eligible_shared(0).take(available).count();

        // At most `available` waiters of each mode can be eligible, so the rest of a long queue is never visited.
        let mut candidates: Vec<_> = self
            .heads()
            .filter(|(order, _)| !order.mode().is_shared())
            .flat_map(|(order, _)| self.range(order..WaiterOrder::upper_bound(order.mode())).take(available))
            .collect();
        candidates.sort_unstable_by_key(|(order, _)| order.arrival());

        candidates.retain(|(order, _)| {
            let limit = order.mode().permit_count();
            let within_limit = if limit < self.permits.len() { self.available_permits(limit) } else { available };
            let is_eligible = eligible_ahead < within_limit;
            eligible_ahead += usize::from(is_eligible);
            is_eligible
        });
        candidates
    }

    /// Whether this waiter is in the queue and eligible. Usually all waiters have the same mode, and then it is enough
    /// to count those ahead, without building the list of all eligible waiters.
    fn is_eligible(&self, order: WaiterOrder) -> bool {
        if order.mode().is_shared() {
            return !self.permits[0].is_held
                && self.waiters.contains_key(&order)
                && self.leading_shared(order.arrival()).next().is_some();
        }

        let available = self.available_permits(order.mode().permit_count());
        if available == 0 || !self.waiters.contains_key(&order) {
            return false;
        }

        let ahead = self.range(WaiterOrder::lower_bound(order.mode())..order).take(available).count();
        let has_single_mode = || self.heads().nth(1).is_none();
        ahead < available && (has_single_mode() || self.eligible_non_shared().iter().any(|(other, _)| *other == order))
    }

    /// Removes a waiter, and adds the shared waiters that only it was holding up to `runnable`.
    fn remove(&mut self, order: WaiterOrder, runnable: &mut Vec<SlotId>) {
        if self.waiters.remove(&order).is_some() && !order.mode().is_shared() {
            runnable.extend(self.eligible_shared(order.arrival()));
        }
    }

    /// Ends a waiter's role as a follower or as the delegate, if it has one. If the delegate has got the lock, all its
    /// followers become runnable. If it has given up, the first follower becomes runnable as the new delegate.
    fn end_delegation(&mut self, order: WaiterOrder, call: SlotId, has_lock: bool, runnable: &mut Vec<SlotId>) {
        debug_assert!(self.delegate.is_some() || self.followers.is_empty(), "followers need a delegate to wake them");

        if self.followers.get(&order) == Some(&call) {
            self.followers.remove(&order);
        }
        if self.delegate != Some(call) {
            return;
        }

        if has_lock {
            self.delegate = None;
            // The engine takes calls from the end of `runnable`.
            runnable.extend(core::mem::take(&mut self.followers).into_values().rev());
        } else {
            self.delegate = self.followers.pop_first().map(|(_, follower)| follower);
            runnable.extend(self.delegate);
        }
    }

    /// Adds the waiters to `runnable` that may have become eligible because the permit of `released` is free again.
    fn collect_successors(&self, released: &QueueHandle, runnable: &mut Vec<SlotId>) {
        if !released.mode.is_shared() && released.permit == 0 {
            runnable.extend(self.eligible_shared(0));
        }
        runnable.extend(self.eligible_non_shared().iter().map(|(_, call)| call));
    }

    /// Whether the permit has been seen held since the call with this `handle` began, by a lock that is in its way.
    fn has_seen_held(&self, permit: usize, handle: &QueueHandle, evidence: &[Evidence]) -> bool {
        let is_reader = handle.mode.is_shared();
        let Permit { is_held, sightings, .. } = &self.permits[permit];
        let has_local_readers = permit == 0 && !self.shared_holders.is_empty();

        *is_held
            || (has_local_readers && !is_reader)
            || evidence.iter().any(|evidence| sightings.has(*evidence, handle.number, is_reader))
    }

    fn free_permit(&mut self, holder: SlotId, handle: &QueueHandle) {
        if handle.mode.is_shared() {
            self.shared_holders.remove(&holder);
            return;
        }

        let permit = &mut self.permits[handle.permit];
        if permit.owner == Some(holder) {
            permit.owner = None;
            permit.is_held = false;
        }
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
/// it holds the lock, and with [`remove`](Self::remove) if it does not.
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
                self.queues[id] = LocalQueue { permits: vec![Permit::new(key.clone())], ..LocalQueue::default() };
                id
            });

            self.queues[id].ref_count += 1;
            self.queues[id].grow_permits(mode.permit_count());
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
        queue.permits.truncate(1);
        queue.permits[0].sightings = Sightings::default();
        if core::mem::replace(&mut queue.is_listed_idle, true) {
            return;
        }

        self.idle.push_back(id);
        if self.idle.len() > IDLE_QUEUE_CACHE_LEN
            && let Some(oldest) = self.idle.pop_front()
        {
            self.queues[oldest].is_listed_idle = false;
            if self.queues[oldest].ref_count == 0 {
                self.id_by_key.remove(&self.queues[oldest].permits[0].key);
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

    /// Removes a call that has ended without a lock. If it was eligible, its successors inherit its `failed_round`.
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
                runnable.extend(queue.eligible_non_shared().iter().map(|(_, call)| call));
            }
            self.drop_ref(id);
        }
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
                let permit = &mut queue.permits[handle.permit];
                permit.owner = Some(call);
                permit.is_held = true;
            }
            update_time_slice(&mut queue.time_slice);
            queue.failed_round = None;

            queue.remove(order, runnable);
            queue.end_delegation(order, call, true, runnable);
            runnable.extend(queue.eligible_non_shared().iter().map(|(_, call)| call));
        }
    }

    /// Whether the call is a shared holder of all its keys, or the latest holder of its permit of each.
    pub(crate) fn is_held_by(&self, call: SlotId, handle: &QueueHandle) -> bool {
        if handle.mode.is_shared() {
            return handle.ids().all(|id| self.queues[id].shared_holders.contains(&call));
        }

        let is_holder = |permit: &Permit| permit.is_held && permit.owner == Some(call);
        handle.ids().all(|id| is_holder(&self.queues[id].permits[handle.permit]))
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
            queue.permits[handle.permit].sightings.record(Evidence::Holder, self.last_call, !handle.mode.is_shared());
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

        let permits = for_exclusive.into_iter().flat_map(|queue| &queue.permits);
        let shared_holders = for_shared.into_iter().flat_map(|queue| &queue.shared_holders);
        permits.filter(|permit| permit.is_held).filter_map(|permit| permit.owner).chain(shared_holders.copied())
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
            runnable.extend(queue.eligible_non_shared().iter().map(|(_, call)| call));
        }
        handle.left = handle.left | keys;
    }

    /// Returns a waiter to its old position in the queues that it has left.
    pub(crate) fn rejoin(&mut self, call: SlotId, handle: &mut QueueHandle) {
        self.insert(call, handle, self.order(call).arrival());
        handle.left = KeyMask::NONE;
    }
}

// Sightings, from which `acquire/verdict.rs` concludes that a key is busy.

impl LocalQueues {
    pub(crate) fn last_call(&self) -> CallNumber {
        self.last_call
    }

    pub(crate) fn next_call_number(&mut self) -> CallNumber {
        self.last_call = self.last_call.next();
        self.last_call
    }

    /// The sightings of a permit of the call's key with this index.
    pub(crate) fn sightings_mut(&mut self, handle: &QueueHandle, key: usize, permit: usize) -> &mut Sightings {
        let id = handle.ids().nth(key).expect("a call has a queue for each of its keys");
        &mut self.queues[id].permits[permit].sightings
    }

    /// Whether one of the call's keys has been seen held since the call began. For a semaphore, that takes every permit.
    pub(crate) fn has_seen_held(&self, handle: &QueueHandle, evidence: &[Evidence]) -> bool {
        let permits = || 0..handle.mode.permit_count();
        handle.ids().any(|id| permits().all(|permit| self.queues[id].has_seen_held(permit, handle, evidence)))
    }

    /// Like [`Self::has_seen_held`], but one permit is enough.
    pub(crate) fn has_seen_permit_held(&self, handle: &QueueHandle, evidence: &[Evidence]) -> bool {
        let permits = || 0..handle.mode.permit_count();
        handle.ids().any(|id| permits().any(|permit| self.queues[id].has_seen_held(permit, handle, evidence)))
    }

    /// The minority locks on all keys and permits of the call.
    pub(crate) fn minority_locks(&self, handle: &QueueHandle) -> impl Iterator<Item = &MinorityLock> {
        let permits = handle.ids().flat_map(|id| &self.queues[id].permits[..handle.mode.permit_count()]);
        permits.flat_map(|permit| permit.sightings.minority_locks())
    }
}

// Time slices.

impl LocalQueues {
    /// The combined time slice of all the call's keys.
    pub(crate) fn time_slice(&self, handle: &QueueHandle) -> TimeSlice {
        let slices = handle.ids().map(|id| self.queues[id].time_slice);
        slices.reduce(TimeSlice::merge).unwrap_or_default()
    }

    /// The time slice for a key or one of its permits, if its queue is in use or still cached.
    pub(crate) fn time_slice_mut(&mut self, key: &str) -> Option<&mut TimeSlice> {
        let (base, _) = parse_permit_key(key);
        self.id_by_key.get(base).map(|id| &mut self.queues[*id].time_slice)
    }

    /// See [`TimeSlice::begin_yielding`].
    pub(crate) fn begin_yielding(&mut self, handle: &QueueHandle, now: Instant) {
        for id in handle.ids() {
            self.queues[id].time_slice.begin_yielding(now);
        }
    }

    /// Whether the nodes have granted the key to this process after `since`. Always false for a semaphore.
    pub(crate) fn acquired_since(&self, key: &str, since: Instant) -> bool {
        let queue = self.id_by_key.get(key).map(|id| &self.queues[*id]);
        queue.is_some_and(|queue| queue.permits.len() == 1 && queue.time_slice.granted_at.is_some_and(|at| at > since))
    }
}

// Delegation among the shared waiters for a single key. While another process holds the key, one of them waits on
// behalf of all. Otherwise each would enter the remote queue, poll it and be notified, and thousands of them would
// overload the nodes and their own process.

impl LocalQueues {
    /// Makes the call a follower if another call is the delegate of its queue, and returns whether it did.
    pub(crate) fn follow_delegate(&mut self, call: SlotId, handle: &QueueHandle) -> bool {
        let order = self.order(call);
        let Some(queue) = self.delegation_queue(handle) else { return false };

        let has_other_delegate = queue.delegate.is_some_and(|delegate| delegate != call);
        if has_other_delegate {
            queue.followers.insert(order, call);
        }
        has_other_delegate
    }

    /// Makes a call that has to wait for another process the delegate, unless its queue has one already.
    pub(crate) fn offer_delegate(&mut self, call: SlotId, handle: &QueueHandle) {
        if let Some(queue) = self.delegation_queue(handle) {
            queue.delegate.get_or_insert(call);
        }
    }

    pub(crate) fn is_delegate(&self, call: SlotId, handle: &QueueHandle) -> bool {
        handle.ids().any(|id| self.queues[id].delegate == Some(call))
    }

    /// The call's queue if it takes part in delegation, which only shared calls for a single key do.
    fn delegation_queue(&mut self, handle: &QueueHandle) -> Option<&mut LocalQueue> {
        match handle.ids {
            QueueIds::One([id]) if handle.mode.is_shared() => Some(&mut self.queues[id]),
            _ => None,
        }
    }
}

// The permits of a semaphore, which always has a single key.

impl LocalQueues {
    fn permits(&self, handle: &QueueHandle) -> &[Permit] {
        handle.ids().next().map_or(&[], |id| &self.queues[id].permits)
    }

    /// Reserves a permit within the call's limit that no call of this process uses, and returns its index and key. The
    /// `hint` is preferred. Otherwise `random` decides, so that different processes tend to choose different permits.
    pub(crate) fn reserve_permit(
        &mut self,
        call: SlotId,
        handle: &QueueHandle,
        hint: Option<usize>,
        random: u64,
    ) -> Option<(usize, Keys)> {
        debug_assert!(handle.mode.is_semaphore(), "only a semaphore has a choice of permits");
        let queue = &mut self.queues[handle.ids().next()?];

        let is_unused = |permit: &usize| queue.permits[*permit].owner.is_none();
        let unused: Vec<usize> = (0..handle.mode.permit_count()).filter(is_unused).collect();
        let random_choice = unused.get((random % unused.len().max(1) as u64) as usize).copied();
        let chosen = hint.filter(|hint| unused.contains(hint)).or(random_choice)?;

        queue.permits[chosen].owner = Some(call);
        Some((chosen, Keys::One(queue.permits[chosen].key.clone())))
    }

    /// Cancels the call's reservation, if it has one, so that another call of this process can request the permit.
    pub(crate) fn unreserve_permit(&mut self, call: SlotId, handle: &QueueHandle) {
        for id in handle.ids() {
            let permit = &mut self.queues[id].permits[handle.permit];
            if permit.owner == Some(call) && !permit.is_held {
                permit.owner = None;
            }
        }
    }

    /// Whether a call of this process holds the permit or has reserved it.
    pub(crate) fn is_permit_used(&self, handle: &QueueHandle, permit: usize) -> bool {
        self.permits(handle)[permit].owner.is_some()
    }

    /// The keys of all permits that the call may choose from, in the order of their indexes.
    pub(crate) fn permit_keys(&self, handle: &QueueHandle) -> Keys {
        let limit = handle.mode.permit_count();
        match self.permits(handle) {
            [only] => Keys::One(only.key.clone()),
            permits => Keys::permits(permits.iter().take(limit).map(|permit| &*permit.key)),
        }
    }
}
