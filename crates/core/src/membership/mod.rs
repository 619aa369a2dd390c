//! Detects other processes that lock the same keys with a different set of nodes.
//!
//! Redlock is safe because any two quorums intersect. That no longer holds if processes disagree about the nodes, for
//! example during a rolling change of the configuration. Raft solves this with joint consensus, but Redis nodes do not
//! talk to each other. So each process publishes its [`Membership`] on the nodes and compares it with the others. While
//! their quorums may not intersect there is a *conflict*, and a lock needs more than a quorum.
//!
//! Each node stores the [`MembershipRecord`]s of one key prefix under one key. A process writes its record to every
//! node before its first lock, then every 20 s, and whenever it reaches or trusts a further server. Each write is
//! followed by a read of all records, so if two processes start together, at least one of them sees the other. An idle
//! process writes only every ten minutes, because some providers bill for each command, and then syncs before its next
//! lock as it did before its first.
//!
//! Servers are compared by their `run_id` and not by their address, because one host name can resolve to two servers,
//! and one server can have two names. In this module, a `run` is the first eight hex digits of a `run_id`. The records
//! also show whether a young server is new, which [`probation`] relies on.

mod comparison;
pub(crate) mod probation;
pub(crate) mod record;

use alloc::collections::{BTreeMap, BTreeSet, VecDeque};
use alloc::sync::Arc;
use core::cmp::Reverse;
use core::time::Duration;

use crate::config::{Config, RestartGuard};
use crate::key_layout::MEMBERSHIP_SUFFIX;
use crate::keys::Keys;
use crate::membership::comparison::{Compatibility, OwnServers, Report, compare, find_foreign_servers};
use crate::membership::record::{Membership, MembershipRecord};
use crate::nodes::mask::NodeMask;
use crate::nodes::table::Voter;
use crate::prelude::*;
use crate::time::{Instant, earliest, is_due};

/// How often an active process writes its record and reads the others.
const ACTIVE_SYNC_INTERVAL: Duration = Duration::from_secs(20);
/// After this long without a sync, a process reads the records before its next lock.
const MISSED_SYNC_AFTER: Duration = Duration::from_secs(25);
/// Replaces [`ACTIVE_SYNC_INTERVAL`] while no call of this process wants or holds a lock.
const IDLE_SYNC_INTERVAL: Duration = Duration::from_secs(600);
/// A record can cause a conflict for this long after its last report, because its process may be idle and want a lock
/// at any time.
const RECORD_MAX_AGE_S: u64 = IDLE_SYNC_INTERVAL.as_secs() + ACTIVE_RECORD_MAX_AGE_S;
/// A process that holds locks refreshes its record at least this often.
const ACTIVE_RECORD_MAX_AGE_S: u64 = 60;
/// A change of the nodes should have reached all processes by this time, so clients are warned of a longer conflict.
const CONFLICT_WARNING_DELAY: Duration = Duration::from_secs(1800);
/// Only this many of the most recent records under a key are used, in case another program has flooded the key.
const MAX_RECORDS_PER_KEY: usize = 100;
/// The largest combined error of two uptimes, which servers report in whole seconds.
const UPTIME_SLACK_S: u64 = 3;

/// The records that were last read from one node, all during the same run of its server.
#[derive(Clone, Debug, Hash)]
struct RecordSnapshot {
    run: u32,
    /// The server's uptime at `read_at`.
    uptime: Duration,
    /// When the latest reply with records arrived.
    read_at: Instant,
    /// When the latest successful request for all keys was sent. The snapshot is at least that fresh.
    requested_at: Option<Instant>,
    /// The records under each key.
    records: BTreeMap<Arc<str>, Vec<MembershipRecord>>,
    /// Each distinct record, with the number of its occurrences in `records`. With a key prefix for each tenant, most
    /// keys hold the same records, so searches use this index.
    distinct_records: BTreeMap<MembershipRecord, usize>,
}

impl RecordSnapshot {
    fn new(run: u32, uptime: Duration, read_at: Instant) -> Self {
        Self { run, uptime, read_at, requested_at: None, records: BTreeMap::new(), distinct_records: BTreeMap::new() }
    }

