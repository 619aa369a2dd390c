//! Fixed plans for orders of events that random seeds seldom reach.
//!
//! A seed reproduces its history only at one commit. Each test therefore builds its own plan, and uses seeds only to
//! vary the timing.

use std::time::Duration;

use quorlock_core::{Config, LockMode, RetryPolicy};

use crate::clock::{Clock, MS, Time};
use crate::plan::generate::generate_plan;
use crate::plan::{Fault, FaultKind, FaultModel, Latency, Op, Plan, Transfer, Trigger};
use crate::rng::Rng;
use crate::scenarios::acquire;
use crate::scenarios::fairness::contend_with_handovers;
use crate::simulation::{Outcome, Stats, run};
use crate::strictness::Strictness;

/// Runs a scenario with three healthy servers and three processes once for each seed, and expects no violation.
fn check_scenario(seed_count: u64, arrange: impl Fn(&mut Rng, &mut Plan, &mut Vec<Op>)) -> Stats {
    let mut total = Stats::default();
    for seed in 0..seed_count {
        let clock = Clock { ppm: 0, wall: 1_763_000_000_000_000, is_frozen: false };
        let mut plan = Plan {
            seed,
            fault_model: FaultModel::WithinAssumptions,
            config: Config { max_ttl: Duration::from_secs(2), tracks_membership: true, ..Config::new(3) },
            servers: vec![clock.clone(); 3],
            addresses: vec![0, 1, 2],
            processes: vec![clock; 3],
            memberships: Vec::new(),
            unanimous_processes: Vec::new(),
            adds_prefix_late: false,
            latency: Latency {
                base_us: 500,
                jitter_us: 1000,
                between_zones_us: [0; 3],
                distant_process: None,
                slow_per_mille: 0,
                slow_max_us: 0,
                event_loop_us: 50,
            },
            ops: Vec::new(),
            faults: Vec::new(),
            is_scenario: true,
            has_semaphores: false,
            has_shared_locks: false,
            exclusive_from: 0,
            version_barrier_until: 0,
            has_cloned_processes: false,
            has_exit_hook: false,
            can_notify: true,
            is_contended: false,
            heal_at: generate_plan(seed).heal_at,
            flaky_server: None,
            relies_on_last_copy: false,
            is_one_job: false,
            is_stream: false,
            crowd: None,
            forbids_lock_loss: false,
            failure_violates: None,
            minority_outage: None,
            comparison: None,
        };

        let mut ops = Vec::new();
        arrange(&mut Rng::new(seed, 2), &mut plan, &mut ops);
        plan.ops = ops;

        let Outcome { violation, stats, .. } = run(plan, Strictness::Strict);
        assert!(violation.is_none(), "seed {seed}: {violation:?}");
        total.add(&stats);
    }
    total
}

/// At the end of a history, each process acquires each key once more as a probe. If the workload is still running, the
/// probes wait behind the calls of their own process, which must not count as unfairness between processes.
#[test]
fn the_final_probes_do_not_count_as_overtaken() {
    check_scenario(2, |rng, plan, ops| {
        contend_with_handovers(rng, plan, ops);
        ops.iter_mut().for_each(|op| op.keys = 0b111);
        plan.heal_at = ops[0].at + 10 * MS;
    });
}

/// The exclusive waiter ahead knows of one permit only, so the last call finds a free one with its next poll.
#[test]
fn a_waiter_with_a_larger_limit_than_the_one_ahead_may_have_to_poll() {
    check_scenario(20, |_, plan, ops| {
        plan.has_semaphores = true;
        plan.heal_at = 5000 * MS;

        let retry = RetryPolicy::new(Duration::from_secs(5), Duration::from_secs(2), Duration::from_secs(4));
        *ops = vec![
            acquire(plan, 0, MS, 500 * MS),
            acquire(plan, 1, 100 * MS, 1500 * MS),
            Op { mode: LockMode::Semaphore(2), retry, ..acquire(plan, 2, 480 * MS, MS) },
        ];
    });
}

