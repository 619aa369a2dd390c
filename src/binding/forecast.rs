//! Converts what `quorlock doctor` has read from the servers for a [`Forecast`], and the result for JavaScript.

use std::time::Duration;

use napi_derive::napi;
use quorlock_core::{Config, Forecast, Membership, MembershipRecord, ObservedServer, ServerIdentity};

use super::detail::to_ms;
use super::settings::ClientConfig;

/// What has been read from a server that works.
#[napi(object)]
pub struct ServerFacts {
    pub run_id: Option<String>,
    pub uptime_seconds: Option<i64>,
    pub is_in_cluster: bool,
    pub memberships: Vec<MembershipFacts>,
}

/// A membership that a server stores.
#[napi(object)]
pub struct MembershipFacts {
    pub prefix: String,
    pub node_count: u32,
    pub quorum: u32,
    pub max_ttl: u32,
    pub server_ids: Vec<String>,
    pub are_trusted: bool,
    pub age_seconds: i64,
}

/// Which locks the servers grant, now and later. All durations are in milliseconds.
#[napi(object)]
pub struct ForecastDetail {
    /// For each node, the time until its quarantine ends, or 0.
    pub quarantines: Vec<f64>,
    /// For each node, the client's message if it is the same server as an earlier one.
    pub duplicates: Vec<Option<String>>,
    /// The longest ttl for which a lock is granted now, or 0 if none is.
    pub longest_ttl: f64,
    /// How many nodes must grant such a lock.
    pub votes_needed: u32,
    /// The time until locks with a short ttl are granted, unless they already are or waiting does not help.
    pub short_ttl_wait: Option<f64>,
    /// The same for locks with any ttl.
    pub max_ttl_wait: Option<f64>,
}

/// Predicts what a process that starts now makes of these servers, which take the place of the nodes in `config`. A
/// node that cannot be used is `null`.
#[napi]
pub fn forecast(config: ClientConfig, servers: Vec<Option<ServerFacts>>) -> ForecastDetail {
    let config = Config { node_count: servers.len(), tracks_membership: true, ..config.to_core_config() };
    let servers: Vec<_> = servers.into_iter().map(|server| server.map(ObservedServer::from)).collect();

    let forecast = Forecast::new(&config, &servers);
    let (longest_ttl, votes_needed) = forecast.longest_ttl_and_votes.unwrap_or((Duration::ZERO, config.quorum));
    ForecastDetail {
        quarantines: forecast.quarantines.into_iter().map(|left| left.map_or(0.0, to_ms)).collect(),
        duplicates: forecast.duplicates.into_iter().map(|error| Some(error?.message.to_string())).collect(),
        longest_ttl: to_ms(longest_ttl),
        votes_needed: votes_needed as u32,
        short_ttl_wait: forecast.short_ttl_wait.map(to_ms),
        max_ttl_wait: forecast.max_ttl_wait.map(to_ms),
    }
}

impl From<ServerFacts> for ObservedServer {
    fn from(ServerFacts { run_id, uptime_seconds, is_in_cluster, memberships }: ServerFacts) -> Self {
        let uptime = uptime_seconds.and_then(ServerIdentity::plausible_uptime);
        let has_implausible_uptime = uptime_seconds.is_some() && uptime.is_none();
        let to_record = |facts: MembershipFacts| {
            let membership = Membership {
                node_count: facts.node_count.try_into().ok()?,
                quorum: facts.quorum.try_into().ok()?,
                max_ttl_ms: facts.max_ttl,
                are_trusted: facts.are_trusted,
                ..Membership::default()
            };
            let record = MembershipRecord {
                membership: membership.with_servers(facts.server_ids.iter().filter_map(|id| parse_server_id(id))),
                run_id_prefix: parse_server_id(run_id.as_ref()?)?,
                last_seen_s: (uptime?.as_secs() as u32).saturating_sub(facts.age_seconds.try_into().unwrap_or(0)),
            };
            Some((facts.prefix, record))
        };
        let records = memberships.into_iter().filter_map(to_record).collect();

        Self {
            identity: ServerIdentity {
                run_id: run_id.map(Into::into),
                uptime,
                has_implausible_uptime,
                is_in_cluster,
                ..Default::default()
            },
            records,
        }
    }
}

fn parse_server_id(run_id: &str) -> Option<u32> {
    u32::from_str_radix(run_id.get(..8)?, 16).ok()
}
