//! Reads the HTTP response of an endpoint piece by piece.

use std::io::Write;

use bytes::{Buf, Bytes};
use chassis::status::WARNING;
use client::{ClientRequest, ClientResponse};
use flate2::write::GzDecoder;
use serde::Deserialize;

use crate::charge::Charge;
use crate::error::excerpt;
use crate::{Endpoint, SourceError};

/// The beginning of the warning that says where the archive ends, if a querier reads nothing else.
pub const ONLY_ARCHIVE_WARNING: &str = "this querier reads only the archive";

/// How much of an error's body is read.
const ERROR_BYTES_MAX: usize = 16 << 10;

/// The largest body that is buffered. A probe has no query whose memory limit would bound it.
const BODY_BYTES_MAX: usize = 64 << 20;

/// After so many bytes the task yields, so that timeouts and other connections are served.
pub(crate) const YIELD_BYTES: usize = 128 << 10;

/// A response whose body is being read.
pub(crate) struct Response<'a> {
    endpoint: &'a Endpoint,
    inner: ClientResponse,
    gzip: Option<Box<GzDecoder<Vec<u8>>>>,
    compressed: Bytes,
    bytes_since_yield: usize,
    /// Received so far.
    pub(crate) bytes: u64,
}

#[derive(Deserialize)]
struct ErrorBody {
    error: String,
}

impl<'a> Response<'a> {
    /// Fails unless the status is 2xx.
    pub(crate) async fn send(
        endpoint: &'a Endpoint,
        request: ClientRequest,
    ) -> Result<Self, SourceError> {
        Self::send_unchecked(endpoint, request).await?.check_status().await
    }

    pub(crate) async fn send_unchecked(
        endpoint: &'a Endpoint,
        request: ClientRequest,
    ) -> Result<Self, SourceError> {
        let inner = endpoint.http().send(request).await?;
        let mut response = Self {
            endpoint,
            inner,
            gzip: None,
            compressed: Bytes::new(),
            bytes_since_yield: 0,
            bytes: 0,
        };
        if response.header("content-encoding") == Some("gzip") {
            response.gzip = Some(Box::new(GzDecoder::new(vec![])));
        }
        Ok(response)
    }

    pub(crate) async fn check_status(mut self) -> Result<Self, SourceError> {
        let status = self.inner.status;
        if status.is_success() {
            return Ok(self);
        }
        Err(SourceError::Status { status: status.as_u16(), message: self.message().await })
    }

    pub(crate) fn header(&self, name: &str) -> Option<&str> {
        self.inner.headers.get(name)?.to_str().ok()
    }

    /// Why a Varve may have left out samples. A source of archived samples is expected to lack recent ones.
    pub(crate) fn warnings(&self) -> impl Iterator<Item = &str> {
        let warnings = self.inner.headers.get_all(WARNING).iter();
        warnings
            .filter_map(|it| it.to_str().ok())
            .filter(|it| !it.starts_with(ONLY_ARCHIVE_WARNING))
    }

    pub(crate) fn content_type(&self) -> &str {
        self.header("content-type").unwrap_or_default()
    }

    /// Whether HTTP distinguishes the end of the body from a lost connection. Call this before reading.
    pub(crate) fn has_framing(&self) -> bool {
        self.inner.is_multiplexed()
            || self.header("content-length").or(self.header("transfer-encoding")).is_some()
    }

    /// The next piece of the body, which may be empty; `None` at its end.
    pub(crate) async fn chunk(&mut self) -> Result<Option<Bytes>, SourceError> {
        if self.bytes_since_yield >= YIELD_BYTES {
            self.bytes_since_yield = 0;
            tokio::task::yield_now().await;
        }
        let piece = match self.gzip.take() {
            Some(gzip) => Some(self.inflate(gzip).await?),
            None => self.receive().await?,
        };
        self.bytes_since_yield += piece.as_ref().map_or(0, Bytes::len);
        Ok(piece)
    }

    /// The whole body.
    pub(crate) async fn body(&mut self, charge: &mut Charge) -> Result<Vec<u8>, SourceError> {
        let mut body = vec![];
        while let Some(piece) = self.chunk().await? {
            if body.len() > BODY_BYTES_MAX {
                return Err(SourceError::invalid(format!("it exceeds {BODY_BYTES_MAX} bytes")));
            }
            charge.grow(piece.len())?;
            body.extend_from_slice(&piece);
        }
        Ok(body)
    }

    async fn receive(&mut self) -> Result<Option<Bytes>, SourceError> {
        let piece = self.inner.chunk().await.map_err(|error| {
            SourceError::Unavailable(format!(
                "the response ended early, after {} bytes: {error}",
                self.bytes
            ))
        })?;
        let bytes = piece.as_ref().map_or(0, Bytes::len) as u64;
        self.bytes += bytes;
        self.endpoint.count_received(bytes);
        Ok(piece)
    }

    /// One write fills the decoder's small buffer at most once, whatever the compression ratio.
    async fn inflate(&mut self, mut gzip: Box<GzDecoder<Vec<u8>>>) -> Result<Bytes, SourceError> {
        while self.compressed.is_empty() {
            match self.receive().await? {
                Some(piece) => self.compressed = piece,
                None => return gzip.finish().map(Bytes::from).map_err(SourceError::invalid),
            }
        }
        match gzip.write(&self.compressed).map_err(SourceError::invalid)? {
            0 => return Err(SourceError::invalid("data follows the gzip stream")),
            used => self.compressed.advance(used),
        }
        let piece = std::mem::take(gzip.get_mut());
        self.gzip = Some(gzip);
        Ok(piece.into())
    }

    async fn message(&mut self) -> String {
        if self.inner.status.is_redirection() {
            return "redirects are not followed; configure the final URL".into();
        }
        let mut body = vec![];
        while body.len() < ERROR_BYTES_MAX
            && !self.content_type().starts_with("text/html")
            && let Ok(Some(piece)) = self.chunk().await
        {
            body.extend_from_slice(&piece);
        }
        match serde_json::from_slice(&body) {
            Ok(ErrorBody { error }) => excerpt(&error),
            Err(_) if body.is_empty() => {
                self.inner.status.canonical_reason().unwrap_or("no message").into()
            }
            Err(_) => excerpt(&String::from_utf8_lossy(&body)),
        }
    }
}
