//! The protocol between the engine and its nodes: requests, replies and notifications.
//!
//! The engine addresses each [`Request`] to one node, and later receives the [`Reply`] in a [`ReplyEnvelope`]. These
//! types say what a node must do, but not how. The `quorlock-redis` crate encodes them as Redis commands and Lua
//! scripts, and [`MemoryServer`](crate::MemoryServer) executes them directly. The other side of the engine, which faces
//! the user's calls, is described in [`api`](crate::api).

use alloc::sync::Arc;
use core::fmt;
use core::time::Duration;

use crate::error::NodeError;
use crate::fencing::TokenRange;
use crate::id::{ClientId, LockId, WaiterId, is_same_holder};
use crate::keys::{KeyMask, Keys};
use crate::membership::record::MembershipRecord;
use crate::mode::PermitMask;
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
    /// Releases the lock in the slot. Retries need no sequence number, because any successful reply confirms the
    /// release.
    Release,
    /// Swaps the value of the lock in the slot for a ticket. Each node gets this request only once.
    Transfer,
    /// Records the tokens of the lock in the slot on a node that missed them. Nothing waits for the reply.
    RaiseFence,
    /// Reads who holds the keys of the acquisition in the slot, after its round with this number has failed.
    GetHolder { round: u32 },
    /// Adds the acquisition in the slot to a remote queue, or polls its position there. `round` is the number of rounds
    /// that the acquisition had begun by then, and `key_index` says for which of its keys the queue is.
    Enqueue { round: u32, key_index: u8 },
    /// Notifies the head of a remote queue, on behalf of the task in the slot.
    NotifyNext,
    /// Reads who holds a key, for the `inspect()` call in the slot.
    Inspect,
    /// Acquires a key that expires at once, to find out whether the node accepts writes. The request belongs to no
    /// slot. The probes of all key prefixes are sent together, as a set.
    WriteProbe { ends_set: bool },
    /// Leaves the [`GrantMark`] of this client. The request belongs to no slot.
    Mark { client: ClientId },
    /// Reports this process's membership and reads the membership records. The request belongs to no slot.
    SyncMembership,
    /// No slot takes the reply. The release log repeats releases in this way. Code that sends requests without an
    /// engine uses this kind as well.
    Untracked,
}

/// What a node does with each key of a [`Request`].
///
/// A key is *owned* if its value is the request's [`LockId`]. The node checks ownership and writes in one atomic step,
/// so a late or repeated request cannot damage the lock of another holder.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Command {
    /// Sets each free key to the lock id, like `SET NX PX`. If the request has fencing tokens, also records them.
    Acquire { ttl_ms: u64 },
    /// Like [`Self::Acquire`] for one key, which must be owned by `from` instead of being free. Either `from` or the
    /// request's own id is that of a [`Ticket`](crate::Ticket).
    Swap { from: LockId, ttl_ms: u64 },
    /// Undoes the [`Self::Swap`] of a ticket for the lock `from`. The ticket, which is the request's id, gets its
    /// original expiry again. If that has passed, the key is deleted.
    ReturnTicket { from: LockId },
    /// Extends each owned key, and records the request's tokens for it. Follows an acquire whose tokens were rejected.
    RecordTokens { ttl_ms: u64 },
    /// Raises the remaining time of each owned key to this ttl. Never lowers it.
    Extend { ttl_ms: u64 },
    /// Extends each owned key, and sets each free key to the lock id again.
    ///
    /// A key that had to be set again is reported as refused, because the node has not held it without interruption.
    /// The request's tokens are recorded whoever holds the key and whatever the node's clock says, because a quorum has
    /// recorded them before.
    Repair { ttl_ms: u64 },
    /// Raises the fence of each key to the request's last token, without setting or extending the key.
    ///
    /// As with [`Self::Repair`], a quorum has recorded the tokens before, so the node accepts them whoever holds the
    /// key and whatever its clock says. The command is the same for exclusive and shared locks.
    RaiseFence,
    /// Lowers the remaining time of each owned key to this ttl. Never raises it.
    Shorten { ttl_ms: u64 },
    /// Deletes each owned key.
    Release,
    /// Writes the [`GrantMark`], with this incarnation as its value.
    Mark(Arc<str>),
    /// Acquires, extends or releases each key in shared mode.
    Shared(SharedCommand),
    /// Reads who holds each key, and for how long.
    GetHolder,
    /// Adds `waiter` to the remote queue of a lock, unless it is there already, and reports its position.
    ///
    /// The request's keys are the permits of that lock. The queue is ordered by the time at which each waiter began to
    /// wait, which the node computes from its own clock and `waited_us`.
    Enqueue { waiter: WaiterId, waited_us: u64, shared: bool },
    /// Dequeues `waiter`, if there is one, and then notifies the head of the queue if a key is free or held in shared
    /// mode.
    ///
    /// With `evict_unresponsive`, the waiter was notified earlier and may have failed to acquire. The node then acts
    /// only if that waiter is still the head and a key is free. It may have changed the marks in its id since.
    NotifyNext { waiter: Option<WaiterId>, evict_unresponsive: bool },
    /// Writes this process's membership record under each key, and then reads all records there.
    ///
    /// The record is boxed to keep the other commands, which are far more frequent, small.
    SyncMembership(Box<MembershipRecord>),
    /// Only reads the membership records under each key. Diagnostic tools use it, since they must leave no record.
    ReadRecords,
}