    /// Extrapolates the server's uptime.
    fn uptime_at(&self, now: Instant) -> Duration {
        self.uptime.saturating_add(now.saturating_duration_since(self.read_at))
    }

    /// The memberships whose processes may want a lock at any time.
    fn current_reports(&self, now: Instant) -> impl Iterator<Item = Report<'_>> + Clone {
        let uptime_s = self.uptime_at(now).as_secs();
        let reports = self.distinct_records.keys().map(move |record| Report {
            membership: &record.membership,
            age_s: uptime_s.saturating_sub(record.last_seen_s.into()),
        });
        reports.filter(|report| report.age_s <= RECORD_MAX_AGE_S)
    }

    /// Replaces the records under `key`, ignoring those from other runs of the server.
    fn insert(&mut self, key: Arc<str>, mut records: Vec<MembershipRecord>) {
        records.retain(|record| record.run_id_prefix == self.run);
        records.sort_by_key(|record| Reverse(record.last_seen_s));
        records.truncate(MAX_RECORDS_PER_KEY);

        self.remove(&key);
        for record in &records {
            *self.distinct_records.entry(*record).or_default() += 1;
        }
        self.records.insert(key, records);
    }

    fn remove(&mut self, key: &str) {
        for record in self.records.remove(key).into_iter().flatten() {
            match self.distinct_records.get_mut(&record) {
                Some(count) if *count > 1 => *count -= 1,
                count => {
                    debug_assert!(count.is_some(), "every stored record must be counted");
                    self.distinct_records.remove(&record);
                }
            }
        }
    }
}

/// What remains to be written to one node, and which requests are in flight to it.
#[derive(Clone, Debug, Default, Hash)]
struct SyncProgress {
    /// The keys of new prefixes that have not been written to the node yet.
    new_keys: BTreeSet<Arc<str>>,
    /// When the last full write was sent to the node.
    last_full_write_at: Option<Instant>,
    /// The requests in flight, oldest first. Each is the time at which it was sent, or `None` if it only covers some
    /// keys.
    in_flight: VecDeque<Option<Instant>>,
    /// How many of the oldest requests in flight must finish before the initial sync with this node is complete.
    awaited_replies: usize,
    /// When the node last connected or finished a request.
    last_heard_at: Option<Instant>,
}

/// Schedules the membership traffic of one engine, and derives from the replies whether there is a conflict.
///
/// The tracker sends nothing itself. Events mark nodes as due, and the engine then collects the requests with
/// [`Self::take_write`]. A *full* write covers the keys of all
/// prefixes, and a *partial* write only those of new prefixes. Each request must be completed with
/// [`Self::on_request_finished`], in the order of sending.
///
/// A process must not lock before it has seen the records for its key prefix. A new prefix, or the end of a long idle
/// period, therefore starts an *initial sync*, and no round begins until the nodes that were written to have replied or
/// disconnected.
#[derive(Clone, Debug, Hash)]
pub(crate) struct MembershipTracker {
    /// This process's membership as it was last reported. `None` if membership is not tracked.
    own: Option<Membership>,
    /// When the last full write was sent.
    last_full_write_at: Option<Instant>,
    /// The key of the records for each key prefix in use, and the number of clients with that prefix.
    keys: BTreeMap<Arc<str>, u32>,
    /// Indexed by node, like `snapshots`.
    progress: Vec<SyncProgress>,
    snapshots: Vec<Option<RecordSnapshot>>,
    /// The nodes on which the records of all prefixes must be written.
    full_write_due: NodeMask,
    /// The nodes that have [`SyncProgress::new_keys`].
    partial_write_due: NodeMask,
    /// An initial sync has begun and is not complete, so calls wait for each write that is sent now.
    pub(crate) is_initial_sync_open: bool,
    /// The nodes with [`SyncProgress::awaited_replies`]. No round begins while there are any.
    awaited_nodes: NodeMask,
    /// When the next periodic sync is due.
    next_sync: Option<Instant>,
    /// A call has wanted a lock since the last full write.
    was_active: bool,
    /// Servers of other memberships that were running at the same time as all of this process's servers. None of the
    /// own servers can be a later run of a foreign one, so a restart must not make their memberships look like this
    /// process's.
    foreign_servers: BTreeSet<u32>,
    has_quarantine: bool,
    /// The worst result of comparing this process's servers with a record.
    compatibility: Compatibility,
    /// When the present conflict began. It is only reset once all nodes vote, since a missing voter can hide a
    /// conflict.
    conflict_since: Option<Instant>,
}

