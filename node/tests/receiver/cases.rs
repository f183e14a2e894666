//! The suite's cases, test by test (`remotewrite/receiver` of prometheus/compliance), except for those whose requests are
//! odd, whatever they carry.
//!
//! Two differ. A series with only metadata is refused, as the specification and Prometheus have it, where the suite wants a
//! success and is content with a 400. And the stale marker is the real one.

use proto::remote_write_v2::metadata::MetricType;

use super::series::{Buckets, Series, Value, custom, histogram, labels};

const ALL: Buckets = Buckets { positive: true, negative: true, zero: true };
const ABOVE: Buckets = Buckets { negative: false, ..ALL };
const BELOW: Buckets = Buckets { positive: false, negative: true, zero: false };
const ZERO: Buckets = Buckets { positive: false, negative: false, zero: true };
const NONE: Buckets = Buckets { zero: false, ..ZERO };

const HOUR_MS: i64 = 3_600_000;
const MINUTE_MS: i64 = 60_000;

/// One request.
pub(crate) struct Case {
    pub(crate) name: String,
    pub(crate) series: Vec<Series>,
}

fn case(name: impl Into<String>, series: impl Into<Vec<Series>>) -> Case {
    Case { name: name.into(), series: series.into() }
}

/// A series with a name only.
fn named(name: &str, value: f64) -> Series {
    Series::float(&[("__name__", name)], value)
}

pub(crate) fn all() -> Vec<Case> {
    let parts = [
        metrics(),
        exemplars(),
        histograms(),
        metadata(),
        combined(),
        combined_families(),
        edges(),
        many(),
    ];
    parts.into_iter().flatten().collect()
}

/// `TestSingleMetric`, `TestMultipleMetrics`, `TestCounterWithCreatedTimestamp`.
fn metrics() -> Vec<Case> {
    let stale = f64::from_bits(0x7ff0_0000_0000_0002);
    let nan = f64::from_bits(0x7ff8_0000_0000_0001);
    let mut cases = Vec::new();
    for value in [1.0, stale, nan, f64::INFINITY, f64::NEG_INFINITY] {
        let valid: [&[(&str, &str)]; 5] = [
            &[("__name__", "up")],
            &[("__name__", "up"), ("job", "testjob"), ("instance", "localhost:9090")],
            &[("__name__", "up"), ("job", "test\njob\n"), ("instance", "localhost:9090")],
            &[
                ("__name__", "resource.cpu.usage"),
                ("job.name", "testjob"),
                ("instance.name", "localhost:9090"),
            ],
            &[
                ("__name__", "resource cpu usage"),
                ("job name", "testjob"),
                ("instance name", "localhost:9090"),
            ],
        ];
        cases.extend(valid.map(|pairs| case(format!("{pairs:?}"), [Series::float(pairs, value)])));
        let nameless: [&[(&str, &str)]; 2] =
            [&[("job", "testjob"), ("instance", "localhost:9090")], &[]];
        cases
            .extend(nameless.map(|pairs| case("no name", [Series::float(pairs, value).refused()])));
        let of = |port| {
            let instance = format!("localhost:{port}");
            Series::float(&[("__name__", "up"), ("job", "testjob"), ("instance", &instance)], value)
        };
        let nameless = |port| {
            let instance = format!("localhost:{port}");
            Series::float(&[("job", "testjob"), ("instance", &instance)], value).refused()
        };
        cases.push(case("four series", [9090, 9091, 9092, 9093].map(of)));
        cases.push(case("four without a name", [9090, 9091, 9092, 9093].map(nameless)));
        cases.push(case("one of four", [nameless(9090), of(9091), of(9092), of(9093)]));
    }
    let mut counter = Series::float(&[("__name__", "http_requests_total"), ("job", "api")], 100.0);
    counter.age_ms = HOUR_MS;
    cases.push(case("a counter with a start", [counter]));
    cases
}

/// `TestExemplars`, `…WithCreatedTimestamp`, `TestMultipleExemplars`, `TestExemplarTimestamps`, `…Validation`, `…SpecialValues`.
fn exemplars_of_all_kinds() -> Vec<Case> {
    type Pairs = &'static [(&'static str, &'static str)];
    let usual: [(Pairs, Pairs, f64); 7] = [
        (
            &[("__name__", "http_requests_total"), ("job", "api")],
            &[("trace_id", "abc123def456")],
            1.0,
        ),
        (
            &[("__name__", "request_duration_seconds"), ("method", "GET")],
            &[("trace_id", "xyz789"), ("span_id", "span123")],
            0.125,
        ),
        (&[("__name__", "cpu_usage"), ("instance", "host1")], &[("user_id", "user123")], 0.85),
        (
            &[("__name__", "request_latency"), ("service", "auth")],
            &[("trace_id", "trace456"), ("user", "admin"), ("endpoint", "/login")],
            0.05,
        ),
        (&[("__name__", "simple_counter")], &[], 1.0),
        (
            &[("__name__", "test_metric")],
            &[("trace_id", "trace-with-dashes_and_underscores.123")],
            42.0,
        ),
        (
            &[("__name__", "unicode_test"), ("region", "🌍")],
            &[("trace_id", "unicode_trace_测试")],
            100.0,
        ),
    ];
    let case_of = |(pairs, trace, value): (Pairs, Pairs, f64)| {
        case(format!("an exemplar with {trace:?}"), [Series::float(pairs, value).traced(trace)])
    };
    usual.map(case_of).into()
}

