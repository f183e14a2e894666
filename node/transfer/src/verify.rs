//! `--verify`: compares a day of the source with what Varve's query API returns.
//!
//! Raw samples are read back and compared bit by bit. Of rollups, the day's count, sum, minimum and maximum of each series are
//! compared. Where Varve has samples of another origin, which an import keeps, the series is checked for gaps instead, and for
//! windows that another import has displaced.
//!
//! Series are compared in batches. Their order keeps metrics and targets together, so a batch has a narrow selector.

mod compare;
mod totals;

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

use archive::raw::DaySamples;
use model::labels::METRIC_NAME;
use model::rollup::HistogramRollup;
use model::{Day, Histogram, Labels, MatchOp, Matcher, Rollup, Tier, TimeRange, TimestampMs};
use promql::quote;
use serde::{Deserialize, Serialize};
use tsdb::ChunkSamples;

pub(crate) use self::compare::Value;
use self::compare::{GAP_MS, Outcome, compare_samples};
use self::totals::{StoredTotals, Totals};
use crate::api::ApiClient;
use crate::fetch::request;
use crate::remote_read::read_varve;
use crate::remote_read::thinned::{WITHOUT_SOURCES, thinned_days};
use crate::source::InputError;

const BATCH_BYTES_MAX: usize = 32 << 20;
const BATCH_SERIES_MAX: usize = 10_000;
const BATCH_METRICS_MAX: usize = 100;

/// Of the label values in a selector, apart from metric names.
const SELECTOR_BYTES_MAX: usize = 32 << 10;

const EXAMPLES_MAX: usize = 5;

const HOUR_MS: i64 = 3_600_000;
const DAY_MS: i64 = 24 * HOUR_MS;

/// Verifies one day.
#[derive(Debug)]
pub struct DayVerifier {
    varve: ApiClient,
    day: Day,
    stored: Tier,
    overlap: DayOverlap,
    raw: Vec<(Labels, ChunkSamples)>,
    totals: Vec<(Labels, Totals)>,
    metrics: BTreeSet<String>,
    bytes: usize,
    result: VerifiedDay,
}

/// Why Varve may differ from the source.
#[derive(Debug, Clone, Copy)]
pub struct DayOverlap {
    /// Whether a sample may be missing where Varve has no gap.
    pub fills_gaps: bool,
    /// Whether the source is downsampled, and another import may have stored the same windows.
    pub has_other_import: bool,
    /// Whether the import has left samples out, because Varve had their time.
    pub yielded: Yielded,
}

/// Whether an import has left samples out.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Yielded {
    /// Varve has to have all of them.
    No,
    /// It may have done so before the upload, which the cluster does not record.
    Possibly,
    /// The merge has counted some.
    Yes,
}

/// The result for one day.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
pub struct VerifiedDay {
    /// Series of the source.
    pub series: u64,
    /// Samples of the source.
    pub samples: u64,
    /// Series without gaps, in which Varve's own samples take the place of some of the source's.
    pub overlapping_series: u64,
    /// Series with missing or different samples.
    pub differing_series: u64,
    /// The first differences.
    pub examples: Vec<String>,
}

#[derive(Deserialize)]
struct Elements {
    result: Vec<Element>,
}

#[derive(Deserialize)]
struct Element {
    metric: BTreeMap<String, String>,
    value: Option<(f64, String)>,
    histogram: Option<(f64, HistogramSum)>,
    #[serde(default)]
    values: Vec<(i64, String)>,
}

#[derive(Deserialize)]
struct HistogramSum {
    sum: String,
}

impl DayVerifier {
    /// For a day whose finest tier is `stored`.
    #[must_use]
    pub fn new(varve: &ApiClient, day: Day, stored: Tier, overlap: DayOverlap) -> Self {
        Self {
            varve: varve.clone(),
            day,
            overlap,
            stored,
            raw: Vec::new(),
            totals: Vec::new(),
            metrics: BTreeSet::new(),
            bytes: 0,
            result: VerifiedDay::default(),
        }
    }

