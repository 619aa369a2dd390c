//! Turns an open stream into an authenticated redis-rs connection, and runs the first commands on it.
//!
//! We authenticate ourselves, because the setup in redis-rs hides why a server refuses, and overlooks replies that are
//! not RESP. This takes a workaround, [`HelloInterceptor`], which depends on what redis-rs writes when it sets up a
//! connection. That is why `Cargo.toml` pins its exact version.

use std::io;
use std::pin::Pin;
use std::sync::{Arc, OnceLock};
use std::task::{Context, Poll};

use futures::future::BoxFuture;
use quorlock_core::{NodeError, NodeErrorKind};
use redis::aio::MultiplexedConnection;
use redis::{AsyncConnectionConfig, ErrorKind, Pipeline, ProtocolVersion, PushInfo, RedisConnectionInfo, Value};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::sync::Semaphore;
use tokio::sync::mpsc::{self, UnboundedReceiver};

use super::tls;
use crate::error;
use crate::handshake::is_sentinel;
use crate::options::Options;

const IS_SENTINEL_MESSAGE: &str =
    "the server is a Sentinel: give it as redis+sentinel://host:26379/mymaster, with the name of its group";

/// Every RESP value begins with one of these bytes.
const RESP_TYPE_BYTES: &[u8] = b"+-:$*_#,(!%~>|=";

/// The longest first line of a foreign protocol that is quoted in an error, in bytes.
const MAX_BANNER_LEN: usize = 80;

/// An authenticated connection.
pub(crate) struct Session {
    pub(crate) connection: MultiplexedConnection,
    /// Does the I/O of `connection`, which makes progress only while this future is polled.
    pub(crate) driver: BoxFuture<'static, ()>,
    /// The replies to the latest pipeline, without those to `AUTH` and `SELECT`.
    pub(crate) replies: Vec<Value>,
    /// RESP3 push messages, such as those of pub/sub.
    pub(crate) push_messages: UnboundedReceiver<PushInfo>,
}

impl Session {
    /// Sends another pipeline and stores its replies. Returns `None` if the connection has failed.
    pub(crate) async fn query(mut self, commands: &Pipeline) -> Option<Self> {
        self.replies = send_pipeline(&mut self.connection, &mut self.driver, commands).await.ok()?;
        Some(self)
    }
}

/// Logs in, and runs the commands that `add_commands` appends to the login pipeline, all in one round trip.
pub(crate) async fn open_session<S>(
    options: &Options,
    password: Option<&str>,
    stream: S,
    add_commands: &(dyn Fn(&Options, Pipeline) -> Pipeline + Sync),
) -> Result<Session, NodeError>
where
    S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
{
    let (stream, first_bytes) = HelloInterceptor::new(stream);
    let (push_sender, push_messages) = mpsc::unbounded_channel();
    let info = RedisConnectionInfo::default().set_skip_set_lib_name().set_protocol(ProtocolVersion::RESP3);
    let config = AsyncConnectionConfig::new()
        .set_connection_timeout(None)
        // The engine has its own timeout for each request, and still makes use of late replies.
        .set_response_timeout(None)
        .set_push_sender(push_sender)
        // If this queue were ever full, later requests could overtake earlier ones.
        .set_pipeline_buffer_size(Semaphore::MAX_PERMITS);
    let connected = MultiplexedConnection::new_with_config(&info, stream, config).await;
    let (mut connection, driver) = connected.map_err(|error| error::from_connection(&error).redact(password))?;
    let mut driver: BoxFuture<'static, ()> = Box::pin(driver);

    let login = login_commands(options, password);
    let login_len = login.len();
    let commands = add_commands(options, login);
    let sent = send_pipeline(&mut connection, &mut driver, &commands).await;
    let mut login_replies = sent.map_err(|error| first_bytes.explain_failure().unwrap_or(error).redact(password))?;
    let replies = login_replies.split_off(login_len);

    if replies.iter().any(is_sentinel) {
        return Err(NodeError::new(NodeErrorKind::Protocol, IS_SENTINEL_MESSAGE));
    }
    check_login(&login_replies, &replies).map_err(|error| add_auth_context(options, password, error))?;
    Ok(Session { connection, driver, replies, push_messages })
}

