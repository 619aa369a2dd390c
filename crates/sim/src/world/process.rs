//! A process of the user: the lock's core, its clock, the thread that runs its JavaScript, and its calls.

use std::collections::BTreeMap;

use quorlock_core::{ClientId, Config, Engine, Instant, Platform, Slot};

use crate::clock::{Clock, Time};
use crate::event::SimEvent;
use crate::invariants::time_slice::TimeSlice;
use crate::rng::Rng;

/// The random numbers and the wall clock for the core.
pub(crate) struct SimPlatform {
    rng: Rng,
    wall: u64,
}

impl Platform for SimPlatform {
    fn random_u64(&mut self) -> u64 {
        self.rng.next_u64()
    }

    fn unix_micros(&mut self) -> u64 {
        self.wall
    }
}

pub(crate) struct Process {
    pub(crate) core: Engine,
    pub(crate) draws: SimPlatform,
    pub(crate) clock: Clock,
    pub(crate) client: ClientId,
    /// How often the process was killed and replaced.
    pub(crate) incarnation: u32,
    pub(crate) is_alive: bool,
    pub(crate) is_paused: bool,
    /// The JavaScript thread hangs.
    pub(crate) is_stalled: bool,
    /// Events that wait until the process goes on.
    pub(crate) stash: Vec<SimEvent>,
    /// Events that wait for the JavaScript thread.
    pub(crate) thread_stash: Vec<SimEvent>,
    /// The call of each slot.
    pub(crate) calls: BTreeMap<Slot, usize>,
    /// The last lock that the nodes granted for each set of keys.
    pub(crate) time_slices: BTreeMap<u8, TimeSlice>,
    pub(crate) timer: Time,
    pub(crate) is_called: bool,
    pub(crate) grants: u32,
    /// For each set of keys: how often others have had some of them since a call has waited for them.
    pub(crate) passed: [u32; 8],
    pub(crate) steps: u32,
    /// When the process last stopped, hung or started.
    pub(crate) disturbed: Time,
    /// When the process last connected to a node.
    pub(crate) connected: Time,
    /// When the name of one of its nodes last led it to another server.
    pub(crate) moved: Time,
}

impl Process {
    pub(crate) fn new(config: &Config, clock: &Clock, incarnation: u32, seed: u64, number: u64, now: Time) -> Self {
        let mut core = Engine::new(config.clone());
        let client = core.add_client(clock.monotonic(now), "").expect("a new engine has room for a client");
        Self {
            core,
            draws: SimPlatform {
                rng: Rng::new(seed, 1000 + number * 100 + u64::from(incarnation)),
                wall: clock.wall(now),
            },
            clock: clock.clone(),
            client,
            incarnation,
            is_alive: true,
            is_paused: false,
            is_stalled: false,
            stash: Vec::new(),
            thread_stash: Vec::new(),
            calls: BTreeMap::new(),
            time_slices: BTreeMap::new(),
            timer: Time::MAX,
            is_called: false,
            grants: 0,
            passed: [0; 8],
            steps: 0,
            disturbed: 0,
            connected: 0,
            moved: 0,
        }
    }

    /// Returns the time on the monotonic clock of the process, and sets the wall clock for the core.
    pub(crate) fn read_clock(&mut self, now: Time) -> Instant {
        self.draws.wall = self.clock.wall(now);
        self.clock.monotonic(now)
    }
}
