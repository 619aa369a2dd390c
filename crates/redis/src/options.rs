//! The address of one server, and the settings of its connections.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

/// A host name or an IP address, and a port.
pub type Host = (String, u16);

#[derive(Clone, PartialEq, Eq)]
pub enum Address {
    /// One server, or several of a cluster. One of them is enough.
    Tcp {
        hosts: Vec<Host>,
    },
    Unix {
        path: PathBuf,
    },
    /// The server that is the primary of a group. Sentinels know it.
    Sentinels {
        sentinels: Box<Sentinels>,
        group: String,
    },
}

#[derive(Clone, PartialEq, Eq)]
pub struct Sentinels {
    /// How to connect to them. The address has all of them.
    pub options: Options,
    pub password: Option<String>,
}

/// Which addresses of a host name may be used.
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

/// Certificates and keys are PEM texts.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct TlsOptions {
    pub ca: Option<String>,
    pub cert: Option<String>,
    pub key: Option<String>,
    pub servername: Option<String>,
    /// The certificate must be from a trusted authority, but may be for another host.
    pub accept_any_name: bool,
    pub danger_accept_invalid_certs: bool,
}

#[derive(Clone, PartialEq, Eq)]
pub struct Options {
    pub address: Address,
    pub family: IpFamily,
    pub username: Option<String>,
    pub db: i64,
    /// Names the connections and the library in `CLIENT LIST`. It says which process uses them.
    pub client_name: String,
    /// How the values of locks name the process that holds them, in at most 95 visible ASCII characters. May be empty.
    pub process_name: String,
    pub tls: Option<TlsOptions>,
    /// The prefix of the keys that the handshake names. If several clients share the connection, it is that of the first one.
    pub key_prefix: String,
    /// The text in braces of the key prefix. In a cluster it decides which server has the locks.
    pub hash_tag: Option<String>,
    /// For addresses that Sentinels or a cluster tell, like `10.0.0.1:6379`: those that lead there from here.
    pub nat_map: BTreeMap<String, Host>,
    /// How old the answers of name servers may be.
    pub dns_max_age: Duration,
    /// A connection with these options has worked before. So they say rightly whether the server uses TLS.
    pub has_connected: bool,
    /// These are the options for the Sentinels of a node, and not for its servers.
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
            nat_map: BTreeMap::new(),
            dns_max_age: Duration::ZERO,
            has_connected: false,
            is_sentinel: false,
        }
    }

    pub fn has_sentinels(&self) -> bool {
        matches!(self.address, Address::Sentinels { .. })
    }

    /// A connection with these options has worked, so later failures need no diagnosis.
    pub fn mark_connected(&mut self) {
        self.has_connected = true;
        if let Address::Sentinels { sentinels, .. } = &mut self.address {
            sentinels.options.has_connected = true;
        }
    }

    /// Uses the answers of name servers for this long, also for the names of Sentinels.
    pub fn set_dns_max_age(&mut self, age: Duration) {
        self.dns_max_age = age;
        if let Address::Sentinels { sentinels, .. } = &mut self.address {
            sentinels.options.dns_max_age = age;
        }
    }
}
