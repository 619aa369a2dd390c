//! An in-memory model of a Redis node, which executes each [`Request`] as the real commands and Lua scripts would.
//!
//! It backs the in-memory nodes that users can test with, and the nodes of the unit tests, the simulator and the model
//! checker. The simulator's differential test compares it with a real server, so it also reproduces details such as
//! which commands fail when the server is out of memory.
//!
//! The server has no clock of its own. The caller passes `now_us`, the server's wall clock in microseconds since 1970,
//! and every *expiry* is in milliseconds on that clock. As in Redis, a key exists until its last millisecond has
//! passed.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::sync::Arc;
use core::time::Duration;

use crate::error::{NodeError, NodeErrorKind};
use crate::fencing::{MAX_TOKEN_SKEW_US, TokenRange};
use crate::id::{ChannelId, LOCK_ID_HEX_LEN, LockId, SHARED_VALUE_SUFFIX, TICKET_VALUE_SUFFIX, WaiterId};
use crate::key_layout::INTENT_SUFFIX;
use crate::keys::Keys;
use crate::membership::record::MembershipRecord;
use crate::prelude::*;
use crate::protocol::{
    Command, KeyReply, KeyState, MembershipReply, NotALockReason, QueueStatus, Reply, Request, Scope, SharedCommand,
    TokenRejection,
};
use crate::queue::local::parse_permit_key;

/// The value under a lock's key.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum StoredValue {
    /// An exclusive lock, one permit of a semaphore, or a ticket.
    Id(LockId),
    /// A shared lock. The value names one of its holders.
    Shared(LockId),
    /// A string that another program has written.
    Text(String),
    /// A value of another type that another program has written.
    List,
}

#[derive(Clone, Debug, Hash)]
pub struct StoredKey {
    pub value: StoredValue,
    /// In milliseconds since 1970, by the server's clock. `None` if the key never expires.
    pub expiry: Option<u64>,
}

/// The map to which an entry of [`MemoryServer::expiries`] refers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
enum KeyKind {
    Lock,
    Fence,
    Queue,
    Ticket,
}

/// A remote queue expires this long after the last enqueue.
const QUEUE_TTL_MS: u64 = 60_000;

/// The key of a shared lock outlives its holders by at most this much, so that the next holders need not extend it.
const SHARED_TTL_SLACK_MS: u64 = 50;

/// The membership records under a key expire this long after the last write. That is the longest possible ttl plus a
/// minute, because until then a lock that was acquired with one of those memberships may still be held.
pub const MEMBERSHIP_TTL: Duration = Duration::from_secs(86_400 + 60);

/// The holders of a shared lock, each with its own expiry. On Redis, this is a sorted set.
#[derive(Clone, Debug, Default, Hash)]
struct SharedHolders {
    expiries: BTreeMap<LockId, u64>,
    by_expiry: BTreeSet<(u64, LockId)>,
}

impl SharedHolders {
    fn set(&mut self, id: LockId, expiry: u64) {
        self.remove(id);
        self.expiries.insert(id, expiry);
        self.by_expiry.insert((expiry, id));
        debug_assert_eq!(self.expiries.len(), self.by_expiry.len(), "both indexes must have the same holders");
    }

    /// Returns whether `id` was a holder.
    fn remove(&mut self, id: LockId) -> bool {
        self.expiries.remove(&id).is_some_and(|expiry| self.by_expiry.remove(&(expiry, id)))
    }

    /// Removes the expired holders, and returns the holder that expires last. Like Redis, it breaks ties by the id.
    fn prune_and_find_last(&mut self, now_ms: u64) -> Option<(u64, LockId)> {
        while let Some((_, id)) = self.by_expiry.first().copied().filter(|(expiry, _)| *expiry <= now_ms) {
            self.remove(id);
        }
        self.by_expiry.last().copied()
    }
}

/// The waiters for one lock. On Redis, this is a sorted set.
#[derive(Clone, Debug, Default, Hash)]
struct RemoteQueue {
    /// Ordered by the time at which each waiter began to wait, in microseconds.
    waiters: BTreeSet<(u64, WaiterId)>,
    expiry: u64,
}

