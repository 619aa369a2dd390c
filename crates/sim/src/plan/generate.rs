//! Generates a random plan from a seed.
//!
//! Each plan first draws its own parameters, such as the latency, the number of keys and the lock modes, so that
//! histories differ in character and not only in timing. The weights favour small systems and edge cases.
//!
//! Adding, removing or reordering a draw changes the history of every seed.

use std::time::Duration;

use quorlock_core::{CallKind, Config, LockMode, Overtime, RestartGuard, RetryPolicy, TOKEN_RANGE_LEN};

use super::faults::{draw_denials_of_info, draw_faults};
use super::transfers::add_transfers;
use super::{Cancel, FaultModel, Latency, MinorityOutage, Op, Plan};
use crate::clock::{Clock, MS, SECOND, Time};
use crate::rng::Rng;
use crate::scenarios::pick_scenario;
use crate::world::heal::PROBE_WAIT;

const SECOND_US: i64 = 1_000_000;
const YEAR_US: i64 = 365 * 86_400 * SECOND_US;
/// The usual start of the wall clocks, in November 2025.
const USUAL_START_US: i64 = 1_763_000_000 * SECOND_US;
/// A start in 2001, two seconds before timestamps gain a decimal digit. It exposes code that compares them as text.
const DIGIT_ROLLOVER_START_US: i64 = (1_000_000_000 - 2) * SECOND_US;

pub(crate) fn generate_plan(seed: u64) -> Plan {
    let rng = &mut Rng::new(seed, 0);
    let fault_model = match rng.below(10) {
        0..7 => FaultModel::WithinAssumptions,
        7..9 => FaultModel::BeyondAssumptions,
        _ => FaultModel::LosesFences,
    };
    let node_count = rng.pick(&[1, 2, 3, 3, 3, 3, 3, 4, 5]);
    let heal_at = if rng.percent(3) { 30 * SECOND } else { rng.between(600, 6000) * MS };
    let latency = draw_latency(rng);

    // A round times out after a quarter of the ttl at the latest, and must be able to succeed before that.
    let max_ttl_ms = rng.pick(&[60, 200, 600, 2000]).max(latency.round_trip_ms() * 8);
    let mut config = draw_config(rng, node_count, max_ttl_ms, fault_model);
    config.node_timeout = config.node_timeout.max(ms(latency.round_trip_ms() * 2));
    // Only a client with nodes in its own memory does without the membership records, so few plans do.
    config.tracks_membership = !Rng::new(seed, 3).percent(10);

    let process_count = rng.pick(&[1, 2, 2, 2, 3, 3, 4]);
    let start_us = if rng.percent(10) { DIGIT_ROLLOVER_START_US } else { USUAL_START_US };
    let (mut servers, mut processes) = draw_clocks(rng, node_count, process_count, start_us);

    let mut addresses: Vec<usize> = (0..node_count).collect();
    let has_duplicate_server = node_count > config.quorum && rng.percent(3);
    if has_duplicate_server {
        addresses[1] = 0;
    }
    let has_skewed_minority = config.fencing && !has_duplicate_server && rng.percent(8);
    if has_skewed_minority {
        skew_minority_clocks(rng, &config, &mut servers);
    }

    let mut ops = draw_ops(rng, &config, process_count, max_ttl_ms, heal_at);
    let has_idle_hour = config.fencing && rng.percent(2);
    if has_idle_hour {
        // Drifting clocks would be too far apart after an hour.
        servers.iter_mut().chain(&mut processes).for_each(|clock| clock.ppm = 0);
    }

    let mut plan = Plan {
        seed,
        fault_model,
        config,
        servers,
        addresses,
        processes,
        memberships: Vec::new(),
        unanimous_processes: Vec::new(),
        adds_prefix_late: false,
        latency,
        ops: Vec::new(),
        faults: Vec::new(),
        is_scenario: false,
        has_cloned_processes: false,
        has_exit_hook: Rng::new(seed, 8).percent(50),
        can_notify: !seed.is_multiple_of(8),
        is_contended: false,
        has_semaphores: false,
        has_shared_locks: false,
        exclusive_from: 0,
        version_barrier_until: 0,
        heal_at,
        flaky_server: None,
        relies_on_last_copy: false,
        is_one_job: false,
        is_stream: false,
        crowd: None,
        forbids_lock_loss: false,
        failure_violates: None,
        minority_outage: None,
        comparison: None,
    };
    plan.faults = draw_faults(rng, &plan);
    pick_scenario(rng, &mut plan, &mut ops);

    // Once the fences have expired, tokens depend on the clocks of a quorum. A process with fewer nodes may have a
    // quorum that consists of the servers with wrong clocks, and the guarantees exclude that.
    let may_have_skewed_quorum = has_skewed_minority && !plan.memberships.is_empty();
    if has_idle_hour && !may_have_skewed_quorum {
        insert_idle_hour(rng, &mut plan, &mut ops);
    }
    if !plan.is_scenario {
        draw_lock_modes(rng, &mut plan, &mut ops);
        draw_overtime(&mut Rng::new(seed, 5), &mut ops);
        plan.faults.extend(draw_denials_of_info(&mut Rng::new(seed, 6), &plan));
    }
    plan.ops = ops;
    add_transfers(&mut plan);

    // A further outage could cost the quorum if some servers are already of no use. And after a full restart,
    // locks need all nodes until the quarantine ends.
    let needs_all_nodes = !plan.unanimous_processes.is_empty() || plan.config.quarantine() > PROBE_WAIT;
    if !has_skewed_minority && !has_duplicate_server && plan.flaky_server.is_none() && !needs_all_nodes {
        plan.minority_outage = draw_minority_outage(rng, &plan.config);
    }
    plan
}

