//! Turns rules and dashboards into the requests that a ruler and Grafana send.

use std::collections::{BTreeMap, BTreeSet};

use super::dataset::INTERVAL_S;
use super::manifests::{Dashboard, Manifests, Variable, VariableSource};
use crate::runner::query::{Method, Query, QuerySet};

/// The steps that Grafana rounds to.
const STEPS_S: [u32; 8] = [30, 60, 120, 300, 600, 900, 1_200, 1_800];
/// The width of a panel.
pub(crate) const POINTS_MAX: u32 = 720;
/// Variables that say what a dashboard is about. They get one value even if "All" is offered.
const SUBJECTS: [&str; 5] = ["cluster", "namespace", "workload", "pod", "node"];
/// Labels whose values are also listed without a selector, as a query editor does.
const BROWSED_LABELS: [&str; 4] = ["__name__", "namespace", "pod", "container"];

/// The time range of a panel.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Range {
    pub(crate) hours: u32,
    pub(crate) step_s: u32,
}

/// Manifests, with a selection for each variable of their dashboards.
#[derive(Debug)]
pub(super) struct Workload<'a> {
    manifests: &'a Manifests,
    dashboards: Vec<(&'a Dashboard, Selections)>,
    /// Dashboards with a variable that has no values, such as those for Windows.
    pub(super) skipped: Vec<&'a str>,
    /// The scrape interval of Grafana's data source.
    pub(super) interval_s: u32,
    end_ms: i64,
}

pub(crate) type Selections = BTreeMap<String, String>;

impl Range {
    pub(super) fn new(hours: u32) -> Self {
        let fits = |step_s: &u32| step_s * POINTS_MAX >= hours * 3_600;
        Self { hours, step_s: STEPS_S.into_iter().find(fits).unwrap_or(3_600) }
    }

    /// Grafana's own variables.
    fn variables(self, interval_s: u32) -> [(String, String); 3] {
        let rate_interval_s = (self.step_s + interval_s).max(4 * interval_s);
        [
            ("__interval", self.step_s),
            ("__rate_interval", rate_interval_s),
            ("__range", self.hours * 3_600),
        ]
        .map(|(name, seconds)| (name.to_owned(), format!("{seconds}s")))
    }
}

pub(crate) fn instant_query(origin: &str, expression: &str, end_ms: i64) -> Query {
    let params = vec![("query", expression.to_owned()), ("time", (end_ms / 1_000).to_string())];
    Query {
        origin: origin.to_owned(),
        method: Method::Post,
        path: "/api/v1/query".to_owned(),
        params,
    }
}

/// Grafana aligns both ends with the step.
pub(crate) fn range_query(origin: &str, expression: &str, range: Range, end_ms: i64) -> Query {
    let step_s = i64::from(range.step_s);
    let end_s = end_ms / 1_000 / step_s * step_s;
    let start_s = (end_ms / 1_000 - i64::from(range.hours) * 3_600) / step_s * step_s;
    let params = vec![
        ("query", expression.to_owned()),
        ("start", start_s.to_string()),
        ("end", end_s.to_string()),
        ("step", step_s.to_string()),
    ];
    Query {
        origin: origin.to_owned(),
        method: Method::Post,
        path: "/api/v1/query_range".to_owned(),
        params,
    }
}

/// Lists the values of the last `days`.
pub(crate) fn label_values_query(
    origin: &str,
    selector: &str,
    label: &str,
    days: u32,
    end_ms: i64,
) -> Query {
    let end_s = end_ms / 1_000;
    let selector = (!selector.is_empty()).then(|| ("match[]", selector.to_owned()));
    let times =
        [("start", (end_s - i64::from(days) * 86_400).to_string()), ("end", end_s.to_string())];
    let params = selector.into_iter().chain(times).collect();
    Query {
        origin: origin.to_owned(),
        method: Method::Get,
        path: format!("/api/v1/label/{label}/values"),
        params,
    }
}

