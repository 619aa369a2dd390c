//! The user extends a lock.

use super::fixture::{Fixture, call, ms};
use crate::{AcquireParams, ClientEventKind, Command, Event, LossReason, NodeErrorKind};

#[test]
fn a_short_extension_shortens_the_handle_but_never_the_key_on_a_node() {
    let mut script = Fixture::new(3);
    let slot = script.grant(call("k", ms(1000)));
    script.step(Event::Extend { slot, ttl: ms(5000) });
    assert_eq!(script.run(slot, ms(100)), ClientEventKind::Extended { ttl_ms: 5000 });
    assert_eq!(script.remaining(slot), ms(5000 - 52));
    script.step(Event::Extend { slot, ttl: ms(100) });
    assert_eq!(script.run(slot, ms(100)), ClientEventKind::Extended { ttl_ms: 100 });
    assert_eq!(script.remaining(slot), ms(100 - 3));
    assert_eq!(script.nodes[0].expiry("k"), Some(script.now + ms(5050)), "the node keeps the longer time");
}

#[test]
fn an_extension_that_no_quorum_confirms_fails_when_the_lock_is_lost() {
    let mut script = Fixture::new(3);
    let slot = script.grant(call("k", ms(1000)));
    script.step(Event::Extend { slot, ttl: ms(5000) });
    for node in 0..3 {
        script.fail(node, NodeErrorKind::NoPerm);
    }
    let mut kinds = Vec::new();
    while !kinds.contains(&ClientEventKind::Lost(LossReason::Expired)) {
        script.now = script.core.next_timer().unwrap();
        script.step(Event::Tick);
        for node in 0..3 {
            script.fail(node, NodeErrorKind::NoPerm);
        }
        kinds.extend(script.drain().into_iter().map(|(_, kind)| kind));
    }
    assert_eq!(kinds, [ClientEventKind::ExtendFailed, ClientEventKind::Lost(LossReason::Expired)]);
}

#[test]
fn an_extension_waits_for_a_renewal_under_way() {
    let mut script = Fixture::new(3);
    let slot = script.grant(AcquireParams { renew: true, ..call("k", ms(1000)) });
    script.advance(ms(330));
    script.step(Event::Extend { slot, ttl: ms(3000) });
    script.settle();
    assert_eq!(script.drain(), [(slot, ClientEventKind::Extended { ttl_ms: 3000 })]);
    assert_eq!(script.remaining(slot), ms(3000 - 32));
}

#[test]
fn extending_a_lost_lock_fails() {
    let mut script = Fixture::new(3);
    let slot = script.grant(call("k", ms(100)));
    script.advance(ms(100));
    script.drain();
    script.step(Event::Extend { slot, ttl: ms(100) });
    assert_eq!(script.drain(), [(slot, ClientEventKind::ExtendFailed)]);
}

#[test]
fn a_key_that_a_node_had_lost_lives_at_least_as_long_as_the_handle() {
    let mut script = Fixture::new(3);
    let slot = script.grant(AcquireParams { renew: true, ..call("k", ms(1000)) });
    script.settle();
    script.nodes[0].restart_empty();
    let filled = (0..2000).find_map(|_| {
        let left = script.remaining(slot) - ms(1);
        script.advance(ms(1));
        let requests = script.take(0);
        requests.iter().for_each(|request| script.execute(0, request));
        (1..3).for_each(|node| script.deliver(node));
        requests.iter().find_map(|request| match request.command {
            Command::Repair { ttl_ms } => Some((ms(ttl_ms), left)),
            _ => None,
        })
    });
    let (ttl, left) = filled.expect("the node gets the key back");
    assert!(ttl > left + left / 100 + ms(50) && ttl < left + ms(70), "{ttl:?}, with {left:?} left");
}
