//! Scenarios for the two opposite duties of a call for several keys: not to hold up free keys, and not to starve.
//!
//! No faults occur, and each call has a wait that is only long enough if the engine meets that duty.

use std::time::Duration;

use quorlock_core::RetryPolicy;

use super::{acquire, allow_long_holds, synchronize_clocks};
use crate::clock::{MS, SECOND, Time};
use crate::plan::{Op, Plan};
use crate::rng::Rng;

const BOOK: u8 = 0b001;
const PEN: u8 = 0b010;
const INK: u8 = 0b100;

/// The book is held for long, by the process with the carts or by another. Carts for the book and the pen keep
/// arriving, and so do calls that need only the pen, the ink or both. Those must not wait for the book.
pub(super) fn block_one_key(rng: &mut Rng, plan: &mut Plan, ops: &mut Vec<Op>) {
    let start = prepare(rng, plan, "free_keys_stay_usable");
    let long_hold = 6 * SECOND;
    *ops = vec![Op { keys: BOOK, renew: true, ..acquire(plan, rng.index(2), start, long_hold) }];

    let interval = (100 + 10 * plan.latency.round_trip_ms()) * MS;
    for nth in 0..(long_hold - 3 * SECOND) / interval {
        let call = acquire(plan, 0, start + SECOND + nth * interval + rng.below(interval), rng.below(20 * MS));
        let keys = rng.pick(&[BOOK | PEN, PEN, INK, PEN | INK]);
        let wait = if keys & BOOK == 0 { SECOND } else { 30 * SECOND };
        ops.push(Op { keys, retry: wait_for(wait), ..call });
    }

    plan.heal_at = start + long_hold + 5 * SECOND;
}

/// The book and the pen each have a queue of calls that outlasts the wait of a cart for both. Their holders take turns
/// at different moments, so the two keys are never free together unless the cart makes one of them wait.
pub(super) fn keep_single_keys_busy(rng: &mut Rng, plan: &mut Plan, ops: &mut Vec<Op>) {
    let start = prepare(rng, plan, "several_keys_get_turn");
    let hold_for = rng.between(50, 1200) * MS + 4 * plan.latency.round_trip_ms() * MS;
    let call_count = 20;

    // Calls that poll have no order, so only a process with notifications competes with another.
    let book_process = if plan.can_notify { rng.index(2) } else { 0 };
    ops.clear();
    for (keys, process, first_at) in [(BOOK, book_process, start), (PEN, 0, start + hold_for / 2)] {
        for nth in 0..call_count {
            // Each call but the first arrives while the one before it holds the key.
            let at = first_at + (nth * hold_for).saturating_sub(hold_for * 3 / 4);
            ops.push(Op { keys, renew: true, ..acquire(plan, process, at, hold_for) });
        }
    }

    let cart = acquire(plan, 0, start + hold_for + rng.below(hold_for), MS);
    ops.push(Op { keys: BOOK | PEN, retry: wait_for(10 * hold_for), ..cart });

    ops.sort_by_key(|op| op.at);
    plan.heal_at = start + 2 * call_count * hold_for + 5 * SECOND;
}

/// Removes all disturbances, makes a failed call a violation of `invariant`, and returns when the calls begin.
fn prepare(rng: &mut Rng, plan: &mut Plan, invariant: &'static str) -> Time {
    plan.faults.clear();
    plan.latency.disable_slow_messages();
    plan.config.max_ttl = Duration::from_secs(2);
    // The waits are counted in holders, so another process must not serve many of them in one turn.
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
