//! A panel that has a line over raw samples has one over downsampled data. Ingesters that still have all samples are the
//! reference.
//!
//! Two years of samples would take minutes, so only [`AGES`] have any: the days around each change of tier, at the default
//! retention. Every selector of a dashboard is mapped to one of three metrics: a counter, a gauge and a classic histogram.

use std::collections::BTreeSet;
use std::fs;
use std::path::PathBuf;

use promql_oracle::dashboards::mapped;

use super::*;

const DASHBOARDS: &str = "../deploy/grafana/dashboards";

/// How many days before the newest archived one there are samples, oldest first.
const AGES: [i64; 16] = [703, 702, 701, 700, 366, 365, 364, 363, 61, 60, 59, 16, 15, 14, 1, 0];

/// Between two samples: a rate over a minute needs two.
const SCRAPE_S: i64 = 30;

/// The days of a panel, and the step that Grafana chooses for it.
const RANGES: [(i64, i64); 3] = [(7, 600), (90, 7_200), (730, 43_200)];

/// The points of each series, by their time.
type Lines = BTreeMap<String, BTreeMap<i64, f64>>;

/// Counters follow the time of day, with noise and restarts. The gauge falls, like free disk space.
fn two_years() -> History {
    let days = AGES.into_iter().map(|age| (-(age + 1) * DAY, -age * DAY)).chain([(0, HELD)]);
    let times: Vec<i64> = days.flat_map(|(from, to)| from / SCRAPE_S..to / SCRAPE_S).collect();
    let of = |name, label, value: &mut dyn FnMut(i64) -> f64| {
        let samples = times.iter().map(|i| ((MIDNIGHT + i * SCRAPE_S) * 1000 + 7_123, value(*i)));
        MemorySeries::of_numbers(labels(&[("__name__", name), label]), samples.collect())
    };
    let counter = |name, label, factor: f64| {
        let mut total = 0.0;
        of(name, label, &mut |i| {
            let minutes = ((i * SCRAPE_S).rem_euclid(DAY) - DAY / 2).abs() / 60;
            let now = (1_000 + minutes + (i * i * 7_919).rem_euclid(101)) as f64 * factor;
            total = if i % 7_001 == 0 { now } else { total + now };
            total
        })
    };
    let mut series = vec![
        counter("requests_total", ("instance", "a"), 1.0),
        counter("requests_total", ("instance", "b"), 3.0),
        counter("duration_bucket", ("le", "0.5"), 0.75),
        counter("duration_bucket", ("le", "5"), 0.96875),
        counter("duration_bucket", ("le", "+Inf"), 1.0),
        of("free_bytes", ("instance", "a"), &mut |i| 1e6 - i as f64),
    ];
    series.sort_by(|a, b| compare_series(&a.labels, &b.labels));
    History { series, seed: 0 }
}

/// Archives the days of `ages`, and keeps each in the tiers whose default retention has not ended.
pub(super) async fn downsampled(history: &History, ages: &[i64]) -> Sides {
    let mut sides = Sides::new(history, history, 1, features(false));
    for age in ages {
        let day = Day(Day::of(MIDNIGHT * 1000).0 - age);
        let is_kept = |tier: &Tier| age * DAY * 1000 < tier.retention_default_ms();
        let tiers: Vec<Tier> = Tier::ALL[1..].iter().copied().filter(is_kept).collect();
        sides.archive.merge(day, &history.series).await;
        sides.archive.roll_up_for(&tiers, day, &history.series).await;
        if !is_kept(&Tier::Raw) {
            sides.archive.expire(Tier::Raw, day).await;
        }
    }
    sides.ingesters.give_up(MIDNIGHT * 1000, |_, _| false);
    let clock = Arc::new(ManualClock::new((MIDNIGHT + HELD) * 1000));
    sides.opened.set(ArchiveReader::new(sides.archive.store.clone(), clock, 64 << 20));
    sides
}

/// The queries of all dashboards, each shape once.
fn panels() -> BTreeSet<String> {
    let list = |folder: PathBuf| fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path());
    let files: Vec<_> = list(DASHBOARDS.into()).flat_map(list).collect();
    assert_eq!(files.len(), 12);
    let mut queries = BTreeSet::new();
    for file in files {
        let dashboard: Value = serde_json::from_slice(&fs::read(file).unwrap()).unwrap();
        let panels = dashboard["panels"].as_array().unwrap().iter();
        let targets = panels.flat_map(|panel| panel["targets"].as_array().into_iter().flatten());
        queries.extend(targets.map(|target| mapped(target["expr"].as_str().unwrap())));
    }
    queries
}

