//! The table of translation cases, metric names, and limits.

mod properties;

use config::sections::otlp::Otlp;
use testkit::otlp::{self, request};

use crate::{
    NESTING_MAX, Options, OtlpBatch, OtlpError, OtlpLimits, TranslationFlags, Translator, to_text,
};

/// Type, name and unit, and the name with underscores and suffixes, with underscores only, and with suffixes only.
const NAMES: &str = "
gauge      disk.free        By           disk_free_bytes           disk_free        disk.free_bytes
counter    disk.io          By           disk_io_bytes_total       disk_io          disk.io_bytes_total
sum        disk.used        TiBy         disk_used_tibibytes       disk_used        disk.used_tibibytes
counter    total.jobs       {job}        jobs_total                total_jobs       total.jobs_total
counter    wait.total       ms           wait_milliseconds_total   wait_total       wait_milliseconds_total
gauge      cpu.use          1            cpu_use_ratio             cpu_use          cpu.use_ratio
gauge      hit.ratio        1            hit_ratio                 hit_ratio        hit_ratio
sum        items            1            items                     items            items
histogram  seconds.spent    s            seconds_spent             seconds_spent    seconds.spent_seconds
summary    gc.seconds       s            gc_seconds                gc_seconds       gc.seconds
gauge      speed            m/m          speed_meters_per_minute   speed            speed_meters_per_minute
gauge      drops            {packet}/s   drops_per_second          drops            drops_per_second
gauge      io_per_day       By/d         io_per_day_bytes_per_day  io_per_day       io_bytes_per_day
gauge      load             %/{core}     load_percent              load             load_percent
gauge      heat             °F           heat_F                    heat             heat_°F
gauge      odd              a*/$         odd_a_                    odd              odd_a*_per_$
gauge      odd              a*/b*        odd_a_per_b               odd              odd_a*_per_b*
gauge      5xx:rate         {}           _5xx:rate                 _5xx:rate        5xx:rate
gauge      _a__b..c!        {}           a_b_c                     _a__b_c          _a__b..c!
";

struct Case {
    title: &'static str,
    options: Options,
    request: String,
    expected: Vec<&'static str>,
}

fn options(entries: &str, flags: TranslationFlags) -> Options {
    let section: Otlp = config::yaml::read(&format!("{{{entries}}}")).unwrap();
    Options::new(Some(&section), flags)
}

fn cases() -> Vec<Case> {
    let case = |text: &'static str| {
        let (title, text) = text.split_once('\n').unwrap();
        let after = |prefix: &str| -> Vec<&'static str> {
            text.lines().filter_map(|line| line.strip_prefix(prefix)).collect()
        };
        let flags = TranslationFlags {
            native_deltas: after("flag ").contains(&"native-deltas"),
            type_and_unit_labels: after("flag ").contains(&"type-and-unit-labels"),
            ..TranslationFlags::default()
        };
        let is_request =
            |line: &&str| ["option ", "flag ", "> "].iter().all(|it| !line.starts_with(it));
        let request = text.lines().filter(is_request).collect::<Vec<_>>().join("\n");
        Case {
            title,
            options: options(&after("option ").join(", "), flags),
            request,
            expected: after("> "),
        }
    };
    include_str!("tests/cases.txt").split("\n== ").skip(1).map(case).collect()
}

/// Moves the metric name in front of the braces.
fn with_name_first(line: &str) -> String {
    let Some((before, rest)) = line.split_once("__name__=\"") else { return line.to_owned() };
    let (name, after) = rest.split_once('"').unwrap();
    format!("{name}{before}{}", after.trim_start_matches(", "))
}

fn translate(text: &str) -> Result<String, OtlpError> {
    to_text(&request(text), &Options::default())
}

#[test]
fn requests_translate_as_the_table_says() {
    for Case { title, options, request: text, expected } in cases() {
        let is_metadata = |line: &&str| line.starts_with("# metadata");
        let has_metadata = expected.iter().any(is_metadata);
        let output = to_text(&request(&text), &options).unwrap();
        let lines = output.lines().filter(|line| has_metadata || !is_metadata(line));
        assert_eq!(lines.map(with_name_first).collect::<Vec<_>>(), expected, "{title}");
    }
}

