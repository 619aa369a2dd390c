//! Processes that use different nodes, as in a rolling deployment that changes the list of nodes.

use std::time::Duration;

use quorlock_core::{Config, Event, RestartGuard};

use super::{op, partition};
use crate::clock::{MS, SECOND};
use crate::event::SimEvent;
use crate::plan::{DataLoss, Fault, FaultKind, Op, PauseLength, Plan, Trigger};
use crate::rng::Rng;
use crate::simulation::Simulation;

impl Plan {
    /// The nodes that a process uses. The core of the process numbers them from 0.
    pub(crate) fn nodes_used_by(&self, process: usize) -> Vec<usize> {
        self.memberships.get(process).cloned().unwrap_or_else(|| (0..self.config.node_count).collect())
    }

    /// The settings of a process. Each has its own, as far as `docs/guarantees.md` lets them differ.
    pub(crate) fn process_config(&self, process: usize) -> Config {
        let rng = &mut Rng::new(self.seed, 500 + process as u64);
        let node_timeout = rng.pick(&[self.config.node_timeout, self.longest_timeout()]);
        let mut config = Config { node_timeout, ..self.config.clone() };
        if !self.is_scenario {
            config.connect_timeout *= rng.pick(&[1, 2]);
            config.max_ttl *= rng.pick(&[1, 2]);
            config.drift_factor *= rng.pick(&[1.0, 2.0]);
            config.max_hold *= rng.pick(&[1, 2]);
            config.fencing &= rng.percent(75);
            if config.restart_guard == RestartGuard::Observed {
                config.restart_guard = rng.pick(&[RestartGuard::Observed, RestartGuard::Strict]);
            }
        }
        let Some(list) = self.memberships.get(process) else { return config };
        Config { node_count: list.len(), quorum: list.len() / 2 + 1, tracks_membership: true, ..config }
    }

    /// The longest time for which any process waits for a node.
    pub(crate) fn longest_timeout(&self) -> Duration {
        self.config.node_timeout * 4
    }
}

impl Simulation {
    /// The number that a process' core gives to a node. `None` if the process does not use the node.
    pub(crate) fn engine_node_index(&self, process: usize, node: usize) -> Option<usize> {
        let Some(list) = self.plan.memberships.get(process) else { return Some(node) };
        list.iter().position(|own| *own == node)
    }

    /// The event with the node's number in the core. `None` if it concerns a node that the process does not use.
    pub(crate) fn translate_for_engine(&self, process: usize, mut event: Event) -> Option<Event> {
        if let Event::Reply { node, .. }
        | Event::NodeStatusChanged { node, .. }
        | Event::Notified { node, .. }
        | Event::Subscribed { node, .. } = &mut event
        {
            *node = self.engine_node_index(process, *node)?;
        }
        Some(event)
    }

    /// A process leaves a node and connects to another one in its place.
    pub(crate) fn apply_dns_change(&mut self, process: usize, from: usize, to: usize) {
        let place = &self.processes[process];
        let Some(index) = self.engine_node_index(process, from).filter(|_| place.is_alive && !place.is_paused) else {
            return;
        };
        let (incarnation, epoch) = (place.incarnation, self.link(process, from).own_epoch);
        self.cut(process, from, Some(0));
        self.lose_link(process, from, epoch);
        self.plan.memberships[process][index] = to;
        self.schedule(self.now, SimEvent::Connect { process, node: to, incarnation });
    }

    /// Processes report their lists for ever. So a history with lists ends when nothing else is left to do.
    pub(crate) fn is_finished(&self) -> bool {
        let is_idle = |process: &crate::world::process::Process| process.core.resource_counts() == (0, 0);
        let has_lists = self.is_healed && !self.plan.memberships.is_empty();
        has_lists && self.calls.open.is_empty() && self.processes.iter().all(is_idle)
    }
}

