//! Runs the real `pump_signal.rs` in every order of two threads' steps. No request may stay unsent and no reply unread,
//! unless the I/O thread's task was notified.

#![cfg(test)]

use shuttle::sync::Arc;
use shuttle::thread;

/// The locks and atomics that `pump_signal.rs` uses in this test.
mod sync {
    pub(super) use shuttle::sync::Mutex;
    pub(super) use shuttle::sync::atomic::{AtomicBool, Ordering};

    /// As tokio's `Notify`: several notifications count as one.
    #[derive(Default)]
    pub(super) struct Notify(AtomicBool);

    impl Notify {
        pub(super) fn notify_one(&self) {
            self.0.store(true, Ordering::SeqCst);
        }

        pub(super) fn was_notified(&self) -> bool {
            self.0.swap(false, Ordering::SeqCst)
        }
    }
}

#[path = "../../redis/src/pump_signal.rs"]
mod pump_signal;

use std::sync::atomic::AtomicBool;

use pump_signal::PumpSignal;
use sync::{Mutex, Ordering};

#[derive(Default)]
struct Node {
    pump_signal: PumpSignal,
    state: Mutex<()>,
    // The scheduler does not switch threads at these two. Each belongs to the step before or after it.
    /// A request waits to be sent.
    request: AtomicBool,
    /// The socket can be read.
    readable: AtomicBool,
}

impl Node {
    fn pump(&self) {
        self.pump_signal.pump(&self.state, |()| {
            self.request.store(false, Ordering::SeqCst);
            self.pump_signal.before_poll();
            self.readable.store(false, Ordering::SeqCst);
        });
    }

    fn send(&self) {
        self.request.store(true, Ordering::SeqCst);
        self.pump();
    }

    fn receive(&self) {
        self.readable.store(true, Ordering::SeqCst);
        self.pump_signal.wake();
    }

    fn access(&self) {
        drop(self.state.lock());
        self.pump_signal.after_unlock();
    }
}

/// Runs the steps in every order. Afterwards the I/O thread's task pumps if it was notified.
fn in_every_order(steps: &'static [fn(&Node)]) {
    let history = || {
        let node = Arc::new(Node::default());
        let threads = steps.iter().map(|step| {
            let node = node.clone();
            thread::spawn(move || step(&node))
        });
        threads.collect::<Vec<_>>().into_iter().for_each(|thread| thread.join().expect("it comes to its end"));
        while node.pump_signal.io_task().was_notified() {
            node.pump();
        }
        assert!(!node.request.load(Ordering::SeqCst), "a request was left behind");
        assert!(!node.readable.load(Ordering::SeqCst), "a reply was not read");
    };
    shuttle::check_dfs(history, None);
}

#[test]
fn requests_of_two_threads_at_once_are_both_sent() {
    in_every_order(&[Node::send, Node::send]);
}

#[test]
fn a_reply_that_arrives_during_a_pump_is_read() {
    in_every_order(&[Node::send, Node::receive]);
}

#[test]
fn locking_the_state_without_a_pump_leaves_no_work_behind() {
    in_every_order(&[Node::send, Node::access]);
    in_every_order(&[Node::receive, Node::access]);
}
