//! Series come back from a backup as they were, in all tiers. Remote read cannot do that, and says so.

use std::fs;
use std::path::Path;

use proto::remote_write::Histogram;
use proto::remote_write::histogram::{Count, ZeroCount};
use testkit::clock::this_second_ms;
use testkit::command::{run, varve};
use testkit::query::seconds;
use testkit::samples;
use testkit::varve::Varve;

use crate::fixture::{
    DAY_MS, HOUR_MS, await_value, back_up, days_ago, import_days, minutes, node, purge, text,
    value, write_minutes,
};

/// Of the day that was 30 days ago, `slo` keeps its raw samples, and the other series only rollups.
const CONFIG: &str = "storage: {archive: {overrides: [{match: '{__name__=\"slo\"}', raw: 90d}]}}";
const SELECTOR: &str = "{__name__=~\"level|slo|latency\"}";

/// A login with matchers, whose token is its name.
pub(crate) const RESTRICTED_LOGIN: &str = r#"logins:
- {name: abroad, token_sha256: a6278590a4ba1f3cea117021643dbcc91fe55b1747d297472d49492295247581, matchers: '{region!="eu"}', rights: [read]}
"#;

/// Imports a day of native histograms through another node, since no text format has them.
fn import_histograms(folder: &Path, to: &Varve, start_ms: i64) {
    let from = node(folder, "histograms").with_variable("VARVE_ARCHIVE_URL", "none").started();
    let mut series = samples::read("__name__=latency");
    for (timestamp, value) in minutes(start_ms..start_ms + DAY_MS) {
        let observations = value.unsigned_abs();
        let count = Some(Count::CountInt(observations));
        let zero_count = Some(ZeroCount::ZeroCountInt(observations));
        series.histograms.push(Histogram { count, zero_count, timestamp, ..Histogram::default() });
    }
    assert_eq!(from.write(vec![series]), (204, String::new()));
    let (code, said) = remote_read(&from, to, start_ms, &["--verify"]);
    assert!(code == Some(0) && !said.contains("thinned"), "{said}");
}

/// Imports the day that starts at `start_ms`.
fn remote_read(from: &Varve, to: &Varve, start_ms: i64, flags: &[&str]) -> (Option<i32>, String) {
    let source = format!("{}/api/v1/read", from.url());
    let [start, end] = [start_ms + 1, start_ms + DAY_MS].map(seconds);
    let command = ["import", "remote-read", &source, "-y", "--start", &start, "--end", &end];
    run(&[&command[..], &["--url", &to.url()], flags].concat())
}

/// Figures of each of these days, which rollups give exactly.
fn figures(node: &Varve, midnights_ms: &[i64]) -> Vec<Option<f64>> {
    let mut queries = vec![
        "count_over_time(latency[1d])".to_owned(),
        "histogram_count(sum_over_time(latency[1d]))".to_owned(),
    ];
    for metric in ["level", "slo", "other"] {
        let functions = ["count", "min", "max", "sum"];
        queries.extend(functions.map(|it| format!("{it}_over_time({metric}[1d])")));
    }
    let of_day = |start_ms: i64| queries.iter().map(move |it| value(node, it, start_ms + DAY_MS));
    midnights_ms.iter().copied().flat_map(of_day).collect()
}

