//! Scenarios in which so many servers are young that locks need a wide round, or the votes of a full restart.
//!
//! Such rounds are safe if a lock has lost only one copy, if all calls have the same ttl, or if rivals reach a server
//! that still has the key. Each scenario meets one of these conditions, and avoids the other "Restarts that go
//! unnoticed" of `docs/explanation/guarantees.md`.

use std::time::Duration;

use quorlock_core::RetryPolicy;

use super::restarts::CLOCK_SKEW_US;
use super::{acquire, delay_start, draw_servers, partition, pause, restart, synchronize_clocks, use_long_quarantine};
use crate::clock::{MS, SECOND, Time};
use crate::plan::generate::draw_lock_modes;
use crate::plan::{DataLoss, Fault, FaultKind, Op, Plan};
use crate::rng::Rng;

/// Servers that start further apart than this are no cold start. That is 2 s, and each uptime may be a second off.
pub(super) const BEYOND_COLD_START: Time = 4100 * MS;
/// The same for a full restart, which is 10 s.
const BEYOND_FULL_RESTART: Time = 12_200 * MS;

/// All calls have the same ttl, and any number of servers restart or fail over while a holder cannot restore its key.
pub(super) fn restart_hastily(rng: &mut Rng, plan: &mut Plan, ops: &mut Vec<Op>) {
    use_long_quarantine(plan);
    let servers = draw_servers(rng, plan);
    let ttl = rng.pick(&[3, 6, 15]) * SECOND;

    // A new process relies on the records, so the last server must keep them. It cannot detect a failover, and it takes
    // servers that have started together for a cold start if it cannot reach the others.
    let has_new_processes = rng.percent(40);
    let are_starts_apart = rng.percent(50);
    let restartable = &servers[..servers.len() - usize::from(has_new_processes)];
    let data_losses: &[DataLoss] = if has_new_processes || rng.percent(60) {
        &[DataLoss::Everything, DataLoss::Everything, DataLoss::Since(ttl / 2)]
    } else {
        &[DataLoss::Everything, DataLoss::AsReplica, DataLoss::Replaced]
    };

    let mut started_at = vec![None; servers.len()];
    let mut lock_at = SECOND;
    if rng.percent(50) {
        // One server is still young when the lock is granted, but has outlasted the ttl.
        let elder = restartable[restartable.len() - 1];
        plan.faults.push(restart(MS, elder, MS));
        started_at[elder] = Some(2 * MS);
        lock_at = ttl + 6 * SECOND;
    }

    let mut now = lock_at + 100 * MS;
    for server in restartable.iter().copied().cycle().take(rng.between(2, 6) as usize) {
        let duration = rng.pick(&[20 * MS, SECOND]);
        let data_loss = rng.pick(data_losses);
        if matches!(data_loss, DataLoss::Everything | DataLoss::Since(_)) {
            started_at[server] = None;
            // If all other servers have restarted, this one must not complete a full restart.
            if started_at.iter().flatten().count() == servers.len() - 1 {
                now = now.max(started_at.iter().flatten().min().unwrap_or(&0) + BEYOND_FULL_RESTART);
            }
            started_at[server] = Some(now + duration);
        }

        plan.faults.push(Fault::at(now, FaultKind::Restart { server, duration, data_loss }));
        now += duration + MS + if are_starts_apart { BEYOND_COLD_START + rng.below(ttl) } else { rng.below(SECOND) };
    }
    plan.heal_at = now + ttl;

    *ops = vec![hold_on_bare_quorum(rng, plan, &servers, lock_at, ttl)];
    add_rivals(rng, plan, ops, &[ttl]);
    if has_new_processes {
        replace_rivals(rng, plan);
    }
    if !has_new_processes || are_starts_apart {
        cut_off_rivals(rng, plan);
    }
    draw_lock_modes(rng, plan, ops);
}

