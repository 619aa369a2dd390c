//! The remote queue, which orders the waiters of different processes: who is notified next, and what happens if that
//! waiter does not react.

use core::assert_matches;

use super::fixture::{long_wait, ms, multi_key};
use super::node::TestNode;
use super::processes::Processes;
use crate::key_layout::INTENT_SUFFIX;
use crate::queue::remote::queue_node;
use crate::{
    AcquireParams, ChannelId, Command, EngineInput, Instant, Keys, LockId, LockMode, NodeErrorKind, Notification,
    RetryPolicy, SlotIndex, WaiterId,
};

#[test]
fn processes_acquire_in_queue_order_and_only_the_notified_one_sends_an_acquire() {
    let (mut processes, mut holder) = Processes::with_waiters(5, true);
    for handoff in 1..20 {
        processes.acquire_count = 0;
        processes.release(holder);
        processes.acquire(holder.0, long_wait("k"));
        holder = processes.take_only_grant();
        assert_eq!(holder.0, handoff % 5);
        assert!(processes.acquire_count == 1 || handoff == 1, "{} acquire requests", processes.acquire_count);
        processes.advance(ms(5));
    }
}

#[test]
fn the_head_notices_within_200_ms_that_another_library_has_released_the_key() {
    for held_ms in [700, 900, 1100, 4000] {
        let mut processes = Processes::new(3);
        let expiry = processes.fixtures[0].now + ms(30_000);
        processes.nodes.iter_mut().for_each(|node| node.set_foreign("k", expiry));
        for process in 0..3 {
            processes.acquire(process, long_wait("k"));
            processes.advance(ms(1));
        }
        processes.advance(ms(held_ms));

        processes.nodes.iter_mut().for_each(|node| node.delete("k"));
        processes.advance(ms(201));
        assert_eq!(processes.take_only_grant().0, 0);
    }
}

#[test]
fn a_deleted_key_is_noticed_within_2_s_and_sooner_in_a_short_wait() {
    for (held_ms, limit_ms) in [(150, 201), (700, 701), (2500, 2001)] {
        for has_holder_queued in [false, true] {
            let (mut processes, first) = Processes::with_waiters(3, true);
            if has_holder_queued {
                processes.release(first);
                assert_eq!(processes.take_only_grant().0, 1);
            }
            processes.advance(ms(held_ms));

            processes.nodes.iter_mut().for_each(|node| node.delete("k"));
            let granted = (0..limit_ms).find_map(|_| {
                processes.advance(ms(1));
                processes.take_grants().pop()
            });
            assert_eq!(granted.map(|(process, _)| process), Some(1 + usize::from(has_holder_queued)));
        }
    }
}

#[test]
fn waiters_of_processes_that_have_exited_are_skipped_at_once() {
    let (mut processes, holder) = Processes::with_waiters(6, true);
    for dead in 1..5 {
        processes.frozen.push(dead);
        processes.nodes.iter_mut().for_each(|node| node.unsubscribe(ChannelId::new(dead as u64 + 1)));
    }

    processes.release(holder);
    assert_eq!(processes.take_only_grant().0, 5);
}

#[test]
fn each_frozen_process_delays_the_queue_by_20_ms() {
    for frozen in [1, 4] {
        let (mut processes, holder) = Processes::with_waiters(frozen + 2, true);
        processes.frozen.extend(1..=frozen as usize);

        processes.release(holder);
        processes.advance(ms(frozen * 20 - 1));
        assert_eq!(processes.take_grants(), []);

        processes.advance(ms(1));
        assert_eq!(processes.take_only_grant().0, frozen as usize + 1);
    }
}

#[test]
fn a_waiter_with_a_blocked_event_loop_delays_the_queue_by_300_ms_and_retains_its_position() {
    let (mut processes, holder) = Processes::with_waiters(4, true);
    processes.blocked.push(1);

    processes.release(holder);
    processes.advance(ms(299));
    assert_eq!(processes.take_grants(), []);

    processes.advance(ms(1));
    let second = processes.take_only_grant();
    assert_eq!(second.0, 2);

    processes.advance(ms(4000));
    processes.blocked.clear();
    assert_eq!(processes.take_grants(), []);

    processes.release(second);
    assert_eq!(processes.take_only_grant().0, 1);
}

