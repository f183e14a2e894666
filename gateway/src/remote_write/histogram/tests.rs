//! Against prost: valid histograms come out as their numbers, and each fault has Prometheus' words.

use model::chunk::HistogramChunk;
use model::{Histogram, TimestampMs};
use proptest::prelude::{Strategy, any, prop, prop_assert, prop_assert_eq, proptest};
use prost::Message;
use testkit::remote_write::{BucketSpan, Count, Histogram as Sent, ZeroCount};

use super::*;

const BUCKETS_MAX: usize = 20;

fn read_message(message: &Sent) -> Result<(TimestampMs, Histogram), InvalidHistogram> {
    let mut buffer = RawHistogram::default();
    let sent = buffer.read(MessageReader::new(&message.encode_to_vec(), 0), BUCKETS_MAX);
    sent.expect("prost's own bytes").map(|sent| (sent.timestamp_ms, sent.value.into_owned()))
}

fn spans(spans: &[(i32, u32)]) -> Vec<BucketSpan> {
    spans.iter().map(|(offset, length)| BucketSpan { offset: *offset, length: *length }).collect()
}

/// Four observations in the zero bucket, three on each side.
fn integer() -> Sent {
    Sent {
        count: Some(Count::Int(10)),
        sum: 2.5,
        schema: 1,
        zero_threshold: 0.001,
        zero_count: Some(ZeroCount::Int(4)),
        negative_spans: spans(&[(0, 2)]),
        negative_deltas: vec![1, 1],
        positive_spans: spans(&[(-2, 1), (3, 1)]),
        positive_deltas: vec![2, -1],
        timestamp: 1_000,
        ..Sent::default()
    }
}

fn custom() -> Sent {
    Sent {
        count: Some(Count::Int(3)),
        schema: -53,
        positive_spans: spans(&[(0, 2)]),
        positive_deltas: vec![1, 1],
        custom_values: vec![1.0, 2.0],
        ..Sent::default()
    }
}

#[test]
fn integers_become_floats() {
    let (timestamp_ms, histogram) = read_message(&integer()).unwrap();
    assert_eq!(timestamp_ms, 1_000);
    let expected = "{count:10, sum:2.5, [-1.414213562373095,-1):2, [-1,-0.7071067811865475):1, \
                    [-0.001,0.001]:4, (0.35355339059327373,0.5]:2, (1.414213562373095,2]:1}";
    assert_eq!(histogram.to_string(), expected);
    let (_, histogram) = read_message(&custom()).unwrap();
    assert_eq!(histogram.to_string(), "{count:3, sum:0, [-Inf,1]:1, (1,2]:2}");
}

#[test]
fn a_count_that_is_a_float_makes_a_float_histogram() {
    let float = Sent {
        count: Some(Count::Float(1.5)),
        zero_count: Some(ZeroCount::Float(0.5)),
        positive_spans: spans(&[(0, 1)]),
        positive_deltas: vec![7],
        positive_counts: vec![1.0],
        negative_spans: vec![],
        negative_deltas: vec![],
        reset_hint: 3,
        ..integer()
    };
    let (_, histogram) = read_message(&float).unwrap();
    assert_eq!((histogram.count, histogram.zero_count), (1.5, 0.5));
    assert_eq!((&*histogram.positive.counts, histogram.hint), (&[1.0][..], ResetHint::Gauge));
}

#[test]
fn the_stale_marker_passes() {
    let sum = f64::from_bits(model::sample::STALE_NAN_BITS);
    let (_, stale) = read_message(&Sent { sum, ..Sent::default() }).unwrap();
    assert!(stale.is_stale());
}

/// Checks what is said of each message.
fn check(table: &[(Sent, &str)]) {
    for (message, expected) in table {
        assert_eq!(read_message(message).unwrap_err().to_string(), *expected);
    }
}