impl MembershipTracker {
    pub(crate) fn new(config: &Config) -> Self {
        let own = config.tracks_membership.then(|| Membership {
            node_count: config.node_count as u8,
            quorum: config.quorum as u8,
            max_ttl_ms: config.max_ttl.as_millis() as u32,
            ..Membership::default()
        });

        Self {
            own,
            last_full_write_at: None,
            keys: BTreeMap::new(),
            progress: vec![SyncProgress::default(); config.node_count],
            partial_write_due: NodeMask::default(),
            snapshots: vec![None; config.node_count],
            full_write_due: NodeMask::default(),
            is_initial_sync_open: false,
            awaited_nodes: NodeMask::default(),
            next_sync: None,
            was_active: false,
            foreign_servers: BTreeSet::new(),
            has_quarantine: matches!(config.restart_guard, RestartGuard::Observed | RestartGuard::Strict),
            compatibility: Compatibility::Compatible,
            conflict_since: None,
        }
    }

    fn all_nodes(&self) -> NodeMask {
        NodeMask::all(self.snapshots.len())
    }

    /// Whether records are written and read at all.
    pub(crate) fn is_enabled(&self) -> bool {
        self.own.is_some()
    }

    pub(crate) fn prefix_count(&self) -> usize {
        self.keys.len()
    }

    /// Registers a client with this key prefix, and returns the key of the prefix's records.
    pub(crate) fn add_prefix(&mut self, prefix: &str) -> Arc<str> {
        let key: Arc<str> = Arc::from(format!("{prefix}{MEMBERSHIP_SUFFIX}"));
        if let Some(clients) = self.keys.get_mut(&key) {
            *clients += 1;
        } else if self.own.is_some() {
            // Only the first prefix causes a full write. Otherwise the traffic would grow with the square of the number
            // of prefixes.
            if self.keys.is_empty() {
                self.full_write_due = self.all_nodes();
            }

            self.keys.insert(key.clone(), 1);
            self.progress.iter_mut().for_each(|progress| _ = progress.new_keys.insert(key.clone()));
            self.partial_write_due = self.all_nodes();
            self.is_initial_sync_open = true;
        }
        key
    }

    /// Unregisters a client. `key` is what [`Self::add_prefix`] has returned for it.
    pub(crate) fn remove_prefix(&mut self, key: &str) {
        let Some(clients) = self.keys.get_mut(key) else { return };
        debug_assert!(*clients > 0, "a key is removed together with its last client");

        *clients -= 1;
        if *clients == 0 {
            self.keys.remove(key);
            self.progress.iter_mut().for_each(|progress| _ = progress.new_keys.remove(key));
            self.snapshots.iter_mut().flatten().for_each(|snapshot| snapshot.remove(key));
        }
    }

    /// Whether a record must be written on some node.
    pub(crate) fn is_write_due(&self) -> bool {
        !(self.full_write_due | self.partial_write_due).is_empty()
    }

    /// When the tracker needs its next [`Self::tick`].
    pub(crate) fn next_sync_at(&self) -> Option<Instant> {
        self.next_sync
    }

    /// Schedules a full write to each node that has had none since that instant.
    pub(crate) fn sync_unless_synced_since(&mut self, since: Instant) {
        let is_behind = |node: &usize| self.is_enabled() && self.progress[*node].last_full_write_at < Some(since);
        self.full_write_due |= self.all_nodes().iter().filter(is_behind).collect();
    }

