//! Scenarios that depend on the membership records, and therefore always turn them on.
//!
//! The records serve three purposes, and each has its scenarios here. They reveal conflicting memberships, as in a
//! rolling deployment that changes the nodes. They show a new process that a restarted server may have lost locks. And
//! they are read together with the version barrier.

use std::time::Duration;

use quorlock_core::RestartGuard;

use super::{acquire, delay_start, disconnect_before, partition};
use crate::clock::{MS, SECOND, Time};
use crate::event::SimEvent;
use crate::plan::{DataLoss, Fault, FaultKind, Op, PauseLength, Plan, Trigger};
use crate::rng::Rng;
use crate::simulation::Simulation;

/// A rolling deployment either grows the membership from one node to three, or replaces the last of three nodes.
/// Process 0 has the old membership, and the other processes start later with the new one. No node that is in both
/// memberships loses data.
pub(super) fn change_membership(rng: &mut Rng, plan: &mut Plan, ops: &mut [Op]) {
    plan.latency.disable_slow_messages();
    plan.config.restart_guard = RestartGuard::Observed;
    plan.config.tracks_membership = true;

    let replaces_node = rng.percent(40);
    if replaces_node {
        plan.config.node_count = 4;
        plan.servers.push(plan.servers[0].clone());
        plan.addresses.push(3);
        plan.memberships = vec![vec![0, 1, 3]; plan.processes.len()];
        plan.memberships[0] = vec![0, 1, 2];
    } else {
        give_first_process_one_node(plan);
    }

    plan.faults.clear();
    for process in 1..plan.processes.len() {
        let start = rng.between(SECOND / 10, SECOND);
        plan.faults.push(delay_start(process, start));
        // Calls that were planned for an earlier time come as soon as the process runs.
        ops.iter_mut().filter(|op| op.process == process).for_each(|op| op.at = op.at.max(start + rng.below(MS)));
    }

    if replaces_node && rng.percent(60) {
        split_common_nodes(plan, ops);
    }
    if replaces_node && rng.percent(40) {
        // Both memberships have the same host names, and process 0 eventually resolves the last one to the new server.
        let at = SECOND + rng.below(plan.heal_at);
        plan.faults.push(Fault::at(at, FaultKind::DnsChange { process: 0, from: 2, to: 3 }));
    }
    if rng.percent(30) {
        disturb_new_server(rng, plan, replaces_node);
    }
    if rng.percent(30) {
        retire_old_process(rng, plan);
    }
}

/// An old and a new process acquire at the same instant, and each first reaches a different one of the two nodes that
/// their memberships have in common.
fn split_common_nodes(plan: &mut Plan, ops: &mut [Op]) {
    plan.config.max_ttl = Duration::from_secs(2);
    plan.config.node_timeout = Duration::from_millis(250);
    plan.heal_at += 3 * SECOND;

    let at = 2 * SECOND;
    ops.iter_mut().for_each(|op| op.at += 3 * SECOND);
    ops[0] = acquire(plan, 0, at, SECOND / 5);
    ops[1] = acquire(plan, 1, at, SECOND / 5);

    for (process, node) in [(0, 1), (1, 0)] {
        let duration = SECOND / 10;
        let kind = FaultKind::Partition { process, node, blocks_requests: true, blocks_replies: false, duration };
        plan.faults.push(Fault::at(at - 1, kind));
    }
}

/// A server that is only in the new membership restarts with its data, or becomes unreachable.
fn disturb_new_server(rng: &mut Rng, plan: &mut Plan, replaces_node: bool) {
    let server = if replaces_node { 3 } else { 2 };
    let at = rng.below(plan.heal_at);
    let restart = FaultKind::Restart { server, duration: rng.below(SECOND), data_loss: DataLoss::Nothing };

    // A process that first connects to the new server just after a restart cannot distinguish it from a restart of the
    // replaced server. The documentation excludes that case, so the restart waits until the new processes have seen
    // both memberships.
    let restart_at = if replaces_node { at.max(SECOND * 3 / 2) } else { at };
    let fault =
        if rng.percent(50) { Fault::at(restart_at, restart) } else { Fault::at(at, partition(1, server, SECOND)) };
    plan.faults.push(fault);
}

/// The process with the old membership ends, and a server that stores its record then restarts with its data.
fn retire_old_process(rng: &mut Rng, plan: &mut Plan) {
    // While that server is down, no other server knows the old process's tokens.
    plan.config.fencing = false;

    let exit_at = SECOND + rng.below(plan.heal_at / 2);
    let restart = FaultKind::Restart { server: 0, duration: rng.below(SECOND), data_loss: DataLoss::Nothing };
    plan.faults.push(Fault::at(exit_at, FaultKind::Crash { process: 0, duration: plan.heal_at }));
    plan.faults.push(Fault::at(exit_at + rng.below(SECOND), restart));
}

