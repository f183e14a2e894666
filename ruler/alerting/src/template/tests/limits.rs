//! No template stops a node, whatever it tries.

use super::*;

fn problem(text: &str) -> String {
    let error = expanded(FunctionSet::Notifications, text, &Value::Nil).unwrap_err();
    error.rsplit(": ").next().unwrap().to_owned()
}

#[test]
fn expansions_end() {
    for (text, expected) in [
        ("{{range 1000}}{{range 1000}}{{end}}{{end}}", "more than 100000 steps"),
        ("{{range 10000}}0123456789{{end}}", "output of more than 65536 bytes"),
        (r#"{{printf "%70000d" 1}}"#, "text of more than 65536 bytes"),
        (
            r#"{{$x := "0123456789"}}{{range 20}}{{$x = printf "%s%s" $x $x}}{{end}}"#,
            "text of more than 65536 bytes",
        ),
        (
            r#"{{$x := printf "%60000d" 1}}{{reReplaceAll "" $x $x}}"#,
            "text of more than 65536 bytes",
        ),
        (r#"{{range 1000}}{{$x := printf "%60000d" 1}}{{end}}"#, "more than 100000 steps"),
        (
            r#"{{range $i, $_ := slice (list 1) }}{{end}}{{range 1000}}{{$x := match (printf "a%d" .) "a"}}{{end}}"#,
            "more than 100000 steps",
        ),
        (
            r#"{{define "r"}}{{template "r"}}{{end}}{{template "r"}}"#,
            "exceeded maximum template depth (100)",
        ),
        (
            "{{$x := list}}{{range 200}}{{$x = list $x}}{{end}}",
            "more than 100 levels of nested lists",
        ),
        (
            "{{$x := list}}{{range 90}}{{$x = list $x $x}}{{end}}{{$x}}",
            "output of more than 65536 bytes",
        ),
        (
            "{{$x := list}}{{range 90}}{{$x = list $x $x}}{{end}}{{toJson $x}}",
            "text of more than 65536 bytes",
        ),
    ] {
        assert_eq!(problem(text), expected, "{text}");
    }
}

#[test]
fn a_rule_has_ten_queries() {
    let text = |count: usize| {
        let queries = (0..count).map(|i| format!(r#"{{{{ query "{i}" | len }}}}"#));
        queries.collect::<String>() + r#"{{ query "0" | len }}"#
    };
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
    for i in 0..20 {
        answers.insert(i.to_string(), Ok(Vec::new()));
    }
    let expand =
        |count| Template::parse_rule("t", &text(count)).unwrap().expand_rule(&scope, &answers);
    assert_eq!(expand(10), Ok(Expansion::Text("0".repeat(11))));
    let error = expand(11).unwrap_err().to_string();
    assert!(error.ends_with("error calling query: more than 10 queries"), "{error}");
}

#[test]
fn a_notification_may_tell_of_thousands_of_alerts() {
    let text = "{{range 20000}}{{range 5}}0123456789{{.}}{{end}}{{end}}";
    let template = TemplateSet::notifications().parse("t", text).unwrap();
    let scope = NotificationScope { value: Value::Nil, route_labels: Labels::empty(), at_ms: 0 };
    assert_eq!(template.expand(&scope).unwrap().len(), 1_100_000);
}
