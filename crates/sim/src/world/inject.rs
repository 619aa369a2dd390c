//! Fault injection: starts and ends the faults of a plan. [`FaultKind`] describes what each fault models.
//!
//! A pause, a stall, a freeze or a partition loses nothing. The affected process, server or link buffers its events,
//! and they are dispatched again when the fault ends.

use quorlock_core::StoredValue;

use super::call::KEYS;
use super::link::MIN_RECONNECT_BACKOFF;
use super::process::Process;
use crate::clock::Time;
use crate::event::SimEvent;
use crate::plan::{FaultKind, PauseLength, Trigger};
use crate::simulation::Simulation;

impl Simulation {
    /// Schedules the faults with this trigger to start now.
    pub(crate) fn trigger_faults(&mut self, trigger: Trigger) {
        for index in 0..self.has_fault_started.len() {
            if !self.has_fault_started[index] && self.plan.faults[index].trigger == trigger {
                self.schedule(self.now, SimEvent::StartFault(index));
            }
        }
    }

    /// Starts a fault of the plan, unless the history has healed or the fault would break an assumption.
    pub(crate) fn start_fault(&mut self, index: usize) {
        let kind = self.plan.faults[index].kind;
        if self.is_healed || !self.is_fault_allowed(kind) {
            return;
        }

        // The flaky server has just granted a lock, which may exist on no more than a bare majority so far.
        if let Some(later) = self.faults_deferred_until() {
            self.schedule(later, SimEvent::StartFault(index));
            return;
        }

        if self.has_fault_started[index] {
            return;
        }
        self.has_fault_started[index] = true;
        self.stats.faults += 1;
        self.trace.record(self.now, [20, index as u64, 0], || format!("fault starts: {kind:?}"));

        if let Some(duration) = self.apply_fault(kind) {
            self.schedule(self.now + duration.max(1), SimEvent::EndFault(index));
        }
    }

    /// Applies a fault to the world. Returns its duration if [`Self::end_fault`] has to undo it.
    fn apply_fault(&mut self, kind: FaultKind) -> Option<Time> {
        let now = self.now;

        match kind {
            FaultKind::Pause { process, duration } => {
                let duration = self.pause_duration(process, duration);
                self.processes[process].is_paused = true;
                self.processes[process].disrupted_at = now;
                Some(duration)
            }
            FaultKind::Stall { process, duration } => {
                self.processes[process].is_stalled = true;
                self.processes[process].disrupted_at = now;
                Some(duration)
            }
            FaultKind::Crash { process, duration } => {
                self.crash_process(process);
                Some(duration)
            }
            FaultKind::FreezeServer { server, duration } => {
                self.servers[server].freeze();
                Some(duration)
            }
            FaultKind::Lag { server, delay, duration } => {
                self.servers[server].lag = delay;
                Some(duration)
            }
            FaultKind::Throttle { server, service_time, duration } => {
                self.servers[server].service_time = service_time;
                Some(duration)
            }
            FaultKind::Restart { server, duration, data_loss } => {
                if self.servers[server].is_up {
                    self.kill_server(server, duration, data_loss);
                }
                None
            }
            FaultKind::ResetConnection { process, node, delivers_in_flight, delay } => {
                self.reset_connection(process, node, delivers_in_flight.then_some(delay));
                None
            }
            FaultKind::Partition { process, node, blocks_requests, blocks_replies, duration } => {
                let link = self.link(process, node);
                link.request_partitions += u32::from(blocks_requests);
                link.reply_partitions += u32::from(blocks_replies);
                Some(duration)
            }
            FaultKind::Duplicate { process, node, delay } => {
                self.link(process, node).duplicate_delay = Some(delay);
                None
            }
            FaultKind::OutOfMemory { server, duration } => {
                self.servers[server].start_oom_fault();
                Some(duration)
            }
            FaultKind::Deny { server, permission, duration } => {
                self.servers[server].denied = Some(permission);
                Some(duration)
            }
            FaultKind::ClockJump { server, ms } => {
                self.servers[server].clock.wall += ms * 1000;
                None
            }
            FaultKind::Flush { server, fences } => {
                if fences {
                    self.servers[server].store.delete_all();
                } else {
                    self.servers[server].store.delete_locks();
                }
                self.publish(server);
                None
            }
            FaultKind::Delete { server, key } => {
                self.servers[server].store.delete(KEYS[usize::from(key)]);
                self.publish(server);
                None
            }
            FaultKind::ForeignWrite { server, key, ms } => {
                self.write_foreign_key(server, KEYS[usize::from(key)], ms);
                None
            }
            FaultKind::DnsChange { process, from, to } => {
                self.apply_dns_change(process, from, to);
                self.processes[process].dns_changed_at = now;
                None
            }
        }
    }

