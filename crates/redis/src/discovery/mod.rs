//! Finds the server that is currently the primary.

pub(crate) mod cluster;
pub(crate) mod sentinel;
