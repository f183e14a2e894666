//! The selectors of dashboard queries and rules. What cannot be determined counts as used.

pub(crate) mod dashboards;
mod variables;

use std::borrow::Cow;
use std::collections::BTreeSet;

use alerting::group::{Rule, RuleGroup};
use cluster::client::RecordsClient;
use model::labels::METRIC_NAME;
use model::{Failure, MatchOp, Matcher, TenantId};
use promql::parse::{ParseOptions, parse};
use promql::usage::{LabelUse, SelectorUse, selector_uses};
use regex::Regex;
use ruler::Ruler;
use serde_json::{Value, json};

/// Stands for any value of a dashboard variable. It is a valid name of a metric or a label.
const UNKNOWN: &str = "__variable__";

/// `$name`, `${name:format}`, `[[name:format]]`, or a character that affects what a variable means.
const TOKEN: &str = r#"\$([[:word:]]+)|\$\{([[:word:]]+)[^{}]*\}|\[\[([[:word:]]+)(?::[[:word:]]+)?\]\]|\\[^$]|["'`\[\]#\n]"#;

/// A matcher on the metric name, or a word.
const NAME: &str = r#"__name__\s*=~\s*\\?["'`]([^"'`]*[^"'`\\])|([a-zA-Z_:][[:word:]:.]*)"#;

pub(crate) struct FileReaders {
    /// Each with the name of its reader.
    pub(crate) selectors: Vec<(String, SelectorUse<'static>)>,
    /// What may be missing.
    pub(crate) warnings: BTreeSet<String>,
    token: Regex,
    name: Regex,
}

/// The selectors of the rules that the cluster has for `tenant`, evaluated or not.
pub(crate) async fn loaded_rules(
    records: &RecordsClient,
    tenant: &TenantId,
) -> Result<Vec<(String, SelectorUse<'static>)>, Failure> {
    let groups = Ruler::groups(records, tenant).await?;
    let mut readers = FileReaders::new();
    groups.iter().for_each(|group| readers.add_group(group));
    Ok(readers.selectors)
}

impl FileReaders {
    pub(crate) fn new() -> Self {
        let [token, name] = [TOKEN, NAME].map(|it| Regex::new(it).expect("a valid constant"));
        Self { selectors: vec![], warnings: BTreeSet::new(), token, name }
    }

    pub(crate) fn add_group(&mut self, group: &RuleGroup) {
        for rule in &group.rules {
            let reader = format!("rule {} in group {}", rule.name(), group.name);
            let selectors = selector_uses(rule.expression().expr()).into_iter();
            self.selectors.extend(selectors.map(|it| (reader.clone(), it.into_owned())));
            let Rule::Alerting(alert) = rule else { continue };
            // Templates build their queries at run time, and only while the alert is active.
            for template in alert.labels.values().chain(alert.annotations.values()) {
                let actions = template.text().split("{{").skip(1);
                let actions = actions.map(|it| it.rsplit_once("}}").map_or(it, |parts| parts.0));
                let actions = actions.collect::<Vec<_>>().join(" ");
                if actions.contains("query") {
                    self.add_words(&reader, &actions);
                }
            }
        }
    }

    /// `query` has [`UNKNOWN`] for variables. `label` is set if only the values of that label are listed.
    fn add_query(&mut self, reader: &str, query: &str, label: Option<&str>) {
        let expr = match parse(query, &ParseOptions::all()) {
            Ok(expr) => expr,
            Err(errors) => {
                let why = errors.to_string().replace(UNKNOWN, "$variable");
                self.warnings.insert(format!(
                    "{reader}: {why}; all metrics that the query names count as fully used"
                ));
                return self.add_words(reader, query);
            }
        };
        let unknowns = |text: &str| text.matches(UNKNOWN).count();
        let in_values: usize =
            expr.selectors().into_iter().flatten().map(|it| unknowns(it.value())).sum();
        // Any other variable may name a label, as in `by ($label)`.
        let is_open = unknowns(query) + label.map_or(0, unknowns) > in_values;
        for selector in selector_uses(&expr) {
            let labels = match label {
                _ if is_open => LabelUse::ALL,
                Some(label) => SelectorUse::new(&selector.matchers, LabelUse::only([label])).labels,
                None => selector.labels.clone(),
            };
            let matchers: Vec<Matcher> = selector.matchers.iter().filter_map(widened).collect();
            if matchers.is_empty() {
                self.warnings.insert(format!("{reader}: variables choose the metric, so only their saved values and recorded queries count"));
            }
            self.add(reader, matchers, labels);
        }
    }

    /// Takes each word of `text` for a metric.
    fn add_words(&mut self, reader: &str, text: &str) {
        let names = self.name.captures_iter(text).filter_map(|it| it.get(1).or(it.get(2)));
        let names = names.filter(|it| it.as_str() != UNKNOWN);
        let names: BTreeSet<String> = names.map(|it| it.as_str().replace(UNKNOWN, ".*")).collect();
        for name in names {
            if let Ok(matcher) = Matcher::new(METRIC_NAME, MatchOp::Regex, &name) {
                self.add(reader, vec![matcher], LabelUse::ALL);
            }
        }
    }

    fn add(&mut self, reader: &str, matchers: Vec<Matcher>, labels: LabelUse) {
        let selector = SelectorUse { matchers: Cow::Owned(matchers), labels, aggregation: None };
        self.selectors.push((reader.to_owned(), selector));
    }

    /// The `readers` of a request, each once.
    pub(crate) fn to_json(&self) -> Value {
        let mut seen = BTreeSet::new();
        let readers = self.selectors.iter().map(|(reader, selector)| {
            let matchers: Vec<_> = selector
                .matchers
                .iter()
                .map(|it| [it.name(), it.op().symbol(), it.value()])
                .collect();
            match &selector.labels {
                LabelUse::Only(names) => {
                    json!({"reader": reader, "matchers": matchers, "labels": names})
                }
                LabelUse::AllExcept(names) => {
                    json!({"reader": reader, "matchers": matchers, "ignoredLabels": names})
                }
            }
        });
        readers.filter(|reader| seen.insert(reader.to_string())).collect()
    }
}

/// A matcher that holds for any values of the variables in `matcher`; `None` if it would match everything.
fn widened(matcher: &Matcher) -> Option<Matcher> {
    let (name, value) = (matcher.name(), matcher.value());
    if !name.contains(UNKNOWN) && !value.contains(UNKNOWN) {
        return Some(matcher.clone());
    }
    let pattern = match matcher.op() {
        _ if name != METRIC_NAME || value == UNKNOWN => return None,
        MatchOp::Equal => regex::escape(value),
        MatchOp::Regex => value.to_owned(),
        MatchOp::NotEqual | MatchOp::NotRegex => return None,
    };
    Matcher::new(name, MatchOp::Regex, &pattern.replace(UNKNOWN, ".*")).ok()
}
