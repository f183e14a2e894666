//! Fuzz targets: mutated requests pass through the router to partitions that check each frame.
//! `cargo xtask fuzz --decoders` runs more cases.

#[path = "../../core/tsdb/src/tests/mutation.rs"]
mod mutation;

use axum::http::{Request, StatusCode};
use proptest::prelude::proptest;

use self::mutation::mutated;
use crate::lines::tests::{FAMILIES_TYPE, Fixture, OPEN_METRICS, TEXT, families};

const OTLP: &[u8] = include_bytes!("fuzz/request.json");
const INFLUX: &str = "# note\nm\\ 1,a=b\\,c,d=e f=1.5e3,g=-2i,h=3u,s=\"x\\\"\ny\",value=t 1700000000000\r\nm f=1\nm,a=b f=2 7\n";
const PAGE: &str = "# HELP h a\\nb\n# TYPE h histogram\nh_bucket{le=\"1\",a=\"b\\\"\"} 1\nh_sum 1.5 1700000000000\n{\"a.b\"} NaN\n";

/// The request gets no 5xx, and the same response and samples when the cache knows its series.
fn check(path: &str, content_type: &str, body: &[u8]) -> StatusCode {
    let fixture = Fixture::new();
    let send = || {
        let response = fixture.send(Request::post(path).header("content-type", content_type), body);
        (response, fixture.partitions.stored(), fixture.partitions.stored_histograms())
    };
    let mut first = send();
    let status = first.0.0;
    assert!(matches!(status.as_u16(), 200 | 204 | 400 | 413), "{first:?}: {}", body.escape_ascii());
    let mut second = send();
    // Warnings about merged OTLP points depend on earlier requests.
    let has_warning = |text: &str| text.contains("the same name") || text.contains("same series");
    if has_warning(&first.0.1) || has_warning(&second.0.1) {
        first.0.1.clear();
        second.0.1.clear();
    }
    assert_eq!(second, first, "{}", body.escape_ascii());
    status
}

fn transcoded(json: &[u8]) -> Vec<u8> {
    let mut protobuf = Vec::new();
    otlp::json::transcode(json, 1 << 20, &mut protobuf).unwrap();
    protobuf
}

#[test]
fn the_unmutated_requests_are_valid() {
    assert_eq!(check("/v1/metrics", "application/json", OTLP), 200);
    let marked = [exposition::BYTE_ORDER_MARK, OTLP].concat();
    assert_eq!(check("/v1/metrics", "application/json", &marked), 200);
    assert_eq!(check("/write?timestamp=9", "", INFLUX.as_bytes()), 204);
    assert_eq!(check(TEXT, "", PAGE.as_bytes()), 204);
}

proptest! {
    #[test]
    fn otlp_protobuf_is_stored_or_rejected(body in mutated(vec![transcoded(OTLP)])) {
        check("/v1/metrics", "application/x-protobuf", &body);
    }

    #[test]
    fn otlp_json_is_stored_or_rejected(body in mutated(vec![OTLP.to_vec()])) {
        check("/v1/metrics", "application/json", &body);
    }

    #[test]
    fn influx_is_stored_or_rejected(body in mutated(vec![INFLUX.into()])) {
        check("/write?timestamp=9&extra_label=d=x", "", &body);
    }

    #[test]
    fn pushed_text_is_stored_or_rejected(
        text in mutated(vec![PAGE.into(), OPEN_METRICS.into()]),
        protobuf in mutated(vec![families()]),
    ) {
        check(TEXT, "", &text);
        check(TEXT, FAMILIES_TYPE, &protobuf);
    }
}
