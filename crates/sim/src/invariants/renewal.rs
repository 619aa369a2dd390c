//! The invariant `renewals_stop`: a holder that hangs, or whose event loop is blocked, cannot keep its lock for ever.

use std::time::Duration;

use crate::clock::{MS, Time};
use crate::simulation::Simulation;
use crate::world::call::{Call, Hold};

impl Simulation {
    pub(super) fn check_renewals_stop(&mut self) {
        let overdue = self.calls.held().filter(|(_, call, hold)| self.now > self.latest_end(call, hold));

        for index in overdue.map(|(index, ..)| index).collect::<Vec<_>>() {
            if self.is_valid(index) {
                self.violate(
                    "renewals_stop",
                    format!("call {index} is still valid, beyond maxHold or the stall limit"),
                );
            }
        }
    }

    /// Returns when a lock has ended at the latest.
    fn latest_end(&self, call: &Call, hold: &Hold) -> Time {
        let process = &self.processes[call.op.process];
        let config = &process.config;

        // A slow node may get the last renewal late, and a pause may delay a manual extension.
        let extended_at = hold.granted_at.max(process.disrupted_at) + call.op.extend.map_or(0, |(delay, _)| delay);
        let end = extended_at.max(hold.granted_at + nanos(config.max_hold)) + nanos(config.max_ttl);

        // One renewal asks a silent thread for a heartbeat, and a later one finds that there was none.
        let stall_end = process.disrupted_at + nanos(config.stall_limit * 4 / 3 + config.max_ttl * 2);
        (if process.is_stalled { end.min(stall_end) } else { end }) + 5 * MS
    }
}

/// Converts a duration on the clock of a process, which may be slow by 1 %, to true time.
fn nanos(duration: Duration) -> Time {
    duration.as_nanos() as Time / 99 * 100
}
