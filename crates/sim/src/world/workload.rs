//! The application: it starts the calls of the plan, and then cancels them, or holds, extends and releases their locks.
//!
//! These handlers stand for code on the JavaScript thread, so they are delayed while that thread is stalled. They also
//! check the invariants that concern a single grant, failure or loss.

use std::time::Duration;

use quorlock_core::{
    AcquireFailure, AcquireParams, ClientEvent, ClientEventKind, EngineInput, LockId, LossReason, RoundRule, SlotIndex,
};

use super::call::{CallState, Hold};
use crate::event::SimEvent;
use crate::plan::{Cancel, Trigger};
use crate::simulation::Simulation;
use crate::trace::abbreviate_id;

impl Simulation {
    /// Starts a call, unless its process is dead.
    pub(crate) fn start_call(&mut self, index: usize) {
        let process = self.calls.process(index);
        if !self.processes[process].is_alive {
            return;
        }
        self.stats.calls += 1;

        let state = &mut self.processes[process];
        if state.has_other_prefix {
            state.add_client(self.now, "");
        }
        let local_now = state.read_clock(self.now);
        let slot = state.engine.reserve(state.client);
        state.call_by_slot.insert(slot, index);

        let order = self.calls.open(index);
        let call = &mut self.calls.all[index];
        call.state = CallState::Waiting;
        call.slot = slot;
        call.order = order;
        call.started_at = self.now;
        call.local_started_at = local_now;
        call.first_step = state.step_count;
        call.was_outage_known = !state.engine.can_grant_locks(local_now);

        let (op, keys) = (call.op.clone(), call.keys.clone());
        let params = AcquireParams {
            ticket: self.present_ticket(index),
            mode: op.mode,
            overtime: op.overtime,
            hold_for_ttl: op.is_held_for_ttl,
            ..AcquireParams::new(keys, op.ttl, op.renew, op.retry)
        };
        self.trace.record(self.now, [10, process as u64, index as u64], || {
            format!(
                "process {process} starts call {index}: {:?}, ttl {:?}, wait {:?}",
                params.keys, op.ttl, op.retry.wait
            )
        });
        self.step(process, EngineInput::Acquire { slot, params });

        if let Some(Cancel::After(delay)) = op.cancel {
            self.schedule(self.now + delay, SimEvent::CancelCall(index));
        }
    }

    /// Cancels a call if it is still waiting.
    pub(crate) fn cancel_call(&mut self, index: usize) {
        let call = &mut self.calls.all[index];
        if call.state != CallState::Waiting {
            return;
        }
        call.state = CallState::Cancelling;
        call.cancelled_at = Some(self.now);
        let process = call.op.process;
        let slot = call.slot;

        // The next call of this process only now begins to compete with other processes.
        self.processes[process].overtake_counts = [0; _];

        self.trace.record(self.now, [11, process as u64, index as u64], || format!("call {index} is cancelled"));
        self.step(process, EngineInput::Cancel { slot });
    }

    /// Schedules the cancellation of each waiter of this process whose [`Cancel::AtStep`] has been reached.
    pub(crate) fn cancel_at_step(&mut self, process: usize) {
        let step_count = self.processes[process].step_count;

        for position in 0..self.calls.open.len() {
            let index = self.calls.open[position];
            let call = &mut self.calls.all[index];
            if call.op.process == process
                && call.state == CallState::Waiting
                && let Some(Cancel::AtStep(step)) = call.op.cancel
                && step_count >= call.first_step + step
            {
                call.op.cancel = None;
                self.schedule(self.now, SimEvent::CancelCall(index));
            }
        }
    }

    /// Runs the JavaScript thread, which sends a heartbeat and handles all events that the engine has emitted.
    pub(crate) fn drain_events(&mut self, process: usize, incarnation: u32) {
        let state = &mut self.processes[process];
        if !state.is_live_incarnation(incarnation) {
            return;
        }
        state.is_drain_scheduled = false;

        let client = state.client;
        let local_now = state.read_clock(self.now);
        state.engine.step(local_now, &mut state.platform, EngineInput::Heartbeat { client });

        while let Some(event) = self.processes[process].engine.next_event(client) {
            self.on_client_event(process, event);
        }
        // The application ignores changes of node status.
        while self.processes[process].engine.next_node_change(client).is_some() {}

        self.flush_engine(process);
    }

