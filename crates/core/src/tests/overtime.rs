//! Calls report contention only if they have seen their key held, and otherwise retry in overtime.

use super::fixture::{CONTENDED, Fixture, UNAVAILABLE, config, ms, multi_key, params, single_attempt};
use crate::{
    AcquireFailure, AcquireParams, CallKind, ChannelId, ClientEventKind, Config, EngineInput, Keys, LockId, LockMode,
    Overtime, RetryPolicy, SlotIndex,
};

const UNDECIDED: ClientEventKind = ClientEventKind::Failed(AcquireFailure::Undecided);

fn try_with_lock() -> AcquireParams {
    let overtime = Some(Overtime { kind: CallKind::TryWithLock, undecided: ms(1000), outage: ms(400) });
    AcquireParams { retry: RetryPolicy::NO_WAIT, overtime, ..params("k", ms(5000)) }
}

fn try_acquire() -> AcquireParams {
    AcquireParams { overtime: Some(Overtime::after_wait(CallKind::TryAcquire)), ..try_with_lock() }
}

fn wait_for(wait_ms: u64) -> AcquireParams {
    AcquireParams { retry: RetryPolicy::new(ms(wait_ms), ms(50), ms(1000)), ..params("k", ms(5000)) }
}

const GRANTED: ClientEventKind = ClientEventKind::Granted;
const SECOND_PERMIT: &str = "k:quorlock:permit:1";

impl Fixture {
    /// Starts a call whose votes are split on the key `k`, and runs until it is backing off.
    fn start_scout(&mut self, params: AcquireParams) -> SlotIndex {
        self.set_holders("k", "ab.");
        let slot = self.acquire(params);
        self.settle();
        slot
    }

    fn free_key(&mut self, key: &str) {
        self.nodes.iter_mut().for_each(|node| node.delete(key));
    }

    /// How each of these calls has ended so far.
    fn outcomes<const N: usize>(&self, slots: [SlotIndex; N]) -> [Option<ClientEventKind>; N] {
        slots.map(|slot| self.event_log.iter().find(|(other, _)| *other == slot).map(|(_, kind)| *kind))
    }

    /// Lets time pass until the engine has requests, and delivers none of them.
    fn advance_to_attempt(&mut self) {
        while !self.engine.has_requests(0) {
            self.advance(ms(1));
        }
    }

    /// Lets `span_ms` pass, and returns how many rounds node 0 has seen.
    pub(super) fn count_rounds(&mut self, span_ms: u64) -> usize {
        let mut count = 0;
        for _ in 0..span_ms {
            while self.engine.has_requests(0) {
                let requests = self.take_requests(0);
                count += requests.iter().filter(|request| request.command.is_acquire()).count();
                requests.iter().for_each(|request| self.execute(0, request));
                (1..self.nodes.len()).for_each(|node| self.deliver(node));
            }
            self.drain_events();
            self.advance(ms(1));
        }
        count
    }

    /// Each character is the holder of the key on one node, or `.` if the key is free there.
    fn set_holders(&mut self, key: &str, holders: &str) {
        for (node, holder) in holders.char_indices().filter(|(_, holder)| *holder != '.') {
            self.nodes[node].set_forever(key, LockId::from_bits(0, holder.into()));
        }
    }

    /// Returns how the call ends, and after how many milliseconds.
    fn time_call(&mut self, params: AcquireParams) -> (ClientEventKind, u128) {
        let start = self.now;
        let slot = self.acquire(params);
        (self.run_until_event(slot, ms(10_000)), self.now.saturating_duration_since(start).as_millis())
    }
}

#[test]
fn a_call_reports_contention_only_if_a_quorum_names_the_same_holder() {
    for (holders, expected) in [
        ("aa.", (CONTENDED, 0)),
        ("aba", (CONTENDED, 0)),
        ("ab.", (UNDECIDED, 1000)),
        ("abc", (UNDECIDED, 1000)),
        ("aabb.", (UNDECIDED, 1000)),
        ("a..", (ClientEventKind::Granted, 0)),
    ] {
        let mut fixture = Fixture::new(holders.len());
        fixture.set_holders("k", holders);
        assert_eq!(fixture.time_call(try_with_lock()), expected, "{holders}");
        assert_eq!(fixture.engine.waiting(0), 0);
    }
}

