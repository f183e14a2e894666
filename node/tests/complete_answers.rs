//! An answer is complete, or it says that it is not: after the archive was restored from an older backup or has lost
//! commits, with late samples under retention overrides, and in lists without `start`.
//!
//! Each series has a sample an hour. Time is that of samples, so days are archived as fast as they are written.

#[path = "complete_answers/archiving_node.rs"]
mod archiving_node;
#[path = "complete_answers/backlog.rs"]
mod backlog;
#[path = "complete_answers/backups.rs"]
mod backups;
#[path = "complete_answers/seaweedfs.rs"]
mod seaweedfs;
#[path = "complete_answers/stores.rs"]
mod stores;

use std::fs;

use serde_json::json;
use testkit::command::copy_directory;

use archiving_node::{ArchivingNode, HOUR_MS, day, hours_of, start_ms};

/// Asserts that queries of the `lost` days fail and name them, and that the other days up to `last` are complete.
fn check_days(node: &ArchivingNode, lost: &[i64], last: i64) {
    for number in 0..=last {
        // From rollups, and from samples.
        for resolution in ["auto", "0s"] {
            let count = node.count("up", number, resolution);
            if lost.contains(&number) {
                let expected = format!("the archive lacks samples of {}", day(number));
                assert!(count.as_ref().is_err_and(|text| text.contains(&expected)), "{count:?}");
            } else {
                assert_eq!(count, Ok(24), "day {number}, {resolution}");
            }
        }
    }
}

/// Asserts that `varve archive verify`, the status and the metric name exactly these days.
fn check_reports(node: &ArchivingNode, days: &str) {
    let text = format!("the archive lacks samples of {days} (UTC)");
    node.await_that("the status to name the days", || {
        node.get("/api/v1/status/cluster").contains(&text)
    });
    assert!(node.get("/metrics").contains("varve_problem{kind=\"archive_incomplete\"} 1"));
    let (is_ok, verified) = node.archive(&["verify"]);
    assert_eq!((is_ok, &verified["incomplete"]), (false, &json!([days])));
}

#[test]
#[ignore = "slow"]
fn an_archive_from_an_older_backup_fails_exactly_the_lost_days_until_the_loss_is_accepted() {
    let mut node = ArchivingNode::start("{}");
    node.archive_days(&["up"], 0..=2);
    let backup = node.archive.with_file_name("backup");
    node.restart_after(|archive| {
        copy_directory(archive, &*backup);
    });
    // A late sample for a day that the backup has.
    assert_eq!(node.write(&["late"], &hours_of(0)).0, 204);
    node.archive_days(&["up"], 3..=5);
    node.await_that("the late merge", || node.stored(0, "raw") == 48);
    // Its receipt comes before that of the next day.
    node.archive_days(&["up"], 6..=6);
    node.restart_after(|archive| {
        fs::remove_dir_all(archive).expect("the folder is ours");
        fs::rename(&backup, archive).expect("the folder is ours");
    });
    let count = node.count("up", 4, "auto");
    assert!(count.is_err(), "at once: {count:?}");

    node.archive_days(&["up"], 7..=8);
    check_days(&node, &[0, 3, 4, 5], 8);
    node.restart_after(|_| {});
    check_days(&node, &[0, 3, 4, 5], 8);
    let lists = node.get("/api/v1/labels");
    assert!(
        lists.contains(&format!("samples of {}, {} to {} (UTC)", day(0), day(3), day(5))),
        "{lists}"
    );
    let (is_ok, verified) = node.archive(&["verify"]);
    let lost = json!([day(0).to_string(), format!("{} to {}", day(3), day(5))]);
    assert_eq!((is_ok, &verified["incomplete"]), (false, &lost));
    let is_reported =
        || node.get("/metrics").contains("varve_problem{kind=\"archive_incomplete\"} 1");
    node.await_that("the problem", is_reported);

    assert_eq!(node.archive(&["accept-loss"]), (true, json!({ "accepted": lost })));
    assert_eq!([0, 4].map(|number| node.count("up", number, "auto")), [Ok(24), Ok(0)]);
    assert!(node.archive(&["verify"]).0);
    node.await_that("the problem to end", || !is_reported());
}

