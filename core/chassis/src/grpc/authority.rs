//! Makes certificates: an authority for one cluster, and what it signs for the cluster's nodes.

use std::fmt;

use rcgen::{
    BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair,
    KeyUsagePurpose, SanType,
};
use tokio_rustls::rustls::pki_types::CertificateDer;
use tokio_rustls::rustls::pki_types::pem::PemObject;
use webpki::EndEntityCert;

use super::identity::Identity;

/// Signs the certificates of one cluster.
pub struct Authority {
    cluster: String,
    issuer: Issuer<'static, KeyPair>,
    certificate: String,
}

/// A certificate and its key, in PEM.
#[derive(Clone)]
pub struct Signed {
    /// For everybody.
    pub certificate: String,
    /// For its owner only.
    pub key: String,
}

/// Why there is no certificate.
#[derive(Debug, thiserror::Error)]
pub enum AuthorityError {
    /// The library refuses to make it.
    #[error("cannot create a certificate")]
    Make(#[from] rcgen::Error),
    /// What is there is not an authority of ours.
    #[error("{0}; create a new certificate authority")]
    Unusable(&'static str),
}

impl Authority {
    /// A new one. Members of its cluster are called `cluster`, which no other cluster should be.
    ///
    /// # Errors
    /// When `cluster` is no name.
    pub fn create(cluster: String) -> Result<Self, AuthorityError> {
        let (params, key) = (params(&cluster)?, KeyPair::generate()?);
        let certificate = params.self_signed(&key)?.pem();
        Ok(Self { cluster, issuer: Issuer::new(params, key), certificate })
    }

    /// One that was founded before, from its certificate and its key in PEM.
    ///
    /// # Errors
    /// When they do not belong together, or do not say for which cluster they are.
    pub fn restore(certificate: String, key: &str) -> Result<Self, AuthorityError> {
        let key = KeyPair::from_pem(key)?;
        let unusable = AuthorityError::Unusable;
        let der = CertificateDer::from_pem_slice(certificate.as_bytes())
            .map_err(|_| unusable("cannot read the CA certificate"))?;
        let read = EndEntityCert::try_from(&der);
        let read = read.map_err(|_| unusable("cannot read the CA certificate"))?;
        if !read.subject_public_key_info().ends_with(key.public_key_raw()) {
            return Err(unusable("the CA key does not match the CA certificate"));
        }
        let identity = Identity::read(&der).ok().flatten();
        let identity =
            identity.ok_or(unusable("the CA certificate does not identify a cluster"))?;
        let issuer = Issuer::new(params(&identity.cluster)?, key);
        Ok(Self { cluster: identity.cluster, issuer, certificate })
    }

    /// What every node needs to know the others, in PEM.
    #[must_use]
    pub fn certificate(&self) -> &str {
        &self.certificate
    }

    /// In PEM. Who has it can make nodes.
    #[must_use]
    pub fn key(&self) -> String {
        self.issuer.key().serialize_pem()
    }

    /// A certificate for a node that plays `roles`. Only one that `serves` has the DNS name of the cluster; others have
    /// `ROLE.CLUSTER` for each role.
    ///
    /// # Errors
    /// When a role has no name that fits in.
    pub fn sign(&self, roles: &[&str], serves: bool) -> Result<Signed, AuthorityError> {
        let roles = roles.iter().map(|role| (*role).to_owned()).collect();
        let identity = Identity { cluster: self.cluster.clone(), roles };
        let mut node = CertificateParams::default();
        node.distinguished_name.push(DnType::CommonName, "a node of a Varve cluster");
        node.subject_alt_names = vec![SanType::URI(identity.to_string().try_into()?)];
        node.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        node.extended_key_usages =
            vec![ExtendedKeyUsagePurpose::ClientAuth, ExtendedKeyUsagePurpose::ServerAuth];
        let names = match serves {
            true => vec![self.cluster.clone()],
            false => identity.roles.iter().map(|role| format!("{role}.{}", self.cluster)).collect(),
        };
        for name in names {
            node.subject_alt_names.push(SanType::DnsName(name.as_str().try_into()?));
        }
        let key = KeyPair::generate()?;
        let certificate = node.signed_by(&key, &self.issuer)?.pem();
        Ok(Signed { certificate, key: key.serialize_pem() })
    }
}

impl fmt::Debug for Authority {
    /// Without the key.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Authority").field("cluster", &self.cluster).finish_non_exhaustive()
    }
}

impl fmt::Debug for Signed {
    /// Without the key.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Signed").field("certificate", &self.certificate).finish_non_exhaustive()
    }
}

/// What an authority's certificate is made of; the same each time, so that its key is enough to sign again.
fn params(cluster: &str) -> Result<CertificateParams, rcgen::Error> {
    let identity = Identity { cluster: cluster.to_owned(), roles: Vec::new() };
    let mut authority = CertificateParams::default();
    authority.distinguished_name.push(DnType::CommonName, "the authority of a Varve cluster");
    authority.subject_alt_names = vec![SanType::URI(identity.to_string().try_into()?)];
    authority.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    authority.key_usages = vec![KeyUsagePurpose::KeyCertSign];
    Ok(authority)
}
