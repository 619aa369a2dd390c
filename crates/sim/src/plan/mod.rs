//! The plan of a history: everything that is decided before the history begins. The same plan always gives the same
//! history.

pub(crate) mod assumptions;
pub(crate) mod faults;
pub(crate) mod generate;

use std::time::Duration;

use quorlock_core::{Config, LockMode, RetryPolicy};

use crate::clock::{Clock, Time};

/// Which promises are checked.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum FaultModel {
    /// All assumptions hold, so every promise must hold.
    WithinAssumptions,
    /// Clocks of servers jump, and keys are deleted. Only promises that need no assumption must hold, and no two
    /// holders may share a token.
    BeyondAssumptions,
    /// As in `Broken`, and fences are lost too.
    LosesFences,
}

#[derive(Clone, Debug)]
pub(crate) struct Plan {
    pub(crate) seed: u64,
    pub(crate) fault_model: FaultModel,
    pub(crate) config: Config,
    pub(crate) servers: Vec<Clock>,
    /// The server that each address leads to. Two addresses may lead to the same one.
    pub(crate) addresses: Vec<usize>,
    pub(crate) processes: Vec<Clock>,
    /// The nodes that each process uses. Empty if all processes use all nodes, and the nodes keep no record of that.
    pub(crate) memberships: Vec<Vec<usize>>,
    pub(crate) latency: Latency,
    pub(crate) ops: Vec<Op>,
    pub(crate) faults: Vec<Fault>,
    /// The faults were not drawn one by one. They make up a situation that the assumptions allow.
    pub(crate) is_scenario: bool,
    /// Several calls may hold a key at once.
    pub(crate) has_semaphores: bool,
    /// Some calls share their keys.
    pub(crate) has_shared_locks: bool,
    /// Until then, processes with different lists of nodes may hold the same key.
    pub(crate) exclusive_from: Time,
    /// Until then, a later version keeps this one from taking locks.
    pub(crate) version_barrier_until: Time,
    /// The processes are copies of one saved process, so they draw the same random numbers.
    pub(crate) has_cloned_processes: bool,
    /// The servers may call waiting processes. An ACL can forbid it.
    pub(crate) can_notify: bool,
    /// All processes want keys all the time.
    pub(crate) is_contended: bool,
    pub(crate) heal_at: Time,
    /// The only server that fails. It loses locks again and again, and no process may notice. See `stage_one_server.rs`.
    pub(crate) flaky_server: Option<usize>,
    /// No holder may lose its lock.
    pub(crate) forbids_lock_loss: bool,
    /// Servers that go away when all other faults end.
    pub(crate) minority_outage: Option<MinorityOutage>,
}

/// A minority of servers. Calls must succeed without them.
#[derive(Clone, Debug)]
pub(crate) struct MinorityOutage {
    pub(crate) servers: Vec<usize>,
    /// The servers are stopped. Otherwise they are killed.
    pub(crate) are_frozen: bool,
}

/// How long messages take, in microseconds.
#[derive(Clone, Debug)]
pub(crate) struct Latency {
    pub(crate) base_us: u64,
    pub(crate) jitter_us: u64,
    /// How many of a thousand messages are slow, and how much longer these take at most.
    pub(crate) slow_per_mille: u64,
    pub(crate) slow_max_us: u64,
    /// The longest time until the JavaScript thread takes its notices.
    pub(crate) event_loop_us: u64,
}

impl Latency {
    pub(crate) fn disable_slow_messages(&mut self) {
        self.slow_per_mille = 0;
        self.slow_max_us = 0;
    }

    /// The longest round trip without slow messages, rounded up.
    pub(crate) fn round_trip_ms(&self) -> u64 {
        (self.base_us + self.jitter_us) * 2 / 1000 + 1
    }
}

/// One call of a user, and what the user does with the lock.
#[derive(Clone, Debug)]
pub(crate) struct Op {
    pub(crate) at: Time,
    pub(crate) process: usize,
    /// One bit for each key.
    pub(crate) keys: u8,
    pub(crate) ttl: Duration,
    pub(crate) renew: bool,
    pub(crate) retry: RetryPolicy,
    /// From the grant to the release.
    pub(crate) hold_for: Time,
    pub(crate) extend: Option<(Time, Duration)>,
    /// When the user cancels the call, if it still waits then.
    pub(crate) cancel: Option<Cancel>,
    /// After the work, the holder does not release the lock but leaves it to its ttl.
    pub(crate) is_kept: bool,
    /// A shared holder writes nothing.
    pub(crate) mode: LockMode,
    /// The holder releases the lock as soon as it hears that it has lost it.
    pub(crate) releases_on_loss: bool,
}

