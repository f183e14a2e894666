//! The cases of Prometheus' `rules/alerting_test.go`, the suite for alert generators, and what Varve does otherwise.

mod compliance;
mod simulation;

use expect_test::expect;
use simulation::{Simulation, groups};

use super::*;
use crate::group::Rule;

const MINUTE_MS: i64 = 60_000;

/// The states of the alerts after each minute.
fn states(simulation: &mut Simulation, rule: &str, minutes: i64) -> Vec<String> {
    let minutes = (0..minutes).map(|minute| {
        simulation.evaluate(minute * MINUTE_MS).unwrap();
        let alerts = simulation.active(rule).into_iter();
        let shown = alerts.map(|alert| {
            let severity = alert.labels.get("severity").unwrap_or_default();
            format!("{severity}{}", alert.state.text())
        });
        shown.collect::<Vec<_>>().join(" ")
    });
    minutes.collect()
}

fn one_rule(keys: &str) -> String {
    format!("groups: [{{name: g, rules: [{{alert: A, {keys}}}]}}]")
}

/// Evaluates a rule once over a result, without alerts from before.
fn evaluated(rule: &str, result: &[(Labels, f64)]) -> Result<StepOutcome, EvaluationError> {
    let group = groups(rule).remove(0);
    let Rule::Alerting(rule) = &group.rules[0] else { unreachable!() };
    let step = AlertingStep {
        local_zone: &TimeZone::UTC,
        rule,
        limit: group.limit,
        known: &BTreeMap::new(),
        result,
        at_ms: 0,
        outage: None,
        bytes_max: usize::MAX,
        external_labels: &Labels::from_pairs([("foo", "bar"), ("dings", "bums")]),
        external_url: "http://localhost:1234",
        answers: &QueryAnswers::default(),
    };
    step.run()
}

fn series(labels: &[(&str, &str)]) -> (Labels, f64) {
    (Labels::from_pairs(labels.iter().copied()), 1.0)
}

#[test]
fn a_label_that_follows_the_value_makes_other_alerts() {
    let rule = one_rule(
        "expr: http_requests < 100, for: 1m, \
         labels: {severity: '{{ if lt $value 80.0 }}critical {{ else }}warning {{ end }}'}",
    );
    let load = "load 1m\n  http_requests{job=\"app-server\"} 75 85 70 70 stale";
    let expected =
        ["critical pending", "warning pending", "critical pending", "critical firing", ""];
    assert_eq!(states(&mut Simulation::new(&rule, load), "A", 5), expected);
}

#[test]
fn an_alert_goes_on_firing_for_a_while_if_it_fires() {
    let rule = one_rule("expr: http_requests > 50, for: 1m, keep_firing_for: 1m");
    let load = "load 1m\n  http_requests{job=\"app-server\"} 75 85 70 70 10x5";
    let expected = ["pending", "firing", "firing", "firing", "firing", ""];
    assert_eq!(states(&mut Simulation::new(&rule, load), "A", 6), expected);

    let load = "load 1m\n  http_requests{job=\"app-server\"} 75 10x10";
    assert_eq!(states(&mut Simulation::new(&rule, load), "A", 2), ["pending", ""]);

    let load = "load 1m\n  http_requests{job=\"app-server\"} 75 85 10 75 10x5";
    let mut simulation = Simulation::new(&rule, load);
    let expected = ["pending", "firing", "firing", "firing", "firing", ""];
    assert_eq!(
        states(&mut simulation, "A", 6),
        expected,
        "back in the result, the time begins anew"
    );
}

