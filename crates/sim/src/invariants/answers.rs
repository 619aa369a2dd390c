//! The invariant `one_answer`: each acquire, cancellation, extension and release gets exactly one answer.
//!
//! JavaScript keeps a promise for each request. Without an answer that promise never settles, and a second answer would
//! settle the promise of another request.

use quorlock_core::{ClientEventKind, ReleaseResult};

use crate::simulation::Simulation;
use crate::world::call::CallState;

impl Simulation {
    /// Checks that a call expects this event, and that a call which ends with it expects no other.
    pub(crate) fn check_answer(&mut self, index: usize, event: ClientEventKind) {
        let call = &mut self.calls.all[index];
        let is_acquiring = matches!(call.state, CallState::Waiting | CallState::Cancelling);
        let is_left_to_expire = call.hold.as_ref().is_some_and(|hold| hold.is_left_to_expire);

        let problem = match event {
            ClientEventKind::Released(ReleaseResult::Expired) if is_left_to_expire && !call.is_extending => return,
            ClientEventKind::Failed(_) if !is_acquiring => "although it waits for no lock",
            ClientEventKind::Cancelled if call.state != CallState::Cancelling => "although it was not cancelled",
            ClientEventKind::Released(_) if call.state != CallState::Releasing => "although it is not releasing",
            ClientEventKind::Released(_) if call.is_extending => "while its extension has no answer",
            ClientEventKind::Extended { .. } | ClientEventKind::ExtendFailed => {
                if std::mem::take(&mut call.is_extending) {
                    return;
                }
                "although it is not extending"
            }
            _ => return,
        };
        self.violate("one_answer", format!("call {index} gets {event:?}, {problem}"));
    }

    /// Checks at the end of a history that no call still waits for an answer.
    pub(super) fn check_all_answered(&mut self) {
        if let Some(call) = self.calls.open.first() {
            self.violate("one_answer", format!("call {call} never ended: {:?}", self.calls.all[*call].state));
        }
    }
}
