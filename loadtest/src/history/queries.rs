//! Turns a dashboard into the requests that Grafana sends, for a data source whose scrape interval is the data set's.
//!
//! Dashboards derive their host from variables in many ways, and most cannot select all hosts. So hosts are selected by
//! rewriting the matchers of their labels.

use std::collections::BTreeSet;

use super::dataset::{Dataset, host_name};
use super::rows::{Row, Subject};
use crate::kubernetes::manifests::{Dashboard, PanelQuery, VariableSource};
use crate::kubernetes::queries::{
    POINTS_MAX, Range, Selections, instant_query, label_values_query, range_query, select,
    substitute,
};
use crate::runner::query::{Query, QuerySet};

/// Grafana's rounding from a minute to a day: the longest interval in seconds that becomes each step.
const STEPS_S: [(u32, u32); 12] = [
    (90, 60),
    (210, 120),
    (450, 300),
    (750, 600),
    (1_050, 900),
    (1_500, 1_200),
    (2_700, 1_800),
    (5_400, 3_600),
    (9_000, 7_200),
    (16_200, 10_800),
    (32_400, 21_600),
    (86_400, 43_200),
];
/// The number of steps of an interval variable that is set to "auto".
const AUTO_POINTS: u32 = 30;

#[derive(Debug)]
pub(super) struct DashboardQueries<'a> {
    dashboard: &'a Dashboard,
    dataset: Dataset,
    selections: Selections,
}

impl<'a> DashboardQueries<'a> {
    /// Selects the variables' values. `list` returns the values of a label among the current series of a selector.
    pub(super) fn new(
        dashboard: &'a Dashboard,
        dataset: Dataset,
        list: impl Fn(&str, &str) -> anyhow::Result<BTreeSet<String>>,
    ) -> anyhow::Result<Self> {
        let mut selections = Selections::new();
        for variable in &dashboard.variables {
            let all = || variable.all_value.clone().unwrap_or_else(|| ".*".to_owned());
            let selection = match &variable.source {
                VariableSource::Saved(value) if value == "$__all" => all(),
                VariableSource::Saved(value) if value.starts_with("$__auto") => {
                    "$__auto".to_owned()
                }
                VariableSource::Saved(value) => value.clone(),
                VariableSource::LabelValues { selector, label } => {
                    let selector = substitute(&select_hosts(selector, Subject::One), &selections);
                    // The empty value matches a label that the data set lacks.
                    select(variable, dashboard, &list(&selector, label)?).unwrap_or_default()
                }
            };
            selections.insert(variable.name.clone(), selection);
        }
        Ok(Self { dashboard, dataset, selections })
    }

    pub(super) fn of(&self, row: Row) -> QuerySet {
        let queries = match row.subject {
            Subject::One | Subject::All | Subject::Another | Subject::Cold => {
                self.dashboard.panels.iter().map(|panel| self.panel(panel, row)).collect()
            }
            Subject::Variables => self.variables(row),
            Subject::Names => {
                vec![label_values_query("editor", "", "__name__", row.days, self.dataset.end_ms)]
            }
        };
        QuerySet { name: row.id(), queries, target: row.target }
    }

    fn panel(&self, panel: &PanelQuery, row: Row) -> Query {
        let interval = self.expand(&panel.interval_min, row, self.dataset.interval_s);
        let step_s_min = duration_s(&interval).unwrap_or(self.dataset.interval_s);
        let step_s = rounded_step_s(row.days, panel.points_max.unwrap_or(POINTS_MAX));
        let step_s = step_s.max(step_s_min).saturating_mul(panel.interval_factor);
        let mut expression = self.expand(&panel.expression, row, step_s);
        if row.subject == Subject::All {
            // The line break ends a trailing comment.
            expression = format!("sum({expression}\n)");
        }
        let origin = &self.dashboard.name;
        if panel.is_instant {
            return instant_query(origin, &expression, self.dataset.end_ms);
        }
        range_query(
            origin,
            &expression,
            Range { hours: row.days * 24, step_s },
            self.dataset.end_ms,
        )
    }

    fn variables(&self, row: Row) -> Vec<Query> {
        let end_ms = self.dataset.end_ms;
        let expand = |text: &str| self.expand(text, row, rounded_step_s(row.days, POINTS_MAX));
        let mut queries = Vec::new();
        for variable in &self.dashboard.variables {
            let name = &variable.name;
            if let VariableSource::LabelValues { selector, label } = &variable.source {
                queries.push(label_values_query(name, &expand(selector), label, row.days, end_ms));
            } else if let Some(expression) = &variable.query_result {
                queries.push(instant_query(name, &expand(expression), end_ms));
            }
        }
        queries
    }

