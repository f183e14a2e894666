//! Escaping: cases of `html/template/escape_test.go`, and what is refused.

use std::sync::Arc;

use super::*;
use crate::template::{NotificationScope, Template, TemplateSet};

fn parse(text: &str) -> Result<Template, String> {
    TemplateSet::notifications().parse_html("mail", text).map_err(|error| error.to_string())
}

fn expanded(text: &str) -> String {
    let value = Value::map(
        [("C", "<Cincinnati>"), ("J", "javascript:alert(1)")]
            .map(|(name, value)| (Arc::from(name), Value::text(value)))
            .into(),
    )
    .unwrap();
    let data = NotificationScope { value, route_labels: model::Labels::empty(), at_ms: 0 };
    parse(text).unwrap().expand(&data).unwrap()
}

/// Cases of `html/template/escape_test.go`.
#[test]
fn values_are_escaped_by_their_place() {
    for (text, expected) in [
        ("{{if true}}Hello{{end}}, {{.C}}!", "Hello, &lt;Cincinnati&gt;!"),
        ("Hello, {{.C | html}}!", "Hello, &lt;Cincinnati&gt;!"),
        ("{{with .C}}{{$msg := .}}{{$msg}}{{end}}", "&lt;Cincinnati&gt;"),
        ("{{true}} {{1}} {{.None}}", "true 1 "),
        (r#"<a href="/search?q={{"'a<b'"}}">"#, r#"<a href="/search?q=%27a%3cb%27">"#),
        ("<a href='{{\"/foo?a=b&c=d\"}}'>", "<a href='/foo?a=b&amp;c=d'>"),
        ("<a href='{{.J}}'>", "<a href='#ZgotmplZ'>"),
        ("<a href='  {{.J}}'>", "<a href='  #ZgotmplZ'>"),
        ("<a href='http://{{\"javascript:80\"}}/foo'>", "<a href='http://javascript:80/foo'>"),
        ("<a href='/faq#{{.C}}'>", "<a href='/faq#%3cCincinnati%3e'>"),
        (
            r#"<a href="{{if true}}/foo?a={{else}}/bar#{{end}}{{.C}}">"#,
            r#"<a href="/foo?a=%3cCincinnati%3e">"#,
        ),
        (r#"<a data-my-url="{{.J}}">"#, r##"<a data-my-url="#ZgotmplZ">"##),
        (
            r#"<p title="{{.C}}" class='{{"a+b"}}'>"#,
            r#"<p title="&lt;Cincinnati&gt;" class='a&#43;b'>"#,
        ),
        (
            r#"<p title="{{"<b>x</b> &amp; 'y'" | safeHtml}}">"#,
            r#"<p title="x &amp; &#39;y&#39;">"#,
        ),
        (
            "<title>{{.C}} < 3</title>{{.C}}",
            "<title>&lt;Cincinnati&gt; &lt; 3</title>&lt;Cincinnati&gt;",
        ),
        ("<b>Hello, <!-- name -->{{.C}}</b>", "<b>Hello, &lt;Cincinnati&gt;</b>"),
        ("<p><!-- {{.C}} --></p>", "<p></p>"),
        ("<b><!-- {{if true}}a -->{{.C}}{{else}}b -->{{end}}</b>", "<b>&lt;Cincinnati&gt;</b>"),
        ("a << b", "a &lt;&lt; b"),
        ("<!doCtYPE htMl>Hello", "<!doCtYPE htMl>Hello"),
        (r#"<!{{"DOCTYPE"}}"#, "&lt;!DOCTYPE"),
        (r#"<{{"script src,evil.org/pwnd.js"}}..."#, "&lt;script src,evil.org/pwnd.js..."),
        (
            "<style>a > b {}</style><script>if (a < b) {}</script>{{.C}}",
            "<style>a > b {}</style><script>if (a < b) {}</script>&lt;Cincinnati&gt;",
        ),
        (r#"<td style="color: {{if true}}red{{end}}">"#, r#"<td style="color: red">"#),
        (
            r#"<a href="/search?{{"q=test%20foo"}}"></a>"#,
            r#"<a href="/search?q%3dtest%2520foo"></a>"#,
        ),
        (
            r#"<a href="/search?{{"q=test%20foo" | safeUrl}}"></a>"#,
            r#"<a href="/search?q=test%20foo"></a>"#,
        ),
        (r#"{{"<b>" | safeHtml}}"#, "<b>"),
        (
            r#"{{define "url"}}/?a={{.C}}{{end}}{{template "url" .}}<a href="{{template "url" .}}">"#,
            r#"/?a=&lt;Cincinnati&gt;<a href="/?a=%3cCincinnati%3e">"#,
        ),
    ] {
        assert_eq!(expanded(text), expected, "{text}");
    }
}

#[test]
fn values_are_refused_where_nothing_can_be_escaped() {
    const SCRIPT: &str = "values cannot be printed into scripts and styles";
    const TAG: &str = "values cannot be printed into tags, other than as quoted attributes";
    const QUOTES: &str = "a value used as an attribute must be quoted";
    const STYLE: &str =
        "values cannot be printed into styles, event handlers and srcset or srcdoc attributes";
    for (text, column, problem) in [
        ("<script>alert({{.C}})</script>", 16, SCRIPT),
        ("<style>{{.C}}</style>", 9, SCRIPT),
        ("<{{if .}}script{{end}}>{{.C}}", 0, ""),
        ("<b {{.C}}>", 5, TAG),
        ("<b title={{.C}}>", 11, QUOTES),
        ("<b title{{.C}}=''>", 10, TAG),
        ("<b style='{{.C}}'>", 12, STYLE),
        ("<b onclick='{{.C}}'>", 14, STYLE),
        ("<b on{{if .}}x{{end}}='{{.C}}'>", 25, STYLE),
        ("<img srcset='{{.C}}'>", 15, STYLE),
        ("{{if .}}<script>{{end}}{{.C}}", 25, SCRIPT),
        ("{{range .}}{{.}}<script>{{end}}", 13, SCRIPT),
        ("{{range .}}<script>{{break}}{{end}}{{.C}}", 37, SCRIPT),
        (r#"{{define "x"}}{{.C}}{{end}}<script>{{template "x"}}"#, 16, SCRIPT),
        (
            r#"{{define "x"}}{{if .}}<b title={{template "x"}}{{end}}{{end}}{{template "x"}}{{.}}"#,
            79,
            QUOTES,
        ),
    ] {
        let error = parse(text).err();
        let expected = match problem {
            "" => None,
            _ => Some((format!("template: mail:1:{column}: "), format!(": {problem}"))),
        };
        match (error, expected) {
            (None, None) => {}
            (Some(error), Some((start, end))) => {
                assert!(error.starts_with(&start) && error.ends_with(&end), "{text}: {error}");
            }
            (error, expected) => panic!("{text}: {error:?}, {expected:?}"),
        }
    }
}
