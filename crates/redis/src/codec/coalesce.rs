//! Coalesces adjacent requests into one eval, and chooses how each group of requests is encoded.
//!
//! Starting a script costs the server more than the script's work for one key. Under load, a batch has long runs of
//! releases, extensions or arrays of keys, so serving each run with one `EVALSHA` saves much of that cost.
//!
//! A *group* is either a single request, or a run of requests that one eval serves. It is decoded as a whole, and
//! resent as a whole if necessary.

use quorlock_core::{Command, Request, Scope, SharedCommand};
use redis::Pipeline;

use super::args::RequestKey;
use super::script::SendMode;
use super::{command, fencing};

/// A script blocks all other clients of the server. With this many keys, it does so for some microseconds.
const MAX_KEYS_PER_EVAL: usize = 64;

/// How many of a batch's requests, and of the server's values, belong to one group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct GroupSize {
    pub(crate) requests: usize,
    pub(crate) values: usize,
}

/// An operation whose script takes a list of [`RequestKey`]s, and returns an array with a vote on each.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Operation {
    AcquireKeys,
    AcquireAllShared,
    AcquireFenced,
    Swap,
    StoreTicket,
    RecordTokens,
    Repair,
    Extend,
    Shorten,
    Release,
    NotifyNext,
    Shared(SharedCommand),
}

impl Operation {
    /// Returns `None` if the request has commands of its own, and is never coalesced.
    pub(super) fn of(request: &Request, mode: SendMode) -> Option<Self> {
        let has_scope = command::effective_scope(request, mode) != Scope::EachKey;

        match request.command {
            Command::Acquire { .. } if request.tokens.is_some() => Some(Self::AcquireFenced),
            Command::Acquire { .. } if has_scope => Some(Self::AcquireKeys),
            Command::Shared(_) if has_scope => Some(Self::AcquireAllShared),
            Command::Swap { .. } if !request.id.is_ticket() => Some(Self::Swap),
            Command::Swap { .. } | Command::ReturnTicket { .. } => Some(Self::StoreTicket),
            Command::RecordTokens { .. } => Some(Self::RecordTokens),
            Command::Repair { .. } | Command::RaiseFence => Some(Self::Repair),
            Command::Extend { .. } => Some(Self::Extend),
            Command::Shorten { .. } => Some(Self::Shorten),
            Command::Release => Some(Self::Release),
            // All permits of a semaphore have one reply together.
            Command::NotifyNext { .. } if request.keys.len() == 1 => Some(Self::NotifyNext),
            Command::Shared(command) => Some(Self::Shared(command)),
            Command::Acquire { .. }
            | Command::Mark(_)
            | Command::GetHolder
            | Command::Enqueue { .. }
            | Command::NotifyNext { .. }
            | Command::SyncMembership(_)
            | Command::ReadRecords => None,
        }
    }

    /// How many of the group's keys each eval serves, which is either all of them or one.
    pub(super) fn keys_per_eval(self, group: &[Request], mode: SendMode) -> usize {
        match self {
            _ if mode.unbatched => 1,
            // `shared_lock.lua` serves many holders, but only one key.
            Self::Shared(_) => group.len(),
            _ => group.iter().map(|request| request.keys.len()).sum(),
        }
    }

    /// Whether the script returns a single 1 in place of an array of 1s, which costs the server less.
    pub(super) fn abbreviates_grants(self) -> bool {
        matches!(self, Self::AcquireKeys | Self::Extend | Self::Shorten | Self::Release)
    }
}

/// Returns the commands for a batch of requests, and the size of each group. `process_name` becomes part of each
/// [`LockValue`](super::args::LockValue).
pub(crate) fn encode_batch(requests: &[Request], mode: SendMode, process_name: &str) -> (Pipeline, Vec<GroupSize>) {
    let mut pipeline = Pipeline::with_capacity(requests.len());
    let mut sizes = Vec::with_capacity(requests.len());

    for group in coalesce(requests, mode) {
        let earlier_commands = pipeline.len();
        encode_group(group, mode, process_name, &mut pipeline);
        sizes.push(GroupSize { requests: group.len(), values: pipeline.len() - earlier_commands });
    }
    (pipeline, sizes)
}

