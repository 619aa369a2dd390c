//! Decides whether a drawn fault may happen. That depends on what has happened before.

use quorlock_core::RestartGuard;

use super::{FaultKind, FaultModel};
use crate::simulation::Simulation;
use crate::world::process::Process;
use crate::world::server::SimServer;

impl Simulation {
    /// With the `observed` guard, a process is safe only if it has seen each server before the server restarts. So if
    /// all promises are checked, no process is replaced after a restart, and no server restarts before each new process
    /// has reached all servers. And one server never restarts: otherwise, a holder that comes back late may lose its lock.
    pub(crate) fn is_fault_allowed(&self, kind: FaultKind) -> bool {
        let is_observed = self.plan.config.restart_guard == RestartGuard::Observed;
        if !is_observed || self.plan.fault_model != FaultModel::WithinAssumptions || self.plan.is_scenario {
            return true;
        }
        let nodes = self.plan.config.node_count;
        let has_seen_all = |(number, process): (usize, &Process)| {
            let mut links = self.links[number * nodes..][..nodes].iter();
            process.incarnation == 0 || links.all(|link| link.is_up)
        };
        match kind {
            FaultKind::Crash { .. } => self.servers.iter().all(|site| site.run == 0 && site.is_up),
            FaultKind::Restart { server, .. } => {
                let keeps_running = |(other, site): (usize, &SimServer)| other != server && site.run == 0;
                self.servers.iter().enumerate().any(keeps_running)
                    && self.processes.iter().all(|process| process.is_alive)
                    && self.processes.iter().enumerate().all(has_seen_all)
            }
            _ => true,
        }
    }
}
