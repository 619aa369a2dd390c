//! The identifiers of clients, locks and waiters, and of the channels on which waiters are notified.

use core::fmt;
use core::time::Duration;

use uuid::{Builder, Uuid, Variant, Version};

use crate::prelude::*;

/// Identifies a client for as long as it uses an engine. Unlike the other ids, it is never sent to a node.
pub type ClientId = u16;

/// At most this many clients share an engine.
pub const MAX_CLIENTS: usize = ClientId::MAX as usize + 1;

/// The unique value by which a node recognizes the owner of a key, which Redlock calls the lock's random value.
///
/// It is a version 7 UUID (RFC 9562), written as 32 lowercase hex digits. The first 12 digits are a time in
/// milliseconds since 1970. The id of a [`Ticket`](crate::Ticket) looks the same, but has version 8.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct LockId(Uuid);

/// The length of a lock id or a waiter id on the wire, in bytes.
pub const LOCK_ID_HEX_LEN: usize = 32;
/// Ends the value of a key that is held in shared mode.
pub const SHARED_VALUE_SUFFIX: &str = " shared";
/// Follows the id in the value of a key that is in transit. No process holds such a key, so the value names none.
pub const TICKET_VALUE_SUFFIX: &str = " ticket";

/// Whether quorlock may have written this value for a lock or a ticket. Anything else may be an application's data.
pub(crate) fn is_lock_value(value: &str) -> bool {
    let without_suffix = value.strip_suffix(SHARED_VALUE_SUFFIX).or_else(|| value.strip_suffix(TICKET_VALUE_SUFFIX));
    is_holder(without_suffix.unwrap_or(value))
}

/// Whether a key's value is that of a shared lock. On the nodes, `is_shared.lua` decides.
pub(crate) fn is_shared_value(value: &str) -> bool {
    value.strip_suffix(SHARED_VALUE_SUFFIX).is_some_and(is_holder)
}

/// Whether two values of a key name the same holder. Shared holders do not exclude each other, so they count as one.
pub(crate) fn is_same_holder(one: &str, other: &str) -> bool {
    one == other || (is_shared_value(one) && is_shared_value(other))
}

/// Whether the text is a lock id, optionally followed by the name of a process.
fn is_holder(text: &str) -> bool {
    let is_lock_id = |word: &str| word.len() == LOCK_ID_HEX_LEN && word.bytes().all(|byte| byte.is_ascii_hexdigit());
    let is_process = |word: &str| word.contains('@') && word.contains(':') && !word.contains(' ');

    match text.split_once(' ') {
        Some((id, process)) => is_lock_id(id) && is_process(process),
        None => is_lock_id(text),
    }
}

impl LockId {
    /// A placeholder for requests that concern no lock.
    pub const NIL: LockId = LockId(Uuid::nil());

    /// Builds an id from 128 bits, of which `high` begins with the time and the rest should be random. The UUID's
    /// version and variant overwrite six of the bits.
    pub fn from_bits(high: u64, low: u64) -> Self {
        let builder = Builder::from_u128(u128::from(high) << 64 | u128::from(low));
        Self(builder.with_version(Version::SortRand).with_variant(Variant::RFC4122).into_uuid())
    }

    /// Builds the id of a ticket. As with [`Self::from_bits`], six of the bits are overwritten.
    pub fn for_ticket(bits: u128) -> Self {
        Self(Builder::from_u128(bits).with_version(Version::Custom).with_variant(Variant::RFC4122).into_uuid())
    }

    pub fn is_ticket(self) -> bool {
        self.0.get_version() == Some(Version::Custom)
    }

    /// Writes the id into `buffer`, without allocating.
    pub fn hex(self, buffer: &mut [u8; LOCK_ID_HEX_LEN]) -> &str {
        self.0.simple().encode_lower(buffer)
    }

    pub fn as_bytes(&self) -> &[u8; 16] {
        self.0.as_bytes()
    }

    /// The value of the lock's keys on a server: the id and the holder's process, as in `0197a3…d4 orders@pod-7f9c:17`.
    pub fn to_redis_value(self, process: Option<&str>) -> String {
        let mut buffer = [0; LOCK_ID_HEX_LEN];
        let id = self.hex(&mut buffer);
        process.map_or_else(|| String::from(id), |process| format!("{id} {process}"))
    }
}

/// A [`ChannelId`] has at most this many bits, which leaves three hex digits for the length of a key prefix.
const CHANNEL_ID_BITS: u32 = 52;

/// Identifies the pub/sub subscriber to which a node sends the notifications for this engine's waiters.
///
/// Every connection has its own id, so the id changes when a node reconnects. The connection subscribes to one channel
/// for each key prefix in use, and the name of that channel ends with [`Self::with_prefix_len`] in hex.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ChannelId(u64);

impl ChannelId {
    /// An id that no connection has, so nobody subscribes to its channels.
    pub const UNUSED: Self = Self(0);

    /// The `bits` of a connection's id must not be 0, and must be less than 2^52.
    pub const fn new(bits: u64) -> Self {
        debug_assert!(bits != 0, "the channel id 0 is reserved");
        debug_assert!(bits >> CHANNEL_ID_BITS == 0, "a channel id must leave room for the length of a key prefix");
        Self(bits)
    }

    pub const fn bits(self) -> u64 {
        self.0
    }

    /// The id with the length of `key_prefix`, in bytes, as the first three of its 16 hex digits.
    ///
    /// A [`WaiterId`] begins with the same number. A script that has only a waiter and a key can therefore cut the
    /// prefix from the key, and derive the name of the waiter's channel.
    pub const fn with_prefix_len(self, key_prefix: &str) -> u64 {
        self.0 | (key_prefix.len() as u64) << CHANNEL_ID_BITS
    }
}

