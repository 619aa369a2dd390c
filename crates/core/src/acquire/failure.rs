//! What a call tells of the votes when it ends without the lock: who holds the keys, or why nodes have not voted.

use core::time::Duration;

use crate::api::{AcquireFailure, VoteReport};
use crate::prelude::*;
use crate::protocol::KeyState;
use crate::redlock::tally::{Tally, Vote};
use crate::time::Instant;

impl Tally {
    /// Whether too many nodes had faults, or other holders had the keys.
    pub(crate) fn failure_kind(&self, quorum: usize) -> AcquireFailure {
        let faulted = self.votes.iter().filter(|vote| vote.fault.is_some()).count();
        if faulted > self.votes.len() - quorum { AcquireFailure::Unavailable } else { AcquireFailure::Contended }
    }

    /// Whether the call cannot get the keys because one of them holds something other than a lock. If the call `gives_way`, it is
    /// enough that one node has such a key.
    pub(crate) fn is_foreign(&self, quorum: usize, gives_way: bool) -> bool {
        let spare = if gives_way { 0 } else { self.votes.len() - quorum };
        let faulted = self.votes.iter().filter(|vote| vote.fault.is_some()).count();
        let is_foreign = |key| {
            let foreign = self.votes.iter().filter(|vote| vote.is_foreign(key)).count();
            foreign > 0 && foreign + faulted > spare
        };
        self.failure_kind(quorum) == AcquireFailure::Contended
            && (0..self.all_keys.count_ones() as usize).any(is_foreign)
    }

    /// Notes who holds the keys on a node. Keys that the node granted to this call count as free: the call gives them
    /// back.
    pub(crate) fn record_holders(&mut self, node: usize, now: Instant, mut found: Vec<KeyState>) {
        let granted = self.votes[node].granted;
        for (index, holding) in found.iter_mut().enumerate() {
            if granted >> index & 1 == 1 {
                *holding = KeyState::Free;
            }
        }
        self.votes[node].holders = Some(Box::new((now, found)));
    }

    /// A lock of this process, with this value, holds the key at this index on the node for the remaining time.
    pub(crate) fn record_local_holder(
        &mut self,
        node: usize,
        now: Instant,
        (key, value): (usize, &str),
        remaining: Duration,
    ) {
        let mut found = vec![KeyState::Free; key];
        found.push(KeyState::Held { value: value.into(), remaining });
        self.votes[node].holders = Some(Box::new((now, found)));
    }

    /// Whether a quorum of nodes has said who holds the keys. If fewer nodes can answer, whether all of these have.
    pub(crate) fn has_quorum_of_holders(&self, quorum: usize) -> bool {
        let able = self.votes.iter().filter(|vote| vote.fault.is_none()).count();
        self.votes.iter().filter(|vote| vote.holders.is_some()).count() >= quorum.min(able)
    }

    /// Whether each node that refused has also said who holds the keys.
    pub(crate) fn has_all_holders(&self) -> bool {
        self.votes.iter().all(|vote| vote.refused == 0 || vote.holders.is_some())
    }

    /// When the keys will have expired on a quorum: the quorum-th smallest expiry. `None` if that is unknown, never or
    /// already so.
    pub(crate) fn free_at(&self, quorum: usize) -> Option<Instant> {
        let mut expiries: Vec<Instant> = self.votes.iter().map(Vote::free_at).collect();
        expiries.sort_unstable();
        let at = expiries[quorum - 1];
        (at != Instant::NEVER && at != Instant::default()).then_some(at)
    }

    pub(crate) fn to_reports(&self, now: Instant) -> Vec<VoteReport> {
        self.votes.iter().map(|vote| vote.seen(self.all_keys, now)).collect()
    }
}

impl Vote {
    /// When all keys are free on this node. [`Moment::NEVER`] if that is unknown.
    fn free_at(&self) -> Instant {
        if self.fault.is_some() {
            return Instant::NEVER;
        }
        let Some((read, found)) = self.holders.as_deref() else {
            let free = self.replied && self.refused == 0;
            return if free { Instant::default() } else { Instant::NEVER };
        };
        let expiry = |holding: &KeyState| match holding {
            KeyState::Free => Instant::default(),
            KeyState::Held { remaining, .. } => *read + *remaining,
            KeyState::NotALock(_) | KeyState::Faulted(_) => Instant::NEVER,
        };
        found.iter().map(expiry).max().unwrap_or(Instant::NEVER)
    }

