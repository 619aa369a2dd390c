//! Groups requests that share a command. Calling a script costs a server more than its work for one key.

use redis::{Cmd, Pipeline};

use super::args::LockValue;
use super::script::{EXTEND_MANY, RELEASE_MANY, SendMode};
use super::{command, fencing, membership};
use quorlock_core::{Command, LOCK_ID_HEX_LEN, Request, SharedCommand};

/// For fewer keys than this, separate calls cost a server less than a shared one.
const MIN_KEYS_TO_COALESCE: usize = 3;
/// A script call serves at most this many keys. The server answers no other client meanwhile, which takes some
/// microseconds.
const MAX_KEYS_PER_EVAL: usize = 64;

/// Splits requests into groups. Each group becomes one command, or one script call, or one call for each key. Only
/// neighbours share a call, so the order of the requests stays.
pub(crate) fn coalesce(requests: &[Request], mode: SendMode) -> impl Iterator<Item = &[Request]> {
    let mut rest = requests;
    std::iter::from_fn(move || {
        let first = rest.first()?;
        let mut keys = 0;
        let fits = |request: &&Request| {
            keys += request.keys.len();
            keys <= MAX_KEYS_PER_EVAL && can_coalesce(first, request)
        };
        let length = if mode.unbatched { 1 } else { rest.iter().take_while(fits).count().max(1) };
        // Requests with calls of their own succeed or fail on their own, so one must not be repeated because another has failed.
        let length = if is_single_eval(&rest[..length], mode) { length } else { 1 };
        let (group, others) = rest.split_at(length);
        rest = others;
        Some(group)
    })
}

fn can_coalesce(one: &Request, other: &Request) -> bool {
    if one.unless_marked != other.unless_marked {
        return false;
    }
    match (&one.command, &other.command) {
        (Command::Acquire { .. }, Command::Acquire { .. }) => one.tokens.is_some() && other.tokens.is_some(),
        (Command::RecordTokens { .. }, Command::RecordTokens { .. })
        | (Command::Repair { .. } | Command::RaiseFence, Command::Repair { .. } | Command::RaiseFence)
        | (Command::Extend { .. }, Command::Extend { .. })
        | (Command::Release, Command::Release) => true,
        (Command::Shared(share), Command::Shared(also)) => {
            let is_same_key = one.keys == other.keys && one.keys.single().is_some();
            // The script that restores a shared lock takes one id.
            is_same_key
                && one.unless_marked.is_none()
                && share == also
                && one.queue_action.is_none() == other.queue_action.is_none()
        }
        _ => false,
    }
}

/// What the requests want of a key that they share.
pub(super) fn share_of(group: &[Request]) -> Option<SharedCommand> {
    match group {
        [Request { command: Command::Shared(share), .. }, ..] => Some(*share),
        _ => None,
    }
}

/// Whether the script answers with a list, also for a single key.
pub(super) fn replies_with_array(group: &[Request]) -> bool {
    is_fenced(group) || share_of(group).is_some()
}

/// Whether the script also gets the fence of each key.
fn is_fenced(group: &[Request]) -> bool {
    let Some(first) = group.first() else { return false };
    first.tokens.is_some() || matches!(first.command, Command::Repair { .. } | Command::RaiseFence)
}

pub(super) fn key_count(group: &[Request]) -> usize {
    group.iter().map(|request| request.keys.len()).sum()
}

/// True if one script call serves all keys of the group.
pub(super) fn is_single_eval(group: &[Request], mode: SendMode) -> bool {
    let scripted = matches!(group, [first, ..] if can_coalesce(first, first));
    scripted && !mode.unbatched && (replies_with_array(group) || key_count(group) >= MIN_KEYS_TO_COALESCE)
}

/// How many values the server sends back for one group.
pub(crate) fn value_count(group: &[Request], mode: SendMode) -> usize {
    match group {
        _ if is_single_eval(group, mode) => 1,
        [Request { command: Command::GetHolder, .. }, ..] => key_count(group) * 2,
        [request, ..] if membership::is_about_records(request) => membership::value_count(request),
        [Request { command: Command::Enqueue { .. } | Command::NotifyNext { .. }, .. }] => 1,
        _ => key_count(group),
    }
}

