//! Service accounts, their permissions, and the operator's resources.

use serde_json::{Value, json};

use super::{COMPONENTS, Release};
use crate::{list, text, yaml};

/// The accounts of a ClusterRoleBinding.
fn subjects<'a>(release: &'a Release, binding: &str) -> Vec<&'a str> {
    let all = list(&release.object("ClusterRoleBinding", binding)["subjects"]);
    all.iter().map(|it| text(&it["name"])).collect()
}

#[test]
#[ignore = "needs helm"]
fn the_roles_that_use_discovery_have_a_token() {
    let release = Release::render("");
    for component in ["gateway", "querier", "ruler"] {
        assert_eq!(release.pod(component)["spec"]["automountServiceAccountToken"], true);
    }
}

#[test]
#[ignore = "needs helm"]
fn the_other_roles_have_a_token_only_with_logins() {
    for (values, expected) in [
        ("env: null", false),
        ("web: {secret: web}", true),
        ("env: {VARVE_WEB_LOGINS_FILE: /logins.yml}", true),
    ] {
        let release = Release::render(&format!("{{archive: {{url: 's3://a'}}, {values}}}"));
        for component in ["ingester", "compactor"] {
            let pod = &release.pod(component)["spec"];
            assert_eq!(pod["automountServiceAccountToken"], expected, "{values}");
        }
    }
}

#[test]
#[ignore = "needs helm"]
fn the_section_is_appended_to_a_file_that_lacks_it() {
    for (values, expected) in [
        ("", "null"),
        ("kubernetesResources: {enabled: true}", "{trusted_namespaces: [monitoring]}"),
        (
            "{kubernetesResources: {enabled: true, trustedNamespaces: [], tenantLabel: t}, prometheusYml: 'global: {}'}",
            "{trusted_namespaces: [], tenant_label: t}",
        ),
        (
            "{kubernetesResources: {enabled: true}, discovery: {clusterWide: false}}",
            "{trusted_namespaces: [monitoring], namespaces: [monitoring]}",
        ),
        (
            "{kubernetesResources: {enabled: true, selector: a=b}, serviceMonitor: {enabled: true}}",
            "{trusted_namespaces: [monitoring], selector: 'a=b,app.kubernetes.io/component!=varve-metrics'}",
        ),
        (
            "{kubernetesResources: {enabled: true}, prometheusYml: 'kubernetes_resources: {selector: own}'}",
            "{selector: own}",
        ),
    ] {
        let config = yaml(Release::render(values).prometheus_yml());
        assert_eq!(config["kubernetes_resources"], yaml(expected), "{values}");
    }
}

#[test]
#[ignore = "needs helm"]
fn the_resources_are_readable_only_when_enabled_and_secrets_not_even_then() {
    for is_enabled in [false, true] {
        let release = Release::render(&format!("kubernetesResources: {{enabled: {is_enabled}}}"));
        let rules = release.object("ClusterRole", "varve-monitoring")["rules"].to_string();
        for name in ["servicemonitors", "prometheusrules", "scrapeconfigs", "/metrics/slis"] {
            assert_eq!(rules.contains(name), is_enabled, "{name}");
        }
        assert!(!rules.contains("secrets"));
        assert_eq!(release.names("Role"), ["varve-certificates", "varve-prepare", "varve-roll"]);
    }
}

#[test]
#[ignore = "needs helm"]
fn secrets_are_granted_by_namespace_and_name() {
    let release = Release::render(
        "kubernetesResources: {enabled: true, secrets: {team: ['*'], monitoring: [login]}}",
    );
    let rules = |namespace: &str| {
        let mut roles = release.all("Role").into_iter();
        roles.find(|it| it["metadata"]["namespace"] == namespace).unwrap()["rules"].clone()
    };
    let mut rule = yaml("{apiGroups: [''], resources: [secrets, configmaps], verbs: [get]}");
    assert_eq!(rules("team"), json!([rule]));
    rule["resourceNames"] = json!(["login"]);
    assert_eq!(rules("monitoring"), json!([rule]));
    assert_eq!(release.names("ClusterRole"), ["varve-monitoring", "varve-monitoring-zone"]);
}

