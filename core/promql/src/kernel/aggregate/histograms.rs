//! The native histograms in the states of an aggregation.

use model::Histogram;

use super::GroupStates;
use crate::annotation::histogram::{Operation, conflicting_resets, reconciled};
use crate::annotation::operator::{ignored_histogram, mixed_group};
use crate::annotation::range::mixed_schemas;
use crate::ast::{AggregateOp, Span};
use crate::kernel::total::{Added, Total};
use crate::op::{OpError, OperatorRuntime};
use crate::row::{RowMut, RowRef};
use crate::tile::{ABSENT, TileView, is_absent};

/// What the user should be told about the values of an aggregation; gathered, because it may be
/// noticed at every step of every group.
#[derive(Debug, Default)]
pub struct AggregateAnnotations {
    flags: u8,
    /// The metric of all series, if there is one only.
    metric: String,
    /// Metrics with histograms that could not be added to those before.
    incompatible: Vec<String>,
}

/// An aggregation of numbers passed over histograms.
const IGNORED: u8 = 1;
/// A group has numbers and histograms.
const MIXED: u8 = 1 << 1;
/// Custom bounds differed.
const RECONCILED: u8 = 1 << 2;
/// Reset hints contradicted each other.
const CONFLICTING: u8 = 1 << 3;

impl AggregateAnnotations {
    /// Gives the annotations to `rt`; the operand of the aggregation stands at `span`.
    pub fn annotate(&self, op: AggregateOp, span: Span, rt: &dyn OperatorRuntime) {
        if self.flags == 0 && self.incompatible.is_empty() {
            return;
        }
        for (flag, annotation) in [
            (IGNORED, ignored_histogram(span, op.as_str())),
            (MIXED, mixed_group(span)),
            (RECONCILED, reconciled(span, Operation::Aggregation)),
            (CONFLICTING, conflicting_resets(span, Operation::Aggregation)),
        ] {
            if self.flags & flag != 0 {
                rt.annotate(annotation);
            }
        }
        for metric in &self.incompatible {
            rt.annotate(mixed_schemas(span, metric));
        }
    }

    /// About an aggregation of states, whose series all have one `metric`, or "".
    #[must_use]
    pub fn of_metric(metric: &str) -> Self {
        Self { metric: metric.to_owned(), ..Self::default() }
    }

    fn note(&mut self, added: Added) {
        if added.is_reconciled {
            self.flags |= RECONCILED;
        }
    }

    fn note_incompatible(&mut self, metric: Option<&String>) {
        let metric = metric.unwrap_or(&self.metric);
        if !self.incompatible.contains(metric) {
            self.incompatible.push(metric.clone());
        }
    }
}

impl GroupStates {
    /// Adds one series, whose metric is `metric`, to a group.
    ///
    /// # Errors
    /// When the query's memory limit would be exceeded.
    pub fn add_row(
        &mut self,
        group: usize,
        row: RowRef<'_>,
        metric: impl Fn() -> String,
        annotations: &mut AggregateAnnotations,
        rt: &dyn OperatorRuntime,
    ) -> Result<(), OpError> {
        let row = row.trimmed();
        self.add(group, row, rt)?;
        if row.histograms.is_empty() {
            return Ok(());
        }
        match self.op {
            AggregateOp::Sum | AggregateOp::Avg => {}
            AggregateOp::Count | AggregateOp::Group => {
                // Any value counts.
                let mut cells = vec![ABSENT; row.cells.len()];
                row.histograms.iter().for_each(|at| cells[at.step as usize - row.first] = 0.0);
                return self.add(group, RowRef::of_numbers(row.first, &cells), rt);
            }
            _ => {
                annotations.flags |= IGNORED;
                return Ok(());
            }
        }
        for at in row.histograms {
            self.add_histogram((group, at.step as usize), &at.value, &metric, annotations, rt)?;
        }
        self.publish_counts(group);
        Ok(())
    }

