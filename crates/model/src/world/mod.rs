//! One state of the whole system, and the transitions that lead from it to other states.
//!
//! The processes run the real engine, and the servers are the same in-memory servers as in the simulator. The network
//! is simpler than there: a message takes no time, unless the search chooses to delay it.

mod choices;
mod transitions;

use std::collections::VecDeque;
use std::hash::BuildHasher;

use foldhash::quality::FixedState;
use quorlock_core::{
    ClientId, Engine, Instant, LockId, MemoryServer, NodeState, ReplyEnvelope, Request, RequestId, RestartGuard,
    RoundRule, SlotIndex,
};

use crate::action::Budget;
use crate::clock::{MS, Time};
use crate::scope::{Program, Scope};
use crate::shared::Shared;
use crate::ticket::TicketState;

/// How long the system may take to recover after the last fault.
pub(crate) const RECOVERY_TIME: Time = 500 * MS;

/// The state of all processes, servers and links at one point in a history.
///
/// The search clones the world at every branch, while an action changes only a small part of it. The parts are
/// therefore [`Shared`] and copied on write, which is why the code avoids mutable access unless something
/// really changes.
///
/// There are two sorts of actions. Deliveries and timers are *due*: they happen at once and in a fixed order, except
/// that a delivery may be delayed instead. When nothing is due, the world is *quiescent*, and the search tries each of
/// its [choices](Self::choices): a call, a release, a fault, or letting time pass.
#[derive(Clone)]
pub(crate) struct World<'a> {
    pub(crate) scope: &'a Scope,
    pub(crate) now: Time,
    pub(crate) processes: Vec<Shared<Process>>,
    /// Node `n` of every process is server `n`.
    pub(crate) servers: Vec<Shared<Server>>,
    /// One link for each pair of a process and a server; see [`Self::link_ends`].
    pub(crate) links: Vec<Shared<Link>>,
    pub(crate) ticket: TicketState,
    /// What remains of the scope's budget.
    pub(crate) budget: Budget,
    /// From when the system must have recovered, unless another fault occurs.
    stable_from: Time,
    /// Faults may affect only this many servers, counted from the first. This is a symmetry reduction: servers that no
    /// fault has affected are interchangeable, so it is enough to try the first of them.
    eligible_servers: usize,
    /// How many random numbers each process has drawn since time last advanced.
    draw_counts: Vec<u64>,
    /// A rule that was violated during an action, which [`Self::check_rules`] then reports.
    pub(crate) violated_rule: Option<&'static str>,
}

/// A client process: its engine, and what its application knows.
#[derive(Clone, Hash)]
pub(crate) struct Process {
    pub(crate) engine: Engine,
    client: ClientId,
    call_count: i64,
    pub(crate) waiters: Vec<Waiter>,
    /// Oldest first.
    pub(crate) locks: Vec<HeldLock>,
    /// The fencing token of its latest lock, or 0.
    pub(crate) last_token: u64,
    /// Whether it waits for the result of a transfer.
    pub(crate) is_transferring: bool,
    is_dead: bool,
    is_paused: bool,
    has_started: bool,
}

impl Process {
    fn new(program: &Program) -> Self {
        let mut engine = Engine::new(program.config.clone());
        let client = engine.add_client(program.clock.monotonic(0), "").expect("a new engine has room for a client");

        Self {
            engine,
            client,
            call_count: 0,
            waiters: Vec::new(),
            locks: Vec::new(),
            last_token: 0,
            is_transferring: false,
            is_dead: false,
            is_paused: false,
            has_started: !program.starts_late,
        }
    }

    fn is_running(&self) -> bool {
        self.has_started && !self.is_dead && !self.is_paused
    }

    fn has_open_calls(&self) -> bool {
        !self.locks.is_empty() || !self.waiters.is_empty() || self.is_transferring
    }
}

/// A call that has been neither granted nor failed.
#[derive(Clone, Hash, PartialEq, Eq)]
pub(crate) struct Waiter {
    slot: SlotIndex,
    /// Whether nothing stood in the way of the call when it began. It may then fail only because of a later fault.
    is_uncontended: bool,
}

