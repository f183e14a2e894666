//! How nodes know each other: each shows a certificate that the cluster's own authority has signed, and
//! speaks only with those who show one, too.
//!
//! Nodes move, and are reached by addresses that change. So a certificate is not for an address but for the
//! cluster, whose members are called by its name: only a certificate that has it can serve as a member. Other
//! processes are called as `ROLE.CLUSTER`. A certificate also says which roles its owner may play ([`Identity`]).
//!
//! Each handshake uses the files as they were last loaded ([`renewal`]). Established connections are not affected.

mod loaded;
mod problem;
mod renewal;

use std::fmt;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use arc_swap::ArcSwap;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio_rustls::client::TlsStream;
use tokio_rustls::rustls::pki_types::{CertificateDer, ServerName};
use tokio_rustls::{TlsAcceptor, TlsConnector};
use tracing::debug;

use self::loaded::{Loaded, PemFiles};
use self::problem::FailedHandshakes;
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
    folder: Arc<Path>,
    /// As at the start. A renewal has the same cluster, and at least the same roles.
    identity: Option<Arc<Identity>>,
    current: Arc<ArcSwap<Loaded>>,
    /// The DNS name that servers must have.
    server_name: Arc<str>,
    failed: Arc<FailedHandshakes>,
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
        reason: io::Error,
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
        let loaded = Loaded::new(PemFiles::read(folder)?)
            .map_err(|reason| CertificateError::Unusable { folder: folder.to_owned(), reason })?;
        let identity = loaded.identity.clone().map(Arc::new);
        let server_name = server_name(identity.as_deref(), None).into();
        let current = Arc::new(ArcSwap::from_pointee(loaded));
        Ok(Self { folder: folder.into(), identity, current, server_name, failed: Arc::default() })
    }

    /// What the node's certificate says of it; `None` when it says nothing, and is good for everything.
    #[must_use]
    pub fn identity(&self) -> Option<&Identity> {
        self.identity.as_deref()
    }

    /// Whether the certificate has the DNS name of `role`, or that of the cluster for `None`.
    #[must_use]
    pub fn has_server_name(&self, role: Option<&str>) -> bool {
        self.current.load().has_name(&server_name(self.identity(), role))
    }

    /// The same, for calls to servers that have the DNS name of `role`.
    pub(super) fn calling(&self, role: &str) -> Self {
        Self { server_name: server_name(self.identity(), Some(role)).into(), ..self.clone() }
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

    /// Performs the client's side of a handshake with the node at `address`.
    pub(super) async fn connect<S>(&self, address: &str, stream: S) -> io::Result<TlsStream<S>>
    where
        S: AsyncRead + AsyncWrite + Unpin,
    {
        let name = ServerName::try_from(self.server_name.to_string()).map_err(io::Error::other)?;
        let connector = TlsConnector::from(Arc::clone(&self.current.load().client));
        let connected = connector.connect(name, stream).await;
        self.failed.record(address, connected.as_ref().err());
        connected
    }

    pub(super) fn server(&self) -> TlsAcceptor {
        TlsAcceptor::from(Arc::clone(&self.current.load().server))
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
