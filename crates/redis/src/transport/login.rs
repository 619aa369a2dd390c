//! Turns an open stream into an authenticated redis-rs connection, and runs the first commands on it.
//!
//! redis-rs sets up the connection with `HELLO 3`, which also logs in. Some services and proxies refuse that command,
//! and a failed setup consumes the stream, so they get a second connection, which stays with RESP2 and uses `AUTH`.

use std::io;

use futures::future::BoxFuture;
use quorlock_core::{NodeError, NodeErrorKind, Symptom};
use redis::aio::MultiplexedConnection;
use redis::{
    AsyncConnectionConfig, ErrorKind, Pipeline, ProtocolVersion, PushInfo, RedisConnectionInfo, RedisError,
    RedisResult, Value,
};
use tokio::sync::Semaphore;
use tokio::sync::mpsc::{self, UnboundedReceiver};

use super::metered::{MeteredStream, ReadAllowance};
use super::tcp::Stream;
use super::tls;
use crate::diagnosis::probe_foreign_protocol;
use crate::error;
use crate::handshake::is_sentinel;
use crate::options::Options;

const IS_SENTINEL_MESSAGE: &str =
    "the server is a Sentinel: give it as redis+sentinel://host:26379/mymaster, with the name of its group";

/// An authenticated connection for plain Redis commands, as in discovery and the handshake. The engine's requests need
/// a [`Connection`](crate::connection::Connection) instead, which the handshake makes from this.
pub(crate) struct RawConnection {
    pub(crate) connection: MultiplexedConnection,
    /// Does the I/O of `connection`, which makes progress only while this future is polled.
    pub(crate) driver: BoxFuture<'static, ()>,
    pub(crate) allowance: ReadAllowance,
    /// The replies to the latest pipeline, without that to `SELECT`.
    pub(crate) replies: Vec<Value>,
    /// RESP3 push messages, such as those of pub/sub.
    pub(crate) push_messages: UnboundedReceiver<PushInfo>,
    /// Why the server has refused RESP3, if it has. There are no push messages then.
    pub(crate) resp3_refusal: Option<NodeError>,
    /// The refusal was `NOPROTO`, by which a server says that it does not speak this version.
    pub(crate) lacks_resp3: bool,
}

impl RawConnection {
    /// Sends another pipeline and stores its replies. Returns `None` if the connection has failed.
    pub(crate) async fn query(mut self, commands: &Pipeline) -> Option<Self> {
        self.allowance.renew(0);
        self.replies = send_pipeline(&mut self.connection, &mut self.driver, commands).await.ok()?;
        Some(self)
    }
}

/// Logs in, and runs the commands that `add_commands` appends to a pipeline. It also gets the version of RESP in use.
///
/// `reopen` opens another stream to the same server, and is awaited only if the server has rejected `HELLO 3`.
pub(crate) async fn log_in<S: Stream + 'static>(
    options: &Options,
    password: Option<&str>,
    stream: S,
    reopen: impl Future<Output = Result<S, NodeError>>,
    add_commands: &(dyn Fn(Pipeline, u8) -> Pipeline + Sync),
) -> Result<RawConnection, NodeError> {
    // The setup must be a single command. A server that is full or in protected mode sends one error and closes the
    // connection, and redis-rs drops that error if it expects more replies. So `SELECT` is in our own pipeline.
    let mut resp2 = RedisConnectionInfo::default().set_skip_set_lib_name();
    if let Some(password) = password {
        // With a user name, a server that needs no password accepts any. If a server knows no user names, redis-rs
        // repeats `AUTH` without one.
        resp2 = resp2.set_username(options.username.as_deref().unwrap_or("default")).set_password(password);
    }
    let resp3 = resp2.clone().set_protocol(ProtocolVersion::RESP3);

    let mut raw = match set_up(&resp3, stream).await {
        Ok(raw) => raw,
        Err(error) if error.kind() == ErrorKind::Parse => {
            let cause = probe_foreign_protocol(reopen).await;
            return Err(cause.unwrap_or_else(|| error::from_connection(&error)).redact(password));
        }
        Err(error) if may_accept_resp2(&error) => {
            let refusal = error::with_context("the server refuses HELLO 3", error::from_login(&error, password));
            let raw = set_up(&resp2, reopen.await?).await;
            RawConnection {
                resp3_refusal: Some(refusal),
                lacks_resp3: error.code() == Some("NOPROTO"),
                ..raw.map_err(|error| login_error(options, password, &error))?
            }
        }
        Err(error) => return Err(login_error(options, password, &error)),
    };

    let mut select = Pipeline::new();
    if options.db != 0 {
        select.cmd("SELECT").arg(options.db);
    }

    let select_len = select.len();
    let commands = add_commands(select, if raw.resp3_refusal.is_none() { 3 } else { 2 });
    let sent = send_pipeline(&mut raw.connection, &mut raw.driver, &commands).await;
    let mut select_replies = sent.map_err(|error| error.redact(password))?;
    raw.replies = select_replies.split_off(select_len);

    if !options.is_sentinel && raw.replies.iter().any(is_sentinel) {
        return Err(NodeError::new(NodeErrorKind::Protocol, IS_SENTINEL_MESSAGE));
    }
    check_access(select_replies.first(), &raw.replies).map_err(|error| add_auth_context(options, password, error))?;
    Ok(raw)
}

