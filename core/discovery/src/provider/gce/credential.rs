//! Google's Application Default Credentials: the file in `GOOGLE_APPLICATION_CREDENTIALS`, else that of `gcloud`, else the
//! metadata server. Invalid credentials never fall back to the next source, whose identity may see other instances.

use client::HttpClient;
use client::api::{build_url, get};
use client::google::CredentialsFile;
use client::token::{Token, read_secret};
use config::sections::client::HttpClient as ClientSettings;
use http::HeaderValue;

use crate::provider::Environment;
use crate::provider::cloud::Credential;

const COMPUTE_SCOPE: &str = "https://www.googleapis.com/auth/compute.readonly";

const METADATA_HOST: &str = "169.254.169.254";

/// Relative to the home directory.
const GCLOUD_FILE: &str = ".config/gcloud/application_default_credentials.json";

#[derive(Debug)]
pub(super) struct GoogleCredential {
    client: HttpClient,
    /// Never uses a proxy, which would get the identity of its own machine.
    metadata_client: HttpClient,
    environment: Environment,
}

impl Credential for GoogleCredential {
    async fn token(&self) -> Result<Token, String> {
        let Some(path) = self.file().await else {
            return self.metadata_token().await.map_err(|reason| {
                format!("GOOGLE_APPLICATION_CREDENTIALS is not set, and the metadata server failed: {reason}")
            });
        };
        // The decoder's message could quote a secret.
        let file: CredentialsFile = config::json::read(read_secret(&path).await?.as_bytes())
            .map_err(|_| format!("{path} is not a Google credentials file in JSON format"))?;
        let clock = &*self.environment.context.clock;
        let token = file.token(&self.client, &self.client, clock, COMPUTE_SCOPE).await;
        token.map_err(|reason| format!("{path}: {reason}"))
    }
}

impl GoogleCredential {
    pub(super) fn new(client: HttpClient, environment: &Environment) -> Result<Self, String> {
        let metadata_client = environment.client(&ClientSettings::default())?;
        Ok(Self { client, metadata_client, environment: environment.clone() })
    }

    async fn file(&self) -> Option<String> {
        if let Some(path) = self.environment.variable("GOOGLE_APPLICATION_CREDENTIALS") {
            return Some(path.to_owned());
        }
        let path = format!("{}/{GCLOUD_FILE}", self.environment.variable("HOME")?);
        tokio::fs::File::open(&path).await.is_ok().then_some(path)
    }

    async fn metadata_token(&self) -> Result<Token, String> {
        let host = self.environment.variable("GCE_METADATA_HOST").unwrap_or(METADATA_HOST);
        let url =
            format!("http://{host}/computeMetadata/v1/instance/service-accounts/default/token");
        let mut request = get(build_url(&url, &[], &[("scopes", COMPUTE_SCOPE)])?.into());
        request.headers.insert("metadata-flavor", HeaderValue::from_static("Google"));
        Token::request(&self.metadata_client, request).await
    }
}