#[test]
fn a_call_whose_event_loop_is_blocked_does_not_occupy_a_free_key_for_long() {
    let mut processes = Processes::new(2);
    processes.blocked.push(0);
    let slots = [(); 3].map(|()| processes.acquire(0, long_wait("k")));
    processes.advance(ms(10));

    let other = (1, processes.acquire(1, long_wait("k")));
    processes.advance(ms(320));
    assert_eq!(processes.take_grants(), [other]);

    processes.on(0, |fixture| fixture.step(EngineInput::Cancel { slot: slots[1] }));
    processes.blocked.clear();
    processes.release(other);
    for slot in [slots[0], slots[2]] {
        processes.advance(ms(100));
        assert_eq!(processes.take_grants(), [(0, slot)]);
        processes.release((0, slot));
    }
}

#[test]
fn an_event_loop_that_is_always_slow_misses_only_its_first_grant() {
    let mut processes = Processes::new(1);
    let slot = processes.acquire(0, long_wait("k"));
    processes.advance(ms(1500));
    assert_eq!(processes.take_grants(), []);
    processes.advance(ms(1500));
    assert_eq!(processes.take_grants(), [(0, slot)]);
}

#[test]
fn a_call_that_never_waits_acquires_a_free_key_after_its_event_loop_was_blocked() {
    let mut processes = Processes::new(1);
    processes.blocked.push(0);
    let slot = processes.acquire(0, AcquireParams { retry: RetryPolicy::NO_WAIT, ..long_wait("k") });

    processes.advance(ms(5000));
    processes.blocked.clear();
    assert_eq!(processes.take_grants(), []);
    assert_eq!(processes.take_grants(), [(0, slot)]);
}

#[test]
fn a_blocked_event_loop_does_not_use_up_the_wait_of_a_call() {
    let mut processes = Processes::new(1);
    processes.blocked.push(0);
    let slot =
        processes.acquire(0, AcquireParams { retry: RetryPolicy::new(ms(100), ms(50), ms(1000)), ..long_wait("k") });

    processes.advance(ms(5000));
    processes.blocked.clear();
    assert_eq!(processes.take_grants(), []);

    processes.advance(ms(20));
    assert_eq!(processes.take_grants(), [(0, slot)]);
}

#[test]
fn a_process_is_drained_once_the_next_process_has_acquired_its_lock() {
    let (mut processes, holder) = Processes::with_waiters(3, true);
    processes.frozen.push(1);

    processes.release(holder);
    while !processes.fixtures[0].engine.is_drained() {
        processes.advance(ms(1));
    }
    assert_eq!(processes.take_only_grant().0, 2);
}

#[test]
fn the_next_waiter_acquires_once_the_lock_of_a_dead_holder_expires() {
    let (mut processes, holder) = Processes::with_waiters(4, true);
    processes.release(holder);
    let dead = processes.take_only_grant().0;

    processes.frozen.push(dead);
    processes.advance(ms(5100));
    assert_eq!(processes.take_only_grant().0, 2);
}

#[test]
fn a_process_that_has_yielded_notices_when_the_next_holder_dies() {
    let mut processes = Processes::new(2);
    let short = AcquireParams { ttl: ms(300), ..long_wait("k") };
    processes.acquire(1, short.clone());
    let first = processes.take_only_grant();
    processes.acquire(0, short.clone());
    processes.release(first);
    let holder = processes.take_only_grant();

    processes.acquire(1, short.clone());
    processes.advance(ms(100));
    processes.acquire(0, short);

    // The time slice is over, so the process's next call is enqueued while the key is free.
    processes.release(holder);

    let dead = processes.take_only_grant().0;
    processes.frozen.push(dead);
    processes.advance(ms(400));
    assert_eq!((dead, processes.take_only_grant().0), (1, 0));
}

#[test]
fn the_queue_entry_of_a_holder_whose_lock_has_expired_delays_nobody() {
    let mut processes = Processes::new(2);
    let short = AcquireParams { ttl: ms(300), ..long_wait("k") };
    processes.acquire(0, short.clone());
    let first = processes.take_only_grant();
    processes.acquire(1, short);
    processes.release(first);

    let dead = processes.take_only_grant().0;
    processes.frozen.push(dead);
    processes.advance(ms(400));

    processes.acquire(0, long_wait("k"));
    processes.advance(ms(25));
    assert_eq!(processes.take_only_grant().0, 0);
}

