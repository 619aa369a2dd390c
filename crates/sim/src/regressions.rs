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
            fault_model: FaultModel::WithinAssumptions,
            config: Config { max_ttl: Duration::from_secs(2), ..Config::new(3) },
            servers: vec![clock.clone(); 3],
            addresses: vec![0, 1, 2],
            processes: vec![clock; 3],
            latency: Latency { base_us: 500, jitter_us: 1000, slow_per_mille: 0, slow_max_us: 0, event_loop_us: 50 },
            is_scenario: true,
            can_notify: true,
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
            memberships: Vec::new(),
            faults: Vec::new(),
            has_cloned_processes: false,
            is_contended: false,
            has_semaphores: false,
            has_shared_locks: false,
            exclusive_from: 0,
            version_barrier_until: 0,
            flaky_server: None,
            forbids_lock_loss: false,
            minority_outage: None,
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
        plan.heal_at = ops[0].at + 10 * MS;
    });
}
