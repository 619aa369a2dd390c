//! Scenarios with heavy contention, which exercise the time slices, the remote queue and the intent lock.

use std::time::Duration;

use quorlock_core::{LockMode, RestartGuard, RetryPolicy};

use super::{acquire, allow_long_holds, draw_process, partition};
use crate::clock::{Clock, MS, SECOND, Time};
use crate::plan::faults::throttle;
use crate::plan::{Cancel, DataLoss, Fault, FaultKind, Op, PauseLength, Plan};
use crate::rng::Rng;

/// Each process has a long local queue for the same keys, and no faults occur. A process hands the lock over several
/// times in each time slice, and must then yield.
pub(crate) fn contend_with_handovers(rng: &mut Rng, plan: &mut Plan, ops: &mut Vec<Op>) {
    plan.faults.clear();
    plan.latency.disable_slow_messages();
    plan.is_contended = true;
    plan.config.max_ttl = Duration::from_secs(2);

    // With fencing, the nodes would reject a process more often if its clock were seconds behind.
    let wall = plan.servers[0].wall;
    plan.processes.iter_mut().for_each(|clock| clock.wall = wall);

    // The time slice is much longer than the time for which a process yields.
    let time_slice_ms = (rng.between(5, 10) * plan.latency.round_trip_ms()).max(30);
    plan.config.time_slice = Duration::from_millis(time_slice_ms);

    let start = rng.below(SECOND) + MS;
    let keys = rng.pick(&[0b1, 0b11, 0b111]);
    *ops = (0..150 * plan.processes.len())
        .map(|index| {
            let hold_for = rng.below(time_slice_ms / 4 * MS);
            Op { keys, ..acquire(plan, index % plan.processes.len(), start + rng.below(MS), hold_for) }
        })
        .collect();
    ops.sort_by_key(|op| op.at);
    plan.heal_at = start + 20 * SECOND;
}

/// Up to eight processes compete for the same keys through the remote queue. Faults may hit the waiters, or a server,
/// which may be the one that holds the queue, or the connections between them.
pub(super) fn contend_in_remote_queue(rng: &mut Rng, plan: &mut Plan, ops: &mut Vec<Op>, [server, ..]: [usize; 3]) {
    plan.latency.disable_slow_messages();
    plan.is_contended = true;
    plan.config.max_ttl = Duration::from_secs(2);
    // A process yields after each critical section.
    plan.config.time_slice = Duration::from_millis(1);

    // All clocks agree, because with fencing a wrong clock would cost extra rounds.
    let process_count = rng.between(3, 8) as usize;
    let clock = Clock { ppm: 0, wall: plan.servers[0].wall, is_frozen: false };
    plan.servers.fill(clock.clone());
    plan.processes = vec![clock; process_count];

    let start = rng.below(SECOND) + MS;
    *ops = (0..20 * process_count)
        .map(|index| {
            let spread_ms = rng.pick(&[1, 100]);
            let at = start + rng.below(spread_ms * MS);
            acquire(plan, index % process_count, at, rng.between(1, 5) * MS)
        })
        .collect();

    vary_keys_or_modes(rng, plan, ops);
    plan.faults = draw_queue_faults(rng, plan, ops, server, start);
    ops.sort_by_key(|op| op.at);
    plan.heal_at = start + 4 * SECOND;
}

/// In half of the plans, makes the calls use overlapping sets of keys, a semaphore, or shared locks.
fn vary_keys_or_modes(rng: &mut Rng, plan: &mut Plan, ops: &mut [Op]) {
    match rng.below(8) {
        0 => ops.iter_mut().for_each(|op| op.keys = [0b01, 0b10, 0b11][op.process % 3]),
        3 => ops.iter_mut().for_each(|op| op.keys = rng.between(0b001, 0b111) as u8),
        1 => {
            plan.has_semaphores = true;
            plan.config.fencing = false;
            let limit = rng.between(2, 3) as usize;
            ops.iter_mut().for_each(|op| op.mode = LockMode::Semaphore(limit));
        }
        2 => {
            plan.has_shared_locks = true;
            plan.config.fencing = false;
            for op in ops {
                op.mode = if rng.percent(50) { LockMode::Shared } else { LockMode::Exclusive };
            }
        }
        _ => {}
    }
}