#[test]
fn a_firing_alert_is_pending_again_if_the_rule_wants_more_time() {
    let rule = |duration| one_rule(&format!("expr: x, for: {duration}"));
    let mut simulation = Simulation::new(&rule("1m"), "load 1m\n  x 1x100");
    assert_eq!(states(&mut simulation, "A", 3), ["pending", "firing", "firing"]);
    simulation.groups = groups(&rule("1h"));
    simulation.evaluate(3 * MINUTE_MS).unwrap();
    let alert = simulation.active("A")[0];
    assert_eq!((alert.state, alert.active_at_ms), (AlertState::Pending, 0));
    let posted = alert.posted().unwrap();
    assert_eq!(
        posted.ends_at_ms,
        Some(3 * MINUTE_MS),
        "whoever was told that it fires hears of it"
    );
    simulation.evaluate(19 * MINUTE_MS).unwrap();
    assert_eq!(simulation.active("A")[0].posted(), None);
    simulation.evaluate(60 * MINUTE_MS).unwrap();
    let alert = simulation.active("A")[0];
    assert_eq!((alert.state, alert.fired_at_ms), (AlertState::Firing, Some(60 * MINUTE_MS)));
}

#[test]
fn an_end_can_be_told_although_the_alert_is_pending_again() {
    let rule = one_rule("expr: x > 0, for: 1m");
    let mut simulation = Simulation::new(&rule, "load 1m\n  x 1 1 0 1 0x20");
    assert_eq!(states(&mut simulation, "A", 4), ["pending", "firing", "", "pending"]);
    let ends = |simulation: &Simulation| {
        let alerts = simulation.rules["A"].alerts.values();
        alerts.map(|alert| alert.posted().and_then(|alert| alert.ends_at_ms)).collect::<Vec<_>>()
    };
    assert_eq!(ends(&simulation), [Some(2 * MINUTE_MS)]);
    simulation.evaluate(4 * MINUTE_MS).unwrap();
    assert_eq!(ends(&simulation), [Some(2 * MINUTE_MS)], "it never fired a second time");
    simulation.evaluate(18 * MINUTE_MS).unwrap();
    assert_eq!(ends(&simulation), [], "15 minutes are over");
}

#[test]
fn labels_that_make_two_series_one_are_refused() {
    let result = [series(&[]), series(&[("test", "x")])];
    let outcome = evaluated(&one_rule("expr: x, labels: {test: test}"), &result);
    let text = "vector contains metrics with the same labelset after applying alert labels";
    assert_eq!(outcome.unwrap_err().to_string(), text);

    let rules = groups("groups: [{name: g, rules: [{record: r, expr: x, labels: {test: test}}]}]");
    let Rule::Recording(rule) = &rules[0].rules[0] else { unreachable!() };
    let text = "vector contains metrics with the same labelset after applying rule labels";
    assert_eq!(recorded(rule, 0, result.to_vec()).unwrap_err().to_string(), text);
}

#[test]
fn more_than_the_limit_of_the_group_is_refused() {
    let result = [series(&[("label", "1")]), series(&[("label", "2")])];
    for (limit, expected) in
        [(0, None), (-1, None), (2, None), (1, Some("exceeded limit of 1 with 2 alerts"))]
    {
        let rule = format!("groups: [{{name: g, limit: {limit}, rules: [{{alert: A, expr: x}}]}}]");
        let error = evaluated(&rule, &result).err().map(|error| error.to_string());
        assert_eq!(error.as_deref(), expected, "{limit}");
    }
    let group = groups("groups: [{name: g, rules: [{record: r, expr: x}]}]").remove(0);
    let Rule::Recording(rule) = &group.rules[0] else { unreachable!() };
    let error = recorded(rule, 1, result.to_vec()).unwrap_err().to_string();
    assert_eq!(error, "exceeded limit of 1 with 2 series");
}

#[test]
fn all_alerts_of_a_rule_end_when_there_are_too_many() {
    let rule = "groups: [{name: g, limit: 1, rules: [{alert: A, expr: x}]}]";
    let load = "load 1m\n  x{a=\"1\"} 1x9\n  x{a=\"2\"} _ 1x9";
    let mut simulation = Simulation::new(rule, load);
    simulation.evaluate(0).unwrap();
    assert!(simulation.evaluate(MINUTE_MS).is_err());
    let alerts: Vec<_> = simulation.rules["A"].alerts.values().collect();
    let ended: Vec<_> = alerts.iter().map(|alert| (alert.state, alert.resolved_at_ms)).collect();
    assert_eq!(ended, [(AlertState::Inactive, Some(MINUTE_MS))], "the first one had fired");
}

