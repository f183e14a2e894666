//! The pods of the components: their defaults, the trial, scheduling and autoscaling.

use serde_json::{Value, json};

use super::{COMPONENTS, Release};
use crate::{list, text, yaml};

/// The expected values are those of the chart of 0.3.0.
#[test]
#[ignore = "needs helm"]
fn the_defaults_keep_the_released_workloads_volumes_secrets_and_scrape_jobs() {
    let release = Release::render("");
    assert_eq!(release.names("Deployment"), ["varve-gateway", "varve-querier", "varve-ruler"]);
    let mut set = release.object("StatefulSet", "varve-ingester")["spec"].clone();
    for mutable in ["template", "updateStrategy"] {
        set.as_object_mut().unwrap().remove(mutable);
    }
    let released = yaml(
        "{serviceName: varve-ingester, replicas: 3, podManagementPolicy: Parallel, minReadySeconds: 30, \
         selector: {matchLabels: {app.kubernetes.io/name: varve, app.kubernetes.io/instance: varve, app.kubernetes.io/component: ingester}}, \
         persistentVolumeClaimRetentionPolicy: {whenDeleted: Retain, whenScaled: Retain}, \
         volumeClaimTemplates: [{metadata: {name: data}, spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 100Gi}}}}]}",
    );
    assert_eq!(set, released);
    for component in COMPONENTS {
        let pod = &release.pod(component)["spec"];
        assert_eq!(pod["serviceAccountName"], "varve");
        assert_eq!(pod["securityContext"]["fsGroup"], 65532);
        assert_eq!(release.env(component, "VARVE_TARGET"), [component]);
        let secrets =
            list(&pod["volumes"]).iter().filter_map(|it| it["secret"]["secretName"].as_str());
        assert_eq!(secrets.collect::<Vec<_>>(), [format!("varve-{component}")]);
    }
    let config = yaml(release.prometheus_yml());
    let jobs: Vec<_> =
        list(&config["scrape_configs"]).iter().map(|it| text(&it["job_name"])).collect();
    assert_eq!(jobs, ["varve", "pods"]);
    assert_eq!(config["scrape_config_files"], Value::Null);
}

#[test]
#[ignore = "needs helm"]
fn imports_have_a_writable_tmp_unless_the_values_mount_their_own() {
    let own = "{extraVolumes: [{name: own, emptyDir: {}}], extraVolumeMounts: [{name: own, mountPath: /tmp}]}";
    for (values, expected) in [("", "varve-tmp"), (own, "own")] {
        let release = Release::render(values);
        for component in COMPONENTS {
            let mounts = list(&release.container(component)["volumeMounts"]).iter();
            let at_tmp = mounts.filter(|it| text(&it["mountPath"]).starts_with("/tmp"));
            assert_eq!(at_tmp.map(|it| text(&it["name"])).collect::<Vec<_>>(), [expected]);
            let volumes = list(&release.pod(component)["spec"]["volumes"]);
            assert!(volumes.contains(&json!({"name": expected, "emptyDir": {}})), "{volumes:?}");
        }
    }
}

#[test]
#[ignore = "needs helm"]
fn the_cache_of_archive_reads_fits_its_volume_and_the_limits() {
    let limited = "querier: {resources: {limits: {ephemeral-storage: 3500Mi}}}";
    for (values, cache, volume, request) in [
        ("archive: {url: 's3://a'}", &["3GiB"][..], "12Gi", Some("4Gi")),
        ("archive: {url: 's3://a', cacheGi: 20}", &["20GiB"], "21Gi", Some("21Gi")),
        (&format!("{{archive: {{url: 's3://a'}}, {limited}}}"), &["3GiB"], "12Gi", None),
        ("env: {VARVE_ARCHIVE_URL: 's3://a'}", &[], "12Gi", None),
    ] {
        let release = Release::render(values);
        assert_eq!(release.env("querier", "VARVE_ARCHIVE_CACHE_BYTES_MAX"), cache, "{values}");
        let volumes = list(&release.pod("querier")["spec"]["volumes"]);
        let expected = json!({"name": "data", "emptyDir": {"sizeLimit": volume}});
        assert!(volumes.contains(&expected), "{values}: {volumes:?}");
        let requests = &release.container("querier")["resources"]["requests"];
        assert_eq!(requests["ephemeral-storage"].as_str(), request, "{values}");
    }
}

