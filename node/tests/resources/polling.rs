//! The requests of a cluster to its bucket: few while it is idle, none for a warm query, and a retry after a conflict.

use std::collections::BTreeSet;
use std::fmt::Write as _;
use std::fs;

use parking_lot::Mutex;
use testkit::api::{delete_json, get, write};
use testkit::clock::now_ms;
use testkit::command::{ask, copy_directory, varve};
use testkit::moto::{Access, MotoBucket, VARIABLES, Verdict};
use testkit::ports::free_address;
use testkit::query::seconds;
use testkit::trio::form;
use testkit::varve::Varve;
use testkit::wait::eventually;

use crate::node_with_keys;

const DAY_MS: i64 = 86_400_000;

/// The number of imported metrics: enough for both halves of a split to have some.
const METRICS: usize = 12;

/// Skips the test of conditional writes, which takes `moto` long.
fn skip_probe(front: &MotoBucket, bucket: &str) {
    ureq::put(format!("http://{}/{bucket}/nodes/probed", front.address))
        .send_empty()
        .expect("moto stores it");
}

#[test]
#[ignore = "needs moto"]
fn one_node_of_an_idle_cluster_polls_the_bucket_and_a_restore_still_finds_all_nodes() {
    let (folder, front) = (tempfile::tempdir().unwrap(), MotoBucket::start("idle", Access::Whole));
    skip_probe(&front, "idle");
    let (url, keys) = (front.url(), folder.path().join("keys"));
    fs::write(&keys, "AWS_ACCESS_KEY_ID=varve\nAWS_SECRET_ACCESS_KEY=varve\n").unwrap();
    let keys = keys.display().to_string();
    let variables = [("VARVE_ARCHIVE_URL", &*url), ("VARVE_ARCHIVE_CREDENTIALS_FILE", &keys)];
    let nodes = form(folder.path(), &variables);
    nodes.iter().for_each(|node| node.await_archive("used"));
    // A node that polls for itself sends more than one other request between two of these.
    nodes[0].await_that("only the leases to be listed", || {
        let latest = front.latest(4);
        latest.len() == 4 && latest.iter().all(|head| head.contains("prefix=leases"))
    });

    let data = folder.path().join("restored").display().to_string();
    let flags = ["--archive.url", &url, "--archive.credentials-file", &keys];
    let restore =
        [&["archive", "restore", "--storage.path", &data, "--apply"][..], &flags].concat();
    let refusal = ask(&restore).unwrap_err();
    assert!(refusal.contains("is still running"), "{refusal}");
    for node in &nodes {
        assert!(refusal.contains(&node.data.display().to_string()), "{refusal}");
    }
}

/// Refuses the first conditional write of each object, as S3 does beside a concurrent request.
fn conflicting(head: &str) -> Verdict {
    static SEEN: Mutex<BTreeSet<String>> = Mutex::new(BTreeSet::new());
    let request = head.lines().next().unwrap_or_default();
    if head.contains("\nif-none-match:") && SEEN.lock().insert(request.to_owned()) {
        return Verdict::Refuse(409, "ConditionalRequestConflict", "try again");
    }
    Verdict::Pass
}

#[test]
#[ignore = "needs moto"]
fn an_import_completes_although_each_conditional_write_meets_a_conflict() {
    let (folder, front) =
        (tempfile::tempdir().unwrap(), MotoBucket::start("conflicts", Access::By(conflicting)));
    skip_probe(&front, "conflicts");
    let mut node = node_with_keys(folder.path(), &front.url())
        .with_variable("VARVE_WEB_ENABLE_ADMIN_API", "true");
    node.start();
    node.await_archive("used");
    let end_ms = (now_ms() / DAY_MS - 3) * DAY_MS;
    let mut text = String::new();
    (0..48)
        .rev()
        .for_each(|ago| writeln!(text, "old 1 {}", seconds(end_ms - ago * 60_000)).unwrap());
    let file = folder.path().join("old.txt");
    fs::write(&file, text + "# EOF\n").unwrap();
    varve(&["import", "openmetrics", &file.display().to_string(), "--yes", "--url", &node.url()]);
    let found = node.client().vector("count_over_time(old[1d])", end_ms).unwrap();
    assert_eq!(found[0].value.1, "48");
}

/// Imports one sample of `user` into each metric.
fn import(node: &Varve, user: &str, at_ms: i64) {
    let mut text = String::new();
    for metric in 0..METRICS {
        writeln!(text, "visits_{metric}{{user=\"{user}\"}} 1 {at_ms}").expect("strings grow");
    }
    let file = node.folder.join(format!("{user}.txt"));
    fs::write(&file, text).expect("there is room");
    varve(&["import", "text", &file.display().to_string(), "--yes", "--url", &node.url()]);
}

