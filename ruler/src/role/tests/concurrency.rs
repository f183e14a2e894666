//! Concurrent evaluation of independent rules.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use chassis::problems::ProblemKind;

use crate::config::Config;
use crate::offload::INLINE_ITEMS_MAX;
use crate::rules::turns::PENDING_RESULTS_MAX;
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
    // The regular turns, and those for fast rules.
    let expected = PENDING_RESULTS_MAX + 2 * Config::default().evaluations();
    assert_eq!(concurrent_writes("record", "rule").await, expected);
    assert_eq!(concurrent_writes("alert", "firing").await, expected);
}

#[tokio::test(start_paused = true)]
async fn skipped_evaluations_are_a_problem_until_the_group_is_fast_again() {
    let site =
        RulerSite::start("groups: [{name: g, interval: 2s, rules: [{record: r, expr: up}]}]");
    site.samples.add("up a", 0, 900, 1.0);
    for (write_s, until_s, expected) in [(3, 200, false), (5, 300, true), (1, 320, false)] {
        *site.samples.write_delay.lock() = Some(Duration::from_secs(write_s));
        site.at(until_s).await;
        assert_eq!(site.parts.context.problems.has(ProblemKind::EvaluationsSkipped), expected);
    }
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

/// Whether a rule of this kind starts a blocking thread for so many `series`. It exceeds its group's limit, and so writes nothing.
fn uses_blocking_thread(kind: &str, series: usize) -> bool {
    let threads = Arc::new(AtomicUsize::new(0));
    let started = Arc::clone(&threads);
    let mut runtime = tokio::runtime::Builder::new_multi_thread();
    runtime.worker_threads(1).enable_all().on_thread_start(move || {
        started.fetch_add(1, Ordering::Relaxed);
    });
    runtime.build().unwrap().block_on(async {
        let rules = format!("[{{{kind}: r, expr: up}}]");
        let group = format!("{{name: g, interval: 100ms, limit: 1, rules: {rules}}}");
        let site = RulerSite::start(&format!("groups: [{group}]"));
        for job in 0..series {
            site.samples.add(&format!("up {job}"), -1, 0, 1.0);
        }
        let expected = format!("exceeded limit of 1 with {series} ");
        let mut polls = tokio::time::interval(Duration::from_millis(20));
        let begun = polls.tick().await;
        while !site.ask("GET", "/api/v1/rules", "").await.1.contains(&expected) {
            assert!(begun.elapsed() < Duration::from_secs(60), "the rule was not evaluated");
            polls.tick().await;
        }
        site.parts.context.tasks.stop();
    });
    threads.load(Ordering::Relaxed) > 1
}

#[test]
fn only_large_results_are_processed_on_a_blocking_thread() {
    for kind in ["alert", "record"] {
        assert!(uses_blocking_thread(kind, INLINE_ITEMS_MAX + 1), "{kind}");
        assert!(!uses_blocking_thread(kind, 2), "{kind}");
    }
}

/// Thirty groups with five rules of this definition each, and a fast alert in the same file.
fn beside_slow_groups(definition: &str) -> RulerSite {
    let rules: Vec<_> = (0..5).map(|i| format!("{{alert: Slow{i}, {definition}}}")).collect();
    let rules = rules.join(", ");
    let groups: Vec<_> =
        (0..30).map(|i| format!("{{name: g{i}, interval: 2s, rules: [{rules}]}}")).collect();
    let fast = "{name: fast, interval: 2s, rules: [{alert: Outage, expr: outage}]}";
    RulerSite::start(&format!("groups: [{}, {fast}]", groups.join(", ")))
}

#[tokio::test(start_paused = true)]
async fn rules_that_time_out_do_not_delay_the_alert_of_another_group() {
    let in_template = r#"expr: vector(1), labels: {a: '{{ query "latency" }}'}"#;
    // Slow from their first evaluation, suddenly slow, after their first timeouts, and slow in a template.
    for (definition, slow_s, outage_s) in [
        ("expr: latency", 0, 1_i64),
        ("expr: latency", 4, 6),
        ("expr: latency", 0, 130),
        (in_template, 0, 3),
    ] {
        let site = beside_slow_groups(definition);
        site.samples.add("outage a", outage_s, 900, 1.0);
        site.at(slow_s).await;
        *site.samples.slow_text.lock() = Some("latency");
        site.at(outage_s.unsigned_abs() + 6).await;
        let alerts = site.keys("alert/").await;
        assert!(
            alerts.iter().any(|key| key.contains("Outage")),
            "{definition} {slow_s} {outage_s}"
        );
        site.parts.context.tasks.stop();
    }
}
