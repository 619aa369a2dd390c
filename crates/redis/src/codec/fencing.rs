//! Calls of the scripts that record fencing tokens: one call for any number of keys, each with its fence.

use quorlock_core::{Command, KeyReply, LOCK_ID_HEX_LEN, Request, TOKEN_RANGE_LEN, TokenRejection};
use redis::{Cmd, Value};

use super::args::{LockValue, SuffixedKey};
use super::script::{ACQUIRE_FENCED, RECORD_TOKENS, REPAIR, SendMode};

const FENCE: &str = ":quorlock:token";

/// One key of one request.
#[derive(Clone, Copy)]
pub(crate) struct Part<'a> {
    pub(crate) request: &'a Request,
    pub(crate) key: &'a str,
}

/// Every key of every request.
pub(crate) fn parts(group: &[Request]) -> Vec<Part<'_>> {
    group.iter().flat_map(|request| request.keys.iter().map(move |key| Part { request, key })).collect()
}

/// Makes one call for keys of requests of one kind.
pub(crate) fn pack(parts: &[Part<'_>], mode: SendMode, process: &str) -> Option<Cmd> {
    let bytes = parts.iter().map(|part| 2 * part.key.len() + FENCE.len() + LOCK_ID_HEX_LEN + process.len() + 64).sum();
    let script = match parts.first()?.request.command {
        Command::RecordTokens { .. } => &RECORD_TOKENS,
        Command::Repair { .. } | Command::RaiseFence => &REPAIR,
        _ => &ACQUIRE_FENCED,
    };
    let mark = parts.first()?.request.unless_marked.as_deref();
    let mut cmd = script.eval(mode, 2 * parts.len() + usize::from(mark.is_some()), bytes);
    for part in parts {
        cmd.arg(part.key).arg(SuffixedKey(part.key, FENCE));
    }
    if let Some(mark) = mark {
        cmd.arg(&*mark.key);
    }
    cmd.arg(TOKEN_RANGE_LEN - 1);
    for Part { request, .. } in parts {
        let last = request.tokens.map_or(0, |tokens| tokens.last);
        let ttl_ms = match request.command {
            Command::Acquire { ttl_ms } | Command::RecordTokens { ttl_ms } | Command::Repair { ttl_ms } => ttl_ms,
            // With a ttl of 0, the repair script neither sets nor extends the key.
            Command::RaiseFence => 0,
            _ => continue,
        };
        cmd.arg(LockValue { id: request.id, process, shared: false }).arg(ttl_ms).arg(last);
    }
    if let Some(mark) = mark {
        cmd.arg(&*mark.incarnation);
    }
    Some(cmd)
}

/// Reads a script's answer for one key. `None` if it does not fit.
pub(crate) fn read(command: &Command, value: &Value) -> Option<KeyReply> {
    let told = |fence, clock| Some(KeyReply::TokensRejected(TokenRejection { fence, clock }));
    match (command, value) {
        (_, Value::Int(0)) => Some(KeyReply::Refused),
        (_, Value::Int(1)) => Some(KeyReply::Granted),
        (Command::RecordTokens { .. }, Value::Int(-1)) => Some(KeyReply::Revoked),
        (Command::RecordTokens { .. }, fence) => told(number(fence)?, None),
        (Command::Acquire { .. }, Value::Array(values)) => match &values[..] {
            [fence, clock] => told(number(fence)?, Some(number(clock)?)),
            _ => None,
        },
        _ => None,
    }
}

fn number(value: &Value) -> Option<u64> {
    let Value::BulkString(digits) = value else { return None };
    str::from_utf8(digits).ok()?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorlock_core::{Keys, LockId, QueueAction, RequestId, RequestKind, TokenRange};

    const TOKENS: TokenRange = TokenRange { first: 1_750_000_000_000_000, last: 1_750_000_000_000_063 };
    const ACQUIRE: Command = Command::Acquire { ttl_ms: 70 };
    const NUMBER: Command = Command::RecordTokens { ttl_ms: 70 };

    #[test]
    fn a_call_has_each_key_with_its_fence_and_then_the_arguments_of_each_key() {
        let (id, last) = ("0".repeat(32), TOKENS.last.to_string());
        for (command, script) in [(ACQUIRE, &ACQUIRE_FENCED), (NUMBER, &RECORD_TOKENS)] {
            let keys = Keys::many(vec!["a".into(), "b".into()]);
            let request_id = RequestId { slot: 0, generation: 0, kind: RequestKind::Untracked };
            let group = [Request {
                request_id,
                command,
                keys,
                id: LockId::NIL,
                tokens: Some(TOKENS),
                queue_action: QueueAction::None,
                unless_marked: None,
            }];
            let cmd = pack(&parts(&group), SendMode::default(), "").unwrap();
            let text = String::from_utf8(cmd.get_packed_command()).unwrap();
            let words = text.split("\r\n").filter(|word| !word.is_empty() && !word.starts_with(['*', '$']));
            let keys = ["EVALSHA", script.hash(), "4", "a", "a:quorlock:token", "b", "b:quorlock:token", "63"];
            let each = [&*id, "70", &*last];
            assert_eq!(words.collect::<Vec<_>>(), [&keys[..], &each, &each].concat());
        }
    }

    #[test]
    fn an_answer_fits_its_command_or_is_none() {
        let text = |text: &str| Value::BulkString(text.into());
        let both = Value::Array(vec![text("7"), text("1750000000000000")]);
        let told = |clock| Some(KeyReply::TokensRejected(TokenRejection { fence: 7, clock }));
        assert_eq!(read(&ACQUIRE, &both), told(Some(1_750_000_000_000_000)));
        assert_eq!(read(&NUMBER, &text("7")), told(None));
        for wrong in [both, text(""), text("-7"), text("7.5"), Value::Int(2), Value::Nil, Value::Okay] {
            assert_eq!(read(&NUMBER, &wrong), None, "{wrong:?}");
        }
        for wrong in
            [text("7"), Value::Array(vec![text("7")]), Value::Array(vec![text("7"), Value::Int(1)]), Value::Nil]
        {
            assert_eq!(read(&ACQUIRE, &wrong), None, "{wrong:?}");
        }
    }
}