#[derive(Clone, Copy, Debug)]
pub(crate) enum Cancel {
    After(Time),
    AtStep(u32),
}

#[derive(Clone, Debug)]
pub(crate) struct Fault {
    pub(crate) trigger: Trigger,
    pub(crate) kind: FaultKind,
}

#[derive(Clone, Copy, Debug)]
pub(crate) enum Trigger {
    At(Time),
    /// A process has been granted a lock for the nth time.
    Granted {
        process: usize,
        nth: u32,
    },
    /// A server has set a key for the nth time.
    KeySet {
        server: usize,
        nth: u32,
    },
    /// A server has been asked to release for the nth time.
    ReleaseRequested {
        server: usize,
        nth: u32,
    },
}

#[derive(Clone, Copy, Debug)]
pub(crate) enum FaultKind {
    /// A process stops for a while.
    Pause { process: usize, duration: PauseLength },
    /// The JavaScript thread of a process hangs. The lock's core goes on.
    Stall { process: usize, duration: Time },
    /// A process is killed. Later a new one takes its place.
    Crash { process: usize, duration: Time },
    /// A server stops for a while. Then it carries out the requests that arrived meanwhile.
    FreezeServer { server: usize, duration: Time },
    /// A server answers every request, but `delay` later.
    Lag { server: usize, delay: Time, duration: Time },
    /// A server is killed. It starts again later, and may have lost data.
    Restart { server: usize, duration: Time, data_loss: DataLoss },
    /// A connection breaks. Requests on their way are lost, or arrive later.
    ResetConnection { process: usize, node: usize, delivers_in_flight: bool, delay: Time },
    /// No message gets through, in one direction or in both.
    Partition { process: usize, node: usize, blocks_requests: bool, blocks_replies: bool, duration: Time },
    /// The next request arrives a second time, `late` after the first time.
    Duplicate { process: usize, node: usize, delay: Time },
    /// A server has no memory for new keys.
    OutOfMemory { server: usize, duration: Time },
    /// The wall clock of a server jumps.
    ClockJump { server: usize, ms: i64 },
    /// All locks on a server are deleted, and the fences too if `fences` is set.
    Flush { server: usize, fences: bool },
    /// One key on a server is deleted.
    Delete { server: usize, key: u8 },
    /// Another program writes to a key, with or without a ttl.
    ForeignWrite { server: usize, key: u8, ms: Option<u64> },
    /// A process looks up the name of a node, which leads to another one.
    DnsChange { process: usize, from: usize, to: usize },
}

#[derive(Clone, Copy, Debug)]
pub(crate) enum DataLoss {
    Everything,
    Since(Time),
    Nothing,
    /// Everything, without a restart: the server was a replica without data, and was promoted.
    AsReplica,
}

#[derive(Clone, Copy, Debug)]
pub(crate) enum PauseLength {
    For(Time),
    /// Until the locks of the process end, plus this many nanoseconds.
    PastDeadline(i64),
}

/// If a server's clock jumps by more milliseconds than this, locks may outlive the history, and fences may be too high
/// for any quorum.
pub(crate) const LARGE_CLOCK_JUMP_MS: u64 = 4000;

impl Plan {
    /// Whether all processes use the same servers, and these keep each key until it expires.
    pub(crate) fn preserves_keys(&self) -> bool {
        let is_loss = |fault: &Fault| matches!(fault.kind, FaultKind::Restart { .. } | FaultKind::DnsChange { .. });
        self.fault_model == FaultModel::WithinAssumptions
            && !self.is_scenario
            && self.memberships.is_empty()
            && !self.faults.iter().any(is_loss)
    }

    /// Whether a server's clock jumps by more than [`LEAP`]. Tokens must be right even then, but calls may fail.
    pub(crate) fn has_large_clock_jump(&self) -> bool {
        let is_leap = |fault: &Fault| matches!(fault.kind, FaultKind::ClockJump { ms, .. } if ms.unsigned_abs() > LARGE_CLOCK_JUMP_MS);
        self.faults.iter().any(is_leap)
    }
}
