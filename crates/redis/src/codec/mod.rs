//! Encodes the engine's requests as Redis commands, and decodes the server's values into replies, without any I/O.
//!
//! A connection passes each batch of requests through these steps:
//!
//! 1. [`coalesce::encode_batch`] splits the batch into *groups*, which are runs of requests that one script can serve
//!    together, and builds a pipeline with their commands. It notes how many commands each group has got.
//! 2. Once the server has replied, [`decode::decode_group`] turns the values of each group into one reply per request,
//!    or asks for the group to be resent.
//!
//! A *value* is what the server sends back for one command, and a *reply* is what the engine gets for one request. The
//! decoders accept only the values that a command can produce. Anything else becomes an error, and never a vote.
//!
//! The other modules know the individual commands: [`command`] those for locks and queues, [`fencing`] those that carry
//! fencing tokens, [`membership`] the membership records, and [`pubsub`] the notifications. [`script`] embeds the Lua
//! scripts, and [`args`] writes composite arguments.

pub(crate) mod args;
pub(crate) mod coalesce;
pub(crate) mod command;
pub(crate) mod decode;
pub(crate) mod fencing;
pub(crate) mod membership;
pub(crate) mod pubsub;
pub(crate) mod script;
