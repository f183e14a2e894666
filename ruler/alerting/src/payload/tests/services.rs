//! The messages of services beside what Alertmanager's sources and tests say of them.

use url::form_urlencoded;

use super::*;

const SUBJECT: &str = "[FIRING:2] HighErrors api (page)";

/// The fields of a form in the order in which they stand.
fn form(body: &str) -> Vec<(String, String)> {
    form_urlencoded::parse(body.as_bytes()).into_owned().collect()
}

/// What a form has under a name.
fn field(body: &str, name: &str) -> Option<String> {
    form(body).into_iter().find(|(known, _)| known == name).map(|(_, value)| value)
}

/// A conversation: each request, and what comes of the answer to it.
fn talk(settings: &str, is_resolved: bool, answers: &[&str]) -> (Vec<String>, Result<(), String>) {
    let receiver = receiver(settings);
    let mut requests = requests_about(&receiver, &notification(is_resolved), None).unwrap();
    let (mut sent, mut answers) = (Vec::new(), answers.iter());
    while let Some(HttpMessage { method, url, body, .. }) = requests.next_message() {
        sent.push(format!("{method} {url} {body}"));
        let body = answers.next().expect("one answer for each request");
        let answer = HttpAnswer { status: 200, content_type: "application/json", body };
        if let Err(rejection) = requests.answer(answer) {
            return (sent, Err(rejection.text));
        }
    }
    assert_eq!(answers.next(), None, "all answers are asked for");
    (sent, Ok(()))
}

#[test]
fn channels_of_teams_get_cards() {
    let (_, card) = message("msteams_configs: [{webhook_url: 'http://a', text: t}]", false);
    let subject = "[FIRING:2] HighErrors api (page)";
    let expected = json!({
        "@context": "http://schema.org/extensions",
        "type": "MessageCard",
        "title": subject,
        "summary": subject,
        "text": "t",
        "themeColor": "8C1A1A",
    });
    assert_eq!(card, expected);
    let (_, card) = message("msteamsv2_configs: [{webhook_url: 'http://a', text: t}]", true);
    let expected = json!({
        "type": "message",
        "attachments": [{
            "contentType": "application/vnd.microsoft.card.adaptive",
            "contentUrl": null,
            "content": {
                "$schema": "http://adaptivecards.io/schemas/adaptive-card.json",
                "type": "AdaptiveCard",
                "version": "1.2",
                "body": [
                    {
                        "type": "TextBlock",
                        "text": "[RESOLVED] HighErrors api (page)",
                        "weight": "Bolder",
                        "size": "Medium",
                        "wrap": true,
                        "style": "heading",
                        "color": "Good",
                    },
                    { "type": "TextBlock", "text": "t", "wrap": true },
                ],
                "msteams": { "width": "full" },
            },
        }],
    });
    assert_eq!(card, expected);
}

#[test]
fn a_phone_gets_a_form_by_pushover() {
    let settings =
        "pushover_configs: [{user_key: u, token_file: f, message: ' ', ttl: 90s, monospace: true}]";
    let message = &messages_about(settings, &notification(false)).unwrap()[0];
    assert_eq!(message.url, "https://api.pushover.net/1/messages.json");
    assert_eq!(message.headers, [("content-type", "application/x-www-form-urlencoded".to_owned())]);
    let expected = [
        ("token", "from f"),
        ("user", "u"),
        ("title", SUBJECT),
        ("message", "(no details)"),
        ("url", LINK),
        ("url_title", ""),
        ("priority", "2"),
        ("retry", "60"),
        ("expire", "3600"),
        ("device", ""),
        ("sound", ""),
        ("monospace", "1"),
        ("ttl", "90"),
    ];
    assert_eq!(
        form(&message.body),
        expected.map(|(name, value)| (name.to_owned(), value.to_owned()))
    );

    let settings = "pushover_configs: [{user_key: u, token: t, html: true}]";
    let message = &messages_about(settings, &notification(true)).unwrap()[0];
    let text = field(&message.body, "message").unwrap();
    assert!(text.starts_with("a &lt;b&gt; &amp; c\n"), "{text}");
    assert_eq!(field(&message.body, "priority").as_deref(), Some("0"));
}

