//! Files of Alertmanager's own tests (`config/config_test.go`), the errors reported for them, and the file that comes with Varve.

use expect_test::expect;
use model::Labels;

use super::*;

fn read(text: &str) -> Result<AlertmanagerConfig, String> {
    AlertmanagerConfig::read("alertmanager.yml", text).map_err(|mistake| mistake.line)
}

#[test]
fn what_alertmanager_refuses_is_refused_in_its_words() {
    let receivers = "receivers: [{name: a}]\n";
    let route = |route: &str| format!("{receivers}route: {{receiver: a, {route}}}\n");
    let below =
        |route: &str| format!("{receivers}route:\n  receiver: a\n  routes:\n  - {{{route}}}\n");
    let night = "times: [{start_time: '20:00', end_time: '24:00'}]";
    let nights = format!("- {{name: nights, time_intervals: [{{{night}}}]}}\n");
    for (text, expected) in [
        (String::new(), "alertmanager.yml: no route provided in config"),
        (receivers.to_owned(), "alertmanager.yml: no routes provided"),
        ("route: {group_wait: 30s}".to_owned(), "root route must specify a default receiver"),
        (
            "route: {receiver: a}\nreceivers:\n- name: a\n- name: a\n".to_owned(),
            r#"notification config name "a" is not unique"#,
        ),
        ("route:\nreceivers:\n- name: ''\n".to_owned(), "missing name in receiver"),
        (
            "route:\n  receiver: b\nreceivers: [{name: a}]\n".to_owned(),
            r#":2:13: undefined receiver "b" used in route"#,
        ),
        (below("routes: [{receiver: b}]"), r#":5:26: undefined receiver "b" used in route"#),
        (below("mute_time_intervals: [x]"), r#"undefined time interval "x" used in route"#),
        (below("active_time_intervals: [x]"), r#"undefined time interval "x" used in route"#),
        (format!("{}time_intervals:\n- name:\n", route("")), "missing name in time interval"),
        (
            format!("{}mute_time_intervals:\n{nights}{nights}", route("")),
            r#"mute time interval "nights" is not unique"#,
        ),
        (
            format!("{}mute_time_intervals:\n{nights}time_intervals:\n{nights}", route("")),
            r#"time interval "nights" is not unique"#,
        ),
        (route("group_by: [a, b, a]"), r#"duplicated label "a" in group_by"#),
        (
            route("group_by: [a, '...']"),
            "cannot have wildcard group_by (`...`) and other labels at the same time",
        ),
        (route("group_interval: 0s"), "group_interval cannot be zero"),
        (route("repeat_interval: 0s"), "repeat_interval cannot be zero"),
        (route("matchers: [a=b]"), "root route must not have any matchers"),
        (route("match: {a: b}"), "root route must not have any matchers"),
        (route("match_re: {a: b}"), "root route must not have any matchers"),
        (route("continue: true"), "cannot have continue in root route"),
        (
            format!("{}time_intervals:\n{nights}", route("mute_time_intervals: [nights]")),
            "root route must not have any mute time intervals",
        ),
        (
            format!("{}time_intervals:\n{nights}", route("active_time_intervals: [nights]")),
            "root route must not have any active time intervals",
        ),
        (below("match: {a-b: c}"), r#"invalid label name "a-b""#),
        (below("match_re: {service: }"), r#"invalid regexp value for "service""#),
        (below("match_re: {service: '('}"), "error parsing regexp: missing closing ): "),
        (below("matchers: ['{a=b,c}']"), "bad matcher format: c"),
        (
            format!("{}inhibit_rules: [{{target_match_re: {{a: }}}}]\n", route("")),
            r#"invalid regexp value for "a""#,
        ),
        (route("group_waits: 1s"), "unknown key `group_waits`; did you mean `group_wait`?"),
        (route("group_wait: 5"), "write 5s for seconds"),
        ("rout: {}".to_owned(), "unknown key `rout`; did you mean `route`?"),
        ("x".repeat(CONFIG_BYTES_MAX + 1), "size of 1048577 bytes exceeds the limit of 1048576"),
    ] {
        let error = read(&text).expect_err(&text);
        assert!(error.contains(expected), "{text}\n{error}\n{expected}");
    }
}

#[test]
fn a_file_of_alertmanagers_own_is_read() {
    let text = r#"
global:
  smtp_smarthost: 'localhost:25'
  smtp_from: 'alertmanager@example.org'
  smtp_auth_username: 'alertmanager'
  smtp_auth_password: "multiline\nmysecret"
templates:
  - 'template/*.tmpl'
route:
  group_by: ['alertname', 'cluster', 'service']
  group_wait: 30s
  repeat_interval: 3h
  receiver: team-X-mails
  routes:
    - match_re:
        service: ^(foo1|foo2|baz)$
      receiver: team-X-mails
      routes:
        - match:
            severity: critical
          receiver: team-X-pager
    - matchers: [ service="files", env=~"a|b" ]
      group_by: [...]
      mute_time_intervals: [nights]
inhibit_rules:
  - source_match:
      severity: 'critical'
    target_matchers: [ severity="warning" ]
    equal: ['alertname', 'cluster', 'service']
time_intervals:
  - name: nights
    time_intervals: [{times: [{start_time: '20:00', end_time: '24:00'}], location: Europe/Berlin}]
receivers:
  - name: 'team-X-mails'
    email_configs:
      - to: 'team-X+alerts@example.org'
  - name: 'team-X-pager'
    pagerduty_configs:
      - routing_key: "mysecret"
"#;
    let config = AlertmanagerConfig::read("/etc/varve/alertmanager.yml", text).unwrap();
    assert_eq!(config.templates, ["/etc/varve/template/*.tmpl"]);
    assert_eq!(config.warnings(), [""; 0]);
    assert!(!config.redacted().contains("mysecret"), "{}", config.redacted());
    assert_eq!(config.redacted().matches("<secret>").count(), 2, "{}", config.redacted());
    let shown = AlertmanagerConfig::read("shown.yml", config.redacted()).unwrap();
    let keys = |config: &AlertmanagerConfig| {
        let routes = RouteTree::new(&config.route);
        routes
            .nodes()
            .iter()
            .map(|node| format!("{} {}", node.key, node.receiver))
            .collect::<Vec<_>>()
    };
    assert_eq!(keys(&shown), keys(&config), "who reads it sees the same routes");
}

#[test]
fn what_may_not_mean_what_was_meant_is_told() {
    let text = r#"
tracing: {endpoint: "localhost:4317"}
receivers: [{name: a}]
route:
  receiver: a
  repeat_interval: 1w
  routes:
  - matchers: [a=b, "c='d'"]
    group_interval: 5m
    repeat_interval: 1m
"#;
    expect![[r#"
        tracing has no effect: it only applies to a standalone Alertmanager
        matchers should be quoted: write c="'d'" instead of c='d'
        route {}: repeat_interval 1w is greater than the 5d retention of the notification log: notifications are repeated after that time
        route {}/{a="b",c="'d'"}: repeat_interval 1m is less than group_interval 5m: notifications are not repeated before the next group_interval"#]]
    .assert_eq(&read(text).unwrap().warnings().join("\n"));
}

/// `deploy/alertmanager.yml` promises this in its comments.
#[test]
fn the_file_that_comes_with_varve_escalates() {
    let text = include_str!("../../../../deploy/alertmanager.yml");
    let config = read(text).unwrap();
    assert_eq!(config.warnings(), [""; 0]);
    let routes = RouteTree::new(&config.route);
    let told = |severity: &str| {
        let labels = Labels::from_pairs([("alertname", "DiskFull"), ("severity", severity)]);
        let told = |end: crate::route::RouteMatch<'_>| {
            let wait = format_duration(end.route.timings.group_wait_ms);
            format!("{} after {wait}", end.route.receiver)
        };
        routes.matches(&labels).into_iter().map(told).collect::<Vec<_>>()
    };
    assert_eq!(
        told("critical"),
        ["chat after 30s", "on-call after 15m", "second-on-call after 1h"]
    );
    assert_eq!(told("warning"), ["chat after 30s", "email after 30m"]);
    assert_eq!(told("info"), ["webhook after 30s"]);
}