/// The ttls differ, and servers restart so far apart that no lock loses more than one copy.
pub(super) fn lose_one_copy(rng: &mut Rng, plan: &mut Plan, ops: &mut Vec<Op>) {
    use_long_quarantine(plan);
    let servers = draw_servers(rng, plan);
    let longest_ttl = 6 * SECOND;

    // The servers outside the holder's quorum restart first, and then one of those that have its key.
    let mut now = SECOND;
    for server in &servers[plan.config.quorum..] {
        plan.faults.push(restart(now, *server, rng.below(SECOND)));
        now += longest_ttl + 2 * SECOND + rng.below(2 * SECOND);
    }
    plan.faults.push(restart(now + rng.between(100, 1000) * MS, servers[0], rng.below(SECOND)));
    plan.heal_at = now + longest_ttl + 2 * SECOND;

    *ops = vec![hold_on_bare_quorum(rng, plan, &servers, now, longest_ttl)];
    add_rivals(rng, plan, ops, &[200 * MS, SECOND, longest_ttl]);
    if rng.percent(50) {
        replace_rivals(rng, plan);
    }
    cut_off_rivals(rng, plan);
    draw_lock_modes(rng, plan, ops);
}

/// All servers but one restart under a suspended holder. Its rivals have a shorter ttl, but can reach that last server.
pub(super) fn lose_all_copies_but_one(rng: &mut Rng, plan: &mut Plan, ops: &mut Vec<Op>) {
    use_long_quarantine(plan);
    let servers = draw_servers(rng, plan);
    synchronize_clocks(plan);
    plan.relies_on_last_copy = true;

    let ttl = 12 * SECOND;
    plan.heal_at = ttl + 4 * SECOND;
    plan.faults.push(pause(SECOND, 0, ttl));
    plan.faults.extend(servers[1..].iter().map(|server| restart(SECOND + rng.below(2 * SECOND), *server, MS)));

    *ops = vec![acquire_for(plan, 0, MS, ttl, ttl)];
    for process in 1..plan.processes.len() {
        ops.push(acquire_for(plan, process, rng.between(4 * SECOND, ttl), SECOND, MS));
    }
    draw_lock_modes(rng, plan, ops);
}

/// An orderly rolling restart, with pauses that are longer than the ttl but shorter than the quarantine. A leader must
/// keep its lock, and no other call may wait for much longer than a server's downtime and its reclaim period.
pub(super) fn restart_one_by_one(rng: &mut Rng, plan: &mut Plan, ops: &mut Vec<Op>) {
    use_long_quarantine(plan);
    let servers = draw_servers(rng, plan);
    // A wide round has no vote to spare for a server whose clock is wrong.
    synchronize_clocks(plan);
    plan.forbids_lock_loss = true;
    plan.failure_violates = Some("liveness");

    let downtime = rng.below(3 * SECOND);
    let mut now = SECOND;
    for server in servers {
        plan.faults.push(restart(now, server, downtime));
        now += downtime + rng.between(8 * SECOND, 12 * SECOND);
    }
    // A minority of the servers may fail once the plan heals, which the last calls must not have to survive.
    plan.heal_at = now + 7 * SECOND;

    // The reclaim period lasts 2 s, and the rest is for reconnecting and for the round.
    let wait = Duration::from_nanos(downtime + 2700 * MS);
    let retry = RetryPolicy::new(wait, Duration::from_millis(50), Duration::from_secs(1));
    *ops = vec![Op { keys: 0b10, renew: true, ..acquire_for(plan, 0, MS, 6 * SECOND, now) }];
    for _ in 0..20 {
        let process = rng.index(plan.processes.len());
        ops.push(Op { retry, ..acquire_for(plan, process, rng.below(now), SECOND, MS) });
    }

    // A call does not count the reclaim period of its new process, but the records must not make it wait any longer.
    if rng.percent(50) {
        let at = rng.below(now);
        plan.faults.push(Fault::at(at, FaultKind::Crash { process: 1, duration: MS }));
        ops.retain(|op| op.process == 0 || !(at.saturating_sub(6 * SECOND)..=at).contains(&op.at));
    }
}

