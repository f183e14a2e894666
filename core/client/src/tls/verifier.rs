//! Decides whether a server is who it should be.

use std::io;

use chassis::certificate::trusted::TrustedAuthorities;
use tokio_rustls::rustls::client::danger::{
    HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier,
};
use tokio_rustls::rustls::client::{verify_server_cert_signed_by_trust_anchor, verify_server_name};
use tokio_rustls::rustls::crypto::{
    CryptoProvider, WebPkiSupportedAlgorithms, verify_tls12_signature, verify_tls13_signature,
};
use tokio_rustls::rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use tokio_rustls::rustls::server::ParsedCertificate;
use tokio_rustls::rustls::{
    AlertDescription, CertificateError, DigitallySignedStruct, Error, InvalidMessage,
    RootCertStore, SignatureScheme,
};

/// Whom a client trusts.
#[derive(Debug)]
pub(super) struct ServerVerifier {
    trusted: Trusted,
    algorithms: WebPkiSupportedAlgorithms,
}

#[derive(Debug)]
enum Trusted {
    Anybody,
    /// Who the system trusts.
    Public(RootCertStore),
    /// Those of a section.
    Authorities(TrustedAuthorities),
}

impl ServerVerifier {
    pub(super) const fn of_anybody(provider: &CryptoProvider) -> Self {
        let algorithms = provider.signature_verification_algorithms;
        Self { trusted: Trusted::Anybody, algorithms }
    }

    /// Trusts whom the system trusts.
    pub(super) fn of_public(provider: &CryptoProvider) -> Result<Self, String> {
        let found = rustls_native_certs::load_native_certs();
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(found.certs);
        if roots.is_empty() {
            let why = found.errors.first().map(|error| format!(": {error}")).unwrap_or_default();
            return Err(format!(
                "tls: the system has no CA certificates; install ca-certificates or set ca_file{why}"
            ));
        }
        let algorithms = provider.signature_verification_algorithms;
        Ok(Self { trusted: Trusted::Public(roots), algorithms })
    }

    /// Trusts the certificates in `pem`.
    pub(super) fn of_authorities(
        pem: &[u8],
        source: String,
        provider: &CryptoProvider,
    ) -> Result<Self, String> {
        let unusable = format!("unable to use specified CA cert {source}");
        let authorities = TrustedAuthorities::read(pem, source).ok_or(unusable)?;
        let algorithms = provider.signature_verification_algorithms;
        Ok(Self { trusted: Trusted::Authorities(authorities), algorithms })
    }

    fn verify_chain(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<(), Error> {
        let parsed = ParsedCertificate::try_from(certificate)?;
        let is_signed_by = |store: &RootCertStore| {
            let known = self.algorithms.all;
            verify_server_cert_signed_by_trust_anchor(&parsed, store, intermediates, now, known)
        };
        match &self.trusted {
            Trusted::Anybody => Ok(()),
            Trusted::Public(store) => is_signed_by(store),
            Trusted::Authorities(authorities) => {
                authorities.check(certificate, now, |store| is_signed_by(store))
            }
        }
    }
}

impl ServerCertVerifier for ServerVerifier {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        server_name: &ServerName<'_>,
        _ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        if !matches!(self.trusted, Trusted::Anybody) {
            self.verify_chain(end_entity, intermediates, now)?;
            verify_server_name(&ParsedCertificate::try_from(end_entity)?, server_name)?;
        }
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls12_signature(message, certificate, signature, &self.algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls13_signature(message, certificate, signature, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}

/// Why there is no encrypted connection, in Go's words where it has some.
pub(crate) fn tls_text(error: &io::Error) -> String {
    let tls = error.get_ref().and_then(|inner| inner.downcast_ref::<Error>());
    match tls {
        Some(Error::InvalidCertificate(error)) => {
            format!("tls: failed to verify certificate: x509: {}", certificate_text(error))
        }
        Some(Error::General(text)) => format!("tls: failed to verify certificate: {text}"),
        Some(Error::AlertReceived(alert)) => format!("remote error: tls: {}", alert_text(*alert)),
        Some(Error::InvalidMessage(InvalidMessage::InvalidContentType)) => {
            "tls: first record does not look like a TLS handshake".to_owned()
        }
        Some(error) => format!("tls: {error}"),
        None if error.kind() == io::ErrorKind::UnexpectedEof => "EOF".to_owned(),
        None => super::super::error::system_text(error),
    }
}

fn certificate_text(error: &CertificateError) -> String {
    match error {
        CertificateError::UnknownIssuer => "certificate signed by unknown authority".to_owned(),
        CertificateError::Expired
        | CertificateError::ExpiredContext { .. }
        | CertificateError::NotValidYet
        | CertificateError::NotValidYetContext { .. } => {
            format!("certificate has expired or is not yet valid: {error}")
        }
        CertificateError::NotValidForNameContext { expected, presented } => {
            let expected = expected.to_str();
            // They come as `DnsName("a")`, `IpAddress(::1)`.
            let inner = |name: &String| {
                let name = name.split_once('(').map_or(name.as_str(), |(_, name)| name);
                name.trim_end_matches(')').trim_matches('"').to_owned()
            };
            let names: Vec<_> = presented.iter().map(inner).collect();
            match names.as_slice() {
                [] => format!(
                    "certificate is not valid for any names, but wanted to match {expected}"
                ),
                names => format!("certificate is valid for {}, not {expected}", names.join(", ")),
            }
        }
        error => error.to_string(),
    }
}

/// `BadCertificate` as `bad certificate`.
fn alert_text(alert: AlertDescription) -> String {
    if alert == AlertDescription::UnknownCA {
        return "unknown certificate authority".to_owned();
    }
    let mut text = String::new();
    for c in format!("{alert:?}").chars() {
        if c.is_ascii_uppercase() && !text.is_empty() {
            text.push(' ');
        }
        text.push(c.to_ascii_lowercase());
    }
    text
}
