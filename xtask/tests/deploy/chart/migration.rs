//! The values in the guide for migrating from kube-prometheus-stack.

use serde_json::{Value, json};

use super::Release;
use crate::{list, migration_guide, text, yaml};

fn rules(release: &Release, file: &str) -> Vec<Value> {
    let file = yaml(text(&release.object("ConfigMap", "varve-rules")["data"][file]));
    list(&file["groups"]).iter().flat_map(|group| list(&group["rules"])).cloned().collect()
}

fn kubelet_jobs(release: &Release) -> Vec<Value> {
    let file = yaml(text(&release.object("ConfigMap", "varve")["data"]["kubelet.yml"]));
    list(&file["scrape_configs"]).to_vec()
}

#[test]
#[ignore = "needs helm"]
fn the_guide_keeps_the_general_rules_of_the_stack_and_the_alerts_about_varve() {
    let values = migration_guide("yaml");
    let release = Release::render(&values[0]);
    let mut expected = rules(&Release::render(""), "varve.yml");
    expected.retain(|rule| rule["alert"] != "Watchdog");
    assert_eq!(rules(&release, "varve.yml"), expected);
    assert!(rules(&release, "targets.yml").is_empty());
    assert_eq!(yaml(&values[2])["defaultRules"]["disabled"], Value::Null);
}

#[test]
#[ignore = "needs helm"]
fn the_guide_reads_all_objects_and_ignores_annotations() {
    let release = Release::render(&migration_guide("yaml")[0]);
    let config = yaml(release.prometheus_yml());
    assert_eq!(config["scrape_configs"], json!([release.job("varve")]));
    assert_eq!(config["kubernetes_resources"]["scrape_config_objects"], true);
    let rule = &release.object("Role", "varve-monitoring-secrets")["rules"][0];
    assert_eq!(rule["resourceNames"], json!(["stack-kube-prometheus-stac-admission"]));
    assert_eq!(release.ignored_keys(), [""; 0]);
}

#[test]
#[ignore = "needs helm"]
fn the_guide_continues_the_series_of_the_kubelets() {
    let jobs = kubelet_jobs(&Release::render(&migration_guide("yaml")[0]));
    for (label, value) in [
        ("namespace", "kube-system"),
        ("service", "stack-kube-prometheus-stac-kubelet"),
        ("endpoint", "https-metrics"),
    ] {
        let rule = json!({"replacement": value, "target_label": label});
        assert!(jobs.iter().all(|job| list(&job["relabel_configs"]).contains(&rule)), "{label}");
    }
    let outside_pods = json!({"source_labels": ["pod", "id"], "regex": ";.+", "action": "drop"});
    assert!(list(&jobs[1]["metric_relabel_configs"]).contains(&outside_pods));
}

#[test]
#[ignore = "needs helm"]
fn earlier_values_keep_their_jobs_rules_and_labels() {
    let release =
        Release::render("{kubernetesResources: {enabled: true}, kubelet: {enabled: true}}");
    assert!(release.job("pods").is_object());
    assert!(rules(&release, "targets.yml").iter().any(|rule| rule["alert"] == "TargetDown"));
    let watchdog =
        rules(&release, "varve.yml").into_iter().find(|rule| rule["alert"] == "Watchdog");
    assert_eq!(watchdog.unwrap()["labels"], json!({"severity": "info"}));
    for job in kubelet_jobs(&release) {
        assert_eq!(list(&job["relabel_configs"]).len(), 4);
        assert_eq!(job["metric_relabel_configs"], Value::Null);
    }
}
