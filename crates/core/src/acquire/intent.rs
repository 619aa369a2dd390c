//! The gate: a call that wants a key alone, while others share it, keeps more of them out. Those that have the key may finish.
//!
//! The gate is a key of its own on each node. The votes for it are not counted: if another call has closed it, that is as good.

use core::time::Duration;

use super::Acquisition;
use crate::context::{CallContext, EngineContext, OrphanedLock};
use crate::id::SHARED_VALUE_SUFFIX;
use crate::keys::Keys;
use crate::prelude::*;
use crate::protocol::{INTENT_KEY_SUFFIX, KeyState, RequestMeta};

/// The gate opens after this time if the process has died that closed it. A call that waits longer keeps it closed.
const INTENT_TTL: Duration = Duration::from_secs(5);

/// Whether the key is held by calls that share it.
fn is_shared(state: &KeyState) -> bool {
    matches!(state, KeyState::Held { value, .. } if value.ends_with(SHARED_VALUE_SUFFIX))
}

impl Acquisition {
    /// A node has said who holds the keys. If they are shared, the call closes the gate there.
    pub(super) fn acquire_intent(&mut self, context: &mut CallContext<'_>, node: usize, found: &[KeyState]) {
        let waits = self.is_blocking() && !self.queues.shared && self.call.limit == 1;
        if !waits || !found.iter().any(is_shared) {
            return;
        }
        let gate = self.intent_lock.get_or_insert_with(|| {
            let left = self.deadline.saturating_duration_since(context.now()).min(INTENT_TTL);
            let keys = self.call.keys.iter().map(|key| format!("{key}{INTENT_KEY_SUFFIX}").into()).collect();
            context.new_lock(Keys::many(keys), RequestMeta::default(), left)
        });
        gate.acquire(&mut context.engine.redlock, node);
    }

    /// The call has the keys, or waits no longer.
    pub(crate) fn release_intent(&mut self, context: &mut EngineContext) {
        if let Some(lock) = self.intent_lock.take() {
            context.pending_releases.push(OrphanedLock { lock, asked_by: None });
        }
    }
}
