//! What a server says about itself, which the client asks once for each connection, and what follows from the answers.

use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::Arc;
use std::time::Duration;

use quorlock_core::{NodeError, NodeErrorKind, ServerIdentity};
use redis::{Pipeline, ServerError, Value};

use crate::codec::script::SCRIPTS;
use crate::error;
use crate::options::Options;

const INFO: &str = include_str!("scripts/info.lua");
/// One INFO command for each section, since servers before 7.0 accept only one section.
const SECTIONS: [&str; 3] = ["server", "replication", "memory"];
const NO_RUN_ID_WARNING: &str = "INFO does not tell the server's run_id, so the client does not notice when it restarts: one restart \
    without its data can make two holders";
const NO_HASH_TAG: &str = "the server is one of a cluster, which can keep keys on several servers. To have all locks on one, \
    give keyPrefix a hash tag, as in keyPrefix: '{locks}:'";

/// A key for the scripts of the handshake to name. Nothing is ever stored under it. Some services refuse scripts without a key, and
/// an ACL may allow only keys with the user's prefix.
pub(super) fn probe_key(options: &Options, number: usize) -> String {
    format!("{}:quorlock:probe:{number}", options.key_prefix)
}

/// Adds the questions that follow the login.
pub(super) fn handshake_commands(options: &Options, mut pipeline: Pipeline) -> Pipeline {
    pipeline.cmd("EVAL").arg(INFO).arg(1).arg(probe_key(options, 0));
    for script in SCRIPTS {
        pipeline.cmd("SCRIPT").arg("LOAD").arg(script.source);
    }
    // Without scripts, locks could be acquired but not released. Like the real scripts, this one names several keys, which a
    // sharded server allows only if they are in the same slot.
    pipeline.cmd("EVAL").arg("return 0").arg(2).arg(probe_key(options, 0)).arg(probe_key(options, 1));
    // A Sentinel runs no scripts, and tells here what it is. With RESP3, this connection also brings calls.
    pipeline.cmd("HELLO").arg(3);
    name_connection(options, &mut pipeline);
    pipeline.cmd("CLIENT").arg("ID");
    pipeline
}

/// Where the answer to the second `EVAL` is.
const EVAL_REPLY_INDEX: usize = 1 + SCRIPTS.len();
/// Where the one to `HELLO` is.
pub(super) const HELLO_REPLY_INDEX: usize = EVAL_REPLY_INDEX + 1;

/// What to ask next, if the first answers do not tell the server's `run_id`: the server may refuse INFO in scripts only, or the key
/// that the script names.
pub(super) fn info_fallback_commands(answers: &[Value]) -> Option<Pipeline> {
    let has_run_id = run_id(&text(answers.first()?)).is_some();
    let runs_scripts = match answers.get(EVAL_REPLY_INDEX)? {
        Value::Int(_) => true,
        Value::ServerError(error) => error::is_about_keys(error),
        _ => false,
    };
    if has_run_id || !runs_scripts {
        return None;
    }

    let mut pipeline = Pipeline::new();
    for section in SECTIONS {
        pipeline.cmd("INFO").arg(section);
    }
    Some(pipeline)
}

/// Puts the answers to [`next_questions`] among the first ones.
pub(super) fn merge_info(answers: &mut [Value], sections: &[Value]) {
    let info: String = sections.iter().map(text).collect();
    if let [first, ..] = answers
        && !info.is_empty()
    {
        *first = Value::BulkString(info.into_bytes());
    }
}

/// Gives the connection its names in `CLIENT LIST`. The names are only for people, so the client ignores a refusal:
/// servers before Redis 7.2 do not know `SETINFO`, and an ACL may deny these commands.
pub(super) fn name_connection(options: &Options, pipeline: &mut Pipeline) {
    for (field, value) in [("LIB-NAME", &options.client_name[..]), ("LIB-VER", env!("CARGO_PKG_VERSION"))] {
        pipeline.cmd("CLIENT").arg("SETINFO").arg(field).arg(value);
    }
    pipeline.cmd("CLIENT").arg("SETNAME").arg(&options.client_name);
}

