//! The model of a lock server: what a Redis node does with each request. Memory nodes are made of it, and so are the nodes
//! in the tests and in the simulator. A test compares it with a real server.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::sync::Arc;
use core::time::Duration;

use crate::error::{NodeError, NodeErrorKind};
use crate::fencing::{MAX_TOKEN_SKEW_US, TokenRange};
use crate::id::{ChannelId, LOCK_ID_HEX_LEN, LockId, SHARED_VALUE_SUFFIX, WaiterId};
use crate::keys::Keys;
use crate::membership::record::MembershipRecord;
use crate::prelude::*;
use crate::protocol::{
    Command, INTENT_KEY_SUFFIX, KeyReply, KeyState, MembershipReply, NotALockReason, QueueAction, QueueStatus, Reply,
    Request, SharedCommand, TokenRejection,
};
use crate::queue::local::parse_permit_key;

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum StoredValue {
    Id(LockId),
    /// Several holders share the lock. This one ends last.
    Shared(LockId),
    /// Another program wrote this text.
    Text(String),
    /// Another program wrote a value of another type.
    List,
}

/// Times are in milliseconds since 1970, by the server's clock. A value is there until its last millisecond has passed.
#[derive(Clone, Debug, Hash)]
pub struct StoredKey {
    pub value: StoredValue,
    /// `None`: the value never expires.
    pub expiry: Option<u64>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
enum KeyKind {
    Lock,
    Fence,
    Queue,
}

/// A queue ends this long after the last call has entered it.
const QUEUE_TTL_MS: u64 = 60_000;

/// A shared lock lives at most this much longer than its holders, so that the next ones need not extend it.
const SHARED_TTL_SLACK_MS: u64 = 50;

/// The record of the lists of nodes ends this long after the last process has written to it: the longest possible ttl, and
/// a minute. Until then a lock may still be held that was taken with a list of the record.
pub const MEMBERSHIP_TTL: Duration = Duration::from_secs(86_400 + 60);

/// The holders of a shared lock.
#[derive(Clone, Debug, Default, Hash)]
struct SharedHolders {
    /// Until when each has it.
    ends: BTreeMap<LockId, u64>,
    /// The same in the order of the ends.
    order: BTreeSet<(u64, LockId)>,
}

impl SharedHolders {
    fn set(&mut self, id: LockId, end: u64) {
        self.remove(id);
        self.ends.insert(id, end);
        self.order.insert((end, id));
    }

    /// Returns whether it held the lock.
    fn remove(&mut self, id: LockId) -> bool {
        self.ends.remove(&id).is_some_and(|end| self.order.remove(&(end, id)))
    }

    /// Forgets those that have ended. Returns the one that ends last. Of those that end together, Redis has the largest text last.
    fn last(&mut self, now: u64) -> Option<(u64, LockId)> {
        while let Some((_, id)) = self.order.first().copied().filter(|(end, _)| *end <= now) {
            self.remove(id);
        }
        self.order.last().copied()
    }
}

/// The calls of other engines that wait for a lock.
#[derive(Clone, Debug, Default, Hash)]
struct RemoteQueue {
    /// Each with the time since when it has waited, in microseconds.
    waiters: BTreeSet<(u64, WaiterId)>,
    expiry: u64,
}

#[derive(Clone, Debug, Hash)]
pub struct MemoryServer {
    locks: BTreeMap<Arc<str>, StoredKey>,
    /// For each key the last token that was recorded, and when the server forgets it.
    fences: BTreeMap<Arc<str>, (u64, u64)>,
    /// For each key that is shared, its holders, and until when each has it.
    sharers: BTreeMap<Arc<str>, SharedHolders>,
    queues: BTreeMap<Arc<str>, RemoteQueue>,
    expiries: BTreeSet<(u64, KeyKind, Arc<str>)>,
    /// The records of the lists of nodes in use, and when each expires.
    records: BTreeMap<Arc<str>, (u64, Vec<MembershipRecord>)>,
    /// The value of each [`GrantMark`](crate::GrantMark), and when it expires.
    marks: BTreeMap<Arc<str>, (Arc<str>, u64)>,
    /// Until then a later version lets this one take no new locks. By the server's clock, in microseconds.
    pub version_barrier_until_us: u64,
    fence_life_ms: u64,
    /// The names of the engines that hear when the server calls them.
    pub subscribers: BTreeSet<ChannelId>,
    /// The seats that were called since this list was last taken, each with the key that is free.
    pub published: Vec<(WaiterId, Arc<str>)>,
    /// The server has no memory for new values.
    pub is_oom: bool,
}

impl Default for MemoryServer {
    fn default() -> Self {
        Self::new(3_600_000)
    }
}

impl MemoryServer {
    /// A Redis node keeps each fence for an hour.
    pub fn new(fence_life_ms: u64) -> Self {
        Self {
            locks: BTreeMap::new(),
            fences: BTreeMap::new(),
            sharers: BTreeMap::new(),
            queues: BTreeMap::new(),
            expiries: BTreeSet::new(),
            records: BTreeMap::new(),
            marks: BTreeMap::new(),
            version_barrier_until_us: 0,
            fence_life_ms,
            subscribers: BTreeSet::new(),
            published: Vec::new(),
            is_oom: false,
        }
    }

