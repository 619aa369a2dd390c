//! The end of a history: all faults end, and each process asks for each key once more. A minority of servers may go
//! away for that time.

use std::time::Duration;

use quorlock_core::{LockMode, RetryPolicy};

use super::call::KEYS;
use super::link::Link;
use crate::clock::{MS, SECOND, Time};
use crate::event::SimEvent;
use crate::plan::{DataLoss, FaultKind, MinorityOutage, Op};
use crate::simulation::Simulation;

/// Long enough for every quarantine, and for every lock to expire.
const PROBE_WAIT: Duration = Duration::from_secs(60);
/// Longer than [`PROBE_WAIT`], so a call that waits for the servers that are away fails.
const AWAY: Time = 70 * SECOND;

impl Simulation {
    /// Ends all faults, and lets each process ask for each key. All these calls must be granted.
    pub(crate) fn heal(&mut self) {
        if let Some(later) = self.faults_deferred_until() {
            // The clock of the server that fails jumps once more.
            self.schedule(later, SimEvent::Heal);
            return;
        }
        self.is_healed = true;
        let now = self.now;
        self.trace.note(now, [22, 0, 0], || "all is well".to_owned());
        // New messages are not slow any more.
        self.plan.latency.slow_max_us = 0;
        for server in 0..self.servers.len() {
            self.servers[server].clock = self.plan.servers[server].clone();
            self.servers[server].fill(i32::MIN);
            self.servers[server].lag = 0;
            self.servers[server].evict_squatters();
        }
        for process in 0..self.processes.len() {
            for node in 0..self.plan.config.node_count {
                let link: &mut Link = self.link(process, node);
                (link.held_there, link.held_back, link.duplicate) = (0, 0, None);
                self.free_link(process, node);
            }
        }
        (0..self.servers.len()).for_each(|server| self.proceed(server));
        for process in 0..self.processes.len() {
            self.unblock(process);
            self.resume(process);
            self.revive(process);
        }
        self.send_away();
        let used = self.plan.ops.iter().fold(1, |used, op| used | op.keys);
        for process in 0..self.processes.len() {
            for key in (0..KEYS.len()).filter(|key| used >> key & 1 == 1) {
                let op = Op {
                    at: now + SECOND / 10,
                    process,
                    keys: 1 << key,
                    ttl: self.plan.config.max_ttl,
                    renew: false,
                    retry: RetryPolicy::new(PROBE_WAIT, Duration::from_millis(50), Duration::from_secs(1)),
                    hold_for: MS,
                    extend: None,
                    cancel: None,
                    is_kept: false,
                    mode: LockMode::with_limit(
                        self.plan.ops.iter().find(|op| op.keys == 1 << key).map_or(1, |op| op.mode.permit_count()),
                    ),
                    releases_on_loss: self.plan.ops.first().is_none_or(|op| op.releases_on_loss),
                };
                let at = op.at;
                let call = self.calls.add(op, true);
                self.schedule(at, SimEvent::StartCall(call));
            }
        }
    }

    fn send_away(&mut self) {
        let Some(MinorityOutage { servers, are_frozen }) = self.plan.minority_outage.clone() else { return };
        if self.plan.config.fencing
            && self.are_server_clocks_far_apart()
            && self.plan.config.node_count - servers.len() < 3
        {
            // If two clocks disagree, a third server has to decide.
            return;
        }
        for server in servers {
            let kind = match are_frozen {
                true => FaultKind::FreezeServer { server, duration: AWAY },
                false => FaultKind::Restart { server, duration: AWAY, data_loss: DataLoss::Nothing },
            };
            self.stats.faults += 1;
            self.trace.note(self.now, [23, server as u64, 0], || format!("but {kind:?}"));
            if are_frozen {
                self.servers[server].is_stopped = self.servers[server].is_up;
            } else if self.servers[server].is_up {
                self.kill(server, AWAY, DataLoss::Nothing);
            }
        }
        self.schedule(self.now + AWAY, SimEvent::RestoreServers);
    }

    pub(crate) fn bring_back(&mut self) {
        let away = self.plan.minority_outage.clone();
        away.into_iter().flat_map(|away| away.servers).for_each(|server| self.proceed(server));
    }
}
