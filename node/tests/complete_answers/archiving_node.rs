//! A node with an archive in a folder, which gets a sample an hour of each series. Days are numbered from 0.

use std::fs;
use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};
use std::process::Command;

use model::Day;
use serde_json::Value as Json;
use tempfile::TempDir;
use testkit::command::program;
use testkit::query::seconds;
use testkit::samples;
use testkit::varve::Varve;

pub(crate) const HOUR_MS: i64 = 3_600_000;

/// 1 January 2026.
const FIRST_DAY: i64 = 20_454;

pub(crate) struct ArchivingNode {
    pub(crate) node: Varve,
    /// The folder of the archive.
    pub(crate) archive: PathBuf,
    _folder: TempDir,
}

pub(crate) const fn day(number: i64) -> Day {
    Day(FIRST_DAY + number)
}

pub(crate) const fn start_ms(number: i64) -> i64 {
    day(number - 1).end_ms()
}

/// The timestamps of a day's samples: half past each hour.
pub(crate) fn hours_of(number: i64) -> Vec<i64> {
    (0..24).map(|hour| start_ms(number) + hour * HOUR_MS + HOUR_MS / 2).collect()
}

impl ArchivingNode {
    /// Starts one whose configuration file has this section `storage.archive`.
    pub(crate) fn start(settings: &str) -> Self {
        Self::start_with(settings, |node| node)
    }

    /// The same, after `adapt` has changed its environment.
    pub(crate) fn start_with(settings: &str, adapt: impl FnOnce(Varve) -> Varve) -> Self {
        let folder = tempfile::tempdir().expect("there is room");
        let (archive, file) = (folder.path().join("archive"), folder.path().join("prometheus.yml"));
        fs::write(&file, format!("storage: {{archive: {settings}}}\n")).expect("there is room");
        let node = Varve::new(folder.path())
            .with_variable("VARVE_ARCHIVE_URL", &archive.display().to_string())
            .with_variable("VARVE_CONFIG_FILE", &file.display().to_string());
        let mut node = adapt(node);
        node.start();
        Self { node, archive, _folder: folder }
    }

    /// Stops it, changes the archive, and starts it again.
    pub(crate) fn restart_after(&mut self, change: impl FnOnce(&Path)) {
        self.node.stop();
        change(&self.archive);
        self.node.start();
    }

    /// Has the hourly clean-up run now.
    pub(crate) fn expire(&mut self) {
        self.restart_after(|archive| {
            fs::remove_dir_all(archive.join("claims/upkeep")).expect("this hour was claimed");
        });
    }

    /// Writes samples of series, each given as its metric name followed by `label=value`. Returns status and answer.
    pub(crate) fn write(&self, series: &[&str], times_ms: &[i64]) -> (u16, String) {
        let series = series.iter().map(|text| {
            let labels =
                text.split(' ').map(|word| word.split_once('=').unwrap_or(("__name__", word)));
            samples::series(&labels.collect::<Vec<_>>(), times_ms.iter().copied())
        });
        self.node.write(series.collect())
    }

    /// Writes these days, and waits until the last one is archived and the day before it has left the node.
    pub(crate) fn archive_days(&self, series: &[&str], days: RangeInclusive<i64>) {
        let last = *days.end();
        for number in days {
            // The first 16 hours of the next day close this one. They are not sent twice.
            let (own, next) = (hours_of(number), hours_of(number + 1));
            let times_ms = [&own[if number == 0 { 0 } else { 16 }..], &next[..16]].concat();
            assert_eq!(self.write(series, &times_ms), (204, String::new()));
        }
        self.await_that("days to be archived", || {
            let status: Json =
                serde_json::from_str(&self.get("/api/v1/status/cluster")).unwrap_or_default();
            let has_left = |partition: &Json| partition["left_ms"] == start_ms(last);
            status["data"]["partitions"].as_array().is_some_and(|all| all.iter().all(has_left))
        });
    }

    pub(crate) fn await_that(&self, what: &str, is_so: impl FnMut() -> bool) {
        self.node.await_that(what, is_so);
    }

    /// The body of an answer.
    pub(crate) fn get(&self, path: &str) -> String {
        self.node.get(path).1
    }

    /// How many samples a selector has on a day, or the error.
    pub(crate) fn count(&self, selector: &str, day: i64, resolution: &str) -> Result<u64, String> {
        let query = format!("sum(count_over_time({selector}[1d]))");
        let time = seconds(start_ms(day + 1));
        let params = [("query", &*query), ("time", &*time), ("max_source_resolution", resolution)];
        let (_, text) = self.node.client().get("/api/v1/query", &params).expect("the node answers");
        let answer: Json = serde_json::from_str(&text).expect("it is JSON");
        match (answer["error"].as_str(), answer["data"]["result"][0]["value"][1].as_str()) {
            (Some(error), _) => Err(error.to_owned()),
            (None, count) => Ok(count.map_or(0, |count| count.parse().expect("it is a count"))),
        }
    }

    /// Runs `varve archive …`. Returns whether it has succeeded, and what it has printed.
    pub(crate) fn archive(&self, arguments: &[&str]) -> (bool, Json) {
        let mut command = Command::new(program());
        command.arg("archive").args(arguments).args(["-o", "json", "--archive.url"]);
        let output = command.arg(&self.archive).output().expect("the binary was built");
        (output.status.success(), serde_json::from_slice(&output.stdout).unwrap_or_default())
    }

    /// How many samples a table of the archive has of a day.
    pub(crate) fn stored(&self, number: i64, table: &str) -> u64 {
        let (_, files) = self.archive(&["show", &day(number).to_string()]);
        let files = files.as_array().expect("the day is archived").iter();
        files
            .filter(|file| file["table"] == table)
            .filter_map(|file| file["samples"].as_u64())
            .sum()
    }
}
