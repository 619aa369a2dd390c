//! The queue between processes: whose turn it is, and what happens if somebody does not react.

use std::time::Duration;

use super::fixture::{Fixture, Seeded, ms};
use super::handover::patient;
use super::node::TestNode;
use crate::queue::remote::queue_node;
use crate::{
    AcquireParams, ChannelId, ClientEventKind, Command, Event, INTENT_KEY_SUFFIX, Instant, Keys, LockId, LockMode,
    NodeErrorKind, Notification, Request, RetryPolicy, Slot,
};

/// Processes that use the same three nodes. Messages take no time.
struct Processes {
    all: Vec<Fixture>,
    nodes: Vec<TestNode>,
    /// These hear nothing, and do nothing.
    frozen: Vec<usize>,
    /// The event loops of these are blocked.
    blocked: Vec<usize>,
    /// How many requests for a lock each call has sent to the first node.
    asked: usize,
}

impl Processes {
    fn new(count: u64) -> Self {
        Self::with(count, true)
    }

    fn with(count: u64, can_call: bool) -> Self {
        let nodes: Vec<TestNode> = (0..3).map(|_| TestNode::default()).collect();
        let mut all = Self { all: Vec::new(), nodes, frozen: Vec::new(), blocked: Vec::new(), asked: 0 };
        for name in 1..=count {
            let mut script = Fixture::new(3);
            script.entropy = Seeded::new(name);
            for node in 0..3 {
                if can_call {
                    all.nodes[node].listen(ChannelId::new(name));
                }
                script.step(Event::Subscribed { node, channel: can_call.then_some(ChannelId::new(name)) });
            }
            all.all.push(script);
        }
        all
    }

    /// Lets one process do something with the nodes.
    fn on<T>(&mut self, process: usize, act: impl FnOnce(&mut Fixture) -> T) -> T {
        let script = &mut self.all[process];
        core::mem::swap(&mut script.nodes, &mut self.nodes);
        let result = act(script);
        core::mem::swap(&mut script.nodes, &mut self.nodes);
        result
    }

    fn acquire(&mut self, process: usize, call: AcquireParams) -> Slot {
        let slot = self.on(process, |script| script.acquire(call));
        self.settle();
        slot
    }

    fn release(&mut self, (process, slot): (usize, Slot)) {
        self.on(process, |script| script.step(Event::Release { slot }));
        self.settle();
    }

    /// Delivers all messages.
    fn settle(&mut self) {
        for _ in 0..10_000 {
            let mut is_quiet = true;
            for process in (0..self.all.len()).filter(|process| !self.frozen.contains(process)).collect::<Vec<_>>() {
                for node in 0..3 {
                    let requests = self.all[process].take(node);
                    is_quiet &= requests.is_empty();
                    let is_new = |request: &&Request| request.command.is_acquire();
                    self.asked += if node == 0 { requests.iter().filter(is_new).count() } else { 0 };
                    self.on(process, |script| requests.iter().for_each(|request| script.execute(node, request)));
                }
            }
            for node in 0..3 {
                for (waiter, key) in self.nodes[node].take_called() {
                    let process = waiter.channel().bits() as usize - 1;
                    if !self.frozen.contains(&process) {
                        is_quiet = false;
                        self.on(process, |script| {
                            script.step(Event::Notified { node, notification: Notification { waiter, key } })
                        });
                    }
                }
            }
            if is_quiet {
                return;
            }
        }
        panic!("the processes ask without end");
    }

    fn advance(&mut self, span: Duration) {
        let end = self.all[0].now + span;
        while self.all[0].now < end {
            for process in 0..self.all.len() {
                let is_frozen = self.frozen.contains(&process);
                let script = &mut self.all[process];
                script.now = script.now + ms(1);
                if !is_frozen {
                    self.on(process, |script| script.step(Event::Tick));
                }
            }
            self.settle();
        }
    }

