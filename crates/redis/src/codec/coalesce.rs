//! Coalesces adjacent requests into one eval, and chooses how each group of requests is encoded.
//!
//! Starting a script costs the server more than the script's work for one key. Under load, a batch has long runs of
//! releases or extensions, so serving each run with one `EVALSHA` saves much of that cost.
//!
//! A *group* is either a single request, or a run of requests that one eval serves. The grouping depends only on the
//! requests and the [`SendMode`], so the connection need not store it, and computes it again when the values arrive.

use quorlock_core::{Command, LOCK_ID_HEX_LEN, Request, SharedCommand};
use redis::{Cmd, Pipeline};

use super::args::{LockValue, WaiterIdArg};
use super::script::{EXTEND_MANY, RELEASE_MANY, SendMode};
use super::{command, fencing, membership};

/// For fewer keys, one eval per key costs the server less than a script that loops over them.
const MIN_KEYS_TO_COALESCE: usize = 3;
/// A script blocks all other clients of the server. With this many keys, it does so for some microseconds.
const MAX_KEYS_PER_EVAL: usize = 64;

/// Splits requests into groups. Only adjacent requests are coalesced, so the server sees them in their original order.
pub(crate) fn coalesce(requests: &[Request], mode: SendMode) -> impl Iterator<Item = &[Request]> {
    let mut remaining = requests;
    std::iter::from_fn(move || {
        let first = remaining.first()?;
        let mut total_keys = 0;
        let fits = |request: &&Request| {
            total_keys += request.keys.len();
            total_keys <= MAX_KEYS_PER_EVAL && can_coalesce(first, request)
        };
        let run_len = if mode.unbatched { 1 } else { remaining.iter().take_while(fits).count().max(1) };

        // A group is resent as a whole. Requests with separate commands succeed or fail separately, so they must not
        // form a group, or the failure of one would repeat the others.
        let group_len = if is_single_eval(&remaining[..run_len], mode) { run_len } else { 1 };

        let (group, rest) = remaining.split_at(group_len);
        remaining = rest;
        Some(group)
    })
}

/// Whether one eval can serve both requests.
fn can_coalesce(first: &Request, other: &Request) -> bool {
    if first.unless_marked != other.unless_marked {
        return false;
    }

    match (&first.command, &other.command) {
        // An acquire without fencing is a plain `SET`, and needs no script.
        (Command::Acquire { .. }, Command::Acquire { .. }) => first.tokens.is_some() && other.tokens.is_some(),
        (Command::RecordTokens { .. }, Command::RecordTokens { .. })
        | (Command::Repair { .. } | Command::RaiseFence, Command::Repair { .. } | Command::RaiseFence)
        | (Command::Extend { .. }, Command::Extend { .. }) => true,
        (Command::Release, Command::Release) => first.queue_action.may_notify() == other.queue_action.may_notify(),
        (Command::Shared(first_command), Command::Shared(other_command)) => {
            // `shared_lock.lua` serves many holders, but only one key. With a grant mark, it serves only one holder.
            let is_same_key = first.keys == other.keys && first.keys.single().is_some();
            is_same_key
                && first.unless_marked.is_none()
                && first_command == other_command
                && first.queue_action.is_none() == other.queue_action.is_none()
        }
        _ => false,
    }
}

/// The command of all requests in the group, if they are for a shared lock.
pub(super) fn shared_command(group: &[Request]) -> Option<SharedCommand> {
    match group {
        [Request { command: Command::Shared(command), .. }, ..] => Some(*command),
        _ => None,
    }
}

/// Whether the group's script returns an array even for a single key.
pub(super) fn replies_with_array(group: &[Request]) -> bool {
    is_fenced(group) || shared_command(group).is_some()
}

/// Whether the group's script takes the fence of each key. The repair script does so even for a lock without fencing.
fn is_fenced(group: &[Request]) -> bool {
    let Some(first) = group.first() else { return false };
    first.tokens.is_some() || matches!(first.command, Command::Repair { .. } | Command::RaiseFence)
}

pub(super) fn key_count(group: &[Request]) -> usize {
    group.iter().map(|request| request.keys.len()).sum()
}

/// Whether the group is sent as one coalesced eval for all of its keys.
pub(super) fn is_single_eval(group: &[Request], mode: SendMode) -> bool {
    let is_coalescable = matches!(group, [first, ..] if can_coalesce(first, first));
    is_coalescable && !mode.unbatched && (replies_with_array(group) || key_count(group) >= MIN_KEYS_TO_COALESCE)
}

