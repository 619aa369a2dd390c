//! The time between a quorum's grant and the moment at which JavaScript accepts it. A busy event loop can make this gap
//! longer than the lock's validity.

use core::assert_matches;

use super::fixture::{Fixture, TIMED_OUT, ms, params};
use crate::{AcquireParams, ClientEventKind, Command, EngineInput, Request, RetryPolicy};

#[test]
fn a_grant_that_is_not_accepted_yet_can_be_cancelled() {
    let mut fixture = Fixture::new(3);
    let slot = fixture.acquire(params("k", ms(1000)));
    fixture.settle();

    fixture.step(EngineInput::Cancel { slot });
    assert_eq!(fixture.drain_events(), [(slot, ClientEventKind::Cancelled)]);

    fixture.settle();
    assert_eq!((fixture.count_nodes_with("k"), fixture.engine.held(0)), (0, 0));
}

#[test]
fn a_grant_that_expires_before_it_is_accepted_counts_as_a_failed_round() {
    let mut fixture = Fixture::new(3);
    let slot = fixture.acquire(params("k", ms(100)));
    fixture.settle();

    fixture.advance(ms(150));
    assert_eq!(fixture.drain_events(), [], "JavaScript gets no event for the expired grant");
    assert_eq!(fixture.run_until_event(slot, ms(5000)), ClientEventKind::Granted);
    assert_eq!(fixture.engine.counters(0).lost, 0);
}

#[test]
fn a_process_that_is_paused_while_its_votes_arrive_does_not_report_a_free_key_as_contended() {
    for retry in [RetryPolicy::NO_WAIT, RetryPolicy::new(ms(100), ms(50), ms(50))] {
        let mut fixture = Fixture::new(3);
        let slot = fixture.acquire(AcquireParams { retry, ..params("k", ms(60_000)) });

        // When the process runs again, it reads the replies before it fires its timers.
        fixture.now = fixture.now + ms(1050);
        fixture.settle();

        assert_eq!(fixture.drain_events(), [(slot, TIMED_OUT)]);
        assert_eq!(fixture.count_nodes_with("k"), 0);
    }
}

#[test]
fn late_replies_to_renewals_do_not_count_as_grants() {
    let mut fixture = Fixture::new(3);
    let slot = fixture.acquire(AcquireParams { renew: true, ..params("k", ms(1000)) });
    fixture.settle();

    // The JavaScript thread is too busy to accept the grant. The engine sends a renewal, whose replies are delayed.
    fixture.advance(ms(200));
    fixture.step(EngineInput::Heartbeat { client: 0 });
    fixture.advance(ms(130));
    let renewals: Vec<_> = (0..3).map(|node| fixture.take_requests(node)).collect();
    fixture.advance(ms(700));
    assert_eq!(fixture.drain_events(), [], "the grant expired before it was accepted");

    for (node, requests) in renewals.iter().enumerate() {
        assert_matches!(requests[..], [Request { command: Command::Extend { .. }, .. }]);
        fixture.execute(node, &requests[0]);
    }
    assert_eq!(fixture.drain_events(), []);

    let ClientEventKind::Granted = fixture.run_until_event(slot, ms(5000)) else {
        panic!("the call must acquire the free key")
    };
}

#[test]
fn a_grant_that_expires_on_a_blocked_thread_does_not_hold_up_other_clients() {
    let mut fixture = Fixture::new(3);
    let other = fixture.engine.add_client(fixture.now, "").unwrap();
    let blocked = fixture.engine.reserve(other);
    fixture.step(EngineInput::Acquire { slot: blocked, params: params("k", ms(100)) });

    let slot = fixture.acquire(params("k", ms(1000)));
    assert_eq!(fixture.run_until_event(slot, ms(500)), ClientEventKind::Granted);
}