#[test]
fn each_fault_of_exponential_buckets_has_prometheus_words() {
    let with = |change: fn(&mut Sent)| {
        let mut message = integer();
        change(&mut message);
        message
    };
    check(&[
        (
            with(|h| h.count = Some(Count::Int(11))),
            "10 observations found in buckets, but the Count field is 11: histogram's observation count should equal the number of observations found in the buckets (in absence of NaN)",
        ),
        (
            with(|h| (h.count, h.sum) = (Some(Count::Int(9)), f64::NAN)),
            "10 observations found in buckets, but the Count field is 9: histogram's observation count should be at least the number of observations found in the buckets",
        ),
        (
            with(|h| h.positive_deltas = vec![1, -2]),
            "positive side: bucket number 2 has observation count of -1: histogram has a bucket whose observation count is negative",
        ),
        (
            with(|h| h.negative_deltas = vec![1]),
            "negative side: spans need 2 buckets, have 1 buckets: histogram spans specify different number of buckets than provided",
        ),
        (
            with(|h| h.positive_spans[1].length = u32::MAX),
            "positive side: spans need 4294967296 buckets, have 2 buckets: histogram spans specify different number of buckets than provided",
        ),
        (
            with(|h| h.positive_spans[1].offset = -1),
            "positive side: span number 2 with offset -1: histogram has a span whose offset is negative",
        ),
        (
            with(|h| h.schema = 53),
            "histogram has an invalid schema, which must be between -4 and 8 for exponential buckets, or -53 for custom buckets, got schema 53",
        ),
        (
            with(|h| h.custom_values = vec![1.0]),
            "histogram with exponential schema must not have custom bounds",
        ),
        (
            with(|h| h.positive_deltas = vec![0; 19]),
            "native histogram has more than 20 buckets, spans or custom bounds, the limit of --limits.histogram-buckets-max, or of max_native_histogram_buckets in --limits.file",
        ),
        (
            with(|h| h.negative_spans = spans(&[(0, 0); 21])),
            "native histogram has more than 20 buckets, spans or custom bounds, the limit of --limits.histogram-buckets-max, or of max_native_histogram_buckets in --limits.file",
        ),
    ]);
}

#[test]
fn each_fault_of_custom_buckets_has_prometheus_words() {
    let of_custom = |change: fn(&mut Sent)| {
        let mut message = custom();
        change(&mut message);
        message
    };
    check(&[
        (
            of_custom(|h| h.custom_values = vec![1.0, f64::NAN]),
            "custom buckets: histogram custom bounds must not be NaN",
        ),
        (
            of_custom(|h| h.custom_values = vec![2.0, 1.0]),
            "custom buckets: previous bound is 2.000000 and current is 1.000000: histogram custom bounds must be in strictly increasing order",
        ),
        (
            of_custom(|h| h.custom_values = vec![1.0, f64::INFINITY]),
            "custom buckets: last +Inf bound must not be explicitly defined: histogram custom bounds must be finite",
        ),
        (
            of_custom(|h| h.custom_values = vec![]),
            "custom buckets: only 0 custom bounds defined which is insufficient to cover total span length of 2: histogram custom bounds are too few",
        ),
        (
            of_custom(|h| h.zero_count = Some(ZeroCount::Int(1))),
            "custom buckets: must have zero count of 0",
        ),
        (of_custom(|h| h.zero_threshold = 1.0), "custom buckets: must have zero threshold of 0"),
        (
            of_custom(|h| h.negative_spans = spans(&[(0, 1)])),
            "custom buckets: must not have negative spans",
        ),
        (
            of_custom(|h| h.negative_deltas = vec![1]),
            "custom buckets: must not have negative buckets",
        ),
    ]);
}

#[test]
fn a_resolution_that_is_too_fine_is_reduced() {
    let (_, histogram) = read_message(&Sent { schema: 9, ..integer() }).unwrap();
    assert_eq!((histogram.schema, histogram.count), (8, 10.0));
    assert_eq!(histogram.positive.counts.iter().sum::<f64>(), 3.0);
}

