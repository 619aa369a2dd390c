//! Situations in which servers are overloaded: they answer every request, but later than `nodeTimeout`.

use std::time::Duration;

use super::op;
use crate::clock::{MS, SECOND};
use crate::plan::{Fault, FaultKind, Op, Plan, Trigger};
use crate::rng::Rng;

/// Locks are held for several ttls while a quorum of servers is slow. Each renewal is confirmed long before the lock would expire, so
/// no lock may be lost.
pub(crate) fn answer_late(rng: &mut Rng, plan: &mut Plan, ops: &mut Vec<Op>, servers: [usize; 3]) {
    plan.latency.disable_slow_messages();
    plan.forbids_lock_loss = true;
    plan.config.max_ttl = Duration::from_secs(6);
    plan.config.node_timeout = Duration::from_millis(100);
    plan.config.connect_timeout = Duration::from_secs(2);
    plan.config.max_hold = Duration::from_secs(600);
    plan.config.stall_limit = Duration::from_secs(60);

    let begin = rng.below(SECOND) + MS;
    let duration = 15 * SECOND;
    plan.heal_at = begin + SECOND + duration;
    let holder =
        |key: u8| Op { keys: 1 << key, renew: true, ..op(plan, rng.index(plan.processes.len()), begin, duration) };
    *ops = (0..2).map(holder).collect();

    // Some processes wait four times as long as the plan's `node_timeout`.
    let lag = |server: &usize| {
        let kind = FaultKind::Lag { server: *server, delay: rng.between(410, 900) * MS, duration };
        Fault { trigger: Trigger::At(begin + SECOND), kind }
    };
    plan.faults = servers[..2].iter().map(lag).collect();
}
