//! The remote queue beside a node that is connected, but does not let waiters in.

use super::fixture::{long_wait, ms};
use super::processes::Processes;
use crate::{AcquireParams, RetryPolicy};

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
        let Some(holder @ (process, _)) = processes.take_grants().pop() else {
            processes.advance(ms(1));
            continue;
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
