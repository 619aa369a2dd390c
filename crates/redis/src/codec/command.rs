//! Turns one request into Redis commands, and the server's values into a reply.

use std::sync::Arc;
use std::time::Duration;

use quorlock_core::{
    ChannelId, Command, INTENT_KEY_SUFFIX, KeyReply, KeyState, MEMBERSHIP_TTL, NodeError, NodeErrorKind,
    NotALockReason, QueueAction, QueueStatus, Reply, Request, SharedCommand, WaiterId, parse_permit_key,
};
use redis::{Cmd, Pipeline, Value};

use super::args::{LockValue, SuffixedKey, VALUE_MAX, WaiterIdArg};
use super::fencing;
use super::script::{ENQUEUE, EXTEND, NOTIFY_NEXT, RELEASE, SHARED_LOCK, SHORTEN, SendMode};
use crate::error;

/// Stands in place of the gate for a call whose turn it is. There never is such a key.
const NO_INTENT_KEY_SUFFIX: &str = ":quorlock:no-intent";
/// The key of the set that has all holders of a shared lock.
const HOLDERS_KEY_SUFFIX: &str = ":quorlock:shared";
/// The id of all zeros, which stands for "no waiter" in the arguments of a script.
const NO_WAITER: WaiterId = WaiterId::new(ChannelId::UNUSED, "", 0, 0);

/// The key of the queue for a lock. All of its places have the same one.
pub(crate) fn queue_key(key: &str) -> SuffixedKey<'_> {
    SuffixedKey(parse_permit_key(key).0, ":quorlock:queue")
}

/// The queue action that is sent with a request. A request that is resent unbatched after an error goes without its
/// action, because the action may be what the server refused.
pub(crate) fn effective_queue_action(request: &Request, mode: SendMode) -> QueueAction {
    if mode.unbatched { QueueAction::None } else { request.queue_action }
}

pub(crate) fn encode(request: &Request, mode: SendMode, process: &str, pipeline: &mut Pipeline) {
    let value = LockValue { id: request.id, process, shared: false };
    for key in request.keys.iter() {
        match request.command {
            // These are packed elsewhere.
            Command::RecordTokens { .. }
            | Command::Repair { .. }
            | Command::RaiseFence
            | Command::SyncMembership(_)
            | Command::ReadRecords
            | Command::Shared(_)
            | Command::Enqueue { .. }
            | Command::NotifyNext { .. } => {}
            Command::Acquire { ttl_ms } => {
                let mut cmd = Cmd::with_capacity(6, key.len() + process.len() + 64);
                cmd.arg("SET").arg(key).arg(value).arg("NX").arg("PX").arg(ttl_ms);
                pipeline.add_command(cmd);
            }
            Command::Mark(ref incarnation) => {
                pipeline.cmd("SET").arg(key).arg(&**incarnation).arg("PX").arg(MEMBERSHIP_TTL.as_millis() as u64);
            }
            Command::Extend { ttl_ms } | Command::Shorten { ttl_ms } => {
                let script = if matches!(request.command, Command::Extend { .. }) { &EXTEND } else { &SHORTEN };
                let mut cmd = script.eval(mode, 1, key.len() + process.len() + 128);
                cmd.arg(key).arg(value).arg(ttl_ms);
                pipeline.add_command(cmd);
            }
            Command::Release => {
                let action = effective_queue_action(request, mode);
                let mut cmd =
                    RELEASE.eval(mode, 1 + usize::from(action.may_notify()), 2 * key.len() + process.len() + 192);
                cmd.arg(key);
                if action.may_notify() {
                    cmd.arg(queue_key(key));
                }
                cmd.arg(value);
                if let Some(waiter) = action.waiter_to_dequeue() {
                    cmd.arg(WaiterIdArg(waiter));
                }
                pipeline.add_command(cmd);
            }
            Command::GetHolder => {
                pipeline.cmd("GETRANGE").arg(key).arg(0).arg(VALUE_MAX - 1).cmd("PTTL").arg(key);
            }
        }
    }
}

