//! What goes into the engine and what comes out of it: events, requests and replies, notices.

use alloc::sync::Arc;
use core::fmt;
use core::time::Duration;

use crate::error::NodeError;
use crate::fencing::TokenRange;
use crate::id::{ClientId, LockId, WaiterId};
use crate::keys::{KeyMask, Keys};
use crate::membership::record::MembershipRecord;
use crate::nodes::mask::NodeMask;
use crate::prelude::*;

/// Routes a reply back to the part of the engine that sent the request.
///
/// The id never reaches Redis. The connection keeps it while the request is in flight, and returns it unchanged in the
/// [`ReplyEnvelope`]. It is not unique: a request that goes to several nodes, or is repeated, may have the same id.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct RequestId {
    /// The slot of the lock, call or task that sent the request.
    pub slot: u32,
    /// The slot's generation at that time, so that a late reply cannot reach a later occupant of the slot.
    pub generation: u32,
    pub kind: RequestKind,
}

// Each request and each reply carries an id.
const _: () = assert!(size_of::<RequestId>() <= 16);

/// What the reply to a request is for. The engine dispatches replies by matching on it.
///
/// The [`Reply`] alone cannot tell, because an error looks the same for every command. Nor can the [`Command`]: for
/// example, the reply to [`Command::Release`] matters to a lock that is being released, but not when the release log
/// repeats the command. Where a reply can become stale, the kind carries the counter by which the receiver notices.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum RequestKind {
    /// Acquires, extends, repairs or shortens the lock in the slot, or records its tokens. `seq` is the request's
    /// sequence number within that lock, and starts at 1.
    Lock { seq: u32 },
    /// Releases the lock in the slot. Retries need no sequence number, because any successful reply confirms the release.
    Release,
    /// Records the tokens of the lock in the slot on a node that missed them. Nothing waits for the reply.
    RaiseFence,
    /// Reads who holds the keys of the acquisition in the slot, after its round with this number has failed.
    GetHolder { round: u32 },
    /// Adds the acquisition in the slot to a remote queue, or polls its position there. `round` is the number of rounds
    /// that the acquisition had begun by then.
    Enqueue { round: u32 },
    /// Notifies the head of a remote queue, on behalf of the task in the slot.
    NotifyNext,
    /// Reads who holds a key, for the `inspect()` call in the slot.
    Inspect,
    /// Leaves the [`GrantMark`] of this client. The request belongs to no slot.
    Mark { client: ClientId },
    /// Reports this process's membership and reads the membership records. The request belongs to no slot.
    SyncMembership,
    /// Only reads the membership records, so the reply does not show whether the node accepts writes. The request
    /// belongs to no slot.
    ReadRecords,
    /// No slot takes the reply. The release log repeats releases in this way. Code that sends requests without an
    /// engine uses this kind as well.
    Untracked,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Command {
    /// Set each key to the id, if the key is free. With tokens, also record them.
    Acquire { ttl_ms: u64 },
    /// Record the tokens of each key that has the id, and extend it.
    RecordTokens { ttl_ms: u64 },
    /// Raise the remaining time of each key that has the id to this ttl. Never lowers it.
    Extend { ttl_ms: u64 },
    /// Extend each key that has the id. If a key is free, set it to the id, and answer that it did not have it. With tokens,
    /// also record them, whoever has the key and whatever the node's clock says: a quorum has recorded them before.
    Repair { ttl_ms: u64 },
    /// Raise the fence of each key to the request's last token, without setting or extending the key.
    ///
    /// As with [`Self::Repair`], a quorum has recorded the tokens before, so the node accepts them whoever holds the
    /// key and whatever its clock says. The command is the same for exclusive and shared locks.
    RaiseFence,
    /// Lower the remaining time of each key that has the id to this ttl. Never raises it.
    Shorten { ttl_ms: u64 },
    /// Delete each key that has the id.
    Release,
    /// Leave the [`GrantMark`] under the key, with this value.
    Mark(Arc<str>),
    /// Hold each key together with others.
    Shared(SharedCommand),
    /// Read who holds each key, and for how long.
    GetHolder,
    /// Add `waiter` to the remote queue of the keys, which are the permits of one lock, unless it is there already.
    /// Waiters that have waited longer are ahead of it.
    Enqueue { waiter: WaiterId, waited_us: u64, shared: bool },
    /// Dequeue `waiter`, if there is one, and then notify the head of the queue if a key is free or held in shared mode.
    ///
    /// With `evict_unresponsive`, the waiter was notified earlier and may have failed to acquire. The node then acts
    /// only if that waiter is still the head and a key is free.
    NotifyNext { waiter: Option<WaiterId>, evict_unresponsive: bool },
    /// Report the process' list of nodes to the record under each key, and read the record.
    /// Boxed, since most requests are about locks, and must be small.
    SyncMembership(Box<MembershipRecord>),
    /// Only read the record under each key. A process reports no list before a quorum votes for it.
    ReadRecords,
}

