//! Keeping a lease, and losing it.

use super::fixture::{Fixture, call, config, ms};
use crate::{
    AcquireFailure, AcquireParams, ClientEventKind, Command, Config, Event, KeyMask, LockId, LossReason, Reply,
    ReplyEnvelope, RetryPolicy, Slot,
};

fn renewed(ttl: u64) -> AcquireParams {
    AcquireParams { renew: true, ..call("k", ms(ttl)) }
}

/// Lets time pass. All messages are delivered, and the JavaScript thread gives signs of life.
fn live(script: &mut Fixture, span: u64) {
    for _ in 0..span / 5 {
        script.advance(ms(5));
        script.step(Event::Heartbeat { client: 0 });
        script.settle();
    }
}

fn lost(script: &mut Fixture, slot: Slot) -> Option<LossReason> {
    let kinds = script.drain();
    kinds.into_iter().find_map(|(of, kind)| match kind {
        ClientEventKind::Lost(reason) if of == slot => Some(reason),
        _ => None,
    })
}

#[test]
fn a_lock_without_renewal_is_lost_at_its_deadline() {
    let mut script = Fixture::new(3);
    let slot = script.grant(call("k", ms(1000)));
    live(&mut script, 985);
    assert_eq!(lost(&mut script, slot), None);
    live(&mut script, 5);
    assert_eq!(lost(&mut script, slot), Some(LossReason::Expired));
    assert_eq!(script.remaining(slot), ms(0));
}

#[test]
fn validity_ends_at_the_deadline_before_any_timer_fires() {
    let mut script = Fixture::new(3);
    let slot = script.grant(renewed(1000));
    script.now = script.now + ms(988);
    assert_eq!(script.remaining(slot), ms(0), "the process was stopped, and no timer has fired yet");
}

#[test]
fn renewals_keep_a_lock() {
    let mut script = Fixture::new(3);
    let slot = script.grant(renewed(1000));
    live(&mut script, 20_000);
    assert_eq!(lost(&mut script, slot), None);
    assert!(script.remaining(slot) > ms(500));
    let renewals = script.core.counters(0).extended;
    assert!((60..90).contains(&renewals), "one renewal after each third of the validity: {renewals}");
    assert_eq!(script.core.counters(0).renewed_late, 0);
}

#[test]
fn a_renewal_counts_from_when_it_was_sent() {
    let mut script = Fixture::new(3);
    let slot = script.grant(renewed(1000));
    script.advance(ms(330));
    script.now = script.now + ms(200);
    script.settle();
    assert_eq!(script.remaining(slot), ms(988 - 200));
}

#[test]
fn one_confirmation_of_three_does_not_extend_a_lock() {
    let mut script = Fixture::new(3);
    let slot = script.grant(renewed(1000));
    script.advance(ms(330));
    script.deliver(0);
    assert_eq!(script.remaining(slot), ms(988 - 330));
}

#[test]
fn a_lock_is_lost_at_its_deadline_if_the_nodes_stay_silent() {
    let mut script = Fixture::new(3);
    let slot = script.grant(renewed(1000));
    let mut asked = 0;
    for _ in 0..987 {
        script.advance(ms(1));
        asked += script.take(0).len();
        script.take(1);
        script.take(2);
        assert_eq!(lost(&mut script, slot), None);
    }
    script.advance(ms(1));
    assert_eq!(lost(&mut script, slot), Some(LossReason::Expired));
    assert_eq!(asked, 1, "a node that has not answered is not asked again");
}

#[test]
fn renewals_make_no_hot_loop_while_the_nodes_are_down() {
    let mut script = Fixture::new(3);
    let slot = script.grant(renewed(5000));
    (0..3).for_each(|node| script.down(node));
    let mut wakes = 0;
    while lost(&mut script, slot).is_none() {
        script.now = script.core.next_timer().unwrap();
        script.step(Event::Tick);
        wakes += 1;
    }
    assert!(wakes < 400, "{wakes}");
}

#[test]
fn an_uncertain_lock_is_kept_if_a_quorum_comes_back_in_time() {
    let mut script = Fixture::new(3);
    let slot = script.grant(renewed(1000));
    script.down(0);
    script.down(1);
    live(&mut script, 800);
    assert_eq!(lost(&mut script, slot), None);
    script.up(0);
    live(&mut script, 2000);
    assert_eq!(lost(&mut script, slot), None);
    assert!(script.remaining(slot) > ms(300));
    assert_eq!(script.core.counters(0).renewed_late, 1);
}

