//! The text of the debug log, which users switch on with `NODE_DEBUG=quorlock`.
//!
//! The engine reports each decision about a call with [`log_call!`], and each change of a node with [`log_node`]. The
//! lines go to the `log` facade, so the core still does no I/O of its own. Until a logger is installed, a statement
//! costs one relaxed atomic load, and its arguments are not evaluated. An argument must therefore never change any
//! state or draw a random number, or the engine would behave differently with the log than without it.
//!
//! A line may contain keys, durations and the node errors that users also see in exceptions. It never contains the
//! value of a key, because a key that is not a lock may hold the user's data.

use core::fmt::{self, Display, Formatter};
use core::time::Duration;

use crate::api::{AcquireFailure, LossReason, ReleaseResult, VoteReport};
use crate::keys::Keys;
use crate::nodes::status::NodeChange;
use crate::slab::SlotId;
use crate::sleep::SleepTimer;

/// Logs a [`Step`] of a call, as in `log_call!(call, &keys, Cancelled)`.
macro_rules! log_call {
    ($call:expr, $keys:expr, $step:expr) => {
        if log::max_level() >= log::Level::Debug {
            use $crate::debug_log::Step::*;
            $crate::debug_log::write_step($call, $keys, $step);
        }
    };
}
pub(crate) use log_call;

/// Something that has happened to an acquire call, or to the lock that it holds.
#[derive(Clone, Copy)]
pub(crate) enum Step<'a> {
    Requested {
        ttl: Duration,
        wait: Duration,
    },
    QueuedLocally,
    AwaitsNodes,
    AwaitsAdmission,
    Yields(Duration),
    RoundFailed {
        round: u32,
        votes: &'a [VoteReport],
    },
    HasNoFreePermit,
    Spectates,
    InheritsBid,
    /// The waiter sleeps for at most this long. If it is in the remote queue, a notification can wake it earlier.
    Sleeps {
        limit: Duration,
        is_queued: bool,
    },
    WokenByNotification,
    WokenByFreeKey,
    WokenByNode,
    WokenByTimer(SleepTimer),
    Acquired {
        round: u32,
        votes: &'a [VoteReport],
    },
    AcquiredByHandover,
    NotAccepted,
    GaveUp {
        failure: AcquireFailure,
        rounds: u32,
    },
    Cancelled,
    Lost(LossReason),
    LeftToExpire,
    Released(ReleaseResult),
    ReleasedByHandover,
}

/// Writes the line for [`log_call!`]. A call is named by its slot and generation, which are unique within an engine.
#[cold]
pub(crate) fn write_step(call: SlotId, keys: &Keys, step: Step<'_>) {
    log::debug!("{} (call {}.{}) {step}", quote_keys(keys), call.slot, call.generation);
}

/// Logs that a node's vote now counts, or why it does not.
pub(crate) fn log_node(change: &NodeChange) {
    match &change.error {
        None => log::debug!("node {} is up", change.node),
        Some(error) => log::debug!("node {} is not counted: {} {}", change.node, error.kind.name(), error.message),
    }
}

