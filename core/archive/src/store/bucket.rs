//! Buckets of S3 and containers of Azure, by `object_store`.
//!
//! The library would look for credentials itself and end at the metadata service of the machine. Here it only gets what
//! an operator gave: keys from a file or the environment, a token that Kubernetes put beside them, and the machine's
//! own identity only when that was asked for.

use std::sync::Arc;
use std::time::Duration;

use object_store::aws::{AmazonS3Builder, AmazonS3ConfigKey};
use object_store::azure::{AzureConfigKey, MicrosoftAzureBuilder};
use object_store::path::Path as ObjectPath;
use object_store::prefix::PrefixStore;
use object_store::{BackoffConfig, ClientOptions, ObjectStore, RetryConfig};
use url::Url;

use super::credentials::{self, ValueOf};
use super::http::Connections;
use super::location::{Bucket, Container, endpoint, wrong};
use super::{Config, Error};

/// How a request is repeated that a store did not answer, or with 5xx, 429 or 408. This bridges what passes by itself;
/// whoever works in the background tries again later, and a query does not wait for longer.
const RETRIES_MAX: usize = 6;
const RETRY_TIMEOUT: Duration = Duration::from_secs(30);
const PAUSES: (Duration, Duration) = (Duration::from_millis(100), Duration::from_secs(5));

/// What Amazon takes for a request without a region, and other servers ignore.
const REGION: &str = "us-east-1";

/// What identifies a pod to S3, and what a machine is asked for.
const S3_POD: [(&str, AmazonS3ConfigKey); 3] = [
    ("AWS_WEB_IDENTITY_TOKEN_FILE", AmazonS3ConfigKey::WebIdentityTokenFile),
    ("AWS_ROLE_ARN", AmazonS3ConfigKey::RoleArn),
    ("AWS_ROLE_SESSION_NAME", AmazonS3ConfigKey::RoleSessionName),
];
const S3_MACHINE: [(&str, AmazonS3ConfigKey); 3] = [
    ("AWS_CONTAINER_CREDENTIALS_RELATIVE_URI", AmazonS3ConfigKey::ContainerCredentialsRelativeUri),
    ("AWS_CONTAINER_CREDENTIALS_FULL_URI", AmazonS3ConfigKey::ContainerCredentialsFullUri),
    ("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE", AmazonS3ConfigKey::ContainerAuthorizationTokenFile),
];

/// What identifies a service to Azure, by a secret or by a token that Kubernetes renews.
const AZURE_SERVICE: [(&str, AzureConfigKey); 5] = [
    ("AZURE_CLIENT_ID", AzureConfigKey::ClientId),
    ("AZURE_TENANT_ID", AzureConfigKey::AuthorityId),
    ("AZURE_CLIENT_SECRET", AzureConfigKey::ClientSecret),
    ("AZURE_FEDERATED_TOKEN_FILE", AzureConfigKey::FederatedTokenFile),
    ("AZURE_AUTHORITY_HOST", AzureConfigKey::AuthorityHost),
];

/// What opening a bucket needs beside its place.
pub(super) struct Access<'a> {
    /// How the archive is called in errors.
    pub(super) archive: &'a str,
    pub(super) config: &'a Config,
    pub(super) value_of: ValueOf<'a>,
    pub(super) connections: Connections,
}

