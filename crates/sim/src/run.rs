//! The command line: runs one seed, or searches a range of seeds on several threads.
//!
//! `scripts/sim.mjs` and the tests in `__test__/cargo` read the output, so its format must stay stable.

use std::collections::BTreeMap;
use std::process::ExitCode;
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Instant;

use quorlock_redis::IgnorePoison;

use crate::coverage::Coverage;
use crate::plan::generate::generate_plan;
use crate::rules::{RULES, Rule};
use crate::shrink::shrink;
use crate::simulation::{Outcome, Stats, Violation, run_seed, run_with_trace};
use crate::strictness::{Strictness, max_tolerated_histories};

/// One seed in this many runs twice, to check that the simulation is deterministic.
const DETERMINISM_CHECK_INTERVAL: u64 = 100;

pub(crate) fn main(args: &[String]) -> ExitCode {
    let args: Vec<&str> = args.iter().map(String::as_str).collect();
    let parse = |arg: &str| arg.parse::<u64>().unwrap_or(0);

    match args.as_slice() {
        [command @ ("seeds" | "tolerant-seeds"), first, count, threads] => {
            let strictness = if *command == "seeds" { Strictness::Strict } else { Strictness::Tolerant };
            run_seeds(parse(first), parse(count), parse(threads).max(1), strictness, run_seed)
        }
        ["seed", seed] => replay_seed(parse(seed), Strictness::Strict),
        ["find", first, count, threads] => find_violation(parse(first), parse(count), parse(threads).max(1)),
        ["rules"] => print_rules(),
        ["differ", socket, clock, count, first] => crate::differential::main([socket, clock, count, first]),
        _ => {
            eprintln!(
                "usage: rules, seed <seed>, or one of seeds, tolerant-seeds and find with <first> <count> <threads>"
            );
            ExitCode::from(2)
        }
    }
}

fn print_rules() -> ExitCode {
    for Rule { name, kind, description } in RULES {
        println!("{name}\t{}\t{description}", format!("{kind:?}").to_lowercase());
    }
    ExitCode::SUCCESS
}

