//! Compares the simulated server with a real one. Both get the same requests at the same time, by a clock that stands
//! still. Their replies and their data must be the same.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::path::PathBuf;
use std::process::ExitCode;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use quorlock_core::{
    ChannelId, Command, GrantMark, INTENT_KEY_SUFFIX, Instant, Keys, LockId, MAX_TOKEN_SKEW_US, Membership,
    MembershipRecord, MemoryServer, QueueAction, Reply, ReplyEnvelope, Request, RequestId, RequestKind,
    SHARED_VALUE_SUFFIX, SharedCommand, StoredKey, StoredValue, TokenRange, WaiterId,
};
use quorlock_redis::{Address, Options, RedisNode, connect};

use tokio::time::timeout;

use crate::admin_client::AdminClient;
use crate::rng::Rng;
use crate::world::call::KEYS;

/// The time at the start of a history, in microseconds since 1970.
const BEGIN: u64 = 1_763_000_000_123_456;
const ROLLOVER: u64 = 999_999_995_000_000;
const STEPS: usize = 30;
const IDS: u64 = 4;
const MARK_KEY: &str = ":quorlock:granting";
/// The engine that the servers can call. The other one has ended.
static ENGINE: OnceLock<ChannelId> = OnceLock::new();
/// After this time, no call will come.
const PATIENCE: Duration = Duration::from_secs(20);

/// The clock of the real server. `__test__/support/clock-shim.c` describes the format of its file.
struct Clock {
    file: File,
    now: u64,
    version: i64,
}

impl Clock {
    fn set(&mut self, now: u64) -> io::Result<()> {
        const FROZEN: i64 = 1;
        const RATE: i64 = 1_000_000;
        self.now = now;
        self.version += 2;
        let put = |word: u64, value: i64| self.file.write_all_at(&value.to_le_bytes(), word * 8);
        put(4, self.version - 1)?;
        put(0, FROZEN)?;
        put(1, now as i64)?;
        put(2, RATE)?;
        put(3, 0)?;
        put(4, self.version)
    }
}

struct Pair {
    real: RedisNode,
    eye: AdminClient,
    model: MemoryServer,
    clock: Clock,
    moment: u64,
}

/// Takes `<socket> <clock file> <histories> <first seed>`. Prints how many histories agreed, or the first difference.
pub(super) fn main(words: [&str; 4]) -> ExitCode {
    let [socket, clock, count, first] = words;
    let number = |word: &str| word.parse::<u64>().unwrap_or(0);
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let outcome = runtime.map_err(|error| error.to_string()).and_then(|runtime| {
        runtime.block_on(async {
            let mut pair = Pair::open(socket, clock).await?;
            for seed in number(first)..number(first) + number(count) {
                pair.history(seed).await.map_err(|text| format!("seed {seed}: {text}"))?;
            }
            Ok(())
        })
    });
    match outcome {
        Ok(()) => {
            println!("{count} histories: the simulated server and the real one agree");
            ExitCode::SUCCESS
        }
        Err(text) => {
            println!("{text}");
            ExitCode::FAILURE
        }
    }
}

impl Pair {
    async fn open(socket: &str, clock: &str) -> Result<Self, String> {
        let file = File::options().write(true).open(clock).map_err(|error| format!("{clock}: {error}"))?;
        let address = Address::Unix { path: PathBuf::from(socket) };
        let options = Options { client_name: "differ".to_owned(), ..Options::new(address) };
        let connected =
            connect(&options, None, &[], &Default::default()).await.map_err(|fault| fault.message.to_string())?;
        let real = RedisNode::new(&options);
        real.add_prefix(&"".into());
        real.install(connected.connection, Instant::ZERO);
        ENGINE.get_or_init(|| connected.channel.unwrap_or(ChannelId::new(1)));
        Ok(Self {
            real,
            eye: AdminClient::open(socket)?,
            model: empty(),
            clock: Clock { file, now: BEGIN, version: 0 },
            moment: 1,
        })
    }

