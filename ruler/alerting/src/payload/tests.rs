//! Messages beside those that Alertmanager 0.25 has sent for the same alerts and settings. What later versions add is
//! taken from their sources.

mod services;
mod settings;

use std::iter;

use config::yaml;
use model::Labels;
use serde_json::{Value, json};

use super::answer::judge;
use super::*;
use crate::config::global::Global;
use crate::config::receiver::{Integration, Receiver};
use crate::default_templates;
use crate::notification::NotificationReason;
use crate::posted_alert::PostedAlert;

const TEXTS: &str = "Labels:\n - alertname = HighErrors\n - instance = a:9100\n - job = api\n - severity = page\n\
                     Annotations:\n - summary = a <b> & c\nSource: \n\
                     Labels:\n - alertname = HighErrors\n - instance = b:9100\n - job = api\n - severity = page\n\
                     Annotations:\n - summary = a <b> & c\nSource: http://p/graph?x=1&y=2\n";
const LINK: &str = "http://am.example:9093/#/alerts?receiver=all%5C.of";
const KEY: &str = "e693cc570e8ac2d670028e9dd4976e0b31a3090f3b6201317b3d17a12a6a886b";

/// Two alerts, which fire or have ended.
pub(crate) fn notification(is_resolved: bool) -> Notification {
    let alert = |instance, starts_at_ms, generator_url: &str| PostedAlert {
        labels: Labels::from_pairs([
            ("alertname", "HighErrors"),
            ("instance", instance),
            ("job", "api"),
            ("severity", "page"),
        ]),
        annotations: BTreeMap::from([("summary".to_owned(), "a <b> & c".to_owned())]).into(),
        starts_at_ms,
        ends_at_ms: is_resolved.then_some(1_767_326_400_000),
        updated_at_ms: starts_at_ms,
        generator_url: generator_url.to_owned(),
    };
    Notification {
        receiver: "all.of".to_owned(),
        group_key: r#"{}:{alertname="HighErrors", job="api"}"#.to_owned(),
        group_labels: Labels::from_pairs([("alertname", "HighErrors"), ("job", "api")]),
        route_labels: Labels::from_pairs([("team", "a")]),
        alerts: vec![
            alert("a:9100", 1_767_323_045_000, ""),
            alert("b:9100", 1_767_323_045_678, "http://p/graph?x=1&y=2"),
        ],
        reason: if is_resolved {
            NotificationReason::AllResolved
        } else {
            NotificationReason::First
        },
        at_ms: 1_767_330_000_000,
        number: 7,
    }
}

fn receiver(settings: &str) -> Receiver {
    let mut receiver: Receiver = yaml::read(&format!("{{name: all.of, {settings}}}")).unwrap();
    receiver.complete(&Global::default()).unwrap();
    receiver
}

fn messages_about(
    settings: &str,
    notification: &Notification,
) -> Result<Vec<HttpMessage>, PayloadError> {
    let receiver = receiver(settings);
    let mut requests = requests_about(&receiver, notification, None)?;
    Ok(iter::from_fn(|| requests.next_message()).collect())
}

fn requests_about<'a>(
    receiver: &'a Receiver,
    notification: &Notification,
    access_token: Option<&str>,
) -> Result<Requests<'a>, PayloadError> {
    let context = PayloadContext {
        templates: &default_templates::define(),
        external_url: "http://am.example:9093",
        integration: "a[0]",
        kept: &BTreeMap::new(),
        access_token,
        read_secret: &|path| Ok(format!(" from {path}\n")),
    };
    Requests::new(&receiver.integrations[0], notification, &context)
}

/// The one message about two alerts: its URL and body.
fn message(settings: &str, is_resolved: bool) -> (String, Value) {
    let mut messages = messages_about(settings, &notification(is_resolved)).unwrap();
    assert_eq!(messages.len(), 1);
    let message = messages.remove(0);
    assert_eq!(message.method, "POST");
    (message.url, serde_json::from_str(&message.body).unwrap())
}

