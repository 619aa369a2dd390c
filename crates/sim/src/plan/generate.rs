//! Draws the plan of a history from its seed.

use std::time::Duration;

use quorlock_core::{Config, LockMode, RestartGuard, RetryPolicy, TOKEN_RANGE_LEN};

use super::faults::draw_faults;
use super::{Cancel, FaultModel, Latency, MinorityOutage, Op, Plan};
use crate::clock::{Clock, MS, SECOND, Time};
use crate::rng::Rng;
use crate::scenarios::pick_scenario;

const MICROS_PER_SECOND: i64 = 1_000_000;
/// November 2025, and a time in 2001, just before the number of microseconds gets one more digit.
const WALLS: [i64; 2] = [1_763_000_000 * MICROS_PER_SECOND, 1_000_000_000 * MICROS_PER_SECOND - 2 * MICROS_PER_SECOND];
const YEAR: i64 = 365 * 86_400 * MICROS_PER_SECOND;

fn ms(ms: u64) -> Duration {
    Duration::from_millis(ms)
}

pub(crate) fn draw(seed: u64) -> Plan {
    let rng = &mut Rng::new(seed, 0);
    let fault_model = match rng.below(10) {
        0..7 => FaultModel::WithinAssumptions,
        7..9 => FaultModel::BeyondAssumptions,
        _ => FaultModel::LosesFences,
    };
    let nodes = rng.pick(&[1, 2, 3, 3, 3, 3, 3, 4, 5]);
    let end = if rng.percent(3) { 30 * SECOND } else { rng.between(600, 6000) * MS };
    let latency = draw_latency(rng);
    // A round must be able to succeed within a quarter of the ttl.
    let longest = rng.pick(&[60, 200, 600, 2000]).max(latency.round_trip_ms() * 8);
    let mut config = draw_config(rng, nodes, longest, fault_model);
    config.node_timeout = config.node_timeout.max(ms(latency.round_trip_ms() * 2));
    let processes_count = rng.pick(&[1, 2, 2, 2, 3, 3, 4]);
    let wall = WALLS[usize::from(rng.percent(10))];
    let (mut servers, mut processes) = draw_clocks(rng, nodes, processes_count, wall);
    let mut addresses: Vec<usize> = (0..nodes).collect();
    let is_doubled = nodes > config.quorum && rng.percent(3);
    if is_doubled {
        addresses[1] = 0;
    }
    let is_misled = config.fencing && !is_doubled && rng.percent(8);
    if is_misled {
        mislead(rng, &config, &mut servers);
    }
    let mut ops = draw_ops(rng, &config, processes_count, longest, end);
    let is_long = config.fencing && rng.percent(2);
    if is_long {
        // These clocks run at the same speed. Otherwise they would be far apart at the end.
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
        latency,
        ops: Vec::new(),
        faults: Vec::new(),
        is_scenario: false,
        has_cloned_processes: false,
        can_notify: !seed.is_multiple_of(8),
        is_contended: false,
        has_semaphores: false,
        has_shared_locks: false,
        exclusive_from: 0,
        version_barrier_until: 0,
        heal_at: end,
        flaky_server: None,
        forbids_lock_loss: false,
        minority_outage: None,
    };
    plan.faults = draw_faults(rng, &plan);
    pick_scenario(rng, &mut plan, &mut ops);
    if is_long {
        // About as long as fences live.
        let pause = rng.between(3590, 3620) * SECOND;
        let half = ops.len() / 2;
        ops[half..].iter_mut().for_each(|op| op.at += pause);
        plan.heal_at += pause;
    }
    if !plan.is_scenario && rng.percent(20) {
        set_limits(rng, &mut ops);
        plan.has_semaphores = true;
    }
    if !plan.is_scenario && !plan.has_semaphores && !plan.config.fencing && rng.percent(25) {
        plan.has_shared_locks = true;
        let share = rng.pick(&[50, 90]);
        ops.iter_mut().for_each(|op| op.mode = if rng.percent(share) { LockMode::Shared } else { LockMode::Exclusive });
    }
    plan.ops = ops;
    if !is_misled && !is_doubled && plan.flaky_server.is_none() {
        plan.minority_outage = draw_away(rng, &plan.config);
    }
    plan
}

/// Lets several calls hold a key at once. In some histories, the calls disagree on how many.
fn set_limits(rng: &mut Rng, ops: &mut [Op]) {
    let limit = rng.between(1, 5) as usize;
    let is_clear = rng.percent(70);
    for op in ops.iter_mut().filter(|op| op.keys.count_ones() == 1) {
        op.mode = LockMode::with_limit(if is_clear { limit } else { rng.between(1, 5) as usize });
        op.is_kept = rng.percent(30);
    }
}

fn draw_away(rng: &mut Rng, config: &Config) -> Option<MinorityOutage> {
    let servers: Vec<usize> = (config.quorum..config.node_count).collect();
    let is_away = rng.percent(25) && !servers.is_empty();
    is_away.then(|| MinorityOutage { servers, are_frozen: rng.percent(50) })
}

