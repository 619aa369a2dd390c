//! A lock that is kept: it ends when its ttl has passed since the grant, not with the user's function.

use super::fixture::{Fixture, call, config, ms};
use super::handover::patient;
use crate::{AcquireParams, ClientEventKind, Config, Event, LockId, ReleaseResult, RetryPolicy, Slot};

const KEPT: ClientEventKind = ClientEventKind::Released(ReleaseResult::Kept);

fn once(ttl: u64) -> AcquireParams {
    AcquireParams { keep_until_ttl: true, ..call("k", ms(ttl)) }
}

impl Fixture {
    fn keep(&mut self, slot: Slot) {
        self.step(Event::Finish { slot });
        self.settle();
    }

    /// Lets time pass. Each timer fires when it is due.
    fn pass(&mut self, span: u64) {
        let end = self.now + ms(span);
        while self.now < end {
            self.now = self.core.next_timer().unwrap_or(end).min(end).max(self.now);
            self.step(Event::Tick);
            self.settle();
        }
    }
}

#[test]
fn a_kept_lock_is_not_held_but_nobody_gets_it_before_its_ttl_has_passed() {
    let mut script = Fixture::new(3);
    let slot = script.grant(once(1000));
    script.pass(100);
    script.keep(slot);
    assert_eq!(script.drain(), [(slot, KEPT)]);
    assert_eq!((script.remaining(slot), script.core.held(0)), (ms(0), 0));
    script.pass(890);
    assert_eq!(script.holders("k"), 3);
    let other = script.acquire(AcquireParams { retry: RetryPolicy::NO_WAIT, ..call("k", ms(1000)) });
    assert!(matches!(script.run(other, ms(500)), ClientEventKind::Failed(_)));
    script.failure(other);
    script.pass(20);
    assert_eq!(script.holders("k"), 0);
    assert_eq!(script.core.resource_counts(), (0, 0));
}

#[test]
fn the_ttl_of_a_kept_lock_begins_when_its_holder_hears_of_the_grant() {
    // The nodes answer after 200 ms, or the event loop of the holder is busy for that long.
    for (answered, heard) in [(200, 0), (0, 200)] {
        let mut script = Fixture::new(3);
        let slot = script.acquire(once(1000));
        let requests: Vec<_> =
            (0..3).flat_map(|node| script.take(node).into_iter().map(move |one| (node, one))).collect();
        let answers: Vec<_> =
            requests.iter().map(|(node, request)| (*node, script.nodes[*node].run(script.now, request))).collect();
        script.pass(answered);
        answers.into_iter().for_each(|(node, answer)| script.step(Event::Reply { node, envelope: answer }));
        script.pass(heard);
        assert_eq!(script.drain(), [(slot, ClientEventKind::Granted)]);
        script.keep(slot);
        script.drain();
        script.pass(995);
        assert_eq!(script.holders("k"), 3, "{answered} {heard}");
        script.pass(10);
        assert_eq!(script.holders("k"), 0);
    }
}

#[test]
fn a_kept_lock_lasts_for_its_whole_ttl_however_late_its_holder_hears_of_the_grant() {
    const TTL: u64 = 4000;
    for heard in (0..TTL).step_by(10) {
        let mut script = Fixture::with(Config { node_timeout: ms(2000), ..config(3) });
        let slot = script.acquire(AcquireParams { keep_until_ttl: true, ..call("k", ms(TTL)) });
        script.settle();
        script.pass(heard);
        if script.drain() == [(slot, ClientEventKind::Granted)] {
            script.keep(slot);
            script.pass(TTL - 5);
            assert_eq!(script.holders("k"), 3, "after {heard} ms");
        }
    }
}

#[test]
fn a_lock_whose_ttl_has_passed_is_released_at_once() {
    let mut script = Fixture::new(3);
    let slot = script.grant(AcquireParams { renew: true, ..once(1000) });
    script.pass(1500);
    script.keep(slot);
    assert_eq!(script.drain(), [(slot, ClientEventKind::Released(ReleaseResult::Valid))]);
    assert_eq!(script.holders("k"), 0);
}

