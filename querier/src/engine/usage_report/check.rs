//! Applies drop rules to a tenant's series, and finds the selectors that would lose some.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use chassis::form::bad_data;
use chassis::limits::drop_rules::DropRules;
use model::labels::METRIC_NAME;
use model::matcher::satisfies;
use model::{Failure, Labels, MatchOp, Matcher, TenantId};
use promql::op::OperatorRuntime;
use serde::Serialize;

use super::batches::SeriesScope;
use super::readers::{Coverage, Readers};
use super::tally::{ENTRY_BYTES, is_named, matches_name};

/// Combinations of the values in a selector such as `code=~"500|503"` that are tried as future series.
const CANDIDATES_MAX: usize = 64;

const CHANGES_LABELS: &str = "only dropped series were checked, because Varve does not change labels; if a sender removes \
                              labels, compare them with the unused labels of `varve usage`";

#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct DropCheck {
    #[serde(flatten)]
    coverage: Coverage,
    series: u64,
    /// The series that each rule drops.
    dropped: Vec<u64>,
    broken: Vec<BrokenSelector>,
    #[serde(skip)]
    pub(crate) warnings: Vec<String>,
}

#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
struct BrokenSelector {
    /// Counted from 1.
    rule: usize,
    selector: String,
    /// 0 if only future series would be dropped.
    series: u64,
    read_by: BTreeSet<String>,
}

pub(super) async fn run(
    scope: SeriesScope,
    readers: Readers,
    rules: String,
) -> Result<DropCheck, Failure> {
    let rules = parse_rules(&rules, &scope.tenant)?;
    let Readers { selectors, coverage, mut warnings, .. } = readers;
    let selectors = Vec::from_iter(selectors);
    let (mut series, mut dropped) = (0, vec![0_u64; rules.rules().len()]);
    // Series by the positions of rule and selector.
    let mut lost: BTreeMap<(usize, usize), u64> = BTreeMap::new();
    let mut by_metric: HashMap<String, Vec<usize>> = HashMap::new();
    let names = scope.metric_names().await?;
    let mut visit = |labels: &Labels| -> Result<(), Failure> {
        series += 1;
        let Some(rule) = rules.dropped_by(&scope.tenant, labels.iter()) else { return Ok(()) };
        dropped[rule] += 1;
        let metric = labels.metric_name();
        if !by_metric.contains_key(metric) {
            let candidates = (0..selectors.len())
                .filter(|at| matches_name(&selectors[*at].1.selector.matchers, metric));
            let candidates = Vec::from_iter(candidates);
            scope.limiter.reserve(metric.len() + (candidates.len() + 1) * ENTRY_BYTES)?;
            by_metric.insert(metric.to_owned(), candidates);
        }
        for &at in &by_metric[metric] {
            let matchers = &selectors[at].1.selector.matchers;
            if satisfies(labels, matchers) {
                *lost.entry((rule, at)).or_default() += 1;
            }
        }
        Ok(())
    };
    scope.for_each(&names, &mut visit).await?;
    for (at, (_, known)) in selectors.iter().enumerate().filter(|(_, it)| it.1.awaits_series) {
        scope.limiter.check()?;
        let matchers = &known.selector.matchers;
        let metrics: Vec<&str> = match known.selector.metric() {
            Some(metric) => vec![metric],
            None if is_named(matchers) => names
                .iter()
                .map(String::as_str)
                .filter(|name| matches_name(matchers, name))
                .collect(),
            None => vec![],
        };
        for rule in
            metrics.iter().filter_map(|it| drops_future(&rules, &scope.tenant, it, matchers))
        {
            lost.entry((rule, at)).or_default();
        }
    }
    let mut broken = vec![];
    for ((rule, at), series) in lost {
        let (selector, known) = &selectors[at];
        let texts = known.readers.iter().chain([selector]);
        scope.limiter.reserve(texts.map(|text| ENTRY_BYTES + text.len()).sum())?;
        let (selector, read_by) = (selector.clone(), known.readers.clone());
        broken.push(BrokenSelector { rule: rule + 1, selector, series, read_by });
    }
    if rules.changes_labels() {
        warnings.push(CHANGES_LABELS.to_owned());
    }
    Ok(DropCheck { coverage, series, dropped, broken, warnings })
}

fn parse_rules(text: &str, tenant: &TenantId) -> Result<DropRules, Failure> {
    match DropRules::parse("rules", text, tenant) {
        // A check of the wrong file must not pass.
        Ok(rules) if rules.is_empty() => {
            Err(bad_data(format!("found no metric_relabel_configs for tenant {tenant}")))
        }
        Ok(rules) => Ok(rules),
        Err(mistake) => Err(bad_data(format!("invalid drop rules: {}", mistake.line))),
    }
}

/// The rule that would drop series of `metric` that do not exist yet, such as an error counter that an alert waits for. Only
/// labels whose values the selector states can show that.
fn drops_future(
    rules: &DropRules,
    tenant: &TenantId,
    metric: &str,
    matchers: &[Matcher],
) -> Option<usize> {
    let mut candidates = vec![vec![(METRIC_NAME, metric)]];
    for matcher in matchers.iter().filter(|it| it.name() != METRIC_NAME) {
        let values: Vec<&str> = match (matcher.op(), matcher.listed()) {
            (MatchOp::Equal, _) => vec![matcher.value()],
            (MatchOp::Regex, Some(values)) if values.len() * candidates.len() <= CANDIDATES_MAX => {
                values.iter().map(|value| &**value).collect()
            }
            _ => continue,
        };
        for pairs in std::mem::take(&mut candidates) {
            candidates.extend(
                values.iter().map(|value| [&pairs[..], &[(matcher.name(), *value)]].concat()),
            );
        }
    }
    candidates.into_iter().find_map(|pairs| {
        let labels = Labels::from_pairs(pairs);
        let rule = rules.dropped_by(tenant, labels.iter())?;
        let sources = &rules.rules()[rule].settings().source_labels;
        sources.iter().all(|name| labels.get(name).is_some()).then_some(rule)
    })
}
