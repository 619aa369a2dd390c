//! The invariants of the remote queue, which apply to contended plans in which servers can notify waiters.
//!
//! `order` and `starvation` bound how often a waiting process is overtaken: the first without faults, the second in
//! general. `succession` bounds how long a key stays free between two holders.

use quorlock_core::key_layout::INTENT_SUFFIX;

use super::key_indices;
use crate::clock::{MS, Time};
use crate::plan::{Fault, FaultKind, Trigger};
use crate::simulation::Simulation;
use crate::world::call::{Call, KEYS, permit_key};
use crate::world::link::Link;
use crate::world::process::Process;

/// For `order`: each other process may overtake a waiting process once, and the first holder this many more times.
/// The first holder does not learn at once that there are waiters. How long that takes is a matter of chance, because
/// it learns nothing while failed rounds occupy the key on the node that has the queue.
const FIRST_HOLDER_EXTRA_OVERTAKES: u32 = 16;
/// For `starvation`: how often each other process may overtake a waiting process when there are faults, overlapping
/// sets of keys, shared locks or semaphores.
const MAX_OVERTAKES_PER_PROCESS: u32 = 14;
/// How many more rounds than other calls one for several keys loses before it suspects that there are several queues.
const EXPECTED_LOST_RACES: Time = 2;
/// A notified waiter has this long to acquire the lock, or four round trips if that is longer.
const MIN_EVICTION_TIMEOUT: Time = 25 * MS;
/// For how long a process with a blocked event loop may retain a grant that it has not accepted.
const MAX_UNACCEPTED_GRANT: Time = 350 * MS;
/// Waiters for a shared lock or a semaphore send their requests at the same time, and may split the vote this often.
const MAX_SPLIT_VOTES: Time = 10;

impl Simulation {
    /// Checks `order` and `starvation` when the nodes have granted these keys to a process.
    pub(super) fn check_overtaking(&mut self, process: usize, key_mask: u8) {
        if self.plan.has_semaphores {
            // Permits change hands all the time, so one of them may always be free. A grant counts as progress.
            self.idle_since = [None; _];
        }
        if !self.plan.is_contended || !self.plan.can_notify {
            return;
        }

        let rival_count = self.processes.len() as u32 - 1;
        let is_plain_contention = !self.plan.has_semaphores
            && !self.plan.has_shared_locks
            && !self.has_fault_started.contains(&true)
            && self.plan.ops.iter().all(|op| op.keys == key_mask);
        let (invariant, limit) = if is_plain_contention {
            ("order", rival_count + FIRST_HOLDER_EXTRA_OVERTAKES)
        } else {
            ("starvation", rival_count * MAX_OVERTAKES_PER_PROCESS)
        };

        self.processes[process].overtake_counts[usize::from(key_mask)] = 0;
        let is_excused = self.is_overtaking_excused();
        for rival in (0..self.processes.len()).filter(|rival| *rival != process) {
            for mask in self.calls.key_masks.clone().into_iter().filter(|mask| mask & key_mask != 0) {
                // Later calls, such as the final probes, may be waiting for their own process and not for the others.
                let first_waiter = self.waiters().find(|call| call.op.process == rival);
                let overtaken = first_waiter.filter(|call| !is_excused && call.op.keys == mask && !call.is_probe);
                let increment = overtaken.map(|call| u32::from(!self.is_losing_races(call)));

                let counter = &mut self.processes[rival].overtake_counts[usize::from(mask)];
                *counter = increment.map_or(0, |increment| *counter + increment);
                let count = *counter;
                if count > limit {
                    self.violate(invariant, format!("process {rival} has been overtaken {count} times while it waits"));
                }
            }
        }
    }

    /// Whether a call for several keys may still be in the rounds that it loses before it enters the queues of all nodes.
    /// It needs those to meet a holder that is cut off from the node with its queue.
    fn is_losing_races(&self, call: &Call) -> bool {
        let is_rival_cut_off = |(fault, has_started): (&Fault, &bool)| {
            *has_started && matches!(fault.kind, FaultKind::Partition { process, .. } if process != call.op.process)
        };
        let last_slice = self.processes[call.op.process].time_slices.get(&call.op.keys);
        let began = call.started_at.max(last_slice.map_or(0, |slice| slice.released_at));

        // Each takes one round trip for the round, and one for the offer of the queue.
        let duration = EXPECTED_LOST_RACES * 2 * self.plan.latency.round_trip_ms() * MS;
        call.op.keys.count_ones() > 1
            && self.now < began + duration
            && self.plan.faults.iter().zip(&self.has_fault_started).any(is_rival_cut_off)
    }

