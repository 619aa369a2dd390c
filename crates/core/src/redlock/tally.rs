//! The votes of the nodes for one lock, and the count of the quorum.

use core::time::Duration;

use crate::api::AcquireFailure;
use crate::error::{NodeError, NodeErrorKind};
use crate::keys::KeyMask;
use crate::nodes::mask::NodeMask;
use crate::prelude::*;
use crate::protocol::KeyState;
use crate::time::Instant;

#[derive(Clone, Debug, Default, Hash)]
pub(crate) struct Vote {
    /// The keys that the node granted, or still keeps for this lease.
    pub(crate) granted: KeyMask,
    /// The keys that the node refused.
    pub(crate) refused: KeyMask,
    /// The keys that the node granted, and whose tokens it recorded if there were any.
    pub(crate) tokens_recorded: KeyMask,
    pub(crate) replied: bool,
    pub(crate) error: Option<NodeError>,
    /// What the node said about the keys after its refusal, and when. Boxed, since the votes of a lease have none.
    pub(crate) holders: Option<Box<(Instant, Vec<KeyState>)>>,
}

impl Vote {
    /// When all keys are free on this node: the origin of the clock if they are free already, and `None` if that is
    /// unknown.
    fn free_at(&self) -> Option<Instant> {
        if self.error.is_some() {
            return None;
        }
        let Some((read_at, states)) = self.holders.as_deref() else {
            let is_free = self.replied && self.refused.is_empty();
            return is_free.then_some(Instant::ZERO);
        };

        let mut latest = None;
        for state in states {
            let expiry = match state {
                KeyState::Free => Instant::ZERO,
                KeyState::Held { remaining, .. } => (*read_at + *remaining).finite()?,
                KeyState::NotALock(_) | KeyState::Error(_) => return None,
            };
            latest = latest.max(Some(expiry));
        }
        latest
    }

    /// Whether the key at this index holds something else than a lock.
    fn is_foreign(&self, key: usize) -> bool {
        let found = self.holders.as_ref().and_then(|found| found.1.get(key));
        matches!(found, Some(KeyState::NotALock(_)))
    }
}

#[derive(Clone, Debug, Default, Hash)]
pub(crate) struct Tally {
    /// All keys of the lock.
    pub(crate) all_keys: KeyMask,
    pub(crate) votes: Box<[Vote]>,
    /// If too few nodes have voted, in this round and those before it: when the first of them began.
    pub(crate) unavailable_since: Option<Instant>,
    /// If too few nodes have voted: when this round ended.
    pub(crate) lacked_votes_at: Option<Instant>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum VoteResult {
    Pending,
    Granted,
    /// One of the keys cannot reach its quorum any more.
    Rejected,
}

impl Tally {
    pub(crate) fn new(nodes: usize, all: KeyMask) -> Self {
        Self { all_keys: all, votes: vec![Vote::default(); nodes].into(), ..Self::default() }
    }

    pub(crate) fn record(&mut self, node: usize, granted: KeyMask, refused: KeyMask, error: Option<NodeError>) {
        let vote = &mut self.votes[node];
        vote.granted = granted & self.all_keys;
        vote.refused = (refused & self.all_keys) - granted;
        vote.replied = true;
        vote.error = error;
    }

    /// Takes the votes of these nodes away. `fault` says why a node does not vote.
    pub(crate) fn exclude<'a>(&mut self, fault: impl Fn(usize) -> Option<&'a NodeError>) {
        for (node, vote) in self.votes.iter_mut().enumerate().filter(|(_, vote)| !vote.granted.is_empty()) {
            if let Some(fault) = fault(node) {
                vote.granted = KeyMask::NONE;
                vote.error = Some(fault.clone());
            }
        }
    }

