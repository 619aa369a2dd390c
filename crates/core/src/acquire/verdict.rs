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
//!    was no competing attempt. It may still be a leftover, which is why `tryWithLock` does not go by it.
//!
//! The calls of a process share what they find out, as its [`sightings`](crate::queue::sightings) of the key.
//!
//! A waiter may spend its whole wait in a queue and see none of this. Overtime would let it jump that queue, so unless
//! it is a try-lock, it also has its verdict once it [is behind others](Acquisition::note_queue_position).

use super::Acquisition;
use crate::api::CallKind;
use crate::context::EngineContext;
use crate::id::{is_same_holder, is_shared_value};
use crate::nodes::mask::NodeMask;
use crate::prelude::*;
use crate::protocol::KeyState;
use crate::queue::sightings::{Evidence, MinorityLock};
use crate::redlock::tally::Tally;
use crate::time::Instant;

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

    /// Whether the call waits for its lock, as opposed to being a try-lock, with or without a `wait`.
    pub(crate) fn is_plain_waiter(&self) -> bool {
        self.is_blocking() && self.params.overtime.is_some_and(|overtime| overtime.kind == CallKind::Acquire)
    }

    /// Whether the call needs to see its key held, and has not yet.
    pub(crate) fn lacks_holder(&self, context: &EngineContext) -> bool {
        let has_holder = (self.is_behind_others && self.is_plain_waiter())
            || context.local_queues.has_seen_held(&self.queues, self.accepted_evidence());
        self.needs_holder() && !has_holder
    }

    /// Whether the failed round with this `tally` shows that another attempt is pointless.
    pub(super) fn has_verdict(&self, context: &EngineContext, tally: &Tally) -> bool {
        if self.has_ticket() {
            return self.bid.round.is_ticket_gone();
        }

        // If an ACL keeps the nodes from naming a holder, a waiter has to go by their refusals.
        !self.lacks_holder(context)
            || self.is_blocked_by_non_lock(context, tally)
            || (self.is_plain_waiter() && tally.has_unreadable_key())
    }

    fn accepted_evidence(&self) -> &'static [Evidence] {
        match self.params.overtime.map(|overtime| overtime.kind) {
            Some(CallKind::TryWithLock) => &[Evidence::Holder],
            _ => &[Evidence::Holder, Evidence::LastingLock],
        }
    }

    /// The call's own lock has ended before JavaScript accepted it, and must not count as a holder in its way.
    pub(crate) fn forget_sightings(&mut self, context: &mut EngineContext) {
        self.queues.number = context.local_queues.next_call_number();
        self.bid.holder_read = None;
    }

    /// A remote queue has reported `ahead` other waiters, and no permit for this call.
    ///
    /// After a round, those waiters may just be the other parties to a split vote. The node's word is still taken for
    /// the rest of a semaphore's permits once one has been seen held, because a waiter only reads those that it requests.
    pub(super) fn note_queue_position(&mut self, context: &EngineContext, ahead: u32) {
        self.is_behind_others |= (ahead > 0 && self.bid.round_number == 0)
            || context.local_queues.has_seen_permit_held(&self.queues, self.accepted_evidence());
    }

    /// Whether the calls behind this one in a local queue wait for a busy key, and not for the end of a split vote.
    pub(crate) fn waits_for_busy_key(&self, context: &EngineContext) -> bool {
        self.is_behind_others || !self.lacks_holder(context)
    }

    /// Whether a lock that was first seen `before` that time may yet count, if a read after `last_read_at` finds it.
    pub(super) fn awaits_lasting_lock(&self, context: &EngineContext, before: Instant, last_read_at: Instant) -> bool {
        let may_yet_count =
            |lock: &MinorityLock| lock.may_have_quorum && lock.first_seen_at < before && !lock.is_lasting(last_read_at);

        self.needs_holder()
            && self.accepted_evidence().contains(&Evidence::LastingLock)
            && context.local_queues.minority_locks(&self.queues).any(may_yet_count)
    }
}

// Turning the nodes' reports into sightings.

impl Acquisition {
    /// Records each key or permit for which a quorum has named the same holder since the last round.
    pub(super) fn note_named_holders(&self, context: &mut EngineContext) {
        let Some(read) = self.bid.holder_read.filter(|_| self.needs_holder()) else { return };

        for place in self.places() {
            let is_named = |state: &&KeyState| self.nodes_agreeing(place, state).len() >= context.quorum();
            let Some(state) = self.occupants(place).find(is_named) else { continue };

            let bars_readers = !matches!(state, KeyState::Held { value, .. } if self.admits_readers(value));
            let sightings = context.local_queues.sightings_mut(&self.queues, place.key, place.permit);
            sightings.record(Evidence::Holder, read.last_call, bars_readers);
            sightings.set_minority_locks(Vec::new());
        }
    }

