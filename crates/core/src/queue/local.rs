//! The lines of calls that wait inside this process, and the places of each key.
//!
//! A key has one line, and one place, or several if calls have a limit. Each place is an ordinary lock with a key of its own on the
//! nodes. If this process does not hold n of the places, the first n calls that know of them may ask the nodes. A call for
//! several keys stands in several lines, and asks when it is first in each.
//!
//! Which places other processes have is not known here. A call has a place once a quorum has granted its lock.

use alloc::collections::{BTreeMap, BTreeSet, VecDeque};
use alloc::sync::Arc;
use core::ops::RangeBounds;
use core::time::Duration;

use crate::api::AcquireParams;
use crate::keys::Keys;
use crate::mode::LockMode;
use crate::prelude::*;
use crate::queue::time_slice::TimeSlice;
use crate::redlock::tally::Tally;
use crate::slab::SlotKey;
use crate::time::Instant;

const PERMIT_KEY_INFIX: &str = ":quorlock:permit";
/// How many keys are remembered that no call wants or holds. The next call for such a key continues this process's turn.
const IDLE_QUEUE_CACHE_LEN: usize = if cfg!(feature = "every-history") { 0 } else { 64 };

/// For how long a round without a quorum speaks for the next call. Its own call would have retried by then.
const OUTAGE_LIFE: Duration = Duration::from_secs(1);

/// The key of a place. The first place is the key itself, so calls without a limit exclude its holder.
fn permit_key(base: &Arc<str>, place: usize) -> Arc<str> {
    if place == 0 { base.clone() } else { format!("{base}{PERMIT_KEY_INFIX}:{place}").into() }
}

/// The key that the user has given, and the number of the place.
pub fn parse_permit_key(key: &str) -> (&str, usize) {
    // This runs for each grant, and a search for the whole infix takes longer.
    let place = key
        .rsplit_once(':')
        .and_then(|(rest, place)| Some((rest.strip_suffix(PERMIT_KEY_INFIX)?, place.parse().ok()?)));
    place.unwrap_or((key, 0))
}

#[derive(Clone, Debug, Hash)]
struct Permit {
    key: Arc<str>,
    /// The call of this process that has the place. Or it asks for the place, if there are several.
    user: Option<SlotKey>,
    is_held: bool,
}

impl Permit {
    fn new(key: Arc<str>) -> Self {
        Self { key, user: None, is_held: false }
    }
}

/// The sort key of a waiter in its local queues: first its lock mode, and then its order of arrival.
///
/// Grouping the waiters by mode makes it cheap to find the first waiter of each mode, however many others wait. Shared
/// waiters sort first, then exclusive ones, and then semaphores by their limit. Both parts are packed into one integer.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
struct WaiterOrder(u64);

const NUMBER_BITS: u32 = 56;
/// Arrival numbers count up from here for the back of a queue, and down for its front. No process lives long enough to
/// exhaust either direction.
const FIRST_NUMBER: u64 = 1 << (NUMBER_BITS - 1);

impl WaiterOrder {
    const fn new(mode: LockMode, number: u64) -> Self {
        let group = match mode {
            LockMode::Shared => 0,
            LockMode::Exclusive => 1,
            LockMode::Semaphore(limit) => limit as u64,
        };
        Self(group << NUMBER_BITS | number)
    }

    /// The inclusive lower bound of all waiters with this mode.
    const fn start_of(mode: LockMode) -> Self {
        Self::new(mode, 0)
    }

    /// The exclusive upper bound of all waiters with this mode.
    const fn end_of(mode: LockMode) -> Self {
        Self(Self::start_of(mode).0 + (1 << NUMBER_BITS))
    }

    const fn mode(self) -> LockMode {
        match self.0 >> NUMBER_BITS {
            0 => LockMode::Shared,
            1 => LockMode::Exclusive,
            limit => LockMode::Semaphore(limit as usize),
        }
    }

