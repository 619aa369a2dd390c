//! Which lists of nodes other processes use. Processes with different servers do not exclude each other by a quorum alone.
//!
//! Each node keeps a record of the lists in use, one for each key prefix. A process adds its own list to the record of
//! every node before its first lock, then every 20 s, and when a further server gets a vote. Each time it then reads the
//! whole record: if two processes start together, at least one sees the other. Without locks it writes every ten minutes, since some
//! providers bill for each command. Then its next lock is like its first one. Servers are compared by their `run_id`: a name may lead to
//! two servers, and a server may have two names.

pub(crate) mod probation;
pub(crate) mod record;

use alloc::collections::{BTreeMap, BTreeSet, VecDeque};
use alloc::sync::Arc;
use core::cmp::Reverse;
use core::time::Duration;

use crate::config::{Config, RestartGuard};
use crate::keys::Keys;
use crate::membership::record::{Membership, MembershipRecord};
use crate::nodes::mask::NodeMask;
use crate::nodes::quarantine::UPTIME_RESOLUTION;
use crate::nodes::table::Voter;
use crate::prelude::*;
use crate::time::{Instant, earliest, is_due};

const SYNC_INTERVAL: Duration = Duration::from_secs(20);
/// While no quorum votes, because servers are on [probation](crate::membership::probation).
const READ_EVERY: Duration = Duration::from_secs(1);
/// While no call of this process wants or holds a lock.
const IDLE_SYNC_INTERVAL: Duration = Duration::from_secs(600);
/// A list counts as in use for this many seconds after a process has last reported it. The process may be idle and want a lock
/// at any time.
const RECORD_MAX_AGE_S: u64 = IDLE_SYNC_INTERVAL.as_secs() + ACTIVE_RECORD_MAX_AGE_S;
/// A process that has locks reports its list at least so often, in seconds.
const ACTIVE_RECORD_MAX_AGE_S: u64 = 60;
/// Processes should all use the same list after this time. Clients are warned if they do not.
const CONFLICT_WARNING_DELAY: Duration = Duration::from_secs(1800);
/// How many lists of one record are read, those that were reported last. A strange program may have written more.
const MAX_LISTS: usize = 100;
/// How many seconds the uptimes of two servers, in whole seconds, can be wrong together.
const UPTIME_SLACK_S: u64 = 3;

/// What the records of one node said during one run of its server.
#[derive(Clone, Debug, Hash)]
struct RecordSnapshot {
    run: u32,
    /// The node's uptime when a record was last read.
    uptime: Duration,
    read_at: Instant,
    /// When the last request for all records was sent that the node has answered.
    asked_at: Option<Instant>,
    records: BTreeMap<Arc<str>, Vec<MembershipRecord>>,
    /// The distinct entries, and in how many records each occurs. With a key prefix for each tenant, most records say the same, so this
    /// is what gets searched.
    entries: BTreeMap<MembershipRecord, usize>,
}

impl RecordSnapshot {
    fn new(run: u32, uptime: Duration, read_at: Instant) -> Self {
        Self { run, uptime, read_at, asked_at: None, records: BTreeMap::new(), entries: BTreeMap::new() }
    }

    fn uptime_at(&self, now: Instant) -> Duration {
        self.uptime.saturating_add(now.saturating_duration_since(self.read_at))
    }

    fn insert(&mut self, key: Arc<str>, mut entries: Vec<MembershipRecord>) {
        entries.retain(|entry| entry.run_id_prefix == self.run);
        entries.sort_by_key(|entry| Reverse(entry.last_seen_s));
        entries.truncate(MAX_LISTS);

        self.remove(&key);
        entries.iter().for_each(|entry| *self.entries.entry(*entry).or_default() += 1);
        self.records.insert(key, entries);
    }

    fn remove(&mut self, key: &str) {
        for entry in self.records.remove(key).into_iter().flatten() {
            match self.entries.get_mut(&entry) {
                Some(count) if *count > 1 => *count -= 1,
                _ => _ = self.entries.remove(&entry),
            }
        }
    }
}

/// The traffic with one node about its records.
#[derive(Clone, Debug, Default, Hash)]
struct Exchange {
    /// The keys of the records that new clients have brought since all records were last written.
    new_keys: BTreeSet<Arc<str>>,
    /// When each request was sent that the node has not answered yet. `None` if it is only about new keys.
    in_flight: VecDeque<Option<Instant>>,
    /// How many of them a new client waits for.
    awaited: usize,
}

