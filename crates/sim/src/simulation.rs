//! The discrete-event loop, which executes one [`Plan`] on one thread and in virtual time.

use std::collections::{BTreeMap, BTreeSet};

use quorlock_core::{EngineInput, NodeStatus, RoundRule};

use crate::clock::Time;
use crate::event::SimEvent;
use crate::invariants::dead_holders::DeadHolder;
use crate::plan::generate::generate_plan;
use crate::plan::{DataLoss, Fault, FaultKind, Plan, Trigger};
use crate::rng::Rng;
use crate::strictness::Strictness;
use crate::trace::Trace;
use crate::world::call::{Calls, KEY_MASK_COUNT, KEYS};
use crate::world::link::Link;
use crate::world::process::Process;
use crate::world::server::SimServer;
use crate::world::transfer::TicketRecord;

/// A history with more events than this counts as a livelock.
const MAX_EVENTS: u64 = 4_000_000;

/// Executes the plan that a seed generates.
pub(crate) fn run_seed(seed: u64, strictness: Strictness) -> Outcome {
    run(generate_plan(seed), strictness)
}

/// Executes a plan, and records only the hash of its trace.
pub(crate) fn run(plan: Plan, strictness: Strictness) -> Outcome {
    Simulation::new(plan, strictness, Trace::new(false)).run()
}

/// Executes a plan, and also records its trace as text.
pub(crate) fn run_with_trace(plan: Plan, strictness: Strictness) -> Outcome {
    Simulation::new(plan, strictness, Trace::new(true)).run()
}

/// The result of one history.
#[derive(Default)]
pub(crate) struct Outcome {
    /// The hash of the trace, by which two histories can be compared.
    pub(crate) hash: u64,
    pub(crate) stats: Stats,
    /// The violation that has ended the history.
    pub(crate) violation: Option<Violation>,
    /// The violations that the [`Strictness`] has let pass: the first of each invariant.
    pub(crate) tolerated_violations: Vec<Violation>,
    /// The trace as text. Only [`run_with_trace`] records it.
    pub(crate) lines: Vec<String>,
}

/// A violated invariant.
#[derive(Clone, Debug)]
pub(crate) struct Violation {
    /// The invariant's name, as in [`crate::rules`].
    pub(crate) invariant: &'static str,
    pub(crate) message: String,
}

/// Counters that show how much a history has exercised.
#[derive(Clone, Debug, Default)]
pub(crate) struct Stats {
    /// The histories in which the processes use the membership records.
    pub(crate) histories_with_records: u64,
    pub(crate) histories_with_five_nodes: u64,
    pub(crate) events: u64,
    pub(crate) grants: u64,
    /// The requests that extend a lock on one node.
    pub(crate) extensions: u64,
    /// The grants by the rule of their round.
    pub(crate) normal_grants: u64,
    pub(crate) wide_grants: u64,
    pub(crate) full_restart_grants: u64,
    /// The transfers that have yielded a ticket, and the grants for a ticket.
    pub(crate) transfers: u64,
    pub(crate) redemptions: u64,
    /// The holders whose process has run its exit hook before they were done.
    pub(crate) exits_of_holders: u64,
    pub(crate) calls: u64,
    pub(crate) requests: u64,
    pub(crate) faults: u64,
}

impl Stats {
    pub(crate) fn add(&mut self, other: &Self) {
        self.histories_with_records += other.histories_with_records;
        self.histories_with_five_nodes += other.histories_with_five_nodes;
        self.extensions += other.extensions;
        self.normal_grants += other.normal_grants;
        self.events += other.events;
        self.grants += other.grants;
        self.wide_grants += other.wide_grants;
        self.full_restart_grants += other.full_restart_grants;
        self.transfers += other.transfers;
        self.redemptions += other.redemptions;
        self.exits_of_holders += other.exits_of_holders;
        self.calls += other.calls;
        self.requests += other.requests;
        self.faults += other.faults;
    }
}

/// The whole state of a running history: the simulated world, the event queue, and what the invariants remember.
///
/// A history has three phases. Until [`Plan::heal_at`], the calls run and the faults are injected. Then all faults end,
/// and each process acquires each key once more, to probe that the system has recovered. Finally, when nothing is left
/// to do, the simulation checks that nothing has leaked. A violation ends the history at once, unless the
/// [`Strictness`] tolerates it.
///
/// This file holds the loop. The event handlers are in [`crate::world`], and the checks in [`crate::invariants`].
pub(crate) struct Simulation {
    pub(crate) plan: Plan,
    pub(crate) now: Time,
    /// The scheduled events, ordered by time. A random number breaks ties, so that different seeds explore different
    /// orders of simultaneous events.
    events: BTreeMap<(Time, u64), SimEvent>,
    pub(crate) rng: Rng,

