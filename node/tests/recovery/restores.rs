//! What a restore has after a planned stop, and what the restored cluster does.

use std::process::Command;
use std::{fs, thread};

use loadtest::otlp_request::{SentKind, SentMetric, SentPoint, encode};
use testkit::api::get;
use testkit::command::{ask, program, varve};
use testkit::varve::Varve;
use testkit::wait::{await_eq, eventually};
use testkit::webhooks::WebhookSink;

use crate::{SERIES, Site, count, has_problem, silence, silences, value};

fn await_restored(node: &Varve) {
    varve(&["cluster", "status", "--wait=3m", "--url", &node.url()]);
}

/// Only last copies have what `stop` writes, and the samples and the silence before it. Returns the node that is restored from
/// the directory `from`.
fn move_by_restore(site: &Site, from: &str, stop: impl FnOnce(&mut [Varve])) -> Varve {
    let archive = site.path("archive");
    let mut nodes = site
        .cluster("old", &[("VARVE_ARCHIVE_URL", &archive), ("VARVE_ARCHIVE_COPY_INTERVAL", "1h")]);
    nodes.iter().for_each(|node| node.await_archive("used"));
    site.write(&nodes[0], "moved", 2..4);
    silence(&nodes[0], "last");
    stop(&mut nodes);
    let from = site.path(from);
    site.restore("new", &["--archive.url", &from, "--apply", "--force"]).expect("it works");
    let mut node = site.node("new", &[]);
    node.start();
    await_restored(&node);
    assert_eq!(silences(&node), ["last"]);
    node
}

#[test]
#[ignore = "slow"]
fn nodes_that_stop_together_leave_all_samples_in_an_archive_that_has_just_moved() {
    let site = Site::new();
    let node = move_by_restore(&site, "second", |nodes| {
        // Most nodes get their leases there only some seconds later.
        varve(&["archive", "move", &site.path("second"), "--url", &nodes[0].url()]);
        site.write(&nodes[1], "moved", 0..2);
        thread::scope(|scope| nodes.iter_mut().for_each(|node| drop(scope.spawn(|| node.stop()))));
    });
    assert_eq!(count(&node, "moved"), 4 * SERIES);
}

#[test]
#[ignore = "slow"]
fn nodes_that_stop_in_turn_leave_all_samples_in_the_archive() {
    let site = Site::new();
    let node = move_by_restore(&site, "archive", |nodes| {
        nodes[0].stop();
        site.write(&nodes[2], "moved", 0..2);
        nodes[1..].iter_mut().for_each(|node| drop(node.stop()));
    });
    assert_eq!(count(&node, "moved"), 4 * SERIES);
}

#[test]
#[ignore = "slow"]
fn a_node_that_stops_before_it_has_opened_the_archive_leaves_its_samples_there() {
    let site = Site::new();
    let archive = site.path("archive");
    let mut old = site.node("old", &[("VARVE_ARCHIVE_URL", &archive)]);
    old.start();
    old.await_archive("used");
    old.stop();
    // The node gets its lease only at its next attempt, some seconds after the leases have returned.
    let leases = site.path("archive/leases");
    fs::rename(&leases, site.path("away")).expect("it exists");
    fs::write(&leases, "not a directory").expect("there is room");
    old.start();
    site.write(&old, "moved", 0..2);
    eventually("a failure", || {
        let status = get(&old.url(), "/api/v1/status/archive", &[]);
        status["error"].as_str().map(drop).ok_or(status.to_string())
    });
    fs::remove_file(&leases).expect("it exists");
    fs::rename(site.path("away"), &leases).expect("its place is free");
    old.stop();
    site.restore("new", &["--archive.url", &archive, "--apply", "--force"]).expect("it works");
    let mut node = site.node("new", &[]);
    node.start();
    await_restored(&node);
    assert_eq!(count(&node, "moved"), 2 * SERIES);
}