fn draw_latency(rng: &mut Rng) -> Latency {
    let base_us = rng.pick(&[20, 100, 500, 3000]);
    let (slow_per_mille, slow_max_us) = rng.pick(&[(0, 0), (10, 20_000), (50, 80_000), (30, 500_000)]);
    let jitter_us = rng.pick(&[0, base_us / 4, base_us * 2]);
    let event_loop_us = rng.pick(&[0, 50, 2000]);

    Latency {
        base_us,
        jitter_us,
        between_zones_us: [0; 3],
        distant_process: None,
        slow_per_mille,
        slow_max_us,
        event_loop_us,
    }
}

fn draw_config(rng: &mut Rng, node_count: usize, max_ttl_ms: u64, fault_model: FaultModel) -> Config {
    let defaults = Config::new(node_count);
    let usual_guard = defaults.restart_guard;
    let restart_guard = match fault_model {
        FaultModel::WithinAssumptions => {
            rng.pick(&[usual_guard, usual_guard, RestartGuard::Observed, RestartGuard::Strict, RestartGuard::Off])
        }
        _ => rng.pick(&[usual_guard, usual_guard, RestartGuard::Observed, RestartGuard::Off]),
    };

    Config {
        quorum: if rng.percent(5) { node_count } else { defaults.quorum },
        node_timeout: ms(rng.pick(&[10, 50, 250, 1000])),
        connect_timeout: ms(rng.pick(&[100, 500, 2000])),
        max_hold: if rng.percent(5) { ms(800) } else { quorlock_core::MAX_DURATION },
        stall_limit: if rng.percent(5) { ms(600) } else { ms(60_000) },
        time_slice: ms(rng.pick(&[1, 50, 5000])),
        initial_window: rng.pick(&[1, 2, 4, defaults.initial_window]),
        fencing: rng.percent(50),
        max_ttl: ms(max_ttl_ms),
        restart_guard,
        ..defaults
    }
}

