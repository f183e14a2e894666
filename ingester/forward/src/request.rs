//! One request to a remote storage, and what its answer means.
//!
//! | answer | meaning |
//! |---|---|
//! | 2xx | taken |
//! | none, 5xx, with `retry_on_http_429` also 429 | another try may work |
//! | 415 to a request of 2.0 | the server knows 1.0 only |
//! | 2xx to a request of 2.0 that does not say how much is stored | the same: it has read an empty request of 1.0 |
//! | 400, 409 | rejected, possibly because of [duplicates](crate::takeover) |
//! | anything else | no other try would work |

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use chassis::Context;
use client::{AwsSigner, ClientRequest, ClientResponse, HttpClient, retry_after};
use config::values::redacted_url;
use http::header::{CONTENT_ENCODING, CONTENT_TYPE};
use http::{HeaderMap, HeaderValue, Method, StatusCode};
use model::forwarded::FORWARDED_BY_HEADER;
use model::{Clock, TenantId};
use tokio::time::Instant;

use crate::metrics::Counts;
use crate::settings::{MessageVersion, RemoteStorageSettings, TENANT_HEADER};

/// How much of an answer is read if it is an error. Prometheus reads as much.
const ERROR_BYTES_MAX: usize = 1_024;

/// How much a server has stored, by its headers.
const WRITTEN_HEADERS: [&str; 3] = [
    "x-prometheus-remote-write-samples-written",
    "x-prometheus-remote-write-exemplars-written",
    "x-prometheus-remote-write-histograms-written",
];

/// The errors with which Prometheus, Mimir and Varve reject a repetition. "duplicate sample for timestamp" is not one:
/// it means that the values differ.
const OUT_OF_ORDER_TEXTS: [&str; 4] = [
    "out of order sample",
    "out of order exemplar",
    "err-mimir-sample-out-of-order",
    "err-varve-out-of-order-exemplar",
];

/// Sends requests to one storage.
#[derive(Debug)]
pub(crate) struct Requests {
    settings: Arc<RemoteStorageSettings>,
    client: HttpClient,
    signer: Option<AwsSigner>,
    clock: Arc<dyn Clock>,
    /// This cluster.
    cluster: HeaderValue,
}

/// What a server has made of a request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Outcome {
    /// It has it.
    Taken,
    /// It may take it later: after this time, if it says one.
    Failed { reason: String, after: Option<Duration> },
    /// The request is permanently rejected, except for the `written` samples.
    Refused { reason: String, written: Counts, kind: RejectionKind },
    /// It does not know 2.0.
    KnowsV1Only,
}

/// The server's objection to a rejected request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum RejectionKind {
    /// The server has newer samples of the series, as it does for duplicates.
    OutOfOrder,
    /// Some samples are too old or invalid, or the reason is unknown.
    Samples,
    /// The request is rejected regardless of its samples.
    Request,
}

impl RejectionKind {
    /// Classifies a response by its text, because remote write has no error codes, and Prometheus responds with 400 to
    /// duplicate, too old and invalid samples alike.
    fn of(status: StatusCode, text: &str) -> Self {
        if !matches!(status, StatusCode::BAD_REQUEST | StatusCode::CONFLICT) {
            return Self::Request;
        }
        // With remote write 2.0, Prometheus returns a line per rejected sample.
        let is_out_of_order = |line: &str| OUT_OF_ORDER_TEXTS.iter().any(|it| line.contains(it));
        if !text.is_empty() && text.lines().all(is_out_of_order) {
            Self::OutOfOrder
        } else {
            Self::Samples
        }
    }
}

impl Requests {
    /// # Errors
    /// When the section asks for a client that cannot be.
    pub(crate) fn new(
        settings: &Arc<RemoteStorageSettings>,
        cluster: &str,
        context: &Context,
    ) -> Result<Self, String> {
        let mut client = settings.access.client.clone();
        // As in Prometheus: with HTTP/2, all shards would reach one server behind a load balancer.
        client.enable_http2.get_or_insert(false);
        let client = HttpClient::new(&client, context);
        let client = client.map_err(|error| error.to_string())?;
        let signer = settings.access.signer(context)?;
        let cluster = HeaderValue::try_from(cluster).unwrap_or(HeaderValue::from_static(""));
        let (settings, clock) = (Arc::clone(settings), Arc::clone(&context.clock));
        Ok(Self { settings, client, signer, clock, cluster })
    }

