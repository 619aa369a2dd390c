//! How a semaphore finds a free permit.
//!
//! The nodes have no counter for a semaphore. Counting would not be safe, because different holders can be granted by
//! different quorums, so that every node stays within the limit while the total exceeds it. Instead, a semaphore with a
//! limit of *n* consists of *n* ordinary locks, its permits. Permit 0 is the user's key, and permit *i* has the key
//! `<key>:quorlock:permit:<i>`. Redlock allows one holder for each permit, and so at most *n* in all.
//!
//! A round requests exactly one permit, so the call has to choose that permit beforehand:
//!
//! 1. **It guesses.** The first round requests a random permit that no other call of this process uses, and reserves
//!    that permit in the local queue for the duration of the round. While most permits are free, this usually succeeds.
//! 2. **If the guess was wrong, the remote queue names a permit.** All permits of a key share one queue. Its node
//!    checks every permit when the call enqueues itself, and replies with the free ones that are left over after the
//!    waiters ahead. Otherwise the call sleeps, and the notification later names the permit that has been released.
//! 3. **Without a remote queue, it scans.** A call that is non-blocking, or has to poll, reads all permits from the
//!    nodes after a failed round, and retries at once with one that nobody holds. A polling call does so once for each
//!    poll. A non-blocking call gets no other chance, so it goes on until it has seen every permit taken. If it has
//!    [overtime](super::overtime), it only tries each free permit once, and leaves the rest to the backoff there.
//!
//! Only one waiter of a process takes steps 2 and 3, as the delegate of the others. If it hears of more free permits than
//! it needs, its followers request them in the same round trip.
//!
//! What steps 2 and 3 find is only a *hint*, because another process may take the permit first. The round decides.

use super::{Acquisition, NextAction, Phase};
use crate::context::{CallContext, EngineContext};
use crate::debug_log::log_call;
use crate::keys::Keys;
use crate::mode::PermitMask;
use crate::prelude::*;
use crate::protocol::KeyState;
use crate::queue::local::QueueHandle;
use crate::queue::remote::queue_node;

/// How often a call without overtime retries with the same free permit. Once is not enough, because the votes may be split
/// between several calls, which then all give the permit back.
const MAX_RETRIES_PER_PERMIT: usize = 3;
/// How often such a call retries with any [undecided](Availability::Undecided) permit. After a node has failed,
/// every permit that is held may look like that, and trying them all would flood the remaining nodes.
const MAX_UNDECIDED_RETRIES: usize = 3;

/// What an acquisition knows about which permits are free: the hint for its next round, and the state of its scan.
#[derive(Clone, Debug, Default, Hash)]
pub(super) struct PermitSearch {
    /// The permit to request in the next round, because it is free or about to expire.
    hint: Option<usize>,
    /// The last round has requested its permit without a hint.
    is_guess: bool,
    /// The read that followed the last round covers all permits, not only the requested one.
    is_scanning: bool,
    /// Each node that has replied to the scan, with its state of all permits.
    scan: Vec<(usize, Vec<KeyState>)>,
    /// The permits with which scans have led to an immediate retry since the last poll.
    retried: Vec<usize>,
    /// How many of those permits were undecided.
    undecided_retries: usize,
}

/// What a scan shows about one permit. The variants are ordered from the most promising to the least.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Availability {
    /// The permit is free on a quorum.
    Free,
    /// Neither of the others is known. Replies may be missing, or the keys may belong to rounds that are about to fail.
    Undecided,
    /// A quorum names the same holder, or a call of this process uses the permit.
    Taken,
}

impl PermitSearch {
    pub(super) fn set_hint(&mut self, permit: usize) {
        self.hint = Some(permit);
    }

    pub(super) fn clear_hint(&mut self) {
        self.hint = None;
    }

    /// Reserves a permit in the local queue for the next round, notes it in `queues`, and returns its key. Returns
    /// `None` if other calls of this process use all permits within its limit.
    pub(super) fn reserve(&mut self, context: &mut CallContext<'_>, queues: &mut QueueHandle) -> Option<Keys> {
        let hint = self.hint.take();
        let random = context.platform.random_u64();
        let (permit, key) = context.common.local_queues.reserve_permit(context.call, queues, hint, random)?;

        debug_assert!(permit < queues.mode.permit_count(), "a hint beyond the call's limit must be ignored");
        queues.permit = permit;
        self.is_guess = hint != Some(permit);
        Some(key)
    }

    /// Forgets the previous scan, and begins another if `should_scan` is set.
    pub(super) fn reset_scan(&mut self, should_scan: bool) {
        self.is_scanning = should_scan;
        self.scan.clear();
    }

