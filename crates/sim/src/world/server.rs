//! A simulated Redis server: its data, its clock, its identity, and what survives when it restarts.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use quorlock_core::{
    LockId, MemoryServer, NodeError, NodeErrorKind, Reply, Request, RequestKind, ServerIdentity, StoredKey, StoredValue,
};

use crate::clock::{Clock, Time};
use crate::event::SimEvent;
use crate::plan::{DataLoss, Permission};

/// The uptime of each server when a history begins: one day, so that no server looks as if it had just restarted.
const INITIAL_UPTIME_MS: u64 = 86_400_000;

/// A [`MemoryServer`], which implements the commands, together with the ways in which a real server can fail.
///
/// A server is running, frozen or killed. A frozen server keeps its connections open, and buffers their requests until
/// it resumes. A killed server has lost its connections, and later starts again with all, some or none of its data.
pub(crate) struct SimServer {
    pub(crate) store: MemoryServer,
    pub(crate) clock: Clock,
    /// A copy of the data after each request, or `None` if no restart in the plan rolls this server's data back.
    snapshots: Option<Vec<(Time, MemoryServer)>>,

    /// The sum of restarts and promotions. The server drops requests that were sent to an earlier run.
    pub(crate) run: u32,
    restart_count: u32,
    promotion_count: u32,
    connection_count: u64,
    /// When the server last started, by its own wall clock.
    started_at_ms: u64,
    has_started_empty: bool,

    pub(crate) is_up: bool,
    pub(crate) is_frozen: bool,
    /// The requests that have arrived while the server is frozen.
    pub(crate) buffered_requests: Vec<SimEvent>,
    /// The extra delay of each reply.
    pub(crate) lag: Time,
    /// How long each request takes, and when the server will have handled those that it has received.
    pub(crate) service_time: Time,
    busy_until: Time,
    /// The permission that the server's ACL lacks at present.
    pub(crate) denied: Option<Permission>,
    /// How many out-of-memory faults are active, since they may overlap.
    oom_fault_count: u32,

    /// For [`Trigger::KeySet`](crate::plan::Trigger::KeySet): how many acquire requests the server has granted.
    pub(crate) grant_count: u32,
    /// For [`Trigger::ReleaseRequested`](crate::plan::Trigger::ReleaseRequested): how many releases it has executed.
    pub(crate) release_count: u32,
    /// When the server last granted each key.
    pub(crate) granted_at: BTreeMap<Arc<str>, Time>,
}

impl SimServer {
    pub(crate) fn new(clock: &Clock, takes_snapshots: bool, version_barrier_until: Time) -> Self {
        let mut store = MemoryServer::default();
        store.version_barrier_until_us = clock.wall(version_barrier_until);

        Self {
            store,
            clock: clock.clone(),
            snapshots: takes_snapshots.then(Vec::new),
            run: 0,
            restart_count: 0,
            promotion_count: 0,
            connection_count: 0,
            started_at_ms: clock.wall(0) / 1000 - INITIAL_UPTIME_MS,
            has_started_empty: true,
            is_up: true,
            is_frozen: false,
            buffered_requests: Vec::new(),
            lag: 0,
            service_time: 0,
            busy_until: 0,
            denied: None,
            oom_fault_count: 0,
            grant_count: 0,
            release_count: 0,
            granted_at: BTreeMap::new(),
        }
    }

    /// Whether the server is able to grant a lock.
    pub(crate) fn can_grant(&self) -> bool {
        self.is_up && !self.is_frozen && self.oom_fault_count == 0
    }

    /// Reads the server's wall clock, in microseconds since the Unix epoch.
    pub(crate) fn wall(&self, now: Time) -> u64 {
        self.clock.wall(now)
    }

    /// Returns what the handshake of a new connection reveals about the server with this index.
    pub(crate) fn accept_connection(&mut self, now: Time, index: usize) -> ServerIdentity {
        self.connection_count += 1;
        let connection_id = Some((index as u64) << 32 | self.connection_count);
        if self.denied == Some(Permission::Info) {
            return ServerIdentity { connection_id, ..ServerIdentity::default() };
        }

        // Redis subtracts two timestamps in whole seconds, so its uptime can be wrong by almost a second.
        let uptime_s = (self.wall(now) / 1_000_000).saturating_sub(self.started_at_ms / 1000);

        ServerIdentity {
            run_id: Some(format!("{:04x}{:04x}", index + 1, self.restart_count).into()),
            uptime: Some(Duration::from_secs(uptime_s)),
            promoted_replid: (self.promotion_count > 0).then(|| self.promotion_count.to_string().into()),
            connection_id,
            is_in_cluster: false,
            has_started_empty: self.has_started_empty,
            has_implausible_uptime: false,
        }
    }