#[test]
fn waiters_stay_in_order_when_the_clocks_of_the_nodes_jump_back() {
    let (mut processes, holder) = Processes::with_waiters(3, true);
    processes.nodes.iter_mut().for_each(|node| node.clock_offset_us -= 60_000_000);
    processes.advance(ms(31_000));

    processes.release(holder);
    let holder = processes.take_only_grant();
    processes.acquire(0, long_wait("k"));
    processes.release(holder);
    assert_eq!((holder.0, processes.take_only_grant().0), (1, 2));
}

#[test]
fn a_waiter_that_gives_up_as_it_is_notified_passes_the_notification_on() {
    let (mut processes, holder) = Processes::with_waiters(3, true);
    processes.on(1, |fixture| fixture.step(EngineInput::Cancel { slot: 0 }));
    processes.release(holder);
    assert_eq!(processes.take_only_grant().0, 2);
}

#[test]
fn a_process_gets_one_time_slice_at_a_time_however_many_of_its_calls_wait() {
    let (mut processes, mut holder) = Processes::with_waiters(3, true);
    for process in [1, 1, 2, 2] {
        processes.acquire(process, long_wait("k"));
    }

    for expected in [1, 2, 1, 2] {
        processes.release(holder);
        holder = processes.take_only_grant();
        assert_eq!(holder.0, expected);
        processes.advance(ms(100));
    }
}

#[test]
fn the_only_process_that_uses_a_key_acquires_without_enqueueing() {
    let mut processes = Processes::new(2);
    for _ in 0..3 {
        let slot = processes.on(0, |fixture| fixture.acquire(long_wait("k")));
        let commands = processes.on(0, |fixture| fixture.take_commands(0));
        assert_matches!(commands[..], [Command::Acquire { .. }]);

        processes.on(0, |fixture| fixture.step(EngineInput::Cancel { slot }));
        processes.advance(ms(10));
        let slot = processes.acquire(0, long_wait("k"));
        assert_eq!(processes.take_grants(), [(0, slot)]);
        processes.release((0, slot));
    }
}

#[test]
fn all_shared_waiters_at_the_head_acquire_when_the_exclusive_holder_releases() {
    let mut processes = Processes::new(5);
    let shared = AcquireParams { mode: LockMode::Shared, ..long_wait("k") };
    let writer = (0, processes.acquire(0, long_wait("k")));
    assert_eq!(processes.take_grants(), [writer]);

    for process in 1..4 {
        processes.acquire(process, shared.clone());
    }
    let next = (4, processes.acquire(4, long_wait("k")));

    processes.release(writer);
    let mut readers = processes.take_grants();
    readers.sort_unstable();
    assert_eq!(readers.iter().map(|(process, _)| *process).collect::<Vec<_>>(), [1, 2, 3]);

    processes.advance(ms(1));
    processes.acquire(0, shared);
    assert_eq!(processes.take_grants(), [], "the exclusive waiter is ahead in the queue");

    readers.into_iter().for_each(|reader| processes.release(reader));
    assert_eq!(processes.take_grants(), [next]);

    processes.release(next);
    assert_eq!(processes.take_only_grant().0, 0);
}

#[test]
fn one_delegate_waits_in_the_remote_queue_for_all_shared_waiters_of_its_process() {
    const SHARED_WAITERS: usize = 3000;
    let mut processes = Processes::new(2);
    processes.acquire(0, AcquireParams { ttl: ms(60_000), ..long_wait("k") });
    let writer = processes.take_only_grant();

    processes.acquire_count = 0;
    let slots: Vec<SlotIndex> = (0..SHARED_WAITERS)
        .map(|_| processes.acquire(1, AcquireParams { mode: LockMode::Shared, ..long_wait("k") }))
        .collect();
    processes.advance(ms(100));
    assert_eq!(processes.acquire_count, 1);

    // If the delegate is cancelled, another waiter inherits its place.
    processes.on(1, |fixture| fixture.step(EngineInput::Cancel { slot: slots[0] }));
    processes.advance(ms(100));
    assert_eq!(processes.acquire_count, 1);

    processes.release(writer);
    let granted: usize = (0..10).map(|_| processes.take_grants().len()).sum();
    assert_eq!((granted, processes.acquire_count), (SHARED_WAITERS - 1, SHARED_WAITERS));
}

