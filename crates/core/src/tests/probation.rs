//! Probation: a new process has seen no restarts, so it decides from uptimes and membership records whether a young
//! server may have forgotten locks.

use super::fixture::{Fixture, ms, params};
use crate::{
    AcquireParams, ClientEventKind, Command, Config, EngineInput, Keys, LockId, Membership, MembershipRecord,
    NodeErrorKind, NodeState, NodeStatus, QueueAction, Request, RequestId, RequestKind, RetryPolicy, Scope,
    ServerIdentity,
};

const OLD: Option<u64> = Some(1000);
const UNREACHABLE: Option<u64> = None;

/// A process that has not connected yet.
fn new_process() -> Fixture {
    Fixture::unconnected(Config { tracks_membership: true, ..Config::new(3) })
}

impl Fixture {
    /// Connects to servers with these uptimes in seconds. Their `run_id`s are 1, 2 and 3.
    fn connect_with_uptimes<const N: usize>(&mut self, uptimes: [Option<u64>; N]) {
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

    /// Writes to a node the record of another process, which reaches these `servers` and may trust them.
    fn write_record(&mut self, node: usize, servers: &[u32], are_trusted: bool) {
        self.write_record_under("", node, servers, are_trusted);
    }

    fn write_record_under(&mut self, prefix: &str, node: usize, servers: &[u32], are_trusted: bool) {
        let membership =
            Membership { node_count: 3, quorum: 2, max_ttl_ms: 60_000, are_trusted, ..Membership::default() };
        let record = MembershipRecord {
            membership: membership.with_servers(servers.iter().copied()),
            run_id_prefix: node as u32 + 1,
            last_seen_s: self
                .engine
                .context
                .nodes()
                .uptime(node, self.now)
                .map_or(1000, |uptime| uptime.as_secs() as u32),
        };
        let request = Request {
            request_id: RequestId { slot: 0, generation: 0, kind: RequestKind::Untracked },
            command: Command::SyncMembership(Box::new(record)),
            keys: Keys::one(&format!("{prefix}:quorlock:nodes")),
            id: LockId::NIL,
            tokens: None,
            queue_action: QueueAction::None,
            scope: Scope::EachKey,
            unless_marked: None,
        };
        self.nodes[node].execute(self.now, &request);
    }

    /// Whether a call that never waits acquires a free key, which it then releases. The call is given one second, for
    /// the reclaim period.
    fn try_lock(&mut self) -> bool {
        let slot = self.acquire(AcquireParams { retry: RetryPolicy::NO_WAIT, ..params("k", ms(5000)) });
        let is_granted = self.run_until_event(slot, ms(1000)) == ClientEventKind::Granted;

        self.step(EngineInput::Release { slot });
        self.settle();
        is_granted
    }

    /// Lets the reclaim period pass while an ACL denies the records.
    fn deny_records(&mut self) {
        for span in [ms(0), ms(1000)] {
            self.advance(span);
            while (0..3).any(|node| self.engine.has_requests(node)) {
                (0..3).for_each(|node| self.fail_requests(node, NodeErrorKind::KeyDenied));
            }
        }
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

    fixture.report_down(2);
    assert!(fixture.try_lock(), "two of them must be a quorum");

    let mut newcomer = Fixture { nodes: fixture.nodes, ..new_process() };
    newcomer.connect_with_uptimes([Some(1), Some(11), UNREACHABLE]);
    assert!(newcomer.try_lock(), "also for a process that has never reached the third");
}

#[test]
fn a_new_server_is_trusted_although_two_old_ones_have_connected_first() {
    let mut fixture = new_process();
    fixture.connect_with_uptimes([OLD, OLD]);
    fixture.run_for(ms(30));
    fixture.connect_with_uptimes([OLD, OLD, Some(10)]);
    fixture.run_for(ms(1000));

    fixture.report_down(0);
    assert!(fixture.try_lock());
}

#[test]
fn an_uptime_that_makes_no_sense_is_no_evidence_of_a_cold_start() {
    let mut fixture = new_process();
    fixture.connect_with_uptimes([UNREACHABLE, Some(0)]);
    let identity =
        ServerIdentity { run_id: Some("00000003".into()), has_implausible_uptime: true, ..ServerIdentity::default() };
    fixture.step(EngineInput::NodeStatusChanged { node: 2, status: NodeStatus::Up(identity) });

    assert!(!fixture.try_lock());
    assert!(fixture.is_quarantined(1) && fixture.is_quarantined(2));

    fixture.run_for(ms(63_000));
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
fn a_server_is_trusted_once_a_record_shows_that_another_process_trusts_it() {
    let mut fixture = new_process();
    fixture.connect_with_uptimes([Some(20), Some(10), UNREACHABLE]);
    assert!(!fixture.try_lock());

    fixture.write_record(0, &[1, 2, 3], false);
    fixture.run_for(ms(20_000));
    assert!(!fixture.try_lock());

    fixture.write_record(0, &[1, 2, 3], true);
    fixture.run_for(ms(20_000));
    assert!(fixture.try_lock());
}

#[test]
fn a_server_is_not_trusted_if_a_record_names_its_predecessor() {
    let mut fixture = new_process();
    fixture.write_record(0, &[1, 9], false);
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

    fixture.write_record(2, &[3, 9], false);
    fixture.run_for(ms(1));
    fixture.connect_with_uptimes([OLD, Some(0), OLD]);
    fixture.run_for(ms(2000));
    assert!(fixture.is_quarantined(1));
}

#[test]
fn a_user_who_may_not_read_the_records_can_still_lock_after_a_cold_start() {
    let mut fixture = new_process();
    fixture.connect_with_uptimes([Some(5), Some(10), Some(20)]);
    fixture.deny_records();
    assert!(fixture.try_lock());
    assert!(fixture.is_quarantined(0), "records that cannot be read prove nothing");

    let mut fixture = new_process();
    fixture.connect_with_uptimes([Some(5), Some(6), UNREACHABLE]);
    fixture.deny_records();
    assert!(fixture.try_lock());
}

#[test]
fn a_server_is_not_new_if_locking_has_been_possible_without_it() {
    let mut fixture = new_process();
    fixture.write_record(0, &[1, 3], true);
    fixture.connect_with_uptimes([OLD, Some(0), OLD]);
    fixture.run_for(ms(2000));
    assert!(fixture.is_quarantined(1));
}

#[test]
fn a_false_cold_start_ends_once_the_missing_node_is_read_and_does_not_spread() {
    let mut fixture = new_process();
    fixture.write_record(0, &[1, 9], true);
    fixture.connect_with_uptimes([UNREACHABLE, Some(0), Some(1)]);
    assert!(fixture.try_lock());

    fixture.connect_with_uptimes([OLD]);
    fixture.settle();
    assert!(fixture.is_quarantined(1));

    let mut newcomer = Fixture { nodes: fixture.nodes, ..new_process() };
    newcomer.connect_with_uptimes([OLD, Some(1), Some(2)]);
    newcomer.run_for(ms(2000));
    assert!(newcomer.is_quarantined(1));
}

#[test]
fn the_restart_of_one_new_server_casts_no_doubt_on_those_that_ran_beside_it() {
    let mut fixture = new_process();
    fixture.write_record(1, &[9, 2], false);
    fixture.write_record(1, &[9, 2, 3], true);
    fixture.connect_with_uptimes([Some(0), Some(20), Some(10)]);
    fixture.run_for(ms(2000));
    assert_eq!([0, 1, 2].map(|node| fixture.is_quarantined(node)), [true, false, false]);
}

#[test]
fn after_a_restart_of_all_servers_a_running_process_trusts_them_as_a_new_process_does() {
    let mut fixture = new_process();
    fixture.connect_with_uptimes([OLD; 3]);
    fixture.settle();

    fixture.connect_with_uptimes([UNREACHABLE; 3]);
    for node in 0..3 {
        fixture.nodes[node].restart_empty();
        let run_id = Some(format!("{:08x}", node + 4).into());
        let identity = ServerIdentity { run_id, uptime: Some(ms(0)), ..ServerIdentity::default() };
        fixture.step(EngineInput::NodeStatusChanged { node, status: NodeStatus::Up(identity) });
    }
    fixture.run_for(ms(2012));

    fixture.report_down(0);
    assert!(fixture.try_lock());
}

#[test]
fn there_is_no_cold_start_while_a_reachable_node_fails_to_return_its_records() {
    let mut fixture = new_process();
    fixture.connect_with_uptimes([OLD, Some(0), Some(1)]);

    for span in [ms(0), ms(1000)] {
        fixture.advance(span);
        while (0..3).any(|node| fixture.engine.has_requests(node)) {
            fixture.fail_requests(0, NodeErrorKind::Loading);
            (1..3).for_each(|node| fixture.deliver(node));
        }
    }
    assert!(fixture.is_quarantined(1));
}

#[test]
fn the_record_of_an_idle_process_still_reveals_a_restart() {
    let mut fixture = new_process();
    fixture.write_record(0, &[1, 3, 9], true);
    fixture.connect_with_uptimes([Some(1600), Some(0), OLD]);
    fixture.run_for(ms(2000));
    assert!(fixture.is_quarantined(1));
}

#[test]
fn a_server_that_seems_new_under_one_key_prefix_is_neither_trusted_nor_vouched_for_under_another() {
    let mut fixture = new_process();
    fixture.write_record_under("orders:", 0, &[1, 9], true);
    fixture.connect_with_uptimes([OLD, Some(5), OLD]);
    fixture.run_for(ms(2000));
    assert!(!fixture.is_quarantined(1));

    fixture.engine.add_client(fixture.now, "orders:");
    fixture.step(EngineInput::Tick);
    let requests = fixture.take_requests(0);
    let vouches = |request: &Request| matches!(&request.command, Command::SyncMembership(record) if record.membership.are_trusted);
    assert!(!requests.is_empty() && !requests.iter().any(vouches), "{requests:?}");

    requests.iter().for_each(|request| fixture.execute(0, request));
    fixture.settle();
    assert!(fixture.is_quarantined(1));
}

#[test]
fn a_server_that_is_down_when_a_key_prefix_is_added_is_not_vouched_for_under_that_prefix() {
    let mut fixture = new_process();
    fixture.connect_with_uptimes([OLD, Some(5), OLD]);
    fixture.run_for(ms(2000));
    fixture.report_down(1);

    fixture.engine.add_client(fixture.now, "orders:");
    fixture.step(EngineInput::Tick);
    let requests = fixture.take_requests(0);
    let vouches = |request: &Request| matches!(&request.command, Command::SyncMembership(record) if record.membership.are_trusted);
    assert!(!requests.is_empty() && !requests.iter().any(vouches), "{requests:?}");
}

#[test]
fn new_servers_stay_up_for_clients_while_they_are_judged_for_a_further_key_prefix() {
    let mut fixture = new_process();
    fixture.connect_with_uptimes([Some(0), Some(10), Some(20)]);
    fixture.run_for(ms(2000));
    while fixture.engine.next_node_change(0).is_some() {}

    fixture.engine.add_client(fixture.now, "orders:");
    assert!(fixture.try_lock());
    assert!(fixture.engine.next_node_change(0).is_none());
}

#[test]
fn with_one_node_a_new_process_waits_for_the_reclaim_period_unless_another_process_has_done_so() {
    let mut nodes = new_process().nodes;
    nodes.truncate(1);

    for expected_wait in [ms(1000), ms(0)] {
        let mut fixture =
            Fixture { nodes, ..Fixture::unconnected(Config { tracks_membership: true, ..Config::new(1) }) };
        let start = fixture.now;
        fixture.connect_with_uptimes([Some(30)]);

        assert!(fixture.try_lock());
        assert_eq!(fixture.now.saturating_duration_since(start), expected_wait);
        nodes = fixture.nodes;
    }
}

#[test]
fn a_call_that_never_waits_still_waits_while_one_node_reclaims_and_the_other_connects() {
    let mut fixture = Fixture::unconnected(Config { tracks_membership: true, ..Config::new(2) });
    fixture.connect_with_uptimes([Some(0)]);
    let slot = fixture.acquire(AcquireParams { retry: RetryPolicy::NO_WAIT, ..params("k", ms(5000)) });

    fixture.run_for(ms(10));
    fixture.connect_with_uptimes([Some(0), OLD]);
    assert_eq!(fixture.run_until_event(slot, ms(1000)), ClientEventKind::Granted);
}
