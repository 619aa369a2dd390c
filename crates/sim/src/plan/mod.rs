//! The plan of a history: everything that is decided before the simulation starts.
//!
//! A [`Plan`] is plain data, and always produces the same history, so it can be printed and shrunk. [`generate`] draws
//! a plan from a seed, with its [`faults`] and [`transfers`]. While the history runs, [`assumptions`] skips the faults
//! that would break an assumption of the guarantees.

pub(crate) mod assumptions;
pub(crate) mod faults;
pub(crate) mod generate;
pub(crate) mod transfers;

use std::time::Duration;

use quorlock_core::{CallKind, Config, LockMode, Overtime, RestartGuard, RetryPolicy};

use crate::clock::{Clock, Time};
use crate::rng::Rng;

/// If a server's clock jumps by more than this, locks may outlive the history, and fences may become too high for any
/// quorum to accept a token.
pub(crate) const LARGE_CLOCK_JUMP_MS: u64 = 4000;

/// The topology, the workload and the faults of one history, and the flags that select which invariants apply to it.
///
/// A *server* is a simulated Redis instance, and a *node* is an address in a client's configuration. Usually node `n`
/// resolves to server `n`, but [`Self::addresses`] can model a misconfiguration.
#[derive(Clone, Debug)]
pub(crate) struct Plan {
    pub(crate) seed: u64,
    pub(crate) fault_model: FaultModel,
    /// The base configuration, which [`Self::process_config`] varies for each process.
    pub(crate) config: Config,
    /// The clock of each server.
    pub(crate) servers: Vec<Clock>,
    /// The server that each node resolves to. Two nodes may resolve to the same server.
    pub(crate) addresses: Vec<usize>,
    /// The clock of each process.
    pub(crate) processes: Vec<Clock>,
    /// The nodes that each process uses. If this is empty, all processes use all nodes.
    pub(crate) memberships: Vec<Vec<usize>>,
    /// The processes whose quorum is their whole membership, as in the safe procedure for changing the nodes.
    pub(crate) unanimous_processes: Vec<usize>,
    /// Whether new processes, except process 0, begin with another key prefix, and add the workload's at their first
    /// call.
    pub(crate) adds_prefix_late: bool,
    pub(crate) latency: Latency,
    pub(crate) ops: Vec<Op>,
    pub(crate) faults: Vec<Fault>,
    /// Whether the plan is one of the directed [`scenarios`](crate::scenarios), whose faults are arranged to stay
    /// within the assumptions.
    pub(crate) is_scenario: bool,
    /// Whether calls may use their key as a semaphore.
    pub(crate) has_semaphores: bool,
    /// Whether calls may acquire in shared mode.
    pub(crate) has_shared_locks: bool,
    /// When mutual exclusion begins to apply. Before that, processes with conflicting memberships may hold one key.
    pub(crate) exclusive_from: Time,
    /// Until this time, a newer protocol version keeps this one from acquiring locks.
    pub(crate) version_barrier_until: Time,
    /// Whether all processes were restored from one snapshot, and therefore draw the same random numbers.
    pub(crate) has_cloned_processes: bool,
    /// Whether a process that crashes still shuts its client down, as after an uncaught exception. Otherwise it dies as
    /// by `SIGKILL`.
    pub(crate) has_exit_hook: bool,
    /// Whether servers can notify waiters. In production, an ACL may forbid pub/sub.
    pub(crate) can_notify: bool,
    /// Whether all processes compete for the keys all the time. Fairness between processes is checked only then.
    pub(crate) is_contended: bool,
    /// When all faults end.
    pub(crate) heal_at: Time,
    /// The only server that fails. It loses keys repeatedly, perhaps without any process noticing. See
    /// [`crate::scenarios::flaky_server`].
    pub(crate) flaky_server: Option<usize>,
    /// Whether so many servers forget a lock that only the refusal of the last one protects it, and no quorum.
    pub(crate) relies_on_last_copy: bool,
    /// Whether all calls try to run the same job, which one of them must do.
    pub(crate) is_one_job: bool,
    /// Whether the calls are a stream of try-locks for one key, and enough nodes work for each to get its verdict.
    pub(crate) is_stream: bool,
    /// The crowd that the calls form, if they are one.
    pub(crate) crowd: Option<Crowd>,
    /// Whether losing a lock counts as a violation.
    pub(crate) forbids_lock_loss: bool,
    /// The invariant that any failed call violates. Without one, only the final probes have to succeed.
    pub(crate) failure_violates: Option<&'static str>,
    /// An outage that begins when all other faults end.
    pub(crate) minority_outage: Option<MinorityOutage>,
    pub(crate) comparison: Option<Comparison>,
}

