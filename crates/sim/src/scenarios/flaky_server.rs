//! One of three servers fails again and again, always the same one: it loses a key or all keys, or its clock jumps by
//! an hour. A lock that is on the two other servers does not need it. Or its clock is a day ahead or behind.

use std::time::Duration;

use quorlock_core::LockMode;

use super::{op, partition};
use crate::clock::{MS, SECOND, Time};
use crate::plan::{Fault, FaultKind, Op, Plan, Trigger};
use crate::rng::Rng;
use crate::simulation::Simulation;
use crate::world::call::KEYS;

const HOUR_MS: i64 = 3_600_000;
/// In microseconds.
const DAY: i64 = 24 * HOUR_MS * 1000;
/// A new lock may be on a bare majority for this many round trips, and [`SETTLING`] more.
const ROUND_TRIPS: u64 = 20;
const SETTLING: Time = 20 * MS;

pub(crate) fn forget_again(rng: &mut Rng, plan: &mut Plan, ops: &mut Vec<Op>, [lost, ..]: [usize; 3]) {
    plan.flaky_server = Some(lost);
    plan.latency.disable_slow_messages();
    plan.config.max_ttl = Duration::from_secs(2);
    let wall = plan.servers[0].wall;
    plan.servers.iter_mut().for_each(|clock| clock.wall = wall);
    let (begin, long) = (rng.below(SECOND) + MS, rng.between(2, 10) * SECOND);
    let keys = rng.pick(&[1, 1, 2, 3]);
    let has_pairs = keys > 1 && rng.percent(30);
    let limit = if has_pairs { 1 } else { rng.pick(&[1, 1, 1, 2]) };
    plan.has_semaphores = limit > 1;
    *ops = (0..rng.between(4, 30))
        .map(|_| {
            let (process, at) = (rng.index(plan.processes.len()), begin + rng.below(long));
            let hold = rng.pick(&[20, 500, 3000]) * MS;
            let keys = if has_pairs { rng.between(1, (1 << keys) - 1) as u8 } else { 1 << rng.below(keys) };
            let renew = rng.percent(30);
            Op {
                keys,
                mode: LockMode::with_limit(limit),
                renew,
                is_kept: !has_pairs && rng.percent(10),
                ..op(plan, process, at, rng.below(hold))
            }
        })
        .collect();
    ops.sort_by_key(|op| op.at);
    plan.heal_at = begin + long;
    // Each second jump takes the clock back. So the faults must happen in the order in which they are drawn.
    let mut moments: Vec<Time> = (0..rng.between(2, 20)).map(|_| begin + rng.below(long)).collect();
    moments.sort_unstable();
    let mut ahead = 0;
    plan.faults = moments
        .into_iter()
        .map(|at| {
            let kind = match rng.below(3) {
                0 => FaultKind::Delete { server: lost, key: rng.index(KEYS.len()) as u8 },
                1 => FaultKind::Flush { server: lost, fences: rng.percent(50) },
                _ => {
                    let ms = if ahead == 0 { rng.pick(&[-HOUR_MS, HOUR_MS]) } else { -ahead };
                    ahead += ms;
                    FaultKind::ClockJump { server: lost, ms }
                }
            };
            Fault { trigger: Trigger::At(at), kind }
        })
        .collect();
}

/// One server's clock is a day wrong, and so may be that of a process beside it. All processes want the same key. They want it again
/// when the servers have forgotten their fences.
pub(crate) fn outlive_fences(rng: &mut Rng, plan: &mut Plan, ops: &mut Vec<Op>, [wrong, ..]: [usize; 3]) {
    plan.config.fencing = true;
    plan.config.max_ttl = Duration::from_secs(2);
    plan.latency.disable_slow_messages();
    plan.servers.iter_mut().chain(&mut plan.processes).for_each(|clock| clock.ppm = 0);
    let wall = plan.servers[0].wall;
    plan.servers.iter_mut().for_each(|clock| clock.wall = wall);
    let days = rng.pick(&[-DAY, DAY]);
    plan.servers[wrong].wall += days;
    if rng.percent(30) {
        plan.processes[0].wall += days;
    }
    let begin = rng.below(SECOND) + MS;
    let pause = rng.between(3610, 3700) * SECOND;
    *ops = (0..rng.between(4, 20))
        .map(|number| {
            let process = rng.index(plan.processes.len());
            let again = if number % 4 == 0 { pause } else { 0 };
            op(plan, process, begin + again + rng.below(20 * MS), rng.below(5 * MS))
        })
        .collect();
    ops.sort_by_key(|op| op.at);
    plan.heal_at = begin + pause + SECOND;
    plan.faults.clear();
}

/// The holder's clock is ahead, and one server refuses it. Soon after the holder has left, another server loses the token. A process
/// whose clock is right asks these two.
pub(crate) fn lose_token(rng: &mut Rng, plan: &mut Plan, ops: &mut Vec<Op>, [lost, own, busy]: [usize; 3]) {
    plan.flaky_server = Some(lost);
    plan.latency.disable_slow_messages();
    plan.config.fencing = true;
    plan.config.max_ttl = Duration::from_secs(2);
    let wall = plan.servers[0].wall;
    plan.servers.iter_mut().chain(&mut plan.processes).for_each(|clock| clock.wall = wall);
    plan.processes[0].wall += 900_000;
    let begin = rng.below(SECOND) + MS;
    *ops = vec![op(plan, 0, begin, 0), op(plan, 1, begin + 600 * MS, MS)];
    plan.heal_at = begin + SECOND;
    plan.faults = vec![
        Fault {
            trigger: Trigger::At(begin - MS),
            kind: FaultKind::ForeignWrite { server: busy, key: 0, ms: Some(100) },
        },
        Fault { trigger: Trigger::At(begin + 100 * MS), kind: FaultKind::Flush { server: lost, fences: true } },
        Fault { trigger: Trigger::At(begin + 500 * MS), kind: partition(1, own, SECOND) },
    ];
}

/// How long a new lock may be on a bare majority. A process that has died may have left a key on the third server, until that expires. And
/// servers keep a lock that may be kept for one round longer than its ttl, unless its holder has brought it there later.
pub(crate) fn settling(plan: &Plan) -> Time {
    let has_crash = plan.faults.iter().any(|fault| matches!(fault.kind, FaultKind::Crash { .. }));
    let has_left = has_crash || plan.ops.iter().any(|op| op.is_kept);
    let left = if has_left {
        plan.config.max_key_lifetime(plan.config.kept_ttl(plan.config.max_ttl)).as_nanos() as u64
    } else {
        0
    };
    SETTLING + left + ROUND_TRIPS * plan.latency.round_trip_ms() * MS
}

impl Simulation {
    /// When the server that fails may do so: not while it has a new lock. `None` if that is now.
    pub(crate) fn faults_deferred_until(&self) -> Option<Time> {
        let site = &self.servers[self.plan.flaky_server?];
        // A token counts even after its lock.
        let counts = |key: &str| self.plan.config.fencing || site.server.locks().contains_key(key);
        let held = site.granted.iter().filter(|(key, _)| counts(key));
        let settled = held.map(|(_, since)| since + settling(&self.plan)).max()?;
        (self.now < settled).then_some(settled)
    }
}