/// The alerts as templates show them in JSON.
fn alerts(status: &str, end: &str) -> Value {
    let alert = |instance: &str, start: &str, url: &str, fingerprint: &str| {
        json!({
            "status": status,
            "labels": {"alertname": "HighErrors", "instance": instance, "job": "api", "severity": "page"},
            "annotations": {"summary": "a <b> & c"},
            "startsAt": start,
            "endsAt": end,
            "generatorURL": url,
            "fingerprint": fingerprint,
        })
    };
    json!([
        alert("a:9100", "2026-01-02T03:04:05Z", "", "a7cf018367d130b2"),
        alert("b:9100", "2026-01-02T03:04:05.678Z", "http://p/graph?x=1&y=2", "5aedb9a126769223"),
    ])
}

#[test]
fn a_webhook_gets_version_4() {
    let settings = "webhook_configs: [{url: 'http://a/{{ .GroupLabels.job }}'}]";
    for (is_resolved, status, end, reason) in [
        (false, "firing", "0001-01-01T00:00:00Z", "first notification"),
        (true, "resolved", "2026-01-02T04:00:00Z", "all alerts resolved"),
    ] {
        let expected = json!({
            "receiver": "all\\.of",
            "status": status,
            "alerts": alerts(status, end),
            "notification_reason": reason,
            "groupLabels": {"alertname": "HighErrors", "job": "api"},
            "commonLabels": {"alertname": "HighErrors", "job": "api", "severity": "page"},
            "commonAnnotations": {"summary": "a <b> & c"},
            "routeLabels": {"team": "a"},
            "externalURL": "http://am.example:9093",
            "version": "4",
            "groupKey": r#"{}:{alertname="HighErrors", job="api"}"#,
            "truncatedAlerts": 0,
        });
        let (url, body) = message(settings, is_resolved);
        assert_eq!(url, "http://a/api");
        // With its order.
        assert_eq!(body.to_string(), expected.to_string());
    }
}

#[test]
fn a_webhook_gets_as_many_alerts_as_it_wants() {
    let settings = "webhook_configs: [{url: 'http://a', max_alerts: 1}]";
    let (_, body) = message(settings, false);
    assert_eq!(
        (body["alerts"].as_array().unwrap().len(), &body["truncatedAlerts"]),
        (1, &json!(1))
    );
    assert_eq!(body["commonLabels"]["instance"], "a:9100", "of those that are sent");
    let (_, body) = message("webhook_configs: [{url: 'http://a', max_alerts: 0}]", false);
    assert_eq!(body["truncatedAlerts"], 0);
}

#[test]
fn a_payload_of_ones_own_may_have_numbers_lists_and_mappings() {
    let settings = r#"webhook_configs: [{url: 'http://a', payload: {
        text: "{{ .CommonAnnotations.summary }}", "{{ .Status }}": [1, "{{ len .Alerts }}", true],
        alerts: "{{ .Alerts | toJson }}", none: "", words: "a: b"}}]"#;
    let expected = json!({
        "text": "a <b> & c",
        "firing": [1, 2, true],
        "alerts": alerts("firing", "0001-01-01T00:00:00Z"),
        "none": null,
        "words": {"a": "b"},
    });
    assert_eq!(message(settings, false).1, expected);
}

#[test]
fn texts_of_alerts_are_never_templates() {
    let mut notification = notification(false);
    for alert in &mut notification.alerts {
        let texts = BTreeMap::from([("summary".to_owned(), "{{ .Receiver }}".to_owned())]);
        alert.annotations = texts.into();
    }
    let settings =
        "pagerduty_configs: [{routing_key: a, description: '{{ .CommonAnnotations.summary }}'}]";
    let messages = messages_about(settings, &notification).unwrap();
    let body: Value = serde_json::from_str(&messages[0].body).unwrap();
    assert_eq!(body["payload"]["summary"], "{{ .Receiver }}");
    let firing = &body["payload"]["custom_details"]["firing"];
    assert_eq!(firing[0]["annotations"]["summary"], "{{ .Receiver }}");
}