    /// The arrival number, which is smaller for waiters that go first.
    const fn number(self) -> u64 {
        self.0 & ((1 << NUMBER_BITS) - 1)
    }
}

#[cfg(test)]
std::thread_local! {
    /// How many waiting calls were looked at.
    pub(crate) static WAITERS_VISITED: core::cell::Cell<usize> = const { core::cell::Cell::new(0) };
}

#[derive(Clone, Debug, Default, Hash)]
struct LocalQueue {
    /// The calls that want or hold the key.
    ref_count: usize,
    /// The calls that wait.
    calls: BTreeMap<WaiterOrder, SlotKey>,
    permits: Vec<Permit>,
    turn: TimeSlice,
    /// The calls that hold the first place together.
    sharers: BTreeSet<SlotKey>,
    /// The shared waiter that has been refused, and now waits in the remote queue for all of them.
    delegate: Option<SlotKey>,
    /// The shared waiters that send nothing until the delegate has got the lock.
    followers: BTreeMap<WaiterOrder, SlotKey>,
    /// The last complete round that failed.
    failed_round: Option<Tally>,
    /// The line is in `resting`.
    is_idle: bool,
}

impl LocalQueue {
    fn grow(&mut self, limit: usize) {
        while self.permits.len() < limit {
            let key = permit_key(&self.permits[0].key, self.permits.len());
            self.permits.push(Permit::new(key));
        }
    }

    /// The waiting calls with these ranks.
    fn range(&self, ranks: impl RangeBounds<WaiterOrder>) -> impl DoubleEndedIterator<Item = (WaiterOrder, SlotKey)> {
        let calls = self.calls.range(ranks).map(|(rank, call)| (*rank, *call));
        #[cfg(test)]
        let calls = calls.inspect(|_| WAITERS_VISITED.set(WAITERS_VISITED.get() + 1));
        calls
    }

    /// The first waiting call of each kind.
    fn heads(&self) -> impl Iterator<Item = (WaiterOrder, SlotKey)> {
        let last = self.calls.last_key_value().map(|(rank, _)| rank.mode());
        let next = move |(rank, _): &(WaiterOrder, _)| {
            let rest = WaiterOrder::end_of(rank.mode())..;
            if Some(rank.mode()) == last { None } else { self.range(rest).next() }
        };
        core::iter::successors(self.range(..).next(), next)
    }

    /// The first waiting call that knows of this place.
    fn head(&self, place: usize) -> Option<(WaiterOrder, SlotKey)> {
        self.heads().filter(|(rank, _)| place < rank.mode().permit_count()).min_by_key(|(rank, _)| rank.number())
    }

    /// The waiting calls that share the key, and came after `since` and before all that want it alone.
    fn leading_shared(&self, since: u64) -> impl DoubleEndedIterator<Item = SlotKey> {
        let alone = self.heads().filter(|(rank, _)| !rank.mode().is_shared()).map(|(rank, _)| rank.number()).min();
        let end = alone.map_or(WaiterOrder::end_of(LockMode::Shared), |alone| {
            WaiterOrder::new(LockMode::Shared, alone.max(since))
        });
        self.range(WaiterOrder::new(LockMode::Shared, since)..end).map(|(_, call)| call)
    }

    /// Those of them that may ask the nodes. They ask together.
    fn eligible_shared(&self, since: u64) -> impl DoubleEndedIterator<Item = SlotKey> {
        let is_free = !self.permits[0].is_held;
        is_free.then(|| self.leading_shared(since)).into_iter().flatten()
    }

    /// How many of the first places this process does not hold.
    fn available_permits(&self, limit: usize) -> usize {
        let is_free = |(number, place): &(usize, &Permit)| !place.is_held && (*number > 0 || self.sharers.is_empty());
        self.permits.iter().enumerate().take(limit).filter(is_free).count()
    }

