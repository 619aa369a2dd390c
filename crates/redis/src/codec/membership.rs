//! What processes tell each other through a server. Versions that were published read these keys for ever, so their
//! meaning must not change.
//!
//! `<keyPrefix>:quorlock:nodes` is a hash of the lists of nodes in use. Each list has two fields: when a process last
//! reported it, and since when it is in use, in seconds of the server's uptime. `3/2/60000/9f3c01aa,b41d77e0/b41d77e0`
//! stands for 3 nodes, quorum 2, `maxTtl` 60000, the starts of the `run_id`s of the two servers whose votes count, and that
//! of the server that keeps the record. Later versions may add fields of any other form, which this one skips. It also
//! skips a list with more than [`MAX_NODES`] servers.
//!
//! `<keyPrefix>:quorlock:granting` is the [`GrantMark`](quorlock_core::GrantMark). It holds the server's `run_id`, followed by a slash and
//! its `master_replid` if it has been promoted, and expires a day after a process has last connected and asked for a lock.
//!
//! `<keyPrefix>:quorlock:newer-than:1` closes the server to protocol 1, which is that of this version: while the key exists, whatever it
//! holds, this version asks the server for no new locks, and keeps those that it holds. It reads the key before the first lock, and
//! then every 20 s while it wants or holds locks.
//!
//! A version with locks that an earlier one would not respect raises [`PROTOCOL`], and closes each server to all earlier protocols that
//! it must not meet. It writes the keys with an expiry of 60 s, renews them every 20 s, and asks a server for its first lock only when
//! the keys have been there for 30 s. After a rollback, the earlier version locks again when the keys have expired.

use std::collections::BTreeMap;
use std::time::Duration;

use quorlock_core::{
    Command, MAX_NODES, MEMBERSHIP_TTL, Membership, MembershipRecord, MembershipReply, NodeError, NodeErrorKind, Reply,
    Request,
};
use redis::{Pipeline, Value};

use crate::error;

/// What this version writes, and what it respects.
const PROTOCOL_VERSION: u32 = 1;
/// How many values the server sends back for each key: for writing its record, and for reading it.
const WRITE_VALUES: usize = 3;
const READ_VALUES: usize = 2;
const SINCE: &str = "/since";
/// How long a server stays closed after each reading if the key does not expire.
const DEFAULT_VERSION_BARRIER: Duration = Duration::from_secs(60);

/// Whether the request writes or reads records.
pub(crate) fn is_about_records(request: &Request) -> bool {
    matches!(request.command, Command::SyncMembership(_) | Command::ReadRecords)
}

/// How many values the server sends back.
pub(crate) fn value_count(request: &Request) -> usize {
    request.keys.len() * values_per_key(request) + 1
}

fn values_per_key(request: &Request) -> usize {
    if request.command == Command::ReadRecords { READ_VALUES } else { WRITE_VALUES + READ_VALUES }
}

pub(crate) fn pack(request: &Request, pipeline: &mut Pipeline) {
    let report =
        if let Command::SyncMembership(entry) = &request.command { Some((field_of(entry), entry)) } else { None };
    for key in request.keys.iter() {
        if let Some((field, entry)) = &report {
            pipeline.cmd("HSETNX").arg(key).arg(format!("{field}{SINCE}")).arg(entry.first_seen_s);
            pipeline.cmd("HSET").arg(key).arg(field).arg(entry.last_seen_s);
            pipeline.cmd("EXPIRE").arg(key).arg(MEMBERSHIP_TTL.as_secs());
        }
        pipeline.cmd("HGETALL").arg(key);
        let prefix = key.strip_suffix("nodes").unwrap_or(key);
        pipeline.cmd("PTTL").arg(format!("{prefix}newer-than:{PROTOCOL_VERSION}"));
    }
    pipeline.cmd("TIME");
}

fn field_of(MembershipRecord { membership: list, run_id_prefix: run, .. }: &MembershipRecord) -> String {
    let servers: Vec<String> = list.servers().iter().map(|server| format!("{server:08x}")).collect();
    format!("{}/{}/{}/{}/{run:08x}", list.node_count, list.quorum, list.max_ttl_ms, servers.join(","))
}