/// Of a native histogram, a point has the count.
pub(super) fn lines((status, body): &(u16, Bytes)) -> Lines {
    assert_eq!(*status, 200, "{}", text(body));
    let line = |of: &Value| {
        let points = [&of["values"], &of["histograms"]].into_iter().filter_map(Value::as_array);
        let points = points.flatten().map(|point| {
            let value = point[1].as_str().or_else(|| point[1]["count"].as_str());
            (point[0].as_i64().unwrap(), value.unwrap().parse().unwrap())
        });
        (of["metric"].to_string(), points.collect())
    };
    json(body)["data"]["result"].as_array().unwrap().iter().map(line).collect()
}

/// What `found` lacks of `raw`: points, or for a rate a mean within 2 %.
fn faults(query: &str, found: &Lines, raw: &Lines) -> Vec<String> {
    let is_rate = query.contains("rate(") || query.contains("increase(");
    let fault = |(series, raw): (&String, &BTreeMap<i64, f64>)| {
        let point = |t| found.get(series).and_then(|line| line.get(t));
        let lost: Vec<_> = raw.keys().filter(|t| point(t).is_none()).collect();
        if let Some(first) = lost.first() {
            return Some(format!("{series} loses {} points, the first at {first}", lost.len()));
        }
        // `scalar()` of nothing is NaN over raw samples, too.
        let numbers = || raw.iter().filter(|(_, value)| !value.is_nan());
        let sum: f64 = numbers().filter_map(|(t, _)| point(t)).sum();
        let ratio = sum / numbers().map(|(_, value)| value).sum::<f64>();
        let is_near = (ratio - 1.0).abs() <= 0.02 || raw.values().all(|value| *value == 0.0);
        (is_rate && !is_near).then(|| format!("{series} has {ratio} times the mean"))
    };
    raw.iter().filter_map(fault).collect()
}

#[tokio::test]
#[ignore = "slow"]
async fn no_panel_loses_a_point_and_rates_keep_their_mean() {
    let (sides, panels) = (downsampled(&two_years(), &AGES).await, panels());
    let mut wrong = vec![];
    for (days, step) in RANGES {
        let windows = [format!("{}s", step + SCRAPE_S), "1m".to_owned(), "5m".to_owned()];
        let queries = panels.iter().flat_map(|panel| {
            windows.iter().map(|window| panel.replace("$__rate_interval", window))
        });
        for query in queries.collect::<BTreeSet<_>>() {
            for start in [-days * DAY, -days * DAY + 1_037] {
                let answers = sides.ask(|| range(&query, start, days * DAY / step + 1, step)).await;
                let [found, raw] = answers.each_ref().map(lines);
                assert!(!raw.is_empty(), "{query} shows nothing");
                let faults = faults(&query, &found, &raw).into_iter();
                wrong.extend(faults.map(|fault| format!("{query} from {start}: {fault}")));
            }
        }
    }
    assert!(wrong.is_empty(), "{wrong:#?}");
}

#[tokio::test]
async fn zoomed_panels_have_every_point_across_tiers_and_strict_ones_do_not() {
    let sides = downsampled(&two_years(), &[365, 364, 60, 59, 15, 14]).await;
    let queries = [
        "increase(requests_total[2m])",
        "rate(requests_total[5m])",
        "irate(requests_total[2m])",
        "irate(requests_total[5m] offset 7m)",
        "avg_over_time(rate(requests_total[1m])[10m:1m])",
        "deriv(free_bytes[2m])",
        "count_over_time(free_bytes[1m])",
        "timestamp(free_bytes)",
    ];
    // Each panel shows two days: the last one of a tier, and the first one of the next.
    for start in [-366 * DAY + 900, -61 * DAY + 900, -16 * DAY + 900] {
        for query in queries {
            let answers = sides.ask(|| range(query, start, 1_400, 122)).await;
            let [found, raw] = answers.each_ref().map(lines);
            assert!(!raw.is_empty(), "{query} shows nothing");
            assert_eq!(faults(query, &found, &raw), [""; 0], "{query} from {start}");
            assert!(text(&answers[0].1).contains("so these values are approximate"), "{query}");
        }
        // The cache has this panel now, and must not answer with it.
        let request = || range(queries[2], start, 1_400, 122);
        let [strict, raw] = sides.ask(|| strictly(&request())).await;
        assert!(!faults("", &lines(&strict), &lines(&raw)).is_empty(), "from {start}");
        assert!(text(&strict.1).contains("only the first and the last sample"));
    }
}

