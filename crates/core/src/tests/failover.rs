//! Failover of a single server to its replica. Replication is asynchronous, so the replica may have missed the last
//! writes: it can lack a held key, or still have a *stale* key that was already released.

use std::time::Duration;

use super::fixture::{Fixture, UNAVAILABLE, config, ms, params};
use super::node::TestNode;
use crate::{
    AcquireParams, ClientEventKind, Command, Config, EngineInput, Keys, LockId, LockMode, LossReason, NodeErrorKind,
    NodeStatus, QueueAction, ReleaseResult, Request, RequestId, RequestKind, RestartGuard, RetryPolicy, Scope,
    ServerIdentity, SlotIndex,
};

const TTL: Duration = ms(10_000);

impl Fixture {
    fn with_primary() -> Self {
        let mut fixture = Self::unconnected(Config { restart_guard: RestartGuard::Reclaim, ..config(1) });
        fixture.connect_to("primary");
        fixture
    }

    /// Connects node 0 to a long-running server with this `run_id`.
    fn connect_to(&mut self, run_id: &str) {
        let identity =
            ServerIdentity { run_id: Some(run_id.into()), uptime: Some(ms(3_600_000)), ..Default::default() };
        self.step(EngineInput::NodeStatusChanged { node: 0, status: NodeStatus::Up(identity) });
    }

    fn promote(&mut self, replica: TestNode) {
        self.report_down(0);
        self.nodes[0] = replica;
        self.connect_to("replica");
    }

    /// Releases the lock, and checks that it was valid until then.
    fn release_valid(&mut self, slot: SlotIndex) {
        self.step(EngineInput::Release { slot });
        assert_eq!(self.run_until_event(slot, ms(100)), ClientEventKind::Released(ReleaseResult::Valid));
    }

    fn has_lost(&self, slot: SlotIndex) -> bool {
        self.event_log.contains(&(slot, ClientEventKind::Lost(LossReason::QuorumLost)))
    }

    fn count_repeated_releases(&mut self) -> usize {
        self.take_commands(0).iter().filter(|command| command.is_release()).count()
    }

    /// Leaves the grant mark, as another process does before it first acquires on the promoted replica.
    fn leave_grant_mark(&mut self) {
        let mark = Request {
            request_id: RequestId { slot: 0, generation: 0, kind: RequestKind::Untracked },
            command: Command::Mark("replica".into()),
            keys: Keys::one(":quorlock:granting"),
            id: LockId::NIL,
            tokens: None,
            queue_action: QueueAction::None,
            scope: Scope::EachKey,
            unless_marked: None,
        };
        self.nodes[0].execute(self.now, &mark);
    }

    /// Acquires the key `k`, and then promotes a replica on which another process's stale lock still occupies that key.
    fn fail_over_to_stale_key(&mut self) -> SlotIndex {
        let mut replica = TestNode::default();
        replica.set("k", LockId::NIL, self.now + TTL);
        let slot = self.hold_lock(params("k", TTL));
        self.promote(replica);
        slot
    }
}

#[test]
fn a_release_that_the_replica_has_missed_is_repeated() {
    for mode in [LockMode::Exclusive, LockMode::Shared] {
        let mut fixture = Fixture::with_primary();
        let slot = fixture.hold_lock(AcquireParams { mode, ..params("k", TTL) });
        let replica = fixture.nodes[0].clone();
        fixture.release_valid(slot);

        fixture.promote(replica);
        assert_eq!(fixture.count_nodes_with("k"), 1);

        fixture.settle();
        assert_eq!(fixture.count_nodes_with("k"), 0);
        assert_eq!(fixture.drain_events(), []);
        assert_eq!(fixture.engine.counters(0).lost, 0);
    }
}

