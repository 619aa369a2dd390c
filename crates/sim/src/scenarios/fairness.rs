//! Situations in which all nodes work, and processes take turns with the same keys.

use std::time::Duration;

use quorlock_core::{LockMode, RestartGuard, RetryPolicy};

use super::op;
use crate::clock::{Clock, MS, SECOND};
use crate::plan::faults::slow_down;
use crate::plan::{Cancel, DataLoss, Fault, FaultKind, Op, PauseLength, Plan, Trigger};
use crate::rng::Rng;

/// Calls of all processes wait for the same keys all the time. The clocks of the processes agree. With tokens, the
/// nodes would refuse a process more often if its clock were seconds behind.
pub(crate) fn share_keys(rng: &mut Rng, plan: &mut Plan, ops: &mut Vec<Op>) {
    plan.faults.clear();
    plan.latency.disable_slow_messages();
    plan.is_contended = true;
    let wall = plan.servers[0].wall;
    plan.processes.iter_mut().for_each(|clock| clock.wall = wall);
    let round_trip = plan.latency.round_trip_ms();
    plan.config.max_ttl = Duration::from_secs(2);
    // Far longer than the time that a process leaves to others.
    let limit = (rng.between(5, 10) * round_trip).max(30);
    plan.config.time_slice = Duration::from_millis(limit);
    let (begin, keys) = (rng.below(SECOND) + MS, rng.pick(&[0b1, 0b11, 0b111]));
    *ops = (0..150 * plan.processes.len())
        .map(|number| {
            let hold = rng.below(limit / 4 * MS);
            Op { keys, ..op(plan, number % plan.processes.len(), begin + rng.below(MS), hold) }
        })
        .collect();
    ops.sort_by_key(|op| op.at);
    plan.heal_at = begin + 20 * SECOND;
}

/// Many processes want the same keys all the time. Something may happen to those that wait, or to a server, which may be the one with the
/// queue.
pub(crate) fn queue_up(rng: &mut Rng, plan: &mut Plan, ops: &mut Vec<Op>, [server, ..]: [usize; 3]) {
    plan.faults.clear();
    plan.latency.disable_slow_messages();
    plan.is_contended = true;
    plan.config.max_ttl = Duration::from_secs(2);
    // Each process has the keys for one section at a time.
    plan.config.time_slice = Duration::from_millis(1);
    let count = rng.between(3, 8) as usize;
    // With tokens, a wrong clock would cost more rounds.
    let clock = Clock { ppm: 0, wall: plan.servers[0].wall, is_frozen: false };
    plan.servers.fill(clock.clone());
    plan.processes = vec![clock; count];
    let begin = rng.below(SECOND) + MS;
    *ops = (0..20 * count)
        .map(|number| {
            let most = rng.pick(&[1, 100]);
            let at = begin + rng.below(most * MS);
            op(plan, number % count, at, rng.between(1, 5) * MS)
        })
        .collect();
    let kind = rng.below(6);
    match kind {
        0 => ops.iter_mut().for_each(|op| op.keys = [1, 2, 3][op.process % 3]),
        1 => {
            (plan.has_semaphores, plan.config.fencing) = (true, false);
            let limit = rng.between(2, 3) as usize;
            ops.iter_mut().for_each(|op| op.mode = LockMode::Semaphore(limit));
        }
        2 => {
            (plan.has_shared_locks, plan.config.fencing) = (true, false);
            ops.iter_mut()
                .for_each(|op| op.mode = if rng.percent(50) { LockMode::Shared } else { LockMode::Exclusive });
        }
        _ => {}
    }
    let hit = rng.between(1, count as u64 - 2) as usize;
    let trouble = rng.below(7);
    let mut at = || Trigger::At(begin + rng.below(200 * MS));
    plan.faults = match trouble {
        0 => (0..hit)
            .map(|process| Fault {
                trigger: at(),
                kind: FaultKind::Pause { process, duration: PauseLength::For(SECOND / 2) },
            })
            .collect(),
        1 => (0..hit)
            .map(|process| Fault { trigger: at(), kind: FaultKind::Crash { process, duration: SECOND / 2 } })
            .collect(),
        2 => (0..3 * hit)
            .map(|number| {
                let (process, node) = (number % count, number % 3);
                Fault {
                    trigger: at(),
                    kind: FaultKind::ResetConnection { process, node, delivers_in_flight: true, delay: 0 },
                }
            })
            .collect(),
        3 => {
            let trigger = at();
            let data_loss =
                if plan.config.restart_guard == RestartGuard::Off { DataLoss::Nothing } else { DataLoss::Everything };
            let duration = rng.below(SECOND);
            let kind = rng.pick(&[
                FaultKind::Restart { server, duration, data_loss },
                FaultKind::FreezeServer { server, duration },
                FaultKind::OutOfMemory { server, duration },
            ]);
            vec![Fault { trigger, kind }]
        }
        4 => {
            ops.iter_mut().step_by(2).for_each(|op| op.cancel = Some(Cancel::AtStep(rng.between(1, 40) as u32)));
            Vec::new()
        }
        5 => {
            let stall = |process, at, duration| Fault {
                trigger: Trigger::At(at),
                kind: FaultKind::Stall { process, duration },
            };
            let blocked =
                (0..hit.min(2)).map(|process| stall(process, begin + rng.below(200 * MS), rng.between(1, 3) * SECOND));
            blocked.chain(slow_down(count - 1, begin)).collect()
        }
        _ => Vec::new(),
    };
    ops.sort_by_key(|op| op.at);
    plan.heal_at = begin + 4 * SECOND;
}

/// Calls share a key without a pause, and one of them holds it for longer than its ttl. Another process wants the key alone. It must
/// get it soon after the longest holder has ended, and that one must not lose it.
pub(crate) fn close_gate(rng: &mut Rng, plan: &mut Plan, ops: &mut Vec<Op>) {
    plan.faults.clear();
    plan.latency.disable_slow_messages();
    plan.config.fencing = false;
    plan.config.max_ttl = Duration::from_secs(2);
    (plan.config.max_hold, plan.config.stall_limit) = (Duration::from_secs(600), Duration::from_secs(60));
    (plan.has_shared_locks, plan.forbids_lock_loss) = (true, true);
    let (begin, long, after) = (rng.below(SECOND) + MS, 5 * SECOND, 3 * SECOND);
    let step = (20 + 4 * plan.latency.round_trip_ms()) * MS;
    let shared = |at, hold| Op { mode: LockMode::Shared, renew: true, ..op(plan, 0, at, hold) };
    let mut all: Vec<Op> = (0..(long + after) / step).map(|number| shared(begin + number * step, 3 * step)).collect();
    all.push(shared(begin, long));
    let at = begin + SECOND + rng.below(SECOND);
    let wait = Duration::from_nanos(begin + long + 2 * SECOND - at);
    let retry = RetryPolicy::new(wait, Duration::from_millis(50), Duration::from_millis(200));
    all.push(Op { retry, ..op(plan, 1, at, MS) });
    all.sort_by_key(|op| op.at);
    (*ops, plan.heal_at) = (all, begin + long + 2 * after);
}
