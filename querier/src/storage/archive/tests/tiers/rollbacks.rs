//! A rollup hides that a series was replaced for a while. Operators that need unique series still give the raw result.

use super::old_graphs::{downsampled, lines};
use super::*;

/// 05:00 of a day that has only hourly and daily rollups.
const OLD: i64 = -101 * DAY + 5 * 3_600;

const JOIN: &str = "memory * on (instance) group_left (version) build";
const CHOSEN: &str = "several series match where only one is allowed";

/// A second series replaces the first from 05:20 to 05:40. Only the series of `twin` really exist together, and only now.
async fn rolled_back() -> Sides {
    let of = |name, label, value: f64, periods: &[(i64, i64)]| {
        let samples = periods.iter().flat_map(|(from, to)| {
            let scrapes = (*from..*to).step_by(30).map(|t| (t, value));
            scrapes.chain([(*to, stale_nan())]).map(|(t, it)| ((MIDNIGHT + t) * 1000 + 7_123, it))
        });
        let labels = labels(&[("__name__", name), ("instance", "a"), label]);
        MemorySeries::of_numbers(labels, samples.collect())
    };
    let (now, during) = ((0, HELD - 60), [(OLD + 1_200, OLD + 2_400)]);
    let around = [(OLD - 7_200, OLD + 1_200), (OLD + 2_400, OLD + 10_800)];
    let mut series = vec![
        of("memory", ("job", "j"), 5.0, &[(OLD - 7_200, OLD + 10_800), now]),
        of("build", ("version", "1"), 1.0, &around),
        of("build", ("version", "2"), 2.0, &during),
        // Here the replacement comes first in the order of labels.
        of("release", ("version", "1"), 1.0, &during),
        of("release", ("version", "2"), 2.0, &around),
        of("target_info", ("version", "1"), 1.0, &during),
        of("target_info", ("version", "2"), 1.0, &around),
        of("follower", ("job", "j"), 1.0, &during),
        of("leader", ("job", "j"), 2.0, &around),
        of("twin", ("version", "1"), 1.0, &[now]),
        of("twin", ("version", "2"), 2.0, &[now]),
    ];
    series.sort_by(|a, b| compare_series(&a.labels, &b.labels));
    downsampled(&History { series, seed: 0 }, &[100, 0]).await
}

#[tokio::test]
async fn the_series_that_replaced_another_within_a_rollup_is_chosen() {
    let sides = rolled_back().await;
    let check = async |query: &str, start: i64, steps: i64, step: i64| {
        let answers = sides.ask(|| range(query, start, steps, step)).await;
        let [found, raw] = answers.each_ref().map(lines);
        assert!(found == raw && !raw.is_empty(), "{query} from {start}: {found:?} {raw:?}");
        assert!(text(&answers[0].1).contains(CHOSEN), "{query}: {}", text(&answers[0].1));
    };
    for query in [
        JOIN,
        "memory * on (instance) group_left (version) release",
        "release * on (instance) group_right (version) memory",
        "memory * on (instance) group_left (version) max by (instance, version) (release)",
        "memory * on (instance) release",
        "release * on (instance) memory",
        "release * on (instance) group_left (version) memory",
        r#"label_replace(release, "version", "any", "instance", ".*")"#,
        r#"label_join(release, "version", "", "instance")"#,
        r#"abs({__name__=~"leader|follower"})"#,
        r#"sum(abs({__name__=~"leader|follower"}))"#,
        "info(max by (instance) (memory))",
        "last_over_time((memory * on (instance) group_left (version) release)[1m:1m])",
        "memory * on (instance) group_left (version) last_over_time(release[1m:1m])",
        r#"memory * on (instance) group_left (version) count_values by (instance) ("version", release)"#,
    ] {
        // The cache answers the third.
        for (steps, step) in [(8, 900), (60, 120), (60, 120)] {
            check(query, OLD + 60, steps, step).await;
        }
    }
    check(JOIN, OLD + 1_860, 1, 60).await;
    check(&format!("{JOIN} offset {}s", 3_600 - OLD), 3_660, 8, 900).await;
    check(&format!("{JOIN} @ {}", MIDNIGHT + OLD + 1_860), 3_660, 8, 900).await;
    let strict = answer(&sides.divided, strictly(&range(JOIN, OLD + 60, 60, 120))).await;
    assert_eq!(strict.0, 200, "{}", text(&strict.1));
}

#[tokio::test]
async fn duplicates_in_raw_samples_fail_beside_downsampled_data() {
    let sides = rolled_back().await;
    let old_memory = format!("memory offset {}s", 3_600 - OLD);
    // The first step is downsampled and the second is raw, or one operand is downsampled at both.
    for (memory, start, step) in
        [("memory", OLD + 60, 3_600 - OLD), (old_memory.as_str(), 3_660, 60)]
    {
        for query in [
            format!("{memory} * on (instance) group_left (version) twin"),
            format!("twin * on (instance) {memory}"),
            format!("twin * on (instance) group_left (version) {memory}"),
            format!(r#"{memory} or label_join(twin, "version", "", "instance")"#),
        ] {
            let [found, raw] = sides.ask(|| range(&query, start, 2, step)).await;
            assert_eq!((found.0, raw.0), (422, 422), "{query}: {}", text(&found.1));
            assert_eq!(json(&found.1)["error"], json(&raw.1)["error"], "{query}");
        }
    }
}