#[test]
fn the_holder_of_any_one_key_is_enough() {
    let mut fixture = Fixture::new(3);
    fixture.set_holders("j", "ab.");
    fixture.set_holders("k", "cc.");
    assert_eq!(
        fixture.time_call(AcquireParams { keys: multi_key(&["j", "k"]).keys, ..try_with_lock() }),
        (CONTENDED, 0)
    );
}

#[test]
fn shared_holders_count_as_one() {
    let mut fixture = Fixture::new(3);
    for missed_node in 0..2 {
        fixture.acquire(AcquireParams { mode: LockMode::Shared, ..params("k", ms(5000)) });
        fixture.take_requests(missed_node);
        fixture.run_for(ms(1));
    }

    fixture.report_down(2);
    assert_eq!(fixture.time_call(try_with_lock()), (CONTENDED, 0));
}

#[test]
fn a_call_gets_the_lock_once_a_split_vote_has_been_released() {
    let mut fixture = Fixture::new(3);
    fixture.set_holders("k", "ab.");
    let slot = fixture.acquire(try_with_lock());
    fixture.run_for(ms(500));

    fixture.nodes[0].delete("k");
    assert_eq!(fixture.run_until_event(slot, ms(200)), ClientEventKind::Granted);
    assert_eq!(fixture.engine.counters(0).timed_out, 0);
}

#[test]
fn the_overtime_of_a_call_with_a_wait_begins_after_that_wait() {
    let mut fixture = Fixture::new(3);
    fixture.set_holders("k", "ab.");
    let retry = RetryPolicy::new(ms(2000), ms(50), ms(1000));
    assert_eq!(fixture.time_call(AcquireParams { retry, ..try_with_lock() }), (UNDECIDED, 3000));
}

#[test]
fn an_outage_has_a_limit_of_its_own() {
    let mut fixture = Fixture::new(3);
    (0..2).for_each(|node| fixture.report_down(node));
    assert_eq!(fixture.time_call(try_with_lock()), (UNAVAILABLE, 400));
}

#[test]
fn a_call_that_is_cancelled_between_two_attempts_leaves_nothing_behind() {
    let mut fixture = Fixture::new(3);
    fixture.set_holders("k", "ab.");
    let slot = fixture.acquire(try_with_lock());
    fixture.run_for(ms(500));

    fixture.step(EngineInput::Cancel { slot });
    assert_eq!(fixture.run_until_event(slot, ms(0)), ClientEventKind::Cancelled);
    assert_eq!((fixture.engine.waiting(0), fixture.engine.resource_counts()), (0, (0, 0)));
}

mod locks_on_a_minority {
    use super::*;

    #[test]
    fn one_that_may_have_a_quorum_refuses_a_call_once_it_has_outlasted_a_round() {
        for call in
            [try_acquire(), wait_for(0), wait_for(300), AcquireParams { mode: LockMode::Shared, ..try_acquire() }]
        {
            let mut fixture = Fixture::new(3);
            fixture.set_holders("k", "a.a");
            fixture.report_down(2);

            let (outcome, elapsed) = fixture.time_call(call);
            assert!(outcome == CONTENDED && (1100..=1300).contains(&elapsed), "{outcome:?} after {elapsed} ms");
        }
    }

    #[test]
    fn finding_out_that_it_lasts_takes_four_attempts() {
        for mode in [LockMode::Exclusive, LockMode::Semaphore(2)] {
            let mut fixture = Fixture::new(3);
            fixture.set_holders("k", "a.a");
            fixture.set_holders(SECOND_PERMIT, "b.b");
            fixture.report_down(2);

            let slot = fixture.acquire(AcquireParams { mode, ..try_acquire() });
            assert_eq!(fixture.count_rounds(1200), 4, "{mode:?}");
            assert_eq!(fixture.outcomes([slot]), [Some(CONTENDED)]);
        }
    }