#[test]
fn each_free_permit_goes_to_the_next_process() {
    let mut processes = Processes::new(8);
    let semaphore = AcquireParams { mode: LockMode::Semaphore(3), ..long_wait("k") };
    for process in 0..8 {
        processes.acquire(process, semaphore.clone());
        processes.advance(ms(1));
    }

    let mut holders = processes.take_grants();
    assert_eq!(holders.len(), 3);

    for _ in 0..5 {
        processes.release(holders.remove(0));
        holders.push(processes.take_only_grant());
    }
    assert!(holders.iter().any(|(process, _)| *process == 7));
}

#[test]
fn a_waiter_that_is_notified_of_a_permit_beyond_its_limit_goes_on_waiting() {
    let mut processes = Processes::new(3);
    let holder = (0, processes.acquire(0, long_wait("k")));
    assert_eq!(processes.take_grants(), [holder]);

    processes.acquire(1, long_wait("k"));
    processes.release(holder);
    let holder = processes.take_only_grant();

    let other = (2, processes.acquire(2, AcquireParams { mode: LockMode::Semaphore(2), ..long_wait("k") }));
    processes.advance(ms(10));
    assert_eq!(processes.take_grants(), [other]);

    let next = (0, processes.acquire(0, long_wait("k")));
    processes.release(other);
    processes.advance(ms(100));
    processes.release(holder);
    assert_eq!(processes.take_grants(), [next]);
}

/// Other processes contend for each of the two keys all the time, and release them at different moments.
#[test]
fn a_call_for_two_contended_keys_does_not_starve() {
    let mut processes = Processes::new(5);
    let mut next = [(0, "a", 3), (1, "a", 3), (2, "b", 5), (3, "b", 5)].map(|(process, key, hold_ms)| {
        processes.acquire(process, long_wait(key));
        (process, key, hold_ms)
    });
    next.sort_unstable();

    let keys = Keys::many(vec!["a".into(), "b".into()]);
    processes.acquire(4, AcquireParams { keys, ..long_wait("a") });

    let mut held: Vec<((usize, SlotIndex), Instant)> = Vec::new();
    for _ in 0..300 {
        for holder in processes.take_grants() {
            if holder.0 == 4 {
                return;
            }
            held.push((holder, processes.fixtures[0].now + ms(next[holder.0].2)));
        }
        processes.advance(ms(1));
        for (holder, _) in
            held.extract_if(.., |(_, release_at)| *release_at <= processes.fixtures[0].now).collect::<Vec<_>>()
        {
            processes.release(holder);
            processes.acquire(holder.0, long_wait(next[holder.0].1));
        }
    }
    panic!("the call for both keys has starved");
}

#[test]
fn the_queue_moves_if_its_node_goes_down() {
    let (mut processes, holder) = Processes::with_waiters(4, true);

    for node in 0..3 {
        (0..4).for_each(|process| processes.on(process, |fixture| fixture.report_down(node)));
        processes.settle();
        (0..4).for_each(|process| processes.on(process, |fixture| fixture.report_up(node)));
        processes.settle();
    }

    processes.release(holder);
    assert_eq!(processes.take_only_grant().0, 1);
}

#[test]
fn processes_with_many_calls_for_the_same_keys_alternate() {
    for keys in [vec!["a"], vec!["a", "b", "c"]] {
        let mut processes = Processes::new(2);
        let keys = Keys::many(keys.into_iter().map(Into::into).collect());
        for _ in 0..200 {
            processes.acquire(0, AcquireParams { keys: keys.clone(), ..long_wait("a") });
            processes.acquire(1, AcquireParams { keys: keys.clone(), ..long_wait("a") });
        }

        let mut counts = [0; 2];
        while counts.iter().sum::<u32>() < 100 {
            for holder in processes.take_grants() {
                counts[holder.0] += 1;
                processes.advance(ms(5));
                processes.release(holder);
            }
            processes.advance(ms(1));
        }

        assert!(counts.iter().all(|count| *count > 30), "{counts:?}");
    }
}

#[test]
fn a_call_for_two_keys_rarely_retries_while_only_one_of_them_is_free() {
    let mut processes = Processes::new(2);
    for process in 0..2 {
        processes.acquire(process, long_wait(["a", "b"][process]));
    }
    let holders = processes.take_grants();
    let both = Keys::many(vec!["a".into(), "b".into()]);
    processes.acquire(0, AcquireParams { keys: both, ..long_wait("a") });

    processes.acquire_count = 0;
    processes.release(holders[0]);
    processes.advance(ms(1000));
    assert!(processes.acquire_count < 15, "{} acquire requests", processes.acquire_count);
    assert_eq!(processes.take_grants(), []);

    processes.release(holders[1]);
    assert_eq!(processes.take_only_grant().0, 0);
}

