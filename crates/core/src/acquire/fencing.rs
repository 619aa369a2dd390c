//! Fencing tokens: if a quorum has given the lock but has not recorded the first tokens, the client proposes others. It has
//! the lock meanwhile.
//!
//! One node may have a wrong clock, or a fence that followed one. If tokens followed it, later ones would be smaller once the
//! nodes have forgotten their fences. So the client follows the clocks of most nodes, and the fences of a quorum.

use super::{Acquisition, NextAction};
use crate::context::CallContext;
use crate::fencing::{MAX_TOKEN_SKEW_US, TokenRange};
use crate::prelude::*;
use crate::protocol::{Reply, RequestMeta, TokenRejection};

/// Clocks that are not wrong differ by less, and so do tokens that follow them.
const MAX_CLOCK_SPREAD_US: u64 = 2 * MAX_TOKEN_SKEW_US;

impl Acquisition {
    /// The tokens that the present ballot proposes.
    fn tokens(&self) -> Option<TokenRange> {
        self.round.lock()?.extra.tokens
    }

    pub(super) fn note_tokens(&mut self, node: usize, reply: &Reply) {
        if let Reply::TokensRejected { told, .. } = reply {
            self.record_rejection(node, *told);
        }
    }

    /// A node tells its clock only once in a round. If it has recorded the tokens of one key, the fence of another may be larger.
    fn record_rejection(&mut self, node: usize, told: TokenRejection) {
        match self.token_rejections.iter_mut().find(|(known, _)| *known == node) {
            Some((_, known)) => {
                *known = TokenRejection { fence: known.fence.max(told.fence), clock: known.clock.or(told.clock) }
            }
            None => self.token_rejections.push((node, told)),
        }
    }

    /// The next tokens lie near the clocks of most nodes, and beyond the fences of `recorders` nodes. So a client whose clock is
    /// wrong follows the nodes. Also returns whether they are right if one node tells nonsense.
    fn next_tokens(&self, proposed: TokenRange, recorders: usize) -> (TokenRange, bool) {
        let first = proposed.first;
        let mut clocks: Vec<u64> = self.token_rejections.iter().filter_map(|(_, told)| told.clock).collect();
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
            |node| self.token_rejections.iter().find(|(known, _)| *known == node).map_or(0, |(_, told)| told.fence);
        let votes = self.round.ballot().votes().iter().enumerate();
        let mut fences: Vec<u64> =
            votes.filter(|(_, vote)| !vote.replied || vote.granted != 0).map(|(node, _)| fence_of(node)).collect();
        fences.sort_unstable();
        let of_quorum = fences.get(recorders - 1).copied().unwrap_or(0);
        // Any other fence that is not far ahead is followed, too. That saves a round trip.
        let is_far = |fence: &u64| *fence > clock.saturating_add(MAX_CLOCK_SPREAD_US);
        let near = fences.iter().copied().filter(|fence| !is_far(fence)).max().unwrap_or(0);
        let has_proof = !is_far(&of_quorum) || fences.iter().filter(|fence| is_far(fence)).count() > 1;
        let next = TokenRange::starting_at(clock.max(of_quorum.max(near).saturating_add(1)));
        (next, is_clear && has_proof)
    }

    /// Proposes other tokens to each node that may have the lock. Answers to different proposals never count together. `None` if
    /// another node has to answer first.
    pub(super) fn propose_again(&mut self, context: &mut CallContext<'_>, recorders: usize) -> Option<NextAction> {
        let tokens = self.tokens()?;
        for node in self.round.ballot().nodes_with_tokens().iter() {
            self.record_rejection(node, TokenRejection { fence: tokens.last, clock: Some(tokens.first) });
        }
        let (next, is_sure) = self.next_tokens(tokens, recorders);
        if !is_sure && self.round.ballot().has_pending() {
            return None;
        }
        // A node that has given the lock to another client may help in the next round, and so may one that cannot be reached. Or
        // a program has written the largest possible token to a fence.
        if !is_sure && self.round.ballot().votes().iter().any(|vote| vote.refused != 0) || next == tokens {
            return Some(self.fail_round(context));
        }
        let extra = RequestMeta { shared: self.queues.shared, tokens: Some(next), ..RequestMeta::default() };
        self.round.resend_with_tokens(&mut context.engine.redlock, extra);
        Some(self.decide(context))
    }
}