/// `AUTH` and `SELECT`, as far as they are needed. A server that refuses either cannot be used.
fn login_commands(options: &Options, password: Option<&str>) -> Pipeline {
    let mut pipeline = Pipeline::new();
    if let Some(password) = password {
        // The user name is always sent, because in this form a server that needs no password accepts any.
        pipeline.cmd("AUTH").arg(options.username.as_deref().unwrap_or("default")).arg(password);
    }
    if options.db != 0 {
        pipeline.cmd("SELECT").arg(options.db);
    }
    pipeline
}

/// Fails if the server has refused a login command. Without a password no `AUTH` is sent, so a server that requires one
/// shows that only by replying `NOAUTH` to the other commands.
fn check_login(login_replies: &[Value], other_replies: &[Value]) -> Result<(), NodeError> {
    let is_error = |reply: &&Value| matches!(reply, Value::ServerError(_));
    let is_no_auth = |reply: &&Value| matches!(reply, Value::ServerError(error) if error.code() == "NOAUTH");
    match login_replies.iter().find(is_error).or_else(|| other_replies.iter().find(is_no_auth)) {
        Some(Value::ServerError(error)) => Err(error::from_server(error)),
        _ => Ok(()),
    }
}

/// Adds to a server's refusal which credentials and database were tried, without revealing the password.
pub(crate) fn add_auth_context(options: &Options, password: Option<&str>, refusal: NodeError) -> NodeError {
    let NodeError { kind: code, message } = refusal.redact(password);
    let user = options.username.as_deref().unwrap_or("default");
    let mut tried = match password {
        None => "without a password".to_owned(),
        // The user name is not shown, since it may be a password in the wrong position.
        Some("") => "with a user name, without a password".to_owned(),
        Some(password) if user.contains(password) => "with a user name and a password".to_owned(),
        Some(_) => format!("as user {user:?}"),
    };

    // Files with secrets often end with a line break, and Docker Compose may treat quotes as part of a value.
    let is_suspicious = |char: char| char.is_whitespace() || "\"'".contains(char);
    if password.is_some_and(|password| password.starts_with(is_suspicious) || password.ends_with(is_suspicious)) {
        tried += ", with a password that begins or ends with a space, line break or quotation mark";
    }
    if options.db != 0 {
        tried += &format!(", for db {}", options.db);
    }

    NodeError::new(code, format!("{}; tried {tried}", message.trim_end_matches('.')))
}

/// Sends a pipeline during the handshake, and polls the driver until all replies have arrived.
pub(crate) async fn send_pipeline(
    connection: &mut MultiplexedConnection,
    driver: &mut BoxFuture<'static, ()>,
    commands: &Pipeline,
) -> Result<Vec<Value>, NodeError> {
    let closed = || NodeError::new(NodeErrorKind::ClosedInHandshake, "the connection was closed in the handshake");
    let replies = tokio::select! {
        biased;
        () = driver => return Err(closed()),
        replies = connection.send_packed_commands(commands, 0, commands.len()) => replies,
    };
    replies.map_err(|error| if error.is_connection_dropped() { closed() } else { error::from_connection(&error) })
}

/// The text of a reply, if it is a bulk string in UTF-8.
pub(crate) fn as_text(reply: &Value) -> Option<&str> {
    match reply {
        Value::BulkString(bytes) => str::from_utf8(bytes).ok(),
        _ => None,
    }
}

/// The result of the first read from the server: at least one byte, or a TLS error.
#[derive(Clone, Default)]
struct FirstBytes(Arc<OnceLock<Result<Vec<u8>, NodeError>>>);

impl FirstBytes {
    /// Returns the reason why the login has failed, if the first read reveals it.
    fn explain_failure(&self) -> Option<NodeError> {
        let bytes = match self.0.get()? {
            Ok(bytes) => bytes,
            Err(error) => return Some(error.clone()),
        };
        if !RESP_TYPE_BYTES.contains(&bytes[0]) {
            let message = format!("the server does not speak the Redis protocol{}", quote_banner(bytes));
            return Some(NodeError::new(NodeErrorKind::Protocol, message));
        }

        match redis::parse_redis_value(bytes) {
            Ok(Value::ServerError(error)) => Some(error::from_server(&error)),
            Err(error) if error.kind() == ErrorKind::Parse => Some(error::from_connection(&error)),
            _ => None,
        }
    }
}

