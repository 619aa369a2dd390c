//! Scenarios for the opposite duties of a call for several keys: not to hold up free keys or waiting writers, and not
//! to starve.
//!
//! At most one server is down, and each call has a wait that is only long enough if the engine meets that duty.

use std::time::Duration;

use quorlock_core::{LockMode, RetryPolicy};

use super::{acquire, allow_long_holds, draw_process, synchronize_clocks};
use crate::clock::{MS, SECOND, Time};
use crate::plan::{DataLoss, Fault, FaultKind, Op, Plan};
use crate::rng::Rng;
use crate::world::call::KEYS;

/// One of three keys, the book, is held for long. Carts for the book and the pen keep arriving in any process, and so
/// do calls that need only the pen, the ink or both. Those must not wait for the book.
pub(super) fn block_one_key(rng: &mut Rng, plan: &mut Plan, ops: &mut Vec<Op>) {
    let start = prepare(rng, plan, "free_keys_stay_usable");
    let mut keys = [0b001, 0b010, 0b100];
    rng.shuffle(&mut keys);
    let [book, pen, ink] = keys;

    let long_hold = 6 * SECOND;
    *ops = vec![Op { keys: book, renew: true, ..acquire(plan, draw_process(rng, plan), start, long_hold) }];

    let interval = (100 + 10 * plan.latency.round_trip_ms()) * MS;
    for nth in 0..(long_hold - 3 * SECOND) / interval {
        let at = start + SECOND + nth * interval + rng.below(interval);
        let call = acquire(plan, draw_rival(rng, plan), at, rng.below(20 * MS));
        let keys = rng.pick(&[book | pen, pen, ink, pen | ink]);
        let wait = if keys & book == 0 { 2 * SECOND } else { 30 * SECOND };
        ops.push(Op { keys, retry: wait_for(wait), ..call });
    }

    plan.heal_at = start + long_hold + 5 * SECOND;
}

/// Each of two to five keys has a queue of calls that outlasts the wait of a cart for all of them. Their holders
/// change at different moments, so the keys are never free together unless the cart makes some of them wait. A second
/// cart may want some of the same keys.
pub(super) fn keep_single_keys_busy(rng: &mut Rng, plan: &mut Plan, ops: &mut Vec<Op>) {
    let start = prepare(rng, plan, "several_keys_are_served");
    let key_count = rng.between(2, KEYS.len() as u64);
    let hold_for = rng.between(100, 1200) * MS + 4 * plan.latency.round_trip_ms() * MS;
    let call_count = 40;

    ops.clear();
    for key in 0..key_count {
        let buyers = [draw_rival(rng, plan), draw_rival(rng, plan)];
        let first_at = start + hold_for * key / key_count;
        for nth in 0..call_count {
            // Each call but the first arrives while the one before it holds the key.
            let at = first_at + (nth * hold_for).saturating_sub(hold_for * 3 / 4);
            let call = acquire(plan, buyers[nth as usize % 2], at, hold_for);
            ops.push(Op { keys: 1 << key, renew: true, ..call });
        }
    }

    let all_keys = (1 << key_count) - 1;
    for keys in [all_keys, rng.between(1, all_keys)].into_iter().take(rng.between(1, 2) as usize) {
        let cart = acquire(plan, draw_rival(rng, plan), start + hold_for + rng.below(hold_for), MS);
        ops.push(Op { keys: keys as u8, retry: wait_for(20 * hold_for), ..cart });
    }

    ops.sort_by_key(|op| op.at);
    plan.heal_at = start + 2 * call_count * hold_for + 5 * SECOND;
    maybe_stop_one_server(rng, plan, start);
}

/// Shared carts for two or three of the five keys keep arriving in any process, and overlap, so that no key is ever
/// free. Meanwhile, writers arrive for single keys, and each must get its key within the time of a few carts.
pub(super) fn write_among_shared_carts(rng: &mut Rng, plan: &mut Plan, ops: &mut Vec<Op>) {
    let start = prepare(rng, plan, "writers_are_served");
    allow_shared_locks(plan);
    let hold_for = rng.between(100, 400) * MS + 4 * plan.latency.round_trip_ms() * MS;
    let duration = 20 * hold_for;

    ops.clear();
    for _ in 0..160 {
        let cart = acquire(plan, draw_rival(rng, plan), start + rng.below(duration), hold_for);
        ops.push(Op { keys: draw_cart(rng), mode: LockMode::Shared, renew: true, ..cart });
    }
    for nth in 1..=8 {
        let writer = acquire(plan, draw_rival(rng, plan), start + nth * hold_for, MS);
        ops.push(Op { keys: 1 << rng.index(KEYS.len()), retry: wait_for(8 * hold_for), ..writer });
    }

    ops.sort_by_key(|op| op.at);
    plan.heal_at = start + 2 * duration + 5 * SECOND;
    maybe_stop_one_server(rng, plan, start);
}

