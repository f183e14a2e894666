//! The tables of Alertmanager's own tests (`dispatch/route_test.go`).

use config::inline::Checked;
use config::yaml;
use model::time::format_duration;

use super::*;

fn tree(text: &str) -> RouteTree {
    let Checked(root) = yaml::read::<Checked<Route>>(text).unwrap();
    RouteTree::new(&root)
}

fn labels(text: &str) -> Labels {
    Labels::from_pairs(text.split(' ').filter_map(|pair| pair.split_once('=')))
}

/// Where an alert ends: receiver, key, timings and labels of its group.
fn ends(tree: &RouteTree, text: &str) -> Vec<String> {
    let matches = tree.matches(&labels(text)).into_iter();
    let text = |end: RouteMatch<'_>| {
        let RouteTimings { group_wait_ms, group_interval_ms, repeat_interval_ms } =
            end.route.timings;
        let timings = [group_wait_ms, group_interval_ms, repeat_interval_ms].map(format_duration);
        format!("{} {} {}", end.route.receiver, timings.join("/"), end.group_key)
    };
    matches.map(text).collect()
}

const ROUTES: &str = r#"
receiver: notify-def
routes:
- match: {owner: team-A}
  receiver: notify-A
  routes:
  - match: {env: testing}
    receiver: notify-testing
    group_by: [...]
  - match: {env: production}
    receiver: notify-productionA
    group_wait: 1m
    continue: true
  - match_re: {env: "produ.*", job: ".*"}
    receiver: notify-productionB
    group_wait: 30s
    group_interval: 5m
    repeat_interval: 1h
    group_by: [job]
- match_re: {owner: "team-(B|C)"}
  group_by: [foo, bar]
  group_wait: 2m
  receiver: notify-BC
- matchers: [group_by="role"]
  group_by: [role]
  routes:
  - matchers: ['{env="testing"}']
    receiver: notify-testing
    routes:
    - matchers: [wait="long"]
      group_wait: 2m
"#;

#[test]
fn alerts_go_down_to_the_first_route_that_takes_them() {
    let tree = tree(ROUTES);
    let cases: &[(&str, &[&str])] = &[
        ("owner=team-A", &[r#"notify-A 30s/5m/4h {}/{owner="team-A"}:{}"#]),
        ("owner=team-A env=unset", &[r#"notify-A 30s/5m/4h {}/{owner="team-A"}:{}"#]),
        (
            "owner=team-C foo=1 job=x",
            &[r#"notify-BC 2m/5m/4h {}/{owner=~"^(?:team-(B|C))$"}:{foo="1"}"#],
        ),
        (
            "owner=team-A env=testing",
            &[
                r#"notify-testing 30s/5m/4h {}/{owner="team-A"}/{env="testing"}:{env="testing", owner="team-A"}"#,
            ],
        ),
        (
            "owner=team-A env=production",
            &[
                r#"notify-productionA 1m/5m/4h {}/{owner="team-A"}/{env="production"}:{}"#,
                r#"notify-productionB 30s/5m/1h {}/{owner="team-A"}/{env=~"^(?:produ.*)$",job=~"^(?:.*)$"}:{}"#,
            ],
        ),
        ("group_by=role", &[r#"notify-def 30s/5m/4h {}/{group_by="role"}:{}"#]),
        (
            "env=testing group_by=role role=db",
            &[r#"notify-testing 30s/5m/4h {}/{group_by="role"}/{env="testing"}:{role="db"}"#],
        ),
        (
            "env=testing group_by=role wait=long",
            &[r#"notify-testing 2m/5m/4h {}/{group_by="role"}/{env="testing"}/{wait="long"}:{}"#],
        ),
        ("", &["notify-def 30s/5m/4h {}:{}"]),
    ];
    for (labels, expected) in cases {
        assert_eq!(ends(&tree, labels), *expected, "{labels}");
    }
    let receivers: Vec<_> = tree.nodes().iter().map(|node| node.receiver.as_str()).collect();
    let expected = "notify-def notify-A notify-testing notify-productionA notify-productionB notify-BC notify-def \
                    notify-testing notify-testing";
    assert_eq!(receivers.join(" "), expected);
}

#[test]
fn routes_inherit_what_they_do_not_say() {
    let tree = tree(
        r#"
receiver: a
group_by: [alertname]
labels: {team: ops, link: "{{ .GroupLabels.alertname }}"}
routes:
- matchers: [x=1]
  group_by: ['...']
  mute_time_intervals: [nights]
  labels: {team: db}
  routes:
  - matchers: [y=1]
  - matchers: [y=2]
    group_by: []
"#,
    );
    let group_by: Vec<_> = tree.nodes().iter().map(|node| node.group_by.clone()).collect();
    let names = |names: &[&str]| GroupBy::Labels(names.iter().map(ToString::to_string).collect());
    assert_eq!(group_by, [names(&["alertname"]), GroupBy::All, GroupBy::All, names(&[])]);
    let last = &tree.nodes()[3];
    assert_eq!(last.labels["team"], "db");
    assert_eq!(last.labels["link"], "{{ .GroupLabels.alertname }}");
    assert_eq!(tree.nodes()[1].mute_time_intervals, ["nights"]);
    assert_eq!(last.mute_time_intervals, [""; 0], "a route is muted by its own intervals alone");
}

#[test]
fn routes_with_the_same_conditions_have_groups_of_their_own() {
    let tree =
        tree("{receiver: a, routes: [{matchers: [x=1], continue: true}, {matchers: [x=1]}]}");
    let matches = tree.matches(&labels("x=1"));
    let names = matches.iter().map(|end| [end.group_key.as_str(), end.group_id.as_str()]);
    let expected =
        [[r#"{}/{x="1"}:{}"#, r#"{}/{x="1"}/0:{}"#], [r#"{}/{x="1"}:{}"#, r#"{}/{x="1"}/1:{}"#]];
    assert_eq!(names.collect::<Vec<_>>(), expected);
}

#[test]
fn group_keys_are_quoted_as_go_quotes() {
    let tree = tree("{receiver: a, group_by: [alertname]}");
    let labels = Labels::from_pairs([("alertname", "Disk \"full\"\u{0}\n"), ("job", "a")]);
    assert_eq!(tree.matches(&labels)[0].group_key, r#"{}:{alertname="Disk \"full\"\x00\n"}"#);
    let hash = "25fb0bff77cf7f8850f1cb3aeea9e63be0fbd3e78a8c0ef038392ade26e7d3a6";
    assert_eq!(group_hash(r#"{}:{alertname="X"}"#), hash);
}
