//! Opens a bucket of Google Cloud Storage, which is used through its XML API.
//!
//! A service account's key signs its own tokens, so no request is needed for them. Other credentials files get theirs as
//! in service discovery. Only `--archive.instance-credentials` lets `object_store` look for credentials itself.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use chassis::clock::SystemClock;
use client::google::{CredentialsFile, PLATFORM_SCOPE};
use object_store::client::HttpConnector;
use object_store::gcp::{GcpCredential, GcpSigningCredential, GoogleCloudStorageBuilder};
use object_store::{CredentialProvider, ObjectStore, RetryConfig};
use serde::{Deserialize, Serialize};
use url::Url;

use super::renewal::{self, IssuedToken, RenewedToken};
use super::{Access, below, options, without_slash};
use crate::store::Error;
use crate::store::credentials::{self, GOOGLE_KEY, Provider};
use crate::store::http::Connections;
use crate::store::location::Bucket;
use crate::store::retry::RESUMPTIONS;
use crate::store::variables::{ValueOf, trimmed};

const ENDPOINT: &str = "https://storage.googleapis.com";

/// The variable that names a key file, as in Google's own libraries.
const KEY_FILE: &str = "GOOGLE_APPLICATION_CREDENTIALS";

/// The retries of a request to the metadata server. `object_store` tries its address only after these have failed for its name.
const METADATA_RETRIES: RetryConfig =
    RetryConfig { max_retries: 6, retry_timeout: Duration::from_secs(30), ..RESUMPTIONS };

/// Where credentials come from.
#[derive(Debug, PartialEq, Eq)]
enum KeySource {
    /// A file that is read again when it changes.
    File(PathBuf),
    /// [`GOOGLE_KEY`] in the environment.
    Variable,
    /// The default credentials of `gcloud`, or else the metadata server of Compute Engine or GKE.
    Instance,
}

/// The parts of a key that are passed on. `object_store` knows others, which replace the endpoint or turn off authentication.
#[derive(Deserialize, Serialize)]
struct KeyFile {
    client_email: String,
    private_key_id: String,
    private_key: String,
}

/// The content of a credentials file.
#[derive(Debug)]
enum Identity {
    /// A service account's key.
    Key(Provider<GcpCredential>),
    /// For example, Workload Identity Federation.
    Keyless(Arc<CredentialsFile>, RenewedToken<GcpCredential>),
}

/// The tokens of whichever identity is current.
#[derive(Debug)]
struct Tokens {
    identity: Provider<Identity>,
    connections: Connections,
    direct: Connections,
}

impl Access<'_> {
    /// A bucket of Google Cloud Storage.
    pub(in crate::store) fn gcs(&self, bucket: &Bucket) -> Result<Arc<dyn ObjectStore>, Error> {
        let google = || Url::parse(ENDPOINT).expect("it is a URL");
        let endpoint = bucket.endpoint.clone().unwrap_or_else(google);
        let store = builder(&bucket.name, self.retrying(&self.connections))
            .with_base_url(without_slash(&endpoint))
            .with_client_options(options(&endpoint))
            .with_retry(RESUMPTIONS)
            .with_credentials(credentials::guarded(&self.gcs_credentials(bucket)?))
            .build();
        Ok(below(&bucket.prefix, store.map_err(|error| self.unusable(&error))?))
    }

    fn gcs_credentials(&self, bucket: &Bucket) -> Result<Provider<GcpCredential>, Error> {
        let unset = || format!("neither {GOOGLE_KEY} nor {KEY_FILE} is set");
        let identity = match self.key_source() {
            None => Err(unset()),
            Some(KeySource::Variable) => read_identity(self.value_of)
                .and_then(|identity| identity.map(credentials::fixed).ok_or_else(unset)),
            Some(KeySource::File(path)) => credentials::from_file(&path, read_identity),
            Some(KeySource::Instance) => {
                let store =
                    builder(&bucket.name, self.direct.clone()).with_retry(METADATA_RETRIES).build();
                let store = store.map_err(|error| self.lacking(error.to_string()))?;
                return Ok(renewal::in_background(store.credentials()));
            }
        };
        let identity = identity.map_err(|reason| self.lacking(reason))?;
        let (connections, direct) = (self.connections.clone(), self.direct.clone());
        Ok(Arc::new(Tokens { identity, connections, direct }))
    }

    /// The first source that is configured. It reads no file and sends no request.
    fn key_source(&self) -> Option<KeySource> {
        let of_flag = self.config.credentials_file.clone().map(KeySource::File);
        of_flag
            .or_else(|| self.is_set(GOOGLE_KEY).then_some(KeySource::Variable))
            .or_else(|| trimmed(self.value_of, KEY_FILE).map(|path| KeySource::File(path.into())))
            .or_else(|| self.config.instance_credentials.then_some(KeySource::Instance))
    }
}

