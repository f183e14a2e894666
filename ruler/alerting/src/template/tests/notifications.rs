//! The texts of notifications: the cases of Alertmanager's `template_test.go`.

use crate::notification::{Notification, NotificationReason};
use crate::posted_alert::PostedAlert;

use super::*;

fn alert(
    labels: &[(&str, &str)],
    annotations: &[(&str, &str)],
    ends_at_ms: Option<i64>,
) -> PostedAlert {
    let annotations = annotations.iter().map(|(name, value)| (name.to_string(), value.to_string()));
    PostedAlert {
        labels: Labels::from_pairs(labels.iter().copied()),
        annotations: annotations.collect::<BTreeMap<_, _>>().into(),
        starts_at_ms: NOW_MS - 3_600_000,
        ends_at_ms,
        updated_at_ms: NOW_MS,
        generator_url: "http://prometheus/graph".to_owned(),
    }
}

fn scope() -> NotificationScope {
    let firing =
        [("alertname", "HighErrors"), ("instance", "b:9100"), ("severity", "page"), ("a", "1")];
    let resolved = [("alertname", "HighErrors"), ("instance", "a:9100"), ("severity", "page")];
    let notification = Notification {
        receiver: "web.hook".to_owned(),
        group_key: "{}:{alertname=\"HighErrors\"}".to_owned(),
        group_labels: Labels::from_pairs([("alertname", "HighErrors")]),
        route_labels: Labels::from_pairs([("team", "db")]),
        alerts: vec![
            alert(&firing, &[("summary", "many <errors>"), ("runbook", "x")], None),
            alert(&resolved, &[("summary", "few"), ("runbook", "x")], Some(NOW_MS - 60_000)),
        ],
        reason: NotificationReason::First,
        at_ms: NOW_MS,
        number: 1,
    };
    NotificationScope::new(&notification, "http://varve:9090")
}

fn expand(text: &str) -> Result<String, String> {
    let template =
        TemplateSet::notifications().parse("", text).map_err(|error| error.to_string())?;
    template.expand(&scope()).map_err(|error| error.to_string())
}

#[test]
fn notifications_are_alertmanagers() {
    for (text, expected) in [
        (
            "{{ .Receiver }} {{ .Status }} {{ .NotificationReason }}",
            r"web\.hook firing first notification",
        ),
        (
            "{{ .ExternalURL }} {{ .RouteLabels }} {{ routeLabels \"team\" }}",
            "http://varve:9090 team=db db",
        ),
        ("{{ .Alerts | len }} {{ .Alerts.Firing | len }} {{ len .Alerts.Resolved }}", "2 1 1"),
        (
            "{{ .CommonLabels }} {{ .GroupLabels }}",
            "alertname=HighErrors, severity=page alertname=HighErrors",
        ),
        ("{{ .CommonAnnotations.runbook }}{{ .CommonAnnotations.summary }}", "x"),
        (
            "{{ range .Alerts }}{{ .Status }}:{{ .Labels.instance }} {{ end }}",
            "firing:b:9100 resolved:a:9100 ",
        ),
        ("{{ (index .Alerts 0).Labels.SortedPairs.Names }}", "[alertname a instance severity]"),
        (
            "{{ range .GroupLabels.SortedPairs }}{{ .Name }}={{ .Value }}{{ end }}",
            "alertname=HighErrors",
        ),
        ("{{ (.CommonLabels.Remove .GroupLabels.Names).Values | join \" \" }}", "page"),
        (
            "{{ with .CommonLabels.Remove (stringSlice \"severity\") }}{{ .SortedPairs.Values }}{{ end }}",
            "[HighErrors]",
        ),
        (
            "{{ range .Alerts }}{{ .StartsAt.Format \"15:04\" }} {{ .EndsAt }},{{ end }}",
            "12:19 0001-01-01 00:00:00 +0000 UTC,12:19 2015-06-23 13:18:44.128 +0000 UTC,",
        ),
        (
            "{{ with index .Alerts 1 }}{{ .EndsAt.Sub .StartsAt }} {{ since .StartsAt | humanizeDuration }}{{ end }}",
            "59m0s 1h 0m 0s",
        ),
        (
            "{{ (index .Alerts 0).StartsAt.Month }} {{ printf \"%02d\" (index .Alerts 0).StartsAt.Month }}",
            "June 06",
        ),
        ("{{ (index .Alerts 0).Fingerprint | len }}", "16"),
    ] {
        assert_eq!(expand(text).as_deref(), Ok(expected), "{text}");
    }
}