    #[test]
    fn a_long_wait_has_seen_it_last_and_ends_on_time() {
        let mut fixture = Fixture::new(3);
        fixture.set_holders("k", "a.a");
        fixture.report_down(2);
        assert_eq!(fixture.time_call(wait_for(3000)), (CONTENDED, 3000));
    }

    #[test]
    fn try_with_lock_does_not_skip_its_work_for_it() {
        let mut fixture = Fixture::new(3);
        fixture.set_holders("k", "a.a");
        fixture.report_down(2);

        let other = fixture.acquire(try_acquire());
        let overtime = Some(Overtime::without_wait(CallKind::TryWithLock, ms(3000)));
        assert_eq!(fixture.time_call(AcquireParams { overtime, ..try_with_lock() }), (UNDECIDED, 3000));
        assert_eq!(fixture.outcomes([other]), [Some(CONTENDED)]);
    }

    #[test]
    fn one_that_cannot_have_a_quorum_refuses_nobody() {
        let mut fixture = Fixture::new(3);
        fixture.set_holders("k", "ab.");
        let overtime = Some(Overtime::without_wait(CallKind::TryAcquire, ms(3000)));
        assert_eq!(fixture.time_call(AcquireParams { overtime, ..try_acquire() }), (UNDECIDED, 3000));
    }

    #[test]
    fn two_that_both_last_refuse_nobody() {
        let mut fixture = Fixture::new(3);
        fixture.set_holders("k", "ab.");
        fixture.report_down(2);
        assert_eq!(fixture.time_call(try_acquire()).0, UNDECIDED);
    }

    /// While a deployment adds a second node, the old processes lock on the first alone.
    #[test]
    fn one_that_may_have_the_quorum_of_another_membership_refuses_a_call() {
        let mut fixture = Fixture::new(2);
        fixture.set_holders("k", "a.");
        assert_eq!(fixture.time_call(try_acquire()).0, CONTENDED);
    }

    #[test]
    fn a_slow_attempt_of_a_rival_is_none() {
        let mut fixture = Fixture::new(3);
        fixture.set_holders("k", "a..");
        fixture.report_down(2);
        let slot = fixture.acquire(try_acquire());
        fixture.run_for(ms(990));

        fixture.free_key("k");
        assert_eq!(fixture.run_until_event(slot, ms(200)), GRANTED);
    }
}

mod readers {
    use super::*;

    fn reader(params: AcquireParams) -> AcquireParams {
        AcquireParams { mode: LockMode::Shared, ..params }
    }

    #[test]
    fn an_intent_lock_refuses_a_reader_at_once() {
        for call in [try_acquire(), try_with_lock(), wait_for(0)] {
            let mut fixture = Fixture::new(3);
            fixture.set_holders("k:quorlock:intent", "ww.");
            assert_eq!(fixture.time_call(reader(call)), (CONTENDED, 0));
        }
    }

    #[test]
    fn a_reader_that_finds_another_reader_after_a_split_vote_joins_it() {
        let mut fixture = Fixture::new(3);
        fixture.set_holders("k", "ab.");
        let slot = fixture.acquire(reader(try_with_lock()));
        (0..3).for_each(|node| fixture.deliver(node));
        let reads = [0, 1, 2].map(|node| fixture.take_requests(node));

        fixture.free_key("k");
        fixture.acquire(reader(try_acquire()));
        fixture.settle();
        for (node, requests) in reads.iter().enumerate() {
            requests.iter().for_each(|request| fixture.execute(node, request));
        }
        assert_eq!(fixture.run_until_event(slot, ms(10)), GRANTED);
    }
}

