//! Whether a call waits for another holder, which decides if a shutdown may end its wait.

use super::fixture::{Fixture, OTHER_LOCK, long_wait, ms};
use crate::{AcquireParams, EngineInput};

#[test]
fn calls_are_blocked_once_the_nodes_have_reported_a_holder() {
    let mut fixture = Fixture::new(3);
    fixture.nodes.iter_mut().for_each(|node| node.set_forever("book", OTHER_LOCK));

    let calls = [fixture.acquire(long_wait("book")), fixture.acquire(long_wait("book"))];
    assert_eq!(calls.map(|call| fixture.engine.is_blocked(call)), [false, false]);

    fixture.run_for(ms(5));
    assert_eq!(calls.map(|call| fixture.engine.is_blocked(call)), [true, true]);
}

#[test]
fn a_call_is_blocked_by_a_local_holder_until_the_handover_even_if_javascript_has_not_accepted_it() {
    let mut fixture = Fixture::new(3);
    let holder = fixture.hold_lock(AcquireParams { renew: true, ..long_wait("book") });
    let waiter = fixture.acquire(long_wait("book"));
    assert!(fixture.engine.is_blocked(waiter));

    fixture.step(EngineInput::Release { slot: holder });
    assert!(!fixture.engine.is_blocked(waiter));
}

#[test]
fn calls_for_a_free_key_are_not_blocked_during_an_outage() {
    let mut fixture = Fixture::new(3);
    fixture.report_down(0);
    fixture.report_down(1);

    let calls = [fixture.acquire(long_wait("book")), fixture.acquire(long_wait("book"))];
    for _ in 0..20 {
        fixture.run_for(ms(100));
        assert_eq!(calls.map(|call| fixture.engine.is_blocked(call)), [false, false]);
    }
    assert_eq!(fixture.engine.waiting(0), 2);
}
