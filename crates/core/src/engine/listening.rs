//! How nodes call this process when it is the turn of one of its calls.

use alloc::sync::Arc;

use crate::engine::{Engine, Entry};
use crate::message::System;
use crate::types::{Id, Keys};
use crate::waiting::attempt::Attempt;
use crate::waiting::queue::{Calling, call_with};

impl Engine {
    /// A node calls this process by a new name. It cannot reach seats with the old one, and may have removed them.
    pub(super) fn on_listening(&mut self, system: &mut dyn System, node: usize, name: Option<u64>) {
        let queued = self.find(|entry| matches!(entry, Entry::Attempt(attempt) if attempt.is_queued()));
        for call in &queued {
            if let Some(Entry::Attempt(attempt)) = self.slots.get_mut(*call) {
                attempt.leave_queues(&mut self.context, *call);
            }
        }
        self.context.names[node] = Some(name);
        for call in queued {
            self.step_attempt(system, call, Attempt::wait_for_turn);
        }
    }

    /// It is the turn of a call. If it cannot use this place, or does not wait any more, the next one is called.
    pub(super) fn on_called(&mut self, system: &mut dyn System, node: usize, seat: Id, key: Arc<str>) {
        let call = call_with(seat);
        if let Some(Entry::Attempt(attempt)) = self.slots.get_mut(call)
            && let Some(step) = attempt.on_called(&mut self.context.of(call, system), &key)
        {
            return self.apply_step(system, call, step);
        }
        self.context.callings.push(Calling::first(self.context.now, node, Keys::One(key), seat));
        // The call may still wait, for another place.
        self.step_attempt(system, call, Attempt::enter_later);
    }
}
