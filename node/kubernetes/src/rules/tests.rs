//! PrometheusRule objects, and the groups that they become.

use std::time::Duration;

use model::TenantId;

use super::*;
use crate::object::{Kind, ObjectId};

fn translated(groups: &Value, policy: &Policy) -> Result<Translation<RuleObject>, Invalid> {
    let (namespace, name) = ("shop".to_owned(), "rules".to_owned());
    let id = ObjectId { kind: Kind::PrometheusRule, namespace, name };
    translate(&Resource { id, spec: json!({ "groups": groups }) }, policy)
}

/// The group `g`, as a ruler reads it.
fn group_of(object: &RuleObject) -> RuleGroup {
    RuleGroup::read(&object.groups["g"], &RuleFileOptions::default()).unwrap()
}

fn enforcing(is_trusted: bool) -> Policy {
    Policy { is_trusted, enforced_namespace_label: Some("ns".to_owned()), ..Policy::default() }
}

#[test]
fn every_field_of_the_definition_is_applied_or_reported() {
    let summary = "line\n\t\"two\": ü 🔥 # {{ $value }}";
    let groups = json!([{
        "name": "g", "interval": "", "query_offset": "30s", "limit": 7, "labels": {"team": "a"},
        "partial_response_strategy": "Warn",
        "rules": [
            {"record": "one", "expr": 1, "for": ""},
            {"alert": "Down", "expr": "up == 0", "for": "1m", "keep_firing_for": "2m",
             "labels": {"team": "b"}, "annotations": {"summary": summary}},
        ],
    }]);
    let tenant = TenantId::new("team").ok();
    let policy = Policy { tenant: tenant.clone(), ..Policy::default() };
    let Translation { value, warnings } = translated(&groups, &policy).unwrap();
    assert_eq!((&value.tenant, value.group_count()), (&tenant, 1));
    let group = group_of(&value);
    let seconds = Duration::from_secs;
    assert_eq!((group.interval, group.query_offset, group.limit), (None, Some(seconds(30)), 7));
    let [Rule::Recording(one), Rule::Alerting(down)] = &group.rules[..] else {
        panic!("{group:?}")
    };
    assert_eq!((one.expression.text(), one.labels["team"].as_str()), ("1", "a"));
    assert_eq!((down.for_duration, down.keep_firing_for), (seconds(60), seconds(120)));
    assert_eq!((down.labels["team"].text(), down.annotations["summary"].text()), ("b", summary));
    let [warning] = &warnings[..] else { panic!("{warnings:?}") };
    let expected = r#"spec.groups[0]: group "g": partial_response_strategy has no effect"#;
    assert!(warning.starts_with(expected), "{warning}");
}

#[test]
fn an_error_names_the_group_and_the_rule() {
    let valid = json!({"name": "first", "rules": []});
    let with_rule = |rule: Value| json!({"name": "g", "rules": [rule]});
    for (group, expected) in [
        (with_rule(json!({"alert": "A", "expr": "up +"})), r#"group "g", rule 1, "A": could not"#),
        (with_rule(json!({"record": "r"})), r#"group "g", rule 1, "r": field 'expr'"#),
        (json!({"name": "g", "interval": "soon"}), r#"group "g": "#),
        (json!({"name": "g", "source_tenants": ["b"]}), r#"group "g": field source_tenants"#),
        (valid.clone(), r#"another group is also named "first""#),
    ] {
        let error = translated(&json!([valid, group]), &Policy::default()).err();
        let Some(Invalid::Field { path, reason }) = error else { panic!("{group}") };
        assert!(path.starts_with("spec.groups[1]") && reason.starts_with(expected), "{reason}");
    }
    assert!(translated(&json!("text"), &Policy::default()).is_err());
    assert_eq!(translated(&Value::Null, &Policy::default()).unwrap().value.group_count(), 0);
}

#[test]
fn only_a_trusted_object_may_name_sources_or_tenants() {
    let rule = json!({"record": "r", "expr": "up"});
    for group in [
        json!({"name": "g", "sources": "all", "rules": [rule]}),
        json!({"name": "g", "labels": {"__tenant_id__": "b"}, "rules": [rule]}),
        json!({"name": "g", "rules": [{"record": "r", "expr": "up{__tenant_id__='b'}"}]}),
    ] {
        let groups = json!([group]);
        let error = translated(&groups, &Policy::default()).err();
        assert!(matches!(error, Some(Invalid::Untrusted { .. })), "{group}");
        assert!(translated(&groups, &enforcing(true)).is_ok(), "{group}");
    }
}

#[test]
fn the_namespace_label_is_enforced_unless_the_namespace_is_trusted() {
    let groups = json!([{"name": "g", "rules": [
        {"record": "r", "expr": "sum(up)", "labels": {"ns": ""}},
        {"alert": "A", "expr": "up{ns='other'}", "labels": {"ns": "{{ $labels.job }}"}},
    ]}]);
    let shown = |object: &RuleObject| {
        let show = |rule: &Rule| format!("{} {}", rule.expression().text(), rule.labels()["ns"]);
        group_of(object).rules.iter().map(show).collect::<Vec<_>>()
    };
    let Translation { value, warnings } = translated(&groups, &enforcing(false)).unwrap();
    assert_eq!(shown(&value), [r#"sum(up{ns="shop"}) shop"#, r#"up{ns="shop"} shop"#]);
    assert_eq!(value.enforced_label.map(|label| label.value).as_deref(), Some("shop"));
    assert!(warnings.len() == 1 && warnings[0].contains(r#"rule 2, "A""#), "{warnings:?}");

    let trusted = translated(&groups, &enforcing(true)).unwrap().value;
    assert_eq!(shown(&trusted), ["sum(up) ", "up{ns='other'} {{ $labels.job }}"]);
    assert_eq!(trusted.enforced_label, None);

    let info = json!([{"name": "g", "rules": [{"record": "r", "expr": "info(up)"}]}]);
    assert!(translated(&info, &enforcing(false)).is_err());
    assert!(translated(&info, &Policy::default()).is_ok());
}

#[test]
fn only_a_trusted_group_is_evaluated_more_than_once_a_second() {
    let groups = |interval| json!([{"name": "g", "interval": interval, "rules": []}]);
    assert!(translated(&groups("1s"), &enforcing(false)).is_ok());
    assert!(translated(&groups("10ms"), &enforcing(true)).is_ok());
    let result = translated(&groups("10ms"), &enforcing(false));
    assert!(matches!(result, Err(Invalid::Untrusted { .. })));
}
