//! `tls_config`: whom a client trusts, and the certificate that it shows.
//!
//! Both are read again when their files change, and connections from before are not used again.

mod stream;

use std::io;
use std::net::Ipv4Addr;
use std::path::Path;
use std::sync::Arc;

use config::sections::client::{TlsConfig as Settings, TlsVersion};
use tokio_rustls::rustls::client::Resumption;
use tokio_rustls::rustls::pki_types::ServerName;
use tokio_rustls::rustls::version::{TLS12, TLS13};
use tokio_rustls::rustls::{ClientConfig, SupportedProtocolVersion};
use x509::{ServerVerifier, TlsPeer, TrustedAuthorities};

use self::stream::Encrypted;
use super::connect::Stream;
use super::error::{SendFailure, system_text};
use super::from_files::{FromFiles, Source};

const CA_SETTING: &str = "ca_file";

/// How connections are encrypted.
pub(super) struct Tls {
    client: FromFiles<Arc<ClientConfig>>,
    /// The name that a server's certificate must have, if not its host's.
    server_name: Option<String>,
    /// Whether the certificate is checked against the host.
    verifies_host: bool,
    ca_setting: &'static str,
}

/// The parts of a section that a [`ClientConfig`] is made of.
#[derive(Clone)]
struct Parts {
    authorities: Option<Source>,
    certificate: Option<Source>,
    key: Option<Source>,
    versions: Vec<&'static SupportedProtocolVersion>,
    server_name: Option<String>,
    /// `insecure_skip_verify`.
    trusts_anybody: bool,
    /// The setting that error messages name for the CA certificates.
    ca_setting: &'static str,
}

impl Tls {
    pub(super) fn new(settings: Option<&Settings>) -> Result<Self, String> {
        let parts = settings.map_or_else(|| Ok(Parts::default()), Parts::new)?;
        let reloaded = [&parts.authorities, &parts.certificate, &parts.key].map(Clone::clone);
        Ok(Self::from_parts(parts, &reloaded))
    }

    /// Trusts the CAs in `ca_file`, or else the system's. They are read once, so a later fault in the file has no effect.
    pub(super) fn trusting(ca_file: Option<&Path>, ca_setting: &'static str) -> Self {
        let authorities = ca_file.map(|path| Source::File(path.to_owned()));
        Self::from_parts(Parts { authorities, ca_setting, ..Parts::default() }, &[])
    }

    fn from_parts(parts: Parts, reloaded: &[Option<Source>]) -> Self {
        Self {
            ca_setting: parts.ca_setting,
            server_name: parts.server_name.clone(),
            verifies_host: parts.server_name.is_none() && !parts.trusts_anybody,
            client: FromFiles::new(reloaded.iter().flatten(), move || parts.client()),
        }
    }

    /// What new connections are made with. Another one than before means that a file has changed.
    pub(super) fn client(&self) -> Result<Arc<ClientConfig>, String> {
        self.client.get()
    }

    /// Encrypts a connection to `host`.
    pub(super) async fn encrypt(
        &self,
        client: Arc<ClientConfig>,
        stream: Stream,
        host: &str,
        offers_http2: bool,
    ) -> Result<Encrypted, SendFailure> {
        let without_zone = host.split_once('%').map_or(host, |(address, _)| address);
        let name = match ServerName::try_from(self.server_name.as_deref().unwrap_or(without_zone)) {
            Ok(name) => name.to_owned(),
            Err(_) if self.verifies_host => {
                let why = format!("tls: {host:?} is not a valid server name; set server_name");
                return Err(SendFailure::Invalid(why));
            }
            // For an address, rustls sends no name. The verifier does not use it.
            Err(_) => Ipv4Addr::UNSPECIFIED.into(),
        };
        Encrypted::connect(client, name, stream, offers_http2).await.map_err(|error| {
            let why = tls_text(&error, self.ca_setting);
            match error.kind() {
                io::ErrorKind::InvalidData => SendFailure::Invalid(why),
                _ => SendFailure::Unprocessed(why),
            }
        })
    }
}

impl Default for Parts {
    fn default() -> Self {
        Self {
            authorities: None,
            certificate: None,
            key: None,
            versions: vec![&TLS13, &TLS12],
            server_name: None,
            trusts_anybody: false,
            ca_setting: CA_SETTING,
        }
    }
}

