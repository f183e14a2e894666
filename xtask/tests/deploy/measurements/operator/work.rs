//! What a server scrapes and evaluates, in a form that does not depend on the server.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Value, json};
use testkit::api::get;
use testkit::query::QueryClient;

use crate::{list, text, yaml};

/// The compared settings of a job that its targets do not show, with their defaults.
const JOB: &str = "{honor_labels: false, honor_timestamps: true, follow_redirects: true, sample_limit: 0, target_limit: 0, label_limit: 0}";
const RELABELING: &str = "{action: replace, source_labels: [], separator: ;, regex: (.*), modulus: 0, target_label: '', replacement: $1}";

/// The items of each kind, as sorted JSON. Equal items may occur several times.
#[derive(Default)]
pub(super) struct Work(BTreeMap<&'static str, Vec<String>>);

pub(super) fn has_targets(url: &str, pool: &str) -> bool {
    let targets = QueryClient::new(url).data::<Value>("/api/v1/targets", &[("state", "active")]);
    targets.is_ok_and(|it| list(&it["activeTargets"]).iter().any(|it| it["scrapePool"] == pool))
}

impl Work {
    /// Versions of Prometheus print expressions differently, so the server at `formatter` prints them all.
    pub(super) fn of_prometheus(url: &str, configuration: &Value, formatter: &str) -> Self {
        Self::new(url, list(&configuration["scrape_configs"]), "", formatter)
    }

    pub(super) fn of_varve(url: &str) -> Self {
        let pools = get(url, "/api/v1/scrape_pools", &[]);
        let jobs = list(&pools["scrapePools"]).iter().map(|pool| {
            yaml(text(
                &get(url, "/api/v1/scrape_pools/config", &[("scrapePool", text(pool))])["yaml"],
            ))
        });
        Self::new(url, &Vec::from_iter(jobs), "kubernetes/", url)
    }

    /// Reads the rule groups whose file starts with `prefix`.
    fn new(url: &str, jobs: &[Value], prefix: &str, formatter: &str) -> Self {
        let mut work = Self::default();
        for target in list(&get(url, "/api/v1/targets", &[("state", "active")])["activeTargets"]) {
            work.add(
                "targets",
                &pick(target, "scrapePool labels scrapeUrl scrapeInterval scrapeTimeout"),
            );
        }
        let (job_defaults, relabeling_defaults) = (yaml(JOB), yaml(RELABELING));
        for job in jobs {
            work.add("jobs", &json!([job["job_name"], with_defaults(job, &job_defaults)]));
            for (place, rule) in list(&job["metric_relabel_configs"]).iter().enumerate() {
                let mut rule = with_defaults(rule, &relabeling_defaults);
                rule["action"] = text(&rule["action"]).to_lowercase().into();
                work.add("metric relabelings", &json!([job["job_name"], place, rule]));
            }
        }
        let groups = get(url, "/api/v1/rules", &[]);
        for group in
            list(&groups["groups"]).iter().filter(|it| text(&it["file"]).starts_with(prefix))
        {
            work.add("rule groups", &pick(group, "name interval limit"));
            for (place, rule) in list(&group["rules"]).iter().enumerate() {
                let query =
                    get(formatter, "/api/v1/format_query", &[("query", text(&rule["query"]))]);
                let rule = pick(rule, "type name duration keepFiringFor labels annotations");
                work.add("rules", &json!([group["name"], place, rule, query]));
            }
        }
        work
    }

    fn add(&mut self, kind: &'static str, item: &Value) {
        let mut item = item.clone();
        item.sort_all_objects();
        self.0.entry(kind).or_default().push(item.to_string());
    }

    pub(super) fn summary(&self) -> String {
        Vec::from_iter(self.0.iter().map(|(kind, items)| format!("{} {kind}", items.len())))
            .join(", ")
    }

    pub(super) fn differences(&self, varve: &Self) -> Vec<String> {
        let count = |work: &Self, kind: &str, item: &String| {
            work.0.get(kind).into_iter().flatten().filter(|it| *it == item).count()
        };
        let kinds = self.0.iter().chain(&varve.0);
        let items = kinds.flat_map(|(kind, items)| items.iter().map(move |item| (kind, item)));
        let differences = BTreeSet::from_iter(items).into_iter().filter_map(|(kind, item)| {
            let (expected, found) = (count(self, kind, item), count(varve, kind, item));
            (expected != found)
                .then(|| format!("{kind}: {expected} in Prometheus, {found} in Varve: {item}"))
        });
        differences.collect()
    }
}

/// The fields with these space-separated names. Empty ones are left out, as some versions of Prometheus do.
fn pick(object: &Value, names: &str) -> Value {
    let fields = names.split(' ').map(|name| match object[name].as_f64() {
        Some(number) => (name, json!(number)),
        None => (name, object[name].clone()),
    });
    fields.filter(|(_, value)| ![json!(null), json!(0.0), json!({})].contains(value)).collect()
}

/// The fields that `defaults` has, with the values of `object` where it has any.
fn with_defaults(object: &Value, defaults: &Value) -> Value {
    let fields = defaults.as_object().unwrap().iter();
    fields.map(|(name, default)| (name, object.get(name).unwrap_or(default).clone())).collect()
}
