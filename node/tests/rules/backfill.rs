//! `varve rules backfill` against a node that has some days of samples.

use std::fs;
use std::path::Path;
use std::process::{Command, Output};

use forward::write_request;
use model::Labels;
use model::forwarded::{ForwardedSample, ForwardedValue};
use testkit::clock::now_ms;
use testkit::command::program;
use testkit::query::{milliseconds, seconds};
use testkit::varve::Varve;

const DAY_MS: i64 = 24 * 60 * 60 * 1_000;

/// From one sample to the next, and from one instant of the rules to the next.
const STEP_MS: i64 = 5 * 60 * 1_000;

/// The samples are that many days old at most, which makes 864 instants.
const DAYS: i64 = 3;

/// The second rule reads what the first one records.
const RULES: &str = "
groups:
- name: queues
  interval: 5m
  rules:
  - record: queue:sum
    expr: sum by () (queue_length)
  - record: queue:min1h
    expr: min_over_time(queue:sum[1h])
";

/// A rule that has results at any time.
const ALWAYS: &str = "
groups:
- name: always
  interval: 5m
  rules: [{record: always, expr: vector(1)}]
";

/// Two hosts, with queues of `i` and `2 * i` after `i` steps.
fn write_queues(node: &Varve, start_ms: i64) {
    let hosts = [("a", 1.0), ("b", 2.0)];
    let samples = hosts.into_iter().flat_map(|(host, factor)| {
        let series = Labels::from_pairs([("__name__", "queue_length"), ("host", host)]);
        (0..=DAYS * DAY_MS / STEP_MS).scan(0.0, move |length, step| {
            let value = ForwardedValue::Float(*length * factor);
            *length += 1.0;
            let timestamp_ms = start_ms + step * STEP_MS;
            let series = series.clone();
            Some(ForwardedSample { series, timestamp_ms, start_ms: 0, value, exemplars: vec![] })
        })
    });
    let request = write_request(&samples.collect::<Vec<_>>()).expect("it is small");
    let sent = ureq::post(format!("{}/api/v1/write", node.url()))
        .header("Content-Type", "application/x-protobuf")
        .header("Content-Encoding", "snappy")
        .header("X-Prometheus-Remote-Write-Version", "0.1.0")
        .send(&request[..]);
    sent.expect("the node takes the samples");
}

fn backfill(node: &Varve, file: &Path, start_ms: i64, end_ms: i64) -> Output {
    // A millisecond after `start_ms`, so that a whole number of steps has as many instants, wherever they lie.
    let [start, end] = [start_ms + 1, end_ms].map(seconds);
    let output = Command::new(program())
        .args(["rules", "backfill", "--url", &node.url(), "--start", &start, "--end", &end])
        .arg(file)
        .output();
    output.expect("the binary was built")
}

/// The times and the values that a rule has recorded up to a time.
fn recorded(node: &Varve, name: &str, end_ms: i64) -> Vec<(i64, f64)> {
    let matrix = node.client().matrix(&format!("{name}[30d]"), end_ms).expect("an answer");
    let values = matrix.into_iter().flat_map(|series| series.values);
    let values = values.map(|(at, value)| (milliseconds(at), value.parse().expect("a number")));
    values.collect()
}

#[test]
fn recording_rules_are_backfilled_over_days_and_a_second_run_adds_what_is_missing() {
    let folder = tempfile::tempdir().expect("there is room");
    let file = folder.path().join("queues.yml");
    fs::write(&file, RULES).expect("the folder is writable");
    let mut node = Varve::new(folder.path());
    node.start();
    let end_ms = now_ms() / STEP_MS * STEP_MS - 12 * STEP_MS;
    let start_ms = end_ms - DAYS * DAY_MS;
    write_queues(&node, start_ms);

    let half_ms = start_ms + DAYS * DAY_MS / 2;
    for (end_ms, outcome) in [
        (half_ms, "has 432 new samples, and had 0"),
        (end_ms, "has 432 new samples, and had 432"),
        (end_ms, "has 0 new samples, and had 864"),
    ] {
        let output = backfill(&node, &file, start_ms, end_ms);
        let said = String::from_utf8_lossy(&output.stdout);
        assert!(output.status.success(), "{output:?}");
        assert_eq!(said.matches(outcome).count(), 2, "{said}");
    }

    let sums = recorded(&node, "queue:sum", end_ms);
    let minima = recorded(&node, "queue:min1h", end_ms);
    assert_eq!((sums.len(), minima.len()), (864, 864));
    for (number, ((at_ms, sum), minimum)) in sums.iter().zip(&minima).enumerate() {
        let steps = (at_ms - start_ms) / STEP_MS;
        assert_eq!(format!("{sum}"), format!("{}", 3 * steps), "at {at_ms}");
        // The queues grow, so the least sum is the first one of the hour.
        assert_eq!(*minimum, (*at_ms, sums[number.saturating_sub(11)].1), "at {at_ms}");
    }
    node.stop();
}

#[test]
fn a_backfill_reaches_as_far_back_as_samples_are_kept_and_says_so() {
    let folder = tempfile::tempdir().expect("there is room");
    let file = folder.path().join("always.yml");
    fs::write(&file, ALWAYS).expect("the folder is writable");
    let mut node = Varve::new(folder.path()).with_variable("VARVE_STORAGE_RETENTION_TIME", "5d");
    node.start();
    let end_ms = now_ms() - 12 * STEP_MS;
    write_queues(&node, end_ms - DAYS * DAY_MS);

    let output = backfill(&node, &file, end_ms - 10 * DAY_MS, end_ms);
    let (said, error) =
        (String::from_utf8_lossy(&output.stdout), String::from_utf8_lossy(&output.stderr));
    assert_eq!(output.status.code(), Some(1), "{output:?}");
    assert!(said.contains("some samples were rejected: ") && said.contains("too old"), "{said}");
    assert!(error.contains("within their retention"), "{error}");
    let kept = recorded(&node, "always", end_ms);
    assert!(said.contains(&format!("has {} new samples, and had 0", kept.len())), "{said}");
    let days = i64::try_from(kept.len()).expect("it is small") * STEP_MS / DAY_MS;
    assert!((4..=5).contains(&days), "{said}");
    node.stop();
}
