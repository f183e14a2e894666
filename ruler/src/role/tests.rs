//! Whole rulers, as time goes by.

mod archive;
mod concurrency;
mod faults;
mod outages;
mod recovery;
mod sources;

use chassis::problems::ProblemKind;
use cluster::records::Records;
use serde_json::json;

use crate::testing::flaws::Flaw;
use crate::testing::{RulerSite, first_slot_s};

const RULES: &str = "
groups:
- name: g
  rules:
  - record: job:up:sum
    expr: sum by (job) (up)
  - alert: Down
    expr: job:up:sum == 0
    for: 1m
    labels: {severity: page}
    annotations: {summary: '{{ $labels.job }} is down, {{ $value }} of {{ query \"count(up)\" | first | value }}'}
";

/// Seconds after the start, without what the group's slots add to whole half minutes.
fn relative(lines: Vec<String>) -> Vec<String> {
    let offset = first_slot_s("g");
    let shift = |word: &str| match word.split_once(':') {
        Some((at, value)) if at.parse::<f64>().is_ok() => {
            let at: f64 = at.parse().unwrap();
            format!("{}:{value}", (at - offset).round())
        }
        _ => word.to_owned(),
    };
    lines.iter().map(|line| line.split(' ').map(shift).collect::<Vec<_>>().join(" ")).collect()
}