/// The number of values that the server returns for a group, which is the number of commands from [`encode_group`].
pub(crate) fn value_count(group: &[Request], mode: SendMode) -> usize {
    match group {
        _ if is_single_eval(group, mode) => 1,
        [Request { command: Command::GetHolder, .. }, ..] => key_count(group) * 2,
        [request, ..] if membership::is_membership_request(request) => membership::value_count(request),
        [Request { command: Command::Enqueue { .. } | Command::NotifyNext { .. }, .. }] => 1,
        _ => key_count(group),
    }
}

/// Appends the commands for one group to the pipeline. `process_name` becomes part of each [`LockValue`].
pub(crate) fn encode_group(group: &[Request], mode: SendMode, process_name: &str, pipeline: &mut Pipeline) {
    if let [request] = group
        && membership::is_membership_request(request)
    {
        membership::encode(request, pipeline);
    } else if let [request @ Request { command: Command::Enqueue { waiter, waited_us, shared }, .. }] = group {
        pipeline.add_command(command::encode_enqueue(request, *waiter, *waited_us, *shared, mode));
    } else if let [request @ Request { command: Command::NotifyNext { waiter, evict_unresponsive }, .. }] = group {
        pipeline.add_command(command::encode_notify_next(request, *waiter, *evict_unresponsive, mode));
    } else if let Some(shared) = shared_command(group) {
        for key in group[0].keys.iter() {
            pipeline.add_command(command::encode_shared(group, key, shared, mode, process_name));
        }
    } else if is_fenced(group) {
        let keys = fencing::flatten_keys(group);
        let keys_per_eval = if is_single_eval(group, mode) { keys.len() } else { 1 };
        for cmd in keys.chunks(keys_per_eval.max(1)).filter_map(|keys| fencing::encode(keys, mode, process_name)) {
            pipeline.add_command(cmd);
        }
    } else if is_single_eval(group, mode) {
        let encode_many = if group[0].command == Command::Release { encode_release_many } else { encode_extend_many };
        pipeline.add_command(encode_many(group, mode, process_name));
    } else {
        for request in group {
            command::encode(request, mode, process_name, pipeline);
        }
    }
}

/// Each key of the group, with the request that it belongs to.
fn locks(group: &[Request]) -> impl Iterator<Item = (&str, &Request)> {
    group.iter().flat_map(|request| request.keys.iter().map(move |key| (key, request)))
}

/// Encodes a group of extensions as one eval of `extend_many.lua`.
fn encode_extend_many(group: &[Request], mode: SendMode, process_name: &str) -> Cmd {
    let capacity: usize = locks(group).map(|(key, _)| key.len() + LOCK_ID_HEX_LEN + process_name.len() + 16).sum();
    let mut cmd = EXTEND_MANY.eval(mode, key_count(group), capacity + 64);

    // KEYS
    for (key, _) in locks(group) {
        cmd.arg(key);
    }

    // ARGV
    for (_, request) in locks(group) {
        cmd.arg(LockValue { id: request.id, process_name, shared: false });
    }
    for (_, request) in locks(group) {
        if let Command::Extend { ttl_ms } = request.command {
            cmd.arg(ttl_ms);
        }
    }
    cmd
}

/// Encodes a group of releases as one eval of `release_many.lua`. Either all of them notify waiters, or none does.
fn encode_release_many(group: &[Request], mode: SendMode, process_name: &str) -> Cmd {
    let lock_count = key_count(group);
    let has_queues = group[0].queue_action.may_notify();
    let capacity: usize = locks(group).map(|(key, _)| 2 * key.len() + LOCK_ID_HEX_LEN + process_name.len() + 16).sum();
    let mut cmd = RELEASE_MANY.eval(mode, if has_queues { 2 * lock_count } else { lock_count }, capacity + 64);

    // KEYS
    for (key, _) in locks(group) {
        cmd.arg(key);
    }
    if has_queues {
        for (key, _) in locks(group) {
            cmd.arg(command::queue_key(key));
        }
    }

    // ARGV. Indexes are counted from 1, as in Lua.
    cmd.arg(lock_count);
    for (_, request) in locks(group) {
        cmd.arg(LockValue { id: request.id, process_name, shared: false });
    }
    for (index, (_, request)) in (1..).zip(locks(group)) {
        if let Some(waiter) = request.queue_action.waiter_to_dequeue() {
            cmd.arg(index).arg(WaiterIdArg(waiter));
        }
    }
    cmd
}

#[cfg(test)]
pub(super) mod tests {
    use super::super::script::RELEASE;
    use super::*;
    use quorlock_core::{ChannelId, Keys, LockId, QueueAction, RequestId, RequestKind, WaiterId};

