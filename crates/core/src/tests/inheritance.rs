//! A call that is cancelled leaves its round and its place in the remote queue to the next call of its process.

use super::fixture::{Fixture, OTHER_LOCK, long_wait, ms, multi_key, params};
use super::processes::Processes;
use crate::{AcquireParams, ClientEventKind, EngineInput, LockId, LockMode, RetryPolicy, SlotIndex};

const CANCELLED: ClientEventKind = ClientEventKind::Cancelled;
const GRANTED: ClientEventKind = ClientEventKind::Granted;

fn with_mode(mode: LockMode) -> AcquireParams {
    AcquireParams { mode, ..long_wait("k") }
}

fn with_ttl(ttl_ms: u64) -> AcquireParams {
    AcquireParams { ttl: ms(ttl_ms), renew: true, ..long_wait("k") }
}

impl Fixture {
    /// Starts the calls, and cancels all but the last while the first round is in flight. Returns the last call, once
    /// it has its lock, and how many rounds that has taken.
    fn cancel_all_but_last(&mut self, calls: Vec<AcquireParams>) -> (SlotIndex, usize) {
        let mut slots: Vec<_> = calls.into_iter().map(|params| self.acquire(params)).collect();
        let last = slots.pop().unwrap();
        for &slot in &slots {
            self.step(EngineInput::Cancel { slot });
            assert_eq!(self.drain_events(), [(slot, CANCELLED)]);
        }

        let round_count = self.count_rounds(1);
        assert_eq!(self.event_log.last(), Some(&(last, GRANTED)));
        (last, round_count)
    }
}

#[test]
fn the_round_of_a_cancelled_call_goes_on_for_the_next() {
    for params in [long_wait("k"), multi_key(&["j", "k"])] {
        let mut fixture = Fixture::new(3);
        let (heir, round_count) = fixture.cancel_all_but_last(vec![params; 5]);
        assert_eq!(round_count, 1);

        fixture.step(EngineInput::Release { slot: heir });
        fixture.run_for(ms(1));
        assert_eq!((fixture.count_nodes_with("k"), fixture.engine.resource_counts()), (0, (0, 0)));
    }
}

#[test]
fn the_round_ends_with_the_last_call_that_could_use_it() {
    let mut fixture = Fixture::new(3);
    let slots = [(); 3].map(|()| fixture.acquire(long_wait("k")));
    fixture.deliver(0);

    for (slot, node_count) in slots.into_iter().zip([1, 1, 0]) {
        fixture.step(EngineInput::Cancel { slot });
        fixture.deliver(0);
        assert_eq!(fixture.count_nodes_with("k"), node_count);
    }
    fixture.run_for(ms(1));
    assert_eq!((fixture.count_nodes_with("k"), fixture.engine.resource_counts()), (0, (0, 0)));
}

#[test]
fn an_heir_takes_a_lock_with_another_ttl_only_as_it_would_in_a_handover() {
    for (heir_ttl_ms, expected_round_count) in [(6000, 1), (4000, 2), (20_000, 2)] {
        let mut fixture = Fixture::new(3);
        let (heir, round_count) = fixture.cancel_all_but_last(vec![with_ttl(5000), with_ttl(heir_ttl_ms)]);
        assert_eq!(round_count, expected_round_count, "{heir_ttl_ms}");

        let on_node = fixture.nodes[0].remaining(fixture.now, "k").unwrap();
        assert!(fixture.remaining(heir) < on_node && on_node <= ms(heir_ttl_ms + 50), "{heir_ttl_ms}: {on_node:?}");
    }
}

#[test]
fn a_writer_does_not_take_the_lock_that_a_reader_has_requested() {
    let mut fixture = Fixture::new(3);
    let (_, round_count) = fixture.cancel_all_but_last(vec![with_mode(LockMode::Shared), long_wait("k")]);
    assert_eq!(round_count, 2);
}

#[test]
fn a_round_goes_on_under_a_call_that_cannot_use_it_for_one_that_can() {
    let mut fixture = Fixture::new(3);
    let (_, round_count) =
        fixture.cancel_all_but_last(vec![long_wait("k"), with_mode(LockMode::Shared), long_wait("k")]);
    assert_eq!(round_count, 1);
}