/// The commands for a lock in shared mode. The node tracks the expiry of each shared holder separately.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum SharedCommand {
    /// Adds the lock id to the holders, if the key is free or held in shared mode, and has no intent lock.
    Acquire { ttl_ms: u64 },
    /// Raises the holder's remaining time to this ttl, and never lowers it. This also serves as the repair: a missing
    /// holder is added again, but is reported as refused.
    Extend { ttl_ms: u64 },
    /// Removes the lock id from the holders. The key is deleted with its last holder.
    Release,
}

/// Evidence on a server that some process has asked it for locks since it last restarted or was promoted.
///
/// A holder restores its keys on a server that has lost them, and then relies on the lock as if nothing had happened.
/// That is only safe if the server has not granted the keys to anybody in between. A time limit would be too strict a
/// test: another process may lock as soon as the reclaim period is over, but if none has, a late restore is still safe.
/// So each process writes this mark before its first acquire request for the key prefix on a connection, whether or not
/// that request is granted, and a restore checks for the mark atomically.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct GrantMark {
    /// `<keyPrefix>:quorlock:granting`
    pub key: Arc<str>,
    /// See [`ServerIdentity::incarnation`](crate::ServerIdentity::incarnation). A mark that comes from a snapshot, or
    /// from the previous primary, has another value.
    pub incarnation: Arc<str>,
}

impl Command {
    /// Whether the command acquires a new lock, in either mode, or stores a ticket.
    pub fn is_acquire(&self) -> bool {
        matches!(
            self,
            Self::Acquire { .. }
                | Self::Swap { .. }
                | Self::ReturnTicket { .. }
                | Self::Shared(SharedCommand::Acquire { .. })
        )
    }

    /// Translates a command to its counterpart for shared mode if `shared` is set.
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

    /// Whether the command releases a lock, in either mode.
    pub fn is_release(&self) -> bool {
        matches!(self, Self::Release | Self::Shared(SharedCommand::Release))
    }
}

/// A command for one node, together with the lock that it applies to.
#[derive(Clone, Debug, Hash)]
pub struct Request {
    pub request_id: RequestId,
    pub command: Command,
    pub keys: Keys,
    /// The lock that the command applies to. Commands that concern no lock of this engine ignore it.
    pub id: LockId,
    /// The fencing tokens to record, if the lock is fenced. An acquire and [`Command::RecordTokens`] propose them,
    /// while [`Command::Repair`] and [`Command::RaiseFence`] pass on tokens that a quorum has already recorded.
    pub tokens: Option<TokenRange>,
    /// How a release or a shared acquire affects the waiters for its keys.
    pub queue_action: QueueAction,
    /// Which of its free keys an acquire takes if another of them is taken.
    pub scope: Scope,
    /// Makes [`Command::Repair`] or [`SharedCommand::Extend`] conditional. If the node has this mark, it restores no
    /// key, and replies [`KeyReply::Superseded`] for each key that the lock no longer holds.
    pub unless_marked: Option<Arc<GrantMark>>,
}

