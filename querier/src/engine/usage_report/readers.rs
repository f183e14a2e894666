//! Everything that reads a tenant's series, grouped by selector, and how complete that list is.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::fmt;
use std::sync::Arc;

use chassis::blocking::regex_budget;
use chassis::form::bad_data;
use futures::future::BoxFuture;
use model::labels::METRIC_NAME;
use model::matcher::large_regex_bytes;
use model::tenant::TENANT_LABEL;
use model::time::format_duration;
use model::{Failure, MatchOp, Matcher, TenantId, Tenants, TimestampMs};
use promql::op::OperatorRuntime;
use promql::usage::{LabelUse, SelectorUse};
use serde::{Deserialize, Serialize};

use super::batches::SeriesScope;
use super::{DAY_MS, UsageRequest};
use crate::engine::QueryEngine;
use crate::federation::global::{SourceOptions, SourceScope, SourceView};
use crate::query::limiter::QueryLimiter;
use crate::usage::ReaderKind;

/// A shorter period misses weekly reports.
const CONCLUSIVE_MS: i64 = 7 * DAY_MS;

/// The stored start of recording is the first flush. Reads of up to this time before it show the real start.
const FIRST_FLUSH_MS: i64 = 10 * 60_000;

/// Regular expressions do not report their size, so each is charged the lower of these limits that it fits.
const REGEX_BYTES: usize = 1 << 20;
const SMALL_REGEX_BYTES: usize = 32 << 10;

/// Memory for each byte of declared readers, once they are parsed.
const DECLARED_EXPANSION: usize = 12;

/// The selectors in the rules and dashboards that a node has loaded, each with the name of its reader.
#[derive(Debug, Default)]
pub struct LoadedReaders {
    /// The selectors of the tenant's rules.
    pub rules: Vec<(String, SelectorUse<'static>)>,
    /// The selectors of the dashboards that the operator has added.
    pub dashboards: Vec<(String, SelectorUse<'static>)>,
    /// The selectors of the bundled dashboards. Most tenants will never have all of their metrics.
    pub bundled_dashboards: Vec<(String, SelectorUse<'static>)>,
    /// The reasons why selectors may be missing.
    pub warnings: Vec<String>,
}

type Listing = BoxFuture<'static, Result<LoadedReaders, Failure>>;

/// Lists a tenant's [`LoadedReaders`].
pub(crate) struct ListReaders(pub(crate) Box<dyn Fn(TenantId) -> Listing + Send + Sync>);

/// What a result is based on.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Coverage {
    /// Queries since this time count; `None` if recording is disabled.
    pub(crate) since_ms: Option<TimestampMs>,
    /// Whether at least a week was recorded without gaps.
    conclusive: bool,
    /// Readers of all metrics. If they counted, everything would be used.
    bulk_readers: BTreeSet<String>,
}

pub(super) struct Readers {
    /// By the text of the selector.
    pub(super) selectors: BTreeMap<String, SelectorReaders>,
    /// Labels that bulk readers name, as `label_values(job)` does.
    pub(super) bulk_labels: LabelUse,
    pub(super) coverage: Coverage,
    pub(super) warnings: Vec<String>,
    /// Knows the labels that queries see but series do not store.
    external: Option<(Arc<SourceView>, Tenants)>,
}

pub(super) struct SelectorReaders {
    /// With the labels of all readers.
    pub(super) selector: SelectorUse<'static>,
    pub(super) readers: BTreeSet<String>,
    pub(super) aggregations: BTreeSet<String>,
    pub(super) reads: u64,
    pub(super) last_read_ms: Option<TimestampMs>,
    /// Whether a reader waits for series that do not exist yet. A bundled dashboard is no evidence of that.
    pub(super) awaits_series: bool,
}

#[derive(Deserialize)]
struct DeclaredReaders {
    #[serde(default)]
    readers: Vec<Declared>,
}

/// A selector from the caller's files.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
struct Declared {
    reader: String,
    /// Name, operator and value.
    matchers: Vec<[String; 3]>,
    /// Without it, all labels except `ignored_labels` are used.
    labels: Option<BTreeSet<String>>,
    #[serde(default)]
    ignored_labels: BTreeSet<String>,
}

impl fmt::Debug for ListReaders {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("ListReaders")
    }
}

impl Readers {
    pub(super) async fn read(
        engine: &QueryEngine,
        scope: &SeriesScope,
        request: &UsageRequest,
        now_ms: TimestampMs,
    ) -> Result<Self, Failure> {
        let start_ms = now_ms.saturating_sub(request.period_ms).max(0);
        let recorded = engine.usage().read(&scope.tenant, start_ms).await?;
        let since_ms = recorded.recorded_since_ms.map(|stored_ms| {
            let reads = recorded.entries.iter().map(|entry| entry.last_read_ms);
            reads
                .filter(|ms| *ms >= stored_ms - FIRST_FLUSH_MS)
                .fold(stored_ms, i64::min)
                .max(start_ms)
        });
        let mut readers = Self::new(since_ms, now_ms, recorded.gaps);
        readers.coverage.conclusive &= !recorded.overflowed;
        let (view, tenants) = (
            engine.view(&SourceOptions::new(SourceScope::All)),
            Tenants::from(scope.tenant.clone()),
        );
        readers.external = view.map(|view| (view, tenants));
        for entry in recorded.entries {
            let matchers = &entry.selector.matchers[..];
            if request.ignores(matchers) {
                continue;
            }
            // One such selector can make many metrics used, so users need to see it.
            let reader = match entry.selector.metric() {
                None if !matchers.is_empty() => {
                    format!("{} with {}", entry.reader, selector_text(matchers))
                }
                _ => entry.reader.to_string(),
            };
            let is_export = matches!(
                entry.reader.kind,
                ReaderKind::RemoteRead | ReaderKind::Federate | ReaderKind::List
            );
            if is_export && entry.selector.is_bulk() {
                readers.add_bulk(reader, &entry.selector);
            } else if let Some(known) = readers.add(reader, entry.selector) {
                known.reads += entry.reads;
                known.last_read_ms = known.last_read_ms.max(Some(entry.last_read_ms));
            }
        }
        if let Some(list) = engine.list_readers.get() {
            readers.add_loaded((list.0)(scope.tenant.clone()).await?, request);
        }
        if !request.declared.is_empty() {
            readers.add_declared(&request.declared, &scope.limiter)?;
        }
        Ok(readers)
    }

