//! Functions of neighbours: `irate`, `idelta` of the last two samples, `changes` and `resets` of
//! all pairs (`instantValue`, `funcResets`, `funcChanges`).

use std::sync::Arc;

use model::Histogram;
use model::histogram::ResetHint;

use super::MixedWindow;
use super::rate::subtract;
use super::start::Times;
use crate::kernel::annotation::{WindowAnnotation, WindowAnnotations};
use crate::row::{Cell, Value};
use crate::source::SeriesSamples;

/// The samples in the order of their times, numbers and histograms together.
struct Merged<'a> {
    samples: &'a SeriesSamples<'a>,
    number: usize,
    histogram: usize,
}

impl<'a> Merged<'a> {
    /// All samples, or the last `most` of either kind.
    fn last(samples: &'a SeriesSamples<'a>, most: usize) -> Self {
        let number = samples.values.len().saturating_sub(most);
        let histogram = samples.histograms.values.len().saturating_sub(most);
        Self { samples, number, histogram }
    }
}

impl<'a> Iterator for Merged<'a> {
    type Item = (Times, Cell<'a>);

    fn next(&mut self) -> Option<Self::Item> {
        let SeriesSamples { timestamps_ms, starts_ms, values, histograms, .. } = *self.samples;
        let number = timestamps_ms.get(self.number);
        let histogram = histograms.timestamps_ms.get(self.histogram);
        let is_number_next = match (number, histogram) {
            (Some(number), Some(histogram)) => number < histogram,
            (Some(_), None) => true,
            (None, Some(_)) => false,
            (None, None) => return None,
        };
        if is_number_next {
            let at = self.number;
            self.number += 1;
            return Some((Times::of(timestamps_ms, starts_ms, at), Cell::Number(values[at])));
        }
        let at = self.histogram;
        self.histogram += 1;
        let times = Times::of(histograms.timestamps_ms, histograms.starts_ms, at);
        Some((times, Cell::Histogram(&histograms.values[at])))
    }
}

/// `irate` and `idelta`.
pub(super) fn instant_value(
    window: &MixedWindow<'_>,
    is_rate: bool,
    annotations: &mut WindowAnnotations,
) -> Option<Value> {
    let (mut before, mut last) = (None, None);
    for sample in Merged::last(&window.samples, 2) {
        before = last.replace(sample);
    }
    let ((before, old), (now, new)) = (before?, last?);
    let sampled = (now.at_ms - before.at_ms) as f64 / 1000.0;
    match (old, new) {
        (Cell::Number(old), Cell::Number(new)) => {
            let is_reset = is_rate && (new < old || now.is_restart_after(before));
            let difference = if is_reset { new } else { new - old };
            Some(Value::Number(if is_rate { difference / sampled } else { difference }))
        }
        (Cell::Histogram(old), Cell::Histogram(new)) => {
            let are_gauges = [old, new].map(|it| it.hint == ResetHint::Gauge);
            if is_rate && are_gauges.contains(&true) {
                annotations.add(WindowAnnotation::NotACounter);
            }
            if !is_rate && are_gauges.contains(&false) {
                annotations.add(WindowAnnotation::NotAGauge);
            }
            let mut difference = Histogram::clone(new);
            if !is_rate || !(now.is_restart_after(before) || new.is_reset_after(old)) {
                subtract(&mut difference, old, annotations)?;
            }
            difference.hint = ResetHint::Gauge;
            difference.compact(0);
            if is_rate {
                difference.div(sampled);
            }
            Some(Value::Histogram(Arc::new(difference)))
        }
        _ => {
            annotations.add(WindowAnnotation::MixedTypes);
            None
        }
    }
}

/// `changes`: how often a value differs from the one before; NaN equals NaN.
pub(super) fn changes(window: &MixedWindow<'_>) -> Option<Value> {
    count(window, |(_, old), (_, new)| match (old, new) {
        (Cell::Number(old), Cell::Number(new)) => old != new && !(old.is_nan() && new.is_nan()),
        (Cell::Histogram(old), Cell::Histogram(new)) => !new.same_bits(old),
        _ => true,
    })
}

/// `resets`: how often a counter began anew; a change from a number to a histogram is a reset, too.
pub(super) fn resets(window: &MixedWindow<'_>) -> Option<Value> {
    count(window, |(before, old), (now, new)| match (old, new) {
        (Cell::Number(old), Cell::Number(new)) => new < old || now.is_restart_after(before),
        (Cell::Histogram(old), Cell::Histogram(new)) => {
            now.is_restart_after(before) || new.is_reset_after(old)
        }
        _ => true,
    })
}

/// Counts pairs of neighbours. Of samples before the window, which only an anchored one has, the
/// last one is the first one's neighbour.
fn count(
    window: &MixedWindow<'_>,
    counts: impl Fn((Times, Cell<'_>), (Times, Cell<'_>)) -> bool,
) -> Option<Value> {
    let (mut before, mut total, mut has_sample) = (None, 0_u32, false);
    for sample in Merged::last(&window.samples, usize::MAX) {
        if sample.0.at_ms > window.start_ms {
            has_sample = true;
            total += u32::from(before.is_some_and(|before| counts(before, sample)));
        }
        before = Some(sample);
    }
    has_sample.then(|| Value::Number(f64::from(total)))
}
