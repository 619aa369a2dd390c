//! Logs in to a server over an open socket, and asks it questions.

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

/// The other side has said nothing.
pub(crate) const CLOSED_IN_HANDSHAKE: &str = "the connection was closed in the handshake";
const IS_SENTINEL_MESSAGE: &str =
    "the server is a Sentinel: give it as redis+sentinel://host:26379/mymaster, with the name of its group";

/// A connection that has logged in, and the answers to its first questions.
pub(crate) struct Session {
    pub(crate) connection: MultiplexedConnection,
    pub(crate) driver: BoxFuture<'static, ()>,
    pub(crate) answers: Vec<Value>,
    /// What the server sends that answers no command, once it speaks RESP3.
    pub(crate) pushed: UnboundedReceiver<PushInfo>,
}

impl Session {
    /// Returns `None` if the connection has ended.
    pub(crate) async fn query(mut self, questions: &Pipeline) -> Option<Self> {
        let ended = NodeError::new(NodeErrorKind::Connect, "closed");
        self.answers = send(&mut self.connection, &mut self.driver, questions, ended).await.ok()?;
        Some(self)
    }
}

/// Logs in, and asks the server these questions.
pub(crate) async fn open_session<S>(
    options: &Options,
    password: Option<&str>,
    stream: S,
    questions: &(dyn Fn(&Options, Pipeline) -> Pipeline + Sync),
) -> Result<Session, NodeError>
where
    S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
{
    let (stream, greeting) = HandshakeStream::new(stream);
    let say = |fault: NodeError| greeting.fault().unwrap_or(fault).redact(password);
    // The client logs in itself: redis-rs hides why a server refuses, and misses answers that are not RESP.
    let info = RedisConnectionInfo::default().set_skip_set_lib_name().set_protocol(ProtocolVersion::RESP3);
    let (sender, pushed) = mpsc::unbounded_channel();
    // redis-rs needs no response timeout: the lock core has one for each request, and still uses late replies.
    let config = AsyncConnectionConfig::new()
        .set_connection_timeout(None)
        .set_response_timeout(None)
        .set_push_sender(sender)
        // If redis-rs' queue were ever full, later requests could overtake earlier ones.
        .set_pipeline_buffer_size(Semaphore::MAX_PERMITS);
    let connected = MultiplexedConnection::new_with_config(&info, stream, config).await;
    let (mut connection, driver) = connected.map_err(|error| error::from_connection(&error).redact(password))?;
    let mut driver: BoxFuture<'static, ()> = Box::pin(driver);
    let login = login(options, password);
    let logins = login.len();
    let questions = questions(options, login);
    let mut login_answers = send(
        &mut connection,
        &mut driver,
        &questions,
        NodeError::new(NodeErrorKind::ClosedInHandshake, CLOSED_IN_HANDSHAKE),
    )
    .await
    .map_err(say)?;
    let answers = login_answers.split_off(logins);
    if answers.iter().any(is_sentinel) {
        return Err(NodeError::new(NodeErrorKind::Protocol, IS_SENTINEL_MESSAGE));
    }
    check_login(&login_answers, &answers).map_err(|fault| add_auth_context(options, password, fault))?;
    Ok(Session { connection, driver, answers, pushed })
}

/// The commands before the questions. If the server refuses one, it is no use as a node.
fn login(options: &Options, password: Option<&str>) -> Pipeline {
    let mut pipeline = Pipeline::new();
    if let Some(password) = password {
        // With a user name, a server that needs no password accepts any.
        pipeline.cmd("AUTH").arg(options.username.as_deref().unwrap_or("default")).arg(password);
    }
    if options.db != 0 {
        pipeline.cmd("SELECT").arg(options.db);
    }
    pipeline
}

/// `login`: the answers to [`login`]. Without a password, there may be none, and the server refuses the questions.
fn check_login(login: &[Value], answers: &[Value]) -> Result<(), NodeError> {
    let is_refusal = |answer: &&Value| matches!(answer, Value::ServerError(_));
    let is_locked_out = |answer: &&Value| matches!(answer, Value::ServerError(error) if error.code() == "NOAUTH");
    match login.iter().find(is_refusal).or_else(|| answers.iter().find(is_locked_out)) {
        Some(Value::ServerError(error)) => Err(error::from_server(error)),
        _ => Ok(()),
    }
}

/// Adds the user and the database to a refusal.
pub(crate) fn add_auth_context(options: &Options, password: Option<&str>, refusal: NodeError) -> NodeError {
    let NodeError { code, message } = refusal.redact(password);
    let user = options.username.as_deref().unwrap_or("default");
    let mut text = match password {
        None => "without a password".to_owned(),
        // The user name may be a password in the wrong place.
        Some("") => "with a user name, without a password".to_owned(),
        Some(password) if user.contains(password) => "with a user name and a password".to_owned(),
        Some(_) => format!("as user {user:?}"),
    };
    // Files with secrets often end with a line break, and Docker Compose can take quotes for a part of a value.
    let is_strange = |char: char| char.is_whitespace() || "\"'".contains(char);
    if password.is_some_and(|password| password.starts_with(is_strange) || password.ends_with(is_strange)) {
        text += ", with a password that begins or ends with a space, line break or quotation mark";
    }
    if options.db != 0 {
        text += &format!(", for db {}", options.db);
    }
    NodeError::new(code, format!("{}; tried {text}", message.trim_end_matches('.')))
}

