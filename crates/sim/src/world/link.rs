//! The state of the connection from one process to one node. [`super::connections`] and [`super::network`] drive it.

use std::collections::VecDeque;

use quorlock_core::{Command, Instant, Keys, LockId, NodeError, NodeErrorKind, RequestId};

use crate::clock::{SECOND, Time};
use crate::event::SimEvent;
use crate::plan::Latency;
use crate::rng::Rng;

/// The backoff before the first attempt to reconnect. It doubles with each attempt.
pub(crate) const MIN_RECONNECT_BACKOFF: Time = SECOND / 50;
pub(crate) const MAX_RECONNECT_BACKOFF: Time = SECOND / 4;

/// The error that the engine receives when a node is not connected.
pub(crate) fn connection_error() -> NodeError {
    NodeError::new(NodeErrorKind::Connect, "the link is broken")
}

/// A request that the process has sent, and whose reply it has not received.
#[derive(Clone, Debug)]
pub(crate) struct InFlightRequest {
    /// By the monotonic clock of the process.
    pub(crate) sent_at: Instant,
    /// The same moment in true time.
    pub(crate) sent: Time,
    pub(crate) request_id: RequestId,
    pub(crate) command: Command,
    pub(crate) id: LockId,
    pub(crate) keys: Keys,
    pub(crate) key_mask: u8,
}

/// What is remembered of a closed connection, to decide what happens to the requests that were still in the network.
#[derive(Clone, Copy, Debug)]
struct ClosedConnection {
    closed_at: Time,
    /// The extra delay with which those requests arrive, or `None` if they are lost.
    orphan_delay: Option<Time>,
}

/// A succession of TCP connections from one process to one node.
///
/// As in TCP, the messages of one connection arrive in the order in which they were sent, and a partition only delays
/// them. Messages are lost only when the connection closes. Even then, its last requests may still reach the server as
/// *orphans*, possibly after the requests of the next connection, and nobody receives their replies.
///
/// The connections are numbered by their *epoch*. A process learns only after a delay that its connection has closed,
/// so the link has two views: [`Self::epoch`] is the truth, while [`Self::is_up`] and [`Self::client_epoch`] are what
/// the process believes. Requests that the process sends while the two views differ are lost.
pub(crate) struct Link {
    /// Each link draws its latencies from a random stream of its own.
    rng: Rng,
    process: usize,
    node: usize,

    /// How many connections have closed so far.
    pub(crate) epoch: u32,
    /// Indexed by epoch.
    closed_connections: Vec<ClosedConnection>,
    last_request_arrival: Time,
    last_reply_arrival: Time,
    /// How many partitions are blocking requests.
    pub(crate) request_partitions: u32,
    /// How many partitions are blocking replies and notifications.
    pub(crate) reply_partitions: u32,
    /// The messages that partitions have blocked.
    pub(crate) blocked_messages: Vec<SimEvent>,
    /// If set, the next request is delivered a second time, this long after the first.
    pub(crate) duplicate_delay: Option<Time>,

    /// Whether the process believes that it is connected.
    pub(crate) is_up: bool,
    /// The epoch of the connection that the process has established last.
    pub(crate) client_epoch: u32,
    /// The [run](super::server::SimServer::run) of the server that accepted the connection.
    pub(crate) run: u32,
    /// Oldest first, which is also the order of the replies.
    pub(crate) in_flight: VecDeque<InFlightRequest>,
    /// Whether a request has been waiting for the hedge delay, while the node still counts as up.
    pub(crate) is_lagging: bool,
    /// Set while the node counts as down because of a timeout: the time of that timeout, or of the latest reply since.
    pub(crate) unresponsive_since: Option<Instant>,
    /// When the server last refused the subscription, or `None` if it has accepted it.
    pub(crate) subscription_refused_at: Option<Time>,
    /// Whether a timeout check is scheduled.
    pub(crate) has_timeout_check: bool,
    /// When the latest timeout check is due. A check that fires before this time has been superseded.
    pub(crate) timeout_check_at: Time,
    pub(crate) reconnect_backoff: Time,
}

impl Link {
    pub(crate) fn new(seed: u64, index: u64, process: usize, node: usize) -> Self {
        Self {
            rng: Rng::new(seed, 10_000 + index),
            process,
            node,
            epoch: 0,
            closed_connections: Vec::new(),
            last_request_arrival: 0,
            last_reply_arrival: 0,
            request_partitions: 0,
            reply_partitions: 0,
            blocked_messages: Vec::new(),
            duplicate_delay: None,
            is_up: false,
            client_epoch: 0,
            run: 0,
            in_flight: VecDeque::new(),
            is_lagging: false,
            unresponsive_since: None,
            subscription_refused_at: None,
            has_timeout_check: false,
            timeout_check_at: 0,
            reconnect_backoff: MIN_RECONNECT_BACKOFF,
        }
    }

    /// Whether the process believes that it is connected, and is right. The connection may still be partitioned.
    pub(crate) fn is_working(&self) -> bool {
        self.is_up && self.client_epoch == self.epoch
    }

    /// Draws the one-way delay of a message.
    pub(crate) fn draw_delay(&mut self, latency: &Latency) -> Time {
        let is_slow = self.rng.below(1000) < latency.slow_per_mille;
        let slow_us = if is_slow { self.rng.below(latency.slow_max_us) } else { 0 };
        let jitter_us = match latency.distant_process {
            None => self.rng.below(latency.jitter_us + 1),
            Some(distant) if distant == self.process => latency.jitter_us,
            Some(_) => 0,
        };
        let jitter_ns = self.rng.below(1000);
        let distance_us = latency.distance_us(self.process, self.node);

        (latency.base_us + distance_us + jitter_us + slow_us) * 1000 + jitter_ns
    }

    /// Draws when a request arrives at the server. It never overtakes an earlier request.
    pub(crate) fn draw_request_arrival(&mut self, sent_at: Time, latency: &Latency) -> Time {
        self.last_request_arrival = (sent_at + self.draw_delay(latency)).max(self.last_request_arrival + 1);
        self.last_request_arrival
    }

    /// Draws when a reply or a notification arrives at the process. It never overtakes an earlier message.
    pub(crate) fn draw_reply_arrival(&mut self, sent_at: Time, latency: &Latency) -> Time {
        self.last_reply_arrival = (sent_at + self.draw_delay(latency)).max(self.last_reply_arrival + 1);
        self.last_reply_arrival
    }

    /// Closes the connection without informing the process. The requests in the network arrive with an extra
    /// `orphan_delay`, or are lost if that is `None`.
    pub(crate) fn close(&mut self, now: Time, orphan_delay: Option<Time>) {
        self.closed_connections.push(ClosedConnection { closed_at: now, orphan_delay });
        self.epoch += 1;

        // The messages of the next connection may overtake those of this one.
        self.last_request_arrival = now;
        self.last_reply_arrival = now;
    }

    /// Returns the extra delay of a request whose connection has closed, or `None` if the request is lost. A request
    /// that was sent after the connection closed is always lost.
    pub(crate) fn orphan_delay(&self, epoch: u32, sent_at: Time) -> Option<Time> {
        let connection = self.closed_connections.get(epoch as usize)?;
        if sent_at <= connection.closed_at { connection.orphan_delay } else { None }
    }
}
