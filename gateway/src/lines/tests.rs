//! Pushes through the router, over partitions in memory.

use std::sync::Arc;

use axum::body::{Body, to_bytes};
use axum::http::{Request, StatusCode, request};
use chassis::Context;
use model::Labels;
use model::clock::ManualClock;
use proptest::prelude::{ProptestConfig, any, prop, proptest};
use tokio::runtime::{Builder, Runtime};
use tower::ServiceExt;

pub(crate) use crate::exposition::tests::histogram_page as families;
use crate::partitions::Partitions;
use crate::{Config, Gateway};

pub(crate) const TEXT: &str = "/api/v1/import/prometheus";
pub(crate) const FAMILIES_TYPE: &str =
    "application/vnd.google.protobuf; proto=io.prometheus.client.MetricFamily; encoding=delimited";
pub(crate) const OPEN_METRICS: &str = "# TYPE a_seconds counter\n# UNIT a_seconds seconds\n# HELP a_seconds A\\\\B\na_seconds_total 1 2.5 # {id=\"7\"} 0.5\n# EOF\n";

/// Invalid in both protocols.
const INVALID: &[&str] = &[
    "m",
    "m ",
    "m,a=b",
    ",a=b f=1",
    "m,a f=1",
    "m,=b f=1",
    "m,a=b, f=1",
    "m,a s=\"x\"",
    "m =1",
    "m f=",
    "m f=1,",
    "m f=1,g=x",
    "m f=1.5i",
    "m f=-1u",
    "m f=1t",
    "m f=9223372036854775808i",
    "m f=1e999",
    "m f=\"x",
    "m f=1 x",
    "m f=1 1 1",
    "m f=1 99999999999999999999",
    "m\\",
    "m{a=\"b} 1",
    "m{a} 1",
    "m 1 2 3",
    "\0m 1",
];

/// A gateway whose clock stands at 9 ms.
pub(crate) struct Fixture {
    pub(crate) partitions: Arc<Partitions>,
    gateway: Gateway,
    /// It remembers earlier requests.
    router: chassis::Routes,
    runtime: Runtime,
}

impl Fixture {
    pub(crate) fn new() -> Self {
        Self::with_config(Config::default())
    }

    fn with_config(config: Config) -> Self {
        let runtime =
            Builder::new_current_thread().enable_time().start_paused(true).build().unwrap();
        let partitions = Partitions::new(2);
        let gateway = runtime.block_on(async {
            let context = Context { clock: Arc::new(ManualClock::new(9)), ..Context::system() };
            Gateway::new(config, &context, partitions.client()).unwrap()
        });
        Self { partitions, router: gateway.router(), gateway, runtime }
    }

    pub(crate) fn send(&self, request: request::Builder, body: &[u8]) -> (StatusCode, String) {
        self.runtime.block_on(async {
            let request = request.body(Body::from(body.to_vec())).unwrap();
            let (head, body) = self.gateway.router().oneshot(request).await.unwrap().into_parts();
            (head.status, String::from_utf8_lossy(&to_bytes(body, 1 << 20).await.unwrap()).into())
        })
    }

    fn post(&self, path: &str, body: &str) -> u16 {
        self.send(Request::post(path), body.as_bytes()).0.as_u16()
    }

    /// The status, and whether there is a warning.
    fn warns(&self, path: &str, body: &str) -> (u16, bool) {
        let request = Request::post(path).body(Body::from(body.to_owned())).unwrap();
        let response = self.runtime.block_on(self.router.clone().oneshot(request)).unwrap();
        (response.status().as_u16(), response.headers().contains_key(chassis::status::WARNING))
    }

    fn stored(&self) -> Vec<String> {
        let line = |(series, t, bits): (String, i64, u64)| {
            format!("{} {} @{t}", series.trim_start_matches("anonymous "), f64::from_bits(bits))
        };
        self.partitions.stored().into_iter().map(line).collect()
    }
}

