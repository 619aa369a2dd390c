//! Releasing a lock: which result the holder gets, and how the release is retried on nodes that missed it.

use super::fixture::{Fixture, ms, params};
use crate::{
    AcquireParams, ClientEventKind, Command, EngineInput, Keys, LossReason, NodeError, NodeErrorKind, NodeStatus,
    ReleaseResult, Reply, ReplyEnvelope, SlotIndex,
};

fn release(fixture: &mut Fixture, slot: SlotIndex) -> ReleaseResult {
    fixture.step(EngineInput::Release { slot });
    match fixture.run_until_event(slot, ms(1000)) {
        ClientEventKind::Released(outcome) => outcome,
        other => panic!("{other:?}"),
    }
}

#[test]
fn a_lock_is_released_once_a_quorum_has_replied() {
    let mut fixture = Fixture::new(3);
    let slot = fixture.hold_lock(params("k", ms(1000)));

    fixture.step(EngineInput::Release { slot });
    fixture.deliver(0);
    assert_eq!(fixture.drain_events(), []);

    fixture.deliver(1);
    assert_eq!(fixture.drain_events(), [(slot, ClientEventKind::Released(ReleaseResult::Valid))]);
    assert_eq!(fixture.engine.held(0), 0);
}

#[test]
fn releasing_a_lock_that_is_no_longer_valid_reports_expired() {
    let mut fixture = Fixture::new(3);
    let slot = fixture.hold_lock(params("k", ms(100)));
    fixture.advance(ms(100));
    fixture.settle();
    fixture.drain_events();

    assert_eq!(release(&mut fixture, slot), ReleaseResult::Expired);
}

/// The events of a lock that was lost before its release.
fn loss_events(slot: SlotIndex, reason: LossReason) -> [(SlotIndex, ClientEventKind); 2] {
    [(slot, ClientEventKind::Lost(reason)), (slot, ClientEventKind::Released(ReleaseResult::Expired))]
}

#[test]
fn a_lock_is_lost_if_too_few_nodes_had_its_key_at_the_release() {
    let mut fixture = Fixture::new(3);
    let slot = fixture.hold_lock(params("k", ms(1000)));
    fixture.nodes[0].delete("k");
    fixture.nodes[2].delete("k");

    fixture.step(EngineInput::Release { slot });
    fixture.deliver(0);
    fixture.deliver(1);
    assert_eq!(fixture.drain_events(), [], "the result depends on the third node");

    fixture.deliver(2);
    assert_eq!(fixture.drain_events(), loss_events(slot, LossReason::QuorumLost));
    assert_eq!((fixture.engine.counters(0).lost, fixture.engine.held(0)), (1, 0));
}

#[test]
fn a_lock_of_two_keys_is_lost_if_too_few_nodes_had_one_of_them() {
    let mut fixture = Fixture::new(3);
    let keys = Keys::many(vec!["k".into(), "l".into()]);
    let slot = fixture.hold_lock(AcquireParams { keys, ..params("k", ms(1000)) });
    fixture.nodes[0].delete("k");
    fixture.nodes[1].delete("l");

    fixture.step(EngineInput::Release { slot });
    fixture.deliver(0);
    fixture.deliver(1);
    assert_eq!(fixture.drain_events(), []);

    fixture.deliver(2);
    assert_eq!(fixture.drain_events(), [(slot, ClientEventKind::Released(ReleaseResult::Valid))]);

    let keys = Keys::many(vec!["k".into(), "l".into()]);
    let slot = fixture.hold_lock(AcquireParams { keys, ..params("k", ms(1000)) });
    fixture.nodes[0].delete("l");
    fixture.nodes[1].delete("l");

    fixture.step(EngineInput::Release { slot });
    fixture.settle();
    assert_eq!(fixture.drain_events(), loss_events(slot, LossReason::QuorumLost));
}

#[test]
fn a_lock_past_its_deadline_is_lost_even_if_the_release_precedes_the_timer() {
    let mut fixture = Fixture::new(3);
    let slot = fixture.hold_lock(params("k", ms(100)));
    fixture.now = fixture.now + ms(100);

    fixture.step(EngineInput::Release { slot });
    fixture.settle();
    assert_eq!(fixture.drain_events(), loss_events(slot, LossReason::Expired));
    assert_eq!((fixture.engine.counters(0).lost, fixture.engine.held(0)), (1, 0));
}