impl Parts {
    fn new(settings: &Settings) -> Result<Self, String> {
        let Settings { ca, ca_file, ca_ref, cert, cert_file, cert_ref, .. } = settings;
        let Settings { key, key_file, key_ref, .. } = settings;
        Ok(Self {
            authorities: Source::choose("ca", ca.as_ref(), ca_file.as_ref(), ca_ref.as_ref())?,
            certificate: Source::choose(
                "cert",
                cert.as_ref(),
                cert_file.as_ref(),
                cert_ref.as_ref(),
            )?,
            key: Source::choose("key", key.as_ref(), key_file.as_ref(), key_ref.as_ref())?,
            versions: versions(settings.min_version, settings.max_version)?,
            server_name: settings.server_name.clone().filter(|name| !name.is_empty()),
            trusts_anybody: settings.insecure_skip_verify == Some(true),
            ca_setting: CA_SETTING,
        })
    }

    fn client(&self) -> Result<Arc<ClientConfig>, String> {
        let provider = Arc::new(x509::provider());
        let verifier = self.verifier()?;
        let builder = ClientConfig::builder_with_provider(Arc::clone(&provider))
            .with_protocol_versions(&self.versions)
            .map_err(|error| error.to_string())?
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(verifier));
        let read = |what: &str, source: &Source| {
            source.read().map_err(|why| format!("unable to read specified client {what}: {why}"))
        };
        let mut config = if let (Some(certificate), Some(key)) = (&self.certificate, &self.key) {
            let (chain, secret) = (read("cert", certificate)?, read("key", key)?);
            let identity = x509::identity(chain.as_bytes(), secret.as_bytes(), &provider);
            builder.with_client_cert_resolver(identity.map_err(|why| {
                let (certificate, key) = (certificate.described(), key.described());
                format!("unable to use specified client cert ({certificate}) & key ({key}): {why}")
            })?)
        } else {
            builder.with_no_client_auth()
        };
        // As in Prometheus. A resumed session would skip verification, and some servers fail when one is offered.
        config.resumption = Resumption::disabled();
        Ok(Arc::new(config))
    }

    fn verifier(&self) -> Result<ServerVerifier, String> {
        if self.trusts_anybody {
            return Ok(ServerVerifier::Insecure);
        }
        let authorities = self
            .authorities
            .as_ref()
            .map_or_else(|| system_authorities(self.ca_setting), authorities)?;
        Ok(ServerVerifier::Trusted { authorities, name: self.server_name.clone() })
    }
}

fn authorities(source: &Source) -> Result<TrustedAuthorities, String> {
    let text = source.read().map_err(|why| format!("unable to read CA cert: {why}"))?;
    TrustedAuthorities::read(text.as_bytes(), source.described()).ok_or_else(|| {
        format!(
            "unable to use specified CA cert {}: it must contain a certificate in PEM format",
            source.described()
        )
    })
}

fn system_authorities(ca_setting: &str) -> Result<TrustedAuthorities, String> {
    let found = rustls_native_certs::load_native_certs();
    if found.certs.is_empty() {
        let why = found.errors.first().map(|error| format!(": {error}")).unwrap_or_default();
        return Err(format!(
            "tls: the system has no CA certificates; install ca-certificates or set {ca_setting}{why}"
        ));
    }
    Ok(TrustedAuthorities::of_system(found.certs))
}

/// Why a handshake or an encrypted connection failed.
fn tls_text(error: &io::Error, ca_setting: &str) -> String {
    // Some servers reject a handshake without an alert.
    const CLOSED: &str = "the server closed the connection during the TLS handshake; \
        check that it supports TLS 1.3, or TLS 1.2 with ECDHE and AES-GCM or ChaCha20";
    x509::error_text(error, TlsPeer::Server, ca_setting).unwrap_or_else(|| match error.kind() {
        io::ErrorKind::UnexpectedEof => format!("EOF: {CLOSED}"),
        io::ErrorKind::ConnectionReset => format!("{}: {CLOSED}", system_text(error)),
        _ => system_text(error),
    })
}

/// The versions that rustls has are enough for each minimum, and for a maximum from 1.2 on.
fn versions(
    min: Option<TlsVersion>,
    max: Option<TlsVersion>,
) -> Result<Vec<&'static SupportedProtocolVersion>, String> {
    match (min, max) {
        (_, Some(max @ (TlsVersion::Tls10 | TlsVersion::Tls11))) => {
            let max = if max == TlsVersion::Tls10 { "TLS10" } else { "TLS11" };
            Err(format!(
                "tls_config.max_version {max} is too old: Varve supports TLS 1.2 and 1.3; use TLS12 or omit it"
            ))
        }
        (Some(TlsVersion::Tls13), _) => Ok(vec![&TLS13]),
        (_, Some(TlsVersion::Tls12)) => Ok(vec![&TLS12]),
        _ => Ok(vec![&TLS13, &TLS12]),
    }
}
