//! One history: carries out a plan event by event, on one thread and without a real clock.

use std::collections::{BTreeMap, BTreeSet};

use quorlock_core::{Event, NodeStatus};

use crate::clock::Time;
use crate::event::SimEvent;
use crate::plan::generate;
use crate::plan::{DataLoss, FaultKind, Plan};
use crate::rng::Rng;
use crate::trace::Trace;
use crate::world::call::Calls;
use crate::world::link::Link;
use crate::world::process::Process;
use crate::world::server::SimServer;

/// A history with more events than this never ends.
const EVENTS_MAX: u64 = 4_000_000;

/// A promise that was not kept.
#[derive(Clone, Debug)]
pub(crate) struct Violation {
    pub(crate) invariant: &'static str,
    pub(crate) text: String,
}

/// What happened in a history, in numbers.
#[derive(Clone, Debug, Default)]
pub(crate) struct Stats {
    pub(crate) events: u64,
    pub(crate) grants: u64,
    pub(crate) calls: u64,
    pub(crate) requests: u64,
    pub(crate) faults: u64,
}

pub(crate) struct Simulation {
    pub(crate) plan: Plan,
    pub(crate) now: Time,
    /// The coming events by their times. The seed decides the order of events at the same time.
    pub(crate) events: BTreeMap<(Time, u64), SimEvent>,
    pub(crate) rng: Rng,
    pub(crate) servers: Vec<SimServer>,
    pub(crate) processes: Vec<Process>,
    pub(crate) links: Vec<Link>,
    pub(crate) calls: Calls,
    /// Until when nobody may get a kept lock.
    pub(crate) kept_until: BTreeMap<usize, Time>,
    /// The tokens of all holders, for each place of each key.
    pub(crate) tokens: BTreeMap<usize, BTreeSet<u64>>,
    pub(crate) trace: Trace,
    pub(crate) stats: Stats,
    pub(crate) violation: Option<Violation>,
    /// Which faults have begun.
    pub(crate) has_fault_started: Vec<bool>,
    /// All faults have ended.
    pub(crate) is_healed: bool,
    /// Since when each key has been free while a call waited for it.
    pub(crate) idle_since: [Option<Time>; 3],
    /// When a server last kept one of these keys.
    pub(crate) free_since: [Time; 8],
    /// Since when nobody has held a key, while calls wait.
    pub(crate) unheld_since: Time,
}

pub(crate) struct Outcome {
    pub(crate) hash: u64,
    pub(crate) stats: Stats,
    pub(crate) violation: Option<Violation>,
    pub(crate) lines: Vec<String>,
}

/// Carries out a plan. If `is_read` is set, the outcome has the lines of the trace.
pub(crate) fn run(plan: Plan, is_read: bool) -> Outcome {
    let mut history = Simulation::new(plan, is_read);
    history.begin();
    history.run();
    let Simulation { trace, stats, violation, .. } = history;
    Outcome { hash: trace.hash(), stats, violation, lines: trace.into_lines() }
}

pub(crate) fn run_seed(seed: u64) -> Outcome {
    run(generate::draw(seed), false)
}

impl Simulation {
    fn new(plan: Plan, is_read: bool) -> Self {
        let seed = plan.seed;
        let remembers = |server: usize| {
            let is_lost = |kind: &FaultKind| match kind {
                FaultKind::Restart { server: of, data_loss: DataLoss::Since(_), .. } => *of == server,
                _ => false,
            };
            plan.faults.iter().any(|fault| is_lost(&fault.kind))
        };
        let site = |server: usize| SimServer::new(&plan.servers[server], remembers(server), plan.version_barrier_until);
        let servers = (0..plan.servers.len()).map(site).collect();
        let processes = (0..plan.processes.len())
            .map(|number| {
                let stream = if plan.has_cloned_processes { 0 } else { number as u64 };
                Process::new(&plan.process_config(number), &plan.processes[number], 0, seed, stream, 0)
            })
            .collect();
        let links =
            (0..plan.processes.len() * plan.config.node_count).map(|link| Link::new(seed, link as u64)).collect();
        Self {
            now: 0,
            events: BTreeMap::new(),
            rng: Rng::new(seed, 1),
            servers,
            processes,
            links,
            calls: Calls::new(&plan.ops),
            kept_until: BTreeMap::new(),
            tokens: BTreeMap::new(),
            trace: Trace::new(is_read),
            stats: Stats::default(),
            violation: None,
            has_fault_started: vec![false; plan.faults.len()],
            is_healed: false,
            idle_since: [None; 3],
            free_since: [0; 8],
            unheld_since: Time::MAX,
            plan,
        }
    }