/// A process with one node holds a lock. A process with three nodes starts while that node is unreachable, and acquires
/// the same lock on the other two. Once it reaches the node and discovers the conflict, it must give up its lock.
pub(super) fn discover_conflict_late(rng: &mut Rng, plan: &mut Plan, ops: &mut Vec<Op>) {
    plan.latency.disable_slow_messages();
    // Without a common node, nothing orders the tokens of the two processes.
    plan.config.fencing = false;
    plan.config.tracks_membership = true;
    give_first_process_one_node(plan);

    let start = SECOND + rng.below(SECOND);
    let reachable_at = start + rng.between(SECOND / 2, 3 * SECOND);
    // The new process tries to connect once a second, and then checks for 100 ms whether the lock is still taken.
    plan.exclusive_from = reachable_at + 2 * SECOND;
    plan.heal_at = plan.exclusive_from + SECOND;

    *ops = vec![
        Op { renew: true, ..acquire(plan, 0, rng.below(SECOND), plan.heal_at) },
        Op { renew: true, ..acquire(plan, 1, start + rng.below(SECOND / 4), plan.heal_at) },
    ];

    plan.faults = vec![Fault::at(0, partition(1, 0, reachable_at))];
    delay_other_processes(plan, start);
}

/// A process with one node holds a lock. A process with three nodes starts and tries to acquire it at once. The common
/// node replies in time, but after the other two, so the new process must wait for its record despite having a quorum.
pub(super) fn delay_conflicting_record(rng: &mut Rng, plan: &mut Plan, ops: &mut Vec<Op>) {
    plan.latency.disable_slow_messages();
    plan.config.fencing = false;
    plan.config.node_timeout = Duration::from_millis(200);
    plan.config.tracks_membership = true;
    give_first_process_one_node(plan);

    let start = SECOND + rng.below(SECOND);
    plan.heal_at = start + SECOND;
    *ops = vec![
        Op { renew: true, ..acquire(plan, 0, rng.below(SECOND / 2), plan.heal_at) },
        acquire(plan, 1, start + 1, MS),
    ];

    let lag = FaultKind::Lag { server: 0, delay: rng.between(MS, 10 * MS), duration: SECOND };
    plan.faults = vec![Fault::at(start, lag)];
    delay_other_processes(plan, start);
}

/// One of the two servers that hold a lock restarts without its data. A new process then starts, which has not observed
/// the restart. It must learn from the records on the other servers that locks may predate the restart.
pub(super) fn start_process_after_restart(
    rng: &mut Rng,
    plan: &mut Plan,
    ops: &mut Vec<Op>,
    [restarted, missed, _]: [usize; 3],
) {
    plan.latency.disable_slow_messages();
    plan.config.restart_guard = RestartGuard::Observed;
    plan.config.max_ttl = Duration::from_secs(2);
    plan.config.tracks_membership = true;

    // In the first seconds, a restart would look like the start of the whole cluster.
    let start = 5 * SECOND + rng.below(SECOND);
    let ttl = plan.config.max_ttl.as_nanos() as u64;
    let duration = 2 * ttl + if plan.config.fencing { 7 * SECOND } else { 4 * SECOND };
    let rival_delay = rng.below(ttl);
    *ops = vec![acquire(plan, 0, start, duration), acquire(plan, 1, start + rival_delay, MS)];
    plan.heal_at = start + duration;

    let on_grant = Trigger::Granted { process: 0, nth: 1 };
    let restart =
        FaultKind::Restart { server: restarted, duration: rng.below(20 * MS), data_loss: DataLoss::Everything };
    plan.faults = vec![
        disconnect_before(start, 0, missed),
        Fault { trigger: on_grant, kind: restart },
        Fault { trigger: on_grant, kind: FaultKind::Pause { process: 0, duration: PauseLength::For(duration) } },
        Fault { trigger: on_grant, kind: FaultKind::Crash { process: 1, duration: 30 * MS + rng.below(ttl / 2) } },
    ];
}

