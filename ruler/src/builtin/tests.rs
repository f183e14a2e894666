//! Built-in alerts in a whole ruler, as problems come and go.

use cluster::records::{RecordWrite, Records};
use serde_json::Value;

use super::*;
use crate::records::packed::unpack;
use crate::testing::RulerSite;

const CONFIG: &str = "alertmanager_config: '{route: {receiver: a}, receivers: [{name: a}]}'";

/// The names of the firing alerts in Alertmanager's API.
async fn firing(site: &RulerSite) -> Vec<String> {
    let (_, text) = site.ask("GET", "/api/v2/alerts", "").await;
    let alerts: Vec<Value> = serde_json::from_str(&text).unwrap();
    alerts.iter().map(|it| it["labels"]["alertname"].as_str().unwrap().to_owned()).collect()
}

/// The states of the recorded alerts.
async fn recorded_states(site: &RulerSite) -> Vec<AlertState> {
    let records = site.records.read("builtin/anonymous/").await.unwrap().records;
    records.iter().map(|record| unpack::<Alert>(&record.value).unwrap().state).collect()
}

#[test]
fn each_alert_has_a_runbook() {
    let runbooks = std::fs::read_to_string(format!("../{RUNBOOKS}")).unwrap();
    let (_, section) = runbooks.split_once("\n## Built-in alerts\n").unwrap();
    let headings: Vec<_> = section.lines().filter_map(|line| line.strip_prefix("### ")).collect();
    assert_eq!(headings, DEFINITIONS.map(|definition| definition.name));
    for definition in &DEFINITIONS {
        let alert = definition.alert("", "http://varve.example/a", 0);
        let expected =
            format!("http://varve.example/a/{RUNBOOKS}#{}", definition.name.to_lowercase());
        assert_eq!(alert.annotations["runbook_url"], expected);
    }
}

#[tokio::test(start_paused = true)]
async fn an_alert_fires_as_long_as_its_problem_lasts() {
    let site = RulerSite::start("groups: []");
    site.set_problem(ProblemKind::ArchiveFailing, true);
    site.at(5).await;
    assert_eq!(firing(&site).await, ["VarveArchiveFailing"]);
    site.set_problem(ProblemKind::ArchiveFailing, false);
    site.at(10).await;
    assert_eq!(firing(&site).await, ["VarveArchiveFailing"], "it may come back at once");
    site.at(20).await;
    assert_eq!(firing(&site).await, [""; 0]);
}

#[tokio::test(start_paused = true)]
async fn an_alert_whose_problem_ends_with_a_restart_is_resolved() {
    let site = RulerSite::start("groups: []");
    assert_eq!(site.ask("POST", "/alerting/api/v1/alerts", CONFIG).await.0, 201);
    site.set_problem(ProblemKind::WritesRefused, true);
    site.at(70).await;
    let recorded = site.records.read("builtin/anonymous/").await.unwrap().records;
    assert_eq!(
        unpack::<Alert>(&recorded[0].value).unwrap().annotations["description"],
        "cause and remedy"
    );
    let next = site.restart("groups: []");
    next.at(100).await;
    assert_eq!(firing(&next).await, ["VarveWritesRefused"]);
    next.at(150).await;
    assert_eq!(firing(&next).await, [""; 0]);
    next.at(1100).await;
    assert_eq!((firing(&next).await, next.keys("builtin/").await), (vec![], vec![]));
}

#[tokio::test(start_paused = true)]
async fn the_end_of_an_alert_is_recorded_for_the_next_owner() {
    let site = RulerSite::start("groups: []");
    assert_eq!(site.ask("POST", "/alerting/api/v1/alerts", CONFIG).await.0, 201);
    site.set_problem(ProblemKind::QuorumLost, true);
    site.at(5).await;
    assert_eq!(recorded_states(&site).await, [AlertState::Firing]);
    site.set_problem(ProblemKind::QuorumLost, false);
    site.at(20).await;
    assert_eq!(recorded_states(&site).await, [AlertState::Inactive]);
    let next = site.restart("groups: []");
    next.at(100).await;
    let tenant = next.ruler.api.dispatcher.store.tenant(&TenantId::anonymous());
    let ended: Vec<bool> =
        tenant.alerts.read().alerts().map(|held| held.alert.ends_at_ms.is_some()).collect();
    assert_eq!(ended, [true]);
    next.set_problem(ProblemKind::QuorumLost, true);
    next.at(105).await;
    assert_eq!(recorded_states(&next).await, [AlertState::Firing]);
}

#[tokio::test(start_paused = true)]
async fn the_end_of_an_alert_that_only_an_isolated_ruler_knew_is_recorded() {
    let site = RulerSite::start("groups: []");
    assert_eq!(site.ask("POST", "/alerting/api/v1/alerts", CONFIG).await.0, 201);
    site.records.give_away("unit/notify/anonymous");
    site.records.set_fresh(false);
    site.set_problem(ProblemKind::WritesRefused, true);
    site.at(30).await;
    let alerts = site.get("/api/v1/alerts?builtin=true").await;
    assert_eq!(alerts["alerts"][0]["builtin"], true);
    site.set_problem(ProblemKind::WritesRefused, false);
    site.at(50).await;
    site.records.set_fresh(true);
    site.at(55).await;
    assert_eq!(recorded_states(&site).await, [AlertState::Inactive]);
}

