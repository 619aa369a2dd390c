//! Semaphores: a key never has more holders than its limit, and no call waits while a permit is free for it.

use core::assert_matches;

use super::fixture::{CONTENDED, Fixture, OTHER_LOCK, config, long_wait, ms, params, single_attempt};
use super::processes::Processes;
use crate::{
    AcquireParams, ChannelId, ClientEventKind, Config, EngineInput, LockId, LockMode, Notification, RetryPolicy,
    SlotIndex,
};

/// A call that waits for one of `limit` permits.
fn semaphore(limit: usize) -> AcquireParams {
    AcquireParams { mode: LockMode::from_limit(limit), ..long_wait("k") }
}

/// A call for one of `limit` permits that never waits.
fn semaphore_no_wait(limit: usize) -> AcquireParams {
    AcquireParams { mode: LockMode::from_limit(limit), ..single_attempt("k", ms(5000)) }
}

impl Fixture {
    /// Counts the permits below `limit` that have the same holder on a quorum of nodes.
    fn count_held_permits(&self, limit: usize) -> usize {
        let key = |permit: usize| if permit == 0 { "k".to_owned() } else { format!("k:quorlock:permit:{permit}") };
        let is_held = |permit: &usize| {
            let ids: Vec<_> = self.nodes.iter().filter_map(|node| node.holder(self.now, &key(*permit))).collect();
            ids.iter().any(|id| ids.iter().filter(|other| *other == id).count() > self.nodes.len() / 2)
        };
        (0..limit).filter(is_held).count()
    }

    /// Subscribes to every node if necessary, and delivers requests, replies and notifications until none is left.
    fn settle_with_notifications(&mut self) {
        self.settle();
        for node in 0..self.nodes.len() {
            if self.nodes[node].subscribe(ChannelId::new(1)) {
                self.step(EngineInput::Subscribed { node, channel: Some(ChannelId::new(1)) });
            }
        }

        loop {
            self.settle();
            let nodes = self.nodes.iter_mut().enumerate();
            let published: Vec<_> = nodes
                .flat_map(|(node, server)| server.take_notifications().into_iter().map(move |message| (node, message)))
                .collect();
            if published.is_empty() {
                return;
            }
            for (node, (waiter, key)) in published {
                self.step(EngineInput::Notified { node, notification: Notification { waiter, key } });
            }
        }
    }

    /// Runs for 4 ms, and returns the calls that were granted since the events were last read.
    fn collect_grants(&mut self) -> Vec<SlotIndex> {
        self.settle_with_notifications();
        self.advance(ms(4));
        self.settle_with_notifications();
        let granted = self.drain_events().into_iter().filter(|(_, kind)| *kind == ClientEventKind::Granted);
        granted.map(|(slot, _)| slot).collect()
    }

    /// Runs until the call in `slot` is granted, and fails if that takes longer than `timeout_ms`.
    fn wait_for_grant(&mut self, slot: SlotIndex, timeout_ms: u64) {
        assert!((0..timeout_ms / 4).any(|_| self.collect_grants().contains(&slot)), "the call was not granted in time");
    }
}

#[test]
fn as_many_calls_hold_the_key_as_the_limit_allows() {
    let mut fixture = Fixture::new(3);

    let slots: Vec<SlotIndex> = (0..7).map(|_| fixture.acquire(semaphore(3))).collect();
    assert_eq!(fixture.collect_grants().len(), 3);
    assert_eq!(fixture.count_held_permits(10), 3);

    let mut held: Vec<SlotIndex> = slots[..3].to_vec();
    for next in &slots[3..] {
        fixture.step(EngineInput::Release { slot: held.remove(0) });
        assert_eq!(fixture.collect_grants(), [*next], "local waiters get permits in FIFO order");

        held.push(*next);
        assert_eq!(fixture.count_held_permits(10), 3);
    }

    for slot in held {
        fixture.step(EngineInput::Release { slot });
    }
    fixture.collect_grants();
    assert_eq!(fixture.count_held_permits(10), 0);
    assert_eq!(fixture.engine.resource_counts(), (0, 0));
}

