//! The wire format of the keys through which processes learn about each other: membership records, the grant mark and
//! the version barrier. Published versions will read these keys for ever, so their meaning must not change.
//!
//! # Membership records
//!
//! `<keyPrefix>:quorlock:nodes` is a hash with one field for each membership in use. Its value is when a process last
//! reported the membership, in seconds of the server's uptime. The fields have names like these:
//!
//! ```text
//! 3/2/60000/9f3c01aa,b41d77e0/b41d77e0
//! 3/2/60000/9f3c01aa,b41d77e0/b41d77e0/trusted
//! ```
//!
//! They stand for 3 nodes, a quorum of 2 and a `maxTtl` of 60000 ms. Then come the first digits of the `run_id`s of the
//! two servers that the process reaches, and those of the server that stores the record. With `/trusted`, the process
//! counts the votes of both servers in full. Later versions may add fields of any other form, which this version skips.
//! It also skips a membership with more than [`MAX_NODES`] servers.
//!
//! # The grant mark
//!
//! `<keyPrefix>:quorlock:granting` is the [`GrantMark`](quorlock_core::GrantMark). It holds the server's `run_id`,
//! followed by a slash and its `master_replid` if the server has been promoted. It expires a day after a process last
//! connected and requested a lock.
//!
//! # The version barrier
//!
//! `<keyPrefix>:quorlock:newer-than:1` keeps out protocol 1, which is the protocol of this version. While the key
//! exists, whatever its value, this version acquires no new locks on that server, but goes on holding those it has. It
//! reads the key before its first lock, and then every 20 s while it holds or waits for locks.
//!
//! A future version whose locks an earlier version would not respect must raise that number, and set the
//! barrier on each server for every incompatible protocol. It writes those keys with a TTL of 60 s, renews them every
//! 20 s, and requests its first lock from a server only once they have been there for 30 s. After a rollback, the
//! earlier version resumes locking when the keys have expired.

use std::time::Duration;

use quorlock_core::key_layout::{MEMBERSHIP_SUFFIX, VERSION_BARRIER_SUFFIX};
use quorlock_core::{
    Command, MAX_NODES, MEMBERSHIP_TTL, Membership, MembershipRecord, MembershipReply, NodeError, NodeErrorKind, Reply,
    Request,
};
use redis::{Pipeline, Value};

use crate::error;

/// The number of commands for each key that write this process's record.
const WRITES_PER_KEY: usize = 2;
/// The number of commands for each key that read the records and the version barrier.
const READS_PER_KEY: usize = 2;
/// Ends the name of the field if [`Membership::are_trusted`] is set.
const TRUSTED_SUFFIX: &str = "/trusted";
/// How long a version barrier without an expiry is taken to last, each time it is read.
const DEFAULT_VERSION_BARRIER: Duration = Duration::from_secs(60);

pub(crate) fn is_membership_request(request: &Request) -> bool {
    matches!(request.command, Command::SyncMembership(_) | Command::ReadRecords)
}

fn values_per_key(request: &Request) -> usize {
    if request.command == Command::ReadRecords { READS_PER_KEY } else { WRITES_PER_KEY + READS_PER_KEY }
}

/// Appends the commands of a membership request. Each of its keys is the hash of one key prefix.
pub(crate) fn encode(request: &Request, pipeline: &mut Pipeline) {
    let own_record = match &request.command {
        Command::SyncMembership(record) => Some((encode_field_name(record), record)),
        _ => None,
    };

    for key in request.keys.iter() {
        if let Some((field, record)) = &own_record {
            pipeline.cmd("HSET").arg(key).arg(field).arg(record.last_seen_s);
            pipeline.cmd("EXPIRE").arg(key).arg(MEMBERSHIP_TTL.as_secs());
        }

        pipeline.cmd("HGETALL").arg(key);
        let prefix = key.strip_suffix(MEMBERSHIP_SUFFIX).unwrap_or(key);
        pipeline.cmd("PTTL").arg(format!("{prefix}{VERSION_BARRIER_SUFFIX}"));
    }
    pipeline.cmd("TIME");
}

fn encode_field_name(MembershipRecord { membership, run_id_prefix, .. }: &MembershipRecord) -> String {
    let Membership { node_count, quorum, max_ttl_ms, .. } = membership;
    let servers: Vec<String> = membership.servers().iter().map(|server| format!("{server:08x}")).collect();
    let suffix = if membership.are_trusted { TRUSTED_SUFFIX } else { "" };
    format!("{node_count}/{quorum}/{max_ttl_ms}/{}/{run_id_prefix:08x}{suffix}", servers.join(","))
}

