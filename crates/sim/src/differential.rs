//! A differential test of [`MemoryServer`] against a real Redis server.
//!
//! The results of the simulator and the model checker apply to production only if the in-memory server behaves like the
//! Lua scripts on Redis. This test sends the same random requests to both, and compares their replies, notifications
//! and data. The real server's clock is frozen and moves only between batches of requests, so even ttls must agree
//! exactly.
//!
//! `__test__/cargo/simulated-server.test.js` starts the real server and runs this test.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::path::PathBuf;
use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;

use quorlock_core::key_layout::INTENT_SUFFIX;
use quorlock_core::{
    ChannelId, Command, GrantMark, Instant, KeyMask, KeyState, Keys, LockId, MAX_TOKEN_SKEW_US, Membership,
    MembershipRecord, MemoryServer, QueueAction, Reply, ReplyEnvelope, Request, RequestId, RequestKind,
    SHARED_VALUE_SUFFIX, Scope, SharedCommand, StoredKey, StoredValue, TICKET_VALUE_SUFFIX, TokenRange, Vote, WaiterId,
};
use quorlock_redis::{Address, Options, RedisNode, connect};
use tokio::time::timeout;

use crate::admin_client::AdminClient;
use crate::rng::Rng;

/// There are only a few keys, so that requests often meet.
const KEYS: [&str; 3] = ["a", "b", "c"];
/// When half of the histories begin, in microseconds since the Unix epoch.
const ORDINARY_START_US: u64 = 1_763_000_000_123_456;
/// When the other half begin: 5 s before timestamps, and thus fencing tokens, gain a digit. This exposes tokens that
/// are compared as text.
const ROLLOVER_START_US: u64 = 999_999_995_000_000;
const BATCHES_PER_HISTORY: usize = 30;
/// There are only a few lock ids, so that a request often finds a key that its own id holds.
const LOCK_ID_COUNT: u64 = 4;
const PROCESS_NAME: &str = "differ@host:1";
const GRANT_MARK_KEY: &str = ":quorlock:granting";
const MEMBERSHIP_KEY: &str = ":quorlock:nodes";
/// How long to wait for a notification that the in-memory server has predicted.
const NOTIFICATION_TIMEOUT: Duration = Duration::from_secs(20);

/// Takes `<socket> <clock file> <histories> <first seed>`. Prints how many histories agreed, or the first difference.
pub(super) fn main(args: [&str; 4]) -> ExitCode {
    let [socket, clock_file, count, first] = args;
    let parse = |arg: &str| arg.parse::<u64>().unwrap_or(0);
    let seeds = parse(first)..parse(first) + parse(count);

    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let outcome = runtime.map_err(|error| error.to_string()).and_then(|runtime| {
        runtime.block_on(async {
            let mut servers = ServerPair::open(socket, clock_file).await?;
            for seed in seeds {
                servers.run_history(seed).await.map_err(|message| format!("seed {seed}: {message}"))?;
            }
            Ok(())
        })
    });

    match outcome {
        Ok(()) => {
            println!("{count} histories: the simulated server and the real one agree");
            ExitCode::SUCCESS
        }
        Err(message) => {
            println!("{message}");
            ExitCode::FAILURE
        }
    }
}

/// The real server and the in-memory server, which must always be in the same state.
struct ServerPair {
    /// The real server, reached through the production codec and scripts.
    real: RedisNode,
    /// A second connection to the real server, to inspect and change its data directly.
    admin: AdminClient,
    simulated: MemoryServer,
    clock: FrozenClock,
    /// The pub/sub channel to which `real` has subscribed.
    channel: ChannelId,
    /// The monotonic time that `real` sees. It advances by 1 ns with each pump.
    monotonic_ns: u64,
}

