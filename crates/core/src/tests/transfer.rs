//! Tickets, which pass a lock to another call without anybody getting it in between.

use core::assert_matches;

use super::fixture::{Fixture, config, long_wait, ms, params};
use crate::{
    AcquireFailure, AcquireParams, ClientEventKind, Config, EngineInput, LockId, NodeError, NodeErrorKind, NodeStatus,
    ReleaseResult, Reply, ReplyEnvelope, RestartGuard, RetryPolicy, ServerIdentity, SlotIndex, Ticket, VoteReport,
};

const TRANSFERRED: ClientEventKind = ClientEventKind::Released(ReleaseResult::Transferred);
const USED: ClientEventKind = ClientEventKind::Failed(AcquireFailure::Contended);

fn ticket() -> Ticket {
    Ticket { id: LockId::for_ticket(7), ttl: ms(3_600_000) }
}

fn receiver() -> AcquireParams {
    AcquireParams { ticket: Some(ticket()), ..long_wait("k") }
}

impl Fixture {
    /// Acquires the key, and begins to transfer it.
    fn begin_transfer(&mut self) -> SlotIndex {
        let slot = self.hold_lock(params("k", ms(1000)));
        self.step(EngineInput::Transfer { slot, ticket: ticket() });
        slot
    }

    fn put_in_transit(&mut self) {
        let slot = self.begin_transfer();
        assert_eq!(self.run_until_event(slot, ms(1000)), TRANSFERRED);
        self.settle();
    }

    fn run_call(&mut self, params: AcquireParams) -> ClientEventKind {
        let slot = self.acquire(params);
        self.run_until_event(slot, ms(1000))
    }

    fn count_tickets(&self) -> usize {
        self.nodes.iter().filter(|node| node.holder(self.now, "k") == Some(ticket().id)).count()
    }
}

#[test]
fn a_ticket_outlasts_the_lock_and_is_redeemed_once() {
    for fencing in [false, true] {
        let mut fixture = Fixture::with_config(Config { fencing, ..config(3) });
        fixture.put_in_transit();
        assert_eq!((fixture.engine.held(0), fixture.engine.resource_counts()), (0, (0, 0)));

        fixture.run_for(ms(120_000));
        assert_eq!(fixture.count_tickets(), 3);
        assert_eq!(fixture.run_call(receiver()), ClientEventKind::Granted);
        assert_eq!(fixture.run_call(receiver()), USED);
    }
}

#[test]
fn a_local_waiter_gets_the_key_only_after_the_receiver_and_not_by_a_handover() {
    let mut fixture = Fixture::new(3);
    let slot = fixture.hold_lock(params("k", ms(1000)));
    let waiter = fixture.acquire(params("k", ms(1000)));
    fixture.step(EngineInput::Transfer { slot, ticket: ticket() });
    fixture.settle();
    assert_eq!(fixture.drain_events(), [(slot, TRANSFERRED)]);

    let slot = fixture.acquire(receiver());
    fixture.settle();
    assert_eq!(fixture.drain_events(), [(slot, ClientEventKind::Granted)]);

    fixture.step(EngineInput::Release { slot });
    fixture.settle();
    assert_eq!(fixture.count_nodes_with("k"), 0);
    assert_eq!(fixture.run_until_event(waiter, ms(1000)), ClientEventKind::Granted);
}

#[test]
fn a_transfer_that_no_quorum_confirms_frees_the_key() {
    let mut fixture = Fixture::new(3);
    let slot = fixture.begin_transfer();
    fixture.deliver(0);
    fixture.drop_replies(1);
    fixture.fail_requests(2, NodeErrorKind::Timeout);

    assert_eq!(fixture.run_until_event(slot, ms(2000)), ClientEventKind::Released(ReleaseResult::Unconfirmed));
    let votes = fixture.take_failure(slot).votes;
    assert_matches!(votes[..], [VoteReport::Granted, VoteReport::Error(_), VoteReport::Error(_)]);

    fixture.settle();
    assert_eq!(fixture.count_nodes_with("k"), 0);
}

