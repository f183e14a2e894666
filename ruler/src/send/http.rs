//! Services that take notifications by HTTP.

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use ::http::header::{CONTENT_TYPE, RETRY_AFTER};
use ::http::{HeaderMap, HeaderName, HeaderValue, Method};
use alerting::config::receiver::Integration;
use alerting::payload::{HttpAnswer, HttpMessage, Requests};
use bytes::Bytes;
use chassis::Context;
use client::{AwsSigner, ClientError, ClientRequest, ClientResponse, HttpClient};
use config::sections::client::HttpClient as ClientSettings;
use parking_lot::Mutex;
use tokio::time::Instant;

use super::Failure;

/// How much of an answer is read. What services say of a message is short.
const ANSWER_BYTES_MAX: usize = 64 << 10;

/// How long a token is used that a service has given: WeCom's last for two hours.
const ACCESS_TOKEN_LIFETIME: Duration = Duration::from_mins(110);

/// A service, reached as `http_config` says.
pub(super) struct HttpService {
    client: HttpClient,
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
                Some(AwsSigner::new(&settings, "sns", context)?)
            }
            _ => None,
        };
        Ok(Self { client, signer, access_token: Mutex::default() })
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
    ) -> Result<BTreeMap<String, String>, Failure> {
        let delivered = self.send_all(&mut requests).await;
        if delivered.is_err() {
            *self.access_token.lock() = None;
        } else if let Some(token) = requests.access_token() {
            let until = Instant::now() + ACCESS_TOKEN_LIFETIME;
            *self.access_token.lock() = Some((token.to_owned(), until));
        }
        delivered.map(|()| requests.into_kept())
    }

    async fn send_all(&self, requests: &mut Requests<'_>) -> Result<(), Failure> {
        while let Some(message) = requests.next_message() {
            let failed = |error: ClientError| Failure::passing(without_urls(&error.to_string()));
            let mut response = self.client.send(self.request(message)?).await.map_err(failed)?;
            let body = read_body(&mut response).await.map_err(failed)?;
            let content_type = response.headers.get(CONTENT_TYPE);
            let content_type = content_type.map(|value| String::from_utf8_lossy(value.as_bytes()));
            let answer = HttpAnswer {
                status: response.status.as_u16(),
                content_type: content_type.as_deref().unwrap_or_default(),
                body: &String::from_utf8_lossy(&body),
            };
            requests.answer(answer).map_err(|rejection| Failure {
                retry_after: retry_after(&response.headers),
                ..Failure::from(rejection)
            })?;
        }
        Ok(())
    }

    fn request(&self, message: HttpMessage) -> Result<ClientRequest, Failure> {
        let mut request = request(message)?;
        if let Some(signer) = &self.signer {
            // Files with credentials may be on their way.
            if request.url.is_empty() {
                request.url = signer.url().map_err(Failure::passing)?;
            }
            signer.sign(&mut request).map_err(Failure::passing)?;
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
        let mut value = HeaderValue::try_from(value).map_err(|_| {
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

/// The beginning of a body.
async fn read_body(response: &mut ClientResponse) -> Result<Vec<u8>, ClientError> {
    let mut body = Vec::new();
    while let Some(chunk) = response.chunk().await? {
        let room = ANSWER_BYTES_MAX - body.len();
        body.extend_from_slice(&chunk[..chunk.len().min(room)]);
        if body.len() == ANSWER_BYTES_MAX {
            break;
        }
    }
    Ok(body)
}

/// How long a service wants to be left alone, if it says so in seconds.
fn retry_after(headers: &HeaderMap) -> Option<Duration> {
    let seconds = headers.get(RETRY_AFTER)?.to_str().ok()?.trim().parse().ok()?;
    Some(Duration::from_secs(seconds))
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
