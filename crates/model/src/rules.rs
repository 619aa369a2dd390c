//! The invariants that must hold in every state.
//!
//! Each rule is named by the sentence that it checks, which is quoted from `docs/explanation/guarantees.md` or from the
//! safety arguments in the core's `redlock/mod.rs` and `held/transfer.rs`.

use quorlock_core::{LockId, RoundRule};

use crate::action::ActionKind;
use crate::clock::{MS, Time};
use crate::world::{HeldLock, Process, RECOVERY_TIME, World};

const MUTUAL_EXCLUSION: &str = "a key never has two valid locks at once";
const QUORUM_HOLDS_KEY: &str = "the holder stops relying on the lock before any of these nodes lets the key expire";
const EXPIRY_IS_FINAL: &str = "`lock.isHeld` and `lock.signal.aborted` notice an expired lock";
const HOLDER_LEARNS_FIRST: &str = "a holder hears that its lock has ended before another process acquires it";
const LATE_HOLDER_LOSES: &str = "a holder that comes back too late learns that it has lost its lock";
const REPAIRED_ON_ALL_NODES: &str = "For up to half a second, a new lock may exist on only two of three servers";
const RELEASE_FREES_KEY: &str = "a released key is free at once";
const EXPIRES_AFTER_CRASH: &str = "If a process dies, its locks expire within their `ttl` plus 0.1 s";
const TOKENS_INCREASE: &str = "each holder has a larger token than earlier ones";
pub(crate) const REDEEMED_ONCE: &str = "A ticket is redeemed at most once";
pub(crate) const NOBODY_IN_BETWEEN: &str = "Nobody holds the key in between";
pub(crate) const AVAILABILITY: &str = "Locking continues while a quorum of servers votes";

/// How long a busy event loop may take to notice that its lock has ended. No rival may acquire the key in that time.
const MAX_EVENT_LOOP_DELAY: Time = 35 * MS;

