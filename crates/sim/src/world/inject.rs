//! Begins and ends the faults of a plan.

use quorlock_core::StoredValue;

use super::call::{CallState, KEYS};
use super::link::RECONNECT;
use super::process::Process;
use crate::clock::Time;
use crate::event::SimEvent;
use crate::plan::{FaultKind, PauseLength, Trigger};
use crate::simulation::Simulation;

impl Simulation {
    pub(crate) fn trigger(&mut self, is_now: impl Fn(Trigger) -> bool) {
        for index in 0..self.has_fault_started.len() {
            if !self.has_fault_started[index] && is_now(self.plan.faults[index].trigger) {
                self.schedule(self.now, SimEvent::StartFault(index));
            }
        }
    }

    pub(crate) fn inject(&mut self, index: usize) {
        let kind = self.plan.faults[index].kind;
        if self.is_healed || !self.is_fault_allowed(kind) {
            return;
        }
        if let Some(later) = self.faults_deferred_until() {
            // The server has a new lock, which may be on a bare majority.
            self.schedule(later, SimEvent::StartFault(index));
            return;
        }
        if std::mem::replace(&mut self.has_fault_started[index], true) {
            return;
        }
        self.stats.faults += 1;
        self.trace.note(self.now, [20, index as u64, 0], || format!("fault: {kind:?}"));
        let now = self.now;
        let over = |duration: Time| (now + duration.max(1), SimEvent::EndFault(index));
        let mend = match kind {
            FaultKind::Pause { process, duration } => {
                let duration = self.pause_span(process, duration);
                let place = &mut self.processes[process];
                (place.is_paused, place.disturbed) = (true, now);
                Some(over(duration))
            }
            FaultKind::Stall { process, duration } => {
                let place = &mut self.processes[process];
                (place.is_stalled, place.disturbed) = (true, now);
                Some(over(duration))
            }
            FaultKind::Crash { process, duration } => {
                self.crash(process);
                Some(over(duration))
            }
            FaultKind::FreezeServer { server, duration } => {
                self.servers[server].is_stopped = self.servers[server].is_up;
                Some(over(duration))
            }
            FaultKind::Lag { server, delay, duration } => {
                self.servers[server].lag = delay;
                Some(over(duration))
            }
            FaultKind::Restart { server, duration, data_loss } => {
                if self.servers[server].is_up {
                    self.kill(server, duration, data_loss);
                }
                None
            }
            FaultKind::ResetConnection { process, node, delivers_in_flight, delay } => {
                self.cut(process, node, delivers_in_flight.then_some(delay));
                None
            }
            FaultKind::Partition { process, node, blocks_requests, blocks_replies, duration } => {
                let link = self.link(process, node);
                link.held_there += u32::from(blocks_requests);
                link.held_back += u32::from(blocks_replies);
                Some(over(duration))
            }
            FaultKind::Duplicate { process, node, delay } => {
                self.link(process, node).duplicate = Some(delay);
                None
            }
            FaultKind::OutOfMemory { server, duration } => {
                self.servers[server].fill(1);
                Some(over(duration))
            }
            FaultKind::ClockJump { server, ms } => {
                self.servers[server].clock.wall += ms * 1000;
                None
            }
            FaultKind::Flush { server, fences } => {
                let flushed = &mut self.servers[server].server;
                if fences {
                    flushed.delete_all()
                } else {
                    flushed.delete_locks()
                }
                self.publish(server);
                None
            }
            FaultKind::Delete { server, key } => {
                self.servers[server].server.delete(KEYS[usize::from(key)]);
                self.publish(server);
                None
            }
            FaultKind::ForeignWrite { server, key, ms } => {
                let key = KEYS[usize::from(key)].into();
                let site = &mut self.servers[server];
                site.expire(now);
                let expiry = ms.map(|ms| site.wall(now) / 1000 + ms);
                if !site.server.locks().contains_key(&key) {
                    site.server.set(&key, StoredValue::Text("another's".to_owned()), expiry);
                    self.publish(server);
                }
                None
            }
            FaultKind::DnsChange { process, from, to } => {
                self.apply_dns_change(process, from, to);
                self.processes[process].moved = self.now;
                None
            }
        };
        if let Some((at, next)) = mend {
            self.schedule(at, next);
        }
    }

    /// How long a pause lasts. It may end about when the locks of the process end.
    fn pause_span(&mut self, process: usize, duration: PauseLength) -> Time {
        let past = match duration {
            PauseLength::For(duration) => return duration,
            PauseLength::PastDeadline(past) => past,
        };
        let place = &mut self.processes[process];
        let moment = place.read_clock(self.now);
        let held = self.calls.held().filter(|(_, call, _)| call.op.process == process);
        let last = held.map(|(_, call, _)| place.core.remaining(moment, call.slot)).max();
        let deadline = last.map_or(self.now, |left| place.clock.time_of(moment + left));
        deadline.saturating_add_signed(past).saturating_sub(self.now)
    }

