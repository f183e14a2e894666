//! Translates manifests, and checks the result with the parser and the relabeling that gateways use.

mod labels;
mod scrape_config;
mod settings;
mod trust;

use std::sync::Arc;

use config::ConfigFile;
use config::scrape_job::ScrapeJob;
use model::relabel::{LabelMap, relabel};
use serde_json::{Value, json};

use super::translate;
use crate::object::{Invalid, Kind, ObjectId, Reference, Resource, Translation};
use crate::policy::Policy;

/// The object `shop/web`.
fn resource(kind: Kind, spec: Value) -> Resource {
    Resource { id: ObjectId { kind, namespace: "shop".to_owned(), name: "web".to_owned() }, spec }
}

/// A ServiceMonitor that selects all services, and has one endpoint.
fn with_endpoint(endpoint: Value) -> Resource {
    resource(Kind::ServiceMonitor, json!({"selector": {}, "endpoints": [endpoint]}))
}

/// The same with an empty endpoint, and one more field in `spec`.
fn with_field(field: &str, value: Value) -> Resource {
    let mut monitor = with_endpoint(json!({}));
    monitor.spec[field] = value;
    monitor
}

fn trusted() -> Policy {
    Policy { is_trusted: true, ..Policy::default() }
}

fn resolve(reference: &Reference) -> Result<String, String> {
    match reference.name.as_str() {
        "absent" => Err("not found".to_owned()),
        "empty" => Ok(String::new()),
        "large" => Ok("x".repeat(1 << 20)),
        name => Ok(format!("{}:{name}:{}", reference.store, reference.key)),
    }
}

fn translated(resource: &Resource, policy: &Policy) -> Result<Translation<Vec<Value>>, Invalid> {
    translate(resource, policy, &resolve)
}

/// The jobs as a gateway gets them, with a global `sample_limit` of 100 and `body_size_limit` of 1 KiB.
fn jobs(resource: &Resource, policy: &Policy) -> Vec<Arc<ScrapeJob>> {
    let jobs = translated(resource, policy).unwrap().value;
    let global = json!({"sample_limit": 100, "body_size_limit": "1KB"});
    let text = config::yaml::from_json(&json!({"global": global, "scrape_configs": jobs}));
    let file = ConfigFile::from_text("jobs", &text).unwrap();
    assert_eq!(file.scrape_errors().collect::<Vec<_>>(), Vec::<String>::new());
    file.scrape_settings(None).jobs
}

/// Labels from `name=value` pairs between spaces. `@` stands for `__meta_kubernetes_`.
fn label_map(text: &str) -> LabelMap {
    let text = text.replace('@', "__meta_kubernetes_");
    let pairs = text.split_whitespace().map(|pair| pair.split_once('=').unwrap());
    pairs.map(|(name, value)| (name.to_owned(), value.to_owned())).collect()
}

/// The labels of a discovered target after relabeling, without meta labels; `None` if it is dropped.
fn target(job: &ScrapeJob, discovered: &str) -> Option<LabelMap> {
    let mut labels = label_map(discovered);
    labels.insert("job".to_owned(), job.name.clone());
    let is_kept = relabel(&job.relabel, &mut labels);
    labels.retain(|name, _| !name.starts_with("__meta_"));
    is_kept.then_some(labels)
}
