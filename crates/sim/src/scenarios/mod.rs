//! Directed scenarios: situations that need so many coincidences that random faults would rarely produce them.
//!
//! A scenario is a function that overwrites parts of a random plan. It fixes the outline of the history, and the seed
//! still draws the details. Scenarios start from three servers and stay within the assumptions of the guarantees. Many
//! take the servers in a random rotation, and name each one after its role.
//!
//! The calls are passed beside the plan, because [`Plan::ops`] is filled in last.

pub(crate) mod crowds;
pub(crate) mod fairness;
pub(crate) mod flaky_server;
pub(crate) mod hidden_info;
pub(crate) mod membership;
pub(crate) mod overload;
pub(crate) mod probation;
pub(crate) mod recovery;
pub(crate) mod restarts;
pub(crate) mod several_keys;
pub(crate) mod slow_servers;
pub(crate) mod verdicts;
pub(crate) mod young_servers;

use std::time::Duration;

use quorlock_core::{LockMode, RestartGuard, RetryPolicy};

use crate::clock::{Clock, MS, SECOND, Time};
use crate::plan::{DataLoss, Fault, FaultKind, FaultModel, Op, PLAIN_OVERTIME, PauseLength, Plan};
use crate::rng::Rng;

/// Turns some of the eligible plans into a scenario, and leaves the rest unchanged.
pub(super) fn pick_scenario(rng: &mut Rng, plan: &mut Plan, ops: &mut Vec<Op>) {
    let choice = rng.below(100);
    if choice >= 92 || !is_eligible(plan) {
        return;
    }

    let servers = draw_server_roles(rng);
    let has_rivals = plan.processes.len() > 1;
    let has_guard = plan.config.restart_guard != RestartGuard::Off;

    plan.is_scenario = true;
    match choice {
        15..17 if has_rivals && has_guard => restarts::lose_fence_with_skewed_clocks(rng, plan, ops, servers),
        14 if rng.percent(50) => overload::send_burst(rng, plan, ops),
        17 | 18 => overload::hang_holder(rng, plan, ops),
        19 | 20 => overload::delay_replies(rng, plan, ops, servers),
        21 if has_rivals => fairness::wait_behind_shared_holders(rng, plan, ops),
        22 if has_rivals && rng.percent(50) => fairness::contend_with_handovers(rng, plan, ops),
        23..25 if has_rivals => membership::change_membership(rng, plan, ops),
        25..27 if has_rivals => membership::start_process_after_restart(rng, plan, ops, servers),
        27 if has_rivals => membership::restart_under_kept_lock(rng, plan, ops, servers),
        28..33 if has_rivals => flaky_server::lose_keys_repeatedly(rng, plan, ops, servers),
        33 if has_rivals => membership::restart_behind_partition(rng, plan, ops, servers),
        34 if has_rivals => membership::delay_conflicting_record(rng, plan, ops),
        35 if has_rivals => clone_processes(rng, plan, ops),
        36 if has_rivals => membership::discover_conflict_late(rng, plan, ops),
        37 if has_rivals && rng.percent(30) => flaky_server::lose_fence_after_release(rng, plan, ops, servers),
        37 if has_rivals => flaky_server::outlive_fences(rng, plan, ops, servers),
        38 => several_keys::block_one_key(rng, plan, ops),
        39 => several_keys::keep_single_keys_busy(rng, plan, ops),
        40 | 41 if has_rivals && rng.percent(70) => restarts::restart_only_server(rng, plan, ops),
        40 | 41 if has_rivals => restarts::restart_all_servers(rng, plan, ops),
        42 => membership::wait_for_version_barrier(rng, plan, ops),
        43..48 => fairness::contend_in_remote_queue(rng, plan, ops, servers),
        48..50 | 70..75 if has_rivals => young_servers::restart_hastily(rng, plan, ops),
        50 | 75 if has_rivals => young_servers::lose_one_copy(rng, plan, ops),
        51 if has_rivals && rng.percent(50) => young_servers::restart_one_by_one(rng, plan, ops),
        52 | 76 | 77 if has_rivals => young_servers::restart_after_full_restart(rng, plan, ops),
        53 if has_rivals => young_servers::change_nodes(rng, plan, ops),
        54 if has_rivals && rng.percent(50) => young_servers::lose_fence_before_wide_round(rng, plan, ops, servers),
        54 if has_rivals => young_servers::promote_during_silence(rng, plan, ops, servers),
        55 if has_rivals => probation::start_by_hand(rng, plan, ops),
        56 if has_rivals => probation::restart_unrecorded_server(rng, plan, ops, servers),
        57 if has_rivals => probation::add_prefix_after_restart(rng, plan, ops, servers),
        58 if has_rivals && rng.percent(50) => probation::restart_quorum_together(rng, plan, ops, servers),
        59..61 if has_rivals => young_servers::lose_all_copies_but_one(rng, plan, ops),
        61 => verdicts::split_vote(rng, plan, ops),
        62..64 if has_rivals => verdicts::disturb_receiver(rng, plan, ops),
        64..70 if has_rivals => verdicts::redeem_during_rollout(rng, plan, ops),
        78..81 => crowds::arrive_together(rng, plan, ops, servers),
        81 if rng.percent(50) => recovery::lengthen_round_trips(rng, plan, ops, servers),
        81 => recovery::repair_acl(rng, plan, ops),
        82 if has_rivals => hidden_info::restart_only_server(rng, plan, ops),
        83 if has_rivals => hidden_info::restart_after_info_is_allowed(rng, plan, ops, servers),
        84 | 85 => slow_servers::lock_free_keys(rng, plan, ops, servers),
        86 if rng.percent(50) => several_keys::write_among_shared_carts(rng, plan, ops),
        86 => several_keys::share_carts_among_writers(rng, plan, ops),
        87 if rng.percent(50) => verdicts::try_hot_key(rng, plan, ops, servers),
        87 => verdicts::race_readers_and_writers(rng, plan, ops),
        88 => verdicts::try_lock_on_minority(rng, plan, ops, servers),
        89 if rng.percent(50) => crowds::cancel_at_same_age(rng, plan, ops),
        89 => crowds::work_off_backlog(rng, plan, ops),
        90 if rng.percent(50) => crowds::cancel_polling_calls(rng, plan, ops),
        90 => crowds::use_half_of_semaphore(rng, plan, ops),
        91 => crowds::mix_limits(rng, plan, ops),
        _ => plan.is_scenario = false,
    }
}

