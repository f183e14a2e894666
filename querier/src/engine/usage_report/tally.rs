//! Assigns readers to metrics, and counts the series that remain without the unused labels.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::hash::{DefaultHasher, Hasher};

use model::labels::METRIC_NAME;
use model::{Failure, Labels, Matcher, TimestampMs};
use promql::op::OperatorRuntime;
use promql::usage::{LabelUse, SelectorUse};

use super::MetricUsage;
use super::batches::SeriesScope;
use super::readers::{Readers, SelectorReaders};
use crate::query::limiter::QueryLimiter;

/// Readers that are named for a metric.
const READERS_MAX: usize = 20;

/// About how much memory an entry of a set takes, without its text.
pub(super) const ENTRY_BYTES: usize = 64;

pub(super) struct Tallies<'a> {
    metrics: HashMap<&'a str, Tally<'a>>,
    limiter: &'a QueryLimiter,
}

struct Tally<'a> {
    used_labels: LabelUse,
    readers: BTreeSet<&'a str>,
    aggregations: BTreeSet<&'a str>,
    reads: u64,
    last_read_ms: Option<TimestampMs>,
    /// The labels of its series, and whether each is used.
    labels: BTreeMap<Vec<u8>, bool>,
    /// Hashes of the series without their unused labels.
    remaining: HashSet<u64>,
    series: u64,
    series_needed: u64,
}