    /// The other waiting calls that may ask the nodes: one for each place that this process does not hold, and that the call knows
    /// of. A call that knows of no such place keeps no call waiting.
    fn eligible_exclusive(&self) -> Vec<(WaiterOrder, SlotKey)> {
        let all = if self.calls.is_empty() { 0 } else { self.available_permits(self.permits.len()) };
        if all == 0 {
            return Vec::new();
        }
        let mut asking = self.eligible_shared(0).take(all).count();
        let kinds = self.heads().filter(|(rank, _)| !rank.mode().is_shared());
        let first = kinds.flat_map(|(rank, _)| self.range(rank..WaiterOrder::end_of(rank.mode())).take(all));
        let mut first: Vec<_> = first.collect();
        first.sort_unstable_by_key(|(rank, _)| rank.number());
        first.retain(|(rank, _)| {
            let limit = rank.mode().permit_count();
            let may_ask = asking < if limit < self.permits.len() { self.available_permits(limit) } else { all };
            asking += usize::from(may_ask);
            may_ask
        });
        first
    }

    /// Whether the call with this rank may ask. Usually all calls are of one kind, and then none of them has to be looked at.
    fn is_eligible(&self, rank: WaiterOrder) -> bool {
        if rank.mode().is_shared() {
            let is_free = !self.permits[0].is_held && self.calls.contains_key(&rank);
            return is_free && self.leading_shared(rank.number()).next().is_some();
        }
        let room = self.available_permits(rank.mode().permit_count());
        if room == 0 || !self.calls.contains_key(&rank) {
            return false;
        }
        let before = self.range(WaiterOrder::start_of(rank.mode())..rank).take(room).count();
        let is_only_kind = || self.heads().nth(1).is_none();
        before < room && (is_only_kind() || self.eligible_exclusive().iter().any(|(asking, _)| *asking == rank))
    }

    /// The call waits no longer. If it wanted the key alone, others that came later may share the key since then. They are added to
    /// `next`.
    fn remove(&mut self, rank: WaiterOrder, next: &mut Vec<SlotKey>) {
        if self.calls.remove(&rank).is_some() && !rank.mode().is_shared() {
            next.extend(self.eligible_shared(rank.number()));
        }
    }

    /// A shared waiter waits no longer. If it was the delegate, the followers that go on are added to `next`: all of them if it has got
    /// the lock, and otherwise the first one, as the new delegate.
    fn remove_sharer(&mut self, (rank, call): (WaiterOrder, SlotKey), has_lock: bool, next: &mut Vec<SlotKey>) {
        if self.followers.get(&rank) == Some(&call) {
            self.followers.remove(&rank);
        }
        if self.delegate != Some(call) {
            return;
        }

        if has_lock {
            self.delegate = None;
            // The engine takes calls from the end of `next`.
            next.extend(core::mem::take(&mut self.followers).into_values().rev());
        } else {
            self.delegate = self.followers.pop_first().map(|(_, follower)| follower);
            next.extend(self.delegate);
        }
    }

    /// Adds the calls that may ask since a call has given up this spot to `next`.
    fn collect_successors(&self, left: &QueueHandle, next: &mut Vec<SlotKey>) {
        if !left.mode.is_shared() && left.permit == 0 {
            next.extend(self.eligible_shared(0));
        }
        next.extend(self.eligible_exclusive().iter().map(|(_, call)| call));
    }
}

/// All lines of an engine.
///
/// A new call gets its lines from `open`, and stands in them after `join`. With its lock it leaves them by `hold`, and is done with
/// `end`. A call without a lock ends with `leave`.
#[derive(Clone, Debug, Default, Hash)]
pub(crate) struct LocalQueues {
    by_key: BTreeMap<Arc<str>, usize>,
    list: Vec<LocalQueue>,
    free: Vec<usize>,
    /// Lines that no call uses, the latest last.
    idle: VecDeque<usize>,
    /// For each slot, the rank of its last call that waited. It is the same in all lines of the call.
    ranks: Vec<WaiterOrder>,
    /// How many calls have joined the end of their lines, and how many the front.
    joined: (u64, u64),
}

