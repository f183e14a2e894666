//! The archive's tiers give the results of samples, but for the order of additions; where only rollups are left, the
//! answer says so.

mod complete;
mod estimated_samples;
mod expired;
mod faults;
mod floats;
mod imported;
mod month;
mod old_graphs;
mod rollbacks;
mod shards;
mod sql_tables;

use std::fmt::Debug;
use std::io::Write as _;

use ::archive::raw::{FileBytes, TableFile};
use model::histogram::Side;
use model::sample::stale_nan;
use model::{Histogram, Tier};
use proptest::sample::{Select, select};
use serde_json::Value;

use super::filled_archive::PageLayout;
use super::*;

/// Days that have left the ingesters; the last one ends at [`MIDNIGHT`].
const DAYS: i64 = 4;
const DAY: i64 = 86_400;

/// Seconds between two samples.
const INTERVAL: i64 = 100;

/// The ingesters have so many seconds of the next day.
const HELD: i64 = 4 * 3_600;

const FUNCTIONS: [&str; 17] = [
    "rate",
    "increase",
    "delta",
    "resets",
    "changes",
    "sum_over_time",
    "avg_over_time",
    "count_over_time",
    "min_over_time",
    "max_over_time",
    "first_over_time",
    "last_over_time",
    "present_over_time",
    "ts_of_first_over_time",
    "ts_of_last_over_time",
    // These need samples.
    "irate",
    "stddev_over_time",
];

fn history(seed: i64) -> History {
    let series = (0..SERIES).map(series).enumerate().map(|(number, labels)| {
        let mut of = MemorySeries::of_numbers(labels, vec![]);
        let speed = i64::try_from(number + 1).unwrap();
        for i in -DAYS * DAY / INTERVAL..=HELD / INTERVAL {
            let t = (MIDNIGHT + i * INTERVAL) * 1000 + 17 * speed;
            // Whole hours are missing, too.
            if happens(seed, &of.labels, t, 9)
                || happens(seed, &of.labels, t / 3_600_000 * 1000, 13)
            {
                continue;
            }
            let value = f64::from(i32::try_from((i * speed).rem_euclid(970)).unwrap());
            let is_stale = happens(seed + 1, &of.labels, t, 40);
            of.numbers.push((t, if is_stale { stale_nan() } else { value }));
        }
        of
    });
    let mut series: Vec<MemorySeries> = series.collect();
    series.extend([1, 2].map(|speed| native(seed, speed)));
    series.sort_by(|a, b| compare_series(&a.labels, &b.labels));
    History { series, seed }
}

/// Native histograms, whose counts begin anew now and then.
fn native(seed: i64, speed: i64) -> MemorySeries {
    let instance = speed.to_string();
    let labels = labels(&[("__name__", "latency"), ("instance", &instance)]);
    let mut of = MemorySeries::of_numbers(labels, vec![]);
    for i in -DAYS * DAY / INTERVAL..=HELD / INTERVAL {
        let t = (MIDNIGHT + i * INTERVAL) * 1000 + 17 * speed;
        if happens(seed, &of.labels, t, 9) {
            continue;
        }
        let number = i32::try_from((i * speed).rem_euclid(970)).unwrap();
        let counts = [number, number / 2, 7].map(f64::from).to_vec();
        let count = counts.iter().sum();
        let positive = Side::consecutive(1, counts);
        let value = match happens(seed + 1, &of.labels, t, 40) {
            true => Histogram { sum: stale_nan(), ..Histogram::default() },
            false => Histogram { count, sum: 2.0 * count, positive, ..Histogram::default() },
        };
        of.histograms.push((t, Arc::new(value)));
    }
    of
}

fn days() -> impl Iterator<Item = Day> {
    let last = Day::of(MIDNIGHT * 1000).0;
    (last - DAYS + 1..=last).map(Day)
}

