//! The votes of all nodes on one lock, and what follows from them.
//!
//! A lock may have several keys, and a node may grant some and refuse others. So the votes are counted per key, and
//! each key needs a quorum of its own. Besides the result, the tally of a failed round tells the call why it failed,
//! and when a retry may succeed.

use crate::api::AcquireFailure;
use crate::config::Config;
use crate::error::{NodeError, NodeErrorKind};
use crate::keys::KeyMask;
use crate::nodes::mask::NodeMask;
use crate::nodes::outage::Outage;
use crate::nodes::round_rule::RoundRule;
use crate::prelude::*;
use crate::protocol::{KeyState, Vote};
use crate::time::Instant;

/// One [`TallyEntry`] for each node.
///
/// A round fills the tally as the replies arrive. If the round succeeds, the tally moves to the lock, and from then on
/// records which keys each node still has. If the round fails, the call adds who holds the keys on each node.
#[derive(Clone, Debug, Default, Hash)]
pub(crate) struct Tally {
    /// All keys of the lock.
    pub(crate) all_keys: KeyMask,
    /// Indexed by node.
    pub(crate) votes: Box<[TallyEntry]>,
}

/// What remains of a round that has failed. Waiters that give up without a round of their own report it, too.
#[derive(Clone, Debug, Hash)]
pub(crate) struct FailedRound {
    pub(crate) tally: Tally,
    pub(crate) rule: RoundRule,
    /// Set if the round failed because too few nodes voted.
    pub(crate) outage: Option<Outage>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum VoteResult {
    /// The outstanding votes can still decide either way.
    Pending,
    /// A quorum has granted each key.
    Granted,
    /// At least one key can no longer reach a quorum.
    Rejected,
}

impl Tally {
    pub(crate) fn new(node_count: usize, all_keys: KeyMask) -> Self {
        Self { all_keys, votes: vec![TallyEntry::default(); node_count].into() }
    }

    /// Records a node's vote in place of any earlier one. Keys that the lock does not have are ignored.
    pub(crate) fn record(&mut self, node: usize, granted: KeyMask, refused: KeyMask, error: Option<NodeError>) {
        let vote = &mut self.votes[node];
        vote.granted = granted & self.all_keys;
        vote.refused = (refused & self.all_keys) - granted;
        vote.behind_writer = KeyMask::NONE;
        vote.replied = true;
        vote.error = error;
    }

    pub(crate) fn record_vote(&mut self, node: usize, vote: &Vote) {
        self.record(node, vote.granted, vote.refused, vote.error.clone());
        self.votes[node].behind_writer = vote.behind_writer;
    }

    /// Replaces the grants of each node for which `node_error` returns an error with that error.
    pub(crate) fn revoke_grants<'a>(&mut self, node_error: impl Fn(usize) -> Option<&'a NodeError>) {
        for (node, vote) in self.votes.iter_mut().enumerate().filter(|(_, vote)| !vote.granted.is_empty()) {
            if let Some(error) = node_error(node) {
                vote.granted = KeyMask::NONE;
                vote.error = Some(error.clone());
            }
        }
    }

    /// A copy with only the votes of the nodes that granted nothing. All other nodes count as not having replied.
    pub(crate) fn refusals_only(&self) -> Self {
        let copy_refusal = |vote: &TallyEntry| {
            if vote.replied && vote.granted.is_empty() { vote.clone() } else { TallyEntry::default() }
        };
        Self { all_keys: self.all_keys, votes: self.votes.iter().map(copy_refusal).collect() }
    }

    pub(crate) fn votes(&self) -> &[TallyEntry] {
        &self.votes
    }

    /// The nodes whose vote satisfies `predicate`.
    pub(crate) fn nodes(&self, predicate: impl Fn(&TallyEntry) -> bool) -> NodeMask {
        self.votes.iter().enumerate().filter(|(_, vote)| predicate(vote)).map(|(node, _)| node).collect()
    }

    /// The nodes that have failed, or have replied without granting every key and recording its tokens.
    pub(crate) fn nodes_to_repair(&self) -> NodeMask {
        self.nodes(|vote| vote.replied && (vote.granted != self.all_keys || vote.tokens_recorded != self.all_keys))
    }

    /// Records a timeout error for each node that has not replied.
    pub(crate) fn time_out(&mut self) {
        for vote in self.votes.iter_mut().filter(|vote| !vote.replied) {
            vote.replied = true;
            vote.error = Some(NodeError::timeout());
        }
    }