impl ServerPair {
    async fn open(socket: &str, clock_file: &str) -> Result<Self, String> {
        let file = File::options().write(true).open(clock_file).map_err(|error| format!("{clock_file}: {error}"))?;

        let address = Address::Unix { path: PathBuf::from(socket) };
        let options = Options {
            client_name: "differ".to_owned(),
            process_name: PROCESS_NAME.to_owned(),
            ..Options::new(address)
        };
        let connected =
            connect(&options, None, &[], &Default::default()).await.map_err(|error| error.message.to_string())?;
        let channel = connected.channel.unwrap_or(ChannelId::new(1));

        let real = RedisNode::default();
        real.add_prefix(&"".into());
        real.install(connected.connection, Instant::ZERO);

        Ok(Self {
            real,
            admin: AdminClient::open(socket)?,
            simulated: MemoryServer::default(),
            clock: FrozenClock { file, now_us: ORDINARY_START_US, version: 0 },
            channel,
            monotonic_ns: 1,
        })
    }

    /// Runs the history of one seed, and returns the first difference as an error.
    async fn run_history(&mut self, seed: u64) -> Result<(), String> {
        let rng = &mut Rng::new(seed, 7);
        self.reset()?;

        let start_us = if seed.is_multiple_of(2) { ORDINARY_START_US } else { ROLLOVER_START_US };
        self.clock.set(start_us + rng.below(1_000_000)).map_err(|error| error.to_string())?;

        for _ in 0..BATCHES_PER_HISTORY {
            let now_us = self.clock.now_us + draw_time_step_us(rng);
            self.clock.set(now_us).map_err(|error| error.to_string())?;
            self.simulated.expire(now_us);

            if rng.percent(15) {
                self.interfere(rng)?;
            }

            let batch = self.draw_batch(rng);
            self.compare_replies(&batch).await?;
            self.compare_notifications().await.map_err(|message| format!("after {batch:?}: {message}"))?;
            self.compare_data().map_err(|message| format!("after {batch:?}: {message}"))?;
        }
        Ok(())
    }

    /// Empties both servers.
    fn reset(&mut self) -> Result<(), String> {
        self.simulated = MemoryServer::default();
        self.simulated.subscribers.insert(self.channel);

        self.admin.set_out_of_memory(false)?;
        self.admin.flush()
    }

    /// Makes the same random change to both servers, as another program or an operator might.
    fn interfere(&mut self, rng: &mut Rng) -> Result<(), String> {
        let key: Arc<str> = rng.pick(&KEYS).into();

        match rng.below(6) {
            // A server that is out of memory would reject the next three writes, so it gets its memory back instead.
            0..3 if self.simulated.is_oom => self.set_out_of_memory(false)?,
            0 => {
                let ttl_ms = rng.between(1, 3000);
                let expiry_ms = self.clock.now_us / 1000 + ttl_ms;
                self.admin.set(&key, "other", Some(ttl_ms))?;
                self.simulated.set(&key, StoredValue::Text("other".to_owned()), Some(expiry_ms));
            }
            1 => {
                self.admin.set(&key, "other", None)?;
                self.simulated.set(&key, StoredValue::Text("other".to_owned()), None);
            }
            2 => {
                self.admin.set_list(&key)?;
                self.simulated.set(&key, StoredValue::List, None);
            }
            3 => {
                self.admin.delete(&key)?;
                self.simulated.delete(&key);
            }
            4 => {
                self.admin.delete(&format!("{key}:quorlock:token"))?;
                self.simulated.delete_fence(&key);
            }
            _ => self.set_out_of_memory(!self.simulated.is_oom)?,
        }
        Ok(())
    }

    fn set_out_of_memory(&mut self, is_oom: bool) -> Result<(), String> {
        self.simulated.is_oom = is_oom;
        self.admin.set_out_of_memory(is_oom)
    }

    /// Executes a batch on both servers, and compares their replies.
    async fn compare_replies(&mut self, batch: &[Request]) -> Result<(), String> {
        let now_us = self.clock.now_us;
        let simulated: Vec<Reply> = batch.iter().map(|request| self.simulated.execute(now_us, request)).collect();
        let real = self.execute_on_real_server(batch).await;

        for (request, (simulated, real)) in batch.iter().zip(simulated.iter().zip(&real)) {
            if normalize(simulated) != normalize(real) {
                return Err(format!("{request:?}: the reply is {real:?}, but simulated {simulated:?}"));
            }
        }
        Ok(())
    }

