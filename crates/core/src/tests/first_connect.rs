//! How long the first calls wait for connections.

use super::fixture::{Fixture, UNAVAILABLE, call, config, ms};
use crate::{AcquireParams, ClientEventKind, Config, Event, Keys, LockMode, NodeStatus, RetryPolicy, ServerIdentity};

const WAIT: u64 = 300;

fn within(wait: u64) -> AcquireParams {
    AcquireParams { retry: RetryPolicy::new(ms(wait), ms(50), ms(1000)), ..call("k", ms(1000)) }
}

fn once() -> AcquireParams {
    AcquireParams { retry: RetryPolicy::NO_WAIT, ..call("k", ms(1000)) }
}

#[test]
fn calls_end_with_their_wait_although_two_of_three_nodes_were_never_reached() {
    let kinds = [
        within(WAIT),
        AcquireParams { keys: Keys::many(vec!["a".into(), "b".into()]), ..within(WAIT) },
        AcquireParams { mode: LockMode::Shared, ..within(WAIT) },
        AcquireParams { mode: LockMode::Semaphore(3), ..within(WAIT) },
    ];
    for kind in kinds {
        let mut script = Fixture::unconnected(config(3));
        script.up(0);
        for _ in 0..3 {
            let slot = script.acquire(kind.clone());
            assert_eq!(script.run(slot, ms(WAIT)), UNAVAILABLE, "{kind:?}");
            assert!(script.failure(slot).is_connecting, "so the call does not fall back");
        }
    }
}

#[test]
fn a_call_that_tries_once_waits_for_the_first_connections() {
    let mut script = Fixture::unconnected(config(3));
    let slot = script.acquire(once());
    script.advance(script.core.context.config().connect_timeout - ms(1));
    (0..2).for_each(|node| script.up(node));
    assert_eq!(script.run(slot, ms(0)), ClientEventKind::Granted);
}

#[test]
fn nodes_that_stay_silent_for_the_connect_timeout_are_an_outage() {
    let mut script = Fixture::unconnected(config(3));
    let slot = script.acquire(once());
    assert_eq!(script.run(slot, script.core.context.config().connect_timeout), UNAVAILABLE);
    assert!(!script.failure(slot).is_connecting);
}

#[test]
fn a_short_wait_ends_with_an_attempt_if_a_quorum_is_connected_by_then() {
    let mut script = Fixture::unconnected(config(3));
    let slot = script.acquire(within(50));
    (0..2).for_each(|node| script.up(node));
    assert_eq!(script.run(slot, ms(50)), ClientEventKind::Granted);
}

#[test]
fn the_second_in_which_new_servers_grant_nothing_counts_against_no_deadline() {
    let mut script = Fixture::unconnected(Config { connect_timeout: ms(100), ..Config::new(3) });
    let slots =
        [within(50), within(50), AcquireParams { keys: Keys::one("l"), ..once() }].map(|call| script.acquire(call));
    script.advance(ms(20));
    for node in 0..3 {
        let identity = ServerIdentity { uptime: Some(ms(0)), ..ServerIdentity::default() };
        script.step(Event::NodeStatusChanged { node, status: NodeStatus::Up(identity) });
    }

    script.live(ms(1000));
    script.step(Event::Release { slot: slots[0] });
    script.drain();
    assert!(slots.iter().all(|slot| script.kinds.contains(&(*slot, ClientEventKind::Granted))), "{:?}", script.kinds);
}

#[test]
fn a_single_round_fails_as_soon_as_too_many_nodes_have_failed() {
    let mut script = Fixture::unconnected(config(3));
    let slot = script.acquire(once());
    (0..2).for_each(|node| script.down(node));
    assert_eq!(script.run(slot, ms(0)), UNAVAILABLE);
}