/// All days have left, with all tiers, but for some samples that came late.
async fn archived(history: &History, is_late: impl Fn(&Labels, TimestampMs) -> bool) -> Sides {
    Box::pin(archived_with(history, &[PageLayout::default()], is_late)).await
}

/// As [`archived`], with the days taking `layouts` in turn.
async fn archived_with(
    history: &History,
    layouts: &[PageLayout],
    is_late: impl Fn(&Labels, TimestampMs) -> bool,
) -> Sides {
    let mut sides = Sides::new(history, history, 2, features(false));
    let mut merged = history.series.clone();
    for of in &mut merged {
        of.numbers.retain(|(t, _)| !is_late(&of.labels, *t));
        of.histograms.retain(|(t, _)| !is_late(&of.labels, *t));
    }
    for (number, day) in days().enumerate() {
        sides.archive.layout = layouts[number % layouts.len()];
        sides.archive.merge(day, &merged).await;
        sides.archive.roll_up(day, &merged).await;
    }
    sides.ingesters.give_up(MIDNIGHT * 1000, is_late);
    let clock = Arc::new(ManualClock::new((MIDNIGHT + HELD) * 1000));
    sides.opened.set(ArchiveReader::new(sides.archive.store.clone(), clock, 1 << 20));
    // The first query learns that the days have left.
    sides.ask(|| range("up", -60, 2, 60)).await;
    sides
}

fn json(body: &Bytes) -> Value {
    serde_json::from_slice(body).unwrap()
}

/// Whether both are the same, numbers within 1e-9.
fn is_close(one: &Value, other: &Value) -> bool {
    match (one, other) {
        (Value::Array(one), Value::Array(other)) => {
            one.len() == other.len()
                && one.iter().zip(other).all(|(one, other)| is_close(one, other))
        }
        (Value::Object(one), Value::Object(other)) => {
            let of_other = |(name, one)| other.get(name).is_some_and(|other| is_close(one, other));
            one.len() == other.len() && one.iter().all(of_other)
        }
        (Value::String(a), Value::String(b)) => match (a.parse::<f64>(), b.parse::<f64>()) {
            (Ok(x), Ok(y)) => a == b || (x - y).abs() <= 1e-9 * x.abs().max(y.abs()).max(1.0),
            _ => a == b,
        },
        _ => one == other,
    }
}

/// How many queries a campaign wants (`cargo xtask campaign tiers`), from the environment; none in a usual test run.
#[expect(clippy::disallowed_methods, reason = "a test program has no flags of its own")]
fn campaign() -> Option<u32> {
    std::env::var("VARVE_TIERS_QUERIES").ok()?.parse().ok()
}

/// The number of queries of the same samples. In a campaign, writing the files would otherwise take most of the time.
fn queries_each() -> u32 {
    campaign().map_or(60, |_| 400)
}

/// The number of archives that a test writes: `usual`, or enough for a campaign.
fn cases(usual: u32, queries_each: u32) -> u32 {
    campaign().map_or(usual, |all| all.div_ceil(queries_each))
}

/// Reports the progress of a campaign.
fn report_compared(queries: usize) {
    if campaign().is_some() {
        writeln!(std::io::stdout(), "compared\t{queries}").unwrap();
    }
}

/// One of `all`. The last ones need samples, so a campaign leaves them to the comparison in [`expired`].
fn choose<T: Clone + Debug + 'static>(all: &'static [T], need_samples: usize) -> Select<T> {
    select(&all[..all.len() - campaign().map_or(0, |_| need_samples)])
}

