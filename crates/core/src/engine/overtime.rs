//! The groups of calls in overtime, which keep a stream of try-locks from jamming its key.
//!
//! While a process has a call whose votes were split, its other calls that would only try that key are *spectators*, and
//! send nothing. After each attempt of the group's first call, its *scout*, the spectators end if they have a verdict by now.
//! So however many calls arrive, a process retries at the pace of one.
//!
//! The group lasts for as long as the attempts end in split votes. After any other result, the remaining spectators make
//! attempts of their own, because that result does not apply to them: they began after the holder was named, they can
//! share the lock or take another permit, or their TTL may suit nodes that have failed the scout.

use alloc::collections::{BTreeMap, VecDeque};

use crate::acquire::Acquisition;
use crate::acquire::overtime::{Attempt, GroupId, Pace};
use crate::api::AcquireFailure;
use crate::engine::{Engine, SlotState};
use crate::platform::Platform;
use crate::prelude::*;
use crate::slab::SlotId;

/// The calls of each group: the scout, and then the spectators in their order of arrival. A spectator that is cancelled
/// stays listed until it is looked at next.
pub(super) type Groups = BTreeMap<GroupId, VecDeque<SlotId>>;

impl Engine {
    /// The group that a new call has to join, if there is one.
    pub(super) fn find_group(&self, acquisition: &Acquisition) -> Option<GroupId> {
        if self.groups.is_empty() {
            return None;
        }
        acquisition.group_to_join(&self.context).filter(|id| self.groups.contains_key(id))
    }

    /// Adds a call to a group. It is the scout of that group if it is the first, and must then be backing off.
    pub(super) fn join_group(&mut self, platform: &mut dyn Platform, call: SlotId, id: GroupId) {
        let calls = self.groups.entry(id.clone()).or_default();
        calls.push_back(call);

        if calls.len() > 1 {
            self.step_acquisition(platform, call, |acquisition, context| acquisition.spectate(context, id));
        }
    }

    /// Ends a call whose attempt has failed, or continues it in overtime. Its spectators learn of the attempt.
    pub(super) fn on_attempt_failed(&mut self, platform: &mut dyn Platform, call: SlotId, failure: AcquireFailure) {
        let Some(SlotState::Acquiring(acquisition)) = self.slots.get(call) else { return };
        let next = acquisition.next_attempt(&mut self.context.for_call(call, platform), failure);
        let next_group = next.as_ref().and_then(Acquisition::group).cloned();
        let scouting = acquisition.group().map(|id| (id.clone(), acquisition.describe_attempt(), acquisition.pace()));
        if failure == AcquireFailure::Contended {
            self.share_verdict(platform, call);
        }

        match next {
            Some(next) => self.continue_in_overtime(call, next),
            None => self.fail(call, failure),
        }

        match scouting {
            Some((id, attempt, _)) if next_group.as_ref() == Some(&id) => {
                return self.end_spectators(&id, &attempt, true);
            }
            Some((id, attempt, pace)) if failure == AcquireFailure::Undecided => {
                self.end_spectators(&id, &attempt, true);
                self.replace_scout(platform, &id, pace);
            }
            Some((id, ..)) if failure == AcquireFailure::Unavailable => self.end_group(platform, &id),
            Some((id, attempt, _)) => {
                self.end_spectators(&id, &attempt, false);
                self.end_group(platform, &id);
            }
            None => {}
        }
        if let Some(id) = next_group {
            self.join_group(platform, call, id);
        }
    }

    /// Ends the group of a call that has just got its lock, if it has one.
    pub(super) fn on_attempt_granted(&mut self, platform: &mut dyn Platform, call: SlotId) {
        self.share_verdict(platform, call);

        let Some(SlotState::Acquiring(acquisition)) = self.slots.get_mut(call) else { return };
        let Some(id) = acquisition.leave_group() else { return };

        let attempt = acquisition.describe_attempt();
        self.end_spectators(&id, &attempt, false);
        self.end_group(platform, &id);
    }

    /// Ends the backoff of the other groups for this call's key, if its result has given their scouts a verdict.
    fn share_verdict(&mut self, platform: &mut dyn Platform, call: SlotId) {
        let Some(SlotState::Acquiring(acquisition)) = self.slots.get(call) else { return };
        let Some(key) = acquisition.params.keys.single().filter(|_| !self.groups.is_empty()) else { return };

        let to_decided_group = |(id, calls): (&GroupId, &VecDeque<SlotId>)| {
            let Some(SlotState::Acquiring(scout)) = self.slots.get(calls[0]) else { return None };
            let is_decided = scout.is_backing_off() && !scout.lacks_holder(&self.context);
            is_decided.then(|| (id.clone(), calls[0], scout.pace()))
        };
        let groups = self.groups.range(GroupId::first_for(key.clone())..).take_while(|(id, _)| id.key == *key);
        let decided_groups: Vec<_> = groups.filter_map(to_decided_group).collect();

        let attempt = acquisition.describe_attempt();
        for (id, scout, pace) in decided_groups {
            self.end_with_report(scout, &attempt, AcquireFailure::Contended);
            self.end_spectators(&id, &attempt, false);
            self.replace_scout(platform, &id, pace);
        }
    }

