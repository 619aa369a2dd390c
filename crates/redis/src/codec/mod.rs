//! Encodes requests as Redis commands, and decodes their replies.

pub(crate) mod args;
pub(crate) mod coalesce;
pub(crate) mod command;
pub(crate) mod decode;
pub(crate) mod fencing;
pub(crate) mod membership;
pub(crate) mod pubsub;
pub(crate) mod script;