/// Decodes the values of the commands from [`encode`]. An error of any command except `TIME` fails the request,
/// unless the server merely accepts no writes, because its records can still be read.
pub(crate) fn decode(request: &Request, values: &[Value]) -> Reply {
    let message = "the server gave an answer that does not fit the commands for its record";
    let unexpected = || Reply::from_error(NodeError::new(NodeErrorKind::Protocol, message));
    let Some((time, values)) = values.split_last() else { return unexpected() };

    let mut reply = MembershipReply { clock: decode_time(time), ..MembershipReply::default() };
    for value in values {
        let Value::ServerError(error) = value else { continue };
        match error::from_server(error) {
            NodeError { kind: NodeErrorKind::Oom | NodeErrorKind::ReadOnly, .. } => reply.was_write_refused = true,
            error => return Reply::from_error(error),
        }
    }

    for (key, values) in request.keys.iter_arcs().zip(values.chunks(values_per_key(request))) {
        let (fields, barrier_ttl_ms) = match (&request.command, values) {
            (Command::ReadRecords, [fields, Value::Int(ttl)])
            | (Command::SyncMembership(_), [Value::Int(_), Value::Int(1), fields, Value::Int(ttl)]) => (fields, *ttl),
            (Command::SyncMembership(_), [_, _, fields, Value::Int(ttl)]) if reply.was_write_refused => (fields, *ttl),
            _ => return unexpected(),
        };
        let Some(fields) = fields.as_map_iter() else { return unexpected() };
        reply.records.push((key, decode_records(fields)));

        // `PTTL` is -1 for a key without an expiry, and -2 for a missing key.
        let barrier = match barrier_ttl_ms {
            -1 => DEFAULT_VERSION_BARRIER,
            ttl_ms => Duration::from_millis(u64::try_from(ttl_ms).unwrap_or(0)),
        };
        reply.version_barrier_for = reply.version_barrier_for.max(barrier);
    }

    if reply.records.len() == request.keys.len() { Reply::Membership(reply) } else { unexpected() }
}

/// Decodes the reply to `TIME` into microseconds since 1970. Returns `None` if, for example, an ACL denies the command.
fn decode_time(value: &Value) -> Option<u64> {
    let Value::Array(parts) = value else { return None };
    let [seconds, micros] = parts.as_slice() else { return None };

    let parse = |value| as_str(value)?.parse::<u64>().ok();

    // Envoy has the whole timestamp in the second field.
    parse(seconds)?.checked_mul(1_000_000)?.checked_add(parse(micros)? % 1_000_000)
}

fn as_str(value: &Value) -> Option<&str> {
    match value {
        Value::BulkString(bytes) => std::str::from_utf8(bytes).ok(),
        _ => None,
    }
}

/// Decodes the fields of the hash into sorted records, and skips every field that is not a record.
fn decode_records<'a>(fields: impl Iterator<Item = (&'a Value, &'a Value)>) -> Vec<MembershipRecord> {
    let decode_record = |(name, value)| {
        let (membership, run_id_prefix) = decode_membership_field(as_str(name)?)?;
        Some(MembershipRecord { membership, run_id_prefix, last_seen_s: as_str(value)?.parse().ok()? })
    };

    let mut records: Vec<MembershipRecord> = fields.filter_map(decode_record).collect();
    records.sort_unstable();
    records
}

