//! What the APIs of Azure and Google have in common: bearer tokens, retries and paging.

use std::time::Duration;

use chassis::jitter;
use client::{ClientRequest, ClientResponse, HttpClient};
use config::sections::client::HttpClient as ClientSettings;
use http::header::{AUTHORIZATION, CONTENT_TYPE, RETRY_AFTER};
use http::{HeaderValue, Method, StatusCode};
use serde::Deserialize;
use serde_json::Value;
use tokio::sync::Mutex;
use tokio::time::Instant;
use url::{Url, form_urlencoded};

use super::answer::{get, read_success, secret_header};

const REQUEST_TIMEOUT: Duration = Duration::from_secs(60);

/// A refresh may need thousands of requests, so one that is throttled or lost must not fail it.
const RETRY_PAUSES_MS: [u64; 3] = [500, 1_000, 2_000];

/// A longer `Retry-After` is left to the next refresh.
const RETRY_AFTER_MAX: Duration = Duration::from_secs(60);

/// Assumed for a token without `expires_in`. The services that cache tokens renew them five minutes before they expire.
const TOKEN_LIFETIME_SECONDS: u64 = 300;

/// Ends a listing whose pages never end.
const PAGES_MAX: usize = 10_000;

/// A source of access tokens.
pub(super) trait Credential: Send + Sync {
    /// Requests a new token. Reads its files again, so that they can be rotated.
    fn token(&self) -> impl Future<Output = Result<Token, String>> + Send;
}

#[derive(Debug)]
pub(super) struct Token {
    /// The value of `Authorization`.
    pub(super) header: HeaderValue,
    issued_at: Instant,
    lifetime: Duration,
}

/// The token responses of OAuth 2.0, metadata servers and command-line tools.
#[derive(Default, Deserialize)]
#[serde(default)]
struct TokenResponse {
    #[serde(alias = "accessToken", alias = "token")]
    access_token: String,
    /// Seconds, as a number or a string.
    expires_in: Value,
}

/// Sends authenticated requests.
#[derive(Debug)]
pub(super) struct CloudApi<C> {
    client: HttpClient,
    credential: C,
    token: Mutex<Option<Token>>,
}

impl Token {
    pub(super) async fn request(
        client: &HttpClient,
        request: ClientRequest,
    ) -> Result<Self, String> {
        Self::read(&read_success(&mut send(client, request).await?).await?)
    }

    pub(super) fn read(json: &[u8]) -> Result<Self, String> {
        // The decoder's error could quote the token.
        let TokenResponse { access_token, expires_in } =
            config::json::read(json).unwrap_or_default();
        if access_token.is_empty() {
            return Err("the response is not JSON with an access token".to_owned());
        }
        let seconds = expires_in.as_u64().or_else(|| expires_in.as_str()?.parse().ok());
        Ok(Self {
            header: secret_header(&format!("Bearer {access_token}"))?,
            issued_at: Instant::now(),
            lifetime: Duration::from_secs(seconds.unwrap_or(TOKEN_LIFETIME_SECONDS)),
        })
    }
}

impl<C: Credential> CloudApi<C> {
    pub(super) fn new(client: HttpClient, credential: C) -> Self {
        Self { client, credential, token: Mutex::default() }
    }

    pub(super) async fn get(&self, url: Url) -> Result<ClientResponse, String> {
        let mut request = get(url.into());
        request.headers.insert(AUTHORIZATION, self.authorization().await?);
        let response = send(&self.client, request).await?;
        // The token was revoked, or predates a change of permissions.
        if matches!(response.status, StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN) {
            *self.token.lock().await = None;
        }
        Ok(response)
    }

    async fn authorization(&self) -> Result<HeaderValue, String> {
        let mut cached = self.token.lock().await;
        let token = match cached.take().filter(|it| it.issued_at.elapsed() < it.lifetime / 2) {
            Some(token) => token,
            None => Box::pin(self.credential.token())
                .await
                .map_err(|reason| format!("cannot get an access token: {reason}"))?,
        };
        Ok(cached.insert(token).header.clone())
    }
}

/// Sends a request, and retries it after transient failures.
pub(super) async fn send(
    client: &HttpClient,
    request: ClientRequest,
) -> Result<ClientResponse, String> {
    let mut pauses = RETRY_PAUSES_MS.into_iter().map(Duration::from_millis).map(jitter::spread);
    loop {
        let sent =
            Box::pin(client.send_by(request.clone(), Instant::now() + REQUEST_TIMEOUT)).await;
        let pause = pauses.next().and_then(|default| match &sent {
            Ok(response) => retry_pause(response, default),
            Err(_) => Some(default),
        });
        let Some(pause) = pause else { return sent.map_err(|error| error.to_string()) };
        drop(sent);
        tokio::time::sleep(pause).await;
    }
}

/// `None` if the response is final.
fn retry_pause(response: &ClientResponse, default: Duration) -> Option<Duration> {
    let seconds = response.headers.get(RETRY_AFTER).and_then(|it| it.to_str().ok()?.parse().ok());
    let pause = seconds.map_or(default, Duration::from_secs);
    let is_transient = matches!(response.status.as_u16(), 408 | 410 | 429 | 500 | 502..=504);
    (is_transient && pause <= RETRY_AFTER_MAX).then_some(pause)
}

pub(super) fn post(url: &str, content_type: &'static str, body: String) -> ClientRequest {
    let mut request = ClientRequest { method: Method::POST, body: body.into(), ..get(url.into()) };
    request.headers.insert(CONTENT_TYPE, HeaderValue::from_static(content_type));
    request
}

pub(super) fn post_form(url: &str, fields: &[(&str, &str)]) -> ClientRequest {
    let body = form_urlencoded::Serializer::new(String::new()).extend_pairs(fields).finish();
    post(url, "application/x-www-form-urlencoded", body)
}

/// The settings of Go's default client, which the SDKs use.
pub(super) fn proxy_from_environment() -> ClientSettings {
    ClientSettings { proxy_from_environment: Some(true), ..ClientSettings::default() }
}

/// The text of a file with credentials, without surrounding white space.
pub(super) async fn read_secret(path: &str) -> Result<String, String> {
    let path = path.to_owned();
    let read = chassis::blocking::run(move || config::read_text(path.as_ref())).await;
    let text = read.map_err(|error| error.to_string())?.map_err(|error| error.to_string())?;
    Ok(text.trim_start_matches('\u{feff}').trim().to_owned())
}

/// Fails if a listing has grown beyond its limits.
pub(super) fn check_listing(pages: usize, items: usize) -> Result<(), String> {
    if pages >= PAGES_MAX {
        return Err(format!("the listing has more than {PAGES_MAX} pages"));
    }
    super::check_targets(items).map(drop)
}

#[cfg(test)]
pub(super) mod tests;
