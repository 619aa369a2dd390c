//! Resolves host names with the system's resolver, behind a process-wide cache.
//!
//! A lookup can take many seconds, for example if the first name server is dead, so callers do not count that time
//! against the server's timeout. Concurrent callers share one lookup, and while it is slow, they fall back on the last
//! known addresses (compare "serve-stale", RFC 8767).
//!
//! `getaddrinfo` blocks, so each query runs on a thread of its own. tokio's blocking pool is not used, because it
//! panics if the system cannot create another thread.

use std::collections::BTreeMap;
use std::io;
use std::net::{SocketAddr, ToSocketAddrs};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use quorlock_core::{NodeError, NodeErrorKind, Symptom};
use tokio::sync::{mpsc, oneshot};
use tokio::time::{Instant, timeout, timeout_at};

use crate::error;
use crate::options::{Host, IpFamily, Options};
use crate::poison::IgnorePoison;

/// After this long without a result, another query is started, and further ones at growing intervals. The system itself
/// repeats a lost query only after five seconds, and perhaps on a path that stays dead.
const DNS_RETRY_INTERVAL: Duration = Duration::from_secs(2);
/// The most queries in one lookup. With the usual settings, the system gives up on each after 10 to 20 s.
const DNS_MAX_ATTEMPTS: u32 = 5;
/// Once a lookup has taken this long, the last known addresses are used. It must be short, because holders have only a
/// second to reconnect and repair their locks after a server restarts.
pub(crate) const DNS_STALE_TIMEOUT: Duration = Duration::from_millis(500);

/// A socket address, together with the host that resolved to it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Endpoint {
    pub address: SocketAddr,
    /// The host name or IP address against which the server's TLS certificate is verified.
    pub(crate) host: Arc<str>,
}

/// Returns a host's endpoints in the order in which to try them. The list is never empty.
pub(crate) async fn resolve_host((host, port): &Host, options: &Options) -> Result<Vec<Endpoint>, NodeError> {
    let mut addresses = match host.parse() {
        Ok(ip) => vec![SocketAddr::new(ip, *port)],
        Err(_) => lookup_cached(host, options.dns_max_age).await?,
    };
    addresses.retain(|address| options.family.includes(address));
    for address in &mut addresses {
        address.set_port(*port);
    }

    if addresses.is_empty() {
        let version = if options.family == IpFamily::V4 { 4 } else { 6 };
        let message = format!("look up {host}: it has no IPv{version} address, which family: {version} asks for");
        return Err(NodeError::new(NodeErrorKind::Connect, message).with_symptom(Symptom::Unresolved));
    }

    let host: Arc<str> = host.as_str().into();
    Ok(interleave_families(addresses).into_iter().map(|address| Endpoint { address, host: host.clone() }).collect())
}

/// Alternates between IPv6 and IPv4 addresses (RFC 8305, section 4), because a whole family is often broken at once.
///
/// The resolver's order decides only which family comes first. Within a family the addresses are sorted: if they belong
/// to different servers, all processes must choose the same server, but resolvers rotate their results.
fn interleave_families(mut addresses: Vec<SocketAddr>) -> Vec<SocketAddr> {
    let is_first_ipv6 = addresses.first().is_some_and(SocketAddr::is_ipv6);
    addresses.sort_unstable();
    addresses.dedup();

    let mut counts_by_family = [0, 0];
    addresses.sort_by_cached_key(|address| {
        let rank = &mut counts_by_family[usize::from(address.is_ipv6())];
        *rank += 1;
        (*rank, address.is_ipv6() != is_first_ipv6)
    });
    addresses
}

/// Whether a connection to `current` should be replaced, given freshly resolved endpoints: either that address is gone,
/// or other processes would now choose a different address.
pub fn address_changed(endpoints: &[Endpoint], current: SocketAddr) -> bool {
    // Compare within the family in use. The preferred family may be broken, and must not be retried over and over.
    match endpoints.iter().find(|endpoint| endpoint.address.is_ipv6() == current.is_ipv6()) {
        Some(first) => first.address != current,
        None => !endpoints.is_empty(),
    }
}

/// The ports are still zero. These are socket addresses because an `IpAddr` cannot hold an IPv6 zone.
type LookupResult = Result<Vec<SocketAddr>, NodeError>;

/// A lookup in flight, and the callers that wait for its result.
struct PendingLookup {
    started_at: Instant,
    subscribers: Vec<oneshot::Sender<LookupResult>>,
}

/// All maps are keyed by host name.
struct DnsCache {
    /// Each entry has a task running [`lookup_with_retries`], which removes the entry when it is done.
    pending: BTreeMap<String, PendingLookup>,
    /// The latest result, even if it is an error, and when it arrived.
    results: BTreeMap<String, (Instant, LookupResult)>,
    /// The latest successful result, which is served while a lookup is slow.
    last_addresses: BTreeMap<String, Vec<SocketAddr>>,
}

static DNS_CACHE: Mutex<DnsCache> =
    Mutex::new(DnsCache { pending: BTreeMap::new(), results: BTreeMap::new(), last_addresses: BTreeMap::new() });

fn lock_cache() -> MutexGuard<'static, DnsCache> {
    DNS_CACHE.lock().ignore_poison()
}

/// Whether `ip` is among the last known addresses of `host`. Starts no lookup.
pub(crate) fn is_known_address(host: &str, ip: &str) -> bool {
    let cache = lock_cache();
    cache.last_addresses.get(host).into_iter().flatten().any(|address| address.ip().to_string() == ip)
}