    /// Adds a series of a day that is stored raw.
    ///
    /// # Errors
    /// When Varve cannot be read, as for all methods.
    pub fn samples(
        &mut self,
        labels: &Labels,
        floats: DaySamples<'_, f64>,
        histograms: DaySamples<'_, Arc<Histogram>>,
    ) -> Result<(), InputError> {
        let buckets =
            histograms.values.iter().map(|it| it.positive.counts.len() + it.negative.counts.len());
        let histogram_bytes: usize =
            buckets.map(|n| size_of::<Histogram>() + n * size_of::<f64>()).sum();
        let count = floats.values.len() + histograms.values.len();
        self.begin(labels, count as u64, 2 * size_of_val(floats.values) + histogram_bytes)?;
        let samples = ChunkSamples {
            timestamps_ms: floats.timestamps_ms.to_vec(),
            values: floats.values.to_vec(),
            histogram_timestamps_ms: histograms.timestamps_ms.to_vec(),
            histograms: histograms.values.iter().map(|it| Histogram::clone(it)).collect(),
            ..ChunkSamples::default()
        };
        self.raw.push((labels.clone(), samples));
        Ok(())
    }

    /// Adds a series of a downsampled day, at the stored resolution.
    pub fn rollups(
        &mut self,
        labels: &Labels,
        floats: DaySamples<'_, Rollup>,
        histograms: DaySamples<'_, HistogramRollup>,
    ) -> Result<(), InputError> {
        let totals = Totals::new(floats.values, histograms.values);
        self.begin(labels, totals.count, size_of_val(&totals.windows[..]))?;
        self.totals.push((labels.clone(), totals));
        Ok(())
    }

    /// Compares the remaining series.
    pub fn finish(mut self) -> Result<VerifiedDay, InputError> {
        self.flush()?;
        Ok(self.result)
    }

    fn begin(&mut self, labels: &Labels, samples: u64, bytes: usize) -> Result<(), InputError> {
        let metrics =
            self.metrics.len() + usize::from(!self.metrics.contains(labels.metric_name()));
        let series = self.raw.len() + self.totals.len();
        // A query over rollups drops the metric name, so it can select only one.
        let metrics_max = if self.stored == Tier::Raw { BATCH_METRICS_MAX } else { 1 };
        if metrics > metrics_max || series >= BATCH_SERIES_MAX || self.bytes >= BATCH_BYTES_MAX {
            self.flush()?;
        }
        self.metrics.insert(labels.metric_name().to_owned());
        self.bytes += bytes + labels.encoded().len();
        self.result.series += 1;
        self.result.samples += samples;
        Ok(())
    }

    fn flush(&mut self) -> Result<(), InputError> {
        let (raw, totals) = (std::mem::take(&mut self.raw), std::mem::take(&mut self.totals));
        (self.metrics, self.bytes) = (BTreeSet::new(), 0);
        self.compare_raw(&raw)?;
        self.compare_totals(totals, self.stored)
    }

    fn compare_raw(&mut self, batch: &[(Labels, ChunkSamples)]) -> Result<(), InputError> {
        let mut differing = Vec::new();
        for ((labels, source), stored) in batch.iter().zip(self.read(batch)?) {
            match compare_samples(source, &stored, self.overlap.fills_gaps) {
                outcome @ Outcome::Different(_) => {
                    differing.push((labels.clone(), (source, outcome)));
                }
                outcome => self.record(labels, outcome),
            }
        }
        if differing.is_empty() {
            return Ok(());
        }
        // Retention may keep only the rollups of some series. A read that selects one of these has no raw samples at all.
        let is_thinned = !thinned_days(&self.varve, &[self.day], &[selector(batch)?])?.is_empty();
        if !is_thinned {
            differing.into_iter().for_each(|(labels, (_, outcome))| self.record(&labels, outcome));
            return Ok(());
        }
        for metric in differing.chunk_by(|a, b| a.0.metric_name() == b.0.metric_name()) {
            let totals = metric.iter().map(|it| (it.0.clone(), Totals::of_samples(it.1.0)));
            self.compare_totals(totals.collect(), Tier::OneDay)?;
        }
        Ok(())
    }

