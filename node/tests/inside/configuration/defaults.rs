//! Writing a documented default into a file changes nothing in what the code makes of the file.
//!
//! The defaults of service discovery, HTTP clients, the web server, rule evaluation and retention are applied inside
//! running components, so these tests cannot see them.

use std::collections::BTreeMap;
use std::sync::Arc;

use alerting::annotations::Annotations;
use alerting::config::AlertmanagerConfig;
use alerting::config::receiver::Integration;
use alerting::default_templates;
use alerting::group::RuleGroup;
use alerting::notification::{Notification, NotificationReason};
use alerting::payload::{HttpAnswer, PayloadContext, Requests, mail};
use alerting::posted_alert::PostedAlert;
use alerting::route::RouteTree;
use alerting::rule_file::RuleFileOptions;
use chassis::limits::file::LimitsFile;
use config::sections::global::ValidationScheme;
use config::sections::relabel::RelabelRule;
use config::yaml;
use forward::ForwardSettings;
use model::Labels;

use super::load;
use super::tables::{Reference, Row};

/// Describes what the code makes of the text of a file.
type Resolve = fn(&str) -> String;

/// Each section with a file that has `@` where one of its keys belongs.
const SECTIONS: [(&str, &str, Resolve); 10] = [
    ("global-settings", "{global: {@}, scrape_configs: [{job_name: a}]}", job),
    ("scrape-job", "{scrape_configs: [{job_name: a, @}]}", job),
    ("relabeling-rule", "{target_label: a, @}", relabeling),
    ("remote-write-endpoint", "@", endpoint),
    ("remote-write-endpoint.queue_config", "queue_config: {@}", endpoint),
    ("remote-write-endpoint.metadata_config", "metadata_config: {@}", endpoint),
    ("rule-group", "{name: a, @}", rule_group),
    ("rule", "{name: a, rules: [{alert: A, expr: up, @}]}", rule_group),
    ("route", "{route: {receiver: a, @}, receivers: [{name: a}]}", alertmanager),
    ("tenant-limits", "{overrides: {a: {@}}}", limits),
];

/// The keys that each integration requires.
const INTEGRATIONS: [(&str, &str); 18] = [
    ("discord_configs", "webhook_url: 'http://127.0.0.1:1/'"),
    ("email_configs", "to: a, from: b, smarthost: '127.0.0.1:1'"),
    ("incidentio_configs", "url: 'http://127.0.0.1:1/'"),
    ("jira_configs", "api_url: 'http://127.0.0.1:1/', project: a, issue_type: b"),
    ("mattermost_configs", "webhook_url: 'http://127.0.0.1:1/'"),
    ("msteams_configs", "webhook_url: 'http://127.0.0.1:1/'"),
    ("msteamsv2_configs", "webhook_url: 'http://127.0.0.1:1/'"),
    ("opsgenie_configs", "api_key: a"),
    ("pagerduty_configs", "routing_key: a"),
    ("pushover_configs", "user_key: a, token: b"),
    ("rocketchat_configs", "token: a, token_id: b"),
    ("slack_configs", "app_token: a"),
    ("sns_configs", "topic_arn: a"),
    ("telegram_configs", "bot_token: a, chat_id: 1"),
    ("victorops_configs", "api_key: a, routing_key: b"),
    ("webex_configs", "room_id: a, http_config: {authorization: {credentials: b}}"),
    ("webhook_configs", "url: 'http://127.0.0.1:1/'"),
    ("wechat_configs", "api_secret: a, corp_id: b"),
];

fn job(text: &str) -> String {
    let settings = load(text).scrape_settings(None);
    let job = settings.jobs.first().expect(text);
    let limits = (job.targets_max, job.dropped_targets_max);
    format!("{:?}", (job.interval, job.timeout, &job.request, &job.page, limits))
}

fn relabeling(text: &str) -> String {
    let rule: RelabelRule = yaml::read(text).expect(text);
    format!("{:?}", rule.settings(ValidationScheme::Utf8).expect(text))
}

fn endpoint(entry: &str) -> String {
    let file = load(&format!("remote_write: [{{url: 'http://127.0.0.1:1/', {entry}}}]"));
    let settings = format!("{:?}", ForwardSettings::new(&file, false).storages);
    // The fields before this one reflect the section as it is written.
    settings.split_once("timeout: ").expect(entry).1.to_owned()
}

fn rule_group(text: &str) -> String {
    RuleGroup::read(text, &RuleFileOptions::default()).expect(text).to_yaml()
}

