//! If the nodes cannot call waiting processes, one whose turn is over lets the others try first.

use super::fixture::{CONTENDED, Fixture, call, config, ms};
use super::handover::{patient, several};
use crate::{AcquireParams, ClientEventKind, Config, Event, RetryPolicy, Slot, VoteReport};

const LIMIT: u64 = 20;

/// A holder releases its lock after the process's turn has ended, while another call waits.
fn released_after_its_turn(holder: AcquireParams, next: AcquireParams) -> (Fixture, Slot) {
    let mut script = Fixture::with(Config { time_slice: ms(LIMIT), ..config(3) });
    (0..3).for_each(|node| script.step(Event::Subscribed { node, channel: None }));
    let first = script.grant(holder);
    script.settle();
    let slot = script.acquire(next);
    script.advance(ms(LIMIT));
    script.step(Event::Release { slot: first });
    script.settle();
    script.drain();
    (script, slot)
}

fn is_free(script: &mut Fixture, key: &str) -> bool {
    (0..3).all(|node| script.nodes[node].holder(script.now, key).is_none())
}

#[test]
fn after_the_limit_other_processes_try_first() {
    for keys in [&["k"][..], &["k", "l"]] {
        let (mut script, slot) = released_after_its_turn(several(keys), several(keys));
        assert!(keys.iter().all(|key| is_free(&mut script, key)));
        assert_eq!(script.run(slot, ms(100)), ClientEventKind::Granted, "no other process wants the keys");
    }
}

#[test]
fn a_new_call_after_the_limit_lets_others_try_first() {
    let (mut script, slot) = released_after_its_turn(patient("k"), patient("other"));
    script.step(Event::Cancel { slot });
    script.settle();
    let again = script.acquire(patient("k"));
    assert!((0..3).all(|node| !script.core.has_requests(node)));
    assert_eq!(script.run(again, ms(100)), ClientEventKind::Granted);
}

#[test]
fn a_call_that_ends_while_others_try_reports_no_fault() {
    let (mut script, _) = released_after_its_turn(patient("k"), patient("k"));
    let behind = script.acquire(AcquireParams { retry: RetryPolicy::new(ms(2), ms(50), ms(50)), ..patient("k") });
    assert_eq!(script.run(behind, ms(300)), CONTENDED);
    assert!(!script.failure(behind).votes.iter().any(|vote| matches!(vote, VoteReport::Error(_))));
}

#[test]
fn a_call_that_has_no_time_to_let_others_try_asks_at_once() {
    let (mut script, slot) = released_after_its_turn(patient("k"), patient("other"));
    script.step(Event::Cancel { slot });
    script.settle();
    let hasty = AcquireParams { retry: RetryPolicy::new(ms(1), ms(50), ms(50)), ..call("k", ms(5000)) };
    let hasty = script.acquire(hasty);
    script.settle();
    assert!(script.drain().contains(&(hasty, ClientEventKind::Granted)));
}
