//! Nothing is deleted without an explicit order: not by a missing setting, a copy of a data folder, or a wrong clock.

#![expect(clippy::panic, reason = "a node that misbehaves fails the test, with its log")]

#[path = "retention/copies.rs"]
mod copies;
#[path = "retention/settings.rs"]
mod settings;
#[path = "retention/splits.rs"]
mod splits;

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};

use loadtest::shim;
use model::Day;
use serde_json::Value as Json;
use tempfile::TempDir;
use testkit::clock::this_second_ms;
use testkit::command::{copy_directory, program, varve};
use testkit::moto::{Access, MotoBucket, VARIABLES};
use testkit::query::seconds;
use testkit::samples;
use testkit::varve::Varve;

const HOUR_MS: i64 = 3_600_000;
const DAY_MS: i64 = 24 * HOUR_MS;
const RETENTION: &str = "VARVE_STORAGE_RETENTION_TIME";

/// A data folder and an archive outside it, on which nodes start with different settings.
struct Site {
    folder: TempDir,
    now_ms: i64,
}

impl Site {
    fn new() -> Self {
        Self { folder: tempfile::tempdir().expect("there is room"), now_ms: this_second_ms() }
    }

    fn archive(&self) -> PathBuf {
        self.folder.path().join("archive")
    }

    fn start(&self, variables: &[(&str, &str)]) -> Varve {
        self.start_in(self.folder.path(), variables)
    }

    fn start_in(&self, folder: &Path, variables: &[(&str, &str)]) -> Varve {
        Varve::new(folder)
            .with_variable("VARVE_INGESTER_PARTITIONS", "1")
            .with_variable("VARVE_ARCHIVE_URL", &self.archive().display().to_string())
            .with_variables(variables)
            .started()
    }

    /// Starts a node that cleans up the archive although that was done in this hour, and waits until it has.
    fn start_and_clean_up(&self, variables: &[(&str, &str)]) -> Varve {
        let mark = self.archive().join("tenants/anonymous/1d/_last_clean_up");
        fs::remove_dir_all(self.archive().join("claims/upkeep")).expect("a node has cleaned up");
        _ = fs::remove_file(&mark);
        let node = self.start(variables);
        node.await_that("a clean-up", || mark.exists());
        node
    }

    /// The library that makes a node's clock wrong.
    fn shim(&self) -> String {
        shim::build(self.folder.path()).expect("the shim compiles").display().to_string()
    }

    fn days_ago(&self, days: i64) -> i64 {
        self.now_ms - days * DAY_MS
    }

    /// Samples of 30 and 20 days ago, and every two hours of the last three days.
    fn write_history(&self, node: &Varve) {
        let recent = (0..=36).map(|step| self.days_ago(3) + step * 2 * HOUR_MS);
        let times: Vec<_> =
            [30, 20].map(|days| self.days_ago(days)).into_iter().chain(recent).collect();
        assert_eq!(write(node, "history", &times).0, 204);
    }

    /// A year of retention, with that history in the archive.
    fn with_history() -> Self {
        let site = Self::new();
        let mut node = site.start(&[(RETENTION, "1y")]);
        site.write_history(&node);
        node.await_that("days to be archived", || site.has_raw([30, 20, 3]) == [true; 3]);
        node.stop();
        site
    }

    fn command(&self, arguments: &[&str]) -> Output {
        let mut command = Command::new(program());
        command.arg("archive").args(arguments).arg("--archive.url").arg(self.archive());
        command.output().expect("the binary was built")
    }

    /// Whether the archive has raw samples of so many days ago.
    fn has_raw<const N: usize>(&self, days: [i64; N]) -> [bool; N] {
        let listed = self.command(&["ls", "-o", "json"]).stdout;
        let listed: Json = serde_json::from_slice(&listed).unwrap_or_default();
        days.map(|days| {
            let day = Day::of(self.days_ago(days)).to_string();
            listed["days"].as_array().is_some_and(|all| all.iter().any(|it| it["day"] == day))
        })
    }
}

fn write(node: &Varve, name: &str, times_ms: &[i64]) -> (u16, String) {
    node.write(vec![samples::series(&[("__name__", name)], times_ms.iter().copied())])
}

/// Whether a query finds a sample of `name` at `time_ms`.
fn has_sample(node: &Varve, name: &str, time_ms: i64) -> bool {
    let params = [("query", name), ("time", &seconds(time_ms))];
    let data = node.client().data::<Json>("/api/v1/query", &params);
    let data = data.unwrap_or_else(|error| panic!("{error}\n{}", node.log()));
    data["result"].as_array().is_some_and(|result| !result.is_empty())
}

fn metric(node: &Varve, name: &str) -> f64 {
    let (_, text) = node.get("/metrics");
    let value = text.lines().find_map(|line| line.strip_prefix(name)?.trim().parse().ok());
    value.unwrap_or_default()
}