/// The holder reaches only two servers, and one of them restarts behind a partition. A new process reaches only the
/// restarted server and the third one, so none of the records that it can read hints at the lock.
pub(super) fn restart_behind_partition(
    rng: &mut Rng,
    plan: &mut Plan,
    ops: &mut Vec<Op>,
    [restarted, missed, intact]: [usize; 3],
) {
    plan.latency.disable_slow_messages();
    plan.config.restart_guard = RestartGuard::Observed;
    plan.config.max_ttl = Duration::from_secs(8);
    plan.config.tracks_membership = true;

    let acquire_at = 3 * SECOND + rng.below(SECOND);
    let restart_at = acquire_at + rng.between(SECOND / 2, 2 * SECOND);
    let rival_start = restart_at + rng.below(3 * SECOND);
    let duration = 20 * SECOND;
    plan.heal_at = duration;
    *ops = vec![acquire(plan, 0, acquire_at, 10 * SECOND), acquire(plan, 1, rival_start + MS, MS)];

    let restart =
        FaultKind::Restart { server: restarted, duration: rng.below(20 * MS), data_loss: DataLoss::Everything };
    plan.faults = vec![
        delay_start(0, MS),
        Fault::at(0, partition(0, missed, duration)),
        Fault::at(0, partition(1, intact, duration)),
        Fault::at(restart_at - MS, partition(0, restarted, duration)),
        Fault::at(restart_at, restart),
    ];
    for process in 1..plan.processes.len() {
        plan.faults.push(delay_start(process, if process == 1 { rival_start } else { duration }));
    }
}

/// A process keeps a lock with a long ttl, and ends. While no process is running, two servers restart without their
/// data, one after the other. A new process must learn from the third server's record that the lock may still be valid.
pub(super) fn restart_under_kept_lock(
    rng: &mut Rng,
    plan: &mut Plan,
    ops: &mut Vec<Op>,
    [first, second, _]: [usize; 3],
) {
    plan.latency.disable_slow_messages();
    plan.config.restart_guard = RestartGuard::Observed;
    plan.config.max_ttl = Duration::from_secs(1000);
    // Over such a long time, drifting clocks would move too far apart for fencing tokens.
    plan.servers.iter_mut().chain(&mut plan.processes).for_each(|clock| clock.ppm = 0);
    plan.config.tracks_membership = true;

    let start = 5 * SECOND + rng.below(SECOND);
    let ttl = plan.config.max_ttl.as_nanos() as u64;
    // The record is more than eleven minutes old by then, so its membership no longer counts as in use.
    let restart_at = start + 665 * SECOND + rng.below(300 * SECOND);
    let rival_start = restart_at + 4 * SECOND + rng.below(10 * SECOND);
    plan.heal_at = start + 3 * ttl;
    *ops = vec![
        Op { is_held_for_ttl: true, ..acquire(plan, 0, start, MS) },
        acquire(plan, 1, rival_start + rng.below(SECOND), MS),
    ];

    let mut draw_restart =
        |server| FaultKind::Restart { server, duration: rng.below(20 * MS), data_loss: DataLoss::Everything };
    plan.faults = vec![
        Fault::at(restart_at, draw_restart(first)),
        Fault::at(restart_at + 2 * SECOND, draw_restart(second)),
        Fault::at(start + SECOND, FaultKind::Crash { process: 0, duration: plan.heal_at }),
    ];
    delay_other_processes(plan, rival_start);
}

/// A newer protocol version has set the version barrier on all servers, and is then rolled back. Calls must wait until
/// the barrier ends.
pub(super) fn wait_for_version_barrier(rng: &mut Rng, plan: &mut Plan, ops: &mut Vec<Op>) {
    plan.faults.clear();
    plan.latency.disable_slow_messages();
    plan.config.tracks_membership = true;
    plan.version_barrier_until = rng.between(SECOND, 20 * SECOND);

    let calls_until = 2 * plan.version_barrier_until;
    *ops = (0..6)
        .map(|_| acquire(plan, rng.index(plan.processes.len()), rng.below(calls_until), rng.below(SECOND)))
        .collect();
    plan.heal_at = calls_until + SECOND;
}

/// Gives process 0 a membership of only the first node, and the other processes one of all three.
fn give_first_process_one_node(plan: &mut Plan) {
    plan.memberships = vec![vec![0, 1, 2]; plan.processes.len()];
    plan.memberships[0] = vec![0];
}

/// Makes all processes except process 0 start at `start`.
fn delay_other_processes(plan: &mut Plan, start: Time) {
    plan.faults.extend((1..plan.processes.len()).map(|process| delay_start(process, start)));
}

impl Simulation {
    /// Injects [`FaultKind::DnsChange`]: a running process disconnects from one node, and connects to another instead.
    pub(crate) fn apply_dns_change(&mut self, process: usize, from: usize, to: usize) {
        let Some(index) = self.plan.engine_node_index(process, from) else { return };
        let state = &self.processes[process];
        if !state.is_alive || state.is_paused {
            return;
        }

        let incarnation = state.incarnation;
        let epoch = self.link(process, from).client_epoch;
        self.reset_connection(process, from, Some(0));
        self.on_disconnected(process, from, epoch);

        self.plan.memberships[process][index] = to;
        self.schedule(self.now, SimEvent::Connect { process, node: to, incarnation });
    }
}
