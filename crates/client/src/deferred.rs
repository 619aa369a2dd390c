//! The events that clients have submitted, but that the engine has not seen yet.
//!
//! JavaScript flushes once per turn of its event loop, so that the requests of unrelated callbacks share one wake-up
//! and one packet for each node. The engine gets the events only then, because it would start their timeouts at once.

use std::collections::VecDeque;
use std::time::Duration;

use quorlock_core::{EngineInput, Instant};

/// After this time, the I/O thread flushes in place of the client. Otherwise a callback that blocks the event loop
/// would keep other processes waiting for a lock whose holder has already released it.
const MAX_DELAY: Duration = Duration::from_millis(10);

#[derive(Default)]
pub(super) struct DeferredEvents {
    events: VecDeque<EngineInput>,
    deadline: Option<Instant>,
}

impl DeferredEvents {
    pub(super) fn push(&mut self, event: EngineInput, now: impl FnOnce() -> Instant) {
        self.deadline.get_or_insert_with(|| now() + MAX_DELAY);
        self.events.push_back(event);
    }

    /// Takes all events, oldest first.
    pub(super) fn drain(&mut self) -> impl Iterator<Item = EngineInput> {
        self.deadline = None;
        self.events.drain(..)
    }

    /// When the oldest event has waited long enough, if there is one.
    pub(super) fn deadline(&self) -> Option<Instant> {
        self.deadline
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use quorlock_core::{AcquireParams, Config, Engine, Keys, RetryPolicy};

    use super::*;
    use crate::backend::Backends;
    use crate::clock::{Clock, ManualClock};
    use crate::memory::MemoryNode;
    use crate::platform::OsPlatform;
    use crate::shared_engine::{EventLoop, SharedEngine};

    #[test]
    fn the_timer_is_due_soon_after_a_deferred_call_and_its_wait_begins_only_when_it_is_sent() {
        let clock = ManualClock::new();
        let backends = Backends::from_memory_nodes(&[MemoryNode::anonymous(clock.unix_micros())]);
        let platform = OsPlatform::seeded(0, clock.clone());
        let engine =
            SharedEngine::with_clock(Clock::Manual(clock.clone()), platform, Engine::new(Config::new(1)), backends);
        let event_loop = EventLoop { id: 0, mark_ready: Box::new(|| {}), wake: Arc::new(|| {}) };
        let client = engine.add_client("", event_loop).unwrap();

        let wait = Duration::from_millis(100);
        let params =
            AcquireParams::new(Keys::one("key"), Duration::from_secs(5), false, RetryPolicy::new(wait, wait, wait));
        let slot = engine.state().engine.reserve(client);
        engine.defer(&mut engine.state(), EngineInput::Acquire { slot, params });
        assert_eq!(engine.next_timer(), Some(clock.now() + Duration::from_millis(10)));

        // The node has not connected, so the call waits for it.
        clock.move_to(clock.now() + Duration::from_secs(60));
        assert!(engine.step_deferred());
        assert_eq!(engine.next_timer(), Some(clock.now() + wait));
    }
}
