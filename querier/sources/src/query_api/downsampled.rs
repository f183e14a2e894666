//! Reads downsampled blocks through Thanos Query.
//!
//! Its API has no request for aggregates. It gives each window to PromQL as one sample, and chooses the aggregate by the
//! function around the selector:
//!
//! | function | aggregate |
//! |---|---|
//! | `sum_…`, `min_…`, `max_…` | sum, minimum, maximum |
//! | `count_values` | count; `count_over_time` would count the windows |
//! | `irate`, over at least two windows | counter |
//! | others | mean |
//!
//! So a range query with one step for each window returns an aggregate. Other queries first find the hours that have no raw
//! samples, and only these are read.
//!
//! Thanos' deduplication skips two windows before it changes to another replica, and takes a partial window for a full one.
//! So these queries read each replica, and the fuller window is chosen here.

mod columns;
mod histograms;

use std::collections::{BTreeMap, BTreeSet};

use futures::future::try_join_all;
use http::Method;
use model::labels::METRIC_NAME;
use model::{Labels, Matcher, Tier, TimeRange, TimestampMs};
use promql::source::SampleBlock;

use self::columns::{COUNT_LABEL, Responses};
use super::{Api, MatrixReader, Server};
use crate::charge::Charge;
use crate::thanos_store::{HOUR_MS, mixed_kinds, whole_hours};
use crate::{FetchedSeries, FetchedSeriesBuilder, SampleRequest, SourceError};

/// A compactor that downsamples refuses a shorter retention for raw blocks.
const RAW_RETENTION_MS_MIN: i64 = 40 * HOUR_MS;

const OLD_THANOS: &str = "downsampled data is omitted, because query_api reads it only from Thanos 0.33 or later; \
                          upgrade Thanos Query, or use type: thanos_store";

const ESTIMATED_HISTOGRAMS: &str = "increases of downsampled native histograms are estimated, because Thanos Query does \
                                    not return their counters; use type: thanos_store";

const SERIES_CHANGED: &str = "its series changed while their downsampled data was read; try again";

/// Servers reject range queries with more than 11,000 steps.
const STEPS_MAX: i64 = 10_000;

/// Functions drop the name, so each metric takes its own queries.
const METRICS_MAX: usize = 20;

/// Thanos' chunks start at multiples of this.
const FINEST_MS: i64 = 300_000;

/// Ascending ends of hours, for each series.
type Hours = BTreeMap<Labels, Vec<TimestampMs>>;

/// A range query with one step at the last millisecond of each window.
struct WindowQuery {
    /// The text before and after the selector.
    around: (String, String),
    step_ms: i64,
    /// The coarsest data that it reads.
    tier: Tier,
    /// Whether Thanos merges replicas, as it does for raw samples.
    deduplicates: bool,
}

/// The queries for one selection.
struct History<'a> {
    api: Api<'a>,
    request: SampleRequest<'a>,
    builder: &'a mut FetchedSeriesBuilder,
    /// The labels that Thanos removes when it deduplicates.
    replica_labels: BTreeSet<String>,
    charge: Charge,
    response_bytes: u64,
}

/// Adds the windows of the hours without raw samples to `builder`. Returns the size of the responses.
pub(super) async fn fetch<'a>(
    api: Api<'a>,
    server: Server,
    request: SampleRequest<'a>,
    builder: &'a mut FetchedSeriesBuilder,
) -> Result<u64, SourceError> {
    let old =
        TimeRange::new(0, api.endpoint.now_ms() - RAW_RETENTION_MS_MIN).intersection(request.range);
    if old.is_empty() {
        return Ok(0);
    }
    // The adjacent windows show whether a series continues.
    let range = whole_hours(TimeRange::new((old.start_ms - HOUR_MS).max(0), old.end_ms + HOUR_MS));
    let (charge, replica_labels) = (Charge::new(api.account), BTreeSet::new());
    let mut history = History { api, request, builder, replica_labels, charge, response_bytes: 0 };
    let (mut hourly, histograms) = history.hours(Tier::OneHour, range).await?;
    history.take_finer(&mut hourly, Tier::Raw).await?;
    if server == Server::OldThanos && !hourly.is_empty() {
        history.builder.warn(OLD_THANOS);
        return Ok(history.response_bytes);
    }
    history.find_replica_labels(&hourly).await?;
    let finer = history.take_finer(&mut hourly, Tier::FiveMinutes).await?;
    let names: BTreeSet<&str> =
        hourly.keys().chain(finer.keys()).map(Labels::metric_name).collect();
    if names.len() > METRICS_MAX {
        return Err(SourceError::Rejected(format!(
            "the selector matches downsampled data of {} metrics, and query_api reads that for at most {METRICS_MAX}; \
             select fewer metrics, or read this Thanos Query with type: thanos_store",
            names.len()
        )));
    }
    for name in names {
        let has_histograms = histograms.contains(name);
        history.read_metric(name, has_histograms, Tier::OneHour, &hourly).await?;
        history.read_metric(name, has_histograms, Tier::FiveMinutes, &finer).await?;
    }
    Ok(history.response_bytes)
}

