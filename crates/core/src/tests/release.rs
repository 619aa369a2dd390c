//! Releasing a lock, and the result of that.

use super::fixture::{Fixture, call, ms};
use crate::{
    AcquireParams, ClientEventKind, Command, Event, Keys, LossReason, NodeError, NodeErrorKind, NodeStatus,
    ReleaseResult, Reply, ReplyEnvelope, Slot,
};

fn release(script: &mut Fixture, slot: Slot) -> ReleaseResult {
    script.step(Event::Release { slot });
    match script.run(slot, ms(1000)) {
        ClientEventKind::Released(outcome) => outcome,
        other => panic!("{other:?}"),
    }
}

#[test]
fn a_lock_is_released_once_a_quorum_has_answered() {
    let mut script = Fixture::new(3);
    let slot = script.grant(call("k", ms(1000)));
    script.step(Event::Release { slot });
    script.deliver(0);
    assert_eq!(script.drain(), []);
    script.deliver(1);
    assert_eq!(script.drain(), [(slot, ClientEventKind::Released(ReleaseResult::Valid))]);
    assert_eq!(script.core.held(0), 0);
}

#[test]
fn the_result_is_expired_if_the_lock_was_not_valid_any_more() {
    let mut script = Fixture::new(3);
    let slot = script.grant(call("k", ms(100)));
    script.advance(ms(100));
    script.settle();
    script.drain();
    assert_eq!(release(&mut script, slot), ReleaseResult::Expired);
}

/// What a holder hears whose lock was lost before its release.
fn loss(slot: Slot, reason: LossReason) -> [(Slot, ClientEventKind); 2] {
    [(slot, ClientEventKind::Lost(reason)), (slot, ClientEventKind::Released(ReleaseResult::Expired))]
}

#[test]
fn a_lock_is_lost_if_too_few_nodes_had_its_key_at_the_release() {
    let mut script = Fixture::new(3);
    let slot = script.grant(call("k", ms(1000)));
    script.nodes[0].delete("k");
    script.nodes[2].delete("k");
    script.step(Event::Release { slot });
    script.deliver(0);
    script.deliver(1);
    assert_eq!(script.drain(), [], "the third node decides");
    script.deliver(2);
    assert_eq!(script.drain(), loss(slot, LossReason::QuorumLost));
    assert_eq!((script.core.counters(0).lost, script.core.held(0)), (1, 0));
}

#[test]
fn a_lock_of_two_keys_is_lost_if_too_few_nodes_had_one_of_them() {
    let mut script = Fixture::new(3);
    let keys = Keys::many(vec!["k".into(), "l".into()]);
    let slot = script.grant(AcquireParams { keys, ..call("k", ms(1000)) });
    script.nodes[0].delete("k");
    script.nodes[1].delete("l");
    script.step(Event::Release { slot });
    script.deliver(0);
    script.deliver(1);
    assert_eq!(script.drain(), []);
    script.deliver(2);
    assert_eq!(script.drain(), [(slot, ClientEventKind::Released(ReleaseResult::Valid))]);

    let keys = Keys::many(vec!["k".into(), "l".into()]);
    let slot = script.grant(AcquireParams { keys, ..call("k", ms(1000)) });
    script.nodes[0].delete("l");
    script.nodes[1].delete("l");
    script.step(Event::Release { slot });
    script.settle();
    assert_eq!(script.drain(), loss(slot, LossReason::QuorumLost));
}

#[test]
fn a_lock_whose_deadline_has_passed_is_lost_even_if_its_release_comes_before_the_timer() {
    let mut script = Fixture::new(3);
    let slot = script.grant(call("k", ms(100)));
    script.now = script.now + ms(100);
    script.step(Event::Release { slot });
    script.settle();
    assert_eq!(script.drain(), loss(slot, LossReason::Expired));
    assert_eq!((script.core.counters(0).lost, script.core.held(0)), (1, 0));
}

#[test]
fn a_node_that_cannot_answer_counts_for_the_lock_only_if_it_had_granted_it() {
    for (had_it, expected) in [(true, ReleaseResult::Valid), (false, ReleaseResult::Expired)] {
        let mut script = Fixture::new(3);
        if !had_it {
            script.down(2);
        }
        let slot = script.grant(call("k", ms(1000)));
        script.up(2);
        script.nodes[0].delete("k");
        script.step(Event::Release { slot });
        script.deliver(0);
        script.deliver(1);
        assert_eq!(script.drain(), []);
        script.fail(2, NodeErrorKind::Connect);
        assert_eq!(script.drain().last(), Some(&(slot, ClientEventKind::Released(expected))));
    }
}

#[test]
fn a_node_that_never_got_the_keys_does_not_count_for_the_lock() {
    let mut script = Fixture::new(3);
    script.down(2);
    let slot = script.grant(call("k", ms(1000)));
    script.nodes[0].delete("k");
    script.step(Event::Release { slot });
    script.settle();
    assert_eq!(script.drain(), loss(slot, LossReason::QuorumLost));
}

#[test]
fn a_repeated_release_that_finds_no_key_proves_no_loss() {
    let mut script = Fixture::new(3);
    script.down(2);
    let slot = script.grant(call("k", ms(1000)));
    script.up(2);
    script.step(Event::Release { slot });
    // The node deletes the key, but its answer gets lost with the connection.
    let request = script.take(0).remove(0);
    script.nodes[0].run(script.now, &request);
    let reply = Reply::from_error(NodeError::new(NodeErrorKind::Connect, "closed"));
    script.step(Event::Reply { node: 0, envelope: ReplyEnvelope { request_id: request.request_id, reply } });
    let others = [script.take(1), script.take(2)];
    script.advance(ms(100));
    script.deliver(0);
    assert_eq!(script.drain(), []);
    script.execute(2, &others[1][0]);
    script.execute(1, &others[0][0]);
    assert_eq!(script.drain(), [(slot, ClientEventKind::Released(ReleaseResult::Valid))]);
}

