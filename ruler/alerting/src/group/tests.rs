//! When groups are due, and which of their rules may run together.

use expect_test::expect;
use model::TenantId;
use proptest::prelude::{any, prop, prop_assert, prop_assert_eq, proptest};

use super::*;
use crate::posted_alert::Fingerprint;
use crate::rule_file::{RuleFile, RuleFileOptions};

/// A group of rules, each of which is `NAME EXPRESSION`. Alerts begin with a capital letter.
fn group(rules: &[&str]) -> RuleGroup {
    let rule = |rule: &&str| {
        let (name, expression) = rule.split_once(' ').unwrap();
        let kind = if name.starts_with(char::is_uppercase) { "alert" } else { "record" };
        format!("  - {kind}: {name}\n    expr: '{expression}'\n")
    };
    let text = rules.iter().map(rule).collect::<String>();
    read(&format!("groups:\n- name: g\n  rules:\n{text}"))
}

fn read(text: &str) -> RuleGroup {
    RuleFile::read("rules.yml", text, &RuleFileOptions::default()).unwrap().groups.remove(0)
}

/// The batches as `0-1 2`.
fn batches(group: &RuleGroup) -> String {
    let shown = group.batches().into_iter().map(|batch| match batch.len() {
        1 => batch.start.to_string(),
        _ => format!("{}-{}", batch.start, batch.end - 1),
    });
    shown.collect::<Vec<_>>().join(" ")
}

#[test]
fn rules_that_do_not_need_each_other_are_evaluated_together() {
    for (rules, expected) in [
        (&[][..], ""),
        (&["a up"], "0"),
        (&["a up", "b up", "C up", "D up"], "0-3"),
        (&["a up", "b a", "c b"], "0 1 2"),
        (&["a up", "b up", "c a + b", "d up"], "0-1 2-3"),
        // Each rule sees what the earlier ones have written, and nothing of the later ones.
        (&["a rate(b[5m])", "b up"], "0 1"),
        (&["a up", "b sum_over_time(a[5m:1m])"], "0 1"),
        (&["a up", "b {__name__=~\"a|c\"}"], "0 1"),
        (&["a up", "b {__name__=~\"c.*\"}"], "0-1"),
        (&["a up", "b up", "c {job=\"x\"}", "d up", "e up"], "0-1 2 3-4"),
        // Alerts are series, too.
        (&["A up", "B up", "c ALERTS{alertname=\"A\"}"], "0-1 2"),
        (&["A up", "B up", "c ALERTS{alertname=\"C\"}"], "0-2"),
        (&["A up", "b ALERTS_FOR_STATE"], "0 1"),
        (&["a up", "b ALERTS"], "0-1"),
        (&["a up", "a down"], "0 1"),
    ] {
        assert_eq!(batches(&group(rules)), expected, "{rules:?}");
    }
}

