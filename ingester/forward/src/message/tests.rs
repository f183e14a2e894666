//! Messages as prost reads them: field numbers that agree only with themselves would be of no use.

use std::sync::Arc;

use model::Histogram;
use model::exemplar::Exemplar;
use model::forwarded::ForwardedValue;
use model::histogram::{BucketSpan, ResetHint, Side};
use model::metadata::FamilyMetadata;
use model::sample::STALE_NAN_BITS;
use proptest::prelude::{any, prop, prop_assert_eq, proptest};
use prost::Message;
use proto::remote_write::WriteRequest;
use proto::{remote_write as v1, remote_write_v2 as v2};

use super::*;

type SentSample = ForwardedSample<Labels>;

fn samples() -> Vec<SentSample> {
    let labels = |pairs: &[(&str, &str)]| Labels::from_pairs(pairs.iter().copied());
    let exemplar = Exemplar { labels: labels(&[("trace_id", "x")]), value: 0.5, timestamp_ms: 4 };
    let counted = Histogram {
        hint: ResetHint::Gauge,
        schema: 3,
        zero_threshold: 0.25,
        zero_count: 1.0,
        count: 6.0,
        sum: -2.5,
        positive: Side {
            spans: vec![BucketSpan { offset: -2, length: 2 }],
            counts: vec![1.0, 3.0],
        },
        negative: Side { spans: vec![BucketSpan { offset: 1, length: 1 }], counts: vec![1.0] },
        custom_bounds: Arc::new([]),
    };
    let computed = Histogram { count: 6.5, zero_count: 1.5, ..counted.clone() };
    let value = |value| SentSample {
        series: labels(&[("__name__", "a"), ("job", "b")]),
        timestamp_ms: 5,
        start_ms: 2,
        value,
        exemplars: Vec::new(),
    };
    vec![
        SentSample { exemplars: vec![exemplar], ..value(ForwardedValue::Float(1.5)) },
        value(ForwardedValue::Histogram(Arc::new(counted))),
        value(ForwardedValue::Histogram(Arc::new(computed))),
    ]
}

#[test]
fn requests_of_1_0_are_read_as_they_are_meant() {
    let bytes = encode(MessageVersion::V1, samples().iter(), &FamilyMap::default());
    let request = WriteRequest::decode(&*bytes).unwrap();
    let label = |name: &str, value: &str| v1::Label { name: name.into(), value: value.into() };
    let [float, counted, computed] = &request.timeseries[..] else { panic!("{request:?}") };
    assert_eq!(float.labels, [label("__name__", "a"), label("job", "b")]);
    assert_eq!(float.samples, [v1::Sample { value: 1.5, timestamp: 5 }]);
    let exemplar = v1::Exemplar { labels: vec![label("trace_id", "x")], value: 0.5, timestamp: 4 };
    assert_eq!(float.exemplars, [exemplar]);
    let span = |offset, length| v1::BucketSpan { offset, length };
    let expected = v1::Histogram {
        count: Some(v1::histogram::Count::CountInt(6)),
        sum: -2.5,
        schema: 3,
        zero_threshold: 0.25,
        zero_count: Some(v1::histogram::ZeroCount::ZeroCountInt(1)),
        negative_spans: vec![span(1, 1)],
        negative_deltas: vec![1],
        negative_counts: vec![],
        positive_spans: vec![span(-2, 2)],
        positive_deltas: vec![1, 2],
        positive_counts: vec![],
        reset_hint: 3,
        timestamp: 5,
        custom_values: vec![],
    };
    assert_eq!(counted.histograms, std::slice::from_ref(&expected));
    let expected = v1::Histogram {
        count: Some(v1::histogram::Count::CountFloat(6.5)),
        zero_count: Some(v1::histogram::ZeroCount::ZeroCountFloat(1.5)),
        negative_deltas: vec![],
        negative_counts: vec![1.0],
        positive_deltas: vec![],
        positive_counts: vec![1.0, 3.0],
        ..expected
    };
    assert_eq!(computed.histograms, [expected]);
}

