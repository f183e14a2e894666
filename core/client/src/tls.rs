//! `tls_config`: whom a client trusts, and the certificate that it shows.
//!
//! Both are read again when their files change, and connections from before are not used again.

mod stream;
mod verifier;

use std::sync::Arc;

use config::sections::client::{TlsConfig as Settings, TlsVersion};
use tokio_rustls::rustls::crypto::{CryptoProvider, ring};
use tokio_rustls::rustls::pki_types::pem::PemObject;
use tokio_rustls::rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use tokio_rustls::rustls::version::{TLS12, TLS13};
use tokio_rustls::rustls::{ClientConfig, SupportedProtocolVersion};

use self::stream::Encrypted;
use self::verifier::ServerVerifier;
pub(super) use self::verifier::tls_text;
use super::connect::Stream;
use super::from_files::{FromFiles, Source};

/// How connections are encrypted.
pub(super) struct Tls {
    client: FromFiles<Arc<ClientConfig>>,
    /// The name that a server's certificate must have, if not its host's.
    server_name: Option<String>,
}

/// The parts of a section that a [`ClientConfig`] is made of.
#[derive(Clone)]
struct Parts {
    authorities: Option<Source>,
    certificate: Option<Source>,
    key: Option<Source>,
    versions: Vec<&'static SupportedProtocolVersion>,
    /// `insecure_skip_verify`.
    trusts_anybody: bool,
}

impl Tls {
    pub(super) fn new(settings: Option<&Settings>) -> Result<Self, String> {
        let parts = settings.map_or_else(|| Ok(Parts::default()), Parts::new)?;
        let sources = [&parts.authorities, &parts.certificate, &parts.key].map(Clone::clone);
        let server_name = settings.and_then(|settings| settings.server_name.clone());
        Ok(Self {
            client: FromFiles::new(sources.iter().flatten(), move || parts.client()),
            server_name: server_name.filter(|name| !name.is_empty()),
        })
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
    ) -> Result<Encrypted, String> {
        let name = self.server_name.as_deref().unwrap_or(host).to_owned();
        let name = ServerName::try_from(name.clone())
            .map_err(|_| format!("tls: {name:?} is not a valid server name"))?;
        Encrypted::connect(client, name, stream, offers_http2)
            .await
            .map_err(|error| tls_text(&error))
    }
}

impl Default for Parts {
    fn default() -> Self {
        Self {
            authorities: None,
            certificate: None,
            key: None,
            versions: vec![&TLS13, &TLS12],
            trusts_anybody: false,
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
            trusts_anybody: settings.insecure_skip_verify == Some(true),
        })
    }

    #[expect(
        deprecated,
        reason = "what would also stand up to quantum computers needs CMake and minutes to build"
    )]
    fn client(&self) -> Result<Arc<ClientConfig>, String> {
        let provider = Arc::new(ring::default_provider());
        let verifier = self.verifier(&provider)?;
        let builder = ClientConfig::builder_with_provider(provider)
            .with_protocol_versions(&self.versions)
            .map_err(|error| error.to_string())?
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(verifier));
        let (Some(certificate), Some(key)) = (&self.certificate, &self.key) else {
            return Ok(Arc::new(builder.with_no_client_auth()));
        };
        let read = |what: &str, source: &Source| {
            source.read().map_err(|why| format!("unable to read specified client {what}: {why}"))
        };
        let (chain, secret) = (read("cert", certificate)?, read("key", key)?);
        let wrong = |why: &dyn std::fmt::Display| {
            let (certificate, key) = (certificate.described(), key.described());
            format!("unable to use specified client cert ({certificate}) & key ({key}): {why}")
        };
        let chain: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(chain.as_bytes()).collect();
        let chain = chain.map_err(|error| wrong(&error))?;
        let secret =
            PrivateKeyDer::from_pem_slice(secret.as_bytes()).map_err(|error| wrong(&error))?;
        let config = builder.with_client_auth_cert(chain, secret).map_err(|error| wrong(&error))?;
        Ok(Arc::new(config))
    }

    fn verifier(&self, provider: &CryptoProvider) -> Result<ServerVerifier, String> {
        if self.trusts_anybody {
            return Ok(ServerVerifier::of_anybody(provider));
        }
        let Some(source) = &self.authorities else { return ServerVerifier::of_public(provider) };
        let text = source.read().map_err(|why| format!("unable to read CA cert: {why}"))?;
        ServerVerifier::of_authorities(text.as_bytes(), source.described(), provider)
    }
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
