//! Receivers as files have them: what is taken over from `global`, and what is refused, in Alertmanager's words.

use config::mistake::Mistake;
use config::yaml;

use super::*;

fn read(text: &str) -> Result<Receiver, String> {
    yaml::read(text).map_err(|error| Mistake::new("a.yml", &error).line)
}

/// A receiver with one integration, completed by a `global`.
fn complete(settings: &str, global: &str) -> Result<Receiver, String> {
    let mut receiver = read(&format!("{{name: a, {settings}}}"))?;
    let global: Option<Checked<Global>> =
        yaml::read(global).map_err(|error| Mistake::new("global", &error).line)?;
    receiver.complete(&global.map_or_else(Global::default, |Checked(global)| global))?;
    Ok(receiver)
}

/// Settings, and what Alertmanager says of them.
const REFUSED: &[(&str, &str)] = &[
    ("webhook_configs: [{}]", "one of url or url_file must be configured"),
    (
        "webhook_configs: [{url: 'http://a', url_file: b}]",
        "at most one of url & url_file must be configured",
    ),
    (
        "webhook_configs: [{url: 'a'}]",
        "not a URL with http:// or https://, a host and a valid port",
    ),
    ("webhook_configs: [{url: 'http://a', uri: b}]", "unknown key `uri`; did you mean `url`?"),
    ("email_configs: [{}]", "missing to address in email config"),
    (
        "email_configs: [{to: a, headers: {a-b: c, A-B: d}}]",
        "duplicate header \"A-B\" in email config",
    ),
    (
        "email_configs: [{to: a, headers: {references: b}, threading: {enabled: true}}]",
        "conflicting configuration: threading.enabled conflicts with custom References header",
    ),
    (
        "email_configs: [{to: a, threading: {enabled: true}}]",
        "threading.thread_by_date must be either 'none' or 'daily'",
    ),
    ("email_configs: [{to: a, smarthost: b}]", "address b: missing port in address"),
    ("email_configs: [{to: a, smarthost: 'b:'}]", "address \"b:\": port cannot be empty"),
    ("pagerduty_configs: [{}]", "missing service or routing key in PagerDuty config"),
    (
        "pagerduty_configs: [{routing_key: a, routing_key_file: b}]",
        "at most one of routing_key & routing_key_file must be configured",
    ),
    (
        "opsgenie_configs: [{api_key: a, api_key_file: b}]",
        "at most one of api_key & api_key_file must be configured",
    ),
    (
        "opsgenie_configs: [{api_key: a, responders: [{type: user}]}]",
        "opsGenieConfig responder {   user} has to have at least one of id, username or name specified",
    ),
    (
        "opsgenie_configs: [{api_key: a, responders: [{id: b, type: dog}]}]",
        "opsGenieConfig responder {b   dog} type does not match valid options \
             ^(team|teams|user|escalation|schedule)$",
    ),
    (
        "slack_configs: [{api_url: 'http://a', api_url_file: b}]",
        "at most one of api_url & api_url_file must be configured",
    ),
    (
        "slack_configs: [{api_url: 'http://a', app_token: b}]",
        "at most one of api_url/api_url_file & app_token/app_token_file must be configured",
    ),
    (
        "slack_configs: [{api_url: 'http://a', update_message: true}]",
        "update_message can only be used with bot tokens. api_url must be set to \
             https://slack.com/api/chat.postMessage",
    ),
    ("slack_configs: [{fields: [{title: a}]}]", "missing value in Slack field configuration"),
    (
        "slack_configs: [{actions: [{type: a, text: b}]}]",
        "missing name or url in Slack action configuration",
    ),
    ("telegram_configs: [{bot_token: a}]", "missing chat_id or chat_id_file on telegram_config"),
    ("discord_configs: [{}]", "one of webhook_url or webhook_url_file must be configured"),
    ("msteams_configs: [{}]", "one of webhook_url or webhook_url_file must be configured"),
    ("msteamsv2_configs: [{}]", "one of webhook_url or webhook_url_file must be configured"),
    ("pushover_configs: [{token: a}]", "one of user_key or user_key_file must be configured"),
    (
        "pushover_configs: [{user_key: a, token: b, token_file: c}]",
        "at most one of token & token_file must be configured",
    ),
    (
        "pushover_configs: [{user_key: a, token: b, html: true, monospace: true}]",
        "at most one of monospace & html must be configured",
    ),
    ("victorops_configs: [{}]", "missing Routing key in VictorOps config"),
    (
        "victorops_configs: [{routing_key: a, custom_fields: {entity_state: b}}]",
        "victorOps config contains custom field entity_state which cannot be used as it conflicts with the \
             fixed/static fields",
    ),
    ("webex_configs: [{}]", "missing room_id on webex_config"),
    ("webex_configs: [{room_id: a}]", "missing webex_configs.http_config.authorization"),
    (
        "mattermost_configs: [{webhook_url: 'http://a', webhook_url_file: b}]",
        "at most one of webhook_url & webhook_url_file must be configured",
    ),
    (
        "mattermost_configs: [{fields: [{title: a}]}]",
        "missing value in Mattermost field configuration",
    ),
    (
        "rocketchat_configs: [{token_id: a, token_id_file: b}]",
        "at most one of token_id & token_id_file must be configured",
    ),
    ("jira_configs: [{}]", "missing project in jira_config"),
    ("jira_configs: [{project: a}]", "missing issue_type in jira_config"),
    (
        "jira_configs: [{project: a, issue_type: b, api_type: server}]",
        "unknown api_type on jira_config, must be auto, cloud or datacenter",
    ),
    (
        "jira_configs: [{project: a, issue_type: b, summary: {text: c}}]",
        "expected one of template, enable_update",
    ),
    ("incidentio_configs: [{}]", "one of url or url_file must be configured"),
    (
        "incidentio_configs: [{url: 'http://a', http_config: {}}]",
        "at least one of alert_source_token, alert_source_token_file or http_config.authorization must be \
             configured",
    ),
    (
        "sns_configs: [{}]",
        "must provide either a Target ARN, Topic ARN, or Phone Number for SNS config",
    ),
    (
        "sns_configs: [{topic_arn: a, sigv4: {access_key: b}}]",
        "must provide a AWS SigV4 Access key and Secret Key if credentials are specified in the SigV4 config",
    ),
    (
        "wechat_configs: [{message_type: html}]",
        "weChat message type \"html\" does not match valid options ^(text|markdown)$",
    ),
];