impl World<'_> {
    /// Updates what is known about the held locks, and returns a rule that this state violates. Some rules apply only
    /// if the state `is_quiescent`, which means that no message or timer is due.
    pub(crate) fn check_rules(&mut self, is_quiescent: bool) -> Option<&'static str> {
        self.update_validity();
        self.mark_superseded_locks();

        for (index, process) in self.processes.iter().enumerate() {
            for lock in process.locks.iter().filter(|lock| lock.valid_until > self.now) {
                if let Some(rule) = self.check_valid_lock(index, lock, is_quiescent) {
                    return Some(rule);
                }
            }
        }

        if self.violated_rule.is_some() {
            return self.violated_rule;
        }
        if is_quiescent && self.is_stable() { self.check_stable_state() } else { None }
    }

    /// Checks the safety of a lock that its holder believes to be valid.
    fn check_valid_lock(&self, process: usize, lock: &HeldLock, is_quiescent: bool) -> Option<&'static str> {
        // A holder that has missed a restart is exempt from mutual exclusion. But once it reaches the server again, it
        // must find out whether a rival has acquired the key in the meantime.
        if lock.is_superseded && is_quiescent && self.reaches_restarted_servers(process) {
            return Some(LATE_HOLDER_LOSES);
        }
        if lock.has_missed_restart {
            return None;
        }

        let competes = |rival: &&HeldLock| rival.id != lock.id && !rival.has_missed_restart && !rival.is_superseded;
        let is_shared = |process: usize| self.scope.programs[process].params.mode.is_shared();
        let rivals = self.contender_indices(process).filter(|other| !(is_shared(process) && is_shared(*other)));
        for rival in rivals.flat_map(|other| &self.processes[other].locks).filter(competes) {
            if rival.valid_until > self.now {
                return Some(MUTUAL_EXCLUSION);
            }
            if (rival.valid_until..rival.valid_until + MAX_EVENT_LOOP_DELAY).contains(&lock.granted_at) {
                return Some(HOLDER_LEARNS_FIRST);
            }
        }

        (!self.is_protected(process, lock)).then_some(QUORUM_HOLDS_KEY)
    }

    /// Whether a quorum has the keys of a lock until its validity ends.
    ///
    /// A restarted server protects the lock as well as if it still had the keys, provided that it does not count
    /// towards a quorum, and cannot complete a round that needs more votes either.
    fn is_protected(&self, process: usize, lock: &HeldLock) -> bool {
        let quorum = self.scope.programs[process].config.quorum;
        let has_keys = |node: usize| self.keys_expire_at(node, process, lock.id) >= lock.valid_until;
        let nodes = || 0..self.servers.len();
        if nodes().filter(|node| has_keys(*node)).count() >= quorum {
            return true;
        }

        let wins_with_young_servers =
            |rival| self.winning_rule(rival, |node| !has_keys(node)).is_some_and(|rule| rule != RoundRule::Normal);
        nodes().filter(|node| has_keys(*node) || self.is_distrusted(*node)).count() >= quorum
            && !self.contender_indices(process).any(wins_with_young_servers)
    }

    /// Reads from the engines until when each lock is valid, and checks that no lock has become valid again.
    fn update_validity(&mut self) {
        for process in 0..self.processes.len() {
            let local_now = self.local_now(process);
            let clock = &self.scope.programs[process].clock;

            for index in 0..self.processes[process].locks.len() {
                let HeldLock { slot, valid_until: previous, .. } = self.processes[process].locks[index];
                let remaining = self.processes[process].engine.remaining(local_now, slot);
                let valid_until =
                    if remaining.is_zero() { previous.min(self.now) } else { clock.time_of(local_now + remaining) };

                if previous <= self.now && !remaining.is_zero() {
                    self.violated_rule = Some(EXPIRY_IS_FINAL);
                } else if valid_until != previous {
                    self.process_mut(process).locks[index].valid_until = valid_until;
                }
            }
        }
    }

    /// Marks the locks whose key a rival has acquired while their holder was missing a restart.
    fn mark_superseded_locks(&mut self) {
        for process in 0..self.processes.len() {
            for index in 0..self.processes[process].locks.len() {
                let lock = &self.processes[process].locks[index];
                if !lock.has_missed_restart || lock.is_superseded {
                    continue;
                }

                let is_newer = |rival: &HeldLock| rival.id != lock.id && rival.granted_at > lock.granted_at;
                if self.contenders(process).flat_map(|contender| &contender.locks).any(is_newer) {
                    self.process_mut(process).locks[index].is_superseded = true;
                }
            }
        }
    }

    /// Returns the processes that have a key in common with this process, including the process itself.
    fn contenders(&self, process: usize) -> impl Iterator<Item = &Process> {
        self.contender_indices(process).map(|other| &*self.processes[other])
    }

    fn contender_indices(&self, process: usize) -> impl Iterator<Item = usize> {
        let keys = |process: usize| self.scope.programs[process].params.keys.iter();
        let has_common_key = move |other: &usize| keys(process).any(|own| keys(*other).any(|key| key == own));

        (0..self.processes.len()).filter(has_common_key)
    }

    /// Returns the true time at which the first of a lock's keys expires on a node, or 0 if the node lacks any of them.
    fn keys_expire_at(&self, node: usize, process: usize, id: LockId) -> Time {
        let store = &self.servers[node].store;
        let clock = &self.scope.server_clocks[node];
        let expires_at = |key| store.held_until(key, id).map_or(0, |expiry_ms| clock.time_of_wall_ms(expiry_ms + 1));

        self.scope.programs[process].params.keys.iter().map(expires_at).min().unwrap_or(0)
    }

    /// Whether a server has restarted, and no process counts its vote towards a quorum.
    fn is_distrusted(&self, node: usize) -> bool {
        self.servers[node].restart_count > 0 && !(0..self.processes.len()).any(|process| self.trusts(process, node))
    }

    /// Checks the rules that apply only once the system has recovered from all faults.
    fn check_stable_state(&self) -> Option<&'static str> {
        let locks = || self.processes.iter().flat_map(|process| &process.locks);

        // The key need not belong to the valid lock: a process that has lost its lock may leave its own key on a server
        // until it releases that lock.
        let has_settled = |lock: &HeldLock| {
            lock.valid_until > self.now && lock.granted_at + RECOVERY_TIME <= self.now && !lock.may_meet_grant_mark
        };
        if locks().any(has_settled) && self.servers.iter().any(|server| server.store.locks().is_empty()) {
            return Some(REPAIRED_ON_ALL_NODES);
        }

        // A key without a holder may belong to a waiter's round. Or it may come from the last request of a connection
        // that was reset, because that request can arrive after the release on the next connection.
        let reset = ActionKind::ResetConnection as usize;
        let has_reset_connection = self.budget[reset] < self.scope.budget[reset];
        if has_reset_connection || self.processes.iter().any(|process| !process.waiters.is_empty()) {
            return None;
        }

        let mut stored_locks = self
            .servers
            .iter()
            .flat_map(|server| server.store.locks().keys().filter_map(|key| server.store.holder(key)));
        let has_no_holder = |id| !locks().any(|lock| lock.id == id);
        let is_in_transit = |id| id == self.scope.ticket.id && self.ticket.is_in_transit();
        stored_locks.any(|(id, _)| has_no_holder(id) && !is_in_transit(id)).then_some(RELEASE_FREES_KEY)
    }

    /// Checks and records the fencing token of a new holder.
    pub(crate) fn check_token(&mut self, process: usize, token: u64) {
        if self.contenders(process).any(|contender| contender.last_token >= token) {
            self.violated_rule = Some(TOKENS_INCREASE);
        }
        self.process_mut(process).last_token = token;
    }

    /// Checks and records what a grant to this process means for the ticket. A scope with a ticket has only one key.
    pub(crate) fn check_ticket(&mut self, process: usize) {
        if self.scope.programs[process].is_receiver() {
            self.violated_rule = self.ticket.redeem().or(self.violated_rule);
        } else {
            self.ticket.on_granted_to_stranger();
        }
    }

    /// Checks that the keys of a process that crashes now will expire in time.
    pub(crate) fn check_expires_after_crash(&mut self, process: usize) {
        let program = &self.scope.programs[process];
        let deadline = self.now + program.params.ttl.max(program.extension_ttl).as_nanos() as Time + 100 * MS;

        let outlives_deadline = |lock: &HeldLock| {
            (0..self.servers.len()).any(|node| self.keys_expire_at(node, process, lock.id) > deadline)
        };
        if self.processes[process].locks.iter().any(outlives_deadline) {
            self.violated_rule = Some(EXPIRES_AFTER_CRASH);
        }
    }
}