impl Plan {
    /// Returns the nodes that a process uses, in the order in which its engine indexes them.
    pub(crate) fn nodes_used_by(&self, process: usize) -> Vec<usize> {
        if let Some(membership) = self.memberships.get(process) {
            return membership.clone();
        }

        let mut nodes: Vec<usize> = (0..self.config.node_count).collect();
        nodes.rotate_left(self.first_node(process));
        nodes
    }

    /// Returns the index by which a process's engine knows a node, or `None` if the node is not in its membership.
    pub(crate) fn engine_node_index(&self, process: usize, node: usize) -> Option<usize> {
        let node_count = self.config.node_count;
        match self.memberships.get(process) {
            Some(membership) => membership.iter().position(|member| *member == node),
            None => Some((node + node_count - self.first_node(process)) % node_count),
        }
    }

    /// Returns the node with which a process's list begins. The order of the nodes must not matter, so it differs from
    /// process to process.
    fn first_node(&self, process: usize) -> usize {
        process % self.config.node_count
    }

    /// Returns the configuration of a process. Options differ between processes as far as
    /// `docs/explanation/guarantees.md` allows.
    pub(crate) fn process_config(&self, process: usize) -> Config {
        let rng = &mut Rng::new(self.seed, 500 + process as u64);
        let node_timeout = rng.pick(&[self.config.node_timeout, self.longest_timeout()]);
        let mut config = Config { node_timeout, ..self.config.clone() };

        if !self.is_scenario {
            config.connect_timeout *= rng.pick(&[1, 2]);
            config.max_ttl *= rng.pick(&[1, 2]);
            config.drift_factor *= rng.pick(&[1.0, 2.0]);
            config.max_hold *= rng.pick(&[1, 2]);
            config.fencing &= rng.percent(75);
            if config.restart_guard == RestartGuard::Observed {
                config.restart_guard = rng.pick(&[RestartGuard::Observed, RestartGuard::Strict]);
            }
        }

        let Some(nodes) = self.memberships.get(process) else { return config };
        let quorum = if self.unanimous_processes.contains(&process) { nodes.len() } else { nodes.len() / 2 + 1 };
        Config { node_count: nodes.len(), quorum, ..config }
    }

    /// Returns the longest node timeout that any process may have.
    pub(crate) fn longest_timeout(&self) -> Duration {
        self.config.node_timeout * 4
    }

    /// Whether all processes use the same servers, and no server loses a key before it expires.
    pub(crate) fn preserves_keys(&self) -> bool {
        let may_lose_keys =
            |fault: &Fault| matches!(fault.kind, FaultKind::Restart { .. } | FaultKind::DnsChange { .. });

        self.fault_model == FaultModel::WithinAssumptions
            && !self.is_scenario
            && self.memberships.is_empty()
            && !self.faults.iter().any(may_lose_keys)
    }

    /// Whether a server's clock jumps by more than [`LARGE_CLOCK_JUMP_MS`]. Calls may then fail, but the invariants on
    /// fencing tokens still apply.
    pub(crate) fn has_large_clock_jump(&self) -> bool {
        self.faults.iter().any(|fault| match fault.kind {
            FaultKind::ClockJump { ms, .. } => ms.unsigned_abs() > LARGE_CLOCK_JUMP_MS,
            _ => false,
        })
    }
}

/// Which faults a plan may contain, and therefore which invariants can be expected to hold.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum FaultModel {
    /// The assumptions in `docs/explanation/guarantees.md` hold, so all invariants must hold.
    WithinAssumptions,
    /// The clocks of servers jump, and lock keys are deleted. Mutual exclusion may fail, but fencing tokens must stay
    /// unique, and the invariants that need no assumption must hold.
    BeyondAssumptions,
    /// Like [`Self::BeyondAssumptions`], but servers lose their fences too, so tokens may repeat.
    LosesFences,
}

/// An outage of so few servers that a quorum remains, so calls must still succeed.
#[derive(Clone, Debug)]
pub(crate) struct MinorityOutage {
    pub(crate) servers: Vec<usize>,
    /// Whether the servers freeze with their connections open, instead of being killed.
    pub(crate) are_frozen: bool,
}

