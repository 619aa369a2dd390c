//! A replica takes the place of the only server. It has missed what that server did in its last moments.

use std::time::Duration;

use super::fixture::{Fixture, UNAVAILABLE, call, config, ms};
use super::node::TestNode;
use crate::{
    AcquireParams, ClientEventKind, Command, Config, Event, Keys, LockId, LockMode, LossReason, NodeErrorKind,
    NodeStatus, QueueAction, ReleaseResult, Request, RequestId, RequestKind, RestartGuard, RetryPolicy, ServerIdentity,
    Slot,
};

const TTL: Duration = ms(10_000);

impl Fixture {
    fn with_primary() -> Self {
        let mut script = Self::unconnected(Config { restart_guard: RestartGuard::Reclaim, ..config(1) });
        script.connects_to("primary");
        script
    }

    fn connects_to(&mut self, run: &str) {
        let identity = ServerIdentity { run_id: Some(run.into()), uptime: Some(ms(3_600_000)), ..Default::default() };
        self.step(Event::NodeStatusChanged { node: 0, status: NodeStatus::Up(identity) });
    }

    fn promotes(&mut self, replica: TestNode) {
        self.down(0);
        self.nodes[0] = replica;
        self.connects_to("replica");
    }

    fn releases(&mut self, slot: Slot) {
        self.step(Event::Release { slot });
        assert_eq!(self.run(slot, ms(100)), ClientEventKind::Released(ReleaseResult::Valid));
    }

    fn has_lost(&self, slot: Slot) -> bool {
        self.kinds.contains(&(slot, ClientEventKind::Lost(LossReason::QuorumLost)))
    }

    fn repeated_releases(&mut self) -> usize {
        self.commands(0).iter().filter(|command| command.is_release()).count()
    }

    /// Another process is about to ask the promoted replica for a lock.
    fn leaves_mark(&mut self) {
        let mark = Request {
            request_id: RequestId { slot: 0, generation: 0, kind: RequestKind::Untracked },
            command: Command::Mark("replica".into()),
            keys: Keys::one(":quorlock:granting"),
            id: LockId::NIL,
            tokens: None,
            queue_action: QueueAction::None,
            unless_marked: None,
        };
        self.nodes[0].run(self.now, &mark);
    }

    /// Holds the key `k`, and promotes a replica on which another process's lock still has it.
    fn meets_stale_key(&mut self) -> Slot {
        let mut replica = TestNode::default();
        replica.set("k", LockId::NIL, self.now + TTL);
        let slot = self.grant(call("k", TTL));
        self.promotes(replica);
        slot
    }
}

#[test]
fn a_release_that_the_replica_has_missed_is_repeated() {
    for mode in [LockMode::Exclusive, LockMode::Shared] {
        let mut script = Fixture::with_primary();
        let slot = script.grant(AcquireParams { mode, ..call("k", TTL) });
        let replica = script.nodes[0].clone();
        script.releases(slot);

        script.promotes(replica);
        assert_eq!(script.holders("k"), 1);
        script.settle();
        assert_eq!(script.holders("k"), 0);
        assert_eq!(script.drain(), []);
        assert_eq!(script.core.counters(0).lost, 0);
    }
}

#[test]
fn a_lock_that_was_handed_over_or_kept_is_not_released_by_a_repeat() {
    let mut script = Fixture::with_primary();
    let first = script.grant(call("handed over", TTL));
    let second = script.acquire(call("handed over", TTL));
    let kept = script.grant(AcquireParams { keep_until_ttl: true, ..call("kept", TTL) });
    script.step(Event::Release { slot: first });
    script.step(Event::Finish { slot: kept });
    script.live(ms(10));
    assert!(script.kinds.contains(&(second, ClientEventKind::Granted)));

    script.promotes(script.nodes[0].clone());
    assert_eq!(script.repeated_releases(), 0);
}

#[test]
fn only_recent_releases_are_repeated_and_only_on_another_server() {
    let mut script = Fixture::with_primary();
    for number in 0..10_050 {
        let slot = script.grant(call(&format!("k{number}"), TTL));
        script.releases(slot);
    }

    script.down(0);
    script.connects_to("primary");
    assert_eq!(script.repeated_releases(), 0);
    script.connects_to("replica");
    assert_eq!(script.repeated_releases(), 10_000);
    script.advance(TTL * 2);
    script.connects_to("next replica");
    assert_eq!(script.repeated_releases(), 0);
}

