//! Plain values that all modules use: moments, ids, keys, tokens, faults and server identities.

use alloc::sync::Arc;
use core::time::Duration;

use crate::prelude::*;

// Why a node cast no vote.

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum NodeErrorKind {
    Timeout,
    Connect,
    Tls,
    Auth,
    NoPerm,
    Oom,
    ReadOnly,
    Loading,
    Duplicate,
    NotMaster,
    Quarantined,
    Protocol,
    /// Processes with a later version use the node, and this version must not lock beside them.
    Outdated,
    /// The user has no right to this key. Others may be open to it.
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
    pub const fn general(self) -> Self {
        match self {
            Self::TooManyClients | Self::ClosedInHandshake => Self::Connect,
            Self::ServerWithoutTls => Self::Tls,
            Self::Demoted => Self::ReadOnly,
            Self::CommandFailed => Self::Protocol,
            kind => kind,
        }
    }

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
            Self::Duplicate => "DUPLICATE",
            Self::NotMaster => "NOT_MASTER",
            Self::Quarantined | Self::FailingOver => "QUARANTINED",
            Self::Protocol | Self::CommandFailed => "PROTOCOL",
            Self::Outdated => "OUTDATED",
        }
    }
}

/// A code for programs and a text for people. Cheap to clone, since many votes share one fault.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct NodeError {
    pub kind: NodeErrorKind,
    pub message: Arc<str>,
}

impl NodeError {
    pub fn new(kind: NodeErrorKind, message: impl Into<Arc<str>>) -> Self {
        Self { kind, message: message.into() }
    }

    /// The node was asked, and has not answered.
    pub(crate) fn timeout() -> Self {
        Self::new(NodeErrorKind::Timeout, "no answer within the shortest of nodeTimeout, a quarter of the ttl and 1 s")
    }

    /// A request to acquire was not sent, since it waited for the next connection.
    pub(crate) fn connection_ended() -> Self {
        Self::new(NodeErrorKind::Connect, "the connection was closed")
    }

    /// The node is in quarantine for this long.
    pub(crate) fn quarantined(left: Duration) -> Self {
        let seconds = left.as_nanos().div_ceil(1_000_000_000);
        // New processes would not know that they have to wait. A short wait is over before they start.
        let advice = if seconds > 3 { ". Do not restart your services" } else { "" };
        let message = format!("it may lack locks that others hold, so its vote is ignored for {seconds} s{advice}");
        Self::new(NodeErrorKind::Quarantined, message)
    }

    pub(crate) fn failing_over() -> Self {
        Self::new(
            NodeErrorKind::FailingOver,
            "Sentinel is promoting a replica, so this server is asked for no new locks",
        )
    }

    /// A later version locks on the node, and would not respect the locks of this one.
    pub fn outdated() -> Self {
        Self::new(NodeErrorKind::Outdated, "a newer version of quorlock locks here, and this one must not: update it")
    }

    /// Whether the server refuses all locks, and not only this one.
    pub(crate) fn rejects_all_writes(&self) -> bool {
        use NodeErrorKind::{CommandFailed, Loading, NoPerm, Oom, ReadOnly};

        // `Demoted` is left out because the client then reconnects, and the handshake reveals the server's new role.
        // `Protocol` is left out because it stands for a malformed reply, not for a refusal.
        matches!(self.kind, NoPerm | Oom | Loading | ReadOnly | CommandFailed)
    }

    /// Whether the next try to connect will fail too, unless the settings change, here or on the server.
    pub fn is_permanent(&self) -> bool {
        use NodeErrorKind::{Auth, KeyDenied, NoPerm, Protocol, Tls};
        matches!(self.kind.general(), Auth | KeyDenied | NoPerm | Protocol | Tls)
    }

    /// Hides a text that contains the password, since servers may quote it. Cutting out the password alone would not be
    /// enough: whoever knows the rest of the text could guess it.
    pub fn redact(self, password: Option<&str>) -> Self {
        match password {
            Some(password) if !password.is_empty() && self.message.contains(password) => {
                Self::new(self.kind.general(), "what was answered is not shown")
            }
            _ => self,
        }
    }
}
