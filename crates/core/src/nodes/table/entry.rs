//! The state of one node, and the vetoes against its vote.

use core::time::Duration;

use crate::error::NodeError;
use crate::nodes::identity::ServerIdentity;
use crate::nodes::role::Role;
use crate::nodes::status::NodeStatus;
use crate::nodes::trust::ServerTrust;
use crate::time::Instant;

/// The state of one node.
#[derive(Clone, Debug, Hash)]
pub(super) struct NodeEntry {
    pub(super) status: NodeStatus,
    /// The latest server at this address. It outlives the connection, to be compared with the next server.
    pub(super) identity: Option<ServerIdentity>,
    /// When `identity` was read, which is the time that its uptime refers to.
    pub(super) identified_at: Instant,
    /// The latest connection has shown a `run_id`. If not, `identity` may be that of an earlier server.
    pub(super) is_identified: bool,
    pub(super) trust: ServerTrust,
    pub(super) vetoes: Vetoes,
    pub(super) role: Role,
    /// Why the node is no [`Role::Voter`].
    pub(super) error: Option<NodeError>,
    /// The smoothed round-trip time. Zero before the first reply.
    pub(super) srtt: Duration,
    /// The shortest round-trip time on the present connection, since a new one may lead somewhere else.
    pub(super) min_rtt: Option<Duration>,
}

impl NodeEntry {
    pub(super) fn new() -> Self {
        Self {
            status: NodeStatus::Connecting,
            identity: None,
            identified_at: Instant::ZERO,
            is_identified: false,
            trust: ServerTrust::MATURE,
            vetoes: Vetoes::default(),
            role: Role::Down,
            error: Some(NodeError::still_connecting()),
            srtt: Duration::ZERO,
            min_rtt: None,
        }
    }

    /// The role of a node that is reachable, and the reason for it.
    pub(super) fn judge(&self, now: Instant) -> (Role, Option<NodeError>) {
        let error = self.quarantine_error(now);
        (if error.is_some() { Role::Quarantined } else { Role::Voter }, error)
    }

    /// When holders have had their time to restore their keys on the latest server.
    pub(super) fn reclaim_end(&self) -> Instant {
        self.trust.reclaim_end().max(self.vetoes.unidentified_until.unwrap_or(Instant::ZERO))
    }

    pub(super) fn run_id(&self) -> Option<&str> {
        self.identity.as_ref()?.run_id.as_deref()
    }

    /// The error of a node that is reachable but must not vote in a normal round at `now`.
    pub(super) fn quarantine_error(&self, now: Instant) -> Option<NodeError> {
        let Vetoes { version_barrier_until, counted_twice_until, failover_until, unidentified_until } = self.vetoes;

        if is_period_running(version_barrier_until, now) {
            return Some(NodeError::outdated());
        }
        if let Some(end) = counted_twice_until.filter(|end| now < *end) {
            return Some(NodeError::quarantined(true, end.saturating_duration_since(now)));
        }
        self.trust
            .error(now)
            .or_else(|| is_period_running(unidentified_until, now).then(NodeError::unidentified))
            .or_else(|| is_period_running(failover_until, now).then(NodeError::failing_over))
    }
}

/// The reasons for which a node casts no vote for a while, however old its server is.
#[derive(Clone, Copy, Debug, Default, Hash)]
pub(super) struct Vetoes {
    /// A newer protocol version may be locking on the node, and would not respect the locks of this version.
    pub(super) version_barrier_until: Option<Instant>,
    /// A server with two addresses has restarted, and only this one has reconnected. What the server acknowledged under
    /// its other address still counts, so it must not count here, even for extensions, until those keys have expired.
    pub(super) counted_twice_until: Option<Instant>,
    /// Sentinel is promoting a replica of this server.
    pub(super) failover_until: Option<Instant>,
    /// The server showed its `run_id` on the previous connection, and hides it on this one.
    pub(super) unidentified_until: Option<Instant>,
}

impl Vetoes {
    /// When the last veto ends, if any is still running.
    pub(super) fn end_after(&self, now: Instant) -> Option<Instant> {
        let ends = [self.version_barrier_until, self.counted_twice_until, self.failover_until, self.unidentified_until];
        ends.into_iter().flatten().max().filter(|end| now < *end)
    }
}

/// Whether a period with this end is still running. `None` stands for a period that never began, or was cut short.
pub(super) fn is_period_running(end: Option<Instant>, now: Instant) -> bool {
    end.is_some_and(|end| now < end)
}