#[test]
fn what_alertmanager_refuses_is_refused_in_its_words() {
    for (settings, why) in REFUSED {
        let error = read(&format!("{{name: a, {settings}}}")).unwrap_err();
        assert!(error.ends_with(why), "{settings}: {error}");
        assert!(error.starts_with("a.yml:1:"), "{error}");
    }
    assert!(read("{webhook_configs: []}").unwrap_err().ends_with("missing name in receiver"));
}

#[test]
fn what_is_missing_in_global_as_well_is_named() {
    for (settings, global, why) in [
        ("email_configs: [{to: a}]", "{}", "no global SMTP smarthost set"),
        ("email_configs: [{to: a}]", "{smtp_smarthost: 'a:25'}", "no global SMTP from set"),
        (
            "opsgenie_configs: [{}]",
            "{}",
            "no global OpsGenie API Key set either inline or in a file",
        ),
        (
            "slack_configs: [{}]",
            "{}",
            "no Slack API URL nor App token set either inline or in a file",
        ),
        (
            "slack_configs: [{app_token: a, http_config: {authorization: {credentials: b}}}]",
            "{}",
            "http authorization can't be set when using Slack App tokens",
        ),
        (
            "telegram_configs: [{chat_id: 1}]",
            "{}",
            "missing bot_token or bot_token_file on telegram_config",
        ),
        ("victorops_configs: [{routing_key: a}]", "{}", "no global VictorOps API Key set"),
        (
            "mattermost_configs: [{}]",
            "{}",
            "missing webhook_url or webhook_url_file on mattermost_config",
        ),
        (
            "rocketchat_configs: [{token: a}]",
            "{}",
            "no global Rocketchat TokenID set either inline or in a file",
        ),
        ("jira_configs: [{project: a, issue_type: b}]", "{}", "no global Jira Cloud URL set"),
        (
            "wechat_configs: [{}]",
            "{wechat_api_corp_id: a}",
            "no global Wechat Api Secret set either inline or in a file",
        ),
        ("wechat_configs: [{api_secret: a}]", "{}", "no global Wechat CorpID set"),
        (
            "webhook_configs: [{url: 'http://a'}]",
            "{opsgenie_api_key: a, opsgenie_api_key_file: b}",
            "at most one of opsgenie_api_key & opsgenie_api_key_file must be configured",
        ),
    ] {
        let error = complete(settings, global).unwrap_err();
        assert!(error.ends_with(why), "{settings}: {error}");
    }
}

