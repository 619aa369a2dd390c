//! Calls that take no lock: `connect` waits until a quorum can vote, and `inspect` asks each node who holds a key. They
//! begin when this process has reached the nodes. So does the first round of an acquire.

use crate::api::{ClientEventKind, FailureReport, InspectedNode, VoteReport};
use crate::context::EngineContext;
use crate::engine::{Engine, SlotState};
use crate::error::NodeError;
use crate::keys::Keys;
use crate::platform::Platform;
use crate::prelude::*;
use crate::protocol::{KeyState, Reply};
use crate::slab::SlotKey;
use crate::time::Instant;

// A call that waits until a quorum can vote.

#[derive(Clone, Debug, Hash)]
pub(crate) struct ConnectCall {
    pub(crate) until: Instant,
}

impl ConnectCall {
    /// Returns what the slot has once the call has ended.
    fn end(&self, context: &mut EngineContext, slot_key: SlotKey) -> Option<SlotState> {
        if context.nodes().voter_count() >= context.quorum() && !context.membership.is_syncing() {
            context.emit(slot_key, ClientEventKind::Connected);
            Some(SlotState::Finished)
        } else if context.now() >= self.until {
            context.emit(slot_key, ClientEventKind::ConnectFailed);
            Some(SlotState::Failed(Box::new(Self::failure(context))))
        } else {
            None
        }
    }

    fn failure(context: &EngineContext) -> FailureReport {
        let vote =
            |node| context.nodes().fault_at(node, context.now()).map_or(VoteReport::Pending, VoteReport::Faulted);
        let votes = (0..context.nodes().len()).map(vote).collect();
        let retry_after =
            context.nodes().quorum_expected_at(context.quorum()).map(|at| at.saturating_duration_since(context.now()));
        FailureReport { retry_after, votes, ..FailureReport::default() }
    }
}

// An inspection: a call that asks every node who holds a key.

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
    fn ask_once(&mut self, context: &mut EngineContext, slot_key: SlotKey) {
        if self.asked || !context.nodes().all_attempted() && context.now() < self.until {
            return;
        }
        self.asked = true;
        self.until = context.now() + context.config().node_timeout;
        for (node, found) in self.found.iter_mut().enumerate() {
            // A node that can be reached answers, even if it does not vote.
            if context.nodes().is_reachable(node) {
                context.redlock.probe(node, slot_key, 0, &self.keys);
                *found = None;
            } else {
                *found = context.nodes().fault_at(node, context.now()).map(KeyState::Faulted);
            }
        }
    }

    pub(crate) fn answer(&mut self, node: usize, reply: Reply) {
        self.found[node] = match reply {
            Reply::Holders(found) => found.into_iter().next(),
            Reply::Voted { fault, .. } | Reply::TokensRejected { fault, .. } => fault.map(KeyState::Faulted),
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
        let holdings = found.map(|found| found.unwrap_or_else(|| KeyState::Faulted(NodeError::timeout())));
        holdings.enumerate().map(|(node, holding)| InspectedNode { node, state: holding }).collect()
    }
}

impl Engine {
    /// The call waits until the nodes have been reached. Lets it begin if they have, or if its time for that is over.
    pub(super) fn start_if_connected(&mut self, platform: &mut dyn Platform, slot_key: SlotKey) {
        match self.slots.get_mut(slot_key) {
            Some(SlotState::Attempt(attempt)) if attempt.awaits_contact() => {
                let step = attempt.begin_first_round(&mut self.context.for_call(slot_key, platform));
                self.apply_step(platform, slot_key, step);
            }
            Some(SlotState::Connecting(connecting)) => {
                let until = connecting.until;
                if let Some(end) = connecting.end(&mut self.context, slot_key) {
                    self.slots.insert(slot_key, end);
                    self.timers.set(slot_key.slot, Instant::NEVER);
                } else {
                    self.timers.set(slot_key.slot, until);
                }
            }
            Some(SlotState::Inspection(inspection)) => {
                inspection.ask_once(&mut self.context, slot_key);
                self.update_inspection(slot_key);
            }
            _ => {}
        }
    }

    pub(super) fn update_inspection(&mut self, call: SlotKey) {
        let Some(SlotState::Inspection(inspection)) = self.slots.get_mut(call) else { return };
        let Some(at) = inspection.finish_or_wait(&mut self.context, call) else {
            let found = inspection.take_found();
            self.slots.insert(call, SlotState::Inspected(found));
            return self.timers.set(call.slot, Instant::NEVER);
        };
        self.timers.set(call.slot, at);
    }
}