/// All servers restart together. Soon after a lock has been granted on all of them, all but one restart again, which
/// still looks like a full restart.
pub(super) fn restart_after_full_restart(rng: &mut Rng, plan: &mut Plan, ops: &mut Vec<Op>) {
    use_long_quarantine(plan);
    let servers = draw_servers(rng, plan);
    // When all fences are lost, tokens depend on the clocks.
    synchronize_clocks(plan);

    let ttl = 8 * SECOND;
    let lock_at = 4 * SECOND + rng.below(SECOND);
    plan.heal_at = lock_at + ttl + 2 * SECOND;
    plan.faults.extend(servers.iter().map(|server| restart(SECOND, *server, rng.below(SECOND / 2))));
    plan.faults.push(pause(lock_at + 100 * MS, 0, ttl));
    for server in &servers[1..] {
        plan.faults.push(restart(lock_at + 200 * MS + rng.below(SECOND), *server, rng.below(SECOND / 2)));
    }

    *ops = vec![acquire_for(plan, 0, lock_at, ttl, ttl)];
    for process in 1..plan.processes.len() {
        ops.push(acquire_for(plan, process, lock_at + 2 * SECOND + rng.below(ttl / 2), ttl, MS));
        if rng.percent(40) {
            plan.faults.push(delay_start(process, lock_at + 2 * SECOND));
        }
    }
    draw_lock_modes(rng, plan, ops);
}

/// The last of three nodes is replaced by a server that has only just started, and a node that is in both memberships
/// restarts under a lock. With the safe procedure, in which the new quorum is all nodes, the lock may also lack a copy.
pub(super) fn change_nodes(rng: &mut Rng, plan: &mut Plan, ops: &mut Vec<Op>) {
    use_long_quarantine(plan);
    synchronize_clocks(plan);
    plan.config.node_count = 4;
    plan.servers.push(plan.servers[0].clone());
    plan.addresses.push(3);
    plan.memberships = vec![vec![0, 1, 3]; plan.processes.len()];
    plan.memberships[0] = vec![0, 1, 2];

    let ttl = 6 * SECOND;
    let lock_at = 9 * SECOND;
    let restarted = rng.index(2);
    plan.heal_at = lock_at + ttl + 2 * SECOND;
    plan.faults.push(restart(0, 3, rng.below(SECOND)));
    plan.faults.push(pause(lock_at + SECOND, 0, ttl));
    plan.faults.push(restart(lock_at + SECOND + MS, restarted, rng.below(SECOND)));
    if rng.percent(50) {
        plan.unanimous_processes = (1..plan.processes.len()).collect();
        plan.faults.push(Fault::at(lock_at - SECOND, partition(0, 1 - restarted, plan.heal_at)));
    }

    *ops = vec![acquire_for(plan, 0, lock_at, ttl, ttl)];
    for process in 1..plan.processes.len() {
        let start = SECOND + rng.below(lock_at + ttl / 2);
        plan.faults.push(delay_start(process, start));
        ops.push(acquire_for(plan, process, start.max(lock_at) + rng.below(ttl / 2), rng.pick(&[200 * MS, ttl]), MS));
    }
    draw_lock_modes(rng, plan, ops);
}

/// Tries to make fencing tokens go backward in a wide round.
///
/// A holder whose clock is ahead has its token on two servers, one of which then restarts. A new process whose clock is
/// behind gets the lock a second later, and only one of the three servers objects to its token.
pub(super) fn lose_fence_before_wide_round(
    rng: &mut Rng,
    plan: &mut Plan,
    ops: &mut Vec<Op>,
    [restarted, missed, _]: [usize; 3],
) {
    use_long_quarantine(plan);
    synchronize_clocks(plan);
    plan.config.fencing = true;
    plan.processes[0].wall += CLOCK_SKEW_US;
    plan.processes[1].wall -= CLOCK_SKEW_US;

    let ttl = 200 * MS;
    let lock_at = 8 * SECOND + rng.below(SECOND);
    let rival_start = lock_at + 100 * MS + rng.below(SECOND / 2);
    plan.heal_at = lock_at + 4 * SECOND;
    *ops = vec![acquire_for(plan, 0, lock_at, ttl, SECOND), acquire_for(plan, 1, rival_start + MS, ttl, MS)];
    plan.faults = vec![
        restart(MS, missed, MS),
        Fault::at(lock_at - MS, partition(0, missed, plan.heal_at)),
        pause(lock_at + 50 * MS, 0, plan.heal_at),
        restart(lock_at + 60 * MS, restarted, MS),
        delay_start(1, rival_start),
    ];
}

