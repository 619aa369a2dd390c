//! Errors of a single node, which explain why it cast no vote.
//!
//! Redlock tolerates the failure of a minority, so such an error does not fail a call by itself. Users see it among the
//! details of a failed call, and in the reports of a node's state.

use alloc::sync::Arc;
use core::time::Duration;

use crate::prelude::*;

/// The class of a [`NodeError`]. Code decides by the kind, and never by the text of the message.
///
/// There are more kinds than error codes that users see, so [`Self::name`] gives some kinds the same name.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum NodeErrorKind {
    /// The node has not replied in time.
    Timeout,
    /// The connection could not be established, or was lost.
    Connect,
    /// TLS could not be set up.
    Tls,
    /// Authentication has failed.
    Auth,
    /// The server's ACL denies a command.
    NoPerm,
    /// The server is out of memory.
    Oom,
    /// The server accepts no writes, for example because a snapshot has failed or it has too few replicas.
    ReadOnly,
    /// The server is temporarily unable to serve, for example while it loads its data.
    Loading,
    /// The server is running and keeps its locks, but refuses all keys because its cluster is down.
    ClusterDown,
    /// Another node leads to the same server, which must not vote twice.
    Duplicate,
    /// The server is not the primary for the locks.
    NotMaster,
    /// The server may have forgotten locks that are still valid, so its vote is ignored for a while.
    Quarantined,
    /// The reply was malformed or unexpected.
    Protocol,
    /// The node has a version barrier: processes with a newer protocol use it, so this version must not lock there.
    Outdated,
    /// The server's ACL denies this key, but may allow others.
    KeyDenied,
    /// Sentinel is replacing the server. Users see this as a quarantine, since it means the same for them: wait.
    FailingOver,
    /// A special case of `Connect`: the server has reached `maxclients`.
    TooManyClients,
    /// A special case of `Connect`: the server closed the connection during the handshake, without giving a reason.
    ClosedInHandshake,
    /// A special case of `Tls`: the client uses TLS, but the server does not.
    ServerWithoutTls,
    /// A special case of `ReadOnly`: the server replied `READONLY` to a command, so it has become a replica.
    Demoted,
    /// A special case of `Protocol`: the server replied to a command with the generic error code `ERR`.
    CommandFailed,
}

impl NodeErrorKind {
    /// Maps the special cases of `Connect`, `Tls`, `ReadOnly` and `Protocol` to those kinds, and any other kind to
    /// itself.
    pub const fn general_kind(self) -> Self {
        match self {
            Self::TooManyClients | Self::ClosedInHandshake => Self::Connect,
            Self::ServerWithoutTls => Self::Tls,
            Self::Demoted => Self::ReadOnly,
            Self::CommandFailed => Self::Protocol,
            kind => kind,
        }
    }

    /// The error code that users see. It is part of the public API.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Timeout => "TIMEOUT",
            Self::Connect | Self::TooManyClients | Self::ClosedInHandshake => "CONNECT",
            Self::Tls | Self::ServerWithoutTls => "TLS",
            Self::Auth => "AUTH",
            Self::NoPerm | Self::KeyDenied => "NOPERM",
            Self::Oom => "OOM",
            Self::ReadOnly | Self::Demoted => "READONLY",
            Self::Loading => "LOADING",
            Self::ClusterDown => "CLUSTERDOWN",
            Self::Duplicate => "DUPLICATE",
            Self::NotMaster => "NOT_MASTER",
            Self::Quarantined | Self::FailingOver => "QUARANTINED",
            Self::Protocol | Self::CommandFailed => "PROTOCOL",
            Self::Outdated => "OUTDATED",
        }
    }
}

/// What exactly was observed, where that decides what an operator is told. The engine goes by the [`NodeErrorKind`]
/// alone, so a new symptom never changes how locks behave.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Symptom {
    /// The host name did not resolve to a usable address.
    Unresolved,
    /// Nothing listens at the address.
    Refused,
    /// The connection was neither accepted nor refused in time.
    NotAccepted,
    /// The operating system does not allow this process to connect, for example to a Unix socket.
    NotAllowed,
    /// The connection was accepted, but no reply arrived in time.
    Silent,
    /// The other side closed the connection.
    Closed,
    /// The server has reached `maxclients`.
    TooManyClients,
    /// The ACL denies the key, and not the command.
    KeyDenied,
    /// The server spreads keys over shards, and the key prefix has no hash tag.
    Sharded,
}

/// A failure of one node, with a kind for programs and a message for people. It is cheap to clone, because one error
/// often ends up in many votes.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct NodeError {
    pub kind: NodeErrorKind,
    pub symptom: Option<Symptom>,
    /// The port, if this is a failure to connect to a node's configured address on this machine. A Sentinel's address
    /// has none, and neither has one that was announced, because starting a server there would not help.
    pub loopback_port: Option<u16>,
    pub message: Arc<str>,
}