    /// Answers a request. `wall` is the server's clock, in microseconds since 1970.
    pub fn execute(&mut self, wall: u64, request: &Request) -> Reply {
        self.expire(wall);
        if request.command == Command::GetHolder {
            return Reply::Holders(request.keys.iter().map(|key| self.probe(wall, key)).collect());
        }
        if let Command::SyncMembership(entry) = &request.command {
            return self.register(wall, &request.keys, **entry);
        }
        if request.command == Command::ReadRecords {
            return self.read_records(wall, &request.keys);
        }
        if let Command::Enqueue { waiter, waited_us, shared } = request.command {
            return self.enqueue(wall, request, waiter, waited_us, shared);
        }
        if let Command::NotifyNext { waiter, evict_unresponsive: may_be_late } = request.command {
            return core::iter::once(self.notify_next(&request.keys, waiter, may_be_late)).collect();
        }
        let answer = |key: Arc<str>| {
            let answer = self.answer_for(wall, &key, request);
            if request.command.is_release() { self.after_release(&key, request, answer) } else { answer }
        };
        request.keys.iter_arcs().map(answer).collect()
    }

    fn answer_for(&mut self, wall: u64, key: &Arc<str>, request: &Request) -> KeyReply {
        let (id, is_own) = (request.id, self.is_own(key, request.id));
        let has_key = || match request.command {
            Command::Shared(_) => !is_own && self.held_until(key, id).is_some(),
            _ => is_own,
        };
        if self.is_marked(wall, request) && !has_key() {
            return KeyReply::Superseded;
        }
        match request.command {
            Command::Mark(_) if self.is_oom => out_of_memory(),
            Command::Mark(ref incarnation) => {
                let expiry = wall / 1000 + MEMBERSHIP_TTL.as_millis() as u64;
                self.marks.insert(key.clone(), (incarnation.clone(), expiry));
                KeyReply::Granted
            }
            Command::Acquire { ttl_ms } => self.acquire(wall, key, id, ttl_ms, request.tokens),
            Command::Extend { ttl_ms } => {
                if is_own {
                    self.extend(wall, key, ttl_ms);
                }
                verdict(is_own)
            }
            Command::Shorten { ttl_ms } => {
                let expiry = wall / 1000 + ttl_ms;
                if is_own && self.held_until(key, id) > Some(expiry) {
                    self.set(key, StoredValue::Id(id), Some(expiry));
                }
                verdict(is_own)
            }
            Command::RecordTokens { ttl_ms } => self.record_tokens(wall, key, is_own, ttl_ms, request.tokens),
            Command::Repair { ttl_ms } => self.repair(wall, key, id, ttl_ms, request.tokens),
            // On Redis, too, this is the repair script with a ttl of 0.
            Command::RaiseFence => self.repair(wall, key, id, 0, request.tokens),
            Command::Shared(share) => {
                self.share(wall / 1000, key, id, share, request.queue_action == QueueAction::BypassIntent)
            }
            Command::Release
            | Command::GetHolder
            | Command::SyncMembership(_)
            | Command::ReadRecords
            | Command::Enqueue { .. }
            | Command::NotifyNext { .. } => {
                if is_own {
                    self.delete(key);
                }
                verdict(is_own)
            }
        }
    }

    /// Whether the server has the mark that forbids this request to restore keys.
    fn is_marked(&self, wall: u64, request: &Request) -> bool {
        let Some(mark) = &request.unless_marked else { return false };
        self.marks.get(&mark.key).is_some_and(|(value, expiry)| *value == mark.incarnation && *expiry >= wall / 1000)
    }