#[test]
fn an_array_that_does_not_wait_takes_none_of_its_keys_if_one_is_held() {
    for (mode, fencing) in [(LockMode::Exclusive, false), (LockMode::Exclusive, true), (LockMode::Shared, false)] {
        let mut fixture = Fixture::with_config(Config { fencing, ..config(3) });
        fixture.set_holders("k", "aaa");
        let slot = fixture.acquire(AcquireParams { keys: multi_key(&["j", "k", "l"]).keys, mode, ..try_with_lock() });

        for node in 0..3 {
            fixture.deliver(node);
            assert_eq!(["j", "l"].map(|key| fixture.count_nodes_with(key)), [0, 0], "{mode:?} {fencing}");
        }
        assert_eq!(fixture.run_until_event(slot, ms(0)), CONTENDED);
    }
}

#[test]
fn retries_in_overtime_are_admitted_after_a_call_whose_wait_ends_sooner() {
    let mut fixture = Fixture::with_config(Config { initial_window: 1, ..config(3) });
    for key in 0..20 {
        let key = format!("split {key}");
        fixture.set_holders(&key, "ab.");
        fixture.acquire(AcquireParams { keys: Keys::one(&key), ..try_acquire() });
        fixture.settle();
    }
    fixture.advance(ms(10));
    fixture.acquire(wait_for(500));

    let mut rounds = Vec::new();
    while fixture.engine.has_requests(0) {
        let requests = fixture.take_requests(0);
        rounds
            .extend(requests.iter().filter(|request| request.command.is_acquire()).map(|request| request.keys.clone()));
        requests.iter().for_each(|request| fixture.execute(0, request));
        (1..3).for_each(|node| fixture.deliver(node));
    }
    let position = rounds.iter().position(|keys| *keys == Keys::one("k"));
    assert!(position.is_some_and(|position| position < 10), "{position:?}");
}

mod semaphores {
    use super::*;

    fn try_permit() -> AcquireParams {
        AcquireParams { mode: LockMode::Semaphore(2), ..try_acquire() }
    }

    #[test]
    fn a_call_is_refused_only_if_every_permit_is_held() {
        for (first, second, expected) in
            [("aaa", "bb.", CONTENDED), ("aaa", "bc.", UNDECIDED), ("ab.", "ccc", UNDECIDED)]
        {
            let mut fixture = Fixture::new(3);
            fixture.set_holders("k", first);
            fixture.set_holders(SECOND_PERMIT, second);

            // The first permit that a call requests is random.
            for _ in 0..8 {
                assert_eq!(fixture.time_call(try_permit()).0, expected, "{first} {second}");
            }
        }
    }

    #[test]
    fn a_permit_that_another_local_call_only_tries_is_not_held() {
        let mut fixture = Fixture::new(3);
        fixture.hold_lock(try_permit());
        let [trying, last] = [(); 2].map(|()| fixture.acquire(try_permit()));

        fixture.step(EngineInput::Cancel { slot: trying });
        assert_eq!(fixture.run_until_event(last, ms(100)), GRANTED);
    }

    #[test]
    fn calls_that_find_no_permit_to_request_end_as_soon_as_the_others_have_a_verdict() {
        for (holders, expected) in [("aaa", CONTENDED), ("...", GRANTED)] {
            let mut fixture = Fixture::new(3);
            fixture.set_holders("k", holders);
            fixture.set_holders(SECOND_PERMIT, holders);
            let slots = [(); 4].map(|()| fixture.acquire(try_permit()));

            fixture.settle();
            fixture.drain_events();
            assert_eq!(fixture.outcomes(slots), [expected, expected, CONTENDED, CONTENDED].map(Some));
        }
    }

    #[test]
    fn such_a_call_also_gets_its_verdict_from_waiters_and_from_calls_with_another_ttl() {
        let permit = |params| AcquireParams { mode: LockMode::Semaphore(2), ..params };
        for other in [permit(wait_for(500)), AcquireParams { ttl: ms(500), ..try_permit() }] {
            let mut fixture = Fixture::new(3);
            let slots = [other.clone(), other, try_permit()].map(|call| fixture.acquire(call));

            fixture.settle();
            fixture.drain_events();
            assert_eq!(fixture.outcomes(slots), [GRANTED, GRANTED, CONTENDED].map(Some));
        }
    }

