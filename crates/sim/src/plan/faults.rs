//! Draws the random faults of a plan, within the limits of its [`FaultModel`].

use quorlock_core::RestartGuard;

use super::{DataLoss, Fault, FaultKind, FaultModel, LARGE_CLOCK_JUMP_MS, PauseLength, Permission, Plan, Trigger};
use crate::clock::{MS, Time};
use crate::rng::Rng;

pub(crate) fn draw_faults(rng: &mut Rng, plan: &Plan) -> Vec<Fault> {
    let fault_count = rng.pick(&[0, 1, 2, 3, 4, 6, 10]);
    let mut faults: Vec<Fault> = (0..fault_count)
        .filter_map(|_| {
            let kind = draw_kind(rng, plan)?;
            Some(Fault { trigger: draw_trigger(rng, plan, &kind), kind })
        })
        .collect();

    if rng.percent(10) {
        faults.extend(throttle(rng.index(plan.processes.len()), rng.below(plan.heal_at)));
    }
    faults
}

/// Lets servers hide `INFO` for a while, and closes connections so that processes notice. Without it, nobody could see
/// a restart or a duplicate, so the plan must have neither. [`crate::scenarios::hidden_info`] has restarts.
pub(crate) fn draw_denials_of_info(rng: &mut Rng, plan: &Plan) -> Vec<Fault> {
    let has_restart = plan.faults.iter().any(|fault| matches!(fault.kind, FaultKind::Restart { .. }));
    let has_duplicate = plan.addresses.iter().enumerate().any(|(node, server)| node != *server);
    // The strict guard takes each such connection for a restart.
    let is_strict = |process| plan.process_config(process).restart_guard == RestartGuard::Strict;
    if has_restart || has_duplicate || (0..plan.processes.len()).any(is_strict) || !rng.percent(10) {
        return Vec::new();
    }

    let mut denials = Vec::new();
    for server in 0..rng.between(1, plan.config.node_count as u64) as usize {
        let (start, duration) = (rng.below(plan.heal_at) * rng.below(2), rng.below(plan.heal_at));
        denials.push(Fault::at(start, FaultKind::Deny { server, permission: Permission::Info, duration }));

        for at in [start + rng.below(duration + 1), start + duration + MS] {
            let process = rng.index(plan.processes.len());
            let reset = FaultKind::ResetConnection { process, node: server, delivers_in_flight: true, delay: 0 };
            denials.push(Fault::at(at, reset));
        }
    }
    denials
}

/// Returns the faults that leave the JavaScript thread of a process a tenth of a CPU for two seconds.
pub(crate) fn throttle(process: usize, start: Time) -> impl Iterator<Item = Fault> {
    let stall = FaultKind::Stall { process, duration: 90 * MS };
    (0..20).map(move |period| Fault::at(start + period * 100 * MS, stall))
}

