//! Automatic renewal of a lease, and the ways in which a lease is lost.

use core::assert_matches;

use super::fixture::{Fixture, config, ms, params};
use crate::{
    AcquireFailure, AcquireParams, ClientEventKind, Command, Config, EngineInput, KeyReply, LockId, LossReason, Reply,
    ReplyEnvelope, RetryPolicy, SlotIndex,
};

fn renewed(ttl: u64) -> AcquireParams {
    AcquireParams { renew: true, ..params("k", ms(ttl)) }
}

/// Lets `span_ms` milliseconds pass in steps of 5 ms, with all requests delivered and a heartbeat in each step.
fn run_with_heartbeats(fixture: &mut Fixture, span_ms: u64) {
    for _ in 0..span_ms / 5 {
        fixture.advance(ms(5));
        fixture.step(EngineInput::Heartbeat { client: 0 });
        fixture.settle();
    }
}

/// Reads all client events, and returns the reason if they report the loss of this lock.
fn take_loss(fixture: &mut Fixture, slot: SlotIndex) -> Option<LossReason> {
    let kinds = fixture.drain_events();
    kinds.into_iter().find_map(|(event_slot, kind)| match kind {
        ClientEventKind::Lost(reason) if event_slot == slot => Some(reason),
        _ => None,
    })
}

#[test]
fn a_lock_without_renewal_is_lost_at_its_deadline() {
    let mut fixture = Fixture::new(3);
    let slot = fixture.hold_lock(params("k", ms(1000)));

    run_with_heartbeats(&mut fixture, 985);
    assert_eq!(take_loss(&mut fixture, slot), None);

    run_with_heartbeats(&mut fixture, 5);
    assert_eq!(take_loss(&mut fixture, slot), Some(LossReason::Expired));
    assert_eq!(fixture.remaining(slot), ms(0));
}

#[test]
fn validity_ends_at_the_deadline_before_any_timer_fires() {
    let mut fixture = Fixture::new(3);
    let slot = fixture.hold_lock(renewed(1000));
    fixture.now = fixture.now + ms(988);
    assert_eq!(
        fixture.remaining(slot),
        ms(0),
        "validity must not depend on a timer, since the process may be suspended"
    );
}

#[test]
fn renewals_sustain_a_lock_far_beyond_its_ttl() {
    let mut fixture = Fixture::new(3);
    let slot = fixture.hold_lock(renewed(1000));

    run_with_heartbeats(&mut fixture, 20_000);
    assert_eq!(take_loss(&mut fixture, slot), None);
    assert!(fixture.remaining(slot) > ms(500));

    let renewals = fixture.engine.counters(0).extended;
    assert!((60..90).contains(&renewals), "expected a renewal after each third of the validity, got {renewals}");
    assert_eq!(fixture.engine.counters(0).renewed_late, 0);
}

#[test]
fn a_renewal_counts_from_when_it_was_sent() {
    let mut fixture = Fixture::new(3);
    let slot = fixture.hold_lock(renewed(1000));

    fixture.advance(ms(330));
    fixture.now = fixture.now + ms(200);
    fixture.settle();
    assert_eq!(fixture.remaining(slot), ms(988 - 200));
}

#[test]
fn one_acknowledgement_out_of_three_does_not_extend_a_lock() {
    let mut fixture = Fixture::new(3);
    let slot = fixture.hold_lock(renewed(1000));

    fixture.advance(ms(330));
    fixture.deliver(0);
    assert_eq!(fixture.remaining(slot), ms(988 - 330));
}

#[test]
fn a_lock_is_lost_at_its_deadline_if_no_node_replies() {
    let mut fixture = Fixture::new(3);
    let slot = fixture.hold_lock(renewed(1000));

    let mut renewals_sent = 0;
    for _ in 0..987 {
        fixture.advance(ms(1));
        renewals_sent += fixture.take_requests(0).len();
        fixture.take_requests(1);
        fixture.take_requests(2);
        assert_eq!(take_loss(&mut fixture, slot), None);
    }
    fixture.advance(ms(1));
    assert_eq!(take_loss(&mut fixture, slot), Some(LossReason::Expired));
    assert_eq!(renewals_sent, 1, "a node gets no further renewal while one is in flight");
}

#[test]
fn renewal_does_not_busy_loop_while_the_nodes_are_down() {
    let mut fixture = Fixture::new(3);
    let slot = fixture.hold_lock(renewed(5000));
    (0..3).for_each(|node| fixture.report_down(node));

    let mut wakes = 0;
    while take_loss(&mut fixture, slot).is_none() {
        fixture.now = fixture.engine.next_timer().unwrap();
        fixture.step(EngineInput::Tick);
        wakes += 1;
    }
    assert!(wakes < 400, "{wakes}");
}

