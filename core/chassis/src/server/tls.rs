//! Encrypted connections, as `tls_server_config` asks for them.
//!
//! A connection keeps what it has begun with; the next one gets what the file and the certificates say by then.
//! A client certificate grants access only until it expires: sessions are not resumed, and its connections end then.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use config::sections::client::TlsVersion;
use config::values::is_given;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite};
use tokio::time::timeout;
use tokio_rustls::TlsAcceptor;
use tokio_rustls::rustls::crypto::CryptoProvider;
use tokio_rustls::rustls::pki_types::{CertificateDer, UnixTime};
use tokio_rustls::rustls::version::{TLS12, TLS13};
use tokio_rustls::rustls::{ServerConfig, SupportedProtocolVersion};
use tokio_rustls::server::TlsStream;
use tokio_util::either::Either;
use x509::CertificateNames;

use self::clients::ClientVerifier;
use crate::certificates::{CertificateUse, disable_resumption};
use crate::server::web_config::TlsServerConfig;

mod clients;

/// The time that a handshake may take. Until it has ended, it holds the place of a connection.
pub(super) const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);

/// The bytes before each part of an encrypted connection, by which Go tells HTTP from TLS as well.
const RECORD_HEAD_BYTES: usize = 5;

/// Bounds the timer that ends a connection with its client's certificate.
const CONNECTION_AGE_MAX: Duration = Duration::from_secs(365 * 24 * 60 * 60);

/// A connection, encrypted or not.
pub(super) type MaybeEncrypted<S> = Either<S, Box<TlsStream<S>>>;

/// What new connections are encrypted with.
#[derive(Debug)]
pub(crate) struct ServerTls {
    http1: Arc<ServerConfig>,
    http2: Arc<ServerConfig>,
    /// Whether a client's certificate says who it is.
    verifies_clients: bool,
    pub(crate) certificates: Vec<CertificateUse>,
}

/// A verified certificate whose key the client has.
#[derive(Debug, Clone)]
pub(super) struct ClientCertificate {
    pub(super) names: Arc<CertificateNames>,
    /// How long it was still valid at the handshake.
    pub(super) remaining: Duration,
}

/// What a port offers by ALPN.
#[derive(Debug, Clone, Copy)]
pub(super) enum Protocol {
    Http1,
    Http2,
}

/// What has become of a connection that should be encrypted.
pub(super) enum Greeted<S> {
    Encrypted {
        stream: Box<TlsStream<S>>,
        /// Who is at the other end, if the certificate proves it.
        certificate: Option<ClientCertificate>,
    },
    /// The client speaks plain HTTP. The first bytes have been read.
    Plain { stream: S, first: Bytes },
}

impl ServerTls {
    /// Reads the certificates and keys that the settings name.
    ///
    /// # Errors
    /// When one cannot be read, or they do not belong together.
    pub(super) fn new(settings: &TlsServerConfig) -> Result<Self, String> {
        let provider = Arc::new(provider(settings));
        let chain = read("cert_file", settings.cert_file.as_ref(), settings.cert.as_ref())?;
        let key = read("key_file", settings.key_file.as_ref(), settings.key.as_ref())?;
        let identity = x509::identity(&chain, &key, &provider)
            .map_err(|why| format!("the certificate and the key cannot be used: {why}"))?;
        let clients = ClientVerifier::new(settings)?;
        let asks_clients = clients.is_some();
        let authorities = clients.as_ref().and_then(|clients| clients.listed.clone());
        let certificates = CertificateUse::of_chain("web", &chain).into_iter().chain(authorities);
        let versions = versions(settings.min_version, settings.max_version);
        let builder = ServerConfig::builder_with_provider(provider)
            .with_protocol_versions(&versions)
            .map_err(|error| {
                format!("cipher_suites, min_version and max_version leave no usable cipher suite: {error}")
            })?;
        let builder = match clients {
            None => builder.with_no_client_auth(),
            Some(clients) => builder.with_client_cert_verifier(Arc::new(clients)),
        };
        let mut config = builder.with_cert_resolver(identity);
        config.ignore_client_order = settings.prefer_server_cipher_suites != Some(false);
        if asks_clients {
            disable_resumption(&mut config);
        }
        let [http1, http2] = ["http/1.1", "h2"].map(|name| {
            config.alpn_protocols = vec![name.into()];
            Arc::new(config.clone())
        });
        let verifies_clients = settings.client_authentication().is_verified();
        Ok(Self { http1, http2, verifies_clients, certificates: certificates.collect() })
    }

