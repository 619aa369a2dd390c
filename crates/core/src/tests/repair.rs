//! Repair: a holder sets its key on every reachable node that lacks it, so that the lock survives the loss of another
//! node. The technique resembles Dynamo's read repair.

use std::time::Duration;

use super::fixture::{CONTENDED, Fixture, OTHER_LOCK, config, ms, params, single_attempt};
use crate::key_layout::INTENT_SUFFIX;
use crate::{
    AcquireParams, ClientEventKind, Command, Config, EngineInput, Keys, LockId, LockMode, LossReason, MAX_NODES,
    Membership, MembershipRecord, NodeStatus, QueueAction, Request, RequestId, RequestKind, RetryPolicy, Scope,
    ServerIdentity, SlotIndex,
};

fn rival_lock() -> LockId {
    LockId::from_bits(9, 9)
}

/// Lets `span_ms` milliseconds pass one at a time, with all requests delivered. Client events stay unread.
fn run_in_ms_steps(fixture: &mut Fixture, span_ms: u64) {
    for _ in 0..span_ms {
        fixture.advance(ms(1));
        fixture.settle();
    }
}

/// Acquires a lock on nodes 0 and 1, while another client has the key on node 2.
fn hold_on_a_majority(ttl: Duration) -> (Fixture, SlotIndex) {
    let mut fixture = Fixture::new(3);
    fixture.nodes[2].set("k", OTHER_LOCK, fixture.now + ms(100_000));
    let slot = fixture.hold_lock(params("k", ttl));
    fixture.settle();
    (fixture, slot)
}

#[test]
fn a_lock_is_repaired_on_the_last_node_once_its_key_is_free_there_even_without_renewal() {
    let (mut fixture, slot) = hold_on_a_majority(ms(30_000));

    run_in_ms_steps(&mut fixture, 1000);
    assert_eq!(fixture.nodes[2].holder(fixture.now, "k"), Some(OTHER_LOCK));

    fixture.nodes[2].delete("k");
    run_in_ms_steps(&mut fixture, 110);
    assert_eq!(fixture.count_nodes_with("k"), 3);

    let left = fixture.nodes[2].expiry("k").unwrap().saturating_duration_since(fixture.now);
    assert!(left > fixture.remaining(slot), "the repaired key must outlive the lock's validity");

    fixture.nodes[0].delete("k");
    let second = fixture.acquire(AcquireParams { retry: RetryPolicy::NO_WAIT, ..params("k", ms(1000)) });
    assert_eq!(
        fixture.run_until_event(second, ms(1000)),
        CONTENDED,
        "the lock must survive the loss of its key on one node"
    );
}

#[test]
fn a_shared_lock_is_repaired_despite_the_intent_lock_of_a_dead_process() {
    let mut fixture = Fixture::new(3);
    fixture.nodes[2].set(&format!("k{INTENT_SUFFIX}"), rival_lock(), fixture.now + ms(5000));

    fixture.hold_lock(AcquireParams { mode: LockMode::Shared, ..params("k", ms(30_000)) });
    run_in_ms_steps(&mut fixture, 50);
    assert_eq!(fixture.count_nodes_with("k"), 3);
}

#[test]
fn repairs_back_off_while_another_client_has_the_key_on_that_node() {
    let (mut fixture, _) = hold_on_a_majority(ms(60_000));

    let mut repairs = 0;
    for _ in 0..20_000 {
        fixture.advance(ms(1));
        for request in fixture.take_requests(2) {
            repairs += u32::from(matches!(request.command, Command::Repair { .. } | Command::RaiseFence));
            fixture.execute(2, &request);
        }
    }
    assert!((200..260).contains(&repairs), "{repairs}");
}

#[test]
fn a_node_that_granted_one_of_two_keys_gets_the_other() {
    let mut fixture = Fixture::new(3);
    fixture.nodes[2].set("b", rival_lock(), fixture.now + ms(10));

    let keys = Keys::many(vec!["a".into(), "b".into()]);
    fixture.hold_lock(AcquireParams { keys, ..params("a", ms(30_000)) });
    run_in_ms_steps(&mut fixture, 50);
    assert_eq!((fixture.count_nodes_with("a"), fixture.count_nodes_with("b")), (3, 3));
    assert_ne!(fixture.nodes[2].holder(fixture.now, "b"), Some(rival_lock()));
}

