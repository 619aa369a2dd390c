//! Fencing tokens: if a quorum has given the lock but has not recorded the first tokens, the client proposes others. It has
//! the lock meanwhile.
//!
//! One node may have a wrong clock, or a fence that followed one. If tokens followed it, later ones would be smaller once the
//! nodes have forgotten their fences. So the client follows the clocks of most nodes, and the fences of a quorum.

use crate::fencing::{MAX_TOKEN_SKEW_US, TokenRange};
use crate::prelude::*;
use crate::protocol::{Reply, TokenRejection};
use crate::redlock::round::Round;
use crate::redlock::tally::Tally;

/// Clocks that are not wrong differ by less, and so do tokens that follow them.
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
        if let Reply::TokensRejected { rejection: told, .. } = reply {
            self.record_rejection(node, *told);
        }
    }

    /// Decides what to do about a proposal that fewer than `recorders` nodes have recorded.
    pub(super) fn decide(&mut self, round: &Round, recorders: usize) -> TokenDecision {
        let Some(proposed) = round.lock().and_then(|lock| lock.meta.tokens) else { return TokenDecision::Wait };
        let tally = round.tally();

        // A node that has recorded the tokens has raised its fence to them, and its clock is close to them.
        for node in tally.nodes_with_tokens().iter() {
            self.record_rejection(node, TokenRejection { fence: proposed.last, clock: Some(proposed.first) });
        }

        let (next, is_sure) = self.next_tokens(tally, proposed, recorders);
        if !is_sure && tally.has_pending() {
            return TokenDecision::Wait;
        }

        // A node that has granted the lock to another client may help in the next round, and so may an unreachable
        // node. The tokens also stay the same if a program has written the largest possible token to a fence.
        if !is_sure && tally.votes().iter().any(|vote| !vote.refused.is_empty()) || next == proposed {
            return TokenDecision::FailRound;
        }
        TokenDecision::Propose(next)
    }

    /// A node tells its clock only once in a round. If it has recorded the tokens of one key, the fence of another may be larger.
    fn record_rejection(&mut self, node: usize, told: TokenRejection) {
        match self.rejections.iter_mut().find(|(known, _)| *known == node) {
            Some((_, known)) => {
                *known = TokenRejection { fence: known.fence.max(told.fence), clock: known.clock.or(told.clock) }
            }
            None => self.rejections.push((node, told)),
        }
    }

    /// The next tokens lie near the clocks of most nodes, and beyond the fences of `recorders` nodes. So a client whose clock is
    /// wrong follows the nodes. Also returns whether they are right if one node tells nonsense.
    fn next_tokens(&self, tally: &Tally, proposed: TokenRange, recorders: usize) -> (TokenRange, bool) {
        let first = proposed.first;
        let mut clocks: Vec<u64> = self.rejections.iter().filter_map(|(_, told)| told.clock).collect();
        clocks.sort_unstable();
        let (earliest, latest) = (*clocks.first().unwrap_or(&first), *clocks.last().unwrap_or(&first));
        let middle = |index: usize| clocks.get(index).copied().unwrap_or(first);
        let clock = first.clamp(middle(clocks.len().saturating_sub(1) / 2), middle(clocks.len() / 2));
        // If two clocks disagree, a third node decides. This client may be on the machine with the wrong clock.
        let is_clear = latest - earliest <= MAX_CLOCK_SPREAD_US || clocks.len() > 2;
        if !is_clear && clocks.iter().all(|clock| clock.abs_diff(first) > MAX_CLOCK_SPREAD_US) {
            // No two clocks agree, so the right time is unknown.
            return (proposed, false);
        }
        let fence_of =
            |node| self.rejections.iter().find(|(known, _)| *known == node).map_or(0, |(_, told)| told.fence);
        let votes = tally.votes().iter().enumerate();
        let mut fences: Vec<u64> = votes
            .filter(|(_, vote)| !vote.replied || !vote.granted.is_empty())
            .map(|(node, _)| fence_of(node))
            .collect();
        fences.sort_unstable();
        let of_quorum = fences.get(recorders - 1).copied().unwrap_or(0);
        // Any other fence that is not far ahead is followed, too. That saves a round trip.
        let is_far = |fence: &u64| *fence > clock.saturating_add(MAX_CLOCK_SPREAD_US);
        let near = fences.iter().copied().filter(|fence| !is_far(fence)).max().unwrap_or(0);
        let has_proof = !is_far(&of_quorum) || fences.iter().filter(|fence| is_far(fence)).count() > 1;
        let next = TokenRange::starting_at(clock.max(of_quorum.max(near).saturating_add(1)));
        (next, is_clear && has_proof)
    }
}