    async fn history(&mut self, seed: u64) -> Result<(), String> {
        let rng = &mut Rng::new(seed, 7);
        self.eye.set_out_of_memory(false)?;
        self.eye.flush()?;
        self.model = empty();
        // Every other history begins just before the time gets one more digit.
        let begin = if seed.is_multiple_of(2) { BEGIN } else { ROLLOVER };
        self.clock.set(begin + rng.below(1_000_000)).map_err(|error| error.to_string())?;
        for _ in 0..STEPS {
            let now = self.clock.now + draw_span(rng);
            self.clock.set(now).map_err(|error| error.to_string())?;
            self.model.expire(now);
            if rng.percent(15) {
                self.meddle(rng)?;
            }
            // If a server is out of memory, requests that share a script affect each other.
            let most = if self.model.is_oom { 1 } else { 4 };
            // No two requests of a batch have the same id.
            let first = rng.below(IDS);
            let mut batch: Vec<Request> = (0..rng.between(1, most))
                .map(|slot| self.draw_request(rng, slot as u32, LockId::from_bits((first + slot) % IDS, 7)))
                .collect();
            draw_queue_actions(rng, &mut batch);
            let expected: Vec<Reply> = batch.iter().map(|request| self.model.execute(now, request)).collect();
            let found = self.ask(batch.clone()).await;
            for (index, (expected, found)) in expected.iter().zip(&found).enumerate() {
                if without_words(expected) != without_words(found) {
                    return Err(format!("{:?}: {found:?}, and simulated {expected:?}", batch[index]));
                }
            }
            self.compare_calls().await.map_err(|text| format!("after {batch:?}: {text}"))?;
            self.compare().map_err(|text| format!("after {batch:?}: {text}"))?;
        }
        Ok(())
    }

    /// Sends the requests to the real server. Returns the replies in the order of the requests.
    async fn ask(&mut self, batch: Vec<Request>) -> Vec<Reply> {
        let count = batch.len();
        let mut waiting = batch;
        let mut answers: Vec<ReplyEnvelope> = Vec::new();
        while answers.len() < count {
            self.moment += 1;
            let now = Instant::from_nanos(self.moment);
            self.real.pump(&|| now, &mut |buffer| buffer.append(&mut waiting), &mut answers);
            if answers.len() < count {
                self.real.woken().await;
            }
        }
        answers.sort_by_key(|answer| answer.request_id.slot);
        answers.into_iter().map(|answer| answer.reply).collect()
    }

    /// Both servers must have called the same calls, in the same order.
    async fn compare_calls(&mut self) -> Result<(), String> {
        let expected: Vec<_> = self.model.published.drain(..).collect();
        let mut found = Vec::new();
        while found.len() < expected.len() {
            self.real.pump(&|| Instant::ZERO, &mut |_| (), &mut Vec::new());
            let calls = self.real.take_inbox().notifications;
            if calls.is_empty() && timeout(PATIENCE, self.real.woken()).await.is_err() {
                return Err(format!("calls {found:?}, and simulated {expected:?}"));
            }
            found.extend(calls.into_iter().map(|called| (called.waiter, called.key)));
        }
        if found == expected { Ok(()) } else { Err(format!("calls {found:?}, and simulated {expected:?}")) }
    }

    /// Changes the data of both servers, as other programs may do.
    fn meddle(&mut self, rng: &mut Rng) -> Result<(), String> {
        let key: Arc<str> = rng.pick(&KEYS).into();
        let fence = format!("{key}:quorlock:token");
        let kind = rng.below(6);
        match kind {
            // A server that is out of memory refuses the writes of other programs, too.
            0..3 if self.model.is_oom => {
                self.eye.set_out_of_memory(false)?;
                self.model.is_oom = false;
            }
            0 => {
                let ttl = rng.between(1, 3000);
                self.eye.set(&key, "other", Some(ttl))?;
                self.model.set(&key, StoredValue::Text("other".to_owned()), Some(self.clock.now / 1000 + ttl));
            }
            1 => {
                self.eye.set(&key, "other", None)?;
                self.model.set(&key, StoredValue::Text("other".to_owned()), None);
            }
            2 => {
                self.eye.set_list(&key)?;
                self.model.set(&key, StoredValue::List, None);
            }
            3 => {
                self.eye.delete(&key)?;
                self.model.delete(&key);
            }
            4 => {
                self.eye.delete(&fence)?;
                self.model.delete_fence(&key);
            }
            _ => {
                let is_full = !self.model.is_oom;
                self.eye.set_out_of_memory(is_full)?;
                self.model.is_oom = is_full;
            }
        }
        Ok(())
    }

