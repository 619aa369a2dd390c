//! What the engine knows about each node, and whether the node may vote.
//!
//! A *node* is an entry in the configuration, and is identified by its index there. A *server* is the Redis process
//! that is currently found at the node's address. The distinction matters because a server can restart or be replaced,
//! and so forget locks, while the node stays the same.
//!
//! The runtime reports each connection's [`status`], which includes the server's [`identity`]. From these reports, the
//! [`table`] works out each node's [`role`], using the [`trust`] in each server, and which
//! [`round_rule`] applies. [`write_health`] tracks whether a node that votes also accepts writes, [`outage`] measures
//! for how long too few have voted, and a [`mask`] is a set of nodes.

pub(crate) mod identity;
mod last_report;
pub(crate) mod mask;
pub(crate) mod outage;
pub(crate) mod role;
pub(crate) mod round_rule;
pub(crate) mod status;
pub(crate) mod table;
pub(crate) mod trust;
pub(crate) mod write_health;