#[test]
#[ignore = "slow"]
fn the_backup_of_a_replicated_cluster_is_not_restored_to_one_disk_unasked() {
    let site = Site::new();
    let (nodes, backup) = (site.cluster("old", &[]), site.path("backup"));
    site.write(&nodes[0], "kept", 0..2);
    await_restored(&nodes[0]);
    eventually("a backup", || ask(&["backup", &backup, "--url", &nodes[0].url()]));
    drop(nodes);
    let restore = |name, flags: &[&str]| {
        site.restore(name, &[&["--from", &backup, "--apply"], flags].concat())
    };
    let refusal = restore("new/0", &[]).expect_err("it would have one copy");
    assert!(refusal.contains("--archive.url") && refusal.contains("--single-copy"), "{refusal}");
    assert!(!fs::exists(site.path("new")).unwrap());
    for (name, flag) in [("chosen", "--single-copy"), ("drill", "--drill")] {
        let report = restore(name, &[flag]).expect("it is wanted");
        assert!(report["single_copy"].as_str().is_some_and(|it| !it.contains("--single-copy")));
    }
    restore("new/0", &["--archive.url", &site.path("archive")]).expect("it is shared");
    // The factor of the old cluster applies, as if `set-replication` had raised it.
    let mut nodes = site.cluster("new", &[("VARVE_CLUSTER_REPLICATION_FACTOR", "2")]);
    await_restored(&nodes[1]);
    assert_eq!(get(&nodes[1].url(), "/api/v1/status/cluster", &[])["replication_factor"], 3);
    nodes[0].kill();
    fs::remove_dir_all(&nodes[0].data).unwrap();
    assert_eq!(count(&nodes[1], "kept"), 2 * SERIES);
}

/// Writes configuration files with an alert that always fires. Returns its receiver, an external Alertmanager and a remote storage.
fn configure_sinks(site: &Site) -> [WebhookSink; 3] {
    let sinks = [(); 3].map(|()| WebhookSink::start().expect("a port is free"));
    let [receiver, external, storage] = [0, 1, 2].map(|at| sinks[at].url.trim_end_matches('/'));
    let external = external.trim_start_matches("http://");
    let files = [
        ("rules.yml", "groups: [{name: g, rules: [{alert: Always, expr: vector(1)}]}]".to_owned()),
        (
            "prometheus.yml",
            format!(
                "global: {{evaluation_interval: 1s}}\nrule_files: [rules.yml]\nremote_write: [{{url: '{storage}/write'}}]\n\
             alerting: {{alertmanagers: [{{static_configs: [{{targets: ['{external}']}}]}}]}}"
            ),
        ),
        (
            "alertmanager.yml",
            format!(
                "route: {{receiver: a, group_wait: 0s, group_interval: 1s}}\n\
             receivers: [{{name: a, webhook_configs: [{{url: '{receiver}'}}]}}]"
            ),
        ),
    ];
    for (name, text) in files {
        fs::write(site.path(name), text).expect("there is room");
    }
    sinks
}

#[test]
#[ignore = "slow"]
fn a_drill_sends_nothing_from_any_process_across_restarts_until_it_is_ended() {
    let site = Site::new();
    let (mut original, backup) = (site.node("old", &[]), site.path("backup"));
    original.start();
    site.write(&original, "kept", 0..2);
    varve(&["backup", &backup, "--url", &original.url()]);
    let archive = site.path("archive");
    site.restore(
        "new/0",
        &["--from", &backup, "--archive.url", &archive, "--samples-only", "--apply"],
    )
    .expect("it works");

    let sinks = configure_sinks(&site);
    let variables = [
        ("VARVE_CONFIG_FILE", &*site.path("prometheus.yml")),
        ("VARVE_ALERTMANAGER_CONFIG_FILE", &*site.path("alertmanager.yml")),
        ("VARVE_RULES_ALERT_RESEND_DELAY", "1s"),
    ];
    let mut nodes = site.cluster("new", &variables);
    let mut ruler = nodes[0]
        .beside(site.path("ruler").as_ref(), "ruler")
        .without_variable("VARVE_CLUSTER_LISTEN_ADDRESS");
    ruler.start();
    let assert_muted = |nodes: &[Varve]| {
        let firing = || {
            value(
                &nodes[1],
                r#"sum(count_over_time(ALERTS{alertname="Always",alertstate="firing"}[1h]))"#,
            )
        };
        let before = firing();
        await_eq("evaluations", &true, || firing() >= before + 5);
        assert_eq!(sinks.each_ref().map(|sink| sink.received().len()), [0; 3]);
        assert!(
            nodes
                .iter()
                .chain([&ruler])
                .all(|it| has_problem(it, "drill") && it.log().contains("end-drill"))
        );
    };
    assert_muted(&nodes);
    for node in &mut nodes {
        node.stop();
        node.start();
    }
    assert_muted(&nodes);
    let url = nodes[2].url();
    let status =
        Command::new(program()).args(["cluster", "status", "--url", &url]).output().unwrap();
    assert!(String::from_utf8_lossy(&status.stdout).contains("restored as a drill"), "{status:?}");
    varve(&["cluster", "end-drill", "--url", &url]);
    await_eq("requests", &[true; 3], || sinks.each_ref().map(|sink| !sink.received().is_empty()));
}

