//! Connections that break and are replaced, and the engine's bookkeeping for its clients.
//!
//! A lock id is derived from the connections on which it is sent, and is never used to acquire on a later connection.

use super::fixture::{Fixture, UNAVAILABLE, config, ms, params};
use crate::{
    AcquireParams, ClientEventKind, Command, Config, EngineInput, Keys, LockId, NodeError, NodeErrorKind, NodeStatus,
    Reply, ReplyEnvelope, Request, RetryPolicy, ServerIdentity, SlotIndex,
};

fn no_wait(key: &str) -> AcquireParams {
    AcquireParams::new(Keys::one(key), ms(1000), false, RetryPolicy::NO_WAIT)
}

fn connect(fixture: &mut Fixture, node: usize, connection_id: u64) {
    let identity = ServerIdentity { connection_id: Some(connection_id), ..ServerIdentity::default() };
    fixture.step(EngineInput::NodeStatusChanged { node, status: NodeStatus::Up(identity) });
}

/// Breaks the node's connection while `requests` are in flight on it. The client begins to reconnect.
fn break_connection(fixture: &mut Fixture, node: usize, requests: &[Request]) {
    fixture.step(EngineInput::NodeStatusChanged { node, status: NodeStatus::Connecting });
    for request in requests {
        let reply = Reply::from_error(NodeError::new(NodeErrorKind::Connect, "the connection was closed"));
        fixture.step(EngineInput::Reply { node, envelope: ReplyEnvelope { request_id: request.request_id, reply } });
    }
}

/// Starts a call with `wait: 0`, and breaks all connections before any node has replied.
fn break_connections_during_a_round() -> (Fixture, SlotIndex) {
    let mut fixture = Fixture::new(3);
    let slot = fixture.acquire(no_wait("k"));
    for node in 0..3 {
        let requests = fixture.take_requests(node);
        break_connection(&mut fixture, node, &requests);
    }
    (fixture, slot)
}

#[test]
fn a_call_whose_wait_ends_while_the_nodes_are_reconnecting_reports_an_outage_and_no_holder() {
    let mut fixture = Fixture::new(3);
    (0..3).for_each(|node| break_connection(&mut fixture, node, &[]));

    let slot = fixture.acquire(AcquireParams { retry: RetryPolicy::new(ms(100), ms(50), ms(50)), ..no_wait("k") });
    assert_eq!(fixture.run_until_event(slot, ms(1000)), UNAVAILABLE);
}

#[test]
fn a_call_during_a_long_outage_ends_with_its_wait_although_a_node_has_yet_to_send_its_records() {
    let mut fixture = Fixture::unconnected(Config { tracks_membership: true, ..config(3) });
    for (node, run_id) in ["00010000", "00020000", "00030000"].into_iter().enumerate() {
        let identity = ServerIdentity { run_id: Some(run_id.into()), uptime: Some(ms(600_000)), ..Default::default() };
        fixture.step(EngineInput::NodeStatusChanged { node, status: NodeStatus::Up(identity) });
    }
    (1..3).for_each(|node| fixture.report_down(node));
    fixture.advance(ms(101));

    let slot = fixture.acquire(AcquireParams { retry: RetryPolicy::new(ms(100), ms(50), ms(50)), ..no_wait("k") });
    fixture.advance(ms(100));
    assert_eq!(fixture.drain_events(), [(slot, UNAVAILABLE)]);
}

#[test]
fn node_changes_do_not_accumulate_for_a_removed_client() {
    let mut fixture = Fixture::new(1);
    let client = fixture.engine.add_client(fixture.now, "").unwrap();

    fixture.engine.remove_client(client);
    fixture.report_down(0);
    assert!(!fixture.engine.has_node_changes(client));
}

/// The lock ids of the acquire requests among `requests`.
fn collect_acquire_ids(requests: &[Request]) -> Vec<LockId> {
    let acquires = requests.iter().filter(|request| matches!(request.command, Command::Acquire { .. }));
    acquires.map(|request| request.id).collect()
}

#[test]
fn processes_restored_from_the_same_snapshot_generate_different_lock_ids() {
    let id = |connections: [u64; 3]| {
        let mut fixture = Fixture::new(3);
        connections
            .into_iter()
            .enumerate()
            .for_each(|(node, connection_id)| connect(&mut fixture, node, connection_id));
        fixture.acquire(params("k", ms(1000)));
        collect_acquire_ids(&fixture.take_requests(0))[0]
    };

    assert_eq!(id([1, 1, 1]), id([1, 1, 1]), "the processes differ only in their connections");
    assert_ne!(id([1, 1, 1]), id([2, 1, 1]));
    assert_ne!(id([1, 1, 1]), id([1, 1, 2]));
}