#[test]
fn a_repair_raises_the_fence_however_wrong_the_nodes_clock_is() {
    for offset_us in [0, 3_600_000_000] {
        let mut fixture = Fixture::with_config(Config { fencing: true, ..config(3) });
        fixture.nodes[2].clock_offset_us = offset_us;
        fixture.nodes[2].set("k", rival_lock(), fixture.now + ms(3_600_000 + 10));

        fixture.hold_lock(params("k", ms(30_000)));
        fixture.settle();

        fixture.nodes[2].delete("k");
        run_in_ms_steps(&mut fixture, 50);
        assert_eq!(fixture.count_nodes_with("k"), 3);
        assert_eq!(fixture.nodes[2].fence("k"), fixture.nodes[0].fence("k"));
    }
}

#[test]
fn a_node_that_reconnects_gets_the_locks_that_were_granted_meanwhile() {
    let mut fixture = Fixture::new(3);
    fixture.report_down(2);
    fixture.hold_lock(params("k", ms(30_000)));
    run_in_ms_steps(&mut fixture, 10);
    assert_eq!(fixture.count_nodes_with("k"), 2);

    fixture.report_up(2);
    fixture.settle();
    assert_eq!(fixture.count_nodes_with("k"), 3);
}

#[test]
fn a_late_reply_ends_a_lock_only_if_the_node_lost_the_key_before_its_expiry() {
    for (delay, is_deleted) in [(1500, false), (100, true)] {
        let mut fixture = Fixture::new(3);
        fixture.report_down(2);
        let slot = fixture.hold_lock(AcquireParams { renew: true, ..params("k", ms(1000)) });
        fixture.advance(ms(340));

        // The renewal on node 0 is delayed, and node 2 replaces that node in the quorum.
        let late = fixture.take_requests(0);
        fixture.report_up(2);
        run_in_ms_steps(&mut fixture, delay);

        if is_deleted {
            fixture.nodes[0].delete("k");
        }
        fixture.execute(0, &late[0]);
        run_in_ms_steps(&mut fixture, 10);
        let lost = is_deleted.then_some((slot, ClientEventKind::Lost(LossReason::QuorumLost)));
        assert_eq!(fixture.drain_events().pop(), lost);
        assert!(is_deleted || fixture.count_nodes_with("k") == 3);
    }
}

#[test]
fn a_lock_is_lost_if_its_only_node_lost_the_key_while_disconnected() {
    for renew in [false, true] {
        let mut fixture = Fixture::new(1);
        let slot = fixture.hold_lock(AcquireParams { renew, ..params("k", ms(1000)) });
        run_in_ms_steps(&mut fixture, 200);

        // Any renewal fails during the outage. Once the key is gone, another client may have held the lock.
        fixture.report_down(0);
        run_in_ms_steps(&mut fixture, 200);
        fixture.nodes[0].delete("k");

        fixture.report_up(0);
        run_in_ms_steps(&mut fixture, 2);
        assert_eq!(fixture.drain_events(), [(slot, ClientEventKind::Lost(LossReason::QuorumLost))]);
    }
}

#[test]
fn a_kept_lock_is_repaired_on_every_node_before_the_engine_is_drained() {
    let mut fixture = Fixture::new(3);
    fixture.nodes[2].set("k", rival_lock(), fixture.now + ms(100_000));
    let slot = fixture.hold_lock(AcquireParams { hold_for_ttl: true, ..params("k", ms(30_000)) });
    fixture.settle();

    fixture.step(EngineInput::HoldForTtl { slot });
    fixture.settle();
    assert!(!fixture.engine.is_drained());

    fixture.nodes[2].delete("k");
    run_in_ms_steps(&mut fixture, 50);
    assert!(fixture.engine.is_drained());
    assert_eq!(fixture.count_nodes_with("k"), 3);
}