    /// Marks all nodes as due if it is time to sync. An idle process postpones the sync instead.
    pub(crate) fn tick(&mut self, now: Instant, is_idle: impl FnOnce() -> bool) {
        if !is_due(self.next_sync, now) {
            return;
        }

        let next_idle_sync = self.last_full_write_at.map(|at| at + IDLE_SYNC_INTERVAL);
        if next_idle_sync.is_some_and(|at| now < at) && !self.was_active && is_idle() {
            self.next_sync = next_idle_sync;
        } else {
            self.full_write_due = self.all_nodes();
            self.next_sync = None;
        }
    }

    /// Notes that a call wants a lock, which ends an idle period.
    pub(crate) fn on_activity(&mut self, now: Instant) {
        if !core::mem::replace(&mut self.was_active, true)
            && let Some(next) = self.next_sync
        {
            self.next_sync = Some(next.min(self.last_full_write_at.unwrap_or(Instant::ZERO) + ACTIVE_SYNC_INTERVAL));
        }

        // After a missed sync, the records may be out of date, so the call waits for them as the first call did.
        if self.last_full_write_at.is_some_and(|at| now.saturating_duration_since(at) > MISSED_SYNC_AFTER) {
            self.full_write_due = self.all_nodes();
            self.is_initial_sync_open = true;
        }
    }

    /// Schedules a sync ahead of the first vote on a new connection. The old snapshot stays in use until the reply.
    pub(crate) fn on_connected(&mut self, now: Instant, node: usize) {
        self.note_heard(now, node);
        if self.own.is_some() {
            self.full_write_due.insert(node);
        }
    }

    /// Stops calls from waiting for the records of a node that is down.
    pub(crate) fn on_disconnected(&mut self, node: usize) {
        self.progress[node].awaited_replies = 0;
        self.awaited_nodes.remove(node);
    }

    pub(crate) fn note_heard(&mut self, now: Instant, node: usize) {
        // No history of the model checker is long enough to miss a sync, so the time would only multiply its states.
        if !cfg!(feature = "model-check") {
            self.progress[node].last_heard_at = Some(now);
        }
    }

    /// Whether the node has to reply before any record is written, because it has been silent for longer than a sync.
    ///
    /// A record says that its servers were running when it was written. But a process that was frozen or idle may have
    /// missed a restart, and would make the old and the new run look like two servers, which is a conflict. A single
    /// node is exempt, since its record can only reach the run that it names.
    pub(crate) fn must_hear_from(&self, now: Instant, node: usize) -> bool {
        let is_silent = self.progress[node].last_heard_at.is_some_and(|at| now > at + MISSED_SYNC_AFTER);
        is_silent && self.progress.len() > 1
    }

    /// Makes calls wait until the node has replied. Unless a request is in flight already, returns the key whose
    /// records the caller must read there.
    pub(crate) fn await_reply(&mut self, node: usize) -> Option<Keys> {
        let key = self.keys.keys().next()?;
        let progress = &mut self.progress[node];
        let needs_request = progress.in_flight.is_empty();
        if needs_request {
            progress.in_flight.push_back(None);
        }

        progress.awaited_replies = progress.in_flight.len();
        self.awaited_nodes.insert(node);
        self.is_initial_sync_open = true;
        needs_request.then(|| Keys::One(key.clone()))
    }

