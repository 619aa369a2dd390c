//! The properties that every history must have.

pub(crate) mod fairness;
pub(crate) mod liveness;
pub(crate) mod safety;
pub(crate) mod time_slice;
