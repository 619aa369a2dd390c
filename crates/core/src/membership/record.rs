//! What a process writes to the nodes about its membership, and reads from them about other processes.
//!
//! The wire format is described in `codec/membership.rs` of the `quorlock-redis` crate.

use crate::nodes::mask::MAX_NODES;
use crate::prelude::*;

/// The nodes and the quorum with which a process locks.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Membership {
    pub node_count: u8,
    pub quorum: u8,
    /// The process's `maxTtl`, which bounds how long its locks can outlive it.
    pub max_ttl_ms: u32,
    /// The servers that may count for the process's locks, each identified by the first eight hex digits of its
    /// `run_id`. They are in ascending order, and padded with zeros.
    pub servers: [u32; MAX_NODES],
    /// The process counts the votes of all these servers in full, because they have forgotten no valid lock.
    pub are_trusted: bool,
}

impl Membership {
    /// The number of nodes, and the quorum.
    pub fn size_and_quorum(&self) -> (u8, u8) {
        (self.node_count, self.quorum)
    }

    /// The servers without the padding.
    pub fn servers(&self) -> &[u32] {
        let end = self.servers.iter().position(|server| *server == 0);
        &self.servers[..end.unwrap_or(MAX_NODES)]
    }

    /// Returns this membership with its servers replaced.
    pub fn with_servers(mut self, servers: impl Iterator<Item = u32>) -> Self {
        let mut sorted: Vec<u32> = servers.take(MAX_NODES).collect();
        sorted.sort_unstable();

        self.servers = [0; MAX_NODES];
        self.servers[..sorted.len()].copy_from_slice(&sorted);
        self
    }
}

/// A node's record that a membership is in use. All processes with the same membership refresh the same record.
///
/// Its time is in whole seconds of the uptime of the server that stores the record, so it does not depend on the clocks
/// of the processes. Redis derives its uptime from its own wall clock, however. After a step of that clock, a restart
/// can look like a change of the nodes until the record has expired, which costs latency but not safety.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct MembershipRecord {
    pub membership: Membership,
    /// The first eight hex digits of the `run_id` of the server that stores the record. A record that has survived a
    /// restart is ignored, because its time refers to the earlier run.
    pub run_id_prefix: u32,
    /// When a process last reported this membership.
    pub last_seen_s: u32,
}
