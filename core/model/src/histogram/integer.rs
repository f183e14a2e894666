//! Histograms with integer counts, as clients send them: each bucket as the difference to the one
//! before it (remote write 1.0, `prompb.Histogram`).

use std::sync::Arc;

use super::check::{SideName, check_counts};
use super::{BucketSpan, Histogram, HistogramError, ResetHint, Side};

/// One side of zero; the first delta is the first bucket's count.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct DeltaSide {
    /// Which bucket indexes are present.
    pub spans: Vec<BucketSpan>,
    /// Count of each bucket less that of the one before, also across spans.
    pub deltas: Vec<i64>,
}

/// A histogram with integer counts. Its fields mean what [`Histogram`]'s mean.
#[derive(Debug, Clone, PartialEq, Default)]
pub struct IntegerHistogram {
    /// What is known about a reset.
    pub hint: ResetHint,
    /// Resolution.
    pub schema: i32,
    /// Upper bound of the zero bucket.
    pub zero_threshold: f64,
    /// Observations in the zero bucket.
    pub zero_count: u64,
    /// All observations.
    pub count: u64,
    /// Sum of the observed values.
    pub sum: f64,
    /// Buckets above zero, or all custom buckets.
    pub positive: DeltaSide,
    /// Buckets below zero.
    pub negative: DeltaSide,
    /// Upper bounds of custom buckets.
    pub custom_bounds: Arc<[f64]>,
}

/// Replaces `counts` with the absolute counts of `deltas`, and returns their sum.
fn accumulate(
    deltas: &[i64],
    counts: &mut Vec<f64>,
    name: SideName,
) -> Result<u64, HistogramError> {
    let (mut count, mut total, mut signs) = (0_i64, 0_u64, 0_i64);
    counts.clear();
    counts.extend(deltas.iter().map(|delta| {
        count = count.wrapping_add(*delta);
        total = total.saturating_add(count.cast_unsigned());
        signs |= count;
        count as f64
    }));
    if signs < 0 {
        check_counts(counts, name)?;
    }
    Ok(total)
}

impl DeltaSide {
    /// The inverse of [`accumulate`]; `None` when a count is not whole.
    fn of_side(side: &Side) -> Option<(Self, u64)> {
        let (mut before, mut total) = (0_i64, 0_u64);
        let mut deltas = Vec::with_capacity(side.counts.len());
        for count in &side.counts {
            let count = to_whole(*count)?;
            total = total.saturating_add(count);
            deltas.push(count.cast_signed() - before);
            before = count.cast_signed();
        }
        Some((Self { spans: side.spans.clone(), deltas }, total))
    }
}

impl IntegerHistogram {
    /// The same histogram with float counts, which are exact up to 2^53, and at a resolution that is
    /// in use.
    ///
    /// # Errors
    /// When it is not valid. Unlike floats, integers must add up: the count is the number of
    /// observations in buckets, or more of them if the sum is NaN.
    pub fn into_float(self) -> Result<Histogram, HistogramError> {
        let mut histogram = Histogram {
            hint: self.hint,
            schema: self.schema,
            zero_threshold: self.zero_threshold,
            zero_count: 0.0,
            count: 0.0,
            sum: self.sum,
            positive: Side { spans: self.positive.spans, counts: Vec::new() },
            negative: Side { spans: self.negative.spans, counts: Vec::new() },
            custom_bounds: self.custom_bounds,
        };
        let (positive, negative) = (&self.positive.deltas, &self.negative.deltas);
        histogram.set_integer_counts(self.count, self.zero_count, positive, negative)?;
        Ok(histogram)
    }
}

impl Histogram {
    /// [`IntegerHistogram::into_float`] in place, for a histogram that has all fields except for its counts.
    ///
    /// # Errors
    /// As [`IntegerHistogram::into_float`].
    pub fn set_integer_counts(
        &mut self,
        count: u64,
        zero_count: u64,
        positive_deltas: &[i64],
        negative_deltas: &[i64],
    ) -> Result<(), HistogramError> {
        let name = if self.is_custom() { SideName::Custom } else { SideName::Positive };
        let above = accumulate(positive_deltas, &mut self.positive.counts, name)?;
        let below = accumulate(negative_deltas, &mut self.negative.counts, SideName::Negative)?;
        (self.count, self.zero_count) = (to_float(count), to_float(zero_count));
        self.fit_resolution()?;
        self.validate()?;
        let found = above.saturating_add(below).saturating_add(zero_count);
        match self.sum.is_nan() {
            true if found > count => Err(HistogramError::CountNotBigEnough { found, count }),
            false if found != count => Err(HistogramError::CountMismatch { found, count }),
            _ => Ok(()),
        }
    }

    /// The same histogram with integer counts. Only those have one whose counts are whole, at most
    /// 2^53, and add up as [`IntegerHistogram::into_float`] wants it: what was counted, not computed.
    #[must_use]
    pub fn to_integer(&self) -> Option<IntegerHistogram> {
        let (positive, above) = DeltaSide::of_side(&self.positive)?;
        let (negative, below) = DeltaSide::of_side(&self.negative)?;
        let (count, zero_count) = (to_whole(self.count)?, to_whole(self.zero_count)?);
        let found = above.saturating_add(below).saturating_add(zero_count);
        let adds_up = if self.sum.is_nan() { found <= count } else { found == count };
        adds_up.then(|| IntegerHistogram {
            hint: self.hint,
            schema: self.schema,
            zero_threshold: self.zero_threshold,
            zero_count,
            count,
            sum: self.sum,
            positive,
            negative,
            custom_bounds: Arc::clone(&self.custom_bounds),
        })
    }
}

/// The integer that a count is, if it is one.
fn to_whole(count: f64) -> Option<u64> {
    /// Up to here every integer is a float.
    const EXACT_MAX: f64 = 9_007_199_254_740_992.0;
    if !(0.0..=EXACT_MAX).contains(&count) || count.trunc() != count {
        return None;
    }
    #[expect(
        clippy::cast_possible_truncation,
        clippy::cast_sign_loss,
        reason = "a whole number from 0 to 2^53"
    )]
    let whole = count as u64;
    Some(whole)
}

#[expect(clippy::cast_precision_loss, reason = "counts beyond 2^53 round, as in Prometheus")]
const fn to_float(count: u64) -> f64 {
    count as f64
}