    /// Returns the replies in the order of the requests.
    async fn execute_on_real_server(&mut self, batch: &[Request]) -> Vec<Reply> {
        let mut unsent = batch.to_vec();
        let mut envelopes: Vec<ReplyEnvelope> = Vec::new();

        while envelopes.len() < batch.len() {
            self.monotonic_ns += 1;
            let now = Instant::from_nanos(self.monotonic_ns);
            self.real.pump(&|| now, &mut |buffer| buffer.append(&mut unsent), &mut envelopes);
            if envelopes.len() < batch.len() {
                self.real.woken().await;
            }
        }

        envelopes.sort_by_key(|envelope| envelope.request_id.slot);
        envelopes.into_iter().map(|envelope| envelope.reply).collect()
    }

    /// Checks that both servers have notified the same waiters, in the same order.
    async fn compare_notifications(&mut self) -> Result<(), String> {
        let simulated = std::mem::take(&mut self.simulated.published);

        let mut real = Vec::new();
        while real.len() < simulated.len() {
            self.real.pump(&|| Instant::ZERO, &mut |_| (), &mut Vec::new());
            let notifications = self.real.take_inbox().notifications;
            if notifications.is_empty() && timeout(NOTIFICATION_TIMEOUT, self.real.woken()).await.is_err() {
                break;
            }
            real.extend(notifications.into_iter().map(|notification| (notification.waiter, notification.key)));
        }

        if real != simulated {
            return Err(format!("the notifications are {real:?}, but simulated {simulated:?}"));
        }
        Ok(())
    }

    /// Compares the value and ttl of each key and of its fence, and the ttl of its remote queue.
    fn compare_data(&mut self) -> Result<(), String> {
        let now_ms = self.clock.now_us / 1000;
        let to_ttl_ms = |expiry_ms: u64| (expiry_ms - now_ms) as i64;

        for key in KEYS {
            // `PTTL` returns -1 for a key that never expires.
            let real = self.admin.read_key(key)?;
            let entry = self.simulated.locks().get(key);
            let simulated = entry.map(|entry| (format_value(entry), entry.expiry.map_or(-1, to_ttl_ms)));
            if real != simulated {
                return Err(format!("{key} is {real:?}, but simulated {simulated:?}"));
            }

            let real = self.admin.read_key(&format!("{key}:quorlock:queue"))?.map(|(_, ttl_ms)| ttl_ms);
            let simulated = self.simulated.queue_expiry(key).map(to_ttl_ms);
            if real != simulated {
                return Err(format!("the queue for {key} expires in {real:?}, but simulated {simulated:?}"));
            }

            let real = self.admin.read_key(&format!("{key}:quorlock:token"))?;
            let fence = self.simulated.fence(key).to_string();
            let simulated = self.simulated.fence_expiry(key).map(|expiry_ms| (fence, to_ttl_ms(expiry_ms)));
            if real != simulated {
                return Err(format!("the fence of {key} is {real:?}, but simulated {simulated:?}"));
            }
        }
        Ok(())
    }

    /// Draws requests to be sent together, so that the codec may coalesce them into one script. Each request has a lock
    /// id or a ticket of its own, and its position in the batch as its slot.
    fn draw_batch(&self, rng: &mut Rng) -> Vec<Request> {
        // On a server that is out of memory, requests that share a script affect each other.
        let max_len = if self.simulated.is_oom { 1 } else { 4 };
        let first_id = rng.below(LOCK_ID_COUNT);

        let mut batch: Vec<Request> = (0..rng.between(1, max_len))
            .map(|slot| self.draw_request(rng, slot as u32, LockId::from_bits((first_id + slot) % LOCK_ID_COUNT, 7)))
            .collect();
        self.draw_queue_actions(rng, &mut batch);
        batch
    }

