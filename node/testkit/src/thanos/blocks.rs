//! The blocks of a test store, laid out and selected as in Thanos 0.41.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use model::histogram::ResetHint;
use model::{Histogram, Labels, MatchOp, Matcher, TimestampMs};
use proto::thanos as pb;
use proto::thanos::label_matcher::Type as MatcherType;
use tonic::Status;

use super::{pairs, series};

/// The first resolution of downsampled blocks.
pub const FIVE_MINUTES_MS: i64 = 300_000;
/// The second resolution of downsampled blocks.
pub const ONE_HOUR_MS: i64 = 3_600_000;

const RESOLUTIONS_MS: [i64; 3] = [ONE_HOUR_MS, FIVE_MINUTES_MS, 0];
/// Thanos puts up to 140 windows into a chunk, but Varve's encoder stops at 120 samples.
const CHUNK_WINDOWS_MAX: usize = 100;

/// The raw samples of a series, without external labels.
#[derive(Debug, Clone, Default)]
pub struct TestSeries {
    labels: String,
    floats: Vec<(TimestampMs, f64)>,
    histograms: Vec<(TimestampMs, Histogram)>,
}

/// A block of one resolution.
#[derive(Debug, Clone)]
pub struct TestBlock {
    pub(super) external_labels: Vec<pb::Label>,
    pub(super) range: Range<TimestampMs>,
    resolution_ms: i64,
    series: Vec<pb::Series>,
}

impl TestSeries {
    /// Labels are written as `a=1,b=2`.
    pub fn floats(labels: &str, samples: impl IntoIterator<Item = (TimestampMs, f64)>) -> Self {
        Self { labels: labels.into(), floats: samples.into_iter().collect(), ..Self::default() }
    }

    /// Histograms can be downsampled only if they all have the same spans.
    pub fn histograms(
        labels: &str,
        samples: impl IntoIterator<Item = (TimestampMs, Histogram)>,
    ) -> Self {
        Self { labels: labels.into(), histograms: samples.into_iter().collect(), ..Self::default() }
    }

    pub(super) fn first_ms(&self) -> Option<TimestampMs> {
        let float = self.floats.first().map(|it| it.0);
        float.into_iter().chain(self.histograms.first().map(|it| it.0)).min()
    }

    fn encode(&self, resolution_ms: i64, range: &Range<TimestampMs>) -> pb::Series {
        let (mut floats, mut histograms) = (self.floats.clone(), self.histograms.clone());
        floats.retain(|(t, value)| range.contains(t) && (resolution_ms == 0 || !value.is_nan()));
        histograms.retain(|(t, it)| range.contains(t) && (resolution_ms == 0 || !it.sum.is_nan()));
        if resolution_ms == 0 {
            return series(&self.labels, floats, &histograms);
        }
        let mut chunks = downsample(&floats, resolution_ms, float_aggregates);
        chunks.extend(downsample(&histograms, resolution_ms, histogram_aggregates));
        pb::Series { labels: pairs(&self.labels), chunks }
    }
}

impl TestBlock {
    /// Has the samples in `range`, which are downsampled unless `resolution_ms` is 0.
    pub fn new(
        external_labels: &str,
        resolution_ms: i64,
        range: Range<TimestampMs>,
        series: &[TestSeries],
    ) -> Self {
        assert!(RESOLUTIONS_MS.contains(&resolution_ms), "Thanos has no such resolution");
        let series = series.iter().map(|it| it.encode(resolution_ms, &range)).collect();
        let mut external_labels = pairs(external_labels);
        external_labels.sort_by(|a, b| a.name.cmp(&b.name));
        Self { external_labels, range, resolution_ms, series }
    }
}

/// The timestamp of a window, and its samples.
type Window<'a, T> = (TimestampMs, &'a [(TimestampMs, T)]);