/// Draws at most one kind of disturbance for the queue. One kind cancels calls in `ops` instead of returning faults.
fn draw_queue_faults(rng: &mut Rng, plan: &mut Plan, ops: &mut [Op], server: usize, start: Time) -> Vec<Fault> {
    let process_count = plan.processes.len();
    let victim_count = rng.between(1, process_count as u64 - 2) as usize;
    let choice = rng.below(9);
    let mut draw_time = || start + rng.below(200 * MS);

    match choice {
        0 => (0..victim_count)
            .map(|process| Fault::at(draw_time(), FaultKind::Pause { process, duration: PauseLength::For(SECOND / 2) }))
            .collect(),
        1 => (0..victim_count)
            .map(|process| Fault::at(draw_time(), FaultKind::Crash { process, duration: SECOND / 2 }))
            .collect(),
        2 => (0..3 * victim_count)
            .map(|index| {
                let process = index % process_count;
                let node = index % 3;
                Fault::at(draw_time(), FaultKind::ResetConnection { process, node, delivers_in_flight: true, delay: 0 })
            })
            .collect(),
        3 => {
            let at = draw_time();
            let data_loss =
                if plan.config.restart_guard == RestartGuard::Off { DataLoss::Nothing } else { DataLoss::Everything };
            let duration = rng.below(SECOND);
            let kind = rng.pick(&[
                FaultKind::Restart { server, duration, data_loss },
                FaultKind::FreezeServer { server, duration },
                FaultKind::OutOfMemory { server, duration },
            ]);
            vec![Fault::at(at, kind)]
        }
        4 => {
            ops.iter_mut().step_by(2).for_each(|op| op.cancel = Some(Cancel::AtStep(rng.between(1, 40) as u32)));
            Vec::new()
        }
        5 => {
            let stalls = (0..victim_count.min(2)).map(|process| {
                let at = start + rng.below(200 * MS);
                Fault::at(at, FaultKind::Stall { process, duration: rng.between(1, 3) * SECOND })
            });
            stalls.chain(throttle(process_count - 1, start)).collect()
        }
        6 | 7 => {
            plan.latency.jitter_us = 2 * plan.latency.base_us;
            let min_timeout = Duration::from_millis(2 * plan.latency.round_trip_ms());
            plan.config.node_timeout = plan.config.node_timeout.max(min_timeout);

            // Processes that poll have no order, so a distant one may well lose every time.
            plan.latency.distant_process =
                (plan.can_notify && rng.percent(70)).then(|| rng.pick(&[0, process_count - 1]));
            let victims = 0..rng.pick(&[1, victim_count]);
            victims.flat_map(|process| cut_off(process, rng.index(3), start + 4 * SECOND)).collect()
        }
        _ => Vec::new(),
    }
}

/// Returns the faults that keep a process from reaching a node from the beginning of the history until `end`. The
/// process may then choose another node for the queue than its rivals do.
fn cut_off(process: usize, node: usize, end: Time) -> [Fault; 2] {
    let reset = FaultKind::ResetConnection { process, node, delivers_in_flight: false, delay: 0 };
    [Fault::at(0, partition(process, node, end)), Fault::at(1, reset)]
}

/// Tries to starve an exclusive waiter.
///
/// Shared holders overlap so that the key is never free, and one of them holds it for longer than its ttl. An exclusive
/// waiter in any process must acquire the key soon after that long holder ends, and its intent lock must not cost
/// the long holder its lock.
pub(super) fn wait_behind_shared_holders(rng: &mut Rng, plan: &mut Plan, ops: &mut Vec<Op>) {
    plan.faults.clear();
    plan.latency.disable_slow_messages();
    plan.config.fencing = false;
    plan.config.max_ttl = Duration::from_secs(2);
    plan.has_shared_locks = true;
    plan.forbids_lock_loss = true;
    plan.failure_violates = Some("liveness");
    allow_long_holds(plan);

    // Short shared holders keep arriving until `tail` after the long holder has ended.
    let start = rng.below(SECOND) + MS;
    let long_hold = 5 * SECOND;
    let tail = 3 * SECOND;
    let interval = (20 + 4 * plan.latency.round_trip_ms()) * MS;
    let reader_count = 1 + rng.index(plan.processes.len());
    let mut acquire_shared = |at, hold_for| Op {
        mode: LockMode::Shared,
        renew: true,
        ..acquire(plan, rng.index(reader_count), at, hold_for)
    };
    *ops = (0..(long_hold + tail) / interval).map(|nth| acquire_shared(start + nth * interval, 3 * interval)).collect();
    ops.push(acquire_shared(start, long_hold));

    // The exclusive waiter's deadline comes before the last shared holder.
    let at = start + SECOND + rng.below(SECOND);
    let wait = Duration::from_nanos(start + long_hold + 2 * SECOND - at);
    let retry = RetryPolicy::new(wait, Duration::from_millis(50), Duration::from_millis(200));
    ops.push(Op { retry, ..acquire(plan, draw_process(rng, plan), at, MS) });

    ops.sort_by_key(|op| op.at);
    plan.heal_at = start + long_hold + 2 * tail;
}
