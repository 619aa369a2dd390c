//! A fixture for tests in which several processes compete.

use std::time::Duration;

use super::fixture::{Fixture, SeededPlatform, long_wait, ms};
use super::node::TestNode;
use crate::{AcquireParams, ChannelId, ClientEventKind, EngineInput, Notification, Request, SlotIndex};

/// Several engines that share three nodes. Requests, replies and notifications take no time.
pub(super) struct Processes {
    pub(super) fixtures: Vec<Fixture>,
    pub(super) nodes: Vec<TestNode>,
    /// The processes that are suspended or dead. They send nothing, receive nothing and fire no timers.
    pub(super) frozen: Vec<usize>,
    /// The processes whose event loop is blocked. Their engines run, but nothing reads the client events.
    pub(super) blocked: Vec<usize>,
    /// How many acquire requests node 0 has received from all processes. Tests reset this counter.
    pub(super) acquire_count: usize,
    /// The requests that all nodes have received. Tests clear this list.
    pub(super) requests: Vec<Request>,
}

impl Processes {
    pub(super) fn new(count: u64) -> Self {
        Self::with_pubsub(count, true)
    }

    /// Process `n` gets the notification channel `n + 1`, unless the nodes have no pub/sub.
    pub(super) fn with_pubsub(count: u64, has_pubsub: bool) -> Self {
        let nodes: Vec<TestNode> = (0..3).map(|_| TestNode::default()).collect();
        let mut processes = Self {
            fixtures: Vec::new(),
            nodes,
            frozen: Vec::new(),
            blocked: Vec::new(),
            acquire_count: 0,
            requests: Vec::new(),
        };

        for channel_id in 1..=count {
            let mut fixture = Fixture::new(3);
            fixture.platform = SeededPlatform::new(channel_id);
            for (node, server) in processes.nodes.iter_mut().enumerate() {
                if has_pubsub {
                    server.subscribe(ChannelId::new(channel_id));
                }
                fixture
                    .step(EngineInput::Subscribed { node, channel: has_pubsub.then_some(ChannelId::new(channel_id)) });
            }
            processes.fixtures.push(fixture);
        }
        processes
    }

    /// Runs `act` on one process, and lends the shared nodes to its fixture meanwhile.
    pub(super) fn on<T>(&mut self, process: usize, act: impl FnOnce(&mut Fixture) -> T) -> T {
        let fixture = &mut self.fixtures[process];
        core::mem::swap(&mut fixture.nodes, &mut self.nodes);
        let result = act(fixture);
        core::mem::swap(&mut fixture.nodes, &mut self.nodes);
        result
    }

    pub(super) fn acquire(&mut self, process: usize, params: AcquireParams) -> SlotIndex {
        let slot = self.on(process, |fixture| fixture.acquire(params));
        self.settle();
        slot
    }

    pub(super) fn release(&mut self, (process, slot): (usize, SlotIndex)) {
        self.on(process, |fixture| fixture.step(EngineInput::Release { slot }));
        self.settle();
    }

    /// Delivers requests, replies and notifications until none is left.
    pub(super) fn settle(&mut self) {
        for _ in 0..10_000 {
            let mut is_quiet = true;
            for process in (0..self.fixtures.len()).filter(|process| !self.frozen.contains(process)).collect::<Vec<_>>()
            {
                for node in 0..3 {
                    let requests = self.fixtures[process].take_requests(node);
                    is_quiet &= requests.is_empty();
                    let is_acquire = |request: &&Request| request.command.is_acquire();
                    self.acquire_count += if node == 0 { requests.iter().filter(is_acquire).count() } else { 0 };
                    self.on(process, |fixture| requests.iter().for_each(|request| fixture.execute(node, request)));
                    self.requests.extend(requests);
                }
            }

            for node in 0..3 {
                for (waiter, key) in self.nodes[node].take_notifications() {
                    let process = waiter.channel().bits() as usize - 1;
                    if !self.frozen.contains(&process) {
                        is_quiet = false;
                        self.on(process, |fixture| {
                            fixture.step(EngineInput::Notified { node, notification: Notification { waiter, key } })
                        });
                    }
                }
            }

            if is_quiet {
                return;
            }
        }
        panic!("the processes never stop sending requests");
    }

    /// Lets time pass for all processes, in steps of one millisecond.
    pub(super) fn advance(&mut self, span: Duration) {
        let end = self.fixtures[0].now + span;
        while self.fixtures[0].now < end {
            for process in 0..self.fixtures.len() {
                let is_frozen = self.frozen.contains(&process);
                let fixture = &mut self.fixtures[process];
                fixture.now = fixture.now + ms(1);
                if !is_frozen {
                    self.on(process, |fixture| fixture.step(EngineInput::Tick));
                }
            }
            self.settle();
        }
    }

    /// Reads the events of every responsive process, and returns the process and slot of each new grant.
    pub(super) fn take_grants(&mut self) -> Vec<(usize, SlotIndex)> {
        let mut granted = Vec::new();
        for process in 0..self.fixtures.len() {
            if !self.frozen.contains(&process) && !self.blocked.contains(&process) {
                self.on(process, |fixture| fixture.step(EngineInput::Heartbeat { client: 0 }));
                let events = self.on(process, Fixture::drain_events);
                let is_grant = |(_, kind): &(SlotIndex, ClientEventKind)| *kind == ClientEventKind::Granted;
                granted.extend(events.into_iter().filter(is_grant).map(|(slot, _)| (process, slot)));
            }
        }
        self.settle();
        granted
    }

    pub(super) fn take_only_grant(&mut self) -> (usize, SlotIndex) {
        let granted = self.take_grants();
        assert_eq!(granted.len(), 1, "{granted:?}");
        granted[0]
    }

    /// Process 0 holds the key, and all other processes wait for it in the order of their indices. Also returns the
    /// holder.
    pub(super) fn with_waiters(count: u64, has_pubsub: bool) -> (Self, (usize, SlotIndex)) {
        let mut processes = Self::with_pubsub(count, has_pubsub);
        processes.acquire(0, long_wait("k"));
        let holder = processes.take_only_grant();

        for process in 1..count as usize {
            processes.advance(ms(1));
            processes.acquire(process, long_wait("k"));
        }
        processes.advance(ms(1));
        assert_eq!(processes.take_grants(), []);
        (processes, holder)
    }
}