fn archive_status(node: &Varve) -> Json {
    node.client().data("/api/v1/status/archive", &[]).expect("the node answers")
}

/// How many days a process says that the archive keeps raw samples.
fn raw_days(node: &Varve) -> Option<i64> {
    let timeline: Json = node.client().data("/api/v1/status/archive/timeline", &[]).ok()?;
    Some(timeline["tiers"][0]["retentionSeconds"].as_i64()? * 1_000 / DAY_MS)
}

#[test]
#[ignore = "slow"]
fn a_process_without_the_setting_deletes_nothing_by_its_default() {
    let site = Site::with_history();
    let mut node = site.start_and_clean_up(&[]);
    assert_eq!(site.has_raw([30, 20]), [true; 2]);
    node.await_that("the stored retention", || raw_days(&node) == Some(365));
    node.stop();

    // As version 0.2.0 leaves an archive and a data directory.
    fs::remove_dir_all(site.archive().join("retention")).expect("it is stored");
    fs::remove_file(node.data.join("retention.json")).expect("it is stored");
    let node = site.start_and_clean_up(&[]);
    assert_eq!(site.has_raw([30, 20]), [true; 2]);
    node.await_log("never expire");
}

#[test]
#[ignore = "slow"]
fn a_shorter_retention_applies_after_a_day_or_by_a_command() {
    let site = Site::with_history();
    let mut node = site.start_and_clean_up(&[(RETENTION, "25d")]);
    assert_eq!(site.has_raw([30, 20]), [true; 2]);
    node.await_that("the metric", || metric(&node, "varve_archive_retention_pending_bytes") > 0.0);
    assert!(node.log().contains("a shorter retention takes effect at"), "{}", node.log());
    node.stop();

    let (shim, day_later) = (site.shim(), (25 * 3_600).to_string());
    let later =
        |retention| [(RETENTION, retention), (shim::PRELOAD, &*shim), (shim::SKEW_S, &*day_later)];
    let mut node = site.start(&later("25d"));
    node.await_that("a day to expire", || site.has_raw([30, 20]) == [false, true]);
    node.stop();

    let mut node = site.start(&later("10d"));
    node.await_that("the command", || site.command(&["retention", "--apply"]).status.success());
    node.await_that("another day to expire", || site.has_raw([20, 3]) == [false, true]);
    node.await_that("older samples to be refused", || raw_days(&node) == Some(10));
    node.stop();

    let node = site.start(&later("90d"));
    node.await_that("an older sample", || write(&node, "older", &[site.days_ago(40)]).0 == 204);
    node.await_archive("used");
    assert!(has_sample(&node, "older", site.days_ago(40)));
}

#[test]
fn a_longer_retention_applies_on_reload() {
    let site = Site::new();
    let file = site.folder.path().join("prometheus.yml");
    let configure = |raw: &str| {
        let text =
            format!("storage: {{archive: {{overrides: [{{tenant: anonymous, raw: {raw}}}]}}}}");
        fs::write(&file, text).expect("there is room");
    };
    configure("3d");
    let path = file.display().to_string();
    let mut node =
        site.start(&[("VARVE_CONFIG_FILE", &path), ("VARVE_WEB_ENABLE_LIFECYCLE", "true")]);
    node.await_that("the first retention", || raw_days(&node) == Some(3));
    assert_eq!(write(&node, "new", &[site.now_ms]).0, 204);
    configure("90d");
    assert_eq!(node.client().post("/-/reload").expect("the node answers").0, 200);
    node.await_that("the longer retention", || raw_days(&node) == Some(90));
    node.await_that("an older sample", || write(&node, "older", &[site.days_ago(30)]).0 == 204);
    configure("1h");
    assert_ne!(node.client().post("/-/reload").expect("the node answers").0, 200);
    let shown = || String::from_utf8_lossy(&site.command(&["retention"]).stdout).into_owned();
    node.await_that("it to be stored", || shown().contains("raw ── 90d"));
    node.stop();
    let node = site.start(&[]);
    node.await_that("the stored override", || raw_days(&node) == Some(90));
}

