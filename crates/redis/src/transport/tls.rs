//! TLS with rustls: trusted authorities, client certificates, and verification of the server's name.
//!
//! Users bring the TLS settings that work for their other Node.js clients, so [`Verifier`] aims to accept the same
//! certificates as Node.js. Errors about the settings never include the parser's message, because that can contain the
//! whole private key.

use std::io;
use std::net::Ipv4Addr;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use quorlock_core::{NodeError, NodeErrorKind, Symptom};
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{WebPkiServerVerifier, verify_server_name};
use rustls::crypto::{CryptoProvider, ring};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::version::TLS13;
use rustls::{
    CertificateError, ClientConfig, DEFAULT_VERSIONS, DigitallySignedStruct, InconsistentKeys, RootCertStore,
    SignatureScheme,
};
use tokio::net::TcpStream;
use tokio::time::Instant;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

use crate::options::TlsOptions;
use crate::poison::IgnorePoison;

pub(crate) const NO_TLS_MESSAGE: &str = "the server does not use TLS";

const OLD_VERSION_MESSAGE: &str = "the server's version of TLS is too old: it needs 1.2, or 1.3 if tls.minVersion or \
                                   --tls-min-v1.3 says so";

/// Pairs of a phrase in an error of rustls, and the explanation that users get instead. The first match wins.
const ERROR_HINTS: [(&str, &str); 12] = [
    // Without extensions, `openssl x509 -req` issues X.509 version 1 certificates, which rustls cannot parse.
    ("UnsupportedCertVersion", "the certificate has version 1: give it a subjectAltName, which makes it version 3"),
    (
        "UnknownIssuer",
        "the certificate is not trusted: give tls.ca the certificate of its authority, which must not have expired \
         (in a URL: ?ssl_ca_certs=FILE)",
    ),
    (
        "not valid for any names",
        "the certificate has no subjectAltName for a host: give it one, since its common name does not count",
    ),
    (
        "not valid for name",
        "the certificate is for another name: give tls.servername a name that is in the certificate of each server \
         that may answer here, even after a failover (in a URL: ?ssl_servername=NAME)",
    ),
    (
        "UnsupportedSignatureAlgorithm",
        "the certificate's signature cannot be checked: have it signed with RSA, Ed25519, or ECDSA with P-256 or P-384 \
         and SHA-256 or SHA-384, or add the certificate itself to tls.ca until it is renewed",
    ),
    (
        "HandshakeFailure",
        "the server accepts no cipher, curve or type of key that the client has, or wants a client certificate: see \
         TLS in docs/reference/errors.md",
    ),
    ("ProtocolVersion", OLD_VERSION_MESSAGE),
    ("ServerTlsVersionIsDisabled", OLD_VERSION_MESSAGE),
    ("CaUsedAsEndEntity", "the certificate has CA:TRUE, as only authorities should: add it to tls.ca, or replace it"),
    (
        "CertificateRequired",
        "the server wants a client certificate: give tls.cert and tls.key \
         (in a URL: ?ssl_certfile=FILE&ssl_keyfile=FILE)",
    ),
    ("alert: UnknownCA", "the server does not trust the authority that has signed the client certificate"),
    ("InvalidContentType", NO_TLS_MESSAGE),
];

/// Performs the TLS handshake. The certificate must be valid for the options' `servername` if there is one, and
/// otherwise for `host` or one of `fallback_names`. Unusable settings are reported like any other error of the node.
pub(crate) async fn wrap(
    options: &TlsOptions,
    host: &str,
    fallback_names: &[&str],
    stream: TcpStream,
) -> Result<TlsStream<TcpStream>, NodeError> {
    let fallback_names = if options.servername.is_none() { fallback_names } else { &[] };
    let fallback_names = fallback_names.iter().filter_map(|name| ServerName::try_from((*name).to_owned()).ok());
    let config = build_config(options, fallback_names.collect())?;

    let name = options.servername.as_deref().unwrap_or(host);
    let name = name.trim_start_matches('[').trim_end_matches(']');
    let server_name = ServerName::try_from(name.to_owned())
        .map_err(|_| tls_error("tls.servername, or else the host, is neither a host name nor an address"))?;

    let stream = TlsConnector::from(Arc::new(config)).connect(server_name, stream).await;
    stream.map_err(|error| handshake_error(&error))
}