    /// Returns the membership and the keys to write on the node, if a write is due there. The caller must send the
    /// request.
    ///
    /// Only a full write adopts the current `voters`.
    pub(crate) fn take_write(&mut self, now: Instant, node: usize, voters: &[Voter]) -> Option<(Membership, Keys)> {
        let own = self.own.as_mut()?;
        if self.keys.is_empty() {
            return None;
        }

        let progress = &mut self.progress[node];
        let new_keys = core::mem::take(&mut progress.new_keys);
        self.partial_write_due.remove(node);

        let is_full_write = self.full_write_due.remove(node);
        let keys: Vec<Arc<str>> = if is_full_write {
            *own = own.with_servers(voters.iter().map(|voter| voter.run_id_prefix));
            own.are_trusted = voters.iter().all(|voter| voter.is_trusted);
            self.last_full_write_at = Some(now);
            self.was_active = false;
            progress.last_full_write_at = Some(now);
            self.keys.keys().cloned().collect()
        } else {
            new_keys.into_iter().collect()
        };
        if keys.is_empty() {
            return None;
        }

        progress.in_flight.push_back(is_full_write.then_some(now));
        if self.is_initial_sync_open {
            progress.awaited_replies = progress.in_flight.len();
            self.awaited_nodes.insert(node);
        }
        self.next_sync = earliest([self.next_sync, Some(now + ACTIVE_SYNC_INTERVAL)]);

        // A new prefix must not vouch for servers that were only found to be new under other prefixes. That includes
        // those that have become unreachable since the last full write, because the record still names them.
        let is_trusted = |run: &u32| voters.iter().any(|voter| voter.run_id_prefix == *run && voter.is_trusted);
        let are_trusted = own.are_trusted && own.servers().iter().all(is_trusted);
        Some((Membership { are_trusted, ..*own }, Keys::many(keys)))
    }

    /// Whether this run of the node's server has replied to a request for all records that was sent at `since` or
    /// later.
    pub(crate) fn has_read(&self, node: usize, run: u32, since: Instant) -> bool {
        self.snapshots[node]
            .as_ref()
            .is_some_and(|snapshot| snapshot.run == run && snapshot.requested_at.is_some_and(|at| at >= since))
    }

    /// Whether a request for the node's records is in flight or scheduled.
    pub(crate) fn will_read(&self, node: usize) -> bool {
        let is_due = (self.full_write_due | self.partial_write_due).contains(node) && !self.keys.is_empty();
        is_due || !self.progress[node].in_flight.is_empty()
    }

    /// Whether the node has returned the records of every key prefix in use, which an ACL may prevent.
    pub(crate) fn has_all_records(&self, node: usize) -> bool {
        self.snapshots[node].as_ref().is_some_and(|snapshot| snapshot.records.len() == self.keys.len())
    }

    /// The memberships whose processes may still be running, or may have left a lock behind.
    pub(crate) fn recent_memberships(&self, now: Instant) -> impl Iterator<Item = &Membership> {
        self.snapshots.iter().flatten().flat_map(move |snapshot| {
            let uptime = snapshot.uptime_at(now);
            snapshot
                .distinct_records
                .keys()
                .filter(move |record| is_recent(record, uptime))
                .map(|record| &record.membership)
        })
    }

    /// Whether processes with the same number of nodes and the same quorum have trusted a quorum without this server.
    pub(crate) fn was_locking_possible_without(&self, run: u32, now: Instant) -> bool {
        self.recent_memberships(now).any(|membership| {
            let is_alike = self.own.is_some_and(|own| own.size_and_quorum() == membership.size_and_quorum());
            is_alike && membership.are_trusted && !membership.servers().contains(&run)
        })
    }

    /// Whether, for every key prefix in use, a record shows that some process trusts this server.
    ///
    /// A process only vouches for a server under its own prefix, because it has not read the records of other prefixes.
    pub(crate) fn is_trusted_by_others(&self, run: u32) -> bool {
        let is_recorded = |key: &Arc<str>| {
            let mut records =
                self.snapshots.iter().flatten().filter_map(|snapshot| snapshot.records.get(key)).flatten();
            records.any(|record| record.membership.are_trusted && record.membership.servers().contains(&run))
        };

        !self.keys.is_empty() && self.keys.keys().all(is_recorded)
    }

    /// Notes that the engine has tried to reach every node. Unless a reply is still awaited, this completes the initial
    /// sync, so that nodes which connect later delay no call.
    pub(crate) fn on_all_connects_attempted(&mut self) {
        self.is_initial_sync_open &= !self.awaited_nodes.is_empty();
    }

    /// Whether calls must wait because a node has not replied to the initial sync yet.
    pub(crate) fn is_awaiting_records(&self) -> bool {
        !self.awaited_nodes.is_empty()
    }

