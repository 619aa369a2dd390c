//! Scenarios in which many calls of one process arrive together, so that most of them only wait for the others.

use std::time::Duration;

use quorlock_core::{CallKind, Config, LockMode, Overtime, RetryPolicy};

use super::{acquire, partition, restart};
use crate::clock::{MS, SECOND};
use crate::plan::{Cancel, Fault, FaultKind, Op, PLAIN_OVERTIME, Plan};
use crate::rng::Rng;

/// Up to twelve calls of any kind want the same keys, which nobody holds. The servers are healthy, or too many of them
/// have failed, either a moment ago or long enough for the process to know.
pub(super) fn arrive_together(rng: &mut Rng, plan: &mut Plan, ops: &mut Vec<Op>, servers: [usize; 3]) {
    plan.latency.disable_slow_messages();
    plan.config = Config { max_ttl: Duration::from_secs(5), tracks_membership: true, ..Config::new(3) };
    plan.has_semaphores = true;
    plan.has_shared_locks = true;
    plan.heal_at = 6 * SECOND;

    let start = 3 * SECOND;
    let failed_at = start - rng.pick(&[2 * plan.latency.round_trip_ms() * MS, SECOND]);
    let duration = plan.heal_at - failed_at;
    let draw_fault = |rng: &mut Rng, server| match rng.below(4) {
        0 => Fault::at(failed_at, FaultKind::FreezeServer { server, duration }),
        1 => Fault::at(failed_at, FaultKind::OutOfMemory { server, duration }),
        2 => Fault::at(failed_at, partition(0, server, duration)),
        _ => restart(failed_at, server, duration),
    };
    plan.faults = servers[..rng.pick(&[0, 0, 2, 2, 3])].iter().map(|server| draw_fault(rng, *server)).collect();

    let mode = rng.pick(&[LockMode::Exclusive, LockMode::Shared, LockMode::Semaphore(2)]);
    let key_masks: &[u8] = if mode == LockMode::Exclusive && rng.percent(50) { &[1, 2, 3] } else { &[1] };
    // The shorter ttl makes rounds time out before their nodes count as down.
    let ttl = Duration::from_millis(rng.pick(&[200, 5000]));
    let span = rng.pick(&[1, 100 * MS]);

    let draw_call = |rng: &mut Rng| {
        let wait = Duration::from_millis(rng.pick(&[0, 0, 5, 30, 100, 1000]));
        let try_with_lock = Some(Overtime::without_wait(CallKind::TryWithLock, Duration::from_millis(500)));
        Op {
            keys: rng.pick(key_masks),
            mode,
            ttl,
            retry: RetryPolicy::new(wait, Duration::from_millis(50), Duration::from_millis(200)),
            overtime: if rng.percent(20) { try_with_lock } else { PLAIN_OVERTIME },
            cancel: rng.percent(10).then(|| Cancel::After(rng.below(50 * MS))),
            ..acquire(plan, 0, start + rng.below(span), 20 * MS)
        }
    };
    *ops = (0..rng.between(2, 12)).map(|_| draw_call(rng)).collect();
    ops.sort_by_key(|op| op.at);
}
