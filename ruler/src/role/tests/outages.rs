//! Alerts while samples cannot be stored, and afterwards.

use chassis::problems::ProblemKind;

use crate::testing::RulerSite;

const RULES: &str = "
groups:
- name: g
  rules:
  - {alert: Down, expr: up == 0}
  - {alert: Absent, expr: absent(sent)}
  - {record: sent_missing, expr: absent(sent)}
  - {alert: RecordedAbsent, expr: sent_missing == 1}
";

/// The names of the active alerts, each with its job if it has one.
async fn active(site: &RulerSite) -> Vec<String> {
    let alerts = site.get("/api/v1/alerts").await;
    let names = alerts["alerts"].as_array().unwrap().iter().map(|alert| {
        let label = |name: &str| alert["labels"][name].as_str().unwrap_or_default();
        format!("{} {}", label("alertname"), label("job")).trim().to_owned()
    });
    let mut names: Vec<String> = names.collect();
    names.sort();
    names
}

/// A ruler 100 seconds after its start, when the samples of its series stop.
async fn before_the_outage() -> RulerSite {
    let site = RulerSite::start(RULES);
    site.samples.add("up a", 0, 100, 0.0);
    site.samples.add("sent", 0, 100, 1.0);
    site.at(100).await;
    assert_eq!(active(&site).await, ["Down a"]);
    site
}

#[tokio::test(start_paused = true)]
async fn refused_writes_end_no_alert_and_only_samples_begin_one() {
    let site = before_the_outage().await;
    site.set_problem(ProblemKind::WritesRefused, true);
    // Another partition still takes writes.
    site.samples.add("up b", 600, 700, 0.0);
    site.at(1200).await;
    assert_eq!(active(&site).await, ["Down a", "Down b"]);
    site.set_problem(ProblemKind::WritesRefused, false);
    site.samples.add("up a", 1260, 2000, 1.0);
    site.samples.add("sent", 1260, 2000, 1.0);
    site.at(1490).await;
    assert_eq!(active(&site).await, ["Down a", "Down b"]);
    site.at(1560).await;
    assert_eq!(active(&site).await, [""; 0]);
}

