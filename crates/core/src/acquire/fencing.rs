//! How a round agrees with the nodes on its fencing tokens.
//!
//! A round proposes a range of tokens together with its request for the lock. A node records the range only if it is
//! above the key's fence and close to the node's clock. If a quorum grants the lock but too few nodes record the
//! tokens, the round proposes another range while it has the lock.
//!
//! Tokens follow the clock so that they keep increasing even after the nodes have forgotten their fences. A single node
//! may have a wrong clock, however, or a fence that came from one. If the tokens followed that node into the future,
//! later tokens would be smaller once the fences are gone. So a proposal follows the median of the clocks, and only has
//! to exceed the fences of a quorum.

use super::{Acquisition, NextAction};
use crate::context::CallContext;
use crate::fencing::{MAX_TOKEN_SKEW_US, TokenRange};
use crate::prelude::*;
use crate::protocol::{Reply, RequestMeta, TokenRejection};
use crate::redlock::round::Round;
use crate::redlock::tally::Tally;

/// The largest plausible difference between two correct clocks, and so between tokens that follow them.
const MAX_CLOCK_SPREAD_US: u64 = 2 * MAX_TOKEN_SKEW_US;

/// The search for a range of fencing tokens that enough nodes accept, within one round.
///
/// The round's first request proposes tokens that follow this process's clock. A node that rejects them replies with
/// its fence and its clock, and the next proposal is derived from those replies.
#[derive(Clone, Debug, Default, Hash)]
pub(super) struct TokenNegotiation {
    /// The fence and the clock of each node that is known so far, by node index.
    rejections: Vec<(usize, TokenRejection)>,
}

/// How a round continues when a quorum has granted the lock, but too few nodes have recorded its tokens.
pub(super) enum TokenDecision {
    /// Another node has to reply first.
    Wait,
    /// Send these tokens to each node that may have granted the lock.
    Propose(TokenRange),
    /// There are no better tokens to propose in this round.
    FailRound,
}

impl TokenNegotiation {
    pub(super) fn on_reply(&mut self, node: usize, reply: &Reply) {
        if let Some(rejection) = reply.vote().and_then(|vote| vote.token_rejection) {
            self.record_rejection(node, rejection);
        }
    }

    /// Decides what to do about a proposal that fewer than `token_quorum` nodes have recorded.
    pub(super) fn decide(&mut self, round: &Round, token_quorum: usize) -> TokenDecision {
        debug_assert!(token_quorum > 0, "a granted lock has at least one vote");
        let Some(proposed) = round.lock().and_then(|lock| lock.meta.tokens) else { return TokenDecision::Wait };
        let tally = round.tally();

        // A node that has recorded the tokens has raised its fence to them, and its clock is close to them.
        for node in tally.nodes_with_tokens().iter() {
            self.record_rejection(node, TokenRejection { fence: proposed.last, clock: Some(proposed.first) });
        }

        let (next, is_reliable) = self.next_tokens(tally, proposed, token_quorum);
        if !is_reliable && tally.has_pending() {
            return TokenDecision::Wait;
        }

        // A node that has granted the lock to another client may settle the doubt in the next round, and so may an
        // unreachable node. The tokens also stay the same if some program has set a fence to the largest token.
        let was_refused = tally.votes().iter().any(|vote| !vote.refused.is_empty());
        if (!is_reliable && was_refused) || next == proposed {
            return TokenDecision::FailRound;
        }
        TokenDecision::Propose(next)
    }

    /// Merges a rejection into what is known about the node. The first clock stays, because a node reports its clock
    /// only once in a round. The highest fence wins, because a node may have recorded the tokens for one key and have a
    /// higher fence for another.
    fn record_rejection(&mut self, node: usize, rejection: TokenRejection) {
        match self.rejections.iter_mut().find(|(known_node, _)| *known_node == node) {
            Some((_, known)) => {
                known.fence = known.fence.max(rejection.fence);
                known.clock = known.clock.or(rejection.clock);
            }
            None => self.rejections.push((node, rejection)),
        }
    }