/// Returns the cached result if it is younger than `max_age`. Otherwise joins the lookup in flight, or starts one.
async fn lookup_cached(host: &str, max_age: Duration) -> LookupResult {
    let (sender, receiver) = oneshot::channel();
    let (started_at, stale_addresses) = {
        let mut cache = lock_cache();
        if let Some((arrived_at, result)) = cache.results.get(host)
            && arrived_at.elapsed() < max_age
        {
            return result.clone();
        }

        let lookup = cache.pending.entry(host.to_owned()).or_insert_with(|| {
            // A separate task continues if this caller gives up, since the next caller needs the same result.
            tokio::spawn(lookup_with_retries(host.to_owned()));
            PendingLookup { started_at: Instant::now(), subscribers: Vec::new() }
        });
        lookup.subscribers.retain(|subscriber| !subscriber.is_closed());
        lookup.subscribers.push(sender);
        (lookup.started_at, cache.last_addresses.get(host).cloned())
    };

    let result =
        async { receiver.await.unwrap_or_else(|_| Err(NodeError::new(NodeErrorKind::Connect, "the process ends"))) };
    match stale_addresses {
        Some(addresses) => timeout_at(started_at + DNS_STALE_TIMEOUT, result).await.unwrap_or(Ok(addresses)),
        None => result.await,
    }
}

/// Starts queries until one of them completes, then caches its result and passes it to all subscribers.
async fn lookup_with_retries(host: String) {
    let (sender, mut receiver) = mpsc::channel(1);
    let mut attempts = 0..DNS_MAX_ATTEMPTS;
    let result = loop {
        let time_limit = match attempts.next() {
            Some(attempt) => {
                spawn_query(&host, sender.clone());
                DNS_RETRY_INTERVAL + DNS_RETRY_INTERVAL / 2 * attempt
            }
            None => Duration::MAX,
        };
        if let Ok(Some(result)) = timeout(time_limit, receiver.recv()).await {
            break result;
        }
    };

    // Even a temporary failure is reported, rather than masked with stale addresses. Docker reports one for a stopped
    // container, whose address may already belong to another container.
    let result =
        result.map_err(|error| error::from_io(&error, &format!("look up {host}")).with_symptom(Symptom::Unresolved));

    let mut cache = lock_cache();
    let lookup = cache.pending.remove(&host);
    for subscriber in lookup.into_iter().flat_map(|lookup| lookup.subscribers) {
        // The subscriber may have given up, for example because its node was closed.
        let _ = subscriber.send(result.clone());
    }
    if let Ok(addresses) = &result {
        cache.last_addresses.insert(host.clone(), addresses.clone());
    }
    cache.results.insert(host, (Instant::now(), result));
}

/// Calls the system's resolver on a new thread. Failure to create the thread is reported as the query's result.
fn spawn_query(host: &str, results: mpsc::Sender<io::Result<Vec<SocketAddr>>>) {
    let host = host.to_owned();
    let sender = results.clone();
    let query = move || {
        let result = (&*host, 0).to_socket_addrs().map(Iterator::collect);
        // Sending fails if another query has finished first.
        let _ = sender.try_send(result);
    };

    if let Err(error) = std::thread::Builder::new().name("quorlock-names".into()).spawn(query) {
        let _ = results.try_send(Err(error));
    }
}

/// Makes all lookups of this host hang.
#[cfg(test)]
pub(crate) fn stall_lookup(host: &str) {
    lock_cache().pending.insert(host.to_owned(), PendingLookup { started_at: Instant::now(), subscribers: Vec::new() });
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_families_alternate_and_the_resolver_decides_only_which_is_first() {
        let resolved = parse(&["[::2]:1", "1.1.1.2:1", "[::3]:1", "[::1]:1", "1.1.1.1:1", "[::2]:1"]);
        assert_eq!(interleave_families(resolved), parse(&["[::1]:1", "1.1.1.1:1", "[::2]:1", "1.1.1.2:1", "[::3]:1"]));
        let resolved = parse(&["1.1.1.1:1", "[::1]:1"]);
        assert_eq!(interleave_families(resolved.clone()), resolved);
        assert_eq!(interleave_families(Vec::new()), []);
    }

    #[test]
    fn a_connection_is_replaced_if_its_address_is_gone_or_not_the_first_of_its_family() {
        let is_replaced = |resolved: &[&str], current: &str| {
            let endpoint = |address| Endpoint { address, host: "".into() };
            address_changed(&parse(resolved).into_iter().map(endpoint).collect::<Vec<_>>(), parse(&[current])[0])
        };
        assert!(!is_replaced(&["[::1]:1", "1.1.1.1:1", "1.1.1.2:1"], "1.1.1.1:1"));
        assert!(is_replaced(&["[::1]:1", "1.1.1.1:1", "1.1.1.2:1"], "1.1.1.2:1"));
        assert!(is_replaced(&["1.1.1.3:1"], "1.1.1.2:1"));
        assert!(is_replaced(&["[::1]:1"], "1.1.1.2:1"));
        assert!(!is_replaced(&[], "1.1.1.2:1"), "the name has no address of the wanted family");
    }

    fn parse(texts: &[&str]) -> Vec<SocketAddr> {
        texts.iter().map(|text| text.parse().unwrap()).collect()
    }
}