/// What the holder of a shared lock wants.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum SharedCommand {
    /// Hold the key from now on, if it is free or others share it, and no call waits to have it alone.
    Acquire {
        ttl_ms: u64,
    },
    /// Go on holding it. The answer says whether the id held it before. Never lowers the remaining time.
    Extend {
        ttl_ms: u64,
    },
    Release,
}

/// Evidence on a server that some process has asked it for locks since it last restarted or was promoted.
///
/// A holder restores its keys on a server that has lost them, and then relies on the lock as if nothing had happened. That is only
/// right if the server has not granted the keys to anybody in between, and the time since the restart cannot tell: other processes
/// begin after a second, but there may be none. So each process leaves this mark before its first request for a lock on a connection,
/// and a restore checks it atomically.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct GrantMark {
    /// `<keyPrefix>:quorlock:granting`
    pub key: Arc<str>,
    /// See [`ServerIdentity::incarnation`]. A mark from a snapshot, or from the previous primary, has another value.
    pub incarnation: Arc<str>,
}

/// The key of the gate. As long as it is there, no call joins the holders of a shared lock.
pub const INTENT_KEY_SUFFIX: &str = ":quorlock:intent";

impl Command {
    /// Whether this asks for a lock that the id does not have yet.
    pub fn is_acquire(&self) -> bool {
        matches!(self, Self::Acquire { .. } | Self::Shared(SharedCommand::Acquire { .. }))
    }

    /// The same for a lock that several clients may hold together.
    fn for_mode(self, shared: bool) -> Self {
        match self {
            Self::Acquire { ttl_ms } if shared => Self::Shared(SharedCommand::Acquire { ttl_ms }),
            Self::Extend { ttl_ms } | Self::Repair { ttl_ms } if shared => {
                Self::Shared(SharedCommand::Extend { ttl_ms })
            }
            Self::Release if shared => Self::Shared(SharedCommand::Release),
            command => command,
        }
    }

    /// Whether this gives back a lock that the id may have.
    pub fn is_release(&self) -> bool {
        matches!(self, Self::Release | Self::Shared(SharedCommand::Release))
    }
}

#[derive(Clone, Debug, Hash)]
pub struct Request {
    pub request_id: RequestId,
    pub command: Command,
    pub keys: Keys,
    /// The lock that the command applies to. Commands that concern no lock of this engine ignore it.
    pub id: LockId,
    /// The tokens that the client proposes with [`Command::RecordTokens`], and with [`Command::Acquire`] if the lock is fenced.
    pub tokens: Option<TokenRange>,
    /// How a release or a shared acquire affects the waiters for its keys.
    pub queue_action: QueueAction,
    /// With [`Command::Fill`] or [`Share::Stay`]: if the node has this mark, it restores no key, and answers [`KeyAnswer::Superseded`]
    /// for those that the id lacks.
    pub unless_marked: Option<Arc<GrantMark>>,
}

/// What a node does about the waiters for a request's keys, in addition to the request's [`Command`].
///
/// Queueing rides along with the lock requests, so that passing a lock to another process costs no extra round trip.
/// It only decides who tries next. Mutual exclusion rests on the votes alone, so a transport may drop the action if a
/// server refuses it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum QueueAction {
    /// Nothing. A release has this action if the node has the remote queue of none of its keys.
    None,
    /// With a release: notify the head of each key's remote queue, unless other shared holders remain.
    NotifyNext,
    /// With a release: remove the holder's own entry from the remote queue, and then do as [`Self::NotifyNext`]. An
    /// exclusive holder that had to wait may stay enqueued until it releases, so that later waiters see it ahead.
    DequeueAndNotifyNext(WaiterId),
    /// With a shared acquire: ignore the intent lock. The waiter was notified as the head of the queue, so it is ahead
    /// of the exclusive waiter that holds the intent lock.
    BypassIntent,
}

impl QueueAction {
    pub fn is_none(self) -> bool {
        self == Self::None
    }

    /// Whether the node may notify a waiter, for which it needs the key of the remote queue.
    pub fn may_notify(self) -> bool {
        matches!(self, Self::NotifyNext | Self::DequeueAndNotifyNext(_))
    }

