//! Finds out where a server is: looks up host names, asks Sentinels, and puts the addresses in order. Every connection begins here.
//! Also remembers which other Sentinels, or servers of a cluster, the servers in the settings have named.
//!
//! The system may take many seconds to look up a name, for example if its first name server is dead. So callers do not count this time as
//! the server's. While name servers, Sentinels or clusters do not answer, their last answers count.
//!
//! Each lookup has a thread of its own. tokio would panic if the system has none left.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::{SocketAddr, ToSocketAddrs};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use quorlock_core::{NodeError, NodeErrorKind};
use tokio::sync::{mpsc, oneshot};
use tokio::time::{Instant, timeout, timeout_at};

use crate::discovery::sentinel;
use crate::discovery::sentinel::SentinelPool;
use crate::error;
use crate::options::{Address, Host, IpFamily, Options};

/// After this long without an answer, the client asks the system for the name once more, and then ever more rarely. If a question was
/// lost in an outage of the name servers, the system repeats it only after five seconds, and perhaps on a path that stays dead.
const DNS_RETRY_INTERVAL: Duration = Duration::from_secs(2);
/// How often it asks until the first answer. With the usual settings, the system gives up after 10 to 20 s.
const DNS_MAX_ATTEMPTS: u32 = 5;
/// If the name servers have not answered for this long, their last answer counts. After a restart, holders have a second to bring
/// their keys back.
const DNS_STALE_TIMEOUT: Duration = Duration::from_millis(500);
/// At most this many Sentinels or servers of a cluster are remembered besides those that the settings of a node name.
const MAX_DISCOVERED_PEERS: usize = 16;

/// Where a server is.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Endpoint {
    pub address: SocketAddr,
    /// The name that leads there. The server's certificate must have it.
    pub(crate) host: Arc<str>,
}

/// The places of a server, in the order in which they are tried. None for a socket path.
pub async fn resolve(options: &Options) -> Result<Vec<Endpoint>, NodeError> {
    resolve_with(options, &mut SentinelPool::default()).await
}

/// Keeps the connections to Sentinels for the next time.
pub async fn resolve_with(options: &Options, open: &mut SentinelPool) -> Result<Vec<Endpoint>, NodeError> {
    match &options.address {
        Address::Unix { .. } => Ok(Vec::new()),
        Address::Tcp { hosts } => resolve_hosts(hosts, options).await,
        Address::Sentinels { sentinels, group } => {
            let primary = sentinel::find_primary(options, sentinels, group, open).await?;
            resolve_host(&primary, options).await.map_err(|fault| add_discovery_context(options, fault))
        }
    }
}

/// The places of several hosts, in their order. One of them is enough, so the others get little time once one is known.
async fn resolve_hosts(hosts: &[Host], options: &Options) -> Result<Vec<Endpoint>, NodeError> {
    let mut asked: FuturesUnordered<_> = hosts.iter().map(|host| resolve_host(host, options)).collect();
    let (mut found, mut fault) = (Vec::new(), None);
    while let Ok(Some(answer)) =
        timeout(if found.is_empty() { Duration::MAX } else { DNS_STALE_TIMEOUT }, asked.next()).await
    {
        match answer {
            Ok(places) => found.extend(places),
            Err(other) => fault = Some(other),
        }
    }
    found.sort_by_key(|Endpoint { host, address }| {
        hosts.iter().position(|(name, port)| **name == **host && *port == address.port())
    });
    fault.filter(|_| found.is_empty() && discovered_peers(hosts).is_empty()).map_or(Ok(found), Err)
}

pub(crate) async fn resolve_host((host, port): &Host, options: &Options) -> Result<Vec<Endpoint>, NodeError> {
    let mut of_family = match host.parse() {
        Ok(ip) => vec![SocketAddr::new(ip, *port)],
        Err(_) => lookup_cached(host, options.dns_max_age).await?,
    };
    of_family.retain(|address| options.family.includes(address));
    of_family.iter_mut().for_each(|address| address.set_port(*port));
    if of_family.is_empty() {
        let version = if options.family == IpFamily::V4 { 4 } else { 6 };
        let text = format!("look up {host}: it has no IPv{version} address, which family: {version} asks for");
        return Err(NodeError::new(NodeErrorKind::Connect, text));
    }
    let host: Arc<str> = host.as_str().into();
    Ok(interleave_families(of_family).into_iter().map(|address| Endpoint { address, host: host.clone() }).collect())
}

