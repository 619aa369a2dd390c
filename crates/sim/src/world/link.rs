//! The connection from one process to one address.

use std::collections::VecDeque;

use quorlock_core::{Command, Instant, LockId, RequestId};

use crate::clock::{SECOND, Time};
use crate::event::SimEvent;
use crate::plan::Latency;
use crate::rng::Rng;

/// A request that has no reply yet.
#[derive(Clone, Debug)]
pub(crate) struct Sent {
    pub(crate) at: Instant,
    pub(crate) request_id: RequestId,
    pub(crate) command: Command,
    pub(crate) id: LockId,
}

/// A connection that has ended.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ClosedConnection {
    pub(crate) at: Time,
    /// How much later the requests on their way arrive. `None` if they are lost.
    pub(crate) late: Option<Time>,
}

pub(crate) struct Link {
    rng: Rng,
    /// How often the connection has ended in the network.
    pub(crate) epoch: u32,
    /// Whether the process believes that it is connected.
    pub(crate) is_up: bool,
    pub(crate) own_epoch: u32,
    pub(crate) run: u32,
    pub(crate) outstanding: VecDeque<Sent>,
    pub(crate) silent: Option<Instant>,
    pub(crate) is_supervised: bool,
    /// When the process next checks whether the node has fallen silent.
    pub(crate) next_check: Time,
    pub(crate) delay: Time,
    there_last: Time,
    back_last: Time,
    /// How many faults hold back the requests. `held_back` counts the same for the replies.
    pub(crate) held_there: u32,
    pub(crate) held_back: u32,
    pub(crate) stash: Vec<SimEvent>,
    pub(crate) graves: Vec<ClosedConnection>,
    /// How much later the next request arrives a second time.
    pub(crate) duplicate: Option<Time>,
}

pub(crate) const RECONNECT: Time = SECOND / 50;

impl Link {
    pub(crate) fn new(seed: u64, number: u64) -> Self {
        Self {
            rng: Rng::new(seed, 10_000 + number),
            epoch: 0,
            is_up: false,
            own_epoch: 0,
            run: 0,
            outstanding: VecDeque::new(),
            silent: None,
            is_supervised: false,
            next_check: 0,
            delay: RECONNECT,
            there_last: 0,
            back_last: 0,
            held_there: 0,
            held_back: 0,
            stash: Vec::new(),
            graves: Vec::new(),
            duplicate: None,
        }
    }

    pub(crate) fn span(&mut self, latency: &Latency) -> Time {
        let slow = if self.rng.below(1000) < latency.slow_per_mille { self.rng.below(latency.slow_max_us) } else { 0 };
        (latency.base_us + self.rng.below(latency.jitter_us + 1) + slow) * 1000 + self.rng.below(1000)
    }

    /// When a request that is sent now arrives. Requests arrive in the order in which they were sent.
    pub(crate) fn request_arrival(&mut self, now: Time, latency: &Latency) -> Time {
        self.there_last = (now + self.span(latency)).max(self.there_last + 1);
        self.there_last
    }

    pub(crate) fn reply_arrival(&mut self, now: Time, latency: &Latency) -> Time {
        self.back_last = (now + self.span(latency)).max(self.back_last + 1);
        self.back_last
    }

    /// Whether the connection works in the network, and the process uses it.
    pub(crate) fn works(&self) -> bool {
        self.is_up && self.own_epoch == self.epoch
    }

    /// How much later a request of an ended connection arrives, or `None` if it never does. A request that was sent
    /// after the end never arrives.
    pub(crate) fn delivery_after_close(&self, epoch: u32, sent: Time) -> Option<Time> {
        let grave = self.graves.get(epoch as usize)?;
        grave.late.filter(|_| sent <= grave.at)
    }

    pub(crate) fn close(&mut self, now: Time, late: Option<Time>) {
        self.graves.push(ClosedConnection { at: now, late });
        self.epoch += 1;
        (self.there_last, self.back_last) = (now, now);
    }
}
