//! The version barrier, by which processes with a newer, incompatible protocol keep this version from acquiring locks.

use core::time::Duration;

use super::fixture::{Fixture, UNAVAILABLE, config, ms, params};
use crate::{
    AcquireParams, ClientEventKind, Config, EngineInput, LossReason, NodeErrorKind, NodeStatus, RestartGuard,
    RetryPolicy, ServerIdentity, SlotIndex, VoteReport,
};

/// Connects to three servers that have been running for too long to be quarantined.
fn with_old_servers() -> Fixture {
    with_uptime(ms(100_000))
}

fn with_uptime(uptime: Duration) -> Fixture {
    let restart_guard = RestartGuard::Observed;
    let mut fixture = Fixture::unconnected(Config { tracks_membership: true, restart_guard, ..config(3) });
    for node in 0..3 {
        let run_id = Some(format!("{:08x}", node + 1).into());
        let identity = ServerIdentity { run_id, uptime: Some(uptime), ..ServerIdentity::default() };
        fixture.step(EngineInput::NodeStatusChanged { node, status: NodeStatus::Up(identity) });
    }
    fixture
}

impl Fixture {
    /// Sets the version barrier on these nodes for the next `span_ms` milliseconds.
    fn set_version_barrier(&mut self, nodes: core::ops::Range<usize>, span_ms: u64) {
        let deadline = self.now + ms(span_ms);
        self.nodes[nodes].iter_mut().for_each(|node| node.set_version_barrier(deadline));
    }

    /// Makes a call that never waits, and returns its slot and its outcome.
    fn try_acquire(&mut self, key: &str) -> (SlotIndex, ClientEventKind) {
        let slot = self.acquire(AcquireParams { retry: RetryPolicy::NO_WAIT, ..params(key, ms(5000)) });
        (slot, self.run_until_event(slot, ms(2000)))
    }
}

#[test]
fn a_new_process_acquires_nothing_if_a_quorum_has_a_version_barrier() {
    for (barred, is_granted) in [(1, true), (2, false), (3, false)] {
        let mut fixture = with_old_servers();
        fixture.set_version_barrier(0..barred, 60_000);

        let (slot, outcome) = fixture.try_acquire("k");
        assert_eq!(outcome == ClientEventKind::Granted, is_granted, "{barred} nodes with a barrier");

        if !is_granted {
            assert_eq!(outcome, UNAVAILABLE);

            let failure = fixture.take_failure(slot);
            assert_eq!(failure.retry_after, None, "the newer version may renew its barrier");

            let is_outdated = |vote: &&VoteReport| match vote {
                VoteReport::Error(error) => error.kind == NodeErrorKind::Outdated,
                _ => false,
            };
            assert_eq!(failure.votes.iter().filter(is_outdated).count(), barred);

            fixture.run_for(ms(60_000));
            assert_eq!(fixture.try_acquire("k").1, ClientEventKind::Granted, "the barrier has expired");
        }
    }
}

#[test]
fn a_new_process_sends_no_acquire_to_new_nodes_before_it_has_read_their_records() {
    let mut fixture = with_uptime(Duration::ZERO);
    let slot = fixture.acquire(params("k", ms(5000)));
    fixture.advance(ms(1000));

    while fixture.engine.context.membership.is_initial_sync_open {
        for node in 0..3 {
            for request in fixture.take_requests(node) {
                assert!(!request.command.is_acquire() || !fixture.engine.context.membership.is_initial_sync_open);
                fixture.execute(node, &request);
            }
        }
    }

    assert_eq!(fixture.run_until_event(slot, ms(0)), ClientEventKind::Granted);
}

#[test]
fn a_running_process_notices_a_barrier_within_25_seconds_and_goes_on_renewing_its_locks() {
    let mut fixture = with_old_servers();
    let held = fixture.hold_lock(AcquireParams { renew: true, ..params("held", ms(5000)) });

    fixture.set_version_barrier(0..3, 100_000);
    fixture.run_for(ms(25_000));
    assert_eq!(fixture.try_acquire("k").1, UNAVAILABLE);

    fixture.run_for(ms(60_000));
    let is_lost = |(slot, kind): &(SlotIndex, ClientEventKind)| {
        *slot == held && matches!(kind, ClientEventKind::Lost(LossReason::Expired | LossReason::QuorumLost))
    };
    assert!(!fixture.event_log.iter().any(is_lost) && fixture.remaining(held) > ms(2000));
    assert_eq!(fixture.count_nodes_with("held"), 3);
}

#[test]
fn an_idle_process_checks_for_a_barrier_before_its_next_acquire() {
    let mut fixture = with_old_servers();
    let slot = fixture.hold_lock(params("k", ms(5000)));
    fixture.step(EngineInput::Release { slot });
    fixture.run_for(ms(300_000));

    fixture.set_version_barrier(0..3, 60_000);
    assert_eq!(fixture.try_acquire("other").1, UNAVAILABLE);
}

#[test]
fn a_node_whose_barrier_is_lifted_early_votes_after_the_next_sync() {
    let mut fixture = with_old_servers();
    fixture.set_version_barrier(0..3, 1_000_000);
    assert_eq!(fixture.try_acquire("k").1, UNAVAILABLE);
    fixture.set_version_barrier(0..3, 0);
    fixture.run_for(ms(25_000));
    assert_eq!(fixture.try_acquire("k").1, ClientEventKind::Granted);
}