/// The data of one server.
///
/// Redis derives a separate key for the fence, the shared holders and the queue of a lock. Here each of these has its
/// own map, in which it is stored under the lock's key.
#[derive(Clone, Debug, Hash)]
pub struct MemoryServer {
    locks: BTreeMap<Arc<str>, StoredKey>,
    /// The fence of each key, and its expiry.
    fences: BTreeMap<Arc<str>, (u64, u64)>,
    /// The holders of each key that is held in shared mode. They only count while the key itself exists.
    shared_holders: BTreeMap<Arc<str>, SharedHolders>,
    queues: BTreeMap<Arc<str>, RemoteQueue>,
    /// An index of the locks, fences, queues and tickets by their expiry. Records and marks are checked when they are
    /// read.
    expiries: BTreeSet<(u64, KeyKind, Arc<str>)>,
    /// The expiry of each membership key, and its records.
    records: BTreeMap<Arc<str>, (u64, Vec<MembershipRecord>)>,
    /// The value of each [`GrantMark`](crate::GrantMark), and its expiry.
    marks: BTreeMap<Arc<str>, (Arc<str>, u64)>,
    /// The last ticket that a transfer has stored under each key, and its expiry.
    tickets: BTreeMap<Arc<str>, (LockId, u64)>,
    /// The end of the version barrier, by the server's clock.
    pub version_barrier_until_us: u64,
    fence_ttl_ms: u64,
    /// The channels that have a subscriber. The owner of the server maintains this set.
    pub subscribers: BTreeSet<ChannelId>,
    /// The notifications that the owner of the server has yet to take and deliver, each with the key that is available.
    pub published: Vec<(WaiterId, Arc<str>)>,
    /// The server is out of memory, and rejects writes that may need more.
    pub is_oom: bool,
}

impl Default for MemoryServer {
    fn default() -> Self {
        Self::new(3_600_000)
    }
}

impl MemoryServer {
    /// Creates an empty server that remembers each fence for `fence_ttl_ms`. The default is an hour, as on Redis.
    pub fn new(fence_ttl_ms: u64) -> Self {
        Self {
            locks: BTreeMap::new(),
            fences: BTreeMap::new(),
            shared_holders: BTreeMap::new(),
            queues: BTreeMap::new(),
            expiries: BTreeSet::new(),
            records: BTreeMap::new(),
            marks: BTreeMap::new(),
            tickets: BTreeMap::new(),
            version_barrier_until_us: 0,
            fence_ttl_ms,
            subscribers: BTreeSet::new(),
            published: Vec::new(),
            is_oom: false,
        }
    }

    /// Executes a request atomically. `now_us` is the server's clock, in microseconds since 1970.
    pub fn execute(&mut self, now_us: u64, request: &Request) -> Reply {
        self.expire(now_us);

        match request.command {
            Command::GetHolder => {
                Reply::Holders(request.keys.iter().map(|key| self.read_holder(now_us, key)).collect())
            }
            Command::SyncMembership(ref record) => self.sync_membership(now_us, &request.keys, **record),
            Command::ReadRecords => Reply::Membership(self.read_records(now_us, &request.keys)),
            Command::Enqueue { waiter, waited_us, shared } => self.enqueue(now_us, request, waiter, waited_us, shared),
            Command::NotifyNext { waiter, evict_unresponsive } => {
                core::iter::once(self.notify_next(&request.keys, waiter, evict_unresponsive)).collect()
            }
            _ if request.scope != Scope::EachKey => self.acquire_in_scope(now_us, request),
            _ => {
                let execute = |key: Arc<str>| {
                    let reply = self.execute_on_key(now_us, &key, request);
                    if request.command.is_release() { self.notify_after_release(&key, request, reply) } else { reply }
                };
                request.keys.iter_arcs().map(execute).collect()
            }
        }
    }

    /// Mirrors the scripts that acquire several keys together, in which an error fails all keys.
    fn acquire_in_scope(&mut self, now_us: u64, request: &Request) -> Reply {
        let refusals: Vec<_> = request.keys.iter().map(|key| self.find_refusal(key, request)).collect();
        let mut is_taking = request.scope == Scope::UpToRefusal || refusals.iter().all(Option::is_none);

        let execute = |(key, refusal): (Arc<str>, Option<KeyReply>)| {
            is_taking &= refusal.is_none();
            if is_taking { self.execute_on_key(now_us, &key, request) } else { refusal.unwrap_or(KeyReply::Skipped) }
        };
        let reply: Reply = request.keys.iter_arcs().zip(refusals).map(execute).collect();
        reply.error().cloned().map_or(reply, Reply::from_error)
    }