    fn draw_request(&self, rng: &mut Rng, slot: u32, id: LockId) -> Request {
        if rng.percent(5) {
            let list = Membership { node_count: 3, quorum: 2, max_ttl_ms: 5000, ..Membership::default() };
            let list = list.with_servers(1..2 + rng.below(2) as u32);
            let entry = MembershipRecord {
                membership: list,
                run_id_prefix: 1,
                first_seen_s: rng.below(9) as u32,
                last_seen_s: rng.below(9) as u32,
            };
            let (request_id, keys) =
                (RequestId { slot, generation: 0, kind: RequestKind::Untracked }, Keys::one(":quorlock:nodes"));
            return Request {
                request_id,
                command: if rng.percent(30) { Command::ReadRecords } else { Command::SyncMembership(Box::new(entry)) },
                keys,
                id,
                tokens: None,
                queue_action: QueueAction::None,
                unless_marked: None,
            };
        }
        if rng.percent(5) {
            let command = Command::Mark(draw_mark(rng).incarnation);
            let (request_id, keys) =
                (RequestId { slot, generation: 0, kind: RequestKind::Untracked }, Keys::one(MARK_KEY));
            return Request {
                request_id,
                command,
                keys,
                id,
                tokens: None,
                queue_action: QueueAction::None,
                unless_marked: None,
            };
        }
        let ttl_ms = rng.between(1, 3000);
        let command = match rng.below(22) {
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
            18..21 => {
                Command::Enqueue { waiter: draw_waiter(rng), waited_us: rng.below(3) * 1000, shared: rng.percent(30) }
            }
            21 => Command::NotifyNext {
                waiter: rng.percent(50).then(|| draw_waiter(rng)),
                evict_unresponsive: rng.percent(50),
            },
            _ => Command::GetHolder,
        };
        // If memory is full, a script for several keys depends on what it has written for the first ones.
        let is_single = self.model.is_oom
            && matches!(command, Command::RecordTokens { .. } | Command::Repair { .. } | Command::RaiseFence);
        let keys = match rng.below(4) {
            0 if !is_single => {
                Keys::many(KEYS[..rng.between(2, 3) as usize].iter().map(|key| Box::from(*key)).collect())
            }
            _ => Keys::one(rng.pick(&KEYS)),
        };
        let is_fenced = match &command {
            Command::Acquire { .. } | Command::Repair { .. } | Command::RaiseFence => rng.percent(60),
            command => matches!(command, Command::RecordTokens { .. }),
        };
        let keys = match command {
            // A call that wants a shared key alone closes the gate.
            Command::Acquire { .. } if !is_fenced && rng.percent(10) => {
                Keys::one(&format!("{}{INTENT_KEY_SUFFIX}", rng.pick(&KEYS)))
            }
            Command::Enqueue { .. } | Command::NotifyNext { .. } => {
                let key = rng.pick(&KEYS);
                Keys::many((0..rng.between(1, 2)).map(|place| place_key(key, place).into()).collect())
            }
            Command::Acquire { .. } | Command::Release if rng.percent(20) => Keys::one(&place_key(rng.pick(&KEYS), 1)),
            _ => keys,
        };
        let tokens = is_fenced.then(|| self.draw_tokens(rng, &keys));
        let may_restore = matches!(command, Command::Repair { .. } | Command::Shared(SharedCommand::Extend { .. }));
        let unless_marked = (may_restore && rng.percent(50)).then(|| Arc::new(draw_mark(rng)));
        Request {
            request_id: RequestId { slot, generation: 0, kind: RequestKind::Untracked },
            command,
            keys,
            id,
            tokens,
            queue_action: QueueAction::None,
            unless_marked,
        }
    }

