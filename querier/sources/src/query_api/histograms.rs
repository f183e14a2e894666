//! Reconstructs native histograms from JSON, which has the bounds of populated buckets but no schema.
//!
//! A change of layout looks like a counter reset, and costs resolution in a sum. So what a sample does not show is taken
//! from its neighbors: schema and zero threshold from its series, custom bounds from all series of its metric.
//!
//! Invariant: every populated bucket keeps its bounds and its count.

use std::collections::BTreeMap;
use std::sync::Arc;

use model::histogram::{
    BucketSpan, CUSTOM_SCHEMA, SCHEMA_MAX, SCHEMA_MIN, Side, exponential_bound,
};
use model::{Histogram, Labels, TimestampMs};
use promql::account::Account;
use serde::Deserialize;

use super::json::{Float, Time};
use crate::charge::Charge;
use crate::{FetchedSeriesBuilder, SourceError};

/// The boundary rules of negative buckets and of the zero bucket. The first custom bucket is also closed.
const RIGHT_OPEN: u8 = 1;
const CLOSED: u8 = 3;

/// The most custom bounds that samples share. Each chunk repeats them.
const SHARED_BOUNDS_MAX: usize = 1024;

#[derive(Deserialize)]
pub(super) struct JsonHistogram {
    count: Float,
    sum: Float,
    #[serde(default)]
    buckets: Vec<JsonBucket>,
}

/// Written as an array.
#[derive(Deserialize)]
struct JsonBucket {
    rule: u8,
    lower: Float,
    upper: Float,
    count: Float,
}

struct Sample {
    t: TimestampMs,
    json: JsonHistogram,
    /// `None` if no exponential schema has its buckets.
    exponential: Option<Histogram>,
}

/// Holds the series whose layout depends on others until the response is complete.
pub(super) struct HistogramLayouts {
    by_metric: BTreeMap<String, Vec<(Labels, Vec<Sample>)>>,
    charge: Charge,
}

impl HistogramLayouts {
    pub(super) fn new(account: &Account) -> Self {
        Self { by_metric: BTreeMap::new(), charge: Charge::new(account) }
    }

    /// Adds the histograms of the builder's current series.
    pub(super) fn push(
        &mut self,
        labels: Labels,
        histograms: Vec<(Time, JsonHistogram)>,
        builder: &mut FetchedSeriesBuilder,
    ) -> Result<(), SourceError> {
        if histograms.is_empty() {
            return Ok(());
        }
        let samples = fit_exponential(histograms);
        if samples.iter().all(|it| it.exponential.is_some())
            && !samples.iter().all(Sample::may_be_custom)
        {
            let histograms: Vec<_> =
                samples.into_iter().filter_map(|it| Some((it.t, it.exponential?))).collect();
            return builder.push_samples(&[], &[], &histograms);
        }
        let buckets: usize = samples.iter().map(|it| it.json.buckets.len()).sum();
        self.charge.grow(size_of_val(&*samples) + 2 * buckets * size_of::<JsonBucket>())?;
        self.by_metric.entry(labels.metric_name().to_owned()).or_default().push((labels, samples));
        Ok(())
    }

    pub(super) fn finish(self, builder: &mut FetchedSeriesBuilder) -> Result<(), SourceError> {
        for series in self.by_metric.values() {
            let all = series.iter().flat_map(|(_, samples)| samples);
            let has_custom = all.clone().any(|it| it.exponential.is_none());
            let of_metric = bounds(all);
            for (labels, samples) in series {
                let histograms =
                    convert(samples, has_custom.then_some(&of_metric)).ok_or_else(|| {
                        SourceError::invalid(format!(
                            "histogram buckets overlap or are out of order, in series {labels}"
                        ))
                    })?;
                builder.begin(labels.clone())?;
                builder.push_samples(&[], &[], &histograms)?;
            }
        }
        Ok(())
    }
}

/// The histograms of a series. `of_metric` is given if some series of its metric has custom buckets.
fn convert(
    samples: &[Sample],
    of_metric: Option<&Arc<[f64]>>,
) -> Option<Vec<(TimestampMs, Histogram)>> {
    let fits = |bounds: &Arc<[f64]>| {
        let mut custom = samples.iter().filter(|it| it.may_be_custom());
        bounds.len() <= SHARED_BOUNDS_MAX && custom.all(|it| it.json.custom(bounds).is_some())
    };
    let shared =
        of_metric.and_then(|it| [Arc::clone(it), bounds(samples.iter())].into_iter().find(fits));
    let histogram = |sample: &Sample| match &shared {
        _ if of_metric.is_none() || !sample.may_be_custom() => sample.exponential.clone(),
        Some(shared) => sample.json.custom(shared),
        None => sample.json.custom(&bounds(std::iter::once(sample))),
    };
    samples.iter().map(|sample| Some((sample.t, histogram(sample)?))).collect()
}

/// The finite bounds of the samples that may have custom buckets.
fn bounds<'a>(samples: impl Iterator<Item = &'a Sample>) -> Arc<[f64]> {
    let buckets = samples.filter(|it| it.may_be_custom()).flat_map(|it| &it.json.buckets);
    let mut bounds: Vec<f64> =
        buckets.flat_map(|it| [it.lower.0, it.upper.0]).filter(|it| it.is_finite()).collect();
    bounds.sort_unstable_by(f64::total_cmp);
    bounds.dedup();
    bounds.into()
}

