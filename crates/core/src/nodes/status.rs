//! How the condition of a node enters the engine, as a [`NodeStatus`], and how it leaves, as a [`NodeChange`].

use crate::error::NodeError;
use crate::nodes::identity::ServerIdentity;

/// The state of the connection to a node.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum NodeStatus {
    /// This process connects for the first time, or at once again after the connection has ended. Calls wait for the next status, which is
    /// `Up` or `Down`.
    Connecting,
    Up(ServerIdentity),
    /// The same server answers again after a silence.
    Recovered,
    Down(NodeError),
}

/// A change of one node's state.
#[derive(Clone, Debug, Hash)]
pub struct NodeChange {
    pub node: usize,
    /// The new state, as [`Engine::node_state`](crate::Engine::node_state) has it.
    pub state: &'static str,
    /// `None` if the node votes again.
    pub fault: Option<NodeError>,
}
