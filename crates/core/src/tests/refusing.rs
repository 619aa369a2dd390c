//! Nodes that are reachable but reject all writes, for example because they are out of memory or read-only.

use std::time::Duration;

use super::fixture::{Fixture, OTHER_LOCK, config, long_wait, ms, params};
use crate::{
    AcquireParams, ClientEventKind, Config, EngineInput, NodeChange, NodeError, NodeErrorKind, NodeState, NodeStatus,
    Reply, ReplyEnvelope, Request, RequestId, RequestKind, RestartGuard, ServerIdentity,
};

const PROBE_KEY: &str = ":quorlock:probe:write";

impl Fixture {
    fn next_node_change(&mut self) -> Option<(usize, NodeState)> {
        self.engine.next_node_change(0).map(|NodeChange { node, state, .. }| (node, state))
    }

    /// A fixture whose client has already read the changes that report all nodes as up.
    fn without_pending_changes() -> Self {
        let mut fixture = Self::with_config(config(3));
        while fixture.next_node_change().is_some() {}
        fixture
    }

    /// Acquires a lock on nodes 0 and 1, lets node 2 reply with this error after the grant, and starts the release.
    fn lock_with_error_on_last_node(&mut self, kind: NodeErrorKind) {
        let slot = self.acquire(params("k", ms(5000)));
        self.deliver(0);
        self.deliver(1);
        assert_eq!(self.drain_events(), [(slot, ClientEventKind::Granted)]);
        self.fail_requests(2, kind);
        self.step(EngineInput::Release { slot });
    }

    fn state_of(&self, node: usize) -> NodeState {
        self.engine.node_state(self.now, node).0
    }

    /// Lets `span` pass in steps of 10 ms, and returns the requests that the last node got. With an `error`, that node
    /// fails all of them.
    fn watch_last_node(&mut self, span: Duration, error: Option<NodeErrorKind>) -> Vec<Request> {
        let last = self.nodes.len() - 1;
        let mut requests = Vec::new();

        for _ in 0..span.as_millis() / 10 {
            self.step(EngineInput::Heartbeat { client: 0 });
            self.advance(ms(10));
            (0..last).for_each(|node| self.deliver(node));

            for request in self.take_requests(last) {
                match error {
                    Some(kind) => self.reply_with_error(last, request.request_id, kind),
                    None => self.execute(last, &request),
                }
                requests.push(request);
            }
            self.drain_events();
        }
        requests
    }

    fn reply_with_error(&mut self, node: usize, request_id: RequestId, kind: NodeErrorKind) {
        let reply = Reply::from_error(NodeError::new(kind, "scripted"));
        self.step(EngineInput::Reply { node, envelope: ReplyEnvelope { request_id, reply } });
    }

    fn probe(&mut self) {
        self.step(EngineInput::ProbeWrites);
        self.settle();
    }
}

fn renewed(key: &str, ttl: Duration) -> AcquireParams {
    AcquireParams { renew: true, ..params(key, ttl) }
}

fn count_probes(requests: &[Request]) -> usize {
    requests.iter().filter(|request| matches!(request.request_id.kind, RequestKind::WriteProbe { .. })).count()
}

#[test]
fn a_node_is_refusing_from_its_first_rejected_write_until_its_next_grant() {
    let mut fixture = Fixture::without_pending_changes();

    fixture.lock_with_error_on_last_node(NodeErrorKind::Oom);
    assert_eq!(fixture.next_node_change(), Some((2, NodeState::Refusing)));

    fixture.settle();
    fixture.drain_events();
    assert_eq!(fixture.next_node_change(), None, "a successful release does not count as a vote");

    let (state, error) = fixture.engine.node_state(fixture.now, 2);
    assert_eq!((state, error.map(|error| error.kind)), (NodeState::Refusing, Some(NodeErrorKind::Oom)));

    let slot = fixture.acquire(params("l", ms(5000)));
    fixture.settle();
    assert_eq!(fixture.drain_events(), [(slot, ClientEventKind::Granted)]);
    assert_eq!(fixture.next_node_change(), Some((2, NodeState::Up)));
}

#[test]
fn a_vote_that_arrives_after_the_release_also_ends_the_refusing_state() {
    let mut fixture = Fixture::without_pending_changes();
    fixture.lock_with_error_on_last_node(NodeErrorKind::Oom);
    assert_eq!(fixture.next_node_change(), Some((2, NodeState::Refusing)));

    fixture.settle();
    fixture.drain_events();

    let slot = fixture.acquire(params("l", ms(5000)));
    fixture.deliver(0);
    fixture.deliver(1);
    assert_eq!(fixture.drain_events(), [(slot, ClientEventKind::Granted)]);

    fixture.step(EngineInput::Release { slot });
    fixture.deliver(2);
    assert_eq!(fixture.next_node_change(), Some((2, NodeState::Up)));
}

