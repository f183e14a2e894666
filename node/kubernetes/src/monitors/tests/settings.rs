//! Settings other than labels, references to Secrets, and mistakes.

use serde_json::{Value, json};

use super::{jobs, resource, translated, trusted, with_endpoint, with_field};
use crate::monitors::references;
use crate::object::Kind;

fn key(name: &str) -> Value {
    json!({"name": name, "key": "k"})
}

#[test]
fn the_settings_of_a_monitor_reach_its_job() {
    let endpoint = json!({
        "interval": "30s", "scrapeTimeout": "20s", "scheme": "HTTPS", "path": "/m",
        "params": {"a": ["b"]}, "honorLabels": true, "honorTimestamps": false,
        "trackTimestampsStaleness": true, "followRedirects": false, "enableHttp2": false,
        "bearerTokenSecret": {"name": "", "key": ""}, "bearerTokenFile": "/token", "port": null,
        "tlsConfig": {"ca": {}, "caFile": "/ca", "serverName": "web", "minVersion": "TLS12"},
        "proxyUrl": "http://proxy:3128", "noProxy": "db",
        "metricRelabelings": [{"action": "HashMod", "modulus": 2, "targetLabel": "a", "regex": ""}],
    });
    let spec = json!({
        "selector": {}, "attachMetadata": {"node": true}, "namespaceSelector": {"any": true},
        "sampleLimit": 1, "targetLimit": 2, "labelLimit": 3, "labelNameLengthLimit": 4,
        "labelValueLengthLimit": 5, "keepDroppedTargets": 6, "bodySizeLimit": "1.5MiB",
        "nativeHistogramBucketLimit": 7, "nativeHistogramMinBucketFactor": "1100m",
        "scrapeNativeHistograms": true, "scrapeClassicHistograms": true,
        "convertClassicHistogramsToNHCB": false, "scrapeProtocols": ["PrometheusProto"],
        "fallbackScrapeProtocol": "PrometheusText0.0.4",
        "endpoints": [endpoint],
    });
    let monitor = resource(Kind::ServiceMonitor, spec);
    let mut job = translated(&monitor, &trusted()).unwrap().value.remove(0);
    job.as_object_mut().unwrap().remove("relabel_configs");
    let expected = json!({
        "job_name": "serviceMonitor/shop/web/0",
        "kubernetes_sd_configs": [{"role": "endpoints", "attach_metadata": {"node": true}}],
        "sample_limit": 1, "target_limit": 2, "label_limit": 3, "label_name_length_limit": 4,
        "label_value_length_limit": 5, "keep_dropped_targets": 6, "body_size_limit": "1.5MiB",
        "native_histogram_bucket_limit": 7, "native_histogram_min_bucket_factor": 1.1,
        "scrape_native_histograms": true, "always_scrape_classic_histograms": true,
        "convert_classic_histograms_to_nhcb": false, "scrape_protocols": ["PrometheusProto"],
        "fallback_scrape_protocol": "PrometheusText0.0.4",
        "scrape_interval": "30s", "scrape_timeout": "20s", "scheme": "https", "metrics_path": "/m",
        "params": {"a": ["b"]}, "honor_labels": true, "honor_timestamps": false,
        "track_timestamps_staleness": true, "follow_redirects": false, "enable_http2": false,
        "bearer_token_file": "/token",
        "tls_config": {"ca_file": "/ca", "server_name": "web", "min_version": "TLS12"},
        "proxy_url": "http://proxy:3128", "no_proxy": "db",
        "metric_relabel_configs": [{"action": "hashmod", "modulus": 2, "target_label": "a"}],
    });
    assert_eq!(job, expected);
    assert_eq!(jobs(&monitor, &trusted())[0].request.body_bytes_max, 3 << 19);
}

