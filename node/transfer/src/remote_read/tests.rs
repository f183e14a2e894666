//! A server that fails in the middle of its responses.

use std::sync::atomic::{AtomicUsize, Ordering};

use bytes::Bytes;
use http::StatusCode;
use model::chunk::prometheus::encode_series;
use prost::Message;
use proto::remote_read::{Chunk, ChunkedReadResponse, ChunkedSeries};
use proto::remote_write::Label;

use super::*;

const TIMES_MS: [i64; 3] = [0, 500_000, 1_000_000];
const NAMES: [&str; 4] = ["a", "b", "c", "d"];

/// The status, the number of series, and the text after them.
type Response = (u16, usize, &'static str);

fn frame(name: &str) -> Vec<u8> {
    let data = encode_series(&TIMES_MS, &[1.0; 3], &[]).remove(0).bytes;
    let labels = vec![Label { name: METRIC_NAME.into(), value: name.into() }];
    let series =
        ChunkedSeries { labels, chunks: vec![Chunk { r#type: 1, data, ..Chunk::default() }] };
    let message =
        ChunkedReadResponse { chunked_series: vec![series], query_index: 0 }.encode_to_vec();
    [&[u8::try_from(message.len()).unwrap()][..], &crc32c::crc32c(&message).to_be_bytes(), &message]
        .concat()
}

/// The samples of a server that gives these responses, and then repeats the last one.
fn read(script: &'static [Response]) -> Result<Vec<(String, i64)>, InputError> {
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let requests = Arc::new(AtomicUsize::new(0));
    let router = axum::Router::new().fallback(move |_: Bytes| {
        let (status, series, text) =
            script[requests.fetch_add(1, Ordering::Relaxed).min(script.len() - 1)];
        let body: Vec<u8> =
            NAMES.into_iter().take(series).flat_map(frame).chain(text.bytes()).collect();
        let headers = [("content-type", "application/x-streamed-protobuf")];
        std::future::ready((StatusCode::from_u16(status).unwrap(), headers, body))
    });
    let varve = runtime.block_on(async {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url =
            format!("http://user:hunter2@{}", listener.local_addr().unwrap()).parse().unwrap();
        runtime.spawn(axum::serve(listener, router).into_future());
        let client =
            client::HttpClient::new(&Default::default(), &chassis::Context::system()).unwrap();
        ApiClient::new(url, http::HeaderMap::new(), client, runtime.handle().clone())
    });
    let mut samples = Vec::new();
    read_varve(&varve, &[], TimeRange::new(0, 1_000_000), &mut |series| {
        samples.extend(
            series
                .samples
                .timestamps_ms
                .iter()
                .map(|t| (series.labels.metric_name().to_owned(), *t)),
        );
        Ok(())
    })?;
    samples.sort();
    Ok(samples)
}

#[test]
fn retries_and_splits_pass_each_sample_once() {
    let all = NAMES.map(|name| TIMES_MS.map(|t| (name.to_owned(), t))).concat();
    assert_eq!(read(&[(200, 3, "\x7f"), (200, 4, "")]).unwrap(), all);
    let script = &[
        (200, 2, "limit exceeded\n"),
        (200, 3, "block is closing\n"),
        (400, 0, "exceeded sample limit"),
        (503, 0, ""),
        (200, 4, ""),
    ];
    assert_eq!(read(script).unwrap(), all);
}

#[test]
fn lasting_errors_name_the_remedy_but_not_the_password() {
    for (error, remedy) in
        [(read(&[(401, 0, "")]), "credentials"), (read(&[(422, 0, "too many")]), "--match")]
    {
        let error = error.unwrap_err().to_string();
        assert!(error.contains(remedy) && !error.contains("hunter2"), "{error}");
    }
}
