//! Scenarios for the calls that need a verdict: those that cannot wait for a split vote to pass, and those with a ticket.

use std::time::Duration;

use quorlock_core::{CallKind, Config, LockMode, Overtime, RetryPolicy};

use super::young_servers::acquire_for;
use super::{draw_process, draw_servers, partition, restart, synchronize_clocks, use_long_quarantine};
use crate::clock::{MS, SECOND, Time};
use crate::plan::{DataLoss, Fault, FaultKind, Op, PLAIN_OVERTIME, Plan, Transfer, Trigger};
use crate::rng::Rng;

/// For how long a try-lock without a wait keeps trying by default.
const TRY_PERIOD: Duration = Duration::from_millis(6550);

/// Up to six calls want the same job at the same moment, with little or no wait, and their requests overtake each other.
pub(crate) fn split_vote(rng: &mut Rng, plan: &mut Plan, ops: &mut Vec<Op>) {
    use_healthy_servers(rng, plan);
    use_zones(rng, plan, 4);
    plan.latency.jitter_us = 2 * plan.latency.base_us;
    plan.heal_at = 5 * SECOND;
    plan.is_one_job = true;

    let wait = Duration::from_millis(rng.pick(&[0, 0, 10, 50, 100]));
    let job = acquire_for(plan, 0, SECOND, 4 * SECOND, 3 * SECOND);
    let job = if wait.is_zero() {
        draw_try_lock(rng, job)
    } else {
        Op { retry: RetryPolicy { wait, outage_wait: wait, ..job.retry }, ..job }
    };
    *ops = (0..rng.between(3, 6)).map(|_| Op { process: draw_process(rng, plan), ..job.clone() }).collect();
}

/// Processes in three zones try one key many times for each round trip, often with one server dead.
pub(crate) fn try_hot_key(rng: &mut Rng, plan: &mut Plan, ops: &mut Vec<Op>, [dead, ..]: [usize; 3]) {
    use_long_quarantine(plan);
    synchronize_clocks(plan);
    let process_count = rng.pick(&[3, 6, 8]);
    use_zones(rng, plan, process_count);
    plan.is_stream = true;

    let interval = plan.latency.round_trip_ms() * MS / rng.pick(&[8, 16]);
    let call_count = 300;
    plan.heal_at = 2 * SECOND + call_count * interval;
    if rng.percent(60) {
        plan.faults.push(kill(MS, dead, plan.heal_at));
    }

    let mode = rng.pick(&[LockMode::Exclusive, LockMode::Exclusive, LockMode::Exclusive, LockMode::Semaphore(2)]);
    plan.has_semaphores = mode.is_semaphore();
    let call = draw_try_lock(rng, Op { mode, ..acquire_for(plan, 0, 0, 5 * SECOND, 20 * MS) });
    let draw_call =
        |_| Op { process: draw_process(rng, plan), at: SECOND + rng.below(call_count * interval), ..call.clone() };
    *ops = (0..call_count).map(draw_call).collect();
}

/// Readers and writers in three zones try one key at nearly the same moments, again and again.
pub(crate) fn race_readers_and_writers(rng: &mut Rng, plan: &mut Plan, ops: &mut Vec<Op>) {
    use_long_quarantine(plan);
    synchronize_clocks(plan);
    use_zones(rng, plan, 6);
    plan.config.fencing = false;
    plan.has_shared_locks = true;
    plan.heal_at = 5 * SECOND;

    let round_trip = plan.latency.round_trip_ms() * MS;
    let draw_call = |index: u64| {
        let at = SECOND + index / 6 * 400 * MS + rng.below(round_trip);
        let mode = rng.pick(&[LockMode::Exclusive, LockMode::Shared]);
        draw_try_lock(rng, Op { mode, ..acquire_for(plan, index as usize % 6, at, 5 * SECOND, 3 * round_trip) })
    };
    *ops = (0..36).map(draw_call).collect();
}

/// A lock is on two servers, and one of them dies. Try-locks of any mode arrive until well after its release.
pub(crate) fn try_lock_on_minority(rng: &mut Rng, plan: &mut Plan, ops: &mut Vec<Op>, [dead, missed, _]: [usize; 3]) {
    use_long_quarantine(plan);
    synchronize_clocks(plan);
    use_zones(rng, plan, 3);
    plan.config.fencing = false;
    plan.has_semaphores = true;
    plan.has_shared_locks = true;
    plan.heal_at = 8 * SECOND;
    plan.faults.push(Fault::at(MS, partition(0, missed, plan.heal_at)));
    plan.faults.push(Fault::at(MS, partition(1, dead, plan.heal_at)));
    plan.faults.push(Fault::at(MS, partition(2, dead, plan.heal_at)));

    ops.clear();
    ops.push(acquire_for(plan, 0, SECOND, 10 * SECOND, 3 * SECOND));
    for _ in 0..rng.between(2, 12) {
        let mode = rng.pick(&[LockMode::Exclusive, LockMode::Exclusive, LockMode::Shared, LockMode::Semaphore(2)]);
        let keys = if mode.is_semaphore() { 1 } else { rng.pick(&[1, 1, 0b11]) };
        let call = acquire_for(plan, 1 + rng.index(2), SECOND + rng.below(4 * SECOND), 5 * SECOND, 200 * MS);
        ops.push(draw_try_lock(rng, Op { mode, keys, ..call }));
    }
}