#[test]
fn labels_tell_what_a_selector_cannot_read() {
    let text = |labels: &str, expression: &str| {
        format!(
            "groups: [{{name: g, rules: [{{record: a, expr: x, labels: {{{labels}}}}}, \
             {{record: b, expr: '{expression}'}}]}}]"
        )
    };
    for (labels, expression, expected) in [
        ("job: x", r#"a{job="x"}"#, "0 1"),
        ("job: x", r#"a{job="y"}"#, "0-1"),
        ("job: ''", r#"a{job!=""}"#, "0-1"),
        ("floor: '1'", r#"a{job="y"}"#, "0 1"),
        ("job: x", r#"{job=~"y|z"}"#, "0-1"),
    ] {
        assert_eq!(batches(&read(&text(labels, expression))), expected, "{labels} {expression}");
    }
    let with_query = "groups: [{name: g, rules: [{record: a, expr: x}, {alert: B, expr: x, \
        annotations: {all: '{{ range query \"a\" }}{{ end }}'}}]}]";
    assert_eq!(batches(&read(with_query)), "0 1", "a template may read anything");
}

#[test]
fn no_batch_is_longer_than_what_is_worth_comparing() {
    let rules: Vec<_> = (0..150).map(|i| format!("r{i} up")).collect();
    let rules: Vec<_> = rules.iter().map(String::as_str).collect();
    assert_eq!(batches(&group(&rules)), "0-63 64-127 128-149");
}

#[test]
fn a_rule_keeps_its_key_while_name_and_labels_stay() {
    let keys = |text: &str| read(text).rule_keys();
    let rules = |a: &str, b: &str, c: &str| {
        format!("groups: [{{name: g, rules: [{{alert: A, {a}}}, {{alert: A, {b}}}, {{{c}}}]}}]")
    };
    let before = keys(&rules("expr: x", "expr: y", "alert: B, expr: x, labels: {a: b}"));
    let after = keys(&rules("expr: z, for: 1h", "expr: y", "alert: B, expr: x, labels: {a: c}"));
    assert_eq!(before[..2], after[..2]);
    assert_ne!(before[2], after[2]);
    assert_eq!(before[1], format!("{}-2", before[0]), "equal ones are counted");
    expect!["A-e12ef9d2eb86ceeb"].assert_eq(&before[0]);
}

#[test]
fn a_group_is_written_as_it_stands_in_files() {
    let text = "groups:\n- name: g\n  interval: 90s\n  query_offset: 0s\n  limit: 5\n  labels: {team: a, severity: page}\n  rules:\n\
        \x20 - {record: 'a:b', expr: sum(up)}\n\
        \x20 - {alert: A, expr: up == 0, for: 1h, keep_firing_for: 5m, labels: {severity: info}, annotations: {x: '{{ $value }}'}}\n";
    let yaml = read(text).to_yaml();
    expect![[r#"
        name: g
        interval: 1m30s
        query_offset: 0s
        limit: 5
        rules:
        - record: a:b
          expr: sum(up)
          labels:
            severity: page
            team: a
        - alert: A
          expr: up == 0
          for: 1h
          keep_firing_for: 5m
          labels:
            severity: info
            team: a
          annotations:
            x: "{{ $value }}"
    "#]]
    .assert_eq(&yaml);
    let again = RuleGroup::read(&yaml, &RuleFileOptions::default()).unwrap();
    assert_eq!(again.to_yaml(), yaml);
}

#[test]
fn durations_of_a_stored_group_have_the_same_text_in_all_versions() {
    for interval in ["30m", "1h", "1h30m", "1d", "24h1s", "25h", "169h30m", "2w"] {
        let text = format!(
            "groups:\n- {{name: g, interval: {interval}, rules: [{{record: a, expr: up}}]}}"
        );
        let yaml = read(&text).to_yaml();
        assert!(yaml.contains(&format!("interval: {interval}\n")), "{yaml}");
    }
}

fn id(tenant: &str, namespace: &str, name: &str) -> RuleGroupId {
    let tenant = TenantId::new(tenant).unwrap();
    RuleGroupId { tenant, namespace: namespace.to_owned(), name: name.to_owned() }
}

#[test]
fn the_slots_of_a_group_are_the_same_everywhere() {
    let group = id("anonymous", "/etc/rules.yml", "node");
    let minute = Duration::from_secs(60);
    let first = group.next_slot(minute, 0);
    expect!["21023"].assert_eq(&first.to_string());
    assert_eq!(group.next_slot(minute, first - 1), first);
    assert_eq!(group.next_slot(minute, first), first + 60_000, "a slot comes once");
    for other in [id("b", "/etc/rules.yml", "node"), id("anonymous", "/etc/rules.ymln", "ode")] {
        assert_ne!(other.next_slot(minute, 0), first, "{other}");
    }
}

#[test]
fn keys_of_records_lead_back_to_the_group() {
    let group = id("anonymous", "/etc/rules.yml", "disk full");
    assert_eq!(group.unit(), "unit/rules/anonymous/%2Fetc%2Frules.yml/disk%20full");
    assert_eq!(RuleGroupId::from_unit(&group.unit()), Some(group.clone()));
    assert_eq!(RuleGroupId::from_unit("unit/notify/anonymous"), None);
    let key = group.alert("A-1", Fingerprint(255));
    assert_eq!(key, "alert/anonymous/%2Fetc%2Frules.yml/disk%20full/A-1/00000000000000ff");
    assert!(key.starts_with(&group.alerts()));
}

proptest! {
    #[test]
    fn the_next_slot_is_less_than_an_interval_away(
        name in "[a-z]{0,5}", interval_ms in 1..100_000_u64, after_ms in 0..10_000_000_000_000_i64
    ) {
        let (group, interval) = (id("a", "", &name), Duration::from_millis(interval_ms));
        let next = group.next_slot(interval, after_ms);
        let interval_ms = i64::try_from(interval_ms).unwrap();
        prop_assert!(after_ms < next && next <= after_ms + interval_ms);
        prop_assert_eq!(group.next_slot(interval, next), next + interval_ms);
    }

    #[test]
    fn any_texts_come_back_from_yaml(
        name in "[^{}]{1,20}", texts in prop::collection::btree_map("[a-z]{1,5}", any::<String>(), 0..4)
    ) {
        let expression = Arc::new(Expression::parse("up", Default::default()).unwrap());
        let rule = RecordingRule { name: name.clone(), expression, labels: texts };
        let rules = vec![Rule::Recording(rule)];
        let (interval, query_offset, limit) = (None, None, 0);
        let group = RuleGroup { name, interval, query_offset, limit, reads_sources: false, allows_partial_response: false, rules };
        let again = RuleGroup::read(&group.to_yaml(), &RuleFileOptions::default()).unwrap();
        prop_assert_eq!(&again.name, &group.name);
        prop_assert_eq!(again.rules[0].labels(), group.rules[0].labels());
        prop_assert_eq!(again.rules[0].name(), group.rules[0].name());
    }
}

#[test]
fn only_a_group_that_reads_sources_allows_a_partial_response() {
    for (keys, expected) in [
        ("sources: all", false),
        ("sources: all, partial_response_strategy: warn", true),
        ("sources: all, partial_response_strategy: WARN", true),
        ("sources: all, partial_response_strategy: abort", false),
        ("sources: all, partial_response_strategy: [warn]", false),
        ("partial_response_strategy: warn", false),
    ] {
        let read = |text: &str| RuleGroup::read(text, &RuleFileOptions::default()).unwrap();
        let group = read(&format!("{{name: g, {keys}}}"));
        assert_eq!(read(&group.to_yaml()).allows_partial_response, expected, "{keys}");
    }
}

#[test]
fn sources_are_local_or_all() {
    let read = |text: &str| RuleGroup::read(text, &RuleFileOptions::default());
    for (value, expected) in [("all", true), ("local", false), ("null", false)] {
        let group = read(&format!("{{name: g, sources: {value}}}")).unwrap();
        assert_eq!(read(&group.to_yaml()).unwrap().reads_sources, expected);
        assert_eq!(group.to_yaml().contains("sources"), expected);
    }
    let error = |text| read(text).unwrap_err().remove(0).text;
    assert_eq!(error("{name: g, sources: eu}"), r#"'sources' must be 'local' or 'all', not "eu""#);
    assert_eq!(error("{name: g, sources: [eu]}"), "'sources' must be a string, not a list");
}