    pub(crate) fn mend(&mut self, index: usize) {
        if !self.has_fault_started[index] {
            return;
        }
        let kind = self.plan.faults[index].kind;
        self.trace.note(self.now, [21, index as u64, 0], || format!("over: {kind:?}"));
        match kind {
            FaultKind::Pause { process, .. } => self.resume(process),
            FaultKind::Stall { process, .. } => self.unblock(process),
            FaultKind::Crash { process, .. } => self.revive(process),
            FaultKind::FreezeServer { server, .. } => self.proceed(server),
            FaultKind::Lag { server, .. } => self.servers[server].lag = 0,
            FaultKind::Partition { process, node, blocks_requests, blocks_replies, .. } => {
                let link = self.link(process, node);
                link.held_there = link.held_there.saturating_sub(u32::from(blocks_requests));
                link.held_back = link.held_back.saturating_sub(u32::from(blocks_replies));
                self.free_link(process, node);
            }
            FaultKind::OutOfMemory { server, .. } => {
                self.servers[server].fill(-1);
            }
            _ => {}
        }
    }

    /// Continues a process. The seed decides how the waiting events of its two threads are mixed.
    pub(crate) fn resume(&mut self, process: usize) {
        let now = self.now;
        let place = &mut self.processes[process];
        if !std::mem::take(&mut place.is_paused) {
            return;
        }
        place.disturbed = now;
        let stash = std::mem::take(&mut place.stash);
        let is_thread = |next: &SimEvent| !matches!(next.recipient(), Some((_, false)));
        let (mut thread, mut network): (Vec<_>, Vec<_>) = stash.into_iter().partition(is_thread);
        thread.reverse();
        network.reverse();
        let share = self.rng.pick(&[0, 50, 100]);
        while self.violation.is_none() {
            let of_thread = network.is_empty() || (!thread.is_empty() && self.rng.percent(share));
            let Some(next) = (if of_thread { thread.pop() } else { network.pop() }) else { return };
            self.dispatch(next);
            self.check_invariants();
        }
    }

    pub(crate) fn unblock(&mut self, process: usize) {
        let now = self.now;
        let place = &mut self.processes[process];
        place.is_stalled = false;
        place.disturbed = now;
        for next in std::mem::take(&mut place.thread_stash) {
            self.dispatch(next);
            self.check_invariants();
        }
    }

    pub(crate) fn proceed(&mut self, server: usize) {
        self.servers[server].is_stopped = false;
        for next in std::mem::take(&mut self.servers[server].stash) {
            self.dispatch(next);
        }
    }

    pub(crate) fn free_link(&mut self, process: usize, node: usize) {
        for next in std::mem::take(&mut self.link(process, node).stash) {
            self.dispatch(next);
        }
    }

    fn crash(&mut self, process: usize) {
        let place = &mut self.processes[process];
        if !place.is_alive {
            return;
        }
        (place.is_alive, place.disturbed) = (false, self.now);
        (place.is_paused, place.is_stalled) = (false, false);
        (place.stash, place.thread_stash) = (Vec::new(), Vec::new());
        place.calls.clear();
        let lost: Vec<usize> =
            self.calls.open.iter().copied().filter(|call| self.calls.process(*call) == process).collect();
        lost.into_iter().for_each(|call| self.calls.close(call));
        let delivers_in_flight = self.rng.percent(70).then_some(0);
        for node in 0..self.plan.config.node_count {
            self.cut(process, node, delivers_in_flight);
            let link = self.link(process, node);
            link.is_up = false;
            link.outstanding.clear();
            (link.silent, link.is_supervised, link.delay) = (None, false, RECONNECT);
        }
    }

    /// Starts a new process in place of a killed one.
    pub(crate) fn revive(&mut self, process: usize) {
        let place = &self.processes[process];
        if place.is_alive {
            return;
        }
        let incarnation = place.incarnation + 1;
        let clock = place.clock.clone();
        if let Some(new) = self.plan.memberships.last().cloned() {
            // In a rolling deployment, a process that starts again has the new list of nodes.
            self.plan.memberships[process] = new;
        }
        self.processes[process] = Process::new(
            &self.plan.process_config(process),
            &clock,
            incarnation,
            self.plan.seed,
            process as u64,
            self.now,
        );
        self.processes[process].disturbed = self.now;
        for node in self.plan.nodes_used_by(process) {
            self.schedule(self.now, SimEvent::Connect { process, node, incarnation });
        }
    }

    /// Whether a call waits for these keys in a process that runs.
    pub(crate) fn is_wanted(&self, mask: u8) -> bool {
        self.calls.open.iter().any(|index| {
            let call = &self.calls.list[*index];
            let place = &self.processes[call.op.process];
            call.stage == CallState::Waiting && call.op.keys == mask && !place.is_paused && !place.is_stalled
        })
    }
}
