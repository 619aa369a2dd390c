//! What a process writes to the nodes about its membership, and reads from them about other processes.

use crate::nodes::mask::MAX_NODES;
use crate::prelude::*;

/// The list of nodes that a process uses.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Membership {
    pub node_count: u8,
    pub quorum: u8,
    pub max_ttl_ms: u32,
    /// The servers whose votes count for the process: the first eight digits of each `run_id`, in ascending order. The
    /// rest is 0.
    pub servers: [u32; MAX_NODES],
}

impl Membership {
    /// The number of nodes, and the quorum.
    pub fn size_and_quorum(&self) -> (u8, u8) {
        (self.node_count, self.quorum)
    }

    pub fn servers(&self) -> &[u32] {
        let end = self.servers.iter().position(|server| *server == 0);
        &self.servers[..end.unwrap_or(MAX_NODES)]
    }

    /// The same list with these servers.
    pub fn with_servers(mut self, servers: impl Iterator<Item = u32>) -> Self {
        let mut sorted: Vec<u32> = servers.take(MAX_NODES).collect();
        sorted.sort_unstable();
        self.servers = [0; MAX_NODES];
        self.servers[..sorted.len()].copy_from_slice(&sorted);
        self
    }
}

/// What a node's record says of a list. Times are in whole seconds of the node's uptime.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct MembershipRecord {
    pub membership: Membership,
    /// The first eight digits of the node's `run_id`. After a restart, the entry does not count any more.
    pub run_id_prefix: u32,
    /// Since when processes with this list have been able to lock.
    pub first_seen_s: u32,
    /// When a process last reported the list.
    pub last_seen_s: u32,
}