#[test]
fn a_message_to_slack_has_an_attachment() {
    let settings = "slack_configs: [{api_url: 'http://a/b', channel: '#c', fields: [{title: t, value: v}], \
                    actions: [{type: button, text: go, url: 'http://x', name: n}]}]";
    for (is_resolved, subject, color) in [
        (false, "[FIRING:2] HighErrors api (page)", "danger"),
        (true, "[RESOLVED] HighErrors api (page)", "good"),
    ] {
        let expected = json!({
            "channel": "#c",
            "username": "Alertmanager",
            "attachments": [{
                "title": subject,
                "title_link": LINK,
                "text": "",
                "fallback": format!("{subject} | {LINK}"),
                "callback_id": "",
                "fields": [{"title": "t", "value": "v", "short": false}],
                "actions": [{"type": "button", "text": "go", "url": "http://x"}],
                "footer": "",
                "color": color,
                "mrkdwn_in": ["fallback", "pretext", "text"],
            }],
        });
        assert_eq!(message(settings, is_resolved), ("http://a/b".to_owned(), expected));
    }
}

#[test]
fn an_event_for_pagerduty_has_the_key_of_its_incident() {
    let settings = "pagerduty_configs: [{routing_key: rk, images: [{src: s, alt: a, href: h}, {alt: b}], \
                    links: [{href: h, text: t}, {text: u}]}]";
    for (is_resolved, action, subject) in [
        (false, "trigger", "[FIRING:2] HighErrors api (page)"),
        (true, "resolve", "[RESOLVED] HighErrors api (page)"),
    ] {
        let (firing, resolved) = match is_resolved {
            false => (alerts("firing", "0001-01-01T00:00:00Z"), json!([])),
            true => (json!([]), alerts("resolved", "2026-01-02T04:00:00Z")),
        };
        let expected = json!({
            "routing_key": "rk",
            "dedup_key": KEY,
            "event_action": action,
            "payload": {
                "summary": subject,
                "source": "Alertmanager",
                "severity": "error",
                "custom_details": {
                    "firing": firing,
                    "num_firing": if is_resolved { 0 } else { 2 },
                    "num_resolved": if is_resolved { 2 } else { 0 },
                    "resolved": resolved,
                },
            },
            "client": "Alertmanager",
            "client_url": LINK,
            "images": [{"src": "s", "alt": "a", "href": "h"}],
            "links": [{"href": "h", "text": "t"}],
        });
        let url = "https://events.pagerduty.com/v2/enqueue".to_owned();
        assert_eq!(message(settings, is_resolved), (url, expected));
    }
}

#[test]
fn an_old_event_for_pagerduty_names_its_service() {
    let settings =
        "pagerduty_configs: [{service_key_file: f, details: {firing: 'yes it does', own: '1'}}]";
    let (url, body) = message(settings, true);
    assert_eq!(url, "https://events.pagerduty.com/generic/2010-04-15/create_event.json");
    assert_eq!(
        [&body["service_key"], &body["incident_key"], &body["event_type"], &body["client"]],
        [&json!("from f"), &json!(KEY), &json!("resolve"), &Value::Null]
    );
    assert_eq!(
        [&body["details"]["firing"], &body["details"]["own"]],
        [&json!("yes it does"), &json!(1)]
    );
}

#[test]
fn details_that_are_too_large_are_left_out() {
    let mut notification = notification(false);
    let texts = BTreeMap::from([("long".to_owned(), "x".repeat(520_000))]);
    notification.alerts[0].annotations = texts.into();
    let messages = messages_about("pagerduty_configs: [{routing_key: a}]", &notification).unwrap();
    let body: Value = serde_json::from_str(&messages[0].body).unwrap();
    let why = "Custom details have been removed because the original event exceeds the maximum size of 512KB";
    assert_eq!(body["payload"]["custom_details"], json!({ "error": why }));
}