#[test]
#[ignore = "slow"]
fn purged_series_come_back_exactly_from_tables_inbox_and_recovery_copies() {
    let folder = tempfile::tempdir().unwrap();
    let (backup, config) = (text(&folder.path().join("backup")), folder.path().join("config.yml"));
    fs::write(&config, CONFIG).unwrap();
    let live =
        node(folder.path(), "live").with_variable("VARVE_CONFIG_FILE", &text(&config)).started();
    // The default retention leaves of the first three: 1d; 1h and 1d; all but raw.
    let (days_ms, metrics) = ([400, 100, 30, 2, 1, 0].map(days_ago), ["level", "slo", "other"]);
    write_minutes(
        &live,
        &metrics,
        days_ms[3] - DAY_MS..this_second_ms() / HOUR_MS * HOUR_MS - HOUR_MS,
    );
    import_days(&live, &metrics, &[days_ms[0], days_ms[1], days_ms[2], days_ms[3] - 2 * DAY_MS]);
    import_histograms(folder.path(), &live, days_ms[2]);
    let before = figures(&live, &days_ms);
    assert_eq!(before[2..5], [Some(1_440.0), Some(-7.0), Some(100.0)]);
    back_up(&live, &backup);
    purge(&live, SELECTOR);
    assert_eq!(value(&live, "count_over_time(level[500d])", days_ms[5]), None);
    back_up(&live, &backup);

    let import = ["import", "backup", &backup, "--match", SELECTOR, "--url", &live.url()];
    let (code, said) = run(&[&import[..], &["--dry-run"]].concat());
    assert!(code == Some(1) && said.contains("no series match in generation 2"), "{said}");
    assert!(said.contains("choose an earlier --generation"), "{said}");
    let (code, said) =
        run(&[&import[..3], &["--generation=1", "--match=levle"], &import[5..]].concat());
    assert!(code == Some(1) && said.contains("no series match in generation 1"), "{said}");
    for _ in 0..2 {
        let (code, said) = run(&[&import[..], &["--generation=1", "--verify"]].concat());
        assert_eq!(code, Some(0), "{said}");
        assert_eq!(figures(&live, &days_ms), before, "{said}");
    }
    assert_eq!(value(&live, "slo", days_ms[2] + 130_000), Some(100.0), "it has raw samples");

    let longer = node(folder.path(), "longer").with_variable("VARVE_STORAGE_RETENTION_TIME", "90d");
    let (longer, end_ms) = (longer.started(), days_ms[2] + DAY_MS);
    import_days(&longer, &["other"], &days_ms[2..3]);
    let [start, end] = [days_ms[2] + 1, end_ms].map(seconds);
    let selection = ["--generation=1", "--match=level", "--start", &start, "--end", &end];
    varve(&[&import[..3], &selection[..], &["--verify", "--url", &longer.url()]].concat());
    assert_eq!(value(&longer, "max_over_time(level[1d])", end_ms), Some(100.0));
    assert_eq!(value(&longer, "other", days_ms[2] + 130_000), Some(100.0), "it stays raw");
}

#[test]
#[ignore = "slow"]
fn remote_read_from_another_varve_reports_thinned_days_and_does_not_verify_them() {
    let folder = tempfile::tempdir().unwrap();
    let [mut from, to] = ["from", "to"].map(|name| node(folder.path(), name).started());
    let days_ms = [30, 2].map(days_ago);
    import_days(&from, &["level"], &days_ms);
    let (code, said) = remote_read(&from, &to, days_ms[1], &["--verify"]);
    assert!(code == Some(0) && !said.contains("each rollup"), "{said}");
    await_value(&to, "count_over_time(level[1d])", days_ms[1] + DAY_MS, 1_440.0);
    let (code, said) = remote_read(&from, &to, days_ms[0], &[]);
    assert!(code == Some(0) && said.contains("arrived thinned"), "{said}");
    assert!(said.contains("counts, sums, averages"), "{said}");
    await_value(&to, "max_over_time(level[1d])", days_ms[0] + DAY_MS, 100.0);
    await_value(&to, "min_over_time(level[1d])", days_ms[0] + DAY_MS, -7.0);
    let (code, said) = remote_read(&from, &to, days_ms[0], &["--verify"]);
    assert!(code == Some(1) && said.contains("cannot be verified"), "{said}");
    let (code, said) = remote_read(&from, &to, days_ms[0], &["--verify", "--match=absent"]);
    assert_eq!(code, Some(0), "{said}");

    let [logins, client] = ["logins.yml", "client.yml"].map(|name| folder.path().join(name));
    fs::write(&logins, RESTRICTED_LOGIN).unwrap();
    fs::write(&client, "authorization: {credentials: abroad}").unwrap();
    from.stop();
    let from = from.with_variable("VARVE_WEB_LOGINS_FILE", &text(&logins)).started();
    let flags = ["--verify", "--source.http.config.file", &text(&client)];
    let (code, said) = remote_read(&from, &to, days_ms[0], &flags);
    assert!(code == Some(1) && said.contains("cannot be verified"), "{said}");
}