/// One process makes a call for each of these key masks. The first holds its key, and each later one queues behind the
/// one before. The servers freeze before the last call, which gives up at 100 ms, within the priority period of the
/// call ahead.
fn check_local_queue_during_outage(key_masks: &[u8], hold_for: Time) {
    check_scenario(5, |_, plan, ops| {
        plan.heal_at = 5000 * MS;

        let freeze = |server| Fault::at(35 * MS, FaultKind::FreezeServer { server, duration: 1000 * MS });
        plan.faults.extend((0..3).map(freeze));

        let create_op = |(&keys, position): (&u8, u64)| Op { keys, ..acquire(plan, 0, position * 10 * MS, hold_for) };
        ops.extend(key_masks.iter().zip(1..).map(create_op));

        if let Some(last) = ops.last_mut() {
            last.at = 50 * MS;
            last.retry =
                RetryPolicy::new(Duration::from_millis(50), Duration::from_millis(5), Duration::from_millis(40));
        }
    });
}

#[test]
fn a_local_holder_of_another_key_is_a_rival_if_the_call_ahead_waits_for_it() {
    check_local_queue_during_outage(&[0b10, 0b11, 0b01], 500 * MS);
}

#[test]
fn a_local_holder_is_a_rival_through_a_chain_of_waiters() {
    check_local_queue_during_outage(&[0b100, 0b110, 0b011, 0b001], 500 * MS);
}

#[test]
fn a_local_holder_of_another_key_was_a_rival_even_if_it_has_just_released() {
    check_local_queue_during_outage(&[0b10, 0b11, 0b01], 80 * MS);
}

/// A receiver presents its ticket at about 500 ms, and is then stalled for 280 ms. At `jump_at`, the clocks of all
/// servers jump so far that the key expires, and a stranger acquires it.
fn check_clock_jump_during_transfer(jump_at: Time) -> Stats {
    check_scenario(5, |_, plan, ops| {
        plan.fault_model = FaultModel::BeyondAssumptions;
        plan.heal_at = 5000 * MS;

        let stall = FaultKind::Stall { process: 1, duration: 280 * MS };
        plan.faults.push(Fault { trigger: Trigger::TicketPresented { nth: 1 }, kind: stall });
        plan.faults.extend((0..3).map(|server| Fault::at(jump_at, FaultKind::ClockJump { server, ms: 6000 })));

        let transfer = Transfer { ticket_ttl: Duration::from_secs(2), receivers: vec![acquire(plan, 1, 500 * MS, MS)] };
        let sender = Op { transfer: Some(transfer), ..acquire(plan, 0, MS, MS) };
        *ops = vec![sender, acquire(plan, 2, jump_at + 10 * MS, 10 * MS)];
    })
}

#[test]
fn a_second_holder_after_the_swap_is_no_stranger_in_transit() {
    let stats = check_clock_jump_during_transfer(600 * MS);
    assert_eq!((stats.transfers, stats.redemptions), (5, 5));
}

#[test]
fn a_ticket_is_not_redeemed_after_a_clock_jump_has_let_a_stranger_in() {
    let stats = check_clock_jump_during_transfer(300 * MS);
    assert_eq!((stats.transfers, stats.redemptions), (5, 0));
}

/// The holder is told of its loss, and its extension falls into a stall during which the lock expires.
#[test]
fn a_lock_that_was_left_to_expire_is_not_extended() {
    check_scenario(5, |_, plan, ops| {
        plan.fault_model = FaultModel::BeyondAssumptions;
        plan.heal_at = 5000 * MS;

        plan.faults.extend([0, 2].map(|server| Fault::at(50 * MS, FaultKind::Flush { server, fences: false })));
        plan.faults.push(Fault::at(1200 * MS, FaultKind::Stall { process: 0, duration: 2500 * MS }));

        let extend = Some((1500 * MS, Duration::from_secs(1)));
        let holder = Op { renew: true, extend, ..acquire(plan, 0, MS, 1600 * MS) };
        *ops = vec![holder, acquire(plan, 1, 100 * MS, 1000 * MS)];
    });
}

/// The servers are so slow that the window stays small, and the calls have their only rounds one after the other.
#[test]
fn a_call_that_tries_once_may_wait_for_the_rounds_of_several_earlier_calls() {
    check_scenario(5, |_, plan, ops| {
        plan.config.initial_window = 1;
        plan.config.connect_timeout = Duration::from_millis(100);
        plan.latency.base_us = 200_000;
        plan.latency.slow_per_mille = 1;
        plan.latency.slow_max_us = 1000;
        plan.heal_at = 10_000 * MS;

        let try_once =
            |call: u8| Op { keys: 1 << (call % 5), retry: RetryPolicy::NO_WAIT, ..acquire(plan, 0, 1000 * MS, MS) };
        ops.extend((0..15).map(try_once));
    });
}
