//! The manual's settings, used by the OpenTelemetry SDKs for Python and JavaScript.

use std::fs;
use std::process::Command;

use serde_json::Value;
use tempfile::TempDir;
use testkit::ports::free_address;
use testkit::varve::Varve;

use crate::senders::{node_js, python, run, snippet};

const MANUAL: &str = include_str!("../../../docs/operations/opentelemetry.md");

/// Texts that identify the manual's blocks of environment variables.
const BASIC: &str = "OTEL_SERVICE_NAME";
const GRPC: &str = "PROTOCOL=grpc";
const LOGIN: &str = "Bearer";

/// Environment variables that the manual does not show.
const DELTA: (&str, &str) = ("OTEL_EXPORTER_OTLP_METRICS_TEMPORALITY_PREFERENCE", "delta");
const NATIVE: (&str, &str) = (
    "OTEL_EXPORTER_OTLP_METRICS_DEFAULT_HISTOGRAM_AGGREGATION",
    "base2_exponential_bucket_histogram",
);

const PYTHON_EXAMPLE: &str = r#"
from opentelemetry.exporter.otlp.proto.http.metric_exporter import OTLPMetricExporter
from opentelemetry.sdk.metrics import MeterProvider
from opentelemetry.sdk.metrics.export import PeriodicExportingMetricReader

provider = MeterProvider(metric_readers=[PeriodicExportingMetricReader(OTLPMetricExporter())])
meter = provider.get_meter("shop")
meter.create_counter("shop.orders").add(3, {"payment.method": "card"})
meter.create_histogram("shop.order.duration", unit="s").record(0.25)
provider.shutdown()
"#;

/// This exporter sends JSON.
const JAVASCRIPT_EXAMPLE: &str = r#"
const { OTLPMetricExporter } = require("@opentelemetry/exporter-metrics-otlp-http");
const { detectResources, envDetector } = require("@opentelemetry/resources");
const { MeterProvider, PeriodicExportingMetricReader } = require("@opentelemetry/sdk-metrics");

const provider = new MeterProvider({
  resource: detectResources({ detectors: [envDetector] }),
  readers: [new PeriodicExportingMetricReader({ exporter: new OTLPMetricExporter() })],
});
const meter = provider.getMeter("shop");
meter.createCounter("shop.orders").add(3, { "payment.method": "card" });
meter.createHistogram("shop.order.duration", { unit: "s" }).record(0.25);
provider.shutdown();
"#;

/// The token of each login is its name.
const LOGINS: &str = "logins:
- {name: write, rights: [write], tenants: [team-a], token_sha256: 10fd874b68dad080ed706762c8e163dabb20514bddae38fb159c56f714a3b143}
- {name: read, rights: [read], token_sha256: 3316348dbadfb7b11c7c2ea235949419e23f9fa898ad2c198f999617912a9925}
";

const ORDERS: &str =
    r#"shop_orders_total{job="checkout",instance="checkout-1",payment_method="card"}"#;

/// A node with both ports, which runs in its directory.
pub(crate) struct OtlpNode {
    pub(crate) varve: Varve,
    grpc_address: String,
    scheme: &'static str,
    directory: TempDir,
}

impl OtlpNode {
    pub(crate) fn start(variables: &[(&str, &str)]) -> Self {
        Self::start_in(tempfile::tempdir().expect("there is space"), "http", variables)
    }

