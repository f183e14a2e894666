//! Alerts on recent samples, beside rules that read an archive which hangs.

use chassis::problems::ProblemKind;
use serde_json::Value;

use crate::question::RulerQuestion;
use crate::records::packed::{pack, unpack};
use crate::testing::{RulerSite, START_MS};

const DOWN: &str = "{alert: Down, expr: up == 0}";

/// So many recording rules that hang.
fn hanging(count: usize) -> String {
    let rules = (0..count).map(|i| format!("{{record: r{i}, expr: 'avg_over_time(up[30d])'}}"));
    rules.collect::<Vec<_>>().join(", ")
}

#[tokio::test(start_paused = true)]
async fn rules_that_read_the_archive_leave_turns_to_others() {
    let old = format!("{{name: old, rules: [{}]}}", hanging(40));
    let site = RulerSite::start(&format!("groups: [{old}, {{name: g, rules: [{DOWN}]}}]"));
    site.samples.add("up a", 600, 900, 0.0);
    site.at(640).await;
    assert_eq!(site.keys("alert/").await.len(), 1);
}

#[tokio::test(start_paused = true)]
async fn a_group_does_not_wait_long_for_an_archive_that_is_known_to_fail() {
    let site = RulerSite::start(&format!("groups: [{{name: g, rules: [{DOWN}, {}]}}]", hanging(2)));
    site.set_problem(ProblemKind::ArchiveFailing, true);
    site.samples.add("up a", 45, 900, 0.0);
    site.at(100).await;
    assert_eq!(site.keys("alert/").await.len(), 1);
}

#[tokio::test(start_paused = true)]
async fn the_alerts_of_a_group_that_hangs_do_not_expire_in_alertmanagers() {
    let site =
        RulerSite::start(&format!("groups: [{{name: g, rules: [{DOWN}, {}]}}]", hanging(20)));
    site.samples.add("up a", 0, 2000, 0.0);
    let mut ends_at_ms = 0;
    for at_s in (5..900).step_by(5) {
        site.at(at_s).await;
        // As a ruler does that has Alertmanagers.
        let answer = site.ruler.answer(pack(&RulerQuestion::Alerts)).await.unwrap();
        let alerts: Vec<Value> = unpack(&answer).unwrap();
        ends_at_ms = alerts.last().map_or(ends_at_ms, |it| it["endsAtMs"].as_i64().unwrap());
        let now_ms = START_MS + i64::try_from(at_s).unwrap() * 1000;
        assert!(at_s < 60 || ends_at_ms > now_ms, "expired after {at_s} s");
    }
}
