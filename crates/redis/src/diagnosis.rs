//! Finds out why a connection has failed, so that the fault says what to change.
//!
//! The symptoms alone are ambiguous. A server that wants TLS may close a plain connection or ignore it, and so may a frozen server,
//! or a proxy that does not know one of our commands. So each suspicion is tested on a connection of its own, and reported only if
//! the test confirms it. Once a connection with the same options has worked, no such test is made any more.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use quorlock_core::{NodeError, NodeErrorKind};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::time::{sleep, timeout};

use crate::options::{Address, Options, TlsOptions};
use crate::transport::dns::{Endpoint, add_discovery_context};
use crate::transport::tcp::{answers_without_tls, dial, open};
use crate::transport::tls;

/// How long a test may take.
const TEST_TIMEOUT: Duration = Duration::from_secs(1);
/// If a server has not answered plain text after this time, the client tests whether it answers TLS.
const TLS_TEST_DELAY: Duration = Duration::from_millis(500);

/// How far an attempt to connect has got. The caller keeps it, since it outlives an attempt that times out.
#[derive(Default)]
pub struct ConnectProgress {
    is_accepted: AtomicBool,
    is_in_cluster: AtomicBool,
    speaks_tls: AtomicBool,
}

impl ConnectProgress {
    /// Whether waiting longer may help: the server has accepted the connection, and the locks cannot move elsewhere meanwhile.
    pub fn is_worth_waiting(&self) -> bool {
        self.is_accepted.load(Ordering::Relaxed) && !self.is_in_cluster.load(Ordering::Relaxed)
    }

    pub(super) fn note_accepted(&self) {
        self.is_accepted.store(true, Ordering::Relaxed);
    }

    /// From now on, the attempt concerns the servers of a cluster: first any one, and then the one that has the locks.
    pub(super) fn note_cluster(&self, is_in_cluster: bool) {
        self.is_in_cluster.store(is_in_cluster, Ordering::Relaxed);
        self.is_accepted.store(false, Ordering::Relaxed);
    }

    /// Runs an attempt to connect, and tests beside it whether a silent server wants TLS. The test never ends the attempt, because
    /// some servers accept both, and may only be slow.
    pub(super) async fn observe<T>(
        &self,
        options: &Options,
        places: &[Endpoint],
        attempt: impl Future<Output = T>,
    ) -> T {
        let test = async {
            if options.tls.is_none() && !options.has_connected {
                sleep(TLS_TEST_DELAY).await;
                self.speaks_tls.store(speaks_tls(places).await, Ordering::Relaxed);
            }
            std::future::pending().await
        };
        tokio::select! {
            biased;
            outcome = attempt => outcome,
            never = test => never,
        }
    }
}

/// The fault of a server that has not let the client in within this time. `places` are those that were tried.
pub fn connect_timeout_error(
    options: &Options,
    places: &[Endpoint],
    progress: &ConnectProgress,
    time: &str,
) -> NodeError {
    let is_accepted = progress.is_accepted.load(Ordering::Relaxed);
    if is_accepted && progress.speaks_tls.load(Ordering::Relaxed) {
        return NodeError::new(
            NodeErrorKind::Tls,
            format!("no answer {time}, but the server uses TLS: {}", tls_advice(options)),
        );
    }

    // A cluster may have named another one.
    let place = places.first().filter(|_| options.hash_tag.is_none());
    let to = place.map_or_else(String::new, |place| format!(" to {}", place.address));
    let accepted = if is_accepted { "accepted, but " } else { "" };
    let fault = NodeError::new(NodeErrorKind::Timeout, format!("connect{to}: {accepted}no answer {time}"));
    if place.is_some() && options.has_sentinels() { add_discovery_context(options, fault) } else { fault }
}