#[test]
#[ignore = "needs helm"]
fn a_trial_serves_every_role_from_small_ingester_pods() {
    let release = Release::render("{trial: true, otlpGrpc: true}");
    assert_eq!(release.names("Deployment"), [""; 0]);
    assert_eq!(release.env("ingester", "VARVE_TARGET"), ["all"]);
    assert_eq!(release.env("ingester", "VARVE_OTLP_GRPC_LISTEN_ADDRESS"), [":4317"]);
    assert_eq!(release.container("ingester")["resources"]["requests"]["memory"], "512Mi");
    let pod = &release.pod("ingester")["spec"];
    assert_eq!(pod["affinity"], Value::Null);
    assert_eq!(pod["automountServiceAccountToken"], true);
    for component in COMPONENTS {
        let service = release.object("Service", &format!("varve-{component}"));
        assert_eq!(service["spec"]["selector"]["app.kubernetes.io/component"], "ingester");
    }
    let clients = &release.object("NetworkPolicy", "varve-ingester")["spec"]["ingress"][1];
    assert_eq!(
        clients,
        &yaml("{from: [{podSelector: {}}], ports: [{port: api}, {port: otlp-grpc}]}")
    );
}

#[test]
#[ignore = "needs helm"]
fn a_trial_keeps_given_sizes_and_one_pod_needs_one_replica() {
    for (values, storage, factor) in
        [("{}", "10Gi", &[][..]), ("{storage: 20Gi, replicas: 1}", "20Gi", &["1"][..])]
    {
        let release = Release::render(&format!("{{trial: true, ingester: {values}}}"));
        let set = &release.object("StatefulSet", "varve-ingester")["spec"];
        assert_eq!(
            set["volumeClaimTemplates"][0]["spec"]["resources"]["requests"]["storage"],
            storage
        );
        assert_eq!(release.env("ingester", "VARVE_CLUSTER_REPLICATION_FACTOR"), factor);
    }
}

#[test]
#[ignore = "needs helm"]
fn kubelets_are_scraped_in_a_trial_or_on_request() {
    for (values, is_scraped) in [
        ("trial: true", true),
        ("{kubelet: {enabled: true}, prometheusYml: 'global: {}'}", true),
        ("{trial: true, kubelet: {enabled: false}}", false),
        ("{trial: true, discovery: {clusterWide: false}}", false),
    ] {
        let files = &yaml(Release::render(values).prometheus_yml())["scrape_config_files"];
        assert_eq!(files == &json!(["kubelet.yml"]), is_scraped, "{values}");
    }
    let release = Release::render("trial: true");
    let file = yaml(text(&release.object("ConfigMap", "varve")["data"]["kubelet.yml"]));
    let jobs = list(&file["scrape_configs"]);
    let paths: Vec<_> = jobs.iter().map(|it| text(&it["metrics_path"])).collect();
    assert_eq!(paths, ["/metrics", "/metrics/cadvisor", "/metrics/probes"]);
    for job in jobs {
        let rules = list(&job["relabel_configs"]);
        let labels: Vec<_> = rules.iter().map(|it| text(&it["target_label"])).collect();
        assert_eq!(labels, ["job", "instance", "node", "metrics_path"]);
        assert_eq!(rules[0]["replacement"], "kubelet");
    }
}

#[test]
#[ignore = "needs helm"]
fn the_instance_of_a_varve_pod_is_its_name() {
    let rule = yaml("{source_labels: [__meta_kubernetes_pod_name], target_label: instance}");
    assert!(list(&Release::render("").job("varve")["relabel_configs"]).contains(&rule));
}

