//! Opens a socket to a server that may have several addresses, with TLS if the options say so.

use std::io::ErrorKind;
use std::net::{IpAddr, SocketAddr};
#[cfg(unix)]
use std::path::Path;
use std::slice;
use std::time::Duration;

use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use futures::{FutureExt, StreamExt};
use quorlock_core::{NodeError, NodeErrorKind};
use socket2::{SockRef, TcpKeepalive};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
#[cfg(unix)]
use tokio::net::UnixStream;
use tokio::net::{TcpSocket, TcpStream};
use tokio::time::{sleep, timeout};

use super::dns::Endpoint;
use super::tls;
use crate::error;
use crate::options::{Address, Options};

/// After this long without an answer from one address, the client also tries the next one, as Node.js does.
pub(crate) const CONNECTION_ATTEMPT_DELAY: Duration = Duration::from_millis(250);
/// After this long without traffic, TCP asks the other side whether it is still there.
const KEEPALIVE: Duration = Duration::from_secs(10);
/// Time between two such questions. On Linux `USER_TIMEOUT` closes the connection when the second one is due, after 20
/// s. Other systems have no such limit: they close it after 8 to 10 questions, thus after 18 to 20 s.
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(if cfg!(target_os = "linux") { 10 } else { 1 });
/// TCP closes the connection when the other side has acknowledged nothing for this long.
#[cfg(target_os = "linux")]
const USER_TIMEOUT: Duration = Duration::from_secs(10);
/// How many bytes a packet has at most besides its headers, in both directions. Each network that carries IPv6 carries them.
/// Some tunnels lose larger packets, and neither side hears of it. Then TCP repeats the same packet until the connection ends.
#[cfg(target_os = "linux")]
const TCP_MSS: u32 = 1220;
/// After this long without an answer to the TLS handshake, the client asks the server without TLS.
const TLS_PROBE_TIMEOUT: Duration = Duration::from_secs(1);

/// Connects to the first of these places that works, and returns it. The caller limits the time.
pub(crate) async fn dial(places: &[Endpoint]) -> Result<(TcpStream, &Endpoint), NodeError> {
    let stream =
        race_staggered(places.iter().map(|place| open_tcp(place.address).boxed()).collect(), CONNECTION_ATTEMPT_DELAY)
            .await?;
    set_socket_options(&stream).map_err(|error| error::from_io(&error, "set socket options"))?;
    let peer = stream.peer_addr().ok();
    let place = places.iter().find(|place| Some(place.address) == peer).unwrap_or(&places[0]);
    Ok((stream, place))
}

#[cfg(unix)]
pub(crate) async fn dial_unix(path: &Path) -> Result<UnixStream, NodeError> {
    let stream = UnixStream::connect(path).await;
    stream.map_err(|error| error::from_io(&error, &format!("connect to {}", path.display())))
}

/// "Happy Eyeballs" (RFC 8305): each try begins when the one before fails or takes this long. The first one that succeeds wins.
pub(crate) async fn race_staggered<T>(
    tries: Vec<BoxFuture<'_, Result<T, NodeError>>>,
    patience: Duration,
) -> Result<T, NodeError> {
    let mut later = tries.into_iter();
    let mut tries = FuturesUnordered::new();
    let mut fault = NodeError::new(NodeErrorKind::Connect, "connect: no address is known");
    loop {
        tries.extend(later.next());
        let limit = if later.len() > 0 { patience } else { Duration::MAX };
        match timeout(limit, tries.next()).await {
            Ok(Some(Ok(success))) => return Ok(success),
            Ok(Some(Err(other))) => fault = other,
            Ok(None) => return Err(fault),
            Err(_) => {}
        }
    }
}

async fn open_tcp(address: SocketAddr) -> Result<TcpStream, NodeError> {
    let stream = connect(address).await;
    stream.map_err(|error| error::from_io(&error, &format!("connect to {address}")))
}