    pub(crate) fn request(command: Command, keys: Keys) -> Request {
        Request {
            request_id: RequestId { slot: 0, generation: 0, kind: RequestKind::Untracked },
            command,
            keys,
            id: LockId::NIL,
            tokens: None,
            queue_action: QueueAction::None,
            unless_marked: None,
        }
    }

    pub(crate) const BY_HASH: SendMode = SendMode { send_source: false, unbatched: false, is_resend: false };
    pub(crate) const WAITER: WaiterId = WaiterId::new(ChannelId::new(1), "", 0, 2);
    pub(crate) const ACQUIRE: Command = Command::Acquire { ttl_ms: 5000 };
    pub(crate) const EXTEND: Command = Command::Extend { ttl_ms: 5000 };

    fn encode_to_text(group: &[Request], mode: SendMode) -> String {
        let mut pipeline = Pipeline::new();
        encode_group(group, mode, "", &mut pipeline);
        String::from_utf8(pipeline.get_packed_pipeline()).unwrap()
    }

    fn encode_to_args(group: &[Request], mode: SendMode) -> Vec<String> {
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
        assert!(encode_to_text(&release, source).contains("redis.call('DEL', KEYS[1])"));
    }

    #[test]
    fn two_keys_get_separate_evals() {
        let group = ["k", "l"].map(|key| request(Command::Release, Keys::one(key)));
        assert_eq!(value_count(&group, BY_HASH), 2);
        assert_eq!(encode_to_text(&group, BY_HASH).matches(RELEASE.hash()).count(), 2);
    }

    #[test]
    fn a_plain_acquire_has_a_value_for_each_key() {
        let keys = Keys::many(vec!["a".into(), "b".into(), "c".into()]);
        assert_eq!(value_count(&[request(ACQUIRE, keys)], BY_HASH), 3);
    }

    #[test]
    fn adjacent_requests_of_the_same_kind_are_coalesced_and_keep_their_order() {
        const RELEASE: Command = Command::Release;
        let kinds = [ACQUIRE, ACQUIRE, RELEASE, RELEASE, RELEASE, ACQUIRE, RELEASE, RELEASE, EXTEND, EXTEND, EXTEND];
        let requests = kinds.map(|command| request(command, Keys::one("k")));

        let lengths = |mode| coalesce(&requests, mode).map(<[Request]>::len).collect::<Vec<_>>();
        assert_eq!(lengths(BY_HASH), [1, 1, 3, 1, 1, 1, 3]);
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
        assert_eq!(args[2..], ["3", keys[0], keys[1], keys[2], "5000", &id, &id, ""]);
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
        assert_eq!(encode_to_args(&group[..1], BY_HASH)[2..], ["2", permit, "a:quorlock:queue", &id, ""]);
        assert_eq!(encode_to_args(&group[1..2], BY_HASH)[2..], ["1", "b", &id, ""]);
        assert_eq!(encode_to_args(&group[2..], BY_HASH)[2..], ["2", "c", "c:quorlock:queue", &id, waiter, ""]);

        let lengths: Vec<_> = coalesce(&group, BY_HASH).map(<[Request]>::len).collect();
        assert_eq!(lengths, [1, 1, 1], "a release without a queue is not coalesced with the others");

        let with_queues = [group[0].clone(), release(QueueAction::NotifyNext, "b"), group[2].clone()];
        let keys = ["6", permit, "b", "c", "a:quorlock:queue", "b:quorlock:queue", "c:quorlock:queue"];
        let arguments = ["3", &id, &id, &id, "3", waiter, ""];
        assert_eq!(encode_to_args(&with_queues, BY_HASH)[2..], [&keys[..], &arguments].concat());

        let unbatched = SendMode { unbatched: true, ..BY_HASH };
        assert_eq!(
            encode_to_args(&group[2..], unbatched)[2..],
            ["1", "c", &id, ""],
            "the server has refused the queue"
        );
    }

    #[test]
    fn a_coalesced_extension_has_all_keys_then_all_ids_then_all_ttls() {
        let pair = Keys::many(vec!["b".into(), "c".into()]);
        let group = [request(EXTEND, Keys::one("a")), request(Command::Extend { ttl_ms: 70 }, pair)];
        assert_eq!(value_count(&group, BY_HASH), 1);
        let args = encode_to_args(&group, BY_HASH);
        let id = "0".repeat(32);
        assert_eq!(args, ["EVALSHA", EXTEND_MANY.hash(), "3", "a", "b", "c", &id, &id, &id, "5000", "70", "70", ""]);
    }
}