#[test]
fn a_reused_buffer_keeps_nothing_of_the_previous_message() {
    let float = Sent {
        count: Some(Count::Float(1.5)),
        zero_count: Some(ZeroCount::Float(0.5)),
        positive_counts: vec![1.0, 0.0],
        negative_counts: vec![0.0, 0.0],
        reset_hint: 3,
        ..integer()
    };
    let mut messages = [
        integer(),
        custom(),
        float,
        Sent::default(),
        Sent { count: Some(Count::Float(0.0)), ..Sent::default() },
        Sent { custom_values: vec![1.0, 3.0], ..custom() },
        Sent { positive_deltas: vec![1, -2], ..integer() },
        Sent { positive_deltas: vec![0; 30], ..integer() },
    ]
    .map(|message| message.encode_to_vec());
    // A start timestamp of 5.
    messages[0].extend([0x88, 1, 5]);
    let read = |buffer: &mut RawHistogram, bytes: &[u8]| {
        format!("{:?}", buffer.read(MessageReader::new(bytes, 0), BUCKETS_MAX))
    };
    for previous in &messages {
        for next in &messages {
            let mut buffer = RawHistogram::default();
            read(&mut buffer, previous);
            assert_eq!(read(&mut buffer, next), read(&mut RawHistogram::default(), next));
        }
    }
}

#[test]
fn deltas_of_any_length_are_read() {
    let counts = [5, 100, 1 << 20, 3, 1 << 40, 1 << 40, 9_000, 0];
    let mut previous = 0;
    let message = Sent {
        count: Some(Count::Int(counts.iter().sum::<i64>().unsigned_abs())),
        positive_spans: spans(&[(0, 8)]),
        positive_deltas: counts.map(|count| count - std::mem::replace(&mut previous, count)).into(),
        ..Sent::default()
    };
    assert_eq!(read_message(&message).unwrap().1.positive.counts, counts.map(|count| count as f64));
}

#[test]
fn a_truncated_delta_is_reported_with_its_offset() {
    let mut buffer = RawHistogram::default();
    let read = buffer.read(MessageReader::new(&[0x62, 3, 2, 0x80, 0x80], 10), BUCKETS_MAX);
    assert_eq!(read.unwrap_err(), ProtobufError::Varint { offset: 13 });
}

/// The chunk that a frame has for a valid message: by decoding it, and by encoding it directly.
fn chunks(bytes: &[u8], buckets_max: usize) -> [Option<Vec<u8>>; 2] {
    let (mut buffer, mut chunk) = (RawHistogram::default(), HistogramChunk::default());
    let decoded = match buffer.read(MessageReader::new(bytes, 0), buckets_max) {
        Ok(Ok(sent)) => chunk.append(sent.timestamp_ms, sent.start_ms, Some(&*sent.value)).ok(),
        _ => None,
    };
    let plain = buffer.read_plain(bytes, buckets_max).map(|encoded| encoded.bytes().to_vec());
    [decoded.map(|()| chunk.bytes().to_vec()), plain]
}

#[test]
fn only_valid_integer_histograms_are_encoded_directly() {
    let with_counts = |counts: &[i64]| {
        let mut previous = 0;
        let delta = |count: &i64| count - std::mem::replace(&mut previous, *count);
        Sent {
            count: Some(Count::Int(counts.iter().sum::<i64>().unsigned_abs())),
            positive_spans: spans(&[(0, u32::try_from(counts.len()).unwrap())]),
            positive_deltas: counts.iter().map(delta).collect(),
            ..Sent::default()
        }
    };
    for (message, is_plain) in [
        (integer(), true),
        (with_counts(&[31, 32, 4_095, 4_096, 1 << 19, 0, 0, 1 << 51, 0]), true),
        (with_counts(&[0; 160]), true),
        (with_counts(&[0; 161]), false),
        (with_counts(&[1 << 52]), false),
        (with_counts(&[2, -1]), false),
        (Sent { count: Some(Count::Int(11)), ..integer() }, false),
        (Sent { count: Some(Count::Float(10.0)), ..integer() }, false),
        (Sent { schema: 9, ..integer() }, false),
        (Sent { sum: f64::NAN, ..integer() }, false),
        (Sent { positive_spans: spans(&[(0, 1), (-1, 1)]), ..integer() }, false),
        (Sent { positive_deltas: vec![2, -1, -1], ..integer() }, false),
        (custom(), false),
    ] {
        // The second message has a start timestamp.
        for start in [vec![], vec![0x88, 1, 5]] {
            let [decoded, plain] = chunks(&[message.encode_to_vec(), start].concat(), 160);
            assert_eq!(plain.is_some(), is_plain, "{message:?}");
            assert_eq!(plain, decoded.filter(|_| is_plain), "{message:?}");
        }
    }
}

