//! Tests of [`Client`] and the engine together, in the virtual time of a harness.

use quorlock_core::{
    AcquireFailure, AcquireParams, ClientEventKind, EngineInput, Keys, LossReason, RetryPolicy, SlotIndex,
};

use super::*;
use crate::{Client, Completion, CompletionKind};

const fn ms(ms: u64) -> Duration {
    Duration::from_millis(ms)
}

fn start_client(harness: &Arc<TestHarness>) -> Client {
    Client::start_in_harness(
        harness,
        Config { max_hold: ms(600_000), ..Config::new(3) },
        crate::EventLoop { id: 0, mark_ready: Box::new(|| {}), wake: Arc::new(|| {}) },
    )
}

fn acquire(client: &Client, wait_ms: u64, renew: bool) -> SlotIndex {
    let retry = RetryPolicy::new(ms(wait_ms), ms(50), ms(1000));
    let params = AcquireParams::new(Keys::one("k"), ms(1000), renew, retry);
    let slot = client.submit(|slot| EngineInput::Acquire { slot, params });
    client.flush();
    slot
}

/// Drains a client's completions, apart from reports. A grant appears as `None`.
fn drain(client: &Client) -> Vec<(SlotIndex, Option<ClientEventKind>)> {
    let mut events = Vec::new();
    client.drain_completions(|Completion { slot, kind }| {
        match kind {
            CompletionKind::Granted(_) => events.push((slot, None)),
            CompletionKind::Event(kind) => events.push((slot, Some(kind))),
            CompletionKind::Reports => {}
        }
        true
    });
    events
}

fn advance(harness: &TestHarness, duration_ms: u64) {
    let deadline = harness.now() + ms(duration_ms);
    while harness.step(deadline) {}
}

#[test]
fn a_lock_expires_exactly_when_its_validity_ends() {
    let harness = TestHarness::new(3);
    let client = start_client(&harness);
    let slot = acquire(&client, 0, false);
    assert_eq!(drain(&client), [(slot, None)]);

    std::thread::sleep(ms(2));
    let validity = client.remaining(slot);
    assert_eq!(validity, ms(1000 - 10 - 2));

    advance(&harness, 987);
    assert_eq!(client.remaining(slot), ms(1));
    assert_eq!(drain(&client), []);

    advance(&harness, 1);
    assert_eq!(client.remaining(slot), Duration::ZERO);
    assert_eq!(drain(&client), [(slot, Some(ClientEventKind::Lost(LossReason::Expired)))]);
}

#[test]
fn a_lock_is_renewed_until_max_hold() {
    let harness = TestHarness::new(3);
    let client = start_client(&harness);
    let slot = acquire(&client, 0, true);
    assert_eq!(drain(&client), [(slot, None)]);

    advance(&harness, 599_000);
    assert_eq!(drain(&client), []);
    assert!(client.remaining(slot) > ms(600));

    advance(&harness, 2000);
    assert_eq!(drain(&client), [(slot, Some(ClientEventKind::Lost(LossReason::MaxHold)))]);
}

#[test]
fn a_waiter_gets_the_lock_when_another_client_releases_it() {
    let harness = TestHarness::new(3);
    let first_client = start_client(&harness);
    let second_client = start_client(&harness);

    let slot = acquire(&first_client, 0, false);
    assert_eq!(drain(&first_client), [(slot, None)]);
    let waiter = acquire(&second_client, 5000, false);
    assert_eq!(drain(&second_client), []);

    first_client.send_event(EngineInput::Release { slot });
    assert!(first_client.flush());
    assert_eq!(drain(&second_client), [(waiter, None)]);
    assert_eq!(harness.now(), Instant::ZERO);
}

