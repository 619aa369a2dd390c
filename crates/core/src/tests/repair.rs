//! A lock comes to every node that is up.

use std::time::Duration;

use super::fixture::{CONTENDED, Fixture, call, config, ms};
use super::handover::OTHER;
use crate::{
    AcquireParams, ClientEventKind, Command, Config, Event, INTENT_KEY_SUFFIX, Keys, LockId, LockMode, LossReason,
    MAX_NODES, Membership, MembershipRecord, NodeStatus, QueueAction, Request, RequestId, RequestKind, RetryPolicy,
    ServerIdentity, Slot,
};

fn other() -> LockId {
    LockId::from_bits(9, 9)
}

/// Delivers all messages while time passes.
fn live(script: &mut Fixture, span: u64) {
    for _ in 0..span {
        script.advance(ms(1));
        script.settle();
    }
}

/// A lock on nodes 0 and 1. Node 2 keeps the key for a client of another kind.
fn on_a_majority(ttl: Duration) -> (Fixture, Slot) {
    let mut script = Fixture::new(3);
    script.nodes[2].set("k", OTHER, script.now + ms(100_000));
    let slot = script.grant(call("k", ttl));
    script.settle();
    (script, slot)
}

#[test]
fn a_lock_on_a_majority_comes_to_the_last_node_when_that_is_free_also_without_renewal() {
    let (mut script, slot) = on_a_majority(ms(30_000));
    live(&mut script, 1000);
    assert_eq!(script.nodes[2].holder(script.now, "k"), Some(OTHER));
    script.nodes[2].delete("k");
    live(&mut script, 110);
    assert_eq!(script.holders("k"), 3);
    let left = script.nodes[2].expiry("k").unwrap().saturating_duration_since(script.now);
    assert!(left > script.remaining(slot), "the node keeps the key for as long as the lock is valid");
    script.nodes[0].delete("k");
    let second = script.acquire(AcquireParams { retry: RetryPolicy::NO_WAIT, ..call("k", ms(1000)) });
    assert_eq!(script.run(second, ms(1000)), CONTENDED, "one node has lost the key");
}

#[test]
fn a_shared_lock_comes_to_a_node_where_a_dead_process_has_closed_the_gate() {
    let mut script = Fixture::new(3);
    script.nodes[2].set(&format!("k{INTENT_KEY_SUFFIX}"), other(), script.now + ms(5000));
    script.grant(AcquireParams { mode: LockMode::Shared, ..call("k", ms(30_000)) });
    live(&mut script, 50);
    assert_eq!(script.holders("k"), 3);
}

#[test]
fn a_node_that_keeps_the_key_for_another_client_is_asked_with_growing_pauses() {
    let (mut script, _) = on_a_majority(ms(60_000));
    let mut asked = 0;
    for _ in 0..20_000 {
        script.advance(ms(1));
        for request in script.take(2) {
            asked += u32::from(matches!(request.command, Command::Repair { .. } | Command::RaiseFence));
            script.execute(2, &request);
        }
    }
    assert!((200..260).contains(&asked), "{asked}");
}

#[test]
fn a_node_that_granted_one_of_two_keys_gets_the_other() {
    let mut script = Fixture::new(3);
    script.nodes[2].set("b", other(), script.now + ms(10));
    let keys = Keys::many(vec!["a".into(), "b".into()]);
    script.grant(AcquireParams { keys, ..call("a", ms(30_000)) });
    live(&mut script, 50);
    assert_eq!((script.holders("a"), script.holders("b")), (3, 3));
    assert_ne!(script.nodes[2].holder(script.now, "b"), Some(other()));
}

#[test]
fn a_node_gets_the_tokens_too_however_far_its_clock_is() {
    for ahead in [0, 3_600_000_000] {
        let mut script = Fixture::with(Config { fencing: true, ..config(3) });
        script.nodes[2].ahead = ahead;
        script.nodes[2].set("k", other(), script.now + ms(3_600_000 + 10));
        script.grant(call("k", ms(30_000)));
        script.settle();
        script.nodes[2].delete("k");
        live(&mut script, 50);
        assert_eq!(script.holders("k"), 3);
        assert_eq!(script.nodes[2].fence("k"), script.nodes[0].fence("k"));
    }
}

