//! Runs many seeds on several threads, and prints the results.

use std::process::ExitCode;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Instant;

use crate::plan::generate::draw;
use crate::shrink::shrink;
use crate::simulation::{Stats, Violation, run, run_seed};

/// Every seed that is a multiple of this runs twice, and must give the same history.
const TWICE: u64 = 100;

#[derive(Default)]
struct Sum {
    stats: Stats,
    histories: u64,
    hash: u64,
    failure: Option<(u64, Violation)>,
}

impl Sum {
    fn add(&mut self, other: &Self) {
        let (one, more) = (&mut self.stats, &other.stats);
        one.events += more.events;
        one.grants += more.grants;
        one.calls += more.calls;
        one.requests += more.requests;
        one.faults += more.faults;
        self.histories += other.histories;
        self.hash ^= other.hash;
    }
}

pub(crate) fn main(words: &[String]) -> ExitCode {
    let words: Vec<&str> = words.iter().map(String::as_str).collect();
    let number = |word: &str| word.parse::<u64>().unwrap_or(0);
    match words.as_slice() {
        ["seeds", first, count, threads] => seeds(number(first), number(count), number(threads).max(1)),
        ["seed", seed] => one(number(seed)),
        ["find", first, count, threads] => find(number(first), number(count), number(threads).max(1)),
        ["differ", socket, clock, count, first] => crate::differential::main([socket, clock, count, first]),
        _ => {
            eprintln!("usage: seeds <first> <count> <threads>, seed <seed>, find <first> <count> <threads>");
            ExitCode::from(2)
        }
    }
}

fn one(seed: u64) -> ExitCode {
    let plan = draw(seed);
    let outcome = run(plan.clone(), true);
    let Some(violation) = outcome.violation else {
        println!("seed {seed}: every promise was kept; trace {:016x}", outcome.hash);
        return ExitCode::SUCCESS;
    };
    let (plan, outcome) = shrink(&plan, violation.invariant);
    // After a change to the core or to the simulator, the same seed may give another history.
    let commit = std::env::var("QUORLOCK_COMMIT").map(|commit| format!(" at {commit}")).unwrap_or_default();
    println!("seed {seed}{commit}: {}: {}", violation.invariant, violation.text);
    println!("\nthe smallest plan that fails:\n{plan:#?}\n\nits history:");
    outcome.lines.iter().for_each(|line| println!("{line}"));
    println!("trace {:016x}", outcome.hash);
    ExitCode::FAILURE
}

fn search(first: u64, count: u64, threads: u64) -> Sum {
    let next = AtomicU64::new(first);
    let stop = AtomicBool::new(false);
    let sum = Mutex::new(Sum::default());
    std::thread::scope(|scope| {
        for _ in 0..threads {
            scope.spawn(|| {
                let mut own = Sum::default();
                while !stop.load(Ordering::Relaxed) {
                    let seed = next.fetch_add(1, Ordering::Relaxed);
                    if seed >= first + count {
                        break;
                    }
                    let outcome = run_seed(seed);
                    let again = seed.is_multiple_of(TWICE) || outcome.violation.is_some();
                    if again && run_seed(seed).hash != outcome.hash {
                        let text = "the same seed has made another history".to_owned();
                        own.failure.get_or_insert((seed, Violation { invariant: "sameness", text }));
                    }
                    own.hash ^= outcome.hash.rotate_left((seed % 64) as u32);
                    own.histories += 1;
                    let part = Sum { stats: outcome.stats, ..Sum::default() };
                    own.add(&part);
                    if let Some(violation) = outcome.violation {
                        own.failure.get_or_insert((seed, violation));
                    }
                    if own.failure.is_some() {
                        stop.store(true, Ordering::Relaxed);
                    }
                }
                let mut sum = sum.lock().unwrap_or_else(std::sync::PoisonError::into_inner);
                sum.add(&own);
                let earlier = match (&sum.failure, &own.failure) {
                    (Some((one, _)), Some((other, _))) => other < one,
                    (None, Some(_)) => true,
                    _ => false,
                };
                if earlier {
                    sum.failure = own.failure;
                }
            });
        }
    });
    sum.into_inner().unwrap_or_else(std::sync::PoisonError::into_inner)
}

fn seeds(first: u64, count: u64, threads: u64) -> ExitCode {
    #[expect(clippy::disallowed_methods, reason = "only people are told how long it took")]
    let start = Instant::now();
    let Sum { stats, histories, hash, failure } = search(first, count, threads);
    let seconds = start.elapsed().as_secs_f64();
    println!("{histories} histories in {seconds:.1} s, {:.0}/s; all traces {hash:016x}", histories as f64 / seconds);
    println!(
        "{} events, {} faults, {} calls, {} grants, {} requests",
        stats.events, stats.faults, stats.calls, stats.grants, stats.requests
    );
    match failure {
        None => ExitCode::SUCCESS,
        Some((seed, _)) => one(seed),
    }
}

/// Runs histories until one fails. Prints which rule it has broken, and the seed.
fn find(first: u64, count: u64, threads: u64) -> ExitCode {
    match search(first, count, threads).failure {
        Some((seed, violation)) => println!("{}\t{seed}", violation.invariant),
        None => println!("survived\t{count}"),
    }
    ExitCode::SUCCESS
}
