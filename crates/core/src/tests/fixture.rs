//! The harness of the engine's unit tests, and the parameters that many tests share.
//!
//! A [`Fixture`] plays every role around the engine: the clock, the network, the nodes and the JavaScript thread.
//! Nothing happens unless the test makes it happen, so each interleaving is exact and repeatable.

use std::time::Duration;

use rand_xoshiro::SplitMix64;
use rand_xoshiro::rand_core::{Rng as _, SeedableRng};

use super::node::{TestNode, WALL_CLOCK_START_US, wall_clock_us};
use crate::{
    AcquireFailure, AcquireParams, ClientEvent, ClientEventKind, Command, Config, Engine, EngineInput, FailureReport,
    Instant, Keys, LockId, NodeError, NodeErrorKind, NodeStatus, Platform, Reply, ReplyEnvelope, Request, RestartGuard,
    RetryPolicy, ServerIdentity, SlotIndex,
};

pub(super) const CONTENDED: ClientEventKind = ClientEventKind::Failed(AcquireFailure::Contended);
pub(super) const UNAVAILABLE: ClientEventKind = ClientEventKind::Failed(AcquireFailure::Unavailable);
pub(super) const TIMED_OUT: ClientEventKind = ClientEventKind::Failed(AcquireFailure::TimedOut);

/// Stands for the lock of another process.
pub(super) const OTHER_LOCK: LockId = LockId::NIL;

pub(crate) const fn ms(ms: u64) -> Duration {
    Duration::from_millis(ms)
}

/// The default settings without the restart guard, so that nodes vote as soon as they are connected.
pub(crate) fn config(node_count: usize) -> Config {
    Config { restart_guard: RestartGuard::Off, ..Config::new(node_count) }
}

/// An exclusive call without renewal. It waits for 6.55 s, with a backoff that grows from 50 ms to 1 s.
pub(crate) fn params(key: &str, ttl: Duration) -> AcquireParams {
    let retry = RetryPolicy::new(ms(6550), ms(50), ms(1000));
    AcquireParams::new(Keys::one(key), ttl, false, retry)
}

/// A call with `retryCount: 0`, which neither waits for a holder nor retries after a split vote.
pub(super) fn single_attempt(key: &str, ttl: Duration) -> AcquireParams {
    AcquireParams { retry: RetryPolicy::NO_WAIT, overtime: None, ..params(key, ttl) }
}

/// A call that waits for a minute with a backoff of 30 s. If it acquires promptly, that was not due to its backoff.
pub(super) fn long_wait(key: &str) -> AcquireParams {
    let retry = RetryPolicy::new(ms(60_000), ms(30_000), ms(30_000));
    AcquireParams { retry, ..params(key, ms(5000)) }
}

/// Like [`long_wait`], for one lock on several keys.
pub(super) fn multi_key(keys: &[&str]) -> AcquireParams {
    AcquireParams { keys: Keys::many(keys.iter().map(|key| (*key).into()).collect()), ..long_wait("k") }
}

/// A deterministic [`Platform`]: the SplitMix64 generator, and a wall clock that the test sets.
#[derive(Clone, Debug)]
pub(super) struct SeededPlatform {
    generator: SplitMix64,
    wall_clock_us: u64,
}

impl SeededPlatform {
    pub(super) fn new(seed: u64) -> Self {
        Self { generator: SplitMix64::seed_from_u64(seed), wall_clock_us: WALL_CLOCK_START_US }
    }
}

impl Platform for SeededPlatform {
    fn random_u64(&mut self) -> u64 {
        self.generator.next_u64()
    }

    fn unix_micros(&mut self) -> u64 {
        self.wall_clock_us
    }
}

