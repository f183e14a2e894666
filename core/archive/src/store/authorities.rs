//! Whose certificates a bucket's server may show: those of the authorities that the system trusts, or of a file.
//!
//! The system's are where distributions put them, in one PEM file, as Go finds them too; there is no crate in between,
//! and no list of authorities that grows old inside the program.

use std::path::Path;
use std::sync::Arc;

use tokio_rustls::rustls::ClientConfig;
use tokio_rustls::rustls::client::Resumption;
use tokio_rustls::rustls::crypto::aws_lc_rs;
use x509::{ServerVerifier, TrustedAuthorities};

use super::Error;
use super::variables::{ValueOf, trimmed};

/// Debian and Alpine, Fedora and RHEL, SUSE, older RHEL, BSD and macOS.
const SYSTEM_FILES: [&str; 5] = [
    "/etc/ssl/certs/ca-certificates.crt",
    "/etc/pki/ca-trust/extracted/pem/tls-ca-bundle.pem",
    "/etc/ssl/ca-bundle.pem",
    "/etc/pki/tls/certs/ca-bundle.crt",
    "/etc/ssl/cert.pem",
];

/// How connections are encrypted, trusting the authorities in `file`, or else the system's. `None` on a system that has
/// none, where only plain HTTP is possible.
pub(super) fn trust(
    file: Option<&Path>,
    value_of: ValueOf<'_>,
) -> Result<Option<Arc<ClientConfig>>, Error> {
    let named = trimmed(value_of, "SSL_CERT_FILE");
    let authorities = match file.or(named.as_deref().map(Path::new)) {
        Some(file) => read(file)?,
        None => match SYSTEM_FILES.map(Path::new).into_iter().find(|file| file.is_file()) {
            Some(file) => read(file)?,
            None => return Ok(None),
        },
    };
    let provider = Arc::new(aws_lc_rs::default_provider());
    let config =
        ClientConfig::builder_with_provider(provider).with_safe_default_protocol_versions();
    let config = config.map_err(|error| Error::Url { reason: error.to_string() })?;
    let verifier = Arc::new(ServerVerifier::Trusted { authorities, name: None });
    let config = config.dangerous().with_custom_certificate_verifier(verifier);
    let mut config = config.with_no_client_auth();
    // A resumed session would skip verification.
    config.resumption = Resumption::disabled();
    Ok(Some(Arc::new(config)))
}

fn read(file: &Path) -> Result<TrustedAuthorities, Error> {
    let wrong = |reason: String| Error::Authorities { path: file.to_owned(), reason };
    let pem = std::fs::read(file).map_err(|error| wrong(error.to_string()))?;
    TrustedAuthorities::read(&pem, format!("file {}", file.display()))
        .ok_or_else(|| wrong("it has no certificate".to_owned()))
}
