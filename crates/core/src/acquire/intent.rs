//! The intent lock, which keeps a stream of shared holders from starving an exclusive waiter.
//!
//! While the intent lock of a key exists on a node, that node admits no new shared holders, but the present ones may
//! finish. SQLite's `PENDING` lock works the same way.
//!
//! # Who may pass
//!
//! A busy key may have an intent lock all the time, which would starve the readers instead. So when a key's
//! [remote queue](crate::queue::remote) offers it to a reader, it is that reader's *turn*, and its next round
//! *bypasses* the intent lock. A round without an offer, such as a poll, bypasses nothing.
//!
//! An offer for one key says nothing about the writers of another. A reader with several keys therefore bypasses only
//! the intent locks of the keys that it has been offered or granted so far, and queues again if another one refuses it.
//! Once it has had [`MAX_TURNS`] turns, it bypasses them all.
//!
//! The round after an offer must at least bypass the intent lock of the offered key. A queue offers a free key to its
//! head even if that key has an intent lock, so the reader would otherwise be refused and woken forever, without sleep.

use alloc::collections::BTreeMap;
use core::time::Duration;

use super::Acquisition;
use crate::context::{CallContext, EngineContext};
use crate::id::is_shared_value;
use crate::key_layout::INTENT_SUFFIX;
use crate::keys::{KeyMask, Keys};
use crate::prelude::*;
use crate::protocol::{KeyState, RequestMeta};
use crate::redlock::replication::ReplicatedLock;
use crate::redlock::tally::VoteResult;
use crate::time::Instant;

/// An intent lock expires after this time, in case its process has died. A call that waits longer acquires it again.
const INTENT_TTL: Duration = Duration::from_secs(5);
/// How often a reader with several keys waits for its turn after a refusal, before it bypasses all intent locks.
///
/// With one turn, readers that have waited for a product would pass the writer of a key that they all share, such as
/// the shop's, and starve it. Without a limit, a reader with 64 busy keys would wait for one after the other.
const MAX_TURNS: u32 = 2;

/// The intent lock of one exclusive waiter.
///
/// It is a separate key on each node that has reported shared holders. The votes for it are not counted, because the
/// intent lock of another waiter keeps new shared holders out just as well.
#[derive(Clone, Debug, Default, Hash)]
pub(super) struct IntentLock {
    /// By the index of the call's key. Only keys with shared holders have one, so the others stay open to readers.
    locks: BTreeMap<usize, ReplicatedLock>,
}

impl IntentLock {
    /// Whether the intent lock has been requested from any node, and not been released since.
    pub(super) fn is_requested(&self) -> bool {
        !self.locks.is_empty()
    }

    /// Requests the intent lock from `node` for each of the `keys` that has had shared `holders`. The TTL is at most
    /// the time from the first such request until the call's `deadline`, which is later if the call is an heir.
    pub(super) fn acquire_if_shared(
        &mut self,
        context: &mut CallContext<'_>,
        node: usize,
        holders: &[KeyState],
        keys: &Keys,
        deadline: Instant,
    ) {
        if !holders.iter().any(is_shared) {
            return;
        }

        let ttl = deadline.saturating_duration_since(context.now()).min(INTENT_TTL);
        for (index, key) in keys.iter().enumerate().filter(|(index, _)| holders.get(*index).is_some_and(is_shared)) {
            self.locks.entry(index).or_insert_with(|| {
                context.new_lock(Keys::one(&format!("{key}{INTENT_SUFFIX}")), RequestMeta::default(), ttl)
            });
        }

        // A key whose readers have left stays closed, or readers could starve the call by alternating between its keys.
        for lock in self.locks.values_mut() {
            lock.raise_ttl(ttl);
            lock.acquire(&mut context.common.redlock, node);
        }
    }

    pub(super) fn release(&mut self, context: &mut EngineContext) {
        while let Some((_, lock)) = self.locks.pop_first() {
            context.pending.release(lock);
        }
    }
}

fn is_shared(state: &KeyState) -> bool {
    matches!(state, KeyState::Held { value, .. } if is_shared_value(value))
}

/// What a shared call for several keys remembers until it ends, to decide which intent locks it may bypass.
#[derive(Clone, Copy, Debug, Default, Hash)]
pub(super) struct IntentBypass {
    /// The keys that a queue has offered to the call, or that a quorum has granted in one of its failed rounds.
    passable_keys: KeyMask,
    /// How many rounds have begun with an offer, apart from the call's first round.
    turns: u32,
}

impl Acquisition {
    /// Returns the keys whose intent locks the round that is about to begin bypasses.
    ///
    /// It also counts the turn, so call it once for each round. That must be before
    /// `RemoteWait::on_round_begun`, which discards the offers.
    pub(super) fn choose_bypassed_keys(&mut self) -> KeyMask {
        let all_keys = self.bid.keys.mask();
        if !self.params.mode.is_shared() || !self.bid.remote.was_notified() {
            return KeyMask::NONE;
        }
        if self.bid.keys.single().is_some() {
            return all_keys;
        }

        let bypass = &mut self.bid.intent_bypass;
        for key in all_keys.iter().filter(|key| self.bid.remote.has_offer_for(*key)) {
            bypass.passable_keys.insert(key);
        }
        if self.bid.round_number > 0 {
            bypass.turns += 1;
        }

        if bypass.turns >= MAX_TURNS { all_keys } else { bypass.passable_keys }
    }

    /// Remembers the keys that a refused round was granted, so that their later writers do not hold the call up.
    pub(super) fn remember_granted_keys(&mut self, quorum: usize) {
        if !self.params.mode.is_shared() {
            return;
        }

        let tally = self.bid.round.tally();
        for key in self.bid.keys.mask().iter().filter(|key| tally.result_for(*key, quorum) == VoteResult::Granted) {
            self.bid.intent_bypass.passable_keys.insert(key);
        }
    }
}