/// Draws the clocks of the servers and of the processes.
///
/// Their rates differ by less than the drift factor, and their wall clocks by less than the skew that servers tolerate
/// in a fencing token. Occasionally, however, the wall clock of a process is wrong by years.
fn draw_clocks(rng: &mut Rng, node_count: usize, process_count: usize, start_us: i64) -> (Vec<Clock>, Vec<Clock>) {
    let max_offset_ms = if rng.percent(30) { 480 } else { rng.pick(&[0, 0, 1, 50]) };
    let max_ppm = rng.pick(&[0, 100, 4500]);
    let draw_clock = |rng: &mut Rng, error_us: i64| Clock {
        ppm: if max_ppm == 4500 { rng.pick(&[-4500, 0, 4500]) } else { rng.signed(max_ppm) },
        wall: start_us + rng.signed(max_offset_ms * 1000) + error_us,
        is_frozen: false,
    };
    let servers = (0..node_count).map(|_| draw_clock(rng, 0)).collect();

    let are_frozen = rng.percent(5);
    let processes = (0..process_count)
        .map(|process| {
            if are_frozen {
                // The clocks are so close that the token ranges of neighbouring processes overlap by one token.
                let wall = start_us + process as i64 * (TOKEN_RANGE_LEN as i64 - 1);
                return Clock { ppm: 0, wall, is_frozen: true };
            }

            let error_us = if rng.percent(2) { rng.signed(20) * YEAR_US } else { 0 };
            draw_clock(rng, error_us)
        })
        .collect();

    (servers, processes)
}

/// Sets the wall clocks of a minority of servers wrong, by between a second and about an hour. These servers reject
/// fencing tokens, and calls must succeed without them.
fn skew_minority_clocks(rng: &mut Rng, config: &Config, servers: &mut [Clock]) {
    let first = rng.index(config.node_count);
    for index in first..first + config.node_count - config.quorum {
        let seconds = rng.pick(&[1, 2, 60, 4000]) * rng.pick(&[-1, -1, 1]);
        servers[index % config.node_count].wall += seconds * SECOND_US;
    }
}

fn draw_ops(rng: &mut Rng, config: &Config, process_count: usize, max_ttl_ms: u64, heal_at: Time) -> Vec<Op> {
    let op_count = rng.between(2, 12);
    let is_burst = rng.percent(30);
    let key_count = rng.pick(&[1, 1, 1, 2, 3]);
    let releases_on_loss = rng.percent(50);

    let mut ops: Vec<Op> = (0..op_count)
        .map(|_| {
            let at = rng.below(if is_burst { 20 * MS } else { heal_at * 3 / 4 });
            Op { releases_on_loss, ..draw_op(rng, config, process_count, max_ttl_ms, key_count, at) }
        })
        .collect();
    ops.sort_by_key(|op| op.at);
    ops
}

pub(super) fn draw_op(
    rng: &mut Rng,
    config: &Config,
    process_count: usize,
    max_ttl_ms: u64,
    key_count: u64,
    at: Time,
) -> Op {
    let ttl_ms = if rng.percent(50) { max_ttl_ms } else { rng.between(10, max_ttl_ms) };
    let wait_ms = rng.pick(&[0, 50, 1000, 5000, 5000, 20_000]);
    let (delay_ms, max_delay_ms) = rng.pick(&[(50, 1000), (5, 40), (2000, 4000)]);
    let retry = RetryPolicy::new(ms(wait_ms), ms(delay_ms), ms(max_delay_ms));
    let single_key = 1 << rng.below(key_count);

    // Some holders work for longer than their ttl, so that their locks must be renewed or expire.
    let hold_ms = match rng.below(10) {
        0 => 0,
        1..3 => rng.below(ttl_ms * 3),
        3 => rng.below(ttl_ms * 5),
        4..6 => rng.below(20),
        _ => rng.below(ttl_ms.max(2) * 9 / 10),
    };
    let extend = rng.percent(20).then(|| {
        let new_ttl_ms = if rng.percent(50) { rng.between(10, max_ttl_ms) } else { max_ttl_ms };
        (rng.below(hold_ms.max(1)) * MS, ms(new_ttl_ms.min(config.max_ttl.as_millis() as u64)))
    });
    let cancel = rng.percent(12).then(|| {
        if rng.percent(50) { Cancel::After(rng.below(400) * MS) } else { Cancel::AtStep(rng.below(24) as u32) }
    });

    Op {
        at,
        process: rng.index(process_count),
        keys: if rng.percent(12) { rng.between(1, (1 << key_count) - 1) as u8 } else { single_key },
        ttl: ms(ttl_ms),
        renew: rng.percent(60),
        retry: if rng.percent(8) { RetryPolicy::NO_WAIT } else { retry },
        hold_for: hold_ms * MS + rng.below(MS),
        extend,
        cancel,
        releases_on_loss: false,
        mode: LockMode::Exclusive,
        is_held_for_ttl: false,
        transfer: None,
        overtime: super::PLAIN_OVERTIME,
    }
}