/// Whether the plan has three distinct servers with a quorum of two, and stays within the assumptions.
fn is_eligible(plan: &Plan) -> bool {
    let has_three_servers = plan.config.node_count == 3 && plan.config.quorum == 2 && plan.addresses[1] != 0;
    has_three_servers && plan.fault_model == FaultModel::WithinAssumptions
}

fn draw_server_roles(rng: &mut Rng) -> [usize; 3] {
    let mut servers = [0, 1, 2];
    servers.rotate_left(rng.index(3));
    servers
}

fn draw_process(rng: &mut Rng, plan: &Plan) -> usize {
    rng.index(plan.processes.len())
}

/// All processes are restored from one snapshot. They have the same clock and the same random numbers, and they
/// acquire the same key at the same instant.
fn clone_processes(rng: &mut Rng, plan: &mut Plan, ops: &mut Vec<Op>) {
    plan.has_cloned_processes = true;
    plan.faults.clear();
    let clock = Clock { ppm: 0, ..plan.processes[0].clone() };
    plan.processes.fill(clock);

    let start = rng.below(SECOND) + MS;
    *ops = (0..plan.processes.len()).map(|process| acquire(plan, process, start, rng.below(20 * MS))).collect();
}

/// Returns a call that acquires the first key exclusively, with the longest ttl, no renewal, and a wait of 30 s.
pub(crate) fn acquire(plan: &Plan, process: usize, at: Time, hold_for: Time) -> Op {
    Op {
        at,
        process,
        keys: 1,
        ttl: plan.config.max_ttl,
        renew: false,
        retry: RetryPolicy::new(Duration::from_secs(30), Duration::from_millis(50), Duration::from_millis(200)),
        hold_for,
        extend: None,
        cancel: None,
        releases_on_loss: false,
        mode: LockMode::Exclusive,
        is_held_for_ttl: false,
        transfer: None,
        overtime: PLAIN_OVERTIME,
    }
}