    /// Returns how long a pause lasts that begins now.
    fn pause_duration(&mut self, process: usize, length: PauseLength) -> Time {
        let offset_ns = match length {
            PauseLength::For(duration) => return duration,
            PauseLength::PastDeadline(offset_ns) => offset_ns,
        };

        let state = &mut self.processes[process];
        let local_now = state.read_clock(self.now);
        let holders = self.calls.held().filter(|(_, call, _)| call.op.process == process);
        let longest_validity = holders.map(|(_, call, _)| state.engine.remaining(local_now, call.slot)).max();

        let deadline = longest_validity.map_or(self.now, |validity| state.clock.time_of(local_now + validity));
        deadline.saturating_add_signed(offset_ns).saturating_sub(self.now)
    }

    /// Sets a key as another program would, provided that the key is free.
    fn write_foreign_key(&mut self, server: usize, key: &str, ttl_ms: Option<u64>) {
        let state = &mut self.servers[server];
        state.expire(self.now);
        if state.store.locks().contains_key(key) {
            return;
        }

        let expiry_ms = ttl_ms.map(|ttl_ms| state.wall(self.now) / 1000 + ttl_ms);
        state.store.set(&key.into(), StoredValue::Text("another's".to_owned()), expiry_ms);
        self.publish(server);
    }

    /// Ends a fault of the plan. This does no harm if healing has ended the fault already.
    pub(crate) fn end_fault(&mut self, index: usize) {
        if !self.has_fault_started[index] {
            return;
        }

        let kind = self.plan.faults[index].kind;
        self.trace.record(self.now, [21, index as u64, 0], || format!("fault ends: {kind:?}"));

        match kind {
            FaultKind::Pause { process, .. } => self.resume_process(process),
            FaultKind::Stall { process, .. } => self.end_stall(process),
            FaultKind::Crash { process, .. } => self.restart_process(process),
            FaultKind::FreezeServer { server, .. } => self.unfreeze_server(server),
            FaultKind::Lag { server, .. } => self.servers[server].lag = 0,
            FaultKind::Throttle { server, .. } => self.servers[server].service_time = 0,
            FaultKind::Partition { process, node, blocks_requests, blocks_replies, .. } => {
                let link = self.link(process, node);
                link.request_partitions = link.request_partitions.saturating_sub(u32::from(blocks_requests));
                link.reply_partitions = link.reply_partitions.saturating_sub(u32::from(blocks_replies));
                self.redeliver_blocked_messages(process, node);
            }
            FaultKind::OutOfMemory { server, .. } => self.servers[server].end_oom_fault(),
            FaultKind::Deny { server, .. } => self.servers[server].denied = None,
            _ => {}
        }
    }

    /// Resumes a paused process.
    ///
    /// Its JavaScript thread and its I/O thread then race to catch up, so the seed decides how their buffered events
    /// are interleaved. The events of each thread stay in order.
    pub(crate) fn resume_process(&mut self, process: usize) {
        let state = &mut self.processes[process];
        if !state.is_paused {
            return;
        }
        state.is_paused = false;
        state.disrupted_at = self.now;

        let needs_js_thread = |event: &SimEvent| !matches!(event.recipient(), Some((_, false)));
        let (mut js_events, mut io_events): (Vec<_>, Vec<_>) =
            std::mem::take(&mut state.buffered_events).into_iter().partition(needs_js_thread);
        js_events.reverse();
        io_events.reverse();

        let js_first_percent = self.rng.pick(&[0, 50, 100]);
        while self.violation.is_none() {
            let is_js_next = io_events.is_empty() || (!js_events.is_empty() && self.rng.percent(js_first_percent));
            let next = if is_js_next { js_events.pop() } else { io_events.pop() };
            let Some(event) = next else { return };

            self.dispatch(event);
            self.check_invariants();
        }
    }

