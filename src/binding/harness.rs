//! Exposes the test harness to `quorlock/testing`.

use std::sync::Arc;

use napi::Result;
use napi_derive::napi;
use quorlock_core::Instant;

use super::client::{NativeClient, check_node_count};
use super::detail::to_ms;
use super::settings::{ClientConfig, duration_from_ms};
use quorlock_client::TestHarness;

/// Memory nodes and a clock that a test controls. The harness does not wake the event loop, so JavaScript must take the
/// records after each method that changes something.
#[napi]
pub struct NativeTestHarness {
    harness: Arc<TestHarness>,
}

#[napi]
impl NativeTestHarness {
    #[napi(constructor)]
    pub fn new(nodes: u32) -> Result<Self> {
        check_node_count(nodes as usize)?;
        Ok(Self { harness: TestHarness::new(nodes as usize) })
    }

    /// Starts a client on the nodes and the clock of this harness.
    #[napi]
    pub fn client(&self, config: ClientConfig, mailbox: u32) -> Result<NativeClient> {
        NativeClient::start_in_harness(&self.harness, &config, mailbox)
    }

    /// The time on the harness's clock, in milliseconds since its creation.
    #[napi]
    pub fn now(&self) -> f64 {
        to_ms(self.harness.now().saturating_duration_since(Instant::ZERO))
    }

    /// Advances the clock to the next timer, but not beyond `until`. Returns true if a timer was due, in which case the
    /// caller should step again.
    #[napi]
    pub fn step(&self, until: f64) -> bool {
        self.harness.step(Instant::ZERO + duration_from_ms(until))
    }

    /// Takes the first `nodes` nodes down, and brings all others up.
    #[napi]
    pub fn fail(&self, nodes: u32) {
        self.harness.set_nodes_down(nodes as usize);
    }

    /// Restarts a node, which loses its data and comes back up immediately.
    #[napi]
    pub fn restart(&self, node: u32) {
        self.harness.restart(node as usize);
    }

    /// The keys that have a ticket on any node, including their prefixes.
    #[napi]
    pub fn keys_in_transit(&self) -> Vec<String> {
        self.harness.keys_in_transit().iter().map(ToString::to_string).collect()
    }

    /// Deletes a key on all nodes, and makes its holders notice at once. The key must include its prefix. Returns true
    /// if a client held the key.
    #[napi]
    pub fn forget(&self, key: String) -> bool {
        self.harness.delete_key(&key)
    }
}
