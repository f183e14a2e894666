//! Files in, samples or errors out.

use std::collections::BTreeMap;
use std::io::Write;
use std::sync::Arc;

use archive::raw::DaySamples;
use expect_test::expect;
use model::sample::is_stale;
use model::{Histogram, Rollup};
use proptest::prelude::{any, prop, prop_assert_eq, proptest};

use super::FileFormat::{OpenMetrics, Text, VmJson};
use super::*;

const T0_MS: i64 = 1_700_000_000_000;

#[derive(Default)]
struct Collected {
    current: String,
    series: BTreeMap<String, String>,
}

impl SeriesSink for Collected {
    fn series(&mut self, labels: &Labels) -> Result<bool, InputError> {
        self.current = labels.to_string();
        Ok(true)
    }

    fn floats(&mut self, samples: DaySamples<'_, f64>) -> Result<(), InputError> {
        for (t, value) in samples.timestamps_ms.iter().zip(samples.values) {
            let value = if is_stale(*value) { "stale".into() } else { format!("{value:?}") };
            *self.series.entry(self.current.clone()).or_default() +=
                &format!(" {}={value}", t - T0_MS);
        }
        Ok(())
    }

    fn histograms(&mut self, _: DaySamples<'_, Arc<Histogram>>) -> Result<(), InputError> {
        panic!("text has no histograms")
    }

    fn rollups(&mut self, _: DaySamples<'_, Rollup>) -> Result<(), InputError> {
        panic!("text has no rollups")
    }

    fn skipped(&mut self, what: &'static str, count: u64, _: &str) {
        *self.series.entry(what.into()).or_default() += &format!(" {count}");
    }
}

fn read(format: FileFormat, file: &[u8], read_bytes: usize) -> String {
    let mut sink = Collected::default();
    match Input::open("f", Box::new(file), read_bytes)
        .and_then(|input| format.read(input, &mut sink))
    {
        Ok(()) => {
            sink.series.iter().map(|(labels, samples)| format!("{labels}{samples}\n")).collect()
        }
        Err(error) => format!("{error}\n"),
    }
}

fn gzip(bytes: &[u8]) -> Vec<u8> {
    let mut encoder = flate2::write::GzEncoder::new(vec![], flate2::Compression::fast());
    encoder.write_all(bytes).unwrap();
    encoder.finish().unwrap()
}

/// The result, which must not depend on compression, line ends or page size.
fn read_all_ways(format: FileFormat, file: &str) -> String {
    let expected = read(format, file.as_bytes(), 4096);
    let windows = format!("\u{feff}{}", file.replace('\n', "\r\n")).into_bytes();
    let members = windows.chunks(50).flat_map(gzip).collect();
    for variant in [file.trim_end().as_bytes().to_vec(), windows, members] {
        for read_bytes in [1, 7, 4096] {
            assert_eq!(read(format, &variant, read_bytes), expected, "{file:?} by {read_bytes}");
        }
    }
    expected
}

