//! `tryWithLock`, which reports contention only if a quorum names the holder, and otherwise retries in overtime.

use super::fixture::{CONTENDED, Fixture, UNAVAILABLE, ms, multi_key, params};
use crate::{AcquireFailure, AcquireParams, ClientEventKind, EngineInput, LockId, LockMode, Overtime, RetryPolicy};

const UNDECIDED: ClientEventKind = ClientEventKind::Failed(AcquireFailure::Undecided);

fn try_with_lock() -> AcquireParams {
    let overtime = Some(Overtime { undecided: ms(1000), outage: ms(400) });
    AcquireParams { retry: RetryPolicy::NO_WAIT, overtime, ..params("k", ms(5000)) }
}

impl Fixture {
    /// Each character is the holder of the key on one node, or `.` if the key is free there.
    fn set_holders(&mut self, key: &str, holders: &str) {
        for (node, holder) in holders.char_indices().filter(|(_, holder)| *holder != '.') {
            self.nodes[node].set_forever(key, LockId::from_bits(0, holder.into()));
        }
    }

    /// Returns how the call ends, and after how many milliseconds.
    fn time_call(&mut self, params: AcquireParams) -> (ClientEventKind, u128) {
        let start = self.now;
        let slot = self.acquire(params);
        (self.run_until_event(slot, ms(10_000)), self.now.saturating_duration_since(start).as_millis())
    }
}

#[test]
fn a_call_reports_contention_only_if_a_quorum_names_the_same_holder() {
    for (holders, expected) in [
        ("aa.", (CONTENDED, 0)),
        ("aba", (CONTENDED, 0)),
        ("ab.", (UNDECIDED, 1000)),
        ("abc", (UNDECIDED, 1000)),
        ("aabb.", (UNDECIDED, 1000)),
        ("a..", (ClientEventKind::Granted, 0)),
    ] {
        let mut fixture = Fixture::new(holders.len());
        fixture.set_holders("k", holders);
        assert_eq!(fixture.time_call(try_with_lock()), expected, "{holders}");
        assert_eq!(fixture.engine.waiting(0), 0);
    }
}

#[test]
fn the_holder_of_any_one_key_is_enough() {
    let mut fixture = Fixture::new(3);
    fixture.set_holders("j", "ab.");
    fixture.set_holders("k", "cc.");
    assert_eq!(
        fixture.time_call(AcquireParams { keys: multi_key(&["j", "k"]).keys, ..try_with_lock() }),
        (CONTENDED, 0)
    );
}

#[test]
fn shared_holders_count_as_one() {
    let mut fixture = Fixture::new(3);
    for missed_node in 0..2 {
        fixture.acquire(AcquireParams { mode: LockMode::Shared, ..params("k", ms(5000)) });
        fixture.take_requests(missed_node);
        fixture.run_for(ms(1));
    }

    fixture.report_down(2);
    assert_eq!(fixture.time_call(try_with_lock()), (CONTENDED, 0));
}

#[test]
fn a_call_gets_the_lock_once_a_split_vote_has_been_released() {
    let mut fixture = Fixture::new(3);
    fixture.set_holders("k", "ab.");
    let slot = fixture.acquire(try_with_lock());
    fixture.run_for(ms(500));

    fixture.nodes[0].delete("k");
    assert_eq!(fixture.run_until_event(slot, ms(200)), ClientEventKind::Granted);
    assert_eq!(fixture.engine.counters(0).timed_out, 0);
}

#[test]
fn the_overtime_of_a_call_with_a_wait_begins_after_that_wait() {
    let mut fixture = Fixture::new(3);
    fixture.set_holders("k", "ab.");
    let retry = RetryPolicy::new(ms(2000), ms(50), ms(1000));
    assert_eq!(fixture.time_call(AcquireParams { retry, ..try_with_lock() }), (UNDECIDED, 3000));
}

#[test]
fn an_outage_has_a_limit_of_its_own() {
    let mut fixture = Fixture::new(3);
    (0..2).for_each(|node| fixture.report_down(node));
    assert_eq!(fixture.time_call(try_with_lock()), (UNAVAILABLE, 400));
}

#[test]
fn a_call_that_is_cancelled_between_two_attempts_leaves_nothing_behind() {
    let mut fixture = Fixture::new(3);
    fixture.set_holders("k", "ab.");
    let slot = fixture.acquire(try_with_lock());
    fixture.run_for(ms(500));

    fixture.step(EngineInput::Cancel { slot });
    assert_eq!(fixture.run_until_event(slot, ms(0)), ClientEventKind::Cancelled);
    assert_eq!((fixture.engine.waiting(0), fixture.engine.resource_counts()), (0, (0, 0)));
}