#[test]
fn requests_of_2_0_say_since_when_something_is_counted() {
    let family = FamilyMetadata {
        family: "a".to_owned(),
        kind: "histogram",
        help: "job".to_owned(),
        unit: "seconds".to_owned(),
    };
    let families = FamilyMap::new(vec![family]);
    let request = v2::Request::decode(&*encode(MessageVersion::V2, samples().iter(), &families));
    let request = request.unwrap();
    let symbols = ["", "__name__", "a", "job", "b", "trace_id", "x", "seconds"];
    assert_eq!(request.symbols, symbols, "each text is there once");
    let [float, counted, computed] = &request.timeseries[..] else { panic!("{request:?}") };
    assert_eq!(float.samples, [v2::Sample { value: 1.5, timestamp: 5, start_timestamp: 2 }]);
    let exemplar = v2::Exemplar { labels_refs: vec![5, 6], value: 0.5, timestamp: 4 };
    assert_eq!(float.exemplars, [exemplar]);
    for series in [counted, computed] {
        assert_eq!(series.labels_refs, [1, 2, 3, 4]);
        assert_eq!(series.metadata, Some(v2::Metadata { r#type: 3, help_ref: 3, unit_ref: 7 }));
        assert_eq!((series.histograms[0].timestamp, series.histograms[0].start_timestamp), (5, 2));
    }
}

#[test]
fn metadata_of_1_0_is_read_as_it_is_meant() {
    let family = |kind, help: &str| FamilyMetadata {
        family: "a".to_owned(),
        kind,
        help: help.to_owned(),
        unit: "s".to_owned(),
    };
    let bytes = encode_families(&[family("stateset", "what it is"), family("unknown", "")]);
    let metadata = WriteRequest::decode(&*bytes).unwrap().metadata;
    let read: Vec<_> = metadata
        .iter()
        .map(|it| (it.r#type, it.metric_family_name.as_str(), it.help.as_str(), it.unit.as_str()))
        .collect();
    assert_eq!(read, [(7, "a", "what it is", "s"), (0, "a", "", "s")]);
}

proptest! {
    #[test]
    fn every_float_and_text_arrives_as_it_is(
        values in prop::collection::vec((any::<u64>(), any::<i64>(), "\\PC{0,300}"), 0..20),
    ) {
        let special = [0.0_f64, -0.0, f64::INFINITY].map(f64::to_bits);
        let special = special.into_iter().chain([STALE_NAN_BITS]);
        let values: Vec<_> =
            special.map(|bits| (bits, 0, String::new())).chain(values).collect();
        let samples: Vec<_> = values.iter().map(|(bits, timestamp_ms, text)| SentSample {
            series: Labels::from_pairs([("a", text)]),
            timestamp_ms: *timestamp_ms,
            start_ms: 0,
            value: ForwardedValue::Float(f64::from_bits(*bits)),
            exemplars: Vec::new(),
        }).collect();
        let families = FamilyMap::default();
        let v1 = WriteRequest::decode(&*encode(MessageVersion::V1, samples.iter(), &families)).unwrap();
        let v2 = v2::Request::decode(&*encode(MessageVersion::V2, samples.iter(), &families)).unwrap();
        let one = v1.timeseries.iter().map(|series| {
            let text = series.labels.first().map_or("", |label| &label.value);
            (series.samples[0].value.to_bits(), series.samples[0].timestamp, text.to_owned())
        });
        let other = v2.timeseries.iter().map(|series| {
            let text = series.labels_refs.get(1).map_or("", |text| &v2.symbols[*text as usize]);
            (series.samples[0].value.to_bits(), series.samples[0].timestamp, text.to_owned())
        });
        prop_assert_eq!(one.collect::<Vec<_>>(), values.clone());
        prop_assert_eq!(other.collect::<Vec<_>>(), values);
    }
}
