//! Concurrent evaluation of independent rules.

use std::time::Duration;

use crate::config::Config;
use crate::rules::PENDING_RESULTS_MAX;
use crate::testing::RulerSite;

/// How many of 400 rules of this kind have stored a series with `text` after the time of one write.
async fn concurrent_writes(kind: &str, text: &str) -> usize {
    let rules: Vec<_> = (0..400).map(|i| format!("{{{kind}: rule{i}, expr: up}}")).collect();
    // One group evaluates at most 64 rules at a time.
    let group =
        |(i, rules): (usize, &[String])| format!("{{name: g{i}, rules: [{}]}}", rules.join(", "));
    let groups: Vec<_> = rules.chunks(50).enumerate().map(group).collect();
    let site = RulerSite::start(&format!("groups: [{}]", groups.join(", ")));
    site.samples.add("up a", 0, 200, 1.0);
    *site.samples.write_delay.lock() = Some(Duration::from_secs(100));
    site.at(190).await;
    site.parts.context.tasks.stop();
    site.samples.shown(text).len()
}

#[tokio::test(start_paused = true)]
async fn a_limited_number_of_rules_wait_for_their_writes_without_delaying_others() {
    let expected = PENDING_RESULTS_MAX + Config::default().evaluations_max;
    assert_eq!(concurrent_writes("record", "rule").await, expected);
    assert_eq!(concurrent_writes("alert", "firing").await, expected);
}

#[tokio::test(start_paused = true)]
async fn independent_rules_of_a_group_run_in_separate_tasks() {
    let rules: Vec<_> = (0..4).map(|i| format!("{{alert: rule{i}, expr: up}}")).collect();
    let site = RulerSite::start(&format!("groups: [{{name: g, rules: [{}]}}]", rules.join(", ")));
    site.at(120).await;
    site.samples.query_tasks.lock().clear();
    // One evaluation interval.
    site.at(150).await;
    assert_eq!(site.samples.query_tasks.lock().len(), rules.len());
}
