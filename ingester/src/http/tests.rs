//! What a node answers about its cluster.

use std::time::Duration;

use ::cluster::overview::{Task, Unit};
use axum::body::Body;
use axum::extract::Request;
use chassis::grpc::Dialer;
use chassis::{Context, Readiness};
use tower::util::ServiceExt;

use super::*;
use crate::config::{ClusterConfig, Config};
use crate::control_plane::observer::Observer;
use crate::meta::table::Duty;
use crate::meta::{MetaCommand, MetaReply};
use crate::role::Ingester;

const SOON: Duration = Duration::from_secs(60);

/// What `routes` answer.
async fn ask(routes: &Routes, method: &str, path: &str) -> String {
    let request = Request::builder().method(method).uri(path).body(Body::empty()).unwrap();
    let response = routes.clone().oneshot(request).await.unwrap();
    let body = axum::body::to_bytes(response.into_body(), usize::MAX).await.unwrap();
    String::from_utf8(body.to_vec()).unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_drain_is_a_task_as_long_as_partitions_have_still_to_move() {
    let (folder, context) = (tempfile::tempdir().unwrap(), Context::system());
    let cluster = ClusterConfig {
        listen_address: Some("127.0.0.1:0".parse().unwrap()),
        insecure_internal: true,
        ..ClusterConfig::default()
    };
    let config = Config { partitions: 4, cluster, ..Config::default() };
    let started = Ingester::start(config, &context, folder.path(), Readiness::new()).await;
    let ingester = started.unwrap();
    assert_eq!(ingester.tasks().await, []);
    let meta = ingester.meta();
    let mut epoch = meta.group.machine().epoch();
    while meta.group.machine().table().node(1).is_none() {
        epoch.changed().await.unwrap();
    }
    // A person would be refused: nobody can take what the node has.
    let drain = MetaCommand::Assign { node: 1, duty: Duty::Drains };
    assert_eq!(meta.execute(&drain).await.unwrap(), MetaReply::Changed);
    let task = "draining node 1".to_owned();
    let told = [Task { task, unit: Unit::Partitions, done: 0, total: 4, left: 4 }];
    assert_eq!(ingester.tasks().await, told);
    // A process without an ingester tells the same, and changes nothing.
    let dialer = Dialer::new(context.tasks.clone(), None);
    let beside = Observer::new(ingester.topology(), dialer);
    assert_eq!(beside.tasks().await.unwrap(), told);
    let beside = beside.router();
    let overview = ask(&beside, "GET", "/api/v1/status/cluster").await;
    assert!(overview.contains(r#""answers":true,"drains":true,"replicas":4"#), "{overview}");
    let refused = ask(&beside, "POST", "/api/v1/cluster/resume?node=1").await;
    let expected = "this process has no ingester and does not accept cluster commands; set --url to a process that \
         has one: node 1 on 127.0.0.1";
    assert!(refused.contains(expected), "{refused}");
    ingester.drain().await.unwrap();
    drop((ingester, beside));
    context.tasks.drain(SOON).await.unwrap();
}