impl<'a> Workload<'a> {
    /// Selects the variables' values. `list` returns the values of a label among the series of a selector that exist at the end.
    pub(super) fn new(
        manifests: &'a Manifests,
        end_ms: i64,
        list: impl Fn(&str, &str) -> anyhow::Result<BTreeSet<String>>,
    ) -> anyhow::Result<Self> {
        let mut workload = Self {
            manifests,
            dashboards: Vec::new(),
            skipped: Vec::new(),
            interval_s: INTERVAL_S,
            end_ms,
        };
        for dashboard in &manifests.dashboards {
            match select_all(dashboard, &list)? {
                Some(selections) => workload.dashboards.push((dashboard, selections)),
                None => workload.skipped.push(&dashboard.name),
            }
        }
        Ok(workload)
    }

    pub(super) fn rules(&self) -> QuerySet {
        let rules = self.manifests.rules.iter();
        let queries = rules.map(|rule| instant_query(&rule.name, &rule.expression, self.end_ms));
        distinct_set("rules".to_owned(), queries.collect(), 0.25)
    }

    pub(super) fn panels(&self, hours: u32) -> QuerySet {
        let (range, mut queries) = (Range::new(hours), Vec::new());
        for (dashboard, selections) in &self.dashboards {
            let selections =
                selections.clone().into_iter().chain(range.variables(self.interval_s)).collect();
            for panel in &dashboard.panels {
                let expression = substitute(&panel.expression, &selections);
                queries.push(if panel.is_instant {
                    instant_query(&dashboard.name, &expression, self.end_ms)
                } else {
                    range_query(&dashboard.name, &expression, range, self.end_ms)
                });
            }
        }
        distinct_set(format!("panels of {hours} h"), queries, 0.25)
    }

    /// The requests for the variables of dashboards that show a day.
    pub(super) fn label_values(&self) -> QuerySet {
        let query = |origin: &str, selector: &str, label: &str| {
            label_values_query(origin, selector, label, 1, self.end_ms)
        };
        let mut queries = BROWSED_LABELS.map(|label| query("editor", "", label)).to_vec();
        for (dashboard, selections) in &self.dashboards {
            for variable in &dashboard.variables {
                if let VariableSource::LabelValues { selector, label } = &variable.source {
                    queries.push(query(&dashboard.name, &substitute(selector, selections), label));
                }
            }
        }
        distinct_set("label values of 24 h".to_owned(), queries, 1.0)
    }
}

fn distinct_set(name: String, mut queries: Vec<Query>, target: f64) -> QuerySet {
    let mut seen = BTreeSet::new();
    queries.retain(|query| seen.insert((query.path.clone(), query.params.clone())));
    QuerySet { name, queries, target: Some(target) }
}

/// None if a variable has no values.
fn select_all(
    dashboard: &Dashboard,
    list: &impl Fn(&str, &str) -> anyhow::Result<BTreeSet<String>>,
) -> anyhow::Result<Option<Selections>> {
    let mut selections = Selections::new();
    for variable in &dashboard.variables {
        let selection = match &variable.source {
            VariableSource::Saved(value) => Some(value.clone()),
            VariableSource::LabelValues { selector, label } => {
                select(variable, dashboard, &list(&substitute(selector, &selections), label)?)
            }
        };
        let Some(selection) = selection else { return Ok(None) };
        selections.insert(variable.name.clone(), selection);
    }
    Ok(Some(selections))
}

/// "All" where that is offered and works, and otherwise the first value.
pub(crate) fn select(
    variable: &Variable,
    dashboard: &Dashboard,
    values: &BTreeSet<String>,
) -> Option<String> {
    let first = values.first()?;
    let name = &variable.name;
    let equalities = [format!("=\"${name}\""), format!("='${name}'")];
    let needs_one = SUBJECTS.contains(&variable.name.as_str())
        || dashboard
            .panels
            .iter()
            .any(|panel| equalities.iter().any(|it| panel.expression.contains(it)));
    if needs_one || !variable.offers_all {
        return Some(first.clone());
    }
    let escaped: Vec<_> = values.iter().map(|value| value.replace('.', r"\\.")).collect();
    Some(variable.all_value.clone().unwrap_or_else(|| format!("({})", escaped.join("|"))))
}