    fn draw_request(&self, rng: &mut Rng, slot: u32, id: LockId) -> Request {
        let plain_request = |command, keys| Request {
            request_id: RequestId { slot, generation: 0, kind: RequestKind::Untracked },
            command,
            keys,
            id,
            tokens: None,
            queue_action: QueueAction::None,
            scope: Scope::EachKey,
            unless_marked: None,
        };

        if rng.percent(5) {
            return plain_request(draw_membership_command(rng), Keys::one(MEMBERSHIP_KEY));
        }
        if rng.percent(5) {
            return plain_request(Command::Mark(draw_mark(rng).incarnation), Keys::one(GRANT_MARK_KEY));
        }

        if rng.percent(20) {
            let key = rng.pick(&KEYS);
            let (command, id) = self.draw_ticket_command(rng, key, id);
            let is_fenced = !id.is_ticket() && rng.percent(60);
            let tokens = is_fenced.then(|| self.draw_tokens(rng, &Keys::one(key)));
            return Request { id, tokens, ..plain_request(command, Keys::one(key)) };
        }

        let command = self.draw_lock_command(rng);
        let keys = self.draw_keys(rng, &command);
        let is_fenced = match &command {
            Command::Acquire { .. } | Command::Repair { .. } | Command::RaiseFence => rng.percent(60),
            command => matches!(command, Command::RecordTokens { .. }),
        };
        let keys = draw_derived_keys(rng, &command, is_fenced).unwrap_or(keys);
        let tokens = is_fenced.then(|| self.draw_tokens(rng, &keys));

        let may_restore_key = matches!(command, Command::Repair { .. } | Command::Shared(SharedCommand::Extend { .. }));
        let unless_marked = (may_restore_key && rng.percent(50)).then(|| Arc::new(draw_mark(rng)));

        Request { tokens, unless_marked, ..plain_request(command, keys) }
    }

    /// Draws the transfer, redemption, return or release of a ticket, and the id of that request. It mostly expects the
    /// value that the key has.
    fn draw_ticket_command(&self, rng: &mut Rng, key: &str, lock: LockId) -> (Command, LockId) {
        let ticket = LockId::for_ticket(u128::from_be_bytes(*lock.as_bytes()));
        let ttl_ms = rng.between(1, 3000);
        let from = match self.simulated.holder(key) {
            Some((holder, _)) if rng.percent(70) => holder,
            _ => rng.pick(&[lock, ticket]),
        };

        match from.is_ticket() {
            true if rng.percent(30) => (Command::Release, ticket),
            true => (Command::Swap { from, ttl_ms }, lock),
            false if rng.percent(40) => (Command::ReturnTicket { from }, ticket),
            false => (Command::Swap { from, ttl_ms }, ticket),
        }
    }

    fn draw_lock_command(&self, rng: &mut Rng) -> Command {
        let ttl_ms = rng.between(1, 3000);

        match rng.below(22) {
            0..4 => Command::Acquire { ttl_ms },
            4 => Command::Extend { ttl_ms },
            5 | 6 => Command::RecordTokens { ttl_ms },
            7 | 8 => Command::Release,
            9 => Command::Repair { ttl_ms },
            10 if rng.percent(50) => Command::RaiseFence,
            10 => Command::Repair { ttl_ms },
            11 => Command::Shorten { ttl_ms },
            13 | 14 => Command::Shared(SharedCommand::Acquire { ttl_ms }),
            15 | 16 => Command::Shared(SharedCommand::Extend { ttl_ms }),
            17 => Command::Shared(SharedCommand::Release),
            18..21 => Command::Enqueue {
                waiter: self.draw_waiter(rng),
                waited_us: rng.pick(&[0, 1000, 2000, 200_000]),
                shared: rng.percent(30),
            },
            21 => Command::NotifyNext {
                waiter: rng.percent(50).then(|| self.draw_waiter(rng)),
                evict_unresponsive: rng.percent(50),
            },
            _ => Command::GetHolder,
        }
    }

