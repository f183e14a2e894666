//! Prometheus' protobuf format.

use expect_test::{Expect, expect};

use super::message::{
    Bucket, COUNTER, Family, GAUGE, GAUGE_HISTOGRAM, HISTOGRAM, Histogram, Metric, Number,
    Quantile, SUMMARY, Span, Summary, Timestamp, UNTYPED, classic, exemplar, family, histogram,
    labels, page,
};
use super::*;

const NATIVE: HistogramSettings =
    HistogramSettings { native: true, always_classic: false, converts_classic: false };

fn check(families: &[Family], forms: HistogramSettings, expected: &Expect) {
    let said = read(&page(families), Format::Protobuf, forms);
    expected.assert_eq(&said.expect("a page without mistakes"));
}

fn metric(histogram: Histogram) -> Metric {
    Metric { histogram: Some(histogram), timestamp_ms: 1_234_568, ..Metric::default() }
}

fn all_types() -> [Family; 7] {
    let time = Timestamp { seconds: 1_625_851_151, nanos: 233_181_499 };
    let number = |value| Number { value, ..Number::default() };
    let quantile = |quantile, value| Quantile { quantile, value };
    let build =
        [("checksum", ""), ("path", "github.com/prometheus/client_golang"), ("a.b", "\"\\\n")];
    let allocated = Number {
        exemplar: Some(exemplar("42", 12.0, Some(time))),
        created: Some(time),
        value: 1.546_544e6,
    };
    let durations = Summary {
        count: 262,
        sum: 0.000_255_512_628_207_035_87,
        quantiles: vec![quantile(0.5, 6.442_786_329_648_548e-7), quantile(1.0, 4.047e-6)],
        created: Some(time),
    };
    let summary = |summary| Metric { summary: Some(summary), ..Metric::default() };
    let service = Metric { labels: labels(&[("service", "exponential")]), ..summary(durations) };
    [
        family(
            "go_build_info",
            GAUGE,
            vec![Metric { labels: labels(&build), gauge: Some(number(1.0)), ..Metric::default() }],
        ),
        Family {
            unit: "bytes".to_owned(),
            ..family(
                "go_memstats_alloc_bytes_total",
                COUNTER,
                vec![Metric { counter: Some(allocated), ..Metric::default() }],
            )
        },
        family(
            "something.untyped",
            UNTYPED,
            vec![Metric {
                untyped: Some(number(42.0)),
                timestamp_ms: 1_234_567,
                ..Metric::default()
            }],
        ),
        family("rpc_durations_seconds", SUMMARY, vec![service]),
        family(
            "without_quantiles",
            SUMMARY,
            vec![summary(Summary { count: 42, sum: 1.234, ..Summary::default() })],
        ),
        family("without_a_value", GAUGE, vec![Metric::default()]),
        family("empty", COUNTER, vec![]),
    ]
}

