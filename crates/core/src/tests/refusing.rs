//! Nodes that are reachable but reject all writes, for example because they are out of memory or read-only.

use super::fixture::{Fixture, config, ms, params};
use crate::{
    ClientEventKind, EngineInput, MembershipReply, NodeChange, NodeError, NodeErrorKind, NodeState, Reply,
    ReplyEnvelope, RequestId, RequestKind,
};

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
}

#[test]
fn a_node_is_refusing_from_its_first_rejected_write_until_its_next_vote() {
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

/// This lets a process that makes no calls notice the change as well.
#[test]
fn the_reply_to_a_membership_sync_updates_the_node_state_like_a_vote() {
    let mut fixture = Fixture::without_pending_changes();
    let mut reply_to_sync = |reply: Reply| {
        let request_id = RequestId { slot: u32::MAX, generation: 0, kind: RequestKind::SyncMembership };
        fixture.step(EngineInput::Reply { node: 1, envelope: ReplyEnvelope { request_id, reply } });
        fixture.next_node_change()
    };
    let error_reply = |kind| Reply::from_error(NodeError::new(kind, "no"));

    assert_eq!(
        reply_to_sync(error_reply(NodeErrorKind::NoPerm)),
        None,
        "locks do not need access to the membership records"
    );
    assert_eq!(reply_to_sync(error_reply(NodeErrorKind::ReadOnly)), Some((1, NodeState::Refusing)));
    assert_eq!(reply_to_sync(error_reply(NodeErrorKind::ReadOnly)), None);
    assert_eq!(reply_to_sync(Reply::Membership(MembershipReply::default())), Some((1, NodeState::Up)));
}

#[test]
fn a_successful_membership_sync_does_not_clear_an_acl_error_for_locks() {
    let mut fixture = Fixture::without_pending_changes();
    fixture.lock_with_error_on_last_node(NodeErrorKind::NoPerm);
    let change = fixture.next_node_change();
    let Some((node, NodeState::Refusing)) = change else { panic!("{change:?}") };
    let request_id = RequestId { slot: u32::MAX, generation: 0, kind: RequestKind::SyncMembership };
    let envelope = ReplyEnvelope { request_id, reply: Reply::Membership(MembershipReply::default()) };
    fixture.step(EngineInput::Reply { node, envelope });
    assert_eq!(fixture.next_node_change(), None);
}