/// Which of the free keys a node grants to an acquire for several keys, if it has to refuse another. It reports the
/// rest as [`KeyReply::Skipped`].
///
/// This only saves work, and keeps a round that is lost anyway out of the way of others. So a transport may fall back
/// on [`Self::EachKey`] if a server refuses the script.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub enum Scope {
    #[default]
    EachKey,
    /// The keys that sort before the first refusal, which are all that a waiter would keep. Only for exclusive locks
    /// without fencing tokens.
    UpToRefusal,
    /// None. A call that does not wait has no use for some of its keys, and others would take it for their holder.
    AllOrNone,
}

/// What a node does about the waiters for a request's keys, in addition to the request's [`Command`].
///
/// Queueing rides along with the lock requests, so that passing a lock to another process costs no extra round trip.
/// It only decides who tries next. Mutual exclusion rests on the votes alone, so a transport may drop the action if a
/// server refuses it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum QueueAction {
    /// Nothing. A release normally has this action if it only gives back the grants of a failed round.
    None,
    /// With a release: notify the head of each key's remote queue, unless other shared holders remain.
    NotifyNext,
    /// With a release: remove the holder's own entry from the remote queue, and then do as [`Self::NotifyNext`]. An
    /// exclusive holder that had to wait may stay enqueued until it releases, so that later waiters see it ahead.
    DequeueAndNotifyNext(WaiterId),
    /// With a shared acquire: ignore the intent locks of these keys. The waiter has had to queue, and its turn
    /// has come.
    BypassIntent(KeyMask),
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
            Self::None | Self::NotifyNext | Self::BypassIntent(_) => None,
        }
    }

    /// Whether a shared acquire of `keys` ignores the intent lock of `key`, which is one of them.
    pub fn bypasses_intent(self, keys: &Keys, key: &str) -> bool {
        let Self::BypassIntent(bypassed) = self else { return false };
        keys.index_of(key).is_some_and(|index| bypassed.contains(index))
    }
}

/// What a lock's requests carry beyond plain Redlock: the lock mode, the fencing tokens and the queue data.
#[derive(Clone, Copy, Debug, Default, Hash)]
pub(crate) struct RequestMeta {
    /// The lock is acquired in shared mode.
    pub(crate) shared: bool,
    /// The first token belongs to the present holder, and the rest are left for the holders after a handover.
    pub(crate) tokens: Option<TokenRange>,
    /// The node and the id of the holder's entry in a remote queue, if it stays enqueued until the release.
    pub(crate) waiter: Option<(usize, WaiterId)>,
    /// Each node notifies the head of its own queue when the lock is released.
    pub(crate) notifies_waiters: bool,
    /// The keys whose intent locks do not keep the acquiring call out, because its turn has come.
    pub(crate) bypassed_keys: KeyMask,
    pub(crate) scope: Scope,
}

impl Request {
    /// The lock that this request removes from the node, whether by a release or by putting a ticket back in its place.
    pub fn released_lock(&self) -> Option<LockId> {
        match self.command {
            Command::ReturnTicket { from } => Some(from),
            _ => self.command.is_release().then_some(self.id),
        }
    }

    /// Builds the request for `node`, with the parts of `meta` that apply to this command on that node.
    pub(crate) fn new(
        request_id: RequestId,
        command: Command,
        keys: Keys,
        id: LockId,
        meta: RequestMeta,
        node: usize,
    ) -> Self {
        let ignores_tokens = matches!(command, Command::Extend { .. } | Command::Shorten { .. } | Command::Release);
        let tokens = if ignores_tokens { None } else { meta.tokens };

        let queue_action = if command == Command::Release && meta.notifies_waiters {
            match meta.waiter {
                Some((queue_node, waiter)) if queue_node == node => QueueAction::DequeueAndNotifyNext(waiter),
                _ => QueueAction::NotifyNext,
            }
        } else if meta.shared && command.is_acquire() && !meta.bypassed_keys.is_empty() {
            QueueAction::BypassIntent(meta.bypassed_keys)
        } else {
            QueueAction::None
        };

        let scope = if command.is_acquire() { meta.scope } else { Scope::EachKey };
        Self {
            request_id,
            command: command.for_mode(meta.shared),
            keys,
            id,
            tokens,
            queue_action,
            scope,
            unless_marked: None,
        }
    }
}

/// The state of one key, as [`Command::GetHolder`] has read it.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum KeyState {
    Free,
    /// `value` is the key's whole value. For a lock, that is the lock id followed by the name of the holder's process.
    Held {
        value: Box<str>,
        remaining: Duration,
    },
    /// The key holds a value that no lock client has written.
    NotALock(NotALockReason),
    /// The key could not be read.
    Error(NodeError),
}

