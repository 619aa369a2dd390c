//! Encodes the commands for locks and remote queues, and decodes the values of a single request into its reply.
//!
//! The header of each script in `scripts/` specifies the keys, arguments and return values that are used here. The
//! `capacity` of a command is only an estimate of its size, which avoids growing the buffer.

use std::sync::Arc;
use std::time::Duration;

use quorlock_core::key_layout::{INTENT_SUFFIX, QUEUE_SUFFIX, SHARED_SUFFIX, TICKET_SUFFIX};
use quorlock_core::{
    ChannelId, Command, KeyReply, KeyState, MEMBERSHIP_TTL, NodeError, NodeErrorKind, NotALockReason, QueueAction,
    QueueStatus, Reply, Request, Scope, SharedCommand, WaiterId, parse_permit_key,
};
use redis::{Cmd, Pipeline, Value};

use super::args::{LockValue, MAX_LOCK_VALUE_LEN, RequestKey, SuffixedKey, WaiterIdArg};
use super::script::{ACQUIRE_KEYS, ENQUEUE, EXTEND, NOTIFY_NEXT, RELEASE, SHARED_LOCK, STORE_TICKET, SendMode};
use super::{fencing, membership};
use crate::error;

/// The id of all zeros, which stands for "no waiter".
const NO_WAITER: WaiterId = WaiterId::new(ChannelId::UNUSED, "", 0, 0);

/// The key of a lock's remote queue. All permits of a semaphore have the same queue.
pub(crate) fn queue_key(key: &str) -> SuffixedKey<'_> {
    SuffixedKey(parse_permit_key(key).0, QUEUE_SUFFIX)
}

/// The queue action that is sent with a request. A request that is resent unbatched after an error goes without its
/// action, because the action may be what the server refused. [`bypasses_intent`] has the one exception.
pub(crate) fn effective_queue_action(request: &Request, mode: SendMode) -> QueueAction {
    if mode.unbatched { QueueAction::None } else { request.queue_action }
}

/// The scope that is sent with a request. After an error, each key is requested by itself.
pub(super) fn effective_scope(request: &Request, mode: SendMode) -> Scope {
    if mode.unbatched { Scope::EachKey } else { request.scope }
}

/// The argument that tells the scripts for exclusive keys to take all keys or none.
pub(super) fn scope_arg(request: &Request, mode: SendMode) -> Option<&'static str> {
    (effective_scope(request, mode) == Scope::AllOrNone).then_some("all")
}

/// Appends the commands of a request that has no [`Operation`](super::coalesce::Operation).
pub(super) fn encode(request: &Request, mode: SendMode, process_name: &str, pipeline: &mut Pipeline) {
    match request.command {
        Command::Acquire { ttl_ms } => {
            let value = LockValue { id: request.id, process_name, shared: false };
            for key in request.keys.iter() {
                let mut cmd = Cmd::with_capacity(6, key.len() + process_name.len() + 64);
                cmd.arg("SET").arg(key).arg(value).arg("NX").arg("PX").arg(ttl_ms);
                pipeline.add_command(cmd);
            }
        }
        Command::Mark(ref incarnation) => {
            for key in request.keys.iter() {
                pipeline.cmd("SET").arg(key).arg(&**incarnation).arg("PX").arg(MEMBERSHIP_TTL.as_millis() as u64);
            }
        }
        Command::GetHolder => {
            for key in request.keys.iter() {
                // `GETRANGE` bounds the reply in case the key holds a large value that is no lock.
                pipeline.cmd("GETRANGE").arg(key).arg(0).arg(MAX_LOCK_VALUE_LEN - 1).cmd("PTTL").arg(key);
            }
        }
        Command::Enqueue { waiter, waited_us, shared } => {
            pipeline.add_command(encode_enqueue(request, waiter, waited_us, shared, mode));
        }
        Command::NotifyNext { .. } => {
            pipeline.add_command(encode_notify_next(&[request], mode));
        }
        Command::SyncMembership(_) | Command::ReadRecords => membership::encode(request, pipeline),
        _ => unreachable!("{:?} is encoded by its operation", request.command),
    }
}