/// Returns a partition that blocks both directions between a process and a node.
fn partition(process: usize, node: usize, duration: Time) -> FaultKind {
    FaultKind::Partition { process, node, blocks_requests: true, blocks_replies: true, duration }
}

/// Returns a fault that closes a connection just before a call at `call_at`, so that the call's request misses the
/// node.
fn disconnect_before(call_at: Time, process: usize, node: usize) -> Fault {
    Fault::at(call_at - MS / 2, FaultKind::ResetConnection { process, node, delivers_in_flight: false, delay: 0 })
}

/// Returns a fault that makes a process start only at `start`, by crashing it when the history begins.
fn delay_start(process: usize, start: Time) -> Fault {
    Fault::at(0, FaultKind::Crash { process, duration: start })
}

/// Returns a fault that kills a server, which starts again without its data after `downtime`.
fn restart(at: Time, server: usize, downtime: Time) -> Fault {
    Fault::at(at, FaultKind::Restart { server, duration: downtime, data_loss: DataLoss::Everything })
}

/// Returns a fault that suspends a process.
fn pause(at: Time, process: usize, duration: Time) -> Fault {
    Fault::at(at, FaultKind::Pause { process, duration: PauseLength::For(duration) })
}

/// Prepares a plan for a scenario about the default restart guard. Its quarantine is long enough for servers to be
/// young for most of the history, and it has no faults yet.
fn use_long_quarantine(plan: &mut Plan) {
    plan.config.restart_guard = RestartGuard::Observed;
    plan.config.tracks_membership = true;
    plan.config.max_ttl = Duration::from_secs(30);
    plan.latency.disable_slow_messages();
    plan.faults.clear();
    allow_long_holds(plan);
}

/// Reduces a plan to a single server, with the default restart guard for that.
fn use_one_server(plan: &mut Plan) {
    plan.config.restart_guard = RestartGuard::Reclaim;
    plan.config.node_count = 1;
    plan.config.quorum = 1;
    plan.config.fencing = false;
    plan.config.max_ttl = Duration::from_secs(5);
    plan.addresses.truncate(1);
    plan.servers.truncate(1);
    plan.latency.disable_slow_messages();
    allow_long_holds(plan);
}

/// Gives some plans five servers instead of three. Returns all servers in a random order.
fn draw_servers(rng: &mut Rng, plan: &mut Plan) -> Vec<usize> {
    if rng.percent(35) {
        plan.config.node_count = 5;
        plan.config.quorum = 3;
        plan.addresses = (0..5).collect();
        // The median clock is right even if one server's is not.
        let mut clocks = plan.servers.clone();
        clocks.sort_by_key(|clock| clock.wall);
        plan.servers.resize(5, clocks[1].clone());
    }

    let mut servers = plan.addresses.clone();
    rng.shuffle(&mut servers);
    servers
}

/// Gives all servers and processes the same clock.
fn synchronize_clocks(plan: &mut Plan) {
    let clock = Clock { ppm: 0, ..plan.servers[0].clone() };
    plan.servers.fill(clock.clone());
    plan.processes.fill(clock);
}

/// Restores the defaults of the limits that end a long hold, which a random plan may have made very short.
fn allow_long_holds(plan: &mut Plan) {
    plan.config.max_hold = quorlock_core::MAX_DURATION;
    plan.config.stall_limit = Duration::from_secs(60);
}