    /// How such a script would refuse one of the keys, if it can tell before it writes.
    fn find_refusal(&self, key: &str, request: &Request) -> Option<KeyReply> {
        let is_shared = matches!(request.command, Command::Shared(_));

        match self.locks.get(key).map(|entry| &entry.value) {
            // `acquire_fenced.lua` reads with `MGET`, to which a key of another type is missing.
            Some(StoredValue::List) if request.tokens.is_some() => None,
            None | Some(StoredValue::Shared(_)) if is_shared => {
                self.has_intent_lock(key).then_some(KeyReply::BehindWriter)
            }
            None => None,
            Some(_) => Some(KeyReply::Refused),
        }
    }

    fn has_intent_lock(&self, key: &str) -> bool {
        self.locks.contains_key(&*format!("{key}{INTENT_SUFFIX}"))
    }

    /// Executes a command that treats each of its keys separately.
    fn execute_on_key(&mut self, now_us: u64, key: &Arc<str>, request: &Request) -> KeyReply {
        let id = request.id;
        let is_owner = self.is_owner(key, id);

        let has_key = || match request.command {
            Command::Shared(_) => !is_owner && self.held_until(key, id).is_some(),
            _ => is_owner,
        };
        if self.is_marked(now_us, request) && !has_key() {
            return KeyReply::Superseded;
        }

        match request.command {
            Command::Mark(_) if self.is_oom => out_of_memory(),
            Command::Mark(ref incarnation) => {
                let expiry = now_us / 1000 + MEMBERSHIP_TTL.as_millis() as u64;
                self.marks.insert(key.clone(), (incarnation.clone(), expiry));
                KeyReply::Granted
            }
            Command::Acquire { ttl_ms } => self.acquire(now_us, key, id, ttl_ms, request.tokens),
            Command::Swap { from, .. } | Command::ReturnTicket { from } if !self.is_owner(key, from) => {
                KeyReply::Refused
            }
            Command::Swap { ttl_ms, .. } if id.is_ticket() => self.store_ticket(now_us, key, id, ttl_ms),
            Command::ReturnTicket { .. } => self.return_ticket(now_us, key, id),
            Command::Swap { ttl_ms, .. } => self.swap(now_us, key, id, ttl_ms, request.tokens),
            Command::Extend { ttl_ms } => {
                if is_owner {
                    self.extend(now_us, key, ttl_ms);
                }
                grant_if(is_owner)
            }
            Command::Shorten { ttl_ms } => {
                let expiry = now_us / 1000 + ttl_ms;
                if is_owner && self.held_until(key, id) > Some(expiry) {
                    self.set(key, StoredValue::Id(id), Some(expiry));
                }
                grant_if(is_owner)
            }
            Command::RecordTokens { ttl_ms } => self.record_tokens(now_us, key, is_owner, ttl_ms, request.tokens),
            Command::Repair { ttl_ms } => self.repair(now_us, key, id, ttl_ms, request.tokens),

            // On Redis, too, this is the repair script with a ttl of 0.
            Command::RaiseFence => self.repair(now_us, key, id, 0, request.tokens),
            Command::Shared(command) => {
                let bypasses_intent = request.queue_action.bypasses_intent(&request.keys, key);
                self.execute_shared(now_us / 1000, key, id, command, bypasses_intent)
            }
            Command::Release
            | Command::GetHolder
            | Command::SyncMembership(_)
            | Command::ReadRecords
            | Command::Enqueue { .. }
            | Command::NotifyNext { .. } => {
                debug_assert!(request.command.is_release(), "`execute` handles the other commands as a whole");
                if is_owner {
                    self.delete(key);
                }
                grant_if(is_owner)
            }
        }
    }

    /// Whether the server has the grant mark that forbids this request to restore keys.
    fn is_marked(&self, now_us: u64, request: &Request) -> bool {
        let Some(mark) = &request.unless_marked else { return false };
        self.marks.get(&mark.key).is_some_and(|(value, expiry)| *value == mark.incarnation && *expiry >= now_us / 1000)
    }