    /// Decides the vote as soon as the outstanding replies can no longer change its result.
    pub(crate) fn result(&self, quorum: usize) -> VoteResult {
        let mut result = VoteResult::Granted;
        for key in self.all_keys.iter() {
            match self.result_for(key, quorum) {
                VoteResult::Rejected => return VoteResult::Rejected,
                VoteResult::Pending => result = VoteResult::Pending,
                VoteResult::Granted => {}
            }
        }
        result
    }

    /// Like [`Self::result`], for one of the keys.
    pub(crate) fn result_for(&self, key: usize, quorum: usize) -> VoteResult {
        let votes_for = self.count_grants(key);
        let votes_against = self.count_votes(|vote| vote.replied && !vote.granted.contains(key));

        if votes_against > self.votes.len() - quorum {
            VoteResult::Rejected
        } else if votes_for >= quorum {
            VoteResult::Granted
        } else {
            VoteResult::Pending
        }
    }

    /// Like [`Self::result`], for a round with this rule.
    pub(crate) fn result_by(&self, rule: RoundRule, config: &Config) -> VoteResult {
        let result = self.result(rule.votes_needed(config));
        let RoundRule::Wide { elders } = rule else { return result };

        match (result, self.only_of(elders).result(config.quorum)) {
            (VoteResult::Rejected, _) | (_, VoteResult::Rejected) => VoteResult::Rejected,
            (VoteResult::Granted, VoteResult::Granted) => VoteResult::Granted,
            _ => VoteResult::Pending,
        }
    }

    /// A tally that has only the votes of these nodes.
    fn only_of(&self, nodes: NodeMask) -> Self {
        Self { all_keys: self.all_keys, votes: nodes.iter().map(|node| self.votes[node].clone()).collect() }
    }

    /// Tightens `quorum_result` for a wide round or a membership conflict, in which only one node may know a holder.
    /// A single refusal then rejects the lock, and a grant needs a reply from every node that is not down.
    pub(crate) fn unanimous_result(&self, quorum_result: VoteResult, is_down: impl Fn(usize) -> bool) -> VoteResult {
        let is_unresponsive = |(node, vote): &(usize, &TallyEntry)| match &vote.error {
            Some(error) => error.kind == NodeErrorKind::Timeout && !is_down(*node),
            None => !vote.replied && !is_down(*node),
        };
        let first_unresponsive = self.votes.iter().enumerate().find(is_unresponsive);

        match (quorum_result, first_unresponsive) {
            _ if self.votes.iter().any(|vote| !vote.refused.is_empty()) => VoteResult::Rejected,
            // The node has timed out.
            (VoteResult::Granted, Some((_, vote))) if vote.replied => VoteResult::Rejected,
            (VoteResult::Granted, Some(_)) => VoteResult::Pending,
            (result, _) => result,
        }
    }

    /// The nodes that recorded the tokens of at least one key.
    pub(crate) fn nodes_with_tokens(&self) -> NodeMask {
        self.nodes(|vote| !vote.tokens_recorded.is_empty())
    }

    /// Whether any node has yet to reply.
    pub(crate) fn has_pending(&self) -> bool {
        self.votes.iter().any(|vote| !vote.replied)
    }

    pub(crate) fn has_refusal(&self) -> bool {
        self.votes.iter().any(|vote| !vote.refused.is_empty())
    }

    /// Whether a quorum has voted, and at least one of those nodes has refused.
    pub(crate) fn is_split(&self, quorum: usize) -> bool {
        self.has_refusal() && self.count_votes(|vote| vote.replied && vote.error.is_none()) >= quorum
    }

    /// The keys that at least one node has granted.
    pub(crate) fn granted_keys(&self) -> KeyMask {
        self.votes.iter().fold(KeyMask::NONE, |granted, vote| granted | vote.granted)
    }

    /// The keys that at least one node has refused.
    pub(crate) fn refused_keys(&self) -> KeyMask {
        self.votes.iter().fold(KeyMask::NONE, |refused, vote| refused | vote.refused)
    }

    /// The [lost keys](Self::lost_keys). If there are none, any refusal may have defeated the round: it needed more than
    /// a quorum, or the nodes have skipped different keys.
    pub(crate) fn blocking_keys(&self, quorum: usize) -> KeyMask {
        let lost = self.lost_keys(quorum);
        if lost.is_empty() { self.refused_keys() } else { lost }
    }

