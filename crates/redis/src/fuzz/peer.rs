//! The server's end of a connection. It answers as a server does whose keys are in any state. The connection may end at any
//! moment.

use std::sync::{Arc, Mutex};

use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream};

use super::rng::Source;
use super::{reference, server};

/// What the client and the peer have sent.
#[derive(Default)]
pub(super) struct Log {
    pub(super) commands: Vec<Vec<Vec<u8>>>,
    pub(super) sent: Vec<u8>,
}

pub(super) struct Peer {
    stream: DuplexStream,
    source: Source,
    log: Arc<Mutex<Log>>,
    /// The connection ends within the answer to this command.
    last: usize,
}

impl Peer {
    pub(super) fn new(stream: DuplexStream, mut source: Source) -> (Self, Arc<Mutex<Log>>) {
        let log = Arc::<Mutex<Log>>::default();
        // A handshake has about twenty commands.
        let last = if source.percent(50) { source.below(80) } else { usize::MAX };
        (Self { stream, source, log: log.clone(), last }, log)
    }

    /// Answers until one of both closes the connection.
    pub(super) async fn serve(mut self) {
        let (mut buffer, mut pending) = (vec![0; 4096], Vec::new());
        loop {
            let count = self.stream.read(&mut buffer).await.unwrap_or(0);
            if count == 0 {
                return;
            }
            pending.extend_from_slice(&buffer[..count]);
            while let Some((words, rest)) = reference::command(&pending) {
                pending = rest.to_vec();
                let mut answer = server::answer(&mut self.source, &words);
                let is_last = self.log.lock().unwrap().commands.len() == self.last;
                if is_last {
                    answer.truncate(self.source.below(answer.len()));
                }
                self.log.lock().unwrap().commands.push(words);
                if !self.say(&answer).await || is_last {
                    return;
                }
            }
        }
    }

    /// Sends the bytes in pieces of any size. Returns false if the client has closed the connection.
    async fn say(&mut self, bytes: &[u8]) -> bool {
        self.log.lock().unwrap().sent.extend_from_slice(bytes);
        let piece = if self.source.percent(50) { bytes.len() } else { 1 + self.source.below(bytes.len()) };
        for piece in bytes.chunks(piece.max(1)) {
            if self.stream.write_all(piece).await.is_err() {
                return false;
            }
        }
        true
    }
}
