//! Fuzz targets: requests pass through the router to partitions that check each frame.

use std::sync::Arc;

use axum::body::{Body, to_bytes};
use axum::http::{Request, StatusCode};
use chassis::Context;
use model::clock::ManualClock;
use model::varint::put_uvarint;
use tower::ServiceExt as _;

use crate::partitions::Partitions;
use crate::{Config, Gateway};

/// A route that takes one format.
#[derive(Debug, Clone, Copy)]
pub struct FuzzedRoute {
    path: &'static str,
    content_type: &'static str,
    /// Makes a valid body.
    pub seed: fn() -> Vec<u8>,
}

const PROTOBUF: &str = "application/x-protobuf";
const WRITE_PATH: &str = "/api/v1/write";
const OTLP: &[u8] = include_bytes!("fuzz/request.json");
const INFLUX_LINES: &str = "# note\nm\\ 1,a=b\\,c,d=e f=1.5e3,g=-2i,h=3u,s=\"x\\\"\ny\",value=t 1700000000000\r\nm f=1\nm,a=b f=2 7\n";
const PAGE: &str = "# HELP h a\\nb\n# TYPE h histogram\nh_bucket{le=\"1\",a=\"b\\\"\"} 1\nh_sum 1.5 1700000000000\n{\"a.b\"} NaN\n";

/// Remote write 1.0.
pub const WRITE_V1: FuzzedRoute =
    FuzzedRoute { path: WRITE_PATH, content_type: PROTOBUF, seed: write_v1 };
/// Remote write 2.0.
pub const WRITE_V2: FuzzedRoute = FuzzedRoute {
    path: WRITE_PATH,
    content_type: "application/x-protobuf;proto=io.prometheus.write.v2.Request",
    seed: write_v2,
};
/// OTLP in protobuf.
pub const OTLP_PROTOBUF: FuzzedRoute =
    FuzzedRoute { path: "/v1/metrics", content_type: PROTOBUF, seed: otlp_protobuf };
/// OTLP in JSON.
pub const OTLP_JSON: FuzzedRoute =
    FuzzedRoute { path: "/v1/metrics", content_type: "application/json", seed: || OTLP.into() };
/// Influx's line protocol.
pub const INFLUX: FuzzedRoute = FuzzedRoute {
    path: "/write?timestamp=9&extra_label=d=x",
    content_type: "",
    seed: || INFLUX_LINES.into(),
};
/// Prometheus' text format, and OpenMetrics.
pub const PUSHED_TEXT: FuzzedRoute =
    FuzzedRoute { path: "/api/v1/import/prometheus", content_type: "", seed: || PAGE.into() };

impl FuzzedRoute {
    /// Sends `body` twice to a new gateway. That of remote write is compressed first.
    ///
    /// # Panics
    /// If it gets a 5xx, or another response or other samples when the cache knows its series.
    pub fn check(self, body: &[u8]) -> StatusCode {
        let mut runtime = tokio::runtime::Builder::new_current_thread();
        let runtime = runtime.enable_time().start_paused(true).build().expect("a runtime");
        let (_entered, partitions) = (runtime.enter(), Partitions::new(2));
        let context = Context { clock: Arc::new(ManualClock::new(9)), ..Context::system() };
        let gateway =
            Gateway::new(Config::default(), &context, partitions.client()).expect("valid defaults");
        let sent = match self.path {
            WRITE_PATH => snap::raw::Encoder::new().compress_vec(body).expect("a small body"),
            _ => body.to_vec(),
        };
        let send = async || {
            let request = Request::post(self.path).header("content-type", self.content_type);
            let request = request.body(Body::from(sent.clone())).expect("a valid head");
            let Ok(response) = gateway.router().oneshot(request).await;
            let (head, text) = response.into_parts();
            let text = to_bytes(text, 1 << 20).await.expect("a short response");
            let text = String::from_utf8_lossy(&text).into_owned();
            (head.status, text, partitions.stored(), partitions.stored_histograms())
        };
        let [mut first, mut second] = [(); 2].map(|()| runtime.block_on(send()));
        assert!(
            matches!(first.0.as_u16(), 200 | 204 | 400 | 413),
            "{first:?}: {}",
            body.escape_ascii()
        );
        // Warnings about merged OTLP points depend on earlier requests.
        let has_warning =
            |text: &str| text.contains("the same name") || text.contains("same series");
        if has_warning(&first.1) || has_warning(&second.1) {
            first.1.clear();
            second.1.clear();
        }
        assert_eq!(second, first, "{}", body.escape_ascii());
        first.0
    }
}

fn otlp_protobuf() -> Vec<u8> {
    let mut protobuf = Vec::new();
    otlp::json::transcode(OTLP, 1 << 20, &mut protobuf).expect("a valid request");
    protobuf
}

/// A protobuf field with a length.
fn field(number: u8, parts: &[&[u8]]) -> Vec<u8> {
    let (mut encoded, content) = (vec![(number << 3) | 2], parts.concat());
    put_uvarint(&mut encoded, content.len() as u64);
    [encoded, content].concat()
}

/// The value 2 at 5 ms.
const SAMPLE: &[u8] = b"\x09\0\0\0\0\0\0\0\x40\x10\x05";
/// The same as fields of an exemplar.
const EXEMPLAR: &[u8] = b"\x11\0\0\0\0\0\0\0\x40\x18\x05";
/// Three observations in two positive buckets at 7 ms.
const HISTOGRAM: &[u8] =
    b"\x08\x03\x19\0\0\0\0\0\0\0\x40\x20\x02\x30\0\x5a\x04\x08\x02\x10\x02\x62\x02\x02\x02\x78\x07";

fn write_v1() -> Vec<u8> {
    let label = |name: &[u8], value: &[u8]| field(1, &[&field(1, &[name]), &field(2, &[value])]);
    let (name, other) = (label(b"__name__", b"m"), label(b"a", b"b"));
    [
        field(1, &[&name, &other, &field(2, &[SAMPLE]), &field(3, &[&other, EXEMPLAR])]),
        field(1, &[&name, &field(4, &[HISTOGRAM])]),
        field(3, &[b"\x08\x01", &field(2, &[b"m"]), &field(4, &[b"help"])]),
    ]
    .concat()
}

fn write_v2() -> Vec<u8> {
    let symbols = ["", "__name__", "m", "a", "b"].map(|text| field(4, &[text.as_bytes()]));
    let exemplar = field(4, &[&field(1, &[&[3, 4]]), EXEMPLAR]);
    let metadata = field(5, &[b"\x08\x01\x18\x03"]);
    [
        symbols.concat(),
        field(5, &[&field(1, &[&[1, 2, 3, 4]]), &field(2, &[SAMPLE]), &exemplar, &metadata]),
        field(5, &[&field(1, &[&[1, 2]]), &field(3, &[HISTOGRAM])]),
    ]
    .concat()
}

#[cfg(test)]
mod tests;