#[test]
fn a_lock_survives_an_outage_if_a_quorum_returns_before_its_deadline() {
    let mut fixture = Fixture::new(3);
    let slot = fixture.hold_lock(renewed(1000));

    fixture.report_down(0);
    fixture.report_down(1);
    run_with_heartbeats(&mut fixture, 800);
    assert_eq!(take_loss(&mut fixture, slot), None);

    fixture.report_up(0);
    run_with_heartbeats(&mut fixture, 2000);
    assert_eq!(take_loss(&mut fixture, slot), None);
    assert!(fixture.remaining(slot) > ms(300));
    assert_eq!(fixture.engine.counters(0).renewed_late, 1);
}

#[test]
fn a_lock_is_lost_only_if_a_majority_has_lost_its_key() {
    let mut fixture = Fixture::new(3);
    let slot = fixture.hold_lock(renewed(1000));

    fixture.nodes[0].restart_empty();
    run_with_heartbeats(&mut fixture, 1500);
    assert_eq!(take_loss(&mut fixture, slot), None);

    fixture.nodes[0].restart_empty();
    fixture.nodes[1].restart_empty();
    run_with_heartbeats(&mut fixture, 400);
    assert_eq!(take_loss(&mut fixture, slot), Some(LossReason::QuorumLost));
}

#[test]
fn a_node_that_lost_the_key_is_repaired_and_counts_from_the_next_renewal() {
    let mut fixture = Fixture::new(3);
    let slot = fixture.hold_lock(renewed(1000));
    fixture.settle();
    fixture.nodes[2].restart_empty();

    fixture.advance(ms(330));
    fixture.deliver(2);
    fixture.advance(ms(1));
    let repair = fixture.take_requests(2).remove(0);
    assert!(repair.command == Command::Repair { ttl_ms: 1050 }, "the repair must carry the renewal's TTL: {repair:?}");

    fixture.execute(2, &repair);
    fixture.deliver(0);
    assert!(fixture.remaining(slot) < ms(700), "only one node out of three has acknowledged the renewal");

    fixture.deliver(1);
    assert!(fixture.remaining(slot) > ms(900));

    run_with_heartbeats(&mut fixture, 5);
    assert_eq!(fixture.count_nodes_with("k"), 3);
}

#[test]
fn a_node_that_replies_late_to_the_acquire_still_gets_the_extension() {
    let mut fixture = Fixture::new(3);
    let slot = fixture.acquire(params("k", ms(1000)));
    fixture.deliver(0);
    fixture.deliver(1);
    assert_eq!(fixture.drain_events(), [(slot, ClientEventKind::Granted)]);

    fixture.step(EngineInput::Extend { slot, ttl: ms(5000) });
    fixture.deliver(2);
    let next = fixture.take_requests(2);
    assert_eq!(next[0].command, Command::Extend { ttl_ms: 5050 });

    fixture.execute(2, &next[0]);
    fixture.deliver(0);
    assert_eq!(
        fixture.drain_events(),
        [(slot, ClientEventKind::Extended { ttl_ms: 5000 })],
        "the late node counts toward the quorum"
    );
    assert_eq!(fixture.nodes[2].expiry("k"), Some(fixture.now + ms(5050)));
}

#[test]
fn a_repaired_node_replaces_one_that_goes_down() {
    let mut fixture = Fixture::new(3);
    fixture.report_down(2);
    let slot = fixture.hold_lock(renewed(1000));
    fixture.report_up(2);
    run_with_heartbeats(&mut fixture, 700);

    fixture.report_down(0);
    run_with_heartbeats(&mut fixture, 5000);
    assert_eq!(take_loss(&mut fixture, slot), None);
    assert_eq!(fixture.count_nodes_with("k"), 2, "only node 0 has let the key expire");
}

#[test]
fn a_late_reply_counts_from_when_its_request_was_sent() {
    let mut fixture = Fixture::new(3);
    let slot = fixture.hold_lock(renewed(1000));
    fixture.advance(ms(330));
    let old: Vec<_> = (0..3).map(|node| fixture.take_requests(node)).collect();

    fixture.advance(ms(250));
    for (node, requests) in old.iter().enumerate() {
        fixture.execute(node, &requests[0]);
    }
    assert_eq!(fixture.remaining(slot), ms(988 - 250));
}

#[test]
fn a_lost_lock_stays_lost() {
    let mut fixture = Fixture::new(3);
    let slot = fixture.hold_lock(renewed(1000));
    fixture.advance(ms(330));
    let late: Vec<_> = (0..3).map(|node| fixture.take_requests(node)).collect();

    fixture.advance(ms(700));
    assert_eq!(take_loss(&mut fixture, slot), Some(LossReason::Expired));

    for (node, requests) in late.iter().enumerate() {
        fixture.execute(node, &requests[0]);
    }
    assert_eq!(fixture.remaining(slot), ms(0));

    fixture.step(EngineInput::Release { slot });
    fixture.settle();
    assert_eq!(fixture.count_nodes_with("k"), 0, "the release must delete keys that a late renewal has extended");
}