#[test]
fn a_node_that_comes_back_gets_the_locks_that_were_granted_meanwhile() {
    let mut script = Fixture::new(3);
    script.down(2);
    script.grant(call("k", ms(30_000)));
    live(&mut script, 10);
    assert_eq!(script.holders("k"), 2);
    script.up(2);
    script.settle();
    assert_eq!(script.holders("k"), 3);
}

#[test]
fn a_late_answer_ends_a_lock_only_if_the_node_has_lost_the_key_before_its_time() {
    for (delay, is_deleted) in [(1500, false), (100, true)] {
        let mut script = Fixture::new(3);
        script.down(2);
        let slot = script.grant(AcquireParams { renew: true, ..call("k", ms(1000)) });
        script.advance(ms(340));
        let late = script.take(0); // a renewal
        script.up(2); // this node takes the place of the slow one
        live(&mut script, delay);
        if is_deleted {
            script.nodes[0].delete("k");
        }
        script.execute(0, &late[0]);
        live(&mut script, 10);
        let lost = is_deleted.then_some((slot, ClientEventKind::Lost(LossReason::QuorumLost)));
        assert_eq!(script.drain().pop(), lost);
        assert!(is_deleted || script.holders("k") == 3);
    }
}

#[test]
fn a_lock_is_lost_if_its_only_node_has_forgotten_it_while_it_was_away() {
    for renew in [false, true] {
        let mut script = Fixture::new(1);
        let slot = script.grant(AcquireParams { renew, ..call("k", ms(1000)) });
        live(&mut script, 200);
        script.down(0);
        live(&mut script, 200); // a renewal fails
        script.nodes[0].delete("k"); // another client may have had it meanwhile
        script.up(0);
        live(&mut script, 2);
        assert_eq!(script.drain(), [(slot, ClientEventKind::Lost(LossReason::QuorumLost))]);
    }
}

#[test]
fn a_kept_lock_comes_to_every_node_before_its_process_ends() {
    let mut script = Fixture::new(3);
    script.nodes[2].set("k", other(), script.now + ms(100_000));
    let slot = script.grant(AcquireParams { keep_until_ttl: true, ..call("k", ms(30_000)) });
    script.settle();
    script.step(Event::Finish { slot });
    script.settle();
    assert!(!script.core.is_drained());
    script.nodes[2].delete("k");
    live(&mut script, 50);
    assert!(script.core.is_drained());
    assert_eq!(script.holders("k"), 3);
}

#[test]
fn nothing_is_sent_after_the_release() {
    let (mut script, slot) = on_a_majority(ms(30_000));
    script.step(Event::Release { slot });
    script.settle();
    script.nodes[2].delete("k");
    live(&mut script, 2000);
    assert_eq!(script.holders("k"), 0);
}

#[test]
fn an_expired_lock_stays_on_the_nodes_for_50_ms_more() {
    let mut script = Fixture::new(3);
    let slot = script.grant(call("k", ms(1000)));
    let start = script.now;
    live(&mut script, 988);
    assert!(script.drain().contains(&(slot, ClientEventKind::Lost(LossReason::Expired))));
    live(&mut script, 61);
    assert_eq!((script.now.saturating_duration_since(start), script.holders("k")), (ms(1049), 3));
    live(&mut script, 2);
    assert_eq!(script.holders("k"), 0);
}

/// Another process reports to node 2 that it uses these servers.
fn report_other_list(script: &mut Fixture, (nodes, quorum): (u8, u8), runs: &[u32]) {
    let list = Membership { node_count: nodes, quorum, max_ttl_ms: 60_000, servers: servers(runs) };
    let entry = MembershipRecord { membership: list, run_id_prefix: 3, first_seen_s: 2, last_seen_s: 100 };
    let request_id = RequestId { slot: 0, generation: 0, kind: RequestKind::Untracked };
    let command = Command::SyncMembership(Box::new(entry));
    let request = Request {
        request_id,
        command,
        keys: Keys::one(":quorlock:nodes"),
        id: LockId::NIL,
        tokens: None,
        queue_action: QueueAction::None,
        unless_marked: None,
    };
    script.nodes[2].run(script.now, &request);
}