/// Converts the error of a failed TLS handshake, whichever side has aborted it.
pub(crate) fn handshake_error(error: &io::Error) -> NodeError {
    if error.kind() != io::ErrorKind::InvalidData {
        // This may be transient: a proxy closes connections while the server behind it restarts.
        return NodeError::new(NodeErrorKind::Connect, "the connection was closed in the TLS handshake")
            .with_symptom(Symptom::Closed);
    }

    let text = error.to_string();
    let reason = match ERROR_HINTS.iter().find(|(phrase, _)| text.contains(phrase)) {
        Some((_, hint)) => hint,
        // What follows a brace is a dump of the certificate's bytes.
        None => text.split(" { ").next().unwrap_or_default(),
    };
    let kind = if reason == NO_TLS_MESSAGE { NodeErrorKind::ServerWithoutTls } else { NodeErrorKind::Tls };
    NodeError::new(kind, format!("handshake: {reason}"))
}

fn tls_error(message: impl Into<Arc<str>>) -> NodeError {
    NodeError::new(NodeErrorKind::Tls, message)
}

fn build_config(options: &TlsOptions, fallback_names: Vec<ServerName<'static>>) -> Result<ClientConfig, NodeError> {
    #[expect(deprecated, reason = "no post-quantum algorithms; the provider that has them is banned in deny.toml")]
    let provider = Arc::new(ring::default_provider());
    let versions = if options.tls13_only { &[&TLS13] } else { DEFAULT_VERSIONS };
    let builder = ClientConfig::builder_with_provider(provider.clone()).with_protocol_versions(versions);
    let builder = builder.map_err(|error| tls_error(format!("protocol versions: {error}")))?;

    let trust_store = match (&options.ca, options.danger_accept_invalid_certs) {
        (Some(ca), false) => Some(TrustStore::load_cached(ca, &provider)?),
        (None, false) => return Err(tls_error("tls.ca is missing")),
        (_, true) => None,
    };
    let builder = builder.dangerous().with_custom_certificate_verifier(Arc::new(Verifier {
        trust_store,
        fallback_names,
        accept_any_name: options.accept_any_name,
        provider: provider.clone(),
    }));

    let (Some(cert), Some(key)) = (&options.cert, &options.key) else {
        return Ok(builder.with_no_client_auth());
    };
    let identity = load_client_identity(cert, key, &provider)?;
    Ok(builder.with_client_cert_resolver(Arc::new(SingleCertAndKey::from(identity))))
}

/// Parses the client's certificate chain and private key, and checks that they belong together.
fn load_client_identity(cert: &str, key: &str, provider: &CryptoProvider) -> Result<CertifiedKey, NodeError> {
    let chain = parse_certificates(cert, "tls.cert")?;
    let key =
        PrivateKeyDer::from_pem_slice(key.as_bytes()).map_err(|_| tls_error("tls.key is not a private key in PEM"))?;
    let key = provider.key_provider.load_private_key(key);
    let key = key.map_err(|_| tls_error("tls.key has no private key that can be used: RSA, ECDSA or Ed25519"))?;

    let identity = CertifiedKey::new(chain, key);
    match identity.keys_match() {
        Err(rustls::Error::InconsistentKeys(InconsistentKeys::KeyMismatch)) => {
            Err(tls_error("tls.key does not belong to tls.cert"))
        }
        // `Other` is tolerated because it covers version 1 certificates, which rustls cannot parse but servers accept.
        Err(rustls::Error::InvalidCertificate(error)) if !matches!(error, CertificateError::Other(_)) => {
            Err(tls_error("tls.cert has no certificate that can be used"))
        }
        _ => Ok(identity),
    }
}

fn parse_certificates(pem: &str, option_name: &str) -> Result<Vec<CertificateDer<'static>>, NodeError> {
    let parsed: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(pem.as_bytes()).collect();
    match parsed {
        Ok(certificates) if !certificates.is_empty() => Ok(certificates),
        Ok(_) => Err(tls_error(format!("{option_name} holds no certificate in PEM"))),
        Err(_) => Err(tls_error(format!("{option_name} is not PEM"))),
    }
}

/// The most recently parsed values of `tls.ca`, newest first. Parsing the root certificates of Node.js takes a tenth of
/// a second, by which every attempt to connect would otherwise delay all nodes.
static CA_CACHE: Mutex<Vec<CachedTrustStore>> = Mutex::new(Vec::new());
const CA_CACHE_LEN: usize = 8;
/// After this time a trust store is rebuilt, since some of its authorities may have expired.
const CA_CACHE_TTL: Duration = Duration::from_secs(3600);

struct CachedTrustStore {
    pem: String,
    parsed_at: Instant,
    store: Arc<TrustStore>,
}

/// The certificates in `tls.ca`.
#[derive(Debug)]
struct TrustStore {
    /// All of the certificates. A server may present one of them as its own.
    certificates: Vec<CertificateDer<'static>>,
    /// Verifies chains against those of the certificates that are within their validity period.
    authorities: Arc<WebPkiServerVerifier>,
}