#[test]
fn the_last_renewal_ends_at_max_hold_but_the_first_ttl_is_never_shortened() {
    // In the last case the lock ends with its first validity, which is the TTL minus the drift.
    for (ttl, max_hold, end) in [(1000, 3000, 3000), (5000, 5000, 5000), (5000, 6000, 6000), (5000, 3000, 4940)] {
        let mut fixture = Fixture::with_config(Config { max_hold: ms(max_hold), ..config(3) });
        let slot = fixture.hold_lock(renewed(ttl));

        run_with_heartbeats(&mut fixture, end - 10);
        assert_eq!(take_loss(&mut fixture, slot), None, "{ttl}, {max_hold}");

        run_with_heartbeats(&mut fixture, 80);
        assert_eq!(take_loss(&mut fixture, slot), Some(LossReason::MaxHold), "{ttl}, {max_hold}");
    }
}

#[test]
fn renewal_stops_when_the_javascript_thread_hangs() {
    let mut fixture = Fixture::with_config(Config { stall_limit: ms(3000), ..config(3) });
    let slot = fixture.hold_lock(renewed(1000));

    let mut requested_heartbeat = false;
    let start = fixture.now;
    while take_loss(&mut fixture, slot).is_none() {
        fixture.advance(ms(5));
        fixture.settle();
        requested_heartbeat |= fixture.engine.has_events(0);
        assert!(fixture.now.saturating_duration_since(start) < ms(5000));
    }
    assert!(requested_heartbeat, "the engine must request a heartbeat");
    assert!(fixture.now.saturating_duration_since(start) > ms(3000));
}

#[test]
fn an_idle_javascript_thread_retains_its_lock_by_sending_heartbeats_on_request() {
    // The interval between renewals is longer than the stall limit.
    let mut fixture = Fixture::with_config(Config { stall_limit: ms(300), ..config(3) });
    let slot = fixture.hold_lock(renewed(6000));

    for _ in 0..60_000 / 5 {
        fixture.advance(ms(5));
        fixture.settle();
        if fixture.engine.has_events(0) {
            fixture.step(EngineInput::Heartbeat { client: 0 });
        }
        assert_eq!(take_loss(&mut fixture, slot), None);
    }
}

#[test]
fn a_key_that_another_client_holds_is_not_extended() {
    let mut fixture = Fixture::new(1);
    let slot = fixture.hold_lock(params("k", ms(1000)));
    fixture.nodes[0].set_forever("k", LockId::from_bits(9, 9));

    fixture.step(EngineInput::Extend { slot, ttl: ms(1000) });
    fixture.settle();
    let kinds: Vec<_> = fixture.drain_events().into_iter().map(|(_, kind)| kind).collect();
    assert_eq!(kinds, [ClientEventKind::ExtendFailed, ClientEventKind::Lost(LossReason::QuorumLost)]);
}

#[test]
fn a_renewal_detects_that_an_operator_has_revoked_the_lock() {
    let mut fixture = Fixture::new(3);
    let slot = fixture.hold_lock(renewed(1000));
    fixture.settle();
    fixture.advance(ms(330));

    for node in 0..2 {
        assert_eq!(take_loss(&mut fixture, slot), None);

        let reply = Reply::from_iter([KeyReply::Revoked]);
        let request_id = fixture.take_requests(node)[0].request_id;
        fixture.step(EngineInput::Reply { node, envelope: ReplyEnvelope { request_id, reply } });
    }
    assert_eq!(take_loss(&mut fixture, slot), Some(LossReason::Revoked));
}

#[test]
fn a_call_that_never_waits_and_accepts_its_grant_too_late_leaves_the_key_free() {
    let mut fixture = Fixture::new(3);
    let slot = fixture.acquire(AcquireParams { retry: RetryPolicy::NO_WAIT, ..params("k", ms(500)) });
    fixture.settle();
    run_with_heartbeats(&mut fixture, 1000);
    assert_eq!(
        fixture.drain_events(),
        [(slot, ClientEventKind::Failed(AcquireFailure::TimedOut))],
        "the grant expired before JavaScript accepted it"
    );

    let next = fixture.acquire(params("k", ms(500)));
    assert_eq!(fixture.run_until_event(next, ms(100)), ClientEventKind::Granted);
}

#[test]
fn a_node_that_is_repaired_during_a_renewal_does_not_acknowledge_that_renewal() {
    let mut fixture = Fixture::new(3);
    fixture.nodes[0].set("k", LockId::NIL, fixture.now + ms(300));
    let slot = fixture.hold_lock(renewed(1000));
    fixture.settle();

    fixture.advance(ms(340));
    let repair = fixture.take_requests(0);
    assert_matches!(repair[0].command, Command::Repair { .. });

    fixture.deliver(1);
    let before = fixture.remaining(slot);
    for _ in 0..2 {
        fixture.execute(0, &repair[0]);
        let granted = Reply::from_iter([KeyReply::Granted]);
        let envelope = ReplyEnvelope { request_id: repair[0].request_id, reply: granted };
        fixture.step(EngineInput::Reply { node: 0, envelope });
    }
    assert_eq!(fixture.remaining(slot), before, "only one node out of three has acknowledged the renewal");

    fixture.deliver(2);
    assert!(fixture.remaining(slot) > before);
}
