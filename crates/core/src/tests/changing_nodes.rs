//! A rolling deployment changes the nodes, so that processes with two lists run side by side.
//!
//! These tests try every step with up to five servers, in every situation. They show which rule keeps a key from having
//! two holders, and docs/operations/maintenance.md gives that rule.

use std::ops::Range;
use std::time::Duration;

use super::fixture::{Fixture, SeededPlatform, ms, params};
use super::node::TestNode;
use crate::{
    AcquireParams, ClientEventKind, Config, EngineInput, Instant, NodeStatus, RetryPolicy, ServerIdentity, SlotIndex,
};

const MAX_SERVERS: usize = 5;
/// So long that a process has stopped reading the records, and so short that its own record still counts.
const IDLE_TIME: Duration = Duration::from_secs(300);
/// After this long, the record of a process that has exited no longer counts.
const RECORD_LIFETIME: Duration = Duration::from_secs(700);
/// The age of a server whose quarantine has just ended.
const YOUNG: Duration = Duration::from_secs(65);
const OLD: Duration = Duration::from_secs(86_400);

/// The servers that a process uses, by their numbers.
#[derive(Clone, Debug, PartialEq)]
struct List {
    servers: Range<usize>,
    quorum: usize,
}

impl List {
    /// How many of the servers a quorum can do without.
    fn spare_count(&self) -> usize {
        self.servers.len() - self.quorum
    }
}

/// The old list begins with the first server, and the new one ends with the last.
#[derive(Clone, Debug, PartialEq)]
struct Step {
    old: List,
    new: List,
}

impl Step {
    fn all() -> impl Iterator<Item = Self> {
        let with_each_quorum = |servers: Range<usize>| {
            (servers.len() / 2 + 1..=servers.len()).map(move |quorum| List { servers: servers.clone(), quorum })
        };

        let mut steps = Vec::new();
        for count in 1..=MAX_SERVERS {
            for old in (1..=count).flat_map(|end| with_each_quorum(0..end)) {
                let starts = 0..count.min(old.servers.end + 1);
                let new_lists = starts.flat_map(|start| with_each_quorum(start..count));
                steps.extend(new_lists.map(|new| Self { old: old.clone(), new }));
            }
        }
        steps.into_iter()
    }

    fn shared_servers(&self) -> Range<usize> {
        self.new.servers.start..self.old.servers.end
    }

    fn lists_overlap(&self) -> bool {
        !self.shared_servers().is_empty()
    }

    fn each_quorum_has_a_shared_server(&self) -> bool {
        [&self.old, &self.new].iter().all(|list| list.spare_count() < self.shared_servers().len())
    }

    /// The rule of the guide.
    fn quorums_outnumber_the_servers(&self) -> bool {
        self.old.quorum + self.new.quorum > self.new.servers.end
    }
}

#[derive(Clone, Copy, Debug)]
struct Situation {
    /// The process that was there first has made no call for minutes.
    is_idle: bool,
    /// The servers that only the new list has are younger than an idle process's record.
    has_young_servers: bool,
    /// The old process has long exited, and another with the old list starts beside the new one.
    is_rollback: bool,
    /// The process that has started last is the first to lock.
    is_newcomer_first: bool,
    /// On as many shared servers as the first to lock can spare, its requests arrive after those of its rival.
    is_race: bool,
    hides_info: bool,
    /// Each process loses its connections to as many shared servers as it can spare, and the two lose different ones.
    has_failures: bool,
}

impl Situation {
    fn all() -> impl Iterator<Item = Self> {
        (0..1 << 7).map(|bits| {
            let [is_idle, has_young_servers, is_rollback, is_newcomer_first, is_race, hides_info, has_failures] =
                std::array::from_fn(|bit| bits & (1 << bit) != 0);
            Self { is_idle, has_young_servers, is_rollback, is_newcomer_first, is_race, hides_info, has_failures }
        })
    }

