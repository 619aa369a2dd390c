//! A deterministic simulator for the lock protocol.
//!
//! # Deterministic simulation
//!
//! The bugs of a distributed lock hide in rare orderings: a server restarts just after it has voted, or a process is
//! paused just before its lease ends. Tests with real servers seldom hit these orderings, and cannot repeat them. This
//! crate therefore uses deterministic simulation testing, as FoundationDB and TigerBeetle do. It runs the real engine
//! of `quorlock-core`, which does no I/O of its own, and simulates everything around it: the servers, the network, the
//! clocks, the JavaScript thread and the application.
//!
//! One number, the *seed*, determines a *plan*: the configuration, the calls and the faults. A discrete-event loop then
//! executes the plan on one thread and in virtual time, and checks the invariants after each event. The resulting
//! sequence of events is a *history*. Because virtual time jumps from one event to the next, waiting costs nothing, and
//! because all randomness comes from the seed, a failing history can be replayed and shrunk.
//!
//! To keep histories reproducible, the simulation must never read a real clock or iterate over a `HashMap`. A seed also
//! depends on the order and the number of random draws, so it identifies a history only at one commit.
//!
//! # Layout
//!
//! - [`run`] is the command line. It searches through seeds, and [`shrink`] minimizes a plan that fails.
//!   [`strictness`] decides which violations fail a search.
//! - [`plan`] describes a plan and generates one from a seed. [`scenarios`] replaces some of the random plans with
//!   directed ones, and `regressions` holds fixed plans as unit tests.
//! - [`simulation`] is the event loop, [`event`] lists its events, and [`trace`] records them.
//! - [`world`] simulates the processes, servers and network, and injects the faults.
//! - [`invariants`] checks the guarantees. [`rules`] gives each invariant a kind and a description.
//! - [`coverage`] checks that enough histories reach each part of the protocol.
//! - [`clock`] and [`rng`] provide virtual time and seeded randomness.
//! - [`differential`] is a separate test, which compares the in-memory server with a real Redis server. It inspects the
//!   real server through [`admin_client`].
//!
//! Run the simulator with `npm run sim`, whose options are listed in `scripts/sim.mjs`.

#![forbid(unsafe_code)]

mod admin_client;
mod clock;
mod coverage;
mod differential;
mod event;
mod invariants;
mod plan;
#[cfg(test)]
mod regressions;
mod rng;
mod rules;
mod run;
mod scenarios;
mod shrink;
mod simulation;
mod strictness;
mod trace;
mod world;

use std::process::ExitCode;

fn main() -> ExitCode {
    let args: Vec<String> = std::env::args().skip(1).collect();
    run::main(&args)
}