#[test]
fn a_key_that_expires_before_the_release_arrives_proves_no_loss() {
    let mut script = Fixture::new(3);
    let slot = script.grant(call("k", ms(100)));
    script.advance(script.remaining(slot) - ms(1));
    script.step(Event::Release { slot });
    script.advance(ms(10));
    script.settle();
    assert_eq!(script.drain(), [(slot, ClientEventKind::Released(ReleaseResult::Valid))]);
}

#[test]
fn without_a_quorum_the_result_is_unknown_and_the_release_goes_on() {
    let mut script = Fixture::new(3);
    let slot = script.grant(call("k", ms(1000)));
    script.down(0);
    script.down(1);
    let start = script.now;
    script.step(Event::Release { slot });
    script.fail(0, NodeErrorKind::Connect);
    script.fail(1, NodeErrorKind::Connect);
    assert_eq!(script.drain(), [(slot, ClientEventKind::Released(ReleaseResult::Unknown))]);
    assert_eq!(script.now, start, "at once: a quorum cannot be reached");
    script.deliver(2);
    assert_eq!(script.holders("k"), 2);
    script.up(0);
    script.up(1);
    script.settle();
    assert_eq!(script.holders("k"), 0);
    assert_eq!(script.core.context.redlock.slots.len(), 0);
}

#[test]
fn a_release_that_failed_just_before_its_node_went_down_is_sent_again() {
    let mut script = Fixture::new(3);
    let slot = script.grant(call("k", ms(30_000)));
    script.step(Event::Release { slot });
    for node in 0..2 {
        script.fail(node, NodeErrorKind::Connect);
        script.down(node);
    }
    assert_eq!(script.drain(), [(slot, ClientEventKind::Released(ReleaseResult::Unknown))]);
    script.settle();
    script.advance(ms(5000));
    script.up(0);
    script.up(1);
    script.settle();
    assert_eq!(script.holders("k"), 0);
}

#[test]
fn the_result_is_unknown_if_the_nodes_stay_silent_for_the_node_timeout() {
    let mut script = Fixture::new(3);
    let slot = script.grant(call("k", ms(1000)));
    script.step(Event::Release { slot });
    (0..3).for_each(|node| drop(script.take(node)));
    script.advance(ms(249));
    assert_eq!(script.drain(), []);
    script.advance(ms(1));
    assert_eq!(script.drain(), [(slot, ClientEventKind::Released(ReleaseResult::Unknown))]);
    assert_eq!(script.core.context.redlock.slots.len(), 1, "answers may still come");
    script.advance(ms(1012));
    assert_eq!(script.core.context.redlock.slots.len(), 0, "by now the keys have expired");
}

#[test]
fn a_release_that_failed_on_a_live_node_is_sent_again() {
    let mut script = Fixture::new(3);
    let slot = script.grant(call("k", ms(5000)));
    script.step(Event::Release { slot });
    script.fail(0, NodeErrorKind::NoPerm);
    script.settle();
    script.drain();
    let mut tries = 0;
    for _ in 0..5100 {
        script.advance(ms(1));
        tries += script.take(0).iter().filter(|request| request.command == Command::Release).count();
        script.fail(0, NodeErrorKind::NoPerm);
    }
    assert_eq!(tries, 1, "the second request gets no answer, so there is no third one");
}

#[test]
fn a_node_that_was_down_at_the_acquire_gets_no_release() {
    let mut script = Fixture::new(3);
    script.down(2);
    let slot = script.grant(call("k", ms(1000)));
    script.step(Event::Release { slot });
    assert_eq!(script.commands(2), []);
}

#[test]
fn a_release_ignores_replies_to_an_earlier_renewal() {
    let mut script = Fixture::new(3);
    let slot = script.grant(crate::AcquireParams { renew: true, ..call("k", ms(1000)) });
    script.advance(ms(330));
    let renewals: Vec<_> = (0..3).map(|node| script.take(node)).collect();
    script.step(Event::Release { slot });
    for (node, requests) in renewals.iter().enumerate() {
        script.execute(node, &requests[0]);
    }
    assert_eq!(script.drain(), []);
    script.settle();
    assert_eq!(script.drain(), [(slot, ClientEventKind::Released(ReleaseResult::Valid))]);
}

#[test]
fn a_release_that_failed_with_its_connection_is_sent_again_on_the_next_one() {
    let mut script = Fixture::new(3);
    let slot = script.grant(call("k", ms(5000)));
    script.step(Event::Release { slot });
    script.fail(0, NodeErrorKind::Connect);
    script.step(Event::NodeStatusChanged { node: 0, status: NodeStatus::Connecting });
    script.up(0);
    assert_eq!(script.commands(0), [Command::Release]);
}

#[test]
fn a_node_that_extends_a_lock_after_its_loss_gets_the_release_even_if_it_is_down_by_then() {
    let mut script = Fixture::new(3);
    let slot = script.grant(crate::AcquireParams { renew: true, ..call("k", ms(1000)) });
    script.advance(ms(330));
    let renewal = script.take(2);
    script.advance(ms(700));
    assert_eq!(script.drain(), [(slot, ClientEventKind::Lost(LossReason::Expired))]);
    script.execute(2, &renewal[0]);
    script.down(2);
    script.step(Event::Release { slot });
    assert_eq!(script.commands(2), [Command::Release]);
}