/// An engine with one client (id 0), its nodes, and virtual time.
///
/// Requests stay in the engine until the test decides their fate: [`deliver`](Self::deliver) executes them,
/// [`fail_requests`](Self::fail_requests) replies with an error, and [`take_requests`](Self::take_requests) removes
/// them so that the test can delay or drop them.
///
/// Time passes in the same way. [`advance`](Self::advance) moves the clock and fires the timers that are due, whereas
/// assigning to `now` models a suspended process whose timers have not fired yet. A grant is not accepted until
/// [`drain_events`](Self::drain_events) reads it, so a test blocks the event loop simply by not reading.
///
/// Test files add the helpers that only they need in `impl` blocks of their own.
pub(super) struct Fixture {
    pub(super) engine: Engine,
    pub(super) nodes: Vec<TestNode>,
    pub(super) platform: SeededPlatform,
    pub(super) now: Instant,
    /// Every event that [`Self::drain_events`] has returned so far.
    pub(super) event_log: Vec<(SlotIndex, ClientEventKind)>,
    /// How far the engine's wall clock is ahead of the correct time. Negative if it is behind.
    pub(super) clock_offset_us: i64,
}

impl Fixture {
    /// Creates a fixture with the settings of [`config`], and connects all nodes.
    pub(super) fn new(node_count: usize) -> Self {
        Self::with_config(config(node_count))
    }

    /// Creates a fixture and connects all nodes.
    pub(super) fn with_config(config: Config) -> Self {
        let mut fixture = Self::unconnected(config);
        for node in 0..fixture.nodes.len() {
            fixture.report_up(node);
        }
        fixture
    }

    /// Creates a fixture whose nodes are all still connecting.
    pub(super) fn unconnected(config: Config) -> Self {
        let nodes = (0..config.node_count).map(|_| TestNode::default()).collect();
        let now = Instant::from_nanos(1_000_000_000);

        let mut engine = Engine::new(config);
        engine.add_client(now, "");

        Self { engine, nodes, platform: SeededPlatform::new(7), now, event_log: Vec::new(), clock_offset_us: 0 }
    }

    /// Feeds one event to the engine at the current time.
    pub(super) fn step(&mut self, event: EngineInput) {
        self.platform.wall_clock_us = wall_clock_us(self.now).saturating_add_signed(self.clock_offset_us);
        self.engine.step(self.now, &mut self.platform, event);
    }

    /// Reports a new connection to the node. Its server reveals neither a `run_id` nor an uptime.
    pub(super) fn report_up(&mut self, node: usize) {
        self.step(EngineInput::NodeStatusChanged { node, status: NodeStatus::Up(ServerIdentity::default()) });
    }

    /// Reports that the node is unreachable. Its server retains its data.
    pub(super) fn report_down(&mut self, node: usize) {
        let error = NodeError::new(NodeErrorKind::Connect, "connection refused");
        self.step(EngineInput::NodeStatusChanged { node, status: NodeStatus::Down(error) });
    }

    /// Starts a call, without delivering any of its requests.
    pub(super) fn acquire(&mut self, params: AcquireParams) -> SlotIndex {
        let slot = self.engine.reserve(0);
        self.step(EngineInput::Acquire { slot, params });
        slot
    }

    /// Starts a call and runs until it is granted. Panics if the call ends in any other way.
    pub(super) fn hold_lock(&mut self, params: AcquireParams) -> SlotIndex {
        let slot = self.acquire(params);
        assert_eq!(self.run_until_event(slot, ms(10_000)), ClientEventKind::Granted);
        slot
    }

    /// Takes the node's pending requests. They never arrive, unless the test passes them to [`Self::execute`].
    pub(super) fn take_requests(&mut self, node: usize) -> Vec<Request> {
        let mut requests = Vec::new();
        self.engine.take_requests(node, &mut requests);
        requests
    }

    /// Drops the node's pending requests, and returns their commands.
    pub(super) fn take_commands(&mut self, node: usize) -> Vec<Command> {
        self.take_requests(node).iter().map(|request| request.command.clone()).collect()
    }

