//! Checks that `pump_signal.rs` of `quorlock-redis` loses no wake-up, in every interleaving of two threads.
//!
//! The real source file is compiled against the mutex and atomics of [shuttle](https://docs.rs/shuttle), whose
//! scheduler can switch threads at each of their operations, and explores all schedules depth-first. Once both threads
//! have finished and the I/O task has handled its wake-ups, every request must have been sent and every reply read.

#![cfg(test)]

#[path = "../../redis/src/pump_signal.rs"]
mod pump_signal;

/// Replaces the synchronization primitives that `pump_signal.rs` imports.
mod sync {
    pub(super) use shuttle::sync::Mutex;
    pub(super) use shuttle::sync::atomic::{AtomicBool, Ordering};

    /// A model of tokio's `Notify`, in which several wake-ups merge into one.
    #[derive(Default)]
    pub(super) struct Notify(AtomicBool);

    impl Notify {
        pub(super) fn notify_one(&self) {
            self.0.store(true, Ordering::SeqCst);
        }

        /// Consumes the pending wake-up, and returns whether there was one.
        pub(super) fn take_wake_up(&self) -> bool {
            self.0.swap(false, Ordering::SeqCst)
        }
    }
}

use std::sync::atomic::AtomicBool;

use pump_signal::PumpSignal;
use shuttle::sync::Arc;
use shuttle::thread;
use sync::{Mutex, Ordering};

/// A model of `RedisNode`, reduced to the work that could be left undone.
///
/// The two flags are atomics of the standard library, so the scheduler does not switch threads at them. Each access
/// counts as part of the step before or after it.
#[derive(Default)]
struct Node {
    pump_signal: PumpSignal,
    state: Mutex<()>,
    has_unsent_request: AtomicBool,
    has_unread_reply: AtomicBool,
}

impl Node {
    fn pump(&self) {
        self.pump_signal.pump(&self.state, |()| {
            self.has_unsent_request.store(false, Ordering::SeqCst);
            self.pump_signal.before_poll();
            self.has_unread_reply.store(false, Ordering::SeqCst);
        });
    }

    /// A thread queues a request, and pumps.
    fn send_request(&self) {
        self.has_unsent_request.store(true, Ordering::SeqCst);
        self.pump();
    }

    /// The socket becomes readable, which wakes the driver.
    fn receive_reply(&self) {
        self.has_unread_reply.store(true, Ordering::SeqCst);
        self.pump_signal.wake();
    }

    /// A thread locks the state without pumping, as `RedisNode::with_state` does.
    fn lock_state(&self) {
        drop(self.state.lock());
        self.pump_signal.after_unlock();
    }
}

/// Runs each action on its own thread, in every interleaving, and checks that no work is left undone.
fn check_all_interleavings(actions: &'static [fn(&Node)]) {
    let run_once = || {
        let node = Arc::new(Node::default());
        let spawn = |action: &'static fn(&Node)| {
            let node = node.clone();
            thread::spawn(move || action(&node))
        };
        let threads: Vec<_> = actions.iter().map(spawn).collect();
        for thread in threads {
            thread.join().expect("no action panics");
        }

        // The I/O task pumps only if it has been woken.
        while node.pump_signal.io_task_wakeup().take_wake_up() {
            node.pump();
        }

        assert!(!node.has_unsent_request.load(Ordering::SeqCst), "a request was not sent");
        assert!(!node.has_unread_reply.load(Ordering::SeqCst), "a reply was not read");
    };
    shuttle::check_dfs(run_once, None);
}

#[test]
fn concurrent_requests_of_two_threads_are_both_sent() {
    check_all_interleavings(&[Node::send_request, Node::send_request]);
}

#[test]
fn a_reply_that_arrives_during_a_pump_is_read() {
    check_all_interleavings(&[Node::send_request, Node::receive_reply]);
}

#[test]
fn locking_the_state_without_a_pump_leaves_no_work_behind() {
    check_all_interleavings(&[Node::send_request, Node::lock_state]);
    check_all_interleavings(&[Node::receive_reply, Node::lock_state]);
}
