//! The command line: runs one seed, or searches a range of seeds on several threads.
//!
//! `scripts/sim.mjs` and the tests in `__test__/cargo` read the output, so its format must stay stable.

use std::process::ExitCode;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Mutex, PoisonError};
use std::time::Instant;

use crate::coverage::Coverage;
use crate::plan::generate::generate_plan;
use crate::shrink::shrink;
use crate::simulation::{Stats, Violation, run_seed, run_with_trace};

/// One seed in this many runs twice, to check that the simulation is deterministic.
const DETERMINISM_CHECK_INTERVAL: u64 = 100;

pub(crate) fn main(args: &[String]) -> ExitCode {
    let args: Vec<&str> = args.iter().map(String::as_str).collect();
    let parse = |arg: &str| arg.parse::<u64>().unwrap_or(0);

    match args.as_slice() {
        ["seeds", first, count, threads] => run_seeds(parse(first), parse(count), parse(threads).max(1)),
        ["seed", seed] => replay_seed(parse(seed)),
        ["find", first, count, threads] => find_violation(parse(first), parse(count), parse(threads).max(1)),
        ["differ", socket, clock, count, first] => crate::differential::main([socket, clock, count, first]),
        _ => {
            eprintln!("usage: seeds <first> <count> <threads>, seed <seed>, find <first> <count> <threads>");
            ExitCode::from(2)
        }
    }
}

/// Runs a range of seeds and prints their statistics. If a seed fails, replays it.
fn run_seeds(first: u64, count: u64, threads: u64) -> ExitCode {
    #[expect(clippy::disallowed_methods, reason = "the real time is only printed, and affects no history")]
    let start = Instant::now();
    let Summary { stats, coverage, histories, hash, failure } = search(first, count, threads);
    let seconds = start.elapsed().as_secs_f64();

    println!("{histories} histories in {seconds:.1} s, {:.0}/s; all traces {hash:016x}", histories as f64 / seconds);
    println!(
        "{} events, {} faults, {} calls, {} grants, {} requests",
        stats.events, stats.faults, stats.calls, stats.grants, stats.requests
    );
    println!("{} wide rounds and {} full restarts were won", stats.wide_grants, stats.full_restart_grants);
    println!("{} locks were transferred and {} tickets redeemed", stats.transfers, stats.redemptions);

    match failure {
        None if coverage.report(histories) => ExitCode::SUCCESS,
        None => ExitCode::FAILURE,
        Some((seed, violation)) => {
            // The replay does not decide the result, because a history that is not deterministic may pass this time.
            println!("the search has failed at seed {seed}: {}: {}", violation.invariant, violation.message);
            replay_seed(seed);
            ExitCode::FAILURE
        }
    }
}

/// Runs one seed. If it violates an invariant, prints the shrunk plan and its trace.
fn replay_seed(seed: u64) -> ExitCode {
    let plan = generate_plan(seed);
    let outcome = run_with_trace(plan.clone());
    let Some(violation) = outcome.violation else {
        println!("seed {seed}: every promise was kept; trace {:016x}", outcome.hash);
        return ExitCode::SUCCESS;
    };

    let (plan, outcome) = shrink(&plan, violation.invariant);

    // The report names the commit, because a change to the core or the simulator may give the seed another history.
    let commit = std::env::var("QUORLOCK_COMMIT").map(|commit| format!(" at {commit}")).unwrap_or_default();
    println!("seed {seed}{commit}: {}: {}", violation.invariant, violation.message);
    println!("\nthe smallest plan that fails:\n{plan:#?}\n\nits history:");
    for line in &outcome.lines {
        println!("{line}");
    }
    println!("trace {:016x}", outcome.hash);
    ExitCode::FAILURE
}

/// Runs seeds until one fails, and prints the violated invariant and the seed. This serves mutation testing, where a
/// violation is the expected result.
fn find_violation(first: u64, count: u64, threads: u64) -> ExitCode {
    match search(first, count, threads).failure {
        Some((seed, violation)) => println!("{}\t{seed}", violation.invariant),
        None => println!("survived\t{count}"),
    }
    ExitCode::SUCCESS
}

/// Runs `count` seeds in parallel, and stops early if one of them fails.
fn search(first: u64, count: u64, threads: u64) -> Summary {
    let next_seed = AtomicU64::new(first);
    let has_failed = AtomicBool::new(false);
    let total = Mutex::new(Summary::default());

    std::thread::scope(|scope| {
        for _ in 0..threads {
            scope.spawn(|| {
                let mut summary = Summary::default();
                while !has_failed.load(Ordering::Relaxed) {
                    let seed = next_seed.fetch_add(1, Ordering::Relaxed);
                    if seed >= first + count {
                        break;
                    }

                    summary.run_seed(seed);
                    if summary.failure.is_some() {
                        has_failed.store(true, Ordering::Relaxed);
                    }
                }

                total.lock().unwrap_or_else(PoisonError::into_inner).merge(summary);
            });
        }
    });

    total.into_inner().unwrap_or_else(PoisonError::into_inner)
}

/// The combined results of many histories.
#[derive(Default)]
struct Summary {
    stats: Stats,
    coverage: Coverage,
    histories: u64,
    /// The XOR of all trace hashes, which does not depend on the order in which the seeds ran.
    hash: u64,
    /// The lowest seed that failed, and its violation.
    failure: Option<(u64, Violation)>,
}

impl Summary {
    /// Runs one seed, and adds its results.
    fn run_seed(&mut self, seed: u64) {
        let outcome = run_seed(seed);

        let checks_determinism = seed.is_multiple_of(DETERMINISM_CHECK_INTERVAL) || outcome.violation.is_some();
        if checks_determinism && run_seed(seed).hash != outcome.hash {
            let message = "the same seed has produced two different histories".to_owned();
            self.failure.get_or_insert((seed, Violation { invariant: "determinism", message }));
        }

        self.stats.add(&outcome.stats);
        self.coverage.add(&Coverage::of_history(&outcome.stats));
        self.histories += 1;
        self.hash ^= outcome.hash.rotate_left((seed % 64) as u32);
        if let Some(violation) = outcome.violation {
            self.failure.get_or_insert((seed, violation));
        }
    }

    fn merge(&mut self, other: Self) {
        self.stats.add(&other.stats);
        self.coverage.add(&other.coverage);
        self.histories += other.histories;
        self.hash ^= other.hash;
        self.failure = [self.failure.take(), other.failure].into_iter().flatten().min_by_key(|(seed, _)| *seed);
    }
}