#[test]
fn referenced_values_are_listed_and_inlined() {
    let tls =
        json!({"ca": {"configMap": key("a")}, "cert": {"secret": key("b")}, "keySecret": key("c")});
    let oauth2 = json!({
        "clientId": {"configMap": key("a")}, "clientSecret": key("g"), "tokenUrl": "https://login/",
        "scopes": ["read"], "endpointParams": {"a": "b"}, "tlsConfig": {"insecureSkipVerify": true},
        "proxyUrl": "socks5://proxy", "proxyConnectHeader": {"Via": [key("h")]},
    });
    let endpoints = json!([
        {"tlsConfig": tls, "bearerTokenSecret": key("d")},
        {"basicAuth": {"username": key("d"), "password": key("e")}},
        {"authorization": {"credentials": key("f")}},
        {"oauth2": oauth2},
    ]);
    let monitor = with_field("endpoints", endpoints);
    let names: Vec<String> = references(&monitor).into_iter().map(|it| it.name).collect();
    assert_eq!(names, ["b", "c", "d", "e", "f", "g", "h", "a"]);
    assert_eq!(jobs(&monitor, &trusted()).len(), 4);
    let written = Value::from(translated(&monitor, &trusted()).unwrap().value);
    for (pointer, expected) in [
        (
            "/0/tls_config",
            json!({"ca": "ConfigMap:a:k", "cert": "Secret:b:k", "key": "Secret:c:k"}),
        ),
        ("/0/bearer_token", json!("Secret:d:k")),
        ("/1/basic_auth", json!({"username": "Secret:d:k", "password": "Secret:e:k"})),
        ("/2/authorization", json!({"type": "Bearer", "credentials": "Secret:f:k"})),
        ("/3/oauth2/client_id", json!("ConfigMap:a:k")),
        ("/3/oauth2/client_secret", json!("Secret:g:k")),
        ("/3/oauth2/proxy_connect_header", json!({"Via": ["Secret:h:k"]})),
    ] {
        assert_eq!(written.pointer(pointer), Some(&expected), "{pointer}");
    }
}

#[test]
fn a_mistake_in_an_endpoint_is_named_without_a_password() {
    let large = vec![key("large"); 9];
    for (endpoint, expected) in [
        (json!({"intervall": "1s"}), "spec.endpoints[0].intervall: unknown field"),
        (json!({"portNumber": 80}), "portNumber: unknown field"),
        (json!({"tlsConfig": {"ca": {"file": "a"}}}), "tlsConfig.ca.file: unknown field"),
        (json!({"interval": "30"}), "interval: "),
        (json!({"interval": "5s", "scrapeTimeout": "6s"}), "scrapeTimeout: 6s is longer"),
        (json!({"honorLabels": "hunter2"}), "honorLabels: expected a boolean"),
        (json!({"bearerTokenSecret": "hunter2"}), "bearerTokenSecret: expected a mapping"),
        (json!({"proxyUrl": "unix://a:hunter2@/socket"}), "proxyUrl: expected a URL"),
        (json!({"port": "a)|(b"}), "port: "),
        (json!({"relabelings": [{"regex": "("}]}), "relabelings[0].regex: "),
        (json!({"metricRelabelings": [{"action": "Replace"}]}), "metricRelabelings[0]: relabel"),
        (json!({"basicAuth": {"username": key("a")}}), "basicAuth.password: this field is"),
        (json!({"bearerTokenSecret": key("../../b/secrets/c")}), "bearerTokenSecret.name: "),
        (json!({"bearerTokenSecret": key("absent")}), "not found"),
        (json!({"tlsConfig": {"ca": {"secret": key("empty")}}}), "the value is empty"),
        (json!({"proxyConnectHeader": {"Via": large}}), "exceed 8 MiB"),
    ] {
        let error = translated(&with_endpoint(endpoint), &trusted()).unwrap_err().to_string();
        assert!(error.contains(expected) && !error.contains("hunter2"), "{expected}: {error}");
    }
}

#[test]
fn a_mistake_in_a_spec_is_named() {
    let probe = |url: &str| resource(Kind::Probe, json!({"prober": {"url": url}, "targets": {}}));
    let expression = json!({"matchExpressions": [{"key": "a", "operator": "In"}]});
    for (object, expected) in [
        (with_field("scrapeClass", json!("mesh")), "scrapeClass: scrape classes are not supported"),
        (with_field("sampleLimit", json!(-1)), "sampleLimit: expected a non-negative integer"),
        (with_field("selector", Value::Null), "selector: this field is required"),
        (with_field("selector", json!({"matchLabels": {"a": ".*"}})), "selector.matchLabels: "),
        (with_field("selector", json!({"matchLabels": {"a,b": "c"}})), "selector.matchLabels: "),
        (with_field("selector", expression), "selector.matchExpressions[0].values: "),
        (with_field("namespaceSelector", json!({"matchNames": [""]})), "namespaceSelector: "),
        (probe("http://blackbox"), "prober.url: expected host or host:port"),
        (probe("blackbox"), "targets: staticConfig or ingress is required"),
    ] {
        let error = translated(&object, &trusted()).unwrap_err().to_string();
        assert!(error.starts_with(&format!("spec.{expected}")), "{expected}: {error}");
    }
}