#[test]
#[ignore = "needs helm"]
fn the_values_of_a_component_override_those_for_all_pods() {
    let release = Release::render(
        "{nodeSelector: {a: all, b: all}, priorityClassName: low, tolerations: [{key: a}], \
         ingester: {nodeSelector: {b: own}, priorityClassName: high, tolerations: [{key: b}], extraContainers: [{name: p, image: p}], \
         affinity: {podAntiAffinity: {requiredDuringSchedulingIgnoredDuringExecution: [{topologyKey: rack}]}}}}",
    );
    let pod = &release.pod("ingester")["spec"];
    assert_eq!(pod["nodeSelector"], yaml("{a: all, b: own}"));
    assert_eq!(pod["priorityClassName"], "high");
    assert_eq!(pod["tolerations"], yaml("[{key: a}, {key: b}]"));
    assert_eq!(pod["containers"][1], yaml("{name: p, image: p}"));
    let terms =
        &pod["affinity"]["podAntiAffinity"]["requiredDuringSchedulingIgnoredDuringExecution"];
    let keys: Vec<_> = list(terms).iter().map(|it| text(&it["topologyKey"])).collect();
    assert_eq!(keys, ["rack", "kubernetes.io/hostname"]);
    for other in [release.pod("gateway"), &release.batch_job("roll").unwrap()["spec"]["template"]] {
        assert_eq!(other["spec"]["nodeSelector"], yaml("{a: all, b: all}"));
        assert_eq!(other["spec"]["priorityClassName"], "low");
        assert_eq!(list(&other["spec"]["containers"]).len(), 1);
    }
}

#[test]
#[ignore = "needs helm"]
fn a_null_removes_the_user_from_all_pods() {
    let release = Release::render(
        "{podSecurityContext: {runAsUser: null, runAsGroup: null, fsGroup: null}, \
         ruler: {securityContext: {readOnlyRootFilesystem: false}}}",
    );
    let expected = yaml(
        "{runAsNonRoot: true, fsGroupChangePolicy: OnRootMismatch, seccompProfile: {type: RuntimeDefault}}",
    );
    for object in
        ["StatefulSet", "Deployment", "Job"].into_iter().flat_map(|kind| release.all(kind))
    {
        assert_eq!(object["spec"]["template"]["spec"]["securityContext"], expected);
    }
    assert_eq!(
        release.container("ruler")["securityContext"],
        yaml(
            "{allowPrivilegeEscalation: false, readOnlyRootFilesystem: false, capabilities: {drop: [ALL]}}"
        )
    );
}

#[test]
#[ignore = "needs helm"]
fn autoscaling_omits_replicas_once_that_keeps_their_number() {
    for (managers, expected) in [
        ("[{operation: Update}]", json!(7)),
        (
            "[{operation: Apply, fieldsV1: {'f:spec': {'f:selector': {}, 'f:replicas': {}}}}]",
            json!(7),
        ),
        ("[{operation: Apply, fieldsV1: {'f:spec': {'f:selector': {}}}}]", Value::Null),
    ] {
        let live = json!({"metadata": {"managedFields": yaml(managers)}, "spec": {"replicas": 7}});
        let release = Release::render_in(
            &json!({"Deployment": {"varve-querier": live}}).to_string(),
            "{querier: {autoscaling: {enabled: true, maxReplicas: 20}}, gateway: {replicas: null}}",
        );
        let replicas = |name| &release.object("Deployment", name)["spec"]["replicas"];
        assert_eq!(replicas("varve-querier"), &expected, "{managers}");
        assert_eq!(replicas("varve-gateway"), &Value::Null);
        assert_eq!(release.names("HorizontalPodAutoscaler"), ["varve-querier"]);
        assert_eq!(release.all("HorizontalPodAutoscaler")[0]["spec"]["maxReplicas"], 20);
    }
}