#[test]
fn a_lock_that_was_handed_over_or_kept_has_no_release_to_repeat() {
    let mut fixture = Fixture::with_primary();
    let first = fixture.hold_lock(params("handed over", TTL));
    let second = fixture.acquire(params("handed over", TTL));
    let kept = fixture.hold_lock(AcquireParams { hold_for_ttl: true, ..params("kept", TTL) });

    fixture.step(EngineInput::Release { slot: first });
    fixture.step(EngineInput::HoldForTtl { slot: kept });
    fixture.run_for(ms(10));
    assert!(fixture.event_log.contains(&(second, ClientEventKind::Granted)));

    fixture.promote(fixture.nodes[0].clone());
    assert_eq!(fixture.count_repeated_releases(), 0);
}

#[test]
fn only_recent_releases_are_repeated_and_only_on_another_server() {
    let mut fixture = Fixture::with_primary();
    for index in 0..10_050 {
        let slot = fixture.hold_lock(params(&format!("k{index}"), TTL));
        fixture.release_valid(slot);
    }

    fixture.report_down(0);
    fixture.connect_to("primary");
    assert_eq!(fixture.count_repeated_releases(), 0);

    fixture.connect_to("replica");
    assert_eq!(fixture.count_repeated_releases(), 10_000);

    fixture.advance(TTL * 2);
    fixture.connect_to("next replica");
    assert_eq!(fixture.count_repeated_releases(), 0);
}

#[test]
fn no_release_is_repeated_on_a_server_that_has_started_empty() {
    let mut fixture = Fixture::with_primary();
    let slot = fixture.hold_lock(params("k", TTL));
    fixture.release_valid(slot);

    let identity = ServerIdentity { run_id: Some("empty".into()), has_started_empty: true, ..Default::default() };
    fixture.step(EngineInput::NodeStatusChanged { node: 0, status: NodeStatus::Up(identity) });
    assert_eq!(fixture.count_repeated_releases(), 0);

    fixture.connect_to("replica");
    assert_eq!(fixture.count_repeated_releases(), 1, "the next server may have the key after all");
}

#[test]
fn expired_entries_do_not_evict_an_older_release_from_the_log() {
    let mut fixture = Fixture::with_primary();
    let slot = fixture.hold_lock(params("long", TTL));
    let replica = fixture.nodes[0].clone();
    fixture.release_valid(slot);

    for index in 0..10_050 {
        let slot = fixture.hold_lock(params(&format!("k{index}"), ms(300)));
        fixture.release_valid(slot);
        if index % 2000 == 0 {
            fixture.advance(ms(500));
        }
    }

    fixture.promote(replica);
    assert_eq!(fixture.count_nodes_with("long"), 1);

    fixture.settle();
    assert_eq!(fixture.count_nodes_with("long"), 0);
}

#[test]
fn a_holder_outlasts_a_stale_key_that_its_owner_deletes_soon() {
    let mut fixture = Fixture::with_primary();
    let slot = fixture.fail_over_to_stale_key();

    fixture.run_for(ms(690));
    fixture.nodes[0].delete("k");
    fixture.run_for(ms(2000));

    assert_eq!(fixture.count_nodes_with("k"), 1);

    fixture.release_valid(slot);
}

#[test]
fn a_holder_gives_up_on_a_stale_key_before_another_process_can_be_granted_the_lock() {
    let mut fixture = Fixture::with_primary();
    let slot = fixture.fail_over_to_stale_key();

    // Another process may have reached the replica 250 ms earlier, and its reclaim period ends one second after that.
    fixture.run_for(ms(720));
    assert!(fixture.has_lost(slot));
}

#[test]
fn a_holder_stops_repairing_as_soon_as_another_process_may_be_granted_the_key() {
    let mut fixture = Fixture::with_primary();
    let slot = fixture.fail_over_to_stale_key();
    fixture.run_for(ms(300));

    fixture.leave_grant_mark();
    fixture.nodes[0].delete("k");
    fixture.run_for(ms(150));

    assert!(fixture.has_lost(slot));
    assert_eq!(fixture.count_nodes_with("k"), 0);
}