/// Quotes a first line such as `HTTP/1.1 400 Bad Request`, which tells users what kind of server they have reached.
///
/// The line is quoted in full and without escapes, or not at all. Otherwise [`NodeError::redact`] could miss a password
/// that the server has echoed.
fn quote_banner(bytes: &[u8]) -> String {
    let end = bytes.iter().position(|byte| b"\r\n".contains(byte)).filter(|end| *end <= MAX_BANNER_LEN);
    let line = end.and_then(|end| str::from_utf8(&bytes[..end]).ok()).filter(|line| !line.contains(char::is_control));
    line.map_or_else(String::new, |line| format!(": it answers \"{line}\""))
}

/// Wraps the stream that redis-rs uses, to intercept its `HELLO` and to record the server's [`FirstBytes`].
///
/// redis-rs delivers push messages only if it has sent `HELLO 3` itself, which it does before our login. So this stream
/// swallows the first write and fakes the reply, and we send a `HELLO 3` of our own after `AUTH`. This relies on
/// redis-rs sending that command, and nothing else, in a single write.
struct HelloInterceptor<S> {
    stream: S,
    first_bytes: FirstBytes,
    hello: FakeHelloState,
}

#[derive(PartialEq, Eq)]
enum FakeHelloState {
    /// The next write is swallowed.
    AwaitingCommand,
    /// The next read returns the fake reply.
    ReplyDue,
    /// All traffic passes through.
    Done,
}

impl<S> HelloInterceptor<S> {
    fn new(stream: S) -> (Self, FirstBytes) {
        let first_bytes = FirstBytes::default();
        (Self { stream, first_bytes: first_bytes.clone(), hello: FakeHelloState::AwaitingCommand }, first_bytes)
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for HelloInterceptor<S> {
    fn poll_read(self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let Self { stream, first_bytes, hello } = self.get_mut();
        if *hello == FakeHelloState::ReplyDue {
            *hello = FakeHelloState::Done;
            buffer.put_slice(b"+OK\r\n");
            return Poll::Ready(Ok(()));
        }

        let filled_before = buffer.filled().len();
        let result = Pin::new(stream).poll_read(cx, buffer);
        match &result {
            // This is how rustls reports why a server ends the connection, such as a missing client certificate.
            Poll::Ready(Err(error)) if error.kind() == io::ErrorKind::InvalidData => {
                first_bytes.0.get_or_init(|| Err(tls::handshake_error(error)));
            }
            _ => {
                if let Some(bytes @ [_, ..]) = buffer.filled().get(filled_before..) {
                    first_bytes.0.get_or_init(|| Ok(bytes.to_vec()));
                }
            }
        }
        result
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for HelloInterceptor<S> {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        if self.hello == FakeHelloState::AwaitingCommand {
            debug_assert_eq!(bytes, b"*2\r\n$5\r\nHELLO\r\n$1\r\n3\r\n", "the first write of redis-rs must be HELLO 3");
            self.hello = FakeHelloState::ReplyDue;
            return Poll::Ready(Ok(bytes.len()));
        }
        Pin::new(&mut self.stream).poll_write(cx, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}

#[cfg(test)]
mod tests {
    use redis::PushKind;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    use super::*;
    use crate::options::Address;

    #[test]
    fn push_messages_arrive_although_the_hello_of_redis_rs_is_swallowed() {
        let exchange = async {
            let (client, mut server) = tokio::io::duplex(4096);
            let options = Options::new(Address::Tcp { hosts: Vec::new() });
            let login = open_session(&options, None, client, &|_, mut pipeline: Pipeline| {
                pipeline.cmd("PING");
                pipeline
            });
            let serve = async {
                let mut sent = vec![0; 4096];
                let count = server.read(&mut sent).await.unwrap();
                server.write_all(b"+PONG\r\n>2\r\n$7\r\nmessage\r\n$1\r\na\r\n").await.unwrap();
                assert_eq!(str::from_utf8(&sent[..count]), Ok("*1\r\n$4\r\nPING\r\n"));
            };
            let (session, ()) = tokio::join!(login, serve);
            let Session { connection: _open, driver, mut push_messages, .. } = session.unwrap();
            tokio::select! {
                () = driver => panic!("the connection has ended"),
                push = push_messages.recv() => assert_eq!(push.unwrap().kind, PushKind::Message),
            }
        };
        tokio::runtime::Builder::new_current_thread().build().unwrap().block_on(exchange);
    }
}