#[test]
fn an_incident_at_splunk_has_the_key_of_its_group() {
    let settings = "victorops_configs: [{api_key: k, routing_key: '{{ .GroupLabels.job }}', message_type: WARNING, \
                    custom_fields: {team: '{{ .CommonLabels.severity }}'}}]";
    let (url, body) = message(settings, false);
    assert_eq!(url, "https://alert.victorops.com/integrations/generic/20131114/alert/k/api");
    let expected = json!({
        "entity_display_name": SUBJECT,
        "entity_id": KEY,
        "message_type": "WARNING",
        "monitoring_tool": "Alertmanager",
        "state_message": format!("a <b> & c\nAlerts Firing:\n{TEXTS}\n"),
        "team": "page",
    });
    assert_eq!(body, expected);
    assert_eq!(message(settings, true).1["message_type"], "RECOVERY");
    let unknown = settings.replace("WARNING", "nonsense");
    assert_eq!(message(&unknown, false).1["message_type"], "CRITICAL");
}

#[test]
fn a_room_of_webex_gets_as_many_bytes_as_it_takes() {
    let settings = |message: &str| {
        format!(
            "webex_configs: [{{room_id: r, message: '{message}', http_config: {{authorization: {{credentials: t}}}}}}]"
        )
    };
    let (url, body) = message(&settings("{{ .Status }}"), false);
    assert_eq!(url, "https://webexapis.com/v1/messages");
    assert_eq!(body, json!({ "markdown": "firing", "roomId": "r" }));
    let (_, body) = message(&settings(&"é".repeat(5_000)), false);
    let text = body["markdown"].as_str().unwrap();
    assert_eq!((text.len(), text.ends_with("é…")), (7_439, true));
}

#[test]
fn a_channel_of_mattermost_gets_an_attachment() {
    let (url, body) = message("mattermost_configs: [{webhook_url: 'http://a/b', text: t}]", false);
    let attachment = json!({
        "fallback": format!("{SUBJECT} | {LINK}"),
        "color": "danger",
        "text": "t",
        "title": SUBJECT,
        "title_link": LINK,
    });
    let expected = json!({ "username": "Alertmanager", "attachments": [attachment] });
    assert_eq!((url.as_str(), body), ("http://a/b", expected));

    let settings = "mattermost_configs: [{webhook_url: 'http://a', username: '', text: t, props: {card: c}, \
                    attachments: [{title: a, fields: [{title: b, value: d, short: true}]}], \
                    priority: {priority: Important, requested_ack: true, persistent_notifications: true}}]";
    let field = json!({ "title": "b", "value": "d", "short": true });
    let expected = json!({
        "text": "t",
        "attachments": [{ "title": "a", "fields": [field] }],
        "props": { "card": "c" },
        "priority": { "priority": "important", "requested_ack": true },
    });
    assert_eq!(message(settings, false).1, expected);
}

#[test]
fn a_channel_of_rocket_chat_gets_an_attachment_from_its_user() {
    let settings = "rocketchat_configs: [{api_url: 'http://a/', token: t, token_id: i, channel: '#c', short_fields: true, \
                    fields: [{title: f, value: v}], actions: [{type: x, text: go, url: 'http://b'}]}]";
    let sent = &messages_about(settings, &notification(false)).unwrap()[0];
    assert_eq!(sent.url, "http://a/api/v1/chat.postMessage");
    assert_eq!(sent.headers, [("x-auth-token", "t".to_owned()), ("x-user-id", "i".to_owned())]);
    let action = json!({
        "type": "button", "text": "go", "url": "http://b", "is_webview": false, "msg_in_chat_window": false,
    });
    let attachment = json!({
        "title": SUBJECT,
        "title_link": LINK,
        "color": "red",
        "fields": [{ "short": true, "title": "f", "value": "v" }],
        "actions": [action],
    });
    let expected = json!({ "channel": "#c", "attachments": [attachment] });
    assert_eq!(serde_json::from_str::<Value>(&sent.body).unwrap(), expected);
}

