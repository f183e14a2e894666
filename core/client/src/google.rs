//! Access tokens for Google's credentials files: service accounts, users, Workload Identity Federation and impersonation.

use std::collections::BTreeMap;
use std::fmt;

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use http::HeaderName;
use http::header::AUTHORIZATION;
use model::Clock;
use serde::Deserialize;
use serde_json::{Value, json};

use crate::api::{get, read_success, secret_header};
use crate::token::{Token, post, post_form, read_secret, send};
use crate::{ClientRequest, HttpClient, jwt};

/// The scope of all APIs. Impersonating a service account requires it.
pub const PLATFORM_SCOPE: &str = "https://www.googleapis.com/auth/cloud-platform";

const OAUTH_URL: &str = "https://oauth2.googleapis.com/token";
const EXCHANGE_URL: &str = "https://sts.googleapis.com/v1/token";

/// The keys of all types of credentials files.
#[derive(Default, Deserialize)]
#[serde(default)]
pub struct CredentialsFile {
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

impl CredentialsFile {
    /// Whether Google issues tokens for it, without a key of its own that signs them.
    #[must_use]
    pub fn is_keyless(&self) -> bool {
        matches!(
            self.r#type.as_str(),
            "authorized_user"
                | "external_account"
                | "external_account_authorized_user"
                | "impersonated_service_account"
        )
    }

    /// Requests a token for `scope`. `local` gets the token of an external account from its `credential_source`.
    pub async fn token(
        &self,
        client: &HttpClient,
        local: &HttpClient,
        clock: &dyn Clock,
        scope: &str,
    ) -> Result<Token, String> {
        // Each account is impersonated by the next one, and the last has credentials of its own.
        let mut accounts: Vec<_> =
            std::iter::successors(Some(self), |it| it.source_credentials.as_deref()).collect();
        let source = accounts.last().copied().unwrap_or(self);
        accounts.retain(|account| !account.service_account_impersonation_url.is_empty());
        let scope = |left: usize| if left == 0 { scope } else { PLATFORM_SCOPE };
        let request = source.token_request(local, clock, scope(accounts.len())).await?;
        let mut token = Token::request(client, request).await?;
        while let Some(account) = accounts.pop() {
            let mut request = account.impersonation_request(scope(accounts.len()));
            request.headers.insert(AUTHORIZATION, token.header);
            token = Token::request(client, request).await?;
        }
        Ok(token.received_at(clock.now_ms()))
    }

    async fn token_request(
        &self,
        local: &HttpClient,
        clock: &dyn Clock,
        scope: &str,
    ) -> Result<ClientRequest, String> {
        let url = or_default(self.token_uri.as_deref(), OAUTH_URL);
        let refresh = [("grant_type", "refresh_token"), ("refresh_token", &self.refresh_token)];
        match self.r#type.as_str() {
            "service_account" => {
                let header = json!({"alg": "RS256", "typ": "JWT", "kid": self.private_key_id});
                let audience = or_default(Some(&self.audience), url);
                let claims = json!({"iss": self.client_email, "scope": scope, "aud": audience});
                let assertion = jwt::sign(&header, &claims, &self.private_key, clock)
                    .map_err(|reason| format!("private_key: {reason}"))?;
                let grant = ("grant_type", "urn:ietf:params:oauth:grant-type:jwt-bearer");
                Ok(post_form(url, &[grant, ("assertion", &assertion)]))
            }
            "authorized_user" => {
                let client =
                    [("client_id", &*self.client_id), ("client_secret", &self.client_secret)];
                Ok(post_form(url, &[refresh, client].concat()))
            }
            "external_account" => {
                let subject = self.credential_source.token(local).await?;
                let options = json!({"userProject": self.workforce_pool_user_project}).to_string();
                let mut form = vec![
                    ("grant_type", "urn:ietf:params:oauth:grant-type:token-exchange"),
                    ("requested_token_type", "urn:ietf:params:oauth:token-type:access_token"),
                    ("audience", &self.audience),
                    ("scope", scope),
                    ("subject_token_type", &self.subject_token_type),
                    ("subject_token", &subject),
                ];
                if !self.workforce_pool_user_project.is_empty() && self.client_id.is_empty() {
                    form.push(("options", &options));
                }
                self.exchange_request(&form)
            }
            "external_account_authorized_user" => self.exchange_request(&refresh),
            "impersonated_service_account" => Err("source_credentials is missing".to_owned()),
            other => Err(format!("unsupported type {other:?}: use a service account key")),
        }
    }

    /// A request to the Security Token Service.
    fn exchange_request(&self, form: &[(&str, &str)]) -> Result<ClientRequest, String> {
        let url = or_default(self.token_url.as_deref(), EXCHANGE_URL);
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

impl SubjectSource {
    async fn token(&self, client: &HttpClient) -> Result<String, String> {
        let text = if !self.file.is_empty() {
            read_secret(&self.file).await?
        } else if !self.url.is_empty() && self.environment_id.is_empty() {
            let mut request = get(self.url.clone());
            for (name, value) in &self.headers {
                let name =
                    HeaderName::try_from(name).map_err(|error| format!("{name:?}: {error}"))?;
                request.headers.insert(name, secret_header(value)?);
            }
            let body = read_success(&mut send(client, request).await?).await?;
            String::from_utf8_lossy(&body).into_owned()
        } else {
            return Err(
                "credential_source must be a file or a URL: AWS and executables are not supported"
                    .to_owned(),
            );
        };
        if self.format.r#type != "json" {
            return Ok(text);
        }
        let field = &self.format.subject_token_field_name;
        let json: Value = config::json::read(text.as_bytes()).unwrap_or_default();
        let token = json[field].as_str().map(str::to_owned);
        token.ok_or_else(|| format!("credential_source has no JSON string {field:?}"))
    }
}

/// Without its secrets.
impl fmt::Debug for CredentialsFile {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("CredentialsFile").field("type", &self.r#type).finish_non_exhaustive()
    }
}

fn or_default<'a>(value: Option<&'a str>, default: &'a str) -> &'a str {
    value.filter(|value| !value.is_empty()).unwrap_or(default)
}
