//! Detects a proxy that transparently spreads keys over several servers, as Envoy does.
//!
//! Such a proxy routes a script by its first key. Our scripts handle many keys at once, so they would read and write
//! the other keys on the wrong server, where those keys exclude nobody. A cluster refuses such a script, but a proxy
//! may not. So if a server behaves like a proxy, the handshake reads the `run_id` through several different keys, and
//! fails if the results differ.

use quorlock_core::{NodeError, NodeErrorKind};
use redis::{Pipeline, Value};

use crate::handshake::{HELLO_REPLY_INDEX, probe_key};
use crate::options::Options;

/// With two servers, the chance that this many keys all land on the same server is 1 in 32,768.
const PROBE_COUNT: usize = 16;
const RUN_ID_SCRIPT: &str = "return redis.call('INFO', 'server'):match('run_id:%w+')";

/// Returns the probes to send, unless the replies to `HELLO` and `CLIENT ID` are those of an ordinary server.
pub(super) fn probe_commands(options: &Options, handshake_replies: &[Value]) -> Option<Pipeline> {
    let hello = handshake_replies.get(HELLO_REPLY_INDEX);
    let client_id = handshake_replies.last();
    if matches!((hello, client_id), (Some(Value::Map(_)), Some(Value::Int(_)))) {
        return None;
    }

    let mut pipeline = Pipeline::new();
    for index in 0..PROBE_COUNT {
        pipeline.cmd("EVAL").arg(RUN_ID_SCRIPT).arg(1).arg(probe_key(options, index));
    }
    Some(pipeline)
}

/// Fails if the probes have reached different servers. Probes that were refused are ignored.
pub(super) fn check_single_server(options: &Options, probe_replies: &[Value]) -> Result<(), NodeError> {
    let mut run_ids = probe_replies.iter().filter(|reply| matches!(reply, Value::BulkString(_)));
    let first = run_ids.next();
    if run_ids.all(|run_id| Some(run_id) == first) {
        return Ok(());
    }

    let advice = match options.hash_tag {
        None => "give keyPrefix a hash tag, as in keyPrefix: '{locks}:'",
        Some(_) => "have the proxy respect hash tags",
    };
    let message = format!(
        "a proxy spreads the keys over several servers, but all locks must be on one: name one of those servers, or \
         {advice}"
    );
    Err(NodeError::new(NodeErrorKind::Protocol, message))
}
