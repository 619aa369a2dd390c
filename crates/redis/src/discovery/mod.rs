//! Finds the server that is currently a node's primary. Every connection begins here.
//!
//! [`resolve`] turns each kind of [`Address`] into endpoints: host names go through DNS, and a Sentinel group through
//! [`sentinel`]. A cluster is recognizable only once the client is logged in to one of its servers, so [`cluster`] is
//! consulted later, while connecting. Both remember the other servers that they learn about in [`peers`].

pub(crate) mod cluster;
mod peers;
mod recent;
pub(crate) mod sentinel;

use std::time::Duration;

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use quorlock_core::NodeError;
use tokio::time::timeout;

use self::peers::discovered_peers;
use self::sentinel::SentinelPool;
use crate::error::add_discovery_context;
use crate::options::{Address, Host, Options};
use crate::transport::dns::{DNS_STALE_TIMEOUT, Endpoint, resolve_host};

/// Returns a node's endpoints in the order in which to try them. A Unix socket has none.
pub async fn resolve(options: &Options) -> Result<Vec<Endpoint>, NodeError> {
    resolve_with(options, &mut SentinelPool::default()).await
}

/// Like [`resolve`], but reuses the Sentinel connections in `pool`, and leaves them there for the next time.
pub async fn resolve_with(options: &Options, pool: &mut SentinelPool) -> Result<Vec<Endpoint>, NodeError> {
    match &options.address {
        Address::Unix { .. } => Ok(Vec::new()),
        Address::Tcp { hosts } => resolve_hosts(hosts, options).await,
        Address::Sentinels { sentinels, group } => {
            let primary = sentinel::find_primary(options, sentinels, group, pool).await?;
            resolve_host(&primary, options).await.map_err(|error| add_discovery_context(options, error))
        }
    }
}

/// Resolves the hosts concurrently, and returns their endpoints in the configured order. One reachable seed is enough
/// for a cluster, so once a host is resolved, the remaining lookups get only a short time.
async fn resolve_hosts(hosts: &[Host], options: &Options) -> Result<Vec<Endpoint>, NodeError> {
    let mut lookups: FuturesUnordered<_> = hosts.iter().map(|host| resolve_host(host, options)).collect();
    let mut endpoints = Vec::new();
    let mut last_error = None;
    loop {
        let time_limit = if endpoints.is_empty() { Duration::MAX } else { DNS_STALE_TIMEOUT };
        match timeout(time_limit, lookups.next()).await {
            Ok(Some(Ok(resolved))) => endpoints.extend(resolved),
            Ok(Some(Err(error))) => last_error = Some(error),
            Ok(None) | Err(_) => break,
        }
    }

    endpoints.sort_by_key(|Endpoint { host, address }| {
        hosts.iter().position(|(name, port)| **name == **host && *port == address.port())
    });

    // Even if no seed resolves, a cluster may still be reachable through the peers that it has announced earlier.
    match last_error {
        Some(error) if endpoints.is_empty() && discovered_peers(hosts).is_empty() => Err(error),
        _ => Ok(endpoints),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::transport::dns::stall_lookup;

    #[test]
    fn a_stalled_lookup_does_not_delay_the_other_seeds_of_a_cluster() {
        stall_lookup("silent.test");
        let hosts = ["silent.test", "localhost"].map(|host| (host.to_owned(), 6379)).to_vec();
        let options = Options::new(Address::Tcp { hosts });
        let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build().unwrap();

        let resolved = runtime.block_on(async { timeout(DNS_STALE_TIMEOUT * 10, resolve(&options)).await });
        assert!(resolved.is_ok_and(|endpoints| !endpoints.unwrap().is_empty()));
    }
}
