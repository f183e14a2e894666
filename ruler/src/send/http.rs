//! Services that take notifications by HTTP.
//!
//! Once a status has arrived, a body that is truncated, too large or late is not an error: the part that arrived is evaluated.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use ::http::header::CONTENT_TYPE;
use ::http::{HeaderMap, HeaderName, HeaderValue, Method, StatusCode};
use alerting::config::receiver::Integration;
use alerting::payload::{HttpAnswer, HttpMessage, Requests};
use bytes::Bytes;
use chassis::Context;
use client::{AwsSigner, ClientError, ClientRequest, ClientResponse, HttpClient, retry_after};
use config::sections::client::HttpClient as ClientSettings;
use model::Clock;
use parking_lot::Mutex;
use tokio::time::{Instant, timeout_at};

use super::{Failure, until};

/// How much of a response is read. Some services echo the message, and Jira lists whole workflows.
const BODY_BYTES_MAX: usize = 1 << 20;

/// How long to wait for a body that serves only an error message, or the reuse of the connection.
const OPTIONAL_BODY_TIMEOUT: Duration = Duration::from_secs(1);

/// How long a token is used that a service has given: WeCom's last for two hours.
const ACCESS_TOKEN_LIFETIME: Duration = Duration::from_mins(110);

/// A service, reached as `http_config` says.
pub(super) struct HttpService {
    client: HttpClient,
    clock: Arc<dyn Clock>,
    /// For services of Amazon.
    signer: Option<AwsSigner>,
    /// What the service has given to prove oneself with, and until when it is used.
    access_token: Mutex<Option<(String, Instant)>>,
}

impl HttpService {
    pub(super) fn new(integration: &Integration, context: &Context) -> Result<Self, String> {
        let usual = ClientSettings::default();
        let settings = integration.http_config().map_or(&usual, |settings| &settings.inline);
        let client = HttpClient::new(settings, context).map_err(|error| error.to_string())?;
        let signer = match integration {
            Integration::Sns(sns) => {
                let settings = sns.sigv4.clone().unwrap_or_default();
                Some(AwsSigner::for_sns(&settings, &client, context)?)
            }
            _ => None,
        };
        Ok(Self {
            client,
            clock: Arc::clone(&context.clock),
            signer,
            access_token: Mutex::default(),
        })
    }

    /// The token that the service has given, unless it has become too old or was not taken.
    pub(super) fn access_token(&self) -> Option<String> {
        let token = self.access_token.lock();
        let token = token.as_ref().filter(|(_, until)| Instant::now() < *until);
        token.map(|(token, _)| token.clone())
    }

    /// Sends one request after another, as long as they are taken. Returns what the last answer leaves to keep.
    pub(super) async fn deliver(
        &self,
        mut requests: Requests<'_>,
        deadline: Instant,
    ) -> Result<BTreeMap<String, String>, Failure> {
        let delivered = self.send_all(&mut requests, deadline).await;
        if delivered.is_err() {
            *self.access_token.lock() = None;
        } else if let Some(token) = requests.access_token() {
            let until = Instant::now() + ACCESS_TOKEN_LIFETIME;
            *self.access_token.lock() = Some((token.to_owned(), until));
        }
        delivered.map(|()| requests.into_kept())
    }

    async fn send_all(
        &self,
        requests: &mut Requests<'_>,
        deadline: Instant,
    ) -> Result<(), Failure> {
        while let Some(message) = requests.next_message() {
            let failed = |error: ClientError| Failure::passing(without_urls(&error.to_string()));
            let sent =
                async { self.client.send(self.request(message).await?).await.map_err(failed) };
            let mut response = until(deadline, sent).await?;
            let body_deadline = match response.status.is_success() && requests.needs_body() {
                true => deadline,
                false => deadline.min(Instant::now() + OPTIONAL_BODY_TIMEOUT),
            };
            let (body, is_complete) = read_body(&mut response, body_deadline).await;
            let content_type = response.headers.get(CONTENT_TYPE);
            let content_type = content_type.map(|value| String::from_utf8_lossy(value.as_bytes()));
            let answer = HttpAnswer {
                status: response.status.as_u16(),
                content_type: content_type.as_deref().unwrap_or_default(),
                body: &String::from_utf8_lossy(&body),
            };
            let outcome = if is_complete {
                requests.answer(answer)
            } else {
                requests.truncated_answer(answer)
            };
            outcome.map_err(|rejection| {
                let retry_after = retry_after(&response.headers, self.clock.now_ms());
                let is_postponed =
                    response.status == StatusCode::TOO_MANY_REQUESTS && retry_after.is_some();
                let is_retryable = rejection.is_retryable || is_postponed;
                Failure { is_retryable, retry_after, ..Failure::from(rejection) }
            })?;
        }
        Ok(())
    }

    async fn request(&self, message: HttpMessage) -> Result<ClientRequest, Failure> {
        let mut request = request(message)?;
        if let Some(signer) = &self.signer {
            // The source of the credentials may recover.
            signer.sign(&mut request).await.map_err(Failure::passing)?;
        }
        Ok(request)
    }
}

impl fmt::Debug for HttpService {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("HttpService").field("client", &self.client).finish_non_exhaustive()
    }
}

fn request(message: HttpMessage) -> Result<ClientRequest, Failure> {
    let mut headers = HeaderMap::new();
    headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
    for (name, value) in message.headers {
        let mut value = HeaderValue::from_bytes(value.as_bytes()).map_err(|_| {
            Failure::lasting(format!("the header {name} would contain a line break"))
        })?;
        value.set_sensitive(true);
        headers.insert(HeaderName::from_static(name), value);
    }
    let method = match message.method {
        "GET" => Method::GET,
        "PUT" => Method::PUT,
        _ => Method::POST,
    };
    let body = Bytes::from(message.body);
    Ok(ClientRequest { method, url: message.url, unix_socket: None, headers, body })
}

/// The part of a body that arrives before the deadline and the size limit, and whether that is all of it.
async fn read_body(response: &mut ClientResponse, deadline: Instant) -> (Vec<u8>, bool) {
    let mut body = Vec::new();
    while body.len() < BODY_BYTES_MAX
        && let Ok(Ok(chunk)) = timeout_at(deadline, response.chunk()).await
    {
        let Some(chunk) = chunk else { return (body, true) };
        body.extend_from_slice(&chunk[..chunk.len().min(BODY_BYTES_MAX - body.len())]);
    }
    (body, false)
}

/// URLs of services are often secrets, and errors of the client name them in quotes.
fn without_urls(text: &str) -> String {
    let mut parts = text.split("\"http");
    let mut shown = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        shown.push_str("\"<redacted>");
        shown.push_str(part.find('"').map_or("", |end| &part[end..]));
    }
    shown
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn errors_name_no_urls() {
        for (text, shown) in [
            ("Post \"https://a/SECRET\": EOF", "Post \"<redacted>\": EOF"),
            (
                "Post \"http://a/S\": Get \"http://b/T\": x",
                "Post \"<redacted>\": Get \"<redacted>\": x",
            ),
            ("Post \"http://a/S", "Post \"<redacted>"),
            ("context deadline exceeded", "context deadline exceeded"),
        ] {
            assert_eq!(without_urls(text), shown);
        }
    }
}