pub(crate) fn read(request: &Request, values: &[Value]) -> Reply {
    let text = "the server gave an answer that does not fit the commands for its record";
    let unexpected = || Reply::from_error(NodeError::new(NodeErrorKind::Protocol, text));
    let Some((time, values)) = values.split_last() else { return unexpected() };
    let refusal = values.iter().find_map(|value| match value {
        Value::ServerError(error) => Some(error::from_server(error)),
        _ => None,
    });
    if let Some(fault) = refusal {
        return Reply::from_error(fault);
    }
    let mut registry = MembershipReply { clock: clock(time), ..MembershipReply::default() };
    for (key, values) in request.keys.iter_arcs().zip(values.chunks(values_per_key(request))) {
        let (fields, left) = match (&request.command, values) {
            (Command::ReadRecords, [fields, Value::Int(left)])
            | (Command::SyncMembership(_), [Value::Int(_), Value::Int(_), Value::Int(1), fields, Value::Int(left)]) => {
                (fields, left)
            }
            _ => return unexpected(),
        };
        let Some(fields) = fields.as_map_iter() else { return unexpected() };
        registry.records.push((key, entries(fields)));
        registry.version_barrier_for = registry.version_barrier_for.max(match left {
            -1 => DEFAULT_VERSION_BARRIER,
            left => Duration::from_millis(u64::try_from(*left).unwrap_or(0)),
        });
    }
    if registry.records.len() == request.keys.len() { Reply::Membership(registry) } else { unexpected() }
}

/// The answer to TIME in microseconds. `None` if the user has no right to ask.
fn clock(answer: &Value) -> Option<u64> {
    let Value::Array(parts) = answer else { return None };
    let [seconds, micros] = parts.as_slice() else { return None };
    let number = |value| text(value)?.parse::<u64>().ok();
    number(seconds)?.checked_mul(1_000_000)?.checked_add(number(micros)?)
}

fn text(value: &Value) -> Option<&str> {
    match value {
        Value::BulkString(bytes) => std::str::from_utf8(bytes).ok(),
        _ => None,
    }
}

/// Leaves out what no process of this version has written. A strange program can write any number of fields, so the cost
/// grows no faster than that number.
fn entries<'a>(fields: impl Iterator<Item = (&'a Value, &'a Value)>) -> Vec<MembershipRecord> {
    let pairs: BTreeMap<&str, u32> =
        fields.filter_map(|(name, value)| Some((text(name)?, text(value)?.parse().ok()?))).collect();
    let entry = |(name, since): (&&str, &u32)| {
        let name = name.strip_suffix(SINCE)?;
        let (list, run) = parse(name)?;
        Some(MembershipRecord {
            membership: list,
            run_id_prefix: run,
            first_seen_s: *since,
            last_seen_s: *pairs.get(name)?,
        })
    };
    let mut entries: Vec<MembershipRecord> = pairs.iter().filter_map(entry).collect();
    entries.sort_unstable();
    entries
}