#[test]
fn openmetrics_may_be_interleaved_and_concatenated() {
    let file = r#"# TYPE a histogram
a_bucket{le="1"} 1 1700000000
{"b.c",d="\"\n",e=""} NaN 1700000000.001
a_bucket{le="1"} 2 1700000015.5 # {id="7"} 1
# EOF

{"b.c",d="\"\n",e=""} -Inf 1.7000001e9
# EOF
"#;
    expect![[r#"
        exemplars 1
        {__name__="a_bucket", le="1"} 0=1.0 15500=2.0
        {__name__="b.c", d="\"\n"} 1=NaN 100000=-inf
    "#]]
    .assert_eq(&read_all_ways(OpenMetrics, file));
}

#[test]
fn text_may_have_comments_blanks_and_line_feeds_in_values() {
    let file = "# a comment\na 1 1700000000000\na 2 1700000000001\n\n a\t3  1700000000002 \na {b=\"x\ny\"} 4 1700000000003\n";
    expect![[r#"
        {__name__="a", b="x\ny"} 3=4.0
        {__name__="a"} 0=1.0 1=2.0 2=3.0
    "#]]
    .assert_eq(&read_all_ways(Text, file));
}

#[test]
fn text_may_be_a_dump_of_promtool_which_no_scrape_accepts() {
    let file = r#"# a comment
{A="1", __name__="m", job="a\tb\u00e4"} 5 1700000000000
{A="1", __name__="m", job="a\tb\u00e4"} NaN 1700000000001
{__name__="n.o", "p.q"="}"} 1e+06 1700000000002
{"r"} NaN 1700000000003
"#;
    expect![[r#"
        NaN values that became stale markers 1
        {A="1", __name__="m", job="a\tbä"} 0=5.0 1=stale
        {__name__="n.o", "p.q"="}"} 2=1000000.0
        {__name__="r"} 3=NaN
    "#]]
    .assert_eq(&read_all_ways(Text, file));
    assert!(read(Text, br#"{job="a"} 5 1700000000000"#, 64).contains("metric name not set"));
    let dumped = b"{__name__=\"m\", a=\"b\"} 5 1700000000000\n";
    assert!(read(OpenMetrics, dumped, 64).contains("use `varve import text`"));
    let scraped = exposition::Lines::new(file.as_bytes()).text_entry(&mut vec![]);
    assert!(scraped.is_err_and(|fault| fault.what == "metric name not set"));
}

#[test]
fn json_has_the_special_values_of_old_and_new_versions() {
    let file = r#"{"metric":{"__name__":"a","b":"\u00e4]"},"values":[0.30000000000000004,null,"-Infinity"],"timestamps":[1700000000000,1700000000001,1700000000002]}

{ "timestamps": [1700000000000, 1700000000001], "other": 1, "values": [ NaN, +Inf ], "metric": {"__name__": "c"} }
"#;
    expect![[r#"
        {__name__="a", b="ä]"} 0=0.30000000000000004 1=stale 2=-inf
        {__name__="c"} 0=stale 1=inf
    "#]]
    .assert_eq(&read_all_ways(VmJson, file));
}

#[test]
fn errors_name_the_line() {
    let cases = [
        (OpenMetrics, "a 1 1700000000\n"),
        (OpenMetrics, "a 1 1700000000\n# EOF\na 1 1700000001\n"),
        (OpenMetrics, "a 1 1700000000\na 1\n# EOF\n"),
        (OpenMetrics, "a 1 1700000000\na 1 1700000000000\n# EOF\n"),
        (OpenMetrics, "a 1 1700000000\n# TYPE b fast\n# EOF\n"),
        (Text, "\n# b\na 1 1700000000\n"),
        (Text, "a 1 1700000000000\na 1,5 1700000000001\n"),
        (Text, "# b\na{b=\"1\",b=\"2\"} 1 1700000000000\n"),
        (Text, "a 1 1700000000000\n\0\0\na 1 1700000000001\n"),
        (VmJson, "\n[\n"),
        (VmJson, r#"{"metric":{"a":1}}"#),
        (VmJson, r#"{"metric":{},"values":[1,x]}"#),
        (VmJson, r#"{"metric":{},"values":[1,2"#),
        (VmJson, r#"{"metric":{},"values":[1],"timestamps":[]}"#),
        (VmJson, r#"{"metric":{},"values":[1],"timestamps":[1700000000]}"#),
    ];
    expect![[r#"
        f, line 2, column 1: data does not end with # EOF; if the file is not truncated, add that line
        f, line 4, column 1: data does not end with # EOF; if the file is not truncated, add that line
        f, line 2, column 1: the sample has no timestamp; an import needs one after each value
        f, line 2, column 1: the timestamp is after the year 9999, or truncated; this format has Unix timestamps in seconds, and `varve import text` in milliseconds
        f, line 2, column 1: invalid metric type "fast"
        f, line 3, column 1: the timestamp is before the year 2000, or truncated; this format has Unix timestamps in milliseconds, and `varve import openmetrics` in seconds
        f, line 2, column 3: "1,5" is not a number
        f, line 2, column 1: duplicate label "b"
        f, line 2, column 1: unexpected zero byte; the file is damaged, or is not text
        f, line 2, column 1: expected one JSON object per line, as from /api/v1/export; `jq -c` writes that
        f, line 1, column 16: invalid type: integer `1`, expected a string
        f, line 1, column 26: "x" is not a number
        f, line 1, column 24: the list of values has no end; the file may be truncated
        f, line 1, column 43: 1 values, but 0 timestamps
        f, line 1, column 53: the timestamp is before the year 2000, or truncated; this format has Unix timestamps in milliseconds
    "#]].assert_eq(&cases.map(|(format, file)| read_all_ways(format, file)).concat());
    assert!(read(Text, b"\xff\xfea\0", 9).contains("UTF-16"));
    assert!(read(Text, b"# a\ra 1 1700000000000\r", 9).contains("lines end with CR"));
    assert!(read(VmJson, b"", 9).contains("the input is empty"));
}

#[test]
fn truncated_gzip_is_an_error() {
    let file = gzip(b"a 1 1700000000000\n");
    for end in 2..file.len() {
        assert!(read(Text, &file[..end], 9).contains("truncated or corrupt"), "{end}");
    }
}

proptest! {
    #[test]
    fn all_formats_give_the_same_samples(lines in prop::collection::vec((1..4_usize, 0..100_000_000_000_i64, any::<f64>()), 1..20)) {
        let [mut openmetrics, mut text, mut json] = [(); 3].map(|()| String::new());
        for (series, t, value) in lines {
            let (name, t) = ("a".repeat(series), T0_MS + t);
            openmetrics += &format!("{name} {value:e} {}.{:03}\n", t / 1000, t % 1000);
            text += &format!("{name} {value:?} {t}\n");
            json += &format!("{{\"metric\":{{\"__name__\":\"{name}\"}},\"values\":[{value:?}],\"timestamps\":[{t}]}}\n");
        }
        let expected = read(VmJson, json.as_bytes(), 64);
        prop_assert_eq!(&read(Text, text.as_bytes(), 64), &expected);
        prop_assert_eq!(&read(OpenMetrics, (openmetrics + "# EOF").as_bytes(), 64), &expected);
    }
}
