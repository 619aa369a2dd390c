//! Recognises a proxy that spreads keys over several servers without telling the client, as Envoy does.
//!
//! Such a proxy sends a script to the server of its first key. Our scripts serve many keys at once, so they would read and write
//! the other keys on the wrong server, where they exclude nobody. A cluster refuses such a script, but a proxy may not. So if a
//! server behaves like a proxy, the handshake asks through several keys for the `run_id` of the server behind each.

use quorlock_core::{NodeError, NodeErrorKind};
use redis::{Pipeline, Value};

use crate::handshake::{HELLO_REPLY_INDEX, probe_key};
use crate::options::Options;

/// With two servers, the chance that this many keys are all on the same one is 1 in 32,768.
const PROBES: usize = 16;
const READ_RUN_ID: &str = "return redis.call('INFO', 'server'):match('run_id:%w+')";

/// The probes, if the answers of the handshake show that `HELLO` or `CLIENT ID` did not reach an ordinary server.
pub(super) fn probes(options: &Options, answers: &[Value]) -> Option<Pipeline> {
    let is_direct =
        matches!((answers.get(HELLO_REPLY_INDEX), answers.last()), (Some(Value::Map(_)), Some(Value::Int(_))));
    if is_direct {
        return None;
    }

    let mut pipeline = Pipeline::new();
    for number in 0..PROBES {
        pipeline.cmd("EVAL").arg(READ_RUN_ID).arg(1).arg(probe_key(options, number));
    }
    Some(pipeline)
}

/// Fails if different servers have answered the probes.
pub(super) fn check(options: &Options, answers: &[Value]) -> Result<(), NodeError> {
    let mut run_ids = answers.iter().filter(|answer| matches!(answer, Value::BulkString(_)));
    let first = run_ids.next();
    if run_ids.all(|other| Some(other) == first) {
        return Ok(());
    }

    let advice = match options.hash_tag {
        None => "give keyPrefix a hash tag, as in keyPrefix: '{locks}:'",
        Some(_) => "have the proxy respect hash tags",
    };
    let message = format!(
        "a proxy spreads the keys over several servers, but all locks must be on one: name one of those servers, or {advice}"
    );
    Err(NodeError::new(NodeErrorKind::Protocol, message))
}
