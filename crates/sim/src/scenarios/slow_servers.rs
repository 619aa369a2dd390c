//! The scenario for `slow_is_not_dead`: servers that are slow, but always answer within a round's timeout.

use std::time::Duration;

use quorlock_core::{Config, LockMode, RetryPolicy};

use super::{acquire, use_one_server};
use crate::clock::{MS, SECOND, Time};
use crate::plan::{Fault, FaultKind, Op, Plan};
use crate::rng::Rng;
use crate::world::call::KEYS;

/// The `wait` of a call that sets none, and the part of it that the call spends on an outage.
const DEFAULT_WAIT: Duration = Duration::from_secs(25);
const DEFAULT_OUTAGE_WAIT: Duration = Duration::from_millis(6550);

/// The servers are fast at first, so that a process has to notice the change. They then stay slow until every wait is
/// over.
const SLOW_FROM: Time = 4 * SECOND;
const CALLS_UNTIL: Time = SLOW_FROM + 5 * SECOND;
const SLOW_UNTIL: Time = CALLS_UNTIL + 26 * SECOND;

/// A service with the default settings locks free keys, and all its calls must get them.
pub(super) fn lock_free_keys(rng: &mut Rng, plan: &mut Plan, ops: &mut Vec<Op>, servers: [usize; 3]) {
    if rng.percent(40) {
        use_one_server(plan);
    }
    let defaults = Config::new(plan.config.node_count);
    plan.config = Config { max_ttl: Duration::from_secs(5), tracks_membership: true, ..defaults };
    plan.latency.disable_slow_messages();
    plan.failure_violates = Some("slow_is_not_dead");
    plan.heal_at = SLOW_UNTIL;

    // The network has a delay of its own, and the clocks differ in speed.
    let ttl = Duration::from_millis(rng.pick(&[2000, 5000, 5000]));
    let timeout = plan.config.round_timeout(ttl).as_nanos() as Time;
    let longest_delay = rng.between(timeout / 4, timeout * 98 / 100 - plan.latency.round_trip_ms() * MS);

    // Only a quorum has to answer, so one server of three may also be frozen.
    let draw_faults = rng.pick(&[delay_constantly, vary_delay, stall_repeatedly]);
    let (working, frozen) = match plan.config.node_count {
        1 => (&[0][..], &[][..]),
        _ => servers.split_at(rng.pick(&[2, 3, 3])),
    };
    let freeze = |&server| Fault::at(SLOW_FROM, FaultKind::FreezeServer { server, duration: SLOW_UNTIL });
    plan.faults = frozen.iter().map(freeze).collect();
    plan.faults.extend(working.iter().flat_map(|&server| draw_faults(rng, server, longest_delay)));

    // There are too few keys for a high rate. Those calls are shared instead, so that none waits for another either.
    let is_busy = rng.percent(30);
    let (interval, mode) = if is_busy { (10 * MS, LockMode::Shared) } else { (SECOND, LockMode::Exclusive) };
    plan.has_shared_locks = is_busy;

    let retry = RetryPolicy::new(DEFAULT_WAIT, Duration::from_millis(50), Duration::from_secs(1))
        .with_outage(Some(DEFAULT_OUTAGE_WAIT));
    let times = [SLOW_FROM - SECOND].into_iter().chain((SLOW_FROM..CALLS_UNTIL).step_by(interval as usize));
    *ops = times
        .zip((0..KEYS.len()).cycle())
        .map(|(at, key)| Op { keys: 1 << key, ttl, mode, retry, ..acquire(plan, 0, at + rng.below(interval), 0) })
        .collect();
}

fn delay_constantly(_: &mut Rng, server: usize, delay: Time) -> Vec<Fault> {
    vec![Fault::at(SLOW_FROM, FaultKind::Lag { server, delay, duration: SLOW_UNTIL })]
}

/// A poor network, whose delay changes several times a second.
fn vary_delay(rng: &mut Rng, server: usize, longest_delay: Time) -> Vec<Fault> {
    let period = rng.between(100, 500) * MS;
    let lag = |at| Fault::at(at, FaultKind::Lag { server, delay: rng.below(longest_delay), duration: SLOW_UNTIL });
    (SLOW_FROM..SLOW_UNTIL).step_by(period as usize).map(lag).collect()
}

/// Another client runs one slow command after the other, with hardly a pause or with a noticeable one.
fn stall_repeatedly(rng: &mut Rng, server: usize, duration: Time) -> Vec<Fault> {
    let period = duration + rng.pick(&[1, 20, 200]) * MS;
    let stall = |at| Fault::at(at, FaultKind::FreezeServer { server, duration });
    (SLOW_FROM + rng.below(period)..SLOW_UNTIL).step_by(period as usize).map(stall).collect()
}
