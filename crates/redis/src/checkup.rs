//! Tries on a server what a client would do there, for `quorlock doctor`.
//!
//! The checkup uses the client's own handshake, connection and requests, so the two cannot disagree about what a server allows.
//! It locks a key that nobody else uses, and writes no record, so running processes are not affected.

use std::future::poll_fn;
use std::hash::{BuildHasher, RandomState};
use std::task::Poll;

use quorlock_core::{
    Command, Instant, Keys, LockId, NodeError, QueueAction, ReplyEnvelope, Request, RequestId, RequestKind, TokenRange,
    WaiterId,
};

use crate::connect::Connected;
use crate::connection::Connection;

/// If the checkup is interrupted, its key expires after this many milliseconds.
const TTL_MS: u64 = 5000;

/// What a client would meet on a server whose handshake has succeeded.
#[derive(Debug)]
pub struct Checkup {
    /// Why a lock could not be acquired, extended or released.
    pub lock_error: Option<NodeError>,
    /// Why waiters would have to poll instead of being notified.
    pub notification_error: Option<NodeError>,
    /// Why only locks without fencing tokens could be acquired.
    pub fencing_error: Option<NodeError>,
}

/// Fails if the server ends the connection. The caller limits the time.
pub async fn run_checkup(connected: Connected, key_prefix: &str) -> Result<Checkup, NodeError> {
    let Connected { mut connection, channel: name, .. } = connected;
    let random = RandomState::new().hash_one(key_prefix);
    let key = format!("{key_prefix}:quorlock:probe:{random:016x}");
    let lock = |command| request(command, &key, LockId::from_bits(random, random));

    // An ACL may deny the record and still allow locks, so its fault does not count.
    connection.subscribe(key_prefix.into());
    exchange(&mut connection, request(Command::ReadRecords, &format!("{key_prefix}:quorlock:nodes"), LockId::NIL))
        .await?;
    let mut polling = name.clone().err().or(connection.take_inbox().refusals.pop().map(|refusal| refusal.fault));

    let mut refusal = None;
    for command in [Command::Acquire { ttl_ms: TTL_MS }, Command::Extend { ttl_ms: TTL_MS }, Command::Release] {
        let fault = exchange(&mut connection, lock(command)).await?;
        refusal = refusal.or(fault);
    }

    let mut fencing = None;
    if refusal.is_none() {
        // The server does not record tokens that are so far from its clock, so no fence is left behind.
        let fenced = Request { tokens: Some(TokenRange::starting_at(1)), ..lock(Command::Acquire { ttl_ms: TTL_MS }) };
        fencing = exchange(&mut connection, fenced).await?;
        exchange(&mut connection, lock(Command::Release)).await?;
    }

    if let (Ok(name), None, None) = (name, &polling, &refusal) {
        let waiter = WaiterId::new(name, key_prefix, 0, 0);
        for command in [
            Command::Enqueue { waiter, waited_us: 0, shared: false },
            Command::NotifyNext { waiter: Some(waiter), evict_unresponsive: false },
        ] {
            let fault = exchange(&mut connection, request(command, &key, LockId::NIL)).await?;
            polling = polling.or(fault);
        }
    }
    Ok(Checkup { lock_error: refusal, notification_error: polling, fencing_error: fencing })
}

fn request(command: Command, key: &str, id: LockId) -> Request {
    let request_id = RequestId { slot: 0, generation: 0, kind: RequestKind::Untracked };
    Request {
        request_id,
        command,
        keys: Keys::one(key),
        id,
        tokens: None,
        queue_action: QueueAction::None,
        unless_marked: None,
    }
}

/// Sends a request, and returns the fault in its reply.
async fn exchange(connection: &mut Connection, request: Request) -> Result<Option<NodeError>, NodeError> {
    connection.send(Instant::ZERO, vec![request]);

    let mut replies = Vec::new();
    poll_fn(|context| {
        connection.drive(Instant::ZERO, context, &mut replies, |_| ());
        match (replies.pop(), connection.error()) {
            (_, Some(death)) => Poll::Ready(Err(death.clone())),
            (Some(ReplyEnvelope { reply, .. }), None) => {
                Poll::Ready(Ok(reply.votes().and_then(|(_, _, fault)| fault.clone())))
            }
            (None, None) => Poll::Pending,
        }
    })
    .await
}