    /// Completes the oldest request in flight to the node, whether it has succeeded or failed. Returns when the request
    /// was sent, if it covered all keys.
    pub(crate) fn on_request_finished(&mut self, node: usize) -> Option<Instant> {
        let progress = &mut self.progress[node];
        debug_assert!(progress.awaited_replies <= progress.in_flight.len(), "only requests in flight are awaited");

        progress.awaited_replies = progress.awaited_replies.saturating_sub(1);
        if progress.awaited_replies == 0 {
            self.awaited_nodes.remove(node);
        }

        progress.in_flight.pop_front().flatten()
    }

    /// Stores the records that a node has returned. `records` is `None` if the request has failed, and `requested_at`
    /// is the result of [`Self::on_request_finished`].
    pub(crate) fn on_reply(
        &mut self,
        now: Instant,
        node: usize,
        (run, uptime): (u32, Duration),
        requested_at: Option<Instant>,
        records: Option<Vec<(Arc<str>, Vec<MembershipRecord>)>>,
    ) {
        self.snapshots[node].take_if(|snapshot| snapshot.run != run);
        let Some(records) = records else { return };

        let snapshot = self.snapshots[node].get_or_insert_with(|| RecordSnapshot::new(run, uptime, now));
        snapshot.uptime = uptime;
        snapshot.read_at = now;
        snapshot.requested_at = requested_at.or(snapshot.requested_at);

        for (key, key_records) in records.into_iter().filter(|(key, _)| self.keys.contains_key(key)) {
            snapshot.insert(key, key_records);
        }
    }

    /// Schedules a write to all nodes if the voters differ from this process's record in a way that matters to others.
    ///
    /// Other processes must learn of a new voter before they meet a lock that relies on it. And once the voters are
    /// trusted, new processes need not wait to find that out for themselves.
    pub(crate) fn announce_voters(&mut self, voters: &[Voter]) {
        let Some(own) = self.own else { return };

        let has_new_voter = voters.iter().any(|voter| !own.servers().contains(&voter.run_id_prefix));
        let have_become_trusted = !own.are_trusted && !voters.is_empty() && voters.iter().all(|voter| voter.is_trusted);
        if has_new_voter || have_become_trusted {
            self.full_write_due = self.all_nodes();
        }
    }

    /// Compares the recorded memberships with the servers that this process currently reaches.
    ///
    /// A conflict begins and ends only here, so this must be called whenever the records or the voters have changed.
    pub(crate) fn detect_conflict(&mut self, now: Instant, voters: &[Voter]) {
        let Some(Membership { node_count, quorum, .. }) = self.own else { return };
        let has_all_nodes = voters.len() == usize::from(node_count);
        let known_foreign = &self.foreign_servers;
        let own = OwnServers { quorum, voters, has_all_nodes, has_quarantine: self.has_quarantine, known_foreign };

        let reports = self.snapshots.iter().flatten().flat_map(|snapshot| snapshot.current_reports(now));
        let worst = reports.clone().map(|report| compare(own, report)).max();
        self.compatibility = worst.unwrap_or(Compatibility::Compatible);
        self.foreign_servers = reports.flat_map(|report| find_foreign_servers(own, report)).collect();

        if self.has_conflict() {
            self.conflict_since.get_or_insert(now);
        } else if has_all_nodes {
            self.conflict_since = None;
        }
    }

    /// Whether a lock needs every node that is up, because a process with another membership may hold it.
    pub(crate) fn needs_all_nodes(&self) -> bool {
        self.compatibility != Compatibility::Compatible
    }

    /// Whether the records show a process whose quorums may not intersect with this one's.
    pub(crate) fn has_conflict(&self) -> bool {
        self.compatibility == Compatibility::Conflict
    }

    /// Whether the conflict has lasted longer than a change of the nodes should take.
    pub(crate) fn has_lasting_conflict(&self, now: Instant) -> bool {
        self.conflict_since.is_some_and(|since| now.saturating_duration_since(since) > CONFLICT_WARNING_DELAY)
    }
}

/// Whether the record's process may still be running, or may have left a lock behind. `uptime` is that of the server
/// that stores the record.
fn is_recent(record: &MembershipRecord, uptime: Duration) -> bool {
    let max_ttl_s = u64::from(record.membership.max_ttl_ms).div_ceil(1000);
    uptime.as_secs().saturating_sub(record.last_seen_s.into()) <= RECORD_MAX_AGE_S + max_ttl_s
}

