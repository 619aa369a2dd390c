//! What the engine knows about each node.

pub(crate) mod identity;
pub(crate) mod mask;
pub(crate) mod quarantine;
pub(crate) mod status;
pub(crate) mod table;
