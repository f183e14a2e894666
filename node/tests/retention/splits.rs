//! The size limit while partitions are split.

use std::ops::Range;
use std::path::Path;
use std::time::Duration;

use testkit::clock::{pause, this_second_ms};
use testkit::process::signal;
use testkit::samples;
use testkit::varve::Varve;
use testkit::wait::{TIMEOUT, await_for, eventually};

use super::{DAY_MS, has_sample};

const METRICS: u32 = 16;
/// Samples of a series in a two-hour window.
const WINDOW_SAMPLES: u32 = 120;
/// The time between two retention checks of a node.
const RETENTION_INTERVAL: Duration = Duration::from_secs(1);

fn start(folder: &Path, bytes: u64) -> Varve {
    Varve::new(folder)
        .with_variable("VARVE_INGESTER_PARTITIONS", "1")
        .with_variable("VARVE_ARCHIVE_URL", "none")
        .with_variable("VARVE_STORAGE_RETENTION_SIZE", &format!("{bytes}B"))
        .started()
}

/// Fills `windows`, counted from `start_ms`, with values that compaction cannot shrink much.
fn fill(node: &Varve, start_ms: i64, windows: Range<u32>) {
    for window in windows {
        let series = |metric: u32| {
            let minutes = window * WINDOW_SAMPLES..(window + 1) * WINDOW_SAMPLES;
            let times = minutes.clone().map(|minute| start_ms + i64::from(minute) * 60_000);
            let mut series = samples::series(&[("__name__", &format!("metric{metric}"))], times);
            for (sample, minute) in series.samples.iter_mut().zip(minutes) {
                sample.value = f64::from(minute * METRICS + metric).sin();
            }
            series
        };
        node.await_that("a write", || node.write((0..METRICS).map(series).collect()).0 == 204);
    }
}

/// The number of metrics that have a sample at `time_ms`.
fn metrics_at(node: &Varve, time_ms: i64) -> usize {
    (0..METRICS).filter(|metric| has_sample(node, &format!("metric{metric}"), time_ms)).count()
}

/// Waits until the log contains `text` `count` times. Polls rapidly, because the steps of a split are short.
fn await_logged(node: &Varve, text: &str, count: usize) {
    let look = || (node.log().matches(text).count() >= count).then_some(());
    assert!(await_for(text, TIMEOUT, look).is_some(), "{}", node.log());
}

/// Splits `partition`, and stalls the node so that a retention check is due while both halves report the same bytes.
///
/// Without the stall, a small split begins on the same tick as one check, and ends before the next.
fn split_with_stall(node: &Varve, partition: &str) {
    const COPIED: &str = "replicas have copied the partition";
    const ASSIGNED: &str = "the new partition receives its series";
    let before = node.log();
    eventually("a split", || node.command(&["cluster", "split", partition, "--no-wait"]));
    await_logged(node, COPIED, before.matches(COPIED).count() + 1);
    signal(node.pid(), "-STOP").expect("it runs");
    pause(RETENTION_INTERVAL);
    signal(node.pid(), "-CONT").expect("it runs");
    await_logged(node, ASSIGNED, before.matches(ASSIGNED).count() + 1);
}

#[test]
#[ignore = "slow"]
fn splits_delete_nothing_below_the_size_limit_and_do_not_suspend_it() {
    let folder = tempfile::tempdir().expect("there is room");
    let start_ms = (this_second_ms() / DAY_MS - 4) * DAY_MS;
    let unlimited = start(&folder.path().join("unlimited"), 0);
    fill(&unlimited, start_ms, 0..24);
    let bytes = unlimited.own_metric("varve_ingester_sealed_chunk_bytes");
    drop(unlimited);

    let node = start(&folder.path().join("limited"), bytes + bytes / 10);
    fill(&node, start_ms, 0..24);
    for partition in ["0", "0", "1"] {
        split_with_stall(&node, partition);
    }
    assert_eq!(metrics_at(&node, start_ms), METRICS as usize, "{}", node.log());

    fill(&node, start_ms, 24..40);
    node.await_that("the oldest samples to be deleted", || metrics_at(&node, start_ms) == 0);
    assert_eq!(metrics_at(&node, start_ms + 2 * DAY_MS), METRICS as usize, "{}", node.log());
}