/// Splits requests into groups. Only adjacent requests are coalesced, so the server sees them in their original order.
fn coalesce(requests: &[Request], mode: SendMode) -> impl Iterator<Item = &[Request]> {
    let mut remaining = requests;
    std::iter::from_fn(move || {
        let first = remaining.first()?;
        let mut total_keys = 0;
        let fits = |request: &&Request| {
            total_keys += request.keys.len();
            total_keys <= MAX_KEYS_PER_EVAL && can_coalesce(first, request, mode)
        };
        let group_len = if mode.unbatched { 1 } else { remaining.iter().take_while(fits).count().max(1) };

        let (group, rest) = remaining.split_at(group_len);
        remaining = rest;
        Some(group)
    })
}

/// Whether one eval can serve both requests.
fn can_coalesce(first: &Request, other: &Request, mode: SendMode) -> bool {
    let Some(operation) = Operation::of(first, mode) else { return false };
    let is_alike = Operation::of(other, mode) == Some(operation)
        && first.unless_marked == other.unless_marked
        && first.queue_action.is_none() == other.queue_action.is_none();

    match operation {
        // With a grant mark, `shared_lock.lua` serves only one holder.
        Operation::Shared(_) => {
            is_alike && first.keys == other.keys && first.keys.single().is_some() && first.unless_marked.is_none()
        }
        // These scripts serve only one lock.
        Operation::AcquireAllShared | Operation::Swap | Operation::StoreTicket => false,
        Operation::AcquireFenced => is_alike && [first.scope, other.scope] == [Scope::EachKey; 2],
        _ => is_alike,
    }
}

/// Appends the commands for one group to the pipeline.
fn encode_group(group: &[Request], mode: SendMode, process_name: &str, pipeline: &mut Pipeline) {
    let Some(operation) = Operation::of(&group[0], mode) else {
        return command::encode(&group[0], mode, process_name, pipeline);
    };

    let keys: Vec<_> =
        group.iter().flat_map(|request| request.keys.iter().map(move |key| RequestKey { request, key })).collect();
    for keys in keys.chunks(operation.keys_per_eval(group, mode)) {
        pipeline.add_command(match operation {
            Operation::AcquireKeys => command::encode_acquire_keys(group, mode, process_name),
            Operation::AcquireAllShared => command::encode_acquire_all_shared(&group[0], mode, process_name),
            Operation::AcquireFenced => fencing::encode_acquire(keys, mode, process_name),
            Operation::Swap => fencing::encode_swap(keys[0], mode, process_name),
            Operation::StoreTicket => command::encode_store_ticket(keys[0], mode, process_name),
            Operation::RecordTokens => fencing::encode_record_tokens(keys, mode, process_name),
            Operation::Repair => fencing::encode_repair(keys, mode, process_name),
            Operation::Extend => command::encode_ttl_change("extend", keys, mode, process_name),
            Operation::Shorten => command::encode_ttl_change("shorten", keys, mode, process_name),
            Operation::Release => command::encode_release(keys, mode, process_name),
            Operation::NotifyNext => {
                command::encode_notify_next(&keys.iter().map(|key| key.request).collect::<Vec<_>>(), mode)
            }
            Operation::Shared(shared) => command::encode_shared(shared, keys, mode, process_name),
        });
    }
}

#[cfg(test)]
pub(super) mod tests {
    use super::super::script::{self, RELEASE};
    use super::*;
    use quorlock_core::{ChannelId, GrantMark, KeyMask, Keys, LockId, QueueAction, RequestId, RequestKind, WaiterId};

    pub(crate) fn request(command: Command, keys: Keys) -> Request {
        Request {
            request_id: RequestId { slot: 0, generation: 0, kind: RequestKind::Untracked },
            command,
            keys,
            id: LockId::NIL,
            tokens: None,
            queue_action: QueueAction::None,
            scope: Scope::EachKey,
            unless_marked: None,
        }
    }