#[test]
#[ignore = "slow"]
fn a_delta_that_is_retried_after_a_restore_counts_once() {
    let site = Site::new();
    let send = |node: &Varve, second: i64, value: f64| {
        let timestamp_ms = site.now_ms - 30_000 + second * 1_000;
        let points = vec![SentPoint {
            attributes: &[],
            start_ms: timestamp_ms - 1_000,
            timestamp_ms,
            value,
        }];
        let body = encode(&[], &[SentMetric { name: "orders", kind: SentKind::Delta, points }]);
        eventually("a delta", || {
            let request = ureq::post(format!("{}/v1/metrics", node.url()))
                .header("content-type", "application/x-protobuf");
            request.send(&body[..]).map_err(|error| error.to_string())
        });
    };
    let (mut original, mut restored, backup) =
        (site.node("old", &[]), site.node("new", &[]), site.path("backup"));
    original.start();
    send(&original, 1, 990.0);
    send(&original, 2, 10.0);
    varve(&["backup", &backup, "--url", &original.url()]);
    site.restore("new", &["--from", &backup, "--apply"])
        .expect("a single node needs no other flag");
    restored.start();
    send(&restored, 2, 10.0);
    send(&restored, 3, 10.0);
    await_restored(&restored);
    let series =
        restored.client().matrix("orders_total[1h]", site.now_ms).expect("the node responds");
    let mut values: Vec<&str> = series[0].values.iter().map(|(_, value)| &**value).collect();
    values.dedup();
    assert_eq!(values, ["0", "990", "1000", "0", "10"]);
}

#[test]
#[ignore = "slow"]
fn a_node_with_nothing_to_copy_does_not_need_its_archive_to_stop() {
    let site = Site::new();
    let archive = site.path("archive");
    let mut node = site
        .node("node", &[("VARVE_ARCHIVE_URL", &archive), ("VARVE_ARCHIVE_COPY_INTERVAL", "1h")]);
    node.start();
    node.await_archive("used");
    site.write(&node, "kept", 0..1);
    let data = site.path("drill");
    for flag in ["--drill", "--samples-only"] {
        let drill =
            ["archive", "restore", flag, "--archive.url", &archive, "--storage.path", &data];
        let preview = eventually("a dry run", || ask(&drill));
        assert!(preview.contains("takes over this archive"), "{preview}");
        let forced = [&drill[..], &["--apply", "--force"]].concat();
        let refusal = ask(&forced).expect_err("it is running");
        assert!(refusal.contains("with --from") && !refusal.contains("add --force"), "{refusal}");
    }
    node.stop();
    // A node copies everything once after its start.
    let started_ms = testkit::clock::now_ms();
    node.start();
    await_eq("recovery copies", &true, || {
        let report = site.restore("unused", &["--archive.url", &archive]).unwrap_or_default();
        report["copied_until_ms"].as_i64() > Some(started_ms)
    });
    fs::rename(&archive, site.path("away")).unwrap();
    let log = node.stop().log;
    assert!(!log.contains("last recovery copy"), "{log}");
}
