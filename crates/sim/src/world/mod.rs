//! The simulated servers, network and processes.

pub(crate) mod call;
pub(crate) mod connections;
pub(crate) mod execute;
pub(crate) mod heal;
pub(crate) mod inject;
pub(crate) mod link;
pub(crate) mod network;
pub(crate) mod process;
pub(crate) mod server;
pub(crate) mod workload;
