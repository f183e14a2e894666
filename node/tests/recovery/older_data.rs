//! A cluster that is started from older data gets back what only its archive has.

use std::fs;

use testkit::api::{await_states, delete_json};
use testkit::command::{ask, copy_directory, varve};
use testkit::trio::start_together;
use testkit::varve::Varve;
use testkit::wait::{await_eq, eventually};

use crate::{
    CONFIGURATION_PATH, KEY_VARIABLE, SERIES, Site, count, has_problem, silence, silences,
    upload_configuration,
};

fn rule_groups(node: &Varve) -> [bool; 2] {
    let (_, text) = node.get("/config/v1/rules");
    ["earlier", "later"].map(|name| text.contains(name))
}

/// Fails unless a query finds `expected` samples of `kept`, or warns.
pub(crate) fn assert_complete_or_warns(node: &Varve, expected: i64) {
    let query = [("query", "sum(count_over_time(kept[2d]))")];
    let text = eventually("a query", || match node.client().get("/api/v1/query", &query) {
        Ok((200, text)) => Ok(text),
        other => Err(format!("{other:?}")),
    });
    assert!(text.contains(&format!("\"{expected}\"")) || text.contains("\"warnings\""), "{text}");
}

fn post_rule_group(node: &Varve, name: &str) {
    let (url, group) = (
        format!("{}/config/v1/rules/team", node.url()),
        format!("name: {name}\nrules: [{{alert: A, expr: absent(vector(1))}}]\n"),
    );
    eventually("a rule group", || ureq::post(&url).send(&group).map_err(|error| error.to_string()));
}

#[test]
#[ignore = "slow"]
fn a_survivor_that_was_behind_gets_the_samples_and_silences_that_it_missed_but_nothing_deleted() {
    let site = Site::new();
    let archive = site.path("archive");
    let mut nodes = site
        .cluster("old", &[("VARVE_ARCHIVE_URL", &archive), ("VARVE_ARCHIVE_COPY_INTERVAL", "1s")]);
    nodes.iter().for_each(|node| node.await_archive("used"));
    site.write(&nodes[0], "kept", 8..10);
    silence(&nodes[0], "earlier");
    // The first delete needs all nodes.
    delete_json(&nodes[0].url(), &["unused", "--yes", "--no-preview"]);
    varve(&["cluster", "status", "--wait=2m", "--url", &nodes[0].url()]);
    nodes[0].stop();
    for metric in ["kept", "deleted"] {
        site.write(&nodes[1], metric, 0..8);
    }
    silence(&nodes[1], "later");
    delete_json(&nodes[1].url(), &["deleted", "--yes", "--no-preview"]);
    await_states(&nodes[1].url(), &["hidden"]);
    site.await_copies(2);
    nodes[1..].iter_mut().for_each(Varve::kill);

    let survivor = &mut nodes[0];
    varve(&[
        "cluster",
        "recover",
        "--apply",
        "--storage.path",
        &survivor.data.display().to_string(),
    ]);
    survivor.start();
    assert_complete_or_warns(survivor, 10 * SERIES);
    await_eq("the samples", &(10 * SERIES), || count(survivor, "kept"));
    await_eq("the end of the recovery", &false, || has_problem(survivor, "recovery_in_progress"));
    assert_eq!(count(survivor, "deleted"), 0);
    // The problem covers only samples. Another task merges the silences.
    let expected = vec!["earlier".to_owned(), "later".to_owned()];
    await_eq("the silences", &expected, || silences(survivor));
    varve(&["archive", "verify", "--archive.url", &archive]);
}

