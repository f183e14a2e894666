//! Alerts while Varve is stopped or cannot store samples, and afterwards.

use std::time::Duration;

use chassis::conditions::PartitionOutage;
use chassis::problems::ProblemKind;
use cluster::RoutingTable;
use model::{Cut, KeyRange, PartitionId, Region, RegionMap, TenantId};
use serde_json::Value;

use crate::question::RulerQuestion;
use crate::records::packed::{pack, unpack};
use crate::testing::RulerSite;

const RULES: &str = "
groups:
- name: g
  rules:
  - {alert: Down, expr: up == 0}
  - {alert: Absent, expr: absent(sent)}
  - {alert: Watchdog, expr: sent}
";

/// The active alerts of the rules: each with its name, its job, and whether it is pending or kept.
async fn active(site: &RulerSite) -> Vec<String> {
    let answer = site.get("/api/v1/rules").await;
    let rules = answer["groups"][0]["rules"].as_array().unwrap().iter();
    let names = rules.flat_map(|rule| rule["alerts"].as_array().unwrap()).map(|alert| {
        let pending = (alert["state"] == "pending").then_some("pending");
        let kept = alert["keepFiringSince"].is_string().then_some("kept");
        let labels = ["alertname", "job"].map(|name| alert["labels"][name].as_str());
        labels
            .into_iter()
            .chain([pending, kept])
            .flatten()
            .filter(|it| !it.is_empty())
            .collect::<Vec<_>>()
            .join(" ")
    });
    let mut names: Vec<String> = names.collect();
    names.sort();
    names
}

/// A ruler 100 seconds after its start, when the samples of its series stop. They are beyond the lookback after 390.
async fn before_the_outage() -> RulerSite {
    let site = RulerSite::start(RULES);
    site.samples.add("up a", 0, 100, 0.0);
    site.samples.add("sent", 0, 100, 1.0);
    site.at(100).await;
    assert_eq!(active(&site).await, ["Down a", "Watchdog"]);
    site
}

fn pending_rule(duration: &str) -> String {
    format!("groups: [{{name: g, rules: [{{alert: Down, expr: up == 0, for: {duration}}}]}}]")
}

/// Collects alerts as a ruler with Alertmanagers does. Returns the second at which each one of a name was collected, and in
/// how many seconds from then it ends.
async fn sent(site: &RulerSite, name: &str, from_s: u64, until_s: u64) -> Vec<(u64, i64)> {
    let mut found = Vec::new();
    for at_s in (from_s..until_s).step_by(5) {
        site.at(at_s).await;
        let answer = site.ruler.answer(pack(&RulerQuestion::Alerts)).await.unwrap();
        let alerts: Vec<Value> = unpack(&answer).unwrap();
        let now_ms = site.parts.context.clock.now_ms();
        let own = alerts.iter().filter(|it| it["labels"]["alertname"] == name);
        found.extend(own.map(|it| (at_s, (it["endsAtMs"].as_i64().unwrap() - now_ms) / 1000)));
    }
    found
}

#[tokio::test(start_paused = true)]
async fn an_outage_delays_no_alert_and_keeps_firing_ones_until_one_lookback_after_it() {
    for cause in [
        ProblemKind::WritesRefused,
        ProblemKind::QuorumLost,
        ProblemKind::QuorumUnreachable,
        ProblemKind::RestoreInProgress,
    ] {
        let site = before_the_outage().await;
        site.set_problem(cause, true);
        // Another partition still takes writes.
        site.samples.add("up b", 600, 700, 0.0);
        site.at(635).await;
        assert_eq!(active(&site).await, ["Absent", "Down a kept", "Down b"]);
        site.at(1200).await;
        site.set_problem(cause, false);
        site.samples.add("sent", 1200, 2000, 1.0);
        // It begins after the outage, and so is not kept.
        site.samples.add("up c", 1230, 1300, 0.0);
        site.samples.add("up c", 1305, 2000, 1.0);
        site.at(1490).await;
        assert_eq!(active(&site).await, ["Absent kept", "Down a kept", "Down b kept", "Watchdog"]);
        site.at(1535).await;
        assert_eq!(active(&site).await, ["Watchdog"]);
        site.parts.context.tasks.stop();
    }
}