impl Display for Step<'_> {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match *self {
            Self::Requested { ttl, wait } => {
                write!(f, "requested with a ttl of {} ms and a wait of {} ms", ttl.as_millis(), wait.as_millis())
            }
            Self::QueuedLocally => f.write_str("waits behind another call of this process"),
            Self::AwaitsNodes => f.write_str("waits until the nodes are connected and ready to vote"),
            Self::AwaitsAdmission => f.write_str("waits because this process has too many rounds in flight"),
            Self::Yields(period) => write!(f, "sleeps for {} ms to yield to other processes", period.as_millis()),
            Self::RoundFailed { round, votes } => write!(f, "failed in round {round}: {}", list_votes(votes)),
            Self::Sleeps { limit, is_queued: true } => {
                write!(f, "sleeps in the remote queue until it is notified, for at most {} ms", limit.as_millis())
            }
            Self::Sleeps { limit, is_queued: false } => {
                write!(f, "sleeps for a backoff of at most {} ms", limit.as_millis())
            }
            Self::HasNoFreePermit => f.write_str("waits because other calls of this process use all permits"),
            Self::Spectates => f.write_str("waits while another call of this process settles a split vote"),
            Self::InheritsBid => f.write_str("goes on in the place of another call of this process"),
            Self::WokenByNotification => f.write_str("woke: a node has notified it"),
            Self::WokenByFreeKey => f.write_str("woke: the node with the remote queue says that the key is free"),
            Self::WokenByNode => f.write_str("woke: a node votes again"),
            Self::WokenByTimer(timer) => write!(f, "woke: {}", explain_timer(timer)),
            Self::Acquired { round, votes } => write!(f, "acquired in round {round}: {}", list_votes(votes)),
            Self::AcquiredByHandover => f.write_str("acquired by a handover from another call of this process"),
            Self::NotAccepted => f.write_str("gave the lock back: the event loop did not accept it in time"),
            Self::GaveUp { failure, rounds } => {
                write!(f, "gave up after round {rounds}: {}", explain_failure(failure))
            }
            Self::Cancelled => f.write_str("gave up: it was aborted, or its Redlock was closed"),
            Self::Lost(reason) => write!(f, "lost: {}", explain_loss(reason)),
            Self::LeftToExpire => f.write_str("is left to expire, because its holder may still be working"),
            Self::Released(result) => f.write_str(describe_release(result)),
            Self::ReleasedByHandover => f.write_str("released by a handover to the next call of this process"),
        }
    }
}

fn explain_timer(timer: SleepTimer) -> &'static str {
    match timer {
        SleepTimer::Deadline => "its wait is over",
        SleepTimer::Poll => "its regular poll is due",
        SleepTimer::Expiry => "the holder's key should have expired",
        SleepTimer::Retry => "the round that it had put off is due",
        SleepTimer::QueueCheck => "it checks the remote queue, in case the key was released without a notification",
        SleepTimer::Yield => "it has yielded to other processes for long enough",
    }
}

fn explain_failure(failure: AcquireFailure) -> &'static str {
    match failure {
        AcquireFailure::Contended => "the key is taken",
        AcquireFailure::Unavailable => "too few nodes could vote",
        AcquireFailure::Undecided => "the votes were split",
        AcquireFailure::TimedOut => "the lock was not granted in time",
    }
}

fn explain_loss(reason: LossReason) -> &'static str {
    match reason {
        LossReason::Expired => "it expired, because it was not renewed or no quorum confirmed a renewal in time",
        LossReason::QuorumLost => "too many nodes no longer have the key, or have granted it to another holder",
        LossReason::MaxHold => "it has reached maxHold",
        LossReason::Stalled => "it was no longer renewed, because the event loop was blocked for stallLimit",
        LossReason::Revoked => "an operator has revoked it",
    }
}

fn describe_release(result: ReleaseResult) -> &'static str {
    match result {
        ReleaseResult::Valid => "released",
        ReleaseResult::Expired => "released, but it was already lost",
        ReleaseResult::Unknown => "released, but too few nodes have confirmed it, so the key may stay until it expires",
        ReleaseResult::HeldForTtl => "finished, and stays taken until its ttl has passed (holdForTtl)",
        ReleaseResult::Unconfirmed => "released, because too few nodes have confirmed its ticket",
        ReleaseResult::Transferred => "exchanged for a ticket",
    }
}

/// Writes keys as string literals, so that quotes and control characters in them are escaped.
fn quote_keys(keys: &Keys) -> impl Display {
    fmt::from_fn(|f| {
        for (index, key) in keys.iter().enumerate() {
            let separator = if index == 0 { "" } else { ", " };
            write!(f, "{separator}{key:?}")?;
        }
        Ok(())
    })
}

/// Writes the vote of each node, without the holder's value.
fn list_votes(votes: &[VoteReport]) -> impl Display {
    fmt::from_fn(|f| {
        for (node, vote) in votes.iter().enumerate() {
            let separator = if node == 0 { "" } else { "; " };
            write!(f, "{separator}node {node} ")?;

            match vote {
                VoteReport::Pending | VoteReport::InFlight => f.write_str("has not replied yet")?,
                VoteReport::Granted => f.write_str("granted")?,
                VoteReport::Refused { .. } => f.write_str("refused")?,
                VoteReport::KeyMissing => f.write_str("has lost the key")?,
                VoteReport::Error(error) => write!(f, "was not counted ({} {})", error.kind.name(), error.message)?,
            }
        }
        Ok(())
    })
}
