//! The layers between a host name and an authenticated Redis connection: [`dns`], [`tcp`], [`tls`], [`metered`] and
//! [`login`].
//!
//! They know nothing about locks, and serve the connections to a node's primary, to Sentinels and to the other servers
//! of a cluster alike.

pub(crate) mod dns;
pub(crate) mod login;
pub(crate) mod metered;
pub(crate) mod tcp;
pub(crate) mod tls;
