//! A scope says what a search covers: the processes, their settings and clocks, and how often something may go wrong.

use std::time::Duration;

use quorlock_core::{AcquireParams, Config, Keys, RestartGuard, RetryPolicy};

use crate::clock::{Clock, MS, Time};
use crate::world::{ActionKind, BUDGETED_ACTIONS};

/// The words of a scope, with their usual numbers. `/` separates processes, and the last number counts for all further ones.
const WORDS: [(&str, &str, &str); 28] = [
    // In the order of `What`.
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
    ("records", "0", "1: the servers record which nodes are in use, as they do outside the search"),
    ("keys", "1", "the keys that each process locks. 12: keys 1 and 2"),
    ("ttl", "1000/700", "`ttl`, in ms"),
    ("extend", "1000/300", "`ttl` of an extension, in ms"),
    ("wait", "0", "`wait`, in ms. 0: the call asks only once"),
    ("timeout", "25/400", "`nodeTimeout`, in ms"),
    ("longest", "1000/1500", "`maxTtl`, in ms"),
    ("fencing", "0/1", "`fencing`: 0 or 1"),
    ("drift", "10/20", "`driftFactor`, in thousandths"),
    ("guard", "", "`restartGuard`. 0: off, 1: reclaim, 2: observed, 3: strict"),
    ("speed", "-4/4", "by how many thousandths the clock is too fast. The servers' clocks are like the last process's"),
    ("ahead", "0/1", "by how many µs the wall clock is ahead"),
    ("servers", "0/0/0", "the same for each server"),
    ("together", "0", "1: several servers may be restarting at once"),
    ("slow", "", "connections whose requests are late from the beginning. 23: of process B to server 3"),
    ("away", "", "connections that begin late"),
    ("until", "1500", "when histories end, in ms"),
    ("step", "50", "time passes in steps of so many ms"),
];

/// The wall clock when a history begins, in µs since 1970. Soon a second ends, and tokens get another digit.
const WALL: i64 = 1_000_000_000_000_000 - 30_000;

/// What a process does.
pub(crate) struct Program {
    pub(crate) config: Config,
    pub(crate) clock: Clock,
    pub(crate) calls: i64,
    pub(crate) starts_late: bool,
    pub(crate) call: AcquireParams,
    /// The `ttl` of an extension.
    pub(crate) extension: Duration,
}

pub(crate) struct Scope {
    /// How often each of the first kinds of `What` may happen.
    pub(crate) limits: [u8; BUDGETED_ACTIONS],
    pub(crate) programs: Vec<Program>,
    pub(crate) servers: Vec<Clock>,
    /// Links whose requests, or whose replies, are late from the beginning.
    pub(crate) late: [Vec<usize>; 2],
    /// Several servers may be restarting at once.
    pub(crate) together: bool,
    pub(crate) until: Time,
    pub(crate) step: Time,
}

impl Scope {
    /// Reads a scope such as `late=2 timeout=25/400`. Returns what is wrong with it.
    pub(crate) fn parse(text: &str) -> Result<Self, String> {
        let mut numbers = WORDS.map(|(_, usual, _)| list(usual).unwrap_or_default());
        for word in text.split_whitespace() {
            let (name, value) = word.split_once('=').unwrap_or((word, ""));
            let place = WORDS.iter().position(|(known, ..)| *known == name);
            let list = list(value).ok_or_else(|| format!("`{word}` needs whole numbers, as in `{name}=1/2`"))?;
            numbers[place.ok_or_else(|| format!("`{name}` is unknown. A scope has these words:\n{}", help()))?] = list;
        }
        let all =
            |name| WORDS.iter().zip(&numbers).find(|((known, ..), _)| *known == name).map_or(&[][..], |(_, all)| all);
        let of = |name, process: usize| *all(name).get(process).or(all(name).last()).unwrap_or(&0);
        let ms = |name, process| Duration::from_millis(of(name, process) as u64);
        let last = all("calls").len() - 1;
        let clock = |process, ahead| Clock { ppm: of("speed", process) * 1000, wall: WALL + ahead, is_frozen: false };
        let program = |process| {
            let usual = Config::new(all("servers").len());
            let guards = [RestartGuard::Off, RestartGuard::Reclaim, RestartGuard::Observed, RestartGuard::Strict];
            let guard = all("guard").first().and_then(|guard| guards.get(*guard as usize));
            let config = Config {
                node_timeout: ms("timeout", process),
                max_ttl: ms("longest", process),
                fencing: of("fencing", process) == 1,
                drift_factor: of("drift", process) as f64 / 1000.0,
                restart_guard: *guard.unwrap_or(&usual.restart_guard),
                tracks_membership: of("records", 0) == 1,
                ..usual
            };
            let keys = of("keys", process).to_string().chars().map(|key| String::from(key).into()).collect();
            let retry = RetryPolicy::new(ms("wait", process), Duration::from_millis(100), Duration::from_millis(400));
            Program {
                config,
                clock: clock(process, of("ahead", process)),
                calls: of("calls", process),
                starts_late: of("starts", process) == 1,
                call: AcquireParams::new(Keys::many(keys), ms("ttl", process), false, retry),
                extension: ms("extend", process),
            }
        };
        let link = |ends: &i64| (ends / 10 - 1) as usize * all("servers").len() + (ends % 10 - 1) as usize;
        Ok(Self {
            limits: std::array::from_fn(|what| numbers[what][0] as u8),
            programs: (0..=last).map(program).collect(),
            servers: all("servers").iter().map(|ahead| clock(last, *ahead)).collect(),
            late: ["slow", "away"].map(|name| all(name).iter().map(link).collect()),
            together: of("together", 0) == 1,
            until: of("until", 0) as Time * MS,
            step: of("step", 0) as Time * MS,
        })
    }
}

impl Scope {
    pub(crate) fn has_records(&self) -> bool {
        self.programs[0].config.tracks_membership
    }

    /// Whether restarted servers may vote again before the locks that they have forgotten have expired.
    pub(crate) fn has_brief_quarantine(&self) -> bool {
        self.together || self.programs[0].config.restart_guard == RestartGuard::Reclaim
    }

    /// The condition of `docs/guarantees.md` that does not hold here.
    pub(crate) fn missing_condition(&self) -> Option<&'static str> {
        let speeds = || self.programs.iter().map(|program| program.clock.ppm);
        let is_unguarded = self.programs.iter().any(|program| program.config.restart_guard == RestartGuard::Off);
        if speeds().max().zip(speeds().min()).is_some_and(|(fastest, slowest)| fastest - slowest > 10_000) {
            Some("All clocks run at the same speed")
        } else if self.limits[ActionKind::Restart as usize] > 0 && (self.together || is_unguarded) {
            Some("No server loses keys")
        } else {
            None
        }
    }
}

fn list(text: &str) -> Option<Vec<i64>> {
    text.split('/').map(|number| number.parse().ok()).collect()
}

fn help() -> String {
    WORDS.iter().map(|(name, usual, meaning)| format!("  {:19}{meaning}\n", format!("{name}={usual}"))).collect()
}