#[test]
fn a_waiter_fails_as_contended_at_its_deadline() {
    let harness = TestHarness::new(3);
    let first_client = start_client(&harness);
    let second_client = start_client(&harness);

    acquire(&first_client, 0, true);
    drain(&first_client);
    let waiter = acquire(&second_client, 5000, false);

    advance(&harness, 4900);
    assert_eq!(drain(&second_client), []);

    advance(&harness, 100);
    assert_eq!(drain(&second_client), [(waiter, Some(ClientEventKind::Failed(AcquireFailure::Contended)))]);
}

#[test]
fn the_same_calls_give_the_same_history_in_each_harness() {
    let history = || {
        let harness = TestHarness::new(3);
        let first_client = start_client(&harness);
        let second_client = start_client(&harness);

        acquire(&first_client, 0, false);
        acquire(&second_client, 5000, false);
        let mut instants = Vec::new();
        while harness.step(Instant::ZERO + ms(5000)) {
            instants.push(harness.now());
        }
        instants
    };

    let first = history();
    assert!(first.len() > 2);
    assert_eq!(first, history());
}

#[test]
fn calls_fail_without_a_quorum_and_succeed_when_the_nodes_are_back() {
    let harness = TestHarness::new(3);
    let client = start_client(&harness);

    harness.set_nodes_down(2);
    let refused = acquire(&client, 0, false);
    assert_eq!(drain(&client), [(refused, Some(ClientEventKind::Failed(AcquireFailure::Unavailable)))]);
    let waiter = acquire(&client, 5000, false);
    assert_eq!(drain(&client), []);

    harness.set_nodes_down(0);
    assert_eq!(drain(&client), [(waiter, None)]);
    assert_eq!(harness.now(), Instant::ZERO);
}

#[test]
fn a_lock_is_lost_at_once_when_its_key_is_deleted() {
    let harness = TestHarness::new(3);
    let first_client = start_client(&harness);
    let second_client = start_client(&harness);

    let slot = acquire(&first_client, 0, false);
    drain(&first_client);

    assert!(!harness.delete_key("another"));
    assert_eq!(drain(&first_client), []);

    assert!(harness.delete_key("k"));
    assert_eq!(drain(&first_client), [(slot, Some(ClientEventKind::Lost(LossReason::QuorumLost)))]);
    assert!(!harness.delete_key("k"));

    let next = acquire(&second_client, 0, false);
    assert_eq!(drain(&second_client), [(next, None)]);
}

#[test]
fn a_restarted_node_votes_only_after_its_quarantine() {
    let harness = TestHarness::new(3);
    let client = start_client(&harness);

    harness.restart(0);
    harness.restart(1);
    let refused = acquire(&client, 0, false);
    assert_eq!(drain(&client), [(refused, Some(ClientEventKind::Failed(AcquireFailure::Unavailable)))]);

    advance(&harness, 63_000);
    let slot = acquire(&client, 0, false);
    assert_eq!(drain(&client), [(slot, None)]);

    harness.restart(99);
}

#[test]
fn a_dropped_client_leaves_its_lock_to_expire() {
    let harness = TestHarness::new(3);
    let first_client = start_client(&harness);
    let second_client = start_client(&harness);

    acquire(&first_client, 0, true);
    drain(&first_client);
    let waiter = acquire(&second_client, 5000, false);

    // Look as time passes, because an early grant would have expired by the end.
    drop(first_client);
    for _ in 0..10 {
        advance(&harness, 100);
        assert_eq!(drain(&second_client), []);
    }

    advance(&harness, 200);
    assert_eq!(drain(&second_client), [(waiter, None)]);
}

#[test]
fn a_dropped_client_sends_the_release_that_it_has_not_flushed() {
    let harness = TestHarness::new(3);
    let first_client = start_client(&harness);
    let second_client = start_client(&harness);

    let slot = acquire(&first_client, 0, true);
    drain(&first_client);
    let waiter = acquire(&second_client, 5000, false);

    first_client.send_event(EngineInput::Release { slot });
    drop(first_client);
    assert_eq!(drain(&second_client), [(waiter, None)]);
    assert_eq!(harness.state().clients.len(), 1);
}
