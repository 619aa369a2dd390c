//! Situations that random faults rarely produce. Each function sets up one of them, and the seed draws the details.

pub(crate) mod fairness;
pub(crate) mod flaky_server;
pub(crate) mod membership;
pub(crate) mod overload;
pub(crate) mod restarts;

use std::time::Duration;

use quorlock_core::{LockMode, RestartGuard, RetryPolicy};

use crate::clock::{Clock, MS, SECOND, Time};
use crate::plan::{FaultKind, FaultModel, Op, Plan};
use crate::rng::Rng;
use crate::scenarios::fairness::{close_gate, queue_up, share_keys};
use crate::scenarios::flaky_server::{forget_again, lose_token, outlive_fences};
use crate::scenarios::membership::{
    change_nodes, hear_late, hide_from_newcomer, meet_later_version, outlast, read_record_last, tell_newcomer,
};
use crate::scenarios::overload::answer_late;
use crate::scenarios::restarts::{lose_all, reclaim, rewind};

/// Sets up one of the situations in some of the plain histories.
pub(super) fn pick_scenario(rng: &mut Rng, plan: &mut Plan, ops: &mut Vec<Op>) {
    let kind = rng.below(100);
    if kind >= 48 || !is_plain(plan) {
        return;
    }
    let servers = draw_servers(rng);
    let are_many = plan.processes.len() > 1;
    let is_guarded = are_many && plan.config.restart_guard != RestartGuard::Off;
    plan.is_scenario = true;
    match kind {
        15..17 if is_guarded => rewind(rng, plan, ops, servers),
        19 | 20 => answer_late(rng, plan, ops, servers),
        21 if are_many => close_gate(rng, plan, ops),
        22 if are_many && rng.percent(50) => share_keys(rng, plan, ops),
        23..25 if are_many => change_nodes(rng, plan, ops),
        25..27 if are_many => tell_newcomer(rng, plan, ops, servers),
        27 if are_many => outlast(rng, plan, ops, servers),
        28..33 if are_many => forget_again(rng, plan, ops, servers),
        33 if are_many => hide_from_newcomer(rng, plan, ops, servers),
        34 if are_many => read_record_last(rng, plan, ops),
        35 if are_many => copy(rng, plan, ops),
        36 if are_many => hear_late(rng, plan, ops),
        37 if are_many && rng.percent(30) => lose_token(rng, plan, ops, servers),
        37 if are_many => outlive_fences(rng, plan, ops, servers),
        40 | 41 if are_many && rng.percent(70) => reclaim(rng, plan, ops),
        40 | 41 if are_many => lose_all(rng, plan, ops),
        42 => meet_later_version(rng, plan, ops),
        43..48 => queue_up(rng, plan, ops, servers),
        _ => plan.is_scenario = false,
    }
}

fn is_plain(plan: &Plan) -> bool {
    let has_three = plan.config.node_count == 3 && plan.config.quorum == 2 && plan.addresses[1] != 0;
    has_three && plan.fault_model == FaultModel::WithinAssumptions
}

fn draw_servers(rng: &mut Rng) -> [usize; 3] {
    let mut servers = [0, 1, 2];
    servers.rotate_left(rng.index(3));
    servers
}

pub(super) fn op(plan: &Plan, process: usize, at: Time, hold: Time) -> Op {
    Op {
        at,
        process,
        keys: 1,
        ttl: plan.config.max_ttl,
        renew: false,
        retry: RetryPolicy::new(Duration::from_secs(30), Duration::from_millis(50), Duration::from_millis(200)),
        hold_for: hold,
        extend: None,
        cancel: None,
        releases_on_loss: false,
        mode: LockMode::Exclusive,
        is_kept: false,
    }
}

pub(super) fn partition(process: usize, node: usize, duration: Time) -> FaultKind {
    FaultKind::Partition { process, node, blocks_requests: true, blocks_replies: true, duration }
}

/// One process was saved, and restored several times. The copies have the same clock, and call at the same moment.
fn copy(rng: &mut Rng, plan: &mut Plan, ops: &mut Vec<Op>) {
    plan.has_cloned_processes = true;
    let clock = Clock { ppm: 0, ..plan.processes[0].clone() };
    plan.processes.fill(clock);
    let begin = rng.below(SECOND) + MS;
    *ops = (0..plan.processes.len()).map(|process| op(plan, process, begin, rng.below(20 * MS))).collect();
    plan.faults.clear();
}
