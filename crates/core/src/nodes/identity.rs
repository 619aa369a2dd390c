//! Identifies the server behind a node's address, so that the engine can notice restarts, failovers and duplicates.

use alloc::sync::Arc;
use core::time::Duration;

use crate::prelude::*;

/// What a server reports about itself in the handshake.
///
/// A server may withhold any of this, for example if an ACL denies `INFO`. Comparing two identities therefore has three
/// outcomes: if either lacks a `run_id`, both [`Self::is_known_same_as`] and [`Self::is_known_to_differ_from`] are
/// false.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct ServerIdentity {
    /// The server's `run_id`, which changes with each restart.
    pub run_id: Option<Arc<str>>,
    /// The server's `master_replid`, if it may have been a replica at some time since its start. It changes with each
    /// promotion. After a long time, the server forgets that it was a replica.
    pub promoted_replid: Option<Arc<str>>,
    /// How long the server has been running, in whole seconds.
    pub uptime: Option<Duration>,
    /// The server reports an uptime that makes no sense, so `uptime` is `None`. It counts as just started, but not as
    /// having started together with any other server.
    pub has_implausible_uptime: bool,
    /// Differs for each connection to any server. `None` if the server does not report a client id.
    pub connection_id: Option<u64>,
    /// The server is part of a Redis Cluster. All addresses of a cluster resolve to the one server that has the locks.
    pub is_in_cluster: bool,
    /// The server is known to have taken over no keys, whether from a disk or from another server.
    pub has_started_empty: bool,
}

impl ServerIdentity {
    /// The uptime of a server that reports this many seconds, unless that makes no sense.
    ///
    /// Redis derives its uptime from the wall clock. It is negative after that clock has been set back, and decades
    /// long if the machine has booted in 1970. Such a server may have started at any time, including just now.
    pub fn plausible_uptime(reported_s: i64) -> Option<Duration> {
        const MAX_UPTIME_S: u64 = 25 * 365 * 86_400;

        let seconds = u64::try_from(reported_s).ok().filter(|seconds| *seconds <= MAX_UPTIME_S);
        seconds.map(Duration::from_secs)
    }

    /// Whether this server's data may differ from that of `previous`, because it is another server, has restarted, or
    /// has been a replica meanwhile. `None` if either hides its `run_id`.
    fn differs_from(&self, previous: &Self) -> Option<bool> {
        let was_promoted = self.promoted_replid.is_some() && self.promoted_replid != previous.promoted_replid;
        Some(self.run_id.as_ref()? != previous.run_id.as_ref()? || was_promoted)
    }

    /// A string that changes whenever the server may have lost data, which is with each restart and each promotion.
    /// `None` if the server hides its `run_id`.
    pub fn incarnation(&self) -> Option<Arc<str>> {
        let run_id = self.run_id.clone()?;
        Some(match &self.promoted_replid {
            Some(replid) => format!("{run_id}/{replid}").into(),
            None => run_id,
        })
    }

    /// Whether the server is known to have been restarted, promoted or replaced since `previous`.
    pub fn is_known_to_differ_from(&self, previous: &Self) -> bool {
        self.differs_from(previous) == Some(true)
    }

    /// Whether the server is known to be `previous`, with no restart or promotion in between.
    pub fn is_known_same_as(&self, previous: &Self) -> bool {
        self.differs_from(previous) == Some(false)
    }
}
