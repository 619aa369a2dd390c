//! The invariants `crowd_is_served` and `bounded_cost`, which are checked at the end of a history with a [`Crowd`].

use crate::clock::Time;
use crate::plan::Crowd;
use crate::simulation::Simulation;

/// Such a crowd goes on for a hundred round trips, and is normally served every few of them.
const MAX_ROUND_TRIPS_BETWEEN_GRANTS: Time = 20;
/// A round can end under a call that wants another mode, and is then repeated. That happens to every other round of a
/// crowd of readers and writers, so its limit has to allow for a longer run of bad luck.
const MAX_ROUND_TRIPS_WITH_MIXED_MODES: Time = 50;

/// The limit of `bounded_cost` has a part for the rounds and the release, and one for the polls of each process.
const MAX_REQUESTS_PER_GRANT: u64 = 20;
const MAX_REQUESTS_PER_GRANT_AND_PROCESS: u64 = 2;

impl Simulation {
    pub(crate) fn check_crowd(&mut self) {
        match self.plan.crowd {
            Some(Crowd::Impatient { from, round_trip }) => self.check_crowd_is_served(from, round_trip),
            Some(Crowd::Polling { from }) => self.check_each_call_is_served(from),
            Some(Crowd::Backlog) => self.check_bounded_cost(),
            Some(Crowd::HalfEmpty) | None => {}
        }
    }

    /// Counts the calls that arrive between two grants, so that a plan does not fail just because it has been shrunk.
    fn check_crowd_is_served(&mut self, from: Time, round_trip: Time) {
        let crowd = || self.calls.all.iter().filter(|call| !call.is_probe);

        let mut grants: Vec<Time> = crowd().filter_map(|call| Some(call.started_at + call.waited?)).collect();
        grants.extend([from, Time::MAX]);
        grants.retain(|at| *at >= from);
        grants.sort_unstable();

        let count_busy_round_trips = |[start, end]: &[Time; 2]| {
            let arrivals = crowd().map(|call| call.started_at).filter(|at| (start..end).contains(&at));
            arrivals.map(|at| at / round_trip).collect::<std::collections::BTreeSet<_>>().len() as Time
        };
        let longest = grants.array_windows().map(count_busy_round_trips).max().unwrap_or(0);
        // The writer that a crowd of readers first waits for is no part of it.
        let has_mode = |is_shared| crowd().any(|call| call.started_at >= from && call.op.mode.is_shared() == is_shared);
        let is_mixed = has_mode(true) && has_mode(false);
        if longest > if is_mixed { MAX_ROUND_TRIPS_WITH_MIXED_MODES } else { MAX_ROUND_TRIPS_BETWEEN_GRANTS } {
            self.violate("crowd_is_served", format!("calls have arrived for {longest} round trips without a grant"));
        }
    }

    fn check_each_call_is_served(&mut self, from: Time) {
        if let Some(index) = self.calls.all.iter().position(|call| call.started_at >= from && call.waited.is_none()) {
            self.violate("crowd_is_served", format!("call {index} gets no lock, although its key is free all along"));
        }
    }

    fn check_bounded_cost(&mut self) {
        let limit = MAX_REQUESTS_PER_GRANT + MAX_REQUESTS_PER_GRANT_AND_PROCESS * self.processes.len() as u64;
        let (requests, grants) = (self.stats.requests, self.stats.grants);

        if requests > limit * grants {
            self.violate("bounded_cost", format!("{grants} grants have cost {requests} requests"));
        }
    }
}