#[test]
fn lines_become_these_samples() {
    for (path, body, expected) in [
        ("/write", "m value=1.5", r#"{__name__="m"} 1.5 @9"#),
        (
            "/write?db=x",
            "# a\n\n m,b=2,a=1,c=  f=-3i \r\n",
            r#"{__name__="m_f", a="1", b="2"} -3 @9"#,
        ),
        ("/api/v2/write", "m s=\"a,\\\"\nb f=1\",f=True", r#"{__name__="m_f"} 1 @9"#),
        (
            "/influx/write",
            "m f=10000000000000000000u",
            r#"{__name__="m_f"} 10000000000000000000 @9"#,
        ),
        (
            "/influx/api/v2/write",
            r"1\ m,2.a=x\,\=\ y 3-f=F",
            r#"{_2_a="x,= y", __name__="_1_m_3_f"} 0 @9"#,
        ),
        (
            "/api/v1/push/influx/write",
            r"温度,p=C:\t,__name__=x value=1",
            r#"{__name__="温度", p="C:\\t"} 1 @9"#,
        ),
        (
            "/write?extra_label=a=x%3Dy&extra_label=b=",
            "m,a=1,b=2 value=1",
            r#"{__name__="m", a="x=y"} 1 @9"#,
        ),
        ("/write", "\u{feff}m value=1", r#"{__name__="m"} 1 @9"#),
        ("/write", "\u{feff}# a\n\u{feff}m value=1", r#"{__name__="m"} 1 @9"#),
        (TEXT, "\u{feff}# a\n\u{feff}m 1", r#"{__name__="m"} 1 @9"#),
        (TEXT, "\u{feff}m 1\n# EOF\n", r#"{__name__="m"} 1 @9"#),
        (TEXT, "m{a=\"1\"} 2\r\n", r#"{__name__="m", a="1"} 2 @9"#),
        (TEXT, "m 2 1700000000.5", r#"{__name__="m"} 2 @1700000000500"#),
        (TEXT, "m 2 1700000000123 # {a=\"b\"} 1", r#"{__name__="m"} 2 @1700000000123"#),
        (TEXT, "m 2 1700000000123\n# EOF\n", r#"{__name__="m"} 2 @1700000000123"#),
        (TEXT, "m 2 1700000000", r#"{__name__="m"} 2 @1700000000000"#),
        (
            TEXT,
            "# TYPE m histogram\nm_bucket{le=\"1\"} 2",
            r#"{__name__="m_bucket", le="1.0"} 2 @9"#,
        ),
        ("/api/v1/import/prometheus?timestamp=5", "m 2", r#"{__name__="m"} 2 @5"#),
    ] {
        let fixture = Fixture::new();
        assert_eq!(
            (fixture.post(path, body), fixture.stored()),
            (204, vec![expected.to_owned()]),
            "{body}"
        );
    }
}

#[test]
fn backslashes_in_tags_may_be_doubled_or_single() {
    let fixture = Fixture::new();
    let mut expected = Vec::new();
    for (t, (tag, value)) in (1_800_000_000_000_i64..).zip([
        (r"C:\\", r"C:\"),
        (r"\\\\host\\a\\\ b", r"\\host\a\ b"),
        (r"D:\\ Label:Data", r"D:\ Label:Data"),
        (r"\\host\\ a\ b", r"\\host\ a b"),
        (r"a\\,b", r"a\,b"),
    ]) {
        // The second request finds the series in the cache.
        for _ in 0..2 {
            let line = format!(r#"m,a={tag},b=x s="\\",f=1 {t}"#);
            assert_eq!(fixture.post("/write", &line), 204, "{line}");
        }
        let labels = Labels::from_pairs([("__name__", "m_f"), ("a", value), ("b", "x")]);
        expected.push(format!("{labels} 1 @{t}"));
    }
    assert_eq!(fixture.post("/write", r"n D:\\ f=1"), 204);
    assert_eq!(fixture.post("/write", r"o,a=C:\\ f=1"), 204);
    expected.push(r#"{__name__="n_D___f"} 1 @9"#.to_owned());
    expected.push(r#"{__name__="o_f", a="C:\\"} 1 @9"#.to_owned());
    expected.sort();
    assert_eq!(fixture.stored(), expected);
}

#[test]
fn further_points_of_a_millisecond_are_rejected_also_in_retries_and_later_requests() {
    let line = |value: u8, micros: u8| format!("m value={value} 1800000000000{micros:03}000\n");
    for values in [[1, 1, 1], [1, 2, 3]] {
        let fixture = Fixture::new();
        let send = |body: &str| fixture.send(Request::post("/write"), body.as_bytes());
        let lines = [line(values[0], 0), line(values[1], 100), line(values[2], 200)];
        let first = send(&lines.concat());
        assert_eq!(first.0, 400);
        for part in ["partial write: 2 of 3 samples", "1800000000000 ms", "add a tag", r#"\"m\""#] {
            assert!(first.1.contains(part), "{}", first.1);
        }
        assert_eq!(send(&lines.concat()), first);
        fixture.partitions.lose_refs();
        assert_eq!(send(&lines.concat()), first);
        assert_eq!(lines.map(|line| send(&line).0.as_u16()), [204, 400, 400]);
        assert!(send(&line(7, 0)).1.contains("add a tag"));
        assert_eq!(fixture.stored(), [r#"{__name__="m"} 1 @1800000000000"#]);
    }
}

#[test]
fn other_fields_and_tags_may_share_a_millisecond() {
    let body = "m a=1 1000001\nm b=1 1000002\nm,t=x a=1 1000003\nm a=1 2000000\n";
    let fixture = Fixture::new();
    assert_eq!([(); 2].map(|()| fixture.post("/write?precision=ns", body)), [204; 2]);
    assert_eq!(fixture.stored().len(), 4);
}

#[test]
fn points_without_a_timestamp_take_the_next_free_millisecond() {
    let fixture = Fixture::new();
    assert_eq!(fixture.post("/write", "m value=1\nm value=1\nm value=2"), 204);
    // The request is read twice.
    fixture.partitions.lose_refs();
    assert_eq!(fixture.post("/write", "m value=2"), 204);
    let expected = ["1 @9", "1 @10", "2 @11", "2 @12"];
    assert_eq!(fixture.stored(), expected.map(|it| format!(r#"{{__name__="m"}} {it}"#)));
    let (_, text) = fixture.send(Request::post("/write"), "m value=1\n".repeat(100).as_bytes());
    assert!(text.contains("partial write: 4 of 100 samples"), "{text}");
}

#[test]
fn a_point_that_one_request_repeats_gets_a_warning_and_a_retry_does_not() {
    let fixture = Fixture::new();
    let line = "m value=1 1800000000\n";
    for (count, has_warning) in [(1, false), (1, false), (2, true), (1, false)] {
        assert_eq!(fixture.warns("/write", &line.repeat(count)), (204, has_warning));
    }
}

#[test]
fn different_lines_of_one_series_get_a_warning_whether_or_not_they_are_cached() {
    let group = format!("{TEXT}/metrics/job/x");
    for (path, first, second, is_merged) in [
        ("/write", "disk.io v=1", "disk-io v=1", true),
        ("/write", r"m,p=\\srv\share v=1", r"m,p=\srv\share v=1", true),
        ("/write", "m,a=1,b=2 v=1", "m,b=2,a=1 v=1", true),
        ("/write", "m f=1", "m_f value=1", true),
        ("/write?extra_label=host=z", "m,host=a v=1", "m,host=b v=1", true),
        ("/write", "m,host=a v=1", "m,host=b v=1", false),
        ("/write", "m,a=1,b=2 v=1 1", "m,b=2,a=1 v=1 2", false),
        (group.as_str(), r#"g{job="a"} 1"#, r#"g{job="b"} 1"#, true),
        (TEXT, r#"g{job="a"} 1"#, r#"g{job="b"} 1"#, false),
        (TEXT, "g 1 1", "g 1 2", false),
    ] {
        let path = format!("{path}{}timestamp=5", if path.contains('?') { '&' } else { '?' });
        let body = format!("{first}\n{second}\n");
        for cached in [&[][..], &[first][..], &[first, second][..]] {
            let fixture = Fixture::new();
            for (i, line) in cached.iter().enumerate() {
                assert!(!fixture.warns(&path, line).1 || (is_merged && i == 1), "{body}");
            }
            let (status, has_warning) = fixture.warns(&path, &body);
            assert_eq!((status < 300, has_warning), (true, is_merged), "{body} {cached:?}");
        }
    }
}

#[test]
fn spellings_of_one_series_get_a_warning_also_in_separate_requests() {
    let group = format!("{TEXT}/metrics/job/x");
    for (path, first, second, is_merged) in [
        ("/write", "disk.io v=1 1", "disk-io v=1 2", true),
        ("/write", "m,a.b=1 v=1 1", "m,a-b=1 v=1 2", true),
        ("/write", "m f=1 1", "m_f value=1 2", true),
        ("/write?extra_label=host=z", "m,host=a v=1 1", "m,host=b v=1 2", true),
        ("/write", "m,a=1,b=2 v=1 1", "m,b=2,a=1 v=1 2", false),
        (group.as_str(), r#"g{job="a"} 1 1"#, r#"g{job="b"} 1 2"#, true),
        (group.as_str(), r#"g{job="x"} 1 1"#, "g 1 2", false),
    ] {
        let fixture = Fixture::new();
        let warned = [first, second].map(|line| fixture.warns(path, line).1);
        assert_eq!(warned, [false, is_merged], "{second}");
    }
}

#[test]
fn spellings_get_warnings_while_both_are_written() {
    let fixture = Fixture::new();
    let lines = ["a.b v=1 1", "a-b v=1 2", "a.b v=1 3", "a-b v=1 4", "a-b v=1 5"];
    assert_eq!(lines.map(|it| fixture.warns("/write", it).1), [false, true, true, true, false]);
    for second in [1, 3, 5] {
        let both = format!("c.d v=1 {second}\nc-d v=1 {}", second + 1);
        assert_eq!(fixture.warns("/write", &both), (204, true));
    }
}

#[test]
fn a_tenant_header_without_tenancy_gets_a_warning() {
    let fixture = Fixture::new();
    for (name, value, has_warning) in [
        ("x-scope-orgid", "a", true),
        ("thanos-tenant", "a", true),
        ("x-scope-orgid", "anonymous", false),
    ] {
        let request =
            Request::post("/write").header(name, value).body(Body::from("m v=1 1")).unwrap();
        let response = fixture.runtime.block_on(fixture.router.clone().oneshot(request)).unwrap();
        let is_warned = response.headers().contains_key(chassis::status::WARNING);
        assert_eq!((response.status().as_u16(), is_warned), (204, has_warning), "{name}: {value}");
    }
}

#[test]
fn a_file_that_has_become_one_comment_is_reported() {
    for (path, body, expected) in [
        (TEXT, "# HELP q Q.# TYPE q gaugeq 1z 2", (400, false)),
        (TEXT, "# HELP q Q.\rq 1\r", (400, false)),
        ("/write", "# c\rq v=1\r", (400, false)),
        (TEXT, "# HELP q Q.q 1", (204, true)),
        (TEXT, "# HELP q Q.# TYPE q gauge# HELP z Z z.", (204, true)),
        ("/write", "# cq v=1", (204, true)),
        (TEXT, "# HELP q Q.\n# TYPE q gauge", (204, false)),
        (TEXT, "# HELP q Up to 5\r\n", (204, false)),
        ("/write", "# a\r# b\r", (204, false)),
        (TEXT, "# EOF", (204, false)),
        (TEXT, "", (204, false)),
    ] {
        assert_eq!(Fixture::new().warns(path, body), expected, "{body:?}");
    }
}

#[test]
fn several_databases_get_a_warning_unless_extra_labels_distinguish_them() {
    let fixture = Fixture::new();
    for (path, has_warning) in [
        ("/write?db=prod", false),
        ("/api/v2/write?bucket=prod/autogen", false),
        ("/api/v2/write?bucket=-", false),
        ("/write?db=a&extra_label=db=a", false),
        ("/write?db=b&extra_label=db=b", false),
        ("/write?db=prod", false),
        ("/api/v2/write?bucket=staging", true),
        ("/write?db=prod", true),
    ] {
        assert_eq!(fixture.warns(path, "m v=1 1800000000"), (204, has_warning), "{path}");
    }
}

#[test]
fn timestamps_have_the_given_or_a_detected_precision() {
    let fixture = Fixture::new();
    for (precision, zeros) in [("ns", 9), ("n", 9), ("us", 6), ("u", 6), ("ms", 3), ("s", 0)] {
        let line = format!("m value=1 1800000000{}", "0".repeat(zeros));
        assert_eq!(fixture.post(&format!("/write?precision={precision}"), &line), 204);
        assert_eq!(fixture.post("/write", &line), 204);
    }
    assert_eq!(fixture.post("/write?precision=m", "m value=1 30000000"), 204);
    assert_eq!(fixture.post("/write?precision=h", "m value=1 500000"), 204);
    assert_eq!(fixture.post("/write?precision=h", "m value=1 9000000000000000000"), 400);
    assert_eq!(fixture.stored(), [r#"{__name__="m"} 1 @1800000000000"#]);
}

#[test]
fn an_invalid_line_is_named_and_the_others_are_stored() {
    for (path, value) in [("/write", "f=1,s=\"x\""), (TEXT, "1")] {
        for line in INVALID {
            let (fixture, body) = (Fixture::new(), format!("a {value}\n{line}\nb {value}\n"));
            let (status, text) = fixture.send(Request::post(path), body.as_bytes());
            assert_eq!((status.as_u16(), fixture.stored().len()), (400, 2), "{path} {line}");
            assert!(
                text.contains("partial write: 1 of 3 samples rejected: line 2, "),
                "{line}: {text}"
            );
        }
    }
}

#[test]
fn errors_name_carriage_returns_and_undeclared_gzip() {
    for path in ["/write", TEXT] {
        let error = |body: &[u8]| Fixture::new().send(Request::post(path), body).1;
        assert!(error(b"m f=1\rm f=2\r").contains("carriage return"));
        assert!(error(b"\x1f\x8b\x08\0").contains("Content-Encoding: gzip"));
    }
}

#[test]
fn the_grouping_key_labels_the_series_also_when_its_text_is_known() {
    let fixture = Fixture::new();
    for key in ["job/a%20b/", "job@base64/YS9i/x@base64/=", "job/c/x@base64/Pz8_Pw=="] {
        let path = format!("{TEXT}/metrics/{key}");
        assert_eq!(fixture.send(Request::put(&path), b"m{job=\"own\",x=\"1\"} 1").0, 200);
        assert_eq!(fixture.send(Request::delete(&path), b"").0, 202);
    }
    for rest in [
        "job",
        "x/1",
        "job/a/x",
        "job@base64/!",
        "job/a/__name__/b",
        "job/a?extra_label=x",
        "job/a?timestamp=x",
        "job/a?precision=d",
    ] {
        assert_eq!(fixture.post(&format!("{TEXT}/metrics/{rest}"), "m 1"), 400, "{rest}");
    }
    let expected = [r#"job="a b", x="1""#, r#"job="a/b""#, r#"job="c", x="????""#];
    assert_eq!(fixture.stored(), expected.map(|it| format!(r#"{{__name__="m", {it}}} 1 @9"#)));
}

#[test]
fn tenants_do_not_share_cached_series() {
    let fixture = Fixture::with_config(Config { tenancy_enabled: true, ..Config::default() });
    for tenant in ["a", "b"] {
        for (path, body) in [("/write", "m f=1"), (TEXT, "m 1")] {
            let request = Request::post(path).header("x-scope-orgid", tenant);
            assert_eq!(fixture.send(request, body.as_bytes()).0, 204);
        }
    }
    assert_eq!(fixture.stored().len(), 4);
}

#[test]
fn metadata_exemplars_and_native_histograms_are_stored() {
    let fixture = Fixture::new();
    let partitions = &fixture.partitions;
    assert_eq!([fixture.post(TEXT, OPEN_METRICS), fixture.post(TEXT, OPEN_METRICS)], [204; 2]);
    assert_eq!(fixture.stored(), [r#"{__name__="a_seconds_total"} 1 @2500"#]);
    let (metadata, exemplar) =
        (&partitions.stored_metadata()[0], &partitions.stored_exemplars()[0]);
    assert_eq!([metadata.kind, &*metadata.help, &*metadata.unit], ["counter", r"A\B", "seconds"]);
    assert_eq!(
        (exemplar.1, &*exemplar.2, partitions.take_metadata_records()),
        (2_500, r#"{id="7"}"#, 1)
    );
    let response =
        fixture.send(Request::post(TEXT).header("content-type", FAMILIES_TYPE), &families());
    assert_eq!(response, (StatusCode::NO_CONTENT, String::new()));
    assert_eq!((partitions.stored_histograms().len(), fixture.stored().len()), (1, 7));
}

#[test]
fn requests_above_the_limits_store_nothing() {
    let fixture = Fixture::with_config(Config { request_samples_max: 2_000, ..Config::default() });
    assert_eq!(fixture.post("/write", &"m f=1\nx\n".repeat(1_001)), 400);
    assert_eq!(fixture.post(TEXT, &"m 1\n".repeat(2_001)), 400);
    let repeated_tags = format!("m,a={} {}g=1", "x".repeat(1 << 17), "f=1,".repeat(1_500));
    assert_eq!(fixture.post("/write", &repeated_tags), 400);
    let usage = super::Usage { samples: 1, labels_bytes: super::LABELS_BYTES_MAX + 1 };
    let limits = super::RequestLimits { samples_max: 1, buckets_max: 0 };
    assert_eq!(usage.check(limits).unwrap_err().id, "err-varve-body-too-large");
    assert_eq!(fixture.send(Request::post("/write"), b"m,a=b\xffc\xffd f=1").0, 400);
    assert_eq!(fixture.stored(), [""; 0]);
}

#[test]
fn the_rate_limit_has_a_status_that_each_telegraf_output_retries() {
    let fixture = Fixture::with_config(Config { samples_per_second_max: 1, ..Config::default() });
    let statuses =
        ["/write", "/write", "/api/v2/write"].map(|path| fixture.post(path, &"m f=1\n".repeat(99)));
    assert_eq!(statuses, [204, 503, 429]);
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(16))]

    #[test]
    fn any_samples_between_invalid_lines_are_stored_exactly(
        is_influx in any::<bool>(),
        lines in prop::collection::vec((r#"[a-cé ,="\\#{}]{1,6}"#, any::<f64>(), 0..40 * INVALID.len()), 1..1_200),
    ) {
        let (fixture, mut body, mut expected) = (Fixture::new(), Vec::new(), Vec::new());
        for (t, (label, value, invalid)) in (1_800_000_000_000_i64..).zip(&lines) {
            let escaped = |special: &str| special.chars().fold(label.clone(), |text, it| text.replace(it, &format!("\\{it}")));
            body.push(if is_influx {
                format!("m,a={} f={value:e} {t}", escaped("\\ ,="))
            } else {
                format!("m_f{{a=\"{}\"}} {value:e} {t}", escaped("\\\""))
            });
            // In Influx lines, a later quote would close the string.
            body.extend(INVALID.get(*invalid).filter(|it| **it != "m f=\"x").map(|it| (*it).to_owned()));
            let labels = Labels::from_pairs([("__name__", "m_f"), ("a", label.as_str())]);
            expected.push((format!("anonymous {labels}"), t, value.to_bits()));
        }
        expected.sort();
        let send = || fixture.send(Request::post(if is_influx { "/write" } else { TEXT }), body.join("\n").as_bytes());
        let (first, new_series) = (send(), fixture.partitions.traffic().1);
        let count = format!(" {} of {} ", body.len() - lines.len(), body.len());
        assert!(if body.len() == lines.len() { first.0 == 204 } else { first.1.contains(&count) }, "{first:?}");
        assert_eq!((&send(), fixture.partitions.traffic().1), (&first, new_series));
        fixture.partitions.lose_refs();
        assert_eq!((send(), fixture.partitions.stored()), (first, expected));
    }
}
