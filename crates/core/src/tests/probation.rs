//! Probation: a new process has seen no restarts, so it decides from uptimes and membership records whether a young
//! server may have forgotten locks.

use super::fixture::{Fixture, ms, params};
use crate::{
    AcquireParams, ClientEventKind, Command, Config, EngineInput, Keys, LockId, Membership, MembershipRecord,
    NodeErrorKind, NodeState, NodeStatus, QueueAction, Request, RequestId, RequestKind, RetryPolicy, ServerIdentity,
};

const OLD: Option<u64> = Some(1000);
const UNREACHABLE: Option<u64> = None;

/// A process that has not connected yet.
fn new_process() -> Fixture {
    Fixture::unconnected(Config { tracks_membership: true, ..Config::new(3) })
}

impl Fixture {
    /// Connects to servers with these uptimes in seconds. Their `run_id`s are 1, 2 and 3.
    fn connect_with_uptimes(&mut self, uptimes: [Option<u64>; 3]) {
        for (node, uptime) in uptimes.into_iter().enumerate() {
            let Some(seconds) = uptime else {
                self.report_down(node);
                continue;
            };
            let run_id = Some(format!("{:08x}", node + 1).into());
            let identity = ServerIdentity { run_id, uptime: Some(ms(seconds * 1000)), ..ServerIdentity::default() };
            self.step(EngineInput::NodeStatusChanged { node, status: NodeStatus::Up(identity) });
        }
    }

    /// Writes another process's membership record to a node. It says that the process has used `servers` since the
    /// node's uptime was `since_s` seconds.
    fn write_record(&mut self, node: usize, servers: &[u32], since_s: u32) {
        let membership = Membership { node_count: 3, quorum: 2, max_ttl_ms: 60_000, ..Membership::default() };
        let record = MembershipRecord {
            membership: membership.with_servers(servers.iter().copied()),
            run_id_prefix: node as u32 + 1,
            first_seen_s: since_s,
            last_seen_s: since_s,
        };
        let request = Request {
            request_id: RequestId { slot: 0, generation: 0, kind: RequestKind::Untracked },
            command: Command::SyncMembership(Box::new(record)),
            keys: Keys::one(":quorlock:nodes"),
            id: LockId::NIL,
            tokens: None,
            queue_action: QueueAction::None,
            unless_marked: None,
        };
        self.nodes[node].execute(self.now, &request);
    }

    /// Whether a call that never waits acquires a free key. The call is given one second, for the reclaim period.
    fn try_lock(&mut self) -> bool {
        let slot = self.acquire(AcquireParams { retry: RetryPolicy::NO_WAIT, ..params("k", ms(5000)) });
        self.run_until_event(slot, ms(1000)) == ClientEventKind::Granted
    }

    fn is_quarantined(&self, node: usize) -> bool {
        let (state, error) = self.engine.node_state(self.now, node);
        state == NodeState::Quarantined && error.is_some_and(|error| error.kind == NodeErrorKind::Quarantined)
    }
}

#[test]
fn a_young_server_is_not_trusted_while_a_server_that_may_have_its_locks_is_unreachable() {
    for uptime in [0, 30] {
        let mut fixture = new_process();
        fixture.connect_with_uptimes([UNREACHABLE, Some(uptime), OLD]);
        assert!(!fixture.try_lock());
        assert!(fixture.is_quarantined(1));

        fixture.run_for(ms(61_000 - uptime * 1000));
        assert!(fixture.is_quarantined(1));

        fixture.run_for(ms(2000));
        assert!(fixture.try_lock());
    }
}

#[test]
fn servers_that_started_at_different_times_are_trusted_if_no_record_shows_earlier_use() {
    let mut fixture = new_process();
    fixture.connect_with_uptimes([Some(0), Some(10), Some(20)]);
    assert!(fixture.try_lock());
}

#[test]
fn a_cold_start_grants_locks_although_a_server_is_missing() {
    for uptimes in [[Some(0), Some(1), UNREACHABLE], [UNREACHABLE, Some(30), Some(32)]] {
        let mut fixture = new_process();
        fixture.connect_with_uptimes(uptimes);
        assert!(fixture.try_lock(), "{uptimes:?}");
    }
}

#[test]
fn a_server_is_trusted_as_soon_as_another_process_records_it_as_a_voter() {
    let mut fixture = new_process();
    fixture.connect_with_uptimes([Some(20), Some(10), UNREACHABLE]);
    assert!(!fixture.try_lock());

    fixture.write_record(0, &[1, 2, 3], 22);
    fixture.run_for(ms(1000));
    assert!(fixture.try_lock());
}

#[test]
fn a_server_is_not_trusted_if_a_record_names_its_predecessor() {
    // The record is only a moment old, so the uptimes alone do not reveal the restart.
    let mut fixture = new_process();
    fixture.write_record(0, &[1, 9], 1001);
    fixture.connect_with_uptimes([OLD, Some(0), OLD]);
    fixture.run_for(ms(2000));
    assert!(fixture.is_quarantined(1));
}

/// The model checker found this case.
#[test]
fn records_that_were_read_before_a_restart_do_not_vouch_for_the_new_server() {
    let mut fixture = new_process();
    fixture.connect_with_uptimes([OLD, UNREACHABLE, OLD]);
    fixture.settle();

    fixture.write_record(2, &[3, 9], 1002);
    fixture.run_for(ms(1));
    fixture.connect_with_uptimes([OLD, Some(0), OLD]);
    fixture.run_for(ms(2000));
    assert!(fixture.is_quarantined(1));
}

#[test]
fn a_user_who_may_not_read_the_records_can_still_lock_after_a_cold_start() {
    let mut fixture = new_process();
    fixture.connect_with_uptimes([Some(5), Some(10), Some(20)]);
    (0..3).for_each(|node| fixture.fail_requests(node, NodeErrorKind::KeyDenied));
    assert!(fixture.try_lock());
}