/// Runs a range of seeds and prints their statistics. If the search fails, replays one of the seeds to blame.
fn run_seeds(
    first: u64,
    count: u64,
    threads: u64,
    strictness: Strictness,
    run_history: impl Fn(u64, Strictness) -> Outcome + Sync,
) -> ExitCode {
    #[expect(clippy::disallowed_methods, reason = "the real time is only printed, and affects no history")]
    let start = Instant::now();
    let summary = search(first, count, threads, |seed| run_history(seed, strictness));
    let seconds = start.elapsed().as_secs_f64();

    let Summary { stats, coverage, histories, hash, .. } = &summary;
    println!("{histories} histories in {seconds:.1} s, {:.0}/s; all traces {hash:016x}", *histories as f64 / seconds);
    println!(
        "{} events, {} faults, {} calls, {} grants, {} requests",
        stats.events, stats.faults, stats.calls, stats.grants, stats.requests
    );
    println!("{} wide rounds and {} full restarts were won", stats.wide_grants, stats.full_restart_grants);
    println!("{} locks were transferred and {} tickets redeemed", stats.transfers, stats.redemptions);

    let failure = summary.find_failure(count);
    if let Some(Failure { seed, is_listed, .. }) = failure {
        // The replay does not decide the result, because a history that is not deterministic may pass this time.
        let _ = replay_seed(seed, if is_listed { Strictness::Strict } else { strictness });
    }
    let has_passed = failure.is_none() && coverage.report(*histories);

    if strictness == Strictness::Tolerant {
        println!("listed seeds: {} (the limit is {})", summary.listed.len(), max_tolerated_histories(count));
        for (invariant, histories) in summary.count_by_invariant() {
            println!("{histories:5} {invariant}");
        }
    }
    if let Some(Failure { reason, .. }) = failure {
        println!("the search has failed {reason}");
    }
    if has_passed { ExitCode::SUCCESS } else { ExitCode::FAILURE }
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
    let lock_total = || total.lock().ignore_poison();

    std::thread::scope(|scope| {
        for _ in 0..threads {
            scope.spawn(|| {
                while lock_total().find_failure(count).is_none() {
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

    total.into_inner().ignore_poison()
}

/// Runs one seed. Some seeds, and all that violate an invariant, must give the same history a second time.
fn run_and_check_determinism(seed: u64, run_history: impl Fn(u64) -> Outcome) -> Outcome {
    let mut outcome = run_history(seed);

    let has_violation = outcome.violation.is_some() || !outcome.tolerated_violations.is_empty();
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
    /// The seeds that have tolerated violations, and the invariants that they violate.
    listed: BTreeMap<u64, Vec<&'static str>>,
    /// The lowest seed that failed, and its violation.
    failure: Option<(u64, Violation)>,
}

/// Why a search has failed, and the seed that shows it.
struct Failure {
    seed: u64,
    /// Completes "the search has failed …".
    reason: String,
    /// Whether the seed has only tolerated violations.
    is_listed: bool,
}

impl Summary {
    /// Adds the results of one seed. A tolerated violation is listed at once, in case the search is cut short.
    fn add(&mut self, seed: u64, outcome: Outcome) {
        self.stats.add(&outcome.stats);
        self.coverage.add(&Coverage::of_history(&outcome.stats));
        self.histories += 1;
        self.hash ^= outcome.hash.rotate_left((seed % 64) as u32);

        for violation in &outcome.tolerated_violations {
            print_violation(seed, violation);
            self.listed.entry(seed).or_default().push(violation.invariant);
        }

        let failure = outcome.violation.map(|violation| (seed, violation));
        self.failure = [self.failure.take(), failure].into_iter().flatten().min_by_key(|(seed, _)| *seed);
    }

    /// Returns why a search that was asked for `seed_count` seeds has failed, if it has.
    fn find_failure(&self, seed_count: u64) -> Option<Failure> {
        if let Some((seed, Violation { invariant, message })) = &self.failure {
            let reason = format!("at seed {seed}: {invariant}: {message}");
            return Some(Failure { seed: *seed, reason, is_listed: false });
        }

        let limit = max_tolerated_histories(seed_count);
        if self.listed.len() as u64 <= limit {
            return None;
        }

        // The other seeds may be the rare exceptions that every search has.
        let (commonest, _) = self.count_by_invariant().into_iter().max_by_key(|(_, histories)| *histories)?;
        let (&seed, _) = self.listed.iter().find(|(_, invariants)| invariants.contains(&commonest))?;
        Some(Failure { seed, reason: format!("because it has listed more than {limit} seeds"), is_listed: true })
    }

    /// Returns how many of the listed histories violate each invariant.
    fn count_by_invariant(&self) -> BTreeMap<&'static str, u64> {
        let mut counts = BTreeMap::new();
        for invariant in self.listed.values().flatten() {
            *counts.entry(*invariant).or_default() += 1;
        }
        counts
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn violation_of(invariant: &'static str) -> Violation {
        Violation { invariant, message: String::new() }
    }

    /// The outcome of a history that reaches every goal of the coverage, and is listed if `seed` is in `listed_seeds`.
    fn outcome_of(seed: u64, listed_seeds: &[u64]) -> Outcome {
        let stats = Stats {
            histories_with_records: 1,
            histories_with_five_nodes: 1,
            extensions: 1,
            normal_grants: 1,
            wide_grants: 1,
            full_restart_grants: 1,
            redemptions: 1,
            exits_of_holders: 1,
            ..Stats::default()
        };
        let tolerated_violations = Vec::from_iter(listed_seeds.contains(&seed).then(|| violation_of("succession")));
        Outcome { stats, tolerated_violations, ..Outcome::default() }
    }

    fn exit_code_of(count: u64, listed_count: u64) -> ExitCode {
        let listed_seeds: Vec<u64> = (1..=listed_count).map(|index| index * 4001).collect();
        run_seeds(0, count, 2, Strictness::Tolerant, |seed, _| outcome_of(seed, &listed_seeds))
    }

    #[test]
    fn a_search_succeeds_with_one_listed_history_for_every_50_000_seeds_and_fails_with_one_more() {
        for (count, limit) in [(49_999, 0), (50_000, 1), (99_999, 1), (500_000, 10)] {
            assert_eq!(exit_code_of(count, limit), ExitCode::SUCCESS, "{limit} of {count}");
            assert_eq!(exit_code_of(count, limit + 1), ExitCode::FAILURE, "{limit} and one more of {count}");
        }
    }

    #[test]
    fn a_search_counts_a_history_once_for_its_limit_and_once_for_each_rule() {
        let summary = search(0, 200_000, 2, |seed| {
            let mut outcome = outcome_of(seed, &[3, 5, 7]);
            outcome.tolerated_violations.extend([1, 7].contains(&seed).then(|| violation_of("order")));
            outcome
        });

        assert_eq!((summary.histories, summary.find_failure(200_000).is_none()), (200_000, true));
        assert_eq!(summary.count_by_invariant(), [("order", 2), ("succession", 3)].into());
        assert_eq!(summary.find_failure(199_999).map(|failure| (failure.seed, failure.is_listed)), Some((3, true)));
    }

    #[test]
    fn a_breach_of_safety_stops_a_search_at_once_and_fails_it() {
        let run_history = |seed| Outcome {
            violation: (seed == 7).then(|| violation_of("mutual_exclusion")),
            ..outcome_of(seed, &[3, 7])
        };

        let summary = search(0, 500_000, 1, run_history);
        assert_eq!((summary.histories, summary.failure.map(|(seed, _)| seed)), (8, Some(7)));
        assert_eq!(run_seeds(0, 500_000, 1, Strictness::Tolerant, |seed, _| run_history(seed)), ExitCode::FAILURE);
    }

    #[test]
    fn a_tolerated_history_fails_a_search_if_it_is_not_deterministic() {
        let runs = AtomicU64::new(0);
        let summary = search(1, 500_000, 1, |seed| Outcome {
            hash: if seed == 7 { runs.fetch_add(1, Ordering::Relaxed) } else { 0 },
            ..outcome_of(seed, &[7])
        });

        assert!(summary.find_failure(500_000).is_some());
        assert_eq!(summary.failure.map(|(seed, violation)| (seed, violation.invariant)), Some((7, "determinism")));
    }
}
