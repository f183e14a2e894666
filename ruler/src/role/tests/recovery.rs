//! A running ruler whose cluster loses its records, or does not acknowledge writes.

use cluster::records::{Record, RecordWrite, Records};

use super::RULES;
use crate::node_files::RulerSettings;
use crate::routing::AlertmanagerFile;
use crate::testing::flaws::Flaw;
use crate::testing::{RulerSite, settings_of};

#[tokio::test(start_paused = true)]
async fn lost_files_are_applied_again_within_seconds() {
    let site = RulerSite::start(RULES);
    let text = "{route: {receiver: a}, receivers: [{name: a}]}";
    let file = AlertmanagerFile::from_text("alertmanager.yml".into(), text.into()).unwrap();
    site.update(RulerSettings { alertmanager_file: Some(file.into()), ..settings_of(RULES, 0) });
    site.at(20).await;
    let units = site.keys("unit/").await;
    assert_eq!(units.len(), 2, "{units:?}");
    site.records.lose("");
    site.at(30).await;
    assert_eq!(site.keys("unit/").await, units);
}

async fn alert_records(site: &RulerSite) -> Vec<Record> {
    site.records.read("alert/").await.unwrap().records
}

/// Makes the records of alerts go back to `earlier`. The ruler keeps its group.
async fn roll_back(site: &RulerSite, earlier: &[Record]) {
    site.records.lose("alert/");
    let puts = earlier.iter().map(|it| (it.key.to_string(), it.value.clone())).collect();
    site.records.write(RecordWrite { puts, ..RecordWrite::default() }).await.unwrap();
}

async fn is_dispatched(site: &RulerSite) -> bool {
    site.ask("GET", "/api/v2/alerts", "").await.1.contains("Down")
}

#[tokio::test(start_paused = true)]
async fn a_lost_alert_fires_again_with_the_next_evaluation() {
    let site = RulerSite::start(RULES);
    site.samples.add("up a", 0, 2000, 0.0);
    site.at(40).await;
    let pending = alert_records(&site).await;
    assert_eq!(pending.len(), 1);
    site.at(130).await;
    let alerts = site.get("/api/v1/alerts").await;
    for (earlier, next_s) in [(pending, 160), (Vec::new(), 190)] {
        roll_back(&site, &earlier).await;
        site.at(next_s).await;
        assert!(is_dispatched(&site).await, "at {next_s} s");
        assert_eq!(site.get("/api/v1/alerts").await, alerts);
    }
}

#[tokio::test(start_paused = true)]
async fn an_alert_whose_end_was_lost_ends_again() {
    let site = RulerSite::start(RULES);
    site.samples.add("up a", 0, 130, 0.0);
    site.at(130).await;
    assert!(is_dispatched(&site).await);
    let firing = alert_records(&site).await;
    // The ruler still has the resolved alert at the first time, and has forgotten it at the second.
    for loss_s in [600, 2000] {
        site.at(loss_s).await;
        roll_back(&site, &firing).await;
        site.at(loss_s + 30).await;
        assert!(!is_dispatched(&site).await, "at {loss_s} s");
    }
}

#[tokio::test(start_paused = true)]
async fn an_ended_alert_of_a_lost_log_keeps_its_record_until_receivers_can_know() {
    let site = RulerSite::start(RULES);
    site.samples.add("up a", 0, 130, 0.0);
    site.samples.add("up a", 131, 3000, 1.0);
    site.at(200).await;
    let ended = alert_records(&site).await;
    assert_eq!(ended.len(), 1);
    roll_back(&site, &[]).await;
    let site = site.restart(RULES);
    site.at(260).await;
    assert_eq!(alert_records(&site).await, []);

    roll_back(&site, &ended).await;
    site.at(400).await;
    assert_eq!(alert_records(&site).await.len(), 1);
    site.at(1200).await;
    assert_eq!(alert_records(&site).await, []);
}

#[tokio::test(start_paused = true)]
async fn a_firing_alert_of_a_lost_log_is_kept_as_after_any_outage() {
    let site = RulerSite::start(RULES);
    site.samples.add("up a", 0, 130, 0.0);
    site.samples.add("up a", 131, 3000, 1.0);
    site.at(130).await;
    let firing = alert_records(&site).await;
    roll_back(&site, &[]).await;
    let site = site.restart(RULES);
    site.at(200).await;
    assert!(!is_dispatched(&site).await);

    roll_back(&site, &firing).await;
    site.at(400).await;
    assert!(is_dispatched(&site).await);
    site.at(470).await;
    assert!(!is_dispatched(&site).await);
}

#[tokio::test(start_paused = true)]
async fn a_reload_that_loses_nothing_writes_no_alert() {
    let site = RulerSite::start("groups: [{name: g, rules: [{alert: A, expr: vector(time())}]}]");
    site.at(130).await;
    let before = alert_records(&site).await;
    assert_eq!(before.len(), 1);
    site.records.lose("nothing/");
    site.at(170).await;
    assert_eq!(alert_records(&site).await, before);
    site.reload("groups: [{name: g, rules: [{alert: B, expr: missing}]}]");
    site.records.lose("nothing/");
    site.at(210).await;
    assert_eq!(alert_records(&site).await, before, "the alert of a removed rule expires later");
}

