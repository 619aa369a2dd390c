//! A node that answers, and refuses all locks.

use super::fixture::{Fixture, call, config, ms};
use crate::{
    ClientEventKind, Event, MembershipReply, NodeChange, NodeError, NodeErrorKind, NodeState, Reply, ReplyEnvelope,
    RequestId, RequestKind,
};

impl Fixture {
    fn change(&mut self) -> Option<(usize, NodeState)> {
        self.core.next_change(0).map(|NodeChange { node, state, .. }| (node, state))
    }

    /// A script whose client has heard that all nodes are up.
    fn heard() -> Self {
        let mut script = Self::with(config(3));
        while script.change().is_some() {}
        script
    }

    /// One lock, which node 2 refuses with this fault. It answers after the grant.
    fn refused_by_one(&mut self, code: NodeErrorKind) {
        let slot = self.acquire(call("k", ms(5000)));
        self.deliver(0);
        self.deliver(1);
        assert_eq!(self.drain(), [(slot, ClientEventKind::Granted)]);
        self.fail(2, code);
        self.step(Event::Release { slot });
    }
}

#[test]
fn a_node_refuses_from_its_first_refusal_to_its_next_vote() {
    let mut script = Fixture::heard();
    script.refused_by_one(NodeErrorKind::Oom);
    assert_eq!(script.change(), Some((2, NodeState::Refusing)));
    script.settle();
    script.drain();
    assert_eq!(script.change(), None, "the release is no vote");
    let (state, fault) = script.core.node_state(script.now, 2);
    assert_eq!((state, fault.map(|fault| fault.kind)), (NodeState::Refusing, Some(NodeErrorKind::Oom)));
    let slot = script.acquire(call("l", ms(5000)));
    script.settle();
    assert_eq!(script.drain(), [(slot, ClientEventKind::Granted)]);
    assert_eq!(script.change(), Some((2, NodeState::Up)));
}

#[test]
fn a_vote_counts_that_comes_after_the_release() {
    let mut script = Fixture::heard();
    script.refused_by_one(NodeErrorKind::Oom);
    assert_eq!(script.change(), Some((2, NodeState::Refusing)));
    script.settle();
    script.drain();
    let slot = script.acquire(call("l", ms(5000)));
    script.deliver(0);
    script.deliver(1);
    assert_eq!(script.drain(), [(slot, ClientEventKind::Granted)]);
    script.step(Event::Release { slot });
    script.deliver(2);
    assert_eq!(script.change(), Some((2, NodeState::Up)));
}

#[test]
fn only_a_refusal_of_all_locks_changes_the_state() {
    for code in [NodeErrorKind::KeyDenied, NodeErrorKind::Timeout, NodeErrorKind::Connect] {
        let mut script = Fixture::heard();
        script.refused_by_one(code);
        assert_eq!(script.change(), None, "{code:?}");
    }
}

/// So a process without calls hears of it, too.
#[test]
fn the_answer_to_the_list_of_nodes_counts_as_a_vote() {
    let mut script = Fixture::heard();
    let mut answer = |reply: Reply| {
        let request_id = RequestId { slot: u32::MAX, generation: 0, kind: RequestKind::SyncMembership };
        script.step(Event::Reply { node: 1, envelope: ReplyEnvelope { request_id, reply } });
        script.change()
    };
    let refused = |code| Reply::from_error(NodeError::new(code, "no"));
    assert_eq!(answer(refused(NodeErrorKind::NoPerm)), None, "the right to the record is not needed for locks");
    assert_eq!(answer(refused(NodeErrorKind::ReadOnly)), Some((1, NodeState::Refusing)));
    assert_eq!(answer(refused(NodeErrorKind::ReadOnly)), None);
    assert_eq!(answer(Reply::Membership(MembershipReply::default())), Some((1, NodeState::Up)));
}

#[test]
fn a_server_that_takes_the_list_of_nodes_may_still_deny_locks() {
    let mut script = Fixture::heard();
    script.refused_by_one(NodeErrorKind::NoPerm);
    let change = script.change();
    let Some((node, NodeState::Refusing)) = change else { panic!("{change:?}") };
    let request_id = RequestId { slot: u32::MAX, generation: 0, kind: RequestKind::SyncMembership };
    let answer = ReplyEnvelope { request_id, reply: Reply::Membership(MembershipReply::default()) };
    script.step(Event::Reply { node, envelope: answer });
    assert_eq!(script.change(), None);
}