#[test]
fn a_call_that_never_waits_finds_the_last_free_permit() {
    for free in 0..4 {
        let mut fixture = Fixture::new(3);
        let keys = ["k", "k:quorlock:permit:1", "k:quorlock:permit:2", "k:quorlock:permit:3"];
        for key in keys.iter().enumerate().filter(|(permit, _)| *permit != free).map(|(_, key)| key) {
            (0..3).for_each(|node| fixture.nodes[node].set_forever(key, OTHER_LOCK));
        }

        let slot = fixture.acquire(semaphore_no_wait(4));
        assert_eq!(fixture.run_until_event(slot, ms(1000)), ClientEventKind::Granted, "permit {free}");

        let other = fixture.acquire(semaphore_no_wait(4));
        assert_eq!(fixture.run_until_event(other, ms(1000)), CONTENDED);

        fixture.take_failure(other);
        fixture.step(EngineInput::Release { slot });
        fixture.collect_grants();
        assert_eq!(fixture.engine.resource_counts(), (0, 0));
    }
}

#[test]
fn a_call_that_never_waits_finds_the_last_free_permit_while_a_node_is_down() {
    for taken in 0..4 {
        let mut fixture = Fixture::new(3);
        fixture.report_down(0);
        let key = ["k", "k:quorlock:permit:1", "k:quorlock:permit:2", "k:quorlock:permit:3"][taken];
        (0..3).for_each(|node| fixture.nodes[node].set_forever(key, OTHER_LOCK));

        for _ in 0..3 {
            let slot = fixture.acquire(semaphore_no_wait(4));
            assert_eq!(fixture.run_until_event(slot, ms(1000)), ClientEventKind::Granted, "permit {taken}");
        }
    }
}

#[test]
fn a_call_that_never_waits_goes_on_while_other_processes_take_each_permit_that_it_chooses() {
    let mut fixture = Fixture::new(3);
    let slot = fixture.acquire(semaphore_no_wait(10));

    for _ in 0..9 {
        for node in 0..3 {
            for request in fixture.take_requests(node) {
                let key = request.keys.single().filter(|_| request.command.is_acquire());
                key.into_iter().for_each(|key| fixture.nodes[node].set_forever(key, OTHER_LOCK));
                fixture.execute(node, &request);
            }
        }
        // The scan. Its second reply leads to the next round.
        [2, 0].into_iter().for_each(|node| fixture.deliver(node));
    }

    assert_eq!(fixture.count_held_permits(10), 9);
    assert_eq!(fixture.run_until_event(slot, ms(0)), ClientEventKind::Granted);
}

/// Permit 0 has a holder. The keys of permit 1 belong to the rounds of two other calls, neither of which has a quorum.
fn start_with_split_permit() -> (Fixture, SlotIndex) {
    let mut fixture = Fixture::new(3);
    (0..3).for_each(|node| fixture.nodes[node].set_forever("k", OTHER_LOCK));
    (0..2).for_each(|node| fixture.nodes[node].set_forever("k:quorlock:permit:1", LockId::from_bits(1, node as u64)));
    let slot = fixture.acquire(semaphore_no_wait(2));
    (fixture, slot)
}

#[test]
fn a_call_that_never_waits_retries_a_permit_whose_votes_were_split() {
    let (mut fixture, slot) = start_with_split_permit();
    for _ in 0..2 {
        (0..3).for_each(|node| fixture.deliver(node));
    }

    (0..2).for_each(|node| fixture.nodes[node].delete("k:quorlock:permit:1"));
    assert_eq!(fixture.run_until_event(slot, ms(0)), ClientEventKind::Granted);
}

#[test]
fn a_call_that_never_waits_gives_up_on_a_permit_whose_votes_stay_split() {
    let (mut fixture, slot) = start_with_split_permit();
    assert_eq!(fixture.run_until_event(slot, ms(0)), CONTENDED);
    assert_eq!(fixture.take_failure(slot).rounds, 4);
}

#[test]
fn a_call_that_never_waits_makes_few_rounds_if_every_holder_has_lost_a_node() {
    let mut fixture = Fixture::new(3);
    fixture.report_down(0);
    fixture.nodes[1].set_forever("k", OTHER_LOCK);
    (1..50).for_each(|permit| fixture.nodes[1].set_forever(&format!("k:quorlock:permit:{permit}"), OTHER_LOCK));

    let slot = fixture.acquire(semaphore_no_wait(50));
    assert_matches!(fixture.run_until_event(slot, ms(0)), ClientEventKind::Failed(_));
    assert_eq!(fixture.take_failure(slot).rounds, 4);
}

