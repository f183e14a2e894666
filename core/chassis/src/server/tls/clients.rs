//! Whose certificates are taken: the five policies of `client_auth_type`, as Go means them.

use config::values::is_given;
use tokio_rustls::rustls::client::danger::HandshakeSignatureValid;
use tokio_rustls::rustls::pki_types::{CertificateDer, UnixTime};
use tokio_rustls::rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use tokio_rustls::rustls::{
    CertificateError, DigitallySignedStruct, DistinguishedName, Error, SignatureScheme,
};
use x509::{CertificateNames, TlsPeer, TrustedAuthorities};

use super::read;
use crate::certificates::CertificateUse;
use crate::server::web_config::{ClientAuthentication, TlsServerConfig};

/// Looks at the certificates of clients. Each of them has to prove that the certificate is its own.
#[derive(Debug)]
pub(super) struct ClientVerifier {
    policy: ClientAuthentication,
    /// `None` if the policy accepts any certificate.
    authorities: Option<TrustedAuthorities>,
    /// What clients with several certificates choose by.
    subjects: Vec<DistinguishedName>,
    allowed_names: Option<Vec<String>>,
    /// The authorities of the configuration, if clients are verified with them.
    pub(super) listed: Option<CertificateUse>,
}

impl ClientVerifier {
    /// `None` if clients are not asked for certificates.
    pub(super) fn new(settings: &TlsServerConfig) -> Result<Option<Self>, String> {
        let policy = settings.client_authentication();
        if policy == ClientAuthentication::NoClientCert {
            return Ok(None);
        }
        let (file, inline) = (settings.client_ca_file.as_ref(), settings.client_ca.as_ref());
        let mut in_use = None;
        let listed = if is_given(file) || is_given(inline) {
            let pem = read("client_ca_file", file, inline)?;
            in_use = CertificateUse::of_authorities("web_client_ca", &pem);
            let source = file.map_or_else(|| "client_ca".to_owned(), |path| format!("file {path}"));
            let unusable = format!("there is no certificate in {source}");
            Some(TrustedAuthorities::read(&pem, source).ok_or(unusable)?)
        } else {
            None
        };
        let subjects = listed.as_ref().map(TrustedAuthorities::subjects).unwrap_or_default();
        // If the system has none, no certificate is valid, as in Go.
        let of_system =
            || TrustedAuthorities::of_system(rustls_native_certs::load_native_certs().certs);
        let authorities = policy.is_verified().then(|| listed.unwrap_or_else(of_system));
        let allowed_names = settings.client_allowed_sans.clone();
        Ok(Some(Self {
            policy,
            authorities,
            subjects,
            allowed_names,
            listed: in_use.filter(|_| policy.is_verified()),
        }))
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
        if let Some(authorities) = &self.authorities {
            authorities.verify(end_entity, intermediates, TlsPeer::Client, now)?;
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
        x509::verify_tls12_signature(message, certificate, signature)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        x509::verify_tls13_signature(message, certificate, signature)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        x509::signature_schemes()
    }
}
