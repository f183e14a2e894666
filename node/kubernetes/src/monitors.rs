//! Translates a ServiceMonitor, PodMonitor, Probe or ScrapeConfig into entries of `scrape_configs`.
//!
//! Job names, target labels and the order of relabeling rules equal the Prometheus Operator's, so that dashboards and
//! users' rules keep working. Its sharding rules are omitted, because gateways share targets by themselves.
//!
//! A field that is not translated makes the object invalid. Combinations of settings, such as two kinds of credentials,
//! are left to the parser of `scrape_configs`. No error or warning contains the value of a Secret.

mod endpoints;
mod fields;
mod http_client;
mod mechanisms;
mod probe;
mod relabeling;
mod scrape_config;
mod selector;
mod settings;
mod translator;

use std::cell::RefCell;
use std::collections::BTreeSet;

use serde_json::Value;

use self::fields::Fields;
use self::translator::Translator;
use crate::object::{Invalid, Kind, Reference, Resource, Translation};
use crate::policy::Policy;

/// The keys of Secrets and ConfigMaps that [`translate`] resolves, under any policy.
pub(crate) fn references(resource: &Resource) -> Vec<Reference> {
    let found = RefCell::new(BTreeSet::new());
    let record = |reference: &Reference| -> Result<String, String> {
        found.borrow_mut().insert(reference.clone());
        Ok("placeholder".to_owned())
    };
    let policy = Policy { is_trusted: true, ..Policy::default() };
    let mut translator = Translator::new(&resource.id, &policy, &record);
    translator.only_lists_references = true;
    // An invalid object needs the keys that precede its mistake, or their absence would hide it.
    _ = add_jobs(resource, &mut translator);
    found.take().into_iter().collect()
}

/// The jobs of an object, with secrets inline. `resolve` returns the value of a key, or why there is none.
pub(crate) fn translate(
    resource: &Resource,
    policy: &Policy,
    resolve: &dyn Fn(&Reference) -> Result<String, String>,
) -> Result<Translation<Vec<Value>>, Invalid> {
    let mut translator = Translator::new(&resource.id, policy, resolve);
    add_jobs(resource, &mut translator)?;
    Ok(translator.finish())
}

fn add_jobs(resource: &Resource, translator: &mut Translator<'_>) -> Result<(), Invalid> {
    Fields::read("spec".to_owned(), resource.spec.clone(), |spec| match resource.id.kind {
        Kind::ServiceMonitor | Kind::PodMonitor => endpoints::add_jobs(spec, translator),
        Kind::Probe => probe::add_job(spec, translator),
        Kind::ScrapeConfig => scrape_config::add_job(spec, translator),
        kind => Err(Invalid::Field {
            path: "kind".to_owned(),
            reason: format!("{kind} has no scrape jobs"),
        }),
    })
}

#[cfg(test)]
mod tests;