    /// The calls that have got a lock since the last time.
    fn granted(&mut self) -> Vec<(usize, Slot)> {
        let mut granted = Vec::new();
        for process in 0..self.all.len() {
            if !self.frozen.contains(&process) && !self.blocked.contains(&process) {
                self.on(process, |script| script.step(Event::Heartbeat { client: 0 }));
                let news = self.on(process, Fixture::drain);
                let is_grant = |(_, kind): &(Slot, ClientEventKind)| *kind == ClientEventKind::Granted;
                granted.extend(news.into_iter().filter(is_grant).map(|(slot, _)| (process, slot)));
            }
        }
        self.settle();
        granted
    }

    fn only_grant(&mut self) -> (usize, Slot) {
        let granted = self.granted();
        assert_eq!(granted.len(), 1, "{granted:?}");
        granted[0]
    }

    /// One process holds the key, and the others have come in their order.
    fn waiting(count: u64, can_call: bool) -> (Self, (usize, Slot)) {
        let mut all = Self::with(count, can_call);
        all.acquire(0, patient("k"));
        let holder = all.only_grant();
        for process in 1..count as usize {
            all.advance(ms(1));
            all.acquire(process, patient("k"));
        }
        all.advance(ms(1));
        assert_eq!(all.granted(), []);
        (all, holder)
    }
}

#[test]
fn each_process_gets_the_key_in_its_turn_and_only_that_one_asks() {
    let (mut all, mut holder) = Processes::waiting(5, true);
    for turn in 1..20 {
        all.asked = 0;
        all.release(holder);
        all.acquire(holder.0, patient("k"));
        holder = all.only_grant();
        assert_eq!(holder.0, turn % 5);
        assert!(all.asked == 1 || turn == 1, "{} asked", all.asked);
        all.advance(ms(5));
    }
}

#[test]
fn the_first_one_notices_within_200_ms_that_a_program_has_deleted_the_key() {
    for count in [2, 4] {
        let (mut all, _) = Processes::waiting(count, true);
        all.advance(ms(700));
        assert_eq!(all.granted(), []);
        all.nodes.iter_mut().for_each(|node| node.delete("k"));
        all.advance(ms(201));
        assert_eq!(all.only_grant().0, 1);
    }
}

#[test]
fn a_deleted_key_is_also_noticed_within_200_ms_if_its_holder_came_from_the_queue() {
    for held in [700, 900, 1100] {
        let (mut all, first) = Processes::waiting(3, true);
        all.release(first);
        assert_eq!(all.only_grant().0, 1);
        all.advance(ms(held));

        all.nodes.iter_mut().for_each(|node| node.delete("k"));
        all.advance(ms(201));
        assert_eq!(all.only_grant().0, 2);
    }
}

#[test]
fn processes_that_have_ended_are_left_out_at_once() {
    let (mut all, holder) = Processes::waiting(6, true);
    for dead in 1..5 {
        all.frozen.push(dead);
        all.nodes.iter_mut().for_each(|node| node.forget_listener(ChannelId::new(dead as u64 + 1)));
    }
    all.release(holder);
    assert_eq!(all.only_grant().0, 5);
}

#[test]
fn a_frozen_process_holds_the_others_up_for_20_ms_and_four_for_80() {
    for frozen in [1, 4] {
        let (mut all, holder) = Processes::waiting(frozen + 2, true);
        all.frozen.extend(1..=frozen as usize);
        all.release(holder);
        all.advance(ms(frozen * 20 - 1));
        assert_eq!(all.granted(), []);
        all.advance(ms(1));
        assert_eq!(all.only_grant().0, frozen as usize + 1);
    }
}

#[test]
fn a_blocked_event_loop_holds_the_others_up_for_300_ms_and_keeps_its_place() {
    let (mut all, holder) = Processes::waiting(4, true);
    all.blocked.push(1);
    all.release(holder);
    all.advance(ms(299));
    assert_eq!(all.granted(), []);
    all.advance(ms(1));
    let second = all.only_grant();
    assert_eq!(second.0, 2);
    all.advance(ms(4000));
    all.blocked.clear();
    assert_eq!(all.granted(), []);
    all.release(second);
    assert_eq!(all.only_grant().0, 1);
}