    /// Mirrors `SET NX PX`, or `acquire_fenced.lua` if there are tokens.
    fn acquire(
        &mut self,
        now_us: u64,
        key: &Arc<str>,
        id: LockId,
        ttl_ms: u64,
        tokens: Option<TokenRange>,
    ) -> KeyReply {
        let current = self.locks.get(key).map(|entry| &entry.value);

        // The script reads the key first, and attempts no write if it finds a string. A plain `SET` always needs
        // memory.
        let is_refused_by_read = tokens.is_some()
            && matches!(current, Some(StoredValue::Id(_) | StoredValue::Shared(_) | StoredValue::Text(_)));
        if self.is_oom && !is_refused_by_read {
            return out_of_memory();
        }
        if current.is_some() {
            return KeyReply::Refused;
        }
        self.grant(now_us, key, id, ttl_ms, tokens)
    }

    /// Mirrors `swap.lua` for a key that has the expected value. With tokens, the script's first write is a deletion,
    /// after which Redis lets it write more even if memory is full.
    fn swap(&mut self, now_us: u64, key: &Arc<str>, id: LockId, ttl_ms: u64, tokens: Option<TokenRange>) -> KeyReply {
        if self.is_oom && tokens.is_none() { out_of_memory() } else { self.grant(now_us, key, id, ttl_ms, tokens) }
    }

    /// Mirrors `store_ticket.lua` for a transfer.
    pub(crate) fn store_ticket(&mut self, now_us: u64, key: &Arc<str>, ticket: LockId, ttl_ms: u64) -> KeyReply {
        if self.is_oom {
            return out_of_memory();
        }
        let expiry = now_us / 1000 + ttl_ms;
        if let Some((_, old_expiry)) = self.tickets.insert(key.clone(), (ticket, expiry)) {
            self.expiries.remove(&(old_expiry, KeyKind::Ticket, key.clone()));
        }
        self.expiries.insert((expiry, KeyKind::Ticket, key.clone()));
        self.set(key, StoredValue::Id(ticket), Some(expiry));
        KeyReply::Granted
    }

    /// Mirrors `store_ticket.lua` for a ticket that is put back.
    fn return_ticket(&mut self, now_us: u64, key: &Arc<str>, ticket: LockId) -> KeyReply {
        match self.tickets.get(key).filter(|(stored, expiry)| *stored == ticket && *expiry > now_us / 1000) {
            Some(_) if self.is_oom => return out_of_memory(),
            Some(&(_, expiry)) => self.set(key, StoredValue::Id(ticket), Some(expiry)),
            None => self.delete(key),
        }
        KeyReply::Granted
    }

    /// Sets the key, and records the tokens if they are acceptable.
    fn grant(&mut self, now_us: u64, key: &Arc<str>, id: LockId, ttl_ms: u64, tokens: Option<TokenRange>) -> KeyReply {
        self.set(key, StoredValue::Id(id), Some(now_us / 1000 + ttl_ms));

        let Some(tokens) = tokens else { return KeyReply::Granted };
        let is_near_clock = tokens.first.abs_diff(now_us) <= MAX_TOKEN_SKEW_US;
        if !is_near_clock || !self.is_above_fence(key, tokens) {
            return KeyReply::TokensRejected(TokenRejection { fence: self.fence(key), clock: Some(now_us) });
        }

        self.set_fence(now_us, key, tokens);
        KeyReply::Granted
    }

    /// Mirrors `record_tokens.lua`.
    fn record_tokens(
        &mut self,
        now_us: u64,
        key: &Arc<str>,
        is_owner: bool,
        ttl_ms: u64,
        tokens: Option<TokenRange>,
    ) -> KeyReply {
        let Some(tokens) = tokens else { return KeyReply::Refused };
        if !is_owner {
            return KeyReply::Refused;
        }

        let has_written = self.extend(now_us, key, ttl_ms);
        if !self.is_above_fence(key, tokens) {
            return KeyReply::TokensRejected(TokenRejection { fence: self.fence(key), clock: None });
        }

        // Once a script has written, Redis lets it write more even if memory is full.
        if self.is_oom && !has_written {
            return out_of_memory();
        }

        self.set_fence(now_us, key, tokens);
        KeyReply::Granted
    }

