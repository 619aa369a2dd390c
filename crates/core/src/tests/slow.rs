//! Nodes that are slow or silent, but not down: their votes count, and yet a call does not wait for them without need.

use core::assert_matches;
use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use super::fixture::{
    CONTENDED, Fixture, OTHER_LOCK, SeededPlatform, TIMED_OUT, UNAVAILABLE, config, long_wait, ms, params,
};
use crate::queue::remote::queue_node;
use crate::{
    AcquireParams, CallKind, ChannelId, ClientEventKind, Command, Config, EngineInput, Instant, LockId, NodeStatus,
    Overtime, Platform, ReplyEnvelope, RetryLimit, RetryPolicy, ServerIdentity, SlotIndex,
};

const GRANTED: ClientEventKind = ClientEventKind::Granted;

/// The delay of a node that never replies.
const FROZEN: u64 = 3_600_000;

/// A fixture whose nodes execute each request at once, but reply after a delay. Like a supervisor, it reports the nodes
/// that lag. It reports none as down, which shows what the engine does until then.
struct SlowNodes {
    fixture: Fixture,
    delays_ms: Vec<u64>,
    /// For each node, the replies on their way, and when their requests were sent.
    in_flight: Vec<VecDeque<(Instant, ReplyEnvelope)>>,
    is_lagging: Vec<bool>,
    /// The commands that each node has received.
    commands: Vec<Vec<Command>>,
}

impl SlowNodes {
    fn new(delays_ms: &[u64]) -> Self {
        let node_count = delays_ms.len();
        let mut fixture = Fixture::with_config(Config { node_timeout: ms(1000), ..config(node_count) });
        for node in 0..node_count {
            fixture.nodes[node].subscribe(ChannelId::new(1));
            fixture.step(EngineInput::Subscribed { node, channel: Some(ChannelId::new(1)) });
        }

        Self {
            fixture,
            delays_ms: delays_ms.to_vec(),
            in_flight: vec![VecDeque::new(); node_count],
            is_lagging: vec![false; node_count],
            commands: vec![Vec::new(); node_count],
        }
    }

    /// Lets time pass in steps of one millisecond. Client events go to the fixture's `event_log`.
    fn run_for(&mut self, span: Duration) {
        for _ in 0..span.as_millis() {
            (0..self.delays_ms.len()).for_each(|node| self.send_requests(node));
            self.fixture.advance(ms(1));
            (0..self.delays_ms.len()).for_each(|node| self.receive_replies(node));
            self.fixture.drain_events();
        }
    }

    /// Returns the first event of the call in this slot, and after how many milliseconds it has come.
    fn run_until_event(&mut self, slot: SlotIndex) -> (ClientEventKind, u64) {
        for elapsed_ms in 0..30_000 {
            if let Some((_, kind)) = self.fixture.event_log.iter().find(|(event_slot, _)| *event_slot == slot) {
                return (*kind, elapsed_ms);
            }
            self.run_for(ms(1));
        }
        panic!("the call does not end");
    }

    fn send_requests(&mut self, node: usize) {
        let now = self.fixture.now;
        for request in self.fixture.take_requests(node) {
            self.in_flight[node].push_back((now, self.fixture.nodes[node].execute(now, &request)));
            self.commands[node].push(request.command);
        }
    }

    fn receive_replies(&mut self, node: usize) {
        let now = self.fixture.now;
        let delay = ms(self.delays_ms[node]);
        while let Some((_, envelope)) = self.in_flight[node].pop_front_if(|(sent_at, _)| now >= *sent_at + delay) {
            self.fixture.step(EngineInput::Reply { node, envelope });
        }

        let is_lagging = self.in_flight[node].front().is_some_and(|(sent_at, _)| now >= *sent_at + ms(250));
        if std::mem::replace(&mut self.is_lagging[node], is_lagging) != is_lagging {
            self.fixture.step(EngineInput::Lag { node, is_lagging });
        }
    }
}

/// A call with the wait and the backoff that users get by default.
fn with_lock(key: &str, ttl_ms: u64) -> AcquireParams {
    let retry = RetryPolicy::new(ms(25_000), ms(50), ms(1000)).with_outage(Some(ms(6550)));
    AcquireParams { retry, ..params(key, ms(ttl_ms)) }
}