#[tokio::test(start_paused = true)]
async fn the_outage_of_a_partition_keeps_only_the_alerts_of_its_tenants() {
    // Partition 1 has the tenant of the rules.
    let cut = Cut::Key(KeyRange::of_tenant(&TenantId::anonymous()).first);
    let (lower, upper) = Region::all().split(cut).unwrap();
    let regions = RegionMap::new(2, [(PartitionId(0), lower), (PartitionId(1), upper)].into());
    let routes = RoutingTable { regions: regions.unwrap(), partitions: Vec::new() };
    for (lost, expected) in [(0, &["Absent"][..]), (1, &["Absent", "Down a kept"])] {
        let site = before_the_outage().await;
        site.parts.routes.publish(routes.clone());
        let conditions = &site.parts.context.conditions;
        conditions.update(|it| it.outage = PartitionOutage::Of([PartitionId(lost)].into()));
        site.at(635).await;
        assert_eq!(active(&site).await, expected);
        conditions.update(|it| it.outage = PartitionOutage::default());
        site.at(900).await;
        assert_eq!(active(&site).await, expected);
        site.at(975).await;
        assert_eq!(active(&site).await, ["Absent"]);
        site.parts.context.tasks.stop();
    }
}

#[tokio::test(start_paused = true)]
async fn other_problems_and_short_interruptions_keep_no_alert() {
    let site = before_the_outage().await;
    site.set_problem(ProblemKind::DiscoveryFailing, true);
    site.set_problem(ProblemKind::SeriesRefused, true);
    site.at(300).await;
    site.records.set_fresh(false);
    site.at(304).await;
    site.records.set_fresh(true);
    site.at(425).await;
    assert_eq!(active(&site).await, ["Absent"]);
}

#[tokio::test(start_paused = true)]
async fn after_downtime_alerts_fire_at_once_and_are_kept_for_one_lookback() {
    let site = before_the_outage().await;
    site.parts.context.tasks.stop();
    site.at(700).await;
    let next = site.restart(RULES);
    for at_s in [735, 995] {
        next.at(at_s).await;
        assert_eq!(active(&next).await, ["Absent", "Down a kept"]);
    }
    next.at(1035).await;
    assert_eq!(active(&next).await, ["Absent"]);
}

#[tokio::test(start_paused = true)]
async fn restarts_do_not_extend_the_hour_without_a_result() {
    let mut site = before_the_outage().await;
    for at_s in (200..=3800).step_by(200) {
        site.at(at_s).await;
        site = site.restart(RULES);
    }
    site.at(3980).await;
    assert_eq!(active(&site).await, ["Absent", "Down a kept"]);
    site.at(4055).await;
    assert_eq!(active(&site).await, ["Absent"]);
}

#[tokio::test(start_paused = true)]
async fn an_outage_in_which_queries_fail_keeps_alerts_for_an_hour() {
    let site = before_the_outage().await;
    site.set_problem(ProblemKind::QuorumLost, true);
    site.samples.fail(Some("partition 3 cannot be read"));
    site.at(3690).await;
    assert!(active(&site).await.contains(&"Down a".to_owned()));
    site.at(3735).await;
    assert_eq!(active(&site).await, [""; 0]);
}

#[tokio::test(start_paused = true)]
async fn a_pending_alert_is_not_kept() {
    let site = RulerSite::start(&pending_rule("5m"));
    site.samples.add("up a", 0, 100, 0.0);
    site.samples.add("up a", 105, 400, 1.0);
    site.at(100).await;
    assert_eq!(active(&site).await, ["Down a pending"]);
    site.set_problem(ProblemKind::WritesRefused, true);
    site.at(140).await;
    assert_eq!(active(&site).await, [""; 0]);
}

#[tokio::test(start_paused = true)]
async fn the_time_without_evaluations_does_not_count_towards_for() {
    for is_restart in [true, false] {
        let rules = pending_rule("5m");
        let mut site = RulerSite::start(&rules);
        site.samples.add("up a", 0, 2000, 0.0);
        site.at(100).await;
        site.records.set_fresh(false);
        site.at(700).await;
        if is_restart {
            site = site.restart(&rules);
        }
        site.records.set_fresh(true);
        site.at(800).await;
        // The later start is recorded.
        let site = site.restart(&rules);
        site.at(870).await;
        assert_eq!(active(&site).await, ["Down a pending"]);
        site.at(975).await;
        assert_eq!(active(&site).await, ["Down a"]);
        site.parts.context.tasks.stop();
    }
}

