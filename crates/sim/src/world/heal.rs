//! The final phase of a history, which checks that the system recovers.
//!
//! Liveness can only be expected once the faults have stopped. So all faults end, and each process then makes one more
//! call, a *probe*, for each key. Every probe must succeed. The plan may take a minority of the servers down during
//! this phase, because the remaining quorum must be enough.

use std::time::Duration;

use quorlock_core::{LockMode, RetryPolicy};

use super::call::KEYS;
use crate::clock::{MS, SECOND, Time};
use crate::event::SimEvent;
use crate::plan::{DataLoss, FaultKind, MinorityOutage, Op, PLAIN_OVERTIME};
use crate::simulation::Simulation;

/// How long a probe waits, which is long enough for every quarantine to end and every lock to expire.
pub(crate) const PROBE_WAIT: Duration = Duration::from_secs(60);
/// Longer than [`PROBE_WAIT`], so that a probe fails if it depends on the servers that are down.
const OUTAGE_DURATION: Time = 70 * SECOND;

impl Simulation {
    /// Ends all faults, and schedules the probes.
    pub(crate) fn heal(&mut self) {
        // Resetting the flaky server's clock is one more clock jump, so healing must wait like any fault.
        if let Some(later) = self.faults_deferred_until() {
            self.schedule(later, SimEvent::Heal);
            return;
        }

        self.is_healed = true;
        self.trace.record(self.now, [22, 0, 0], || "all faults end".to_owned());

        self.end_all_faults();
        self.start_minority_outage();
        self.schedule_probes();
    }

    /// Ends all faults, except that a killed server starts only at its scheduled time.
    fn end_all_faults(&mut self) {
        // Slow messages that are already in the network stay slow.
        self.plan.latency.slow_max_us = 0;
        // Without any jitter, two waiters in different zones can split each other's votes for as long as a probe waits.
        self.plan.latency.between_zones_us = [0; 3];

        for (server, clock) in self.servers.iter_mut().zip(&self.plan.servers) {
            server.clock = clock.clone();
            server.end_all_oom_faults();
            server.denied = None;
            server.lag = 0;
            server.service_time = 0;
            server.delete_foreign_keys();
        }

        for process in 0..self.processes.len() {
            for node in 0..self.plan.config.node_count {
                let link = self.link(process, node);
                link.request_partitions = 0;
                link.reply_partitions = 0;
                link.duplicate_delay = None;
                self.redeliver_blocked_messages(process, node);
            }
        }

        for server in 0..self.servers.len() {
            self.unfreeze_server(server);
        }

        for process in 0..self.processes.len() {
            self.end_stall(process);
            self.resume_process(process);
            self.restart_process(process);
        }
    }

    /// Schedules a probe in each process for the first key, and for every other key that the workload has used.
    fn schedule_probes(&mut self) {
        let at = self.now + SECOND / 10;
        let used_keys = self.plan.ops.iter().fold(1, |key_mask, op| key_mask | op.keys);

        for process in 0..self.processes.len() {
            for key in (0..KEYS.len()).filter(|key| used_keys >> key & 1 == 1) {
                let first_op = self.plan.ops.iter().find(|op| op.keys == 1 << key);
                let op = Op {
                    at,
                    process,
                    keys: 1 << key,
                    ttl: self.plan.config.max_ttl,
                    renew: false,
                    retry: RetryPolicy::new(PROBE_WAIT, Duration::from_millis(50), Duration::from_secs(1)),
                    hold_for: MS,
                    extend: None,
                    cancel: None,
                    is_held_for_ttl: false,
                    transfer: None,
                    overtime: PLAIN_OVERTIME,
                    mode: LockMode::from_limit(first_op.map_or(1, |op| op.mode.permit_count())),
                    releases_on_loss: self.plan.ops.first().is_none_or(|op| op.releases_on_loss),
                };

                let call = self.calls.add(op, true);
                self.schedule(at, SimEvent::StartCall(call));
            }
        }
    }

    fn start_minority_outage(&mut self) {
        let Some(MinorityOutage { servers, are_frozen }) = self.plan.minority_outage.clone() else { return };

        // Fencing tokens follow the servers' clocks. If two clocks disagree, a third server has to break the tie.
        if self.plan.config.fencing
            && self.are_server_clocks_far_apart()
            && self.plan.config.node_count - servers.len() < 3
        {
            return;
        }

        for server in servers {
            let kind = if are_frozen {
                FaultKind::FreezeServer { server, duration: OUTAGE_DURATION }
            } else {
                FaultKind::Restart { server, duration: OUTAGE_DURATION, data_loss: DataLoss::Nothing }
            };
            self.stats.faults += 1;
            self.trace.record(self.now, [23, server as u64, 0], || format!("minority outage: {kind:?}"));

            if are_frozen {
                self.servers[server].freeze();
            } else if self.servers[server].is_up {
                self.kill_server(server, OUTAGE_DURATION, DataLoss::Nothing);
            }
        }

        self.schedule(self.now + OUTAGE_DURATION, SimEvent::RestoreServers);
    }

    /// Resumes the servers that the outage has frozen. Killed servers have their own event to start them.
    pub(crate) fn end_minority_outage(&mut self) {
        let Some(outage) = self.plan.minority_outage.clone() else { return };
        for server in outage.servers {
            self.unfreeze_server(server);
        }
    }
}