    pub fn waiter_to_dequeue(self) -> Option<WaiterId> {
        match self {
            Self::DequeueAndNotifyNext(waiter) => Some(waiter),
            Self::None | Self::NotifyNext | Self::BypassIntent => None,
        }
    }
}

/// What the features beside Redlock send along with a request for a lock.
#[derive(Clone, Copy, Debug, Default, Hash)]
pub(crate) struct RequestMeta {
    /// Others may hold the keys too, if they say the same.
    pub(crate) shared: bool,
    /// The present holder's token, and the tokens that are left for later holders.
    pub(crate) tokens: Option<TokenRange>,
    /// The holder's entry in the remote queue, if that stays there until the release.
    pub(crate) waiter: Option<WaiterId>,
    /// The nodes that call the next process when the lock ends.
    pub(crate) notify_nodes: NodeMask,
    /// It is the turn of the call that wants the lock.
    pub(crate) was_notified: bool,
}

impl Request {
    pub(crate) fn new(
        request_id: RequestId,
        command: Command,
        keys: Keys,
        id: LockId,
        extra: RequestMeta,
        node: usize,
    ) -> Self {
        let tokens = extra
            .tokens
            .filter(|_| !matches!(command, Command::Extend { .. } | Command::Shorten { .. } | Command::Release));

        let queue_action = if command == Command::Release && extra.notify_nodes.contains(node) {
            extra.waiter.map_or(QueueAction::NotifyNext, QueueAction::DequeueAndNotifyNext)
        } else if extra.was_notified && extra.shared && command.is_acquire() {
            QueueAction::BypassIntent
        } else {
            QueueAction::None
        };

        Self {
            request_id,
            command: command.for_mode(extra.shared),
            keys,
            id,
            tokens,
            queue_action,
            unless_marked: None,
        }
    }
}

/// The state of one key, as a [`Command::Probe`] found it.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum KeyState {
    Free,
    /// `value` is the whole text: for a lock, its id and the process that holds it.
    Held {
        value: Box<str>,
        remaining: Duration,
    },
    /// No lock client wrote this value.
    NotALock(NotALockReason),
    Error(NodeError),
}

/// Why the value under a key cannot be a lock, which is always a string with an expiry.
///
/// Such a value usually means that the lock's key collides with the application's data. `Display` gives the text that
/// users see. It never quotes the value, which may be a secret.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum NotALockReason {
    /// The value is not a string, but for example a list or a hash.
    WrongType,
    /// The value is a string that never expires.
    NoExpiry,
}

impl fmt::Display for NotALockReason {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(match self {
            Self::WrongType => "the key holds another type of value than a lock",
            Self::NoExpiry => "the key holds a text that never expires",
        })
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Reply {
    /// The node's vote on each key. `granted` has the keys that it has acquired, extended or released, and `refused` those
    /// that are taken or gone. A key in neither set has failed with `error`, or was released by a request that was sent twice.
    Voted {
        granted: KeyMask,
        refused: KeyMask,
        error: Option<NodeError>,
    },
    /// The same, but the node did not record the proposed tokens of some keys in `granted`.
    TokensRejected {
        granted: KeyMask,
        refused: KeyMask,
        error: Option<NodeError>,
        /// The keys in `granted` whose tokens it did record.
        recorded: KeyMask,
        rejection: TokenRejection,
    },
    /// The same as [`Reply::Voted`] without a fault, but an operator has taken some keys in `refused` from their holder.
    Revoked {
        granted: KeyMask,
        refused: KeyMask,
    },
    /// The same as [`Reply::Voted`] without a fault, but the node has not restored the keys in `refused`, since it has a [`GrantMark`].
    Superseded {
        granted: KeyMask,
        refused: KeyMask,
    },
    /// The same, but the node has also called somebody in the queue for a key. With the position of each such key, and the seat.
    Notified {
        granted: KeyMask,
        refused: KeyMask,
        waiters: Vec<(usize, WaiterId)>,
    },
    Holders(Vec<KeyState>),
    Enqueued(QueueStatus),
    Membership(MembershipReply),
}

/// What a node tells a call in its queue.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct QueueStatus {
    /// How many stand before it. A holder that has waited in the queue stands there until it releases the lock.
    pub ahead: u32,
    /// Which of the keys is left for the call, if those before it take what is free. `None` if it has to wait.
    pub free_permit: Option<usize>,
    /// When the first of the keys expires.
    pub remaining: Duration,
}

