//! The invariants `busy_is_true` and `no_jam`, for the calls that must not take a split vote for a holder.
//!
//! The checks go by the holders that the servers have reported to a process, and by the locks that its application has
//! had. They know nothing of how the engine shares that among its calls.

use std::collections::{BTreeMap, BTreeSet};

use quorlock_core::{
    AcquireFailure, CallKind, Config, FailureReport, KeyState, Keys, LocalBlocker, Reply, SHARED_VALUE_SUFFIX,
};

use super::key_indices;
use crate::clock::{SECOND, Time};
use crate::plan::Crowd;
use crate::simulation::Simulation;
use crate::world::call::{Call, CallState, KEYS, permit_key};

/// No round takes longer than this.
const LONGEST_ROUND: Time = SECOND;

/// What a process has been able to learn about the holders of each key on the nodes, which may be a permit.
#[derive(Default)]
pub(crate) struct Observations {
    reads: BTreeMap<String, Vec<Read>>,
    /// For each key and node, when the last read that has been answered was sent.
    answered_reads: BTreeMap<(String, usize), Time>,
    /// When a call of the process last ceased to hold the key.
    held_until: BTreeMap<String, Time>,
    /// The same, for calls that were no readers.
    held_exclusively_until: BTreeMap<String, Time>,
    /// When the last request was sent that a node has refused because of an intent lock.
    behind_writer_at: BTreeMap<String, Time>,
    /// When a remote queue last reported the position of one of the process's waiters.
    enqueued_at: Option<Time>,
}

/// A node's report of a lock. Shared holders count as one.
struct Read {
    node: usize,
    holder: String,
    sent_at: Time,
    received_at: Time,
}

impl Simulation {
    /// Notes what a node has replied to a request for these keys.
    pub(crate) fn observe_reply(&mut self, process: usize, node: usize, keys: &Keys, sent_at: Time, reply: &Reply) {
        let observations = &mut self.processes[process].observations;
        if matches!(reply, Reply::Enqueued(_)) {
            observations.enqueued_at = Some(self.now);
        }

        if let Some(vote) = reply.vote() {
            let behind_writer = keys.iter().enumerate().filter(|(key, _)| vote.behind_writer.contains(*key));
            for (_, key) in behind_writer {
                let at = observations.behind_writer_at.entry(key.to_owned()).or_default();
                *at = sent_at.max(*at);
            }
        }

        let Reply::Holders(states) = reply else { return };
        for (key, state) in keys.iter().zip(states) {
            observations.answered_reads.insert((key.to_owned(), node), sent_at);
            let holder = match state {
                KeyState::Held { value, .. } if value.ends_with(SHARED_VALUE_SUFFIX) => SHARED_VALUE_SUFFIX,
                KeyState::Held { value, .. } => value,
                KeyState::NotALock(_) => "other data",
                KeyState::Free | KeyState::Error(_) => continue,
            };
            let read = Read { node, holder: holder.to_owned(), sent_at, received_at: self.now };
            observations.reads.entry(key.to_owned()).or_default().push(read);
        }
    }

    /// Notes that a call has had its lock until now. The permit of a grant that it has not accepted is unknown.
    pub(crate) fn observe_end_of_hold(&mut self, index: usize) {
        let Call { op, hold, .. } = &self.calls.all[index];
        let permits = hold.as_ref().map_or(0..op.mode.permit_count(), |hold| hold.permit..hold.permit + 1);

        for key in key_indices(op.keys) {
            let observations = &mut self.processes[op.process].observations;
            let ends = || permits.clone().map(|permit| (permit_key(key, permit), self.now));
            observations.held_until.extend(ends());
            observations.held_exclusively_until.extend(ends().filter(|_| !op.mode.is_shared()));
        }
    }

    /// Notes which waiting calls of a process have gone into overtime, and so have left its queues.
    pub(crate) fn note_overtime(&mut self, process: usize) {
        for index in &self.calls.open {
            let call = &mut self.calls.all[*index];
            if call.op.process == process && call.state == CallState::Waiting {
                call.has_had_overtime |= self.processes[process].engine.is_in_overtime(call.slot);
            }
        }
    }

    /// Checks `busy_is_true` and the first half of `no_jam` for a call that has failed.
    pub(crate) fn check_verdict(&mut self, index: usize, failure: AcquireFailure, report: Option<&FailureReport>) {
        let call = &self.calls.all[index];

        if failure == AcquireFailure::Contended && !self.may_be_told_busy(call, report) {
            self.violate("busy_is_true", format!("call {index} is told that its key is busy, but has seen no holder"));
        } else if failure == AcquireFailure::Contended && matches!(self.plan.crowd, Some(Crowd::HalfEmpty)) {
            self.violate("busy_is_true", format!("call {index} is told that a half-empty semaphore is full"));
        } else if failure != AcquireFailure::Contended && self.plan.is_stream {
            self.violate("no_jam", format!("call {index} of a stream of try-locks fails with {failure:?}"));
        }
    }