#[test]
fn no_repair_is_sent_after_the_release() {
    let (mut fixture, slot) = hold_on_a_majority(ms(30_000));
    fixture.step(EngineInput::Release { slot });
    fixture.settle();

    fixture.nodes[2].delete("k");
    run_in_ms_steps(&mut fixture, 2000);
    assert_eq!(fixture.count_nodes_with("k"), 0);
}

#[test]
fn the_keys_of_an_expired_lock_outlive_its_ttl_by_50_ms() {
    let mut fixture = Fixture::new(3);
    let slot = fixture.hold_lock(params("k", ms(1000)));
    let start = fixture.now;

    run_in_ms_steps(&mut fixture, 988);
    assert!(fixture.drain_events().contains(&(slot, ClientEventKind::Lost(LossReason::Expired))));

    run_in_ms_steps(&mut fixture, 61);
    assert_eq!((fixture.now.saturating_duration_since(start), fixture.count_nodes_with("k")), (ms(1049), 3));

    run_in_ms_steps(&mut fixture, 2);
    assert_eq!(fixture.count_nodes_with("k"), 0);
}

/// Writes the membership record of another process to node 2. `run_ids` identifies that process's servers.
fn write_other_membership(fixture: &mut Fixture, (node_count, quorum): (u8, u8), run_ids: &[u32]) {
    let membership =
        Membership { node_count, quorum, max_ttl_ms: 60_000, servers: servers(run_ids), are_trusted: true };
    let record = MembershipRecord { membership, run_id_prefix: 3, last_seen_s: 100 };
    let request_id = RequestId { slot: 0, generation: 0, kind: RequestKind::Untracked };
    let command = Command::SyncMembership(Box::new(record));
    let request = Request {
        request_id,
        command,
        keys: Keys::one(":quorlock:nodes"),
        id: LockId::NIL,
        tokens: None,
        queue_action: QueueAction::None,
        scope: Scope::EachKey,
        unless_marked: None,
    };
    fixture.nodes[2].execute(fixture.now, &request);
}

fn servers(run_ids: &[u32]) -> [u32; MAX_NODES] {
    core::array::from_fn(|index| run_ids.get(index).copied().unwrap_or_default())
}

/// Connects the node to a long-running server whose `run_id` is `node + 1`.
fn connect_to_old_server(fixture: &mut Fixture, node: usize) {
    let run_id = Some(format!("{:08x}", node + 1).into());
    let identity = ServerIdentity { run_id, uptime: Some(ms(100_000)), ..ServerIdentity::default() };
    fixture.step(EngineInput::NodeStatusChanged { node, status: NodeStatus::Up(identity) });
}

#[test]
fn a_lock_is_lost_if_a_process_with_a_conflicting_membership_has_its_key_on_a_node_that_connects_late() {
    for has_conflict in [false, true] {
        let mut fixture = Fixture::unconnected(Config { tracks_membership: true, ..config(3) });
        if has_conflict {
            write_other_membership(&mut fixture, (1, 1), &[3]);
        }
        fixture.nodes[2].set("k", rival_lock(), fixture.now + ms(100_000));

        (0..2).for_each(|node| connect_to_old_server(&mut fixture, node));
        fixture.report_down(2);
        let slot = fixture.hold_lock(params("k", ms(30_000)));

        connect_to_old_server(&mut fixture, 2);
        run_in_ms_steps(&mut fixture, 1000);
        let lost = fixture.drain_events().contains(&(slot, ClientEventKind::Lost(LossReason::QuorumLost)));
        assert_eq!(lost, has_conflict);
    }
}

/// Lets `count` round trips pass, each of which takes `rtt`. Client events go to the log.
fn run_round_trips(fixture: &mut Fixture, rtt: Duration, count: usize) {
    for _ in 0..count {
        let in_flight = [0, 1, 2].map(|node| fixture.take_requests(node));
        fixture.advance(rtt);
        for (node, requests) in in_flight.iter().enumerate() {
            requests.iter().for_each(|request| fixture.execute(node, request));
        }
        fixture.drain_events();
    }
}

