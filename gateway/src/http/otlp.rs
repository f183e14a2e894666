//! The OTLP routes. HTTP and gRPC differ only in how a message is framed and how an error is encoded.
//!
//! Unlike remote write, a request with rejected points succeeds, and the response counts them. The status is never
//! 500, which exporters do not retry.

mod encoding;

use std::sync::Arc;

use axum::extract::{Request, State};
use axum::http::HeaderName;
use axum::response::Response;
use axum::routing::post;
use chassis::access::Right;
use chassis::{Routes, tenant};
use model::{Failure, FailureKind, TenantId};
use otlp::json::{JsonError, Transcoder};

use self::encoding::Encoding;
use super::buffers::RequestBuffers;
use super::decompression::Codec;
use super::plain::Received;
use super::rejection_log::Sender;
use super::response::RequestError;
use super::{WriteApi, body, warnings};
use crate::distribute::WriteOutcome;
use crate::labels::LabelLimits;
use crate::otlp::OtlpSource;

/// The standard path, Prometheus' and Mimir's.
const PATHS: [&str; 3] = ["/v1/metrics", "/api/v1/otlp/v1/metrics", "/otlp/v1/metrics"];

const GRPC_METHOD: &str = "/opentelemetry.proto.collector.metrics.v1.MetricsService/Export";
const GRPC_ENCODING: HeaderName = HeaderName::from_static("grpc-encoding");
/// A compression flag and the length precede a gRPC message.
const GRPC_PREFIX_BYTES: usize = 5;

pub(super) fn routes() -> Routes<Arc<WriteApi>> {
    PATHS
        .iter()
        .fold(Routes::new(), |routes, path| routes.route(path, Right::Write, post(over_http)))
}

/// The methods of the gRPC port.
pub(crate) fn grpc_methods(api: Arc<WriteApi>) -> Routes {
    Routes::new().route(GRPC_METHOD, Right::Write, post(over_grpc)).with_state(api)
}

async fn over_http(State(api): State<Arc<WriteApi>>, request: Request) -> Response {
    let encoding = Encoding::of(request.headers(), &[Encoding::Protobuf, Encoding::Json]);
    api.export(request, encoding).await
}

async fn over_grpc(State(api): State<Arc<WriteApi>>, request: Request) -> Response {
    let encoding = Encoding::of(request.headers(), &[Encoding::Grpc]);
    api.export(request, encoding).await
}

impl WriteApi {
    async fn export(&self, request: Request, encoding: Result<Encoding, Failure>) -> Response {
        let tenant = tenant::of(&request, self.config.tenancy_enabled);
        let sender = Sender::of(&request, tenant.as_ref().ok().cloned());
        let response = match encoding {
            Ok(encoding) => {
                let result = self.store_otlp(request, encoding, tenant).await;
                self.log_result(&sender, result.as_ref().map(|(outcome, _)| outcome));
                match result {
                    Ok((outcome, points)) => encoding.success(points, &outcome),
                    Err(error) => encoding.error(error),
                }
            }
            Err(failure) => {
                let error = RequestError::from(failure);
                self.log_result(&sender, Err(&error));
                error.into_text()
            }
        };
        self.metrics.count_request(response.status());
        response
    }

    /// Also returns the number of rejected data points.
    async fn store_otlp(
        &self,
        request: Request,
        encoding: Encoding,
        tenant: Result<TenantId, Failure>,
    ) -> Result<(WriteOutcome, u64), RequestError> {
        let sizes = self.config.otlp_sizes();
        let ignored = [self.tenant_warning(&request), warnings::extra_label(&request)];
        let mut received = match encoding {
            Encoding::Grpc => self.receive_grpc(request, tenant).await?,
            Encoding::Protobuf | Encoding::Json => self.receive(request, tenant, sizes).await?,
        };
        if encoding == Encoding::Json {
            transcode(&mut received, sizes.decoded_bytes_max).await?;
        }
        let (tenant, body, partitions, lease) = received.parts();
        let limits = self.request_limits(tenant);
        let options = self.otlp_options.get();
        let label_limits = LabelLimits::of_target_info(&self.distributor.limits().of(tenant));
        let mut source =
            OtlpSource::new(body, &options, limits, label_limits, &self.recent_metadata);
        let mut outcome = self.distribute(tenant, &mut source, partitions, lease).await?;
        let (detector, origins) = (&self.merge_detector, &self.distributor.cache().origins);
        outcome.warnings.extend(source.warnings(tenant, &outcome.rejections, detector, origins));
        outcome.warnings.extend(ignored.into_iter().flatten());
        let rejected_points = source.finish(&outcome.rejections);
        Ok((outcome, rejected_points))
    }