/// One process uses other nodes than the rest: one instead of three, or another one in place of the last. The others start
/// later. No node that both use fails.
pub(crate) fn change_nodes(rng: &mut Rng, plan: &mut Plan, ops: &mut [Op]) {
    plan.latency.disable_slow_messages();
    plan.config.restart_guard = RestartGuard::Observed;
    let is_replaced = rng.percent(40);
    let (old, new) = if is_replaced { (vec![0, 1, 2], vec![0, 1, 3]) } else { (vec![0], vec![0, 1, 2]) };
    if is_replaced {
        plan.config.node_count = 4;
        plan.servers.push(plan.servers[0].clone());
        plan.addresses.push(3);
    }
    plan.memberships = vec![new; plan.processes.len()];
    plan.memberships[0] = old;
    plan.faults.clear();
    for process in 1..plan.processes.len() {
        let start = rng.between(SECOND / 10, SECOND);
        plan.faults.push(Fault { trigger: Trigger::At(0), kind: FaultKind::Crash { process, duration: start } });
        // The first calls come as soon as the process runs.
        ops.iter_mut().filter(|op| op.process == process).for_each(|op| op.at = op.at.max(start + rng.below(MS)));
    }
    if is_replaced && rng.percent(60) {
        // Two calls come at once, and each first reaches another one of the servers that both lists have.
        plan.config.max_ttl = Duration::from_secs(2);
        plan.config.node_timeout = Duration::from_millis(250);
        let at = 2 * SECOND;
        ops.iter_mut().for_each(|op| op.at += 3 * SECOND);
        (ops[0], ops[1]) = (op(plan, 0, at, SECOND / 5), op(plan, 1, at, SECOND / 5));
        for (process, node) in [(0, 1), (1, 0)] {
            let late = FaultKind::Partition {
                process,
                node,
                blocks_requests: true,
                blocks_replies: false,
                duration: SECOND / 10,
            };
            plan.faults.push(Fault { trigger: Trigger::At(at - 1), kind: late });
        }
        plan.heal_at += 3 * SECOND;
    }
    if is_replaced && rng.percent(40) {
        // Both lists have the same names, and the process with the old server follows the last one.
        let moved = Trigger::At(SECOND + rng.below(plan.heal_at));
        plan.faults.push(Fault { trigger: moved, kind: FaultKind::DnsChange { process: 0, from: 2, to: 3 } });
    }
    if rng.percent(30) {
        // A server that only the new processes use keeps its data and restarts, or cannot be reached.
        let server = if is_replaced { 3 } else { 2 };
        let at = rng.below(plan.heal_at);
        let restart = FaultKind::Restart { server, duration: rng.below(SECOND), data_loss: DataLoss::Nothing };
        // A process that first meets the new server just after a restart cannot tell it from a restart of the replaced one. The
        // documentation excludes that failure, so here the new processes have seen both lists before.
        let restart_at = if is_replaced { at.max(SECOND * 3 / 2) } else { at };
        let (at, kind) = if rng.percent(50) { (restart_at, restart) } else { (at, partition(1, server, SECOND)) };
        plan.faults.push(Fault { trigger: Trigger::At(at), kind });
    }
    if rng.percent(30) {
        // The process with the other list ends. Then a server that has its record restarts and keeps its data. While that
        // server is down, no other one knows the tokens of that process.
        plan.config.fencing = false;
        let gone = SECOND + rng.below(plan.heal_at / 2);
        let restart = FaultKind::Restart { server: 0, duration: rng.below(SECOND), data_loss: DataLoss::Nothing };
        let end = FaultKind::Crash { process: 0, duration: plan.heal_at };
        plan.faults.push(Fault { trigger: Trigger::At(gone), kind: end });
        plan.faults.push(Fault { trigger: Trigger::At(gone + rng.below(SECOND)), kind: restart });
    }
}