#[test]
fn only_an_error_that_rejects_all_writes_changes_the_node_state() {
    for kind in [NodeErrorKind::KeyDenied, NodeErrorKind::Timeout, NodeErrorKind::Connect] {
        let mut fixture = Fixture::without_pending_changes();
        fixture.lock_with_error_on_last_node(kind);
        assert_eq!(fixture.next_node_change(), None, "{kind:?}");
    }
}

#[test]
fn a_health_check_finds_a_full_node_without_any_call_and_leaves_nothing_behind() {
    for fencing in [false, true] {
        let mut fixture = Fixture::with_config(Config { fencing, ..config(3) });
        fixture.nodes[2].set_out_of_memory(true);

        fixture.probe();
        assert_eq!([0, 1, 2].map(|node| fixture.state_of(node)), [NodeState::Up, NodeState::Up, NodeState::Refusing]);

        fixture.run_for(ms(2));
        assert_eq!(fixture.count_nodes_with(PROBE_KEY), 0);
        assert_eq!(fixture.nodes[0].fence(PROBE_KEY), fixture.nodes[2].fence(PROBE_KEY));
    }
}

#[test]
fn an_idle_process_probes_a_refusing_node_once_a_second_until_it_accepts_writes() {
    let mut fixture = Fixture::new(3);
    fixture.nodes[2].set_out_of_memory(true);
    fixture.probe();
    assert_eq!(fixture.watch_last_node(ms(10_000), None).len(), 10);

    fixture.nodes[2].set_out_of_memory(false);
    fixture.run_for(ms(1000));
    assert_eq!(fixture.state_of(2), NodeState::Up);
    assert_eq!(fixture.engine.next_timer(), None, "a healthy node is not probed");
}

#[test]
fn probes_resume_after_a_reconnect() {
    let mut fixture = Fixture::new(3);
    fixture.nodes[2].set_out_of_memory(true);
    fixture.probe();

    fixture.advance(ms(1000));
    fixture.report_down(2);
    fixture.fail_requests(2, NodeErrorKind::Connect);
    assert_eq!(fixture.engine.next_timer(), None);

    fixture.nodes[2].set_out_of_memory(false);
    fixture.report_up(2);
    fixture.run_for(ms(1000));
    assert_eq!(fixture.state_of(2), NodeState::Up);
}

#[test]
fn probes_stop_if_the_acl_denies_their_key() {
    let mut fixture = Fixture::new(3);
    fixture.nodes[2].set_out_of_memory(true);
    fixture.probe();

    assert_eq!(fixture.watch_last_node(ms(10_000), Some(NodeErrorKind::KeyDenied)).len(), 1);
    assert_eq!(fixture.state_of(2), NodeState::Refusing);
}

/// This lets a process that makes no calls notice a refusal as well. But an ACL may deny the records and allow locks.
#[test]
fn after_a_rejected_membership_sync_a_probe_decides_whether_the_node_is_refusing() {
    for (kind, state) in [(NodeErrorKind::Oom, NodeState::Refusing), (NodeErrorKind::NoPerm, NodeState::Up)] {
        let mut fixture = Fixture::new(3);
        fixture.nodes[2].set_out_of_memory(kind == NodeErrorKind::Oom);

        fixture.reply_with_error(
            2,
            RequestId { slot: u32::MAX, generation: 0, kind: RequestKind::SyncMembership },
            kind,
        );
        assert_eq!(count_probes(&fixture.watch_last_node(ms(500), None)), 1);
        assert_eq!(fixture.state_of(2), state);
    }
}

#[test]
fn a_full_node_renews_the_locks_that_it_has_and_gets_few_repairs_until_it_has_room() {
    let mut fixture = Fixture::without_pending_changes();
    fixture.hold_lock(renewed("old", ms(1000)));
    fixture.nodes[2].set_out_of_memory(true);
    fixture.hold_lock(renewed("new", ms(30_000)));

    let requests = fixture.watch_last_node(ms(30_000), None);
    let repairs = requests.iter().filter(|request| request.keys.iter().any(|key| key == "new")).count();
    assert!(repairs <= 10, "{repairs} repairs");
    assert_eq!((fixture.count_nodes_with("old"), fixture.count_nodes_with("new")), (3, 2));

    fixture.nodes[2].set_out_of_memory(false);
    fixture.run_for(ms(100));
    assert_eq!(fixture.count_nodes_with("new"), 3);
}