#[derive(Clone, Debug, Hash)]
pub(crate) struct MembershipTracker {
    /// The list of this process, as it was last reported. `None` if no record is kept.
    own: Option<Membership>,
    /// When that was.
    reported_at: Option<Instant>,
    /// The key of the record for each key prefix in use, and how many clients have that prefix.
    keys: BTreeMap<Arc<str>, u32>,
    exchanges: Vec<Exchange>,
    readings: Vec<Option<RecordSnapshot>>,
    /// The nodes on which all records must be written.
    due: NodeMask,
    /// The nodes whose records have not been asked for over their present connection.
    unread: NodeMask,
    /// The nodes that have `new_keys`.
    due_in_part: NodeMask,
    /// Not all nodes have answered since a client with a new key prefix came.
    pub(crate) needs_initial_sync: bool,
    /// The nodes that have not reported their lists to a new client yet. No round begins while there are any.
    awaited: NodeMask,
    next: Option<Instant>,
    /// When all records must be read again for a server on [probation](crate::membership::probation).
    rereads: BTreeSet<Instant>,
    /// A call has wanted a lock since the last report.
    is_used: bool,
    /// Servers in other lists that ran at the same time as all of ours. None of ours can be a later run of one of these, so a restart
    /// must not make this process take their lists for its own.
    foreign: BTreeSet<u32>,
    gives_way: bool,
    /// Since when, without a break. `None` if it does not.
    gives_way_since: Option<Instant>,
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
            reported_at: None,
            keys: BTreeMap::new(),
            exchanges: vec![Exchange::default(); config.node_count],
            unread: NodeMask::default(),
            due_in_part: NodeMask::default(),
            readings: vec![None; config.node_count],
            due: NodeMask::default(),
            needs_initial_sync: false,
            awaited: NodeMask::default(),
            next: None,
            rereads: BTreeSet::new(),
            is_used: false,
            foreign: BTreeSet::new(),
            gives_way: false,
            gives_way_since: None,
        }
    }

    fn all(&self) -> NodeMask {
        NodeMask::all(self.readings.len())
    }

    /// A client with this key prefix uses the nodes from now on. Returns the key of its record.
    pub(crate) fn add_prefix(&mut self, prefix: &str) -> Arc<str> {
        let key: Arc<str> = Arc::from(format!("{prefix}:quorlock:nodes"));
        if let Some(clients) = self.keys.get_mut(&key) {
            *clients += 1;
        } else if self.own.is_some() {
            // Only the new record is written. Otherwise the traffic would grow with the square of the number of prefixes.
            if self.keys.is_empty() {
                self.due = self.all();
            }
            self.keys.insert(key.clone(), 1);
            self.exchanges.iter_mut().for_each(|exchange| _ = exchange.new_keys.insert(key.clone()));
            self.due_in_part = self.all();
            self.needs_initial_sync = true;
        }
        key
    }

    /// A client whose record has this key has closed.
    pub(crate) fn remove_prefix(&mut self, key: &str) {
        let Some(clients) = self.keys.get_mut(key) else { return };
        *clients -= 1;
        if *clients == 0 {
            self.keys.remove(key);
            self.exchanges.iter_mut().for_each(|exchange| _ = exchange.new_keys.remove(key));
            self.readings.iter_mut().flatten().for_each(|reading| reading.remove(key));
        }
    }

    /// Whether a record must be written on some node.
    pub(crate) fn is_write_due(&self) -> bool {
        !(self.due | self.due_in_part).is_empty()
    }

    /// When the records must be written again.
    pub(crate) fn next_sync_at(&self) -> Option<Instant> {
        earliest([self.next, self.rereads.first().copied()])
    }

    /// Has all records read again at this moment.
    pub(crate) fn schedule_reread(&mut self, at: Instant) {
        self.rereads.insert(at);
    }

    pub(crate) fn start_due_rereads(&mut self, now: Instant) {
        while self.rereads.first().is_some_and(|at| *at <= now) {
            self.rereads.pop_first();
            self.due = self.all();
            self.unread = self.all();
        }
    }

    pub(crate) fn tick(&mut self, now: Instant, is_idle: impl FnOnce() -> bool) {
        self.start_due_rereads(now);
        if !is_due(self.next, now) {
            return;
        }

        let next_idle = self.reported_at.map(|at| at + IDLE_SYNC_INTERVAL);
        if next_idle.is_some_and(|at| now < at) && !self.is_used && is_idle() {
            self.next = next_idle;
        } else {
            self.due = self.all();
            self.unread = self.all();
            self.next = None;
        }
    }

    /// A call wants a lock. If others have not heard of this process for long, it waits for their records, as the first one.
    pub(crate) fn on_activity(&mut self, now: Instant) {
        if !core::mem::replace(&mut self.is_used, true)
            && let Some(next) = self.next
        {
            self.next = Some(next.min(self.reported_at.unwrap_or(Instant::ZERO) + SYNC_INTERVAL));
        }
        if self.reported_at.is_some_and(|at| now.saturating_duration_since(at) > SYNC_INTERVAL * 5 / 4) {
            (self.due, self.needs_initial_sync) = (self.all(), true);
        }
    }

    /// There is a new connection to the node. Its record is read again before its next vote. The old reading counts until then.
    pub(crate) fn on_connected(&mut self, node: usize) {
        if self.own.is_some() {
            self.due.insert(node);
            self.unread.insert(node);
        }
    }

    /// The node is down, so no call waits for its record.
    pub(crate) fn on_disconnected(&mut self, node: usize) {
        self.exchanges[node].awaited = 0;
        self.awaited.remove(node);
    }

    /// The own list with these servers, and the keys of the records, for a node whose record must be written.
    pub(crate) fn take_write(
        &mut self,
        now: Instant,
        node: usize,
        servers: impl Iterator<Item = u32>,
    ) -> Option<(Membership, Keys)> {
        let own = self.own.as_mut().filter(|_| !self.keys.is_empty())?;
        let exchange = &mut self.exchanges[node];
        let new_keys = core::mem::take(&mut exchange.new_keys);
        self.due_in_part.remove(node);

        let is_whole = self.due.remove(node);
        let keys: Vec<Box<str>> = if is_whole {
            if self.reported_at.is_none() {
                // A quorum votes now, so the reading that was planned during probation would only write every record again.
                self.next = None;
            }
            *own = own.with_servers(servers);
            self.reported_at = Some(now);
            self.is_used = false;
            self.unread.remove(node);
            self.keys.keys().map(|key| Box::from(&**key)).collect()
        } else {
            new_keys.iter().map(|key| Box::from(&**key)).collect()
        };
        if keys.is_empty() {
            return None;
        }

        exchange.in_flight.push_back(is_whole.then_some(now));
        if self.needs_initial_sync {
            exchange.awaited = exchange.in_flight.len();
            self.awaited.insert(node);
        }
        self.next = earliest([self.next, Some(now + SYNC_INTERVAL)]);
        Some((*own, Keys::many(keys)))
    }

    /// The keys of all records, for a node that has not been asked for them. It is asked again soon, because another process may come to
    /// vouch for a server that this one cannot trust.
    pub(crate) fn take_read(&mut self, now: Instant, node: usize) -> Option<Keys> {
        if self.keys.is_empty() || !self.unread.remove(node) {
            return None;
        }
        self.exchanges[node].in_flight.push_back(Some(now));
        self.next = earliest([self.next, Some(now + READ_EVERY)]);
        Some(Keys::many(self.keys.keys().map(|key| Box::from(&**key)).collect()))
    }

    /// Whether this run of the node's server has told what its records said at `since` or later.
    pub(crate) fn has_read(&self, node: usize, run: u32, since: Instant) -> bool {
        self.readings[node]
            .as_ref()
            .is_some_and(|reading| reading.run == run && reading.asked_at.is_some_and(|at| at >= since))
    }

    /// Whether a request for the node's records is in flight, or about to be sent.
    pub(crate) fn will_read(&self, node: usize) -> bool {
        self.unread.contains(node) || !self.rereads.is_empty() || !self.exchanges[node].in_flight.is_empty()
    }

    /// The lists with which processes may still hold a lock.
    pub(crate) fn live_lists(&self, now: Instant) -> impl Iterator<Item = &Membership> {
        self.live_entries(now).map(|(entry, _)| &entry.membership)
    }

    /// Whether, for every key prefix in use, a record lists this server as a voter. A process vouches only for its own prefix, since it
    /// has not read the records that tell of locks with other prefixes.
    pub(crate) fn lists_as_voter(&self, run: u32, now: Instant) -> bool {
        let is_listed = |key: &Arc<str>| {
            self.readings.iter().flatten().any(|reading| {
                let mut entries = reading.records.get(key).into_iter().flatten();
                entries.any(|entry| is_live(entry, reading.uptime_at(now)) && entry.membership.servers().contains(&run))
            })
        };
        !self.keys.is_empty() && self.keys.keys().all(is_listed)
    }

    /// The engine has tried to reach every node. If no answer is missing, nodes that connect later delay no call.
    pub(crate) fn on_all_attempted(&mut self) {
        self.needs_initial_sync &= !self.awaited.is_empty();
    }

    /// Whether calls must wait, since a node has not said yet which lists are in use.
    pub(crate) fn is_syncing(&self) -> bool {
        !self.awaited.is_empty()
    }

    /// The node has answered a request for its records, or that request has failed. Returns when it was sent, if it was about all
    /// records.
    pub(crate) fn on_request_finished(&mut self, node: usize) -> Option<Instant> {
        let exchange = &mut self.exchanges[node];
        exchange.awaited = exchange.awaited.saturating_sub(1);
        if exchange.awaited == 0 {
            self.awaited.remove(node);
        }
        exchange.in_flight.pop_front().flatten()
    }

    /// Takes what some records of a node say. `None` if they could not be read.
    pub(crate) fn on_reply(
        &mut self,
        now: Instant,
        node: usize,
        (run, uptime): (u32, Duration),
        asked_at: Option<Instant>,
        records: Option<Vec<(Arc<str>, Vec<MembershipRecord>)>>,
    ) {
        self.readings[node].take_if(|reading| reading.run != run);
        let Some(records) = records else { return };

        let reading = self.readings[node].get_or_insert_with(|| RecordSnapshot::new(run, uptime, now));
        reading.uptime = uptime;
        reading.read_at = now;
        reading.asked_at = asked_at.or(reading.asked_at);
        for (key, entries) in records.into_iter().filter(|(key, _)| self.keys.contains_key(key)) {
            reading.insert(key, entries);
        }
    }

    /// Compares the lists in use with the servers whose votes count for this process now. It must be called after each
    /// change of either. Only here another list comes into use, or ends. `in_use` is for how long this process has been able
    /// to lock.
    pub(crate) fn detect_conflict(&mut self, config: &Config, now: Instant, voters: &[Voter], in_use: Duration) {
        let Some(own) = self.own else { return };
        let in_use = in_use.max(self.in_use_for(now));
        // A server that started together with the others has probably not taken the place of another one.
        let is_latecomer = |voter: &Voter| {
            matches!(config.restart_guard, RestartGuard::Off | RestartGuard::Reclaim)
                || voter.uptime.saturating_add(UPTIME_RESOLUTION) <= in_use
        };
        if voters.iter().any(|voter| !own.servers().contains(&voter.run_id_prefix)) {
            // Others must know this server before they meet a lock that relies on it.
            self.due = self.all();
        }
        self.gives_way = false;
        let known_foreign = core::mem::take(&mut self.foreign);
        for reading in self.readings.iter().flatten() {
            let uptime = reading.uptime_at(now).as_secs();
            for MembershipRecord { membership: list, last_seen_s: seen, .. } in reading.entries.keys() {
                let age = uptime.saturating_sub((*seen).into());
                if age > RECORD_MAX_AGE_S {
                    continue;
                }
                let is_newer = |voter: &Voter| voter.uptime.as_secs() < age + UPTIME_SLACK_S;
                let is_unlisted = |voter: &&Voter| !list.servers().contains(&voter.run_id_prefix);
                let restarted =
                    voters.iter().filter(is_unlisted).filter(|voter| is_newer(voter) && is_latecomer(voter)).count();
                let theirs =
                    list.servers().iter().filter(|run| voters.iter().all(|voter| voter.run_id_prefix != **run));

                let is_proof = voters.len() == config.node_count && restarted == 0;
                self.foreign.extend(theirs.clone().filter(|run| is_proof || known_foreign.contains(run)));

                // A server of ours that has restarted since the report may be one of theirs. Then the two count as one.
                let replaceable = theirs.clone().filter(|run| !known_foreign.contains(run)).count();
                let together = voters.len() + theirs.count() - restarted.min(replaceable);
                self.gives_way |= usize::from(own.quorum + list.quorum) <= together;
            }
        }
        if self.gives_way {
            self.gives_way_since.get_or_insert(now);
        } else if voters.len() == config.node_count {
            self.gives_way_since = None;
        }
    }

    /// Whether a lock needs more than a quorum, because processes with another list may hold it.
    pub(crate) fn has_conflict(&self) -> bool {
        self.gives_way
    }

    /// Whether that has lasted for longer than any change of the nodes.
    pub(crate) fn has_lasting_conflict(&self, now: Instant) -> bool {
        self.gives_way_since.is_some_and(|since| now.saturating_duration_since(since) > CONFLICT_WARNING_DELAY)
    }

    /// For how long processes with as many nodes and the same quorum have been able to lock. Processes that have ended
    /// count until the last of their locks has.
    pub(crate) fn in_use_for(&self, now: Instant) -> Duration {
        let Some(own) = self.own else { return Duration::ZERO };
        let same =
            self.live_entries(now).filter(|(entry, _)| entry.membership.size_and_quorum() == own.size_and_quorum());
        let in_use = same.map(|(entry, uptime)| uptime.saturating_sub(Duration::from_secs(entry.first_seen_s.into())));
        in_use.max().unwrap_or_default()
    }

    /// The entries whose processes may still hold a lock, each with the present uptime of the node that has it.
    fn live_entries(&self, now: Instant) -> impl Iterator<Item = (&MembershipRecord, Duration)> {
        let all = self.readings.iter().flatten().flat_map(move |reading| {
            let uptime = reading.uptime_at(now);
            reading.entries.keys().map(move |entry| (entry, uptime))
        });
        all.filter(|(entry, uptime)| is_live(entry, *uptime))
    }
}

