//! What users do with locks: they wait, hold, extend, cancel and release.

use std::time::Duration;

use quorlock_core::{AcquireParams, ClientEvent, ClientEventKind, Event};

use super::call::{CallState, Hold};
use crate::event::SimEvent;
use crate::plan::{Cancel, Trigger};
use crate::simulation::Simulation;
use crate::trace::short;

impl Simulation {
    pub(crate) fn begin_call(&mut self, index: usize) {
        let process = self.calls.process(index);
        if !self.processes[process].is_alive {
            return;
        }
        self.stats.calls += 1;
        let place = &mut self.processes[process];
        let moment = place.read_clock(self.now);
        let slot = place.core.reserve(place.client);
        place.calls.insert(slot, index);
        let first_step = place.steps;
        let order = self.calls.open(index);
        let call = &mut self.calls.list[index];
        (call.stage, call.slot, call.since, call.order) = (CallState::Waiting, slot, moment, order);
        (call.first_step, call.began) = (first_step, self.now);
        let (op, keys) = (call.op.clone(), call.keys.clone());
        let asked = AcquireParams {
            mode: op.mode,
            keep_until_ttl: op.is_kept,
            ..AcquireParams::new(keys, op.ttl, op.renew, op.retry)
        };
        self.trace.note(self.now, [10, process as u64, index as u64], || {
            format!("process {process} calls ({index}) for {:?}, {:?}, {:?}", asked.keys, op.ttl, op.retry.wait)
        });
        self.step(process, Event::Acquire { slot, params: asked });
        if let Some(Cancel::After(duration)) = op.cancel {
            self.schedule(self.now + duration, SimEvent::CancelCall(index));
        }
    }

    pub(crate) fn cancel_call(&mut self, index: usize) {
        let call = &mut self.calls.list[index];
        if call.stage == CallState::Waiting {
            call.stage = CallState::Leaving;
            let (process, slot) = (call.op.process, call.slot);
            // The next call of the process begins to wait only now.
            self.processes[process].passed = [0; 8];
            self.trace.note(self.now, [11, process as u64, index as u64], || format!("call {index} is given up"));
            self.step(process, Event::Cancel { slot });
        }
    }

    /// Cancels the waiting calls whose process has made as many steps as the plan says.
    pub(crate) fn cancel_at_step(&mut self, process: usize) {
        let steps = self.processes[process].steps;
        for place in 0..self.calls.open.len() {
            let index = self.calls.open[place];
            let call = &mut self.calls.list[index];
            if call.op.process == process
                && call.stage == CallState::Waiting
                && let Some(Cancel::AtStep(step)) = call.op.cancel
                && steps >= call.first_step + step
            {
                call.op.cancel = None;
                self.schedule(self.now, SimEvent::CancelCall(index));
            }
        }
    }

    /// The JavaScript thread takes its notices.
    pub(crate) fn collect(&mut self, process: usize, incarnation: u32) {
        let place = &mut self.processes[process];
        if place.incarnation != incarnation || !place.is_alive {
            return;
        }
        place.is_called = false;
        let client = place.client;
        let moment = place.read_clock(self.now);
        place.core.step(moment, &mut place.draws, Event::Heartbeat { client });
        while let Some(notice) = self.processes[process].core.next_event(client) {
            self.take(process, notice);
        }
        while self.processes[process].core.next_change(client).is_some() {}
        self.flush_requests(process);
    }