fn servers(runs: &[u32]) -> [u32; MAX_NODES] {
    core::array::from_fn(|index| runs.get(index).copied().unwrap_or_default())
}

fn answers(script: &mut Fixture, node: usize) {
    let run = Some(format!("{:08x}", node + 1).into());
    let identity = ServerIdentity { run_id: run, uptime: Some(ms(100_000)), ..ServerIdentity::default() };
    script.step(Event::NodeStatusChanged { node, status: NodeStatus::Up(identity) });
}

#[test]
fn a_lock_is_given_up_if_a_process_with_another_list_has_it_on_a_node_that_was_reached_late() {
    for has_other_list in [false, true] {
        let mut script = Fixture::unconnected(Config { tracks_membership: true, ..config(3) });
        if has_other_list {
            report_other_list(&mut script, (1, 1), &[3]);
        }
        script.nodes[2].set("k", other(), script.now + ms(100_000));
        (0..2).for_each(|node| answers(&mut script, node));
        script.down(2);
        let slot = script.grant(call("k", ms(30_000)));
        answers(&mut script, 2);
        live(&mut script, 1000);
        let lost = script.drain().contains(&(slot, ClientEventKind::Lost(LossReason::QuorumLost)));
        assert_eq!(lost, has_other_list);
    }
}

#[test]
fn a_node_that_goes_down_in_a_round_does_not_hide_a_process_with_another_list() {
    let mut script = Fixture::unconnected(Config { tracks_membership: true, ..config(3) });
    report_other_list(&mut script, (3, 2), &[1, 2, 9]);
    (0..3).for_each(|node| answers(&mut script, node));
    script.settle();
    script.nodes[1].set("k", other(), script.now + ms(100_000));
    let slot = script.acquire(AcquireParams { retry: RetryPolicy::NO_WAIT, ..call("k", ms(30_000)) });
    script.deliver(0);
    script.deliver(2);
    assert_eq!(script.drain(), [], "a quorum is not enough");
    script.down(2);
    assert_eq!(script.run(slot, ms(1000)), CONTENDED);
}

#[test]
fn a_node_that_was_only_slow_is_sent_nothing_but_one_with_a_new_connection_is_repaired() {
    let mut script = Fixture::new(3);
    script.grant(call("k", ms(30_000)));
    script.settle();

    script.down(0);
    script.step(Event::NodeStatusChanged { node: 0, status: NodeStatus::Recovered });
    assert_eq!(script.commands(0), []);

    script.nodes[0].delete("k");
    script.down(0);
    script.up(0);
    script.settle();
    assert_eq!(script.holders("k"), 3);
}

#[test]
fn a_lock_is_renewed_although_each_connection_breaks_after_one_request() {
    let mut script = Fixture::new(1);
    let slot = script.grant(AcquireParams { renew: true, ..call("k", ms(3000)) });

    for _ in 0..100 {
        script.down(0);
        script.advance(ms(100));
        script.up(0);
        script.deliver(0);
        script.down(0);
        script.fail(0, crate::NodeErrorKind::Connect);
    }
    assert!(script.remaining(slot) > ms(1500));
}

#[test]
fn a_lock_whose_keys_are_on_different_quorums_is_renewed() {
    let mut script = Fixture::new(3);
    script.nodes[0].set("a", other(), script.now + ms(30_000));
    script.nodes[2].set("b", other(), script.now + ms(30_000));
    let keys = Keys::many(vec!["a".into(), "b".into()]);
    let slot = script.grant(AcquireParams { keys, renew: true, ..call("a", ms(3000)) });

    live(&mut script, 7000);

    let left = script.remaining(slot);
    assert!(left > ms(1500));
    for (key, node) in [("a", 1), ("a", 2), ("b", 0), ("b", 1)] {
        assert!(script.nodes[node].remaining(script.now, key) > Some(left), "{key} on node {node}");
    }
}
