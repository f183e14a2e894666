//! The texts of rules: the cases of Prometheus' `template_test.go`, and those of the specification of alert generators.

use super::*;

fn labels(pairs: &[(&str, &str)]) -> Labels {
    Labels::from_pairs(pairs.iter().copied())
}

/// Expands a text whose queries all have this result.
fn expand(text: &str, result: &[QuerySample]) -> Result<String, String> {
    let template = Template::parse_rule("test", text).map_err(|error| error.to_string())?;
    let scope = RuleScope {
        local_zone: &TimeZone::UTC,
        labels: &labels(&[("__name__", "up"), ("instance", "web:9100"), ("job", "node")]),
        value: 0.959,
        external_labels: &labels(&[("region", "eu")]),
        external_url: "http://testhost:9090/path/prefix",
        at_ms: NOW_MS,
    };
    let mut answers = QueryAnswers::default();
    loop {
        match template.expand_rule(&scope, &answers).map_err(|error| error.to_string())? {
            Expansion::Text(text) => return Ok(text),
            Expansion::Query(expression) => answers.insert(expression, Ok(result.to_vec())),
        }
    }
}

fn samples() -> Vec<QuerySample> {
    let sample = |instance, value| QuerySample {
        labels: labels(&[("__name__", "metric"), ("instance", instance), ("__value__", "v")]),
        value,
    };
    vec![sample("b", 21.0), sample("a", 11.0)]
}

#[test]
fn rules_see_their_result() {
    for (text, expected) in [
        ("plain text", "plain text"),
        ("{{ $labels }}", "map[__name__:up instance:web:9100 job:node]"),
        ("{{ $labels.instance }} {{ .Labels.job }} {{ $labels.none }}", "web:9100 node "),
        ("{{ $value }} {{ .Value }} {{ $.Value | printf \"%.1f\" }}", "0.959 0.959 1.0"),
        ("{{ $externalLabels.region }} {{ .ExternalLabels }}", "eu map[region:eu]"),
        (
            "{{ $externalURL }} {{ externalURL }} {{ pathPrefix }}",
            "http://testhost:9090/path/prefix http://testhost:9090/path/prefix /path/prefix",
        ),
        ("{{ if gt $value 0.9 }}high{{ end }}", "high"),
        ("{{ with $value }}{{ humanizePercentage . }}{{ end }}", "95.9%"),
        ("{{ now }} {{ now | toTime }}", "1.435065584128e+09 2015-06-23 13:19:44.128 +0000 UTC"),
        ("{{ (toTime 1643114203).Year }}", "2022"),
        ("{{ toDuration 135.5 }} {{ (toDuration 7200).Hours }}", "2m15.5s 2"),
    ] {
        assert_eq!(expand(text, &[]).as_deref(), Ok(expected), "{text}");
    }
}

