//! What each target does with an input, and where its seeds come from.

use std::collections::BTreeMap;
use std::time::Duration;

use alerting::config::AlertmanagerConfig;
use alerting::notification::{Notification, NotificationReason};
use alerting::posted_alert::PostedAlert;
use alerting::rule_file::{RuleFile, RuleFileOptions};
use alerting::template::{NotificationScope, QueryAnswers, RuleScope, Template, TemplateSet};
use alerting::zone::TimeZone;
use config::ConfigFile;
use config::yaml::{Dialect, YamlDocument};
use gateway::fuzz::{
    FuzzedRoute, INFLUX, OTLP_JSON, OTLP_PROTOBUF, PUSHED_TEXT, WRITE_V1, WRITE_V2,
};
use model::Labels;
use tokio_rustls::rustls::client::danger::ServerCertVerifier as _;
use tokio_rustls::rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use x509::{CertificateNames, ServerVerifier, TrustedAuthorities};

use crate::literals::containing;

pub(crate) struct Target {
    pub(crate) name: &'static str,
    pub(crate) run: fn(&[u8]),
    pub(crate) seeds: fn() -> Vec<Vec<u8>>,
}

pub(crate) const TARGETS: &[Target] = &[
    Target { name: "certificates", run: certificates, seeds: chains },
    Target {
        name: "http_requests",
        run: chassis::server::fuzz::requests,
        seeds: || {
            bytes(containing("core/chassis/src/server", " HTTP/1."), |head| head + "\r\n\r\n")
        },
    },
    Target {
        name: "http_responses",
        run: |bytes| client::fuzz::response(bytes, 1 + bytes.len() % 19),
        seeds: || {
            bytes(containing("core/client/src/tests", "HTTP/"), |text| {
                text.replace('|', "\r\n").replace('$', "metric 123\n")
            })
        },
    },
    Target {
        name: "yaml",
        run: |bytes| yaml(&String::from_utf8_lossy(bytes)),
        seeds: || {
            bytes(
                [containing("core/config/src", ": "), containing("ruler/alerting/src", ":\n")]
                    .concat(),
                |text| text,
            )
        },
    },
    Target {
        name: "templates",
        run: |bytes| template(&String::from_utf8_lossy(bytes)),
        seeds: || bytes(containing("ruler/alerting/src/template", "{{"), |text| text),
    },
    Target {
        name: "remote_write_v1",
        run: |body| _ = WRITE_V1.check(body),
        seeds: || vec![(WRITE_V1.seed)()],
    },
    Target {
        name: "remote_write_v2",
        run: |body| _ = WRITE_V2.check(body),
        seeds: || vec![(WRITE_V2.seed)()],
    },
    Target {
        name: "otlp_protobuf",
        run: |body| _ = OTLP_PROTOBUF.check(body),
        seeds: || vec![(OTLP_PROTOBUF.seed)()],
    },
    Target {
        name: "otlp_json",
        run: |body| _ = OTLP_JSON.check(body),
        seeds: || bodies(OTLP_JSON, "gateway/otlp/src", "resourceMetrics"),
    },
    Target {
        name: "influx",
        run: |body| _ = INFLUX.check(body),
        seeds: || bodies(INFLUX, "gateway/src/lines", "="),
    },
    Target {
        name: "pushed_text",
        run: |body| _ = PUSHED_TEXT.check(body),
        seeds: || bodies(PUSHED_TEXT, "gateway/src", "# TYPE"),
    },
];

/// Separates the certificates in an input.
const SEPARATOR: &[u8] = b"\n--\n";

fn bytes(texts: Vec<String>, complete: fn(String) -> String) -> Vec<Vec<u8>> {
    texts.into_iter().map(|text| complete(text).into_bytes()).collect()
}

fn bodies(route: FuzzedRoute, directory: &str, mark: &str) -> Vec<Vec<u8>> {
    [vec![(route.seed)()], bytes(containing(directory, mark), |text| text)].concat()
}