    #[test]
    fn a_single_attempt_that_finds_no_permit_to_request_is_no_outage() {
        let mut fixture = Fixture::new(3);
        let call = AcquireParams { mode: LockMode::Semaphore(2), ..single_attempt("k", ms(5000)) };
        let slots = [(); 3].map(|()| fixture.acquire(call.clone()));

        fixture.run_for(ms(1));
        assert_eq!(fixture.outcomes(slots), [GRANTED, GRANTED, CONTENDED].map(Some));
    }

    #[test]
    fn a_grant_refuses_only_the_spectators_for_which_no_permit_is_left() {
        let mut fixture = Fixture::new(3);
        fixture.set_holders(SECOND_PERMIT, "cd.");
        let scout = fixture.start_scout(try_permit());
        let [second, third] = [(); 2].map(|()| fixture.acquire(try_permit()));

        fixture.free_key("k");
        fixture.free_key(SECOND_PERMIT);
        fixture.run_for(ms(100));
        assert_eq!(fixture.outcomes([scout, second, third]), [GRANTED, GRANTED, CONTENDED].map(Some));
    }
}

mod waiters {
    use super::*;

    #[test]
    fn a_wait_of_any_length_that_ends_in_a_split_vote_goes_on_in_overtime() {
        for wait_ms in [1, 50, 2000] {
            let mut fixture = Fixture::new(3);
            fixture.set_holders("k", "ab.");
            let slots = [(); 2].map(|()| fixture.acquire(wait_for(wait_ms)));
            fixture.run_for(ms(wait_ms + 500));

            fixture.free_key("k");
            fixture.run_for(ms(200));
            let outcomes = fixture.outcomes(slots);
            assert!(
                outcomes.contains(&Some(GRANTED)) && outcomes.contains(&Some(CONTENDED)),
                "{wait_ms}: {outcomes:?}"
            );
        }
    }

    #[test]
    fn a_waiter_that_has_seen_the_key_held_ends_with_its_wait() {
        let mut fixture = Fixture::new(3);
        fixture.set_holders("k", "aaa");
        let slot = fixture.acquire(wait_for(500));
        fixture.run_for(ms(100));

        fixture.free_key("k");
        fixture.set_holders("k", "bc.");
        assert_eq!(fixture.run_until_event(slot, ms(400)), CONTENDED);
    }

    #[test]
    fn a_short_wait_for_a_full_semaphore_ends_without_overtime() {
        // Each round trip takes 40 ms. The wait ends during the first round, or before the queue has replied.
        for (wait_ms, expected_ms) in [(30, 80), (70, 120)] {
            let mut fixture = Fixture::new(3);
            (0..3).for_each(|node| fixture.step(EngineInput::Subscribed { node, channel: Some(ChannelId::new(1)) }));
            fixture.set_holders("k", "aaa");
            fixture.set_holders(SECOND_PERMIT, "bbb");
            let slot = fixture.acquire(AcquireParams { mode: LockMode::Semaphore(2), ..wait_for(wait_ms) });

            for _ in 0..expected_ms / 40 {
                let requests = [0, 1, 2].map(|node| fixture.take_requests(node));
                (0..40).for_each(|_| fixture.advance(ms(1)));
                for (node, requests) in requests.iter().enumerate() {
                    requests.iter().for_each(|request| fixture.execute(node, request));
                }
            }
            assert_eq!(fixture.drain_events(), [(slot, CONTENDED)], "{wait_ms}");
        }
    }

    #[test]
    fn calls_that_time_out_behind_a_waiter_for_a_busy_key_send_nothing() {
        let mut fixture = Fixture::new(3);
        fixture.set_holders("k", "aaa");
        fixture.acquire(multi_key(&["k"]));
        fixture.settle();

        let slots = [(); 3].map(|()| fixture.acquire(wait_for(20)));
        assert_eq!(fixture.count_rounds(21), 0);
        assert_eq!(fixture.outcomes(slots), [Some(CONTENDED); 3]);
    }

