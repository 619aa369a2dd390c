//! Situations in which a server forgets a lock and is then asked for it again.

use std::time::Duration;

use quorlock_core::RestartGuard;

use super::{op, partition};
use crate::clock::{MS, SECOND};
use crate::plan::{DataLoss, Fault, FaultKind, Op, PauseLength, Plan, Trigger};
use crate::rng::Rng;

/// How far the clocks of processes are wrong, in microseconds: a little less than the servers tolerate.
const OFF: i64 = 990_000;

/// The holder's clock is ahead. Two of three servers have the lock, and one of them forgets the lock and its fence.
/// After the key has expired, a process whose clock is behind asks that server and the third one.
pub(crate) fn rewind(rng: &mut Rng, plan: &mut Plan, ops: &mut Vec<Op>, [lost, late, own]: [usize; 3]) {
    plan.config.fencing = true;
    let wall = plan.servers[0].wall;
    plan.servers.iter_mut().for_each(|clock| clock.wall = wall);
    plan.processes.iter_mut().for_each(|clock| clock.wall = wall - OFF);
    plan.processes[0].wall = wall + OFF;
    if rng.percent(40) {
        // Or the holder's clock is behind, and the clock of the server that keeps the fence is far ahead. The holder
        // must not follow that clock.
        plan.servers[own].wall = wall + 60 * OFF;
        plan.processes[0].wall = wall - 2 * OFF;
    }
    let begin = rng.below(SECOND) + MS;
    plan.config.max_ttl = Duration::from_millis(200);
    let ttl = plan.config.max_ttl.as_nanos() as u64;
    let long = ttl + 5 * SECOND;
    let second = ttl + ttl / 50 + SECOND + rng.below(SECOND / 2);
    *ops = vec![op(plan, 0, begin, long), op(plan, 1, begin + second, MS)];
    plan.heal_at = begin + long;
    let granted = Trigger::Granted { process: 0, nth: 1 };
    let restart = FaultKind::Restart { server: lost, duration: rng.below(20 * MS), data_loss: DataLoss::Everything };
    plan.faults = vec![
        Fault {
            trigger: Trigger::At(begin - MS / 2),
            kind: FaultKind::ResetConnection { process: 0, node: late, delivers_in_flight: false, delay: 0 },
        },
        Fault { trigger: granted, kind: restart },
        Fault { trigger: granted, kind: FaultKind::Pause { process: 0, duration: PauseLength::For(long) } },
        Fault { trigger: granted, kind: partition(1, own, long) },
    ];
}

/// The only server restarts again and again without its data, or a replica without data takes over. Processes also start while it
/// is away, or just after that. Holders must bring their keys back, and nobody else may get them.
pub(crate) fn reclaim(rng: &mut Rng, plan: &mut Plan, ops: &mut Vec<Op>) {
    plan.config.restart_guard = RestartGuard::Reclaim;
    (plan.config.node_count, plan.config.quorum) = (1, 1);
    plan.addresses.truncate(1);
    plan.servers.truncate(1);
    plan.latency.disable_slow_messages();
    plan.config.fencing = false;
    plan.config.max_ttl = Duration::from_secs(5);
    (plan.config.max_hold, plan.config.stall_limit) = (Duration::from_secs(600), Duration::from_secs(60));
    let (begin, restarts) = (rng.below(SECOND) + MS, rng.between(1, 4));
    plan.heal_at = begin + 4 * SECOND * (restarts + 1);
    *ops = (0..rng.between(3, 12))
        .map(|_| {
            let (process, at) = (rng.index(plan.processes.len()), begin + rng.below(plan.heal_at));
            Op { renew: true, ..op(plan, process, at, rng.pick(&[20, 500, 6000]) * MS) }
        })
        .collect();
    plan.forbids_lock_loss = true;
    plan.faults.clear();
    for number in 1..=restarts {
        let (at, duration) = (begin + 4 * SECOND * number, rng.below(SECOND));
        let data_loss = rng.pick(&[DataLoss::Everything, DataLoss::AsReplica]);
        plan.faults
            .push(Fault { trigger: Trigger::At(at), kind: FaultKind::Restart { server: 0, duration, data_loss } });
        if rng.percent(50) {
            let process = rng.index(plan.processes.len());
            let any = rng.below(duration + 1);
            let start = rng.pick(&[any, duration + any / 10]);
            plan.faults
                .push(Fault { trigger: Trigger::At(at + 1), kind: FaultKind::Crash { process, duration: start } });
            // It wants a lock at once.
            ops.push(op(plan, process, at + start + rng.between(1, 50) * MS, MS));
        }
    }
    ops.sort_by_key(|op| op.at);
}

/// All servers restart together without their data while a lock is held. Other processes start just then, and nothing tells them that
/// there were locks. The holder must bring its keys back, and nobody else may get them.
pub(crate) fn lose_all(rng: &mut Rng, plan: &mut Plan, ops: &mut Vec<Op>) {
    plan.config.restart_guard = RestartGuard::Observed;
    plan.latency.disable_slow_messages();
    plan.config.fencing = false;
    // Afterwards, the holder wants locks sooner than after such a time.
    plan.config.max_ttl = Duration::from_secs(100);
    (plan.config.max_hold, plan.config.stall_limit) = (Duration::from_secs(600), Duration::from_secs(60));
    let begin = rng.below(SECOND) + MS;
    let (at, long) = (begin + SECOND / 2, 5 * SECOND);
    plan.heal_at = begin + long;
    plan.faults.clear();
    for server in 0..plan.servers.len() {
        let restart = FaultKind::Restart { server, duration: rng.below(SECOND / 4), data_loss: DataLoss::Everything };
        plan.faults.push(Fault { trigger: Trigger::At(at), kind: restart });
    }
    *ops = vec![Op { renew: true, ttl: Duration::from_secs(5), ..op(plan, 0, begin, long) }];
    for process in 1..plan.processes.len() {
        let start = rng.below(SECOND);
        plan.faults.push(Fault { trigger: Trigger::At(at), kind: FaultKind::Crash { process, duration: start } });
        ops.push(op(plan, process, at + start + rng.between(1, 500) * MS, MS));
    }
}