fn limits(text: &str) -> String {
    format!("{:?}", LimitsFile::parse("limits.yml", text, &Arc::default()).expect(text).table)
}

/// The routes, and the messages that the first receiver would send.
fn alertmanager(text: &str) -> String {
    let file = AlertmanagerConfig::read("alertmanager.yml", text).expect(text);
    let templates = default_templates::define();
    let context = PayloadContext {
        templates: &templates,
        external_url: "http://127.0.0.1:1",
        integration: "a",
        kept: &BTreeMap::new(),
        access_token: None,
        read_secret: &|path| Err(format!("{path} does not exist")),
    };
    let integrations = file.receivers[0].integrations.iter();
    let sent: Vec<_> = integrations
        .map(|it| (it.sends_resolved(), it.timeout(), messages(it, &context)))
        .collect();
    format!("{:?}", (file.global.resolve_timeout(), RouteTree::new(&file.route), sent))
}

fn messages(integration: &Integration, context: &PayloadContext<'_>) -> Vec<String> {
    let notification = notification();
    if let Integration::Email(email) = integration {
        return vec![format!("{:?}", mail(email, &notification, context).expect("it is valid"))];
    }
    let mut requests = Requests::new(integration, &notification, context).expect("it is valid");
    let mut messages = Vec::new();
    while let Some(message) = requests.next_message() {
        messages.push(format!("{} {}", message.url, message.body));
        // Jira and WeCom get the notification in a second request.
        let body = r#"{"access_token": "a"}"#;
        if requests
            .answer(HttpAnswer { status: 200, content_type: "application/json", body })
            .is_err()
        {
            break;
        }
    }
    messages
}

fn notification() -> Notification {
    let labels = Labels::from_pairs([("alertname", "Down"), ("severity", "critical")]);
    let alert = PostedAlert {
        labels: labels.clone(),
        annotations: Annotations::default(),
        starts_at_ms: 0,
        ends_at_ms: None,
        updated_at_ms: 0,
        generator_url: String::new(),
    };
    Notification {
        receiver: "a".to_owned(),
        group_key: "{}:{}".to_owned(),
        group_labels: labels,
        route_labels: Labels::default(),
        alerts: vec![alert],
        reason: NotificationReason::First,
        at_ms: 0,
        number: 0,
    }
}

/// The default as YAML, if it is a value and not a flag or a description.
fn default_value(row: &Row) -> Option<String> {
    let value = row.default.strip_prefix('`')?.strip_suffix('`')?;
    Some(match row.kind.as_str() {
        _ if value.starts_with("--") => return None,
        "boolean" | "integer" | "number" | "list of string" => value.to_owned(),
        _ if value.contains(".default.") => format!(r#"'{{{{ template "{value}" . }}}}'"#),
        _ => format!("'{value}'"),
    })
}

fn check(reference: &Reference, section: &str, file: &str, resolve: Resolve) {
    let rows = reference.rows(section).into_iter();
    let entries: Vec<_> =
        rows.filter_map(|row| Some(format!("{}: {}", row.key, default_value(row)?))).collect();
    assert!(!entries.is_empty(), "{section} has no defaults");
    let expected = resolve(&file.replace('@', ""));
    for entry in entries {
        assert_eq!(resolve(&file.replace('@', &entry)), expected, "{entry} in {section}");
    }
}

#[test]
fn the_documented_defaults_are_those_of_the_code() {
    let reference = Reference::read();
    for (section, file, resolve) in SECTIONS {
        check(&reference, section, file, resolve);
    }
}

#[test]
fn the_documented_defaults_of_receivers_are_those_of_the_code() {
    let reference = Reference::read();
    let file = |global: &str, integrations: &str| {
        format!(
            "{{global: {{{global}}}, route: {{receiver: a}}, receivers: [{{name: a, {integrations}}}]}}"
        )
    };
    for row in reference.rows("receiver") {
        let Some(section) = reference.child(row) else { continue };
        let (key, required) = INTEGRATIONS.iter().find(|(key, _)| *key == row.key).expect(&row.key);
        check(
            &reference,
            &section,
            &file("", &format!("{key}: [{{{required}, @}}]")),
            alertmanager,
        );
    }
    let all = INTEGRATIONS.map(|(key, required)| format!("{key}: [{{{required}}}]")).join(", ");
    check(&reference, "global-defaults", &file("@", &all), alertmanager);
}