fn exemplars() -> Vec<Case> {
    let mut cases = exemplars_of_all_kinds();
    let mut counter = Series::float(&[("__name__", "http_requests_total"), ("job", "api")], 250.0);
    counter.age_ms = 2 * HOUR_MS;
    let counter = counter.traced(&[("trace_id", "abc123"), ("span_id", "span456")]);
    cases.push(case("an exemplar of a counter with a start", [counter]));
    let of =
        |name, pair, value, trace| Series::float(&[("__name__", name), pair], value).traced(trace);
    cases.push(case(
        "three exemplars",
        [
            of(
                "request_duration",
                ("method", "GET"),
                0.1,
                &[("trace_id", "trace1"), ("span_id", "span1")],
            ),
            of(
                "request_duration",
                ("method", "POST"),
                0.25,
                &[("trace_id", "trace2"), ("span_id", "span2")],
            ),
            of(
                "error_count",
                ("service", "payment"),
                1.0,
                &[("trace_id", "trace3"), ("user", "test_user")],
            ),
        ],
    ));
    let times = [("host1", -HOUR_MS, 0.05), ("host2", -MINUTE_MS, 0.15), ("host3", 0, 0.08)];
    let times = times.map(|(host, offset_ms, value)| {
        let pairs = [("__name__", "latency_hist"), ("instance", host)];
        Series { offset_ms, ..Series::float(&pairs, value) }.traced(&[("trace_id", host)])
    });
    cases.push(case("exemplars of an hour", times));
    let traced =
        |pairs: &[(&str, &str)]| Series::float(pairs, 1.0).traced(&[("trace_id", "test_trace")]);
    cases.push(case("an exemplar without a name", [traced(&[("job", "test")]).refused()]));
    cases.push(case("an exemplar with an empty name", [traced(&[("__name__", "")]).refused()]));
    cases.push(case(ONCE, [traced(&[("__name__", "valid_metric")])]));
    let nan = f64::from_bits(0x7ff8_0000_0000_0001);
    let values = [0.0, -123.456, 1e10, 1e-10, nan, f64::INFINITY, f64::NEG_INFINITY];
    let special =
        values.map(|value| named("test_metric", value).traced(&[("trace_id", "special")]));
    cases.extend(special.map(|series| case("an exemplar's value", [series])));
    cases
}

/// What the suite sends once although it has to succeed.
pub(crate) const ONCE: &str = "valid, sent once";

/// The tests of histograms.
fn histograms() -> Vec<Case> {
    let of = |name, pairs: &[(&str, &str)], value| {
        let pairs = [&[("__name__", name)][..], pairs].concat();
        Series::histogram(&pairs, value)
    };
    let mut miscounted = histogram(1.0, Buckets { zero: false, ..ABOVE });
    miscounted.count = Some(proto::remote_write_v2::histogram::Count::CountInt(99));
    let duration =
        |buckets| of("request_duration_seconds", &[("job", "api")], histogram(2.5, buckets));
    let described =
        |series: Series, unit| series.described(MetricType::Histogram, "A distribution", unit);
    let trace = [("trace_id", "abc123def456"), ("span_id", "span789")];
    let upload = of("response_size_bytes", &[("service", "upload")], histogram(10_485_760.0, ALL));
    vec![
        case("all buckets", [of("test_histogram", &[], histogram(1.0, ALL))]),
        case("custom buckets", [of("test_histogram", &[], custom(1.0))]),
        case("above zero", [of("test_histogram", &[("job", "test")], histogram(1.0, ABOVE))]),
        case(
            "below zero",
            [of("test_histogram", &[("instance", "localhost")], histogram(1.0, BELOW))],
        ),
        case("zero only", [of("minimal_hist", &[], histogram(1.0, ZERO))]),
        case("miscounted", [of("minimal_hist", &[], miscounted).refused()]),
        case("a histogram with a start", [Series { age_ms: HOUR_MS / 2, ..duration(ALL) }]),
        case(
            "two histograms",
            [
                of("hist1", &[("job", "test")], histogram(10.5, ABOVE)),
                of("hist2", &[("job", "test")], histogram(5.2, BELOW)),
            ],
        ),
        case("an empty histogram", [of("empty_hist", &[], histogram(0.0, NONE))]),
        case("a histogram with metadata", [described(duration(ALL), "seconds")]),
        case(
            "a histogram with an exemplar",
            [of("http_request_duration_seconds", &[("method", "GET")], histogram(1.23, ABOVE))
                .traced(&trace)],
        ),
        case("a histogram with both", [described(upload, "bytes").traced(&trace)]),
        case(
            "two histograms with metadata",
            [
                described(
                    of("cpu_usage_histogram", &[("instance", "server1")], histogram(0.75, ABOVE)),
                    "ratio",
                ),
                described(
                    of("memory_usage_histogram", &[("instance", "server1")], histogram(8e9, ALL)),
                    "bytes",
                ),
            ],
        ),
    ]
}

