//! Late samples beside rollups whose samples have expired, and archives that lack days.

use super::*;

pub(super) fn reopen(sides: &Sides) {
    let clock = Arc::new(ManualClock::new((MIDNIGHT + HELD) * 1000));
    sides.opened.set(ArchiveReader::new(sides.archive.store.clone(), clock, 1 << 20));
}

#[tokio::test]
async fn late_samples_count_although_the_other_samples_of_their_day_have_expired() {
    let late_day = days().nth(1).unwrap();
    let is_late =
        |labels: &Labels, t| Day::of(t) == late_day && happens(5, labels, t / 3_600_000 * 1000, 3);
    let sides = archived(&history(4), is_late).await;
    for day in days().take(3) {
        sides.archive.expire(Tier::Raw, day).await;
    }
    reopen(&sides);
    for query in ["count_over_time(up[1d])", "increase(http_total[1d])", "increase(latency[1d])"] {
        let [(status, body), (_, whole)] = sides.ask(|| range(query, -3 * DAY, 4, DAY)).await;
        assert_eq!(status, 200, "{query}: {}", text(&body));
        assert!(
            is_close(&json(&body), &json(&whole)),
            "{query}: {}\n{}",
            text(&body),
            text(&whole)
        );
    }
}

#[tokio::test]
async fn late_samples_are_in_distributions_and_widened_windows_before_they_are_merged() {
    let (history, late_day) = (history(4), days().nth(1).unwrap());
    let is_late =
        |labels: &Labels, t| Day::of(t) == late_day && happens(5, labels, t / 3_600_000 * 1000, 3);
    let (late, merged) =
        (archived(&history, is_late).await, archived(&history, |_, _| false).await);
    for sides in [&late, &merged] {
        sides.archive.expire(Tier::Raw, late_day).await;
        reopen(sides);
    }
    for query in ["stdvar_over_time(http_total[1h])", "deriv(up[1m])"] {
        let request = || range(query, -3 * DAY + 7_200, 20, 3_600);
        let (status, body) = answer(&late.divided, request()).await;
        assert_eq!(status, 200, "{query}: {}", text(&body));
        let (found, expected) = (json(&body), json(&answer(&merged.divided, request()).await.1));
        assert!(is_close(&found["data"], &expected["data"]), "{query}: {found}\n{expected}");
    }
}

#[tokio::test]
async fn days_that_have_left_the_partitions_and_are_not_in_the_archive_fail_every_kind_of_read() {
    let history = history(4);
    let mut sides = Sides::new(&history, &history, 2, features(false));
    for day in days().take(2) {
        sides.archive.merge(day, &history.series).await;
    }
    sides.ingesters.give_up(MIDNIGHT * 1000, |_, _| false);
    reopen(&sides);
    for request in [
        range("up", -3 * DAY, 4, DAY),
        range("irate(http_total[5m])", -3 * DAY, 4, DAY),
        remote_read("up", -3 * DAY, 0),
        get("/api/v1/labels", &[]),
    ] {
        let (status, body) = answer(&sides.divided, request).await;
        let expected = "the archive lacks samples of 2025-12-30";
        assert!(status == 500 && text(&body).contains(expected), "{status} {}", text(&body));
    }
    for start in [-3 * DAY, 3_600] {
        let [divided, whole] = sides.ask(|| range("up", start, 3, 3_600)).await;
        assert_eq!(divided, whole, "from {start}");
    }
}