    pub(crate) const BY_HASH: SendMode = SendMode { send_source: false, unbatched: false, is_resend: false };
    pub(crate) const WAITER: WaiterId = WaiterId::new(ChannelId::new(1), "", 0, 2);
    pub(crate) const ACQUIRE: Command = Command::Acquire { ttl_ms: 5000 };
    pub(crate) const EXTEND: Command = Command::Extend { ttl_ms: 5000 };

    fn encode_to_text(group: &[Request], mode: SendMode) -> String {
        let (pipeline, _) = encode_batch(group, mode, "");
        String::from_utf8(pipeline.get_packed_pipeline()).unwrap()
    }

    fn value_count(requests: &[Request], mode: SendMode) -> usize {
        encode_batch(requests, mode, "").1.iter().map(|size| size.values).sum()
    }

    pub(crate) fn encode_to_args(group: &[Request], mode: SendMode) -> Vec<String> {
        let text = encode_to_text(group, mode);
        text.split("\r\n").filter(|line| !line.starts_with(['*', '$'])).map(str::to_owned).collect()
    }

    #[test]
    fn an_acquire_is_a_plain_set() {
        let text = encode_to_text(&[request(ACQUIRE, Keys::one("k"))], BY_HASH);
        let id = "0".repeat(32);
        assert_eq!(
            text,
            format!("*6\r\n$3\r\nSET\r\n$1\r\nk\r\n$32\r\n{id}\r\n$2\r\nNX\r\n$2\r\nPX\r\n$4\r\n5000\r\n")
        );
    }

    #[test]
    fn a_script_is_sent_as_its_hash_or_as_its_source() {
        let release = [request(Command::Release, Keys::one("k"))];
        assert!(encode_to_text(&release, BY_HASH).contains(RELEASE.hash()));
        let source = SendMode { send_source: true, ..BY_HASH };
        assert!(encode_to_text(&release, source).contains(RELEASE.source));
    }

    #[test]
    fn two_keys_share_an_eval_unless_they_are_resent_unbatched() {
        let pair = [request(Command::Release, Keys::many(vec!["k".into(), "l".into()]))];
        assert_eq!(value_count(&pair, BY_HASH), 1);
        assert_eq!(value_count(&pair, SendMode { unbatched: true, ..BY_HASH }), 2);
    }

    #[test]
    fn one_eval_notifies_the_heads_of_several_locks_but_a_semaphore_has_its_own() {
        let notify = |waiter, keys| request(Command::NotifyNext { waiter, evict_unresponsive: false }, keys);
        let permits = Keys::many(vec!["c".into(), "c:quorlock:permit:1".into()]);
        let requests = [notify(Some(WAITER), Keys::one("a")), notify(None, Keys::one("b")), notify(None, permits)];
        assert_eq!(value_count(&requests, BY_HASH), 2);

        let args =
            ["4", "a:quorlock:queue", "a", "b:quorlock:queue", "b", "1", &WAITER.to_string(), "0", "1", "", "0", ""];
        assert_eq!(encode_to_args(&requests[..2], BY_HASH)[2..], args);
    }

    #[test]
    fn a_plain_acquire_has_a_value_for_each_key() {
        let keys = Keys::many(vec!["a".into(), "b".into(), "c".into()]);
        assert_eq!(value_count(&[request(ACQUIRE, keys)], BY_HASH), 3);
    }

    #[test]
    fn arrays_of_keys_share_an_eval_and_keep_their_own_scope() {
        let array =
            |scope, keys: [&str; 2]| Request { scope, ..request(ACQUIRE, Keys::many(keys.map(Into::into).into())) };
        let group = [array(Scope::AllOrNone, ["a", "b"]), array(Scope::UpToRefusal, ["b", "c"])];
        let id = "0".repeat(32);

        let args = ["4", "a", "b", "b", "c", "2", &id, "5000", "all", "2", &id, "5000", "", ""];
        assert_eq!(encode_to_args(&group, BY_HASH)[2..], args);
        assert_eq!(value_count(&group, SendMode { unbatched: true, ..BY_HASH }), 4);
    }

    #[test]
    fn a_release_names_the_value_of_an_array_once() {
        let group =
            [Keys::many(vec!["a".into(), "b".into()]), Keys::one("c")].map(|keys| request(Command::Release, keys));
        let id = "0".repeat(32);
        assert_eq!(encode_to_args(&group, BY_HASH)[2..], ["3", "a", "b", "c", "3", &id, "", &id, ""]);
    }

