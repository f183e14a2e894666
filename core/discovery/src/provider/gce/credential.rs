//! Google's Application Default Credentials: the file in `GOOGLE_APPLICATION_CREDENTIALS`, else that of `gcloud`, else the
//! metadata server. Invalid credentials never fall back to the next source, whose identity may see other instances.

use std::collections::BTreeMap;

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use client::{ClientRequest, HttpClient, jwt};
use config::sections::client::HttpClient as ClientSettings;
use http::header::AUTHORIZATION;
use http::{HeaderName, HeaderValue};
use serde::Deserialize;
use serde_json::{Value, json};

use crate::provider::answer::{build_url, get, read_success, secret_header};
use crate::provider::cloud::{Credential, Token, post, post_form, read_secret, send};
use crate::provider::{Environment, non_empty};

const COMPUTE_SCOPE: &str = "https://www.googleapis.com/auth/compute.readonly";
/// Required to impersonate a service account.
const PLATFORM_SCOPE: &str = "https://www.googleapis.com/auth/cloud-platform";

const OAUTH_URL: &str = "https://oauth2.googleapis.com/token";
const EXCHANGE_URL: &str = "https://sts.googleapis.com/v1/token";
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

/// The keys of all types of credentials files. Not `Debug`, because it contains secrets.
#[derive(Default, Deserialize)]
#[serde(default)]
struct CredentialsFile {
    r#type: String,
    client_email: String,
    private_key: String,
    private_key_id: String,
    client_id: String,
    client_secret: String,
    refresh_token: String,
    token_uri: Option<String>,
    token_url: Option<String>,
    audience: String,
    subject_token_type: String,
    credential_source: SubjectSource,
    workforce_pool_user_project: String,
    service_account_impersonation_url: String,
    service_account_impersonation: Impersonation,
    delegates: Vec<String>,
    source_credentials: Option<Box<Self>>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Impersonation {
    token_lifetime_seconds: Option<u32>,
}

/// Where an external account gets the token of its identity provider.
#[derive(Default, Deserialize)]
#[serde(default)]
struct SubjectSource {
    file: String,
    url: String,
    headers: BTreeMap<String, String>,
    /// Set for AWS.
    environment_id: String,
    format: SubjectFormat,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct SubjectFormat {
    r#type: String,
    subject_token_field_name: String,
}

impl Credential for GoogleCredential {
    async fn token(&self) -> Result<Token, String> {
        let Some(path) = self.file().await else {
            return self.metadata_token().await.map_err(|reason| {
                format!("GOOGLE_APPLICATION_CREDENTIALS is not set, and the metadata server failed: {reason}")
            });
        };
        // The decoder's message could quote a secret.
        let file = config::json::read(read_secret(&path).await?.as_bytes())
            .map_err(|_| format!("{path} is not a Google credentials file in JSON format"))?;
        self.file_token(&file).await.map_err(|reason| format!("{path}: {reason}"))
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

    async fn file_token(&self, file: &CredentialsFile) -> Result<Token, String> {
        // Each account is impersonated by the next one, and the last has credentials of its own.
        let mut accounts: Vec<_> =
            std::iter::successors(Some(file), |it| it.source_credentials.as_deref()).collect();
        let source = accounts.last().copied().unwrap_or(file);
        accounts.retain(|account| !account.service_account_impersonation_url.is_empty());
        let scope = |left: usize| if left == 0 { COMPUTE_SCOPE } else { PLATFORM_SCOPE };
        let request = self.token_request(source, scope(accounts.len())).await?;
        let mut token = Token::request(&self.client, request).await?;
        while let Some(account) = accounts.pop() {
            let mut request = account.impersonation_request(scope(accounts.len()));
            request.headers.insert(AUTHORIZATION, token.header);
            token = Token::request(&self.client, request).await?;
        }
        Ok(token)
    }

    async fn token_request(
        &self,
        file: &CredentialsFile,
        scope: &str,
    ) -> Result<ClientRequest, String> {
        let url = non_empty(file.token_uri.as_ref()).unwrap_or(OAUTH_URL);
        let refresh = [("grant_type", "refresh_token"), ("refresh_token", &file.refresh_token)];
        match file.r#type.as_str() {
            "service_account" => {
                let header = json!({"alg": "RS256", "typ": "JWT", "kid": file.private_key_id});
                let audience = non_empty(Some(&file.audience)).unwrap_or(url);
                let claims = json!({"iss": file.client_email, "scope": scope, "aud": audience});
                let clock = &*self.environment.context.clock;
                let assertion = jwt::sign(&header, &claims, &file.private_key, clock)
                    .map_err(|reason| format!("private_key: {reason}"))?;
                let grant = ("grant_type", "urn:ietf:params:oauth:grant-type:jwt-bearer");
                Ok(post_form(url, &[grant, ("assertion", &assertion)]))
            }
            "authorized_user" => {
                let client =
                    [("client_id", &*file.client_id), ("client_secret", &file.client_secret)];
                Ok(post_form(url, &[refresh, client].concat()))
            }
            "external_account" => {
                let subject = self.subject_token(&file.credential_source).await?;
                let options = json!({"userProject": file.workforce_pool_user_project}).to_string();
                let mut form = vec![
                    ("grant_type", "urn:ietf:params:oauth:grant-type:token-exchange"),
                    ("requested_token_type", "urn:ietf:params:oauth:token-type:access_token"),
                    ("audience", &file.audience),
                    ("scope", scope),
                    ("subject_token_type", &file.subject_token_type),
                    ("subject_token", &subject),
                ];
                if !file.workforce_pool_user_project.is_empty() && file.client_id.is_empty() {
                    form.push(("options", &options));
                }
                file.exchange_request(&form)
            }
            "external_account_authorized_user" => file.exchange_request(&refresh),
            "impersonated_service_account" => Err("source_credentials is missing".to_owned()),
            other => Err(format!("unsupported type {other:?}: use a service account key")),
        }
    }

