//! A Probe: one job that asks a prober, such as the blackbox exporter, about static targets or Ingresses.

use std::collections::BTreeMap;

use serde_json::{Value, json};

use super::fields::{Fields, Section, set};
use super::http_client::{add_client, add_proxy};
use super::relabeling::{copy_label, save_job_name, user_rules};
use super::selector::LabelSelector;
use super::settings::{add_schedule, add_scheme, shared};
use super::translator::{Translator, set_label};
use crate::object::Invalid;

/// The rules that set `__param_target`, and the user's own.
type TargetRules = (Vec<Value>, Vec<Value>);

pub(super) fn add_job(spec: &mut Fields, translator: &mut Translator<'_>) -> Result<(), Invalid> {
    let mut job = shared(spec, translator)?;
    add_schedule(spec, translator, &mut job)?;
    add_client(spec, translator, &mut job)?;
    let mut params: BTreeMap<String, Vec<String>> = BTreeMap::new();
    params.extend(spec.list("params", |it| Ok((it.required_text("name")?, it.texts("values")?)))?);
    params.extend(spec.text("module")?.map(|module| ("module".to_owned(), vec![module])));
    set(&mut job, "params", (!params.is_empty()).then_some(params));
    let address = spec.mapping("prober", |it| prober(it, translator, &mut job))?;
    let address = address.ok_or_else(|| spec.missing("prober"))?;
    let found = spec.mapping("targets", |it| targets(it, translator, &mut job))?.flatten();
    let (target_rules, own_rules) =
        found.ok_or_else(|| spec.invalid("targets", "staticConfig or ingress is required"))?;

    let mut rules = vec![save_job_name()];
    rules.extend(spec.text("jobName")?.map(|name| set_label("job", &name)));
    rules.extend(target_rules);
    rules.extend([copy_label("__param_target", "instance"), set_label("__address__", &address)]);
    rules.extend(own_rules);
    let sample_rules = user_rules(spec, "metricRelabelings", translator)?;
    let name = format!("probe/{}/{}", translator.id.namespace, translator.id.name);
    translator.add_job(&name, job, rules, sample_rules)
}

/// Adds the prober's settings, and returns its address.
fn prober(
    fields: &mut Fields,
    translator: &Translator<'_>,
    job: &mut Section,
) -> Result<String, Invalid> {
    add_scheme(fields, job)?;
    add_proxy(fields, translator, job)?;
    set(job, "metrics_path", Some(fields.text("path")?.as_deref().unwrap_or("/probe")));
    let address = fields.required_text("url")?;
    if !address.chars().all(|c| c.is_ascii_alphanumeric() || "-_.:[]".contains(c)) {
        let reason = "expected host or host:port; set scheme and path in their own fields";
        return Err(fields.invalid("url", reason));
    }
    Ok(address)
}

fn targets(
    fields: &mut Fields,
    translator: &mut Translator<'_>,
    job: &mut Section,
) -> Result<Option<TargetRules>, Invalid> {
    let rules = fields.mapping("staticConfig", |it| static_targets(it, translator, job))?;
    if rules.is_none() {
        return fields.mapping("ingress", |it| ingress_targets(it, translator, job));
    }
    if fields.get::<Value>("ingress")?.is_some() {
        translator.warn(&fields.path("ingress"), "ignored, because staticConfig is set");
    }
    Ok(rules)
}

fn static_targets(
    fields: &mut Fields,
    translator: &mut Translator<'_>,
    job: &mut Section,
) -> Result<TargetRules, Invalid> {
    let targets = fields.texts("static")?;
    let mut labels: BTreeMap<String, String> = fields.get("labels")?.unwrap_or_default();
    for name in labels.keys() {
        translator.check_label(&fields.path("labels"), name);
    }
    labels.entry("namespace".to_owned()).or_insert_with(|| translator.id.namespace.clone());
    set(job, "static_configs", Some(json!([{"targets": targets, "labels": labels}])));
    let rules = vec![copy_label("__address__", "__param_target")];
    Ok((rules, user_rules(fields, "relabelingConfigs", translator)?))
}

fn ingress_targets(
    fields: &mut Fields,
    translator: &mut Translator<'_>,
    job: &mut Section,
) -> Result<TargetRules, Invalid> {
    set(job, "kubernetes_sd_configs", Some([translator.discovery(fields, "ingress")?]));
    let selector = fields.mapping("selector", LabelSelector::read)?.unwrap_or_default();
    let mut rules = selector.rules("ingress");
    rules.extend([
        json!({
            "source_labels": ["__meta_kubernetes_ingress_scheme", "__address__", "__meta_kubernetes_ingress_path"],
            "regex": "(.+);(.+);(.+)",
            "target_label": "__param_target",
            "replacement": "${1}://${2}${3}",
        }),
        copy_label("__meta_kubernetes_namespace", "namespace"),
        copy_label("__meta_kubernetes_ingress_name", "ingress"),
        copy_label("__address__", "__tmp_ingress_address"),
    ]);
    Ok((rules, user_rules(fields, "relabelingConfigs", translator)?))
}