#[tokio::test(start_paused = true)]
async fn after_downtime_alerts_wait_for_their_series_but_not_for_ever() {
    let site = before_the_outage().await;
    site.parts.context.tasks.stop();
    site.at(700).await;
    let next = site.restart(RULES);
    next.at(990).await;
    assert_eq!(active(&next).await, ["Down a"]);
    next.at(2400).await;
    let waiting = active(&next).await;
    assert!(
        waiting.contains(&"Down a".into()) && !waiting.contains(&"Absent".into()),
        "{waiting:?}"
    );
    next.at(2600).await;
    assert_eq!(active(&next).await, ["Absent", "RecordedAbsent"]);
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
async fn while_targets_are_not_scraped_alerts_begin_and_end_only_by_their_own_series() {
    let site = before_the_outage().await;
    site.set_problem(ProblemKind::DiscoveryFailing, true);
    site.samples.add("up b", 100, 600, 0.0);
    site.samples.add("up b", 600, 2000, 1.0);
    site.at(590).await;
    assert_eq!(active(&site).await, ["Absent", "Down a", "Down b", "RecordedAbsent"]);
    site.samples.add("sent", 600, 2000, 1.0);
    site.at(700).await;
    assert_eq!(active(&site).await, ["Absent", "Down a", "RecordedAbsent"]);
    // Scrapes take a while to resume after the restart that corrects the configuration.
    let next = site.restart(RULES);
    next.at(980).await;
    assert_eq!(active(&next).await, ["Absent", "Down a", "RecordedAbsent"]);
    next.at(1040).await;
    assert_eq!(active(&next).await, [""; 0]);
}

#[tokio::test(start_paused = true)]
async fn a_delete_holds_the_alerts_of_its_tenant_until_its_record_expires() {
    for (tenant, is_held) in [("anonymous", true), ("other", false)] {
        let site = before_the_outage().await;
        site.at(380).await;
        let until_ms = site.parts.context.clock.now_ms() + 150_000;
        let puts = vec![(format!("deleted/{tenant}/{until_ms}"), "1".into())];
        site.parts
            .records
            .write(model::records::RecordWrite { puts, ..Default::default() })
            .await
            .unwrap();
        site.at(500).await;
        assert_eq!(active(&site).await.contains(&"Down a".to_owned()), is_held);
        site.at(570).await;
        assert_eq!(active(&site).await, ["Absent", "RecordedAbsent"]);
        site.parts.context.tasks.stop();
    }
}

#[tokio::test(start_paused = true)]
async fn refused_series_hold_only_the_alerts_of_their_tenant() {
    for (tenant, is_held) in [("anonymous", true), ("other", false)] {
        let site = before_the_outage().await;
        site.at(380).await;
        site.parts.context.problems.refused_series().note(tenant, "the limit".to_owned());
        site.at(500).await;
        assert_eq!(active(&site).await.contains(&"Down a".to_owned()), is_held);
        site.at(570).await;
        assert_eq!(active(&site).await, ["Absent", "RecordedAbsent"]);
        site.parts.context.tasks.stop();
    }
}

#[tokio::test(start_paused = true)]
async fn a_lasting_outage_of_some_partitions_delays_real_alerts_by_ten_minutes() {
    let site = RulerSite::start(
        "
groups:
- name: g
  rules:
  - {alert: Errors, expr: 'avg_over_time(errors[1m]) > 1'}
  - {alert: Stopped, expr: 'time() - max_over_time(timestamp(stopped)[1h:1m]) > 400'}
  - {alert: TooFew, expr: count(errors) < 2}
  - {record: stopped_missing, expr: absent(stopped)}
  - {alert: RecordedAbsent, expr: stopped_missing == 1}
",
    );
    site.samples.add("errors a", 0, 100, 0.0);
    site.samples.add("errors b", 0, 100, 0.0);
    site.samples.add("stopped", 0, 100, 0.0);
    site.at(100).await;
    site.set_problem(ProblemKind::WritesRefused, true);
    // Its partition still takes writes.
    site.samples.add("errors a", 200, 2000, 5.0);
    site.at(790).await;
    assert_eq!(active(&site).await, [""; 0]);
    site.at(840).await;
    assert_eq!(active(&site).await, ["Errors a"]);
    site.at(1900).await;
    assert_eq!(active(&site).await, ["Errors a"]);
}

#[tokio::test(start_paused = true)]
async fn during_a_restore_missing_history_neither_resolves_nor_raises_an_alert() {
    let site = before_the_outage().await;
    site.set_problem(ProblemKind::RestoreInProgress, true);
    site.samples.add("up b", 600, 1000, 0.0);
    site.at(1500).await;
    assert_eq!(active(&site).await, ["Down a", "Down b"]);
    site.set_problem(ProblemKind::RestoreInProgress, false);
    site.at(1900).await;
    assert_eq!(active(&site).await, ["Absent", "RecordedAbsent"]);
}

#[tokio::test(start_paused = true)]
async fn a_query_that_outlasts_the_restore_resolves_no_alert() {
    let site = RulerSite::start("groups: [{name: g, rules: [{alert: Down, expr: up == 0}]}]");
    site.samples.add("up a", 0, 100, 0.0);
    site.at(100).await;
    site.set_problem(ProblemKind::RestoreInProgress, true);
    site.at(600).await;
    let (before, gate) = (site.get("/api/v1/alerts").await, site.samples.gate.lock().await);
    site.at(661).await;
    site.samples.add("up a", 500, 900, 0.0);
    site.set_problem(ProblemKind::RestoreInProgress, false);
    drop(gate);
    site.at(800).await;
    assert_eq!(active(&site).await, ["Down a"]);
    assert_eq!(site.get("/api/v1/alerts").await, before);
}
