//! The command line: runs one seed, or searches a range of seeds on several threads.
//!
//! `scripts/sim.mjs` and the tests in `__test__/cargo` read the output, so its format must stay stable.

use std::process::ExitCode;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, PoisonError};
use std::time::Instant;

use crate::coverage::Coverage;
use crate::plan::generate::generate_plan;
use crate::shrink::shrink;
use crate::simulation::{Outcome, Stats, Violation, run_seed, run_with_trace};
use crate::strictness::{Strictness, max_tolerated_histories};

/// One seed in this many runs twice, to check that the simulation is deterministic.
const DETERMINISM_CHECK_INTERVAL: u64 = 100;

pub(crate) fn main(args: &[String]) -> ExitCode {
    let args: Vec<&str> = args.iter().map(String::as_str).collect();
    let parse = |arg: &str| arg.parse::<u64>().unwrap_or(0);

    match args.as_slice() {
        ["seeds", first, count, threads] => {
            run_seeds(parse(first), parse(count), parse(threads).max(1), Strictness::Strict)
        }
        ["tolerant-seeds", first, count, threads] => {
            run_seeds(parse(first), parse(count), parse(threads).max(1), Strictness::Tolerant)
        }
        ["seed", seed] => replay_seed(parse(seed), Strictness::Strict),
        ["find", first, count, threads] => find_violation(parse(first), parse(count), parse(threads).max(1)),
        ["differ", socket, clock, count, first] => crate::differential::main([socket, clock, count, first]),
        _ => {
            eprintln!("usage: seed <seed>, or one of seeds, tolerant-seeds and find with <first> <count> <threads>");
            ExitCode::from(2)
        }
    }
}