    /// Mirrors `repair.lua`.
    fn repair(&mut self, now_us: u64, key: &Arc<str>, id: LockId, ttl_ms: u64, tokens: Option<TokenRange>) -> KeyReply {
        let was_owner = self.is_owner(key, id);

        // The script's `MGET` reads a key of another type as missing, so it attempts a `SET NX`, which needs memory.
        let tries_to_set =
            ttl_ms > 0 && matches!(self.locks.get(key), None | Some(StoredKey { value: StoredValue::List, .. }));
        if tries_to_set && self.is_oom {
            return out_of_memory();
        }

        let is_restored = tries_to_set && !self.locks.contains_key(key);
        if is_restored {
            self.set(key, StoredValue::Id(id), Some(now_us / 1000 + ttl_ms));
        }
        if was_owner {
            self.extend(now_us, key, ttl_ms);
        }

        if let Some(tokens) = tokens.filter(|tokens| tokens.last > self.fence(key)) {
            if self.is_oom && !was_owner && !is_restored {
                return out_of_memory();
            }
            self.set_fence(now_us, key, tokens);
        }

        grant_if(was_owner)
    }

    /// Mirrors `shared_lock.lua`.
    fn execute_shared(
        &mut self,
        now_ms: u64,
        key: &Arc<str>,
        id: LockId,
        command: SharedCommand,
        bypasses_intent: bool,
    ) -> KeyReply {
        let current = self.locks.get(key).map(|entry| (entry.value.clone(), entry.expiry));
        let mut shared_holders = self.shared_holders.remove(key).unwrap_or_default();
        match &current {
            // The key has expired or was deleted, so its earlier holders no longer count.
            None => shared_holders = SharedHolders::default(),
            Some((StoredValue::Shared(_), _)) => {}
            Some(_) => return KeyReply::Refused,
        }

        let respects_intent = matches!(command, SharedCommand::Acquire { .. }) && !bypasses_intent;
        if respects_intent && self.has_intent_lock(key) {
            self.shared_holders.insert(key.clone(), shared_holders);
            return KeyReply::BehindWriter;
        }

        let needs_memory = if current.is_some() {
            matches!(command, SharedCommand::Acquire { .. })
        } else {
            command != SharedCommand::Release
        };
        if self.is_oom && needs_memory {
            self.shared_holders.insert(key.clone(), shared_holders);
            return out_of_memory();
        }

        // Update the holders. The key must outlive every holder, and its value must name one of them.
        let (was_holder, is_key_up_to_date, ttl_ms) = match command {
            SharedCommand::Acquire { ttl_ms } | SharedCommand::Extend { ttl_ms } => {
                let previous = shared_holders.expiries.get(&id).copied();
                shared_holders.set(id, previous.unwrap_or(0).max(now_ms + ttl_ms));
                let outlasts_holder =
                    |(_, expiry): &(StoredValue, Option<u64>)| expiry.is_some_and(|expiry| expiry >= now_ms + ttl_ms);
                (previous.is_some(), current.as_ref().is_some_and(outlasts_holder), ttl_ms)
            }
            SharedCommand::Release => {
                let names_other_holder = !matches!(current, Some((StoredValue::Shared(owner), _)) if owner == id);
                (shared_holders.remove(id), names_other_holder, 0)
            }
        };

        if !is_key_up_to_date {
            match shared_holders.prune_and_find_last(now_ms) {
                Some((expiry, last)) => {
                    self.set(key, StoredValue::Shared(last), Some(expiry + (ttl_ms / 8).min(SHARED_TTL_SLACK_MS)))
                }
                None => self.delete(key),
            }
        }
        if !shared_holders.expiries.is_empty() {
            self.shared_holders.insert(key.clone(), shared_holders);
        }

        match command {
            SharedCommand::Acquire { .. } => KeyReply::Granted,
            SharedCommand::Extend { .. } | SharedCommand::Release => grant_if(was_holder),
        }
    }

