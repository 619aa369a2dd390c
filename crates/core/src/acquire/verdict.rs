//! When an [`Acquisition`] may report that its key is busy.
//!
//! A refusal alone does not prove that anybody holds the lock. For example, three processes may each get the vote of
//! one node, and if all three then skipped their work, it would never be done. So a call needs a *verdict*, and goes into
//! [`overtime`](super::overtime) without one. The key is busy if one of these was true at some moment during the call,
//! and for a semaphore, if one was true for every permit:
//!
//! 1. This process held the key.
//! 2. A quorum named the same holder.
//! 3. One lock was on too few nodes for that, but may have had a quorum with the nodes that cannot be asked, or in
//!    another membership, and had been there for longer than a round can last. Each round has a new id, so that lock
//!    was no competing attempt.
//!
//! For a reader, other readers are no holders, whereas a writer that waits with an intent lock counts as one. The
//! [`evidence`](super::evidence) comes from the nodes' votes and reads, and the calls of a process share it as their
//! [`sightings`](crate::queue::sightings) of the key. How much of it a call needs is its [`Standard`].

use super::Acquisition;
use super::evidence::{NodeReport, Provenance, Thresholds, examine};
use crate::api::CallKind;
use crate::context::EngineContext;
use crate::prelude::*;
use crate::protocol::KeyState;
use crate::queue::sightings::Evidence;
use crate::redlock::tally::Tally;
use crate::time::Instant;

/// What a call takes for a busy key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Standard {
    /// `tryWithLock` skips its work, so it does not go by rule 3, whose lock may be a leftover.
    Holder,
    LastingLock,
    /// A waiter that is no try-lock may spend its whole wait in a queue, and see none of the three. Overtime would let
    /// it jump that queue, so it also goes by [signs of demand](Acquisition::has_seen_demand).
    Demand,
}

impl Standard {
    fn of(kind: CallKind, is_blocking: bool) -> Self {
        match kind {
            CallKind::TryWithLock => Self::Holder,
            CallKind::Acquire if is_blocking => Self::Demand,
            CallKind::Acquire | CallKind::TryAcquire => Self::LastingLock,
        }
    }
}

/// One of the locks that a call has read: a permit of the key with this index.
#[derive(Clone, Copy)]
struct Place {
    key: usize,
    permit: usize,
}

impl Acquisition {
    /// Whether the call may only report contention if it has seen its key held.
    pub(super) fn needs_holder(&self) -> bool {
        self.params.overtime.is_some() && !self.has_ticket()
    }

    fn standard(&self) -> Option<Standard> {
        self.params.overtime.map(|overtime| Standard::of(overtime.kind, self.is_blocking()))
    }

    /// Whether the call waits for its lock, as opposed to being a try-lock, with or without a `wait`.
    pub(super) fn is_plain_waiter(&self) -> bool {
        self.standard() == Some(Standard::Demand)
    }