    fn may_be_told_busy(&self, call: &Call, report: Option<&FailureReport>) -> bool {
        let Some(overtime) = call.op.overtime.filter(|_| call.ticket.is_none()) else { return true };
        if report.is_some_and(|report| report.is_not_a_lock) {
            return true;
        }

        // A waiter that is no try-lock may go by a queue. `busy_means_rival` checks that there has been a reason for it.
        let was_queued = report.is_some_and(|report| report.local_blocker.is_some())
            || self.processes[call.op.process].observations.enqueued_at >= Some(self.earliest_bid(call));
        if overtime.kind == CallKind::Acquire && !call.op.retry.wait.is_zero() && was_queued {
            return true;
        }

        let was_held = |key, permit| {
            self.has_held_locally(call, key, permit)
                || self.has_read_holder(call, overtime.kind, key, permit)
                || self.is_reader_behind_writer(call, key, report)
        };
        key_indices(call.op.keys).any(|key| (0..call.op.mode.permit_count()).all(|permit| was_held(key, permit)))
    }

    /// When the bid of a call has begun at the earliest. It may have inherited a place in a remote queue from a call that
    /// was cancelled, or was handed a permit, and that call from another.
    fn earliest_bid(&self, call: &Call) -> Time {
        let left_bid_at = |other: &Call| {
            let granted_at =
                other.waited.filter(|_| other.op.mode.is_semaphore()).map(|waited| other.started_at + waited);
            other.cancelled_at.or(granted_at)
        };
        let is_earlier = |other: &&Call| {
            other.op.process == call.op.process
                && other.op.keys == call.op.keys
                && (1..call.order).contains(&other.order)
        };

        let mut earlier: Vec<&Call> = self.calls.all.iter().filter(is_earlier).collect();
        earlier.sort_by_key(|other| std::cmp::Reverse(other.order));
        let inherit =
            |began: Time, other: &Call| if left_bid_at(other) >= Some(began) { other.started_at } else { began };
        earlier.into_iter().fold(call.started_at, inherit)
    }

    /// Whether a writer has waited for the key during the call: with an intent lock, or in the call's own process.
    fn is_reader_behind_writer(&self, call: &Call, key: usize, report: Option<&FailureReport>) -> bool {
        let behind_writer_at = self.processes[call.op.process].observations.behind_writer_at.get(KEYS[key]);
        let is_local_writer = |other: &Call| {
            let is_writer =
                other.op.process == call.op.process && other.op.keys >> key & 1 == 1 && other.op.mode.is_exclusive();
            is_writer && other.order != 0 && !other.op.retry.wait.is_zero() && other.ended_at >= call.started_at
        };
        let names_writer = report.is_some_and(|report| report.local_blocker == Some(LocalBlocker::Writer));

        call.op.mode.is_shared()
            && (behind_writer_at >= Some(&call.started_at)
                || (names_writer && self.calls.all.iter().any(is_local_writer)))
    }

    /// For a reader, other readers do not count.
    fn has_held_locally(&self, call: &Call, key: usize, permit: usize) -> bool {
        let (process, is_reader) = (call.op.process, call.op.mode.is_shared());
        let Observations { held_until, held_exclusively_until, .. } = &self.processes[process].observations;
        let held_until = if is_reader { held_exclusively_until } else { held_until }.get(&permit_key(key, permit));

        let is_rival = |holder: &Call| {
            holder.op.process == process && holder.op.keys >> key & 1 == 1 && !(is_reader && holder.op.mode.is_shared())
        };
        held_until.is_some_and(|until| *until >= call.started_at)
            || self.calls.held().any(|(_, holder, hold)| is_rival(holder) && hold.permit == permit)
    }

    /// Whether the reads that were sent during the call show a holder on a quorum, or one that has outlasted a round
    /// and may have a quorum.
    fn has_read_holder(&self, call: &Call, kind: CallKind, key: usize, permit: usize) -> bool {
        let process = &self.processes[call.op.process];
        let Some(reads) = process.observations.reads.get(&permit_key(key, permit)) else { return false };

        let is_in_the_way = |read: &&Read| !(call.op.mode.is_shared() && read.holder == SHARED_VALUE_SUFFIX);
        let recent = reads.iter().rev().take_while(|read| read.received_at >= call.started_at);
        let current: Vec<&Read> = recent.filter(|read| read.sent_at >= call.started_at).filter(is_in_the_way).collect();

        let is_named = |read: &Read| {
            let agreeing = current.iter().filter(|other| other.holder == read.holder);
            agreeing.map(|other| other.node).collect::<BTreeSet<_>>().len() >= process.config.quorum
        };
        let is_lasting = |read: &Read| {
            reads.iter().any(|first| first.holder == read.holder && first.received_at + LONGEST_ROUND < read.sent_at)
        };
        let is_silent =
            |node| process.observations.answered_reads.get(&(permit_key(key, permit), node)) < Some(&call.started_at);
        let Config { node_count, quorum, .. } = process.config;
        // An even count or a raised quorum is a step in a change of the nodes, of which a process may see no record.
        let is_transitional = 2 * quorum > node_count + 1;
        let may_have_quorum = self.stats.faults > 0
            || !self.plan.memberships.is_empty()
            || is_transitional
            || (0..node_count).any(is_silent);
        let may_be_lasting = kind != CallKind::TryWithLock && may_have_quorum;

        current.iter().any(|read| is_named(read) || (may_be_lasting && is_lasting(read)))
    }

    /// Checks the second half of `no_jam` at the end of a history.
    pub(crate) fn check_load(&mut self) {
        let (round_count, call_count) = (self.round_starts.len(), self.calls.all.len());

        if self.plan.is_stream && 2 * round_count > 3 * call_count {
            self.violate("no_jam", format!("{call_count} calls have begun {round_count} rounds"));
        }
    }
}