#[tokio::test(start_paused = true)]
async fn a_long_for_resumes_if_the_second_evaluation_after_downtime_has_the_alert() {
    let rules = pending_rule("20m");
    let site = RulerSite::start(&rules);
    site.samples.add("up a", 0, 100, 0.0);
    site.at(100).await;
    site.parts.context.tasks.stop();
    site.at(700).await;
    let next = site.restart(&rules);
    while !next.keys("alert/").await.is_empty() {
        tokio::time::sleep(Duration::from_secs(1)).await;
    }
    next.samples.add("up a", 700, 2000, 0.0);
    next.at(1800).await;
    assert_eq!(active(&next).await, ["Down a pending"]);
    next.at(1890).await;
    assert_eq!(active(&next).await, ["Down a"]);
}

#[tokio::test(start_paused = true)]
async fn alertmanagers_keep_alerts_through_downtime_except_the_watchdog() {
    let site = before_the_outage().await;
    assert!(sent(&site, "Down", 100, 200).await.last().unwrap().1 > 3_500);
    assert!(sent(&site, "Watchdog", 200, 300).await.last().unwrap().1 <= 240);
    site.set_problem(ProblemKind::WritesRefused, true);
    sent(&site, "Watchdog", 300, 310).await;
    assert_eq!(sent(&site, "Watchdog", 310, 600).await.len(), 0);
}

#[tokio::test(start_paused = true)]
async fn the_alert_of_a_removed_rule_ends_after_four_resend_delays_unless_it_was_moved() {
    let other_rule = "groups: [{name: g, rules: [{record: one, expr: vector(1)}]}]";
    let renamed = RULES.replace("name: g", "name: h");
    for (rules, ends) in [("groups: []", true), (other_rule, true), (renamed.as_str(), false)] {
        let site = before_the_outage().await;
        site.samples.add("up a", 100, 1000, 0.0);
        site.reload(rules);
        let sent = sent(&site, "Down", 100, 700).await;
        let ended_s = sent.iter().find(|(_, left_s)| *left_s <= 0).map(|(at_s, _)| *at_s);
        assert_eq!(ended_s.is_some(), ends, "{rules}");
        assert!(ended_s.is_none_or(|at_s| (340..400).contains(&at_s)), "{rules}: {ended_s:?}");
        site.parts.context.tasks.stop();
    }
}

#[tokio::test(start_paused = true)]
async fn firing_alerts_without_any_receiver_are_a_problem() {
    let site = before_the_outage().await;
    let problems = || site.parts.context.problems.current();
    let message = &problems()[&ProblemKind::NotificationsUndelivered];
    assert!(message.contains("--alertmanager.config-file"), "{message}");
    let config = "alertmanager_config: '{route: {receiver: a}, receivers: [{name: a}]}'";
    assert_eq!(site.ask("POST", "/alerting/api/v1/alerts", config).await.0, 201);
    site.at(110).await;
    let message = &problems()[&ProblemKind::NotificationsUndelivered];
    assert!(message.contains("has an integration"), "{message}");
    let real = r#"{name: b, webhook_configs: [{url: "http://127.0.0.1:1/"}]}"#;
    let config = config.replace("{name: a}", &format!("{{name: a}}, {real}"));
    assert_eq!(site.ask("POST", "/alerting/api/v1/alerts", &config).await.0, 201);
    site.at(120).await;
    assert_eq!(problems().len(), 0);
}

#[tokio::test(start_paused = true)]
async fn a_watchdog_without_any_receiver_is_no_problem() {
    let site = RulerSite::start("groups: [{name: g, rules: [{alert: Watchdog, expr: sent}]}]");
    site.samples.add("sent", 0, 1000, 1.0);
    site.at(130).await;
    assert_eq!(active(&site).await, ["Watchdog"]);
    assert_eq!(site.parts.context.problems.current().len(), 0);
}