/// Fails with the fault `closed` if the connection ends first.
pub(crate) async fn send(
    connection: &mut MultiplexedConnection,
    driver: &mut BoxFuture<'static, ()>,
    questions: &Pipeline,
    closed: NodeError,
) -> Result<Vec<Value>, NodeError> {
    let answers = tokio::select! {
        biased;
        () = driver => return Err(closed),
        answers = connection.send_packed_commands(questions, 0, questions.len()) => answers,
    };
    answers.map_err(|error| if error.is_connection_dropped() { closed } else { error::from_connection(&error) })
}

/// Each value of the Redis protocol begins with one of these.
const RESP_TYPE_BYTES: &[u8] = b"+-:$*_#,(!%~>|=";

/// A server's first line is shown if it has at most this many bytes.
const MAX_BANNER_LEN: usize = 80;

/// The first bytes, or why there are none.
#[derive(Clone, Default)]
struct FirstBytes(Arc<OnceLock<Result<Vec<u8>, NodeError>>>);

impl FirstBytes {
    /// Why the connection has ended in the handshake, if its first bytes tell that.
    fn fault(&self) -> Option<NodeError> {
        let bytes = match self.0.get()? {
            Ok(bytes) => bytes,
            Err(fault) => return Some(fault.clone()),
        };
        if !RESP_TYPE_BYTES.contains(&bytes[0]) {
            let text = format!("the server does not speak the Redis protocol{}", first_line(bytes));
            return Some(NodeError::new(NodeErrorKind::Protocol, text));
        }
        match redis::parse_redis_value(bytes) {
            Ok(Value::ServerError(error)) => Some(error::from_server(&error)),
            Err(error) if error.kind() == ErrorKind::Parse => Some(error::from_connection(&error)),
            _ => None,
        }
    }
}

/// What tells people which server this is, like `HTTP/1.1 400 Bad Request`. Only a whole line: half a password would not be
/// recognised as one.
fn first_line(bytes: &[u8]) -> String {
    let end = bytes.iter().position(|byte| b"\r\n".contains(byte)).filter(|end| *end <= MAX_BANNER_LEN);
    let line = end.and_then(|end| str::from_utf8(&bytes[..end]).ok()).filter(|line| !line.contains(char::is_control));
    // Without escapes: a password must be recognised.
    line.map_or_else(String::new, |line| format!(": it answers \"{line}\""))
}

/// A stream that remembers its first bytes.
///
/// redis-rs passes on what answers no command only if it has sent `HELLO 3` itself, before the login. So this stream answers that
/// command, and the server gets another one with the questions.
struct HandshakeStream<S> {
    stream: S,
    greeting: FirstBytes,
    hello: FakeHelloState,
}

#[derive(PartialEq, Eq)]
enum FakeHelloState {
    Due,
    Unanswered,
    Answered,
}

impl<S> HandshakeStream<S> {
    fn new(stream: S) -> (Self, FirstBytes) {
        let greeting = FirstBytes::default();
        (Self { stream, greeting: greeting.clone(), hello: FakeHelloState::Due }, greeting)
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for HandshakeStream<S> {
    fn poll_read(self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let Self { stream, greeting, hello } = self.get_mut();
        if *hello == FakeHelloState::Unanswered {
            *hello = FakeHelloState::Answered;
            buffer.put_slice(b"+OK\r\n");
            return Poll::Ready(Ok(()));
        }
        let before = buffer.filled().len();
        let result = Pin::new(stream).poll_read(cx, buffer);
        match &result {
            // rustls reports in this way why a server ends the connection, for example without a client certificate.
            Poll::Ready(Err(error)) if error.kind() == io::ErrorKind::InvalidData => {
                greeting.0.get_or_init(|| Err(tls::handshake_error(error)));
            }
            _ => {
                if let Some(bytes @ [_, ..]) = buffer.filled().get(before..) {
                    greeting.0.get_or_init(|| Ok(bytes.to_vec()));
                }
            }
        }
        result
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for HandshakeStream<S> {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        if self.hello == FakeHelloState::Due {
            self.hello = FakeHelloState::Unanswered;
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
    fn messages_arrive_and_the_server_gets_only_our_commands() {
        let talk = async {
            let (ours, mut server) = tokio::io::duplex(4096);
            let options = Options::new(Address::Tcp { hosts: Vec::new() });
            let login = open_session(&options, None, ours, &|_, mut pipeline: Pipeline| {
                pipeline.cmd("PING");
                pipeline
            });
            let answer = async {
                let mut sent = vec![0; 4096];
                let count = server.read(&mut sent).await.unwrap();
                server.write_all(b"+PONG\r\n>2\r\n$7\r\nmessage\r\n$1\r\na\r\n").await.unwrap();
                assert_eq!(str::from_utf8(&sent[..count]), Ok("*1\r\n$4\r\nPING\r\n"));
            };
            let (asked, ()) = tokio::join!(login, answer);
            let Session { connection: _open, driver, mut pushed, .. } = asked.unwrap();
            tokio::select! {
                () = driver => panic!("the connection has ended"),
                push = pushed.recv() => assert_eq!(push.unwrap().kind, PushKind::Message),
            }
        };
        tokio::runtime::Builder::new_current_thread().build().unwrap().block_on(talk);
    }
}
