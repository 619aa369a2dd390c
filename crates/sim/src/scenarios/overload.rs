//! Scenarios with servers or holders that are overloaded.

use std::time::Duration;

use super::{acquire, allow_long_holds, draw_process};
use crate::clock::{MS, SECOND, Time};
use crate::plan::{Fault, FaultKind, Op, Plan, Trigger};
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