    fn acquire(&mut self, wall: u64, key: &Arc<str>, id: LockId, ttl_ms: u64, tokens: Option<TokenRange>) -> KeyReply {
        let present = self.locks.get(key).map(|entry| &entry.value);
        // A script reads who has the lock before it writes. A plain `SET` needs memory in any case.
        let is_read = tokens.is_some()
            && matches!(present, Some(StoredValue::Id(_) | StoredValue::Shared(_) | StoredValue::Text(_)));
        if self.is_oom && !is_read {
            return out_of_memory();
        }
        if present.is_some() {
            return KeyReply::Refused;
        }
        self.set(key, StoredValue::Id(id), Some(wall / 1000 + ttl_ms));
        let Some(tokens) = tokens else { return KeyReply::Granted };
        let is_near = tokens.first.abs_diff(wall) <= MAX_TOKEN_SKEW_US;
        if !is_near || !self.is_above_fence(key, tokens) {
            return KeyReply::TokensRejected(TokenRejection { fence: self.fence(key), clock: Some(wall) });
        }
        self.record(wall, key, tokens);
        KeyReply::Granted
    }

    fn record_tokens(
        &mut self,
        wall: u64,
        key: &Arc<str>,
        is_own: bool,
        ttl_ms: u64,
        tokens: Option<TokenRange>,
    ) -> KeyReply {
        let Some(tokens) = tokens.filter(|_| is_own) else {
            return KeyReply::Refused;
        };
        let has_written = is_own && self.extend(wall, key, ttl_ms);
        if !self.is_above_fence(key, tokens) {
            return KeyReply::TokensRejected(TokenRejection { fence: self.fence(key), clock: None });
        }
        // A script that has written once may write more, even if memory is full.
        if self.is_oom && !has_written {
            return out_of_memory();
        }
        self.record(wall, key, tokens);
        KeyReply::Granted
    }

    fn repair(&mut self, wall: u64, key: &Arc<str>, id: LockId, ttl_ms: u64, tokens: Option<TokenRange>) -> KeyReply {
        let had_it = self.is_own(key, id);
        // A script cannot read a list, and finds out when it writes.
        let sets = ttl_ms > 0 && matches!(self.locks.get(key), None | Some(StoredKey { value: StoredValue::List, .. }));
        if sets && self.is_oom {
            return out_of_memory();
        }
        let is_new = sets && !self.locks.contains_key(key);
        if is_new {
            self.set(key, StoredValue::Id(id), Some(wall / 1000 + ttl_ms));
        }
        if had_it {
            self.extend(wall, key, ttl_ms);
        }
        if let Some(tokens) = tokens.filter(|tokens| tokens.last > self.fence(key)) {
            if self.is_oom && !had_it && !is_new {
                return out_of_memory();
            }
            self.record(wall, key, tokens);
        }
        verdict(had_it)
    }

    /// As `shared_lock.lua`. `now` is in milliseconds.
    fn share(&mut self, now: u64, key: &Arc<str>, id: LockId, share: SharedCommand, is_called: bool) -> KeyReply {
        let present = self.locks.get(key).map(|entry| (entry.value.clone(), entry.expiry));
        let mut sharers = self.sharers.remove(key).unwrap_or_default();
        match &present {
            None => sharers = SharedHolders::default(),
            Some((StoredValue::Shared(_), _)) => {}
            Some(_) => return KeyReply::Refused,
        }
        let meets_gate = matches!(share, SharedCommand::Acquire { .. }) && !is_called;
        if meets_gate && self.locks.contains_key(&*format!("{key}{INTENT_KEY_SUFFIX}")) {
            self.sharers.insert(key.clone(), sharers);
            return KeyReply::Refused;
        }
        let needs_memory = if present.is_some() {
            matches!(share, SharedCommand::Acquire { .. })
        } else {
            share != SharedCommand::Release
        };
        if self.is_oom && needs_memory {
            self.sharers.insert(key.clone(), sharers);
            return out_of_memory();
        }
        let (had, is_done, ttl_ms) = match share {
            SharedCommand::Acquire { ttl_ms } | SharedCommand::Extend { ttl_ms } => {
                let earlier = sharers.ends.get(&id).copied();
                sharers.set(id, earlier.unwrap_or(0).max(now + ttl_ms));
                let lasts =
                    |(_, expiry): &(StoredValue, Option<u64>)| expiry.is_some_and(|expiry| expiry >= now + ttl_ms);
                (earlier.is_some(), present.as_ref().is_some_and(lasts), ttl_ms)
            }
            SharedCommand::Release => {
                let is_other = !matches!(present, Some((StoredValue::Shared(owner), _)) if owner == id);
                (sharers.remove(id), is_other, 0)
            }
        };
        if !is_done {
            match sharers.last(now) {
                Some((end, last)) => {
                    self.set(key, StoredValue::Shared(last), Some(end + (ttl_ms / 8).min(SHARED_TTL_SLACK_MS)))
                }
                None => self.delete(key),
            }
        }
        if !sharers.ends.is_empty() {
            self.sharers.insert(key.clone(), sharers);
        }
        match share {
            SharedCommand::Acquire { .. } => KeyReply::Granted,
            SharedCommand::Extend { .. } | SharedCommand::Release => verdict(had),
        }
    }