async fn connect(address: SocketAddr) -> std::io::Result<TcpStream> {
    connect_with(if address.is_ipv4() { TcpSocket::new_v4() } else { TcpSocket::new_v6() }?, address).await
}

async fn connect_with(socket: TcpSocket, address: SocketAddr) -> std::io::Result<TcpStream> {
    // The server learns the size with the first packet.
    #[cfg(target_os = "linux")]
    SockRef::from(&socket).set_tcp_mss(TCP_MSS)?;
    let stream = socket.connect(address).await?;
    // If no server listens on a local port, the system may choose that very port for the client's end, and connect it to itself.
    if stream.local_addr()? == address {
        // Without this, no server could use the port for a minute.
        SockRef::from(&stream).set_linger(Some(Duration::ZERO))?;
        return Err(ErrorKind::ConnectionRefused.into());
    }
    Ok(stream)
}

fn set_socket_options(stream: &TcpStream) -> std::io::Result<()> {
    stream.set_nodelay(true)?;
    let socket = SockRef::from(stream);
    socket.set_tcp_keepalive(&TcpKeepalive::new().with_time(KEEPALIVE).with_interval(KEEPALIVE_INTERVAL))?;
    #[cfg(target_os = "linux")]
    socket.set_tcp_user_timeout(Some(USER_TIMEOUT))?;
    Ok(())
}

pub(crate) trait Stream: AsyncRead + AsyncWrite + Unpin + Send {}

impl<S: AsyncRead + AsyncWrite + Unpin + Send> Stream for S {}

/// Connects to the first of these places that works, and returns it, too.
pub(crate) async fn open<'a>(
    options: &Options,
    places: &'a [Endpoint],
) -> Result<(Box<dyn Stream>, &'a Endpoint), NodeError> {
    let (stream, place) = dial(places).await?;
    Ok((wrap_tls(options, place, stream).await?, place))
}

pub(crate) async fn wrap_tls(
    options: &Options,
    place: &Endpoint,
    stream: TcpStream,
) -> Result<Box<dyn Stream>, NodeError> {
    let Some(settings) = &options.tls else { return Ok(Box::new(stream)) };
    let other_names = configured_names(options, place);
    // A Sentinel has only a second for its answer, and the test must end before that.
    let delay = if options.is_sentinel { TLS_PROBE_TIMEOUT / 2 } else { TLS_PROBE_TIMEOUT };
    tokio::select! {
        secured = tls::wrap(settings, &place.host, &other_names, stream) => Ok(Box::new(secured?)),
        true = async { sleep(delay).await; answers_without_tls(slice::from_ref(place)).await }, if !options.has_connected => {
            Err(NodeError::new(NodeErrorKind::ServerWithoutTls, tls::NO_TLS_MESSAGE))
        }
    }
}

/// The host names in the settings, if `place` is an IP address that a cluster or a Sentinel has announced for one of its own kind.
/// Providers such as Azure give all servers of a cluster one certificate, which has only the name that users put into their URL.
fn configured_names<'a>(options: &'a Options, place: &Endpoint) -> Vec<&'a str> {
    let Address::Tcp { hosts } = &options.address else { return Vec::new() };
    let is_ip = |host: &str| host.parse::<IpAddr>().is_ok();
    let is_configured = hosts.iter().any(|(host, _)| **host == *place.host);
    if is_configured || !is_ip(&place.host) {
        return Vec::new();
    }
    hosts.iter().map(|(host, _)| host.as_str()).filter(|host| !is_ip(host)).collect()
}

/// A server without TLS takes the TLS handshake for the start of a command, and waits for the rest.
pub(crate) async fn answers_without_tls(places: &[Endpoint]) -> bool {
    let Ok((mut stream, _)) = dial(places).await else { return false };
    stream.write_all(b"PING\r\n").await.is_ok() && matches!(stream.read_u8().await, Ok(b'+' | b'-'))
}