    #[test]
    fn a_wait_that_is_shorter_than_the_round_of_the_call_ahead_is_no_outage() {
        let mut fixture = Fixture::new(3);
        let slots = [(); 2].map(|()| fixture.acquire(wait_for(10)));
        fixture.advance(ms(20));

        fixture.run_for(ms(200));
        assert_eq!(fixture.outcomes(slots), [GRANTED, CONTENDED].map(Some));
    }

    #[test]
    fn a_wait_behind_a_call_to_frozen_nodes_ends_on_time() {
        for node_count in [1, 3] {
            let mut fixture = Fixture::new(node_count);
            let slots = [(); 2].map(|()| fixture.acquire(wait_for(50)));

            fixture.advance(ms(50));
            fixture.drain_events();
            assert_eq!(fixture.outcomes(slots), [None, Some(ClientEventKind::Failed(AcquireFailure::TimedOut))]);
        }
    }

    #[test]
    fn the_last_round_names_a_holder_that_releases_just_afterwards() {
        let mut fixture = Fixture::new(3);
        fixture.set_holders("k", "ab.");
        let slot =
            fixture.acquire(AcquireParams { retry: RetryPolicy::new(ms(40), ms(1000), ms(1000)), ..wait_for(40) });
        fixture.settle();

        fixture.set_holders("k", "ccc");
        fixture.advance(ms(40));
        (0..3).for_each(|node| fixture.deliver(node));
        fixture.free_key("k");
        assert_eq!(fixture.run_until_event(slot, ms(0)), CONTENDED);
    }

    #[test]
    fn a_single_attempt_goes_by_the_refusals() {
        let mut fixture = Fixture::new(3);
        fixture.start_scout(try_acquire());
        let slot = fixture.acquire(single_attempt("k", ms(5000)));

        assert_eq!(fixture.run_until_event(slot, ms(0)), CONTENDED);
        assert_eq!(fixture.take_failure(slot).rounds, 1);
    }
}

mod groups {
    use super::*;

    #[test]
    fn a_process_retries_at_the_pace_of_one_call_however_many_arrive() {
        let mut fixture = Fixture::new(3);
        fixture.start_scout(try_acquire());

        let mut round_count = 0;
        for _ in 0..3000 {
            fixture.acquire(try_acquire());
            round_count += fixture.count_rounds(1);
        }
        assert!((15..100).contains(&round_count), "{round_count}");
        assert!(fixture.event_log.len() > 1700 && fixture.event_log.iter().all(|(_, kind)| *kind == UNDECIDED));
    }

    #[test]
    fn a_grant_refuses_the_spectators_and_each_call_is_counted_once() {
        let mut fixture = Fixture::new(3);
        let scout = fixture.start_scout(try_acquire());
        let spectator = fixture.acquire(try_with_lock());
        fixture.run_for(ms(100));

        fixture.free_key("k");
        fixture.run_for(ms(200));
        assert_eq!(fixture.outcomes([scout, spectator]), [GRANTED, CONTENDED].map(Some));
        assert!(fixture.take_failure(spectator).holder.is_some());

        let counters = fixture.engine.counters(0);
        assert_eq!((counters.acquired, counters.timed_out, counters.contended), (1, 1, 2));
    }

    #[test]
    fn a_named_holder_refuses_only_the_spectators_that_began_before_the_read() {
        let mut fixture = Fixture::new(3);
        let scout = fixture.start_scout(try_acquire());
        let earlier = fixture.acquire(try_acquire());
        fixture.set_holders("k", "ccc");
        fixture.advance_to_attempt();

        // The nodes name the holder, which releases before their replies arrive.
        let mut replies = Vec::new();
        for node in 0..3 {
            for request in fixture.take_requests(node) {
                replies.push(EngineInput::Reply { node, envelope: fixture.nodes[node].execute(fixture.now, &request) });
            }
        }
        fixture.free_key("k");
        let later = fixture.acquire(try_acquire());
        replies.into_iter().for_each(|reply| fixture.step(reply));

        fixture.run_for(ms(1));
        assert_eq!(fixture.outcomes([scout, earlier, later]), [CONTENDED, CONTENDED, GRANTED].map(Some));
    }