    fn on_client_event(&mut self, process: usize, event: ClientEvent) {
        let Some(index) = self.processes[process].call_by_slot.get(&event.slot).copied() else {
            self.violate("no_leaks", format!("an event belongs to no call: {event:?}"));
            return;
        };
        self.trace.record(self.now, [12, process as u64, index as u64], || {
            format!("process {process} receives an event for call {index}: {:?}", event.kind)
        });

        self.check_answer(index, event.kind);
        match event.kind {
            ClientEventKind::Granted => self.on_granted(process, index, event),
            ClientEventKind::Failed(failure) => self.on_failed(process, index, event.slot, failure),
            ClientEventKind::Cancelled => self.calls.close(index, self.now),
            ClientEventKind::Released(result) => self.on_released(index, result),
            ClientEventKind::Lost(reason) => self.on_lost(index, reason),
            _ => {}
        }
    }

    /// Accepts a grant. The engine may have withdrawn it since it emitted the event.
    fn on_granted(&mut self, process: usize, index: usize, event: ClientEvent) {
        let state = &mut self.processes[process];
        let local_now = state.read_clock(self.now);
        let Some(grant) = state.engine.accept(local_now, &mut state.platform, event) else {
            self.note_unused_grant(index);
            self.observe_end_of_hold(index);
            return;
        };

        // Clock speeds may differ by 1 %, so the last 5 % of the version barrier are not checked.
        if self.now < self.plan.version_barrier_until / 20 * 19 {
            self.violate("version_barrier_honoured", format!("call {index} is granted despite the version barrier"));
        } else if self.calls.all[index].state != CallState::Waiting {
            // Nobody would release this lock.
            self.violate("cancel_is_final", format!("call {index} is granted after it was cancelled"));
        } else {
            self.start_holding(index, grant.id, grant.token, grant.permit);
        }
    }

    /// Records and checks a new holder, and schedules what it does with the lock.
    fn start_holding(&mut self, index: usize, id: LockId, token: u64, permit: usize) {
        self.check_bounded_wait(index);
        self.stats.grants += 1;
        match self.young_rounds.remove(id.as_bytes()) {
            Some(RoundRule::Wide { .. }) => self.stats.wide_grants += 1,
            Some(RoundRule::FullRestart) => self.stats.full_restart_grants += 1,
            Some(RoundRule::Normal) | None => self.stats.normal_grants += 1,
        }

        let call = &mut self.calls.all[index];
        call.state = CallState::Held;
        call.waited = Some(self.now - call.started_at);
        let op = call.op.clone();
        let hold = Hold {
            id,
            permit,
            granted_at: self.now,
            is_lost: false,
            is_left_to_expire: false,
            extended_at: 0,
            extension_seq: 0,
            refused_by: 0,
            unextended_until: 0,
        };
        self.calls.set_hold(index, hold);
        self.trace.record(self.now, [13, index as u64, token], || {
            format!("call {index} holds lock {}, token {token}", abbreviate_id(id))
        });

        self.check_redemption(index, id, permit);
        self.check_local_order(index);
        self.check_ttl_held(index);
        self.check_expires_after_crash(index);
        self.check_time_slice(index, id);
        self.check_token(index, token);

        self.schedule(self.now + op.hold_for, SimEvent::FinishCall(index));
        if let Some((delay, _)) = op.extend {
            self.schedule(self.now + delay, SimEvent::ExtendCall(index));
        }

        self.processes[op.process].grant_count += 1;
        self.trigger_faults(Trigger::Granted { process: op.process, nth: self.processes[op.process].grant_count });
    }

    fn on_failed(&mut self, process: usize, index: usize, slot: SlotIndex, failure: AcquireFailure) {
        let report = self.processes[process].engine.take_failure(slot);
        self.check_errors_explained(index, failure, report.as_ref());
        self.check_error_class(index, failure, report.as_ref());
        self.check_verdict(index, failure, report.as_ref());
        self.check_ticket_refusal(index);
        self.check_bounded_wait(index);

        let invariant = if self.calls.all[index].is_probe { Some("liveness") } else { self.plan.failure_violates };
        if let Some(invariant) = invariant
            && !self.plan.has_large_clock_jump()
        {
            self.violate(invariant, format!("call {index} has failed, although it had time enough"));
        }

        self.calls.close(index, self.now);
        if self.plan.is_one_job && (failure != AcquireFailure::Contended || self.calls.open.is_empty()) {
            self.violate(
                "job_runs",
                format!("call {index} ends with {failure:?}, and knows of nobody who runs the job"),
            );
        }
    }