#[test]
fn exclusive_waiters_do_not_retry_while_only_a_higher_permit_is_free() {
    let mut processes = Processes::new(3);
    processes.acquire(0, long_wait("k"));
    let first = processes.take_only_grant();
    processes.acquire(0, AcquireParams { mode: LockMode::Semaphore(2), ..long_wait("k") });
    processes.advance(ms(10));
    let second = processes.take_only_grant();

    for process in [1, 2] {
        processes.acquire(process, long_wait("k"));
    }

    processes.acquire_count = 0;
    processes.release(second);
    processes.advance(ms(100));
    assert!(processes.acquire_count < 3, "{} acquire requests", processes.acquire_count);
    assert_eq!(processes.take_grants(), []);

    processes.release(first);
    assert_eq!(processes.take_grants().len(), 1);
}

#[test]
fn a_process_that_has_waited_for_a_shared_lock_starts_no_round_until_it_is_notified() {
    let shared = || AcquireParams { mode: LockMode::Shared, ..long_wait("k") };
    let mut processes = Processes::new(4);
    processes.acquire(0, long_wait("k"));
    let first = processes.take_only_grant();
    for (process, params) in [(1, shared()), (2, shared()), (3, long_wait("k"))] {
        processes.advance(ms(1));
        processes.acquire(process, params);
    }

    processes.release(first);
    let shared_holders = processes.take_grants();
    assert_eq!(shared_holders.len(), 2);

    // The exclusive waiter takes the intent lock.
    processes.advance(ms(1));
    processes.release(shared_holders[0]);

    processes.acquire_count = 0;
    processes.acquire(1, shared());
    assert_eq!(
        (processes.acquire_count, processes.take_grants()),
        (0, vec![]),
        "another process has an exclusive waiter"
    );

    processes.release(shared_holders[1]);
    let exclusive_holder = processes.take_only_grant();
    assert_eq!(exclusive_holder.0, 3);

    processes.release(exclusive_holder);
    assert_eq!(processes.take_only_grant().0, 1);
}

#[test]
fn an_exclusive_waiter_holds_the_intent_lock_for_as_long_as_it_waits() {
    let mut processes = Processes::new(2);
    processes.acquire(0, AcquireParams { mode: LockMode::Shared, renew: true, ..long_wait("k") });
    processes.take_only_grant();

    let retry = RetryPolicy::new(ms(60_000), ms(50), ms(1000));
    processes.acquire(1, AcquireParams { retry, ..long_wait("k") });
    processes.advance(ms(1));

    for second in 0..30 {
        for _ in 0..10 {
            processes.advance(ms(100));
            let has_intent_lock =
                |node: &TestNode| node.holder(processes.fixtures[0].now, &format!("k{INTENT_SUFFIX}")).is_some();
            assert!(processes.nodes.iter().all(has_intent_lock), "after {second} s");
        }
    }
}

#[test]
fn a_call_that_waits_for_the_readers_of_one_key_admits_readers_to_its_other_keys() {
    let reader = |key| AcquireParams { mode: LockMode::Shared, renew: true, ..long_wait(key) };
    let mut processes = Processes::new(3);
    processes.acquire(0, reader("book"));
    processes.take_only_grant();

    processes.acquire(1, multi_key(&["book", "pen"]));
    processes.advance(ms(200));

    processes.acquire(2, reader("book"));
    assert_eq!(processes.take_grants(), []);
    processes.acquire(2, reader("pen"));
    processes.take_only_grant();
}

/// The process has lost its subscriptions without noticing. In addition, one node has lost the holder's key, and
/// therefore grants every round.
#[test]
fn a_waiter_that_cannot_be_notified_still_acquires_the_free_key() {
    let retry = RetryPolicy::new(ms(60_000), ms(100), ms(1000));
    let params = AcquireParams { retry, ..long_wait("k") };
    let both = Keys::many(vec!["k".into(), "l".into()]);

    for (node, keys) in (0..3).flat_map(|node| [(node, params.keys.clone()), (node, both.clone())]) {
        let mut processes = Processes::new(3);
        processes.acquire(0, long_wait("k"));
        let first = processes.take_only_grant();
        processes.acquire(1, params.clone());
        processes.nodes[node].delete("k");
        processes.advance(ms(1));

        processes.acquire(2, AcquireParams { keys: keys.clone(), ..params.clone() });
        processes.nodes.iter_mut().for_each(|node| node.unsubscribe(ChannelId::new(3)));
        processes.release(first);

        let mut holders = Vec::new();
        for _ in 0..40 {
            processes.advance(ms(100));
            for holder in processes.take_grants() {
                holders.push(holder.0);
                processes.release(holder);
            }
        }

        assert_eq!(holders, [1, 2], "node {node}, {keys:?}");
    }
}