    /// Compares series of one metric, which have windows of `tier`.
    fn compare_totals(
        &mut self,
        mut batch: Vec<(Labels, Totals)>,
        tier: Tier,
    ) -> Result<(), InputError> {
        let Some(resolution_ms) = tier.resolution_ms().filter(|_| !batch.is_empty()) else {
            return Ok(());
        };
        let matchers = selector(&batch)?;
        let query = |function: &str| self.query(function, &matchers);
        let (counts, sums) = (query("count_over_time")?, query("sum_over_time")?);
        let (mins, maxes) = (query("min_over_time")?, query("max_over_time")?);
        let totals_of = |labels: &Labels| {
            let labels = without_name(labels);
            let [count, sum, min, max] =
                [&counts, &sums, &mins, &maxes].map(|it| it.get(&labels).copied());
            let [sum, min, max] = [sum, min, max].map(|it| it.unwrap_or(f64::NAN));
            StoredTotals { count: count.unwrap_or(0.0), sum, min, max }
        };
        batch.retain(|(labels, source)| source.difference(totals_of(labels)).is_some());
        // Equal or greater totals can hide a displaced window. Hours keep the response small.
        let width_ms = resolution_ms.max(HOUR_MS);
        let windows = (self.overlap.has_other_import && !batch.is_empty())
            .then(|| self.window_counts(&matchers, width_ms))
            .transpose()?;
        for ((labels, source), stored) in batch.iter().zip(self.read(&batch)?) {
            let totals = totals_of(labels);
            let coverage = source.coverage(&stored, self.day, resolution_ms);
            let is_explained = source.is_explained(totals, coverage, self.overlap);
            let counts = windows.as_ref().and_then(|it| it.get(&without_name(labels)));
            let displaced = counts.and_then(|counts| source.displaced(counts, width_ms));
            let difference =
                displaced.or_else(|| source.difference(totals).filter(|_| !is_explained));
            self.record(labels, difference.map_or(Outcome::Overlapping, Outcome::Different));
        }
        Ok(())
    }

    fn record(&mut self, labels: &Labels, outcome: Outcome) {
        match outcome {
            Outcome::Equal => {}
            Outcome::Overlapping => self.result.overlapping_series += 1,
            Outcome::Different(text) => {
                self.result.differing_series += 1;
                if self.result.examples.len() < EXAMPLES_MAX {
                    self.result.examples.push(format!("{labels}: {text}"));
                }
            }
        }
    }

    /// Varve's samples of each series, with those of adjacent days that can close a gap.
    fn read<T>(&self, batch: &[(Labels, T)]) -> Result<Vec<ChunkSamples>, InputError> {
        let mut stored = vec![ChunkSamples::default(); batch.len()];
        if batch.is_empty() {
            return Ok(stored);
        }
        let indexes: HashMap<&Labels, usize> =
            batch.iter().map(|(labels, _)| labels).zip(0..).collect();
        let range =
            TimeRange::new(self.day.previous().end_ms() - GAP_MS, self.day.end_ms() + GAP_MS);
        read_varve(&self.varve, &[selector(batch)?], range, &mut |series| {
            if let Some(index) = indexes.get(&series.labels) {
                let (all, part) = (&mut stored[*index], series.samples);
                all.timestamps_ms.extend(part.timestamps_ms);
                all.values.extend(part.values);
                all.histogram_timestamps_ms.extend(part.histogram_timestamps_ms);
                all.histograms.extend(part.histograms);
            }
            Ok(())
        })?;
        Ok(stored)
    }

