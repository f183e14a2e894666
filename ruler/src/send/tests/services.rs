//! Services that are queried before they are notified, or want a signature: what becomes of their answers.

use super::*;

const JSON: &str = "application/json";

#[tokio::test]
async fn chats_and_incidents_get_one_request_with_its_login() {
    let login = "http_config: {authorization: {credentials: t}}";
    for (settings, path, header) in [
        ("victorops_configs: [{api_url: 'SINK/a', api_key: k, routing_key: r}]", "/a/k/r", None),
        (
            &format!("webex_configs: [{{api_url: 'SINK/a', room_id: r, {login}}}]"),
            "/a",
            Some(("authorization", "Bearer t")),
        ),
        ("mattermost_configs: [{webhook_url: 'SINK/a'}]", "/a", None),
        (
            "rocketchat_configs: [{api_url: SINK, token: t, token_id: i}]",
            "/api/v1/chat.postMessage",
            Some(("x-auth-token", "t")),
        ),
        (
            "incidentio_configs: [{url: 'SINK/a', alert_source_token: t}]",
            "/a",
            Some(("authorization", "Bearer t")),
        ),
    ] {
        let sink = Sink::answering(&[(200, JSON, r#"{"success": true}"#)]).await;
        assert_eq!(sink.notify(settings).await, Ok(BTreeMap::new()), "{settings}");
        let [request] = &sink.seen()[..] else { panic!("{settings}: one request is enough") };
        assert_eq!(request.path, path, "{settings}");
        if let Some((name, value)) = header {
            assert_eq!(request.headers[name], value, "{settings}");
        }
    }
}

#[tokio::test]
async fn amazon_gets_a_signed_form() {
    let sink = Sink::answering(&[(500, "text/xml", ""), (200, "text/xml", "<PublishResponse/>")]);
    let sink = sink.await;
    let keys = "sigv4: {region: eu-west-2, access_key: KEY, secret_key: s}";
    let settings = format!("sns_configs: [{{api_url: 'SINK/', topic_arn: 'arn:t', {keys}}}]");
    assert_eq!(sink.notify(&settings).await, Ok(BTreeMap::new()));
    let seen = sink.seen();
    assert_eq!(seen.len(), 2, "a failure of the service may pass");
    for request in &seen {
        assert_eq!(request.headers[CONTENT_TYPE], "application/x-www-form-urlencoded");
        let login = request.headers["authorization"].to_str().unwrap();
        assert!(login.starts_with("AWS4-HMAC-SHA256 Credential=KEY/"), "{login}");
        assert!(login.contains("/eu-west-2/sns/aws4_request, SignedHeaders=content-type;host;"));
        assert!(request.body.as_str().unwrap().starts_with("Action=Publish&"));
    }
    let refused =
        sink.sender("sns_configs: [{topic_arn: t, sigv4: {role_arn: r}}]", ConfigSource::Http);
    assert!(refused.unwrap_err().contains("cannot use the node's credentials"));
}

#[tokio::test]
async fn a_token_of_wecom_is_used_until_it_is_refused() {
    const TOKEN: &str = r#"{"errcode": 0, "access_token": "tok"}"#;
    const OK: &str = r#"{"errcode": 0}"#;
    const STALE: &str = r#"{"errcode": 42001, "errmsg": "access_token expired"}"#;
    let answers = [TOKEN, OK, OK, STALE, TOKEN, OK].map(|body| (200, JSON, body));
    let sink = Sink::answering(Box::leak(Box::new(answers))).await;
    let settings = "wechat_configs: [{api_url: SINK, corp_id: c, api_secret: s}]";
    let sender = sink.sender(settings, ConfigSource::File).unwrap();
    for _ in 0..3 {
        assert_eq!(sender.notify(&BTreeMap::new()).await, Ok(BTreeMap::new()));
    }
    let (ask, tell) = ("/gettoken?corpid=c&corpsecret=s", "/message/send?access_token=tok");
    let paths = sink.seen().into_iter().map(|request| request.path);
    assert_eq!(paths.collect::<Vec<_>>(), [ask, tell, tell, tell, ask, tell]);
}

#[tokio::test]
async fn an_issue_is_found_again_when_jira_has_had_too_many_requests() {
    const FOUND: &str = r#"{"issues": [{"key": "OPS-1", "fields": {}}]}"#;
    let sink =
        Sink::answering(&[(200, JSON, "{}"), (429, JSON, ""), (200, JSON, FOUND), (204, "", "")]);
    let sink = sink.await;
    let settings = "jira_configs: [{api_url: SINK, project: OPS, issue_type: Bug}]";
    assert_eq!(sink.notify(settings).await, Ok(BTreeMap::new()));
    let paths = sink.seen().into_iter().map(|request| request.path);
    assert_eq!(paths.collect::<Vec<_>>(), ["/search", "/issue", "/search", "/issue/OPS-1"]);
}
