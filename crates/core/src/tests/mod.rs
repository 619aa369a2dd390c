//! Unit tests of the engine as a whole, with one file per feature.
//!
//! The engine does no I/O, so each test decides when a request reaches a node, when its reply returns and when time
//! passes. Start with [`fixture`], which provides these controls.

mod accept;
mod acquire;
mod backfill;
mod backoff;
mod blocked;
mod changing_nodes;
mod connections;
mod cost_of_waiting;
mod extend;
mod failover;
mod fencing;
mod first_connect;
pub(crate) mod fixture;
mod handover;
mod hold_for_ttl;
mod idle;
mod inheritance;
mod let_expire;
mod local_queue;
mod node;
mod outdated;
mod overtime;
mod probation;
mod processes;
mod queue_faults;
mod refusing;
mod release;
mod remote_queue;
mod renewal;
mod repair;
mod restart;
mod safety;
mod semaphore;
mod shared_keys;
mod slow;
mod transfer;
mod votes;
mod yielding;
