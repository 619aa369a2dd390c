//! A scenario with overloaded servers, which reply to every request, but only after the node timeout.

use std::time::Duration;

use super::{acquire, allow_long_holds};
use crate::clock::{MS, SECOND};
use crate::plan::{Fault, FaultKind, Op, Plan};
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
    plan.faults = servers[..2]
        .iter()
        .map(|&server| {
            Fault::at(start + SECOND, FaultKind::Lag { server, delay: rng.between(410, 900) * MS, duration })
        })
        .collect();
}
