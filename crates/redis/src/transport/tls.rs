//! TLS with rustls: trusted authorities, client certificates, and the name that the server must prove.
//!
//! Faults never have the text of a parser's error about the settings: it can contain the whole private key.

use std::io;
use std::net::Ipv4Addr;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use quorlock_core::{NodeError, NodeErrorKind};
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{WebPkiServerVerifier, verify_server_name};
use rustls::crypto::{CryptoProvider, ring};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::{CertificateError, ClientConfig, DigitallySignedStruct, InconsistentKeys, RootCertStore, SignatureScheme};
use tokio::net::TcpStream;
use tokio::time::Instant;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

use crate::options::TlsOptions;

fn fault(text: impl Into<String>) -> NodeError {
    NodeError::new(NodeErrorKind::Tls, text.into())
}

/// Makes a TLS connection over this stream. The certificate must be for `host` or one of `other_names`, unless the options have a
/// `servername`. If the settings cannot be used, the node has a fault like any other.
pub(crate) async fn wrap(
    options: &TlsOptions,
    host: &str,
    other_names: &[&str],
    stream: TcpStream,
) -> Result<TlsStream<TcpStream>, NodeError> {
    let other_names = if options.servername.is_none() { other_names } else { &[] };
    let other_names = other_names.iter().filter_map(|name| ServerName::try_from((*name).to_owned()).ok());
    let config = config(options, other_names.collect())?;

    let name = options.servername.as_deref().unwrap_or(host);
    let name = name.trim_start_matches('[').trim_end_matches(']');
    let server = ServerName::try_from(name.to_owned());
    let server =
        server.map_err(|_| fault("tls.servername, or else the host, is neither a host name nor an address"))?;
    let stream = TlsConnector::from(Arc::new(config)).connect(server, stream).await;
    stream.map_err(|error| handshake_error(&error))
}

pub(crate) const NO_TLS_MESSAGE: &str = "the server does not use TLS";

/// What to say instead of the errors of rustls that contain these words.
const ERROR_HINTS: [(&str, &str); 10] = [
    // `openssl x509 -req` makes certificates of version 1 unless it gets extensions. rustls does not read them.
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
        "the certificate is for another name: give tls.servername a name that is in the certificate of each server that may \
         answer here, even after a failover (in a URL: ?ssl_servername=NAME)",
    ),
    (
        "UnsupportedSignatureAlgorithm",
        "the certificate's signature cannot be checked: have it signed with RSA, Ed25519, or ECDSA with P-256 or P-384 \
         and SHA-256 or SHA-384, or add the certificate itself to tls.ca until it is renewed",
    ),
    (
        "HandshakeFailure",
        "the server accepts no cipher, curve or type of key that the client has, or wants a client certificate: see TLS in \
         docs/errors.md",
    ),
    ("CaUsedAsEndEntity", "the certificate has CA:TRUE, as only authorities should: add it to tls.ca, or replace it"),
    (
        "CertificateRequired",
        "the server wants a client certificate: give tls.cert and tls.key (in a URL: ?ssl_certfile=FILE&ssl_keyfile=FILE)",
    ),
    ("alert: UnknownCA", "the server does not trust the authority that has signed the client certificate"),
    ("InvalidContentType", NO_TLS_MESSAGE),
];

/// The fault of a server that refuses TLS, or that the client refuses.
pub(crate) fn handshake_error(error: &io::Error) -> NodeError {
    if error.kind() != io::ErrorKind::InvalidData {
        // A proxy does this while its server restarts.
        return NodeError::new(NodeErrorKind::Connect, "the connection was closed in the TLS handshake");
    }
    let text = error.to_string();
    let reason = ERROR_HINTS.iter().find(|(words, _)| text.contains(words)).map(|(_, reason)| *reason);
    if reason == Some(NO_TLS_MESSAGE) {
        return NodeError::new(NodeErrorKind::ServerWithoutTls, format!("handshake: {NO_TLS_MESSAGE}"));
    }
    // After a brace come bytes of the certificate, as numbers.
    fault(format!("handshake: {}", reason.unwrap_or_else(|| text.split(" { ").next().unwrap_or_default())))
}

fn config(options: &TlsOptions, other_names: Vec<ServerName<'static>>) -> Result<ClientConfig, NodeError> {
    #[expect(deprecated, reason = "no post-quantum algorithms; the provider that has them is banned in deny.toml")]
    let provider = Arc::new(ring::default_provider());
    let builder = ClientConfig::builder_with_provider(provider.clone()).with_safe_default_protocol_versions();
    let builder = builder.map_err(|error| fault(format!("protocol versions: {error}")))?;
    let trusted = match (&options.ca, options.danger_accept_invalid_certs) {
        (Some(ca), false) => Some(trusted(ca, &provider)?),
        (None, false) => return Err(fault("tls.ca is missing")),
        (_, true) => None,
    };
    let builder = builder.dangerous().with_custom_certificate_verifier(Arc::new(Verifier {
        trusted,
        other_names,
        accept_any_name: options.accept_any_name,
        provider: provider.clone(),
    }));
    let (Some(cert), Some(key)) = (&options.cert, &options.key) else {
        return Ok(builder.with_no_client_auth());
    };
    let chain = certificates(cert, "tls.cert")?;
    let key =
        PrivateKeyDer::from_pem_slice(key.as_bytes()).map_err(|_| fault("tls.key is not a private key in PEM"))?;
    let key = provider.key_provider.load_private_key(key);
    let key = key.map_err(|_| fault("tls.key has no private key that can be used: RSA, ECDSA or Ed25519"))?;
    let own = CertifiedKey::new(chain, key);
    match own.keys_match() {
        Err(rustls::Error::InconsistentKeys(InconsistentKeys::KeyMismatch)) => {
            Err(fault("tls.key does not belong to tls.cert"))
        }
        // rustls reads no certificates of version 1, but servers do.
        Err(rustls::Error::InvalidCertificate(error)) if !matches!(error, CertificateError::Other(_)) => {
            Err(fault("tls.cert has no certificate that can be used"))
        }
        _ => Ok(builder.with_client_cert_resolver(Arc::new(SingleCertAndKey::from(own)))),
    }
}

