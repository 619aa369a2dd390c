//! Handover: a holder passes its lease directly to the next local waiter, without releasing it on the nodes.

use super::fixture::{Fixture, long_wait, ms, multi_key};
use crate::{AcquireParams, ClientEventKind, Command, EngineInput, LockMode, ReleaseResult, SlotIndex};

impl Fixture {
    /// For each node, whether the engine has a request to send to it.
    fn pending_requests(&self) -> Vec<bool> {
        (0..self.nodes.len()).map(|node| self.engine.has_requests(node)).collect()
    }
}

#[test]
fn a_lease_is_handed_over_without_a_request() {
    let mut fixture = Fixture::new(3);
    let first = fixture.hold_lock(long_wait("k"));
    fixture.settle();
    let second = fixture.acquire(long_wait("k"));

    fixture.step(EngineInput::Release { slot: first });
    assert_eq!(fixture.pending_requests(), [false; 3]);

    let kinds: Vec<ClientEventKind> = fixture.drain_events().into_iter().map(|(_, kind)| kind).collect();
    assert!(kinds.contains(&ClientEventKind::Granted) && kinds.len() == 2, "{kinds:?}");
    assert!(fixture.remaining(second) > ms(4000));
    assert_eq!(fixture.remaining(first), ms(0));
}

/// This saves a round for each of many shared calls. Once the time slice has ended, the lease is released instead, so
/// that other processes get a chance.
#[test]
fn a_shared_lease_is_handed_over_within_the_time_slice_to_a_call_that_waits_for_the_window() {
    let mut fixture = Fixture::new(3);
    let slots: Vec<SlotIndex> =
        (0..3000).map(|_| fixture.acquire(AcquireParams { mode: LockMode::Shared, ..long_wait("k") })).collect();
    fixture.settle();
    assert_eq!(fixture.drain_events().len(), 1024);

    fixture.step(EngineInput::Release { slot: slots[0] });
    let released = ClientEventKind::Released(ReleaseResult::Valid);
    assert_eq!(fixture.drain_events(), [(slots[2999], ClientEventKind::Granted), (slots[0], released)]);

    let is_release = |command: &Command| command.is_release();
    assert!(!fixture.take_commands(0).iter().any(is_release));

    fixture.now = fixture.now + ms(60);
    fixture.step(EngineInput::Release { slot: slots[1] });
    assert_eq!(fixture.drain_events(), []);
    assert!(fixture.take_commands(0).iter().any(is_release));
}

/// Otherwise, if the process died, other processes would have to wait for the first call's longer TTL.
#[test]
fn a_call_with_a_shorter_ttl_does_not_inherit_a_longer_lived_key() {
    for extends in [false, true] {
        let mut fixture = Fixture::new(3);
        let first =
            fixture.hold_lock(AcquireParams { ttl: if extends { ms(1000) } else { ms(10_000) }, ..long_wait("k") });
        fixture.settle();
        if extends {
            // Only one node acknowledges the extension, which is less than a quorum.
            fixture.step(EngineInput::Extend { slot: first, ttl: ms(10_000) });
            fixture.deliver(0);
        }

        let second = fixture.acquire(AcquireParams { ttl: ms(1000), ..long_wait("k") });
        fixture.step(EngineInput::Release { slot: first });
        assert_eq!(fixture.run_until_event(second, ms(10)), ClientEventKind::Granted);

        fixture.settle();
        for node in &fixture.nodes {
            assert!(node.remaining(fixture.now, "k") <= Some(ms(1050)), "{:?}", node.remaining(fixture.now, "k"));
        }
    }
}

#[test]
fn a_lease_with_too_little_validity_left_is_extended_before_its_handover() {
    let mut fixture = Fixture::new(3);
    let first = fixture.hold_lock(long_wait("k"));
    fixture.settle();
    let second = fixture.acquire(long_wait("k"));

    fixture.now = fixture.now + ms(3000);
    fixture.step(EngineInput::Release { slot: first });
    assert_eq!(fixture.pending_requests(), [true; 3], "two seconds are left, but the next call needs five");
    assert_eq!(fixture.run_until_event(second, ms(10)), ClientEventKind::Granted);
    assert!(fixture.remaining(second) > ms(4500));
}

#[test]
fn a_lease_is_handed_over_only_to_a_call_for_the_same_keys() {
    for (next, is_handed_over) in [(&["k", "l"][..], true), (&["k"], false), (&["k", "l", "m"], false)] {
        let mut fixture = Fixture::new(3);
        let first = fixture.hold_lock(multi_key(&["l", "k"]));
        fixture.settle();
        let slot = fixture.acquire(multi_key(next));
        fixture.drain_events();

        fixture.step(EngineInput::Release { slot: first });
        let granted = fixture.drain_events().contains(&(slot, ClientEventKind::Granted));
        assert_eq!((granted, fixture.engine.has_requests(0)), (is_handed_over, !is_handed_over), "{next:?}");

        fixture.settle();
        assert!(is_handed_over || fixture.run_until_event(slot, ms(10)) == ClientEventKind::Granted);
    }
}