/// Decodes the name of a field into the membership and the prefix of the storing server's `run_id`.
pub fn decode_membership_field(name: &str) -> Option<(Membership, u32)> {
    let without_suffix = name.strip_suffix(TRUSTED_SUFFIX);
    let parts: Vec<&str> = without_suffix.unwrap_or(name).split('/').collect();
    let [node_count, quorum, max_ttl_ms, servers, run_id_prefix] = parts[..] else { return None };

    let parse_hex = |digits| u32::from_str_radix(digits, 16).ok();
    let servers: Option<Vec<u32>> = servers.split_terminator(',').map(parse_hex).collect();
    let servers = servers.filter(|servers| servers.len() <= MAX_NODES)?;

    let membership = Membership {
        node_count: node_count.parse().ok()?,
        quorum: quorum.parse().ok()?,
        max_ttl_ms: max_ttl_ms.parse().ok()?,
        are_trusted: without_suffix.is_some(),
        ..Membership::default()
    };
    Some((membership.with_servers(servers.into_iter()), parse_hex(run_id_prefix)?))
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorlock_core::{Keys, LockId, QueueAction, RequestId, RequestKind, Scope, Vote};

    const FIELD: &str = "3/2/60000/9f3c01aa,b41d77e0/b41d77e0";

    fn record() -> MembershipRecord {
        let membership = Membership { node_count: 3, quorum: 2, max_ttl_ms: 60_000, ..Membership::default() };
        let membership = membership.with_servers([0xb41d_77e0, 0x9f3c_01aa].into_iter());
        MembershipRecord { membership, run_id_prefix: 0xb41d_77e0, last_seen_s: 5031 }
    }

    fn request() -> Request {
        let request_id = RequestId { slot: 0, generation: 0, kind: RequestKind::Untracked };
        Request {
            request_id,
            command: Command::SyncMembership(Box::new(record())),
            keys: Keys::one("a:quorlock:nodes"),
            id: LockId::NIL,
            tokens: None,
            queue_action: QueueAction::None,
            scope: Scope::EachKey,
            unless_marked: None,
        }
    }

    fn bulk(text: &str) -> Value {
        Value::BulkString(text.as_bytes().to_vec())
    }

    fn decode_reply(fields: Value, barrier_ttl_ms: i64, time: Value) -> MembershipReply {
        match decode(&request(), &[Value::Int(1), Value::Int(1), fields, Value::Int(barrier_ttl_ms), time]) {
            Reply::Membership(reply) => reply,
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn a_sync_writes_its_own_record_and_reads_all_records() {
        let mut pipeline = Pipeline::new();
        encode(&request(), &mut pipeline);
        let text = String::from_utf8(pipeline.get_packed_pipeline()).unwrap();
        let args: Vec<_> = text.split("\r\n").filter(|line| !line.starts_with(['*', '$'])).collect();

        let key = "a:quorlock:nodes";
        let writes = ["HSET", key, FIELD, "5031", "EXPIRE", key, "86460"];
        let reads = ["HGETALL", key, "PTTL", "a:quorlock:newer-than:1", "TIME", ""];
        assert_eq!(args, [&writes[..], &reads].concat());
    }

    #[test]
    fn only_fields_that_are_records_are_decoded() {
        let decode_fields = |fields: &[&str]| {
            let fields = Value::Array(fields.iter().map(|text| bulk(text)).collect());
            decode_reply(fields, -2, Value::Nil).records.swap_remove(0)
        };
        let found = |records: &[MembershipRecord]| ("a:quorlock:nodes".into(), records.to_vec());
        assert_eq!(decode_fields(&[FIELD, "5031", "other", "1"]), found(&[record()]));
        assert_eq!(decode_fields(&[FIELD, "5031", &format!("{FIELD}/more"), "1"]), found(&[record()]));
        assert_eq!(decode_fields(&[FIELD, "soon"]), found(&[]));

        let trusted =
            MembershipRecord { membership: Membership { are_trusted: true, ..record().membership }, ..record() };
        assert_eq!(encode_field_name(&trusted), format!("{FIELD}/trusted"));
        assert_eq!(decode_fields(&[&encode_field_name(&trusted), "5031"]), found(&[trusted]));

        let many = format!("3/2/60000/{}/b41d77e0", ["9f3c01aa"; MAX_NODES + 1].join(","));
        assert_eq!(decode_fields(&[&many, "5031"]), found(&[]));
    }

    #[test]
    fn the_version_barrier_lasts_as_long_as_its_key() {
        let barrier_for =
            |barrier_ttl_ms| decode_reply(Value::Array(vec![]), barrier_ttl_ms, Value::Nil).version_barrier_for;
        assert_eq!([-2, 7, -1].map(barrier_for), [Duration::ZERO, Duration::from_millis(7), DEFAULT_VERSION_BARRIER]);
    }

    #[test]
    fn the_clock_is_unknown_if_the_server_does_not_report_it() {
        let clock = |time| decode_reply(Value::Array(vec![]), -2, time).clock;
        assert_eq!(clock(Value::Array(vec![bulk("1750000000"), bulk("12")])), Some(1_750_000_000_000_012));
        assert_eq!(clock(redis::parse_redis_value(b"-NOPERM no\r\n").unwrap()), None);
        assert_eq!(clock(Value::Array(vec![bulk("soon"), bulk("12")])), None);
    }

    #[test]
    fn the_records_of_a_server_that_refuses_writes_are_still_decoded() {
        let full = redis::parse_redis_value(b"-OOM command not allowed\r\n").unwrap();
        let values = [full, Value::Int(0), Value::Array(vec![bulk(FIELD), bulk("5031")]), Value::Int(-2), Value::Nil];

        let Reply::Membership(reply) = decode(&request(), &values) else { panic!("the records were expected") };
        assert!(reply.was_write_refused);
        assert_eq!(reply.records[0].1, [record()]);
    }

    #[test]
    fn a_server_error_or_an_unexpected_value_fails_the_request() {
        let refused = redis::parse_redis_value(b"-NOPERM no\r\n").unwrap();
        let error_kind = |values: &[Value]| match decode(&request(), values) {
            Reply::Vote(Vote { error: Some(error), .. }) => error.kind,
            other => panic!("{other:?}"),
        };
        let others = [Value::Int(1), Value::Array(vec![]), Value::Int(-2), Value::Nil];
        assert_eq!(error_kind(&[vec![refused], others.to_vec()].concat()), NodeErrorKind::NoPerm);
        assert_eq!(error_kind(&[Value::Okay]), NodeErrorKind::Protocol);
        assert_eq!(error_kind(&[]), NodeErrorKind::Protocol);
    }
}