/// Whether the entry's process may still hold a lock, at this uptime of the node that has the entry.
fn is_live(entry: &MembershipRecord, uptime: Duration) -> bool {
    let longest = u64::from(entry.membership.max_ttl_ms).div_ceil(1000);
    uptime.as_secs().saturating_sub(entry.last_seen_s.into()) <= ACTIVE_RECORD_MAX_AGE_S + longest
}

#[cfg(test)]
mod tests {
    use super::*;

    const LIST: Membership =
        Membership { node_count: 3, quorum: 2, max_ttl_ms: 60_000, servers: [0; crate::MAX_NODES] };
    const SINGLE: Membership = Membership { node_count: 1, quorum: 1, ..LIST };
    /// The uptime of the nodes, in seconds.
    const UPTIME: u32 = 1000;

    fn at(seconds: u64) -> Instant {
        Instant::from_nanos(seconds * 1_000_000_000)
    }

    /// A process with the servers 1, 2 and 3.
    fn lists() -> (Config, MembershipTracker) {
        let config = Config { tracks_membership: true, ..Config::new(3) };
        let mut lists = MembershipTracker::new(&config);
        lists.add_prefix("");
        (config, lists)
    }

    /// A process has reported a list with these servers from the second `since` until `ago` seconds before the reading.
    fn entry(list: Membership, servers: &[u32], since: u32, ago: u32) -> MembershipRecord {
        MembershipRecord {
            membership: list.with_servers(servers.iter().copied()),
            run_id_prefix: 1,
            first_seen_s: since,
            last_seen_s: UPTIME - ago,
        }
    }