/// What a server that may vote says about itself.
#[derive(Debug, PartialEq, Eq)]
pub struct ServerInfo {
    /// Tells this server from others, as far as the server says so.
    pub identity: ServerIdentity,
    /// Problems that do not keep the server from voting, in words.
    pub warning: Option<String>,
    /// The server's wall clock in microseconds since 1970, if the server tells it.
    pub clock_us: Option<u64>,
}

/// Reads the answers to [`questions`]. Fails if the server must not vote.
pub(super) fn read_server_info(answers: &[Value]) -> Result<ServerInfo, NodeError> {
    for answer in answers {
        // The server cannot vote now, whatever its other answers say.
        if let Value::ServerError(error) = answer
            && matches!(error.code(), "LOADING" | "BUSY" | "MASTERDOWN")
        {
            return Err(error::from_server(error));
        }
    }
    let info = info(answers.first())?;
    if let (Some(Value::ServerError(error)), Some(Value::BulkString(_))) =
        (answers.first(), answers.get(EVAL_REPLY_INDEX))
    {
        // Each answer belongs to the command before. A proxy that sends the PROXY protocol does this.
        let NodeError { message, .. } = error::from_server(error);
        let text = format!("the server got a command that the client has not sent: {message}");
        return Err(NodeError::new(NodeErrorKind::Protocol, text));
    }
    if let Some(role) = field(&info, "role")
        && role != "master"
    {
        let primary = field(&info, "master_host").zip(field(&info, "master_port"));
        let of = primary.map_or_else(String::new, |(host, port)| format!(" of {host}:{port}"));
        return Err(NodeError::new(
            NodeErrorKind::NotMaster,
            format!("the server is a replica{of}: only a primary can vote"),
        ));
    }
    if let Some(Value::ServerError(error)) = answers.get(EVAL_REPLY_INDEX) {
        check_script_error(error)?;
    }
    let refused = |index: usize| matches!(answers.get(index), Some(Value::ServerError(_)));
    let mut warnings = Vec::new();
    let run = run_id(&info);
    if run.is_none() {
        warnings.push(NO_RUN_ID_WARNING.to_owned());
    }
    if (1..EVAL_REPLY_INDEX).any(refused) {
        warnings
            .push("the server refuses SCRIPT LOAD, so the first release and extend send the script's text".to_owned());
    }
    warnings.extend(eviction(&info));
    let warning = (!warnings.is_empty()).then(|| warnings.join("; "));
    let uptime = field(&info, "uptime_in_seconds").and_then(|seconds| seconds.parse().ok());
    let identity = ServerIdentity {
        run_id: run.map(Arc::from),
        promoted_replid: promotion(&info).map(Arc::from),
        uptime: uptime.map(Duration::from_secs),
        connection_id: connection(run, answers.last()),
        is_in_cluster: is_cluster_mode(answers),
    };
    Ok(ServerInfo { identity, warning, clock_us: clock(&info) })
}

/// Fails unless the server has only refused the keys of the probe, and may still run the scripts for locks. An ACL may deny this
/// prefix and allow others on the same connection, and a server whose slot is being migrated still serves the keys that it has.
fn check_script_error(error: &ServerError) -> Result<(), NodeError> {
    let fault = error::from_server(error);
    match error.code() {
        _ if fault.code == NodeErrorKind::KeyDenied => Ok(()),
        "ASK" | "TRYAGAIN" => Ok(()),
        "MOVED" | "CLUSTERDOWN" => Err(fault),
        _ => Err(error::with_address(&"the server refuses EVAL, which locks need", fault)),
    }
}

/// Whether this is a Sentinel's answer to HELLO or INFO.
pub(super) fn is_sentinel(answer: &Value) -> bool {
    has_mode(answer, "sentinel") || field(&text(answer), "redis_mode") == Some("sentinel")
}

/// Fails if the server is sharded, and the key prefix has no hash tag. Redis Enterprise calls itself standalone even if it has
/// shards, so only its refusal of keys in different slots shows them.
pub(super) fn check_mode(options: &Options, answers: &[Value]) -> Result<(), NodeError> {
    let refuses_two_slots =
        matches!(answers.get(EVAL_REPLY_INDEX), Some(Value::ServerError(error)) if error.code() == "CROSSSLOT");
    let is_sharded = is_cluster_mode(answers) || refuses_two_slots;
    if is_sharded && options.hash_tag.is_none() {
        return Err(NodeError::new(NodeErrorKind::Protocol, NO_HASH_TAG));
    }
    Ok(())
}

