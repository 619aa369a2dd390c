//! Finds the server of a cluster that has the locks. All keys with the same hash tag are in one of 16,384 slots, and each slot
//! belongs to one primary.

use futures::FutureExt;
use quorlock_core::{NodeError, NodeErrorKind};
use redis::{Pipeline, Value};

use super::sentinel::text;
use crate::diagnosis::ConnectProgress;
use crate::error;
use crate::options::{Address, Host, Options};
use crate::transport::dns::{
    Endpoint, add_discovery_context, discovered_peers, map_nat, resolve_host, set_discovered_peers,
};
use crate::transport::session::open_session;
use crate::transport::tcp::{CONNECTION_ATTEMPT_DELAY, dial, race_staggered, wrap_tls};

/// A server to ask.
enum Candidate<'a> {
    /// The settings lead there.
    Seed(&'a Endpoint),
    /// The cluster has told of it.
    Discovered(Host),
}

/// Asks the cluster to which these places lead for the primary of the locks. If they fail or are slow, the client asks the servers that
/// the cluster had before. `None` if the places lead to a server that is in no cluster. The caller limits the time.
pub(crate) async fn locate(
    options: &Options,
    password: Option<&str>,
    named: &[Endpoint],
    progress: &ConnectProgress,
) -> Result<Option<Vec<Endpoint>>, NodeError> {
    let (Some(tag), Address::Tcp { hosts }) = (&options.hash_tag, &options.address) else { return Ok(None) };
    progress.note_cluster(true);
    let servers =
        named.iter().map(Candidate::Seed).chain(discovered_peers(hosts).into_iter().map(Candidate::Discovered));
    let tries =
        servers.map(|server| query_slots(options, password, server, hash_slot(tag), progress).boxed()).collect();
    let found = race_staggered(tries, CONNECTION_ATTEMPT_DELAY).await?;
    progress.note_cluster(found.is_some());
    let found: Vec<_> = found.into_iter().flatten().map(|host| map_nat(options, host)).collect();
    set_discovered_peers(hosts, &found);
    match found.first() {
        Some(primary) => {
            resolve_host(primary, options).await.map(Some).map_err(|fault| add_discovery_context(options, fault))
        }
        None => Ok(None),
    }
}

async fn query_slots(
    options: &Options,
    password: Option<&str>,
    server: Candidate<'_>,
    slot: i64,
    progress: &ConnectProgress,
) -> Result<Option<Vec<Host>>, NodeError> {
    let places = match &server {
        Candidate::Seed(place) => vec![(*place).clone()],
        Candidate::Discovered(host) => resolve_host(host, options).await?,
    };
    let (stream, place) = dial(&places).await?;
    progress.note_accepted();
    let stream = wrap_tls(options, place, stream).await?;
    let asked = open_session(options, password, stream, &|_, mut pipeline: Pipeline| {
        pipeline.cmd("CLUSTER").arg("SLOTS").cmd("CLUSTER").arg("INFO").cmd("INFO").arg("server");
        pipeline
    });
    match (read(&asked.await?.answers, slot, &place.host)?, server) {
        // Another server may have got its address.
        (None, Candidate::Discovered(_)) => {
            Err(NodeError::new(NodeErrorKind::Protocol, format!("{} is in no cluster", place.address)))
        }
        (found, _) => Ok(found),
    }
}

