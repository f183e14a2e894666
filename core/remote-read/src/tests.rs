//! Bodies in, series out.

use model::chunk::prometheus::encode_series;
use proptest::prelude::{any, prop, prop_assert, proptest};
use proto::remote_read::{Chunk, ChunkedReadResponse, ChunkedSeries, QueryResult, ReadResponse};
use proto::remote_write::histogram::Count;
use proto::remote_write::{BucketSpan, Histogram, Label, Sample, TimeSeries};

use super::*;

const STREAMED: &str = "application/x-streamed-protobuf; proto=prometheus.ChunkedReadResponse";
const SAMPLED: &str = "application/x-protobuf";
const BYTES_MAX: usize = 4096;

fn named(name: &str) -> Vec<Label> {
    vec![Label { name: "__name__".into(), value: name.into() }]
}

fn frame(query_index: i64, name: &str, times: &[i64]) -> Vec<u8> {
    let chunks = encode_series(times, &vec![1.0; times.len()], &[]).into_iter();
    let chunks = chunks.map(|it| Chunk { r#type: 1, data: it.bytes, ..Chunk::default() }).collect();
    let chunked_series = vec![ChunkedSeries { labels: named(name), chunks }];
    let message = ChunkedReadResponse { chunked_series, query_index }.encode_to_vec();
    let mut frame = vec![];
    prost::encode_length_delimiter(message.len(), &mut frame).unwrap();
    frame.extend(crc32c::crc32c(&message).to_be_bytes());
    [frame, message].concat()
}

fn sampled(timeseries: Vec<TimeSeries>) -> Vec<u8> {
    let response =
        ReadResponse { results: vec![QueryResult::default(), QueryResult { timeseries }] };
    snap::raw::Encoder::new().compress_vec(&response.encode_to_vec()).unwrap()
}

fn decode(content_type: &str, body: &[u8], step: usize) -> Result<Vec<String>, ReadResponseError> {
    let mut decoder = ReadResponseDecoder::new(content_type, TimeRange::new(10, 50), BYTES_MAX)?;
    let (mut parts, mut lines) = (body.chunks(step), vec![]);
    while !decoder.is_finished() {
        match parts.next() {
            Some(part) => decoder.push(part),
            None => decoder.finish(),
        }
        while let Some(RemoteSeries { query, labels, samples }) = decoder.next_series()? {
            let buckets: Vec<_> = samples.histograms.iter().map(|it| &it.positive.counts).collect();
            lines.push(format!(
                "{query} {} {:?} {buckets:?}",
                labels.metric_name(),
                samples.timestamps_ms
            ));
        }
    }
    Ok(lines)
}

#[test]
fn frames_are_joined_sorted_and_clipped_however_the_body_is_split() {
    let frames = [
        frame(0, "a", &[9, 10, 30]),
        frame(0, "a", &[20, 30, 50, 51]),
        frame(0, "b", &[60]),
        frame(0, "c", &[11]),
        frame(1, "c", &[11]),
    ];
    let body = frames.concat();
    for step in 1..=body.len() {
        let expected = ["0 a [10, 20, 30, 50] []", "0 c [11] []", "1 c [11] []"];
        assert_eq!(decode(STREAMED, &body, step).unwrap(), expected);
    }
    assert_eq!(decode(STREAMED, b"", 1), Ok(vec![]));
}

#[test]
fn a_truncated_or_changed_frame_is_an_error() {
    let first = frame(0, "a", &[10]);
    let body = [first.clone(), frame(0, "a", &[20])].concat();
    for at in first.len() + 1..body.len() {
        let expected = Err(ReadResponseError::Frame(first.len() as u64));
        assert_eq!(decode(STREAMED, &body[..at], 7), expected);
        let mut changed = body.clone();
        changed[at] ^= 1;
        assert_eq!(decode(STREAMED, &changed, 7), expected);
    }
}

#[test]
fn an_error_message_after_a_frame_is_reported() {
    let body = [&frame(0, "a", &[10])[..], b"block is closing\n"].concat();
    assert_eq!(
        decode(STREAMED, &body, 99),
        Err(ReadResponseError::Server("block is closing".into()))
    );
}

#[test]
fn a_sampled_response_has_floats_and_both_kinds_of_histograms() {
    let base = Histogram {
        positive_spans: vec![BucketSpan { offset: 0, length: 2 }],
        ..Histogram::default()
    };
    let histograms = vec![
        Histogram {
            timestamp: 30,
            count: Some(Count::CountInt(3)),
            positive_deltas: vec![2, -1],
            ..base.clone()
        },
        Histogram {
            timestamp: 40,
            count: Some(Count::CountFloat(2.0)),
            positive_counts: vec![0.5, 1.5],
            ..base
        },
    ];
    let samples = [5, 20].map(|timestamp| Sample { timestamp, value: 1.0 }).to_vec();
    let body =
        sampled(vec![TimeSeries { labels: named("a"), samples, histograms, exemplars: vec![] }]);
    assert_eq!(decode(SAMPLED, &body, 1).unwrap(), ["1 a [20] [[2.0, 1.0], [0.5, 1.5]]"]);
    for end in 0..body.len() {
        assert!(decode(SAMPLED, &body[..end], 9).is_err(), "{end}");
    }
}

#[test]
fn oversized_responses_and_web_pages_are_rejected() {
    let too_large = Err(ReadResponseError::TooLarge(BYTES_MAX));
    let times: Vec<i64> = (0..1000).collect();
    assert_eq!(decode(STREAMED, &frame(0, "a", &times), 99), too_large);
    for content_type in [STREAMED, SAMPLED] {
        assert_eq!(decode(content_type, &[0xff, 0xff, 0x7f], 1), too_large);
    }
    assert_eq!(
        decode("text/html", b"", 1),
        Err(ReadResponseError::ContentType("text/html".into()))
    );
}

proptest! {
    #[test]
    fn random_bytes_are_not_a_stream(body in prop::collection::vec(any::<u8>(), 1..200)) {
        prop_assert!(decode(STREAMED, &body, 16).is_err());
    }
}