    /// The refused keys that would have no quorum even if no node had skipped them.
    pub(crate) fn lost_keys(&self, quorum: usize) -> KeyMask {
        let mut lost = KeyMask::NONE;
        for key in self.refused_keys().iter() {
            let is_against =
                |vote: &TallyEntry| vote.refused.contains(key) || (vote.error.is_some() && !vote.granted.contains(key));
            if self.count_votes(is_against) > self.votes.len() - quorum {
                lost.insert(key);
            }
        }
        lost
    }

    /// Whether at least `quorum` nodes have recorded the tokens of each key.
    pub(crate) fn has_recorded_tokens(&self, quorum: usize) -> bool {
        self.min_count_per_key(|vote| vote.tokens_recorded) >= quorum
    }

    /// The number of grants for the key that has the fewest.
    pub(crate) fn min_grant_count(&self) -> usize {
        self.min_count_per_key(|vote| vote.granted)
    }

    /// Counts for each key the votes in whose `select_keys` it appears, and returns the smallest count.
    fn min_count_per_key(&self, select_keys: impl Fn(&TallyEntry) -> KeyMask) -> usize {
        let mut min_count = self.votes.len();
        for key in self.all_keys.iter() {
            min_count = min_count.min(self.count_votes(|vote| select_keys(vote).contains(key)));
        }
        min_count
    }

    fn count_grants(&self, key: usize) -> usize {
        self.count_votes(|vote| vote.granted.contains(key))
    }

    fn count_votes(&self, predicate: impl Fn(&TallyEntry) -> bool) -> usize {
        self.votes.iter().filter(|vote| predicate(vote)).count()
    }

    /// Classifies a failed round: the quorum was unavailable if errors alone prevented a grant, and otherwise the lock
    /// was contended.
    pub(crate) fn failure_kind(&self, quorum: usize) -> AcquireFailure {
        let error_count = self.count_votes(|vote| vote.error.is_some());
        if error_count > self.votes.len() - quorum { AcquireFailure::Unavailable } else { AcquireFailure::Contended }
    }

    /// Like [`Self::failure_kind`], for a round with this rule.
    pub(crate) fn failure_kind_by(&self, rule: RoundRule, config: &Config) -> AcquireFailure {
        if let RoundRule::Wide { elders } = rule
            && self.only_of(elders).failure_kind(config.quorum) == AcquireFailure::Unavailable
        {
            return AcquireFailure::Unavailable;
        }
        self.failure_kind(rule.votes_needed(config))
    }

    /// Whether the call cannot get the lock because a key holds something that is not a lock. With `needs_all_nodes`,
    /// as during a membership conflict, one node with such a key is enough.
    pub(crate) fn is_blocked_by_non_lock(&self, quorum: usize, needs_all_nodes: bool) -> bool {
        let spare_nodes = if needs_all_nodes { 0 } else { self.votes.len() - quorum };
        let error_count = self.count_votes(|vote| vote.error.is_some());
        let is_blocked = |key| {
            let non_lock_count = self.count_votes(|vote| vote.has_non_lock(key));
            non_lock_count > 0 && non_lock_count + error_count > spare_nodes
        };

        self.failure_kind(quorum) == AcquireFailure::Contended && self.all_keys.iter().any(is_blocked)
    }

    /// Records who holds the keys on a node. The keys that the node granted in this round count as free, because the
    /// call releases them.
    pub(crate) fn record_holders(&mut self, node: usize, now: Instant, mut states: Vec<KeyState>) {
        let granted = self.votes[node].granted;
        for (key, state) in states.iter_mut().enumerate() {
            if granted.contains(key) {
                *state = KeyState::Free;
            }
        }

        self.votes[node].holders = Some(Box::new((now, states)));
    }

    /// Whether a quorum has reported who holds the keys. If fewer nodes are without an error, that many are enough.
    pub(crate) fn has_quorum_of_holder_reports(&self, quorum: usize) -> bool {
        let working_count = self.count_votes(|vote| vote.error.is_none());
        self.count_votes(|vote| vote.holders.is_some()) >= quorum.min(working_count)
    }