    /// Whether the queue cannot be fair at the moment. A paused or stalled process may hold one of the keys, and it
    /// takes time to notice that the server with the queue has failed.
    fn is_overtaking_excused(&self) -> bool {
        self.processes.iter().any(|process| process.is_paused || process.is_stalled)
            || self.last_server_failure().is_some_and(|at| self.now < at + self.failure_detection_time())
    }

    /// Checks `succession`: for how long each set of keys has been free while a waiter could have been notified.
    pub(super) fn check_succession(&mut self) {
        if !self.plan.is_contended || !self.plan.can_notify || self.is_healed {
            return;
        }
        self.check_unaccepted_grants();

        for mask in self.calls.key_masks.clone() {
            let Some(permit_count) = self.waiters_for(mask).map(|call| call.op.mode.permit_count()).min() else {
                continue;
            };
            let is_in_use = key_indices(mask).any(|key| self.is_in_use(key, permit_count));
            if is_in_use || self.is_kept_for_several_keys(mask) {
                self.free_since[usize::from(mask)] = Time::MAX;
                continue;
            }

            let free_since = self.now.min(self.free_since[usize::from(mask)]);
            self.free_since[usize::from(mask)] = free_since;
            let Some(notifiable_since) = self.waiters_for(mask).filter_map(|call| self.notifiable_since(call)).min()
            else {
                continue;
            };

            let free_for = self.now - free_since.max(notifiable_since);
            if free_for > self.max_succession_time(free_since) {
                let names = key_indices(mask).map(|key| KEYS[key]).collect::<Vec<_>>().join(" with ");
                let message = format!("{names} has been free for {} ms, although a call waits", free_for as f64 / 1e6);
                self.violate("succession", message);
            }
        }
    }

    /// Checks that blocked event loops, which do not accept their grants, delay other processes only briefly.
    fn check_unaccepted_grants(&mut self) {
        let has_running_waiter = self.waiters().any(|call| !self.processes[call.op.process].is_stalled);
        let has_holder = self.calls.held().next().is_some();
        self.unheld_since = if has_running_waiter && !has_holder { self.now.min(self.unheld_since) } else { Time::MAX };

        let stalled_count = self.processes.iter().filter(|process| process.is_stalled).count() as Time;
        let is_overdue = self.now.saturating_sub(self.unheld_since) > (1 + stalled_count) * MAX_UNACCEPTED_GRANT;
        if is_overdue && self.plan.faults.iter().all(|fault| matches!(fault.kind, FaultKind::Stall { .. })) {
            self.violate("succession", "calls have waited for too long while no call holds a lock".to_owned());
        }
    }

    /// Returns for how long a key that became free at `free_since` may stay free.
    fn max_succession_time(&self, free_since: Time) -> Time {
        let eviction_timeout = MIN_EVICTION_TIMEOUT.max(4 * self.plan.latency.round_trip_ms() * MS);
        let round_count = if self.plan.has_semaphores || self.plan.has_shared_locks { MAX_SPLIT_VOTES } else { 1 };

        // One timeout is always allowed, because a server may release the key and notify a waiter before another server
        // has released it. Each process that may miss its notification costs one more.
        let is_unresponsive = |(index, process): &(usize, &Process)| {
            process.is_paused
                || process.disrupted_at.max(process.connected_at) + eviction_timeout > free_since
                || process.is_alive && !self.links_from(*index).iter().all(Link::is_working)
        };
        let unresponsive_count = self.processes.iter().enumerate().filter(is_unresponsive).count() as Time;

        // The waiters depend on their next poll in two cases. A process that resumes releases what it was granted, and
        // notifies nobody. And an unresponsive waiter is skipped by the process that notified it, which may be
        // unresponsive too.
        let has_just_resumed = |process: &Process| {
            !process.is_paused
                && process.disrupted_at > 0
                && free_since < process.disrupted_at + self.longest_poll_interval()
        };
        let recovery_time = if self.last_server_failure().is_some() {
            self.failure_detection_time()
        } else if unresponsive_count > 1 || self.processes.iter().any(has_just_resumed) {
            self.longest_poll_interval()
        } else {
            0
        };

        // A waiter for several keys may be notified first, and then find another of its keys taken.
        let reserved_time = if self.has_overlapping_keys() { eviction_timeout } else { 0 };

        eviction_timeout * round_count * (1 + unresponsive_count) + reserved_time + recovery_time
    }