#[test]
fn a_call_whose_event_loop_is_blocked_does_not_keep_a_free_key_for_long() {
    let mut all = Processes::new(2);
    all.blocked.push(0);
    let slots = [(); 3].map(|()| all.acquire(0, patient("k")));
    all.advance(ms(10));
    let other = (1, all.acquire(1, patient("k")));
    all.advance(ms(320));
    assert_eq!(all.granted(), [other]);
    all.on(0, |script| script.step(Event::Cancel { slot: slots[1] }));
    all.blocked.clear();
    all.release(other);
    for slot in [slots[0], slots[2]] {
        all.advance(ms(100));
        assert_eq!(all.granted(), [(0, slot)]);
        all.release((0, slot));
    }
}

#[test]
fn an_event_loop_that_is_always_slow_misses_only_its_first_grant() {
    let mut all = Processes::new(1);
    let slot = all.acquire(0, patient("k"));
    all.advance(ms(1500));
    assert_eq!(all.granted(), []);
    all.advance(ms(1500));
    assert_eq!(all.granted(), [(0, slot)]);
}

#[test]
fn a_call_that_never_waits_has_the_free_key_after_its_event_loop_was_blocked() {
    let mut all = Processes::new(1);
    all.blocked.push(0);
    let slot = all.acquire(0, AcquireParams { retry: RetryPolicy::NO_WAIT, ..patient("k") });
    all.advance(ms(5000));
    all.blocked.clear();
    assert_eq!(all.granted(), []);
    assert_eq!(all.granted(), [(0, slot)]);
}

#[test]
fn a_blocked_event_loop_does_not_use_up_the_wait_of_a_call() {
    let mut all = Processes::new(1);
    all.blocked.push(0);
    let slot = all.acquire(0, AcquireParams { retry: RetryPolicy::new(ms(100), ms(50), ms(1000)), ..patient("k") });
    all.advance(ms(5000));
    all.blocked.clear();
    assert_eq!(all.granted(), []);
    all.advance(ms(20));
    assert_eq!(all.granted(), [(0, slot)]);
}

#[test]
fn a_process_may_end_once_another_one_has_taken_its_lock() {
    let (mut all, holder) = Processes::waiting(3, true);
    all.frozen.push(1);
    all.release(holder);
    while !all.all[0].core.is_drained() {
        all.advance(ms(1));
    }
    assert_eq!(all.only_grant().0, 2);
}

#[test]
fn the_next_one_gets_the_lock_of_a_holder_that_has_died_once_it_expires() {
    let (mut all, holder) = Processes::waiting(4, true);
    all.release(holder);
    let dead = all.only_grant().0;
    all.frozen.push(dead);
    all.advance(ms(5100));
    assert_eq!(all.only_grant().0, 2);
}

#[test]
fn a_process_that_has_passed_its_turn_on_notices_when_the_next_holder_dies() {
    let mut all = Processes::new(2);
    let short = AcquireParams { ttl: ms(300), ..patient("k") };
    all.acquire(1, short.clone());
    let first = all.only_grant();
    all.acquire(0, short.clone());
    all.release(first);
    let holder = all.only_grant();
    all.acquire(1, short.clone());
    all.advance(ms(100));
    all.acquire(0, short);
    all.release(holder); // its next call enters the queue while the key is free
    let dead = all.only_grant().0;
    all.frozen.push(dead);
    all.advance(ms(400));
    assert_eq!((dead, all.only_grant().0), (1, 0));
}

#[test]
fn the_waiter_of_a_holder_whose_lock_has_expired_holds_nobody_up() {
    let mut all = Processes::new(2);
    let short = AcquireParams { ttl: ms(300), ..patient("k") };
    all.acquire(0, short.clone());
    let first = all.only_grant();
    all.acquire(1, short);
    all.release(first);
    let dead = all.only_grant().0;
    all.frozen.push(dead);
    all.advance(ms(400));
    all.acquire(0, patient("k"));
    all.advance(ms(25));
    assert_eq!(all.only_grant().0, 0);
}

#[test]
fn those_that_wait_keep_their_order_when_the_clocks_of_the_nodes_jump_back() {
    let (mut all, holder) = Processes::waiting(3, true);
    all.nodes.iter_mut().for_each(|node| node.ahead -= 60_000_000);
    all.advance(ms(31_000));
    all.release(holder);
    let holder = all.only_grant();
    all.acquire(0, patient("k"));
    all.release(holder);
    assert_eq!((holder.0, all.only_grant().0), (1, 2));
}

