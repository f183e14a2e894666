//! Receives requests whose body is uncompressed, gzip or zstd: those of all protocols except remote write.

use axum::extract::Request;
use axum::http::header::CONTENT_ENCODING;
use axum::http::{HeaderMap, HeaderName, HeaderValue};
use chassis::server::check_web_page;
use model::{Failure, FailureKind, TenantId};

use super::WriteApi;
use super::body::{self, Lease};
use super::buffers::{Loan, RequestBuffers};
use super::decompression::Codec;
use super::response::RequestError;
use crate::config::RequestSizes;
use crate::distribute::sharder::PartitionBuffers;

/// A request that is in memory.
#[derive(Debug)]
pub(super) struct Received<'a> {
    pub(super) tenant: TenantId,
    pub(super) buffers: Loan<'a>,
    /// Dropped after the buffers, so that no other request gets their memory before it is freed.
    pub(super) lease: Lease<'a>,
}

impl Codec {
    /// Reads the header `name`; `None` if the body is not compressed.
    pub(super) fn of(headers: &HeaderMap, name: HeaderName) -> Result<Option<Self>, Failure> {
        let value = headers.get(name).map(HeaderValue::as_bytes).unwrap_or_default();
        let is = |known: &str| value.eq_ignore_ascii_case(known.as_bytes());
        if is("") || is("identity") {
            return Ok(None);
        }
        if is("gzip") || is("x-gzip") {
            return Ok(Some(Self::Gzip));
        }
        if is("zstd") {
            return Ok(Some(Self::Zstd));
        }
        let remedy = match is("snappy") {
            true => {
                "send remote write to /api/v1/write; this path accepts gzip, zstd or no compression"
            }
            false => "use gzip, zstd or no compression",
        };
        let value = String::from_utf8_lossy(value);
        let text = format!("compression \"{value:.100}\" is not supported; {remedy}");
        Err(Failure::new(FailureKind::Unsupported, "err-varve-unsupported-encoding", text))
    }
}

impl<'a> Received<'a> {
    /// The tenant, the decompressed body, and what is needed to distribute it.
    pub(super) fn parts(
        &mut self,
    ) -> (&TenantId, &mut Vec<u8>, &mut PartitionBuffers, &mut Lease<'a>) {
        let RequestBuffers { decoded, partitions, .. } = &mut *self.buffers;
        (&self.tenant, decoded, partitions, &mut self.lease)
    }
}

impl WriteApi {
    /// Checks the origin and the tenant's rate, then reads and decompresses the body within the limits.
    pub(super) async fn receive(
        &self,
        request: Request,
        tenant: Result<TenantId, Failure>,
        sizes: RequestSizes,
    ) -> Result<Received<'_>, RequestError> {
        let compression = Codec::of(request.headers(), CONTENT_ENCODING)?;
        let mut received = self.receive_compressed(request, tenant, sizes).await?;
        self.decompress(&mut received, compression, sizes).await?;
        Ok(received)
    }

    /// The first half of [`Self::receive`]: the body is in [`RequestBuffers::compressed`].
    pub(super) async fn receive_compressed(
        &self,
        request: Request,
        tenant: Result<TenantId, Failure>,
        sizes: RequestSizes,
    ) -> Result<Received<'_>, RequestError> {
        check_web_page(request.headers(), self.config.cors_origin.as_ref())?;
        self.read(request, tenant?, sizes).await
    }

    /// The second half of [`Self::receive`].
    pub(super) async fn decompress(
        &self,
        received: &mut Received<'_>,
        compression: Option<Codec>,
        sizes: RequestSizes,
    ) -> Result<(), Failure> {
        let RequestBuffers { compressed, decoded, .. } = &mut *received.buffers;
        let (sent_bytes, bytes_max) = (compressed.len(), sizes.decoded_bytes_max);
        match compression {
            Some(codec) => {
                codec.decompress(compressed, bytes_max, &mut received.lease, decoded).await?;
            }
            None if sent_bytes > bytes_max => {
                return Err(body::decoded_too_large(bytes_max));
            }
            None => std::mem::swap(compressed, decoded),
        }
        self.metrics.count_bytes(sent_bytes, decoded.len());
        Ok(())
    }
}
