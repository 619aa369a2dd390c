//! Scenarios in which servers lose a lock in a restart, and another process then tries to acquire that lock.

use std::time::Duration;

use quorlock_core::RestartGuard;

use super::{acquire, allow_long_holds, disconnect_before, partition, use_one_server};
use crate::clock::{MS, SECOND};
use crate::plan::{DataLoss, Fault, FaultKind, Op, PauseLength, Plan, Trigger};
use crate::rng::Rng;

/// The error of the processes' wall clocks, which is slightly less than servers tolerate in a fencing token.
pub(super) const CLOCK_SKEW_US: i64 = 990_000;

/// Tries to make fencing tokens go backward.
///
/// A holder whose clock is ahead acquires the lock on two servers, one of which then restarts and loses its fence.
/// After the key has expired, a process whose clock is behind acquires it from the two servers that have no fence.
pub(super) fn lose_fence_with_skewed_clocks(
    rng: &mut Rng,
    plan: &mut Plan,
    ops: &mut Vec<Op>,
    [restarted, missed, intact]: [usize; 3],
) {
    plan.config.fencing = true;
    plan.config.max_ttl = Duration::from_millis(200);

    let wall = plan.servers[0].wall;
    plan.servers.iter_mut().for_each(|clock| clock.wall = wall);
    plan.processes.iter_mut().for_each(|clock| clock.wall = wall - CLOCK_SKEW_US);
    plan.processes[0].wall = wall + CLOCK_SKEW_US;
    if rng.percent(40) {
        // In this variant, the holder's clock is behind, and the server that retains the fence is far ahead. The holder
        // must not adopt that server's time.
        plan.servers[intact].wall = wall + 60 * CLOCK_SKEW_US;
        plan.processes[0].wall = wall - 2 * CLOCK_SKEW_US;
    }

    let start = rng.below(SECOND) + MS;
    let ttl = plan.config.max_ttl.as_nanos() as u64;
    let duration = ttl + 5 * SECOND;
    let rival_delay = ttl + ttl / 50 + SECOND + rng.below(SECOND / 2);
    *ops = vec![acquire(plan, 0, start, duration), acquire(plan, 1, start + rival_delay, MS)];
    plan.heal_at = start + duration;

    let on_grant = Trigger::Granted { process: 0, nth: 1 };
    let restart =
        FaultKind::Restart { server: restarted, duration: rng.below(20 * MS), data_loss: DataLoss::Everything };
    plan.faults = vec![
        disconnect_before(start, 0, missed),
        Fault { trigger: on_grant, kind: restart },
        Fault { trigger: on_grant, kind: FaultKind::Pause { process: 0, duration: PauseLength::For(duration) } },
        Fault { trigger: on_grant, kind: partition(1, intact, duration) },
    ];
}

/// The only server repeatedly restarts without its data, or fails over to an empty replica. New processes start during
/// the outage or just after it. Holders must repair their locks in the reclaim period, and nobody else may acquire
/// them.
pub(super) fn restart_only_server(rng: &mut Rng, plan: &mut Plan, ops: &mut Vec<Op>) {
    use_one_server(plan);
    plan.forbids_lock_loss = true;

    let start = rng.below(SECOND) + MS;
    let restart_count = rng.between(1, 4);
    plan.heal_at = start + 4 * SECOND * (restart_count + 1);
    *ops = (0..rng.between(3, 12))
        .map(|_| {
            let process = rng.index(plan.processes.len());
            let at = start + rng.below(plan.heal_at);
            Op { renew: true, ..acquire(plan, process, at, rng.pick(&[20, 500, 6000]) * MS) }
        })
        .collect();

    plan.faults.clear();
    for nth in 1..=restart_count {
        let restart_at = start + 4 * SECOND * nth;
        let duration = rng.below(SECOND);
        let data_loss = rng.pick(&[DataLoss::Everything, DataLoss::AsReplica]);
        plan.faults.push(Fault::at(restart_at, FaultKind::Restart { server: 0, duration, data_loss }));

        if rng.percent(50) {
            // A process is replaced, and its successor tries to acquire the lock at once.
            let process = rng.index(plan.processes.len());
            let during_outage = rng.below(duration + 1);
            let downtime = rng.pick(&[during_outage, duration + during_outage / 10]);
            plan.faults.push(Fault::at(restart_at + 1, FaultKind::Crash { process, duration: downtime }));
            ops.push(acquire(plan, process, restart_at + downtime + rng.between(1, 50) * MS, MS));
        }
    }
    ops.sort_by_key(|op| op.at);
}

/// All servers restart together without their data while a lock is held. Most other processes start at that time, so
/// they find no sign of earlier locks. The holder must repair its lock, and nobody else may acquire it.
pub(super) fn restart_all_servers(rng: &mut Rng, plan: &mut Plan, ops: &mut Vec<Op>) {
    plan.config.restart_guard = RestartGuard::Observed;
    plan.config.fencing = false;
    // A full quarantine would now outlast the final probes, so the servers must regain their votes sooner.
    plan.config.max_ttl = Duration::from_secs(100);
    plan.latency.disable_slow_messages();
    allow_long_holds(plan);

    let start = rng.below(SECOND) + MS;
    let restart_at = start + SECOND / 2;
    let hold_for = 5 * SECOND;
    plan.heal_at = start + hold_for;

    plan.faults.clear();
    for server in 0..plan.servers.len() {
        let restart = FaultKind::Restart { server, duration: rng.below(SECOND / 4), data_loss: DataLoss::Everything };
        plan.faults.push(Fault::at(restart_at, restart));
    }

    *ops = vec![Op { renew: true, ttl: Duration::from_secs(5), ..acquire(plan, 0, start, hold_for) }];
    for process in 1..plan.processes.len() {
        let downtime = rng.below(SECOND);
        if rng.percent(70) {
            plan.faults.push(Fault::at(restart_at, FaultKind::Crash { process, duration: downtime }));
        }
        ops.push(acquire(plan, process, restart_at + downtime + rng.between(1, 500) * MS, MS));
    }
}