    #[test]
    fn readers_are_not_refused_because_another_reader_has_got_the_lock() {
        let reader = || AcquireParams { mode: LockMode::Shared, ..try_acquire() };
        let mut fixture = Fixture::new(3);
        let slots = [fixture.start_scout(reader()), fixture.acquire(reader())];

        fixture.free_key("k");
        fixture.run_for(ms(100));
        assert_eq!(fixture.outcomes(slots), [Some(GRANTED); 2]);
    }

    #[test]
    fn a_spectator_is_not_refused_because_of_another_key_of_its_scout() {
        let mut fixture = Fixture::new(3);
        let scout = fixture.start_scout(AcquireParams { keys: multi_key(&["j", "k"]).keys, ..try_acquire() });
        let spectator = fixture.acquire(try_acquire());
        assert!(!fixture.engine.has_requests(0));

        fixture.free_key("k");
        fixture.set_holders("j", "ccc");
        fixture.run_for(ms(100));
        assert_eq!(fixture.outcomes([scout, spectator]), [CONTENDED, GRANTED].map(Some));
    }

    #[test]
    fn a_call_joins_only_a_scout_that_waits_about_as_long_for_the_votes() {
        for (ttl_ms, joins) in [(700, true), (900, true), (5000, false)] {
            let mut fixture = Fixture::new(3);
            fixture.start_scout(AcquireParams { ttl: ms(800), ..try_acquire() });

            fixture.acquire(AcquireParams { ttl: ms(ttl_ms), ..try_acquire() });
            assert_eq!(fixture.engine.has_requests(0), !joins, "{ttl_ms}");
        }
    }

    #[test]
    fn the_error_of_a_spectator_counts_the_attempts_that_it_has_shared() {
        let mut fixture = Fixture::new(3);
        fixture.start_scout(try_acquire());
        let spectator = fixture.acquire(try_acquire());

        let round_count = fixture.count_rounds(1001);
        assert_eq!(fixture.take_failure(spectator).rounds as usize, round_count);
    }

    #[test]
    fn a_spectator_takes_over_from_a_scout_that_is_cancelled() {
        let mut fixture = Fixture::new(3);
        let scout = fixture.start_scout(try_acquire());
        let [second, third] = [(); 2].map(|()| fixture.acquire(try_acquire()));

        fixture.step(EngineInput::Cancel { slot: second });
        fixture.step(EngineInput::Cancel { slot: scout });
        fixture.free_key("k");
        assert_eq!(fixture.run_until_event(third, ms(10)), GRANTED);

        fixture.step(EngineInput::Release { slot: third });
        fixture.run_for(ms(1));
        assert_eq!(fixture.engine.resource_counts(), (0, 0));
    }

    #[test]
    fn a_spectator_inherits_the_attempt_of_a_scout_that_is_cancelled() {
        let mut fixture = Fixture::new(3);
        let scout = fixture.start_scout(try_acquire());
        let [second, third] = [(); 2].map(|()| fixture.acquire(try_acquire()));
        fixture.free_key("k");
        fixture.advance_to_attempt();

        fixture.step(EngineInput::Cancel { slot: scout });
        fixture.step(EngineInput::Cancel { slot: second });
        fixture.settle();
        fixture.drain_events();
        assert_eq!(fixture.outcomes([third]), [Some(GRANTED)]);
    }

    #[test]
    fn in_an_outage_a_spectator_does_not_wait_for_a_scout_that_sits_it_out() {
        let mut fixture = Fixture::new(3);
        let scout = fixture.start_scout(try_with_lock());
        let spectator = fixture.acquire(try_acquire());

        (0..2).for_each(|node| fixture.report_down(node));
        fixture.run_for(ms(10));
        assert_eq!(fixture.outcomes([scout, spectator]), [None, Some(UNAVAILABLE)]);
        assert_eq!(fixture.take_failure(spectator).rounds, 1);
    }
}
