//! The deterministic environment behind `quorlock/testing`: memory nodes that fail on command, and a clock that the
//! test advances.
//!
//! The calling thread does all the work, without the I/O thread and without real timers. Random numbers are seeded, so
//! a test behaves the same in every run. The harness's mutex comes before those of the nodes and the engines in the
//! lock order.
//!
//! # Layout
//!
//! - This module has [`TestHarness`], which owns the nodes and the clock, and injects the faults.
//! - `client` drives the engine of one client.

mod client;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use quorlock_core::{ClientId, Config, Engine, Instant, NodeStatus, ServerIdentity};
use quorlock_redis::IgnorePoison;

use crate::backend::Backends;
use crate::clock::{Clock, ManualClock};
use crate::harness::client::HarnessClient;
use crate::memory::{MemoryNode, node_down_error};
use crate::platform::OsPlatform;
use crate::shared_engine::{EventLoop, SharedEngine};

/// A set of memory nodes and a manual clock, shared by the clients of one test.
///
/// The methods that advance the clock or inject a fault run all clients until they are idle, but do not wake the event
/// loop. The caller must drain the completions afterwards.
pub struct TestHarness {
    clock: ManualClock,
    nodes: Vec<MemoryNode>,
    state: Mutex<State>,
}

struct State {
    clients: Vec<HarnessClient>,
    /// The number of clients that have ever joined, which is the random seed of the next client.
    join_count: u64,
    /// Indexed by node.
    runs: Vec<ServerRun>,
}

/// The time since a node's last restart, which Redis identifies by its `run_id`.
#[derive(Clone, Copy)]
struct ServerRun {
    restarts: u32,
    started_at: Instant,
}

impl TestHarness {
    pub fn new(node_count: usize) -> Arc<Self> {
        let runs = vec![ServerRun { restarts: 0, started_at: Instant::ZERO }; node_count];
        let clock = ManualClock::new();
        Arc::new(Self {
            nodes: (0..node_count).map(|_| MemoryNode::anonymous(clock.unix_micros())).collect(),
            clock,
            state: Mutex::new(State { clients: Vec::new(), join_count: 0, runs }),
        })
    }

    pub fn node_count(&self) -> usize {
        self.nodes.len()
    }

    pub fn now(&self) -> Instant {
        self.clock.now()
    }

    /// Locks the state, and removes clients that have closed.
    fn state(&self) -> MutexGuard<'_, State> {
        let mut state = self.state.lock().ignore_poison();
        state.clients.retain(HarnessClient::is_open);
        state
    }

    /// Creates an engine with a single client, and reports each node's status to it.
    pub(super) fn add_client(&self, config: Config, event_loop: EventLoop) -> (Arc<SharedEngine>, ClientId) {
        let mut state = self.state();
        let platform = OsPlatform::seeded(state.join_count, self.clock.clone());
        state.join_count += 1;

        let backends = Backends::from_memory_nodes(&self.nodes);
        let engine = Arc::new(SharedEngine::with_clock(
            Clock::Manual(self.clock.clone()),
            platform,
            Engine::new(config),
            backends,
        ));

        let event_loop_id = event_loop.id;
        // The client starts with reports to drain, namely the initial states of the nodes.
        (event_loop.mark_ready)();
        let id = engine.add_client("", event_loop).expect("a new engine has room for a client");
        let client = HarnessClient::new(engine.clone(), id, event_loop_id, &self.nodes);

        for node in 0..self.nodes.len() {
            client.report_status(node, self.status(&state, node));
        }
        state.clients.push(client);
        (engine, id)
    }

    fn status(&self, state: &State, node: usize) -> NodeStatus {
        if self.nodes[node].is_down() {
            return NodeStatus::Down(node_down_error());
        }

        let ServerRun { restarts, started_at } = state.runs[node];
        // Until its first restart, a node reports an uptime that rules out a quarantine.
        let uptime = if restarts == 0 { Duration::MAX } else { self.now().saturating_duration_since(started_at) };
        let run_id = Some(format!("{node}.{restarts}").into());
        NodeStatus::Up(ServerIdentity { run_id, uptime: Some(uptime), ..ServerIdentity::default() })
    }

    /// Runs all clients until they are idle, without advancing the clock.
    pub(super) fn run_pending(&self) {
        client::run_pending(&mut self.state().clients);
    }

    /// Wakes the other event loops that have completions, and returns whether the given event loop has any.
    pub(super) fn claim_wakeup(&self, event_loop_id: u32) -> bool {
        let mut has_completions = false;
        for client in &self.state().clients {
            has_completions |= client.engine.claim_wakeup(Some(event_loop_id));
        }
        has_completions
    }

    pub(super) fn wake_event_loops(&self) {
        self.state().clients.iter().for_each(|client| client.engine.wake_event_loops());
    }

    /// Marks the clients that have completions as ready, without waking the event loop that they all share.
    fn mark_ready(state: &State) {
        state.clients.iter().for_each(|client| _ = client.engine.claim_wakeup(Some(client.event_loop_id)));
    }

    /// Advances the clock to the next timer, but not beyond `deadline`, and runs what is due then. Returns true if a
    /// timer was due, in which case the caller should step again.
    pub fn step(&self, deadline: Instant) -> bool {
        let mut state = self.state();
        client::run_pending(&mut state.clients);

        let next_timer = state.clients.iter().filter_map(|client| client.engine.next_timer()).min();
        let due = next_timer.filter(|next_timer| *next_timer <= deadline);
        self.clock.move_to(due.unwrap_or(deadline));

        state.clients.iter().for_each(HarnessClient::tick);
        client::run_pending(&mut state.clients);
        Self::mark_ready(&state);
        due.is_some()
    }

    /// Takes the first `count` nodes down, and brings all others up.
    pub fn set_nodes_down(&self, count: usize) {
        let mut state = self.state();
        for (node, memory) in self.nodes.iter().enumerate() {
            let is_down = node < count;
            if memory.is_down() != is_down {
                memory.set_down(is_down);
                self.broadcast_status(&state, node);
            }
        }

        client::run_pending(&mut state.clients);
        Self::mark_ready(&state);
    }

    /// Restarts a node, which loses its data and comes back up immediately. An unknown index is ignored.
    pub fn restart(&self, node: usize) {
        let mut state = self.state();
        let (Some(memory), Some(run)) = (self.nodes.get(node), state.runs.get_mut(node)) else {
            return;
        };

        *run = ServerRun { restarts: run.restarts + 1, started_at: self.now() };
        memory.clear();
        memory.set_down(true);
        self.broadcast_status(&state, node);

        memory.set_down(false);
        self.broadcast_status(&state, node);

        client::run_pending(&mut state.clients);
        Self::mark_ready(&state);
    }

    fn broadcast_status(&self, state: &State, node: usize) {
        state.clients.iter().for_each(|client| client.report_status(node, self.status(state, node)));
    }

    /// The keys that have a ticket on any node.
    pub fn keys_in_transit(&self) -> BTreeSet<Arc<str>> {
        self.nodes.iter().flat_map(|node| node.keys_in_transit(self.now())).collect()
    }

    /// Deletes a key on all nodes, and makes its holders notice at once. Returns true if a client held the key.
    pub fn delete_key(&self, key: &str) -> bool {
        let mut state = self.state();
        self.nodes.iter().for_each(|node| node.delete_key(key));

        let mut was_held = false;
        for client in &state.clients {
            was_held |= client.renew_leases_on_key(key);
        }

        client::run_pending(&mut state.clients);
        Self::mark_ready(&state);
        was_held
    }
}