/// One call for the places of a lock.
pub(crate) fn encode_enqueue(request: &Request, waiter: WaiterId, waited_us: u64, shared: bool, mode: SendMode) -> Cmd {
    let bytes = request.keys.iter().map(|key| 3 * key.len()).sum::<usize>() + 192;
    let mut cmd = ENQUEUE.eval(mode, 2 + request.keys.len(), bytes);
    // A call has at least one key.
    let key = request.keys.iter().next().unwrap_or_default();
    cmd.arg(queue_key(key)).arg(SuffixedKey(parse_permit_key(key).0, INTENT_KEY_SUFFIX));
    request.keys.iter().for_each(|key| {
        cmd.arg(key);
    });
    cmd.arg(WaiterIdArg(waiter)).arg(waited_us).arg(u8::from(shared));
    cmd
}

/// One call for the places of a lock.
pub(crate) fn encode_notify_next(
    request: &Request,
    waiter: Option<WaiterId>,
    may_be_late: bool,
    mode: SendMode,
) -> Cmd {
    let bytes = request.keys.iter().map(|key| 2 * key.len()).sum::<usize>() + 192;
    let mut cmd = NOTIFY_NEXT.eval(mode, 1 + request.keys.len(), bytes);
    // A call has at least one key.
    cmd.arg(queue_key(request.keys.iter().next().unwrap_or_default()));
    request.keys.iter().for_each(|key| {
        cmd.arg(key);
    });
    match waiter {
        None | Some(NO_WAITER) => cmd.arg(""),
        Some(waiter) => cmd.arg(WaiterIdArg(waiter)),
    };
    cmd.arg(u8::from(may_be_late));
    cmd
}

/// One call for all requests of a group, which want the same of the same key.
pub(crate) fn encode_shared(group: &[Request], key: &str, share: SharedCommand, mode: SendMode, process: &str) -> Cmd {
    let (ttl_ms, joins) = match share {
        SharedCommand::Acquire { ttl_ms } => (ttl_ms, true),
        SharedCommand::Extend { ttl_ms } => (ttl_ms, false),
        SharedCommand::Release => (0, false),
    };
    let calls = group.iter().any(|request| !effective_queue_action(request, mode).is_none());
    let bytes = 3 * key.len() + group.len() * (process.len() + 128) + 128;
    let mark = group.first().and_then(|request| request.unless_marked.as_deref());
    let keys = if mark.is_some() { 4 } else { 2 + usize::from(joins || calls) };
    let mut cmd = SHARED_LOCK.eval(mode, keys, bytes);
    cmd.arg(key).arg(SuffixedKey(key, HOLDERS_KEY_SUFFIX));
    if joins {
        cmd.arg(SuffixedKey(key, if calls { NO_INTENT_KEY_SUFFIX } else { INTENT_KEY_SUFFIX }));
    } else if calls {
        cmd.arg(queue_key(key));
    } else if let Some(mark) = mark {
        cmd.arg(SuffixedKey(key, NO_INTENT_KEY_SUFFIX)).arg(&*mark.key);
    }
    cmd.arg(ttl_ms);
    for request in group {
        cmd.arg(LockValue { id: request.id, process, shared: true });
    }
    for request in group.iter().filter(|_| calls && !joins) {
        cmd.arg(WaiterIdArg(request.queue_action.waiter_to_dequeue().unwrap_or(NO_WAITER)));
    }
    if let Some(mark) = mark {
        cmd.arg(&*mark.incarnation);
    }
    cmd
}

/// Reads the values of one request. A value that does not fit the command never counts as a vote.
pub(crate) fn decode(request: &Request, values: &[Value]) -> Reply {
    if request.command == Command::GetHolder {
        return Reply::Holders(values.chunks(2).take(request.keys.len()).map(decode_key_state).collect());
    }
    if values.is_empty() {
        return Reply::from_error(unexpected(&request.command));
    }
    if let (Command::Enqueue { .. }, [Value::Array(told)]) = (&request.command, values) {
        return decode_queue_status(request.keys.len(), told)
            .map_or_else(|| Reply::from_error(unexpected(&request.command)), Reply::Enqueued);
    }
    values.iter().map(|value| decode_key_reply(request, value)).collect()
}

