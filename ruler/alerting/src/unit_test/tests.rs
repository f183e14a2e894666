//! Tests that promtool takes, with what it says of them. Both files with tests were run by promtool 2.42.

use expect_test::expect;

use super::*;
use crate::rule_file::RuleFile;

const RULES: &str = include_str!("tests/rules.yml");

fn options() -> RuleFileOptions {
    RuleFileOptions { promql: ParseOptions::all(), ignores_unknown_keys: false }
}

/// What is wrong with all tests of a file.
fn failures(tests: &str, rules: &str) -> Vec<String> {
    let file = UnitTestFile::read("tests.yml", tests, &options()).unwrap();
    let groups = RuleFile::read("rules.yml", rules, &options()).unwrap().groups;
    file.tests.iter().flat_map(|test| file.run(test, &groups, false).failures).collect()
}

/// A line for the head, so that all others are indented, and no blanks at the ends of lines.
fn shown(failures: &[String]) -> String {
    format!("FAILED:\n{}", failures.join("\n")).replace(" \n", "\n")
}

fn mistakes(text: &str) -> String {
    let mistakes = UnitTestFile::read("t.yml", text, &options()).unwrap_err();
    mistakes.iter().map(ToString::to_string).collect::<Vec<_>>().join("\n")
}

/// The failures of a test of one expression over one series.
fn compared(values: &str, sample: &str, is_fuzzy: bool) -> usize {
    let text = format!(
        "fuzzy_compare: {is_fuzzy}\ntests:\n- input_series: [{{series: a, values: '{values}'}}]\n  \
         promql_expr_test: [{{expr: a, eval_time: 2m, exp_samples: [{{labels: a, {sample}}}]}}]"
    );
    failures(&text, "").len()
}

#[test]
fn what_passes_in_promtool_passes() {
    assert_eq!(failures(include_str!("tests/passing.yml"), RULES), [""; 0]);
}

