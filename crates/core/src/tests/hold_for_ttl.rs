//! Locks with `holdForTtl`, which stay taken until their TTL has passed since the grant, even if the user's function
//! finishes earlier.

use core::assert_matches;

use super::fixture::{Fixture, config, long_wait, ms, params};
use crate::{AcquireParams, ClientEventKind, Config, EngineInput, LockId, ReleaseResult, RetryPolicy, SlotIndex};

const KEPT: ClientEventKind = ClientEventKind::Released(ReleaseResult::HeldForTtl);

fn with_hold_for_ttl(ttl_ms: u64) -> AcquireParams {
    AcquireParams { hold_for_ttl: true, ..params("k", ms(ttl_ms)) }
}

impl Fixture {
    /// Reports that the holder's function has finished, and delivers the resulting requests.
    fn hold_for_ttl(&mut self, slot: SlotIndex) {
        self.step(EngineInput::HoldForTtl { slot });
        self.settle();
    }

    /// Lets `span_ms` milliseconds pass, firing each timer when it is due. Client events stay unread.
    fn run_timers_for(&mut self, span_ms: u64) {
        let end = self.now + ms(span_ms);
        while self.now < end {
            self.now = self.engine.next_timer().unwrap_or(end).min(end).max(self.now);
            self.step(EngineInput::Tick);
            self.settle();
        }
    }
}

#[test]
fn a_lock_held_for_its_ttl_has_no_holder_but_stays_taken_until_its_ttl_has_passed() {
    let mut fixture = Fixture::new(3);
    let slot = fixture.hold_lock(with_hold_for_ttl(1000));
    fixture.run_timers_for(100);

    fixture.hold_for_ttl(slot);
    assert_eq!(fixture.drain_events(), [(slot, KEPT)]);
    assert_eq!((fixture.remaining(slot), fixture.engine.held(0)), (ms(0), 0));

    fixture.run_timers_for(890);
    assert_eq!(fixture.count_nodes_with("k"), 3);

    let other = fixture.acquire(AcquireParams { retry: RetryPolicy::NO_WAIT, ..params("k", ms(1000)) });
    assert_matches!(fixture.run_until_event(other, ms(500)), ClientEventKind::Failed(_));

    fixture.take_failure(other);
    fixture.run_timers_for(20);
    assert_eq!(fixture.count_nodes_with("k"), 0);
    assert_eq!(fixture.engine.resource_counts(), (0, 0));
}

#[test]
fn the_ttl_of_a_lock_held_for_its_ttl_begins_when_its_holder_accepts_the_grant() {
    // Either the replies take 200 ms, or the holder's event loop is busy for that long.
    for (reply_delay, accept_delay) in [(200, 0), (0, 200)] {
        let mut fixture = Fixture::new(3);
        let slot = fixture.acquire(with_hold_for_ttl(1000));

        let requests: Vec<_> = (0..3)
            .flat_map(|node| fixture.take_requests(node).into_iter().map(move |request| (node, request)))
            .collect();
        let replies: Vec<_> = requests
            .iter()
            .map(|(node, request)| (*node, fixture.nodes[*node].execute(fixture.now, request)))
            .collect();

        fixture.run_timers_for(reply_delay);
        replies.into_iter().for_each(|(node, envelope)| fixture.step(EngineInput::Reply { node, envelope }));
        fixture.run_timers_for(accept_delay);
        assert_eq!(fixture.drain_events(), [(slot, ClientEventKind::Granted)]);

        fixture.hold_for_ttl(slot);
        fixture.drain_events();
        fixture.run_timers_for(995);
        assert_eq!(fixture.count_nodes_with("k"), 3, "{reply_delay} {accept_delay}");

        fixture.run_timers_for(10);
        assert_eq!(fixture.count_nodes_with("k"), 0);
    }
}

#[test]
fn a_lock_held_for_its_ttl_lasts_its_whole_ttl_however_late_its_holder_accepts_the_grant() {
    const TTL: u64 = 4000;
    for accept_delay in (0..TTL).step_by(10) {
        let mut fixture = Fixture::with_config(Config { node_timeout: ms(2000), ..config(3) });
        let slot = fixture.acquire(AcquireParams { hold_for_ttl: true, ..params("k", ms(TTL)) });
        fixture.settle();
        fixture.run_timers_for(accept_delay);

        if fixture.drain_events() == [(slot, ClientEventKind::Granted)] {
            fixture.hold_for_ttl(slot);
            fixture.run_timers_for(TTL - 5);
            assert_eq!(fixture.count_nodes_with("k"), 3, "after {accept_delay} ms");
        }
    }
}

#[test]
fn a_lock_that_finishes_after_its_ttl_is_released_at_once() {
    let mut fixture = Fixture::new(3);
    let slot = fixture.hold_lock(AcquireParams { renew: true, ..with_hold_for_ttl(1000) });
    fixture.run_timers_for(1500);

    fixture.hold_for_ttl(slot);
    assert_eq!(fixture.drain_events(), [(slot, ClientEventKind::Released(ReleaseResult::Valid))]);
    assert_eq!(fixture.count_nodes_with("k"), 0);
}

#[test]
fn a_renewed_lock_is_kept_only_until_its_original_ttl_ends() {
    let mut fixture = Fixture::new(3);
    let slot = fixture.hold_lock(AcquireParams { renew: true, ..with_hold_for_ttl(1000) });
    fixture.run_timers_for(900);

    fixture.hold_for_ttl(slot);
    fixture.drain_events();
    fixture.run_timers_for(110);
    assert_eq!(fixture.count_nodes_with("k"), 0, "the keys must go although renewals have extended them");
}

