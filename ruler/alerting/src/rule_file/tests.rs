//! The cases of Prometheus' `model/rulefmt/rulefmt_test.go` are among these.

mod shipped;

use expect_test::{Expect, expect};
use proptest::prelude::{any, proptest};

use super::*;
use crate::group::Rule;

fn read(text: &str) -> Result<RuleFile, Vec<RuleFileError>> {
    RuleFile::read("r.yml", text, &RuleFileOptions::default())
}

#[expect(clippy::needless_pass_by_value, reason = "as expect! gives it")]
fn check(text: &str, expected: Expect) {
    let errors = read(text).err().unwrap_or_default();
    let lines: Vec<_> = errors.iter().map(|error| format!("{error}\n")).collect();
    expected.assert_eq(&lines.concat());
}

#[test]
fn all_mistakes_are_found_at_once_with_their_places() {
    check(
        r#"
groups:
- name: yolo
- name: yolo
  labels: {__name__: x}
  rules:
  - record: a
    alert: b
    expr: up
  - expr: up
  - alert: X
  - alert: Y
    expr: "up {{"
    labels: {__name__: c}
    annotations:
      x: "{{ $foo }}"
      y: "{{ foo }}"
  - record: "a{b}"
    expr: up
    for: 5m
    keep_firing_for: 5m
    annotations: {a: b}
- rules: []
"#,
        expect![[r#"
            r.yml: 4:3: groupname: "yolo" is repeated in the same file
            r.yml: 5:12: invalid label name: __name__
            r.yml: 7:13: 8:12: group "yolo", rule 1, "b": only one of 'record' and 'alert' must be set
            r.yml: 10:5: group "yolo", rule 2, "": one of 'record' or 'alert' must be set
            r.yml: 11:5: group "yolo", rule 3, "X": field 'expr' must be set in rule
            r.yml: 13:11: group "yolo", rule 4, "Y": could not parse expression: 1:5: parse error: unexpected left brace '{'
            r.yml: 14:14: group "yolo", rule 4, "Y": invalid label name: __name__
            r.yml: 16:7: group "yolo", rule 4, "Y": annotation "x": template: __alert_Y:1: undefined variable "$foo"
            r.yml: 17:7: group "yolo", rule 4, "Y": annotation "y": template: __alert_Y:1: function "foo" not defined
            r.yml: 18:13: group "yolo", rule 5, "a{b}": invalid field 'annotations' in recording rule
            r.yml: 18:13: group "yolo", rule 5, "a{b}": invalid field 'for' in recording rule
            r.yml: 18:13: group "yolo", rule 5, "a{b}": invalid field 'keep_firing_for' in recording rule
            r.yml: 18:13: group "yolo", rule 5, "a{b}": braces present in the recording rule name; should it be in expr?: a{b}
            r.yml: 23:3: Groupname must not be empty
        "#]],
    );
}

#[test]
fn keys_and_values_that_have_no_place_are_found_with_the_rest() {
    check(
        r#"
group: []
groups:
- name: a
  interval: 5
  limit: many
  rules:
  - alert: A
    expr: [up]
    annotation: {}
    severity: page
    labels: [a]
    annotations: {a: {b: c}}
  - up
- a
"#,
        expect![[r#"
            r.yml: 2:1: field group not found in type rulefmt.RuleGroups; did you mean 'groups'?
            r.yml: 5:13: not a valid duration string: "5"; write 5s for seconds
            r.yml: 6:10: not a non-negative integer: "many"
            r.yml: 9:11: group "a", rule 1, "A": 'expr' must be a string, not a list
            r.yml: 10:5: group "a", rule 1, "A": field annotation not found in type rulefmt.Rule; did you mean 'annotations'?
            r.yml: 11:5: group "a", rule 1, "A": field severity not found in type rulefmt.Rule
            r.yml: 12:13: group "a", rule 1, "A": 'labels' must be a mapping, not a list
            r.yml: 13:22: group "a", rule 1, "A": 'a' must be a string, not a mapping
            r.yml: 14:5: group "a", rule 2, "": a rule must be a mapping, not a string
            r.yml: 15:3: a group must be a mapping, not a string
        "#]],
    );
    check(
        "- a\n",
        expect![[r#"
        r.yml: 1:1: a rule file must be a mapping, not a list
    "#]],
    );
    check(
        "groups:\n- name: a\n  name: b\n",
        expect![[r#"
        r.yml: 3:3: duplicate mapping key `name` is not allowed here
    "#]],
    );
    check(
        "groups: [\n",
        expect![[r#"
            r.yml: 1:9: this bracket is not closed
        "#]],
    );
}

#[test]
fn unknown_keys_pass_on_request() {
    let text = "groups: [{name: a, owner: b}]";
    assert!(read(text).is_err());
    let options = RuleFileOptions { ignores_unknown_keys: true, ..RuleFileOptions::default() };
    assert!(RuleFile::read("r.yml", text, &options).is_ok());
}

#[test]
fn a_file_may_be_empty() {
    for text in ["", "# nothing\n", "groups:", "groups: []", "{}"] {
        assert_eq!(read(text).unwrap().groups.len(), 0, "{text:?}");
    }
}

#[test]
fn anchors_and_merged_keys_are_where_they_are_used() {
    let text = r#"
groups:
- name: a
  rules:
  - &base
    alert: A
    expr: &expr up == 0
    for: 5m
    labels: &labels {severity: page}
  - <<: *base
    alert: B
    labels: {<<: *labels, team: x}
  - {record: c, expr: *expr}
"#;
    let group = read(text).unwrap().groups.remove(0);
    let rules: Vec<_> = group.rules.iter().map(|rule| (rule.name(), rule.labels())).collect();
    let severity = ("severity", "page");
    assert_eq!(rules[0], ("A", [severity].into()));
    assert_eq!(rules[1], ("B", [severity, ("team", "x")].into()));
    assert_eq!(group.rules[2].expression().text(), "up == 0");
    let Rule::Alerting(rule) = &group.rules[1] else { unreachable!() };
    assert_eq!(rule.for_duration.as_secs(), 300);
}

#[test]
fn texts_are_read_as_they_are_spelled() {
    let text = "groups: [{name: 1.10, rules: [{record: yes, expr: 0x10, \
        labels: {a: 007, b: .inf, c: ~, d: 1_000, e: 'x', f: true , g: -0.0, h: 1e3}}]}]";
    let group = read(text).unwrap().groups.remove(0);
    let rule = &group.rules[0];
    assert_eq!((&*group.name, rule.name(), rule.expression().text()), ("1.10", "yes", "0x10"));
    let labels: Vec<_> = rule.labels().into_values().collect();
    assert_eq!(labels, ["007", ".inf", "", "1_000", "x", "true", "-0.0", "1e3"]);
}

#[test]
fn labels_of_the_group_are_those_of_its_rules_unless_these_say_otherwise() {
    let text = "groups: [{name: a, labels: {a: '1', b: '2'}, rules: [{record: c, expr: d, labels: {b: '3'}}]}]";
    let file = read(text).unwrap();
    assert_eq!(file.groups[0].rules[0].labels(), [("a", "1"), ("b", "3")].into());
}

#[test]
fn only_the_first_document_is_read() {
    let file = read("groups: [{name: a}]\n---\ngroups: [{name: b, foo: bar}]\n").unwrap();
    assert_eq!(file.groups.len(), 1);
    let warning =
        "r.yml: 3:1: only the first YAML document of a file is read; another one starts here";
    assert_eq!(file.warnings, [warning]);
}

#[test]
fn a_file_that_is_too_long_or_grows_by_its_anchors_is_refused() {
    let error = |text: &str| read(text).unwrap_err()[0].to_string();
    let long = " ".repeat(RULE_FILE_BYTES_MAX + 1);
    assert_eq!(
        error(&long),
        "r.yml: rule file size of 10485761 bytes exceeds the limit of 10485760"
    );
    let mut text = "a0: &a0 [x, x, x, x, x, x, x, x, x, x]\n".to_owned();
    for i in 1..10 {
        let list = vec![format!("*a{}", i - 1); 10].join(", ");
        text += &format!("a{i}: &a{i} [{list}]\n");
    }
    assert!(!error(&text).contains("not found in type"), "it was read to its end");
}

#[test]
fn one_group_can_be_read_by_itself() {
    let options = RuleFileOptions::default();
    let group = RuleGroup::read("name: a\nrules: [{record: b, expr: c}]", &options).unwrap();
    assert_eq!((group.name.as_str(), group.rules.len()), ("a", 1));
    let errors = RuleGroup::read("rules: [{record: b}]", &options).unwrap_err();
    let errors: Vec<_> = errors.iter().map(ToString::to_string).collect();
    expect![[r#"1:1: Groupname must not be empty, 1:9: group "", rule 1, "b": field 'expr' must be set in rule"#]]
        .assert_eq(&errors.join(", "));
    assert!(RuleGroup::read("", &options).is_err());
}

proptest! {
    #[test]
    fn any_text_is_read_or_refused(text in any::<String>()) {
        let _ = read(&text);
        let _ = read(&format!("groups:\n- name: a\n  rules:\n  - {text}"));
    }
}