/// Many calls for one key, on healthy servers.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Crowd {
    /// Calls keep arriving, and each is cancelled at the same age. The key is free of other holders `from` this time on.
    /// Healing brings the zones together, so the plan no longer knows their `round_trip` in the end.
    Impatient { from: Time, round_trip: Time },
    /// Like [`Self::Impatient`], but so few calls arrive that each has time for several polls of its own.
    Polling { from: Time },
    /// Far more calls than the key can serve at once wait until they are served.
    Backlog,
    /// The calls have a short wait, and never want more than half of a semaphore's permits.
    HalfEmpty,
}

/// Two processes that make the same calls `from` this time on, and of which only the old one has lived through a fault.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Comparison {
    pub(crate) old_process: usize,
    pub(crate) new_process: usize,
    pub(crate) from: Time,
}

/// The distribution of delays. A message takes the base latency plus a uniform jitter, and a few messages are slow.
#[derive(Clone, Debug)]
pub(crate) struct Latency {
    pub(crate) base_us: u64,
    pub(crate) jitter_us: u64,
    /// The further delay between zones 0 and 1, 0 and 2, and 1 and 2. Process or node `n` is in zone `n % 3`.
    pub(crate) between_zones_us: [u64; 3],
    /// If set, the messages of this process always get the whole jitter and those of the others none, so that it loses
    /// every race.
    pub(crate) distant_process: Option<usize>,
    /// How many messages in a thousand are slow.
    pub(crate) slow_per_mille: u64,
    /// The longest extra delay of a slow message.
    pub(crate) slow_max_us: u64,
    /// The longest delay before the JavaScript thread handles an event that the engine has emitted.
    pub(crate) event_loop_us: u64,
}

impl Latency {
    pub(crate) fn disable_slow_messages(&mut self) {
        self.slow_per_mille = 0;
        self.slow_max_us = 0;
    }

    pub(crate) fn distance_us(&self, process: usize, node: usize) -> u64 {
        let (from, to) = (process % 3, node % 3);
        if from == to { 0 } else { self.between_zones_us[from + to - 1] }
    }

    /// Returns the longest round trip without slow messages, rounded up.
    pub(crate) fn round_trip_ms(&self) -> u64 {
        let distance_us = self.between_zones_us.into_iter().max().unwrap_or(0);
        (self.base_us + distance_us + self.jitter_us) * 2 / 1000 + 1
    }
}

/// The overtime of `acquire` and `withLock`.
pub(crate) const PLAIN_OVERTIME: Option<Overtime> = Some(Overtime::after_wait(CallKind::Acquire));

/// One operation of the workload: a call that acquires a lock, and what the application then does with the lock.
#[derive(Clone, Debug)]
pub(crate) struct Op {
    pub(crate) at: Time,
    pub(crate) process: usize,
    /// A bit mask over [`KEYS`](crate::world::call::KEYS).
    pub(crate) keys: u8,
    pub(crate) ttl: Duration,
    pub(crate) renew: bool,
    pub(crate) retry: RetryPolicy,
    /// `None` for a call with `retryCount: 0`.
    pub(crate) overtime: Option<Overtime>,
    /// The time from the grant to the end of the holder's work.
    pub(crate) hold_for: Time,
    /// A manual extension: how long after the grant it happens, and the new ttl.
    pub(crate) extend: Option<(Time, Duration)>,
    pub(crate) cancel: Option<Cancel>,
    /// Whether the holder keeps the lock until its ttl ends (`holdForTtl`), instead of releasing it after the work.
    pub(crate) is_held_for_ttl: bool,
    pub(crate) mode: LockMode,
    /// Whether the holder releases the lock as soon as it learns that the lock is lost.
    pub(crate) releases_on_loss: bool,
    /// If set, the holder transfers the lock instead of releasing it.
    pub(crate) transfer: Option<Transfer>,
}

/// The exchange of a lock for a ticket, and what becomes of that ticket.
#[derive(Clone, Debug)]
pub(crate) struct Transfer {
    pub(crate) ticket_ttl: Duration,
    /// The calls that get the ticket: none if it is lost, and several if it is duplicated. Their [`Op::at`] counts from
    /// the end of the transfer.
    pub(crate) receivers: Vec<Op>,
}