#[test]
fn a_ticket_that_is_confirmed_after_the_lock_has_expired_does_not_count() {
    let mut fixture = Fixture::new(3);

    // The acquire for node 1 fails with its connection, but is still on its way. A repair sets the key instead.
    let slot = fixture.acquire(params("k", ms(1000)));
    let late_acquire = fixture.take_requests(1).remove(0);
    let reply = Reply::from_error(NodeError::connection_ended());
    fixture
        .step(EngineInput::Reply { node: 1, envelope: ReplyEnvelope { request_id: late_acquire.request_id, reply } });
    assert_eq!(fixture.run_until_event(slot, ms(100)), ClientEventKind::Granted);
    fixture.run_for(ms(100));

    fixture.step(EngineInput::Transfer { slot, ticket: ticket() });
    fixture.deliver(0);

    // The lock expires while the sender is suspended, so a stranger could have come and gone on nodes 1 and 2.
    fixture.now = fixture.now + ms(2000);
    fixture.nodes[1].execute(fixture.now, &late_acquire);
    fixture.deliver(1);

    assert_eq!(fixture.drain_events(), [(slot, ClientEventKind::Released(ReleaseResult::Unconfirmed))]);
    fixture.settle();
    assert_eq!(fixture.count_nodes_with("k"), 0);
}

#[test]
fn a_transfer_whose_client_closes_frees_the_key() {
    let mut fixture = Fixture::new(3);
    fixture.begin_transfer();
    fixture.engine.end_calls(fixture.now, &mut fixture.platform, 0);
    fixture.settle();
    assert_eq!(fixture.count_nodes_with("k"), 0);
}

#[test]
fn a_node_that_has_missed_the_receivers_round_loses_its_ticket_later() {
    let mut fixture = Fixture::new(3);
    fixture.put_in_transit();
    fixture.report_down(2);
    let slot = fixture.acquire(receiver());
    fixture.fail_requests(2, NodeErrorKind::Timeout);
    fixture.deliver(0);
    fixture.deliver(1);
    fixture.fail_requests(2, NodeErrorKind::Timeout);
    assert_eq!(fixture.drain_events(), [(slot, ClientEventKind::Granted)]);
    assert_eq!(fixture.count_tickets(), 1);

    fixture.report_up(2);
    fixture.settle();
    assert_eq!(fixture.count_tickets(), 0);
}

#[test]
fn a_receiver_does_not_spend_its_ticket_on_a_round_that_cannot_win() {
    let mut fixture = Fixture::new(3);
    fixture.put_in_transit();
    fixture.report_down(1);
    fixture.report_down(2);

    let slot = fixture.acquire(receiver());
    assert_eq!(fixture.run_until_event(slot, ms(120_000)), ClientEventKind::Failed(AcquireFailure::Unavailable));
    assert_eq!(fixture.count_tickets(), 3);
}

#[test]
fn a_receiver_whose_wait_ends_while_the_nodes_are_reconnecting_has_an_error_for_each_node() {
    let mut fixture = Fixture::new(3);
    fixture.put_in_transit();
    (0..3).for_each(|node| fixture.step(EngineInput::NodeStatusChanged { node, status: NodeStatus::Connecting }));

    let slot = fixture.acquire(receiver());
    assert_eq!(fixture.run_until_event(slot, ms(120_000)), ClientEventKind::Failed(AcquireFailure::Unavailable));
    assert!(fixture.take_failure(slot).votes.iter().all(|vote| matches!(vote, VoteReport::Error(_))));
}

#[test]
fn a_receiver_waits_until_a_quorum_can_vote() {
    let mut fixture = Fixture::new(3);
    fixture.put_in_transit();
    fixture.report_down(1);
    fixture.report_down(2);

    let slot = fixture.acquire(receiver());
    fixture.run_for(ms(500));
    fixture.report_up(1);
    assert_eq!(fixture.run_until_event(slot, ms(1000)), ClientEventKind::Granted);
}

#[test]
fn a_receiver_keeps_its_ticket_if_the_quorum_is_lost_while_it_awaits_admission() {
    let mut fixture = Fixture::new(3);
    fixture.put_in_transit();
    for index in 0..2000 {
        let other = params(&format!("other {index}"), ms(1000));
        fixture.acquire(AcquireParams { retry: RetryPolicy::NO_WAIT, ..other });
    }

    fixture.acquire(receiver());
    fixture.report_down(1);
    fixture.report_down(2);
    fixture.run_for(ms(1000));
    assert_eq!(fixture.count_tickets(), 3);
}