impl KeyState {
    /// Whether two nodes agree about a key, apart from its remaining time.
    pub(crate) fn agrees_with(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::Held { value, .. }, Self::Held { value: other, .. }) => is_same_holder(value, other),
            _ => self == other,
        }
    }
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
    /// The value is a string that looks like data and lives far longer than a lock. That is only a likelihood, so it
    /// appears in the report on a call that has already failed, and never in a [`KeyState`].
    OutlivesMaxTtl,
}

impl fmt::Display for NotALockReason {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(match self {
            Self::WrongType => "the key holds another type of value than a lock",
            Self::NoExpiry => "the key holds a text that never expires",
            Self::OutlivesMaxTtl => "the key holds data that outlives maxTtl",
        })
    }
}

/// A node's reply to one request.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Reply {
    /// The reply to most commands, and to any request that has [failed as a whole](Self::from_error).
    Vote(Vote),
    /// The reply to [`Command::GetHolder`], in the order of the request's keys.
    Holders(Vec<KeyState>),
    /// The reply to [`Command::Enqueue`].
    Enqueued(QueueStatus),
    /// The reply to [`Command::SyncMembership`] and [`Command::ReadRecords`].
    Membership(MembershipReply),
}

/// A node's vote on each key of a request.
///
/// A key that is neither granted nor refused has failed with `error`, has been skipped, or was released by a request
/// that was sent twice.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Vote {
    /// The keys that the node has acquired, extended or released.
    pub granted: KeyMask,
    /// The keys that are held by another lock, or missing.
    pub refused: KeyMask,
    /// The keys in `refused` that a reader could have had, but for a writer's intent lock.
    pub behind_writer: KeyMask,
    pub error: Option<NodeError>,
    /// The keys in `granted` for which the node has not recorded the proposed fencing tokens.
    pub unrecorded: KeyMask,
    /// Why those tokens were rejected.
    pub token_rejection: Option<TokenRejection>,
    /// An operator has revoked one of the refused keys.
    pub is_revoked: bool,
    /// The node has not restored one of the refused keys, because it has a [`GrantMark`].
    pub is_superseded: bool,
    /// The index of each key whose remote queue the node has notified, and the waiter that it has notified.
    pub notified: Vec<(usize, WaiterId)>,
}

impl Vote {
    /// A vote without an error or any further detail.
    pub const fn new(granted: KeyMask, refused: KeyMask) -> Self {
        Self {
            granted,
            refused,
            behind_writer: KeyMask::NONE,
            error: None,
            unrecorded: KeyMask::NONE,
            token_rejection: None,
            is_revoked: false,
            is_superseded: false,
            notified: Vec::new(),
        }
    }

    /// The granted keys whose tokens the node has recorded. If no tokens were proposed, these are all granted keys.
    pub fn recorded(&self) -> KeyMask {
        self.granted - self.unrecorded
    }

    /// Whether the request has failed with an error that other writes may meet as well.
    pub(crate) fn is_write_refusal(&self) -> bool {
        self.error.as_ref().is_some_and(NodeError::may_concern_all_locks)
    }

    /// Adds the node's reply for the key with this index.
    fn add(&mut self, key: usize, reply: KeyReply) {
        match reply {
            KeyReply::Granted => self.granted.insert(key),
            KeyReply::Refused => self.refused.insert(key),
            KeyReply::BehindWriter => {
                self.refused.insert(key);
                self.behind_writer.insert(key);
            }
            KeyReply::Revoked => {
                self.refused.insert(key);
                self.is_revoked = true;
            }
            KeyReply::Superseded => {
                self.refused.insert(key);
                self.is_superseded = true;
            }
            KeyReply::Notified(waiter) => {
                self.granted.insert(key);
                self.notified.push((key, waiter));
            }
            KeyReply::TokensRejected(latest) => {
                self.granted.insert(key);
                self.unrecorded.insert(key);
                let fence = self.token_rejection.map_or(0, |earlier| earlier.fence).max(latest.fence);
                self.token_rejection = Some(TokenRejection { fence, ..latest });
            }
            KeyReply::Skipped => {}
            KeyReply::Error(error) => self.error = Some(error),
        }
    }
}