#[test]
fn metric_names_follow_the_strategy() {
    let strategies = [
        ("NoTranslation", 1),
        ("UnderscoreEscapingWithSuffixes", 3),
        ("UnderscoreEscapingWithoutSuffixes", 4),
        ("NoUTF8EscapingWithSuffixes", 5),
    ];
    for (strategy, column) in strategies {
        let options =
            options(&format!("translation_strategy: {strategy}"), TranslationFlags::default());
        for row in NAMES.trim().lines() {
            let cells: Vec<&str> = row.split_whitespace().collect();
            let body = request(&format!("{} name:{} unit:{}\npoint", cells[0], cells[1], cells[2]));
            let output = to_text(&body, &options).unwrap();
            assert_eq!(output.split(' ').nth(2), Some(cells[column]), "{strategy}: {row}");
        }
    }
}

#[test]
fn a_point_is_accepted_at_each_limit_and_rejected_beyond_it() {
    let check = |limit: usize, error: &str, text: &dyn Fn(usize) -> String| {
        assert!(!translate(&text(limit)).unwrap().contains("# rejected"), "{error}");
        let output = translate(&text(limit + 1)).unwrap();
        assert!(output.starts_with("# rejected") && output.contains(error), "{error}");
    };
    let ones = |n| vec!["1"; n].join(",");
    let nested = |n| "[".repeat(n) + &"]".repeat(n);
    check(NESTING_MAX, "nested", &|n| format!("gauge name:m\npoint a={}", nested(n)));
    check(1_024, "1024 attributes", &|n| format!("gauge name:m\npoint{}", " a=b".repeat(n)));
    check(65_536, "65536 bytes", &|n| format!("gauge name:{}\npoint", "m".repeat(n)));
    check(256, "256 buckets", &|n| format!("summary name:m\npoint{}", " quantile:1,1".repeat(n)));
    check(256, "256 buckets", &|n| format!("histogram name:m\npoint bounds:{}", ones(n)));
    check(256, "256 buckets", &|n| {
        format!("exponential name:m\npoint count:{n} negative:0/1 positive:0/{}", ones(n - 1))
    });
}

#[test]
fn generated_samples_count_against_the_limit() {
    let summaries = |n| translate(&format!("summary name:m{}", "\npoint".repeat(n)));
    assert_eq!(summaries(5_000).unwrap().matches("@1000").count(), 10_000);
    assert_eq!(summaries(5_001), Err(OtlpError::TooManySamples(10_000)));
}

#[test]
fn the_deprecated_field_of_scopes_is_read() {
    let text = "gauge name:m\npoint value:1";
    let mut old = otlp::parse(text);
    old.children[0].children[0].number = 1000;
    assert_eq!(to_text(&otlp::encode(&old), &Options::default()), translate(text));
}

#[test]
fn the_source_of_a_sum_depends_only_on_its_resource_and_nanoseconds() {
    let source = |resource: &str, nanoseconds: u64, secret: u128| {
        let mut body = request(&format!("resource {resource}\ncounter name:c delta\npoint int:1"));
        let sent = 1_000_999_999_u64.to_le_bytes();
        let at = body.windows(8).position(|bytes| bytes == sent).unwrap();
        body[at..at + 8].copy_from_slice(&(1_000_000_000 + nanoseconds).to_le_bytes());
        let (options, limits) = (Options::default(), OtlpLimits { samples_max: 9, buckets_max: 9 });
        let mut batch = OtlpBatch::default();
        Translator::new(&body, &options, limits).read(&|_: &[u8]| secret, &mut batch).unwrap();
        batch.samples[0].source
    };
    let first = source("a=1 b=2", 0, 1);
    assert_eq!(source("b=2 a=1", 0, 2), first);
    assert_ne!(source("a=1 b=3", 0, 1), first);
    assert_ne!(source("a=1 b=2", 1, 1), first);
}

#[test]
fn equal_series_of_different_histogram_deltas_have_different_sources() {
    let sources = ["sum:2 counts:1,0", "sum:2 counts:1,0", "sum:3 counts:1,0", "sum:2 counts:0,1"];
    let [first, retry, others @ ..] = sources.map(|values| {
        let body = request(&format!("histogram name:h delta\npoint count:1 bounds:5 {values}"));
        let (options, limits) = (Options::default(), OtlpLimits { samples_max: 9, buckets_max: 9 });
        let mut batch = OtlpBatch::default();
        Translator::new(&body, &options, limits).read(&|_: &[u8]| 0, &mut batch).unwrap();
        batch.samples.iter().map(|sample| sample.source).collect::<Vec<_>>()
    });
    assert_eq!(first, retry);
    assert!(others.concat().iter().all(|source| !first.contains(source)));
}