    async fn receive_grpc(
        &self,
        request: Request,
        tenant: Result<TenantId, Failure>,
    ) -> Result<Received<'_>, RequestError> {
        let declared = Codec::of(request.headers(), GRPC_ENCODING)?;
        let sizes = self.config.otlp_sizes();
        let mut received = self.receive_compressed(request, tenant, sizes).await?;
        let compression = remove_grpc_prefix(&mut received.buffers.compressed, declared)?;
        self.decompress(&mut received, compression, sizes).await?;
        Ok(received)
    }
}

/// Returns the compression of the message. A client may send it uncompressed, whatever it has `declared`.
fn remove_grpc_prefix(
    body: &mut Vec<u8>,
    declared: Option<Codec>,
) -> Result<Option<Codec>, Failure> {
    let Some((&[flag, a, b, c, d], message)) = body.split_first_chunk::<GRPC_PREFIX_BYTES>() else {
        return Err(not_otlp("the gRPC call has no message"));
    };
    if u32::try_from(message.len()) != Ok(u32::from_be_bytes([a, b, c, d])) {
        return Err(not_otlp("the gRPC call must have exactly one complete message"));
    }
    body.drain(..GRPC_PREFIX_BYTES);
    match (flag, declared) {
        (0, _) => Ok(None),
        (1, Some(_)) => Ok(declared),
        _ => Err(not_otlp("the compression flag of the gRPC message does not match grpc-encoding")),
    }
}

/// Replaces a JSON body with its protobuf.
async fn transcode(received: &mut Received<'_>, bytes_max: usize) -> Result<(), Failure> {
    let RequestBuffers { compressed: spare, decoded, .. } = &mut *received.buffers;
    // Only long lists of one-digit numbers are larger as protobuf.
    let mut reserved = decoded.len();
    received.lease.extend(reserved)?;
    let mut transcoder = Transcoder::new(decoded, bytes_max, spare);
    loop {
        let has_more = transcoder.step().map_err(|error| match error {
            JsonError::TooLarge => body::decoded_too_large(bytes_max),
            error => not_otlp(&format!("cannot decode the OTLP/JSON request: {error}")),
        })?;
        let excess = transcoder.written_bytes().saturating_sub(reserved);
        received.lease.extend(excess)?;
        reserved += excess;
        if !has_more {
            break;
        }
        tokio::task::yield_now().await;
    }
    std::mem::swap(spare, decoded);
    Ok(())
}

fn not_otlp(text: &str) -> Failure {
    Failure::new(FailureKind::Invalid, "err-varve-not-otlp", text.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_grpc_body_is_exactly_one_message() {
        let (plain, gzip) = (None, Some(Codec::Gzip));
        for (mut body, declared, expected) in [
            (vec![0, 0, 0, 0, 0], plain, Some((plain, vec![]))),
            (vec![0, 0, 0, 0, 1, 7], gzip, Some((plain, vec![7]))),
            (vec![1, 0, 0, 0, 1, 7], gzip, Some((gzip, vec![7]))),
            (vec![1, 0, 0, 0, 1, 7], plain, None),
            (vec![2, 0, 0, 0, 1, 7], gzip, None),
            (vec![0, 255, 255, 255, 255, 7], plain, None),
            (vec![0; 10], plain, None),
            (vec![0; 4], plain, None),
        ] {
            let compression = remove_grpc_prefix(&mut body, declared).ok();
            assert_eq!(compression.map(|compression| (compression, body)), expected);
        }
    }
}