impl History<'_> {
    /// The hours that have data of `tier` or a finer one, and the metrics that have native histograms there.
    async fn hours(
        &mut self,
        tier: Tier,
        range: TimeRange,
    ) -> Result<(Hours, BTreeSet<String>), SourceError> {
        let query = WindowQuery::over_time("last_over_time", HOUR_MS, tier);
        let fetched = query.run(self.api, self.request.matchers, range).await?;
        self.note(&fetched);
        let (mut hours, mut histograms) = (Hours::new(), BTreeSet::new());
        let mut block = SampleBlock::default();
        for (row, labels) in fetched.labels().iter().enumerate() {
            block.clear();
            fetched.decode(row, &mut block);
            if !block.histograms.values.is_empty() {
                histograms.insert(labels.metric_name().to_owned());
            }
            let times = block.timestamps_ms.iter().chain(&block.histograms.timestamps_ms);
            let mut ends_ms: Vec<_> = times.map(|t| window_end(*t, HOUR_MS)).collect();
            ends_ms.sort_unstable();
            self.charge.grow(size_of_val(&ends_ms[..]) + labels.encoded().len())?;
            hours.insert(labels.clone(), ends_ms);
        }
        Ok((hours, histograms))
    }

    /// Removes from `hours` those that have data of `tier`, and returns them.
    async fn take_finer(&mut self, hours: &mut Hours, tier: Tier) -> Result<Hours, SourceError> {
        let mut taken = Hours::new();
        let Some(range) = extent(hours.values()) else { return Ok(taken) };
        for (labels, finer) in self.hours(tier, range).await?.0 {
            let Some(ends_ms) = hours.get_mut(&labels) else { continue };
            let is_finer = |end_ms: &mut TimestampMs| finer.binary_search(end_ms).is_ok();
            taken.insert(labels, ends_ms.extract_if(.., is_finer).collect());
        }
        hours.retain(|_, ends_ms| !ends_ms.is_empty());
        taken.retain(|_, ends_ms| !ends_ms.is_empty());
        Ok(taken)
    }

    /// Compares the series of `hours` with the deduplicated ones. Unlike Thanos' flags, these pass any proxy.
    async fn find_replica_labels(&mut self, hours: &Hours) -> Result<(), SourceError> {
        let Some(range) = extent(hours.values()) else { return Ok(()) };
        let query = WindowQuery::over_time("last_over_time", HOUR_MS, Tier::OneHour);
        let query = WindowQuery { deduplicates: true, ..query };
        let fetched = query.run(self.api, self.request.matchers, range).await?;
        self.note(&fetched);
        let (all, kept) = (label_names(hours.keys()), label_names(fetched.labels().iter()));
        self.replica_labels = all.difference(&kept).map(|name| (*name).to_owned()).collect();
        // Otherwise, the label of a series that has disappeared would count as a replica label.
        if hours.keys().any(|it| fetched.labels().binary_search(&self.merged(it)).is_err()) {
            return Err(SourceError::Unavailable(SERIES_CHANGED.to_owned()));
        }
        Ok(())
    }

    /// The labels that the raw samples of a replica have.
    fn merged(&self, labels: &Labels) -> Labels {
        labels.retain(|name| !self.replica_labels.contains(name))
    }

    async fn read_metric(
        &mut self,
        name: &str,
        has_histograms: bool,
        tier: Tier,
        hours: &Hours,
    ) -> Result<(), SourceError> {
        let series: Vec<_> = hours.iter().filter(|it| it.0.metric_name() == name).collect();
        let Some(range) = extent(series.iter().map(|it| it.1)) else { return Ok(()) };
        let width_ms = tier.resolution_ms().unwrap_or(HOUR_MS);
        let count = (format!("count_values without () (\"{COUNT_LABEL}\", "), ")".to_owned());
        let rate = ("irate(".to_owned(), format!("[{}ms])", 2 * width_ms));
        let mut queries = vec![
            // Two chunks can each have a part of an hour.
            WindowQuery { around: count, step_ms: FINEST_MS, tier, deduplicates: false },
            WindowQuery::over_time("sum_over_time", width_ms, tier),
            WindowQuery { around: rate, step_ms: width_ms, tier, deduplicates: false },
        ];
        // Thanos fails a request for extremes if it meets a histogram.
        if !has_histograms {
            let extremes = ["min_over_time", "max_over_time"];
            queries.extend(extremes.map(|it| WindowQuery::over_time(it, width_ms, tier)));
        }
        let matchers = [self.request.matchers, &[Matcher::equal(METRIC_NAME, name)]].concat();
        let mut runs = vec![];
        for query in &queries {
            runs.push(query.run(self.api, &matchers, range));
        }
        let fetched = try_join_all(runs).await?;
        fetched.iter().for_each(|it| self.note(it));
        let mut responses = Responses::new(&fetched, width_ms, self.api.account)?;
        if has_histograms {
            self.builder.warn(ESTIMATED_HISTOGRAMS);
        }
        for (replica, (labels, ends_ms)) in series.into_iter().enumerate() {
            self.api.account.check()?;
            let merged = self.merged(labels);
            if !self.builder.begin(merged)? {
                continue;
            }
            let windows = responses.windows(labels)?;
            if has_histograms && windows.has_floats() {
                self.builder.warn(&mixed_kinds(name));
            }
            for run in ends_ms.chunk_by(|a, b| a + HOUR_MS == *b) {
                for columns in windows.columns(run[0] - HOUR_MS, run[run.len() - 1]) {
                    self.builder.push_replica_columns(replica, tier, columns.each_ref())?;
                }
            }
        }
        Ok(())
    }

    fn note(&mut self, fetched: &FetchedSeries) {
        self.response_bytes += fetched.response_bytes;
        // Annotations are about these queries, which the user has not written. The API marks them only by this prefix.
        let warnings = fetched.warnings.iter().filter(|it| !it.starts_with("PromQL "));
        warnings.for_each(|warning| self.builder.warn(warning));
    }
}