    /// Unblocks the JavaScript thread of a process.
    pub(crate) fn end_stall(&mut self, process: usize) {
        let state = &mut self.processes[process];
        state.is_stalled = false;
        state.disrupted_at = self.now;

        for event in std::mem::take(&mut state.buffered_js_events) {
            self.dispatch(event);
            self.check_invariants();
        }
    }

    /// Resumes a frozen server, which then executes the requests that have arrived in the meantime.
    pub(crate) fn unfreeze_server(&mut self, server: usize) {
        self.servers[server].is_frozen = false;

        for event in std::mem::take(&mut self.servers[server].buffered_requests) {
            self.dispatch(event);
        }
    }

    /// Delivers the messages that a partition has blocked. Another partition of the link may block them again.
    pub(crate) fn redeliver_blocked_messages(&mut self, process: usize, node: usize) {
        for event in std::mem::take(&mut self.link(process, node).blocked_messages) {
            self.dispatch(event);
        }
    }

    /// Ends a process. Its holders release nothing, so their keys stay on the servers until they expire.
    fn crash_process(&mut self, process: usize) {
        if !self.processes[process].is_alive {
            return;
        }
        self.note_dead_holders(process);

        // A process that is paused can only be killed.
        if self.plan.has_exit_hook && !self.processes[process].is_paused {
            self.run_exit_hook(process);
        }
        self.processes[process].kill(self.now);

        let own_calls: Vec<usize> =
            self.calls.open.iter().copied().filter(|call| self.calls.process(*call) == process).collect();
        for call in own_calls {
            self.calls.close(call, self.now);
        }

        // The last requests of the process usually still reach the servers.
        let orphan_delay = self.rng.percent(70).then_some(0);
        for node in 0..self.plan.config.node_count {
            self.reset_connection(process, node, orphan_delay);

            let link = self.link(process, node);
            link.is_up = false;
            link.in_flight.clear();
            link.is_lagging = false;
            link.unresponsive_since = None;
            link.has_timeout_check = false;
            link.reconnect_backoff = MIN_RECONNECT_BACKOFF;
        }
    }

    /// Shuts the client of a process down, and sends its last requests.
    fn run_exit_hook(&mut self, process: usize) {
        self.trace.record(self.now, [22, process as u64, 0], || format!("process {process} runs its exit hook"));
        self.stats.exits_of_holders +=
            self.calls.held().filter(|(_, call, _)| call.op.process == process).count() as u64;

        let state = &mut self.processes[process];
        let local_now = state.read_clock(self.now);
        state.engine.end_calls(local_now, &mut state.platform, state.client);
        self.flush_engine(process);
    }

    /// Replaces a killed process with a new incarnation, which has a new engine and must connect first.
    pub(crate) fn restart_process(&mut self, process: usize) {
        let previous = &self.processes[process];
        if previous.is_alive {
            return;
        }
        let incarnation = previous.incarnation + 1;

        // As in a rolling deployment, a restarted process has the new membership, which is that of the last process.
        if let Some(membership) = self.plan.memberships.last().cloned() {
            self.plan.memberships[process] = membership;
        }

        let config = self.plan.process_config(process);
        self.processes[process] =
            Process::new(&config, &previous.clock, incarnation, self.plan.seed, process as u64, self.now);
        self.processes[process].disrupted_at = self.now;
        if self.plan.adds_prefix_late && process > 0 {
            self.processes[process].use_other_prefix(&config, self.now);
        }

        for node in self.plan.nodes_used_by(process) {
            self.schedule(self.now, SimEvent::Connect { process, node, incarnation });
        }
    }
}
