//! The task on the I/O thread that writes and reads one connection's socket, and how it ends.

use std::future::poll_fn;
use std::sync::mpsc;
use std::task::{Context, Poll};
use std::time::Duration;

use futures::FutureExt;
use futures::future::BoxFuture;
use tokio::sync::oneshot;
use tokio::task::JoinHandle;
use tokio::task::coop::unconstrained;
use tokio::time::timeout;

use crate::pending_replies::PendingReplies;

/// The longest time for which a closed connection stays open for the replies to its last requests.
const LINGER_TIMEOUT: Duration = Duration::from_secs(1);

/// The task that runs the I/O future of a redis-rs connection. Dropping this handle ends the task, and discards the
/// requests that it has not written yet. [`Self::finish`] ends it after those requests.
pub(super) struct Driver {
    task: JoinHandle<()>,
    finish: oneshot::Sender<LastRequests>,
}

impl Driver {
    /// Must be called on the I/O thread.
    pub(super) fn spawn(io: BoxFuture<'static, ()>) -> Self {
        let (finish, finished) = oneshot::channel();
        // tokio's cooperative scheduling makes a task yield after 128 operations. Replies that have arrived in time
        // could then look overdue. The stream yields instead, after a number of bytes (see `transport::metered`).
        Self { task: tokio::spawn(unconstrained(run(io, finished))), finish }
    }

    /// Whether the connection has closed. Must not be called again once it has returned true.
    pub(super) fn poll_closed(&mut self, context: &mut Context<'_>) -> bool {
        self.task.poll_unpin(context).is_ready()
    }

    /// Lets the task write these pipelines before it closes the connection.
    pub(super) fn finish(self, pipelines: Vec<PendingReplies>) -> LastWrite {
        let (written, last_write) = mpsc::channel();
        // If the task has already ended, there is nothing to write to.
        let _ = self.finish.send(LastRequests { pipelines, written });
        LastWrite(last_write)
    }
}

/// Tells when the last requests of a closed connection have reached the operating system, which delivers them even if
/// the process exits.
pub struct LastWrite(mpsc::Receiver<()>);

impl LastWrite {
    /// Blocks until the I/O thread has written as much as the socket takes, but no longer than `timeout`.
    pub fn wait(self, timeout: Duration) {
        let _ = self.0.recv_timeout(timeout);
    }
}

struct LastRequests {
    /// They must stay alive, because redis-rs does not write a request whose future has been dropped.
    pipelines: Vec<PendingReplies>,
    /// Dropping it ends [`LastWrite::wait`].
    written: mpsc::Sender<()>,
}

async fn run(mut io: BoxFuture<'static, ()>, finished: oneshot::Receiver<LastRequests>) {
    let last_requests = tokio::select! {
        biased;
        last_requests = finished => last_requests,
        () = &mut io => return,
    };
    let Ok(LastRequests { mut pipelines, written }) = last_requests else { return };

    // One poll writes everything that is queued, unless the socket's buffer is full.
    if futures::poll!(&mut io).is_ready() {
        return;
    }
    drop(written);

    // A reply that arrives at a closed socket resets the connection, and the server may then drop what it has not read.
    let Some(last) = pipelines.last_mut() else { return };
    let replied = poll_fn(|context| last.poll(context).map_or(Poll::Pending, Poll::Ready));
    let _ = timeout(LINGER_TIMEOUT, futures::future::select(io, replied)).await;
}