fn draw_config(rng: &mut Rng, nodes: usize, longest: u64, fault_model: FaultModel) -> Config {
    let majority = nodes / 2 + 1;
    let guard = match fault_model {
        FaultModel::WithinAssumptions => rng.pick(&[RestartGuard::Observed, RestartGuard::Strict, RestartGuard::Off]),
        _ => rng.pick(&[RestartGuard::Observed, RestartGuard::Off]),
    };
    Config {
        quorum: if rng.percent(5) { nodes } else { majority },
        node_timeout: ms(rng.pick(&[10, 50, 250])),
        connect_timeout: ms(rng.pick(&[100, 500, 2000])),
        max_hold: if rng.percent(5) { ms(800) } else { ms(600_000) },
        stall_limit: if rng.percent(5) { ms(600) } else { ms(60_000) },
        time_slice: ms(rng.pick(&[1, 50, 5000])),
        fencing: rng.percent(50),
        max_ttl: ms(longest),
        restart_guard: guard,
        ..Config::new(nodes)
    }
}

/// The speeds of the clocks differ by less than the drift factor. The wall clocks differ by less than the servers
/// tolerate, but that of a process is sometimes wrong by years.
fn draw_clocks(rng: &mut Rng, nodes: usize, processes: usize, wall: i64) -> (Vec<Clock>, Vec<Clock>) {
    let far = rng.percent(30);
    let reach = if far { 480 } else { rng.pick(&[0, 0, 1, 50]) } * 1000;
    let rate = rng.pick(&[0, 100, 4500]);
    let clock = |rng: &mut Rng, wrong: i64| Clock {
        ppm: if rate == 4500 { rng.pick(&[-4500, 0, 4500]) } else { rng.signed(rate) },
        wall: wall + rng.signed(reach) + wrong,
        is_frozen: false,
    };
    let servers = (0..nodes).map(|_| clock(rng, 0)).collect();
    // These clocks stand still, so close together that the processes' blocks of tokens touch.
    let are_frozen = rng.percent(5);
    let apart =
        |number: usize| Clock { ppm: 0, wall: wall + number as i64 * (TOKEN_RANGE_LEN as i64 - 1), is_frozen: true };
    let processes = (0..processes)
        .map(|number| {
            if are_frozen {
                return apart(number);
            }
            let wrong = if rng.percent(2) { rng.signed(20) * YEAR } else { 0 };
            clock(rng, wrong)
        })
        .collect();
    (servers, processes)
}

/// Sets the clocks of a minority of servers wrong, by a second up to an hour. With tokens, these servers grant
/// nothing. Calls must succeed all the same.
fn mislead(rng: &mut Rng, config: &Config, servers: &mut [Clock]) {
    let first = rng.index(config.node_count);
    for index in first..first + config.node_count - config.quorum {
        let seconds = rng.pick(&[1, 2, 60, 4000]) * rng.pick(&[-1, -1, 1]);
        servers[index % config.node_count].wall += seconds * MICROS_PER_SECOND;
    }
}

fn draw_latency(rng: &mut Rng) -> Latency {
    let base_us = rng.pick(&[20, 100, 500, 3000]);
    let (slow_per_mille, slow_max_us) = rng.pick(&[(0, 0), (10, 20_000), (50, 80_000), (30, 500_000)]);
    Latency {
        base_us,
        jitter_us: rng.pick(&[0, base_us / 4, base_us * 2]),
        slow_per_mille,
        slow_max_us,
        event_loop_us: rng.pick(&[0, 50, 2000]),
    }
}

fn draw_ops(rng: &mut Rng, config: &Config, processes: usize, longest: u64, end: Time) -> Vec<Op> {
    let count = rng.between(2, 12);
    let crowd = rng.percent(30);
    let keys = rng.pick(&[1, 1, 1, 2, 3]);
    let looks = rng.percent(50);
    let mut ops: Vec<Op> = (0..count)
        .map(|_| {
            let at = rng.below(if crowd { 20 * MS } else { end * 3 / 4 });
            Op { releases_on_loss: looks, ..draw_op(rng, config, processes, longest, keys, at) }
        })
        .collect();
    ops.sort_by_key(|op| op.at);
    ops
}

fn draw_op(rng: &mut Rng, config: &Config, processes: usize, longest: u64, keys: u64, at: Time) -> Op {
    let ttl = if rng.percent(50) { longest } else { rng.between(10, longest) };
    let wait = rng.pick(&[0, 50, 1000, 5000, 5000, 20_000]);
    let (delay, delay_max) = rng.pick(&[(50, 1000), (5, 40), (2000, 4000)]);
    let retry = RetryPolicy::new(ms(wait), ms(delay), ms(delay_max));
    let single = 1 << rng.below(keys);
    let hold = match rng.below(10) {
        0 => 0,
        1..3 => rng.below(ttl * 3),
        3 => rng.below(ttl * 5),
        4..6 => rng.below(20),
        _ => rng.below(ttl.max(2) * 9 / 10),
    };
    let extend = rng.percent(20).then(|| {
        let later = if rng.percent(50) { rng.between(10, longest) } else { longest };
        (rng.below(hold.max(1)) * MS, ms(later.min(config.max_ttl.as_millis() as u64)))
    });
    let cancel = rng.percent(12).then(|| match rng.percent(50) {
        true => Cancel::After(rng.below(400) * MS),
        false => Cancel::AtStep(rng.below(24) as u32),
    });
    Op {
        at,
        process: rng.index(processes),
        keys: if rng.percent(12) { rng.between(1, (1 << keys) - 1) as u8 } else { single },
        ttl: ms(ttl),
        renew: rng.percent(60),
        retry: if rng.percent(8) { RetryPolicy::NO_WAIT } else { retry },
        hold_for: hold * MS + rng.below(MS),
        extend,
        cancel,
        releases_on_loss: false,
        mode: LockMode::Exclusive,
        is_kept: false,
    }
}
