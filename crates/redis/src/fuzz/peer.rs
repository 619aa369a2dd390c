//! The server's end of a fuzzed connection. It writes the replies that [`server`] chooses in fragments of random size,
//! may close the connection in the middle of one, and records all traffic.

use std::sync::{Arc, Mutex};

use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream};

use super::rng::Rng;
use super::{reference, server};

/// The traffic of one connection.
#[derive(Default)]
pub(super) struct Transcript {
    /// The commands that the peer has received, each as its name and arguments.
    pub(super) commands: Vec<Vec<Vec<u8>>>,
    /// The bytes that the peer has sent back.
    pub(super) reply_bytes: Vec<u8>,
}

pub(super) struct Peer {
    stream: DuplexStream,
    rng: Rng,
    transcript: Arc<Mutex<Transcript>>,
    /// The index of the command during whose reply the peer closes the connection, if any.
    close_at: Option<usize>,
}

impl Peer {
    pub(super) fn new(stream: DuplexStream, mut rng: Rng) -> (Self, Arc<Mutex<Transcript>>) {
        let transcript = Arc::<Mutex<Transcript>>::default();
        // A handshake has about twenty commands, so the connection may close during it or afterwards.
        let close_at = rng.percent(50).then(|| rng.below(80));
        (Self { stream, rng, transcript: transcript.clone(), close_at }, transcript)
    }

    /// Replies to commands until either side closes the connection.
    pub(super) async fn serve(mut self) {
        let mut buffer = vec![0; 4096];
        let mut unparsed = Vec::new();

        loop {
            let count = self.stream.read(&mut buffer).await.unwrap_or(0);
            if count == 0 {
                return;
            }
            unparsed.extend_from_slice(&buffer[..count]);

            while let Some((command, rest)) = reference::parse_command(&unparsed) {
                unparsed = rest.to_vec();

                let mut reply = server::random_reply(&mut self.rng, &command);
                let is_last = self.close_at == Some(self.transcript.lock().unwrap().commands.len());
                if is_last {
                    reply.truncate(self.rng.below(reply.len()));
                }

                self.transcript.lock().unwrap().commands.push(command);
                if !self.write_fragmented(&reply).await || is_last {
                    return;
                }
            }
        }
    }

    /// Writes the bytes in fragments of a random size. Returns false if the client has closed the connection.
    async fn write_fragmented(&mut self, bytes: &[u8]) -> bool {
        self.transcript.lock().unwrap().reply_bytes.extend_from_slice(bytes);

        let fragment_len = if self.rng.percent(50) { bytes.len() } else { 1 + self.rng.below(bytes.len()) };
        for fragment in bytes.chunks(fragment_len.max(1)) {
            if self.stream.write_all(fragment).await.is_err() {
                return false;
            }
        }
        true
    }
}