#[test]
fn a_lock_is_lost_only_if_a_majority_has_lost_its_key() {
    let mut script = Fixture::new(3);
    let slot = script.grant(renewed(1000));
    script.nodes[0].restart_empty();
    live(&mut script, 1500);
    assert_eq!(lost(&mut script, slot), None);
    script.nodes[0].restart_empty();
    script.nodes[1].restart_empty();
    live(&mut script, 400);
    assert_eq!(lost(&mut script, slot), Some(LossReason::QuorumLost));
}

#[test]
fn a_node_that_lost_the_key_gets_it_back_and_counts_from_the_next_round_on() {
    let mut script = Fixture::new(3);
    let slot = script.grant(renewed(1000));
    script.settle();
    script.nodes[2].restart_empty();
    script.advance(ms(330));
    script.deliver(2);
    script.advance(ms(1));
    let fill = script.take(2).remove(0);
    assert!(fill.command == Command::Repair { ttl_ms: 1050 }, "the repair is also the renewal: {fill:?}");
    script.execute(2, &fill);
    script.deliver(0);
    assert!(script.remaining(slot) < ms(700), "only one node of three has confirmed the renewal");
    script.deliver(1);
    assert!(script.remaining(slot) > ms(900));
    live(&mut script, 5);
    assert_eq!(script.holders("k"), 3);
}

#[test]
fn a_node_that_answers_the_acquire_late_is_asked_to_extend() {
    let mut script = Fixture::new(3);
    let slot = script.acquire(call("k", ms(1000)));
    script.deliver(0);
    script.deliver(1);
    assert_eq!(script.drain(), [(slot, ClientEventKind::Granted)]);
    script.step(Event::Extend { slot, ttl: ms(5000) });
    script.deliver(2);
    let next = script.take(2);
    assert_eq!(next[0].command, Command::Extend { ttl_ms: 5050 });
    script.execute(2, &next[0]);
    script.deliver(0);
    assert_eq!(script.drain(), [(slot, ClientEventKind::Extended { ttl_ms: 5000 })], "the late vote counts");
    assert_eq!(script.nodes[2].expiry("k"), Some(script.now + ms(5050)));
}

#[test]
fn a_node_that_got_the_key_later_replaces_one_that_went_down() {
    let mut script = Fixture::new(3);
    script.down(2);
    let slot = script.grant(renewed(1000));
    script.up(2);
    live(&mut script, 700);
    script.down(0);
    live(&mut script, 5000);
    assert_eq!(lost(&mut script, slot), None);
    assert_eq!(script.holders("k"), 2, "the key has expired on node 0");
}

#[test]
fn a_late_answer_counts_from_when_its_request_was_sent() {
    let mut script = Fixture::new(3);
    let slot = script.grant(renewed(1000));
    script.advance(ms(330));
    let old: Vec<_> = (0..3).map(|node| script.take(node)).collect();
    script.advance(ms(250));
    for (node, requests) in old.iter().enumerate() {
        script.execute(node, &requests[0]);
    }
    assert_eq!(script.remaining(slot), ms(988 - 250));
}

#[test]
fn a_lost_lock_stays_lost() {
    let mut script = Fixture::new(3);
    let slot = script.grant(renewed(1000));
    script.advance(ms(330));
    let late: Vec<_> = (0..3).map(|node| script.take(node)).collect();
    script.advance(ms(700));
    assert_eq!(lost(&mut script, slot), Some(LossReason::Expired));
    for (node, requests) in late.iter().enumerate() {
        script.execute(node, &requests[0]);
    }
    assert_eq!(script.remaining(slot), ms(0));
    script.step(Event::Release { slot });
    script.settle();
    assert_eq!(script.holders("k"), 0, "a key that a late extension kept alive is released");
}

#[test]
fn the_last_renewal_ends_at_max_hold_but_the_first_ttl_is_not_cut() {
    // The lock is valid for its ttl less the drift.
    for (ttl, max_hold, end) in [(1000, 3000, 3000), (5000, 5000, 5000), (5000, 6000, 6000), (5000, 3000, 4940)] {
        let mut script = Fixture::with(Config { max_hold: ms(max_hold), ..config(3) });
        let slot = script.grant(renewed(ttl));
        live(&mut script, end - 10);
        assert_eq!(lost(&mut script, slot), None, "{ttl}, {max_hold}");
        live(&mut script, 80);
        assert_eq!(lost(&mut script, slot), Some(LossReason::MaxHold), "{ttl}, {max_hold}");
    }
}