/// A process with one node holds a lock. A process with three nodes starts while it cannot reach that one, and takes the same
/// lock on the two others. When it reaches the node, it has to give the lock up.
pub(crate) fn hear_late(rng: &mut Rng, plan: &mut Plan, ops: &mut Vec<Op>) {
    plan.latency.disable_slow_messages();
    // Without a common node, tokens of the two processes are in no order.
    plan.config.fencing = false;
    plan.memberships = vec![vec![0, 1, 2]; plan.processes.len()];
    plan.memberships[0] = vec![0];
    let start = SECOND + rng.below(SECOND);
    let reached = start + rng.between(SECOND / 2, 3 * SECOND);
    // The process tries to connect once a second. Then it asks the node for 100 ms whether the lock is still taken.
    plan.exclusive_from = reached + 2 * SECOND;
    plan.heal_at = plan.exclusive_from + SECOND;
    *ops = vec![op(plan, 0, rng.below(SECOND), plan.heal_at), op(plan, 1, start + rng.below(SECOND / 4), plan.heal_at)];
    ops.iter_mut().for_each(|op| op.renew = true);
    plan.faults = vec![Fault { trigger: Trigger::At(0), kind: partition(1, 0, reached) }];
    for process in 1..plan.processes.len() {
        plan.faults.push(Fault { trigger: Trigger::At(0), kind: FaultKind::Crash { process, duration: start } });
    }
}

/// A process with one node holds a lock. A process with three nodes starts and asks for it at once. That node answers in time, but later
/// than the two others, so the new process has to wait for its record.
pub(crate) fn read_record_last(rng: &mut Rng, plan: &mut Plan, ops: &mut Vec<Op>) {
    plan.latency.disable_slow_messages();
    plan.config.fencing = false;
    plan.config.node_timeout = Duration::from_millis(200);
    plan.memberships = vec![vec![0, 1, 2]; plan.processes.len()];
    plan.memberships[0] = vec![0];
    let start = SECOND + rng.below(SECOND);
    plan.heal_at = start + SECOND;
    *ops = vec![Op { renew: true, ..op(plan, 0, rng.below(SECOND / 2), plan.heal_at) }, op(plan, 1, start + 1, MS)];

    let lag = FaultKind::Lag { server: 0, delay: rng.between(MS, 10 * MS), duration: SECOND };
    plan.faults = vec![Fault { trigger: Trigger::At(start), kind: lag }];
    for process in 1..plan.processes.len() {
        plan.faults.push(Fault { trigger: Trigger::At(0), kind: FaultKind::Crash { process, duration: start } });
    }
}

/// All processes use the same nodes. One of the servers that have a lock forgets it, and then a new process starts, which has
/// not seen the restart. The records on the other servers tell it that locks were possible before.
pub(crate) fn tell_newcomer(rng: &mut Rng, plan: &mut Plan, ops: &mut Vec<Op>, [lost, late, _]: [usize; 3]) {
    plan.latency.disable_slow_messages();
    plan.config.restart_guard = RestartGuard::Observed;
    plan.config.max_ttl = Duration::from_secs(2);
    plan.memberships = vec![vec![0, 1, 2]; plan.processes.len()];
    // In the first seconds, a restart looks like the start of the whole cluster.
    let begin = 5 * SECOND + rng.below(SECOND);
    let ttl = plan.config.max_ttl.as_nanos() as u64;
    let long = 2 * ttl + if plan.config.fencing { 7 * SECOND } else { 4 * SECOND };
    let second = rng.below(ttl);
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
        Fault { trigger: granted, kind: FaultKind::Crash { process: 1, duration: 30 * MS + rng.below(ttl / 2) } },
    ];
}