#[test]
#[ignore = "needs helm"]
fn each_role_can_have_an_account_with_only_its_permissions() {
    let release = Release::render(
        "{serviceAccount: {perRole: true, annotations: {role: archive}}, ruler: {serviceAccountAnnotations: {role: sns}}, \
         kubernetesResources: {enabled: true, secrets: {'*': ['*']}}}",
    );
    for (component, role) in COMPONENTS.into_iter().zip(["archive", "", "archive", "sns"]) {
        let name = format!("varve-{component}");
        assert_eq!(release.pod(component)["spec"]["serviceAccountName"], name);
        let annotations = &release.object("ServiceAccount", &name)["metadata"]["annotations"];
        assert_eq!(text(&annotations["role"]), role);
    }
    let readers = ["varve-gateway", "varve-querier", "varve-ruler"];
    assert_eq!(subjects(&release, "varve-monitoring"), readers);
    assert_eq!(subjects(&release, "varve-monitoring-secrets"), ["varve-gateway"]);
    assert_eq!(subjects(&release, "varve-monitoring-zone"), ["varve-ingester"]);
}

#[test]
#[ignore = "needs helm"]
fn another_prometheus_can_scrape_all_components_with_the_login() {
    let release = Release::render(
        "{serviceMonitor: {enabled: true, labels: {release: a}, endpoint: {interval: 1m}}, web: {secret: web}}",
    );
    let monitor = release.object("ServiceMonitor", "varve");
    assert_eq!(monitor["metadata"]["labels"]["release"], "a");
    let service = release.object("Service", "varve-metrics");
    assert_eq!(service["spec"]["selector"]["app.kubernetes.io/component"], Value::Null);
    for (key, value) in monitor["spec"]["selector"]["matchLabels"].as_object().unwrap() {
        assert_eq!(&service["metadata"]["labels"][key], value);
    }
    let endpoint = &monitor["spec"]["endpoints"][0];
    assert_eq!(endpoint["interval"], "1m");
    assert_eq!(endpoint["authorization"], yaml("credentials: {name: web, key: token}"));
    let rule = yaml(
        "{from: [{podSelector: {matchLabels: {app.kubernetes.io/name: prometheus}}}], ports: [{port: api}]}",
    );
    for policy in release.all("NetworkPolicy") {
        assert!(list(&policy["spec"]["ingress"]).contains(&rule), "{policy}");
    }
}

#[test]
#[ignore = "needs helm"]
fn the_resources_get_the_intervals_of_the_operator_and_the_own_jobs_keep_theirs() {
    let config = yaml(Release::render("kubernetesResources: {enabled: true}").prometheus_yml());
    assert_eq!(config["global"], yaml("{scrape_interval: 30s, evaluation_interval: 30s}"));
    for job in list(&config["scrape_configs"]) {
        assert_eq!(job["scrape_interval"], "15s");
    }
}

#[test]
#[ignore = "needs helm"]
fn an_existing_account_is_used_and_not_created() {
    for (per_role, gateway) in [(false, "own"), (true, "own-gateway")] {
        let release = Release::render(&format!(
            "serviceAccount: {{existingName: own, perRole: {per_role}}}\nbackup: {{url: 's3://b'}}"
        ));
        assert_eq!(release.pod("gateway")["spec"]["serviceAccountName"], gateway);
        assert_eq!(subjects(&release, "varve-monitoring")[0], gateway);
        let backup = &release.object("CronJob", "varve-backup")["spec"]["jobTemplate"];
        assert_eq!(backup["spec"]["template"]["spec"]["serviceAccountName"], "own");
        let accounts = release.names("ServiceAccount");
        assert_eq!(accounts, ["varve-certificates", "varve-prepare", "varve-roll"]);
        assert_eq!(release.ignored_keys(), [""; 0]);
    }
}

#[test]
#[ignore = "needs helm"]
fn account_settings_without_an_effect_are_reported() {
    // Released versions ignore these keys, and an upgrade must not change the pods' cloud identity.
    let ignored = Release::render("serviceAccount: {create: false, name: own}");
    assert!(ignored.names("ServiceAccount").contains(&"varve"));
    assert_eq!(ignored.pod("gateway")["spec"]["serviceAccountName"], "varve");
    assert_eq!(ignored.ignored_keys(), ["serviceAccount.create", "serviceAccount.name"]);
    let existing = Release::render("serviceAccount: {existingName: own, annotations: {a: b}}");
    assert_eq!(existing.ignored_keys(), ["serviceAccount.annotations"]);
}