fn decode_key_reply(request: &Request, value: &Value) -> KeyReply {
    let answer = match (&request.command, value) {
        (_, Value::ServerError(error)) => Some(KeyReply::Error(error::from_server(error))),
        (_, Value::Int(-2)) if request.unless_marked.is_some() => Some(KeyReply::Superseded),
        (Command::Repair { .. } | Command::RaiseFence, Value::Int(1)) => Some(KeyReply::Granted),
        (Command::Repair { .. } | Command::RaiseFence, Value::Int(0)) => Some(KeyReply::Refused),
        (command, value) if request.tokens.is_some() => fencing::read(command, value),
        (Command::Acquire { .. } | Command::Mark(_), Value::Okay) => Some(KeyReply::Granted),
        (Command::Acquire { .. }, Value::Nil) => Some(KeyReply::Refused),
        (
            Command::Extend { .. } | Command::Shorten { .. } | Command::Release | Command::NotifyNext { .. },
            Value::Int(answer @ 0..=1),
        ) => Some(if *answer == 1 { KeyReply::Granted } else { KeyReply::Refused }),
        (command, Value::BulkString(waiter))
            if !request.queue_action.is_none() || matches!(command, Command::NotifyNext { .. }) =>
        {
            str::from_utf8(waiter).ok().and_then(WaiterId::parse).map(KeyReply::Notified)
        }
        (Command::Shared(SharedCommand::Release), Value::Int(-1)) => Some(KeyReply::Refused),
        (Command::Extend { .. } | Command::Shared(_), Value::Int(-1)) => Some(KeyReply::Revoked),
        (Command::Shared(_), Value::Int(1)) | (Command::Shared(SharedCommand::Acquire { .. }), Value::Int(2)) => {
            Some(KeyReply::Granted)
        }
        // The id shares the key now, but has not had it since its last request.
        (Command::Shared(SharedCommand::Extend { .. }), Value::Int(2)) | (Command::Shared(_), Value::Int(0)) => {
            Some(KeyReply::Refused)
        }
        _ => None,
    };
    answer.unwrap_or_else(|| KeyReply::Error(unexpected(&request.command)))
}

/// `None` if the answer does not fit a lock with so many places.
fn decode_queue_status(places: usize, told: &[Value]) -> Option<QueueStatus> {
    let [Value::Int(ahead), Value::Int(free), Value::Int(left)] = told else { return None };
    let free = usize::try_from(*free).ok().filter(|free| *free <= places)?;
    Some(QueueStatus {
        ahead: u32::try_from(*ahead).ok()?,
        free_permit: free.checked_sub(1),
        remaining: u64::try_from(*left).map_or(Duration::MAX, Duration::from_millis),
    })
}

fn decode_key_state(values: &[Value]) -> KeyState {
    match values {
        [Value::ServerError(error), _] if error.code() == "WRONGTYPE" => KeyState::NotALock(NotALockReason::WrongType),
        [Value::ServerError(error), _] | [_, Value::ServerError(error)] => KeyState::Error(error::from_server(error)),
        [_, Value::Int(-2)] => KeyState::Free,
        [Value::BulkString(_), Value::Int(-1)] => KeyState::NotALock(NotALockReason::NoExpiry),
        [Value::BulkString(value), Value::Int(ms @ 0..)] => KeyState::Held {
            value: String::from_utf8_lossy(value).into(),
            remaining: Duration::from_millis(ms.unsigned_abs()),
        },
        _ => KeyState::Error(unexpected(&Command::GetHolder)),
    }
}

fn unexpected(command: &Command) -> NodeError {
    // Users see this message, and a waiter's id would mean nothing to them.
    let command = match command {
        Command::Enqueue { waited_us, shared, .. } => format!("Enqueue {{ waited_us: {waited_us}, shared: {shared} }}"),
        Command::NotifyNext { evict_unresponsive, .. } => {
            format!("NotifyNext {{ evict_unresponsive: {evict_unresponsive} }}")
        }
        _ => format!("{command:?}"),
    };

    let message: Arc<str> = format!("the server gave an answer that does not fit the request ({command})").into();
    NodeError { kind: NodeErrorKind::Protocol, message }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_probe_recognises_keys_that_are_not_locks() {
        let bulk = Value::BulkString(b"id".to_vec());
        let held = KeyState::Held { value: "id".into(), remaining: Duration::from_millis(7) };
        assert_eq!(decode_key_state(&[bulk.clone(), Value::Int(7)]), held);
        assert_eq!(decode_key_state(&[Value::BulkString(vec![]), Value::Int(-2)]), KeyState::Free);
        assert!(matches!(decode_key_state(&[Value::Okay, Value::Okay]), KeyState::Error(_)));
        assert!(matches!(decode_key_state(&[]), KeyState::Error(_)));
        assert_eq!(decode_key_state(&[bulk, Value::Int(-1)]), KeyState::NotALock(NotALockReason::NoExpiry));
    }
}