/// The holder reaches two servers, and one of them restarts behind a partition. A new process on that side reaches the restarted server
/// and the third one, so no record that it can read tells of the lock.
pub(crate) fn hide_from_newcomer(rng: &mut Rng, plan: &mut Plan, ops: &mut Vec<Op>, [lost, unused, own]: [usize; 3]) {
    plan.latency.disable_slow_messages();
    plan.config.restart_guard = RestartGuard::Observed;
    plan.config.max_ttl = Duration::from_secs(8);
    plan.memberships = vec![vec![0, 1, 2]; plan.processes.len()];
    let begin = 3 * SECOND + rng.below(SECOND);
    let restart_at = begin + rng.between(SECOND / 2, 2 * SECOND);
    let start = restart_at + rng.below(3 * SECOND);
    let long = 20 * SECOND;
    plan.heal_at = long;
    *ops = vec![op(plan, 0, begin, 10 * SECOND), op(plan, 1, start + MS, MS)];

    let restart = FaultKind::Restart { server: lost, duration: rng.below(20 * MS), data_loss: DataLoss::Everything };
    let faults = [
        (0, FaultKind::Crash { process: 0, duration: MS }),
        (0, partition(0, unused, long)),
        (0, partition(1, own, long)),
        (restart_at - MS, partition(0, lost, long)),
        (restart_at, restart),
    ];
    plan.faults = faults.map(|(at, kind)| Fault { trigger: Trigger::At(at), kind }).to_vec();
    for process in 1..plan.processes.len() {
        let duration = if process == 1 { start } else { long };
        plan.faults.push(Fault { trigger: Trigger::At(0), kind: FaultKind::Crash { process, duration } });
    }
}

/// A process keeps a lock and ends. No process runs while two servers forget the lock, one after the other. The record on the
/// third one tells a new process that the lock may still be there.
pub(crate) fn outlast(rng: &mut Rng, plan: &mut Plan, ops: &mut Vec<Op>, [first, second, _]: [usize; 3]) {
    plan.latency.disable_slow_messages();
    plan.config.restart_guard = RestartGuard::Observed;
    plan.config.max_ttl = Duration::from_secs(1000);
    // Over such a time, clocks of different speed would be too far apart for tokens.
    plan.servers.iter_mut().chain(&mut plan.processes).for_each(|clock| clock.ppm = 0);
    plan.memberships = vec![vec![0, 1, 2]; plan.processes.len()];
    let begin = 5 * SECOND + rng.below(SECOND);
    let ttl = plan.config.max_ttl.as_nanos() as u64;
    // The last report was more than eleven minutes ago, so the list itself does not count as in use.
    let data_loss = begin + 665 * SECOND + rng.below(300 * SECOND);
    let starts = data_loss + 4 * SECOND + rng.below(10 * SECOND);
    plan.heal_at = begin + 3 * ttl;
    *ops = vec![Op { is_kept: true, ..op(plan, 0, begin, MS) }, op(plan, 1, starts + rng.below(SECOND), MS)];
    let mut restart = |server, at| {
        let kind = FaultKind::Restart { server, duration: rng.below(20 * MS), data_loss: DataLoss::Everything };
        Fault { trigger: Trigger::At(at), kind }
    };
    plan.faults =
        [(first, data_loss), (second, data_loss + 2 * SECOND)].map(|(server, at)| restart(server, at)).to_vec();
    plan.faults.push(Fault {
        trigger: Trigger::At(begin + SECOND),
        kind: FaultKind::Crash { process: 0, duration: plan.heal_at },
    });
    for process in 1..plan.processes.len() {
        plan.faults.push(Fault { trigger: Trigger::At(0), kind: FaultKind::Crash { process, duration: starts } });
    }
}

/// A later version has closed all servers to this one, and is rolled back. Calls wait until then.
pub(crate) fn meet_later_version(rng: &mut Rng, plan: &mut Plan, ops: &mut Vec<Op>) {
    plan.latency.disable_slow_messages();
    plan.memberships = vec![vec![0, 1, 2]; plan.processes.len()];
    plan.version_barrier_until = rng.between(SECOND, 20 * SECOND);
    let late = 2 * plan.version_barrier_until;
    *ops = (0..6).map(|_| op(plan, rng.index(plan.processes.len()), rng.below(late), rng.below(SECOND))).collect();
    plan.heal_at = late + SECOND;
    plan.faults.clear();
}