    /// Mirrors `enqueue.lua`.
    fn enqueue(&mut self, now_us: u64, request: &Request, waiter: WaiterId, waited_us: u64, shared: bool) -> Reply {
        if self.is_oom {
            return Reply::from_error(NodeError::new(NodeErrorKind::Oom, "out of memory"));
        }

        // A request has at least one key, and all permits of a lock share one queue.
        let key: Arc<str> = parse_permit_key(request.keys.iter().next().unwrap_or_default()).0.into();
        let expiry = now_us / 1000 + QUEUE_TTL_MS;
        let RemoteQueue { waiters, expiry: queue_expiry } = self.queues.entry(key.clone()).or_default();

        // Like `ZADD LT`, this can only move a waiter that is already enqueued towards the head.
        let since = now_us.saturating_sub(waited_us);
        let current = waiters.iter().find(|(_, other)| *other == waiter).copied();
        if current.is_none_or(|(current_since, _)| since < current_since) {
            if let Some(entry) = current {
                waiters.remove(&entry);
            }
            waiters.insert((since, waiter));
        }
        let ahead = waiters.iter().take_while(|(_, other)| *other != waiter).count();

        let previous_expiry = core::mem::replace(queue_expiry, expiry);
        self.expiries.remove(&(previous_expiry, KeyKind::Queue, key.clone()));
        self.expiries.insert((expiry, KeyKind::Queue, key.clone()));

        // Free permits go to the waiters in the order of the queue. A shared waiter may also join the holders of a
        // shared lock at once, unless there is an intent lock.
        let intent = if shared { self.locks.get(&*format!("{key}{INTENT_SUFFIX}")) } else { None };
        let intent_expiry = intent.and_then(|intent| intent.expiry);
        let mut unserved_ahead = ahead;
        let mut is_available = |key: &str| match self.locks.get(key) {
            None if unserved_ahead == 0 => true,
            None => {
                unserved_ahead -= 1;
                false
            }
            Some(entry) => shared && intent_expiry.is_none() && matches!(entry.value, StoredValue::Shared(_)),
        };
        let free_permits =
            request.keys.iter().enumerate().filter(|(_, key)| is_available(key)).map(|(permit, _)| permit);
        let free_permits = free_permits.collect();

        let expiry = intent_expiry.or_else(|| request.keys.iter().filter_map(|key| self.locks.get(key)?.expiry).min());
        let remaining = expiry.map_or(Duration::MAX, |expiry| time_until(now_us, expiry));

        let is_own_lock = |key: &str| {
            self.locks.get(key).is_some_and(|entry| matches!(entry.value, StoredValue::Id(id) if !id.is_ticket()))
        };
        let is_long_wait = Duration::from_micros(waited_us) >= QueueStatus::LONG_WAIT;
        let will_notify = ahead < 2 && is_long_wait && request.keys.iter().all(is_own_lock);
        Reply::Enqueued(QueueStatus {
            ahead: u32::try_from(ahead).unwrap_or(u32::MAX),
            free_permits,
            remaining,
            will_notify,
        })
    }

    /// Removes the waiter, and like Redis deletes the queue once it is empty.
    fn dequeue(&mut self, key: &str, waiter: WaiterId) {
        let Some(queue) = self.queues.get_mut(key) else { return };
        queue.waiters.retain(|(_, other)| *other != waiter);
        if queue.waiters.is_empty()
            && let Some((key, RemoteQueue { expiry, .. })) = self.queues.remove_entry(key)
        {
            self.expiries.remove(&(expiry, KeyKind::Queue, key));
        }
    }

    fn head(&self, key: &str) -> Option<WaiterId> {
        self.queues.get(key)?.waiters.first().map(|(_, waiter)| *waiter)
    }

    /// Notifies the head of the queue and returns it, as `notify_head.lua` does. Waiters whose channel has no
    /// subscriber are dequeued on the way.
    fn notify_head(&mut self, lock: &Arc<str>) -> Option<WaiterId> {
        let key = parse_permit_key(lock).0;
        while let Some(waiter) = self.head(key) {
            if self.subscribers.contains(&waiter.channel()) {
                self.published.push((waiter, lock.clone()));
                return Some(waiter);
            }
            self.dequeue(key, waiter);
        }
        None
    }

    /// Performs the [`QueueAction`](crate::QueueAction) of a release, and adds the notified waiter to its `reply`.
    fn notify_after_release(&mut self, lock: &Arc<str>, request: &Request, reply: KeyReply) -> KeyReply {
        if !request.queue_action.may_notify() {
            return reply;
        }

        if let Some(waiter) = request.queue_action.waiter_to_dequeue() {
            self.dequeue(parse_permit_key(lock).0, waiter);
        }

        // A shared lock may have other holders left. An exclusive lock has ended on a quorum, even if another process
        // has left its key on this node.
        let has_ended = request.command == Command::Release || !self.locks.contains_key(lock);
        let notified = if has_ended { self.notify_head(lock) } else { None };

        match notified {
            Some(waiter) if reply == KeyReply::Granted => KeyReply::Notified(waiter),
            _ => reply,
        }
    }

