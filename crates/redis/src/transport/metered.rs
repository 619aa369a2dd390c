//! Limits what redis-rs may read from one server, so that a server that sends without end harms only its own node.
//!
//! redis-rs reads for as long as there is data, and keeps an incomplete reply in memory however large it grows. All
//! connections share one thread, so the stream that it gets has two limits: it yields to the other tasks after each
//! quantum, and it fails once its [`ReadAllowance`] is used up.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::{Context, Poll, ready};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

/// How much a connection reads before other tasks get the thread. The replies to thousands of requests fit into this.
const QUANTUM_BYTES: usize = 64 << 10;
/// What a server may send in reply to any request. `CLUSTER SLOTS` needs 3 MB if no two neighbouring slots share a
/// server.
const BASE_ALLOWANCE_BYTES: usize = 4 << 20;

/// How many more bytes a stream may read. Whoever uses the connection renews this for each reply that it awaits.
#[derive(Clone)]
pub(crate) struct ReadAllowance(Arc<AtomicUsize>);

impl ReadAllowance {
    pub(crate) fn renew(&self, extra_bytes: usize) {
        self.0.store(BASE_ALLOWANCE_BYTES + extra_bytes, Ordering::Relaxed);
    }

    fn spend(&self, bytes: usize) -> io::Result<()> {
        match self.0.try_update(Ordering::Relaxed, Ordering::Relaxed, |left| left.checked_sub(bytes)) {
            Ok(_) => Ok(()),
            Err(_) => Err(io::Error::other("the server has sent megabytes without completing a reply")),
        }
    }
}

pub(super) struct MeteredStream<S> {
    stream: S,
    allowance: ReadAllowance,
    /// The bytes that have been read since the stream last had none, or yielded.
    bytes_since_yield: usize,
}

impl<S> MeteredStream<S> {
    pub(super) fn new(stream: S) -> (Self, ReadAllowance) {
        let allowance = ReadAllowance(Arc::new(AtomicUsize::new(BASE_ALLOWANCE_BYTES)));
        (Self { stream, allowance: allowance.clone(), bytes_since_yield: 0 }, allowance)
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for MeteredStream<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let bytes_since_yield = std::mem::take(&mut self.bytes_since_yield);
        if bytes_since_yield >= QUANTUM_BYTES {
            // Unlike a plain wake-up, this lets tokio poll the other sockets and the timers first.
            ready!(std::pin::pin!(tokio::task::yield_now()).poll(context));
        }

        let filled_before = buffer.filled().len();
        ready!(Pin::new(&mut self.stream).poll_read(context, buffer))?;

        let bytes = buffer.filled().len() - filled_before;
        self.bytes_since_yield = bytes_since_yield + bytes;
        Poll::Ready(self.allowance.spend(bytes))
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for MeteredStream<S> {
    fn poll_write(mut self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(context, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;
    use tokio::io::{AsyncReadExt, repeat};

    use super::*;

    #[test]
    fn an_endless_stream_yields_after_each_quantum() {
        let (mut stream, _) = MeteredStream::new(repeat(b'x'));
        let reads = std::iter::from_fn(|| stream.read(&mut [0; 1024]).now_or_never()?.ok());
        assert_eq!(reads.sum::<usize>(), QUANTUM_BYTES);
    }

    #[test]
    fn a_stream_fails_beyond_its_allowance_unless_that_is_renewed() {
        tokio::runtime::Builder::new_current_thread().build().unwrap().block_on(async {
            let (mut stream, allowance) = MeteredStream::new(repeat(b'x'));
            stream.read_exact(&mut vec![0; BASE_ALLOWANCE_BYTES]).await.unwrap();

            allowance.renew(1);
            stream.read_exact(&mut vec![0; BASE_ALLOWANCE_BYTES + 1]).await.unwrap();
            assert!(stream.read_u8().await.is_err());
        });
    }
}