    /// Records the locks that too few nodes have named, once no further report is expected.
    pub(super) fn note_minority_locks(&self, context: &mut EngineContext) {
        let Some(read) = self.bid.holder_read.filter(|_| self.lacks_holder(context)) else { return };

        for place in self.places() {
            let locks = self.find_minority_locks(context, place);
            let sightings = context.local_queues.sightings_mut(&self.queues, place.key, place.permit);
            sightings.set_minority_locks(locks);

            // Of two such locks, at least one is a leftover, and nothing speaks for the other.
            let mut lasting = sightings.minority_locks().iter().filter(|lock| lock.is_lasting(read.sent_at));
            let Some(lock) = lasting.next() else { continue };
            if lasting.all(|other| is_same_holder(&other.value, &lock.value)) {
                sightings.record(Evidence::LastingLock, read.last_call, !self.admits_readers(&lock.value));
            }
        }
    }

    fn find_minority_locks(&self, context: &EngineContext, place: Place) -> Vec<MinorityLock> {
        let unknown_nodes = self.nodes_that_cannot_tell(context, place);
        // A lock may have a quorum if the other nodes make none. With an odd number of nodes and the usual quorum, that
        // is the same. Otherwise it includes the locks of another membership, whose further nodes cannot be asked either.
        let spare_nodes =
            if context.membership.needs_all_nodes() { 0 } else { context.nodes().len() - context.quorum() };

        let to_minority_lock = |state: &KeyState| {
            let KeyState::Held { value, .. } = state else { return None };
            let nodes = self.nodes_agreeing(place, state);
            (nodes.len() < context.quorum()).then(|| MinorityLock {
                value: value.clone(),
                may_have_quorum: (nodes | unknown_nodes).len() > spare_nodes,
                first_seen_at: context.now(),
            })
        };
        self.occupants(place).filter_map(to_minority_lock).collect()
    }

    /// The nodes that may have granted a valid lock without naming it: they are out, or may have forgotten it.
    fn nodes_that_cannot_tell(&self, context: &EngineContext, place: Place) -> NodeMask {
        let failed = self.bid.round.tally().nodes(|vote| vote.error.is_some());
        let cannot_tell = |node: &usize| context.nodes().error(*node).is_some() || self.state(*node, place).is_none();
        failed.iter().filter(cannot_tell).collect::<NodeMask>() | context.nodes().young_voters()
    }

    /// Whether new readers may join the lock with this value. If a reader has found it in its way, a writer's intent
    /// lock keeps them out.
    fn admits_readers(&self, value: &str) -> bool {
        !self.params.mode.is_shared() && is_shared_value(value)
    }

    /// What the last read covers: all permits in a scan, and otherwise what the round has requested.
    fn places(&self) -> impl Iterator<Item = Place> {
        let requested = self.queues.permit;
        let is_scanning = self.bid.permits.is_scanning();
        let permits = if is_scanning { 0..self.params.mode.permit_count() } else { requested..requested + 1 };
        (0..self.bid.keys.len()).flat_map(move |key| permits.clone().map(move |permit| Place { key, permit }))
    }

    /// What a node has reported about a place. The tally has the requested ones, without the call's own grants.
    fn state(&self, node: usize, place: Place) -> Option<&KeyState> {
        if place.permit == self.queues.permit {
            self.failed_tally()?.votes()[node].state(place.key)
        } else {
            self.bid.permits.state(node, place.permit)
        }
    }

    /// What occupies a place, on each node that has reported a lock or other data there.
    fn occupants(&self, place: Place) -> impl Iterator<Item = &KeyState> {
        let states = (0..self.bid.round.tally().votes().len()).filter_map(move |node| self.state(node, place));
        states.filter(|state| matches!(state, KeyState::Held { .. } | KeyState::NotALock(_)))
    }

    fn nodes_agreeing(&self, place: Place, state: &KeyState) -> NodeMask {
        let agrees = |node: &usize| self.state(*node, place).is_some_and(|other| other.agrees_with(state));
        (0..self.bid.round.tally().votes().len()).filter(agrees).collect()
    }
}
