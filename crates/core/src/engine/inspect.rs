//! The `inspect()` call, which reads from every node who holds a key.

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
/// It first waits until the process has tried to connect to every node, and then for the nodes' replies. It needs no
/// quorum and never fails, because a node that is down or does not reply in time is reported with its error.
#[derive(Clone, Debug, Hash)]
pub(crate) struct Inspection {
    keys: Keys,
    /// The end of the current wait: for the connections until `is_sent`, and for the replies afterwards.
    deadline: Instant,
    is_sent: bool,
    /// The key's state on each node. `None` while it is unknown.
    key_states: Vec<Option<KeyState>>,
}

impl Inspection {
    pub(crate) fn new(context: &EngineContext, keys: Keys) -> Self {
        Self {
            keys,
            deadline: context.now() + context.config().connect_timeout,
            is_sent: false,
            key_states: vec![None; context.nodes().len()],
        }
    }

    /// Sends the requests, once every node has connected or failed, or the wait for connections has timed out.
    pub(super) fn send_if_ready(&mut self, context: &mut EngineContext, call: SlotId) {
        let awaits_connections = !context.nodes().has_attempted_all_connects() && context.now() < self.deadline;
        if self.is_sent || awaits_connections {
            return;
        }

        self.is_sent = true;
        self.deadline = context.now() + context.config().node_timeout;

        for (node, key_state) in self.key_states.iter_mut().enumerate() {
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
        self.key_states[node] = match reply {
            Reply::Holders(key_states) => key_states.into_iter().next(),
            Reply::Vote(vote) => vote.error.map(KeyState::Error),
            Reply::Enqueued(_) | Reply::Membership(_) => None,
        };
    }

    fn is_done(&self, now: Instant) -> bool {
        now >= self.deadline || self.key_states.iter().all(Option::is_some)
    }

    /// Takes the result, in which the nodes that have not replied have a timeout error.
    fn take_result(&mut self) -> Vec<InspectedNode> {
        core::mem::take(&mut self.key_states)
            .into_iter()
            .map(|state| state.unwrap_or_else(|| KeyState::Error(NodeError::timeout())))
            .enumerate()
            .map(|(node, state)| InspectedNode { node, state })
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
