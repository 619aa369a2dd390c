//! The rule `local_fairness`: how long a process may keep keys among its own calls.

use quorlock_core::LockId;

use crate::clock::Time;
use crate::simulation::Simulation;

/// A lock that the nodes have granted to a process, and that its calls may have handed over since.
#[derive(Clone, Debug)]
pub(crate) struct TimeSlice {
    id: LockId,
    since: Time,
    /// When the latest holder released it.
    freed: Time,
}

impl Simulation {
    /// A call got the lock, from the nodes or from the call before it.
    pub(crate) fn check_time_slice(&mut self, index: usize, id: LockId) {
        let (now, op) = (self.now, self.calls.list[index].op.clone());
        let time_slices = &mut self.processes[op.process].time_slices;
        let Some(turn) = time_slices.get(&op.keys).filter(|turn| turn.id == id) else {
            // All permits of a semaphore share one turn, so a grant for several keys restarts it, as one for that key alone does.
            for (_, turn) in time_slices.iter_mut().filter(|(keys, _)| *keys & op.keys != 0) {
                (turn.since, turn.freed) = (now, now);
            }
            time_slices.insert(op.keys, TimeSlice { id, since: now, freed: now });
            return self.check_queue(op.process, op.keys);
        };
        // The clocks of processes run at different speeds, so 1 % more is fine.
        let most = self.plan.config.time_slice.as_nanos() as u64 / 100 * 101;
        if turn.freed - turn.since > most {
            self.violate("local_fairness", format!("call {index} is handed what its process has had for too long"));
        }
    }

    /// A call was granted a lock that it no longer wants. All permits of a semaphore share one turn, which this grant has restarted.
    pub(crate) fn note_unused_grant(&mut self, index: usize) {
        let op = &self.calls.list[index].op;
        if op.mode.is_semaphore() {
            self.processes[op.process].time_slices.remove(&op.keys);
        }
    }

    /// A holder releases its lock.
    pub(crate) fn note_release(&mut self, index: usize) {
        let call = &self.calls.list[index];
        let Some(id) = call.hold.as_ref().map(|hold| hold.id) else { return };
        let turn = self.processes[call.op.process].time_slices.get_mut(&call.op.keys);
        if let Some(turn) = turn.filter(|turn| turn.id == id) {
            turn.freed = self.now;
        }
    }
}