/// Replaces `$name`, `${name}` and `${name:format}`. Unknown names stay, such as `$1` in `label_replace`.
pub(crate) fn substitute(text: &str, selections: &Selections) -> String {
    let mut parts = text.split('$');
    let mut result = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        let is_end = |c: char| !c.is_ascii_alphanumeric() && c != '_';
        let braced = part.strip_prefix('{').and_then(|inner| inner.split_once('}'));
        let (name, rest) =
            braced.unwrap_or_else(|| part.split_at(part.find(is_end).unwrap_or(part.len())));
        match selections.get(name.split_once(':').map_or(name, |(name, _)| name)) {
            Some(value) => result.extend([value, rest]),
            None => result.extend(["$", part]),
        }
    }
    result
}

#[cfg(test)]
mod tests {
    use super::*;

    const MANIFESTS: &str = r#"
kind: PrometheusRule
spec:
  groups:
  - rules:
    - {record: "job:up", expr: sum(up)}
    - {alert: Down, expr: up == 0}
    - {alert: StillDown, expr: up == 0}
---
kind: ConfigMapList
items:
- kind: ConfigMap
  data:
    pods.json: |
      {"templating": {"list": [
         {"name": "namespace", "includeAll": true, "query": "label_values(up, namespace)"},
         {"name": "host", "includeAll": true, "query": {"query": "label_values(up{a=\"b\", namespace=\"$namespace\"}, host)"}}]},
       "panels": [{"panels": [{"targets": [
         {"expr": "rate(x{namespace=~\"${namespace}\",host=~\"$host\"}[$__rate_interval])"},
         {"expr": "label_replace(y, \"a\", \"$1\", \"b\", \"(.*)\")", "instant": true},
         {"expr": "hidden", "hide": true}]}]}]}
    windows.json: |
      {"templating": {"list": [{"name": "disk", "query": "label_values(disk)"}]}, "panels": [{"targets": [{"expr": "z"}]}]}
"#;

    #[test]
    fn manifests_become_the_requests_of_a_ruler_and_of_grafana() {
        let mut manifests = Manifests::default();
        manifests.add_yaml(MANIFESTS).unwrap();
        let list = |selector: &str, label: &str| {
            let values: &[&str] = match (selector, label) {
                ("up", "namespace") => &["shop", "web"],
                (r#"up{a="b", namespace="shop"}"#, "host") => &["a.net", "b"],
                _ => &[],
            };
            Ok(values.iter().map(ToString::to_string).collect())
        };
        let workload = Workload::new(&manifests, 1_000_000_000, list).unwrap();
        let values = |set: QuerySet| -> Vec<String> {
            let line = |query: Query| query.params.into_iter().map(|(_, value)| value).collect();
            set.queries.into_iter().map(line).map(|line: Vec<_>| line.join(" ")).collect()
        };
        assert_eq!(workload.skipped, ["windows"]);
        assert_eq!(values(workload.rules()), ["sum(up) 1000000", "up == 0 1000000"]);
        assert_eq!(
            values(workload.panels(24)),
            [
                r#"rate(x{namespace=~"shop",host=~"(a\\.net|b)"}[150s]) 913560 999960 120"#,
                r#"label_replace(y, "a", "$1", "b", "(.*)") 1000000"#
            ]
        );
        assert_eq!(
            values(workload.label_values())[BROWSED_LABELS.len()..],
            ["up 913600 1000000", r#"up{a="b", namespace="shop"} 913600 1000000"#]
        );
    }
}
