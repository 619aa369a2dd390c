//! How long the first calls of a process wait for its connections.

use super::fixture::{Fixture, UNAVAILABLE, config, ms, params};
use crate::{
    AcquireParams, ClientEventKind, Config, EngineInput, Keys, LockMode, NodeStatus, RetryPolicy, ServerIdentity,
};

const WAIT_MS: u64 = 300;

fn with_wait(wait_ms: u64) -> AcquireParams {
    AcquireParams { retry: RetryPolicy::new(ms(wait_ms), ms(50), ms(1000)), ..params("k", ms(1000)) }
}

fn no_wait() -> AcquireParams {
    AcquireParams { retry: RetryPolicy::NO_WAIT, ..params("k", ms(1000)) }
}

#[test]
fn calls_end_at_their_deadline_while_a_quorum_is_still_connecting() {
    let calls = [
        with_wait(WAIT_MS),
        AcquireParams { keys: Keys::many(vec!["a".into(), "b".into()]), ..with_wait(WAIT_MS) },
        AcquireParams { mode: LockMode::Shared, ..with_wait(WAIT_MS) },
        AcquireParams { mode: LockMode::Semaphore(3), ..with_wait(WAIT_MS) },
    ];

    for variant in calls {
        let mut fixture = Fixture::unconnected(config(3));
        fixture.report_up(0);
        for _ in 0..3 {
            let slot = fixture.acquire(variant.clone());
            assert_eq!(fixture.run_until_event(slot, ms(WAIT_MS)), UNAVAILABLE, "{variant:?}");
            assert!(fixture.take_failure(slot).is_connecting, "the failure must not trigger a fallback");
        }
    }
}

#[test]
fn a_call_that_never_waits_still_waits_for_the_first_connections() {
    let mut fixture = Fixture::unconnected(config(3));
    let slot = fixture.acquire(no_wait());

    fixture.advance(fixture.engine.context.config().connect_timeout - ms(1));
    (0..2).for_each(|node| fixture.report_up(node));
    assert_eq!(fixture.run_until_event(slot, ms(0)), ClientEventKind::Granted);
}

#[test]
fn nodes_that_do_not_connect_within_the_connect_timeout_are_an_outage() {
    let mut fixture = Fixture::unconnected(config(3));
    let slot = fixture.acquire(no_wait());
    assert_eq!(fixture.run_until_event(slot, fixture.engine.context.config().connect_timeout), UNAVAILABLE);
    assert!(!fixture.take_failure(slot).is_connecting);
}

#[test]
fn a_short_wait_ends_with_an_attempt_if_a_quorum_is_connected_by_then() {
    let mut fixture = Fixture::unconnected(config(3));
    let slot = fixture.acquire(with_wait(50));
    (0..2).for_each(|node| fixture.report_up(node));
    assert_eq!(fixture.run_until_event(slot, ms(50)), ClientEventKind::Granted);
}

#[test]
fn the_reclaim_period_of_new_servers_counts_against_no_deadline() {
    let mut fixture = Fixture::unconnected(Config { connect_timeout: ms(100), ..Config::new(3) });
    let slots = [with_wait(50), with_wait(50), AcquireParams { keys: Keys::one("l"), ..no_wait() }]
        .map(|params| fixture.acquire(params));

    fixture.advance(ms(20));
    for node in 0..3 {
        let identity = ServerIdentity { uptime: Some(ms(0)), ..ServerIdentity::default() };
        fixture.step(EngineInput::NodeStatusChanged { node, status: NodeStatus::Up(identity) });
    }

    fixture.run_for(ms(1000));
    fixture.step(EngineInput::Release { slot: slots[0] });
    fixture.drain_events();
    assert!(
        slots.iter().all(|slot| fixture.event_log.contains(&(*slot, ClientEventKind::Granted))),
        "{:?}",
        fixture.event_log
    );
}

#[test]
fn a_call_that_never_waits_fails_as_soon_as_too_many_nodes_have_failed_to_connect() {
    let mut fixture = Fixture::unconnected(config(3));
    let slot = fixture.acquire(no_wait());
    (0..2).for_each(|node| fixture.report_down(node));
    assert_eq!(fixture.run_until_event(slot, ms(0)), UNAVAILABLE);
}

/// Slots are reused, so a later call may have a lower slot than an earlier one.
#[test]
fn calls_that_never_wait_keep_their_order_while_they_wait_for_connections() {
    for connected_nodes in [2, 3] {
        let mut fixture = Fixture::unconnected(config(3));
        let [second, first] = [0; 2].map(|client| fixture.engine.reserve(client));
        for slot in [first, second] {
            fixture.step(EngineInput::Acquire { slot, params: no_wait() });
        }

        // With two nodes, it is a timer that ends the wait for the third.
        (0..connected_nodes).for_each(|node| fixture.report_up(node));
        assert_eq!(fixture.run_until_event(first, ms(1000)), ClientEventKind::Granted, "{connected_nodes} nodes");
    }
}

#[test]
fn a_new_call_does_not_overtake_a_call_whose_wait_for_connections_has_just_ended() {
    let mut fixture = Fixture::unconnected(config(3));
    let first = fixture.acquire(no_wait());
    (0..2).for_each(|node| fixture.report_up(node));

    fixture.now = fixture.now + fixture.engine.context.config().hedge_delay();
    fixture.acquire(no_wait());
    assert_eq!(fixture.run_until_event(first, ms(1000)), ClientEventKind::Granted);
}