    fn enqueue(&mut self, wall: u64, request: &Request, waiter: WaiterId, waited_us: u64, shared: bool) -> Reply {
        if self.is_oom {
            return Reply::from_error(NodeError::new(NodeErrorKind::Oom, "out of memory"));
        }
        // A call has at least one key.
        let key: Arc<str> = parse_permit_key(request.keys.iter().next().unwrap_or_default()).0.into();
        let expiry = wall / 1000 + QUEUE_TTL_MS;
        let RemoteQueue { waiters, expiry: earlier } = self.queues.entry(key.clone()).or_default();
        let since = wall.saturating_sub(waited_us);
        let present = waiters.iter().find(|(_, other)| *other == waiter).copied();
        if present.is_none_or(|(before, _)| since < before) {
            present.iter().for_each(|entry| _ = waiters.remove(entry));
            waiters.insert((since, waiter));
        }
        let ahead = waiters.iter().take_while(|(_, other)| *other != waiter).count();
        self.expiries.remove(&(core::mem::replace(earlier, expiry), KeyKind::Queue, key.clone()));
        let gate =
            self.locks.get(&*format!("{key}{INTENT_KEY_SUFFIX}")).filter(|_| shared).and_then(|gate| gate.expiry);
        self.expiries.insert((expiry, KeyKind::Queue, key));
        // Whoever shares a held lock may do so at once, unless the gate is closed. A free one is for the first in the queue.
        let mut before = ahead;
        let is_left = |key: &str| match self.locks.get(key) {
            None => before.checked_sub(1).map(|rest| before = rest).is_none(),
            Some(entry) => shared && gate.is_none() && matches!(entry.value, StoredValue::Shared(_)),
        };
        let free = request.keys.iter().position(is_left);
        let expiry = gate.or_else(|| request.keys.iter().filter_map(|key| self.locks.get(key)?.expiry).min());
        let remaining = expiry.map_or(Duration::MAX, |expiry| left(wall, expiry));
        let remaining = if free.is_some() { Duration::ZERO } else { remaining };
        Reply::Enqueued(QueueStatus { ahead: u32::try_from(ahead).unwrap_or(u32::MAX), free_permit: free, remaining })
    }

    fn leave_queue(&mut self, key: &str, waiter: WaiterId) {
        let Some(queue) = self.queues.get_mut(key) else { return };
        queue.waiters.retain(|(_, other)| *other != waiter);
        if queue.waiters.is_empty()
            && let Some((key, RemoteQueue { expiry, .. })) = self.queues.remove_entry(key)
        {
            self.expiries.remove(&(expiry, KeyKind::Queue, key));
        }
    }

    fn first(&self, key: &str) -> Option<WaiterId> {
        self.queues.get(key)?.waiters.first().map(|(_, waiter)| *waiter)
    }

    /// Calls the first one in the queue, and leaves out engines that do not listen. Returns the seat that it has called.
    fn notify_head(&mut self, lock: &Arc<str>) -> Option<WaiterId> {
        let key = parse_permit_key(lock).0;
        while let Some(waiter) = self.first(key) {
            if self.subscribers.contains(&waiter.channel()) {
                self.published.push((waiter, lock.clone()));
                return Some(waiter);
            }
            self.leave_queue(key, waiter);
        }
        None
    }

    /// Takes the holder out of the queue, and calls the next one if the lock is free.
    fn after_release(&mut self, lock: &Arc<str>, request: &Request, answer: KeyReply) -> KeyReply {
        if !request.queue_action.may_notify() {
            return answer;
        }

        if let Some(waiter) = request.queue_action.waiter_to_dequeue() {
            self.leave_queue(parse_permit_key(lock).0, waiter);
        }
        // Others may still share the lock. Otherwise it has ended on a quorum, even if a process has left its key here.
        let is_over = request.command == Command::Release || !self.locks.contains_key(lock);
        let called = if is_over { self.notify_head(lock) } else { None };
        called.filter(|_| answer == KeyReply::Granted).map_or(answer, KeyReply::Notified)
    }

