//! One node with a local archive grows into a cluster.

use cluster::overview::Overview;
use testkit::clock::now_ms;
use testkit::command::ask;
use testkit::trio::start_together;

use crate::{
    HISTORY, HOUR_MS, Site, T0_MS, URL, await_all, await_place, count, day, move_archive, query,
    with_history, write, write_and_archive, write_series,
};

const RETENTION: &str = "VARVE_STORAGE_RETENTION_TIME";

#[test]
#[ignore = "slow"]
fn a_given_url_takes_over_the_local_archive() {
    let site = Site::new();
    let (first, shared) = (with_history(site.node("first")), site.path("shared"));
    let nodes = site.grow(first.with_variable(URL, &shared), 2);
    nodes.iter().for_each(|node| await_place(node, &shared));
    write_and_archive(&nodes[1], HISTORY.end..HISTORY.end + 24);
    await_all(&nodes[1], 0..HISTORY.end + 24);
    nodes[1].await_status("all is well");
}

#[test]
#[ignore = "slow"]
fn a_cluster_gives_up_an_archive_that_has_only_empty_days_and_can_get_another() {
    let site = Site::new();
    let first = site.node("first").with_variable(RETENTION, "6d").started();
    write(&first, 119..120);
    first.await_left(T0_MS + 72 * HOUR_MS);
    // Late samples of the days that have left.
    assert_eq!(write_series(&first, "late", 0..119), 204);
    assert_eq!(count(&first, HISTORY), Some(120));
    let mut nodes = site.grow(first, 2);
    nodes.iter().for_each(|node| node.await_archive("none"));
    nodes[1].command(&["cluster", "status", "--wait=3m"]).expect("the cluster is healthy");
    await_all(&nodes[0], HISTORY);
    let backup = site.path("backup");
    nodes[0].command(&["backup", &backup]).expect("the backup is complete");

    nodes[0].stop();
    await_all(&nodes[1], HISTORY);
    let names = nodes[2].get("/api/v1/label/__name__/values");
    assert_eq!(names.0, 200, "{names:?}");
    nodes[0].start();
    let delete = || nodes[1].client().post("/api/v1/admin/tsdb/delete_series?match[]=other");
    nodes[1].await_that("a delete", || delete().is_ok_and(|(status, _)| status == 204));
    write(&nodes[1], 120..168);
    nodes[1].await_that("the raw retention", || count(&nodes[1], 0..12) == Some(0));

    let shared = site.path("shared");
    nodes.iter_mut().for_each(|node| _ = node.stop());
    let mut nodes: Vec<_> =
        nodes.into_iter().map(|node| node.with_variable(URL, &shared)).collect();
    start_together(&mut nodes);
    nodes[1].await_left(T0_MS + 120 * HOUR_MS);
    await_all(&nodes[1], 24..168);
    nodes[1].await_status("all is well");

    let restored = site.node("restored").with_variable(RETENTION, "6d");
    let (data, archive) = (site.path("restored/data"), site.path("restored/archive"));
    let places = ["--from", &backup, "--storage.path", &data, "--archive.url", &archive];
    ask(&[&["archive", "restore", "--apply"], &places[..]].concat())
        .expect("the backup is restored");
    await_all(&restored.started(), HISTORY);
}

#[test]
#[ignore = "slow"]
fn an_archive_that_is_lost_with_its_node_can_be_given_up() {
    let site = Site::new();
    let mut nodes = site.grow(with_history(site.node("first")), 2);
    nodes[1].await_that("three replicas", || {
        let waited = nodes[1].command(&["cluster", "status", "--wait=0s"]);
        waited.is_err_and(|it| it.contains("archiving is paused"))
    });
    nodes[0].kill();
    std::fs::remove_dir_all(&nodes[0].data).expect("it is ours");
    let peer = nodes[1]
        .client()
        .data::<serde_json::Value>("/api/v1/status/cluster", &[])
        .expect("it responds");
    let peer = peer["nodes"][1]["address"].as_str().expect("it has an address");
    let _replacement = nodes.remove(0).with_variable("VARVE_CLUSTER_PEERS", peer).started();
    nodes[0].await_status("the node that had the archive has left");
    assert_eq!(count(&nodes[0], HISTORY), None);
    nodes[0].await_that("the release", || nodes[0].command(&["archive", "release"]).is_ok());
    nodes[0].await_archive("none");
    nodes[0].await_that("the remaining days", || count(&nodes[0], HISTORY) == Some(48));
}

