//! A ScrapeConfig: one job with static targets or any supported service discovery.

use std::collections::BTreeMap;

use serde_json::{Value, json};

use super::fields::{Fields, Section, set};
use super::http_client::{add_login, add_transport};
use super::mechanisms::add_mechanisms;
use super::relabeling::{save_job_name, user_rules};
use super::settings::{add_body_size_limit, add_schedule, add_scheme, shared};
use super::translator::{Translator, set_label};
use crate::object::Invalid;

const SWITCHES: [(&str, &str); 4] = [
    ("honorLabels", "honor_labels"),
    ("honorTimestamps", "honor_timestamps"),
    ("trackTimestampsStaleness", "track_timestamps_staleness"),
    ("enableCompression", "enable_compression"),
];

pub(super) fn add_job(spec: &mut Fields, translator: &mut Translator<'_>) -> Result<(), Invalid> {
    let mut job = Section::new();
    add_mechanisms(spec, translator, &mut job)?;
    let own_rules = user_rules(spec, "relabelings", translator)?;
    let has_rules = !own_rules.is_empty();
    let groups = spec.list("staticConfigs", |it| static_group(it, has_rules, translator))?;
    set(&mut job, "static_configs", (!groups.is_empty()).then_some(groups));
    if job.is_empty() {
        let text = "nothing is scraped, because it has no staticConfigs and no service discovery";
        translator.warn("spec", text);
    }

    job.extend(shared(spec, translator)?);
    spec.copy::<bool>(&SWITCHES, &mut job)?;
    spec.copy::<String>(&[("metricsPath", "metrics_path")], &mut job)?;
    spec.copy::<BTreeMap<String, Vec<String>>>(&[("params", "params")], &mut job)?;
    add_body_size_limit(spec, translator, &mut job)?;
    add_schedule(spec, translator, &mut job)?;
    add_scheme(spec, &mut job)?;
    add_name_schemes(spec, &mut job)?;
    add_transport(spec, translator, &mut job)?;
    add_login(spec, translator, &mut job)?;

    let mut rules = vec![save_job_name()];
    rules.extend(spec.text("jobName")?.map(|name| set_label("job", &name)));
    rules.extend(own_rules);
    let sample_rules = user_rules(spec, "metricRelabelings", translator)?;
    let name = format!("scrapeConfig/{}/{}", translator.id.namespace, translator.id.name);
    translator.add_job(&name, job, rules, sample_rules)
}

/// An entry of `staticConfigs`. Unlike a Probe's targets, these get no `namespace` label from the operator.
fn static_group(
    fields: &mut Fields,
    has_rules: bool,
    translator: &mut Translator<'_>,
) -> Result<Value, Invalid> {
    let targets = fields.texts("targets")?;
    if targets.is_empty() {
        translator.warn(&fields.path("targets"), "nothing is scraped, because the list is empty");
    }
    // Relabeling can turn a URL into a parameter, as for the blackbox exporter.
    if !has_rules && targets.iter().any(|target| target.contains('/')) {
        let text = "a URL is not scraped; write host:port, and set scheme and metricsPath";
        translator.warn(&fields.path("targets"), text);
    }
    let labels: BTreeMap<String, String> = fields.get("labels")?.unwrap_or_default();
    for name in labels.keys() {
        translator.check_label(&fields.path("labels"), name);
    }
    Ok(json!({"targets": targets, "labels": labels}))
}

fn add_name_schemes(spec: &mut Fields, job: &mut Section) -> Result<(), Invalid> {
    let validation = match spec.text("nameValidationScheme")?.as_deref() {
        None => None,
        Some(name @ ("UTF8" | "Legacy")) => Some(name.to_lowercase()),
        Some(_) => return Err(spec.invalid("nameValidationScheme", "expected UTF8 or Legacy")),
    };
    let escaping = match spec.text("nameEscapingScheme")?.as_deref() {
        None => None,
        Some("AllowUTF8") => Some("allow-utf-8".to_owned()),
        Some(name @ ("Underscores" | "Dots" | "Values")) => Some(name.to_lowercase()),
        Some(_) => {
            let reason = "expected AllowUTF8, Underscores, Dots or Values";
            return Err(spec.invalid("nameEscapingScheme", reason));
        }
    };
    set(job, "metric_name_validation_scheme", validation);
    set(job, "metric_name_escaping_scheme", escaping);
    Ok(())
}
