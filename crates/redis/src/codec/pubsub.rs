//! The names of the pub/sub channels on which waiters are notified, and the format of a notification.
//!
//! Each connection has its own channel for each key prefix, so a notification reaches only the process whose waiter is
//! at the head of the queue. It arrives as a RESP3 push on the connection that also carries the requests.
//! `notify_head.lua` publishes the notifications, and [`crate::subscriptions`] subscribes to the channels.

use std::hash::{BuildHasher, RandomState};

use quorlock_core::key_layout::{NOTIFY_INFIX, PERMIT_INFIX};
use quorlock_core::{ChannelId, MAX_KEY_BYTES, MAX_PERMITS, NodeError, NodeErrorKind, Notification, WaiterId};
use redis::{Pipeline, PushInfo, PushKind, Value};

use crate::error;
use crate::options::Options;

/// The longest key in a valid notification, in bytes: a key prefix, a key, and the suffix of the last permit.
const MAX_KEY_LEN: usize = 2 * MAX_KEY_BYTES + PERMIT_INFIX.len() + (MAX_PERMITS - 1).ilog10() as usize + 1;

/// A channel id consists of this many random bits, and [`SHARDED_FLAG`].
const RANDOM_BITS: u32 = 48;
/// Set in the channel id of a connection that uses sharded pub/sub, so that `notify_head.lua` uses `SPUBLISH`.
const SHARDED_FLAG: u64 = 1 << RANDOM_BITS;

/// Creates a random, non-zero channel id for a new connection.
///
/// Machines that were restored from the same snapshot draw the same random numbers. So the id also depends on
/// `client_id`, the reply to `CLIENT ID`, which differs between the connections to one server.
pub(crate) fn new_channel_id(client_id: Option<&Value>, is_sharded: bool) -> ChannelId {
    let client_id = if let Some(Value::Int(client_id)) = client_id { *client_id } else { 0 };
    let random = RandomState::new().hash_one(client_id) >> (u64::BITS - RANDOM_BITS) | 1;
    ChannelId::new(if is_sharded { random | SHARDED_FLAG } else { random })
}

pub(crate) fn is_sharded(id: ChannelId) -> bool {
    id.bits() & SHARDED_FLAG != 0
}

/// The name of the channel on which a connection is notified about the keys with this prefix.
///
/// The name begins with the prefix, so an ACL pattern for the prefix covers it, and in a cluster it has the same hash
/// slot as the locks.
pub(crate) fn channel(id: ChannelId, key_prefix: &str) -> String {
    format!("{key_prefix}{NOTIFY_INFIX}{:016x}", id.with_prefix_len(key_prefix))
}

/// The command that tests whether a cluster's server has sharded pub/sub, which came with Redis 7.0. It is preferable
/// because a plain `PUBLISH` is broadcast to every server of the cluster.
pub(crate) fn sharded_probe(options: &Options) -> Pipeline {
    let mut pipeline = Pipeline::new();
    pipeline.cmd("SPUBLISH").arg(channel(ChannelId::UNUSED, &options.key_prefix)).arg("");
    pipeline
}

/// Decodes the reply to [`sharded_probe`]. An error that concerns only the probe's channel counts as support, because
/// other key prefixes on the same connection may still use the command.
pub(crate) fn has_sharded_pub_sub(replies: &[Value]) -> bool {
    match replies {
        [Value::Int(_)] => true,
        [Value::ServerError(error)] => error::is_key_refusal(error) || error::is_channel_refusal(error),
        _ => false,
    }
}

/// Checks the reply to `HELLO 3`. Without RESP3, a connection that has subscribed accepts no ordinary commands.
pub(crate) fn check_resp3(hello: Option<&Value>) -> Result<(), NodeError> {
    match hello {
        Some(Value::Map(_)) => Ok(()),
        Some(Value::ServerError(error)) => Err(error::from_server(error)),
        _ => Err(NodeError::new(NodeErrorKind::Protocol, "the server does not speak RESP3")),
    }
}

/// Decodes a message such as `004000…02 orders:7`, which consists of a waiter id and the key that the waiter may try
/// to acquire. Returns `None` for any other push.
pub(crate) fn decode_notification(push: &PushInfo) -> Option<Notification> {
    let (PushKind::Message | PushKind::SMessage, [_, Value::BulkString(message)]) = (&push.kind, &push.data[..]) else {
        return None;
    };

    let (waiter, key) = str::from_utf8(message).ok()?.split_once(' ')?;
    (key.len() <= MAX_KEY_LEN).then_some(Notification { waiter: WaiterId::parse(waiter)?, key: key.into() })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_channel_begins_with_the_prefix_and_its_id_says_how_to_publish() {
        assert_eq!(channel(ChannelId::new(0xab), "app:"), "app::quorlock:notify:00400000000000ab");
        assert_eq!(channel(ChannelId::new(0xab | SHARDED_FLAG), "{é}"), "{é}:quorlock:notify:00410000000000ab");
        assert_eq!([false, true].map(|sharded| new_channel_id(None, sharded).bits() >> RANDOM_BITS), [0, 1]);
    }

    #[test]
    fn a_notification_names_the_waiter_and_the_free_key() {
        let decode_push = |data| decode_notification(&PushInfo { kind: PushKind::Message, data });
        let decode_message = |message: &str| {
            decode_push(vec![Value::BulkString(b"channel".to_vec()), Value::BulkString(message.into())])
        };

        let notification = Notification { waiter: WaiterId::new(ChannelId::new(1), "", 0, 2), key: "orders 7".into() };
        assert_eq!(decode_message("00000000000000010000000000000002 orders 7"), Some(notification));

        for invalid in ["", "0001 k", "00000000000000010000000000000002"] {
            assert_eq!(decode_message(invalid), None, "{invalid}");
        }
        assert_eq!(decode_push(Vec::new()), None);
    }
}