/// The process's time slice has ended by the release, so it would normally yield the permit to other processes.
#[test]
fn a_call_that_never_waits_gets_the_permit_that_its_process_has_just_released() {
    let mut fixture = Fixture::with_config(Config { time_slice: ms(1), ..config(3) });
    let slots: Vec<SlotIndex> = (0..2).map(|_| fixture.acquire(semaphore(2))).collect();
    assert_eq!(fixture.collect_grants().len(), 2);
    fixture.now = fixture.now + ms(10);
    fixture.step(EngineInput::Release { slot: slots[0] });
    let slot = fixture.acquire(semaphore_no_wait(2));
    assert_eq!(fixture.run_until_event(slot, ms(1000)), ClientEventKind::Granted);
}

#[test]
fn a_waiter_gets_the_permit_of_a_dead_holder_when_it_expires() {
    let mut fixture = Fixture::new(3);
    for (key, left) in [("k", 50_000), ("k:quorlock:permit:1", 700)] {
        let expiry = fixture.now + ms(left);
        (0..3).for_each(|node| fixture.nodes[node].set(key, OTHER_LOCK, expiry));
    }

    let slot = fixture.acquire(semaphore(2));
    let start = fixture.now;
    assert_eq!(fixture.collect_grants(), []);

    fixture.wait_for_grant(slot, 1000);
    assert!(
        fixture.now.saturating_duration_since(start) < ms(710),
        "{:?}",
        fixture.now.saturating_duration_since(start)
    );
}

#[test]
fn a_waiter_gets_a_kept_permit_when_its_ttl_ends() {
    let mut fixture = Fixture::new(3);
    let other = "k:quorlock:permit:1";
    (0..3).for_each(|node| fixture.nodes[node].set_forever(other, OTHER_LOCK));
    let slot = fixture.hold_lock(AcquireParams { hold_for_ttl: true, ..semaphore_no_wait(2) });

    let next = fixture.acquire(semaphore(2));
    assert_eq!(fixture.collect_grants(), []);

    fixture.step(EngineInput::HoldForTtl { slot });
    let start = fixture.now;
    assert_eq!(fixture.collect_grants(), []);

    fixture.wait_for_grant(next, 5400);
    assert!(
        fixture.now.saturating_duration_since(start) > ms(4900),
        "{:?}",
        fixture.now.saturating_duration_since(start)
    );
}

/// The head of the local queue is exclusive, so it can use only permit 0, which stays held.
#[test]
fn a_free_permit_goes_to_the_first_waiter_whose_limit_covers_it() {
    let mut fixture = Fixture::new(3);
    fixture.hold_lock(semaphore_no_wait(1));
    let holder = fixture.hold_lock(semaphore_no_wait(2));
    fixture.acquire(long_wait("k"));
    let next = fixture.acquire(AcquireParams { ttl: ms(20_000), ..semaphore(2) });
    assert_eq!(fixture.collect_grants(), []);

    fixture.step(EngineInput::Release { slot: holder });
    assert_eq!(fixture.collect_grants(), [next]);
}

#[test]
fn cancelled_calls_leave_nothing_behind() {
    let mut fixture = Fixture::with_config(Config { time_slice: ms(1), ..config(3) });
    let slots: Vec<SlotIndex> = (0..5).map(|_| fixture.acquire(semaphore(2))).collect();
    let held = fixture.collect_grants();

    for slot in slots.iter().filter(|slot| !held.contains(slot)) {
        fixture.step(EngineInput::Cancel { slot: *slot });
    }
    for slot in held {
        fixture.step(EngineInput::Release { slot });
    }

    fixture.collect_grants();
    assert_eq!((fixture.count_held_permits(2), fixture.engine.resource_counts()), (0, (0, 0)));
}

#[test]
fn a_polling_waiter_finds_the_only_free_permit_with_its_next_poll() {
    for free in [0, 37, 99] {
        let mut fixture = Fixture::new(3);
        let key = |permit: usize| if permit == 0 { "k".to_owned() } else { format!("k:quorlock:permit:{permit}") };
        for node in &mut fixture.nodes {
            (0..100).for_each(|permit| node.set(&key(permit), OTHER_LOCK, fixture.now + ms(60_000)));
        }
        let slot = fixture.acquire(AcquireParams { mode: LockMode::Semaphore(100), ..params("k", ms(5000)) });
        fixture.run_for(ms(2000));

        fixture.nodes.iter_mut().for_each(|node| node.delete(&key(free)));
        assert_eq!(fixture.run_until_event(slot, ms(1000)), ClientEventKind::Granted);
    }
}