/// `process` names the holder in the values of locks.
pub(crate) fn pack(group: &[Request], mode: SendMode, process: &str, pipeline: &mut Pipeline) {
    if let [request] = group
        && membership::is_about_records(request)
    {
        membership::pack(request, pipeline);
    } else if let [request @ Request { command: Command::Enqueue { waiter, waited_us, shared }, .. }] = group {
        pipeline.add_command(command::encode_enqueue(request, *waiter, *waited_us, *shared, mode));
    } else if let [request @ Request { command: Command::NotifyNext { waiter, evict_unresponsive }, .. }] = group {
        pipeline.add_command(command::encode_notify_next(request, *waiter, *evict_unresponsive, mode));
    } else if let Some(share) = share_of(group) {
        for key in group[0].keys.iter() {
            pipeline.add_command(command::encode_shared(group, key, share, mode, process));
        }
    } else if is_fenced(group) {
        let parts = fencing::parts(group);
        let size = if is_single_eval(group, mode) { parts.len() } else { 1 };
        for cmd in parts.chunks(size.max(1)).filter_map(|parts| fencing::pack(parts, mode, process)) {
            pipeline.add_command(cmd);
        }
    } else if is_single_eval(group, mode) {
        pipeline.add_command(pack_many(group, mode, process));
    } else {
        group.iter().for_each(|request| command::encode(request, mode, process, pipeline));
    }
}