    /// Draws one ordinary key, or sometimes several.
    fn draw_keys(&self, rng: &mut Rng, command: &Command) -> Keys {
        // On a server that is out of memory, a script's result for later keys depends on what it wrote for earlier
        // keys.
        let needs_single_key = self.simulated.is_oom
            && matches!(command, Command::RecordTokens { .. } | Command::Repair { .. } | Command::RaiseFence);

        if rng.below(4) == 0 && !needs_single_key {
            Keys::many(KEYS[..rng.between(2, 3) as usize].iter().map(|key| (*key).into()).collect())
        } else {
            Keys::one(rng.pick(&KEYS))
        }
    }

    /// Draws fencing tokens, mostly at the boundaries of what a server accepts: the fence, and the largest skew from
    /// the server's clock.
    fn draw_tokens(&self, rng: &mut Rng, keys: &Keys) -> TokenRange {
        let now_us = self.clock.now_us;
        let fence = keys.iter().map(|key| self.simulated.fence(key)).max().filter(|fence| *fence > 0).unwrap_or(now_us);
        let offset = rng.below(3);

        TokenRange::starting_at(match rng.below(7) {
            0..3 => fence + offset - 1,
            3 => now_us + offset,
            4 => now_us - MAX_TOKEN_SKEW_US + offset - 1,
            5 => now_us + MAX_TOKEN_SKEW_US + offset - 1,
            _ => now_us + rng.below(4 * MAX_TOKEN_SKEW_US) - 2 * MAX_TOKEN_SKEW_US,
        })
    }

    /// Draws a waiter. One in four has a channel without a subscriber, as if its process had ended. Half of them have
    /// marks, which are the highest bits of the slot.
    fn draw_waiter(&self, rng: &mut Rng) -> WaiterId {
        let channel = ChannelId::new(self.channel.bits() + u64::from(rng.percent(25)));
        WaiterId::new(channel, "", rng.pick(&[0, 0x8600_0000]), rng.below(3) as u32)
    }

    /// Makes some shared acquires bypass the intent locks of some keys, some acquires skip keys, and some releases
    /// notify the next waiter.
    ///
    /// Only releases whose keys occur once in the batch are eligible. Coalesced releases of one key notify the waiter
    /// once, whereas the in-memory server executes them separately and would notify it each time.
    fn draw_queue_actions(&self, rng: &mut Rng, batch: &mut [Request]) {
        for index in 0..batch.len() {
            let request = &batch[index];
            let occurs_once =
                |key: &str| batch.iter().filter(|other| other.keys.iter().any(|own| own == key)).count() == 1;
            // An error would make the real connection resend the request for each key.
            let has_scope = request.keys.len() > 1 && !self.simulated.is_oom && rng.percent(60);
            let is_shared_acquire = matches!(request.command, Command::Shared(SharedCommand::Acquire { .. }));

            if has_scope && (is_shared_acquire || matches!(request.command, Command::Acquire { .. })) {
                let may_take_some = !is_shared_acquire && request.tokens.is_none() && rng.percent(50);
                batch[index].scope = if may_take_some { Scope::UpToRefusal } else { Scope::AllOrNone };
            } else if is_shared_acquire && rng.percent(50) {
                let keys = KeyMask::from_bits(rng.between(1, (1 << request.keys.len()) - 1));
                batch[index].queue_action = QueueAction::BypassIntent(keys);
            } else if request.command.is_release() && rng.percent(70) && request.keys.iter().all(occurs_once) {
                batch[index].queue_action = if rng.percent(50) {
                    QueueAction::NotifyNext
                } else {
                    QueueAction::DequeueAndNotifyNext(self.draw_waiter(rng))
                };
            }
        }
    }
}

/// Controls the wall clock of the real server through a file, whose format `__test__/helpers/clock-shim.c` describes.
struct FrozenClock {
    file: File,
    /// In microseconds since the Unix epoch.
    now_us: u64,
    /// The counter of a seqlock. It is odd in the file while an update is in progress.
    version: i64,
}