#[cfg(test)]
mod tests {
    use super::*;

    const THREE_NODES: Membership =
        Membership { node_count: 3, quorum: 2, max_ttl_ms: 60_000, servers: [0; crate::MAX_NODES], are_trusted: false };
    const ONE_NODE: Membership = Membership { node_count: 1, quorum: 1, ..THREE_NODES };
    /// The uptime of the nodes, in seconds.
    const UPTIME: u32 = 1000;

    fn at(seconds: u64) -> Instant {
        Instant::from_nanos(seconds * 1_000_000_000)
    }

    /// The tracker of a process with three nodes. In most tests, their servers are 1, 2 and 3.
    fn new_tracker() -> MembershipTracker {
        let config = Config { tracks_membership: true, ..Config::new(3) };
        let mut tracker = MembershipTracker::new(&config);
        tracker.add_prefix("");
        tracker
    }

    /// A record that was last reported `ago` seconds before it is read.
    fn record(membership: Membership, servers: &[u32], ago: u32) -> MembershipRecord {
        MembershipRecord {
            membership: membership.with_servers(servers.iter().copied()),
            run_id_prefix: 1,
            last_seen_s: UPTIME - ago,
        }
    }

    fn read(tracker: &mut MembershipTracker, node: usize, records: &[MembershipRecord]) {
        let records = vec![(Arc::from(":quorlock:nodes"), records.to_vec())];
        let requested_at = tracker.on_request_finished(node);
        tracker.on_reply(at(0), node, (1, Duration::from_secs(UPTIME.into())), requested_at, Some(records));
    }

    /// A voter with this run and this uptime in seconds.
    fn voter((run, uptime): (u32, u64)) -> Voter {
        Voter { run_id_prefix: run, uptime: Duration::from_secs(uptime), is_trusted: true }
    }

    fn detects_conflict(tracker: &mut MembershipTracker, voters: &[(u32, u64)]) -> bool {
        tracker.detect_conflict(at(0), &voters.iter().copied().map(voter).collect::<Vec<_>>());
        tracker.has_conflict()
    }

    const OLD_VOTERS: [(u32, u64); 3] = [(1, 1000), (2, 1000), (3, 1000)];

    #[test]
    fn a_lock_needs_all_nodes_while_a_trusted_server_may_or_may_not_be_a_restarted_one() {
        let needs_all_nodes = |ago, is_trusted| {
            let mut tracker = new_tracker();
            read(&mut tracker, 0, &[record(THREE_NODES, &[1, 2, 3], ago)]);
            tracker
                .detect_conflict(at(0), &[voter((1, 1000)), voter((2, 1000)), Voter { is_trusted, ..voter((4, 5)) }]);
            assert!(!tracker.has_conflict());
            tracker.needs_all_nodes()
        };
        assert!(needs_all_nodes(10, true));
        assert!(!needs_all_nodes(10, false), "a quarantined server is in no quorum");
        assert!(!needs_all_nodes(29, true), "the other process must read the records before it locks again");
    }

    #[test]
    fn a_restart_of_an_own_server_does_not_hide_a_known_foreign_server() {
        let mut tracker = new_tracker();
        read(&mut tracker, 0, &[record(THREE_NODES, &[1, 2, 4], 10)]);
        assert!(detects_conflict(&mut tracker, &OLD_VOTERS));
        assert!(
            !detects_conflict(&mut tracker, &OLD_VOTERS[..2]),
            "every quorum of the other membership has one of these two"
        );
        assert!(detects_conflict(&mut tracker, &[(1, 1000), (2, 1000), (5, 5)]));
        assert!(
            !detects_conflict(&mut tracker, &[(1, 1000), (2, 1000), (4, 1000)]),
            "our address resolves to that server now"
        );
    }

