//! Backfilling, which keeps a call that is blocked on one key from holding up its other keys.
//!
//! A call for several keys waits in the local queue of each. If that were all, a cart that waits for a book would stop
//! the sale of its pen, although nobody holds the pen. But if the cart simply let later calls pass, it could starve,
//! because the book and the pen might never be free at the same moment. Some idle time is therefore the price of
//! fairness, and this module limits it. Batch schedulers face the same choice when a large job waits, and call it
//! backfilling if small jobs may use the idle processors meanwhile.
//!
//! 1. At first, the call keeps its position for all its keys, so short waits are strictly in order.
//! 2. After [`FIRST_DELAY`], it stays only in the queues of the keys that block it, in this process or on the nodes. It
//!    leaves each other queue when it reaches the head, and later calls pass it there.
//! 3. Once none of the remaining keys blocks it, its turn has come. It returns to its old position in all queues, and
//!    continues at step 1 with a longer delay.
//!
//! The delay grows until it outlasts the holders in between, so the call cannot starve.

use core::time::Duration;

use super::{Acquisition, Phase};
use crate::api::AcquireParams;
use crate::context::EngineContext;
use crate::keys::KeyMask;
use crate::prelude::*;
use crate::slab::SlotId;
use crate::time::{Instant, earliest};

/// For how long a call holds up all its keys when it begins to wait.
const FIRST_DELAY: Duration = Duration::from_millis(100);
/// By this factor the delay grows with each turn. A turn that is missed costs the call another holder's time, so the
/// delay has to reach that of a slow request within a few turns.
const DELAY_GROWTH: u32 = 4;

/// When later calls may pass a waiter for several keys. Its `QueueHandle` knows which queues it has left.
#[derive(Clone, Copy, Debug, Hash)]
pub(super) struct Backfill {
    starts_at: Instant,
    delay: Duration,
}

impl Backfill {
    pub(super) fn new(params: &AcquireParams, now: Instant) -> Option<Self> {
        let waits_for_several_keys = !params.retry.wait.is_zero() && params.keys.single().is_none();
        waits_for_several_keys.then(|| Self::after(FIRST_DELAY, now))
    }

    fn after(delay: Duration, now: Instant) -> Self {
        Self { starts_at: now + delay, delay }
    }
}

impl Acquisition {
    /// Whether the call has several keys, and is waiting rather than trying to get them.
    pub(crate) fn may_backfill(&self) -> bool {
        self.variations.backfill.is_some() && matches!(self.phase, Phase::QueuedLocally | Phase::Sleeping(_))
    }

    /// Leaves the queues that the call holds up, or returns to them if its turn has come. The waiters that may then be
    /// eligible are added to `runnable`. Returns when the call is due next, whether for this method or for a tick.
    pub(crate) fn update_backfill(
        &mut self,
        context: &mut EngineContext,
        call: SlotId,
        runnable: &mut Vec<SlotId>,
    ) -> Option<Instant> {
        let now = context.now();
        let Some(mut backfill) = self.variations.backfill else { return self.timer() };

        if now >= backfill.starts_at {
            let local_queues = &mut context.local_queues;
            let refused = if self.is_asleep() { self.round.tally().refused_keys() } else { KeyMask::NONE };
            let blocking = local_queues.blocking_keys(call, &self.queues) | (refused - self.queues.left);

            if !blocking.is_empty() {
                local_queues.leave(call, &mut self.queues, self.params.keys.mask() - blocking, runnable);
            } else if !self.queues.left.is_empty() {
                local_queues.rejoin(call, &mut self.queues);
                backfill = Backfill::after(backfill.delay * DELAY_GROWTH, now);
                self.variations.backfill = Some(backfill);
            }
        }

        earliest([self.timer(), Some(backfill.starts_at).filter(|at| now < *at)])
    }
}
