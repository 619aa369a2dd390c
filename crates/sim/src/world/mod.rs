//! Everything around the engine that a real deployment would provide: the application, the processes, the network and
//! the Redis servers.
//!
//! Four modules hold the state:
//!
//! - [`call`]: the application's calls, and the locks that they hold.
//! - [`process`]: a client process, with the real engine inside it.
//! - [`link`]: the connection from one process to one node.
//! - [`server`]: a Redis server.
//!
//! The other modules handle the [events](crate::event::SimEvent). An event usually concerns several parts of the world,
//! so its handler is a method of [`Simulation`](crate::simulation::Simulation).
//!
//! - [`workload`] plays the application, which acquires, extends, cancels and releases. [`transfer`] passes its locks
//!   on with tickets.
//! - [`network`] drives the engines, carries their requests and replies, and detects timeouts.
//! - [`connections`] opens and closes connections.
//! - [`execute`] runs requests on the servers, and delivers their notifications.
//! - [`inject`] starts and ends the faults of the plan, and [`heal`] ends all of them for the final phase.
//!
//! Scheduling an event draws a random number, so reordering two statements in a handler can change every history.

pub(crate) mod call;
pub(crate) mod connections;
pub(crate) mod execute;
pub(crate) mod heal;
pub(crate) mod inject;
pub(crate) mod link;
pub(crate) mod network;
pub(crate) mod process;
pub(crate) mod server;
pub(crate) mod transfer;
pub(crate) mod workload;