#[test]
fn replies_that_needed_no_memory_do_not_end_the_refusing_state() {
    let mut fixture = Fixture::with_config(Config { fencing: true, ..config(3) });
    fixture.hold_lock(params("repaired", ms(30_000)));
    fixture.nodes[2].set("taken", crate::LockId::NIL, fixture.now + ms(30_000));
    fixture.nodes[2].set_out_of_memory(true);
    fixture.probe();
    while fixture.next_node_change().is_some() {}

    fixture.report_up(2);
    fixture.hold_lock(params("taken", ms(30_000)));
    fixture.run_for(ms(1000));
    assert_eq!(fixture.next_node_change(), None);
}

#[test]
fn renewals_and_releases_back_off_on_a_read_only_node_and_are_sent_once_it_recovers() {
    let mut fixture = Fixture::new(3);
    let released = fixture.hold_lock(params("released", ms(60_000)));
    fixture.hold_lock(renewed("held", ms(30_000)));
    fixture.watch_last_node(ms(11_000), Some(NodeErrorKind::ReadOnly));
    assert_eq!(fixture.state_of(2), NodeState::Refusing);

    fixture.step(EngineInput::Release { slot: released });
    let requests = fixture.watch_last_node(ms(10_000), Some(NodeErrorKind::ReadOnly));
    let releases = requests.iter().filter(|request| request.command.is_release()).count();
    assert!(releases <= 14, "a release is retried once a second: {requests:?}");
    assert!(requests.len() - count_probes(&requests) - releases <= 3, "{requests:?}");

    fixture.run_for(ms(100));
    assert_eq!(fixture.count_nodes_with("released"), 0);
    assert!(fixture.nodes[2].remaining(fixture.now, "held") > Some(ms(29_000)));
}

#[test]
fn a_short_lock_survives_if_its_only_node_accepts_writes_again_before_the_next_probe() {
    let mut fixture = Fixture::new(1);
    let slot = fixture.hold_lock(renewed("k", ms(90)));
    fixture.step(EngineInput::ProbeWrites);

    fixture.watch_last_node(ms(50), Some(NodeErrorKind::ReadOnly));
    fixture.run_for(ms(200));
    assert!(!fixture.remaining(slot).is_zero());
}

#[test]
fn a_restarted_node_that_refuses_writes_at_first_is_restored_promptly() {
    for (refuses_for, restored_within) in [(ms(120), ms(30)), (ms(2000), ms(100))] {
        let mut fixture = Fixture::unconnected(Config { restart_guard: RestartGuard::Observed, ..config(3) });
        let connect = |fixture: &mut Fixture, node, run_id: &str, uptime| {
            let identity = ServerIdentity { run_id: Some(run_id.into()), uptime: Some(uptime), ..Default::default() };
            fixture.step(EngineInput::NodeStatusChanged { node, status: NodeStatus::Up(identity) });
        };
        for (node, run_id) in ["a", "b", "c"].into_iter().enumerate() {
            connect(&mut fixture, node, run_id, ms(3_600_000));
        }
        fixture.hold_lock(params("k", ms(30_000)));

        fixture.nodes[2].delete("k");
        connect(&mut fixture, 2, "restarted", Duration::ZERO);
        fixture.watch_last_node(refuses_for, Some(NodeErrorKind::ReadOnly));

        fixture.run_for(restored_within);
        assert_eq!(fixture.count_nodes_with("k"), 3, "after {refuses_for:?}");
    }
}

/// The errors that may concern one key, one command or everything, depending on who has worded them.
const AMBIGUOUS_ERRORS: [NodeErrorKind; 7] = [
    NodeErrorKind::Auth,
    NodeErrorKind::CommandFailed,
    NodeErrorKind::Demoted,
    NodeErrorKind::NoPerm,
    NodeErrorKind::NotMaster,
    NodeErrorKind::Protocol,
    NodeErrorKind::TooManyClients,
];

#[test]
fn a_node_that_fails_every_lock_is_refusing_whatever_its_error_until_that_ends() {
    for kind in AMBIGUOUS_ERRORS {
        let mut fixture = Fixture::without_pending_changes();
        fixture.lock_with_error_on_last_node(kind);
        fixture.watch_last_node(ms(200), Some(kind));
        assert_eq!(fixture.next_node_change(), Some((2, NodeState::Refusing)), "{kind:?}");

        fixture.run_for(ms(1000));
        assert_eq!(fixture.next_node_change(), Some((2, NodeState::Up)), "{kind:?}");
    }
}