fn downsample<T>(
    samples: &[(TimestampMs, T)],
    resolution_ms: i64,
    aggregate: fn(&[Window<'_, T>]) -> pb::TimedChunk,
) -> Vec<pb::TimedChunk> {
    let end = |t: TimestampMs| t - t.rem_euclid(resolution_ms) + resolution_ms - 1;
    let windows = samples.chunk_by(|a, b| end(a.0) == end(b.0));
    let mut windows: Vec<_> = windows.map(|samples| (end(samples[0].0), samples)).collect();
    let mut chunks = vec![];
    for batch in windows.chunks_mut(CHUNK_WINDOWS_MAX) {
        let last = batch.len() - 1;
        let max_time = batch[last].1.last().expect("a window has samples").0;
        batch[last].0 = max_time;
        let count = xor(batch.iter().map(|(t, samples)| (*t, samples.len() as f64)));
        chunks.push(pb::TimedChunk { min_time: batch[0].0, max_time, count, ..aggregate(batch) });
    }
    chunks
}

fn float_aggregates(windows: &[Window<'_, f64>]) -> pb::TimedChunk {
    let fold = |combine: fn(f64, f64) -> f64| {
        xor(windows.iter().map(|(t, samples)| {
            (*t, samples[1..].iter().map(|it| it.1).fold(samples[0].1, combine))
        }))
    };
    let first = windows[0].1[0];
    let (mut counter, mut total, mut last) = (vec![first], first.1, first);
    for (t, samples) in windows {
        for sample in *samples {
            total += if sample.1 < last.1 { sample.1 } else { sample.1 - last.1 };
            last = *sample;
        }
        counter.push((*t, total));
    }
    counter.push(last);
    let (sum, min, max) = (fold(|a, b| a + b), fold(f64::min), fold(f64::max));
    pb::TimedChunk { sum, min, max, counter: xor(counter), ..pb::TimedChunk::default() }
}

fn histogram_aggregates(windows: &[Window<'_, Histogram>]) -> pb::TimedChunk {
    const SAME_KIND: &str = "the histograms have the same kind of buckets";
    let mut last = &windows[0].1[0].1;
    let is_gauge = last.hint == ResetHint::Gauge;
    let (mut sums, mut totals, mut total) = (vec![], vec![], last.clone());
    for (t, samples) in windows {
        let mut sum = samples[0].1.clone();
        for (_, sample) in &samples[1..] {
            sum.add(sample).expect(SAME_KIND);
        }
        for (_, sample) in *samples {
            total.add(sample).expect(SAME_KIND);
            if is_gauge || std::ptr::eq(sample, last) || !sample.is_reset_after(last) {
                total.sub(last).expect(SAME_KIND);
            }
            last = sample;
        }
        sum.hint = ResetHint::Gauge;
        total.hint = if is_gauge { ResetHint::Gauge } else { ResetHint::Unknown };
        sums.push((*t, sum));
        totals.push((*t, total.clone()));
    }
    let (sum, counter) = (float_histograms(sums), float_histograms(totals));
    pb::TimedChunk { sum, counter, ..pb::TimedChunk::default() }
}

fn xor(samples: impl IntoIterator<Item = (TimestampMs, f64)>) -> Option<pb::Chunk> {
    series("", samples, &[]).chunks.swap_remove(0).raw
}

fn float_histograms(mut samples: Vec<(TimestampMs, Histogram)>) -> Option<pb::Chunk> {
    // A fractional count selects the float encoding for all chunks, and the reset gives it a chunk of its own.
    let fractional = Histogram { hint: ResetHint::Reset, count: 0.5, ..Histogram::default() };
    samples.push((TimestampMs::MAX, fractional));
    let mut chunks = series("", [], &samples).chunks;
    assert_eq!(chunks.len(), 2, "downsampled histograms need the same spans");
    chunks.swap_remove(0).raw
}

/// The matching series with all their aggregates, sorted by labels.
pub(super) fn select(
    blocks: &[TestBlock],
    request: &pb::SeriesRequest,
    is_gateway: bool,
) -> Result<Vec<pb::Series>, Status> {
    let matchers = request.matchers.iter().map(matcher).collect::<Result<Vec<_>, _>>()?;
    let streams: BTreeSet<_> = blocks.iter().map(|it| labels(&it.external_labels)).collect();
    let mut found = BTreeMap::<Labels, Vec<pb::TimedChunk>>::new();
    for external in &streams {
        let (on_external, on_stored): (Vec<_>, Vec<_>) =
            matchers.iter().cloned().partition(|it| external.get(it.name()).is_some());
        if !model::matcher::satisfies(external, &on_external) || on_stored.is_empty() && is_gateway
        {
            continue;
        }
        if on_stored.is_empty() {
            return Err(Status::invalid_argument(
                "no matchers specified (excluding external labels)",
            ));
        }
        let stream = blocks.iter().filter(|it| labels(&it.external_labels) == *external);
        let mut stream: Vec<_> = stream.collect();
        stream.sort_by_key(|it| it.range.start);
        let too_coarse = RESOLUTIONS_MS.partition_point(|it| *it > request.max_resolution_window);
        let chosen =
            choose(&stream, request.min_time, request.max_time, &RESOLUTIONS_MS[too_coarse..]);
        for series in chosen.into_iter().flat_map(|block| &block.series) {
            let stored = labels(&series.labels);
            if model::matcher::satisfies(&stored, &on_stored) {
                let all = Labels::from_pairs(stored.iter().chain(external.iter()));
                found.entry(all).or_default().extend(series.chunks.iter().cloned());
            }
        }
    }
    let found = found.into_iter().filter_map(|(labels, mut chunks)| {
        chunks.retain(|it| it.min_time <= request.max_time && it.max_time >= request.min_time);
        chunks.sort_by_key(|it| it.min_time);
        chunks.dedup();
        let label =
            |(name, value): (&str, &str)| pb::Label { name: name.into(), value: value.into() };
        let labels = labels.iter().map(label).collect();
        (!chunks.is_empty()).then_some(pb::Series { labels, chunks })
    });
    Ok(found.collect())
}

/// The blocks of the first resolution, and finer ones in their gaps.
fn choose<'a>(
    stream: &[&'a TestBlock],
    min_ms: TimestampMs,
    max_ms: TimestampMs,
    resolutions_ms: &[i64],
) -> Vec<&'a TestBlock> {
    let Some((resolution_ms, finer)) = resolutions_ms.split_first() else { return vec![] };
    let (mut chosen, mut start_ms) = (vec![], min_ms);
    for block in stream.iter().filter(|it| it.resolution_ms == *resolution_ms) {
        if min_ms <= max_ms && block.range.end > min_ms && block.range.start <= max_ms {
            chosen.extend(choose(stream, start_ms, block.range.start.saturating_sub(1), finer));
            chosen.push(*block);
            start_ms = block.range.end;
        }
    }
    chosen.extend(choose(stream, start_ms, max_ms, finer));
    chosen
}

fn labels(labels: &[pb::Label]) -> Labels {
    Labels::from_pairs(labels.iter().map(|it| (&it.name, &it.value)))
}

fn matcher(matcher: &pb::LabelMatcher) -> Result<Matcher, Status> {
    let op = match matcher.r#type() {
        MatcherType::Eq => MatchOp::Equal,
        MatcherType::Neq => MatchOp::NotEqual,
        MatcherType::Re => MatchOp::Regex,
        MatcherType::Nre => MatchOp::NotRegex,
    };
    Matcher::new(&matcher.name, op, &matcher.value)
        .map_err(|error| Status::invalid_argument(error.to_string()))
}
