//! How a client verifies a server.

use tokio_rustls::rustls::client::danger::{
    HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier,
};
use tokio_rustls::rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use tokio_rustls::rustls::{DigitallySignedStruct, Error, SignatureScheme};

use crate::names::verify_host;
use crate::{
    TlsPeer, TrustedAuthorities, signature_schemes, verify_tls12_signature, verify_tls13_signature,
};

/// Which servers a client accepts. Every server must prove that it has the key of its certificate.
#[derive(Debug)]
pub enum ServerVerifier {
    /// Any certificate: `insecure_skip_verify`.
    Insecure,
    /// A trusted certificate for the right name.
    Trusted {
        /// Where its chain must end.
        authorities: TrustedAuthorities,
        /// Replaces the connection's server name, which rustls limits to valid host names.
        name: Option<String>,
    },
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
        if let Self::Trusted { authorities, name } = self {
            authorities.verify(end_entity, intermediates, TlsPeer::Server, now)?;
            verify_host(end_entity, name.as_deref().unwrap_or(&server_name.to_str()))?;
        }
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls12_signature(message, certificate, signature)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls13_signature(message, certificate, signature)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        signature_schemes()
    }
}
