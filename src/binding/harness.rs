//! For `quorlock/testing`: nodes and a clock that JavaScript controls. After each call that changes something,
//! JavaScript must take the records, since nothing wakes it.

use std::sync::Arc;

use napi::Result;
use napi_derive::napi;
use quorlock_core::Instant;

use super::client::{NativeClient, check_count};
use super::detail::ms;
use super::settings::{ClientConfig, duration_from_ms};
use quorlock_client as client;

#[napi]
pub struct NativeTestHarness {
    lab: Arc<client::TestHarness>,
}

#[napi]
impl NativeTestHarness {
    #[napi(constructor)]
    pub fn new(nodes: u32) -> Result<Self> {
        check_count(nodes as usize)?;
        Ok(Self { lab: client::TestHarness::new(nodes as usize) })
    }

    /// Starts a client on the nodes and the clock of this lab.
    #[napi]
    pub fn client(&self, config: ClientConfig, mailbox: u32) -> Result<NativeClient> {
        NativeClient::start_in(&self.lab, &config, mailbox)
    }

    /// Milliseconds since the lab was made, by its own clock.
    #[napi]
    pub fn now(&self) -> f64 {
        ms(self.lab.now().saturating_duration_since(Instant::ZERO))
    }

    /// Moves the clock to the next timer, at most to `until`. Returns true if a timer was due: more may follow.
    #[napi]
    pub fn step(&self, until: f64) -> bool {
        self.lab.step(Instant::ZERO + duration_from_ms(until))
    }

    /// Sets the first `nodes` nodes down, and all others up.
    #[napi]
    pub fn fail(&self, nodes: u32) {
        self.lab.set_nodes_down(nodes as usize);
    }

    /// Restarts a node: it loses its data, and is up again.
    #[napi]
    pub fn restart(&self, node: u32) {
        self.lab.restart(node as usize);
    }

    /// Deletes a key, given with its prefix, on all nodes. Its holder notices at once. Returns true if a client held
    /// the key.
    #[napi]
    pub fn forget(&self, key: String) -> bool {
        self.lab.delete_key(&key)
    }
}
