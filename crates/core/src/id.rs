//! See the items below.

use uuid::{Builder, Uuid, Variant, Version};

use crate::prelude::*;

// The id of a lock: a UUID of version 7, written as 32 lowercase hex characters. The first 12 are a time in milliseconds
// since 1970.

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct LockId(Uuid);

/// Length of an id on the wire, in bytes.
pub const LOCK_ID_HEX_LEN: usize = 32;
/// The last word in the value of a shared lock.
pub const SHARED_VALUE_SUFFIX: &str = " shared";

impl LockId {
    /// For requests that need no id.
    pub const NIL: LockId = LockId(Uuid::nil());

    /// `high` begins with the time. The other bits are random. The version and the variant replace six of them.
    pub fn from_bits(high: u64, low: u64) -> Self {
        let builder = Builder::from_u128(u128::from(high) << 64 | u128::from(low));
        Self(builder.with_version(Version::SortRand).with_variant(Variant::RFC4122).into_uuid())
    }

    /// The seat of a call in a queue. The node calls its process by this name, which is not 0.
    pub fn seat(name: u64, call: u64) -> Self {
        Self(Uuid::from_u64_pair(name, call))
    }

    /// The name of the connection that a seat belongs to, without the length of its key prefix. See [`subscriber_name`].
    pub fn listener(self) -> u64 {
        self.parts().0 & ((1 << PREFIX_LENGTH_SHIFT) - 1)
    }

    /// The two numbers of a seat.
    pub fn parts(self) -> (u64, u64) {
        self.0.as_u64_pair()
    }

    /// A seat as a node names it: 32 hex characters.
    pub fn of_seat(text: &str) -> Option<Self> {
        Uuid::try_parse(text).ok().map(Self)
    }

    pub fn hex(self, buffer: &mut [u8; LOCK_ID_HEX_LEN]) -> &str {
        self.0.simple().encode_lower(buffer)
    }

    pub fn as_bytes(&self) -> &[u8; 16] {
        self.0.as_bytes()
    }

    /// What the lock's keys hold on a server, as in `0197a3…d4 orders@pod-7f9c:17`: the id, and the process that holds the
    /// lock.
    pub fn to_redis_value(self, process: Option<&str>) -> String {
        let mut buffer = [0; LOCK_ID_HEX_LEN];
        let id = self.hex(&mut buffer);
        process.map_or_else(|| String::from(id), |process| format!("{id} {process}"))
    }
}

/// The name of a connection has at most this many bits.
const PREFIX_LENGTH_SHIFT: u32 = 52;

/// The name under which a connection is notified about keys with this prefix. Its first three hex digits are the length of the
/// prefix in bytes. Each seat begins with this name, so a script that has only a seat and a key can derive the waiter's channel.
pub fn subscriber_name(connection: u64, key_prefix: &str) -> u64 {
    connection | (key_prefix.len() as u64) << PREFIX_LENGTH_SHIFT
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_id_is_a_version_7_uuid_without_dashes() {
        let mut buffer = [0; LOCK_ID_HEX_LEN];
        let text = LockId::from_bits(u64::MAX, 0).hex(&mut buffer).to_owned();
        assert_eq!(text, "ffffffffffff7fff8000000000000000");
    }
}
