//! Only its holder frees a key early. If a holder must stop while it may still be working, its keys stay for as long as
//! it was told that it could rely on them.

use super::fixture::{Fixture, OTHER_LOCK, long_wait, ms, multi_key, params};
use crate::{AcquireParams, ClientEventKind, EngineInput, LockMode, LossReason, ReleaseResult, SlotIndex};

const EXPIRED: ClientEventKind = ClientEventKind::Released(ReleaseResult::Expired);

fn renewed() -> AcquireParams {
    AcquireParams { renew: true, ..params("k", ms(1000)) }
}

impl Fixture {
    fn close_client(&mut self) {
        self.engine.end_calls(self.now, &mut self.platform, 0);
    }

    fn has_any_request(&self) -> bool {
        (0..self.nodes.len()).any(|node| self.engine.has_requests(node))
    }

    /// Takes a renewed lock on "a" and "b" with a ttl of 5 s, and loses it because "b" is deleted. Returns the call's
    /// slot.
    fn lose_one_of_two_keys(&mut self) -> SlotIndex {
        let slot = self.hold_lock(AcquireParams { renew: true, ..multi_key(&["a", "b"]) });
        self.nodes.iter_mut().for_each(|node| node.delete("b"));
        assert_eq!(self.run_until_event(slot, ms(5000)), ClientEventKind::Lost(LossReason::QuorumLost));
        slot
    }
}

#[test]
fn the_keys_of_a_client_that_closes_stay_until_their_validity_ends_and_are_gone_after_one_ttl() {
    let kinds = [
        renewed(),
        AcquireParams { mode: LockMode::Shared, ..renewed() },
        AcquireParams { hold_for_ttl: true, ..renewed() },
    ];
    // The first renewal is between the first two of these times, and the first ttl ends before the last.
    for (params, held_ms) in kinds.iter().flat_map(|params| [0, 900, 2500].map(|held_ms| (params, held_ms))) {
        let mut fixture = Fixture::new(3);
        let slot = fixture.hold_lock(params.clone());
        fixture.run_for(ms(held_ms));
        let validity = fixture.remaining(slot);

        fixture.close_client();
        assert!(!fixture.has_any_request(), "{params:?} after {held_ms} ms");
        assert!(fixture.engine.is_drained(), "the exit has nothing to wait for");

        fixture.run_for(validity - ms(1));
        assert_eq!(fixture.count_nodes_with("k"), 3, "{params:?} after {held_ms} ms");

        fixture.run_for(ms(1001) - validity);
        assert_eq!((fixture.count_nodes_with("k"), fixture.engine.resource_counts()), (0, (0, 0)));
        assert_eq!(fixture.engine.counters(0).released, 0);
    }
}

#[test]
fn a_client_that_closes_does_not_undo_the_extension_of_a_lock_with_hold_for_ttl() {
    let mut fixture = Fixture::new(3);
    let slot = fixture.hold_lock(AcquireParams { hold_for_ttl: true, ..params("k", ms(1000)) });
    fixture.step(EngineInput::Extend { slot, ttl: ms(10_000) });
    fixture.settle();
    let validity = fixture.remaining(slot);
    assert!(validity > ms(9000));

    fixture.close_client();
    fixture.run_for(validity - ms(1));
    assert_eq!(fixture.count_nodes_with("k"), 3);
}

#[test]
fn a_client_that_closes_gives_back_a_grant_that_it_has_not_accepted() {
    let mut fixture = Fixture::new(3);
    fixture.acquire(renewed());
    fixture.settle();
    assert_eq!(fixture.count_nodes_with("k"), 3);

    fixture.close_client();
    fixture.settle();
    assert_eq!((fixture.count_nodes_with("k"), fixture.engine.resource_counts()), (0, (0, 0)));
}

#[test]
fn a_lock_that_is_left_to_expire_is_not_handed_over_and_its_waiter_gets_the_key_after_the_validity() {
    let mut fixture = Fixture::new(3);
    let slot = fixture.hold_lock(renewed());
    let waiter = fixture.acquire(long_wait("k"));
    let valid_until = fixture.now + fixture.remaining(slot);

    fixture.step(EngineInput::LetExpire { slot });
    assert_eq!((fixture.remaining(slot), fixture.engine.held(0)), (ms(0), 0));

    assert_eq!(fixture.run_until_event(waiter, ms(1200)), ClientEventKind::Granted);
    assert!(fixture.now >= valid_until);
}

