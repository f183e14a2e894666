//! How nodes know each other: each shows a certificate that the cluster's own authority has signed, and
//! speaks only with those who show one, too.
//!
//! Nodes move, and are reached by addresses that change. So a certificate is not for an address but for the
//! cluster, whose members are called by its name: only a certificate that has it can serve as a member. Other
//! processes are called as `ROLE.CLUSTER`. A certificate also says which roles its owner may play ([`Identity`]).

use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use tokio_rustls::TlsAcceptor;
use tokio_rustls::rustls::crypto::ring;
use tokio_rustls::rustls::pki_types::pem::PemObject;
use tokio_rustls::rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use tokio_rustls::rustls::server::WebPkiClientVerifier;
use tokio_rustls::rustls::{RootCertStore, ServerConfig};
use tonic::transport::{Certificate, ClientTlsConfig, Identity as KeyPair};
use tracing::debug;
use webpki::EndEntityCert;

use super::identity::{Caller, Identity};

/// The name of a cluster whose certificates do not say which one it is.
const NAME: &str = "varve";
/// The authority's certificate, in the folder.
pub const AUTHORITY_FILE: &str = "ca.pem";
/// The node's certificate, followed by those between it and the authority.
pub const CERTIFICATE_FILE: &str = "node.pem";
/// The node's private key.
pub const KEY_FILE: &str = "node.key";

/// A node's certificate and key, and the authority that signs those of the others. Clones are the same.
#[derive(Clone)]
pub struct Certificates {
    identity: Option<Arc<Identity>>,
    /// In PEM.
    certificate: Arc<[u8]>,
    client: ClientTlsConfig,
    server: TlsAcceptor,
}

/// Why a node has no certificate to show.
#[derive(Debug, thiserror::Error)]
pub enum CertificateError {
    /// A file cannot be read.
    #[error(
        "cannot read {}: {reason}; the directory must contain {AUTHORITY_FILE}, {CERTIFICATE_FILE} and {KEY_FILE}, \
         readable by the user that runs Varve",
        path.display()
    )]
    File {
        /// The file.
        path: PathBuf,
        /// The system's words.
        reason: std::io::Error,
    },
    /// What is in the files does not fit together.
    #[error("the certificates in {} are invalid: {reason}", folder.display())]
    Unusable {
        /// The folder.
        folder: PathBuf,
        /// What is wrong.
        reason: String,
    },
}

impl Certificates {
    /// Reads them from `folder`, in PEM.
    ///
    /// # Errors
    /// When a file is missing, or they do not belong together.
    pub fn load(folder: &Path) -> Result<Self, CertificateError> {
        let read = |name: &str| {
            let path = folder.join(name);
            std::fs::read(&path).map_err(|reason| CertificateError::File { path, reason })
        };
        let authority = read(AUTHORITY_FILE)?;
        let (certificate, key) = (read(CERTIFICATE_FILE)?, read(KEY_FILE)?);
        let unusable = |reason| CertificateError::Unusable { folder: folder.to_owned(), reason };
        let server = server(&authority, &certificate, &key).map_err(unusable)?;
        let identity = identity(&certificate).map_err(unusable)?.map(Arc::new);
        let client = ClientTlsConfig::new()
            .domain_name(server_name(identity.as_deref(), None))
            .ca_certificate(Certificate::from_pem(authority))
            .identity(KeyPair::from_pem(&certificate, key));
        let (certificate, server) = (certificate.into(), TlsAcceptor::from(Arc::new(server)));
        Ok(Self { identity, certificate, client, server })
    }

    /// What the node's certificate says of it; `None` when it says nothing, and is good for everything.
    #[must_use]
    pub fn identity(&self) -> Option<&Identity> {
        self.identity.as_deref()
    }

    /// Whether the certificate has the DNS name of `role`, or that of the cluster for `None`.
    #[must_use]
    pub fn has_server_name(&self, role: Option<&str>) -> bool {
        let name = ServerName::try_from(server_name(self.identity(), role));
        let certificate = CertificateDer::from_pem_slice(&self.certificate);
        let (Ok(name), Ok(certificate)) = (name, certificate) else { return false };
        let parsed = EndEntityCert::try_from(&certificate);
        parsed.is_ok_and(|parsed| parsed.verify_is_valid_for_subject_name(&name).is_ok())
    }

    /// The same, for calls to servers that have the DNS name of `role`.
    pub(super) fn calling(&self, role: &str) -> Self {
        let client = self.client().domain_name(server_name(self.identity(), Some(role)));
        Self { client, ..self.clone() }
    }

    /// Who has shown `chain`, whose first certificate the authority has signed.
    pub(super) fn caller(&self, chain: Option<&[CertificateDer<'_>]>) -> Caller {
        let certificate =
            chain.and_then(<[_]>::first).ok_or_else(|| "no certificate presented".to_owned());
        match certificate.and_then(Identity::read) {
            Ok(shown) => Caller::new(self.identity(), shown),
            Err(error) => {
                debug!(%error, "invalid client certificate");
                Caller::nobody()
            }
        }
    }

    pub(super) fn client(&self) -> ClientTlsConfig {
        self.client.clone()
    }

    pub(super) const fn server(&self) -> &TlsAcceptor {
        &self.server
    }
}

impl fmt::Debug for Certificates {
    /// Without the key.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Certificates").finish_non_exhaustive()
    }
}

/// The DNS name of a member of the cluster, or of another process with `role`.
fn server_name(identity: Option<&Identity>, role: Option<&str>) -> String {
    let cluster = identity.map_or(NAME, |identity| identity.cluster.as_str());
    role.map_or_else(|| cluster.to_owned(), |role| format!("{role}.{cluster}"))
}

/// What the first certificate of a PEM file says, which is the node's own.
fn identity(pem: &[u8]) -> Result<Option<Identity>, String> {
    let certificate = CertificateDer::from_pem_slice(pem).map_err(|error| error.to_string())?;
    Identity::read(&certificate)
}

/// Takes callers whose certificate `authority` has signed, and nobody else.
#[expect(
    deprecated,
    reason = "what would also stand up to quantum computers needs CMake and minutes to build"
)]
fn server(authority: &[u8], certificate: &[u8], key: &[u8]) -> Result<ServerConfig, String> {
    let said = |error: &dyn fmt::Display| error.to_string();
    let chain = |pem| CertificateDer::pem_slice_iter(pem).collect::<Result<Vec<_>, _>>();
    let mut roots = RootCertStore::empty();
    for root in chain(authority).map_err(|error| said(&error))? {
        roots.add(root).map_err(|error| said(&error))?;
    }
    let provider = Arc::new(ring::default_provider());
    let verifier =
        WebPkiClientVerifier::builder_with_provider(Arc::new(roots), Arc::clone(&provider));
    let verifier = verifier.build().map_err(|error| said(&error))?;
    let chain = chain(certificate).map_err(|error| said(&error))?;
    let key = PrivateKeyDer::from_pem_slice(key).map_err(|error| said(&error))?;
    let mut config = ServerConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .map_err(|error| said(&error))?
        .with_client_cert_verifier(verifier)
        .with_single_cert(chain, key)
        .map_err(|error| said(&error))?;
    config.alpn_protocols = vec![b"h2".to_vec()];
    Ok(config)
}
