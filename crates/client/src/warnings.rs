//! Warnings to the process about nodes that answer, but are set up in a way that locks cannot rely on. Each is given
//! once.

use std::time::Duration;

use quorlock_core::{MembershipReply, NodeError, NodeErrorKind, Reply, TokenRejection};
use quorlock_redis::ServerInfo;

/// The process is warned if its clock and a server's are further apart. Less only costs fenced locks a second round trip.
const CLOCK_SKEW_THRESHOLD: Duration = Duration::from_secs(5);

#[derive(Debug, Default)]
pub(super) struct Warnings {
    /// The node and the topic of each warning that was given.
    emitted: Vec<(usize, &'static str)>,
}

impl Warnings {
    /// Returns false if this node and topic were warned of before.
    pub(super) fn note(&mut self, node: usize, topic: &'static str) -> bool {
        let is_news = !self.emitted.contains(&(node, topic));
        if is_news {
            self.emitted.push((node, topic));
        }
        is_news
    }

    /// The problem is over. If it comes back, it is news.
    pub(super) fn forget(&mut self, node: usize, topic: &'static str) {
        self.emitted.retain(|told| *told != (node, topic));
    }
}

pub(super) const MEMBERSHIP_CONFLICT_WARNING: &str = "for half an hour, other processes have used other nodes with this keyPrefix. If a node fails, two of them \
     can hold one lock. Give all processes the same nodes, or a keyPrefix of their own: quorlock/docs/operations.md#changing-the-nodes";

/// The topic and the text of the warning that this reply gives reason for. `wall` is this process's clock in
/// microseconds since 1970.
pub(super) fn from_reply(reply: &Reply, wall: impl FnOnce() -> u64) -> Option<(&'static str, String)> {
    match reply {
        Reply::Voted { error: Some(fault), .. } => from_fault(fault),
        Reply::TokensRejected { rejection: TokenRejection { clock: Some(clock), .. }, .. } => {
            from_clock(*clock, wall())
        }
        Reply::Membership(registry) if !registry.version_barrier_for.is_zero() => {
            Some(("version", NodeError::outdated().message.to_string()))
        }
        Reply::Membership(MembershipReply { clock: Some(clock), .. }) => from_clock(*clock, wall()),
        _ => None,
    }
}

/// The warnings that the server's information at connect gives reason for.
pub(super) fn from_server_info(info: &ServerInfo, wall: u64) -> impl Iterator<Item = (&'static str, String)> {
    let of_server = info.warning.clone().map(|message| ("server", message));
    let of_clock = info.clock_us.and_then(|clock| from_clock(clock, wall));
    of_server.into_iter().chain(of_clock)
}

/// The warning that a server does not notify waiters.
pub(super) fn polling(fault: &NodeError) -> String {
    format!("the server does not call waiting processes, so they poll instead: {}", fault.message)
}

fn from_fault(fault: &NodeError) -> Option<(&'static str, String)> {
    matches!(fault.kind, NodeErrorKind::NoPerm | NodeErrorKind::KeyDenied)
        .then(|| ("rights", format!("the server refuses commands that locks need: {}", fault.message)))
}

fn from_clock(clock: u64, wall: u64) -> Option<(&'static str, String)> {
    let apart = Duration::from_micros(clock.abs_diff(wall));
    let side = if clock > wall { "ahead of" } else { "behind" };
    let text = || format!("the server's clock is {:.1} s {side} this process's", apart.as_secs_f64());
    (apart > CLOCK_SKEW_THRESHOLD).then(|| ("clock", text()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorlock_core::KeyMask;

    const WALL: u64 = 1_750_000_000_000_000;

    const APART: u64 = CLOCK_SKEW_THRESHOLD.as_micros() as u64;

    fn told(clock: Option<u64>) -> Reply {
        Reply::TokensRejected {
            granted: KeyMask::FIRST,
            refused: KeyMask::NONE,
            error: None,
            recorded: KeyMask::NONE,
            rejection: TokenRejection { fence: 2 * WALL, clock },
        }
    }

    fn topic(reply: &Reply) -> Option<&'static str> {
        from_reply(reply, || WALL).map(|(topic, _)| topic)
    }

    #[test]
    fn warns_only_of_missing_rights_and_wrong_clocks() {
        let fault = |code| Reply::from_error(NodeError::new(code, "no permission"));
        assert_eq!(topic(&fault(NodeErrorKind::NoPerm)), Some("rights"));
        assert_eq!(topic(&fault(NodeErrorKind::Timeout)), None);
        assert_eq!(topic(&Reply::Voted { granted: KeyMask::FIRST, refused: KeyMask::NONE, error: None }), None);
        assert_eq!(topic(&told(None)), None);
        for clock in [WALL - APART - 1, WALL + APART + 1] {
            assert_eq!(topic(&told(Some(clock))), Some("clock"));
        }
        assert_eq!(topic(&told(Some(WALL + APART))), None, "this far apart is still allowed");
        let registry = MembershipReply { clock: Some(WALL - APART - 1), ..MembershipReply::default() };
        assert_eq!(topic(&Reply::Membership(registry.clone())), Some("clock"));
        let closed = MembershipReply { version_barrier_for: Duration::from_secs(1), ..registry };
        assert_eq!(topic(&Reply::Membership(closed)), Some("version"));
    }

    #[test]
    fn each_topic_is_warned_of_once_for_each_node() {
        let mut warnings = Warnings::default();
        assert!(warnings.note(0, "clock"));
        assert!(!warnings.note(0, "clock"));
        assert!(warnings.note(1, "clock"));
        assert!(warnings.note(0, "rights"));
    }
}
