//! The invariant `as_good_as_new`: what a process has learnt does not outlive its truth.
//!
//! A process adapts to its servers, and may fail to adapt back. Any fixed limit for its waits would be a guess, so the
//! check compares it with a process that has started after the change, and that makes the same calls.

use crate::clock::Time;
use crate::plan::Comparison;
use crate::simulation::Simulation;

/// How the calls of a process have fared.
#[derive(Debug)]
struct Service {
    failure_count: usize,
    median_wait: Time,
}

impl Simulation {
    /// Checks at the end of a history that the old process has served its calls about as well as the new one.
    pub(crate) fn check_as_good_as_new(&mut self) {
        let Some(Comparison { old_process, new_process, from }) = self.plan.comparison else { return };
        let (Some(old), Some(new)) = (self.rate_service(old_process, from), self.rate_service(new_process, from))
        else {
            return;
        };

        if old.failure_count > new.failure_count || old.median_wait > 2 * new.median_wait {
            self.violate("as_good_as_new", format!("the old process has {old:?}, and the new one {new:?}"));
        }
    }

    /// Returns `None` if the process has made no calls.
    fn rate_service(&self, process: usize, from: Time) -> Option<Service> {
        let calls = self.calls.all.iter().filter(|call| call.op.process == process && !call.is_probe);
        let calls: Vec<_> = calls.filter(|call| call.started_at >= from).collect();

        let mut waits: Vec<Time> =
            calls.iter().map(|call| call.waited.unwrap_or(call.ended_at - call.started_at)).collect();
        waits.sort_unstable();

        let failure_count = calls.iter().filter(|call| call.waited.is_none()).count();
        Some(Service { failure_count, median_wait: *waits.get(waits.len() / 2)? })
    }
}