    fn accepted_evidence(&self) -> &'static [Evidence] {
        match self.standard() {
            Some(Standard::Holder) => &[Evidence::Holder],
            _ => &[Evidence::Holder, Evidence::LastingLock],
        }
    }

    /// Whether the call needs to see its key held, and has not yet.
    pub(crate) fn lacks_holder(&self, context: &EngineContext) -> bool {
        let has_holder = || {
            (self.is_plain_waiter() && self.has_seen_demand(context))
                || context.local_queues.has_seen_held(&self.queues, self.accepted_evidence())
        };
        self.needs_holder() && !has_holder()
    }

    /// Whether the failed round with this `tally` shows that another attempt is pointless.
    pub(super) fn has_verdict(&self, context: &EngineContext, tally: &Tally) -> bool {
        if self.has_ticket() {
            return self.bid.round.is_ticket_gone();
        }
        !self.lacks_holder(context) || self.is_blocked_by_non_lock(context, tally)
    }

    /// Whether one of these shows that others want the key:
    ///
    /// - The call [is behind others](Self::is_behind_others) in a queue.
    /// - A remote queue has had no permit for it, or too few for its process, and it has seen one held. A waiter only reads the permits that it
    ///   requests, so it takes the node's word for the rest.
    /// - The nodes have refused it, and an ACL keeps them from naming the holder.
    fn has_seen_demand(&self, context: &EngineContext) -> bool {
        let has_seen_permit_held = || context.local_queues.has_seen_permit_held(&self.queues, self.accepted_evidence());
        let lacked_permit = self.bid.was_queued_without_permit || context.local_queues.has_seen_shortage(&self.queues);

        self.is_behind_others
            || (lacked_permit && has_seen_permit_held())
            || self.failed_tally().is_some_and(Tally::has_unreadable_key)
    }

    /// The call's own lock has ended before JavaScript accepted it, and must not count as a holder in its way.
    pub(crate) fn forget_sightings(&mut self, context: &mut EngineContext) {
        self.queues.number = context.local_queues.next_call_number();
        self.bid.holder_read = None;
    }

    /// A remote queue has reported `ahead` other waiters, and no permit for this call, after the given `round`.
    ///
    /// After a round, those waiters may just be the other parties to a split vote.
    pub(super) fn note_queue_position(&mut self, ahead: u32, round: u32) {
        self.is_behind_others |= ahead > 0 && round == 0;
        self.bid.was_queued_without_permit = true;
    }

    /// Whether the followers of this call wait for a semaphore whose queue has had no permit for their process.
    pub(crate) fn waits_for_full_semaphore(&self, context: &EngineContext) -> bool {
        self.bid.was_queued_without_permit && self.waits_for_busy_key(context)
    }

    /// Whether the calls behind this one in a local queue wait for a busy key, and not for the end of a split vote.
    pub(crate) fn waits_for_busy_key(&self, context: &EngineContext) -> bool {
        self.has_seen_demand(context) || !self.lacks_holder(context)
    }

    /// Whether a lock that was first seen `before` that time may yet count, if a read after `last_read_at` finds it.
    pub(super) fn awaits_lasting_lock(&self, context: &EngineContext, before: Instant, last_read_at: Instant) -> bool {
        let mut sightings = context.local_queues.sightings(&self.queues);

        self.needs_holder()
            && self.accepted_evidence().contains(&Evidence::LastingLock)
            && sightings.any(|sightings| sightings.awaits_lasting_lock(self.params.mode, before, last_read_at))
    }
}

// Turning the nodes' reports into sightings.

impl Acquisition {
    /// Records what the nodes have reported since the last round. A lock only counts as being on a minority once the
    /// reports are complete.
    pub(super) fn note_sightings(&self, context: &mut EngineContext, are_reports_complete: bool) {
        let Some(read) = self.bid.holder_read.filter(|_| self.needs_holder()) else { return };
        let Some(tally) = self.failed_tally() else { return };

        let quorum = context.quorum();
        let spare_nodes = if context.membership.needs_all_nodes() { 0 } else { context.nodes().len() - quorum };
        let provenance = Provenance {
            last_call_before_round: self.bid.last_call_before_round,
            last_call_before_read: read.last_call,
            read_at: read.sent_at,
            now: context.now(),
            is_complete: are_reports_complete,
        };

        for place in self.places() {
            let reports: Vec<_> =
                (0..tally.votes().len()).map(|node| self.report(context, tally, node, place)).collect();
            let findings = examine(&reports, Thresholds { quorum, spare_nodes });
            let sightings = context.local_queues.sightings_mut(&self.queues, place.key, place.permit);
            findings.record(sightings, &provenance);
        }
    }

    /// What the last read covers: all permits in a scan, and otherwise what the round has requested.
    fn places(&self) -> impl Iterator<Item = Place> {
        let requested = self.queues.permit;
        let is_scanning = self.bid.permits.is_scanning();
        let permits = if is_scanning { 0..self.params.mode.permit_count() } else { requested..requested + 1 };
        (0..self.bid.keys.len()).flat_map(move |key| permits.clone().map(move |permit| Place { key, permit }))
    }

    fn report<'a>(&'a self, context: &EngineContext, tally: &'a Tally, node: usize, place: Place) -> NodeReport<'a> {
        // The tally has the state of the requested keys, without the call's own grants.
        let vote = &tally.votes()[node];
        let state: Option<&KeyState> = if place.permit == self.queues.permit {
            vote.state(place.key)
        } else {
            self.bid.permits.state(node, place.permit)
        };

        let has_failed = self.bid.round.tally().votes().get(node).is_some_and(|vote| vote.error.is_some());
        let is_out = has_failed && (context.nodes().error(node).is_some() || state.is_none());
        NodeReport {
            state,
            is_behind_writer: vote.behind_writer.contains(place.key),
            cannot_tell: is_out || context.nodes().young_voters().contains(node),
        }
    }
}