fn parse(name: &str) -> Option<(Membership, u32)> {
    let words: Vec<&str> = name.split('/').collect();
    let [nodes, quorum, max_ttl, servers, run] = words[..] else { return None };
    let hex = |word| u32::from_str_radix(word, 16).ok();
    let servers: Option<Vec<u32>> = servers.split_terminator(',').map(hex).collect();
    let servers = servers.filter(|servers| servers.len() <= MAX_NODES)?;
    let (nodes, quorum, max_ttl_ms) = (nodes.parse().ok()?, quorum.parse().ok()?, max_ttl.parse().ok()?);
    let list = Membership { node_count: nodes, quorum, max_ttl_ms, ..Membership::default() };
    Some((list.with_servers(servers.into_iter()), hex(run)?))
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorlock_core::{Keys, LockId, QueueAction, RequestId, RequestKind};

    const FIELD: &str = "3/2/60000/9f3c01aa,b41d77e0/b41d77e0";

    fn entry() -> MembershipRecord {
        let list = Membership { node_count: 3, quorum: 2, max_ttl_ms: 60_000, ..Membership::default() };
        let list = list.with_servers([0xb41d_77e0, 0x9f3c_01aa].into_iter());
        MembershipRecord { membership: list, run_id_prefix: 0xb41d_77e0, first_seen_s: 12, last_seen_s: 5031 }
    }

    fn request() -> Request {
        let request_id = RequestId { slot: 0, generation: 0, kind: RequestKind::Untracked };
        Request {
            request_id,
            command: Command::SyncMembership(Box::new(entry())),
            keys: Keys::one("a:quorlock:nodes"),
            id: LockId::NIL,
            tokens: None,
            queue_action: QueueAction::None,
            unless_marked: None,
        }
    }

    fn bulk(text: &str) -> Value {
        Value::BulkString(text.as_bytes().to_vec())
    }

    fn registry(fields: Value, left: i64, time: Value) -> MembershipReply {
        match read(&request(), &[Value::Int(1), Value::Int(1), Value::Int(1), fields, Value::Int(left), time]) {
            Reply::Membership(registry) => registry,
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn a_list_is_written_and_the_record_is_read() {
        let mut pipeline = Pipeline::new();
        pack(&request(), &mut pipeline);
        let text = String::from_utf8(pipeline.get_packed_pipeline()).unwrap();
        let words: Vec<_> = text.split("\r\n").filter(|word| !word.starts_with(['*', '$'])).collect();
        let (key, since) = ("a:quorlock:nodes", format!("{FIELD}/since"));
        let report = ["HSETNX", key, &since, "12", "HSET", key, FIELD, "5031", "EXPIRE", key, "86460"];
        let questions = ["HGETALL", key, "PTTL", "a:quorlock:newer-than:1", "TIME", ""];
        assert_eq!(words, [&report[..], &questions].concat());
    }

    #[test]
    fn only_complete_entries_are_read() {
        let since = format!("{FIELD}/since");
        let record = |fields: &[&str]| {
            let fields = Value::Array(fields.iter().map(|text| bulk(text)).collect());
            registry(fields, -2, Value::Nil).records.swap_remove(0)
        };
        let found = |entries: &[MembershipRecord]| ("a:quorlock:nodes".into(), entries.to_vec());
        assert_eq!(record(&[&since, "12", FIELD, "5031", "other", "1"]), found(&[entry()]));
        let later = [format!("{FIELD}/more"), format!("{FIELD}/more{SINCE}")];
        assert_eq!(record(&[&since, "12", FIELD, "5031", &later[0], "1", &later[1], "1"]), found(&[entry()]));
        assert_eq!(record(&[FIELD, "5031"]), found(&[]));
        assert_eq!(record(&[FIELD, "soon", &since, "12"]), found(&[]));
        let many = format!("3/2/60000/{}/b41d77e0", ["9f3c01aa"; MAX_NODES + 1].join(","));
        assert_eq!(record(&[&many, "5031", &format!("{many}/since"), "12"]), found(&[]));
    }

    #[test]
    fn a_server_is_closed_while_the_key_of_a_later_version_exists() {
        let closed_for = |left| registry(Value::Array(vec![]), left, Value::Nil).version_barrier_for;
        assert_eq!([-2, 7, -1].map(closed_for), [Duration::ZERO, Duration::from_millis(7), DEFAULT_VERSION_BARRIER]);
    }

    #[test]
    fn the_clock_is_unknown_if_the_server_does_not_tell_it() {
        let clock = |time| registry(Value::Array(vec![]), -2, time).clock;
        assert_eq!(clock(Value::Array(vec![bulk("1750000000"), bulk("12")])), Some(1_750_000_000_000_012));
        assert_eq!(clock(redis::parse_redis_value(b"-NOPERM no\r\n").unwrap()), None);
        assert_eq!(clock(Value::Array(vec![bulk("soon"), bulk("12")])), None);
    }

    #[test]
    fn an_error_or_a_strange_answer_is_a_fault() {
        let refused = redis::parse_redis_value(b"-NOPERM no\r\n").unwrap();
        let code = |values: &[Value]| match read(&request(), values) {
            Reply::Voted { error: Some(fault), .. } => fault.kind,
            other => panic!("{other:?}"),
        };
        let others = [Value::Int(1), Value::Int(1), Value::Array(vec![]), Value::Int(-2), Value::Nil];
        assert_eq!(code(&[vec![refused], others.to_vec()].concat()), NodeErrorKind::NoPerm);
        assert_eq!(code(&[Value::Okay]), NodeErrorKind::Protocol);
        assert_eq!(code(&[]), NodeErrorKind::Protocol);
    }
}
