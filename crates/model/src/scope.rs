//! The scope of a search: the processes, their options and clocks, and how often each kind of fault may occur.
//!
//! A scope is written as parameters, such as `late=2 timeout=25/400`, where `/` separates the values for the different
//! processes. If there are more processes than values, the last value also applies to the remaining processes. The
//! number of values in `calls` determines the number of processes, and that in `servers` the number of servers.

use std::time::Duration;

use quorlock_core::{AcquireParams, Config, Keys, LockId, LockMode, RestartGuard, RetryPolicy, Ticket};

use crate::action::{ActionKind, Budget};
use crate::clock::{Clock, MS, Time};

/// The name, the default and the help text of each parameter.
const PARAMETERS: [(&str, &str, &str); 35] = [
    // The budgets come first, in the order of `ActionKind`.
    ("late", "0", "how many requests arrive late or never. Those behind them on their connection wait, too"),
    ("replies", "0", "the same for replies and new connections"),
    ("cuts", "0", "how many connections end"),
    ("partitions", "0", "how many times a process cannot reach a server for a while, and reports it as down"),
    ("restarts", "0", "how many times a server restarts without its data"),
    ("deaths", "0", "how many processes die"),
    ("pauses", "0", "how many times a process is suspended"),
    ("extensions", "0", "how many times a holder extends its lock"),
    ("calls", "1/1", "calls of each process"),
    ("starts", "0", "1: the process starts at any time, instead of at the beginning"),
    ("records", "1", "0: no membership records, as with nodes in the memory of a process"),
    ("keys", "1", "the keys that each process locks. 12: keys 1 and 2"),
    ("shared", "0", "1: the process acquires in shared mode"),
    ("sends", "0", "1: the process transfers its lock instead of releasing it. A history has only one transfer"),
    ("receives", "0", "1: the process calls with the ticket, at any time after the transfer has succeeded"),
    ("expires", "3000", "`expiresIn` of the ticket, in ms"),
    ("ttl", "1000/700", "`ttl`, in ms"),
    ("extend", "1000/300", "`ttl` of an extension, in ms"),
    ("wait", "0", "`wait`, in ms. 0: the call asks only once"),
    ("timeout", "25/400", "`nodeTimeout`, in ms"),
    ("longest", "1000/1500", "`maxTtl`, in ms"),
    ("fencing", "0/1", "`fencing`: 0 or 1"),
    ("drift", "10/20", "`driftFactor`, in thousandths"),
    ("quorum", "0", "`quorum`. 0: a majority"),
    ("guard", "", "`restartGuard`. 0: off, 1: reclaim, 2: observed, 3: strict"),
    ("speed", "-4/4", "by how many thousandths the clock is too fast. The servers' clocks are like the last process's"),
    ("ahead", "0/1", "by how many µs the wall clock is ahead"),
    ("servers", "0/0/0", "the same for each server"),
    ("together", "0", "1: several servers may be restarting at once"),
    ("young", "0", "how many servers restart when a history begins, in addition to `restarts`"),
    ("from", "0", "until when nothing else happens, so that those servers grow older, in ms"),
    ("slow", "", "connections whose requests are late from the first call on. 23: of process B to server 3"),
    ("away", "", "connections that begin late"),
    ("until", "1500", "when histories end, in ms"),
    ("step", "50", "time passes in steps of so many ms"),
];

/// The wall clock when a history begins, in microseconds since the Unix epoch. After 30 ms, two boundaries are crossed
/// at once: a new second begins, and timestamps, and thus fencing tokens, gain a digit.
const START_WALL_US: i64 = 1_000_000_000_000_000 - 30_000;

