//! What the nodes' votes and reads show about one key, or one permit of a semaphore.
//!
//! [`examine`] is a pure function, like `vote_result` in raft-rs. [`verdict`](super::verdict) says when it is called,
//! and which of its findings let a call report a busy key.

use crate::prelude::*;
use crate::protocol::KeyState;
use crate::queue::sightings::{CallNumber, Evidence, Obstacle, Sightings};
use crate::time::Instant;

/// What one node has said about the key in a failed round, and afterwards.
#[derive(Clone, Copy, Debug)]
pub(super) struct NodeReport<'a> {
    /// `None` unless the node has replied to a read.
    pub(super) state: Option<&'a KeyState>,
    /// The node has refused a reader because of an intent lock.
    pub(super) is_behind_writer: bool,
    /// The node may have granted a valid lock without naming it: it is out, or may have forgotten the lock.
    pub(super) cannot_tell: bool,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Thresholds {
    pub(super) quorum: usize,
    /// How many nodes may stand against a lock that is granted all the same.
    pub(super) spare_nodes: usize,
}

#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Findings<'a> {
    /// What a quorum has named as the holder.
    pub(super) holder: Option<Obstacle>,
    /// Intent locks are on so many nodes that no reader can get a quorum. They are never a competing attempt.
    pub(super) has_waiting_writer: bool,
    /// The value of each lock that too few nodes have named, and whether it may have a quorum nonetheless.
    pub(super) minority_locks: Vec<(&'a str, bool)>,
}

/// When the reports were gathered, which decides for which calls their findings count.
pub(super) struct Provenance {
    pub(super) last_call_before_round: CallNumber,
    pub(super) last_call_before_read: CallNumber,
    pub(super) read_at: Instant,
    pub(super) now: Instant,
    /// No further node is going to report.
    pub(super) is_complete: bool,
}

impl Findings<'_> {
    pub(super) fn record(&self, sightings: &mut Sightings, provenance: &Provenance) {
        let &Provenance { last_call_before_round, last_call_before_read, read_at, now, is_complete } = provenance;

        if self.has_waiting_writer {
            sightings.record(Evidence::Holder, Obstacle::WaitingWriter, last_call_before_round);
        }
        if let Some(holder) = self.holder {
            sightings.record(Evidence::Holder, holder, last_call_before_read);
            sightings.forget_minority_locks();
        } else if is_complete {
            sightings.record_minority_locks(&self.minority_locks, read_at, now, last_call_before_read);
        }
    }
}

pub(super) fn examine<'a>(reports: &[NodeReport<'a>], Thresholds { quorum, spare_nodes }: Thresholds) -> Findings<'a> {
    let count = |is_match: &dyn Fn(&NodeReport<'a>) -> bool| reports.iter().filter(|report| is_match(report)).count();
    let mut findings = Findings::default();

    for state in reports.iter().filter_map(|report| report.state) {
        let agrees = |report: &NodeReport<'a>| report.state.is_some_and(|other| other.agrees_with(state));
        let is_named = count(&agrees) >= quorum;

        match state {
            KeyState::Held { value, .. } if is_named => findings.holder = Some(Obstacle::of_lock(value)),
            KeyState::Held { value, .. } => {
                // A lock may have a quorum if the other nodes make none. With an odd number of nodes and the usual
                // quorum, that is the same. Otherwise it includes the locks of another membership.
                let may_have_quorum = count(&|report| agrees(report) || report.cannot_tell) > spare_nodes;
                findings.minority_locks.push((value, may_have_quorum));
            }
            KeyState::NotALock(_) if is_named => findings.holder = Some(Obstacle::Lock),
            KeyState::NotALock(_) | KeyState::Free | KeyState::Error(_) => {}
        }
    }

    findings.has_waiting_writer = reports.iter().any(|report| report.is_behind_writer)
        && count(&|report| report.is_behind_writer || report.cannot_tell) > spare_nodes;
    findings
}

#[cfg(test)]
mod tests {
    use core::time::Duration;

    use super::*;
    use crate::mode::LockMode;
    use crate::protocol::NotALockReason;

    #[derive(Clone, Copy, Debug, PartialEq)]
    enum Key {
        Busy,
        /// It counts as busy if the lock lasts.
        MayBeBusy,
        Undecided,
    }
    use Key::{Busy, MayBeBusy, Undecided};

    /// Each character is one node. A lower-case letter is an exclusive lock, and a digit a reader. `I` is an intent
    /// lock on a free key, `D` is other data, `.` a free key, `?` a node that is out, and `_` one that has yet to reply.
    fn judge(nodes: &str, mode: LockMode) -> Key {
        let held = |value: String| KeyState::Held { value: value.into(), remaining: Duration::ZERO };
        let to_state = |node: char| match node {
            'a'..='z' => Some(held(node.into())),
            '0'..='9' => Some(held(format!("{} shared", node.to_string().repeat(32)))),
            'D' => Some(KeyState::NotALock(NotALockReason::WrongType)),
            'I' | '.' => Some(KeyState::Free),
            _ => None,
        };
        let states: Vec<_> = nodes.chars().map(|node| (node, to_state(node))).collect();
        let reports: Vec<_> = (states.iter())
            .map(|(node, state)| NodeReport {
                state: state.as_ref(),
                is_behind_writer: *node == 'I',
                cannot_tell: *node == '?',
            })
            .collect();

        let quorum = nodes.len() / 2 + 1;
        let findings = examine(&reports, Thresholds { quorum, spare_nodes: nodes.len() - quorum });

        // The second read comes after any round would have ended.
        let (mut sightings, call) = (Sightings::default(), CallNumber::default().next());
        for now in [Instant::ZERO, Instant::ZERO + Duration::from_secs(2)] {
            let provenance = Provenance {
                last_call_before_round: call,
                last_call_before_read: call,
                read_at: now,
                now,
                is_complete: true,
            };
            findings.record(&mut sightings, &provenance);
        }

        if sightings.has(Evidence::Holder, call, mode) {
            Busy
        } else if sightings.has(Evidence::LastingLock, call, mode) {
            MayBeBusy
        } else {
            Undecided
        }
    }

    #[test]
    fn the_evidence_depends_on_the_votes_the_reads_and_the_mode() {
        for (nodes, for_writer, for_reader) in [
            ("a", Busy, Busy),
            ("aa.", Busy, Busy),
            ("aba", Busy, Busy),
            ("aa?", Busy, Busy),
            ("DD.", Busy, Busy),
            ("ab.", Undecided, Undecided),
            ("abc", Undecided, Undecided),
            ("a._", Undecided, Undecided),
            ("aabb.", Undecided, Undecided),
            ("a.?", MayBeBusy, MayBeBusy),
            ("a.", MayBeBusy, MayBeBusy),
            ("aa..?", MayBeBusy, MayBeBusy),
            ("a...?", Undecided, Undecided),
            ("12.", Busy, Undecided),
            ("1.?", MayBeBusy, Undecided),
            ("1a.", Undecided, Undecided),
            ("I", Undecided, Busy),
            ("II.", Undecided, Busy),
            ("I.?", Undecided, Busy),
            ("Ia.", Undecided, Undecided),
            (".??", Undecided, Undecided),
        ] {
            let modes = [LockMode::Exclusive, LockMode::Semaphore(2), LockMode::Shared];
            assert_eq!(modes.map(|mode| judge(nodes, mode)), [for_writer, for_writer, for_reader], "{nodes}");
        }
    }
}
