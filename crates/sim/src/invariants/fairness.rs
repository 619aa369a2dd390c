//! The rules `order`, `starvation` and `succession`: how processes share keys that all of them want, if the servers may call them.

use crate::clock::{MS, Time};
use crate::plan::{FaultKind, Trigger};
use crate::simulation::Simulation;
use crate::world::call::{Call, CallState, KEYS, place_key};
use crate::world::link::Link;

/// While a process waits, each other one has the keys once. But one that has them from the start does not hear at once that others wait, so
/// it may have them this many more times. That depends on chance: it hears nothing while failed rounds occupy the node with the queue.
const FIRST: u32 = 16;
/// The same for each other process, whatever goes wrong, and if calls want different keys, share them, or want one of several places.
const MANY: u32 = 14;
/// A process that was called has this long to take the lock, or four round trips.
const LATE: Time = 25 * MS;
/// An event loop that is blocked may keep a lock for this long before it has taken it.
const UNTAKEN: Time = 350 * MS;
/// Calls that share a key, or want one of its places, ask at the same time. They may split the votes this many times.
const SPLITS: Time = 10;

impl Simulation {
    /// The nodes have granted a lock for these keys. Checks how often others have let the process go first.
    pub(crate) fn check_queue(&mut self, process: usize, keys: u8) {
        if self.plan.has_semaphores {
            // Places are handed over all the time, so one of several may always be free.
            self.idle_since = [None; 3];
        }
        if !self.plan.is_contended || !self.plan.can_notify {
            return;
        }
        self.processes[process].passed[usize::from(keys)] = 0;
        let others = self.processes.len() as u32 - 1;
        // A process that stands still may hold one of the keys. And a server without memory has no queue.
        let is_excused = self.processes.iter().any(|process| process.is_paused || process.is_stalled);
        let is_excused = is_excused || self.servers.iter().any(|site| site.server.is_oom);
        let is_excused = is_excused || self.failure().is_some_and(|at| self.now < at + self.until_noticed());
        let is_simple =
            !self.plan.has_semaphores && !self.plan.has_shared_locks && !self.has_fault_started.contains(&true);
        let is_simple = is_simple && self.plan.ops.iter().all(|op| op.keys == keys);
        let (rule, most) = if is_simple { ("order", others + FIRST) } else { ("starvation", others * MANY) };
        for other in (0..self.processes.len()).filter(|other| *other != process) {
            for mask in (1..8).filter(|mask| mask & keys != 0) {
                // The checker's final probes wait behind the calls of their own process, so others do not overtake them.
                let waits = !is_excused && self.waiting(mask).any(|call| call.op.process == other && !call.is_probe);
                let passed = &mut self.processes[other].passed[usize::from(mask)];
                *passed = if waits { *passed + 1 } else { 0 };
                let passed = *passed;
                if passed > most {
                    self.violate(rule, format!("process {other} waits, and others have had its keys {passed} times"));
                }
            }
        }
    }

    fn waiting(&self, keys: u8) -> impl Iterator<Item = &Call> {
        let open = self.calls.open.iter().map(|index| &self.calls.list[*index]);
        open.filter(move |call| call.stage == CallState::Waiting && call.op.keys == keys)
    }

    /// Checks how long each key has been free while a call waited for it.
    pub(crate) fn check_succession(&mut self) {
        if !self.plan.is_contended || !self.plan.can_notify || self.is_healed {
            return;
        }
        self.check_untaken();
        for mask in 1..8 {
            let Some(limit) = self.waiting(mask).map(|call| call.op.mode.permit_count()).min() else { continue };
            let names = || (0..KEYS.len()).filter(|key| mask >> key & 1 == 1);
            let is_closed =
                |key: usize| self.plan.has_shared_locks && self.is_taken(&format!("{}:quorlock:intent", KEYS[key]));
            // Places are handed over all the time, so one of several may always be free.
            let is_taken = |key| is_closed(key) || (0..limit).any(|place| self.is_taken(&place_key(key, place)));
            let is_free = !names().any(is_taken);
            let free_since = &mut self.free_since[usize::from(mask)];
            *free_since = if is_free { self.now.min(*free_since) } else { Time::MAX };
            let free_since = *free_since;
            if !is_free {
                continue;
            }
            let Some(since) = self.waiting(mask).filter_map(|call| self.listens_since(call)).min() else {
                continue;
            };
            let free = self.now - free_since.max(since);
            if free > self.longest_succession(free_since) {
                let names: Vec<_> = names().map(|key| KEYS[key]).collect();
                let why = format!("{} is free for {} ms, and a call waits", names.join(" with "), free as f64 / 1e6);
                self.violate("succession", why);
            }
        }
    }

