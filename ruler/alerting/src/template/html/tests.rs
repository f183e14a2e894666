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

/// The expected texts are those of Go 1.26, which has changed since the `amtool` of the differential test was built.
#[test]
fn values_are_escaped_in_code_and_in_tags() {
    for (text, expected) in [
        (
            r#"<p style="color: {{"red"}}; top: {{.C}}">"#,
            r#"<p style="color: red; top: ZgotmplZ">"#,
        ),
        (r#"<a href={{"/a?b=c d"}} id={{""}}>"#, "<a href=/a?b&#61;c%20d id=ZgotmplZ>"),
        (
            r#"<script>`{{"${a}"}}${ {a: {{1}}} }`</script>"#,
            r"<script>`\u0024\u007ba\u007d${ {a:  1 } }`</script>",
        ),
        ("<script>'</script>' <!-- {{.C}}\n</script>", "<script>'\\x3C/script>' \n</script>"),
        ("<meta content='0; url={{.J}}'>", "<meta content='0; url=#ZgotmplZ'>"),
    ] {
        assert_eq!(expanded(text), expected, "{text}");
    }
}

#[test]
fn html_that_go_rejects_is_reported_and_expands_only_outside_of_code() {
    use crate::template::MistakeKind;
    assert_eq!(
        expanded(r#"<a id="a"" href="{{.J}}">{{.C}}"#),
        r##"<a id="a"" href="#ZgotmplZ">&lt;Cincinnati&gt;"##
    );
    for (text, kind, problem) in [
        (r#"<a id="a"">{{.Status}}"#, MistakeKind::Html, "in the name of an attribute"),
        ("{{.Status}}<b", MistakeKind::Html, "unclosed tag"),
        ("{{if .}}<script>{{end}}{{.Status}}", MistakeKind::Failure, "different contexts"),
        (r"<script>'\{{.Status}}'</script>", MistakeKind::Failure, "unfinished escape"),
    ] {
        let mistake = parse(text).unwrap().notification_mistakes().remove(0);
        assert!(mistake.kind == kind && mistake.error.0.contains(problem), "{text}: {mistake:?}");
    }
}
