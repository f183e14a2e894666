//! `trial=true` and an image are enough for a working cluster.

use std::collections::BTreeMap;

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;

use super::cluster::{APPS, Cluster, with_cluster};
use crate::kubelet::NODES;
use crate::network::HOST;
use crate::text;

const TRIAL: &str = "{trial: true, image: {repository: varve, tag: trial}}";

#[test]
#[ignore = "needs Kubernetes"]
fn a_trial_with_one_pod_keeps_its_certificates_and_samples_in_an_upgrade() {
    with_cluster(|cluster| {
        let one = "ingester: {replicas: 1}";
        cluster.deploy(&[TRIAL, one]);
        check_trial(cluster, 1);

        let secrets = cluster.secrets();
        let encoded = text(&secrets["varve-ingester"]["data"]["node.key"]);
        assert!(BASE64_STANDARD.decode(encoded).unwrap().starts_with(b"-----BEGIN"));
        let rendered = cluster.api.helm(&["get", "all", "varve"], &[]).unwrap();
        assert!(!rendered.contains(encoded) && !rendered.contains("PRIVATE KEY"));

        let before = cluster.ready_ingesters();
        cluster.deploy(&[TRIAL, one, "image: {tag: next}"]);
        cluster.await_rollout(1);
        assert_ne!(cluster.ready_ingesters(), before);
        assert_eq!(cluster.secrets(), secrets);
        cluster.await_samples();
    });
}

#[test]
#[ignore = "needs Kubernetes"]
fn a_trial_with_three_pods_has_the_zones_of_their_nodes() {
    with_cluster(|cluster| {
        cluster.deploy(&[TRIAL]);
        check_trial(cluster, 3);

        let zones = BTreeMap::from(NODES);
        let pods = cluster.pods("ingester");
        let expected = pods.iter().map(|(name, pod)| {
            (format!("{name}.varve-ingester:9095"), zones[text(&pod["spec"]["nodeName"])])
        });
        let members = cluster.members();
        let found = members.iter().map(|it| (text(&it["address"]).to_owned(), text(&it["zone"])));
        assert_eq!(BTreeMap::from_iter(found), BTreeMap::from_iter(expected));
    });
}

fn check_trial(cluster: &mut Cluster, pods: usize) {
    cluster.await_ingesters(pods);
    assert_eq!(cluster.api.items(&format!("{APPS}/deployments")).len(), 0);
    cluster.write_samples();
    cluster.await_samples();
    cluster.await_value("count(up{job='varve', instance=~'varve-ingester-.'} == 1)", pods);

    let kubelet = format!("job='kubelet', instance='{HOST}:10250'");
    cluster.await_value(
        &format!(
            "count(kubelet_running_pods{{{kubelet}, metrics_path='/metrics', node=~'node-.'}})"
        ),
        NODES.len(),
    );
    let cadvisor = "metrics_path='/metrics/cadvisor', node='node-2', namespace='shop', pod='app-0', container='app'";
    cluster
        .await_value(&format!("container_memory_working_set_bytes{{{kubelet}, {cadvisor}}}"), 1024);
}