#[test]
fn an_extension_in_flight_fails_when_its_lock_is_left_to_expire() {
    let mut fixture = Fixture::new(3);
    let slot = fixture.hold_lock(params("k", ms(1000)));
    fixture.step(EngineInput::Extend { slot, ttl: ms(2000) });

    fixture.step(EngineInput::LetExpire { slot });
    fixture.settle();
    assert_eq!(fixture.drain_events(), [(slot, ClientEventKind::ExtendFailed)]);
}

#[test]
fn a_lock_is_cut_short_if_it_is_lost_before_the_validity_that_its_holder_was_promised_ends() {
    let mut fixture = Fixture::new(3);
    let slot = fixture.lose_one_of_two_keys();
    assert!(fixture.engine.is_cut_short(fixture.now, slot));

    let slot = fixture.hold_lock(params("k", ms(1000)));
    assert_eq!(fixture.run_until_event(slot, ms(1000)), ClientEventKind::Lost(LossReason::Expired));
    assert!(!fixture.engine.is_cut_short(fixture.now, slot));
}

#[test]
fn a_lock_is_also_cut_short_if_it_expires_early_because_a_node_has_lost_one_of_its_keys() {
    let mut fixture = Fixture::new(3);
    let slot = fixture.hold_lock(multi_key(&["a", "b"]));
    fixture.report_down(2);
    fixture.step(EngineInput::Extend { slot, ttl: ms(20_000) });
    fixture.run_for(ms(100));
    let promised_until = fixture.now + fixture.remaining(slot);

    // The quorum for "b" now needs node 2, which has missed the extension.
    fixture.nodes[0].set("b", OTHER_LOCK, promised_until);
    fixture.step(EngineInput::Extend { slot, ttl: ms(20_000) });
    fixture.run_for(ms(5000));
    assert_eq!(fixture.event_log.last(), Some(&(slot, ClientEventKind::Lost(LossReason::Expired))));

    assert!(fixture.engine.is_cut_short(fixture.now, slot));
    assert!(!fixture.engine.is_cut_short(promised_until, slot));
}

#[test]
fn a_lost_lock_whose_holder_hangs_keeps_its_other_key_for_the_validity_and_its_slot_for_one_ttl() {
    let mut fixture = Fixture::new(3);
    let slot = fixture.lose_one_of_two_keys();

    fixture.step(EngineInput::LetExpire { slot });
    fixture.run_for(ms(4950));
    assert_eq!(fixture.count_nodes_with("a"), 3);

    // Asking again does not prolong anything.
    fixture.step(EngineInput::LetExpire { slot });
    fixture.run_for(ms(50));
    assert_eq!(fixture.event_log.last(), Some(&(slot, EXPIRED)));
    assert_eq!((fixture.count_nodes_with("a"), fixture.engine.resource_counts()), (0, (0, 0)));

    let counters = fixture.engine.counters(0);
    assert_eq!((counters.lost, counters.released), (1, 0));
}

#[test]
fn the_holder_of_a_lock_that_is_left_to_expire_frees_its_keys_at_once_when_it_finishes() {
    let mut fixture = Fixture::new(3);
    let slot = fixture.lose_one_of_two_keys();
    fixture.step(EngineInput::LetExpire { slot });
    fixture.run_for(ms(100));

    fixture.step(EngineInput::Release { slot });
    fixture.settle();
    assert_eq!(fixture.drain_events(), [(slot, EXPIRED)]);
    assert_eq!((fixture.count_nodes_with("a"), fixture.engine.resource_counts()), (0, (0, 0)));
}

#[test]
fn a_release_that_crosses_the_end_of_a_lock_that_was_left_to_expire_gets_only_one_answer() {
    let mut fixture = Fixture::new(3);
    let slot = fixture.hold_lock(renewed());
    fixture.step(EngineInput::LetExpire { slot });
    fixture.advance(ms(1000));

    fixture.step(EngineInput::Release { slot });
    fixture.settle();
    assert_eq!(fixture.drain_events(), [(slot, EXPIRED)]);
}

#[test]
fn a_lock_that_is_left_to_expire_ends_after_its_current_ttl_even_if_it_had_a_longer_one() {
    let mut fixture = Fixture::new(3);
    let slot = fixture.hold_lock(params("k", ms(60_000)));
    fixture.step(EngineInput::Extend { slot, ttl: ms(1000) });
    fixture.settle();

    fixture.step(EngineInput::LetExpire { slot });
    fixture.run_for(ms(1000));
    assert_eq!(fixture.count_nodes_with("k"), 0);
}