    /// Connects all processes to all nodes, and schedules the calls and the faults.
    fn begin(&mut self) {
        for process in 0..self.processes.len() {
            for node in self.plan.nodes_used_by(process) {
                let server = self.plan.addresses[node];
                let identity = self.servers[server].greet(0, server);
                self.link(process, node).is_up = true;
                self.step(process, Event::NodeStatusChanged { node, status: NodeStatus::Up(identity) });
                self.report_name(process, node);
            }
        }
        for (index, op) in self.plan.ops.iter().enumerate() {
            self.events.insert((op.at, self.rng.next_u64()), SimEvent::StartCall(index));
        }
        for index in 0..self.plan.faults.len() {
            if let crate::plan::Trigger::At(at) = self.plan.faults[index].trigger {
                self.schedule(at, SimEvent::StartFault(index));
            }
        }
        self.schedule(self.plan.heal_at, SimEvent::Heal);
    }

    fn run(&mut self) {
        while self.violation.is_none() {
            let Some(((at, _), next)) = self.events.pop_first().filter(|_| !self.is_finished()) else {
                self.check_end();
                return;
            };
            self.now = at;
            self.stats.events += 1;
            if self.stats.events > EVENTS_MAX {
                self.violate("no_leaks", "it never comes to its end".to_owned());
                return;
            }
            self.dispatch(next);
            self.check_invariants();
        }
    }

    pub(crate) fn schedule(&mut self, at: Time, next: SimEvent) {
        self.events.insert((at, self.rng.next_u64()), next);
    }

    pub(crate) fn link(&mut self, process: usize, node: usize) -> &mut Link {
        &mut self.links[process * self.plan.config.node_count + node]
    }

    pub(crate) fn violate(&mut self, invariant: &'static str, text: String) {
        let at = self.now;
        self.trace.note(at, [99, 0, 0], || format!("{invariant}: {text}"));
        self.violation.get_or_insert(Violation { invariant, text });
    }

    pub(crate) fn dispatch(&mut self, next: SimEvent) {
        let owner = match &next {
            SimEvent::StartCall(call)
            | SimEvent::FinishCall(call)
            | SimEvent::ExtendCall(call)
            | SimEvent::CancelCall(call) => Some((self.calls.process(*call), true)),
            next => next.recipient(),
        };
        if let Some((process, by_thread)) = owner {
            let process = &mut self.processes[process];
            if process.is_paused {
                process.stash.push(next);
                return;
            }
            if by_thread && process.is_stalled {
                process.thread_stash.push(next);
                return;
            }
        }
        match next {
            SimEvent::StartCall(call) => self.begin_call(call),
            SimEvent::FinishCall(call) => self.finish_call(call),
            SimEvent::ExtendCall(call) => self.extend_call(call),
            SimEvent::CancelCall(call) => self.cancel_call(call),
            SimEvent::Timer { process, incarnation, at } => self.fire_timer(process, incarnation, at),
            SimEvent::DrainEvents { process, incarnation } => self.collect(process, incarnation),
            SimEvent::StartFault(index) => self.inject(index),
            SimEvent::EndFault(index) => self.mend(index),
            SimEvent::Heal => self.heal(),
            SimEvent::RestoreServers => self.bring_back(),
            SimEvent::Request { process, node, epoch, run, sent, request } => {
                self.deliver_request(process, node, epoch, (run, sent), request);
            }
            SimEvent::OrphanRequest { node, run, request } => self.deliver_orphan(node, run, &request),
            SimEvent::Reply { process, node, epoch, answer } => self.deliver_reply(process, node, epoch, answer),
            SimEvent::Disconnected { process, node, epoch } => self.lose_link(process, node, epoch),
            SimEvent::Connect { process, node, incarnation } => self.connect(process, node, incarnation),
            SimEvent::Connected { process, node, epoch, incarnation, identity } => {
                self.greet(process, node, (epoch, incarnation), identity);
            }
            SimEvent::CheckTimeout { process, node, epoch } => self.look_for_silence(process, node, epoch),
            SimEvent::Notification { process, node, epoch, called } => {
                self.deliver_notification(process, node, epoch, called)
            }
            SimEvent::StartServer { server, data_loss } => self.start(server, data_loss),
        }
    }
}