    /// The highest fence that the node has reported, or 0.
    fn known_fence(&self, node: usize) -> u64 {
        let known = self.rejections.iter().find(|(known_node, _)| *known_node == node);
        known.map_or(0, |(_, rejection)| rejection.fence)
    }

    /// Computes the next proposal, which is close to the median of the nodes' clocks and above the fences of
    /// `token_quorum` nodes. A process whose own clock is wrong thus follows the nodes. Also returns whether the
    /// proposal is reliable, which means that it is right even if one node has reported nonsense.
    fn next_tokens(&self, tally: &Tally, proposed: TokenRange, token_quorum: usize) -> (TokenRange, bool) {
        let own_clock = proposed.first;
        let mut clocks: Vec<u64> = self.rejections.iter().filter_map(|(_, rejection)| rejection.clock).collect();
        clocks.sort_unstable();

        // An even number of clocks has two medians, and the previous proposal breaks the tie.
        let clock_at = |index: usize| clocks.get(index).copied().unwrap_or(own_clock);
        let last_index = clocks.len().saturating_sub(1);
        let median_clock = own_clock.clamp(clock_at(last_index / 2), clock_at(clocks.len() / 2));

        // If two clocks disagree, it takes a third node to be sure, because this process may run on the machine with
        // the wrong clock.
        let spread = clock_at(last_index) - clock_at(0);
        let is_clock_reliable = spread <= MAX_CLOCK_SPREAD_US || clocks.len() > 2;
        if !is_clock_reliable && clocks.iter().all(|clock| clock.abs_diff(own_clock) > MAX_CLOCK_SPREAD_US) {
            // No two clocks agree, so the right time is unknown.
            return (proposed, false);
        }

        // With more than three nodes, several wrong clocks may have come first, and the others may yet outvote them.
        let may_be_outvoted = spread > MAX_CLOCK_SPREAD_US
            && median_clock.abs_diff(own_clock) > MAX_CLOCK_SPREAD_US
            && tally.has_pending();

        // Only the nodes that have granted the lock, or still may, can record tokens.
        let votes = tally.votes().iter().enumerate();
        let mut fences: Vec<u64> = votes
            .filter(|(_, vote)| !vote.replied || !vote.granted.is_empty())
            .map(|(node, _)| self.known_fence(node))
            .collect();
        fences.sort_unstable();
        let quorum_fence = fences.get(token_quorum - 1).copied().unwrap_or(0);

        // Exceeding all other plausible fences too saves a round trip. A fence far ahead of the clocks is reliable only
        // if a second node has such a fence.
        let is_far_ahead = |fence: &u64| *fence > median_clock.saturating_add(MAX_CLOCK_SPREAD_US);
        let plausible_fence = fences.iter().copied().filter(|fence| !is_far_ahead(fence)).max().unwrap_or(0);
        let is_fence_reliable =
            !is_far_ahead(&quorum_fence) || fences.iter().filter(|fence| is_far_ahead(fence)).count() > 1;

        let first = median_clock.max(quorum_fence.max(plausible_fence).saturating_add(1));
        (TokenRange::starting_at(first), is_clock_reliable && !may_be_outvoted && is_fence_reliable)
    }
}

impl Acquisition {
    /// A quorum has granted the lock, but fewer than `token_quorum` nodes have recorded its fencing tokens. Replies to
    /// different proposals never count together.
    pub(super) fn negotiate_tokens(&mut self, context: &mut CallContext<'_>, token_quorum: usize) -> NextAction {
        match self.bid.tokens.decide(&self.bid.round, token_quorum) {
            TokenDecision::Wait => NextAction::Wait(self.timer()),
            TokenDecision::FailRound => self.fail_round(context),
            TokenDecision::Propose(tokens) => {
                let shared = self.params.mode.is_shared();
                let meta = RequestMeta { shared, tokens: Some(tokens), ..RequestMeta::default() };
                self.bid.round.resend_with_tokens(&mut context.common.redlock, meta);
                self.decide(context)
            }
        }
    }
}
