//! The address of a node, and the settings of its connections.
//!
//! These types hold passwords and private keys, so they do not implement `Debug`.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

/// Everything needed to connect to a node, except for its password, which callers pass separately because it may change
/// from one connection to the next.
#[derive(Clone, PartialEq, Eq)]
pub struct Options {
    pub address: Address,
    pub family: IpFamily,
    pub username: Option<String>,
    pub db: i64,
    /// The connection's name and library name in `CLIENT LIST`, by which operators can tell which process uses it.
    pub client_name: String,
    /// Identifies this process in the values of the locks that it holds. At most 95 visible ASCII characters. It must
    /// be empty or have the form `service@host:pid`, or the process's shared locks are taken for other data.
    pub process_name: String,
    pub tls: Option<TlsOptions>,
    /// The prefix of the keys that the handshake uses. If several clients share the connection, this is the prefix of
    /// the first client.
    pub key_prefix: String,
    /// The part of the key prefix that is in braces. In a cluster, it determines which server stores the locks.
    pub hash_tag: Option<String>,
    /// Whether the hash tag is one of several that spread the locks over a cluster. The server must then be part of
    /// one.
    pub is_partition: bool,
    /// Translates addresses that Sentinels or a cluster announce, such as `10.0.0.1:6379`, to addresses that this
    /// process can reach.
    pub nat_map: BTreeMap<String, Host>,
    /// How long a cached DNS result is used without a new lookup.
    pub dns_max_age: Duration,
    /// Whether a connection with these options has succeeded before, which proves that they are right about TLS.
    pub has_connected: bool,
    /// Whether these options are for the Sentinels of a node, rather than for its servers.
    pub is_sentinel: bool,
}

impl Options {
    pub fn new(address: Address) -> Self {
        Self {
            address,
            family: IpFamily::Any,
            username: None,
            db: 0,
            client_name: String::new(),
            process_name: String::new(),
            tls: None,
            key_prefix: String::new(),
            hash_tag: None,
            is_partition: false,
            nat_map: BTreeMap::new(),
            dns_max_age: Duration::ZERO,
            has_connected: false,
            is_sentinel: false,
        }
    }

    pub fn has_sentinels(&self) -> bool {
        matches!(self.address, Address::Sentinels { .. })
    }

    /// Records that a connection has succeeded, so that later failures are not probed for a wrong configuration.
    pub fn mark_connected(&mut self) {
        self.has_connected = true;
        if let Address::Sentinels { sentinels, .. } = &mut self.address {
            sentinels.options.has_connected = true;
        }
    }

    /// Sets [`Self::dns_max_age`] for the node's servers and for its Sentinels.
    pub fn set_dns_max_age(&mut self, max_age: Duration) {
        self.dns_max_age = max_age;
        if let Address::Sentinels { sentinels, .. } = &mut self.address {
            sentinels.options.dns_max_age = max_age;
        }
    }
}

/// A host name or an IP address, and a port.
pub type Host = (String, u16);

/// Where to find a node's server.
#[derive(Clone, PartialEq, Eq)]
pub enum Address {
    /// A single server, or the seeds of a cluster, of which only one has to be reachable.
    Tcp { hosts: Vec<Host> },
    /// A Unix domain socket.
    Unix { path: PathBuf },
    /// Whichever server the Sentinels report as the primary of `group`.
    Sentinels { sentinels: Box<Sentinels>, group: String },
}

/// How to connect to the Sentinels of a node.
#[derive(Clone, PartialEq, Eq)]
pub struct Sentinels {
    /// The address is an [`Address::Tcp`] that lists all configured Sentinels.
    pub options: Options,
    pub password: Option<String>,
}

/// Restricts which of a host's IP addresses may be used.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum IpFamily {
    #[default]
    Any,
    V4,
    V6,
}

impl IpFamily {
    pub(super) fn includes(self, address: &SocketAddr) -> bool {
        match self {
            Self::Any => true,
            Self::V4 => address.is_ipv4(),
            Self::V6 => address.is_ipv6(),
        }
    }
}

/// TLS settings. Certificates and keys are in PEM format.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct TlsOptions {
    /// The trusted certificates. Required unless verification is switched off.
    pub ca: Option<String>,
    /// The client's certificate chain, for mutual TLS. Used only together with `key`.
    pub cert: Option<String>,
    pub key: Option<String>,
    /// Replaces the host name in SNI and in the check of the server's certificate.
    pub servername: Option<String>,
    /// Accepts a certificate for any host, as long as it is from a trusted authority.
    pub accept_any_name: bool,
    /// Switches verification off, like `rejectUnauthorized: false` in Node.js.
    pub danger_accept_invalid_certs: bool,
    /// Refuses a server that only has TLS 1.2.
    pub tls13_only: bool,
}