#[test]
fn texts_see_the_result_and_where_the_cluster_is() {
    let rule = one_rule(
        "expr: x > 0, labels: {gone: '{{ $labels.nothing }}', job: 'new {{ $labels.job }}'}, annotations: {\
         labels: '{{ $labels }}', external: '{{ len $externalLabels }} {{ $externalLabels.foo }}', \
         url: '{{ $externalURL }}', wrong: '{{ template \"missing\" }}'}",
    );
    let result = [series(&[("__name__", "x"), ("job", "api"), ("gone", "soon")])];
    let StepOutcome::Done(EvaluatedAlerts { alerts, series, .. }) =
        evaluated(&rule, &result).unwrap()
    else {
        unreachable!()
    };
    let alert = alerts.values().next().unwrap();
    assert_eq!(alert.labels.to_string(), r#"{alertname="A", job="new api"}"#);
    let generator_url = "http://localhost:1234/graph?g0.expr=x+%3E+0&g0.tab=1";
    assert_eq!(&*alert.generator_url, generator_url);
    let text = |name: &str| alert.annotations[name].as_str();
    assert_eq!(text("labels"), "map[__name__:x gone:soon job:api]");
    assert_eq!((text("external"), text("url")), ("2 bar", "http://localhost:1234"));
    assert!(text("wrong").starts_with("<error expanding template: "), "{}", text("wrong"));
    let series: Vec<_> = series.iter().map(|(labels, value)| format!("{labels} {value}")).collect();
    expect![[r#"
        {__name__="ALERTS", alertname="A", alertstate="firing", job="new api"} 1
        {__name__="ALERTS_FOR_STATE", alertname="A", job="new api"} 0"#]]
    .assert_eq(&series.join("\n"));
}

#[test]
fn a_template_gets_the_results_that_it_asks_for() {
    let rule = one_rule(
        "expr: sum(x) < 100, annotations: {all: '{{ range query \"sort(x)\" }}{{ .Labels.i }}={{ .Value }};{{ end }}'}",
    );
    let StepOutcome::Queries(queries) = evaluated(&rule, &[series(&[])]).unwrap() else {
        unreachable!()
    };
    assert_eq!(queries, BTreeSet::from(["sort(x)".to_owned()]));
    let mut simulation = Simulation::new(&rule, "load 1m\n  x{i=\"1\"} 5\n  x{i=\"2\"} 3");
    simulation.evaluate(0).unwrap();
    assert_eq!(simulation.active("A")[0].annotations["all"], "2=3;1=5;");
}

#[test]
fn what_only_changes_its_texts_is_recorded_once_a_minute() {
    let rule = one_rule("expr: x > 0, for: 1m, annotations: {value: '{{ $value }}'}");
    let mut simulation = Simulation::new(&rule, "load 15s\n  x 1+1x100");
    let mut written = vec![];
    for i in 0..14 {
        simulation.evaluate(i * 15_000).unwrap();
        written.push(simulation.rules["A"].records_written);
    }
    assert_eq!(written, [1, 1, 1, 1, 2, 2, 2, 2, 3, 3, 3, 3, 4, 4]);
    let annotations = &simulation.active("A")[0].annotations;
    assert_eq!(annotations["value"], "14", "the alert itself is always up to date");
}

#[test]
fn a_series_that_a_rule_no_longer_writes_has_ended() {
    let rules = "groups: [{name: g, rules: [\
        {record: y, expr: x > 0, labels: {x: ''}}, {alert: A, expr: 'absent(y)', for: 0s}]}]";
    let mut simulation = Simulation::new(rules, "load 1m\n  x{x=\"1\"} 1 0 1");
    assert_eq!(states(&mut simulation, "A", 3), ["", "firing", ""]);
    let [last, now] = [["a", "b"], ["b", "c"]]
        .map(|names| names.iter().map(|name| series(&[("name", name)]).0).collect());
    assert_eq!(ended_series(&last, &now), [series(&[("name", "a")]).0]);
}