    /// Checks for how long the calls of working processes wait while nobody holds a key, because other event loops are blocked.
    fn check_untaken(&mut self) {
        let is_stall = |fault: &crate::plan::Fault| matches!(fault.kind, FaultKind::Stall { .. });
        let works = |call: &Call| !self.processes[call.op.process].is_stalled;
        let waits = (1..8).any(|keys| self.waiting(keys).any(works));
        let is_held = self.calls.held().next().is_some();
        self.unheld_since = if waits && !is_held { self.now.min(self.unheld_since) } else { Time::MAX };
        let blocked = self.processes.iter().filter(|process| process.is_stalled).count() as Time;
        if self.now.saturating_sub(self.unheld_since) > (1 + blocked) * UNTAKEN && self.plan.faults.iter().all(is_stall)
        {
            self.violate("succession", "calls wait for a blocked event loop".to_owned());
        }
    }

    fn longest_succession(&self, since: Time) -> Time {
        let late = LATE.max(4 * self.plan.latency.round_trip_ms() * MS);
        // One server may release the key, and call a process, before another one does.
        // Or a node cannot call a process for a moment.
        let is_deaf = |process: usize| {
            self.links[process * self.plan.config.node_count..][..self.plan.config.node_count]
                .iter()
                .any(|link| !link.works())
        };
        let is_frozen = |(number, process): &(usize, &crate::world::process::Process)| {
            process.is_paused
                || process.disturbed.max(process.connected) + late > since
                || process.is_alive && is_deaf(*number)
        };
        let frozen = self.processes.iter().enumerate().filter(is_frozen).count();
        let tries = if self.plan.has_semaphores || self.plan.has_shared_locks { SPLITS } else { 1 };
        // After a pause, a process releases what it was granted, and calls nobody. The others then wait until their next poll.
        let goes_on = |process: &crate::world::process::Process| {
            !process.is_paused && process.disturbed > 0 && since < process.disturbed + self.polls()
        };
        let until_noticed = match self.failure() {
            Some(_) => self.until_noticed(),
            // The process that has called the frozen one sees to it that it reacts. If that one is frozen, too, the others find out when they poll.
            None if frozen > 1 || self.processes.iter().any(goes_on) => self.polls(),
            None => 0,
        };
        late * tries * (1 + frozen as Time) + until_noticed
    }

    /// When a server failed that may have had the queue.
    fn failure(&self) -> Option<Time> {
        let has_fault_started =
            self.plan.faults.iter().zip(&self.has_fault_started).filter(|(_, has_fault_started)| **has_fault_started);
        has_fault_started
            .filter_map(|(fault, _)| match (fault.kind, fault.trigger) {
                (
                    FaultKind::FreezeServer { .. } | FaultKind::Restart { .. } | FaultKind::OutOfMemory { .. },
                    Trigger::At(at),
                ) => Some(at),
                _ => None,
            })
            .max()
    }

    /// How long processes may wait for a queue on a server that has failed.
    fn until_noticed(&self) -> Time {
        2 * self.plan.longest_timeout().as_nanos() as Time + self.polls()
    }

    /// The longest sleep of a waiting call that nobody calls.
    fn polls(&self) -> Time {
        self.plan.ops.iter().map(|op| 2 * op.retry.delay_max.as_nanos() as Time).max().unwrap_or(0)
    }

    /// Since when a waiting call hears that it is called. `None` if its process stands still, or a node cannot call it.
    fn listens_since(&self, call: &Call) -> Option<Time> {
        let (process, nodes) = (call.op.process, self.plan.config.node_count);
        let place = &self.processes[process];
        let listens = self.links[process * nodes..][..nodes].iter().all(Link::works);
        (place.is_alive && !place.is_paused && !place.is_stalled && listens)
            .then(|| call.began.max(place.disturbed).max(place.connected))
    }

    /// Whether any server keeps the key. A process that was killed may have left it there.
    fn is_taken(&self, key: &str) -> bool {
        let is_kept = |expiry: Time, wall: u64| expiry >= wall / 1000;
        self.servers
            .iter()
            .any(|site| site.server.holder(key).is_some_and(|(_, end)| is_kept(end, site.wall(self.now))))
    }
}
