//! The rule `progress`: a key that a call waits for is not free for long.

use std::time::Duration;

use quorlock_core::{Command, Instant};

use crate::clock::{MS, SECOND, Time};
use crate::simulation::Simulation;
use crate::world::call::{CallState, KEYS, place_key};
use crate::world::link::Sent;

impl Simulation {
    /// A slow message can make a round fail although the key is free. Then the wait for progress starts again.
    pub(crate) fn excuse_late_reply(&mut self, took: Duration, sent: &Sent) {
        if self.is_late(took, sent) {
            self.idle_since = [None; 3];
        }
    }

    fn is_late(&self, took: Duration, sent: &Sent) -> bool {
        matches!(sent.command, Command::Acquire { ttl_ms } if took > self.plan.config.round_timeout(Duration::from_millis(ttl_ms)))
    }

    fn waits_for_late(&mut self) -> bool {
        let nodes = self.plan.config.node_count;
        let moments: Vec<Instant> = self.processes.iter_mut().map(|process| process.read_clock(self.now)).collect();
        let mut links = self.links.iter().enumerate();
        links.any(|(link, state)| {
            let moment = moments[link / nodes];
            state.outstanding.iter().any(|sent| self.is_late(moment.saturating_duration_since(sent.at), sent))
        })
    }

    pub(crate) fn check_progress(&mut self) {
        if self.calls.have_many() || self.now < self.plan.version_barrier_until + SECOND {
            return;
        }
        let latency = &self.plan.latency;
        let slowest = (latency.base_us + latency.jitter_us + latency.slow_max_us + latency.event_loop_us) * 1000;
        let is_undisturbed = self.plan.faults.is_empty() && latency.slow_per_mille == 0;
        let is_steady = is_undisturbed || (self.is_healed && self.now > self.plan.heal_at + 2 * SECOND);
        if !is_steady {
            return;
        }
        let mut most = 400 * MS + 20 * slowest;
        if !is_undisturbed && self.has_restarted() {
            most += self.longest_quarantine();
        }
        if self.is_healed && self.plan.minority_outage.is_some() {
            // Until the client notices that servers are away, an undecided round waits for them.
            most += 2 * self.plan.longest_timeout().as_nanos() as u64;
        }
        let now = self.now;
        self.servers.iter_mut().for_each(|site| site.expire(now));
        for (key, name) in KEYS.iter().enumerate() {
            let waits = self.calls.open.iter().map(|index| &self.calls.list[*index]);
            let waits = waits.filter(|call| call.stage == CallState::Waiting && call.op.keys == 1 << key);
            let limit = waits.map(|call| call.op.mode.permit_count()).min().unwrap_or(1);
            let is_free = (0..limit)
                .map(|place| place_key(key, place))
                .any(|place| self.servers.iter().all(|site| !site.server.locks().contains_key(&*place)));
            if !is_free || !self.is_wanted(1 << key) {
                self.idle_since[key] = None;
                continue;
            }
            // A call whose ttl is too short for the network may never be granted the lock.
            let shortest = self.latency_ttl();
            let fits = |call: &&crate::world::call::Call| call.stage != CallState::Waiting || call.op.ttl >= shortest;
            if !self.calls.open.iter().map(|index| &self.calls.list[*index]).all(|call| fits(&call)) {
                self.idle_since[key] = None;
                continue;
            }
            let since = *self.idle_since[key].get_or_insert(now);
            let waits = self.calls.open.iter().map(|index| &self.calls.list[*index]);
            let waits = waits.filter(|call| call.stage == CallState::Waiting && call.op.keys == 1 << key);
            let poll = waits.map(|call| 2 * call.op.retry.delay_max.as_nanos() as u64).max().unwrap_or(0);
            let most = most
                + if is_undisturbed && self.plan.can_notify && !self.are_server_clocks_far_apart() { 0 } else { poll };
            if now - since > most && !self.waits_for_late() && !self.plan.has_large_clock_jump() {
                let text = format!("{name} is free since {} ms, and a call waits for it", since as f64 / 1e6);
                self.violate("progress", text);
            }
        }
    }

    /// The shortest ttl that leaves a round enough time for the replies.
    pub(crate) fn latency_ttl(&self) -> Duration {
        Duration::from_millis(self.plan.latency.round_trip_ms() * 8)
    }

    /// Whether the servers' clocks are more than 5 s apart. Then a process with a wrong clock may need an extra round
    /// to learn the time.
    pub(crate) fn are_server_clocks_far_apart(&self) -> bool {
        let walls = self.plan.servers.iter().map(|clock| clock.wall);
        let (least, most) = (walls.clone().min().unwrap_or(0), walls.max().unwrap_or(0));
        most - least > 5_000_000
    }

    /// The longest time for which a newly reached server has no vote.
    fn longest_quarantine(&self) -> Time {
        2 * self.plan.config.max_ttl.as_nanos() as u64 + 12 * SECOND
    }

    fn has_restarted(&self) -> bool {
        self.servers.iter().any(|site| site.run > 0) || self.processes.iter().any(|process| process.incarnation > 0)
    }
}