#[tokio::test(start_paused = true)]
async fn a_rule_sees_what_the_one_before_it_has_stored_and_alerts_go_their_way() {
    let site = RulerSite::start(RULES);
    site.samples.add("up a", 0, 100, 1.0);
    site.samples.add("up a", 100, 300, 0.0);
    site.samples.add("up a", 300, 600, 1.0);
    site.at(400).await;
    let sums = relative(site.samples.shown("job:up:sum"));
    assert!(sums[0].starts_with(r#"{__name__="job:up:sum", job="a"} 0:1 30:1 60:1"#), "{sums:?}");
    let alerts = relative(site.samples.shown("\"ALERTS\""));
    let firing = alerts.iter().find(|line| line.contains("firing")).unwrap();
    let pending = alerts.iter().find(|line| line.contains("pending")).unwrap();
    assert!(pending.contains("severity=\"page\""), "{pending}");
    // Two evaluations are pending; the third one fires, and ends the series of the state before.
    assert_eq!(pending.matches(":1").count(), 2, "{pending}");
    assert!(pending.ends_with(":end") && firing.ends_with(":end"), "{alerts:#?}");
    let ended =
        |line: &str| line.rsplit(' ').next().unwrap().split(':').next().unwrap().parse::<i64>();
    let first_firing = firing.split(' ').find(|word| word.ends_with(":1")).unwrap();
    assert_eq!(Ok(ended(pending).unwrap()), first_firing.trim_end_matches(":1").parse::<i64>());
}

#[tokio::test(start_paused = true)]
async fn whoever_takes_a_group_over_goes_on_where_the_last_owner_stopped() {
    let site = RulerSite::start(RULES);
    site.samples.add("up a", 0, 2000, 0.0);
    site.at(70).await;
    let before = site.get("/api/v1/alerts").await;
    assert_eq!(before["alerts"][0]["state"], "pending");
    let next = site.restart(RULES);
    next.at(71).await;
    let unevaluated = next.get("/api/v1/alerts").await;
    assert_eq!(unevaluated["alerts"][0]["activeAt"], before["alerts"][0]["activeAt"]);
    next.at(170).await;
    let after = next.get("/api/v1/alerts").await;
    assert_eq!(after["alerts"][0]["state"], "firing");
    assert_eq!(after["alerts"][0]["activeAt"], before["alerts"][0]["activeAt"]);
    let summary = "a is down, 0 of 1";
    assert_eq!(after["alerts"][0]["annotations"], json!({ "summary": summary }));
}

#[tokio::test(start_paused = true)]
async fn what_a_former_owner_has_stored_ends_if_nobody_goes_on_with_it() {
    let site = RulerSite::start(RULES);
    site.samples.add("up a", 0, 70, 1.0);
    site.samples.add("up b", 0, 2000, 1.0);
    site.at(70).await;
    // Somebody else's series of the same name, at other instants.
    site.samples.add("job:up:sum c", 0, 2000, 7.0);
    let next = site.restart(RULES);
    // The target is gone: its series would end five minutes after its last sample.
    next.samples.add("up a", 70, 71, model::sample::stale_nan());
    next.at(140).await;
    let [a, b, c] = &next.samples.shown("job:up:sum")[..] else { panic!("three jobs") };
    assert!(a.ends_with(":end"), "{a}");
    assert!(!b.contains("end") && !c.contains("end"), "{b}\n{c}");
}

#[tokio::test(start_paused = true)]
async fn alerts_outlive_evaluations_that_fail() {
    let site = RulerSite::start(RULES);
    site.samples.add("up a", 0, 2000, 0.0);
    site.at(200).await;
    site.samples.fail(Some("partition 3 cannot be read"));
    site.at(400).await;
    let rules = site.get("/api/v1/rules?type=alert").await;
    let rule = &rules["groups"][0]["rules"][0];
    assert_eq!((&rule["health"], &rule["state"]), (&json!("err"), &json!("firing")));
    assert_eq!(rule["lastError"], "partition 3 cannot be read");
    let firing = site.samples.shown("firing").join("");
    assert!(!firing.contains("end"), "no evaluation, no end: {firing}");
}

#[tokio::test(start_paused = true)]
async fn an_evaluation_of_a_group_that_is_lost_leaves_nothing_behind() {
    let site = RulerSite::start(RULES);
    site.samples.add("up a", 0, 2000, 0.0);
    site.at(40).await;
    site.records.set_fresh(false);
    let before = (site.samples.shown("job:up:sum"), site.keys("alert/").await);
    site.at(200).await;
    assert_eq!((site.samples.shown("job:up:sum"), site.keys("alert/").await), before);
    let unit = site.keys("unit/rules/").await.remove(0);
    site.records.set_fresh(true);
    site.records.give_away(&unit);
    site.at(400).await;
    assert_eq!(site.keys("alert/").await, before.1);
}

#[tokio::test(start_paused = true)]
async fn rules_that_a_reload_removes_end_with_their_alerts() {
    let site = RulerSite::start(RULES);
    site.samples.add("up a", 0, 4000, 0.0);
    site.at(200).await;
    assert_eq!(site.keys("alert/").await.len(), 1);
    site.reload("groups: [{name: g, rules: [{record: other, expr: vector(1)}]}]");
    site.at(300).await;
    for series in ["job:up:sum", "firing", "ALERTS_FOR_STATE"] {
        let shown = site.samples.shown(series);
        assert!(shown.iter().all(|line| line.ends_with(":end")), "{shown:#?}");
    }
    assert!(!site.samples.shown("other").is_empty());
    // People have a quarter of an hour to be told.
    assert_eq!(site.keys("alert/").await.len(), 1);
    site.at(1700).await;
    assert_eq!(site.keys("alert/").await.len(), 0);
}

#[tokio::test(start_paused = true)]
async fn a_group_that_is_gone_ends_and_so_do_its_alerts() {
    let site = RulerSite::start(RULES);
    site.samples.add("up a", 0, 4000, 0.0);
    site.at(200).await;
    site.reload("groups: []");
    site.at(300).await;
    assert_eq!(site.keys("unit/rules/").await, [""; 0]);
    let shown = site.samples.shown("job:up:sum");
    assert!(shown[0].ends_with(":end"), "{shown:?}");
    site.at(1900).await;
    assert_eq!(site.keys("alert/").await, [""; 0]);
}

#[tokio::test(start_paused = true)]
async fn the_series_of_a_removed_group_end_at_its_query_offset() {
    let rules = RULES.replace("name: g", "name: g\n  query_offset: 10m");
    let site = RulerSite::start(&rules);
    site.samples.add("up a", -1000, 4000, 1.0);
    site.at(200).await;
    site.reload(&rules.replace("name: g", "name: renamed"));
    site.at(400).await;
    let shown = site.samples.shown("job:up:sum");
    assert!(!shown[0].contains(":end"), "the renamed group continues the series: {shown:?}");
    site.reload("groups: []");
    site.at(500).await;
    let shown = site.samples.shown("job:up:sum");
    let end = shown[0].rsplit(' ').next().unwrap().strip_suffix(":end").unwrap();
    assert!((-200.0..-170.0).contains(&end.parse::<f64>().unwrap()), "{shown:?}");
}

#[tokio::test(start_paused = true)]
async fn a_rule_that_moves_to_a_smaller_query_offset_gets_no_staleness_marker() {
    let with_offset = |name: &str, offset: &str| {
        RULES.replace("name: g", &format!("name: {name}\n  query_offset: {offset}"))
    };
    let site = RulerSite::start(&with_offset("g", "3m"));
    site.samples.add("up a", -1000, 4000, 1.0);
    site.at(200).await;
    site.reload(&with_offset("renamed", "0s"));
    site.at(400).await;
    let shown = site.samples.shown("job:up:sum");
    assert!(!shown[0].contains(":end"), "{shown:?}");
}

#[tokio::test(start_paused = true)]
async fn the_alerts_of_a_prometheus_go_on_from_their_series() {
    let rules = RULES.replace("for: 1m", "for: 20m");
    let site = RulerSite::start(&rules);
    site.samples.add("up a", 0, 4000, 0.0);
    // It was active for half an hour, and evaluated until five minutes before the start.
    let since_s = (crate::testing::START_MS / 1000 - 2_100) as f64;
    let series = "ALERTS_FOR_STATE";
    let labels = [("__name__", series), ("alertname", "Down"), ("job", "a"), ("severity", "page")];
    site.samples.add_series(&labels, -2_100, -290, since_s);
    site.at(100).await;
    let alerts = site.get("/api/v1/alerts").await;
    assert_eq!(alerts["alerts"][0]["state"], "firing", "{alerts}");
    assert_eq!(alerts["alerts"][0]["activeAt"], "2025-12-31T23:25:00.000Z");
}

#[tokio::test(start_paused = true)]
async fn alerts_that_were_recorded_before_a_refusal_stay_active_and_end_with_their_cause() {
    // 500 alerts of 3 to 4 kB take two writes, and only the first one fits.
    let rule = format!(
        "{{alert: Down, expr: up == 0, for: 1h, annotations: {{text: {}}}}}",
        "x".repeat(3_000)
    );
    let rules = format!("groups: [{{name: g, rules: [{rule}]}}]");
    let site = RulerSite::start_with(&rules, &[Flaw::HasRoomFor(400, "alert/")]);
    for job in 0..500 {
        site.samples.add(&format!("up {job}"), 0, 90, 0.0);
        site.samples.add(&format!("up {job}"), 90, 135, 1.0);
    }
    site.at(40).await;
    let recorded = site.records.read("alert/").await.unwrap().records;
    assert!((1..=400).contains(&recorded.len()), "{}", recorded.len());
    site.at(85).await;
    let later = site.records.read("alert/").await.unwrap().records;
    assert!(later == recorded, "a refusal neither ends nor restarts them");
    let rules = site.get("/api/v1/rules").await;
    let error = rules["groups"][0]["rules"][0]["lastError"].as_str().unwrap();
    assert!(error.contains("too many rules, alerts or silences"), "{error}");
    assert!(site.parts.context.problems.has(ProblemKind::AlertsRefused));
    site.at(130).await;
    assert!(!site.parts.context.problems.has(ProblemKind::AlertsRefused));
    assert_eq!(site.keys("alert/").await.len(), 0);
    site.parts.context.tasks.stop();
}