#[test]
#[ignore = "slow"]
fn a_table_that_has_lost_commits_fails_exactly_their_days() {
    let mut node = ArchivingNode::start_with("{}", |node| {
        node.with_variable("VARVE_WEB_ENABLE_ADMIN_API", "true")
    });
    node.archive_days(&["up"], 0..=2);
    node.restart_after(|archive| {
        for commit in [1, 2] {
            let path = format!("tenants/anonymous/raw/_delta_log/{commit:020}.json");
            fs::remove_file(archive.join(path)).expect("each day has a commit");
        }
    });
    let days = format!("{} to {} of tenant anonymous", day(1), day(2));
    // The node still has the newest archived day.
    check_days(&node, &[1], 2);
    check_reports(&node, &days);

    node.archive_days(&["up"], 3..=4);
    node.restart_after(|_| {});
    check_days(&node, &[1, 2], 4);
    check_reports(&node, &days);

    // A move restarts the audit, which logs the problem whenever it begins.
    node.archive.set_file_name("moved");
    let moved = node.archive.display().to_string();
    node.node.command(&["archive", "move", &moved]).unwrap();
    node.await_that("the new location", || node.get("/api/v1/status/archive").contains(&moved));
    check_reports(&node, &days);
    let log = node.node.log();
    assert_eq!(log.matches("level=error target=cluster_archive::audit").count(), 1, "{log}");
}

#[test]
#[ignore = "slow"]
fn missing_table_files_fail_their_days_until_the_loss_is_accepted() {
    let mut node = ArchivingNode::start("{}");
    node.archive_days(&["up"], 0..=3);
    node.restart_after(|archive| {
        for (table, number) in [("raw", 0), ("5m", 1)] {
            let path = format!("tenants/anonymous/{table}/day={}", day(number));
            fs::remove_dir_all(archive.join(path)).expect("the day is archived");
        }
    });
    assert!(node.count("up", 0, "0s").is_err());
    assert!(!node.archive(&["verify"]).0);

    let days = format!("{} to {} of tenant anonymous", day(0), day(1));
    assert_eq!(node.archive(&["accept-loss"]), (true, json!({ "accepted": [days] })));
    assert!(node.archive(&["verify"]).0);
    // Other tiers have both days.
    check_days(&node, &[], 3);
    assert_eq!(node.archive(&["accept-loss"]), (true, json!({ "accepted": [] })));
}

#[test]
#[ignore = "slow"]
fn an_acknowledged_late_sample_is_in_every_answer_although_other_samples_of_its_day_have_expired() {
    let mut node = ArchivingNode::start("{overrides: [{match: short, raw: 1d}]}");
    node.archive_days(&["short", "long"], 0..=2);
    node.expire();
    node.await_that("samples to expire", || node.stored(0, "raw") == 24);
    assert_eq!(node.write(&["short late=short", "long late=long"], &hours_of(0)).0, 204);
    let check = |when: &str| {
        for (selector, expected) in [("short", 48), ("long", 48), ("{late=\"long\"}", 24)] {
            for resolution in ["auto", "0s"] {
                let count = node.count(selector, 0, resolution);
                assert_eq!(count, Ok(expected), "{selector} {when}, {resolution}");
            }
        }
    };
    check("at once");
    node.archive_days(&["long"], 3..=3);
    node.await_that("the late merge", || node.stored(0, "1d") == 96);
    // Its receipt comes before that of the next day.
    node.archive_days(&["long"], 4..=4);
    check("after the merge");
}

#[test]
fn samples_that_no_tier_would_keep_are_refused_and_the_others_of_their_request_are_stored() {
    let node = ArchivingNode::start(
        "{overrides: [{match: 'brief{keep=\"1\"}', raw: 9d}, {match: brief, raw: 2d, 5m: 2d, 1h: 2d, 1d: 3d}]}",
    );
    assert_eq!(node.write(&["up"], &hours_of(5)).0, 204);
    let mut attempt = 0;
    // The retention applies once the node has opened the archive.
    node.await_that("a refusal", || {
        attempt += 1;
        node.write(&[&format!("brief probe={attempt}")], &hours_of(0)).0 == 400
    });
    let (status, text) = node.write(&["brief", "brief keep=1", "other"], &hours_of(1));
    assert_eq!(status, 400);
    let expected =
        "24 of 72 samples refused: too old sample (no tier keeps this series for more than 3d";
    assert!(text.starts_with(expected), "{text}");
    assert_eq!(["brief", "other"].map(|name| node.count(name, 1, "auto")), [Ok(24), Ok(24)]);
    assert_eq!(node.write(&["brief"], &hours_of(3)).0, 204, "the tier 1d keeps these");
}