/// The lines in which a call stands, one for each of its keys, and the place that it has or asks for. With it, a key need not be
/// looked up again.
#[derive(Clone, Debug, Hash)]
pub(crate) struct QueueHandle {
    lines: QueueIds,
    pub(crate) permit: usize,
    pub(crate) mode: LockMode,
}

#[derive(Clone, Debug, Hash)]
enum QueueIds {
    One([usize; 1]),
    Many(Arc<[usize]>),
}

impl QueueHandle {
    fn lines(&self) -> impl Iterator<Item = usize> {
        let lines: &[usize] = match &self.lines {
            QueueIds::One(line) => line,
            QueueIds::Many(lines) => lines,
        };
        lines.iter().copied()
    }
}

// Waiting, holding, and the order of the calls.

impl LocalQueues {
    /// The lines for a call's keys. The call uses them until `leave` or `end`.
    pub(crate) fn add_ref(&mut self, AcquireParams { keys, mode, .. }: &AcquireParams) -> QueueHandle {
        let mut open = |key: Arc<str>| {
            let line = *self.by_key.entry(key).or_insert_with_key(|key| {
                let line = self.free.pop().unwrap_or_else(|| {
                    self.list.push(LocalQueue::default());
                    self.list.len() - 1
                });
                self.list[line] = LocalQueue { permits: vec![Permit::new(key.clone())], ..LocalQueue::default() };
                line
            });
            self.list[line].ref_count += 1;
            self.list[line].grow(mode.permit_count());
            line
        };
        let lines = match keys {
            Keys::One(key) => QueueIds::One([open(key.clone())]),
            Keys::Many(_) => QueueIds::Many(keys.iter_arcs().map(open).collect()),
        };
        QueueHandle { lines, permit: 0, mode: *mode }
    }

    /// Adds a call to its lines. Returns whether it may ask the nodes now.
    pub(crate) fn push_back(&mut self, call: SlotKey, spot: &QueueHandle) -> bool {
        self.joined.0 += 1;
        self.insert(call, spot, FIRST_NUMBER + self.joined.0);
        self.is_eligible(call, spot)
    }

    fn insert(&mut self, call: SlotKey, spot: &QueueHandle, number: u64) {
        let index = call.slot as usize;
        let rank = WaiterOrder::new(spot.mode, number);
        if index >= self.ranks.len() {
            self.ranks.resize(index + 1, WaiterOrder::default());
        }
        self.ranks[index] = rank;
        for line in spot.lines() {
            self.list[line].calls.insert(rank, call);
        }
    }

    /// Where the call stands, if it waits.
    fn rank(&self, call: SlotKey) -> WaiterOrder {
        self.ranks.get(call.slot as usize).copied().unwrap_or_default()
    }

    /// Whether a waiting call may ask the nodes.
    pub(crate) fn is_eligible(&self, call: SlotKey, spot: &QueueHandle) -> bool {
        let rank = self.rank(call);
        spot.lines().all(|line| self.list[line].is_eligible(rank))
    }

    /// The call has ended without a lock. Adds the calls that may ask instead to `next`.
    pub(crate) fn remove(
        &mut self,
        call: SlotKey,
        spot: &QueueHandle,
        failed_round: Option<&Tally>,
        next: &mut Vec<SlotKey>,
    ) {
        let rank = self.rank(call);
        for index in spot.lines() {
            let line = &mut self.list[index];
            let led = line.is_eligible(rank);
            line.remove(rank, next);
            line.remove_sharer((rank, call), false, next);
            if led {
                line.failed_round = failed_round.cloned().or(line.failed_round.take());
                next.extend(line.eligible_exclusive().iter().map(|(_, call)| call));
            }
            self.drop_ref(index);
        }
    }

