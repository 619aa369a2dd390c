//! Scenarios with servers or holders that are overloaded.

use std::time::Duration;

use quorlock_core::{CallKind, Config, LockMode, Overtime, RetryPolicy};

use super::{acquire, allow_long_holds, draw_process};
use crate::clock::{MS, SECOND, Time};
use crate::plan::{Fault, FaultKind, Op, PLAIN_OVERTIME, Plan, Trigger};
use crate::rng::Rng;

/// Two locks are held for several ttls while a quorum of servers is slow. Each renewal is still acknowledged long
/// before the lock would expire, so no lock may be lost.
pub(super) fn delay_replies(rng: &mut Rng, plan: &mut Plan, ops: &mut Vec<Op>, servers: [usize; 3]) {
    plan.latency.disable_slow_messages();
    plan.forbids_lock_loss = true;
    plan.config.max_ttl = Duration::from_secs(6);
    plan.config.node_timeout = Duration::from_millis(100);
    plan.config.connect_timeout = Duration::from_secs(2);
    allow_long_holds(plan);

    let start = rng.below(SECOND) + MS;
    let duration = 15 * SECOND;
    plan.heal_at = start + SECOND + duration;
    *ops = (0..2)
        .map(|key| {
            let process = rng.index(plan.processes.len());
            Op { keys: 1 << key, renew: true, ..acquire(plan, process, start, duration) }
        })
        .collect();

    // The delay must exceed `Plan::longest_timeout`, which is 400 ms here.
    plan.faults = servers[..rng.between(2, 3) as usize]
        .iter()
        .map(|&server| {
            Fault::at(start + SECOND, FaultKind::Lag { server, delay: rng.between(410, 900) * MS, duration })
        })
        .collect();
}

/// Far more calls begin at once than the servers can answer within a round's timeout, perhaps after a trickle of calls
/// or an earlier burst on fast servers. The calls are shared, so that none waits for another, and all must be served.
pub(super) fn send_burst(rng: &mut Rng, plan: &mut Plan, ops: &mut Vec<Op>) {
    plan.config = Config { max_ttl: Duration::from_secs(5), tracks_membership: true, ..Config::new(3) };
    plan.latency.disable_slow_messages();
    plan.has_shared_locks = true;
    plan.failure_violates = Some("burst_is_served");

    // Each lock costs a server two requests. The calls get twice the time that this takes.
    let start = 4 * SECOND;
    let service_time = rng.between(MS, 8 * MS);
    let call_count = rng.between(400, 700);
    let wait = Duration::from_nanos(4 * call_count * service_time);
    plan.heal_at = start + wait.as_nanos() as Time + SECOND;
    plan.faults = (0..3)
        .map(|server| {
            let service_time = service_time * rng.between(80, 100) / 100;
            Fault::at(start, FaultKind::Throttle { server, service_time, duration: plan.heal_at })
        })
        .collect();

    let (retry, overtime) = rng.pick(&[
        (RetryPolicy::new(wait, Duration::from_millis(50), Duration::from_secs(1)), PLAIN_OVERTIME),
        (RetryPolicy::NO_WAIT, Some(Overtime::without_wait(CallKind::TryWithLock, wait))),
    ]);
    let process_count = 1 + rng.index(plan.processes.len().min(2));
    let earlier_span = rng.pick(&[MS, 2 * SECOND]);
    let mut call_at = |from, span| {
        let call = acquire(plan, rng.index(process_count), from + rng.below(span), 0);
        Op { mode: LockMode::Shared, retry, overtime, ..call }
    };

    *ops = (0..200).map(|_| call_at(2 * SECOND, earlier_span)).collect();
    ops.extend((0..call_count).map(|_| call_at(start + MS, MS)));
    ops.sort_by_key(|op| op.at);
}

/// A holder works for far longer than `maxHold`, or blocks its event loop for far longer than the stall limit.
pub(super) fn hang_holder(rng: &mut Rng, plan: &mut Plan, ops: &mut Vec<Op>) {
    allow_long_holds(plan);
    let limit = plan.config.max_ttl * rng.between(1, 4) as u32;
    let duration = 4 * limit.as_nanos() as Time;
    let start = rng.below(SECOND) + MS;
    let process = draw_process(rng, plan);

    if rng.percent(50) {
        plan.config.max_hold = limit;
    } else {
        plan.config.stall_limit = limit;
        let kind = FaultKind::Stall { process, duration };
        plan.faults.push(Fault { trigger: Trigger::Granted { process, nth: 1 }, kind });
    }

    *ops = vec![
        Op { renew: true, ..acquire(plan, process, start, duration) },
        acquire(plan, draw_process(rng, plan), start + rng.below(duration), MS),
    ];
    plan.heal_at = start + duration;
}