impl Access<'_> {
    /// The bucket of a server that speaks S3.
    pub(super) fn s3(&self, bucket: &Bucket) -> Result<Arc<dyn ObjectStore>, Error> {
        let value = |names: &[&str]| names.iter().find_map(|name| (self.value_of)(name));
        let named = value(&["AWS_ENDPOINT_URL_S3", "AWS_ENDPOINT_URL"]);
        let named = named.map(|url| endpoint(&url)).transpose()?;
        let endpoint = bucket.endpoint.clone().or(named);
        // Certificates are for one name before the server's, and buckets may have dots.
        let has_path_style =
            bucket.has_path_style.unwrap_or(endpoint.is_some() || bucket.name.contains('.'));
        let region = bucket.region.clone().or_else(|| value(&["AWS_REGION", "AWS_DEFAULT_REGION"]));
        let mut builder = AmazonS3Builder::new()
            .with_bucket_name(&bucket.name)
            .with_region(region.unwrap_or_else(|| REGION.to_owned()))
            .with_virtual_hosted_style_request(!has_path_style)
            .with_client_options(options(endpoint.as_ref()))
            .with_retry(retries())
            .with_http_connector(self.connections.clone());
        if let Some(endpoint) = endpoint {
            let address = if has_path_style { endpoint } else { hosted(endpoint, &bucket.name)? };
            builder = builder.with_endpoint(address.as_str().trim_end_matches('/'));
        }
        let builder = self.sign_s3(builder)?;
        let store = builder.clone().build().map_err(|error| self.unusable(&error))?;
        let credentials = credentials::discreet(store.credentials());
        let store = builder.with_credentials(credentials).build();
        Ok(below(&bucket.prefix, store.map_err(|error| self.unusable(&error))?))
    }

    /// A container of Azure.
    pub(super) fn azure(&self, container: &Container) -> Result<Arc<dyn ObjectStore>, Error> {
        let value = |names: &[&str]| names.iter().find_map(|name| (self.value_of)(name));
        let named = || value(&["AZURE_STORAGE_ACCOUNT_NAME", "AZURE_STORAGE_ACCOUNT"]);
        let account = container.account.clone().or_else(named);
        let account = account
            .ok_or_else(|| wrong("it names no account, as az://metrics/varve?account=acme does"))?;
        let mut builder = MicrosoftAzureBuilder::new()
            .with_account(account)
            .with_container_name(&container.name)
            .with_client_options(options(container.endpoint.as_ref()))
            .with_retry(retries())
            .with_http_connector(self.connections.clone());
        if let Some(endpoint) = &container.endpoint {
            builder = builder.with_endpoint(endpoint.as_str().trim_end_matches('/').to_owned());
        }
        let builder = self.sign_azure(builder)?;
        let store = builder.clone().build().map_err(|error| self.unusable(&error))?;
        let credentials = credentials::discreet(store.credentials());
        let store = builder.with_credentials(credentials).build();
        Ok(below(&container.prefix, store.map_err(|error| self.unusable(&error))?))
    }

    fn sign_s3(&self, mut builder: AmazonS3Builder) -> Result<AmazonS3Builder, Error> {
        if let Some(file) = &self.config.credentials_file {
            let keys = credentials::from_file(file, credentials::s3);
            return Ok(builder.with_credentials(keys.map_err(|reason| self.lacking(reason))?));
        }
        if let Some(key) = credentials::s3(self.value_of).map_err(|reason| self.lacking(reason))? {
            return Ok(builder.with_credentials(credentials::fixed(key)));
        }
        let is_pod = S3_POD[..2].iter().all(|(name, _)| (self.value_of)(name).is_some());
        if !is_pod && !self.config.instance_credentials {
            return Err(self.lacking("AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY are not set"));
        }
        for (name, key) in if is_pod { S3_POD } else { S3_MACHINE } {
            if let Some(value) = (self.value_of)(name) {
                builder = builder.with_config(key, value);
            }
        }
        Ok(builder)
    }

    fn sign_azure(
        &self,
        mut builder: MicrosoftAzureBuilder,
    ) -> Result<MicrosoftAzureBuilder, Error> {
        if let Some(file) = &self.config.credentials_file {
            let keys = credentials::from_file(file, credentials::azure);
            return Ok(builder.with_credentials(keys.map_err(|reason| self.lacking(reason))?));
        }
        let key = credentials::azure(self.value_of).map_err(|reason| self.lacking(reason))?;
        if let Some(key) = key {
            return Ok(builder.with_credentials(credentials::fixed(key)));
        }
        let has = |index: usize| (self.value_of)(AZURE_SERVICE[index].0).is_some();
        let is_service = has(0) && has(1) && (has(2) || has(3));
        if !is_service && !self.config.instance_credentials {
            return Err(self.lacking("AZURE_STORAGE_ACCOUNT_KEY is not set"));
        }
        // A machine may have several identities, and is told which by the client's id alone.
        let names = if is_service { AZURE_SERVICE.len() } else { 1 };
        for (name, key) in AZURE_SERVICE.into_iter().take(names) {
            if let Some(value) = (self.value_of)(name) {
                builder = builder.with_config(key, value);
            }
        }
        Ok(builder)
    }

    fn lacking(&self, reason: impl Into<String>) -> Error {
        Error::Credentials { archive: self.archive.to_owned(), reason: reason.into() }
    }

    fn unusable(&self, error: &object_store::Error) -> Error {
        Error::of(self.archive, error)
    }
}

/// The address of a server that has buckets before its name.
fn hosted(mut endpoint: Url, bucket: &str) -> Result<Url, Error> {
    let host = format!("{bucket}.{}", endpoint.host_str().unwrap_or_default());
    let set = endpoint.set_host(Some(&host));
    set.map_err(|_| wrong("with path-style=false, its endpoint needs a name and no address"))?;
    Ok(endpoint)
}

/// Encrypted, unless an endpoint says `http://`.
fn options(endpoint: Option<&Url>) -> ClientOptions {
    let is_plain = endpoint.is_some_and(|endpoint| endpoint.scheme() == "http");
    ClientOptions::new().with_allow_http(is_plain)
}

fn retries() -> RetryConfig {
    let (init_backoff, max_backoff) = PAUSES;
    let backoff = BackoffConfig { init_backoff, max_backoff, base: 2.0 };
    RetryConfig { backoff, max_retries: RETRIES_MAX, retry_timeout: RETRY_TIMEOUT }
}

fn below(prefix: &ObjectPath, store: impl ObjectStore) -> Arc<dyn ObjectStore> {
    if prefix.is_root() {
        Arc::new(store)
    } else {
        Arc::new(PrefixStore::new(store, prefix.clone()))
    }
}