#[test]
fn functions_are_alertmanagers() {
    for (text, expected) in [
        (r#"{{ "abc" | toUpper }}{{ "ABC" | toLower }}{{ "aBC dE" | title }}"#, "ABCabcAbc De"),
        (r#"{{ " a b c " | trimSpace }}|{{ stringSlice "a" "b" | join "," }}"#, "a b c|a,b"),
        (r#"{{ if match "^a" "abc"}}abc{{ end }}{{ if match "abcd" "abc" }}no{{ end }}"#, "abc"),
        (
            r#"{{ reReplaceAll "ab" "AB" "abcdabcda"}} {{ "search?q=test%20foo" | urlUnescape }}"#,
            "ABcdABcda search?q=test foo",
        ),
        (
            r#"{{ now | tz "Europe/Paris" }} {{ now | date "2006-01-02" }}"#,
            "2015-06-23 15:19:44.128 +0200 CEST 2015-06-23",
        ),
        (
            r#"{{ toDate "2006-01-02" "2024-01-01" | date "Jan 2" }} {{ (toDate "2006" "x").IsZero }}"#,
            "Jan 1 true",
        ),
        (r#"{{ base64encode "a?>" }} {{ base64decode "YT8-" }}"#, "YT8- a?>"),
        (
            r#"{{ $l := list 1 "a" }}{{ $l = append $l true }}{{ $l }} {{ len (list) }}"#,
            "[1 a true] 0",
        ),
        (r#"{{ $d := dict "a" 1 "b" (list 2) }}{{ $d.a }} {{ $d }}"#, "1 map[a:1 b:[2]]"),
        (r#"{{ range $i, $k := list "x" "y" }}{{ $i }}{{ $k }}{{ end }}"#, "0x1y"),
    ] {
        assert_eq!(expand(text).as_deref(), Ok(expected), "{text}");
    }
    for (text, expected) in [
        (
            r#"{{ . | tz "Invalid/Timezone" }}"#,
            r#"template: :1:10: executing "" at <"Invalid/Timezone">: wrong type for value; expected time.Time; got *template.Data"#,
        ),
        (
            r#"{{ now | tz "Invalid/Timezone" }}"#,
            r#"template: :1:9: executing "" at <tz "Invalid/Timezone">: error calling tz: unknown time zone Invalid/Timezone"#,
        ),
        (
            r#"{{ dict "a" }}"#,
            r#"template: :1:3: executing "" at <dict "a">: error calling dict: dict requires an even number of arguments"#,
        ),
        (
            r#"{{ .Alerts.Firing.Resolved }}"#,
            r#"template: :1:10: executing "" at <.Alerts.Firing.Resolved>: can't evaluate field Resolved in type []template.Alert"#,
        ),
        (r#"{{ query "up" }}"#, r#"template: :1: function "query" not defined"#),
    ] {
        assert_eq!(expand(text), Err(expected.to_owned()));
    }
}

#[test]
fn json_is_that_of_go() {
    for (text, expected) in [
        (r#"{{ "te<s>t&\u2028\n\"" | toJson }}"#, r#""te\u003cs\u003et\u0026\u2028\n\"""#),
        ("{{ 42 | toJson }} {{ true | toJson }} {{ toJson nil }}", "42 true null"),
        (
            "{{ toJson 1.5 }} {{ toJson 1e20 }} {{ toJson 1e21 }} {{ toJson 1e-7 }} {{ toJson 2.0 }}",
            "1.5 100000000000000000000 1e+21 1e-7 2",
        ),
        (
            r#"{{ dict "number" 123 "key" (stringSlice "a") | toJson }}"#,
            r#"{"key":["a"],"number":123}"#,
        ),
        ("{{ .CommonLabels | toJson }}", r#"{"alertname":"HighErrors","severity":"page"}"#),
        (
            "{{ .GroupLabels.SortedPairs | toJson }}",
            r#"[{"Name":"alertname","Value":"HighErrors"}]"#,
        ),
        (
            "{{ .Alerts.Resolved | toJson }}",
            r#"[{"status":"resolved","labels":{"alertname":"HighErrors","instance":"a:9100","severity":"page"},"annotations":{"runbook":"x","summary":"few"},"startsAt":"2015-06-23T12:19:44.128Z","endsAt":"2015-06-23T13:18:44.128Z","generatorURL":"http://prometheus/graph","fingerprint":"fingerprint"}]"#,
        ),
    ] {
        let fingerprint = Labels::from_pairs([
            ("alertname", "HighErrors"),
            ("instance", "a:9100"),
            ("severity", "page"),
        ]);
        let fingerprint = crate::posted_alert::Fingerprint::of(&fingerprint).to_string();
        let expected = expected.replace(r#":"fingerprint""#, &format!(r#":"{fingerprint}""#));
        assert_eq!(expand(text), Ok(expected), "{text}");
    }
    let json = expand("{{ .Alerts.Firing | toJson }}").unwrap();
    assert!(json.contains(r#""endsAt":"0001-01-01T00:00:00Z""#), "{json}");
}

#[test]
fn definitions_come_from_files_and_can_be_replaced() {
    let mut set = TemplateSet::notifications();
    set.define("a.tmpl", r#"{{ define "title" }}A {{ .Status }}{{ end }} rest"#).unwrap();
    let text = r#"{{ template "title" . }}|{{ template "a.tmpl" }}"#;
    let first = set.parse("t", text).unwrap();
    set.define("b.tmpl", r#"{{ define "title" }}B{{ end }}{{ define "a.tmpl" }} {{ end }}"#)
        .unwrap();
    assert_eq!(first.expand(&scope()).unwrap(), "A firing| rest");
    assert_eq!(set.parse("t", text).unwrap().expand(&scope()).unwrap(), "B| rest");
    let own =
        set.parse("t", &format!(r#"{{{{ define "title" }}}}own{{{{ end }}}}{text}"#)).unwrap();
    assert_eq!(own.expand(&scope()).unwrap(), "own| rest");
    let error = set.define("c.tmpl", "{{ define \"title\" }}C{{ end }}\n{{").unwrap_err();
    assert_eq!(error.to_string(), "template: c.tmpl:2: unclosed action");
    assert_eq!(set.parse("t", text).unwrap().expand(&scope()).unwrap(), "B| rest");
}

/// The expected texts are those of Go 1.26 with the functions of Alertmanager 0.34.
#[test]
fn what_is_newer_than_the_amtool_of_the_differential_test_works() {
    for (text, expected) in [
        (r#"{{ .CommonLabels.Values.Join "+" }}"#, "HighErrors+page"),
        ("{{ now.Compare (index .Alerts 0).StartsAt }}", "1"),
        (
            r#"{{ toDate "2006-01-02 15Z07:00" "2024-03-04 05+08:00" }}"#,
            "2024-03-04 05:00:00 +0800 +0800",
        ),
        (r#"{{ toDate "Jan _2 3pm MST" "feb  3 4pm CET" }}"#, "0000-02-03 16:00:00 +0000 CET"),
    ] {
        assert_eq!(expand(text).as_deref(), Ok(expected), "{text}");
    }
}

#[test]
fn route_labels_can_use_each_other() {
    let labels = [
        ("a", "{{ .Status }}"),
        ("b", r#"{{ routeLabels "a" }}!"#),
        ("c", r#"{{ routeLabels "c" }}"#),
    ];
    let templates = TemplateSet::notifications();
    let labels =
        labels.map(|(name, text)| (name.to_owned(), templates.parse(name, text).unwrap())).into();
    let (labels, errors) = Template::expand_route_labels(&labels, scope());
    assert_eq!(labels, Labels::from_pairs([("a", "firing"), ("b", "firing!")]));
    assert_eq!(Vec::from_iter(errors.into_keys()), ["c"]);
}