#[test]
fn a_call_that_gives_up_when_it_is_called_passes_its_turn_on() {
    let (mut all, holder) = Processes::waiting(3, true);
    all.on(1, |script| script.step(Event::Cancel { slot: 0 }));
    all.release(holder);
    assert_eq!(all.only_grant().0, 2);
}

#[test]
fn a_process_has_one_turn_even_if_more_of_its_calls_wait() {
    let (mut all, mut holder) = Processes::waiting(3, true);
    for process in [1, 1, 2, 2] {
        all.acquire(process, patient("k"));
    }
    for turn in [1, 2, 1, 2] {
        all.release(holder);
        holder = all.only_grant();
        assert_eq!(holder.0, turn);
        all.advance(ms(100));
    }
}

#[test]
fn a_process_that_uses_the_key_alone_asks_at_once() {
    let mut all = Processes::new(2);
    for _ in 0..3 {
        let slot = all.on(0, |script| script.acquire(patient("k")));
        let commands = all.on(0, |script| script.commands(0));
        assert!(matches!(commands[..], [Command::Acquire { .. }]), "{commands:?}");
        all.on(0, |script| script.step(Event::Cancel { slot }));
        all.advance(ms(10));
        let slot = all.acquire(0, patient("k"));
        assert_eq!(all.granted(), [(0, slot)]);
        all.release((0, slot));
    }
}

#[test]
fn all_that_share_a_key_get_it_when_its_holder_is_done() {
    let mut all = Processes::new(5);
    let shared = AcquireParams { mode: LockMode::Shared, ..patient("k") };
    let writer = (0, all.acquire(0, patient("k")));
    assert_eq!(all.granted(), [writer]);
    for process in 1..4 {
        all.acquire(process, shared.clone());
    }
    let next = (4, all.acquire(4, patient("k")));
    all.release(writer);
    let mut readers = all.granted();
    readers.sort_unstable();
    assert_eq!(readers.iter().map(|(process, _)| *process).collect::<Vec<_>>(), [1, 2, 3]);
    all.advance(ms(1));
    all.acquire(0, shared);
    assert_eq!(all.granted(), [], "the writer came before");
    readers.into_iter().for_each(|reader| all.release(reader));
    assert_eq!(all.granted(), [next]);
    all.release(next);
    assert_eq!(all.only_grant().0, 0);
}

#[test]
fn one_of_many_calls_that_share_a_key_waits_in_the_queue_for_all_of_them() {
    const SHARERS: usize = 3000;
    let mut all = Processes::new(2);
    all.acquire(0, AcquireParams { ttl: ms(60_000), ..patient("k") });
    let writer = all.only_grant();
    all.asked = 0;
    let slots: Vec<Slot> =
        (0..SHARERS).map(|_| all.acquire(1, AcquireParams { mode: LockMode::Shared, ..patient("k") })).collect();
    all.advance(ms(100));
    assert_eq!(all.asked, 1);

    // If the delegate gives up, only the next one takes its place.
    all.on(1, |script| script.step(Event::Cancel { slot: slots[0] }));
    all.advance(ms(100));
    assert_eq!(all.asked, 2);

    all.release(writer);
    let granted: usize = (0..5).map(|_| all.granted().len()).sum();
    assert_eq!((granted, all.asked), (SHARERS - 1, SHARERS + 1));
}

#[test]
fn each_free_place_goes_to_the_next_process() {
    let mut all = Processes::new(8);
    let limited = AcquireParams { mode: LockMode::Semaphore(3), ..patient("k") };
    for process in 0..8 {
        all.acquire(process, limited.clone());
        all.advance(ms(1));
    }
    let mut holders = all.granted();
    assert_eq!(holders.len(), 3);
    for _ in 0..5 {
        all.release(holders.remove(0));
        holders.push(all.only_grant());
    }
    assert!(holders.iter().any(|(process, _)| *process == 7));
}