#[test]
fn what_fails_is_shown_as_promtool_shows_it() {
    let failures = failures(include_str!("tests/failing.yml"), RULES);
    expect![[r#"
        FAILED:
            name: first,
            alertname: Always, time: 2m,
                exp:[],
                got:[
                    0:
                      Labels:{alertname="Always"}
                      Annotations:{}
                    ]
            name: first,
            alertname: InstanceDown, time: 4m30s,
                exp:[
                    0:
                      Labels:{alertname="InstanceDown", severity="page"}
                      Annotations:{}
                    ],
                got:[]
            name: first,
            alertname: InstanceDown, time: 10m,
                exp:[
                    0:
                      Labels:{alertname="InstanceDown", instance="1", job="a", severity="page"}
                      Annotations:{summary="Instance 1 down"}
                    ],
                got:[
                    0:
                      Labels:{alertname="InstanceDown", instance="1", job="a", severity="page"}
                      Annotations:{description="eu http://x", summary="Instance 1 down"},
                    1:
                      Labels:{alertname="InstanceDown", instance="2", job="a", severity="page"}
                      Annotations:{description="eu http://x", summary="Instance 2 down"}
                    ]
            expr: "job:up:sum + 61", time: 1m30s,
                exp: {} 6.15E+01, {__name__="b", c="d"} 1E-07
                got: {job="a"} 6.1E+01
            expr: "sum(", time: 1m, err: 1:5: parse error: unclosed left parenthesis
            expr: "h", time: 4m,
                exp: {__name__="h"} 1E+00
                got: nil
            expr: "up[1m]", time: 1m, err: rule result is not a vector or scalar
            expr: "up", time: 1m, err: labels "x{": 1:3: parse error: unexpected end of input inside braces"#]]
    .assert_eq(&shown(&failures));
}

#[test]
fn differences_are_shown_on_request() {
    let file = UnitTestFile::read("t.yml", include_str!("tests/failing.yml"), &options()).unwrap();
    let groups = RuleFile::read("rules.yml", RULES, &options()).unwrap().groups;
    let outcome = file.run(&file.tests[0], &groups, true);
    let failures = [1, 3].map(|failure| outcome.failures[failure].clone());
    expect![[r#"
        FAILED:
            name: first,
            alertname: InstanceDown, time: 4m30s,
                diff:
                  - Labels:{alertname="InstanceDown", severity="page"} Annotations:{}
            expr: "job:up:sum + 61", time: 1m30s,
                diff:
                  - {} 6.15E+01
                  - {__name__="b", c="d"} 1E-07
                  + {job="a"} 6.1E+01"#]]
    .assert_eq(&shown(&failures));
    let series = outcome.series();
    assert!(series.contains("{__name__=\"h\"} =>\n1.5 @[0]\n3 @[300000]\n"), "{series}");
}

#[test]
fn a_rule_that_fails_ends_its_test() {
    let rules = "groups: [{name: g, rules: [{record: r, expr: a * on(i) b}, {alert: A, expr: a, labels: {i: '', j: ''}}]}]";
    let tests = r#"
tests:
- input_series:
  - {series: 'a{i="1", j="1"}', values: _x61 1 1}
  - {series: 'a{i="1", j="2"}', values: _x61 1 1}
  - {series: 'b{i="1"}', values: _x61 1 1}
  promql_expr_test: [{expr: a, eval_time: 65m}]
"#;
    let failures = failures(tests, rules);
    assert!(failures[0].starts_with("    rule: r, time: 1h1m0s, err: "), "{failures:?}");
    let alert = "    rule: A, time: 1h1m0s, err: vector contains metrics with the same labelset after applying \
        alert labels";
    assert_eq!(failures[1..], [alert]);
}

#[test]
fn numbers_are_compared_to_the_last_bit() {
    for (values, expected, is_fuzzy, failures) in [
        ("3.0000000000000004", "value: 3", false, 1),
        ("3.0000000000000004", "value: 3", true, 0),
        ("2.9999999999999996", "value: 3", true, 0),
        ("3.0000000000000013", "value: 3", true, 1),
        ("NaN", "value: .nan", false, 0),
        ("-Inf", "value: -.inf", false, 0),
        ("Inf", "value: .Inf", false, 0),
        ("NaN", "value: .NAN", false, 0),
    ] {
        assert_eq!(compared(values, expected, is_fuzzy), failures, "{values} {expected}");
    }
}

#[test]
fn histograms_are_compared_as_literals() {
    let growing = "{{sum:3 count:2 buckets:[2]}}+{{sum:1.5 count:1 buckets:[1]}}x2";
    for (values, expected, failures) in [
        ("{{sum:3 count:2 buckets:[2]}}", "{{count:2 sum:3 buckets:[2]}}", 0),
        (growing, "{{count:4 sum:6 counter_reset_hint:not_reset buckets:[4]}}", 0),
        (growing, "{{count:4 sum:6 buckets:[4]}}", 1),
        ("1", "{{count:4 sum:6 buckets:[4]}}", 1),
        ("1", "{{count:4", 1),
    ] {
        let sample = format!("histogram: '{expected}'");
        assert_eq!(compared(values, &sample, false), failures, "{values} {expected}");
    }
}

#[test]
fn a_test_may_begin_at_any_time() {
    for (start, seconds) in [
        ("'2024-01-01T00:00:00Z'", 1_704_067_200),
        ("2024-01-01T00:00:00Z", 1_704_067_200),
        ("1609459200", 1_609_459_200),
        ("-60.5", -60),
    ] {
        let (first, last) = (seconds, seconds + 300);
        let tests = format!(
            "tests:\n- start_timestamp: {start}\n  input_series: [{{series: a, values: 10+10x15}}]\n  \
             promql_expr_test:\n  - {{expr: time(), eval_time: 5m, exp_samples: [{{value: {last}}}]}}\n  \
             - {{expr: a @ {first}, eval_time: 5m, exp_samples: [{{labels: a, value: 10}}]}}"
        );
        let failures = failures(&tests, "");
        let is_whole = !start.contains('.');
        assert_eq!(failures.is_empty(), is_whole, "{start}: {failures:?}");
    }
}

#[test]
fn the_last_eval_time_is_not_too_far_away() {
    let tests = "tests: [{promql_expr_test: [{expr: '1', eval_time: 100y}]}]";
    let expected = "the last eval_time is more than 10000000 times the evaluation_interval of 1m";
    assert_eq!(failures(tests, ""), [expected]);
}

#[test]
fn only_samples_up_to_the_last_eval_time_count_towards_the_limit() {
    let tests = "
tests:
- interval: 1s
  input_series: [{series: a, values: 0+1x900000000}]
  promql_expr_test: [{expr: a, eval_time: 2m, exp_samples: [{labels: a, value: 120}]}]
";
    assert_eq!(failures(tests, ""), Vec::<String>::new());
    let expected = "the series have more than 50000000 samples";
    assert_eq!(failures(&tests.replace("2m", "2y"), ""), [expected]);
}

#[test]
fn a_series_that_is_none_fails_its_test() {
    let tests =
        "tests: [{input_series: [{series: a, values: 1 2 xyz}]}, {input_series: [{series: '{'}]}]";
    let failures = failures(tests, "");
    assert_eq!(failures[0], "a: xyz: not a number");
    assert!(failures[1].starts_with("{: 1:2: parse error: "), "{failures:?}");
}

#[test]
fn all_mistakes_of_a_file_are_told_with_their_places() {
    let text = "\
group_eval_order: [a, a]
fuzzy_compare: perhaps
foo: 1
tests:
- name: x
  start_timestamp: yesterday
  alert_rule_test: [{eval_time: 1m}]
  promql_expr_test: [{expr: a, eval_time: 1 minute, exp_samples: [{value: much, label: a}]}]
";
    expect![[r#"
        t.yml: 1:23: group name repeated in evaluation order: a
        t.yml: 2:16: 'fuzzy_compare' must be true or false, not perhaps
        t.yml: 3:1: field foo not found in type main.unitTestFile
        t.yml: 6:20: cannot parse "yesterday" to a valid timestamp
        t.yml: 7:21: an item under alert_rule_test misses required attribute alertname at eval_time 1m (in TestGroup x)
        t.yml: 8:43: not a valid duration string: "1 minute"
        t.yml: 8:75: 'value' must be a number, not much
        t.yml: 8:81: field label not found in type main.sample; did you mean 'labels'?"#]]
    .assert_eq(&mistakes(text));
    let options = RuleFileOptions { ignores_unknown_keys: true, ..options() };
    assert!(UnitTestFile::read("t.yml", "foo: 1", &options).is_ok());
    assert!(UnitTestFile::read("t.yml", "", &options).unwrap().tests.is_empty());
}

/// The part of Prometheus' compliance suite in which a rule reads the alerts of the one before it.
#[test]
fn rules_of_the_compliance_suite_fire_in_order() {
    let rule = "alertname=\"NewAlerts_OrderCheck_Rule1\", rulegroup=\"NewAlerts_OrderCheck\"";
    let mut tests = format!(
        "evaluation_interval: 30s\ntests:\n- interval: 15s\n  input_series:\n  \
         - {{series: 'alert_generator_test_suite{{{rule}, variant=\"one\"}}', values: 1x7 11x64 9x20}}\n  \
         - {{series: 'alert_generator_test_suite{{{rule}, variant=\"two\"}}', values: 1x31 11x32 9x20}}\n  \
         promql_expr_test:\n"
    );
    for (at, number, firing) in [
        ("4m30s", 1, 0),
        ("5m", 1, 1),
        ("10m30s", 1, 1),
        ("10m30s", 2, 0),
        ("11m", 1, 2),
        ("11m", 2, 1),
        ("16m30s", 1, 1),
        ("16m30s", 2, 0),
    ] {
        let name = format!("NewAlerts_OrderCheck_Rule{number}");
        tests += &format!(
            "  - {{expr: 'count(ALERTS{{alertname=\"{name}\", alertstate=\"firing\"}}) or vector(0)', eval_time: {at}, \
             exp_samples: [{{value: {firing}}}]}}\n"
        );
    }
    assert_eq!(failures(&tests, include_str!("../evaluation/tests/compliance.yml")), [""; 0]);
}
