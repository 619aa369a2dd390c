//! Which actions are enabled in a state.

use super::World;
use crate::action::{Action, ActionKind};
use crate::clock::{SECOND, Time};
use crate::ticket::TicketState;

/// A process that has run for this long detects a server's restart even if it has never been connected to that server.
const MIN_AGE_TO_DETECT_RESTART: Time = 2 * SECOND;

impl World<'_> {
    /// Returns the next delivery or timer that is due, or `None` if the world is quiescent.
    pub(crate) fn next_due_action(&self) -> Option<Action> {
        for (target, link) in self.links.iter().enumerate() {
            if !link.requests.is_empty() && !link.delays_requests {
                return Some(Action { kind: ActionKind::DeliverRequest, target });
            }
            if !link.inbound.is_empty() && !link.delays_replies && self.link_owner(target).is_running() {
                return Some(Action { kind: ActionKind::DeliverInbound, target });
            }
        }

        let is_timer_due = |process: &usize| self.next_timer(*process).is_some_and(|at| at <= self.now);
        (0..self.processes.len()).find(is_timer_due).map(|target| Action { kind: ActionKind::Tick, target })
    }

    /// Returns the action that delays a due message instead of delivering it, if that delay is enabled.
    pub(crate) fn delay_instead_of(&self, due: Action) -> Option<Action> {
        let kind = match due.kind {
            ActionKind::DeliverRequest => ActionKind::DelayRequests,
            ActionKind::DeliverInbound => ActionKind::DelayReplies,
            _ => return None,
        };

        let delay = Action { kind, target: due.target };
        self.is_enabled(delay).then_some(delay)
    }

    /// Returns the actions that are enabled in a quiescent state.
    pub(crate) fn choices(&self) -> impl Iterator<Item = Action> {
        const ON_PROCESS: &[ActionKind] = &[
            ActionKind::StartProcess,
            ActionKind::Acquire,
            ActionKind::Extend,
            ActionKind::Release,
            ActionKind::Transfer,
            ActionKind::Crash,
            ActionKind::Pause,
            ActionKind::Resume,
        ];
        const ON_LINK: &[ActionKind] = &[ActionKind::EndDelay, ActionKind::ResetConnection, ActionKind::Partition];
        const ON_SERVER: &[ActionKind] = &[ActionKind::RestartServer];

        let on_each_target = |kinds: &'static [ActionKind], target_count: usize| {
            kinds.iter().flat_map(move |kind| (0..target_count).map(move |target| Action { kind: *kind, target }))
        };

        on_each_target(ON_PROCESS, self.processes.len())
            .chain(on_each_target(ON_LINK, self.links.len()))
            .chain(on_each_target(ON_SERVER, self.servers.len()))
            .chain([Action::ADVANCE_TIME])
            .filter(|action| self.is_enabled(*action))
    }

    fn is_enabled(&self, action: Action) -> bool {
        let Action { kind, target } = action;
        if let Some(node) = (0..self.scope.young_servers).find(|node| self.servers[*node].restart_count == 0) {
            return kind == ActionKind::RestartServer && target == node;
        }
        if self.now < self.scope.start_time {
            return kind == ActionKind::AdvanceTime;
        }

        if kind.has_budget() && self.budget[kind as usize] == 0 {
            return false;
        }
        if self.affected_server(action).is_some_and(|server| server >= self.eligible_servers) {
            return false;
        }

        match kind {
            ActionKind::Acquire => {
                let program = &self.scope.programs[target];
                let process = &self.processes[target];
                // Only a call that is willing to wait may overlap another call of its process.
                let may_begin = !process.has_open_calls() || !program.params.retry.wait.is_zero();
                let lacks_ticket = program.is_receiver() && !self.ticket.is_issued();
                process.is_running() && process.call_count < program.max_calls && may_begin && !lacks_ticket
            }
            ActionKind::Extend => self.is_running_holder(target),
            ActionKind::Release => self.is_running_holder(target) && !self.is_to_transfer(target),
            ActionKind::Transfer => self.is_running_holder(target) && self.is_to_transfer(target),
            ActionKind::Crash | ActionKind::Pause => {
                self.processes[target].is_running() && self.processes[target].has_open_calls()
            }
            ActionKind::Resume => self.processes[target].is_paused,
            ActionKind::StartProcess => !self.processes[target].has_started,
            ActionKind::EndDelay => self.links[target].is_delayed() || !self.links[target].orphans.is_empty(),
            ActionKind::ResetConnection => self.links[target].is_up() && !self.link_owner(target).is_dead,
            ActionKind::Partition => {
                let link = &self.links[target];
                let process = self.link_owner(target);
                (link.is_up() || !process.has_started) && !link.has_unnoticed_partition && !process.is_dead
            }
            ActionKind::RestartServer => self.may_restart(target),
            ActionKind::AdvanceTime => self.now < self.scope.end_time,
            _ => true,
        }
    }

    fn is_running_holder(&self, process: usize) -> bool {
        self.processes[process].is_running() && !self.processes[process].locks.is_empty()
    }

    /// Whether the next lock that a process is done with is transferred instead of released.
    fn is_to_transfer(&self, process: usize) -> bool {
        self.scope.programs[process].is_sender && self.ticket == TicketState::Unused
    }

    /// Returns the server that a fault affects, and thereby distinguishes from the other servers.
    pub(super) fn affected_server(&self, action: Action) -> Option<usize> {
        match action.kind {
            ActionKind::DelayRequests
            | ActionKind::DelayReplies
            | ActionKind::ResetConnection
            | ActionKind::Partition => Some(self.link_ends(action.target).1),
            ActionKind::RestartServer => Some(action.target),
            _ => None,
        }
    }

    /// Whether a restart of this server stays within the assumptions of the guarantees.
    ///
    /// Every live process must be able to detect the restart, by itself or through the membership records. Unless the
    /// scope allows concurrent restarts, it must also trust all other servers that have lost keys.
    fn may_restart(&self, node: usize) -> bool {
        let mut live_processes = (0..self.processes.len()).filter(|process| !self.processes[*process].is_dead);

        live_processes.all(|process| {
            let was_connected = self.links_from(process)[node].connection_count > 0;
            let is_old_enough = self.now >= MIN_AGE_TO_DETECT_RESTART && !self.scope.programs[process].starts_late;
            let can_detect = was_connected || is_old_enough || self.scope.tracks_membership();

            let has_recovered =
                |other: usize| other == node || !self.has_lost_keys(other) || self.trusts(process, other);
            can_detect && (self.scope.allows_concurrent_restarts || (0..self.servers.len()).all(has_recovered))
        })
    }
}
