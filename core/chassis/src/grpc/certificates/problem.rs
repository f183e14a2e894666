//! Failed handshakes with other nodes. Callers only see that a node does not respond, so the cause is logged here.

use std::collections::BTreeSet;
use std::io;

use parking_lot::Mutex;
use tokio_rustls::rustls::{CertificateError, Error};
use tracing::warn;
use x509::TlsPeer;

use super::AUTHORITY_FILE;

/// More addresses than a cluster has.
const ADDRESSES_MAX: usize = 1_024;

/// The addresses whose failure has been logged since their last successful handshake.
#[derive(Debug, Default)]
pub(super) struct FailedHandshakes(Mutex<BTreeSet<String>>);

impl FailedHandshakes {
    /// Logs the first failure of TLS itself. Lost connections are normal.
    pub(super) fn record(&self, address: &str, error: Option<&io::Error>) {
        let Some(error) = error else {
            self.0.lock().remove(address);
            return;
        };
        let Some(error) = error.get_ref().and_then(|error| error.downcast_ref()) else { return };
        let mut logged = self.0.lock();
        if logged.len() < ADDRESSES_MAX && logged.insert(address.to_owned()) {
            let error = handshake_problem(error);
            warn!(address, error, "TLS handshake with another node failed");
        }
    }
}

/// The cause, and the remedy in terms of the cluster's flags.
pub(super) fn handshake_problem(error: &Error) -> String {
    match error {
        Error::InvalidCertificate(CertificateError::UnknownIssuer | CertificateError::BadSignature) => format!(
            "the certificate is signed by another authority; all nodes need certificates from the same {AUTHORITY_FILE}"
        ),
        Error::InvalidCertificate(
            CertificateError::NotValidForName | CertificateError::NotValidForNameContext { .. },
        ) => "the certificate is for another cluster or role; list only ingesters of this cluster in --cluster.peers".to_owned(),
        Error::InvalidMessage(_) => {
            "the port does not use TLS; check that it is the node's --cluster.listen-address, and that the node has \
             --cluster.certificates"
                .to_owned()
        }
        error => {
            let error = io::Error::other(error.clone());
            x509::error_text(&error, TlsPeer::Server, AUTHORITY_FILE).unwrap_or_default()
        }
    }
}
