//! See the items below.

use alloc::sync::Arc;
use core::time::Duration;

use crate::config::RetryPolicy;
use crate::error::NodeError;
use crate::id::{ChannelId, ClientId};
use crate::keys::Keys;
use crate::mode::LockMode;
use crate::nodes::status::NodeStatus;
use crate::prelude::*;
use crate::protocol::{KeyState, NotALockReason, Notification, ReplyEnvelope};

// Events and notices: everything else that goes in and out.

/// Names a call of the user, a lock, or a task of the engine. Once that is over, the slot is free for the next.
pub type Slot = u32;

#[derive(Clone, Debug, Hash)]
pub struct AcquireParams {
    pub keys: Keys,
    pub ttl: Duration,
    pub renew: bool,
    pub retry: RetryPolicy,
    /// For how long the lock may be renewed. `None`: as long as the configuration says.
    pub max_hold: Option<Duration>,
    /// The lock may be kept for its whole ttl after the user's function has ended.
    pub keep_until_ttl: bool,
    /// For a semaphore, `keys` is a single key.
    pub mode: LockMode,
}

impl AcquireParams {
    pub fn new(keys: Keys, ttl: Duration, renew: bool, retry: RetryPolicy) -> Self {
        Self { keys, ttl, renew, retry, max_hold: None, keep_until_ttl: false, mode: LockMode::Exclusive }
    }
}

#[derive(Clone, Debug, Hash)]
pub enum Event {
    Acquire {
        slot: Slot,
        params: AcquireParams,
    },
    /// The user has stopped waiting, or does not want the lock that was granted.
    Cancel {
        slot: Slot,
    },
    Extend {
        slot: Slot,
        ttl: Duration,
    },
    Release {
        slot: Slot,
    },
    /// The holder is done, or must stop. A lock with `holdForTtl: true` stays taken until its ttl has passed since the grant.
    /// Any other lock is released.
    Finish {
        slot: Slot,
    },
    Connect {
        slot: Slot,
        timeout: Duration,
    },
    Inspect {
        slot: Slot,
        keys: Keys,
    },
    Reply {
        node: usize,
        envelope: ReplyEnvelope,
    },
    NodeStatusChanged {
        node: usize,
        status: NodeStatus,
    },
    /// Sentinel has selected a replica to replace the node's server, or has aborted that failover.
    Failover {
        node: usize,
        is_pending: bool,
    },
    Notified {
        node: usize,
        notification: Notification,
    },
    /// From now on, the node calls this process by this name, which no other connection has. `None` if it does not call.
    Subscribed {
        node: usize,
        channel: Option<ChannelId>,
    },
    /// The node has refused the subscription for this key prefix. Its waiters poll until the next [`Event::Listening`].
    SubscriptionRefused {
        node: usize,
        key_prefix: Arc<str>,
    },
    /// The client's JavaScript thread gives a sign of life.
    Heartbeat {
        client: ClientId,
    },
    /// Time has passed.
    Tick,
}

impl Event {
    /// The slot, if the event is a call of the user. Such an event is a sign of life of the JavaScript thread.
    pub(crate) fn slot(&self) -> Option<Slot> {
        match self {
            Self::Acquire { slot, .. }
            | Self::Cancel { slot }
            | Self::Extend { slot, .. }
            | Self::Release { slot }
            | Self::Finish { slot }
            | Self::Connect { slot, .. }
            | Self::Inspect { slot, .. } => Some(*slot),
            _ => None,
        }
    }
}

/// Tells JavaScript what has happened to a slot.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct ClientEvent {
    pub slot: Slot,
    pub generation: u32,
    pub kind: ClientEventKind,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum ClientEventKind {
    Granted,
    /// The call ended without the lock. Its [`Failure`] can be taken.
    Failed(AcquireFailure),
    Cancelled,
    /// The lock was extended, and has this ttl from now on.
    Extended {
        ttl_ms: u32,
    },
    ExtendFailed,
    Released(ReleaseResult),
    Lost(LossReason),
    Connected,
    ConnectFailed,
    Inspected,
}

impl ClientEventKind {
    /// Whether reading this notice frees the call's slot.
    pub fn is_final(self) -> bool {
        matches!(self, Self::Cancelled | Self::Released(_) | Self::Connected)
    }
}

/// Why an acquire ended without the lock.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum AcquireFailure {
    Contended,
    Unavailable,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum ReleaseResult {
    /// The lock was held until its release. A quorum answered, or another call got the lease.
    Valid,
    /// The lock was lost before. A notice has said why.
    Expired,
    /// Fewer nodes answered. The client asks the others again in the background until the keys have expired.
    Unknown,
    /// The lock ends with its ttl.
    Kept,
}

/// Why a lock was lost.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum LossReason {
    /// The validity ended before a quorum confirmed a renewal, or the lock was not renewed.
    Expired,
    /// Too many nodes have lost the keys, or keep them for another holder.
    QuorumLost,
    /// Renewal stopped at `max_hold`.
    MaxHold,
    /// Renewal stopped because the JavaScript thread was not seen for `stall_limit`.
    Stalled,
    /// An operator has taken the lock away.
    Revoked,
}

/// One node's vote, as errors report it.
#[derive(Clone, Debug, Hash)]
pub enum VoteReport {
    Pending,
    Granted,
    Refused {
        /// The value of a taken key: the id of the holder's lock, and the process that holds it.
        holder: Option<Box<str>>,
        /// The position of that key among those of the call.
        key: Option<usize>,
        remaining: Option<Duration>,
        /// What the key holds, if it is no lock.
        not_a_lock: Option<NotALockReason>,
    },
    /// The node was asked to extend a lock, and has lost its key.
    KeyMissing,
    /// The node was asked to extend a lock, and may still answer.
    InFlight,
    Error(NodeError),
}

/// How a call failed, for its error.
#[derive(Clone, Debug, Default, Hash)]
pub struct FailureReport {
    pub rounds: u32,
    /// When a quorum will vote again, if that is known.
    pub retry_after: Option<Duration>,
    /// The call has ended before this process could know whether its nodes are there.
    pub is_connecting: bool,
    /// The call has waited behind another one of this process, whose request no node has answered.
    pub is_behind_pending_round: bool,
    /// The call cannot get the keys because one of them holds something other than a lock.
    pub is_not_a_lock: bool,
    pub votes: Vec<VoteReport>,
}

/// What an inspection found on one node.
#[derive(Clone, Debug, Hash)]
pub struct InspectedNode {
    pub node: usize,
    pub state: KeyState,
}