    /// Keeps the votes of nodes that refused the lock or failed. The others are asked again.
    pub(crate) fn refusals_only(&self) -> Self {
        let against =
            |vote: &Vote| if vote.replied && vote.granted.is_empty() { vote.clone() } else { Vote::default() };
        Self { all_keys: self.all_keys, votes: self.votes.iter().map(against).collect(), ..Self::default() }
    }

    pub(crate) fn votes(&self) -> &[Vote] {
        &self.votes
    }

    /// The nodes whose vote is as asked for.
    pub(crate) fn nodes(&self, is_wanted: impl Fn(&Vote) -> bool) -> NodeMask {
        self.votes.iter().enumerate().filter(|(_, vote)| is_wanted(vote)).map(|(node, _)| node).collect()
    }

    /// The nodes that have said that they lack a key or what went along, or have failed.
    pub(crate) fn nodes_to_repair(&self) -> NodeMask {
        self.nodes(|vote| vote.replied && (vote.granted != self.all_keys || vote.tokens_recorded != self.all_keys))
    }

    /// Counts every node that has not answered as faulted.
    pub(crate) fn time_out(&mut self) {
        for vote in self.votes.iter_mut().filter(|vote| !vote.replied) {
            vote.replied = true;
            vote.error = Some(NodeError::timeout());
        }
    }

    /// Decides as soon as a quorum has granted each key, or cannot grant one of them any more.
    pub(crate) fn result(&self, quorum: usize) -> VoteResult {
        let spare = self.votes.len() - quorum;
        let mut granted = true;
        for key in self.all_keys.iter() {
            let yes = self.votes.iter().filter(|vote| vote.granted.contains(key)).count();
            let against = self.votes.iter().filter(|vote| vote.replied && !vote.granted.contains(key)).count();
            if against > spare {
                return VoteResult::Rejected;
            }
            granted &= yes >= quorum;
        }
        if granted { VoteResult::Granted } else { VoteResult::Pending }
    }

    /// What the count means while processes with another list of nodes hold locks: one refusal decides, and every node that
    /// is up must have answered.
    pub(crate) fn unanimous_result(&self, count: VoteResult, is_down: impl Fn(usize) -> bool) -> VoteResult {
        let is_silent = |(node, vote): &(usize, &Vote)| match &vote.error {
            Some(fault) => fault.kind == NodeErrorKind::Timeout && !is_down(*node),
            None => !vote.replied && !is_down(*node),
        };
        let mut silent = self.votes.iter().enumerate().filter(is_silent);
        match (count, silent.next()) {
            _ if self.votes.iter().any(|vote| !vote.refused.is_empty()) => VoteResult::Rejected,
            (VoteResult::Granted, Some((_, vote))) if vote.replied => VoteResult::Rejected,
            (VoteResult::Granted, Some(_)) => VoteResult::Pending,
            (count, _) => count,
        }
    }

    /// The nodes that recorded the tokens of a key.
    pub(crate) fn nodes_with_tokens(&self) -> NodeMask {
        self.nodes(|vote| !vote.tokens_recorded.is_empty())
    }

    /// Whether a node has not answered yet.
    pub(crate) fn has_pending(&self) -> bool {
        self.votes.iter().any(|vote| !vote.replied)
    }

    /// Whether a quorum recorded the tokens of each key.
    pub(crate) fn has_recorded_tokens(&self, quorum: usize) -> bool {
        self.fewest(|vote| vote.tokens_recorded) >= quorum
    }

    /// The number of nodes that say yes to the key with the fewest such nodes.
    pub(crate) fn min_grant_count(&self) -> usize {
        self.fewest(|vote| vote.granted)
    }

    fn fewest(&self, keys_of: impl Fn(&Vote) -> KeyMask) -> usize {
        let mut fewest = self.votes.len();
        for key in self.all_keys.iter() {
            fewest = fewest.min(self.votes.iter().filter(|vote| keys_of(vote).contains(key)).count());
        }
        fewest
    }