    fn on_lost(&mut self, index: usize, reason: LossReason) {
        let is_held = self.calls.all[index].state == CallState::Held;

        if self.plan.forbids_lock_loss {
            self.violate("reclaim_keeps_locks", format!("call {index} has lost its lock: {reason:?}"));
        }
        if reason == LossReason::QuorumLost && is_held && self.plan.preserves_keys() {
            self.violate("no_false_loss", format!("call {index} has lost its quorum, although no server lost a key"));
        }

        if is_held {
            self.note_holder(self.calls.process(index), self.calls.all[index].op.keys);
            self.observe_end_of_hold(index);
        }

        let call = &mut self.calls.all[index];
        if let Some(hold) = &mut call.hold {
            hold.is_lost = true;
        }
        if call.op.releases_on_loss && is_held {
            self.release_call(index);
        } else if is_held {
            self.let_expire_if_cut_short(index);
        }
    }

    /// Does what the client does when a lock is lost early, and its holder goes on working.
    fn let_expire_if_cut_short(&mut self, index: usize) {
        let call = &mut self.calls.all[index];
        let Some(hold) = &mut call.hold else { return };
        let (process, slot) = (call.op.process, call.slot);

        let state = &self.processes[process];
        if state.engine.is_cut_short(state.clock.monotonic(self.now), slot) {
            hold.is_left_to_expire = true;
            self.step(process, EngineInput::LetExpire { slot });
        }
    }

    /// Extends a call's lock manually, unless the call has released it or left it to expire.
    pub(crate) fn extend_call(&mut self, index: usize) {
        let call = &mut self.calls.all[index];
        let Some((_, ttl)) = call.op.extend else { return };
        if call.state != CallState::Held {
            return;
        }
        // The client has marked such a lock as lost, and rejects its extension without asking the engine.
        if call.hold.as_ref().is_some_and(|hold| hold.is_left_to_expire) {
            return;
        }
        call.is_extending = true;

        let process = call.op.process;
        let slot = call.slot;
        self.trace.record(self.now, [14, process as u64, index as u64], || format!("call {index} extends by {ttl:?}"));
        self.step(process, EngineInput::Extend { slot, ttl });
    }

    /// Ends the work of a holder, which may have released its lock already because the lock was lost.
    pub(crate) fn finish_call(&mut self, index: usize) {
        if self.calls.all[index].state == CallState::Held {
            self.release_call(index);
        }
    }

    /// Releases a call's lock, transfers it, or lets the engine keep it until its ttl ends.
    fn release_call(&mut self, index: usize) {
        let is_held_for_ttl = self.calls.all[index].op.is_held_for_ttl;
        if is_held_for_ttl {
            self.note_held_for_ttl(index);
        }
        let transfer = self.begin_transfer(index);

        let call = &mut self.calls.all[index];
        call.state = CallState::Releasing;
        let process = call.op.process;
        let slot = call.slot;
        self.note_release(index);
        self.note_holder(process, self.calls.all[index].op.keys);
        self.observe_end_of_hold(index);
        self.calls.clear_hold(index);

        self.trace.record(self.now, [16, process as u64, index as u64], || format!("call {index} releases"));
        let release = if is_held_for_ttl { EngineInput::HoldForTtl { slot } } else { EngineInput::Release { slot } };
        self.step(process, transfer.unwrap_or(release));
    }

    /// Whether the application may rely on this call's lock now, as `lock.isHeld` would report.
    pub(crate) fn is_valid(&mut self, index: usize) -> bool {
        !self.remaining_validity(index).is_zero()
    }

    /// For how long the holder of a call may still rely on its lock, by its own clock.
    pub(crate) fn remaining_validity(&mut self, index: usize) -> Duration {
        let call = &self.calls.all[index];
        if call.state != CallState::Held || call.hold.as_ref().is_none_or(|hold| hold.is_lost) {
            return Duration::ZERO;
        }

        let state = &mut self.processes[call.op.process];
        let local_now = state.read_clock(self.now);
        state.engine.remaining(local_now, call.slot)
    }

    /// Whether a call waits for exactly this set of keys in a process that is neither paused nor stalled.
    pub(crate) fn has_running_waiter(&self, key_mask: u8) -> bool {
        self.calls.open.iter().any(|index| {
            let call = &self.calls.all[*index];
            let process = &self.processes[call.op.process];
            call.waits_for_key() && call.op.keys == key_mask && !process.is_paused && !process.is_stalled
        })
    }
}
