//! Calls that wait for connections to the nodes.
//!
//! A `connect()` call waits until a quorum can vote. An inspection and the first round of an acquisition also wait
//! until this process has reached the nodes, so that they do not fail merely because the process has just started.

use core::time::Duration;

use crate::api::{ClientEventKind, FailureReport, VoteReport};
use crate::context::EngineContext;
use crate::engine::{Engine, SlotState};
use crate::platform::Platform;
use crate::prelude::*;
use crate::slab::SlotId;
use crate::time::Instant;

/// A `connect()` call, which waits until a quorum can vote and the membership records have been read.
#[derive(Clone, Debug, Hash)]
pub(crate) struct ConnectCall {
    pub(crate) deadline: Instant,
}

impl ConnectCall {
    /// If the call has succeeded or timed out, emits the outcome and returns the slot's next state.
    fn try_finish(&self, context: &mut EngineContext, call: SlotId) -> Option<SlotState> {
        if context.nodes().voter_count() >= context.quorum() && !context.membership.is_awaiting_records() {
            context.emit(call, ClientEventKind::Connected);
            Some(SlotState::Finished)
        } else if context.now() >= self.deadline {
            context.emit(call, ClientEventKind::ConnectFailed);
            Some(SlotState::Failed(Box::new(Self::failure_report(context))))
        } else {
            None
        }
    }

    fn failure_report(context: &EngineContext) -> FailureReport {
        let now = context.now();
        let nodes = context.nodes();

        let report_vote = |node| nodes.error_at(node, now).map_or(VoteReport::Pending, VoteReport::Error);
        let votes = (0..nodes.len()).map(report_vote).collect();
        let retry_after =
            nodes.quorum_expected_at(context.config(), Duration::ZERO, now).map(|at| at.saturating_duration_since(now));
        let wait_cause = nodes.wait_cause(context.config(), Duration::ZERO, now);

        FailureReport { retry_after, wait_cause, votes, ..FailureReport::default() }
    }
}

impl Engine {
    /// Calls [`Self::start_if_connected`] for each acquire call that waits for connections, in the order of arrival.
    pub(super) fn resume_acquisitions(&mut self, platform: &mut dyn Platform) {
        for call in core::mem::take(&mut self.awaiting_connection) {
            self.start_if_connected(platform, call);
        }
    }

    /// The mere passing of time can make the engine ready for rounds. The calls that have waited for that must then
    /// start before a new call does, and in their own order rather than in that of their timers.
    pub(super) fn resume_acquisitions_if_ready(&mut self, platform: &mut dyn Platform) {
        if !self.awaiting_connection.is_empty() && self.context.is_ready_for_rounds() {
            self.resume_acquisitions(platform);
        }
    }

    /// Lets a call that waits for connections proceed if the nodes are ready or its deadline has passed. Otherwise sets
    /// the call's timer.
    pub(super) fn start_if_connected(&mut self, platform: &mut dyn Platform, call: SlotId) {
        match self.slots.get_mut(call) {
            Some(SlotState::Acquiring(acquisition)) if acquisition.is_awaiting_connection() => {
                let action = acquisition.proceed_if_connected(&mut self.context.for_call(call, platform));
                self.apply_action(platform, call, action);
            }
            Some(SlotState::Connecting(connect)) => {
                if let Some(final_state) = connect.try_finish(&mut self.context, call) {
                    self.slots.insert(call, final_state);
                    self.timers.cancel(call.slot);
                } else {
                    self.timers.set(call.slot, Some(connect.deadline));
                }
            }
            Some(SlotState::Inspecting(inspection)) => {
                inspection.send_if_ready(&mut self.context, call);
                self.update_inspection(call);
            }
            _ => {}
        }
    }
}
