//! Shares of what native histograms come to.

use std::sync::Arc;

use model::histogram::ResetHint;
use model::rollup::{HistogramRollup, SampleRollup as _};
use model::{Histogram, TimestampMs};

use super::{Share, Shares};

impl Shares for HistogramRollup {
    fn cut_at(&self, cut_ms: TimestampMs) -> (Self, Self) {
        let share = Share::before(cut_ms, self.times_ms());
        let count = share.of_samples(self.count);
        let growth = growth(self).map(|growth| scaled(&growth, share.0));
        let sum = self.sum.as_ref().map(|sum| scaled(sum, count as f64 / self.count as f64));
        let (resets, changes) = (share.of(self.resets), share.of(self.changes));
        let behind = self.count.saturating_sub(count);
        let corrections = growth.as_ref().and_then(|growth| {
            let lost = scaled(growth, -1.0);
            self.corrections.as_ref().map_or_else(|| Some(lost.clone()), |all| added(&lost, all))
        });
        // It stands on both sides of the cut, where nothing happens.
        let hint = match self.first.hint {
            ResetHint::Gauge => ResetHint::Gauge,
            _ => ResetHint::NotReset,
        };
        let after = Self {
            count: behind,
            first_ms: if behind == 1 { self.last_ms } else { cut_ms + 1 },
            first: Arc::new(Histogram { hint, ..Histogram::clone(&self.first) }),
            sum: sum
                .as_ref()
                .zip(self.sum.as_ref())
                .and_then(|(sum, all)| {
                    let less = scaled(sum, -1.0);
                    added(&Histogram { hint: all.hint, ..less }, all)
                })
                .map(Arc::new),
            corrections: corrections.map(Arc::new),
            resets: self.resets - resets,
            changes: self.changes - changes,
            ..self.clone()
        };
        let before = Self {
            count,
            last_ms: cut_ms,
            last: Arc::clone(&self.first),
            sum: sum.map(Arc::new),
            corrections: growth.map(Arc::new),
            resets,
            changes,
            is_stale: false,
            ..self.clone()
        };
        (before, after)
    }
}

/// What a counter has grown by; `None` where histograms do not add up.
fn growth(of: &HistogramRollup) -> Option<Histogram> {
    of.sum.as_ref()?;
    let growth = added(&scaled(&of.first, -1.0), &of.last)?;
    of.corrections.as_ref().map_or_else(|| Some(growth.clone()), |lost| added(&growth, lost))
}

fn scaled(histogram: &Histogram, factor: f64) -> Histogram {
    let mut scaled = histogram.clone();
    scaled.mul(factor);
    scaled
}

fn added(one: &Histogram, other: &Histogram) -> Option<Histogram> {
    let mut sum = one.clone();
    sum.add(other).ok()?;
    Some(sum)
}