    /// Executes one request on the node, and feeds the reply to the engine.
    pub(super) fn execute(&mut self, node: usize, request: &Request) {
        let envelope = self.nodes[node].execute(self.now, request);
        self.step(EngineInput::Reply { node, envelope });
    }

    /// Executes the node's pending requests, and feeds the replies to the engine.
    pub(super) fn deliver(&mut self, node: usize) {
        for request in self.take_requests(node) {
            self.execute(node, &request);
        }
    }

    /// Executes the node's pending requests, but loses the replies.
    pub(super) fn drop_replies(&mut self, node: usize) {
        for request in self.take_requests(node) {
            self.nodes[node].execute(self.now, &request);
        }
    }

    /// Replies to each of the node's pending requests with an error, without executing it.
    pub(super) fn fail_requests(&mut self, node: usize, kind: NodeErrorKind) {
        for request in self.take_requests(node) {
            let reply = Reply::from_error(NodeError::new(kind, "scripted"));
            self.step(EngineInput::Reply { node, envelope: ReplyEnvelope { request_id: request.request_id, reply } });
        }
    }

    /// Delivers requests, including those that the replies cause, until none is left. No time passes.
    pub(super) fn settle(&mut self) {
        while (0..self.nodes.len()).any(|node| self.engine.has_requests(node)) {
            for node in 0..self.nodes.len() {
                self.deliver(node);
            }
        }
    }

    /// Moves the clock in one jump and fires the timers that are due. Delivers nothing.
    pub(super) fn advance(&mut self, span: Duration) {
        self.now = self.now + span;
        self.step(EngineInput::Tick);
    }

    /// Lets `span` pass from timer to timer, with all requests delivered. Client events go to `event_log`.
    pub(super) fn run_for(&mut self, span: Duration) {
        let deadline = self.now + span;
        while self.now < deadline {
            self.settle();
            self.drain_events();

            self.now = self.engine.next_timer().unwrap_or(deadline).max(self.now + ms(1)).min(deadline);
            self.step(EngineInput::Tick);
        }

        self.settle();
        self.drain_events();
    }

    /// Delivers requests, sends heartbeats and fires timers until `slot` has an event, and returns that event. Panics
    /// if this takes longer than `timeout`. The events of other slots go only to `event_log`.
    pub(super) fn run_until_event(&mut self, slot: SlotIndex, timeout: Duration) -> ClientEventKind {
        let deadline = self.now + timeout;
        loop {
            self.step(EngineInput::Heartbeat { client: 0 });
            self.settle();
            if let Some((_, kind)) = self.drain_events().into_iter().find(|(event_slot, _)| *event_slot == slot) {
                return kind;
            }

            let next_timer = self.engine.next_timer().expect("a pending call must have a timer");
            assert!(next_timer <= deadline, "the slot had no event within {timeout:?}");
            self.now = self.now.max(next_timer);
            self.step(EngineInput::Tick);
        }
    }

    /// Reads all client events, as JavaScript does. Each grant is accepted, or left out if the engine withdraws it.
    pub(super) fn drain_events(&mut self) -> Vec<(SlotIndex, ClientEventKind)> {
        let mut events = Vec::new();
        while let Some(event) = self.engine.next_event(0) {
            let ClientEvent { slot, kind, .. } = event;
            if kind != ClientEventKind::Granted || self.engine.accept(self.now, &mut self.platform, event).is_some() {
                events.push((slot, kind));
            }
        }

        self.event_log.extend(&events);
        events
    }

    pub(super) fn take_failure(&mut self, slot: SlotIndex) -> FailureReport {
        self.engine.take_failure(slot).expect("the call must have failed")
    }

    /// The remaining validity of the lock in `slot`.
    pub(super) fn remaining(&self, slot: SlotIndex) -> Duration {
        self.engine.remaining(self.now, slot)
    }

    /// Counts the nodes on which any lock has the key.
    pub(super) fn count_nodes_with(&self, key: &str) -> usize {
        self.nodes.iter().filter(|node| node.holder(self.now, key).is_some()).count()
    }
}