/// `tryWithLock` with a `wait` of zero, which leaves it a second of overtime.
fn try_with_lock(key: &str, ttl_ms: u64) -> AcquireParams {
    let overtime = Some(Overtime::without_wait(CallKind::TryWithLock, ms(1000)));
    AcquireParams { retry: RetryPolicy::NO_WAIT, overtime, ..params(key, ms(ttl_ms)) }
}

mod split_vote {
    use super::*;

    /// Starts a call while node 0 has the key of a rival.
    fn split(delays_ms: &[u64], params: AcquireParams) -> (SlowNodes, SlotIndex) {
        let mut nodes = SlowNodes::new(delays_ms);
        nodes.fixture.nodes[0].set_forever("k", OTHER_LOCK);
        let slot = nodes.fixture.acquire(params);
        (nodes, slot)
    }

    impl SlowNodes {
        fn run_until_release(&mut self, node: usize) -> u64 {
            self.commands[node].clear();
            (0..2000)
                .find(|_| {
                    self.run_for(ms(1));
                    self.commands[node].iter().any(Command::is_release)
                })
                .expect("a release")
        }
    }

    #[test]
    fn a_round_gives_its_grants_back_after_250_ms_or_twice_the_time_of_the_quorum() {
        for (quorum_ms, expected_ms) in [(1, 250), (125, 250), (300, 600), (600, 1000)] {
            for params in [with_lock("k", 5000), try_with_lock("k", 5000)] {
                let (mut nodes, _) = split(&[1, quorum_ms, FROZEN], params);
                assert_eq!(nodes.run_until_release(1), expected_ms);
            }
        }
    }

    #[test]
    fn a_round_waits_in_full_until_a_quorum_has_voted() {
        let (mut nodes, slot) = split(&[1, 900, 900], with_lock("k", 5000));
        assert_eq!(nodes.run_until_event(slot), (GRANTED, 900));
    }

    #[test]
    fn later_rounds_do_not_wait_again_for_a_node_that_is_still_silent() {
        let (mut nodes, _) = split(&[1, 1, FROZEN], try_with_lock("k", 5000));
        nodes.run_until_release(1);
        assert!(nodes.run_until_release(1) < 100);
    }

    #[test]
    fn a_stale_key_starves_no_call_whose_other_votes_arrive_within_the_timeout() {
        let waiting = |wait_ms| RetryPolicy::new(ms(wait_ms), ms(50), ms(1000));
        let limited = |count| RetryPolicy { limit: Some(RetryLimit { count, total_delay: ms(50) }), ..waiting(3000) };
        let policies = [0, 100, 251, 300, 600, 25_000].map(waiting).into_iter().chain([0, 1, 2].map(limited));
        let calls = policies.map(|retry| AcquireParams { retry, ..params("k", ms(5000)) });

        for params in calls.chain([try_with_lock("k", 5000)]) {
            for delays_ms in [[1, 1, 400], [1, 1, 990], [300, 300, 700], [400, 1, 900]] {
                let (mut nodes, slot) = split(&delays_ms, params.clone());
                let (outcome, elapsed_ms) = nodes.run_until_event(slot);
                assert!(outcome == GRANTED && elapsed_ms < 5000, "{outcome:?} at {delays_ms:?}: {params:?}");
            }
        }
    }

    /// The key and the RTTs that the process has seen decide where the call waits. If the nodes used to be fast, each
    /// one that lags looks like a straggler, so the queue keeps moving. Otherwise it may stay on the node with the
    /// stale key.
    #[test]
    fn a_stale_key_starves_no_call_wherever_its_queue_is() {
        let mut random = SeededPlatform::new(1);
        for number in 0..500 {
            let delays_ms: Vec<_> = (0..3).map(|_| 1 + random.random_u64() % 990).collect();
            let mut nodes = SlowNodes::new(if number % 2 == 0 { &[1, 1, 1] } else { &delays_ms });
            let earlier = nodes.fixture.acquire(with_lock("earlier", 60_000));
            nodes.run_until_event(earlier);
            nodes.run_for(ms(1000));

            let key = format!("item:{number}");
            nodes.delays_ms.clone_from(&delays_ms);
            nodes.fixture.nodes[0].set_forever(&key, OTHER_LOCK);
            let slot = nodes.fixture.acquire(with_lock(&key, 5000));
            let (outcome, elapsed_ms) = nodes.run_until_event(slot);
            assert!(outcome == GRANTED && elapsed_ms < 4000, "{outcome:?} after {elapsed_ms} ms: {key}, {delays_ms:?}");
        }
    }