/// Samples at the beginning take the first layout that the series shows, and later ones the previous layout.
fn fit_exponential(histograms: Vec<(Time, JsonHistogram)>) -> Vec<Sample> {
    let all = || histograms.iter().map(|(_, json)| json);
    let mut threshold = all().find_map(JsonHistogram::zero_threshold).unwrap_or(0.0);
    // The finest schema does not reduce the resolution of a sum.
    let mut schema = all().find_map(|it| it.outermost()?.schema()).unwrap_or(SCHEMA_MAX);
    let samples = histograms.into_iter().map(|(Time(t), json)| {
        threshold = json.zero_threshold().unwrap_or(threshold);
        let mut schemas = std::iter::once(schema).chain((SCHEMA_MIN..=SCHEMA_MAX).rev());
        let exponential = schemas.find_map(|schema| json.exponential(schema, threshold));
        if let Some(histogram) = &exponential {
            (schema, threshold) = (histogram.schema, histogram.zero_threshold);
        }
        Sample { t, json, exponential }
    });
    samples.collect()
}

impl Sample {
    /// Powers of two are plausible custom bounds; their roots are not.
    fn may_be_custom(&self) -> bool {
        self.exponential.as_ref().is_none_or(|it| {
            it.negative.is_empty()
                && it.zero_count == 0.0
                && (it.schema <= 0 || it.positive.is_empty())
        })
    }
}

impl JsonHistogram {
    fn outermost(&self) -> Option<&JsonBucket> {
        let buckets = self.buckets.iter().filter(|it| it.rule != CLOSED);
        buckets.max_by(|a, b| a.magnitudes().1.total_cmp(&b.magnitudes().1))
    }

    /// It shows in a populated zero bucket, or in a bucket that the zero bucket overlaps.
    fn zero_threshold(&self) -> Option<f64> {
        if let Some(zero) = self.buckets.iter().find(|it| it.is_zero()) {
            return Some(zero.upper.0);
        }
        let schema = self.outermost()?.schema()?;
        let inner = self.buckets.iter().map(|it| it.magnitudes().0).min_by(f64::total_cmp)?;
        (inner > 0.0 && index_of(inner, schema).is_none()).then_some(inner)
    }

    fn exponential(&self, schema: i32, mut zero_threshold: f64) -> Option<Histogram> {
        let others = || self.buckets.iter().filter(|it| !it.is_zero());
        let zero_count = self.buckets.iter().find(|it| it.is_zero()).map(|it| it.count.0);
        if zero_count.is_none() && others().any(|it| it.magnitudes().0 < zero_threshold) {
            zero_threshold = 0.0;
        }
        let indexed = |it: &JsonBucket| Some((it.index(schema, zero_threshold)?, it.count.0));
        Some(Histogram {
            schema,
            zero_threshold,
            zero_count: zero_count.unwrap_or(0.0),
            positive: side(others().filter(|it| it.rule != RIGHT_OPEN).map(indexed))?,
            negative: side(others().rev().filter(|it| it.rule == RIGHT_OPEN).map(indexed))?,
            ..self.totals()
        })
    }

    /// `None` unless each bucket is between adjacent `bounds`.
    fn custom(&self, bounds: &Arc<[f64]>) -> Option<Histogram> {
        let layout =
            Histogram { schema: CUSTOM_SCHEMA, custom_bounds: Arc::clone(bounds), ..self.totals() };
        let positive = side(self.buckets.iter().map(|it| {
            let index = i32::try_from(bounds.partition_point(|bound| *bound < it.upper.0)).ok()?;
            let fits = (layout.bound(index - 1), layout.bound(index)) == (it.lower.0, it.upper.0);
            fits.then_some((index, it.count.0))
        }))?;
        Some(Histogram { positive, ..layout })
    }

    fn totals(&self) -> Histogram {
        Histogram { count: self.count.0, sum: self.sum.0, ..Histogram::default() }
    }
}

impl JsonBucket {
    fn is_zero(&self) -> bool {
        self.rule == CLOSED
            && self.lower.0 == -self.upper.0
            && (0.0..f64::INFINITY).contains(&self.upper.0)
    }

    /// The bound that is nearer to zero and the other one, mirrored for a negative bucket.
    fn magnitudes(&self) -> (f64, f64) {
        if self.rule == RIGHT_OPEN {
            (-self.upper.0, -self.lower.0)
        } else {
            (self.lower.0, self.upper.0)
        }
    }

    fn schema(&self) -> Option<i32> {
        (SCHEMA_MIN..=SCHEMA_MAX).rev().find(|schema| self.index(*schema, 0.0).is_some())
    }

    fn index(&self, schema: i32, zero_threshold: f64) -> Option<i32> {
        let (inner, outer) = self.magnitudes();
        let index = index_of(outer, schema)?;
        let whole = exponential_bound(index - 1, schema);
        (inner == whole || inner == whole.max(zero_threshold)).then_some(index)
    }
}

/// The bucket of `schema` whose upper bound is `bound`.
fn index_of(bound: f64, schema: i32) -> Option<i32> {
    if bound.is_nan() || bound <= 0.0 {
        return None;
    }
    #[expect(clippy::cast_possible_truncation, reason = "it is rounded, and below 2^19")]
    let finite = (bound.min(f64::MAX).log2() * 2_f64.powi(schema)).round() as i32;
    let index = finite + i32::from(bound.is_infinite());
    (exponential_bound(index, schema) == bound).then_some(index)
}

/// `None` unless all buckets have an index, and these ascend.
fn side(buckets: impl Iterator<Item = Option<(i32, f64)>>) -> Option<Side> {
    let (mut side, mut next) = (Side::default(), 0);
    for bucket in buckets {
        let (index, count) = bucket?;
        match side.spans.last_mut() {
            Some(_) if index < next => return None,
            Some(span) if index == next => span.length += 1,
            _ => side.spans.push(BucketSpan { offset: index - next, length: 1 }),
        }
        side.counts.push(count);
        next = index + 1;
    }
    Some(side)
}