pub(crate) struct Scope {
    pub(crate) budget: Budget,
    /// One program for each process.
    pub(crate) programs: Vec<Program>,
    /// The ticket of the only transfer.
    pub(crate) ticket: Ticket,
    /// One clock for each server.
    pub(crate) server_clocks: Vec<Clock>,
    /// The links whose requests are delayed from the first call of their process on, which uses up no budget.
    pub(crate) links_delaying_requests: Vec<usize>,
    /// The links whose replies are delayed from the beginning, so that they cannot connect until their delay ends.
    pub(crate) links_delaying_replies: Vec<usize>,
    /// Whether a server may restart while another restarted server has no vote yet.
    pub(crate) allows_concurrent_restarts: bool,
    /// This many servers, counted from the first, restart when a history begins.
    pub(crate) young_servers: usize,
    /// The search has no choices before this time, which spares it all the ways in which servers can become young.
    pub(crate) start_time: Time,
    /// Time does not advance once it has reached this point.
    pub(crate) end_time: Time,
    /// Time advances in multiples of this step. A larger step merges more states.
    pub(crate) time_step: Time,
}

/// How a process is configured, and which calls it makes.
pub(crate) struct Program {
    pub(crate) config: Config,
    pub(crate) clock: Clock,
    /// How many calls the process may make, all with the same `params`.
    pub(crate) max_calls: i64,
    pub(crate) params: AcquireParams,
    pub(crate) extension_ttl: Duration,
    /// Whether the process may start at any time, instead of at the beginning.
    pub(crate) starts_late: bool,
    /// Whether the process transfers its lock instead of releasing it.
    pub(crate) is_sender: bool,
}

impl Program {
    pub(crate) fn is_receiver(&self) -> bool {
        self.params.ticket.is_some()
    }
}

impl Scope {
    /// Parses a scope such as `late=2 timeout=25/400`. The error is a message for the user.
    pub(crate) fn parse(text: &str) -> Result<Self, String> {
        let values = Values::parse(text)?;
        let last_process = values.all("calls").len() - 1;
        let server_offsets_us = values.all("servers");

        // A link is written as two digits, its process and its server, which both count from 1.
        let link_index =
            |digits: &i64| (digits / 10 - 1) as usize * server_offsets_us.len() + (digits % 10 - 1) as usize;

        let young_servers = values.get("young", 0) as usize;
        let mut budget: Budget = std::array::from_fn(|kind| values.0[kind][0] as u8);
        budget[ActionKind::RestartServer as usize] += young_servers as u8;

        Ok(Self {
            budget,
            programs: (0..=last_process).map(|process| values.program(process)).collect(),
            ticket: values.ticket(),
            server_clocks: server_offsets_us.iter().map(|offset_us| values.clock(last_process, *offset_us)).collect(),
            links_delaying_requests: values.all("slow").iter().map(link_index).collect(),
            links_delaying_replies: values.all("away").iter().map(link_index).collect(),
            allows_concurrent_restarts: values.get("together", 0) == 1,
            young_servers,
            start_time: values.get("from", 0) as Time * MS,
            end_time: values.get("until", 0) as Time * MS,
            time_step: values.get("step", 0) as Time * MS,
        })
    }

    pub(crate) fn tracks_membership(&self) -> bool {
        self.programs[0].config.tracks_membership
    }

    pub(crate) fn allows_restarts(&self) -> bool {
        self.budget[ActionKind::RestartServer as usize] > 0
    }

    /// Returns the condition of `docs/explanation/guarantees.md` that this scope does not meet, which may explain a
    /// violation.
    pub(crate) fn unmet_condition(&self) -> Option<&'static str> {
        let drifts_ppm = || self.programs.iter().map(|program| program.clock.ppm);
        let is_unguarded = self.programs.iter().any(|program| program.config.restart_guard == RestartGuard::Off);

        if drifts_ppm().max().zip(drifts_ppm().min()).is_some_and(|(fastest, slowest)| fastest - slowest > 10_000) {
            Some("All clocks run at the same speed")
        } else if self.allows_restarts() && (self.allows_concurrent_restarts || is_unguarded) {
            Some("No server loses keys")
        } else {
            None
        }
    }
}