#[tokio::test(start_paused = true)]
async fn a_rule_whose_lost_alerts_do_not_fit_does_not_block_a_smaller_one() {
    let rules =
        "groups: [{name: g, rules: [{alert: Storm, expr: up}, {alert: Down, expr: vector(1)}]}]";
    let site = RulerSite::start_with(rules, &[Flaw::HasRoomFor(4, "alert/")]);
    for series in ["up a", "up b", "up c"] {
        site.samples.add(series, 0, 2000, 0.0);
    }
    site.at(40).await;
    let lost = alert_records(&site).await;
    assert_eq!(lost.len(), 4);
    // With this record, either rule has room, but not both.
    let other = Record { key: "alert/other".into(), ..lost[0].clone() };
    roll_back(&site, &[other]).await;
    site.at(70).await;
    assert!(is_dispatched(&site).await);
    assert_eq!(alert_records(&site).await.len(), 2);

    let deletes = vec!["alert/other".to_owned()];
    site.records.write(RecordWrite { deletes, ..RecordWrite::default() }).await.unwrap();
    site.at(100).await;
    assert_eq!(alert_records(&site).await.len(), 4);
}

#[tokio::test(start_paused = true)]
async fn lost_changes_are_recorded_although_a_lost_alert_of_the_rule_does_not_fit() {
    let rules = "groups: [{name: g, rules: [{alert: Down, expr: up, for: 1m}]}]";
    let site = RulerSite::start_with(rules, &[Flaw::HasRoomFor(3, "alert/")]);
    for series in ["up a", "up b", "up c"] {
        site.samples.add(series, 0, 2000, 0.0);
    }
    site.at(40).await;
    let mut pending = alert_records(&site).await;
    assert_eq!(pending.len(), 3);
    site.at(130).await;
    // This takes the room of the first alert.
    pending[0].key = "alert/other".into();
    roll_back(&site, &pending).await;
    site.at(160).await;
    assert!(is_dispatched(&site).await);
}

#[tokio::test(start_paused = true)]
async fn a_reload_keeps_a_firing_alert_whose_write_was_not_acknowledged() {
    let rules = "groups: [{name: g, rules: [{alert: Down, expr: up}]}]";
    let site = RulerSite::start_with(rules, &[Flaw::Unacknowledged("alert/")]);
    site.samples.add("up a", 0, 2000, 0.0);
    site.at(30).await;
    let written = alert_records(&site).await;
    assert_eq!(written.len(), 1);
    site.samples.fail(Some("no quorum"));
    site.records.lose("nothing/");
    site.at(400).await;
    assert_eq!(alert_records(&site).await, written);
}

#[tokio::test(start_paused = true)]
async fn an_alert_follows_its_rule_although_no_write_is_acknowledged() {
    let rules = "groups: [{name: g, rules: [{alert: Down, expr: up == 0}]}]";
    let site = RulerSite::start_with(rules, &[Flaw::Unacknowledged("alert/")]);
    // Each value is evaluated once.
    for (start_s, is_down) in [(0_u8, true), (30, false), (60, true), (90, false)] {
        site.samples.add("up a", start_s.into(), (start_s + 29).into(), f64::from(!is_down));
        site.at((start_s + 30).into()).await;
        assert_eq!(is_dispatched(&site).await, is_down, "after {start_s} s");
    }
}

#[tokio::test(start_paused = true)]
async fn an_unacknowledged_alert_of_a_removed_rule_ends_once() {
    let rules = "groups: [{name: g, rules: [{alert: Down, expr: vector(1)}]}]";
    let site = RulerSite::start_with(rules, &[Flaw::Unacknowledged("alert/")]);
    site.at(30).await;
    site.reload("groups: [{name: g, rules: [{alert: Other, expr: missing}]}]");
    let mut states = Vec::new();
    for at_s in (60..900).step_by(30) {
        site.records.lose("nothing/");
        site.at(at_s).await;
        states.push(is_dispatched(&site).await);
    }
    states.dedup();
    assert_eq!(states, [true, false]);
}

#[tokio::test(start_paused = true)]
async fn a_lost_alert_returns_although_a_later_write_and_the_query_of_its_rule_fail() {
    let rules = "groups: [{name: g, rules: [{alert: Down, expr: up}]}]";
    let site = RulerSite::start_with(rules, &[Flaw::Unacknowledged("alert/")]);
    site.samples.add("up a", 0, 2000, 0.0);
    site.samples.add("up b", 60, 2000, 0.0);
    site.at(40).await;
    // The next ruler reads the first alert from its record, and fails to write the second.
    let site = site.restart(rules);
    site.at(90).await;
    assert_eq!(alert_records(&site).await.len(), 2);
    site.samples.fail(Some("no quorum"));
    roll_back(&site, &[]).await;
    site.at(120).await;
    assert!(is_dispatched(&site).await);
}
