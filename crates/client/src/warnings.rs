//! Warnings about nodes that reply, but are set up in a way that locks cannot rely on.

use std::time::Duration;

use quorlock_core::{MembershipReply, NodeError, NodeErrorKind, Reply, TokenRejection, Vote};
use quorlock_redis::ServerInfo;

/// The clock skew between this process and a server above which the user is warned. A smaller skew at worst costs
/// fenced locks a second round trip.
const CLOCK_SKEW_THRESHOLD: Duration = Duration::from_secs(5);

/// What a warning is about. Each topic is warned of once for each node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WarningTopic {
    /// The server hides its `run_id`, or refuses `SCRIPT LOAD`.
    Server,
    /// The server evicts keys when it is full.
    Eviction,
    /// The server's clock differs from this process's.
    Clock,
    /// The server refuses commands that locks need.
    Permissions,
    /// The server does not notify waiters.
    Notifications,
    /// The Sentinels reject the client.
    Sentinels,
    /// Other processes use other nodes.
    Membership,
    /// A newer version has set its version barrier.
    Version,
}

/// Remembers which warnings an engine has emitted, so that it does not repeat them.
#[derive(Debug, Default)]
pub(super) struct Warnings {
    /// The node index and the topic of each warning.
    emitted: Vec<(usize, WarningTopic)>,
}

impl Warnings {
    /// Records a warning. Returns true if it is the first for this node and topic, and should be emitted.
    pub(super) fn record(&mut self, node: usize, topic: WarningTopic) -> bool {
        let is_new = !self.emitted.contains(&(node, topic));
        if is_new {
            self.emitted.push((node, topic));
        }
        is_new
    }

    /// Records that a problem is resolved, so that the warning is emitted again if the problem returns.
    pub(super) fn forget(&mut self, node: usize, topic: WarningTopic) {
        self.emitted.retain(|warning| *warning != (node, topic));
    }
}

pub(super) const MEMBERSHIP_CONFLICT_WARNING: &str = "for half an hour, other processes have used other nodes with \
    this keyPrefix. If a node fails, two of them can hold one lock. Give all processes the same nodes, or a keyPrefix \
    of their own: quorlock/docs/operations/maintenance.md#changing-the-nodes";

/// Returns the topic and the message of the warning that a reply calls for, if any. `local_us` reads this process's
/// clock, in microseconds since the Unix epoch.
pub(super) fn from_reply(reply: &Reply, local_us: impl FnOnce() -> u64) -> Option<(WarningTopic, String)> {
    match reply {
        Reply::Vote(Vote { error: Some(error), .. }) => from_error(error),
        Reply::Vote(Vote { token_rejection: Some(TokenRejection { clock: Some(clock), .. }), .. }) => {
            from_clock(*clock, local_us())
        }
        Reply::Membership(membership) if !membership.version_barrier_for.is_zero() => {
            Some((WarningTopic::Version, NodeError::outdated().message.to_string()))
        }
        Reply::Membership(MembershipReply { clock: Some(clock), .. }) => from_clock(*clock, local_us()),
        _ => None,
    }
}

/// Returns the warnings that the result of a handshake calls for.
pub(super) fn from_server_info(info: &ServerInfo, local_us: u64) -> impl Iterator<Item = (WarningTopic, String)> {
    let server_warning = info.warning.clone().map(|message| (WarningTopic::Server, message));
    let eviction_warning = info.eviction_policy.as_deref().map(from_eviction_policy);
    let clock_warning = info.clock_us.and_then(|clock| from_clock(clock, local_us));
    server_warning.into_iter().chain(eviction_warning).chain(clock_warning)
}

/// The message for a server that has refused the subscription to notifications.
pub(super) fn polling_warning(error: &NodeError) -> String {
    format!("the server does not call waiting processes, so they poll instead: {}", error.message)
}

fn from_error(error: &NodeError) -> Option<(WarningTopic, String)> {
    matches!(error.kind, NodeErrorKind::NoPerm | NodeErrorKind::KeyDenied)
        .then(|| (WarningTopic::Permissions, format!("the server refuses commands that locks need: {}", error.message)))
}

fn from_eviction_policy(policy: &str) -> (WarningTopic, String) {
    let message = format!("the server evicts keys when it is full (maxmemory-policy {policy}), so locks may be lost");
    (WarningTopic::Eviction, message)
}

fn from_clock(clock: u64, local_us: u64) -> Option<(WarningTopic, String)> {
    let skew = Duration::from_micros(clock.abs_diff(local_us));
    let direction = if clock > local_us { "ahead of" } else { "behind" };
    let message = || format!("the server's clock is {:.1} s {direction} this process's", skew.as_secs_f64());
    (skew > CLOCK_SKEW_THRESHOLD).then(|| (WarningTopic::Clock, message()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorlock_core::KeyReply;

    const LOCAL_US: u64 = 1_750_000_000_000_000;

    const THRESHOLD_US: u64 = CLOCK_SKEW_THRESHOLD.as_micros() as u64;

    fn tokens_rejected(clock: Option<u64>) -> Reply {
        Reply::from_iter([KeyReply::TokensRejected(TokenRejection { fence: 2 * LOCAL_US, clock })])
    }

    fn topic(reply: &Reply) -> Option<WarningTopic> {
        from_reply(reply, || LOCAL_US).map(|(topic, _)| topic)
    }

    #[test]
    fn warns_only_of_missing_permissions_clock_skew_and_the_version_barrier() {
        let error_reply = |kind| Reply::from_error(NodeError::new(kind, "no permission"));
        assert_eq!(topic(&error_reply(NodeErrorKind::NoPerm)), Some(WarningTopic::Permissions));
        assert_eq!(topic(&error_reply(NodeErrorKind::Timeout)), None);
        assert_eq!(topic(&Reply::from_iter([KeyReply::Granted])), None);

        assert_eq!(topic(&tokens_rejected(None)), None);
        for clock in [LOCAL_US - THRESHOLD_US - 1, LOCAL_US + THRESHOLD_US + 1] {
            assert_eq!(topic(&tokens_rejected(Some(clock))), Some(WarningTopic::Clock));
        }
        assert_eq!(topic(&tokens_rejected(Some(LOCAL_US + THRESHOLD_US))), None, "a skew at the threshold is allowed");

        let membership = MembershipReply { clock: Some(LOCAL_US - THRESHOLD_US - 1), ..MembershipReply::default() };
        assert_eq!(topic(&Reply::Membership(membership.clone())), Some(WarningTopic::Clock));
        let with_barrier = MembershipReply { version_barrier_for: Duration::from_secs(1), ..membership };
        assert_eq!(topic(&Reply::Membership(with_barrier)), Some(WarningTopic::Version));
    }

    #[test]
    fn each_topic_is_warned_of_once_for_each_node() {
        let mut warnings = Warnings::default();
        assert!(warnings.record(0, WarningTopic::Clock));
        assert!(!warnings.record(0, WarningTopic::Clock));
        assert!(warnings.record(1, WarningTopic::Clock));
        assert!(warnings.record(0, WarningTopic::Permissions));
    }
}