    /// Adds a rate, whose series has these layouts, to the sum or average of a group at a step. [`Self::end_histograms`]
    /// follows the last one of the series. Afterwards, only [`Self::send`] may read the states.
    #[inline]
    pub(crate) fn add_rate(
        &mut self,
        group_and_step: (usize, usize),
        (rate, layouts): (&Histogram, &[Histogram]),
        metric: impl Fn() -> String,
        annotations: &mut AggregateAnnotations,
        rt: &dyn OperatorRuntime,
    ) -> Result<(), OpError> {
        let (group, step) = group_and_step;
        let is_added = self.op == AggregateOp::Sum
            && self.totals.group_mut(group, rt)?.add_to_matrix(step, rate, layouts, rt)?;
        match is_added {
            true => Ok(()),
            false => self.add_histogram(group_and_step, rate, metric, annotations, rt),
        }
    }

    fn add_histogram(
        &mut self,
        group_and_step: (usize, usize),
        value: &Histogram,
        metric: impl Fn() -> String,
        annotations: &mut AggregateAnnotations,
        rt: &dyn OperatorRuntime,
    ) -> Result<(), OpError> {
        let (group, step) = group_and_step;
        let totals = self.totals.group_mut(group, rt)?;
        totals.split_matrix(rt)?;
        let place = totals.place(step, value, rt)?;
        match place {
            None => *place = Some(Box::new(Total::of(value))),
            Some(total) => {
                let added = total.add(value, self.op == AggregateOp::Avg);
                annotations.note(added);
                if added.is_incompatible {
                    self.totals.incompatible.insert(group_and_step, metric());
                }
            }
        }
        Ok(())
    }

    /// Completes the state of a group to which rates were added: a row needs cells at the steps of its histograms.
    pub(crate) fn end_histograms(
        &mut self,
        group: usize,
        rt: &dyn OperatorRuntime,
    ) -> Result<(), OpError> {
        self.cover(group, self.totals.steps_of(group), rt)?;
        self.publish_counts(group);
        Ok(())
    }

    /// Merges the histograms in row `i` of a state tile, after [`GroupStates::merge`] of the rest of it.
    pub(super) fn merge_histograms(
        &mut self,
        group: usize,
        tile: &TileView<'_>,
        i: usize,
        annotations: &mut AggregateAnnotations,
        rt: &dyn OperatorRuntime,
    ) -> Result<(), OpError> {
        let is_mean = self.op == AggregateOp::Avg;
        tile.visit_histograms(i, |step, sum, lost| {
            let count = if is_mean { tile.part(2, i).cell(step) } else { 1.0 };
            let place = self.totals.group_mut(group, rt)?.place(step, sum, rt)?;
            match place {
                None => *place = Some(Box::new(Total::from_parts(sum, lost.as_deref(), count))),
                Some(total) => annotations.note(total.merge_parts(sum, lost, count, is_mean)),
            }
            Ok(())
        })?;
        self.publish_counts(group);
        Ok(())
    }

    /// Counts of means travel in the part for counts, which no number needs where there is none.
    fn publish_counts(&mut self, group: usize) {
        if self.op != AggregateOp::Avg {
            return;
        }
        let Some(place) = self.places[group] else { return };
        let parts = &mut self.states[place as usize].parts;
        let first = parts.steps().start;
        let [sums, _, counts] = parts.columns_mut(parts.steps());
        for (step, total) in self.totals.of(group) {
            if is_absent(sums[step - first]) {
                counts[step - first] = total.count;
            }
        }
    }

    /// Writes the results of a group, and frees its state.
    pub fn finish_row(
        &mut self,
        group: usize,
        mut row: RowMut<'_>,
        annotations: &mut AggregateAnnotations,
        rt: &dyn OperatorRuntime,
    ) {
        row.histograms.clear();
        self.finish(group, row.cells);
        for (step, total) in self.totals.of(group) {
            if !is_absent(row.cells[step]) {
                annotations.flags |= MIXED;
                row.cells[step] = ABSENT;
            } else if let Some((mut result, is_conflicting)) =
                total.finish(self.op == AggregateOp::Avg)
            {
                result.compact(0);
                annotations.flags |= if is_conflicting { CONFLICTING } else { 0 };
                row.push_histogram(step, result.into());
            } else {
                annotations.note_incompatible(self.totals.incompatible.get(&(group, step)));
            }
        }
        self.remove(group, rt);
    }
}