#[test]
fn an_error_for_one_lock_costs_one_probe_and_changes_no_state() {
    for kind in AMBIGUOUS_ERRORS {
        let mut fixture = Fixture::without_pending_changes();
        fixture.lock_with_error_on_last_node(kind);

        assert_eq!(count_probes(&fixture.watch_last_node(ms(5000), None)), 1, "{kind:?}");
        assert_eq!(fixture.next_node_change(), None, "{kind:?}");
    }
}

#[test]
fn with_several_key_prefixes_a_node_is_refusing_if_it_fails_a_probe_and_no_other_may_work() {
    use NodeErrorKind::{Connect, KeyDenied, Oom, Protocol};
    let errors = [None, Some(Connect), Some(KeyDenied), Some(Oom), Some(Protocol)];

    for replies in errors.into_iter().flat_map(|first| errors.map(|second| [first, second])) {
        let mut fixture = Fixture::new(1);
        for _ in 0..2 {
            fixture.engine.add_client(fixture.now, "tenant:");
        }
        while fixture.next_node_change().is_some() {}

        for _ in 0..3 {
            fixture.now = fixture.now + ms(10);
            fixture.step(EngineInput::ProbeWrites);
            for (index, probe) in fixture.take_requests(0).iter().enumerate() {
                match replies[index] {
                    Some(kind) => fixture.reply_with_error(0, probe.request_id, kind),
                    None => fixture.execute(0, probe),
                }
            }
        }

        let may_work = replies.contains(&None) || replies.contains(&Some(Connect));
        let is_refusing = !may_work && replies != [Some(KeyDenied); 2];
        let changes = [fixture.next_node_change(), fixture.next_node_change()];
        assert_eq!(changes, [is_refusing.then_some((0, NodeState::Refusing)), None], "{replies:?}");
    }
}

/// The refusal would otherwise seem to last for a second, which is a third of the time until calls fall back.
#[test]
fn a_process_with_a_waiter_notices_the_end_of_a_refusal_within_a_tenth_of_a_second() {
    let mut fixture = Fixture::new(1);
    fixture.nodes[0].set_forever("k", OTHER_LOCK);
    fixture.acquire(long_wait("k"));
    fixture.watch_last_node(ms(300), Some(NodeErrorKind::Protocol));
    assert_eq!(fixture.state_of(0), NodeState::Refusing);

    fixture.run_for(ms(100));
    assert_eq!(fixture.state_of(0), NodeState::Up);
}

/// A process without calls, as after a failed health check, would otherwise never find out.
#[test]
fn a_refusal_that_a_probe_has_found_ends_once_the_probe_gets_as_far_as_the_acl() {
    for kind in AMBIGUOUS_ERRORS {
        let mut fixture = Fixture::new(3);
        fixture.lock_with_error_on_last_node(kind);
        fixture.watch_last_node(ms(200), Some(kind));

        fixture.watch_last_node(ms(1000), Some(NodeErrorKind::KeyDenied));
        assert_eq!(fixture.state_of(2), NodeState::Up, "{kind:?}");
    }
}

#[test]
fn where_the_acl_denies_the_probe_a_generic_error_begins_a_refusal_and_a_granted_lock_ends_it() {
    let mut fixture = Fixture::new(3);
    for _ in 0..2 {
        fixture.lock_with_error_on_last_node(NodeErrorKind::CommandFailed);
        fixture.watch_last_node(ms(200), Some(NodeErrorKind::KeyDenied));
    }
    assert_eq!(fixture.state_of(2), NodeState::Refusing);

    fixture.hold_lock(params("l", ms(5000)));
    assert_eq!(fixture.state_of(2), NodeState::Up);
}

#[test]
fn the_error_of_a_connection_that_has_ended_is_no_refusal() {
    let mut fixture = Fixture::new(3);
    fixture.step(EngineInput::ProbeWrites);
    fixture.report_down(2);
    fixture.fail_requests(2, NodeErrorKind::Auth);

    fixture.report_up(2);
    assert_eq!(fixture.state_of(2), NodeState::Up);
}

#[test]
fn a_node_that_has_caught_up_after_a_timeout_is_up_again_and_gets_no_probe() {
    let mut fixture = Fixture::without_pending_changes();
    for status in [NodeStatus::Down(NodeError::timeout()), NodeStatus::Recovered] {
        fixture.step(EngineInput::NodeStatusChanged { node: 2, status });
    }

    let changes: Vec<_> = std::iter::from_fn(|| fixture.next_node_change()).collect();
    assert_eq!(changes, [(2, NodeState::Down), (2, NodeState::Up)]);
    assert_eq!(fixture.watch_last_node(ms(60_000), None).len(), 0);
}
