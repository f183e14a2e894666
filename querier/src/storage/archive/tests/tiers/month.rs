//! A dashboard of 30 days, before and after the samples of its first half have expired.

use std::fmt::Write as _;

use super::*;

const MONTH: i64 = 30;
const EXPIRED: usize = 15;
const SECONDS: i64 = 30;

const PANELS: [&str; 5] = [
    "increase(requests_total[1h])",
    "max_over_time(load[1h])",
    "avg_over_time(load[1h])",
    "rate(requests_total[1h15s])",
    "quantile_over_time(0.9, load[1h])",
];

/// For each panel: one point before and after its day has expired, and the largest difference in the month.
const EXPECTED: &str = "\
| `increase(requests_total[1h])` | 12472.941 | 12472.941 | none |
| `max_over_time(load[1h])` | 112.000 | 112.000 | none |
| `avg_over_time(load[1h])` | 103.983 | 103.983 | none |
| `rate(requests_total[1h15s])` | 3.465 | 3.465 | 0.0 %, with an info |
| `quantile_over_time(0.9, load[1h])` | 111.000 | 111.413 | 0.8 %, with an info |
";

/// A counter that begins anew every few days, and a gauge; both follow the time of day, with noise.
fn month() -> History {
    let of = |name| MemorySeries::of_numbers(labels(&[("__name__", name)]), vec![]);
    let (mut load, mut requests, mut total) = (of("load"), of("requests_total"), 0.0);
    for i in -MONTH * DAY / SECONDS..=HELD / SECONDS {
        let t = (MIDNIGHT + i * SECONDS) * 1000 + 17;
        let hour = ((i * SECONDS).rem_euclid(DAY) - DAY / 2).abs() / 3_600;
        let now = f64::from(i32::try_from(40 + 5 * hour + (i * i * 7_919).rem_euclid(23)).unwrap());
        total = if i % 11_111 == 0 { now } else { total + now };
        load.numbers.push((t, now));
        requests.numbers.push((t, total));
    }
    History { series: vec![load, requests], seed: 0 }
}

/// The data of an answer about the whole month at steps of an hour, and whether it says that it is not exact.
async fn ask(sides: &Sides, path: &str, query: &str, resolution: &str) -> (Value, bool) {
    let parameters = [
        ("query", query.to_owned()),
        ("start", (MIDNIGHT - MONTH * DAY + 2 * 3_600).to_string()),
        ("end", (MIDNIGHT + 3_600).to_string()),
        ("step", "3600".to_owned()),
        ("max_source_resolution", resolution.to_owned()),
        ("nocache", "1".to_owned()),
    ];
    let (status, body) = answer(&sides.divided, get(path, &parameters)).await;
    assert_eq!(status, 200, "{query}: {}", text(&body));
    (json(&body)["data"].take(), !infos(&body).0.is_empty())
}

/// What a panel shows, and whether it says that it is not exact.
async fn panel(sides: &Sides, query: &str, resolution: &str) -> (Vec<f64>, bool) {
    let (data, is_told) = ask(sides, "/api/v1/query_range", query, resolution).await;
    let points = data["result"][0]["values"].as_array().unwrap().iter();
    (points.map(|point| point[1].as_str().unwrap().parse().unwrap()).collect(), is_told)
}

fn largest_difference(before: &[f64], after: &[f64]) -> f64 {
    assert_eq!((before.len(), after.len()), (720, 720));
    before.iter().zip(after).map(|(before, after)| (after / before - 1.0).abs()).fold(0.0, f64::max)
}

#[tokio::test]
#[ignore = "slow"]
async fn a_month_is_the_same_after_its_first_samples_have_expired_or_says_that_it_is_not() {
    let history = month();
    let mut sides = Sides::new(&history, &history, 2, features(false));
    let last = Day::of(MIDNIGHT * 1000).0;
    let days: Vec<Day> = (last - MONTH + 1..=last).map(Day).collect();
    for day in &days {
        sides.archive.merge(*day, &history.series).await;
        sides.archive.roll_up(*day, &history.series).await;
    }
    sides.ingesters.give_up(MIDNIGHT * 1000, |_, _| false);
    let clock = Arc::new(ManualClock::new((MIDNIGHT + HELD) * 1000));
    let reader = || {
        ArchiveReader::new(sides.archive.store.clone(), Arc::<ManualClock>::clone(&clock), 1 << 20)
    };
    sides.opened.set(reader());
    let mut of_samples = vec![];
    for query in PANELS {
        of_samples.push(panel(&sides, query, "0s").await.0);
    }
    for day in &days[..EXPIRED] {
        sides.archive.expire(Tier::Raw, *day).await;
    }
    sides.opened.set(reader());

    // As finely as it can be: rollups up to the seam, and samples from there on.
    let (plan, _) = ask(&sides, "/api/v1/query_explain", PANELS[0], "0s").await;
    let parts = plan["stages"][0]["archive"].as_array().unwrap().iter();
    assert_eq!(parts.map(|part| &part["resolution"]).collect::<Vec<_>>(), ["5m", "raw"]);
    let (finest, is_told) = panel(&sides, PANELS[0], "0s").await;
    assert!(largest_difference(&of_samples[0], &finest) < 1e-9 && !is_told);

    let mut table = String::new();
    for (query, before) in PANELS.into_iter().zip(of_samples) {
        let (after, is_told) = panel(&sides, query, "auto").await;
        let difference = largest_difference(&before, &after);
        assert!(is_told || difference < 1e-9, "{query} is off by {difference} in silence");
        let largest = if is_told {
            format!("{:.1} %, with an info", difference * 100.0)
        } else {
            "none".to_owned()
        };
        let point = 5 * 24;
        writeln!(table, "| `{query}` | {:.3} | {:.3} | {largest} |", before[point], after[point])
            .unwrap();
    }
    assert_eq!(table, EXPECTED);
}