#[test]
fn a_call_that_is_called_for_a_place_beyond_its_limit_goes_on_waiting() {
    let mut all = Processes::new(3);
    let holder = (0, all.acquire(0, patient("k")));
    assert_eq!(all.granted(), [holder]);
    all.acquire(1, patient("k"));
    all.release(holder);
    let holder = all.only_grant();
    let other = (2, all.acquire(2, AcquireParams { mode: LockMode::Semaphore(2), ..patient("k") }));
    all.advance(ms(10));
    assert_eq!(all.granted(), [other]);
    let next = (0, all.acquire(0, patient("k")));
    all.release(other);
    all.advance(ms(100));
    all.release(holder);
    assert_eq!(all.granted(), [next]);
}

/// Others use the two keys all the time, and release them at different moments.
#[test]
fn a_call_for_two_busy_keys_gets_both() {
    let mut all = Processes::new(5);
    let mut next = [(0, "a", 3), (1, "a", 3), (2, "b", 5), (3, "b", 5)].map(|(process, key, work)| {
        all.acquire(process, patient(key));
        (process, key, work)
    });
    next.sort_unstable();
    let keys = Keys::many(vec!["a".into(), "b".into()]);
    all.acquire(4, AcquireParams { keys, ..patient("a") });
    let mut held: Vec<((usize, Slot), Instant)> = Vec::new();
    for _ in 0..300 {
        for holder in all.granted() {
            if holder.0 == 4 {
                return;
            }
            held.push((holder, all.all[0].now + ms(next[holder.0].2)));
        }
        all.advance(ms(1));
        for (holder, _) in held.extract_if(.., |(_, until)| *until <= all.all[0].now).collect::<Vec<_>>() {
            all.release(holder);
            all.acquire(holder.0, patient(next[holder.0].1));
        }
    }
    panic!("the call for both keys starves");
}

#[test]
fn the_queue_moves_if_its_node_goes_down() {
    let (mut all, holder) = Processes::waiting(4, true);
    for node in 0..3 {
        (0..4).for_each(|process| all.on(process, |script| script.down(node)));
        all.settle();
        (0..4).for_each(|process| all.on(process, |script| script.up(node)));
        all.settle();
    }
    all.release(holder);
    assert_eq!(all.only_grant().0, 1);
}

#[test]
fn processes_with_many_calls_for_several_keys_take_turns() {
    for keys in [vec!["a"], vec!["a", "b", "c"]] {
        let mut all = Processes::new(2);
        let keys = Keys::many(keys.into_iter().map(Box::from).collect());
        for _ in 0..200 {
            all.acquire(0, AcquireParams { keys: keys.clone(), ..patient("a") });
            all.acquire(1, AcquireParams { keys: keys.clone(), ..patient("a") });
        }
        let mut counts = [0; 2];
        while counts.iter().sum::<u32>() < 100 {
            for holder in all.granted() {
                counts[holder.0] += 1;
                all.advance(ms(5));
                all.release(holder);
            }
            all.advance(ms(1));
        }
        assert!(counts.iter().all(|count| *count > 30), "{counts:?}");
    }
}

#[test]
fn a_call_for_two_keys_seldom_asks_while_only_one_of_them_is_free() {
    let mut all = Processes::new(2);
    for process in 0..2 {
        all.acquire(process, patient(["a", "b"][process]));
    }
    let holders = all.granted();
    let both = Keys::many(vec!["a".into(), "b".into()]);
    all.acquire(0, AcquireParams { keys: both, ..patient("a") });
    all.asked = 0;
    all.release(holders[0]);
    all.advance(ms(1000));
    assert!(all.asked < 15, "{} asked", all.asked);
    assert_eq!(all.granted(), []);
    all.release(holders[1]);
    assert_eq!(all.only_grant().0, 0);
}

#[test]
fn calls_without_a_limit_do_not_ask_while_only_another_place_is_free() {
    let mut all = Processes::new(3);
    all.acquire(0, patient("k"));
    let first = all.only_grant();
    all.acquire(0, AcquireParams { mode: LockMode::Semaphore(2), ..patient("k") });
    all.advance(ms(10));
    let second = all.only_grant();
    for process in [1, 2] {
        all.acquire(process, patient("k"));
    }
    all.asked = 0;
    all.release(second);
    all.advance(ms(100));
    assert!(all.asked < 3, "{} asked", all.asked);
    assert_eq!(all.granted(), []);
    all.release(first);
    assert_eq!(all.granted().len(), 1);
}