    pub(super) fn is_scanning(&self) -> bool {
        self.is_scanning
    }

    /// During a scan, records a node's `states` of all permits, and returns only that of the `requested` permit.
    /// Otherwise returns `states` unchanged.
    pub(super) fn record_scan(&mut self, node: usize, states: Vec<KeyState>, requested: usize) -> Vec<KeyState> {
        if !self.is_scanning {
            return states;
        }

        let requested_state = states.get(requested).cloned();
        self.scan.push((node, states));
        requested_state.into_iter().collect()
    }

    /// What a node has reported about a permit in the scan.
    pub(super) fn state(&self, node: usize, permit: usize) -> Option<&KeyState> {
        self.scan.iter().find(|(other, _)| *other == node).and_then(|(_, states)| states.get(permit))
    }

    /// Whether the replies to the scan so far show that every permit is taken.
    pub(super) fn are_all_taken(&self, context: &EngineContext, queues: &QueueHandle) -> bool {
        (0..queues.mode.permit_count()).all(|permit| self.availability(context, queues, permit) == Availability::Taken)
    }

    /// For a polling call: makes a free permit the hint, and returns whether the call should retry at once. That is
    /// allowed only once between two polls.
    pub(super) fn pick_between_polls(&mut self, context: &mut CallContext<'_>, queues: &QueueHandle) -> bool {
        self.retried.is_empty() && self.pick_untried(context, queues)
    }

    /// Makes a free permit the hint that the call has not retried yet, and returns whether there is one.
    pub(super) fn pick_untried(&mut self, context: &mut CallContext<'_>, queues: &QueueHandle) -> bool {
        self.pick(context, queues, Availability::Free, 1)
    }

    /// For a non-blocking call without overtime: makes a permit that may be free the hint, and returns whether there is one. Until the
    /// scan `is_complete`, only a permit that is known to be free will do.
    pub(super) fn pick_until_all_taken(
        &mut self,
        context: &mut CallContext<'_>,
        queues: &QueueHandle,
        is_complete: bool,
    ) -> bool {
        let may_pick_undecided = is_complete && self.undecided_retries < MAX_UNDECIDED_RETRIES;
        let worst = if may_pick_undecided { Availability::Undecided } else { Availability::Free };
        self.pick(context, queues, worst, MAX_RETRIES_PER_PERMIT)
    }

    /// Makes the most promising permit the hint, unless it is less promising than `worst`. Among equals the choice is
    /// random, so that processes which scan at the same time do not all request the same permit.
    fn pick(
        &mut self,
        context: &mut CallContext<'_>,
        queues: &QueueHandle,
        worst: Availability,
        max_retries: usize,
    ) -> bool {
        if self.scan.is_empty() {
            return false;
        }

        let retry_count = |permit: usize| self.retried.iter().filter(|retried| **retried == permit).count();
        let mut candidates: Vec<(Availability, usize)> = (0..queues.mode.permit_count())
            .filter(|permit| retry_count(*permit) < max_retries)
            .map(|permit| (self.availability(context.common, queues, permit), permit))
            .collect();

        let Some(&(best, _)) = candidates.iter().min().filter(|(best, _)| *best <= worst) else { return false };
        candidates.retain(|(availability, _)| *availability == best);

        let (_, permit) = candidates[(context.platform.random_u64() % candidates.len() as u64) as usize];
        self.retried.push(permit);
        self.undecided_retries += usize::from(best == Availability::Undecided);
        self.hint = Some(permit);
        true
    }

    fn availability(&self, context: &EngineContext, queues: &QueueHandle, permit: usize) -> Availability {
        let states = || self.scan.iter().filter_map(|(_, states)| states.get(permit));
        let has_quorum =
            |state: &KeyState| states().filter(|other| state.agrees_with(other)).count() >= context.quorum();

        if context.local_queues.is_permit_used(queues, permit) {
            Availability::Taken
        } else if has_quorum(&KeyState::Free) {
            Availability::Free
        } else if states().any(has_quorum) {
            Availability::Taken
        } else {
            Availability::Undecided
        }
    }

    /// The call polls, so the next scan may lead to an immediate retry again.
    pub(super) fn on_poll(&mut self) {
        self.retried.clear();
    }
}