#[test]
#[ignore = "slow"]
fn the_only_copy_of_the_archive_is_not_forgotten() {
    let site = Site::new();
    let mut nodes = site.grow(with_history(site.node("first")), 1);
    let node = nodes.remove(1);
    node.await_that("one replica", || node.command(&["cluster", "set-replication", "1"]).is_ok());
    let drained = node.command(&["cluster", "drain", "1"]).expect("the other node has room");
    assert!(drained.contains("varve archive move"), "{drained}");
    let assert_refused = |advice: &str| {
        for name in ["forget", "remove"] {
            let refusal = node.command(&["cluster", name, "1"]).expect_err("it has the archive");
            assert!(refusal.contains(advice), "{refusal}");
        }
    };
    assert_refused("varve archive move");
    nodes[0].kill();
    assert_refused("varve cluster remove 1");
    let removed = node.command_output(&["cluster", "remove", "1", "--permanently-stopped"]);
    assert!(removed.contains("the node that had the archive has left"), "{removed}");
    node.await_status("varve archive release");
    node.command(&["archive", "release"]).expect("the node has left");
    node.await_status("all is well");
}

#[test]
#[ignore = "slow"]
fn partitions_that_start_empty_return_all_days_of_a_paused_archive() {
    let site = Site::new();
    // Balancing does not move a single partition back.
    let first = site.node("first").with_variable("VARVE_INGESTER_PARTITIONS", "1");
    let mut nodes = site.grow(with_history(first), 2);
    let node = nodes.remove(0);
    let overview = || node.client().data::<Overview>("/api/v1/status/cluster", &[]).ok();
    node.await_that("three voters", || overview().is_some_and(|it| it.meta_voters.len() == 3));
    node.await_that("one replica", || node.command(&["cluster", "set-replication", "1"]).is_ok());
    // Draining the other nodes would make the third the only voter of the meta group.
    node.await_that("the partition to be only on the third node", || {
        let Some(now) = overview() else { return false };
        let [replica] = &now.partitions[0].replicas[..] else { return false };
        let from = format!("--from={}", replica.node);
        replica.node == 3 || node.command(&["cluster", "move", "0", &from, "--to=3"]).is_ok()
    });
    nodes[1].kill();
    // The archive is unreadable until these records are restored.
    let mut records = Vec::new();
    for entry in std::fs::read_dir(node.data.join("archive/merges")).unwrap() {
        let path = entry.unwrap().path();
        if path.extension().is_some_and(|it| it == "done") {
            records.push((path.clone(), std::fs::read(&path).unwrap()));
            std::fs::write(path, "damaged").unwrap();
        }
    }
    let removed = node.command_output(&["cluster", "remove", "3", "--permanently-stopped"]);
    assert!(removed.contains("started empty"), "{removed}");
    // The fourth day is archived, but had not left the partitions.
    let hour = (now_ms() - T0_MS) / HOUR_MS;
    node.await_that("a query of recent data", || count(&node, hour - 6..hour) == Some(0));
    let response = query(&node, 73..96);
    assert!(response["error"].to_string().contains("has not read the archive"), "{response}");
    for (path, bytes) in records {
        std::fs::write(path, bytes).unwrap();
    }
    await_all(&node, 73..96);
    node.await_that("four archived days", || count(&node, HISTORY) == Some(96));
    node.await_archive("read-only");
}

#[test]
#[ignore = "slow"]
fn a_paused_archive_holds_samples_until_it_is_released_and_the_gap_is_reported() {
    let site = Site::new();
    let nodes = site.grow(with_history(site.node("first").with_variable(RETENTION, "3d")), 2);
    let node = &nodes[1];
    node.await_archive("read-only");
    write(node, 120..240);
    node.await_that("the problem", || {
        node.own_metric(r#"varve_problem{kind="archive_paused"}"#) == 1
    });
    assert_eq!(count(node, 0..240), Some(240));
    let waited = node.command(&["cluster", "status", "--wait=1s"]);
    assert!(waited.as_ref().is_err_and(|it| it.contains("archiving is paused")), "{waited:?}");

    node.command(&["archive", "release"]).expect("the archive is paused");
    let lost = format!("{} to {}", day(4), day(6));
    node.await_that("the warning", || query(node, 0..240)["warnings"].to_string().contains(&lost));
    let status = node.command(&["cluster", "status", "--wait=3m"]).expect("nothing is held");
    assert!(
        status.contains("deleted without rollups") && !status.contains("all is well"),
        "{status}"
    );

    let start = (T0_MS + 230 * HOUR_MS) / 1_000;
    let delete = format!("/api/v1/admin/tsdb/delete_series?match[]=other&start={start}");
    let (code, text) = node.client().post(&delete).expect("the node responds");
    assert!(code == 503 && text.contains("varve archive move URL"), "{code} {text}");

    let shared = site.path("shared");
    move_archive(node, &shared);
    node.await_status(&format!("the archive lacks samples of {lost}"));
    assert!(ask(&["archive", "verify", "--archive.url", &shared]).is_err());
    node.await_that("the acceptance", || {
        ask(&["archive", "accept-loss", "--archive.url", &shared]).is_ok()
    });
    node.await_left(T0_MS + 192 * HOUR_MS);
    node.await_status("all is well");
    await_all(node, 0..96);
}
