//! Predicts what the restart guard makes of a set of servers, for `quorlock doctor`.
//!
//! The prediction has no rules of its own. It starts an [`Engine`] in virtual time, answers its requests with what has
//! been read from the real servers, and then asks it. So it is the view of a process that starts now, and nothing is
//! written to any server.

use alloc::collections::BTreeMap;
use alloc::sync::Arc;
use core::time::Duration;

use crate::api::EngineInput;
use crate::config::Config;
use crate::engine::Engine;
use crate::error::NodeError;
use crate::membership::record::MembershipRecord;
use crate::nodes::identity::ServerIdentity;
use crate::nodes::role::Role;
use crate::nodes::status::NodeStatus;
use crate::platform::Platform;
use crate::prelude::*;
use crate::protocol::{MembershipReply, Reply, ReplyEnvelope};
use crate::time::Instant;

/// The virtual time at which the servers were read.
const START: Instant = Instant::ZERO;
/// TTLs are tried in steps of this size, because servers report their uptime in whole seconds.
const TTL_STEP: Duration = Duration::from_secs(1);

/// What has been read from a server that works.
#[derive(Clone, Debug, Default)]
pub struct ObservedServer {
    pub identity: ServerIdentity,
    /// Its membership records, each with its key prefix.
    pub records: Vec<(String, MembershipRecord)>,
}

/// Which locks the servers grant, and how that changes if they only grow older. Times count from when they were read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Forecast {
    /// For each node with a quarantined server, the time until its vote counts in full.
    pub quarantines: Vec<Option<Duration>>,
    /// The error of each node that is the same server as an earlier one.
    pub duplicates: Vec<Option<NodeError>>,
    /// The longest TTL for which a lock is granted now, and the votes that this takes. `None` if no lock is granted.
    pub longest_ttl_and_votes: Option<(Duration, usize)>,
    /// The time until locks with a short TTL are granted. `None` if they already are, or if waiting does not help.
    pub short_ttl_wait: Option<Duration>,
    /// The same for locks with any TTL.
    pub max_ttl_wait: Option<Duration>,
}

impl Forecast {
    /// `servers` has an entry for each node, which is `None` if the node cannot be used.
    pub fn new(config: &Config, servers: &[Option<ObservedServer>]) -> Self {
        let engine = judge_servers(config, servers);
        let nodes = engine.context.nodes();
        let now = engine.context.now();
        let since_start = |at: Instant| at.saturating_duration_since(START);

        let quarantine = |node| {
            let trust = nodes.trust(node);
            (!trust.is_trusted()).then(|| since_start(trust.outlasts_ttl_from(config, config.max_ttl)))
        };
        let duplicate = |node| nodes.error(node).filter(|_| nodes.role(node) == Role::Duplicate).cloned();
        let grant = |ttl| Some((ttl, nodes.round_rule(config, ttl, now)?.votes_needed(config)));
        let shorter_ttls = (1..).map(|steps| TTL_STEP * steps).take_while(|ttl| *ttl < config.max_ttl);
        let wait = |ttl| nodes.quorum_expected_at(config, ttl, now).map(since_start);

        Self {
            quarantines: (0..servers.len()).map(quarantine).collect(),
            duplicates: (0..servers.len()).map(duplicate).collect(),
            longest_ttl_and_votes: grant(config.max_ttl).or_else(|| shorter_ttls.map_while(grant).last()),
            short_ttl_wait: wait(TTL_STEP.min(config.max_ttl)),
            max_ttl_wait: wait(config.max_ttl),
        }
    }
}

/// Runs an engine that uses all recorded key prefixes, until it has decided how far it trusts each server.
fn judge_servers(config: &Config, servers: &[Option<ObservedServer>]) -> Engine {
    let mut engine = Engine::new(config.clone());

    let records = servers.iter().flatten().flat_map(|server| &server.records);
    let mut prefixes: Vec<&str> = records.map(|(prefix, _)| prefix.as_str()).collect();
    prefixes.sort_unstable();
    prefixes.dedup();
    if prefixes.is_empty() {
        prefixes.push("");
    }
    let record_keys: BTreeMap<&str, Arc<str>> =
        prefixes.into_iter().map(|prefix| (prefix, engine.context.add_prefix(START, prefix))).collect();

    for (node, server) in servers.iter().enumerate() {
        let status = match server {
            Some(server) => NodeStatus::Up(server.identity.clone()),
            None => NodeStatus::Down(NodeError::connection_ended()),
        };
        engine.step(START, &mut NoPlatform, EngineInput::NodeStatusChanged { node, status });
    }

    let reclaim_end = (0..servers.len()).map(|node| engine.context.nodes().trust(node).reclaim_end()).max();
    for now in [START, reclaim_end.unwrap_or(START)] {
        engine.step(now, &mut NoPlatform, EngineInput::Tick);

        while let Some(node) = (0..servers.len()).find(|node| engine.has_requests(*node)) {
            let mut requests = Vec::new();
            engine.take_requests(node, &mut requests);

            // An engine without calls only asks for records.
            for request in requests {
                let reply = reply_with_records(servers[node].as_ref(), &record_keys);
                let envelope = ReplyEnvelope { request_id: request.request_id, reply };
                engine.step(now, &mut NoPlatform, EngineInput::Reply { node, envelope });
            }
        }
    }

    engine
}

