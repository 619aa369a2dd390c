//! How a call polls if no node can notify it: exponential backoff with jitter, and a last attempt at the deadline.

use std::time::Duration;

use super::fixture::{Fixture, OTHER_LOCK, SeededPlatform, ms, params};
use crate::{AcquireParams, ClientEventKind, EngineInput, LockMode, RetryLimit, RetryPolicy};

/// Runs a call for a key that another client holds throughout. Returns when each attempt began and when the call
/// failed, both relative to its start.
fn record_attempts(seed: u64, retry: RetryPolicy) -> (Vec<Duration>, Duration) {
    let mut fixture = Fixture::new(3);
    fixture.platform = SeededPlatform::new(seed);
    let start = fixture.now;
    fixture.nodes.iter_mut().for_each(|node| node.set("k", OTHER_LOCK, start + ms(100_000)));
    fixture.acquire(AcquireParams { retry, ..params("k", ms(5000)) });

    let mut times = Vec::new();
    loop {
        for request in fixture.take_requests(0) {
            times.extend(request.command.is_acquire().then(|| fixture.now.saturating_duration_since(start)));
            fixture.execute(0, &request);
        }
        fixture.settle();
        if let [(_, ClientEventKind::Failed(_))] = fixture.drain_events()[..] {
            return (times, fixture.now.saturating_duration_since(start));
        }
        fixture.now = fixture.engine.next_timer().unwrap();
        fixture.step(EngineInput::Tick);
    }
}

#[test]
fn the_backoff_doubles_up_to_its_cap_and_the_last_attempt_is_at_the_deadline() {
    let retry = RetryPolicy::new(ms(6000), ms(50), ms(1000));
    for seed in 0..20 {
        let (times, end) = record_attempts(seed, retry);
        let (last, polls) = times.split_last().unwrap();
        for (poll, pair) in (0..).zip(polls.windows(2)) {
            let nominal = retry.backoff(poll);
            assert!((nominal / 2..=nominal).contains(&(pair[1] - pair[0])), "{times:?}");
        }
        assert_eq!((*last, end), (ms(6000), ms(6000)));
    }
}

#[test]
fn a_call_with_limited_retries_ends_after_the_sum_of_their_backoffs_or_at_its_deadline() {
    for (wait, max_retries, end) in [(350, 3, 350), (10_000, 3, 350), (10_000, 0, 0), (6550, 10, 6550)] {
        for seed in 0..20 {
            let limit = Some(RetryLimit { count: max_retries, total_delay: ms(end) });
            let retry = RetryPolicy { limit, ..RetryPolicy::new(ms(wait), ms(50), ms(1000)) };
            let (times, ended) = record_attempts(seed, retry);
            assert_eq!((times.len(), ended), (1 + max_retries as usize, ms(end)), "{times:?}");
        }
    }
}

#[test]
fn a_shared_waiter_behind_a_delegate_that_rarely_polls_makes_its_own_last_attempt() {
    let mut fixture = Fixture::new(3);
    let start = fixture.now;
    fixture.nodes.iter_mut().for_each(|node| node.set("k", OTHER_LOCK, start + ms(100_000)));

    let shared = |retry| AcquireParams { mode: LockMode::Shared, retry, ..params("k", ms(5000)) };
    fixture.acquire(shared(RetryPolicy::new(ms(60_000), ms(20_000), ms(20_000))));
    fixture.settle();
    let follower = fixture.acquire(shared(RetryPolicy::new(ms(1500), ms(50), ms(1000))));
    fixture.settle();

    fixture.nodes.iter_mut().for_each(|node| node.set("k", OTHER_LOCK, start + ms(200)));
    assert_eq!(fixture.run_until_event(follower, ms(1600)), ClientEventKind::Granted);
}