#[test]
fn integrations_take_over_what_they_leave_open() {
    let global = "{http_config: {proxy_url: 'http://proxy'}, slack_api_url: 'http://hooks/a', \
                  smtp_smarthost: 'mail:587', smtp_from: v@a, smtp_hello: me, opsgenie_api_key: k}";
    let settings = "webhook_configs: [{url: 'http://a'}, {url: 'http://b', http_config: {}}], \
                    email_configs: [{to: a, from: own@a}], slack_configs: [{}], opsgenie_configs: [{}]";
    let receiver = complete(settings, global).unwrap();
    let proxies = receiver.integrations.iter().map(|integration| {
        let http = integration.http_config()?;
        http.inline.proxy_url.as_ref().map(|url| url.as_ref().to_owned())
    });
    let proxy = || Some("http://proxy".to_owned());
    assert_eq!(proxies.collect::<Vec<_>>(), [proxy(), None, None, proxy(), proxy()]);
    let keys: Vec<_> = (0..5).map(|index| receiver.integration_key(index)).collect();
    assert_eq!(keys, ["webhook[0]", "webhook[1]", "email[0]", "opsgenie[0]", "slack[0]"]);
    let resolved: Vec<_> = receiver.integrations.iter().map(Integration::sends_resolved).collect();
    assert_eq!(resolved, [true, true, false, true, false]);
    let [_, _, Integration::Email(email), _, Integration::Slack(slack)] =
        &receiver.integrations[..]
    else {
        panic!("in Alertmanager's order")
    };
    assert_eq!((email.from.as_deref(), email.hello.as_deref()), (Some("own@a"), Some("me")));
    assert_eq!(email.smarthost.as_ref().unwrap().to_string(), "mail:587");
    assert_eq!(slack.api_url.as_ref().unwrap().as_ref(), "http://hooks/a");
}

#[test]
fn a_token_of_slack_is_shown_as_a_login_and_posted_to_the_api() {
    for (settings, global) in [
        ("slack_configs: [{app_token: t}]", "{slack_api_url: 'http://hooks/a'}"),
        ("slack_configs: [{}]", "{slack_app_token: t}"),
    ] {
        let receiver = complete(settings, global).unwrap();
        let [Integration::Slack(slack)] = &receiver.integrations[..] else { panic!("one") };
        assert_eq!(slack.api_url.as_ref().unwrap().as_ref(), slack::APP_URL);
        let login = slack.http_config.as_ref().unwrap().inline.authorization.as_ref().unwrap();
        assert_eq!(login.0.credentials.as_ref().unwrap().as_ref(), "t");
    }
    let own = "slack_configs: [{api_url: 'http://hooks/own'}]";
    let receiver = complete(own, "{slack_app_token: t}").unwrap();
    let [Integration::Slack(slack)] = &receiver.integrations[..] else { panic!("one") };
    assert_eq!(slack.api_url.as_ref().unwrap().as_ref(), "http://hooks/own");
}

#[test]
fn a_token_of_incident_io_is_shown_as_a_login() {
    let settings = "incidentio_configs: [{url: 'http://a', alert_source_token: t}]";
    let receiver = complete(settings, "{http_config: {basic_auth: {username: u}}}").unwrap();
    let http = &receiver.integrations[0].http_config().unwrap().inline;
    assert_eq!(http.basic_auth, None);
    assert_eq!(http.authorization.as_ref().unwrap().0.credentials.as_ref().unwrap().as_ref(), "t");
}

#[test]
fn relative_files_begin_in_the_folder_of_the_configuration() {
    let mut receiver = read(
        "{name: a, webhook_configs: [{url_file: u, http_config: {tls_config: {ca_file: c}}}], \
         email_configs: [{to: a, auth_password_file: /p}]}",
    )
    .unwrap();
    receiver.set_folder(Path::new("/etc/varve"));
    let files = receiver.integrations.iter().map(|integration| integration.named_file().unwrap());
    assert_eq!(files.collect::<Vec<_>>(), ["/etc/varve/u", "/p"]);
    let [Integration::Webhook(webhook), _] = &receiver.integrations[..] else { panic!("two") };
    let tls = webhook.http_config.as_ref().unwrap().inline.tls_config.as_ref().unwrap();
    assert_eq!(tls.0.ca_file.as_deref(), Some("/etc/varve/c"));
}

#[test]
fn what_is_shown_has_no_secrets() {
    let receiver = read(
        "{name: a, labels: {team: b}, webhook_configs: [{url: 'http://a/S1', http_config: {basic_auth: {username: u, \
         password: S2}}}], slack_configs: [{api_url: 'http://a/S3', channel: '#c'}], email_configs: [{to: a, \
         auth_password: S4}], pagerduty_configs: [{routing_key: S5}], telegram_configs: [{bot_token: S6, chat_id: 1}]}",
    )
    .unwrap();
    let shown = serde_json::to_string(&receiver).unwrap();
    assert!(!shown.contains('S') && !format!("{receiver:?}").contains("S1"), "{shown}");
    assert_eq!(shown.matches("<secret>").count(), 6, "{shown}");
    let covered = shown.replace("http://<secret>", "<secret>");
    let again: Receiver =
        serde_json::from_str(&covered.replace("\"<secret>\"", "\"http://a\"")).unwrap();
    assert_eq!(again.labels, BTreeMap::from([("team".to_owned(), "b".to_owned())]));
    assert_eq!(again.integrations.len(), receiver.integrations.len());
}