    fn new(since_ms: Option<TimestampMs>, now_ms: TimestampMs, mut warnings: Vec<String>) -> Self {
        let covered_ms = since_ms.map_or(0, |ms| (now_ms - ms).max(0));
        if covered_ms < CONCLUSIVE_MS {
            warnings.push(format!(
                "recorded queries cover only {}, less than a week; what looks unused may still be needed",
                format_duration(covered_ms / 1000 * 1000)
            ));
        }
        let coverage =
            Coverage { since_ms, conclusive: warnings.is_empty(), bulk_readers: BTreeSet::new() };
        Self {
            selectors: BTreeMap::new(),
            bulk_labels: LabelUse::NONE,
            coverage,
            warnings,
            external: None,
        }
    }

    fn add_loaded(&mut self, loaded: LoadedReaders, request: &UsageRequest) {
        for (reader, selector) in loaded.rules.into_iter().chain(loaded.dashboards) {
            self.add(reader, selector);
        }
        for (reader, selector) in loaded.bundled_dashboards {
            if !selector.metric().is_some_and(|metric| request.ignores_metric(metric)) {
                self.add_for_existing_series(reader, selector);
            }
        }
        self.coverage.conclusive &= loaded.warnings.is_empty();
        self.warnings.extend(loaded.warnings);
    }

    /// Returns `None` for a bulk reader.
    fn add(
        &mut self,
        reader: String,
        selector: SelectorUse<'static>,
    ) -> Option<&mut SelectorReaders> {
        let known = self.add_for_existing_series(reader, selector)?;
        known.awaits_series = true;
        Some(known)
    }

