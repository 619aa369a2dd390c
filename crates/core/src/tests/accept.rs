//! The time between a grant and the moment when JavaScript accepts it.

use super::fixture::{Fixture, call, ms};
use crate::{AcquireParams, ClientEventKind, Command, Event, Request};

#[test]
fn a_grant_that_was_not_taken_yet_can_be_cancelled() {
    let mut script = Fixture::new(3);
    let slot = script.acquire(call("k", ms(1000)));
    script.settle();
    script.step(Event::Cancel { slot });
    assert_eq!(script.drain(), [(slot, ClientEventKind::Cancelled)]);
    script.settle();
    assert_eq!((script.holders("k"), script.core.held(0)), (0, 0));
}

#[test]
fn a_grant_that_expired_before_it_was_taken_is_a_failed_round() {
    let mut script = Fixture::new(3);
    let slot = script.acquire(call("k", ms(100)));
    script.settle();
    script.advance(ms(150));
    assert_eq!(script.drain(), [], "JavaScript does not hear of the expired grant");
    assert_eq!(script.run(slot, ms(5000)), ClientEventKind::Granted);
    assert_eq!(script.core.counters(0).lost, 0);
}

#[test]
fn late_replies_to_renewals_do_not_count_as_grants() {
    let mut script = Fixture::new(3);
    let slot = script.acquire(AcquireParams { renew: true, ..call("k", ms(1000)) });
    script.settle();
    // The JavaScript thread is busy. The nodes receive the renewal, and their answers take long.
    script.advance(ms(200));
    script.step(Event::Heartbeat { client: 0 });
    script.advance(ms(130));
    let renewals: Vec<_> = (0..3).map(|node| script.take(node)).collect();
    script.advance(ms(700));
    assert_eq!(script.drain(), [], "the grant expired before it was taken");
    for (node, requests) in renewals.iter().enumerate() {
        assert!(matches!(requests[..], [Request { command: Command::Extend { .. }, .. }]), "{requests:?}");
        script.execute(node, &requests[0]);
    }
    assert_eq!(script.drain(), []);
    let ClientEventKind::Granted = script.run(slot, ms(5000)) else { panic!("the key is free") };
}

#[test]
fn a_grant_that_expires_at_a_blocked_thread_does_not_keep_the_others_waiting() {
    let mut script = Fixture::new(3);
    let other = script.core.add_client(script.now, "").unwrap();
    let blocked = script.core.reserve(other);
    script.step(Event::Acquire { slot: blocked, params: call("k", ms(100)) });
    let slot = script.acquire(call("k", ms(1000)));
    assert_eq!(script.run(slot, ms(500)), ClientEventKind::Granted);
}
