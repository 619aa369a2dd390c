//! Which keys of a call a node grants if it refuses another of them. See [`Scope`].

use super::Acquisition;
use crate::context::EngineContext;
use crate::protocol::Scope;

/// What a bid remembers from one round to the next.
#[derive(Clone, Copy, Debug, Default, Hash)]
pub(super) struct ScopeChoice {
    last: Scope,
    /// The next round must not let the nodes skip a key.
    needs_each_key: bool,
}

impl Acquisition {
    /// Chooses the scope of the next round. A waiter would give back all keys after a refused one, and any other call
    /// all of them.
    pub(super) fn choose_scope(&mut self, context: &EngineContext) -> Scope {
        let scope = if self.params.keys.single().is_some() || self.bid.scope.needs_each_key {
            Scope::EachKey
        } else if self.bid.backfill.is_none() {
            Scope::AllOrNone
        } else if self.params.mode.is_exclusive() && !context.config().fencing {
            Scope::UpToRefusal
        } else {
            Scope::EachKey
        };

        self.bid.scope = ScopeChoice { last: scope, needs_each_key: false };
        scope
    }

    /// Nodes that refuse different keys, such as leftovers, can defeat a round in which each key would have had a
    /// quorum if none had been skipped. Returns whether that may have happened, and then the next round skips none.
    pub(super) fn needs_round_for_each_key(&mut self, quorum: usize) -> bool {
        let tally = self.bid.round.tally();
        let is_open = tally.has_refusal() && tally.lost_keys(quorum).is_empty() && !self.bid.needs_all_nodes;

        self.bid.scope.needs_each_key = is_open && self.bid.scope.last != Scope::EachKey;
        self.bid.scope.needs_each_key
    }
}