fn messages() -> impl Strategy<Value = Sent> {
    let side = || prop::collection::vec((0..9_i32, prop::collection::vec(0..99_i64, 0..4)), 0..3);
    (side(), side(), 0..99_u64, any::<u64>(), -4..9_i32, any::<i64>(), 0..4_i32).prop_map(
        |(positive, negative, zero, sum, schema, timestamp, reset_hint)| {
            let spans = |side: &[(i32, Vec<i64>)]| {
                let one = |(offset, counts): &(i32, Vec<i64>)| {
                    let length = u32::try_from(counts.len()).unwrap();
                    BucketSpan { offset: *offset, length }
                };
                side.iter().map(one).collect::<Vec<_>>()
            };
            let deltas = |side: &[(i32, Vec<i64>)]| {
                let mut before = 0;
                let counts = side.iter().flat_map(|(_, counts)| counts.iter().copied());
                counts.map(|count| count - std::mem::replace(&mut before, count)).collect()
            };
            let all = positive.iter().chain(&negative).flat_map(|(_, counts)| counts);
            let total = all.sum::<i64>().unsigned_abs() + zero;
            Sent {
                count: Some(Count::Int(total)),
                sum: f64::from_bits(sum),
                schema,
                zero_count: Some(ZeroCount::Int(zero)),
                positive_spans: spans(&positive),
                positive_deltas: deltas(&positive),
                negative_spans: spans(&negative),
                negative_deltas: deltas(&negative),
                reset_hint,
                timestamp,
                ..Sent::default()
            }
        },
    )
}

proptest! {
    #[test]
    fn what_prost_writes_comes_out(message in messages()) {
        let (timestamp_ms, histogram) = read_message(&message).unwrap();
        prop_assert_eq!(timestamp_ms, message.timestamp);
        prop_assert_eq!(histogram.sum.to_bits(), message.sum.to_bits());
        prop_assert_eq!(histogram.schema, message.schema);
        for (side, deltas) in [
            (&histogram.positive, &message.positive_deltas),
            (&histogram.negative, &message.negative_deltas),
        ] {
            let mut before = 0.0;
            let back: Vec<f64> =
                side.counts.iter().map(|count| count - std::mem::replace(&mut before, *count)).collect();
            prop_assert_eq!(back, deltas.iter().map(|delta| *delta as f64).collect::<Vec<_>>());
        }
        let hints = [ResetHint::Unknown, ResetHint::Reset, ResetHint::NotReset, ResetHint::Gauge];
        prop_assert_eq!(histogram.hint, hints[usize::try_from(message.reset_hint).unwrap()]);
    }

    #[test]
    fn direct_encoding_gives_the_chunk_of_the_decoded_histogram(
        message in messages(),
        damage in prop::option::of((any::<prop::sample::Index>(), any::<u8>())),
        buckets_max in 0..BUCKETS_MAX,
    ) {
        let mut bytes = message.encode_to_vec();
        if let Some((at, byte)) = damage {
            *at.get_mut(&mut bytes) = byte;
        }
        let [decoded, plain] = chunks(&bytes, buckets_max);
        prop_assert!(plain.is_none() || plain == decoded);
    }

    #[test]
    fn damaged_bytes_are_an_answer_not_a_panic(
        message in messages(),
        damage in prop::collection::vec((any::<prop::sample::Index>(), any::<u8>()), 1..6),
    ) {
        let mut bytes = message.encode_to_vec();
        if !bytes.is_empty() {
            for (at, byte) in damage {
                let at = at.index(bytes.len());
                bytes[at] = byte;
            }
        }
        let mut buffer = RawHistogram::default();
        let ours = buffer.read(MessageReader::new(&bytes, 0), BUCKETS_MAX);
        if let Ok(Ok(SentHistogram { value: histogram, .. })) = &ours {
            prop_assert!(histogram.validate().is_ok());
        }
        if Sent::decode(&*bytes).is_ok() {
            prop_assert!(ours.is_ok(), "what prost understands is understood");
        }
    }
}
