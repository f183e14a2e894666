//! The chart's jobs and init containers: rollouts, scaling in, certificates, backups and restores.

use serde_json::{Value, json};

use super::Release;
use crate::{list, text, yaml};

fn container(job: &Value) -> &Value {
    &job["spec"]["template"]["spec"]["containers"][0]
}

fn names(items: &Value) -> Vec<&str> {
    list(items).iter().map(|it| text(&it["name"])).collect()
}

#[test]
#[ignore = "needs helm"]
fn a_job_replaces_three_or_more_ingesters_unless_the_guard_is_off() {
    for (values, strategy) in [
        ("{replicas: 3}", "OnDelete"),
        ("{replicas: 2}", "RollingUpdate"),
        ("{replicas: 0}", "RollingUpdate"),
        ("{quorumGuard: false}", "RollingUpdate"),
    ] {
        let release = Release::render(&format!("ingester: {values}"));
        let set = &release.object("StatefulSet", "varve-ingester")["spec"];
        assert_eq!(set["updateStrategy"]["type"], strategy, "{values}");
        assert_eq!(release.batch_job("roll").is_some(), strategy == "OnDelete", "{values}");
        let budget = release.object("PodDisruptionBudget", "varve-ingester");
        assert_eq!(budget["spec"]["maxUnavailable"], 1);
    }
}

#[test]
#[ignore = "needs helm"]
fn the_roll_job_is_no_hook_and_is_renamed_when_the_ingesters_change() {
    let name = |values| {
        let release = Release::render(values);
        let metadata = &release.batch_job("roll").unwrap()["metadata"];
        assert_eq!(metadata["annotations"], Value::Null);
        metadata["name"].clone()
    };
    let first = name("");
    assert_eq!(name("querier: {replicas: 3}"), first);
    for values in ["ingester: {resources: {limits: {memory: 8Gi}}}", "ingester: {replicas: 4}"] {
        assert_ne!(name(values), first, "{values}");
    }
}

#[test]
#[ignore = "needs helm"]
fn no_service_budget_or_workload_selects_the_pods_of_jobs() {
    let release = Release::render("podLabels: {app.kubernetes.io/component: ingester}");
    assert_eq!(release.all("Job").len(), 3);
    let kinds = ["Service", "PodDisruptionBudget", "StatefulSet", "Deployment"];
    for object in kinds.into_iter().flat_map(|kind| release.all(kind)) {
        let selector = &object["spec"]["selector"];
        let selector = selector.get("matchLabels").unwrap_or(selector).as_object().unwrap();
        for job in release.all("Job") {
            let labels = &job["spec"]["template"]["metadata"]["labels"];
            assert!(selector.iter().any(|(key, value)| &labels[key] != value), "{object}");
        }
    }
}

#[test]
#[ignore = "needs helm"]
fn every_rollback_is_prepared_and_an_upgrade_unless_there_is_nothing_to_do() {
    let (always, rollback) = (Some("pre-upgrade,pre-rollback"), Some("pre-rollback"));
    for (live, wanted, expected) in [
        ("{}", "{replicas: 3}", always),
        ("{replicas: 5}", "{replicas: 3}", always),
        ("{replicas: 3}", "{replicas: 1}", always),
        ("{replicas: 3, updateStrategy: {rollingUpdate: {partition: 0}}}", "{replicas: 3}", always),
        ("{replicas: 5}", "{replicas: 5}", rollback),
        ("{replicas: 5}", "{replicas: 6}", rollback),
        ("{replicas: 2}", "{replicas: 1}", rollback),
        ("{replicas: 5}", "{replicas: 0}", None),
        ("{replicas: 5}", "{replicas: 3, quorumGuard: false}", None),
    ] {
        let cluster = format!("StatefulSet: {{varve-ingester: {{spec: {live}}}}}");
        let release = Release::render_in(&cluster, &format!("ingester: {wanted}"));
        let job = release.batch_job("prepare");
        let events = job.map(|it| text(&it["metadata"]["annotations"]["helm.sh/hook"]));
        assert_eq!(events, expected, "{live} to {wanted}");
    }
}

#[test]
#[ignore = "needs helm"]
fn draining_has_a_timeout_and_only_the_files_of_its_login() {
    let release = Release::render(
        "{ingester: {drainTimeoutSeconds: 60}, externalUrl: 'https://a/x', \
         web: {secret: web, scheme: HTTPS, client: {authorization: {credentials_file: /login/token}}}, \
         extraVolumes: [{name: login, emptyDir: {}}, {name: other, emptyDir: {}}], \
         extraVolumeMounts: [{name: login, mountPath: /login}, {name: other, mountPath: /other}]}",
    );
    let job = release.batch_job("prepare").unwrap();
    assert_eq!(job["spec"]["activeDeadlineSeconds"], 60);
    let arguments = json!([
        "kubernetes",
        "prepare",
        "--statefulset=varve-ingester",
        "--replicas=3",
        "--url=https://varve-ingester-0.varve-ingester:9009/x",
        "--http.config.file=/etc/varve/client/client.yml",
    ]);
    assert_eq!(container(job)["args"], arguments);
    assert_eq!(names(&container(job)["volumeMounts"]), ["web", "client", "login"]);
    assert_eq!(names(&job["spec"]["template"]["spec"]["volumes"]), ["web", "client", "login"]);
}