#[test]
fn releases_that_have_expired_do_not_push_an_older_one_out_of_the_log() {
    let mut script = Fixture::with_primary();
    let slot = script.grant(call("long", TTL));
    let replica = script.nodes[0].clone();
    script.releases(slot);
    for number in 0..10_050 {
        let slot = script.grant(call(&format!("k{number}"), ms(300)));
        script.releases(slot);
        if number % 2000 == 0 {
            script.advance(ms(500));
        }
    }

    script.promotes(replica);
    assert_eq!(script.holders("long"), 1);
    script.settle();
    assert_eq!(script.holders("long"), 0);
}

#[test]
fn a_holder_outlasts_a_stale_key_that_its_owner_deletes_soon() {
    let mut script = Fixture::with_primary();
    let slot = script.meets_stale_key();
    script.live(ms(690));
    script.nodes[0].delete("k");
    script.live(ms(2000));

    assert_eq!(script.holders("k"), 1);
    script.releases(slot);
}

#[test]
fn a_holder_loses_its_lock_to_a_stale_key_that_stays_before_anybody_else_can_be_granted_it() {
    let mut script = Fixture::with_primary();
    let slot = script.meets_stale_key();

    // Another process may have reached the replica 250 ms earlier, and waits for a second from then.
    script.live(ms(720));
    assert!(script.has_lost(slot));
}

#[test]
fn a_holder_stops_restoring_as_soon_as_another_process_may_be_granted_the_key() {
    let mut script = Fixture::with_primary();
    let slot = script.meets_stale_key();
    script.live(ms(300));

    script.leaves_mark();
    script.nodes[0].delete("k");
    script.live(ms(150));

    assert!(script.has_lost(slot));
    assert_eq!(script.holders("k"), 0);
}

#[test]
fn a_release_that_meets_a_stale_key_reports_a_loss_only_if_others_may_have_been_granted_the_lock() {
    for after in [ms(0), ms(300)] {
        for (is_marked, result) in [(false, ReleaseResult::Valid), (true, ReleaseResult::Expired)] {
            let mut script = Fixture::with_primary();
            let slot = script.meets_stale_key();
            if !after.is_zero() {
                script.live(after);
            }
            if is_marked {
                script.leaves_mark();
            }

            script.step(Event::Release { slot });
            script.live(ms(1));
            assert_eq!(script.kinds.last(), Some(&(slot, ClientEventKind::Released(result))), "after {after:?}");
            assert_eq!(script.has_lost(slot), is_marked);
        }
    }
}

#[test]
fn while_a_replica_is_promoted_locks_are_extended_and_released_but_not_granted() {
    let mut script = Fixture::with_primary();
    let held = script.grant(call("held", TTL));
    script.step(Event::Failover { node: 0, is_pending: true });
    assert_eq!(script.core.node_error(script.now, 0).map(|fault| fault.kind), Some(NodeErrorKind::FailingOver));

    let refused = script.acquire(AcquireParams { retry: RetryPolicy::NO_WAIT, ..call("new", TTL) });
    assert_eq!(script.run(refused, ms(100)), UNAVAILABLE);
    assert_eq!(script.holders("new"), 0);
    script.step(Event::Extend { slot: held, ttl: TTL });
    assert_eq!(script.run(held, ms(100)), ClientEventKind::Extended { ttl_ms: 10_000 });
    script.releases(held);
}

#[test]
fn locks_are_granted_again_when_the_failover_ends_is_aborted_or_hangs() {
    let waits_for = |end: fn(&mut Fixture)| {
        let mut script = Fixture::with_primary();
        let start = script.now;
        script.step(Event::Failover { node: 0, is_pending: true });
        let slot = script.acquire(call("k", TTL));
        end(&mut script);
        assert_eq!(script.run(slot, TTL), ClientEventKind::Granted);
        script.now.saturating_duration_since(start).as_secs()
    };

    assert_eq!(waits_for(|script| script.step(Event::Failover { node: 0, is_pending: false })), 0);
    assert_eq!(waits_for(|script| script.promotes(TestNode::default())), 1);
    assert_eq!(waits_for(|_| ()), 5);
}