    fn notify_next(&mut self, places: &Keys, waiter: Option<WaiterId>, may_be_late: bool) -> KeyReply {
        let is_shared = |entry: &StoredKey| !may_be_late && matches!(entry.value, StoredValue::Shared(_));
        let free = places.iter_arcs().find(|lock| self.locks.get(lock).is_none_or(is_shared));
        // A call has at least one key.
        let key = parse_permit_key(places.iter().next().unwrap_or_default()).0;
        let is_head = waiter.is_some() && self.first(key) == waiter;
        if may_be_late && !(is_head && free.is_some()) {
            return KeyReply::Refused;
        }

        if let Some(waiter) = waiter {
            self.leave_queue(key, waiter);
        }
        free.and_then(|lock| self.notify_head(&lock)).map_or(KeyReply::Refused, KeyReply::Notified)
    }

    fn register(&mut self, wall: u64, keys: &Keys, entry: MembershipRecord) -> Reply {
        if self.is_oom {
            return Reply::from_error(NodeError::new(NodeErrorKind::Oom, "out of memory"));
        }
        for key in keys.iter_arcs() {
            let (expiry, entries) = self.records.entry(key.clone()).or_default();
            if *expiry < wall / 1000 {
                entries.clear();
            }
            *expiry = wall / 1000 + MEMBERSHIP_TTL.as_millis() as u64;
            match entries
                .iter_mut()
                .find(|known| (known.membership, known.run_id_prefix) == (entry.membership, entry.run_id_prefix))
            {
                Some(known) => known.last_seen_s = entry.last_seen_s,
                None => entries.push(entry),
            }
            entries.sort_unstable();
        }
        self.read_records(wall, keys)
    }

    fn read_records(&self, wall: u64, keys: &Keys) -> Reply {
        let read = |key: Arc<str>| {
            let record = self.records.get(&key).filter(|(expiry, _)| *expiry >= wall / 1000);
            (key, record.map(|(_, entries)| entries.clone()).unwrap_or_default())
        };
        let lists = keys.iter_arcs().map(read).collect();
        let closed_for = Duration::from_micros(self.version_barrier_until_us.saturating_sub(wall));
        Reply::Membership(MembershipReply { records: lists, version_barrier_for: closed_for, clock: Some(wall) })
    }

    fn is_above_fence(&self, key: &str, tokens: TokenRange) -> bool {
        tokens.first > self.fence(key)
    }

    fn record(&mut self, wall: u64, key: &Arc<str>, tokens: TokenRange) {
        let expiry = wall / 1000 + self.fence_life_ms;
        if let Some((_, earlier)) = self.fences.insert(key.clone(), (tokens.last, expiry)) {
            self.expiries.remove(&(earlier, KeyKind::Fence, key.clone()));
        }
        self.expiries.insert((expiry, KeyKind::Fence, key.clone()));
    }

    /// Returns whether the key had less time left.
    fn extend(&mut self, wall: u64, key: &Arc<str>, ttl_ms: u64) -> bool {
        let expiry = wall / 1000 + ttl_ms;
        let Some(entry) = self.locks.get(key) else { return false };
        let is_longer = entry.expiry.is_none_or(|present| present < expiry);
        if is_longer {
            self.set(key, entry.value.clone(), Some(expiry));
        }
        is_longer
    }