/// A waiter's position in a remote queue, and the state of the lock that it waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct QueueStatus {
    /// The number of entries ahead of the waiter. This can include a holder that stays enqueued until it releases.
    pub ahead: u32,
    /// The indexes of the keys that remain free after each waiter ahead has taken one, or of the key that the waiter
    /// may share now. Empty if the waiter has to wait.
    pub free_permits: PermitMask,
    /// The time until the first of the keys expires, or until the intent lock does if that blocks the waiter.
    pub remaining: Duration,
    /// Each key has an exclusive lock of quorlock, whose release notifies the queue. The node only looks at that for
    /// the first two waiters, once they have waited for [`Self::LONG_WAIT`].
    pub will_notify: bool,
}

impl QueueStatus {
    pub(crate) const LONG_WAIT: Duration = Duration::from_millis(200);
}

/// A node's reply to [`Command::SyncMembership`] and [`Command::ReadRecords`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct MembershipReply {
    /// Each key of the request, with the membership records that are stored under it.
    pub records: Vec<(Arc<str>, Vec<MembershipRecord>)>,
    /// How long the version barrier lasts, or zero without one. Until it ends, this version must acquire no new locks
    /// on the node, because processes with a newer protocol version would not respect them.
    pub version_barrier_for: Duration,
    /// The node has returned the records, but has not stored this process's, for example because it is out of memory.
    pub was_write_refused: bool,
    /// The node's clock in microseconds since 1970, if the node reveals it.
    pub clock: Option<u64>,
}

/// What a node reports when it rejects fencing tokens, so that the client can propose better ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct TokenRejection {
    /// The fence of the key, or the largest fence if the tokens of several keys were rejected.
    pub fence: u64,
    /// The node's clock in microseconds since 1970, if the command has compared the tokens with it.
    pub clock: Option<u64>,
}

/// A node's reply for a single key. Collecting these in the order of the request's keys yields a [`Reply`].
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum KeyReply {
    /// The node has acquired, extended or released the key.
    Granted,
    /// The key is held by another lock, or the request's lock did not hold it.
    Refused,
    /// Refused to a reader, because the key has an intent lock.
    BehindWriter,
    /// Refused, because an operator has overwritten the key with the value that revokes a lock.
    Revoked,
    /// Refused, because the lock lacks the key, and the node may have granted it to another client since its restart.
    Superseded,
    /// The key is free, but outside the request's [`Scope`].
    Skipped,
    /// Granted, and the node has notified this waiter in the key's remote queue.
    Notified(WaiterId),
    /// Granted, but the node has not recorded the proposed tokens.
    TokensRejected(TokenRejection),
    Error(NodeError),
}

impl Reply {
    /// The reply to a request that has failed as a whole. It neither grants nor refuses any key.
    pub fn from_error(error: NodeError) -> Self {
        Self::Vote(Vote { error: Some(error), ..Vote::new(KeyMask::NONE, KeyMask::NONE) })
    }

    pub fn vote(&self) -> Option<&Vote> {
        if let Self::Vote(vote) = self { Some(vote) } else { None }
    }

    /// The error with which the request, or one of its keys, has failed.
    pub fn error(&self) -> Option<&NodeError> {
        self.vote()?.error.as_ref()
    }
}

impl FromIterator<KeyReply> for Reply {
    fn from_iter<T: IntoIterator<Item = KeyReply>>(replies: T) -> Self {
        let mut vote = Vote::new(KeyMask::NONE, KeyMask::NONE);
        for (key, reply) in replies.into_iter().enumerate() {
            vote.add(key, reply);
        }
        Self::Vote(vote)
    }
}

/// A reply together with the id of its request.
#[derive(Clone, Debug, Hash)]
pub struct ReplyEnvelope {
    pub request_id: RequestId,
    pub reply: Reply,
}

/// A pub/sub message that tells a waiter to try now, because `key` is free or held in shared mode.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Notification {
    pub waiter: WaiterId,
    pub key: Arc<str>,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_vote_keeps_the_details_of_all_its_keys() {
        let reply: Reply =
            [KeyReply::Superseded, KeyReply::Revoked, KeyReply::Error(NodeError::timeout())].into_iter().collect();

        let vote = reply.vote().unwrap();
        assert!(vote.is_superseded && vote.is_revoked && vote.error.is_some(), "{vote:?}");
    }
}
