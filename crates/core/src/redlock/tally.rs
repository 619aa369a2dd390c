//! The votes of the nodes for one lock, and the count of the quorum.

use crate::error::NodeError;
use crate::nodes::mask::NodeMask;
use crate::prelude::*;
use crate::protocol::KeyState;
use crate::time::Instant;

#[derive(Clone, Debug, Default, Hash)]
pub(crate) struct Vote {
    /// One bit for each key that the node granted, or still keeps for this lease.
    pub(crate) granted: u64,
    /// One bit for each key that the node refused.
    pub(crate) refused: u64,
    /// One bit for each key that the node granted, and whose tokens it recorded if there were any.
    pub(crate) tokens_recorded: u64,
    pub(crate) replied: bool,
    pub(crate) fault: Option<NodeError>,
    /// What the node said about the keys after its refusal, and when. Boxed, since the votes of a lease have none.
    pub(crate) holders: Option<Box<(Instant, Vec<KeyState>)>>,
}

#[derive(Clone, Debug, Default, Hash)]
pub(crate) struct Tally {
    /// One bit for each key.
    pub(crate) all_keys: u64,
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
    pub(crate) fn new(nodes: usize, all: u64) -> Self {
        Self { all_keys: all, votes: vec![Vote::default(); nodes].into(), ..Self::default() }
    }

    pub(crate) fn record(&mut self, node: usize, yes: u64, no: u64, fault: Option<NodeError>) {
        let vote = &mut self.votes[node];
        vote.granted = yes & self.all_keys;
        vote.refused = no & self.all_keys & !yes;
        vote.replied = true;
        vote.fault = fault;
    }

    /// Takes the votes of these nodes away. `fault` says why a node does not vote.
    pub(crate) fn exclude<'a>(&mut self, fault: impl Fn(usize) -> Option<&'a NodeError>) {
        for (node, vote) in self.votes.iter_mut().enumerate().filter(|(_, vote)| vote.granted != 0) {
            if let Some(fault) = fault(node) {
                (vote.granted, vote.fault) = (0, Some(fault.clone()));
            }
        }
    }

    /// Keeps the votes of nodes that refused the lock or failed. The others are asked again.
    pub(crate) fn refusals_only(&self) -> Self {
        let against = |vote: &Vote| if vote.replied && vote.granted == 0 { vote.clone() } else { Vote::default() };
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
            vote.fault = Some(NodeError::timeout());
        }
    }

    /// Decides as soon as a quorum has granted each key, or cannot grant one of them any more.
    pub(crate) fn result(&self, quorum: usize) -> VoteResult {
        let spare = self.votes.len() - quorum;
        let mut granted = true;
        let mut keys = self.all_keys;
        while keys != 0 {
            let key = keys & keys.wrapping_neg();
            keys ^= key;
            let yes = self.votes.iter().filter(|vote| vote.granted & key != 0).count();
            let against = self.votes.iter().filter(|vote| vote.replied && vote.granted & key == 0).count();
            if against > spare {
                return VoteResult::Rejected;
            }
            granted &= yes >= quorum;
        }
        if granted { VoteResult::Granted } else { VoteResult::Pending }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::api::AcquireFailure;
    use crate::error::NodeErrorKind;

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
                    let mut ballot = Tally::new(nodes, 1);
                    for (node, digit) in digits.iter().enumerate() {
                        match digit {
                            0 => {}
                            1 => ballot.record(node, 1, 0, None),
                            2 => ballot.record(node, 0, 1, None),
                            _ => ballot.record(node, 0, 0, fault()),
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
        let mut ballot = Tally::new(3, 0b11);
        ballot.record(0, 0b11, 0, None);
        ballot.record(1, 0b01, 0b10, None);
        assert_eq!(ballot.result(2), VoteResult::Pending);
        assert_eq!(ballot.fewest_yes(), 1);
        ballot.record(2, 0b10, 0b01, None);
        assert_eq!(ballot.result(2), VoteResult::Granted);
        ballot.record(2, 0b01, 0b10, None);
        assert_eq!(ballot.result(2), VoteResult::Rejected);
    }
}