    fn read(lists: &mut MembershipTracker, node: usize, entries: &[MembershipRecord]) {
        let records = vec![(Arc::from(":quorlock:nodes"), entries.to_vec())];
        let asked_at = lists.on_request_finished(node);
        lists.on_reply(at(0), node, (1, Duration::from_secs(UPTIME.into())), asked_at, Some(records));
    }

    /// Whether a lock needs more than a quorum. Each voter has a run and an uptime in seconds.
    fn compare(config: &Config, lists: &mut MembershipTracker, voters: &[(u32, u64)]) -> bool {
        let voter = |(run, uptime): &(u32, u64)| Voter { run_id_prefix: *run, uptime: Duration::from_secs(*uptime) };
        lists.detect_conflict(config, at(0), &voters.iter().map(voter).collect::<Vec<_>>(), Duration::ZERO);
        lists.has_conflict()
    }

    const OLD: [(u32, u64); 3] = [(1, 1000), (2, 1000), (3, 1000)];

    #[test]
    fn lists_whose_quorums_may_have_no_server_in_common_do_not_exclude_each_other() {
        let (config, mut lists) = lists();
        let five = Membership { node_count: 5, quorum: 3, ..LIST };
        for (list, servers, excludes) in [
            (LIST, &[1, 2, 3][..], true),
            (LIST, &[1, 2], true),
            (LIST, &[1, 2, 4], false),
            (LIST, &[1, 4], false),
            (Membership { quorum: 3, ..LIST }, &[1, 2, 4], true),
            (SINGLE, &[1], false),
            (five, &[1, 2, 3], true),
            (five, &[1, 2, 3, 4, 5], false),
        ] {
            read(&mut lists, 0, &[entry(list, servers, 2, 10)]);
            assert_eq!(compare(&config, &mut lists, &OLD), !excludes, "{servers:?}");
        }
        read(&mut lists, 0, &[entry(LIST, &[1, 2, 4], 2, 10)]);
        assert!(!compare(&config, &mut lists, &OLD[..2]), "the third node has no vote yet");
    }