    pub(crate) fn execute(&mut self, now: Time, request: &Request) -> Reply {
        if self.denied == Some(Permission::Queues) && matches!(request.request_id.kind, RequestKind::Enqueue { .. }) {
            return Reply::from_error(NodeError::new(NodeErrorKind::NoPerm, "this user cannot run 'zadd'"));
        }

        let reply = self.store.execute(self.wall(now), request);

        if let Some(snapshots) = &mut self.snapshots {
            snapshots.push((now, self.store.clone()));
        }
        reply
    }

    /// Returns when the server replies to a request that has just arrived.
    pub(crate) fn schedule_reply(&mut self, now: Time) -> Time {
        self.busy_until = self.busy_until.max(now) + self.service_time;
        self.busy_until + self.lag
    }

    /// Removes the keys that have expired.
    pub(crate) fn expire(&mut self, now: Time) {
        self.store.expire(self.wall(now));
    }

    /// Whether this lock holds the key here, and the key will not expire before the true time `until`.
    pub(crate) fn holds_until(&self, key: &str, id: LockId, until: Time) -> bool {
        let Some(expiry_ms) = self.store.held_until(key, id) else { return false };

        // A key exists until the end of its last millisecond.
        self.clock.time_of_wall_ms(expiry_ms.saturating_add(1)) >= until
    }

    /// Deletes the keys that other programs have written.
    pub(crate) fn delete_foreign_keys(&mut self) {
        let is_foreign = |entry: &StoredKey| !matches!(entry.value, StoredValue::Id(_) | StoredValue::Shared(_));
        let foreign_keys: Vec<Arc<str>> =
            self.store.locks().iter().filter(|(_, entry)| is_foreign(entry)).map(|(key, _)| key.clone()).collect();

        for key in foreign_keys {
            self.store.delete(&key);
        }
    }

    /// Freezes the server, unless it is down.
    pub(crate) fn freeze(&mut self) {
        self.is_frozen = self.is_up;
    }

    pub(crate) fn kill(&mut self) {
        self.is_up = false;
        self.is_frozen = false;
        self.buffered_requests.clear();
    }

    /// Starts the server after it was killed.
    pub(crate) fn start(&mut self, now: Time, data_loss: DataLoss) {
        match data_loss {
            DataLoss::Nothing => {}
            DataLoss::Everything | DataLoss::AsReplica | DataLoss::Replaced => self.discard_writes_since(0),
            DataLoss::Since(duration) => self.discard_writes_since(now.saturating_sub(duration)),
        }

        // A snapshot includes the out-of-memory flag of its time, but only the present faults count.
        self.set_oom_fault_count(self.oom_fault_count);

        self.has_started_empty = matches!(data_loss, DataLoss::Everything);
        self.run += 1;
        match data_loss {
            DataLoss::AsReplica => self.promotion_count += 1,
            DataLoss::Replaced => self.restart_count += 1,
            DataLoss::Everything | DataLoss::Since(_) | DataLoss::Nothing => {
                self.restart_count += 1;
                self.started_at_ms = self.wall(now) / 1000;
            }
        }
        self.is_up = true;
    }

    /// Restores the last snapshot from before `since`. Without such a snapshot, the server is left empty.
    fn discard_writes_since(&mut self, since: Time) {
        let snapshot = self.snapshots.as_mut().and_then(|snapshots| {
            snapshots.retain(|(taken_at, _)| *taken_at < since);
            snapshots.pop()
        });
        self.store = snapshot.map_or_else(MemoryServer::default, |(_, store)| store);
    }

    pub(crate) fn start_oom_fault(&mut self) {
        self.set_oom_fault_count(self.oom_fault_count + 1);
    }

    pub(crate) fn end_oom_fault(&mut self) {
        self.set_oom_fault_count(self.oom_fault_count.saturating_sub(1));
    }

    pub(crate) fn end_all_oom_faults(&mut self) {
        self.set_oom_fault_count(0);
    }

    fn set_oom_fault_count(&mut self, count: u32) {
        self.oom_fault_count = count;
        self.store.is_oom = count > 0;
    }
}
