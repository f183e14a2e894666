//! Requests a target's page, and receives it without decompressing it. Errors use Prometheus' wording.

use std::io::Read;
use std::time::Duration;

use axum::http::{StatusCode, header};
use bytes::Bytes;
use chassis::memory::MemoryLevel;
use client::ClientResponse;
use flate2::read::MultiGzDecoder;
use tokio::time::Instant;

use super::body_room::BodyLease;
use super::page::{Page, PageError};
use super::target::Target;
use crate::exposition::Format;

/// Bytes that are set aside for a body because its head says so.
const DECLARED_BYTES_MAX: usize = 64 << 10;

/// What gzip adds to a page that it cannot make smaller: a head, and some bytes a block.
const GZIP_HEAD: u64 = 1 << 10;
const GZIP_PARTS: u64 = 256;

/// A timeout mentions a wait for memory of at least this long, even if it occurs while reading from the target.
const REPORTED_WAIT_MIN: Duration = Duration::from_millis(500);

/// Requests the page of a target, within its timeout.
pub(super) async fn fetch(target: &Target, lease: &mut BodyLease<'_>) -> Result<Page, PageError> {
    let deadline = Instant::now() + target.timeout;
    let client = target.job.client().map_err(no_page)?;
    let answer = client.send_by(target.request(), deadline).await;
    let mut response = answer.map_err(no_page)?;
    if response.status != StatusCode::OK {
        let hint = match expects_tls(&mut response).await {
            true => "; the target expects TLS, so set `scheme: https`",
            false if response.status == StatusCode::FORBIDDEN => {
                "; check the permissions of the job's credentials (a Varve target requires `cluster`)"
            }
            false => "",
        };
        return Err(no_page(format!(
            "server returned HTTP status {}{hint}",
            response.status_text()
        )));
    }
    let encoding = response.headers.get(header::CONTENT_ENCODING);
    let is_gzip = encoding.is_some_and(|encoding| encoding == "gzip");
    let bytes_max = target.job.settings.request.body_bytes_max;
    let limit = BodyLimit { bytes_max, is_gzip };
    let body = read_body(&mut response, limit, lease, deadline).await?;
    let content_type = response.headers.get(header::CONTENT_TYPE);
    let content_type = content_type.map(|value| String::from_utf8_lossy(value.as_bytes()));
    let fallback = target.job.settings.request.fallback_protocol;
    match Format::of(content_type.as_deref().unwrap_or_default(), fallback) {
        Ok(format) => Ok(Page { body, is_gzip, format }),
        // A page without a byte needs no format: the target exposes nothing.
        Err(_) if is_empty(&body, is_gzip) => Ok(Page { body, is_gzip, format: Format::Text }),
        Err(error) if content_type.as_deref().is_some_and(|it| it.starts_with("text/html")) => {
            Err(no_page(format!("{error}; this is a web page, so check the port and metrics_path")))
        }
        Err(error) => Err(no_page(error)),
    }
}

/// Go, nginx and Varve answer plain HTTP on a TLS port with 400, and a text that names HTTPS.
async fn expects_tls(response: &mut ClientResponse) -> bool {
    if response.status != StatusCode::BAD_REQUEST {
        return false;
    }
    let text = response.chunk().await.ok().flatten().unwrap_or_default();
    text.windows(5).any(|word| word == b"HTTPS")
}

/// `body_size_limit`, 0 for none.
#[derive(Debug, Clone, Copy)]
struct BodyLimit {
    bytes_max: u64,
    is_gzip: bool,
}

impl BodyLimit {
    /// Whether a body of which so much has come is too long, whatever it unpacks to. As many bytes as the limit are too
    /// many already.
    const fn is_exceeded(self, bytes: u64) -> bool {
        let gzip = if self.is_gzip { self.bytes_max / GZIP_PARTS + GZIP_HEAD } else { 0 };
        self.bytes_max > 0 && bytes >= self.bytes_max.saturating_add(gzip)
    }
}

async fn read_body(
    response: &mut ClientResponse,
    limit: BodyLimit,
    lease: &mut BodyLease<'_>,
    deadline: Instant,
) -> Result<Bytes, PageError> {
    let page_bytes_max = lease.room.page_bytes_max;
    let declared = response.headers.get(header::CONTENT_LENGTH);
    let declared = declared.and_then(|length| length.to_str().ok()?.parse::<usize>().ok());
    lease.declared_bytes = declared.unwrap_or_default();
    // A target may declare more than it sends.
    let mut body = Vec::with_capacity(lease.declared_bytes.min(DECLARED_BYTES_MAX));
    let mut memory = lease.room.memory.lease_up_to(MemoryLevel::Writes);
    loop {
        let chunk = match response.chunk().await {
            Ok(Some(chunk)) => chunk,
            Ok(None) => break,
            Err(_) if lease.waited >= REPORTED_WAIT_MIN && Instant::now() >= deadline => {
                return Err(memory_timeout(lease.waited));
            }
            Err(error) => return Err(no_page(error)),
        };
        let bytes = (body.len() + chunk.len()) as u64;
        if limit.is_exceeded(bytes) {
            return Err(PageError::BodyLimit);
        }
        if bytes > page_bytes_max {
            return Err(no_page(format!(
                "page is larger than {page_bytes_max} bytes: raise --gateway.in-flight-bytes-max, or have the target \
                 expose less"
            )));
        }
        // A buffer that grows is copied.
        memory.cover(body.len() + chunk.len())?;
        if !lease.extend(chunk.len(), deadline).await {
            return Err(memory_timeout(lease.waited));
        }
        body.extend_from_slice(&chunk);
    }
    // The page is kept until the next one comes.
    body.shrink_to_fit();
    Ok(Bytes::from(body))
}

fn memory_timeout(waited: Duration) -> PageError {
    no_page(format!(
        "context deadline exceeded after {waited:.1?} of waiting for memory that other scrapes hold; set body_size_limit \
         for jobs with large, slow responses, or add memory or gateways"
    ))
}

fn no_page(reason: impl ToString) -> PageError {
    PageError::NoPage(reason.to_string())
}

fn is_empty(body: &[u8], is_gzip: bool) -> bool {
    let mut first = [0];
    body.is_empty() || (is_gzip && MultiGzDecoder::new(body).read(&mut first).is_ok_and(|n| n == 0))
}