impl<'a> Tallies<'a> {
    pub(super) async fn new(
        scope: &'a SeriesScope,
        names: &'a [String],
        readers: &'a Readers,
    ) -> Result<Self, Failure> {
        let limiter = &*scope.limiter;
        limiter.reserve(names.len() * (size_of::<Tally<'_>>() + size_of::<MetricUsage>()))?;
        let mut metrics: HashMap<&str, Tally<'a>> =
            names.iter().map(|name| (name.as_str(), Tally::new())).collect();
        for known in readers.selectors.values() {
            limiter.check()?;
            for name in selected_metrics(scope, names, &known.selector).await? {
                if let Some(tally) = metrics.get_mut(name.as_str()) {
                    limiter.reserve(tally.add(known))?;
                }
            }
        }
        for tally in metrics.values_mut().filter(|tally| !tally.readers.is_empty()) {
            limiter.reserve(tally.use_labels(&readers.bulk_labels))?;
        }
        Ok(Self { metrics, limiter })
    }

    pub(super) fn count(&mut self, series: &Labels) -> Result<(), Failure> {
        let Some(tally) = self.metrics.get_mut(series.metric_name()) else { return Ok(()) };
        let mut hasher = DefaultHasher::new();
        let (mut known, mut added) = (tally.labels.iter(), vec![]);
        for label in series.raw() {
            // Most series have all label names of their metric, and need no search.
            let next = known.next().filter(|(name, _)| name.as_slice() == label.name);
            let is_used = match next.or_else(|| tally.labels.get_key_value(label.name)) {
                Some((_, is_used)) => *is_used,
                None => {
                    self.limiter.reserve(ENTRY_BYTES + label.name.len())?;
                    let name = String::from_utf8_lossy(label.name);
                    let is_used = tally.used_labels.contains(&name);
                    added.push((label.name.to_vec(), is_used));
                    is_used
                }
            };
            if is_used {
                hasher.write(label.encoded);
            }
        }
        tally.labels.extend(added);
        tally.series += 1;
        if tally.used_labels == LabelUse::ALL {
            tally.series_needed += 1;
        } else if !tally.readers.is_empty() {
            let capacity = tally.remaining.capacity();
            tally.series_needed += u64::from(tally.remaining.insert(hasher.finish()));
            if tally.remaining.capacity() > capacity {
                // Twice the size covers free slots, and the old table during growth.
                self.limiter
                    .reserve((tally.remaining.capacity() - capacity) * 2 * size_of::<u64>())?;
            }
        }
        Ok(())
    }

    /// Sorted by name.
    pub(super) fn finish(self) -> Vec<MetricUsage> {
        let mut metrics: Vec<MetricUsage> =
            self.metrics.into_iter().map(|(name, tally)| tally.usage(name)).collect();
        metrics.sort_unstable_by(|a, b| a.metric.cmp(&b.metric));
        metrics
    }
}

impl<'a> Tally<'a> {
    fn new() -> Self {
        Self {
            used_labels: LabelUse::NONE,
            readers: BTreeSet::new(),
            aggregations: BTreeSet::new(),
            reads: 0,
            last_read_ms: None,
            labels: BTreeMap::new(),
            remaining: HashSet::new(),
            series: 0,
            series_needed: 0,
        }
    }

    /// Returns the additional memory, including that of the result.
    fn add(&mut self, known: &'a SelectorReaders) -> usize {
        self.aggregations.extend(known.aggregations.iter().map(String::as_str));
        self.reads += known.reads;
        self.last_read_ms = self.last_read_ms.max(known.last_read_ms);
        let mut bytes = self.use_labels(&known.selector.labels);
        for reader in &known.readers {
            if self.readers.insert(reader) {
                bytes += ENTRY_BYTES + reader.len();
            }
        }
        bytes
    }

    /// Returns the additional memory.
    fn use_labels(&mut self, labels: &LabelUse) -> usize {
        let bytes = |labels: &LabelUse| {
            let (LabelUse::Only(names) | LabelUse::AllExcept(names)) = labels;
            names.iter().map(|name| ENTRY_BYTES + name.len()).sum::<usize>()
        };
        let before = bytes(&self.used_labels);
        self.used_labels.merge(labels);
        bytes(&self.used_labels).saturating_sub(before)
    }

    fn usage(&self, metric: &str) -> MetricUsage {
        let labels = |is_used: bool| -> Vec<String> {
            let labels = self.labels.iter().filter(|label| *label.1 == is_used);
            let names = labels.map(|(name, _)| String::from_utf8_lossy(name).into_owned());
            names.filter(|name| name != METRIC_NAME).collect()
        };
        MetricUsage {
            metric: metric.to_owned(),
            series: self.series,
            used: !self.readers.is_empty(),
            used_labels: labels(true),
            unused_labels: labels(false),
            series_needed: self.series_needed,
            aggregations: self.aggregations.iter().copied().map(str::to_owned).collect(),
            reads: self.reads,
            last_read_ms: self.last_read_ms,
            read_by: self.readers.iter().copied().take(READERS_MAX).map(str::to_owned).collect(),
            reader_count: self.readers.len(),
        }
    }
}

/// The metrics that `selector` reads, or would read once labels are removed.
async fn selected_metrics(
    scope: &SeriesScope,
    names: &[String],
    selector: &SelectorUse<'static>,
) -> Result<Vec<String>, Failure> {
    if let Some(metric) = selector.metric() {
        return Ok(vec![metric.to_owned()]);
    }
    // Without its label `pod`, a series would start to match `pod!="a"`.
    let mut required: Vec<Matcher> = selector.matchers.to_vec();
    required.retain(|it| it.name() == METRIC_NAME || !it.matches_empty());
    // `{__name__=~"a|b", code="500"}` uses both metrics, also while there are no errors.
    if !is_named(&required) {
        return scope.values(METRIC_NAME, &required).await;
    }
    Ok(names.iter().filter(|name| matches_name(&required, name)).cloned().collect())
}

pub(super) fn matches_name(matchers: &[Matcher], name: &str) -> bool {
    matchers.iter().all(|it| it.name() != METRIC_NAME || it.matches(name))
}

/// Whether `matchers` select metrics by their names.
pub(super) fn is_named(matchers: &[Matcher]) -> bool {
    matchers.iter().any(|it| {
        it.name() == METRIC_NAME && !it.matches_empty() && !matches!(it.value(), "" | ".+")
    })
}
