//! The work that a state machine asks for during a step, and that the engine carries out before the step ends.
//!
//! A node handles the requests of a connection in order, so the order of this work matters:
//!
//! 1. Releases, or a waiter that enqueues itself would find the key held by its own failed round.
//! 2. Notifications, because one may dequeue a waiter that enqueues itself again in the same step.
//! 3. Enqueues, in the order in which they were asked for.
//! 4. The removal of entries that those enqueues replace. Any earlier, the node would notify the waiter behind the
//!    entry.
//! 5. What delegates and followers ask of each other.

use alloc::collections::VecDeque;

use crate::prelude::*;
use crate::queue::remote::{NotifyTask, PendingEnqueue};
use crate::redlock::replication::ReplicatedLock;
use crate::slab::SlotId;
use crate::time::Instant;

#[derive(Clone, Debug, Default, Hash)]
pub(crate) struct PendingWork {
    releases: Vec<OrphanedLock>,
    notifications: Vec<NotifyTask>,
    enqueues: VecDeque<PendingEnqueue>,
    replaced_entries: Vec<NotifyTask>,
    /// The followers that may go on, in their order.
    followers: Vec<SlotId>,
    /// The delegates that are to poll, and by when.
    polls: Vec<(SlotId, Instant)>,
    /// How many releases of tickets have begun, and not ended yet.
    ticket_release_count: usize,
}

#[expect(clippy::large_enum_variant, reason = "it is only returned, and a box would cost each release an allocation")]
pub(crate) enum Work {
    Release(OrphanedLock),
    Notify(NotifyTask),
    Enqueue(PendingEnqueue),
    Wake(SlotId),
    PollBy(SlotId, Instant),
}

/// A lock that no call wants any more, but whose keys the nodes may still have.
#[derive(Clone, Debug, Hash)]
pub(crate) struct OrphanedLock {
    pub(crate) lock: ReplicatedLock,
    /// If the lock comes from a failed or aborted round: the address of its bid and the number of that round. Late
    /// votes are still passed on to that bid.
    pub(crate) origin_round: Option<(SlotId, u32)>,
}

impl PendingWork {
    /// Asks for a lock to be released in the background.
    pub(crate) fn release(&mut self, lock: ReplicatedLock) {
        self.releases.push(OrphanedLock { lock, origin_round: None });
    }

    /// Like [`Self::release`], for the lock of this `round` of the bid with this `address`, which still gets the late votes.
    pub(crate) fn release_round(&mut self, lock: ReplicatedLock, address: SlotId, round: u32) {
        self.releases.push(OrphanedLock { lock, origin_round: Some((address, round)) });
    }

    pub(crate) fn notify(&mut self, task: NotifyTask) {
        self.notifications.push(task);
    }

    pub(crate) fn enqueue(&mut self, enqueue: PendingEnqueue) {
        self.enqueues.push_back(enqueue);
    }

    /// Asks for a task that removes a waiter's entry, once the enqueue that replaces it has been sent.
    pub(crate) fn remove_replaced_entry(&mut self, task: NotifyTask) {
        self.replaced_entries.push(task);
    }

    /// Asks for these followers to be started.
    pub(crate) fn wake(&mut self, followers: impl IntoIterator<Item = SlotId>) {
        self.followers.extend(followers);
    }

    /// Asks a delegate to poll by `at`, if it sleeps.
    pub(crate) fn hasten_poll(&mut self, delegate: SlotId, at: Instant) {
        self.polls.push((delegate, at));
    }

    /// Takes the work that has to be done first.
    pub(crate) fn next(&mut self) -> Option<Work> {
        self.next_release()
            .map(Work::Release)
            .or_else(|| self.notifications.pop().map(Work::Notify))
            .or_else(|| self.enqueues.pop_front().map(Work::Enqueue))
            .or_else(|| self.replaced_entries.pop().map(Work::Notify))
            .or_else(|| self.followers.pop().map(Work::Wake))
            .or_else(|| self.polls.pop().map(|(delegate, at)| Work::PollBy(delegate, at)))
    }

    /// Takes a release. Those come first, so they may be begun ahead of the other work.
    pub(crate) fn next_release(&mut self) -> Option<OrphanedLock> {
        self.releases.pop()
    }
}

// The release of a ticket can last for as long as the ticket, so their number is limited.

impl PendingWork {
    pub(crate) fn ticket_release_count(&self) -> usize {
        self.ticket_release_count
    }

    pub(crate) fn on_release_begun(&mut self, lock: &ReplicatedLock) {
        self.ticket_release_count += usize::from(lock.id().is_ticket());
    }

    pub(crate) fn on_release_ended(&mut self, lock: &ReplicatedLock) {
        self.ticket_release_count -= usize::from(lock.id().is_ticket());
    }
}
