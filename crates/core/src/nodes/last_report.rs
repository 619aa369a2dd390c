//! What the clients were last told about a node, which decides whether its present state is news to them.

use core::time::Duration;

use crate::error::{NodeError, NodeErrorKind};
use crate::nodes::status::{NodeChange, NodeState};
use crate::time::Instant;

/// The pause after the first new reason. It doubles with each further one, in case a server alternates between two.
const FIRST_PAUSE: Duration = Duration::from_secs(1);
const MAX_PAUSE: Duration = Duration::from_secs(600);

/// A new state is always news. So is a new reason that the server gives, such as a wrong password after a restart. The
/// errors of the network are not, because they may differ with each attempt to connect.
#[derive(Clone, Debug, Hash)]
pub(super) struct LastReport {
    pub(super) state: NodeState,
    reason: Option<NodeError>,
    /// Until then, a new reason has to wait. The node repeats it, with each probe or attempt to connect.
    pause_end: Instant,
    next_pause: Duration,
}

impl LastReport {
    pub(super) fn new(change: &NodeChange) -> Self {
        let reason = server_reason(change).cloned();
        Self { state: change.state, reason, pause_end: Instant::ZERO, next_pause: FIRST_PAUSE }
    }

    /// Returns whether the clients must hear of this change, and if so, remembers it.
    pub(super) fn update(&mut self, change: &NodeChange, now: Instant) -> bool {
        if change.state != self.state {
            *self = Self::new(change);
            return true;
        }

        let Some(reason) = server_reason(change) else { return false };
        if now < self.pause_end || self.reason.as_ref().is_some_and(|known| is_same_reason(known, reason)) {
            return false;
        }

        self.reason = Some(reason.clone());
        self.pause_end = now + self.next_pause;
        self.next_pause = (self.next_pause * 2).min(MAX_PAUSE);
        true
    }
}

/// The error of the change, unless it comes from the network or from the restart guard.
fn server_reason(change: &NodeChange) -> Option<&NodeError> {
    let is_quarantine = |kind| matches!(kind, NodeErrorKind::Quarantined | NodeErrorKind::FailingOver);
    change.error.as_ref().filter(|error| !error.is_from_network() && !is_quarantine(error.kind))
}

/// Numbers do not count, because a message may name an address, or how much of a quota has been used.
fn is_same_reason(one: &NodeError, other: &NodeError) -> bool {
    let is_no_digit = |byte: &u8| !byte.is_ascii_digit();
    one.kind == other.kind && one.message.bytes().filter(is_no_digit).eq(other.message.bytes().filter(is_no_digit))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::error::NodeErrorKind::{Auth, CommandFailed, Connect, Loading, Timeout};
    use crate::prelude::*;

    /// A node is down with these errors, one a second. Returns the indexes of those after the first that are reported.
    fn report<'a>(errors: impl IntoIterator<Item = (NodeErrorKind, &'a str)>) -> Vec<u64> {
        let down =
            |(kind, text)| NodeChange { node: 0, state: NodeState::Down, error: Some(NodeError::new(kind, text)) };
        let mut changes = errors.into_iter().map(down);
        let mut last = LastReport::new(&changes.next().unwrap());

        let is_news =
            |(second, change): &(u64, NodeChange)| last.update(change, Instant::ZERO + Duration::from_secs(*second));
        (1..).zip(changes).filter(is_news).map(|(second, _)| second).collect()
    }

    #[test]
    fn each_new_reason_of_the_server_is_reported_once() {
        assert_eq!(
            report([(Connect, "refused"), (Loading, "LOADING"), (Auth, "WRONGPASS"), (Auth, "WRONGPASS")]),
            [1, 2]
        );
        assert_eq!(report([(CommandFailed, "ERR no quota"), (CommandFailed, "ERR no login")]), [1]);
    }

    #[test]
    fn neither_the_network_nor_a_counter_gives_a_new_reason() {
        assert_eq!(report([(Auth, "no"), (Connect, "refused"), (Timeout, "silent"), (Auth, "no")]), []);
        assert_eq!(report([(CommandFailed, "ERR usage: 999"), (CommandFailed, "ERR usage: 1000")]), []);
    }

    #[test]
    fn reasons_that_alternate_for_an_hour_are_reported_ever_more_rarely() {
        let count = report([(Auth, "no"), (Loading, "not yet")].into_iter().cycle().take(3600)).len();
        assert!((10..20).contains(&count), "{count} reports");
    }
}
