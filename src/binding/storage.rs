//! The layout of the data in Redis, for the code in `lib/` that reads the nodes directly.

use napi_derive::napi;
use quorlock_core::key_layout;
use quorlock_redis::decode_membership_field;

/// Stands between a semaphore's key and the number of a permit other than 0.
#[napi]
pub const PERMIT_INFIX: &str = key_layout::PERMIT_INFIX;

/// Names the sorted set of a key's shared holders.
#[napi]
pub const SHARED_SUFFIX: &str = key_layout::SHARED_SUFFIX;

/// Names a key's intent lock.
#[napi]
pub const INTENT_SUFFIX: &str = key_layout::INTENT_SUFFIX;

/// Names the record of when a key's last ticket expires.
#[napi]
pub const TICKET_SUFFIX: &str = key_layout::TICKET_SUFFIX;

/// Names the membership records of a key prefix.
#[napi]
pub const MEMBERSHIP_SUFFIX: &str = key_layout::MEMBERSHIP_SUFFIX;

/// Names the version barrier of a key prefix.
#[napi]
pub const VERSION_BARRIER_SUFFIX: &str = key_layout::VERSION_BARRIER_SUFFIX;

/// Follows the key prefix in the keys of test locks.
#[napi]
pub const PROBE_INFIX: &str = key_layout::PROBE_INFIX;

/// What the name of a membership record says. Servers are named by the first eight digits of their `run_id`.
#[napi(object)]
pub struct MembershipField {
    pub node_count: u32,
    pub quorum: u32,
    /// In milliseconds.
    pub max_ttl: u32,
    /// The servers that the processes reach.
    pub server_ids: Vec<String>,
    /// Whether the processes count the votes of all these servers in full.
    pub are_trusted: bool,
    /// The server to which the record was written.
    pub stored_by: String,
}

/// Returns null for a field that is no membership record, such as one of a later version.
#[napi]
pub fn parse_membership_field(name: String) -> Option<MembershipField> {
    let (membership, stored_by) = decode_membership_field(&name)?;
    let to_hex = |server: &u32| format!("{server:08x}");

    Some(MembershipField {
        node_count: membership.node_count.into(),
        quorum: membership.quorum.into(),
        max_ttl: membership.max_ttl_ms,
        server_ids: membership.servers().iter().map(to_hex).collect(),
        are_trusted: membership.are_trusted,
        stored_by: to_hex(&stored_by),
    })
}