    /// Draws tokens near each limit: near the fence, and near what the server's clock allows.
    fn draw_tokens(&self, rng: &mut Rng, keys: &Keys) -> TokenRange {
        let now = self.clock.now;
        let fence = keys.iter().map(|key| self.model.fence(key)).max().filter(|fence| *fence > 0).unwrap_or(now);
        let near = rng.below(3);
        TokenRange::starting_at(match rng.below(7) {
            0..3 => fence + near - 1,
            3 => now + near,
            4 => now - MAX_TOKEN_SKEW_US + near - 1,
            5 => now + MAX_TOKEN_SKEW_US + near - 1,
            _ => now + rng.below(4 * MAX_TOKEN_SKEW_US) - 2 * MAX_TOKEN_SKEW_US,
        })
    }

    /// Compares the data of both servers.
    fn compare(&mut self) -> Result<(), String> {
        let now = self.clock.now / 1000;
        for key in KEYS {
            let found = self.eye.read_key(key)?;
            let expected = self.model.locks().get(key).map(told);
            let expected = expected.map(|(value, expiry)| (value, expiry.map_or(-1, |expiry| (expiry - now) as i64)));
            if found != expected {
                return Err(format!("{key} is {found:?}, and simulated {expected:?}"));
            }
            let found = self.eye.read_key(&format!("{key}:quorlock:queue"))?.map(|(_, left)| left);
            let expected = self.model.queue_expiry(key).map(|expiry| (expiry - now) as i64);
            if found != expected {
                return Err(format!("the queue for {key} expires in {found:?}, and simulated {expected:?}"));
            }
            let found = self.eye.read_key(&format!("{key}:quorlock:token"))?;
            let expected =
                self.model.fence_expiry(key).map(|expiry| (self.model.fence(key).to_string(), (expiry - now) as i64));
            if found != expected {
                return Err(format!("the fence of {key} is {found:?}, and simulated {expected:?}"));
            }
        }
        Ok(())
    }
}

fn engine() -> ChannelId {
    ENGINE.get().copied().unwrap_or(ChannelId::new(1))
}

fn empty() -> MemoryServer {
    let mut server = MemoryServer::default();
    server.subscribers.insert(engine());
    server
}

fn place_key(key: &str, place: u64) -> String {
    if place == 0 { key.to_owned() } else { format!("{key}:quorlock:permit:{place}") }
}

fn draw_mark(rng: &mut Rng) -> GrantMark {
    GrantMark { key: MARK_KEY.into(), incarnation: rng.pick(&["first", "second"]).into() }
}

fn draw_waiter(rng: &mut Rng) -> WaiterId {
    let channel = ChannelId::new(engine().bits() + u64::from(rng.percent(25)));
    WaiterId::new(channel, "", 0, rng.below(4) as u32)
}

/// Has some releases call the next one. Releases of one key that share a script call it once, and one after the other call it each time.
fn draw_queue_actions(rng: &mut Rng, batch: &mut [Request]) {
    for index in 0..batch.len() {
        let request = &batch[index];
        let is_alone = |key: &str| batch.iter().filter(|other| other.keys.iter().any(|own| own == key)).count() == 1;
        if request.command.is_release() && rng.percent(70) && request.keys.iter().all(is_alone) {
            batch[index].queue_action = if rng.percent(50) {
                QueueAction::NotifyNext
            } else {
                QueueAction::DequeueAndNotifyNext(draw_waiter(rng))
            };
        }
    }
}

fn told(entry: &StoredKey) -> (String, Option<u64>) {
    let text = match &entry.value {
        StoredValue::Id(id) => id.to_redis_value(None),
        StoredValue::Shared(id) => id.to_redis_value(None) + SHARED_VALUE_SUFFIX,
        StoredValue::Text(text) => text.clone(),
        StoredValue::List => "list".to_owned(),
    };
    (text, entry.expiry)
}

/// Draws a span: none, about a ttl, or so long that fences expire.
fn draw_span(rng: &mut Rng) -> u64 {
    match rng.below(10) {
        0..4 => 0,
        4..7 => rng.below(5_000),
        7 | 8 => rng.below(3_000_000),
        _ if rng.percent(10) => 3_600_000_000 + rng.below(6_000_000),
        _ => rng.below(10_000_000),
    }
}

/// The same reply without the server's words about a fault, whose code must be the same.
fn without_words(reply: &Reply) -> Reply {
    let mut reply = reply.clone();
    if let Reply::Voted { error: Some(fault), .. } | Reply::TokensRejected { error: Some(fault), .. } = &mut reply {
        fault.message = "".into();
    }
    reply
}