/// The servers of the cluster, first the one that has the slot. `None` if the server `asked` is in no cluster.
fn read(answers: &[Value], slot: i64, asked: &str) -> Result<Option<Vec<Host>>, NodeError> {
    let (ranges, state) = match answers {
        [Value::Array(ranges), state, _] => (ranges, state),
        // The user may have no right to CLUSTER SLOTS.
        [Value::ServerError(error), _, server]
            if text(server).is_some_and(|server| server.contains("_mode:cluster")) =>
        {
            return Err(error::from_server(error));
        }
        _ => return Ok(None),
    };
    if ranges.is_empty() {
        return Err(NodeError::new(NodeErrorKind::Protocol, "the server knows no cluster with slots"));
    }
    if text(state).is_some_and(|state| state.contains("cluster_state:fail")) {
        return Err(NodeError::new(NodeErrorKind::Loading, "the cluster is down: a part of its slots has no primary"));
    }
    let host = |server: &Value| match server {
        Value::Array(server) => match &server[..] {
            // A server that does not know its own name: it has the one by which it was asked.
            [host, Value::Int(port), ..] => {
                let name = text(host).filter(|name| !name.is_empty()).unwrap_or(asked);
                u16::try_from(*port).ok().map(|port| (name.to_owned(), port))
            }
            _ => None,
        },
        _ => None,
    };
    let mut primary = None;
    let mut servers = Vec::new();
    for range in ranges {
        if let Value::Array(range) = range
            && let [Value::Int(first), Value::Int(last), of_range @ ..] = &range[..]
        {
            if (*first..=*last).contains(&slot) {
                primary = of_range.first().and_then(host);
            }
            servers.extend(of_range.iter().filter_map(host));
        }
    }
    let missing =
        || NodeError::new(NodeErrorKind::Loading, format!("no server of the cluster has the slot {slot} of the locks"));
    let primary = primary.ok_or_else(missing)?;
    Ok(Some([primary].into_iter().chain(servers).collect()))
}

/// The slot of the keys with this hash tag: its CRC-16 (XMODEM).
fn hash_slot(tag: &str) -> i64 {
    let crc = tag.bytes().fold(0_u16, |crc, byte| {
        (0..8).fold(crc ^ (u16::from(byte) << 8), |crc, _| (crc << 1) ^ if crc & 0x8000 == 0 { 0 } else { 0x1021 })
    });
    i64::from(crc % 16_384)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_slot_is_that_of_the_cluster() {
        assert_eq!(["123456789", "locks"].map(hash_slot), [12_739, 1236]);
    }

    #[test]
    fn the_answer_names_the_primary_of_the_slot_and_the_other_servers() {
        let answers = |host: &str, state: &str| {
            let range =
                |first, last, port| format!("*3\r\n:{first}\r\n:{last}\r\n*3\r\n{host}\r\n:{port}\r\n$1\r\na\r\n");
            let info = format!("${}\r\n{state}\r\n", state.len());
            let text = format!("*3\r\n*2\r\n{}{}{info}$-1\r\n", range(0, 99, 7000), range(101, 16_383, 7001));
            let Ok(Value::Array(answers)) = redis::parse_redis_value(text.as_bytes()) else { panic!("{text}") };
            answers
        };
        let good = answers("$1\r\nb", "cluster_state:ok");
        let at = |host: &str, ports: [u16; 3]| Ok(Some(ports.map(|port| (host.to_owned(), port)).to_vec()));
        assert_eq!(read(&good, 99, "c"), at("b", [7000, 7000, 7001]));
        assert_eq!(read(&good, 101, "c"), at("b", [7001, 7000, 7001]));
        assert!(read(&good, 100, "c").unwrap_err().message.contains("slot 100"));
        for unknown in ["$0\r\n", "$-1"] {
            assert_eq!(read(&answers(unknown, "cluster_state:ok"), 0, "c"), at("c", [7000, 7000, 7001]));
        }
        assert_eq!(read(&answers("$1\r\nb", "cluster_state:fail"), 0, "c").unwrap_err().code, NodeErrorKind::Loading);
        let alone = [Value::Array(Vec::new()), Value::BulkString(b"cluster_state:fail".to_vec()), Value::Nil];
        assert!(read(&alone, 0, "c").unwrap_err().message.contains("knows no cluster"));
    }

    #[test]
    fn a_server_without_a_cluster_is_used_itself() {
        let refusal = redis::parse_redis_value(b"-ERR This instance has cluster support disabled\r\n").unwrap();
        assert_eq!(read(&[refusal.clone(), refusal, Value::Nil], 0, "a"), Ok(None));
    }

    #[test]
    fn a_user_without_the_right_to_ask_a_cluster_hears_that() {
        let refusal = redis::parse_redis_value(b"-NOPERM no\r\n").unwrap();
        let found =
            |server: &[u8]| read(&[refusal.clone(), refusal.clone(), Value::BulkString(server.to_vec())], 0, "a");
        assert_eq!(found(b"redis_mode:standalone\r\n"), Ok(None));
        assert_eq!(found(b"redis_mode:cluster\r\n").unwrap_err().code, NodeErrorKind::NoPerm);
    }
}