/// When the application cancels a call, provided that the call is still waiting.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Cancel {
    /// This long after the call began.
    After(Time),
    /// This many steps of the engine after the call began, which reaches states that last only for a moment.
    AtStep(u32),
}

/// A fault to inject, and when to inject it.
#[derive(Clone, Debug)]
pub(crate) struct Fault {
    pub(crate) trigger: Trigger,
    pub(crate) kind: FaultKind,
}

impl Fault {
    /// Creates a fault that begins at a fixed time.
    pub(crate) fn at(time: Time, kind: FaultKind) -> Self {
        Self { trigger: Trigger::At(time), kind }
    }
}

/// What starts a fault. A random time seldom falls on a critical step of the protocol, so a fault can also be tied to
/// such a step.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Trigger {
    /// The true time reaches this value.
    At(Time),
    /// A process is granted its `nth` lock.
    Granted { process: usize, nth: u32 },
    /// A server grants its `nth` acquire request.
    KeySet { server: usize, nth: u32 },
    /// A server executes its `nth` release request.
    ReleaseRequested { server: usize, nth: u32 },
    /// The `nth` transfer of the history begins.
    TransferBegun { nth: u32 },
    /// A call starts with the ticket of the `nth` transfer.
    TicketPresented { nth: u32 },
}

#[derive(Clone, Copy, Debug)]
pub(crate) enum FaultKind {
    /// A whole process is suspended, including its engine.
    Pause { process: usize, duration: PauseLength },
    /// The JavaScript thread of a process is blocked, while its engine keeps running.
    Stall { process: usize, duration: Time },
    /// A process dies, and a new one replaces it after `duration`. See also [`Plan::has_exit_hook`].
    Crash { process: usize, duration: Time },
    /// A server is suspended. When it resumes, it executes the requests that have arrived in the meantime.
    FreezeServer { server: usize, duration: Time },
    /// A server sends each reply `delay` later than usual.
    Lag { server: usize, delay: Time, duration: Time },
    /// A server needs `service_time` for each request, and handles them one after the other.
    Throttle { server: usize, service_time: Time, duration: Time },
    /// A server is killed, and starts again after `duration`.
    Restart { server: usize, duration: Time, data_loss: DataLoss },
    /// A connection closes. The requests in flight are either lost, or delivered after an extra `delay`.
    ResetConnection { process: usize, node: usize, delivers_in_flight: bool, delay: Time },
    /// The messages of one connection are held back, in one direction or in both.
    Partition { process: usize, node: usize, blocks_requests: bool, blocks_replies: bool, duration: Time },
    /// The next request is delivered a second time, `delay` after the first.
    Duplicate { process: usize, node: usize, delay: Time },
    /// A server has no memory for new keys.
    OutOfMemory { server: usize, duration: Time },
    /// The ACL of a server lacks a permission.
    Deny { server: usize, permission: Permission, duration: Time },
    /// The wall clock of a server jumps forward, or backward if `ms` is negative.
    ClockJump { server: usize, ms: i64 },
    /// All locks on a server are deleted, and its fences too if `fences` is set.
    Flush { server: usize, fences: bool },
    /// One key on a server is deleted.
    Delete { server: usize, key: u8 },
    /// Another program sets a free key to a value that is not a lock, with a ttl of `ms` or without one.
    ForeignWrite { server: usize, key: u8, ms: Option<u64> },
    /// A host name in the membership of a process now resolves to another node.
    DnsChange { process: usize, from: usize, to: usize },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Permission {
    /// To subscribe to a channel.
    Channels,
    /// To enqueue a waiter.
    Queues,
    /// To read `INFO`, by which a new connection identifies the server.
    Info,
}

/// What a server loses when it restarts.
#[derive(Clone, Copy, Debug)]
pub(crate) enum DataLoss {
    Everything,
    /// The writes of this last stretch of time, as if the server had loaded an old snapshot.
    Since(Time),
    Nothing,
    /// Everything, but in a failover: an empty replica is promoted, so its uptime shows no restart.
    AsReplica,
    /// Everything, because the address now leads to another server, which has been running for just as long.
    Replaced,
}

#[derive(Clone, Copy, Debug)]
pub(crate) enum PauseLength {
    For(Time),
    /// Until the validity of the process's last lock ends, plus this many nanoseconds.
    PastDeadline(i64),
}
