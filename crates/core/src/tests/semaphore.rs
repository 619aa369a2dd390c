//! Keys that several calls may hold at once: never more than the limit, and no call waits while a place is free.

use super::fixture::{CONTENDED, Fixture, call, config, ms};
use super::handover::patient;
use crate::{AcquireParams, ChannelId, ClientEventKind, Config, Event, LockMode, Notification, RetryPolicy, Slot};

fn limited(limit: usize) -> AcquireParams {
    AcquireParams { mode: LockMode::with_limit(limit), ..patient("k") }
}

fn at_once(limit: usize) -> AcquireParams {
    AcquireParams { mode: LockMode::with_limit(limit), retry: RetryPolicy::NO_WAIT, ..call("k", ms(5000)) }
}

impl Fixture {
    /// How many places of the key have the same holder on a quorum of nodes.
    fn places_held(&self, limit: usize) -> usize {
        let key = |place: usize| if place == 0 { "k".to_owned() } else { format!("k:quorlock:permit:{place}") };
        let is_held = |place: &usize| {
            let ids: Vec<_> = self.nodes.iter().filter_map(|node| node.holder(self.now, &key(*place))).collect();
            ids.iter().any(|id| ids.iter().filter(|other| *other == id).count() > self.nodes.len() / 2)
        };
        (0..limit).filter(is_held).count()
    }

    /// Delivers all messages, also those by which nodes call waiting processes.
    fn run_all(&mut self) {
        self.settle();
        for node in 0..self.nodes.len() {
            if self.nodes[node].listen(ChannelId::new(1)) {
                self.step(Event::Subscribed { node, channel: Some(ChannelId::new(1)) });
            }
        }
        loop {
            self.settle();
            let nodes = self.nodes.iter_mut().enumerate();
            let called: Vec<_> =
                nodes.flat_map(|(node, of)| of.take_called().into_iter().map(move |called| (node, called))).collect();
            if called.is_empty() {
                return;
            }
            for (node, (waiter, key)) in called {
                self.step(Event::Notified { node, notification: Notification { waiter, key } });
            }
        }
    }

    /// The calls that have got the key.
    fn granted(&mut self) -> Vec<Slot> {
        self.run_all();
        self.advance(ms(4));
        self.run_all();
        let granted = self.drain().into_iter().filter(|(_, kind)| *kind == ClientEventKind::Granted);
        granted.map(|(slot, _)| slot).collect()
    }

    /// Lets time pass until this call has got the key.
    fn wait_for(&mut self, slot: Slot, limit: u64) {
        assert!((0..limit / 4).any(|_| self.granted().contains(&slot)), "the call has not got the key");
    }
}

#[test]
fn as_many_calls_get_the_key_as_the_limit_allows() {
    let mut script = Fixture::new(3);
    let slots: Vec<Slot> = (0..7).map(|_| script.acquire(limited(3))).collect();
    assert_eq!(script.granted().len(), 3);
    assert_eq!(script.places_held(10), 3);
    let mut held: Vec<Slot> = slots[..3].to_vec();
    for next in &slots[3..] {
        script.step(Event::Release { slot: held.remove(0) });
        assert_eq!(script.granted(), [*next], "calls of one process get places in their order");
        held.push(*next);
        assert_eq!(script.places_held(10), 3);
    }
    for slot in held {
        script.step(Event::Release { slot });
    }
    script.granted();
    assert_eq!(script.places_held(10), 0);
    assert_eq!(script.core.resource_counts(), (0, 0));
}

#[test]
fn a_call_that_never_waits_finds_the_last_free_place() {
    for taken in 0..4 {
        let mut script = Fixture::new(3);
        let keys = ["k", "k:quorlock:permit:1", "k:quorlock:permit:2", "k:quorlock:permit:3"];
        for key in keys.iter().enumerate().filter(|(place, _)| *place != taken).map(|(_, key)| key) {
            (0..3).for_each(|node| script.nodes[node].set_forever(key, crate::tests::handover::OTHER));
        }
        let slot = script.acquire(at_once(4));
        assert_eq!(script.run(slot, ms(1000)), ClientEventKind::Granted, "place {taken}");
        let other = script.acquire(at_once(4));
        assert_eq!(script.run(other, ms(1000)), CONTENDED);
        script.failure(other);
        script.step(Event::Release { slot });
        script.granted();
        assert_eq!(script.core.resource_counts(), (0, 0));
    }
}