#[test]
fn a_process_keeps_its_place_in_the_remote_queue() {
    for mode in [LockMode::Exclusive, LockMode::Shared, LockMode::Semaphore(2)] {
        let mut processes = Processes::new(3);
        let holder_mode = if mode.is_shared() { LockMode::Exclusive } else { mode };
        for _ in 0..mode.permit_count() {
            processes.acquire(0, with_mode(holder_mode));
        }
        let holder = processes.take_grants()[0];

        let [first, second, third] = [(); 3].map(|()| processes.acquire(1, with_mode(mode)));
        processes.advance(ms(1));
        processes.acquire(2, with_mode(holder_mode));
        processes.advance(ms(1));

        processes.requests.clear();
        for slot in [first, second] {
            processes.on(1, |fixture| fixture.step(EngineInput::Cancel { slot }));
        }
        processes.settle();
        assert_eq!(processes.requests.len(), 0, "{mode:?}");

        processes.release(holder);
        assert_eq!(processes.take_grants(), [(1, third)], "{mode:?}");
    }
}

#[test]
fn an_heir_renews_the_intent_lock_for_its_own_wait() {
    let wait_for = |wait_ms| AcquireParams { retry: RetryPolicy::new(ms(wait_ms), ms(50), ms(1000)), ..long_wait("k") };
    let mut processes = Processes::new(2);
    processes.acquire(0, with_mode(LockMode::Shared));
    processes.take_grants();

    let [first, _] = [60, 4000].map(|wait_ms| processes.acquire(1, wait_for(wait_ms)));
    processes.on(1, |fixture| fixture.step(EngineInput::Cancel { slot: first }));
    processes.advance(ms(600));

    let remaining = processes.nodes[0].remaining(processes.fixtures[0].now, "k:quorlock:intent");
    assert!(remaining > Some(ms(3000)), "{remaining:?}");
}

#[test]
fn an_heir_does_not_report_a_holder_from_before_it_began() {
    let mut fixture = Fixture::new(3);
    let expiry = fixture.now + ms(60_000);
    fixture.nodes.iter_mut().for_each(|node| node.set("k", OTHER_LOCK, expiry));
    let first = fixture.acquire(params("k", ms(5000)));
    fixture.settle();

    // The refusals of the next round are on their way when the key is freed.
    fixture.advance(ms(50));
    let mut refusals = Vec::new();
    for node in 0..3 {
        for request in fixture.take_requests(node) {
            refusals.push(EngineInput::Reply { node, envelope: fixture.nodes[node].execute(fixture.now, &request) });
        }
        fixture.nodes[node].delete("k");
    }
    let heir = fixture.acquire(AcquireParams { retry: RetryPolicy::new(ms(50), ms(50), ms(1000)), ..long_wait("k") });
    fixture.step(EngineInput::Cancel { slot: first });
    fixture.advance(ms(150));
    refusals.into_iter().for_each(|refusal| fixture.step(refusal));

    assert_eq!(fixture.run_until_event(heir, ms(1000)), GRANTED);
}

#[test]
fn an_heir_that_polls_begins_with_its_own_backoff() {
    let mut processes = Processes::with_pubsub(2, false);
    processes.acquire(0, with_ttl(60_000));
    let holder = processes.take_only_grant();
    let first = processes.acquire(1, params("k", ms(5000)));

    // The first call has just polled, and would not do so again for half a second.
    processes.advance(ms(2000));
    processes.acquire_count = 0;
    while processes.acquire_count == 0 {
        processes.advance(ms(1));
    }
    processes.release(holder);
    let heir = processes.acquire(1, params("k", ms(5000)));
    processes.on(1, |fixture| fixture.step(EngineInput::Cancel { slot: first }));

    processes.advance(ms(51));
    assert_eq!(processes.take_grants(), [(1, heir)]);
}

/// Two calls with a wait of 100 and 50 ms find a vote that three rivals have split, and that ends after 200 ms.
fn wait_in_split_vote(limit: usize) -> (Processes, [SlotIndex; 2]) {
    let mut processes = Processes::new(1);
    let expiry = processes.fixtures[0].now + ms(200);
    for (node, rival) in processes.nodes.iter_mut().zip(1..) {
        for key in ["k", "k:quorlock:permit:1"] {
            node.set(key, LockId::from_bits(rival, rival), expiry);
        }
    }

    let calls = [100, 50].map(|wait_ms| {
        let retry = RetryPolicy::new(ms(wait_ms), ms(50), ms(1000));
        processes.acquire(0, AcquireParams { retry, ..with_mode(LockMode::from_limit(limit)) })
    });
    (processes, calls)
}

#[test]
fn an_heir_does_not_take_a_place_in_the_queue_for_a_holder() {
    let (mut processes, [first, heir]) = wait_in_split_vote(1);
    processes.on(0, |fixture| fixture.step(EngineInput::Cancel { slot: first }));

    processes.advance(ms(400));
    assert_eq!(processes.take_grants(), [(0, heir)]);
}

#[test]
fn a_follower_does_not_take_the_place_of_its_delegate_for_a_holder() {
    let (mut processes, [_, follower]) = wait_in_split_vote(2);

    processes.advance(ms(400));
    assert!(processes.take_grants().contains(&(0, follower)));
}
