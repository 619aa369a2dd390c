//! Lets several threads use one connection. One thread pumps at a time, and no work is left behind.
//!
//! The locks and atomics in `sync` come from the standard library and tokio. `crates/shuttle-tests` replaces them: its
//! scheduler tries every order of the threads' steps.

use std::sync::TryLockError;

use crate::sync::{AtomicBool, Mutex, Notify, Ordering};

/// Wakes the I/O thread's task when a connection has work, unless a thread is pumping already.
#[derive(Default)]
pub(super) struct PumpSignal {
    io_task: Notify,
    /// A thread has asked for a pump since the last one began.
    asked: AtomicBool,
    /// The driver was woken since it was last polled.
    woken: AtomicBool,
    pumping: AtomicBool,
}

impl PumpSignal {
    fn has_work(&self) -> bool {
        self.asked.load(Ordering::SeqCst) || self.woken.load(Ordering::SeqCst)
    }

    /// Calls `work`, which must do everything that is due, until nothing is left. If another thread has locked the
    /// state, that thread does the work instead.
    pub(super) fn pump<S>(&self, state: &Mutex<S>, mut work: impl FnMut(&mut S)) {
        self.asked.store(true, Ordering::SeqCst);
        while self.has_work() {
            // The thread that has the lock looks for work after unlocking, and so sees `asked`.
            let mut state = match state.try_lock() {
                Ok(state) => state,
                Err(TryLockError::WouldBlock) => return,
                Err(TryLockError::Poisoned(_)) => panic!("a panic has left the connection half done"),
            };
            self.pumping.store(true, Ordering::SeqCst);
            self.asked.store(false, Ordering::SeqCst);
            work(&mut state);
            self.pumping.store(false, Ordering::SeqCst);
        }
    }

    /// `work` must call this before it polls the driver, which then does everything it was woken for.
    pub(super) fn before_poll(&self) {
        self.woken.store(false, Ordering::SeqCst);
    }

    /// Must be called after the state was locked for anything but `pump`.
    pub(super) fn after_unlock(&self) {
        // `pump` on another thread may have found the state locked, and left its work to this thread.
        if self.has_work() {
            self.io_task.notify_one();
        }
    }

    /// The driver has something to do.
    pub(super) fn wake(&self) {
        self.woken.store(true, Ordering::SeqCst);
        // `pump` clears `pumping` before it reads `woken` for the last time. So either `pump` sees `woken`, or this
        // thread sees that `pump` has ended, and notifies the I/O thread.
        if !self.pumping.load(Ordering::SeqCst) {
            self.io_task.notify_one();
        }
    }

    pub(super) fn io_task(&self) -> &Notify {
        &self.io_task
    }
}
