//! The values of a series, as scripts write them, one by one.

use promql::parse::series_notation::{self, HistogramStep, SeriesNotation, ValueRun, numbers};

use super::histogram;
use crate::engine::SampleValue;
use crate::labels::LabelSet;

pub(super) use series_notation::{metric_end, number};

/// One place of a sequence.
#[derive(Debug, Clone)]
pub enum SequenceItem {
    /// `_`: no sample.
    Missing,
    /// A sample.
    Present {
        /// Its value.
        value: SampleValue,
        /// Whether a histogram's counter reset hint was written, so that it must be compared.
        has_hint: bool,
    },
}

/// Parses a metric and its values.
pub(super) fn series(line: &str) -> Result<(LabelSet, Vec<SequenceItem>), String> {
    let series = SeriesNotation::read(line).map_err(|error| error.to_string())?;
    let mut items = Vec::new();
    for run in series.runs {
        match run {
            ValueRun::Missing { count } => {
                items.extend(std::iter::repeat_n(SequenceItem::Missing, count));
            }
            ValueRun::Numbers { first, step, count } => {
                let numbers = numbers(first, step, count);
                items.extend(numbers.map(|number| SequenceItem::of(SampleValue::Float(number))));
            }
            ValueRun::Histograms { first, step, count } => {
                histograms(first, step, count, &mut items)?;
            }
        }
    }
    Ok((LabelSet::from_pairs(series.labels), items))
}

/// The labels of a metric.
pub(super) fn labels(metric: &str) -> Result<LabelSet, String> {
    let labels = series_notation::labels(metric).map_err(|error| error.to_string())?;
    Ok(LabelSet::from_pairs(labels))
}

fn histograms(
    first: &str,
    step: Option<HistogramStep<'_>>,
    count: usize,
    items: &mut Vec<SequenceItem>,
) -> Result<(), String> {
    let (first, _) = histogram::parse(first)?;
    let mut current = first.histogram;
    let item = SequenceItem::Present { value: current.clone().into(), has_hint: first.has_hint };
    let Some(HistogramStep { literal, is_subtracted }) = step else {
        items.extend(std::iter::repeat_n(item, count));
        return Ok(());
    };
    items.push(item);
    let (step, _) = histogram::parse(literal)?;
    for _ in 1..count {
        current = histogram::combine(&current, &step.histogram, is_subtracted)?;
        items.push(SequenceItem::of(current.clone().into()));
    }
    Ok(())
}

impl SequenceItem {
    /// A sample whose hint, if it has one, was not written.
    pub(super) const fn of(value: SampleValue) -> Self {
        Self::Present { value, has_hint: false }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn values(line: &str) -> Vec<Option<f64>> {
        let (_, items) = series(line).unwrap();
        let value = |item| match item {
            SequenceItem::Missing => None,
            SequenceItem::Present { value, .. } => value.float(),
        };
        items.into_iter().map(value).collect()
    }

    #[test]
    fn sequences_repeat_and_step() {
        assert_eq!(values("m 1 2x1 _ _x2"), [Some(1.0), Some(2.0), Some(2.0), None, None, None]);
        assert_eq!(values("m 0+10x2"), [0.0, 10.0, 20.0].map(Some));
        assert_eq!(values("m 1-2x2 -1-1x1"), [1.0, -1.0, -3.0, -1.0, -2.0].map(Some));
        assert_eq!(values("m 1e+3 -Inf"), [Some(1000.0), Some(f64::NEG_INFINITY)]);
        assert!(values("m stale")[0].is_some_and(crate::engine::is_stale));
    }

    #[test]
    fn metrics_are_selectors() {
        let (labels, items) = series(r#"{"a.b", c="x y\"{"} 1"#).unwrap();
        assert_eq!(labels, LabelSet::from_pairs([("__name__", "a.b"), ("c", "x y\"{")]));
        assert_eq!(items.len(), 1);
        assert!(series(r#"a{b!="c"} 1"#).is_err());
    }
}