#[test]
fn a_receiver_waits_for_the_timer_that_ends_a_quarantine() {
    let config = Config { restart_guard: RestartGuard::Strict, max_ttl: ms(5000), ..config(3) };
    let mut fixture = Fixture::unconnected(config);
    let connect = |fixture: &mut Fixture, node: usize, run_id: &str, uptime| {
        let identity = ServerIdentity { run_id: Some(run_id.into()), uptime: Some(uptime), ..Default::default() };
        fixture.step(EngineInput::NodeStatusChanged { node, status: NodeStatus::Up(identity) });
    };
    for (node, run_id) in ["a", "b", "c"].into_iter().enumerate() {
        connect(&mut fixture, node, run_id, ms(3_600_000));
    }
    fixture.put_in_transit();

    // Node 1 restarts with its data.
    fixture.report_down(2);
    connect(&mut fixture, 1, "d", ms(0));
    let slot = fixture.acquire(receiver());
    fixture.run_for(ms(5000));

    // Another call begins after the quarantine has ended, but before the engine's timer has fired.
    fixture.now = fixture.now + ms(3000);
    fixture.acquire(params("other", ms(1000)));
    assert_eq!(fixture.run_until_event(slot, ms(1000)), ClientEventKind::Granted);
}

#[test]
fn a_receiver_with_a_blocked_event_loop_keeps_its_lock() {
    let mut fixture = Fixture::new(3);
    fixture.put_in_transit();

    let slot = fixture.acquire(AcquireParams { ttl: ms(5000), ..receiver() });
    fixture.settle();
    fixture.advance(ms(1000));
    fixture.settle();
    assert_eq!(fixture.drain_events(), [(slot, ClientEventKind::Granted)]);
    assert!(fixture.remaining(slot) > ms(0));
}

#[test]
fn a_receiver_outlasts_a_stall_of_all_nodes() {
    for (node_count, fencing) in [(1, false), (3, false), (3, true)] {
        let mut fixture = Fixture::with_config(Config { fencing, ..config(node_count) });
        fixture.put_in_transit();

        let slot = fixture.acquire(receiver());
        (0..100).for_each(|_| fixture.advance(ms(100)));
        assert_eq!(fixture.run_until_event(slot, ms(1000)), ClientEventKind::Granted);

        fixture.step(EngineInput::Release { slot });
        fixture.settle();
        assert_eq!(fixture.count_nodes_with("k"), 0);
    }
}

#[test]
fn a_receiver_that_times_out_or_is_cancelled_puts_the_ticket_back() {
    for is_cancelled in [false, true] {
        let mut fixture = Fixture::new(3);
        fixture.put_in_transit();

        let slot = fixture.acquire(AcquireParams { retry: RetryPolicy::NO_WAIT, ..receiver() });
        (0..3).for_each(|node| fixture.drop_replies(node));
        if is_cancelled {
            fixture.step(EngineInput::Cancel { slot });
        }
        fixture.run_for(ms(120_000));
        assert_eq!(fixture.count_tickets(), 3);
    }
}

#[test]
fn a_ticket_is_not_lost_while_a_node_that_may_have_it_cannot_vote() {
    let mut fixture = Fixture::new(3);
    fixture.put_in_transit();
    fixture.nodes[0].delete("k");
    fixture.report_down(2);

    let once = AcquireParams { retry: RetryPolicy::NO_WAIT, ..receiver() };
    assert_eq!(fixture.run_call(once), ClientEventKind::Failed(AcquireFailure::Undecided));
    fixture.report_up(2);
    assert_eq!(fixture.run_call(receiver()), ClientEventKind::Granted);
}

