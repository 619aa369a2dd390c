//! A call for several keys that is blocked on one of them: whom it lets pass, and how it gets all its keys.

use super::fixture::{Fixture, OTHER_LOCK, long_wait, ms, multi_key};
use crate::{AcquireParams, ClientEventKind, EngineInput, RetryPolicy, SlotIndex};

impl Fixture {
    fn was_granted(&self, slot: SlotIndex) -> bool {
        self.event_log.contains(&(slot, ClientEventKind::Granted))
    }

    /// Releases a lock, and forgets the events so far, because later calls reuse their slots.
    fn pass_on(&mut self, slot: SlotIndex) {
        self.event_log.clear();
        self.step(EngineInput::Release { slot });
        self.run_for(ms(1));
    }
}

fn renewed(key: &str) -> AcquireParams {
    AcquireParams { renew: true, ..long_wait(key) }
}

#[test]
fn a_call_that_is_blocked_on_one_key_lets_calls_for_its_other_keys_pass_after_100_ms() {
    for is_held_locally in [true, false] {
        let mut fixture = Fixture::new(3);
        if is_held_locally {
            fixture.hold_lock(renewed("book"));
        } else {
            fixture.nodes.iter_mut().for_each(|node| node.set_forever("book", OTHER_LOCK));
        }
        fixture.event_log.clear();

        let blocked = fixture.acquire(multi_key(&["book", "pen"]));
        let behind = fixture.acquire(multi_key(&["pen", "ink"]));
        let last = fixture.acquire(long_wait("ink"));
        fixture.run_for(ms(99));
        assert_eq!(fixture.event_log, [], "short waits are in order");

        fixture.run_for(ms(2));
        assert!(fixture.was_granted(behind), "held locally: {is_held_locally}");
        fixture.pass_on(behind);
        assert!(fixture.was_granted(last) && !fixture.was_granted(blocked));
    }
}

#[test]
fn a_call_that_is_no_longer_blocked_goes_ahead_of_the_calls_that_it_has_let_pass() {
    let mut fixture = Fixture::new(3);
    let book = fixture.hold_lock(renewed("book"));
    let cart = fixture.acquire(multi_key(&["book", "pen"]));
    fixture.run_for(ms(1000));
    let pen = fixture.hold_lock(renewed("pen"));
    fixture.acquire(long_wait("pen"));
    fixture.acquire(long_wait("book"));

    fixture.pass_on(book);
    fixture.run_for(ms(390));
    assert_eq!(fixture.count_nodes_with("book"), 0, "the book waits for the cart");

    fixture.pass_on(pen);
    assert!(fixture.was_granted(cart));
}

#[test]
fn a_call_that_is_blocked_again_after_its_priority_period_lets_others_pass_again() {
    let mut fixture = Fixture::new(3);
    let book = fixture.hold_lock(renewed("book"));
    fixture.acquire(multi_key(&["book", "pen"]));
    fixture.run_for(ms(1000));
    fixture.hold_lock(renewed("pen"));
    let next_book = fixture.acquire(long_wait("book"));

    fixture.pass_on(book);
    fixture.run_for(ms(400));
    assert!(fixture.was_granted(next_book));
}

#[test]
fn calls_for_the_same_keys_keep_their_order_and_their_handovers_after_they_have_left_a_queue() {
    let mut fixture = Fixture::new(3);
    let book = fixture.hold_lock(renewed("book"));
    let carts = [(); 3].map(|()| fixture.acquire(multi_key(&["book", "pen"])));
    fixture.run_for(ms(1000));

    fixture.pass_on(book);
    assert!(fixture.was_granted(carts[0]));
    for pair in carts.windows(2) {
        fixture.step(EngineInput::Release { slot: pair[0] });
        assert!(fixture.drain_events().contains(&(pair[1], ClientEventKind::Granted)), "no request is needed");
    }
}

#[test]
fn during_its_priority_period_a_call_keeps_the_keys_before_the_one_that_another_process_holds() {
    let mut fixture = Fixture::new(3);
    fixture.nodes.iter_mut().for_each(|node| node.set_forever("ink", OTHER_LOCK));
    fixture.acquire(multi_key(&["pen", "ink", "book"]));
    let count_copies = |fixture: &Fixture| ["book", "pen"].map(|key| fixture.count_nodes_with(key));

    fixture.run_for(ms(99));
    assert_eq!(count_copies(&fixture), [3, 0], "a later key would allow a deadlock");
    fixture.run_for(ms(2));
    assert_eq!(count_copies(&fixture), [0, 0]);
}

#[test]
fn a_call_keeps_its_earlier_keys_even_if_the_first_refusal_defeats_its_round() {
    for (node_count, down_count) in [(2, 0), (3, 1), (4, 0), (5, 1)] {
        let mut fixture = Fixture::new(node_count);
        (0..down_count).for_each(|node| fixture.report_down(node));
        fixture.nodes.iter_mut().for_each(|node| node.set_forever("pen", OTHER_LOCK));
        fixture.acquire(multi_key(&["book", "pen"]));

        fixture.run_for(ms(10));
        assert_eq!(fixture.count_nodes_with("book"), node_count - down_count);
    }
}

#[test]
fn a_call_keeps_no_key_that_a_node_has_refused_however_late() {
    for refusing in 0..3 {
        let mut fixture = Fixture::new(3);
        fixture.nodes[refusing].set_forever("book", OTHER_LOCK);
        fixture.nodes.iter_mut().for_each(|node| node.set_forever("pen", OTHER_LOCK));
        fixture.acquire(multi_key(&["book", "pen"]));

        fixture.run_for(ms(10));
        assert_eq!(fixture.count_nodes_with("book"), 1, "node {refusing}");
    }
}

#[test]
fn a_call_keeps_no_key_for_which_an_earlier_call_has_returned_to_the_queue() {
    let polling = |keys| AcquireParams { retry: RetryPolicy::new(ms(5000), ms(10), ms(10)), ..multi_key(keys) };
    let mut fixture = Fixture::new(3);
    for node in &mut fixture.nodes {
        node.set_forever("book", OTHER_LOCK);
        node.set_forever("pen", OTHER_LOCK);
    }
    let earlier = fixture.acquire(polling(&["book", "ink"]));
    fixture.run_for(ms(200));
    fixture.acquire(polling(&["ink", "pen"]));
    fixture.run_for(ms(5));
    assert_eq!(fixture.count_nodes_with("ink"), 3, "the later call has passed, and its priority period lasts 100 ms");

    fixture.nodes.iter_mut().for_each(|node| node.delete("book"));
    fixture.run_for(ms(50));
    assert!(fixture.was_granted(earlier));
}

#[test]
fn a_call_that_is_cancelled_gives_its_keys_back() {
    let mut fixture = Fixture::new(3);
    fixture.nodes.iter_mut().for_each(|node| node.set_forever("pen", OTHER_LOCK));
    let slot = fixture.acquire(multi_key(&["book", "pen"]));
    fixture.run_for(ms(10));

    fixture.step(EngineInput::Cancel { slot });
    fixture.settle();
    assert_eq!(fixture.count_nodes_with("book"), 0);
}