fn pack_many(group: &[Request], mode: SendMode, process: &str) -> Cmd {
    let parts = || group.iter().flat_map(|request| request.keys.iter().map(move |key| (key, request.queue_action)));
    let queued = || (1..).zip(parts()).filter(|(_, (_, action))| action.may_notify());
    let (locks, queues) = (key_count(group), queued().count());
    let value = LOCK_ID_HEX_LEN + 1 + process.len();
    let bytes = parts()
        .map(|(key, action)| key.len() + value + 8 + if action.may_notify() { key.len() + 32 } else { 0 })
        .sum::<usize>();
    let extends = matches!(group, [Request { command: Command::Extend { .. }, .. }, ..]);
    let script = if extends { &EXTEND_MANY } else { &RELEASE_MANY };
    let mut cmd = script.eval(mode, locks + queues, bytes + 64);
    parts().for_each(|(key, _)| {
        cmd.arg(key);
    });
    queued().for_each(|(_, (key, _))| {
        cmd.arg(command::queue_key(key));
    });
    for request in group {
        request.keys.iter().for_each(|_| {
            cmd.arg(LockValue { id: request.id, process, shared: false });
        });
    }
    for request in group {
        if let Command::Extend { ttl_ms } = request.command {
            request.keys.iter().for_each(|_| {
                cmd.arg(ttl_ms);
            });
        }
    }
    for (lock, (_, action)) in queued() {
        match action.waiter_to_dequeue() {
            Some(waiter) => cmd.arg(format!("{lock} {waiter}")),
            None => cmd.arg(lock),
        };
    }
    if queues > 0 {
        cmd.arg(locks);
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

    pub(crate) const HASH: SendMode = SendMode { send_source: false, unbatched: false, is_resend: false };
    pub(crate) const WAITER: WaiterId = WaiterId::new(ChannelId::new(1), "", 0, 2);
    pub(crate) const ACQUIRE: Command = Command::Acquire { ttl_ms: 5000 };
    pub(crate) const PROLONG: Command = Command::Extend { ttl_ms: 5000 };

    fn packed(group: &[Request], mode: SendMode) -> String {
        let mut pipeline = Pipeline::new();
        pack(group, mode, "", &mut pipeline);
        String::from_utf8(pipeline.get_packed_pipeline()).unwrap()
    }

    fn words(group: &[Request], mode: SendMode) -> Vec<String> {
        let text = packed(group, mode);
        text.split("\r\n").filter(|word| !word.starts_with(['*', '$'])).map(str::to_owned).collect()
    }

    #[test]
    fn an_acquire_is_a_plain_set() {
        let text = packed(&[request(ACQUIRE, Keys::one("k"))], HASH);
        let id = "0".repeat(32);
        assert_eq!(
            text,
            format!("*6\r\n$3\r\nSET\r\n$1\r\nk\r\n$32\r\n{id}\r\n$2\r\nNX\r\n$2\r\nPX\r\n$4\r\n5000\r\n")
        );
    }

    #[test]
    fn a_script_is_called_by_its_hash_or_sent_as_text() {
        let release = [request(Command::Release, Keys::one("k"))];
        assert!(packed(&release, HASH).contains(RELEASE.hash()));
        let source = SendMode { send_source: true, ..HASH };
        assert!(packed(&release, source).contains("redis.call('DEL', KEYS[1])"));
    }

    #[test]
    fn two_keys_get_separate_calls() {
        let group = ["k", "l"].map(|key| request(Command::Release, Keys::one(key)));
        assert_eq!(value_count(&group, HASH), 2);
        assert_eq!(packed(&group, HASH).matches(RELEASE.hash()).count(), 2);
    }

    #[test]
    fn a_plain_acquire_has_a_value_for_each_key() {
        let keys = Keys::many(vec!["a".into(), "b".into(), "c".into()]);
        assert_eq!(value_count(&[request(ACQUIRE, keys)], HASH), 3);
    }

    #[test]
    fn neighbours_of_the_same_kind_share_a_call_and_keep_their_order() {
        const RELEASE: Command = Command::Release;
        let kinds = [ACQUIRE, ACQUIRE, RELEASE, RELEASE, RELEASE, ACQUIRE, RELEASE, RELEASE, PROLONG, PROLONG, PROLONG];
        let requests = kinds.map(|command| request(command, Keys::one("k")));
        let lengths = |mode| coalesce(&requests, mode).map(<[Request]>::len).collect::<Vec<_>>();
        assert_eq!(lengths(HASH), [1, 1, 3, 1, 1, 1, 3]);
        assert_eq!(lengths(SendMode { unbatched: true, ..HASH }), [1; 11]);
    }

    #[test]
    fn requests_that_share_one_key_share_a_call() {
        const JOIN: Command = Command::Shared(SharedCommand::Acquire { ttl_ms: 5000 });
        const LEAVE: Command = Command::Shared(SharedCommand::Release);
        let pair = request(JOIN, Keys::many(vec!["k".into(), "l".into()]));
        let one = |command, key| request(command, Keys::one(key));
        let requests = [one(JOIN, "k"), one(JOIN, "k"), one(JOIN, "l"), one(LEAVE, "l"), pair.clone(), pair];
        let lengths: Vec<_> = coalesce(&requests, HASH).map(<[Request]>::len).collect();
        assert_eq!(lengths, [2, 1, 1, 1, 1]);
        assert_eq!([&requests[..2], &requests[4..5]].map(|group| value_count(group, HASH)), [1, 2]);
        let words = words(&requests[..2], HASH);
        let id = format!("{} shared", "0".repeat(32));
        let keys = ["k", "k:quorlock:shared", "k:quorlock:intent"];
        assert_eq!(words[2..], ["3", keys[0], keys[1], keys[2], "5000", &id, &id, ""]);
    }

    #[test]
    fn a_call_serves_a_limited_number_of_keys_and_at_least_one_request() {
        let many = |count: usize| Keys::many((0..count).map(|key| key.to_string().into()).collect());
        let requests = [40, 30, 64, 1].map(|count| request(Command::Release, many(count)));
        let lengths: Vec<_> = coalesce(&requests, HASH).map(<[Request]>::len).collect();
        assert_eq!(lengths, [1, 1, 1, 1]);
        let small = vec![request(Command::Release, Keys::one("k")); MAX_KEYS_PER_EVAL + 1];
        let lengths: Vec<_> = coalesce(&small, HASH).map(<[Request]>::len).collect();
        assert_eq!(lengths, [MAX_KEYS_PER_EVAL, 1]);
    }

    #[test]
    fn a_release_names_the_queue_and_the_waiter_of_its_holder() {
        let (id, place) = ("0".repeat(32), "a:quorlock:permit:1");
        let release = |queue_action, key| Request { queue_action, ..request(Command::Release, Keys::one(key)) };
        let group = [
            release(QueueAction::NotifyNext, place),
            release(QueueAction::None, "b"),
            release(QueueAction::DequeueAndNotifyNext(WAITER), "c"),
        ];
        let waiter = "00000000000000010000000000000002";
        assert_eq!(words(&group[..1], HASH)[2..], ["2", place, "a:quorlock:queue", &id, ""]);
        assert_eq!(words(&group[1..2], HASH)[2..], ["1", "b", &id, ""]);
        assert_eq!(words(&group[2..], HASH)[2..], ["2", "c", "c:quorlock:queue", &id, waiter, ""]);
        let keys = ["5", place, "b", "c", "a:quorlock:queue", "c:quorlock:queue"];
        let arguments = [&id, &id, &id, "1", &format!("3 {waiter}"), "3", ""];
        assert_eq!(words(&group, HASH)[2..], [&keys[..], &arguments].concat());
        let alone = SendMode { unbatched: true, ..HASH };
        assert_eq!(words(&group[2..], alone)[2..], ["1", "c", &id, ""], "the server has refused the queue");
    }

    #[test]
    fn a_shared_call_has_all_keys_then_all_ids_then_all_ttls() {
        let pair = Keys::many(vec!["b".into(), "c".into()]);
        let group = [request(PROLONG, Keys::one("a")), request(Command::Extend { ttl_ms: 70 }, pair)];
        assert_eq!(value_count(&group, HASH), 1);
        let (words, id) = (words(&group, HASH), "0".repeat(32));
        assert_eq!(words, ["EVALSHA", EXTEND_MANY.hash(), "3", "a", "b", "c", &id, &id, &id, "5000", "70", "70", ""]);
    }
}