#[test]
#[ignore = "slow"]
fn a_copy_of_a_data_folder_writes_to_the_archive_only_after_a_take_over() {
    let (site, other) = (Site::new(), tempfile::tempdir().expect("there is room"));
    let mut original = site.start(&[]);
    original.await_archive("used");
    original.stop();
    copy_directory(&original.data, other.path());
    let mut original = site.start(&[]);
    original.await_archive("used");

    let copy = site.start_in(other.path(), &[]);
    assert_eq!(write(&copy, "of_copy", &[site.days_ago(3), site.now_ms]).0, 204);
    let is_contested = |node| metric(node, "varve_problem{kind=\"archive_contested\"}") > 0.0;
    copy.await_that("both to notice", || {
        assert_eq!(site.has_raw([3]), [false], "the copy writes to the archive");
        is_contested(&copy) && is_contested(&original)
    });
    let [first, second] = [&original, &copy].map(archive_status);
    assert_eq!([&first["state"], &second["state"]], ["used", "read-only"]);
    assert_eq!([&first["error_id"], &second["error_id"]], ["err-varve-archive-contested"; 2]);
    assert!(!site.archive().join("inbox").exists());

    original.kill();
    let output = site.command(&["take-over"]);
    assert!(output.status.success(), "{output:?}");
    copy.await_that("its samples to be archived", || site.has_raw([3]) == [true]);
    assert_eq!(archive_status(&copy)["error_id"], Json::Null);
}

#[test]
fn raising_the_retention_lets_older_samples_in_again() {
    let site = Site::new();
    let mut node = site.start(&[("VARVE_ARCHIVE_URL", "none")]);
    assert_eq!(write(&node, "new", &[site.now_ms]).0, 204);
    node.await_log("dropping old samples");
    let (status, text) = write(&node, "older", &[site.days_ago(30)]);
    assert!(status == 400 && text.contains("raise it"), "{status} {text}");
    node.stop();
    let mut node = site.start(&[("VARVE_ARCHIVE_URL", "none"), (RETENTION, "90d")]);
    node.await_that("the sample", || write(&node, "older", &[site.days_ago(30)]).0 == 204);
    node.kill();
    node.start();
    assert!(has_sample(&node, "older", site.days_ago(30)));
}

#[test]
#[ignore = "slow"]
fn a_sample_from_a_clock_that_jumped_ahead_expires_nothing() {
    let site = Site::new();
    let (shim, year_later) = (site.shim(), (365 * 86_400).to_string());
    let start = |retention, skew_s| {
        let skew = [(shim::PRELOAD, &*shim), (shim::SKEW_S, skew_s)];
        site.start(&[[("VARVE_ARCHIVE_URL", "none"), (RETENTION, retention)], skew].concat())
    };
    let mut node = start("5y", "0");
    site.write_history(&node);
    node.stop();
    let mut node = start("5y", &year_later);
    assert_eq!(write(&node, "ahead", &[site.days_ago(-365)]).0, 204);
    node.stop();

    let mut node = start("15d", &year_later);
    varve(&["archive", "retention", "--apply", "--url", &node.url()]);
    node.await_that("retention to run", || !has_sample(&node, "history", site.days_ago(20)));
    assert!(has_sample(&node, "history", site.days_ago(3)), "{}", node.log());
    node.stop();
    let node = start("15d", "0");
    assert_eq!(write(&node, "history", &[site.now_ms + 1_000]), (204, String::new()));
    assert_eq!(write(&node, "ahead", &[site.now_ms + 1_000]), (204, String::new()));
    assert!(has_sample(&node, "ahead", site.now_ms + 1_000));
}

#[test]
fn without_an_archive_a_start_without_the_flag_keeps_the_longer_retention() {
    let (site, without_archive) = (Site::new(), ("VARVE_ARCHIVE_URL", "none"));
    let mut node = site.start(&[without_archive, (RETENTION, "90d")]);
    site.write_history(&node);
    node.await_log("dropping old samples");
    node.stop();
    let mut node = site.start(&[without_archive]);
    assert_eq!(write(&node, "older", &[site.days_ago(40)]), (204, String::new()));
    node.stop();

    // As on a node that has joined later, or that was upgraded from 0.2.0.
    fs::remove_file(node.data.join("retention.json")).expect("it is stored");
    let node = site.start(&[without_archive]);
    node.await_log("samples are kept as long as before");
    assert!(has_sample(&node, "history", site.days_ago(30)));
}

#[test]
fn an_archive_that_is_created_by_default_stores_the_earlier_retention() {
    let site = Site::new();
    site.start(&[("VARVE_ARCHIVE_URL", "none"), (RETENTION, "90d")]).stop();
    let node = site.start(&[]);
    node.await_that("a retention of 90 days", || raw_days(&node) == Some(90));
}

#[test]
#[ignore = "needs moto"]
fn refused_deletes_are_reported_until_they_succeed() {
    let (site, bucket) = (Site::new(), MotoBucket::start("undeletable", Access::NoDeletes));
    let url = bucket.url();
    let node = site.start(&[&[("VARVE_ARCHIVE_URL", &*url)][..], &VARIABLES].concat());
    node.await_log("expired data cannot be deleted");
    let is_stuck = || metric(&node, "varve_problem{kind=\"retention_stuck\"}") > 0.0;
    node.await_that("the problem", is_stuck);
    assert!(node.log().contains("AccessDenied"), "{}", node.log());
    bucket.allow(Access::Whole);
    node.await_that("the problem to end", || !is_stuck());
}
