//! The remote queue beside a node that is connected, but does not let waiters in.

use super::fixture::{CONTENDED, UNAVAILABLE, long_wait, ms};
use super::processes::Processes;
use crate::{AcquireParams, NodeErrorKind, RetryPolicy};

fn waiting_for(wait_ms: u64) -> AcquireParams {
    AcquireParams { retry: RetryPolicy::new(ms(wait_ms), ms(50), ms(1000)), ..long_wait("k") }
}

/// Processes that always have a further call for the key.
fn start_contending(count: usize) -> Processes {
    let mut processes = Processes::new(count as u64);
    for process in (0..count).chain(0..count) {
        processes.acquire(process, waiting_for(60_000));
    }
    processes
}

/// Lets time pass, during which each holder releases after `hold_ms` and calls again. Returns each process's grants.
fn count_grants(processes: &mut Processes, hold_ms: u64, span_ms: u64) -> Vec<u64> {
    let mut counts = vec![0; processes.fixtures.len()];
    let end = processes.fixtures[0].now + ms(span_ms);

    while processes.fixtures[0].now < end {
        let holder @ (process, _) = match processes.take_grants()[..] {
            [] => {
                processes.advance(ms(1));
                continue;
            }
            [holder] => holder,
            ref holders => panic!("several holders: {holders:?}"),
        };
        counts[process] += 1;
        processes.advance(ms(hold_ms));
        processes.release(holder);
        processes.acquire(process, waiting_for(60_000));
    }
    counts
}

#[test]
fn processes_share_a_key_evenly_whichever_nodes_run_out_of_memory_one_after_the_other() {
    const SPAN_MS: u64 = 3000;
    let states = [None, Some(0), Some(1), Some(2)];
    let histories = states.into_iter().flat_map(|first| states.map(|second| [first, second, None]));

    for history in histories {
        for (count, hold_ms) in [(2, 3), (2, 40), (4, 20)] {
            let mut processes = start_contending(count);
            for full_node in history {
                (0..3).for_each(|node| processes.nodes[node].set_out_of_memory(full_node == Some(node)));

                let counts = count_grants(&mut processes, hold_ms, SPAN_MS);
                let even_share = SPAN_MS / hold_ms / count as u64;
                assert!(
                    counts.iter().all(|grants| *grants > even_share / 2),
                    "{counts:?} grants of {hold_ms} ms at {full_node:?} in {history:?}"
                );
            }
        }
    }
}

#[test]
fn behind_a_call_that_begins_in_the_queue_a_key_is_busy_if_it_is_held_and_unavailable_if_no_quorum_works() {
    let busy = [&[][..], &[0], &[1], &[2]].map(|full_nodes| (full_nodes, CONTENDED));
    let unavailable = [&[0, 1][..], &[0, 2], &[1, 2], &[0, 1, 2]].map(|full_nodes| (full_nodes, UNAVAILABLE));

    for (full_nodes, expected) in busy.into_iter().chain(unavailable) {
        let mut processes = Processes::new(2);
        processes.acquire(1, long_wait("k"));
        let first = processes.take_only_grant();
        processes.acquire(0, long_wait("k"));
        processes.advance(ms(100));

        // This release notifies process 0, so the next call of process 1 enqueues itself before its first round.
        processes.release(first);
        let rival = processes.take_only_grant();
        if expected == UNAVAILABLE {
            processes.release(rival);
        }
        full_nodes.iter().for_each(|node| processes.nodes[*node].set_out_of_memory(true));
        processes.acquire(1, long_wait("k"));

        let behind = processes.acquire(1, waiting_for(20));
        let outcome = processes.on(1, |fixture| fixture.run_until_event(behind, ms(100)));
        assert_eq!(outcome, expected, "nodes {full_nodes:?} are full");
    }
}

#[test]
fn a_process_that_cannot_find_out_that_nodes_have_room_again_still_gets_its_share() {
    for full_nodes in [&[0][..], &[1], &[2], &[0, 1], &[0, 2], &[1, 2], &[0, 1, 2]] {
        let mut processes = Processes::new(2);
        full_nodes.iter().for_each(|node| processes.nodes[*node].set_out_of_memory(true));
        processes.acquire(1, waiting_for(0));
        processes.take_grants().into_iter().for_each(|holder| processes.release(holder));
        full_nodes.iter().for_each(|node| processes.nodes[*node].set_out_of_memory(false));

        // Its ACL denies the key of the write probes, so only a grant would end the refusals that it remembers.
        processes.fixtures.iter_mut().for_each(|fixture| fixture.advance(ms(100)));
        (0..3).for_each(|node| processes.fixtures[1].fail_requests(node, NodeErrorKind::KeyDenied));
        for process in [0, 0, 1, 1] {
            processes.acquire(process, waiting_for(60_000));
        }

        let counts = count_grants(&mut processes, 10, 1000);
        assert!(counts.iter().all(|grants| *grants > 25), "{counts:?} after nodes {full_nodes:?} were full");
    }
}