/// Turns a call into `tryAcquire`, `tryWithLock`, or `withLock` with a `wait` of zero.
fn draw_try_lock(rng: &mut Rng, call: Op) -> Op {
    let try_lock = |kind| Some(Overtime::without_wait(kind, TRY_PERIOD));
    let overtime = rng.pick(&[try_lock(CallKind::TryAcquire), try_lock(CallKind::TryWithLock), PLAIN_OVERTIME]);
    Op { retry: RetryPolicy::NO_WAIT, overtime, ..call }
}

/// Spreads this many processes and the servers over three zones, which are up to 10 ms apart, and restores the default
/// timeout and window.
pub(super) fn use_zones(rng: &mut Rng, plan: &mut Plan, process_count: usize) {
    let Config { node_timeout, initial_window, .. } = Config::new(plan.config.node_count);
    plan.config.node_timeout = node_timeout;
    plan.config.initial_window = initial_window;
    plan.processes.resize(process_count, plan.servers[0].clone());
    plan.latency.between_zones_us = rng.pick(&[[2000; 3], [10_000; 3], [1000, 10_000, 10_000], [500, 2000, 5000]]);
}

/// Returns a fault that kills a server, which keeps its data.
fn kill(at: Time, server: usize, downtime: Time) -> Fault {
    Fault::at(at, FaultKind::Restart { server, duration: downtime, data_loss: DataLoss::Nothing })
}

/// Servers stall, or are cut off from the only receiver, in the middle of its round. That ends before its ttl does.
pub(super) fn disturb_receiver(rng: &mut Rng, plan: &mut Plan, ops: &mut Vec<Op>) {
    let servers = use_healthy_servers(rng, plan);
    plan.failure_violates = Some("ticket_honoured");
    plan.heal_at = 6 * SECOND;
    let process = draw_process(rng, plan);

    for &server in &servers[..1 + rng.index(servers.len())] {
        let duration = rng.below(2 * SECOND);
        let kind = rng.pick(&[
            FaultKind::FreezeServer { server, duration },
            FaultKind::Partition { process, node: server, blocks_requests: false, blocks_replies: true, duration },
            FaultKind::ResetConnection { process, node: server, delivers_in_flight: true, delay: 0 },
            partition(process, server, duration),
        ]);
        plan.faults.push(Fault { trigger: Trigger::TicketPresented { nth: 1 }, kind });
    }

    let ttl = 5 * SECOND;
    let receiver = acquire_for(plan, process, SECOND, ttl, MS);
    *ops = vec![send(plan, MS, ttl, vec![receiver]), acquire_for(plan, draw_process(rng, plan), SECOND, ttl, MS)];
}

/// Servers restart before and after a transfer, so that its receivers need a wide round. If a quorum keeps the ticket
/// and there is one receiver, it must get the lock. Otherwise there are several, some of which lose a connection.
pub(super) fn redeem_during_rollout(rng: &mut Rng, plan: &mut Plan, ops: &mut Vec<Op>) {
    let servers = use_healthy_servers(rng, plan);
    let (spare, quorum) = servers.split_at(servers.len() - plan.config.quorum);
    let ttl = SECOND;
    let sent_at = 7 * SECOND;
    plan.heal_at = 18 * SECOND;

    let is_orderly = rng.percent(50);
    let forgetful = &quorum[..1 + rng.index(if is_orderly { spare.len() } else { quorum.len() })];
    plan.faults.extend(spare.iter().map(|server| restart(MS, *server, MS)));
    plan.faults.extend(forgetful.iter().map(|server| restart(sent_at + 6 * SECOND, *server, MS)));

    let delay = 6 * SECOND + rng.below(3 * SECOND);
    let mut receivers = vec![acquire_for(plan, draw_process(rng, plan), delay, ttl, MS)];
    if is_orderly {
        plan.failure_violates = Some("ticket_honoured");
    } else {
        for _ in 0..rng.between(1, 3) {
            let process = rng.index(plan.processes.len());
            receivers.push(acquire_for(plan, process, delay + rng.pick(&[0, SECOND, 8 * SECOND]), ttl, MS));

            let kind = partition(process, rng.pick(&servers), rng.below(2 * SECOND));
            plan.faults.push(Fault { trigger: Trigger::TicketPresented { nth: 1 }, kind });
        }
    }
    let stranger = acquire_for(plan, draw_process(rng, plan), sent_at + 5 * SECOND, ttl, MS);
    *ops = vec![send(plan, sent_at, ttl, receivers), stranger];
}

/// Gives the plan three or five servers that are fast enough and have the right time, and returns them in a random
/// order.
fn use_healthy_servers(rng: &mut Rng, plan: &mut Plan) -> Vec<usize> {
    use_long_quarantine(plan);
    plan.config.node_timeout = Duration::from_millis(100);
    let servers = draw_servers(rng, plan);
    synchronize_clocks(plan);
    servers
}

/// Returns a call of process 0 that transfers its lock, once that has reached all servers.
fn send(plan: &Plan, at: Time, ttl: Time, receivers: Vec<Op>) -> Op {
    let transfer = Some(Transfer { ticket_ttl: Duration::from_secs(15), receivers });
    Op { transfer, ..acquire_for(plan, 0, at, ttl, 300 * MS) }
}
