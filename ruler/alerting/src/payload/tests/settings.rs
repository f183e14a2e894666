//! Empty, inherited and unusually written settings, with the results that Alertmanager 0.34's source gives them.

use super::*;
use crate::config::AlertmanagerConfig;

const JIRA: &str = "project: P, issue_type: B";

#[test]
fn pagerduty_has_defaults_for_an_empty_severity_and_source() {
    let settings = "pagerduty_configs: [{routing_key: k, severity: '', source: '', client: c}]";
    let payload = &message(settings, false).1["payload"];
    assert_eq!([&payload["severity"], &payload["source"]], ["error", "c"]);
}

#[test]
fn the_jira_search_includes_issues_without_a_resolution() {
    let settings =
        format!("jira_configs: [{{api_url: 'http://a', {JIRA}, wont_fix_resolution: ไม่}}]");
    let expected = format!(
        "(resolution is EMPTY or resolution != \"ไม่\") and statusCategory != Done and project=\"P\" and \
         labels=\"ALERT{{{KEY}}}\" order by status ASC,resolutiondate DESC"
    );
    assert_eq!(message(&settings, true).1["jql"], expected);
}

#[test]
fn a_jira_update_has_custom_fields_and_numeric_labels_but_no_blank_document() {
    let receiver = receiver(&format!(
        "jira_configs: [{{api_url: 'http://a/3?k=v', {JIRA}, labels: [1.10], description: ' ', \
         summary: {{enable_update: false}}, fields: {{summary: custom}}}}]"
    ));
    let mut requests = requests_about(&receiver, &notification(false), None).unwrap();
    requests.next_message().unwrap();
    let body = r#"{"Issues": [{"KEY": "P-1", "fields": null}]}"#;
    requests.answer(HttpAnswer { status: 200, content_type: "", body }).unwrap();
    let update = requests.next_message().unwrap();
    assert_eq!(update.url, "http://a/3/issue/P-1?k=v");
    let fields = &serde_json::from_str::<Value>(&update.body).unwrap()["fields"];
    assert_eq!([&fields["summary"], &fields["labels"][0]], ["custom", "1.10"]);
    assert_eq!(fields.get("description"), None);
}

#[test]
fn paths_are_escaped_and_inserted_before_the_query_of_an_api_url() {
    let close = format!("v2/alerts/{KEY}/close?k=v&identifierType=alias");
    for (kind, settings, expected) in [
        ("victorops", "api_key: k, routing_key: 'a #1?/é%'", "k/a%20%231%3F/%C3%A9%25?k=v"),
        ("opsgenie", "api_key: k", &close),
        ("jira", JIRA, "search?k=v"),
        ("rocketchat", "token: t, token_id: i", "api/v1/chat.postMessage?k=v"),
        ("wechat", "corp_id: c, api_secret: s", "gettoken?k=v&corpid=c&corpsecret=s"),
    ] {
        let settings = format!("{kind}_configs: [{{api_url: 'http://a/b/?k=v#f', {settings}}}]");
        let messages = messages_about(&settings, &notification(true)).unwrap();
        assert_eq!(messages[0].url, format!("http://a/b/{expected}"));
    }
}

#[test]
fn teams_workflows_and_slack_apps_inherit_the_global_proxy() {
    let global: Global = yaml::read("http_config: {proxy_url: 'http://global'}").unwrap();
    let teams = |http: &str| format!("webhook_url: 'http://a', http_config: {{{http}}}");
    for (kind, settings, expected) in [
        ("msteamsv2", teams("follow_redirects: false"), Some("http://global")),
        ("msteamsv2", teams("proxy_url: 'http://own'"), Some("http://own")),
        ("msteamsv2", teams("proxy_from_environment: true"), None),
        ("msteams", teams("follow_redirects: false"), None),
        ("slack", "app_token: t".to_owned(), Some("http://global")),
    ] {
        let text = format!("{{name: a, {kind}_configs: [{{{settings}}}]}}");
        let mut receiver: Receiver = yaml::read(&text).unwrap();
        receiver.complete(&global).unwrap();
        let proxy = receiver.integrations[0].http_config().unwrap().inline.proxy_url.as_ref();
        assert_eq!(proxy.map(AsRef::as_ref), expected, "{text}");
    }
}

#[test]
fn a_bearer_token_counts_as_authorization() {
    for settings in ["webex_configs: [{room_id: r", "incidentio_configs: [{url: 'http://a'"] {
        let receiver = receiver(&format!("{settings}, http_config: {{bearer_token: t}}}}]"));
        assert!(receiver.integrations[0].http_config().unwrap().inline.has_token());
    }
}

#[test]
fn timeouts_are_go_durations() {
    for (text, ms) in [
        ("1.5s", Some(1_500)),
        ("30s.5m", Some(60_000)),
        ("+2000µs", Some(2)),
        ("5000000000", Some(5_000)),
        ("1d", Some(86_400_000)),
        ("-1s", None),
        ("0", None),
    ] {
        let receiver =
            receiver(&format!("webhook_configs: [{{url: 'http://a', timeout: {text}}}]"));
        assert_eq!(receiver.integrations[0].timeout().map(|it| it.ms), ms, "{text}");
    }
    for text in ["s", "1.2.3s", "1s2", "1x", "''"] {
        let text = format!("{{name: a, webhook_configs: [{{url: 'http://a', timeout: {text}}}]}}");
        assert!(yaml::read::<Receiver>(&text).is_err(), "{text}");
    }
}

#[test]
fn a_smarthost_may_have_a_named_port_or_no_host() {
    for (text, expected) in [("a:submission", "a:587"), ("a:smtp", "a:25"), (":25", "localhost:25")]
    {
        let receiver =
            receiver(&format!("email_configs: [{{to: a, from: a, smarthost: '{text}'}}]"));
        let [Integration::Email(email)] = &receiver.integrations[..] else { panic!("one") };
        assert_eq!(email.smarthost.as_ref().unwrap().to_string(), expected);
    }
}

#[test]
fn the_scheme_of_a_url_may_be_upper_case() {
    let settings = "webhook_configs: [{url: 'HTTP://a/B'}]";
    assert_eq!(message(settings, false).1["status"], "firing");
}

#[test]
fn an_empty_2xx_from_a_slack_webhook_is_a_delivery() {
    let receiver = receiver("slack_configs: [{api_url: 'http://a'}]");
    let mut requests = requests_about(&receiver, &notification(false), None).unwrap();
    requests.next_message().unwrap();
    assert!(requests.answer(HttpAnswer { status: 204, content_type: "", body: "" }).is_ok());
}

#[test]
fn mail_settings_that_cannot_deliver_are_a_warning() {
    for (settings, expected) in [
        ("from: a@b, to: 'c@d;e@f'", Some("expected a comma")),
        ("from: a@b, to: root", Some("'to' addresses")),
        ("from: 'a@b, c@d', to: c@d", Some("exactly one 'from'")),
        ("from: a@b, to: c@d, auth_username: u", Some("auth_password")),
        ("from: a@b, to: '{{ .CommonLabels.to }}', auth_username: u, auth_secret: s", None),
        ("from: Prod (EU) <a@b>, to: \"c@d,\\n\"", None),
    ] {
        let email = format!("email_configs: [{{smarthost: 'a:25', {settings}}}]");
        let text = format!("route: {{receiver: a}}\nreceivers: [{{name: a, {email}}}]");
        let warnings = AlertmanagerConfig::read("a.yml", &text).unwrap().warnings().concat();
        let is_expected = expected.map_or(warnings.is_empty(), |text| warnings.contains(text));
        assert!(is_expected, "{settings}: {warnings}");
    }
}