/// A lock that a process was granted and has not released. It may have expired or been lost.
#[derive(Clone, Hash)]
pub(crate) struct HeldLock {
    pub(crate) slot: SlotIndex,
    pub(crate) id: LockId,
    pub(crate) granted_at: Time,
    /// When the validity ends or has ended, in true time. [`World::check_rules`] updates it after each action.
    pub(crate) valid_until: Time,
    /// Whether time has passed while the holder could not reach a restarted server, and only the reclaim period
    /// protected it. `docs/explanation/guarantees.md` admits that another process may then acquire the key.
    pub(crate) has_missed_restart: bool,
    /// Whether another process has in fact acquired the key in that situation.
    pub(crate) is_superseded: bool,
    /// Whether time has passed while the holder could not reach a restarted server that may have voted in a wide round.
    /// Its grant mark then blocks the repair until the next extension.
    pub(crate) may_meet_grant_mark: bool,
}

#[derive(Clone, Default, Hash)]
pub(crate) struct Server {
    pub(crate) store: MemoryServer,
    pub(crate) restart_count: u32,
    /// When the server last restarted, or 0.
    started_at: Time,
}

/// The succession of connections between one process and one server, with a FIFO queue in each direction.
///
/// When a connection closes, an [`Inbound::ConnectionChange`] is queued behind its replies. On receiving it, the
/// process fails its requests in flight, and a second `ConnectionChange` is queued, which stands for the handshake of
/// the next connection. The link is therefore up exactly if no such entry is queued. A new link begins before its
/// handshake.
#[derive(Clone, Default, Hash)]
pub(crate) struct Link {
    /// The requests on their way to the server.
    pub(crate) requests: VecDeque<Request>,
    /// What is on its way to the process.
    pub(crate) inbound: VecDeque<Inbound>,
    delays_requests: bool,
    delays_replies: bool,
    /// The requests whose reply the process has not received.
    in_flight: VecDeque<RequestId>,
    /// How many handshakes have completed.
    pub(crate) connection_count: u64,
    /// Whether the process knows that it has no connection.
    is_disconnected: bool,
    /// Whether a partition has begun that the process has not noticed yet.
    has_unnoticed_partition: bool,
    /// The requests of closed connections that may still reach the server. Nobody receives their replies.
    orphans: VecDeque<Request>,
}

#[derive(Clone, Hash)]
pub(crate) enum Inbound {
    Reply(ReplyEnvelope),
    /// The connection closes, or the next connection opens if the process already knows that it has none.
    ConnectionChange,
}

impl Link {
    fn is_up(&self) -> bool {
        self.inbound.iter().all(|inbound| matches!(inbound, Inbound::Reply(_)))
    }

    fn is_delayed(&self) -> bool {
        self.delays_requests || self.delays_replies
    }

    /// Closes the connection, and turns the requests on their way into orphans.
    fn reset(&mut self) {
        self.orphans.append(&mut self.requests);
        self.delays_requests = false;

        if self.is_up() {
            self.inbound.push_back(Inbound::ConnectionChange);
        }
    }
}

// The initial state, and queries.
impl<'a> World<'a> {
    pub(crate) fn new(scope: &'a Scope) -> Self {
        let process_count = scope.programs.len();
        let server_count = scope.server_clocks.len();

        let new_link = |index: usize| Link {
            inbound: [Inbound::ConnectionChange].into(),
            delays_replies: scope.links_delaying_replies.contains(&index),
            is_disconnected: true,
            ..Link::default()
        };
        let empty_server = Shared::new(Server::default());
        let are_servers_interchangeable = scope.links_delaying_requests.is_empty()
            && scope.links_delaying_replies.is_empty()
            && scope.server_clocks.iter().all(|clock| clock.wall == scope.server_clocks[0].wall);

        let mut world = Self {
            scope,
            now: 0,
            processes: scope.programs.iter().map(Process::new).map(Shared::new).collect(),
            servers: vec![empty_server; server_count],
            links: (0..process_count * server_count).map(new_link).map(Shared::new).collect(),
            ticket: TicketState::Unused,
            budget: scope.budget,
            stable_from: 0,
            eligible_servers: if are_servers_interchangeable { 1 } else { server_count },
            draw_counts: vec![0; process_count],
            violated_rule: None,
        };

        for process in (0..process_count).filter(|process| !scope.programs[*process].starts_late) {
            world.start_process(process);
        }
        world
    }