/// What a waiter that has been overtaken tells other processes through its [`WaiterId`]. The
/// [`remote`](crate::queue::remote) module explains what they do about it.
///
/// Marks that ask more of the other processes compare as greater.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct WaiterMarks(u8);

impl WaiterMarks {
    /// The reaction time is rounded up to a multiple of 10 ms, and limited to 630 ms.
    pub(crate) fn new(is_cut_off: bool, reaction_time: Duration) -> Self {
        let steps = reaction_time.as_millis().div_ceil(REACTION_TIME_STEP.as_millis());
        let steps = steps.min(u128::from(REACTION_TIME_MASK)) as u8;
        Self(if is_cut_off { CUT_OFF_BIT | steps } else { steps })
    }

    /// Whether the waiter cannot enter the queues of all nodes.
    pub(crate) fn is_cut_off(self) -> bool {
        self.0 & CUT_OFF_BIT != 0
    }

    /// How long the waiter needs to acquire the lock after a notification.
    pub(crate) fn reaction_time(self) -> Duration {
        REACTION_TIME_STEP * u32::from(self.0 & REACTION_TIME_MASK)
    }
}

/// The marks take the bits of a waiter id's second half from this one up. No engine has enough slots to need them.
const MARKS_SHIFT: u32 = 57;
const CUT_OFF_BIT: u8 = 1 << 6;
const REACTION_TIME_MASK: u8 = CUT_OFF_BIT - 1;
const REACTION_TIME_STEP: Duration = Duration::from_millis(10);

/// Identifies a waiter in a node's remote queue, and serves as the return address for its notification.
///
/// The id is written as 32 hex digits. The first 16 tell the node where to publish, and the last 16 tell the engine
/// which call is meant:
///
/// ```text
/// 004            00000000000ab   00000007   00000002
/// prefix length  ChannelId       slot       generation
/// ```
///
/// The generation keeps a late notification from reaching another call that has since reused the slot. Because the
/// channel belongs to a connection, a call has a different id on each node, and a new one after a reconnect. Unlike a
/// [`LockId`], the id stays the same from one round to the next.
///
/// The highest seven bits of the slot are not part of it, but carry the marks of a waiter that has been overtaken.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct WaiterId(Uuid);

impl WaiterId {
    pub const fn new(channel: ChannelId, key_prefix: &str, slot: u32, generation: u32) -> Self {
        let call = (slot as u64) << 32 | generation as u64;
        Self(Uuid::from_u64_pair(channel.with_prefix_len(key_prefix), call))
    }

    /// Adds marks to an id that has none.
    pub(crate) fn with_marks(self, marks: WaiterMarks) -> Self {
        let (address, call) = self.0.as_u64_pair();
        Self(Uuid::from_u64_pair(address, call | u64::from(marks.0) << MARKS_SHIFT))
    }

    /// The id that the waiter had before it was overtaken.
    pub(crate) fn without_marks(self) -> Self {
        let (address, call) = self.0.as_u64_pair();
        Self(Uuid::from_u64_pair(address, call & ((1 << MARKS_SHIFT) - 1)))
    }

    pub(crate) fn marks(self) -> WaiterMarks {
        let (_, call) = self.0.as_u64_pair();
        WaiterMarks((call >> MARKS_SHIFT) as u8)
    }

    /// Parses an id that a node has sent in a reply or a notification.
    pub fn parse(text: &str) -> Option<Self> {
        Uuid::try_parse(text).ok().map(Self)
    }

    /// The subscriber that receives this waiter's notifications.
    pub fn channel(self) -> ChannelId {
        let (address, _) = self.0.as_u64_pair();
        ChannelId(address & ((1 << CHANNEL_ID_BITS) - 1))
    }

    /// The slot of the waiting call in its engine.
    pub fn slot(self) -> u32 {
        let (_, call) = self.0.as_u64_pair();
        ((call & ((1 << MARKS_SHIFT) - 1)) >> 32) as u32
    }

    /// The generation that the slot had when the call began.
    pub fn generation(self) -> u32 {
        let (_, call) = self.0.as_u64_pair();
        call as u32
    }

    /// Writes the id as the nodes store it, without allocating. It is as long as a lock id.
    pub fn hex(self, buffer: &mut [u8; LOCK_ID_HEX_LEN]) -> &str {
        self.0.simple().encode_lower(buffer)
    }
}

impl fmt::Display for WaiterId {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(self.hex(&mut [0; LOCK_ID_HEX_LEN]))
    }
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

    #[test]
    fn a_waiter_id_contains_the_prefix_length_the_channel_and_the_slot() {
        let channel = ChannelId::new(0xab);
        let waiter = WaiterId::new(channel, "app:", 7, 2);

        assert_eq!(waiter.to_string(), "00400000000000ab0000000700000002");
        assert_eq!(WaiterId::parse(&waiter.to_string()), Some(waiter));
        assert_eq!((waiter.channel(), waiter.slot(), waiter.generation()), (channel, 7, 2));
    }

    #[test]
    fn marks_leave_the_slot_alone_and_round_the_reaction_time_up_to_their_limit() {
        for (given_ms, stored_ms) in [(0, 0), (21, 30), (5000, 630)] {
            let marks = WaiterMarks::new(true, Duration::from_millis(given_ms));
            let waiter = WaiterId::new(ChannelId::new(1), "", 7, 2).with_marks(marks);

            assert_eq!((waiter.marks(), waiter.slot(), waiter.generation()), (marks, 7, 2));
            assert_eq!((marks.is_cut_off(), marks.reaction_time()), (true, Duration::from_millis(stored_ms)));
        }
    }
}