    /// Mirrors `notify_next.lua`.
    fn notify_next(&mut self, permit_keys: &Keys, waiter: Option<WaiterId>, evict_unresponsive: bool) -> KeyReply {
        let is_shared = |entry: &StoredKey| !evict_unresponsive && matches!(entry.value, StoredValue::Shared(_));
        let free = permit_keys.iter_arcs().find(|lock| self.locks.get(lock).is_none_or(is_shared));

        // A request has at least one key, and all permits of a lock share one queue.
        let key = parse_permit_key(permit_keys.iter().next().unwrap_or_default()).0;
        let is_head =
            waiter.is_some() && self.head(key).map(WaiterId::without_marks) == waiter.map(WaiterId::without_marks);
        if evict_unresponsive && !(is_head && free.is_some()) {
            return KeyReply::Refused;
        }

        let waiter = if evict_unresponsive { self.head(key) } else { waiter };
        if let Some(waiter) = waiter {
            self.dequeue(key, waiter);
        }
        free.and_then(|lock| self.notify_head(&lock)).map_or(KeyReply::Refused, KeyReply::Notified)
    }

    fn sync_membership(&mut self, now_us: u64, keys: &Keys, record: MembershipRecord) -> Reply {
        if self.is_oom {
            return Reply::Membership(MembershipReply { was_write_refused: true, ..self.read_records(now_us, keys) });
        }

        for key in keys.iter_arcs() {
            let (expiry, records) = self.records.entry(key.clone()).or_default();
            if *expiry < now_us / 1000 {
                records.clear();
            }
            *expiry = now_us / 1000 + MEMBERSHIP_TTL.as_millis() as u64;

            match records
                .iter_mut()
                .find(|known| (known.membership, known.run_id_prefix) == (record.membership, record.run_id_prefix))
            {
                Some(known) => known.last_seen_s = record.last_seen_s,
                None => records.push(record),
            }
            records.sort_unstable();
        }

        Reply::Membership(self.read_records(now_us, keys))
    }

    fn read_records(&self, now_us: u64, keys: &Keys) -> MembershipReply {
        let read = |key: Arc<str>| {
            let stored = self.records.get(&key).filter(|(expiry, _)| *expiry >= now_us / 1000);
            (key, stored.map(|(_, records)| records.clone()).unwrap_or_default())
        };
        let records = keys.iter_arcs().map(read).collect();

        let version_barrier_for = Duration::from_micros(self.version_barrier_until_us.saturating_sub(now_us));
        MembershipReply { records, version_barrier_for, was_write_refused: false, clock: Some(now_us) }
    }

    fn is_above_fence(&self, key: &str, tokens: TokenRange) -> bool {
        tokens.first > self.fence(key)
    }

    fn set_fence(&mut self, now_us: u64, key: &Arc<str>, tokens: TokenRange) {
        let expiry = now_us / 1000 + self.fence_ttl_ms;
        if let Some((_, previous)) = self.fences.insert(key.clone(), (tokens.last, expiry)) {
            self.expiries.remove(&(previous, KeyKind::Fence, key.clone()));
        }
        self.expiries.insert((expiry, KeyKind::Fence, key.clone()));
    }

    /// Raises the key's remaining time to `ttl_ms`, and returns whether that was a change.
    fn extend(&mut self, now_us: u64, key: &Arc<str>, ttl_ms: u64) -> bool {
        let expiry = now_us / 1000 + ttl_ms;
        let Some(entry) = self.locks.get(key) else { return false };

        let is_extended = entry.expiry.is_none_or(|current| current < expiry);
        if is_extended {
            self.set(key, entry.value.clone(), Some(expiry));
        }
        is_extended
    }

    fn read_holder(&self, now_us: u64, key: &str) -> KeyState {
        let Some(StoredKey { value, expiry }) = self.locks.get(key) else { return KeyState::Free };

        let mut buffer = [0; LOCK_ID_HEX_LEN];
        let value = match value {
            StoredValue::Id(id) if id.is_ticket() => &(id.to_redis_value(None) + TICKET_VALUE_SUFFIX),
            StoredValue::Id(id) => id.hex(&mut buffer),
            StoredValue::Shared(id) => {
                let value = shared_value(*id).into();
                let remaining = expiry.map_or(Duration::MAX, |expiry| time_until(now_us, expiry));
                return KeyState::Held { value, remaining };
            }
            StoredValue::Text(text) => text,
            StoredValue::List => return KeyState::NotALock(NotALockReason::WrongType),
        };

        match expiry {
            None => KeyState::NotALock(NotALockReason::NoExpiry),
            Some(expiry) => KeyState::Held { value: value.into(), remaining: time_until(now_us, *expiry) },
        }
    }
}

