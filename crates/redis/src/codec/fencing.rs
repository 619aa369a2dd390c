//! Encodes and decodes the scripts that record fencing tokens: `acquire_fenced.lua`, `swap.lua`, `record_tokens.lua`
//! and `repair.lua`.
//!
//! One eval serves any number of locks. It gets the key of each lock's fence, which holds the highest token that the
//! node has recorded for it.

use quorlock_core::key_layout::FENCE_SUFFIX;
use quorlock_core::{Command, KeyReply, LOCK_ID_HEX_LEN, TOKEN_RANGE_LEN, TokenRejection};
use redis::{Cmd, Value};

use super::args::{LockValue, RequestKey, SuffixedKey};
use super::command::scope_arg;
use super::script::{ACQUIRE_FENCED, LuaScript, RECORD_TOKENS, REPAIR, SWAP, SendMode};

/// Encodes one eval of `acquire_fenced.lua`.
pub(super) fn encode_acquire(locks: &[RequestKey<'_>], mode: SendMode, process_name: &str) -> Cmd {
    let mut cmd = encode(&ACQUIRE_FENCED, Some(TOKEN_RANGE_LEN - 1), locks, mode, process_name);
    cmd.arg(scope_arg(locks[0].request, mode));
    cmd
}

/// Encodes one eval of `swap.lua`, with or without tokens.
pub(super) fn encode_swap(lock: RequestKey<'_>, mode: SendMode, process_name: &str) -> Cmd {
    let RequestKey { request, key } = lock;
    let Command::Swap { from, ttl_ms } = request.command else { unreachable!("{:?} is no swap", request.command) };
    let value = |id| LockValue { id, process_name, shared: false };

    let mut cmd;
    if request.tokens.is_some() {
        cmd = encode(&SWAP, Some(TOKEN_RANGE_LEN - 1), &[lock], mode, process_name);
    } else {
        cmd = SWAP.eval(mode, 1, key.len() + process_name.len() + 160);
        cmd.arg(key).arg(value(request.id)).arg(ttl_ms);
    }
    cmd.arg(value(from));
    cmd
}

/// Encodes one eval of `record_tokens.lua`.
pub(super) fn encode_record_tokens(locks: &[RequestKey<'_>], mode: SendMode, process_name: &str) -> Cmd {
    encode(&RECORD_TOKENS, Some(TOKEN_RANGE_LEN - 1), locks, mode, process_name)
}

/// Encodes one eval of `repair.lua`. All requests have the same grant mark, or none.
pub(super) fn encode_repair(locks: &[RequestKey<'_>], mode: SendMode, process_name: &str) -> Cmd {
    encode(&REPAIR, None, locks, mode, process_name)
}

/// `range_span` is the last token of a range minus the first, for the scripts that check a proposed range.
fn encode(
    script: &LuaScript,
    range_span: Option<u64>,
    locks: &[RequestKey<'_>],
    mode: SendMode,
    process_name: &str,
) -> Cmd {
    let mark = locks[0].request.unless_marked.as_deref();

    let overhead_per_key = FENCE_SUFFIX.len() + LOCK_ID_HEX_LEN + process_name.len() + 64;
    let capacity = locks.iter().map(|lock| 2 * lock.key.len() + overhead_per_key).sum();
    let mut cmd = script.eval(mode, 2 * locks.len() + usize::from(mark.is_some()), capacity);

    // KEYS
    for &RequestKey { key, .. } in locks {
        cmd.arg(key).arg(SuffixedKey(key, FENCE_SUFFIX));
    }
    if let Some(mark) = mark {
        cmd.arg(&*mark.key);
    }

    // ARGV
    if let Some(range_span) = range_span {
        cmd.arg(range_span);
    }
    for RequestKey { request, .. } in locks {
        let last_token = request.tokens.map_or(0, |tokens| tokens.last);
        let ttl_ms = match request.command {
            Command::Acquire { ttl_ms }
            | Command::Swap { ttl_ms, .. }
            | Command::RecordTokens { ttl_ms }
            | Command::Repair { ttl_ms } => ttl_ms,
            // With a TTL of 0, the repair script neither sets nor extends the key.
            Command::RaiseFence => 0,
            _ => continue,
        };
        cmd.arg(LockValue { id: request.id, process_name, shared: false }).arg(ttl_ms).arg(last_token);
    }
    if let Some(mark) = mark {
        cmd.arg(&*mark.incarnation);
    }
    cmd
}

/// Decodes a script's value for one key. Returns `None` if the command cannot produce that value.
pub(crate) fn decode(command: &Command, value: &Value) -> Option<KeyReply> {
    let rejected = |fence, clock| Some(KeyReply::TokensRejected(TokenRejection { fence, clock }));
    match (command, value) {
        (_, Value::Int(0)) => Some(KeyReply::Refused),
        (_, Value::Int(1)) => Some(KeyReply::Granted),
        (Command::RecordTokens { .. }, Value::Int(-1)) => Some(KeyReply::Revoked),
        (Command::RecordTokens { .. }, fence) => rejected(parse_u64(fence)?, None),
        (Command::Acquire { .. } | Command::Swap { .. }, Value::Array(values)) => match &values[..] {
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
    use crate::codec::coalesce::tests::{BY_HASH, encode_to_args, request};
    use quorlock_core::{Keys, Request, TokenRange};

    const TOKENS: TokenRange = TokenRange { first: 1_750_000_000_000_000, last: 1_750_000_000_000_063 };
    const ACQUIRE: Command = Command::Acquire { ttl_ms: 70 };
    const RECORD: Command = Command::RecordTokens { ttl_ms: 70 };

    #[test]
    fn an_eval_has_each_key_with_its_fence_and_then_the_arguments_of_each_key() {
        let id = "0".repeat(32);
        let last = TOKENS.last.to_string();
        for (command, script) in [(ACQUIRE, &ACQUIRE_FENCED), (RECORD, &RECORD_TOKENS)] {
            let keys = Keys::many(vec!["a".into(), "b".into()]);
            let args = encode_to_args(&[Request { tokens: Some(TOKENS), ..request(command, keys) }], BY_HASH);

            let keys = ["EVALSHA", script.hash(), "4", "a", "a:quorlock:token", "b", "b:quorlock:token", "63"];
            let args_per_key = [&*id, "70", &*last];
            assert_eq!(args, [&keys[..], &args_per_key, &args_per_key, &[""]].concat());
        }
    }

    #[test]
    fn a_repair_has_only_the_arguments_of_its_keys() {
        let args = encode_to_args(&[request(Command::Repair { ttl_ms: 70 }, Keys::one("a"))], BY_HASH);
        assert_eq!(args[2..], ["2", "a", "a:quorlock:token", &"0".repeat(32), "70", "0", ""]);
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
