//! Waiting for the nodes. The `connect` call waits until a quorum can vote. Inspections and the first round of an
//! acquisition also begin only once this process has reached the nodes.

use crate::api::{ClientEventKind, FailureReport, VoteReport};
use crate::context::EngineContext;
use crate::engine::{Engine, SlotState};
use crate::platform::Platform;
use crate::prelude::*;
use crate::slab::SlotKey;
use crate::time::Instant;

/// A call that waits until a quorum can vote.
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
        let vote = |node| context.nodes().error_at(node, context.now()).map_or(VoteReport::Pending, VoteReport::Error);
        let votes = (0..context.nodes().len()).map(vote).collect();
        let retry_after =
            context.nodes().quorum_expected_at(context.quorum()).map(|at| at.saturating_duration_since(context.now()));
        FailureReport { retry_after, votes, ..FailureReport::default() }
    }
}

impl Engine {
    /// The call waits until the nodes have been reached. Lets it begin if they have, or if its time for that is over.
    pub(super) fn start_if_connected(&mut self, platform: &mut dyn Platform, slot_key: SlotKey) {
        match self.slots.get_mut(slot_key) {
            Some(SlotState::Acquiring(attempt)) if attempt.is_awaiting_connection() => {
                let step = attempt.begin_first_round(&mut self.context.for_call(slot_key, platform));
                self.apply_step(platform, slot_key, step);
            }
            Some(SlotState::Connecting(connecting)) => {
                let until = connecting.until;
                if let Some(end) = connecting.end(&mut self.context, slot_key) {
                    self.slots.insert(slot_key, end);
                    self.timers.cancel(slot_key.slot);
                } else {
                    self.timers.set(slot_key.slot, Some(until));
                }
            }
            Some(SlotState::Inspection(inspection)) => {
                inspection.ask_once(&mut self.context, slot_key);
                self.update_inspection(slot_key);
            }
            _ => {}
        }
    }
}
