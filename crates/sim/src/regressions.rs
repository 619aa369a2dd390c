//! Fixed scenarios for faults that random seeds found, or missed. A seed reproduces its history only at one commit, so each test
//! builds its plan itself, and uses seeds only to vary the timing.

use std::time::Duration;

use quorlock_core::Config;

use crate::clock::{Clock, MS};
use crate::plan::generate::draw;
use crate::plan::{FaultModel, Latency, Op, Plan};
use crate::rng::Rng;
use crate::scenarios::fairness::share_keys;
use crate::simulation::run;

/// Runs a scenario on three healthy servers with three processes, once for each seed.
fn check(seeds: u64, arrange: impl Fn(&mut Rng, &mut Plan, &mut Vec<Op>)) {
    for seed in 0..seeds {
        let clock = Clock { ppm: 0, wall: 1_763_000_000_000_000, is_frozen: false };
        let mut plan = Plan {
            regime: FaultModel::WithinAssumptions,
            config: Config { max_ttl: Duration::from_secs(2), ..Config::new(3) },
            servers: vec![clock.clone(); 3],
            addresses: vec![0, 1, 2],
            processes: vec![clock; 3],
            latency: Latency { base: 500, jitter: 1000, slow: (0, 0), thread: 50 },
            is_staged: true,
            can_call: true,
            ..draw(seed).without_scenario()
        };
        let mut ops = Vec::new();
        arrange(&mut Rng::new(seed, 2), &mut plan, &mut ops);
        plan.ops = ops;

        let violation = run(plan, false).violation;
        assert!(violation.is_none(), "seed {seed}: {violation:?}");
    }
}

impl Plan {
    fn without_scenario(self) -> Self {
        Self {
            lists: Vec::new(),
            faults: Vec::new(),
            are_copies: false,
            is_busy: false,
            has_limits: false,
            has_sharers: false,
            exclusive_from: 0,
            closed_until: 0,
            forgetful: None,
            keeps_locks: false,
            away: None,
            ..self
        }
    }
}

/// At the end of a history, the checker asks for each key once more. If the processes are still busy then, these probes queue behind
/// the calls of their own process, which is no fault of the queue between processes.
#[test]
fn the_final_probes_do_not_count_as_overtaken() {
    check(2, |rng, plan, ops| {
        share_keys(rng, plan, ops);
        ops.iter_mut().for_each(|op| op.keys = 0b111);
        plan.end = ops[0].at + 10 * MS;
    });
}