#[test]
fn a_release_that_finds_a_stale_key_reports_a_loss_only_if_the_server_has_a_grant_mark() {
    for after in [ms(0), ms(300)] {
        for (is_marked, result) in [(false, ReleaseResult::Valid), (true, ReleaseResult::Expired)] {
            let mut fixture = Fixture::with_primary();
            let slot = fixture.fail_over_to_stale_key();
            if !after.is_zero() {
                fixture.run_for(after);
            }
            if is_marked {
                fixture.leave_grant_mark();
            }

            fixture.step(EngineInput::Release { slot });
            fixture.run_for(ms(1));
            assert_eq!(fixture.event_log.last(), Some(&(slot, ClientEventKind::Released(result))), "after {after:?}");
            assert_eq!(fixture.has_lost(slot), is_marked);
        }
    }
}

#[test]
fn during_a_failover_locks_are_extended_and_released_but_not_granted() {
    let mut fixture = Fixture::with_primary();
    let held = fixture.hold_lock(params("held", TTL));

    fixture.step(EngineInput::Failover { node: 0, is_pending: true });
    assert_eq!(fixture.engine.node_error(fixture.now, 0).map(|error| error.kind), Some(NodeErrorKind::FailingOver));

    let refused = fixture.acquire(AcquireParams { retry: RetryPolicy::NO_WAIT, ..params("new", TTL) });
    assert_eq!(fixture.run_until_event(refused, ms(100)), UNAVAILABLE);
    assert_eq!(fixture.count_nodes_with("new"), 0);

    fixture.step(EngineInput::Extend { slot: held, ttl: TTL });
    assert_eq!(fixture.run_until_event(held, ms(100)), ClientEventKind::Extended { ttl_ms: 10_000 });

    fixture.release_valid(held);
}

#[test]
fn locks_are_granted_again_when_the_failover_ends_is_aborted_or_hangs() {
    let seconds_until_grant = |end: fn(&mut Fixture)| {
        let mut fixture = Fixture::with_primary();
        let start = fixture.now;

        fixture.step(EngineInput::Failover { node: 0, is_pending: true });
        let slot = fixture.acquire(params("k", TTL));
        end(&mut fixture);
        assert_eq!(fixture.run_until_event(slot, TTL), ClientEventKind::Granted);
        fixture.now.saturating_duration_since(start).as_secs()
    };

    assert_eq!(seconds_until_grant(|fixture| fixture.step(EngineInput::Failover { node: 0, is_pending: false })), 0);
    assert_eq!(seconds_until_grant(|fixture| fixture.promote(TestNode::default())), 1);
    assert_eq!(seconds_until_grant(|_| ()), 5);
}

/// Waiters go to a fallback after three seconds, and the operation itself may need the other two.
#[test]
fn after_routine_maintenance_the_only_node_votes_one_second_after_it_is_reached() {
    let server = |run_id: &str, is_in_cluster| ServerIdentity {
        run_id: Some(run_id.into()),
        uptime: Some(ms(3_600_000)),
        is_in_cluster,
        ..Default::default()
    };
    let promoted = |replica| ServerIdentity { promoted_replid: Some("promotion".into()), ..replica };

    for (operation, is_announced, successor) in [
        ("a restart", false, ServerIdentity { uptime: Some(ms(0)), ..server("new", false) }),
        ("a slot move", false, server("new", true)),
        ("CLUSTER FAILOVER", false, promoted(server("new", true))),
        ("SENTINEL FAILOVER", true, promoted(server("new", false))),
    ] {
        let mut fixture = Fixture::unconnected(Config { restart_guard: RestartGuard::Reclaim, ..config(1) });
        let status = NodeStatus::Up(server("old", successor.is_in_cluster));
        fixture.step(EngineInput::NodeStatusChanged { node: 0, status });
        fixture.hold_lock(params("held", TTL));

        if is_announced {
            fixture.step(EngineInput::Failover { node: 0, is_pending: true });
        } else {
            fixture.report_down(0);
        }
        fixture.advance(ms(1000));
        fixture.step(EngineInput::NodeStatusChanged { node: 0, status: NodeStatus::Up(successor) });

        fixture.run_for(ms(999));
        assert!(fixture.engine.node_error(fixture.now, 0).is_some(), "{operation}");
        fixture.run_for(ms(1));
        assert!(fixture.engine.node_error(fixture.now, 0).is_none(), "{operation}");
    }
}