/// Alternates IPv6 and IPv4 addresses. Usually a whole family is broken, so the first two tries should differ in it.
/// The resolver's order decides which family is first. Within a family the addresses are sorted: if they lead to several
/// servers, all processes must choose the same one, and resolvers change their order with each answer.
fn interleave_families(mut addresses: Vec<SocketAddr>) -> Vec<SocketAddr> {
    let is_first_ipv6 = addresses.first().is_some_and(SocketAddr::is_ipv6);
    addresses.sort_unstable();
    addresses.dedup();
    let mut counts = [0, 0];
    addresses.sort_by_cached_key(|address| {
        let count = &mut counts[usize::from(address.is_ipv6())];
        *count += 1;
        (*count, address.is_ipv6() != is_first_ipv6)
    });
    addresses
}

/// Whether a connection to the address `present` should be replaced: the server is not there any more, or other processes
/// would choose another address.
pub fn address_changed(places: &[Endpoint], present: SocketAddr) -> bool {
    // A family that does not work must not be tried again and again.
    let first = places.iter().find(|place| place.address.is_ipv6() == present.is_ipv6());
    first.map_or(!places.is_empty(), |first| first.address != present)
}

/// The addresses have no port yet. Some IPv6 addresses have a zone.
type LookupResult = Result<Vec<SocketAddr>, NodeError>;

/// A name that is being looked up.
struct PendingLookup {
    since: Instant,
    waiting: Vec<oneshot::Sender<LookupResult>>,
}

struct DnsCache {
    questions: BTreeMap<String, PendingLookup>,
    /// The last answer for each name, and when it came.
    answers: BTreeMap<String, (Instant, LookupResult)>,
    /// The last addresses of each name.
    addresses: BTreeMap<String, Vec<SocketAddr>>,
    /// The other Sentinels, or servers of the cluster, of those that the settings name.
    others: BTreeMap<Vec<Host>, Vec<Host>>,
}

static DNS_CACHE: Mutex<DnsCache> = Mutex::new(DnsCache {
    questions: BTreeMap::new(),
    answers: BTreeMap::new(),
    addresses: BTreeMap::new(),
    others: BTreeMap::new(),
});

fn known() -> MutexGuard<'static, DnsCache> {
    DNS_CACHE.lock().unwrap_or_else(PoisonError::into_inner)
}

/// An answer that is younger than `age` will do.
async fn lookup_cached(host: &str, age: Duration) -> LookupResult {
    let (answer, answered) = oneshot::channel();
    let (since, last) = {
        let mut known = known();
        if let Some((_, found)) = known.answers.get(host).filter(|(at, _)| at.elapsed() < age) {
            return found.clone();
        }
        let question = known.questions.entry(host.to_owned()).or_insert_with(|| {
            // It goes on if this caller gives up: the next one needs the same answer.
            tokio::spawn(lookup_with_retries(host.to_owned()));
            PendingLookup { since: Instant::now(), waiting: Vec::new() }
        });
        question.waiting.retain(|other| !other.is_closed());
        question.waiting.push(answer);
        (question.since, known.addresses.get(host).cloned())
    };
    let ended = |_| Err(NodeError::new(NodeErrorKind::Connect, "the process ends"));
    let answered = async { answered.await.unwrap_or_else(ended) };
    match last {
        Some(last) => timeout_at(since + DNS_STALE_TIMEOUT, answered).await.unwrap_or(Ok(last)),
        None => answered.await,
    }
}

/// Passes the system's first answer to every waiting caller.
async fn lookup_with_retries(host: String) {
    let (sender, mut answers) = mpsc::channel(1);
    let mut tries = 0..DNS_MAX_ATTEMPTS;
    let found = loop {
        let patience = match tries.next() {
            Some(earlier) => {
                start_lookup(&host, sender.clone());
                DNS_RETRY_INTERVAL + DNS_RETRY_INTERVAL / 2 * earlier
            }
            None => Duration::MAX,
        };
        if let Ok(Some(found)) = timeout(patience, answers.recv()).await {
            break found;
        }
    };
    // Even a temporary failure counts: Docker reports one for a stopped container, and another container may have its address by then.
    let found = found.map_err(|error| error::from_io(&error, &format!("look up {host}")));
    let mut known = known();
    let question = known.questions.remove(&host);
    for answer in question.into_iter().flat_map(|question| question.waiting) {
        // The caller is gone if the node was closed.
        let _ = answer.send(found.clone());
    }
    if let Ok(found) = &found {
        known.addresses.insert(host.clone(), found.clone());
    }
    known.answers.insert(host, (Instant::now(), found));
}

