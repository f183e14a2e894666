//! Buckets of S3 and Google Cloud Storage, and containers of Azure, by `object_store`.
//!
//! The library would look for credentials itself and end at the metadata service of the machine. Here it only gets what
//! an operator gave: keys from a file or the environment, a token that Kubernetes put beside them, and the machine's
//! own identity only when that was asked for.
//!
//! S3 gets its credentials from the `aws` crate. The other stores are built twice: once for the library's credential
//! provider, with the connections that this needs, and once for requests, with that provider behind a guard.

mod azure;
mod gcs;
mod renewal;
mod s3;

use std::path::PathBuf;
use std::sync::Arc;

use object_store::path::Path as ObjectPath;
use object_store::prefix::PrefixStore;
use object_store::{ClientOptions, ObjectStore};
use parking_lot::Mutex;
use tracing::info;
use url::Url;

use super::http::Connections;
use super::location::parse_endpoint;
use super::multipart::ConfirmingStore;
use super::retry::{BucketFailures, RetryingConnections};
use super::variables::{self, ValueOf};
use super::{Config, Error};

const PROXY_VARIABLES: [&str; 4] = ["HTTPS_PROXY", "https_proxy", "HTTP_PROXY", "http_proxy"];

/// What opening a bucket needs beside its place.
pub(super) struct Access<'a> {
    /// How the archive is called in errors.
    archive: &'a str,
    config: &'a Config,
    value_of: ValueOf<'a>,
    connections: Connections,
    /// Without a proxy, for services of this machine: a proxy would get its own credentials from them.
    direct: Connections,
    failures: Arc<Mutex<BucketFailures>>,
}

impl<'a> Access<'a> {
    /// Reads the certificate authorities and the proxies.
    pub(super) fn new(
        archive: &'a str,
        config: &'a Config,
        value_of: ValueOf<'a>,
    ) -> Result<Self, Error> {
        let of_variable = || variables::trimmed(value_of, "SSL_CERT_FILE").map(PathBuf::from);
        let ca_file = config.ca_file.clone().or_else(of_variable);
        let direct = Connections::new(ca_file.as_deref(), &|_| None)?;
        let mut connections = direct.clone();
        if config.proxy_from_environment {
            connections = Connections::new(ca_file.as_deref(), value_of)?;
        } else if PROXY_VARIABLES.iter().any(|name| variables::trimmed(value_of, name).is_some()) {
            info!(
                archive,
                "the archive ignores HTTPS_PROXY and HTTP_PROXY without --archive.proxy-from-environment"
            );
        }
        Ok(Self { archive, config, value_of, connections, direct, failures: Arc::default() })
    }

    /// Records the failures of the bucket's requests in `failures`.
    pub(super) fn reporting_to(self, failures: &Arc<Mutex<BucketFailures>>) -> Self {
        Self { failures: Arc::clone(failures), ..self }
    }

    /// Adds retries to `connections`.
    fn retrying(&self, connections: &Connections) -> RetryingConnections {
        RetryingConnections {
            connections: connections.clone(),
            failures: Arc::clone(&self.failures),
        }
    }

    /// The value of the first of these variables that is set.
    fn variable(&self, names: &[&str]) -> Result<Option<String>, Error> {
        let mut values = names.iter().map(|name| variables::checked(self.value_of, name));
        values.find_map(Result::transpose).transpose().map_err(invalid)
    }

    /// The address in the first of these variables that is set.
    fn address(&self, names: &[&str]) -> Result<Option<Url>, Error> {
        let Some(name) = names.iter().find(|name| self.is_set(name)) else { return Ok(None) };
        let url = self.variable(&[name])?.and_then(|text| parse_endpoint(&text));
        let url =
            url.ok_or_else(|| invalid(format!("{name} is not an address like https://host:9000")));
        url.map(Some)
    }

    fn is_set(&self, name: &str) -> bool {
        variables::trimmed(self.value_of, name).is_some()
    }

    fn lacking(&self, reason: impl Into<String>) -> Error {
        Error::Credentials { archive: self.archive.to_owned(), reason: reason.into() }
    }

    fn unusable(&self, error: &object_store::Error) -> Error {
        Error::of(self.archive, error)
    }
}

const fn invalid(reason: String) -> Error {
    Error::Variable { reason }
}

/// `url` as `object_store` wants it, which appends a slash itself.
fn without_slash(url: &Url) -> &str {
    url.as_str().trim_end_matches('/')
}

/// Encrypted, unless an endpoint says `http://`.
fn options(endpoint: &Url) -> ClientOptions {
    ClientOptions::new().with_allow_http(endpoint.scheme() == "http")
}

fn below(prefix: &ObjectPath, store: impl ObjectStore) -> Arc<dyn ObjectStore> {
    let store = ConfirmingStore { objects: Arc::new(store) };
    if prefix.is_root() {
        Arc::new(store)
    } else {
        Arc::new(PrefixStore::new(store, prefix.clone()))
    }
}