/// Valid chains from the generator in the tests of `client`, and each of their certificates alone.
fn chains() -> Vec<Vec<u8>> {
    let mut seeds = Vec::new();
    for pem in include_str!("chains.pem").split("\n\n") {
        let chain: Vec<_> =
            x509::certificates(pem.as_bytes()).iter().map(|der| der.to_vec()).collect();
        seeds.push(chain.join(SEPARATOR));
        seeds.extend(chain);
    }
    seeds
}

/// The last certificate is trusted. Its signature is not checked, so changes to it reach all other checks.
fn certificates(mut bytes: &[u8]) {
    let mut chain = Vec::new();
    while let Some(end) = bytes.windows(SEPARATOR.len()).position(|part| part == SEPARATOR) {
        chain.push(CertificateDer::from(bytes[..end].to_vec()));
        bytes = &bytes[end + SEPARATOR.len()..];
    }
    chain.push(bytes.to_vec().into());
    let authorities = TrustedAuthorities::of_system(vec![bytes.to_vec().into()]);
    let name = CertificateNames::of(&chain[0]).alternative.into_iter().next();
    let verifier = ServerVerifier::Trusted { authorities, name };
    let host = ServerName::try_from("example.org").expect("a valid name");
    let is_valid_at = |seconds: i64| {
        let now = UnixTime::since_unix_epoch(Duration::from_secs(seconds.unsigned_abs()));
        verifier.verify_server_cert(&chain[0], &chain[1..], &host, &[], now).is_ok()
    };
    if is_valid_at(1_900_000_000) {
        let end = *x509::validity(&chain[0]).expect("a valid certificate has a validity").end();
        assert!(!is_valid_at(end + 1));
    }
}

fn yaml(text: &str) {
    for dialect in [Dialect::V2, Dialect::Lenient] {
        let value = YamlDocument::parse(text, dialect)
            .and_then(|document| document.read::<serde_json::Value>());
        _ = value.map_err(|error| error.to_string());
    }
    _ = ConfigFile::from_text("prometheus.yml", text);
    _ = AlertmanagerConfig::read("alertmanager.yml", text);
    _ = RuleFile::read("rules.yml", text, &RuleFileOptions::default());
}

fn template(text: &str) {
    let labels = Labels::from_pairs([("alertname", "A"), ("instance", "<b>:9100")]);
    // A notification may use 200 times as much as a rule. With coverage counters, that can exceed the timeout.
    let exceeds_limits = Template::parse_rule("rule", text).is_ok_and(|template| {
        let scope = RuleScope {
            labels: &labels,
            value: 1234.5,
            external_labels: &labels,
            external_url: "http://a/b",
            local_zone: &TimeZone::UTC,
            at_ms: 9_000,
        };
        _ = template.rule_mistakes();
        let expansion = template.expand_rule(&scope, &QueryAnswers::default());
        expansion.is_err_and(|error| error.to_string().contains("more than"))
    });
    let set = TemplateSet::notifications();
    for template in [set.parse("text", text), set.parse_html("html", text)].into_iter().flatten() {
        let scope = NotificationScope::new(&notification(&labels), "http://a/b");
        _ = template.notification_mistakes();
        if !exceeds_limits {
            _ = template.expand(&scope);
        }
    }
}

fn notification(labels: &Labels) -> Notification {
    let alert = |ends_at_ms| PostedAlert {
        labels: labels.clone(),
        annotations: BTreeMap::from([("summary".to_owned(), "é & \"a\"".to_owned())]).into(),
        starts_at_ms: 0,
        ends_at_ms,
        updated_at_ms: 0,
        generator_url: "http://a/graph".to_owned(),
    };
    Notification {
        receiver: "team".to_owned(),
        group_key: String::new(),
        group_labels: labels.clone(),
        route_labels: labels.clone(),
        alerts: vec![alert(None), alert(Some(1))],
        reason: NotificationReason::First,
        at_ms: 9_000,
        number: 1,
    }
}