/// Whether the server says in INFO or HELLO that it is one of a cluster.
pub(super) fn is_cluster_mode(answers: &[Value]) -> bool {
    let info = answers.first().map(text).unwrap_or_default();
    // Valkey can call this field `server_mode`.
    let by_info = ["redis_mode", "server_mode"].into_iter().any(|name| field(&info, name) == Some("cluster"));
    by_info || answers.get(HELLO_REPLY_INDEX).is_some_and(|hello| has_mode(hello, "cluster"))
}

/// Whether this answer to HELLO names the mode.
fn has_mode(hello: &Value, mode: &str) -> bool {
    let is_mode = |name: &Value, value: &Value| text(name) == "mode" && text(value) == mode;
    match hello {
        Value::Map(fields) => fields.iter().any(|(name, value)| is_mode(name, value)),
        Value::Array(fields) => fields.windows(2).any(|pair| is_mode(&pair[0], &pair[1])),
        _ => false,
    }
}

/// The server's `run_id`, unless it is a placeholder. A service that reports `0` for every server would otherwise seem never to
/// restart, and three of its servers would seem to be one.
fn run_id(info: &str) -> Option<&str> {
    field(info, "run_id").filter(|run| run.contains(|digit| digit != '0'))
}

/// A server numbers its connections, and begins again when it restarts.
fn connection(run: Option<&str>, number: Option<&Value>) -> Option<u64> {
    let Some(Value::Int(number)) = number else { return None };
    let mut hasher = DefaultHasher::new();
    (run, number).hash(&mut hasher);
    Some(hasher.finish())
}

/// The server's clock in microseconds since 1970.
fn clock(info: &str) -> Option<u64> {
    field(info, "server_time_usec")?.parse().ok()
}

/// A warning if the server may delete locks.
fn eviction(info: &str) -> Option<String> {
    let policy = field(info, "maxmemory_policy").filter(|policy| *policy != "noeviction")?;
    let text = format!("the server evicts keys when it is full (maxmemory-policy {policy}), so locks may be lost");
    (field(info, "maxmemory") != Some("0")).then_some(text)
}

/// The replication id of a server that was promoted from a replica. Such a server takes a new id, and keeps its old
/// master's as the second one. A new first id alone proves nothing: a master also changes it when its first replica
/// comes, or when it had none for long.
fn promotion(info: &str) -> Option<&str> {
    let second = field(info, "master_replid2")?;
    second.contains(|digit| digit != '0').then(|| field(info, "master_replid")).flatten()
}

/// An answer to INFO. Empty if the server refuses it.
fn text(answer: &Value) -> String {
    match answer {
        Value::BulkString(bytes) => String::from_utf8_lossy(bytes).into_owned(),
        Value::VerbatimString { text, .. } => text.clone(),
        _ => String::new(),
    }
}

/// As [`text`]. Any other answer shows that this is not a Redis server.
fn info(answer: Option<&Value>) -> Result<String, NodeError> {
    match answer {
        Some(answer @ (Value::BulkString(_) | Value::VerbatimString { .. } | Value::ServerError(_))) => {
            Ok(text(answer))
        }
        _ => Err(NodeError::new(NodeErrorKind::Protocol, "the server does not answer INFO as a Redis server does")),
    }
}