    fn probe(&self, wall: u64, key: &str) -> KeyState {
        let Some(StoredKey { value, expiry }) = self.locks.get(key) else { return KeyState::Free };
        let mut buffer = [0; LOCK_ID_HEX_LEN];
        let value = match value {
            StoredValue::Id(id) => id.hex(&mut buffer),
            StoredValue::Shared(id) => {
                let value = shared_value(*id).into();
                let remaining = expiry.map_or(Duration::MAX, |expiry| left(wall, expiry));
                return KeyState::Held { value, remaining };
            }
            StoredValue::Text(text) => text,
            StoredValue::List => return KeyState::NotALock(NotALockReason::WrongType),
        };
        match expiry {
            None => KeyState::NotALock(NotALockReason::NoExpiry),
            Some(expiry) => KeyState::Held { value: value.into(), remaining: left(wall, *expiry) },
        }
    }
}

/// The value of a lock whose holders share it.
fn shared_value(id: LockId) -> String {
    id.to_redis_value(None) + SHARED_VALUE_SUFFIX
}

fn verdict(is_own: bool) -> KeyReply {
    if is_own { KeyReply::Granted } else { KeyReply::Refused }
}

fn out_of_memory() -> KeyReply {
    KeyReply::Error(NodeError::new(NodeErrorKind::Oom, "out of memory"))
}

fn left(wall: u64, expiry: u64) -> Duration {
    Duration::from_millis(expiry.saturating_sub(wall / 1000))
}

// What other programs do to the server, and what a test looks at.

impl MemoryServer {
    /// Forgets what has expired.
    pub fn expire(&mut self, wall: u64) {
        while let Some((expiry, ..)) = self.expiries.first()
            && *expiry < wall / 1000
        {
            match self.expiries.pop_first() {
                Some((_, KeyKind::Lock, key)) => {
                    self.locks.remove(&key);
                }
                Some((_, KeyKind::Fence, key)) => {
                    self.fences.remove(&key);
                }
                Some((_, KeyKind::Queue, key)) => {
                    self.queues.remove(&key);
                }
                None => {}
            }
        }
    }

    pub fn set(&mut self, key: &Arc<str>, value: StoredValue, expiry: Option<u64>) {
        self.forget_expiry(key);
        if let Some(expiry) = expiry {
            self.expiries.insert((expiry, KeyKind::Lock, key.clone()));
        }
        self.locks.insert(key.clone(), StoredKey { value, expiry });
    }

    pub fn delete(&mut self, key: &str) {
        self.forget_expiry(key);
        self.locks.remove(key);
    }

    fn forget_expiry(&mut self, key: &str) {
        if let Some((key, StoredKey { expiry: Some(expiry), .. })) = self.locks.get_key_value(key) {
            self.expiries.remove(&(*expiry, KeyKind::Lock, key.clone()));
        }
    }

    pub fn delete_fence(&mut self, key: &str) {
        if let Some((key, (_, expiry))) = self.fences.remove_entry(key) {
            self.expiries.remove(&(expiry, KeyKind::Fence, key));
        }
    }

    pub fn delete_locks(&mut self) {
        self.locks.clear();
        self.expiries.retain(|(_, kind, _)| *kind != KeyKind::Lock);
    }

    pub fn delete_all(&mut self) {
        self.sharers.clear();
        self.queues.clear();
        self.delete_locks();
        self.fences.clear();
        self.records.clear();
        self.marks.clear();
        self.expiries.clear();
    }

    pub fn locks(&self) -> &BTreeMap<Arc<str>, StoredKey> {
        &self.locks
    }

    /// How long the key is still held, or `None` if it is free. [`Duration::MAX`] if it never expires.
    pub fn remaining(&self, wall: u64, key: &str) -> Option<Duration> {
        self.locks.get(key).map(|entry| entry.expiry.map_or(Duration::MAX, |expiry| left(wall, expiry)))
    }

    fn is_own(&self, key: &str, id: LockId) -> bool {
        matches!(self.locks.get(key), Some(StoredKey { value: StoredValue::Id(owner), .. }) if *owner == id)
    }

    /// Until when the server keeps the key for this id. `None` if the id does not have it.
    pub fn held_until(&self, key: &str, id: LockId) -> Option<u64> {
        match self.locks.get(key)? {
            StoredKey { value: StoredValue::Shared(_), .. } => self.sharers.get(key)?.ends.get(&id).copied(),
            _ => self.holder(key).filter(|(owner, _)| *owner == id).map(|(_, expiry)| expiry),
        }
    }

    /// The id that has the key, and when that expires.
    pub fn holder(&self, key: &str) -> Option<(LockId, u64)> {
        match self.locks.get(key)? {
            StoredKey { value: StoredValue::Id(id) | StoredValue::Shared(id), expiry } => {
                Some((*id, expiry.unwrap_or(u64::MAX)))
            }
            _ => None,
        }
    }

    /// When the queue for a key expires. `None` if nobody waits there.
    pub fn queue_expiry(&self, key: &str) -> Option<u64> {
        self.queues.get(key).map(|queue| queue.expiry)
    }

    /// The last token that was recorded. 0 if there is none.
    pub fn fence(&self, key: &str) -> u64 {
        self.fences.get(key).map_or(0, |(fence, _)| *fence)
    }

    pub fn fence_expiry(&self, key: &str) -> Option<u64> {
        self.fences.get(key).map(|(_, expiry)| *expiry)
    }
}