    fn take(&mut self, process: usize, notice: ClientEvent) {
        let Some(index) = self.processes[process].calls.get(&notice.slot).copied() else {
            self.violate("no_leaks", format!("a notice for nobody: {notice:?}"));
            return;
        };
        let stage = self.calls.list[index].stage;
        self.trace.note(self.now, [12, process as u64, index as u64], || {
            format!("process {process} hears of call {index}: {:?}", notice.kind)
        });
        match notice.kind {
            ClientEventKind::Granted => {
                let place = &mut self.processes[process];
                let moment = place.read_clock(self.now);
                let grant = place.core.accept(moment, &mut place.draws, notice);
                match grant {
                    // Clocks may run at speeds that differ by 1 %.
                    Some(_) if self.now < self.plan.version_barrier_until / 20 * 19 => {
                        self.violate(
                            "version_barrier_honoured",
                            format!("call {index} is granted beside a later version"),
                        );
                    }
                    // Nobody would release this lock.
                    Some(_) if stage != CallState::Waiting => {
                        self.violate("cancel_is_final", format!("call {index} was given up, and is granted"));
                    }
                    Some(grant) => self.hold(index, grant.id, grant.token, grant.permit),
                    None => self.note_unused_grant(index),
                }
            }
            ClientEventKind::Failed(verdict) => {
                let failure = self.processes[process].core.take_failure(notice.slot);
                self.check_errors_explained(index, verdict, failure.as_ref());
                self.check_bounded_wait(index);
                let must_succeed =
                    self.calls.list[index].is_probe || self.plan.has_shared_locks && self.plan.forbids_lock_loss;
                if must_succeed && !self.plan.has_large_clock_jump() {
                    self.violate("liveness", format!("call {index} is not granted, though nothing is wrong any more"));
                }
                self.calls.close(index);
            }
            ClientEventKind::Cancelled => self.calls.close(index),
            ClientEventKind::Released(_) => self.calls.close(index),
            ClientEventKind::Lost(reason) => {
                if self.plan.forbids_lock_loss {
                    self.violate("reclaim_keeps_locks", format!("call {index} has lost its lock: {reason:?}"));
                }
                if reason == quorlock_core::LossReason::QuorumLost
                    && stage == CallState::Held
                    && self.plan.preserves_keys()
                {
                    self.violate(
                        "no_false_loss",
                        format!("call {index} hears that its keys are gone, though no server has lost any"),
                    );
                }
                if let Some(hold) = &mut self.calls.list[index].hold {
                    hold.is_lost = true;
                }
                if self.calls.list[index].op.releases_on_loss && stage == CallState::Held {
                    self.release_call(index);
                }
            }
            _ => {}
        }
    }

    fn hold(&mut self, index: usize, id: quorlock_core::LockId, token: u64, permit: usize) {
        self.check_bounded_wait(index);
        self.stats.grants += 1;
        let call = &mut self.calls.list[index];
        call.stage = CallState::Held;
        let (process, op) = (call.op.process, call.op.clone());
        let hold = Hold { id, permit, since: self.now, extended_at: 0, is_lost: false, round: 0, gone: 0 };
        self.calls.hold(index, hold);
        self.trace.note(self.now, [13, index as u64, token], || {
            format!("call {index} holds by {}, token {token}", short(id))
        });
        self.check_local_order(index);
        self.check_keep_honoured(index);
        self.check_expires_after_crash(index);
        self.check_time_slice(index, id);
        self.check_token(index, token);
        self.schedule(self.now + op.hold_for, SimEvent::FinishCall(index));
        if let Some((after, _)) = op.extend {
            self.schedule(self.now + after, SimEvent::ExtendCall(index));
        }
        self.processes[process].grants += 1;
        let nth = self.processes[process].grants;
        self.trigger(
            |trigger| matches!(trigger, Trigger::Granted { process: of, nth: n } if of == process && n == nth),
        );
    }

    pub(crate) fn is_valid(&mut self, index: usize) -> bool {
        let call = &self.calls.list[index];
        if call.stage != CallState::Held || call.hold.as_ref().is_none_or(|hold| hold.is_lost) {
            return false;
        }
        let (process, slot) = (call.op.process, call.slot);
        let place = &mut self.processes[process];
        let moment = place.read_clock(self.now);
        place.core.remaining(moment, slot) > Duration::ZERO
    }

    pub(crate) fn extend_call(&mut self, index: usize) {
        let call = &self.calls.list[index];
        if call.stage == CallState::Held
            && let Some((_, ttl)) = call.op.extend
        {
            let (process, slot) = (call.op.process, call.slot);
            self.trace
                .note(self.now, [14, process as u64, index as u64], || format!("call {index} extends by {ttl:?}"));
            self.step(process, Event::Extend { slot, ttl });
        }
    }

    /// The holder has done its work.
    pub(crate) fn finish_call(&mut self, index: usize) {
        if self.calls.list[index].stage == CallState::Held {
            self.release_call(index);
        }
    }

    fn release_call(&mut self, index: usize) {
        let is_kept = self.calls.list[index].op.is_kept;
        if is_kept {
            self.note_kept(index);
        }
        let call = &mut self.calls.list[index];
        call.stage = CallState::Releasing;
        let (process, slot) = (call.op.process, call.slot);
        self.note_release(index);
        self.calls.forget(index);
        self.trace.note(self.now, [16, process as u64, index as u64], || format!("call {index} releases"));
        self.step(process, if is_kept { Event::Finish { slot } } else { Event::Release { slot } });
    }
}
