use core::time::Duration;

use super::NodeTable;
use crate::error::{NodeError, NodeErrorKind};
use crate::nodes::identity::ServerIdentity;
use crate::nodes::role::ConnectWait;
use crate::nodes::status::{NodeChange, NodeState, NodeStatus};
use crate::prelude::*;
use crate::tests::fixture::config;
use crate::time::Instant;

fn up(run_id: &str) -> NodeStatus {
    NodeStatus::Up(ServerIdentity {
        run_id: Some(run_id.into()),
        uptime: Some(Duration::ZERO),
        ..ServerIdentity::default()
    })
}

const NOW: Instant = Instant::from_nanos(1);

fn update(nodes: &mut NodeTable, node: usize, status: NodeStatus) -> Vec<NodeChange> {
    nodes.update(&config(3), NOW, node, status);
    nodes.refresh_all(&config(3), NOW)
}

fn error_kinds(nodes: &NodeTable) -> Vec<Option<NodeErrorKind>> {
    (0..nodes.len()).map(|node| nodes.error(node).map(|error| error.kind)).collect()
}

#[test]
fn the_second_address_of_one_server_is_the_duplicate_whichever_connects_first() {
    let mut nodes = NodeTable::new(3, 2);
    update(&mut nodes, 1, up("a"));
    update(&mut nodes, 2, up("b"));
    assert_eq!(error_kinds(&nodes), [Some(NodeErrorKind::Connect), None, None]);

    let changes: Vec<_> = update(&mut nodes, 0, up("a")).iter().map(|change| change.node).collect();
    assert_eq!(changes, [0, 1]);
    assert_eq!(error_kinds(&nodes), [None, Some(NodeErrorKind::Duplicate), None]);
}

#[test]
fn a_duplicate_votes_only_once_the_first_address_has_another_server() {
    let mut nodes = NodeTable::new(2, 2);
    update(&mut nodes, 0, up("a"));
    update(&mut nodes, 1, up("a"));
    update(&mut nodes, 0, NodeStatus::Down(NodeError::new(NodeErrorKind::Connect, "refused")));
    assert_eq!(error_kinds(&nodes), [Some(NodeErrorKind::Connect), Some(NodeErrorKind::Duplicate)]);

    update(&mut nodes, 0, up("c"));
    assert_eq!(error_kinds(&nodes), [None, None]);
}

#[test]
fn a_restarted_server_does_not_count_under_its_second_address_until_its_old_keys_have_expired() {
    let mut nodes = NodeTable::new(3, 2);
    (0..2).for_each(|node| drop(update(&mut nodes, node, up("a"))));
    update(&mut nodes, 0, NodeStatus::Connecting);
    update(&mut nodes, 1, up("b"));
    assert_eq!(error_kinds(&nodes)[1], Some(NodeErrorKind::Quarantined));

    let end = nodes.next_quarantine_end().unwrap();
    assert!(end >= NOW + config(3).max_key_lifetime(config(3).max_ttl));
    assert_eq!([NOW, end].map(|now| nodes.may_extend(&config(3), 1, now)), [false, true]);

    update(&mut nodes, 0, up("b"));
    assert_eq!(error_kinds(&nodes)[..2], [None, Some(NodeErrorKind::Duplicate)]);
}

#[test]
fn a_server_that_was_promoted_between_two_handshakes_is_still_a_duplicate() {
    let mut nodes = NodeTable::new(2, 2);
    update(&mut nodes, 0, up("a"));
    let promoted =
        ServerIdentity { run_id: Some("a".into()), promoted_replid: Some("p".into()), ..ServerIdentity::default() };
    update(&mut nodes, 1, NodeStatus::Up(promoted));
    assert_eq!(error_kinds(&nodes), [None, Some(NodeErrorKind::Duplicate)]);
}

#[test]
fn a_node_that_is_down_for_another_error_of_the_network_is_not_reported_again() {
    let mut nodes = NodeTable::new(1, 1);
    let down = |text: &str| NodeStatus::Down(NodeError::new(NodeErrorKind::Connect, text));
    assert_eq!(update(&mut nodes, 0, down("refused")).len(), 1);
    assert_eq!(update(&mut nodes, 0, down("refused again")).len(), 0);
    assert_eq!(&*nodes.error(0).unwrap().message, "refused again");
    assert_eq!(update(&mut nodes, 0, NodeStatus::Connecting).len(), 0);
    assert_eq!(nodes.state(0, NOW).0, NodeState::Down, "a reconnecting node stays down for clients");
    assert_eq!(update(&mut nodes, 0, up("a")).len(), 1);
    assert_eq!(update(&mut nodes, 0, up("a")).len(), 0);
}

#[test]
fn the_wait_for_connections_ends_with_the_last_node_or_soon_after_a_quorum() {
    let mut nodes = NodeTable::new(3, 2);
    let down = || NodeStatus::Down(NodeError::new(NodeErrorKind::Connect, "refused"));
    update(&mut nodes, 0, up("a"));
    assert_eq!(nodes.connect_wait(), ConnectWait::FirstQuorum);

    update(&mut nodes, 1, up("b"));
    assert_eq!(nodes.connect_wait(), ConnectWait::LastNodes);

    update(&mut nodes, 1, down());
    assert_eq!(nodes.connect_wait(), ConnectWait::FirstQuorum);

    update(&mut nodes, 2, down());
    assert_eq!(nodes.connect_wait(), ConnectWait::Over);
}