    /// Whether the key at this index holds something else than a lock.
    fn is_foreign(&self, key: usize) -> bool {
        let found = self.holders.as_ref().and_then(|found| found.1.get(key));
        matches!(found, Some(KeyState::NotALock(_)))
    }

    fn seen(&self, all: u64, now: Instant) -> VoteReport {
        if let Some(fault) = &self.fault {
            return VoteReport::Faulted(fault.clone());
        }
        if !self.replied {
            return VoteReport::Pending;
        }
        if self.granted == all {
            return VoteReport::Granted;
        }
        let (mut holder, mut key, mut remaining, mut foreign) = (None, None, None::<Duration>, None);
        if let Some((read, found)) = self.holders.as_deref() {
            for (index, holding) in found.iter().enumerate() {
                match holding {
                    KeyState::Held { value, remaining: left } => {
                        key = key.or(Some(index));
                        holder = holder.or_else(|| (!value.is_empty()).then(|| value.clone()));
                        remaining = remaining.max(Some((*read + *left).saturating_duration_since(now)));
                    }
                    KeyState::NotALock(found) => (key, foreign) = (Some(index), Some(*found)),
                    KeyState::Free | KeyState::Faulted(_) => {}
                }
            }
        }
        VoteReport::Refused { holder, key, remaining, foreign }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::error::{NodeError, NodeErrorKind};

    fn fault() -> Option<NodeError> {
        Some(NodeError::new(NodeErrorKind::Connect, "down"))
    }

    fn foreign() -> KeyState {
        KeyState::NotALock(crate::ANOTHER_TYPE)
    }

    /// Each character is one node: `f` has something else than a lock under the second key, `x` faulted, `.` refused.
    #[test]
    fn a_ballot_is_foreign_if_other_values_keep_a_quorum_from_granting() {
        for (nodes, gives_way, expected) in [
            ("f..", false, false),
            ("f..", true, true),
            ("ff.", false, true),
            ("fx.", false, true),
            ("fx.", true, true),
            ("xx.", false, false),
            ("fxx", true, false),
            ("...", true, false),
        ] {
            let mut ballot = Tally::new(3, 0b11);
            for (node, word) in nodes.chars().enumerate() {
                ballot.record(node, 0, if word == 'x' { 0 } else { 0b11 }, fault().filter(|_| word == 'x'));
                if word == 'f' {
                    ballot.record_holders(node, Instant::default(), vec![KeyState::Free, foreign()]);
                }
            }
            assert_eq!(ballot.is_foreign(2, gives_way), expected, "{nodes}");
        }
        let mut ballot = Tally::new(3, 0b11);
        for (node, found) in [vec![KeyState::Free, foreign()], vec![foreign(), KeyState::Free]].into_iter().enumerate()
        {
            ballot.record(node, 0, 0b11, None);
            ballot.record_holders(node, Instant::default(), found);
        }
        assert!(!ballot.is_foreign(2, false), "each key has two nodes left");
    }

    #[test]
    fn free_at_is_the_quorum_th_smallest_expiry() {
        let now = Instant::from_nanos(1_000);
        let held = |ms| vec![KeyState::Held { value: "x".into(), remaining: Duration::from_millis(ms) }];
        let mut ballot = Tally::new(3, 1);
        for node in 0..3 {
            ballot.record(node, 0, 1, None);
        }
        assert_eq!(ballot.free_at(2), None);
        ballot.record_holders(0, now, held(90));
        ballot.record_holders(1, now, held(30));
        ballot.record_holders(2, now, held(60));
        assert_eq!(ballot.free_at(2), Some(now + Duration::from_millis(60)));
        ballot.record_holders(1, now, vec![foreign()]);
        assert_eq!(ballot.free_at(2), Some(now + Duration::from_millis(90)));
        ballot.record(2, 0, 0, fault());
        assert_eq!(ballot.free_at(2), None);
        assert_eq!(ballot.free_at(1), Some(now + Duration::from_millis(90)));
    }

    #[test]
    fn a_split_vote_has_no_expiry_to_wait_for() {
        let mut ballot = Tally::new(3, 1);
        ballot.record(0, 1, 0, None);
        ballot.record(1, 0, 1, None);
        ballot.record_holders(1, Instant::from_nanos(5), vec![KeyState::Free]);
        assert_eq!(ballot.free_at(2), None);
        assert_eq!(ballot.failure_kind(2), AcquireFailure::Contended);
    }
}
