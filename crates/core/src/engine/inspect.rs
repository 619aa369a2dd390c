//! The `inspect()` call, which reads from the nodes who holds a key.

use alloc::collections::BTreeMap;

use crate::api::{ClientEventKind, InspectedNode};
use crate::context::EngineContext;
use crate::engine::{Engine, SlotState};
use crate::error::NodeError;
use crate::keys::Keys;
use crate::prelude::*;
use crate::protocol::{KeyState, Reply, RequestKind};
use crate::slab::SlotId;
use crate::time::Instant;

/// An `inspect()` call in progress.
///
/// It first waits until the process has tried to connect to each of its nodes, and then for their replies. It needs no
/// quorum and never fails, because a node that is down or does not reply in time is reported with its error.
#[derive(Clone, Debug, Hash)]
pub(crate) struct Inspection {
    keys: Keys,
    /// The end of the current wait: for the connections until `is_sent`, and for the replies afterwards.
    deadline: Instant,
    is_sent: bool,
    /// The key's state on each node that is inspected. `None` while it is unknown.
    key_states: BTreeMap<usize, Option<KeyState>>,
}

impl Inspection {
    pub(crate) fn new(context: &EngineContext, keys: Keys, only_node: Option<usize>) -> Self {
        let nodes = (0..context.nodes().len()).filter(|node| only_node.is_none_or(|only_node| only_node == *node));
        Self {
            keys,
            deadline: context.now() + context.config().connect_timeout,
            is_sent: false,
            key_states: nodes.map(|node| (node, None)).collect(),
        }
    }

    /// Sends the requests, once every node has connected or failed, or the wait for connections has timed out.
    pub(super) fn send_if_ready(&mut self, context: &mut EngineContext, call: SlotId) {
        let is_connecting = self.key_states.keys().any(|node| context.nodes().is_connecting(*node));
        let awaits_connections = is_connecting && context.now() < self.deadline;
        if self.is_sent || awaits_connections {
            return;
        }

        self.is_sent = true;
        self.deadline = context.now() + context.config().node_timeout;

        for (&node, key_state) in &mut self.key_states {
            // A reachable node can be read even if it may not vote.
            if context.nodes().is_reachable(node) {
                context.redlock.send_get_holder(node, call, RequestKind::Inspect, &self.keys);
                *key_state = None;
            } else {
                *key_state = context.nodes().error_at(node, context.now()).map(KeyState::Error);
            }
        }
    }

    pub(crate) fn on_reply(&mut self, node: usize, reply: Reply) {
        let key_state = match reply {
            Reply::Holders(key_states) => key_states.into_iter().next(),
            Reply::Vote(vote) => vote.error.map(KeyState::Error),
            Reply::Enqueued(_) | Reply::Membership(_) => None,
        };
        self.key_states.insert(node, key_state);
    }

    fn is_done(&self, now: Instant) -> bool {
        now >= self.deadline || self.key_states.values().all(Option::is_some)
    }

    /// Takes the result, in which the nodes that have not replied have a timeout error.
    fn take_result(&mut self) -> Vec<InspectedNode> {
        core::mem::take(&mut self.key_states)
            .into_iter()
            .map(|(node, state)| InspectedNode {
                node,
                state: state.unwrap_or_else(|| KeyState::Error(NodeError::timeout())),
            })
            .collect()
    }
}

impl Engine {
    /// Ends the inspection in this slot if it is done, and otherwise sets its timer.
    pub(super) fn update_inspection(&mut self, call: SlotId) {
        let Some(SlotState::Inspecting(inspection)) = self.slots.get_mut(call) else { return };
        if !inspection.is_done(self.context.now()) {
            return self.timers.set(call.slot, Some(inspection.deadline));
        }

        self.context.emit(call, ClientEventKind::Inspected);
        let result = inspection.take_result();
        self.slots.insert(call, SlotState::Inspected(result));
        self.timers.cancel(call.slot);
    }
}