impl FrozenClock {
    fn set(&mut self, now_us: u64) -> io::Result<()> {
        const MODE_FROZEN: i64 = 1;
        const REAL_RATE: i64 = 1_000_000;

        self.now_us = now_us;
        self.version += 2;

        let write_word = |index: u64, value: i64| self.file.write_all_at(&value.to_le_bytes(), index * 8);
        write_word(4, self.version - 1)?;
        write_word(0, MODE_FROZEN)?;
        write_word(1, now_us as i64)?;
        write_word(2, REAL_RATE)?;
        write_word(3, 0)?;
        write_word(4, self.version)
    }
}

/// Draws how far the clock advances: not at all, by a few milliseconds, by about a ttl, or so far that fences expire.
fn draw_time_step_us(rng: &mut Rng) -> u64 {
    match rng.below(10) {
        0..4 => 0,
        4..7 => rng.below(5_000),
        7 | 8 => rng.below(3_000_000),
        _ if rng.percent(10) => 3_600_000_000 + rng.below(6_000_000),
        _ => rng.below(10_000_000),
    }
}

fn draw_membership_command(rng: &mut Rng) -> Command {
    let membership = Membership { node_count: 3, quorum: 2, max_ttl_ms: 5000, ..Membership::default() };
    let record = MembershipRecord {
        membership: membership.with_servers(1..2 + rng.below(2) as u32),
        run_id_prefix: 1,
        last_seen_s: rng.below(9) as u32,
    };

    if rng.percent(30) { Command::ReadRecords } else { Command::SyncMembership(Box::new(record)) }
}

fn draw_mark(rng: &mut Rng) -> GrantMark {
    GrantMark { key: GRANT_MARK_KEY.into(), incarnation: rng.pick(&["first", "second"]).into() }
}

/// Draws the key of an intent lock or the keys of permits, or returns `None` if the request is to use ordinary keys.
fn draw_derived_keys(rng: &mut Rng, command: &Command, is_fenced: bool) -> Option<Keys> {
    match command {
        Command::Acquire { .. } if !is_fenced && rng.percent(10) => {
            Some(Keys::one(&format!("{}{INTENT_SUFFIX}", rng.pick(&KEYS))))
        }
        Command::Enqueue { .. } | Command::NotifyNext { .. } => {
            let key = rng.pick(&KEYS);
            Some(Keys::many((0..rng.between(1, 2)).map(|permit| permit_key(key, permit).into()).collect()))
        }
        Command::Acquire { .. } | Command::Release if rng.percent(20) => {
            Some(Keys::one(&permit_key(rng.pick(&KEYS), 1)))
        }
        _ => None,
    }
}

fn permit_key(key: &str, permit: u64) -> String {
    if permit == 0 { key.to_owned() } else { format!("{key}:quorlock:permit:{permit}") }
}

/// Formats a value of the in-memory server as [`AdminClient::read_key`] reports it for the real server.
fn format_value(entry: &StoredKey) -> String {
    match &entry.value {
        StoredValue::Id(id) if id.is_ticket() => id.to_redis_value(None) + TICKET_VALUE_SUFFIX,
        StoredValue::Id(id) => id.to_redis_value(Some(PROCESS_NAME)),
        StoredValue::Shared(id) => id.to_redis_value(Some(PROCESS_NAME)) + SHARED_VALUE_SUFFIX,
        StoredValue::Text(text) => text.clone(),
        StoredValue::List => "list".to_owned(),
    }
}

/// Leaves out what the two servers need not agree on: the wording of an error, and the name of a holder's process, which
/// the in-memory server does not store.
fn normalize(reply: &Reply) -> Reply {
    let mut reply = reply.clone();
    match &mut reply {
        Reply::Vote(Vote { error: Some(error), .. }) => error.message = "".into(),
        Reply::Holders(states) => {
            for state in states {
                if let KeyState::Held { value, .. } = state {
                    *value = value.replace(&format!(" {PROCESS_NAME}"), "").into();
                }
            }
        }
        _ => {}
    }
    reply
}