    pub(crate) servers: Vec<SimServer>,
    pub(crate) processes: Vec<Process>,
    /// One link for each pair of a process and a node; see [`Self::link`].
    pub(crate) links: Vec<Link>,
    pub(crate) calls: Calls,
    /// One record for each transfer that has begun.
    pub(crate) tickets: Vec<TicketRecord>,
    /// One flag for each fault of the plan.
    pub(crate) has_fault_started: Vec<bool>,
    /// Whether the faults have ended.
    pub(crate) is_healed: bool,

    pub(crate) trace: Trace,
    pub(crate) stats: Stats,
    /// For the statistics: the rule of each round that has asked a young server, by its lock id.
    pub(crate) young_rounds: BTreeMap<[u8; 16], RoundRule>,
    strictness: Strictness,
    /// The first violation that is not tolerated.
    pub(crate) violation: Option<Violation>,
    /// The first tolerated violation of each invariant.
    tolerated_violations: Vec<Violation>,

    /// For the error classes: the longest extra delay that a message has had a chance of so far.
    pub(crate) slowest_message_us: u64,
    /// For `ttl_held`: until when nobody may acquire a lock with `holdForTtl`, by permit index.
    pub(crate) hold_until: BTreeMap<usize, Time>,
    /// For `key_outlives_holder`: the holders that have died, until their validity ends.
    pub(crate) dead_holders: Vec<DeadHolder>,
    /// For `tokens_increase` and `tokens_unique`: the fencing tokens of all holders so far, by permit index.
    pub(crate) tokens: BTreeMap<usize, BTreeSet<u64>>,
    /// For `expires_after_crash`: when a request has last been sent that may set the ttl of a lock, by its id.
    pub(crate) ttl_sent_at: BTreeMap<[u8; 16], Time>,
    /// For `no_lost_rounds` and `no_jam`: when each round began, by its lock id.
    pub(crate) round_starts: BTreeMap<[u8; 16], Time>,
    /// For `progress`: since when each key has been free although a call waits for it.
    pub(crate) idle_since: [Option<Time>; KEYS.len()],
    /// For `succession`: since when each set of keys has been free, by key mask. `Time::MAX` while a key is taken.
    pub(crate) free_since: [Time; KEY_MASK_COUNT],
    /// For `succession`: since when calls have waited while no call holds any lock. Otherwise `Time::MAX`.
    pub(crate) unheld_since: Time,
}

impl Simulation {
    fn new(plan: Plan, strictness: Strictness, trace: Trace) -> Self {
        let seed = plan.seed;

        let servers = (0..plan.servers.len())
            .map(|index| {
                // Snapshots are only needed if a restart rolls the server's data back.
                let rolls_back = |fault: &Fault| match fault.kind {
                    FaultKind::Restart { server, data_loss: DataLoss::Since(_), .. } => server == index,
                    _ => false,
                };
                SimServer::new(&plan.servers[index], plan.faults.iter().any(rolls_back), plan.version_barrier_until)
            })
            .collect();

        let processes = (0..plan.processes.len())
            .map(|index| {
                let stream = if plan.has_cloned_processes { 0 } else { index as u64 };
                Process::new(&plan.process_config(index), &plan.processes[index], 0, seed, stream, 0)
            })
            .collect();

        let link_count = plan.processes.len() * plan.config.node_count;
        let node_count = plan.config.node_count;
        let links = (0..link_count)
            .map(|index| Link::new(seed, index as u64, index / node_count, index % node_count))
            .collect();

        Self {
            now: 0,
            events: BTreeMap::new(),
            rng: Rng::new(seed, 1),
            servers,
            processes,
            links,
            calls: Calls::new(&plan.ops),
            tickets: Vec::new(),
            has_fault_started: vec![false; plan.faults.len()],
            is_healed: false,
            trace,
            stats: Stats {
                histories_with_records: plan.config.tracks_membership.into(),
                histories_with_five_nodes: (plan.config.node_count == 5).into(),
                ..Stats::default()
            },
            young_rounds: BTreeMap::new(),
            strictness,
            violation: None,
            tolerated_violations: Vec::new(),
            slowest_message_us: plan.latency.slow_max_us,
            hold_until: BTreeMap::new(),
            dead_holders: Vec::new(),
            tokens: BTreeMap::new(),
            ttl_sent_at: BTreeMap::new(),
            round_starts: BTreeMap::new(),
            idle_since: [None; _],
            free_since: [0; _],
            unheld_since: Time::MAX,
            plan,
        }
    }