/// A function of a window, an instant selector, or a sum of these.
fn query() -> impl Strategy<Value = String> {
    let window = (choose(&FUNCTIONS, 2), choose(&["5m", "1h", "6h", "1d", "36h", "17m"], 1));
    let offset = choose(&["", "", " offset 5m", " offset 1h", " offset 1d", " offset 7m"], 1);
    let all = (select(vec!["up", "http_total", "latency"]), offset, window, 0..10);
    all.prop_map(|(metric, offset, (function, range), kind)| match kind {
        0 => format!("{metric}{offset}"),
        1 => format!("timestamp({metric}{offset})"),
        2 => format!("sum by (instance) ({function}({metric}[{range}]{offset}))"),
        3 => format!("max({function}({metric}[{range}]{offset}))"),
        4 => format!("histogram_quantile(0.9, rate({metric}[{range}]{offset}))"),
        5 => format!("histogram_count(increase({metric}[{range}]{offset}))"),
        _ => format!("{function}({metric}[{range}]{offset})"),
    })
}

/// Its first step, the number of steps, and the distance between them.
fn steps() -> impl Strategy<Value = (i64, i64, i64)> {
    let step = choose(&[300, 600, 3_600, 3_600, 21_600, DAY, 420], 1);
    let beside = choose(&[0, 0, 0, 0, 300, 61], 1);
    (step, -2 * DAY..HELD, 1..12_i64, beside).prop_map(|(step, start, steps, beside)| {
        (start - start.rem_euclid(step) + beside, steps, step)
    })
}

/// Old or new pages, with a boundary at any row of the queried series.
fn layout() -> impl Strategy<Value = PageLayout> {
    (proptest::bool::ANY, 0..SERIES * 288)
        .prop_map(|(is_old, row)| PageLayout { is_old, last_row: Some(row) })
}

#[tokio::test]
async fn padding_puts_a_page_boundary_inside_a_series_in_both_layouts() {
    let history = History::new(1);
    let day = Day::of(MIDNIGHT * 1000);
    for (is_old, page_rows) in [(false, 3_072), (true, 14_336)] {
        let mut archive = FilledArchive::new(Arc::new(ManualClock::new(MIDNIGHT * 1000)));
        archive.layout = PageLayout { is_old, last_row: Some(0) };
        archive.merge(day, &history.series).await;
        archive.roll_up_for(&[Tier::FiveMinutes], day, &history.series).await;
        let (path, tail) = archive.first_file(Tier::FiveMinutes).await;
        let bytes = FileBytes::Object(Arc::clone(archive.store.objects()), path);
        let file = TableFile::open(bytes, tail).await.unwrap();

        let metadata = file.file().metadata();
        let columns = metadata.row_group(0).columns();
        let column = columns.iter().position(|it| it.column_descr().name() == "time").unwrap();
        let index = metadata.page_index_for_row_group(0);
        let pages = index.page_locations(column).unwrap();
        let starts = pages.iter().map(|page| usize::try_from(page.first_row_index).unwrap());
        assert_eq!(starts.collect::<Vec<_>>(), [0, page_rows]);

        let series = file.series(0).await.unwrap();
        let first = series.iter().position(|it| it.labels == history.series[0].labels).unwrap();
        assert_eq!(series[..first].iter().map(|it| it.rows).sum::<usize>(), page_rows - 1);
        assert!(series[first].rows > 1);
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(cases(6, queries_each())))]
    #[test]
    #[ignore = "slow"]
    fn tiers_give_the_results_of_samples(
        seed in 0..1_000_i64,
        queries in proptest::collection::vec((query(), steps()), queries_each() as usize),
        late_day in proptest::option::of(0..DAYS),
        layouts in proptest::array::uniform4(layout()),
    ) {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        runtime.block_on(async {
            let mut history = history(seed);
            // Without native histograms, raw samples replace the 5m tier.
            history.series.retain(|series| seed % 3 > 0 || series.histograms.is_empty());
            let late_day = late_day.and_then(|number| days().nth(usize::try_from(number).unwrap()));
            let sides = archived_with(&history, &layouts, |labels, t| {
                late_day == Some(Day::of(t)) && happens(seed + 3, labels, t, 11)
            }).await;
            for (query, (start, steps, step)) in &queries {
                let [divided, whole] = sides.ask(|| range(query, *start, *steps, *step)).await;
                prop_assert_eq!(divided.0, whole.0, "{} {}", query, text(&divided.1));
                let [found, expected] = [json(&divided.1), json(&whole.1)];
                prop_assert!(
                    is_close(&found, &expected),
                    "{} from {} on, {} steps of {}:\n{}\n{}", query, start, steps, step, found, expected
                );
            }
            Ok::<_, TestCaseError>(())
        })?;
        report_compared(queries.len());
    }
}