/// Turns some calls of some plans into try-locks, or gives them `retryCount: 0` if they do not wait.
fn draw_overtime(rng: &mut Rng, ops: &mut [Op]) {
    let percent = rng.pick(&[0, 0, 0, 50]);
    for op in ops {
        if !rng.percent(percent) {
            continue;
        }

        let kind = rng.pick(&[CallKind::TryAcquire, CallKind::TryWithLock]);
        op.overtime = if op.retry.wait.is_zero() {
            rng.percent(80).then(|| Overtime::without_wait(kind, ms(1000)))
        } else {
            Some(Overtime::after_wait(kind))
        };
    }
}

/// Postpones the second half of the calls by about an hour, so that they run just as the fences expire.
fn insert_idle_hour(rng: &mut Rng, plan: &mut Plan, ops: &mut [Op]) {
    let idle_time = rng.between(3590, 3620) * SECOND;
    let half = ops.len() / 2;

    ops[half..].iter_mut().for_each(|op| op.at += idle_time);
    plan.heal_at += idle_time;
}

/// Makes the calls of some plans use semaphores or shared locks.
pub(crate) fn draw_lock_modes(rng: &mut Rng, plan: &mut Plan, ops: &mut [Op]) {
    if rng.percent(20) {
        plan.has_semaphores = true;
        draw_limits(rng, ops);
    } else if !plan.config.fencing && rng.percent(25) {
        plan.has_shared_locks = true;
        let shared_percent = rng.pick(&[50, 90]);
        for op in ops {
            op.mode = if rng.percent(shared_percent) { LockMode::Shared } else { LockMode::Exclusive };
        }
    }
}

/// Gives each single-key call a number of permits, and makes some of these calls keep their locks. In some plans, the
/// calls disagree about the number of permits.
fn draw_limits(rng: &mut Rng, ops: &mut [Op]) {
    let limit = rng.between(1, 5) as usize;
    let calls_agree = rng.percent(70);

    for op in ops.iter_mut().filter(|op| op.keys.count_ones() == 1) {
        op.mode = LockMode::from_limit(if calls_agree { limit } else { rng.between(1, 5) as usize });
        op.is_held_for_ttl = rng.percent(30);
    }
}

fn draw_minority_outage(rng: &mut Rng, config: &Config) -> Option<MinorityOutage> {
    let servers: Vec<usize> = (config.quorum..config.node_count).collect();
    let has_outage = rng.percent(25) && !servers.is_empty();
    has_outage.then(|| MinorityOutage { servers, are_frozen: rng.percent(50) })
}

fn ms(ms: u64) -> Duration {
    Duration::from_millis(ms)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn percent_of_plans(predicate: impl Fn(&Plan) -> bool) -> usize {
        (0..2000).map(generate_plan).filter(predicate).count() / 20
    }

    #[test]
    fn most_plans_use_the_membership_records_as_real_servers_do_and_some_do_not() {
        let percent = percent_of_plans(|plan| plan.process_config(0).tracks_membership);
        assert!((81..=95).contains(&percent), "{percent} % of the plans use the records");
    }

    #[test]
    fn most_plans_use_the_default_restart_guard_for_their_number_of_nodes() {
        let percent =
            percent_of_plans(|plan| plan.config.restart_guard == Config::new(plan.config.node_count).restart_guard);
        assert!(percent > 50, "{percent} % of the plans use the default guard");
    }
}
