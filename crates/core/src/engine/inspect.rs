//! The `inspect` call, which asks every node who holds a key.

use crate::api::{ClientEventKind, InspectedNode};
use crate::context::EngineContext;
use crate::engine::{Engine, SlotState};
use crate::error::NodeError;
use crate::keys::Keys;
use crate::prelude::*;
use crate::protocol::{KeyState, Reply, RequestKind};
use crate::slab::SlotKey;
use crate::time::Instant;

#[derive(Clone, Debug, Hash)]
pub(crate) struct Inspection {
    keys: Keys,
    /// The end of the present wait: first for contact with the nodes, then for their replies.
    until: Instant,
    asked: bool,
    found: Vec<Option<KeyState>>,
}

impl Inspection {
    pub(crate) fn new(context: &EngineContext, keys: Keys) -> Self {
        let until = context.now() + context.config().connect_timeout;
        Self { keys, until, asked: false, found: vec![None; context.nodes().len()] }
    }

    /// Asks the nodes, once each of them has been reached or has failed.
    pub(super) fn ask_once(&mut self, context: &mut EngineContext, slot_key: SlotKey) {
        if self.asked || !context.nodes().has_attempted_all() && context.now() < self.until {
            return;
        }
        self.asked = true;
        self.until = context.now() + context.config().node_timeout;
        for (node, found) in self.found.iter_mut().enumerate() {
            // A node that can be reached answers, even if it does not vote.
            if context.nodes().is_reachable(node) {
                context.redlock.send_get_holder(node, slot_key, RequestKind::Inspect, &self.keys);
                *found = None;
            } else {
                *found = context.nodes().error_at(node, context.now()).map(KeyState::Error);
            }
        }
    }

    pub(crate) fn answer(&mut self, node: usize, reply: Reply) {
        self.found[node] = match reply {
            Reply::Holders(found) => found.into_iter().next(),
            Reply::Voted { error, .. } | Reply::TokensRejected { error, .. } => error.map(KeyState::Error),
            Reply::Revoked { .. }
            | Reply::Superseded { .. }
            | Reply::Notified { .. }
            | Reply::Enqueued(_)
            | Reply::Membership(_) => None,
        };
    }

    /// Returns when the inspection times out. Once it has ended, tells the client and returns `None`.
    fn finish_or_wait(&mut self, context: &mut EngineContext, slot_key: SlotKey) -> Option<Instant> {
        if context.now() < self.until && self.found.iter().any(Option::is_none) {
            return Some(self.until);
        }
        context.emit(slot_key, ClientEventKind::Inspected);
        None
    }

    fn take_found(&mut self) -> Vec<InspectedNode> {
        let found = core::mem::take(&mut self.found).into_iter();
        let holdings = found.map(|found| found.unwrap_or_else(|| KeyState::Error(NodeError::timeout())));
        holdings.enumerate().map(|(node, holding)| InspectedNode { node, state: holding }).collect()
    }
}

impl Engine {
    pub(super) fn update_inspection(&mut self, call: SlotKey) {
        let Some(SlotState::Inspection(inspection)) = self.slots.get_mut(call) else { return };
        let Some(at) = inspection.finish_or_wait(&mut self.context, call) else {
            let found = inspection.take_found();
            self.slots.insert(call, SlotState::Inspected(found));
            return self.timers.cancel(call.slot);
        };
        self.timers.set(call.slot, Some(at));
    }
}
