//! Converts the HTTP response of a route to a gRPC response. The codes are those that OTLP specifies: only
//! `UNAVAILABLE` asks for a retry.

use std::convert::Infallible;

use axum::body::{Body, to_bytes};
use axum::http::header::{CONTENT_TYPE, RETRY_AFTER};
use axum::http::{HeaderMap, HeaderValue, StatusCode};
use axum::response::Response;
use bytes::Bytes;
use http_body_util::StreamBody;
use hyper::body::Frame;
use prost::encoding::{bytes as bytes_field, int32, int64, string};
use tonic::{Code, Status};

use crate::request::REQUEST_ID;
use crate::status::ERROR_ID;

/// The largest message that clients accept by default.
const MESSAGE_BYTES_MAX: usize = 4 << 20;

/// An error message is sent in headers, which clients limit to 8 KiB, after escaping.
const TEXT_BYTES_MAX: usize = 1_000;

pub(super) async fn from_http(response: Response) -> Response {
    let (head, body) = response.into_parts();
    let mut response = match to_bytes(body, MESSAGE_BYTES_MAX).await {
        Ok(message) if head.status.is_success() => success(&message),
        Ok(text) => status(head.status, &head.headers, &String::from_utf8_lossy(&text)).into_http(),
        Err(error) => Status::internal(error.to_string()).into_http(),
    };
    let headers = response.headers_mut();
    headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/grpc"));
    headers.insert("grpc-accept-encoding", HeaderValue::from_static("gzip,zstd,identity"));
    for name in [ERROR_ID, REQUEST_ID] {
        if let Some(id) = head.headers.get(&name) {
            headers.insert(name, id.clone());
        }
    }
    response
}

fn success(message: &[u8]) -> Response {
    let len = u32::try_from(message.len()).expect("the size is limited");
    let framed = [&[0_u8][..], &len.to_be_bytes(), message].concat();
    let mut trailers = HeaderMap::new();
    trailers.insert("grpc-status", HeaderValue::from_static("0"));
    let frames = [Frame::data(Bytes::from(framed)), Frame::trailers(trailers)];
    let frames = futures::stream::iter(frames.map(Ok::<_, Infallible>));
    Response::new(Body::new(StreamBody::new(frames)))
}

fn status(http: StatusCode, headers: &HeaderMap, text: &str) -> Status {
    let code = match http.as_u16() {
        400 => Code::InvalidArgument,
        401 => Code::Unauthenticated,
        403 => Code::PermissionDenied,
        404 | 405 | 415 => Code::Unimplemented,
        413 => Code::ResourceExhausted,
        _ => Code::Unavailable,
    };
    let text = text[..text.floor_char_boundary(TEXT_BYTES_MAX)].trim_end();
    match headers.get(RETRY_AFTER).and_then(|value| value.to_str().ok()?.parse().ok()) {
        Some(wait_s) => Status::with_details(code, text, retry_details(code, text, wait_s).into()),
        None => Status::new(code, text),
    }
}

/// A `google.rpc.Status` whose only detail is a `RetryInfo`.
fn retry_details(code: Code, text: &str, wait_s: i64) -> Vec<u8> {
    let [mut delay, mut retry, mut detail, mut status]: [Vec<u8>; 4] = Default::default();
    int64::encode(1, &wait_s, &mut delay);
    bytes_field::encode(1, &delay, &mut retry);
    string::encode(1, &"type.googleapis.com/google.rpc.RetryInfo".to_owned(), &mut detail);
    bytes_field::encode(2, &retry, &mut detail);
    int32::encode(1, &i32::from(code), &mut status);
    string::encode(2, &text.to_owned(), &mut status);
    bytes_field::encode(3, &detail, &mut status);
    status
}
