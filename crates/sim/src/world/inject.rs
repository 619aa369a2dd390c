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
        for index in 0..self.begun.len() {
            if !self.begun[index] && is_now(self.plan.faults[index].when) {
                self.push(self.now, SimEvent::Fault(index));
            }
        }
    }

    pub(crate) fn inject(&mut self, index: usize) {
        let what = self.plan.faults[index].what;
        if self.is_healed || !self.is_allowed(what) {
            return;
        }
        if let Some(later) = self.settles_at() {
            // The server has a new lock, which may be on a bare majority.
            self.push(later, SimEvent::Fault(index));
            return;
        }
        if std::mem::replace(&mut self.begun[index], true) {
            return;
        }
        self.figures.faults += 1;
        self.trace.note(self.now, [20, index as u64, 0], || format!("fault: {what:?}"));
        let now = self.now;
        let over = |span: Time| (now + span.max(1), SimEvent::EndFault(index));
        let mend = match what {
            FaultKind::Pause { process, span } => {
                let span = self.pause_span(process, span);
                let place = &mut self.processes[process];
                (place.is_paused, place.disturbed) = (true, now);
                Some(over(span))
            }
            FaultKind::Stall { process, span } => {
                let place = &mut self.processes[process];
                (place.is_stalled, place.disturbed) = (true, now);
                Some(over(span))
            }
            FaultKind::Crash { process, span } => {
                self.crash(process);
                Some(over(span))
            }
            FaultKind::FreezeServer { server, span } => {
                self.sites[server].is_stopped = self.sites[server].is_up;
                Some(over(span))
            }
            FaultKind::Lag { server, delay, span } => {
                self.sites[server].lag = delay;
                Some(over(span))
            }
            FaultKind::Restart { server, span, forgets } => {
                if self.sites[server].is_up {
                    self.kill(server, span, forgets);
                }
                None
            }
            FaultKind::ResetConnection { process, node, arrives, late } => {
                self.cut(process, node, arrives.then_some(late));
                None
            }
            FaultKind::Partition { process, node, there, back, span } => {
                let link = self.link(process, node);
                link.held_there += u32::from(there);
                link.held_back += u32::from(back);
                Some(over(span))
            }
            FaultKind::Duplicate { process, node, late } => {
                self.link(process, node).duplicate = Some(late);
                None
            }
            FaultKind::OutOfMemory { server, span } => {
                self.sites[server].fill(1);
                Some(over(span))
            }
            FaultKind::ClockJump { server, ms } => {
                self.sites[server].clock.wall += ms * 1000;
                None
            }
            FaultKind::Flush { server, fences } => {
                let flushed = &mut self.sites[server].server;
                if fences {
                    flushed.delete_all()
                } else {
                    flushed.delete_locks()
                }
                self.publish(server);
                None
            }
            FaultKind::Delete { server, key } => {
                self.sites[server].server.delete(KEYS[usize::from(key)]);
                self.publish(server);
                None
            }
            FaultKind::ForeignWrite { server, key, ms } => {
                let key = KEYS[usize::from(key)].into();
                let site = &mut self.sites[server];
                site.expire(now);
                let expiry = ms.map(|ms| site.wall(now) / 1000 + ms);
                if !site.server.locks().contains_key(&key) {
                    site.server.set(&key, StoredValue::Text("another's".to_owned()), expiry);
                    self.publish(server);
                }
                None
            }
            FaultKind::DnsChange { process, from, to } => {
                self.follow_name(process, from, to);
                self.processes[process].moved = self.now;
                None
            }
        };
        if let Some((at, next)) = mend {
            self.push(at, next);
        }
    }

    /// How long a pause lasts. It may end about when the locks of the process end.
    fn pause_span(&mut self, process: usize, span: PauseLength) -> Time {
        let past = match span {
            PauseLength::For(span) => return span,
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
        if !self.begun[index] {
            return;
        }
        let what = self.plan.faults[index].what;
        self.trace.note(self.now, [21, index as u64, 0], || format!("over: {what:?}"));
        match what {
            FaultKind::Pause { process, .. } => self.resume(process),
            FaultKind::Stall { process, .. } => self.unblock(process),
            FaultKind::Crash { process, .. } => self.revive(process),
            FaultKind::FreezeServer { server, .. } => self.proceed(server),
            FaultKind::Lag { server, .. } => self.sites[server].lag = 0,
            FaultKind::Partition { process, node, there, back, .. } => {
                let link = self.link(process, node);
                link.held_there = link.held_there.saturating_sub(u32::from(there));
                link.held_back = link.held_back.saturating_sub(u32::from(back));
                self.free_link(process, node);
            }
            FaultKind::OutOfMemory { server, .. } => {
                self.sites[server].fill(-1);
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
        let is_thread = |next: &SimEvent| !matches!(next.process(), Some((_, false)));
        let (mut thread, mut network): (Vec<_>, Vec<_>) = stash.into_iter().partition(is_thread);
        thread.reverse();
        network.reverse();
        let share = self.rng.pick(&[0, 50, 100]);
        while self.violation.is_none() {
            let of_thread = network.is_empty() || (!thread.is_empty() && self.rng.percent(share));
            let Some(next) = (if of_thread { thread.pop() } else { network.pop() }) else { return };
            self.dispatch(next);
            self.check();
        }
    }

    pub(crate) fn unblock(&mut self, process: usize) {
        let now = self.now;
        let place = &mut self.processes[process];
        place.is_stalled = false;
        place.disturbed = now;
        for next in std::mem::take(&mut place.thread_stash) {
            self.dispatch(next);
            self.check();
        }
    }

    pub(crate) fn proceed(&mut self, server: usize) {
        self.sites[server].is_stopped = false;
        for next in std::mem::take(&mut self.sites[server].stash) {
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
        let arrives = self.rng.percent(70).then_some(0);
        for node in 0..self.plan.config.node_count {
            self.cut(process, node, arrives);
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
        let life = place.incarnation + 1;
        let clock = place.clock.clone();
        if let Some(new) = self.plan.lists.last().cloned() {
            // In a rolling deployment, a process that starts again has the new list of nodes.
            self.plan.lists[process] = new;
        }
        self.processes[process] =
            Process::new(&self.plan.config_of(process), &clock, life, self.plan.seed, process as u64, self.now);
        self.processes[process].disturbed = self.now;
        for node in self.plan.nodes_of(process) {
            self.push(self.now, SimEvent::Connect { process, node, life });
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
