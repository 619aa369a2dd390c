//! Connects the client's code with a peer. A seed decides what both do.

use std::path::PathBuf;

use tokio::io::DuplexStream;

use super::super::{Address, Options};
use super::peer::{Log, Peer};
use super::rng::Source;

/// Large enough for a handshake, which is written before its replies are read.
const PIPE: usize = 4096;

/// Runs the client's code against a peer until it is done. Returns the bytes and commands of the connection, and the
/// code's result.
pub(super) async fn meet<T>(
    seed: u64,
    ours: impl AsyncFnOnce(&Options, Option<&str>, DuplexStream, &mut Source) -> T,
) -> Result<(Log, T), String> {
    let mut source = Source::new(seed);
    let (stream, theirs) = tokio::io::duplex(PIPE + source.below(1 << 16));
    let (peer, log) = Peer::new(theirs, Source::new(source.bits()));
    let (options, password) = options(&mut source);
    let ((), outcome) = tokio::join!(peer.serve(), ours(&options, password, stream, &mut source));
    let log = std::mem::take(&mut *log.lock().unwrap());
    Ok((log, outcome))
}

fn options(source: &mut Source) -> (Options, Option<&'static str>) {
    let options = Options {
        username: source.percent(30).then(|| "user".to_owned()),
        db: if source.percent(30) { 3 } else { 0 },
        client_name: "name".to_owned(),
        ..Options::new(Address::Unix { path: PathBuf::from("nowhere") })
    };
    (options, source.percent(50).then_some("password"))
}