    #[test]
    fn adjacent_requests_of_the_same_kind_are_coalesced_and_keep_their_order() {
        const RELEASE: Command = Command::Release;
        let kinds = [ACQUIRE, ACQUIRE, RELEASE, RELEASE, RELEASE, ACQUIRE, RELEASE, RELEASE, EXTEND, EXTEND, EXTEND];
        let requests = kinds.map(|command| request(command, Keys::one("k")));

        let lengths = |mode| coalesce(&requests, mode).map(<[Request]>::len).collect::<Vec<_>>();
        assert_eq!(lengths(BY_HASH), [1, 1, 3, 1, 2, 3]);
        assert_eq!(lengths(SendMode { unbatched: true, ..BY_HASH }), [1; 11]);
    }

    #[test]
    fn shared_requests_for_the_same_key_are_coalesced() {
        const ACQUIRE_SHARED: Command = Command::Shared(SharedCommand::Acquire { ttl_ms: 5000 });
        const RELEASE_SHARED: Command = Command::Shared(SharedCommand::Release);
        let pair = request(ACQUIRE_SHARED, Keys::many(vec!["k".into(), "l".into()]));
        let one = |command, key| request(command, Keys::one(key));
        let requests = [
            one(ACQUIRE_SHARED, "k"),
            one(ACQUIRE_SHARED, "k"),
            one(ACQUIRE_SHARED, "l"),
            one(RELEASE_SHARED, "l"),
            pair.clone(),
            pair,
        ];
        let lengths: Vec<_> = coalesce(&requests, BY_HASH).map(<[Request]>::len).collect();
        assert_eq!(lengths, [2, 1, 1, 1, 1]);
        assert_eq!([&requests[..2], &requests[4..5]].map(|group| value_count(group, BY_HASH)), [1, 2]);

        let args = encode_to_args(&requests[..2], BY_HASH);
        let id = format!("{} shared", "0".repeat(32));
        let keys = ["k", "k:quorlock:shared", "k:quorlock:intent"];
        assert_eq!(args[2..], ["3", keys[0], keys[1], keys[2], "acquire", "2", &id, &id, "5000", ""]);
    }

    #[test]
    fn a_shared_request_names_only_the_keys_and_waiters_that_it_needs() {
        let id = format!("{} shared", "0".repeat(32));
        let shared = |command| request(Command::Shared(command), Keys::one("k"));
        let holders = "k:quorlock:shared";

        let queue_action = QueueAction::BypassIntent(KeyMask::FIRST);
        let bypass = Request { queue_action, ..shared(SharedCommand::Acquire { ttl_ms: 70 }) };
        assert_eq!(encode_to_args(&[bypass], BY_HASH)[2..], ["2", "k", holders, "acquire", "1", &id, "70", ""]);

        let unless_marked = Some(GrantMark { key: "mark".into(), incarnation: "run".into() }.into());
        let repair = Request { unless_marked, ..shared(SharedCommand::Extend { ttl_ms: 70 }) };
        let args = ["3", "k", holders, "mark", "extend", "1", &id, "70", "run", ""];
        assert_eq!(encode_to_args(&[repair], BY_HASH)[2..], args);

        let releases = [QueueAction::NotifyNext, QueueAction::DequeueAndNotifyNext(WAITER)]
            .map(|queue_action| Request { queue_action, ..shared(SharedCommand::Release) });
        let args = ["3", "k", holders, "k:quorlock:queue", "release", "2", &id, &id, &WAITER.to_string(), ""];
        assert_eq!(encode_to_args(&releases, BY_HASH)[2..], args);
    }

    #[test]
    fn a_shared_acquire_names_the_intent_lock_of_each_key_that_it_may_not_bypass() {
        let keys = Keys::many(["a", "b", "c"].map(Into::into).into());
        let acquire = Request {
            queue_action: QueueAction::BypassIntent(KeyMask::from_bits(0b010)),
            ..request(Command::Shared(SharedCommand::Acquire { ttl_ms: 70 }), keys)
        };

        for mode in [BY_HASH, SendMode { unbatched: true, ..BY_HASH }] {
            let mut args = encode_to_args(std::slice::from_ref(&acquire), mode);
            args.retain(|arg| arg.ends_with(":intent"));
            assert_eq!(args, ["a:quorlock:intent", "c:quorlock:intent"], "{mode:?}");
        }
    }