/// The infos of an answer that speak of the archive, and how many series it has.
fn infos(body: &Bytes) -> (Vec<String>, usize) {
    let answer = json(body);
    let infos = answer["infos"].as_array().into_iter().flatten();
    let is_of_archive = |info: &&str| info.contains("up to 20") || info.contains("Data before 20");
    let infos = infos.filter_map(Value::as_str).filter(is_of_archive);
    let series = answer["data"]["result"].as_array().map_or(0, Vec::len);
    (infos.map(str::to_owned).collect(), series)
}

/// The same request with `resolution_mode=strict`.
fn strictly(request: &Request) -> Request {
    Request::get(format!("{}&resolution_mode=strict", request.uri())).body(Body::empty()).unwrap()
}

#[tokio::test]
async fn where_only_rollups_are_left_results_are_exact_or_say_that_they_are_not() {
    let history = history(4);
    let sides = archived(&history, |_, _| false).await;
    for day in days().take(3) {
        sides.archive.expire(Tier::Raw, day).await;
    }
    sides.archive.expire(Tier::FiveMinutes, days().next().unwrap()).await;
    let clock = Arc::new(ManualClock::new((MIDNIGHT + HELD) * 1000));
    sides.opened.set(ArchiveReader::new(sides.archive.store.clone(), clock, 1 << 20));
    let until = "2025-12-30 is downsampled to 5m";
    let hours = "2025-12-28 is downsampled to 1h";
    let thinned = "2025-12-30, only the first and the last sample of each 5m are left";
    for (query, start, step, expected) in [
        // Windows begin and end where rollups do, or where there are samples.
        ("increase(http_total[1h])", -2 * DAY, 3_600, None),
        ("sum(sum_over_time(up[5m]))", -3 * DAY + 300, 300, None),
        ("up", -2 * DAY, 300, None),
        ("increase(latency[1h])", -2 * DAY, 3_600, None),
        ("histogram_quantile(0.5, sum(rate(latency[5m])))", -2 * DAY, 300, None),
        ("latency", -2 * DAY, 300, None),
        ("increase(latency[1h])", -2 * DAY + 60, 3_600, Some(until)),
        ("stddev_over_time(up[7m])", -DAY + 3_600, 61, None),
        ("increase(http_total[1h])", -2 * DAY + 60, 3_600, Some(until)),
        ("rate(http_total[5m])", -2 * DAY, 60, Some(until)),
        ("up", -2 * DAY + 60, 60, Some(until)),
        ("sum(rate(http_total[10m]))", -4 * DAY + 7_200, 600, Some(hours)),
        ("quantile_over_time(0.5, up[1h])", -2 * DAY, 3_600, Some(thinned)),
        ("stddev_over_time(up[1h])", -2 * DAY, 3_600, Some(thinned)),
        // Distributions stand for samples.
        ("stddev_over_time(http_total[1h])", -2 * DAY, 3_600, None),
        ("sum(stdvar_over_time(http_total[6h]))", -DAY - 7_200, 3_600, None),
        ("stdvar_over_time(http_total[1h])", -2 * DAY + 60, 3_600, Some("distributions of 5m")),
        ("mad_over_time(http_total[1h])", -2 * DAY, 3_600, Some(thinned)),
    ] {
        let request = || range(query, start, 10, step);
        let [widened, (_, whole)] = sides.ask(request).await;
        let strict = answer(&sides.divided, strictly(&request())).await;
        let of_widened = expected.map(|expected| match expected {
            _ if expected == hours => "before 2025-12-29 is downsampled to 1h, so these values are",
            _ if expected.contains("distributions") => expected,
            _ => "before 2025-12-31 is downsampled to 5m, so these values are approximate.",
        });
        for ((status, body), expected) in [(strict, expected), (widened, of_widened)] {
            assert_eq!(status, 200, "{query}: {}", text(&body));
            let (found, series) = infos(&body);
            match expected {
                None => assert!(is_close(&json(&body), &json(&whole)), "{query}: {}", text(&body)),
                Some(expected) => {
                    assert!(found.len() == 1 && found[0].contains(expected), "{query}: {found:?}");
                }
            }
            // What is there is never left out.
            assert!(series >= infos(&whole).1 && series > 0, "{query}");
        }
    }
}