impl WindowQuery {
    /// The range omits a millisecond, so that servers whose ranges include their start do not read the previous window.
    fn over_time(function: &str, width_ms: i64, tier: Tier) -> Self {
        let around = (format!("{function}("), format!("[{}ms])", width_ms - 1));
        Self { around, step_ms: width_ms, tier, deduplicates: false }
    }

    /// Runs it for the windows of `range`, which consists of whole hours.
    async fn run(
        &self,
        api: Api<'_>,
        matchers: &[Matcher],
        range: TimeRange,
    ) -> Result<FetchedSeries, SourceError> {
        let Self { around: (before, after), step_ms, tier, deduplicates } = self;
        let mut reader = MatrixReader::new(SampleRequest {
            matchers: &[],
            range: TimeRange::ALL,
            reads_samples: true,
            resolution: Tier::Raw,
            account: api.account,
        });
        // A query frontend rounds the steps down to the ends of the previous windows, so there is one more.
        let last_ms = range.end_ms + step_ms;
        let (sets, mut start_ms) = ([matchers.to_vec()], range.start_ms + step_ms - 1);
        while start_ms <= last_ms {
            let end_ms = last_ms.min(start_ms + (STEPS_MAX - 1) * step_ms);
            let parameters = |selectors: Vec<String>| {
                let mut parameters = vec![
                    ("query", format!("{before}{}{after}", selectors.concat())),
                    ("start", seconds(start_ms)),
                    ("end", seconds(end_ms)),
                    ("step", (step_ms / 1000).to_string()),
                    ("lookback_delta", format!("{}ms", step_ms - 1)),
                    ("max_source_resolution", format!("{}ms", tier.resolution_ms().unwrap_or(0))),
                ];
                parameters.extend((!*deduplicates).then(|| ("dedup", "false".to_owned())));
                parameters
            };
            if let Some(response) =
                api.select(Method::POST, "query_range", &sets, parameters).await?
            {
                reader.read(api, response).await?;
            }
            start_ms = end_ms + step_ms;
        }
        reader.finish()
    }
}

fn label_names<'a>(series: impl Iterator<Item = &'a Labels>) -> BTreeSet<&'a str> {
    series.flat_map(Labels::iter).map(|(name, _)| name).collect()
}

/// From the start of the first of these hours to the last millisecond of the last one.
fn extent<'a>(series: impl Iterator<Item = &'a Vec<TimestampMs>> + Clone) -> Option<TimeRange> {
    let first_ms = series.clone().filter_map(|ends_ms| ends_ms.first()).min()?;
    let last_ms = series.filter_map(|ends_ms| ends_ms.last()).max()?;
    Some(TimeRange::new(first_ms - HOUR_MS, last_ms - 1))
}

/// The end of the window that a step at `t` has read.
const fn window_end(t: TimestampMs, width_ms: i64) -> TimestampMs {
    t + (-t).rem_euclid(width_ms)
}

fn seconds(t: TimestampMs) -> String {
    format!("{}.{:03}", t / 1000, t % 1000)
}

#[cfg(test)]
mod tests;