#[test]
#[ignore = "slow"]
fn a_take_over_merges_copies_shipments_and_edits_and_a_crash_needs_no_recovery() {
    let site = Site::new();
    let archive = site.path("archive");
    let mut node = site
        .node("node", &[("VARVE_ARCHIVE_URL", &archive), ("VARVE_ARCHIVE_COPY_INTERVAL", "1s")]);
    node.start();
    site.write(&node, "kept", 20..22);
    post_rule_group(&node, "earlier");
    site.await_copies(0);
    node.kill();
    let backup = site.path("backup");
    copy_directory(&node.data, &backup);
    node.start();
    node.await_archive("used");
    assert!(!node.log().contains("older data"), "{}", node.log());
    for hour in (0..20).rev() {
        site.write(&node, "kept", hour..hour + 1);
    }
    post_rule_group(&node, "later");
    ureq::delete(format!("{}/config/v1/rules/team/earlier", node.url())).call().unwrap();
    silence(&node, "lost");
    await_eq("a shipment", &true, || fs::exists(format!("{archive}/inbox")).unwrap());
    site.await_copies(1);
    node.kill();

    fs::remove_dir_all(&node.data).unwrap();
    fs::rename(&backup, &node.data).unwrap();
    node.start();
    assert_complete_or_warns(&node, 22 * SERIES);
    // By now, the log is longer than the one that was copied.
    (0..100).for_each(|hour| site.write(&node, &format!("other_{hour}"), 0..1));
    silence(&node, "new");
    node.await_archive("read-only");
    assert_complete_or_warns(&node, 22 * SERIES);
    // Exports read from a copy, and share this check with federation.
    let (status, text) = node.client().get("/federate", &[("match[]", "other_0")]).unwrap();
    assert_eq!(status, 200, "{text}");
    node.await_log("may lack samples");
    let printed = node.command_output(&["export", "openmetrics", &site.path("export.txt")]);
    assert!(printed.contains("this node runs on a copy"), "{printed}");
    eventually("the take-over", || ask(&["archive", "take-over", "--archive.url", &archive]));
    assert_complete_or_warns(&node, 22 * SERIES);
    node.await_archive("used");
    varve(&["cluster", "status", "--wait=3m", "--url", &node.url()]);
    assert_eq!(count(&node, "kept"), 22 * SERIES, "{}", node.log());
    let (_, text) = node.client().get("/api/v1/query", &[("query", "kept")]).unwrap();
    assert!(!text.contains("\"warnings\""), "{text}");
    await_eq("the rule groups", &[false, true], || rule_groups(&node));
    await_eq("the silences", &vec!["lost".to_owned(), "new".to_owned()], || silences(&node));
}

/// A stopped node on a backup, which has a configuration if `has_older`. Only its archive has the receiver `on-call` and the
/// silence `lost`.
fn node_with_a_lost_configuration(site: &Site, has_older: bool) -> Varve {
    let archive = site.path("archive");
    let key = site.path("key");
    fs::write(&key, "0123456789abcdef".repeat(4)).expect("there is room");
    let variables = [
        ("VARVE_ARCHIVE_URL", archive.as_str()),
        ("VARVE_ARCHIVE_COPY_INTERVAL", "1s"),
        (KEY_VARIABLE, key.as_str()),
    ];
    let mut node = site.node("node", &variables);
    node.start();
    site.write(&node, "kept", 0..1);
    post_rule_group(&node, "earlier");
    if has_older {
        upload_configuration(&node, "former");
    }
    let flags = ["--archive.url", &archive, "--archive.secrets-key-file", &key];
    node.await_that("a first copy", || {
        site.restore("unused", &flags).is_ok_and(|report| report["copied_until_ms"].is_i64())
    });
    node.kill();
    let backup = site.path("backup");
    copy_directory(&node.data, &backup);
    node.start();
    upload_configuration(&node, "on-call");
    post_rule_group(&node, "later");
    silence(&node, "lost");
    node.await_that("a copy with the silence", || {
        site.restore("unused", &flags).is_ok_and(|report| report["silences"] == 1)
    });
    node.kill();

    fs::remove_dir_all(&node.data).expect("the directory exists");
    fs::rename(&backup, &node.data).expect("the backup exists");
    node
}

