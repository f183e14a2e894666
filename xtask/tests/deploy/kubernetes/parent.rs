//! The chart as a dependency of another chart, deployed by Helm and in the order of Argo CD.

use std::fs;

use serde_json::{Value, json};
use testkit::command::varve;

use super::cluster::{Cluster, with_cluster};
use crate::{parent_chart, text, yaml};

#[test]
#[ignore = "needs Kubernetes"]
fn a_condition_of_the_parent_installs_and_removes_it() {
    with_cluster(|cluster| {
        let parent = parent_chart();
        let chart = parent.path().to_str().unwrap();
        let values =
            "{global: {team: a}, metrics: {enabled: true, trial: true, ingester: {replicas: 1}}}";
        cluster.upgrade(chart, &[], &[values]).unwrap();
        cluster.write_samples();
        cluster.await_samples();
        cluster.upgrade(chart, &[], &["metrics: {enabled: false}"]).unwrap();
        cluster.await_ingesters(0);
        cluster.upgrade(chart, &[], &[values]).unwrap();
        cluster.await_samples();
    });
}

#[test]
#[ignore = "needs Kubernetes"]
fn hooks_run_before_any_secret_exists_and_a_second_sync_changes_nothing() {
    with_cluster(|cluster| {
        let parent = parent_chart();
        fs::create_dir(parent.path().join("templates")).unwrap();
        fs::write(parent.path().join("templates/web.yaml"), web_secret().to_string()).unwrap();
        let chart = parent.path().to_str().unwrap();
        let values = "metrics: {enabled: true, trial: true, web: {secret: web}}";
        let [first, second] = [(); 2].map(|()| {
            sync(cluster, &cluster.helm("template", &[chart], &[values]).unwrap());
            cluster.await_job("roll");
            (cluster.await_ingesters(3), cluster.secrets())
        });
        assert_eq!(first, second);
    });
}

fn web_secret() -> Value {
    let own = yaml(&varve(&["hash-password", "--token"]));
    let logins = json!({"logins": [{"name": "varve", "token_sha256": own["token_sha256"], "rights": ["cluster"]}]});
    let files = json!({"web.yml": "{}", "logins.yml": logins.to_string(), "token": own["token"]});
    json!({"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "web"}, "stringData": files})
}

/// Argo CD runs `pre-install` and `pre-upgrade` hooks before every sync. The jobs have the same weight, so either may be first.
fn sync(cluster: &Cluster, manifests: &str) {
    let is_hook =
        |it: &Value| text(&it["metadata"]["annotations"]["helm.sh/hook"]).contains("pre-upgrade");
    let (mut hooks, others): (Vec<_>, Vec<_>) =
        manifests.split("\n---\n").map(yaml).partition(is_hook);
    hooks.sort_by_key(|it| it["kind"] == "Job");
    let mut paths = Vec::new();
    for component in ["prepare", "certificates"] {
        let name = format!("varve-{component}");
        let objects = hooks.iter().filter(|it| it["metadata"]["name"] == name);
        paths.extend(objects.map(|it| cluster.api.apply(it)));
        cluster.await_job(component);
    }
    assert_eq!(paths.len(), hooks.len());
    for object in &others {
        cluster.api.apply(object);
    }
    for path in paths {
        cluster.api.delete(&format!("{path}?propagationPolicy=Background"));
    }
}