    /// Whether a node has replied to the read of the holders with an error for one of the keys.
    pub(crate) fn has_unreadable_key(&self) -> bool {
        let is_unreadable = |vote: &TallyEntry, key| matches!(vote.state(key), Some(KeyState::Error(_)));
        self.votes.iter().any(|vote| self.all_keys.iter().any(|key| is_unreadable(vote, key)))
    }

    /// Whether each node that refused a key has also reported who holds the keys.
    pub(crate) fn has_all_holder_reports(&self) -> bool {
        self.votes.iter().all(|vote| vote.refused.is_empty() || vote.holders.is_some())
    }

    /// When the keys will have expired on a quorum, which is the quorum-th earliest expiry. `None` if that is unknown,
    /// if they never expire, or if they are free already.
    pub(crate) fn free_at(&self, quorum: usize) -> Option<Instant> {
        let mut expiries: Vec<Instant> = self.votes.iter().filter_map(TallyEntry::free_at).collect();
        expiries.sort_unstable();
        expiries.get(quorum - 1).copied().filter(|expiry| *expiry > Instant::ZERO)
    }
}

/// One node's vote on each key of a lock. No key is both granted and refused.
#[derive(Clone, Debug, Default, Hash)]
pub(crate) struct TallyEntry {
    /// The keys that the node granted or, for a held lock, still has.
    pub(crate) granted: KeyMask,
    pub(crate) refused: KeyMask,
    /// The keys that the node refused to a reader because of an intent lock.
    pub(crate) behind_writer: KeyMask,
    /// The keys that the node granted, and whose fencing tokens it recorded if there were any.
    pub(crate) tokens_recorded: KeyMask,
    /// The vote is no longer outstanding. This includes a node that has timed out or was not sent the request.
    pub(crate) replied: bool,
    pub(crate) error: Option<NodeError>,
    /// When the keys were read after a refusal, and their states. Boxed, because most votes have none.
    pub(crate) holders: Option<Box<(Instant, Vec<KeyState>)>>,
}

impl TallyEntry {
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

    /// Whether the node has refused a key, and has granted none of the others.
    pub(crate) fn is_plain_refusal(&self) -> bool {
        !self.refused.is_empty() && self.granted.is_empty() && self.error.is_none()
    }

    /// What the node has reported about the key with this index.
    pub(crate) fn state(&self, key: usize) -> Option<&KeyState> {
        self.holders.as_deref().and_then(|(_, states)| states.get(key))
    }

    /// Whether the key with this index holds something that is not a lock.
    fn has_non_lock(&self, key: usize) -> bool {
        matches!(self.state(key), Some(KeyState::NotALock(_)))
    }
}

#[cfg(test)]
mod tests {
    use core::time::Duration;

    use super::*;

    fn node_error() -> Option<NodeError> {
        Some(NodeError::new(NodeErrorKind::Connect, "down"))
    }

    /// Each node is one base-4 digit of `outcome`: 0 is pending, 1 granted, 2 refused and 3 failed. Every quorum from
    /// the majority up is tested.
    #[test]
    fn the_result_is_right_for_every_outcome_of_one_to_nine_nodes() {
        for nodes in 1..=9usize {
            for quorum in nodes / 2 + 1..=nodes {
                for outcome in 0..4usize.pow(u32::try_from(nodes).unwrap()) {
                    let digits: Vec<usize> = (0..nodes).map(|node| outcome >> (2 * node) & 3).collect();
                    let mut tally = Tally::new(nodes, KeyMask::FIRST);
                    for (node, digit) in digits.iter().enumerate() {
                        match digit {
                            0 => {}
                            1 => tally.record(node, KeyMask::FIRST, KeyMask::NONE, None),
                            2 => tally.record(node, KeyMask::NONE, KeyMask::FIRST, None),
                            _ => tally.record(node, KeyMask::NONE, KeyMask::NONE, node_error()),
                        }
                    }

                    let count = |kind: usize| digits.iter().filter(|digit| **digit == kind).count();
                    let expected = if count(1) >= quorum {
                        VoteResult::Granted
                    } else if count(1) + count(0) < quorum {
                        VoteResult::Rejected
                    } else {
                        VoteResult::Pending
                    };
                    assert_eq!(tally.result(quorum), expected, "{nodes} nodes, quorum {quorum}, {digits:?}");

                    let unavailable = count(3) > nodes - quorum;
                    assert_eq!(tally.failure_kind(quorum) == AcquireFailure::Unavailable, unavailable, "{digits:?}");

                    tally.time_out();
                    assert_ne!(tally.result(quorum), VoteResult::Pending, "{digits:?}");
                }
            }
        }
    }

