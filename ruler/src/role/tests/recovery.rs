//! A running ruler whose cluster loses its records.

use cluster::records::{Record, RecordWrite, Records};

use super::RULES;
use crate::node_files::RulerSettings;
use crate::routing::AlertmanagerFile;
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