    async fn subject_token(&self, source: &SubjectSource) -> Result<String, String> {
        let text = if !source.file.is_empty() {
            read_secret(&source.file).await?
        } else if !source.url.is_empty() && source.environment_id.is_empty() {
            let mut request = get(source.url.clone());
            for (name, value) in &source.headers {
                let name =
                    HeaderName::try_from(name).map_err(|error| format!("{name:?}: {error}"))?;
                request.headers.insert(name, secret_header(value)?);
            }
            let body = read_success(&mut send(&self.client, request).await?).await?;
            String::from_utf8_lossy(&body).into_owned()
        } else {
            return Err(
                "credential_source must be a file or a URL: AWS and executables are not supported"
                    .to_owned(),
            );
        };
        if source.format.r#type != "json" {
            return Ok(text);
        }
        let field = &source.format.subject_token_field_name;
        let json: Value = config::json::read(text.as_bytes()).unwrap_or_default();
        let token = json[field].as_str().map(str::to_owned);
        token.ok_or_else(|| format!("credential_source has no JSON string {field:?}"))
    }
}

impl CredentialsFile {
    /// A request to the Security Token Service.
    fn exchange_request(&self, form: &[(&str, &str)]) -> Result<ClientRequest, String> {
        let url = non_empty(self.token_url.as_ref()).unwrap_or(EXCHANGE_URL);
        let mut request = post_form(url, form);
        if !self.client_id.is_empty() && !self.client_secret.is_empty() {
            let client =
                BASE64_STANDARD.encode(format!("{}:{}", self.client_id, self.client_secret));
            request.headers.insert(AUTHORIZATION, secret_header(&format!("Basic {client}"))?);
        }
        Ok(request)
    }

    fn impersonation_request(&self, scope: &str) -> ClientRequest {
        let seconds = self.service_account_impersonation.token_lifetime_seconds;
        let lifetime = format!("{}s", seconds.filter(|seconds| *seconds > 0).unwrap_or(3_600));
        let body = json!({"delegates": self.delegates, "lifetime": lifetime, "scope": [scope]});
        post(&self.service_account_impersonation_url, "application/json", body.to_string())
    }
}
