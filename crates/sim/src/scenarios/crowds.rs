//! Scenarios in which many calls of one process arrive together, so that most of them only wait for the others.

use std::time::Duration;

use quorlock_core::{CallKind, Config, LockMode, Overtime, RetryPolicy};

use super::verdicts::use_zones;
use super::young_servers::acquire_for;
use super::{acquire, partition, restart, synchronize_clocks, use_long_quarantine};
use crate::clock::{MS, SECOND, Time};
use crate::plan::{Cancel, Crowd, Fault, FaultKind, Op, PLAIN_OVERTIME, Plan};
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

/// Several calls arrive in each round trip, and each is cancelled at the same age. A holder of another process makes
/// them queue up once, and from then on the oldest call is always about to be cancelled.
pub(super) fn cancel_at_same_age(rng: &mut Rng, plan: &mut Plan, ops: &mut Vec<Op>) {
    let process_count = rng.pick(&[1, 1, 2]);
    use_healthy_zones(rng, plan, process_count + 1);

    let round_trip = plan.latency.round_trip_ms() * MS;
    let (age, held_for, length) = (6 * round_trip, 10 * round_trip, 110 * round_trip);
    plan.crowd = Some(Crowd::Impatient { from: SECOND + held_for, round_trip });
    plan.heal_at = 2 * SECOND + length;

    let (exclusive, shared, permit) = (LockMode::Exclusive, LockMode::Shared, LockMode::Semaphore(2));
    let modes = rng.pick(&[[exclusive; 2], [exclusive; 2], [shared; 2], [permit; 2], [exclusive, shared]]);
    // The package refuses shared locks beside fencing.
    plan.config.fencing &= !modes.contains(&shared);
    let ttls = if modes[0] == modes[1] && rng.percent(30) { [4, 5] } else { [5; 2] };
    let keys = if modes == [exclusive; 2] && rng.percent(40) { 0b11 } else { 1 };

    let holder = Op {
        keys,
        mode: if modes[0] == shared { exclusive } else { modes[0] },
        ..acquire_for(plan, process_count, SECOND - 50 * MS, 5 * SECOND, held_for + 50 * MS)
    };
    *ops = vec![holder; modes[0].permit_count()];

    for process in 0..process_count {
        for at in (SECOND..SECOND + length).step_by(round_trip as usize / 5) {
            let call = acquire_for(plan, process, at, rng.pick(&ttls) * SECOND, MS);
            ops.push(Op { keys, mode: rng.pick(&modes), renew: true, cancel: Some(Cancel::After(age)), ..call });
        }
    }
}

/// The waiters have to poll, and each is cancelled at the same age. A holder of another process keeps the key for long
/// enough for a backoff to outgrow that age.
pub(super) fn cancel_polling_calls(rng: &mut Rng, plan: &mut Plan, ops: &mut Vec<Op>) {
    use_healthy_zones(rng, plan, 2);
    plan.can_notify = false;

    let (interval, held_for) = (200 * MS, rng.between(3 * SECOND, 4 * SECOND));
    let free_at = SECOND + held_for + 100 * MS;
    plan.crowd = Some(Crowd::Polling { from: free_at });
    plan.heal_at = free_at + 3 * SECOND;

    *ops = vec![acquire_for(plan, 1, SECOND - 50 * MS, 5 * SECOND, held_for)];
    for at in (SECOND..free_at + 2 * SECOND).step_by(interval as usize) {
        let call = acquire_for(plan, 0, at, 5 * SECOND, MS);
        ops.push(Op { retry: default_retry(25 * SECOND), cancel: Some(Cancel::After(2 * interval)), ..call });
    }
}

/// Waves of calls with a short wait use up to three eighths of a semaphore. Some of them choose a permit that is taken, and
/// their process waits for a remote queue to name another.
pub(super) fn use_half_of_semaphore(rng: &mut Rng, plan: &mut Plan, ops: &mut Vec<Op>) {
    use_healthy_zones(rng, plan, 3);
    plan.crowd = Some(Crowd::HalfEmpty);
    plan.heal_at = 5 * SECOND;

    let round_trip = plan.latency.round_trip_ms() * MS;
    let draw_call = |index: u64| {
        let at = SECOND + index / 12 * 10 * round_trip + rng.below(2 * round_trip);
        let retry = default_retry(rng.between(round_trip, 3 * round_trip));
        let call = acquire_for(plan, rng.index(3), at, 5 * SECOND, 10 * round_trip);
        Op { mode: LockMode::Semaphore(64), retry, ..call }
    };
    *ops = (0..48).map(draw_call).collect();
}

/// Calls disagree about a key's limit, as while it changes, and many of them give up. Its first holders last for so long
/// that the waiters rarely check their queue, so nothing hides a wake-up that is lost.
pub(super) fn mix_limits(rng: &mut Rng, plan: &mut Plan, ops: &mut Vec<Op>) {
    use_healthy_zones(rng, plan, 3);
    plan.latency.between_zones_us = [0; 3];
    plan.is_contended = true;
    plan.heal_at = 6 * SECOND;

    let draw_mode = |rng: &mut Rng| LockMode::from_limit(rng.pick(&[1, 2, 2, 4]));
    let (mode, lead) = (draw_mode(rng), 1200 * MS);
    let draw_holder = |_| Op { mode, ..acquire_for(plan, rng.index(3), SECOND, 8 * SECOND, lead) };
    *ops = (0..mode.permit_count()).map(draw_holder).collect();

    for _ in 0..18 {
        let at = SECOND + rng.below(lead + 150 * MS);
        let call = acquire_for(plan, rng.pick(&[0, 0, 1, 2]), at, 8 * SECOND, rng.pick(&[0, 5, 20, 60]) * MS);
        let retry = default_retry(rng.pick(&[15_000, 15_000, 15_000, 15_000, 15_000, 30, 0]) * MS);
        let cancel = rng.percent(50).then(|| Cancel::After(rng.pick(&[1, 3, 10, 30, 80, 200]) * MS));
        ops.push(Op { mode: draw_mode(rng), retry, cancel, ..call });
    }
}

fn default_retry(wait: Time) -> RetryPolicy {
    RetryPolicy::new(Duration::from_nanos(wait), Duration::from_millis(50), Duration::from_secs(1))
}

/// Each process has many times more calls than a semaphore has permits, and each call outlasts a time slice.
pub(super) fn work_off_backlog(rng: &mut Rng, plan: &mut Plan, ops: &mut Vec<Op>) {
    let process_count = rng.pick(&[2, 3, 4]);
    use_healthy_zones(rng, plan, process_count);
    plan.crowd = Some(Crowd::Backlog);
    plan.heal_at = 5 * SECOND;

    let mode = LockMode::Semaphore(rng.pick(&[8, 16]));
    let is_held_for_ttl = rng.percent(30);
    let ttl = if is_held_for_ttl { 200 * MS } else { 5 * SECOND };

    let draw_call = |index| {
        let hold_for = if is_held_for_ttl { MS } else { rng.between(60 * MS, 100 * MS) };
        Op { mode, is_held_for_ttl, ..acquire_for(plan, index % process_count, SECOND, ttl, hold_for) }
    };
    *ops = (0..8 * mode.permit_count()).map(draw_call).collect();
}

fn use_healthy_zones(rng: &mut Rng, plan: &mut Plan, process_count: usize) {
    use_long_quarantine(plan);
    synchronize_clocks(plan);
    use_zones(rng, plan, process_count);
    plan.config.time_slice = Config::new(3).time_slice;
    plan.can_notify = true;
    plan.has_semaphores = true;
    plan.has_shared_locks = true;
}