    /// Whether each waiter that could take these keys may be kept from them by a call for several keys that has
    /// priority. The scenarios with several keys check how long that lasts.
    fn is_kept_for_several_keys(&self, mask: u8) -> bool {
        let mut ready = self.waiters_for(mask).filter(|call| self.notifiable_since(call).is_some()).peekable();
        ready.peek().is_some() && ready.all(|call| self.is_behind_call_for_other_keys(call))
    }

    /// Whether an earlier call of the same process waits for one of this call's keys and for another.
    fn is_behind_call_for_other_keys(&self, call: &Call) -> bool {
        let mut earlier =
            self.waiters().filter(|other| other.op.process == call.op.process && other.order < call.order);
        earlier.any(|other| other.op.keys & call.op.keys != 0 && other.op.keys & !call.op.keys != 0)
    }

    fn has_overlapping_keys(&self) -> bool {
        self.calls.has_multi_key_call() && self.plan.ops.iter().any(|op| op.keys != self.plan.ops[0].keys)
    }

    /// Returns when a server last failed, since that server may have had the queue.
    fn last_server_failure(&self) -> Option<Time> {
        let started_faults = self.plan.faults.iter().zip(&self.has_fault_started).filter(|(_, started)| **started);
        started_faults
            .filter_map(|(fault, _)| match (fault.kind, fault.trigger) {
                (
                    FaultKind::FreezeServer { .. } | FaultKind::Restart { .. } | FaultKind::OutOfMemory { .. },
                    Trigger::At(at),
                ) => Some(at),
                _ => None,
            })
            .max()
    }

    /// Returns for how long waiters may still rely on the queue of a server that has failed.
    fn failure_detection_time(&self) -> Time {
        2 * self.plan.longest_timeout().as_nanos() as Time + self.longest_poll_interval()
    }

    /// Returns the longest sleep of a waiter that is not notified.
    fn longest_poll_interval(&self) -> Time {
        self.plan.ops.iter().map(|op| 2 * op.retry.delay_max.as_nanos() as Time).max().unwrap_or(0)
    }

    /// Returns since when a waiter has been able to react to a notification, or `None` if its process is not running or
    /// lacks a connection.
    fn notifiable_since(&self, call: &Call) -> Option<Time> {
        let process = &self.processes[call.op.process];
        let is_running = process.is_alive && !process.is_paused && !process.is_stalled;
        let is_connected = self.links_from(call.op.process).iter().all(Link::is_working);

        (is_running && is_connected).then(|| call.started_at.max(process.disrupted_at).max(process.connected_at))
    }

    /// Whether the key's intent lock or any of its permits is taken. Permits change hands all the time, so one of them
    /// may always be free, and a semaphore counts as free only if all of them are.
    fn is_in_use(&self, key: usize, permit_count: usize) -> bool {
        let has_intent_lock =
            self.plan.has_shared_locks && self.exists_on_any_server(&format!("{}{INTENT_SUFFIX}", KEYS[key]));
        has_intent_lock || (0..permit_count).any(|permit| self.exists_on_any_server(&permit_key(key, permit)))
    }

    /// Whether any server has an unexpired lock under this name. A crashed process may have left it on just one server.
    fn exists_on_any_server(&self, name: &str) -> bool {
        self.servers.iter().any(|server| {
            let now_ms = server.wall(self.now) / 1000;
            server.store.holder(name).is_some_and(|(_, expiry_ms)| expiry_ms >= now_ms)
        })
    }
}