#[test]
fn a_call_that_never_waits_repeats_its_round_with_a_new_id_if_the_connections_break() {
    let mut fixture = Fixture::new(3);
    let slot = fixture.acquire(no_wait("k"));
    let sent = [0, 1, 2].map(|node| fixture.take_requests(node));
    let ids = collect_acquire_ids(&sent.concat());

    for (node, requests) in sent.iter().enumerate() {
        break_connection(&mut fixture, node, requests);
    }

    for node in 0..3 {
        assert_eq!(fixture.take_commands(node), [Command::Release], "the server may have executed the acquire");
    }
    (0..3).for_each(|node| connect(&mut fixture, node, 7));
    for node in 0..3 {
        let requests = fixture.take_requests(node);
        let [id] = collect_acquire_ids(&requests)[..] else { panic!("{requests:?}") };
        assert!(!ids.contains(&id));
        requests.iter().for_each(|request| fixture.execute(node, request));
    }
    assert_eq!(fixture.run_until_event(slot, ms(0)), ClientEventKind::Granted);
    assert_eq!(fixture.count_nodes_with("k"), 3);
}

#[test]
fn a_call_that_never_waits_fails_if_reconnecting_fails() {
    let (mut fixture, slot) = break_connections_during_a_round();
    (0..3).for_each(|node| fixture.report_down(node));
    assert_eq!(fixture.run_until_event(slot, ms(0)), UNAVAILABLE);
}

#[test]
fn a_call_that_never_waits_allows_one_connect_timeout_for_reconnecting() {
    let (mut fixture, slot) = break_connections_during_a_round();
    let connect_timeout = fixture.engine.context.config().connect_timeout;
    assert_eq!(fixture.run_until_event(slot, connect_timeout), UNAVAILABLE);
}

#[test]
fn a_call_that_never_waits_has_one_deadline_however_often_its_connection_breaks() {
    let mut fixture = Fixture::new(1);
    let slot = fixture.acquire(no_wait("k"));
    let start = fixture.now;

    while fixture.drain_events().is_empty() {
        assert!(
            fixture.now.saturating_duration_since(start) <= fixture.engine.context.config().connect_timeout + ms(100)
        );

        let requests = fixture.take_requests(0);
        fixture.advance(ms(100));
        break_connection(&mut fixture, 0, &requests);
        connect(&mut fixture, 0, 7);
    }
    assert_eq!(fixture.event_log, [(slot, UNAVAILABLE)]);
}

#[test]
fn a_node_that_was_down_stays_down_until_it_has_reconnected() {
    let mut fixture = Fixture::new(3);
    let mut is_down = |step: fn(&mut Fixture)| {
        step(&mut fixture);
        fixture.engine.node_error(fixture.now, 0).is_some()
    };

    assert!(is_down(|fixture| fixture.report_down(0)));
    assert!(is_down(|fixture| break_connection(fixture, 0, &[])));
    assert!(!is_down(|fixture| fixture.report_up(0)));
    assert!(
        !is_down(|fixture| break_connection(fixture, 0, &[])),
        "an immediate reconnect is not reported as an error"
    );
}

#[test]
fn a_request_that_is_unsent_when_its_connection_breaks_is_dropped() {
    let mut fixture = Fixture::new(3);

    // Let the start-up period pass, during which a call would wait for the connection.
    fixture.advance(ms(300));
    let slot = fixture.acquire(no_wait("k"));
    break_connection(&mut fixture, 0, &[]);
    assert_eq!(fixture.take_commands(0), []);

    let other = fixture.acquire(no_wait("l"));
    connect(&mut fixture, 0, 7);
    assert_eq!(collect_acquire_ids(&fixture.take_requests(0)), []);

    fixture.settle();
    let granted = [slot, other].map(|slot| (slot, ClientEventKind::Granted));
    assert_eq!(fixture.drain_events(), granted, "nodes 1 and 2 form a quorum");
}

#[test]
fn a_failed_round_is_released_only_on_nodes_that_may_have_its_key() {
    let mut fixture = Fixture::new(3);
    for node in 0..2 {
        fixture.nodes[node].set("k", LockId::from_bits(1, 1), fixture.now + ms(60_000));
    }

    fixture.acquire(no_wait("k"));
    fixture.deliver(0);
    let in_flight = fixture.take_requests(2);
    fixture.deliver(1);
    assert_eq!(collect_acquire_ids(&in_flight).len(), 1);

    let mut gets_release = |node| fixture.take_commands(node).contains(&Command::Release);
    assert_eq!([0, 1, 2].map(&mut gets_release), [false, false, true]);
}

#[test]
fn only_the_client_with_pending_events_is_woken_however_many_are_idle() {
    let mut fixture = Fixture::new(1);
    for _ in 1..crate::MAX_CLIENTS {
        fixture.engine.add_client(fixture.now, "").unwrap();
    }
    assert_eq!(fixture.engine.add_client(fixture.now, ""), None);

    while fixture.engine.next_client_to_wake().is_some() {}

    fixture.hold_lock(no_wait("k"));
    assert_eq!([fixture.engine.next_client_to_wake(), fixture.engine.next_client_to_wake()], [Some(0), None]);

    fixture.engine.remove_client(7);
    assert_eq!(fixture.engine.add_client(fixture.now, ""), Some(7));
}