#[test]
fn renewal_stops_when_the_javascript_thread_hangs() {
    let mut script = Fixture::with(Config { stall_limit: ms(3000), ..config(3) });
    let slot = script.grant(renewed(1000));
    let mut asked = false;
    let start = script.now;
    while lost(&mut script, slot).is_none() {
        script.advance(ms(5));
        script.settle();
        asked |= script.core.has_events(0);
        assert!(script.now.saturating_duration_since(start) < ms(5000));
    }
    assert!(asked, "the thread was asked for a sign of life");
    assert!(script.now.saturating_duration_since(start) > ms(3000));
}

#[test]
fn an_idle_javascript_thread_that_answers_keeps_its_lock() {
    // The renewals are further apart than the stall limit.
    let mut script = Fixture::with(Config { stall_limit: ms(300), ..config(3) });
    let slot = script.grant(renewed(6000));
    for _ in 0..60_000 / 5 {
        script.advance(ms(5));
        script.settle();
        if script.core.has_events(0) {
            script.step(Event::Heartbeat { client: 0 });
        }
        assert_eq!(lost(&mut script, slot), None);
    }
}

#[test]
fn a_key_that_another_client_holds_is_not_extended() {
    let mut script = Fixture::new(1);
    let slot = script.grant(call("k", ms(1000)));
    script.nodes[0].set_forever("k", LockId::from_bits(9, 9));
    script.step(Event::Extend { slot, ttl: ms(1000) });
    script.settle();
    let kinds: Vec<_> = script.drain().into_iter().map(|(_, kind)| kind).collect();
    assert_eq!(kinds, [ClientEventKind::ExtendFailed, ClientEventKind::Lost(LossReason::QuorumLost)]);
}

#[test]
fn a_renewal_finds_that_an_operator_has_taken_the_lock_away() {
    let mut script = Fixture::new(3);
    let slot = script.grant(renewed(1000));
    script.settle();
    script.advance(ms(330));
    for node in 0..2 {
        assert_eq!(lost(&mut script, slot), None);
        let reply = Reply::Revoked { granted: KeyMask::NONE, refused: KeyMask::FIRST };
        let request_id = script.take(node)[0].request_id;
        script.step(Event::Reply { node, envelope: ReplyEnvelope { request_id, reply } });
    }
    assert_eq!(lost(&mut script, slot), Some(LossReason::Revoked));
}

#[test]
fn a_call_without_wait_that_took_its_grant_too_late_leaves_the_key_free() {
    let mut script = Fixture::new(3);
    let slot = script.acquire(AcquireParams { retry: RetryPolicy::NO_WAIT, ..call("k", ms(500)) });
    script.settle();
    live(&mut script, 1000);
    assert_eq!(
        script.drain(),
        [(slot, ClientEventKind::Failed(AcquireFailure::Contended))],
        "JavaScript took the grant too late"
    );
    let next = script.acquire(call("k", ms(500)));
    assert_eq!(script.run(next, ms(100)), ClientEventKind::Granted);
}

#[test]
fn a_node_that_gets_the_key_during_a_renewal_does_not_confirm_it() {
    let mut script = Fixture::new(3);
    script.nodes[0].set("k", LockId::NIL, script.now + ms(300));
    let slot = script.grant(renewed(1000));
    script.settle();
    script.advance(ms(340));
    let fill = script.take(0);
    assert!(matches!(fill[0].command, Command::Repair { .. }), "{fill:?}");
    script.deliver(1);
    let before = script.remaining(slot);
    for _ in 0..2 {
        script.execute(0, &fill[0]);
        let granted = Reply::Voted { granted: KeyMask::FIRST, refused: KeyMask::NONE, error: None };
        let answer = ReplyEnvelope { request_id: fill[0].request_id, reply: granted };
        script.step(Event::Reply { node: 0, envelope: answer });
    }
    assert_eq!(script.remaining(slot), before, "only one node of three has confirmed the extension");
    script.deliver(2);
    assert!(script.remaining(slot) > before);
}