    fn expand(&self, text: &str, row: Row, step_s: u32) -> String {
        let scrape_s = self.dataset.interval_s;
        let mut built_in = Selections::new();
        for (name, seconds) in [
            ("__interval", step_s),
            ("__rate_interval", step_s.saturating_add(scrape_s).max(4 * scrape_s)),
            ("__range", row.days * 86_400),
            ("__auto", rounded_step_s(row.days, AUTO_POINTS)),
        ] {
            built_in.insert(name.to_owned(), format!("{seconds}s"));
            built_in.insert(format!("{name}_s"), seconds.to_string());
            built_in.insert(format!("{name}_ms"), format!("{seconds}000"));
        }
        // The value of a variable may be one of Grafana's own.
        substitute(&substitute(&select_hosts(text, row.subject), &self.selections), &built_in)
    }
}

fn rounded_step_s(days: u32, points: u32) -> u32 {
    let interval_s = days * 86_400 / points;
    STEPS_S.iter().find(|(longest, _)| interval_s <= *longest).map_or(86_400, |(_, step)| *step)
}

/// Reads a minimum interval such as `5m` or `>30s`.
fn duration_s(text: &str) -> Option<u32> {
    [('s', 1), ('m', 60), ('h', 3_600), ('d', 86_400)].into_iter().find_map(|(unit, seconds)| {
        text.trim_start_matches('>').strip_suffix(unit)?.parse::<u32>().ok()?.checked_mul(seconds)
    })
}

/// Rewrites each matcher that compares a label of the host with a variable.
fn select_hosts(text: &str, subject: Subject) -> String {
    let host = host_name(u32::from(subject == Subject::Another));
    let mut text = text.to_owned();
    for (label, port) in [("instance", ":9100"), ("nodename", "")] {
        let mut from = 0;
        while let Some(offset) = text[from..].find(label) {
            let is_suffix =
                text[..from + offset].ends_with(|c: char| c.is_alphanumeric() || c == '_');
            from += offset + label.len();
            let Some((operator, rest)) = variable_matcher(&text[from..]).filter(|_| !is_suffix)
            else {
                continue;
            };
            text = if subject == Subject::All {
                format!("{}=~\".+\"{rest}", &text[..from])
            } else {
                format!("{}{operator}\"{host}{port}\"{rest}", &text[..from])
            };
        }
    }
    text
}

/// If `text` begins like `=~"$node"`, returns the operator and what follows the value.
fn variable_matcher(text: &str) -> Option<(&'static str, &str)> {
    let text = text.trim_start();
    let operator = if text.starts_with("=~") { "=~" } else { "=" };
    let quoted = text.strip_prefix(operator)?.trim_start();
    let quote = quoted.chars().next().filter(|c| matches!(c, '"' | '\'' | '`'))?;
    let (value, rest) = quoted[1..].split_once(quote)?;
    value.contains('$').then_some((operator, rest))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::history::dataset::Scenario;

    const DASHBOARD: &str = r#"{"dashboard": {
        "templating": {"list": [{"name": "job", "query": "label_values(up, job)"}]},
        "rows": [{"panels": [{"targets": [{"expr": "rate(x{instance='$a:$b',job='[[job]]'}[$__rate_interval])"}]}]}],
        "panels": [{"collapsed": true, "panels": [{"interval": "1d", "targets": [{"expr": "y"}]}]}]}}"#;

    fn requests(subject: Subject) -> Vec<String> {
        let dashboard = Dashboard::parse("d", &format!("\u{feff}{DASHBOARD}")).unwrap();
        let dataset = Dataset { end_ms: 2_592_060_000, ..Dataset::new(Scenario::Month, 0) };
        let list = |_: &str, _: &str| Ok(BTreeSet::from(["node".to_owned()]));
        let queries = DashboardQueries::new(&dashboard, dataset, list).unwrap();
        let line = |query: Query| Vec::from_iter(query.params.into_iter().map(|it| it.1)).join(" ");
        queries.of(Row { subject, ..Row::HOST_MONTH }).queries.into_iter().map(line).collect()
    }

    #[test]
    fn a_dashboard_becomes_the_requests_of_grafana() {
        assert_eq!(
            requests(Subject::One),
            [
                r#"rate(x{instance="host-000000:9100",job='node'}[3660s]) 0 2592000 3600"#,
                "y 0 2592000 86400"
            ]
        );
        assert_eq!(
            requests(Subject::All)[0],
            "sum(rate(x{instance=~\".+\",job='node'}[3660s])\n) 0 2592000 3600"
        );
        assert_eq!(
            requests(Subject::Another)[0],
            r#"rate(x{instance="host-000001:9100",job='node'}[3660s]) 0 2592000 3600"#
        );
        assert_eq!(requests(Subject::Variables), ["up 60 2592060"]);
    }

    #[test]
    fn steps_are_rounded_as_in_grafana() {
        assert_eq!([7, 30, 365].map(|days| rounded_step_s(days, POINTS_MAX)), [900, 3_600, 43_200]);
    }

    #[test]
    fn other_uses_of_a_host_label_are_unchanged() {
        let text = r#"sum by (instance) (x{db_instance="$a",instance!="$b",instance="c"})"#;
        assert_eq!(select_hosts(text, Subject::All), text);
    }
}
