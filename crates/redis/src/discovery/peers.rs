//! Remembers the Sentinels or cluster servers that the configured ones have announced.
//!
//! The configured hosts, called seeds, may all fail or be replaced while the process runs. The discovered peers then
//! still lead to the primary. They are stored for the whole process, and kept until the next announcement.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Mutex, MutexGuard};

use crate::options::{Host, Options};
use crate::poison::IgnorePoison;
use crate::transport::dns::is_known_address;

/// How many peers are remembered for each list of seeds.
const MAX_DISCOVERED_PEERS: usize = 16;

type PeersBySeeds = BTreeMap<Vec<Host>, Vec<Host>>;

static PEERS: Mutex<PeersBySeeds> = Mutex::new(BTreeMap::new());

fn lock_peers() -> MutexGuard<'static, PeersBySeeds> {
    PEERS.lock().ignore_poison()
}

/// The peers that were last announced for these seeds.
pub(super) fn discovered_peers(seeds: &[Host]) -> Vec<Host> {
    lock_peers().get(seeds).cloned().unwrap_or_default()
}

/// Replaces the peers of these seeds. Announced hosts that are seeds themselves, by name or by address, are left out.
pub(super) fn set_discovered_peers(seeds: &[Host], announced: &[Host]) {
    let is_seed = |(host, port): &Host| {
        seeds.iter().any(|(name, seed_port)| seed_port == port && (name == host || is_known_address(name, host)))
    };
    let peers: BTreeSet<_> = announced.iter().filter(|host| !is_seed(host)).cloned().collect();
    let peers = peers.into_iter().take(MAX_DISCOVERED_PEERS).collect();

    lock_peers().insert(seeds.to_vec(), peers);
}

/// Translates an announced host to the address at which this process can reach it, according to `natMap`.
pub(super) fn map_nat(options: &Options, announced: Host) -> Host {
    let (host, port) = &announced;
    // Servers announce an IPv6 address without the brackets in which URLs and our errors put it.
    let spellings = [format!("{host}:{port}"), format!("[{host}]:{port}")];
    spellings.iter().find_map(|spelling| options.nat_map.get(spelling)).cloned().unwrap_or(announced)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::options::Address;

    #[test]
    fn an_ipv6_address_in_the_nat_map_matches_with_or_without_brackets() {
        let gateway: Host = ("gateway".into(), 7001);
        for spelling in ["[::1]:6379", "::1:6379"] {
            let mut options = Options::new(Address::Tcp { hosts: Vec::new() });
            options.nat_map.insert(spelling.into(), gateway.clone());
            assert_eq!(map_nat(&options, ("::1".into(), 6379)), gateway, "{spelling}");
            assert_eq!(map_nat(&options, ("::1".into(), 6380)), ("::1".into(), 6380));
        }
    }
}