/// Lets process 0 acquire the key. Returns the processes, the holder, and the node that has the key's remote queue.
fn start_with_holder(count: u64) -> (Processes, (usize, SlotIndex), usize) {
    let mut processes = Processes::new(count);
    let holder = (0, processes.acquire(0, AcquireParams { ttl: ms(10_000), ..long_wait("k") }));
    assert_eq!(processes.take_grants(), [holder]);
    let queue_host = queue_node(processes.fixtures[1].engine.context.nodes(), "k").unwrap();
    (processes, holder, queue_host)
}

fn polling() -> AcquireParams {
    AcquireParams { retry: RetryPolicy::new(ms(60_000), ms(50), ms(1000)), ..long_wait("k") }
}

#[test]
fn a_waiter_starts_polling_when_its_queue_moves_to_a_node_without_notifications() {
    let (mut processes, holder, queue_host) = start_with_holder(3);
    for process in [1, 2] {
        processes.acquire(process, polling());
        processes.advance(ms(1));
    }

    processes.frozen.push(1);
    for node in (0..3).filter(|node| *node != queue_host) {
        processes.fixtures[2].step(EngineInput::Subscribed { node, channel: None });
    }
    processes.settle();

    [0, 2].into_iter().for_each(|process| processes.on(process, |fixture| fixture.report_down(queue_host)));
    processes.release(holder);
    processes.advance(ms(51));
    assert_eq!(processes.take_only_grant().0, 2);
}

#[test]
fn a_waiter_enqueues_as_soon_as_a_broken_connection_is_restored() {
    let (mut processes, holder, queue_host) = start_with_holder(2);

    processes.on(1, |fixture| {
        fixture.acquire(long_wait("k"));
        (0..3).rev().for_each(|node| {
            if node != queue_host {
                fixture.deliver(node)
            }
        });
        fixture.fail_requests(queue_host, NodeErrorKind::Connect);
        fixture.step(EngineInput::Subscribed { node: queue_host, channel: Some(ChannelId::new(2)) });
    });

    processes.settle();
    processes.release(holder);
    assert_eq!(processes.take_only_grant().0, 1);
}

#[test]
fn a_release_that_reaches_the_queues_node_late_still_notifies_the_next_waiter() {
    let (mut processes, holder, queue_host) = start_with_holder(2);
    processes.acquire(1, long_wait("k"));

    processes.on(0, |fixture| {
        fixture.report_down(queue_host);
        fixture.step(EngineInput::Release { slot: holder.1 });
        fixture.fail_requests(queue_host, NodeErrorKind::Connect);
        fixture.settle();
        fixture.report_up(queue_host);
    });

    processes.settle();
    assert_eq!(processes.take_only_grant().0, 1);
}

/// Thousands of calls may have failed together with the node, and they must not flood it when it reconnects.
#[test]
fn calls_that_were_not_enqueued_do_not_enqueue_when_a_node_reconnects() {
    let fixture = &mut Processes::new(1).fixtures[0];
    for key in 0..100 {
        fixture.acquire(long_wait(&key.to_string()));
    }

    (0..3).for_each(|node| fixture.fail_requests(node, NodeErrorKind::Timeout));
    (0..3).for_each(|node| fixture.report_down(node));
    fixture.report_up(0);
    fixture.step(EngineInput::Subscribed { node: 0, channel: Some(ChannelId::new(2)) });

    let is_enqueue = |command: &Command| matches!(command, Command::Enqueue { .. });
    assert!((0..3).all(|node| !fixture.take_commands(node).iter().any(is_enqueue)));
}

/// The holder died in the middle of its release.
#[test]
fn the_head_acquires_a_key_that_remains_only_on_the_queues_node() {
    let (mut processes, _, queue_host) = start_with_holder(2);
    processes.frozen.push(0);
    processes.acquire(1, polling());

    (0..3).filter(|node| *node != queue_host).for_each(|node| processes.nodes[node].delete("k"));
    processes.advance(ms(2001));
    assert_eq!(processes.take_only_grant().0, 1);
}