/// This is more than any message of our own needs.
const MAX_MESSAGE_BYTES: usize = 1000;

fn make_printable(text: Arc<str>) -> Arc<str> {
    let is_plain = |char: char| matches!(char, ' '..='~');
    if text.len() <= MAX_MESSAGE_BYTES && text.chars().all(is_plain) {
        return text;
    }

    let mut printable = String::new();
    for char in text.chars() {
        if printable.len() >= MAX_MESSAGE_BYTES {
            printable.push('…');
            break;
        }

        if is_plain(char) {
            printable.push(char);
        } else {
            printable.extend(char.escape_debug());
        }
    }
    printable.into()
}

impl NodeError {
    /// The message may quote a server, so this cuts it short, and escapes what a terminal would obey or hide.
    pub fn new(kind: NodeErrorKind, message: impl Into<Arc<str>>) -> Self {
        let message = make_printable(message.into());
        Self { kind, symptom: None, loopback_port: None, message }
    }

    #[must_use]
    pub fn with_symptom(self, symptom: impl Into<Option<Symptom>>) -> Self {
        Self { symptom: symptom.into(), ..self }
    }

    /// A request was sent, but its reply has not arrived in time.
    pub(crate) fn timeout() -> Self {
        Self::new(NodeErrorKind::Timeout, "no answer within the shortest of nodeTimeout, a quarter of the ttl and 1 s")
    }

    /// An attempt to connect has neither succeeded nor failed yet.
    pub fn still_connecting() -> Self {
        Self::new(NodeErrorKind::Connect, "still connecting")
    }

    /// An acquire was never sent, because the connection ended while the request was held back.
    pub(crate) fn connection_ended() -> Self {
        Self::new(NodeErrorKind::Connect, "the connection was closed")
    }

    /// The node stays in quarantine for the `remaining` time. `has_changed` says that this process has seen why.
    pub(crate) fn quarantined(has_changed: bool, remaining: Duration) -> Self {
        let seconds = remaining.as_nanos().div_ceil(1_000_000_000);
        let cause = if has_changed { "it has restarted or been replaced" } else { "it may have restarted" };

        let message = format!("{cause}, so for another {seconds} s it may lack locks that others hold");
        Self::new(NodeErrorKind::Quarantined, message)
    }

    /// The node's server has stopped telling its `run_id`.
    pub(crate) fn unidentified() -> Self {
        Self::new(NodeErrorKind::Quarantined, "INFO no longer tells its run_id, so it may have restarted")
    }

    /// Sentinel is about to replace the node's server.
    pub(crate) fn failing_over() -> Self {
        Self::new(
            NodeErrorKind::FailingOver,
            "Sentinel is promoting a replica, so this server is asked for no new locks",
        )
    }

    /// A newer version locks on the node, and would not respect the locks of this version.
    pub fn outdated() -> Self {
        Self::new(NodeErrorKind::Outdated, "a newer version of quorlock locks here, and this one must not: update it")
    }

    /// Whether the server is known to reject any lock, and not only the one that was requested.
    pub(crate) fn concerns_whole_server(&self) -> bool {
        use NodeErrorKind::{ClusterDown, Loading, Oom, ReadOnly};

        // `Demoted` is left out because the client then reconnects, and the handshake reveals the server's new role.
        matches!(self.kind, Oom | Loading | ClusterDown | ReadOnly)
    }

    /// Whether this is a reply of the server that other keys may get as well.
    pub(crate) fn may_concern_all_locks(&self) -> bool {
        !self.is_from_network() && self.kind != NodeErrorKind::KeyDenied
    }

    /// Whether the server has said nothing, because it could not be reached or has not replied in time.
    pub(crate) fn is_from_network(&self) -> bool {
        matches!(self.kind, NodeErrorKind::Timeout | NodeErrorKind::Connect | NodeErrorKind::ClosedInHandshake)
    }

    /// Whether a retry will fail in the same way until somebody changes the settings of the client or the server.
    pub fn is_permanent(&self) -> bool {
        use NodeErrorKind::{Auth, KeyDenied, NoPerm, Protocol, Tls};

        matches!(self.kind.general_kind(), Auth | KeyDenied | NoPerm | Protocol | Tls)
    }

    /// Replaces the message if it contains the password, which a server may quote in an error. Cutting out only the
    /// password would not be enough, because a reader who knows the original text could infer what was cut.
    pub fn redact(self, password: Option<&str>) -> Self {
        match password {
            Some(password) if !password.is_empty() && self.message.contains(&*make_printable(password.into())) => {
                Self::new(self.kind.general_kind(), "what was answered is not shown")
            }
            _ => self,
        }
    }
}
