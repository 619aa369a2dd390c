//! See the items below.

use alloc::sync::Arc;
use core::time::Duration;

use crate::prelude::*;

// Which server answers at an address.

/// What a server says about itself when the client connects.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct ServerIdentity {
    /// The server's `run_id`, which changes with each restart. `None` if the server does not tell it.
    pub run_id: Option<Arc<str>>,
    /// The server's `master_replid`, if it has been a replica since its start. It changes with each promotion. After a
    /// long time the server forgets that it was a replica.
    pub promoted_replid: Option<Arc<str>>,
    /// How long the server has been running, in whole seconds.
    pub uptime: Option<Duration>,
    /// Differs for each connection to any server. `None` if the server does not number its connections.
    pub connection_id: Option<u64>,
    /// The server is one of a Redis Cluster, whose every address leads to the one server that has the locks.
    pub is_in_cluster: bool,
}

impl ServerIdentity {
    /// Whether the server's data may differ from that of the server `before`: it is another server, has restarted, or
    /// was a replica meanwhile. `None` if one of them does not tell its `run_id`.
    fn differs_from(&self, before: &Self) -> Option<bool> {
        let is_promoted = self.promoted_replid.is_some() && self.promoted_replid != before.promoted_replid;
        Some(self.run_id.as_ref()? != before.run_id.as_ref()? || is_promoted)
    }

    /// A text that changes whenever the server may have lost data: with each restart, and with each promotion. `None` if the server
    /// hides its `run_id`.
    pub fn incarnation(&self) -> Option<Arc<str>> {
        let run = self.run_id.clone()?;
        Some(match &self.promoted_replid {
            Some(promotion) => format!("{run}/{promotion}").into(),
            None => run,
        })
    }

    /// An unknown server is neither the same nor another one.
    pub fn is_other_than(&self, before: &Self) -> bool {
        self.differs_from(before) == Some(true)
    }

    pub fn is_same_as(&self, before: &Self) -> bool {
        self.differs_from(before) == Some(false)
    }
}