/// A rival is suspended for so long that a node restarts, matures, grants a lock and fails over. The uptime of the new
/// server then fits into the rival's silence, but says nothing about the keys that it lacks.
pub(super) fn promote_during_silence(
    rng: &mut Rng,
    plan: &mut Plan,
    ops: &mut Vec<Op>,
    [promoted, missed, _]: [usize; 3],
) {
    use_long_quarantine(plan);
    plan.config.max_ttl = Duration::from_secs(4);

    let ttl = 4 * SECOND;
    let lock_at = 14 * SECOND + rng.below(SECOND);
    let failover_at = lock_at + 200 * MS;
    plan.heal_at = lock_at + 2 * ttl;
    *ops = vec![acquire(plan, 0, lock_at, ttl), acquire(plan, 1, failover_at + rng.below(ttl), MS)];
    plan.faults = vec![
        pause(SECOND, 1, failover_at - SECOND + rng.below(SECOND)),
        restart(3 * SECOND, promoted, MS),
        Fault::at(lock_at - MS, partition(0, missed, plan.heal_at)),
        pause(lock_at + 100 * MS, 0, ttl),
        Fault::at(failover_at, FaultKind::Restart { server: promoted, duration: MS, data_loss: DataLoss::AsReplica }),
    ];
}

/// Like [`acquire`], but with this ttl. It polls less often, because it may have to wait for a long time.
pub(super) fn acquire_for(plan: &Plan, process: usize, at: Time, ttl: Time, hold_for: Time) -> Op {
    let retry = RetryPolicy::new(Duration::from_secs(10), Duration::from_millis(200), Duration::from_secs(1));
    Op { ttl: Duration::from_nanos(ttl), retry, ..acquire(plan, process, at, hold_for) }
}

/// Returns a call of process 0 that reaches only the first quorum of `servers`. Soon after the call, the process is
/// usually suspended or cut off from all servers, so that it cannot restore its key.
fn hold_on_bare_quorum(rng: &mut Rng, plan: &mut Plan, servers: &[usize], at: Time, ttl: Time) -> Op {
    let (reached, missed) = servers.split_at(plan.config.quorum);
    plan.faults.extend(missed.iter().map(|server| Fault::at(at - MS, partition(0, *server, 2 * ttl))));

    let gone_at = at + 90 * MS;
    match rng.below(5) {
        0 | 1 => plan.faults.push(pause(gone_at, 0, rng.between(ttl / 2, 2 * ttl))),
        2 | 3 => plan.faults.extend(reached.iter().map(|server| Fault::at(gone_at, partition(0, *server, ttl)))),
        _ => {}
    }
    Op { renew: rng.percent(50), ..acquire_for(plan, 0, at, ttl, 2 * ttl) }
}

/// Adds calls with these ttls, most of them after the first call.
fn add_rivals(rng: &mut Rng, plan: &Plan, ops: &mut Vec<Op>, ttls: &[Time]) {
    for _ in 0..rng.between(2, 6) {
        let process = if rng.percent(15) { 0 } else { 1 + rng.index(plan.processes.len() - 1) };
        let earliest = if rng.percent(80) { ops[0].at } else { 0 };
        let at = rng.between(earliest, plan.heal_at);
        let ttl = rng.pick(ttls);
        ops.push(Op { renew: rng.percent(50), ..acquire_for(plan, process, at, ttl, rng.pick(&[MS, ttl / 2, ttl])) });
    }
}

/// Replaces each process except process 0 with a new one, at a random time.
fn replace_rivals(rng: &mut Rng, plan: &mut Plan) {
    for process in 1..plan.processes.len() {
        let at = rng.below(plan.heal_at);
        plan.faults.push(Fault::at(at, FaultKind::Crash { process, duration: rng.below(SECOND) }));
    }
}

/// Cuts some of the processes except process 0 off from one server for a while.
fn cut_off_rivals(rng: &mut Rng, plan: &mut Plan) {
    for process in 1..plan.processes.len() {
        if rng.percent(40) {
            let fault = partition(process, rng.index(plan.config.node_count), rng.below(10 * SECOND));
            plan.faults.push(Fault::at(rng.below(plan.heal_at), fault));
        }
    }
}