    /// Whether a client's certificate says who it is.
    pub(super) const fn verifies_clients(&self) -> bool {
        self.verifies_clients
    }

    /// Agrees with a client on how to encrypt.
    ///
    /// # Errors
    /// When they do not agree in time, or the client does not prove who it is.
    pub(super) async fn greet<S>(&self, mut stream: S, protocol: Protocol) -> io::Result<Greeted<S>>
    where
        S: AsyncRead + AsyncWrite + Unpin,
    {
        let greeted = async {
            let mut first = [0; RECORD_HEAD_BYTES];
            stream.read_exact(&mut first).await?;
            // A method begins like this, and nothing in TLS does.
            if first[0].is_ascii_uppercase() {
                return Ok(Greeted::Plain { stream, first: Bytes::copy_from_slice(&first) });
            }
            let acceptor = TlsAcceptor::from(Arc::clone(match protocol {
                Protocol::Http1 => &self.http1,
                Protocol::Http2 => &self.http2,
            }));
            let accepted = acceptor.accept_with(stream, |connection| {
                // It has room for that, and says later what is wrong with it.
                _ = connection.read_tls(&mut &first[..]);
            });
            let stream = Box::new(accepted.await?);
            let chain = stream.get_ref().1.peer_certificates().unwrap_or_default();
            let certificate = self.verifies_clients.then(|| ClientCertificate::of(chain)).flatten();
            Ok(Greeted::Encrypted { stream, certificate })
        };
        timeout(HANDSHAKE_TIMEOUT, greeted).await?
    }
}

impl ClientCertificate {
    /// `None` if the verified `chain` is empty.
    fn of(chain: &[CertificateDer<'_>]) -> Option<Self> {
        let (own, intermediates) = chain.split_first()?;
        let now_s = UnixTime::now().as_secs();
        // A certificate is valid through the second in which it expires.
        let remaining_s = |certificate: &CertificateDer<'_>| {
            let end_s = u64::try_from(*x509::validity(certificate)?.end()).ok()?;
            (end_s + 1).checked_sub(now_s).filter(|seconds| *seconds > 0)
        };
        // Verification cannot have used an intermediate that has expired.
        let own_s = remaining_s(own).unwrap_or(0);
        let seconds = intermediates.iter().filter_map(remaining_s).fold(own_s, u64::min);
        let remaining = Duration::from_secs(seconds).min(CONNECTION_AGE_MAX);
        Some(Self { names: Arc::new(CertificateNames::of(own)), remaining })
    }
}

/// The cipher suites and curves that the settings leave.
fn provider(settings: &TlsServerConfig) -> CryptoProvider {
    let mut provider = x509::provider();
    let listed = settings.cipher_suites.iter().flatten();
    let listed: Vec<_> = listed.filter_map(|suite| suite.0).collect();
    if settings.cipher_suites.as_ref().is_some_and(|suites| !suites.is_empty()) {
        provider.cipher_suites.retain(|suite| suite.tls13().is_some() || listed.contains(suite));
    }
    // As Go prefers them: the longer key costs more, and nobody breaks the shorter one.
    let is_short = |name: &str| name.contains("AES_128");
    provider.cipher_suites.sort_by_key(|suite| !suite.suite().as_str().is_some_and(is_short));
    let curves: Vec<_> = settings.curve_preferences.iter().flatten().map(|curve| curve.0).collect();
    if !curves.is_empty() {
        provider.kx_groups = curves;
    }
    provider
}

/// What the library has is enough for each minimum; a maximum that is too old has been refused.
fn versions(
    min: Option<TlsVersion>,
    max: Option<TlsVersion>,
) -> Vec<&'static SupportedProtocolVersion> {
    match (min, max) {
        (Some(TlsVersion::Tls13), _) => vec![&TLS13],
        (_, Some(TlsVersion::Tls12)) => vec![&TLS12],
        _ => vec![&TLS13, &TLS12],
    }
}

/// What a file has, or else the setting beside it.
fn read(
    name: &str,
    file: Option<&String>,
    inline: Option<&impl AsRef<str>>,
) -> Result<Vec<u8>, String> {
    match file.filter(|_| is_given(file)) {
        Some(path) => config::read_file(path.as_ref())
            .map_err(|error| format!("failed to read {name} ({path}): {error}")),
        None => Ok(inline.map(|text| text.as_ref().as_bytes().to_vec()).unwrap_or_default()),
    }
}