    #[test]
    fn a_call_that_has_met_a_holder_since_its_last_split_vote_cuts_its_round_short_again() {
        let (mut nodes, _) = split(&[1, 1, FROZEN], with_lock("k", 5000));
        nodes.run_until_release(1);
        nodes.fixture.nodes[1].set_forever("k", OTHER_LOCK);
        nodes.run_for(ms(3000));

        nodes.fixture.nodes[1].delete("k");
        while nodes.fixture.nodes[1].holder(nodes.fixture.now, "k").is_none() {
            nodes.run_for(ms(1));
        }
        assert!(nodes.run_until_release(1) <= 250);
    }

    #[test]
    fn a_try_lock_between_two_rivals_does_not_spend_its_overtime_on_a_frozen_witness() {
        let (mut nodes, slot) = split(&[1, 1, FROZEN], try_with_lock("k", 5000));
        nodes.fixture.nodes[1].set_forever("k", LockId::from_bits(1, 1));
        nodes.run_for(ms(100));

        nodes.fixture.nodes[1].set_forever("k", OTHER_LOCK);
        let (outcome, elapsed_ms) = nodes.run_until_event(slot);
        assert!(outcome == CONTENDED && elapsed_ms < 200, "{outcome:?} after {elapsed_ms} ms");
    }

    #[test]
    fn a_try_lock_waits_for_a_slow_witness_in_the_end() {
        let (mut nodes, slot) = split(&[1, 1, 900], try_with_lock("k", 5000));
        nodes.fixture.nodes[1].set_forever("k", LockId::from_bits(1, 1));
        nodes.fixture.nodes[2].set_forever("k", OTHER_LOCK);
        assert_eq!(nodes.run_until_event(slot).0, CONTENDED);
    }
}

mod admission {
    use super::*;

    /// How a call has ended, and after how long.
    #[derive(Clone, Copy, Debug)]
    struct Outcome {
        kind: ClientEventKind,
        elapsed: Duration,
    }

    impl SlowNodes {
        /// Makes `count` calls, one every `interval`, and releases each lock at once. `before_call` gets the number of
        /// a call, returns its arguments, and may change the nodes. It is called for as long as any call is waiting.
        fn serve(
            &mut self,
            count: usize,
            interval: Duration,
            mut before_call: impl FnMut(&mut Self, usize) -> AcquireParams,
        ) -> Vec<Outcome> {
            let mut waiting = BTreeMap::new();
            let mut outcomes = BTreeMap::new();

            for number in 0..100_000 {
                let params = before_call(self, number);
                if number < count {
                    waiting.insert(self.fixture.acquire(params), (number, self.fixture.now));
                } else if waiting.is_empty() {
                    return outcomes.into_values().collect();
                }

                self.run_for(interval);
                for (slot, kind) in std::mem::take(&mut self.fixture.event_log) {
                    let Some((number, began)) = waiting.remove(&slot) else { continue };
                    outcomes
                        .insert(number, Outcome { kind, elapsed: self.fixture.now.saturating_duration_since(began) });
                    if kind == GRANTED {
                        self.fixture.step(EngineInput::Release { slot });
                    }
                }
            }
            panic!("the calls do not end");
        }
    }

    /// The process has had a lock from fast nodes, which now take `delay_ms`.
    fn slowed_down(node_count: usize, delay_ms: u64) -> SlowNodes {
        let mut nodes = SlowNodes::new(&vec![1; node_count]);
        nodes.serve(1, ms(10), |_, _| with_lock("first", 5000));
        nodes.delays_ms.fill(delay_ms);
        nodes
    }

    fn longest(outcomes: &[Outcome]) -> Duration {
        outcomes.iter().map(|outcome| outcome.elapsed).max().unwrap_or_default()
    }