#[test]
fn incident_io_gets_what_webhooks_get_but_no_more_than_it_takes() {
    let settings = "incidentio_configs: [{url: 'http://a', alert_source_token: t}]";
    let (_, body) = message(settings, false);
    assert_eq!([&body["version"], &body["truncatedAlerts"]], [&json!("1"), &json!(0)]);
    assert_eq!(body["alerts"], alerts("firing", "0001-01-01T00:00:00Z"));
    let mut notification = notification(false);
    let texts = BTreeMap::from([("long".to_owned(), "x".repeat(600_000))]);
    notification.alerts[1].annotations = texts.into();
    let messages = messages_about(settings, &notification).unwrap();
    let body: Value = serde_json::from_str(&messages[0].body).unwrap();
    assert_eq!(
        (body["alerts"].as_array().unwrap().len(), &body["truncatedAlerts"]),
        (1, &json!(1))
    );
}

#[test]
fn amazon_publishes_to_topics_phones_and_apps() {
    let settings = "sns_configs: [{topic_arn: 'arn:t.fifo', subject: \"a\\nb\", message: m, attributes: {k: '{{ .Status }}'}}]";
    let sent = &messages_about(settings, &notification(false)).unwrap()[0];
    assert_eq!(sent.url, "", "that of the region");
    let id = field(&sent.body, "MessageDeduplicationId").unwrap();
    assert_ne!(id, KEY, "a later notification is another message");
    let expected = [
        ("Action", "Publish"),
        ("Version", "2010-03-31"),
        ("TopicArn", "arn:t.fifo"),
        ("Subject", "a b"),
        ("Message", "m"),
        ("MessageGroupId", KEY),
        ("MessageDeduplicationId", &id),
        ("MessageAttributes.entry.1.Name", "k"),
        ("MessageAttributes.entry.1.Value.DataType", "String"),
        ("MessageAttributes.entry.1.Value.StringValue", "firing"),
    ];
    assert_eq!(form(&sent.body), expected.map(|(name, value)| (name.to_owned(), value.to_owned())));

    let long = format!(
        "sns_configs: [{{phone_number: '+1', api_url: 'localhost:1', message: '{}'}}]",
        "é".repeat(900)
    );
    let sent = &messages_about(&long, &notification(false)).unwrap()[0];
    assert_eq!(sent.url, "https://localhost:1");
    assert_eq!(field(&sent.body, "Message").unwrap(), "é".repeat(800));
    assert_eq!(field(&sent.body, "MessageAttributes.entry.1.Name").as_deref(), Some("truncated"));
}