    /// Whether the membership records can do their work.
    fn is_benign(&self) -> bool {
        !self.hides_info && !self.has_failures
    }
}

struct Process {
    fixture: Fixture,
    list: List,
    /// The servers that the requests of this process do not reach yet.
    slow_servers: Vec<usize>,
}

/// The servers and the time. A process only runs while the test lets it, and catches up with its timers then.
struct Deployment {
    step: Step,
    situation: Situation,
    servers: Vec<TestNode>,
    now: Instant,
    /// When the first process with the new list starts.
    changes_at: Instant,
}

impl Deployment {
    /// Plays the step, and returns whether both processes get the same lock.
    fn has_two_holders(step: &Step, situation: Situation) -> bool {
        let pause = if situation.is_idle { IDLE_TIME } else { ms(1000) };
        let servers = vec![TestNode::default(); step.new.servers.end];
        let now = Instant::ZERO + ms(1000);
        let mut deployment = Self { step: step.clone(), situation, servers, now, changes_at: now + pause };

        let mut earlier = deployment.start(&step.old, 1);
        deployment.wait(&mut earlier, pause);
        let mut later = deployment.start(&step.new, 2);
        if situation.is_rollback {
            earlier = later;
            deployment.wait(&mut earlier, RECORD_LIFETIME);
            deployment.use_own_key(&mut earlier);
            deployment.wait(&mut earlier, pause);
            later = deployment.start(&step.old, 3);
        }

        let (mut holder, mut rival) = if situation.is_newcomer_first { (later, earlier) } else { (earlier, later) };
        if situation.has_failures {
            holder.lose_spare_servers(step.shared_servers());
            rival.lose_spare_servers(step.shared_servers().rev());
        } else if situation.is_race {
            holder.slow_servers = step.shared_servers().take(holder.list.spare_count()).collect();
        }

        let slots = [&mut holder, &mut rival].map(|process| deployment.try_lock(process, "k"));
        holder.slow_servers.clear();
        deployment.deliver(&mut holder);

        assert!(holder.has_got(slots[0]) || situation.is_race, "no lock in {step:?}, {situation:?}");
        holder.has_got(slots[0]) && rival.has_got(slots[1])
    }

    /// Starts a process, which takes and releases a lock.
    fn start(&mut self, list: &List, seed: u64) -> Process {
        let config = Config { quorum: list.quorum, tracks_membership: true, ..Config::new(list.servers.len()) };
        let mut process =
            Process { fixture: Fixture::unconnected(config), list: list.clone(), slow_servers: Vec::new() };
        process.fixture.platform = SeededPlatform::new(seed);
        process.fixture.now = self.now;

        for (node, server) in list.servers.clone().enumerate() {
            let status = NodeStatus::Up(self.identify(server));
            process.fixture.step(EngineInput::NodeStatusChanged { node, status });
        }

        self.use_own_key(&mut process);
        process
    }

    fn use_own_key(&mut self, process: &mut Process) {
        let slot = self.try_lock(process, "own");
        assert!(process.has_got(slot), "a process must get a free key");

        process.fixture.step(EngineInput::Release { slot });
        self.wait(process, Duration::ZERO);
    }

    fn identify(&self, server: usize) -> ServerIdentity {
        if self.situation.hides_info {
            return ServerIdentity::default();
        }

        let uptime = if self.situation.has_young_servers && !self.step.old.servers.contains(&server) {
            YOUNG + self.now.saturating_duration_since(self.changes_at)
        } else {
            OLD + self.now.saturating_duration_since(Instant::ZERO)
        };
        let run_id = format!("{:08x}", server + 1);
        ServerIdentity { run_id: Some(run_id.into()), uptime: Some(uptime), ..ServerIdentity::default() }
    }

