//! The simulator. It runs the lock's core in several processes, with servers in memory. A seed draws the network, the
//! clocks and the faults. A history uses no real clock, thread or socket, so the same seed always gives the same
//! history.

#![forbid(unsafe_code)]

mod admin_client;
mod allowed;
mod app;
mod call;
mod check;
mod clock;
mod connecting;
mod differ;
mod draw;
mod draw_faults;
mod heal;
mod history;
mod inject;
mod link;
mod lists;
mod network;
mod next;
mod plan;
mod process;
mod progress;
mod queue;
#[cfg(test)]
mod regressions;
mod rng;
mod run;
mod serving;
mod shrink;
mod site;
mod stage;
mod stage_one_server;
mod stage_overload;
mod stage_restarts;
mod stage_turns;
mod trace;
mod turns;

use std::process::ExitCode;

/// `run::main` knows the arguments.
fn main() -> ExitCode {
    let words: Vec<String> = std::env::args().skip(1).collect();
    run::main(&words)
}