    /// Hands the group on, if the call that has been cancelled was its scout. A spectator for the same keys also
    /// inherits the attempt that is under way.
    pub(super) fn on_overtime_cancelled(
        &mut self,
        platform: &mut dyn Platform,
        call: SlotId,
        cancelled: &mut Acquisition,
    ) {
        let Some(id) = cancelled.group().cloned() else { return };
        if self.groups.get(&id).and_then(VecDeque::front) != Some(&call) {
            return;
        }

        let Some(heir) = self.remove_scout(&id) else { return };
        if cancelled.has_bid_under_way(&self.context) && self.can_inherit(heir, cancelled) {
            self.leave_bid_to(platform, cancelled, heir);
        } else {
            self.step_acquisition(platform, heir, |heir, context| heir.become_scout(context, cancelled.pace()));
        }
    }

    /// Replaces an acquisition that has failed without a verdict by the `next` one of its call.
    fn continue_in_overtime(&mut self, call: SlotId, next: Acquisition) {
        let timer = next.timer();
        let Some(mut failed) = self.take_acquisition(call, SlotState::Acquiring(next.into())) else { return };
        self.dequeue_local(call, &failed);
        self.withdraw_bid(&mut failed);
        self.context.local_queues.drop_refs(&failed.queues);

        // The next attempt has the same address.
        self.carriers.insert(call, &failed);
        self.timers.set(call.slot, timer);
    }

    /// Ends the spectators that have a verdict after the scout's `attempt`. If the votes are still split, it also ends
    /// those that have no time left.
    fn end_spectators(&mut self, id: &GroupId, attempt: &Attempt, is_split: bool) {
        let Some(mut calls) = self.groups.remove(id) else { return };
        let scout = calls.front().copied();

        calls.retain(|call| Some(*call) == scout || self.keep_spectating(*call, attempt, is_split));
        self.groups.insert(id.clone(), calls);
    }

    /// Returns whether a spectator goes on after this `attempt`, and fails it otherwise.
    fn keep_spectating(&mut self, call: SlotId, attempt: &Attempt, is_split: bool) -> bool {
        let Some(SlotState::Acquiring(spectator)) = self.slots.get_mut(call) else { return false };
        let Some(failure) = spectator.judge_by(&self.context, attempt, is_split) else {
            spectator.count_watched_attempt();
            return true;
        };

        self.end_with_report(call, attempt, failure);
        false
    }

    /// Fails a call on the strength of another one's `attempt`.
    fn end_with_report(&mut self, call: SlotId, attempt: &Attempt, failure: AcquireFailure) {
        let Some(SlotState::Acquiring(acquisition)) = self.slots.get(call) else { return };
        let blocker = self.find_local_blocker(call, acquisition);

        let Some(SlotState::Acquiring(acquisition)) = self.slots.get_mut(call) else { return };
        acquisition.adopt_report(blocker, attempt);

        // If the attempt was for other keys, the error shows the present state of the nodes instead of its votes.
        let is_outage = failure == AcquireFailure::Undecided && acquisition.reports_outage(&self.context);
        self.fail(call, if is_outage { AcquireFailure::Unavailable } else { failure });
    }

    /// Removes the scout of a group whose votes are still split, and lets the first spectator take over.
    fn replace_scout(&mut self, platform: &mut dyn Platform, id: &GroupId, pace: Pace) {
        if let Some(call) = self.remove_scout(id) {
            self.step_acquisition(platform, call, |acquisition, context| acquisition.become_scout(context, pace));
        }
    }

    /// Removes the scout of a group, and returns the first spectator. Without one, the group ends.
    fn remove_scout(&mut self, id: &GroupId) -> Option<SlotId> {
        let calls = self.groups.get_mut(id)?;
        calls.pop_front();
        while calls.pop_front_if(|call| !matches!(self.slots.get(*call), Some(SlotState::Acquiring(_)))).is_some() {}

        let next = calls.front().copied();
        if next.is_none() {
            self.groups.remove(id);
        }
        next
    }

    /// Ends a group whose scout's attempt was no split vote. The remaining spectators make attempts of their own.
    fn end_group(&mut self, platform: &mut dyn Platform, id: &GroupId) {
        for call in self.groups.remove(id).into_iter().flatten().skip(1) {
            self.step_acquisition(platform, call, |acquisition, context| {
                acquisition.leave_group();
                acquisition.end_backoff(context)
            });
        }
    }
}