#[cfg(test)]
mod tests {
    use std::future::Future;
    use std::net::{Ipv4Addr, TcpListener};

    use socket2::{Domain, Socket, Type};

    use super::*;
    use crate::options::IpFamily;
    use crate::transport::dns::resolve;

    fn run<T>(work: impl Future<Output = T>) -> T {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        runtime.block_on(async { timeout(Duration::from_secs(20), work).await.unwrap() })
    }

    fn listener() -> (TcpListener, SocketAddr) {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
        let address = listener.local_addr().unwrap();
        (listener, address)
    }

    fn connected_to(addresses: Vec<SocketAddr>) -> Result<SocketAddr, NodeError> {
        let tries = addresses.into_iter().map(|address| open_tcp(address).boxed()).collect();
        run(race_staggered(tries, CONNECTION_ATTEMPT_DELAY)).map(|stream| stream.peer_addr().unwrap())
    }

    #[test]
    fn the_next_address_is_tried_when_one_never_answers() {
        // Linux drops the packets of new connections while the queue of a listener is full.
        let silent = Socket::new(Domain::IPV4, Type::STREAM, None).unwrap();
        silent.bind(&SocketAddr::from((Ipv4Addr::LOCALHOST, 0)).into()).unwrap();
        silent.listen(0).unwrap();
        let grave = silent.local_addr().unwrap().as_socket().unwrap();
        let fillers: Vec<_> = (0..4).map(|_| Socket::new(Domain::IPV4, Type::STREAM, None).unwrap()).collect();
        for filler in &fillers {
            filler.set_nonblocking(true).unwrap();
            // The connect may still be in progress.
            let _ = filler.connect(&grave.into());
        }
        let (_listener, good) = listener();
        assert_eq!(connected_to(vec![grave, good]), Ok(good));
    }

    #[test]
    fn the_next_address_is_tried_when_one_refuses_and_the_last_error_is_returned() {
        let (closed, refusing) = listener();
        drop(closed);
        let (_listener, good) = listener();
        assert_eq!(connected_to(vec![refusing, good]), Ok(good));
        let fault = connected_to(vec![refusing, refusing]).unwrap_err();
        assert!(fault.code == NodeErrorKind::Connect && fault.message.contains("refused"), "{}", fault.message);
    }

    #[test]
    #[cfg(target_os = "linux")]
    fn after_a_connection_to_itself_a_server_can_use_the_port() {
        let address = listener().1;
        let socket = TcpSocket::new_v4().unwrap();
        socket.bind(address).unwrap();
        let refusal = run(async { connect_with(socket, address).await.unwrap_err() });
        assert_eq!(refusal.kind(), ErrorKind::ConnectionRefused);
        TcpListener::bind(address).unwrap();
    }

    #[test]
    #[cfg(target_os = "linux")]
    fn neither_side_sends_packets_that_a_tunnel_may_lose() {
        let (listener, address) = listener();
        let connected = run(open_tcp(address)).unwrap();
        let (accepted, _) = listener.accept().unwrap();
        for side in [SockRef::from(&connected), SockRef::from(&accepted)] {
            assert!(side.tcp_mss().unwrap() <= TCP_MSS);
        }
    }

    #[test]
    fn only_addresses_of_the_wanted_family_are_used() {
        let (_listener, address) = listener();
        let dialed = |family| {
            let address = Address::Tcp { hosts: vec![("localhost".into(), address.port())] };
            let options = Options { family, ..Options::new(address) };
            run(async { dial(&resolve(&options).await?).await.map(|(stream, _)| stream.peer_addr().unwrap()) })
        };
        assert_eq!(dialed(IpFamily::V4), Ok(address));
        assert_eq!(dialed(IpFamily::Any), Ok(address));
        assert_eq!(dialed(IpFamily::V6).unwrap_err().code, NodeErrorKind::Connect);
    }
}
