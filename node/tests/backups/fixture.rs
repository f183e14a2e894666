//! Nodes with some history, and the commands that back them up.

use std::fs;
use std::ops::Range;
use std::path::Path;

use serde_json::Value;
use testkit::api::{await_states, delete, get, write};
use testkit::clock::this_second_ms;
use testkit::command::{run, varve};
use testkit::query::seconds;
use testkit::varve::Varve;
use testkit::wait::eventually;

pub(crate) const HOUR_MS: i64 = 3_600_000;
pub(crate) const DAY_MS: i64 = 24 * HOUR_MS;

/// The midnight that was so many days ago.
pub(crate) fn days_ago(days: i64) -> i64 {
    (this_second_ms() / DAY_MS - days) * DAY_MS
}

pub(crate) fn text(path: &Path) -> String {
    path.display().to_string()
}

/// A node in a new directory that does not run yet.
pub(crate) fn node(folder: &Path, name: &str) -> Varve {
    Varve::new(&folder.join(name)).with_variable("VARVE_WEB_ENABLE_ADMIN_API", "true")
}

/// A sample a minute. The peaks are neither the first nor the last sample of any rollup.
pub(crate) fn minutes(range: Range<i64>) -> impl Iterator<Item = (i64, i64)> {
    let value = |minute: i64| [1, 2, 100, -7, 1][usize::try_from(minute % 5).expect("it is small")];
    range.step_by(60_000).map(move |t| (t + 7_000, value(t / 60_000)))
}

/// Writes these metrics in order of time.
pub(crate) fn write_minutes(node: &Varve, metrics: &[&str], range: Range<i64>) {
    let series = |(t, value)| metrics.iter().map(move |it| format!("__name__={it} {value}@{t}"));
    let response = write(&node.url(), &Vec::from_iter(minutes(range).flat_map(series)));
    assert_eq!(response.status, 204, "{}", response.text());
}

/// Imports whole days of these metrics into the archive.
pub(crate) fn import_days(node: &Varve, metrics: &[&str], midnights_ms: &[i64]) {
    let samples = midnights_ms.iter().flat_map(|start_ms| minutes(*start_ms..start_ms + DAY_MS));
    let lines =
        samples.flat_map(|(t, value)| metrics.iter().map(move |it| format!("{it} {value} {t}\n")));
    let file = node.folder.join("history.txt");
    fs::write(&file, Vec::from_iter(lines).concat()).expect("there is room");
    varve(&["import", "text", &text(&file), "--yes", "--url", &node.url()]);
}

/// Deletes and purges series.
pub(crate) fn purge(node: &Varve, selector: &str) {
    delete(&node.url(), &[selector, "--yes", "--no-preview"]).expect("it is a valid delete");
    assert_eq!(
        node.client().post("/api/v1/admin/tsdb/clean_tombstones").expect("it responds").0,
        204
    );
    await_states(&node.url(), &["ended", "erased"]);
}

/// Takes a backup, which has to be complete.
pub(crate) fn back_up(node: &Varve, to: &str) -> String {
    let (code, said) = run(&["backup", to, "--url", &node.url()]);
    assert!(code == Some(0) && said.contains("is complete"), "{said}");
    said
}

/// The numbers that `varve backup ls` lists.
pub(crate) fn generations(backup: &str) -> Vec<u64> {
    let all: Vec<Value> =
        serde_json::from_str(&varve(&["backup", "ls", backup, "-o", "json"])).expect("it is JSON");
    all.iter().filter_map(|it| it["generation"].as_u64()).collect()
}

/// Starts `node` on a restored backup.
pub(crate) fn restored(node: Varve, backup: &str, flags: &[&str]) -> Varve {
    let restore =
        ["archive", "restore", "--from", backup, "--storage.path", &text(&node.data), "--apply"];
    varve(&[&restore[..], flags].concat());
    node.started()
}

/// The value of a query with one result.
pub(crate) fn value(node: &Varve, query: &str, time_ms: i64) -> Option<f64> {
    let data = get(&node.url(), "/api/v1/query", &[("query", query), ("time", &seconds(time_ms))]);
    data["result"][0]["value"][1].as_str().map(|text| text.parse().expect("it is a number"))
}

pub(crate) fn await_value(node: &Varve, query: &str, time_ms: i64, expected: f64) {
    eventually(query, || match value(node, query, time_ms) {
        Some(found) if found == expected => Ok(()),
        found => Err(format!("{found:?} instead of {expected}")),
    });
}
