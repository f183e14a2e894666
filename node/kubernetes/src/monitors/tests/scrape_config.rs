//! ScrapeConfig objects: their labels, their discovery mechanisms, and the restrictions of untrusted ones.

use model::TenantId;

use super::*;

/// An entry for each supported mechanism.
const MECHANISMS: &str = "
fileSDConfigs: [{files: [/targets/a.json], refreshInterval: 1m}]
httpSDConfigs:
- url: http://a.invalid
  enableHTTP2: false
  basicAuth: {username: {name: a, key: user}, password: {name: a, key: password}}
dnsSDConfigs: [{names: [a.invalid], type: A, port: 80}]
kubernetesSDConfigs:
- {role: EndpointSlice, attachMetadata: {node: true}, namespaces: {names: [a]}, selectors: [{role: Pod, label: a=b}]}
- {role: Node, apiServer: 'https://other.invalid'}
consulSDConfigs:
- {server: a.invalid, scheme: HTTPS, tokenRef: {name: a, key: token}, pathPrefix: /a, datacenter: a, namespace: a,
   partition: a, filter: a, healthFilter: a, services: [a], tags: [a], tagSeparator: a, nodeMeta: {a: b}, allowStale: false}
dockerSDConfigs:
- {host: 'tcp://a.invalid', port: 80, hostNetworkingHost: a, matchFirstNetwork: false, filters: [{name: a, values: [b]}]}
ec2SDConfigs:
- {region: a, roleARN: a, accessKey: {name: a, key: id}, secretKey: {name: a, key: key}, followRedirects: false}
azureSDConfigs:
- {subscriptionID: a, authenticationMethod: OAuth, tenantID: a, clientID: a, clientSecret: {name: a, key: key},
   resourceGroup: a, environment: AzurePublicCloud}
gceSDConfigs: [{project: a, zone: a, filter: a, port: 80}]
";

fn object(spec: &str) -> Resource {
    resource(Kind::ScrapeConfig, config::yaml::read::<Value>(spec).unwrap())
}

#[test]
fn the_job_has_the_name_labels_and_settings_of_the_operator() {
    let spec = "
jobName: router
staticConfigs: [{targets: ['a:1']}]
relabelings: [{sourceLabels: [job], targetLabel: copy}]
scrapeInterval: 20s
scheme: HTTPS
metricsPath: /snmp
enableCompression: false
nameValidationScheme: UTF8
nameEscapingScheme: AllowUTF8
dnsSDConfigs: []
nomadSDConfigs: []
";
    let job = jobs(&object(spec), &Policy::default()).remove(0);
    assert_eq!((job.name.as_str(), job.interval.as_secs()), ("scrapeConfig/shop/web", 20));
    assert_eq!((job.request.scheme, job.request.path.as_str()), ("https", "/snmp"));
    assert!(!job.request.is_compressed);
    let expected = "job=router copy=router __tmp_prometheus_job_name=scrapeConfig/shop/web";
    assert_eq!(target(&job, ""), Some(label_map(expected)));
}

#[test]
fn every_mechanism_is_translated_and_reveals_no_credentials() {
    let text = "kubernetes_resources: {api_server: 'http://own.invalid', bearer_token: own}";
    let file = ConfigFile::from_text("prometheus.yml", text).unwrap();
    let generated = translated(&object(MECHANISMS), &trusted()).unwrap().value.remove(0);
    assert_eq!(generated["consul_sd_configs"][0]["token"], "Secret:a:token");
    assert_eq!(generated["ec2_sd_configs"][0]["access_key"], "Secret:a:id");
    let job = file.generated_job(&generated).unwrap();
    assert_eq!(job.shown.matches("_sd_configs").count(), 9);
    assert!(!job.shown.contains("Secret:") && job.shown.contains("other.invalid"), "{}", job.shown);
    let clusters = job.targets.discovery.kubernetes_sd_configs.as_ref().unwrap();
    assert!(clusters[0].inline.has_token() && !clusters[1].inline.has_token());
}

#[test]
fn an_untrusted_object_has_only_static_targets() {
    let mut fields = object(MECHANISMS).spec;
    fields["scrapeInterval"] = json!("10ms");
    fields["proxyFromEnvironment"] = json!(true);
    for (field, value) in fields.as_object().unwrap() {
        let mut config = object("staticConfigs: [{targets: ['a:1']}]");
        config.spec[field] = value.clone();
        let error = translated(&config, &Policy::default()).err();
        let Some(Invalid::Untrusted { path, .. }) = error else { panic!("{field} is allowed") };
        assert_eq!(path, format!("spec.{field}"));
    }
}

#[test]
fn static_labels_and_limits_do_not_escape_the_policy() {
    let policy = Policy {
        enforced_namespace_label: Some("namespace".to_owned()),
        tenant: Some(TenantId::new("own").unwrap()),
        limits: [("sample_limit", 100)].into(),
        ..Policy::default()
    };
    let config =
        object("{sampleLimit: 500, staticConfigs: [{targets: [a], labels: {__tenant_id__: b}}]}");
    assert_eq!(translated(&config, &policy).unwrap().warnings.len(), 2);
    let job = jobs(&config, &policy).remove(0);
    let labels = "__tenant_id__=b __unix_socket__=/a __scrape_interval__=1ms namespace=b";
    let expected = "__tenant_id__=own __scrape_interval__=1s namespace=shop job=scrapeConfig/shop/web \
        __tmp_prometheus_job_name=scrapeConfig/shop/web";
    assert_eq!(target(&job, labels), Some(label_map(expected)));
    assert_eq!((job.page.limits.samples, job.page.relabel.len()), (100, 1));
}

#[test]
fn unsupported_mechanisms_and_fields_are_named() {
    for (spec, expected) in [
        ("nomadSDConfigs: [{}]", "spec.nomadSDConfigs: this service discovery is not supported"),
        ("scrapeClass: a", "spec.scrapeClass: scrape classes are not supported"),
        ("interval: 1m", "spec.interval: unknown field"),
        ("tlsConfig: {caFile: /a}", "spec.tlsConfig.caFile: unknown field"),
        ("httpSDConfigs: [{}]", "spec.httpSDConfigs[0].url: this field is required"),
    ] {
        let error = translated(&object(spec), &trusted()).unwrap_err().to_string();
        assert!(error.starts_with(expected), "{error}");
    }
}

#[test]
fn an_object_that_scrapes_nothing_has_a_warning() {
    for spec in ["jobName: a", "staticConfigs: [{}]", "staticConfigs: [{targets: ['http://a/']}]"] {
        assert_eq!(translated(&object(spec), &trusted()).unwrap().warnings.len(), 1, "{spec}");
    }
}