/// Replaces the fault of a failed attempt with its cause, if a test can establish that.
pub(super) async fn diagnose_tls_mismatch(options: &Options, places: &[Endpoint], fault: NodeError) -> NodeError {
    if options.has_connected || places.is_empty() {
        return fault;
    }

    // It may be no Redis, either.
    if fault.code == NodeErrorKind::ServerWithoutTls
        && timeout(TEST_TIMEOUT, answers_without_tls(places)).await == Ok(true)
    {
        return NodeError::new(NodeErrorKind::Tls, format!("{}: {}", fault.message, tls_advice(options)));
    }
    if fault.code != NodeErrorKind::ClosedInHandshake {
        return fault;
    }
    if let Ok(Some(command)) = timeout(TEST_TIMEOUT, fatal_command(options, places)).await {
        let message = format!(
            "the server answers PING, but closes the connection on {command}, which the client sends to each server. If it is a \
             proxy, such as twemproxy, name a server behind it instead"
        );
        return NodeError::new(NodeErrorKind::Protocol, message);
    }
    if options.tls.is_none() && speaks_tls(places).await {
        return NodeError::new(NodeErrorKind::Tls, format!("the server uses TLS: {}", tls_advice(options)));
    }
    fault
}

/// What to write in the URL if the options are wrong about whether this server uses TLS.
fn tls_advice(options: &Options) -> &'static str {
    let needs_tls = options.tls.is_none();
    match &options.address {
        _ if options.is_sentinel && needs_tls => {
            "write rediss+sentinel://, or add ?sentinel_ssl=true if only the Sentinels use it"
        }
        _ if options.is_sentinel => "write redis+sentinel://, or add ?sentinel_ssl=false if only the servers use it",
        // The Sentinels have answered, so their own setting is right, and must stay.
        Address::Sentinels { sentinels, .. } => match (needs_tls, sentinels.options.tls.is_some()) {
            (true, true) => "write rediss+sentinel://",
            (true, false) => "write rediss+sentinel:// with ?sentinel_ssl=false",
            (false, true) => "write redis+sentinel:// with ?sentinel_ssl=true",
            (false, false) => "write redis+sentinel://",
        },
        _ if needs_tls => "write rediss://",
        _ => "leave out all TLS settings, and write redis://",
    }
}

async fn speaks_tls(places: &[Endpoint]) -> bool {
    let accept_any = TlsOptions { danger_accept_invalid_certs: true, ..TlsOptions::default() };
    let handshake = async {
        let (stream, place) = dial(places).await?;
        tls::wrap(&accept_any, &place.host, &[], stream).await
    };
    matches!(timeout(TEST_TIMEOUT, handshake).await, Ok(Ok(_)))
}

/// The first command of the handshake on which a server closes the connection, although it has just answered `PING`.
async fn fatal_command(options: &Options, places: &[Endpoint]) -> Option<&'static str> {
    let (mut stream, _) = open(options, places).await.ok()?;
    let mut first_byte = async |words: &[&str]| {
        let mut reply = [0; 4096];
        stream.write_all(&redis::cmd(words[0]).arg(&words[1..]).get_packed_command()).await.ok()?;
        stream.read(&mut reply).await.ok().filter(|length| *length > 0).map(|_| reply[0])
    };

    // A server that is full, or in protected mode, also answers once with an error before it closes the connection.
    for _ in 0..2 {
        first_byte(&["PING"]).await.filter(|byte| b"+-".contains(byte))?;
    }
    for words in [["SCRIPT", "EXISTS", "0"].as_slice(), &["HELLO", "2"], &["CLIENT", "ID"]] {
        if first_byte(words).await.is_none() {
            return Some(words[0]);
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use std::slice;

    use super::*;
    use crate::options::Sentinels;

    #[test]
    fn a_silent_server_is_said_to_be_named_by_others_only_if_they_have_named_its_address() {
        let tcp = || Options::new(Address::Tcp { hosts: Vec::new() });
        let sentinels = Box::new(Sentinels { options: tcp(), password: None });
        let behind = Options::new(Address::Sentinels { sentinels, group: "main".into() });
        let place = Endpoint { address: ([10, 0, 0, 1], 6379).into(), host: "10.0.0.1".into() };
        for (options, places, text) in [
            (
                &behind,
                slice::from_ref(&place),
                "connect to 10.0.0.1:6379: no answer in time. The Sentinels name this address",
            ),
            (&behind, &[], "connect: no answer in time"),
            (&tcp(), slice::from_ref(&place), "connect to 10.0.0.1:6379: no answer in time"),
            (&Options { hash_tag: Some("a".into()), ..tcp() }, slice::from_ref(&place), "connect: no answer in time"),
        ] {
            assert_eq!(&*connect_timeout_error(options, places, &ConnectProgress::default(), "in time").message, text);
        }
    }
}
