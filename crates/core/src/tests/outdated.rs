//! Processes with a later version, which this one must not meet, close the nodes to it.

use core::time::Duration;

use super::fixture::{Fixture, UNAVAILABLE, call, config, ms};
use crate::{
    AcquireParams, ClientEventKind, Config, Event, LossReason, NodeErrorKind, NodeStatus, RestartGuard, RetryPolicy,
    ServerIdentity, Slot, VoteReport,
};

fn used() -> Fixture {
    with_uptime(ms(100_000))
}

fn with_uptime(uptime: Duration) -> Fixture {
    let restart_guard = RestartGuard::Observed;
    let mut script = Fixture::unconnected(Config { tracks_membership: true, restart_guard, ..config(3) });
    for node in 0..3 {
        let run = Some(format!("{:08x}", node + 1).into());
        let identity = ServerIdentity { run_id: run, uptime: Some(uptime), ..ServerIdentity::default() };
        script.step(Event::NodeStatusChanged { node, status: NodeStatus::Up(identity) });
    }
    script
}

impl Fixture {
    fn close(&mut self, nodes: core::ops::Range<usize>, span: u64) {
        let until = self.now + ms(span);
        self.nodes[nodes].iter_mut().for_each(|node| node.close(until));
    }

    fn ask(&mut self, key: &str) -> (Slot, ClientEventKind) {
        let slot = self.acquire(AcquireParams { retry: RetryPolicy::NO_WAIT, ..call(key, ms(5000)) });
        (slot, self.run(slot, ms(2000)))
    }
}

#[test]
fn a_new_process_takes_no_lock_on_nodes_that_are_closed_to_its_version() {
    for (closed, is_granted) in [(1, true), (2, false), (3, false)] {
        let mut script = used();
        script.close(0..closed, 60_000);
        let (slot, outcome) = script.ask("k");
        assert_eq!(outcome == ClientEventKind::Granted, is_granted, "{closed} nodes");
        if !is_granted {
            assert_eq!(outcome, UNAVAILABLE);
            let failure = script.failure(slot);
            assert_eq!(failure.retry_after, None, "the later version may stay");
            let is_outdated =
                |vote: &&VoteReport| matches!(vote, VoteReport::Error(fault) if fault.kind == NodeErrorKind::Outdated);
            assert_eq!(failure.votes.iter().filter(is_outdated).count(), closed);
            script.live(ms(60_000));
            assert_eq!(script.ask("k").1, ClientEventKind::Granted, "the later version has gone");
        }
    }
}

#[test]
fn a_new_process_asks_new_nodes_for_no_lock_before_it_has_read_their_records() {
    let mut script = with_uptime(Duration::ZERO);
    let slot = script.acquire(call("k", ms(5000)));
    script.advance(ms(1000));
    while script.core.context.membership.needs_initial_sync {
        for node in 0..3 {
            for request in script.take(node) {
                assert!(!request.command.is_acquire() || !script.core.context.membership.needs_initial_sync);
                script.execute(node, &request);
            }
        }
    }
    assert_eq!(script.run(slot, ms(0)), ClientEventKind::Granted);
}

#[test]
fn a_running_process_keeps_its_locks_and_takes_no_others_within_25_seconds() {
    let mut script = used();
    let held = script.grant(AcquireParams { renew: true, ..call("held", ms(5000)) });
    script.close(0..3, 100_000);
    script.live(ms(25_000));
    assert_eq!(script.ask("k").1, UNAVAILABLE);
    script.live(ms(60_000));
    let is_lost = |(slot, kind): &(Slot, ClientEventKind)| {
        *slot == held && matches!(kind, ClientEventKind::Lost(LossReason::Expired | LossReason::QuorumLost))
    };
    assert!(!script.kinds.iter().any(is_lost) && script.remaining(held) > ms(2000));
    assert_eq!(script.holders("held"), 3);
}

#[test]
fn an_idle_process_reads_whether_the_nodes_are_closed_before_its_next_lock() {
    let mut script = used();
    let slot = script.grant(call("k", ms(5000)));
    script.step(Event::Release { slot });
    script.live(ms(300_000));
    script.close(0..3, 60_000);
    assert_eq!(script.ask("other").1, UNAVAILABLE);
}

#[test]
fn a_node_that_is_opened_early_votes_after_the_next_reading() {
    let mut script = used();
    script.close(0..3, 1_000_000);
    assert_eq!(script.ask("k").1, UNAVAILABLE);
    script.close(0..3, 0);
    script.live(ms(25_000));
    assert_eq!(script.ask("k").1, ClientEventKind::Granted);
}