/// The servers that `named` have told of when they last answered.
pub(crate) fn discovered_peers(named: &[Host]) -> Vec<Host> {
    known().others.get(named).cloned().unwrap_or_default()
}

/// Remembers the servers that `named` have told of. Leaves out those that a name among `named` leads to.
pub(crate) fn set_discovered_peers(named: &[Host], told: &[Host]) {
    let mut known = known();
    let leads_to = |name: &String, host: &str| {
        name == host
            || known.addresses.get(name).is_some_and(|found| found.iter().any(|one| one.ip().to_string() == host))
    };
    let is_new = |(host, port): &Host| !named.iter().any(|(name, at)| at == port && leads_to(name, host));
    let others: BTreeSet<_> = told.iter().filter(|host| is_new(host)).cloned().collect();
    let others = others.into_iter().take(MAX_DISCOVERED_PEERS).collect();
    known.others.insert(named.to_vec(), others);
}

fn start_lookup(host: &str, answers: mpsc::Sender<io::Result<Vec<SocketAddr>>>) {
    let (name, answer) = (host.to_owned(), answers.clone());
    let work = move || {
        let found = (&*name, 0).to_socket_addrs().map(Iterator::collect);
        // An earlier answer may have come from another thread.
        let _ = answer.try_send(found);
    };
    if let Err(error) = std::thread::Builder::new().name("quorlock-names".into()).spawn(work) {
        let _ = answers.try_send(Err(error));
    }
}

/// The address by which this process reaches a host that a Sentinel or a cluster has named.
pub(crate) fn map_nat(options: &Options, told: Host) -> Host {
    options.nat_map.get(&format!("{}:{}", told.0, told.1)).cloned().unwrap_or(told)
}

/// Says who has named the address. It may lead there only from their network: then `natMap` helps.
pub(crate) fn add_discovery_context(options: &Options, NodeError { code, message }: NodeError) -> NodeError {
    let teller = if options.has_sentinels() { "The Sentinels name" } else { "The cluster names" };
    let mapped = if options.nat_map.is_empty() { "" } else { ", or one that natMap translates to it" };
    NodeError::new(code, format!("{message}. {teller} this address{mapped}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_families_alternate_and_the_resolver_decides_only_which_is_first() {
        let found = parse(&["[::2]:1", "1.1.1.2:1", "[::3]:1", "[::1]:1", "1.1.1.1:1", "[::2]:1"]);
        assert_eq!(interleave_families(found), parse(&["[::1]:1", "1.1.1.1:1", "[::2]:1", "1.1.1.2:1", "[::3]:1"]));
        let found = parse(&["1.1.1.1:1", "[::1]:1"]);
        assert_eq!(interleave_families(found.clone()), found);
        assert_eq!(interleave_families(Vec::new()), []);
    }

    #[test]
    fn a_connection_is_replaced_if_its_address_is_gone_or_not_the_first_of_its_family() {
        let is_replaced = |found: &[&str], present: &str| {
            let place = |address| Endpoint { address, host: "".into() };
            address_changed(&parse(found).into_iter().map(place).collect::<Vec<_>>(), parse(&[present])[0])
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

    #[test]
    fn a_name_without_an_answer_does_not_delay_the_others_of_a_cluster() {
        let question = || PendingLookup { since: Instant::now(), waiting: Vec::new() };
        known().questions.insert("silent.test".into(), question());
        let hosts = ["silent.test", "localhost"].map(|host| (host.to_owned(), 6379)).to_vec();
        let options = Options::new(Address::Tcp { hosts });
        let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build().unwrap();
        let found = runtime.block_on(async { timeout(DNS_STALE_TIMEOUT * 10, resolve(&options)).await });
        assert!(found.is_ok_and(|places| !places.unwrap().is_empty()));
    }
}
