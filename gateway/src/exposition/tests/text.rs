//! Prometheus' text format.

use expect_test::{Expect, expect};

use super::*;

fn check(page: &str, expected: &Expect) {
    let said = read(page.as_bytes(), Format::Text, HistogramSettings::default());
    expected.assert_eq(&said.expect("a page without mistakes"));
}

#[test]
fn blanks_and_comments_stand_where_they_like() {
    let page = r#"# HELP go_gc_duration_seconds A summary of the GC invocation durations.
# 	TYPE go_gc_duration_seconds summary
go_gc_duration_seconds{quantile="0"} 4.9351e-05
go_gc_duration_seconds{quantile="0.25",} 7.424100000000001e-05
go_gc_duration_seconds{quantile="0.5",a="b"} 8.3835e-05
go_gc_duration_seconds{quantile="0.8", a="b"} 8.3835e-05
go_gc_duration_seconds{ quantile="0.9", a="b"} 8.3835e-05
# Hrandom comment starting with prefix of HELP
#
wind_speed{A="2",c="3"} 12345
# comment with escaped \n newline
# comment with escaped \ escape character
# HELP nohelp1
# HELP nohelp2 
go_gc_duration_seconds{ quantile="1.0", a="b" } 8.3835e-05
go_gc_duration_seconds { quantile="1.0", a="b" } 8.3835e-05
go_gc_duration_seconds { quantile= "1.0", a= "b", } 8.3835e-05
go_gc_duration_seconds { quantile = "1.0", a = "b" } 8.3835e-05
go_gc_duration_seconds { quantile = "2.0" a = "b" } 8.3835e-05
go_gc_duration_seconds_count 99
some:aggregate:rate5m{a_b="c"}	1
# HELP go_goroutines Number of goroutines that currently exist.
# TYPE go_goroutines gauge
go_goroutines 33  	123123
_metric_starting_with_underscore 1
testmetric{_label_starting_with_underscore="foo"} 1
testmetric{label="\"bar\""} 1
testmetric{le="10"} 1
# TYPE a histogram
a_bucket{le="10",b="\\n\t\x"} 1
# TYPE b untyped
"#
    .to_owned();
    let page = page + "# HELP metric foo\0bar\nnull_byte_metric{a=\"abc\0\"} 1";
    check(
        &page,
        &expect![[r##"
        # go_gc_duration_seconds: "A summary of the GC invocation durations."
        # go_gc_duration_seconds is Summary
        go_gc_duration_seconds{quantile="0"} {__name__="go_gc_duration_seconds", quantile="0.0"} 4.9351e-05
        go_gc_duration_seconds{quantile="0.25",} {__name__="go_gc_duration_seconds", quantile="0.25"} 7.424100000000001e-05
        go_gc_duration_seconds{quantile="0.5",a="b"} {__name__="go_gc_duration_seconds", a="b", quantile="0.5"} 8.3835e-05
        go_gc_duration_seconds{quantile="0.8", a="b"} {__name__="go_gc_duration_seconds", a="b", quantile="0.8"} 8.3835e-05
        go_gc_duration_seconds{ quantile="0.9", a="b"} {__name__="go_gc_duration_seconds", a="b", quantile="0.9"} 8.3835e-05
        wind_speed{A="2",c="3"} {A="2", __name__="wind_speed", c="3"} 12345
        # nohelp1: ""
        # nohelp2: ""
        go_gc_duration_seconds{ quantile="1.0", a="b" } {__name__="go_gc_duration_seconds", a="b", quantile="1.0"} 8.3835e-05
        go_gc_duration_seconds { quantile="1.0", a="b" } {__name__="go_gc_duration_seconds", a="b", quantile="1.0"} 8.3835e-05
        go_gc_duration_seconds { quantile= "1.0", a= "b", } {__name__="go_gc_duration_seconds", a="b", quantile="1.0"} 8.3835e-05
        go_gc_duration_seconds { quantile = "1.0", a = "b" } {__name__="go_gc_duration_seconds", a="b", quantile="1.0"} 8.3835e-05
        go_gc_duration_seconds { quantile = "2.0" a = "b" } {__name__="go_gc_duration_seconds", a="b", quantile="2.0"} 8.3835e-05
        go_gc_duration_seconds_count {__name__="go_gc_duration_seconds_count"} 99
        some:aggregate:rate5m{a_b="c"} {__name__="some:aggregate:rate5m", a_b="c"} 1
        # go_goroutines: "Number of goroutines that currently exist."
        # go_goroutines is Gauge
        go_goroutines {__name__="go_goroutines"} 33 at 123123
        _metric_starting_with_underscore {__name__="_metric_starting_with_underscore"} 1
        testmetric{_label_starting_with_underscore="foo"} {__name__="testmetric", _label_starting_with_underscore="foo"} 1
        testmetric{label="\"bar\""} {__name__="testmetric", label="\"bar\""} 1
        testmetric{le="10"} {__name__="testmetric", le="10"} 1
        # a is Histogram
        a_bucket{le="10",b="\\n\t\x"} {__name__="a_bucket", b="\\n\\t\\x", le="10.0"} 1
        # b is Unknown
        # metric: "foo\\0bar"
        null_byte_metric{a="abc\0"} {__name__="null_byte_metric", a="abc\0"} 1
    "##]],
    );
}

#[test]
fn names_between_quotes_have_any_character() {
    let page = r#"# HELP "go.gc_duration_seconds" A summary of the GC invocation durations.
# 	TYPE "go.gc_duration_seconds" summary
{"go.gc_duration_seconds",quantile="0"} 4.9351e-05
{"go.gc_duration_seconds",quantile="0.25",} 7.424100000000001e-05
{"go.gc_duration_seconds", quantile="0.9", a="b"} 8.3835e-05
{ "go.gc_duration_seconds", quantile= "1.0", a= "b", } 8.3835e-05
{ "go.gc_duration_seconds", quantile = "1.0", a = "b" } 8.3835e-05
{"go.gc_duration_seconds_count"} 99
{q="0.9","http.status",a="b"} 1
{"Heizölrückstoßabdämpfung 10€ metric with \"interesting\" {character\nchoices}","strange©™\n'quoted' \"name\""="6"} 10.0"#;
    check(
        page,
        &expect![[r##"
        # go.gc_duration_seconds: "A summary of the GC invocation durations."
        # go.gc_duration_seconds is Summary
        {"go.gc_duration_seconds",quantile="0"} {__name__="go.gc_duration_seconds", quantile="0.0"} 4.9351e-05
        {"go.gc_duration_seconds",quantile="0.25",} {__name__="go.gc_duration_seconds", quantile="0.25"} 7.424100000000001e-05
        {"go.gc_duration_seconds", quantile="0.9", a="b"} {__name__="go.gc_duration_seconds", a="b", quantile="0.9"} 8.3835e-05
        { "go.gc_duration_seconds", quantile= "1.0", a= "b", } {__name__="go.gc_duration_seconds", a="b", quantile="1.0"} 8.3835e-05
        { "go.gc_duration_seconds", quantile = "1.0", a = "b" } {__name__="go.gc_duration_seconds", a="b", quantile="1.0"} 8.3835e-05
        {"go.gc_duration_seconds_count"} {__name__="go.gc_duration_seconds_count"} 99
        {q="0.9","http.status",a="b"} {__name__="http.status", a="b", q="0.9"} 1
        {"Heizölrückstoßabdämpfung 10€ metric with \"interesting\" {character\nchoices}","strange©™\n'quoted' \"name\""="6"} {__name__="Heizölrückstoßabdämpfung 10€ metric with \"interesting\" {character\nchoices}", "strange©™\n'quoted' \"name\""="6"} 10
    "##]],
    );
}

#[test]
fn what_prometheus_takes_is_taken() {
    for (page, expected) in [
        ("", expect![[""]]),
        ("\n\n", expect![[""]]),
        (
            "  a 1 \t\n",
            expect![[r#"
            a {__name__="a"} 1
        "#]],
        ),
        (
            "a{x=\"1\ny 2\"} 1\nb 2",
            expect![[r#"
            a{x="1
            y 2"} {__name__="a", x="1\ny 2"} 1
            b {__name__="b"} 2
        "#]],
        ),
        (
            "a +Infinity\na nan\na .5\na 5.\na 1E+5\na 1e-400",
            expect![[r#"
            a {__name__="a"} +Inf
            a {__name__="a"} NaN
            a {__name__="a"} 0.5
            a {__name__="a"} 5
            a {__name__="a"} 100000
            a {__name__="a"} 0
        "#]],
        ),
        (
            "a-5 7\nb{x=\"1\"}5",
            expect![[r#"
            a {__name__="a"} -5 at 7
            b{x="1"} {__name__="b", x="1"} 5
        "#]],
        ),
        (
            "a{} 1",
            expect![[r#"
            a{} {__name__="a"} 1
        "#]],
        ),
        // A zero byte at the start of a line ends the page, and so does one in a comment that begins without a blank.
        (
            "a 1\n\0b 2",
            expect![[r#"
            a {__name__="a"} 1
        "#]],
        ),
        (
            "a 1\n#b\0\nb 2",
            expect![[r#"
            a {__name__="a"} 1
        "#]],
        ),
        (
            "a 1\n# b\0\nb 2",
            expect![[r#"
            a {__name__="a"} 1
            b {__name__="b"} 2
        "#]],
        ),
        (
            "# HELP a-b \t c\\n\\\\\\\"",
            expect![[r##"
            # a: "b \t c\n\\\\\""
        "##]],
        ),
    ] {
        check(page, &expected);
    }
}