#[async_trait]
impl CredentialProvider for Tokens {
    type Credential = GcpCredential;

    async fn get_credential(&self) -> object_store::Result<Arc<GcpCredential>> {
        let identity = self.identity.get_credential().await?;
        match &*identity {
            Identity::Key(key) => key.get_credential().await,
            Identity::Keyless(file, token) => {
                let request =
                    request_token(Arc::clone(file), self.connections.clone(), self.direct.clone());
                token.get(Box::pin(request)).await
            }
        }
    }
}

async fn request_token(
    file: Arc<CredentialsFile>,
    connections: Connections,
    direct: Connections,
) -> object_store::Result<IssuedToken<GcpCredential>> {
    let request = Box::pin(file.token(&connections.0, &direct.0, &SystemClock, PLATFORM_SCOPE));
    let token = request.await.map_err(|reason| object_store::Error::Generic {
        store: "credentials",
        source: format!("cannot get an access token: {reason}").into(),
    })?;
    let bearer = String::from_utf8_lossy(token.header.as_bytes()).replacen("Bearer ", "", 1);
    Ok(IssuedToken { credential: Arc::new(GcpCredential { bearer }), lifetime: token.lifetime })
}

fn builder(bucket: &str, connections: impl HttpConnector) -> GoogleCloudStorageBuilder {
    // No URL is ever signed. By default, the library would ask the metadata server for the signer.
    let signer = GcpSigningCredential { email: String::new(), private_key: None };
    GoogleCloudStorageBuilder::new()
        .with_bucket_name(bucket)
        .with_signing_credentials(credentials::fixed(signer))
        // Batches use the JSON API, whose refusals lack the codes that remedies are chosen by.
        .with_disable_bulk_delete(true)
        .with_http_connector(connections)
}

/// Reads the credentials in [`GOOGLE_KEY`]. Errors of the parsers are dropped, since they may quote the key.
fn read_identity(value_of: ValueOf<'_>) -> Result<Option<Identity>, String> {
    let Some(text) = trimmed(value_of, GOOGLE_KEY) else { return Ok(None) };
    if let Some(file) = serde_json::from_str(&text).ok().filter(CredentialsFile::is_keyless) {
        return Ok(Some(Identity::Keyless(Arc::new(file), RenewedToken::new())));
    }
    let key = serde_json::from_str::<KeyFile>(&text).and_then(|key| serde_json::to_string(&key));
    let key = key.map_err(|_| {
        "the key is not the JSON key of a service account, with client_email, private_key_id and private_key"
            .to_owned()
    })?;
    let unused = Connections::new(None, &|_| None).map_err(|error| error.to_string())?;
    let store = builder("unused", unused).with_service_account_key(key).build();
    let store = store
        .map_err(|_| "the service account's private_key is not an RSA key in PEM".to_owned())?;
    Ok(Some(Identity::Key(Arc::clone(store.credentials()))))
}

/// Only values are compared here; no store is built.
#[cfg(test)]
mod tests {
    use super::*;
    use crate::store::Config;

    #[test]
    fn the_metadata_server_is_the_last_source_and_needs_its_flag() {
        let file = |path: &str| Some(KeySource::File(path.into()));
        for (flag, variables, instance_credentials, expected) in [
            (Some("/flag"), &[GOOGLE_KEY, KEY_FILE][..], true, file("/flag")),
            (None, &[GOOGLE_KEY, KEY_FILE], true, Some(KeySource::Variable)),
            (None, &[KEY_FILE], true, file("/variable")),
            (None, &[], true, Some(KeySource::Instance)),
            (None, &["HOME", "GCE_METADATA_HOST"], false, None),
        ] {
            let credentials_file = flag.map(PathBuf::from);
            let config = Config { credentials_file, instance_credentials, ..Config::default() };
            let value_of = |name: &str| variables.contains(&name).then(|| "/variable\n".to_owned());
            let access = Access::new("gs://m", &config, &value_of).unwrap();
            assert_eq!(access.key_source(), expected, "{variables:?}");
        }
    }
}
