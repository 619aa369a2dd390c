//! Makes some calls of a random plan transfer their locks, and draws what becomes of the tickets.

use std::time::Duration;

use super::generate::draw_op;
use super::{Op, Plan, Transfer, Trigger};
use crate::clock::{MS, Time};
use crate::rng::Rng;

/// More than any `maxTtl` of a random plan. Two such tickets in a row still end well within the wait of a final probe.
const LONG_TICKET_TTL_MS: u64 = 6000;

/// Adds transfers to some plans. It has a random stream of its own, so the other plans do not depend on it.
pub(crate) fn add_transfers(plan: &mut Plan) {
    let rng = &mut Rng::new(plan.seed, 4);
    if plan.is_scenario || !rng.percent(30) {
        return;
    }

    for index in 0..plan.ops.len() {
        let op = &plan.ops[index];
        if op.keys.count_ones() == 1 && op.mode.is_exclusive() && !op.is_held_for_ttl && rng.percent(60) {
            plan.ops[index].transfer = Some(draw_transfer(rng, plan, op, true));
        }
    }

    for fault in &mut plan.faults {
        let nth = rng.between(1, 3) as u32;
        fault.trigger =
            rng.pick(&[fault.trigger, fault.trigger, Trigger::TransferBegun { nth }, Trigger::TicketPresented { nth }]);
    }
}

fn draw_transfer(rng: &mut Rng, plan: &Plan, sender: &Op, may_repeat: bool) -> Transfer {
    let max_ttl_ms = plan.config.max_ttl.as_millis() as u64;
    let short_ttl_ms = rng.between(10, max_ttl_ms);
    let ttl_ms = rng.pick(&[short_ttl_ms, 3 * max_ttl_ms, LONG_TICKET_TTL_MS]);

    let first_delay = draw_delivery_delay(rng, ttl_ms * MS);
    let receivers = (0..rng.pick(&[0, 1, 1, 1, 1, 2, 2, 3]))
        .map(|_| {
            // The copies of a ticket often arrive at the same time, and split the vote.
            let delay = if rng.percent(50) { first_delay } else { draw_delivery_delay(rng, ttl_ms * MS) };
            let op = draw_op(rng, &plan.config, plan.processes.len(), max_ttl_ms, 1, delay);
            Op {
                keys: sender.keys,
                hold_for: op.hold_for.min(2 * max_ttl_ms * MS),
                releases_on_loss: sender.releases_on_loss,
                transfer: (may_repeat && rng.percent(30)).then(|| draw_transfer(rng, plan, sender, false)),
                ..op
            }
        })
        .collect();

    Transfer { ticket_ttl: Duration::from_millis(ttl_ms), receivers }
}

/// Draws when a ticket arrives: at once, soon, some time during its life, just as it expires, or too late.
fn draw_delivery_delay(rng: &mut Rng, ticket_ttl: Time) -> Time {
    match rng.below(10) {
        0..2 => 0,
        2..5 => rng.below(20 * MS),
        5..8 => rng.below(ticket_ttl),
        8 => ticket_ttl - rng.below(10 * MS),
        _ => ticket_ttl + rng.below(500 * MS),
    }
}