#[test]
fn a_call_that_never_waits_finds_the_last_free_place_while_a_node_is_down() {
    for taken in 0..4 {
        let mut script = Fixture::new(3);
        script.down(0);
        let key = ["k", "k:quorlock:permit:1", "k:quorlock:permit:2", "k:quorlock:permit:3"][taken];
        (0..3).for_each(|node| script.nodes[node].set_forever(key, crate::tests::handover::OTHER));
        for _ in 0..3 {
            let slot = script.acquire(at_once(4));
            assert_eq!(script.run(slot, ms(1000)), ClientEventKind::Granted, "place {taken}");
        }
    }
}

/// The turn of this process is over at once, so it lets others try for the place.
#[test]
fn a_call_that_never_waits_gets_the_place_that_its_process_has_just_released() {
    let mut script = Fixture::with(Config { time_slice: ms(1), ..config(3) });
    let slots: Vec<Slot> = (0..2).map(|_| script.acquire(limited(2))).collect();
    assert_eq!(script.granted().len(), 2);
    script.now = script.now + ms(10);
    script.step(Event::Release { slot: slots[0] });
    let slot = script.acquire(at_once(2));
    assert_eq!(script.run(slot, ms(1000)), ClientEventKind::Granted);
}
#[test]
fn a_waiting_call_gets_the_place_of_a_dead_holder_when_it_expires() {
    let mut script = Fixture::new(3);
    for (key, left) in [("k", 50_000), ("k:quorlock:permit:1", 700)] {
        let expiry = script.now + ms(left);
        (0..3).for_each(|node| script.nodes[node].set(key, crate::tests::handover::OTHER, expiry));
    }
    let slot = script.acquire(limited(2));
    let begin = script.now;
    assert_eq!(script.granted(), []);
    script.wait_for(slot, 1000);
    assert!(script.now.saturating_duration_since(begin) < ms(710), "{:?}", script.now.saturating_duration_since(begin));
}

#[test]
fn a_waiting_call_gets_a_place_that_was_kept_at_its_end() {
    let mut script = Fixture::new(3);
    let other = "k:quorlock:permit:1";
    (0..3).for_each(|node| script.nodes[node].set_forever(other, crate::tests::handover::OTHER));
    let slot = script.grant(AcquireParams { keep_until_ttl: true, ..at_once(2) });
    let next = script.acquire(limited(2));
    assert_eq!(script.granted(), []);
    script.step(Event::Finish { slot });
    let begin = script.now;
    assert_eq!(script.granted(), []);
    script.wait_for(next, 5400);
    assert!(
        script.now.saturating_duration_since(begin) > ms(4900),
        "{:?}",
        script.now.saturating_duration_since(begin)
    );
}

/// The first call in the line knows of one place, which is held.
#[test]
fn a_free_place_goes_to_the_first_call_that_knows_of_it() {
    let mut script = Fixture::new(3);
    script.grant(at_once(1));
    let holder = script.grant(at_once(2));
    script.acquire(patient("k"));
    let next = script.acquire(AcquireParams { ttl: ms(20_000), ..limited(2) });
    assert_eq!(script.granted(), []);
    script.step(Event::Release { slot: holder });
    assert_eq!(script.granted(), [next]);
}

#[test]
fn cancelled_calls_leave_nothing() {
    let mut script = Fixture::with(Config { time_slice: ms(1), ..config(3) });
    let slots: Vec<Slot> = (0..5).map(|_| script.acquire(limited(2))).collect();
    let held = script.granted();
    for slot in slots.iter().filter(|slot| !held.contains(slot)) {
        script.step(Event::Cancel { slot: *slot });
    }
    for slot in held {
        script.step(Event::Release { slot });
    }
    script.granted();
    assert_eq!((script.places_held(2), script.core.resource_counts()), (0, (0, 0)));
}

#[test]
fn a_call_that_polls_finds_the_only_free_place_with_its_next_poll() {
    for free in [0, 37, 99] {
        let mut script = Fixture::new(3);
        let key = |place: usize| if place == 0 { "k".to_owned() } else { format!("k:quorlock:permit:{place}") };
        for node in &mut script.nodes {
            (0..100).for_each(|place| node.set(&key(place), crate::tests::handover::OTHER, script.now + ms(60_000)));
        }
        let slot = script.acquire(AcquireParams { mode: LockMode::Semaphore(100), ..call("k", ms(5000)) });
        script.live(ms(2000));

        script.nodes.iter_mut().for_each(|node| node.delete(&key(free)));
        assert_eq!(script.run(slot, ms(1000)), ClientEventKind::Granted);
    }
}