#[tokio::test]
async fn quantiles_of_old_samples_are_within_a_hundredth_and_those_of_others_exact() {
    let sides = archived(&history(4), |_, _| false).await;
    for day in days().take(3) {
        sides.archive.expire(Tier::Raw, day).await;
    }
    let clock = Arc::new(ManualClock::new((MIDNIGHT + HELD) * 1000));
    sides.opened.set(ArchiveReader::new(sides.archive.store.clone(), clock, 1 << 20));
    let numbers = |body: &Bytes| -> Vec<f64> {
        let answer = json(body);
        let series = answer["data"]["result"].as_array().unwrap().clone();
        let values = series.iter().flat_map(|of| of["values"].as_array().unwrap().clone());
        values.map(|value| value[1].as_str().unwrap().parse().unwrap()).collect()
    };
    for (query, start, error, told) in [
        ("quantile_over_time(0.9, http_total[6h])", -3 * DAY, 0.01, "sketches of each"),
        // The first windows need sketches and samples, too.
        ("quantile_over_time(0.5, http_total[6h])", -DAY - 10_800, 0.01, "sketches of each"),
        ("quantile_over_time(0.5, http_total[6h])", -DAY / 2, 0.0, ""),
    ] {
        let [(status, body), (_, whole)] = sides.ask(|| range(query, start, 10, 3_600)).await;
        assert_eq!(status, 200, "{query}: {}", text(&body));
        assert_eq!(infos(&body).0.is_empty(), told.is_empty(), "{query}: {}", text(&body));
        assert!(infos(&body).0.iter().all(|info| info.contains(told)), "{:?}", infos(&body));
        let (found, expected) = (numbers(&body), numbers(&whole));
        assert!(found.len() == expected.len() && !found.is_empty(), "{query}");
        for (found, expected) in found.iter().zip(&expected) {
            assert!((found - expected).abs() <= error * expected, "{query}: {found} {expected}");
        }
    }
}

#[tokio::test]
async fn series_are_found_as_long_as_a_tier_has_them() {
    let mut history = history(4);
    let mut ended = history.series[0].clone();
    ended.labels = labels(&[("__name__", "gone_total")]);
    ended.numbers.retain(|(t, _)| *t <= (MIDNIGHT - (DAYS - 1) * DAY) * 1000);
    history.series.push(ended);
    history.series.sort_by(|a, b| compare_series(&a.labels, &b.labels));
    let sides = archived(&history, |_, _| false).await;
    sides.archive.expire(Tier::Raw, days().next().unwrap()).await;
    let clock = Arc::new(ManualClock::new((MIDNIGHT + HELD) * 1000));
    sides.opened.set(ArchiveReader::new(sides.archive.store.clone(), clock, 1 << 20));
    for (days, is_there) in [(DAYS, true), (2, false)] {
        let time = |time: i64| (MIDNIGHT + time).to_string();
        let parameters = [
            ("match[]", "{__name__=~\".+_total\"}".to_owned()),
            ("start", time(-days * DAY)),
            ("end", time(0)),
        ];
        for path in ["/api/v1/series", "/api/v1/label/__name__/values"] {
            let [divided, whole] = sides.ask(|| get(path, &parameters)).await;
            assert_eq!(divided, whole, "{path}, {days} days");
            assert_eq!(text(&whole.1).contains("gone_total"), is_there);
        }
    }
    let at = (MIDNIGHT - (DAYS - 1) * DAY).to_string();
    let parameters = [("query", "gone_total[6h]".to_owned()), ("time", at)];
    let (status, body) = answer(&sides.divided, get("/api/v1/query", &parameters)).await;
    let (infos, series) = infos(&body);
    assert_eq!((status, series), (200, 1), "{}", text(&body));
    assert!(infos[0].contains("2025-12-28, only the first and the last sample"), "{infos:?}");
}