#[test]
#[ignore = "needs helm"]
fn a_hook_generates_the_certificates_that_are_mounted_and_missing() {
    let trial = Release::render("trial: true");
    assert_eq!(trial.names("Secret"), [""; 0]);
    let arguments = json!([
        "kubernetes",
        "certificates",
        "--authority-secret=varve-authority",
        "--secret=varve-ingester=all",
    ]);
    assert_eq!(container(trial.batch_job("certificates").unwrap())["args"], arguments);
    let cluster = "Secret: {varve-ingester: {type: Opaque}}";
    for (values, is_needed) in [
        ("", true),
        ("trial: true", false),
        ("certificates: {generate: false}", false),
        ("certificates: {enabled: false}", false),
        ("certificates: {issuer: {name: a}}", false),
    ] {
        let release = Release::render_in(cluster, values);
        assert_eq!(release.batch_job("certificates").is_some(), is_needed, "{values}");
    }
}

#[test]
#[ignore = "needs helm"]
fn backups_reach_the_admin_api_of_the_ingesters_only() {
    let release =
        Release::render("{backup: {url: 's3://b', keep: 3, secret: b}, web: {secret: web}}");
    let job = &release.object("CronJob", "varve-backup")["spec"]["jobTemplate"];
    let arguments = json!([
        "backup",
        "s3://b",
        "--url=http://varve-ingester-0.varve-ingester:9009",
        "--http.config.file=/etc/varve/client/client.yml",
        "--keep=3",
    ]);
    assert_eq!(container(job)["args"], arguments);
    assert_eq!(container(job)["envFrom"], yaml("[{secretRef: {name: b}}]"));
    assert_eq!(release.env("ingester", "VARVE_WEB_ENABLE_ADMIN_API"), ["true"]);
    assert_eq!(release.env("querier", "VARVE_WEB_ENABLE_ADMIN_API"), [""; 0]);
    let rule = &release.object("NetworkPolicy", "varve-ingester")["spec"]["ingress"][0];
    for (key, value) in rule["from"][0]["podSelector"]["matchLabels"].as_object().unwrap() {
        assert_eq!(&job["spec"]["template"]["metadata"]["labels"][key], value);
    }
}

#[test]
#[ignore = "needs helm"]
fn a_restore_has_the_volume_and_the_archive_of_its_ingester() {
    let release = Release::render(
        "{archive: {url: 's3://a', secret: a, secretsKeySecret: k}, restore: {enabled: true, from: 's3://b', extraArgs: [--drill]}}",
    );
    let restore = &release.pod("ingester")["spec"]["initContainers"][1];
    let arguments =
        json!(["kubernetes", "restore", "--pod=$(POD)", "--apply", "--from=s3://b", "--drill"]);
    assert_eq!(restore["args"], arguments);
    for key in ["image", "env", "envFrom", "volumeMounts"] {
        assert_eq!(restore[key], release.container("ingester")[key], "{key}");
    }
}

#[test]
#[ignore = "needs helm"]
fn a_restore_can_ask_its_peers_without_certificates() {
    let release = Release::render(
        "{archive: {url: 's3://a'}, restore: {enabled: true}, certificates: {enabled: false}}",
    );
    let restore = &release.pod("ingester")["spec"]["initContainers"][1];
    assert!(list(&restore["args"]).contains(&json!("--insecure-internal")));
}

#[test]
#[ignore = "needs helm"]
fn the_zone_is_read_from_the_node_only_with_access_to_the_whole_cluster() {
    for (values, count) in [
        ("", 1),
        ("discovery: {clusterWide: false}", 0),
        ("{discovery: {clusterWide: false}, ingester: {zoneFromNode: true}}", 1),
        ("ingester: {zoneFromNode: false}", 0),
        ("env: {VARVE_CLUSTER_ZONE: a}", 0),
    ] {
        let release = Release::render(values);
        let pod = &release.pod("ingester")["spec"];
        assert_eq!(list(&pod["initContainers"]).len(), count, "{values}");
        assert_eq!(release.env("ingester", "VARVE_CLUSTER_ZONE_FILE").len(), count, "{values}");
        assert_eq!(release.names("ClusterRole").contains(&"varve-monitoring-zone"), count == 1);
        assert_eq!(pod["automountServiceAccountToken"], false);
    }
}

/// Argo CD runs `pre-upgrade` hooks before the first sync, too.
#[test]
#[ignore = "needs helm"]
fn hooks_start_before_the_other_objects_exist() {
    let release = Release::render(
        "{web: {secret: web, client: {tls_config: {ca_file: /ca/file, cert_file: /login/file}}}, \
         serviceAccount: {existingName: own}, \
         extraVolumes: [{name: ca, configMap: {name: ca}}, {name: login, projected: {sources: [{secret: {name: login}}]}}], \
         extraVolumeMounts: [{name: ca, mountPath: /ca}, {name: login, mountPath: /login}]}",
    );
    for component in ["certificates", "prepare"] {
        let job = release.batch_job(component).unwrap();
        let account = text(&job["spec"]["template"]["spec"]["serviceAccountName"]);
        for kind in ["ServiceAccount", "Role", "RoleBinding"] {
            let annotations = &release.object(kind, account)["metadata"]["annotations"];
            assert_eq!(annotations["helm.sh/hook"], job["metadata"]["annotations"]["helm.sh/hook"]);
            assert_eq!(annotations["helm.sh/hook-weight"], "-1");
        }
    }
    let hook = &release.batch_job("prepare").unwrap()["spec"]["template"];
    for (name, pointer) in [
        ("web", "/secret/optional"),
        ("ca", "/configMap/optional"),
        ("login", "/projected/sources/0/secret/optional"),
    ] {
        let optional = |pod: &Value| {
            let volume = list(&pod["spec"]["volumes"]).iter().find(|it| it["name"] == name);
            volume.unwrap().pointer(pointer).and_then(Value::as_bool)
        };
        assert_eq!(optional(hook), Some(true), "{name}");
        assert_eq!(optional(release.pod("ingester")), None, "{name}");
    }
}