#[test]
fn a_process_that_has_waited_to_share_a_key_asks_again_only_when_it_is_called() {
    let shared = || AcquireParams { mode: LockMode::Shared, ..patient("k") };
    let mut all = Processes::new(4);
    all.acquire(0, patient("k"));
    let first = all.only_grant();
    for (process, call) in [(1, shared()), (2, shared()), (3, patient("k"))] {
        all.advance(ms(1));
        all.acquire(process, call);
    }
    all.release(first);
    let sharers = all.granted();
    assert_eq!(sharers.len(), 2);
    all.advance(ms(1)); // the last one closes the gate
    all.release(sharers[0]);
    all.asked = 0;
    all.acquire(1, shared());
    assert_eq!((all.asked, all.granted()), (0, vec![]), "another process waits for the key alone");
    all.release(sharers[1]);
    let alone = all.only_grant();
    assert_eq!(alone.0, 3);
    all.release(alone);
    assert_eq!(all.only_grant().0, 1);
}

#[test]
fn nobody_else_comes_to_share_a_key_while_a_call_waits_to_have_it_alone() {
    let mut all = Processes::new(2);
    all.acquire(0, AcquireParams { mode: LockMode::Shared, renew: true, ..patient("k") });
    all.only_grant();
    let retry = RetryPolicy::new(ms(60_000), ms(50), ms(1000));
    all.acquire(1, AcquireParams { retry, ..patient("k") });
    all.advance(ms(1));
    for second in 0..30 {
        for _ in 0..10 {
            all.advance(ms(100));
            let is_closed = |node: &TestNode| node.holder(all.all[0].now, &format!("k{INTENT_KEY_SUFFIX}")).is_some();
            assert!(all.nodes.iter().all(is_closed), "after {second} s");
        }
    }
}

/// The nodes cannot call it any more, and it has not noticed. One node has lost the key of the holder, and so grants each round.
#[test]
fn a_process_that_cannot_be_called_still_gets_the_free_key() {
    let retry = RetryPolicy::new(ms(60_000), ms(100), ms(1000));
    let call = AcquireParams { retry, ..patient("k") };
    let both = Keys::many(vec!["k".into(), "l".into()]);
    for (node, keys) in (0..3).flat_map(|node| [(node, call.keys.clone()), (node, both.clone())]) {
        let mut all = Processes::new(3);
        all.acquire(0, patient("k"));
        let first = all.only_grant();
        all.acquire(1, call.clone());
        all.nodes[node].delete("k");
        all.advance(ms(1));
        all.acquire(2, AcquireParams { keys: keys.clone(), ..call.clone() });
        all.nodes.iter_mut().for_each(|node| node.forget_listener(ChannelId::new(3)));
        all.release(first);
        let mut holders = Vec::new();
        for _ in 0..40 {
            all.advance(ms(100));
            for holder in all.granted() {
                holders.push(holder.0);
                all.release(holder);
            }
        }
        assert_eq!(holders, [1, 2], "node {node}, {keys:?}");
    }
}

/// The first process holds the key. Also returns the node with the queue for it.
fn with_a_holder(count: u64) -> (Processes, (usize, Slot), usize) {
    let mut all = Processes::new(count);
    let holder = (0, all.acquire(0, AcquireParams { ttl: ms(10_000), ..patient("k") }));
    assert_eq!(all.granted(), [holder]);
    let first = queue_node(&all.all[1].core.context.nodes(), "k").unwrap();
    (all, holder, first)
}

fn polling() -> AcquireParams {
    AcquireParams { retry: RetryPolicy::new(ms(60_000), ms(50), ms(1000)), ..patient("k") }
}

#[test]
fn a_call_polls_at_once_when_its_queue_moves_to_a_node_that_calls_nobody() {
    let (mut all, holder, first) = with_a_holder(3);
    for process in [1, 2] {
        all.acquire(process, polling());
        all.advance(ms(1));
    }
    all.frozen.push(1);
    for node in (0..3).filter(|node| *node != first) {
        all.all[2].step(Event::Subscribed { node, channel: None });
    }
    all.settle();
    [0, 2].into_iter().for_each(|process| all.on(process, |script| script.down(first)));
    all.release(holder);
    all.advance(ms(51));
    assert_eq!(all.only_grant().0, 2);
}

