//! An archive without native histograms, where the cost decides between raw samples, their rollups and the 5m tier.

use super::*;

fn floats() -> History {
    let mut history = history(7);
    history.series.retain(|series| series.histograms.is_empty());
    history
}

async fn assert_same(sides: &Sides, query: &str, (start, steps, step): (i64, i64, i64)) {
    let [(status, body), (_, whole)] = sides.ask(|| range(query, start, steps, step)).await;
    let (found, expected) = (json(&body), json(&whole));
    assert!(
        status == 200 && is_close(&found, &expected),
        "{query} {start} {step}:\n{found}\n{expected}"
    );
}

#[tokio::test]
async fn unaligned_windows_give_the_results_of_samples() {
    let sides = archived(&floats(), |_, _| false).await;
    for (window, steps) in [
        ("5m", (-DAY, 30, 3_300)),
        ("10m", (-7_200, 40, 300)),
        ("7215s", (-2 * DAY, 27, 7_200)),
        ("1d", (7_261, 1, 60)),
        ("3d", (361, 1, 60)),
    ] {
        assert_same(&sides, "up", steps).await;
        for function in FUNCTIONS {
            assert_same(&sides, &format!("{function}(http_total[{window}])"), steps).await;
        }
    }
}

#[tokio::test]
async fn sums_of_raw_samples_that_cancel_or_overflow_stay_exact() {
    for (archived_value, held_value) in [(1e100, -1e100), (f64::MAX, f64::MAX), (f64::NAN, 1.0)] {
        let samples = [(-900, archived_value), (-600, 3.0), (600, held_value), (900, 5.0)];
        let samples = samples.map(|(t, value)| ((MIDNIGHT + t) * 1000, value)).to_vec();
        let mut history = floats();
        history.series.truncate(1);
        history.series.push(MemorySeries::of_numbers(labels(&[("__name__", "x")]), samples));
        let sides = archived(&history, |_, _| false).await;
        for query in ["sum_over_time(x[1d])", "avg_over_time(x[1d])"] {
            let [divided, whole] = sides.ask(|| range(query, 7_261, 1, 60)).await;
            assert_eq!(divided, whole, "{query}");
        }
    }
}

#[tokio::test]
async fn a_day_that_has_left_since_the_last_query_is_read_from_the_archive() {
    let history = floats();
    let mut sides = Sides::new(&history, &history, 2, features(false));
    let clock = Arc::new(ManualClock::new((MIDNIGHT + HELD) * 1000));
    sides.opened.set(ArchiveReader::new(sides.archive.store.clone(), clock, 1 << 20));
    for day in days() {
        sides.archive.merge(day, &history.series).await;
        sides.ingesters.give_up(day.end_ms(), |_, _| false);
        let time = day.previous().end_ms() / 1000 - MIDNIGHT + 601;
        let parameters = [
            ("query", "count_over_time(up[6h])".to_owned()),
            ("time", (MIDNIGHT + time).to_string()),
        ];
        let [divided, whole] = sides.ask(|| get("/api/v1/query", &parameters)).await;
        assert_eq!(divided, whole, "{day}");
    }
}