    #[test]
    fn each_key_needs_its_own_quorum() {
        let mut tally = Tally::new(3, KeyMask::from_bits(0b11));
        tally.record(0, KeyMask::from_bits(0b11), KeyMask::NONE, None);
        tally.record(1, KeyMask::FIRST, KeyMask::from_bits(0b10), None);
        assert_eq!(tally.result(2), VoteResult::Pending);
        assert_eq!(tally.min_grant_count(), 1);

        tally.record(2, KeyMask::from_bits(0b10), KeyMask::FIRST, None);
        assert_eq!(tally.result(2), VoteResult::Granted);

        tally.record(2, KeyMask::FIRST, KeyMask::from_bits(0b10), None);
        assert_eq!(tally.result(2), VoteResult::Rejected);
    }

    fn not_a_lock() -> KeyState {
        KeyState::NotALock(crate::NotALockReason::WrongType)
    }

    /// Each character is one node: `f` has a value that is not a lock under the second key, `x` has failed, and `.` has
    /// refused.
    #[test]
    fn values_that_are_not_locks_block_a_call_if_they_prevent_a_quorum() {
        for (nodes, needs_all_nodes, expected) in [
            ("f..", false, false),
            ("f..", true, true),
            ("ff.", false, true),
            ("fx.", false, true),
            ("fx.", true, true),
            ("xx.", false, false),
            ("fxx", true, false),
            ("...", true, false),
        ] {
            let mut tally = Tally::new(3, KeyMask::from_bits(0b11));
            for (node, symbol) in nodes.chars().enumerate() {
                tally.record(
                    node,
                    KeyMask::NONE,
                    if symbol == 'x' { KeyMask::NONE } else { KeyMask::from_bits(0b11) },
                    if symbol == 'x' { node_error() } else { None },
                );
                if symbol == 'f' {
                    tally.record_holders(node, Instant::ZERO, vec![KeyState::Free, not_a_lock()]);
                }
            }
            assert_eq!(tally.is_blocked_by_non_lock(2, needs_all_nodes), expected, "{nodes}");
        }

        let mut tally = Tally::new(3, KeyMask::from_bits(0b11));
        for (node, states) in
            [vec![KeyState::Free, not_a_lock()], vec![not_a_lock(), KeyState::Free]].into_iter().enumerate()
        {
            tally.record(node, KeyMask::NONE, KeyMask::from_bits(0b11), None);
            tally.record_holders(node, Instant::ZERO, states);
        }
        assert!(!tally.is_blocked_by_non_lock(2, false), "each key has two nodes left");
    }

    #[test]
    fn free_at_is_the_quorum_th_earliest_expiry() {
        let now = Instant::from_nanos(1_000);
        let held = |ms| vec![KeyState::Held { value: "x".into(), remaining: Duration::from_millis(ms) }];
        let mut tally = Tally::new(3, KeyMask::FIRST);
        for node in 0..3 {
            tally.record(node, KeyMask::NONE, KeyMask::FIRST, None);
        }
        assert_eq!(tally.free_at(2), None);

        tally.record_holders(0, now, held(90));
        tally.record_holders(1, now, held(30));
        tally.record_holders(2, now, held(60));
        assert_eq!(tally.free_at(2), Some(now + Duration::from_millis(60)));

        tally.record_holders(1, now, vec![not_a_lock()]);
        assert_eq!(tally.free_at(2), Some(now + Duration::from_millis(90)));

        tally.record(2, KeyMask::NONE, KeyMask::NONE, node_error());
        assert_eq!(tally.free_at(2), None);
        assert_eq!(tally.free_at(1), Some(now + Duration::from_millis(90)));
    }

    #[test]
    fn a_split_vote_has_no_expiry_to_wait_for() {
        let mut tally = Tally::new(3, KeyMask::FIRST);
        tally.record(0, KeyMask::FIRST, KeyMask::NONE, None);
        tally.record(1, KeyMask::NONE, KeyMask::FIRST, None);
        tally.record_holders(1, Instant::from_nanos(5), vec![KeyState::Free]);
        assert_eq!(tally.free_at(2), None);
        assert_eq!(tally.failure_kind(2), AcquireFailure::Contended);
    }
}