#[test]
fn an_alert_at_opsgenie_is_made_changed_and_closed() {
    let settings = "opsgenie_configs: [{api_key: key, responders: [{name: 'x,y', type: teams}], tags: 'a,b', \
                    update_alerts: true, priority: P1}]";
    let messages = messages_about(settings, &notification(false)).unwrap();
    let sent = messages.iter().map(|message| {
        assert_eq!(message.headers, [("authorization", "GenieKey key".to_owned())]);
        (
            message.method,
            message.url.as_str(),
            serde_json::from_str::<Value>(&message.body).unwrap(),
        )
    });
    let (api, subject) = ("https://api.opsgenie.com/v2/alerts", "[FIRING:2] HighErrors api (page)");
    let description = format!("a <b> & c\nAlerts Firing:\n{TEXTS}\n");
    let made = json!({
        "alias": KEY,
        "message": subject,
        "description": description,
        "details": {"alertname": "HighErrors", "job": "api", "severity": "page"},
        "source": LINK,
        "responders": [{"name": "x", "type": "team"}, {"name": "y", "type": "team"}],
        "tags": ["a", "b"],
        "priority": "P1",
    });
    let url = |part: &str| format!("{api}/{KEY}/{part}?identifierType=alias");
    assert_eq!(
        sent.collect::<Vec<_>>(),
        [
            ("POST", api, made),
            ("PUT", &*url("message"), json!({ "message": subject })),
            ("PUT", &*url("description"), json!({ "description": description })),
        ]
    );
    assert_eq!(message(settings, true), (url("close"), json!({ "source": LINK })));
}

#[test]
fn a_chat_of_telegram_gets_html() {
    let settings = "telegram_configs: [{bot_token: '1:tok', chat_id: 7, api_url: 'http://a/'}]";
    let (url, body) = message(settings, false);
    let text = TEXTS.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;");
    let expected = json!({
        "chat_id": "7",
        "disable_web_page_preview": "true",
        "parse_mode": "HTML",
        "text": format!("\n\nAlerts Firing:\n{text}\n\n\n"),
    });
    assert_eq!((url.as_str(), body), ("http://a/bot1:tok/sendMessage", expected));
}

#[test]
fn html_that_is_too_long_for_telegram_is_not_cut() {
    let long = "x".repeat(5_000);
    let settings = |mode: &str| {
        format!(
            "telegram_configs: [{{bot_token: a, chat_id: 7, parse_mode: '{mode}', message: '<b>{long}</b>'}}]"
        )
    };
    let (_, body) = message(&settings("HTML"), false);
    let text = body["text"].as_str().unwrap();
    assert!(
        text.starts_with("[FIRING:2] HighErrors api (page)\n") && text.contains("too long"),
        "{text}"
    );
    let (_, body) = message(&settings(""), false);
    let text = body["text"].as_str().unwrap();
    assert_eq!((text.chars().count(), text.ends_with("x…")), (4_096, true));
    assert_eq!(body["parse_mode"], Value::Null);
}

#[test]
fn a_channel_of_discord_gets_an_embed() {
    let settings = "discord_configs: [{webhook_url: 'http://a', username: u}]";
    for (is_resolved, title, description, color) in [
        (
            false,
            "[FIRING:2] HighErrors api (page)",
            format!("\n\nAlerts Firing:\n{TEXTS}\n\n\n"),
            10_038_562,
        ),
        (
            true,
            "[RESOLVED] HighErrors api (page)",
            format!("\n\n\nAlerts Resolved:\n{TEXTS}\n\n"),
            3_066_993,
        ),
    ] {
        let embeds = json!([{ "title": title, "description": description, "color": color }]);
        let expected = json!({ "content": "", "embeds": embeds, "username": "u" });
        assert_eq!(message(settings, is_resolved).1, expected);
    }
}

