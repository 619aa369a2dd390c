use quorlock_core::{AcquireFailure, AcquireParams, ClientEventKind, Event, Keys, LossReason, RetryPolicy, Slot};

use super::*;
use crate::{Client, Completion, CompletionKind};

const fn ms(ms: u64) -> Duration {
    Duration::from_millis(ms)
}

fn client(lab: &Arc<TestHarness>) -> Client {
    Client::start_in_harness(
        lab,
        Config::new(3),
        crate::EventLoop { number: 0, mark_ready: Box::new(|| {}), wake: Arc::new(|| {}) },
    )
}

fn acquire(client: &Client, wait: u64, renew: bool) -> Slot {
    let retry = RetryPolicy::new(ms(wait), ms(50), ms(1000));
    let call = AcquireParams::new(Keys::one("k"), ms(1000), renew, retry);
    let slot = client.submit(|slot| Event::Acquire { slot, params: call });
    client.flush();
    slot
}

/// The completions of a client since the last call: `None` for a granted lock.
fn news(client: &Client) -> Vec<(Slot, Option<ClientEventKind>)> {
    let mut news = Vec::new();
    client.drain_completions(|Completion { slot, kind }| {
        match kind {
            CompletionKind::Granted(_) => news.push((slot, None)),
            CompletionKind::Notice(kind) => news.push((slot, Some(kind))),
            CompletionKind::Reports => {}
        }
        true
    });
    news
}

fn pass(lab: &TestHarness, span: u64) {
    let until = lab.now() + ms(span);
    while lab.step(until) {}
}

#[test]
fn a_lock_expires_exactly_when_its_validity_ends() {
    let lab = TestHarness::new(3);
    let client = client(&lab);
    let slot = acquire(&client, 0, false);
    assert_eq!(news(&client), [(slot, None)]);
    std::thread::sleep(ms(2));
    let whole = client.remaining(slot);
    assert_eq!(whole, ms(1000 - 10 - 2));
    pass(&lab, 987);
    assert_eq!(client.remaining(slot), ms(1));
    assert_eq!(news(&client), []);
    pass(&lab, 1);
    assert_eq!(client.remaining(slot), Duration::ZERO);
    assert_eq!(news(&client), [(slot, Some(ClientEventKind::Lost(LossReason::Expired)))]);
}

#[test]
fn renewal_keeps_a_lock_until_max_hold() {
    let lab = TestHarness::new(3);
    let client = client(&lab);
    let slot = acquire(&client, 0, true);
    assert_eq!(news(&client), [(slot, None)]);
    pass(&lab, 599_000);
    assert_eq!(news(&client), []);
    assert!(client.remaining(slot) > ms(600));
    pass(&lab, 2000);
    assert_eq!(news(&client), [(slot, Some(ClientEventKind::Lost(LossReason::MaxHold)))]);
}

#[test]
fn a_waiting_call_gets_the_lock_when_another_client_releases_it() {
    let lab = TestHarness::new(3);
    let (one, other) = (client(&lab), client(&lab));
    let slot = acquire(&one, 0, false);
    assert_eq!(news(&one), [(slot, None)]);
    let waiting = acquire(&other, 5000, false);
    assert_eq!(news(&other), []);
    one.send_event(Event::Release { slot });
    assert!(one.flush());
    assert_eq!(news(&other), [(waiting, None)]);
    assert_eq!(lab.now(), Instant::ZERO);
}

#[test]
fn a_waiting_call_fails_as_contended_when_its_wait_is_over() {
    let lab = TestHarness::new(3);
    let (one, other) = (client(&lab), client(&lab));
    acquire(&one, 0, true);
    news(&one);
    let waiting = acquire(&other, 5000, false);
    pass(&lab, 4900);
    assert_eq!(news(&other), []);
    pass(&lab, 100);
    assert_eq!(news(&other), [(waiting, Some(ClientEventKind::Failed(AcquireFailure::Contended)))]);
}

#[test]
fn the_same_calls_give_the_same_history_in_each_lab() {
    let history = || {
        let lab = TestHarness::new(3);
        let (one, other) = (client(&lab), client(&lab));
        acquire(&one, 0, false);
        acquire(&other, 5000, false);
        let mut moments = Vec::new();
        while lab.step(Instant::ZERO + ms(5000)) {
            moments.push(lab.now());
        }
        moments
    };
    let first = history();
    assert!(first.len() > 2);
    assert_eq!(first, history());
}

#[test]
fn calls_fail_without_a_quorum_and_succeed_when_the_nodes_are_back() {
    let lab = TestHarness::new(3);
    let client = client(&lab);
    lab.set_nodes_down(2);
    let refused = acquire(&client, 0, false);
    assert_eq!(news(&client), [(refused, Some(ClientEventKind::Failed(AcquireFailure::Unavailable)))]);
    let waiting = acquire(&client, 5000, false);
    assert_eq!(news(&client), []);
    lab.set_nodes_down(0);
    assert_eq!(news(&client), [(waiting, None)]);
    assert_eq!(lab.now(), Instant::ZERO);
}

#[test]
fn a_lock_is_lost_at_once_when_its_key_is_deleted() {
    let lab = TestHarness::new(3);
    let (one, other) = (client(&lab), client(&lab));
    let slot = acquire(&one, 0, false);
    news(&one);
    assert!(!lab.delete_key("another"));
    assert_eq!(news(&one), []);
    assert!(lab.delete_key("k"));
    assert_eq!(news(&one), [(slot, Some(ClientEventKind::Lost(LossReason::QuorumLost)))]);
    assert!(!lab.delete_key("k"));
    let next = acquire(&other, 0, false);
    assert_eq!(news(&other), [(next, None)]);
}

#[test]
fn a_restarted_node_votes_only_after_its_quarantine() {
    let lab = TestHarness::new(3);
    let client = client(&lab);
    lab.restart(0);
    lab.restart(1);
    let refused = acquire(&client, 0, false);
    assert_eq!(news(&client), [(refused, Some(ClientEventKind::Failed(AcquireFailure::Unavailable)))]);
    pass(&lab, 63_000);
    let slot = acquire(&client, 0, false);
    assert_eq!(news(&client), [(slot, None)]);
    lab.restart(99);
}

#[test]
fn a_dropped_client_releases_its_locks() {
    let lab = TestHarness::new(3);
    let (one, other) = (client(&lab), client(&lab));
    acquire(&one, 0, true);
    news(&one);
    let waiting = acquire(&other, 5000, false);
    drop(one);
    assert_eq!(news(&other), [(waiting, None)]);
    assert_eq!(lab.state().clients.len(), 1);
}
