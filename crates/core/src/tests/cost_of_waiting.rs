//! What waiters cost the nodes: behind a busy semaphore, behind a lasting holder, and with many keys.

use super::fixture::{OTHER_LOCK, long_wait, ms, multi_key};
use super::processes::Processes;
use crate::{AcquireParams, Command, EngineInput, LockMode, Request, RetryLimit, RetryPolicy};

const LIMIT: usize = 16;

fn permit() -> AcquireParams {
    AcquireParams { mode: LockMode::Semaphore(LIMIT), ttl: ms(60_000), ..long_wait("k") }
}

impl Processes {
    /// Process 0 holds all permits, and process 1 has this many waiters. Also returns the holders.
    fn with_full_semaphore(waiter_count: usize, has_pubsub: bool) -> (Self, Vec<(usize, u32)>) {
        let mut processes = Self::with_pubsub(2, has_pubsub);
        for _ in 0..LIMIT {
            processes.acquire(0, permit());
        }
        let holders = processes.take_grants();

        for _ in 0..waiter_count {
            processes.acquire(1, permit());
        }
        (processes, holders)
    }

    fn take_grants_for_a_second(&mut self) -> Vec<(usize, u32)> {
        let mut grants = Vec::new();
        for _ in 0..1000 {
            self.advance(ms(1));
            grants.extend(self.take_grants());
        }
        grants
    }

    fn count_requests(&self, is_match: impl Fn(&Command) -> bool) -> usize {
        self.requests.iter().filter(|request| is_match(&request.command)).count()
    }
}

#[test]
fn a_full_semaphore_costs_as_much_with_many_waiters_as_with_one() {
    let [one, many] = [1, 200].map(|waiter_count| {
        let (mut processes, _) = Processes::with_full_semaphore(waiter_count, true);
        processes.advance(ms(900));
        processes.requests.len()
    });
    assert_eq!(one, many);
}

#[test]
fn permits_that_are_released_in_a_row_are_requested_together() {
    let (mut processes, holders) = Processes::with_full_semaphore(200, true);
    processes.requests.clear();

    for (_, slot) in holders {
        processes.on(0, |fixture| fixture.step(EngineInput::Release { slot }));
    }
    processes.settle();

    assert_eq!(processes.take_grants().len(), LIMIT);
    assert_eq!(processes.count_requests(Command::is_acquire), 3 * LIMIT);
    assert!(processes.count_requests(|command| matches!(command, Command::Enqueue { .. })) <= 1);
}

#[test]
fn permits_that_become_free_without_a_notification_are_requested_together() {
    for has_pubsub in [true, false] {
        let (mut processes, _) = Processes::with_full_semaphore(200, has_pubsub);
        processes.nodes.iter_mut().for_each(|node| node.restart_empty());
        processes.requests.clear();

        let mut grant_count = 0;
        while grant_count == 0 {
            processes.advance(ms(1));
            grant_count = processes.take_grants().len();
        }
        assert_eq!(grant_count, LIMIT);
        assert!(processes.count_requests(|command| matches!(command, Command::Enqueue { .. })) <= 2);
    }
}

#[test]
fn a_poll_that_wins_a_random_permit_lets_all_followers_try() {
    let (mut processes, holders) = Processes::with_full_semaphore(LIMIT, false);
    holders.into_iter().for_each(|holder| processes.release(holder));

    let fixture = &mut processes.fixtures[1];
    fixture.advance(ms(30_000));
    processes.on(1, |fixture| (0..3).for_each(|node| fixture.deliver(node)));

    // The quorum for the poll has come from the first two nodes.
    assert_eq!(processes.fixtures[1].take_commands(0).len(), LIMIT - 1);
}

#[test]
fn a_new_call_does_not_wait_for_the_long_backoff_of_a_delegate_that_polls() {
    let (mut processes, holders) = Processes::with_full_semaphore(1, false);
    holders.into_iter().for_each(|holder| processes.release(holder));

    processes.acquire(1, AcquireParams { retry: RetryPolicy::new(ms(1000), ms(50), ms(1000)), ..permit() });
    processes.advance(ms(50));
    assert_eq!(processes.take_grants().len(), 2);
}

#[test]
fn a_delegate_polls_as_often_as_its_followers_would() {
    let (mut processes, holders) = Processes::with_full_semaphore(0, false);
    processes.acquire(1, AcquireParams { retry: RetryPolicy::new(ms(30_000), ms(8000), ms(8000)), ..permit() });
    processes.acquire(1, AcquireParams { retry: RetryPolicy::new(ms(30_000), ms(50), ms(1000)), ..permit() });
    processes.advance(ms(600));

    holders.into_iter().for_each(|holder| processes.release(holder));
    assert_eq!(processes.take_grants_for_a_second().len(), 2);
}

#[test]
fn polls_for_followers_do_not_use_up_the_retries_of_their_delegate() {
    let (mut processes, holders) = Processes::with_full_semaphore(0, false);
    let limit = Some(RetryLimit { count: 3, total_delay: ms(3000) });
    let retry = RetryPolicy { limit, ..RetryPolicy::new(ms(3000), ms(1000), ms(1000)) };
    let delegate = processes.acquire(1, AcquireParams { retry, ..permit() });

    for _ in 0..10 {
        processes.acquire(1, AcquireParams { retry: RetryPolicy::new(ms(30_000), ms(50), ms(1000)), ..permit() });
        processes.advance(ms(60));
    }
    holders.into_iter().for_each(|holder| processes.release(holder));
    assert!(processes.take_grants_for_a_second().contains(&(1, delegate)));
}

