//! OpenMetrics' text format.

use expect_test::{Expect, expect};

use super::*;

const PAGE: &str = r#"# HELP go_gc_duration_seconds A summary of the GC invocation durations.
# TYPE go_gc_duration_seconds summary
# UNIT go_gc_duration_seconds seconds
go_gc_duration_seconds{quantile="0"} 4.9351e-05
go_gc_duration_seconds{quantile="0.25"} 7.424100000000001e-05
go_gc_duration_seconds{quantile="0.5",a="b"} 8.3835e-05
# HELP nohelp1 
# HELP help2 escape \ \n \\ \" \x chars
# UNIT nounit 
go_gc_duration_seconds{quantile="1.0",a="b"} 8.3835e-05
go_gc_duration_seconds_count 99
some:aggregate:rate5m{a_b="c"} 1
# HELP go_goroutines Number of goroutines that currently exist.
# TYPE go_goroutines gauge
go_goroutines 33 123.123
# TYPE hh histogram
hh_bucket{le="+Inf"} 1
# TYPE gh gaugehistogram
gh_bucket{le="+Inf"} 1
# TYPE hhh histogram
hhh_bucket{le="+Inf"} 1 # {id="histogram-bucket-test"} 4
hhh_count 1 # {id="histogram-count-test"} 4
# TYPE ggh gaugehistogram
ggh_bucket{le="+Inf"} 1 # {id="gaugehistogram-bucket-test",xx="yy"} 4 123.123
ggh_count 1 # {id="gaugehistogram-count-test",xx="yy"} 4 123.123
# TYPE smr_seconds summary
smr_seconds_count 2.0 # {id="summary-count-test"} 1 123.321
smr_seconds_sum 42.0 # {id="summary-sum-test"} 1 123.321
# TYPE ii info
ii{foo="bar"} 1
# TYPE ss stateset
ss{ss="foo"} 1
ss{ss="bar"} 0
ss{A="a"} 0
# TYPE un unknown
_metric_starting_with_underscore 1
testmetric{_label_starting_with_underscore="foo"} 1
testmetric{label="\"bar\""} 1
# TYPE foo counter
foo_total 17.0 1520879607.789 # {id="counter-test"} 5
foo_created 1520872607.123
foo_total{le="1"} 10.0
# TYPE something histogram
something_count 18
something_sum 324789.4
something_created 1520430001
something_bucket{le="0.0"} 1
something_bucket{le="1"} 2
something_bucket{le="+Inf"} 18
"#;

fn check(page: &str, expected: &Expect) {
    let said = read(page.as_bytes(), Format::OpenMetrics, HistogramSettings::default());
    expected.assert_eq(&said.expect("a page without mistakes"));
}

