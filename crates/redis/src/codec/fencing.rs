//! Encodes and decodes the scripts that record fencing tokens: `acquire_fenced.lua`, `record_tokens.lua` and
//! `repair.lua`.
//!
//! All three have the same layout of keys and arguments. One eval serves any number of locks, and gets the key of each
//! lock's fence, which holds the highest token that the node has recorded for it.

use quorlock_core::{Command, KeyReply, LOCK_ID_HEX_LEN, Request, TOKEN_RANGE_LEN, TokenRejection};
use redis::{Cmd, Value};

use super::args::{LockValue, SuffixedKey};
use super::script::{ACQUIRE_FENCED, RECORD_TOKENS, REPAIR, SendMode};

const FENCE_KEY_SUFFIX: &str = ":quorlock:token";

/// One key of a request.
#[derive(Clone, Copy)]
pub(crate) struct RequestKey<'a> {
    pub(crate) request: &'a Request,
    pub(crate) key: &'a str,
}

/// Lists the keys of all requests in the group, in order.
pub(crate) fn flatten_keys(group: &[Request]) -> Vec<RequestKey<'_>> {
    group.iter().flat_map(|request| request.keys.iter().map(move |key| RequestKey { request, key })).collect()
}

/// Encodes one eval for keys whose requests need the same script and grant mark. Returns `None` if there are no keys.
pub(crate) fn encode(keys: &[RequestKey<'_>], mode: SendMode, process_name: &str) -> Option<Cmd> {
    let first_request = keys.first()?.request;
    let script = match first_request.command {
        Command::RecordTokens { .. } => &RECORD_TOKENS,
        Command::Repair { .. } | Command::RaiseFence => &REPAIR,
        _ => &ACQUIRE_FENCED,
    };
    let mark = first_request.unless_marked.as_deref();

    let overhead_per_key = FENCE_KEY_SUFFIX.len() + LOCK_ID_HEX_LEN + process_name.len() + 64;
    let capacity = keys.iter().map(|RequestKey { key, .. }| 2 * key.len() + overhead_per_key).sum();
    let mut cmd = script.eval(mode, 2 * keys.len() + usize::from(mark.is_some()), capacity);

    // KEYS
    for &RequestKey { key, .. } in keys {
        cmd.arg(key).arg(SuffixedKey(key, FENCE_KEY_SUFFIX));
    }
    if let Some(mark) = mark {
        cmd.arg(&*mark.key);
    }

    // ARGV
    cmd.arg(TOKEN_RANGE_LEN - 1);
    for RequestKey { request, .. } in keys {
        let last_token = request.tokens.map_or(0, |tokens| tokens.last);
        let ttl_ms = match request.command {
            Command::Acquire { ttl_ms } | Command::RecordTokens { ttl_ms } | Command::Repair { ttl_ms } => ttl_ms,
            // With a TTL of 0, the repair script neither sets nor extends the key.
            Command::RaiseFence => 0,
            _ => continue,
        };
        cmd.arg(LockValue { id: request.id, process_name, shared: false }).arg(ttl_ms).arg(last_token);
    }
    if let Some(mark) = mark {
        cmd.arg(&*mark.incarnation);
    }
    Some(cmd)
}

/// Decodes a script's value for one key. Returns `None` if the command cannot produce that value.
pub(crate) fn decode(command: &Command, value: &Value) -> Option<KeyReply> {
    let rejected = |fence, clock| Some(KeyReply::TokensRejected(TokenRejection { fence, clock }));
    match (command, value) {
        (_, Value::Int(0)) => Some(KeyReply::Refused),
        (_, Value::Int(1)) => Some(KeyReply::Granted),
        (Command::RecordTokens { .. }, Value::Int(-1)) => Some(KeyReply::Revoked),
        (Command::RecordTokens { .. }, fence) => rejected(parse_u64(fence)?, None),
        (Command::Acquire { .. }, Value::Array(values)) => match &values[..] {
            [fence, clock] => rejected(parse_u64(fence)?, Some(parse_u64(clock)?)),
            _ => None,
        },
        _ => None,
    }
}

/// Parses a fence or a clock reading, which the scripts return as a string.
fn parse_u64(value: &Value) -> Option<u64> {
    let Value::BulkString(digits) = value else { return None };
    str::from_utf8(digits).ok()?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorlock_core::{Keys, LockId, QueueAction, RequestId, RequestKind, TokenRange};

    const TOKENS: TokenRange = TokenRange { first: 1_750_000_000_000_000, last: 1_750_000_000_000_063 };
    const ACQUIRE: Command = Command::Acquire { ttl_ms: 70 };
    const RECORD: Command = Command::RecordTokens { ttl_ms: 70 };

    #[test]
    fn an_eval_has_each_key_with_its_fence_and_then_the_arguments_of_each_key() {
        let id = "0".repeat(32);
        let last = TOKENS.last.to_string();
        for (command, script) in [(ACQUIRE, &ACQUIRE_FENCED), (RECORD, &RECORD_TOKENS)] {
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

            let cmd = encode(&flatten_keys(&group), SendMode::default(), "").unwrap();
            let text = String::from_utf8(cmd.get_packed_command()).unwrap();
            let args = text.split("\r\n").filter(|line| !line.is_empty() && !line.starts_with(['*', '$']));

            let keys = ["EVALSHA", script.hash(), "4", "a", "a:quorlock:token", "b", "b:quorlock:token", "63"];
            let args_per_key = [&*id, "70", &*last];
            assert_eq!(args.collect::<Vec<_>>(), [&keys[..], &args_per_key, &args_per_key].concat());
        }
    }

    #[test]
    fn a_value_fits_its_command_or_is_none() {
        let text = |text: &str| Value::BulkString(text.into());
        let fence_and_clock = Value::Array(vec![text("7"), text("1750000000000000")]);
        let rejected = |clock| Some(KeyReply::TokensRejected(TokenRejection { fence: 7, clock }));
        assert_eq!(decode(&ACQUIRE, &fence_and_clock), rejected(Some(1_750_000_000_000_000)));
        assert_eq!(decode(&RECORD, &text("7")), rejected(None));

        for invalid in [fence_and_clock, text(""), text("-7"), text("7.5"), Value::Int(2), Value::Nil, Value::Okay] {
            assert_eq!(decode(&RECORD, &invalid), None, "{invalid:?}");
        }

        for invalid in
            [text("7"), Value::Array(vec![text("7")]), Value::Array(vec![text("7"), Value::Int(1)]), Value::Nil]
        {
            assert_eq!(decode(&ACQUIRE, &invalid), None, "{invalid:?}");
        }
    }
}