#[test]
#[ignore = "slow"]
fn an_alertmanager_configuration_returns_after_a_take_over_with_the_wrong_secrets_key() {
    let site = Site::new();
    let archive = site.path("archive");
    let wrong_key = site.path("wrong-key");
    fs::write(&wrong_key, "f".repeat(64)).unwrap();
    let mut node =
        node_with_a_lost_configuration(&site, true).with_variable(KEY_VARIABLE, &wrong_key);
    node.start();
    node.await_archive("read-only");
    eventually("the take-over", || ask(&["archive", "take-over", "--archive.url", &archive]));
    await_eq("the silence", &vec!["lost".to_owned()], || silences(&node));
    node.await_status("--archive.secrets-key-file");
    assert!(node.get(CONFIGURATION_PATH).1.contains("former"));
    await_eq("the rule groups", &[true, true], || rule_groups(&node));
    ureq::delete(format!("{}/config/v1/rules/team/later", node.url())).call().unwrap();
    varve(&["backup", &site.path("later-backup"), "--url", &node.url()]);
    // The log becomes longer than the one that was copied.
    (0..100).for_each(|at| site.write(&node, &format!("other_{at}"), 0..1));
    await_eq("the end of the recovery", &false, || has_problem(&node, "recovery_in_progress"));
    node.stop();

    let mut node = node.with_variable(KEY_VARIABLE, &site.path("key"));
    node.start();
    await_eq("the configuration", &true, || node.get(CONFIGURATION_PATH).1.contains("on-call"));
    assert_eq!(rule_groups(&node), [true, false], "the rest of the copy is merged only once");
    node.await_status("all is well");
    let orphans =
        || fs::read_dir(format!("{archive}/copies/state/orphans")).map_or(0, Iterator::count);
    await_eq("the orphans", &0, orphans);
}

#[test]
#[ignore = "slow"]
fn an_alertmanager_configuration_returns_after_two_starts_from_older_data() {
    let site = Site::new();
    let archive = site.path("archive");
    let mut node = node_with_a_lost_configuration(&site, false);
    node.start();
    // The first silence of a tenant without a configuration writes the placeholder.
    silence(&node, "new");
    node.await_archive("read-only");
    node.kill();
    node.start();
    node.await_archive("read-only");
    eventually("the take-over", || ask(&["archive", "take-over", "--archive.url", &archive]));
    await_eq("the silences", &vec!["lost".to_owned(), "new".to_owned()], || silences(&node));
    await_eq("the configuration", &true, || node.get(CONFIGURATION_PATH).1.contains("on-call"));
}

#[test]
#[ignore = "slow"]
fn a_majority_on_older_data_gets_the_lost_samples_and_silences_without_a_take_over() {
    let site = Site::new();
    let archive = site.path("archive");
    let mut nodes = site
        .cluster("old", &[("VARVE_ARCHIVE_URL", &archive), ("VARVE_ARCHIVE_COPY_INTERVAL", "1s")]);
    nodes.iter().for_each(|node| node.await_archive("used"));
    site.write(&nodes[0], "kept", 8..10);
    varve(&["cluster", "status", "--wait=2m", "--url", &nodes[0].url()]);
    for node in &mut nodes[..2] {
        node.stop();
        let older = node.folder.join("older");
        copy_directory(&node.data, older);
    }
    start_together(&mut nodes[..2]);
    nodes.iter().for_each(|node| node.await_archive("used"));
    site.write(&nodes[0], "kept", 0..8);
    silence(&nodes[0], "lost");
    site.await_copies(1);
    assert!(nodes.iter().all(|node| !node.log().contains("older data")), "a restart loses nothing");
    nodes.iter_mut().for_each(Varve::kill);

    for node in &nodes[..2] {
        fs::remove_dir_all(&node.data).unwrap();
        fs::rename(node.folder.join("older"), &node.data).unwrap();
    }
    start_together(&mut nodes[..2]);
    // The logs become longer than those that were copied.
    (0..50).for_each(|at| site.write(&nodes[0], &format!("other_{at}"), 0..1));
    silence(&nodes[0], "new");
    // Its lease lets the others get theirs.
    nodes[2].start();
    await_eq("the samples", &(10 * SERIES), || count(&nodes[0], "kept"));
    await_eq("the silences", &vec!["lost".to_owned(), "new".to_owned()], || silences(&nodes[0]));
}
