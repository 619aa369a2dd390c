//! Finds out what is in the way of a call, above all to explain why it gave up without a round of its own.
//!
//! A waiter can spend its whole wait behind other calls of its process. No node has voted on it then, so its error
//! names the call that was in its way. It lists votes only if the nodes have cast them for an earlier waiter.

use crate::acquire::Acquisition;
use crate::api::{Holder, LocalBlocker, SlotIndex};
use crate::engine::{Engine, SlotState};
use crate::held::LocalLease;
use crate::id::SHARED_VALUE_SUFFIX;
use crate::keys::{Keys, MAX_KEYS};
use crate::platform::Platform;
use crate::redlock::tally::FailedRound;
use crate::slab::SlotId;

impl Engine {
    /// Whether the call in this slot is known to wait for another holder, as opposed to waiting for the nodes.
    pub fn is_blocked(&self, slot: SlotIndex) -> bool {
        let call = self.slots.current_id(slot);
        let Some(SlotState::Acquiring(acquisition)) = self.slots.get(call) else { return false };
        if !acquisition.is_queued_locally() {
            return acquisition.sleeps_behind_holder();
        }

        let Some(blocker) = self.context.local_queues.blocker(call, &acquisition.queues) else { return false };
        let is_blocked_too =
            matches!(self.slots.get(blocker), Some(SlotState::Acquiring(ahead)) if ahead.sleeps_behind_holder());
        is_blocked_too || self.find_lease(blocker).is_some()
    }

    /// Fails a call that has no current votes of its own to report.
    pub(super) fn give_up(&mut self, platform: &mut dyn Platform, call: SlotId) {
        let Some(SlotState::Acquiring(acquisition)) = self.slots.get(call) else { return };
        let is_behind_others = self.is_behind_others(call, acquisition);
        if let Some(SlotState::Acquiring(acquisition)) = self.slots.get_mut(call) {
            acquisition.is_behind_others |= is_behind_others;
        }

        let Some(SlotState::Acquiring(acquisition)) = self.slots.get(call) else { return };
        let blocker = self.find_local_blocker(call, acquisition);
        let is_held_locally = blocker.as_ref().is_some_and(LocalBlocker::proves_holder);
        let earlier_round = if is_held_locally { None } else { self.find_earlier_round(call, acquisition).cloned() };

        self.step_acquisition(platform, call, |acquisition, context| {
            acquisition.fail_behind(context.common, blocker, earlier_round)
        });
    }

    /// Whether other calls of this process show that the call's key is in demand.
    fn is_behind_others(&self, call: SlotId, acquisition: &Acquisition) -> bool {
        let local_queues = &self.context.local_queues;

        // This process leaves an eligible call a permit, so its holders prove nothing, and only its delegate can tell.
        if acquisition.params.mode.is_semaphore() && local_queues.is_eligible(call, &acquisition.queues) {
            let delegate = local_queues.delegate(&acquisition.queues).and_then(|delegate| self.slots.get(delegate));
            return matches!(delegate, Some(SlotState::Acquiring(delegate)) if delegate.waits_for_full_semaphore(&self.context));
        }
        self.find_local_holder(call, acquisition).is_some() || self.is_behind_busy_waiter(call, acquisition)
    }

    /// The lease of a call of this process that holds one of the call's keys or permits.
    fn find_local_holder(&self, call: SlotId, acquisition: &Acquisition) -> Option<&LocalLease> {
        let blocker = self.context.local_queues.blocker(call, &acquisition.queues)?;
        self.find_lease(blocker).filter(|lease| !lease.is_lost())
    }

    /// Whether the waiter ahead is known to wait for a busy key. If it has several keys, it may itself be behind such a
    /// waiter.
    fn is_behind_busy_waiter(&self, call: SlotId, acquisition: &Acquisition) -> bool {
        let find_waiter_ahead = |&(call, acquisition): &(SlotId, &Acquisition)| {
            let blocker = self.context.local_queues.blocker(call, &acquisition.queues)?;
            let Some(SlotState::Acquiring(ahead)) = self.slots.get(blocker) else { return None };
            acquisition.is_queued_locally().then_some((blocker, &**ahead))
        };

        let chain = core::iter::successors(Some((call, acquisition)), find_waiter_ahead);
        chain.skip(1).take(MAX_KEYS).any(|(_, ahead)| ahead.waits_for_busy_key(&self.context))
    }

    /// The other call of this process that keeps this one from the nodes, if there is one.
    pub(super) fn find_local_blocker(&self, call: SlotId, acquisition: &Acquisition) -> Option<LocalBlocker> {
        let local_queues = &self.context.local_queues;
        let blocker = local_queues.blocker(call, &acquisition.queues)?;

        if acquisition.params.mode.is_shared() && local_queues.has_writer_behind_readers(&acquisition.queues) {
            return Some(LocalBlocker::Writer);
        }

        if let Some(lease) = self.find_local_holder(call, acquisition)
            && !acquisition.lacks_holder(&self.context)
        {
            return Some(self.describe_holder(lease, &acquisition.params.keys));
        }

        let Some(SlotState::Acquiring(ahead)) = self.slots.get(blocker) else { return None };
        if !acquisition.is_queued_locally() {
            None
        } else if acquisition.is_behind_failing_call(ahead, &self.context) {
            Some(LocalBlocker::FailingWaiter)
        } else {
            Some(LocalBlocker::Waiter)
        }
    }

    fn describe_holder(&self, lease: &LocalLease, wanted_keys: &Keys) -> LocalBlocker {
        let process_name = self.context.config().process_name.as_deref();
        let suffix = if lease.queues.mode.is_shared() { SHARED_VALUE_SUFFIX } else { "" };
        let value = lease.quorum_lease.lock().id().to_redis_value(process_name) + suffix;
        let key = wanted_keys.iter().position(|key| lease.call_keys.iter().any(|held_key| held_key == key));

        LocalBlocker::Holder(Holder { value: value.into(), key })
    }

    /// The last failed round for the call's keys: that of the waiter ahead, or else the one that the local queue
    /// remembers.
    fn find_earlier_round(&self, call: SlotId, acquisition: &Acquisition) -> Option<&FailedRound> {
        let local_queues = &self.context.local_queues;
        let keys = &acquisition.params.keys;

        if let Some(blocker) = local_queues.blocker(call, &acquisition.queues)
            && let Some(SlotState::Acquiring(ahead)) = self.slots.get(blocker)
            && ahead.params.keys == *keys
            && !ahead.is_ttl_too_long(&self.context)
            && let Some(round) = ahead.failed_round()
        {
            return Some(round);
        }

        // The queue of one key may remember a round for other keys, which says nothing about a call for several.
        local_queues.failed_round(&acquisition.queues, self.context.now()).filter(|_| keys.single().is_some())
    }
}
