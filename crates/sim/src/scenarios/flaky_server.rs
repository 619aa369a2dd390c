//! Scenarios in which one of three servers is unreliable, in ways that no restart guard can detect: it loses keys, its
//! clock jumps by an hour, or its clock is wrong by a day.
//!
//! A lock survives this once it has been replicated to both other servers. A new lock, however, may be on a bare quorum
//! that includes the flaky server, so the faults of [`Plan::flaky_server`] wait for the [`settling_time`].

use std::time::Duration;

use quorlock_core::LockMode;

use super::{acquire, partition};
use crate::clock::{MS, SECOND, Time};
use crate::plan::{Fault, FaultKind, Op, Plan};
use crate::rng::Rng;
use crate::simulation::Simulation;

const HOUR_MS: i64 = 3_600_000;
const DAY_US: i64 = 24 * HOUR_MS * 1000;
/// A new lock may be on a bare quorum for this many round trips, plus [`SETTLING_MARGIN`].
const SETTLING_ROUND_TRIPS: u64 = 20;
const SETTLING_MARGIN: Time = 20 * MS;

/// Under a mixed workload, the flaky server repeatedly loses one key or all keys, or its clock jumps by an hour.
pub(super) fn lose_keys_repeatedly(rng: &mut Rng, plan: &mut Plan, ops: &mut Vec<Op>, [flaky, ..]: [usize; 3]) {
    plan.flaky_server = Some(flaky);
    plan.latency.disable_slow_messages();
    plan.config.max_ttl = Duration::from_secs(2);
    let wall = plan.servers[0].wall;
    plan.servers.iter_mut().for_each(|clock| clock.wall = wall);

    let start = rng.below(SECOND) + MS;
    let duration = rng.between(2, 10) * SECOND;
    let key_count = rng.pick(&[1, 1, 2, 3]);
    let is_multi_key = key_count > 1 && rng.percent(30);
    let limit = if is_multi_key { 1 } else { rng.pick(&[1, 1, 1, 2]) };
    let mode = LockMode::from_limit(limit);
    plan.has_semaphores = limit > 1;
    plan.heal_at = start + duration;

    *ops = (0..rng.between(4, 30))
        .map(|_| {
            let process = rng.index(plan.processes.len());
            let at = start + rng.below(duration);
            let max_hold = rng.pick(&[20, 500, 3000]) * MS;
            let keys =
                if is_multi_key { rng.between(1, (1 << key_count) - 1) as u8 } else { 1 << rng.below(key_count) };
            let renew = rng.percent(30);
            let is_held_for_ttl = !is_multi_key && rng.percent(10);
            Op { keys, mode, renew, is_held_for_ttl, ..acquire(plan, process, at, rng.below(max_hold)) }
        })
        .collect();
    ops.sort_by_key(|op| op.at);

    // Every second clock jump undoes the previous one, so the faults must be drawn in chronological order.
    let mut fault_times: Vec<Time> = (0..rng.between(2, 20)).map(|_| start + rng.below(duration)).collect();
    fault_times.sort_unstable();

    let mut clock_error_ms = 0;
    plan.faults = fault_times
        .into_iter()
        .map(|at| {
            let kind = match rng.below(3) {
                0 => FaultKind::Delete { server: flaky, key: rng.below(key_count) as u8 },
                1 => FaultKind::Flush { server: flaky, fences: rng.percent(50) },
                _ => {
                    let ms = if clock_error_ms == 0 { rng.pick(&[-HOUR_MS, HOUR_MS]) } else { -clock_error_ms };
                    clock_error_ms += ms;
                    FaultKind::ClockJump { server: flaky, ms }
                }
            };
            Fault::at(at, kind)
        })
        .collect();
}