/// Hands the stream to redis-rs.
async fn set_up(info: &RedisConnectionInfo, stream: impl Stream + 'static) -> RedisResult<RawConnection> {
    let mut config = AsyncConnectionConfig::new()
        .set_connection_timeout(None)
        // The engine has its own timeout for each request, and still makes use of late replies.
        .set_response_timeout(None)
        // If this queue were ever full, later requests could overtake earlier ones.
        .set_pipeline_buffer_size(Semaphore::MAX_PERMITS);
    let (push_sender, push_messages) = mpsc::unbounded_channel();
    if info.protocol().supports_resp3() {
        config = config.set_push_sender(push_sender);
    }

    let (stream, allowance) = MeteredStream::new(stream);
    let (connection, driver) = MultiplexedConnection::new_with_config(info, stream, config).await?;
    Ok(RawConnection {
        connection,
        driver: Box::pin(driver),
        allowance,
        replies: Vec::new(),
        push_messages,
        resp3_refusal: None,
        lacks_resp3: false,
    })
}

/// Whether a server that has refused `HELLO 3` with this error may work with RESP2. It would not after a wrong
/// password, for example, or if it is full.
fn may_accept_resp2(error: &RedisError) -> bool {
    // A proxy may accept a password only in `AUTH`, and replies `NOAUTH` to anything else.
    error.code() == Some("NOAUTH")
        || matches!(error::from_connection(error).kind, NodeErrorKind::Protocol | NodeErrorKind::NoPerm)
}

/// Converts the error with which `HELLO` or `AUTH` has failed.
fn login_error(options: &Options, password: Option<&str>, error: &RedisError) -> NodeError {
    if error.is_io_error() {
        return handshake_error(error);
    }

    // A server in protected mode refuses the client's address, whatever its credentials are.
    let refusal = error::from_login(error, password);
    let is_about_credentials = refusal.is_permanent() && error.code() != Some("DENIED");
    if is_about_credentials { add_auth_context(options, password, refusal) } else { refusal }
}

/// Fails if the server has refused the database, or wants a password. Without one, RESP2 has no command to log in, so
/// the server shows that only by replying `NOAUTH` to the other commands.
fn check_access(select_reply: Option<&Value>, other_replies: &[Value]) -> Result<(), NodeError> {
    let is_error = |reply: &&Value| matches!(reply, Value::ServerError(_));
    let is_no_auth = |reply: &&Value| matches!(reply, Value::ServerError(error) if error.code() == "NOAUTH");
    match select_reply.filter(is_error).or_else(|| other_replies.iter().find(is_no_auth)) {
        Some(Value::ServerError(error)) => Err(error::from_server(error)),
        _ => Ok(()),
    }
}

/// Adds to a server's refusal which credentials and database were tried, without revealing them.
pub(crate) fn add_auth_context(options: &Options, password: Option<&str>, refusal: NodeError) -> NodeError {
    let refusal = refusal.redact(password);

    // The user name is never shown, since it may be a password in the wrong position.
    let mut tried = match (&options.username, password) {
        (_, None) => "without a password",
        (_, Some("")) => "with a user name, without a password",
        (Some(_), Some(_)) => "with a user name and a password",
        (None, Some(_)) => "as user \"default\"",
    }
    .to_owned();

    // Files with secrets often end with a line break, and Docker Compose may treat quotes as part of a value.
    let is_suspicious = |char: char| char.is_whitespace() || "\"'".contains(char);
    if password.is_some_and(|password| password.starts_with(is_suspicious) || password.ends_with(is_suspicious)) {
        tried += ", with a password that begins or ends with a space, line break or quotation mark";
    }
    if options.db != 0 {
        tried += &format!(", for db {}", options.db);
    }

    NodeError { message: format!("{}; tried {tried}", refusal.message.trim_end_matches('.')).into(), ..refusal }
}

/// Sends a pipeline during the handshake, and polls the driver until all replies have arrived.
pub(crate) async fn send_pipeline(
    connection: &mut MultiplexedConnection,
    driver: &mut BoxFuture<'static, ()>,
    commands: &Pipeline,
) -> Result<Vec<Value>, NodeError> {
    tokio::select! {
        biased;
        () = driver => Err(closed_error()),
        replies = connection.send_packed_commands(commands, 0, commands.len()) => {
            replies.map_err(|error| handshake_error(&error))
        }
    }
}

