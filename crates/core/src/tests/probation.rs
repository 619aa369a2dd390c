//! Which young servers a new process trusts.

use super::fixture::{Fixture, call, ms};
use crate::{
    AcquireParams, ClientEventKind, Command, Config, Event, Keys, LockId, Membership, MembershipRecord, NodeErrorKind,
    NodeState, NodeStatus, QueueAction, Request, RequestId, RequestKind, RetryPolicy, ServerIdentity,
};

const OLD: Option<u64> = Some(1000);
const UNREACHABLE: Option<u64> = None;

/// A process that has not connected yet. The `run_id`s of its servers are 1, 2 and 3.
fn newcomer() -> Fixture {
    Fixture::unconnected(Config { tracks_membership: true, ..Config::new(3) })
}

impl Fixture {
    /// Connects to servers with these uptimes in seconds.
    fn meet(&mut self, uptimes: [Option<u64>; 3]) {
        for (node, uptime) in uptimes.into_iter().enumerate() {
            let Some(seconds) = uptime else {
                self.down(node);
                continue;
            };
            let run = Some(format!("{:08x}", node + 1).into());
            let identity =
                ServerIdentity { run_id: run, uptime: Some(ms(seconds * 1000)), ..ServerIdentity::default() };
            self.step(Event::NodeStatusChanged { node, status: NodeStatus::Up(identity) });
        }
    }

    /// Another process tells a node that it has been locking on these servers since that second of the node's uptime.
    fn record(&mut self, node: usize, servers: &[u32], since: u32) {
        let list = Membership { node_count: 3, quorum: 2, max_ttl_ms: 60_000, ..Membership::default() };
        let entry = MembershipRecord {
            membership: list.with_servers(servers.iter().copied()),
            run_id_prefix: node as u32 + 1,
            first_seen_s: since,
            last_seen_s: since,
        };
        let request = Request {
            request_id: RequestId { slot: 0, generation: 0, kind: RequestKind::Untracked },
            command: Command::SyncMembership(Box::new(entry)),
            keys: Keys::one(":quorlock:nodes"),
            id: LockId::NIL,
            tokens: None,
            queue_action: QueueAction::None,
            unless_marked: None,
        };
        self.nodes[node].run(self.now, &request);
    }

    /// Whether a call that tries once gets a free key, within the start-up second.
    fn can_lock(&mut self) -> bool {
        let slot = self.acquire(AcquireParams { retry: RetryPolicy::NO_WAIT, ..call("k", ms(5000)) });
        self.run(slot, ms(1000)) == ClientEventKind::Granted
    }

    fn is_quarantined(&self, node: usize) -> bool {
        let (state, fault) = self.core.node_state(self.now, node);
        state == NodeState::Quarantined && fault.is_some_and(|fault| fault.kind == NodeErrorKind::Quarantined)
    }
}

#[test]
fn a_young_server_is_not_trusted_while_the_server_that_may_have_its_locks_is_out_of_reach() {
    for uptime in [0, 30] {
        let mut script = newcomer();
        script.meet([UNREACHABLE, Some(uptime), OLD]);
        assert!(!script.can_lock());
        assert!(script.is_quarantined(1));

        script.live(ms(61_000 - uptime * 1000));
        assert!(script.is_quarantined(1));
        script.live(ms(2000));
        assert!(script.can_lock());
    }
}

#[test]
fn servers_that_started_at_different_times_are_trusted_if_no_record_tells_of_earlier_use() {
    let mut script = newcomer();
    script.meet([Some(0), Some(10), Some(20)]);
    assert!(script.can_lock());
}

#[test]
fn a_cold_start_grants_locks_although_a_server_is_missing() {
    for uptimes in [[Some(0), Some(1), UNREACHABLE], [UNREACHABLE, Some(30), Some(32)]] {
        let mut script = newcomer();
        script.meet(uptimes);
        assert!(script.can_lock(), "{uptimes:?}");
    }
}

#[test]
fn a_server_is_trusted_as_soon_as_another_process_lists_it_as_a_voter() {
    let mut script = newcomer();
    script.meet([Some(20), Some(10), UNREACHABLE]);
    assert!(!script.can_lock());

    script.record(0, &[1, 2, 3], 22);
    script.live(ms(1000));
    assert!(script.can_lock());
}

#[test]
fn a_server_is_not_trusted_if_a_record_lists_the_one_that_it_has_replaced() {
    // Locking has only just begun, so the uptimes alone do not tell of the restart.
    let mut script = newcomer();
    script.record(0, &[1, 9], 1001);
    script.meet([OLD, Some(0), OLD]);
    script.live(ms(2000));
    assert!(script.is_quarantined(1));
}

/// Found by the model checker.
#[test]
fn records_that_were_read_before_the_restart_vouch_for_nothing() {
    let mut script = newcomer();
    script.meet([OLD, UNREACHABLE, OLD]);
    script.settle();

    script.record(2, &[3, 9], 1002);
    script.live(ms(1));
    script.meet([OLD, Some(0), OLD]);
    script.live(ms(2000));
    assert!(script.is_quarantined(1));
}

#[test]
fn a_user_who_may_not_read_the_records_can_still_lock_after_a_cold_start() {
    let mut script = newcomer();
    script.meet([Some(5), Some(10), Some(20)]);
    (0..3).for_each(|node| script.fail(node, NodeErrorKind::KeyDenied));
    assert!(script.can_lock());
}
