//! How a lease is handed over.

use super::fixture::{Fixture, call, ms};
use crate::{AcquireParams, ClientEventKind, Command, Event, Keys, LockId, LockMode, ReleaseResult, RetryPolicy, Slot};

pub(super) const OTHER: LockId = LockId::NIL;

pub(super) fn patient(key: &str) -> AcquireParams {
    let retry = RetryPolicy::new(ms(60_000), ms(30_000), ms(30_000));
    AcquireParams { retry, ..call(key, ms(5000)) }
}

impl Fixture {
    fn asked(&self) -> Vec<bool> {
        (0..self.nodes.len()).map(|node| self.core.has_requests(node)).collect()
    }
}

#[test]
fn a_lease_is_handed_over_without_a_request() {
    let mut script = Fixture::new(3);
    let first = script.grant(patient("k"));
    script.settle();
    let second = script.acquire(patient("k"));
    script.step(Event::Release { slot: first });
    assert_eq!(script.asked(), [false; 3]);
    let kinds: Vec<ClientEventKind> = script.drain().into_iter().map(|(_, kind)| kind).collect();
    assert!(kinds.contains(&ClientEventKind::Granted) && kinds.len() == 2, "{kinds:?}");
    assert!(script.remaining(second) > ms(4000));
    assert_eq!(script.remaining(first), ms(0));
}

/// So a crowd that shares a key need not ask for each call. Other processes may try after the turn of this one.
#[test]
fn a_shared_lease_is_handed_over_in_its_turn_if_a_call_waits_for_room_to_ask() {
    let mut script = Fixture::new(3);
    let slots: Vec<Slot> =
        (0..3000).map(|_| script.acquire(AcquireParams { mode: LockMode::Shared, ..patient("k") })).collect();
    script.settle();
    assert_eq!(script.drain().len(), 1024);
    script.step(Event::Release { slot: slots[0] });
    let released = ClientEventKind::Released(ReleaseResult::Valid);
    assert_eq!(script.drain(), [(slots[2999], ClientEventKind::Granted), (slots[0], released)]);
    let is_release = |command: &Command| command.is_release();
    assert!(!script.commands(0).iter().any(is_release));
    script.now = script.now + ms(60);
    script.step(Event::Release { slot: slots[1] });
    assert_eq!(script.drain(), []);
    assert!(script.commands(0).iter().any(is_release));
}

/// Otherwise others would wait for the ttl of the first call if the process dies.
#[test]
fn a_call_with_a_shorter_ttl_gets_a_key_that_lasts_no_longer() {
    for extends in [false, true] {
        let mut script = Fixture::new(3);
        let first = script.grant(AcquireParams { ttl: if extends { ms(1000) } else { ms(10_000) }, ..patient("k") });
        script.settle();
        if extends {
            // One node has confirmed that, and no quorum.
            script.step(Event::Extend { slot: first, ttl: ms(10_000) });
            script.deliver(0);
        }
        let second = script.acquire(AcquireParams { ttl: ms(1000), ..patient("k") });
        script.step(Event::Release { slot: first });
        assert_eq!(script.run(second, ms(10)), ClientEventKind::Granted);
        script.settle();
        for node in &script.nodes {
            assert!(node.remaining(script.now, "k") <= Some(ms(1050)), "{:?}", node.remaining(script.now, "k"));
        }
    }
}

#[test]
fn a_lease_with_too_little_time_left_is_extended_before_its_hand_over() {
    let mut script = Fixture::new(3);
    let first = script.grant(patient("k"));
    script.settle();
    let second = script.acquire(patient("k"));
    script.now = script.now + ms(3000);
    script.step(Event::Release { slot: first });
    assert_eq!(script.asked(), [true; 3], "two seconds are left, and the next call wants five");
    assert_eq!(script.run(second, ms(10)), ClientEventKind::Granted);
    assert!(script.remaining(second) > ms(4500));
}

pub(super) fn several(keys: &[&str]) -> AcquireParams {
    AcquireParams { keys: Keys::many(keys.iter().map(|key| Box::from(*key)).collect()), ..patient("k") }
}

#[test]
fn a_lease_is_handed_over_only_to_a_call_for_the_same_keys() {
    for (next, is_handed_over) in [(&["k", "l"][..], true), (&["k"], false), (&["k", "l", "m"], false)] {
        let mut script = Fixture::new(3);
        let first = script.grant(several(&["l", "k"]));
        script.settle();
        let slot = script.acquire(several(next));
        script.drain();
        script.step(Event::Release { slot: first });
        let granted = script.drain().contains(&(slot, ClientEventKind::Granted));
        assert_eq!((granted, script.core.has_requests(0)), (is_handed_over, !is_handed_over), "{next:?}");
        script.settle();
        assert!(is_handed_over || script.run(slot, ms(10)) == ClientEventKind::Granted);
    }
}