    #[test]
    fn an_eval_serves_a_limited_number_of_keys_and_at_least_one_request() {
        let many = |count: usize| Keys::many((0..count).map(|key| key.to_string().into()).collect());
        let requests = [40, 30, 64, 1].map(|count| request(Command::Release, many(count)));
        let lengths: Vec<_> = coalesce(&requests, BY_HASH).map(<[Request]>::len).collect();
        assert_eq!(lengths, [1, 1, 1, 1]);

        let small = vec![request(Command::Release, Keys::one("k")); MAX_KEYS_PER_EVAL + 1];
        let lengths: Vec<_> = coalesce(&small, BY_HASH).map(<[Request]>::len).collect();
        assert_eq!(lengths, [MAX_KEYS_PER_EVAL, 1]);
    }

    #[test]
    fn a_release_names_the_queue_and_the_waiter_of_its_holder() {
        let id = "0".repeat(32);
        let permit = "a:quorlock:permit:1";
        let release = |queue_action, key| Request { queue_action, ..request(Command::Release, Keys::one(key)) };
        let group = [
            release(QueueAction::NotifyNext, permit),
            release(QueueAction::None, "b"),
            release(QueueAction::DequeueAndNotifyNext(WAITER), "c"),
        ];

        let waiter = "00000000000000010000000000000002";
        assert_eq!(encode_to_args(&group[..1], BY_HASH)[2..], ["2", permit, "a:quorlock:queue", "1", &id, ""]);
        assert_eq!(encode_to_args(&group[1..2], BY_HASH)[2..], ["1", "b", "1", &id, ""]);
        assert_eq!(
            encode_to_args(&group[2..], BY_HASH)[2..],
            ["2", "c", "c:quorlock:queue", "1", &id, "1", waiter, ""]
        );

        let lengths: Vec<_> = coalesce(&group, BY_HASH).map(<[Request]>::len).collect();
        assert_eq!(lengths, [1, 1, 1], "a release without a queue is not coalesced with the others");

        let with_queues = [group[0].clone(), release(QueueAction::NotifyNext, "b"), group[2].clone()];
        let keys = ["6", permit, "b", "c", "a:quorlock:queue", "b:quorlock:queue", "c:quorlock:queue"];
        let arguments = ["3", &id, &id, &id, "3", waiter, ""];
        assert_eq!(encode_to_args(&with_queues, BY_HASH)[2..], [&keys[..], &arguments].concat());

        let unbatched = SendMode { unbatched: true, ..BY_HASH };
        assert_eq!(
            encode_to_args(&group[2..], unbatched)[2..],
            ["1", "c", "1", &id, ""],
            "the server has refused the queue"
        );
    }

    #[test]
    fn a_coalesced_extension_has_all_keys_and_then_the_value_and_ttl_of_each() {
        let pair = Keys::many(vec!["b".into(), "c".into()]);
        let group = [request(EXTEND, Keys::one("a")), request(Command::Extend { ttl_ms: 70 }, pair)];
        assert_eq!(value_count(&group, BY_HASH), 1);
        let args = encode_to_args(&group, BY_HASH);
        let id = "0".repeat(32);
        assert_eq!(args[..2], ["EVALSHA", script::EXTEND.hash()]);
        assert_eq!(args[2..], ["3", "a", "b", "c", "extend", &id, "5000", &id, "70", &id, "70", ""]);
    }

    #[test]
    fn a_shortening_is_not_coalesced_with_an_extension() {
        let requests = [EXTEND, Command::Shorten { ttl_ms: 70 }].map(|command| request(command, Keys::one("k")));
        assert_eq!(value_count(&requests, BY_HASH), 2);
        assert_eq!(encode_to_args(&requests[1..], BY_HASH)[2..], ["1", "k", "shorten", &"0".repeat(32), "70", ""]);
    }
}
