//! Explicit calls of `extend()`, and how they interact with renewal and repair.

use super::fixture::{Fixture, ms, params};
use crate::{AcquireParams, ClientEventKind, Command, EngineInput, LossReason, NodeErrorKind};

#[test]
fn a_short_extension_shortens_the_validity_but_never_the_key_on_a_node() {
    let mut fixture = Fixture::new(3);
    let slot = fixture.hold_lock(params("k", ms(1000)));

    fixture.step(EngineInput::Extend { slot, ttl: ms(5000) });
    assert_eq!(fixture.run_until_event(slot, ms(100)), ClientEventKind::Extended { ttl_ms: 5000 });
    assert_eq!(fixture.remaining(slot), ms(5000 - 52));

    fixture.step(EngineInput::Extend { slot, ttl: ms(100) });
    assert_eq!(fixture.run_until_event(slot, ms(100)), ClientEventKind::Extended { ttl_ms: 100 });
    assert_eq!(fixture.remaining(slot), ms(100 - 3));
    assert_eq!(fixture.nodes[0].expiry("k"), Some(fixture.now + ms(5050)), "the node retains the later expiry");
}

#[test]
fn an_extension_that_no_quorum_acknowledges_fails_when_the_lock_is_lost() {
    let mut fixture = Fixture::new(3);
    let slot = fixture.hold_lock(params("k", ms(1000)));

    fixture.step(EngineInput::Extend { slot, ttl: ms(5000) });
    for node in 0..3 {
        fixture.fail_requests(node, NodeErrorKind::NoPerm);
    }

    let mut kinds = Vec::new();
    while !kinds.contains(&ClientEventKind::Lost(LossReason::Expired)) {
        fixture.now = fixture.engine.next_timer().unwrap();
        fixture.step(EngineInput::Tick);
        for node in 0..3 {
            fixture.fail_requests(node, NodeErrorKind::NoPerm);
        }
        kinds.extend(fixture.drain_events().into_iter().map(|(_, kind)| kind));
    }

    assert_eq!(kinds, [ClientEventKind::ExtendFailed, ClientEventKind::Lost(LossReason::Expired)]);
}

#[test]
fn an_extension_waits_for_a_renewal_in_flight() {
    let mut fixture = Fixture::new(3);
    let slot = fixture.hold_lock(AcquireParams { renew: true, ..params("k", ms(1000)) });
    fixture.advance(ms(330));

    fixture.step(EngineInput::Extend { slot, ttl: ms(3000) });
    fixture.settle();
    assert_eq!(fixture.drain_events(), [(slot, ClientEventKind::Extended { ttl_ms: 3000 })]);
    assert_eq!(fixture.remaining(slot), ms(3000 - 32));
}

#[test]
fn extending_a_lost_lock_fails() {
    let mut fixture = Fixture::new(3);
    let slot = fixture.hold_lock(params("k", ms(100)));
    fixture.advance(ms(100));
    fixture.drain_events();

    fixture.step(EngineInput::Extend { slot, ttl: ms(100) });
    assert_eq!(fixture.drain_events(), [(slot, ClientEventKind::ExtendFailed)]);
}

#[test]
fn a_repaired_key_lives_at_least_as_long_as_the_lock_is_valid() {
    let mut fixture = Fixture::new(3);
    let slot = fixture.hold_lock(AcquireParams { renew: true, ..params("k", ms(1000)) });
    fixture.settle();

    fixture.nodes[0].restart_empty();
    let repair = (0..2000).find_map(|_| {
        let validity = fixture.remaining(slot) - ms(1);
        fixture.advance(ms(1));
        let requests = fixture.take_requests(0);
        requests.iter().for_each(|request| fixture.execute(0, request));
        (1..3).for_each(|node| fixture.deliver(node));
        requests.iter().find_map(|request| match request.command {
            Command::Repair { ttl_ms } => Some((ms(ttl_ms), validity)),
            _ => None,
        })
    });

    let (ttl, validity) = repair.expect("the node must be repaired");
    assert!(
        ttl > validity + validity / 100 + ms(50) && ttl < validity + ms(70),
        "a TTL of {ttl:?} for a validity of {validity:?}"
    );
}
