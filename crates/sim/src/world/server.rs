//! A simulated server: its data and clock, how often it has restarted, and what it may restore then.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use quorlock_core::{LockId, MemoryServer, ServerIdentity, StoredKey, StoredValue};

use crate::clock::{Clock, SECOND, Time};
use crate::event::SimEvent;
use crate::plan::DataLoss;

/// How long servers have been running when a history begins, in milliseconds.
const AGE_MS: u64 = 86_400_000;

pub(crate) struct SimServer {
    pub(crate) server: MemoryServer,
    pub(crate) clock: Clock,
    /// When the server started, by its own wall clock, in milliseconds.
    started: u64,
    /// How often the server has restarted or was promoted. All connections end then, and older requests are dropped.
    pub(crate) run: u32,
    starts: u32,
    promotions: u32,
    pub(crate) is_up: bool,
    pub(crate) is_stopped: bool,
    /// How much later than usual its replies leave.
    pub(crate) lag: Time,
    pub(crate) stash: Vec<SimEvent>,
    pub(crate) sets: u32,
    pub(crate) asks: u32,
    pub(crate) requests: u64,
    /// When the server last granted each key.
    pub(crate) granted: BTreeMap<Arc<str>, Time>,
    /// How many connections it has accepted.
    connections: u64,
    /// How many faults leave it without memory.
    full: u32,
    /// Earlier data and their times. They are kept only if a restart may go back to them.
    past: Option<Vec<(Time, MemoryServer)>>,
}

impl SimServer {
    pub(crate) fn new(clock: &Clock, remembers: bool, closed_until: Time) -> Self {
        let mut server = MemoryServer::default();
        server.version_barrier_until_us = clock.wall(closed_until);
        Self {
            server,
            started: clock.wall(0) / 1000 - AGE_MS,
            clock: clock.clone(),
            run: 0,
            starts: 0,
            promotions: 0,
            is_up: true,
            is_stopped: false,
            lag: 0,
            stash: Vec::new(),
            sets: 0,
            asks: 0,
            requests: 0,
            granted: BTreeMap::new(),
            connections: 0,
            full: 0,
            past: remembers.then(Vec::new),
        }
    }

    pub(crate) fn wall(&self, now: Time) -> u64 {
        self.clock.wall(now)
    }

    pub(crate) fn expire(&mut self, now: Time) {
        let wall = self.wall(now);
        self.server.expire(wall);
    }

    /// What the server says about itself on a new connection. Like redis-server, it tells its age in whole seconds.
    pub(crate) fn greet(&mut self, now: Time, number: usize) -> ServerIdentity {
        let age = (self.wall(now) / 1_000_000).saturating_sub(self.started / 1000);
        let promotion = (self.promotions > 0).then(|| self.promotions.to_string().into());
        let run = Some(format!("{:04x}{:04x}", number + 1, self.starts).into());
        self.connections += 1;
        let connection = Some((number as u64) << 32 | self.connections);
        ServerIdentity {
            run_id: run,
            uptime: Some(Duration::from_secs(age)),
            promoted_replid: promotion,
            connection_id: connection,
            is_in_cluster: false,
        }
    }

    pub(crate) fn remember(&mut self, now: Time) {
        if let Some(past) = &mut self.past {
            past.push((now, self.server.clone()));
        }
    }

    /// Starts the killed server.
    pub(crate) fn start(&mut self, now: Time, data_loss: DataLoss) {
        let empty = MemoryServer::default;
        let since = match data_loss {
            DataLoss::Nothing => None,
            DataLoss::Everything | DataLoss::AsReplica => Some(0),
            DataLoss::Since(duration) => Some(now.saturating_sub(duration)),
        };
        if let Some(since) = since {
            let past = self.past.as_mut().and_then(|past| {
                past.retain(|(at, _)| *at < since);
                past.pop()
            });
            self.server = past.map_or_else(empty, |(_, server)| server);
        }
        // The restored data may come from a time without memory. Only the present faults count.
        self.fill(0);
        self.run += 1;
        if matches!(data_loss, DataLoss::AsReplica) {
            self.promotions += 1;
        } else {
            self.starts += 1;
            self.started = self.wall(now) / 1000;
        }
        self.is_up = true;
    }

    /// Adds or removes faults that leave the server without memory.
    pub(crate) fn fill(&mut self, by: i32) {
        self.full = self.full.saturating_add_signed(by);
        self.server.is_oom = self.full > 0;
    }

    /// Deletes what other programs have written.
    pub(crate) fn evict_squatters(&mut self) {
        let is_other = |(key, entry): (&Arc<str>, &StoredKey)| {
            (!matches!(entry.value, StoredValue::Id(_) | StoredValue::Shared(_))).then(|| key.clone())
        };
        let others: Vec<_> = self.server.locks().iter().filter_map(is_other).collect();
        others.iter().for_each(|key| self.server.delete(key));
    }

    /// Whether the server keeps the key for this id until the given true time.
    pub(crate) fn keeps(&self, key: &str, id: LockId, until: Time) -> bool {
        // The key exists until the end of its last millisecond.
        let end = self.server.held_until(key, id).map(|expiry| self.clock.time_of_wall_ms(expiry.saturating_add(1)));
        end.is_some_and(|end| end >= until)
    }
}

/// The longest wait between two attempts to connect.
pub(crate) const RECONNECT_MAX: Time = SECOND / 4;