#[test]
fn during_a_membership_conflict_only_a_lasting_refusal_ends_a_lock_however_slow_the_network_is() {
    // The key on the last node is free, belongs to a rival's failed round, or belongs to a rival that holds the lock.
    for (rival_round_trips, is_lost) in [(0, false), (3, false), (1000, true)] {
        for rtt in [1, 30, 90].map(ms) {
            let mut fixture = Fixture::unconnected(Config { tracks_membership: true, ..config(3) });
            write_other_membership(&mut fixture, (1, 1), &[3]);
            (0..2).for_each(|node| connect_to_old_server(&mut fixture, node));
            fixture.report_down(2);
            fixture.settle();

            let slot = fixture.acquire(params("k", ms(60_000)));
            run_round_trips(&mut fixture, rtt, 2);
            assert_eq!(fixture.event_log, [(slot, ClientEventKind::Granted)]);

            fixture.nodes[2].set("k", rival_lock(), fixture.now + rtt * rival_round_trips + rtt / 2);
            connect_to_old_server(&mut fixture, 2);
            run_round_trips(&mut fixture, rtt, 300);

            let loss = (slot, ClientEventKind::Lost(LossReason::QuorumLost));
            assert_eq!(fixture.event_log.contains(&loss), is_lost, "{rival_round_trips} round trips of {rtt:?}");
        }
    }
}

#[test]
fn a_node_that_goes_down_during_a_round_does_not_hide_a_membership_conflict() {
    let mut fixture = Fixture::unconnected(Config { tracks_membership: true, ..config(3) });
    write_other_membership(&mut fixture, (3, 2), &[1, 2, 9]);
    (0..3).for_each(|node| connect_to_old_server(&mut fixture, node));
    fixture.settle();
    fixture.nodes[1].set("k", rival_lock(), fixture.now + ms(100_000));

    let slot = fixture.acquire(single_attempt("k", ms(30_000)));
    fixture.deliver(0);
    fixture.deliver(2);
    assert_eq!(fixture.drain_events(), [], "a quorum is not enough while memberships conflict");

    fixture.report_down(2);
    assert_eq!(fixture.run_until_event(slot, ms(1000)), CONTENDED);
}

#[test]
fn a_node_is_repaired_after_a_reconnect_but_not_after_a_mere_timeout() {
    let mut fixture = Fixture::new(3);
    fixture.hold_lock(params("k", ms(30_000)));
    fixture.settle();

    fixture.report_down(0);
    fixture.step(EngineInput::NodeStatusChanged { node: 0, status: NodeStatus::Recovered });
    assert_eq!(fixture.take_commands(0), []);

    fixture.nodes[0].delete("k");
    fixture.report_down(0);
    fixture.report_up(0);
    fixture.settle();
    assert_eq!(fixture.count_nodes_with("k"), 3);
}

#[test]
fn a_lock_is_renewed_although_each_connection_breaks_after_one_request() {
    let mut fixture = Fixture::new(1);
    let slot = fixture.hold_lock(AcquireParams { renew: true, ..params("k", ms(3000)) });

    for _ in 0..100 {
        fixture.report_down(0);
        fixture.advance(ms(100));
        fixture.report_up(0);
        fixture.deliver(0);
        fixture.report_down(0);
        fixture.fail_requests(0, crate::NodeErrorKind::Connect);
    }
    assert!(fixture.remaining(slot) > ms(1500));
}

#[test]
fn a_lock_whose_keys_are_on_different_quorums_is_renewed() {
    let mut fixture = Fixture::new(3);
    fixture.nodes[0].set("a", rival_lock(), fixture.now + ms(30_000));
    fixture.nodes[2].set("b", rival_lock(), fixture.now + ms(30_000));
    let keys = Keys::many(vec!["a".into(), "b".into()]);
    let slot = fixture.hold_lock(AcquireParams { keys, renew: true, ..params("a", ms(3000)) });

    run_in_ms_steps(&mut fixture, 7000);

    let left = fixture.remaining(slot);
    assert!(left > ms(1500));

    for (key, node) in [("a", 1), ("a", 2), ("b", 0), ("b", 1)] {
        assert!(fixture.nodes[node].remaining(fixture.now, key) > Some(left), "{key} on node {node}");
    }
}