/// Draws the kind of a fault. Returns `None` for a restart that the fault model rules out.
fn draw_kind(rng: &mut Rng, plan: &Plan) -> Option<FaultKind> {
    let process = rng.index(plan.processes.len());
    let node = rng.index(plan.config.node_count);
    let server = plan.addresses[node];
    let duration = draw_duration(rng, plan);
    let assumptions_hold = plan.fault_model == FaultModel::WithinAssumptions;
    let loses_fences = plan.fault_model == FaultModel::LosesFences;

    Some(match rng.below(23) {
        0..3 => {
            let past_deadline = PauseLength::PastDeadline(rng.pick(&[-1, 0, 1, 1_000_000]));
            let duration = if rng.percent(40) { past_deadline } else { PauseLength::For(duration) };
            FaultKind::Pause { process, duration }
        }
        3 => FaultKind::Stall { process, duration },
        4 => FaultKind::Crash { process, duration },
        5 | 6 if rng.percent(30) => {
            let timeout = plan.config.node_timeout.as_nanos() as Time;
            FaultKind::Lag { server, delay: rng.between(timeout / 2, 5 * timeout), duration: 2 * duration }
        }
        5 | 6 => FaultKind::FreezeServer { server, duration },
        // Without a restart guard, no client notices that a restart has lost data.
        7..10 if assumptions_hold && plan.config.restart_guard == RestartGuard::Off => return None,
        7..10 => {
            let data_loss = draw_data_loss(rng, plan, duration);
            FaultKind::Restart { server, duration: draw_duration(rng, plan) / 4, data_loss }
        }
        10 | 11 => {
            let delivers_in_flight = rng.percent(60);
            FaultKind::ResetConnection { process, node, delivers_in_flight, delay: rng.pick(&[0, 0, duration]) }
        }
        12..15 => {
            let (blocks_requests, blocks_replies) = rng.pick(&[(true, true), (true, false), (false, true)]);
            FaultKind::Partition { process, node, blocks_requests, blocks_replies, duration }
        }
        15 | 20 | 21 => {
            let short_delay = rng.below(20 * MS);
            FaultKind::Duplicate { process, node, delay: rng.pick(&[short_delay, short_delay, duration]) }
        }
        16 => FaultKind::OutOfMemory { server, duration },
        17 if !assumptions_hold && rng.percent(20) => {
            // A jump of more than an hour makes the fences expire.
            let max_jump_s = if loses_fences { 7200 } else { 300 };
            let jump_ms = rng.pick(&[6, 60, max_jump_s]) * 1000;
            FaultKind::ClockJump { server, ms: rng.pick(&[-jump_ms, jump_ms]) }
        }
        17 if !assumptions_hold => FaultKind::ClockJump { server, ms: rng.signed(LARGE_CLOCK_JUMP_MS) },
        18 if !assumptions_hold => FaultKind::Flush { server, fences: loses_fences && rng.percent(50) },
        19 => FaultKind::ForeignWrite { server, key: 0, ms: rng.percent(70).then(|| rng.below(3000)) },
        _ => FaultKind::ResetConnection { process, node, delivers_in_flight: true, delay: duration },
    })
}

/// Draws what a restart loses. A partial loss covers the last `rollback` nanoseconds.
fn draw_data_loss(rng: &mut Rng, plan: &Plan, rollback: Time) -> DataLoss {
    // A process that starts after a failover cannot detect it. Within the assumptions, a failover therefore needs the
    // `Observed` guard, with which no process starts after a failover (see `assumptions.rs`).
    let allows_failover =
        plan.config.restart_guard == RestartGuard::Observed || plan.fault_model != FaultModel::WithinAssumptions;
    let failover = if allows_failover { DataLoss::AsReplica } else { DataLoss::Nothing };
    let data_loss =
        rng.pick(&[DataLoss::Everything, DataLoss::Everything, DataLoss::Since(rollback), failover, DataLoss::Nothing]);

    match plan.fault_model {
        // The reclaim period protects only holders that reconnect in time, which random faults would prevent.
        FaultModel::WithinAssumptions if plan.config.restart_guard == RestartGuard::Reclaim => DataLoss::Nothing,
        // Losing data would lose the fences, which this fault model preserves.
        FaultModel::BeyondAssumptions => DataLoss::Nothing,
        FaultModel::WithinAssumptions | FaultModel::LosesFences => data_loss,
    }
}

/// Draws a duration that is near zero, in the range of the timeouts, close to the longest ttl, or up to twice that ttl.
fn draw_duration(rng: &mut Rng, plan: &Plan) -> Time {
    let max_ttl_ms = plan.config.max_ttl.as_millis() as u64;
    MS * match rng.below(5) {
        0 => rng.below(10),
        1 => rng.below(300),
        2 => max_ttl_ms.saturating_sub(5) + rng.below(10),
        _ => rng.below(max_ttl_ms * 2),
    }
}

/// Draws when a fault begins: at a random time, or at a step of the protocol where this kind of fault is dangerous.
fn draw_trigger(rng: &mut Rng, plan: &Plan, kind: &FaultKind) -> Trigger {
    let random_time = Trigger::At(rng.below(plan.heal_at));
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
        _ => random_time,
    }
}