    /// Whether too many nodes had faults, or other holders had the keys.
    pub(crate) fn failure_kind(&self, quorum: usize) -> AcquireFailure {
        let faulted = self.votes.iter().filter(|vote| vote.error.is_some()).count();
        if faulted > self.votes.len() - quorum { AcquireFailure::Unavailable } else { AcquireFailure::Contended }
    }

    /// Whether the call cannot get the keys because one of them holds something other than a lock. If the call `gives_way`, it is
    /// enough that one node has such a key.
    pub(crate) fn is_blocked_by_non_lock(&self, quorum: usize, gives_way: bool) -> bool {
        let spare = if gives_way { 0 } else { self.votes.len() - quorum };
        let faulted = self.votes.iter().filter(|vote| vote.error.is_some()).count();
        let is_foreign = |key| {
            let foreign = self.votes.iter().filter(|vote| vote.is_foreign(key)).count();
            foreign > 0 && foreign + faulted > spare
        };
        self.failure_kind(quorum) == AcquireFailure::Contended && self.all_keys.iter().any(is_foreign)
    }

    /// Notes who holds the keys on a node. Keys that the node granted to this call count as free: the call gives them
    /// back.
    pub(crate) fn record_holders(&mut self, node: usize, now: Instant, mut found: Vec<KeyState>) {
        let granted = self.votes[node].granted;
        for (index, holding) in found.iter_mut().enumerate() {
            if granted.contains(index) {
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
        let able = self.votes.iter().filter(|vote| vote.error.is_none()).count();
        self.votes.iter().filter(|vote| vote.holders.is_some()).count() >= quorum.min(able)
    }

    /// Whether each node that refused has also said who holds the keys.
    pub(crate) fn has_all_holders(&self) -> bool {
        self.votes.iter().all(|vote| vote.refused.is_empty() || vote.holders.is_some())
    }

    /// When the keys will have expired on a quorum: the quorum-th smallest expiry. `None` if that is unknown, never or
    /// already so.
    pub(crate) fn free_at(&self, quorum: usize) -> Option<Instant> {
        let mut expiries: Vec<Instant> = self.votes.iter().filter_map(Vote::free_at).collect();
        expiries.sort_unstable();
        expiries.get(quorum - 1).copied().filter(|at| *at > Instant::ZERO)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn fault() -> Option<NodeError> {
        Some(NodeError::new(NodeErrorKind::Connect, "down"))
    }

    /// All outcomes of n nodes, for each quorum from the majority up.
    #[test]
    fn the_count_is_right_for_every_outcome_of_one_to_nine_nodes() {
        for nodes in 1..=9usize {
            for quorum in nodes / 2 + 1..=nodes {
                for outcome in 0..4usize.pow(u32::try_from(nodes).unwrap()) {
                    let digits: Vec<usize> = (0..nodes).map(|node| outcome >> (2 * node) & 3).collect();
                    let mut ballot = Tally::new(nodes, KeyMask::FIRST);
                    for (node, digit) in digits.iter().enumerate() {
                        match digit {
                            0 => {}
                            1 => ballot.record(node, KeyMask::FIRST, KeyMask::NONE, None),
                            2 => ballot.record(node, KeyMask::NONE, KeyMask::FIRST, None),
                            _ => ballot.record(node, KeyMask::NONE, KeyMask::NONE, fault()),
                        }
                    }
                    let of = |kind: usize| digits.iter().filter(|digit| **digit == kind).count();
                    let expected = if of(1) >= quorum {
                        VoteResult::Granted
                    } else if of(1) + of(0) < quorum {
                        VoteResult::Rejected
                    } else {
                        VoteResult::Pending
                    };
                    assert_eq!(ballot.result(quorum), expected, "{nodes} nodes, quorum {quorum}, {digits:?}");
                    let unavailable = of(3) > nodes - quorum;
                    assert_eq!(ballot.failure_kind(quorum) == AcquireFailure::Unavailable, unavailable, "{digits:?}");
                    ballot.time_out();
                    assert_ne!(ballot.result(quorum), VoteResult::Pending, "{digits:?}");
                }
            }
        }
    }

    #[test]
    fn each_key_needs_its_own_quorum() {
        let mut ballot = Tally::new(3, KeyMask::from_bits(0b11));
        ballot.record(0, KeyMask::from_bits(0b11), KeyMask::NONE, None);
        ballot.record(1, KeyMask::FIRST, KeyMask::from_bits(0b10), None);
        assert_eq!(ballot.result(2), VoteResult::Pending);
        assert_eq!(ballot.min_grant_count(), 1);
        ballot.record(2, KeyMask::from_bits(0b10), KeyMask::FIRST, None);
        assert_eq!(ballot.result(2), VoteResult::Granted);
        ballot.record(2, KeyMask::FIRST, KeyMask::from_bits(0b10), None);
        assert_eq!(ballot.result(2), VoteResult::Rejected);
    }

    fn foreign() -> KeyState {
        KeyState::NotALock(crate::NotALockReason::WrongType)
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
            let mut ballot = Tally::new(3, KeyMask::from_bits(0b11));
            for (node, word) in nodes.chars().enumerate() {
                ballot.record(
                    node,
                    KeyMask::NONE,
                    if word == 'x' { KeyMask::NONE } else { KeyMask::from_bits(0b11) },
                    fault().filter(|_| word == 'x'),
                );
                if word == 'f' {
                    ballot.record_holders(node, Instant::ZERO, vec![KeyState::Free, foreign()]);
                }
            }
            assert_eq!(ballot.is_blocked_by_non_lock(2, gives_way), expected, "{nodes}");
        }
        let mut ballot = Tally::new(3, KeyMask::from_bits(0b11));
        for (node, found) in [vec![KeyState::Free, foreign()], vec![foreign(), KeyState::Free]].into_iter().enumerate()
        {
            ballot.record(node, KeyMask::NONE, KeyMask::from_bits(0b11), None);
            ballot.record_holders(node, Instant::ZERO, found);
        }
        assert!(!ballot.is_blocked_by_non_lock(2, false), "each key has two nodes left");
    }

    #[test]
    fn free_at_is_the_quorum_th_smallest_expiry() {
        let now = Instant::from_nanos(1_000);
        let held = |ms| vec![KeyState::Held { value: "x".into(), remaining: Duration::from_millis(ms) }];
        let mut ballot = Tally::new(3, KeyMask::FIRST);
        for node in 0..3 {
            ballot.record(node, KeyMask::NONE, KeyMask::FIRST, None);
        }
        assert_eq!(ballot.free_at(2), None);
        ballot.record_holders(0, now, held(90));
        ballot.record_holders(1, now, held(30));
        ballot.record_holders(2, now, held(60));
        assert_eq!(ballot.free_at(2), Some(now + Duration::from_millis(60)));
        ballot.record_holders(1, now, vec![foreign()]);
        assert_eq!(ballot.free_at(2), Some(now + Duration::from_millis(90)));
        ballot.record(2, KeyMask::NONE, KeyMask::NONE, fault());
        assert_eq!(ballot.free_at(2), None);
        assert_eq!(ballot.free_at(1), Some(now + Duration::from_millis(90)));
    }

    #[test]
    fn a_split_vote_has_no_expiry_to_wait_for() {
        let mut ballot = Tally::new(3, KeyMask::FIRST);
        ballot.record(0, KeyMask::FIRST, KeyMask::NONE, None);
        ballot.record(1, KeyMask::NONE, KeyMask::FIRST, None);
        ballot.record_holders(1, Instant::from_nanos(5), vec![KeyState::Free]);
        assert_eq!(ballot.free_at(2), None);
        assert_eq!(ballot.failure_kind(2), AcquireFailure::Contended);
    }
}