#[test]
fn a_waiter_whose_permits_its_own_process_uses_is_woken_by_a_local_release() {
    let mut processes = Processes::new(2);
    processes.acquire(1, semaphore(1));
    let local_holder = processes.take_only_grant();
    processes.acquire(0, semaphore(2));
    let (_, remote_holder) = processes.take_only_grant();
    let waiter = processes.acquire(1, semaphore(2));

    // A try-lock reserves the free permit just before the waiter is notified of it.
    processes.on(0, |fixture| {
        fixture.step(EngineInput::Release { slot: remote_holder });
        fixture.settle();
    });
    processes.on(1, |fixture| {
        fixture.acquire(semaphore_no_wait(2));
        for node in 0..3 {
            for (waiter, key) in fixture.nodes[node].take_notifications() {
                fixture.step(EngineInput::Notified { node, notification: Notification { waiter, key } });
            }
        }
    });
    processes.settle();
    processes.take_only_grant();

    // The time slice is over, and no notification arrives, as if the waiter had been evicted for its silence.
    processes.advance(ms(60));
    let events = processes.on(1, |fixture| {
        fixture.step(EngineInput::Release { slot: local_holder.1 });
        fixture.settle();
        fixture.drain_events()
    });
    assert!(events.contains(&(waiter, ClientEventKind::Granted)), "{events:?}");
}

#[test]
fn a_waiter_that_is_offered_a_permit_beyond_its_limit_stays_in_the_queue() {
    let mut processes = Processes::new(3);
    let holders = [(); 2].map(|()| {
        processes.acquire(0, semaphore(2));
        processes.take_only_grant()
    });
    let waiter = processes.acquire(1, semaphore(2));
    processes.advance(ms(1200));

    // The process with the larger limit notifies the waiter of its own permit, and later evicts it for not taking that.
    processes.acquire(2, semaphore_no_wait(3));
    let other = processes.take_only_grant();
    processes.release(other);
    processes.advance(ms(100));

    processes.release(holders[0]);
    assert_eq!(processes.take_grants(), [(1, waiter)]);
}

#[test]
fn a_waiter_that_is_offered_a_permit_beyond_its_limit_is_soon_back_in_the_queue() {
    let mut processes = Processes::new(3);
    let holders = [(); 2].map(|()| {
        processes.acquire(0, semaphore(2));
        processes.take_only_grant()
    });
    let waiter = processes.acquire(1, semaphore(2));
    processes.advance(ms(1200));

    processes.acquire(2, semaphore_no_wait(3));
    let other = processes.take_only_grant();
    processes.release(other);
    processes.frozen.push(2);
    processes.advance(ms(21));

    processes.release(holders[0]);
    assert_eq!(processes.take_grants(), [(1, waiter)]);
}

#[test]
fn followers_for_which_too_few_permits_were_free_give_up_without_asking_the_nodes() {
    const LIMIT: usize = 8;
    let mut processes = Processes::new(2);
    processes.acquire(1, semaphore(LIMIT));
    processes.take_only_grant();
    let holders: Vec<_> = (1..LIMIT)
        .map(|_| {
            processes.acquire(0, semaphore(LIMIT));
            processes.take_only_grant()
        })
        .collect();
    let [delegate, _] = [(); 2].map(|()| processes.acquire(1, semaphore(LIMIT)));
    let retry = RetryPolicy::new(ms(2100), ms(50), ms(1000));
    let follower = processes.acquire(1, AcquireParams { retry, ..semaphore(LIMIT) });
    processes.advance(ms(2099));

    // The first delegate gets a permit, and the next has not heard from the queue when the follower's wait ends.
    processes.on(0, |fixture| {
        fixture.step(EngineInput::Release { slot: holders[0].1 });
        fixture.settle();
    });
    let events = processes.on(1, |fixture| {
        for node in 0..3 {
            for (waiter, key) in fixture.nodes[node].take_notifications() {
                fixture.step(EngineInput::Notified { node, notification: Notification { waiter, key } });
            }
        }
        let rounds = [0, 1, 2].map(|node| fixture.take_requests(node));
        for (node, requests) in rounds.iter().enumerate() {
            requests.iter().for_each(|request| fixture.execute(node, request));
        }
        fixture.advance(ms(1));
        fixture.drain_events()
    });
    assert_eq!(events, [(delegate, ClientEventKind::Granted), (follower, CONTENDED)]);
}