/// Each key of a shared cart has readers and writers that take turns for longer than the cart waits, so that one of its
/// keys nearly always has an intent lock. The cart must get its keys all the same.
pub(super) fn share_carts_among_writers(rng: &mut Rng, plan: &mut Plan, ops: &mut Vec<Op>) {
    let start = prepare(rng, plan, "several_keys_are_served");
    allow_shared_locks(plan);
    let hold_for = rng.between(100, 400) * MS + 4 * plan.latency.round_trip_ms() * MS;
    let keys = draw_cart(rng);
    let turn_count = 15;

    ops.clear();
    for key in (0..KEYS.len()).map(|index| 1 << index).filter(|key| keys & key != 0) {
        let [reader, writer] = [draw_rival(rng, plan), draw_rival(rng, plan)];
        let first_at = start + rng.below(hold_for);
        for nth in 0..turn_count {
            // Each writer arrives just after a reader has got the key.
            let at = first_at + nth * hold_for;
            ops.push(Op { keys: key, mode: LockMode::Shared, renew: true, ..acquire(plan, reader, at, hold_for) });
            ops.push(Op { keys: key, ..acquire(plan, writer, at + hold_for / 10, MS) });
        }
    }

    let cart = acquire(plan, draw_rival(rng, plan), start + 2 * hold_for + rng.below(hold_for), MS);
    ops.push(Op { keys, mode: LockMode::Shared, retry: wait_for(8 * hold_for), ..cart });

    ops.sort_by_key(|op| op.at);
    plan.heal_at = start + 2 * turn_count * hold_for + 5 * SECOND;
    maybe_stop_one_server(rng, plan, start);
}

/// Returns the mask of two or three keys.
fn draw_cart(rng: &mut Rng) -> u8 {
    let mut indexes: Vec<usize> = (0..KEYS.len()).collect();
    rng.shuffle(&mut indexes);
    indexes.iter().take(rng.between(2, 3) as usize).map(|index| 1 << index).sum()
}

fn allow_shared_locks(plan: &mut Plan) {
    plan.has_shared_locks = true;
    plan.config.fencing = false;
}

/// In some plans, a server is down from before `start` until the end. Without a spare server, the first refusal defeats
/// a round.
fn maybe_stop_one_server(rng: &mut Rng, plan: &mut Plan, start: Time) {
    if plan.config.node_count > plan.config.quorum && plan.servers.len() == plan.config.node_count && rng.percent(40) {
        let (server, at) = (rng.index(plan.servers.len()), start - 3 * SECOND);
        let outage = FaultKind::Restart { server, duration: plan.heal_at - at, data_loss: DataLoss::Nothing };
        plan.faults.push(Fault::at(at, outage));
    }
}

/// Calls that poll have no order, so only processes with notifications compete with each other.
fn draw_rival(rng: &mut Rng, plan: &Plan) -> usize {
    if plan.can_notify { draw_process(rng, plan) } else { 0 }
}

/// Removes all disturbances, makes a failed call a violation of `invariant`, and returns when the calls begin.
fn prepare(rng: &mut Rng, plan: &mut Plan, invariant: &'static str) -> Time {
    plan.faults.clear();
    plan.latency.disable_slow_messages();
    plan.config.max_ttl = Duration::from_secs(2);
    // The waits are counted in holders, so another process must not serve many of them in one time slice.
    plan.config.time_slice = Duration::from_millis(50);
    plan.failure_violates = Some(invariant);
    allow_long_holds(plan);
    synchronize_clocks(plan);

    // By then, all processes are connected and the restart guard lets the servers vote.
    15 * SECOND + rng.below(SECOND)
}

fn wait_for(wait: Time) -> RetryPolicy {
    RetryPolicy::new(Duration::from_nanos(wait), Duration::from_millis(50), Duration::from_millis(200))
}