fn certificates(pem: &str, option: &str) -> Result<Vec<CertificateDer<'static>>, NodeError> {
    let parsed: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(pem.as_bytes()).collect();
    match parsed {
        Ok(list) if !list.is_empty() => Ok(list),
        Ok(_) => Err(fault(format!("{option} holds no certificate in PEM"))),
        Err(_) => Err(fault(format!("{option} is not PEM"))),
    }
}

/// The last PEM texts that were read, when, and their certificates. Reading those of Node.js takes a tenth of a second, which each try to
/// connect would cost all nodes.
static CA_CACHE: Mutex<Vec<(String, Instant, Arc<TrustStore>)>> = Mutex::new(Vec::new());
const CA_CACHE_LEN: usize = 8;
/// After this time, the client reads them again, since some may have expired.
const CA_CACHE_TTL: Duration = Duration::from_secs(3600);

fn trusted(ca: &str, provider: &Arc<CryptoProvider>) -> Result<Arc<TrustStore>, NodeError> {
    let mut known = CA_CACHE.lock().unwrap_or_else(PoisonError::into_inner);
    known.retain(|(_, at, _)| at.elapsed() < CA_CACHE_TTL);
    if let Some((_, _, trusted)) = known.iter().find(|(text, ..)| text == ca) {
        return Ok(trusted.clone());
    }
    let trusted = Arc::new(TrustStore::new(certificates(ca, "tls.ca")?, provider.clone())?);
    known.truncate(CA_CACHE_LEN - 1);
    known.insert(0, (ca.to_owned(), Instant::now(), trusted.clone()));
    Ok(trusted)
}

/// The certificates that the user trusts.
#[derive(Debug)]
struct TrustStore {
    certificates: Vec<CertificateDer<'static>>,
    authorities: Arc<WebPkiServerVerifier>,
}

impl TrustStore {
    fn new(certificates: Vec<CertificateDer<'static>>, provider: Arc<CryptoProvider>) -> Result<Self, NodeError> {
        let trust = |certificates: Vec<CertificateDer<'static>>| {
            let mut roots = RootCertStore::empty();
            // The system's own list may have some that rustls cannot read.
            roots.add_parsable_certificates(certificates);
            // It fails if there is none.
            let verifier = WebPkiServerVerifier::builder_with_provider(Arc::new(roots), provider.clone()).build();
            verifier.map_err(|_| fault("tls.ca has no certificate that can be used, or they have expired"))
        };
        // rustls does not check whether an authority has expired, but a server. So each is checked as if it were one.
        let (all, name, now) = (trust(certificates.clone())?, ServerName::from(Ipv4Addr::LOCALHOST), UnixTime::now());
        let is_valid = |one: &&CertificateDer<'_>| !is_out_of_date(&all.verify_server_cert(one, &[], &name, &[], now));
        let authorities = trust(certificates.iter().filter(is_valid).cloned().collect())?;
        Ok(Self { certificates, authorities })
    }
}

fn is_out_of_date(verdict: &Result<ServerCertVerified, rustls::Error>) -> bool {
    use CertificateError::{Expired, ExpiredContext, NotValidYet, NotValidYetContext};
    let Err(rustls::Error::InvalidCertificate(error)) = verdict else { return false };
    matches!(error, Expired | ExpiredContext { .. } | NotValidYet | NotValidYetContext { .. })
}

fn is_for_another_name(verdict: &Result<ServerCertVerified, rustls::Error>) -> bool {
    use CertificateError::{NotValidForName, NotValidForNameContext};
    matches!(verdict, Err(rustls::Error::InvalidCertificate(NotValidForName | NotValidForNameContext { .. })))
}

/// Accepts the certificates that Node.js accepts with the same options.
#[derive(Debug)]
struct Verifier {
    /// `None` with `rejectUnauthorized: false`: the connection is encrypted, but any server is accepted.
    trusted: Option<Arc<TrustStore>>,
    /// The certificate may be for one of these instead of the server's own name.
    other_names: Vec<ServerName<'static>>,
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
        let Some(TrustStore { certificates, authorities }) = self.trusted.as_deref() else {
            return Ok(ServerCertVerified::assertion());
        };
        let mut verdict = authorities.verify_server_cert(end_entity, intermediates, server_name, ocsp_response, now);
        if certificates.contains(end_entity) && !is_out_of_date(&verdict) {
            // The user trusts this very certificate, as with a self-signed one.
            let named = verify_server_name(&ParsedCertificate::try_from(end_entity)?, server_name);
            verdict = named.map(|()| ServerCertVerified::assertion());
        }
        // The name is checked last, so a certificate that fails only there has a valid chain.
        if !is_for_another_name(&verdict) {
            return verdict;
        }

        let certificate = ParsedCertificate::try_from(end_entity)?;
        let has_other_name = self.other_names.iter().any(|name| verify_server_name(&certificate, name).is_ok());
        if self.accept_any_name || has_other_name { Ok(ServerCertVerified::assertion()) } else { verdict }
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        if self.trusted.is_none() {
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
        if self.trusted.is_none() {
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
