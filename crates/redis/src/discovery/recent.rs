//! Remembers what each server of a cluster has just said about the topology.
//!
//! With `sharded: true`, a process has 16 partitions that each reconnect on their own. One reply serves them all, so
//! they need not flood a cluster with connections while it is trying to recover.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use redis::Value;
use tokio::time::Instant;

use crate::options::{Options, TlsOptions};
use crate::poison::IgnorePoison;

/// As long as one partition waits between two attempts.
const MAX_AGE: Duration = Duration::from_millis(250);

struct Entry {
    received_at: Instant,
    /// The replies say where to send a password, so they only serve clients that would have verified the server alike.
    tls: Option<TlsOptions>,
    replies: Arc<[Value]>,
}

static ENTRIES: Mutex<BTreeMap<SocketAddr, Entry>> = Mutex::new(BTreeMap::new());

fn lock_entries() -> MutexGuard<'static, BTreeMap<SocketAddr, Entry>> {
    ENTRIES.lock().ignore_poison()
}

/// The server's recent replies. They are no older than an address from DNS may be, so a holder always asks for itself.
pub(super) fn find_topology(options: &Options, server: SocketAddr) -> Option<Arc<[Value]>> {
    let is_usable =
        |entry: &&Entry| entry.received_at.elapsed() < options.dns_max_age.min(MAX_AGE) && entry.tls == options.tls;
    lock_entries().get(&server).filter(is_usable).map(|entry| entry.replies.clone())
}

pub(super) fn store_topology(options: &Options, server: SocketAddr, replies: &[Value]) {
    let mut entries = lock_entries();
    entries.retain(|_, entry| entry.received_at.elapsed() < MAX_AGE);
    entries.insert(server, Entry { received_at: Instant::now(), tls: options.tls.clone(), replies: replies.into() });
}