    #[test]
    fn if_the_nodes_are_too_slow_for_its_ttl_a_call_ends_after_its_wait_for_nodes_even_without_a_round() {
        type Call = fn(&str) -> AcquireParams;
        let calls: [(Call, _); 4] = [
            (|key| with_lock(key, 2000), ms(6550)..ms(7100)),
            (
                |key| AcquireParams { retry: RetryPolicy::new(ms(800), ms(50), ms(1000)), ..params(key, ms(2000)) },
                ms(800)..ms(1400),
            ),
            (|key| AcquireParams { retry: RetryPolicy::NO_WAIT, ..params(key, ms(2000)) }, ms(500)..ms(1600)),
            (|key| try_with_lock(key, 2000), ms(1000)..ms(2600)),
        ];

        for (call, expected) in calls {
            for (node_count, key_count) in [(1, usize::MAX), (3, usize::MAX), (1, 50)] {
                let mut nodes = slowed_down(node_count, 600);
                for outcome in nodes.serve(500, ms(20), |_, number| call(&(number % key_count).to_string())) {
                    let is_expected = outcome.kind == UNAVAILABLE && expected.contains(&outcome.elapsed);
                    assert!(is_expected, "{outcome:?} for {:?} and {key_count} keys", call("k"));
                }
                assert!(nodes.fixture.engine.can_grant_locks(nodes.fixture.now));
            }
        }
    }

    #[test]
    fn a_call_does_not_give_up_because_rounds_with_a_shorter_timeout_time_out() {
        let mut nodes = slowed_down(1, 600);
        let ttl_ms = |number| if number % 100 == 99 { 5000 } else { 2000 };
        let outcomes = nodes.serve(1000, ms(20), |_, number| with_lock(&number.to_string(), ttl_ms(number)));

        for (number, outcome) in outcomes.iter().enumerate() {
            assert_eq!(outcome.kind == GRANTED, ttl_ms(number) == 5000, "call {number}: {outcome:?}");
        }
    }

    #[test]
    fn rounds_that_are_too_short_for_the_nodes_do_not_keep_the_window_small_for_longer_ones() {
        let ttl_ms = |number| if number % 2 == 0 { 5000 } else { 2000 };
        let outcomes =
            slowed_down(1, 600).serve(2000, ms(20), |_, number| with_lock(&number.to_string(), ttl_ms(number)));

        let late_long_calls: Vec<Outcome> = outcomes.into_iter().skip(1500).step_by(2).collect();
        assert_eq!(longest(&late_long_calls), ms(600));
    }

    #[test]
    fn rounds_that_timed_out_a_while_ago_do_not_make_a_crowded_window_an_outage() {
        for (has_quorum_voted, pause_ms) in [(true, 0), (false, 1600)] {
            let mut nodes = slowed_down(1, 600);
            nodes.serve(1, ms(1), |_, _| AcquireParams { retry: RetryPolicy::NO_WAIT, ..params("k", ms(2000)) });
            nodes.delays_ms.fill(100);
            nodes.serve(has_quorum_voted.into(), ms(1), |_, _| with_lock("other", 2000));
            nodes.run_for(ms(pause_ms));

            for key in 0..100 {
                nodes.fixture.acquire(with_lock(&key.to_string(), 2000));
            }
            let retry = RetryPolicy::new(ms(10), ms(50), ms(1000));
            let slot = nodes.fixture.acquire(AcquireParams { retry, ..params("last", ms(2000)) });
            assert_eq!(nodes.run_until_event(slot).0, TIMED_OUT);
        }
    }

    /// Makes 200 calls a second for 40 s, while the node's delay follows the time since the first call.
    fn serve_busy_service(nodes: &mut SlowNodes, mut delay_at: impl FnMut(u64) -> u64) -> Vec<Outcome> {
        let outcomes = nodes.serve(8000, ms(5), |nodes, number| {
            nodes.delays_ms[0] = delay_at(number as u64 * 5);
            with_lock(&number.to_string(), 5000)
        });
        assert!(outcomes.iter().all(|outcome| outcome.kind == GRANTED), "a call has failed");
        outcomes
    }

