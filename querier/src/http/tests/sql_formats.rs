//! `/api/v1/sql`: content negotiation, and errors before and after the status.

use arrow::ipc::reader::StreamReader;
use axum::http::Version;
use axum::response::Response;
use chassis::status::{ERROR_ID, WARNING, marked_error};
use futures::StreamExt;

use super::*;

async fn ask(
    fixture: &Fixture,
    version: Version,
    accept: &str,
    parameters: &[(&str, &str)],
) -> Response {
    let uri = format!("/api/v1/sql?{}", encode(parameters));
    let request = Request::builder().version(version).uri(uri).header(header::ACCEPT, accept);
    fixture.querier.router().oneshot(request.body(Body::empty()).unwrap()).await.unwrap()
}

/// The body, and whether it was aborted.
async fn read_body(response: Response) -> (Vec<u8>, bool) {
    let (mut chunks, mut body) = (response.into_body().into_data_stream(), Vec::new());
    while let Some(chunk) = chunks.next().await {
        let Ok(chunk) = chunk else { return (body, true) };
        body.extend_from_slice(&chunk);
    }
    (body, false)
}

#[tokio::test]
async fn the_format_follows_the_parameter_or_the_accept_header() {
    let fixture = Fixture::usual(1);
    for (accept, format, start) in [
        ("text/html, */*;q=0.1", "", &br#"{"status":"success""#[..]),
        ("application/json;q=0.5, Text/CSV", "", &b"a\n1\n"[..]),
        ("text/*", "", &b"a\n1\n"[..]),
        ("application/vnd.apache.arrow.stream", "", &[0xff; 4][..]),
        ("text/csv", "parquet", &b"PAR1"[..]),
        ("text/csv;q=0", "", &br#"{"status":"error""#[..]),
        ("*/*", "xml", &br#"{"status":"error""#[..]),
    ] {
        let parameters = [("query", "SELECT 1 AS a"), ("format", format)];
        let (body, _) = read_body(ask(&fixture, Version::HTTP_11, accept, &parameters).await).await;
        assert!(body.starts_with(start), "{accept}: {}", String::from_utf8_lossy(&body));
    }
}

#[tokio::test]
async fn csv_has_its_warnings_in_headers() {
    let (fixture, query) = (Fixture::usual(1), "SELECT value FROM promql('quantile(2, up)')");
    let response = ask(&fixture, Version::HTTP_11, "text/csv", &[("query", query)]).await;
    assert!(response.headers()[WARNING].to_str().unwrap().contains("between 0 and 1"));
    assert_eq!(read_body(response).await.0, b"value\n+Inf\n");
}

#[tokio::test]
async fn an_early_error_has_a_status_and_a_late_one_invalidates_the_body() {
    let fixture = Fixture::usual(1);
    let early = [("query", "SELECT 1 / (20000 - value) FROM range(30000)")];
    let response = ask(&fixture, Version::HTTP_11, "text/csv", &early).await;
    assert_eq!(response.headers()[ERROR_ID], "err-varve-sql-execution");

    let late =
        format!("SELECT 1 / (40000 - value) AS a, '{}' AS b FROM range(50000)", "x".repeat(100));
    for version in [Version::HTTP_10, Version::HTTP_11] {
        for format in ["json", "csv", "arrow"] {
            let response =
                ask(&fixture, version, "*/*", &[("query", &late), ("format", format)]).await;
            assert_eq!(response.status(), StatusCode::OK);
            let (body, is_aborted) = read_body(response).await;
            assert_eq!(is_aborted, version == Version::HTTP_11);
            assert!(marked_error(&body).unwrap().starts_with("err-varve-sql-execution: "));
            if format == "arrow" {
                assert!(
                    StreamReader::try_new(&body[..], None).unwrap().any(|batch| batch.is_err())
                );
            }
        }
    }
}

#[tokio::test]
async fn a_streamed_result_has_every_row_once() {
    let (fixture, text) = (Fixture::usual(1), "x".repeat(100));
    let query = format!("SELECT value, '{text}' AS b FROM range(40000)");
    let response = ask(&fixture, Version::HTTP_11, "text/csv", &[("query", &query)]).await;
    let rows: Vec<String> = (0..40_000).map(|row| format!("{row},{text}\n")).collect();
    let expected = format!("value,b\n{}", rows.concat()).into_bytes();
    assert!(read_body(response).await == (expected, false));
}

#[tokio::test]
async fn a_json_body_is_rejected_with_a_hint() {
    let fixture = Fixture::usual(1);
    let request = Request::builder()
        .method(Method::POST)
        .uri("/api/v1/sql")
        .header(header::CONTENT_TYPE, "application/json");
    let (status, body) =
        fixture.send(request.body(Body::from(r#"{"query":"SELECT 1"}"#)).unwrap()).await;
    assert_eq!(status, StatusCode::BAD_REQUEST);
    assert!(body.contains("send a form"), "{body}");
}