    /// A quorum has granted the lock to a call, or another call has handed it over. `change` notes that in the turn of each key. There
    /// is one call less in the line, so another one may know of a free place. Such calls are added to `next`.
    pub(crate) fn on_acquired(
        &mut self,
        call: SlotKey,
        spot: &QueueHandle,
        next: &mut Vec<SlotKey>,
        change: impl Fn(&mut TimeSlice),
    ) {
        let rank = self.rank(call);
        for index in spot.lines() {
            let line = &mut self.list[index];
            let place = &mut line.permits[spot.permit];
            if spot.mode.is_shared() {
                line.sharers.insert(call);
            } else {
                // If a program deleted the key on the nodes, another call may hold it, too. Only the later holder counts here.
                (place.user, place.is_held) = (Some(call), true);
            }
            change(&mut line.turn);
            line.failed_round = None;
            line.remove(rank, next);
            line.remove_sharer((rank, call), true, next);
            next.extend(line.eligible_exclusive().iter().map(|(_, call)| call));
        }
    }

    /// Whether this call is the last one that has got the lock, or shares it.
    pub(crate) fn is_held_by(&self, call: SlotKey, spot: &QueueHandle) -> bool {
        if spot.mode.is_shared() {
            return spot.lines().all(|line| self.list[line].sharers.contains(&call));
        }
        let is_holder = |place: &Permit| place.is_held && place.user == Some(call);
        spot.lines().all(|line| is_holder(&self.list[line].permits[spot.permit]))
    }

    /// The first waiting call that may have this lock after its holder. `None` if another call comes first for one of the keys. If
    /// the lock is shared, the first ones ask the nodes already, so it is the last one.
    pub(crate) fn handover_target(&self, spot: &QueueHandle) -> Option<SlotKey> {
        let alone = |line: &LocalQueue| {
            line.head(spot.permit).filter(|(rank, _)| !rank.mode().is_shared()).map(|(_, call)| call)
        };
        let in_line =
            |line: &LocalQueue| if spot.mode.is_shared() { line.eligible_shared(0).next_back() } else { alone(line) };
        let mut next = spot.lines().map(|line| in_line(&self.list[line]));
        let first = next.next()??;
        next.all(|call| call == Some(first)).then_some(first)
    }

    /// The holder is done, and its lock ends. Adds the calls that may ask the nodes now to `next`.
    pub(crate) fn on_released(
        &mut self,
        holder: SlotKey,
        spot: &QueueHandle,
        failed_round: Option<&Tally>,
        next: &mut Vec<SlotKey>,
    ) {
        for index in spot.lines() {
            self.free_permit(holder, index, spot);
            let line = &mut self.list[index];
            line.failed_round = failed_round.cloned().or(line.failed_round.take());
            line.collect_successors(spot, next);
            self.drop_ref(index);
        }
    }

    /// The call's lock has ended before JavaScript accepted it, and the call returns to the front of its queues.
    pub(crate) fn push_front(&mut self, call: SlotKey, spot: &QueueHandle) {
        for line in spot.lines() {
            self.free_permit(call, line, spot);
        }

        self.joined.1 += 1;
        self.insert(call, spot, FIRST_NUMBER - self.joined.1);
    }

    /// The call's lock has ended before JavaScript accepted it, and the call does not return to its queues, because it
    /// is non-blocking or suspended. Adds the waiters that may now begin a round to `next`.
    pub(crate) fn forfeit_permit(&mut self, call: SlotKey, spot: &QueueHandle, next: &mut Vec<SlotKey>) {
        for line in spot.lines() {
            self.free_permit(call, line, spot);
            self.list[line].collect_successors(spot, next);
        }
    }

    /// A holder has handed its lease over, and uses its lines no more.
    pub(crate) fn on_handed_over(&mut self, holder: SlotKey, spot: &QueueHandle) {
        for line in spot.lines() {
            self.list[line].sharers.remove(&holder);
            self.drop_ref(line);
        }
    }