    fn try_lock(&mut self, process: &mut Process, key: &str) -> SlotIndex {
        self.wait(process, Duration::ZERO);
        let slot = process.fixture.acquire(AcquireParams { retry: RetryPolicy::NO_WAIT, ..params(key, ms(5000)) });

        process.fixture.event_log.clear();
        self.wait(process, Duration::ZERO);
        slot
    }

    fn wait(&mut self, process: &mut Process, span: Duration) {
        self.now = self.now + span;
        loop {
            self.deliver(process);
            let fixture = &mut process.fixture;
            match fixture.engine.next_timer() {
                Some(at) if at <= self.now => fixture.advance(at.saturating_duration_since(fixture.now)),
                _ => break fixture.now = self.now,
            }
        }
    }

    /// The shared servers reply last, because only they can know of the other process's lock.
    fn deliver(&mut self, Process { fixture, list, slow_servers }: &mut Process) {
        let mut nodes: Vec<_> =
            list.servers.clone().enumerate().filter(|(_, server)| !slow_servers.contains(server)).collect();
        nodes.sort_by_key(|(_, server)| self.step.shared_servers().contains(server));

        while let Some(&(node, server)) = nodes.iter().find(|(node, _)| fixture.engine.has_requests(*node)) {
            for request in fixture.take_requests(node) {
                let envelope = self.servers[server].execute(fixture.now, &request);
                fixture.step(EngineInput::Reply { node, envelope });
            }
            fixture.drain_events();
        }
    }
}

impl Process {
    fn has_got(&self, slot: SlotIndex) -> bool {
        self.fixture.event_log.contains(&(slot, ClientEventKind::Granted))
    }

    fn lose_spare_servers(&mut self, servers: impl Iterator<Item = usize>) {
        for server in servers.take(self.list.spare_count()) {
            self.fixture.report_down(server - self.list.servers.start);
        }
    }
}

/// The steps that `rule` allows, and that give a key two holders in one of these situations.
fn find_unsafe_steps(rule: fn(&Step) -> bool, is_included: fn(&Situation) -> bool) -> impl Iterator<Item = Step> {
    let is_unsafe = move |step: &Step| {
        Situation::all().filter(is_included).any(|situation| Deployment::has_two_holders(step, situation))
    };
    Step::all().filter(rule).filter(is_unsafe)
}

#[test]
fn a_step_is_always_safe_if_its_two_quorums_outnumber_the_servers() {
    assert_eq!(find_unsafe_steps(Step::quorums_outnumber_the_servers, |_| true).next(), None);
}

#[test]
fn no_other_step_is_safe_if_connections_fail() {
    let breaks_rule = |step: &Step| !step.quorums_outnumber_the_servers();
    let unsafe_steps: Vec<_> = find_unsafe_steps(breaks_rule, |situation| situation.has_failures).collect();
    assert_eq!(unsafe_steps, Step::all().filter(breaks_rule).collect::<Vec<_>>());
}

#[test]
fn it_is_not_enough_that_the_lists_overlap_even_if_nothing_fails() {
    let unsafe_steps: Vec<_> = find_unsafe_steps(Step::lists_overlap, Situation::is_benign).collect();

    for (old, new, quorum) in [(0..3, 2..5, 2), (0..3, 2..5, 3), (0..2, 1..4, 2), (0..1, 0..3, 2)] {
        let old = List { quorum: old.len() / 2 + 1, servers: old };
        let step = Step { old, new: List { servers: new, quorum } };
        assert!(unsafe_steps.contains(&step), "{step:?}");
    }
}

/// This is what the membership records achieve for an operator who ignores the rule, and swaps one of three servers.
#[test]
fn a_shared_server_in_each_quorum_is_enough_only_with_info_and_while_nothing_fails() {
    let rule = Step::each_quorum_has_a_shared_server;
    assert_eq!(find_unsafe_steps(rule, Situation::is_benign).next(), None);
    assert_ne!(find_unsafe_steps(rule, |situation| situation.hides_info && !situation.has_failures).next(), None);
}
