//! Monthly percentiles, forecasts and increases over ranges that start in downsampled days and end in raw samples.

use std::ops::Range;

use proto::remote_write::{Sample, TimeSeries};
use testkit::samples::{T0_MS, series};
use testkit::trio;

use super::*;

const DAY_S: i64 = 86_400;
const DAYS: i64 = 90;

/// The time of all queries. Times are in seconds since the first day began.
const END_S: i64 = DAYS * DAY_S;

/// The counter restarts every 7.2 hours.
const RESTART_S: i64 = 25_920;

/// The samples of a day.
fn samples_of(day: i64) -> Vec<TimeSeries> {
    let of = |name, days: Range<i64>, interval_s: usize, value: fn(i64) -> f64| {
        let seconds = (day * DAY_S + 1..=(day + 1) * DAY_S).step_by(interval_s);
        let sample =
            |t| Sample { timestamp: T0_MS + t * 1000, value: value(t - days.start * DAY_S) };
        let samples = seconds.map(sample).collect();
        days.contains(&day).then(|| TimeSeries { samples, ..series(&[("__name__", name)], []) })
    };
    let all = [
        of("memory", 0..DAYS, 30, |t| if t <= 30 * DAY_S { 900.0 } else { 100.0 }),
        of("used", DAYS - 30..DAYS, 15, |t| {
            1_000.0 + 10.0 * t as f64 / DAY_S as f64 - if t > 23 * DAY_S { 150.0 } else { 0.0 }
        }),
        of("requests_total", DAYS - 13..DAYS, 30, |t| (t % RESTART_S) as f64),
        of("meter", DAYS - 13..DAYS, 60, |t| 32.0 * t as f64 / DAY_S as f64),
    ];
    all.into_iter().flatten().collect()
}

/// Removes what is older than so many days from each tier.
fn restart_with_retention(nodes: &mut [Varve], archive: &Path, retention: &[(Tier, i64)]) {
    for node in &mut *nodes {
        node.stop();
    }
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let runtime = runtime.expect("a runtime starts");
    for (tier, days) in retention {
        let last = Day::of(T0_MS + (DAYS - days) * DAY_S * 1000).to_string();
        let expired = runtime.block_on(expire(archive, &TenantId::anonymous(), *tier, &last));
        expired.expect("the archive is writable");
    }
    trio::start_together(nodes);
}

/// Asserts that each node answers within `error` of the result of the raw samples, and says that it is approximate.
fn assert_near(nodes: &[Varve], query: &str, time_s: i64, expected: f64, error: f64) {
    for node in nodes {
        let time = (T0_MS / 1000 + time_s).to_string();
        let answer: Json = node.await_for("an answer", || {
            let (status, body) =
                node.client().get("/api/v1/query", &[("query", query), ("time", &time)]).ok()?;
            serde_json::from_str(&body).ok().filter(|_| status == 200)
        });
        let value = answer["data"]["result"][0]["value"][1].as_str();
        let value: Option<f64> = value.and_then(|value| value.parse().ok());
        assert!(value.is_some_and(|it| (it - expected).abs() <= error), "{query}: {answer}");
        assert!(answer["infos"].to_string().contains("approximate"), "{query}: {answer}");
    }
}

fn assert_long_ranges(form: impl FnOnce(&Path, &[(&str, &str)]) -> Vec<Varve>) {
    let folder = tempfile::tempdir().expect("there is room");
    let archive = folder.path().join("archive");
    let url = archive.display().to_string();
    let variables =
        [("VARVE_ARCHIVE_URL", &*url), ("VARVE_ENABLE_FEATURE", "use-start-timestamps")];
    let mut nodes = form(folder.path(), &variables);
    for day in 0..DAYS {
        nodes[0].await_that("a day to be stored", || nodes[0].write(samples_of(day)).0 == 204);
        if day % 10 == 9 {
            let left_ms = T0_MS + (day - 1) * DAY_S * 1000;
            nodes[0].await_that("days to be archived", || nodes[0].has_left(left_ms));
        }
    }

    restart_with_retention(&mut nodes, &archive, &[(Tier::Raw, 15), (Tier::FiveMinutes, 60)]);
    assert_near(&nodes, "quantile_over_time(0.95, memory[90d])", END_S, 900.0, 0.0);
    assert_near(&nodes, "stddev_over_time(memory[90d])", END_S, 377.12, 0.01);
    assert_near(&nodes, "deriv(used[30d]) * 86400", END_S, 4.63, 0.005);
    assert_near(&nodes, "predict_linear(used[30d], 90 * 86400)", END_S, 1_601.5, 0.01);

    let finer = [Tier::Raw, Tier::FiveMinutes, Tier::OneHour].map(|tier| (tier, 2));
    restart_with_retention(&mut nodes, &archive, &finer);
    // Each restart loses the 29 seconds since the previous sample.
    let increase = (12 * DAY_S - 40 * 29) as f64;
    assert_near(&nodes, "increase(requests_total[12d])", END_S, increase, 0.1);
    assert_near(&nodes, "resets(requests_total[12d])", END_S, 40.0, 0.0);
    let midnight_in_berlin_s = END_S - 5 * DAY_S - 3_600;
    let consumption = "max_over_time(meter[1d]) - min_over_time(meter[1d])";
    assert_near(&nodes, consumption, midnight_in_berlin_s, 32.0, 0.1);
}

#[test]
#[ignore = "slow"]
fn long_ranges_have_the_results_of_raw_samples_on_one_node() {
    assert_long_ranges(|folder, variables| {
        vec![Varve::new(folder).with_variables(variables).started()]
    });
}

#[test]
#[ignore = "slow"]
fn long_ranges_have_the_results_of_raw_samples_on_three_nodes() {
    assert_long_ranges(trio::form);
}
