//! How a server calls the next process in a queue: with a message to a channel of its own, on the connection for requests.

use std::hash::{BuildHasher, RandomState};

use quorlock_core::{ChannelId, NodeError, NodeErrorKind, Notification, WaiterId};
use redis::{Pipeline, PushInfo, PushKind, Value};

use crate::error;
use crate::options::Options;

/// The longest key that a call can wait for, in bytes. Half of it may be the prefix. `lib/` refuses longer ones. The rest is
/// for the number of a place.
const KEY_LENGTH: usize = 1024 + ":quorlock:permit:127".len();

/// A connection's name is this many random bits, and [`SHARDED`].
const RANDOM_BITS: u32 = 48;
/// Set in the name of a connection that uses sharded pub/sub. `notify_head.lua` reads it there.
const SHARDED: u64 = 1 << RANDOM_BITS;

/// A name that no other connection has. Copies of a saved machine have the same random numbers, but not the same `number`, which is
/// the server's for this connection.
pub(crate) fn new_channel_id(number: Option<&Value>, is_sharded: bool) -> ChannelId {
    let number = if let Some(Value::Int(number)) = number { *number } else { 0 };
    let random = RandomState::new().hash_one(number) >> (u64::BITS - RANDOM_BITS) | 1;
    ChannelId::new(if is_sharded { random | SHARDED } else { random })
}

pub(crate) fn is_sharded(id: ChannelId) -> bool {
    id.bits() & SHARDED != 0
}

/// The channel on which a connection is notified about the keys with this prefix. Since it begins with the prefix, an ACL for the
/// prefix covers it, and in a cluster it is in the same slot as the locks.
pub(crate) fn channel(id: ChannelId, key_prefix: &str) -> String {
    format!("{key_prefix}:quorlock:notify:{:016x}", id.with_prefix_len(key_prefix))
}

/// Asks a server of a cluster whether it has sharded pub/sub (Redis 7.0). A plain `PUBLISH` is broadcast to every other server.
pub(crate) fn sharded_probe(options: &Options) -> Pipeline {
    let mut pipeline = Pipeline::new();
    pipeline.cmd("SPUBLISH").arg(channel(ChannelId::UNUSED, &options.key_prefix)).arg("");
    pipeline
}

/// Reads the answer to [`sharded_probe`]. If only this prefix is refused, others on the connection may still use the command.
pub(crate) fn has_sharded_pub_sub(answers: &[Value]) -> bool {
    match answers {
        [Value::Int(_)] => true,
        [Value::ServerError(error)] => error::is_about_keys(error) || error::is_about_channel(error),
        _ => false,
    }
}

/// Fails if the server does not speak RESP3. Then it would accept no other commands after `SUBSCRIBE`.
pub(crate) fn check_resp3(hello: Option<&Value>) -> Result<(), NodeError> {
    match hello {
        Some(Value::Map(_)) => Ok(()),
        Some(Value::ServerError(error)) => Err(error::from_server(error)),
        _ => Err(NodeError::new(NodeErrorKind::Protocol, "the server does not speak RESP3")),
    }
}

/// Reads a message like `0197a3…d4 orders:7`: the seat, and the key that is free.
pub(crate) fn decode_notification(push: &PushInfo) -> Option<Notification> {
    let (PushKind::Message | PushKind::SMessage, [_, Value::BulkString(message)]) = (&push.kind, &push.data[..]) else {
        return None;
    };
    let (waiter, key) = str::from_utf8(message).ok()?.split_once(' ')?;
    (key.len() <= KEY_LENGTH).then_some(Notification { waiter: WaiterId::parse(waiter)?, key: key.into() })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_channel_begins_with_the_prefix_and_its_name_says_how_to_publish() {
        assert_eq!(channel(ChannelId::new(0xab), "app:"), "app::quorlock:notify:00400000000000ab");
        assert_eq!(channel(ChannelId::new(0xab | SHARDED), "{é}"), "{é}:quorlock:notify:00410000000000ab");
        assert_eq!([false, true].map(|sharded| new_channel_id(None, sharded).bits() >> RANDOM_BITS), [0, 1]);
    }

    #[test]
    fn a_message_names_the_call_whose_turn_it_is_and_the_free_key() {
        let read = |data| decode_notification(&PushInfo { kind: PushKind::Message, data });
        let told =
            |message: &str| read(vec![Value::BulkString(b"channel".to_vec()), Value::BulkString(message.into())]);
        let event = Notification { waiter: WaiterId::new(ChannelId::new(1), "", 0, 2), key: "orders 7".into() };
        assert_eq!(told("00000000000000010000000000000002 orders 7"), Some(event));
        for wrong in ["", "0001 k", "00000000000000010000000000000002"] {
            assert_eq!(told(wrong), None, "{wrong}");
        }
        assert_eq!(read(Vec::new()), None);
    }
}