/// The tests of metadata.
fn metadata() -> Vec<Case> {
    use MetricType::{
        Counter, Gauge, Gaugehistogram, Histogram, Info, Stateset, Summary, Unspecified,
    };
    let kinds = [
        ("http_requests_total", Counter, "Total number of HTTP requests", "requests"),
        ("cpu_usage_percent", Gauge, "Current CPU usage percentage", "percent"),
        ("simple_counter", Counter, "", ""),
        ("test_metric", Gauge, "Test metric with\nnewlines and \"quotes\"", "bytes/sec"),
        ("unknown_metric", Unspecified, "Unknown metric type", ""),
        ("build_info", Info, "Build information", ""),
        ("node_state", Stateset, "Node state information", ""),
        ("request_latency_summary", Summary, "Request latency summary", "seconds"),
        (
            "temperature_histogram",
            Gaugehistogram,
            "Temperature distribution gauge histogram",
            "celsius",
        ),
    ];
    let of = |(name, kind, help, unit)| named(name, 1.0).described(kind, help, unit);
    let mut cases: Vec<_> = kinds.map(|kind| case(format!("{kind:?}"), [of(kind)])).into();
    let duration = |pairs| {
        Series::histogram(pairs, histogram(1.0, ALL)).described(Histogram, "Duration", "seconds")
    };
    cases.push(case("a histogram", [duration(&[("__name__", "request_duration_seconds")])]));
    let requests = |value| {
        Series::float(&[("__name__", "http_requests_total"), ("job", "test")], value).described(
            Counter,
            "Total HTTP requests",
            "requests",
        )
    };
    cases.push(case("a counter with a start", [Series { age_ms: HOUR_MS, ..requests(150.0) }]));
    cases.push(case("a counter", [requests(42.0)]));
    let disk = Series::float(&[("__name__", "disk_usage"), ("device", "sda1")], 75.2);
    cases.push(case(
        "three families",
        [
            named("cpu_usage", 85.5).described(Gauge, "CPU usage percentage", "percent"),
            named("memory_usage", 4_096_000_000.0).described(
                Gauge,
                "Memory usage in bytes",
                "bytes",
            ),
            disk.described(Gauge, "Disk usage percentage", "percent"),
        ],
    ));
    let complex = [
        ("__name__", "http_request_duration_seconds"),
        ("job", "api-server"),
        ("instance", "localhost:8080"),
        ("method", "GET"),
        ("status", "200"),
        ("endpoint", "/api/v1/users"),
    ];
    cases.push(case("many labels", [duration(&complex)]));
    let of = |pairs| Series::float(pairs, 1.0).described(Counter, "Test help", "unit");
    cases.push(case("metadata without a name", [of(&[("job", "test")]).refused()]));
    cases.push(case("metadata with an empty name", [of(&[("__name__", "")]).refused()]));
    cases.push(case(ONCE, [of(&[("__name__", "valid_metric_name")])]));
    cases
}

/// The tests of samples with all that belongs to them.
/// What explains the samples of these cases.
const TRACE: [(&str, &str); 2] = [("trace_id", "request_trace_123"), ("user_id", "user789")];

fn distribution(pairs: &[(&str, &str)], sum: f64, buckets: Buckets) -> Series {
    let series = Series::histogram(pairs, histogram(sum, buckets));
    series.described(MetricType::Histogram, "A distribution", "seconds")
}

