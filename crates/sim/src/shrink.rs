//! Shrinks a failing plan, as property-based testing does, so that its trace is short enough to read.

use crate::plan::Plan;
use crate::simulation::{Outcome, run, run_with_trace};
use crate::strictness::Strictness;

/// Returns a smaller plan that violates the same invariant, and its outcome with a readable trace.
///
/// The search is greedy. It removes one fault or call at a time, and keeps each removal after which the plan still
/// fails. The result is a local minimum, from which no single fault or call can be removed.
pub(crate) fn shrink(plan: &Plan, invariant: &str, strictness: Strictness) -> (Plan, Outcome) {
    let still_fails =
        |plan: &Plan| run(plan.clone(), strictness).violation.is_some_and(|found| found.invariant == invariant);
    let mut smallest = plan.clone();

    loop {
        let size_before = (smallest.faults.len(), smallest.ops.len());

        for index in (0..smallest.faults.len()).rev() {
            let mut candidate = smallest.clone();
            candidate.faults.remove(index);
            if still_fails(&candidate) {
                smallest = candidate;
            }
        }

        // A comparison means nothing unless both processes keep their calls.
        let removable_count = if plan.comparison.is_some() { 0 } else { smallest.ops.len() };
        for index in (0..removable_count).rev() {
            let mut candidate = smallest.clone();
            candidate.ops.remove(index);
            if still_fails(&candidate) {
                smallest = candidate;
            }
        }

        if (smallest.faults.len(), smallest.ops.len()) == size_before {
            let outcome = run_with_trace(smallest.clone(), strictness);
            return (smallest, outcome);
        }
    }
}