    fn run(mut self) -> Outcome {
        self.connect_all();
        self.schedule_plan();
        self.run_events();

        let Self { trace, stats, violation, tolerated_violations, .. } = self;
        Outcome { hash: trace.hash(), stats, violation, tolerated_violations, lines: trace.into_lines() }
    }

    /// Connects each process to its nodes, without any delay.
    fn connect_all(&mut self) {
        for process in 0..self.processes.len() {
            for node in self.plan.nodes_used_by(process) {
                let server = self.plan.addresses[node];
                let identity = self.servers[server].accept_connection(0, server);

                self.link(process, node).is_up = true;
                self.step(process, EngineInput::NodeStatusChanged { node, status: NodeStatus::Up(identity) });
                self.report_subscription(process, node);
            }
        }
    }

    /// Schedules the calls, the faults that have a fixed time, and the end of all faults.
    fn schedule_plan(&mut self) {
        for index in 0..self.plan.ops.len() {
            self.schedule(self.plan.ops[index].at, SimEvent::StartCall(index));
        }

        for index in 0..self.plan.faults.len() {
            if let Trigger::At(at) = self.plan.faults[index].trigger {
                self.schedule(at, SimEvent::StartFault(index));
            }
        }

        self.schedule(self.plan.heal_at, SimEvent::Heal);
    }

    fn run_events(&mut self) {
        while self.violation.is_none() {
            let next = if self.is_finished() { None } else { self.events.pop_first() };
            let Some(((at, _), event)) = next else {
                self.check_no_leaks();
                self.check_as_good_as_new();
                self.check_load();
                self.check_crowd();
                return;
            };

            self.now = at;
            self.stats.events += 1;
            if self.stats.events > MAX_EVENTS {
                self.violate("no_leaks", "the history never ends".to_owned());
                return;
            }

            self.dispatch(event);
            self.check_invariants();
        }
    }

    /// Whether the history is over although events are still scheduled. Processes refresh their membership records
    /// forever, so a history ends when the timers for that are all that is left.
    fn is_finished(&self) -> bool {
        self.events.values().all(|event| matches!(event, SimEvent::Timer { .. }))
            && !self.processes.iter().any(|process| process.engine.has_timer_besides_sync())
    }

    pub(crate) fn schedule(&mut self, at: Time, event: SimEvent) {
        self.events.insert((at, self.rng.next_u64()), event);
    }

    pub(crate) fn link(&mut self, process: usize, node: usize) -> &mut Link {
        &mut self.links[process * self.plan.config.node_count + node]
    }

    /// Returns the links from a process to all nodes.
    pub(crate) fn links_from(&self, process: usize) -> &[Link] {
        let node_count = self.plan.config.node_count;
        &self.links[process * node_count..][..node_count]
    }

    /// Replaces the node in an event with its [index in the engine](Plan::engine_node_index). Returns `None` if the
    /// process does not use that node.
    pub(crate) fn translate_for_engine(&self, process: usize, mut event: EngineInput) -> Option<EngineInput> {
        if let EngineInput::Reply { node, .. }
        | EngineInput::NodeStatusChanged { node, .. }
        | EngineInput::Lag { node, .. }
        | EngineInput::Notified { node, .. }
        | EngineInput::Subscribed { node, .. }
        | EngineInput::SubscriptionRefused { node, .. } = &mut event
        {
            *node = self.plan.engine_node_index(process, *node)?;
        }
        Some(event)
    }

    /// Records a violation, which ends the history after the current event unless it is tolerated.
    pub(crate) fn violate(&mut self, invariant: &'static str, message: String) {
        self.trace.record(self.now, [99, 0, 0], || format!("{invariant}: {message}"));

        if !self.strictness.tolerates(invariant) {
            self.violation.get_or_insert(Violation { invariant, message });
        } else if self.tolerated_violations.iter().all(|earlier| earlier.invariant != invariant) {
            self.tolerated_violations.push(Violation { invariant, message });
        }
    }