#[tokio::test(start_paused = true)]
async fn an_alert_sent_without_a_lease_is_resolved_after_its_ruler_restarts() {
    let site = RulerSite::start("groups: []");
    assert_eq!(site.ask("POST", "/alerting/api/v1/alerts", CONFIG).await.0, 201);
    site.records.give_away("unit/notify/anonymous");
    site.records.set_fresh(false);
    site.set_problem(ProblemKind::QuorumLost, true);
    site.at(30).await;
    site.records.set_fresh(true);
    site.at(33).await;
    let next = site.restart("groups: []");
    next.records.take_back("unit/notify/anonymous");
    next.at(40).await;
    assert_eq!(firing(&next).await, ["VarveQuorumLost"]);
    next.at(120).await;
    assert_eq!(recorded_states(&next).await, [AlertState::Inactive]);
}

/// Records a firing alert, and then loses the tenant's configuration, as a restore without the secrets key does.
async fn site_with_an_unowned_alert() -> RulerSite {
    let site = RulerSite::start("groups: []");
    assert_eq!(site.ask("POST", "/alerting/api/v1/alerts", CONFIG).await.0, 201);
    site.set_problem(ProblemKind::QuorumLost, true);
    site.at(5).await;
    let deletes = vec!["unit/notify/anonymous".to_owned()];
    site.records.write(RecordWrite { deletes, ..RecordWrite::default() }).await.unwrap();
    assert_eq!(site.keys("owner/").await, [""; 0]);
    assert_eq!(recorded_states(&site).await, [AlertState::Firing]);
    site
}

#[tokio::test(start_paused = true)]
async fn an_alert_without_an_owner_ends_with_its_problem() {
    let site = site_with_an_unowned_alert().await;
    site.at(200).await;
    assert_eq!(firing(&site).await, ["VarveQuorumLost"]);
    site.set_problem(ProblemKind::QuorumLost, false);
    site.at(230).await;
    assert_eq!(firing(&site).await, [""; 0]);
}

#[tokio::test(start_paused = true)]
async fn a_restored_alert_without_an_owner_is_resolved_and_deleted() {
    let next = site_with_an_unowned_alert().await.restart("groups: []");
    next.at(30).await;
    assert_eq!(firing(&next).await, ["VarveQuorumLost"]);
    next.at(90).await;
    assert_eq!(firing(&next).await, [""; 0]);
    next.at(1100).await;
    assert_eq!(next.keys("builtin/").await, [""; 0]);
}

#[tokio::test(start_paused = true)]
async fn an_alert_of_an_unconfigured_tenant_writes_no_records() {
    let site = RulerSite::start("groups: []");
    site.set_problem(ProblemKind::ArchiveFailing, true);
    site.at(100).await;
    assert_eq!(firing(&site).await, ["VarveArchiveFailing"]);
    assert_eq!(site.keys("unit/").await, [""; 0]);
    assert_eq!(site.keys("builtin/").await, [""; 0]);
}

#[tokio::test(start_paused = true)]
async fn a_removed_node_may_run_for_five_minutes_without_an_alert() {
    let site = RulerSite::start("groups: []");
    site.set_problem(ProblemKind::NodeForgotten, true);
    site.at(200).await;
    site.set_problem(ProblemKind::NodeForgotten, false);
    site.at(250).await;
    site.set_problem(ProblemKind::NodeForgotten, true);
    site.at(540).await;
    assert_eq!(firing(&site).await, [""; 0], "the delay begins again for the next node");
    site.set_problem(ProblemKind::NodeForgotten, false);
    site.at(543).await;
    site.set_problem(ProblemKind::NodeForgotten, true);
    site.at(560).await;
    assert_eq!(firing(&site).await, ["VarveNodeForgotten"], "a short gap does not count");
}

#[tokio::test(start_paused = true)]
async fn the_alert_for_a_removed_node_keeps_firing_when_its_ruler_restarts() {
    let site = RulerSite::start("groups: []");
    assert_eq!(site.ask("POST", "/alerting/api/v1/alerts", CONFIG).await.0, 201);
    site.set_problem(ProblemKind::NodeForgotten, true);
    site.at(310).await;
    let next = site.restart("groups: []");
    next.set_problem(ProblemKind::NodeForgotten, true);
    for seconds in [400, 600, 700] {
        next.at(seconds).await;
        assert_eq!(firing(&next).await, ["VarveNodeForgotten"], "at {seconds} s");
    }
}

#[tokio::test(start_paused = true)]
async fn the_delay_for_a_removed_node_does_not_keep_other_alerts_firing() {
    let site = RulerSite::start("groups: []");
    assert_eq!(site.ask("POST", "/alerting/api/v1/alerts", CONFIG).await.0, 201);
    site.set_problem(ProblemKind::WritesRefused, true);
    site.at(70).await;
    let next = site.restart("groups: []");
    next.set_problem(ProblemKind::NodeForgotten, true);
    next.at(150).await;
    assert_eq!(firing(&next).await, [""; 0]);
}