#[test]
fn a_renewed_lock_is_released_at_its_first_end() {
    let mut script = Fixture::new(3);
    let slot = script.grant(AcquireParams { renew: true, ..once(1000) });
    script.pass(900);
    script.keep(slot);
    script.drain();
    script.pass(110);
    assert_eq!(script.holders("k"), 0, "the renewals have moved the end of the keys");
}

#[test]
fn the_key_of_a_kept_lock_is_deleted_and_the_next_call_of_the_process_acquires_it() {
    let mut script = Fixture::new(3);
    let slot = script.grant(once(100_000));
    script.keep(slot);
    script.drain();
    script.nodes.iter_mut().for_each(|node| node.delete("k"));
    script.grant(AcquireParams { retry: RetryPolicy::NO_WAIT, ..call("k", ms(1000)) });
}

#[test]
fn the_key_of_a_kept_lock_is_deleted_and_its_next_holder_keeps_it() {
    let mut script = Fixture::new(3);
    let slot = script.grant(once(100_000));
    script.keep(slot);
    let next = LockId::from_bits(9, 9);
    let until = script.now + ms(100_000);
    script.nodes.iter_mut().for_each(|node| node.set("k", next, until));
    for node in 0..3 {
        script.down(node);
        script.up(node);
        script.pass(1000);
    }
    assert!(script.nodes.iter().all(|node| node.holder(script.now, "k") == Some(next)));
}

#[test]
fn the_next_call_gets_a_kept_lock_for_a_whole_ttl() {
    let mut script = Fixture::new(3);
    let first = script.grant(once(1000));
    let next = script.acquire(AcquireParams { keep_until_ttl: true, ..patient("k") });
    script.keep(first);
    assert_eq!(script.drain(), [(first, KEPT)]);
    script.pass(990);
    assert_eq!(script.drain(), []);
    // Here no node reports that the key is free, and nodes keep it a little longer.
    assert_eq!(script.run(next, ms(350)), ClientEventKind::Granted);
    let since = script.now;
    script.keep(next);
    script.drain();
    script.pass(4980);
    assert_eq!(script.holders("k"), 3, "{:?} after {since:?}", script.now);
    script.pass(40);
    assert_eq!(script.holders("k"), 0);
}

#[test]
fn a_client_that_closes_leaves_its_kept_lock_to_its_ttl_even_if_the_job_still_runs() {
    for is_done in [true, false] {
        let mut script = Fixture::new(3);
        let slot = script.grant(once(1000));
        if is_done {
            script.keep(slot);
            script.drain();
        }
        let now = script.now;
        script.core.release_all(now, &mut script.entropy, 0);
        script.settle();
        assert_eq!(script.holders("k"), 3);
        script.pass(1100);
        assert_eq!((script.holders("k"), script.core.resource_counts()), (0, (0, 0)));
    }
}

#[test]
fn a_renewed_lock_is_shortened_before_its_call_ends_and_after_the_pending_renewal() {
    let mut script = Fixture::new(3);
    let slot = script.grant(AcquireParams { renew: true, ..once(5000) });
    let first_end = script.now + ms(5000);
    script.pass(1400);
    script.advance(ms(300));
    let renewal = script.take(0);
    script.settle();

    script.keep(slot);
    assert_eq!(script.drain(), [], "node 0 has not shortened its key");
    script.execute(0, &renewal[0]);
    script.settle();
    assert_eq!(script.drain(), [(slot, KEPT)]);

    // The process may exit now, so the keys have to expire by themselves.
    for node in &script.nodes {
        let expiry = node.expiry("k").unwrap();
        assert!(
            first_end < expiry && expiry < first_end + ms(100),
            "{:?}",
            expiry.saturating_duration_since(first_end)
        );
    }
}

#[test]
fn a_silent_node_delays_the_end_of_a_kept_lock_by_two_timeouts_at_most() {
    let mut script = Fixture::new(3);
    let slot = script.grant(AcquireParams { renew: true, ..once(5000) });
    script.pass(2000);

    script.step(Event::Finish { slot });
    script.take(0);
    script.pass(500);
    assert_eq!(script.drain(), [(slot, KEPT)]);
}
