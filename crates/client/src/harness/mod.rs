//! The world of `quorlock/testing`: nodes in memory that fail on command, and a clock that the test moves. The calling
//! thread does all the work of the lab's clients, without the I/O thread and without timers. Random numbers are the
//! same in each run.
//!
//! Lock order: the lab, then an engine's `State`, then a node's store.

mod client;
#[cfg(test)]
mod tests;

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use quorlock_core::{ClientId, Config, Engine, Instant, NodeStatus, ServerIdentity};

use crate::backend::Backends;
use crate::clock::{Clock, ManualClock};
use crate::harness::client::HarnessClient;
use crate::memory::{MemoryNode, node_down_error};
use crate::platform::OsPlatform;
use crate::shared_engine::{EventLoop, SharedEngine};

pub struct TestHarness {
    clock: ManualClock,
    nodes: Vec<MemoryNode>,
    state: Mutex<State>,
}

struct State {
    clients: Vec<HarnessClient>,
    /// How many clients have joined so far. It seeds the random numbers of the next one.
    joined: u64,
    /// Indexed by node.
    runs: Vec<ServerRun>,
}

/// A node's current run. Each restart begins a new one.
#[derive(Clone, Copy)]
struct ServerRun {
    number: u32,
    since: Instant,
}

impl TestHarness {
    pub fn new(nodes: usize) -> Arc<Self> {
        let runs = vec![ServerRun { number: 0, since: Instant::ZERO }; nodes];
        let clock = ManualClock::new();
        Arc::new(Self {
            nodes: (0..nodes).map(|_| MemoryNode::anonymous(clock.wall())).collect(),
            clock,
            state: Mutex::new(State { clients: Vec::new(), joined: 0, runs }),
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
        let mut state = self.state.lock().unwrap_or_else(PoisonError::into_inner);
        state.clients.retain(HarnessClient::is_open);
        state
    }

    /// Adds a client, and tells it the status of each node.
    pub(super) fn join(&self, config: Config, event_loop: EventLoop) -> (Arc<SharedEngine>, ClientId) {
        let mut state = self.state();
        let system = OsPlatform::seeded(state.joined, self.clock.clone());
        state.joined += 1;
        let nodes = Backends::memory(&self.nodes);
        let engine =
            Arc::new(SharedEngine::with_clock(Clock::Manual(self.clock.clone()), system, Engine::new(config), nodes));
        let number = event_loop.number;
        // The client will have the first states of the nodes to collect.
        (event_loop.mark_ready)();
        let id = engine.join("", event_loop).expect("a new engine has room for a client");
        let client = HarnessClient::new(engine.clone(), id, number, &self.nodes);
        for node in 0..self.nodes.len() {
            client.tell(node, self.status(&state, node));
        }
        state.clients.push(client);
        (engine, id)
    }

    fn status(&self, state: &State, node: usize) -> NodeStatus {
        if self.nodes[node].is_down() {
            return NodeStatus::Down(node_down_error());
        }
        let ServerRun { number, since } = state.runs[node];
        // Before its first restart a node counts as always up, so that it needs no quarantine.
        let uptime = if number == 0 { Duration::MAX } else { self.now().saturating_duration_since(since) };
        let run = Some(format!("{node}.{number}").into());
        NodeStatus::Up(ServerIdentity { run_id: run, uptime: Some(uptime), ..ServerIdentity::default() })
    }

    /// Does everything that is due at the present time.
    pub(super) fn run_pending(&self) {
        client::run_pending(&mut self.state().clients);
    }

    /// Returns true if the event loop `number` has news, which it must collect itself.
    pub(super) fn claim_wakeup(&self, number: u32) -> bool {
        let mut own = false;
        for client in &self.state().clients {
            own |= client.engine.claim_wakeup(Some(number));
        }
        own
    }

    pub(super) fn wake_clients(&self) {
        self.state().clients.iter().for_each(|client| client.engine.wake_clients());
    }

    /// Marks the clients with news as ready. The caller must then collect their completions, on the event loop that they all share.
    fn mark_ready(state: &State) {
        state.clients.iter().for_each(|client| _ = client.engine.claim_wakeup(Some(client.event_loop)));
    }

    /// Moves the clock to the next timer, at most to `until`, and does what is due then. Returns true if a timer was
    /// due: more may follow.
    pub fn step(&self, until: Instant) -> bool {
        let mut state = self.state();
        client::run_pending(&mut state.clients);
        let next = state.clients.iter().filter_map(|client| client.engine.next_timer()).min();
        let due = next.filter(|next| *next <= until);
        self.clock.move_to(due.unwrap_or(until));
        state.clients.iter().for_each(HarnessClient::tick);
        client::run_pending(&mut state.clients);
        Self::mark_ready(&state);
        due.is_some()
    }

    /// Sets the first `nodes` nodes down, and all others up.
    pub fn set_nodes_down(&self, nodes: usize) {
        let mut state = self.state();
        for (node, memory) in self.nodes.iter().enumerate() {
            if memory.is_down() != (node < nodes) {
                memory.set_down(node < nodes);
                self.tell_all(&state, node);
            }
        }
        client::run_pending(&mut state.clients);
        Self::mark_ready(&state);
    }

    /// Restarts a node: it loses its data, and is up again.
    pub fn restart(&self, node: usize) {
        let mut state = self.state();
        let (Some(memory), Some(run)) = (self.nodes.get(node), state.runs.get_mut(node)) else {
            return;
        };
        *run = ServerRun { number: run.number + 1, since: self.now() };
        memory.clear();
        memory.set_down(true);
        self.tell_all(&state, node);
        memory.set_down(false);
        self.tell_all(&state, node);
        client::run_pending(&mut state.clients);
        Self::mark_ready(&state);
    }

    fn tell_all(&self, state: &State, node: usize) {
        state.clients.iter().for_each(|client| client.tell(node, self.status(state, node)));
    }

    /// Deletes the key on all nodes, and has its holder ask them for it. Returns true if a client held it.
    pub fn delete_key(&self, key: &str) -> bool {
        let mut state = self.state();
        self.nodes.iter().for_each(|node| node.forget(key));
        let mut held = false;
        for client in &state.clients {
            held |= client.recheck(key);
        }
        client::run_pending(&mut state.clients);
        Self::mark_ready(&state);
        held
    }
}