fn field<'a>(info: &'a str, name: &str) -> Option<&'a str> {
    info.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(':')).map(str::trim)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::options::Address;

    fn bulk(text: &str) -> Value {
        Value::BulkString(text.as_bytes().to_vec())
    }

    #[test]
    fn reads_identity_and_role() {
        let answers = [bulk("\nrun_id:abc\nuptime_in_seconds:7\nrole:master")];
        let identity = ServerIdentity {
            run_id: Some("abc".into()),
            uptime: Some(Duration::from_secs(7)),
            ..ServerIdentity::default()
        };
        assert_eq!(read_server_info(&answers), Ok(ServerInfo { identity, warning: None, clock_us: None }));
    }

    #[test]
    fn each_connection_to_any_run_of_a_server_differs() {
        let connection = |run: &str, number: Value| {
            let answers = [bulk(&format!("run_id:{run}\r\n")), number];
            read_server_info(&answers).unwrap().identity.connection_id
        };
        let first = connection("abc", Value::Int(7));
        assert!(first.is_some());
        assert_eq!(first, connection("abc", Value::Int(7)));
        assert_ne!(first, connection("abc", Value::Int(8)));
        assert_ne!(first, connection("abd", Value::Int(7)));
        let refused = redis::parse_redis_value(b"-NOPERM no\r\n").unwrap();
        assert_eq!(connection("abc", refused), None, "the server works all the same");
    }

    #[test]
    fn reads_the_clock_if_the_server_tells_it() {
        let clock = |info: &str| read_server_info(&[bulk(info)]).unwrap().clock_us;
        assert_eq!(clock("server_time_usec:1795912463858736\r\n"), Some(1_795_912_463_858_736));
        assert_eq!(clock("server_time_usec:soon\r\n"), None);
        assert_eq!(clock("server_time_usec:-1\r\n"), None);
    }

    #[test]
    fn only_a_master_that_was_a_replica_has_a_promotion() {
        let promotion = |first: &str, second: &str| {
            let text = format!("role:master\r\nmaster_replid:{first}\r\nmaster_replid2:{second}\r\n");
            read_server_info(&[bulk(&text)]).unwrap().identity.promoted_replid
        };
        assert_eq!(promotion("4dd6", &"0".repeat(40)), None);
        assert_eq!(promotion("d4a8", "5b55").as_deref(), Some("d4a8"));
        assert_eq!(promotion("d4a8", ""), None);
        let info = read_server_info(&[bulk("run_id:abc\r\nrole:master\r\n")]).unwrap();
        assert_eq!(info.identity.promoted_replid, None, "a server that does not say");
    }

    #[test]
    fn a_server_of_a_cluster_is_refused_if_the_key_prefix_has_no_hash_tag() {
        let mut options = Options::new(Address::Tcp { hosts: Vec::new() });
        for mode in ["redis_mode", "server_mode"] {
            options.hash_tag = None;
            let answers = |value: &str| [bulk(&format!("{mode}:{value}\r\n"))];
            let fault = check_mode(&options, &answers("cluster")).unwrap_err();
            assert!(fault.message.contains("keyPrefix: '{locks}:'"), "{}", fault.message);
            assert_eq!(check_mode(&options, &answers("standalone")), Ok(()));
            options.hash_tag = Some("locks".into());
            assert_eq!(check_mode(&options, &answers("cluster")), Ok(()));
        }
    }

    #[test]
    fn a_placeholder_is_no_run_id() {
        for info in ["run_id:0\r\n", "run_id:\r\n"] {
            assert_eq!(read_server_info(&[bulk(info)]).unwrap().identity.run_id, None);
        }
    }

    #[test]
    fn a_refusal_of_the_probe_keys_is_no_refusal_of_scripts() {
        let refusing = |line: &str| {
            let mut answers = vec![bulk(""); EVAL_REPLY_INDEX];
            answers.push(redis::parse_redis_value(format!("-{line}\r\n").as_bytes()).unwrap());
            answers
        };
        for line in ["NOPERM No permissions to access a key", "ASK 1236 10.0.0.1:6379"] {
            assert!(read_server_info(&refusing(line)).is_ok(), "{line}");
            assert!(info_fallback_commands(&refusing(line)).is_some(), "{line}");
        }
        assert_eq!(read_server_info(&refusing("MOVED 1236 10.0.0.1:6379")).unwrap_err().code, NodeErrorKind::NotMaster);

        let options = Options::new(Address::Tcp { hosts: Vec::new() });
        assert_eq!(&*check_mode(&options, &refusing("CROSSSLOT Keys in request")).unwrap_err().message, NO_HASH_TAG);
    }

    #[test]
    fn a_server_that_evicts_keys_gives_a_warning() {
        let warning = |memory: &str| read_server_info(&[bulk(&format!("run_id:abc\n{memory}"))]).unwrap().warning;
        let text = warning("maxmemory:1000000\r\nmaxmemory_policy:allkeys-lru\r\n").unwrap();
        assert!(text.contains("allkeys-lru"), "{text}");
        assert_eq!(warning("maxmemory:1000000\r\nmaxmemory_policy:noeviction\r\n"), None);
        assert_eq!(warning("maxmemory:0\r\nmaxmemory_policy:allkeys-lru\r\n"), None);
    }

    #[test]
    fn a_server_without_scripts_does_not_vote() {
        let refused =
            redis::parse_redis_value(b"-ERR unknown command 'EVAL', with args beginning with: 'return 0' \r\n")
                .unwrap();
        let mut answers = vec![bulk(""); EVAL_REPLY_INDEX];
        answers.push(refused);
        let fault = read_server_info(&answers).unwrap_err();
        assert_eq!(&*fault.message, "the server refuses EVAL, which locks need: ERR unknown command 'EVAL'");
    }

    #[test]
    fn a_server_whose_answers_belong_to_other_commands_does_not_vote() {
        let unknown = redis::parse_redis_value(b"-ERR unknown command 'PROXY'\r\n").unwrap();
        let mut answers = vec![bulk(""); EVAL_REPLY_INDEX + 1];
        answers[0] = unknown;
        let fault = read_server_info(&answers).unwrap_err();
        assert_eq!(fault.code, NodeErrorKind::Protocol);
        assert!(fault.message.ends_with("not sent: ERR unknown command 'PROXY'"), "{}", fault.message);
        answers[EVAL_REPLY_INDEX] = Value::Int(0);
        assert!(read_server_info(&answers).is_ok(), "the server only refuses INFO");
    }

    #[test]
    fn a_replica_does_not_vote() {
        let fault = read_server_info(&[bulk("run_id:abc\r\nrole:slave\r\n")]).unwrap_err();
        assert_eq!(fault.code, NodeErrorKind::NotMaster);
    }

    #[test]
    fn a_server_that_refuses_info_votes_with_a_warning() {
        let refused = || match redis::parse_redis_value(b"-NOPERM no\r\n") {
            Ok(value) => value,
            Err(error) => panic!("{error}"),
        };
        let info = read_server_info(&[refused(), refused()]).unwrap();
        assert_eq!((info.identity, info.clock_us), (ServerIdentity::default(), None));
        let warning = info.warning.unwrap();
        assert!(warning.contains("INFO") && warning.contains("SCRIPT LOAD"), "{warning}");
    }

    #[test]
    fn a_server_that_refuses_info_only_in_scripts_is_asked_once_more() {
        let refused = redis::parse_redis_value(b"-ERR This Redis command is not allowed from script\r\n").unwrap();
        let mut answers = vec![Value::Int(0); EVAL_REPLY_INDEX + 1];
        answers[0] = refused.clone();
        assert_eq!(info_fallback_commands(&answers).unwrap().len(), SECTIONS.len());
        merge_info(&mut answers, &[refused.clone(), refused.clone()]);
        assert_eq!(answers[0], refused);
        merge_info(
            &mut answers,
            &[bulk("# Server\r\nrun_id:abc\r\n"), bulk("# Replication\r\nrole:slave\r\n"), refused],
        );
        assert_eq!(read_server_info(&answers).unwrap_err().code, NodeErrorKind::NotMaster);
        assert!(info_fallback_commands(&answers).is_none());
    }

    #[test]
    fn a_server_that_loads_its_data_does_not_vote_yet() {
        let loading = redis::parse_redis_value(b"-LOADING Redis is loading the dataset in memory\r\n").unwrap();
        let fault = read_server_info(&[bulk("run_id:abc\r\n"), loading]).unwrap_err();
        assert_eq!(fault.code, NodeErrorKind::Loading);
    }

    #[test]
    fn a_server_that_says_ok_to_everything_is_refused() {
        for answers in [&[Value::Okay, Value::Okay][..], &[Value::Int(3)], &[]] {
            assert_eq!(read_server_info(answers).unwrap_err().code, NodeErrorKind::Protocol);
        }
    }
}