    fn add_for_existing_series(
        &mut self,
        reader: String,
        mut selector: SelectorUse<'static>,
    ) -> Option<&mut SelectorReaders> {
        selector.matchers.to_mut().retain(|it| !self.is_external(it.name()));
        if selector.is_bulk() && selector.matchers.iter().all(|it| it.name() == METRIC_NAME) {
            self.add_bulk(reader, &selector);
            return None;
        }
        let text = selector_text(&selector.matchers);
        let (labels, aggregation) = (selector.labels.clone(), selector.aggregation);
        let known = self.selectors.entry(text).or_insert(SelectorReaders {
            selector,
            readers: BTreeSet::new(),
            aggregations: BTreeSet::new(),
            reads: 0,
            last_read_ms: None,
            awaits_series: false,
        });
        known.selector.labels.merge(&labels);
        known.readers.insert(reader);
        known.aggregations.extend(aggregation.map(|op| op.as_str().to_owned()));
        Some(known)
    }

    fn add_bulk(&mut self, reader: String, selector: &SelectorUse<'_>) {
        if matches!(selector.labels, LabelUse::Only(_)) {
            self.bulk_labels.merge(&selector.labels);
        }
        selector.matchers.iter().for_each(|it| self.bulk_labels.insert(it.name()));
        self.coverage.bulk_readers.insert(reader);
    }

    fn is_external(&self, label: &str) -> bool {
        label == TENANT_LABEL
            || self.external.as_ref().is_some_and(|(view, tenants)| view.adds_label(tenants, label))
    }

    fn add_declared(&mut self, json: &[u8], limiter: &QueryLimiter) -> Result<(), Failure> {
        limiter.reserve(json.len() * DECLARED_EXPANSION)?;
        let mut compiled: HashMap<[String; 3], Matcher> = HashMap::new();
        for declared in serde_json::from_slice::<DeclaredReaders>(json).map_err(invalid)?.readers {
            let mut labels = declared
                .labels
                .map_or(LabelUse::AllExcept(declared.ignored_labels), LabelUse::Only);
            let mut matchers = vec![];
            for parts in declared.matchers {
                labels.insert(&parts[0]);
                let matcher =
                    compiled.get(&parts).cloned().map_or_else(|| compile(&parts, limiter), Ok)?;
                matchers.push(matcher.clone());
                compiled.insert(parts, matcher);
            }
            self.add(
                declared.reader,
                SelectorUse { matchers: Cow::Owned(matchers), labels, aggregation: None },
            );
        }
        Ok(())
    }
}

fn selector_text(matchers: &[Matcher]) -> String {
    let matchers: Vec<String> = matchers.iter().map(ToString::to_string).collect();
    format!("{{{}}}", matchers.join(","))
}

fn compile(
    [name, symbol, value]: &[String; 3],
    limiter: &QueryLimiter,
) -> Result<Matcher, Failure> {
    limiter.check()?;
    let op = MatchOp::ALL.into_iter().find(|op| op.symbol() == symbol.as_str());
    let op = op.ok_or_else(|| invalid(format!("unknown match operator {symbol:?}")))?;
    let small = Matcher::with_size_limit(name, op, value, SMALL_REGEX_BYTES);
    let bytes = if small.is_ok() { SMALL_REGEX_BYTES } else { REGEX_BYTES };
    let matcher = small.or_else(|_| regex_budget().matcher(name, op, value)).map_err(invalid)?;
    if matches!(op, MatchOp::Regex | MatchOp::NotRegex) {
        limiter.reserve(bytes.max(large_regex_bytes([&matcher])))?;
    }
    Ok(matcher)
}

fn invalid(why: impl fmt::Display) -> Failure {
    bad_data(format!("invalid \"readers\" in the request body: {why}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_week_without_gaps_is_conclusive() {
        let conclusive =
            |since_ms, gaps| Readers::new(since_ms, 7 * DAY_MS, gaps).coverage.conclusive;
        assert!(conclusive(Some(0), vec![]));
        assert!(!conclusive(Some(1), vec![]));
        assert!(!conclusive(None, vec![]));
        assert!(!conclusive(Some(0), vec!["a querier crashed".to_owned()]));
    }
}
