//! Two gateways whose senders never meet.

use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use axum::extract::Request;
use chassis::Context;
use chassis::grpc::Dialer;
use chassis::problems::ProblemKind;
use cluster::client::HaPairsClient;
use cluster::topology::{Topology, TopologyWatch};
use model::clock::ManualClock;
use prost::Message;
use testkit::otlp;
use testkit::remote_write::{WriteRequest, series};
use tower::ServiceExt;

use crate::ha_pairs::tests::Leader;
use crate::partitions::Partitions;
use crate::{Config, Gateway};

/// Sends the bodies to two gateways in turn. Returns whether a response had a warning, and the problems of both.
async fn send(path: &str, bodies: &[Vec<u8>]) -> (bool, Vec<ProblemKind>) {
    send_to([path; 2], bodies).await
}

/// The same with a path for each gateway.
async fn send_to(paths: [&str; 2], bodies: &[Vec<u8>]) -> (bool, Vec<ProblemKind>) {
    let (partitions, leader) = (Partitions::new(2), Arc::new(Leader::default()));
    let gateways = [(); 2].map(|()| {
        let context = Context::new(Arc::new(ManualClock::new(100_000)));
        let gateway = Gateway::new(Config::default(), &context, partitions.client()).unwrap();
        let local = Some((1, Arc::<Leader>::clone(&leader) as _));
        let topology = TopologyWatch::new(Topology::default());
        let dialer = Dialer::new(context.tasks.clone(), None);
        gateway.elect_ha_replicas(HaPairsClient::new(topology, local, dialer));
        (gateway, context)
    });
    let mut has_warning = false;
    for (body, ((gateway, _), path)) in bodies.iter().zip(gateways.iter().zip(paths).cycle()) {
        let post = Request::post(path).header("content-type", "application/x-protobuf");
        let request = post.body(Body::from(body.clone())).unwrap();
        let response = gateway.router().oneshot(request).await.unwrap();
        assert!(response.status().is_success(), "{response:?}");
        has_warning |= response.headers().contains_key(chassis::status::WARNING);
        tokio::time::sleep(Duration::from_secs(10)).await;
    }
    let problems = gateways.iter().flat_map(|(_, context)| context.problems.current().into_keys());
    let mut problems: Vec<ProblemKind> = problems.collect();
    problems.dedup();
    (has_warning, problems)
}

#[tokio::test(start_paused = true)]
async fn resources_and_processes_on_different_gateways_get_a_warning() {
    for (resources, starts, is_merged) in [
        (["h=a", "h=b"], [100, 100], true),
        (["h=a", "h=a"], [100, 200], true),
        (["h=a", "h=a"], [100, 100], false),
        (["service.instance.id=a", "service.instance.id=b"], [100, 200], false),
    ] {
        let body = |i: usize| {
            let (resource, start) = (resources[i % 2], starts[i % 2]);
            let point = format!("point start:{start} t:{}000", i + 1);
            otlp::request(&format!("resource {resource}\ncounter name:c\n{point}"))
        };
        let bodies: Vec<Vec<u8>> = (0..5).map(body).collect();
        let problems = Vec::from_iter(is_merged.then_some(ProblemKind::OtlpResourcesMerged));
        assert_eq!(send("/v1/metrics", &bodies).await, (is_merged, problems), "{resources:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn influx_points_and_spellings_on_different_gateways_are_shown_in_the_status() {
    for (lines, is_merged) in [
        (["m v=1 1000001", "m v=1 1000002"], true),
        (["m v=1", "m v=1"], true),
        (["a.b v=1 1000000", "a-b v=1 2000000"], true),
        (["m v=1 1000001", "m v=1 1000001"], false),
        (["m v=1 1000001", "m v=1 2000002"], false),
    ] {
        let (_, problems) = send("/write?precision=ns", &lines.map(Vec::from)).await;
        let expected = Vec::from_iter(is_merged.then_some(ProblemKind::PointsMerged));
        assert_eq!(problems, expected, "{lines:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn spellings_and_databases_on_different_gateways_get_a_warning() {
    for (paths, names, is_merged) in [
        (["/write"; 2], ["a.b", "a-b"], true),
        (["/write?db=a", "/write?db=b"], ["m"; 2], true),
        (["/write?db=a"; 2], ["m"; 2], false),
        (["/write?db=a&extra_label=db=a", "/write?db=b&extra_label=db=b"], ["m"; 2], false),
    ] {
        let bodies = [1_usize, 2, 3, 4].map(|i| format!("{} v=1 {i}", names[i % 2]).into_bytes());
        let problems = Vec::from_iter(is_merged.then_some(ProblemKind::PointsMerged));
        assert_eq!(send_to(paths, &bodies).await, (is_merged, problems), "{paths:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn an_ha_pair_on_different_gateways_gets_a_warning() {
    for (replicas, is_pair) in [("ababa", true), ("aaaaa", false), ("abcde", false)] {
        let body = |(replica, second): (char, i64)| {
            let replica = replica.to_string();
            let labels = [("__name__", "up"), ("replica", replica.as_str())];
            let timeseries = vec![series(&labels, &[(second * 1_000, 1.0)])];
            let body = WriteRequest { timeseries, metadata: vec![] }.encode_to_vec();
            snap::raw::Encoder::new().compress_vec(&body).unwrap()
        };
        let bodies: Vec<Vec<u8>> = replicas.chars().zip(1..).map(body).collect();
        let problems = Vec::from_iter(is_pair.then_some(ProblemKind::HaPairDuplicated));
        assert_eq!(send("/api/v1/write", &bodies).await, (is_pair, problems), "{replicas}");
    }
}
