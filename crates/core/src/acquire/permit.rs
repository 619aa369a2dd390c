//! A call for a key with several places: it chooses a place for each round.

use super::{Acquisition, NextAction};
use crate::context::CallContext;
use crate::keys::Keys;
use crate::nodes::mask::NodeMask;
use crate::prelude::*;
use crate::protocol::KeyState;

impl Acquisition {
    /// Chooses the place for the next round. Returns false if this process uses all places that the call knows of.
    pub(super) fn choose_permit(&mut self, context: &mut CallContext<'_>) -> bool {
        let (call, named, bits) = (context.call, self.free_place.take(), context.platform.random_u64());
        let chosen = context.engine.local_queues.reserve_permit((call, &self.queues, self.call.limit), named, bits);
        let is_chosen = chosen.is_some();
        if let Some((place, keys)) = chosen {
            (self.queues.place, self.keys) = (place, keys);
        }
        is_chosen
    }

    /// Decides whether the call looks at all places after the round that has just failed. A queue would name a free place, so only a
    /// call that cannot be in one does that: it never waits, or it has to poll.
    pub(super) fn plan_probe(&mut self, context: &CallContext<'_>) {
        let has_queue = || {
            let was_refused_by_queue = self.rounds > 1 && !self.is_queued_remotely;
            !was_refused_by_queue
                && self.call.keys.iter().all(|key| context.engine.subscribed_queue_node(self.client, key).is_some())
        };
        self.probes_all_places = self.call.limit > 1 && !(self.is_blocking() && has_queue());
        self.free_on.clear();
    }

    pub(super) fn reads_all_permits(&self) -> bool {
        self.probes_all_places
    }

    pub(super) fn permits_to_read(&self, context: &CallContext<'_>) -> Keys {
        if self.reads_all_permits() {
            context.engine.local_queues.keys(&self.queues, self.call.limit)
        } else {
            self.keys.clone()
        }
    }

    /// Notes which places are free. Returns what the node has said about the place that the call asked for.
    pub(super) fn record_free_permits(&mut self, node: usize, mut found: Vec<KeyState>) -> Vec<KeyState> {
        if !self.reads_all_permits() {
            return found;
        }
        self.free_on.resize(found.len(), NodeMask::default());
        for (nodes, _) in self.free_on.iter_mut().zip(&found).filter(|(_, state)| **state == KeyState::Free) {
            nodes.insert(node);
        }
        if self.queues.place < found.len() { vec![found.swap_remove(self.queues.place)] } else { found }
    }

    /// The call may have asked for a taken place while others are free. Then it asks for one of those at once, but only once between
    /// two polls. It picks at random, so that processes that look at the same time do not all ask for the same place.
    pub(super) fn retry_free_permit(&mut self, context: &mut CallContext<'_>) -> Option<NextAction> {
        let is_free = |place: &usize| {
            self.free_on[*place].len() >= context.quorum()
                && !context.engine.local_queues.is_place_used(&self.queues, *place)
        };
        let free: Vec<usize> = (0..self.free_on.len()).filter(is_free).collect();
        if free.is_empty() || self.has_asked_twice || context.now() >= self.effective_deadline() && self.is_blocking() {
            return None;
        }

        self.has_asked_twice = true;
        self.free_place = Some(free[(context.platform.random_u64() % free.len() as u64) as usize]);
        Some(self.request_admission())
    }
}
