//! Scenarios that compare a process which has lived through a change with one that starts afterwards.

use std::time::Duration;

use quorlock_core::{Config, LockMode, RetryPolicy};

use super::{acquire, delay_start, synchronize_clocks};
use crate::clock::{MS, SECOND, Time};
use crate::plan::{Comparison, Fault, FaultKind, Op, Permission, Plan};
use crate::rng::Rng;

const OLD: usize = 0;
const NEW: usize = 1;
/// A third process, which only holds keys.
const HOLDER: usize = 2;

/// When the fault ends, or the network changes for good.
const CHANGE_AT: Time = 3 * SECOND;
const COMPARE_FROM: Time = CHANGE_AT + 30 * SECOND;
const COMPARE_UNTIL: Time = COMPARE_FROM + SECOND;

/// The round trips become longer for good, up to a third of the node timeout. The calls are shared, so that none waits
/// for another, and there are more of them in flight than the first admission window holds.
pub(super) fn lengthen_round_trips(rng: &mut Rng, plan: &mut Plan, ops: &mut Vec<Op>, servers: [usize; 3]) {
    prepare_comparison(plan);
    plan.has_shared_locks = true;

    // A history with the default window has thousands of calls, so most have a smaller one, and a load to match.
    let window = if rng.percent(10) { plan.config.initial_window } else { 2 };
    plan.config.initial_window = window;

    let delay = rng.between(30, 80) * MS;
    for &server in &servers[..rng.between(2, 3) as usize] {
        plan.faults.push(Fault::at(CHANGE_AT, FaultKind::Lag { server, delay, duration: plan.heal_at }));
    }

    // The shorter ttl leaves a round only a fraction of the node timeout. It keeps off a documented limit: a busy process
    // adapts slowly if replies take about an eighth of the ttl.
    let ttl = Duration::from_nanos(rng.pick(&[10 * delay, 5 * SECOND]));
    let call = |process, at| Op { mode: LockMode::Shared, ttl, ..acquire(plan, process, at, 0) };
    let steady_calls = |process, from| {
        let interval = 2 * delay as usize / (3 * window);
        (from..COMPARE_UNTIL).step_by(interval).map(move |at| call(process, at))
    };

    *ops = vec![call(OLD, SECOND)];
    ops.extend(steady_calls(OLD, COMPARE_FROM - 4 * SECOND).chain(steady_calls(NEW, COMPARE_FROM)));
    ops.sort_by_key(|op| op.at);
}

/// The servers deny what waiters need, so that the old process has to poll, until an operator repairs the ACL of
/// all of them, or of all but one.
pub(super) fn repair_acl(rng: &mut Rng, plan: &mut Plan, ops: &mut Vec<Op>) {
    prepare_comparison(plan);
    let permission = rng.pick(&[Permission::Channels, Permission::Queues]);
    let forgotten_server = rng.percent(50).then(|| rng.index(3));
    for server in 0..3 {
        let duration = if forgotten_server == Some(server) { plan.heal_at } else { CHANGE_AT };
        plan.faults.push(Fault::at(0, FaultKind::Deny { server, permission, duration }));
    }
    plan.faults.push(delay_start(OLD, 100 * MS));

    // A waiter that polls finds the key free much later than one that is notified.
    let retry = RetryPolicy::new(Duration::from_secs(5), Duration::from_millis(200), Duration::from_secs(1));
    let wait_for_holder =
        |process, at| [acquire(plan, HOLDER, at, 10 * MS), Op { retry, ..acquire(plan, process, at + 5 * MS, 0) }];

    // A process that believes others to poll leaves a key free after each of its time slices.
    let use_own_key = |process, at| vec![Op { keys: 2u8 << process, ..acquire(plan, process, at, 2 * MS) }; 5];

    // Each request repeats a refused subscription, so a busy process keeps hearing from a server that still denies it.
    *ops = wait_for_holder(OLD, SECOND).into();
    if forgotten_server.is_some() {
        let busy_times = (CHANGE_AT..COMPARE_FROM).step_by(2 * SECOND as usize);
        ops.extend(busy_times.map(|at| Op { keys: 2, ..acquire(plan, OLD, at, 0) }));
    }

    // While a server still denies the queues, the old process is right to yield. The new one has only not found out
    // yet.
    if forgotten_server.is_some() || rng.percent(50) {
        for (index, at) in (COMPARE_FROM..COMPARE_UNTIL).step_by(250 * MS as usize).enumerate() {
            ops.extend(wait_for_holder([OLD, NEW][index % 2], at));
        }
    } else {
        ops.extend([OLD, NEW].into_iter().flat_map(|process| use_own_key(process, COMPARE_FROM)));
        plan.config.time_slice = Duration::from_millis(1);
    }
}

/// Gives the plan the default settings and healthy servers nearby, and lets the new process start late.
fn prepare_comparison(plan: &mut Plan) {
    plan.config = Config { max_ttl: Duration::from_secs(5), tracks_membership: true, ..Config::new(3) };
    plan.processes.resize(3, plan.servers[0].clone());
    synchronize_clocks(plan);

    plan.latency.disable_slow_messages();
    plan.latency.base_us = plan.latency.base_us.min(500);
    plan.latency.jitter_us = plan.latency.base_us / 4;
    plan.latency.event_loop_us = plan.latency.event_loop_us.min(50);
    plan.can_notify = true;

    plan.faults = vec![delay_start(NEW, COMPARE_FROM - 2 * SECOND)];
    plan.heal_at = COMPARE_UNTIL + 5 * SECOND;
    plan.comparison = Some(Comparison { old_process: OLD, new_process: NEW, from: COMPARE_FROM });
}