#[test]
fn rules_query() {
    for (text, expected) in [
        (r#"{{ query "1.5" | first | value }}"#, "21"),
        (r#"{{ query "metric" | first | label "instance" }}"#, "b"),
        (r#"{{ query "metric" | first | label "foo" }}"#, ""),
        (r#"{{ query "metric" | first | strvalue }}"#, "v"),
        (r#"{{ $x := query "metric" | first }}{{ $x.Labels.foo }}{{ $x.Value }}"#, "21"),
        (
            r#"{{ range query "metric" | sortByLabel "instance" }}{{.Labels.instance}}:{{.Value}}: {{end}}"#,
            "a:11: b:21: ",
        ),
        (r#"{{ with query "metric" }}{{ . | first | value | humanize }}{{ end }}"#, "21"),
        (r#"{{ len (query "a") }}{{ len (query "b") }}"#, "22"),
    ] {
        assert_eq!(expand(text, &samples()).as_deref(), Ok(expected), "{text}");
    }
    let nothing = expand(r#"{{ query "missing" | first }}"#, &[]);
    let expected = r#"template: test:1:21: executing "test" at <first>: error calling first: first() called on vector with no elements"#;
    assert_eq!(nothing, Err(expected.to_owned()));
    let field = expand(r#"{{ (query "missing").banana }}"#, &[]);
    let expected = r#"template: test:1:10: executing "test" at <"missing">: can't evaluate field banana in type template.queryResult"#;
    assert_eq!(field, Err(expected.to_owned()));
}

#[test]
fn a_query_that_fails_is_an_error() {
    let template = Template::parse_rule("test", r#"{{ query "up" }}"#).unwrap();
    let none = Labels::empty();
    let scope = RuleScope {
        local_zone: &TimeZone::UTC,
        labels: &none,
        value: 1.0,
        external_labels: &none,
        external_url: "",
        at_ms: 0,
    };
    let mut answers = QueryAnswers::default();
    assert_eq!(template.expand_rule(&scope, &answers), Ok(Expansion::Query("up".to_owned())));
    answers.insert("up".to_owned(), Err("query timed out".to_owned()));
    let error = template.expand_rule(&scope, &answers).unwrap_err().to_string();
    assert!(error.ends_with(r#"at <query "up">: error calling query: query timed out"#), "{error}");
}

#[test]
fn numbers_are_shown_for_people() {
    for (function, cases) in [
        ("humanize", "0=0 1=1 1234567.0=1.235M .12=120m 0x1p80=1.209Y"),
        ("humanize1024", "0=0 1=1 1048576=1Mi .12=0.12"),
        (
            "humanizeDuration",
            "0=0s 1=1s 60=1m_0s 3600=1h_0m_0s 86400=1d_0h_0m_0s 90000=1d_1h_0m_0s",
        ),
        (
            "humanizeDuration",
            "-183845=-2d_3h_4m_5s 899.99=14m_59s .1=100ms .0001=100us .12345=123.5ms",
        ),
        ("humanizeDuration", "60.1=1m_0s 1.2345=1.234s 12.345=12.35s 1234567=14d_6h_56m_7s"),
        ("humanizePercentage", "-0.22222=-22.22% 0.0=0% 0.1234567=12.35% 1.23456=123.5%"),
        ("humanizeTimestamp", "1435065584.128=2015-06-23_13:19:44.128_+0000_UTC"),
    ] {
        for case in cases.split(' ') {
            let (number, expected) = case.split_once('=').unwrap();
            let shown = expand(&format!("{{{{ {function} {number} }}}}"), &[]);
            assert_eq!(shown, Ok(expected.replace('_', " ")), "{function} {number}");
        }
        let special = format!(
            r#"{{{{ {function} "+Inf" }}}} {{{{ {function} "-Inf" }}}} {{{{ {function} "NaN" }}}}"#
        );
        let unit = if function == "humanizePercentage" { "%" } else { "" };
        assert_eq!(expand(&special, &[]), Ok(format!("+Inf{unit} -Inf{unit} NaN{unit}")));
    }
    let error = expand(r#"{{ humanizeDuration "one" }}"#, &[]).unwrap_err();
    let expected =
        r#"error calling humanizeDuration: strconv.ParseFloat: parsing "one": invalid syntax"#;
    assert!(error.ends_with(expected), "{error}");
}

#[test]
fn texts_are_changed() {
    for (text, expected) in [
        (r#"{{ reReplaceAll "(a)b" "x$1" "ab" }}"#, "xa"),
        (
            r#"{{ "aa bb CC" | title }} {{ "aa bb CC" | toUpper }} {{ "aA" | toLower }}"#,
            "Aa Bb CC AA BB CC aa",
        ),
        (r#"{{ match "a+" "aa" }} {{ match "a+" "b" }}"#, "true false"),
        (
            r#"{{ graphLink "up == 0" }} {{ tableLink "up" }}"#,
            "/graph?g0.expr=up+%3D%3D+0&g0.tab=0 /graph?g0.expr=up&g0.tab=1",
        ),
        (r#"{{ "<b>" }}{{ "<b>" | safeHtml }}"#, "<b><b>"),
        (r#"{{ urlQueryEscape "a b/~*" }}"#, "a+b%2F~%2A"),
        (r#"{{ parseDuration "-1h" }}{{ tmpl "x" . }}"#, "-3600"),
        (r#"{{ stripDomain "web.example.org:80" }}"#, "web:80"),
    ] {
        assert_eq!(expand(text, &[]).as_deref(), Ok(expected), "{text}");
    }
}

/// `alert_generator/cases` of prometheus/compliance.
#[test]
fn alert_generators_are_expected_to_say_this() {
    let ids = ["102", "103", "101"].map(|id| QuerySample {
        labels: labels(&[("id", id), ("for", "template")]),
        value: id[2..].parse().unwrap(),
    });
    for (text, expected) in [
        (
            "{{humanize 1048576}} {{humanize1024 1048576}} {{humanizeDuration 135.3563}} {{humanizePercentage 0.959}} {{humanizeTimestamp 1643114203}}",
            "1.049M 1Mi 2m 15s 95.9% 2022-01-25 12:36:43 +0000 UTC",
        ),
        (
            r#"{{title "this part"}} {{toUpper "is testing"}} {{toLower "THE STRINGS"}}. {{ stripPort "[::1]:6006"}} {{ stripPort "127.0.0.1:4004"}}. {{parseDuration "2h10m15s"}}. {{if match "[0-9]+" "1234"}}{{reReplaceAll "r.*d" "replaced" "rpld text"}}{{end}}. {{if match "[0-9]+$" "1234a"}}WRONG{{end}}."#,
            "This Part IS TESTING the strings. ::1 127.0.0.1. 7815. replaced text. .",
        ),
        (
            r#"{{ define "testtemplate" }}Args are: {{.arg0}} {{.arg1}} {{.arg2}}. {{ with query "source{for='template'}" }}first_id:{{ . | sortByLabel "id" | first | label "id"}},{{ range $v := sortByLabel "id" .}}{{ . | label "id" }}:{{ . | value }},{{end}}{{end}}{{ end }}{{ template "testtemplate" (args "foo" "bar" 99) }}"#,
            "Args are: foo bar 99. first_id:101,101:1,102:2,103:3,",
        ),
    ] {
        assert_eq!(expand(text, &ids).as_deref(), Ok(expected), "{text}");
    }
}

#[test]
fn mistakes_are_found_when_a_rule_is_loaded() {
    for (text, expected) in [
        ("{{ $lables.x }}", r#"template: __alert_X:1: undefined variable "$lables""#),
        ("{{ humanise $value }}", r#"template: __alert_X:1: function "humanise" not defined"#),
        ("{{ $value", "template: __alert_X:1: unclosed action"),
    ] {
        let error = Template::parse_rule("__alert_X", text).unwrap_err();
        assert_eq!(error.to_string(), expected);
    }
}

#[test]
fn an_unknown_field_is_a_warning_of_its_rule_file() {
    use crate::rule_file::{RuleFile, RuleFileOptions};
    let text =
        "groups: [{name: a, rules: [{alert: A, expr: up, labels: {b: '{{ .labels.job }}'}}]}]";
    let warnings = RuleFile::read("a.yml", text, &RuleFileOptions::default()).unwrap().warnings;
    assert!(warnings.len() == 1 && warnings[0].contains("field labels"), "{warnings:?}");
}