    fn free_permit(&mut self, holder: SlotKey, line: usize, spot: &QueueHandle) {
        let line = &mut self.list[line];
        if spot.mode.is_shared() {
            line.sharers.remove(&holder);
            return;
        }
        let place = &mut line.permits[spot.permit];
        if place.user == Some(holder) {
            (place.user, place.is_held) = (None, false);
        }
    }

    /// A call does not use the line any more. An unused line is remembered for some time, since it has the turn of this process.
    fn drop_ref(&mut self, index: usize) {
        let line = &mut self.list[index];
        line.ref_count -= 1;
        if line.ref_count != 0 {
            return;
        }
        line.failed_round = None;
        line.permits.truncate(1);
        if core::mem::replace(&mut line.is_idle, true) {
            return;
        }
        self.idle.push_back(index);
        if self.idle.len() > IDLE_QUEUE_CACHE_LEN
            && let Some(oldest) = self.idle.pop_front()
        {
            self.list[oldest].is_idle = false;
            if self.list[oldest].ref_count == 0 {
                self.by_key.remove(&self.list[oldest].permits[0].key);
                self.free.push(oldest);
            }
        }
    }

    /// The turn of this process for these keys, taken together.
    pub(crate) fn time_slice(&self, spot: &QueueHandle) -> TimeSlice {
        let each = spot.lines().map(|line| self.list[line].turn);
        each.reduce(TimeSlice::merge).unwrap_or_default()
    }

    /// The nodes call no other process, so this one leaves the keys alone until then.
    pub(crate) fn yield_until(&mut self, spot: &QueueHandle, until: Instant) {
        spot.lines().for_each(|line| self.list[line].turn.yield_until = Some(until));
    }

    /// The turn of this process for the key of a place, if it is remembered.
    pub(crate) fn time_slice_mut(&mut self, key: &str) -> Option<&mut TimeSlice> {
        self.by_key.get(parse_permit_key(key).0).map(|line| &mut self.list[*line].turn)
    }

    /// Whether a call of this process has got the only place of this key since then.
    pub(crate) fn acquired_since(&self, key: &str, since: Instant) -> bool {
        let line = self.by_key.get(key).map(|line| &self.list[*line]);
        line.is_some_and(|line| line.permits.len() == 1 && line.turn.granted_at.is_some_and(|at| at > since))
    }

    /// The last complete round for one of the keys that failed, unless it tells of an outage that may be over by now.
    pub(crate) fn failed_round(&self, spot: &QueueHandle, now: Instant) -> Option<&Tally> {
        let is_current =
            |round: &&Tally| round.lacked_votes_at.is_none_or(|at| now.saturating_duration_since(at) <= OUTAGE_LIFE);
        spot.lines().find_map(|line| self.list[line].failed_round.as_ref().filter(is_current))
    }

    /// The other call that holds one of the keys, or is the first that waits for it.
    pub(crate) fn blocker(&self, call: SlotKey, spot: &QueueHandle) -> Option<SlotKey> {
        spot.lines().find_map(|line| self.list[line].first().filter(|first| *first != call))
    }

    /// The calls that hold the key. `shared` says whether only those that share it are meant, or only the others.
    pub(crate) fn holders(&self, key: &str, shared: Option<bool>) -> impl Iterator<Item = SlotKey> {
        let line = || self.by_key.get(key).map(|line| &self.list[*line]).into_iter();
        let alone = line().filter(move |_| shared != Some(true)).flat_map(|line| &line.permits);
        let together = line().filter(move |_| shared != Some(false)).flat_map(|line| &line.sharers);
        alone.filter(|place| place.is_held).filter_map(|place| place.user).chain(together.copied())
    }