#[test]
fn mails_about_one_group_belong_together() {
    let settings = "email_configs: [{to: 'a@b', from: 'Me <me@example.org>', smarthost: 'a:25', headers: {subject: \
                    \"a\\nBcc: c@d\"}, threading: {enabled: true, thread_by_date: daily}}]";
    let receiver = receiver(settings);
    let [Integration::Email(email)] = &receiver.integrations[..] else { panic!("one") };
    let make = |number| {
        let context = PayloadContext {
            templates: &default_templates::define(),
            external_url: "http://am.example:9093",
            integration: "email[0]",
            kept: &BTreeMap::new(),
            access_token: None,
            read_secret: &|_| Ok(String::new()),
        };
        mail(email, &Notification { number, ..notification(false) }, &context).unwrap()
    };
    let first = make(7);
    let header = |mail: &Mail, name: &str| {
        mail.headers.iter().find(|(known, _)| known == name).unwrap().1.clone()
    };
    let thread = format!("<alert-{}-2026-01-02@alertmanager>", &KEY[..16]);
    assert_eq!(
        [header(&first, "References"), header(&first, "In-Reply-To")],
        [thread.clone(), thread]
    );
    assert_eq!(header(&first, "Subject"), "a Bcc: c@d", "on one line");
    assert_eq!(header(&first, "Date"), "Fri, 02 Jan 2026 05:00:00 +0000");
    assert!(header(&first, "Message-Id").ends_with("@example.org>"));
    assert_eq!(make(7), first, "a repeated attempt");
    assert_ne!(header(&make(8), "Message-Id"), header(&first, "Message-Id"));
}

#[test]
fn a_text_that_is_no_template_shows_when_the_configuration_is_read() {
    let templates = default_templates::define();
    for settings in [
        "webhook_configs: [{url: 'http://a/{{ nope }}'}]",
        "slack_configs: [{api_url: 'http://a', title: '{{ nope }}'}]",
        "opsgenie_configs: [{api_key: a, note: '{{ nope }}'}]",
        "pagerduty_configs: [{routing_key: a, details: {b: [{c: '{{ nope }}'}]}}]",
        "email_configs: [{to: a, from: a, smarthost: 'a:25', html: '{{ nope }}'}]",
    ] {
        let error = templates_of(&receiver(settings), &templates)
            .into_iter()
            .find_map(Result::err)
            .unwrap()
            .to_string();
        assert!(error.contains("function \"nope\" not defined"), "{settings}: {error}");
    }
    let fine = receiver(
        "telegram_configs: [{bot_token_file: a, chat_id_file: b}], slack_configs: [{api_url: 'http://a'}]",
    );
    assert!(templates_of(&fine, &templates).iter().all(Result::is_ok));
}

#[test]
fn answers_say_whether_another_attempt_is_worth_it() {
    let judged = |settings: &str, status, content_type, body| {
        let answer = HttpAnswer { status, content_type, body };
        judge(&receiver(settings).integrations[0], answer)
    };
    let (webhook, slack) =
        ("webhook_configs: [{url: 'http://a'}]", "slack_configs: [{api_url: 'http://a'}]");
    let (new, old) =
        ("pagerduty_configs: [{routing_key: a}]", "pagerduty_configs: [{service_key: a}]");
    let opsgenie = "opsgenie_configs: [{api_key: a}]";
    for (settings, status, is_retryable, reason) in [
        (webhook, 500, true, "serverError"),
        (webhook, 503, true, "serverError"),
        (webhook, 404, false, "clientError"),
        (webhook, 429, false, "rateLimited"),
        (webhook, 302, false, "other"),
        (slack, 429, true, "rateLimited"),
        (new, 429, true, "rateLimited"),
        (new, 403, false, "authError"),
        (old, 403, true, "authError"),
        (opsgenie, 429, true, "rateLimited"),
        (opsgenie, 422, false, "clientError"),
    ] {
        let rejection = judged(settings, status, "", "").unwrap_err();
        assert_eq!(rejection.text, format!("unexpected status code {status}"));
        assert_eq!(
            (rejection.is_retryable, rejection.reason.text()),
            (is_retryable, reason),
            "{settings} {status}"
        );
    }
    let body = r#"{"status": "invalid", "message": "Event is invalid", "errors": ["a", "b"]}"#;
    let rejection = judged(new, 400, "", body).unwrap_err();
    assert_eq!(rejection.text, "unexpected status code 400: Event is invalid: a,b");
    assert_eq!(judged(slack, 200, "text/html", "ok"), Ok(BTreeMap::new()));
    assert!(judged(slack, 200, "application/json", "{").unwrap_err().is_retryable);
    assert_eq!(judged(webhook, 204, "", ""), Ok(BTreeMap::new()));
}