#[test]
fn a_waiter_does_not_follow_a_delegate_whose_permit_a_try_lock_has_taken() {
    let permit = || AcquireParams { mode: LockMode::Semaphore(3), ..permit() };
    let mut processes = Processes::new(2);
    for _ in 0..3 {
        processes.acquire(0, permit());
    }
    let holders = processes.take_grants();
    let [_, second, _] = [(); 3].map(|()| processes.acquire(1, permit()));

    let keys = ["k", "k:quorlock:permit:1", "k:quorlock:permit:2"];
    let find_key = |processes: &Processes, holder: usize| {
        let locks = processes.fixtures[0].engine.locks(processes.fixtures[0].now, 0);
        let id = processes.requests.iter().filter(|request| request.command.is_acquire()).nth(3 * holder).unwrap().id;
        keys[locks.iter().find(|lock| lock.id == id).unwrap().permit]
    };
    let [try_key, _, lost_key] = [0, 1, 2].map(|holder| find_key(&processes, holder));
    processes.nodes.iter_mut().for_each(|node| node.delete(try_key));
    processes.acquire(1, AcquireParams { retry: RetryPolicy::NO_WAIT, ..permit() });
    assert_eq!(processes.take_grants().len(), 1);

    // Two permits are released in a row, but a rival is faster for the second.
    let expiry = processes.fixtures[0].now + ms(100);
    processes.on(0, |fixture| {
        holders[1..].iter().for_each(|&(_, slot)| fixture.step(EngineInput::Release { slot }));
        fixture.settle();
    });
    processes.nodes.iter_mut().for_each(|node| node.set(lost_key, OTHER_LOCK, expiry));
    processes.settle();
    assert_eq!(processes.take_grants().len(), 1);

    processes.advance(ms(110));
    assert_eq!(processes.take_grants(), [(1, second)]);
}

#[test]
fn a_handover_to_the_delegate_leaves_its_place_to_the_next_waiter() {
    let mut processes = Processes::new(2);
    processes.acquire(1, permit());
    let own_holder = processes.take_only_grant();
    for _ in 1..LIMIT {
        processes.acquire(0, permit());
    }
    let other_holder = processes.take_grants()[0];
    let [first, second, _] = [(); 3].map(|()| processes.acquire(1, permit()));

    processes.requests.clear();
    processes.release(own_holder);
    assert_eq!((processes.take_grants(), processes.requests.len()), (vec![(1, first)], 0));

    processes.release(other_holder);
    assert_eq!(processes.take_grants(), [(1, second)]);
}

#[test]
fn waiters_behind_a_lasting_holder_only_poll() {
    let mut processes = Processes::new(3);
    for process in 0..3 {
        processes.acquire(process, AcquireParams { ttl: ms(60_000), ..long_wait("k") });
        processes.take_grants();
    }
    processes.advance(ms(3000));

    processes.requests.clear();
    processes.advance(ms(10_000));
    let enqueue_count = processes.count_requests(|command| matches!(command, Command::Enqueue { .. }));
    assert!((10..=20).contains(&enqueue_count), "two waiters poll every 1 to 2 s, but sent {enqueue_count}");
}

#[test]
fn a_call_for_many_keys_reads_awaits_and_notifies_only_those_that_matter() {
    let names: Vec<String> = (0..64).map(|key| format!("{key:02}")).collect();
    let mut processes = Processes::new(1);
    processes.nodes.iter_mut().for_each(|node| node.set_forever("02", OTHER_LOCK));

    let slot = processes.acquire(0, multi_key(&names.iter().map(String::as_str).collect::<Vec<_>>()));
    processes.on(0, |fixture| fixture.step(EngineInput::Cancel { slot }));
    processes.settle();

    let keys_of = |is_match: fn(&Command) -> bool| {
        let requests = processes.requests.iter().filter(|request| is_match(&request.command));
        let mut keys: Vec<&str> = requests.flat_map(|request: &Request| request.keys.iter()).collect();
        keys.sort_unstable();
        keys.dedup();
        keys
    };
    assert_eq!(keys_of(|command| matches!(command, Command::GetHolder | Command::Enqueue { .. })), ["02"]);
    assert_eq!(keys_of(|command| matches!(command, Command::NotifyNext { .. })), ["00", "01", "02"]);
}

#[test]
fn a_call_gets_its_keys_although_two_nodes_each_have_a_leftover_of_another() {
    let waiter = || multi_key(&["a", "b", "c"]);

    for params in [waiter(), AcquireParams { retry: RetryPolicy::NO_WAIT, ..waiter() }] {
        let mut processes = Processes::new(1);
        processes.nodes[0].set_forever("a", OTHER_LOCK);
        processes.nodes[1].set_forever("b", OTHER_LOCK);

        let slot = processes.acquire(0, params);
        assert_eq!(processes.take_grants(), [(0, slot)]);
    }
}
