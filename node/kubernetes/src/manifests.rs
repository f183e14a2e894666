//! Checks manifests without an API server. Secrets are assumed to exist, and selectors are not applied.

use std::sync::Arc;

use alerting::kubernetes::RuleObject;
use config::ConfigFile;
use config::yaml::{Dialect, YamlDocument};
use serde_json::Value;

use crate::object::{Kind, ObjectId, Reference, Resource, SCRAPE_CONFIG_DISABLED};
use crate::output::{Output, Rejection};
use crate::policy::{Policies, Policy};

/// The API group of the operator.
const GROUP: &str = "monitoring.coreos.com";

/// Within `{{`, these occur in Helm's templates, and not in those of alerts.
const HELM_WORDS: [&str; 6] =
    [".Values", ".Release", ".Chart", ".Capabilities", "include \"", "toYaml"];

const HELM_HINT: &str =
    "this is a Helm template; render it: helm template CHART | varve check manifests -";

/// The top-level fields of an object. SOPS removes its own before the object is applied.
const OBJECT_FIELDS: [&str; 6] = ["apiVersion", "kind", "metadata", "spec", "status", "sops"];

/// The result for one object, or for a document that has none.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ManifestFinding {
    /// An object that can be used.
    Valid {
        /// Which one.
        id: ObjectId,
        /// The number of its scrape jobs, or of its rule groups.
        count: usize,
        /// What is ignored or restricted.
        warnings: Vec<String>,
        /// The groups of a PrometheusRule, which the ruler may still reject.
        rules: Option<Arc<RuleObject>>,
    },
    /// An object of another kind, with that kind.
    Skipped(String),
    /// A document that is not a Kubernetes object, such as the values of a chart.
    WithoutKind,
    /// A syntax error in a document that names neither the operator's API group nor one of its kinds.
    Unparsed(String),
    /// What cannot be used, and why.
    Invalid(String),
}

struct Checker<'a> {
    file: &'a ConfigFile,
    policies: Policies,
    namespace: &'a str,
    findings: Vec<ManifestFinding>,
}

/// Checks YAML documents or JSON by the policy of `file`. `namespace` is that of objects which name none.
#[must_use]
pub fn check_manifests(text: &str, file: &ConfigFile, namespace: &str) -> Vec<ManifestFinding> {
    let policies = Policies::new(file, None);
    let mut checker = Checker { file, policies, namespace, findings: Vec::new() };
    for (lines_before, document) in documents(text) {
        let read = YamlDocument::parse(document, Dialect::Lenient)
            .and_then(|parsed| parsed.check_end().and_then(|()| parsed.read::<Value>()));
        let first = checker.findings.len();
        match read {
            Ok(Value::Null) => {}
            Ok(object) => checker.check(&object, None),
            Err(error) => {
                let line = lines_before.saturating_add(error.place.map_or(1, |place| place.line));
                let reason = match has_helm_words(document) {
                    true => HELM_HINT.to_owned(),
                    false => format!("line {line}: {}", error.reason),
                };
                checker.findings.push(match may_have_operator_object(document) {
                    true => ManifestFinding::Invalid(reason),
                    false => ManifestFinding::Unparsed(reason),
                });
            }
        }
        let is_invalid = |it: &ManifestFinding| matches!(it, ManifestFinding::Invalid(_));
        if checker.findings[first..].iter().any(is_invalid) && has_helm_words(document) {
            checker.findings.truncate(first);
            checker.reject(HELM_HINT.to_owned());
        }
    }
    checker.findings
}

fn has_helm_words(text: &str) -> bool {
    let mut actions = text.lines().filter_map(|line| line.split_once("{{"));
    actions.any(|(_, rest)| HELM_WORDS.iter().any(|it| rest.contains(it)))
}

fn may_have_operator_object(text: &str) -> bool {
    text.contains(GROUP) || Kind::ALL.iter().any(|kind| text.contains(&format!("kind: {kind}")))
}

