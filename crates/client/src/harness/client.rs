//! One client in a lab, with the work that the I/O thread does for other clients.

use std::sync::Arc;

use quorlock_core::{ClientId, Event, NodeStatus};

use crate::memory::{MemoryNode, MemorySubscription};
use crate::shared_engine::{SharedEngine, ThreadKind};

pub(super) struct HarnessClient {
    pub(super) engine: Arc<SharedEngine>,
    client: ClientId,
    /// The number of its event loop.
    pub(super) event_loop: u32,
    listeners: Vec<MemorySubscription>,
}

/// Runs all clients until none has anything left to do. A release of one client can give the lock to another.
pub(super) fn run_pending(clients: &mut [HarnessClient]) {
    let mut moved = true;
    while moved {
        moved = false;
        for client in clients.iter_mut() {
            moved |= client.exchange();
        }
    }
}

impl HarnessClient {
    pub(super) fn new(engine: Arc<SharedEngine>, client: ClientId, event_loop: u32, nodes: &[MemoryNode]) -> Self {
        Self { engine, client, event_loop, listeners: nodes.iter().map(MemoryNode::listen).collect() }
    }

    pub(super) fn is_open(&self) -> bool {
        !self.engine.is_closed()
    }

    /// Reports a node's status to the client. When the node is back, it calls the client again.
    pub(super) fn tell(&self, node: usize, status: NodeStatus) {
        let up = matches!(status, NodeStatus::Up(_));
        self.engine.step(Event::NodeStatusChanged { node, status });
        if up {
            self.engine.step(Event::Subscribed { node, channel: Some(self.listeners[node].name) });
        }
    }

    /// Handles due timers. The test moves the clock on the JavaScript thread, so that thread counts as responsive.
    pub(super) fn tick(&self) {
        self.engine.step(Event::Heartbeat { client: self.client });
        self.engine.step(Event::Tick);
    }

    /// If this client holds the key, asks the nodes whether they still have it. Returns false if it does not.
    pub(super) fn recheck(&self, key: &str) -> bool {
        self.engine.recheck(key)
    }

    /// Returns true if there was anything to do.
    fn exchange(&mut self) -> bool {
        let engine = &self.engine;
        let mut moved = engine.has_requests();
        engine.flush(ThreadKind::IoThread);
        for (node, listener) in self.listeners.iter_mut().enumerate() {
            for called in listener.drain() {
                engine.step(Event::Notified { node, notification: called });
                moved = true;
            }
        }
        moved
    }
}
