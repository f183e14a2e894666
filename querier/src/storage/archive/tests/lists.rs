//! Lists of series and labels join those of the partitions and the archive.

use serde_json::Value;

use super::*;

#[tokio::test]
async fn names_values_and_series_come_from_both_sides() {
    let history = History::new(3);
    let mut sides = Sides::new(&history, &history, 2, features(false));
    sides.hand_over(&history, false).await;
    let matches = ("match[]", "{__name__=~\".+_total|latency\"}".to_owned());
    for (start, end) in [(None, None), (Some(-600), Some(600)), (Some(1), Some(600))] {
        let time = |name, time: Option<i64>| time.map(|time| (name, (MIDNIGHT + time).to_string()));
        let mut parameters = vec![matches.clone()];
        parameters.extend(time("start", start).into_iter().chain(time("end", end)));
        for path in ["/api/v1/series", "/api/v1/labels", "/api/v1/label/__name__/values"] {
            // A limited list of series may have any of them.
            for limit in ["0", "2"].into_iter().filter(|it| *it == "0" || path != "/api/v1/series")
            {
                let mut parameters = parameters.clone();
                parameters.push(("limit", limit.to_owned()));
                let [divided, whole] = sides.ask(|| get(path, &parameters)).await;
                assert_eq!(divided, whole, "{path} {parameters:?}");
                let has_gone = text(&whole.1).contains("gone_total");
                let is_listed = path != "/api/v1/labels" && start != Some(1);
                assert_eq!(has_gone, is_listed, "{path} {parameters:?}");
            }
        }
    }
    let [divided, whole] = sides.ask(|| get("/federate", std::slice::from_ref(&matches))).await;
    assert_eq!(divided, whole);
}

#[tokio::test]
async fn a_limited_list_of_series_warns_and_reads_the_archive_only_if_the_partitions_have_too_few()
{
    let history = History::new(3);
    let mut sides = Sides::new(&history, &history, 2, features(false));
    sides.hand_over(&history, false).await;
    sides.ingesters.give_up(MIDNIGHT * 1000, |_, _| false);
    let all = history.series.len();
    // Only the archive has the last one.
    for (limit, reads_archive) in [(2, false), (all - 1, true), (all, true)] {
        let snapshots = || sides.opened.snapshots.load(std::sync::atomic::Ordering::Relaxed);
        let before = snapshots();
        let parameters = [("match[]", "{__name__!=\"\"}".to_owned()), ("limit", limit.to_string())];
        let (_, body) = answer(&sides.divided, get("/api/v1/series", &parameters)).await;
        let body: Value = serde_json::from_slice(&body).unwrap();
        assert_eq!(body["data"].as_array().unwrap().len(), limit, "{body}");
        assert_eq!(body["warnings"].to_string().contains("truncated"), limit < all, "{body}");
        assert_eq!(snapshots() > before, reads_archive, "{limit}");
    }
}