/// Runs a range of seeds and prints their statistics. If a seed fails, replays it.
fn run_seeds(first: u64, count: u64, threads: u64, strictness: Strictness) -> ExitCode {
    #[expect(clippy::disallowed_methods, reason = "the real time is only printed, and affects no history")]
    let start = Instant::now();
    let summary = search(first, count, threads, |seed| run_seed(seed, strictness));
    let seconds = start.elapsed().as_secs_f64();

    let Summary { stats, coverage, histories, hash, tolerated_histories, failure } = &summary;
    println!("{histories} histories in {seconds:.1} s, {:.0}/s; all traces {hash:016x}", *histories as f64 / seconds);
    println!(
        "{} events, {} faults, {} calls, {} grants, {} requests",
        stats.events, stats.faults, stats.calls, stats.grants, stats.requests
    );
    println!("{} wide rounds and {} full restarts were won", stats.wide_grants, stats.full_restart_grants);
    println!("{} locks were transferred and {} tickets redeemed", stats.transfers, stats.redemptions);
    if strictness == Strictness::Tolerant {
        let limit = max_tolerated_histories(count);
        println!("listed seeds: {tolerated_histories} (the limit is {limit})");
    }

    if let Some((seed, violation)) = failure {
        // The replay does not decide the result, because a history that is not deterministic may pass this time.
        println!("the search has failed at seed {seed}: {}: {}", violation.invariant, violation.message);
        replay_seed(*seed, strictness);
    }

    if !summary.has_failed(count) && coverage.report(*histories) { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

/// Runs one seed. If it violates an invariant, prints the shrunk plan and its trace.
fn replay_seed(seed: u64, strictness: Strictness) -> ExitCode {
    let plan = generate_plan(seed);
    let outcome = run_with_trace(plan.clone(), strictness);
    let Some(violation) = outcome.violation else {
        println!("seed {seed}: every promise was kept; trace {:016x}", outcome.hash);
        return ExitCode::SUCCESS;
    };

    let (plan, outcome) = shrink(&plan, violation.invariant, strictness);

    print_violation(seed, &violation);
    println!("\nthe smallest plan that fails:\n{plan:#?}\n\nits history:");
    for line in &outcome.lines {
        println!("{line}");
    }
    println!("trace {:016x}", outcome.hash);
    ExitCode::FAILURE
}

/// Also names the commit, because a change to the core or the simulator may give the seed another history.
fn print_violation(seed: u64, violation: &Violation) {
    let commit = std::env::var("QUORLOCK_COMMIT").map(|commit| format!(" at {commit}")).unwrap_or_default();
    println!("seed {seed}{commit}: {}: {}", violation.invariant, violation.message);
}

/// Runs seeds until one fails, and prints the violated invariant and the seed. This serves mutation testing, where a
/// violation is the expected result.
fn find_violation(first: u64, count: u64, threads: u64) -> ExitCode {
    match search(first, count, threads, |seed| run_seed(seed, Strictness::Strict)).failure {
        Some((seed, violation)) => println!("{}\t{seed}", violation.invariant),
        None => println!("survived\t{count}"),
    }
    ExitCode::SUCCESS
}

/// Runs `count` seeds in parallel, and stops early once the search has failed.
fn search(first: u64, count: u64, threads: u64, run_history: impl Fn(u64) -> Outcome + Sync) -> Summary {
    let next_seed = AtomicU64::new(first);
    let total = Mutex::new(Summary::default());
    let lock_total = || total.lock().unwrap_or_else(PoisonError::into_inner);

    std::thread::scope(|scope| {
        for _ in 0..threads {
            scope.spawn(|| {
                while !lock_total().has_failed(count) {
                    let seed = next_seed.fetch_add(1, Ordering::Relaxed);
                    if seed >= first + count {
                        break;
                    }

                    let outcome = run_and_check_determinism(seed, &run_history);
                    lock_total().add(seed, outcome);
                }
            });
        }
    });

    total.into_inner().unwrap_or_else(PoisonError::into_inner)
}

/// Runs one seed. Some seeds, and all that violate an invariant, must give the same history a second time.
fn run_and_check_determinism(seed: u64, run_history: impl Fn(u64) -> Outcome) -> Outcome {
    let mut outcome = run_history(seed);

    let has_violation = outcome.violation.is_some() || outcome.tolerated_violation.is_some();
    let checks_determinism = has_violation || seed.is_multiple_of(DETERMINISM_CHECK_INTERVAL);
    if checks_determinism && run_history(seed).hash != outcome.hash {
        let message = "the same seed has produced two different histories".to_owned();
        outcome.violation = Some(Violation { invariant: "determinism", message });
    }
    outcome
}

/// The combined results of many histories.
#[derive(Default)]
struct Summary {
    stats: Stats,
    coverage: Coverage,
    histories: u64,
    /// The XOR of all trace hashes, which does not depend on the order in which the seeds ran.
    hash: u64,
    /// The histories with a tolerated violation.
    tolerated_histories: u64,
    /// The lowest seed that failed, and its violation.
    failure: Option<(u64, Violation)>,
}

impl Summary {
    /// Adds the results of one seed. A tolerated violation is listed at once, in case the search is cut short.
    fn add(&mut self, seed: u64, outcome: Outcome) {
        self.stats.add(&outcome.stats);
        self.coverage.add(&Coverage::of_history(&outcome.stats));
        self.histories += 1;
        self.hash ^= outcome.hash.rotate_left((seed % 64) as u32);

        if let Some(violation) = outcome.tolerated_violation {
            print_violation(seed, &violation);
            self.tolerated_histories += 1;
        }

        let failure = outcome.violation.map(|violation| (seed, violation));
        self.failure = [self.failure.take(), failure].into_iter().flatten().min_by_key(|(seed, _)| *seed);
    }

    /// Whether a search that was asked for `seed_count` seeds has failed.
    fn has_failed(&self, seed_count: u64) -> bool {
        self.failure.is_some() || self.tolerated_histories > max_tolerated_histories(seed_count)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn violation_of(invariant: &'static str) -> Violation {
        Violation { invariant, message: String::new() }
    }

    /// The outcome of an empty history, which has a tolerated violation if `seed` is one of `listed_seeds`.
    fn outcome_of(seed: u64, listed_seeds: &[u64]) -> Outcome {
        let tolerated_violation = listed_seeds.contains(&seed).then(|| violation_of("succession"));
        Outcome { tolerated_violation, ..Outcome::default() }
    }

    #[test]
    fn a_search_runs_to_its_end_with_one_tolerated_history_for_every_50_000_seeds() {
        for (count, listed_count) in [(49_999, 0), (50_000, 1), (500_000, 10)] {
            let listed_seeds: Vec<u64> = (1..=listed_count).collect();
            let summary = search(0, count, 2, |seed| outcome_of(seed, &listed_seeds));

            assert!(!summary.has_failed(count), "{listed_count} of {count}");
            assert_eq!((summary.histories, summary.tolerated_histories), (count, listed_count));
        }
    }

    #[test]
    fn a_search_fails_with_one_tolerated_history_more_whichever_threads_run_them() {
        for (count, listed_count) in [(49_999, 1), (99_999, 2), (500_000, 11)] {
            let listed_seeds: Vec<u64> = (1..=listed_count).map(|index| index * 4001).collect();
            let summary = search(0, count, 2, |seed| outcome_of(seed, &listed_seeds));

            assert!(summary.has_failed(count), "{listed_count} of {count}");
        }
    }

    #[test]
    fn any_other_violation_stops_a_search_at_once() {
        let summary = search(0, 500_000, 1, |seed| Outcome {
            violation: (seed == 7).then(|| violation_of("mutual_exclusion")),
            ..outcome_of(seed, &[3, 7])
        });

        assert!(summary.has_failed(500_000));
        assert_eq!((summary.histories, summary.failure.map(|(seed, _)| seed)), (8, Some(7)));
    }

    #[test]
    fn a_tolerated_history_fails_a_search_if_it_is_not_deterministic() {
        let runs = AtomicU64::new(0);
        let summary = search(1, 500_000, 1, |seed| Outcome {
            hash: if seed == 7 { runs.fetch_add(1, Ordering::Relaxed) } else { 0 },
            ..outcome_of(seed, &[7])
        });

        assert!(summary.has_failed(500_000));
        assert_eq!(summary.failure.map(|(seed, violation)| (seed, violation.invariant)), Some((7, "determinism")));
    }
}