#[test]
fn a_ticket_expires_on_time_however_often_it_is_put_back() {
    let mut fixture = Fixture::new(3);
    fixture.put_in_transit();
    let expiry = fixture.nodes[1].expiry("k");
    fixture.nodes[0].delete("k");
    fixture.report_down(2);

    for _ in 0..3 {
        fixture.run_for(ms(1000));
        let once = AcquireParams { retry: RetryPolicy::NO_WAIT, ..receiver() };
        assert_eq!(fixture.run_call(once), ClientEventKind::Failed(AcquireFailure::Undecided));
        assert_eq!(fixture.nodes[1].expiry("k"), expiry);
    }
}

#[test]
fn a_receiver_outlasts_a_short_outage_late_in_its_wait_but_not_a_long_one() {
    for is_short in [true, false] {
        let mut fixture = Fixture::new(3);
        fixture.put_in_transit();
        fixture.nodes[0].delete("k");
        fixture.report_down(2);

        let retry = receiver().retry.with_outage(Some(ms(1000)));
        let slot = fixture.acquire(AcquireParams { retry, ..receiver() });
        fixture.run_for(ms(3000));
        fixture.report_down(0);
        fixture.run_for(ms(500));
        if is_short {
            fixture.report_up(2);
        }
        let end =
            if is_short { ClientEventKind::Granted } else { ClientEventKind::Failed(AcquireFailure::Unavailable) };
        assert_eq!(fixture.run_until_event(slot, ms(1000)), end);
    }
}

#[test]
fn a_receiver_frees_the_last_copy_of_a_ticket_that_is_gone() {
    let mut fixture = Fixture::new(3);
    fixture.put_in_transit();
    (1..3).for_each(|node| fixture.nodes[node].delete("k"));

    assert_eq!(fixture.run_call(receiver()), USED);
    assert_eq!(fixture.count_nodes_with("k"), 0);
}

#[test]
fn a_ticket_that_is_put_back_late_is_removed_if_a_later_round_has_won() {
    let round_timeout = ms(250);
    let mut fixture = Fixture::with_config(Config { node_timeout: round_timeout, ..config(3) });
    fixture.put_in_transit();
    let slot = fixture.acquire(receiver());
    (0..3).for_each(|node| fixture.drop_replies(node));
    fixture.report_down(2);

    for _ in 0..3 {
        fixture.advance(round_timeout);
        fixture.fail_requests(2, NodeErrorKind::Connect);
        (0..2).for_each(|node| fixture.deliver(node));
    }
    assert_eq!(fixture.drain_events(), [(slot, ClientEventKind::Granted)]);

    fixture.report_up(2);
    fixture.settle();
    assert_eq!(fixture.count_tickets(), 0);
}

#[test]
fn the_releases_of_used_tickets_do_not_pile_up_while_a_node_is_down() {
    let mut fixture = Fixture::new(3);
    fixture.report_down(2);
    let deliver = |fixture: &mut Fixture| {
        (0..2).for_each(|node| fixture.deliver(node));
        fixture.fail_requests(2, NodeErrorKind::Connect);
        fixture.drain_events()
    };

    for _ in 0..1500 {
        (0..2).for_each(|node| fixture.nodes[node].set_forever("k", ticket().id));
        let slot = fixture.acquire(receiver());
        assert_eq!(deliver(&mut fixture), [(slot, ClientEventKind::Granted)]);
        fixture.step(EngineInput::Release { slot });
        deliver(&mut fixture);
    }

    fixture.advance(ms(6000));
    assert_eq!(fixture.engine.resource_counts(), (1024, 0));

    fixture.report_up(2);
    fixture.settle();
    assert_eq!((fixture.engine.resource_counts(), fixture.engine.context.pending.ticket_release_count()), ((0, 0), 0));
}

#[test]
fn a_receiver_does_not_take_its_own_earlier_round_for_the_loss_of_the_ticket() {
    let mut fixture = Fixture::new(3);
    fixture.put_in_transit();
    let slot = fixture.acquire(receiver());
    (0..3).for_each(|node| fixture.drop_replies(node));

    fixture.advance(fixture.engine.context.config().round_timeout(receiver().ttl));
    (0..3).for_each(|node| fixture.fail_requests(node, NodeErrorKind::Oom));
    assert_eq!(fixture.run_until_event(slot, ms(2000)), ClientEventKind::Granted);
}