/// Encodes one eval of `acquire_keys.lua`.
pub(super) fn encode_acquire_keys(requests: &[Request], mode: SendMode, process_name: &str) -> Cmd {
    let keys = || requests.iter().flat_map(|request| request.keys.iter());
    let capacity = keys().map(str::len).sum::<usize>() + requests.len() * (process_name.len() + 64) + 64;
    let mut cmd = ACQUIRE_KEYS.eval(mode, keys().count(), capacity);

    // KEYS
    for key in keys() {
        cmd.arg(key);
    }

    // ARGV
    for request in requests {
        let Command::Acquire { ttl_ms } = request.command else {
            unreachable!("{:?} acquires no keys", request.command)
        };
        cmd.arg(request.keys.len()).arg(LockValue { id: request.id, process_name, shared: false }).arg(ttl_ms);
        cmd.arg(scope_arg(request, mode).unwrap_or_default());
    }
    cmd
}

/// Encodes one eval of `shared_lock.lua` that acquires all keys of a request, or none.
pub(super) fn encode_acquire_all_shared(request: &Request, mode: SendMode, process_name: &str) -> Cmd {
    let Command::Shared(SharedCommand::Acquire { ttl_ms }) = request.command else {
        unreachable!("{:?} acquires no shared keys", request.command)
    };
    debug_assert!(request.queue_action.is_none(), "a call that does not wait bypasses no intent lock");
    let capacity = request.keys.iter().map(|key| 3 * key.len() + 32).sum::<usize>() + process_name.len() + 128;
    let mut cmd = SHARED_LOCK.eval(mode, 3 * request.keys.len(), capacity);

    for key in request.keys.iter() {
        cmd.arg(key).arg(SuffixedKey(key, SHARED_SUFFIX)).arg(SuffixedKey(key, INTENT_SUFFIX));
    }
    cmd.arg("acquire_all").arg(1).arg(LockValue { id: request.id, process_name, shared: true }).arg(ttl_ms);
    cmd
}