#[test]
#[ignore = "slow"]
fn lists_without_start_have_the_series_that_only_rollups_have() {
    let mut node = ArchivingNode::start("{overrides: [{tenant: anonymous, raw: 2d}]}");
    assert_eq!(node.write(&["ended pod=old"], &hours_of(0)).0, 204);
    node.archive_days(&["up"], 0..=3);
    node.expire();
    node.await_that("samples to expire", || node.stored(0, "raw") == 0);
    // A running querier would see the expired files for another hour.
    node.restart_after(|_| {});
    for (path, expected) in [
        ("/api/v1/labels", "\"pod\""),
        ("/api/v1/label/pod/values", "\"old\""),
        ("/api/v1/series?match[]=ended", "\"old\""),
    ] {
        let answer = node.get(path);
        assert!(answer.contains(expected), "{path}: {answer}");
    }
}

#[test]
fn a_repeated_write_succeeds_however_many_hours_it_has() {
    let node = ArchivingNode::start("{}, tsdb: {out_of_order_time_window: 2h}");
    for attempt in 0..2 {
        assert_eq!(node.write(&["up"], &hours_of(0)), (204, String::new()), "attempt {attempt}");
    }
    assert_eq!(node.count("up", 0, "auto"), Ok(24));
    let (status, text) = node.write(&["up"], &[start_ms(0) + HOUR_MS]);
    assert_eq!(status, 400, "it is new: {text}");
    assert!(text.contains("too old sample (more than 2h behind"), "{text}");
    assert!(text.contains("raise out_of_order_time_window"), "{text}");
}

#[test]
#[ignore = "slow"]
fn a_write_for_a_day_that_has_left_is_answered_by_what_the_archive_has() {
    let mut node = ArchivingNode::start("{overrides: [{match: short, raw: 1d}]}");
    assert_eq!(node.write(&["short", "ended"], &hours_of(0)).0, 204);
    node.archive_days(&["up"], 0..=2);
    node.expire();
    node.await_that("samples to expire", || node.stored(0, "raw") == 48);
    // A running querier would see the expired files for another hour.
    node.restart_after(|_| {});
    node.await_that("a repeated write", || node.write(&["up"], &hours_of(0)).0 == 204);
    let (inside_ms, after_ms) = (hours_of(0)[22] + 1, hours_of(0)[23] + 1);
    let (status, text) = node.write(&["short", "ended"], &[inside_ms, after_ms]);
    let expected =
        "1 of 4 samples refused: too old sample (the raw samples of its series have expired";
    assert!(status == 400 && text.starts_with(expected), "{status} {text}");
    let counts = ["up", "short", "ended"].map(|name| node.count(name, 0, "auto"));
    assert_eq!(counts, [Ok(24), Ok(25), Ok(26)]);
}

#[test]
#[ignore = "slow"]
fn a_wider_out_of_order_window_accepts_samples_for_archived_days() {
    let mut node = ArchivingNode::start("{}, tsdb: {out_of_order_time_window: 3d}");
    node.archive_days(&["up"], 0..=3);
    let late_ms = [0, 2].map(|number| start_ms(number) + 20 * HOUR_MS);
    let (status, text) = node.write(&["up"], &late_ms);
    assert!(status == 400 && text.starts_with("1 of 2 samples refused: too old"), "{text}");
    assert_eq!([0, 2].map(|number| node.count("up", number, "auto")), [Ok(24), Ok(25)]);

    let limits = node.archive.with_file_name("limits.yml");
    let overrides = "overrides: {anonymous: {out_of_order_time_window: 1y}}";
    fs::write(&limits, overrides).expect("there is room");
    node.node = node.node.with_variable("VARVE_LIMITS_FILE", &limits.display().to_string());
    node.restart_after(|_| {});
    node.await_that("the tenant's window", || node.write(&["up"], &late_ms).0 == 204);
    let (status, text) = node.write(&["up"], &[start_ms(-20)]);
    assert!(status == 400 && text.contains("varve import"), "{text}");
    node.archive_days(&["up"], 4..=4);
    node.await_that("the late merges", || [0, 2].map(|it| node.stored(it, "1d")) == [25, 25]);
    assert_eq!([0, 2].map(|number| node.count("up", number, "0s")), [Ok(25), Ok(25)]);
}