/// Splits before each `---`, as kubectl does. Each document comes with the number of lines before it.
fn documents(text: &str) -> Vec<(u32, &str)> {
    let text = text.trim_start_matches('\u{feff}');
    let (mut documents, mut start, mut end, mut lines_before) = (Vec::new(), 0, 0, 0);
    for (number, line) in (0..).zip(text.split_inclusive('\n')) {
        let rest = line.strip_prefix("---");
        if rest.is_some_and(|rest| rest.chars().next().is_none_or(char::is_whitespace)) {
            documents.push((lines_before, &text[start..end]));
            (start, lines_before) = (end, number);
        }
        end += line.len();
    }
    documents.push((lines_before, &text[start..]));
    documents
}

/// Whether the texts differ only in case, and in at most two adjacent characters.
fn is_similar(left: &str, right: &str) -> bool {
    let is_same = |(a, b): &(u8, u8)| a.eq_ignore_ascii_case(b);
    let start = left.bytes().zip(right.bytes()).take_while(is_same).count();
    let end = left.bytes().rev().zip(right.bytes().rev()).take_while(is_same).count();
    left.len().max(right.len()) <= start + end + 2
}

/// The correction, if the kind, the group or the version is almost one of the operator's.
fn misspelling(name: &str, version: &str) -> Option<String> {
    let kind = Kind::ALL.into_iter().find(|kind| is_similar(&kind.to_string(), name))?;
    let group = version.split_once('/').map_or(version, |(group, _)| group);
    // Other products add a prefix, as in azmonitoring.coreos.com.
    let is_near = group == GROUP
        || (!group.ends_with(GROUP)
            && (group.starts_with("monitoring.coreos") || is_similar(group, GROUP)));
    let expected = kind.resource().0;
    // Only AlertmanagerConfig has a second version.
    let is_served = version == format!("{GROUP}/{expected}")
        || (kind == Kind::AlertmanagerConfig && version == format!("{GROUP}/v1beta1"));
    let is_exact = is_served && kind.to_string() == name;
    (is_near && !is_exact).then(|| {
        format!(
            "{name} of {version} is unknown; write kind: {kind} and apiVersion: {GROUP}/{expected}"
        )
    })
}