fn combined() -> Vec<Case> {
    use MetricType::{Counter, Gauge};
    let float = |pairs: &[(&str, &str)], value| Series::float(pairs, value);
    let requests = [("__name__", "http_requests_total"), ("job", "api"), ("method", "POST")];
    let auth = [("__name__", "request_duration_seconds"), ("service", "auth")];
    vec![
        case(
            "a sample with all",
            [float(&requests, 1.0)
                .described(Counter, "Total number of HTTP requests", "requests")
                .traced(&TRACE)],
        ),
        case("a histogram with all", [distribution(&auth, 0.456, ALL).traced(&TRACE)]),
        case(
            "two samples with all",
            [
                float(&[("__name__", "cpu_usage"), ("instance", "server1")], 0.85)
                    .described(Gauge, "CPU usage ratio", "ratio")
                    .traced(&TRACE),
                float(&[("__name__", "memory_usage"), ("instance", "server1")], 8_589_934_592.0)
                    .described(Gauge, "Memory usage in bytes", "bytes"),
            ],
        ),
        case(
            "two histograms with all",
            [
                distribution(
                    &[("__name__", "response_time_hist"), ("endpoint", "/api/v1/users")],
                    0.125,
                    ABOVE,
                )
                .traced(&TRACE),
                distribution(&[("__name__", "request_size_hist"), ("method", "POST")], 1024.0, ALL),
            ],
        ),
    ]
}

fn combined_families() -> Vec<Case> {
    use MetricType::{Counter, Gauge};
    let float = |pairs: &[(&str, &str)], value| Series::float(pairs, value);
    let strange = [
        ("__name__", "test_metric"),
        ("job", "test-job_with.special@chars"),
        ("instance", "localhost:9090"),
        ("environment", "test🚀"),
    ];
    let custom =
        Series::histogram(&[("__name__", "custom_latency_hist"), ("version", "v2")], custom(0.05));
    vec![
        case(
            "two families",
            [
                float(&[("__name__", "http_requests_total"), ("status", "200")], 1000.0)
                    .described(Counter, "Total HTTP requests", "requests")
                    .traced(&TRACE),
                float(&[("__name__", "temperature_celsius"), ("location", "datacenter1")], 23.5)
                    .described(Gauge, "Temperature in Celsius", "celsius"),
            ],
        ),
        case(
            "a family of histograms",
            [distribution(
                &[("__name__", "request_duration_seconds"), ("handler", "/metrics")],
                0.003,
                ABOVE,
            )
            .traced(&TRACE)],
        ),
        case(
            "characters of all kinds",
            [float(&strange, 42.0)
                .described(Gauge, "special: äöü, newlines\nand \"quotes\"", "special/units")
                .traced(&[
                    ("trace_id", "special_trace_äöü-123"),
                    ("span_id", "span_with.dots-and_underscores"),
                ])],
        ),
        case("custom buckets with an exemplar", [custom.traced(&TRACE)]),
    ]
}

/// `TestEdgeCaseCombinations`.
fn edges() -> Vec<Case> {
    let orphan = || Series {
        labels: labels(&[("__name__", "orphan_metric")]),
        value: Value::Nothing,
        ..Series::default()
    };
    let mut old = Series { offset_ms: -HOUR_MS, ..named("old_metric", 1.0) }
        .traced(&[("trace_id", "old_trace")]);
    old.exemplars[0].offset_ms = -HOUR_MS / 2;
    let metadata = orphan().described(MetricType::Counter, "Orphaned metric metadata", "count");
    vec![
        case("metadata alone", [metadata.refused()]),
        case("an exemplar alone", [orphan().traced(&[("trace_id", "orphan_trace")])]),
        case(ONCE, [old, named("new_metric", 2.0)]),
    ]
}

/// `TestManySamples`, `TestManyHistograms`.
fn many() -> Vec<Case> {
    let pairs = |i: u32, kind: &str| [format!("{kind}_metric_{i}"), format!("series_{i}")];
    let traced = |series: Series, i| series.traced(&[("trace_id", &format!("trace_{i}"))]);
    let samples = (0..50).map(|i| {
        let [name, of] = pairs(i, "counter");
        let series = Series::float(&[("__name__", &name), ("series", &of)], f64::from(i * 100));
        traced(
            series.described(MetricType::Counter, &format!("Counter metric number {i}"), "count"),
            i,
        )
    });
    let histograms = (0..50).map(|i| {
        let [name, of] = pairs(i, "histogram");
        let value = histogram(f64::from(i) / 10.0, if i % 2 == 0 { ALL } else { ABOVE });
        let series = Series::histogram(&[("__name__", &name), ("bucket", &of)], value);
        traced(
            series.described(
                MetricType::Histogram,
                &format!("Histogram metric number {i}"),
                "seconds",
            ),
            i,
        )
    });
    vec![
        case("50 samples", samples.collect::<Vec<_>>()),
        case("50 histograms", histograms.collect::<Vec<_>>()),
    ]
}