    /// `function` over the day, by labels without the metric name. For a histogram, its sum.
    fn query(
        &self,
        function: &str,
        matchers: &[Matcher],
    ) -> Result<HashMap<Labels, f64>, InputError> {
        let query = expression(function, matchers, DAY_MS);
        let time = (self.day.end_ms() / 1000).to_string();
        let elements = self.evaluate("/api/v1/query", &[("query", &*query), ("time", &*time)])?;
        let values =
            elements.into_iter().filter_map(|Element { metric, value, histogram, .. }| {
                let text = value.map(|(_, text)| text).or(histogram.map(|(_, it)| it.sum))?;
                Some((Labels::from_pairs(metric), text.parse::<f64>().ok()?))
            });
        Ok(values.collect())
    }

    /// The number of samples by the end of each window of the day, by labels without the metric name.
    fn window_counts(
        &self,
        matchers: &[Matcher],
        width_ms: i64,
    ) -> Result<HashMap<Labels, BTreeMap<TimestampMs, u64>>, InputError> {
        let query = expression("count_over_time", matchers, width_ms);
        let [start, end, step] =
            [self.day.previous().end_ms() + width_ms, self.day.end_ms(), width_ms]
                .map(|ms| (ms / 1000).to_string());
        let form = [("query", &*query), ("start", &*start), ("end", &*end), ("step", &*step)];
        let series = self.evaluate("/api/v1/query_range", &form)?.into_iter().map(|it| {
            let counts = it.values.into_iter().map(|(end_s, count)| {
                (end_s.saturating_mul(1000), count.parse::<u64>().unwrap_or(0))
            });
            (Labels::from_pairs(it.metric), counts.collect::<BTreeMap<_, _>>())
        });
        Ok(series.collect())
    }

    /// Queries only Varve's own series, because the imported system may be one of its sources.
    fn evaluate(&self, path: &str, form: &[(&str, &str)]) -> Result<Vec<Element>, InputError> {
        let form = [form, &[("resolution_mode", "strict")][..]].concat();
        let request = request(&self.varve, path, &form).with_header(WITHOUT_SOURCES, "command");
        let elements: Elements = self.varve.call(&request)?.data()?;
        Ok(elements.result)
    }
}

fn without_name(labels: &Labels) -> Labels {
    labels.retain(|name| name != METRIC_NAME)
}

/// `function` over the last `width_ms` of the selected series.
fn expression(function: &str, matchers: &[Matcher], width_ms: i64) -> String {
    let text = |it: &Matcher| quote(it.name()) + it.op().symbol() + &quote(it.value());
    let matchers: Vec<String> = matchers.iter().map(text).collect();
    format!("{function}({{{}}}[{}s])", matchers.join(","), width_ms / 1000)
}

/// Matches all series of a batch, and few others.
fn selector<T>(batch: &[(Labels, T)]) -> Result<Vec<Matcher>, InputError> {
    let (mut matchers, mut bytes_left) = (Vec::new(), SELECTOR_BYTES_MAX);
    for (name, first) in &batch[0].0 {
        let values: BTreeSet<&str> =
            batch.iter().map(|(labels, _)| labels.get(name).unwrap_or_default()).collect();
        let matcher = match values.len() {
            1 => Ok(Matcher::equal(name, first)),
            _ => {
                let values: Vec<String> = values.into_iter().map(regex::escape).collect();
                let expression = values.join("|");
                if name != METRIC_NAME && expression.len() > bytes_left {
                    continue;
                }
                bytes_left = bytes_left.saturating_sub(expression.len());
                Matcher::new(name, MatchOp::Regex, &expression)
            }
        };
        match matcher {
            Ok(matcher) => matchers.push(matcher),
            Err(error) if name == METRIC_NAME => {
                return Err(InputError::Failed(error.to_string()));
            }
            // Other labels only narrow the selection.
            Err(_) => {}
        }
    }
    Ok(matchers)
}
