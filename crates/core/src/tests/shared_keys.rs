//! A shared call for several keys: it stays behind earlier writers, goes ahead of later ones, and never spins.

use super::fixture::{OTHER_LOCK, long_wait, ms, multi_key};
use super::processes::Processes;
use crate::key_layout::INTENT_SUFFIX;
use crate::prelude::*;
use crate::{AcquireParams, LockMode, MAX_KEYS, SlotIndex};

fn reader(keys: &[&str]) -> AcquireParams {
    AcquireParams { mode: LockMode::Shared, ..multi_key(keys) }
}

impl Processes {
    fn hold(&mut self, process: usize, params: AcquireParams) -> (usize, SlotIndex) {
        let holder = (process, self.acquire(process, params));
        assert_eq!(self.take_grants(), [holder]);
        holder
    }

    /// Starts a call, and checks that it is still waiting 50 ms later.
    fn wait(&mut self, process: usize, params: AcquireParams) -> (usize, SlotIndex) {
        let waiter = (process, self.acquire(process, params));
        self.advance(ms(50));
        assert_eq!(self.take_grants(), []);
        waiter
    }

    /// Releases a lock, and returns the grants of the next 50 ms.
    fn pass_on(&mut self, holder: (usize, SlotIndex)) -> Vec<(usize, SlotIndex)> {
        self.release(holder);
        self.advance(ms(50));
        self.take_grants()
    }
}

#[test]
fn a_free_key_does_not_let_a_reader_pass_the_writer_of_another() {
    for [free, contended] in [["book", "pen"], ["pen", "book"]] {
        let mut processes = Processes::new(3);

        // A process that has had to wait enters the queues of all its keys before the first round of its next call.
        let first_writer = processes.hold(0, long_wait(contended));
        let first_reader = processes.wait(1, reader(&[contended]));
        assert_eq!(processes.pass_on(first_writer), [first_reader]);

        let writer = processes.wait(2, long_wait(contended));
        let cart = processes.wait(1, reader(&[free, contended]));

        assert_eq!(processes.pass_on(first_reader), [writer]);
        assert_eq!(processes.pass_on(writer), [cart]);
    }
}

#[test]
fn a_reader_that_has_waited_for_one_key_stays_behind_an_earlier_writer_of_another() {
    for [taken, contended] in [["book", "pen"], ["pen", "book"]] {
        let mut processes = Processes::new(4);
        let holder = processes.hold(0, long_wait(taken));
        let first_reader = processes.hold(1, reader(&[contended]));
        let writer = processes.wait(2, long_wait(contended));
        let cart = processes.wait(3, reader(&[taken, contended]));

        assert_eq!(processes.pass_on(holder), []);
        assert_eq!(processes.pass_on(first_reader), [writer]);
        assert_eq!(processes.pass_on(writer), [cart]);
    }
}

#[test]
fn a_reader_that_has_waited_for_one_key_goes_ahead_of_a_later_writer_of_another() {
    for [taken, contended] in [["book", "pen"], ["pen", "book"]] {
        let mut processes = Processes::new(4);
        let holder = processes.hold(0, long_wait(taken));
        let first_reader = processes.hold(1, reader(&[contended]));
        let cart = processes.wait(2, reader(&[taken, contended]));
        let writer = processes.wait(3, long_wait(contended));

        assert_eq!(processes.pass_on(holder), [cart]);
        assert_eq!(processes.pass_on(first_reader), []);
        assert_eq!(processes.pass_on(cart), [writer]);
    }
}

#[test]
fn readers_that_wait_for_one_key_do_not_hold_up_another_once_it_is_free() {
    let mut processes = Processes::new(3);
    let [_, pen] = ["book", "pen"].map(|key| processes.hold(0, long_wait(key)));
    for _ in 0..20 {
        processes.acquire(1, reader(&["book", "pen"]));
    }
    let writer = processes.wait(2, long_wait("pen"));

    assert_eq!(processes.pass_on(pen), [writer]);
}

/// The queue offers a free key to its head at once, whatever the intent lock says. A reader that did not bypass that
/// intent lock would be refused, be offered the key again, and never sleep.
#[test]
fn the_intent_locks_of_dead_writers_cost_a_reader_two_rounds_however_many_there_are() {
    for key_count in [2, MAX_KEYS] {
        let keys: Vec<String> = (0..key_count).map(|index| format!("product:{index}")).collect();
        let mut processes = Processes::new(1);
        for node in &mut processes.nodes {
            keys.iter().for_each(|key| node.set_forever(&format!("{key}{INTENT_SUFFIX}"), OTHER_LOCK));
        }

        let keys: Vec<&str> = keys.iter().map(String::as_str).collect();
        processes.hold(0, reader(&keys));
        assert_eq!(processes.acquire_count, 3);
    }
}