#[test]
fn wecom_gives_a_token_for_the_first_message() {
    let settings = "wechat_configs: [{api_url: 'http://a/cgi', corp_id: 'c&', api_secret: s, agent_id: '7', message: m}]";
    let (sent, result) = talk(
        settings,
        false,
        &[r#"{"errcode": 0, "access_token": "tok"}"#, r#"{"errcode": 0, "errmsg": "ok"}"#],
    );
    let told = r#"{"msgtype":"text","safe":"0","text":{"content":"m"},"agentid":"7"}"#;
    let told = format!("POST http://a/cgi/message/send?access_token=tok {told}");
    let asked = "GET http://a/cgi/gettoken?corpid=c%26&corpsecret=s ".to_owned();
    assert_eq!((sent, result), (vec![asked, told.clone()], Ok(())));

    let receiver = receiver(settings);
    let mut requests = requests_about(&receiver, &notification(false), Some("tok")).unwrap();
    let HttpMessage { method, url, body, .. } = requests.next_message().unwrap();
    assert_eq!(format!("{method} {url} {body}"), told, "the token is known");
    let answer = |body| HttpAnswer { status: 200, content_type: "", body };
    let rejection = requests.answer(answer(r#"{"errcode": 42001, "errmsg": "old"}"#)).unwrap_err();
    assert_eq!((rejection.text.as_str(), rejection.is_retryable), ("old (42001)", true));
    assert_eq!(requests.access_token(), None);

    let (_, result) = talk(settings, false, &["{}"]);
    assert_eq!(result, Err("invalid APISecret for CorpID: c&".to_owned()));
}

const JIRA: &str = "jira_configs: [{api_url: 'https://x.atlassian.net/rest/api/2/', project: OPS, issue_type: Bug, \
                    labels: [a], description: {template: d, enable_update: false}, reopen_transition: Reopen, \
                    resolve_transition: Close, reopen_duration: 2h, wont_fix_resolution: \"Won't\", \
                    fields: {customfield_1: {value: '{{ .Status }}'}}}]";

/// An issue as a search finds it.
fn found(category: &str) -> String {
    let status = json!({ "name": "x", "statusCategory": { "key": category } });
    json!({ "issues": [{ "key": "OPS-1", "fields": { "status": status } }] }).to_string()
}

#[test]
fn an_issue_is_searched_and_made_if_there_is_none() {
    let (sent, result) = talk(JIRA, false, &[r#"{"issues": []}"#, r#"{"key": "OPS-1"}"#]);
    assert_eq!(result, Ok(()));
    let query = format!(
        "(resolution is EMPTY or resolution != \"Won't\") and \
         (resolutiondate is EMPTY OR resolutiondate >= -120m) and project=\"OPS\" and \
         labels=\"ALERT{{{KEY}}}\" order by status ASC,resolutiondate DESC"
    );
    let search = json!({ "jql": query, "maxResults": 2, "fields": ["status"] });
    let url = "POST https://x.atlassian.net/rest/api/3/search/jql ";
    assert_eq!(sent[0], format!("{url}{search}"));
    let (url, body) = sent[1].split_at(sent[1].find('{').unwrap());
    assert_eq!(url, "POST https://x.atlassian.net/rest/api/2/issue ");
    let fields = json!({
        "project": { "key": "OPS" },
        "issuetype": { "name": "Bug" },
        "summary": SUBJECT,
        "labels": [format!("ALERT{{{KEY}}}"), "a"],
        "description": "d",
        "customfield_1": { "value": "firing" },
    });
    assert_eq!(serde_json::from_str::<Value>(body).unwrap(), json!({ "fields": fields }));

    let (sent, result) = talk(JIRA, true, &[r#"{"issues": []}"#]);
    assert_eq!((sent.len(), result), (1, Ok(())), "nobody needs an issue about what has ended");
}

#[test]
fn an_issue_is_closed_and_opened_with_its_alerts() {
    let transitions =
        r#"{"transitions": [{"id": "4", "name": "Reopen"}, {"id": "5", "name": "Close"}]}"#;
    let of_issue = "https://x.atlassian.net/rest/api/2/issue/OPS-1";
    for (is_resolved, category, transition) in [
        (true, "indeterminate", Some("5")),
        (true, "done", None),
        (false, "done", Some("4")),
        (false, "new", None),
    ] {
        let found = found(category);
        let answers = [found.as_str(), "", transitions, ""];
        let count = if transition.is_some() { 4 } else { 2 };
        let (sent, result) = talk(JIRA, is_resolved, &answers[..count]);
        assert_eq!((sent.len(), result), (count, Ok(())), "{category}");
        assert!(sent[1].starts_with(&format!("PUT {of_issue} ")), "{}", sent[1]);
        assert!(!sent[1].contains("description"), "it does not change");
        if let Some(id) = transition {
            assert_eq!(sent[2], format!("GET {of_issue}/transitions "));
            let body = json!({ "transition": { "id": id } });
            assert_eq!(sent[3], format!("POST {of_issue}/transitions {body}"));
        }
    }
    let (_, result) = talk(JIRA, false, &[&found("done"), "", r#"{"transitions": []}"#]);
    assert_eq!(result, Err("can't find transition Reopen for issue OPS-1".to_owned()));
}

#[test]
fn the_third_version_of_jiras_api_gets_documents() {
    let settings = |description: &str| {
        format!(
            "jira_configs: [{{api_url: 'http://a/rest/api/3', project: P, issue_type: B, description: '{description}'}}]"
        )
    };
    let description = |text: &str| {
        let (sent, _) = talk(&settings(text), false, &["{}", ""]);
        assert!(sent[0].starts_with("POST http://a/rest/api/3/search {"), "{}", sent[0]);
        let body: Value = serde_json::from_str(&sent[1][sent[1].find('{').unwrap()..]).unwrap();
        body["fields"]["description"].clone()
    };
    let document = json!({ "type": "doc", "version": 1, "content": [] });
    assert_eq!(description(&document.to_string()), document);
    let block = &description("two\nlines")["content"][0];
    assert_eq!(block["type"], "codeBlock");
}

#[test]
fn an_issue_is_as_urgent_as_the_worst_alert_that_fires() {
    let settings = "jira_configs: [{api_url: 'http://a', project: P, issue_type: B}]";
    for (severities, is_first_resolved, expected) in [
        (["critical", "info"], false, json!({ "name": "High" })),
        (["info", "warning"], false, json!({ "name": "Medium" })),
        (["critical", "info"], true, json!({ "name": "Low" })),
        (["critical", "page"], true, json!({ "name": "High" })),
        (["page", "page"], false, Value::Null),
    ] {
        let mut notification = notification(false);
        for (alert, severity) in notification.alerts.iter_mut().zip(severities) {
            alert.labels = Labels::from_pairs([("severity", severity)]);
        }
        notification.alerts[0].ends_at_ms = is_first_resolved.then_some(0);
        let receiver = receiver(settings);
        let mut requests = requests_about(&receiver, &notification, None).unwrap();
        requests.next_message().unwrap();
        requests.answer(HttpAnswer { status: 200, content_type: "", body: "{}" }).unwrap();
        let body = requests.next_message().unwrap().body;
        let body: Value = serde_json::from_str(&body).unwrap();
        assert_eq!(body["fields"]["priority"], expected, "{severities:?}");
    }
}

#[test]
fn each_service_refuses_in_its_own_way() {
    let judged = |settings: &str, status, body| {
        let answer = HttpAnswer { status, content_type: "application/json", body };
        judge(&receiver(settings).integrations[0], answer).map_err(|it| (it.text, it.is_retryable))
    };
    let rocketchat = "rocketchat_configs: [{token: t, token_id: i}]";
    let incidentio = "incidentio_configs: [{url: 'http://a', alert_source_token: t}]";
    let sns = "sns_configs: [{topic_arn: t}]";
    let wechat = "wechat_configs: [{corp_id: c, api_secret: s}]";
    let throttled = "<ErrorResponse><Error><Code>Throttling</Code><Message>Rate exceeded</Message></Error></ErrorResponse>";
    for (settings, status, body, expected) in [
        (rocketchat, 200, r#"{"success": true}"#, Ok(())),
        (
            rocketchat,
            200,
            r#"{"success": false, "error": "no channel"}"#,
            Err(("error response from Rocketchat: no channel", false)),
        ),
        (
            incidentio,
            429,
            r#"{"message": "slow", "errors": ["a", "b"]}"#,
            Err(("unexpected status code 429: slow: a, b", true)),
        ),
        (incidentio, 422, "", Err(("unexpected status code 422", false))),
        (sns, 400, throttled, Err(("unexpected status code 400: Throttling: Rate exceeded", true))),
        (sns, 403, "no", Err(("unexpected status code 403: no", false))),
        (wechat, 404, "", Err(("unexpected status code 404", true))),
        (wechat, 200, r#"{"errcode": 81013, "errmsg": "user"}"#, Err(("user (81013)", false))),
        (JIRA, 429, "", Err(("unexpected status code 429", true))),
        (JIRA, 400, "", Err(("unexpected status code 400", false))),
    ] {
        let judged = judged(settings, status, body).map(drop);
        let judged = judged.as_ref().map_err(|(text, is_retryable)| (text.as_str(), *is_retryable));
        assert_eq!(judged, expected.as_ref().map_err(|error| *error), "{settings}: {status}");
    }
}
