//! The intent lock, which keeps a stream of shared holders from starving an exclusive waiter.
//!
//! While the intent lock of a key exists on a node, that node admits no new shared holders, but the present ones may
//! finish. SQLite's `PENDING` lock works the same way.

use core::time::Duration;

use crate::context::{CallContext, EngineContext, OrphanedLock};
use crate::id::is_shared_value;
use crate::keys::Keys;
use crate::prelude::*;
use crate::protocol::{INTENT_KEY_SUFFIX, KeyState, RequestMeta};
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
    /// `None` until a node reports shared holders, and after the release.
    lock: Option<ReplicatedLock>,
}

impl IntentLock {
    /// Whether the intent lock has been requested from any node, and not been released since.
    pub(super) fn is_requested(&self) -> bool {
        self.lock.is_some()
    }

    /// Requests the intent lock for `keys` from `node`, if that node has reported shared `holders`. The TTL is at most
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

        let lock = self.lock.get_or_insert_with(|| {
            let ttl = deadline.saturating_duration_since(context.now()).min(INTENT_TTL);
            let intent_keys = keys.iter().map(|key| format!("{key}{INTENT_KEY_SUFFIX}").into()).collect();
            context.new_lock(Keys::many(intent_keys), RequestMeta::default(), ttl)
        });
        lock.acquire(&mut context.common.redlock, node);
    }

    pub(super) fn release(&mut self, context: &mut EngineContext) {
        if let Some(lock) = self.lock.take() {
            context.pending_releases.push(OrphanedLock { lock, origin_round: None });
        }
    }
}

fn is_shared(state: &KeyState) -> bool {
    matches!(state, KeyState::Held { value, .. } if is_shared_value(value))
}