    /// Passes an event to its handler. If the receiving process is paused, or the event needs a JavaScript thread that
    /// is stalled, the event is buffered until that fault ends.
    pub(crate) fn dispatch(&mut self, event: SimEvent) {
        let recipient = match &event {
            SimEvent::StartCall(call)
            | SimEvent::FinishCall(call)
            | SimEvent::ExtendCall(call)
            | SimEvent::CancelCall(call) => Some((self.calls.process(*call), true)),
            event => event.recipient(),
        };
        if let Some((process, needs_js_thread)) = recipient {
            let process = &mut self.processes[process];
            if process.is_paused {
                process.buffered_events.push(event);
                return;
            }
            if needs_js_thread && process.is_stalled {
                process.buffered_js_events.push(event);
                return;
            }
        }

        match event {
            SimEvent::StartCall(call) => self.start_call(call),
            SimEvent::FinishCall(call) => self.finish_call(call),
            SimEvent::ExtendCall(call) => self.extend_call(call),
            SimEvent::CancelCall(call) => self.cancel_call(call),
            SimEvent::Timer { process, incarnation, at } => self.fire_timer(process, incarnation, at),
            SimEvent::DrainEvents { process, incarnation } => self.drain_events(process, incarnation),
            SimEvent::StartFault(index) => self.start_fault(index),
            SimEvent::EndFault(index) => self.end_fault(index),
            SimEvent::Heal => self.heal(),
            SimEvent::RestoreServers => self.end_minority_outage(),
            SimEvent::Request { process, node, epoch, run, sent, request } => {
                self.deliver_request(process, node, epoch, (run, sent), request);
            }
            SimEvent::OrphanRequest { node, run, request } => self.deliver_orphan(node, run, &request),
            SimEvent::Reply { process, node, epoch, envelope } => self.deliver_reply(process, node, epoch, envelope),
            SimEvent::Disconnected { process, node, epoch } => self.on_disconnected(process, node, epoch),
            SimEvent::Connect { process, node, incarnation } => self.connect(process, node, incarnation),
            SimEvent::Connected { process, node, epoch, incarnation, identity } => {
                self.on_connected(process, node, (epoch, incarnation), identity);
            }
            SimEvent::CheckTimeout { process, node, epoch } => self.check_timeout(process, node, epoch),
            SimEvent::Notification { process, node, epoch, notification } => {
                self.deliver_notification(process, node, epoch, notification)
            }
            SimEvent::StartServer { server, data_loss } => self.start_server(server, data_loss),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::rules::{Kind, RULES, Rule};

    /// Runs a history that begins with violations of these invariants.
    fn run_after_violating(invariants: &[&'static str], strictness: Strictness) -> Outcome {
        let mut simulation = Simulation::new(generate_plan(0), strictness, Trace::new(false));
        for invariant in invariants {
            simulation.violate(invariant, String::new());
        }
        simulation.run()
    }

    /// Returns the invariant that has ended a history, and those that were tolerated.
    fn names_of(outcome: &Outcome) -> (Option<&'static str>, Vec<&'static str>) {
        let tolerated = outcome.tolerated_violations.iter().map(|violation| violation.invariant).collect();
        (outcome.violation.as_ref().map(|violation| violation.invariant), tolerated)
    }

    #[test]
    fn a_tolerant_history_goes_on_after_any_service_rule_and_ends_at_any_safety_rule() {
        let full_length = run_seed(0, Strictness::Strict).stats.events;

        for &Rule { name, kind, .. } in RULES {
            assert_eq!(names_of(&run_after_violating(&[name], Strictness::Strict)), (Some(name), vec![]));

            let tolerant = run_after_violating(&[name], Strictness::Tolerant);
            let expected = match kind {
                Kind::Safety => ((Some(name), vec![]), 0),
                Kind::Service => ((None, vec![name]), full_length),
            };
            assert_eq!((names_of(&tolerant), tolerant.stats.events), expected);
        }
    }

    #[test]
    fn a_tolerated_violation_hides_neither_another_one_nor_a_second_holder() {
        let outcome = run_after_violating(&["progress", "progress", "order", "mutual_exclusion"], Strictness::Tolerant);
        assert_eq!(names_of(&outcome), (Some("mutual_exclusion"), vec!["progress", "order"]));
    }

    #[test]
    fn a_call_that_never_ends_breaks_a_safety_rule() {
        let mut simulation = Simulation::new(generate_plan(0), Strictness::Tolerant, Trace::new(false));
        // No engine knows of this call, so none answers it.
        let call = simulation.calls.add(simulation.plan.ops[0].clone(), false);
        simulation.calls.open(call);

        assert_eq!(names_of(&simulation.run()).0, Some("one_answer"));
    }
}
