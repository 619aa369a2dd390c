//! The invariants that each history must satisfy. [`crate::rules`] lists their names, with one sentence each.
//!
//! Invariants over the whole state are checked after every event. The rest are checked by [`crate::world`] at the event
//! that they concern, such as a grant or a failure, and the simplest of these live in `world/workload.rs`.
//!
//! - [`safety`] checks that locks, tokens and errors are correct.
//! - [`dead_holders`] checks that a key stays taken while the last write of its holder may be on its way.
//! - [`answers`] checks that each request gets one answer, and [`renewal`] that renewals stop in time.
//! - [`error_classes`] checks that "busy" means a rival, and "unavailable" a fault.
//! - [`verdicts`] checks that a split vote is not taken for a holder, and that retries do not jam a key.
//! - [`crowds`] checks that a crowd neither stalls its key nor overloads the servers.
//! - [`tickets`] checks that a transferred lock reaches one receiver, with nobody in between.
//! - [`liveness`] checks that waiters make progress, and [`recovery`] that a fault leaves no trace in a process.
//! - [`fairness`] checks how processes share a contended key, and [`time_slice`] how long one process may retain it.

pub(crate) mod answers;
pub(crate) mod crowds;
pub(crate) mod dead_holders;
pub(crate) mod error_classes;
pub(crate) mod fairness;
pub(crate) mod liveness;
pub(crate) mod recovery;
pub(crate) mod renewal;
pub(crate) mod safety;
pub(crate) mod tickets;
pub(crate) mod time_slice;
pub(crate) mod verdicts;

use crate::simulation::Simulation;
use crate::world::call::{Call, KEYS};

impl Simulation {
    /// Checks the invariants that must hold after every event.
    pub(crate) fn check_invariants(&mut self) {
        if self.violation.is_none() {
            self.note_outages();
            self.check_holders();
            self.check_dead_holders();
            self.check_renewals_stop();
            self.check_progress();
            self.check_succession();
        }
    }

    /// Returns the calls that wait for a lock.
    fn waiters(&self) -> impl Iterator<Item = &Call> {
        let open_calls = self.calls.open.iter().map(|index| &self.calls.all[*index]);
        open_calls.filter(|call| call.waits_for_key())
    }

    /// Returns the calls that wait for exactly this set of keys.
    fn waiters_for(&self, key_mask: u8) -> impl Iterator<Item = &Call> {
        self.waiters().filter(move |call| call.op.keys == key_mask)
    }
}

/// Returns the indices into [`KEYS`] of the keys in a mask.
fn key_indices(key_mask: u8) -> impl Iterator<Item = usize> {
    (0..KEYS.len()).filter(move |key| key_mask >> key & 1 == 1)
}
