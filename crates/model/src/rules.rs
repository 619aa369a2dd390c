//! What must be true in every state: sentences of `docs/guarantees.md` and `crates/core/src/redlock/mod.rs`.

use crate::clock::{MS, Time};
use crate::world::{ActionKind, Held, Process, RECOVERY, World};

pub(crate) const ONE_HOLDER: &str = "a key never has two valid locks at once";
pub(crate) const QUORUM: &str = "the holder stops relying on the lock before any of these nodes lets the key expire";
pub(crate) const NOTICED: &str = "`lock.isHeld` and `lock.signal.aborted` notice an expired lock";
pub(crate) const HEARD: &str = "a holder hears that its lock has ended before another process acquires it";
pub(crate) const TOO_LATE: &str = "a holder that comes back too late learns that it has lost its lock";
pub(crate) const EVERYWHERE: &str = "For up to half a second, a new lock may exist on only two of three servers";
pub(crate) const FREED: &str = "a released key is free at once";
pub(crate) const DEATH: &str = "If a process dies, its locks expire within their `ttl` plus 0.1 s";
pub(crate) const TOKENS: &str = "each holder has a larger token than earlier ones";
pub(crate) const AVAILABLE: &str = "Locking continues while a quorum of servers votes";

/// How long an event loop may be busy before it hears that a lock has ended.
const BUSY: Time = 35 * MS;

impl World<'_> {
    /// Returns a rule that is broken. `is_quiet`: nothing more happens at this time.
    pub(crate) fn check(&mut self, is_quiet: bool) -> Option<&'static str> {
        self.note_ends();
        self.note_superseded();
        for index in 0..self.processes.len() {
            for held in self.processes[index].held.iter().filter(|held| held.until > self.now) {
                if held.is_superseded && is_quiet && self.reaches_restarted_servers(index) {
                    return Some(TOO_LATE);
                }
                if held.has_missed_restart {
                    continue;
                }

                let is_rival = |rival: &&Held| rival.id != held.id && !rival.has_missed_restart && !rival.is_superseded;
                for rival in self.rivals(index).flat_map(|other| &other.held).filter(is_rival) {
                    if rival.until > self.now {
                        return Some(ONE_HOLDER);
                    }
                    if (rival.until..rival.until + BUSY).contains(&held.since) {
                        return Some(HEARD);
                    }
                }
                let keeps = |node: &usize| self.kept_until(*node, index, held.id) >= held.until || self.is_mute(*node);
                if (0..self.sites.len()).filter(keeps).count() < self.scope.programs[index].config.quorum {
                    return Some(QUORUM);
                }
            }
        }
        self.broken.or_else(|| if is_quiet && self.is_calm() { self.check_calm() } else { None })
    }

    /// Notes when each lock ends.
    fn note_ends(&mut self) {
        for index in 0..self.processes.len() {
            let (moment, clock) = (self.moment(index), &self.scope.programs[index].clock);
            for number in 0..self.processes[index].held.len() {
                let Held { slot, until, .. } = self.processes[index].held[number];
                let left = self.processes[index].core.remaining(moment, slot);
                let end = if left.is_zero() { until.min(self.now) } else { clock.time_of(moment + left) };
                if until <= self.now && !left.is_zero() {
                    self.broken = Some(NOTICED);
                } else if end != until {
                    self.process(index).held[number].until = end;
                }
            }
        }
    }

    /// Notes the locks that another process has got while their holders were missing a restart.
    fn note_superseded(&mut self) {
        for index in 0..self.processes.len() {
            for number in 0..self.processes[index].held.len() {
                let held = &self.processes[index].held[number];
                let is_later = |rival: &Held| rival.id != held.id && rival.since > held.since;
                let may_be_new = held.has_missed_restart && !held.is_superseded;
                if may_be_new && self.rivals(index).flat_map(|other| &other.held).any(is_later) {
                    self.process(index).held[number].is_superseded = true;
                }
            }
        }
    }

    /// The processes that lock a key of this one, and itself.
    fn rivals(&self, index: usize) -> impl Iterator<Item = &Process> {
        let keys = |process: usize| self.scope.programs[process].call.keys.iter();
        let share_a_key = move |other: &usize| keys(index).any(|key| keys(*other).any(|other| other == key));
        (0..self.processes.len()).filter(share_a_key).map(|other| &*self.processes[other])
    }

    /// Until when the server keeps all keys of a lock.
    fn kept_until(&self, node: usize, process: usize, id: quorlock_core::LockId) -> Time {
        let (server, clock) = (&self.sites[node].server, &self.scope.servers[node]);
        let end = |key| server.held_until(key, id).map_or(0, |ms| clock.time_of_wall_ms(ms + 1));
        self.scope.programs[process].call.keys.iter().map(end).min().unwrap_or(0)
    }

    /// Whether the server has restarted, and casts no vote.
    fn is_mute(&self, node: usize) -> bool {
        self.sites[node].restarts > 0 && !(0..self.processes.len()).any(|process| self.counts(process, node))
    }

    /// Returns a rule that is broken although nothing has gone wrong for some time.
    fn check_calm(&self) -> Option<&'static str> {
        let held = || self.processes.iter().flat_map(|process| &process.held);
        let is_old = |held: &Held| held.until > self.now && held.since + RECOVERY <= self.now;
        // A process that has lost its lock may leave its key on a server until it releases the lock.
        if held().any(is_old) && self.sites.iter().any(|site| site.server.locks().is_empty()) {
            return Some(EVERYWHERE);
        }
        // The last request of a connection that was cut may arrive after those of the next one.
        let may_be_left = self.left[ActionKind::Cut as usize] < self.scope.limits[ActionKind::Cut as usize]
            || self.processes.iter().any(|process| !process.waiting.is_empty());
        let keys = self.sites.iter().flat_map(|site| site.server.locks().keys().map(|key| site.server.holder(key)));
        let is_left = |id| !held().any(|held| held.id == id);
        (!may_be_left && keys.flatten().any(|(id, _)| is_left(id))).then_some(FREED)
    }

    /// Checks the fencing token of a new holder.
    pub(crate) fn check_token(&mut self, index: usize, token: u64) {
        if self.rivals(index).any(|rival| rival.token >= token) {
            self.broken = Some(TOKENS);
        }
        self.process(index).token = token;
    }

    /// Checks the locks of a process that dies now.
    pub(crate) fn check_death(&mut self, index: usize) {
        let program = &self.scope.programs[index];
        let latest = self.now + program.call.ttl.max(program.extension).as_nanos() as Time + 100 * MS;
        let is_late = |held: &Held| (0..self.sites.len()).any(|node| self.kept_until(node, index, held.id) > latest);
        if self.processes[index].held.iter().any(is_late) {
            self.broken = Some(DEATH);
        }
    }
}
