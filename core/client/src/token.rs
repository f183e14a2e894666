//! Bearer tokens of cloud APIs: requests for them with retries, and a cache.

use std::time::Duration;

use chassis::{Backoff, jitter};
use chrono::DateTime;
use futures::future::BoxFuture;
use http::header::{CONTENT_TYPE, RETRY_AFTER};
use http::{HeaderValue, Method};
use model::TimestampMs;
use serde::Deserialize;
use serde_json::Value;
use tokio::sync::Mutex;
use tokio::time::Instant;
use url::form_urlencoded;

use crate::api::{get, read_success, secret_header};
use crate::{ClientRequest, ClientResponse, HttpClient};

const REQUEST_TIMEOUT: Duration = Duration::from_secs(60);

/// A refresh may need thousands of requests, so one that is throttled or lost must not fail it.
const RETRIES_MAX: usize = 3;
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(500), Duration::from_secs(2));

/// A longer `Retry-After` is left to the next refresh.
const RETRY_AFTER_MAX: Duration = Duration::from_secs(60);

/// Assumed for a token without `expires_in`. The services that cache tokens renew them five minutes before they expire.
const TOKEN_LIFETIME_SECONDS: u64 = 300;

/// Between two attempts to renew a token that is still valid.
const RENEWAL_PAUSE: Duration = Duration::from_secs(60);

/// An access token.
#[derive(Debug)]
pub struct Token {
    /// The value of `Authorization`.
    pub header: HeaderValue,
    issued_at: Instant,
    /// The time for which it is valid after its arrival.
    pub lifetime: Duration,
    /// The end of its lifetime, if the response has that instead of a duration.
    expires_ms: Option<TimestampMs>,
    renewal_age: Duration,
}

/// The token responses of OAuth 2.0, metadata servers and command-line tools.
#[derive(Default, Deserialize)]
#[serde(default)]
struct TokenResponse {
    #[serde(alias = "accessToken", alias = "token")]
    access_token: String,
    /// Seconds, as a number or a string.
    expires_in: Value,
    /// A time in RFC 3339, from the impersonation of a Google service account.
    #[serde(alias = "expireTime")]
    expire_time: Value,
}

/// Renews a token after half of its lifetime, and keeps it for the other half while that fails.
#[derive(Debug, Default)]
pub struct TokenCache(Mutex<Option<Token>>);

impl Token {
    /// Sends a request for a token.
    pub async fn request(client: &HttpClient, request: ClientRequest) -> Result<Self, String> {
        Self::read(&read_success(&mut send(client, request).await?).await?)
    }

    /// Decodes a response with a token.
    pub fn read(json: &[u8]) -> Result<Self, String> {
        // The decoder's error could quote the token.
        let TokenResponse { access_token, expires_in, expire_time } =
            config::json::read(json).unwrap_or_default();
        if access_token.is_empty() {
            return Err("the response is not JSON with an access token".to_owned());
        }
        let seconds = expires_in.as_u64().or_else(|| expires_in.as_str()?.parse().ok());
        let lifetime = Duration::from_secs(seconds.unwrap_or(TOKEN_LIFETIME_SECONDS));
        let expiry = expire_time.as_str().and_then(|text| DateTime::parse_from_rfc3339(text).ok());
        Ok(Self {
            header: secret_header(&format!("Bearer {access_token}"))?,
            issued_at: Instant::now(),
            lifetime,
            expires_ms: expiry.map(|time| time.timestamp_millis()),
            renewal_age: lifetime / 2,
        })
    }

    /// Derives the lifetime from the time of expiry. A time in the past shows a wrong clock, and is ignored.
    pub(crate) fn received_at(self, now_ms: TimestampMs) -> Self {
        let left_ms = self.expires_ms.and_then(|at_ms| u64::try_from(at_ms - now_ms).ok());
        let lifetime = left_ms.map_or(self.lifetime, Duration::from_millis);
        Self { lifetime, renewal_age: lifetime / 2, ..self }
    }

    fn age(&self) -> Duration {
        self.issued_at.elapsed()
    }
}

impl TokenCache {
    /// The value of `Authorization`. `request` runs only if a new token is needed, and concurrent callers wait for it.
    pub async fn header(
        &self,
        request: BoxFuture<'_, Result<Token, String>>,
    ) -> Result<HeaderValue, String> {
        let mut cached = self.0.lock().await;
        if let Some(token) = cached.as_ref().filter(|token| token.age() < token.renewal_age) {
            return Ok(token.header.clone());
        }
        match (request.await, cached.as_mut().filter(|token| token.age() < token.lifetime)) {
            (Ok(token), _) => Ok(cached.insert(token).header.clone()),
            (Err(_), Some(valid)) => {
                valid.renewal_age = valid.lifetime.min(valid.age() + RENEWAL_PAUSE);
                Ok(valid.header.clone())
            }
            (Err(reason), None) => Err(format!("cannot get an access token: {reason}")),
        }
    }

    /// Discards the token.
    pub async fn clear(&self) {
        *self.0.lock().await = None;
    }
}

/// Sends a request, and retries it after transient failures.
pub async fn send(client: &HttpClient, request: ClientRequest) -> Result<ClientResponse, String> {
    let mut backoff = BACKOFF;
    let mut pauses = (0..RETRIES_MAX).map(|_| jitter::spread(backoff.next_delay()));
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

pub(crate) fn post(url: &str, content_type: &'static str, body: String) -> ClientRequest {
    let mut request = ClientRequest { method: Method::POST, body: body.into(), ..get(url.into()) };
    request.headers.insert(CONTENT_TYPE, HeaderValue::from_static(content_type));
    request
}

/// A POST of a form.
pub fn post_form(url: &str, fields: &[(&str, &str)]) -> ClientRequest {
    let body = form_urlencoded::Serializer::new(String::new()).extend_pairs(fields).finish();
    post(url, "application/x-www-form-urlencoded", body)
}

/// The text of a file with credentials, without surrounding white space.
pub async fn read_secret(path: &str) -> Result<String, String> {
    let path = path.to_owned();
    let read = chassis::blocking::run(move || config::read_text(path.as_ref())).await;
    let text = read.map_err(|error| error.to_string())?.map_err(|error| error.to_string())?;
    Ok(text.trim_start_matches('\u{feff}').trim().to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_time_of_expiry_sets_the_lifetime() {
        let response = br#"{"accessToken":"1","expireTime":"1970-01-01T02:00:00Z"}"#;
        let seconds =
            |now_ms| Token::read(response).unwrap().received_at(now_ms).lifetime.as_secs();
        assert_eq!([3_600_000, 9_000_000].map(seconds), [3_600, TOKEN_LIFETIME_SECONDS]);
    }

    #[tokio::test(start_paused = true)]
    async fn a_valid_token_outlasts_failed_renewals() {
        let cache = TokenCache::default();
        let header = async |response: &'static str| {
            cache.header(Box::pin(async move { Token::read(response.as_bytes()) })).await.ok()
        };
        let (first, second) = (r#"{"token":"1","expires_in":600}"#, r#"{"token":"2"}"#);
        for (seconds, response, expected) in [
            (0, first, Some("Bearer 1")),
            (400, "", Some("Bearer 1")),
            (30, second, Some("Bearer 1")),
            (170, "", None),
            (0, second, Some("Bearer 2")),
        ] {
            tokio::time::advance(Duration::from_secs(seconds)).await;
            assert_eq!(header(response).await, expected.map(HeaderValue::from_static));
        }
    }
}