/// Encodes one eval of `extend.lua`. The direction is `extend` or `shorten`.
pub(super) fn encode_ttl_change(direction: &str, locks: &[RequestKey<'_>], mode: SendMode, process_name: &str) -> Cmd {
    let capacity: usize = locks.iter().map(|lock| lock.key.len() + process_name.len() + 48).sum();
    let mut cmd = EXTEND.eval(mode, locks.len(), capacity + 80);

    // KEYS
    for lock in locks {
        cmd.arg(lock.key);
    }

    // ARGV
    cmd.arg(direction);
    for RequestKey { request, .. } in locks {
        if let Command::Extend { ttl_ms } | Command::Shorten { ttl_ms } = request.command {
            cmd.arg(LockValue { id: request.id, process_name, shared: false }).arg(ttl_ms);
        }
    }
    cmd
}

/// Encodes one eval of `store_ticket.lua`.
pub(super) fn encode_store_ticket(lock: RequestKey<'_>, mode: SendMode, process_name: &str) -> Cmd {
    let RequestKey { request, key } = lock;
    let (from, ttl_ms) = match request.command {
        Command::Swap { from, ttl_ms } => (from, ttl_ms),
        Command::ReturnTicket { from } => (from, 0),
        _ => unreachable!("{:?} stores no ticket", request.command),
    };
    let value = |id| LockValue { id, process_name, shared: false };

    let mut cmd = STORE_TICKET.eval(mode, 2, 2 * key.len() + process_name.len() + 180);
    cmd.arg(key).arg(SuffixedKey(key, TICKET_SUFFIX)).arg(value(request.id)).arg(ttl_ms).arg(value(from));
    cmd
}

/// Encodes one eval of `release.lua`. Either all of the releases notify waiters, or none does.
pub(super) fn encode_release(locks: &[RequestKey<'_>], mode: SendMode, process_name: &str) -> Cmd {
    let has_queues = effective_queue_action(locks[0].request, mode).may_notify();
    let capacity: usize = locks.iter().map(|lock| 2 * lock.key.len() + process_name.len() + 48).sum();
    let mut cmd = RELEASE.eval(mode, if has_queues { 2 * locks.len() } else { locks.len() }, capacity + 128);

    // KEYS
    for lock in locks {
        cmd.arg(lock.key);
    }
    if has_queues {
        for lock in locks {
            cmd.arg(queue_key(lock.key));
        }
    }

    // ARGV. Indexes are counted from 1, as in Lua.
    cmd.arg(locks.len());
    for keys in locks.chunk_by(|lock, next| std::ptr::eq(lock.request, next.request)) {
        cmd.arg(LockValue { id: keys[0].request.id, process_name, shared: false });
        for _ in &keys[1..] {
            cmd.arg("");
        }
    }
    for (index, lock) in (1..).zip(locks) {
        if let Some(waiter) = effective_queue_action(lock.request, mode).waiter_to_dequeue() {
            cmd.arg(index).arg(WaiterIdArg(waiter));
        }
    }
    cmd
}

/// Encodes one eval of `enqueue.lua`. The request's keys are one lock, or the permits of one semaphore.
fn encode_enqueue(request: &Request, waiter: WaiterId, waited_us: u64, shared: bool, mode: SendMode) -> Cmd {
    let capacity = request.keys.iter().map(|key| 3 * key.len()).sum::<usize>() + 192;
    let mut cmd = ENQUEUE.eval(mode, 2 + request.keys.len(), capacity);

    // A request has at least one key.
    let first_key = request.keys.iter().next().unwrap_or_default();
    cmd.arg(queue_key(first_key)).arg(SuffixedKey(parse_permit_key(first_key).0, INTENT_SUFFIX));
    for key in request.keys.iter() {
        cmd.arg(key);
    }

    cmd.arg(WaiterIdArg(waiter)).arg(waited_us).arg(u8::from(shared));
    cmd
}

/// Encodes one eval of `notify_next.lua`. The keys of each request are one lock, or the permits of one semaphore.
pub(super) fn encode_notify_next(requests: &[&Request], mode: SendMode) -> Cmd {
    let keys = || requests.iter().flat_map(|request| request.keys.iter());
    let capacity = keys().map(|key| 2 * key.len()).sum::<usize>() + 96 * (1 + requests.len());
    let mut cmd = NOTIFY_NEXT.eval(mode, requests.len() + keys().count(), capacity);

    // KEYS. A request has at least one key.
    for request in requests {
        cmd.arg(queue_key(request.keys.iter().next().unwrap_or_default()));
        for key in request.keys.iter() {
            cmd.arg(key);
        }
    }

    // ARGV
    for request in requests {
        let Command::NotifyNext { waiter, evict_unresponsive } = request.command else { continue };
        cmd.arg(request.keys.len());
        match waiter {
            None | Some(NO_WAITER) => cmd.arg(""),
            Some(waiter) => cmd.arg(WaiterIdArg(waiter)),
        };
        cmd.arg(u8::from(evict_unresponsive));
    }
    cmd
}

/// Encodes one eval of `shared_lock.lua`. All holders have the same key, and the same kind of queue action.
pub(super) fn encode_shared(
    command: SharedCommand,
    holders: &[RequestKey<'_>],
    mode: SendMode,
    process_name: &str,
) -> Cmd {
    let RequestKey { request: first, key } = holders[0];
    let action = effective_queue_action(first, mode);
    let mark = first.unless_marked.as_deref();
    debug_assert!(mark.is_none() || holders.len() == 1, "with a grant mark, the script serves only one holder");

    let (operation, third_key) = match command {
        SharedCommand::Acquire { .. } if bypasses_intent(holders[0], mode) => ("acquire", None),
        SharedCommand::Acquire { .. } => ("acquire", Some(SuffixedKey(key, INTENT_SUFFIX))),
        SharedCommand::Extend { .. } => ("extend", mark.map(|mark| SuffixedKey(&mark.key, ""))),
        SharedCommand::Release => ("release", action.may_notify().then(|| queue_key(key))),
    };
    let capacity = 3 * key.len() + holders.len() * (process_name.len() + 128) + 128;
    let mut cmd = SHARED_LOCK.eval(mode, 2 + usize::from(third_key.is_some()), capacity);

    // KEYS. An option that is `None` adds no argument.
    cmd.arg(key).arg(SuffixedKey(key, SHARED_SUFFIX)).arg(third_key);

    // ARGV
    cmd.arg(operation).arg(holders.len());
    for holder in holders {
        cmd.arg(LockValue { id: holder.request.id, process_name, shared: true });
    }
    if let SharedCommand::Acquire { ttl_ms } | SharedCommand::Extend { ttl_ms } = command {
        cmd.arg(ttl_ms).arg(mark.map(|mark| &*mark.incarnation));
    }
    for holder in holders {
        cmd.arg(effective_queue_action(holder.request, mode).waiter_to_dequeue().map(WaiterIdArg));
    }
    cmd
}

/// Whether a shared acquire ignores the intent lock of one key.
///
/// A request for several keys keeps its bypass when it is resent, because the error may concern only one of them. If
/// the others were refused instead, their queues would offer them again at once, and the call would never sleep.
fn bypasses_intent(RequestKey { request, key }: RequestKey<'_>, mode: SendMode) -> bool {
    let has_several_keys = request.keys.single().is_none();
    let action = if has_several_keys { request.queue_action } else { effective_queue_action(request, mode) };
    action.bypasses_intent(&request.keys, key)
}

/// Decodes the values of the commands from [`encode`]. A value that the command cannot produce becomes an error, and
/// never a vote.
pub(super) fn decode(request: &Request, values: &[Value]) -> Reply {
    if request.command == Command::GetHolder {
        return Reply::Holders(values.chunks(2).take(request.keys.len()).map(decode_key_state).collect());
    }
    if values.is_empty() {
        return Reply::from_error(unexpected_value_error(&request.command));
    }
    if let (Command::Enqueue { .. }, [Value::Array(status)]) = (&request.command, values) {
        return decode_queue_status(request.keys.len(), status)
            .map_or_else(|| Reply::from_error(unexpected_value_error(&request.command)), Reply::Enqueued);
    }
    if let (Command::NotifyNext { .. }, [Value::Array(replies)]) = (&request.command, values)
        && let [reply] = &replies[..]
    {
        return std::iter::once(decode_key_reply(request, reply)).collect();
    }

    values.iter().map(|value| decode_key_reply(request, value)).collect()
}

/// Decodes the vote on one key of a request.
pub(super) fn decode_key_reply(request: &Request, value: &Value) -> KeyReply {
    let reply = match (&request.command, value) {
        (_, Value::ServerError(error)) => Some(KeyReply::Error(error::from_server(error))),
        (_, Value::Int(-2)) if request.unless_marked.is_some() => Some(KeyReply::Superseded),
        (_, Value::Int(-3)) if request.scope != Scope::EachKey => Some(KeyReply::Skipped),
        (Command::Shared(SharedCommand::Acquire { .. }), Value::Int(-4)) => Some(KeyReply::BehindWriter),
        (Command::Acquire { .. }, Value::Int(result @ 0..=1)) if request.scope != Scope::EachKey => {
            Some(if *result == 1 { KeyReply::Granted } else { KeyReply::Refused })
        }
        (Command::Repair { .. } | Command::RaiseFence | Command::Swap { .. }, Value::Int(1)) => Some(KeyReply::Granted),
        (Command::Repair { .. } | Command::RaiseFence | Command::Swap { .. }, Value::Int(0)) => Some(KeyReply::Refused),
        (Command::ReturnTicket { .. }, Value::Int(1)) => Some(KeyReply::Granted),
        (Command::ReturnTicket { .. }, Value::Int(0)) => Some(KeyReply::Refused),
        (command, value) if request.tokens.is_some() => fencing::decode(command, value),
        (Command::Acquire { .. } | Command::Mark(_), Value::Okay) => Some(KeyReply::Granted),
        (Command::Acquire { .. }, Value::Nil) => Some(KeyReply::Refused),
        (
            Command::Extend { .. } | Command::Shorten { .. } | Command::Release | Command::NotifyNext { .. },
            Value::Int(result @ 0..=1),
        ) => Some(if *result == 1 { KeyReply::Granted } else { KeyReply::Refused }),
        (command, Value::BulkString(waiter))
            if !request.queue_action.is_none() || matches!(command, Command::NotifyNext { .. }) =>
        {
            str::from_utf8(waiter).ok().and_then(WaiterId::parse).map(KeyReply::Notified)
        }
        (Command::Shorten { .. } | Command::Shared(SharedCommand::Release), Value::Int(-1)) => Some(KeyReply::Refused),
        (Command::Extend { .. } | Command::Shared(_), Value::Int(-1)) => Some(KeyReply::Revoked),
        (Command::Shared(_), Value::Int(1)) | (Command::Shared(SharedCommand::Acquire { .. }), Value::Int(2)) => {
            Some(KeyReply::Granted)
        }
        // 2 means that the holder was added. For an extension, the node had therefore lost it in the meantime.
        (Command::Shared(SharedCommand::Extend { .. }), Value::Int(2)) | (Command::Shared(_), Value::Int(0)) => {
            Some(KeyReply::Refused)
        }
        _ => None,
    };

    reply.unwrap_or_else(|| KeyReply::Error(unexpected_value_error(&request.command)))
}

/// Decodes the array from `enqueue.lua`. Returns `None` if it is malformed, or names a permit that does not exist.
fn decode_queue_status(permit_count: usize, status: &[Value]) -> Option<QueueStatus> {
    let [Value::Int(ahead), Value::Int(remaining_ms), Value::Int(will_notify), free_permits @ ..] = status else {
        return None;
    };
    let decode_permit = |value: &Value| {
        let Value::Int(permit) = value else { return None };
        usize::try_from(*permit).ok().filter(|permit| *permit < permit_count)
    };

    Some(QueueStatus {
        ahead: u32::try_from(*ahead).ok()?,
        free_permits: free_permits.iter().map(decode_permit).collect::<Option<_>>()?,
        remaining: u64::try_from(*remaining_ms).map_or(Duration::MAX, Duration::from_millis),
        will_notify: *will_notify == 1,
    })
}

/// Decodes the values of `GETRANGE` and `PTTL` for one key. `PTTL` is -2 for a missing key, and -1 without an expiry.
fn decode_key_state(values: &[Value]) -> KeyState {
    match values {
        [Value::ServerError(error), _] if error.code() == "WRONGTYPE" => KeyState::NotALock(NotALockReason::WrongType),
        [Value::ServerError(error), _] | [_, Value::ServerError(error)] => KeyState::Error(error::from_server(error)),
        [_, Value::Int(-2)] => KeyState::Free,
        [Value::BulkString(_), Value::Int(-1)] => KeyState::NotALock(NotALockReason::NoExpiry),
        [Value::BulkString(value), Value::Int(remaining_ms @ 0..)] => KeyState::Held {
            value: String::from_utf8_lossy(value).into(),
            remaining: Duration::from_millis(remaining_ms.unsigned_abs()),
        },
        _ => KeyState::Error(unexpected_value_error(&Command::GetHolder)),
    }
}

fn unexpected_value_error(command: &Command) -> NodeError {
    // Users see this message, and the id of a waiter or a ticket would mean nothing to them.
    let command = match command {
        Command::Enqueue { waited_us, shared, .. } => format!("Enqueue {{ waited_us: {waited_us}, shared: {shared} }}"),
        Command::NotifyNext { evict_unresponsive, .. } => {
            format!("NotifyNext {{ evict_unresponsive: {evict_unresponsive} }}")
        }
        Command::Swap { ttl_ms, .. } => format!("Swap {{ ttl_ms: {ttl_ms} }}"),
        Command::ReturnTicket { .. } => "ReturnTicket".to_owned(),
        _ => format!("{command:?}"),
    };

    let message: Arc<str> = format!("the server gave an answer that does not fit the request ({command})").into();
    NodeError::new(NodeErrorKind::Protocol, message)
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use super::*;

    #[test]
    fn reading_a_holder_recognises_keys_that_are_not_locks() {
        let bulk = Value::BulkString(b"id".to_vec());
        let held = KeyState::Held { value: "id".into(), remaining: Duration::from_millis(7) };
        assert_eq!(decode_key_state(&[bulk.clone(), Value::Int(7)]), held);
        assert_eq!(decode_key_state(&[Value::BulkString(vec![]), Value::Int(-2)]), KeyState::Free);
        assert_matches!(decode_key_state(&[Value::Okay, Value::Okay]), KeyState::Error(_));
        assert_matches!(decode_key_state(&[]), KeyState::Error(_));
        assert_eq!(decode_key_state(&[bulk, Value::Int(-1)]), KeyState::NotALock(NotALockReason::NoExpiry));
    }
}
