//! The second connection to a node that answers every lock with an error.
//!
//! The error may belong to the connection, as when its login has expired, or to the server, as when that is full. Its
//! wording does not tell which, so the supervisor tries a second connection from time to time. The first one stays in
//! use meanwhile: it may still renew locks, and a server that is full may not accept another.

use std::time::Duration;

use quorlock_core::Instant;

use super::{AttemptId, Opened};

/// The pause before the first attempt. It doubles after each one, and jitter shortens it by up to half.
const FIRST_PAUSE: Duration = Duration::from_secs(1);
const MAX_PAUSE: Duration = Duration::from_secs(16);
/// The server may have recovered as a whole, so the first connection has to fail again after the second has granted.
/// One probe may have been in flight by then.
const CONFIRMING_PROBES: u32 = 2;

/// It needs no timer, because the engine probes such a node at least once a second, and each reply is an input.
pub(super) struct Replacement<C> {
    stage: Stage<C>,
    next_pause: Duration,
    /// How many write probes in a row have failed on the first connection.
    failed_probes: u32,
}

enum Stage<C> {
    /// The next pause has yet to begin.
    Idle,
    Pausing {
        until: Instant,
    },
    Connecting(AttemptId),
    /// The second connection has granted a probe, and takes over once this many have failed on the first.
    Granted {
        opened: Opened<C>,
        wins_at: u32,
    },
}

/// What the machine has to do for a [`Replacement`].
pub(super) enum Next<C> {
    Wait,
    /// Start an attempt, and pass it to [`Replacement::on_attempt_started`].
    Connect,
    TakeOver(Opened<C>),
}

impl<C> Replacement<C> {
    pub(super) fn new() -> Self {
        Self { stage: Stage::Idle, next_pause: FIRST_PAUSE, failed_probes: 0 }
    }

    pub(super) fn is_waiting_for(&self, id: AttemptId) -> bool {
        matches!(self.stage, Stage::Connecting(attempt) if attempt == id)
    }

    /// Follows the first connection. As soon as that grants anything, the replacement is called off.
    pub(super) fn advance(&mut self, failed_probes: u32, now: Instant, random: impl FnOnce() -> u64) -> Next<C> {
        // The count may have been reset and have risen again since the last input.
        if failed_probes == 0 || failed_probes < self.failed_probes {
            *self = Self::new();
            return Next::Wait;
        }
        self.failed_probes = failed_probes;

        match std::mem::replace(&mut self.stage, Stage::Idle) {
            Stage::Idle => {
                self.stage = Stage::Pausing { until: now + super::with_jitter(self.next_pause, random()) };
                self.next_pause = MAX_PAUSE.min(self.next_pause * 2);
            }
            Stage::Pausing { until } if now >= until => return Next::Connect,
            Stage::Granted { opened, wins_at } if failed_probes >= wins_at => return Next::TakeOver(opened),
            stage => self.stage = stage,
        }
        Next::Wait
    }

    pub(super) fn on_attempt_started(&mut self, attempt: AttemptId) {
        self.stage = Stage::Connecting(attempt);
    }

    /// `opened` is `None` if the attempt has yielded no connection that could take over.
    pub(super) fn on_attempt_ended(&mut self, opened: Option<Opened<C>>) {
        let wins_at = self.failed_probes.saturating_add(CONFIRMING_PROBES);
        self.stage = opened.map_or(Stage::Idle, |opened| Stage::Granted { opened, wins_at });
    }
}
