//! The intent lock, which keeps a stream of shared holders from starving an exclusive waiter.
//!
//! While the intent lock of a key exists on a node, that node admits no new shared holders, but the present ones may
//! finish. SQLite's `PENDING` lock works the same way.

use alloc::collections::BTreeMap;
use core::time::Duration;

use crate::context::{CallContext, EngineContext};
use crate::id::is_shared_value;
use crate::key_layout::INTENT_SUFFIX;
use crate::keys::Keys;
use crate::prelude::*;
use crate::protocol::{KeyState, RequestMeta};
use crate::redlock::replication::ReplicatedLock;
use crate::time::Instant;

/// An intent lock expires after this time, in case its process has died. A call that waits longer acquires it again.
const INTENT_TTL: Duration = Duration::from_secs(5);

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
    /// the time from the first such request until the call's `deadline`.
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