    /// Sends a compressed message. `attempt` is how often that was tried before.
    pub(crate) async fn send(
        &self,
        version: MessageVersion,
        tenant: &TenantId,
        body: Vec<u8>,
        attempt: u32,
    ) -> Outcome {
        let mut request = ClientRequest {
            method: Method::POST,
            url: self.settings.url.as_ref().to_owned(),
            unix_socket: None,
            headers: self.headers(version, tenant, attempt),
            body: Bytes::from(body),
        };
        if let Some(signer) = &self.signer
            && let Err(reason) = signer.sign(&mut request).await
        {
            return Outcome::Failed { reason, after: None };
        }
        let deadline = Instant::now() + self.settings.timeout;
        match self.client.send_by(request, deadline).await {
            Ok(response) => self.outcome(version, response).await,
            Err(error) => {
                // The error quotes the URL, or that of a redirect.
                let parts: Vec<String> = error.to_string().split('"').map(redacted_url).collect();
                Outcome::Failed { reason: parts.join("\""), after: None }
            }
        }
    }

    fn headers(&self, version: MessageVersion, tenant: &TenantId, attempt: u32) -> HeaderMap {
        let mut headers = self.settings.headers.clone();
        let (content_type, number) = match version {
            MessageVersion::V1 => ("application/x-protobuf", "0.1.0"),
            MessageVersion::V2 => {
                ("application/x-protobuf;proto=io.prometheus.write.v2.Request", "2.0.0")
            }
        };
        headers.insert(CONTENT_TYPE, HeaderValue::from_static(content_type));
        headers.insert(CONTENT_ENCODING, HeaderValue::from_static("snappy"));
        headers.insert("x-prometheus-remote-write-version", HeaderValue::from_static(number));
        headers.insert(FORWARDED_BY_HEADER, self.cluster.clone());
        if attempt > 0 {
            headers.insert("retry-attempt", HeaderValue::from(attempt));
        }
        if self.settings.has_tenants
            && let Ok(tenant) = HeaderValue::try_from(tenant.as_str())
        {
            headers.insert(TENANT_HEADER, tenant);
        }
        headers
    }

    async fn outcome(&self, version: MessageVersion, mut response: ClientResponse) -> Outcome {
        let (status, is_v2) = (response.status, version == MessageVersion::V2);
        let written = written(&response.headers);
        if status.is_success() {
            // 202 stands for "later", so there is nothing to be told yet.
            let is_told = written.is_some() || status == StatusCode::ACCEPTED;
            return if is_v2 && !is_told { Outcome::KnowsV1Only } else { Outcome::Taken };
        }
        if is_v2 && status == StatusCode::UNSUPPORTED_MEDIA_TYPE {
            return Outcome::KnowsV1Only;
        }
        let text = error_text(&mut response).await;
        let reason = format!("server returned HTTP status {}: {text}", response.status_text());
        let is_busy = status == StatusCode::TOO_MANY_REQUESTS && self.settings.queue.repeats_on_429;
        if status.is_server_error() || is_busy {
            let after = retry_after(&response.headers, self.clock.now_ms());
            return Outcome::Failed { reason, after: after.filter(|delay| !delay.is_zero()) };
        }
        let kind = RejectionKind::of(status, &text);
        Outcome::Refused { reason, written: written.unwrap_or_default(), kind }
    }
}

/// What the server says to have stored, if it says anything.
fn written(headers: &HeaderMap) -> Option<Counts> {
    let count = |name| headers.get(name)?.to_str().ok()?.parse::<u64>().ok();
    let counts = WRITTEN_HEADERS.map(count);
    let is_told = counts.iter().any(Option::is_some);
    is_told.then(|| Counts(counts.map(Option::unwrap_or_default)))
}

/// Reads the beginning of an error.
async fn error_text(response: &mut ClientResponse) -> String {
    let mut body = Vec::new();
    while body.len() < ERROR_BYTES_MAX
        && let Ok(Some(chunk)) = response.chunk().await
    {
        body.extend_from_slice(&chunk);
    }
    excerpt(&body)
}

/// Shortens a long error, at the end of a line if possible, because a partial line cannot be classified.
fn excerpt(body: &[u8]) -> String {
    let end = body.get(..ERROR_BYTES_MAX).map_or(body.len(), |start| {
        start.iter().rposition(|byte| *byte == b'\n').unwrap_or(ERROR_BYTES_MAX)
    });
    String::from_utf8_lossy(&body[..end]).trim_end().to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_rejection_is_out_of_order_only_if_every_complete_line_says_so() {
        let kind =
            |body: &str| RejectionKind::of(StatusCode::BAD_REQUEST, &excerpt(body.as_bytes()));
        for count in [1, 2, 100] {
            assert_eq!(kind(&"out of order sample\n".repeat(count)), RejectionKind::OutOfOrder);
        }
        for body in [
            "",
            "too old sample",
            "duplicate sample for timestamp",
            "out of order sample\nout of bounds\n",
        ] {
            assert_eq!(kind(body), RejectionKind::Samples, "{body}");
        }
    }
}