#[test]
fn a_page_has_all_types() {
    check(
        &all_types(),
        NATIVE,
        &expect![[r##"
        # go_build_info: "About go_build_info."
        # go_build_info is Gauge
        go_build_info{checksum="",path="github.com/prometheus/client_golang","a.b"="\"\\\n"} {__name__="go_build_info", "a.b"="\"\\\n", path="github.com/prometheus/client_golang"} 1
        # go_memstats_alloc_bytes_total: "About go_memstats_alloc_bytes_total."
        # go_memstats_alloc_bytes_total in "bytes"
        # go_memstats_alloc_bytes_total is Counter
        go_memstats_alloc_bytes_total {__name__="go_memstats_alloc_bytes_total"} 1.546544e+06 since 1625851151233 # {dummyID="42"} 12 at 1625851151233
        # something.untyped: "About something.untyped."
        # something.untyped is Unknown
        {"something.untyped"} {__name__="something.untyped"} 42 at 1234567
        # rpc_durations_seconds: "About rpc_durations_seconds."
        # rpc_durations_seconds is Summary
        rpc_durations_seconds_count{service="exponential"} {__name__="rpc_durations_seconds_count", service="exponential"} 262 since 1625851151233
        rpc_durations_seconds_sum{service="exponential"} {__name__="rpc_durations_seconds_sum", service="exponential"} 0.00025551262820703587 since 1625851151233
        rpc_durations_seconds{service="exponential",quantile="0.5"} {__name__="rpc_durations_seconds", quantile="0.5", service="exponential"} 6.442786329648548e-07 since 1625851151233
        rpc_durations_seconds{service="exponential",quantile="1.0"} {__name__="rpc_durations_seconds", quantile="1.0", service="exponential"} 4.047e-06 since 1625851151233
        # without_quantiles: "About without_quantiles."
        # without_quantiles is Summary
        without_quantiles_count {__name__="without_quantiles_count"} 42
        without_quantiles_sum {__name__="without_quantiles_sum"} 1.234
        # without_a_value: "About without_a_value."
        # without_a_value is Gauge
        without_a_value {__name__="without_a_value"} 0
    "##]],
    );
}

fn histograms() -> [Family; 5] {
    let float = Histogram {
        count: 0,
        zero_count: 0,
        count_float: 5.5,
        zero_count_float: 0.5,
        negative_spans: vec![],
        negative_deltas: vec![],
        positive_spans: vec![Span { offset: 8, length: 2 }],
        positive_deltas: vec![],
        positive_counts: vec![2.0, 3.0],
        exemplars: vec![
            exemplar("59780", -0.00039, Some(Timestamp { seconds: 1_625_851_155, nanos: 0 })),
            exemplar("5617", -0.00029, None),
        ],
        ..histogram()
    };
    let no_op = Histogram {
        positive_spans: vec![Span::default()],
        created: Some(Timestamp { seconds: 5, nanos: 1 }),
        ..Histogram::default()
    };
    [
        family("both", HISTOGRAM, vec![metric(histogram()), metric(classic())]),
        family("gauge", GAUGE_HISTOGRAM, vec![metric(histogram())]),
        family("float", HISTOGRAM, vec![metric(float)]),
        family("no_op", HISTOGRAM, vec![metric(no_op)]),
        family("empty", HISTOGRAM, vec![metric(Histogram::default())]),
    ]
}

#[test]
fn histograms_are_native_where_they_can_be() {
    check(
        &histograms(),
        NATIVE,
        &expect![[r##"
        # both: "About both."
        # both is Histogram
        both {__name__="both"} {{schema:3 count:19 sum:0.0008280461746287094 z_bucket:2 z_bucket_w:2.938735877055719e-39 offset:-161 buckets:[1 0 0 0 0 0 0 0 0 3 2 1] n_offset:-162 n_buckets:[1 0 0 0 0 0 0 0 0 0 0 0 0 0 0 0 0 0 0 0 0 0 0 0 4 2 1 2]}} at 1234568 # {dummyID="59727"} -0.00039 at 1625851155146
        both_count {__name__="both_count"} 19 at 1234568
        both_sum {__name__="both_sum"} 0.0008280461746287094 at 1234568
        both_bucket{le="-0.0004899999999999998"} {__name__="both_bucket", le="-0.0004899999999999998"} 2 at 1234568
        both_bucket{le="-0.0003899999999999998"} {__name__="both_bucket", le="-0.0003899999999999998"} 4 at 1234568 # {dummyID="59727"} -0.00039 at 1625851155146
        both_bucket{le="-0.0002899999999999998"} {__name__="both_bucket", le="-0.0002899999999999998"} 16 at 1234568 # {dummyID="5617"} -0.00029
        both_bucket{le="+Inf"} {__name__="both_bucket", le="+Inf"} 19 at 1234568
        # gauge: "About gauge."
        # gauge is GaugeHistogram
        gauge {__name__="gauge"} {{schema:3 count:19 sum:0.0008280461746287094 z_bucket:2 z_bucket_w:2.938735877055719e-39 counter_reset_hint:gauge offset:-161 buckets:[1 0 0 0 0 0 0 0 0 3 2 1] n_offset:-162 n_buckets:[1 0 0 0 0 0 0 0 0 0 0 0 0 0 0 0 0 0 0 0 0 0 0 0 4 2 1 2]}} at 1234568 # {dummyID="59727"} -0.00039 at 1625851155146
        # float: "About float."
        # float is Histogram
        float {__name__="float"} {{schema:3 count:5.5 sum:0.0008280461746287094 z_bucket:0.5 z_bucket_w:2.938735877055719e-39 offset:8 buckets:[2 3]}} at 1234568 # {dummyID="59780"} -0.00039 at 1625851155000
        # no_op: "About no_op."
        # no_op is Histogram
        no_op {__name__="no_op"} {{}} at 1234568 since 5000
        # empty: "About empty."
        # empty is Histogram
        empty_count {__name__="empty_count"} 0 at 1234568
        empty_sum {__name__="empty_sum"} 0 at 1234568
        empty_bucket{le="+Inf"} {__name__="empty_bucket", le="+Inf"} 0 at 1234568
    "##]],
    );
}

#[test]
fn both_forms_are_told_if_they_are_wanted() {
    check(
        &histograms()[..2],
        HistogramSettings { always_classic: true, ..NATIVE },
        &expect![[r##"
        # both: "About both."
        # both is Histogram
        both {__name__="both"} {{schema:3 count:19 sum:0.0008280461746287094 z_bucket:2 z_bucket_w:2.938735877055719e-39 offset:-161 buckets:[1 0 0 0 0 0 0 0 0 3 2 1] n_offset:-162 n_buckets:[1 0 0 0 0 0 0 0 0 0 0 0 0 0 0 0 0 0 0 0 0 0 0 0 4 2 1 2]}} at 1234568 # {dummyID="59727"} -0.00039 at 1625851155146
        both_count {__name__="both_count"} 19 at 1234568
        both_sum {__name__="both_sum"} 0.0008280461746287094 at 1234568
        both_bucket{le="-0.0004899999999999998"} {__name__="both_bucket", le="-0.0004899999999999998"} 2 at 1234568
        both_bucket{le="-0.0003899999999999998"} {__name__="both_bucket", le="-0.0003899999999999998"} 4 at 1234568 # {dummyID="59727"} -0.00039 at 1625851155146
        both_bucket{le="-0.0002899999999999998"} {__name__="both_bucket", le="-0.0002899999999999998"} 16 at 1234568 # {dummyID="5617"} -0.00029
        both_bucket{le="+Inf"} {__name__="both_bucket", le="+Inf"} 19 at 1234568
        both_count {__name__="both_count"} 19 at 1234568
        both_sum {__name__="both_sum"} 0.0008280461746287094 at 1234568
        both_bucket{le="-0.0004899999999999998"} {__name__="both_bucket", le="-0.0004899999999999998"} 2 at 1234568
        both_bucket{le="-0.0003899999999999998"} {__name__="both_bucket", le="-0.0003899999999999998"} 4 at 1234568 # {dummyID="59727"} -0.00039 at 1625851155146
        both_bucket{le="-0.0002899999999999998"} {__name__="both_bucket", le="-0.0002899999999999998"} 16 at 1234568 # {dummyID="5617"} -0.00029
        both_bucket{le="+Inf"} {__name__="both_bucket", le="+Inf"} 19 at 1234568
        # gauge: "About gauge."
        # gauge is GaugeHistogram
        gauge {__name__="gauge"} {{schema:3 count:19 sum:0.0008280461746287094 z_bucket:2 z_bucket_w:2.938735877055719e-39 counter_reset_hint:gauge offset:-161 buckets:[1 0 0 0 0 0 0 0 0 3 2 1] n_offset:-162 n_buckets:[1 0 0 0 0 0 0 0 0 0 0 0 0 0 0 0 0 0 0 0 0 0 0 0 4 2 1 2]}} at 1234568 # {dummyID="59727"} -0.00039 at 1625851155146
        gauge_count {__name__="gauge_count"} 19 at 1234568
        gauge_sum {__name__="gauge_sum"} 0.0008280461746287094 at 1234568
        gauge_bucket{le="-0.0004899999999999998"} {__name__="gauge_bucket", le="-0.0004899999999999998"} 2 at 1234568
        gauge_bucket{le="-0.0003899999999999998"} {__name__="gauge_bucket", le="-0.0003899999999999998"} 4 at 1234568 # {dummyID="59727"} -0.00039 at 1625851155146
        gauge_bucket{le="-0.0002899999999999998"} {__name__="gauge_bucket", le="-0.0002899999999999998"} 16 at 1234568 # {dummyID="5617"} -0.00029
        gauge_bucket{le="+Inf"} {__name__="gauge_bucket", le="+Inf"} 19 at 1234568
    "##]],
    );
}

#[test]
fn the_classic_form_is_told_where_native_ones_are_not_wanted() {
    check(
        &histograms()[..1],
        HistogramSettings::default(),
        &expect![[r##"
        # both: "About both."
        # both is Histogram
        both_count {__name__="both_count"} 19 at 1234568
        both_sum {__name__="both_sum"} 0.0008280461746287094 at 1234568
        both_bucket{le="-0.0004899999999999998"} {__name__="both_bucket", le="-0.0004899999999999998"} 2 at 1234568
        both_bucket{le="-0.0003899999999999998"} {__name__="both_bucket", le="-0.0003899999999999998"} 4 at 1234568 # {dummyID="59727"} -0.00039 at 1625851155146
        both_bucket{le="-0.0002899999999999998"} {__name__="both_bucket", le="-0.0002899999999999998"} 16 at 1234568 # {dummyID="5617"} -0.00029
        both_bucket{le="+Inf"} {__name__="both_bucket", le="+Inf"} 19 at 1234568
        both_count {__name__="both_count"} 19 at 1234568
        both_sum {__name__="both_sum"} 0.0008280461746287094 at 1234568
        both_bucket{le="-0.0004899999999999998"} {__name__="both_bucket", le="-0.0004899999999999998"} 2 at 1234568
        both_bucket{le="-0.0003899999999999998"} {__name__="both_bucket", le="-0.0003899999999999998"} 4 at 1234568 # {dummyID="59727"} -0.00039 at 1625851155146
        both_bucket{le="-0.0002899999999999998"} {__name__="both_bucket", le="-0.0002899999999999998"} 16 at 1234568 # {dummyID="5617"} -0.00029
        both_bucket{le="+Inf"} {__name__="both_bucket", le="+Inf"} 19 at 1234568
    "##]],
    );
}

#[test]
fn faulty_pages_fail() {
    let spans = Histogram { positive_spans: vec![Span { offset: 0, length: 3 }], ..histogram() };
    let sum = Histogram { count: 20, ..histogram() };
    let gauge = || vec![Metric::default()];
    let unit = Family { unit: "s".to_owned(), ..family("a", GAUGE, gauge()) };
    let label = vec![Metric { labels: labels(&[("", "1")]), ..Metric::default() }];
    let mut pages = vec![
        page(&[family("a", HISTOGRAM, vec![metric(spans)])]),
        page(&[family("a", HISTOGRAM, vec![metric(sum)])]),
        page(&[family("", GAUGE, gauge())]),
        page(&[family("a", 6, gauge())]),
        page(&[unit]),
        page(&[family("a", GAUGE, label)]),
        // A name, a help and a label that are not UTF-8.
        b"\x05\x0a\x01\xff\x22\x00".to_vec(),
        b"\x08\x0a\x01a\x12\x01\xff\x22\x00".to_vec(),
        b"\x0d\x0a\x01a\x22\x08\x0a\x06\x0a\x01b\x12\x01\xff".to_vec(),
    ];
    let whole = page(&[family("a", GAUGE, gauge())]);
    pages.push(whole[..whole.len() - 1].to_vec());
    let mut errors = String::new();
    for page in pages {
        let error = read(&page, Format::Protobuf, NATIVE).expect_err("a page with a fault");
        writeln!(errors, "{error}").expect("a string");
    }
    expect![[r#"
        metric "a": positive side: spans need 3 buckets, have 4 buckets: histogram spans specify different number of buckets than provided
        metric "a": 19 observations found in buckets, but the Count field is 20: histogram's observation count should equal the number of observations found in the buckets (in absence of NaN)
        invalid metric name: ""
        unknown metric type for metric "a": 6
        unit "s" not a suffix of metric "a"
        metric "a": invalid label name: ""
        invalid UTF-8 in a name, a label or help: "�"
        invalid UTF-8 in a name, a label or help: "�"
        metric "a": invalid UTF-8 in a name, a label or help: "�"
        byte 1: field 0 needs 17 bytes, 16 are left
    "#]].assert_eq(&errors);
}

#[test]
fn labels_that_repeat_too_often_are_refused() {
    let buckets = (0..10_000).map(|i| Bucket { upper_bound: f64::from(i), ..Bucket::default() });
    let long = "x".repeat(100_000);
    let metric = Metric {
        labels: labels(&[("a", &long)]),
        ..metric(Histogram { buckets: buckets.collect(), ..Histogram::default() })
    };
    let said = read(&page(&[family("a", HISTOGRAM, vec![metric])]), Format::Protobuf, NATIVE);
    expect![[r#"labels of "a" are too long for so many series: as text, they take more than 256 times the page or 268435456 bytes"#]].assert_eq(&said.expect_err("a gigabyte of text").to_string());
}
