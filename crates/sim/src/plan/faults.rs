//! Draws the faults of a history. If the assumptions are to hold, it draws only faults that they allow.

use quorlock_core::RestartGuard;

use super::{DataLoss, Fault, FaultKind, FaultModel, LARGE_CLOCK_JUMP_MS, PauseLength, Plan, Trigger};
use crate::clock::{MS, Time};
use crate::rng::Rng;

pub(crate) fn draw_faults(rng: &mut Rng, plan: &Plan) -> Vec<Fault> {
    let count = rng.pick(&[0, 1, 2, 3, 4, 6, 10]);
    let mut faults: Vec<Fault> = (0..count)
        .filter_map(|_| {
            let kind = draw_what(rng, plan)?;
            Some(Fault { trigger: draw_when(rng, plan, &kind), kind })
        })
        .collect();
    if rng.percent(10) {
        faults.extend(slow_down(rng.index(plan.processes.len()), rng.below(plan.heal_at)));
    }
    faults
}

/// A process has a tenth of a processor for two seconds.
pub(crate) fn slow_down(process: usize, begin: Time) -> impl Iterator<Item = Fault> {
    let stall = FaultKind::Stall { process, duration: 90 * MS };
    (0..20).map(move |turn| Fault { trigger: Trigger::At(begin + turn * 100 * MS), kind: stall })
}

fn draw_when(rng: &mut Rng, plan: &Plan, kind: &FaultKind) -> Trigger {
    let at = Trigger::At(rng.below(plan.heal_at));
    let nth = rng.between(1, 4) as u32;
    match *kind {
        FaultKind::Pause { process, .. } | FaultKind::Stall { process, .. } | FaultKind::Crash { process, .. }
            if rng.percent(70) =>
        {
            Trigger::Granted { process, nth }
        }
        FaultKind::Restart { server, .. } if rng.percent(60) => Trigger::KeySet { server, nth },
        FaultKind::Duplicate { node, .. } | FaultKind::ResetConnection { node, .. } if rng.percent(50) => {
            Trigger::KeySet { server: plan.addresses[node], nth }
        }
        FaultKind::Flush { .. }
        | FaultKind::ClockJump { .. }
        | FaultKind::Partition { .. }
        | FaultKind::FreezeServer { .. }
            if rng.percent(50) =>
        {
            Trigger::Granted { process: rng.index(plan.processes.len()), nth }
        }
        FaultKind::ResetConnection { node, .. } | FaultKind::Partition { node, .. } if rng.percent(30) => {
            Trigger::ReleaseRequested { server: plan.addresses[node], nth }
        }
        _ => at,
    }
}

/// Draws a span: near zero, near the timeouts, near a ttl, or any up to two ttls.
fn draw_span(rng: &mut Rng, plan: &Plan) -> Time {
    let longest = plan.config.max_ttl.as_millis() as u64;
    MS * match rng.below(5) {
        0 => rng.below(10),
        1 => rng.below(300),
        2 => longest.saturating_sub(5) + rng.below(10),
        _ => rng.below(longest * 2),
    }
}

fn draw_what(rng: &mut Rng, plan: &Plan) -> Option<FaultKind> {
    let process = rng.index(plan.processes.len());
    let node = rng.index(plan.config.node_count);
    let server = plan.addresses[node];
    let duration = draw_span(rng, plan);
    let is_assumed = plan.fault_model == FaultModel::WithinAssumptions;
    let guard = plan.config.restart_guard;
    Some(match rng.below(23) {
        0..3 => {
            let past = PauseLength::PastDeadline(rng.pick(&[-1, 0, 1, 1_000_000]));
            FaultKind::Pause { process, duration: if rng.percent(40) { past } else { PauseLength::For(duration) } }
        }
        3 => FaultKind::Stall { process, duration },
        4 => FaultKind::Crash { process, duration },
        5 | 6 if rng.percent(30) => {
            let timeout = plan.config.node_timeout.as_nanos() as Time;
            FaultKind::Lag { server, delay: rng.between(timeout / 2, 5 * timeout), duration: 2 * duration }
        }
        5 | 6 => FaultKind::FreezeServer { server, duration },
        // Without a guard, no client notices that a restart has lost data.
        7..10 if is_assumed && guard == RestartGuard::Off => return None,
        7..10 => {
            let since = DataLoss::Since(duration);
            // A process that starts later cannot know of a promotion.
            let is_seen = guard == RestartGuard::Observed || !is_assumed;
            let replica = if is_seen { DataLoss::AsReplica } else { DataLoss::Nothing };
            let kept = rng.pick(&[DataLoss::Everything, DataLoss::Everything, since, replica, DataLoss::Nothing]);
            let is_fenceless = plan.fault_model == FaultModel::LosesFences || is_assumed;
            let data_loss = if is_fenceless { kept } else { DataLoss::Nothing };
            FaultKind::Restart { server, duration: draw_span(rng, plan) / 4, data_loss }
        }
        10 | 11 => FaultKind::ResetConnection {
            process,
            node,
            delivers_in_flight: rng.percent(60),
            delay: rng.pick(&[0, 0, duration]),
        },
        12..15 => {
            let (blocks_requests, blocks_replies) = rng.pick(&[(true, true), (true, false), (false, true)]);
            FaultKind::Partition { process, node, blocks_requests, blocks_replies, duration }
        }
        15 | 20 | 21 => {
            let soon = rng.below(20 * MS);
            FaultKind::Duplicate { process, node, delay: rng.pick(&[soon, soon, duration]) }
        }
        16 => FaultKind::OutOfMemory { server, duration },
        17 if !is_assumed && rng.percent(20) => {
            // A jump of more than an hour makes the fences expire.
            let farthest = if plan.fault_model == FaultModel::LosesFences { 7200 } else { 300 };
            let far = rng.pick(&[6, 60, farthest]) * 1000;
            FaultKind::ClockJump { server, ms: rng.pick(&[-far, far]) }
        }
        17 if !is_assumed => FaultKind::ClockJump { server, ms: rng.signed(LARGE_CLOCK_JUMP_MS) },
        18 if !is_assumed => {
            FaultKind::Flush { server, fences: plan.fault_model == FaultModel::LosesFences && rng.percent(50) }
        }
        19 => FaultKind::ForeignWrite { server, key: 0, ms: rng.percent(70).then(|| rng.below(3000)) },
        _ => FaultKind::ResetConnection { process, node, delivers_in_flight: true, delay: duration },
    })
}