/// Direct access to the data, with which tests inspect the server and imitate other programs.
impl MemoryServer {
    /// Deletes the locks, fences and queues that have expired.
    pub fn expire(&mut self, now_us: u64) {
        while let Some((expiry, ..)) = self.expiries.first()
            && *expiry < now_us / 1000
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
                Some((_, KeyKind::Ticket, key)) => {
                    self.tickets.remove(&key);
                }
                None => {}
            }
        }
    }

    /// Overwrites a lock's key, like `SET`.
    pub fn set(&mut self, key: &Arc<str>, value: StoredValue, expiry: Option<u64>) {
        self.unschedule_expiry(key);
        if let Some(expiry) = expiry {
            self.expiries.insert((expiry, KeyKind::Lock, key.clone()));
        }
        self.locks.insert(key.clone(), StoredKey { value, expiry });
    }

    pub fn delete(&mut self, key: &str) {
        self.unschedule_expiry(key);
        self.locks.remove(key);
    }

    fn unschedule_expiry(&mut self, key: &str) {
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

    /// Deletes all data, like `FLUSHALL`.
    pub fn delete_all(&mut self) {
        self.shared_holders.clear();
        self.queues.clear();
        self.delete_locks();
        self.fences.clear();
        self.records.clear();
        self.marks.clear();
        self.tickets.clear();
        self.expiries.clear();
    }

    pub fn locks(&self) -> &BTreeMap<Arc<str>, StoredKey> {
        &self.locks
    }

    /// The key's remaining time: `None` if it is free, and [`Duration::MAX`] if it never expires.
    pub fn remaining(&self, now_us: u64, key: &str) -> Option<Duration> {
        self.locks.get(key).map(|entry| entry.expiry.map_or(Duration::MAX, |expiry| time_until(now_us, expiry)))
    }

    /// Whether `id` holds the key exclusively.
    fn is_owner(&self, key: &str, id: LockId) -> bool {
        matches!(self.locks.get(key), Some(StoredKey { value: StoredValue::Id(owner), .. }) if *owner == id)
    }

    /// The expiry of the key for this holder, in either mode. `None` if `id` does not hold the key.
    pub fn held_until(&self, key: &str, id: LockId) -> Option<u64> {
        match self.locks.get(key)? {
            StoredKey { value: StoredValue::Shared(_), .. } => self.shared_holders.get(key)?.expiries.get(&id).copied(),
            _ => self.holder(key).filter(|(owner, _)| *owner == id).map(|(_, expiry)| expiry),
        }
    }

    /// The lock id in the key's value, and the key's expiry.
    pub fn holder(&self, key: &str) -> Option<(LockId, u64)> {
        match self.locks.get(key)? {
            StoredKey { value: StoredValue::Id(id) | StoredValue::Shared(id), expiry } => {
                Some((*id, expiry.unwrap_or(u64::MAX)))
            }
            _ => None,
        }
    }

    /// The expiry of the key's remote queue. `None` if it has no waiters.
    pub fn queue_expiry(&self, key: &str) -> Option<u64> {
        self.queues.get(key).map(|queue| queue.expiry)
    }

    /// The highest token recorded for the key, or 0 if there is none.
    pub fn fence(&self, key: &str) -> u64 {
        self.fences.get(key).map_or(0, |(fence, _)| *fence)
    }

    pub fn fence_expiry(&self, key: &str) -> Option<u64> {
        self.fences.get(key).map(|(_, expiry)| *expiry)
    }
}

/// The value of a key that is held in shared mode.
fn shared_value(id: LockId) -> String {
    id.to_redis_value(None) + SHARED_VALUE_SUFFIX
}

fn grant_if(is_owner: bool) -> KeyReply {
    if is_owner { KeyReply::Granted } else { KeyReply::Refused }
}

fn out_of_memory() -> KeyReply {
    KeyReply::Error(NodeError::new(NodeErrorKind::Oom, "out of memory"))
}

fn time_until(now_us: u64, expiry: u64) -> Duration {
    Duration::from_millis(expiry.saturating_sub(now_us / 1000))
}