    #[test]
    fn a_process_that_has_seen_the_node_become_slow_soon_serves_each_call_in_one_round_trip() {
        for delay_ms in [300, 600, 950] {
            let outcomes = serve_busy_service(&mut slowed_down(1, delay_ms), |_| delay_ms);
            assert_eq!(longest(&outcomes[4000..]), ms(delay_ms));
        }
    }

    #[test]
    fn delays_that_vary_do_not_keep_the_window_small() {
        let mut random = SeededPlatform::new(1);
        let delays_ms: Vec<u64> = (0..1000).map(|_| 100 + random.random_u64() % 800).collect();

        let outcomes = serve_busy_service(&mut slowed_down(1, 1), |elapsed_ms| delays_ms[elapsed_ms as usize / 100]);
        assert!(longest(&outcomes) < ms(6000), "{:?}", longest(&outcomes));
    }

    #[test]
    fn delays_far_below_the_timeout_build_no_backlog_although_hardly_a_round_is_fast() {
        let delay_at = |elapsed_ms| if elapsed_ms % 3000 < 50 { 20 } else { 250 };
        let outcomes = serve_busy_service(&mut slowed_down(1, 1), delay_at);
        assert!(longest(&outcomes) < ms(2000), "{:?}", longest(&outcomes));
    }

    #[test]
    fn stalls_with_hardly_a_pause_do_not_keep_the_window_small() {
        let outcomes =
            serve_busy_service(&mut slowed_down(1, 1), |elapsed_ms| if elapsed_ms % 805 < 800 { FROZEN } else { 1 });
        assert!(longest(&outcomes) < ms(3000), "{:?}", longest(&outcomes));
    }
}

mod remote_queue {
    use super::*;

    /// A call sleeps behind the holder of another process. Also returns the node with its queue.
    fn with_waiter(delays_ms: &[u64]) -> (SlowNodes, usize) {
        let mut nodes = SlowNodes::new(delays_ms);
        nodes.fixture.nodes.iter_mut().for_each(|node| node.set_forever("k", OTHER_LOCK));
        nodes.fixture.acquire(long_wait("k"));
        nodes.run_for(ms(1500));

        let host = queue_node(nodes.fixture.engine.context.nodes(), "k").expect("a node with the queue");
        (nodes, host)
    }

    impl SlowNodes {
        /// The nodes on which a waiter enqueues itself during this time.
        fn watch_enqueues(&mut self, span: Duration) -> Vec<usize> {
            self.commands.iter_mut().for_each(Vec::clear);
            self.run_for(span);

            let is_enqueue = |command: &Command| matches!(command, Command::Enqueue { .. });
            (0..self.commands.len()).filter(|node| self.commands[*node].iter().any(is_enqueue)).collect()
        }
    }

    #[test]
    fn a_waiter_leaves_the_queue_of_a_node_that_has_been_silent_for_250_ms_and_returns_when_it_has_caught_up() {
        let (mut nodes, host) = with_waiter(&[1, 1, 1]);
        nodes.delays_ms[host] = FROZEN;
        while nodes.in_flight[host].is_empty() {
            nodes.run_for(ms(1));
        }
        assert!(nodes.watch_enqueues(ms(249)).iter().all(|node| *node == host));
        assert_matches!(nodes.watch_enqueues(ms(1))[..], [other] if other != host);

        nodes.delays_ms[host] = 1;
        nodes.run_for(ms(1));
        assert_eq!(nodes.watch_enqueues(ms(1000)), [host]);
    }

    #[test]
    fn a_new_connection_ends_the_lag() {
        let (mut nodes, host) = with_waiter(&[1, 1, 1]);
        nodes.fixture.step(EngineInput::Lag { node: host, is_lagging: true });

        let status = NodeStatus::Up(ServerIdentity::default());
        nodes.fixture.step(EngineInput::NodeStatusChanged { node: host, status });
        assert_eq!(queue_node(nodes.fixture.engine.context.nodes(), "k"), Some(host));
    }

    #[test]
    fn the_queue_stays_on_its_node_if_all_nodes_are_slow() {
        let (mut nodes, host) = with_waiter(&[600, 600, 600]);
        assert_eq!(nodes.watch_enqueues(ms(10_000)), [host]);
    }
}
