//! Tests of the engine, with scripted nodes and a clock that the test moves.

mod accept;
mod acquire;
mod backoff;
mod connections;
mod extend;
mod failover;
mod fencing;
mod first_connect;
pub(crate) mod fixture;
mod handover;
mod idle;
mod keep;
mod local_queue;
mod node;
mod outdated;
mod probation;
mod refusing;
mod release;
mod remote_queue;
mod renewal;
mod repair;
mod restart;
mod safety;
mod semaphore;
mod votes;
mod yielding;