#[tokio::test]
async fn what_is_said_of_a_panel_keeps_it_in_the_cache() {
    let sides = archived(&history(4), |_, _| false).await;
    for day in days().take(2) {
        sides.archive.expire(Tier::Raw, day).await;
    }
    let clock = Arc::new(ManualClock::new((MIDNIGHT + HELD) * 1000));
    sides.opened.set(ArchiveReader::new(sides.archive.store.clone(), clock, 1 << 20));
    let ask = async |steps| {
        let request = range("sum(increase(http_total[61m]))", -3 * DAY, steps, 3_600);
        let response = sides.divided.router().oneshot(request).await.unwrap();
        let known = response.headers()["cache-status"].to_str().unwrap().to_owned();
        let body = axum::body::to_bytes(response.into_body(), usize::MAX).await.unwrap();
        assert!(infos(&body).0[0].contains("Data before 2025-12-30 is downsampled to 5m"));
        known
    };
    assert_eq!(ask(73).await, "varve; fwd=miss");
    assert_eq!(ask(74).await, "varve; fwd=partial; detail=\"73 of 74 steps\"");
    assert_eq!(ask(74).await, "varve; hit");
}

/// The resolutions that an answer names.
async fn resolutions(sides: &Sides, path: &str, more: &[(&str, &str)]) -> Vec<String> {
    let mut parameters = vec![
        ("query", "increase(http_total[3d])".to_owned()),
        ("time", (MIDNIGHT + 3_600).to_string()),
        ("stats", "true".to_owned()),
    ];
    parameters.extend(more.iter().map(|(name, value)| (*name, (*value).to_owned())));
    let (status, body) = answer(&sides.divided, get(path, &parameters)).await;
    assert_eq!(status, 200, "{}", text(&body));
    let data = &json(&body)["data"];
    let parts = if path.ends_with("explain") { &data["stages"][0] } else { &data["stats"] };
    let parts = parts["archive"].as_array().into_iter().flatten();
    parts.map(|part| part["resolution"].as_str().unwrap().to_owned()).collect()
}

#[tokio::test]
async fn statistics_and_explain_name_the_resolution_of_each_part() {
    let sides = archived(&history(4), |_, _| false).await;
    for path in ["/api/v1/query", "/api/v1/query_explain"] {
        for (more, expected) in [
            (&[][..], &["1h", "1d"][..]),
            (&[("max_source_resolution", "auto"), ("resolution_mode", "exact")], &["1h", "1d"]),
            (&[("max_source_resolution", "1h")], &["1h"]),
            (&[("max_source_resolution", "900")], &["5m"]),
            (&[("max_source_resolution", "0s")], &["raw"]),
        ] {
            assert_eq!(resolutions(&sides, path, more).await, expected, "{path} {more:?}");
        }
    }
    for (name, value) in [("max_source_resolution", "fine"), ("resolution_mode", "slow")] {
        let parameters = [("query", "up".to_owned()), (name, value.to_owned())];
        let (status, body) = answer(&sides.divided, get("/api/v1/query", &parameters)).await;
        assert!(status == 400 && text(&body).contains(name), "{}", text(&body));
    }
}
