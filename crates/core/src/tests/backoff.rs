//! How a call polls if no node can notify it: exponential backoff with jitter, and one last attempt at the deadline.

use std::time::Duration;

use super::fixture::{Fixture, Seeded, call, ms};
use super::handover::OTHER;
use crate::{AcquireParams, ClientEventKind, Event, LockMode, RetryPolicy};

/// The times of a call's attempts for a key that stays taken, and the time at which it fails.
fn attempts(seed: u64, retry: RetryPolicy) -> (Vec<Duration>, Duration) {
    let mut script = Fixture::new(3);
    script.entropy = Seeded::new(seed);
    let began = script.now;
    script.nodes.iter_mut().for_each(|node| node.set("k", OTHER, began + ms(100_000)));
    script.acquire(AcquireParams { retry, ..call("k", ms(5000)) });

    let mut times = Vec::new();
    loop {
        for request in script.take(0) {
            times.extend(request.command.is_acquire().then(|| script.now.saturating_duration_since(began)));
            script.execute(0, &request);
        }
        script.settle();
        if let [(_, ClientEventKind::Failed(_))] = script.drain()[..] {
            return (times, script.now.saturating_duration_since(began));
        }
        script.now = script.core.next_timer().unwrap();
        script.step(Event::Tick);
    }
}

#[test]
fn delays_double_up_to_the_cap_and_the_last_attempt_is_at_the_deadline() {
    let retry = RetryPolicy::new(ms(6000), ms(50), ms(1000));
    for seed in 0..20 {
        let (times, end) = attempts(seed, retry);
        let (last, polls) = times.split_last().unwrap();
        for (poll, pair) in (0..).zip(polls.windows(2)) {
            let nominal = retry.backoff(poll);
            assert!((nominal / 2..=nominal).contains(&(pair[1] - pair[0])), "{times:?}");
        }
        assert_eq!((*last, end), (ms(6000), ms(6000)));
    }
}

#[test]
fn a_limited_number_of_retries_ends_after_the_sum_of_their_delays_or_at_the_deadline() {
    for (wait, max_retries, end) in [(350, 3, 350), (10_000, 3, 350), (10_000, 0, 0), (6550, 10, 6550)] {
        for seed in 0..20 {
            let retry = RetryPolicy { max_retries: Some(max_retries), ..RetryPolicy::new(ms(wait), ms(50), ms(1000)) };
            let (times, ended) = attempts(seed, retry);
            assert_eq!((times.len(), ended), (1 + max_retries as usize, ms(end)), "{times:?}");
        }
    }
}

#[test]
fn a_shared_call_behind_a_delegate_that_polls_rarely_makes_its_own_last_attempt() {
    let mut script = Fixture::new(3);
    let began = script.now;
    script.nodes.iter_mut().for_each(|node| node.set("k", OTHER, began + ms(100_000)));
    let shared = |retry| AcquireParams { mode: LockMode::Shared, retry, ..call("k", ms(5000)) };
    script.acquire(shared(RetryPolicy::new(ms(60_000), ms(20_000), ms(20_000))));
    script.settle();
    let follower = script.acquire(shared(RetryPolicy::new(ms(1500), ms(50), ms(1000))));
    script.settle();

    script.nodes.iter_mut().for_each(|node| node.set("k", OTHER, began + ms(200)));
    assert_eq!(script.run(follower, ms(1600)), ClientEventKind::Granted);
}
