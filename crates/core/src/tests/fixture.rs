//! An engine, its nodes and a clock, all moved by the test.

use std::time::Duration;

use super::node::{TestNode, WALL, wall};
use crate::{
    AcquireFailure, AcquireParams, ClientEvent, ClientEventKind, Command, Config, Engine, Event, FailureReport,
    Instant, Keys, NodeError, NodeErrorKind, NodeStatus, Platform, Reply, Request, RestartGuard, RetryPolicy,
    ServerIdentity, Slot,
};

pub(crate) const fn ms(ms: u64) -> Duration {
    Duration::from_millis(ms)
}

/// SplitMix64, and a wall clock that the test moves.
#[derive(Clone, Debug)]
pub(super) struct Seeded {
    bits: u64,
    pub(super) wall: u64,
}

impl Seeded {
    pub(super) fn new(seed: u64) -> Self {
        Self { bits: seed, wall: WALL }
    }
}

impl Platform for Seeded {
    fn random_u64(&mut self) -> u64 {
        self.bits = self.bits.wrapping_add(0x9E37_79B9_7F4A_7C15);
        let mut bits = self.bits;
        bits = (bits ^ (bits >> 30)).wrapping_mul(0xBF58_476D_1CE4_E5B9);
        bits = (bits ^ (bits >> 27)).wrapping_mul(0x94D0_49BB_1331_11EB);
        bits ^ (bits >> 31)
    }

    fn unix_micros(&mut self) -> u64 {
        self.wall
    }
}

pub(crate) fn config(nodes: usize) -> Config {
    Config { restart_guard: RestartGuard::Off, ..Config::new(nodes) }
}

pub(super) fn call(key: &str, ttl: Duration) -> AcquireParams {
    let retry = RetryPolicy::new(ms(6550), ms(50), ms(1000));
    AcquireParams::new(Keys::one(key), ttl, false, retry)
}

pub(super) struct Fixture {
    pub(super) core: Engine,
    pub(super) nodes: Vec<TestNode>,
    pub(super) entropy: Seeded,
    pub(super) now: Instant,
    pub(super) kinds: Vec<(Slot, ClientEventKind)>,
    /// How far the client's wall clock is ahead, in microseconds.
    pub(super) ahead: i64,
}

impl Fixture {
    pub(super) fn new(nodes: usize) -> Self {
        Self::with(config(nodes))
    }

    pub(super) fn with(config: Config) -> Self {
        let mut script = Self::unconnected(config);
        for node in 0..script.nodes.len() {
            script.up(node);
        }
        script
    }

    pub(super) fn unconnected(config: Config) -> Self {
        let nodes = (0..config.node_count).map(|_| TestNode::default()).collect();
        let now = Instant::from_nanos(1_000_000_000);
        let mut core = Engine::new(config);
        core.add_client(now, "");
        Self { core, nodes, entropy: Seeded::new(7), now, kinds: Vec::new(), ahead: 0 }
    }

    pub(super) fn step(&mut self, event: Event) {
        self.entropy.wall = wall(self.now).saturating_add_signed(self.ahead);
        self.core.step(self.now, &mut self.entropy, event);
    }

    pub(super) fn up(&mut self, node: usize) {
        self.step(Event::NodeStatusChanged { node, status: NodeStatus::Up(ServerIdentity::default()) });
    }

    pub(super) fn down(&mut self, node: usize) {
        let fault = NodeError::new(NodeErrorKind::Connect, "connection refused");
        self.step(Event::NodeStatusChanged { node, status: NodeStatus::Down(fault) });
    }

    pub(super) fn acquire(&mut self, call: AcquireParams) -> Slot {
        let slot = self.core.reserve(0);
        self.step(Event::Acquire { slot, params: call });
        slot
    }

    /// Takes the requests for a node, so that they are never sent.
    pub(super) fn take(&mut self, node: usize) -> Vec<Request> {
        let mut requests = Vec::new();
        self.core.take_requests(node, &mut requests);
        requests
    }

    /// Sends a node its requests, and gives the engine the answers.
    pub(super) fn deliver(&mut self, node: usize) {
        for request in self.take(node) {
            self.execute(node, &request);
        }
    }

    pub(super) fn execute(&mut self, node: usize, request: &Request) {
        let answer = self.nodes[node].run(self.now, request);
        self.step(Event::Reply { node, envelope: answer });
    }

    /// The node does what it was asked, but its answers get lost.
    pub(super) fn drop_replies(&mut self, node: usize) {
        for request in self.take(node) {
            self.nodes[node].run(self.now, &request);
        }
    }

    pub(super) fn fail(&mut self, node: usize, code: NodeErrorKind) {
        for request in self.take(node) {
            let reply = Reply::from_error(NodeError::new(code, "scripted"));
            self.step(Event::Reply { node, envelope: crate::ReplyEnvelope { request_id: request.request_id, reply } });
        }
    }

    /// Delivers all messages until none is left.
    pub(super) fn settle(&mut self) {
        while (0..self.nodes.len()).any(|node| self.core.has_requests(node)) {
            for node in 0..self.nodes.len() {
                self.deliver(node);
            }
        }
    }

    pub(super) fn advance(&mut self, span: Duration) {
        self.now = self.now + span;
        self.step(Event::Tick);
    }

    /// Takes all notices, as JavaScript would.
    pub(super) fn drain(&mut self) -> Vec<(Slot, ClientEventKind)> {
        let mut taken = Vec::new();
        while let Some(notice) = self.core.next_event(0) {
            let ClientEvent { slot, kind, .. } = notice;
            if kind != ClientEventKind::Granted || self.core.accept(self.now, &mut self.entropy, notice).is_some() {
                taken.push((slot, kind));
            }
        }
        self.kinds.extend(&taken);
        taken
    }

    /// Delivers messages and lets time pass until the slot has a notice. Returns the notice.
    pub(super) fn run(&mut self, slot: Slot, limit: Duration) -> ClientEventKind {
        let end = self.now + limit;
        loop {
            self.step(Event::Heartbeat { client: 0 });
            self.settle();
            if let Some((_, kind)) = self.drain().into_iter().find(|(of, _)| *of == slot) {
                return kind;
            }
            let next = self.core.next_timer().expect("the call has a timer");
            assert!(next <= end, "nothing happened to the call");
            self.now = self.now.max(next);
            self.step(Event::Tick);
        }
    }

    pub(super) fn grant(&mut self, call: AcquireParams) -> Slot {
        let slot = self.acquire(call);
        assert_eq!(self.run(slot, ms(10_000)), ClientEventKind::Granted);
        slot
    }

    pub(super) fn failure(&mut self, slot: Slot) -> FailureReport {
        self.core.take_failure(slot).expect("the call has failed")
    }

    pub(super) fn remaining(&self, slot: Slot) -> Duration {
        self.core.remaining(self.now, slot)
    }

    pub(super) fn holders(&self, key: &str) -> usize {
        self.nodes.iter().filter(|node| node.holder(self.now, key).is_some()).count()
    }

    pub(super) fn commands(&mut self, node: usize) -> Vec<Command> {
        self.take(node).iter().map(|request| request.command.clone()).collect()
    }
}

pub(super) const CONTENDED: ClientEventKind = ClientEventKind::Failed(AcquireFailure::Contended);
pub(super) const UNAVAILABLE: ClientEventKind = ClientEventKind::Failed(AcquireFailure::Unavailable);
