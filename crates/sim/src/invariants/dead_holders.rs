//! The invariant `key_outlives_holder`: a quorum keeps the key of a holder that has died until its validity ends.
//!
//! `mutual_exclusion` only looks for two valid holders, and a dead holder is not one. But its last write can land after
//! its process has ended, so the next holder must not start any sooner than if it were still alive.

use quorlock_core::LockId;

use super::key_indices;
use crate::clock::{MS, Time};
use crate::simulation::Simulation;
use crate::world::call::permit_key;

/// One key of a call whose process has died while its lock was valid.
pub(crate) struct DeadHolder {
    call: usize,
    key: String,
    id: LockId,
    /// Until when the holder was told that it could rely on the key.
    valid_until: Time,
}

impl Simulation {
    /// Records the holders of a process that is about to die. A dead holder cannot restore a key that a server loses, so
    /// plans in which that happens are left out.
    pub(crate) fn note_dead_holders(&mut self, process: usize) {
        if !self.plan.preserves_keys() {
            return;
        }

        for (index, call, hold) in self.calls.held().filter(|(_, call, _)| call.op.process == process) {
            let valid_until = self.validity_end(index);
            for key in key_indices(call.op.keys) {
                let key = permit_key(key, hold.permit);
                self.dead_holders.push(DeadHolder { call: index, key, id: hold.id, valid_until });
            }
        }
    }

    pub(super) fn check_dead_holders(&mut self) {
        self.dead_holders.retain(|holder| self.now < holder.valid_until);

        let is_unprotected = |DeadHolder { call, key, id, valid_until }: &&DeadHolder| {
            let (servers, quorum) = self.servers_and_quorum(self.calls.process(*call));
            servers.iter().filter(|server| self.servers[**server].holds_until(key, *id, *valid_until)).count() < quorum
        };
        if let Some(DeadHolder { call, key, valid_until, .. }) = self.dead_holders.iter().find(is_unprotected) {
            let until_ms = *valid_until as f64 / MS as f64;
            let message = format!("call {call} has died, and no quorum keeps its key {key} until {until_ms} ms");
            self.violate("key_outlives_holder", message);
        }
    }
}
