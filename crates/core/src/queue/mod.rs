//! How a call gets its lock. Other calls may want the same key, in this process and in others.
//!
//! 1. The engine makes an [`attempt`] of the call, which joins the [line](lines) for its key. Only the first call in a line goes on.
//! 2. If it is another process's [`turn`], the call goes to the queue (6).
//! 3. It waits until the nodes have been reached.
//! 4. It waits for [room](admission), so that the nodes do not get too many requests at once.
//! 5. It makes a [round](crate::redlock::round): all nodes are asked for a lock with a new id. If a quorum grants it, the call has a
//!    [`lease`](crate::held).
//! 6. Otherwise it enters the [`queue`] on one node, and sleeps. When the lock ends, that node calls the first one in the queue, which goes
//!    on with 4. If nodes cannot call this process, the call polls.
//!
//! Calls of one process wait in a *line*. Processes wait in a *queue*, where each call has a *seat*. A key with a `limit` has several
//! *places*.
//!
//! Calls that share a key all ask at once. But once one of them has been refused, it waits in the queue as the *delegate* of the others.
//!
//! When a call releases its lock, the next one in line gets it without a request, until the turn of this process is over. A call with
//! `wait: 0` skips 1, 2 and 6: it does not wait for other holders.

pub(crate) mod admission;
pub(crate) mod local;
pub(crate) mod remote;
pub(crate) mod time_slice;