impl Acquisition {
    /// Chooses the permit that a semaphore's next round requests. Returns what to do instead of that round if other
    /// calls of this process use all permits within the call's limit.
    pub(super) fn reserve_permit(&mut self, context: &mut CallContext<'_>) -> Option<NextAction> {
        if !self.params.mode.is_semaphore() {
            return None;
        }

        let Some(key) = self.bid.permits.reserve(context, &mut self.queues) else {
            log_call!(context.call, &self.params.keys, HasNoFreePermit);
            self.contended = true;
            if self.may_retry(context.common) {
                // Only a call outside the remote queue is woken by a local release. In it, it would also hold others up.
                self.dequeue_remote(context.common);
                return Some(self.sleep(context));
            }

            self.phase = Phase::QueuedLocally;
            return Some(NextAction::GiveUp);
        };
        self.bid.keys = key;
        None
    }

    /// Whether the last round was for a random permit. If such a round wins, many more are likely to be free.
    pub(crate) fn has_guessed_permit(&self) -> bool {
        self.bid.permits.is_guess
    }

    /// Whether the call is for a semaphore, and knows of a free permit. It takes one that its delegate has to spare.
    pub(super) fn claim_free_permit(&mut self, context: &mut EngineContext) -> bool {
        if !self.params.mode.is_semaphore() {
            return false;
        }

        let hint = &mut self.bid.permits.hint;
        *hint = hint.or_else(|| context.local_queues.take_spare_permit(&self.queues));
        hint.is_some()
    }

    /// Chooses the call's permit among those that a remote queue has reported as `free`, with `ahead` waiters before
    /// the call. Returns the permit, and the share of the others that the call's followers may request.
    ///
    /// Each of those waiters may have followers too, so the share is one part in `ahead + 1`. It begins at a random
    /// permit, so that the shares of different processes overlap little.
    pub(super) fn divide_free_permits(
        &self,
        context: &mut CallContext<'_>,
        free: PermitMask,
        ahead: u32,
    ) -> Option<(usize, PermitMask)> {
        let local_queues = &context.common.local_queues;
        let is_usable =
            |permit: &usize| !self.params.mode.is_semaphore() || !local_queues.is_permit_used(&self.queues, *permit);
        let mut others: PermitMask = free.iter().filter(is_usable).collect();
        let own = others.pop_first()?;

        let share = others.len() / (ahead as usize + 1);
        let start = if share == 0 { 0 } else { context.platform.random_u64() as usize % others.len() };
        Some((own, others.iter().cycle().skip(start).take(share).collect()))
    }

    /// Lets the followers request these permits, in place of any that the call has reported before.
    pub(super) fn share_permits(&self, context: &mut EngineContext, permits: PermitMask) {
        if self.params.mode.is_semaphore() {
            let followers = context.local_queues.set_spare_permits(&self.queues, permits);
            context.pending.wake(followers);
        }
    }

    /// Lets the followers request the permits that the scan has found free, except for the call's own choice.
    pub(super) fn share_scanned_permits(&self, context: &mut EngineContext) {
        let search = &self.bid.permits;
        let is_spare = |permit: &usize| {
            search.hint != Some(*permit) && search.availability(context, &self.queues, *permit) == Availability::Free
        };
        let permits = (0..self.params.mode.permit_count()).filter(is_spare).collect();
        self.share_permits(context, permits);
    }

    /// Lets a follower request a permit of which the call has been notified, but which it does not need. Releases in a
    /// row all notify the same head.
    pub(super) fn share_notified_permit(&self, context: &mut EngineContext, node: usize, permit: usize) {
        let is_spare = self.params.mode.is_semaphore() && !context.local_queues.is_permit_used(&self.queues, permit);
        if is_spare && self.has_queue_on(context, node) {
            let follower = context.local_queues.add_spare_permit(&self.queues, permit);
            context.pending.wake(follower);
        }
    }

    /// Whether the waiters of other processes are on this node too. On any other, the call may only seem to be next.
    pub(super) fn has_queue_on(&self, context: &EngineContext, node: usize) -> bool {
        self.params.keys.single().is_some_and(|key| queue_node(context.nodes(), key) == Some(node))
    }

    /// After a failed round, returns whether the call reads all permits of a semaphore.
    pub(super) fn begin_permit_scan(&mut self, context: &EngineContext) -> bool {
        // A remote queue would name a free permit, so only a call that cannot be in one scans the permits.
        let is_unqueued_after_retry = self.bid.round_number > 1 && !self.bid.remote.is_queued();
        let can_enqueue = || {
            self.is_blocking() && !is_unqueued_after_retry && self.bid.remote.is_subscribed(context, &self.params.keys)
        };
        let needs_verdict_now = || !self.may_retry(context) && self.lacks_holder(context);
        let should_scan = self.params.mode.is_semaphore() && (!can_enqueue() || needs_verdict_now());
        self.bid.permits.reset_scan(should_scan);
        should_scan
    }
}
