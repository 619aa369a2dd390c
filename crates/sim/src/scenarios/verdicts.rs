//! Scenarios for the calls that need a verdict: `tryWithLock`, and a call with a ticket.

use std::time::Duration;

use quorlock_core::{Overtime, RetryPolicy};

use super::young_servers::acquire_for;
use super::{draw_process, draw_servers, partition, restart, synchronize_clocks, use_long_quarantine};
use crate::clock::{MS, SECOND, Time};
use crate::plan::{Fault, FaultKind, Op, Plan, Transfer, Trigger};
use crate::rng::Rng;

/// Up to six calls try the same job at the same moment, and their requests overtake each other.
pub(super) fn split_vote(rng: &mut Rng, plan: &mut Plan, ops: &mut Vec<Op>) {
    use_healthy_servers(rng, plan);
    plan.processes.resize(4, plan.servers[0].clone());
    plan.latency.jitter_us = 2 * plan.latency.base_us;
    plan.heal_at = 4 * SECOND;
    plan.is_one_job = true;

    let overtime = Some(Overtime { undecided: Duration::from_secs(2), outage: Duration::from_secs(2) });
    let try_job = |process| Op {
        retry: RetryPolicy::NO_WAIT,
        overtime,
        ..acquire_for(plan, process, SECOND, 3 * SECOND, 2 * SECOND)
    };
    *ops = (0..rng.between(3, 6)).map(|_| try_job(draw_process(rng, plan))).collect();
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
