//! Validates what the final stage assumes of a partition's result, beyond the shape of its tiles.

use arrow_array::RecordBatch;
use model::{Histogram, Labels, TimestampMs};
use promql::fragment::{Edges, Fragment};
use promql::op::OpError;
use promql::tile::{SamplesView, TileView, series_column};

use super::ensure;
use super::request_checks::TIME_MS_MAX;
use crate::client::FragmentMessage;
use crate::client::node::IndexAnswer;
use crate::wire::{MessageError, wrong};

/// The most samples that a response may claim to have counted, so that the sum over all sources cannot overflow.
const SAMPLES_MAX: u128 = 1 << 44;

/// Validates the messages of one result, which have the right order and shape.
#[derive(Debug)]
pub(super) struct ResultChecker<'a> {
    fragment: &'a Fragment,
    /// For each series of the roster. A second row would be counted twice.
    has_row: Vec<bool>,
}

impl<'a> ResultChecker<'a> {
    pub(super) const fn new(fragment: &'a Fragment) -> Self {
        Self { fragment, has_row: vec![] }
    }

    pub(super) fn check(&mut self, message: &FragmentMessage) -> Result<(), MessageError> {
        match message {
            FragmentMessage::Roster { roster, .. } => {
                self.has_row = vec![false; roster.len()];
                ensure(roster.leaving.is_empty(), "a roster has leaving flags")?;
                let all_match = roster.series.iter().all(|labels| self.may_be_selected(labels));
                ensure(all_match, "a series does not satisfy the matchers")
            }
            FragmentMessage::Tile { tile, .. } => {
                for series in series_column(tile).map_err(malformed)? {
                    let had_row = std::mem::replace(&mut self.has_row[*series as usize], true);
                    ensure(!had_row, "a series has several rows")?;
                }
                match self.fragment.window.sends_samples() {
                    true => self.check_samples(tile),
                    false => self.check_step_histograms(tile),
                }
            }
            FragmentMessage::End { samples_read, counts, .. } => {
                let counts = counts.iter().flat_map(|it| it.looked_at.iter().chain(&it.read));
                let total: u128 = counts.chain([samples_read]).map(|it| u128::from(*it)).sum();
                ensure(total <= SAMPLES_MAX, "the number of samples is out of range")
            }
        }
    }

    /// Only labels that are present can be checked: functions, aggregations and deduplication remove others.
    fn may_be_selected(&self, labels: &Labels) -> bool {
        let overwritten = self.fragment.aggregate.as_ref().and_then(|it| it.value_label.as_deref());
        self.fragment.selector.matchers.iter().all(|matcher| {
            overwritten == Some(matcher.name())
                || labels.get(matcher.name()).is_none_or(|value| matcher.matches(value))
        })
    }

    fn check_samples(&self, tile: &RecordBatch) -> Result<(), MessageError> {
        // The value at the edge of a window may have the time of a sample.
        let may_repeat = self.fragment.selector.edges != Edges::Extrapolated;
        let is_ordered = |a: &TimestampMs, b: &TimestampMs| a < b || (may_repeat && a == b);
        let view = SamplesView::new(tile).map_err(malformed)?;
        for i in 0..view.len() {
            for times in [view.samples(i).0, view.histogram_times(i)] {
                ensure(times.is_sorted_by(is_ordered), "samples are out of order")?;
                let mut ends = times.first().into_iter().chain(times.last());
                ensure(ends.all(|ms| ms.unsigned_abs() <= TIME_MS_MAX), "a time is out of range")?;
            }
            let histograms = view.histograms(i).map_err(malformed)?;
            histograms.iter().try_for_each(|(_, histogram)| check_buckets(histogram))?;
        }
        Ok(())
    }

    fn check_step_histograms(&self, tile: &RecordBatch) -> Result<(), MessageError> {
        let view = TileView::new(tile, self.fragment.grid.steps).map_err(malformed)?;
        let (has_states, mut histograms) = (self.fragment.aggregate.is_some(), vec![]);
        for i in 0..view.len() {
            histograms.clear();
            view.histograms(i, &mut histograms).map_err(malformed)?;
            histograms.iter().try_for_each(|at| check_buckets(&at.value))?;
            let fit = histograms.chunk_by(|a, b| a.step == b.step).all(|of_step| match of_step {
                [only] => has_states || view.cell(i, only.step as usize).is_none(),
                [sum, compensation] => {
                    has_states && has_same_layout(&sum.value, &compensation.value)
                }
                _ => false,
            });
            ensure(fit, "a step has conflicting values")?;
        }
        Ok(())
    }
}

/// Lists are merged on the assumption that they are sorted.
pub(super) fn check_list(list: &IndexAnswer) -> Result<(), MessageError> {
    let is_sorted = list.series.is_sorted_by(|a, b| a < b)
        && list.texts.is_sorted_by(|a, b| a < b)
        && list.exemplars.is_sorted_by(|a, b| a.labels < b.labels);
    ensure(is_sorted, "a list is not sorted, or repeats an entry")
}

/// Validates a copy without counts, because those of a computed histogram may be negative.
fn check_buckets(histogram: &Histogram) -> Result<(), MessageError> {
    histogram.no_compensation().validate().map_err(|error| wrong(error.to_string()))
}

fn has_same_layout(a: &Histogram, b: &Histogram) -> bool {
    let layout = |it: &Histogram| (it.schema, it.positive.counts.len(), it.negative.counts.len());
    layout(a) == layout(b)
}

fn malformed(error: OpError) -> MessageError {
    wrong(error.failure.message)
}
