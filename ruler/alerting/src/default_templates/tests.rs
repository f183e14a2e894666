//! The default texts beside what Alertmanager 0.25 has sent for the same alerts; those of Teams follow its definitions.

use model::Labels;

use super::*;
use crate::payload::tests::notification;
use crate::template::NotificationScope;

/// The list of both alerts.
const LIST: &str = "Labels:\n - alertname = HighErrors\n - instance = a:9100\n - job = api\n - severity = page\n\
                    Annotations:\n - summary = a <b> & c\nSource: \n\
                    Labels:\n - alertname = HighErrors\n - instance = b:9100\n - job = api\n - severity = page\n\
                    Annotations:\n - summary = a <b> & c\nSource: http://p/graph?x=1&y=2\n";

/// The same for programs that read Markdown.
const MARKDOWN: &str = "\nLabels:\n  - alertname = HighErrors\n  - instance = a:9100\n  - job = api\n  - severity = page\n\
                        \nAnnotations:\n  - summary = a <b> & c\n\nSource: \n\
                        \nLabels:\n  - alertname = HighErrors\n  - instance = b:9100\n  - job = api\n  - severity = page\n\
                        \nAnnotations:\n  - summary = a <b> & c\n\nSource: http://p/graph?x=1&y=2\n\n";

fn expand(name: &str, is_resolved: bool) -> String {
    let text = format!("{{{{ template {name:?} . }}}}");
    let data = NotificationScope::new(&notification(is_resolved), "http://am.example:9093");
    define().parse(name, &text).unwrap().expand(&data).unwrap()
}

#[test]
fn texts_equal_those_of_alertmanager() {
    let link = "http://am.example:9093/#/alerts?receiver=all%5C.of";
    for (name, firing, resolved) in [
        ("__subject", "[FIRING:2] HighErrors api (page)", "[RESOLVED] HighErrors api (page)"),
        ("__alertmanagerURL", link, link),
        ("pagerduty.default.client", "Alertmanager", "Alertmanager"),
        (
            "slack.default.fallback",
            &format!("[FIRING:2] HighErrors api (page) | {link}"),
            &format!("[RESOLVED] HighErrors api (page) | {link}"),
        ),
        ("slack.default.color", "danger", "good"),
        (
            "opsgenie.default.description",
            &format!("a <b> & c\nAlerts Firing:\n{LIST}\n"),
            &format!("a <b> & c\n\nAlerts Resolved:\n{LIST}"),
        ),
        (
            "discord.default.message",
            &format!("\n\nAlerts Firing:\n{LIST}\n\n\n"),
            &format!("\n\n\nAlerts Resolved:\n{LIST}\n\n"),
        ),
        (
            "msteamsv2.default.text",
            &format!("\n\n# Alerts Firing:\n{MARKDOWN}\n\n\n"),
            &format!("\n\n\n# Alerts Resolved:\n{MARKDOWN}\n\n"),
        ),
    ] {
        assert_eq!(expand(name, false), firing, "{name}");
        assert_eq!(expand(name, true), resolved, "{name}");
    }
}

#[test]
fn a_subject_has_no_parentheses_when_nothing_is_left_for_them() {
    let mut notification = notification(false);
    notification.group_labels =
        Labels::from_pairs([("alertname", "HighErrors"), ("job", "api"), ("severity", "page")]);
    let data = NotificationScope::new(&notification, "");
    let subject = define().parse("a", r#"{{ template "__subject" . }}"#).unwrap();
    assert_eq!(subject.expand(&data).unwrap(), "[FIRING:2] HighErrors api page ");
}

#[test]
fn mail_shows_labels_as_texts() {
    let html = define().parse_html("html", r#"{{ template "email.default.html" . }}"#).unwrap();
    let html =
        html.expand(&NotificationScope::new(&notification(false), "http://am.example")).unwrap();
    for part in [
        "2 alerts for",
        "[2] Firing",
        "a &lt;b&gt; &amp; c",
        r#"href="http://p/graph?x=1&amp;y=2""#,
        r#"href="http://am.example/#/alerts?receiver=all%5C.of""#,
    ] {
        assert!(html.contains(part), "{part} is missing in {html}");
    }
    assert!(!html.contains("Resolved"));
}