#[tokio::test]
async fn sparse_series_and_native_histograms_have_lines_at_any_step() {
    let mut history = history(4);
    history.series.retain(|of| of.labels.metric_name() == "latency");
    let hours = (-4 * 24..0).map(|hour| ((MIDNIGHT + hour * 3_600 + 1_800) * 1000, hour as f64));
    let hourly = MemorySeries::of_numbers(labels(&[("__name__", "hourly")]), hours.collect());
    history.series.insert(0, hourly);
    let mut steady = MemorySeries::of_numbers(labels(&[("__name__", "steady")]), vec![]);
    for i in 1..=DAYS * DAY / INTERVAL {
        let t = (MIDNIGHT - DAYS * DAY + i * INTERVAL) * 1000 - 17;
        steady.histograms.push((t, Arc::new(histogram(i))));
    }
    history.series.push(steady);
    let mut sides = Sides::new(&history, &history, 1, features(false));
    for day in days() {
        sides.archive.merge(day, &history.series).await;
        sides.archive.roll_up_for(&Tier::ALL[2..], day, &history.series).await;
        sides.archive.expire(Tier::Raw, day).await;
    }
    sides.ingesters.give_up(MIDNIGHT * 1000, |_, _| false);
    let clock = Arc::new(ManualClock::new((MIDNIGHT + HELD) * 1000));
    sides.opened.set(ArchiveReader::new(sides.archive.store.clone(), clock, 1 << 20));

    // No window has a sample, and the adjacent rollup of some steps belongs to another day.
    for (start, steps, step) in [(-3 * DAY + 600, 8, 21_600), (-DAY - 600, 1, 60)] {
        let ask =
            async |query| lines(&answer(&sides.divided, range(query, start, steps, step)).await);
        let (gauge, delta) = (ask("hourly").await, ask("delta(hourly[6m])").await);
        let counts = [&gauge, &delta].map(|it| it.values().map(BTreeMap::len).sum::<usize>());
        assert_eq!(counts.map(|count| count as i64), [steps; 2], "{gauge:?} {delta:?}");
        assert!(delta["{}"].values().all(|delta| (delta - 0.1).abs() < 1e-9), "{delta:?}");
    }
    // `latency` lacks one sample in eight, which lowers PromQL's own rates by 5 %: only its points are compared.
    for (metric, series, has_mean) in [("latency", 2, false), ("steady", 1, true)] {
        for query in ["M", "rate(M[10m])", "irate(M[10m])", "increase(M[2h])"] {
            let query = query.replace('M', metric);
            let answers = sides.ask(|| range(&query, -3 * DAY + 61, 400, 421)).await;
            let [found, raw] = answers.each_ref().map(lines);
            let faults = faults(if has_mean { query.as_str() } else { "" }, &found, &raw);
            assert_eq!((faults, raw.len()), (vec![], series), "{query}");
        }
    }
}

async fn result(sides: &Sides, uri: &str) -> Value {
    let request = Request::get(uri).body(Body::empty()).unwrap();
    let (status, body) = answer(&sides.divided, request).await;
    assert_eq!(status, 200, "{}", text(&body));
    json(&body)["data"]["result"].take()
}

/// A query with statistics reads every rollup by itself.
#[tokio::test]
async fn joining_rollups_between_cuts_changes_no_approximate_result() {
    let mut history = two_years();
    for series in &mut history.series {
        // A prime interval puts markers at every position in a rollup, including the last.
        for (_, value) in series.numbers.iter_mut().step_by(7) {
            *value = stale_nan();
        }
    }
    let sides = downsampled(&history, &[61, 60, 59, 16, 15, 14]).await;
    for query in [
        "rate(requests_total[12h1m])",
        "increase(requests_total[61m])",
        "rate(requests_total[16m])",
        "resets(requests_total[1d7m])",
        "max_over_time(free_bytes[5h2m])",
        "count_over_time(free_bytes[5h2m])",
        "first_over_time(free_bytes[5h2m])",
        "free_bytes",
    ] {
        for start in [-62 * DAY, -62 * DAY + 1_037, -17 * DAY, -17 * DAY + 1_037] {
            for mode in ["exact", "fast", "strict"] {
                let uri = range(query, start, 12, DAY / 4).uri().clone();
                let uri = format!("{uri}&nocache=1&resolution_mode={mode}");
                let joined = result(&sides, &uri).await;
                let single = result(&sides, &format!("{uri}&stats=all")).await;
                assert!(!single.as_array().unwrap().is_empty(), "{uri} has no result");
                assert!(is_close(&joined, &single), "{uri}:\n{joined}\n{single}");
            }
        }
    }
}