fn reply_with_records(server: Option<&ObservedServer>, record_keys: &BTreeMap<&str, Arc<str>>) -> Reply {
    let records_under = |wanted: &str| {
        let records = server.into_iter().flat_map(|server| &server.records);
        records.filter(|(prefix, _)| prefix == wanted).map(|(_, record)| *record).collect()
    };

    let records = record_keys.iter().map(|(prefix, key)| (key.clone(), records_under(prefix))).collect();
    Reply::Membership(MembershipReply { records, ..MembershipReply::default() })
}

/// An engine without calls needs neither random numbers nor the wall clock.
struct NoPlatform;

impl Platform for NoPlatform {
    fn random_u64(&mut self) -> u64 {
        0
    }

    fn unix_micros(&mut self) -> u64 {
        0
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::RestartGuard;
    use crate::membership::record::Membership;

    /// The forecast for servers 1, 2 and 3 with these uptimes in seconds. Each has a record that lists `recorded`.
    fn forecast(uptimes_s: [Option<u32>; 3], recorded: &[u32]) -> Forecast {
        let config = Config { restart_guard: RestartGuard::Observed, tracks_membership: true, ..Config::new(3) };
        let membership = Membership { node_count: 3, quorum: 2, max_ttl_ms: 60_000, ..Membership::default() }
            .with_servers(recorded.iter().copied());

        let observe = |(run, uptime_s): (u32, Option<u32>)| {
            let record = MembershipRecord { membership, run_id_prefix: run, last_seen_s: uptime_s? };
            let identity = ServerIdentity {
                run_id: Some(format!("{run:08x}").into()),
                uptime: Some(Duration::from_secs(uptime_s?.into())),
                ..ServerIdentity::default()
            };
            Some(ObservedServer { identity, records: vec![(String::new(), record)] })
        };
        Forecast::new(&config, &(1..).zip(uptimes_s).map(observe).collect::<Vec<_>>())
    }

    fn seconds(duration: Option<Duration>) -> Option<u64> {
        duration.map(|duration| duration.as_secs())
    }

    #[test]
    fn servers_that_the_records_show_to_be_new_grant_all_locks() {
        let forecast = forecast([Some(30), Some(15), Some(0)], &[1, 2, 3]);
        assert_eq!(forecast.quarantines, [None; 3]);
        assert_eq!(forecast.longest_ttl_and_votes, Some((Duration::from_secs(60), 2)));
    }

    #[test]
    fn after_two_restarts_all_servers_grant_the_locks_whose_ttl_a_quorum_has_outlasted() {
        let forecast = forecast([Some(500), Some(20), Some(0)], &[1, 8, 9]);
        assert_eq!(forecast.quarantines.into_iter().map(seconds).collect::<Vec<_>>(), [None, Some(42), Some(62)]);
        assert_eq!(forecast.longest_ttl_and_votes, Some((Duration::from_secs(18), 3)));
        assert_eq!([forecast.short_ttl_wait, forecast.max_ttl_wait].map(seconds), [None, Some(42)]);
    }

    #[test]
    fn without_a_spare_node_all_locks_wait_for_the_quarantine() {
        let forecast = forecast([Some(500), Some(20), None], &[1, 8, 3]);
        assert_eq!(forecast.longest_ttl_and_votes, None);
        assert_eq!([forecast.short_ttl_wait, forecast.max_ttl_wait].map(seconds), [Some(42); 2]);
    }

    #[test]
    fn waiting_does_not_help_without_a_reachable_quorum() {
        let forecast = forecast([None, Some(20), None], &[1, 8, 3]);
        assert_eq!((forecast.longest_ttl_and_votes, forecast.max_ttl_wait), (None, None));
    }
}
