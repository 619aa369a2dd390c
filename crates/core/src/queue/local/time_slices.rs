//! The [time slices](crate::queue::time_slice) of a call's keys.

use super::{LocalQueues, QueueHandle, parse_permit_key};
use crate::keys::KeyMask;
use crate::queue::time_slice::{RemoteWaiters, TimeSlice};
use crate::time::Instant;

impl LocalQueues {
    /// The combined time slice of all the call's keys.
    pub(crate) fn time_slice(&self, handle: &QueueHandle) -> TimeSlice {
        let slices = handle.ids().map(|id| self.queues[id].time_slice);
        slices.reduce(TimeSlice::merge).unwrap_or_default()
    }

    pub(crate) fn keys_with_remote_waiters(&self, handle: &QueueHandle) -> KeyMask {
        let mut keys = KeyMask::NONE;
        for (key, id) in handle.ids().enumerate() {
            if self.queues[id].time_slice.remote_waiters != RemoteWaiters::None {
                keys.insert(key);
            }
        }
        keys
    }

    /// The time slice for a key or one of its permits, if its queue is in use or still cached.
    pub(crate) fn time_slice_mut(&mut self, key: &str) -> Option<&mut TimeSlice> {
        let (base, _) = parse_permit_key(key);
        self.id_by_key.get(base).map(|id| &mut self.queues[*id].time_slice)
    }

    /// See [`TimeSlice::begin_yielding`].
    pub(crate) fn begin_yielding(&mut self, handle: &QueueHandle, now: Instant) {
        for id in handle.ids() {
            self.queues[id].time_slice.begin_yielding(now);
        }
    }

    /// Whether the nodes have granted the key to this process after `since`. Always false for a semaphore.
    pub(crate) fn acquired_since(&self, key: &str, since: Instant) -> bool {
        let queue = self.id_by_key.get(key).map(|id| &self.queues[*id]);
        queue.is_some_and(|queue| queue.largest_limit == 1 && queue.time_slice.granted_at.is_some_and(|at| at > since))
    }
}
