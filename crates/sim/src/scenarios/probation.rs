//! Scenarios in which a new process has to decide from the membership records whether a young server is new.

use std::time::Duration;

use super::young_servers::{BEYOND_COLD_START, acquire_for};
use super::{delay_start, draw_servers, partition, pause, restart, synchronize_clocks, use_long_quarantine};
use crate::clock::{MS, SECOND, Time};
use crate::plan::{Fault, FaultKind, Op, Plan};
use crate::rng::Rng;

const TTL: Time = 6 * SECOND;

/// Somebody starts the servers by hand, locks, and then stops a minority. Or that minority never starts, and the other
/// servers start together. All calls must succeed long before the servers are mature, even those of later processes.
pub(super) fn start_by_hand(rng: &mut Rng, plan: &mut Plan, ops: &mut Vec<Op>) {
    use_long_quarantine(plan);
    let servers = draw_servers(rng, plan);
    synchronize_clocks(plan);
    plan.failure_violates = Some("liveness");

    let is_cold_start = rng.percent(30);
    let longest_gap = if is_cold_start { SECOND / 4 } else { rng.pick(&[SECOND / 4, 3 * SECOND]) };
    let (_, minority) = servers.split_at(plan.config.quorum);
    let mut now = MS;
    for server in &servers {
        now += rng.below(longest_gap);
        let is_missing = is_cold_start && minority.contains(server);
        plan.faults.push(restart(0, *server, if is_missing { 30 * SECOND } else { now }));
    }

    let stop_at = now + 3 * SECOND;
    plan.heal_at = stop_at + 6 * SECOND;
    plan.faults.extend(minority.iter().map(|server| restart(stop_at, *server, 10 * SECOND)));

    ops.clear();
    for process in 0..plan.processes.len() {
        let start = now + MS + rng.below(if process == 0 { SECOND } else { 6 * SECOND });
        plan.faults.push(delay_start(process, start));
        for at in [start + MS, start.max(stop_at) + SECOND] {
            let mut op = acquire_for(plan, process, at, TTL, MS);
            op.retry.wait = Duration::from_secs(3);
            ops.push(op);
        }
    }
}

/// A server grants a lock and restarts, but no record that a new process reads at first names its earlier run.
///
/// In one variant, the holder's other servers had no memory for the record. In the other, the record is still on its
/// way to the second server of the quorum, and so is the request for the lock.
pub(super) fn restart_unrecorded_server(
    rng: &mut Rng,
    plan: &mut Plan,
    ops: &mut Vec<Op>,
    [restarted, missed, intact]: [usize; 3],
) {
    use_long_quarantine(plan);
    synchronize_clocks(plan);
    plan.config.node_timeout = Duration::from_millis(900);
    plan.config.connect_timeout = Duration::from_millis(500);

    // All servers begin without records, and are mature when the holder starts. It reaches one of them only with its
    // second attempt.
    let start = 40 * SECOND + rng.below(SECOND);
    let joined_at = start + 500 * MS;
    let lock_at = joined_at + 100 * MS;
    let restart_at = lock_at + 60 * MS;
    let rival_start = restart_at + 10 * MS;
    plan.heal_at = lock_at + TTL;
    plan.faults.extend((0..3).map(|server| restart(0, server, MS)));
    plan.faults.push(delay_start(0, start));
    plan.faults.extend((1..plan.processes.len()).map(|process| delay_start(process, rival_start)));

    let out_of_memory =
        |server, from, until| Fault::at(from, FaultKind::OutOfMemory { server, duration: until - from });
    if rng.percent(50) {
        plan.faults.push(Fault::at(start - MS, partition(0, restarted, 400 * MS)));
        plan.faults.extend([missed, intact].map(|server| out_of_memory(server, joined_at - MS, lock_at - MS)));
    } else {
        plan.faults.push(Fault::at(start - MS, partition(0, intact, 400 * MS)));
        plan.faults.push(out_of_memory(missed, start - MS, lock_at - MS));
        plan.faults.push(Fault::at(joined_at + 1, partition(0, intact, 400 * MS)));
    }
    plan.faults.push(Fault::at(lock_at - 2 * MS, partition(0, missed, TTL)));
    plan.faults.push(Fault::at(restart_at - MS, partition(0, restarted, TTL)));
    plan.faults.push(restart(restart_at, restarted, MS));

    *ops = vec![acquire_for(plan, 0, lock_at, TTL, TTL), acquire_for(plan, 1, rival_start + 2 * SECOND, TTL, MS)];
}

/// A server restarts under a lock. New processes begin with another key prefix, under which the server seems new, and
/// may have lost their connection to it by the time that they add the holder's prefix.
pub(super) fn add_prefix_after_restart(
    rng: &mut Rng,
    plan: &mut Plan,
    ops: &mut Vec<Op>,
    [restarted, missed, _]: [usize; 3],
) {
    use_long_quarantine(plan);
    plan.adds_prefix_late = true;

    let lock_at = SECOND + rng.below(SECOND);
    plan.heal_at = lock_at + TTL;
    *ops = vec![acquire_for(plan, 0, lock_at, TTL, TTL)];
    plan.faults.push(Fault::at(lock_at - MS, partition(0, missed, TTL)));
    plan.faults.push(pause(lock_at + 100 * MS, 0, TTL));
    plan.faults.push(restart(lock_at + 200 * MS, restarted, MS));

    for process in 1..plan.processes.len() {
        let start = lock_at + 300 * MS + rng.below(SECOND);
        let call_at = start + rng.between(MS, 3 * SECOND);
        plan.faults.push(delay_start(process, start));
        ops.push(acquire_for(plan, process, call_at, TTL, MS));

        if rng.percent(40) {
            let reset = FaultKind::ResetConnection { process, node: restarted, delivers_in_flight: false, delay: 0 };
            plan.faults.push(Fault::at(call_at - 100 * MS, partition(process, restarted, SECOND)));
            plan.faults.push(Fault::at(call_at - 100 * MS, reset));
        }
    }
}

/// Both servers of a lock restart, and a new process reaches all nodes. If the two have started together, that looks
/// like a cold start until the third server's records have been read, which a lack of memory may prevent.
pub(super) fn restart_quorum_together(
    rng: &mut Rng,
    plan: &mut Plan,
    ops: &mut Vec<Op>,
    [first, second, missed]: [usize; 3],
) {
    use_long_quarantine(plan);

    let ttl = 2 * TTL;
    let lock_at = SECOND + rng.below(SECOND);
    let last_restart_at = lock_at + 200 * MS + rng.below(BEYOND_COLD_START);
    let rival_start = last_restart_at + rng.below(2 * SECOND);
    plan.heal_at = lock_at + ttl;
    *ops = vec![acquire_for(plan, 0, lock_at, ttl, ttl), acquire_for(plan, 1, rival_start + MS, ttl, MS)];
    plan.faults = vec![
        Fault::at(lock_at - MS, partition(0, missed, ttl)),
        pause(lock_at + 100 * MS, 0, ttl),
        restart(lock_at + 200 * MS, first, MS),
        restart(last_restart_at, second, MS),
        Fault::at(rival_start - MS, FaultKind::OutOfMemory { server: missed, duration: rng.below(3 * SECOND) }),
    ];
    plan.faults.extend((1..plan.processes.len()).map(|process| delay_start(process, rival_start)));
}