    #[test]
    fn a_server_that_has_restarted_since_the_report_is_no_other_server() {
        let (config, mut lists) = lists();
        read(&mut lists, 0, &[entry(LIST, &[1, 2, 3], 2, 10)]);
        let restarted = |uptime| [(1, 1000), (2, 1000), (4, uptime)];
        assert!(!compare(&config, &mut lists, &restarted(5)));
        assert!(!compare(&config, &mut lists, &restarted(12)), "uptimes are not exact");
        assert!(!compare(&config, &mut lists, &[(1, 1000), (5, 5), (4, 5)]), "two have restarted");
        assert!(compare(&config, &mut lists, &restarted(13)), "both servers were up at once");
        read(&mut lists, 0, &[entry(SINGLE, &[1], 2, 10)]);
        assert!(compare(&config, &mut lists, &[(1, 1000), (5, 5), (4, 5)]), "two are new");
    }

    #[test]
    fn a_restart_of_our_server_does_not_hide_a_list_that_is_known_to_have_another_one() {
        let (config, mut lists) = lists();
        read(&mut lists, 0, &[entry(LIST, &[1, 2, 4], 2, 10)]);
        assert!(compare(&config, &mut lists, &OLD));
        assert!(!compare(&config, &mut lists, &OLD[..2]), "every quorum of the other list has one of these two");
        assert!(compare(&config, &mut lists, &[(1, 1000), (2, 1000), (5, 5)]));
        assert!(!compare(&config, &mut lists, &[(1, 1000), (2, 1000), (4, 1000)]), "our name leads there now");
    }

