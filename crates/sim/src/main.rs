//! The simulator. It runs the lock's core in several processes, with servers in memory. A seed draws the network, the
//! clocks and the faults. A history uses no real clock, thread or socket, so the same seed always gives the same
//! history.

#![forbid(unsafe_code)]

mod admin_client;
mod clock;
mod differential;
mod event;
mod invariants;
mod plan;
#[cfg(test)]
mod regressions;
mod rng;
mod run;
mod scenarios;
mod shrink;
mod simulation;
mod trace;
mod world;

use std::process::ExitCode;

/// `run::main` knows the arguments.
fn main() -> ExitCode {
    let words: Vec<String> = std::env::args().skip(1).collect();
    run::main(&words)
}