    #[test]
    fn records_of_an_earlier_run_or_without_a_report_for_eleven_minutes_do_not_count() {
        let mut tracker = new_tracker();
        let alive = record(ONE_NODE, &[1], 660);
        for (record, counts) in [
            (alive, true),
            (record(ONE_NODE, &[1], 661), false),
            (MembershipRecord { run_id_prefix: 2, ..alive }, false),
        ] {
            read(&mut tracker, 0, &[record]);
            assert_eq!(detects_conflict(&mut tracker, &OLD_VOTERS), counts, "{record:?}");
        }
    }

    #[test]
    fn a_flood_of_records_does_not_hide_a_membership_in_use() {
        let mut tracker = new_tracker();
        let mut records: Vec<MembershipRecord> =
            (0..5000).map(|i| record(Membership { max_ttl_ms: i, ..THREE_NODES }, &[1, 2, 3], 20)).collect();
        records.push(record(ONE_NODE, &[1], 0));
        read(&mut tracker, 0, &records);
        assert!(detects_conflict(&mut tracker, &OLD_VOTERS));
    }

    #[test]
    fn a_conflict_counts_as_lasting_after_half_an_hour() {
        let mut tracker = new_tracker();
        let mut is_lasting = |now: u64, membership| {
            let seen = UPTIME + now as u32;
            read(&mut tracker, 0, &[MembershipRecord { last_seen_s: seen, ..record(membership, &[1], 0) }]);
            let voters = OLD_VOTERS.map(|(run, uptime)| voter((run, uptime + now)));
            tracker.detect_conflict(at(now), &voters);
            tracker.has_lasting_conflict(at(now))
        };
        let mixed = [
            (1, ONE_NODE),
            (1000, ONE_NODE),
            (1500, THREE_NODES),
            (1600, ONE_NODE),
            (3400, ONE_NODE),
            (3401, ONE_NODE),
        ];
        assert_eq!(
            mixed.map(|(now, membership)| is_lasting(now, membership)),
            [false, false, false, false, false, true]
        );
    }

    #[test]
    fn a_record_vouches_for_a_server_only_under_its_own_key_prefix() {
        let mut tracker = new_tracker();
        let trusting = Membership { are_trusted: true, ..THREE_NODES };
        read(&mut tracker, 0, &[record(trusting, &[1, 2], 0), record(THREE_NODES, &[1, 2, 3], 0)]);
        assert_eq!([2, 3].map(|run| tracker.is_trusted_by_others(run)), [true, false]);
        tracker.add_prefix("tenant:");
        assert!(!tracker.is_trusted_by_others(2));
    }

    #[test]
    fn a_new_key_prefix_or_a_new_voter_is_written_to_all_nodes() {
        let mut tracker = new_tracker();
        let take = |tracker: &mut MembershipTracker, node| tracker.take_write(at(0), node, &OLD_VOTERS.map(voter));
        assert!((0..3).all(|node| take(&mut tracker, node).is_some()));
        assert!(tracker.is_awaiting_records());
        (0..3).for_each(|node| read(&mut tracker, node, &[]));
        tracker.on_all_connects_attempted();
        assert!(!tracker.is_awaiting_records());
        tracker.announce_voters(&OLD_VOTERS.map(voter)[..2]);
        tracker.add_prefix("");
        assert!(take(&mut tracker, 0).is_none(), "nothing new");
        tracker.announce_voters(&[(1, 1000), (4, 1000)].map(voter));
        assert!((0..3).all(|node| take(&mut tracker, node).is_some()));
        assert!(!tracker.is_awaiting_records());
        tracker.add_prefix("a:");
        tracker.remove_prefix(":quorlock:nodes");
        assert_eq!(take(&mut tracker, 0).map(|(_, keys)| keys), Some(Keys::one("a::quorlock:nodes")));
        read(&mut tracker, 0, &[]);
        assert!(tracker.is_awaiting_records(), "that was the reply to the earlier request");
        read(&mut tracker, 0, &[]);
        assert!(!tracker.is_awaiting_records());

        assert_eq!(tracker.next_sync_at(), Some(at(20)));
        tracker.tick(at(20), || false);
        assert_eq!(take(&mut tracker, 0).map(|(_, keys)| keys.len()), Some(2));
    }
}