/// Asserts that `metric` has `expected` samples in the last ten days.
fn assert_count(node: &Varve, metric: usize, expected: &str, when: &str) {
    let query = format!("sum(count_over_time(visits_{metric}[10d]))");
    let found = get(&node.url(), "/api/v1/query", &[("query", &query), ("nocache", "1")]);
    assert_eq!(found["result"][0]["value"][1], expected, "{when}: {query}");
}

/// Asserts that every node returns `expected` samples of each metric at once, and then without a request to the bucket.
fn assert_current_and_warm(nodes: &[Varve], front: &MotoBucket, expected: &str, when: &str) {
    for node in nodes {
        (0..METRICS).for_each(|metric| assert_count(node, metric, expected, when));
    }
    let requests = || front.latest(usize::MAX).len();
    for node in nodes {
        // Background tasks make requests too, so one query without any is the evidence.
        node.await_that("a query without a request to the bucket", || {
            let before = requests();
            assert_count(node, 0, expected, when);
            requests() == before
        });
    }
}

#[test]
#[ignore = "needs moto"]
fn warm_queries_skip_the_bucket_and_miss_no_backfill_or_delete() {
    let folder = tempfile::tempdir().unwrap();
    let front = MotoBucket::start("warm", Access::Whole);
    skip_probe(&front, "warm");
    let url = front.url();
    let mut variables = VARIABLES.to_vec();
    variables.extend([
        ("VARVE_ARCHIVE_URL", url.as_str()),
        ("VARVE_WEB_ENABLE_ADMIN_API", "true"),
        ("VARVE_INGESTER_PARTITIONS", "3"),
    ]);
    let nodes = form(folder.path(), &variables);
    nodes.iter().for_each(|node| node.await_archive("used"));
    let noon_ms = (now_ms() / DAY_MS - 3) * DAY_MS + DAY_MS / 2;
    import(&nodes[0], "ada", noon_ms);
    assert_current_and_warm(&nodes, &front, "1", "imported");
    // An older day changes only the number of the newest merge.
    import(&nodes[1], "bob", noon_ms - DAY_MS);
    assert_current_and_warm(&nodes, &front, "2", "backfilled");

    let delete =
        |selector: &str| delete_json(&nodes[2].url(), &[selector, "--yes", "--no-preview"]);
    let id = delete(r#"{user="ada"}"#)["id"].to_string();
    assert_current_and_warm(&nodes, &front, "1", "deleted");
    eventually("a split", || nodes[0].command(&["cluster", "split", "1"]));
    assert_current_and_warm(&nodes, &front, "1", "split");
    delete_json(&nodes[0].url(), &["undo", &id]);
    assert_current_and_warm(&nodes, &front, "2", "undone after the split");
    delete(r#"{user="bob"}"#);
    assert_current_and_warm(&nodes, &front, "1", "deleted after the split");

    let response = write(&nodes[0].url(), &[format!("__name__=visits_0 user=eve 1@{noon_ms}")]);
    assert_eq!(response.status, 204, "{}", response.text());
    nodes.iter().for_each(|node| assert_count(node, 0, "2", "written late"));
}

#[test]
#[ignore = "needs moto"]
fn a_warm_querier_hides_deleted_samples_after_a_start_from_older_data() {
    let folder = tempfile::tempdir().unwrap();
    let front = MotoBucket::start("older", Access::Whole);
    skip_probe(&front, "older");
    let peer = free_address();
    let mut node = Varve::new(&folder.path().join("node"))
        .listening(&peer)
        .with_variables(&VARIABLES)
        .with_variable("VARVE_ARCHIVE_URL", &front.url())
        .with_variable("VARVE_WEB_ENABLE_ADMIN_API", "true")
        .started();
    node.await_archive("used");
    let noon_ms = (now_ms() / DAY_MS - 3) * DAY_MS + DAY_MS / 2;
    import(&node, "ada", noon_ms);
    import(&node, "bob", noon_ms - DAY_MS);
    node.stop();
    let older = folder.path().join("older");
    copy_directory(&node.data, &older);
    node.start();
    node.await_archive("used");
    let querier = node.beside(&folder.path().join("querier"), "querier");
    let querier = querier
        .without_variable("VARVE_CLUSTER_LISTEN_ADDRESS")
        .with_variable("VARVE_CLUSTER_PEERS", &peer)
        .started();
    assert_current_and_warm(std::slice::from_ref(&querier), &front, "2", "imported");

    delete_json(&node.url(), &[r#"{user="ada"}"#, "--yes", "--no-preview"]);
    node.stop();
    node.data = older;
    node.start();
    let count = || querier.client().vector("sum(count_over_time(visits_0[9d]))", now_ms()).ok();
    assert_eq!(querier.await_for("the first answer", count)[0].value.1, "1");
}
