//! What a connection means for ids: each is made after the connections that it is sent on, and for them alone.

use super::fixture::{Fixture, call, ms};
use crate::{
    AcquireParams, ClientEventKind, Command, Event, Keys, LockId, NodeError, NodeErrorKind, NodeStatus, Reply,
    ReplyEnvelope, Request, RetryPolicy, ServerIdentity, Slot,
};

fn once(key: &str) -> AcquireParams {
    AcquireParams::new(Keys::one(key), ms(1000), false, RetryPolicy::NO_WAIT)
}

fn connect(script: &mut Fixture, node: usize, connection: u64) {
    let identity = ServerIdentity { connection_id: Some(connection), ..ServerIdentity::default() };
    script.step(Event::NodeStatusChanged { node, status: NodeStatus::Up(identity) });
}

/// The connection ends with these requests on it, and the client connects again.
fn cut(script: &mut Fixture, node: usize, requests: &[Request]) {
    script.step(Event::NodeStatusChanged { node, status: NodeStatus::Connecting });
    for request in requests {
        let reply = Reply::from_error(NodeError::new(NodeErrorKind::Connect, "the connection was closed"));
        script.step(Event::Reply { node, envelope: ReplyEnvelope { request_id: request.request_id, reply } });
    }
}

/// A call with `wait: 0` has asked all nodes. Their connections end before they answer.
fn cut_in_a_single_round() -> (Fixture, Slot) {
    let mut script = Fixture::new(3);
    let slot = script.acquire(once("k"));
    for node in 0..3 {
        let requests = script.take(node);
        cut(&mut script, node, &requests);
    }
    (script, slot)
}

#[test]
fn changes_of_nodes_do_not_pile_up_for_a_client_that_has_left() {
    let mut script = Fixture::new(1);
    let client = script.core.add_client(script.now, "").unwrap();
    script.core.remove_client(client);
    script.down(0);
    assert!(!script.core.has_changes(client));
}

fn acquired(requests: &[Request]) -> Vec<LockId> {
    let acquires = requests.iter().filter(|request| matches!(request.command, Command::Acquire { .. }));
    acquires.map(|request| request.id).collect()
}

#[test]
fn copies_of_a_saved_process_make_different_ids() {
    let id = |connections: [u64; 3]| {
        let mut script = Fixture::new(3);
        connections.into_iter().enumerate().for_each(|(node, number)| connect(&mut script, node, number));
        script.acquire(call("k", ms(1000)));
        acquired(&script.take(0))[0]
    };
    assert_eq!(id([1, 1, 1]), id([1, 1, 1]), "only the connections tell the copies apart");
    assert_ne!(id([1, 1, 1]), id([2, 1, 1]));
    assert_ne!(id([1, 1, 1]), id([1, 1, 2]));
}

#[test]
fn a_single_round_whose_connections_end_is_made_again_with_a_new_id() {
    let mut script = Fixture::new(3);
    let slot = script.acquire(once("k"));
    let sent = [0, 1, 2].map(|node| script.take(node));
    let ids = acquired(&sent.concat());
    for (node, requests) in sent.iter().enumerate() {
        cut(&mut script, node, requests);
    }
    for node in 0..3 {
        assert_eq!(script.commands(node), [Command::Release], "the server may have carried out the request");
    }
    (0..3).for_each(|node| connect(&mut script, node, 7));
    for node in 0..3 {
        let requests = script.take(node);
        let [id] = acquired(&requests)[..] else { panic!("{requests:?}") };
        assert!(!ids.contains(&id));
        requests.iter().for_each(|request| script.execute(node, request));
    }
    assert_eq!(script.run(slot, ms(0)), ClientEventKind::Granted);
    assert_eq!(script.holders("k"), 3);
}

#[test]
fn a_single_round_fails_if_the_nodes_cannot_be_reached_again() {
    let (mut script, slot) = cut_in_a_single_round();
    (0..3).for_each(|node| script.down(node));
    assert_eq!(script.run(slot, ms(0)), crate::tests::fixture::UNAVAILABLE);
}

#[test]
fn a_single_round_waits_only_once_for_connections_that_do_not_come_back() {
    let (mut script, slot) = cut_in_a_single_round();
    let connect_timeout = script.core.context.config().connect_timeout;
    assert_eq!(script.run(slot, connect_timeout), crate::tests::fixture::UNAVAILABLE);
}

#[test]
fn a_single_round_has_one_deadline_however_often_its_connection_breaks() {
    let mut script = Fixture::new(1);
    let (slot, began) = (script.acquire(once("k")), script.now);
    while script.drain().is_empty() {
        assert!(script.now.saturating_duration_since(began) <= script.core.context.config().connect_timeout + ms(100));
        let requests = script.take(0);
        script.advance(ms(100));
        cut(&mut script, 0, &requests);
        connect(&mut script, 0, 7);
    }
    assert_eq!(script.kinds, [(slot, crate::tests::fixture::UNAVAILABLE)]);
}

#[test]
fn a_node_that_was_down_votes_only_once_it_is_connected() {
    let mut script = Fixture::new(3);
    let mut is_down = |step: fn(&mut Fixture)| {
        step(&mut script);
        script.core.node_error(script.now, 0).is_some()
    };
    assert!(is_down(|script| script.down(0)));
    assert!(is_down(|script| cut(script, 0, &[])));
    assert!(!is_down(|script| script.up(0)));
    assert!(!is_down(|script| cut(script, 0, &[])), "nobody is told of a connection that is made again at once");
}

#[test]
fn a_request_that_was_not_sent_before_its_connection_ended_is_never_sent() {
    let mut script = Fixture::new(3);
    // Just after the start, a call would wait for the connection.
    script.advance(ms(300));
    let slot = script.acquire(once("k"));
    cut(&mut script, 0, &[]);
    assert_eq!(script.commands(0), []);
    let other = script.acquire(once("l"));
    connect(&mut script, 0, 7);
    assert_eq!(acquired(&script.take(0)), []);
    script.settle();
    let granted = [slot, other].map(|slot| (slot, ClientEventKind::Granted));
    assert_eq!(script.drain(), granted, "the other two nodes are a quorum");
}

#[test]
fn a_lost_round_is_released_where_it_may_have_the_key() {
    let mut script = Fixture::new(3);
    for node in 0..2 {
        script.nodes[node].set("k", LockId::from_bits(1, 1), script.now + ms(60_000));
    }
    script.acquire(once("k"));
    script.deliver(0);
    let unanswered = script.take(2);
    script.deliver(1);
    assert_eq!(acquired(&unanswered).len(), 1);
    let mut releases = |node| script.commands(node).contains(&Command::Release);
    assert_eq!([0, 1, 2].map(&mut releases), [false, false, true]);
}

#[test]
fn only_the_client_with_news_is_named_however_many_are_idle() {
    let mut script = Fixture::new(1);
    for _ in 1..crate::MAX_CLIENTS {
        script.core.add_client(script.now, "").unwrap();
    }
    assert_eq!(script.core.add_client(script.now, ""), None);
    while script.core.next_client_to_wake().is_some() {}

    script.grant(once("k"));
    assert_eq!([script.core.next_client_to_wake(), script.core.next_client_to_wake()], [Some(0), None]);

    script.core.remove_client(7);
    assert_eq!(script.core.add_client(script.now, ""), Some(7));
}