fn closed_error() -> NodeError {
    NodeError::new(NodeErrorKind::ClosedInHandshake, "the connection was closed in the handshake")
        .with_symptom(Symptom::Closed)
}

/// Converts an error that concerns the whole connection, during the handshake.
fn handshake_error(error: &RedisError) -> NodeError {
    let text = error.to_string();
    // An alert says why a TLS server ends the connection, such as a missing client certificate. redis-rs passes on only
    // the text of an I/O error.
    if error.is_io_error() && text.contains("fatal alert") {
        return tls::handshake_error(&io::Error::new(io::ErrorKind::InvalidData, text));
    }
    if error.is_connection_dropped() { closed_error() } else { error::from_connection(error) }
}

/// The text of a reply, if it is a verbatim string, or a bulk string in UTF-8.
pub(crate) fn as_text(reply: &Value) -> Option<&str> {
    match reply {
        Value::BulkString(bytes) => str::from_utf8(bytes).ok(),
        Value::VerbatimString { text, .. } => Some(text),
        _ => None,
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use std::future::{pending, ready};

    use redis::PushKind;
    use tokio::io::{AsyncReadExt, AsyncWriteExt, duplex};

    use super::*;
    use crate::options::Address;

    const HELLO: &str = "HELLO 3 AUTH default secret";

    pub(crate) fn add_ping(mut pipeline: Pipeline, _: u8) -> Pipeline {
        pipeline.cmd("PING");
        pipeline
    }

    /// Plays the server: reads exactly these commands, and then writes the reply.
    pub(crate) async fn expect(server: &mut impl Stream, commands: &[&str], reply: &str) {
        let pack = |command: &&str| redis::Cmd::new().arg(command.split(' ').collect::<Vec<_>>()).get_packed_command();
        let expected: Vec<u8> = commands.iter().flat_map(pack).collect();
        let mut sent = vec![0; expected.len()];
        server.read_exact(&mut sent).await.unwrap();
        assert_eq!(str::from_utf8(&sent), str::from_utf8(&expected));
        server.write_all(reply.as_bytes()).await.unwrap();
    }

    fn run(test: impl AsyncFnOnce(Options)) {
        let options = Options { db: 2, ..Options::new(Address::Tcp { hosts: Vec::new() }) };
        tokio::runtime::Builder::new_current_thread().build().unwrap().block_on(test(options));
    }

    #[test]
    fn push_messages_arrive_with_resp3() {
        run(async |options| {
            let (client, mut server) = duplex(4096);
            let (raw, ()) = tokio::join!(log_in(&options, Some("secret"), client, pending(), &add_ping), async {
                expect(&mut server, &[HELLO], "%0\r\n").await;
                expect(&mut server, &["SELECT 2", "PING"], "+OK\r\n+PONG\r\n>2\r\n+message\r\n+a\r\n").await;
            });
            let RawConnection { connection: _open, driver, mut push_messages, .. } = raw.unwrap();
            tokio::select! {
                () = driver => panic!("the connection has ended"),
                push = push_messages.recv() => assert_eq!(push.unwrap().kind, PushKind::Message),
            }
        });
    }

    #[test]
    fn a_server_that_refuses_hello_gets_a_second_connection() {
        for refusal in ["NOPROTO no", "NOAUTH no", "ERR unknown command `HELLO`", "ERR no HELLO 3 AUTH default secr"] {
            run(async |options| {
                let ((first, mut first_server), (second, mut second_server)) = (duplex(4096), duplex(4096));
                let login = log_in(&options, Some("secret"), first, ready(Ok(second)), &add_ping);
                let (raw, ()) = tokio::join!(login, async {
                    expect(&mut first_server, &[HELLO], &format!("-{refusal}\r\n")).await;
                    expect(&mut second_server, &["AUTH default secret"], "+OK\r\n").await;
                    expect(&mut second_server, &["SELECT 2", "PING"], "+OK\r\n+PONG\r\n").await;
                });
                assert!(!raw.unwrap().resp3_refusal.unwrap().message.contains("secr"), "{refusal}");
            });
        }
    }

    #[test]
    fn a_refusal_that_is_not_about_hello_is_final() {
        for (refusal, kind) in [
            ("WRONGPASS no", NodeErrorKind::Auth),
            ("DENIED no", NodeErrorKind::Auth),
            ("ERR max number of clients reached", NodeErrorKind::TooManyClients),
            ("LOADING no", NodeErrorKind::Loading),
        ] {
            run(async |options| {
                let (client, mut server) = duplex(4096);
                let login = log_in(&options, Some("secret"), client, async { panic!("reopened") }, &add_ping);
                let serve = async move { expect(&mut server, &[HELLO], &format!("-{refusal}\r\n")).await };
                assert_eq!(tokio::join!(login, serve).0.err().unwrap().kind, kind, "{refusal}");
            });
        }
    }
}