    #[test]
    fn in_the_first_seconds_of_all_servers_a_restart_may_be_another_server() {
        let (config, mut lists) = lists();
        let voters = [(1, 1000), (2, 1000), (4, 12)];
        read(&mut lists, 0, &[entry(LIST, &[1, 2, 3], UPTIME - 12, 11)]);
        let unguarded = Config { restart_guard: RestartGuard::Off, ..config.clone() };
        assert!(!compare(&unguarded, &mut lists, &voters));
        assert!(compare(&config, &mut lists, &voters));
    }

    #[test]
    fn entries_of_an_earlier_run_or_without_a_report_for_eleven_minutes_do_not_count() {
        let (config, mut lists) = lists();
        let alive = entry(SINGLE, &[1], 2, 660);
        for (entry, counts) in [
            (alive, true),
            (entry(SINGLE, &[1], 2, 661), false),
            (MembershipRecord { run_id_prefix: 2, ..alive }, false),
        ] {
            read(&mut lists, 0, &[entry]);
            assert_eq!(compare(&config, &mut lists, &OLD), counts, "{entry:?}");
        }
    }

    #[test]
    fn a_strange_program_that_writes_many_lists_hides_no_list_in_use() {
        let (config, mut lists) = lists();
        let mut entries: Vec<MembershipRecord> =
            (0..5000).map(|i| entry(Membership { max_ttl_ms: i, ..LIST }, &[1, 2, 3], 2, 20)).collect();
        entries.push(entry(SINGLE, &[1], 2, 0));
        read(&mut lists, 0, &entries);
        assert!(compare(&config, &mut lists, &OLD));
    }