/// What a node answers to [`Command::Register`] and [`Command::ReadRecords`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct MembershipReply {
    /// The record of the lists of nodes under each key.
    pub records: Vec<(Arc<str>, Vec<MembershipRecord>)>,
    /// For this long, the node must give this version no new locks, since processes with a later version would not respect them.
    pub version_barrier_for: Duration,
    /// The node's clock in microseconds since 1970, if it tells it.
    pub clock: Option<u64>,
}

/// What a node tells when it has not recorded tokens.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct TokenRejection {
    /// The fence of the key. If there are several keys, the largest.
    pub fence: u64,
    /// The node's clock in microseconds since 1970, if it matters.
    pub clock: Option<u64>,
}

/// A node's answer for one key.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum KeyReply {
    Granted,
    Refused,
    /// The key has the value that an operator gives it to take it from its holder.
    Revoked,
    /// The id lacks the key, and the node may have granted it to another client since its restart.
    Superseded,
    /// Yes, and this seat in the queue for the key was called.
    Notified(WaiterId),
    TokensRejected(TokenRejection),
    Error(NodeError),
}

impl Reply {
    pub fn from_error(fault: NodeError) -> Self {
        Self::Voted { granted: KeyMask::NONE, refused: KeyMask::NONE, error: Some(fault) }
    }

    /// The votes for the locks, whether tokens were recorded or not.
    pub fn votes(&self) -> Option<(KeyMask, KeyMask, &Option<NodeError>)> {
        match self {
            Self::Voted { granted, refused, error } | Self::TokensRejected { granted, refused, error, .. } => {
                Some((*granted, *refused, error))
            }
            Self::Revoked { granted, refused }
            | Self::Superseded { granted, refused }
            | Self::Notified { granted, refused, .. } => Some((*granted, *refused, &None)),
            Self::Holders(_) | Self::Enqueued(_) | Self::Membership(_) => None,
        }
    }

    /// The keys that the node gave with the proposed tokens, or without any if none were proposed.
    pub fn recorded(&self) -> KeyMask {
        match self {
            Self::Voted { granted, .. }
            | Self::Revoked { granted, .. }
            | Self::Superseded { granted, .. }
            | Self::Notified { granted, .. } => *granted,
            Self::TokensRejected { recorded, .. } => *recorded,
            Self::Holders(_) | Self::Enqueued(_) | Self::Membership(_) => KeyMask::NONE,
        }
    }
}

impl FromIterator<KeyReply> for Reply {
    fn from_iter<T: IntoIterator<Item = KeyReply>>(replies: T) -> Self {
        let mut granted = KeyMask::NONE;
        let mut refused = KeyMask::NONE;
        let mut recorded = KeyMask::NONE;
        let mut error = None;
        let mut rejection = None::<TokenRejection>;
        let mut is_revoked = false;
        let mut is_superseded = false;
        let mut waiters = Vec::new();

        for (index, reply) in replies.into_iter().enumerate() {
            match reply {
                KeyReply::Granted => {
                    granted.insert(index);
                    recorded.insert(index);
                }
                KeyReply::Refused => refused.insert(index),
                KeyReply::Revoked => {
                    refused.insert(index);
                    is_revoked = true;
                }
                KeyReply::Superseded => {
                    refused.insert(index);
                    is_superseded = true;
                }
                KeyReply::Notified(waiter) => {
                    granted.insert(index);
                    recorded.insert(index);
                    waiters.push((index, waiter));
                }
                KeyReply::TokensRejected(latest) => {
                    granted.insert(index);
                    let fence = rejection.map_or(0, |earlier| earlier.fence).max(latest.fence);
                    rejection = Some(TokenRejection { fence, ..latest });
                }
                KeyReply::Error(key_error) => error = Some(key_error),
            }
        }

        match rejection {
            Some(told) => Self::TokensRejected { granted, refused, error, recorded, rejection: told },
            None if is_revoked && error.is_none() => Self::Revoked { granted, refused },
            None if is_superseded && error.is_none() => Self::Superseded { granted, refused },
            None if !waiters.is_empty() && error.is_none() => Self::Notified { granted, refused, waiters },
            None => Self::Voted { granted, refused, error },
        }
    }
}

#[derive(Clone, Debug, Hash)]
pub struct ReplyEnvelope {
    pub request_id: RequestId,
    pub reply: Reply,
}

/// It is the turn of the call with this seat: the key is free, or others share it.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Notification {
    pub waiter: WaiterId,
    pub key: Arc<str>,
}