/// The simulator found this case. The call for both keys is the head of the queue for `a`, so the waiter behind it
/// relies on a notification.
#[test]
fn a_call_for_two_keys_that_gives_one_back_after_its_priority_period_notifies_the_next_waiter() {
    let mut processes = Processes::new(3);
    let other = LockId::from_bits(9, 9);
    let now = processes.fixtures[0].now;
    for node in &mut processes.nodes {
        node.set("a", other, now + ms(300));
        node.set("b", other, now + ms(30_000));
    }

    processes.acquire(1, AcquireParams { keys: Keys::many(vec!["a".into(), "b".into()]), ..long_wait("a") });
    processes.advance(ms(1));
    let single = processes.acquire(2, long_wait("a"));

    // Advance the clock of the single-key waiter without firing its timers, so that only a notification can wake it.
    processes.advance(ms(290));
    for _ in 0..440 {
        assert!(processes.fixtures[2].now > now + ms(700) || processes.take_grants().is_empty());
        processes.fixtures[2].now = processes.fixtures[2].now + ms(1);
        for process in 0..2 {
            processes.on(process, |fixture| fixture.advance(ms(1)));
        }
        processes.settle();
    }

    assert_eq!(processes.take_grants(), [(2, single)]);
}

#[test]
fn a_call_without_retries_left_still_waits_for_its_notification() {
    let mut processes = Processes::new(2);
    processes.acquire(0, long_wait("k"));
    let holder = processes.take_only_grant();
    processes.acquire_count = 0;

    let limit = Some(crate::RetryLimit { count: 0, total_delay: ms(0) });
    let retry = RetryPolicy { limit, ..RetryPolicy::new(ms(10_000), ms(50), ms(1000)) };
    let slot = processes.acquire(1, AcquireParams { retry, ..long_wait("k") });
    processes.advance(ms(4000));
    assert_eq!(processes.acquire_count, 1);

    processes.release(holder);
    assert_eq!(processes.take_grants(), [(1, slot)]);
}

/// The polls of the waiting reader have the writer notified in vain. The writer then counts as overtaken, and changes
/// its id because it cannot reach a node.
#[test]
fn a_reader_does_not_pass_a_writer_that_changes_its_id() {
    let reader = || AcquireParams { mode: LockMode::Shared, ttl: ms(10_000), ..polling() };
    let mut processes = Processes::new(3);
    let holder = (0, processes.acquire(0, reader()));
    assert_eq!(processes.take_grants(), [holder]);

    let queue_host = queue_node(processes.fixtures[1].engine.context.nodes(), "k").unwrap();
    processes.fixtures[1].step(EngineInput::Subscribed { node: (queue_host + 1) % 3, channel: None });
    let writer = (1, processes.acquire(1, polling()));
    processes.advance(ms(1));
    processes.acquire(2, reader());

    for _ in 0..30 {
        processes.advance(ms(100));
        assert_eq!(processes.take_grants(), []);
    }
    processes.release(holder);
    assert_eq!(processes.take_grants(), [writer]);
}

#[test]
fn a_waiter_that_freezes_just_after_it_has_changed_its_id_is_still_skipped() {
    let (mut processes, holder, queue_host) = start_with_holder(3);
    processes.fixtures[1].step(EngineInput::Subscribed { node: (queue_host + 1) % 3, channel: None });
    let slot = processes.acquire(1, long_wait("k"));
    processes.advance(ms(1));
    let next = (2, processes.acquire(2, long_wait("k")));

    // Process 1 is notified in vain. The requests that change its id arrive just after the holder's release.
    processes.frozen.push(1);
    processes.on(1, |fixture| {
        let notification = Notification { waiter: WaiterId::new(ChannelId::new(2), "", slot, 0), key: "k".into() };
        fixture.step(EngineInput::Notified { node: queue_host, notification });
        for (node, requests) in [0, 1, 2].map(|node| (node, fixture.take_requests(node))) {
            requests.iter().for_each(|request| fixture.execute(node, request));
        }
    });
    processes.release(holder);
    processes.on(1, |fixture| (0..3).for_each(|node| fixture.drop_replies(node)));

    processes.advance(ms(20));
    assert_eq!(processes.take_grants(), [next]);
}
