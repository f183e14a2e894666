//! The data directory or the archive is empty, and the other one is intact.

use std::fs;

use testkit::command::ask;
use testkit::moto::{Access, MotoBucket, VARIABLES, Verdict};
use testkit::varve::Varve;

use crate::{
    HISTORY, Site, URL, await_all, count, day, move_archive, query, try_write, with_history,
    write_and_archive,
};

fn readiness(node: &Varve) -> u16 {
    node.get("/-/ready").0
}

fn empty(folder: &str) {
    for entry in fs::read_dir(folder).expect("it exists") {
        let path = entry.expect("it is readable").path();
        fs::remove_file(&path).or_else(|_| fs::remove_dir_all(&path)).expect("it is ours");
    }
}

#[test]
#[ignore = "slow"]
fn a_node_on_an_empty_volume_serves_nothing_until_it_is_given_another_archive() {
    let site = Site::new();
    let mut node = with_history(site.node("node").with_variable(URL, &site.path("archive")));
    node.stop();
    fs::remove_dir_all(&node.data).expect("it is ours");
    node.start();
    assert_eq!((try_write(&node, 120..121), readiness(&node)), (503, 503));
    let response = query(&node, HISTORY);
    assert!(response["error"].to_string().contains("varve archive restore"), "{response}");
    assert_eq!(node.get("/api/v1/labels").0, 503);
    assert!(node.command(&["cluster", "status", "--wait=1s"]).is_err());

    node.stop();
    let node = node.with_variable(URL, &site.path("another")).started();
    assert_eq!((try_write(&node, 120..121), count(&node, 0..121)), (204, Some(1)));
}

#[test]
#[ignore = "slow"]
fn an_unreachable_archive_leaves_a_node_ready_but_not_healthy() {
    let site = Site::new();
    let url = format!("s3://bucket?endpoint=http://{}", testkit::ports::free_address());
    let node = site.node("node").with_variable(URL, &url).with_variable("AWS_ACCESS_KEY_ID", "key");
    let mut node = node.with_variable("AWS_SECRET_ACCESS_KEY", "secret").started();
    let waited = node.command(&["cluster", "status", "--wait=1s"]);
    assert!(
        waited.as_ref().is_err_and(|it| it.contains("the archive cannot be used")),
        "{waited:?}"
    );
    node.await_status("the cluster is not archiving yet");
    assert_eq!((try_write(&node, 0..2), readiness(&node)), (204, 200));
    let (_, names) = node.get("/api/v1/labels");
    let counted = query(&node, 0..2);
    assert_eq!(counted["data"]["result"][0]["value"][1], "2");
    for response in [names, counted.to_string()] {
        assert!(response.contains("has never reached its --archive.url"), "{response}");
    }
    let moved = node.client().post("/api/v1/cluster/move-archive?url=memory:");
    assert_eq!(moved.expect("the node responds").0, 400);

    // A restart does not extend the warning to the time in which this cluster has run.
    let ran_at = (testkit::clock::now_ms() / 1_000 + 1).to_string();
    node.stop();
    let node = node.started();
    let warns = |start: &str| {
        let response = node.client().get("/api/v1/labels", &[("start", start)]);
        response.expect("the node responds").1.contains("has never reached its --archive.url")
    };
    assert_eq!((warns("0"), warns(&ran_at)), (true, false));
}

#[test]
#[ignore = "needs moto"]
fn queries_stop_warning_once_a_store_that_cannot_be_used_shows_that_it_has_no_history() {
    let missing = Access::By(|_| Verdict::Refuse(404, "NoSuchBucket", ""));
    for (name, access) in [("missing", missing), ("empty", Access::ReadOnly)] {
        let site = Site::new();
        let bucket = MotoBucket::start(name, Access::By(|_| Verdict::Refuse(503, "SlowDown", "")));
        let node = site.node("node").with_variable(URL, &bucket.url());
        let node = VARIABLES.iter().fold(node, |node, (key, value)| node.with_variable(key, value));
        let node = node.started();
        let warns = || {
            let (status, response) = node.get("/api/v1/labels");
            assert_eq!(status, 200, "{response}");
            response.contains("has never reached its --archive.url")
        };
        assert!(warns());

        // A store that cannot be read may have history.
        bucket.allow(Access::By(|_| Verdict::Refuse(403, "AccessDenied", "")));
        node.await_that("the refusal", || {
            node.get("/api/v1/status/archive").1.contains("AccessDenied")
        });
        assert!(warns());

        bucket.allow(access);
        node.await_that(&format!("the warning about the {name} bucket to end"), || !warns());
    }
}

#[test]
#[ignore = "slow"]
fn the_loss_of_a_whole_archive_can_be_accepted() {
    let site = Site::new();
    let archive = site.path("archive");
    let node = with_history(site.node("node").with_variable(URL, &archive));
    empty(&archive);
    let said =
        ask(&["archive", "accept-loss", "--archive.url", &archive]).expect("the loss is accepted");
    assert!(said.contains(&format!("all days up to {}", day(2))), "{said}");
    write_and_archive(&node, 120..144);
    node.await_status("all is well");
    assert_eq!(count(&node, 0..144), Some(72));
    node.command(&["backup", &site.path("backup")]).expect("the backup is complete");
    move_archive(&node, &site.path("another"));
    await_all(&node, 72..144);
}

#[test]
#[ignore = "slow"]
fn an_archive_that_was_refilled_from_a_backup_works_and_can_be_restored() {
    let site = Site::new();
    let (archive, backup) = (site.path("archive"), site.path("backup"));
    let mut node = with_history(site.node("node").with_variable(URL, &archive));
    node.command(&["backup", &backup]).expect("the backup is complete");
    assert!(ask(&["backup", "list", &backup]).is_ok_and(|it| it.contains("GENERATION")));
    node.stop();
    empty(&archive);
    node.start();
    node.await_status("is empty, but previously held samples");
    node.await_status("varve archive refill");
    let refill = || ask(&["archive", "refill", "--from", &backup, "--archive.url", &archive]);
    let leave = |directory: &str| {
        let path = format!("{archive}/{directory}/00000000000000000001.json");
        fs::create_dir_all(format!("{archive}/{directory}")).expect("there is room");
        fs::write(&path, "{}").expect("there is room");
        path
    };
    for (directory, reason) in
        [("photos", "contains photos/"), ("copies/state/1", "another cluster")]
    {
        let path = leave(directory);
        let refusal = refill().expect_err("it is not of this cluster");
        assert!(refusal.contains(reason), "{refusal}");
        fs::remove_file(path).expect("it exists");
    }
    // Nodes keep writing recovery copies after the loss.
    let copy = leave("copies/samples/0_9");
    assert!(refill().expect("it is refilled").contains("has the archive of cluster "));
    fs::remove_file(copy).expect("it was kept");
    assert!(refill().is_err_and(|it| it.contains("is not empty")));
    node.await_archive("used");
    await_all(&node, HISTORY);

    // The same with a plain copy of the backup.
    node.stop();
    empty(&archive);
    let copied =
        std::process::Command::new("cp").args(["-rL", &format!("{backup}/."), &archive]).status();
    assert!(copied.expect("cp is installed").success());
    node.start();
    write_and_archive(&node, 120..144);
    node.stop();
    let restored = site.node("restored");
    let data = site.path("restored/data");
    ask(&[
        "archive",
        "restore",
        "--apply",
        "--force",
        "--archive.url",
        &archive,
        "--storage.path",
        &data,
    ])
    .expect("the archive is restored");
    await_all(&restored.started(), HISTORY);
}