/// The values of each parameter, in the order of [`PARAMETERS`].
struct Values([Vec<i64>; PARAMETERS.len()]);

impl Values {
    fn parse(text: &str) -> Result<Self, String> {
        let mut values = PARAMETERS.map(|(_, default, _)| parse_numbers(default).unwrap_or_default());

        for word in text.split_whitespace() {
            let (name, value) = word.split_once('=').unwrap_or((word, ""));
            let numbers =
                parse_numbers(value).ok_or_else(|| format!("`{word}` needs whole numbers, as in `{name}=1/2`"))?;
            let index = find_parameter(name)
                .ok_or_else(|| format!("`{name}` is unknown. A scope has these words:\n{}", format_help()))?;
            values[index] = numbers;
        }
        Ok(Self(values))
    }

    fn all(&self, name: &str) -> &[i64] {
        find_parameter(name).map_or(&[], |index| &self.0[index])
    }

    /// Returns the value that applies to a process.
    fn get(&self, name: &str, process: usize) -> i64 {
        let values = self.all(name);
        *values.get(process).or(values.last()).unwrap_or(&0)
    }

    fn duration(&self, name: &str, process: usize) -> Duration {
        Duration::from_millis(self.get(name, process) as u64)
    }

    /// Returns a clock that runs at the speed of this process, and whose wall clock is ahead by `offset_us`.
    fn clock(&self, process: usize, offset_us: i64) -> Clock {
        Clock { ppm: self.get("speed", process) * 1000, wall: START_WALL_US + offset_us, is_frozen: false }
    }

    fn ticket(&self) -> Ticket {
        Ticket { id: LockId::for_ticket(1), ttl: self.duration("expires", 0) }
    }

    fn program(&self, process: usize) -> Program {
        let defaults = Config::new(self.all("servers").len());
        let guards = [RestartGuard::Off, RestartGuard::Reclaim, RestartGuard::Observed, RestartGuard::Strict];
        let guard = self.all("guard").first().and_then(|guard| guards.get(*guard as usize));
        let tracks_membership = self.get("records", 0) == 1;
        let config = Config {
            quorum: Some(self.get("quorum", process) as usize).filter(|quorum| *quorum > 0).unwrap_or(defaults.quorum),
            node_timeout: self.duration("timeout", process),
            max_ttl: self.duration("longest", process),
            fencing: self.get("fencing", process) == 1,
            drift_factor: self.get("drift", process) as f64 / 1000.0,
            restart_guard: *guard.unwrap_or(&defaults.restart_guard),
            tracks_membership,
            process_name: tracks_membership.then(|| "model".into()),
            ..defaults
        };

        // Each digit names one key.
        let keys = self.get("keys", process).to_string().chars().map(|digit| String::from(digit).into()).collect();
        let wait = self.duration("wait", process);
        let retry = RetryPolicy::new(wait, Duration::from_millis(100), Duration::from_millis(400));

        let mode = if self.get("shared", process) == 1 { LockMode::Shared } else { LockMode::Exclusive };
        let ticket = (self.get("receives", process) == 1).then(|| self.ticket());
        let params = AcquireParams::new(Keys::many(keys), self.duration("ttl", process), false, retry);

        Program {
            config,
            clock: self.clock(process, self.get("ahead", process)),
            max_calls: self.get("calls", process),
            params: AcquireParams { mode, ticket, ..params },
            extension_ttl: self.duration("extend", process),
            starts_late: self.get("starts", process) == 1,
            is_sender: self.get("sends", process) == 1,
        }
    }
}

fn find_parameter(name: &str) -> Option<usize> {
    PARAMETERS.iter().position(|(known, ..)| *known == name)
}

fn parse_numbers(text: &str) -> Option<Vec<i64>> {
    text.split('/').map(|number| number.parse().ok()).collect()
}

fn format_help() -> String {
    PARAMETERS.iter().map(|(name, default, help)| format!("  {:19}{help}\n", format!("{name}={default}"))).collect()
}