    /// Returns the hash by which the search recognizes this state. The pattern must name every field, because the
    /// search explores only one of two states that differ in an omitted field.
    pub(crate) fn fingerprint(&self) -> u64 {
        let Self {
            // It is the same in all states.
            scope: _,
            // The search compares it separately.
            budget: _,
            // The search ends as soon as it is set.
            violated_rule: _,
            now,
            processes,
            servers,
            links,
            ticket,
            stable_from,
            eligible_servers,
            draw_counts,
        } = self;
        // It does not matter how long ago the system became stable.
        let stable_in = stable_from.saturating_sub(*now);

        FixedState::default().hash_one((
            now,
            processes,
            servers,
            links,
            ticket,
            stable_in,
            eligible_servers,
            draw_counts,
        ))
    }

    pub(crate) fn process_mut(&mut self, index: usize) -> &mut Process {
        self.processes[index].make_mut()
    }

    fn server_mut(&mut self, index: usize) -> &mut Server {
        self.servers[index].make_mut()
    }

    fn link_mut(&mut self, index: usize) -> &mut Link {
        self.links[index].make_mut()
    }

    /// Returns the process and the server that a link connects.
    pub(crate) fn link_ends(&self, link: usize) -> (usize, usize) {
        (link / self.servers.len(), link % self.servers.len())
    }

    /// Returns the process at one end of a link.
    fn link_owner(&self, link: usize) -> &Process {
        &self.processes[self.link_ends(link).0]
    }

    /// Returns the links from a process to all servers.
    fn links_from(&self, process: usize) -> &[Shared<Link>] {
        &self.links[process * self.servers.len()..][..self.servers.len()]
    }

    /// Reads the monotonic clock of a process.
    pub(crate) fn local_now(&self, process: usize) -> Instant {
        self.scope.programs[process].clock.monotonic(self.now)
    }

    /// Returns the true time at which the timer of a process is due, or `None` if it has no timer or is not running.
    fn next_timer(&self, process: usize) -> Option<Time> {
        if !self.processes[process].is_running() {
            return None;
        }

        let deadline = self.processes[process].engine.next_timer()?;
        Some(self.scope.programs[process].clock.time_of(deadline))
    }

    /// Whether a process can exchange messages without delay with every server that has restarted.
    pub(crate) fn reaches_restarted_servers(&self, process: usize) -> bool {
        let reaches = |link: &Link| self.processes[process].is_running() && link.is_up() && !link.is_delayed();
        self.links_from(process)
            .iter()
            .zip(&self.servers)
            .all(|(link, server)| server.restart_count == 0 || reaches(link))
    }

    /// Whether the system has had [`RECOVERY_TIME`] to recover from the last fault or expiry.
    pub(crate) fn is_stable(&self) -> bool {
        self.now >= self.stable_from
    }

    /// Whether any link is down or delayed, or any process is not running.
    fn has_ongoing_fault(&self) -> bool {
        let is_healthy = |link: &Shared<Link>| link.is_up() && !link.is_delayed() && link.orphans.is_empty();
        !self.links.iter().all(is_healthy) || !self.processes.iter().all(|process| process.is_running())
    }

    fn can_ask(&self, process: usize, node: usize) -> bool {
        self.links_from(process)[node].is_up() && !self.processes[process].is_dead
    }

    /// Whether a process is connected to a node and counts its votes towards a quorum.
    pub(crate) fn trusts(&self, process: usize, node: usize) -> bool {
        let (state, _) = self.processes[process].engine.node_state(self.local_now(process), node);
        self.can_ask(process, node) && matches!(state, NodeState::Up | NodeState::Refusing)
    }

    /// Returns the rule by which a call of this process would win now, if only the nodes that `grant` its keys did so.
    pub(crate) fn winning_rule(&self, process: usize, grant: impl Fn(usize) -> bool) -> Option<RoundRule> {
        let nodes = (0..self.servers.len()).filter(|node| self.can_ask(process, *node) && grant(*node)).collect();
        let ttl = self.scope.programs[process].params.ttl;
        self.processes[process].engine.winning_rule(self.local_now(process), ttl, nodes)
    }

    /// Whether a server has restarted at a time at which it could lose locks.
    fn has_lost_keys(&self, node: usize) -> bool {
        self.servers[node].restart_count > u32::from(node < self.scope.young_servers)
    }

    /// Whether a restarted server may vote again before the locks that it has forgotten have expired, and no other
    /// server remembers them. Safety then depends on the holders repairing their keys within the reclaim period.
    fn depends_on_reclaim_period(&self) -> bool {
        self.scope.programs[0].config.restart_guard == RestartGuard::Reclaim
            || (0..self.servers.len()).all(|node| self.has_lost_keys(node))
    }
}
