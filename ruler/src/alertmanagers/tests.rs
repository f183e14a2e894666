//! What Alertmanagers get, and what becomes of it when they do not take it.

use ::client::HttpClient;
use axum::Router;
use axum::http::StatusCode;
use axum::routing::post;
use chassis::Context;
use config::sections::client::HttpClient as ClientSettings;
use model::relabel::{RelabelAction, RuleSettings};
use serde_json::{Value, json};
use tokio::net::TcpListener;
use tokio::sync::mpsc;

use super::*;
use crate::role::RulerParts;
use crate::testing::{RulerSite, START_MS, settings_of};

/// An Alertmanager on this machine, which answers with `status`. Returns its URL, and what it gets.
async fn alertmanager(context: &Context, status: StatusCode) -> (String, mpsc::Receiver<Value>) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}/api/v2/alerts", listener.local_addr().unwrap());
    let (sender, received) = mpsc::channel(100);
    let take = async move |body: String| {
        sender.send(serde_json::from_str(&body).unwrap()).await.unwrap();
        status
    };
    let routes = Router::new().route("/api/v2/alerts", post(take));
    context.tasks.spawn("alertmanager-of-test", async move { axum::serve(listener, routes).await });
    (url, received)
}

fn rule(action: RelabelAction, label: &str, regex: &str) -> LabelRule {
    let settings = RuleSettings {
        action,
        source_labels: vec![label.to_owned()],
        regex: regex.to_owned(),
        ..RuleSettings::default()
    };
    LabelRule::new(settings).unwrap()
}

fn alert(name: &str) -> PostedAlert {
    PostedAlert {
        labels: Labels::from_pairs([("alertname", name), ("cluster", "own")]),
        annotations: BTreeMap::from([("summary".to_owned(), "it burns".to_owned())]).into(),
        starts_at_ms: START_MS,
        ends_at_ms: Some(START_MS + 240_000),
        updated_at_ms: START_MS,
        generator_url: "http://varve:9009/graph".to_owned(),
    }
}

/// Queues to these Alertmanagers, each with its own rules.
fn queues(site: &RulerSite, entries: Vec<(String, Vec<LabelRule>)>) -> Arc<AlertmanagerQueues> {
    let context = Context::system();
    let entries = entries.into_iter().map(|(url, rules)| AlertmanagerEntry {
        client: AlertmanagerClient {
            http: HttpClient::new(&ClientSettings::default(), &context).unwrap(),
            signer: None,
            timeout: Duration::from_secs(10),
        },
        relabel: rules.into(),
        urls: vec![url],
        dropped_urls: vec![],
    });
    let dropped = rule(RelabelAction::Drop, "alertname", "Dropped");
    let found = Alertmanagers { relabel: vec![dropped].into(), entries: entries.collect() };
    let labels = Labels::from_pairs([("cluster", "external"), ("region", "eu")]);
    let settings = RulerSettings { external_labels: labels, ..settings_of("groups: []", 0) };
    let settings = watch::Sender::new(Arc::new(settings)).subscribe();
    let RulerParts { config, context, .. } = site.parts.clone();
    let cluster = site.parts.cluster_view();
    let found = watch::Sender::new(Arc::new(found)).subscribe();
    let queues =
        AlertmanagerQueues::new(config, context, cluster, settings, found, &Arc::default());
    let found = queues.found();
    queues.set(&found);
    queues
}

#[tokio::test]
async fn alerts_get_external_labels_and_each_alertmanager_what_its_rules_leave() {
    let site = RulerSite::start("groups: []");
    let context = &site.parts.context;
    let (all, mut at_all) = alertmanager(context, StatusCode::OK).await;
    let (some, mut at_some) = alertmanager(context, StatusCode::OK).await;
    let only_b = vec![rule(RelabelAction::Keep, "alertname", "B")];
    let queues = queues(&site, vec![(all, vec![]), (some, only_b)]);
    queues.send(&TenantId::anonymous(), ["A", "B", "Dropped"].map(alert).into());
    let alerts = at_all.recv().await.unwrap();
    let expected = json!({
        "annotations": { "summary": "it burns" },
        "endsAt": "2026-01-01T00:04:00.000Z",
        "startsAt": "2026-01-01T00:00:00.000Z",
        "generatorURL": "http://varve:9009/graph",
        "labels": { "alertname": "A", "cluster": "own", "region": "eu" },
    });
    assert_eq!((alerts.as_array().unwrap().len(), &alerts[0]), (2, &expected));
    let alerts = at_some.recv().await.unwrap();
    assert_eq!(alerts.as_array().unwrap().len(), 1);
    assert_eq!(alerts[0]["labels"]["alertname"], "B");
    queues.drain().await;
}

#[tokio::test]
async fn a_request_that_fails_is_not_repeated_and_holds_nobody_up() {
    let site = RulerSite::start("groups: []");
    let (url, mut received) = alertmanager(&site.parts.context, StatusCode::BAD_GATEWAY).await;
    let queues = queues(&site, vec![(url, vec![])]);
    for name in ["A", "B"] {
        queues.send(&TenantId::anonymous(), vec![alert(name)]);
        queues.drain().await;
        assert_eq!(received.recv().await.unwrap()[0]["labels"]["alertname"], name);
    }
    assert!(received.try_recv().is_err());
}

#[tokio::test]
async fn alertmanagers_get_no_alerts_while_the_topology_shows_a_drill() {
    let site = RulerSite::start("groups: []");
    let (url, mut received) = alertmanager(&site.parts.context, StatusCode::OK).await;
    let queues = queues(&site, vec![(url, vec![])]);
    for (is_drill, name) in [(true, "A"), (false, "B")] {
        site.parts.topology.update(|topology| topology.archive.is_drill = is_drill);
        queues.send(&TenantId::anonymous(), vec![alert(name)]);
    }
    assert_eq!(received.recv().await.unwrap()[0]["labels"]["alertname"], "B");
}