/// The clock of one server is wrong by a day, and one process may have the same error. All processes compete for one
/// key, and do so again an hour later, when the fences have expired.
pub(super) fn outlive_fences(rng: &mut Rng, plan: &mut Plan, ops: &mut Vec<Op>, [skewed, ..]: [usize; 3]) {
    plan.faults.clear();
    plan.latency.disable_slow_messages();
    plan.config.fencing = true;
    plan.config.max_ttl = Duration::from_secs(2);

    let wall = plan.servers[0].wall;
    plan.servers.iter_mut().for_each(|clock| clock.wall = wall);
    plan.servers.iter_mut().chain(&mut plan.processes).for_each(|clock| clock.ppm = 0);
    let skew_us = rng.pick(&[-DAY_US, DAY_US]);
    plan.servers[skewed].wall += skew_us;
    if rng.percent(30) {
        plan.processes[0].wall += skew_us;
    }

    let start = rng.below(SECOND) + MS;
    let idle_time = rng.between(3610, 3700) * SECOND;
    *ops = (0..rng.between(4, 20))
        .map(|index| {
            let process = rng.index(plan.processes.len());
            let delay = if index % 4 == 0 { idle_time } else { 0 };
            acquire(plan, process, start + delay + rng.below(20 * MS), rng.below(5 * MS))
        })
        .collect();
    ops.sort_by_key(|op| op.at);
    plan.heal_at = start + idle_time + SECOND;
}

/// A holder whose clock is ahead acquires the lock while one server refuses it. Soon after the release, the flaky
/// server loses its fence. A process with a correct clock then reaches only these two servers, and must still get a
/// larger token.
pub(super) fn lose_fence_after_release(
    rng: &mut Rng,
    plan: &mut Plan,
    ops: &mut Vec<Op>,
    [flaky, intact, refusing]: [usize; 3],
) {
    plan.flaky_server = Some(flaky);
    plan.latency.disable_slow_messages();
    plan.config.fencing = true;
    plan.config.max_ttl = Duration::from_secs(2);

    let wall = plan.servers[0].wall;
    plan.servers.iter_mut().chain(&mut plan.processes).for_each(|clock| clock.wall = wall);
    plan.processes[0].wall += 900_000;

    let start = rng.below(SECOND) + MS;
    *ops = vec![acquire(plan, 0, start, 0), acquire(plan, 1, start + 600 * MS, MS)];
    plan.heal_at = start + SECOND;
    plan.faults = vec![
        Fault::at(start - MS, FaultKind::ForeignWrite { server: refusing, key: 0, ms: Some(100) }),
        Fault::at(start + 100 * MS, FaultKind::Flush { server: flaky, fences: true }),
        Fault::at(start + 500 * MS, partition(1, intact, SECOND)),
    ];
}

/// Returns for how long a new lock may be on a bare quorum.
///
/// A stale key on the third server delays the repair until that key expires. A crashed process can leave such a key
/// behind. So can a lock with `holdForTtl`, which servers store for one round longer than its ttl, unless it was
/// repaired there later.
pub(crate) fn settling_time(plan: &Plan) -> Time {
    let has_crash = plan.faults.iter().any(|fault| matches!(fault.kind, FaultKind::Crash { .. }));
    let may_have_stale_key = has_crash || plan.ops.iter().any(|op| op.is_held_for_ttl);
    let stale_key_lifetime = if may_have_stale_key {
        plan.config.max_key_lifetime(plan.config.ttl_from_grant(plan.config.max_ttl)).as_nanos() as u64
    } else {
        0
    };

    SETTLING_MARGIN + stale_key_lifetime + SETTLING_ROUND_TRIPS * plan.latency.round_trip_ms() * MS
}

impl Simulation {
    /// Returns until when faults must wait because the flaky server has granted a lock that has not settled yet, or
    /// `None` if they may happen now.
    pub(crate) fn faults_deferred_until(&self) -> Option<Time> {
        let flaky = &self.servers[self.plan.flaky_server?];

        // With fencing, a grant matters even after its release, because its token must not be lost.
        let still_matters = |key: &str| self.plan.config.fencing || flaky.store.locks().contains_key(key);
        let grants = flaky.granted_at.iter().filter(|(key, _)| still_matters(key));
        let settled_at = grants.map(|(_, granted_at)| granted_at + settling_time(&self.plan)).max()?;

        (self.now < settled_at).then_some(settled_at)
    }
}