    #[test]
    fn clients_are_warned_of_another_list_that_is_still_in_use_after_half_an_hour() {
        let (config, mut lists) = lists();
        let mut is_long = |now: u64, list| {
            let seen = UPTIME + now as u32;
            read(&mut lists, 0, &[MembershipRecord { last_seen_s: seen, ..entry(list, &[1], 2, 0) }]);
            let voters =
                OLD.map(|(run, uptime)| Voter { run_id_prefix: run, uptime: Duration::from_secs(uptime + now) });
            lists.detect_conflict(&config, at(now), &voters, Duration::ZERO);
            lists.has_lasting_conflict(at(now))
        };
        let mixed = [(1, SINGLE), (1000, SINGLE), (1500, LIST), (1600, SINGLE), (3400, SINGLE), (3401, SINGLE)];
        assert_eq!(mixed.map(|(now, list)| is_long(now, list)), [false, false, false, false, false, true]);
    }

    #[test]
    fn the_longest_use_counts_until_its_last_lock_has_ended() {
        let (_, mut lists) = lists();
        let in_use_for = |lists: &MembershipTracker, now| lists.in_use_for(at(now)).as_secs();
        assert_eq!(in_use_for(&lists, 0), 0);
        read(&mut lists, 0, &[entry(LIST, &[1, 2, 3], 900, 0)]);
        read(&mut lists, 1, &[entry(LIST, &[1, 2], 300, 100)]);
        read(&mut lists, 2, &[entry(SINGLE, &[3], 2, 0)]);
        assert_eq!(in_use_for(&lists, 5), 705);
        assert_eq!(in_use_for(&lists, 20), 720);
        assert_eq!(in_use_for(&lists, 21), 121, "two minutes ago, a process reported the list for the last time");
    }

    #[test]
    fn the_frequent_readings_of_a_probation_end_with_the_first_report() {
        let (_, mut lists) = lists();
        lists.on_connected(0);
        assert!(lists.take_read(at(5), 0).is_some());
        assert_eq!(lists.next_sync_at(), Some(at(6)));
        assert!(lists.take_write(at(5), 0, 1..4).is_some());
        assert_eq!(lists.next_sync_at(), Some(at(25)));
    }

    #[test]
    fn a_record_vouches_for_a_server_only_under_its_own_key_prefix() {
        let (_, mut lists) = lists();
        read(&mut lists, 0, &[entry(LIST, &[1, 2], 900, 0)]);
        assert_eq!([2, 3].map(|run| lists.lists_as_voter(run, at(0))), [true, false]);
        lists.add_prefix("tenant:");
        assert!(!lists.lists_as_voter(2, at(0)));
    }

    #[test]
    fn all_nodes_are_told_of_a_new_key_prefix_and_of_a_further_server() {
        let (config, mut lists) = lists();
        let take = |lists: &mut MembershipTracker, node| lists.take_write(at(0), node, 1..4);
        assert!((0..3).all(|node| take(&mut lists, node).is_some()));
        assert!(lists.is_syncing());
        (0..3).for_each(|node| read(&mut lists, node, &[]));
        lists.on_all_attempted();
        assert!(!lists.is_syncing());
        compare(&config, &mut lists, &OLD[..2]);
        lists.add_prefix("");
        assert!(take(&mut lists, 0).is_none(), "nothing new");
        compare(&config, &mut lists, &[(1, 1000), (4, 1000)]);
        assert!((0..3).all(|node| take(&mut lists, node).is_some()));
        assert!(!lists.is_syncing());
        lists.add_prefix("a:");
        lists.remove_prefix(":quorlock:nodes");
        assert_eq!(take(&mut lists, 0).map(|(_, keys)| keys), Some(Keys::one("a::quorlock:nodes")));
        read(&mut lists, 0, &[]);
        assert!(lists.is_syncing(), "that was the answer to the earlier request");
        read(&mut lists, 0, &[]);
        assert!(!lists.is_syncing());

        assert_eq!(lists.next_sync_at(), Some(at(20)));
        lists.tick(at(20), || false);
        assert_eq!(take(&mut lists, 0).map(|(_, keys)| keys.len()), Some(2));
    }
}