    #[cfg(any(test, feature = "simulator"))]
    pub(crate) fn len(&self) -> usize {
        self.list.iter().filter(|line| line.ref_count != 0).count()
    }
}

impl LocalQueue {
    fn first(&self) -> Option<SlotKey> {
        let holder = self.permits.iter().find(|place| place.is_held).and_then(|place| place.user);
        holder
            .or_else(|| self.sharers.first().copied())
            .or(self.delegate)
            .or_else(|| self.head(0).map(|(_, call)| call))
    }
}

// Waiters that share a single key. While the key is taken, one of them waits on behalf of all. Otherwise each would enter the remote
// queue, poll it and be notified, and thousands of them would overload the nodes and their own process.

impl LocalQueues {
    /// Makes the call a follower if another one is the delegate of its line. Returns whether it is one now.
    pub(crate) fn follow_delegate(&mut self, call: SlotKey, spot: &QueueHandle) -> bool {
        let rank = self.rank(call);
        let Some(line) = self.shared_line(spot) else { return false };
        let follows = line.delegate.is_some_and(|delegate| delegate != call);
        if follows {
            line.followers.insert(rank, call);
        }
        follows
    }

    /// The call has to wait for another process. It becomes the delegate, unless there is one.
    pub(crate) fn offer_delegate(&mut self, call: SlotKey, spot: &QueueHandle) {
        if let Some(line) = self.shared_line(spot) {
            line.delegate.get_or_insert(call);
        }
    }

    pub(crate) fn is_delegate(&self, call: SlotKey, spot: &QueueHandle) -> bool {
        spot.lines().any(|line| self.list[line].delegate == Some(call))
    }

    fn shared_line(&mut self, spot: &QueueHandle) -> Option<&mut LocalQueue> {
        match spot.lines {
            QueueIds::One([line]) if spot.mode.is_shared() => Some(&mut self.list[line]),
            _ => None,
        }
    }
}

// Keys with several places.

impl LocalQueues {
    fn permits(&self, spot: &QueueHandle) -> &[Permit] {
        spot.lines().next().map_or(&[], |line| &self.list[line].permits)
    }

    /// Chooses a place to ask for: the one that a node has named, or any that no call of this process uses. `bits` are random, so that
    /// processes choose different ones. Returns its key, too.
    pub(crate) fn reserve_permit(
        &mut self,
        call: SlotKey,
        spot: &QueueHandle,
        named: Option<usize>,
        bits: u64,
    ) -> Option<(usize, Keys)> {
        let line = &mut self.list[spot.lines().next()?];
        let is_open = |place: &usize| line.permits[*place].user.is_none();
        let open: Vec<usize> = (0..spot.mode.permit_count()).filter(is_open).collect();
        let any = open.get((bits % open.len().max(1) as u64) as usize).copied();
        let chosen = named.filter(|named| open.contains(named)).or(any)?;
        line.permits[chosen].user = Some(call);
        Some((chosen, Keys::One(line.permits[chosen].key.clone())))
    }

    /// Whether a call of this process holds the place, or is asking for it.
    pub(crate) fn is_permit_used(&self, spot: &QueueHandle, place: usize) -> bool {
        self.permits(spot)[place].user.is_some()
    }

    /// The call does not ask for its place any more, and has not got it.
    pub(crate) fn unreserve_permit(&mut self, call: SlotKey, spot: &QueueHandle) {
        for line in spot.lines() {
            let place = &mut self.list[line].permits[spot.permit];
            if place.user == Some(call) && !place.is_held {
                place.user = None;
            }
        }
    }

    /// The keys of all permits that the call may choose from.
    pub(crate) fn permit_keys(&self, spot: &QueueHandle) -> Keys {
        let limit = spot.mode.permit_count();
        match self.permits(spot) {
            [only] => Keys::One(only.key.clone()),
            places => Keys::Many(places.iter().take(limit).map(|place| Box::from(&*place.key)).collect()),
        }
    }
}
