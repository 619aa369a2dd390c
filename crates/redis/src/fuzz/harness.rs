//! Connects the code under test to a [`Peer`] through an in-memory pipe. One seed determines what both sides do.

use std::path::PathBuf;

use tokio::io::DuplexStream;

use super::peer::{Peer, Transcript};
use super::rng::Rng;
use crate::{Address, Options};

/// The client writes the whole handshake before it reads, so the pipe must have room for the replies to it.
const MIN_PIPE_CAPACITY: usize = 4096;

/// Runs `client` against a peer until both have finished, and returns the transcript together with the client's result.
///
/// `client` gets random options, a password or none, its end of the pipe, and the generator for its own choices.
pub(super) async fn run_against_peer<T>(
    seed: u64,
    client: impl AsyncFnOnce(&Options, Option<&str>, DuplexStream, &mut Rng) -> T,
) -> Result<(Transcript, T), String> {
    let mut rng = Rng::new(seed);
    let (client_stream, peer_stream) = tokio::io::duplex(MIN_PIPE_CAPACITY + rng.below(1 << 16));
    let (peer, transcript) = Peer::new(peer_stream, Rng::new(rng.next_u64()));
    let (options, password) = random_options(&mut rng);

    let ((), outcome) = tokio::join!(peer.serve(), client(&options, password, client_stream, &mut rng));

    let transcript = std::mem::take(&mut *transcript.lock().unwrap());
    Ok((transcript, outcome))
}

/// Returns the options and the password, which decide whether the login includes `AUTH` and `SELECT`.
fn random_options(rng: &mut Rng) -> (Options, Option<&'static str>) {
    let options = Options {
        username: rng.percent(30).then(|| "user".to_owned()),
        db: if rng.percent(30) { 3 } else { 0 },
        client_name: "name".to_owned(),
        ..Options::new(Address::Unix { path: PathBuf::from("nowhere") })
    };
    (options, rng.percent(50).then_some("password"))
}
