//! Keeps a history within the assumptions of the guarantees.
//!
//! Whether a fault breaks an assumption can depend on what has happened before, so the plan cannot rule it out in
//! advance. The simulation asks here just before it injects a fault.

use std::collections::BTreeSet;

use quorlock_core::RestartGuard;

use super::{DataLoss, FaultKind, FaultModel, Plan};
use crate::simulation::Simulation;

impl Simulation {
    /// Whether a fault may be injected now.
    ///
    /// If the [records reveal the restarts](Plan::do_records_reveal_restarts), everything is allowed. Otherwise a
    /// random plan with the `Observed` guard has to avoid the "Restarts that go unnoticed" of
    /// `docs/explanation/guarantees.md`:
    ///
    /// - A false cold start, missing records and an earlier failover only mislead a process that has not seen the
    ///   restart. So no process crashes after a server has restarted, and no server restarts until each new process has
    ///   connected to all servers.
    /// - After a full restart, a holder that reconnects late may lose its lock. So one server never restarts.
    /// - A rival with a shorter ttl needs no rule, because no ttl of a random plan outlasts the reclaim period.
    ///
    /// Random plans last only a few seconds. The restarts that need more time to stay within the assumptions are in
    /// [`crate::scenarios::young_servers`].
    pub(crate) fn is_fault_allowed(&self, kind: FaultKind) -> bool {
        let is_observed = self.plan.config.restart_guard == RestartGuard::Observed;
        if !is_observed || self.plan.fault_model != FaultModel::WithinAssumptions || self.plan.is_scenario {
            return true;
        }
        if self.plan.do_records_reveal_restarts() {
            return true;
        }

        // A server's `run` only advances when it is back, so one that is down has begun to restart too.
        let has_never_restarted = |server: usize| self.servers[server].run == 0 && self.servers[server].is_up;

        match kind {
            FaultKind::Crash { .. } => (0..self.servers.len()).all(has_never_restarted),
            FaultKind::Restart { server, .. } => {
                let knows_all_servers = |process: usize| {
                    self.processes[process].incarnation == 0 || self.links_from(process).iter().all(|link| link.is_up)
                };

                (0..self.servers.len()).any(|other| other != server && has_never_restarted(other))
                    && self.processes.iter().all(|process| process.is_alive)
                    && (0..self.processes.len()).all(knows_all_servers)
            }
            _ => true,
        }
    }
}

impl Plan {
    /// Whether the guarantees promise that even a new process notices each restart of this plan. They do if there are
    /// membership records and at least three servers, of which only one restarts, and never by a failover.
    fn do_records_reveal_restarts(&self) -> bool {
        let mut restarted_servers = BTreeSet::new();
        for fault in &self.faults {
            match fault.kind {
                FaultKind::Restart { data_loss: DataLoss::AsReplica | DataLoss::Replaced, .. } => return false,
                FaultKind::Restart { server, .. } => _ = restarted_servers.insert(server),
                _ => {}
            }
        }

        let servers: BTreeSet<&usize> = self.addresses.iter().collect();
        self.config.tracks_membership && servers.len() >= 3 && restarted_servers.len() <= 1
    }
}
