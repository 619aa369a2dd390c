//! Yielding without notifications. When its time slice ends, a process holds its own waiters back for a moment, so that
//! processes that poll get a chance to acquire.

use super::fixture::{CONTENDED, Fixture, config, long_wait, ms, multi_key, params};
use crate::{
    AcquireParams, ChannelId, ClientEventKind, Config, EngineInput, LocalBlocker, LockId, NodeErrorKind, RetryPolicy,
    SlotIndex, Ticket, VoteReport,
};

const TIME_SLICE_MS: u64 = 20;

/// Releases `holder` after the process's time slice has ended, on nodes without pub/sub. Returns the slot of the call
/// `next`, which began before the release.
fn release_after_time_slice(holder: AcquireParams, next: AcquireParams) -> (Fixture, SlotIndex) {
    let mut fixture = Fixture::with_config(Config { time_slice: ms(TIME_SLICE_MS), ..config(3) });
    (0..3).for_each(|node| fixture.step(EngineInput::Subscribed { node, channel: None }));
    let first = fixture.hold_lock(holder);
    fixture.settle();
    let slot = fixture.acquire(next);

    fixture.advance(ms(TIME_SLICE_MS));
    fixture.step(EngineInput::Release { slot: first });
    fixture.settle();
    fixture.drain_events();
    (fixture, slot)
}

fn is_free(fixture: &mut Fixture, key: &str) -> bool {
    (0..3).all(|node| fixture.nodes[node].holder(fixture.now, key).is_none())
}

#[test]
fn a_process_yields_the_key_when_its_time_slice_has_ended() {
    for keys in [&["k"][..], &["k", "l"]] {
        let (mut fixture, slot) = release_after_time_slice(multi_key(keys), multi_key(keys));
        assert!(keys.iter().all(|key| is_free(&mut fixture, key)));
        assert_eq!(
            fixture.run_until_event(slot, ms(100)),
            ClientEventKind::Granted,
            "the waiter acquires if no other process does"
        );
    }
}

#[test]
fn a_process_that_has_transferred_a_key_yields_before_it_takes_the_key_again() {
    let mut fixture = Fixture::new(3);
    (0..3).for_each(|node| fixture.step(EngineInput::Subscribed { node, channel: None }));
    let slot = fixture.hold_lock(params("k", ms(1000)));
    fixture.step(EngineInput::Transfer { slot, ticket: Ticket { id: LockId::for_ticket(7), ttl: ms(1000) } });
    fixture.run_for(ms(2000));

    let again = fixture.acquire(long_wait("k"));
    fixture.settle();
    assert!(is_free(&mut fixture, "k"));
    assert_eq!(fixture.run_until_event(again, ms(100)), ClientEventKind::Granted);
}

#[test]
fn a_process_also_yields_when_it_has_just_found_out_that_the_queue_still_refuses_it() {
    let mut fixture = Fixture::with_config(Config { time_slice: ms(TIME_SLICE_MS), ..config(3) });
    for node in 0..3 {
        fixture.step(EngineInput::Subscribed { node, channel: Some(ChannelId::new(1)) });
        fixture.step(EngineInput::SubscriptionRefused { node, key_prefix: "".into() });
    }
    fixture.run_for(ms(60_000));

    let holder = fixture.hold_lock(params("k", ms(1000)));
    fixture.run_for(ms(TIME_SLICE_MS));
    fixture.step(EngineInput::Release { slot: holder });
    fixture.settle();
    fixture.drain_events();

    let next = fixture.acquire(long_wait("k"));
    let queue_host = (0..3).find(|node| fixture.engine.has_requests(*node)).expect("the call tries the queue");
    fixture.fail_requests(queue_host, NodeErrorKind::NoPerm);
    fixture.run_for(ms(40));

    assert!(is_free(&mut fixture, "k"));
    assert_eq!(fixture.run_until_event(next, ms(20)), ClientEventKind::Granted);
}

#[test]
fn a_new_call_also_waits_while_its_process_yields() {
    let (mut fixture, slot) = release_after_time_slice(long_wait("k"), long_wait("other"));
    fixture.step(EngineInput::Cancel { slot });
    fixture.settle();

    let again = fixture.acquire(long_wait("k"));
    assert!((0..3).all(|node| !fixture.engine.has_requests(node)));
    assert_eq!(fixture.run_until_event(again, ms(100)), ClientEventKind::Granted);
}

#[test]
fn a_call_that_times_out_while_its_process_yields_reports_the_waiter_ahead_and_no_votes() {
    let (mut fixture, _) = release_after_time_slice(long_wait("k"), long_wait("k"));
    let behind = fixture.acquire(AcquireParams { retry: RetryPolicy::new(ms(2), ms(50), ms(50)), ..long_wait("k") });
    assert_eq!(fixture.run_until_event(behind, ms(300)), CONTENDED);

    let failure = fixture.take_failure(behind);
    assert_eq!(failure.local_blocker, Some(LocalBlocker::Waiter));
    assert!(failure.votes.iter().all(|vote| matches!(vote, VoteReport::Pending)), "{failure:?}");
}

#[test]
fn a_call_whose_wait_is_too_short_to_yield_acquires_at_once() {
    let (mut fixture, slot) = release_after_time_slice(long_wait("k"), long_wait("other"));
    fixture.step(EngineInput::Cancel { slot });
    fixture.settle();

    let short_wait = AcquireParams { retry: RetryPolicy::new(ms(1), ms(50), ms(50)), ..params("k", ms(5000)) };
    let short_wait = fixture.acquire(short_wait);
    fixture.settle();
    assert!(fixture.drain_events().contains(&(short_wait, ClientEventKind::Granted)));
}
