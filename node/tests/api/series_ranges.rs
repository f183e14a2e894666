//! The series limit of a tenant that is spread over several key ranges.

use std::ops::Range;
use std::path::Path;

use testkit::clock::this_second_ms;
use testkit::samples;
use testkit::varve::Varve;
use testkit::wait::eventually;

const METRICS: u32 = 16;

/// Writes these instances of the first `metrics` metrics, and retries after 503. Returns the final status.
fn write(node: &Varve, metrics: u32, instances: Range<u32>) -> u16 {
    let time_ms = this_second_ms();
    let mut series = Vec::new();
    for instance in instances {
        let text =
            |metric| format!("__name__=metric{metric} instance={instance} job=test 1@{time_ms}");
        series.extend((0..metrics).map(|metric| samples::read(&text(metric))));
    }
    node.await_for("a final response", || {
        Some(node.write(series.clone()).0).filter(|status| *status != 503)
    })
}

/// A node with a limit of 400 series, and one series of each metric, in eight key ranges.
fn start(folder: &Path) -> Varve {
    let node = Varve::new(folder)
        .with_variable("VARVE_INGESTER_PARTITIONS", "1")
        .with_variable("VARVE_LIMITS_SERIES_MAX", "400")
        .started();
    assert_eq!(write(&node, METRICS, 0..1), 204);
    eventually("the splits", || node.command(&["cluster", "split", "--to", "8"]));
    node
}

fn stored(node: &Varve) -> usize {
    node.client().vector("{job=\"test\"}", this_second_ms()).expect("the node responds").len()
}

#[test]
#[ignore = "slow"]
fn a_burst_in_all_key_ranges_stays_near_the_series_limit() {
    let folder = tempfile::tempdir().expect("there is room");
    let node = start(folder.path());
    assert_eq!(write(&node, METRICS, 1..60), 400);
    // The two halves of the last split have no limit until they have forgotten each other's series.
    let stored = stored(&node);
    assert!((395..700).contains(&stored), "{stored}");
}

#[test]
#[ignore = "slow"]
fn one_key_range_can_use_the_whole_series_limit() {
    let folder = tempfile::tempdir().expect("there is room");
    let node = start(folder.path());
    assert_eq!(write(&node, 1, 1..380), 204);
    assert_eq!(stored(&node), 395);
}
