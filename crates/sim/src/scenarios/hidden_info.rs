//! Scenarios in which a server restarts, and a rival knows its `run_id` on only one side of the reconnect.

use super::{acquire, delay_start, disconnect_before, partition, pause, restart, use_long_quarantine, use_one_server};
use crate::clock::{MS, SECOND, Time};
use crate::plan::{Fault, FaultKind, Op, Permission, Plan};
use crate::rng::Rng;

const HOLDER: usize = 0;
const RIVAL: usize = 1;

const LOCK_AT: Time = 3 * SECOND;
const RESTART_AT: Time = LOCK_AT + SECOND;

fn deny_info(at: Time, server: usize, duration: Time) -> Fault {
    Fault::at(at, FaultKind::Deny { server, permission: Permission::Info, duration })
}

/// The only server hides `INFO` either until some time before its restart, or from then on. A rival is waiting for the
/// lock, and may well reconnect before its holder.
pub(super) fn restart_only_server(rng: &mut Rng, plan: &mut Plan, ops: &mut Vec<Op>) {
    use_one_server(plan);
    plan.heal_at = RESTART_AT + 5 * SECOND;

    // A holder restores its lock only on a server that it knows to have restarted.
    let does_info_return = rng.percent(50);
    plan.forbids_lock_loss = does_info_return;
    let denial = if does_info_return { deny_info(0, 0, 2 * SECOND) } else { deny_info(LOCK_AT, 0, plan.heal_at) };
    plan.faults = vec![denial, delay_start(RIVAL, 100 * MS), restart(RESTART_AT, 0, rng.below(SECOND))];

    *ops = vec![
        Op { renew: true, ..acquire(plan, HOLDER, LOCK_AT, 4 * SECOND) },
        acquire(plan, RIVAL, LOCK_AT + rng.between(100, 2000) * MS, MS),
    ];
}

/// The rival has started while some servers hid `INFO`, and the holder after that. One of the lock's two servers
/// restarts while the holder is paused, and the rival cannot reach the other.
pub(super) fn restart_after_info_is_allowed(
    rng: &mut Rng,
    plan: &mut Plan,
    ops: &mut Vec<Op>,
    servers @ [restarted, missed, intact]: [usize; 3],
) {
    use_long_quarantine(plan);
    let hold_for = 5 * SECOND;
    plan.heal_at = LOCK_AT + hold_for;

    let hiding = &servers[..rng.between(1, 3) as usize];
    plan.faults.extend(hiding.iter().map(|server| deny_info(0, *server, SECOND)));
    plan.faults.extend([
        delay_start(RIVAL, 100 * MS),
        delay_start(HOLDER, 2 * SECOND),
        disconnect_before(LOCK_AT, HOLDER, missed),
        Fault::at(LOCK_AT, partition(HOLDER, missed, hold_for)),
        Fault::at(LOCK_AT, partition(RIVAL, intact, hold_for)),
        pause(RESTART_AT, HOLDER, hold_for),
        restart(RESTART_AT, restarted, rng.below(SECOND)),
    ]);

    *ops = vec![acquire(plan, HOLDER, LOCK_AT, hold_for), acquire(plan, RIVAL, RESTART_AT + rng.below(SECOND), MS)];
}
