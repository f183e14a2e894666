//! Classic histograms as native ones with custom buckets.

use expect_test::{Expect, expect};

use super::message::{HISTOGRAM, Histogram, Metric, classic, family, histogram, page};
use super::*;

const CONVERTED: HistogramSettings =
    HistogramSettings { native: true, always_classic: false, converts_classic: true };

fn check(page: &str, expected: &Expect) {
    let said = read(page.as_bytes(), Format::OpenMetrics, CONVERTED);
    expected.assert_eq(&said.expect("a page without mistakes"));
}

#[test]
fn the_lines_of_a_histogram_become_one() {
    let page = r#"# TYPE hh histogram
hh_bucket{le="+Inf"} 1
# TYPE gh gaugehistogram
gh_bucket{le="+Inf"} 1
# TYPE hhh histogram
hhh_bucket{le="+Inf"} 1 # {id="without a time"} 4
hhh_count 1 # {id="histogram-count-test"} 4 1.5
other_count 1
# TYPE baz histogram
baz_bucket{le="0.0"} 0
baz_bucket{le="+Inf"} 17
baz_count 17
baz_sum 324789.3
baz_created 1520872609.125
# TYPE something histogram
something_count 18
something_sum 324789.4
something_created 1520430001
something_bucket{le="0.0"} 1
something_bucket{le="1"} 16
something_bucket{le="+Inf"} 18
something_count{a="b"} 9 123.5
something_sum{a="b"} 42123.0 123.5
something_bucket{a="b",le="0.0"} 8 123.5
something_bucket{a="b",le="+Inf"} 9 123.5
something_created{a="b"} 1520430002
# TYPE yum summary
yum_count 20
yum_sum 324789.5
# EOF
"#;
    check(
        page,
        &expect![[r##"
        # hh is Histogram
        hh {__name__="hh"} {{schema:-53 count:1 custom_values:[] buckets:[1]}}
        # gh is GaugeHistogram
        gh_bucket{le="+Inf"} {__name__="gh_bucket", le="+Inf"} 1
        # hhh is Histogram
        hhh {__name__="hhh"} {{schema:-53 count:1 custom_values:[] buckets:[1]}} # {id="histogram-count-test"} 4 at 1500
        other_count {__name__="other_count"} 1
        # baz is Histogram
        baz_created {__name__="baz_created"} 1.520872609125e+09
        baz {__name__="baz"} {{schema:-53 count:17 sum:324789.3 custom_values:[0] offset:1 buckets:[17]}}
        # something is Histogram
        something_created {__name__="something_created"} 1.520430001e+09
        something {__name__="something"} {{schema:-53 count:18 sum:324789.4 custom_values:[0 1] buckets:[1 15 2]}}
        something_created{a="b"} {__name__="something_created", a="b"} 1.520430002e+09
        something{a="b"} {__name__="something", a="b"} {{schema:-53 count:9 sum:42123 custom_values:[0] buckets:[8 1]}} at 123500
        # yum is Summary
        yum_count {__name__="yum_count"} 20
        yum_sum {__name__="yum_sum"} 324789.5
    "##]],
    );
}

#[test]
fn lines_that_contradict_each_other_leave_nothing() {
    let page = r#"# TYPE falling histogram
falling_count 18
falling_sum 324789.4
falling_bucket{le="0.0"} 18
falling_bucket{le="+Inf"} 1
falling_count{a="b"} 9
falling_sum{a="b"} 42123
falling_bucket{a="b",le="0.0"} 1
falling_bucket{a="b",le="+Inf"} 9
# TYPE differing histogram
differing_bucket{le="+Inf"} 9
differing_count 8
# TYPE unbound histogram
unbound_bucket{le="x"} 9
unbound_bucket 8
# EOF"#;
    check(
        page,
        &expect![[r##"
        # falling is Histogram
        falling{a="b"} {__name__="falling", a="b"} {{schema:-53 count:9 sum:42123 custom_values:[0] buckets:[1 8]}}
        # differing is Histogram
        # unbound is Histogram
        unbound_bucket{le="x"} {__name__="unbound_bucket", le="x"} 9
        unbound_bucket {__name__="unbound_bucket"} 8
    "##]],
    );
}

/// Upstream's table of what comes of a histogram with a classic form, both, or a native one.
#[test]
fn a_native_histogram_is_worth_more_than_lines() {
    let metric = |histogram| {
        vec![Metric { histogram: Some(histogram), timestamp_ms: 1_234_568, ..Metric::default() }]
    };
    let families = [
        family("classic", HISTOGRAM, metric(classic())),
        family("both", HISTOGRAM, metric(histogram())),
        family("native", HISTOGRAM, metric(Histogram { buckets: vec![], ..histogram() })),
    ];
    let page = page(&families);
    let mut forms = Vec::new();
    for (always_classic, converts_classic) in
        [(false, false), (true, false), (false, true), (true, true)]
    {
        let said = read(
            &page,
            Format::Protobuf,
            HistogramSettings { native: true, always_classic, converts_classic },
        );
        let said = said.expect("a page without mistakes");
        let found = ["classic", "both", "native"].map(|name| {
            let has = |start: &str, text: &str| {
                said.lines()
                    .any(|line| line.starts_with(&format!("{name}{start}")) && line.contains(text))
            };
            [has("_bucket", ""), has(" ", "schema:3"), has(" ", "schema:-53")]
        });
        forms.push(found);
    }
    let (lines, native, custom) =
        ([true, false, false], [false, true, false], [false, false, true]);
    assert_eq!(
        forms,
        [
            [lines, native, native],
            [lines, [true, true, false], native],
            [custom, native, native],
            [[true, false, true], [true, true, false], native],
        ]
    );
    // Where nobody wants native histograms as they are, the lines of both forms are converted.
    let said = read(&page, Format::Protobuf, HistogramSettings { native: false, ..CONVERTED });
    expect![[r##"
        # classic: "About classic."
        # classic is Histogram
        classic {__name__="classic"} {{schema:-53 count:19 sum:0.0008280461746287094 custom_values:[-0.0004899999999999998 -0.0003899999999999998 -0.0002899999999999998] buckets:[2 2 12 3]}} at 1234568 # {dummyID="59727"} -0.00039 at 1625851155146
        # both: "About both."
        # both is Histogram
        both {__name__="both"} {{schema:-53 count:19 sum:0.0008280461746287094 custom_values:[-0.0004899999999999998 -0.0003899999999999998 -0.0002899999999999998] buckets:[2 2 12 3]}} at 1234568 # {dummyID="59727"} -0.00039 at 1625851155146
        # native: "About native."
        # native is Histogram
        native {__name__="native"} {{schema:-53 count:19 sum:0.0008280461746287094 custom_values:[] buckets:[19]}} at 1234568
    "##]].assert_eq(&said.expect("a page without mistakes"));
}
