//! How the condition of a node enters the engine, as a [`NodeStatus`], and how it leaves, as a [`NodeChange`].

use crate::error::NodeError;
use crate::nodes::identity::ServerIdentity;

/// The state of the connection to a node.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum NodeStatus {
    /// The first connection is being made, or an immediate reconnect after a connection has ended. Calls wait for the
    /// next status, which is `Up` or `Down`.
    Connecting,
    /// A new connection to this server has completed its handshake.
    Up(ServerIdentity),
    /// The same connection has caught up after a timeout.
    Recovered,
    /// The node cannot be connected, or has stopped replying.
    Down(NodeError),
}

/// The state of a node as clients see it. It combines the connection's [`NodeStatus`] with whether the node grants
/// locks.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum NodeState {
    /// The first connection is still being made, or a newly reached server is briefly kept from voting, while holders
    /// reclaim their locks or its probation is reviewed.
    Connecting,
    /// The node votes.
    Up,
    /// The node answers every acquire with an error, for example because it is out of memory. It still gets requests,
    /// and is probed until it accepts writes again.
    Refusing,
    /// The node is reachable but grants no new locks, because of a restart, a pending failover or a version barrier.
    Quarantined,
    /// The node is unreachable or unusable, for example because it is the same server as another node.
    Down,
}

/// The event that tells clients of a node's new state.
#[derive(Clone, Debug, Hash)]
pub struct NodeChange {
    pub node: usize,
    /// The new state, as [`Engine::node_state`](crate::Engine::node_state) returns it.
    pub state: NodeState,
    /// Why the node grants no locks, or `None` if it votes.
    pub error: Option<NodeError>,
}

/// The setting that decides for how long young servers keep a call from its lock.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum WaitCause {
    /// The call's own TTL, so a call with a shorter one gets its lock sooner.
    Ttl,
    /// `maxTtl`, because a quarantine has to end first.
    MaxTtl,
}
