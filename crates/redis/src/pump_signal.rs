//! Lets several threads drive one connection, without blocking each other and without losing a wake-up.
//!
//! To *pump* is to send the queued requests and read the replies that have arrived. One thread pumps at a time. A
//! thread that finds the connection locked does not wait, but sets a flag and leaves its work to the thread that holds
//! the mutex, much as in flat combining.
//!
//! The primitives in `crate::sync` come from the standard library and tokio. `crates/shuttle-tests` compiles this file
//! with replacements for them, and checks every interleaving of two threads.

use std::sync::TryLockError;

use crate::sync::{AtomicBool, Mutex, Notify, Ordering};

/// Tracks whether a connection has pending work, and ensures that some thread does it.
///
/// The invariant is that whenever `pump_requested` or `driver_woken` is set, either a thread is going to check these
/// flags, or the I/O task has been woken. It holds because a thread with new work first sets its flag and then looks
/// for an active thread, whereas the active thread first stops being active and then looks at the flags. With
/// sequentially consistent ordering, at least one of the two sees what the other has written.
#[derive(Default)]
pub(super) struct PumpSignal {
    /// Wakes the I/O task, which pumps when no other thread does.
    io_task_wakeup: Notify,
    /// A thread has called `pump` since the latest pass began.
    pump_requested: AtomicBool,
    /// The connection's driver has been woken since it was last polled.
    driver_woken: AtomicBool,
    /// A thread is in a pass of `pump`, and will check both flags afterwards.
    is_pumping: AtomicBool,
}

impl PumpSignal {
    fn has_work(&self) -> bool {
        self.pump_requested.load(Ordering::SeqCst) || self.driver_woken.load(Ordering::SeqCst)
    }

    /// Runs passes of `work`, which must do everything that is due, until no new work has arrived during a pass.
    /// Returns at once if another thread has locked `state`, because that thread then takes care of the work.
    pub(super) fn pump<S>(&self, state: &Mutex<S>, mut work: impl FnMut(&mut S)) {
        self.pump_requested.store(true, Ordering::SeqCst);

        while self.has_work() {
            let mut state = match state.try_lock() {
                Ok(state) => state,
                // The thread that holds the mutex checks for work after unlocking, and so sees `pump_requested`.
                Err(TryLockError::WouldBlock) => return,
                Err(TryLockError::Poisoned(_)) => panic!("a panic has left the connection half done"),
            };

            self.is_pumping.store(true, Ordering::SeqCst);
            self.pump_requested.store(false, Ordering::SeqCst);
            work(&mut state);
            self.is_pumping.store(false, Ordering::SeqCst);
        }
    }

    /// Clears the driver's wake-up. `work` must call this just before it polls the driver, so that the poll covers
    /// every earlier wake-up, and any later one causes another pass.
    pub(super) fn before_poll(&self) {
        self.driver_woken.store(false, Ordering::SeqCst);
    }

    /// Must be called after unlocking the state, if it was locked for anything but [`Self::pump`].
    pub(super) fn after_unlock(&self) {
        // `pump` on another thread may have found the state locked, and left its work to this thread.
        if self.has_work() {
            self.io_task_wakeup.notify_one();
        }
    }

    /// Records that the driver can make progress, for example because the socket has become readable.
    pub(super) fn wake(&self) {
        self.driver_woken.store(true, Ordering::SeqCst);

        // `pump` clears `is_pumping` before it reads `driver_woken` for the last time. So either `pump` sees the flag,
        // or this thread sees that the pump has ended, and wakes the I/O task.
        if !self.is_pumping.load(Ordering::SeqCst) {
            self.io_task_wakeup.notify_one();
        }
    }

    pub(super) fn io_task_wakeup(&self) -> &Notify {
        &self.io_task_wakeup
    }
}