#[test]
fn a_call_enters_its_queue_as_soon_as_a_broken_connection_is_back() {
    let (mut all, holder, first) = with_a_holder(2);
    all.on(1, |script| {
        script.acquire(patient("k"));
        (0..3).rev().for_each(|node| {
            if node != first {
                script.deliver(node)
            }
        });
        script.fail(first, NodeErrorKind::Connect);
        script.step(Event::Subscribed { node: first, channel: Some(ChannelId::new(2)) });
    });
    all.settle();
    all.release(holder);
    assert_eq!(all.only_grant().0, 1);
}

#[test]
fn a_release_that_reaches_the_node_with_the_queue_late_still_calls_the_next_process() {
    let (mut all, holder, first) = with_a_holder(2);
    all.acquire(1, patient("k"));
    all.on(0, |script| {
        script.down(first);
        script.step(Event::Release { slot: holder.1 });
        script.fail(first, NodeErrorKind::Connect);
        script.settle();
        script.up(first);
    });
    all.settle();
    assert_eq!(all.only_grant().0, 1);
}

/// Thousands of calls may have failed with the node.
#[test]
fn calls_that_were_in_no_queue_enter_none_when_a_node_comes_back() {
    let script = &mut Processes::new(1).all[0];
    for key in 0..100 {
        script.acquire(patient(&key.to_string()));
    }
    (0..3).for_each(|node| script.fail(node, NodeErrorKind::Timeout));
    (0..3).for_each(|node| script.down(node));
    script.up(0);
    script.step(Event::Subscribed { node: 0, channel: Some(ChannelId::new(2)) });
    let is_entering = |command: &Command| matches!(command, Command::Enqueue { .. });
    assert!((0..3).all(|node| !script.commands(node).iter().any(is_entering)));
}

/// The holder has died while it released the lock.
#[test]
fn the_first_one_in_a_queue_gets_a_key_that_only_the_node_with_the_queue_still_has() {
    let (mut all, _, first) = with_a_holder(2);
    all.frozen.push(0);
    all.acquire(1, polling());
    (0..3).filter(|node| *node != first).for_each(|node| all.nodes[node].delete("k"));
    all.advance(ms(2001));
    assert_eq!(all.only_grant().0, 1);
}

/// Found by the simulator. The call for both keys heads the queue of `a`, so the waiter behind it relies on a notification.
#[test]
fn a_call_for_two_keys_that_gives_one_back_notifies_the_next_waiter() {
    let mut all = Processes::new(3);
    let other = LockId::from_bits(9, 9);
    let now = all.all[0].now;
    for node in &mut all.nodes {
        node.set("a", other, now + ms(300));
        node.set("b", other, now + ms(30_000));
    }
    all.acquire(1, AcquireParams { keys: Keys::many(vec!["a".into(), "b".into()]), ..patient("a") });
    all.advance(ms(1));
    let single = all.acquire(2, patient("a"));

    // Stop the single-key waiter's timers, so that only a notification can wake it.
    all.advance(ms(290));
    for _ in 0..40 {
        all.all[2].now = all.all[2].now + ms(1);
        for process in 0..2 {
            all.on(process, |script| script.advance(ms(1)));
        }
        all.settle();
    }

    assert_eq!(all.granted(), [(2, single)]);
}

#[test]
fn a_call_without_retries_left_still_waits_for_its_notification() {
    let mut all = Processes::new(2);
    all.acquire(0, patient("k"));
    let holder = all.only_grant();
    all.asked = 0;

    let retry = RetryPolicy { max_retries: Some(0), ..RetryPolicy::new(ms(10_000), ms(50), ms(1000)) };
    let slot = all.acquire(1, AcquireParams { retry, ..patient("k") });
    all.advance(ms(4000));
    assert_eq!(all.asked, 1);

    all.release(holder);
    assert_eq!(all.granted(), [(1, slot)]);
}