#[test]
fn a_page_has_types_units_timestamps_and_exemplars() {
    let page = PAGE.to_owned() + "# HELP metric foo\0bar\nnull_byte_metric{a=\"abc\0\"} 1\n# EOF\n";
    check(
        &page,
        &expect![[r##"
        # go_gc_duration_seconds: "A summary of the GC invocation durations."
        # go_gc_duration_seconds is Summary
        # go_gc_duration_seconds in "seconds"
        go_gc_duration_seconds{quantile="0"} {__name__="go_gc_duration_seconds", quantile="0.0"} 4.9351e-05
        go_gc_duration_seconds{quantile="0.25"} {__name__="go_gc_duration_seconds", quantile="0.25"} 7.424100000000001e-05
        go_gc_duration_seconds{quantile="0.5",a="b"} {__name__="go_gc_duration_seconds", a="b", quantile="0.5"} 8.3835e-05
        # nohelp1: ""
        # help2: "escape \\ \n \\ \" \\x chars"
        # nounit in ""
        go_gc_duration_seconds{quantile="1.0",a="b"} {__name__="go_gc_duration_seconds", a="b", quantile="1.0"} 8.3835e-05
        go_gc_duration_seconds_count {__name__="go_gc_duration_seconds_count"} 99
        some:aggregate:rate5m{a_b="c"} {__name__="some:aggregate:rate5m", a_b="c"} 1
        # go_goroutines: "Number of goroutines that currently exist."
        # go_goroutines is Gauge
        go_goroutines {__name__="go_goroutines"} 33 at 123123
        # hh is Histogram
        hh_bucket{le="+Inf"} {__name__="hh_bucket", le="+Inf"} 1
        # gh is GaugeHistogram
        gh_bucket{le="+Inf"} {__name__="gh_bucket", le="+Inf"} 1
        # hhh is Histogram
        hhh_bucket{le="+Inf"} {__name__="hhh_bucket", le="+Inf"} 1 # {id="histogram-bucket-test"} 4
        hhh_count {__name__="hhh_count"} 1 # {id="histogram-count-test"} 4
        # ggh is GaugeHistogram
        ggh_bucket{le="+Inf"} {__name__="ggh_bucket", le="+Inf"} 1 # {id="gaugehistogram-bucket-test", xx="yy"} 4 at 123123
        ggh_count {__name__="ggh_count"} 1 # {id="gaugehistogram-count-test", xx="yy"} 4 at 123123
        # smr_seconds is Summary
        smr_seconds_count {__name__="smr_seconds_count"} 2 # {id="summary-count-test"} 1 at 123321
        smr_seconds_sum {__name__="smr_seconds_sum"} 42 # {id="summary-sum-test"} 1 at 123321
        # ii is Info
        ii{foo="bar"} {__name__="ii", foo="bar"} 1
        # ss is StateSet
        ss{ss="foo"} {__name__="ss", ss="foo"} 1
        ss{ss="bar"} {__name__="ss", ss="bar"} 0
        ss{A="a"} {A="a", __name__="ss"} 0
        # un is Unknown
        _metric_starting_with_underscore {__name__="_metric_starting_with_underscore"} 1
        testmetric{_label_starting_with_underscore="foo"} {__name__="testmetric", _label_starting_with_underscore="foo"} 1
        testmetric{label="\"bar\""} {__name__="testmetric", label="\"bar\""} 1
        # foo is Counter
        foo_total {__name__="foo_total"} 17 at 1520879607789 # {id="counter-test"} 5
        foo_created {__name__="foo_created"} 1.520872607123e+09
        foo_total{le="1"} {__name__="foo_total", le="1"} 10
        # something is Histogram
        something_count {__name__="something_count"} 18
        something_sum {__name__="something_sum"} 324789.4
        something_created {__name__="something_created"} 1.520430001e+09
        something_bucket{le="0.0"} {__name__="something_bucket", le="0.0"} 1
        something_bucket{le="1"} {__name__="something_bucket", le="1.0"} 2
        something_bucket{le="+Inf"} {__name__="something_bucket", le="+Inf"} 18
        # metric: "foo\\0bar"
        null_byte_metric{a="abc\0"} {__name__="null_byte_metric", a="abc\0"} 1
    "##]],
    );
}

#[test]
fn names_between_quotes_have_any_character() {
    let page = r#"# HELP "go.gc_duration_seconds" A summary of the GC invocation durations.
# TYPE "go.gc_duration_seconds" summary
# UNIT "go.gc_duration_seconds" seconds
{"go.gc_duration_seconds",quantile="0"} 4.9351e-05
{"go.gc_duration_seconds_created"} 1520872607.123
{"go.gc_duration_seconds",quantile="0.5",a="b"} 8.3835e-05
{"http.status",q="0.9",a="b"} 8.3835e-05
{q="0.9","http.status",a="b"} 8.3835e-05
{"go.gc_duration_seconds_sum"} 0.004304266
{"Heizölrückstoßabdämpfung 10€ metric with \"interesting\" {character\nchoices}","strange©™\n'quoted' \"name\""="6"} 10.0
quotedexemplar_count 1 # {"id.thing"="histogram-count-test"} 4
quotedexemplar2_count 1 # {"id.thing"="histogram-count-test",other="hello"} 4
# EOF"#;
    check(
        page,
        &expect![[r##"
        # go.gc_duration_seconds: "A summary of the GC invocation durations."
        # go.gc_duration_seconds is Summary
        # go.gc_duration_seconds in "seconds"
        {"go.gc_duration_seconds",quantile="0"} {__name__="go.gc_duration_seconds", quantile="0.0"} 4.9351e-05
        {"go.gc_duration_seconds_created"} {__name__="go.gc_duration_seconds_created"} 1.520872607123e+09
        {"go.gc_duration_seconds",quantile="0.5",a="b"} {__name__="go.gc_duration_seconds", a="b", quantile="0.5"} 8.3835e-05
        {"http.status",q="0.9",a="b"} {__name__="http.status", a="b", q="0.9"} 8.3835e-05
        {q="0.9","http.status",a="b"} {__name__="http.status", a="b", q="0.9"} 8.3835e-05
        {"go.gc_duration_seconds_sum"} {__name__="go.gc_duration_seconds_sum"} 0.004304266
        {"Heizölrückstoßabdämpfung 10€ metric with \"interesting\" {character\nchoices}","strange©™\n'quoted' \"name\""="6"} {__name__="Heizölrückstoßabdämpfung 10€ metric with \"interesting\" {character\nchoices}", "strange©™\n'quoted' \"name\""="6"} 10
        quotedexemplar_count {__name__="quotedexemplar_count"} 1 # {"id.thing"="histogram-count-test"} 4
        quotedexemplar2_count {__name__="quotedexemplar2_count"} 1 # {"id.thing"="histogram-count-test", other="hello"} 4
    "##]],
    );
}

#[test]
fn what_prometheus_takes_is_taken() {
    for (page, expected) in [
        ("# EOF", expect![[""]]),
        ("# EOF\n", expect![[""]]),
        (
            "a 1 -1.5\na 1 # {} 5 -0.0015\nb{x=\"# 1\",} 2\n# EOF",
            expect![[r##"
            a {__name__="a"} 1 at -1500
            a {__name__="a"} 1 # {} 5 at -1
            b{x="# 1",} {__name__="b", x="# 1"} 2
        "##]],
        ),
        (
            "a_total 1\nb 2\na_total{x=\"1\"} 1\n# EOF",
            expect![[r#"
            a_total {__name__="a_total"} 1
            b {__name__="b"} 2
            a_total{x="1"} {__name__="a_total", x="1"} 1
        "#]],
        ),
    ] {
        check(page, &expected);
    }
}

#[test]
fn created_lines_become_the_start_timestamps_of_their_own_samples() {
    let page = r#"# TYPE c counter
c_total{a="none"} 1
c_total{a="1",b="2"} 2
c_created{b="2",a="1"} 10.5
c_total{a="last"} 3
# TYPE h histogram
h_bucket{le="+Inf"} 4
h_count 4
h_created 20
# TYPE g_created gauge
g_created 30
# EOF
"#;
    let starts = |forms| {
        let mut reader = PageReader::new(page.as_bytes(), Format::OpenMetrics, forms);
        reader.read_created_lines();
        let entries = std::iter::from_fn(|| reader.next(true).expect("a valid page"));
        let start = |entry| match entry {
            PageEntry::Sample(sample) => Some(sample.start_ms.unwrap_or(0)),
            PageEntry::Histogram(histogram) => Some(histogram.start_ms.unwrap_or(0)),
            PageEntry::Metadata(_) => None,
        };
        entries.filter_map(start).collect::<Vec<_>>()
    };
    assert_eq!(starts(HistogramSettings::default()), [0, 10_500, 0, 20_000, 20_000, 0]);
    let converted = HistogramSettings { converts_classic: true, ..HistogramSettings::default() };
    assert_eq!(starts(converted), [0, 10_500, 0, 20_000, 0]);
}