impl Checker<'_> {
    fn reject(&mut self, reason: String) {
        self.findings.push(ManifestFinding::Invalid(reason));
    }

    /// The items of a list such as `ProbeList` may omit their kind, which is then `item_kind`.
    fn check(&mut self, object: &Value, item_kind: Option<&str>) {
        let version = object["apiVersion"].as_str();
        let Some(name) = object["kind"].as_str().or(item_kind).filter(|it| !it.is_empty()) else {
            if version.is_some_and(|it| it.starts_with(GROUP)) {
                return self.reject(format!("an object of {GROUP} has no kind"));
            }
            return self.findings.push(ManifestFinding::WithoutKind);
        };
        if let (Some(kind), Some(items)) = (name.strip_suffix("List"), object["items"].as_array()) {
            return items.iter().for_each(|item| self.check(item, Some(kind)));
        }
        if let Some(reason) = version.and_then(|version| misspelling(name, version)) {
            return self.reject(reason);
        }
        let is_operator = version.is_none_or(|it| it.starts_with("monitoring.coreos.com/"));
        let kind = Kind::ALL.into_iter().find(|kind| kind.to_string() == name);
        let kind = match (kind, version) {
            (Some(kind), _) if is_operator => kind,
            (Some(_), Some(version)) => {
                return self
                    .findings
                    .push(ManifestFinding::Skipped(format!("{name} of {version}")));
            }
            _ => return self.findings.push(ManifestFinding::Skipped(name.to_owned())),
        };
        let field = |key: &str| object["metadata"][key].as_str().filter(|it| !it.is_empty());
        let Some(name) = field("name").filter(|name| !name.contains("{{")) else {
            return self.reject(format!("{kind}: metadata.name is missing or invalid"));
        };
        let namespace = field("namespace").unwrap_or(self.namespace).to_owned();
        let id = ObjectId { kind, namespace, name: name.to_owned() };
        let mut keys = object.as_object().into_iter().flat_map(|fields| fields.keys());
        if let Some(key) = keys.find(|key| !OBJECT_FIELDS.contains(&key.as_str())) {
            return self.reject(format!("{id}: {key}: unknown field; settings belong under spec"));
        }
        if object["spec"].is_null() {
            return self.reject(format!("{id}: spec: this field is required"));
        }
        let resource = Resource { id, spec: object["spec"].clone() };
        match self.translate(&resource) {
            Ok(mut output) => {
                if kind == Kind::ScrapeConfig && self.file.sections().kubernetes_resources.is_none()
                {
                    output.warnings.push(SCRAPE_CONFIG_DISABLED.to_owned());
                }
                let count = output.jobs.len() + output.group_count();
                let (id, warnings, rules) = (resource.id, output.warnings, output.rules);
                self.findings.push(ManifestFinding::Valid { id, count, warnings, rules });
            }
            Err(rejection) => self.reject(format!("{}: {rejection}", resource.id)),
        }
    }

    /// Without `trusted_namespaces`, the object may be in the namespace of the pods, which is not known here.
    fn translate(&self, resource: &Resource) -> Result<Output, Rejection> {
        let resolve = |_: &Reference| Ok::<_, String>("placeholder".to_owned());
        let policy = self.policies.of(&resource.id.namespace, None);
        let section = self.file.sections().kubernetes_resources.as_ref();
        let may_be_trusted =
            section.is_none_or(|it| it.own.trusted_namespaces.is_none() && it.own.is_in_pod());
        match Output::new(resource, &policy, self.file, &resolve) {
            Err(Rejection::Untrusted(reason)) if may_be_trusted => {
                let policy = Policy { is_trusted: true, ..policy };
                let mut output = Output::new(resource, &policy, self.file, &resolve)?;
                output.warnings.push(format!("invalid outside Varve's own namespace: {reason}"));
                Ok(output)
            }
            result => result,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MONITOR: &str = "apiVersion: monitoring.coreos.com/v1\nkind: ServiceMonitor\nmetadata: {name: a}\n\
        spec: {selector: {}, endpoints: [{port: web}]}\n";

    fn check(text: &str, configuration: &str) -> Vec<String> {
        let file = ConfigFile::from_text("prometheus.yml", configuration).unwrap();
        let shown = |finding| match finding {
            ManifestFinding::Valid { id, count, warnings, .. } => {
                format!("{id} {count} {}", warnings.len())
            }
            ManifestFinding::Skipped(kind) => format!("skipped {kind}"),
            ManifestFinding::WithoutKind => "without kind".to_owned(),
            ManifestFinding::Unparsed(reason) => format!("unparsed {reason}"),
            ManifestFinding::Invalid(reason) => format!("invalid {reason}"),
        };
        check_manifests(text, &file, "shop").into_iter().map(shown).collect()
    }

    #[test]
    fn documents_lists_and_json_are_read() {
        let text = format!("\u{feff}# a\n---\n{MONITOR}--- # b\n---\nkind: Service\n")
            .replace('\n', "\r\n");
        assert_eq!(check(&text, ""), ["ServiceMonitor shop/a 1 0", "skipped Service"]);
        let list = r#"{"kind": "PrometheusRuleList", "items": [{"metadata": {"name": "b", "namespace": "c"},
            "spec": {"groups": [{"name": "g", "rules": [{"record": "one", "expr": 1}]}]}}]}"#;
        assert_eq!(check(list, ""), ["PrometheusRule c/b 1 0"]);
    }

    #[test]
    fn each_mistake_is_named_and_hides_no_other_document() {
        for (text, expected) in [
            ("a: b: c\n", "unparsed line 6: "),
            ("kind: Probe\na: b: c\n", "invalid line 7: "),
            ("apiVersion: monitoring.coreos.com/v1\nKind: Probe\n", "invalid an object of"),
            ("groups: []\n", "without kind"),
            ("kind: Probe\n", "invalid Probe: metadata.name"),
            (
                "kind: AlertmanagerConfig\nmetadata: {name: b}\nspec: {}\n",
                "invalid AlertmanagerConfig shop/b: this kind is not",
            ),
            (
                MONITOR.replace("port: web", "interval: soon").as_str(),
                "invalid ServiceMonitor shop/a: ",
            ),
        ] {
            let found = check(&format!("{MONITOR}---\n{text}---\n{MONITOR}"), "");
            assert!(found.len() == 3 && found[1].starts_with(expected), "{found:?}");
        }
        let template = format!("{{{{- if .Values.enabled }}}}\n{MONITOR}{{{{- end }}}}\n");
        assert!(check(&template, "")[0].starts_with("invalid this is a Helm template"));
    }

    #[test]
    fn every_kind_needs_a_spec() {
        for kind in Kind::ALL {
            for (rest, expected) in [("specs: {}", "specs: unknown"), ("", "spec: this field")] {
                let found = check(&format!("kind: {kind}\nmetadata: {{name: a}}\n{rest}"), "");
                assert!(found[0].contains(expected), "{found:?}");
            }
        }
    }

    #[test]
    fn a_scrape_config_fails_only_if_the_kind_is_known_to_be_disabled() {
        let text =
            "kind: ScrapeConfig\nmetadata: {name: a}\nspec: {staticConfigs: [{targets: [a]}]}";
        assert_eq!(check(text, ""), ["ScrapeConfig shop/a 1 1"]);
        let enabled = "kubernetes_resources: {scrape_config_objects: true}";
        assert_eq!(check(text, enabled), ["ScrapeConfig shop/a 1 0"]);
        assert!(check(text, "kubernetes_resources: {}")[0].contains("scrape_config_objects"));
    }

    #[test]
    fn a_file_reference_fails_only_if_the_namespace_is_known_to_be_untrusted() {
        let text = MONITOR.replace("port: web", "bearerTokenFile: /token");
        let trusting = |name| format!("kubernetes_resources: {{trusted_namespaces: [{name}]}}");
        assert!(check(&text, "")[0].starts_with("ServiceMonitor shop/a 1 "));
        assert!(check(&text, &trusting("shop"))[0].starts_with("ServiceMonitor shop/a 1 "));
        assert!(
            check(&text, &trusting("other"))[0].contains("kubernetesResources.trustedNamespaces")
        );
    }

    #[test]
    fn a_misspelled_kind_or_group_is_an_error_and_other_products_are_skipped() {
        let correction = "write kind: ServiceMonitor and apiVersion: monitoring.coreos.com/v1";
        for (from, to, expected) in [
            ("ServiceMonitor", "Servicemonitor", correction),
            ("ServiceMonitor", "ServiceMontior", correction),
            ("/v1", "/v1alpha1", correction),
            ("coreos.com", "coreos.io", correction),
            ("monitoring", "monitring", correction),
            ("ServiceMonitor", "Prometheus", "skipped"),
            ("monitoring", "azmonitoring", "skipped"),
            ("coreos", "googleapis", "skipped"),
        ] {
            let found = check(&MONITOR.replace(from, to), "");
            assert!(found[0].contains(expected), "{found:?}");
        }
    }

    #[test]
    fn a_timeout_above_the_global_interval_names_both() {
        let text = MONITOR.replace("port: web", "scrapeTimeout: 25s");
        let found = check(&text, "global: {scrape_interval: 15s}");
        let expected = "scrapeTimeout of 25s is longer than global.scrape_interval of 15s";
        assert!(found[0].contains(expected), "{found:?}");
        assert_eq!(check(&text, "global: {scrape_interval: 30s}"), ["ServiceMonitor shop/a 1 0"]);
    }

    #[test]
    fn a_number_as_the_name_of_a_port_is_a_warning() {
        let text = MONITOR.replace("port: web", "port: '8080'");
        assert_eq!(check(&text, ""), ["ServiceMonitor shop/a 1 1"]);
    }
}
