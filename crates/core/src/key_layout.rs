//! The names of the Redis keys and channels that accompany a lock's own key. They are part of the protocol, because
//! processes that used different names would not exclude each other. `docs/reference/redis-keys.md` describes their
//! values.

// These follow the key of a lock.

/// Precedes the number of a semaphore's permit, except for permit 0, which is stored under the key itself.
pub const PERMIT_INFIX: &str = ":quorlock:permit:";
/// The sorted set of a shared lock's holders.
pub const SHARED_SUFFIX: &str = ":quorlock:shared";
/// The intent lock, by which an exclusive waiter keeps new shared holders out.
pub const INTENT_SUFFIX: &str = ":quorlock:intent";
/// The remote queue.
pub const QUEUE_SUFFIX: &str = ":quorlock:queue";
/// The fence, above which the next fencing token must be.
pub const FENCE_SUFFIX: &str = ":quorlock:token";
/// Expires together with the ticket, and outlasts its redemption.
pub const TICKET_SUFFIX: &str = ":quorlock:ticket";

// These follow the key prefix.

/// The hash of the membership records.
pub const MEMBERSHIP_SUFFIX: &str = ":quorlock:nodes";
/// The grant mark.
pub const GRANT_MARK_SUFFIX: &str = ":quorlock:granting";
/// The version barrier that keeps out this version, whose protocol has the number at the end.
pub const VERSION_BARRIER_SUFFIX: &str = ":quorlock:newer-than:1";
/// Begins the keys with which a server is tested. No key ends with it.
pub const PROBE_INFIX: &str = ":quorlock:probe:";
/// Begins the channels for notifications. `notify_head.lua` publishes on them, and has to spell this out.
pub const NOTIFY_INFIX: &str = ":quorlock:notify:";
