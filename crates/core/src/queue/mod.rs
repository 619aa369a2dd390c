//! The queues that decide which waiter tries for a lock next. [`acquire`](crate::acquire) follows one call through
//! them.
//!
//! Redlock by itself has no notion of waiting. Its clients retry after random delays, which wastes requests, leaves a
//! released key idle until somebody happens to retry, and can starve a client. To avoid that, each key has two levels
//! of queues, as in a cohort lock (Dice, Marathe and Shavit, "Lock Cohorting", 2012):
//!
//! - The [`local`] queue orders the waiters *within this process*, by arrival. It lives in memory and costs no
//!   requests. Only as many waiters proceed to the nodes as could hold the key together, which for an exclusive lock is
//!   just the head. A holder can hand its lock over to the next local waiter without releasing it on the nodes.
//! - The [`remote`] queue orders the waiters *of all processes* that have proceeded from their local queues, by how
//!   long they have waited. It is a sorted set on one of the nodes, which notifies the head through pub/sub when the
//!   key is released. If a node [refuses](crate::context::notifications) that, its waiters poll instead.
//!
//! ```text
//! process A:  a3 → a2 → a1 ──┐
//!                            ├──>  b1 → a1  ──>  a round on all nodes
//! process B:       b2 → b1 ──┘
//!             local queues       remote queue
//! ```
//!
//! The [`time_slice`] connects the two levels. Handovers are fast, but a busy process could go on with them forever, so
//! when its time slice expires it releases the key, and its next waiter goes to the back of the remote queue.
//!
//! A local queue also keeps the [`sightings`] of its key, which say whether a call may be told that the key is busy.
//!
//! [`admission`] is a third queue, which is independent of keys: it limits how many rounds the engine has in flight.
//!
//! Mutual exclusion between processes depends on none of these queues, because only a quorum of nodes can grant a lock.

pub(crate) mod admission;
pub(crate) mod local;
pub(crate) mod remote;
pub(crate) mod sightings;
pub(crate) mod time_slice;
