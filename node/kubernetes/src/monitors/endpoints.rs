//! ServiceMonitors and PodMonitors, which have one job for each of their endpoints.

use std::collections::BTreeMap;

use serde_json::{Value, json};

use super::fields::{Fields, Section, set};
use super::http_client::{add_client, add_proxy};
use super::relabeling::{copy_label, filter, sanitize, save_job_name, user_rules};
use super::selector::LabelSelector;
use super::settings::{add_body_size_limit, add_schedule, add_scheme, shared};
use super::translator::{Translator, set_label};
use crate::object::{Invalid, Kind};

const SWITCHES: [(&str, &str); 3] = [
    ("honorLabels", "honor_labels"),
    ("honorTimestamps", "honor_timestamps"),
    ("trackTimestampsStaleness", "track_timestamps_staleness"),
];

const CONTAINER_PORT_NAME: &str = "__meta_kubernetes_pod_container_port_name";
const CONTAINER_PORT_NUMBER: &str = "__meta_kubernetes_pod_container_port_number";

/// The prefixes of the meta labels that the role `endpointslice` lacks.
const ENDPOINTS_PREFIXES: [&str; 2] =
    ["__meta_kubernetes_endpoint_", "__meta_kubernetes_endpoints_"];

/// A role of `kubernetes_sd_configs`.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Role {
    Pod,
    Endpoints,
    EndpointSlice,
}

/// What the jobs of a monitor have in common.
struct Monitor {
    role: Role,
    settings: Section,
    selector_rules: Vec<Value>,
    /// The rules that set `job` and copy Kubernetes labels.
    label_rules: Vec<Value>,
}

impl Role {
    fn read(spec: &mut Fields, translator: &Translator<'_>) -> Result<Self, Invalid> {
        if translator.id.kind == Kind::PodMonitor {
            return Ok(Self::Pod);
        }
        // Endpoints is the operator's default role, and many charts' rules read meta labels that only it has.
        let text = spec.peek("endpoints").to_string();
        let needs_endpoints = ENDPOINTS_PREFIXES.iter().any(|prefix| text.contains(*prefix));
        match spec.text("serviceDiscoveryRole")?.as_deref() {
            None if translator.policy.uses_endpoint_slices && !needs_endpoints => {
                Ok(Self::EndpointSlice)
            }
            Some("EndpointSlice") => Ok(Self::EndpointSlice),
            None | Some("Endpoints") => Ok(Self::Endpoints),
            Some(_) => {
                Err(spec.invalid("serviceDiscoveryRole", "expected Endpoints or EndpointSlice"))
            }
        }
    }

    const fn name(self) -> &'static str {
        match self {
            Self::Pod => "pod",
            Self::Endpoints => "endpoints",
            Self::EndpointSlice => "endpointslice",
        }
    }

    /// The role of the objects that `selector` and `jobLabel` refer to.
    fn selected(self) -> &'static str {
        if self == Self::Pod { "pod" } else { "service" }
    }

    /// The name of a meta label of the discovered port or address.
    fn meta_label(self, name: &str) -> String {
        let prefix = match self {
            Self::Pod => "pod_container",
            Self::Endpoints => "endpoint",
            Self::EndpointSlice => "endpointslice",
        };
        format!("__meta_kubernetes_{prefix}_{name}")
    }
}

pub(super) fn add_jobs(spec: &mut Fields, translator: &mut Translator<'_>) -> Result<(), Invalid> {
    let role = Role::read(spec, translator)?;
    let mut settings = shared(spec, translator)?;
    add_body_size_limit(spec, translator, &mut settings)?;
    let mut discovery = translator.discovery(spec, role.name())?;
    if spec.mapping("attachMetadata", |it| it.get::<bool>("node"))?.flatten() == Some(true) {
        set(&mut discovery, "attach_metadata", Some(json!({"node": true})));
    }
    let selector_rules = select(spec, role, &mut discovery)?;
    set(&mut settings, "kubernetes_sd_configs", Some([discovery]));
    let label_rules = label_rules(spec, role, translator)?;
    let monitor = Monitor { role, settings, selector_rules, label_rules };
    let key = if role == Role::Pod { "podMetricsEndpoints" } else { "endpoints" };
    if spec.list(key, |endpoint| add_job(endpoint, &monitor, translator))?.is_empty() {
        translator.warn(&spec.path(key), "nothing is scraped, because the list is empty");
    }
    Ok(())
}

/// Returns `selector` as rules, or adds it to `discovery`.
fn select(spec: &mut Fields, role: Role, discovery: &mut Section) -> Result<Vec<Value>, Invalid> {
    let selector = spec.mapping("selector", LabelSelector::read)?;
    let selector = selector.ok_or_else(|| spec.missing("selector"))?;
    match spec.text("selectorMechanism")?.as_deref() {
        None | Some("RelabelConfig") => Ok(selector.rules(role.selected())),
        Some("RoleSelector") => {
            let mut selectors = [role.name(), role.selected()]
                .map(|role| json!({"role": role, "label": selector.text()}))
                .to_vec();
            selectors.dedup();
            set(discovery, "selectors", Some(selectors));
            Ok(Vec::new())
        }
        Some(_) => Err(spec.invalid("selectorMechanism", "expected RelabelConfig or RoleSelector")),
    }
}