#[test]
fn a_node_that_fails_the_release_counts_for_the_lock_only_if_it_had_granted_it() {
    for (had_granted, expected) in [(true, ReleaseResult::Valid), (false, ReleaseResult::Expired)] {
        let mut fixture = Fixture::new(3);
        if !had_granted {
            fixture.report_down(2);
        }
        let slot = fixture.hold_lock(params("k", ms(1000)));
        fixture.report_up(2);
        fixture.nodes[0].delete("k");

        fixture.step(EngineInput::Release { slot });
        fixture.deliver(0);
        fixture.deliver(1);
        assert_eq!(fixture.drain_events(), []);

        fixture.fail_requests(2, NodeErrorKind::Connect);
        assert_eq!(fixture.drain_events().last(), Some(&(slot, ClientEventKind::Released(expected))));
    }
}

#[test]
fn a_node_that_never_got_the_keys_does_not_count_for_the_lock() {
    let mut fixture = Fixture::new(3);
    fixture.report_down(2);
    let slot = fixture.hold_lock(params("k", ms(1000)));
    fixture.nodes[0].delete("k");

    fixture.step(EngineInput::Release { slot });
    fixture.settle();
    assert_eq!(fixture.drain_events(), loss_events(slot, LossReason::QuorumLost));
}

#[test]
fn a_repeated_release_that_finds_no_key_proves_no_loss() {
    let mut fixture = Fixture::new(3);
    fixture.report_down(2);
    let slot = fixture.hold_lock(params("k", ms(1000)));
    fixture.report_up(2);

    fixture.step(EngineInput::Release { slot });

    // Node 0 deletes the key, but the connection breaks before the reply arrives.
    let request = fixture.take_requests(0).remove(0);
    fixture.nodes[0].execute(fixture.now, &request);
    let reply = Reply::from_error(NodeError::new(NodeErrorKind::Connect, "closed"));
    fixture.step(EngineInput::Reply { node: 0, envelope: ReplyEnvelope { request_id: request.request_id, reply } });

    let others = [fixture.take_requests(1), fixture.take_requests(2)];
    fixture.advance(ms(100));
    fixture.deliver(0);
    assert_eq!(fixture.drain_events(), []);

    fixture.execute(2, &others[1][0]);
    fixture.execute(1, &others[0][0]);
    assert_eq!(fixture.drain_events(), [(slot, ClientEventKind::Released(ReleaseResult::Valid))]);
}

#[test]
fn a_key_that_expires_before_the_release_arrives_proves_no_loss() {
    let mut fixture = Fixture::new(3);
    let slot = fixture.hold_lock(params("k", ms(100)));
    fixture.advance(fixture.remaining(slot) - ms(1));

    fixture.step(EngineInput::Release { slot });
    fixture.advance(ms(10));
    fixture.settle();
    assert_eq!(fixture.drain_events(), [(slot, ClientEventKind::Released(ReleaseResult::Valid))]);
}

#[test]
fn without_a_quorum_the_result_is_unknown_and_the_release_continues_in_the_background() {
    let mut fixture = Fixture::new(3);
    let slot = fixture.hold_lock(params("k", ms(1000)));
    fixture.report_down(0);
    fixture.report_down(1);

    let start = fixture.now;
    fixture.step(EngineInput::Release { slot });
    fixture.fail_requests(0, NodeErrorKind::Connect);
    fixture.fail_requests(1, NodeErrorKind::Connect);
    assert_eq!(fixture.drain_events(), [(slot, ClientEventKind::Released(ReleaseResult::Unknown))]);
    assert_eq!(fixture.now, start, "the result is immediate because no quorum is reachable");

    fixture.deliver(2);
    assert_eq!(fixture.count_nodes_with("k"), 2);

    fixture.report_up(0);
    fixture.report_up(1);
    fixture.settle();
    assert_eq!(fixture.count_nodes_with("k"), 0);
    assert_eq!(fixture.engine.context.redlock.slots.len(), 0);
}

