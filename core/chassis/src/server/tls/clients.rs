//! Whose certificates are taken: the five policies of `client_auth_type`, as Go means them.

use std::sync::Arc;

use config::values::is_given;
use tokio_rustls::rustls::client::danger::HandshakeSignatureValid;
use tokio_rustls::rustls::crypto::{
    CryptoProvider, verify_tls12_signature, verify_tls13_signature,
};
use tokio_rustls::rustls::pki_types::{CertificateDer, UnixTime};
use tokio_rustls::rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use tokio_rustls::rustls::server::{ParsedCertificate, WebPkiClientVerifier};
use tokio_rustls::rustls::{
    CertificateError, DigitallySignedStruct, DistinguishedName, Error, RootCertStore,
    SignatureScheme,
};

use super::read;
use crate::certificate::CertificateNames;
use crate::certificate::trusted::TrustedAuthorities;
use crate::server::web_config::{ClientAuthentication, TlsServerConfig};

/// Looks at the certificates of clients. Each of them has to prove that the certificate is its own.
#[derive(Debug)]
pub(super) struct ClientVerifier {
    policy: ClientAuthentication,
    authorities: Authorities,
    /// What clients with several certificates choose by.
    subjects: Vec<DistinguishedName>,
    allowed_names: Option<Vec<String>>,
    provider: Arc<CryptoProvider>,
}

/// Who has to have signed a certificate.
#[derive(Debug)]
enum Authorities {
    /// Whoever wants to.
    Anybody,
    /// One whom the system trusts.
    Public(Arc<RootCertStore>),
    /// One of `client_ca` or `client_ca_file`.
    Listed(TrustedAuthorities),
}

impl ClientVerifier {
    /// `None` if clients are not asked for certificates.
    pub(super) fn new(
        settings: &TlsServerConfig,
        provider: &Arc<CryptoProvider>,
    ) -> Result<Option<Self>, String> {
        let policy = settings.client_authentication();
        if policy == ClientAuthentication::NoClientCert {
            return Ok(None);
        }
        let (file, inline) = (settings.client_ca_file.as_ref(), settings.client_ca.as_ref());
        let authorities = if is_given(file) || is_given(inline) {
            let pem = read("client_ca_file", file, inline)?;
            let source = file.map_or_else(|| "client_ca".to_owned(), |path| format!("file {path}"));
            let unusable = format!("there is no certificate in {source}");
            Authorities::Listed(TrustedAuthorities::read(&pem, source).ok_or(unusable)?)
        } else {
            let mut roots = RootCertStore::empty();
            if policy.is_verified() {
                // Without any, nobody's certificate is good, as in Go.
                roots.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
            }
            Authorities::Public(Arc::new(roots))
        };
        let subjects = match &authorities {
            Authorities::Listed(listed) => listed.subjects(),
            Authorities::Anybody | Authorities::Public(_) => Vec::new(),
        };
        let authorities = if policy.is_verified() { authorities } else { Authorities::Anybody };
        let allowed_names = settings.client_allowed_sans.clone();
        let provider = Arc::clone(provider);
        Ok(Some(Self { policy, authorities, subjects, allowed_names, provider }))
    }

    /// Looks whether `store` has who has signed a certificate, or somebody whom that one has signed.
    fn check_signature(
        &self,
        store: &Arc<RootCertStore>,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<(), Error> {
        let (store, provider) = (Arc::clone(store), Arc::clone(&self.provider));
        let verifier = WebPkiClientVerifier::builder_with_provider(store, provider).build();
        let verifier = verifier.map_err(|_| CertificateError::UnknownIssuer)?;
        verifier.verify_client_cert(certificate, intermediates, now).map(|_| ())
    }
}

impl ClientCertVerifier for ClientVerifier {
    fn client_auth_mandatory(&self) -> bool {
        self.policy.is_required()
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &self.subjects
    }

    fn verify_client_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        ParsedCertificate::try_from(end_entity)?;
        let check_signature = |store: &Arc<RootCertStore>| {
            self.check_signature(store, end_entity, intermediates, now)
        };
        match &self.authorities {
            Authorities::Anybody => {}
            Authorities::Public(store) => check_signature(store)?,
            Authorities::Listed(listed) => listed.check(end_entity, now, check_signature)?,
        }
        if let Some(allowed) = &self.allowed_names
            && !CertificateNames::of(end_entity)
                .alternative
                .iter()
                .any(|name| allowed.contains(name))
        {
            return Err(CertificateError::NotValidForName.into());
        }
        Ok(ClientCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let algorithms = &self.provider.signature_verification_algorithms;
        verify_tls12_signature(message, certificate, signature, algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let algorithms = &self.provider.signature_verification_algorithms;
        verify_tls13_signature(message, certificate, signature, algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.provider.signature_verification_algorithms.supported_schemes()
    }
}