fn label_rules(
    spec: &mut Fields,
    role: Role,
    translator: &mut Translator<'_>,
) -> Result<Vec<Value>, Invalid> {
    let copy_if_set = |owner: &str, label: &str, target: &str| {
        let source = format!("__meta_kubernetes_{owner}_label_{}", sanitize(label));
        json!({"source_labels": [source], "target_label": target, "regex": "(.+)", "replacement": "${1}"})
    };
    let mut rules = Vec::new();
    let lists = [("targetLabels", "service"), ("podTargetLabels", "pod")];
    for (key, owner) in lists.into_iter().skip(usize::from(role == Role::Pod)) {
        for label in spec.texts(key)? {
            let target = sanitize(&label);
            translator.check_label(&spec.path(key), &target);
            rules.push(copy_if_set(owner, &label, &target));
        }
    }
    rules.push(if role == Role::Pod {
        set_label("job", &format!("{}/{}", translator.id.namespace, translator.id.name))
    } else {
        json!({"source_labels": ["__meta_kubernetes_service_name"], "target_label": "job", "replacement": "${1}"})
    });
    rules.extend(spec.text("jobLabel")?.map(|label| copy_if_set(role.selected(), &label, "job")));
    Ok(rules)
}

fn add_job(
    endpoint: &mut Fields,
    monitor: &Monitor,
    translator: &mut Translator<'_>,
) -> Result<(), Invalid> {
    let mut job = monitor.settings.clone();
    endpoint.copy::<bool>(&SWITCHES, &mut job)?;
    endpoint.copy::<String>(&[("path", "metrics_path")], &mut job)?;
    endpoint.copy::<BTreeMap<String, Vec<String>>>(&[("params", "params")], &mut job)?;
    add_schedule(endpoint, translator, &mut job)?;
    add_scheme(endpoint, &mut job)?;
    add_client(endpoint, translator, &mut job)?;
    add_proxy(endpoint, translator, &mut job)?;

    let mut rules = generated_rules(endpoint, monitor, translator)?;
    rules.extend(user_rules(endpoint, "relabelings", translator)?);
    let sample_rules = user_rules(endpoint, "metricRelabelings", translator)?;
    let (id, index) = (translator.id, translator.job_count());
    let kind = if monitor.role == Role::Pod { "podMonitor" } else { "serviceMonitor" };
    let name = format!("{kind}/{}/{}/{index}", id.namespace, id.name);
    translator.add_job(&name, job, rules, sample_rules)
}

/// The rules that precede the endpoint's own.
fn generated_rules(
    endpoint: &mut Fields,
    monitor: &Monitor,
    translator: &mut Translator<'_>,
) -> Result<Vec<Value>, Invalid> {
    let role = monitor.role;
    let (port_filter, port_label) = port_rules(endpoint, role, translator)?;
    let phase_filter = (endpoint.get::<bool>("filterRunning")? != Some(false))
        .then(|| filter("drop", &["__meta_kubernetes_pod_phase"], "(Failed|Succeeded)"));
    let namespace = copy_label("__meta_kubernetes_namespace", "namespace");
    let pod = copy_label("__meta_kubernetes_pod_name", "pod");
    let container = copy_label("__meta_kubernetes_pod_container_name", "container");
    let mut rules = vec![save_job_name()];
    if role == Role::Pod {
        rules.extend(phase_filter);
        rules.extend_from_slice(&monitor.selector_rules);
        rules.extend(port_filter);
        rules.extend([namespace, container, pod]);
    } else {
        rules.extend_from_slice(&monitor.selector_rules);
        rules.extend(port_filter);
        rules.extend([address_rule(role, "Node"), address_rule(role, "Pod"), namespace]);
        rules.extend([copy_label("__meta_kubernetes_service_name", "service"), pod, container]);
        rules.extend(phase_filter);
    }
    rules.extend_from_slice(&monitor.label_rules);
    rules.extend(port_label);
    Ok(rules)
}

/// Sets `node` or `pod` if the address belongs to an object of that kind.
fn address_rule(role: Role, kind: &str) -> Value {
    let sources = ["address_target_kind", "address_target_name"].map(|name| role.meta_label(name));
    json!({
        "source_labels": sources,
        "separator": ";",
        "regex": format!("{kind};(.*)"),
        "replacement": "${1}",
        "target_label": kind.to_lowercase(),
    })
}

/// The rule that keeps the endpoint's port, and the one that sets the label `endpoint`. As with the operator, the name
/// of a port is a regular expression.
fn port_rules(
    endpoint: &mut Fields,
    role: Role,
    translator: &mut Translator<'_>,
) -> Result<(Option<Value>, Option<Value>), Invalid> {
    let keep = |label: &str, port: &str| filter("keep", &[label], port);
    let name = endpoint.text("port")?;
    if name.as_ref().is_some_and(|name| name.parse::<u16>().is_ok()) {
        let field = if role == Role::Pod { "portNumber" } else { "targetPort" };
        let text = format!(
            "this matches a port's name, not its number; use the name, or {field} without quotes"
        );
        translator.warn(&endpoint.path("port"), &text);
    }
    let number = if role == Role::Pod { endpoint.get::<u64>("portNumber")? } else { None };
    let (target_label, target) = match endpoint.get::<Value>("targetPort")? {
        None => (CONTAINER_PORT_NAME, None),
        Some(Value::String(text)) => (CONTAINER_PORT_NAME, (!text.is_empty()).then_some(text)),
        Some(port) if port.is_u64() => (CONTAINER_PORT_NUMBER, Some(port.to_string())),
        Some(_) => return Err(endpoint.invalid("targetPort", "expected a port's name or number")),
    };
    let port_filter = match (&name, number, &target) {
        (Some(name), ..) => {
            translator.check_regex(endpoint.path("port"), name)?;
            Some(keep(&role.meta_label("port_name"), name))
        }
        (_, Some(number @ 1..), _) => Some(keep(CONTAINER_PORT_NUMBER, &number.to_string())),
        (.., Some(target)) if target != "0" => {
            translator.check_regex(endpoint.path("targetPort"), target)?;
            Some(keep(target_label, target))
        }
        _ => None,
    };
    Ok((port_filter, name.or(target).map(|port| set_label("endpoint", &port))))
}
