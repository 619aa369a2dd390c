//! Opens an authenticated connection to an address.

pub(crate) mod dns;
pub(crate) mod session;
pub(crate) mod tcp;
pub(crate) mod tls;
