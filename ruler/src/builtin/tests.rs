//! Built-in alerts in a whole ruler, as problems come and go.

use cluster::records::Records;
use serde_json::Value;

use super::*;
use crate::packed::unpack;
use crate::testing::RulerSite;

const CONFIG: &str = "alertmanager_config: '{route: {receiver: a}, receivers: [{name: a}]}'";

/// The names of the firing alerts in Alertmanager's API.
async fn firing(site: &RulerSite) -> Vec<String> {
    let (_, text) = site.ask("GET", "/api/v2/alerts", "").await;
    let alerts: Vec<Value> = serde_json::from_str(&text).unwrap();
    alerts.iter().map(|it| it["labels"]["alertname"].as_str().unwrap().to_owned()).collect()
}

#[test]
fn each_alert_has_a_runbook() {
    let runbooks = std::fs::read_to_string(format!("../{RUNBOOKS}")).unwrap();
    let (_, section) = runbooks.split_once("\n## Built-in alerts\n").unwrap();
    let headings: Vec<_> = section.lines().filter_map(|line| line.strip_prefix("### ")).collect();
    assert_eq!(headings, DEFINITIONS.map(|definition| definition.name));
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
    next.at(140).await;
    assert_eq!((firing(&next).await, next.keys("builtin/").await), (vec![], vec![]));
}
