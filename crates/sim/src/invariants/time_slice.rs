//! One half of `local_fairness`: a process may hand a lock from call to call for at most one time slice.
//!
//! A handover preserves the lock's id, so the checker recognizes a new time slice by a new id. The other half, the
//! order of the local queue, is in [`super::safety`].

use quorlock_core::LockId;

use crate::clock::Time;
use crate::simulation::Simulation;

/// A lock that the nodes have granted to a process, and that its calls may have handed over since.
#[derive(Clone, Debug)]
pub(crate) struct TimeSlice {
    id: LockId,
    started_at: Time,
    /// When the latest holder released the lock, which is when the engine decided whether to hand it over.
    pub(super) released_at: Time,
    /// The lock was granted for a ticket, and so must not be handed over at all.
    is_redeemed: bool,
}

impl Simulation {
    /// Checks a grant, which either comes from the nodes and starts a time slice, or is a handover within a time slice.
    pub(crate) fn check_time_slice(&mut self, call: usize, id: LockId) {
        let op = &self.calls.all[call].op;
        let current = self.processes[op.process].time_slices.get(&op.keys);
        let Some(slice) = current.filter(|slice| slice.id == id) else {
            self.start_time_slice(op.process, op.keys, id, self.calls.all[call].ticket.is_some());
            return;
        };

        // The process measures the time slice on its own clock, which may drift by 1 %.
        let limit = self.plan.config.time_slice.as_nanos() as u64 / 100 * 101;
        if slice.is_redeemed || slice.released_at - slice.started_at > limit {
            self.violate("local_fairness", format!("call {call} is handed a lock after its time slice has ended"));
        }
    }

    fn start_time_slice(&mut self, process: usize, key_mask: u8, id: LockId, is_redeemed: bool) {
        let slices = &mut self.processes[process].time_slices;

        // All permits of a semaphore share one time slice. Any grant that includes the key restarts it, even a grant
        // for several keys.
        for (_, slice) in slices.iter_mut().filter(|(other_mask, _)| *other_mask & key_mask != 0) {
            slice.started_at = self.now;
            slice.released_at = self.now;
        }
        slices.insert(key_mask, TimeSlice { id, started_at: self.now, released_at: self.now, is_redeemed });

        self.check_overtaking(process, key_mask);
    }

    /// Records a grant that its call did not accept. For a semaphore, that grant has still restarted the time slice
    /// that all permits share.
    pub(crate) fn note_unused_grant(&mut self, call: usize) {
        let op = &self.calls.all[call].op;
        if op.mode.is_semaphore() {
            self.processes[op.process].time_slices.remove(&op.keys);
        }
    }

    /// Records that a holder releases its lock.
    pub(crate) fn note_release(&mut self, call: usize) {
        let call = &self.calls.all[call];
        if let Some(hold) = &call.hold
            && let Some(slice) = self.processes[call.op.process].time_slices.get_mut(&call.op.keys)
            && slice.id == hold.id
        {
            slice.released_at = self.now;
        }
    }
}