#[test]
fn a_release_that_failed_just_before_its_node_went_down_is_sent_again() {
    let mut fixture = Fixture::new(3);
    let slot = fixture.hold_lock(params("k", ms(30_000)));

    fixture.step(EngineInput::Release { slot });
    for node in 0..2 {
        fixture.fail_requests(node, NodeErrorKind::Connect);
        fixture.report_down(node);
    }
    assert_eq!(fixture.drain_events(), [(slot, ClientEventKind::Released(ReleaseResult::Unknown))]);

    fixture.settle();
    fixture.advance(ms(5000));
    fixture.report_up(0);
    fixture.report_up(1);
    fixture.settle();
    assert_eq!(fixture.count_nodes_with("k"), 0);
}

#[test]
fn the_result_is_unknown_if_no_node_replies_within_the_node_timeout() {
    let mut fixture = Fixture::new(3);
    let slot = fixture.hold_lock(params("k", ms(2000)));

    fixture.step(EngineInput::Release { slot });
    (0..3).for_each(|node| drop(fixture.take_requests(node)));
    fixture.advance(ms(999));
    assert_eq!(fixture.drain_events(), []);

    fixture.advance(ms(1));
    assert_eq!(fixture.drain_events(), [(slot, ClientEventKind::Released(ReleaseResult::Unknown))]);
    assert_eq!(fixture.engine.context.redlock.slots.len(), 1, "the slot stays in use for late replies");

    fixture.advance(ms(1272));
    assert_eq!(fixture.engine.context.redlock.slots.len(), 0, "the slot is freed once the keys have expired");
}

#[test]
fn a_release_that_failed_on_a_connected_node_is_sent_again() {
    let mut fixture = Fixture::new(3);
    let slot = fixture.hold_lock(params("k", ms(5000)));

    fixture.step(EngineInput::Release { slot });
    fixture.fail_requests(0, NodeErrorKind::NoPerm);
    fixture.settle();
    fixture.drain_events();

    let mut retries = 0;
    for _ in 0..5100 {
        fixture.advance(ms(1));
        retries += fixture.take_requests(0).iter().filter(|request| request.command == Command::Release).count();
        fixture.fail_requests(0, NodeErrorKind::NoPerm);
    }
    assert_eq!(retries, 1, "no third request is sent while the second is in flight");
}

#[test]
fn a_node_that_was_down_at_the_acquire_gets_no_release() {
    let mut fixture = Fixture::new(3);
    fixture.report_down(2);
    let slot = fixture.hold_lock(params("k", ms(1000)));
    fixture.step(EngineInput::Release { slot });
    assert_eq!(fixture.take_commands(2), []);
}

#[test]
fn a_release_ignores_replies_to_an_earlier_renewal() {
    let mut fixture = Fixture::new(3);
    let slot = fixture.hold_lock(AcquireParams { renew: true, ..params("k", ms(1000)) });
    fixture.advance(ms(330));
    let renewals: Vec<_> = (0..3).map(|node| fixture.take_requests(node)).collect();

    fixture.step(EngineInput::Release { slot });
    for (node, requests) in renewals.iter().enumerate() {
        fixture.execute(node, &requests[0]);
    }
    assert_eq!(fixture.drain_events(), []);

    fixture.settle();
    assert_eq!(fixture.drain_events(), [(slot, ClientEventKind::Released(ReleaseResult::Valid))]);
}

#[test]
fn a_release_that_failed_with_its_connection_is_sent_again_on_the_next_one() {
    let mut fixture = Fixture::new(3);
    let slot = fixture.hold_lock(params("k", ms(5000)));

    fixture.step(EngineInput::Release { slot });
    fixture.fail_requests(0, NodeErrorKind::Connect);
    fixture.step(EngineInput::NodeStatusChanged { node: 0, status: NodeStatus::Connecting });
    fixture.report_up(0);
    assert_eq!(fixture.take_commands(0), [Command::Release]);
}

#[test]
fn a_node_that_extends_a_lost_lock_gets_the_release_even_if_it_is_down_by_then() {
    let mut fixture = Fixture::new(3);
    let slot = fixture.hold_lock(AcquireParams { renew: true, ..params("k", ms(1000)) });
    fixture.advance(ms(330));
    let renewal = fixture.take_requests(2);

    fixture.advance(ms(700));
    assert_eq!(fixture.drain_events(), [(slot, ClientEventKind::Lost(LossReason::Expired))]);

    fixture.execute(2, &renewal[0]);
    fixture.report_down(2);
    fixture.step(EngineInput::Release { slot });
    assert_eq!(fixture.take_commands(2), [Command::Release]);
}