    fn start_in(directory: TempDir, scheme: &'static str, variables: &[(&str, &str)]) -> Self {
        let grpc_address = free_address();
        let mut varve = Varve::new(directory.path())
            .with_variable("DIRECTORY", &directory.path().to_string_lossy())
            .with_script(r#"cd "$DIRECTORY" && exec "$0" "$@""#)
            .with_variable("VARVE_OTLP_GRPC_LISTEN_ADDRESS", &grpc_address)
            .with_variables(variables);
        varve.start();
        Self { varve, grpc_address, scheme, directory }
    }

    /// Replaces the placeholders of the manual.
    fn localize(&self, text: &str) -> String {
        text.replace("http://varve:9009", &format!("{}://{}", self.scheme, self.varve.address))
            .replace("http://varve:4317", &format!("{}://{}", self.scheme, self.grpc_address))
            .replace("$TOKEN", "write")
    }

    /// Sets the basic variables of the manual, and those of `blocks`.
    fn configure(&self, mut command: Command, blocks: &[&str]) -> Command {
        for block in [BASIC].iter().chain(blocks) {
            for line in self.localize(&snippet(MANUAL, block)).lines() {
                let assignment = line.strip_prefix("export ").and_then(|it| it.split_once('='));
                let (name, value) = assignment.expect("each line exports a variable");
                command.env(name, value.trim_matches('"'));
            }
        }
        command.current_dir(self.directory.path());
        command
    }

    fn python_example(&self, blocks: &[&str]) -> Command {
        let module = if blocks.contains(&GRPC) { "proto.grpc" } else { "proto.http" };
        let mut command = self.configure(python(), blocks);
        command.arg("-c").arg(PYTHON_EXAMPLE.replace("proto.http", module));
        command
    }

    /// Runs a function of `otlp_checks.py`.
    pub(crate) fn check(&self, function: &str) {
        let (script, pid) = (include_str!("otlp_checks.py"), self.varve.pid().to_string());
        let arguments = ["-c", script, function, &self.varve.address, &self.grpc_address, &pid];
        assert_eq!(run(python().args(arguments).current_dir(self.directory.path())), "passed\n");
    }

    /// The current values of a query.
    pub(crate) fn values(&self, query: &str) -> Vec<String> {
        let samples = self.varve.client().vector(query, testkit::clock::now_ms() + 1_000);
        samples.expect("the query succeeds").into_iter().map(|sample| sample.value.1).collect()
    }
}

#[test]
#[ignore = "needs python"]
fn the_python_sdk_exports_cumulative_metrics_and_deltas_over_http_and_grpc() {
    for (first, second) in [(BASIC, GRPC), (GRPC, BASIC)] {
        let node = OtlpNode::start(&[]);
        run(&mut node.python_example(&[first]));
        assert_eq!(node.values(ORDERS), ["3"]);
        assert_eq!(node.values(r#"shop_order_duration_seconds_bucket{le="+Inf"}"#), ["1"]);
        assert_eq!(node.values(r#"target_info{telemetry_sdk_language="python"}"#), ["1"]);
        for protocol in [first, second] {
            run(node.python_example(&[protocol]).envs([DELTA, NATIVE]).env(BASIC, "deltas"));
        }
        assert_eq!(node.values(r#"shop_orders_total{job="deltas"}"#), ["6"]);
        assert_eq!(node.values("histogram_sum(shop_order_duration_seconds)"), ["0.5"]);
    }
}

#[test]
#[ignore = "needs nodejs"]
fn the_javascript_sdk_exports_json() {
    let node = OtlpNode::start(&[]);
    for (variable, job) in [(None, "checkout"), (Some(DELTA), "deltas"), (Some(DELTA), "deltas")] {
        let mut command = node.configure(node_js(), &[]);
        run(command.envs(variable).env(BASIC, job).args(["-e", JAVASCRIPT_EXAMPLE]));
    }
    assert_eq!(node.values(ORDERS), ["3"]);
    assert_eq!(node.values("sort(shop_order_duration_seconds_sum)"), ["0.25", "0.5"]);
}

#[test]
#[ignore = "needs python"]
fn the_exporter_settings_of_the_collector_and_the_otlp_section_work() {
    let directory = tempfile::tempdir().unwrap();
    fs::write(directory.path().join("prometheus.yml"), snippet(MANUAL, "promote_")).unwrap();
    let node = OtlpNode::start_in(directory, "http", &[("VARVE_CONFIG_FILE", "prometheus.yml")]);
    let collector: Value =
        config::yaml::read(&node.localize(&snippet(MANUAL, "pipelines"))).unwrap();
    let name = collector["service"]["pipelines"]["metrics"]["exporters"][0].as_str().unwrap();
    let setting = |key: &str| collector["exporters"][name][key].as_str().unwrap();
    run(node
        .python_example(&[])
        .env_remove("OTEL_EXPORTER_OTLP_METRICS_ENDPOINT")
        .env("OTEL_EXPORTER_OTLP_ENDPOINT", setting("endpoint"))
        .env("OTEL_EXPORTER_OTLP_COMPRESSION", setting("compression"))
        .env("OTEL_RESOURCE_ATTRIBUTES", "service.version=7"));
    assert_eq!(node.values(r#"shop_orders_total{service_version="7"}"#), ["3"]);
}

#[test]
#[ignore = "needs openssl"]
fn both_ports_have_the_same_tls_logins_and_tenants() {
    let directory = tempfile::tempdir().unwrap();
    let request = "req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=varve \
                   -addext subjectAltName=IP:127.0.0.1 -keyout ca.key -out ca.crt";
    run(Command::new("openssl").args(request.split(' ')).current_dir(directory.path()));
    let web = "tls_server_config: {cert_file: ca.crt, key_file: ca.key}";
    fs::write(directory.path().join("web.yml"), web).unwrap();
    fs::write(directory.path().join("logins.yml"), LOGINS).unwrap();
    let variables = [
        ("VARVE_WEB_CONFIG_FILE", "web.yml"),
        ("VARVE_WEB_LOGINS_FILE", "logins.yml"),
        ("VARVE_TENANCY_ENABLED", "true"),
    ];
    let node = OtlpNode::start_in(directory, "https", &variables);
    for (protocol, job) in [(BASIC, "http"), (GRPC, "grpc")] {
        run(node.python_example(&[protocol, LOGIN]).env(BASIC, job));
    }
    node.check("logins");
}