#[test]
fn a_local_call_can_acquire_a_lock_held_for_its_ttl_whose_key_was_deleted() {
    let mut fixture = Fixture::new(3);
    let slot = fixture.hold_lock(with_hold_for_ttl(100_000));
    fixture.hold_for_ttl(slot);
    fixture.drain_events();

    fixture.nodes.iter_mut().for_each(|node| node.delete("k"));
    fixture.hold_lock(AcquireParams { retry: RetryPolicy::NO_WAIT, ..params("k", ms(1000)) });
}

#[test]
fn a_lock_held_for_its_ttl_does_not_take_its_key_back_from_a_later_holder() {
    let mut fixture = Fixture::new(3);
    let slot = fixture.hold_lock(with_hold_for_ttl(100_000));
    fixture.hold_for_ttl(slot);

    let next = LockId::from_bits(9, 9);
    let expiry = fixture.now + ms(100_000);
    fixture.nodes.iter_mut().for_each(|node| node.set("k", next, expiry));

    for node in 0..3 {
        fixture.report_down(node);
        fixture.report_up(node);
        fixture.run_timers_for(1000);
    }

    assert!(fixture.nodes.iter().all(|node| node.holder(fixture.now, "k") == Some(next)));
}

#[test]
fn the_next_holder_of_a_lock_held_for_its_ttl_also_keeps_it_for_a_whole_ttl() {
    let mut fixture = Fixture::new(3);
    let first = fixture.hold_lock(with_hold_for_ttl(1000));
    let next = fixture.acquire(AcquireParams { hold_for_ttl: true, ..long_wait("k") });

    fixture.hold_for_ttl(first);
    assert_eq!(fixture.drain_events(), [(first, KEPT)]);

    fixture.run_timers_for(990);
    assert_eq!(fixture.drain_events(), []);

    // No node sends notifications in this test, and the keys outlive the lock slightly, so allow some time.
    assert_eq!(fixture.run_until_event(next, ms(350)), ClientEventKind::Granted);

    let granted_at = fixture.now;
    fixture.hold_for_ttl(next);
    fixture.drain_events();
    fixture.run_timers_for(4980);
    assert_eq!(fixture.count_nodes_with("k"), 3, "{:?} after {granted_at:?}", fixture.now);

    fixture.run_timers_for(40);
    assert_eq!(fixture.count_nodes_with("k"), 0);
}

#[test]
fn closing_a_client_leaves_its_lock_held_for_its_ttl_taken_even_if_the_job_is_still_running() {
    for is_done in [true, false] {
        let mut fixture = Fixture::new(3);
        let slot = fixture.hold_lock(with_hold_for_ttl(1000));
        if is_done {
            fixture.hold_for_ttl(slot);
            fixture.drain_events();
        }

        let now = fixture.now;
        fixture.engine.end_calls(now, &mut fixture.platform, 0);
        fixture.settle();
        assert_eq!(fixture.count_nodes_with("k"), 3);

        fixture.run_timers_for(1100);
        assert_eq!((fixture.count_nodes_with("k"), fixture.engine.resource_counts()), (0, (0, 0)));
    }
}

#[test]
fn a_holder_that_is_cut_off_keeps_the_validity_that_renewals_have_promised() {
    let mut fixture = Fixture::new(3);
    let slot = fixture.hold_lock(AcquireParams { renew: true, ..with_hold_for_ttl(5000) });
    fixture.run_timers_for(4000);
    let promised_end = fixture.now + fixture.remaining(slot);

    let now = fixture.now;
    fixture.engine.end_calls(now, &mut fixture.platform, 0);
    fixture.settle();
    assert!(fixture.nodes.iter().all(|node| node.expiry("k") >= Some(promised_end)));
}

#[test]
fn a_renewed_key_is_shortened_after_the_renewal_in_flight_and_before_the_call_ends() {
    let mut fixture = Fixture::new(3);
    let slot = fixture.hold_lock(AcquireParams { renew: true, ..with_hold_for_ttl(5000) });
    let original_end = fixture.now + ms(5000);
    fixture.run_timers_for(1400);
    fixture.advance(ms(300));
    let renewal = fixture.take_requests(0);
    fixture.settle();

    fixture.hold_for_ttl(slot);
    assert_eq!(fixture.drain_events(), [], "node 0 has not shortened its key yet");

    fixture.execute(0, &renewal[0]);
    fixture.settle();
    assert_eq!(fixture.drain_events(), [(slot, KEPT)]);

    // The process may exit now, so the keys must expire on time without a release.
    for node in &fixture.nodes {
        let expiry = node.expiry("k").unwrap();
        assert!(
            original_end < expiry && expiry < original_end + ms(100),
            "{:?}",
            expiry.saturating_duration_since(original_end)
        );
    }
}

#[test]
fn an_unresponsive_node_delays_the_call_of_a_lock_held_for_its_ttl_by_at_most_two_timeouts() {
    let mut fixture = Fixture::new(3);
    let slot = fixture.hold_lock(AcquireParams { renew: true, ..with_hold_for_ttl(5000) });
    fixture.run_timers_for(2000);

    fixture.step(EngineInput::HoldForTtl { slot });
    fixture.take_requests(0);
    fixture.run_timers_for(2000);
    assert_eq!(fixture.drain_events(), [(slot, KEPT)]);
}