impl TrustStore {
    fn load_cached(pem: &str, provider: &Arc<CryptoProvider>) -> Result<Arc<Self>, NodeError> {
        let mut cache = CA_CACHE.lock().ignore_poison();
        cache.retain(|entry| entry.parsed_at.elapsed() < CA_CACHE_TTL);
        if let Some(entry) = cache.iter().find(|entry| entry.pem == pem) {
            return Ok(entry.store.clone());
        }

        let store = Arc::new(Self::new(parse_certificates(pem, "tls.ca")?, provider.clone())?);
        cache.truncate(CA_CACHE_LEN - 1);
        cache.insert(0, CachedTrustStore { pem: pem.to_owned(), parsed_at: Instant::now(), store: store.clone() });
        Ok(store)
    }

    fn new(certificates: Vec<CertificateDer<'static>>, provider: Arc<CryptoProvider>) -> Result<Self, NodeError> {
        let build_verifier = |certificates: Vec<CertificateDer<'static>>| {
            // The system's list may include certificates that rustls cannot parse. Building fails only if none is left.
            let mut roots = RootCertStore::empty();
            roots.add_parsable_certificates(certificates);
            let verifier = WebPkiServerVerifier::builder_with_provider(Arc::new(roots), provider.clone()).build();
            verifier.map_err(|_| tls_error("tls.ca has no certificate that can be used, or they have expired"))
        };

        // rustls checks the validity period of a server's certificate, but not that of a trust anchor. So each
        // authority is verified as if it were a server, and only errors about its dates are considered.
        let unfiltered = build_verifier(certificates.clone())?;
        let any_name = ServerName::from(Ipv4Addr::LOCALHOST);
        let now = UnixTime::now();
        let is_current = |certificate: &&CertificateDer<'_>| {
            !is_out_of_date(&unfiltered.verify_server_cert(certificate, &[], &any_name, &[], now))
        };

        let authorities = build_verifier(certificates.iter().filter(is_current).cloned().collect())?;
        Ok(Self { certificates, authorities })
    }
}

fn is_out_of_date(verdict: &Result<ServerCertVerified, rustls::Error>) -> bool {
    use CertificateError::{Expired, ExpiredContext, NotValidYet, NotValidYetContext};
    let Err(rustls::Error::InvalidCertificate(error)) = verdict else { return false };
    matches!(error, Expired | ExpiredContext { .. } | NotValidYet | NotValidYetContext { .. })
}

fn is_name_mismatch(verdict: &Result<ServerCertVerified, rustls::Error>) -> bool {
    use CertificateError::{NotValidForName, NotValidForNameContext};
    matches!(verdict, Err(rustls::Error::InvalidCertificate(NotValidForName | NotValidForNameContext { .. })))
}

/// Accepts the certificates that Node.js accepts with the same options.
#[derive(Debug)]
struct Verifier {
    /// `None` with `rejectUnauthorized: false`, where the connection is encrypted, but any server is accepted.
    trust_store: Option<Arc<TrustStore>>,
    /// Names that the certificate may have instead of the server's own name.
    fallback_names: Vec<ServerName<'static>>,
    accept_any_name: bool,
    provider: Arc<CryptoProvider>,
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        server_name: &ServerName<'_>,
        ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        let Some(TrustStore { certificates, authorities }) = self.trust_store.as_deref() else {
            return Ok(ServerCertVerified::assertion());
        };

        let mut verdict = authorities.verify_server_cert(end_entity, intermediates, server_name, ocsp_response, now);
        if certificates.contains(end_entity) && !is_out_of_date(&verdict) {
            // The user trusts this very certificate, which may be self-signed, so only the name is left to check.
            let name_check = verify_server_name(&ParsedCertificate::try_from(end_entity)?, server_name);
            verdict = name_check.map(|()| ServerCertVerified::assertion());
        }
        if !is_name_mismatch(&verdict) {
            return verdict;
        }

        // rustls checks the name last, so a certificate that fails only on its name has a valid chain.
        let certificate = ParsedCertificate::try_from(end_entity)?;
        let has_fallback_name = self.fallback_names.iter().any(|name| verify_server_name(&certificate, name).is_ok());
        if self.accept_any_name || has_fallback_name { Ok(ServerCertVerified::assertion()) } else { verdict }
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        if self.trust_store.is_none() {
            return Ok(HandshakeSignatureValid::assertion());
        }

        rustls::crypto::verify_tls12_signature(
            message,
            cert,
            signature,
            &self.provider.signature_verification_algorithms,
        )
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        if self.trust_store.is_none() {
            return Ok(HandshakeSignatureValid::assertion());
        }

        rustls::crypto::verify_tls13_signature(
            message,
            cert,
            signature,
            &self.provider.signature_verification_algorithms,
        )
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.provider.signature_verification_algorithms.supported_schemes()
    }
}
